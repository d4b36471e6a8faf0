"""Parallel branches of a Python handler that spend time outside of steps.

Usage: run.py scenarios_py_steps_branches BUILD_DIR [TEST...]"""

import asyncio
import concurrent.futures
import contextlib
import importlib.util
import threading
import time
import weakref
from unittest import mock

from broker import WAIT_S, Skip, equal, main, wait_until
from package import hillock
from step_support import DAY, journal, on_both, on_broker, suspended_in

Context = hillock.Context
SLOW = 0.4  # seconds; much longer than a suspension takes


@on_broker
def a_step_that_begins_while_its_task_suspends_is_replayed_for(app, _):
    waiting = importlib.import_module("hillock._steps._waiting").Waiting
    suspend, taking_step = waiting.suspend, waiting.taking_step
    decided, told, delayed = threading.Event(), threading.Event(), []

    def suspend_after_the_step_has_begun(self, *args):
        if not decided.is_set():
            decided.set()
            wait_until(lambda: len(self.active) == 2, "the second step has begun")
            delayed.append(self.job.task)
        suspend(self, *args)

    @contextlib.contextmanager
    def go_on_after_the_other_branch_is_told(self, call):
        with taking_step(self, call):
            if call.name == "go":
                told.wait(WAIT_S)
            yield

    async def receive_on_a_loop(ctx):
        return await ctx.step.receive("go")

    def rest(ctx):
        try:
            ctx.step.sleep("rest", DAY)
        finally:
            told.set()

    @app.register
    def pooled(ctx: Context, has_loop):
        def branch():
            decided.wait(WAIT_S)
            return asyncio.run(receive_on_a_loop(ctx)) if has_loop else ctx.step.receive("go")

        with concurrent.futures.ThreadPoolExecutor() as pool:
            return [future.result() for future in [pool.submit(branch), pool.submit(rest, ctx)]]
    with app, mock.patch.multiple(waiting, suspend=suspend_after_the_step_has_begun, taking_step=go_on_after_the_other_branch_is_told):
        for has_loop in False, True:
            decided.clear()
            told.clear()
            task = pooled.submit(has_loop)
            suspended_in(task, "go")
            equal(delayed[-1:], [task.id], "the last task whose suspension was delayed")


@on_broker
def a_step_that_is_awaited_in_reaction_to_a_suspension_is_not_late(app, _):
    deliveries = []

    @app.register
    async def order(ctx: Context):
        deliveries.append(None)
        release = ctx.step.run("release", lambda: None)
        try:
            await ctx.step.receive("go")
        finally:
            await asyncio.to_thread(asyncio.run, release)
    with app:
        suspended_in(order.submit(), "go")
        time.sleep(2 * SLOW)
        equal(len(deliveries), 1, "deliveries")


@on_broker
def a_slow_branch_reaches_its_step_and_is_woken_for_it(app, _):
    def slow(ctx):
        time.sleep(SLOW)
        return ctx.step.receive("go")

    async def slow_coroutine(ctx):
        await asyncio.sleep(SLOW)
        return await ctx.step.receive("go")

    @app.register
    async def gathered(ctx: Context):
        await asyncio.gather(ctx.step.sleep("rest", DAY), slow_coroutine(ctx))

    @app.register
    async def detached(ctx: Context):
        branch = asyncio.create_task(slow_coroutine(ctx))
        await ctx.step.sleep("rest", DAY)
        await branch

    @app.register
    async def parent_is_slow(ctx: Context):
        rest = asyncio.create_task(ctx.step.sleep("rest", DAY))
        await asyncio.gather(asyncio.sleep(SLOW))
        await asyncio.gather(ctx.step.receive("go"), rest)

    @app.register
    async def mixed(ctx: Context):
        await asyncio.gather(ctx.step.sleep("rest", DAY), asyncio.to_thread(slow, ctx))

    @app.register
    async def locked(ctx: Context):
        async def branch():
            asyncio.get_running_loop().call_later(SLOW, (opened := asyncio.Event()).set)
            await opened.wait()
            await ctx.step.receive("go")
        await asyncio.gather(ctx.step.sleep("rest", DAY), branch())

    @app.register
    def pooled(ctx: Context):
        with concurrent.futures.ThreadPoolExecutor() as pool:
            rest = pool.submit(ctx.step.sleep, "rest", DAY)
            pool.submit(time.sleep, SLOW).result()
            return [pool.submit(slow, ctx).result(), rest.result()]

    @app.register
    def unjoined(ctx: Context):
        threading.Thread(target=lambda: concurrent.futures.ThreadPoolExecutor().submit(slow, ctx).exception()).start()
        ctx.step.sleep("rest", DAY)
    with app:
        tasks = [function.submit() for function in (gathered, detached, parent_is_slow, mixed, locked, pooled, unjoined)]
        for task in tasks:
            suspended_in(task, "go")
            task.send("go")
        for task in tasks:
            wait_until(lambda: ("go", "Done") in journal(task) and task.state == "scheduled", f"{task.function.service} has its message")


