"""One served function: its slots, the jobs that wait for one, and the credit that it gives the broker. Only the link's loop uses it,
except that threads take jobs from `waiting` and read the fields that say whether they may.

1. A job that computes holds one of `concurrency` slots. A job that waits for another task may lend its slot, and gets one back before
   any new job starts.
2. `room - freed` is the credit that the broker has or has just spent. Both can be negative after a lent slot was taken back.
   The credit of an entry that `shares` is derived from `room` instead: see _sharing.py."""

from __future__ import annotations

import asyncio
import collections
import contextlib
import contextvars
import functools
from collections.abc import Callable
from typing import TYPE_CHECKING, Protocol

from .._job import Handler, is_async
from .._loop import Inbox, Loop, resolve, runs_on
from .._net._link import log
from .._net._wire import Table
from .._variables import separate_copy
from ._coroutines import Coroutines
from ._delivery import Delivery, rank
from ._threads import Threads

if TYPE_CHECKING:
    from .._batching import Batcher
    from .._policy import RetryPolicy
    from ._slots import Slots
    from ._turn import Turn
    from ._work import Worker

QUICK = 0.001  # seconds in the function up to which a job counts as quick
SCORE_MAX = 64  # a quick job adds 1 to the score of its entry, a slow one halves it
TRUSTED = 16  # the score from which Starts are left out
EXTRA_MAX = 512  # the largest automatic prefetch
EXTRA_CHECK = 0.1  # seconds between checks that it is still of use
EXTRA_GROWTH = 8  # the factor of each step. A step costs a SERVE, which is long in a worker with many functions
STALL = 10.0  # seconds after which a job that waits for tasks lends its slot although no cycle of waits is known
STALL_UNLIMITED = 1.0  # the same for any wait, where the concurrency is no limit that the application relies on
RESUME_MAX = 30.0  # seconds that a job waits to get a slot back


class _Automatic(int):
    pass


AUTOMATIC: int = _Automatic(0)  # the default `prefetch` of a registered function: 0, and more while its tasks are quick


class Runner(Protocol):
    """Runs the jobs of an entry outside the loop. It calls Worker.returned once for each job that it was given or has taken,
    after Delivery.handler_returned."""

    def has_room(self) -> bool:
        """False if a job could not start now although the entry has a free slot. Call Worker.begin when that changes."""

    def start(self, job: Delivery) -> None:
        """The job has a slot. If its Start has not been sent, the runner calls Worker.started when the job turns out to be slow."""

    def stop(self, job: Delivery) -> None:
        """The job was cancelled, or it is lost: its lease has ended, or its time limit has passed."""

    def hangs(self) -> bool:
        """True if a handler still runs after its time limit. An outage or a caller that gives up is no such sign. For any thread."""

    def leave(self) -> None:
        """The entry is being withdrawn. Handlers that cannot see `Entry.leaving` must learn it, to hand their tasks over between steps."""

    def close(self) -> None:
        """The entry was withdrawn."""


