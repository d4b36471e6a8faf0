"""mock://: unique, debounce and latest-wins tasks."""

from __future__ import annotations

from typing import TYPE_CHECKING

from .._loop import background
from .._net._wire import ENUMS, Table

if TYPE_CHECKING:
    from ._broker import Broker, Task

MODES = ENUMS["Dedup"]
REPLACED = 0, ENUMS["ErrorCode"]["Cancelled"], ENUMS["TaskState"]["Cancelled"], b""
Key = tuple[str, str, int, str]


def _key(head: Table) -> Key:
    return head["queue"] or head["type"], head["type"], min(head["dedup"], MODES["Latest"]), head["dedup_key"]


class Dedup:
    def __init__(self, broker: Broker) -> None:
        self.broker = broker
        self.open: dict[Key, list[Task]] = {}  # oldest first: at most one that runs, and one that waits
        self.first_at: dict[Key, float] = {}  # the first submission of a debounced burst
        self.held: set[int] = set()  # tasks that are ready, but wait for the one that runs

    def original(self, head: Table) -> Task | None:
        """The task that stands for a unique submission. One that is ending passes the key on to a task with a message."""
        line = self.open.get(_key(head)) if head["dedup"] == MODES["Unique"] else None
        return line[-1] if line and not (head["topic"] and self.broker.journals.is_ending(line[-1])) else None

    def add(self, task: Task) -> float:
        """Returns the seconds until the task may start."""
        head, now = task.head, background().time()
        if not head["dedup"]:
            return float(head["delay_ms"] / 1000)
        earlier = list(self.open.setdefault(key := _key(head), []))
        self.open[key].append(task)
        task.at_end.append(lambda: self.ended(task))
        if all(one.holder for one in earlier):
            self.first_at[key] = now
        for one in earlier if head["dedup"] != MODES["Unique"] else ():
            if not one.holder:
                self.replace(one, task)
            elif head["dedup"] == MODES["LatestCancel"] and not one.cancelling:
                self.broker.cancel(one)
        if head["dedup"] != MODES["Debounce"]:
            return float(head["delay_ms"] / 1000)
        longest_ms = head["debounce_max_ms"] or max(10 * head["delay_ms"], 60_000)
        return float(min(head["delay_ms"] / 1000, self.first_at[key] + longest_ms / 1000 - now))

    def replace(self, old: Task, new: Task) -> None:
        old.replaced_by = new
        old.end(REPLACED)

    def successor(self, task: Task) -> Task | None:
        line = self.open.get(_key(task.head), []) if task.head["dedup"] > MODES["Unique"] and not task.outcome else []
        return line[-1] if line and line[-1] is not task else None

    def holds(self, task: Task) -> bool:
        """For a task that has become ready. If it comes back from a worker and has a successor, it is replaced instead."""
        if (newer := self.successor(task)) and (not task.cancelling or newer.head["dedup"] == MODES["LatestCancel"]):
            self.replace(task, newer)
        elif task.head["dedup"] and not task.outcome and not task.cancelling and self.open[_key(task.head)][0] is not task:
            self.held.add(task.id)
        return task.id in self.held and not task.cancelling

    def ended(self, task: Task) -> None:
        key = _key(task.head)
        line = self.open[key] = [one for one in self.open[key] if one is not task]
        self.held.discard(task.id)
        if not line:
            del self.open[key], self.first_at[key]
        elif line[0].id in self.held:
            self.held.remove(line[0].id)
            self.broker.ready(line[0])
