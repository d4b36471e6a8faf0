"""Branches that Python shows only in part: threads outside of steps, and coroutines that wait for an event.

Usage: run.py scenarios_py_steps_threads BUILD_DIR [TEST...]"""

import asyncio
import concurrent.futures
import contextlib
import contextvars
import gc
import importlib.util
import multiprocessing
import queue
import threading
import time
import weakref
from concurrent.futures import ThreadPoolExecutor, as_completed
from unittest import mock

from broker import WAIT_S, Skip, equal, main, wait_until
from package import hillock, raises, refused
from step_support import DAY, logged, on_both, on_broker, suspended_in
from step_threads import SLOW, after, in_pool, nap, payments

Context = hillock.Context


def in_threads(*works):
    threads = [threading.Thread(target=work) for work in works]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()


def with_variables(work):
    variables = contextvars.copy_context()
    return lambda: variables.run(work)


def wait_for_another_service():
    threading.Timer(SLOW, (answer := concurrent.futures.Future()).set_result, [None]).start()
    answer.result()


def installed(source):
    """The coroutine function `fetch` of a library with this source."""
    library = {"asyncio": asyncio}
    exec(compile(source, "/venv/site-packages/tokens.py", "exec"), library)
    return library["fetch"]


def run_library():
    asyncio.run(installed(f"async def fetch(): await asyncio.sleep({SLOW})")())


wait_in_library = installed("async def fetch(signal): await signal()")


def slow_handler(quick, slow):
    with ThreadPoolExecutor() as pool:
        pool.submit(quick)
        after(nap, slow)()


def queued_in_another_pool(quick, slow):
    with ThreadPoolExecutor(1) as pool:
        contextvars.Context().run(pool.submit, nap)
        pool.submit(slow)
        in_pool(quick)


async def slow_coroutine(quick, slow):
    async def branch():
        await asyncio.sleep(SLOW)
        await asyncio.to_thread(slow)
    await asyncio.gather(asyncio.to_thread(quick), branch())


# Each gets two functions that take a step, and reaches the second one late.
LATE_PAYMENTS = {
    "pool": lambda quick, slow: in_pool(quick, after(nap, slow)),
    "threads": lambda quick, slow: in_threads(quick, after(nap, slow)),
    "nested": lambda quick, slow: in_threads(quick, lambda: in_pool(after(nap, slow))),
    "variables": lambda quick, slow: in_pool(with_variables(quick), with_variables(after(nap, slow))),
    "future": lambda quick, slow: in_pool(quick, after(wait_for_another_service, slow)),
    "library": lambda quick, slow: in_pool(quick, after(run_library, slow)),
    "handler": slow_handler,
    "queued": queued_in_another_pool,
    "own loop": lambda quick, slow: asyncio.run(slow_coroutine(quick, slow)),
}


@on_broker
def a_thread_gets_the_cancellation_at_its_first_step(app, _):
    paid = []

    @app.register(concurrency=len(LATE_PAYMENTS))
    def payout(form: str, ctx: Context):
        ctx.step.run("cancel", payout.task(ctx.task).cancel)
        LATE_PAYMENTS[form](*payments(ctx, paid, form))
    with app:
        for task in [payout.submit(form) for form in LATE_PAYMENTS]:
            task.result(WAIT_S)
    equal(paid, [], "the forms that have paid")


@on_broker
def a_coroutine_gets_the_cancellation_if_only_its_threads_take_steps(app, _):
    paid = []

    @app.register
    async def payout(ctx: Context):
        await asyncio.to_thread(ctx.step.run, "cancel", payout.task(ctx.task).cancel)
        await slow_coroutine(*payments(ctx, paid, "paid"))
    with app:
        payout.submit().result(WAIT_S)
    equal(paid, [], "the payments")


