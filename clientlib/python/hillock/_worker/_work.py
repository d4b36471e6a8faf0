"""Runs a worker's jobs, from their delivery to their outcome. Sections 7 and 12. _registrations.py and _reports.py talk to the broker.

The Start of a task is written before its handler runs, so that a crash in it counts as an attempt. The exception is a plain task of a
function that has been quick: its Start is sent only if it runs for a few milliseconds. A task is plain only if the broker does not ask for
its Start first. Handlers that share a thread follow _turn.py."""

from __future__ import annotations

import asyncio
import contextvars
import functools
from collections.abc import Callable, Coroutine
from typing import TYPE_CHECKING, Any

from .._blobs import Payload
from .._failure import Failed, Failure
from .._job import Ref, enter, is_async
from .._loop import hop, start_task
from .._net import _wire
from .._net._link import Part
from .._net._wire import Table
from .._producer._keys import split_delivery
from .._tasks import FRAME_BYTES
from ..errors import Cancelled, Error, Internal, InvalidInput, Permanent, Timeout, error_of
from ._delivery import Delivery, rank
from ._entry import Entry as Entry
from ._entry import Lending, Prefetch, Runner
from ._failure_log import log_failure
from ._handlers import Unfinished, await_handler
from ._leftovers import abandon_coroutine
from ._limits import TimeLimits
from ._registrations import Registrations
from ._reports import AWAIT, VERBS, Reports
from ._retry import Failures
from ._turn import Turn

if TYPE_CHECKING:
    from ..client import Client

EXPIRED = _wire.ENUMS["ErrorCode"]["Expired"]
head_of = functools.lru_cache(256)(_wire.decode)


