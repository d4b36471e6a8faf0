"""What the entries of a journal say, indexed so that each step takes constant time. It applies rules 2, 3, 5 and 7 of "How a library
replays"."""

from __future__ import annotations

import collections
import dataclasses
import math
from collections.abc import Iterable

from ..errors import Permanent
from ._entries import COMPENSATION, FORCED, NO_DEADLINE, Entry

CLOCK_STEP = 0.001  # seconds; uvloop cuts the time of its loop to milliseconds


def deadline_of(entry: Entry, now: float) -> float:
    """A wait counts from the next step of the clock, or it could end early."""
    if entry.ref == NO_DEADLINE:
        return math.inf
    return now + CLOCK_STEP + entry.ref / 1000 if entry.ref > 0 else now


def is_failed_attempt(entry: Entry) -> bool:
    return entry.kind == "Run" and entry.state in ("Scheduled", "Failed") and entry.code != 0


def leaves_effect_open(entry: Entry) -> bool:
    """After any error but a permanent one, such as a timeout, the other side may have done the work."""
    return is_failed_attempt(entry) and entry.code != Permanent.code


@dataclasses.dataclass
class Step:
    kind: str
    place: int  # of its first entry, in the order in which the entries were added
    outcome: Entry | None = None
    outcome_place: int = 0
    deadline: float = math.inf  # in loop time
    failures: int = 0  # of a Run
    topics: tuple[str, ...] = ()  # of a Receive or a Race that waits
    redriven: bool = False  # a Redrive has followed its outcome before another step began
    is_marked: bool = False  # as compensation
    is_excused: bool = False  # it is marked, but a forced Redrive lets the task go past it

    @property
    def is_marked_work(self) -> bool:
        """A marked wait undoes nothing."""
        return self.is_marked and self.kind in ("Run", "Child")


@dataclasses.dataclass
class End:
    """One ChildEnd."""
    number: int  # of its entry
    arrivals: int  # in the journal up to and including it
    entry: Entry  # a Redrive can replace it with a later one


class Children:
    """The ends of the task's children. A child that was retried has several."""

    def __init__(self) -> None:
        self.ends: dict[int, list[End]] = {}  # by child, oldest first
        self.first: dict[int, End] = {}
        self.latest: dict[int, End] = {}  # without the children that are open again
        self.by_number: dict[int, End] = {}
        self.failed: list[End] = []

    def add(self, end: End) -> None:
        child = end.entry.ref
        self.ends.setdefault(child, []).append(end)
        self.first.setdefault(child, end)
        self.latest[child] = self.by_number[end.number] = end
        if end.entry.state != "Done":
            self.failed.append(end)

    def counted(self, outcome: Entry, child: int) -> End | None:
        """The end of the child that counts for a Wait or a Race that is Done. None if that step was not for this child."""
        if outcome.kind == "Race":
            end = self.by_number.get(outcome.ref)
            return end if end and end.entry.ref == child else None
        if not outcome.value:
            return self.first.get(child)
        arrivals = int.from_bytes(outcome.value, "little")
        return next((end for end in reversed(self.ends.get(child, ())) if end.arrivals <= arrivals), None)

    def redrive(self, acted: int) -> None:
        """The parent has acted on the first `acted` arrivals, so those stay as they are."""
        for end in self.failed:
            if end.arrivals > acted:
                end.entry = self.ends[end.entry.ref][-1].entry


