"""Consumes queues in the manner of AMQP: a message stays leased until it is acknowledged, and a channel's consumers share a prefetch limit.

It takes the place of the client's own worker, which ties a lease to a running handler. Everything here runs on the client's loop.

1. After a WELCOME, the SERVE that lists the leases goes before any report. One SERVE is in flight at a time.
2. A report that ends a lease is repeated until the broker has answered it. Only `finish` waits for the answers.
3. Every delivery is reported as started, because only started leases survive a crash of the broker.
4. If the broker redelivers a task that this session still holds or has acknowledged, Celery does not get it a second time.
5. A task that Celery acknowledges at its start keeps its lease until it ends, so that the broker sees it run and fail. If it runs for
   longer than MARK_S, the acknowledgement is stored as a streamed item, the *mark*. A task with an odd number of marks is never run
   again. A failure adds a second mark, so that an operator can retry the task."""

from __future__ import annotations

import asyncio
import collections
import dataclasses
from collections.abc import Callable

from .._blobs import Blobs
from .._job import Ref, clip
from .._loop import Inbox
from .._net import _wire
from .._net._link import PASSING, Part, log, refusal
from .._net._wire import Table
from .._tasks import FRAME_ITEMS
from ..errors import Error, InvalidInput, Permanent, Transient

VERBS = {**_wire.ENUMS["ReportVerb"], "FailFinally": _wire.ENUMS["ReportVerb"]["Fail"],
         "AwaitedStart": _wire.ENUMS["ReportVerb"]["Start"], "ReleaseUnrun": _wire.ENUMS["ReportVerb"]["Release"]}
# Only the classes for bad input end a task as failed. The others retry it or make it a dead letter.
CLASSES = {"Reject": Permanent.code, "Fail": Transient.code, "FailFinally": InvalidInput.code}
SIGNALS = _wire.ENUMS["Signal"]
FLAGS = {"Complete": _wire.ENUMS["ReportFlag"]["LateAck"],
         **dict.fromkeys(("AwaitedStart", "ReleaseUnrun"), _wire.ENUMS["ReportFlag"]["Await"])}
CREDIT_MAX = 65536
ACKNOWLEDGED_MAX = 65536
MARK_S = 0.005  # most tasks end within this time, and then need no mark
FETCH_S = 1  # how long `fetch` waits for a ready message that another consumer may take first


@dataclasses.dataclass(eq=False)
class Prefetch:
    """A limit on unacknowledged messages. `credit` is what the broker can still use, including deliveries in transit."""
    limit: int
    held: int = 0
    credit: int = 0

    def room(self) -> int:
        return max(min(self.limit, CREDIT_MAX) - self.held, 0)


@dataclasses.dataclass(eq=False)
class Lease:
    """`ref` is None after the broker has taken the task back."""
    task: int
    ref: Ref | None
    queue: str
    prefetch: Prefetch
    redelivered: bool
    marks: int  # stored by earlier deliveries
    start_by: float  # the loop's time at which the task expires, or 0
    cancelled: bool = False
    acknowledged: bool = False  # it no longer counts against the prefetch limit
    # The thread of the request clears `running` and then reads `marked`. The loop sets `marked` and then reads `running`. So at least
    # one of them concludes the lease.
    running: bool = False  # an acknowledgement does not end the lease yet
    marked: bool = False
    failure: bytes = b""


Feed = collections.deque[tuple[bytes, "Lease | None"]]  # the loop appends messages, and the consumer's thread removes them


@dataclasses.dataclass(eq=False)
class Registration:
    queue: str
    prefetch: Prefetch
    feed: Feed
    answer: Inbox
    received: int = 0  # on this connection
    accepted: bool = False


