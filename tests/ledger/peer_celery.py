"""The app that `celery worker` serves in the ledger tests: two tasks with default settings. peers.py has the contract."""

import os
import pathlib

from celery import Celery, signals
from celery_support import keep_exit_status
from peer_job import run

import hillock.celery  # noqa: F401 (it registers the scheme)

service = os.environ["LEDGER_SERVICE"]
app = Celery("ledger", broker="hillock://")
signals.worker_init.connect(keep_exit_status)
app.conf.task_default_queue = service
app.conf.task_acks_late = "LEDGER_WORKERS_CRASH" in os.environ  # by default, the task of a lost worker does not run again


def count_run(payload: str) -> int:
    """Celery does not number the deliveries of a task, so a file beside the journals does."""
    with pathlib.Path(os.environ["LEDGER_JOURNAL"]).with_name(f"runs of {service} {payload}").open("ab") as runs:
        runs.write(b".")
        return runs.tell()


def job(payload: str) -> str:
    is_fatal = int(payload.split()[1]) < 0
    return run(payload, count_run(payload) if is_fatal else 1, int(os.environ["LEDGER_WORKER_PID"]))


for name in service, f"{service}.other":
    app.task(name=name)(job)
