"""Branches that reach a step after their task has suspended. Nothing shows a thread beforehand, so the task is replayed for it.

1. The first time that a step is late, the task is delivered again at once.
2. This process then waits for that step, twice as long as it took. Another process learns the same in one more replay.
3. A step may also be late because it waits for the suspended ones, as behind a lock. So further replays come after pauses that double.

Only the link's loop uses this."""

from __future__ import annotations

import asyncio
import dataclasses
import weakref
from typing import TYPE_CHECKING

from .._net._link import Link, log
from .._net._wire import ENUMS
from .._producer._step_requests import TEMPORARY
from ..errors import Error

if TYPE_CHECKING:
    from ._lease import Lease

TASKS_MAX = 10_000  # losing a record costs a replay
WAKE_PAUSES = (0.01, 0.1, 0.5, 2.0, 8.0, 30.0)  # seconds before each try; the suspension may not have reached the broker yet


@dataclasses.dataclass
class Late:
    steps: set[str] = dataclasses.field(default_factory=set)  # those of the last delivery that had some
    seconds: float = 0.0  # the longest that one has needed
    repeats: int = 0  # the replays in a row in which the same steps were late again


_tasks: weakref.WeakKeyDictionary[Link, dict[int, Late]] = weakref.WeakKeyDictionary()


def earlier(lease: Lease) -> Late | None:
    return _tasks.get(lease.link, {}).get(lease.job.task)


def remember(lease: Lease, late: Late) -> None:
    tasks = _tasks.setdefault(lease.link, {})
    if len(tasks) >= TASKS_MAX:
        tasks.clear()
    tasks[lease.job.task] = late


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
