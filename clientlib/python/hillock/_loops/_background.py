"""The package's loops of this process, and the ways to get work to a loop from another thread."""

from __future__ import annotations

import asyncio
import os
import queue
import sys
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any, TypeVar, cast

from ..errors import Closed
from ._own_loop import CONNECTIONS, OwnLoop, inbox_for, start

T = TypeVar("T")
Loop = asyncio.AbstractEventLoop
_loops: dict[tuple[str, int, bool], OwnLoop] = {}  # neither a child of fork nor a finalizing interpreter has the threads of before


def background(name: str = CONNECTIONS) -> Loop:
    """The loop of this process that has this name. The default one keeps the connections, and runs no code of the program."""
    if (key := (name, os.getpid(), sys.is_finalizing())) not in _loops:
        if _loops.setdefault(key, loop := start(name)) is not loop:
            loop.call_soon_threadsafe(loop.stop)
    return _loops[key]


def park_loops() -> None:
    """At exit. Whatever uses the package afterwards gets a new loop."""
    for key, loop in list(_loops.items()):
        if type(loop) is OwnLoop and not loop.abandoned():
            del _loops[key]
            loop.park()


def runs_on(loop: Loop) -> bool:
    try:
        return asyncio.get_running_loop() is loop
    except RuntimeError:
        return False


def block(loop: Loop, work: Coroutine[Any, Any, T]) -> T:
    if runs_on(loop):
        work.close()
        raise RuntimeError("a blocking call cannot run on the client's own event loop; use the awaited method instead")
    if isinstance(loop, OwnLoop) and loop.abandoned():
        work.close()
        raise Closed("this object's connection was opened before a fork, or the interpreter is exiting; create a new one")
    done, tasks = inbox_for(loop), []  # half the cost of run_coroutine_threadsafe
    outcome: list[Any] = [None, None]

    async def run() -> None:
        try:
            outcome[0] = await work
        except (Exception, asyncio.CancelledError, SystemExit, KeyboardInterrupt) as error:
            outcome[1] = error
        done.put(None)
    loop.call_soon_threadsafe(lambda: tasks.append(loop.create_task(run())))
    try:
        while True:
            try:
                done.get(timeout=1)  # on Windows, Ctrl-C ends no wait
                break
            except queue.Empty:
                if loop.is_closed():
                    raise Closed("the client's event loop is closed") from None
    except BaseException:
        tell(loop, lambda: loop.call_soon(tasks[0].cancel))
        raise
    if outcome[1] is not None:
        raise outcome.pop()
    return cast(T, outcome.pop(0))


def hop(loop: Loop, work: Coroutine[Any, Any, T]) -> Awaitable[T]:
    return work if runs_on(loop) else asyncio.wrap_future(asyncio.run_coroutine_threadsafe(work, loop))


def tell(loop: Loop, function: Callable[..., object], *args: object) -> None:
    if runs_on(loop):
        function(*args)
    elif not loop.is_closed():
        loop.call_soon_threadsafe(function, *args)
