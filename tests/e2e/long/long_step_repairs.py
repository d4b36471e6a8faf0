"""Repairs that could pay twice: what the broker refuses without force, what a redrive leaves alone, and what outlasts a restart.

Usage: run.py long_step_repairs BUILD_DIR [TEST...]. The tests play the worker themselves."""

import json
import pathlib
import signal
import types
import unittest.mock
import urllib.parse

from broker import contains, equal, main, wait_until
from gateway import Gateway
from long_upgrade import Mixed, release
from package import hillock, raises
from prometheus import HTTP, scrape
from rules import Client, World, code
from rules_admin import VERBS, Realm
from step_entries import NO_DEADLINE, step_entry
from step_requests import COMPENSATION, DEDUP, STEPS2, STEPS3, STEPS4, UNCANCELLABLE, begin, continue_round, journal, lease, record, suspend
from wire import CODES, SCHEMA, crc32c

HOUR_MS = 3_600_000
PERMANENT, TRANSIENT = CODES["PERMANENT"], CODES["TRANSIENT"]
CHARGE = step_entry("Run", "charge", b"1")
SHIP_FAILS = step_entry("Run", "ship", b"no stock", "Failed", code=PERMANENT)
CHARGE_TIMES_OUT = step_entry("Run", "charge", b"no answer", "Failed", code=CODES["TIMEOUT"])


def marked(name, state="Done", kind="Run", **values):
    listing = step_entry(kind, name, state="Scheduled", attempt=0, payload=COMPENSATION)
    return listing + step_entry(kind, name, state=state, payload=COMPENSATION, **values)


REFUND, REFUND_FAILS = marked("refund"), marked("refund", "Failed", code=TRANSIENT)
UNLOCK = step_entry("Run", "unlock", payload=UNCANCELLABLE)
ALL_SUCCEEDED = SCHEMA.enums["StepWait"][1]["AllSucceeded"]


class Order:
    """A task whose worker the test plays. The worker takes only this delivery."""

    def __init__(self, w, *entries, queue="order", task=0, **head):
        self.w, self.queue = w, queue
        self.id = task or w.client().put(queue, **head)
        self.take(*entries)

    def take(self, *entries):
        self.worker = self.w.client(features=STEPS4).work(self.queue, credit=1)
        self.ref = begin(self.worker)
        equal(self.ref["task"], self.id, "the delivered task")
        return self.store(*entries) if entries else self

    def store(self, *entries):
        equal(code(record(self.worker, self.ref, *entries)), "OK", "storing entries")
        return self

    def submit(self, step, queue="ship", compensation=False):
        child = self.worker.put(queue, parent=self.id, key=f"{0:016}-{self.id}-{step}", compensation=compensation, retention_ms=HOUR_MS)
        self.store(marked(step, kind="Child", ref=child) if compensation else step_entry("Child", step, ref=child))
        return child

    def dies(self, reason="", subject="refund"):
        causes = [{"item": 0, "reason": reason, "subject": subject}] if reason else []
        item = {"ref": self.ref, "verb": SCHEMA.enums["ReportVerb"][1]["Reject"], "size": 2, "class": PERMANENT}
        self.worker.send("REPORT", b"no", items=[item], crc=crc32c(b"no"), causes=causes)
        equal(code(self.worker.expect("REPORTED")["items"][0]), "OK", "the report")
        return self.id


def ends(w, queue, verb="Reject"):
    worker = w.client().work(queue, credit=1)
    ref = worker.ref()
    equal(worker.settle(verb, ref)[0], "OK", "the report")
    return ref["task"]


def fact(w, task, name):
    return w.broker.ask("task", "show", task).get(name)


def refused(w, *words):
    """Returns the error of the command, which must have changed nothing."""
    before = fact(w, words[1], "state")
    error = json.loads(w.broker.run("task", *words, "-o", "json", status=5).stderr.splitlines()[-1])["error"]
    equal(fact(w, words[1], "state"), before, "the state of a refused task")
    return error


def skipped(answer):
    return {row["id"]: row["hold_reason"] for row in answer.get("skipped_tasks", [])}


def restarts(w):
    """Each must leave the same facts: as it is, replayed from the log, and from a checkpoint of rewritten records."""
    yield "live"
    w.restart(signal.SIGKILL)
    yield "from the log"
    w.broker.run("compact")
    w.restart(signal.SIGTERM)
    yield "from the checkpoint"


def a_refunded_task_is_retried_only_with_force(scratch: pathlib.Path) -> None:
    w = World(scratch, {})
    first, second = (Order(w, CHARGE, REFUND).dies() for _ in range(2))
    for how in restarts(w):
        error = refused(w, "retry", first)
        equal((error["reason"], "--force" in error["text"]), ("compensated", True), how)

    gateway = Gateway(w.broker.url)
    error = gateway.ask("POST", f"/v1/tasks/{first}/retry", status=409).json["error"]
    equal((error["reason"], "force=true" in error["text"]), ("compensated", True), "over HTTP")
    gateway.ask("POST", f"/v1/tasks/{first}/retry?force=true")
    gateway.stop()

    with hillock.blocking.Client(w.broker.url) as client:
        equal((client.show(second).compensation, client.show(second).hold_reason), ("done", "compensated"), "a library's record")
        with raises("WRONG_STATE", "compensation"):
            client.request("task retry", tasks=[second])

    # The command of 0.5.0 cannot say force, and so it does not open the way past the refund either.
    with unittest.mock.patch("broker.HILLOCK", release("0.5.0") / "bin/hillock"):
        w.broker.run("task", "retry", second, "--force")
    for how in restarts(w):
        equal([journal(w.client(features=STEPS3), task)[-1].payload for task in (first, second)], [64, 0], f"the Redrives, {how}")


