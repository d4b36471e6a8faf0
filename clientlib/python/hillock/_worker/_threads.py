"""Runs the plain functions of an entry in threads.

1. A thread whose job was quick takes the next plain job itself. The loop collects their results in batches, at least every TICK.
2. A thread does not go on by itself after a job that the loop has pinned, as it does to send its Start. So the result of a started job
   has left before the next job runs in that thread, and a crash there is not counted against it.
3. A thread that still runs a lost job after STUCK seconds is abandoned: its slot goes to a new thread."""

from __future__ import annotations

import asyncio
import collections
import contextlib
import threading
import time
import types
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from .._failure import Failed, failure_of
from .._job import Context, Handler
from .._loop import block, tell
from .._loops._alarm import Alarm
from .._loops._green import for_functions, patched
from .._net._link import log
from .._waits import RUNNING, interrupt_waits
from ..errors import Timeout
from ._leftovers import abandon_thread
from ._stacks import stack_of

if TYPE_CHECKING:
    from ._entry import Entry
    from ._work import Worker

TICK = 0.002  # seconds
STUCK = 1.0  # seconds
GIVE_UP = 60.0  # seconds for which all slots may be stuck
ABANDONED_MAX = 32  # threads of one entry, or its concurrency if that is larger


def run_handler(handler: Handler, job: Context) -> Any:
    try:
        job.check()
        if not isinstance(out := handler(job), types.GeneratorType):
            return out
        with contextlib.closing(out):
            for item in out:
                block(job._worker.link.loop, job._worker.emit(job, item))
    except BaseException as error:  # unwrapped, some would end the loop, never reach it, or be false
        raise Failed(failure_of(error), error) from None


class Threads:
    """Daemon threads: unlike those of concurrent.futures, one that hangs does not keep the process from ending."""

    def __init__(self, worker: Worker, entry: Entry) -> None:
        self.worker, self.entry, self.loop = worker, entry, worker.link.loop
        self.orders, self.spawn = for_functions(self.loop)
        self.done: collections.deque[tuple[Context, Any, BaseException | None]] = collections.deque()
        self.running: dict[int, tuple[Context, float]] = {}  # by thread: its job, and since when
        self.idle = self.busy = 0
        self.woken = self.closed = False
        self.ticking = Alarm(self.loop, self.tick)
        self.abandoned: set[Context] = set()
        self.stuck: dict[Context, None] = {}  # beyond the limit of abandoned threads: they keep their slots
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

    def work_off(self, job: Context | None) -> bool:
        if not job:
            return False
        entry, me, clock, began = self.entry, threading.get_ident(), time.perf_counter, time.perf_counter()
        if entry.turn and job in entry.turn.starting:
            tell(self.loop, entry.turn.called, job)
        while job:
            self.running[me] = job, began
            RUNNING.set(job)
            try:
                result: tuple[Context, Any, BaseException | None] = job, run_handler(entry.handler, job), None
            except BaseException as error:
                result = job, None, error
            job._ended = job._done = True  # before _pinned is read; Worker.pin does the two in the opposite order
            ended = clock()
            job._took, began = ended - began, ended
            may_go_on = entry.waiting and not job._pinned and type(result[1]) is bytes
            if following := self.worker.take_one(entry) if may_go_on else None:
                job._slot, following._slot, job._chained = False, True, True
            else:
                del self.running[me]
                RUNNING.set(None)
            self.done.append(result)
            job = following
        del result  # an exception in it refers to this frame
        return True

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
        return bool(self.stuck) or any(job._overdue for job in self.abandoned.copy())

    def start(self, job: Context) -> None:
        if self.idle:
            self.idle -= 1
        else:
            try:
                self.spawn(self.work, job.type)
            except RuntimeError as error:
                return self.worker.returned(job, None, error)
        self.busy += 1
        self.orders.put(job)
        if not job._pinned and not self.ticking.is_set:
            self.ticking.set(TICK)

    def collect(self) -> None:
        self.woken = False
        for _ in range(len(self.done)):
            job, out, error = self.done.popleft()
            if not job._chained:
                self.busy -= 1
                if self.closed or self.idle > self.entry.concurrency:
                    self.orders.put(None)
                else:
                    self.idle += 1
            if job._lost:
                self.came_back(job)
            self.worker.returned(job, out, error)
        if not self.busy:
            self.ticking.clear()

    def tick(self) -> None:
        self.collect()
        now, pinned = time.perf_counter(), 0
        for job, began in self.running.copy().values():
            if now - began > TICK / 2:
                self.worker.started(job)
            pinned += job._pinned and not job._done
        if self.busy > pinned or self.done:
            self.ticking.set(TICK)

    def stop(self, job: Context) -> None:
        if job._cancel_running:
            interrupt_waits(job)
        if job._lost and self.worker.pin(job) and not self.closed:
            self.loop.call_later(STUCK, self.abandon, job)

    def abandon(self, job: Context) -> None:
        if job._done or self.closed:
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
        entry, state = self.entry, (bool(self.abandoned), len(self.stuck) >= self.entry.concurrency)
        if (entry.stuck, entry.halted) == state:
            return
        entry.stuck, entry.halted = state
        self.worker.declare()
        if self.giving_up:
            self.giving_up.cancel()
        if entry.halted:
            self.worker.release_waiting(entry)
            error = Timeout(f"{entry.declared['service']}: all its threads have been stuck for {GIVE_UP:g} s")
            self.giving_up = self.loop.call_later(GIVE_UP, self.worker.drop, entry, error)

    def came_back(self, job: Context) -> None:
        self.stuck.pop(job, None)
        if job in self.abandoned:
            self.abandoned.remove(job)
            if self.stuck:
                self.abandon(self.stuck.popitem()[0])
        self.show_stuck()

    def close(self) -> None:
        self.closed = True
        for job, _ in self.running.copy().values():
            if not job._done:
                abandon_thread(job)
        while self.idle:
            self.idle -= 1
            self.orders.put(None)
