"""What Python adds to the shared rule for the cancellation of steps: it sees `except` blocks, branches and semaphores.

Usage: run.py scenarios_py_steps_cancellation BUILD_DIR [TEST...]"""

import asyncio
import concurrent.futures
import contextlib
import pathlib
from collections.abc import Callable
from unittest import mock

from broker import WAIT_S, equal, main, wait_until
from package import hillock, raises
from step_support import journal, new_app, on_both, suspended_in

Context = hillock.Context


def fail() -> None:
    raise hillock.Permanent("no")


def cancel_own(function: "hillock.Function", ctx: Context) -> Callable[[], None]:
    return lambda: function.task(ctx.task).cancel()


@on_both
def steps_in_an_except_block_are_not_cancelled(app: "hillock.App") -> None:
    ran = []
    child = app.register(lambda: ran.append("child"), name="child")

    @app.register
    def plain(ctx: Context) -> None:
        try:
            ctx.step.run("check", cancel_own(plain, ctx))
            raise hillock.Permanent("not approved")
        except hillock.Error:
            ctx.step.run("refund", lambda: ran.append("refund"))
            ctx.step.wait("told", [ctx.step.submit("tell", child)])
            raise

    @app.register
    async def awaited(ctx: Context) -> None:
        try:
            await ctx.step.run("check", awaited.task(ctx.task).acancel)
            raise hillock.Permanent("not approved")
        except hillock.Error:
            _, told = await asyncio.gather(ctx.step.run("refund", lambda: ran.append("refund")), ctx.step.submit("tell", child))
            await ctx.step.wait("told", [told])
            raise
    with app:
        for function in (plain, awaited):
            with raises("PERMANENT", "not approved"):
                function.submit().result(WAIT_S)
            equal(sorted(ran), ["child", "refund"], function.service)
            ran.clear()


def an_except_block_around_the_worker_protects_no_step(_: pathlib.Path) -> None:
    async def run() -> None:
        async with hillock.Client("mock://") as client:
            async def steps(job: Context) -> None:
                await job.step.run("cancel", lambda: client.cancel(job.task))
                await job.step.run("ship", int)

            async def in_a_branch(job: Context) -> None:
                await asyncio.gather(steps(job))
            for handler in (steps, in_a_branch):
                await client.serve(handler.__name__, handler)
                with raises("CANCELLED"):
                    await client.result(await client.submit(handler.__name__), WAIT_S)
    try:
        raise OSError("the configuration file is missing")
    except OSError:
        asyncio.run(run())


@on_both
def a_loop_that_tolerates_failures_can_be_cancelled(app: "hillock.App") -> None:
    ran = []

    @app.register
    def items(replays: bool, ctx: Context) -> None:
        steps = {"bad": fail, "good": int, "cancel": cancel_own(items, ctx), "next": int, "late": lambda: ran.append("late")}
        for name, work in steps.items():
            if name == "next" and replays and ctx.attempt == 1:
                raise hillock.Retry(0)  # the next step may now have been cut off, so it runs in any case
            with contextlib.suppress(hillock.StepFailed):
                ctx.step.run(name, work)
    with app:
        for replays in (False, True):
            with raises("CANCELLED"):
                items.submit(replays).result(WAIT_S)
    equal(ran, [], "the steps after the cancellation")


@on_both
def a_failure_is_not_forgotten_after_the_cancel_or_by_another_branch(app: "hillock.App") -> None:
    ran = []

    @app.register
    def flagged(ctx: Context) -> None:
        with contextlib.suppress(hillock.StepFailed):
            ctx.step.run("ship", fail)
        ctx.step.run("release", cancel_own(flagged, ctx))
        ctx.step.run("mail", int)
        if ctx.attempt == 1:
            raise hillock.Retry(0)
        ctx.step.run("may have been cut off", int)
        ctx.step.run("refund", lambda: ran.append("flagged"))

    @app.register
    async def gathered(ctx: Context) -> None:
        await asyncio.gather(ctx.step.run("ship", fail), return_exceptions=True)
        await ctx.step.run("mail", int)
        await ctx.step.run("release", gathered.task(ctx.task).acancel)
        await ctx.step.run("refund", lambda: ran.append("gathered"))

    @app.register
    def pooled(ctx: Context) -> None:
        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            pool.submit(ctx.step.run, "ship", fail)
            pool.submit(ctx.step.run, "mail", int)
        ctx.step.run("release", cancel_own(pooled, ctx))
        ctx.step.run("refund", lambda: ran.append("pooled"))
    with app:
        for function in (flagged, gathered, pooled):
            function.submit().result(WAIT_S)
    equal(ran, ["flagged", "gathered", "pooled"], "the refunds")


