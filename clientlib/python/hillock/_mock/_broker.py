"""The broker behind mock://NAME: in memory, for the clients of this process that use that name, until the last of them has gone.

It has tasks, flow control, groups, steps, schedules, calls, reservations, events and a look at the directory.
Retries come at once, unless the worker names a delay.

What it does not have it refuses with UNSUPPORTED."""

from __future__ import annotations

import asyncio
import collections
import dataclasses
import fnmatch
import functools
import heapq
import itertools
import operator
import re
import socket
import time
from collections.abc import Callable
from typing import Any, cast

from .._live import QUOTED, params_of, value_of
from .._loop import background, hop
from .._net._wire import ENUMS, KINDS, NAMES, Table, decode, frame, frames
from .._producer._keys import KEYS, head_with_key, unpack_keys
from .._queue_defaults import QUEUE_DEFAULTS
from ..errors import Error, error_of, item_cause
from . import _repair, _rules, _search
from ._dedup import Dedup
from ._flows import Flows
from ._limits import Limits, Scope
from ._live import Bindings, type_request
from ._schedules import Schedules
from ._steps import Journals
from ._times import Times

CODES, STATES = ENUMS["ErrorCode"], ENUMS["TaskState"]
COMPARE: Table = {"==": operator.eq, "!=": operator.ne, "<=": operator.le, ">=": operator.ge, "<": operator.lt, ">": operator.gt}
TERM = rf"\s*([\w.-]+)\s*({'|'.join(COMPARE)})\s*({QUOTED}|[\w.:/+-]+)\s*"
LACKING = ("all", "wait", "descendants")
RETRIED = [CODES[name] for name in ("Transient", "Timeout", "ResourceExhausted", "Internal")]
BAD_INPUT = [CODES[name] for name in ("InvalidInput", "IntegrityMismatch")]  # these end as failed, not as dead letters
PROGRESS_TEXT_MAX = 96  # bytes
MAX_ATTEMPTS = QUEUE_DEFAULTS["max_attempts"]


def lack(what: str) -> Error:
    return error_of("Unsupported", f"mock:// does not support {what}; test that against hillockd")


def admit(m: Table) -> Table:
    if odd := [field for field in LACKING if m.get(field)]:
        raise lack(odd[0])
    if (where := m.get("where") or m.get("requirements")) and not re.fullmatch(f"{TERM}(&&{TERM})*", where):
        raise lack("predicates other than comparisons joined by &&")
    return m


def fits(entry: Table, where: str) -> bool:
    params = params_of(entry["params"]) if where else {}
    pairs = [(params.get(name), sign, value_of(text)) for name, sign, text in re.findall(TERM, where)]
    return all((type(a) is type(b) or {type(a), type(b)} == {int, float}) and COMPARE[sign](a, b) for a, sign, b in pairs)


