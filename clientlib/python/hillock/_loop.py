"""Waiting: inboxes and streams with deadlines."""

from __future__ import annotations

import asyncio
import collections
import contextvars
from collections.abc import Callable, Coroutine
from typing import Any, Generic, cast

from ._loops._background import Loop, T, background, block, hop, running_loop, runs_on, tell, tell_later
from ._net._transit import TransitTimer
from ._values._awaiting import awaiting
from .errors import Error, Timeout

__all__ = ["End", "Inbox", "Loop", "Stream", "T", "background", "block", "hop", "resolve", "running_loop", "runs_on", "start_task",
           "tell", "tell_later"]


def resolve(future: asyncio.Future[Any], outcome: object = None) -> None:
    if not future.done():
        future.set_exception(outcome) if isinstance(outcome, Error) else future.set_result(outcome)


def start_task(loop: Loop, work: Coroutine[Any, Any, T], variables: contextvars.Context) -> asyncio.Task[T]:
    """The task gets its own copy of these context variables. `create_task` takes them as an argument only from Python 3.11 on."""
    return variables.copy().run(lambda: loop.create_task(work))  # a copy, because only one thread at a time can enter them


class Inbox:
    """What the connection has for one reader. An Error among it is raised in its turn, and from then on."""

    in_transit_at = 0.0  # when the broker has last extended the call whose answers it gets

    def __init__(self, late: Callable[[], Error] = Timeout) -> None:
        self.items: collections.deque[Any] = collections.deque()
        self.late = late
        self.waiters: list[asyncio.Future[None]] = []

    def put(self, item: object) -> None:
        self.items.append(item)
        for waiter in self.waiters:
            resolve(waiter)

    async def filled(self, timeout: float | None) -> None:
        while not self.items:
            loop = asyncio.get_running_loop()
            waiter = loop.create_future()
            timer = None if timeout is None else loop.call_later(timeout, self.expire, waiter, timeout)
            self.waiters.append(waiter)
            try:
                await waiter
            finally:
                self.waiters.remove(waiter)
                if timer:
                    timer.cancel()

    def expire(self, waiter: asyncio.Future[None], timeout: float, overtime: TransitTimer | None = None) -> None:
        """Ends the wait, unless a slow transfer gives it more time."""
        if waiter.done():
            return

        loop = waiter.get_loop()
        overtime = overtime or TransitTimer(timeout, loop.time() - timeout)
        if self.in_transit_at > overtime.since:
            overtime = TransitTimer(timeout, self.in_transit_at)
        if left := overtime.left():
            loop.call_later(left, self.expire, waiter, timeout, overtime)
        else:
            resolve(waiter, self.late())

    async def get(self, timeout: float | None) -> Any:
        if not self.items:
            await self.filled(timeout)
        if isinstance(self.items[0], Error):
            raise self.items[0]
        return self.items.popleft()


class End(Error):
    """Of a stream: there is no more."""


class Step:
    """The wait for one item of a stream, in another thread than its reader."""

    def __init__(self, loop: Loop, work: Coroutine[Any, Any, Any]) -> None:
        readers: list[asyncio.Future[None]] = []

        def wake(_: object) -> None:
            for reader in readers[:]:
                tell(reader.get_loop(), resolve, reader)
        self.readers, self.future = readers, asyncio.run_coroutine_threadsafe(work, loop)
        self.future.add_done_callback(wake)


class Stream(Generic[T]):
    """A stream of items. Read it with `async for` in any event loop, or with `for` in a thread.

    It ends, also at the broker, when you call `close`, leave its `with` block or drop the last reference to it."""

    def __init__(self, loop: Loop, step: Callable[[float | None], Coroutine[Any, Any, Any]], end: Callable[[], object],
                 timeout: float | None = None) -> None:
        self._loop, self._step, self._end = loop, step, end
        self._read: Callable[[Any], T] = lambda item: cast("T", item)  # in the thread of the reader
        self.timeout = timeout  # for each item; None: no limit
        self._left: list[Step] = []  # whose reader has given up

    def __aiter__(self) -> Stream[T]:
        return self

    async def _from_afar(self) -> Any:
        """An item may be between the threads when its reader is cancelled, as by asyncio.wait_for. The next reader gets it."""
        step, waiter = self._begin(), asyncio.get_running_loop().create_future()
        step.readers[:] = [waiter]
        try:
            if not step.future.done():
                await waiter
        except asyncio.CancelledError:
            self._left.append(step)
            raise
        return step.future.result()

    def _begin(self) -> Step:
        while self._left:
            if not (step := self._left.pop(0)).future.done() or not isinstance(step.future.exception(), Timeout):
                return step
        return Step(self._loop, self._step(self.timeout))

    async def __anext__(self) -> T:
        try:
            item = await (self._step(self.timeout) if runs_on(self._loop) and not self._left else self._from_afar())
            return await awaiting(self._read, item)
        except End:
            raise StopAsyncIteration from None

    def __iter__(self) -> Stream[T]:
        return self

    def __next__(self) -> T:
        try:
            return self._read(block(self._loop, self._from_afar() if self._left else self._step(self.timeout)))
        except End:
            raise StopIteration from None

    def close(self) -> None:
        """Ends the stream, also at the broker. You can call it from any thread."""
        end, self._end = self._end, lambda: None
        tell_later(self._loop, end)

    __del__ = close

    def __enter__(self) -> Stream[T]:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
