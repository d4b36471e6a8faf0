"""Submissions until their confirms, and results with what comes before them. Sections 5 and 8."""

from __future__ import annotations

import asyncio
import collections
import contextlib
import contextvars
import dataclasses
import heapq
import queue
import secrets
import threading
from collections.abc import Callable
from typing import Union, cast

from ._loop import Inbox
from ._loops._green import Queue
from ._loops._mailbox import Mailbox
from ._loops._own_loop import inbox_for
from ._net import _frames
from ._net._link import PASSING, Link, Part, refusal
from ._net._transit import TransitTimer, same_kind
from ._net._turns import Turns
from ._net._wire import NAMES, Table
from ._old_wordings import old_failure_cause
from ._producer._flow import FLOW, STEPS2, flow_option_in, has_flow, has_message, has_steps2, too_old
from ._producer._keys import KEYS, has_window, head_with_key, keyed_tasks_max, pack_keys
from ._waits import OutcomeInbox, note_use
from .errors import Error, NotFound, Timeout, because, before_sending, error_of, item_cause, remote_error, with_outcome

FRAME_ITEMS, FRAME_BYTES = 1024, 256 << 10
LARGE_SENT_MAX = 2  # unanswered payloads above FRAME_BYTES. More would clog the connection, and not be written sooner
YIELD = 3
ALL_OPTIONS = FLOW | KEYS | STEPS2  # a broker with these features needs none of the checks in Producer.flush
MAY_EXIST = "the task may exist; submit with a key to make a repeat safe"


@dataclasses.dataclass
class Submission:
    head: bytes
    payload: bytes
    alone: bool  # in its frame
    answer: Callable[[int | Error], None]
    until: float
    duplicates: list[int] | None = None  # gets the task's id if the broker already had it
    key: bytes = b""  # an idempotency key that is not in the head
    flow_key: bytes = b""  # the same for a flow key; it replaces that of the head
    sequence: int = 0
    frame: int = 0
    copies: int = 0  # how often it was sent and not refused; above 0, an error leaves the outcome unknown
    withdrawn: bool = False  # by a thread that could not wait for the loop
    has_turn: bool = False  # it is one of the LARGE_SENT_MAX
    timeout: float = 0  # that `until` comes from
    timer: TransitTimer | None = None
    line_advanced_at: float | None = None  # Producer.moved_before_confirm when it was first sent
    renewed_at: float = 0  # the advance of the line that `timer` knows of