@dataclasses.dataclass(eq=False)
class Task:
    id: int
    raw_head: bytes
    head: Table
    payload: bytes
    attempt: int = 0
    running_steps: str = ""
    progress: tuple[int, str] = 0, ""  # in millionths, and its text
    failed: int = 0
    cancelling: bool = False
    state: str = "Scheduled"  # until it has an outcome
    failures: list[Table] = dataclasses.field(default_factory=list)
    holder: Session | None = None
    outcome: tuple[int, int, int, bytes] | None = None  # the worker's code, code, state, bytes
    reason: str = ""  # of the last failure
    yields: list[bytes] = dataclasses.field(default_factory=list)
    watchers: set[Session] = dataclasses.field(default_factory=set)
    at_end: list[Callable[[], object]] = dataclasses.field(default_factory=list)
    parent: Task | None = None
    known_as: int = 0  # with the option `parent`: the id under which its parent waits for it. The rerun of a failure keeps it
    children: list[Task] = dataclasses.field(default_factory=list)
    adopters: list[Task] = dataclasses.field(default_factory=list)  # tasks that submitted a duplicate of it
    replaced_by: Task | None = None
    submitted_ms: int = dataclasses.field(default_factory=lambda: int(time.time() * 1000))

    @property
    def scopes(self) -> list[Scope]:
        """Its queue, and then its flow key if it has one."""
        return [(self.head["queue"] or self.head["type"], key) for key in dict.fromkeys(("", self.head["flow_key"]))]

    @property
    def is_last_attempt(self) -> bool:
        return bool(self.head["redelivery"] == 1 or self.failed + 1 >= (self.head["max_attempts"] or MAX_ATTEMPTS))

    @property
    def last(self) -> Task:
        """Its last replacement, or itself."""
        last = self
        while last.replaced_by:
            last = last.replaced_by
        return last

    def info(self) -> Table:
        return {"task": self.id, "state": self.outcome[2] if self.outcome else STATES[self.state], "type": self.head["type"],
                "acquired": self.attempt, "failed": self.failed, "max_attempts": self.head["max_attempts"] or MAX_ATTEMPTS,
                "attempts": self.failures[-8:], "head": self.raw_head, "queue": self.scopes[0][0], "priority": self.head["priority"],
                "key": self.head["key"], "parent": self.parent.id if self.parent else 0, "code": self.outcome[1] if self.outcome else 0,
                "reason": self.outcome[3].decode(errors="replace") if self.outcome and self.outcome[1] else "",
                "replaced_by": self.replaced_by.id if self.replaced_by else 0, "size": len(self.payload), "submitted_ms": self.submitted_ms,
                "running_steps": self.running_steps if self.holder else "", "progress": self.progress[0], "progress_text": self.progress[1]}

    def end(self, outcome: tuple[int, int, int, bytes]) -> None:
        self.outcome, self.holder = outcome, None
        at_end, self.at_end = self.at_end, []
        for tell in at_end:
            tell()
        self.answer()

    def answer(self) -> None:
        """Those who wait for a replaced task get the outcome of the last replacement."""
        last = self.last if self.watchers else self
        if not (outcome := last.outcome):
            return last.at_end.append(self.answer)
        while self.watchers:
            watcher = self.watchers.pop()
            for place, data in enumerate(last.yields if last is not self else ()):
                watcher.update(self, "Yield", place, 0, data)
            watcher.send("Results", outcome[3], items=[(self.id, len(outcome[3]), *outcome[:3], min(last.failed, 255), len(last.yields))])