@on_broker
def branches_that_wait_for_each_other_let_the_task_suspend(app, _):
    @app.register
    async def coroutines(ctx: Context):
        async def shielded():
            await asyncio.shield(ctx.step.receive("a"))

        async def limited():
            await asyncio.wait_for(asyncio.to_thread(ctx.step.receive, "b"), DAY)
        await asyncio.wait([asyncio.create_task(shielded()), asyncio.create_task(limited())])

    @app.register
    def own_loop(ctx: Context):
        async def both():
            await asyncio.gather(ctx.step.receive("a"), ctx.step.receive("b"))
        asyncio.run(both())

    @app.register
    def threads(ctx: Context):
        with concurrent.futures.ThreadPoolExecutor() as pool:
            return list(pool.map(ctx.step.receive, "ab"))
    with app:
        for task in [function.submit() for function in (coroutines, own_loop, threads)]:
            suspended_in(task, "a")
            suspended_in(task, "b")
            equal(task.show().deliveries, 1, f"the deliveries of {task.function.service}")


@on_broker
def a_wait_that_a_replay_has_not_reached_still_wakes_the_task(app, _):
    names = ["a", "b"]

    @app.register
    async def changing(ctx: Context):
        await asyncio.gather(ctx.step.sleep("rest", DAY), *map(ctx.step.receive, names))
    with app:
        suspended_in(task := changing.submit(), "b")
        names.remove("b")
        task.send("a")
        wait_until(lambda: ("a", "Done") in journal(task) and task.state == "scheduled", "the second suspension")
        task.send("b")
        wait_until(lambda: task.show().deliveries > 2 and task.state == "scheduled", "a replay that misses the message")
        names.append("b")
        wait_until(lambda: ("b", "Done") in journal(task), "the next replay")
        assert task.show().deliveries < 8, task.show()


@on_broker
def the_tasks_and_threads_of_anyio_let_the_task_suspend(app, _):
    if not importlib.util.find_spec("anyio"):
        raise Skip("anyio is not installed")
    anyio = importlib.import_module("anyio")

    @app.register
    async def grouped(ctx: Context):
        async def receive(name):
            await ctx.step.receive(name)
        async with anyio.create_task_group() as group:
            group.start_soon(receive, "a")
            group.start_soon(anyio.to_thread.run_sync, ctx.step.receive, "b")
    with app:
        suspended_in(task := grouped.submit(), "b")
        equal(task.show().deliveries, 1, "the deliveries")


LIBRARY = """
import asyncio

async def keep_alive():
    while True:
        await asyncio.sleep(1)

async def fetch(seconds):
    await asyncio.sleep(seconds)

def connect():
    return [asyncio.ensure_future(work) for work in (keep_alive(), take(asyncio.Queue()))]

async def take(queue):
    await queue.get()
"""


@on_broker
def the_background_tasks_of_a_library_are_no_branches(app, _):
    library = {"__name__": "pool"}
    exec(compile(LIBRARY, "/venv/site-packages/pool.py", "exec"), library)

    @app.register
    async def connected(ctx: Context):
        async def branch():
            await asyncio.ensure_future(library["fetch"](SLOW))
            await ctx.step.receive("go")
        connection = library["connect"]()
        try:
            await asyncio.gather(ctx.step.sleep("rest", DAY), branch())
        finally:
            for task in connection:
                task.cancel()
    with app:
        suspended_in(task := connected.submit(), "go")
        equal(task.show().deliveries, 1, "the deliveries")