def check_awaited_payments(app, preparations):
    paid = []

    @app.register
    async def payout(form: str, ctx: Context):
        async def pay(name, prepare):
            await prepare()
            await ctx.step.run(name, lambda: paid.append(form))
        await ctx.step.run("cancel", payout.task(ctx.task).acancel)
        raise (await asyncio.gather(pay("quick", lambda: asyncio.sleep(0)), pay("slow", preparations[form]), return_exceptions=True))[0]
    with app:
        for task in [payout.submit(form) for form in preparations]:
            with raises("CANCELLED"):
                task.result(WAIT_S)
    equal(paid, [], "the forms that have paid")


@on_broker
def a_coroutine_that_waits_for_a_signal_in_a_library_gets_the_cancellation(app, _):
    """That is how libraries wait for a socket."""
    async def event():
        asyncio.get_running_loop().call_later(SLOW, (arrived := asyncio.Event()).set)
        await wait_in_library(arrived.wait)

    async def item():
        asyncio.get_running_loop().call_later(SLOW, (items := asyncio.Queue()).put_nowait, None)
        await wait_in_library(items.get)
    check_awaited_payments(app, {"event": event, "queue": item, "thread": lambda: asyncio.to_thread(nap)})


@on_broker
def a_coroutine_that_waits_in_anyio_gets_the_cancellation(app, _):
    if not importlib.util.find_spec("anyio"):
        raise Skip("anyio is not installed")
    anyio = importlib.import_module("anyio")

    async def answer_slowly(_, writer):
        await asyncio.sleep(SLOW)
        writer.write(b"token")
        writer.close()

    async def request():
        server = await contextvars.Context().run(asyncio.create_task, asyncio.start_server(answer_slowly, "127.0.0.1"))
        with contextlib.closing(server):
            async with await anyio.connect_tcp(*server.sockets[0].getsockname()) as stream:
                await stream.receive()
    check_awaited_payments(app, {"socket": request, "thread": lambda: anyio.to_thread.run_sync(nap)})


@on_broker
def the_wait_for_a_helper_leaves_a_busy_branch_its_time(app, _):
    paid = []

    @app.register(max_attempts=1)
    async def payout(in_library: bool, ctx: Context):
        async def helper():
            await (wait_in_library(stop.wait) if in_library else stop.wait())

        async def cancel_and_fail():
            await payout.task(ctx.task).acancel()
            raise hillock.Permanent("no discount")

        async def pay(name, seconds):
            await asyncio.sleep(seconds)
            await ctx.step.run(name, lambda: paid.append(name))

        stop, helping = asyncio.Event(), asyncio.ensure_future(helper())
        with contextlib.suppress(hillock.Permanent):
            await ctx.step.run("discount", cancel_and_fail)
        errors = await asyncio.gather(pay("quick", 0), pay("slow", SLOW), return_exceptions=True)
        stop.set()
        await helping
        return [type(error).__name__ for error in errors]
    with app, mock.patch("hillock._steps._waiting.PATIENCE_MAX", 3 * SLOW):
        for task in [payout.submit(False), payout.submit(True)]:
            equal(task.result(WAIT_S), ["Cancelled", "Cancelled"], "what the branches have got")
    equal(paid, [], "the payments")


@on_broker
def idle_helpers_do_not_delay_the_cancellation_of_a_sequential_handler(app, _):
    ended, pool = threading.Event(), ThreadPoolExecutor()
    helpers = {"daemon": lambda: threading.Thread(target=ended.wait, daemon=True).start(),
               "thread": lambda: threading.Thread(target=ended.wait).start(), "pool": lambda: pool.submit(ended.wait)}

    @app.register(concurrency=len(helpers))
    def plain(form: str, ctx: Context):
        helpers[form]()
        ctx.step.run("cancel", plain.task(ctx.task).cancel)
        ctx.step.run("pay", int)

    @app.register
    async def awaited(ctx: Context):
        async def helper():
            await asyncio.Event().wait()
        helpers["daemon"]()
        helping = asyncio.ensure_future(helper())
        try:
            await ctx.step.run("cancel", awaited.task(ctx.task).acancel)
            await ctx.step.run("pay", int)
        finally:
            helping.cancel()
    try:
        with app, mock.patch("hillock._steps._waiting.PATIENCE_MAX", DAY):
            for task in [awaited.submit(), *map(plain.submit, helpers)]:
                with raises("CANCELLED"):
                    task.result(WAIT_S)
    finally:
        ended.set()