def the_state_of_a_compensation_is_shown(scratch: pathlib.Path) -> None:
    w = World(scratch, {"history": "1h", "failure_history": "1h"})
    lock = step_entry("Run", "lock")
    want = {Order(w, CHARGE, SHIP_FAILS, REFUND).dies(): "done",
            Order(w, CHARGE, SHIP_FAILS, REFUND_FAILS).dies(): "failed",
            Order(w, CHARGE, SHIP_FAILS, REFUND_FAILS, marked("letter")).dies(): "failed",
            Order(w, lock, marked("unlock"), SHIP_FAILS).dies(): None,
            Order(w, CHARGE, step_entry("Wait", "shipped", payload=COMPENSATION)).dies(): None}

    interrupted = Order(w, CHARGE, step_entry("Run", "refund", state="Scheduled", attempt=0, payload=COMPENSATION), marked("letter"))
    suspend(interrupted.worker, interrupted.ref, ("Run", "refund"))
    w.broker.run("task", "interrupt", interrupted.id)
    want[interrupted.id] = "unfinished"

    by_child = Order(w, CHARGE)
    child = by_child.submit("refund", "refund", compensation=True)
    equal(fact(w, by_child.dies(), "compensation"), "unfinished", "while the child is open")
    ends(w, "refund")
    equal((fact(w, by_child.id, "compensation"), fact(w, child, "hold_reason")), ("failed", None), "after the child's failure")
    w.broker.run("task", "rerun", child)
    ends(w, "refund", "Complete")
    want[by_child.id] = "done"

    for how in restarts(w):
        equal({row["id"]: row.get("compensation") for row in w.broker.ask("task", "ls", "--queue", "order")}, want, how)
    for part in "compensation done", "compensation failed":
        contains(w.broker.run("dlq", "ls"), part)

    w.broker.run("dlq", "purge", "order", "--yes")
    equal({task: fact(w, task, "compensation") for task in want}, want, "in the history")
    equal([step.get("is_compensation") for step in fact(w, min(want), "steps")], [None, None, True], "the marks in the history")
    equal({entry.payload for entry in journal(w.client(features=STEPS2), min(want), for_display=True)}, {0}, "for an older client")


def a_redrive_leaves_alone_what_a_retry_could_harm(scratch: pathlib.Path) -> None:
    w = World(scratch, {})
    held = {Order(w, CHARGE, REFUND).dies(): "compensated",
            Order(w, CHARGE).dies("cancelled_after_failure"): "cancelled_after_failure",
            Order(w, CHARGE, REFUND_FAILS).dies("compensation_unreached"): "compensation_unreached"}
    free = [Order(w, CHARGE, SHIP_FAILS, REFUND_FAILS).dies(), Order(w, CHARGE).dies("step_unreached")]

    for how in restarts(w):
        for options in [], ["--rate", 100], ["--code", "PERMANENT"], [f"--id={task}" for task in (*held, *free)]:
            answer = w.broker.ask("dlq", "redrive", "order", *options)
            equal((answer["redriven"], answer["skipped"], skipped(answer)), (2, 3, held), f"a redrive with {options}, {how}")

            for task, reason in zip(free, ("", "step_unreached")):
                Order(w, task=task).dies(reason)

    equal({row["id"]: row["hold_reason"] for row in w.broker.ask("dlq", "ls", "--held")}, held, "the list")
    contains(w.broker.run("dlq", "redrive", "order", "--dry-run", status=None).stderr, f"task {min(held)} stays a dead letter")
    gateway = Gateway(w.broker.url)
    would = gateway.ask("POST", "/v1/dlq/order/redrive?dry-run").json
    equal((would["would"], skipped(would)), (2, held), "a dry run over HTTP")
    page = gateway.ask("GET", "/v1/dlq?held&limit=2")
    rest = gateway.ask("GET", f"/v1/dlq?held&limit=2&cursor={page.headers['X-Next-Cursor']}")
    equal([row["id"] for row in page.json + rest.json], list(held), "two pages")
    gateway.stop()

    equal(w.client().do("DlqRedrive", tasks=list(held))["count"], 0, "a redrive by an older client")
    equal(w.broker.ask("task", "retry", *list(held)[1:])["retried"], 2, "retries of those that only a redrive skips")


def a_cancellation_outlasts_the_repair_of_a_task_that_has_failed(scratch: pathlib.Path) -> None:
    w = World(scratch, {})

    def dies_while_cancelled(reason: str = "", **head: object) -> int:
        order = Order(w, CHARGE, **head)
        w.broker.run("task", "cancel", order.id)
        return order.dies(reason)

    def is_cancelled(task: int) -> bool:
        return bool(journal(w.client(features=STEPS3), task)[-1].kind == "Cancel")

    def next_delivery_may_be_cut_off(task: int) -> bool:
        order = Order(w, task=task)
        cut_off = order.worker.do("TaskJournal", **lease(order.ref))["cut_off"]
        order.dies()
        return bool(cut_off)

    task = dies_while_cancelled()
    redrive = ["dlq", "redrive", "order"]
    for repair in ["task", "retry", task], redrive, [*redrive, "--rate", 100], [*redrive, "--id", task]:
        w.broker.run(*repair)
        for how in restarts(w):
            equal(is_cancelled(task), True, f"the cancellation after {repair}, {how}")
        equal(next_delivery_may_be_cut_off(task), False, "an attempt in spite of the cancellation")

    # The broker must read the errors again after a restart, and the unique key needs the same version of the record.
    in_doubt = dies_while_cancelled("cancelled_after_failure", queue="doubt", dedup=DEDUP["Unique"], dedup_key="account")
    forced, reset = dies_while_cancelled(queue="forced"), dies_while_cancelled(queue="reset")
    w.restart(signal.SIGTERM)
    w.broker.run("task", "retry", task, in_doubt)
    w.broker.run("task", "retry", forced, "--force")
    w.broker.run("task", "retry", reset, "--from", "charge", "--force")
    equal(list(map(is_cancelled, (task, in_doubt, forced, reset))), [True, False, False, False], "the cancellations")


