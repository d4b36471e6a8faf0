"""The side that serves: entries, leases, reports, answers. Sections 7 and 12.

1. Behind a WELCOME the SERVE that names what is held goes before any report. One SERVE is on its way at a time.
2. A report that settles or yields is kept until it is answered. The broker may delay its answer to a Complete. Only `withdraw` waits for
   that answer, so while it does, a PING follows the reports.
3. The Start of a task is written before its handler runs, so that a crash in it counts as an attempt. The exception is a plain task of a
   function that has been quick: its Start is sent only if it runs for a few milliseconds. A task is plain only if the broker
   does not ask for its Start first. Handlers that share a thread follow _turn.py."""

from __future__ import annotations

import asyncio
import contextvars
import functools
from collections.abc import Callable, Coroutine
from typing import TYPE_CHECKING, Any

from .._blobs import Payload
from .._failure import Failed, Failure
from .._job import Ref, clip, enter, is_async
from .._loop import hop, start_task
from .._net import _wire
from .._net._link import PASSING, Part, log, refusal
from .._net._wire import Table
from .._producer._keys import split_delivery
from .._tasks import FRAME_BYTES, FRAME_ITEMS
from ..errors import Cancelled, Error, Internal, InvalidInput, Permanent, Timeout, error_of
from ._delivery import Delivery, rank
from ._entry import Entry as Entry
from ._entry import Lending, Prefetch, Runner
from ._failure_log import log_failure
from ._handlers import Unfinished, await_handler
from ._leftovers import abandon_coroutine
from ._limits import TimeLimits
from ._probes import WorkerProbe
from ._queues import name_types
from ._retry import Failures
from ._returns import Report, Returns
from ._sharing import Sharing
from ._turn import Turn

if TYPE_CHECKING:
    from ..client import Client

VERBS = _wire.ENUMS["ReportVerb"]
START = VERBS["Start"]
COMPLETE = VERBS["Complete"]
RELEASE = VERBS["Release"]
PAUSE_KEY = _wire.ENUMS["ReportFlag"]["PauseKey"]
AWAIT = _wire.ENUMS["ReportFlag"]["Await"]
LATE_ACK = _wire.ENUMS["ReportFlag"]["LateAck"]
KEPT = ("Complete", "Fail", "Reject", "Release", "Cancelled", "Yield")
FAILURES = (VERBS["Fail"], VERBS["Reject"])
FRAME_CAUSES = 1024  # a frame has a limited number of tables
EXPIRED = _wire.ENUMS["ErrorCode"]["Expired"]
ISOLATION = _wire.ENUMS["Feature"]["Isolation"]
IDLE_STOP = 3.5  # seconds for which an idle worker that stops waits for the broker
head_of = functools.lru_cache(256)(_wire.decode)


