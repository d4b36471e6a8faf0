"""A worker for scenarios_py_steps_wrappers.py. The variable EXTRA names one more handler, hook or module for it, or the way to serve it.

No other function takes a Context. PATIENCE replaces the seconds for which the worker waits for a branch that it cannot see."""

import asyncio
import concurrent.futures
import importlib
import os
import pathlib
import sys
import time
from unittest import mock

import hillock
from wrappers_lazy import context

app = hillock.App("w")


def public_functions():
    loop, future = asyncio.SelectorEventLoop, concurrent.futures.Future
    return [asyncio.gather, asyncio.wait, asyncio.shield, loop.create_task, loop.call_soon, loop.run_in_executor, future.result]


ORIGINALS = public_functions()


@app.register(queue="other")
async def is_wrapped():
    return public_functions() != ORIGINALS


@app.batch(2)
def batched(number: list[int], ctx: hillock.Context):
    return number


async def fetch_prices():
    pathlib.Path("hangs").touch()
    await asyncio.sleep(3600)


@app.register
async def hangs():
    await asyncio.gather(fetch_prices())


async def take(kind, name, *args):
    return await getattr(context().step, kind)(name, *args)


@app.register
async def waits():
    """Its branches are older than its first step."""
    async def slow():
        await asyncio.sleep(1)
        await take("run", "ask", lambda: waits.task(context().task).asend("answer", 42))
    await asyncio.wait_for(asyncio.gather(take("receive", "answer"), slow()), 3600)
    return await take("receive", "go")


@app.register
async def payout():
    places = asyncio.Semaphore(1)

    async def pay(name, seconds):
        await asyncio.sleep(seconds)
        async with places:
            await take("run", name, pathlib.Path("paid").touch)

    slow = asyncio.gather(pay("slow", 1), return_exceptions=True)
    await asyncio.sleep(0)
    await take("run", "cancel", payout.task(context().task).acancel)
    raise (await asyncio.gather(pay("quick", 0), pay("queued", 0), slow, return_exceptions=True))[0]


@app.register
def in_threads():
    ctx = context()

    def pay(seconds):
        time.sleep(seconds)
        ctx.step.run(f"pay-{seconds}", pathlib.Path("paid").touch)

    with concurrent.futures.ThreadPoolExecutor() as pool:
        slow = pool.submit(pay, 1)
        ctx.step.run("cancel", in_threads.task(ctx.task).cancel)
        pool.submit(pay, 0)
        slow.result()


@app.register
async def sequential():
    ctx = context()
    ctx.step.compensation()
    await ctx.step.run("cancel", sequential.task(ctx.task).acancel)
    await ctx.step.run("pay", pathlib.Path("paid").touch)


@app.register
async def copies(undo_seconds=0):
    """Cancels itself in the first of two branches, and takes a step to undo its work."""
    async def copy(part):
        await take("run", f"cancel-{part}", copies.task(context().task).acancel)
        await take("sleep", f"copy-{part}", 3600)

    try:
        await asyncio.wait_for(asyncio.gather(copy("a"), copy("b")), 3600)
    except hillock.Cancelled:
        await asyncio.sleep(undo_seconds)
        await take("run", "undo", pathlib.Path("undone").touch)
        raise


@app.register
async def report():
    """Returns whether asyncio was wrapped when it began."""
    was_wrapped = public_functions() != ORIGINALS
    listener = asyncio.ensure_future(take("receive", "abort"))
    await asyncio.sleep(1.5)
    listener.cancel()
    return was_wrapped


def with_context(ctx: hillock.Context):
    pass


@app.register
def adds_a_hook():
    app.before_task(with_context)


async def serve_raw():
    client = await hillock.Client().__aenter__()
    await client.serve("raw", lambda ctx: b"")


if os.environ.get("EXTRA") == "context":
    app.register(with_context)
elif os.environ.get("EXTRA") == "raw":
    app.on_start(serve_raw)
elif os.environ.get("EXTRA") == "hook":
    app.before_task(with_context)
elif os.environ.get("EXTRA") == "import":
    importlib.import_module("wrappers_late")


async def serve_in_own_loop():
    await app.serve(lambda: print("w serves its functions", file=sys.stderr))


if PATIENCE := os.environ.get("PATIENCE"):
    mock.patch("hillock._steps._waiting.PATIENCE_MAX", float(PATIENCE)).start()

if __name__ == "__main__" and os.environ.get("EXTRA") == "loop":
    asyncio.run(serve_in_own_loop())
elif __name__ == "__main__":
    app.run()