def a_cancelled_task_is_not_held_from_its_refund(scratch: pathlib.Path) -> None:
    """Only the marks of its function prove that it will not go forward, since a function without marks can catch the cancellation."""
    w = World(scratch, {})
    parent = Order(w, CHARGE)
    children = [Order(w, CHARGE, queue="ship", task=parent.submit(f"child{number}")) for number in range(4)]
    w.broker.run("task", "cancel", parent.id, "--tree")
    parent.store(REFUND)

    cancelled = step_entry("Run", "approve", state="Cancelled")
    refunding = children[0].store(cancelled, REFUND_FAILS).dies()
    before_refund = children[1].store(cancelled).dies()
    shipping = children[2].store(cancelled, SHIP_FAILS).dies()
    in_doubt = children[3].dies("cancelled_after_failure")

    for how in restarts(w):
        for task in shipping, in_doubt:
            equal(refused(w, "retry", task)["reason"], "parent_compensated", f"a retry that could ship, {how}")
    equal(refused(w, "retry", before_refund, "--from", "charge")["reason"], "repeats_step", "a reset")
    equal(w.client(features=STEPS3).ask("TaskRetry", tasks=[shipping, before_refund])["count"], 0, "a retry of several tasks")

    answer = w.broker.ask("dlq", "redrive", "ship")
    held = {before_refund: "cancellation_unproven", shipping: "cancellation_unproven", in_doubt: "parent_compensated"}
    equal((answer["redriven"], skipped(answer)), (1, held), "a redrive")

    w.broker.run("task", "retry", before_refund)
    for task in refunding, before_refund:
        equal(journal(w.client(features=STEPS3), task)[-1].kind, "Cancel", "the last entry")


def a_failed_unlock_has_not_gone_past_the_cancellation(scratch: pathlib.Path) -> None:
    w = World(scratch, {})
    parent = Order(w, CHARGE)
    child = Order(w, CHARGE, queue="ship", task=parent.submit("child"))
    w.broker.run("task", "cancel", parent.id, "--tree")
    parent.store(REFUND)

    unlock_fails = step_entry("Run", "unlock", state="Failed", code=TRANSIENT, payload=UNCANCELLABLE)
    w.broker.run("task", "retry", child.store(step_entry("Run", "approve", state="Cancelled"), unlock_fails).dies())
    equal(journal(w.client(features=STEPS4), child.id)[-1].kind, "Cancel", "the last entry")


def the_child_of_a_refunded_parent_is_held_after_the_parent_has_gone(scratch: pathlib.Path) -> None:
    w = World(scratch, {})
    order = Order(w, CHARGE)
    failed_before, failed_after = order.submit("first"), order.submit("second")
    ends(w, "ship")
    order.store(step_entry("Wait", "shipped", payload=COMPENSATION))
    contains(refused(w, "retry", failed_before)["text"], "may be about to compensate")
    order.store(REFUND).dies()
    ends(w, "ship")
    w.broker.run("dlq", "rm", order.id, "--yes")

    # The broker cannot know which children a later wait is for.
    mailer = Order(w, CHARGE)
    forgotten = mailer.submit("ship", "slow")
    mailer.store(REFUND).submit("mail", "mail")
    mailer.store(step_entry("Wait", "mailed", state="Scheduled")).dies()
    equal((ends(w, "slow"), fact(w, forgotten, "hold_reason")), (forgotten, "parent_compensated"), "after a wait for another child")

    for how in restarts(w):
        for verb in "retry", "rerun":
            error = refused(w, verb, failed_before)
            equal((error["reason"], error["subject"]), ("parent_compensated", str(order.id)), f"{verb}, {how}")
        equal(skipped(w.broker.ask("dlq", "redrive", "ship")), dict.fromkeys((failed_before, failed_after), "parent_compensated"), how)

    contains(w.broker.run("task", "move", failed_after, "--target", "other", status=5).stderr, "child of a task with steps")
    w.broker.run("task", "retry", failed_before, "--force")
    w.broker.run("task", "rerun", failed_after, "--force", "--payload", "1")


def the_waiting_child_of_a_refunded_parent_is_started_only_with_force(scratch: pathlib.Path) -> None:
    w = World(scratch, {})
    order = Order(w, CHARGE)
    early, late = (order.worker.put("ship", parent=order.id, key=f"{0:016}-{order.id}-{step}", delay_ms=HOUR_MS) for step in "ab")
    order.store(step_entry("Child", "a", ref=early), step_entry("Child", "b", ref=late))
    w.broker.run("task", "run-now", early)
    order.store(REFUND).dies()

    for how in restarts(w):
        for verb in "retry", "run-now":
            error = refused(w, verb, late)
            equal((error["reason"], error["subject"]), ("parent_compensated", str(order.id)), f"{verb}, {how}")
        contains(error["text"], "retry it with --force")

    w.broker.run("task", "retry", late, "--force")
    equal(fact(w, late, "state"), "ready", "the forced child")


def why_advises_run_now_only_where_it_is_accepted(scratch: pathlib.Path) -> None:
    w = World(scratch, {})
    order = Order(w, CHARGE)
    child = order.worker.put("ship", parent=order.id, key=f"{0:016}-{order.id}-ship", delay_ms=HOUR_MS)
    order.store(step_entry("Child", "ship", ref=child), REFUND).dies()
    delayed = w.client().put("mail", delay_ms=HOUR_MS)
    follower = w.broker.ask("submit", "mail", "--payload", "x", "--delay", "1h", "--after", delayed)["id"]

    def sentence(task: int) -> str:
        return next(row["sentence"] for row in w.broker.ask("task", "why", task) if row["reason"] == "delayed")

    for task, cause in (child, "its parent or an ancestor has run a compensation step"), (follower, "it waits for other tasks"):
        refused(w, "run-now", task)
        contains(sentence(task), f"run-now cannot end the wait, because {cause}")

    contains(sentence(delayed), "run-now ends the wait")
    w.broker.run("task", "run-now", delayed)


