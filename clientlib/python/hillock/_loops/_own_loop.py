"""An event loop that the package runs for itself: in a thread, or in the caller if the interpreter is exiting and refuses threads."""

# The signatures of the loop's methods differ between versions of mypy.
# mypy: disable-error-code="override"

from __future__ import annotations

import asyncio
import contextlib
import functools
import os
import queue
import socket
import sys
import threading
import weakref
from collections.abc import Callable
from typing import Any

from ._clock import monotonic
from ._green import Queue, for_functions, native, native_queue, native_selector, new_queue, patched, spawn
from ._lean import LeanLoop

TURN_S = 0.002
HELPERS_MAX = 32
CONNECTIONS, COROUTINES = "hillock", "hillock coroutines"  # names of loops


def is_exiting() -> bool:
    """True once the main thread has reached its end."""
    return getattr(threading, "_SHUTTING_DOWN", False)


class OwnLoop(LeanLoop):
    def __init__(self, name: str) -> None:
        super().__init__(native_selector() if name == CONNECTIONS else None)
        self.name, self.parked = name, False
        self._helpers = self._open = 0  # the threads of run_in_executor, and the orders that they have not finished

    def time(self) -> float:
        return monotonic()

    def abandoned(self) -> bool:
        """True if its thread is gone: in a child of fork, and once the interpreter tears down its modules."""
        return self.pid != os.getpid() or sys.is_finalizing() or self.parked

    def park(self) -> None:
        """Puts its thread to sleep for good. With greenlet loaded, a thread that wakes while the interpreter finalizes can crash it."""
        asleep, never = native_queue(), native_queue()
        self.parked = True

        def sleep() -> None:
            asleep.put(None)
            never.get()
        self.call_soon_threadsafe(sleep)
        with contextlib.suppress(queue.Empty):
            asleep.get(timeout=1)
            never.get(timeout=0.01)  # until then, the thread may still need the GIL

    def run_in_executor(self, executor: Any, func: Callable[..., Any], *args: Any) -> asyncio.Future[Any]:
        """The default executor refuses work once the main thread has ended, and under gevent its threads are greenlets."""
        if executor is not None or (self.name != CONNECTIONS and not patched() and not is_exiting()):
            return super().run_in_executor(executor, func, *args)
        order = functools.partial(self._carry_out, future := self.create_future(), functools.partial(func, *args))
        self._open += 1
        if self._helpers < min(self._open, HELPERS_MAX) and type(self) is OwnLoop:
            with contextlib.suppress(RuntimeError):
                self._pool[1](self._help, "hillock helper")
                self._helpers += 1
        self._pool[0].put(order) if self._helpers else order()
        return future

    async def getaddrinfo(self, host: Any, port: Any, *, family: int = 0, type: int = 0, proto: int = 0, flags: int = 0) -> Any:
        """The resolver of gevent would start threads of its own."""
        return await self.run_in_executor(None, native(socket, "getaddrinfo"), host, port, family, type, proto, flags)

    @functools.cached_property
    def _pool(self) -> tuple[Queue, Callable[[Callable[[], object], str], None]]:
        return for_functions(self) if self.name != CONNECTIONS else (native_queue(), spawn)

    def _help(self) -> None:
        while True:
            self._pool[0].get()()

    def _carry_out(self, future: asyncio.Future[Any], work: Callable[[], Any]) -> None:
        def settle(how: Callable[[Any], None], outcome: object) -> None:
            self._open -= 1
            if not future.done():
                how(outcome)
        try:
            self.call_soon_threadsafe(settle, future.set_result, None if future.cancelled() else work())
        except BaseException as error:
            self.call_soon_threadsafe(settle, future.set_exception, error)

    def __del__(self) -> None:
        """It is never closed: in a child of fork, that would take the parent's sockets out of the selector that they share."""


class ThreadlessLoop(OwnLoop):
    """It runs in short turns while a caller waits for it."""

    def __init__(self, name: str) -> None:
        super().__init__(name)
        self._turning, self._late = threading.Lock(), sys.is_finalizing()
        self._callers: weakref.WeakSet[asyncio.AbstractEventLoop] = weakref.WeakSet()

    def abandoned(self) -> bool:
        return self.pid != os.getpid() or sys.is_finalizing() != self._late

    def turn(self) -> None:
        with self._turning:
            outer = asyncio._get_running_loop()
            asyncio._set_running_loop(None)
            try:
                self.call_later(TURN_S, self.stop)
                self.run_forever()
            finally:
                asyncio._set_running_loop(outer)

    def call_soon_threadsafe(self, *args: Any, **more: Any) -> asyncio.Handle:
        """If the caller has a loop of its own, that loop takes the turns from now on."""
        if (caller := asyncio._get_running_loop()) and caller is not self and caller not in self._callers:
            self._callers.add(caller)
            caller.call_soon(self._turn_for, caller)
        return super().call_soon_threadsafe(*args, **more)

    def _turn_for(self, caller: asyncio.AbstractEventLoop) -> None:
        self.turn()
        caller.call_soon(self._turn_for, caller)


class TurningQueue:
    """`get` runs the threadless loop until there is an item."""

    def __init__(self, loop: ThreadlessLoop) -> None:
        self.loop, self.items = loop, native_queue()

    def put(self, item: Any, /) -> None:
        self.items.put(item)

    def get(self, *, timeout: float | None = None) -> Any:
        began = monotonic()
        while True:
            self.loop.turn()
            with contextlib.suppress(queue.Empty):
                return self.items.get(timeout=0)
            if timeout is not None and monotonic() - began >= timeout:
                raise queue.Empty


def inbox_for(loop: asyncio.AbstractEventLoop) -> Queue:
    """A queue in which the calling thread or greenlet waits for what `loop` puts there."""
    if type(loop) is ThreadlessLoop:
        return TurningQueue(loop)
    return new_queue()


def start(name: str) -> OwnLoop:
    """Returns a running loop. It is made in its own thread, because gevent ties sockets and selectors to the thread that makes them."""
    made = native_queue()

    def run() -> None:
        try:
            made.put(loop := OwnLoop(name))
        except Exception as error:
            return made.put(error)
        while True:
            with contextlib.suppress(SystemExit, KeyboardInterrupt):  # of a task that a function has created; its awaiter gets it too
                return loop.run_forever()
    if sys.is_finalizing() or (patched() and is_exiting()):
        return ThreadlessLoop(name)
    try:
        spawn(run, name)
    except RuntimeError:  # from Python 3.12 on, at exit
        if not is_exiting():
            raise
        return ThreadlessLoop(name)
    if isinstance(outcome := made.get(), OwnLoop):
        return outcome
    raise outcome
