"""What Python adds to the shared rule for the cancellation of steps: it sees `except` blocks, branches and semaphores.

Usage: run.py scenarios_py_steps_cancellation BUILD_DIR [TEST...]"""

import asyncio
import concurrent.futures
import contextlib
import importlib
import pathlib
import threading
import time
from collections.abc import Callable
from unittest import mock

from broker import WAIT_S, equal, main, wait_until
from package import hillock, raises
from step_support import DAY, journal, new_app, on_both, suspended_in

Context = hillock.Context


def fail() -> None:
    raise hillock.Permanent("no")


def cancel_own(function: "hillock.Function", ctx: Context) -> Callable[[], None]:
    return lambda: function.task(ctx.task).cancel()


@on_both
def steps_that_handle_a_failure_are_not_cancelled(app: "hillock.App") -> None:
    ran = []
    child = app.register(lambda: ran.append("child"), name="child")

    @app.register
    def refuse() -> None:
        raise hillock.Permanent("not approved")

    @app.register
    def plain(ctx: Context) -> None:
        try:
            try:
                ctx.step.run("check", lambda: (cancel_own(plain, ctx)(), fail()))
            except hillock.StepFailed as error:
                raise hillock.Permanent("not approved") from error
        except hillock.Error:
            ctx.step.run("refund", lambda: ran.append("refund"))
            ctx.step.wait("told", [ctx.step.submit("tell", child)])
            raise

    @app.register
    async def awaited(ctx: Context) -> None:
        try:
            broken = await ctx.step.submit("check", refuse)
            await ctx.step.wait("checked", [broken])
        except hillock.Error:
            await ctx.step.run("cancel", awaited.task(ctx.task).acancel)
            _, told = await asyncio.gather(ctx.step.run("refund", lambda: ran.append("refund")), ctx.step.submit("tell", child))
            await ctx.step.wait("told", [told])
            raise
    with app:
        for function, code in ((plain, "PERMANENT"), (awaited, "DEPENDENCY")):
            with raises(code, "not approved"):
                function.submit().result(WAIT_S)
            equal(sorted(ran), ["child", "refund"], function.service)
            ran.clear()


@on_both
def an_except_block_for_another_error_protects_no_step(app: "hillock.App") -> None:
    ran = []

    @app.register
    def pay(ctx: Context) -> None:
        ctx.step.run("cancel", cancel_own(pay, ctx))
        try:
            raise KeyError("not in the cache")
        except KeyError:
            ctx.step.run("pay", lambda: ran.append("pay"))
    with app, raises("CANCELLED"):
        pay.submit().result(WAIT_S)
    equal(ran, [], "the steps after the cancellation")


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
            with raises("PERMANENT", "a retry runs all remaining steps"):
                items.submit(replays).result(WAIT_S)
    equal(ran, [], "the steps after the cancellation")


@on_both
def the_dead_letter_says_when_a_plain_retry_would_not_run_the_step(app: "hillock.App") -> None:
    @app.register
    def flagged(ctx: Context) -> None:
        with contextlib.suppress(hillock.StepFailed):
            ctx.step.run("ship", fail)
        ctx.step.run("release", cancel_own(flagged, ctx))
        try:
            ctx.step.run("refund", int)
        except hillock.Cancelled:
            ctx.step.run("mail", int)
            raise
    with app, raises("PERMANENT", "may be a compensation that has not run; a retry from this step runs it"):
        flagged.submit().result(WAIT_S)


@on_both
def a_thread_that_is_between_two_steps_gets_the_cancellation(app: "hillock.App") -> None:
    ran = []

    @app.register
    def book(ctx: Context) -> None:
        both = threading.Barrier(2)

        def branch(name: str, pause: float) -> None:
            ctx.step.run(f"book-{name}", lambda: (both.wait(), cancel_own(book, ctx)()))
            time.sleep(pause)
            ctx.step.run(f"pay-{name}", lambda: ran.append(name))
        with concurrent.futures.ThreadPoolExecutor() as pool:
            list(pool.map(branch, ("quick", "slow"), (0, 1)))
    with app, raises("CANCELLED"):
        book.submit().result(WAIT_S)
    equal(ran, [], "the steps after the cancellation")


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


@on_both
def work_that_is_queued_in_a_thread_pool_gets_the_cancellation(app: "hillock.App") -> None:
    ran = []

    @app.register
    def book(ctx: Context) -> None:
        def branch(number: int) -> None:
            ctx.step.run(f"book-{number}", (lambda: ran.append("book")) if number else cancel_own(book, ctx))
            ctx.step.run(f"pay-{number}", lambda: ran.append("pay"))
        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            ends = [future.exception() for future in [pool.submit(branch, number) for number in range(30)]]
            list(pool.map(lambda number: ctx.step.run(f"undo-{number}", lambda: ran.append("undo")), range(3)))
        raise ends[0]
    with app, raises("CANCELLED"):
        book.submit().result(WAIT_S)
    equal(ran, ["undo"] * 3, "the steps after the cancellation")


