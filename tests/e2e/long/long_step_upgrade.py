"""Tasks with steps during an upgrade from 0.4.0, after going back to it, after a restore, and after the move of their namespace.

Usage: run.py long_step_upgrade BUILD_DIR [TEST...]. The first run builds that release."""

import json
import pathlib
import signal
import unittest.mock
from typing import Any

from broker import contains, equal, keep_store_format, main, offline, refused_start, wait_until
from cells import Cell, run
from long_upgrade import Mixed, release
from package import program
from rules import Client, Table, code
from step_entries import NO_DEADLINE, describe, step_entry
from step_requests import DEDUP, OPEN_STATES, STEPS2, continue_round, journal, lease, record, send

SETTINGS = {"heartbeat": "10m", "queue_retention": "1h"}  # the raw client answers no ping while it is idle
NEEDS_UPGRADE = "needs version 0.5.0 on every node"
WORKER = """
    import os, hillock
    os.environ["HILLOCK_VNET"] = "{vnet}"
    app = hillock.App("shop")
    has_failed = set()

    def note(ctx, effect):
        os.write(1, f"{{ctx.task}} {{effect}}\\n".encode())

    @app.register
    def ship(to: str, ctx: hillock.Context) -> str:
        if to == "nowhere" or (to == "flaky" and ctx.task not in has_failed):
            has_failed.add(ctx.task)
            raise hillock.Permanent("undeliverable")
        return ctx.step.receive("pickup")

    @app.register
    def order(to: str, ctx: hillock.Context) -> str:
        step, undo = ctx.step, ctx.step.compensation()
        step.run("charge", lambda: note(ctx, "charge"))
        parcel = step.submit("ship", ship, to)
        try:
            step.receive("approval")
        except hillock.Cancelled:
            ends = undo.wait("returned", [parcel, undo.submit("refund", ship, "bank")])
            undo.run("report", lambda: note(ctx, "+".join(ends)))
            raise
        try:
            return step.wait("shipped", [parcel])[0]
        except hillock.Error:
            return "not shipped"

    @app.register
    def plain(ctx: hillock.Context) -> str:
        ctx.step.run("charge", lambda: note(ctx, "charge"))
        ctx.step.sleep("nap", 0.01)
        return ctx.step.receive("approval")

    @app.register
    def race(ctx: hillock.Context) -> str:
        return ctx.step.race("first", ["approval", "refusal"]).value

    @app.register
    def close(ctx: hillock.Context) -> bool:
        return ctx.step.close_inbox("inbox")

    @app.register
    def collect(ctx: hillock.Context) -> list:
        total = ctx.step.carried(0)
        if price := ctx.step.receive("price"):
            ctx.step.continue_as_new(total + price)
        return [total, *(ctx.step.receive(f"remark-{{n}}", topic="remark", timeout=0) for n in range(3))]

    @app.register
    def cart(ctx: hillock.Context) -> list:
        items = [ctx.step.receive("item")]
        while not ctx.step.close_inbox(f"close-{{len(items)}}"):
            items.append(ctx.step.receive(f"item-{{len(items)}}", topic="item"))
        ctx.step.wait("shipped", [ctx.step.submit("ship", ship, "home")])
        return items

    app.run()
"""


def encode(value: object) -> bytes:
    return json.dumps(value).encode()


def store_format(data: pathlib.Path) -> int:
    return next(int(line.split()[1]) for line in (data / "identity").read_text().splitlines() if line.startswith("format "))


def raw_client(url: str, vnet: str = "default") -> Client:
    host, port = url.removeprefix("tcp://").split(":")
    return Client(int(port), host=host, features=STEPS2, vnet=vnet)