class Entry:
    """One thing that a client serves."""

    def __init__(self, declared: Table, handler: Handler, concurrency: int, window: int, loop: Loop, news: Inbox) -> None:
        self.declared = declared
        self.handler = handler
        self.free = concurrency
        self.room = window
        self.loop = loop
        self.variables = separate_copy(contextvars.copy_context())  # each job starts with its own copy of these
        self.id: int = declared["id"]
        self.code_version: int = declared.get("code_version", 0)
        self.concurrency = concurrency
        self.window = window
        self.prefetch = window - declared["capacity"]
        self.function: Entry = getattr(declared["service"], "function", self)  # of a queue's entry: the entry that runs its tasks
        self.slots: Slots | None = getattr(handler, "slots", None)  # those that it shares with other functions
        self.shares: bool
        self.shares = self.function.shares = bool(self.slots) or self.function is not self
        self.pool = self.counted = 0  # the pool in its last SERVE, and how much of `received` was taken from that pool's credit
        self.turn: Turn | None = None  # if one thread calls its handlers
        self.excludes: bool = getattr(handler, "excludes", True)  # False: its concurrency is only the size of the process pool
        self.make_runner: Callable[[Worker, Entry], Runner] | None = getattr(handler, "runner", None)
        if not self.make_runner and not (is_async(handler) and runs_on(loop)):
            self.make_runner = Coroutines if is_async(handler) else Threads
        self.runner: Runner | None = None  # made for the first job; coroutines on the link's loop have none
        self.defers_start = self.make_runner not in (None, Coroutines)
        self.waiting: collections.deque[Delivery] = collections.deque()
        self.news = news  # that it is taken, then that it has ended; or why not
        self.received = self.freed = 0
        self.taken = self.leaving = False
        self.declared_leaving = self.left = False  # a SERVE has said that it is leaving; the broker has answered, so no call can come
        self.stuck = self.halted = False  # a handler hangs; no task could start, so the entry takes none
        self.load = True
        self.retry: RetryPolicy | None = None
        self.batcher: Batcher | None = None
        self.serves_for: str = "" if self.function is self else self.function.declared["service"]
        self.score = self.finished = 0
        self.automatic = False  # the prefetch adapts to the function
        self.extra = 0  # its present size
        self.extra_check: asyncio.TimerHandle | None = None
        self.extra_grows = False  # with the next SERVE
        self.extra_ending = self.declared_ending = False  # the broker may still have that credit; the last SERVE takes it back
        self.uses: set[str] = set()  # the types and queues that its jobs have submitted to or called
        self.blocked: dict[Delivery, None] = {}  # jobs that wait for another task and still hold their slot
        self.lent = self.lent_by_calls = 0
        self.resuming: collections.deque[tuple[Delivery, asyncio.Future[None]]] = collections.deque()
        self.stall: asyncio.TimerHandle | None = None

    def add_credit(self, count: int) -> None:
        self.room += count
        self.freed += count

    def enqueue(self, jobs: list[Delivery]) -> None:
        """Adds the tasks of one delivery behind those with the same priority. Threads may take jobs from the front meanwhile."""
        if not self.waiting:
            return self.waiting.extend(jobs)

        passed = []
        place = rank(jobs[0])
        with contextlib.suppress(IndexError):
            while self.waiting and rank(self.waiting[-1]) > place:
                passed.append(self.waiting.pop())
        self.waiting.extend(jobs + passed[::-1])

    def enqueue_call(self, call: Delivery) -> None:
        """Adds it ahead of the tasks, because somebody waits for it, and behind earlier calls. Threads may take jobs meanwhile."""
        earlier = [place for place, job in enumerate(self.waiting.copy(), 1) if job.is_call]
        self.waiting.insert(max(earlier, default=0), call)

    def unstarted(self) -> list[Delivery]:
        """The jobs that wait for a slot or for a batch."""
        return [*self.waiting, *(self.batcher.waiting if self.batcher else ())]

    def count(self, took: float) -> None:
        self.finished += 1
        if took > QUICK:
            self.score //= 2
        elif self.score < SCORE_MAX:
            self.score += 1

    def may_batch(self) -> bool:
        """True if a slot can go on to the next plain job without a Start for it and without a turn of the loop."""
        return self.score >= TRUSTED and self.free >= 0 and not self.resuming and not self.leaving


