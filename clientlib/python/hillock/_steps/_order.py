"""Returns stored outcomes in the order in which they were stored, so that a lock admits the branches as it did then. Otherwise a branch
could wait inside the lock for a marked step that needs it. That is rule 11 of "How a library replays".

A step that awaits its turn counts as busy, so nothing is judged or suspended meanwhile. Only the link's loop changes this."""

from __future__ import annotations

import asyncio
import collections
import math

from .._loop import hop, resolve
from ._branches import ANSWER_WITHIN, BUSY
from ._cancellation import Call
from ._waiting import PATIENCE_MAX, QUIET, Waiting, loop_turns

GAP_PATIENCE = 1.0  # seconds in which a branch can come to the step whose outcome is next


class FirstOrder:
    def __init__(self, waiting: Waiting) -> None:
        self.waiting, self.lease, self.loop = waiting, waiting.lease, waiting.loop
        self.queue: collections.OrderedDict[str, None] = collections.OrderedDict()  # the steps whose outcomes have not been returned
        self.turns: dict[str, tuple[object, asyncio.Future[None]]] = {}  # those that were called, with their branches
        self.last_branch: object = None  # it has got the latest outcome
        self.has_skipped = False
        self.deadline = math.inf  # in loop time
        self.ticker: asyncio.Task[None] | None = None

    def load(self) -> None:
        """After the first read of the journal."""
        journal, unreached, job = self.lease.journal, self.lease.unreached, self.lease.job
        may_be_last = job.last_attempt or job._last_for_broker or job._sender_retries  # a second replay would not get `cut_off`
        unreached.is_ordered = self.lease.cancellation.cut_off or may_be_last or self.waiting.is_dry_run
        if not (unreached.is_ordered and unreached.marked):
            return

        finished = sorted((journal.steps[name].outcome_place, name) for name in unreached.finished if journal.outcome(name))
        self.queue = collections.OrderedDict.fromkeys(name for _, name in finished)
        self.deadline = self.loop.time() + self.waiting.within_time_limit(math.inf)

    def applies_to(self, name: str) -> bool:
        return name in self.queue and bool(self.lease.unreached.marked)

    async def await_turn(self, call: Call) -> None:
        if not self.applies_to(call.name):
            return

        branch, turn = call.caller or call.branch, self.loop.create_future()
        self.turns[call.name] = branch, turn
        if branch is self.last_branch and call.name == next(iter(self.queue)):
            self.pass_first()
        elif not self.ticker or self.ticker.done():
            self.ticker = self.loop.create_task(self.keep_ticking())

        await turn
        self.lease.check()

    def pass_first(self) -> None:
        name, _ = self.queue.popitem(last=False)
        if name in self.turns:
            self.last_branch, turn = self.turns.pop(name)
            resolve(turn)

    def is_in_force(self) -> bool:
        return bool(self.turns and self.lease.unreached.marked) and not self.lease.over and self.loop.time() < self.deadline

    async def keep_ticking(self) -> None:
        """Another branch gets its outcome only after a tick in which none was returned."""
        quiet = 0.0
        try:
            while self.is_in_force():
                before = len(self.queue)
                await self.tick()
                if len(self.queue) != before:
                    quiet = 0
                elif next(iter(self.queue)) in self.turns:
                    self.pass_first()
                    quiet = 0
                elif not await self.may_still_come(quiet := quiet + QUIET):
                    self.skip_gap()
        finally:
            while self.turns:
                self.pass_first()

    async def tick(self) -> None:
        await asyncio.sleep(QUIET)
        for loop in self.waiting.branches.loops():  # it may be too busy to have run the branch yet
            await asyncio.wait([asyncio.ensure_future(hop(loop, loop_turns()))], timeout=ANSWER_WITHIN)

    async def may_still_come(self, quiet: float) -> bool:
        """The step whose outcome is next has not been called. If the code has changed, many may be missing, so only one is awaited."""
        if self.has_skipped or quiet >= PATIENCE_MAX:
            return False
        return quiet < GAP_PATIENCE or (await self.waiting.branches.examine(set(self.waiting.active.copy().values()))).state == BUSY

    def skip_gap(self) -> None:
        self.has_skipped = True
        while self.turns and next(iter(self.queue)) not in self.turns:
            self.pass_first()
