"""What a worker tells the broker about its tasks and calls. Sections 7 and 12.

1. A report that settles or yields is kept until it is answered, and is repeated after a reconnect.
2. The broker may delay its answer to a Complete. Only a withdrawal waits for that answer, so while one does, a PING follows the reports."""

from __future__ import annotations

from typing import TYPE_CHECKING

from .._job import Ref, clip
from .._net._link import PASSING, log
from .._net._transit import IN_TRANSIT
from .._net._wire import ENUMS, Table
from .._tasks import FRAME_BYTES, FRAME_ITEMS
from ..errors import Internal, error_of
from ._delivery import Delivery
from ._returns import Report, Returns

if TYPE_CHECKING:
    from ._work import Worker

VERBS = ENUMS["ReportVerb"]
START = VERBS["Start"]
COMPLETE = VERBS["Complete"]
RELEASE = VERBS["Release"]
PAUSE_KEY = ENUMS["ReportFlag"]["PauseKey"]
AWAIT = ENUMS["ReportFlag"]["Await"]
LATE_ACK = ENUMS["ReportFlag"]["LateAck"]
KEPT = ("Complete", "Fail", "Reject", "Release", "Cancelled", "Yield")
FAILURES = (VERBS["Fail"], VERBS["Reject"])
FRAME_CAUSES = 1024  # a frame has a limited number of tables


class Reports:
    def __init__(self, worker: Worker) -> None:
        self.worker = worker
        self.link = worker.link
        self.pending: list[Report] = []  # for the next flush
        self.kept: dict[tuple[Ref, int, int], Report] = {}  # by lease, verb, and the number of a yielded item
        self.causes: dict[Ref, tuple[str, str]] = {}  # of the failures in `kept`: the reason and its subject
        self.returns = Returns()
        self.sent_since_ping = False

    def add(self, ref: Ref, verb: str, data: bytes = b"", number: int = 0, code: int = 0, kind: int = 0, delay_ms: int = 0,
            pause_key: bool = False, flags: int = 0, once: bool = False) -> None:
        if verb in ("Extend", "Progress", "Log", "Yield") and (job := self.worker.jobs.get(ref)):
            self.worker.started(job)  # if it was deferred; a later Start would undo an Extend
        elif verb == "Release" and (job := self.worker.jobs.get(ref)) and job.needs_start_answer:
            flags = AWAIT  # it has not run
        report = (*ref, len(data), number, delay_ms, VERBS[verb], (delay_ms > 0) | kind << 1 | pause_key * PAUSE_KEY | flags, code), data
        if verb in KEPT:
            self.kept[ref, VERBS[verb], number if verb == "Yield" else 0] = report
        if verb == "Release" and not delay_ms and flags in (0, AWAIT):
            self.returns.add(ref, self.worker.jobs.get(ref), report, once)
            self.link.touch()
        elif self.link.connection:
            self.pending.append(report)
            self.link.touch()

    def complete(self, job: Delivery, kind: int, data: bytes) -> None:
        if not job.task:
            return self.answer(job.ref[0], data, kind=kind)

        # What `add` does, for the commonest case.
        report = self.kept[job.ref, COMPLETE, 0] = (*job.ref, len(data), 0, 0, COMPLETE, kind << 1 | LATE_ACK, 0), data
        if self.link.connection:
            self.pending.append(report)

    def answer(self, call: int, data: bytes, code: int = 0, app_code: int = 0, more: bool = False, kind: int = 0) -> None:
        self.link.send("Answer", {"items": [(call, 0, 0, len(data), app_code, code, more, kind)]}, data)

    def tell_in_transit(self, job: Delivery) -> None:
        """Keeps the broker from ending a call at a default deadline while its answer is uploaded."""
        if job.default_deadline and not job.is_lost:
            self.link.send("Answer", {"items": [(job.ref[0], 0, 0, 0, 0, 0, IN_TRANSIT, 0)]})

    def repeat(self, key: tuple[Ref, int, int]) -> None:
        if key in self.kept:
            self.pending.append(self.kept[key])
            self.link.touch()

    def unacknowledged(self) -> set[Ref]:
        return {ref for ref, _, _ in self.kept}

    def released(self) -> set[Ref]:
        return {ref for ref, verb, _ in self.kept if verb == RELEASE}

    # ---- the connection

    def forget(self) -> None:
        """The broker has another store, where the ids mean other tasks."""
        self.kept.clear()
        self.causes.clear()

    def up(self) -> None:
        self.pending = self.returns.repeat(self.kept, RELEASE)

    def flush(self) -> None:
        registrations = self.worker.registrations
        if self.returns.unsent and (registrations.serving is None or self.returns.urgent):
            self.pending += self.returns.take()
        if self.pending:
            self.send_pending()
            self.pending.clear()
            self.sent_since_ping = True
        if registrations.withdrawals and self.sent_since_ping:
            self.sent_since_ping = False
            self.link.send("Ping", {})

    def send_pending(self) -> None:
        items: list[tuple[int, ...]] = []
        payloads: list[bytes] = []
        size = 0
        for item, data in self.pending:
            size += len(data)
            if items and (size > FRAME_BYTES or len(items) == FRAME_ITEMS):
                self.send_frame(items, payloads)
                items = []
                payloads = []
                size = len(data)
            items.append(item)
            payloads.append(data)
        self.send_frame(items, payloads)

    def send_frame(self, items: list[tuple[int, ...]], payloads: list[bytes]) -> None:
        fields: Table = {"items": items}
        if self.causes:
            failures = [(place, (item[0], item[1], item[2])) for place, item in enumerate(items) if item[6] in FAILURES]
            fields["causes"] = [{"item": place, "reason": cause[0], "subject": cause[1]}
                                for place, ref in failures if (cause := self.causes.get(ref))][:FRAME_CAUSES]
        self.link.send("Report", fields, b"".join(payloads))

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
                self.link.loop.call_later(max(m["retry_after_ms"] / 1000, 0.1), self.repeat, key)
                continue
            was_kept = self.kept.pop(key, None)
            job = self.worker.jobs.get(key[0])
            if verb in FAILURES:
                self.causes.pop(key[0], None)
            if verb == RELEASE:
                self.returns.answered(key[0])
            void = error and error.name in ("STALE_LEASE", "LATE_RESULT")
            if job and void:
                self.worker.stop(job, lost=True)
            if verb == START and (starting := self.worker.starting.pop(key[0], None)):
                self.worker.start_answered(starting)
            elif job and was_kept and not void:
                job.news.put(error)
            elif error and was_kept and not void and verb == COMPLETE:
                log.error("task %d, attempt %d, failed: the broker has refused the result: %s", task, attempt, error)
                self.add(key[0], "Fail", clip(f"the broker has refused the result: {error}"), code=Internal.code)