class Shop:
    """A Python worker of this checkout, and a raw client that submits its tasks and watches them."""

    def __init__(self, url: str, vnet: str = "default") -> None:
        self.vnet = vnet
        self.workers = [program(url, WORKER.format(vnet=vnet))]

    def connect(self, url: str) -> "Shop":
        self.url, self.client = url, raw_client(url, self.vnet)
        return self

    def move_to(self, url: str) -> None:
        self.workers[-1].kill_group()
        self.workers.append(program(url, WORKER.format(vnet=self.vnet)))
        self.connect(url)

    def submit(self, function: str, **arguments: object) -> int:
        return self.client.put(f"shop.{function}", payload=encode(arguments))

    def send_or_start(self, function: str, topic: str, value: object) -> Table:
        return self.client.offer(f"shop.{function}", payload=b"{}", dedup=DEDUP["Unique"], dedup_key="ann", topic=topic,
                                 message=encode(value))

    def send(self, task: int, topic: str, value: object = "yes") -> None:
        equal(code(send(self.client, task, topic, encode(value))), "OK", f"the message to task {task}")

    def waits_in(self, task: int, step: str) -> int:
        def is_suspended() -> bool:
            states = [entry.state for entry in journal(self.client, task) if entry.name == step and entry.kind != "Message"]
            return states == ["Scheduled"] and self.client.state(task) == "Scheduled"
        wait_until(is_suspended, f"the suspension of task {task} in {step}", pause_s=0.05)
        return task

    def child(self, task: int, step: str) -> int:
        def find() -> int:
            return next((entry.ref for entry in journal(self.client, task) if (entry.name, entry.state) == (step, "Done")), 0)
        return int(wait_until(find, f"the child {step} of task {task}", pause_s=0.05))

    def ends(self, task: int, state: str) -> bytes:
        wait_until(lambda: self.client.state(task) not in OPEN_STATES, f"the end of task {task}", pause_s=0.05)
        got, _, data = self.client.outcome(task)
        equal(got, state, f"the end of task {task}, with {data!r} and the journal {describe(journal(self.client, task))}")
        return data

    def result(self, task: int) -> Any:
        return json.loads(self.ends(task, "Done"))

    def effects(self, task: int) -> list[str]:
        lines = [line.split(maxsplit=1) for worker in self.workers for line in worker.output().splitlines()]
        return [effect for owner, effect in lines if int(owner) == task]

    def snapshot(self, tasks: list[int]) -> list[object]:
        return [(task, self.client.state(task), journal(self.client, task)) for task in tasks]

    def next_round(self, task: int, price: int, total: int) -> None:
        self.send(task, "price", price)
        wait_until(lambda: journal(self.client, task)[0].value == encode(total), f"the round that carries {total}", pause_s=0.05)
        self.waits_in(task, "price")

    # ---- orders

    def open_order(self, to: str = "home") -> int:
        return self.waits_in(self.submit("order", to=to), "approval")

    def cancelled_order(self, task: int) -> int:
        self.client.do("TaskCancel", tasks=[task])
        self.waits_in(self.child(task, "refund"), "pickup")
        return self.waits_in(task, "returned")

    def deliver(self, task: int, step: str, value: str) -> None:
        self.send(child := self.child(task, step), "pickup", value)
        equal(self.result(child), value, f"the result of the child {step}")

    def finish_order(self, task: int) -> None:
        self.send(task, "approval")
        self.deliver(task, "ship", "parcel")
        equal((self.result(task), self.effects(task)), ("parcel", ["charge"]), "the order")

    def finish_refund(self, task: int) -> None:
        self.deliver(task, "refund", "money")
        self.ends(task, "Cancelled")
        equal(self.effects(task), ["charge", "parcel+money"], "the effects of the cancelled order")

    def result_with_a_retried_child(self) -> Any:
        task = self.open_order("flaky")
        self.ends(child := self.child(task, "ship"), "Dead")
        self.client.do("TaskRetry", tasks=[child])
        self.deliver(task, "ship", "parcel")
        self.send(task, "approval")
        return self.result(task)

    def cancel_tree_during_refund(self) -> tuple[int, int]:
        """Returns the order and its compensating child."""
        task = self.cancelled_order(self.open_order())
        self.deliver(task, "ship", "parcel")
        self.client.do("TaskCancel", tasks=[task], tree=True)
        return task, self.child(task, "refund")


