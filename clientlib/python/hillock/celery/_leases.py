"""Consumes queues in the manner of AMQP: a message stays leased until it is acknowledged, and a channel's consumers share a prefetch limit.

It takes the place of the client's own worker, which ties a lease to a running handler. Everything here runs on the client's loop.

1. After a WELCOME, the SERVE that lists the leases goes before any report. One SERVE is in flight at a time.
2. A report that ends a lease is repeated until the broker has answered it. Only `finish` waits for the answers.
3. A task is reported as started when it goes to the pool. A message for any other consumer starts when that consumer gets it.
4. If the broker redelivers a task that this session still holds or has acknowledged, Celery does not get it a second time.
5. A task that Celery acknowledges at its start keeps its lease until it ends, so that the broker sees it run and fail. If it runs for
   longer than MARK_S, the acknowledgement is stored as a streamed item, the *mark*. A task with an odd number of marks is never run
   again: its new lease waits for the outcome of the first run (_lost_leases.py). A failure or a cancellation adds a second mark, so that
   an operator can retry the task.
6. Releases are sorted so that the tasks keep their order. They are sent only when no SERVE is pending, because deliveries can arrive
   until its answer."""

from __future__ import annotations

import asyncio
import collections
import dataclasses
import itertools
import math
from collections.abc import Callable
from typing import NamedTuple

from .._job import Ref, clip
from .._loop import Inbox, resolve
from .._net import _wire
from .._net._link import PASSING, Part, log, refusal
from .._net._transit import ClientTimeout, TransitTimer
from .._net._wire import Table
from .._tasks import FRAME_ITEMS
from .._worker._returns import release_order
from ..client import Client
from ..errors import Error, InvalidInput, Permanent, Transient
from ._lost_leases import DONE, FAILED, LOST, RETRIED, LostLeases, Run
from ._prefork import is_unwritten

VERBS = {**_wire.ENUMS["ReportVerb"], "FailFinally": _wire.ENUMS["ReportVerb"]["Fail"],
         "AwaitedStart": _wire.ENUMS["ReportVerb"]["Start"], "ReleaseUnrun": _wire.ENUMS["ReportVerb"]["Release"]}
# Only the classes for bad input end a task as failed. The others retry it or make it a dead letter.
CLASSES = {"Reject": Permanent.code, "Fail": Transient.code, "FailFinally": InvalidInput.code}
SIGNALS = _wire.ENUMS["Signal"]
FLAGS = {"Complete": _wire.ENUMS["ReportFlag"]["LateAck"],
         **dict.fromkeys(("AwaitedStart", "ReleaseUnrun"), _wire.ENUMS["ReportFlag"]["Await"])}
RELEASES = ("Release", "ReleaseUnrun")
VERDICTS = {DONE: ("Complete", b""),
            FAILED: ("FailFinally", b"the task failed on a worker that had lost its lease; the error is in that worker's log"),
            LOST: ("FailFinally", b"the worker was lost while the task ran, and the task does not have acks_late")}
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
    slots: int = 0  # with worker_disable_prefetch, the size of the pool. An acknowledged task then counts until it ends

    def room(self) -> int:
        return max(min(self.limit, self.slots or CREDIT_MAX, CREDIT_MAX) - self.held, 0)


@dataclasses.dataclass(eq=False)
class Lease:
    """`ref` is None after the broker has taken the task back."""
    task: int
    ref: Ref | None
    queue: str
    prefetch: Prefetch
    redelivered: bool
    marks: int  # stored by earlier deliveries
    position: int = 0  # in the order of this session's deliveries
    start_by: float = 0  # the loop's time at which the task expires, or 0
    start_first: bool = False  # it must not run before its Start is sent
    await_start: bool = False  # nor before that is answered
    once: bool = False  # it is delivered at most once
    last_attempt: bool = False
    started: bool = False
    has_ended: bool = False  # its code no longer runs
    time_limit_at: float = math.inf  # the loop's time at which it reaches Celery's hard time limit
    pool_job: object = None  # the pool's job for an at-most-once task
    in_doubt: bool = False  # another worker has started it. It does not count against the prefetch limit
    fate: dict[str, str] = dataclasses.field(default_factory=dict)
    cancelled: bool = False
    acknowledged: bool = False
    # The thread of the request clears `running` and then reads `marked`. The loop sets `marked` and then reads `running`. So at least
    # one of them concludes the lease.
    running: bool = False  # an acknowledgement does not end the lease yet
    marked: bool = False
    failure: bytes = b""

    def claim(self, fate: str) -> bool:
        """A consumer's thread claims the task to "run" it, and the loop to "return" it. The first wins, because setdefault is atomic."""
        return self.fate.setdefault("", fate) == fate

    def counts_against_limit(self) -> bool:
        return not self.in_doubt and (not self.acknowledged or bool(self.prefetch.slots))

    def run(self) -> Run:
        return Run(self.task, self.marks + 1)