def a_dry_run_is_exact_or_says_that_it_is_an_upper_bound(scratch: pathlib.Path) -> None:
    w = World(scratch, {})
    gateway = Gateway(w.broker.url)

    for queue in "all", "rate", "code", "limit", "cause":
        refunded = Order(w, CHARGE, REFUND, queue=queue).dies()
        _, twin, _ = (Order(w, CHARGE, queue=queue, dedup=DEDUP["Unique"], dedup_key=key).dies() for key in ("ann", "ann", "bob"))
        Order(w, CHARGE, queue=queue).dies()

        values = {"rate": 100, "code": "PERMANENT", "limit": 4, "cause": w.broker.ask("dlq", "ls", queue, "--causes")[0]["cause"]}
        options = {queue: values[queue]} if queue in values else {}
        flags = [f"--{name}={value}" for name, value in options.items()]

        # Only a filter makes a dry run read the dead letters, and with them their unique keys.
        left = {refunded: "compensated", twin: "unique_key_taken"}
        is_filtered = queue in ("code", "cause")
        count, listed = (3, left) if is_filtered else (4, {refunded: "compensated"})

        said = w.broker.run("dlq", "redrive", queue, "--dry-run", *flags, status=None).stderr
        contains(said, f"would redrive {count} ")
        would = gateway.ask("POST", f"/v1/dlq/{queue}/redrive?{urllib.parse.urlencode({'dry-run': 'true', **options})}").json
        equal((would["would"], skipped(would)), (count, listed), f"a dry run with {options}")
        equal(["at most" in text for text in (said, would["note"])], [not is_filtered] * 2, f"an upper bound with {options}")

        equal(w.broker.ask("dlq", "redrive", queue, *flags)["redriven"], 3, f"a redrive with {options}")
        equal({row["id"]: row["hold_reason"] for row in w.broker.ask("dlq", "ls", queue)}, left, f"the rest with {options}")
    gateway.stop()


def holds(w):
    return {row["id"]: row["hold_reason"] for row in w.broker.ask("dlq", "ls", "--held")}


def a_hold_reaches_every_descendant(scratch: pathlib.Path) -> None:
    w = World(scratch, {})
    want = {}
    for reason, queue in ("parent_compensated", "refunded"), ("child_replaced", "reset"):
        order = Order(w, CHARGE, queue=queue)
        top, gone = order.submit("top", "top"), order.submit("gone", "gone")

        # One branch has three levels that all die. The other is done and erased, and has left a child behind.
        upper = Order(w, queue="top", task=top)
        lower = Order(w, queue="mid", task=upper.submit("mid", "mid"))
        deep = lower.submit("ship")
        lower.submit("refund", "refund", compensation=True)
        done = Order(w, queue="gone", task=gone)
        orphan = done.submit("ship")
        done.worker.settle("Complete", done.ref)
        w.broker.run("task", "erase", gone, "--yes")
        lower.dies()

        if reason == "parent_compensated":
            order.store(REFUND)
            want[order.dies()] = "compensated"
        else:
            w.broker.run("task", "retry", order.dies(), "--from", "top", "--force")

        late = upper.submit("late")
        upper.submit("refund", "refund", compensation=True)
        upper.dies()
        for queue in "ship", "ship", "ship", "refund", "refund":
            ends(w, queue)
        want |= dict.fromkeys((top, lower.id, deep, orphan, late), reason)

    # The forced reset has cancelled the second `top`, so a retry can only finish its refund. A rerun would start over.
    del want[top]
    for how in restarts(w):
        equal(holds(w), want, how)
        equal(refused(w, "rerun", top)["reason"], "child_replaced", f"a rerun, {how}")
    equal([w.broker.ask("dlq", "redrive", queue)["redriven"] for queue in ("ship", "refund")], [0, 4], "the redrives")


def a_child_is_held_once_its_parent_has_acted_on_its_failure(scratch: pathlib.Path) -> None:
    w = World(scratch, {})
    lookup_fails = step_entry("Run", "lookup", b"down", "Failed", code=PERMANENT)

    def sees_failure(flags=0):
        order = Order(w, CHARGE)
        mid = Order(w, queue="mid", task=order.submit("mid", "mid"))
        ship = mid.submit("ship")
        ends(w, "ship")
        mid.store(step_entry("Wait", "shipped")).dies()
        return order.store(step_entry("Wait", "shipped", payload=flags)), dict.fromkeys((mid.id, ship), "parent_compensated")

    want, parents = {}, []
    for flags in 0, COMPENSATION:
        order, below = sees_failure(flags)
        want |= below
        equal(holds(w), want, "while the parent is open")
        parents.append(order.store(lookup_fails).dies())

    # One parent has only passed the failure on, and the other has succeeded without a refund.
    sees_failure()[0].dies()
    order, _ = sees_failure()
    order.store(step_entry("Run", "apology")).worker.settle("Complete", order.ref)

    for how in restarts(w):
        equal(holds(w), want, how)
    contains(refused(w, "retry", max(want))["text"], "may compensate when it is retried")

    w.broker.run("dlq", "rm", *parents, "--yes")
    equal(holds(w), {}, "once no parent can compensate")