@on_both
def a_new_step_cannot_have_been_cut_off_if_it_follows_a_cancellation(app: "hillock.App") -> None:
    ran = []

    @app.register
    async def book(first_naps: bool, ctx: Context) -> None:
        ctx.step.compensation()
        if ctx.attempt == 1:
            await ctx.step.run("cancel", book.task(ctx.task).acancel)
            if first_naps:
                await asyncio.gather(ctx.step.sleep("nap", DAY), return_exceptions=True)
            raise hillock.Retry(0)

        if not first_naps:
            await asyncio.gather(ctx.step.sleep("nap", DAY), return_exceptions=True)
        await asyncio.gather(*(ctx.step.run(name, lambda name=name: ran.append(name)) for name in "abc"))
    with app:
        for first_naps in (False, True):
            with raises("CANCELLED"):
                book.submit(first_naps).result(WAIT_S)
            equal(ran, [], f"the steps after the cancellation, first_naps: {first_naps}")


@on_both
def a_forward_child_that_may_have_been_cut_off_is_cancelled_with_the_tree(app: "hillock.App") -> None:
    @app.register
    def child(ctx: Context) -> None:
        ctx.step.receive("go")

    @app.register
    def book(marked: bool, ctx: Context) -> None:
        undo = ctx.step.compensation() if marked else ctx.step
        ctx.step.run("cancel", cancel_own(book, ctx))
        if ctx.attempt == 1:
            raise hillock.Retry(0)

        children["ship"] = ctx.step.submit("ship", child).task
        with contextlib.suppress(hillock.Cancelled):
            ctx.step.sleep("nap", DAY)
        children["refund"] = undo.submit("refund", child).task
        undo.receive("end")
    with app:
        for marked in (True, False):
            children = {}
            suspended_in(task := book.submit(marked), "end")
            book._shared.wait(lambda client, task=task: client.request("task cancel", tasks=[task], tree=True))
            with raises("CANCELLED"):
                children["ship"].result(WAIT_S)
            children["refund"].send("go")
            children["refund"].result(WAIT_S)


@on_both
def the_result_of_a_step_that_may_have_been_cut_off_does_not_wait_for_other_attempts(app: "hillock.App") -> None:
    @app.register
    async def book(ctx: Context) -> bool:
        booked = threading.Event()

        async def hotel() -> None:
            await ctx.step.run("hotel", int)
            booked.set()
        await ctx.step.run("cancel", book.task(ctx.task).acancel)
        if ctx.attempt == 1:
            raise hillock.Retry(0)
        return (await asyncio.gather(hotel(), ctx.step.run("car", lambda: asyncio.to_thread(booked.wait, WAIT_S / 2))))[1]
    with app:
        equal(book.submit().result(WAIT_S), True, "the other branch has gone on during the attempt")


def stored_failures_behind_a_semaphore_are_not_held_one_by_one(_: pathlib.Path) -> None:
    """Each release looks at all branches, so the cost would be quadratic."""
    cancellation = importlib.import_module("hillock._steps._cancellation").Cancellation
    with new_app("mock://") as app, mock.patch.object(cancellation, "release", autospec=True, side_effect=cancellation.release) as release:
        @app.register
        async def items(ctx: Context) -> None:
            places = asyncio.Semaphore(1)

            async def item(number: int) -> None:
                async with places:
                    await ctx.step.run(f"item-{number}", fail)
            await asyncio.gather(*map(item, range(20)), return_exceptions=True)
            await ctx.step.receive("go")
        with app, raises("PERMANENT", 'step "go": the task was cancelled here'):
            suspended_in(task := items.submit(), "go")
            task.cancel()
            task.result(WAIT_S)
    equal(release.call_count, 2, "the releases")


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


main([steps_that_handle_a_failure_are_not_cancelled, an_except_block_around_the_worker_protects_no_step,
      a_loop_that_tolerates_failures_can_be_cancelled, the_dead_letter_says_when_a_plain_retry_would_not_run_the_step,
      branches_behind_a_semaphore_or_lock_get_the_cancellation, a_branch_that_is_always_busy_delays_the_errors_only_once,
      a_slow_branch_still_finishes_its_step_that_may_have_been_cut_off, a_fault_in_the_wait_fails_the_attempt,
      work_that_is_queued_in_a_thread_pool_gets_the_cancellation,
      an_except_block_for_another_error_protects_no_step, a_thread_that_is_between_two_steps_gets_the_cancellation,
      a_new_step_cannot_have_been_cut_off_if_it_follows_a_cancellation,
      a_forward_child_that_may_have_been_cut_off_is_cancelled_with_the_tree,
      the_result_of_a_step_that_may_have_been_cut_off_does_not_wait_for_other_attempts,
      stored_failures_behind_a_semaphore_are_not_held_one_by_one])
