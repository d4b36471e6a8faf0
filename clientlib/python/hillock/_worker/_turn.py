"""Decides when the Start of a task is reported, where one thread calls several handlers in turn, as an event loop does.

A crash or a time limit counts against every task with a Start. So a task must not have one while it waits behind another handler.

1. If the broker allows it, the Start follows the call of the handler, unless the thread has no other job.
2. Any other task waits for its turn: the previous handler has been called, and the thread has just answered a probe.
3. On a slow link that would allow one task in each round trip. So tasks go together once they have waited for TOGETHER seconds
   in which the thread was responsive. A task that has lost a worker never does, so if it crashes the process, it takes no other task
   with it twice. Nor does a last attempt, unless its handler would overlap with others anyway."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import TYPE_CHECKING

from ._delivery import Delivery, rank

if TYPE_CHECKING:
    from ._entry import Entry

TOGETHER = 0.05  # seconds
PROBE_PERIOD = 0.01  # seconds between two probes
PROBE_SLOW = 0.025  # seconds after which an answer shows that the thread was blocked


class Turn:
    def __init__(self, loop: asyncio.AbstractEventLoop, probe: Callable[[Callable[[], None]], object]) -> None:
        """`probe(answer)` has `answer` called on `loop`, later, once the thread has got through the work that it has now."""
        self.loop = loop
        self.probe = probe
        self.jobs: set[Delivery] = set()  # all that have a slot
        self.starting: set[Delivery] = set()  # their Start is reported, and their handler has not been called
        self.waiting: dict[Entry, Delivery] = {}  # the first job of each entry that waits for the turn
        self.asked_at: float | None = None  # of the unanswered probe
        self.since = 0.0  # from when tasks have waited while the thread was responsive
        self.responsive = False  # only during `answered`
        self.timer: asyncio.TimerHandle | None = None

    def admits(self, job: Delivery) -> bool:
        """If not, the job's entry is started again when the turn may have come."""
        if not job.task or job.is_deferrable or not self.jobs:
            return True
        if self.responsive and (not self.starting or self.may_join(job)):
            return True

        if not self.waiting and not self.responsive:
            self.since = self.loop.time()
        self.waiting[job.entry] = job
        self.ask_later() if self.starting else self.ask()
        return False

    def may_join(self, job: Delivery) -> bool:
        has_waited = self.loop.time() - max(self.since, job.arrived_at) >= TOGETHER
        handlers_overlap = len(self.jobs) > len(self.starting)  # then a crash would end a last attempt that started alone, too

        def can_share(one: Delivery) -> bool:
            return not one.starts_alone and (handlers_overlap or not one.last_attempt or bool(one.at_most_once))
        return has_waited and can_share(job) and can_share(next(iter(self.starting)))

    def enter(self, job: Delivery) -> bool:
        """The job has got its slot. Returns true if its Start is left to the code that calls the handler."""
        deferred = job.is_deferrable and bool(self.jobs)
        self.jobs.add(job)
        if job.task and not deferred:
            self.starting.add(job)
        return deferred

    def called(self, job: Delivery) -> None:
        if job in self.starting:
            self.starting.remove(job)
            if self.waiting and not self.starting:
                self.ask()

    def leave(self, job: Delivery) -> None:
        self.jobs.discard(job)
        if self.starting:
            self.called(job)

    def ask_later(self) -> None:
        self.timer = self.timer or self.loop.call_later(PROBE_PERIOD, self.ask)

    def ask(self) -> None:
        if self.timer:
            self.timer.cancel()
            self.timer = None
        if self.asked_at is None:
            self.asked_at = self.loop.time()
            self.probe(self.answered)

    def answered(self) -> None:
        if self.asked_at is not None and self.loop.time() - self.asked_at > PROBE_SLOW:
            self.since = self.loop.time()

        jobs = sorted(self.waiting.values(), key=rank)
        self.waiting = {}
        self.asked_at = None
        self.responsive = True
        try:
            for job in jobs:
                job.worker.start_waiting(job.entry)
        finally:
            self.responsive = False
