"""Tells the running job what it submits or calls, and when it waits for the outcome, so that it can lend its slot (_worker/_entry.py).

The job is in a context variable. asyncio copies the context to the loop that does the waiting, also from another thread."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import functools
from collections.abc import AsyncIterator
from typing import TYPE_CHECKING, Any

from ._loop import Inbox, Loop, tell
from ._net._wire import decode
from .errors import Cancelled

if TYPE_CHECKING:
    from ._job import Job

RUNNING: contextvars.ContextVar[Job | None] = contextvars.ContextVar("hillock_running", default=None)


@functools.lru_cache(256)
def _targets(table: str, head: bytes) -> tuple[str, ...]:
    fields = decode(table, head)
    return tuple(filter(None, (fields["type"], fields.get("queue"))))


def note_use(table: str, head: bytes) -> None:
    """Call it for each submission or call, with its encoded TaskHead or EventHead."""
    if job := RUNNING.get():
        for target in _targets(table, head):
            job.uses(target)


class _TaskWait:
    def __init__(self) -> None:
        self.loop, self.task, self.interrupted = asyncio.get_running_loop(), asyncio.current_task(), False


_task_waits: dict[_TaskWait, Job] = {}  # the open waits for tasks in this process, oldest first


def _interrupt_on(loop: Loop, job: Job) -> None:
    """If a coroutine has nested waits, the outermost one turns the cancellation into Cancelled."""
    outermost = {wait.task: wait for wait, owner in reversed(_task_waits.copy().items()) if owner is job and wait.loop is loop}
    for task, wait in outermost.items():
        if task and not wait.interrupted:
            wait.interrupted = task.cancel()


def interrupt_waits(job: Job) -> None:
    """For a plain function that was cancelled: its open waits for tasks raise Cancelled. Later waits work, so that it can clean up.

    Only tasks with `cancel_running` get this, because programs written for version 0.2.0 do not expect the exception."""
    for loop in {wait.loop for wait, owner in _task_waits.copy().items() if owner is job}:
        tell(loop, _interrupt_on, loop, job)


@contextlib.asynccontextmanager
async def waiting(callee: str = "") -> AsyncIterator[None]:
    """Inside it, the running job only waits for other tasks, or for a call of `callee`."""
    if not (job := RUNNING.get()):
        yield
        return
    wait, at_once = _TaskWait(), False
    if not callee:
        _task_waits[wait] = job
    job.wait_begins(callee)
    try:
        yield
    except (asyncio.CancelledError, GeneratorExit) as error:
        # Before Python 3.11, a task does not count its cancellations.
        if wait.interrupted and isinstance(error, asyncio.CancelledError) and not getattr(wait.task, "uncancel", int)():
            raise Cancelled("the task or call was cancelled while it waited for another task") from None
        at_once = True
        raise
    finally:
        _task_waits.pop(wait, None)
        await job.wait_ends(callee, at_once)


class OutcomeInbox(Inbox):
    """An inbox for the outcome of a task or a call."""

    call = b""  # of a call: an encoded EventHead whose type is its service

    async def get(self, timeout: float | None) -> Any:
        if not self.items and RUNNING.get():
            async with waiting((*_targets("EventHead", self.call), "?")[0] if self.call else ""):
                await self.filled(timeout)  # the item stays here in case the wait for the slot is cancelled
        return await super().get(timeout)
