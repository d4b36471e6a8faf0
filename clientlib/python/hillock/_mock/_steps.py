"""The journals, messages and suspensions of mock://. Each task has its own clock, which jumps over sleeps and the pauses before retries."""

from __future__ import annotations

import dataclasses
import struct
import time
from typing import TYPE_CHECKING

from .._net._wire import ENUMS, NAMES, Table
from .._steps._entries import KINDS, NO_DEADLINE, SUSPEND, Entry, unpack
from .._steps._unreached import MARKER
from ..errors import error_of

if TYPE_CHECKING:
    from ._broker import Broker, Task

ENTRIES_MAX, UNREAD_MAX, PAGE_BYTES = 10_000, 1000, 512 << 10
WITH_TIMEOUT = ("Receive", "Race")


@dataclasses.dataclass
class Journal:
    entries: list[Entry] = dataclasses.field(default_factory=list)  # the `ref` of a Scheduled one is a time of the task's clock
    keys: set[str] = dataclasses.field(default_factory=set)
    timed_out: set[str] = dataclasses.field(default_factory=set)  # the Receive and Race steps whose timeout is skipped
    waiting: set[str] = dataclasses.field(default_factory=set)  # those that have a timeout and no outcome
    begun: bool = False
    cancelled: bool = False
    cancelled_again: bool = False  # by a retry
    closed: bool = False
    first_reader: int = 0  # the first attempt that has had the journal since the last suspension
    has_ended_orderly: bool = False  # a delivery since then, which is a cut-off only for a cancellation
    code_version: int = 0
    hand_backs: int = 0
    start_note: Entry | None = None
    passing: tuple[int, str] = (0, "")  # an attempt, and the step that it may pass
    arrivals: int = 0
    unread: int = 0
    generation: int = 0
    skipped_ms: int = 0
    lines: list[bytes] | None = None  # while the task is suspended
    children: int = 0

    @property
    def is_handed_back(self) -> bool:
        return any(line.startswith(b"%d" % KINDS["None"]) for line in self.lines or ())

    def now_ms(self) -> int:
        return int(time.monotonic() * 1000) + self.skipped_ms

    def for_worker(self, entry: Entry) -> Entry:
        if entry.state != "Scheduled" or entry.ref == NO_DEADLINE:
            return entry
        return entry._replace(ref=0 if entry.kind in WITH_TIMEOUT and entry.name in self.timed_out else max(entry.ref - self.now_ms(), 0))

    def ends_wait(self, arrival: Entry) -> bool:
        """Counts an arrival against the suspension, and returns True if the task must wake up."""
        if arrival.kind == "ChildEnd":
            self.children -= 1
            return self.children == 0
        if arrival.kind == "Message":
            return any(b"%d" % KINDS["Receive"] + topic in (self.lines or ()) for topic in (b"", arrival.name.encode()))
        return arrival.kind == "Cancel"


