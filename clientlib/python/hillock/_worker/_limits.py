"""The worker's own clock for the execution limits of its tasks. It stops a job when the broker cannot.

1. A reachable broker acts first: the worker fails the attempt only MARGIN seconds after the limit.
2. A task without a limit costs nothing. The others share one timer, and the jobs are scanned at most every SCAN seconds."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from .._failure import Failure
from ..errors import Timeout
from ._failure_log import log_failure

if TYPE_CHECKING:
    from ._delivery import Delivery
    from ._work import Worker

MARGIN = 1.0
SCAN = 0.1


class OwnLimit(int):
    """Milliseconds of a limit that only the worker knows, so that it does not wait for the broker to act."""


class TimeLimits:
    def __init__(self, worker: Worker) -> None:
        self.worker = worker
        self.loop = worker.link.loop
        self.timer: asyncio.TimerHandle | None = None

    def start(self, job: Delivery, limit_ms: int) -> None:
        job.limit_at = self.loop.time() + limit_ms / 1000 - MARGIN * isinstance(job.execution_ms, OwnLimit)
        self.scan_by(job.limit_at + MARGIN)

    def extend(self, job: Delivery, limit_ms: int) -> None:
        self.worker.started(job)  # if it was deferred, the limit has not begun
        if job.limit_at and limit_ms:
            job.is_extended = True
            self.start(job, limit_ms)

    def up(self, job: Delivery) -> None:
        """After a reconnect: repeats an extension, which may have been lost."""
        if job.is_extended and (left_ms := int((job.limit_at - self.loop.time()) * 1000)) > 0:
            self.worker.reports.add(job.ref, "Extend", delay_ms=left_ms)

    def scan_by(self, when: float) -> None:
        if self.timer:
            if self.timer.when() <= when:
                return
            self.timer.cancel()
        self.timer = self.loop.call_at(when, self.scan)

    def scan(self) -> None:
        self.timer = None
        now = self.loop.time()
        timed = [job for job in self.worker.jobs.values() if job.limit_at]
        for job in timed:
            if job.limit_at + MARGIN <= now:
                job.is_overdue = True
                self.worker.stop(job, lost=True)
                log_failure(job, failure := Failure(Timeout.code, f"the attempt exceeded its timeout of {job.execution_ms} ms"))
                self.worker.reports.add(job.ref, "Fail", failure.message(), code=failure.code)
        if ends := [job.limit_at for job in timed if not job.is_lost]:
            self.scan_by(max(min(ends) + MARGIN, now + SCAN))
