"""Keeps a wait on suspicion from using up a time limit of the task. Only the link's loop uses it.

The library cannot know how long the compensation after such a wait takes. So the wait either moves a limit by its own length, or takes
only a small share of what is left of that limit."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING

from .._loops._clock import monotonic
from .._net._wire import Table

if TYPE_CHECKING:
    from .._job import Job

SMALL_SHARE = 0.05
EXTRA_TIME_MAX = 30.0  # seconds that such waits add to the attempt's limit in one delivery, so that it still ends a handler that hangs
SILENCE_MIN = 2.0  # seconds; the reads of the journal during a wait come often enough to renew a heartbeat or a lease of that length


class TimeLimits:
    def __init__(self, job: Job) -> None:
        self.job = job
        self.are_known = False  # a broker before version 0.7.0 does not tell them
        self.expires_at = math.inf  # the first total timeout of the task and its parents. All times are those of `monotonic`
        self.silence = math.inf  # seconds for which the broker may hear nothing of the task
        self.extend_moves_lease = False
        self.extra_time = 0.0  # seconds by which the attempt's limit was moved
        self.moved_at = -math.inf

    def take(self, reply: Table, has_limits: bool) -> None:
        """`reply` is that to a read of the journal."""
        self.are_known = has_limits
        if has_limits:
            self.expires_at = monotonic() + (reply["total_left_ms"] / 1000 or math.inf)
            self.silence = reply["silence_ms"] / 1000 or math.inf
            self.extend_moves_lease = reply["extend_moves_lease"]

    def may_move_attempt(self) -> bool:
        """A lease that moved to the attempt's end would keep a compensation that hangs from its retry."""
        return self.are_known and not self.extend_moves_lease and self.extra_time < EXTRA_TIME_MAX

    def longest_wait(self) -> float:
        """In seconds. A stopping worker does not wait, because its grace period is running."""
        if not self.are_known or self.job.is_leaving():
            return 0

        now = monotonic()
        fixed_limits = [self.expires_at]
        if not self.may_move_attempt():
            fixed_limits.append(self.job.times_out_at)
        if self.extend_moves_lease and self.job.extended_until > now:
            fixed_limits.append(self.job.extended_until)
        if self.silence < SILENCE_MIN:
            fixed_limits.append(now + self.silence)
        return SMALL_SHARE * (min(fixed_limits) - now)

    def give_back(self, seconds: float, whole_wait: float) -> None:
        """Moves the attempt's limit by what is new of the `seconds` that the wait has taken. It stays if even the whole wait is only a
        small share of it."""
        now = monotonic()
        time_left = self.job.times_out_at - now
        is_limit_near = 0 < SMALL_SHARE * time_left < whole_wait

        if is_limit_near and self.may_move_attempt():
            waited = min(seconds, now - self.moved_at)
            self.job.move_timeout(math.ceil((time_left + waited) * 1000))
            self.extra_time += waited
            self.moved_at = now
