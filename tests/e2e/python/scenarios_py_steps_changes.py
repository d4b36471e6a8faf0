"""Replays in Python that take another path: after a timeout, or with changed code. tests/steps/cases.txt has the shared rules.

Usage: run.py scenarios_py_steps_changes BUILD_DIR [TEST...]"""

import asyncio
import concurrent.futures
import dataclasses
import importlib
import pathlib
import time

from broker import WAIT_S, Broker, contains, equal, main
from package import hillock, raises, refused
from step_support import DAY, journal, logged, new_app, on_both, on_broker, suspended_in

Context = hillock.Context
testing = importlib.import_module("hillock.testing")
SLOW = 0.6  # seconds; longer than a branch gets without a sign of life


@on_both
def a_timeout_that_does_not_recur_does_not_ship_the_refunded_order(app):
    ran = []

    async def ship():
        ran.append("ship")
        await asyncio.sleep(DAY if len(ran) == 1 else 0)

    @app.register
    async def fulfil(ctx: Context):
        undo = ctx.step.compensation()
        shipping = asyncio.create_task(ctx.step.run("ship", ship))
        while not ran:
            await asyncio.sleep(0.01)

        try:
            await asyncio.wait_for(shipping, 0.01 if ctx.attempt == 1 else WAIT_S)
        except asyncio.TimeoutError:
            await undo.run("refund", lambda: ran.append("refund"))
            raise hillock.Retry(0) from None
    with app, raises("PERMANENT", 'step "refund": this compensation has started, but the function now goes on to step "ship"'):
        fulfil.submit().result(WAIT_S)
    equal(ran, ["ship", "refund"], "the steps")


@on_both
def a_refund_that_has_left_no_outcome_still_counts(app):
    ran = []

    async def refund():
        ran.append("refund")
        raise asyncio.CancelledError  # as a kill, it ends the attempt without an entry

    @app.register
    async def fulfil(ctx: Context):
        undo = ctx.step.compensation()
        if ctx.attempt == 1:
            await asyncio.gather(undo.run("refund", refund), return_exceptions=True)
            raise hillock.Retry(0)
        await ctx.step.run("ship", lambda: ran.append("ship"))
    with app, raises("PERMANENT", 'step "refund": this compensation has started'):
        fulfil.submit().result(WAIT_S)
    equal(ran, ["refund"], "the steps")


@on_both
def a_replay_may_pass_a_lock_in_another_order(app):
    ran = []

    def work(number):
        ran.append(f"work-{number}")
        if number == 0 and ran.count("work-0") == 1:
            raise TimeoutError

    @app.register
    async def locks(ctx: Context):
        step, undo = ctx.step, ctx.step.compensation()
        lock, released = asyncio.Lock(), asyncio.Event()

        async def branch(number):
            await step.run(f"fetch-{number}", released.wait if number == 0 else int)
            async with lock:
                await step.run(f"work-{number}", lambda: work(number), backoff=2)
                await undo.run(f"release-{number}", lambda: ran.append(f"release-{number}"))
            released.set()
        await asyncio.gather(branch(0), branch(1))
    with app:
        locks.submit().result(WAIT_S)
    equal(ran, ["work-1", "release-1", "work-0", "work-0", "release-0"], "the steps")


@on_broker
def a_slow_branch_has_time_to_reach_its_stored_steps(app, _):
    @app.register
    async def coroutines(ctx: Context):
        step, undo = ctx.step.strict(), ctx.step.compensation()

        async def slow():
            await asyncio.sleep(SLOW)
            await undo.run("release", int)

        async def quick():
            await step.receive("go")
            return await step.patched("new"), await step.run("next", int)
        return (await asyncio.gather(quick(), slow()))[0][0]

    @app.register
    def threads(ctx: Context):
        step, undo = ctx.step.strict(), ctx.step.compensation()

        def slow():
            with step.hold():
                time.sleep(SLOW)
            undo.run("release", int)
        with concurrent.futures.ThreadPoolExecutor() as pool:
            pool.submit(slow)
            step.receive("go")
            return (step.patched("new"), step.run("next", int))[0]
    with app, logged() as log:
        for task in [coroutines.submit(), threads.submit()]:
            suspended_in(task, "go")
            equal((("release", "Done") in journal(task), task.show().deliveries), (True, 1), "the slow branch")
            task.send("go")
            equal(task.result(WAIT_S), True, "the marker")
    equal(log, [], "the warnings")


