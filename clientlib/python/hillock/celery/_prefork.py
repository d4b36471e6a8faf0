"""Keeps the prefork pool from forgetting a task that one of its processes is about to run.

When its consumer closes, Celery discards every job that no process has accepted yet. If the job is in a process's pipe, it runs all the
same. Its message would go back to the queue unacknowledged, and a task without acks_late would run twice."""

from __future__ import annotations

from typing import Any


def is_unwritten(job: Any) -> bool:
    """True for a job of the prefork pool that has reached no process."""
    return hasattr(job, "_write_to") and not (job._write_to or job._accepted)


def keep_written_jobs(pool: Any) -> None:
    flush: Any = getattr(pool, "flush", None)
    jobs: Any = getattr(getattr(pool, "_pool", None), "_cache", None)
    if not flush or jobs is None:  # another kind of pool
        return

    def flush_unwritten() -> None:
        written = [job for job in jobs.values() if not job._accepted and getattr(job, "_write_to", None)]
        for job in written:
            job._accepted = True
        try:
            flush()
        finally:
            for job in written:
                job._accepted = False

    pool.flush = flush_unwritten
