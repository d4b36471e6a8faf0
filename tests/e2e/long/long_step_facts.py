"""What the broker does with the version of a function's code, and how it and uncancellable steps meet release 0.6.0.

Usage: run.py long_step_facts BUILD_DIR [TEST...]. Most tests play the worker themselves. The first run builds that release."""

import pathlib
import signal
import unittest.mock
import urllib.parse

from broker import WAIT_S, Broker, contains, equal, main, refused_start, wait_until
from cells import Cell, run
from long_upgrade import Mixed, release
from package import hillock, raises
from rules import Client, World, code
from rules_admin import VERBS, Realm
from step_entries import step_entry
from step_requests import COMPENSATION, STEPS3, STEPS4, UNCANCELLABLE, ask_with_payload, journal, lease, record, send, suspend
from step_support import DAY, new_app
from step_threads import endless_patience, refund_beside_an_idle_thread

CHARGE, UNLOCK = step_entry("Run", "charge", b"1"), step_entry("Run", "unlock", payload=UNCANCELLABLE)
NEEDS_UPGRADE = "needs version 0.7.0 on every node"


def connect(url: str, features: int = STEPS4, **hello: object) -> Client:
    address = urllib.parse.urlsplit(url)
    return Client(address.port, host=address.hostname, features=features, **hello)


class Worker:
    """Takes one order. With the version None, it has the library of release 0.6.0."""

    def __init__(self, url: str, version: int | None, **hello: object) -> None:
        self.stated = {"code_version": version} if version else {}
        self.client = connect(url, STEPS3 if version is None else STEPS4, **hello).work("order", credit=1, **self.stated)

    def reads(self) -> dict:
        self.ref = self.client.ref()
        self.client.report("Start", self.ref)
        return self.client.ask("TaskJournal", **lease(self.ref), **self.stated)

    def begins(self, task: int, version: int, *entries: bytes) -> "Worker":
        reply = self.reads()
        equal((code(reply), self.ref["task"], reply["code_version"]), ("OK", task, version), "the delivery and its version")
        if entries:
            self.client.do("TaskRecord", spec=b"".join(entries), **lease(self.ref), **self.stated)
        return self

    def ends(self, verb: str = "Release") -> None:
        equal(self.client.settle(verb, self.ref)[0], "OK", "the report")
        self.client.entries()

    def gets_nothing(self) -> None:
        self.client.no_task()
        self.client.entries()


def started(url: str, version: int | None, *entries: bytes, **hello: object) -> int:
    task = connect(url, **hello).put("order")
    Worker(url, version, **hello).begins(task, version or 0, *entries).ends()
    return task


def only_version_2_gets(url: str, task: int, **hello: object) -> None:
    for version in None, 0, 1:
        Worker(url, version, **hello).gets_nothing()
    Worker(url, 3, **hello).begins(task, 2).ends()


def store_format(data: pathlib.Path) -> int:
    return next(int(line.split()[1]) for line in (data / "identity").read_text().splitlines() if line.startswith("format "))


def released_broker():
    return unittest.mock.patch("broker.HILLOCKD", release("0.6.0") / "sbin/hillockd")


def restarts(w: World):
    yield "live"
    w.restart(signal.SIGKILL)
    yield "from the log"
    w.broker.run("compact")
    w.restart(signal.SIGTERM)
    yield "from the checkpoint"


# ---- the version ----

def a_run_is_withheld_from_older_workers(scratch: pathlib.Path) -> None:
    w = World(scratch, {})
    task = started(w.broker.url, 2, CHARGE)
    for how in restarts(w):
        equal(w.broker.ask("task", "show", task)["code_version"], 2, how)
        only_version_2_gets(w.broker.url, task)

    fresh = w.client().put("order")
    Worker(w.broker.url, None).begins(fresh, 0).ends("Complete")


def a_run_that_began_without_a_version_has_0(scratch: pathlib.Path) -> None:
    w = World(scratch, {})
    task = started(w.broker.url, None)  # as if it was killed inside its first step
    for _ in restarts(w):
        Worker(w.broker.url, 2).begins(task, 0).ends()
    Worker(w.broker.url, None).begins(task, 0)
    equal(store_format(w.data) < 7, True, "the format stays")


def repairs_keep_the_version_and_a_round_takes_the_workers(scratch: pathlib.Path) -> None:
    w = World(scratch, {})
    url, task = w.broker.url, started(w.broker.url, 2, CHARGE)
    for repair in ("task", "retry", task), ("dlq", "redrive", "order"), ("task", "retry", task, "--from", "charge", "--force"):
        Worker(url, 3).begins(task, 2).ends("Reject")
        w.broker.run(*repair)
        only_version_2_gets(url, task)

    worker = Worker(url, 3).begins(task, 2)
    reply = ask_with_payload(worker.client, "TaskRecord", spec=step_entry("Continue", "continue", ref=1), payload=b"",
                             cursor=len(journal(worker.client, task)), code_version=3, **lease(worker.ref))
    equal(code(reply), "OK", "the next round")
    worker.ends()
    for _ in restarts(w):
        Worker(w.broker.url, 2).gets_nothing()
        Worker(w.broker.url, 4).begins(task, 3).ends()

    Worker(w.broker.url, 3).begins(task, 3).ends("Reject")
    rerun = w.broker.ask("task", "rerun", task, "--force")["id"]
    Worker(w.broker.url, 1).begins(rerun, 1)


