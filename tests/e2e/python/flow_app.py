"""The application that long_py_flow.py serves in child processes."""

import asyncio
import os
import time

import hillock

app = hillock.App("flow")


@app.batch(4, wait=3600, max_attempts=1)
def lengths(items: list[bytes], tasks: list[hillock.Context]) -> list[tuple[int, int]]:
    if b"crash" in items:
        os._exit(1)
    tasks[0].progress(0.5)
    if b"hold" in items:
        open("holding", "w").close()
    while b"hold" in items and not tasks[items.index(b"hold")].cancelled:
        time.sleep(0.005)
    return [(len(item), len(items)) if item else hillock.Permanent("empty") for item in items]


@app.batch(2, wait=3600)
async def doubled(items: list[bytes]) -> list[bytes]:
    await asyncio.sleep(0)
    return [2 * item for item in items]


@app.register
def tree(depth: int, ctx: hillock.Context) -> tuple[int, str]:
    if ctx.attempt == 1 and ctx.flow_key == "throttled":
        raise hillock.RateLimited(3600)
    return tree.submit(depth - 1).result(30) if depth else (ctx.task, ctx.flow_key)


@app.register(concurrency=2)
def impatient(waits: bool) -> str:
    if waits:
        hillock.find("flow", "unserved").map([0])
    return "done"