def each_marked_step_holds_the_children_since_the_last(scratch: pathlib.Path) -> None:
    w = World(scratch, {})
    order = Order(w)
    want = {}
    for number, how in enumerate(restarts(w)):
        if number > 0:
            order.take()
        order.store(marked(f"refund {number}"))
        equal(holds(w), want, how)

        child = order.submit(f"ship {number}")
        order.dies()
        ends(w, "ship")
        equal(holds(w), want, f"with a child after the last marked step, {how}")
        want[child] = "parent_compensated"
        w.broker.run("task", "retry", order.id, "--force")


def a_refund_holds_the_children_of_earlier_rounds(scratch: pathlib.Path) -> None:
    w = World(scratch, {})
    order = Order(w)
    want = {}
    for number, how in enumerate(restarts(w)):
        if number > 0:
            order.take()
        child = order.submit(f"ship {number}")
        ends(w, "ship")
        equal(code(continue_round(order.worker, order.ref, number, len(journal(w.client(), order.id)))), "OK", "the next round")
        if number == 0:  # later, the parent has marks, and holds its children while it is awake
            equal(holds(w), {}, "before the refund")

        order.store(marked("refund"), step_entry("Run", "mail")).dies()
        want[child] = "parent_compensated"
        equal(holds(w), want, how)
        w.broker.run("task", "retry", order.id, "--force")


def many_refunds_do_not_each_visit_all_children(scratch: pathlib.Path) -> None:
    w = World(scratch, {})
    order = Order(w)
    worker, children = order.worker, 6000
    for number in range(children):
        worker.submit(worker.producer, worker.seq + number, [b"x"], type="ship", parent=order.id, key=f"{0:016}-{order.id}-{number}")
    equal({code(run) for run in worker.confirms(children)}, {"OK"}, "the submissions")

    def cpu_ns():
        return int(pathlib.Path(f"/proc/{w.broker.process.pid}/schedstat").read_text().split()[0])

    def cost_of(name, flags):
        before = cpu_ns()
        for number in range(200):
            order.store(step_entry("Run", f"{name} {number}", payload=flags))
        return cpu_ns() - before

    order.store(REFUND)
    plain, refunds = cost_of("note", 0), cost_of("refund", COMPENSATION)
    assert refunds < 3 * plain, f"marked steps take {refunds} ns of the broker's time, and unmarked ones {plain} ns"


def a_failed_child_is_held_while_its_parent_may_be_deciding(scratch: pathlib.Path) -> None:
    w = World(scratch, {})
    order = Order(w, CHARGE)
    refund, child = order.submit("refund", "refund", compensation=True), order.submit("ship")
    order.store(step_entry("Wait", "shipped", state="Scheduled", payload=COMPENSATION))
    suspend(order.worker, order.ref, ("Wait", "shipped"), children=1)
    ends(w, "ship")
    for how in restarts(w):
        contains(refused(w, "retry", child)["text"], "is awake")
        equal(skipped(w.broker.ask("dlq", "redrive", "ship")), {child: "parent_compensated"}, how)

    order.take()
    contains(refused(w, "rerun", child)["text"], "is awake")
    equal((ends(w, "refund"), fact(w, refund, "hold_reason")), (refund, None), "a child that is a compensation")

    suspend(order.worker, order.ref, ("Wait", "shipped"), children=1, arrivals=2)
    w.broker.run("task", "retry", child)


def a_retry_from_a_step_repeats_no_effect_unasked(scratch: pathlib.Path) -> None:
    w = World(scratch, {})
    marker = step_entry("Run", "patched:faster", b"true")
    paid = Order(w, CHARGE, marker, SHIP_FAILS).dies()
    voided = Order(w, CHARGE_TIMES_OUT, REFUND).dies()
    removed = Order(w, CHARGE_TIMES_OUT, REFUND_FAILS)
    w.broker.run("task", "retry", removed.dies())
    removed.take().dies()
    long = Order(w, CHARGE)
    for n in range(300):
        long.store(step_entry("Sleep", f"rest {n}", b"x" * 2000))
    long.dies()

    for how in restarts(w):
        errors = [refused(w, "retry", task, "--from", "charge") for task in (paid, voided, removed.id, long.id)]
        equal([error["reason"] for error in errors], ["repeats_step", "compensated", "compensated", "repeats_step"], how)
        equal(errors[0]["subject"], "charge", "the step")

    equal(w.broker.ask("task", "retry", paid, "--from", "patched:faster")["steps"], ["patched:faster", "ship"], "without an effect")
    equal(w.broker.ask("task", "retry", voided, "--from", "charge", "--force")["steps"], ["charge", "refund"], "with force")


def a_retry_from_a_step_does_not_pay_through_an_old_child(scratch: pathlib.Path) -> None:
    w = World(scratch, {})

    def settlement(queue):
        order = Order(w, queue=f"settle.{queue}")
        child = order.submit("payout", queue)
        return order.store(SHIP_FAILS).dies(), child

    parent, child = settlement("open")
    error = refused(w, "retry", parent, "--from", "payout")
    equal((error["reason"], error["subject"], "still open" in error["text"]), ("repeats_child", str(child), True), "an open child")
    w.broker.run("task", "retry", parent, "--from", "payout", "--force")
    equal((fact(w, child, "state"), refused(w, "retry", child)["reason"]), ("cancelled", "child_replaced"), "after the forced retry")

    parent, child = settlement("done")
    ends(w, "done", "Complete")
    contains(refused(w, "retry", parent, "--from", "payout")["text"], "is done")
    equal(refused(w, "rerun", child)["reason"], "repeats_child", "the rerun of a child that is done")

    parent, child = settlement("wired")
    worker = w.client(features=STEPS3).work("wired")
    ref = begin(worker)
    record(worker, ref, step_entry("Run", "wire"))
    worker.settle("Reject", ref, **{"class": PERMANENT})
    contains(refused(w, "retry", parent, "--from", "payout")["text"], "has taken steps")

    # A child that was refused outright has had no effect. But it must not run beside its replacement.
    for words in ["retry", "--from", "payout"], ["rerun"]:
        parent, child = settlement(words[0])
        worker = w.client().work(words[0])
        worker.settle("Reject", worker.ref(), **{"class": PERMANENT})
        w.broker.run("task", words[0], parent, *words[1:])
        for how in restarts(w):
            equal(skipped(w.broker.ask("dlq", "redrive", words[0])), {child: "child_replaced"}, f"after a {words[0]}, {how}")