def after_a_rollback_why_and_doctor_name_the_version(scratch: pathlib.Path) -> None:
    w = World(scratch, {})
    task = started(w.broker.url, 2, CHARGE)
    w.broker.run("task", "cancel", task)  # its refund waits too
    old = Worker(w.broker.url, 1)
    old.client.no_task()
    contains(w.broker.run("task", "why", task), "it has started with version 2 of its code")
    contains(w.broker.run("doctor", "--queues", status=None).stdout, "have started with version 2 of their code")

    realm = Realm(w, w.client())
    realm.rule("eve", "order", VERBS["see"])
    reply = w.client(features=STEPS4, token=realm.tokens["eve"]).ask("TaskJournal", tasks=[task])
    equal((code(reply) == "OK", reply["code_version"]), (False, 0), "for a caller who may not see the task")


def an_erased_run_leaves_no_version(scratch: pathlib.Path) -> None:
    w = World(scratch, {})
    task = started(w.broker.url, 2, CHARGE, UNLOCK)
    Worker(w.broker.url, 2).begins(task, 2).ends("Reject")
    w.broker.run("task", "erase", task, "--yes")
    for _ in restarts(w):
        fresh = started(w.broker.url, None)
        Worker(w.broker.url, None).begins(fresh, 0).ends("Complete")


def both_facts_survive_a_backup_and_a_move(scratch: pathlib.Path) -> None:
    def check(cell: Cell) -> None:
        only_version_2_gets(cell.url, task, vnet="shop")
        equal(journal(connect(cell.url, vnet="shop"), task)[-1].payload, UNCANCELLABLE, "the mark")

    source = Cell(scratch / "a", heartbeat="10m").start()
    task = started(source.url, 2, CHARGE, UNLOCK, vnet="shop")
    other = started(source.url, None, vnet="other")
    Worker(source.url, None, vnet="other").begins(other, 0).ends()

    run("mock://", "backup", source.data, scratch / "backup")
    restored = Cell(scratch / "restored", heartbeat="10m")
    run("mock://", "restore", scratch / "backup", restored.data)
    check(restored.start())
    check(Cell(scratch / "b", heartbeat="10m").take(source, "shop"))


def withheld_runs_do_not_make_a_woken_run_wait_for_a_token(scratch: pathlib.Path) -> None:
    w = World(scratch, {})
    client, tasks = connect(w.broker.url), []
    for version in [2] * 100 + [0]:
        tasks.append(client.put("order"))
        worker = Worker(w.broker.url, version).begins(tasks[-1], version)
        suspend(worker.client, worker.ref, ("Receive", "go"))
        worker.client.socket.close()

    w.broker.run("queue", "set", "order", "--rate", "1/h", "--rate-burst", 1)
    takes_the_token = client.put("order")
    Worker(w.broker.url, 0).begins(takes_the_token, 0).ends("Complete")
    for task in tasks:
        equal(code(send(client, task)), "OK", "the message")

    Worker(w.broker.url, 0).begins(tasks[-1], 0).ends("Complete")
    for task in tasks[:3]:
        Worker(w.broker.url, 2).begins(task, 2).ends("Complete")


# ---- the cut-off ----

def an_orderly_delivery_neither_sets_nor_clears_the_cut_off(scratch: pathlib.Path) -> None:
    w = World(scratch, {})
    task = w.client().put("order", max_attempts=100)

    def delivery(orderly: bool) -> bool:
        worker = Worker(w.broker.url, 0)
        cut_off = worker.reads()["cut_off_for_markers"]
        if orderly:
            worker.client.do("TaskRecord", orderly=True, **lease(worker.ref))
        worker.ends()
        return cut_off

    equal([delivery(orderly) for orderly in (True, True, False, True, True)], [False, False, False, True, True], "the cut-offs")

    w.broker.run("task", "interrupt", task)
    w.client().put("order")
    delivery(orderly=True)
    w.restart(signal.SIGTERM)
    equal(delivery(orderly=True), True, "after a restart")


def a_forced_retry_is_a_cut_off_for_markers(scratch: pathlib.Path) -> None:
    w = World(scratch, {})
    task = w.client().put("order")
    worker = Worker(w.broker.url, 0).begins(task, 0, step_entry("Run", "release", payload=COMPENSATION))
    worker.client.do("TaskRecord", orderly=True, **lease(worker.ref))
    worker.ends("Reject")

    w.broker.run("task", "retry", task, "--force")
    equal(Worker(w.broker.url, 0).reads()["cut_off_for_markers"], True, "the cut-off")


