"""The time limit of one attempt of a step. Only a coroutine can be stopped."""

from __future__ import annotations

import asyncio
import functools
import inspect
from collections.abc import Awaitable, Callable
from typing import Any

from .._failure import Failed, Failure, class_name
from .._loop import T
from ..errors import Timeout

CANNOT_STOP = "timeout needs a coroutine function, or a lambda that returns a coroutine, because a plain function cannot be stopped"


def may_be_stoppable(function: Callable[[], Any]) -> bool:
    """A lambda shows what it returns only when it is called."""
    while isinstance(function, functools.partial):
        function = function.func
    is_lambda = getattr(function, "__name__", "") == "<lambda>"
    return is_lambda or inspect.iscoroutinefunction(function) or inspect.iscoroutinefunction(type(function).__call__)


async def within(work: Awaitable[T], timeout_ms: int | None) -> T:
    """After the timeout it cancels the work, and waits for its end. If the work still returns a result, that counts."""
    if timeout_ms is None:
        return await work

    task = asyncio.ensure_future(work)
    try:
        if timeout_ms and (await asyncio.wait([task], timeout=timeout_ms / 1000))[0]:
            return task.result()
    finally:
        if task.cancel():
            await asyncio.wait([task])

    if task.cancelled() or task.exception():
        classes = tuple(map(class_name, Timeout.__mro__))
        raise Failed(Failure(Timeout.code, f"the attempt exceeded its timeout of {timeout_ms} ms", classes=classes, deliberate=True))
    return task.result()
