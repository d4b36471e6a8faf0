"""Runs the plain functions of an entry in threads.

1. A thread whose job was quick takes the next plain job itself. The loop collects their results in batches, at least every TICK.
2. A thread does not go on by itself after a job that the loop has pinned, as it does to send its Start. So the result of a started job
   has left before the next job runs in that thread, and a crash there is not counted against it.
3. A thread that still runs a lost job after STUCK seconds is abandoned: its slot goes to a new thread."""

from __future__ import annotations

import asyncio
import collections
import threading
import time
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, NamedTuple

from .._loop import tell
from .._loops._background import is_own
from .._loops._green import for_functions, patched
from .._net._link import log
from .._waits import interrupt_waits
from ..errors import Timeout
from ._delivery import Delivery
from ._handlers import call_plain
from ._leftovers import abandon_thread
from ._stacks import stack_of

if TYPE_CHECKING:
    from ._entry import Entry
    from ._work import Worker

TICK = 0.002  # seconds
STUCK = 1.0  # seconds
GIVE_UP = 60.0  # seconds for which all slots may be stuck
ABANDONED_MAX = 32  # threads of one entry, or its concurrency if that is larger


class Outcome(NamedTuple):
    job: Delivery
    result: Any
    error: BaseException | None
    frees_thread: bool  # false if the thread has gone on with the next job


class Threads:
    """Daemon threads: unlike those of concurrent.futures, one that hangs does not keep the process from ending."""

    def __init__(self, worker: Worker, entry: Entry) -> None:
        self.worker = worker
        self.entry = entry
        self.loop = worker.link.loop
        self.orders, self.spawn = for_functions(is_own(self.loop))
        self.done: collections.deque[Outcome] = collections.deque()
        self.running: dict[int, tuple[Delivery, float]] = {}  # by thread: its job, and since when
        self.idle = self.busy = 0
        self.woken = self.closed = False
        self.ticking: asyncio.TimerHandle | None = None
        self.abandoned: set[Delivery] = set()
        self.stuck: dict[Delivery, None] = {}  # beyond the limit of abandoned threads: they keep their slots
        self.giving_up: asyncio.TimerHandle | None = None
        if patched():  # the handlers are greenlets of one thread
            entry.turn = worker.turn_of("gevent", self.probe)

    # ---- in the threads

    def work(self) -> None:
        while self.work_off(self.orders.get()):
            if not self.woken:
                self.woken = True
                try:
                    self.loop.call_soon_threadsafe(self.worker.link.flush_after, self.collect)
                except RuntimeError:  # the loop is closed
                    pass

    def work_off(self, job: Delivery | None) -> bool:
        """Runs the job, and those that can inherit its slot. Returns false if the thread is to end."""
        if not job:
            return False
        if self.entry.turn and job in self.entry.turn.starting:
            tell(self.loop, self.entry.turn.called, job)

        thread = threading.get_ident()
        while job:
            job = self.run(job, thread)
        return True

    def run(self, job: Delivery, thread: int) -> Delivery | None:
        """Returns the job that has inherited the slot, if there is one."""
        began = time.perf_counter()
        self.running[thread] = job, began
        result = error = None
        try:
            result = self.entry.variables.copy().run(call_plain, job)
        except BaseException as raised:
            error = raised
        job.took = time.perf_counter() - began
        job.handler_ended = True
        job.handler_returned()

        may_go_on = self.entry.waiting and not job.is_pinned and type(result) is bytes
        following = self.worker.take_one(self.entry) if may_go_on else None
        if following:
            job.pass_slot_to(following)
        else:
            del self.running[thread]

        self.done.append(Outcome(job, result, error, not following))
        del error  # its traceback refers to this frame
        return following

    # ---- on the loop

    def has_room(self) -> bool:
        return True

    def probe(self, answer: Callable[[], None]) -> None:
        try:
            self.spawn(lambda: self.loop.call_soon_threadsafe(answer), "hillock probe")
        except RuntimeError:  # no thread can be started, which the jobs will find out
            self.loop.call_soon(answer)

    def leave(self) -> None:
        """Its handlers see the entry."""

    def hangs(self) -> bool:
        return bool(self.stuck) or any(job.is_overdue for job in self.abandoned.copy())

    def start(self, job: Delivery) -> None:
        if self.idle:
            self.idle -= 1
        else:
            try:
                self.spawn(self.work, job.type)
            except RuntimeError as error:
                return self.worker.finish(job, None, error)
        self.busy += 1
        self.orders.put(job)
        if not job.is_pinned and not self.ticking:
            self.ticking = self.loop.call_later(TICK, self.tick)

    def collect(self) -> None:
        self.woken = False
        for _ in range(len(self.done)):
            job, out, error, frees_thread = self.done.popleft()
            if frees_thread:
                self.busy -= 1
                if self.closed or self.idle > self.entry.concurrency:
                    self.orders.put(None)
                else:
                    self.idle += 1
            if job.is_lost:
                self.came_back(job)
            self.worker.returned(job, out, error)
        if self.ticking and not self.busy:
            self.ticking.cancel()
            self.ticking = None

    def tick(self) -> None:
        self.ticking = None
        self.collect()
        now = time.perf_counter()
        pinned = 0
        for job, began in self.running.copy().values():
            if now - began > TICK / 2:
                self.worker.started(job)
            pinned += job.is_pinned and not job.has_returned
        if not self.ticking and (self.busy > pinned or self.done):
            self.ticking = self.loop.call_later(TICK, self.tick)

    def stop(self, job: Delivery) -> None:
        if job.cancel_running:
            interrupt_waits(job)
        if job.is_lost and job.pin() and not self.closed:
            self.loop.call_later(STUCK, self.abandon, job)

    def abandon(self, job: Delivery) -> None:
        if job.has_returned or self.closed:
            return
        stack = "".join(stack_of(thread) for thread, (held, _) in self.running.copy().items() if held is job)
        what = f"{job.type}: " + (f"task {job.task}" if job.task else "a call") + " is past its time limit or has lost its lease"
        if len(self.abandoned) < max(ABANDONED_MAX, self.entry.concurrency):
            log.warning("%s, but its thread is still running. A new thread takes its slot. It is stuck here:\n%s", what, stack)
            self.abandoned.add(job)
            self.worker.vacate(job)
        else:
            log.error("%s, but its thread is still running. It keeps its slot, because %d threads are abandoned already; restart "
                      "the worker, or run it with --processes. It is stuck here:\n%s", what, len(self.abandoned), stack)
            self.stuck[job] = None
        self.show_stuck()

    def show_stuck(self) -> None:
        entry = self.entry
        state = bool(self.abandoned), len(self.stuck) >= entry.concurrency
        if (entry.stuck, entry.halted) == state:
            return
        entry.stuck, entry.halted = state
        self.worker.registrations.declare()
        if self.giving_up:
            self.giving_up.cancel()
        if entry.halted:
            self.worker.release_waiting(entry)
            error = Timeout(f"{entry.declared['service']}: all its threads have been stuck for {GIVE_UP:g} s")
            self.giving_up = self.loop.call_later(GIVE_UP, self.worker.registrations.drop, entry, error)

    def came_back(self, job: Delivery) -> None:
        self.stuck.pop(job, None)
        if job in self.abandoned:
            self.abandoned.remove(job)
            if self.stuck:
                self.abandon(self.stuck.popitem()[0])
        self.show_stuck()

    def close(self) -> None:
        self.closed = True
        for job, _ in self.running.copy().values():
            if not job.has_returned:
                abandon_thread(job)
        while self.idle:
            self.idle -= 1
            self.orders.put(None)
