"""The package's loops of this process, and the ways to get work to a loop from another thread."""

from __future__ import annotations

import asyncio
import os
import queue
import sys
import weakref
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any, TypeVar, cast

from ..errors import Closed
from ._green import patched
from ._last_handler import call_after_handlers
from ._own_loop import CONNECTIONS, ConnectionsLoop, ThreadlessLoop, application_loop, inbox_for, park, prepare_for_exit, start_in_thread
from ._own_loop import running_loop as running_loop
from ._uwsgi import PreforkLoop, will_be_forked

T = TypeVar("T")
Loop = asyncio.AbstractEventLoop
INHERITED = "this object's connection was opened before a fork, or the interpreter is exiting; create a new one"
NO_THREAD = "the interpreter is exiting and starts no thread, so a coroutine cannot make a blocking call; use the awaited method instead"

# By name, process, and whether the interpreter finalizes: neither a child of fork nor a finalizing interpreter has the threads of before.
_loops: dict[tuple[str, int, bool], Loop] = {}
_names: dict[Loop, str] = {}  # of all loops that the package has made, also in the parents of this process
_borrowed: weakref.WeakSet[Loop] = weakref.WeakSet()
_has_parked = False


def background(name: str = CONNECTIONS) -> Loop:
    """The loop of this process that has this name. The default one keeps the connections, and runs no code of the program.

    Any other is of the kind that the application has chosen."""
    key = name, os.getpid(), sys.is_finalizing()
    loop = _loops.get(key)
    if loop is None:
        new = _start(name)
        _names[new] = name
        loop = _loops.setdefault(key, new)
        if loop is not new:  # another thread was faster
            new.call_soon_threadsafe(new.stop)

    if type(loop) is ThreadlessLoop and name == CONNECTIONS:
        return _borrow_running_loop() or loop
    return loop


def _start(name: str) -> Loop:
    if name == CONNECTIONS and will_be_forked():
        return PreforkLoop()
    if _has_parked:  # a new thread would not be parked any more
        return ThreadlessLoop()
    return start_in_thread(ConnectionsLoop if name == CONNECTIONS else application_loop, name) or ThreadlessLoop()


def _borrow_running_loop() -> Loop | None:
    """At exit. A thread cannot run two loops, so the caller's loop has to keep the connections too."""
    loop = running_loop()
    if loop and loop not in _borrowed and not is_own(loop):
        _borrowed.add(loop)
        prepare_for_exit(loop)
    return loop


def is_own(loop: Loop) -> bool:
    return loop in _names


def is_abandoned(loop: Loop) -> bool:
    """True for a loop of the package that nothing runs any more: in a child of fork, and late in the interpreter's exit."""
    name = _names.get(loop)
    return name is not None and _loops.get((name, os.getpid(), sys.is_finalizing())) is not loop


def keep_running(loop: Loop) -> None:
    """For work that must go on while no caller waits for it."""
    if isinstance(loop, PreforkLoop):
        loop.keep_running()


def _park_loops() -> None:
    """At exit. With greenlet loaded, a thread that wakes while the interpreter finalizes can crash it.

    Whatever uses the package afterwards gets a new loop."""
    global _has_parked
    if not patched():
        return

    _has_parked = True
    for key, loop in list(_loops.items()):
        has_thread = loop.has_thread if isinstance(loop, PreforkLoop) else not isinstance(loop, ThreadlessLoop)
        if has_thread and not is_abandoned(loop):
            del _loops[key]
            park(loop)


def runs_on(loop: Loop) -> bool:
    try:
        return asyncio.get_running_loop() is loop
    except RuntimeError:
        return False


def block(loop: Loop, work: Coroutine[Any, Any, T]) -> T:
    if runs_on(loop):
        work.close()
        if loop in _borrowed:
            raise RuntimeError(NO_THREAD)
        raise RuntimeError("a blocking call cannot run on the client's own event loop; use the awaited method instead")
    if is_abandoned(loop):
        work.close()
        raise Closed(INHERITED)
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
    else:
        tell_later(loop, function, *args)


def tell_later(loop: Loop, function: Callable[..., object], *args: object) -> None:
    """Skips a loop that nothing runs. In a child of fork, the number of its wake-up socket may belong to another file by now."""
    if not loop.is_closed() and not is_abandoned(loop):
        loop.call_soon_threadsafe(function, *args)


call_after_handlers(_park_loops)
