"""Hands a task back whose journal newer code has extended behind a version marker. That is rule 11 of "How a library replays"."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING

from ._asyncio_tasks import IDLE, Finding
from ._entries import NO_DEADLINE, suspension

if TYPE_CHECKING:
    from ._waiting import Waiting

PATIENCE, PATIENCE_MAX = 0.25, 300.0  # seconds for a branch that may be on its way to the marker; it doubles with each hand-back
PATIENCE_ALONE_MAX = 8.0  # for a function without another branch, except in a thread that it has not started
DELAY_MS, DELAY_MAX_MS = 500, 3_600_000  # before the next delivery; it doubles too
MOCK_TRIES = 5  # after those, the task waits for a retry
UNCOUNTED_DELAY_MAX_MS = 16_000  # at a broker before version 0.7.0, where ordinary deliveries count as hand-backs
PAUSE_FACTOR = 4  # after a long wait in vain, a function has none for so many times as long, so that its other tasks get its slots

_pause_ends: dict[str, float] = {}  # by task type


def _long_patience(waiting: Waiting) -> float:
    if waiting.may_wait_long is None:
        waiting.may_wait_long = waiting.is_mock or time.monotonic() >= _pause_ends.get(waiting.job.type, 0)
    if not waiting.may_wait_long:
        return 0
    return min(PATIENCE * 2.0 ** waiting.lease.unreached.hand_backs, PATIENCE_ALONE_MAX if waiting.branches.is_alone() else PATIENCE_MAX)


def _begin_pause(waiting: Waiting, waited: float) -> None:
    _pause_ends[waiting.job.type] = max(_pause_ends.get(waiting.job.type, 0), time.monotonic() + PAUSE_FACTOR * waited)


def hand_back_if_due(waiting: Waiting, quiet: float, finding: Finding) -> bool:
    """For branches that have been at rest for `quiet` seconds. Returns False if no step waits for a marker."""
    unreached = waiting.lease.unreached
    if not any(map(unreached.waits_for_marker, waiting.starting)):
        return False

    sees_all_branches = finding.state == IDLE and waiting.job.running is not None and not waiting.branches.has_threads
    goes_on = unreached.may_be_reordered(waiting.has_overlap) and not waiting.is_handing_over()
    usual = waiting.patience_for_unreached(finding, stops=False)
    patience = usual if sees_all_branches or goes_on else max(usual, _long_patience(waiting))
    if quiet < waiting.within_time_limit(patience) and not waiting.is_handing_over():
        return True

    if goes_on:
        unreached.fits_markers = True
        waiting.wake_all()
        return True

    if patience > usual and not waiting.is_mock:
        _begin_pause(waiting, quiet)
    delay_ms = min(DELAY_MS * 2 ** unreached.hand_backs, DELAY_MAX_MS if waiting.lease.has_steps4() else UNCOUNTED_DELAY_MAX_MS)
    if waiting.is_mock:
        delay_ms = NO_DEADLINE if sees_all_branches or unreached.hand_backs >= MOCK_TRIES else 0

    step, marker = unreached.newer_step(), next(iter(unreached.markers))
    waiting.lease.check()
    waiting.require_redelivery(step)
    waiting.suspension = suspension(delay_ms, waiting.journal.arrivals, 0, [("None", step), ("None", marker)])
    waiting.close()
    return True
