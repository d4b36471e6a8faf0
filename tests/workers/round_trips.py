"""More rows of the worker table: the broker is a round trip away. See situations.py.

They count round trips, and measure no time. Once the tasks are leased, the proxy holds whatever the worker sends. A job that starts then
has needed no answer from the broker."""

from broker import equal
from cell import FINAL, START_S, Cell
from columns import Ability
from situations import situation

ROUND_TRIP_S = 0.6  # a Start is still on its way when the test sees the lease


def fail_each_job_once(cell: Cell) -> None:
    """In another worker. No job fails before all of its type have started, so none fails twice."""
    for suffix in set(cell.column.jobs):
        count, started = cell.column.jobs.count(suffix), cell.folder / f"failing{suffix}"
        script = f"echo >>{started}; until [ $(wc -l <{started}) -ge {count} ]; do sleep 0.1; done; exit 75"
        cell.row.brokers.run("work", cell.column.queue + suffix, "--count", count, "--concurrency", count, "--exec", script)


@situation(None, needs=(Ability.QUICK_START,))
def distant_retry(cell: Cell) -> None:
    """Protocol 7.13: retries fill all slots without a round trip, as first attempts do."""
    cell.submit_jobs()
    for job in cell.jobs:
        (job.folder / "finish.2").unlink()
    fail_each_job_once(cell)

    proxy = cell.use_proxy(ROUND_TRIP_S)
    cell.start_worker()
    cell.wait(lambda: all(job.show()["acquired"] == 2 for job in cell.jobs), "the tasks are delivered again", START_S)
    proxy.hold()

    slots = 1 if cell.column.batches else len(cell.jobs)  # a task that is delivered again has a batch of its own
    cell.wait(lambda: [job.runs() for job in cell.jobs].count(("running",)) == slots, "the retries run without an answer from the broker")
    proxy.restore()

    cell.finish_jobs()  # Celery counts the runs in the journal, so it takes this one for the first
    for job in cell.jobs:
        (job.folder / "finish.2").touch()
    for job in cell.jobs:
        cell.wait(lambda: job.state() in FINAL, "the task is final")
        outcome = job.outcome()
        equal((outcome.state, outcome.runs, outcome.failed), ("done", ("finished",), ("TRANSIENT",)), "its state, runs and failures")
