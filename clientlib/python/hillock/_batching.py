"""Collects the tasks and calls of one entry into batches. A batch is a job of its own, so every runner can run it.

1. A batch takes one slot. Its members keep their own leases and credit, and their Start is sent only when the batch gets its slot.
2. The members of a batch have the same type, queue and flow key. Calls and tasks do not mix.
3. If a batch of several tasks fails as a whole, they are released without a failed attempt. A task that is delivered again runs alone,
   unless this worker knows that its last delivery ended for a reason of its own."""

from __future__ import annotations

import asyncio
import collections
import dataclasses
import operator
from typing import TYPE_CHECKING, Any, NamedTuple

from ._failure import Failed, Failure, failure_of
from ._net._link import log
from ._units import Seconds, milliseconds
from ._worker._delivery import BatchDelivery, Delivery
from .errors import Error

if TYPE_CHECKING:
    from ._worker._entry import Entry
    from ._worker._work import Worker

SIZE_MAX = 65536
CLEARED_MAX = 65536  # tasks that a worker remembers as fit for another batch


@dataclasses.dataclass(frozen=True)
class Batching:
    """When a worker passes the tasks that it has collected to a batch handler. The first limit that is reached starts the batch.

    size: the most tasks in one batch, from 1 to 65536.
    wait: seconds or a timedelta that the first task of a batch waits for others (default 0.05).
    max_bytes: the most payload bytes in one batch; a larger task runs alone (default 0: no limit)."""
    size: int
    wait: Seconds = 0.05
    max_bytes: int = 0

    def __post_init__(self) -> None:
        if not isinstance(self.size, int) or not 1 <= self.size <= SIZE_MAX:
            raise ValueError(f"the size of a batch must be from 1 to {SIZE_MAX}, got {self.size!r}")
        if not isinstance(self.max_bytes, int) or self.max_bytes < 0:
            raise ValueError(f"max_bytes must be a whole number, 0 or more, got {self.max_bytes!r}")
        milliseconds("wait", self.wait)


class Key(NamedTuple):
    type: str
    queue: str
    flow_key: str
    alone: int  # the task's id if it must not share a batch


@dataclasses.dataclass
class Group:
    """The jobs that may share a batch, oldest first, each with the time at which its wait ends."""
    jobs: collections.OrderedDict[Delivery, float] = dataclasses.field(default_factory=collections.OrderedDict)
    size: int = 0  # bytes

    @property
    def due(self) -> float:
        return next(iter(self.jobs.values()))


def _size(job: Delivery) -> int:
    return job.blob.size if job.blob else len(job.payload)


