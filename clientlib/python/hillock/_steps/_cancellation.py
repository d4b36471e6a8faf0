"""Decides which steps a Cancel ends. That is rule 4 of "How a library replays", and what only Python can see beyond it:

1. A Run, a Child or a Wait that is called inside an `except` block of the handler is compensation.
2. A failure is forgotten when its branch has finished a step outside any `except` block before the Cancel came.
3. A branch that is queued behind an asyncio lock or semaphore, or in a thread pool, cannot take its turn with the others. It is *owed*
   the cancellation that it would have got with them.

None of this applies to a program that has marked its compensation."""

from __future__ import annotations

import dataclasses
from collections.abc import Collection

from ._branches import running_branch
from ._journal import Journal

OPEN_ENDED = ("Sleep", "Receive", "Race")  # a Cancel ends these even after a failure
RESULT, FAILURE, CANCELLATION = range(3)  # what can be held back, in the order of its release

# This limit stops a loop that catches failures. Steps inside an `except` block do not count.
SPARED_MAX = 20  # failures delay a Cancel by so many steps, plus one for each step that may need undoing
UNDOABLE_MAX = 30  # more of those do not count, so that a long loop stops too


@dataclasses.dataclass(eq=False)
class Call:
    """A step as the handler has called it in this delivery."""
    kind: str
    name: str
    compensates: bool  # it was called through `Steps.compensation`
    in_except: bool
    caller: object  # the asyncio task or the work of a pool that has called it, or None. Another task may await it, as in `gather`
    is_early: bool  # no attempt of this delivery had ended yet. It is cleared once it has had its attempt
    branch: object = None  # the task or thread that awaits it
    is_cancelled: bool | None = None  # None until it has met a Cancel


class Cancellation:
    """What this delivery has returned to the handler so far, and what follows from that."""

    def __init__(self, journal: Journal) -> None:
        self.journal = journal
        self.marked = False
        self.cut_off = False  # an earlier delivery may have ended in the middle of a step
        self.first_read = 0  # the place of the last entry of earlier deliveries
        self.has_ended_attempt = False
        self.cancelled = False  # the handler has got a Cancelled outcome
        self.failed: set[object] = set()  # the branches with a failure that is not forgotten
        self.had_failure = False  # never forgotten, because the wait that clears `failed` may be that of another branch
        self.spared = 0  # the steps that have ended after both a failure and the Cancel in force
        self.successes = self.undoable = 0  # of the other steps; those among them that precede the latest failure
        self.had_error: set[object] = set()  # the branches that have got a failure or a cancellation
        self.owed: dict[object, bool] = {}  # by branch: True if a failure had been returned before its turn
        self.held: dict[Call, int] = {}  # what is held back from each step
        self.has_leftovers = False  # the last release has returned failures and kept cancellations

    def may_be_cut_off(self, call: Call) -> bool:
        """True if this Run or Child may have had its effect in an earlier delivery, so that it needs an attempt in spite of a Cancel."""
        if not (self.cut_off and call.is_early):
            return False

        step = self.journal.steps.get(call.name)
        had_entry = step is not None and step.place <= self.first_read
        follows_cancellation = self.cancelled or 0 < self.journal.cancelled_at <= self.first_read
        return had_entry or not follows_cancellation

    def ends(self, call: Call) -> bool:
        """True if this step, which has no outcome and no running attempt, must end as Cancelled."""
        if self.journal.cancelling and call.is_cancelled is None:
            call.is_cancelled = self.decide(call)
        return bool(call.is_cancelled)

    def decide(self, call: Call) -> bool:
        if self.marked:
            return not call.compensates
        if call.in_except and call.kind not in OPEN_ENDED:
            return False
        if self.is_owed(call):
            return call.kind in OPEN_ENDED or not (self.owed.get(call.branch) or self.owed.get(call.caller))

        may_compensate = bool(self.failed) and self.spared < SPARED_MAX + min(self.undoable, UNDOABLE_MAX)
        follows_failure = may_compensate and call.kind not in OPEN_ENDED
        follows_cancellation = self.cancelled and not self.journal.began_before_cancellation(call.name)
        return not (follows_failure or follows_cancellation)

    def is_owed(self, call: Call) -> bool:
        return call.branch in self.owed or call.caller in self.owed

    def must_hold(self, call: Call, kind: int) -> bool:
        """The error of an owed branch changes nothing once others have got such an error, and a long queue of them should not crawl."""
        is_repeat = self.cancelled or (kind == FAILURE and bool(self.failed))
        return self.journal.cancelling and not (is_repeat and self.is_owed(call))

    def holds_results(self) -> bool:
        return RESULT in self.held.values()

    def release(self, queued: Collection[object]) -> None:
        """Lets the first kind go among those that are held. `queued`: the branches that wait for their turn."""
        first = min(self.held.values())
        self.held = {call: kind for call, kind in self.held.items() if kind != first}
        if first == RESULT:
            return

        may_be_compensating = self.cancelled or self.has_leftovers or (first == FAILURE and self.failed)
        if not may_be_compensating:
            self.owed = {branch: bool(self.failed) for branch in queued if branch not in self.had_error} | self.owed
        self.has_leftovers = bool(self.held)

    def note_outcome(self, call: Call) -> None:
        """The step has its outcome, which the handler has not got yet."""
        step = self.journal.steps.get(call.name)
        if not step or not step.outcome or call.in_except:
            return

        under_this_cancel = step.after_cancel and step.outcome_place > self.journal.redriven_at
        if self.failed and under_this_cancel:
            self.spared += 1
        elif step.outcome.state == "Done":
            self.successes += 1

    def note_error(self, branch: object, is_cancellation: bool, caller: object = None) -> None:
        self.had_error.add(branch)
        self.owed.pop(branch, None)
        self.owed.pop(caller, None)
        if is_cancellation:
            self.cancelled = True
        else:
            self.failed.add(branch)
            self.had_failure = True
            self.undoable = self.successes

    def note_success(self, call: Call, is_alone: bool) -> None:
        """Call it in the step's branch. `is_alone`: no other step is in progress."""
        self.note_outcome(call)
        if not self.failed:
            return

        if call.kind in OPEN_ENDED and is_alone:
            self.failed.clear()
        elif not call.in_except and (step := self.journal.steps.get(call.name)) and not step.after_cancel:
            self.failed.discard(running_branch())
