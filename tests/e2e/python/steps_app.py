"""The worker that steps_workers.py starts. Each step appends its name to the file "notes" in the working directory."""

import asyncio
import functools
import os
import time
from collections.abc import AsyncIterator, Iterator

import hillock

app = hillock.App("s")


def note(name: str) -> str:
    with open("notes", "a") as file:
        file.write(name + "\n")
    while os.path.exists(f"hold-{name}"):
        time.sleep(0.01)
    return name


@app.register
def child() -> str:
    return note("child")


@app.register
def plain(ctx: hillock.Context) -> list[object]:
    step, key = ctx.step, ctx.step.key("key")
    try:
        names = [step.run("a", lambda: note("a")), *step.wait("all", [step.submit("child", child)]), step.run("b", lambda: note("b"))]
        return [*names, step.receive("go"), step.run("key", lambda: key) == key]
    except hillock.Cancelled:
        step.run("undo", lambda: note("undo"))
        raise


@app.register
async def awaited(ctx: hillock.Context) -> list[object]:
    step, key = ctx.step, ctx.step.key("key")
    try:
        names = [await step.run("a", lambda: note("a")), *await step.wait("all", [await step.submit("child", child)]),
                 await step.run("b", lambda: asyncio.to_thread(note, "b"))]
        return [*names, await step.receive("go"), await step.run("key", lambda: key) == key]
    except hillock.Cancelled:
        await step.run("undo", lambda: note("undo"))
        raise


@app.register
def export(ctx: hillock.Context) -> int:
    for name in "bc":
        ctx.step.run(name, functools.partial(note, name))
    return ctx.attempt


@app.register
async def export_awaited(ctx: hillock.Context) -> int:
    for name in "bc":
        await ctx.step.run(name, functools.partial(asyncio.to_thread, note, name))
    return ctx.attempt


@app.register
async def approve(ctx: hillock.Context) -> list[str]:
    place = asyncio.Semaphore(1)

    async def ask(who: str) -> str:
        async with place:
            return await ctx.step.receive(who)
    return await asyncio.gather(ask("ann"), ask("bob"))


@app.register
def feed(ctx: hillock.Context) -> Iterator[int]:
    yield (number := ctx.step.carried(0))
    if not number:
        ctx.step.continue_as_new(1)


@app.register
async def feed_awaited(ctx: hillock.Context) -> AsyncIterator[int]:
    yield (number := await ctx.step.carried(0))
    if not number:
        await ctx.step.continue_as_new(1)


if __name__ == "__main__":
    app.run()