class Journal:
    def __init__(self) -> None:
        self.steps: dict[str, Step] = {}
        self.scheduled: set[str] = set()  # the steps without an outcome
        self.added = self.arrivals = 0
        self.messages: dict[int, Entry] = {}  # by the number of the entry
        self.topics: dict[str, collections.deque[int]] = collections.defaultdict(collections.deque)
        self.unread: set[int] = set()
        self.children = Children()
        self.cancelling = self.had_cancel = False  # a Redrive ends only the first
        self.cancelled_at = 0  # the place of the first Cancelled outcome, or 0
        self.marked: dict[str, int] = {}  # the places of the marked work that a replay must reach, even if a Redrive has removed it
        self.uncertain: dict[str, int] = {}  # the same for the Runs that have not succeeded, but may have had their effect
        self.dropped: set[str] = set()  # the uncertain Runs that a Reset has removed, until they succeed
        self.was_true: dict[str, bool] = {}  # whether the value of a step was `true` when a Reset last removed it; markers ask that
        self.attempted: dict[str, int] = {}  # the places of the Runs with a failed attempt, even if a repair has removed them
        self.ended: dict[str, int] = {}  # the same for the outcomes, but not Cancelled ones, whose steps may never have started
        self.began_at = self.failed_at = 0  # the places of the last first entry, and of the last Failed or Cancelled outcome
        self.waited = self.acted = 0  # the arrivals before the last wait for children ended; the same for the last that a step has followed
        self.carried: Entry | None = None  # the Continue
        self.generation = 0
        self.key_generations: dict[str, int] = {}  # of the steps whose key does not have `other_keys`
        self.other_keys = 0

    def arrive(self, number: int, entry: Entry) -> None:
        self.arrivals += 1
        if entry.kind == "Message":
            self.messages[number] = entry
            self.topics[entry.name].append(number)
            self.unread.add(number)
        elif entry.kind == "ChildEnd":
            self.children.add(End(number, self.arrivals, entry))
        elif entry.kind == "ChildRetry":
            self.children.latest.pop(entry.ref, None)
        elif entry.kind == "Cancel":
            self.cancelling = self.had_cancel = True
        elif entry.kind == "Redrive":
            self.redrive(bool(entry.flags & FORCED))
        elif entry.kind == "Reset":
            self.reset(entry.name, entry.ref)

    def add(self, entry: Entry, now: float) -> None:
        """For an entry of a worker."""
        if entry.kind == "Continue":
            self.carried = entry
            self.generation = self.other_keys = entry.ref
            return

        self.added += 1
        step = self.steps.setdefault(entry.name, Step(entry.kind, self.added))
        if entry.flags & COMPENSATION:
            step.is_marked, step.is_excused = True, False
            if step.is_marked_work:
                self.marked[entry.name] = step.place

        if step.place == self.added:
            self.began_at, self.acted = self.added, self.waited
        elif step.outcome or (entry.state, entry.attempt, entry.code, entry.kind) == ("Scheduled", 0, 0, "Run"):
            return

        if is_failed_attempt(entry):
            self.attempted[entry.name] = step.place
        if entry.state == "Done":
            self.uncertain.pop(entry.name, None)
            self.dropped.discard(entry.name)
        elif leaves_effect_open(entry):
            self.uncertain[entry.name] = step.place

        if entry.state == "Scheduled":
            self.scheduled.add(entry.name)
            step.deadline = deadline_of(entry, now)
            step.failures = max(step.failures, entry.attempt)
            step.topics = entry.topics
        else:
            self.end(step, entry)

    def end(self, step: Step, outcome: Entry) -> None:
        self.scheduled.discard(outcome.name)
        step.outcome, step.outcome_place = outcome, self.added
        if outcome.state in ("Failed", "Cancelled"):
            self.failed_at = self.added
        if outcome.state == "Cancelled":
            self.cancelled_at = self.cancelled_at or self.added
        else:
            self.ended[outcome.name] = self.added

        has_winner = outcome.state == "Done" and outcome.kind in ("Receive", "Race")
        if outcome.kind == "Wait" or (has_winner and outcome.ref in self.children.by_number):
            self.waited = self.arrivals
        elif has_winner:
            self.unread.discard(outcome.ref)

    def remove(self, names: Iterable[str]) -> None:
        for name in names:
            del self.steps[name]
            self.scheduled.discard(name)
        cancelled = (step for step in self.steps.values() if step.outcome and step.outcome.state == "Cancelled")
        self.cancelled_at = min((step.outcome_place for step in cancelled), default=0)

    def redrive(self, is_forced: bool) -> None:
        self.cancelling, self.failed_at = False, 0
        self.children.redrive(self.acted)
        if is_forced:
            for step in self.steps.values():
                step.is_excused = step.is_marked
            self.marked.clear()
            self.uncertain.clear()

        last = [step.outcome for step in self.steps.values() if step.outcome and step.outcome_place >= self.began_at]
        for outcome in last:
            self.steps[outcome.name].redriven = True
        self.remove(outcome.name for outcome in last if outcome.state in ("Failed", "Cancelled"))

    def reset(self, first: str, generation: int) -> None:
        start = self.steps[first].place if first in self.steps else math.inf
        removed = {name: step.outcome for name, step in self.steps.items() if step.place >= start or step.kind == "Close"}
        done = [name for name, outcome in removed.items() if outcome and outcome.state == "Done"]
        has_compensated = any(self.steps[name].is_marked_work for name in done)
        self.generation = generation
        self.marked = {name: place for name, place in self.marked.items() if place < start}
        self.dropped.update(name for name, place in self.uncertain.items() if place >= start)
        self.was_true.update({name: outcome.value == b"true" for name, outcome in removed.items() if outcome})
        self.uncertain = {name: place for name, place in self.uncertain.items() if place <= start}
        self.remove(removed)

        # A compensation may have voided the key of a step that has failed, or that has left no entry.
        if has_compensated:
            self.key_generations = {name: self.key_generation(name) for name in self.steps}
            self.other_keys = generation
        else:
            self.key_generations.update(dict.fromkeys(done, generation))

    def outcome(self, name: str) -> Entry | None:
        return step.outcome if (step := self.steps.get(name)) else None

    def key_generation(self, name: str) -> int:
        """The generation in the key of a step, or 0 if the key has none."""
        return self.key_generations.get(name, self.other_keys)

    def follows_failure(self, name: str) -> bool:
        """True if this would be the first step to begin since a failure that a redrive can still remove."""
        return name not in self.steps and self.failed_at >= self.began_at > 0

    def began_before_cancellation(self, name: str) -> bool:
        return name in self.steps and self.steps[name].place < self.cancelled_at

    def next_message(self, topic: str) -> int | None:
        numbers = self.topics[topic]
        while numbers and numbers[0] not in self.unread:
            numbers.popleft()
        return numbers[0] if numbers else None

    def first_arrival(self, topics: Iterable[str], children: Iterable[int] = ()) -> int | None:
        """The number of the earliest among the unread messages of these topics and the ends of these children."""
        messages = [number for number in map(self.next_message, topics) if number is not None]
        ends = [end.number for end in map(self.children.latest.get, children) if end]
        return min(messages + ends, default=None)