class Broker:
    def __init__(self) -> None:
        self.sessions: list[Session] = []
        self.tasks: dict[int, Task] = {}
        self.keys: dict[tuple[str, str], int] = {}
        self.lanes: dict[tuple[str, str], list[tuple[int, int]]] = {}
        self.calls: dict[int, tuple[Session, int, Session]] = {}
        self.retained: dict[tuple[str, str], tuple[bytes, bytes]] = {}
        self.numbers = itertools.count(1)
        self.bindings = Bindings(self)
        self.types: dict[str, bytes] = {}
        self.flows, self.times = Flows(self.tasks), Times(self)
        self.limits, self.dedup, self.journals = Limits(self), Dedup(self), Journals(self)
        self.awaited_children: dict[tuple[Task, Task], None] = {}  # child and parent
        self.due = False
        self.schedules = Schedules(lambda head, payload: self.add(head, decode("TaskHead", head), payload), self.cancel)

    def add(self, raw_head: bytes, head: Table, payload: bytes) -> Task:
        if original := self.dedup.original(head):
            self.journals.send_with_start(original, head)
            return original
        self.flows.admit(head)
        parent = self.tasks.get(head["parent"] or head["inherited_parent"])
        if head["parent"] and not (parent and parent.holder):
            raise error_of("WrongState", f"parent task {head['parent']} is not leased to this session")
        if head["fail_fast"] and not self.holders(head["queue"] or head["type"], head["requirements"]):
            raise error_of("NotDelivered", f'no connected worker of queue "{head["queue"] or head["type"]}" matches the task')
        self.tasks[len(self.tasks) + 1] = task = Task(len(self.tasks) + 1, raw_head, head, payload)
        self.times.add(task)
        task.parent = parent if parent and parent.holder else None
        if task.parent:
            task.parent.children.append(task)
        task.known_as = task.id if head["parent"] else 0
        self.journals.send_with_start(task, head)
        self.watch_end(task)
        self.flows.add(task, functools.partial(background().call_at, background().time() + self.dedup.add(task), self.ready, task))
        return task

    def watch_end(self, task: Task) -> None:
        task.at_end += [functools.partial(self.journals.child_ended, task), self.deliver_soon]

    def cancel(self, task: Task) -> None:
        if self.journals.has_steps(task):
            return self.journals.cancel(task)
        task.cancelling = True
        if task.holder:
            task.holder.send("Signals", items=[(task.id, task.attempt, 1, ENUMS["Signal"]["Cancel"], 0, 0)])
        else:
            self.ready(task)

    def holders(self, service: str, where: str) -> list[tuple[Session, Table]]:
        return [(s, entry) for s in self.sessions for entry in s.entries if service in ("", entry["service"]) and fits(entry, where)]

    def ready(self, task: Task) -> None:
        task.holder, task.state, head = None, "Scheduled", task.head
        self.deliver_soon()
        if self.dedup.holds(task) or task.outcome:
            return
        task.state = "Ready"
        if task.cancelling:
            task.end((0, CODES["Cancelled"], STATES["Cancelled"], b""))
        if task.outcome or self.times.holds(task):
            return
        heapq.heappush(self.lanes.setdefault((head["queue"] or head["type"], head["requirements"]), []), (-head["priority"], task.id))

    def deliver_soon(self) -> None:
        if not self.due:
            self.due = True
            background().call_soon(self.deliver)

    def lease(self, task: Task, session: Session, entry: Table) -> None:
        task.holder, task.state, task.attempt, task.running_steps = session, "Leased", task.attempt + 1, ""
        session.add_credit(entry, -1)
        session.sent[entry["id"]] += 1
        self.limits.lease(task)
        session.send("Deliver", task.payload, entry=entry["id"], epoch=1, head=task.raw_head, yields=[len(task.yields)],
                     once=task.head["redelivery"] == 1, queue=task.scopes[0][0], items=[(task.id, task.attempt, len(task.payload))],
                     last_attempt=task.is_last_attempt)

    def can_start(self, task: Task) -> bool:
        return task.state == "Ready" and not task.outcome and task.id not in self.times.held

    def deliver(self) -> None:
        self.due = False
        self.limits.sweep()
        for (queue, where), lane in self.lanes.items():
            for session, entry in self.holders(queue, where) if lane else ():
                withheld = []
                while lane and entry["credit"] > 0:
                    if self.journals.withholds(self.tasks[lane[0][1]], entry):
                        withheld.append(heapq.heappop(lane))
                        continue
                    if (starts := self.can_start(task := self.tasks[lane[0][1]])) and self.limits.holds((queue, ""), task):
                        break
                    place = heapq.heappop(lane)
                    if starts and task.head["flow_key"] and self.limits.holds(task.scopes[-1], task):
                        self.limits.park(task, place)
                        continue
                    if starts:
                        self.lease(task, session, entry)
                    self.limits.wake(task.scopes[-1])
                for place in withheld:
                    heapq.heappush(lane, place)
        self.deliver_children()

    def deliver_children(self) -> None:
        """A task that waits for a child lends its place within the concurrency limits to all its children, because the awaited one
        may come after the others."""
        self.awaited_children = {(task, parent): None for task, parent in self.awaited_children if not task.last.outcome and parent.holder}
        parents = list(dict.fromkeys(parent for _, parent in self.awaited_children))
        children = [*(task for task, _ in self.awaited_children), *(child for parent in parents for child in parent.children)]
        for task in filter(self.can_start, (child.last for child in children)):
            free = [pair for pair in self.holders(task.scopes[0][0], task.head["requirements"])
                    if pair[1]["credit"] > 0 and not self.journals.withholds(task, pair[1])]
            if free and self.limits.admits_child(task, parents):
                self.lease(task, *free[0])

    def end_call(self, call: int, code: str) -> None:
        if call in self.calls:
            caller, number, holder = self.calls.pop(call)
            caller.send("Answer", items=[(number, 0, 0, 0, 0, CODES[code], 0, 0)])
            holder.send("CallCancel", calls=[call])


BROKERS: dict[str, Broker] = {}