@on_both
def branches_behind_a_semaphore_or_lock_get_the_cancellation(app: "hillock.App") -> None:
    ran = []

    @app.register
    async def book(limit: str, first_fails: bool, ctx: Context) -> None:
        places = asyncio.Semaphore(1) if limit == "semaphore" else asyncio.Lock()

        async def first() -> None:
            await book.task(ctx.task).acancel()
            if first_fails:
                fail()

        async def branch(number: int) -> None:
            async with places:
                await ctx.step.run(f"book-{number}", (lambda: ran.append("book")) if number else first)
                await ctx.step.run(f"pay-{number}", lambda: ran.append("pay"))

        async def undo(number: int) -> None:
            async with places:
                await ctx.step.run(f"undo-{number}", lambda: ran.append("undo"))
        ends = await asyncio.gather(*map(branch, range(50)), return_exceptions=True)
        await asyncio.gather(*map(undo, range(3)))
        raise ends[-1]
    with app:
        for task in [book.submit("semaphore", False), book.submit("lock", False), book.submit("semaphore", True)]:
            with raises("CANCELLED"):
                task.result(WAIT_S)
    equal(ran, ["undo"] * 9, "the steps after the cancellation")


@on_both
def a_slow_branch_still_finishes_its_step_that_may_have_been_cut_off(app: "hillock.App") -> None:
    ran = []

    @app.register
    async def book(ctx: Context) -> None:
        async def branch(name: str, after: str) -> None:
            while after and after not in ran:
                await asyncio.sleep(0.001)
            await ctx.step.run(name, lambda: ran.append(name))
            await ctx.step.run(f"pay-{name}", lambda: ran.append("pay"))

        async def stored() -> None:
            while ("hotel", "Done") not in await asyncio.to_thread(journal, book.task(ctx.task)):
                await asyncio.sleep(0.001)
            ran.append("stored")
        await ctx.step.run("cancel", book.task(ctx.task).acancel)
        if ctx.attempt == 1:
            raise hillock.Retry(0)  # it is no suspension
        await asyncio.gather(branch("hotel", ""), stored(), branch("car", "stored"))
    with app, raises("CANCELLED"):
        book.submit().result(WAIT_S)
    equal(ran, ["hotel", "stored", "car"], "the steps")


def a_branch_that_is_always_busy_delays_the_errors_only_once(_: pathlib.Path) -> None:
    with new_app("mock://") as app, mock.patch("hillock._steps._waiting.PATIENCE_MAX", WAIT_S / 100):
        @app.register
        async def ticking(ctx: Context) -> bool:
            ctx.step.compensation()
            ticker = asyncio.create_task(asyncio.sleep(3600))
            await ctx.step.run("cancel", ticking.task(ctx.task).acancel)
            for number in range(110):
                with contextlib.suppress(hillock.Cancelled):
                    await ctx.step.run(f"item-{number}", fail)
            return ticker.cancel()
        with app:
            equal(ticking.submit().result(WAIT_S), True, "the result")


def a_fault_in_the_wait_fails_the_attempt(_: pathlib.Path) -> None:
    """Otherwise the task would stay in the worker for ever, deaf to its messages."""
    with new_app("mock://") as app:
        @app.register(max_attempts=1)
        def waits(ctx: Context) -> None:
            ctx.step.receive("go")
        with app:
            with mock.patch("hillock._steps._waiting.suspension", side_effect=KeyError("fault")):
                task = waits.submit()
                wait_until(lambda: task.state == "dead", "the dead letter")
            assert "cannot wait in its steps" in task.show().error, task.show()
            suspended_in(waits.submit(), "go")


main([steps_in_an_except_block_are_not_cancelled, an_except_block_around_the_worker_protects_no_step,
      a_loop_that_tolerates_failures_can_be_cancelled, a_failure_is_not_forgotten_after_the_cancel_or_by_another_branch,
      branches_behind_a_semaphore_or_lock_get_the_cancellation, a_branch_that_is_always_busy_delays_the_errors_only_once,
      a_slow_branch_still_finishes_its_step_that_may_have_been_cut_off, a_fault_in_the_wait_fails_the_attempt])