def a_rerun_repeats_no_effect_unasked(scratch: pathlib.Path) -> None:
    w = World(scratch, {"history": "1h", "failure_history": "1h"})
    paid, maybe, declined = (Order(w, entry).dies() for entry in (CHARGE, CHARGE_TIMES_OUT, SHIP_FAILS))
    contains(refused(w, "rerun", paid)["text"], 'step "charge" has had its effect')
    contains(refused(w, "rerun", maybe, "--payload", "1")["text"], "may have had its effect, and would run again under a new key; if you")
    w.broker.run("task", "rerun", declined)

    w.broker.run("dlq", "rm", paid, "--yes")
    equal(refused(w, "rerun", paid)["reason"], "repeats_step", "from the history")
    gateway = Gateway(w.broker.url)
    contains(gateway.ask("POST", f"/v1/tasks/{paid}/rerun", status=409).json["error"]["text"], "force=true")
    gateway.ask("POST", f"/v1/tasks/{paid}/rerun?force=true")
    gateway.stop()

    with hillock.blocking.Client(w.broker.url) as client:
        with raises("WRONG_STATE", "new key"):
            client.rerun(maybe)
        client.rerun(maybe, force=True)


def a_rerun_repeats_no_attempt_that_the_journal_lacks(scratch: pathlib.Path) -> None:
    w = World(scratch, {"history": "1h", "failure_history": "1h"})
    declined = step_entry("Run", "charge", b"declined", "Failed", code=PERMANENT)

    interrupted = Order(w).id
    w.broker.run("task", "interrupt", interrupted)

    timed_out = Order(w, queue="slow", execution_ms=300, max_attempts=1).id
    wait_until(lambda: fact(w, timed_out, "state") in ("dead", "failed"), "the time limit")

    handed_back = Order(w)
    handed_back.worker.settle("Release", handed_back.ref)
    handed_back.take(declined).dies()

    retried = Order(w, CHARGE_TIMES_OUT)
    w.broker.run("task", "retry", retried.dies())
    retried.take(declined).dies()

    tasks = interrupted, timed_out, handed_back.id, retried.id
    for how in restarts(w):
        equal([refused(w, "rerun", task)["reason"] for task in tasks], ["repeats_step"] * 4, how)

    for queue in "order", "slow":
        w.broker.run("dlq", "purge", queue, "--yes")
    for how in restarts(w):
        equal([refused(w, "rerun", task)["reason"] for task in tasks], ["repeats_step"] * 4, f"from the history, {how}")
    w.broker.run("task", "rerun", interrupted, "--force")


def a_refusal_names_the_refund_that_force_would_pass(scratch: pathlib.Path) -> None:
    w = World(scratch, {})
    no_stock = step_entry("Run", "ship", b"no", "Failed", code=PERMANENT)
    mailed = Order(w, CHARGE, no_stock, REFUND, step_entry("Run", "mail")).dies()
    contains(refused(w, "retry", mailed)["text"], 'past its compensation step "refund", which is done')

    order = Order(w)
    child = order.submit("mid", "mid")
    order.store(REFUND).dies()
    contains(refused(w, "retry", order.id, "--from", "mid")["text"], "a second one would be submitted; it could also go forward past its")
    contains(refused(w, "retry", Order(w, CHARGE, REFUND, queue="mid", task=child).dies())["text"], "past its own compensation")


def a_unique_key_has_one_open_run(scratch: pathlib.Path) -> None:
    w = World(scratch, {})
    unique = {"dedup": DEDUP["Unique"], "dedup_key": "ann"}
    first, second = (Order(w, CHARGE, **unique).dies() for _ in range(2))
    third = w.client().put("order", **unique)
    for verb, *options in ["retry"], ["retry", "--force"], ["retry", "--from", "charge", "--force"], ["rerun", "--force"]:
        error = refused(w, verb, first, *options)
        equal((error["reason"], error["subject"]), ("unique_key_taken", str(third)), f"{verb} {options}")

    # Of three dead letters with a free key, only one comes back.
    Order(w, task=third).dies()
    for options in [], ["--rate", 100], ["--code", "PERMANENT"]:
        equal(w.broker.ask("dlq", "redrive", "order", *options)["redriven"], 1, f"a redrive with {options}")
        (ready,) = w.broker.ask("task", "ls", "--state", "ready")
        Order(w, task=ready["id"]).dies()

    # The submission is not applied yet when the retry is proposed.
    c = w.client()
    w.broker.process.send_signal(signal.SIGSTOP)
    c.submit(c.producer, 1, [b"x"], type="order", **unique)
    c.send("REQUEST", correlation=5, verb=4, tasks=[second])
    w.broker.process.send_signal(signal.SIGCONT)
    equal(code(c.expect("REPLY")), "WRONG_STATE", "a retry that a submission has overtaken")
    for how in restarts(w):
        equal(len(w.broker.ask("task", "ls", "--state", "ready")), 1, f"the open runs, {how}")


