"""`run_in_executor` where asyncio's default executor does not work: once the main thread has ended, and under gevent."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import inspect
import threading
from collections.abc import Callable
from typing import Any

from ._frames import hidden_frame
from ._green import Queue, StartThread, native_queue, patched

HELPERS_MAX = 32


class Helpers:
    """Daemon threads that work for one loop. Without `start_thread`, or if no thread can be started, the loop does the work itself."""

    def __init__(self, loop: asyncio.AbstractEventLoop, orders: Queue | None = None, start_thread: StartThread | None = None) -> None:
        self.loop = loop
        self.orders = orders or native_queue()
        self.start_thread = start_thread
        self.threads = 0
        self.unfinished = 0  # orders

    def run(self, work: Callable[[], Any]) -> asyncio.Future[Any]:
        future = self.loop.create_future()
        order = functools.partial(self._carry_out, future, work)
        self.unfinished += 1

        needs_thread = self.threads < min(self.unfinished, HELPERS_MAX)
        if needs_thread and self.start_thread:
            with contextlib.suppress(RuntimeError):
                self.start_thread(self._help, "hillock helper")
                self.threads += 1

        if self.threads:
            self.orders.put(order)
        else:
            order()
        return future

    def _help(self) -> None:
        while True:
            self.orders.get()()

    def _carry_out(self, future: asyncio.Future[Any], work: Callable[[], Any]) -> None:
        def settle(how: Callable[[Any], None], outcome: object) -> None:
            self.unfinished -= 1
            if not future.done():
                how(outcome)

        try:
            self.loop.call_soon_threadsafe(settle, future.set_result, None if future.cancelled() else work())
        except BaseException as error:
            self.loop.call_soon_threadsafe(settle, future.set_exception, error)


def fall_back_on_helpers(loop: asyncio.AbstractEventLoop, make_helpers: Callable[[], Helpers]) -> None:
    """The loop keeps its default executor wherever that one works."""
    helpers = functools.cache(make_helpers)
    own_method = vars(loop).get("run_in_executor")

    def run_in_executor(executor: Any, func: Callable[..., Any], *args: Any) -> asyncio.Future[Any]:
        # The method of the class is looked up at each call, because a worker wraps it later.
        usual: Callable[..., asyncio.Future[Any]] = own_method or functools.partial(type(loop).run_in_executor, loop)

        is_refused = loop.get_debug() and (inspect.iscoroutinefunction(func) or inspect.iscoroutine(func))
        if executor is not None or is_refused:
            with hidden_frame:
                return usual(executor, func, *args)

        # A pool that cannot start a thread raises, but keeps the work in its queue, where another thread may have found it already.
        submitting = threading.RLock()
        was_accepted = True

        def work_if_accepted(*arguments: Any) -> Any:
            with submitting:
                if not was_accepted:
                    return None
            with hidden_frame:
                return func(*arguments)

        if inspect.isroutine(func):  # the application's executor may look at its name
            functools.update_wrapper(work_if_accepted, func, updated=())

        # Under gevent, the pool's threads would be greenlets of the loop's thread. The application's sockets belong to the main thread.
        if not patched():
            with submitting:
                try:
                    return usual(None, work_if_accepted, *args)
                except RuntimeError:
                    was_accepted = False
        return helpers().run(functools.partial(func, *args))

    setattr(loop, "run_in_executor", run_in_executor)