class Leases(Part):
    def __init__(self, blobs: Blobs, wake: Callable[[], None]) -> None:
        super().__init__(blobs.link)
        self.blobs, self.wake = blobs, wake
        self.registrations: dict[int, Registration] = {}
        self.leases: dict[int, Lease] = {}
        self.unanswered: dict[Ref, tuple[str, bytes]] = {}
        self.acknowledged: collections.OrderedDict[int, tuple[str, bytes]] = collections.OrderedDict()  # too late: the lease was lost
        self.reports: list[tuple[Ref, str, bytes, int]] = []
        self.unmarked: list[Lease] = []
        self.starting: dict[Ref, tuple[int, Lease, int, bytes]] = {}  # the arguments of `arrive`, until the broker answers the Start
        self.confirmed_until = 0.0  # the loop's time up to which the broker keeps this connection's leases
        self.downloads: set[asyncio.Task[None]] = set()
        self.serving: list[int] | None = None
        self.changed = self.must_list = self.finishing = False
        self.failure: Error | None = None  # the broker has ended a registration that it had accepted

    # ---- registrations

    async def consume(self, queue: str, prefetch: Prefetch, feed: Feed) -> int:
        """Returns the registration's number once the broker has accepted it."""
        number, one = next(self.link.numbers), Registration(queue, prefetch, feed, self.link.inbox(f"the broker to serve {queue}"))
        self.registrations[number] = one
        self.declare()
        try:
            await one.answer.get(self.link.timeout)
        except BaseException:
            self.cancel(number)
            raise
        return number

    def cancel(self, number: int) -> None:
        """Requeues the messages that the consumer has not seen."""
        if one := self.registrations.pop(number, None):
            self.declare()
            for _, lease in one.feed.copy():
                self.settle(lease, "Release")
            one.feed.clear()

    async def fetch(self, queue: str) -> Feed:
        """One message or none, without a lasting registration."""
        prefetch, feed = Prefetch(1), Feed()
        number, until = await self.consume(queue, prefetch, feed), self.link.loop.time() + FETCH_S
        try:
            while not feed and (prefetch.held or self.link.loop.time() < until):
                await asyncio.sleep(0.002)
            return Feed([feed.pop()] if feed else [])
        finally:
            self.cancel(number)

    def set_limit(self, prefetch: Prefetch, limit: int) -> None:
        prefetch.limit = limit
        self.declare() if prefetch.credit > prefetch.room() else self.link.touch()

    def declare(self) -> None:
        self.changed = True
        self.link.touch()

    def serve(self) -> None:
        self.serving, self.changed, correlation = list(self.registrations), False, next(self.link.numbers)
        for one in self.registrations.values():
            one.prefetch.credit = one.prefetch.room()
        values: Table = {"entries": [{"id": number, "service": one.queue, "by_queue": True, "pool": id(one.prefetch),
                                      "credit": one.prefetch.credit, "next": one.received + 1, "awaits_start": True}
                                     for number, one in self.registrations.items()]}
        if self.must_list:
            values.update(held=self.held(), complete=True)
        self.link.requests[correlation] = self.served
        self.link.send("Serve", values, correlation=correlation)

    def served(self, reply: object) -> None:
        if not isinstance(reply, Error):
            for number in self.serving or ():
                if (one := self.registrations.get(number)) and not one.accepted:
                    one.accepted = True
                    one.answer.put(None)
            self.serving = None
            self.listed()
            self.link.touch()

    def listed(self) -> None:
        """The broker has read the list of leases. It names those that are lost before it answers the next PING."""
        if self.must_list:
            self.must_list = False
            self.link.send("Ping", {"echo": int(self.link.loop.time() * 1000)})

    def refused_serve(self, m: Table) -> None:
        error, numbers = refusal(m), self.serving or []
        if self.link.requests.pop(m["correlation"], None):
            self.serving = None
        if error.name == "BLOCKED" and m["correlation"]:
            self.listed()
        if error.name == "BLOCKED" or error.name in PASSING:
            log.warning("%s", error)
            self.link.loop.call_later(3, self.declare)
            return
        for number in numbers[m["item"] - 1:m["item"]] or numbers:
            if one := self.registrations.get(number):
                self.failure = error if one.accepted else self.failure
                one.answer.put(error)
                self.cancel(number)
        self.wake()

    # ---- the connection

    def stands(self) -> bool:
        return bool(self.registrations)

    def held(self) -> list[Ref]:
        return [*(lease.ref for lease in self.leases.values() if lease.ref), *self.unanswered]

    def up(self, moved: bool) -> None:
        if moved:  # the ids now mean other tasks
            for lease in self.leases.values():
                lease.ref, lease.prefetch.held = None, 0
            self.leases, self.unanswered, self.acknowledged = {}, {}, collections.OrderedDict()
        for one in self.registrations.values():
            one.received = 0
        self.changed = self.must_list = bool(self.registrations or self.leases or self.unanswered or self.changed)
        self.reports = [(ref, *report, 0) for ref, report in self.unanswered.items()]
        for lease in self.leases.values():
            self.start(lease)
        self.on_pong({"echo": self.link.loop.time() * 1000})

    def on_pong(self, m: Table) -> None:
        """The echo is the time of the PING. The time of arrival proves nothing, because this process may have been paused."""
        if not self.must_list:
            self.confirmed_until = max(self.confirmed_until, (m["echo"] + 3 * self.link.welcome["heartbeat_ms"]) / 1000)

    def confirmed(self) -> bool:
        """False while the broker may have taken leases back without this session knowing. Any thread can call it."""
        return self.link.loop.time() < self.confirmed_until

    def down(self, error: Error) -> None:
        self.serving, self.confirmed_until = None, 0
        while self.starting:
            self.settle(self.starting.popitem()[1][1], "ReleaseUnrun")
        if self.link.over:
            for one in self.registrations.values():
                one.answer.put(error)
            self.wake()

    def flush(self) -> None:
        if self.changed and self.serving is None:
            self.serve()
        for at in range(0, len(self.reports), FRAME_ITEMS):
            reports = self.reports[at:at + FRAME_ITEMS]
            items = [(*ref, len(text), number, 0, VERBS[verb], FLAGS.get(verb, 0), CLASSES.get(verb, 0))
                     for ref, verb, text, number in reports]
            self.link.send("Report", {"items": items}, b"".join(text for _, _, text, _ in reports))
        self.reports.clear()
        if self.finishing and self.unanswered:
            self.link.send("Ping", {})  # ends the delay of late acknowledgements
        for number, one in self.registrations.items() if not self.changed else ():
            if (more := one.prefetch.room() - one.prefetch.credit) > 0:
                one.prefetch.credit += more
                self.link.send("Credit", {"items": [(number, more)]})

    # ---- messages

    def report(self, ref: Ref, verb: str, text: bytes = b"", number: int = 0) -> None:
        if verb not in ("Start", "AwaitedStart", "Yield"):
            self.unanswered[ref] = verb, text
        self.reports.append((ref, verb, text, number))
        self.link.touch()

    def report_again(self, ref: Ref) -> None:
        if ref in self.unanswered:
            self.report(ref, *self.unanswered[ref])
        elif lease := self.leases.get(ref[0]):
            self.start(lease)

    def start(self, lease: Lease) -> None:
        """Reports the start, and the mark if it is due. Both are safe to repeat."""
        if lease.ref:
            self.report(lease.ref, "Start")
            if lease.marked:
                self.report(lease.ref, "Yield", number=lease.marks)

    def obstacle(self, lease: Lease) -> tuple[str, str] | None:
        """If the task must not start, returns the verb that ends its lease, and the reason. Any thread can call it."""
        if not lease.ref or self.leases.get(lease.task) is not lease or self.link.over:
            return "Release", "the worker has lost its lease"
        if lease.cancelled:
            return "Cancelled", "it was cancelled"
        if lease.start_by and lease.start_by <= self.link.loop.time():  # once it is reported as started, a Release cannot expire it
            return "FailFinally", "it expired in the worker's prefetch"
        return None

    def acknowledge(self, lease: Lease) -> None:
        if not lease.running:
            self.conclude(lease)
        elif self.leases.get(lease.task) is lease:
            lease.acknowledged = True
            lease.prefetch.held -= 1
            self.link.touch()
            if not self.unmarked:
                self.link.loop.call_later(MARK_S, self.mark)
            self.unmarked.append(lease)

    def mark(self) -> None:
        for lease in self.unmarked:
            lease.marked = True
            if not lease.running:
                lease.marked = False
                self.conclude(lease)
            elif lease.ref and self.leases.get(lease.task) is lease:
                self.report(lease.ref, "Yield", number=lease.marks)
        self.unmarked.clear()

    def conclude(self, lease: Lease) -> None:
        """Reports the outcome of an acknowledged task."""
        if lease.failure and lease.marked and lease.ref and self.leases.get(lease.task) is lease:
            self.report(lease.ref, "Yield", number=lease.marks + 1)
        self.settle(lease, "FailFinally" if lease.failure else "Complete", lease.failure)

    def settle(self, lease: Lease | None, verb: str, text: bytes = b"") -> None:
        """Ends a lease. A second call for the same lease does nothing."""
        if lease and self.leases.get(lease.task) is lease:
            del self.leases[lease.task]
            lease.prefetch.held -= not lease.acknowledged
            self.link.touch()
            if lease.ref:
                self.report(lease.ref, verb, text if verb in CLASSES else b"")  # only a failure can have a text
            else:
                self.remember(lease.task, verb, text)

    def remember(self, task: int, verb: str, text: bytes) -> None:
        if verb in ("Complete", "FailFinally"):
            self.acknowledged[task] = verb, text
        if len(self.acknowledged) > ACKNOWLEDGED_MAX:
            self.acknowledged.popitem(last=False)

    def on_deliver(self, m: Table) -> None:
        one, kind = self.registrations.get(m["entry"]), _wire.decode("TaskHead", m["head"])["payload"]
        arrived: list[tuple[bytes, Lease]] = []
        start_by, yields = m["expires_ms"] and self.link.loop.time() + m["expires_ms"] / 1000, iter(m["yields"])
        for (task, attempt, _), data in zip(m["items"], m["parts"]):
            ref, marks = (task, attempt, m["epoch"]), next(yields, 0)
            if one:
                one.received, one.prefetch.credit = one.received + 1, one.prefetch.credit - 1
            if task in self.acknowledged:
                self.close_marks(ref, marks, *self.acknowledged.pop(task))
            elif task in self.leases:
                self.leases[task].ref = ref
                self.start(self.leases[task])
            elif marks % 2:
                self.close_marks(ref, marks, "FailFinally", b"the worker was lost while the task ran, and the task does not have acks_late")
            elif not one:
                self.report(ref, "Release")
            else:
                lease = self.leases[task] = Lease(task, ref, one.queue, one.prefetch, attempt > 1, marks, start_by)
                one.prefetch.held += 1
                self.report(ref, "AwaitedStart" if m["await_start"] else "Start")
                if m["await_start"]:
                    self.starting[ref] = m["entry"], lease, kind, data
                elif kind:
                    self.arrive(m["entry"], lease, kind, data)
                else:
                    arrived.append((data, lease))
        if m["start_first"]:
            self.link.flush()
        if one:
            one.feed.extend(arrived)
        self.wake()

    def arrive(self, number: int, lease: Lease, kind: int, data: bytes) -> None:
        """Passes a message to its consumer, after a download if it is a blob."""
        if kind:
            self.downloads.add(download := self.link.loop.create_task(self.download(number, lease, kind, data)))
            download.add_done_callback(self.downloads.discard)
        elif one := self.registrations.get(number):
            one.feed.append((data, lease))
            self.wake()
        else:
            self.settle(lease, "Release")

    def close_marks(self, ref: Ref, marks: int, verb: str, text: bytes) -> None:
        """Ends a redelivered task without running it."""
        if marks % 2 and verb != "Complete":
            self.report(ref, "Yield", number=marks)
        self.report(ref, verb, text)

    async def download(self, number: int, lease: Lease, kind: int, name: bytes) -> None:
        try:
            data = await self.blobs.unpack(kind, name, None)
        except Error as error:
            log.warning("cannot download the message of task %d: %s", lease.task, error)
            return self.settle(lease, "Fail", clip(f"cannot download the message: {error}"))
        self.arrive(number, lease, 0, data)

    def lose(self, ref: Ref) -> None:
        if (lease := self.leases.get(ref[0])) and lease.ref == ref:
            lease.ref = None
        elif report := self.unanswered.pop(ref, None):
            self.remember(ref[0], *report)

    def on_reported(self, m: Table) -> None:
        for task, attempt, epoch, code, verb, _, _ in m["items"]:
            ref, name = (task, attempt, epoch), refusal({**m, "code": code}).name if code else ""
            if verb == VERBS["Start"] and (starting := self.starting.pop(ref, None)):
                self.settle(starting[1], "Release") if code else self.arrive(*starting)
            if name in PASSING:
                self.link.loop.call_later(max(m["retry_after_ms"] / 1000, 0.1), self.report_again, ref)
            elif name == "STALE_LEASE":
                self.lose(ref)
            elif verb not in (VERBS["Start"], VERBS["Yield"]):
                self.unanswered.pop(ref, None)

    def on_signals(self, m: Table) -> None:
        for task, attempt, epoch, signal, code, _ in m["items"]:
            if signal == SIGNALS["LeaseLost"]:
                self.lose((task, attempt, epoch))
            elif signal in (SIGNALS["Cancel"], SIGNALS["Interrupt"]) and (lease := self.leases.get(task)):
                lease.cancelled |= code != _wire.ENUMS["ErrorCode"]["Expired"]  # that code is a recall, which the Start answers

    async def finish(self, timeout: float) -> None:
        """Requeues what is not acknowledged, and waits until the broker has stored all acknowledgements."""
        self.finishing = True
        self.link.touch()
        for number in list(self.registrations):
            self.cancel(number)
        for lease in list(self.leases.values()):
            self.conclude(lease) if lease.acknowledged else self.settle(lease, "Release")
        until = self.link.loop.time() + timeout
        while self.unanswered and not self.link.over and self.link.loop.time() < until:
            await asyncio.sleep(0.005)
