"""Runs the coroutines of an entry on the application's loop, when that is not the link's. Jobs and results cross in batches.

A job that the application's loop does not begin in time shows that the loop is blocked. The entry then gives back what has not begun, and
is halted until the loop runs again."""

from __future__ import annotations

import asyncio
import collections
import contextlib
import time
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from .._job import enter
from .._loop import start_task, tell
from .._net._link import log
from ..errors import Cancelled
from ._delivery import Delivery
from ._handlers import await_handler

if TYPE_CHECKING:
    from ._entry import Entry
    from ._work import Worker

BLOCKED = 10.0  # seconds within which a job must begin, or half its time limit if that is less
TICK = 0.002  # seconds after which a deferred Start is reported


def _patience(job: Delivery) -> float:
    return min(BLOCKED, job.execution_ms / 2000 or BLOCKED)


class Coroutines:
    def __init__(self, worker: Worker, entry: Entry) -> None:
        self.worker = worker
        self.entry = entry
        self.loop = worker.link.loop
        self.held: set[Delivery] = set()
        self.new: list[Delivery] = []
        self.done: collections.deque[tuple[Delivery, Any, BaseException | None]] = collections.deque()
        self.tasks: dict[Delivery, asyncio.Task[None]] = {}
        self.due: dict[Delivery, float] = {}  # when each job must have begun. The loop that pops a job decides what becomes of it
        self.watch: asyncio.TimerHandle | None = None
        self.woken = False
        self.unreported: list[Delivery] = []  # deferrable jobs that were not yet seen to begin
        self.ticking: asyncio.TimerHandle | None = None
        self.turn = entry.turn = worker.turn_of(entry.loop, self.probe)

    # ---- on the application's loop

    def launch(self, jobs: list[Delivery]) -> None:
        for job in jobs:
            self.tasks[job] = start_task(self.entry.loop, self.run(job), self.entry.variables)
            if job in self.turn.starting and not job.is_deferrable:
                self.entry.loop.call_soon(tell, self.loop, self.launched, job)  # behind its first step

    async def run(self, job: Delivery) -> None:
        if self.due.pop(job, None) is None:
            self.tasks.pop(job, None)
            return
        began = time.perf_counter()
        try:
            job.check()
            out = await await_handler(self.entry.handler(enter(job)), job)
            job.took = time.perf_counter() - began
            self.done.append((job, out, None))
        except asyncio.CancelledError:
            self.done.append((job, None, Cancelled("the function was stopped")))
        except (KeyboardInterrupt, GeneratorExit):
            raise
        except BaseException as error:
            self.done.append((job, None, error))
        self.tasks.pop(job, None)
        if not self.woken:
            self.woken = True
            self.entry.loop.call_soon(self.wake)  # behind the other jobs of this turn

    def wake(self) -> None:
        with contextlib.suppress(RuntimeError):  # the loop is closed
            self.loop.call_soon_threadsafe(self.collect)

    def cancel(self, job: Delivery) -> None:
        if task := self.tasks.get(job):
            task.add_done_callback(lambda _: self.tasks.pop(job, None))  # `run` may never begin
            task.cancel()

    # ---- on the link's loop

    def has_room(self) -> bool:
        if self.turn.jobs and not (job := self.entry.waiting[0]).is_deferrable:  # it may have to wait for its turn
            self.watch_from(self.loop.time() + _patience(job))
        return not self.entry.halted

    def probe(self, answer: Callable[[], None]) -> None:
        try:
            self.entry.loop.call_soon_threadsafe(tell, self.loop, answer)
        except RuntimeError:  # the loop is closed, which the jobs will find out
            self.loop.call_soon(answer)

    def launched(self, job: Delivery) -> None:
        self.collect()
        self.turn.called(job)

    def tick(self) -> None:
        """Reports the Start of the jobs whose handler has been called and has not returned."""
        self.collect()
        running = [job for job in self.unreported if job in self.held]
        self.unreported = []
        for job in running:
            if job in self.due:
                self.unreported.append(job)
            else:
                self.worker.started(job)
                self.turn.called(job)
        self.ticking = self.loop.call_later(TICK, self.tick) if self.unreported else None

    def start(self, job: Delivery) -> None:
        if not self.new:
            self.loop.call_soon(self.send)
        self.new.append(job)
        self.held.add(job)

    def send(self) -> None:
        jobs = self.new
        self.new = []
        due = self.loop.time() + min(map(_patience, jobs))
        self.due.update((job, due) for job in jobs if job in self.held)
        self.watch_from(due)
        self.unreported += [job for job in jobs if job.is_deferrable]
        if self.unreported and not self.ticking:
            self.ticking = self.loop.call_later(TICK, self.tick)
        try:
            self.entry.loop.call_soon_threadsafe(self.launch, jobs)
        except RuntimeError as error:  # the loop is closed
            for job in jobs:
                self.settle(job, None, error)

    def watch_from(self, due: float) -> None:
        if self.watch and self.watch.when() > due:
            self.watch.cancel()
            self.watch = None
        self.watch = self.watch or self.loop.call_at(due, self.check)

    def check(self) -> None:
        dues = list(self.due.copy().values())
        if self.entry in self.turn.waiting and self.entry.waiting and self.turn.asked_at is not None:
            dues.append(self.turn.asked_at + _patience(self.entry.waiting[0]))

        self.watch = None
        due = min(dues, default=None)
        if due is not None and not self.entry.halted:
            self.halt() if due <= self.loop.time() else self.watch_from(due)

    def halt(self) -> None:
        """It keeps at-most-once tasks, because the next worker might refuse them."""
        log.warning("%s: the event loop is blocked, so the function takes no tasks until it runs again", self.entry.declared["service"])
        self.set_halted(True)
        for job in list(self.due):
            if (job.task or job.batch) and not job.at_most_once and self.due.pop(job, None) is not None:
                self.held.remove(job)
                self.worker.release(job)
        self.worker.release_waiting(self.entry)
        with contextlib.suppress(RuntimeError):  # the loop is closed
            self.entry.loop.call_soon_threadsafe(tell, self.loop, self.set_halted, False)

    def set_halted(self, halted: bool) -> None:
        self.entry.stuck = self.entry.halted = halted
        self.worker.registrations.declare()
        self.worker.begin(self.entry)

    def collect(self) -> None:
        self.woken = False
        while self.done:
            self.settle(*self.done.popleft())

    def settle(self, job: Delivery, out: Any, error: BaseException | None) -> None:
        if job in self.held:
            self.held.remove(job)
            self.due.pop(job, None)
            job.handler_returned()
            self.worker.returned(job, out, error)

    def stop(self, job: Delivery) -> None:
        """The slot is free at once, also if the coroutine blocks its loop or ignores the cancellation."""
        if job in self.held:
            tell(self.entry.loop, self.cancel, job)
            self.settle(job, None, Cancelled("the function was stopped"))

    def leave(self) -> None:
        """Its handlers see the entry."""

    def hangs(self) -> bool:
        """A blocked loop alone is no sign of it: a long handler may block it."""
        return any(job.is_overdue for job in self.tasks.copy())

    def close(self) -> None:
        if self.watch:
            self.watch.cancel()
