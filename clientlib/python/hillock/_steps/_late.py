"""Branches that reach a step after their task has suspended. Nothing shows a thread beforehand, so the task is replayed for it.

1. The first time that a step is late, the task is delivered again at once.
2. This process then waits for that step, twice as long as it took. Another process learns the same in one more replay.
3. A step may also be late because it waits for the suspended ones, as behind a lock. So further replays come after pauses that double.

A handler that was not seen to rest may also end after the suspension, as when it computes while a thread listens. Its outcome cannot
count, because it may be a reaction to Suspended. It gets replays in the same way, but only a few: if it ends because of
the suspension, no wait is long enough.

Only the link's loop uses the records."""

from __future__ import annotations

import asyncio
import dataclasses
import weakref
from typing import TYPE_CHECKING

from .._loop import T
from .._net._link import Link, log
from .._net._wire import ENUMS
from .._producer._step_requests import TEMPORARY
from ..errors import Error
from ._entries import SUSPEND

if TYPE_CHECKING:
    from ._lease import Lease

TASKS_MAX = 10_000  # losing a record costs a replay
END_REPLAYS = 2  # that a process asks for after late ends in the same waits
END_DELIVERIES = 8  # from this delivery on, a process without a record assumes that others have asked for those replays
END_PAUSE_MAX = 60.0  # seconds before such a replay
WAKE_PAUSES = (0.01, 0.1, 0.5, 2.0, 8.0, 30.0)  # seconds before each try; the suspension may not have reached the broker yet


@dataclasses.dataclass
class Late:
    steps: set[str] = dataclasses.field(default_factory=set)  # those of the last delivery that had some
    seconds: float = 0.0  # the longest that one has needed
    repeats: int = 0  # the replays in a row in which the same steps were late again


@dataclasses.dataclass(frozen=True)
class LateEnd:
    waits: frozenset[str]  # the steps of that suspension. The record says nothing about a later one
    seconds: float  # for which no step had begun or ended when the handler ended
    replays_left: int  # 0: this end has got no replay, and no later one gets any


_tasks: weakref.WeakKeyDictionary[Link, dict[int, Late]] = weakref.WeakKeyDictionary()
_ends: weakref.WeakKeyDictionary[Link, dict[int, LateEnd]] = weakref.WeakKeyDictionary()


def _keep(records: dict[int, T], task: int, record: T) -> None:
    if len(records) >= TASKS_MAX:
        records.clear()
    records[task] = record


def earlier(lease: Lease) -> Late | None:
    return _tasks.get(lease.link, {}).get(lease.job.task)


def remember(lease: Lease, late: Late) -> None:
    _keep(_tasks.setdefault(lease.link, {}), lease.job.task, late)


def earlier_end(lease: Lease, waits: frozenset[str]) -> LateEnd | None:
    end = _ends.get(lease.link, {}).get(lease.job.task)
    return end if end and end.waits == waits else None


def remember_end(lease: Lease, end: LateEnd) -> None:
    _keep(_ends.setdefault(lease.link, {}), lease.job.task, end)


def pause_after_end(attempt: int) -> float:
    """Seconds until the replay. They grow with the deliveries, because other processes may have tried already."""
    return min(2.0 ** min(attempt - 1, 20) / 2, END_PAUSE_MAX)


def shortened(suspension: bytes, seconds: float) -> bytes:
    """The same suspension, which lasts at most that long."""
    delay_ms, *rest = SUSPEND.unpack_from(suspension)
    return SUSPEND.pack(min(delay_ms, round(seconds * 1000)), *rest) + suspension[SUSPEND.size:]


async def wake(lease: Lease, step: str) -> None:
    """Ends a suspension that has been reported already."""
    request = {"tasks": [lease.job.task], "state": ENUMS["TaskState"]["Scheduled"]}
    for pause in WAKE_PAUSES:
        await asyncio.sleep(pause)
        try:
            await lease.link.request("TaskRetry", request, lease.link.timeout)
            return
        except Error as error:
            if error.name not in (*TEMPORARY, "WRONG_STATE"):
                log.error('task %d (%s) reached step "%s" after its suspension, and could not be woken (%s); put the work before that step '
                          "into `with step.hold()`", lease.job.task, lease.job.type, step, error.text)
                return
