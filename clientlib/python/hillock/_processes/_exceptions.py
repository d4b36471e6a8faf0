"""The exceptions that a child process keeps, so that it can log them with their frames.

Only the supervisor knows whether a failure is logged, and what becomes of the task. It may have to ask the broker first. It then sends the
child the line, or tells it to forget the exception. If the child dies before it has confirmed a line, the supervisor logs that itself.
So it does if the decision takes longer than PATIENCE, because the child's next job and its stop hooks wait for it."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, NamedTuple, Optional

from .._worker._delivery import Delivery
from .._worker._failure_log import Line, write

if TYPE_CHECKING:
    from ._child import Child

Key = tuple[int, Optional[int]]  # the ticket of a job, and the place of a member in its batch
PATIENCE = 1.0  # seconds


class KeptByChild:
    def __init__(self, child: Child) -> None:
        self.child = child
        self.lines: dict[Key, Line | None] = {}  # None until the worker has decided
        self.has_exited = False

    def add(self, job: Delivery, ticket: int, place: int | None) -> None:
        self.lines[ticket, place] = None
        failed = job if place is None else job.batch[place]
        failed.raised_elsewhere = _Kept(self, (ticket, place), failed.worker.link.loop.call_later(PATIENCE, self.give_up, failed))

    def give_up(self, job: Delivery) -> None:
        if job.raised_elsewhere:
            job.raised_elsewhere.forget()
            job.raised_elsewhere = None

    def remove(self, key: Key) -> None:
        del self.lines[key]
        self.child.let_exit()
        self.child.pool.touch()

    def child_exited(self) -> None:
        self.has_exited = True
        for line in self.lines.values():
            if line:
                write(line)


class _Kept(NamedTuple):
    keeper: KeptByChild
    key: Key
    timer: asyncio.TimerHandle

    def log(self, line: Line) -> None:
        self.timer.cancel()
        if self.keeper.has_exited:
            return write(line)
        self.keeper.lines[self.key] = line
        self.keeper.child.control.send("decided", *self.key, line)

    def forget(self) -> None:
        self.timer.cancel()
        self.keeper.child.control.send("decided", *self.key, None)
        self.keeper.remove(self.key)
