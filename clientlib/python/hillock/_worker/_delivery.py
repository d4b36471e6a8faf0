"""A task, a call or a batch as its worker holds it, from its arrival until its outcome is reported.

    phase   WAITING -> AWAITING_START -> RUNNING -> RETURNED -> REPORTED
    slot    NONE -> HELD <-> LENT, and VACATED at the end

1. Only the methods of Delivery change the two, and each checks the old value.
2. Most jobs skip AWAITING_START. One that is cancelled or released early goes straight to RETURNED.
3. The link's loop calls these methods. A thread that runs handlers also calls `run`, `handler_returned` and `pass_slot_to`.
4. The two are independent. A runner can have further jobs that will inherit a slot, the members of a batch never hold one, and an
   abandoned thread runs on after its slot is vacated."""

from __future__ import annotations

import contextvars
import enum
import functools
import itertools
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from .._blobs import BLOB, Blob, File
from .._job import Job, Ref, clip, describe
from .._loop import Inbox, block, hop, tell, tell_later
from .._net._wire import ENUMS, Table

if TYPE_CHECKING:
    from ..client import Client
    from ._entry import Entry
    from ._failure_log import RaisedElsewhere
    from ._retry import History
    from ._work import Worker

LATEST_CANCEL = ENUMS["Dedup"]["LatestCancel"]
ARRIVALS = itertools.count()
CALL_PRIORITY = 256  # above that of any task, because somebody waits for a call


class Phase(enum.Enum):
    WAITING = "waiting"  # for a slot, or for its batch to fill
    AWAITING_START = "awaiting its start"  # it may run only after the broker has answered its Start
    RUNNING = "running"  # its payload is being loaded, a runner has it, or its result is being stored
    RETURNED = "returned"  # its outcome is known
    REPORTED = "reported"  # the outcome is queued for the broker, or dropped because the lease is lost


class Slot(enum.Enum):
    NONE = "none"
    HELD = "held"
    LENT = "lent"  # while it waits for another task
    VACATED = "vacated"  # it has given back its slot and its credit for good


# Python 3.11 is slow to look up a member in its enum, and each task would do that about fifteen times.
WAITING = Phase.WAITING
AWAITING_START = Phase.AWAITING_START
RUNNING = Phase.RUNNING
RETURNED = Phase.RETURNED
REPORTED = Phase.REPORTED
NONE = Slot.NONE
HELD = Slot.HELD
LENT = Slot.LENT
VACATED = Slot.VACATED


