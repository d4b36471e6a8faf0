"""The event loops that the package runs for itself: in a thread, or in the caller where there must be no thread."""

# The signatures of the loop's methods differ between versions of mypy.
# mypy: disable-error-code="override"

from __future__ import annotations

import asyncio
import contextlib
import functools
import queue
import socket
import sys
import threading
from collections.abc import Callable
from typing import Any

from ._clock import monotonic
from ._green import Queue, for_functions, native, native_queue, new_queue, patched, spawn
from ._helpers import Helpers, fall_back_on_helpers
from ._selector import native_selector

Loop = asyncio.AbstractEventLoop
TURN_S = 0.002
CONNECTIONS, COROUTINES = "hillock", "hillock coroutines"  # names of loops

_native_getaddrinfo = native(socket, "getaddrinfo")


def running_loop() -> Loop | None:
    try:
        return asyncio.get_running_loop()
    except RuntimeError:
        return None


async def _look_up(loop: Loop, host: Any, port: Any, **options: int) -> Any:
    """The resolver of gevent would start threads of its own, and hangs at exit."""
    getaddrinfo = _native_getaddrinfo if patched() else socket.getaddrinfo
    return await loop.run_in_executor(None, functools.partial(getaddrinfo, host, port, **options))


class ConnectionsLoop(asyncio.SelectorEventLoop):
    """It depends on nothing that the application can replace or end: not on its clock, its loop policy, gevent or a thread pool."""

    def __init__(self) -> None:
        super().__init__(native_selector())
        self.helpers = Helpers(self, start_thread=spawn)

    def time(self) -> float:
        return monotonic()

    def run_in_executor(self, executor: Any, func: Callable[..., Any], *args: Any) -> asyncio.Future[Any]:
        if executor is not None:
            return super().run_in_executor(executor, func, *args)
        return self.helpers.run(functools.partial(func, *args))

    async def getaddrinfo(self, host: Any, port: Any, *, family: int = 0, type: int = 0, proto: int = 0, flags: int = 0) -> Any:
        return await _look_up(self, host, port, family=family, type=type, proto=proto, flags=flags)

    def __del__(self) -> None:
        """It lives as long as the process, so it is not closed."""


def application_loop() -> Loop:
    """A loop of the kind that the application has chosen, such as uvloop's, with whatever a package such as nest_asyncio has changed."""
    loop = asyncio.new_event_loop()
    fall_back_on_helpers(loop, lambda: Helpers(loop, *for_functions(in_own_thread=True)))

    # The time limits of steps are timers of this loop, and must also end while a test has frozen the clock.
    if type(loop).time is asyncio.BaseEventLoop.time:
        setattr(loop, "time", monotonic)
    return loop


def prepare_for_exit(loop: Loop) -> None:
    """Lets a loop of the application open connections although its executor takes no more work."""
    fall_back_on_helpers(loop, lambda: Helpers(loop))
    setattr(loop, "getaddrinfo", functools.partial(_look_up, loop))


class ThreadlessLoop(ConnectionsLoop):
    """It runs in short turns while a caller waits for it."""

    def __init__(self) -> None:
        super().__init__()
        self.helpers.start_thread = None
        self.turning = threading.Lock()

    def turn(self) -> None:
        with self.turning:
            self.run_briefly()

    def run_briefly(self) -> None:
        self.call_later(TURN_S, self.stop)
        self.run_forever()

    def inbox(self) -> Queue:
        return TurningQueue(self)


class TurningQueue:
    """`get` runs the threadless loop until there is an item."""

    def __init__(self, loop: ThreadlessLoop) -> None:
        self.loop = loop
        self.items = native_queue()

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


def inbox_for(loop: Loop) -> Queue:
    """A queue in which the calling thread or greenlet waits for what `loop` puts there."""
    return loop.inbox() if isinstance(loop, ThreadlessLoop) else new_queue()


def run_for_good(loop: Loop) -> None:
    while True:
        # A task that a function has created can raise these out of the loop. Its awaiter gets them too.
        with contextlib.suppress(SystemExit, KeyboardInterrupt):
            loop.run_forever()
            return


def start_in_thread(make: Callable[[], Loop], name: str) -> Loop | None:
    """Returns a running loop, or None if the interpreter is exiting and can have no further thread."""
    if sys.is_finalizing():
        return None

    main_has_ended = not threading.main_thread().is_alive()
    made = native_queue()

    def run() -> None:
        # gevent ties sockets and selectors to the thread that makes them.
        try:
            loop = make()
        except Exception as error:
            return made.put(error)
        made.put(loop)
        run_for_good(loop)

    try:
        spawn(run, name)
    except RuntimeError:
        # Python 3.12 refuses threads at exit. Its first versions do so already while the main thread joins the thread pools.
        if main_has_ended or (3, 12) <= sys.version_info < (3, 12, 3):
            return None
        raise

    outcome: Loop | Exception = made.get()
    if isinstance(outcome, Exception):
        raise outcome
    return outcome


def park(loop: Loop) -> None:
    """Puts the loop's thread to sleep for good."""
    asleep = native_queue()
    never = native_queue()

    def sleep() -> None:
        asleep.put(None)
        never.get()

    loop.call_soon_threadsafe(sleep)
    with contextlib.suppress(queue.Empty):
        asleep.get(timeout=1)
        never.get(timeout=0.01)  # until then, the thread may still need the GIL
