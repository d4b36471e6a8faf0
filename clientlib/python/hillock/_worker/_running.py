"""Runs a worker in the foreground until a signal stops it. Children of fork get the signal handlers of before."""

from __future__ import annotations

import asyncio
import contextlib
import inspect
import os
import signal
import sys
import threading
from collections.abc import Callable, Coroutine
from typing import Any, cast

from .._loop import background, block
from .._loops._background import is_own, running_loop
from .._loops._green import patched
from .._loops._own_loop import COROUTINES
from ._leftovers import abandon_helpers

SIGNALS = (signal.SIGINT, signal.SIGTERM)
_replaced: dict[int, Any] = {}  # the handlers of before, while ours are installed
_forking = threading.local()
importing_apps = False


def is_interactive() -> bool:
    """True in a notebook, in IPython and at the interpreter's prompt."""
    return hasattr(sys, "ps1") or bool(getattr(sys.modules.get("IPython"), "get_ipython", bool)())


def redefines(new: object, old: object) -> bool:
    """True if `new` is a later definition of the same function, as after importlib.reload. Two products of one factory are not."""
    module, name = getattr(new, "__module__", None), getattr(new, "__qualname__", "<lambda>")
    if (module, name) != (old.__module__, getattr(old, "__qualname__", None)) or "<lambda>" in name or not inspect.isfunction(new):
        return False
    return getattr(inspect.unwrap(new), "__code__", None) is not getattr(inspect.unwrap(cast(Any, old)), "__code__", None)


def is_being_imported_by_a_child() -> bool:
    """True while the worker command imports the apps, or a spawned child of multiprocessing runs the main script again."""
    spawn = sys.modules.get("multiprocessing.spawn")
    if importing_apps or not spawn:
        return importing_apps

    # In that phase, multiprocessing refuses to prepare a further child. Otherwise the question fixes the start method, so restore that.
    multiprocessing = sys.modules["multiprocessing"]
    start_method = multiprocessing.get_start_method(allow_none=True)
    try:
        spawn.get_preparation_data("")
    except RuntimeError:
        return True
    except (AttributeError, OSError):  # a later part has failed: the main module has no spec, or the working directory is gone
        pass
    finally:
        multiprocessing.set_start_method(start_method, force=True)
    return False


def _restore() -> None:
    while _replaced:
        number, handler = _replaced.popitem()
        signal.signal(number, signal.SIG_DFL if handler is None else handler)


def _before_fork() -> None:
    """Python drops a signal that reaches a child before its fork hooks have run, so signals wait until then."""
    _forking.mask = signal.pthread_sigmask(signal.SIG_BLOCK, SIGNALS) if _replaced else None


def _after_fork() -> None:
    if (mask := getattr(_forking, "mask", None)) is not None:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)


def _in_child() -> None:
    if _replaced:
        signal.set_wakeup_fd(-1)
        _restore()
    _after_fork()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=_before_fork, after_in_parent=_after_fork, after_in_child=_in_child)


def until_signal(serve: Callable[[], Coroutine[Any, Any, None]], stopping: Callable[[], object]) -> None:
    """Runs `serve()`, and cancels it at SIGINT or SIGTERM. A second signal ends the process, or interrupts the cell of a notebook.

    `stopping` is called on the connections' loop at the first signal, even if a coroutine blocks the loop of `serve`."""
    connections, signalled = background(), False
    running: list[asyncio.Task[None]] = []
    pid = os.getpid()

    def stop(received: int, _: object) -> None:
        nonlocal signalled
        if os.getpid() != pid:  # a child of a fork that has run no hook
            _restore()
            return signal.raise_signal(received)

        fatal: Any = signal.SIG_DFL if os.getpid() != 1 else lambda number, _: os._exit(128 + number)  # process 1 ignores the default
        for number, handler in _replaced.items():
            signal.signal(number, handler if is_interactive() and handler is not None else fatal)
        signalled = True
        connections.call_soon_threadsafe(stopping)
        for task in running:
            task.get_loop().call_soon_threadsafe(task.cancel)

    async def main() -> None:
        running.append(serving := asyncio.create_task(serve()))
        if signalled:
            serving.cancel()
        while not serving.done():  # a signal that another thread has got wakes nobody
            await asyncio.wait([serving], timeout=0.25)
        running.clear()
        if not is_own(loop := asyncio.get_running_loop()):
            abandon_helpers(loop)
        if not serving.cancelled():
            serving.result()

    installed = False
    with contextlib.suppress(ValueError):  # not the main thread
        for number in SIGNALS:
            _replaced[number], installed = signal.signal(number, stop), True
    try:
        if running_loop() or patched():  # this thread cannot run a loop, or its other greenlets would see it
            block(background(COROUTINES), main())
        else:
            asyncio.run(main())
    finally:
        if installed:
            _restore()
