"""The exceptions that a child process keeps, so that it can log them with their frames.

Only the supervisor knows whether a failure is logged, and what becomes of the task. It may have to ask the broker first. It then sends the
child the line, or tells it to forget the exception. If the child dies before it has confirmed a line, the supervisor logs that itself.
So it does if the broker is away, or if a dismissed child runs out of time, because the child's next job and its stop hooks wait for it."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Optional

from .._worker._delivery import Delivery
from .._worker._failure_log import Line, write

if TYPE_CHECKING:
    from ._child import Child

Key = tuple[int, Optional[int]]  # the ticket of a job, and the place of a member in its batch
PATIENCE = 1.0  # seconds between two checks whether an exception can wait any longer


class KeptByChild:
    def __init__(self, child: Child) -> None:
        self.child = child
        self.lines: dict[Key, Line | None] = {}  # None until the worker has decided
        self.has_exited = False
        self.deadline = math.inf  # for decisions, in loop time

    def add(self, job: Delivery, ticket: int, place: int | None) -> None:
        self.lines[ticket, place] = None
        failed = job if place is None else job.batch[place]
        failed.raised_elsewhere = _Kept(self, (ticket, place), failed)

    def limit_wait(self, seconds: float) -> None:
        self.deadline = min(self.deadline, self.child.loop.time() + seconds)

    def remove(self, key: Key) -> None:
        del self.lines[key]
        self.child.let_exit()
        self.child.pool.touch()

    def child_exited(self) -> None:
        self.has_exited = True
        for line in self.lines.values():
            if line:
                write(line)


class _Kept:
    def __init__(self, keeper: KeptByChild, key: Key, job: Delivery) -> None:
        self.keeper = keeper
        self.key = key
        self.timer = keeper.child.loop.call_later(PATIENCE, self.check, job)

    def check(self, job: Delivery) -> None:
        loop = self.keeper.child.loop
        if job.worker.link.connection and loop.time() < self.keeper.deadline:
            self.timer = loop.call_later(PATIENCE, self.check, job)
        else:
            job.raised_elsewhere = None
            self.forget()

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
