"""The journals, messages and suspensions of mock://. Each task has its own clock, which jumps over sleeps and the pauses before retries."""

from __future__ import annotations

import dataclasses
import time
from typing import TYPE_CHECKING

from .._net._wire import NAMES, Table
from .._steps._entries import KINDS, NO_DEADLINE, SUSPEND, Entry, unpack
from ..errors import error_of

if TYPE_CHECKING:
    from ._broker import Broker, Task

ENTRIES_MAX, PAGE_BYTES = 10_000, 512 << 10


@dataclasses.dataclass
class Journal:
    entries: list[Entry] = dataclasses.field(default_factory=list)  # the `ref` of a Scheduled one is a time of the task's clock
    keys: set[str] = dataclasses.field(default_factory=set)
    timed_out: set[str] = dataclasses.field(default_factory=set)  # the Receive steps whose timeout is skipped
    waiting: set[str] = dataclasses.field(default_factory=set)  # the Receive steps that have a timeout and no outcome
    begun: bool = False
    cancelled: bool = False
    arrivals: int = 0
    skipped_ms: int = 0
    lines: list[bytes] | None = None  # while the task is suspended
    children: int = 0

    def now_ms(self) -> int:
        return int(time.monotonic() * 1000) + self.skipped_ms

    def for_worker(self, entry: Entry) -> Entry:
        if entry.state != "Scheduled" or entry.ref == NO_DEADLINE:
            return entry
        return entry._replace(ref=0 if entry.kind == "Receive" and entry.name in self.timed_out else max(entry.ref - self.now_ms(), 0))


class Journals:
    def __init__(self, broker: Broker) -> None:
        self.broker = broker
        self.journals: dict[Task, Journal] = {}

    def of(self, task: Task) -> Journal:
        return self.journals.setdefault(task, Journal())

    def has_steps(self, task: Task) -> bool:
        return task in self.journals and self.journals[task].begun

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
                raise error_of("InvalidInput" if self.has_steps(task) else "WrongState", "the request has no entries")
            if task.cancelling:
                raise error_of("Cancelled", "the task was cancelled before its first step")
            self.of(task).begun = True
        return self.record(task, m["spec"]) if verb == "TaskRecord" else self.read(self.of(task), m["cursor"])

    def read(self, journal: Journal, cursor: int) -> Table:
        page = bytearray()
        while cursor < len(journal.entries) and len(page) < PAGE_BYTES:
            page += journal.for_worker(journal.entries[cursor]).pack()
            cursor += 1
        return {"count": journal.arrivals, "next": cursor * (cursor < len(journal.entries)), "specs": [{"bytes": bytes(page)}] * bool(page)}

    def record(self, task: Task, spec: bytes) -> Table:
        journal = self.of(task)
        for entry in unpack(spec):
            if len(journal.entries) - journal.arrivals >= ENTRIES_MAX:
                raise error_of("TooBig", f"a task can have at most {ENTRIES_MAX} entries in its journal")
            is_timed = entry.state == "Scheduled" and entry.ref != NO_DEADLINE
            journal.entries.append(entry._replace(ref=entry.ref + journal.now_ms() * is_timed, time_ms=int(time.time() * 1000)))
            (journal.waiting.add if is_timed and entry.kind == "Receive" else journal.waiting.discard)(entry.name)
            if (entry.kind, entry.state) != ("Run", "Scheduled"):
                task.failed = 0
        return {"count": journal.arrivals}

    def send(self, task: Task, m: Table) -> Table:
        if not m["text"] or m["text"] not in self.of(task).keys:
            if task.outcome:
                raise error_of("WrongState", f"task {task.id} has already finished")
            self.of(task).keys.add(m["text"])
            wakes = {b"%d" % KINDS["Receive"] + topic for topic in (b"", m["name"].encode())} & {*(self.of(task).lines or ())}
            self.arrive(task, Entry("Message", m["name"], value=m["payload"]), bool(wakes))
        return {"count": task.id}

    def arrive(self, task: Task, entry: Entry, wakes: bool) -> None:
        self.of(task).entries.append(entry)
        self.of(task).arrivals += 1
        if wakes:
            self.wake(task)

    def wake(self, task: Task) -> None:
        if self.of(task).lines is not None:
            self.of(task).lines = None
            self.broker.times.set(task, "wake", 0)
            self.broker.ready(task)

    def suspend(self, task: Task, data: bytes) -> None:
        journal, (delay_ms, arrivals, children) = self.of(task), SUSPEND.unpack_from(data)
        task.holder, task.state, journal.children, journal.lines = None, "Scheduled", children, data[SUSPEND.size:].split(b"\n")[:-1]
        if arrivals != journal.arrivals or journal.waiting & journal.timed_out:
            self.wake(task)
        elif any(int(line[:1]) in (KINDS["Sleep"], KINDS["Run"]) for line in journal.lines):
            journal.skipped_ms += delay_ms
            self.wake(task)
        elif delay_ms != NO_DEADLINE:
            self.broker.times.set(task, "wake", max(delay_ms, 1), lambda: self.wake(task))

    def time_out(self, task: Task, step: str) -> None:
        self.of(task).timed_out.add(step)
        if step in self.of(task).waiting:
            self.wake(task)

    def cancel(self, task: Task) -> None:
        if not self.of(task).cancelled:
            self.of(task).cancelled = True
            self.arrive(task, Entry("Cancel", ""), True)

    def child_ended(self, parent: Task, child: Task) -> None:
        if self.has_steps(parent) and child.outcome:
            _, code, state, data = child.outcome
            self.of(parent).children -= 1
            self.arrive(parent, Entry("ChildEnd", "", NAMES["TaskState"][state], child.id, data, code=code), self.of(parent).children == 0)
