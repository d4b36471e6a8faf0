"""The stored steps that this delivery has not called yet, and which steps they keep from starting. That is rule 9 of "How a library
replays"."""

from __future__ import annotations

import math
from typing import NamedTuple

from ._cancellation import Call
from ._journal import Journal

MARKER = "patched:"  # a Run whose name begins so is a version marker
NO_GROUP = (math.inf, 0)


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
        self.reached_began = 0  # the latest place at which a reached step of an earlier delivery began, or 0
        self.work_began = 0  # the same for all Runs and Children that a replay must reach
        self.reached_ended = 0  # the latest place of the outcome of a reached step that is no marker, or 0
        self.group = NO_GROUP  # the first and last place at which those steps began that were reached since no step was active
        self.marker_in_group = 0  # the place of the first unasked marker, if it lay between those two
        self.not_done: set[str] = set()  # the unreached steps that have not succeeded
        self.noted_step = ""  # an earlier delivery has started it behind a marker, and has not stored its outcome
        self.pass_step = ""  # an operator lets this delivery go on without it
        self.is_passing = False  # it has done so
        self.hand_backs = 0  # the deliveries in a row that have handed the task back
        self.fits_markers = False  # the unasked markers may be those of this code, so they hold up no step
        self.due_warning: tuple[float, str] | None = None  # `known_at` and the name of the first step that has started without its warning

        # Each has the places at which its steps began, in ascending order.
        self.steps: dict[str, int] = {}
        self.marked: dict[str, int] = {}  # only Runs and Children
        self.finished: dict[str, int] = {}  # also those that may have had their effect
        self.markers: dict[str, int] = {}  # those that are true, until the function asks for them

    def load(self) -> None:
        journal = self.journal
        self.stored = frozenset(journal.steps)
        self.dropped = set(journal.dropped)
        expected = {name: step for name, step in journal.steps.items() if not (name.startswith(MARKER) or step.is_excused)}

        self.marked = in_order(journal.marked)
        self.finished = in_order(journal.uncertain | {name: step.place for name, step in expected.items() if step.outcome})
        noted = {self.noted_step: journal.added + 1} if self.noted_step else {}
        self.steps = in_order(noted | self.marked | self.finished | {name: step.place for name, step in expected.items()})
        self.not_done = {name for name in self.steps if not (outcome := journal.outcome(name)) or outcome.state != "Done"}
        self.work_began = max((place for name, place in self.steps.items() if self.is_work(name)), default=0)
        self.markers = in_order({name: step.place for name, step in journal.steps.items()
                                 if name.startswith(MARKER) and step.outcome and step.outcome.value == b"true"})

    def is_work(self, name: str) -> bool:
        """Of the steps that a repair has removed, a replay must reach only Runs and Children."""
        return name not in self.journal.steps or self.journal.steps[name].kind in ("Run", "Child")

    def reach(self, name: str) -> bool:
        """For a step or a marker. Returns True if that may let a held step go on."""
        was_newer = self.is_of_newer_code()
        self.markers.pop(name, None)
        self.reached_began = max(self.reached_began, self.steps.get(name, 0))
        self.not_done.discard(name)
        if name in self.steps:
            self.join_group(self.steps[name])

        self.dropped.discard(name)
        if self.cancelled_began > self.place_of(name):
            self.new_again.add(name)
        self.note_outcome(name)

        was_last = False
        for places in (self.steps, self.marked, self.finished):
            if name in places:
                was_last |= places.pop(name) >= last_place(places)
        return was_last or (was_newer and not self.is_of_newer_code())

    def begin_group(self) -> None:
        self.group = NO_GROUP

    def join_group(self, place: int) -> None:
        first, last = self.group = min(self.group[0], place), max(self.group[1], place)
        marker = next(iter(self.markers.values()), 0)
        if first < marker < last:
            self.marker_in_group = marker

    def note_outcome(self, name: str) -> None:
        """For a reached step. If it is cancelled, it has passed no check, so changed code may go on from it."""
        step = self.journal.steps.get(name)
        if not step or not step.outcome:
            return

        if not name.startswith(MARKER):
            self.reached_ended = max(self.reached_ended, step.outcome_place)
        if step.outcome.state == "Cancelled":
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
        matters = (self.strict and not self.is_passing) or not self.has_warned
        return matters and last_place(self.finished) > self.known_at(call)

    def first_finished(self, call: Call) -> str:
        return first_after(self.finished, self.known_at(call))

    def may_pass(self) -> bool:
        return self.is_passing or self.pass_step in self.steps

    def note_warning(self) -> None:
        self.has_warned, self.is_passing = True, self.may_pass()

    def may_warn_later(self) -> bool:
        """True if the function has gone past all unreached steps, which have succeeded. Waiting for them could only spare a warning."""
        return not self.strict and not self.not_done and last_place(self.steps) < self.reached_began

    def note_start(self, call: Call) -> None:
        if self.misses_finished(call):
            self.due_warning = self.due_warning or (self.known_at(call), call.name)

    def take_due_warning(self) -> tuple[str, str] | None:
        """At the end of the delivery: the step that is still unreached, and the one that has started without it."""
        due, self.due_warning = self.due_warning, None
        if not due or self.has_warned or last_place(self.finished) <= due[0]:
            return None
        return first_after(self.finished, due[0]), due[1]

    def newer_than(self) -> float:
        """A Run or Child that began after this place can only be one of newer code."""
        return max(next(iter(self.markers.values()), math.inf), self.reached_began)

    def is_of_newer_code(self) -> bool:
        """A reached step raises `newer_than` to its own place, so the last Run or Child is unreached if it lies beyond that."""
        return self.work_began > self.newer_than() and not (self.fits_markers or self.may_pass())

    def may_be_reordered(self, has_branches: bool) -> bool:
        """For a journal that looks newer. True if the marker may be in a branch of this code, behind a lock that a held step keeps."""
        first, marker = next(iter(self.steps.values())), next(iter(self.markers.values()))
        was_open_beside = self.reached_began < marker < self.reached_ended or self.reached_ended >= self.work_began
        is_in_branch = was_open_beside or marker == self.marker_in_group
        return is_in_branch or first < marker or (has_branches and first < self.reached_began)

    def newer_step(self) -> str:
        return next(name for name, place in self.steps.items() if place > self.newer_than() and self.is_work(name))

    def waits_for_marker(self, call: Call) -> bool:
        return call.name not in self.journal.steps and self.is_of_newer_code()

    def holds_up(self, call: Call) -> bool:
        waits_for_finished = self.misses_finished(call) and not self.may_warn_later()
        return waits_for_finished or self.misses_compensation(call) or self.waits_for_marker(call)

    def holds_up_wait(self, call: Call) -> bool:
        """An open wait lets the other branches reach the steps that could stop the task, because its branch might take their lock."""
        is_open_wait = call.name in self.stored and call.kind not in ("Run", "Child", "Marker")
        misses_decisive_step = bool(self.marked or (self.strict and self.finished))
        return is_open_wait and misses_decisive_step and not call.has_started

    def verdict(self, call: Call) -> Verdict | None:
        """For a step that is held up while all branches are at rest. None if a warning is enough."""
        if self.misses_compensation(call):
            return missed_compensation(first_after(self.marked, self.tried_at(call)), f'goes on to step "{call.name}"')
        if self.strict and self.misses_finished(call) and not self.may_pass():
            return missed_step(self.first_finished(call), call.name)
        return None

    def verdict_at_return(self) -> Verdict | None:
        return missed_compensation(next(iter(self.marked)), "returns") if self.marked else None
