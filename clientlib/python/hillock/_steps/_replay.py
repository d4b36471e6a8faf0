"""The steps of one delivery: each gets its stored outcome or makes one, and the task suspends when all of them wait.

1. The coroutines run on the link's loop. They run no code of the application, and return entries.
2. A step is in `active` from the call until its value is decoded. The task can suspend only if all active steps are in `waits`.
3. A suspension also has the open waits of the journal that this delivery has not reached."""

from __future__ import annotations

import asyncio
import contextlib
import math
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, NamedTuple

from .._loop import hop, resolve, tell
from .._net._link import log
from .._net._wire import Table
from .._worker._retry import ONCE_BY_WORKER
from ..errors import Error
from ._branches import BUSY, UNSURE, Branches
from ._entries import NO_DEADLINE, Entry, suspension
from ._lease import Lease, Over

if TYPE_CHECKING:
    from .._job import Context
    from ..client import Client

STAY = 1.0  # seconds; a wait with less time left stays in the worker
POLL = 0.5  # seconds between two reads while steps wait in the worker
QUIET = 0.01  # seconds in which no step must have begun or ended before a suspension
PATIENCE, PATIENCE_MAX = 0.25, 8.0  # the same if a branch may be on its way to a step; it doubles with each delivery
WARN_AFTER = 30.0  # seconds for which a busy branch has kept the task in the worker
DAY = 86400.0


class Wait(NamedTuple):
    kind: str
    name: str
    topic: str
    deadline: float
    children: int  # how many more must end