@on_broker
def other_threads_are_neither_disturbed_nor_awaited(app, _):
    touched, ended = [], threading.Event()

    class Lazy:
        """As `request.user` in Django, which runs a query for this."""
        __class__ = property(touched.append)

    def use_a_pool(*_):
        with concurrent.futures.ThreadPoolExecutor(8) as pool:
            while not ended.is_set():
                pool.submit(sum, range(10_000)).result()

    @app.register
    def plain(ctx: Context):
        ctx.step.receive("go")
    for _ in range(8):
        threading.Thread(target=use_a_pool, args=(Lazy(), weakref.proxy(Lazy()))).start()
    try:
        with app:
            suspended_in(task := plain.submit(), "go")
            equal((task.show().deliveries, len(touched)), (1, 0), "the deliveries, and the uses of another thread's argument")
    finally:
        ended.set()


@on_broker
def a_suspension_does_not_list_the_tasks_of_other_handlers(app, _):
    count, arrived = 100, []

    @app.register(concurrency=count)
    async def plain(ctx: Context):
        arrived.append(ctx.task)
        while len(arrived) < count:
            await asyncio.sleep(0.01)
        await ctx.step.receive("go")
    with app, mock.patch("asyncio.all_tasks", wraps=asyncio.all_tasks) as search:
        for task in [plain.submit() for _ in range(count)]:
            suspended_in(task, "go")
        assert search.call_count < 10, search.call_count  # before Python 3.12, each loop is listed once


@on_both
def a_thread_that_is_slower_than_any_patience_is_replayed_for(app):
    """Programs of 0.5.0 have no `hold`, and must still end."""
    def late(ctx):
        time.sleep(5 * SLOW)
        ctx.step.run("ask", lambda: joined.task(ctx.task).send("answer", 42))

    @app.register
    def joined(ctx: Context):
        with concurrent.futures.ThreadPoolExecutor() as pool:
            pool.submit(late, ctx)
            return ctx.step.receive("answer")

    @app.register
    def left_behind(ctx: Context):
        concurrent.futures.ThreadPoolExecutor().submit(late, ctx)
        return ctx.step.receive("answer")
    with app, mock.patch("hillock._steps._waiting.PATIENCE_MAX", SLOW):
        for task in [joined.submit(), left_behind.submit()]:
            equal((task.result(WAIT_S), task.show().deliveries < 5), (42, True), task.function.service)


@on_broker
def work_behind_waiting_threads_is_not_replayed_for_without_end(app, _):
    @app.register
    def queued(ctx: Context):
        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            return [future.result() for future in [pool.submit(ctx.step.receive, name) for name in "ab"]]

    @app.register
    def cleans_up(ctx: Context):
        try:
            ctx.step.receive("a")
        finally:
            ctx.step.run("clean", int)
    with app:
        tasks = [queued.submit(), cleans_up.submit()]
        time.sleep(3)
        assert tasks[0].show().deliveries < 7 and tasks[1].show().deliveries == 1, [task.show() for task in tasks]
        tasks[0].send("b", 2)
        tasks[0].send("a", 1)
        equal(tasks[0].result(WAIT_S), [1, 2], "the result")


@on_broker
def a_suspension_reads_no_other_thread_and_leaves_the_collector_alone(app, _):
    @app.register
    async def mixed(ctx: Context):
        await asyncio.gather(ctx.step.receive("a"), asyncio.to_thread(ctx.step.receive, "b"))
    with app, mock.patch("sys._current_frames") as frames, mock.patch("gc.set_threshold") as threshold:
        suspended_in(mixed.submit(), "b")
    equal((frames.call_count, threshold.call_count), (0, 0), "the calls")


main([a_step_that_begins_while_its_task_suspends_is_replayed_for, a_step_that_is_awaited_in_reaction_to_a_suspension_is_not_late,
      a_slow_branch_reaches_its_step_and_is_woken_for_it, branches_that_wait_for_each_other_let_the_task_suspend,
      a_wait_that_a_replay_has_not_reached_still_wakes_the_task, the_tasks_and_threads_of_anyio_let_the_task_suspend,
      the_background_tasks_of_a_library_are_no_branches, other_threads_are_neither_disturbed_nor_awaited,
      a_suspension_does_not_list_the_tasks_of_other_handlers, a_thread_that_is_slower_than_any_patience_is_replayed_for,
      work_behind_waiting_threads_is_not_replayed_for_without_end, a_suspension_reads_no_other_thread_and_leaves_the_collector_alone])
