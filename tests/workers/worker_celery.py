"""The app of the column celery, for `celery worker`. README.md has the contract.

Settings keep their defaults, unless a variable of the contract asks for something else."""

import os
import pathlib
import types
from typing import cast

from celery import Celery, signals
from celery_support import keep_exit_status
from kombu import Queue
from worker_job import job

import hillock.celery

queue = os.environ["TABLE_QUEUE"]
names = [queue, f"{queue}.other"]
queues = [os.environ["TABLE_SHARED_QUEUE"]] if "TABLE_SHARED_QUEUE" in os.environ else names

app = Celery("table", broker="hillock://")
signals.worker_init.connect(keep_exit_status)
app.conf.task_queues = [Queue(name, routing_key=name) for name in queues]
app.conf.worker_concurrency = 1 if "TABLE_PREFETCH" in os.environ else 2
if os.environ.get("TABLE_PREFETCH") == "0":  # Celery's recipe for a worker that reserves no tasks
    app.conf.update(worker_prefetch_multiplier=1, task_acks_late=True)
if "TABLE_REDELIVERY" in os.environ:
    app.conf.task_acks_late = True
if "TABLE_TLS_CA" in os.environ:
    app.conf.update(broker_url=f"hillock+{os.environ['HILLOCK_URL']}", broker_use_ssl={"ca_certs": os.environ["TABLE_TLS_CA"]})


def run(payload: str) -> str:
    """Celery does not number the deliveries of a task, so the journal does."""
    journal = pathlib.Path(payload.split(" ", 1)[1], "journal")
    context = types.SimpleNamespace(attempt=journal.read_text().count("start ") + 1, check=lambda: None)
    return job(payload, cast(hillock.Context, context))


for name in names:
    app.task(name=name)(run)
