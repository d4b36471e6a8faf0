"""Keeps the order of tasks that a worker gives back.

A SERVE that takes credit back can cross deliveries, which are given back too. So the reports wait until it is answered."""

from __future__ import annotations

from .._job import Ref
from ._delivery import ARRIVALS, Delivery

Report = tuple[tuple[int, ...], bytes]


def release_order(arrival: int, once: bool) -> int:
    """The broker puts a released task in front of its queue, so the last to arrive must go first.

    It logs the release of an at-most-once task, and then sorts that task in. Version 0.4.0 appended it."""
    return arrival if once else -arrival


class Returns:
    def __init__(self) -> None:
        self.order: dict[Ref, int] = {}  # of the tasks whose Release has not been answered
        self.unsent: dict[Ref, Report] = {}
        self.urgent = False  # the worker does not wait for the broker any longer

    def add(self, ref: Ref, job: Delivery | None, report: Report, once: bool) -> None:
        """Without a job, the task has only just arrived, and `once` is that of its delivery."""
        self.unsent[ref] = report
        self.order[ref] = release_order(job.arrival, bool(job.at_most_once)) if job else release_order(next(ARRIVALS), once)

    def repeat(self, unanswered: dict[tuple[Ref, int, int], Report], release: int) -> list[Report]:
        """After a reconnect: takes its own reports, whose verb is `release`, and returns the others."""
        self.unsent = {ref: unanswered[ref, release, 0] for ref in self.order if (ref, release, 0) in unanswered}
        self.order = {ref: self.order[ref] for ref in self.unsent}
        return [report for (ref, verb, _), report in unanswered.items() if verb != release or ref not in self.unsent]

    def answered(self, ref: Ref) -> None:
        self.order.pop(ref, None)
        self.unsent.pop(ref, None)

    def take(self) -> list[Report]:
        unsent = self.unsent
        self.unsent = {}
        self.urgent = False
        return [unsent[ref] for ref in sorted(unsent, key=self.order.__getitem__)]
