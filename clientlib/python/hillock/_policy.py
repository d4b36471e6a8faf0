"""A function's retry policy: which exceptions are retried, how often, and after what pause."""

from __future__ import annotations

import datetime
import operator
from collections.abc import Iterable
from typing import Union

from ._failure import Failure, class_name
from ._net._jitter import unseeded
from ._net._link import ms
from ._units import Seconds
from .errors import Transient

Classes = Union[type[BaseException], Iterable[type[BaseException]]]
PAUSE_MAX = 49 * 86400  # seconds; a report has 32 bits of milliseconds


def _classes(option: str, given: Classes) -> frozenset[str]:
    """By name, because the exception may be raised in another process."""
    classes = list(given) if isinstance(given, Iterable) else [given]
    if not all(isinstance(cls, type) and issubclass(cls, BaseException) for cls in classes):
        raise TypeError(f"{option} must be an exception class or a tuple of them, got {given!r}")
    return frozenset(map(class_name, classes))


def _seconds(option: str, given: Seconds) -> float:
    seconds = given.total_seconds() if isinstance(given, datetime.timedelta) else given
    if isinstance(seconds, bool) or not isinstance(seconds, (int, float)):
        raise TypeError(f"{option} must be seconds or a timedelta, got {given!r}")
    if not 0 <= seconds <= PAUSE_MAX:
        raise ValueError(f"{option} must be between 0 seconds and 49 days, got {given!r}")
    return seconds


class RetryPolicy:
    """How a worker retries the tasks of one function, from any producer. Calls are never retried.

    max_attempts: attempts in all, including the first. A task's own `max_attempts` takes precedence. Default 0: the queue's setting.
    retry_on: the exception classes that are retried; any other makes the task a dead letter at once. Default: all of them.
        A `Transient` that the function raises is retried too; `Permanent` and `InvalidInput` never are.
    no_retry_on: exception classes that are never retried, even if `retry_on` covers them. Default: none.
    backoff: seconds or a timedelta before the first retry. The pause doubles with each failure. Default None: the queue's backoff.
    backoff_max: the longest pause, in seconds or as a timedelta. Default None: 600 seconds, or `backoff` if that is longer.
    jitter: whether each pause of `backoff` is shortened by a random 0 to 50 %. Default True."""

    def __init__(self, *, max_attempts: int = 0, retry_on: Classes = BaseException, no_retry_on: Classes = (),
                 backoff: Seconds | None = None, backoff_max: Seconds | None = None, jitter: bool = True) -> None:
        if not hasattr(max_attempts, "__index__") or not 0 <= max_attempts <= 0xFFFFFFFF:
            raise ValueError(f"max_attempts must be a whole number, 0 or more, got {max_attempts!r}")
        if backoff is None and (backoff_max is not None or not jitter):
            raise ValueError("backoff_max and jitter need backoff, the pause before the first retry")
        self.max_attempts, self.jitter = operator.index(max_attempts), jitter
        self._retry_on, self._no_retry_on = _classes("retry_on", retry_on), _classes("no_retry_on", no_retry_on)
        self.backoff = None if backoff is None else _seconds("backoff", backoff)
        self.backoff_max = max(600, self.backoff or 0) if backoff_max is None else _seconds("backoff_max", backoff_max)
        if self.backoff_max < (self.backoff or 0):
            raise ValueError(f"backoff_max ({backoff_max}) is shorter than backoff ({backoff})")

    def _retries(self, failure: Failure) -> bool:
        """A failure without a class, such as a crash or a time limit, is always retried."""
        wanted = not failure.classes or (failure.deliberate and failure.code == Transient.code) or self._retry_on & {*failure.classes}
        return bool(wanted) and self._no_retry_on.isdisjoint(failure.classes)

    def _pause_ms(self, failures: int) -> int:
        """After that many failures. Without `backoff`, it follows the defaults of a queue."""
        pause = min((1 if self.backoff is None else self.backoff) * 2.0 ** min(failures - 1, 64), self.backoff_max)
        return max(ms(pause * unseeded.uniform(0.5, 1) if self.jitter else pause), 1)