# ---- a cluster


def answers_to_new_requests(shop: Shop) -> dict[str, str]:
    """Uses each feature of format 5 once. It plays the worker, because a library turns the code into a dead letter."""
    with raw_client(shop.url).work("raw") as worker:
        tasks = [shop.client.put("raw") for _ in range(4)]
        racing, closing, continuing, failing = refs = [worker.ref() for _ in tasks]
        equal(code(worker.entries()), "OK", "the end of the worker's registration")
        for ref in refs:
            worker.report("Start", ref)
            worker.do("TaskJournal", **lease(ref))

        answers = {"race": record(worker, racing, step_entry("Race", "a", b"go\n", "Scheduled", NO_DEADLINE)),
                   "close": record(worker, closing, step_entry("Close", "a")),
                   "continue": continue_round(worker, continuing, 0, 0)}
        equal(code(record(worker, failing, step_entry("Run", "a"))), "OK", "an ordinary step")
        for ref in refs:
            worker.settle("Reject", ref)

    answers["from_step"] = shop.client.ask("TaskRetry", tasks=[failing["task"]], from_step="a")
    answers["message"] = shop.client.offer("other", dedup=DEDUP["Unique"], dedup_key="k", topic="go", message=b"x")
    return {feature: code(answer) for feature, answer in answers.items()}


def dead_letters_of_new_steps(shop: Shop, why: str) -> list[int]:
    *_, collecting = tasks = [shop.submit(function) for function in ("race", "close", "collect")]
    shop.send(collecting, "price", 5)
    for task in tasks:
        contains(shop.ends(task, "Dead").decode(), why)
    return tasks


def retry_new_steps(shop: Shop, tasks: list[int]) -> None:
    racing, _, collecting = tasks
    shop.client.do("TaskRetry", tasks=tasks)
    shop.send(racing, "refusal", "no")
    shop.send(collecting, "price", 0)
    equal([shop.result(task) for task in tasks], ["no", True, [5, None, None, None]], "the results of the new steps")


def lead(cluster: Mixed, shop: Shop, name: str) -> None:
    wait_until(lambda: cluster.whole() == name or not cluster.lead(name), f"{name} leads")
    shop.connect(cluster.url(name))


def check_nodes(cluster: Mixed, shop: Shop, tasks: list[int], want_format: int) -> None:
    """Nodes compare checksums only within a release, so this also reads the tasks from each node. It ends with a as the leader."""
    want = shop.snapshot(tasks)
    for name in "bca":
        cluster.run("checkpoint")
        lead(cluster, shop, name)
        equal(shop.snapshot(tasks), want, f"the tasks at {name}")

    for name in "abc":
        equal([line for line in cluster.said(name).splitlines() if "differs" in line], [], f"the differences that {name} reports")
        equal(store_format(cluster.scratch / name), want_format, f"the format of {name}")