class Replay:
    def __init__(self, job: Context, client: Client) -> None:
        self.job, self.loop, self.lease = job, client._link.loop, Lease(job, client, self.wake_all)
        self.journal = self.lease.journal
        self.used: set[str] = set()
        self.active: dict[object, object] = {}  # the task or thread of each
        self.activity = 0  # it changes whenever a step begins, waits or ends
        self.waits: dict[asyncio.Future[None], Wait] = {}
        self.branches, self.warned = Branches(job), False
        self.is_mock = client._link.url.startswith("mock://")  # it skips the time for which a task is suspended
        self.watcher: asyncio.Task[None] | None = None
        self.stirred: asyncio.Future[None] | None = None
        self.suspension = b""
        self.attempts: dict[str, asyncio.Future[None]] = {}  # by step: ends when its running attempt is stored or given up

    # ---- for any thread

    @contextlib.contextmanager
    def taking_step(self) -> Iterator[None]:
        step = object()
        self.active[step] = self.branches.enter()
        self.activity += 1
        try:
            yield
        finally:
            self.activity += 1
            del self.active[step]
            if self.waits:
                tell(self.loop, self.stir)

    def close(self) -> None:
        self.lease.over = True
        if self.active:
            tell(self.loop, self.wake_all)

    # ---- steps

    async def begin(self, kind: str, name: str) -> Entry | None:
        """Returns the step's outcome if it has one."""
        await self.lease.read(name)
        if name in self.used:
            raise self.lease.fail(name, "the name is used twice in this task; in a loop, put a counter into the name")
        self.used.add(name)
        if (step := self.journal.steps.get(name)) and step.kind != kind:
            raise self.lease.fail(name, f"the journal has it as a {step.kind.lower()} step, but the code now has a {kind.lower()} step; "
                                        "give the new step another name")
        return step.outcome if step else None

    async def run(self, name: str, attempt: Entry | None) -> Entry:
        """Stores the attempt that has just ended, if any. Returns the step's outcome, or a Scheduled entry when an attempt is due."""
        self.lease.called[name] = "Run"
        outcome = await (self.lease.store(attempt) if attempt else self.begin("Run", name))
        self.attempt_ended(name)
        if outcome and outcome.state != "Scheduled":
            return await self.lease.value(name, outcome)
        while True:
            await self.lease.read(name)
            if self.journal.cancels(name):
                return await self.cancel(Entry("Run", name))
            if self.journal.follows_failure(name):
                await self.lease.store(Entry("Run", name, "Scheduled"))
            elif (step := self.journal.steps.get(name)) and step.deadline > self.loop.time():
                await self.pause(Wait("Run", name, "", step.deadline, 0))
            else:
                self.attempts[name] = self.loop.create_future()
                return Entry("Run", name, "Scheduled", attempt=step.failures if step else 0)

    def attempt_ended(self, name: str) -> None:
        if ended := self.attempts.pop(name, None):
            resolve(ended)

    async def cancel(self, entry: Entry) -> Entry:
        """Returns after the running attempts of other steps, so that a compensation cannot overtake them."""
        outcome = await self.lease.store(entry._replace(state="Cancelled", ref=0))
        if self.attempts:
            await asyncio.wait(list(self.attempts.values()))
        return outcome

    async def sleep(self, name: str, delay_ms: int) -> Entry:
        return await self.wait(Entry("Sleep", name, "Scheduled", delay_ms), lambda: None)

    async def receive(self, name: str, topic: str, timeout_ms: int) -> Entry:
        """Returns the message, unless the step has expired or was cancelled."""
        scheduled = Entry("Receive", name, "Scheduled", timeout_ms, topic.encode())
        outcome = await self.wait(scheduled, lambda: self.journal.next_message(topic))
        return await self.lease.value(name, self.journal.messages[outcome.ref]) if outcome.state == "Done" else outcome

    async def submit(self, name: str, type: str, payload: bytes, options: Table) -> Entry:
        self.lease.called[name] = "Child"
        if outcome := await self.begin("Child", name):
            return outcome
        if self.journal.cancels(name):
            return await self.cancel(Entry("Child", name))
        if self.journal.follows_failure(name):
            await self.lease.store(Entry("Child", name, "Scheduled"))
        return await self.lease.store(Entry("Child", name, ref=await self.lease.submit(name, type, payload, options)))

    async def children(self, name: str, children: set[int], first: bool) -> Entry:
        ends = self.journal.child_ends

        def missing() -> int:
            count = sum(child not in ends for child in children)
            return int(count == len(children)) if first else count

        def finished() -> int | None:
            return None if missing() else min((ends[child][0], child) for child in children if child in ends)[1] if first else 0
        outcome = await self.wait(Entry("Wait", name, "Scheduled", NO_DEADLINE), finished, missing)
        if outcome.state == "Done" and (outcome.ref not in children if first else missing()):
            raise self.lease.fail(name, "the journal has it as a wait for other children; give the new step another name")
        return outcome

    async def child_ends(self, name: str, children: list[int]) -> list[Entry]:
        return [await self.lease.value(name, self.journal.child_ends[child][1]) for child in children]

    # ---- waiting

    async def wait(self, scheduled: Entry, finished: Callable[[], int | None], missing: Callable[[], int] = int) -> Entry:
        """`finished` returns the `ref` of the Done entry once the arrivals allow one, and `missing` counts the children until then."""
        kind, name, asked = scheduled.kind, scheduled.name, False
        if outcome := await self.begin(kind, name):
            return outcome
        while True:
            step = self.journal.steps.get(name)
            is_due = step.deadline <= self.loop.time() if step else scheduled.ref == 0
            if self.journal.cancels(name):
                return await self.cancel(scheduled)
            if (ref := finished()) is not None:
                return await self.lease.store(scheduled._replace(state="Done", ref=ref))
            if is_due and (asked or kind == "Sleep"):
                return await self.lease.store(scheduled._replace(state="Done" if kind == "Sleep" else "Expired", ref=0))
            if not is_due:
                await (self.pause(Wait(kind, name, scheduled.value.decode(), step.deadline, missing())) if step else
                       self.lease.store(scheduled))
            await self.lease.read(name, ask=(asked := is_due))  # a message wins over the timeout

    async def pause(self, wait: Wait) -> None:
        """Returns at the deadline, after an arrival, and when the delivery is over."""
        woken = self.loop.create_future()
        self.waits[woken] = wait
        timer = self.loop.call_at(wait.deadline, self.wake, woken) if wait.deadline < math.inf else None
        if not self.watcher or self.watcher.done():
            self.watcher = self.loop.create_task(self.watch())
        self.stir()
        try:
            await woken
        finally:
            self.wake(woken)
            if timer:
                timer.cancel()

    def stir(self) -> None:
        self.activity += 1
        if self.stirred:
            resolve(self.stirred)

    def wake(self, woken: asyncio.Future[None]) -> None:
        if self.waits.pop(woken, None):
            resolve(woken)
            self.stir()

    def wake_all(self) -> None:
        for woken in list(self.waits):
            self.wake(woken)

    def time_left(self) -> float:
        return min(wait.deadline for wait in self.waits.values()) - self.loop.time()

    def may_suspend(self) -> bool:
        return 0 < len(self.waits) == len(self.active) and self.time_left() >= (0 if self.is_mock else STAY)

    def unreached(self) -> tuple[list[Wait], bool]:
        """Returns the waits of earlier deliveries that this one has not reached, and whether one of them could go on."""
        journal, waits, overdue = self.journal, [], False
        for name in journal.scheduled - self.used:
            step = journal.steps[name]
            has_arrived = journal.next_message(step.topic) is not None if step.topic else step.kind == "Wait" and bool(journal.child_ends)
            is_due = step.deadline <= self.loop.time()
            overdue = overdue or has_arrived or is_due or journal.cancels(name)
            if step.topic or not is_due:
                waits.append(Wait(step.kind, name, step.topic, math.inf if is_due else step.deadline, int(step.kind == "Wait")))
        return waits, overdue

    async def rest(self, seconds: float) -> asyncio.Future[None]:
        """Ends early if a step begins to wait or ends. Returns the future that tells so."""
        self.stirred = self.loop.create_future()
        await asyncio.wait([self.stirred], timeout=seconds)
        return self.stirred

    async def stays_quiet(self, seconds: float) -> bool:
        """Gives the other branches of the handler the time to begin their next step."""
        async def turns() -> None:
            for _ in range(10):
                await asyncio.sleep(0)
        before = self.activity
        stirred = await self.rest(seconds)
        for loop in self.branches.loops() if self.activity == before else ():  # it may be too busy to have run them yet
            await asyncio.wait([asyncio.ensure_future(hop(loop, turns())), stirred], return_when=asyncio.FIRST_COMPLETED)
        return self.activity == before

    async def watch(self) -> None:
        """Runs while steps wait. It suspends the task, or else looks for arrivals."""
        next_read, quiet = self.loop.time() + POLL, 0.0
        with contextlib.suppress(Error, Over):  # the waiting steps get it from `Lease.check`
            while self.waits:
                self.lease.check()
                pause = min(max(quiet / 4, QUIET), POLL)
                if not self.may_suspend():
                    quiet = 0
                    await self.rest(next_read - self.loop.time())
                elif await self.stays_quiet(pause) and self.may_suspend():
                    before, asked = self.activity, self.loop.time()
                    finding = await self.branches.examine(set(self.active.copy().values()))
                    quiet = quiet + pause + self.loop.time() - asked if self.activity == before and self.may_suspend() else 0
                    if quiet:
                        self.suspend_if_idle(quiet, *finding)
                else:
                    quiet = 0
                if self.waits and self.loop.time() >= next_read:
                    await self.lease.read(next(iter(self.waits.values())).name, ask=True)
                    next_read = self.loop.time() + POLL
        self.wake_all()

    def suspend_if_idle(self, quiet: float, state: int, branch: str) -> None:
        """If the handler may have more to do, the task is delivered again after a pause that doubles, and then gets more time."""
        if state == BUSY:
            if quiet >= WARN_AFTER and not self.warned:
                self.warned = True
                log.warning("task %d (%s) cannot suspend, because %s is busy outside of steps", self.job.task, self.job.type, branch)
            return
        unreached, overdue = self.unreached()
        growth, again = 2.0 ** min(self.job.attempt - 1, 20), math.inf
        if overdue or state == UNSURE:
            if quiet < min(PATIENCE * growth, PATIENCE_MAX, self.job._execution_ms / 2000 or math.inf):
                return
            if not self.is_mock or PATIENCE * growth < PATIENCE_MAX:
                again = min(growth / 2, DAY)
        self.suspend([*self.waits.values(), *unreached], again)

    def suspend(self, waits: list[Wait], longest: float) -> None:
        self.lease.check()
        left = min(min(wait.deadline for wait in waits) - self.loop.time(), longest)
        if self.job._once == ONCE_BY_WORKER:
            raise self.lease.fail(waits[0].name, "the function has at_most_once, so its worker would refuse the delivery after "
                                                 "the wait; first run `hillock queue set QUEUE --redelivery never`")
        self.suspension = suspension(NO_DEADLINE if left == math.inf else math.ceil(max(left, 0) * 1000), self.journal.arrivals,
                                     min((wait.children for wait in waits if wait.children), default=0),
                                     [(wait.kind, wait.topic or wait.name) for wait in waits])
        self.close()