def a_message_finds_its_task_by_a_unique_key(scratch: pathlib.Path) -> None:
    w = World(scratch, {})
    plain = w.broker.ask("submit", "account", "--unique", "ann")["id"]
    elsewhere = w.broker.ask("submit", "account", "--unique", "ann", "--queue", "eu")["id"]
    send = "task", "send", "--type", "account", "deposit", "-p", "1"
    equal([w.broker.ask(*send, "--unique", "ann", *more)["id"] for more in ([], ["--queue", "eu"])], [plain, elsewhere], "the receivers")
    contains(w.broker.run(*send, "--unique", "bob", status=2).stderr, "no open task")
    for more in ["--unique", "ann", "--key", "k"], ["--key", "k", "--queue", "eu"]:
        w.broker.run(*send, *more, status=1)

    gateway = Gateway(w.broker.url)
    equal(gateway.ask("POST", "/v1/tasks/send?topic=deposit&type=account&unique=ann", b"1").json["id"], plain, "over HTTP")
    gateway.stop()

    realm = Realm(w, w.client())
    anns = w.client(token=realm.tokens["ann"]).put("account", dedup=DEDUP["Unique"], dedup_key="ann")
    equal(code(realm.ops.ask("TaskSend", type="account", unique_key="ann", name="t")), "NOT_FOUND", "the key of another principal")
    equal(realm.ops.do("TaskSend", "t", type="account", unique_key="ann", submitter="ann")["count"], anns, "with its name")


def a_caller_who_may_not_see_the_steps_learns_no_name(scratch: pathlib.Path) -> None:
    w = World(scratch, {})
    task = Order(w, CHARGE).dies()
    realm = Realm(w, w.client())
    realm.rule("eve", "*", VERBS["see"])
    reply = w.client(features=STEPS3, token=realm.tokens["eve"]).ask("TaskRetry", tasks=[task], from_step="charge")
    equal((code(reply), reply["reason"]), ("WRONG_STATE", "repeats_step"), "the refusal")
    equal((reply["subject"] or "", "charge" in reply["text"]), ("", False), "the name of the step")


def run_now_ends_the_backoff_of_a_step(scratch: pathlib.Path) -> None:
    w = World(scratch, {})
    order = Order(w, step_entry("Sleep", "rest", state="Scheduled", ref=HOUR_MS),
                  step_entry("Run", "charge", b"down", "Scheduled", HOUR_MS, code=TRANSIENT))

    def are_due():
        return [entry.ref == 0 for entry in journal(w.client(), order.id)]

    # A worker that wakes its task does not say force.
    suspend(order.worker, order.ref, ("Run", "charge"), delay_ms=HOUR_MS)
    w.client(features=STEPS3).do("TaskRetry", tasks=[order.id], state=1)
    equal(are_due(), [False, False], "after a mere wake-up")

    suspend(order.take().worker, order.ref, ("Run", "charge"), delay_ms=HOUR_MS)
    w.broker.run("task", "run-now", order.id)
    for how in restarts(w):
        equal(are_due(), [False, True], how)
    order.take(step_entry("Run", "charge", b"down", "Scheduled", HOUR_MS, attempt=2, code=TRANSIENT))
    equal(are_due(), [False, True, False], "the next backoff")


def a_wait_whose_children_all_succeeded_holds_no_other_child(scratch: pathlib.Path) -> None:
    w = World(scratch, {})

    def loses_its_receipt(**wait):
        order = Order(w, CHARGE)
        receipt = order.submit("receipt", "mail")
        ends(w, "mail")
        return order.store(step_entry("Wait", "shipped", **wait), step_entry("Run", "book")), receipt

    def rests(order, *entries):
        order.store(*entries, step_entry("Receive", "approval", state="Scheduled", ref=NO_DEADLINE))
        suspend(order.worker, order.ref, ("Receive", "approval"), arrivals=1)

    order, free = loses_its_receipt(attempt=ALL_SUCCEEDED)
    rests(order)
    order, of_older_library = loses_its_receipt(attempt=0)
    rests(order)
    order, before_approval = loses_its_receipt(attempt=ALL_SUCCEEDED)
    rests(order, step_entry("Wait", "mailed"))
    order, refunded = loses_its_receipt(attempt=ALL_SUCCEEDED)
    order.store(REFUND).worker.settle("Complete", order.ref)

    held = dict.fromkeys((of_older_library, before_approval, refunded), "parent_compensated")
    for how in restarts(w):
        equal(holds(w), held, how)

    w.restart(signal.SIGKILL)
    answer = w.broker.ask("dlq", "redrive", "mail")
    equal((skipped(answer), fact(w, free, "state")), (held, "ready"), "the redrive")


def an_uncancellable_step_is_no_compensation(scratch: pathlib.Path) -> None:
    w = World(scratch, {})
    finished = Order(w, CHARGE)
    finished.submit("receipt", "mail")
    finished.store(UNLOCK).worker.settle("Complete", finished.ref)
    ends(w, "mail")
    unlocked, refunded = Order(w, CHARGE, SHIP_FAILS, UNLOCK).dies(), Order(w, CHARGE, SHIP_FAILS, REFUND + UNLOCK).dies()

    for how in restarts(w):
        equal((holds(w), fact(w, unlocked, "compensation")), ({refunded: "compensated"}, None), how)
        flags = [journal(w.client(features=features), unlocked)[-1].payload for features in (STEPS4, STEPS3)]
        equal(flags, [UNCANCELLABLE, 0], f"the mark for this library and an older one, {how}")

    both = step_entry("Run", "both", payload=UNCANCELLABLE | COMPENSATION)
    order = Order(w)
    equal(code(record(order.worker, order.ref, both)), "INVALID_INPUT", "an entry with both marks")