class Prefetch:
    """The automatic prefetch. It grows while a quick function uses up its credit, and is given back as soon as the function is slow.

    It changes only with a SERVE, which tells the broker its size. The broker then keeps at-most-once tasks out of it."""

    def __init__(self, worker: Worker) -> None:
        self.worker = worker
        self.loop = worker.link.loop

    def delivered(self, entry: Entry, last: Delivery) -> None:
        entry.freed = min(entry.freed, entry.room)  # tasks that came on withdrawn credit must not earn new credit
        if entry.extra_ending:
            return

        may_grow = last.is_plain and entry.score == SCORE_MAX and entry.extra < EXTRA_MAX and self.worker.registrations.broker_isolates()
        if may_grow and self.is_spent(entry):
            entry.extra_grows = True
            self.worker.registrations.declare()
        if not entry.extra_check and (entry.extra or entry.extra_grows or entry.room < 0):
            entry.finished = 0
            entry.extra_check = self.loop.call_later(EXTRA_CHECK, self.check, entry)

    def resize(self, entry: Entry) -> None:
        """Right before a SERVE, which after a reconnect may go to an older broker."""
        size = min(max(EXTRA_GROWTH * entry.extra, 1), EXTRA_MAX) if entry.extra_grows else entry.extra
        if not self.worker.registrations.broker_isolates():
            size = 0

        entry.add_credit(size - entry.extra)
        entry.extra = size
        entry.extra_grows = False

    def is_spent(self, entry: Entry) -> bool:
        return self.worker.registrations.sharing.is_spent(entry) if entry.shares else entry.room <= entry.freed

    def check(self, entry: Entry) -> None:
        finished = entry.finished
        entry.finished = 0
        entry.extra_check = None
        if finished > len(entry.waiting) and entry.score >= TRUSTED:
            if entry.extra or entry.waiting:
                entry.extra_check = self.loop.call_later(EXTRA_CHECK, self.check, entry)
            return
        self.end(entry)
        self.give_back(list(entry.waiting))

    def end(self, entry: Entry) -> None:
        if entry.extra_check:
            entry.extra_check.cancel()
        entry.add_credit(-entry.extra)
        entry.extra = 0
        entry.extra_check = None
        entry.extra_grows = False
        entry.extra_ending = True
        self.worker.registrations.declare()

    def give_back(self, jobs: list[Delivery]) -> None:
        for job in jobs:
            if job.task and self.worker.dequeue(job):
                self.worker.release(job)

    def withdrawn(self, entry: Entry) -> None:
        """No more prefetched tasks can arrive, so those that have come meanwhile go back too."""
        entry.extra_ending = entry.declared_ending = False
        waiting = list(entry.waiting)
        self.give_back(waiting[max(len(waiting) + entry.room, 0):])

        if entry.room < 0 and entry.waiting:
            entry.finished = 0
            entry.extra_check = self.loop.call_later(EXTRA_CHECK, self.check, entry)


