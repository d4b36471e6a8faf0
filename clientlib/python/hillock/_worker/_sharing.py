"""The credit of registrations that share slots, as pools of the protocol (docs/protocol.md, 7.2).

A function and the queue that it names always have one credit. The plain functions of a process pool have a common one, which the broker
spends on the highest priority. The credit is derived from the worker's state: CREDIT raises it, and SERVE lowers it or changes a pool.

1. The common credit is never more than any of its functions may take. A function at its limit leaves the pool until a task of it ends.
2. That costs round trips. When they add up, functions with a limit get their own credit for a while, and the worker may fetch too much.
3. No CREDIT is sent while a SERVE is unanswered, because it is not known yet how much of the new credit went to tasks in transit."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from .._net._wire import Table
from ._slots import Slots, demand, has_own_window

if TYPE_CHECKING:
    from ._entry import Entry
    from ._work import Worker

COMMON = 1 << 32  # the number of the common pool. Any other pool has the id of a registration
EXCESS_WAIT = 0.1  # seconds for which the broker may have too much credit, so that a quick call costs no SERVE
DELAY_MAX, DELAY_PERIOD = 0.1, 2.0  # seconds that the round trips of rule 1 may take, in each period of so many seconds
SERVE_COST = 50e-6  # seconds to encode one registration


def pool_of(entry: Entry, credits: dict[int, int]) -> int:
    """`credits`: by pool. A function is in the common pool unless its id is there."""
    is_full_queue = entry.function is not entry and entry.room <= 0  # of tasks for other functions
    if is_full_queue:
        return entry.id
    return entry.function.id if entry.function.id in credits else COMMON


class Sharing:
    """Of one session."""

    def __init__(self, worker: Worker) -> None:
        self.worker, self.loop = worker, worker.link.loop
        self.functions: list[Entry] = []
        self.queues: list[Entry] = []
        self.slots: Slots | None = None
        self.granted: dict[int, int] = {}  # by pool: the credit that the broker has
        self.speakers: dict[int, int] = {}  # by pool: the registration that CREDIT names
        self.excess: asyncio.TimerHandle | None = None
        self.round_trip, self.asked_at = float("inf"), 0.0
        self.delay = self.period_end = 0.0
        self.exact = True  # false under rule 2

    # ---- what the broker should have

    def is_closed(self, function: Entry) -> bool:
        return function.leaving or function.halted or bool(function.slots and function.declared["service"] not in function.slots.opened)

    def plan(self, functions: list[Entry]) -> tuple[dict[int, int], bool]:
        """Returns the credit of each pool, and whether the common credit is rationed: less than the free slots.

        The functions that are left out are idle, and stay in the common pool."""
        free, assured, common = self.slots.count() if self.slots else (0, 0, 0)
        credits = {COMMON: common}

        for one in functions:
            room = one.room if one.room > 0 else 0
            if self.is_closed(one):
                credits[one.id] = 0
            elif not one.slots or one.extra:
                credits[one.id] = room
            elif has_own_window(one):
                lacking = max(one.concurrency - len(one.blocked) - max(free + demand(one), assured), 0)
                credits[one.id] = max(one.room - lacking * one.declared.get("batch", 1), 0)
            elif self.fits_common(one, common):
                credits[COMMON] = min(credits[COMMON], room)
            else:
                credits[one.id] = min(room, common)

        return credits, credits[COMMON] < common

    def fits_common(self, function: Entry, common: int) -> bool:
        can_stay = function.pool == COMMON and max(function.room, 0) >= common
        return can_stay or (self.exact and function.room > 0)

    def charge(self, seconds: float) -> None:
        if (now := self.loop.time()) > self.period_end:
            self.delay, self.period_end = 0, now + DELAY_PERIOD

        self.delay += seconds
        if self.exact and self.delay > DELAY_MAX:
            self.exact = False
            self.loop.call_later(DELAY_PERIOD, self.be_exact)
            self.worker.link.touch()

    def be_exact(self) -> None:
        self.exact = True
        self.worker.link.touch()

    # ---- telling the broker

    def declare(self, entries: list[Entry], declared: list[Table]) -> None:
        """Puts the pools and their credit into a SERVE."""
        self.queues = [entry for entry in entries if entry.function is not entry]
        self.functions = list(dict.fromkeys(entry.function for entry in entries if entry.shares))
        self.slots = next((one.slots for one in self.functions if one.slots), None)
        if self.slots:
            self.slots.sessions[self] = None

        credits, _ = self.plan(self.functions)
        self.granted, self.speakers, self.asked_at = {}, {}, self.loop.time()
        for entry, table in zip(entries, declared):
            if entry.shares:
                entry.pool, entry.counted = pool_of(entry, credits), entry.received
                table["pool"] = entry.pool
                table["credit"] = self.granted[entry.pool] = credits.get(entry.pool, 0)
                self.speakers.setdefault(entry.pool, entry.id)

    def answered(self) -> None:
        self.round_trip = min(self.round_trip, self.loop.time() - self.asked_at)

    def count_deliveries(self) -> None:
        for entry in self.functions + self.queues:
            if entry.received != entry.counted:
                left = self.granted.get(entry.pool, 0) - (entry.received - entry.counted)
                self.granted[entry.pool], entry.counted = left if left > 0 else 0, entry.received
                if self.slots:  # this session updates its credit at the task's Start or end
                    self.slots.touch_if_shared()

    def is_spent(self, function: Entry) -> bool:
        self.count_deliveries()
        return not self.granted.get(function.pool)

    def update(self) -> None:
        """Sends CREDIT, or asks the worker for a SERVE."""
        self.count_deliveries()
        size, notable = self.slots.size if self.slots else 0, []
        for one in self.functions:
            if one.room != size or one.pool != COMMON or one.extra:
                notable.append(one)
                one.freed = 0

        credits, is_rationed = self.plan(notable)
        for entry in notable + self.queues:
            if pool_of(entry, credits) != entry.pool:
                self.charge(self.round_trip + SERVE_COST * len(self.worker.registrations.entries))
                return self.worker.registrations.declare()
        self.grant(credits, is_rationed)

    def grant(self, credits: dict[int, int], is_rationed: bool) -> None:
        items, has_excess = [], False
        for pool, granted in self.granted.items():
            change = credits.get(pool, 0) - granted
            if change < 0:
                has_excess = True
            elif change and self.is_worth_a_frame(pool, change):
                self.granted[pool] += change
                items.append((self.speakers[pool], change))
                if is_rationed and pool == COMMON:
                    self.charge(self.round_trip)

        self.watch_excess(has_excess)
        if items:
            self.worker.link.send("Credit", {"items": items})

    def is_worth_a_frame(self, pool: int, change: int) -> bool:
        """Below an eighth, the broker has plenty. But a batch needs all credit to fill, and an at-most-once task to find a free slot."""
        speaker = self.worker.registrations.entries[self.speakers[pool]]
        shows_free_slot = speaker.function.room > speaker.function.extra > 0
        return 7 * change >= self.granted[pool] or "batch" in speaker.declared or shows_free_slot

    def watch_excess(self, has_excess: bool) -> None:
        if has_excess and not self.excess:
            self.excess = self.loop.call_later(EXCESS_WAIT, self.take_back)
        elif self.excess and not has_excess:
            self.excess.cancel()
            self.excess = None

    def take_back(self) -> None:
        self.excess = None
        self.worker.registrations.declare()