def a_pass_ends_when_newer_code_suspends_the_task(scratch: pathlib.Path) -> None:
    w = World(scratch, {})
    task = w.client().put("order")
    old = Worker(w.broker.url, 0).begins(task, 0, CHARGE)
    suspend(old.client, old.ref, ("None", "charge"), ("None", "patched:card"), delay_ms=1)

    new = Worker(w.broker.url, 0).begins(task, 0)
    w.broker.run("task", "retry", task, "--pass", "charge")
    suspend(new.client, new.ref, ("Receive", "go"), delay_ms=1)
    equal(Worker(w.broker.url, 0).reads()["pass_step"] or "", "", "the pass")


# ---- release 0.6.0 ----

def only_the_use_of_a_fact_closes_the_way_back(scratch: pathlib.Path) -> None:
    for name, version, entries in ("version", 1, []), ("mark", 0, [UNLOCK]):
        (scratch / name).mkdir()
        w = World(scratch / name, {})
        task = started(w.broker.url, 0, CHARGE, step_entry("Wait", "shipped", attempt=65535))
        Worker(w.broker.url, 1).begins(task, 0).ends("Complete")
        w.broker.run("checkpoint")
        with released_broker():
            w.restart(signal.SIGTERM)
        w.restart(signal.SIGTERM)

        started(w.broker.url, version, *entries)
        w.broker.end(signal.SIGKILL)
        equal(store_format(w.data), 7, f"the format after the first {name}")
        with released_broker():
            contains(refused_start(w.data)[1], "format 7")


def a_cluster_refuses_both_facts_until_its_last_node_is_upgraded(scratch: pathlib.Path) -> None:
    cluster = Mixed(scratch, release("0.6.0"))
    cluster.old = {"c"}
    cluster.start()

    def lead(name: str) -> str:
        wait_until(lambda: cluster.whole() == name or not cluster.lead(name), f"{name} leads")
        return cluster.url(name)

    url = lead("a")
    task = connect(url).put("order")
    worker = Worker(url, 2)
    replies = [worker.reads()]
    worker.ends()
    worker = Worker(url, 0).begins(task, 0, CHARGE)
    replies.append(record(worker.client, worker.ref, UNLOCK))
    worker.ends("Complete")
    equal([(code(reply), NEEDS_UPGRADE in reply["text"]) for reply in replies], [("UNSUPPORTED", True)] * 2, "the refusals")

    cluster.end("c", signal.SIGTERM)
    cluster.old.clear()
    cluster.start("c")
    task = started(lead("a"), 2, UNLOCK)
    cluster.run("checkpoint")
    cluster.end("b")
    cluster.wipe("b")
    cluster.start("b")
    for name in "bc":
        only_version_2_gets(lead(name), task)


def an_older_broker_gets_neither_fact(scratch: pathlib.Path) -> None:
    with released_broker():
        broker = Broker(scratch / "data", heartbeat="10s")

    ran, app = [], hillock.App("shop", broker.url, grace=0)

    @app.register
    def unlock(ctx: hillock.Context) -> None:
        ctx.step.uncancellable().run("unlock", lambda: ran.append("unlock"))

    with app, raises("PERMANENT", "0.7.0"):
        (task := unlock.submit()).result(20)
    equal(ran, [], "the steps")
    contains(broker.run("task", "retry", task.id, "--pass", "unlock", status=None).stderr, "0.7.0")

    app = hillock.App("shop", broker.url, grace=0)
    app.register(lambda: None, name="order", version=1)
    with raises("UNSUPPORTED", "0.7.0"), app:
        pass
    hillock.close()


def a_cancellation_does_not_wait_within_limits_that_an_older_broker_does_not_tell(scratch: pathlib.Path) -> None:
    with released_broker():
        broker = Broker(scratch / "data", heartbeat="10s")

    with new_app(broker.url) as app:
        @app.register(max_attempts=1)
        def order(ctx: hillock.Context) -> str:
            return refund_beside_an_idle_thread(ctx, order.task(ctx.task).cancel, lambda: "refunded")

        with app, endless_patience():
            equal(order.options(total_timeout=DAY).submit().result(WAIT_S), "refunded", "the result")


main([a_run_is_withheld_from_older_workers, a_run_that_began_without_a_version_has_0,
      repairs_keep_the_version_and_a_round_takes_the_workers,
      after_a_rollback_why_and_doctor_name_the_version, an_erased_run_leaves_no_version, both_facts_survive_a_backup_and_a_move,
      withheld_runs_do_not_make_a_woken_run_wait_for_a_token, a_forced_retry_is_a_cut_off_for_markers,
      a_pass_ends_when_newer_code_suspends_the_task,
      an_orderly_delivery_neither_sets_nor_clears_the_cut_off, only_the_use_of_a_fact_closes_the_way_back,
      a_cluster_refuses_both_facts_until_its_last_node_is_upgraded, an_older_broker_gets_neither_fact,
      a_cancellation_does_not_wait_within_limits_that_an_older_broker_does_not_tell])
