"""The child processes of a worker: how many there are, and which one gets a job. Everything here runs on the link's loop.

1. At most `size` plain functions compute at a time, each in an exclusive child. Coroutines run in at most `size` shared children.
2. `size` children are kept. More are started while some wait for other tasks or run coroutines, and are dismissed when they are idle.
3. With `max_waiting` extra exclusive children, further plain jobs get threads in shared ones. So waiting never deadlocks the pool.
4. A job leaves its entry's line only when a child can run it, in the order of priority and then arrival.
5. No child starts while more than `size` are exiting, so children that are slow to exit do not pile up."""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import Callable
from typing import Any, cast

from .._net._link import log
from .._worker._delivery import Delivery, rank
from .._worker._entry import Entry
from .._worker._slots import Slots
from .._worker._turn import Turn
from .._worker._work import Worker
from ._child import EXIT_MIN, Child
from ._pipes import BATCH_MAX
from ._targets import StartError

EXTRA_IDLE = 10.0  # seconds after which an idle child beyond `size` is dismissed
BACKOFF_MIN = 0.25  # seconds between starts that fail
BACKOFF_MAX = 15.0
GIVE_UP = 60.0  # seconds without any child, after which the worker ends
SUSPECTS_MAX = 4096
BATCH_PAYLOAD = 16 << 10  # bytes. Copying larger ones to a child that may not run them costs more than a round trip


class Lane:
    """The Runner of one function."""

    def __init__(self, pool: Pool, asynchronous: bool, worker: Worker, entry: Entry) -> None:
        self.pool = pool
        self.asynchronous = asynchronous
        self.worker = worker
        self.entry = entry
        entry.turn = pool.turn if asynchronous else None

    def has_room(self) -> bool:
        return self.pool.admits(self)

    def start(self, job: Delivery) -> None:
        pool = self.pool
        is_only_job = not (pool.touched or pool.backlog or pool.hungry or self.entry.waiting or self.asynchronous)
        pool.promised.discard(job)
        if is_only_job and not pool.overflows() and (child := pool.last_idle()):  # there is nothing to balance, and no job to offer with it
            child.offer([job], False)
            pool.slots.touch_if_shared()
        else:
            pool.backlog[job] = None
            pool.touch()

    def stop(self, job: Delivery) -> None:
        for child in self.pool.children:
            child.stop(job)
        self.pool.touch()

    def stop_member(self, member: Delivery, batch: Delivery) -> None:
        for child in self.pool.children:
            child.stop_member(member, batch)

    def hangs(self) -> bool:
        return False  # its process would be killed

    def leave(self) -> None:
        self.pool.leave(self.entry.declared["service"])

    def close(self) -> None:
        self.pool.hungry.pop(self, None)
        for child in self.pool.children:
            child.give_up(self.entry)


def _is_asynchronous(job: Delivery) -> bool:
    return isinstance(lane := job.entry.runner, Lane) and lane.asynchronous