def a_pass_names_its_step_and_serves_one_delivery(scratch: pathlib.Path) -> None:
    w = World(scratch, {})

    def stopped(*entries):
        return Order(w, CHARGE, *entries).dies("step_unreached", "charge")

    def delivered(task):
        order = Order(w, task=task)
        return order, order.worker.do("TaskJournal", **lease(order.ref))["pass_step"] or ""

    task, other, refunded = stopped(), Order(w, CHARGE, SHIP_FAILS).dies(), stopped(REFUND)
    for wrong in (task, "--pass", "ship"), (other, "--pass", "charge"):
        refused(w, "retry", *wrong)
    equal(refused(w, "retry", refunded, "--pass", "charge")["reason"], "compensated", "a pass of a refunded task")

    gateway = Gateway(w.broker.url)
    gateway.ask("POST", f"/v1/tasks/{task}/retry?pass=charge")
    gateway.stop()
    order, step = delivered(task)
    equal(step, "charge", "the first delivery")
    order.worker.settle("Release", order.ref)
    order, step = delivered(task)
    equal(step, "", "the second delivery")

    order.dies("step_unreached", "charge")
    w.broker.run("task", "retry", task, "--pass", "charge")
    w.restart(signal.SIGKILL)
    order, step = delivered(task)
    equal(step, "", "after a restart")

    w.broker.run("task", "cancel", task)
    order.dies("step_unreached", "charge")
    w.broker.run("task", "retry", task, "--pass", "charge")
    order, step = delivered(task)
    kinds = [entry.kind for entry in journal(order.worker, task)]
    equal((step, kinds[-1]), ("charge", "Cancel"), "a cancellation outlasts a pass")


def a_retry_of_many_warns_of_what_a_redrive_would_leave(scratch: pathlib.Path) -> None:
    w = World(scratch, {})
    held, free = Order(w, CHARGE).dies("cancelled_after_failure"), Order(w, CHARGE).dies()
    warnings = w.broker.run("task", "retry", held, free, status=None).stderr
    equal([f"task {task}, which hillock dlq redrive would leave alone" in warnings for task in (held, free)], [True, False], warnings)


def changed_code_reaches_operators(scratch: pathlib.Path) -> None:
    w = World(scratch, {"flags": HTTP})
    order = Order(w, CHARGE)
    for names, want in ("charge", "INVALID_INPUT"), ("\ncard", "INVALID_INPUT"), ("charge\ncard", "OK"), ("charge\ncard", "OK"):
        equal(code(order.worker.ask("TaskRecord", unreached=names, **lease(order.ref))), want, repr(names))
    order.worker.settle("Complete", order.ref)

    equal(fact(w, order.id, "unreached_step"), "charge", "the task")
    equal(scrape(w.broker)['hillock_queue_unreached_steps_total{vnet="default",queue="order"}'], 1, "the metric")
    contains(w.broker.run("doctor", "--queues", status=None).stdout, "changed code has left out 1 finished step")
    w.broker.wait_for("has not reached its finished step")


def a_cluster_stores_marks_once_its_last_node_is_upgraded(scratch: pathlib.Path) -> None:
    cluster = Mixed(scratch, release("0.5.0"))
    cluster.old = {"c"}
    cluster.start()

    def lead(name):
        wait_until(lambda: cluster.whole() == name or not cluster.lead(name), f"{name} leads")
        url = urllib.parse.urlsplit(cluster.url(name))
        return types.SimpleNamespace(client=lambda **hello: Client(url.port, host=url.hostname, **hello))

    def held():
        return {row["id"]: row["hold_reason"] for row in cluster.ask("dlq", "ls", "--held")}

    w = lead("a")
    Order(w, CHARGE, REFUND).dies()
    cut = Order(w, CHARGE).dies("cancelled_after_failure")
    equal(held(), {cut: "cancelled_after_failure"}, "during the upgrade")
    lead("c")
    equal(len(cluster.ask("dlq", "ls")), 2, "the dead letters at the old node")

    cluster.end("c", signal.SIGTERM)
    cluster.old.clear()
    cluster.start("c")
    order = Order(lead("a"), CHARGE)
    child = order.submit("ship")
    order.store(REFUND).dies()
    ends(order.w, "ship")

    cluster.run("checkpoint")
    cluster.end("b")
    cluster.wipe("b")
    cluster.start("b")
    for name in "bc":
        lead(name)
        equal(held(), {cut: "cancelled_after_failure", order.id: "compensated", child: "parent_compensated"}, f"at {name}")


main([a_refunded_task_is_retried_only_with_force, the_state_of_a_compensation_is_shown, a_redrive_leaves_alone_what_a_retry_could_harm,
      the_child_of_a_refunded_parent_is_held_after_the_parent_has_gone, a_retry_from_a_step_repeats_no_effect_unasked,
      the_waiting_child_of_a_refunded_parent_is_started_only_with_force, why_advises_run_now_only_where_it_is_accepted,
      a_dry_run_is_exact_or_says_that_it_is_an_upper_bound, a_cancellation_outlasts_the_repair_of_a_task_that_has_failed,
      a_failed_child_is_held_while_its_parent_may_be_deciding, a_hold_reaches_every_descendant,
      a_child_is_held_once_its_parent_has_acted_on_its_failure, a_refund_holds_the_children_of_earlier_rounds,
      each_marked_step_holds_the_children_since_the_last,
      many_refunds_do_not_each_visit_all_children, a_rerun_repeats_no_attempt_that_the_journal_lacks,
      a_refusal_names_the_refund_that_force_would_pass, a_cancelled_task_is_not_held_from_its_refund,
      a_retry_from_a_step_does_not_pay_through_an_old_child, a_rerun_repeats_no_effect_unasked, a_unique_key_has_one_open_run,
      a_message_finds_its_task_by_a_unique_key, a_caller_who_may_not_see_the_steps_learns_no_name, run_now_ends_the_backoff_of_a_step,
      a_wait_whose_children_all_succeeded_holds_no_other_child, an_uncancellable_step_is_no_compensation,
      a_failed_unlock_has_not_gone_past_the_cancellation,
      a_pass_names_its_step_and_serves_one_delivery, a_retry_of_many_warns_of_what_a_redrive_would_leave,
      changed_code_reaches_operators, a_cluster_stores_marks_once_its_last_node_is_upgraded])
