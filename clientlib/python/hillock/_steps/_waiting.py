"""The steps of one delivery that wait, and what happens when all of them do: errors are released, unreached steps are judged, or
the task suspends.

1. Everything but the methods for any thread runs on the link's loop.
2. A step is in `active` from the call until its value is decoded. The task can suspend only if all active steps are in `waits`.
3. A suspension also has the open waits of the journal that this delivery has not reached.
4. The task never suspends while errors are held, or steps are held up by unreached ones."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import math
import threading
from collections.abc import Iterator, Sized
from typing import NamedTuple

from .._job import ONCE_BY_WORKER
from .._loop import hop, resolve, tell
from .._loops._clock import monotonic
from .._net._link import log
from .._waits import RUNNING
from ..errors import Error, Internal
from . import _late
from ._asyncio_tasks import BUSY, IDLE, UNSEEN, UNSURE, UNTRACKED, Finding
from ._branches import Branches
from ._cancellation import CANCELLATION, FAILURE, Call
from ._entries import NO_DEADLINE, at_once, suspension
from ._hand_back import hand_back_if_due
from ._journal import CLOCK_STEP
from ._lease import Lease, Over

STAY = 1.0 + CLOCK_STEP  # seconds; a wait with less time left stays in the worker
POLL = 0.5  # seconds between two reads while steps wait in the worker
QUIET = 0.01  # seconds in which no step must have begun or ended before a suspension
PATIENCE, PATIENCE_MAX = 0.25, 8.0  # the same if a branch may be on its way to a step; it doubles with each delivery
BUSY_BEFORE_STOP = 300.0  # seconds for which a busy branch can still reach a step whose absence would stop the task
WARN_AFTER = 30.0  # seconds for which a busy branch has kept the task in the worker
MARGIN = 2 * POLL  # seconds of the attempt's time limit that a wait on suspicion leaves unused
DAY = 86400.0


class Wait(NamedTuple):
    kind: str  # empty if the step waits only for the rest of this delivery
    name: str
    topics: tuple[str, ...] = ()
    deadline: float = math.inf
    children: int = 0  # how many more must end

    def lines(self) -> list[tuple[str, str]]:
        """For a suspension."""
        own = [(self.kind, self.name)] if self.kind not in ("", "Receive") else []
        return own + [("Receive", topic) for topic in self.topics]


class Waiting:
    def __init__(self, lease: Lease, attempts: Sized) -> None:
        self.attempts = attempts  # those that are running
        self.lease, self.job, self.journal, self.loop = lease, lease.job, lease.journal, lease.link.loop
        self.cancellation, self.branches = lease.cancellation, Branches(lease.job, self.loop)
        self.used: set[str] = set()  # the names of the steps that this delivery has reached
        self.active: dict[Call, object] = {}  # the branch of each
        self.activity = 0  # it changes whenever a step begins, waits or ends
        self.waits: dict[asyncio.Future[None], Wait] = {}
        self.is_mock = lease.link.url.startswith("mock://")  # it skips the time for which a task is suspended
        self.watcher: asyncio.Task[None] | None = None
        self.stirred: asyncio.Future[None] | None = None
        self.suspension = b""
        self.suspended_at = self.waited = 0.0  # in loop time; the seconds for which the handler had been quiet by then
        self.is_reported = False  # the worker has taken the suspension
        self.reporting = threading.Lock()
        self.waker: asyncio.Task[None] | None = None
        self.late: _late.Late | None = None  # the steps that have come after it
        self.unseen_end: _late.LateEnd | None = None  # set at a suspension at which the handler was not seen to rest
        self.starting: dict[Call, None] = {}  # the steps and markers that unreached steps hold up
        self.passed_markers: set[str] = set()  # those that old code has passed
        self.is_dry_run = False  # a test replays a saved journal, so nothing may run or be stored
        self.patience = self.within_time_limit(PATIENCE_MAX)  # seconds for which other branches can still delay held errors
        self.warned = False
        self.has_overlap = False  # two steps have been active at once
        self.may_wait_long: bool | None = None  # before a hand-back; None until a step waits for a marker

    # ---- for any thread

    @contextlib.contextmanager
    def taking_step(self, call: Call) -> Iterator[None]:
        self.active[call] = call.branch = self.branches.enter()
        self.has_overlap |= len(self.active) > 1
        if len(self.active) == 1:
            self.lease.unreached.begin_group()
        self.activity += 1
        try:
            yield
        finally:
            self.activity += 1
            del self.active[call]
            if self.waits:
                tell(self.loop, self.stir)

    def may_suspend_without_caller(self) -> bool:
        """For a step that has just become active. The link's loop may already have seen that all steps wait, and act on that.

        The order matters, because a suspension is set before it ends the waits."""
        return bool(self.waits or self.suspension)

    def close(self) -> None:
        self.lease.over = True
        if self.active:
            tell(self.loop, self.wake_all)

    def take_suspension(self, has_ended_by_it: bool) -> bytes:
        """`has_ended_by_it`: the handler has raised Suspended."""
        with self.reporting:
            self.is_reported = True
            if self.suspension and self.unseen_end and not has_ended_by_it:
                self.replay_for_end(self.unseen_end)
            return self.suspension

    def replay_for_end(self, end: _late.LateEnd) -> None:
        """The replay must get at least as far as this delivery has, and still leave the handler the time to react to a suspension."""
        seconds = end.seconds + self.loop.time() - self.suspended_at
        end = dataclasses.replace(end, seconds=seconds, replays_left=end.replays_left if self.has_time_for(seconds) else 0)
        tell(self.loop, _late.remember_end, self.lease, end)

        if end.replays_left:
            self.suspension = _late.shortened(self.suspension, _late.pause_after_end(self.job.attempt))
        else:
            log.warning("task %d (%s) has ended after its suspension, so its outcome does not count and it keeps waiting; if it was still "
                        "at work, put that work into `with step.hold()`", self.job.task, self.job.type)

    def has_time_for(self, seconds: float) -> bool:
        return monotonic() + seconds + MARGIN < self.job.times_out_at

    # ---- one step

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

    async def park(self, name: str) -> None:
        """As `pause`, for a step that must not go on now. Raises Over when the task has been handed over."""
        self.lease.check()
        await self.pause(Wait("", name))
        self.lease.check()

    async def hold(self, call: Call, kind: int) -> None:
        """Returns when the handler may get the step's outcome."""
        if not self.cancellation.must_hold(call, kind) and not self.is_dry_run:  # there, an error must not cut other branches short
            return
        self.cancellation.held[call] = kind
        try:
            while call in self.cancellation.held:
                await self.park(call.name)
        finally:
            self.cancellation.held.pop(call, None)

    async def pass_error(self, call: Call, error: Error, is_cancellation: bool) -> None:
        """As `hold`, for an error that the branch is about to get."""
        await self.hold(call, CANCELLATION if is_cancellation else FAILURE)
        self.cancellation.note_turn(call)
        if is_cancellation:
            self.cancellation.note_cancellation(call)
        else:
            self.cancellation.note_failure(error)

    async def hold_start(self, call: Call) -> None:
        """As `park`, for a step that unreached ones hold up. The caller then looks again."""
        self.starting[call] = None
        try:
            await self.park(call.name)
        finally:
            del self.starting[call]

    async def end_dry_run(self, name: str) -> None:
        """A branch of a dry run gets no further than its stored outcomes."""
        while self.is_dry_run:
            await self.park(name)

    def note_late(self, name: str) -> None:
        """A branch has called this step, perhaps after the suspension. This runs before the step itself reaches the loop."""
        if not self.suspended_at or name in self.journal.scheduled or name in self.used:
            return

        earlier = _late.earlier(self.lease) or _late.Late()
        is_first = self.late is None
        if self.late is None:
            is_repeat = name in earlier.steps  # the suspension has allowed for that
            self.late = _late.Late(seconds=earlier.seconds, repeats=earlier.repeats + 1 if is_repeat else 0)
            _late.remember(self.lease, self.late)

        # A step that comes right after the suspension was released by it, so a longer wait would not have helped.
        lateness = self.loop.time() - self.suspended_at
        self.late.seconds = max(self.late.seconds, lateness + self.waited * (lateness > PATIENCE))
        self.late.steps.add(name)
        if is_first and not self.late.repeats:
            self.replay_now(name)

    def replay_now(self, name: str) -> None:
        with self.reporting:
            if not self.is_reported:
                self.suspension = at_once(self.suspension)
                return
        self.waker = self.loop.create_task(_late.wake(self.lease, name))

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

    # ---- all steps

    def is_handing_over(self) -> bool:
        return self.job.is_leaving() and not self.job.at_most_once

    def must_stay(self) -> bool:
        """After a hand-over, the next delivery would no longer know that a step may have been cut off."""
        return bool(self.cancellation.held) or any(map(self.cancellation.keeps_cut_off, self.starting))

    def all_wait(self) -> bool:
        return 0 < len(self.waits) == len(self.active)

    def has_work(self) -> bool:
        """True if there are errors to release, steps to judge or a task to suspend, once the branches are at rest."""
        if self.cancellation.holds_results():  # they wait only until the other steps have begun, whose attempts may depend on them
            return len(self.waits) + len(self.attempts) == len(self.active)
        if not self.all_wait():
            return False
        time_left = min(wait.deadline for wait in self.waits.values()) - self.loop.time()
        return bool(self.cancellation.held or self.starting) or time_left >= (0 if self.is_mock else STAY)

    def within_time_limit(self, seconds: float) -> float:
        return min(seconds, self.job.execution_ms / 2000 or math.inf)

    def unreached(self) -> tuple[list[Wait], bool]:
        """Returns the waits of earlier deliveries that this one has not reached, and whether one of them could go on."""
        journal, waits, overdue = self.journal, [], False
        for name in journal.scheduled - self.used:
            step = journal.steps[name]
            for_children = step.kind in ("Wait", "Race")  # the journal does not say for which
            has_arrived = journal.first_arrival(step.topics) is not None or (for_children and bool(journal.children.ends))
            is_due = step.deadline <= self.loop.time()
            is_cancelled = journal.cancelling and (not journal.cancelled_at or journal.began_before_cancellation(name))
            overdue = overdue or has_arrived or is_due or is_cancelled
            if step.topics or not is_due:
                waits.append(Wait(step.kind, name, step.topics, math.inf if is_due else step.deadline, int(for_children)))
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
        """Runs while steps wait. Nothing else would wake them, so any error here must end the delivery. They get it from `Lease.check`."""
        RUNNING.set(None)  # the tasks that it starts are not the handler's
        try:
            await self.keep_watch()
        except (Error, Over):
            pass
        except Exception as error:
            log.exception("task %d (%s) cannot wait in its steps", self.job.task, self.job.type)
            self.lease.error = self.lease.error or Internal(f"the task cannot wait in its steps: {error!r}")
        self.wake_all()

    async def keep_watch(self) -> None:
        next_read, quiet = self.loop.time() + POLL, 0.0
        while self.waits:
            self.lease.check()
            pause = min(max(quiet / 4, QUIET), POLL)
            if self.is_handing_over() and self.all_wait() and not self.must_stay():
                self.suspend([*self.waits.values(), *self.unreached()[0]], 0)
            elif not self.has_work():
                quiet = 0
                await self.rest(next_read - self.loop.time())
            elif await self.stays_quiet(pause) and self.has_work():
                before, asked = self.activity, self.loop.time()
                stepping = set(self.active.copy().values())
                finding = await self.branches.examine(stepping, bool(self.cancellation.held or self.starting), self.must_be_wary())
                quiet = quiet + pause + self.loop.time() - asked if self.activity == before and self.has_work() else 0
                if quiet:
                    self.act_if_idle(quiet, finding)
                quiet *= self.activity == before
            else:
                quiet = 0

            if self.waits and self.loop.time() >= next_read:
                await self.lease.read(next(iter(self.waits.values())).name, ask=True)
                next_read = self.loop.time() + POLL

    def may_release(self) -> bool:
        """The branch of a marker must get to its next step before the others get their cancellation."""
        has_marker = any(call.kind == "Marker" for call in self.starting)
        return any(kind != CANCELLATION or not has_marker for kind in self.cancellation.held.values())

    def must_be_wary(self) -> bool:
        """True if the next release is that of the first cancellation, and a step that comes after it would be taken for compensation, or
        lose the attempt that it is due."""
        cancellation = self.cancellation
        is_first = not cancellation.cancelled and set(cancellation.held.values()) == {CANCELLATION}
        return is_first and (cancellation.cut_off or not cancellation.marked) and self.may_release()

    def act_if_idle(self, quiet: float, finding: Finding) -> None:
        if self.branches.has_threads and quiet < self.within_time_limit(PATIENCE):  # there may be more of them, before their first step
            return

        if self.may_release():
            self.release_if_idle(quiet, finding)
        elif self.starting:
            self.judge_if_idle(quiet, finding)
        else:
            self.suspend_if_idle(quiet, finding)

    def judge_if_idle(self, quiet: float, finding: Finding) -> None:
        """Markers and open waits come first, because they can lead a branch on to its stored steps."""
        unreached = self.lease.unreached
        markers = [call.name for call in self.starting if call.kind == "Marker" and unreached.steps]
        waits = [call for call in self.starting if unreached.holds_up_wait(call)]
        steps = [call for call in self.starting
                 if call.kind != "Marker" and not unreached.holds_up_wait(call) and unreached.holds_up(call)]
        if len(markers) + len(waits) + len(steps) < len(self.starting):  # some can go on, and may reach more
            return self.wake_all()
        if not (markers or waits) and hand_back_if_due(self, quiet, finding):
            return None

        verdict = None if markers or waits else next(filter(None, map(unreached.verdict, steps)), None)
        if quiet < self.within_time_limit(self.patience_for_unreached(finding, stops=verdict is not None)):
            return

        if markers:
            self.passed_markers.update(markers)
        elif waits:
            for call in waits:
                call.has_started = True
        elif verdict:
            self.lease.stop(verdict)
        elif steps:
            self.lease.warn_of(unreached.first_finished(steps[0]), steps[0].name)
        self.wake_all()

    def patience_for_unreached(self, finding: Finding, stops: bool) -> float:
        """A wrong warning costs little. Before the task stops, a thread that has taken no step yet gets more time."""
        if finding.state in (BUSY, UNTRACKED):
            return BUSY_BEFORE_STOP if stops else PATIENCE_MAX
        if finding.state == UNSEEN:
            return PATIENCE_MAX

        sees_all_branches = finding.state == IDLE and self.job.running is not None and not self.branches.has_threads
        return PATIENCE_MAX if stops and not (sees_all_branches or self.is_mock) else PATIENCE

    def release_if_idle(self, quiet: float, finding: Finding) -> None:
        """The patience is for the whole delivery, so that a branch that is always busy does not delay each of many errors.

        The wary wait comes only once, and uses none of that patience."""
        is_wary = finding.may_hide_work and self.must_be_wary()
        lacks_notes = finding.state == UNTRACKED and self.job.predates_tracking
        if is_wary or lacks_notes:
            self.lease.time_limits.count_wait(quiet, PATIENCE_MAX)

        if is_wary and quiet < PATIENCE_MAX and self.lease.time_limits.may_wait() and self.has_time_for(quiet):
            return

        if finding.state != IDLE:
            needed = min(self.patience, PATIENCE if finding.state == UNSURE else math.inf)
            if quiet < needed:
                return
            self.patience -= 0 if self.cancellation.holds_results() else needed
        self.lease.time_limits.end_wait()
        self.cancellation.release(finding.queued)
        self.wake_all()

    def suspend_if_idle(self, quiet: float, finding: Finding) -> None:
        """If the handler may have more to do, the task is delivered again after a pause that doubles, and then gets more time."""
        if finding.state == BUSY:
            if quiet >= WARN_AFTER and not self.warned:
                self.warned = True
                log.warning("task %d (%s) cannot suspend, because %s is busy outside of steps", self.job.task, self.job.type,
                            finding.branch)
            return

        unreached, overdue = self.unreached()
        growth, again = 2.0 ** min(self.job.attempt - 1, 20), math.inf
        if overdue or finding.state != IDLE or (self.is_dry_run and self.lease.unreached.steps):
            if quiet < self.within_time_limit(min(PATIENCE * growth, PATIENCE_MAX)):
                return
            if not self.is_mock or PATIENCE * growth < PATIENCE_MAX:
                again = min(growth / 2, DAY)

        late = _late.earlier(self.lease)
        if late and not late.steps <= self.used:
            if quiet < min(2 * late.seconds + PATIENCE, 0.75 * self.job.execution_ms / 1000 or math.inf):
                return
            if not self.is_mock or 2 ** late.repeats < PATIENCE_MAX:  # the mock would skip the pauses for ever
                again = min(again, 2.0 ** min(late.repeats, 20) / 2, DAY)

        if self.may_end_unseen():
            names = frozenset(wait.name for wait in self.waits.values())
            end = _late.earlier_end(self.lease, names)
            if end and end.replays_left and quiet < 2 * end.seconds + PATIENCE and self.has_time_for(max(end.seconds, quiet)):
                return
            self.unseen_end = _late.LateEnd(names, quiet, max(end.replays_left - 1, 0) if end else self.replays_without_record(names))

        self.suspended_at, self.waited = self.loop.time(), quiet
        self.suspend([*self.waits.values(), *unreached], again)

    def replays_without_record(self, waits: frozenset[str]) -> int:
        """Other processes may have had replays for these waits, unless one of the waits has begun in this delivery."""
        steps = self.journal.steps
        is_new = any(name in steps and steps[name].place > self.cancellation.first_read for name in waits)
        return _late.END_REPLAYS if is_new or self.job.attempt < _late.END_DELIVERIES else 0

    def may_end_unseen(self) -> bool:
        """The mock skips a sleep and the pause before a retry, so there the replay comes anyway."""
        is_skipped = self.is_mock and any(wait.kind in ("Sleep", "Run") for wait in self.waits.values())
        return not (self.branches.handler_rests or is_skipped)

    def require_redelivery(self, name: str) -> None:
        if self.job.at_most_once == ONCE_BY_WORKER:
            raise self.lease.fail(name, "the function has at_most_once, so its worker would refuse the delivery after "
                                        "the wait; first run `hillock queue set QUEUE --redelivery never`")

    def suspend(self, waits: list[Wait], longest: float) -> None:
        self.lease.check()
        self.require_redelivery(waits[0].name)
        left = min(min(wait.deadline for wait in waits) - self.loop.time(), longest)
        self.suspension = suspension(NO_DEADLINE if left == math.inf else math.ceil(max(left, 0) * 1000), self.journal.arrivals,
                                     min((wait.children for wait in waits if wait.children), default=0),
                                     [line for wait in waits for line in wait.lines()])
        self.close()
