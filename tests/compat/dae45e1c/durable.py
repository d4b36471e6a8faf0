"""A program for what release 0.4.0 added to the Python package: durable steps, their test kit, key windows and calls to one worker."""

import asyncio
import collections
import logging

import hillock
import hillock.testing
from support import PREFIX, WAIT_S, finish, raised, same, until

logging.getLogger("hillock").setLevel(logging.CRITICAL)
runs = collections.Counter()
shipper = None  # `ship`, as the current app has registered it


def count(order, name):
    runs[order, name] += 1
    return f"{name} {order}"


def steps_of(order):
    return {name: number for (owner, name), number in runs.items() if owner == order}


def ship(parcel: int) -> int:
    if parcel < 0:
        raise hillock.Permanent("no such parcel")
    return parcel * 10


def fulfil(order: str, rest: float, ctx: hillock.Context) -> list:
    """The handler of the guide. The message is the list of parcels."""
    step = ctx.step
    receipt = step.run("charge", lambda: count(order, "charge"))
    try:
        step.sleep("rest", rest)
        parcels = step.receive("approval", timeout=3 * 86400)
        if parcels is None:
            raise hillock.Permanent("not approved")
        return [receipt, *step.wait("shipped", [step.submit(f"ship-{n}", shipper, n) for n in parcels])]
    except hillock.Error:
        step.run("refund", lambda: count(order, "refund"))
        raise


def retries(ctx: hillock.Context) -> list:
    step, keys = ctx.step, set()

    def flaky():
        keys.add(step.key("flaky"))
        count("retries", "flaky")
        if runs["retries", "flaky"] < 3:
            raise OSError("try again")
        return 3

    def broken():
        count("retries", "broken")
        raise OSError("for good")

    value = step.run("flaky", flaky, backoff=0.001)
    try:
        step.run("broken", broken, max_attempts=2, backoff=0.001)
    except hillock.StepFailed as error:
        failure = [error.step, error.attempts, error.exception_class]
    return [value, failure, keys <= {step.key("flaky")}, step.key("flaky") != step.key("broken"), step.receive("never", timeout=0.01)]


def first_child(ctx: hillock.Context) -> int:
    slow = ctx.step.submit("slow", shipper.options(delay=86400), 1)
    quick = ctx.step.submit("quick", shipper, 2)
    return ctx.step.wait_any("first", [slow, quick]).result()


async def parallel(ctx: hillock.Context) -> list:
    step = ctx.step
    return await asyncio.gather(step.run("left", lambda: count("parallel", "left")), step.receive("one", topic="answer", returns=int),
                                step.run("right", lambda: count("parallel", "right")))


def is_suspended(task):
    return task.show().state == "scheduled"


def messages_and_children(orders):
    task = orders.options(key="approved", key_window=3600).submit("approved", 1.1)
    until(lambda: steps_of("approved") and is_suspended(task))
    same(orders.options(key="approved").submit("approved", 0).id, task.id)
    same(orders.send_to("approved", "approval", [1, 2], key="once").id, task.id)
    same(task.result(WAIT_S), ["charge approved", 10, 20])
    same(steps_of("approved"), {"charge": 1})
    same(raised(task.send, "approval", [3]).name, "WRONG_STATE")


def compensation(orders):
    failing = orders.submit("failing", 0)
    failing.send("approval", [1, -1])
    same(raised(failing.result, WAIT_S).state, "dead")
    same(steps_of("failing"), {"charge": 1, "refund": 1})

    cancelled = orders.submit("cancelled", 0)
    until(lambda: steps_of("cancelled") and is_suspended(cancelled))
    cancelled.cancel()
    same(isinstance(raised(cancelled.result, WAIT_S), hillock.Cancelled), True)
    same(steps_of("cancelled"), {"charge": 1, "refund": 1})


def with_a_broker():
    global shipper
    app = hillock.App(PREFIX, timeout=WAIT_S)
    shipper, orders, retrying, racing, gathering = map(app.register, (ship, fulfil, retries, first_child, parallel))
    with app, hillock.blocking.Client(timeout=WAIT_S) as client:
        messages_and_children(orders)
        compensation(orders)

        same(retrying.submit().result(WAIT_S), [3, ["broken", 2, "OSError"], True, True, None])
        same(steps_of("retries"), {"flaky": 3, "broken": 2})
        same(racing.submit().result(WAIT_S), 20)

        task = gathering.submit()
        same(client.send(task.id, "answer", 42), task.id)
        same(task.result(WAIT_S), ["left parallel", 42, "right parallel"])
        same(steps_of("parallel"), {"left": 1, "right": 1})

        [worker] = shipper.workers()
        same(shipper.options(timeout=WAIT_S).at(worker).call(4), 40)


def with_the_test_kit():
    """The mock skips the sleep of a day."""
    global shipper
    app = hillock.App(PREFIX, "mock://")
    shipper, orders = app.register(ship), app.register(fulfil)
    with app:
        approved = orders.submit("mocked", 86400)
        approved.send("approval", [5])
        same((approved.result(WAIT_S), steps_of("mocked")), (["charge mocked", 50], {"charge": 1}))

        ignored = orders.submit("ignored", 0)
        hillock.testing.time_out(ignored, "approval")
        same(raised(ignored.result, WAIT_S).state, "dead")
        same(steps_of("ignored"), {"charge": 1, "refund": 1})

        with hillock.testing.outbox() as outbox:
            shipper.submit_in(None, 7)
            same([task.result(WAIT_S) for task in outbox.relay()], [70])


with_a_broker()
with_the_test_kit()
hillock.close()
finish()