class Delivery(Job):
    # One is made for each task, so fields that most tasks never change have their initial values here.
    # That also keeps a typical task below 30 attributes, beyond which CPython stores them in a slower way.
    _phase = WAITING
    _slot = NONE

    batch: Sequence[Delivery] = ()
    in_batch: Delivery | None = None  # the batch that it is a member of, until that ends
    arrived_at = 0.0  # in loop time
    is_lost = False  # its lease has ended, or its caller has left, so nothing more is reported

    # How it may start.
    is_deferrable = False  # it may run before its Start is sent, if that follows at once
    is_plain = False  # its Start may also be left out. Unlike a deferrable task, it has no time limit, and a small inline payload
    needs_connection = False  # it starts only on a live connection
    needs_start_answer = False  # it runs only after the broker has answered its Start, which is yet to happen
    start_by = 0.0  # when it expires, in loop time; 0: never
    starts_alone = False  # it has lost a worker, so it never starts together with others: see _turn.py
    start_reported = False
    is_pinned = False  # its slot must come back to the loop, instead of going on to the next job of its thread

    # Its attempts.
    max_attempts = 0  # of the task itself
    sender_retries = False  # as a bridge does, so only the broker can tell whether the attempt is the last
    is_last_for_broker = False  # a retry policy can differ
    history: History | None = None  # once the retry policy has asked for it
    has_steps = False
    raised_elsewhere: RaisedElsewhere | None = None  # a child process has the exception that it has failed with
    final_variables: contextvars.Context | None = None  # of a handler with steps, from its end until the outcome is logged

    # While it runs.
    limit_at = 0.0  # the end of its time limit, in loop time; 0: none, or not started
    is_extended = False
    took = 1.0  # seconds in the handler
    waits: dict[str, int] = {}  # its open waits by the type that it has called, or "" for tasks. It is replaced, never changed
    is_stream = True  # its receiver accepts several items
    default_deadline = False  # of a call: the broker takes notices that it is in transit
    stream_credit = 512 << 10  # bytes that a call may still yield
    yielded_before = 0  # by earlier attempts
    is_pausing = False

    def __init__(self, worker: Worker, entry: Entry, ref: Ref, frame: Table, head: Table, payload: bytes) -> None:
        self.worker = worker
        self.entry = entry
        self.ref = ref
        self.arrival = next(ARRIVALS)

        self.attempt = ref[1]
        self.task = ref[0] if self.attempt else 0
        self.type = head["type"]
        self.trace = head["trace"]
        self.principal = frame["principal"]
        self.headers = {header["name"]: header["value"] for header in head["headers"]} if head["headers"] else {}
        self.flow_key = head.get("flow_key", "")
        self.queue = frame.get("queue", "")
        if entry.code_version:
            self.code_version = entry.code_version

        self.kind = head["payload"]
        self.payload = self.raw_payload = payload
        if self.kind == BLOB:
            self.blob = Blob(payload[:32].hex(), int.from_bytes(payload[32:40], "little"))
            self.payload = b""

        self._read_options(frame, head)

    def _read_options(self, frame: Table, head: Table) -> None:
        if head.get("priority"):
            self.priority = head["priority"]
        if head.get("delay_ms"):
            self.is_delayed = True
        if head.get("key"):
            self.key = head["key"]
        if head.get("dedup") == LATEST_CANCEL:
            self.cancel_running = True
        if (after := head.get("after")) != ():
            self.after = after
        if "stream" in frame:
            self.is_stream = frame["stream"]
            self.default_deadline = frame.get("default_deadline", False)

        self.execution_ms = head.get("execution_ms", 0)
        self.at_most_once = frame.get("once") or head.get("redelivery") == 1
        if head.get("max_attempts"):
            self.max_attempts = head["max_attempts"]
            self.sender_retries = bool(head.get("sender_retries"))

        if frame.get("start_first"):
            self.needs_connection = not self.at_most_once
            self.needs_start_answer = frame["await_start"]
            if frame["expires_ms"]:
                self.start_by = self.worker.link.loop.time() + frame["expires_ms"] / 1000

    @functools.cached_property
    def news(self) -> Inbox:
        """Wakes a generator that waits for the broker."""
        return Inbox()

    @property
    def is_call(self) -> bool:
        return not self.task and not self.batch

    @property
    def members(self) -> Sequence[Delivery]:
        """The tasks or calls that it stands for."""
        return self.batch or (self,)

    # ---- its phase

    @property
    def is_waiting(self) -> bool:
        return self._phase is WAITING

    @property
    def has_returned(self) -> bool:
        return self._phase in (RETURNED, REPORTED)

    def _move(self, new: Phase, *old: Phase) -> None:
        if self._phase not in old:
            raise AssertionError(f"{describe(self)} is {self._phase.value}, so it cannot become {new.value}")
        self._phase = new

    def await_start(self) -> None:
        self._move(AWAITING_START, WAITING)

    def run(self) -> None:
        self._move(RUNNING, WAITING, AWAITING_START)

    def wait_again(self) -> None:
        """A runner has taken it, but has not called its handler."""
        self._move(WAITING, RUNNING)

    def handler_returned(self) -> None:
        self._move(RETURNED, RUNNING)

    def run_on(self) -> None:
        """Its runner is done, but has left a coroutine to await or a result to upload."""
        self._move(RUNNING, RETURNED)

    def end(self) -> None:
        """Nothing more will run for it, however far it has got."""
        self._move(RETURNED, RETURNED, RUNNING, WAITING, AWAITING_START)

    def reported(self) -> None:
        self._move(REPORTED, RETURNED)

    def pin(self) -> bool:
        """Keeps its thread from passing its slot to the next job. Returns false if the handler has returned already.

        The thread calls `handler_returned` before it reads `is_pinned`, so at least one of the two sees what the other has done."""
        self.is_pinned = True
        return not self.has_returned

    # ---- its slot

    @property
    def holds_slot(self) -> bool:
        return self._slot is HELD

    @property
    def has_lent_slot(self) -> bool:
        return self._slot is LENT

    @property
    def is_vacated(self) -> bool:
        return self._slot is VACATED

    def _move_slot(self, new: Slot, *old: Slot) -> None:
        if self._slot not in old:
            raise AssertionError(f"the slot of {describe(self)} is {self._slot.value}, so it cannot become {new.value}")
        self._slot = new

    def take_slot(self) -> None:
        self._move_slot(HELD, NONE)
        self.entry.free -= 1

    def pass_slot_to(self, following: Delivery) -> None:
        """Both belong to one entry, whose count of free slots stays as it is."""
        self._move_slot(NONE, HELD)
        following._move_slot(HELD, NONE)

    def lend_slot(self) -> None:
        self._move_slot(LENT, HELD)
        self.entry.free += 1
        self.entry.lent += 1

    def take_slot_back(self) -> None:
        """Also if none is free. The entry is then above its concurrency until a job ends."""
        self._move_slot(HELD, LENT)
        self.entry.free -= 1
        self.entry.lent -= 1

    def vacate(self) -> bool:
        """Returns true if a slot has become free."""
        was_held = self._slot is HELD
        self._move_slot(VACATED, HELD, NONE)
        if was_held:
            self.entry.free += 1
        return was_held

    # ---- what its handler asks of the worker: see Job

    @property
    def session(self) -> bytes:
        return self.worker.link.session

    @property
    def is_member(self) -> bool:
        return self.in_batch is not None

    def progress_changed(self) -> None:
        if not self.is_progress_due:
            self.is_progress_due = True
            tell_later(self.worker.link.loop, self.send_progress)

    def say(self, verb: str, text: str, **more: Any) -> None:
        if self.task and not self.is_lost:
            tell(self.worker.link.loop, functools.partial(self.worker.reports.add, self.ref, verb, clip(text), **more))

    def extend(self, limit_ms: int) -> None:
        tell(self.worker.link.loop, self.worker.limits.extend, self, limit_ms)
        self.say("Extend", "", delay_ms=limit_ms)

    def save(self, sink: File) -> None:
        block(self.worker.link.loop, self.asave(sink))

    async def asave(self, sink: File) -> None:
        await hop(self.worker.link.loop, self.worker.blobs.save(self.kind, self.raw_payload, sink, None))

    def client(self) -> Client:
        return self.worker.client

    def is_leaving(self) -> bool:
        return self.entry.leaving

    def uses(self, service: str) -> None:
        if service not in self.entry.uses:
            tell(self.worker.link.loop, self.worker.lending.uses, self.entry, service)

    def wait_begins(self, callee: str) -> None:
        tell(self.worker.link.loop, self.worker.lending.begins, self, callee)

    async def wait_ends(self, callee: str, at_once: bool) -> None:
        loop = self.worker.link.loop
        if at_once or loop.is_closed():
            tell(loop, self.worker.lending.ends_at_once, self, callee)
        else:
            await hop(loop, self.worker.lending.ends(self, callee))

    def begin_steps(self) -> None:
        self.has_steps = True
        self.history = None  # a stored step resets the count of failed attempts, so the retry policy must ask again
        self.worker.started(self)

    def stop(self, lost: bool) -> None:
        if self.worker.jobs.get(self.ref) is self:
            self.worker.stop(self, lost)


