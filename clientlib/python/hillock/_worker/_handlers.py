"""Calls each kind of handler in the worker's own process, and turns what it raises into Failed.

The caller provides the job's own context variables: a copy of those of its entry."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import inspect
import signal
import threading
import types
from typing import Any, NamedTuple

from .._failure import Failed, failure_of
from .._job import enter
from .._loop import block, hop
from .._tracking._tasks import tracked
from ._delivery import Delivery


class Unfinished(NamedTuple):
    """A handler has returned a coroutine or an asynchronous generator, as behind a plain decorator. It goes on with its variables."""
    work: Any
    variables: contextvars.Context


def _result(out: Any) -> Any:
    if isinstance(out, (types.CoroutineType, types.AsyncGeneratorType)):
        return Unfinished(out, contextvars.copy_context())
    return out


def _keep_variables(job: Delivery) -> None:
    """Its steps can end a task with another error than the handler's Failed, even after the handler has returned."""
    if job.steps:
        job.final_variables = contextvars.copy_context()


def call_plain(job: Delivery) -> Any:
    """In a thread."""
    try:
        job.check()
        out = job.entry.handler(enter(job))
        if not isinstance(out, types.GeneratorType):
            return _result(out)

        with contextlib.closing(out):
            for item in out:
                block(job.worker.link.loop, job.worker.emit(job, item))
    except BaseException as error:  # unwrapped, some would end the loop, never reach it, or be false
        raise Failed(failure_of(error), error) from None
    finally:
        _keep_variables(job)


def _comes_from_outside(error: BaseException, job: Delivery) -> bool:
    """True if the coroutine is being cancelled or closed, or if the exception may be the user's Ctrl-C."""
    if isinstance(error, KeyboardInterrupt):
        return threading.current_thread() is threading.main_thread() and signal.getsignal(signal.SIGINT) is signal.default_int_handler
    if isinstance(error, GeneratorExit):  # `close` raises it again in each frame
        return not (error.__traceback__ and error.__traceback__.tb_next)
    return isinstance(error, asyncio.CancelledError) and job.cancelled


async def _emit_all(items: Any, job: Delivery) -> None:
    try:
        async for item in items:
            await hop(job.worker.link.loop, job.worker.emit(job, item))
    finally:
        await items.aclose()


async def await_handler(work: Any, job: Delivery) -> Any:
    """On the entry's loop. `work` is a coroutine or an asynchronous generator."""
    job.handler_ended = False  # a plain function may have returned it
    try:
        return _result(await tracked(_emit_all(work, job) if inspect.isasyncgen(work) else work, job))
    except BaseException as error:  # unwrapped, some would end the loop or be false
        if _comes_from_outside(error, job):
            raise
        raise Failed(failure_of(error), error) from None
    finally:
        _keep_variables(job)
        job.handler_ended = True