@on_broker
def a_renamed_step_is_shown_to_the_operator(app, broker):
    names = ["charge"]

    @app.register
    def fulfil(ctx: Context):
        ctx.step.run(names[-1], int)
        ctx.step.run("mail" + names[-1], int)
        ctx.step.receive("go")
        ctx.step.receive("end")
    with app, logged() as log:
        suspended_in(task := fulfil.submit(), "go")
        names.append("charge-card")
        task.send("go")
        suspended_in(task, "end")
    equal(len(log), 1, f"the warnings of one delivery: {log}")
    contains(log[0], 'step "charge-card" starts although the stored step "charge" was not reached')
    equal(broker.ask("task", "show", task.id)["unreached_step"], "charge", "task show")


@dataclasses.dataclass
class Order:
    number: int


def a_saved_journal_is_replayed_against_new_code(scratch: pathlib.Path):
    ran, large = [], "x" * (600 << 10)

    def release(version):
        async def fulfil(order, ctx: Context):
            charge = f"charge-{order.number}-{ctx.task}"
            if version == "broken":
                raise KeyError("manager")
            if version == "renamed" or (version == "guarded" and await ctx.step.patched("card")):
                charge = "charge-card"

            if version == "other kind":
                await ctx.step.sleep(charge, 1)
            receipt = await ctx.step.run(charge, lambda: ran.append(version) or large, returns=int if version == "other type" else str)
            assert receipt == large and await ctx.step.receive("first") == "message"
            if version != "no wait":
                await ctx.step.receive("second")
            await ctx.step.run("ship", lambda: ran.append("ship"))
        return fulfil

    broker, path = Broker(scratch / "data", heartbeat="10s"), scratch / "order.journal"
    with new_app(broker.url) as app:
        function = app.register(release("old"))
        with app:
            (task := function.submit(Order(7))).send("first", "message")
            suspended_in(task, "second")
        broker.run("task", "journal", task.id, "--file", path)
        broker.run("task", "journal", function.submit(Order(8)).id, "--file", path, status=2)
    broker.kill_group()

    def replay(version, saved=path, name="fulfil"):
        testing.replay(hillock.App("s", "tcp://127.0.0.1:1").register(release(version), name=name), saved)
    replay("old")
    replay("guarded", path.read_bytes())
    faults = {"renamed": f'step "charge-7-{task.id}": the journal has it, but the function does not reach it', "no wait": 'step "second"',
              "broken": "it has raised KeyError('manager')", "other kind": "step.patched", "other type": f'step "charge-7-{task.id}"'}
    for version, fault in faults.items():
        with raises("PERMANENT", fault):
            replay(version)

    for damaged in (b"", b"{}" * 100, path.read_bytes()[:-1]):
        with raises("INVALID_INPUT", "not a whole file"):
            replay("old", damaged)
    with raises("INVALID_INPUT", "not of s."):
        replay("old", name="other")
    equal(ran, ["old"], "the steps that have run")


@on_both
def a_function_reads_its_version(app):
    @app.register(version=3)
    async def fulfil(ctx: Context):
        await ctx.step.sleep("nap", 0.01)
        return await ctx.step.version()

    with refused(ValueError, "version"):
        app.register(lambda: None, name="negative", version=-1)
    with app:
        equal(fulfil.submit().result(WAIT_S), 3, "the version")


def a_saved_journal_has_its_version(scratch: pathlib.Path):
    async def fulfil(ctx: Context):
        await ctx.step.uncancellable().run(f"charge-{await ctx.step.version()}", lambda: None)
        await ctx.step.receive("approval")

    broker, path = Broker(scratch / "data", heartbeat="10s"), scratch / "order.journal"
    with new_app(broker.url) as app:
        function = app.register(fulfil, version=2)
        with app:
            suspended_in(task := function.submit(), "approval")
        broker.run("task", "journal", task.id, "--file", path)

    testing.replay(hillock.App("s", "tcp://127.0.0.1:1").register(fulfil, version=3), path)


main([a_timeout_that_does_not_recur_does_not_ship_the_refunded_order, a_refund_that_has_left_no_outcome_still_counts,
      a_replay_may_pass_a_lock_in_another_order, a_slow_branch_has_time_to_reach_its_stored_steps,
      a_renamed_step_is_shown_to_the_operator, a_saved_journal_is_replayed_against_new_code, a_function_reads_its_version,
      a_saved_journal_has_its_version])
