"""The stored steps that this delivery has not called yet, and which steps they keep from starting. That is rule 9 of "How a library
replays"."""

from __future__ import annotations

import math
from typing import NamedTuple

from ._cancellation import Call
from ._journal import Journal

MARKER = "patched:"  # a Run whose name begins so is a version marker


class Verdict(NamedTuple):
    """Why the task must stop."""
    reason: str
    step: str
    why: str


def missed_compensation(step: str, instead: str) -> Verdict:
    return Verdict("compensation_unreached", step, f"this compensation has started, but the function now {instead} without reaching it; "
                                                   "check its effect, and then retry the task from an earlier step or delete it")


def missed_step(step: str, starting: str) -> Verdict:
    return Verdict("step_unreached", step, f'it has run, but the function now goes on to step "{starting}" without reaching it; '
                                           "restore the old code or guard the change with step.patched, and then retry the task")


def in_order(places: dict[str, int]) -> dict[str, int]:
    return dict(sorted(places.items(), key=lambda item: item[1]))


def last_place(places: dict[str, int]) -> int:
    return next(reversed(places.values()), 0)


def first_after(places: dict[str, int], place: float) -> str:
    return next(name for name, began in places.items() if began > place)


class Unreached:
    def __init__(self, journal: Journal) -> None:
        self.journal = journal
        self.strict = False
        self.has_warned = False
        self.stored: frozenset[str] = frozenset()  # the steps with an entry of an earlier delivery
        self.dropped: set[str] = set()  # only markers look at these
        self.cancelled_began = 0  # the latest place at which a reached step with a Cancelled outcome began, or 0
        self.new_again: set[str] = set()  # the steps that were called after such a step, although that one began later

        # Each has the places at which its steps began, in ascending order.
        self.steps: dict[str, int] = {}
        self.marked: dict[str, int] = {}  # only Runs and Children
        self.finished: dict[str, int] = {}  # also those that may have had their effect

    def load(self) -> None:
        journal = self.journal
        self.stored = frozenset(journal.steps)
        self.dropped = set(journal.dropped)
        expected = {name: step for name, step in journal.steps.items() if not (name.startswith(MARKER) or step.is_excused)}

        self.marked = in_order(journal.marked)
        self.finished = in_order(journal.uncertain | {name: step.place for name, step in expected.items() if step.outcome})
        self.steps = in_order(self.marked | self.finished | {name: step.place for name, step in expected.items()})

    def reach(self, name: str) -> bool:
        """Returns True if that may let a held step go on."""
        self.dropped.discard(name)
        if self.cancelled_began > self.place_of(name):
            self.new_again.add(name)
        self.note_outcome(name)

        was_last = False
        for places in (self.steps, self.marked, self.finished):
            if name in places:
                was_last |= places.pop(name) >= last_place(places)
        return was_last

    def note_outcome(self, name: str) -> None:
        """For a reached step. If it is cancelled, it has passed no check, so changed code may go on from it."""
        step = self.journal.steps.get(name)
        if step and step.outcome and step.outcome.state == "Cancelled":
            self.cancelled_began = max(self.cancelled_began, step.place)

    def place_of(self, name: str) -> int:
        """Where an earlier delivery began the step, or else where the outcome was that a repair has removed. 0 for a new step."""
        return self.journal.steps[name].place if name in self.stored else self.journal.ended.get(name, 0)

    def may_replace_dropped(self, marker: str) -> bool:
        """The new path could repeat a dropped Run under another key. If the run was on that path, it is the old one that could."""
        return bool(self.dropped) and not self.journal.was_true.get(marker)

    def tried_at(self, call: Call) -> int:
        """An earlier delivery has reached the marked steps before this place, and has then gone on to an attempt of this step."""
        return self.journal.attempted.get(call.name, 0)

    def known_at(self, call: Call) -> float:
        """The step is not new to the finished steps up to this place.

        If a repair has removed it, the steps before its outcome may have been open beside it."""
        if call.kind in ("Run", "Child") and call.name in self.new_again:
            return 0
        return math.inf if call.name in self.stored else self.place_of(call.name)

    def misses_compensation(self, call: Call) -> bool:
        return not call.compensates and last_place(self.marked) > self.tried_at(call)

    def misses_finished(self, call: Call) -> bool:
        matters = self.strict or not self.has_warned
        return matters and last_place(self.finished) > self.known_at(call)

    def first_finished(self, call: Call) -> str:
        return first_after(self.finished, self.known_at(call))

    def holds_up(self, call: Call) -> bool:
        return self.misses_compensation(call) or self.misses_finished(call)

    def holds_up_wait(self, call: Call) -> bool:
        """An open wait lets the other branches reach the steps that could stop the task, because its branch might take their lock."""
        is_open_wait = call.name in self.stored and call.kind not in ("Run", "Child", "Marker")
        misses_decisive_step = bool(self.marked or (self.strict and self.finished))
        return is_open_wait and misses_decisive_step and not call.has_started

    def verdict(self, call: Call) -> Verdict | None:
        """For a step that is held up while all branches are at rest. None if a warning is enough."""
        if self.misses_compensation(call):
            return missed_compensation(first_after(self.marked, self.tried_at(call)), f'goes on to step "{call.name}"')
        if self.strict and self.misses_finished(call):
            return missed_step(self.first_finished(call), call.name)
        return None

    def verdict_at_return(self) -> Verdict | None:
        return missed_compensation(next(iter(self.marked)), "returns") if self.marked else None
