"""Takes notes on the tasks and threads that a handler starts, and on what they wait for. Steps need them to see that all branches rest.

Python cannot be asked afterwards, and a handler may start a branch before it touches its steps. So a process that serves functions wraps
the public functions that start and join work. The wrappers change nothing that those functions do."""

from __future__ import annotations

from ._joins import track_executors, track_joins
from ._tasks import track_tasks
from ._threads import track_threads


def start_tracking() -> None:
    """Call it again for a class of event loop that has been imported since."""
    track_tasks()
    track_executors()
    track_joins()
    track_threads()
