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
    topic: str = ""  # of a Receive that waits
    redriven: bool = False  # a Redrive has followed its outcome before another step began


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
        self.began_at = self.failed_at = 0  # the places of the last first entry, and of the last Failed or Cancelled outcome
        self.waited = self.acted = 0  # the arrivals before the last outcome of a Wait; the same for the last one that a step has followed
        self.failed_children: dict[int, tuple[int, Entry]] = {}  # by child: the arrivals up to its first end, and its latest end

    def arrive(self, number: int, entry: Entry) -> None:
        self.arrivals += 1
        if entry.kind == "Message":
            self.messages[number] = entry
            self.topics[entry.name].append(number)
        elif entry.kind == "ChildEnd":
            if self.child_ends.setdefault(entry.ref, (number, entry))[1].state != "Done":
                self.failed_children[entry.ref] = self.failed_children.get(entry.ref, (self.arrivals,))[0], entry
        elif entry.kind == "Cancel":
            self.cancelling = self.had_cancel = True
        elif entry.kind == "Redrive":
            self.redrive()

    def add(self, entry: Entry, now: float) -> None:
        """For an entry of a worker."""
        self.added += 1
        step = self.steps.setdefault(entry.name, Step(entry.kind, self.added))
        if step.place == self.added:
            self.began_at, self.acted = self.added, self.waited
        elif step.outcome or (entry.state, entry.attempt, entry.code, entry.kind) == ("Scheduled", 0, 0, "Run"):
            return
        if entry.state == "Scheduled":
            self.scheduled.add(entry.name)
            step.deadline = math.inf if entry.ref == NO_DEADLINE else now + entry.ref / 1000
            step.failures = max(step.failures, entry.attempt)
            step.topic = entry.value.decode(errors="replace") if entry.kind == "Receive" else ""
            return
        self.scheduled.discard(entry.name)
        step.outcome, step.outcome_place = entry, self.added
        if entry.state in ("Failed", "Cancelled"):
            self.failed_at = self.added
        if entry.kind == "Wait":
            self.waited = self.arrivals
        if entry.state == "Cancelled" and self.cancelling:
            self.cancelled_at = min(self.cancelled_at, self.added)
        elif entry.state == "Done" and entry.kind == "Receive":
            self.taken.add(entry.ref)

    def redrive(self) -> None:
        self.cancelling, self.cancelled_at = False, math.inf
        self.failed_at = 0
        for child, (arrivals, end) in self.failed_children.items():
            if arrivals > self.acted:
                self.child_ends[child] = self.child_ends[child][0], end
        for name, step in list(self.steps.items()):
            if step.outcome and step.outcome_place >= self.began_at:
                step.redriven = True
                if step.outcome.state in ("Failed", "Cancelled"):
                    del self.steps[name]

    def follows_failure(self, name: str) -> bool:
        """True if this would be the first step to begin since a failure that a redrive can still remove."""
        return name not in self.steps and self.failed_at >= self.began_at > 0

    def cancels(self, name: str) -> bool:
        """True if this step, which has no outcome, must end as Cancelled."""
        step = self.steps.get(name)
        return self.cancelling and (self.cancelled_at == math.inf or (step is not None and step.place < self.cancelled_at))

    def next_message(self, topic: str) -> int | None:
        numbers = self.topics[topic]
        while numbers and numbers[0] in self.taken:
            numbers.popleft()
        return numbers[0] if numbers else None
