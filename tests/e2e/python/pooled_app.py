"""The application that the tests of `python -m hillock worker` serve. It keeps its notes in the current directory."""

import asyncio
import ctypes
import io
import logging
import multiprocessing
import os
import pathlib
import resource
import subprocess
import sys
import time
from collections.abc import AsyncIterator, Iterator

from hillock import App, Context

resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
app, other, ballast = App("pool", grace=60), App("other"), []


def note(name: str, value: object = None) -> None:
    with open(name, "a") as file:
        file.write(f"{os.getpid() if value is None else value}\n")


def gate(name: str) -> None:
    while not os.path.exists(name):
        time.sleep(0.01)


@app.on_start
def start() -> None:
    note("starts")
    if os.path.exists("database is down"):
        raise ConnectionError("no database")


@app.on_stop
def stop() -> None:
    note("stops")


@other.register
def pid() -> int:
    return os.getpid()


@app.register
def step(number: int, action: str = "") -> int:
    if action == "hold":
        note("held")
        gate("go")
    elif action:
        note(action, number)
    if action == "segfault":
        ctypes.string_at(0)
    elif action == "exit":
        os._exit(3)
    return number


@app.register(prefetch=300)
def batched(number: int, action: str = "") -> int:
    return step(number, action)


@app.register(concurrency=1)
def single() -> None:
    step(0, "hold")


@app.register
def keep_the_gil(seconds: int, extend: float, ctx: Context) -> int:
    ctx.extend(extend)
    ctypes.PyDLL(None).sleep(seconds)
    return ctx.attempt


@app.register
def stuck(detach: bool = False) -> None:
    note("stuck", f"{os.getpid()}\n{subprocess.Popen(['sleep', '100'], start_new_session=detach).pid}")
    ctypes.PyDLL(None).sleep(100)


@app.register
def talk(data: bytes, ctx: Context) -> Iterator[bytes]:
    gate("watching")
    print("printed")
    logging.getLogger("shop").info("logged")
    ctx.log("a line")
    ctx.progress(0.5, "half")
    ctx.save(saved := io.BytesIO())
    yield data
    yield b"%d" % (saved.getvalue() == ctx.payload)


@app.register
def describe(ctx: Context) -> list[str]:
    return [name for name in dir(ctx) if not name.startswith("_")]


@app.register
def polite(ctx: Context) -> None:
    note("polite")
    while True:
        ctx.check()
        time.sleep(0.01)


@app.register
async def count(to: int) -> AsyncIterator[int]:
    for number in range(to):
        yield number


@app.register
async def coroutine(action: str) -> int:
    note(f"coroutine {action}")
    while action == "wait" and not os.path.exists("go"):
        await asyncio.sleep(0.01)
    if action == "block":
        gate("go")
    elif action == "segfault":
        ctypes.string_at(0)
    elif action == "raise":
        sys.exit("gone")
    elif action == "raise in a task":
        await asyncio.create_task(coroutine("raise"))
    return os.getpid()


@app.register
def descend(depth: int) -> list[int]:
    return [os.getpid(), *(descend.submit(depth - 1).result() if depth else [pid.call()])]


@app.register
def linger(seconds: float) -> None:
    time.sleep(seconds)


@app.register(concurrency=1)
def exclusive(seconds: float) -> tuple[float, float]:
    began = time.time()
    linger.call(seconds)
    return began, time.time()


@app.register
def in_a_pool(method: str) -> list[int]:
    with multiprocessing.get_context(method).Pool(1) as pool:
        results = pool.map(abs, [-1, -2])
    sleeper = multiprocessing.get_context(method).Process(target=time.sleep, args=(100,))
    sleeper.start()
    sleeper.terminate()
    sleeper.join()
    return [*results, sleeper.exitcode]


@app.register
def fork_and_exit(status: int) -> int:
    if not (child := os.fork()):
        sys.exit(status)
    return os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])


@app.register(concurrency=50)
def leak(mebibytes: int) -> int:
    ballast.append(b"x" * (mebibytes << 20))
    return os.getpid()


@app.register
def model() -> bool:
    return str(os.getpid()) in pathlib.Path("loaded").read_text().split()


model.on_provide(lambda: note("loaded"))
model.on_unprovide(lambda: note("freed"))
app.run()  # returns at once under the worker command