def a_cluster_refuses_new_steps_until_its_last_node_is_upgraded(scratch: pathlib.Path) -> None:
    cluster = Mixed(scratch, release("0.4.0"))
    cluster.old = {"c"}
    cluster.settings |= SETTINGS
    cluster.start()
    shop = Shop(cluster.urls())
    lead(cluster, shop, "a")

    shop.finish_order(shop.open_order())
    equal(shop.result_with_a_retried_child(), "not shipped", "the order whose child counts with its first end")
    refunded = shop.cancelled_order(shop.open_order())
    shop.deliver(refunded, "ship", "parcel")
    shop.finish_refund(refunded)
    unprotected, refund = shop.cancel_tree_during_refund()
    shop.ends(refund, "Cancelled")
    shop.ends(unprotected, "Cancelled")

    answers = answers_to_new_requests(shop)
    equal(answers, dict.fromkeys(answers, "UNSUPPORTED"), "the answers during the upgrade")
    refused = dead_letters_of_new_steps(shop, NEEDS_UPGRADE)

    # One pair of tasks ends under the old leader, and the other after the upgrade.
    (early, early_refund), (late, late_refund) = ((shop.open_order(), shop.cancelled_order(shop.open_order())) for _ in range(2))
    tasks = [refunded, unprotected, *refused, early, early_refund, late, late_refund]
    check_nodes(cluster, shop, tasks, want_format=4)

    lead(cluster, shop, "c")
    shop.finish_order(early)
    shop.deliver(early_refund, "ship", "parcel")
    shop.finish_refund(early_refund)
    refused_by_old = dead_letters_of_new_steps(shop, "needs a broker of version 0.5.0")
    tasks += refused_by_old
    check_nodes(cluster, shop, tasks, want_format=4)

    cluster.end("c", signal.SIGTERM)
    cluster.old.clear()
    cluster.start("c")
    lead(cluster, shop, "a")
    equal(answers_to_new_requests(shop), dict.fromkeys(answers, "OK"), "the answers after the upgrade")
    retry_new_steps(shop, refused)
    retry_new_steps(shop, refused_by_old)

    shop.finish_order(late)
    shop.deliver(late_refund, "ship", "parcel")
    shop.finish_refund(late_refund)
    equal(shop.result_with_a_retried_child(), "parcel", "the order whose child counts with its latest end")
    protected, _ = shop.cancel_tree_during_refund()
    shop.finish_refund(protected)
    check_nodes(cluster, shop, [*tasks, protected], want_format=6)


# ---- going back


def as_release() -> Any:
    """Within this context, the brokers that start are those of 0.4.0."""
    return unittest.mock.patch("broker.HILLOCKD", release("0.4.0") / "sbin/hillockd")


def the_release_continues_a_store_with_only_run_sleep_and_receive(scratch: pathlib.Path) -> None:
    cell = Cell(scratch / "data", **SETTINGS).start()
    shop = Shop(cell.url).connect(cell.url)
    finished, in_checkpoint = (shop.waits_in(shop.submit("plain"), "approval") for _ in range(2))
    shop.send(finished, "approval")
    equal(shop.result(finished), "yes", "the result at this broker")
    shop.client.do("Checkpoint")
    in_log = shop.waits_in(shop.submit("plain"), "approval")
    want = shop.snapshot(tasks := [finished, in_checkpoint, in_log])

    with as_release():
        cell.crash()
    shop.connect(cell.url)
    equal(shop.client.welcome["features"] & STEPS2 == STEPS2, False, "the broker has the new steps")
    equal((store_format(cell.data), shop.snapshot(tasks)), (4, want), "the store at the release")
    for task in in_checkpoint, in_log:
        shop.send(task, "approval")
        equal((shop.result(task), shop.effects(task)), ("yes", ["charge"]), "the task at the release")


def the_release_refuses_a_store_with_a_round_and_changes_nothing(scratch: pathlib.Path) -> None:
    def files() -> dict[pathlib.Path, bytes]:
        return {path: path.read_bytes() for path in cell.data.rglob("*") if path.is_file()}

    cell = Cell(scratch / "data", **SETTINGS).start()
    shop = Shop(cell.url).connect(cell.url)
    task = shop.waits_in(shop.submit("collect"), "price")
    equal(store_format(cell.data), 4, "the format in the first round")
    shop.next_round(task, price=5, total=5)
    cell.broker.kill_group()
    before = files()

    with as_release():
        status, said = refused_start(cell.data, **cell.settings)
    equal((status, store_format(cell.data)), (2, 5), f"the exit code and the format, after {said!r}")
    contains(said, "the store has format 5, and this version of hillockd reads formats up to 4")
    equal(files() == before, True, "the files are unchanged")

    shop.connect(cell.start().url)
    shop.send(task, "price", 0)
    equal(shop.result(task), [5, None, None, None], "the result at this broker")


# ---- copies of a store


