"""Takes notes on the tasks and threads that a handler starts, and on what they wait for. Steps need them to see that all branches rest.

Python cannot be asked afterwards, so the public functions that start and join work get wrappers, which change nothing that they do.

1. Every process that serves functions wraps the start of threads (`track_threads`).
2. The other wrappers slow down asyncio in the whole process, so they wait until steps are possible (`start_tracking`). That is before
   the first task if a handler can get a Context, because it may start a branch before it touches its steps. Otherwise it is at the
   first use of steps, and the jobs that are running by then have incomplete notes.
3. Such a job may need a replay with complete notes, which it would never get if each process ran only one task. So a process also starts
   if its first task has been delivered before (`track_if_replay`), and so does a child that `--max-tasks` will replace."""

from __future__ import annotations

from typing import TYPE_CHECKING

from ._joins import track_executors, track_joins
from ._tasks import track_tasks
from ._thread_joins import track_thread_joins
from ._threads import track_threads

if TYPE_CHECKING:
    from .._job import Job

_has_started = False
_has_had_task = False


def is_tracking() -> bool:
    return _has_started


def track_if_replay(job: Job) -> bool:
    """Call it before the job's handler. Returns whether tracking has started."""
    global _has_had_task
    if not _has_had_task and job.can_take_steps:
        _has_had_task = True
        if job.attempt > 1:
            start_tracking()
    return _has_started


def start_tracking() -> None:
    """Call it again for a class of event loop that has been imported since."""
    global _has_started
    track_tasks()
    track_executors()
    track_joins()
    track_threads()
    track_thread_joins()
    _has_started = True