@on_broker
def the_wait_for_an_idle_thread_ends_before_the_timeout_of_a_join(app, _):
    ended = threading.Event()

    @app.register
    def order(ctx: Context):
        threading.Thread(target=ended.wait).start()
        ctx.step.run("cancel", order.task(ctx.task).cancel)
        with ThreadPoolExecutor(1) as pool:
            try:
                return pool.submit(ctx.step.run, "ship", lambda: "shipped").result(timeout=7)
            except concurrent.futures.TimeoutError:
                return "shipping is slow"
            except hillock.Cancelled:
                return ctx.step.run("refund", lambda: "refunded")
    try:
        with app:
            equal(order.submit().result(WAIT_S), "refunded", "the result")
    finally:
        ended.set()


async def gathered(*works):
    await asyncio.gather(*map(asyncio.to_thread, works))


JOINS = {
    "threads": in_threads,
    "shutdown": in_pool,
    "result": lambda *works: in_pool(*works, join=lambda futures: [future.result() for future in futures]),
    "exception": lambda *works: in_pool(*works, join=lambda futures: [future.exception() for future in futures]),
    "wait": lambda *works: in_pool(*works, join=concurrent.futures.wait),
    "as_completed": lambda *works: in_pool(*works, join=lambda futures: list(as_completed(futures))),
    "nested": lambda *works: in_threads(lambda: in_pool(*works)),
    "own loop": lambda *works: asyncio.run(gathered(*works)),
}


@on_broker
def threads_that_cannot_pay_do_not_delay_a_cancellation(app, _):
    paid, ended = [], threading.Event()

    @app.register(concurrency=len(JOINS))
    def joins(form: str, ctx: Context):
        ctx.step.run("connect", threading.Thread(target=ended.wait).start)
        ctx.step.run("cancel", joins.task(ctx.task).cancel)
        JOINS[form](*payments(ctx, paid, form))

    @app.register
    def marked(ctx: Context):
        ctx.step.compensation()
        threading.Thread(target=ended.wait).start()
        ctx.step.run("cancel", marked.task(ctx.task).cancel)
        in_pool(*payments(ctx, paid, "marked"))
    try:
        with app, mock.patch("hillock._steps._waiting.PATIENCE_MAX", DAY):
            for task in [marked.submit(), *map(joins.submit, JOINS)]:
                task.result(WAIT_S)
    finally:
        ended.set()
    equal(paid, [], "the forms that have paid")


@on_broker
def a_thread_that_waits_for_the_cancelled_ones_can_still_compensate(app, _):
    ran = []

    @app.register
    def payout(ctx: Context):
        ctx.step.run("cancel", payout.task(ctx.task).cancel)
        told = threading.Event()
        pay, _ = payments(ctx, ran, "pay")
        in_threads(after(pay, told.set), after(told.wait, lambda: ctx.step.run("undo", lambda: ran.append("undo"))))
    with app, mock.patch("hillock._steps._waiting.PATIENCE_MAX", SLOW):
        payout.submit().result(WAIT_S)
    equal(ran, ["undo"], "the steps")


def listen(ctx, name="abort"):
    with contextlib.suppress(hillock.Suspended):
        ctx.step.receive(name)


@on_both
def a_result_is_kept_while_a_branch_listens(app):
    listeners = ThreadPoolExecutor(16)

    def poll(listener):
        for _ in range(5):
            if listener.done():
                return "interrupted"
            time.sleep(SLOW / 10)
        return "report"

    forms = {
        "computes": lambda _: nap() or "report",
        "delegates": lambda _: listeners.submit(nap).result() or "report",
        "own loop": lambda _: asyncio.run(asyncio.sleep(SLOW, "report")),
        "library": lambda _: run_library() or "report",
        "polls": poll,
        "times out": lambda listener: "interrupted" if concurrent.futures.wait([listener], SLOW).done else "report",
    }

    @app.register(concurrency=len(forms))
    def plain(form: str, ctx: Context):
        return forms[form](listeners.submit(listen, ctx))

    @app.register(max_attempts=1)
    def fails(ctx: Context):
        threading.Thread(target=listen, args=[ctx]).start()
        nap()
        raise hillock.Permanent("no report")

    @app.register
    async def awaited(ctx: Context):
        listeners.submit(listen, ctx)
        return await asyncio.sleep(SLOW, "report")
    with app:
        failing = fails.submit()
        tasks = {"awaited": awaited.submit(), **{form: plain.submit(form) for form in forms}}
        for form, task in tasks.items():
            equal(task.result(WAIT_S), "report", form)
        with raises("PERMANENT", "no report"):
            failing.result(WAIT_S)


