"""Lets the encoder and the decoder, which are plain functions, call a `shrink` or `expand` that is a coroutine.

1. In a coroutine, `awaiting(step)` runs the step in place. Only if it meets a coroutine is it repeated in a thread, which waits while
   the caller's loop runs each shrink or expand. The calls of the first pass are replayed, so none is made twice.
2. Anywhere else such coroutines run on one loop per process. It is not the connection's loop, so they may use Hillock themselves."""

from __future__ import annotations

import asyncio
import collections
import concurrent.futures
import contextvars
import inspect
from collections.abc import Callable
from typing import Any, TypeVar

from .._loops._background import background, block, runs_on

T = TypeVar("T")
_replay: contextvars.ContextVar[_Replay | None] = contextvars.ContextVar("hillock.replay", default=None)


class _Suspend(BaseException):
    """Ends the first pass of a step."""


class _Replay:
    loop: asyncio.AbstractEventLoop | None = None  # None during the first pass
    running: concurrent.futures.Future[Any] | None = None
    cancelled = False

    def __init__(self) -> None:
        self.outcomes: collections.deque[Any] = collections.deque()

    def call(self, function: Callable[[Any], Any], value: Any) -> Any:
        if not self.loop:
            self.outcomes.append(outcome := _outside(function, value))
            if inspect.isawaitable(outcome):
                raise _Suspend
            return outcome
        if self.cancelled:
            raise concurrent.futures.CancelledError
        work = _settled(self.outcomes.popleft()) if self.outcomes else _called(function, value)
        self.running = asyncio.run_coroutine_threadsafe(work, self.loop)
        return self.running.result()


def _outside(function: Callable[[Any], Any], value: Any) -> Any:
    """A shrink or expand may encode values of its own, which are no part of the replay."""
    token = _replay.set(None)
    try:
        return function(value)
    finally:
        _replay.reset(token)


async def _settled(outcome: Any) -> Any:
    _replay.set(None)
    return await outcome if inspect.isawaitable(outcome) else outcome


async def _called(function: Callable[[Any], Any], value: Any) -> Any:
    return await _settled(_outside(function, value))


def finished(function: Callable[[Any], Any], value: Any) -> Any:
    """The result of function(value), awaited if necessary."""
    if replay := _replay.get():
        return replay.call(function, value)
    if not inspect.isawaitable(outcome := function(value)):
        return outcome
    if runs_on(loop := background("hillock structures")):
        raise RuntimeError("an async shrink or expand must use the awaited methods, such as acall and asubmit")
    return block(loop, _settled(outcome))


async def awaiting(step: Callable[..., T], *args: Any) -> T:
    """The result of step(*args), which encodes or decodes values."""
    token = _replay.set(replay := _Replay())
    try:
        return step(*args)
    except _Suspend:
        replay.loop, context = asyncio.get_running_loop(), contextvars.copy_context()
    finally:
        _replay.reset(token)
    thread = concurrent.futures.ThreadPoolExecutor(1)  # not the default executor, which the coroutines may need
    try:
        return await asyncio.wrap_future(thread.submit(lambda: context.run(step, *args)))
    finally:
        replay.cancelled = True
        if replay.running:
            replay.running.cancel()
        thread.shutdown(wait=False)