class Journals:
    def __init__(self, broker: Broker) -> None:
        self.broker = broker
        self.journals: dict[Task, Journal] = {}

    def of(self, task: Task) -> Journal:
        return self.journals.setdefault(task, Journal())

    def has_steps(self, task: Task) -> bool:
        return task in self.journals and self.journals[task].begun

    def withholds(self, task: Task, entry: Table) -> bool:
        return task in self.journals and self.journals[task].code_version > entry["code_version"]

    def is_ending(self, task: Task) -> bool:
        """It has closed its inbox or was cancelled, so the next run gets the message of a submission."""
        return task.cancelling or self.of(task).closed or self.of(task).cancelled

    def request(self, verb: str, m: Table) -> Table:
        """Answers TaskSend, TaskJournal and TaskRecord."""
        if not (task := self.broker.tasks.get(m["tasks"][0] if m["tasks"] else self.broker.keys.get((m["type"], m["key"]), 0))):
            raise error_of("NotFound", f"task {m['tasks'][0]} not found" if m["tasks"] else "no task of this type has this idempotency key")
        if verb == "TaskSend":
            return self.send(task, m)
        if m["attempt"] or verb == "TaskRecord":
            if not task.holder or task.attempt != m["attempt"]:
                raise error_of("StaleLease", "the lease of the task has ended")
            if verb == "TaskRecord" and not m["spec"]:
                return self.without_entries(task, m)
            if task.cancelling:
                raise error_of("Cancelled", "the task was cancelled before its first step")
            if not self.of(task).begun:
                self.of(task).begun, self.of(task).code_version = True, m["code_version"]
            self.broker.times.reported(task, verb, 0)  # it counts as a heartbeat
        if verb == "TaskRecord":
            return self.record(task, m)
        page = {**self.read(self.of(task), m["cursor"], by_worker=bool(m["attempt"])), "code_version": self.of(task).code_version}
        return {**page, **self.about_delivery(task)} if m["attempt"] else page

    def about_delivery(self, task: Task) -> Table:
        journal = self.of(task)
        journal.first_reader = journal.first_reader or task.attempt
        follows_loss = journal.first_reader != task.attempt
        return {"cut_off": (follows_loss or journal.has_ended_orderly) and not journal.cancelled_again and not task.is_last_attempt,
                "cut_off_for_markers": follows_loss and not journal.cancelled_again,
                "hand_backs": journal.hand_backs, "pass_step": journal.passing[1] if journal.passing[0] == task.attempt else "",
                "fixed_left_ms": self.broker.times.fixed_left_ms(task), "silence_ms": task.head["heartbeat_ms"]}

    def note_orderly(self, task: Task) -> None:
        """The delivery has stored every attempt, so it neither sets nor clears the cut-off for markers."""
        if self.of(task).first_reader == task.attempt:
            self.of(task).first_reader, self.of(task).has_ended_orderly = 0, True

    def without_entries(self, task: Task, m: Table) -> Table:
        if m["unreached"]:  # the library has logged it
            return {"count": self.of(task).arrivals}
        if m["running"]:
            task.running_steps = m["running"]
            return {"count": self.of(task).arrivals}
        if m["orderly"]:
            self.note_orderly(task)
            return {"count": self.of(task).arrivals}
        if m["asks_for_steps"]:
            return {"count": int(self.has_steps(task))}
        raise error_of("InvalidInput" if self.has_steps(task) else "WrongState", "the request has no entries")

    def read(self, journal: Journal, cursor: int, by_worker: bool) -> Table:
        page = bytearray()
        while cursor < len(journal.entries) and len(page) < PAGE_BYTES:
            page += journal.for_worker(journal.entries[cursor]).pack()
            cursor += 1
        if by_worker and journal.start_note and cursor >= len(journal.entries):
            page += journal.start_note.pack()
        return {"count": journal.arrivals, "next": cursor * (cursor < len(journal.entries)), "specs": [{"bytes": bytes(page)}] * bool(page)}

    def record(self, task: Task, m: Table) -> Table:
        journal, task.running_steps = self.of(task), ""
        for entry in unpack(m["spec"]):
            if entry.kind == "None":
                journal.start_note = entry
                continue

            ends_wait = entry.kind not in ("Run", "Child", "Continue") and entry.state != "Scheduled"
            if not (ends_wait or entry.name.startswith(MARKER)):
                journal.start_note = None

            if entry.kind == "Continue":
                self.next_round(journal, entry, m["cursor"], m["payload"])
                journal.code_version = m["code_version"]
            else:
                self.append(journal, entry)
            if (entry.kind, entry.state) != ("Run", "Scheduled"):
                task.failed = 0
        return {"count": journal.arrivals}

    def append(self, journal: Journal, entry: Entry) -> None:
        if len(journal.entries) - journal.arrivals >= ENTRIES_MAX:
            raise error_of("TooBig", f"a task can have at most {ENTRIES_MAX} entries in its journal")
        if (entry.kind, entry.state) == ("Close", "Done"):
            if entry.ref != journal.arrivals and not journal.closed:
                raise error_of("WrongState", "the journal has new arrivals")
            journal.closed = True

        is_timed = entry.state == "Scheduled" and entry.ref != NO_DEADLINE
        journal.entries.append(entry._replace(ref=entry.ref + journal.now_ms() * is_timed, time_ms=int(time.time() * 1000)))
        (journal.waiting.add if is_timed and entry.kind in WITH_TIMEOUT else journal.waiting.discard)(entry.name)
        journal.unread -= entry.kind in WITH_TIMEOUT and entry.state == "Done" and bool(entry.value)

    def next_round(self, journal: Journal, entry: Entry, cursor: int, unread: bytes) -> None:
        if entry.ref < journal.generation:
            return
        if journal.closed:
            raise error_of("WrongState", "a task that has closed its inbox cannot continue in a new round")

        kept = [journal.entries[number] for number, in struct.iter_unpack("<I", unread)] + journal.entries[cursor:]
        journal.timed_out -= {old.name for old in journal.entries if old.kind in WITH_TIMEOUT}  # each skip is for one round
        journal.generation += 1
        journal.entries, journal.arrivals = [entry._replace(ref=journal.generation), *kept], len(kept)
        journal.waiting.clear()

    def send(self, task: Task, m: Table) -> Table:
        if not m["text"] or m["text"] not in self.of(task).keys:
            self.add_message(task, m["name"], m["payload"])
            self.of(task).keys.add(m["text"])
        return {"count": task.id}

    def send_with_start(self, task: Task, head: Table) -> None:
        if head["topic"]:
            self.add_message(task, head["topic"], head["message"])

    def add_message(self, task: Task, topic: str, data: bytes) -> None:
        if task.outcome or self.of(task).closed:
            raise error_of("WrongState", f"task {task.id} has already finished" if task.outcome else "the task has closed its inbox")
        if self.of(task).unread >= UNREAD_MAX:
            raise error_of("QueueFull", f"a task can have at most {UNREAD_MAX} unread messages")
        self.of(task).unread += 1
        self.arrive(task, Entry("Message", topic, value=data))

    def arrive(self, task: Task, entry: Entry) -> None:
        journal = self.of(task)
        journal.entries.append(entry)
        journal.arrivals += 1
        if journal.ends_wait(entry):
            self.wake(task)

    def wake(self, task: Task) -> None:
        if self.of(task).lines is not None:
            self.of(task).lines = None
            self.broker.times.set(task, "wake", 0)
            self.broker.ready(task)

    def suspend(self, task: Task, data: bytes) -> None:
        journal, (delay_ms, arrivals, children) = self.of(task), SUSPEND.unpack_from(data)
        task.holder, task.state, journal.children, journal.lines = None, "Scheduled", children, data[SUSPEND.size:].split(b"\n")[:-1]
        if journal.is_handed_back:
            journal.first_reader = 0 if journal.first_reader == task.attempt else journal.first_reader
            journal.hand_backs += 1
        else:
            journal.first_reader, journal.hand_backs, journal.has_ended_orderly = 0, 0, False

        missed = [entry for entry in journal.entries if entry.is_arrival][arrivals:] if arrivals != journal.arrivals else []
        if not delay_ms or any(map(journal.ends_wait, missed)) or journal.waiting & journal.timed_out:
            self.wake(task)
        elif any(int(line[:1]) in (KINDS["Sleep"], KINDS["Run"]) for line in journal.lines):
            journal.skipped_ms += delay_ms
            self.wake(task)
        elif delay_ms != NO_DEADLINE:
            self.broker.times.set(task, "wake", delay_ms, lambda: self.wake(task))

    def time_out(self, task: Task, step: str) -> None:
        self.of(task).timed_out.add(step)
        if step in self.of(task).waiting:
            self.wake(task)

    def cancel(self, task: Task) -> None:
        if not self.of(task).cancelled:
            self.of(task).cancelled = True
            self.arrive(task, Entry("Cancel", ""))

    def redrive(self, task: Task, from_step: str, is_forced: bool, has_finished_cancellation: bool) -> None:
        if not self.has_steps(task):
            return

        journal = self.of(task)
        journal.cancelled_again = journal.cancelled and not (from_step or is_forced or has_finished_cancellation)
        journal.cancelled, journal.lines = False, None
        if from_step:
            journal.generation, journal.closed = journal.generation + 1, False
            journal.start_note = None
            self.arrive(task, Entry("Reset", from_step, ref=journal.generation))

        has_marks = any(entry.flags & ENUMS["StepFlag"]["Compensation"] for entry in journal.entries)  # only then does a broker store that
        self.arrive(task, Entry("Redrive", "", flags=ENUMS["StepFlag"]["Forced"] if is_forced and has_marks else 0))
        if is_forced and has_marks:  # markers then see a cut-off, even after an orderly end
            journal.first_reader = task.attempt
        if journal.cancelled_again:
            self.cancel(task)

    def child_retried(self, child: Task) -> None:
        if child.parent and child.known_as and self.has_steps(child.parent):
            self.arrive(child.parent, Entry("ChildRetry", "", "Ready", child.known_as))

    def child_ended(self, child: Task) -> None:
        if child.parent and child.known_as and child.outcome and self.has_steps(child.parent):
            _, code, state, data = child.outcome
            self.arrive(child.parent, Entry("ChildEnd", "", NAMES["TaskState"][state], child.known_as, data, code=code))
