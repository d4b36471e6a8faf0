"""The supervisor's side of one child process: the jobs that it has, its reports, and what its death means for those jobs.

1. A child is exclusive (its jobs run one after another, in one slot) or shared (they run together), until it has no job again.
2. An offer is settled after SETTLE seconds: unstarted jobs are taken back, and Start is reported for those that run.
3. A crash counts against a task only if no other job was running in the process. Otherwise all are put back, and each runs alone next."""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import Coroutine
from typing import TYPE_CHECKING, Any

from .._failure import Failed, Failure
from .._job import describe
from .._loop import tell
from .._loops._green import native_close, spawn
from .._net._link import log
from .._worker._delivery import Delivery
from .._worker._leftovers import log_outlasted
from ..errors import Cancelled, Error, Internal
from ._exceptions import PATIENCE, KeptByChild
from ._pipes import Sender, Tickets, pack_job, take_messages
from ._resources import resident_bytes
from ._spawn import Spawned, describe_exit

if TYPE_CHECKING:
    from .._worker._entry import Entry
    from ._pool import Pool

SETTLE = 0.004  # seconds
LOST_GRACE = 1.0  # seconds for a task that is past its time limit, or has lost its lease, to return by itself
RETURN_GRACE = 0.1  # seconds for a job that is cancelled at the end of the grace period to return, before the stop hooks run beside it
EXIT_MIN = 1.5  # seconds that a child gets for its stop hooks, even if the grace period is over