class Session(asyncio.Protocol):
    def __init__(self, name: str) -> None:
        self.name, self.broker, self.buffer = name, BROKERS.setdefault(name, Broker()), bytearray()
        self.number = next(self.broker.numbers)
        self.entries: list[Table] = []
        self.sent: collections.Counter[int] = collections.Counter()  # tasks, by entry
        self.patterns: dict[int, str] = {}
        self.watches: dict[int, Table] = {}
        self.broker.sessions.append(self)

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)

    def connection_lost(self, error: Exception | None) -> None:
        self.broker.sessions.remove(self)
        if not self.broker.sessions:
            BROKERS.pop(self.name).schedules.close()
        for task in self.broker.tasks.values():
            if task.holder is self and task.head["redelivery"] == 1:
                task.end((0, CODES["Lost"], STATES["Lost"], b""))
            elif task.holder is self:
                self.broker.ready(task)
        for call in [call for call, ends in self.broker.calls.items() if self in ends]:
            self.broker.end_call(call, "NotDelivered")
        self.declare([])

    def send(self, kind: str, payload: bytes = b"", to: int = 0, /, **values: Any) -> None:
        if not self.transport.is_closing():
            self.transport.write(frame(kind, values, payload, to))

    def data_received(self, data: bytes) -> None:
        self.buffer += data
        for kind, m in frames(self.buffer):
            try:
                if kind in ("BlobPut", "BlobGet"):
                    raise lack("blobs, or payloads over 4 MiB")
                _rules.check(kind, m)
                getattr(self, "on_" + kind.lower(), lambda m: None)(m)
            except Error as error:
                self.send("Error", b"", m["correlation"], code=error.code, text=error.text, kind=KINDS[kind])
        self.broker.deliver()

    def on_hello(self, m: Table) -> None:
        self.client = m["client"]
        features = sum(ENUMS["Feature"][name] for name in ("Flow", "Steps", "Steps2", "Steps3", "Steps4")) | KEYS
        self.send("Welcome", version=1, features=features, heartbeat_ms=3_600_000, payload_max=4 << 20, window_max=65536)

    def on_ping(self, m: Table) -> None:
        self.send("Pong", b"", m["correlation"])

    def on_goodbye(self, m: Table) -> None:
        self.transport.close()

    def on_submit(self, m: Table) -> None:
        for at, keys in enumerate(itertools.zip_longest(unpack_keys(m["keys"]), unpack_keys(m["flow_keys"]), fillvalue=b"")):
            self.submit({"head": head_with_key(m["head"], *keys), "parts": [m["parts"][at]], "first_seq": m["first_seq"] + at})
        if not m["keys"] and not m["flow_keys"]:
            self.submit(m)

    def submit(self, m: Table) -> None:
        b, head = self.broker, admit(decode("TaskHead", m["head"]))
        for sequence, payload in enumerate(m["parts"], m["first_seq"]):
            try:
                number = b.keys.get((head["type"], head["key"])) or b.add(m["head"], head, payload).id
            except Error as error:
                self.send("Confirms", runs=[(sequence, 0, 1, error.code, 0, False)], text=error.text)
                continue
            if head["key"] and (name := (head["type"], head["key"])) not in b.keys:
                b.keys[name] = number
                if head["key_window_ms"]:
                    background().call_later(head["key_window_ms"] / 1000, b.keys.pop, name)
            task, parent = b.tasks[number], b.tasks.get(head["parent"] or head["inherited_parent"])
            if parent and parent not in (task, task.parent):
                task.adopters.append(parent)
            self.send("Confirms", runs=[(sequence, number, 1, 0, 0, False)])

    def on_await(self, m: Table) -> None:
        for number in m["tasks"]:
            task = self.broker.tasks.get(number) or Task(number, b"", {}, b"", outcome=(0, CODES["NotFound"], 0, b""))
            task.watchers.add(self)
            for parent in task.parent, *task.adopters:
                if parent and self.broker.limits.limit_concurrency(parent):
                    self.broker.awaited_children[task, parent] = None
            for place, data in enumerate(task.yields):
                self.update(task, "Yield", place, 0, data)
            if task.outcome:
                task.end(task.outcome)

    def update(self, task: Task, kind: str, number: int, level: int, data: bytes) -> None:
        self.send("Updates", data, items=[(task.id, number, len(data), ENUMS["UpdateKind"][kind], level, 0, 0)])

    def on_request(self, m: Table) -> None:
        if (verb := NAMES["Verb"][m["verb"]]) in ("TypeRegister", "TypeShow", "TypeList"):
            return self.send("Reply", b"", m["correlation"], specs=type_request(self.broker.types, verb, m))
        if verb.startswith("Schedule"):
            return self.send("Reply", b"", m["correlation"], **self.broker.schedules.request(verb, m))
        if verb in ("QueueShow", "QueueCreate", "QueueSet"):
            reply = self.broker.times.request(verb, m)
            self.broker.limits.changed()
            return self.send("Reply", b"", m["correlation"], **reply)
        if verb in ("QueueLimit", "QueueLimits"):
            self.broker.times.settings(m["name"])
            self.broker.limits.changed()
            return self.send("Reply", b"", m["correlation"], **self.broker.limits.request(verb, m))
        if verb in ("TaskSend", "TaskJournal", "TaskRecord"):
            return self.send("Reply", b"", m["correlation"], **self.broker.journals.request(verb, m))
        if verb == "TaskFind":
            if m["worker"]:
                raise lack("a search by worker")
            return self.send("Reply", b"", m["correlation"], **_search.find(self.broker.tasks, m))
        if verb in ("TaskShow", "TaskPeek"):
            show = Task.info if verb == "TaskShow" else _search.peek
            if not (found := [show(self.broker.tasks[number]) for number in m["tasks"] if number in self.broker.tasks]):
                raise error_of("NotFound", f"task {', '.join(map(str, m['tasks']))} not found")
            return self.send("Reply", b"", m["correlation"], count=len(found), tasks=found)
        if verb not in _repair.VERBS:
            raise lack(verb)
        self.send("Reply", b"", m["correlation"], **_repair.VERBS[verb](self.broker, m))

    def declare(self, entries: list[Table]) -> None:
        self.entries = entries
        self.broker.bindings.heal()
        for session in self.broker.sessions:
            for watch in session.watches.values():
                session.on_watch(watch)

    def on_serve(self, m: Table) -> None:
        self.declare(m["entries"])
        for entry in self.entries:
            entry["credit"] = self.pool_of(entry)[0]["credit"]
        for entry in self.entries:
            in_transit = max(self.sent[entry["id"]] + 1 - entry["next"], 0) if entry["next"] else 0
            self.add_credit(entry, -min(in_transit, entry["credit"]))
        self.send("Reply", b"", m["correlation"])

    def on_credit(self, m: Table) -> None:
        for entry in self.entries:
            self.add_credit(entry, dict(m["items"]).get(entry["id"], 0))

    def pool_of(self, entry: Table) -> list[Table]:
        return [other for other in self.entries if other["pool"] == entry["pool"]] if entry["pool"] else [entry]

    def add_credit(self, entry: Table, count: int) -> None:
        for member in self.pool_of(entry):
            member["credit"] += count

    def on_report(self, m: Table) -> None:
        for item, ((id, attempt, epoch, _, number, delay_ms, verb, flags, code), data) in enumerate(zip(m["items"], m["parts"])):
            task, name = self.broker.tasks[id], NAMES["ReportVerb"][verb]
            if task.holder is not self or task.attempt != attempt:
                self.send("Reported", items=[(id, attempt, epoch, CODES["StaleLease"], verb, 0, number * (name == "Yield"))])
                continue
            self.broker.times.reported(task, name, delay_ms)
            task.state = "Started" if name == "Start" else task.state
            if name in ("Fail", "Reject"):
                task.failed += 1
                task.reason, _ = item_cause(m, item)
                task.failures.append({"attempt": attempt, "code": code, "text": data.decode(errors="replace")})
            if name == "Progress":
                task.progress = number, data[:PROGRESS_TEXT_MAX].decode(errors="replace")
            elif name in ("Fail", "Reject", "Release", "Cancelled") and not self.broker.journals.has_steps(task):
                task.progress = 0, ""
            task.yields += [data] * (name == "Yield")
            for watcher in task.watchers if name in ENUMS["UpdateKind"] else ():
                watcher.update(task, name, number, code, data)
            retry = name == "Fail" and code in RETRIED and task.failed < (task.head["max_attempts"] or MAX_ATTEMPTS)
            retry = retry and task.head["redelivery"] != 1
            task.cancelling |= name == "Cancelled" and self.broker.journals.has_steps(task)
            if flags & ENUMS["ReportFlag"]["Suspend"]:
                self.broker.journals.suspend(task, data)
            elif flags & ENUMS["ReportFlag"]["PauseKey"]:
                self.broker.limits.pause(task, delay_ms)
                self.broker.ready(task)
            elif delay_ms and (retry or name == "Release") and not task.cancelling and not self.broker.dedup.successor(task):
                task.holder, task.state = None, "Scheduled"
                background().call_later(delay_ms / 1000, self.broker.ready, task)
            elif retry or name in ("Release", "Cancelled"):
                self.broker.ready(task)
            elif name == "Reject":
                task.end((number, code, STATES["Dead"], data))
            elif name in ("Complete", "Fail"):
                task.end((number, code, STATES["Done" if not code else "Failed" if code in BAD_INPUT else "Dead"], data))
            self.send("Reported", items=[(id, attempt, epoch, 0, verb, 0, number * (name == "Yield"))])

    def on_watch(self, m: Table) -> None:
        self.watches[m["watch"]] = admit(m)
        self.send("Changes", watch=m["watch"], begin=True, end=True, items=[
            {"session": s.number, "client": s.client, "entry": entry} for s, entry in self.broker.holders(m["service"], m["where"])])

    def on_unwatch(self, m: Table) -> None:
        self.watches.pop(m["watch"], None)

    def on_bind(self, m: Table) -> None:
        self.broker.bindings.bind(self, admit(m))

    def on_unbind(self, m: Table) -> None:
        self.broker.bindings.unbind(self, m["binding"])

    def on_call(self, m: Table) -> None:
        if admit(m)["binding"]:
            self.broker.bindings.call(self, call := next(self.broker.numbers), m)
            background().call_later(m["deadline_ms"] / 1000, self.broker.end_call, call, "Timeout")
            return
        call, holders = next(self.broker.numbers), self.broker.holders(admit(m)["service"], m["where"])
        if m["session"]:
            holders = [(session, entry) for session, entry in holders if (session.number, entry["id"]) == (m["session"], m["entry"])]
        if not (holders := [(session, entry) for session, entry in holders if not entry["by_queue"] and not entry["leaving"]]):
            raise error_of("NotDelivered", "no matching worker is connected")
        holder, entry = holders[call % len(holders)]
        self.broker.calls[call] = self, m["first"], holder
        background().call_later(m["deadline_ms"] / 1000, self.broker.end_call, call, "Timeout")
        holder.send("Invoke", m["parts"][0], entry=entry["id"], stream=m["stream"], head=m["head"], items=[(call, m["sizes"][0], 0)])

    def on_answer(self, m: Table) -> None:
        for (call, *rest, more, kind), data in zip(m["items"], m["parts"]):
            if ends := (self.broker.calls.get(call) if more else self.broker.calls.pop(call, None)):
                ends[0].send("Answer", data, items=[(ends[1], *rest, more, kind)])
                self.send("CallCredit", call=call, bytes=len(data) + 32)

    def on_callcancel(self, m: Table) -> None:
        for call in [call for call, ends in self.broker.calls.items() if ends[0] is self and ends[1] in m["calls"]]:
            self.broker.end_call(call, "Cancelled")

    def on_subscribe(self, m: Table) -> None:
        self.patterns[m["subscription"]] = admit(m)["pattern"]
        self.send("Subscribed", subscription=m["subscription"])
        for (kind, _), (head, data) in self.broker.retained.items():
            if m["retained"] and data and fnmatch.fnmatchcase(kind, m["pattern"]):
                self.send("Events", data, m["subscription"], head=head, sizes=[len(data)], retained=True)

    def on_unsubscribe(self, m: Table) -> None:
        self.patterns.pop(m["subscription"], None)
        self.send("Subscribed", subscription=m["subscription"], ended=True)

    def on_interest(self, m: Table) -> None:
        others = [pattern for s in self.broker.sessions if s is not self for pattern in s.patterns.values()]
        self.send("Interest", b"", m["correlation"], type=m["type"], wanted=any(fnmatch.fnmatchcase(m["type"], one) for one in others))

    def on_publish(self, m: Table) -> None:
        head = decode("EventHead", m["head"])
        if m["retain"]:
            self.broker.retained[head["type"], head["key"]] = m["head"], m["parts"][0]
        receivers = [(s, number) for s in self.broker.sessions for number, pattern in s.patterns.items()
                     if fnmatch.fnmatchcase(head["type"], pattern) and not (m["elsewhere"] and s is self)]
        for session, number in receivers:
            session.send("Events", m["parts"][0], number, head=m["head"], sizes=m["sizes"])
        self.send("Published", items=[(m["number"], len(receivers), 0, 0, 0)])


async def dial(name: str) -> socket.socket:
    ours, theirs = socket.socketpair()
    await hop(background(), background().create_connection(lambda: Session(name), sock=ours))
    return theirs