class Lending:
    """Keeps jobs that wait for other tasks from blocking the tasks they wait for.

    Lending admits one more task, which breaks the exclusion of `concurrency` and can drain a whole queue into the worker. So a slot is
    lent at once only if the wait leads back to the entry, directly or through other entries of this worker. A cycle through another
    process is invisible. One of calls ends by their timeout; for tasks, a slot is lent when all have been blocked for a long time."""

    def __init__(self, worker: Worker) -> None:
        self.worker = worker
        self.loop = worker.link.loop

    def in_cycle(self, entry: Entry, callee: str) -> bool:
        """A wait for tasks does not know their types, so it stands for all that the entry uses."""
        reached = {callee} if callee else set(entry.uses)
        others = list(self.worker.registrations.entries.values())
        while found := [other for other in others if other.declared["service"] in reached]:
            if entry in found:
                return True
            others = [other for other in others if other not in found]
            reached.update(*(other.uses for other in found))
        return False

    def uses(self, entry: Entry, service: str) -> None:
        if service not in entry.uses and len(entry.uses) < 1024:
            entry.uses.add(service)
            for other in list(self.worker.registrations.entries.values()):
                self.review(other)

    def begins(self, job: Delivery, callee: str) -> None:
        job.waits = {**job.waits, callee: job.waits.get(callee, 0) + 1}
        if job.holds_slot and job.pin():
            self.worker.started(job)
            job.entry.blocked[job] = None
            self.worker.link.touch()  # other functions may use its process slot now
            self.review(job.entry, job)

    def review(self, entry: Entry, only: Delivery | None = None) -> None:
        in_cycle = functools.cache(functools.partial(self.in_cycle, entry))
        for job in [only] if only else list(entry.blocked):
            if job in entry.blocked and any(in_cycle(callee) for callee in job.waits):
                self.lend(job)
        self.watch(entry)

    def stalling(self, entry: Entry) -> Delivery | None:
        """If all slots are blocked, the job that would lend its slot."""
        if len(entry.blocked) < entry.concurrency:
            return None
        return next((job for job in reversed(entry.blocked) if "" in job.waits or not entry.excludes), None)

    def watch(self, entry: Entry) -> None:
        if not entry.stall and self.stalling(entry):
            entry.stall = self.loop.call_later((STALL if entry.excludes else STALL_UNLIMITED) * (1 + entry.lent / 4), self.stalled, entry)

    def stalled(self, entry: Entry) -> None:
        entry.stall = None
        if job := self.stalling(entry):
            if entry.excludes and not entry.lent:
                log.warning("%s: all its slots (concurrency=%d) have waited for other tasks for %g s. Those may need this function, so "
                            "it takes one more task or call during the wait. To avoid this, use a chain or a group instead of waiting",
                            job.type, entry.concurrency, STALL)
            self.lend(job)

    def lend(self, job: Delivery) -> None:
        entry = job.entry
        del entry.blocked[job]
        job.lend_slot()
        entry.add_credit(1)
        if not job.task:  # the broker limits the calls in progress to the declared capacity
            entry.lent_by_calls += 1
            self.worker.registrations.declare()
        self.worker.link.touch()
        self.worker.begin(entry)

    async def ends(self, job: Delivery, callee: str) -> None:
        if not self.count_down(job, callee):
            return
        entry = job.entry
        if entry.free <= 0:
            entry.resuming.append((job, turn := self.loop.create_future()))
            timer = self.loop.call_later(RESUME_MAX, resolve, turn)
            try:
                await turn
                if job.has_lent_slot:  # the job in the slot may need a lock that this one holds
                    log.warning("%s: task %d has waited %d s for a slot after its own wait ended; it continues beyond the concurrency",
                                job.type, job.task, RESUME_MAX)
            finally:
                timer.cancel()
                self.take_back(job)
        self.take_back(job)

    def ends_at_once(self, job: Delivery, callee: str) -> None:
        if self.count_down(job, callee):
            self.take_back(job)

    def count_down(self, job: Delivery, callee: str) -> bool:
        """Counts the end of one wait. Returns true if it was the job's last, and the job needs a slot."""
        entry = job.entry
        job.waits = {name: left for name, count in job.waits.items() if (left := count - (name == callee))}
        if not job.waits:
            entry.blocked.pop(job, None)
            self.worker.link.touch()
        if entry.stall:
            entry.stall.cancel()
            entry.stall = None
            self.watch(entry)
        return job.has_lent_slot and not job.waits

    def take_back(self, job: Delivery) -> None:
        if job.has_lent_slot:
            entry = job.entry
            job.take_slot_back()
            entry.add_credit(-1)
            entry.lent_by_calls -= not job.task
            if not job.task or entry.room > entry.freed < 0:  # the broker still counts on the lent slot
                self.worker.registrations.declare()
            if job.waits:
                entry.blocked[job] = None
                self.loop.call_soon(self.review, entry)

    def resume(self, entry: Entry) -> None:
        while entry.free > 0 and entry.resuming:
            job, turn = entry.resuming.popleft()
            self.take_back(job)
            resolve(turn)

    def forget(self, job: Delivery) -> None:
        """The job has ended or was abandoned, possibly with a wait still open."""
        job.entry.blocked.pop(job, None)
        self.take_back(job)
        job.entry.blocked.pop(job, None)