class Producer(Part):
    def __init__(self, link: Link) -> None:
        super().__init__(link)
        self.number, self.lowest, self.next = 1 + secrets.randbits(63), 1, 1
        self.open: dict[int, Submission] = {}
        self.unsent: collections.deque[int] = collections.deque()
        self.refused: list[int] = []
        self.frames = 0  # sent so far
        self.deadlines: list[tuple[float, int]] = []  # a heap of times and sequences, which share one timer
        self.timer: asyncio.TimerHandle | None = None
        self.large_turns = Turns(link, LARGE_SENT_MAX, "earlier large tasks")
        self.moved_before_confirm = 0.0  # Transit.moved_at at the last confirm

    def overtime(self, one: Submission) -> float:
        """Once `until` has passed: the seconds until this has to be asked again, or 0 if the submission has timed out.

        While it waits to be sent, each confirm on a slow link renews its timeout."""
        one.timer = one.timer or TransitTimer(one.timeout, one.until - one.timeout)
        advanced_at = self.moved_before_confirm if one.line_advanced_at is None else one.line_advanced_at
        if advanced_at > max(one.renewed_at, one.until - one.timeout):
            one.timer, one.renewed_at = TransitTimer(one.timer.timeout, max(advanced_at, one.timer.since)), advanced_at
        return one.timer.left()

    def end_turn(self, one: Submission, has_timed_out: bool = False) -> None:
        if one.has_turn:
            one.has_turn = False
            self.large_turns.release(has_timed_out)

    def offer(self, one: Submission) -> None:
        note_use("TaskHead", one.head)
        if not self.open:
            self.link.probe.expect()
        one.sequence, self.next = self.next, self.next + 1
        self.open[one.sequence] = one
        self.unsent.append(one.sequence)

    def settle(self, one: Submission, outcome: int | Error) -> None:
        if self.open.pop(one.sequence, None):
            one.answer(with_outcome(outcome, one.copies > 0, MAY_EXIST) if isinstance(outcome, Error) else outcome)
            if self.unsent:
                self.link.touch()

    async def submit(self, head: bytes, payload: bytes, alone: bool, timeout: float, duplicates: list[int] | None = None, *,
                     key: bytes = b"", flow_key: bytes = b"") -> int:
        """After an error or a cancellation the submission is not sent again."""
        if has_turn := len(payload) > FRAME_BYTES:
            with before_sending():
                timeout = same_kind(timeout, timeout - await self.large_turns.take(timeout))
        try:
            with before_sending():
                box = self.link.inbox("a confirm")
        except BaseException:
            if has_turn:
                self.large_turns.release()
            raise

        one = Submission(head, payload, alone, box.put, self.link.loop.time() + timeout, duplicates, key, flow_key, has_turn=has_turn,
                         timeout=timeout)
        try:
            self.offer(one)
            self.link.touch()
            with contextlib.suppress(Timeout):
                return int(await box.get(float(timeout)))  # as a deadline, because `overtime` decides what follows
            while one.sequence in self.open and (left := self.overtime(one)):
                with contextlib.suppress(Timeout):
                    return int(await box.get(left))
            self.end_turn(one, has_timed_out=True)
            self.settle(one, self.link.late("a confirm"))
            return int(await box.get(None))
        finally:
            self.settle(one, 0)
            self.end_turn(one)

    def submit_from_thread(self, head: bytes, payload: bytes, alone: bool, timeout: float, duplicates: list[int] | None = None,
                           key: bytes = b"", flow_key: bytes = b"") -> int:
        """The same in two turns of the loop: one sends, one reads the confirm."""
        loop, outcome = self.link.loop, None
        box = inbox_for(loop)
        one = Submission(head, payload, alone, box.put, loop.time() + timeout, duplicates, key, flow_key, timeout=timeout)
        try:
            loop.call_soon_threadsafe(self.send_now, one)
            outcome = box.get(timeout=min(max(timeout, 0), threading.TIMEOUT_MAX))
        except queue.Empty:
            outcome = self.wait_overtime(one, box)
        finally:
            if outcome is None:
                loop.call_soon_threadsafe(self.settle, one, 0)
        if isinstance(outcome, Error):
            raise outcome
        return cast(int, outcome)

    async def submit_from_other_loop(self, head: bytes, payload: bytes, alone: bool, timeout: float, key: bytes, flow_key: bytes) -> int:
        """As `submit_from_thread`, for a coroutine."""
        loop, box = self.link.loop, Mailbox()
        until = loop.time() + max(0, timeout)  # NaN becomes 0
        one = Submission(head, payload, alone, box.put, until, None, key, flow_key, timeout=timeout)
        try:
            loop.call_soon_threadsafe(self.send_with_deadline, one)
            outcome: int | Error = await box.outcome
        except BaseException:
            one.withdrawn = True
            loop.call_soon_threadsafe(self.settle, one, 0)
            raise
        if isinstance(outcome, Error):
            raise outcome
        return outcome

    def send_now(self, one: Submission) -> None:
        """The only open submission is written at once. Any other waits for the end of the turn, to share a frame with later ones."""
        link, connection = self.link, self.link.connection
        self.offer(one)
        if link.over:
            return self.settle(one, link.over)

        is_only = len(self.open) == 1 and not (link.flushing or one.withdrawn)
        if not is_only or not connection or link.welcome["features"] & ALL_OPTIONS != ALL_OPTIONS or connection.transport.is_closing():
            return link.touch()

        self.unsent.clear()
        self.lowest = one.frame = one.sequence
        one.copies, one.line_advanced_at, self.frames = 1, 0, self.frames + 1

        fields: Table = {"producer": self.number, "first_seq": one.sequence, "resolved_below": one.sequence, "head": one.head}
        if one.key:
            fields["keys"] = pack_keys([one.key])
        if one.flow_key:
            fields["flow_keys"] = pack_keys([one.flow_key])
        fields["sizes"] = [len(one.payload)]
        connection.transport.write(_frames.frame("Submit", fields, one.payload, one.sequence, self.link.payload_flags))

    def send_with_deadline(self, one: Submission) -> None:
        self.send_now(one)
        heapq.heappush(self.deadlines, (one.until, one.sequence))
        self.watch_deadlines()

    def watch_deadlines(self) -> None:
        """A timer that is too early stays, so that a run of submissions costs one timer in each timeout."""
        while self.deadlines and self.deadlines[0][1] not in self.open:
            heapq.heappop(self.deadlines)

        if self.deadlines and (not self.timer or self.deadlines[0][0] < self.timer.when()):
            if self.timer:
                self.timer.cancel()
            self.timer = self.link.loop.call_at(self.deadlines[0][0], self.expire, context=contextvars.Context())

    def expire(self) -> None:
        self.timer, now = None, self.link.loop.time()
        while self.deadlines and self.deadlines[0][0] <= now:
            one = self.open.get(heapq.heappop(self.deadlines)[1])
            if one and (left := self.overtime(one)):
                heapq.heappush(self.deadlines, (self.link.loop.time() + max(left, 0.001), one.sequence))
            elif one:
                self.settle(one, self.link.late("a confirm"))
        self.watch_deadlines()

    def wait_overtime(self, one: Submission, box: Queue) -> int | Error:
        while left := self.overtime(one):
            with contextlib.suppress(queue.Empty):
                return cast("int | Error", box.get(timeout=left))
        return self.withdraw_from_thread(one, box)

    def withdraw_from_thread(self, one: Submission, box: Queue) -> int | Error:
        """Only the loop knows whether it was sent. If the loop is blocked, the outcome is unknown."""
        one.withdrawn, late = True, self.link.late("a confirm")
        self.link.loop.call_soon_threadsafe(self.settle, one, late)
        try:
            return cast("int | Error", box.get(timeout=1))
        except queue.Empty:
            return with_outcome(late, True, MAY_EXIST)

    def up(self, moved: bool) -> None:
        self.unsent, self.refused = collections.deque(self.open), []
        for one in self.open.values():
            one.frame = 0

    def down(self, error: Error) -> None:
        for one in self.open.values() if self.link.took_nothing else ():
            one.frame, one.copies = 0, one.copies - bool(one.frame)
        for one in list(self.open.values()) if self.link.over else ():
            self.settle(one, error)

    def flush(self) -> None:
        if not self.unsent:
            return
        while self.lowest < self.next and self.lowest not in self.open:
            self.lowest += 1
        end, old = self.lowest + self.link.welcome["window_max"], not has_flow(self.link.welcome)
        has_keys = bool(self.link.welcome["features"] & KEYS)
        while self.unsent and self.unsent[0] < end:
            if not (lead := self.open.get(self.unsent.popleft())) or lead.withdrawn:
                continue
            if old and (option := flow_option_in(lead.head) or (lead.flow_key and "flow_key")):
                self.link.loop.call_soon(self.settle, lead, too_old(f"the option {option}"))
            elif not has_keys and has_window(lead.head):
                self.link.loop.call_soon(self.settle, lead, too_old("the option key_window", "0.4.0"))
            elif lead.alone and not has_steps2(self.link.welcome) and has_message(lead.head):
                self.link.loop.call_soon(self.settle, lead, too_old("the option message", "0.5.0"))
            elif not (lead.key or lead.flow_key):
                self.send(self.frame_from(lead, end, has_keys), {"head": lead.head})
            elif not has_keys:
                frame = [lead] if lead.key else self.frame_from(lead, end, has_keys)
                self.send(frame, {"head": head_with_key(lead.head, lead.key, lead.flow_key)})
            else:
                frame = self.frame_from(lead, end, has_keys)
                lists = {"keys": pack_keys(one.key for one in frame)} if lead.key else {}
                if lead.flow_key:
                    lists["flow_keys"] = pack_keys(one.flow_key for one in frame)
                self.send(frame, {"head": lead.head, **lists})

    def frame_from(self, lead: Submission, end: int, has_keys: bool) -> list[Submission]:
        """Takes the unsent submissions that can follow this one in its frame. Their sequences are below `end`."""
        frame, first, size = [lead], lead.sequence, len(lead.payload)
        extra = len(lead.head) if lead.key or lead.flow_key else 0  # the broker stores a head for each key
        most = min(FRAME_ITEMS, keyed_tasks_max(self.link.welcome, lead.head, FRAME_BYTES)) if extra and has_keys else FRAME_ITEMS
        while not lead.alone and self.unsent and self.unsent[0] == first + len(frame) < min(end, first + most):
            one = self.open.get(self.unsent[0])
            if not one or one.withdrawn or one.head != lead.head or (not one.key) != (not lead.key):
                break
            if one.flow_key != lead.flow_key and not (has_keys and one.flow_key and lead.flow_key):
                break
            if (size := size + extra + len(one.payload)) > FRAME_BYTES:
                break
            frame.append(one)
            self.unsent.popleft()
        return frame

    def send(self, frame: list[Submission], fields: Table) -> None:
        first, self.frames = frame[0].sequence, self.frames + 1
        for one in frame:
            one.frame, one.copies = first, one.copies + 1
            if one.line_advanced_at is None:
                one.line_advanced_at = self.moved_before_confirm
        payloads = [one.payload for one in frame]
        self.link.send("Submit", {"producer": self.number, "first_seq": first, "resolved_below": self.lowest, **fields,
                                  "sizes": [len(payload) for payload in payloads]}, b"".join(payloads), first)

    def on_confirms(self, m: Table) -> None:
        for first, task, count, code, _, duplicate in m["runs"]:
            if not code:
                self.moved_before_confirm = self.link.transit.moved_at
            for sequence in (first,) if count == 1 else range(max(first, self.lowest), min(first + count, self.next)):
                if code:
                    self.refuse(sequence, refusal(m, code))
                elif one := self.open.get(sequence):
                    if duplicate and one.duplicates is not None:
                        one.duplicates.append(task)
                    self.settle(one, task + sequence - first)

    def refused_submit(self, m: Table) -> None:
        for sequence, one in list(self.open.items()):
            if one.frame & 0xFFFFFFFF == m["correlation"]:
                self.refuse(sequence, refusal(m))

    def refuse(self, sequence: int, error: Error) -> None:
        one, pause = self.open.get(sequence), error.retry_after or 0.1
        if one:
            one.frame, one.copies = 0, one.copies - 1  # a copy in an earlier connection still counts
            self.end_turn(one)  # a full queue must not hold up the large tasks of others
        if one and (error.name not in PASSING or self.link.loop.time() + pause + 0.5 > one.until):
            self.settle(one, error)
        elif one:
            self.refused.append(sequence)
            if len(self.refused) == 1:
                self.link.loop.call_later(pause, self.again)

    def again(self) -> None:
        self.unsent.extendleft(sorted(self.refused, reverse=True))
        self.refused.clear()
        self.link.touch()