class Worker(Part):
    def __init__(self, client: Client) -> None:
        super().__init__(client._link)
        self.client = client
        self.blobs = client._blobs
        self.jobs: dict[Ref, Delivery] = {}
        # By service and by_queue: sees each delivery first, and returns the head to use, or None if it has dealt with the tasks.
        self.intakes: dict[tuple[str, bool], Callable[[Table, Table], Table | None]] = {}
        self.starting: dict[Ref, Delivery] = {}  # jobs that wait for the broker's answer, by the last Start that they need
        self.packing: set[Delivery] = set()  # jobs whose result or item is being stored
        self.turns: dict[object, Turn] = {}  # by the loop or thread that calls the handlers

        self.registrations = Registrations(self)
        self.reports = Reports(self)
        self.limits = TimeLimits(self)
        self.prefetch = Prefetch(self)
        self.lending = Lending(self)
        self.failures = Failures(self)
        self.link.handlers.update(refused_serve=self.registrations.refused_serve, on_reported=self.reports.on_reported,
                                  refused_report=self.reports.refused_report)

    # ---- the connection

    def up(self, moved: bool) -> None:
        if moved:
            self.reports.forget()
            for job in list(self.jobs.values()):
                self.stop(job, lost=True)

        self.registrations.up()
        self.reports.up()
        for job in self.jobs.values():
            if job.start_reported and job.task:
                self.reports.add(job.ref, "Start")
                self.limits.up(job)

    def down(self, error: Error) -> None:
        self.registrations.down()
        for job in list(self.jobs.values()):
            if self.link.over or not job.task:
                self.stop(job, lost=True)
        while self.starting:
            _, job = self.starting.popitem()
            self.turn_away(job) if job.cancelled else self.release(job)
        for entry in list(self.registrations.entries.values()) if self.link.over else ():
            self.registrations.drop(entry, error)

    def flush(self) -> None:
        self.registrations.flush()  # a SERVE goes before the reports
        self.reports.flush()

    def stands(self) -> bool:
        return bool(self.registrations.entries)

    def held(self) -> list[Ref]:
        return list({ref for ref in self.jobs if ref[1]} | self.reports.unacknowledged())

    def released(self) -> set[Ref]:
        return self.reports.released()

    # ---- arriving

    def on_deliver(self, m: Table) -> None:
        if m["flow_keys"]:
            for part in split_delivery(m):
                self.on_deliver(part)
            return

        entry = self.registrations.entries.get(m["entry"])
        if not entry or entry.leaving:
            if entry:  # or the next SERVE would take them from the credit of its pool again
                entry.received += len(m["items"])
            for task, attempt, _ in m["items"]:
                self.reports.add((task, attempt, m["epoch"]), "Release", once=m["once"])
            return

        head = head_of("TaskHead", m["head"])
        if "flow_key" in m:
            head = {**head, "flow_key": m["flow_key"]}
        if self.intakes and (intake := self.intakes.get((entry.declared["service"], entry.declared["by_queue"]))):
            if not (head := intake(m, head) or {}):
                return

        jobs = self.accept(entry, m, head)
        if jobs:
            entry.enqueue(jobs)
        entry.received += len(jobs)
        entry.room -= len(jobs)
        if entry.automatic and jobs:
            self.prefetch.delivered(entry, jobs[-1])

        if entry.halted:
            self.release_waiting(entry)
        else:
            self.begin(entry)

    def accept(self, entry: Entry, m: Table, head: Table) -> list[Delivery]:
        """Makes a job of each task of a DELIVER, and decides how it may start."""
        now = self.link.loop.time()
        yields = iter(m["yields"])
        isolates = self.registrations.broker_isolates()
        max_attempts = head["max_attempts"] or (entry.retry and entry.retry.max_attempts)
        is_last = m["last_attempt"] or max_attempts == 1

        jobs = []
        for (task, attempt, _), payload in zip(m["items"], m["parts"]):
            ref = task, attempt, m["epoch"]
            job = self.jobs[ref] = Delivery(self, entry, ref, m, head, payload)
            job.arrived_at = now
            if yielded := next(yields, 0):
                job.yielded_before = yielded

            # An older broker does not say which tasks have lost a worker, so any repeated delivery may have.
            if m["start_alone"] if isolates else attempt > 1:
                job.starts_alone = True

            if is_last or job.at_most_once:
                self.failures.mark_last(job, m["last_attempt"])
            elif not m["start_first"] and not job.starts_alone and not (entry.retry and self.failures.must_admit(job)):
                job.is_deferrable = True
                job.is_plain = not (job.execution_ms or job.blob or len(payload) > FRAME_BYTES)
            jobs.append(job)
        return jobs

    def release_waiting(self, entry: Entry) -> None:
        for job in entry.unstarted():
            if not job.is_call and self.dequeue(job):
                self.release(job)

    def on_invoke(self, m: Table) -> None:
        entry = self.registrations.entries.get(m["entry"])
        head = head_of("EventHead", m["head"])
        for (call, _, _), payload in zip(m["items"], m["parts"]):
            if head["type"] == "hillock.Ping":
                self.reports.answer(call, payload)
            elif not entry or entry.left:
                self.reports.answer(call, b"the worker is shutting down", _wire.ENUMS["ErrorCode"]["NotDelivered"])
            else:
                job = self.jobs[call, 0, 0] = Delivery(self, entry, (call, 0, 0), m, head, payload)
                job.last_attempt = True
                entry.enqueue_call(job)
                self.begin(entry)
                if entry.slots:  # the call takes a slot that the broker has credit for
                    self.link.touch()

    # ---- starting

    def begin(self, entry: Entry) -> None:
        if entry.resuming:
            self.lending.resume(entry)
        if entry.batcher:
            entry.batcher.take_new()
        self.start_waiting(entry)

    def start_waiting(self, entry: Entry) -> None:
        if entry.make_runner and not entry.runner:
            entry.runner = entry.make_runner(self, entry)
        elif not entry.make_runner and not entry.turn:
            entry.turn = self.turn_of(self.link.loop, self.link.loop.call_soon)

        while entry.free > 0 and entry.waiting:
            try:
                if not self.may_start(entry, entry.waiting[0]):
                    return
                job = entry.waiting.popleft()
            except IndexError:  # a thread has taken it
                return

            if job.cancelled or (entry.leaving and not job.is_call):
                self.turn_away(job)
            elif not job.is_plain and any(0 < one.start_by <= self.link.loop.time() for one in job.members):
                self.release(job)
            else:
                self.start(job)

    def may_start(self, entry: Entry, first: Delivery) -> bool:
        lease_in_doubt = self.registrations.claims or not self.link.connection
        if lease_in_doubt and any(one.needs_connection for one in first.members):
            return False
        if entry.runner and not entry.runner.has_room():
            return False
        return not entry.turn or entry.turn.admits(first)

    def start(self, job: Delivery) -> None:
        entry = job.entry
        job.take_slot()

        start_follows_call = entry.turn and entry.turn.enter(job)
        start_only_if_slow = job.is_plain and entry.defers_start and entry.may_batch()
        if not start_follows_call and not start_only_if_slow:
            self.started(job)

        if not job.is_plain and (awaited := [one.ref for one in job.members if one.needs_start_answer and not one.is_lost]):
            job.await_start()
            self.starting[awaited[-1]] = job
        else:
            job.run()
            self.load_and_run(job)

    def turn_of(self, thread: object, probe: Callable[[Callable[[], None]], object]) -> Turn:
        return self.turns.setdefault(thread, Turn(self.link.loop, probe))

    def start_answered(self, job: Delivery) -> None:
        for one in job.members:
            if one.needs_start_answer and one.execution_ms and not one.is_lost:
                self.limits.start(one, one.execution_ms)
            one.needs_start_answer = False
        job.run()
        self.load_and_run(job)

    def load_and_run(self, job: Delivery) -> None:
        if job.blob and job.entry.load:
            self.follow(job, self.blobs.unpack(job.kind, job.raw_payload, None), self.run)
        else:
            self.run(job, job.payload, None)

    def started(self, job: Delivery) -> None:
        """Reports the Start of a job that has not returned yet, once."""
        if not job.start_reported and job.pin() and not job.is_lost:
            job.start_reported = True
            if job.batch:
                for member in job.batch:
                    self.started(member)
            elif job.task:
                self.reports.add(job.ref, "Start", flags=job.needs_start_answer * AWAIT)
            if job.execution_ms and not job.needs_start_answer:
                self.limits.start(job, job.execution_ms)

    def take_one(self, entry: Entry) -> Delivery | None:
        """The next job, if it may run without a Start in a slot that is in use already. For any thread."""
        try:
            if not (entry.waiting[0].is_plain and entry.may_batch()):
                return None
            job = entry.waiting.popleft()
        except IndexError:
            return None
        if job.is_plain:
            job.run()
            return job
        entry.waiting.appendleft(job)  # another thread came between the look and the pop
        return None

    def take(self, entry: Entry, most: int, rival: Delivery | None) -> list[Delivery]:
        """Up to `most` jobs that a runner may run one after another in a slot that it has. None of them passes `rival`."""
        jobs: list[Delivery] = []
        while len(jobs) < most and not (rival and entry.waiting and rank(rival) < rank(entry.waiting[0])) and (job := self.take_one(entry)):
            jobs.append(job)
        return jobs

    def give_back(self, jobs: list[Delivery]) -> None:
        """Returns taken jobs of one entry, which have not run, to the front of its line."""
        for job in reversed(jobs):
            if job.cancelled or job.entry.leaving:
                self.turn_away(job)
            else:
                job.wait_again()
                job.entry.waiting.appendleft(job)
        if jobs:
            self.begin(jobs[0].entry)

    def dequeue(self, job: Delivery) -> bool:
        """Returns false if the job does not wait for a slot, for example because a thread has just taken it."""
        try:
            job.entry.waiting.remove(job)
        except ValueError:
            return bool(job.entry.batcher and job.entry.batcher.remove(job))
        return True

    def release(self, job: Delivery) -> None:
        """Gives a task that has not started, or each task of such a batch, back to its queue."""
        if job.batch:
            return self.finish(job, None, Failed(Failure(Internal.code, "", delay_ms=1, put_back=True)))

        job.end()
        self.reports.add(job.ref, "Release")
        job.reported()
        del self.jobs[job.ref]
        if job.entry.batcher:
            job.entry.batcher.clear(job)
        self.vacate(job)

    def turn_away(self, job: Delivery) -> None:
        job.cancelled = True
        self.finish(job, None, Cancelled("the function was stopped"))

    # ---- running

    def follow(self, job: Delivery, work: Coroutine[Any, Any, Any], then: Callable[[Delivery, Any, BaseException | None], None],
               variables: contextvars.Context | None = None) -> None:
        """Runs a part of the job on the link's loop, where `stop` can cancel it. By default it starts with the entry's variables."""
        def done(task: asyncio.Task[Any]) -> None:
            job.running = None
            error = Cancelled("the function was stopped") if task.cancelled() else task.exception()
            then(job, task.result() if error is None else None, error)

        job.running = start_task(self.link.loop, work, variables or job.entry.variables)
        job.running.add_done_callback(done)

    def run(self, job: Delivery, payload: bytes | None, error: BaseException | None) -> None:
        job.payload = payload or b""
        entry = job.entry
        if error is not None or job.cancelled:
            self.finish(job, None, Cancelled("the function was stopped") if error is None else error)
        elif entry.retry and not job.batch and self.failures.must_admit(job):
            self.follow(job, self.failures.admit(job), self.run)
        elif entry.batcher and not job.batch:
            entry.batcher.add(job)
        elif entry.runner and job.is_plain and not entry.turn and not self.link.flushing:  # nothing has to be written first
            entry.runner.start(job)
        elif entry.runner:
            self.link.loop.call_soon(self.hand_over, entry.runner, job)  # after the flush of its Start, and of the reports before it
        else:
            self.follow(job, self.call_here(job), self.finish)

    async def call_here(self, job: Delivery) -> tuple[int, bytes]:
        """Runs a coroutine whose loop is that of the link."""
        self.started(job)
        if job.entry.turn:
            job.entry.turn.called(job)

        job.check()
        return await self.packed(job, await await_handler(job.entry.handler(enter(job)), job))

    def hand_over(self, runner: Runner, job: Delivery) -> None:
        if job.cancelled:
            self.turn_away(job)
        else:
            runner.start(job)

    def returned(self, job: Delivery, out: Any, error: BaseException | None) -> None:
        """The runner is done with the job. `out` may still be Unfinished, or a result to upload."""
        is_complete = type(out) is bytes or error is not None
        job.entry.count(job.took if is_complete else 1)
        if error is not None or (is_complete and self.blobs.is_small(out)):
            return self.finish(job, (0, out), error)

        job.run_on()
        self.started(job)
        self.follow(job, self.packed(job, out), self.finish, out.variables if type(out) is Unfinished else None)

    async def packed(self, job: Delivery, result: Any) -> tuple[int, bytes]:
        if type(result) is Unfinished:
            job.check()
            result = await hop(job.entry.loop, await_handler(result.work, job))

        if job.batch and job.entry.batcher:
            await job.entry.batcher.pack(job, result)
            return 0, b""
        return await self.pack(job, b"" if result is None or job.is_lost else result)

    async def pack(self, job: Delivery, result: Payload) -> tuple[int, bytes]:
        """A task's result or item, for a report. While the blob store is full or failing, the upload is repeated."""
        self.packing.add(job)
        try:
            while True:
                try:
                    return await self.blobs.pack(result, None, before_upload=lambda: self.reports.tell_in_transit(job))
                except Error as error:
                    if not job.task or error.name not in ("UNAVAILABLE", "DISK_FULL", "RESOURCE_EXHAUSTED"):
                        raise
                await asyncio.sleep(1)
        finally:
            self.packing.discard(job)

    async def emit(self, job: Delivery, item: Payload) -> None:
        """One item of a generator. What earlier attempts have yielded is left out."""
        number = job.yielded
        job.yielded += 1
        if not job.is_stream:
            raise InvalidInput(f"{job.type} is a generator; use stream instead of call")
        if number >= job.yielded_before:
            kind, data = await self.pack(job, item)
            while job.stream_credit <= 0:
                await job.news.get(None)
            job.check()
            if job.task:
                self.reports.add(job.ref, "Yield", data, number, kind=kind)
            else:
                job.stream_credit -= len(data) + 32
                self.reports.answer(job.ref[0], data, more=True, kind=kind)
        while (job.ref, VERBS["Yield"], number) in self.reports.kept or job.news.items:
            await job.news.get(None)
        if job.is_pausing:
            self.reports.add(job.ref, "Paused")
            await job.news.get(None)
            self.reports.add(job.ref, "Resumed")

    # ---- ending

    def finish(self, job: Delivery, result: tuple[int, bytes] | None, error: BaseException | None) -> None:
        job.end()
        if job.batch and job.entry.batcher:
            return job.entry.batcher.finish(job, error)
        if job.steps:
            error = job.steps._end(error)

        if error is not None:
            if self.failures.must_count(job, error):
                return self.follow(job, self.failures.count(job), lambda *_: self.finish(job, None, error))
            self.failures.settle(job, error)
        elif not job.is_lost:
            self.reports.complete(job, *result or (0, b""))

        job.reported()
        if job.steps:
            job.final_variables = None  # they refer to the job, so their values would last until a garbage collection
        if job.raised_elsewhere:  # its failure needed no log line
            job.raised_elsewhere.forget()
        if not job.is_lost:
            del self.jobs[job.ref]
        self.vacate(job)

    def vacate(self, job: Delivery) -> None:
        """Gives back the job's slot and its credit, unless that was done when its thread was abandoned."""
        if job.is_vacated:
            return

        entry = job.entry
        if entry.turn:
            entry.turn.leave(job)
        if job.waits or job.has_lent_slot:
            self.lending.forget(job)

        if job.batch and entry.batcher:
            entry.batcher.in_batches -= len(job.batch)
            for member in job.batch if job.is_lost else ():  # its thread was abandoned
                self.vacate(member)
        elif job.task:
            entry.add_credit(1)

        self.link.touch()
        if job.vacate():
            self.begin(entry)

    def give_up(self, job: Delivery) -> None:
        """The job has outlasted the grace period."""
        if job.running or (job.start_reported and is_async(job.entry.handler)):
            abandon_coroutine(job)
        if job.at_most_once:
            self.reports.add(job.ref, "Fail", b"its worker stopped, and an at-most-once task is not delivered again", code=Permanent.code)
        elif job.task:
            self.reports.add(job.ref, "Release")
        self.stop(job, lost=True)

    def stop(self, job: Delivery, lost: bool = False) -> None:
        if lost:
            job.is_lost = True
            if not job.batch:
                self.jobs.pop(job.ref, None)  # it may have ended with a batch that the caller has just stopped

        if not job.cancelled:
            job.cancelled = True
            job.news.put(Cancelled("the task or call was cancelled"))
            if job.running:
                job.running.cancel()
            elif job.is_waiting and self.dequeue(job):
                return self.turn_away(job)

        if job.in_batch and job.entry.batcher:
            job.entry.batcher.stopped(job, job.in_batch)
        elif job.entry.runner and not job.running:
            job.entry.runner.stop(job)

    def on_signals(self, m: Table) -> None:
        for task, attempt, epoch, number, code, left_ms in m["items"]:
            signal = _wire.NAMES["Signal"].get(number, "")
            if signal in ("Drain", "Stop"):
                self.registrations.obey(signal)
            elif job := self.jobs.get((task, attempt, epoch)):
                self.on_signal(job, signal, code, left_ms)

    def on_signal(self, job: Delivery, signal: str, code: int, left_ms: int) -> None:
        if signal == "Cancel" and code == EXPIRED:  # the broker wants it back if it has not started
            unit = job.in_batch or job
            if not job.start_reported and self.dequeue(unit):
                self.release(unit)
        elif signal in ("Cancel", "Interrupt", "LeaseLost"):
            if signal == "LeaseLost" and job.start_reported and not job.cancelled:
                job.is_overdue = code == Timeout.code
                log_failure(job, Failure(code, f"the broker has ended its lease ({error_of(code, '').name})"))
            self.stop(job, lost=signal == "LeaseLost")
        elif signal == "Postponed" and job.limit_at:
            waits_for_another_upload = code and self.packing and job not in self.packing and not job.in_batch
            if not waits_for_another_upload:
                job.limit_at += left_ms / 1000
        elif signal in ("Pause", "Resume", "Step"):
            job.is_pausing = signal != "Resume"
            if signal != "Pause":
                job.news.put(None)

    def on_callcancel(self, m: Table) -> None:
        for call in m["calls"]:
            if job := self.jobs.get((call, 0, 0)):
                self.stop(job, lost=True)

    def on_callcredit(self, m: Table) -> None:
        if job := self.jobs.get((m["call"], 0, 0)):
            job.stream_credit += m["bytes"]
            job.news.put(None)