class Pool:
    def __init__(self, loop: asyncio.AbstractEventLoop, options: dict[str, Any], services: list[str], grace: float) -> None:
        self.loop = loop
        self.options = options
        self.services = services
        self.grace = max(grace, EXIT_MIN)
        self.size: int = options["processes"]
        self.exclusive_max: int = self.size + options["max_waiting"]
        self.children: list[Child] = []
        self.promised: set[Delivery] = set()  # plain jobs that were admitted, until their lane gets them
        self.backlog: dict[Delivery, None] = {}  # jobs that hold a slot and are in no child
        self.hungry: dict[Lane, None] = {}  # lanes that were refused
        self.slots = Slots(loop, self.size, self.usable)
        self.turn = Turn(loop, self.probe)
        self.answer: Callable[[], None] | None = None  # of the open probe
        self.suspects: dict[int, None] = {}  # tasks that were in a shared child when it died
        self.reserved: dict[str, bool] = {}
        self.leaving: set[str] = set()  # the services that are being withdrawn
        self.touched = self.closing = self.serving = False
        self.backoff = self.failed_at = self.usable_at = 0.0
        self.failure: StartError | None = None  # why it cannot go on

    # ---- room

    def touch(self) -> None:
        if not self.touched:
            self.touched = True
            self.loop.call_soon(self.balance)

    def usable(self) -> int:
        """The children that run a job or could run one. A child that is starting or leaving does not count."""
        return len([child for child in self.children if not child.killed and (child.jobs or (child.usable and child.capacity > 0))])

    def idle(self) -> list[Child]:
        return [child for child in self.children
                if not child.jobs and child.usable and child.accepting and child.capacity > 0 and not child.is_logging]

    def last_idle(self) -> Child | None:
        """The child that became idle last. It gets the next job, so that extra children stay idle."""
        last = None
        for child in self.idle():
            if not last or child.idle_since > last.idle_since:
                last = child
        return last

    def shared(self) -> list[Child]:
        return [child for child in self.children if child.jobs and child.shared and child.usable and child.capacity > 0]

    def overflows(self) -> bool:
        most = self.exclusive_max
        return len(self.children) >= most and sum(bool(child.jobs) and not child.shared for child in self.children) >= most

    def hosts(self) -> list[Child]:
        """The children that can take a shared batch now."""
        shared = self.shared()
        return self.idle()[len(self.promised) * (not self.overflows()):][:max(self.size - len(shared), 0)] + [
            child for child in shared if child.accepting]

    def has_spare(self) -> bool:
        return bool(self.hosts())

    def probe(self, answer: Callable[[], None]) -> None:
        """Each shared child stops being a host until its loop has run. `balance` answers as soon as there is a host."""
        self.answer = answer
        for child in self.shared():
            child.probe()
        self.touch()

    def room_to_share(self) -> bool:
        shared = self.shared()
        if self.hosts() or any(child.offered for child in shared):
            return True
        if len(shared) < self.size:
            self.grow()
        return False

    def computing(self) -> int:
        """The plain jobs that run and do not wait for another task."""
        count = 0
        for child in self.children:
            count += child.is_logging and not child.retiring
            for job in child.jobs.values():
                count += not (job.waits or job.has_lent_slot or _is_asynchronous(job))
                if not child.shared:  # its other jobs have not started
                    break
        return count

    def room_to_compute(self) -> bool:
        coming = 0
        if self.promised or self.backlog:
            self.promised = {job for job in self.promised if not job.has_returned}
            coming = len(self.promised) + sum(not _is_asynchronous(job) for job in self.backlog)

        if self.computing() + coming >= self.size:
            return False
        if self.overflows():
            return self.room_to_share()
        if len(self.idle()) > coming:
            return True
        self.grow()
        return False

    def next_job(self, besides: Entry | None = None) -> Delivery | None:
        """The first of the plain jobs that wait only for a child."""
        if not self.hungry:
            return None
        entries = (lane.entry for lane in self.hungry if not lane.asynchronous and lane.entry is not besides)
        jobs = [entry.waiting[0] for entry in entries if entry.waiting and entry.free > 0]
        return min(jobs, key=rank) if jobs else None

    def admits(self, lane: Lane) -> bool:
        if lane.asynchronous:
            room = self.room_to_share()
        else:
            is_next = not (rival := self.next_job(lane.entry)) or rank(lane.entry.waiting[0]) < rank(rival)
            if room := is_next and self.room_to_compute():
                self.promised.add(lane.entry.waiting[0])
        if not room:
            self.hungry[lane] = None
        return room

    # ---- jobs

    def jobs_ended(self, child: Child) -> None:
        is_awaited = self.backlog or self.hungry or self.answer
        if is_awaited or child.retiring or child.capacity <= 0:
            self.touch()
        else:
            self.slots.touch_if_shared()

    def balance(self) -> None:
        """After any change: replaces children, and fills those that are free."""
        self.touched = False
        for child in self.children:
            if not child.jobs and not child.killed and (child.retiring or child.capacity <= 0) and 0 not in child.deadlines:
                child.dismiss(self.grace)
        while sum(not child.retiring for child in self.children) < self.size and self.spawn():
            pass
        self.dispatch()
        for lane in [lane for lane in self.hungry if lane.asynchronous or not lane.entry.waiting or lane.entry.free <= 0]:
            del self.hungry[lane]
            lane.worker.begin(lane.entry)
        while (job := self.next_job()) and self.room_to_compute():
            del self.hungry[cast(Lane, job.entry.runner)]
            job.worker.begin(job.entry)

        if self.answer and self.room_to_share() and self.hosts():
            answer = self.answer
            self.answer = None
            answer()
        self.slots.review()

    def dispatch(self) -> None:
        together = []
        for job in list(self.backlog):
            if job.cancelled:
                del self.backlog[job]
                job.worker.turn_away(job)
            elif job.task not in self.suspects if _is_asynchronous(job) else self.overflows():
                together.append(job)
            elif self.overflows():  # a suspect coroutine waits for a child of its own
                continue
            elif child := self.last_idle():
                del self.backlog[job]
                most = min(BATCH_MAX, child.capacity, len(job.entry.waiting) // self.size + 2) - 1
                alone = _is_asynchronous(job) or len(job.payload) > BATCH_PAYLOAD
                child.offer([job, *([] if alone else job.worker.take(job.entry, most, self.next_job(job.entry)))], shared=False)
            else:
                self.grow()
        if together:
            self.share(together)

    def share(self, jobs: list[Delivery]) -> None:
        batches: dict[Child, list[Delivery]] = {child: [] for child in self.hosts()}
        for job in jobs:
            if not (open := [child for child, batch in batches.items() if len(batch) < min(BATCH_MAX, child.capacity)]):
                self.room_to_share()
                break
            batches[min(open, key=lambda child: len(child.jobs) + len(batches[child]))].append(job)
            del self.backlog[job]
        for child, batch in batches.items():
            if batch:
                child.offer(batch, shared=True)

    def take_back(self, jobs: list[Delivery]) -> None:
        """Jobs that a child has not started."""
        if jobs:
            self.backlog = {**{job: None for job in jobs if job.holds_slot}, **self.backlog}
            jobs[0].worker.give_back([job for job in jobs if not job.holds_slot])
            self.touch()

    def suspect(self, task: int) -> None:
        self.suspects[task] = None
        if len(self.suspects) > SUSPECTS_MAX:
            del self.suspects[next(iter(self.suspects))]

    def reserve(self, service: str, reserved: bool) -> None:
        self.reserved[service] = reserved
        for child in self.children:
            child.control.send("reserve", service, reserved)

    def leave(self, service: str) -> None:
        self.leaving.add(service)
        for child in self.children:
            child.control.send("leave", service)

    # ---- processes

    def spawn(self) -> bool:
        if self.closing or self.failure or self.loop.time() < self.failed_at + self.backoff:
            return False
        if sum(0 in child.deadlines for child in self.children) > self.size:
            return False
        try:
            self.children.append(child := Child(self))
        except Exception as error:
            self.failed(f"a child process could not start: {error}")
            return False
        for service, reserved in self.reserved.items():
            child.control.send("reserve", service, reserved)
        for service in self.leaving:
            child.control.send("leave", service)
        return True

    def grow(self) -> None:
        """A child that is starting or logging a failure will be free soon."""
        if all(child.ready and not child.is_logging for child in self.children):
            self.spawn()

    def left(self, child: Child) -> None:
        self.children.remove(child)
        if child.problem and not self.closing:
            self.failed(child.problem)
        self.touch()

    def failed(self, problem: str) -> None:
        now = self.loop.time()
        if not self.serving or now - self.usable_at > GIVE_UP:
            self.failure = self.failure or StartError(problem)
            return
        self.backoff = min(2 * self.backoff, BACKOFF_MAX) if self.backoff and now - self.failed_at < 2 * BACKOFF_MAX else BACKOFF_MIN
        self.failed_at = now
        log.error("%s\nStarting another in %g s", problem, self.backoff)

    def reap_orphans(self) -> None:
        """Process 1 of a container inherits what the children leave behind."""
        with contextlib.suppress(ChildProcessError):
            while (ended := os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT)) and all(
                    ended.si_pid != child.process.pid for child in self.children):
                os.waitpid(ended.si_pid, 0)

    async def start(self) -> None:
        """Returns when all children have run their start hooks."""
        self.touch()
        while not self.failure and sum(child.ready for child in self.children) < self.size:
            await asyncio.sleep(0.01)
        if self.failure:
            raise self.failure
        self.serving = True
        self.usable_at = self.loop.time()

    async def watch(self) -> None:
        """Runs until it is cancelled. Raises StartError if no child could be started for GIVE_UP seconds."""
        while not self.failure:
            await asyncio.sleep(BACKOFF_MIN)
            if any(child.ready for child in self.children):
                self.usable_at = self.loop.time()
            for child in self.idle()[:max(sum(child.usable for child in self.children) - self.size, 0)]:
                child.retiring = self.loop.time() - child.idle_since > EXTRA_IDLE
            if os.getpid() == 1:
                self.reap_orphans()
            self.touch()
        raise self.failure

    async def close(self, grace: float) -> None:
        """After the entries are withdrawn, so the jobs that still run have been given back to the broker."""
        self.closing = True
        for child in self.children:
            if child.ready or child.problem:
                child.dismiss(max(grace, EXIT_MIN))
            else:
                child.kill()
        while self.children:
            await asyncio.sleep(0.005)