@dataclasses.dataclass
class Update:
    """One item of `updates`.

    kind: "progress", "log", "yield", "state" or, as the last item, "result".
    data: the text, the yielded item, the name of the state, or the result.
    number: progress from 0 to 1; a log level from 0 (debug) to 4 (error); a yield's index from 0; or, for a state, the attempt."""
    kind: str  # progress, log, yield, state; the last is the result
    data: bytes
    number: float = 0  # progress: 0 to 1; log: its level, 0 (debug) to 4 (error); yield: from 0; state: the attempt


@dataclasses.dataclass(eq=False)
class Watcher:
    task: int
    updates: bool
    box: Inbox  # (kind of payload, Update)
    next_yield: int = 0
    asked_at: int = -1  # the gap that it has asked about, at the result
    gap: int = -1  # and before it


Outcome = Union[tuple[int, Update], Error]  # of a wait: the kind of the result's payload and the result, or an error


def is_id(task: object) -> bool:
    return isinstance(task, int) and 0 < task < 2**64


class Results(Part):
    def __init__(self, link: Link) -> None:
        super().__init__(link)
        self.watchers: dict[int, list[Watcher]] = {}
        self.due: set[int] = set()

    def watch(self, task: int, updates: bool) -> Watcher:
        if not is_id(task):
            raise NotFound(f"{task!r} is not a task id")
        watcher = Watcher(task, updates, self.link.inbox(f"task {task}", kind=OutcomeInbox))
        self.add(watcher)
        return watcher

    def add(self, watcher: Watcher) -> None:
        if self.link.over:
            return watcher.box.put(self.link.over)
        self.watchers.setdefault(watcher.task, []).append(watcher)
        self.due.add(watcher.task)
        self.link.probe.expect()
        self.link.touch()

    def ask_now(self, watcher: Watcher) -> None:
        """As `add`. The only waiter of a client need not wait for the end of the turn."""
        self.add(watcher) if self.watchers else self.link.flush_after(lambda: self.add(watcher))

    def wait_from_thread(self, task: int, timeout: float | None) -> Outcome:
        """Waits without a coroutine. It is not for a running job, which may have to lend its slot."""
        loop, outcome = self.link.loop, None
        box, until = inbox_for(loop), loop.time() + (threading.TIMEOUT_MAX if timeout is None else timeout)
        watcher = Watcher(task, False, cast(Inbox, box))
        try:
            loop.call_soon_threadsafe(self.ask_now, watcher)
            while outcome is None:
                try:
                    outcome = box.get(timeout=min(max(until - loop.time(), 0), 1))  # on Windows, Ctrl-C ends no wait
                except queue.Empty:
                    if loop.time() >= until:
                        return self.link.late(f"task {task}")
            return cast(Outcome, outcome)
        finally:
            if outcome is None:
                loop.call_soon_threadsafe(self.forget, watcher)

    async def wait_from_other_loop(self, task: int, timeout: float | None) -> Outcome:
        """As `wait_from_thread`, for a coroutine."""
        box, outcome = Mailbox(), None
        watcher = Watcher(task, False, cast(Inbox, box))

        def ask() -> None:
            if timeout is not None:
                box.put_later(timeout, None)
            self.ask_now(watcher)

        def give_up() -> None:
            box.put(None)  # stops the timer
            self.forget(watcher)

        try:
            self.link.loop.call_soon_threadsafe(ask)
            outcome = await box.outcome
            return self.link.late(f"task {task}") if outcome is None else cast(Outcome, outcome)
        finally:
            if outcome is None:
                self.link.loop.call_soon_threadsafe(give_up)

    def forget(self, watcher: Watcher, answered: bool = False) -> None:
        if watcher in (watchers := self.watchers.get(watcher.task, [])):
            watchers.remove(watcher)
            if not watchers:
                del self.watchers[watcher.task]
            if not watchers and not answered:
                self.link.send("Forget", {"tasks": [watcher.task]})

    def up(self, moved: bool) -> None:
        if moved:
            self.end(NotFound("the broker's data was replaced, so this id no longer identifies the same task"))
        self.due = set(self.watchers)
        self.link.touch()

    def down(self, error: Error) -> None:
        if self.link.over:
            self.end(error)

    def end(self, error: Error) -> None:
        while self.watchers:
            for watcher in self.watchers.popitem()[1]:
                watcher.box.put(error)

    def flush(self) -> None:
        if not self.due:
            return
        plain = []
        for task in sorted(self.due):
            if len(watchers := self.watchers.get(task, [])) == 1 and not watchers[0].updates:
                plain.append(task)
            elif wanted := [watcher.next_yield for watcher in watchers if watcher.updates]:
                self.link.send("Await", {"tasks": [task], "want_updates": True, "from_yield": [min(wanted)]})
            elif task in self.watchers:
                plain.append(task)
        self.due.clear()
        for at in range(0, len(plain), FRAME_ITEMS):
            self.link.send("Await", {"tasks": plain[at:at + FRAME_ITEMS]})

    def refused_await(self, m: Table) -> None:
        self.link.loop.call_at(self.link.loop.time() // 1 + 1, self.up, False)  # those of one second are asked again as one

    def lacks(self, watcher: Watcher) -> bool:
        """Asks for the yields of a gap, once."""
        if watcher.asked_at == watcher.next_yield:
            return False
        watcher.asked_at = watcher.next_yield
        self.due.add(watcher.task)
        self.link.touch()
        return True

    def on_updates(self, m: Table) -> None:
        for (task, number, _, kind, level, code, form), data in zip(m["items"], m["parts"]):
            name = NAMES["UpdateKind"].get(kind, "").lower()
            data = NAMES["Phase"].get(level, "").lower().encode() if name == "state" else data
            for watcher in self.watchers.get(task, ()):
                if watcher.updates and kind == YIELD and number > watcher.next_yield != watcher.gap:
                    watcher.gap = watcher.next_yield
                    self.due.add(task)
                    self.link.touch()
                if not watcher.updates or not name or (kind == YIELD and number != watcher.next_yield):
                    continue
                watcher.next_yield += kind == YIELD
                update = Update(name, data, {"progress": number / 1e6, "log": level}.get(name, number))
                watcher.box.put(error_of(code, f"cannot read yield {number} of task {task}") if kind == YIELD and code else (form, update))

    def on_results(self, m: Table) -> None:
        all_inline = not any(m["gone"]) and not any(m["kinds"])
        for place, ((task, _, app_code, code, state, _, yields), data) in enumerate(zip(m["items"], m["parts"])):
            watchers = self.watchers.get(task, [])
            if all_inline and not code and len(watchers) == 1 and not watchers[0].updates:
                self.watchers.pop(task)[0].box.put((0, Update("result", data)))
                continue
            for watcher in list(watchers):
                short = watcher.updates and watcher.next_yield < yields
                if short and self.lacks(watcher):
                    continue
                self.forget(watcher, True)
                if code and not state and data:
                    watcher.box.put(error_of(code, f"cannot wait for task {task}: {bytes(data).decode(errors='replace')}"))
                elif code and not state:
                    error = error_of(code, f"task {task} not found: it never existed, is no longer kept, or was lost in a restore")
                    unseen = f'task {task} exists, but you need the permission "see" for its state and result'
                    watcher.box.put(error_of(code, unseen) if error.name == "PERMISSION" else error)
                elif code:
                    ended = NAMES["TaskState"].get(state, "Failed").lower()
                    reason, subject = item_cause(m, place)
                    if not reason:
                        reason, subject = old_failure_cause(code, data)
                    watcher.box.put(because(remote_error(code, data, app_code, task, ended), reason, subject))
                elif short or any(m["gone"][place:place + 1]):
                    watcher.box.put(NotFound(f"task {task} is done, but its result is no longer stored: it was erased, or needed a "
                                             "longer retention"))
                else:
                    watcher.box.put((sum(m["kinds"][place:place + 1]), Update("result", data)))