class Outcome(NamedTuple):
    """A report that ends a lease. `lease` is None if Celery never got the delivery."""
    verb: str
    text: bytes
    position: int
    lease: Lease | None = None
    once: bool = False

    def release_order(self) -> int:
        return release_order(self.position, self.once)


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
    def __init__(self, client: Client, wake: Callable[[], None]) -> None:
        super().__init__(client._link)
        self.blobs, self.wake, self.lost = client._blobs, wake, LostLeases(client)
        self.positions = itertools.count(1)
        self.registrations: dict[int, Registration] = {}
        self.leases: dict[int, Lease] = {}
        self.unanswered: dict[Ref, Outcome] = {}
        self.acknowledged: collections.OrderedDict[int, Outcome] = collections.OrderedDict()  # too late: the lease was lost
        self.reports: list[tuple[Ref, str, bytes, int]] = []
        self.releases: list[Ref] = []  # not sent yet
        self.unmarked: list[Lease] = []
        self.starting: dict[Ref, tuple[Lease, asyncio.Future[bool]]] = {}  # until the broker answers the Start
        self.confirmed_until = 0.0  # the loop's time up to which the broker keeps this connection's leases
        self.downloads: set[asyncio.Task[None]] = set()
        self.closed = False  # it starts no more tasks. Any thread can set it
        self.registering = False  # a worker names its queues one by one, and the first must not get all the credit
        self.registered = False  # the broker has accepted the last SERVE of this connection
        self.drained = self.stopped = False  # by an operator
        self.after_drain: Callable[[], None] = lambda: None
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

    def set_limit(self, prefetch: Prefetch, limit: int, slots: int) -> None:
        prefetch.limit = limit
        prefetch.slots = slots
        self.declare() if prefetch.credit > prefetch.room() else self.link.touch()

    def room(self, prefetch: Prefetch) -> int:
        return 0 if self.closed or self.registering else prefetch.room()

    def stop_taking(self) -> None:
        """Takes no more tasks, and requeues those that have not started."""
        self.closed = True
        if self.registrations:  # an empty SERVE would list a session as a worker that only sends events or replies
            self.declare()
        for lease in list(self.leases.values()):
            if lease.claim("return"):
                self.settle(lease, "Release")

    def drain(self) -> None:
        """The broker forgets a drain when it restarts, so each later HELLO repeats it."""
        self.drained = True
        self.link.hello["features"] |= _wire.ENUMS["Feature"]["Drained"]
        self.stop_taking()

    def declare(self) -> None:
        self.changed = True
        self.link.touch()

    def serve(self) -> None:
        self.serving, self.changed, correlation = list(self.registrations), False, next(self.link.numbers)
        for one in self.registrations.values():
            one.prefetch.credit = self.room(one.prefetch)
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
            self.serving, self.registered = None, True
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
            self.link.touch()
        if error.name == "BLOCKED" and m["correlation"]:
            self.listed()
        if error.name == "BLOCKED" or error.name in PASSING:
            log.warning("%s", error)
            self.registered = False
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

    def started(self) -> dict[Ref, Lease | None]:
        """The tasks that must not go back to their queues. None stands for one whose outcome the broker has not answered."""
        claimed = {lease.ref: lease for lease in self.leases.values() if lease.ref and lease.fate.get("") == "run"}
        return {**claimed, **{ref: None for ref, outcome in self.unanswered.items() if outcome.verb not in RELEASES}}

    def up(self, moved: bool) -> None:
        if moved:  # the ids now mean other tasks
            for lease in self.leases.values():
                lease.ref, lease.prefetch.held = None, 0
            self.leases, self.unanswered, self.acknowledged = {}, {}, collections.OrderedDict()
        for one in self.registrations.values():
            one.received = 0
        self.changed = self.must_list = bool(self.registrations or self.leases or self.unanswered or self.changed)
        self.reports, self.releases = [], []
        for ref in self.unanswered:
            self.send_outcome(ref)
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
        self.serving, self.confirmed_until, self.registered = None, 0, False
        while self.starting:
            lease, answer = self.starting.popitem()[1]
            self.settle(lease, "ReleaseUnrun")
            resolve(answer, False)
        if self.link.over:
            for one in self.registrations.values():
                one.answer.put(error)
            self.wake()

    def flush(self) -> None:
        if self.changed and self.serving is None:
            self.serve()
        if self.releases and self.serving is None:
            self.queue_releases()
        for at in range(0, len(self.reports), FRAME_ITEMS):
            reports = self.reports[at:at + FRAME_ITEMS]
            items = [(*ref, len(text), number, 0, VERBS[verb], FLAGS.get(verb, 0), CLASSES.get(verb, 0))
                     for ref, verb, text, number in reports]
            self.link.send("Report", {"items": items}, b"".join(text for _, _, text, _ in reports))
        self.reports.clear()
        if self.finishing and self.unanswered:
            self.link.send("Ping", {})  # ends the delay of late acknowledgements
        for number, one in self.registrations.items() if not self.changed else ():
            if (more := self.room(one.prefetch) - one.prefetch.credit) > 0:
                one.prefetch.credit += more
                self.link.send("Credit", {"items": [(number, more)]})

    # ---- messages

    def report(self, ref: Ref, verb: str, text: bytes = b"", number: int = 0) -> None:
        self.reports.append((ref, verb, text, number))
        self.link.touch()

    def end(self, ref: Ref, outcome: Outcome) -> None:
        self.unanswered[ref] = outcome
        self.send_outcome(ref)

    def send_outcome(self, ref: Ref) -> None:
        outcome = self.unanswered[ref]
        if outcome.verb in RELEASES:
            self.releases.append(ref)
            self.link.touch()
        else:
            self.report(ref, outcome.verb, outcome.text)

    def queue_releases(self) -> None:
        outcomes = {ref: self.unanswered[ref] for ref in self.releases if ref in self.unanswered}
        for ref in sorted(outcomes, key=lambda ref: outcomes[ref].release_order()):
            self.reports.append((ref, outcomes[ref].verb, b"", 0))
        self.releases.clear()

    def report_again(self, ref: Ref) -> None:
        if ref in self.unanswered:
            self.send_outcome(ref)
        elif lease := self.leases.get(ref[0]):
            self.start(lease)

    def start(self, lease: Lease) -> None:
        """Reports the start and the marks, as far as they are due. All are safe to repeat."""
        if lease.ref and lease.started:
            self.report(lease.ref, "Start")
        self.report_marks(lease)

    def report_marks(self, lease: Lease) -> None:
        if lease.ref and lease.marked and self.holds(lease):
            self.report(lease.ref, "Yield", number=lease.marks)
            if lease.cancelled:  # the broker will end the task without waiting for it
                self.report(lease.ref, "Yield", number=lease.marks + 1)

    def holds(self, lease: Lease) -> bool:
        return self.leases.get(lease.task) is lease

    def begin(self, lease: Lease) -> None:
        lease.started = True
        if self.holds(lease):
            self.start(lease)

    async def begin_first(self, lease: Lease) -> bool:
        """For a task whose start the broker must know before it runs. If this returns False, the task has been given back."""
        if not (lease.ref and self.holds(lease) and self.link.connection):
            self.settle(lease, "Release")
            return False

        if not lease.await_start:
            self.begin(lease)
            self.link.flush()
            return True

        answer: asyncio.Future[bool] = self.link.loop.create_future()
        self.starting[lease.ref] = lease, answer
        self.report(lease.ref, "AwaitedStart")
        return await answer

    def obstacle(self, lease: Lease) -> tuple[str, str] | None:
        """If the task must not start, returns the verb that ends its lease, and the reason. Any thread can call it."""
        if self.closed and not lease.started:
            return "Release", "the worker takes no more tasks"
        if not lease.ref or not self.holds(lease) or self.link.over:
            return "Release", "the worker has lost its lease"
        if lease.cancelled:
            return "Cancelled", "it was cancelled"
        if lease.start_by and lease.start_by <= self.link.loop.time():  # once it is reported as started, a Release cannot expire it
            return "FailFinally" if lease.started else "Release", "it expired in the worker's prefetch"
        return None

    def acknowledge(self, lease: Lease) -> None:
        if not lease.running:
            self.conclude(lease)
        elif self.holds(lease):
            lease.acknowledged = True
            if not lease.counts_against_limit():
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
            else:
                self.report_marks(lease)
        self.unmarked.clear()

    def conclude(self, lease: Lease) -> None:
        """Reports the outcome of an acknowledged task."""
        if lease.failure and lease.marked and lease.ref and self.holds(lease):
            self.report(lease.ref, "Yield", number=lease.marks + 1)
        self.settle(lease, "FailFinally" if lease.failure else "Complete", lease.failure)

    def settle(self, lease: Lease | None, verb: str, text: bytes = b"") -> None:
        """Ends a lease. A second call for the same lease does nothing."""
        if not lease or not self.holds(lease):
            return
        del self.leases[lease.task]
        lease.prefetch.held -= lease.counts_against_limit()
        if self.lost.running:
            self.lost.running.discard(lease.run())
        self.link.touch()

        outcome = Outcome(verb, text if verb in CLASSES else b"", lease.position, lease, lease.once)  # only a failure can have a text
        if lease.ref:
            self.end(lease.ref, outcome)
        else:
            self.remember(outcome)

    def abandon(self, lease: Lease) -> None:
        """Ends a lease whose consumer has gone without a verdict."""
        may_have_run = lease.started and not is_unwritten(lease.pool_job)
        if lease.once and may_have_run and not lease.cancelled:
            self.settle(lease, "Reject", b"its worker stopped, and an at-most-once task is not delivered again")
        else:
            self.settle(lease, "Release")

    def remember(self, outcome: Outcome) -> None:
        """Keeps an outcome that came too late for its lease, for the next delivery of the task."""
        lease = outcome.lease
        if not lease or lease.cancelled or outcome.verb not in ("Complete", "FailFinally"):
            return
        self.acknowledged[lease.task] = outcome
        if len(self.acknowledged) > ACKNOWLEDGED_MAX:
            self.acknowledged.popitem(last=False)
        if lease.marked:
            self.lost.ended(lease.run(), DONE if outcome.verb == "Complete" else FAILED)

    def recall(self, lease: Lease, verb: str) -> None:
        """Ends the lease if its task has not started. Celery still has the message, so it goes on counting against the prefetch limit."""
        if lease.ref and lease.claim("return"):
            self.end(lease.ref, Outcome(verb, b"", lease.position, once=lease.once))
            lease.ref = None

    def on_deliver(self, m: Table) -> None:
        one, kind = self.registrations.get(m["entry"]), _wire.decode("TaskHead", m["head"])["payload"]
        yields = iter(m["yields"])
        for (task, attempt, _), data in zip(m["items"], m["parts"]):
            ref, marks = (task, attempt, m["epoch"]), next(yields, 0)
            if one:
                one.received, one.prefetch.credit = one.received + 1, one.prefetch.credit - 1
            if self.end_as_remembered(ref, marks) or self.renew(ref, marks, m):
                continue
            if not one or self.closed:
                self.end(ref, Outcome("Release", b"", next(self.positions), once=m["once"]))
                continue

            lease = self.leases[task] = Lease(task, ref, one.queue, one.prefetch, attempt > 1, marks, in_doubt=bool(marks % 2))
            self.note_delivery(lease, m)
            if lease.in_doubt:
                self.lost.spawn(self.resolve_doubt(m["entry"], lease, attempt, kind, data))
            else:
                one.prefetch.held += 1
                self.arrive(m["entry"], lease, kind, data)
        self.link.touch()
        self.wake()

    def note_delivery(self, lease: Lease, m: Table) -> None:
        lease.position, lease.once, lease.last_attempt = next(self.positions), m["once"], m["last_attempt"] or m["once"]
        lease.start_by = m["expires_ms"] and self.link.loop.time() + m["expires_ms"] / 1000
        lease.await_start, lease.start_first = m["await_start"], m["start_first"] or m["await_start"]

    def end_as_remembered(self, ref: Ref, marks: int) -> bool:
        """Reports the outcome that this session has for a redelivered task, unless an operator has retried the task since."""
        outcome = self.acknowledged.pop(ref[0], None)
        if not outcome or not outcome.lease or marks > outcome.lease.marks | 1:  # a failure has closed the mark of that run
            return False
        self.close_mark(ref, marks, outcome.verb)
        self.end(ref, outcome)
        if outcome.lease.marked:
            self.lost.settled(outcome.lease.run())
        return True

    def renew(self, ref: Ref, marks: int, m: Table) -> bool:
        """Gives the new lease to a redelivered task that this session still holds."""
        if not (lease := self.leases.get(ref[0])):
            return False

        if (marks != lease.marks or self.closed) and lease.claim("return"):  # other marks mean that another worker has run it
            lease.ref = None
            self.settle(lease, "Release")
            return False

        self.lost.running.discard(lease.run())
        lease.ref, lease.cancelled = ref, False
        if lease.fate.get("") == "return":
            lease.fate.clear()
        if not lease.in_doubt:
            lease.marks = marks - marks % 2
        self.note_delivery(lease, m)
        self.start(lease)
        return True

    async def resolve_doubt(self, number: int, lease: Lease, attempt: int, kind: int, data: bytes) -> None:
        """Ends a task that another worker has started in the way in which it ends there."""
        def is_wanted() -> bool:
            return bool(lease.ref) and self.holds(lease) and not self.link.over
        run = Run(lease.task, lease.marks)
        verdict = await self.lost.await_outcome(run, attempt, is_wanted, self.confirmed)

        if not lease.ref or not is_wanted():
            self.settle(lease, "Release")
        elif verdict == RETRIED:
            self.close_mark(lease.ref, lease.marks, "Release")
            lease.marks, lease.in_doubt = lease.marks + 1, False
            lease.prefetch.held += 1
            self.arrive(number, lease, kind, data)
            self.wake()
        else:
            verb, text = VERDICTS[verdict]
            self.close_mark(lease.ref, lease.marks, verb)
            self.settle(lease, verb, text)
            if verdict != LOST:
                self.lost.settled(run)

    def arrive(self, number: int, lease: Lease, kind: int, data: bytes) -> None:
        """Passes a message to its consumer, after a download if it is a blob."""
        if kind:
            self.downloads.add(download := self.link.loop.create_task(self.download(number, lease, kind, data)))
            download.add_done_callback(self.downloads.discard)
        elif one := self.registrations.get(number):
            one.feed.append((data, lease))
        else:
            self.settle(lease, "Release")

    def close_mark(self, ref: Ref, marks: int, verb: str) -> None:
        """Lets the task run again later, unless `verb` completes it."""
        if marks % 2 and verb != "Complete":
            self.report(ref, "Yield", number=marks)

    async def download(self, number: int, lease: Lease, kind: int, name: bytes) -> None:
        try:
            data = await self.blobs.unpack(kind, name, None)
        except Error as error:
            log.warning("cannot download the message of task %d: %s", lease.task, error)
            return self.settle(lease, "Fail", clip(f"cannot download the message: {error}"))
        self.arrive(number, lease, 0, data)
        self.wake()

    def lose(self, ref: Ref) -> None:
        if (lease := self.leases.get(ref[0])) and lease.ref == ref:
            lease.ref = None
            if lease.marked and not lease.cancelled:
                self.lost.goes_on(lease.run())
        elif outcome := self.unanswered.pop(ref, None):
            self.remember(outcome)

    def on_reported(self, m: Table) -> None:
        for task, attempt, epoch, code, verb, _, _ in m["items"]:
            ref, name = (task, attempt, epoch), refusal({**m, "code": code}).name if code else ""
            if verb == VERBS["Start"] and (starting := self.starting.pop(ref, None)):
                lease, answer = starting
                lease.started = not code
                resolve(answer, lease.started)
                if code:
                    self.settle(lease, "Release")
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
            elif signal in (SIGNALS["Drain"], SIGNALS["Stop"]):
                self.stopped |= signal == SIGNALS["Stop"]
                self.drain()
                self.after_drain()
            elif signal in (SIGNALS["Cancel"], SIGNALS["Interrupt"]) and (lease := self.leases.get(task)):
                is_recall = code == _wire.ENUMS["ErrorCode"]["Expired"]  # if the task has started, its Start answers that
                lease.cancelled |= not is_recall
                if lease.cancelled and lease.in_doubt and lease.ref:
                    self.close_mark(lease.ref, lease.marks, "Cancelled")
                self.recall(lease, "Release" if is_recall else "Cancelled")
                self.report_marks(lease)

    async def finish(self, timeout: float) -> None:
        """Requeues what is not acknowledged, and waits until the broker has stored all acknowledgements."""
        self.finishing = True
        self.link.touch()
        for number in list(self.registrations):
            self.cancel(number)
        for lease in list(self.leases.values()):
            self.conclude(lease) if lease.acknowledged else self.abandon(lease)
        timer = TransitTimer(ClientTimeout(timeout, self.link.transit), self.link.loop.time())  # they may wait behind a slow transfer
        while (self.unanswered or self.lost.unpublished) and not self.link.over and timer.left():
            await asyncio.sleep(0.005)
        self.lost.close()