class BatchDelivery(Delivery):
    """The job that stands for a batch. It has the id of its first member, which is the parent of the tasks that the handler submits."""

    FROM_FIRST = "task", "attempt", "type", "principal", "flow_key", "priority", "queue", "worker", "entry", "ref", "arrival", "arrived_at"

    kind = 0
    payload = raw_payload = b""
    trace = ""
    after = None
    is_stream = False

    def __init__(self, members: list[Delivery]) -> None:
        first = members[0]
        for name in self.FROM_FIRST:
            setattr(self, name, getattr(first, name))
        self.batch = members
        self.headers = {}
        self.at_most_once = max(member.at_most_once for member in members)
        self.starts_alone = any(member.starts_alone for member in members)

        # After a failure of the whole batch, each task runs once more, alone.
        runs_again = len(members) > 1 and any(member.task and not member.at_most_once for member in members)
        self.last_attempt = first.last_attempt and not runs_again

        for member in members:
            member.in_batch = self

    def await_start(self) -> None:
        super().await_start()
        for member in self.batch:
            member.await_start()

    def run(self) -> None:
        super().run()
        for member in self.batch:
            member.run()

    def extend(self, limit_ms: int) -> None:
        for member in self.batch:
            member.extend(limit_ms)

    def say(self, verb: str, text: str, **more: int) -> None:
        for member in self.batch:
            member.say(verb, text, **more)


def rank(job: Delivery) -> tuple[int, int]:
    """Jobs that wait in a worker start in this order."""
    return -(job.priority if job.task else CALL_PRIORITY), job.arrival
