"""Decides which steps a Cancel ends. That is rule 4 of "How a library replays", and what only Python can know beyond it:

1. A Run, a Child or a Wait that is called while the handler handles the failure of a step or child is compensation.
2. A branch that is queued behind an asyncio lock or semaphore, or in a thread pool, cannot take its turn with the others. It is *owed*
   the cancellation that it would have got with them.

Neither applies to a program that has marked its compensation."""

from __future__ import annotations

import dataclasses
import weakref
from collections.abc import Collection

from ._journal import Journal

OPEN_ENDED = ("Sleep", "Receive", "Race")  # a Cancel ends these even in an `except` block, or the task might never end
RESULT, FAILURE, CANCELLATION = range(3)  # what can be held back, in the order of its release


@dataclasses.dataclass(eq=False)
class Call:
    """A step as the handler has called it in this delivery."""
    kind: str
    name: str
    compensates: bool  # it was called through `Steps.compensation`
    follows_failure: bool  # the handler had got the failure of a step or child
    handles_failure: bool  # it was called in the `except` block for such a failure
    caller: object  # the branch that has called it. Another task may await it, as in `gather`
    is_early: bool  # no attempt of this delivery had ended yet. It is cleared once it has had its attempt
    branch: object = None  # the one that awaits it
    is_cancelled: bool | None = None  # None until it has met a Cancel
    has_started: bool = False  # no unreached step holds it up any more
    is_uncancellable: bool = False  # it was called through `Steps.uncancellable`, and is no compensation


class Cancellation:
    """What this delivery has returned to the handler so far, and what follows from that."""

    def __init__(self, journal: Journal) -> None:
        self.journal = journal
        self.marked = False
        self.cut_off = False  # an earlier delivery may have ended in the middle of a step
        self.cut_off_for_markers = False  # the same, but also in the last attempt, and not after an orderly end
        self.first_read = 0  # the place of the last entry of earlier deliveries
        self.has_ended_attempt = False
        self.cancelled = False  # the handler has got a Cancelled outcome
        self.failed = False  # it has got a failure
        self.failures: weakref.WeakValueDictionary[int, BaseException] = weakref.WeakValueDictionary()  # those exceptions, by their id
        self.in_doubt = ""  # the first cancelled step that may be an unmarked compensation
        self.had_error: set[object] = set()  # the branches that have got a failure or a cancellation
        self.owed: dict[object, bool] = {}  # by branch: True if the handler had got a failure before that branch was queued
        self.held: dict[Call, int] = {}  # what is held back from each step

    def may_be_cut_off(self, call: Call) -> bool:
        """True if this Run or Child may have had its effect in an earlier delivery, so that it needs an attempt in spite of a Cancel."""
        if not (self.cut_off and call.is_early):
            return False

        step = self.journal.steps.get(call.name)
        had_entry = step is not None and step.place <= self.first_read
        follows_cancellation = self.cancelled or 0 < self.journal.cancelled_at <= self.first_read
        return had_entry or not follows_cancellation

    def keeps_cut_off(self, call: Call) -> bool:
        """True if the task must not be handed over before this step, because the broker would then forget a cut-off."""
        return self.may_be_cut_off(call) or (self.cut_off_for_markers and call.is_early and call.kind in ("Run", "Child"))

    def ends(self, call: Call) -> bool:
        """True if this step, which has no outcome and no running attempt, must end as Cancelled."""
        if self.journal.cancelling and call.is_cancelled is None:
            call.is_cancelled = self.decide(call)
        return bool(call.is_cancelled)

    def decide(self, call: Call) -> bool:
        if call.is_uncancellable:
            return False
        if self.marked:
            return not call.compensates
        if call.handles_failure and call.kind not in OPEN_ENDED:
            return False
        if self.is_owed(call):
            return True
        return not self.cancelled or self.journal.began_before_cancellation(call.name)

    def is_owed(self, call: Call) -> bool:
        return call.branch in self.owed or call.caller in self.owed

    def must_hold(self, call: Call, kind: int) -> bool:
        """The error of a queued branch changes nothing once others have got such an error, and a long queue of them should not crawl."""
        is_repeat = self.cancelled or (kind == FAILURE and self.failed)
        return self.journal.cancelling and not (is_repeat and self.is_owed(call))

    def holds_results(self) -> bool:
        return RESULT in self.held.values()

    def release(self, queued: Collection[object]) -> None:
        """Lets the first kind go among those that are held. `queued`: the branches that wait for their turn."""
        first = min(self.held.values())
        self.held = {call: kind for call, kind in self.held.items() if kind != first}

        # A branch that is queued after the first cancellation may be a compensation.
        if first != RESULT and not self.cancelled:
            self.owed = {branch: self.failed for branch in queued if branch not in self.had_error} | self.owed

    def note_failure(self, error: BaseException) -> None:
        self.failed = True
        self.failures[id(error)] = error

    def has_failure_among(self, errors: Collection[BaseException]) -> bool:
        return any(id(error) in self.failures for error in errors)

    def note_cancellation(self, call: Call) -> None:
        self.cancelled = True
        if call.follows_failure and not self.marked:
            self.in_doubt = self.in_doubt or call.name

    def note_turn(self, call: Call) -> None:
        """The branch of this step gets an error, so it is owed nothing."""
        self.had_error.add(call.branch)
        for branch in (call.branch, call.caller):
            call.follows_failure &= self.owed.pop(branch, True)

    def doubt(self) -> str:
        """What the dead letter says about the step in doubt."""
        is_removed_by_retry = self.journal.steps[self.in_doubt].outcome_place >= self.journal.began_at
        remedy = "a retry runs all remaining steps" if is_removed_by_retry else "a retry from this step runs it and all later steps"
        return ("the task was cancelled here after the function had caught a failure, so this step may be a compensation that has not "
                f"run; {remedy}")