class Batcher:
    def __init__(self, worker: Worker, entry: Entry, limits: Batching) -> None:
        self.worker = worker
        self.entry = entry
        self.limits = limits
        self.loop = worker.link.loop
        self.wait = milliseconds("wait", limits.wait) / 1000
        self.window = entry.room
        self.groups: dict[Key, Group] = {}
        self.full: dict[Key, None] = {}
        self.waiting: collections.OrderedDict[Delivery, Key] = collections.OrderedDict()  # of all groups, oldest first
        self.in_batches = 0  # members of the batches that have not given back their slot
        self.cleared: collections.OrderedDict[int, int] = collections.OrderedDict()  # by task: the delivery that need not run alone
        self.timer: asyncio.TimerHandle | None = None
        self.due = False

    # ---- collecting

    def take_new(self) -> None:
        """Takes the jobs that have just arrived out of the entry's line. Worker.run passes each to `add` once it can run."""
        jobs = list(self.entry.waiting)
        self.entry.waiting.clear()
        self.entry.waiting.extend(job for job in jobs if job.batch)
        for job in jobs:
            if not job.batch:
                self.worker.load_and_run(job)
        if self.waiting:
            self.review_soon()

    def add(self, job: Delivery) -> None:
        if self.entry.leaving:
            return self.worker.turn_away(job)
        alone = job.attempt > 1 and self.cleared.pop(job.task, 0) != job.attempt
        key = self.waiting[job] = Key(job.type, job.queue, job.flow_key, job.task * alone)
        group = self.groups.setdefault(key, Group())
        group.jobs[job] = self.loop.time() + self.wait
        group.size += _size(job)
        if self.is_full(key):
            self.full[key] = None
        self.review_soon()

    def is_full(self, key: Key) -> bool:
        group = self.groups[key]
        return bool(key.alone) or len(group.jobs) >= self.limits.size or 0 < self.limits.max_bytes <= group.size

    def remove(self, job: Delivery) -> bool:
        """Returns false if the job is not waiting for a batch."""
        if not (key := self.waiting.pop(job, None)):
            return False
        group = self.groups[key]
        del group.jobs[job]
        group.size -= _size(job)
        if not group.jobs or not self.is_full(key):
            self.full.pop(key, None)
        if not group.jobs:
            del self.groups[key]
        return True

    def review_soon(self) -> None:
        """After the other frames of this turn, which may fill a batch."""
        if not self.due:
            self.due = True
            self.loop.call_soon(self.review)

    def review(self) -> None:
        """A group stays open until a slot is free, so batches grow while the handler is busy."""
        self.due = False
        if self.timer:
            self.timer.cancel()
        while self.waiting and len(self.entry.waiting) < self.entry.free:
            key = next(iter(self.waiting.values()))
            if self.groups[key].due > self.loop.time():
                if self.full:
                    key = next(iter(self.full))
                elif len(self.waiting) + self.in_batches < self.window + self.entry.lent:  # otherwise no more tasks can arrive
                    self.timer = self.loop.call_at(self.groups[key].due, self.review_soon)
                    break
            self.entry.waiting.append(self.close(self.groups[key]))
        self.worker.start_waiting(self.entry)

    def close(self, group: Group) -> BatchDelivery:
        members: list[Delivery] = []
        size = 0
        for job in group.jobs:
            size += _size(job)
            if len(members) == self.limits.size or (members and 0 < self.limits.max_bytes < size):
                break
            members.append(job)
        for job in members:
            self.remove(job)
        self.in_batches += len(members)
        return BatchDelivery(members)

    # ---- ending

    def clear(self, job: Delivery) -> None:
        """The task may share a batch at its next delivery."""
        self.cleared[job.task] = job.attempt + 1
        if len(self.cleared) > CLEARED_MAX:
            self.cleared.popitem(last=False)

    def stopped(self, member: Delivery, batch: Delivery) -> None:
        """The handler is stopped only when no member needs it any more."""
        if self.entry.runner:
            getattr(self.entry.runner, "stop_member", lambda *_: None)(member, batch)
        if all(map(operator.attrgetter("cancelled"), reversed(batch.batch))):
            batch.is_overdue = any(one.is_overdue for one in batch.batch)
            self.worker.stop(batch, lost=all(one.is_lost for one in batch.batch))

    async def pack(self, batch: Delivery, outcomes: list[Any]) -> None:
        for member, outcome in zip(batch.batch, outcomes):
            try:
                member.outcome = outcome if isinstance(outcome, Failed) else await self.worker.pack(member, outcome)
            except (Error, OSError, TypeError) as error:
                member.outcome = Failed(failure_of(error), error)

    def finish(self, batch: Delivery, error: BaseException | None) -> None:
        failure = None if error is None else failure_of(error)
        postponed = failure and failure.put_back and failure.delay_ms
        splits = failure and len(batch.batch) > 1 and not postponed
        if failure and splits and batch.task and not batch.cancelled:
            log.warning("a batch of %d tasks of %s failed, so each task will run alone: %r", len(batch.batch), batch.type, failure.text)
        for member in batch.batch:
            member.in_batch = None
            member.cancelled = member.cancelled or batch.cancelled
            if member.task and (postponed or isinstance(member.outcome, Failed)):
                self.clear(member)
            if failure and splits and member.task and not member.at_most_once:
                self.worker.finish(member, None, Failed(Failure(failure.code, failure.text, put_back=True)))
            elif error is not None or isinstance(member.outcome, Failed):
                self.worker.finish(member, None, member.outcome if error is None else error)
            else:
                self.worker.finish(member, member.outcome, None)
        batch.reported()
        self.worker.vacate(batch)
