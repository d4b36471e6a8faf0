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
WAIT_MAX = 30.0  # seconds for all such waits of one delivery, so that threads that keep arriving do not put a cancellation off for ever
SILENCE_MIN = 2.0  # seconds; the reads of the journal during a wait come often enough to renew a heartbeat or a lease of that length


class TimeLimits:
    """All its times are those of `monotonic`."""

    def __init__(self, job: Job) -> None:
        self.job = job
        self.are_known = False  # a broker before version 0.7.0 does not tell them
        self.fixed_at = math.inf  # the task's total timeout, or an earlier limit of a parent
        self.silence = math.inf  # seconds for which the broker may hear nothing of the task
        self.extend_moves_lease = False
        self.waited = 0.0  # seconds, in this delivery
        self.counted_at: float | None = None  # None between two waits

    def take(self, reply: Table, has_limits: bool) -> None:
        """`reply` is that to a read of the journal."""
        self.are_known = has_limits
        if has_limits:
            self.fixed_at = monotonic() + (reply["fixed_left_ms"] / 1000 or math.inf)
            self.silence = reply["silence_ms"] / 1000 or math.inf
            self.extend_moves_lease = reply["extend_moves_lease"]

    def count_wait(self, quiet: float, quiet_max: float) -> None:
        """Counts the time since the last call, and moves the attempt's limit by as much. A wait begins with the `quiet` seconds before it.

        That limit stays if even `quiet_max` is only a small share of it. It also stays if the lease would move to the attempt's end, which
        would keep a compensation that hangs from its retry."""
        now = monotonic()
        seconds = min(quiet if self.counted_at is None else now - self.counted_at, WAIT_MAX - self.waited)
        time_left = self.job.times_out_at - now
        is_limit_near = 0 < SMALL_SHARE * time_left < quiet_max

        if is_limit_near and self.are_known and not self.extend_moves_lease and seconds > 0:
            self.job.move_timeout(math.ceil((time_left + seconds) * 1000))
        self.waited += seconds
        self.counted_at = now

    def end_wait(self) -> None:
        self.counted_at = None

    def may_wait(self) -> bool:
        """A stopping worker may not, because its grace period is running."""
        if not self.are_known or self.job.is_leaving():
            return False

        now = monotonic()
        fixed_limits = [self.fixed_at]
        if self.extend_moves_lease:
            fixed_limits.append(self.job.times_out_at)
        if self.extend_moves_lease and self.job.extended_until > now:
            fixed_limits.append(self.job.extended_until)
        if self.silence < SILENCE_MIN:
            fixed_limits.append(now + self.silence)
        return self.waited < min(WAIT_MAX, SMALL_SHARE * (min(fixed_limits) - now))
