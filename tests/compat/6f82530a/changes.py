"""A program for what release 0.6.0 added to the Python package: strict mode, version markers, replays of a saved journal, the reasons of
errors, repairs that need force, notifications, unreadable events, context variables, and a worker that ends with its queue.

order.journal is what `hillock task journal` of 0.6.0 has saved of a task of `fulfil` that waits for its approval. The programs of all four
languages replay it."""

import contextvars
import dataclasses
import logging
import pathlib

import hillock
import hillock.testing
from support import PREFIX, WAIT_S, finish, raised, same, until

logging.getLogger("hillock").setLevel(logging.CRITICAL)
JOURNAL = pathlib.Path(__file__).with_name("order.journal")
tenant = contextvars.ContextVar("tenant", default="none")
code = "old"  # the code that is deployed: "old", or one with a renamed step that is "guarded" or "unguarded"
runs = []


@dataclasses.dataclass
class Reading:
    degrees: float


def fulfil(ctx: hillock.Context) -> str:
    step = ctx.step.strict()
    is_renamed = code == "unguarded" or code == "guarded" and step.patched("card")
    name = "charge-card" if is_renamed else "charge"
    step.run(name, lambda: runs.append(name) or 1)
    step.receive("approval")
    return name


def decline():
    raise hillock.Permanent("out of stock")


def refund(ctx: hillock.Context) -> None:
    step, undo = ctx.step, ctx.step.compensation()
    with step.hold():
        runs.append("prepare")
    step.run("charge", lambda: 1)
    try:
        step.run("ship", decline)
    except hillock.StepFailed:
        undo.run("refund", lambda: 1)
        raise


def swap_tenant(name: str) -> str:
    before = tenant.get()
    tenant.set(name)
    return before


def lamp(level: int, ctx: hillock.Context) -> str:
    runs.append((ctx.type, level))
    return ctx.type


def suspended(function):
    task = function.submit()
    until(lambda: task.show().state == "scheduled")
    return task


def approved(task):
    task.send("approval")
    return task


def changed_code(fulfilling):
    global code
    guarded, unguarded = suspended(fulfilling), suspended(fulfilling)
    guarded.send("other")
    same((guarded.show().has_steps, guarded.show().unread_count), (True, 1))

    code = "guarded"
    same(approved(guarded).result(WAIT_S), "charge")
    same(approved(suspended(fulfilling)).result(WAIT_S), "charge-card")

    code = "unguarded"
    error = raised(approved(unguarded).result, WAIT_S)
    same((error.reason, error.subject, unguarded.show().state), ("step_unreached", "charge", "dead"))
    same(runs, ["charge", "charge", "charge-card"])


def saved_journal():
    global code
    fulfilling = hillock.App("changes").register(fulfil)
    runs.clear()
    code = "unguarded"
    same(isinstance(raised(hillock.testing.replay, fulfilling, JOURNAL), hillock.Permanent), True)
    for code in "old", "guarded":
        same(raised(hillock.testing.replay, fulfilling, JOURNAL.read_bytes()), None)
    same(runs, [])


def refunded_order(refunding):
    task = refunding.submit()
    error = raised(task.result, WAIT_S)
    same((error.reason, error.subject), ("step_failed", "ship"))

    record = task.show()
    same((record.error_reason, record.error_subject, record.compensation), ("step_failed", "ship", "done"))
    same(raised(task.rerun).name, "WRONG_STATE")


def subjects(lighting):
    runs.clear()
    [worker] = until(lighting.workers)
    same(lighting.options(subject="GET").at(worker).call(0), "GET")
    lighting.options(subject="SET", timeout=WAIT_S).at(worker).notify(7)
    until(lambda: len(runs) == 2)
    same(runs, [("GET", 0), ("SET", 7)])


def unreadable_events(client):
    skipped = []
    with hillock.subscribe(Reading, on_error=lambda _, event: skipped.append(event.payload)) as readings:
        client.publish("Reading", "not JSON")
        client.publish("Reading", '{"degrees": 21.5, "humidity": 0.4}')
        same((next(readings), skipped), (Reading(21.5), [b"not JSON"]))


def until_empty(client):
    """Each task starts with the worker's context variables."""
    app = hillock.App(f"{PREFIX}_batch", timeout=WAIT_S)
    swapping = app.register(swap_tenant)
    client.set_queue(f"{PREFIX}_batch.swap_tenant", scratch=True)
    tasks = [swapping.submit(name) for name in ("acme", "globex", "initech")]
    app.run(until_empty=True)
    same([task.result(WAIT_S) for task in tasks], 3 * ["none"])
    same(tasks[0].show().has_steps, False)


def main():
    app = hillock.App(PREFIX, timeout=WAIT_S)
    fulfilling, refunding, lighting = map(app.register, (fulfil, refund, lamp))
    with app:
        changed_code(fulfilling)
        refunded_order(refunding)
        subjects(lighting)
    saved_journal()

    with hillock.blocking.Client(timeout=WAIT_S) as client:
        unreadable_events(client)
        until_empty(client)
    hillock.close()
    finish()


if __name__ == "__main__":
    main()