class Child:
    def __init__(self, pool: Pool) -> None:
        self.pool = pool
        self.loop: asyncio.AbstractEventLoop = pool.loop
        self.buffer = bytearray()
        self.jobs: dict[int, Delivery] = {}  # by ticket, oldest first
        self.ready = self.retiring = self.shared = self.killed = self.quitting = self.is_dismissed = False
        self.offered = 0  # jobs of the offer that is not settled yet
        self.accepting = True  # shared: it has read the last offer, so its loop is not blocked
        self.last_ticket = self.finished = 0
        self.capacity: int = pool.options["max_tasks"] or 1 << 62  # how many more jobs it may get before it is replaced
        self.idle_since = self.loop.time()
        self.problem = ""
        self.settling: asyncio.TimerHandle | None = None
        self.deadlines: dict[int, asyncio.TimerHandle] = {}  # by ticket, or 0 for its exit: when it is killed
        self.exceptions = KeptByChild(self)
        self.answers: set[asyncio.Task[None]] = set()
        with contextlib.ExitStack() as self.pipes, contextlib.ExitStack() as theirs:
            self.tickets = self.pipes.enter_context(contextlib.closing(Tickets()))
            self.orders: Sender = self.pipes.enter_context(contextlib.closing(Sender(self.loop, theirs)))
            self.control: Sender = self.pipes.enter_context(contextlib.closing(Sender(self.loop, theirs)))
            self.reports, writer = os.pipe()
            self.pipes.callback(native_close, self.reports)
            theirs.callback(native_close, writer)
            ends = [self.orders.theirs, self.control.theirs, writer, self.tickets.reader]
            inherited = [*ends, pool.options["reload_pipe"]] if "reload_pipe" in pool.options else ends
            self.process = Spawned("_executor", [pool.options, pool.services, ends], inherited)
            self.pipes.callback(self.process.kill_all)
            spawn(lambda: tell(self.loop, self.exited, self.process.wait()), "hillock child")
            self.pipes = self.pipes.pop_all()
        os.set_blocking(self.reports, False)
        self.loop.add_reader(self.reports, self.read)

    @property
    def usable(self) -> bool:
        return self.ready and not self.retiring

    @property
    def is_logging(self) -> bool:
        """True while its main thread has the exception of a job that has ended, and can start no other."""
        return bool(self.exceptions.lines) and not (self.jobs or self.shared)

    # ---- offers

    def offer(self, jobs: list[Delivery], shared: bool) -> None:
        self.offered = len(jobs)
        self.shared = shared
        self.accepting = not shared
        self.capacity -= len(jobs)
        tickets = []
        orders = []
        for job in jobs:
            ticket = self.last_ticket = self.last_ticket + 1
            self.jobs[ticket] = job
            tickets.append(ticket)
            orders.append((ticket, job.entry.declared["service"], pack_job(job)))

        self.tickets.issue(tickets)
        self.orders.send(shared, orders)
        self.review_later()

    def review_later(self) -> None:
        if self.settling:
            self.settling.cancel()
        self.settling = self.loop.call_later(SETTLE, self.review)

    def probe(self) -> None:
        """An empty offer, which the child accepts once its loop has run."""
        if self.accepting:
            self.accepting = False
            self.orders.send(True, [])

    def review(self) -> None:
        """A child that has not begun keeps the offer, which may be large, unless its loop is busy and another process is free."""
        if self.offered and self.tickets.unclaimed() == self.offered and not (len(self.jobs) > self.offered and self.pool.has_spare()):
            self.review_later()
        else:
            self.settle()

    def settle(self) -> None:
        if not self.offered:
            return
        first = self.last_ticket - self.offered + 1
        self.offered = 0
        if self.settling:
            self.settling.cancel()
        if not self.jobs:  # all have ended
            return

        unstarted = [self.jobs.pop(ticket) for ticket in self.tickets.revoke()]
        self.capacity += len(unstarted)
        started = [self.jobs[ticket] for ticket in range(first, self.last_ticket + 1) if ticket in self.jobs]
        for job in started if self.shared else started[-1:]:
            job.worker.started(job)
            self.pool.turn.called(job)
        self.pool.take_back(unstarted)

    # ---- reports

    def read(self) -> bool:
        """True if there may be more."""
        try:
            data = os.read(self.reports, 1 << 16)
        except BlockingIOError:
            return False
        if not data:
            self.loop.remove_reader(self.reports)
        self.buffer += data

        worker = self.jobs[self.last_ticket].worker if self.last_ticket in self.jobs else None
        if worker and len(worker.jobs) == 1:  # no other result could share a frame with this one
            worker.link.flush_after(self.take_reports)
        else:
            self.take_reports()
        return bool(data)

    def take_reports(self) -> None:
        finished = self.finished
        for verb, *arguments in take_messages(self.buffer):
            HANDLERS[verb](self, *arguments)

        if self.finished != finished:
            self.idle_since = self.loop.time()
            if not self.jobs and not self.shared:
                self.settle()
            self.pool.jobs_ended(self)

    def on_ready(self) -> None:
        self.ready = True
        self.idle_since = self.loop.time()
        self.pool.touch()

    def on_broken(self, problem: str) -> None:
        self.problem = problem

    def on_accepted(self) -> None:
        self.settle()
        self.accepting = True
        self.pool.touch()

    def on_keeps(self, ticket: int, places: list[int | None]) -> None:
        for place in places:
            self.exceptions.add(self.jobs[ticket], ticket, place)

    def on_logged(self, ticket: int, place: int | None) -> None:
        self.exceptions.remove((ticket, place))

    def on_done(self, ticket: int, took: float, out: Any, failure: Failure | None) -> None:
        job = self.jobs.pop(ticket)
        self.finished += 1
        if self.deadlines and ticket in self.deadlines:
            self.deadlines.pop(ticket).cancel()
        if not self.shared and job.holds_slot and self.jobs:
            job.entry.blocked.pop(job, None)  # a wait that it has left open has no slot to lend any more
            job.pass_slot_to(next(iter(self.jobs.values())))
        if self.pool.options["max_memory"] and not self.retiring and (self.shared or not self.jobs):
            self.check_memory()
        job.took = took
        job.handler_returned()
        job.worker.returned(job, out, None if failure is None else Failed(failure))

    def running(self, ticket: int) -> Delivery | None:
        """None if the job has ended: a thread that it has left behind may still use its Context."""
        if job := self.jobs.get(ticket):
            job.worker.started(job)
        return job

    def on_say(self, ticket: int, verb: str, text: str, more: dict[str, int], place: int | None) -> None:
        if job := self.running(ticket):
            (job if place is None else job.batch[place]).say(verb, text, **more)

    def on_extend(self, ticket: int, limit_ms: int, place: int | None) -> None:
        if job := self.running(ticket):
            (job if place is None else job.batch[place]).extend(limit_ms)

    def on_steps(self, ticket: int) -> None:
        if job := self.jobs.get(ticket):
            job.begin_steps()

    def on_stop(self, ticket: int, lost: bool) -> None:
        if job := self.jobs.get(ticket):
            job.stop(lost)

    def on_uses(self, ticket: int, service: str) -> None:
        if job := self.jobs.get(ticket):
            job.uses(service)

    def on_wait(self, ticket: int, callee: str) -> None:
        if job := self.running(ticket):
            if not self.shared:
                self.settle()
            job.wait_begins(callee)
            self.pool.touch()

    def on_resume(self, ticket: int, number: int, wait: tuple[str, bool]) -> None:
        job = self.jobs.get(ticket)
        self.answer(number, job.wait_ends(*wait) if job else asyncio.sleep(0))

    def on_item(self, ticket: int, number: int, item: bytes) -> None:
        job = self.running(ticket)
        self.answer(number, job.worker.emit(job, item) if job else asyncio.sleep(0))

    def answer(self, number: int, work: Coroutine[Any, Any, None]) -> None:
        def done(task: asyncio.Task[None]) -> None:
            self.answers.discard(task)
            error = Cancelled("the function was stopped") if task.cancelled() else task.exception()
            code, text = (error.code, error.text) if isinstance(error, Error) else (Internal.code if error else 0, str(error))
            self.control.send("answer", number, code, text)
        self.answers.add(task := self.loop.create_task(work))
        task.add_done_callback(done)

    # ---- stopping

    def claimed_ticket(self, job: Delivery) -> int:
        """0 if the child does not have the job. One that is only offered is taken back, as the child would ignore a message about it."""
        ticket = next((ticket for ticket, one in self.jobs.items() if one is job), 0)
        if ticket > self.last_ticket - self.offered:
            self.settle()
        return ticket if ticket in self.jobs else 0

    def stop(self, job: Delivery) -> None:
        """Tells the job to stop, if this child has it, and kills the process if it does not."""
        if ticket := self.claimed_ticket(job):
            self.control.send("cancel", ticket, job.is_overdue)
            if job.is_lost and job.task:
                self.kill_after(LOST_GRACE, ticket, f"{describe(job)} is still running past its time limit or the end of its lease")
            else:
                self.kill_after(self.pool.options["cancel_grace"], ticket, f"{describe(job)} is still running after it was cancelled")

    def stop_member(self, member: Delivery, batch: Delivery) -> None:
        if ticket := self.claimed_ticket(batch):
            self.control.send("cancel_member", ticket, batch.batch.index(member))

    def give_up(self, entry: Entry) -> None:
        """The entry's grace period is over, and its jobs have been cancelled."""
        for ticket in [ticket for ticket, job in self.jobs.items() if job.entry is entry and ticket in self.deadlines]:
            self.deadlines[ticket].cancel()
            self.deadlines[ticket] = self.loop.call_later(RETURN_GRACE, self.quit, self.jobs[ticket])

    def quit(self, job: Delivery) -> None:
        """Has the stop hooks run although the job does not return."""
        if self.killed:
            return
        log_outlasted(job, f"process {self.process.pid} runs its stop hooks, and is then killed")
        if not self.quitting:
            self.quitting = True
            self.settle()
            self.control.send("quit")
            if earlier := self.deadlines.pop(0, None):
                earlier.cancel()
            self.dismiss(EXIT_MIN)

    def on_stopped(self) -> None:
        """Its stop hooks have run. The job gets a moment more, as it may be cleaning up."""
        self.kill_after(LOST_GRACE / 2, 0, "")

    def kill_after(self, seconds: float, ticket: int, why: str) -> None:
        if earlier := self.deadlines.get(ticket):
            if earlier.when() <= self.loop.time() + seconds:
                return
            earlier.cancel()
        self.deadlines[ticket] = self.loop.call_later(seconds, self.kill, why)

    def kill(self, why: str = "") -> None:
        if why and not self.killed:
            log.warning("%s: killing process %d", why, self.process.pid)
        self.killed = self.retiring = True
        self.settle()
        self.process.kill_all()
        self.pool.touch()

    def check_memory(self) -> None:
        if (size := resident_bytes(self.process.pid)) > self.pool.options["max_memory"]:
            log.info("process %d uses %d MiB, which is over --max-memory; replacing it", self.process.pid, size >> 20)
            self.retiring = True

    def dismiss(self, grace: float) -> None:
        """Once its main thread has no job, it runs its stop hooks and exits."""
        self.retiring = True
        self.is_dismissed = True
        self.let_exit()
        self.exceptions.limit_wait(grace / 2)  # the rest is for its stop hooks
        if self.exceptions.lines:
            grace += PATIENCE
        self.kill_after(grace, 0, f"a child process has not exited after {grace:.3g} s (a slow stop hook, or code that holds the GIL)")

    def let_exit(self) -> None:
        """A dismissed child first logs its failures, because its stop hooks may close the error tracker."""
        if self.is_dismissed and not self.exceptions.lines:
            self.orders.close()

    def exited(self, status: int) -> None:
        self.killed |= self.quitting
        expected = self.killed or 0 in self.deadlines
        self.retiring = True
        self.process.kill_all()
        while self.read():
            pass
        self.settle()
        self.loop.remove_reader(self.reports)
        self.pipes.close()
        self.exceptions.child_exited()
        for timer in self.deadlines.values():
            timer.cancel()
        for task in self.answers:
            task.cancel()
        jobs = list(self.jobs.values())
        self.jobs = {}
        fate = f"process {self.process.pid} {describe_exit(status)}"
        if not self.ready and not expected:
            self.problem = "a child process could not start:" + (f"\n{self.problem}" if self.problem else f" {fate}")
        elif not jobs and not expected:
            self.problem = f"the idle child {fate}"
        elif len(jobs) > 1 and not self.killed:
            log.error("%s while it was running %d jobs. Each task is put back and runs alone next time", fate, len(jobs))
        self.pool.left(self)
        for job in jobs:
            guilty = len(jobs) == 1 and not self.killed
            if job.task and self.shared and not job.cancelled:
                self.pool.suspect(job.task)
            text = ("its child " + fate if guilty else "its child process was killed because another job in it was stuck" if self.killed
                    else f"its child {fate} while it was running {len(jobs)} jobs")
            job.worker.started(job)
            failure = Failure(Internal.code, text, put_back=not (guilty or job.at_most_once or not job.task))
            job.handler_returned()
            job.worker.returned(job, None, Cancelled("the function was stopped") if self.killed and job.cancelled else Failed(failure))


HANDLERS = {name.removeprefix("on_"): method for name, method in vars(Child).items() if name.startswith("on_")}  # by the verb of a report