@on_broker
def a_result_is_kept_after_a_signal_that_is_slower_than_any_patience(app, _):
    @app.register
    async def report(ctx: Context):
        listener = asyncio.ensure_future(asyncio.gather(ctx.step.receive("abort"), return_exceptions=True))
        asyncio.get_running_loop().call_later(SLOW, (arrived := asyncio.Event()).set)
        await arrived.wait()
        return listener and "report"
    with app, mock.patch("hillock._steps._waiting.PATIENCE_MAX", SLOW / 4):
        equal(report.submit().result(WAIT_S), "report", "the result")


@on_broker
def a_loop_that_ends_while_it_is_examined_leaves_no_step_waiting(app, _):
    """`asyncio.run` cancels all tasks of its loop, and so the examination."""
    async def cancel_the_examination():
        while not (others := asyncio.all_tasks() - {asyncio.current_task()}):
            await asyncio.sleep(0)
        for task in others:
            task.cancel()

    @app.register
    def report(ctx: Context):
        with ThreadPoolExecutor() as pool:
            async def listen_meanwhile():
                listener = pool.submit(ctx.step.receive, "go")
                await cancel_the_examination()
                return listener
            return asyncio.run(listen_meanwhile()).result()
    with app:
        suspended_in(report.submit(), "go")


@on_broker
def a_handler_that_joins_its_listeners_is_not_replayed(app, _):
    """It returns because of the suspension, and that result does not count."""
    @app.register(concurrency=len(JOINS))
    def joins(form: str, ctx: Context):
        JOINS[form](lambda: listen(ctx, "a"), lambda: listen(ctx, "b"))
        return ctx.attempt
    with app:
        tasks = {form: joins.submit(form) for form in JOINS}
        for task in tasks.values():
            suspended_in(task, "a")
            suspended_in(task, "b")
        nap()
        equal({form: task.show().deliveries for form, task in tasks.items()}, dict.fromkeys(JOINS, 1), "the deliveries")


def check_replays_end(task, lines, deliveries):
    """The task must come to rest in its step "go" within so many deliveries, and still get its message."""
    def has_hint():
        shown = task.show()
        assert shown.deliveries <= deliveries and shown.state != "dead", shown
        return any(f"task {task.id} " in line and "step.hold()" in line for line in lines)
    wait_until(has_hint, "the hint in the log", pause_s=0.1)
    suspended_in(task, "go")

    before = task.show().deliveries
    nap()
    equal((task.state, task.show().deliveries), ("scheduled", before), "the task after the hint")
    task.send("go", 7)
    equal(task.result(WAIT_S), 7, "the result")


def relays(ctx: Context):
    answers = queue.SimpleQueue()
    ThreadPoolExecutor().submit(ctx.step.receive, "go").add_done_callback(answers.put)
    answer = answers.get()
    return None if answer.exception() else answer.result()


@on_broker
def a_handler_that_ends_only_because_of_the_suspension_is_replayed_twice(app, _):
    @app.register
    def joins(ctx: Context):
        listener = ThreadPoolExecutor().submit(ctx.step.receive, "go")
        while not concurrent.futures.wait([listener], 1).done:
            pass
        return None if listener.exception() else listener.result()
    relaying = app.register(relays)
    with app, logged() as lines:
        for task in [relaying.submit(), joins.submit()]:
            check_replays_end(task, lines, 3)


