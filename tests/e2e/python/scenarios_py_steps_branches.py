"""Parallel branches of a Python handler that spend time outside of steps.

Usage: run.py scenarios_py_steps_branches BUILD_DIR [TEST...]"""

import asyncio
import concurrent.futures
import threading
import time

from broker import equal, main, wait_until
from package import hillock
from step_support import DAY, journal, on_broker, suspended_in

Context = hillock.Context
SLOW = 0.4  # seconds; much longer than a suspension takes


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


main([a_slow_branch_reaches_its_step_and_is_woken_for_it, branches_that_wait_for_each_other_let_the_task_suspend,
      a_wait_that_a_replay_has_not_reached_still_wakes_the_task])
