"""What the entries of a journal say, indexed so that each step takes constant time. It applies rules 2 to 5 of "How a library replays"."""

from __future__ import annotations

import collections
import dataclasses
import math

from ._entries import NO_DEADLINE, Entry


@dataclasses.dataclass
class Step:
    kind: str
    place: int  # of its first entry, in the order in which the entries were added
    outcome: Entry | None = None
    outcome_place: int = 0
    deadline: float = math.inf  # in loop time
    failures: int = 0  # of a Run


class Journal:
    def __init__(self) -> None:
        self.steps: dict[str, Step] = {}
        self.scheduled: set[str] = set()  # the steps without an outcome
        self.added = self.arrivals = 0
        self.messages: dict[int, Entry] = {}  # by the number of the entry
        self.topics: dict[str, collections.deque[int]] = collections.defaultdict(collections.deque)
        self.taken: set[int] = set()
        self.child_ends: dict[int, tuple[int, Entry]] = {}  # by child: the number of the entry, and the entry
        self.cancelling = self.had_cancel = False  # a Redrive ends only the first
        self.cancelled_at = math.inf  # the place of the first Cancelled outcome since the Cancel

    def arrive(self, number: int, entry: Entry) -> None:
        self.arrivals += 1
        if entry.kind == "Message":
            self.messages[number] = entry
            self.topics[entry.name].append(number)
        elif entry.kind == "ChildEnd":
            self.child_ends.setdefault(entry.ref, (number, entry))
        elif entry.kind == "Cancel":
            self.cancelling = self.had_cancel = True
        elif entry.kind == "Redrive":
            self.redrive()

    def add(self, entry: Entry, now: float) -> None:
        """For an entry of a worker."""
        self.added += 1
        step = self.steps.setdefault(entry.name, Step(entry.kind, self.added))
        if step.outcome:
            return
        if entry.state == "Scheduled":
            self.scheduled.add(entry.name)
            step.deadline = math.inf if entry.ref == NO_DEADLINE else now + entry.ref / 1000
            step.failures = max(step.failures, entry.attempt)
            return
        self.scheduled.discard(entry.name)
        step.outcome, step.outcome_place = entry, self.added
        if entry.state == "Cancelled" and self.cancelling:
            self.cancelled_at = min(self.cancelled_at, self.added)
        elif entry.state == "Done" and entry.kind == "Receive":
            self.taken.add(entry.ref)

    def redrive(self) -> None:
        self.cancelling, self.cancelled_at = False, math.inf
        last_begin = max((step.place for step in self.steps.values()), default=0)
        for name, step in list(self.steps.items()):
            if step.outcome and step.outcome.state in ("Failed", "Cancelled") and step.outcome_place >= last_begin:
                del self.steps[name]

    def cancels(self, name: str) -> bool:
        """True if this step, which has no outcome, must end as Cancelled."""
        step = self.steps.get(name)
        return self.cancelling and (self.cancelled_at == math.inf or (step is not None and step.place < self.cancelled_at))

    def next_message(self, topic: str) -> int | None:
        numbers = self.topics[topic]
        while numbers and numbers[0] in self.taken:
            numbers.popleft()
        return numbers[0] if numbers else None