@on_broker
def the_replays_also_end_if_no_process_remembers_the_last_one(app, _):
    relaying = app.register(relays)
    forgetting, hurrying = mock.patch("hillock._steps._late.remember_end"), mock.patch("hillock._steps._late.END_PAUSE_MAX", 0)
    with app, logged() as lines, forgetting, hurrying:
        check_replays_end(relaying.submit(), lines, 8)


@on_broker
def a_replay_for_a_late_end_stays_within_the_time_limit(app, _):
    @app.register(attempt_timeout=4, max_attempts=1)
    def polls(seconds: float, ctx: Context):
        listener = ThreadPoolExecutor().submit(ctx.step.receive, "go")
        while not listener.done():
            time.sleep(seconds)
        return None if listener.exception() else listener.result()
    with app, logged() as lines:
        check_replays_end(polls.submit(1.4), lines, 2)
        check_replays_end(polls.submit(2.2), lines, 1)


@on_broker
def a_finished_task_is_freed_whatever_it_has_started(app, _):
    jobs, ended, kept = weakref.WeakSet(), threading.Event(), []

    def outlasting(*works):
        threading.Thread(target=ended.wait).start()
        kept.append(process := multiprocessing.get_context("fork").Process(target=int))
        process.start()
        process.join()
    forms = {**JOINS, "outlasting": outlasting}

    @app.register
    def publish(form: str, ctx: Context):
        jobs.add(ctx._job)
        forms[form](lambda: ctx.step.run("a", int), lambda: ctx.step.run("b", int))
    flush = app.register(lambda: None, name="flush")
    try:
        with app:
            for form in forms:
                publish.submit(form).result(WAIT_S)
            wait_until(lambda: (flush.call(), gc.collect(), not jobs)[-1], "all tasks are freed", pause_s=0.2)
    finally:
        ended.set()


@on_broker
def the_wrappers_of_joins_change_nothing(app, _):
    @app.register
    def ordinary(ctx: Context):
        with ThreadPoolExecutor() as pool:
            done, never = pool.submit(int, "7"), concurrent.futures.Future()
            equal((done.result(timeout=WAIT_S), done.exception()), (7, None), "the outcome")
            equal(concurrent.futures.wait(fs=iter([done, never]), timeout=0), ({done}, {never}), "the sets")
            equal(next(completed := as_completed(iter([done, done, never]), timeout=0)), done, "the first future")
            with refused(concurrent.futures.TimeoutError, "1 (of 2)"):
                next(completed)
            with refused(RuntimeError, "current thread"):
                threading.current_thread().join()

        completed = as_completed([done])
        kept = weakref.ref(done)
        del done
        next(completed)
        return kept() is None
    with app:
        equal(ordinary.submit().result(WAIT_S), True, "as_completed has let go of its future")


main([a_thread_gets_the_cancellation_at_its_first_step, a_coroutine_gets_the_cancellation_if_only_its_threads_take_steps,
      a_coroutine_that_waits_for_a_signal_in_a_library_gets_the_cancellation, a_coroutine_that_waits_in_anyio_gets_the_cancellation,
      the_wait_for_a_helper_leaves_a_busy_branch_its_time, idle_helpers_do_not_delay_the_cancellation_of_a_sequential_handler,
      the_wait_for_an_idle_thread_ends_before_the_timeout_of_a_join, threads_that_cannot_pay_do_not_delay_a_cancellation,
      a_thread_that_waits_for_the_cancelled_ones_can_still_compensate, a_result_is_kept_while_a_branch_listens,
      a_result_is_kept_after_a_signal_that_is_slower_than_any_patience, a_handler_that_joins_its_listeners_is_not_replayed,
      a_handler_that_ends_only_because_of_the_suspension_is_replayed_twice, the_replays_also_end_if_no_process_remembers_the_last_one,
      a_replay_for_a_late_end_stays_within_the_time_limit, a_loop_that_ends_while_it_is_examined_leaves_no_step_waiting,
      a_finished_task_is_freed_whatever_it_has_started, the_wrappers_of_joins_change_nothing])