class OpenTasks:
    """A later round with unread messages, a closed inbox with its next run, and a parent with a corrected and a compensating child."""

    def __init__(self, shop: Shop) -> None:
        self.shop = shop
        self.collecting = shop.waits_in(shop.submit("collect"), "price")
        for remark, price, total in ("first", 5, 5), ("second", 7, 12):
            shop.send(self.collecting, "remark", remark)
            shop.next_round(self.collecting, price, total)

        self.closed = shop.waits_in(shop.send_or_start("cart", "item", "apple")["first_task"], "shipped")
        parcel = shop.waits_in(shop.child(self.closed, "ship"), "pickup")
        self.next_run = shop.send_or_start("cart", "item", "pear")["first_task"]

        self.parent = shop.open_order("nowhere")
        shop.ends(failed := shop.child(self.parent, "ship"), "Dead")
        rerun = run(shop.url, "--namespace", shop.vnet, "task", "rerun", failed, "--payload", '{"to": "home"}', "-o", "json")
        self.corrected = shop.waits_in(json.loads(rerun)["id"], "pickup")
        refund = shop.child(shop.cancelled_order(self.parent), "refund")

        self.tasks = [self.collecting, self.closed, parcel, self.next_run, self.parent, self.corrected, refund]
        self.want = shop.snapshot(self.tasks)

    def check_at(self, url: str) -> None:
        self.shop.move_to(url)
        equal(self.shop.snapshot(self.tasks), self.want, "the tasks in the copy")

    def finish(self) -> None:
        shop = self.shop
        shop.next_round(self.collecting, price=1, total=13)
        shop.send(self.collecting, "price", 0)
        equal(shop.result(self.collecting), [13, "first", "second", None], "the total and the unread messages")

        equal(code(send(shop.client, self.closed, "item", b"0")), "WRONG_STATE", "a message to the closed inbox")
        equal(shop.send_or_start("cart", "item", "plum")["first_task"], self.next_run, "the task that has the key")
        equal({entry.kind for entry in journal(shop.client, self.next_run)}, {"Message"}, "the entries of the run that waits")
        for task, items in (self.closed, ["apple"]), (self.next_run, ["pear", "plum"]):
            shop.deliver(task, "ship", "parcel")
            equal(shop.result(task), items, "the items of a run")

        shop.send(self.corrected, "pickup", "parcel")
        shop.ends(self.corrected, "Done")
        shop.client.do("TaskCancel", tasks=[self.parent], tree=True)
        shop.finish_refund(self.parent)


def open_tasks_survive_a_backup_and_a_restore(scratch: pathlib.Path) -> None:
    cell = Cell(scratch / "data", **SETTINGS).start()
    tasks = OpenTasks(Shop(cell.url).connect(cell.url))

    for source in "log", "checkpoint":
        if source == "checkpoint":
            tasks.shop.client.do("Compact")
        run("mock://", "backup", cell.data, scratch / f"{source}.backup")
        cell.broker.kill_group()
        cell = Cell(scratch / source, **SETTINGS)
        run("mock://", "restore", scratch / f"{source}.backup", cell.data)

        dump = offline("dump", cell.data)
        equal((dump.returncode, dump.stderr, store_format(cell.data)), (0, "", 6), f"the dump and the format of the {source}")
        contains(dump.stdout, "kind=step")
        tasks.check_at(cell.start().url)
    tasks.finish()


def open_tasks_survive_the_move_of_their_namespace(scratch: pathlib.Path) -> None:
    source, target = Cell(scratch / "a", **SETTINGS).start(), Cell(scratch / "b", **SETTINGS)
    moving, staying = (OpenTasks(Shop(source.url, vnet).connect(source.url)) for vnet in ("shop", "other"))
    target.take(source, "shop")

    for tasks, cell in (moving, target), (staying, source):
        tasks.check_at(cell.url)
        cell.crash()
        tasks.check_at(cell.url)
        tasks.finish()


keep_store_format()
main([a_cluster_refuses_new_steps_until_its_last_node_is_upgraded, the_release_continues_a_store_with_only_run_sleep_and_receive,
      the_release_refuses_a_store_with_a_round_and_changes_nothing, open_tasks_survive_a_backup_and_a_restore,
      open_tasks_survive_the_move_of_their_namespace])