class Worker(Part):
    def __init__(self, client: Client) -> None:
        super().__init__(client._link)
        self.client = client
        self.blobs = client._blobs
        self.entries: dict[int, Entry] = {}
        self.jobs: dict[Ref, Delivery] = {}
        # By service and by_queue: sees each delivery first, and returns the head to use, or None if it has dealt with the tasks.
        self.intakes: dict[tuple[str, bool], Callable[[Table, Table], Table | None]] = {}
        self.reports: list[Report] = []
        self.kept: dict[tuple[Ref, int, int], Report] = {}
        self.causes: dict[Ref, tuple[str, str]] = {}  # of the failures in `kept`: the reason and its subject
        self.starting: dict[Ref, Delivery] = {}  # jobs that wait for the broker's answer, by the last Start that they need
        self.packing: set[Delivery] = set()  # jobs whose result or item is being stored
        self.serving: list[Entry] | None = None
        self.dirty = self.claims = False
        self.withdrawals = 0  # calls of `withdraw` that are waiting
        self.reported_since_ping = False
        self.limits = TimeLimits(self)
        self.prefetch = Prefetch(self)
        self.lending = Lending(self)
        self.failures = Failures(self)
        self.sharing = Sharing(self)
        self.returns = Returns()
        self.probe = WorkerProbe(self)
        self.turns: dict[object, Turn] = {}  # by the loop or thread that calls the handlers
        self.accepted = False  # the broker has accepted the last SERVE of this connection
        self.told_to = ""  # "Drain" or "Stop", once the operator has asked for it

    # ---- entries

    def declare(self) -> None:
        self.dirty = True
        self.link.touch()

    def drop(self, entry: Entry, why: Error | None) -> None:
        self.entries.pop(entry.declared["id"], None)
        entry.news.put(why)
        self.declare()
        if not self.entries and not self.withdrawals:
            self.probe.stop()

    async def withdraw(self, entry: Entry, grace: float) -> None:
        """Tasks that have not begun go back; the others and all calls get their time. The entry stays for its calls, which end with it."""
        entry.leaving = True
        self.declare()
        if entry.runner:
            entry.runner.leave()
        for job in entry.unstarted():
            if not job.is_call and self.dequeue(job):
                self.turn_away(job)

        self.withdrawals += 1
        try:
            unsettled = await self.drain(entry, grace)
        finally:
            self.withdrawals -= 1

        unacknowledged = unsettled - self.jobs.keys()
        if unacknowledged and (grace > 0 or not self.link.connection):
            log.warning("the worker of %s has stopped, but the broker has not acknowledged %d of this client's outcomes; "
                        "those tasks may run again", entry.declared["service"], len(unacknowledged))
        for job in [job for job in self.jobs.values() if job.entry is entry]:
            self.give_up(job)

        self.returns.urgent |= bool(unsettled and self.returns.unsent)
        self.drop(entry, None)
        if entry.runner:
            entry.runner.close()

    async def drain(self, entry: Entry, grace: float) -> set[Ref]:
        """Waits for the jobs of a leaving entry, and for the broker to acknowledge their outcomes. Returns those that are left."""
        now = self.link.loop.time
        grace_ends = now() + grace
        limit = min(grace_ends, now() + IDLE_STOP)
        unsettled = self.unacknowledged()

        while now() < limit and not self.link.over:
            running = {ref for ref, job in self.jobs.items() if job.entry is entry}
            unsettled = running | (unsettled & self.unacknowledged())

            # Running tasks get the whole grace period. An idle worker waits only briefly for the broker.
            if running:
                limit = grace_ends

            runs_calls = any(not attempt for _, attempt, _ in running)
            expects_calls = entry.taken and not entry.left and not entry.declared["by_queue"] and self.link.connection
            if entry.id in self.entries and not runs_calls and not expects_calls:
                self.drop(entry, None)
            if not unsettled and entry.id not in self.entries:
                break
            await asyncio.sleep(0.005)

        return unsettled & (self.jobs.keys() | self.unacknowledged())

    def give_up(self, job: Delivery) -> None:
        """The job has outlasted the grace period."""
        if job.running or (job.start_reported and is_async(job.entry.handler)):
            abandon_coroutine(job)
        if job.at_most_once:
            self.report(job.ref, "Fail", b"its worker stopped, and an at-most-once task is not delivered again", code=Permanent.code)
        elif job.task:
            self.report(job.ref, "Release")
        self.stop(job, lost=True)

    def up(self, moved: bool) -> None:
        if moved:
            self.kept.clear()
            self.causes.clear()
            for job in list(self.jobs.values()):
                self.stop(job, lost=True)
        for entry in self.entries.values():
            entry.received = 0
        self.dirty = self.claims = bool(self.entries or self.jobs or self.kept or self.dirty)
        self.reports = self.returns.repeat(self.kept, RELEASE)
        for job in self.jobs.values():
            if job.start_reported and job.task:
                self.report(job.ref, "Start")
                self.limits.up(job)

    def stands(self) -> bool:
        return bool(self.entries)

    def broker_isolates(self) -> bool:
        """False if the broker is too old to say which tasks have lost a worker, and to keep at-most-once tasks out of a prefetch."""
        return bool(self.link.welcome.get("features", 0) & ISOLATION)

    def held(self) -> list[Ref]:
        return list({ref for ref in self.jobs if ref[1]} | self.unacknowledged())

    def unacknowledged(self) -> set[Ref]:
        return {ref for ref, _, _ in self.kept}

    def released(self) -> set[Ref]:
        return {ref for ref, verb, _ in self.kept if verb == RELEASE}

    def down(self, error: Error) -> None:
        self.serving = None
        self.accepted = False
        for job in list(self.jobs.values()):
            if self.link.over or not job.task:
                self.stop(job, lost=True)
        while self.starting:
            _, job = self.starting.popitem()
            self.turn_away(job) if job.cancelled else self.release(job)
        for entry in list(self.entries.values()) if self.link.over else ():
            self.drop(entry, error)

    def serve(self) -> None:
        self.serving = list(self.entries.values())
        self.dirty = False
        number = next(self.link.numbers)
        for entry in self.serving:
            if entry.extra or entry.extra_grows:
                self.prefetch.resize(entry)

        values: Table = {"entries": [{**e.declared, "credit": 0 if e.leaving or e.halted else max(e.room, 0), "next": e.received + 1,
                                      "capacity": e.declared["capacity"] + e.lent_by_calls, "leaving": e.leaving, "stuck": e.stuck,
                                      "awaits_start": True, "automatic_prefetch": e.function.extra}
                                     for e in self.serving]}
        name_types(self.serving, values["entries"])
        self.sharing.declare(self.serving, values["entries"])
        for entry in self.serving:
            entry.declared_leaving = entry.leaving
            entry.declared_ending = entry.extra_ending
        if self.claims:
            values.update(held=self.held(), complete=not self.link.forgetful)
        self.link.requests[number] = self.served
        self.link.send("Serve", values, correlation=number)

    def served(self, reply: object) -> None:
        if not isinstance(reply, Error):
            for entry in self.serving or ():
                entry.left = entry.declared_leaving
                if entry.declared_ending:
                    self.prefetch.withdrawn(entry)
                if not entry.taken:
                    entry.taken = True
                    entry.news.put(None)
            self.serving = None
            self.accepted = True
            self.sharing.answered()
            self.claimed()

    def claimed(self) -> None:
        """The broker has said which leases are lost."""
        claims = self.claims
        self.claims = False
        self.link.forgetful = self.link.forgetful and not claims
        self.link.touch()
        for entry in list(self.entries.values()) if claims else ():
            self.begin(entry)

    def refused_serve(self, m: Table) -> None:
        error = refusal(m)
        entries = self.serving or []
        if self.link.requests.pop(m["correlation"], None):
            self.serving = None
        self.accepted = False
        self.sharing.answered()
        self.link.touch()
        new = [entry for entry in entries if not entry.taken]
        for entry in entries:
            entry.left = entry.declared_leaving
            if entry.declared_ending:
                self.prefetch.withdrawn(entry)
        if error.name == "BLOCKED":
            self.claimed()
        if error.name == "BLOCKED" or (error.name in PASSING and not new):
            log.warning("%s", error)
            self.link.loop.call_later(3, self.declare)
            return
        for entry in entries[m["item"] - 1:m["item"]] or new or entries:
            self.drop(entry, error)

    def flush(self) -> None:
        if self.sharing.functions and self.accepted and not self.dirty and self.serving is None:
            self.sharing.update()
        if self.dirty and self.serving is None:
            self.serve()
            for entry in self.entries.values():
                entry.freed = min(entry.room, 0)
        else:
            self.send_credit()

        if self.returns.unsent and (self.serving is None or self.returns.urgent):
            self.reports += self.returns.take()
        if self.reports:
            self.send_reports()
            self.reports.clear()
            self.reported_since_ping = True
        if self.withdrawals and self.reported_since_ping:
            self.reported_since_ping = False
            self.link.send("Ping", {})

    def send_credit(self) -> None:
        items = []
        for entry in self.entries.values():
            # Otherwise the broker has plenty. An at-most-once task may be waiting for a free slot, which only the whole credit shows.
            is_due = entry.freed > 0 and (8 * entry.freed >= entry.room or "batch" in entry.declared or entry.room > entry.extra > 0)
            if is_due and not (entry.leaving or entry.halted or entry.shares):
                items.append((entry.declared["id"], entry.freed))
                entry.freed = 0
        if items:
            self.link.send("Credit", {"items": items})

    def send_reports(self) -> None:
        items: list[tuple[int, ...]] = []
        payloads: list[bytes] = []
        size = 0
        for item, data in self.reports:
            size += len(data)
            if items and (size > FRAME_BYTES or len(items) == FRAME_ITEMS):
                self.send_report(items, payloads)
                items = []
                payloads = []
                size = len(data)
            items.append(item)
            payloads.append(data)
        self.send_report(items, payloads)

    def send_report(self, items: list[tuple[int, ...]], payloads: list[bytes]) -> None:
        fields: Table = {"items": items}
        if self.causes:
            failures = [(place, (item[0], item[1], item[2])) for place, item in enumerate(items) if item[6] in FAILURES]
            fields["causes"] = [{"item": place, "reason": cause[0], "subject": cause[1]}
                                for place, ref in failures if (cause := self.causes.get(ref))][:FRAME_CAUSES]
        self.link.send("Report", fields, b"".join(payloads))

    # ---- what is said of jobs

    def report(self, ref: Ref, verb: str, data: bytes = b"", number: int = 0, code: int = 0, kind: int = 0, delay_ms: int = 0,
               pause_key: bool = False, flags: int = 0, once: bool = False) -> None:
        if verb in ("Extend", "Progress", "Log", "Yield") and (job := self.jobs.get(ref)):
            self.started(job)  # if it was deferred; a later Start would undo an Extend
        elif verb == "Release" and (job := self.jobs.get(ref)) and job.needs_start_answer:
            flags = AWAIT  # it has not run
        report = (*ref, len(data), number, delay_ms, VERBS[verb], (delay_ms > 0) | kind << 1 | pause_key * PAUSE_KEY | flags, code), data
        if verb in KEPT:
            self.kept[ref, VERBS[verb], number if verb == "Yield" else 0] = report
        if verb == "Release" and not delay_ms and flags in (0, AWAIT):
            self.returns.add(ref, self.jobs.get(ref), report, once)
            self.link.touch()
        elif self.link.connection:
            self.reports.append(report)
            self.link.touch()

    def report_again(self, key: tuple[Ref, int, int]) -> None:
        if key in self.kept:
            self.reports.append(self.kept[key])
            self.link.touch()

    def refused_report(self, m: Table) -> None:
        if self.link.connection:  # the next one says all of them again
            self.link.connection.fail(error_of(m["code"], m["text"], 1000))

    def on_reported(self, m: Table) -> None:
        for task, attempt, epoch, code, verb, _, number in m["items"]:
            key = (task, attempt, epoch), verb, number
            if not code and verb == COMPLETE:
                self.kept.pop(key, None)
                continue
            error = error_of(code, m["text"]) if code else None
            if error and error.name in PASSING:
                self.link.loop.call_later(max(m["retry_after_ms"] / 1000, 0.1), self.report_again, key)
                continue
            was_kept = self.kept.pop(key, None)
            job = self.jobs.get(key[0])
            if verb in FAILURES:
                self.causes.pop(key[0], None)
            if verb == RELEASE:
                self.returns.answered(key[0])
            void = error and error.name in ("STALE_LEASE", "LATE_RESULT")
            if job and void:
                self.stop(job, lost=True)
            if verb == START and (starting := self.starting.pop(key[0], None)):
                self.start_answered(starting)
            elif job and was_kept and not void:
                job.news.put(error)
            elif error and was_kept and not void and verb == COMPLETE:
                log.error("task %d, attempt %d, failed: the broker has refused the result: %s", task, attempt, error)
                self.report(key[0], "Fail", clip(f"the broker has refused the result: {error}"), code=Internal.code)

    def answer(self, call: int, data: bytes, code: int = 0, app_code: int = 0, more: bool = False, kind: int = 0) -> None:
        self.link.send("Answer", {"items": [(call, 0, 0, len(data), app_code, code, more, kind)]}, data)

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
                self.report(job.ref, "Yield", data, number, kind=kind)
            else:
                job.stream_credit -= len(data) + 32
                self.answer(job.ref[0], data, more=True, kind=kind)
        while (job.ref, VERBS["Yield"], number) in self.kept or job.news.items:
            await job.news.get(None)
        if job.is_pausing:
            self.report(job.ref, "Paused")
            await job.news.get(None)
            self.report(job.ref, "Resumed")

    # ---- jobs

    def on_deliver(self, m: Table) -> None:
        if m["flow_keys"]:
            for part in split_delivery(m):
                self.on_deliver(part)
            return

        entry = self.entries.get(m["entry"])
        if not entry or entry.leaving:
            if entry:  # or the next SERVE would take them from the credit of its pool again
                entry.received += len(m["items"])
            for task, attempt, _ in m["items"]:
                self.report((task, attempt, m["epoch"]), "Release", once=m["once"])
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
        isolates = self.broker_isolates()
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
                job.is_plain = not (job.execution_ms or job.blob)
            jobs.append(job)
        return jobs

    def release_waiting(self, entry: Entry) -> None:
        for job in entry.unstarted():
            if not job.is_call and self.dequeue(job):
                self.release(job)

    def on_invoke(self, m: Table) -> None:
        entry = self.entries.get(m["entry"])
        head = head_of("EventHead", m["head"])
        for (call, _, _), payload in zip(m["items"], m["parts"]):
            if head["type"] == "hillock.Ping":
                self.answer(call, payload)
            elif not entry or entry.left:
                self.answer(call, b"the worker is shutting down", _wire.ENUMS["ErrorCode"]["NotDelivered"])
            else:
                job = self.jobs[call, 0, 0] = Delivery(self, entry, (call, 0, 0), m, head, payload)
                job.last_attempt = True
                entry.enqueue_call(job)
                self.begin(entry)
                if entry.slots:  # the call takes a slot that the broker has credit for
                    self.link.touch()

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
        lease_in_doubt = self.claims or not self.link.connection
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
                self.report(job.ref, "Start", flags=job.needs_start_answer * AWAIT)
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
        self.report(job.ref, "Release")
        job.reported()
        del self.jobs[job.ref]
        if job.entry.batcher:
            job.entry.batcher.clear(job)
        self.vacate(job)

    def turn_away(self, job: Delivery) -> None:
        job.cancelled = True
        self.finish(job, None, Cancelled("the function was stopped"))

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
                    return await self.blobs.pack(result, None)
                except Error as error:
                    if not job.task or error.name not in ("UNAVAILABLE", "DISK_FULL", "RESOURCE_EXHAUSTED"):
                        raise
                await asyncio.sleep(1)
        finally:
            self.packing.discard(job)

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
            self.complete(job, *result or (0, b""))

        job.reported()
        if job.steps:
            job.final_variables = None  # they refer to the job, so their values would last until a garbage collection
        if job.raised_elsewhere:  # its failure needed no log line
            job.raised_elsewhere.forget()
        if not job.is_lost:
            del self.jobs[job.ref]
        self.vacate(job)

    def complete(self, job: Delivery, kind: int, data: bytes) -> None:
        if not job.task:
            return self.answer(job.ref[0], data, kind=kind)

        # What `report` does, for the commonest case.
        report = self.kept[job.ref, COMPLETE, 0] = (*job.ref, len(data), 0, 0, COMPLETE, kind << 1 | LATE_ACK, 0), data
        if self.link.connection:
            self.reports.append(report)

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
                self.told_to = signal
                self.link.hello["features"] |= _wire.ENUMS["Feature"]["Drained"]
                for entry in self.entries.values():
                    entry.news.put(None)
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
