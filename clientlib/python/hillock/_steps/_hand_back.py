"""Hands a task back whose journal newer code has extended behind a version marker. That is rule 11 of "How a library replays"."""

from __future__ import annotations

from typing import TYPE_CHECKING

from ._asyncio_tasks import IDLE, Finding
from ._entries import NO_DEADLINE, suspension

if TYPE_CHECKING:
    from ._waiting import Waiting

PATIENCE, PATIENCE_MAX = 0.25, 300.0  # seconds for a branch that may be on its way to the marker; it doubles with each hand-back
DELAY_MS, DELAY_MAX_MS = 500, 3_600_000  # before the next delivery; it doubles too
MOCK_TRIES = 5  # after those, the task waits for a retry


def hand_back_if_due(waiting: Waiting, quiet: float, finding: Finding) -> bool:
    """For branches that have been at rest for `quiet` seconds. Returns False if no step waits for a marker."""
    unreached = waiting.lease.unreached
    if not any(map(unreached.waits_for_marker, waiting.starting)):
        return False

    sees_all_branches = finding.state == IDLE and waiting.job.running is not None and not waiting.branches.has_threads
    growth = 2 ** unreached.hand_backs
    patience = max(waiting.patience_for_unreached(finding, stops=False), 0 if sees_all_branches else min(PATIENCE * growth, PATIENCE_MAX))
    if quiet < waiting.within_time_limit(patience) and not waiting.is_handing_over():
        return True

    delay_ms = min(DELAY_MS * growth, DELAY_MAX_MS)
    if waiting.is_mock:
        delay_ms = NO_DEADLINE if sees_all_branches or unreached.hand_backs >= MOCK_TRIES else 0

    step, marker = unreached.newer_step(), next(iter(unreached.markers))
    waiting.lease.check()
    waiting.require_redelivery(step)
    waiting.suspension = suspension(delay_ms, waiting.journal.arrivals, 0, [("None", step), ("None", marker)])
    waiting.close()
    return True
