"""The slots that the plain functions of a process pool share, and the tasks that the worker may hold for them.

1. A job needs a slot unless it waits for another task, or for a job of its own function to end.
2. A function with an automatic prefetch needs none: its tasks are quick, and it gives them back as soon as they are held up.
3. A function with a fixed prefetch could fill every slot for ever. So while it has tasks waiting, one task of the others may wait too."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import TYPE_CHECKING

from ._delivery import rank

if TYPE_CHECKING:
    from ._entry import Entry
    from ._sharing import Sharing

SURPLUS_WAIT = 1.0  # seconds after which a task that was fetched without a slot for it goes back


def demand(function: Entry) -> int:
    """The slots that a function uses or could use now."""
    if function.extra:
        return 0

    full_batches = len(function.batcher.waiting) // function.batcher.limits.size if function.batcher else 0
    ready = len(function.waiting) + len(function.resuming) + full_batches
    return function.concurrency - max(function.free - ready, 0) - len(function.blocked)


def has_own_window(function: Entry) -> bool:
    """True if it fetches more than one task for each slot, so that it cannot use the credit of the others."""
    return bool(function.prefetch or function.batcher)


class Slots:
    def __init__(self, loop: asyncio.AbstractEventLoop, size: int, usable: Callable[[], int]) -> None:
        """`usable` counts the processes that can run jobs now."""
        self.loop = loop
        self.size = size
        self.usable = usable
        self.sessions: dict[Sharing, None] = {}  # apps with different brokers or credentials have a session each
        self.opened: set[str] = set()
        self.seen = 0  # usable processes, at the last review
        self.timer: asyncio.TimerHandle | None = None

    def open(self, services: list[str]) -> None:
        """The functions of an app get credit together. Otherwise the first would fill the slots, whatever the priorities."""
        self.opened.update(services)
        for session in self.sessions:
            session.worker.registrations.declare()

    def touch(self) -> None:
        for session in self.sessions:
            session.worker.link.touch()

    def touch_if_shared(self) -> None:
        """After a job has come or gone. Its own session notices that by itself."""
        if len(self.sessions) > 1:
            self.touch()

    def review(self) -> None:
        """After a change in the pool."""
        seen = self.seen
        self.seen = self.usable()
        self.touch() if seen != self.seen else self.touch_if_shared()

    def busy(self) -> list[Entry]:
        return [one for session in self.sessions for one in session.functions
                if (one.free != one.concurrency or one.room != one.window or one.waiting) and one.slots]

    def count(self) -> tuple[int, int, int]:
        """Returns the free slots, which can be negative; the slots that each function may count on anyway; and the common credit."""
        busy = self.busy()
        free = min(self.usable(), self.size)
        has_prefetched = False
        for one in busy:
            free -= demand(one)
            if one.prefetch and one.waiting:
                has_prefetched = True

        if free < 0 and not self.timer:
            self.timer = self.loop.call_later(SURPLUS_WAIT, self.give_back_surplus)

        if not has_prefetched:
            return free, 0, free if free > 0 else 0
        has_rival = any(one.waiting and one.free > 0 and not (one.extra or has_own_window(one)) for one in busy)
        return free, 1, max(free, 0 if has_rival else 1)

    def give_back_surplus(self) -> None:
        """Calls, and credit that could not be taken back in time, can leave a task without a slot.

        Only first deliveries go back, so a task cannot lose its turn again and again."""
        self.timer = None
        free, assured, _ = self.count()
        waiting = [job for one in self.busy() if one.free > 0 and not has_own_window(one) for job in one.waiting]
        overdue = self.loop.time() - SURPLUS_WAIT

        for job in sorted(waiting, key=rank)[assured:][::-1][:max(-free, 0)]:
            if job.attempt == 1 and not job.at_most_once and job.arrived_at <= overdue and job.worker.dequeue(job):
                job.worker.release(job)
