"""Decides how long an operation waits for a broker that is down or full.

A worker waits without limit, because Celery turns an error after a task's body into the failure of that task. Once the worker has been
told to shut down, it waits for GRACE_S. Its pool's processes get no signal, so they learn that through shared memory."""

# mypy: disable-error-code="import", allow-subclassing-any

from __future__ import annotations

import asyncio
import contextlib
import functools
import itertools
import math
import mmap
import signal
import time
from collections.abc import Awaitable, Callable
from typing import Any

import billiard
from celery import exceptions

from .._loop import T, resolve
from .._net._link import Link, Part, log
from ..errors import Error, Timeout

GRACE_S = 5
POLL_S = 0.1
REFUSED_S = 1
F_SETPIPE_SZ = 1031  # the module fcntl has this name since Python 3.10
_stop: Any = [0.0]  # one float: when the worker was told to shut down. Infinite while it runs, and 0 without a worker
at_shutdown: list[Callable[[], None]] = []  # called in a signal handler, possibly more than once


class Unreachable(Timeout, exceptions.TimeoutError):
    """The broker has not answered in time. Callers of `get` expect Celery's class."""


def on_worker_init(**_: object) -> None:
    global _stop
    _stop = memoryview(mmap.mmap(-1, 8)).cast("d")


def on_worker_ready(**_: object) -> None:
    """In a cold shutdown, Celery 5.6 stores states and waits for the pool before it sends worker_shutting_down."""
    _stop[0] = _stop[0] or math.inf
    for number in (signal.SIGTERM, getattr(signal, "SIGQUIT", None)):
        if number and callable(handler := signal.getsignal(number)):
            with contextlib.suppress(ValueError):  # not the main thread
                signal.signal(number, functools.partial(_on_signal, handler))


def _on_signal(handler: Callable[..., object], *args: object) -> None:
    on_worker_shutting_down()
    handler(*args)


def on_worker_shutting_down(**_: object) -> None:
    _stop[0] = min(_stop[0] or math.inf, time.monotonic())
    for function in at_shutdown:
        function()


def keep_request_to_stop(how: str = "", exitcode: int = 0, **_: object) -> None:
    """With gevent, Celery 5.2 only raises an exception in the signal's handler, which Python ignores if a finalizer was running.

    Later versions set these flags themselves."""
    from celery.worker import state

    if how == "Warm":
        state.should_stop = exitcode
    elif how == "Cold":
        state.should_terminate = exitcode


def in_worker() -> bool:
    return bool(_stop[0])


def stopping() -> bool:
    return bool(0 < _stop[0] < math.inf)


def make_room_for_error() -> None:
    """A process of the pool reports its error to the main process through a pipe, which nothing reads in a cold shutdown. With its
    traceback, the report is larger than a pipe's default size. The process would then never exit, and neither would the worker."""
    with contextlib.suppress(ImportError, AttributeError, OSError):  # not Linux, or not a process of the pool
        import fcntl

        reports = billiard.current_process()._target.outq._writer
        fcntl.fcntl(reports.fileno(), F_SETPIPE_SZ, 1 << 20)


class Outage(Part):
    since = math.inf  # when the connection was lost, or the first attempt to connect failed

    def up(self, moved: bool) -> None:
        self.since = math.inf

    def down(self, error: Error) -> None:
        self.since = min(self.since, time.monotonic())


async def until_accepted(store: Callable[[], Awaitable[T]]) -> T:
    """In a worker, waits out a full disk, a limit or a closed queue like an outage. `store` is called again after each refusal."""
    for attempt in itertools.count():
        try:
            return await store()
        except Error as error:
            is_temporary = error.name in ("DISK_FULL", "RESOURCE_EXHAUSTED") or error.reason == "queue_closed"
            is_refusal = is_temporary and not error.outcome_unknown
            if not is_refusal or not in_worker() or stopping():
                raise
            if attempt % 60 == 0:
                log.warning("the broker refuses a result or a task; trying again: %s", error)
        await asyncio.sleep(REFUSED_S)
    raise AssertionError


async def unless_down(link: Link, work: Awaitable[T], until: float = math.inf) -> T:
    """Cancels the work and raises Unreachable if the broker is down after `until`, or after the grace period of a stopping worker."""
    outage = next((part for part in link.parts if isinstance(part, Outage)), None) or Outage(link)
    task, cancelled = asyncio.current_task(), False
    timer: asyncio.TimerHandle

    def check() -> None:
        nonlocal timer, cancelled
        if task and time.monotonic() >= max(outage.since, min(until, max(outage.since, _stop[0] or math.inf) + GRACE_S)):
            cancelled = task.cancel()
        else:
            timer = link.loop.call_later(POLL_S, check)
    if link.pause:  # the broker may be back, so do not sit out the backoff
        resolve(link.pause)
    timer = link.loop.call_later(POLL_S, check)
    try:
        return await work
    except asyncio.CancelledError:
        if cancelled:
            raise Unreachable(link.late("the broker").text) from None
        raise
    finally:
        timer.cancel()
