"""The producer and the worker of ../failures.py with Celery, on a quorum queue of RabbitMQ. It stores no results."""

import importlib
import os
import ssl
import sys
from typing import Any

celery, job = map(importlib.import_module, ("celery", "job"))
app = celery.Celery("bench", broker=os.environ["RABBITMQ_URLS"])
app.conf.update(task_default_queue="work", task_default_queue_type="quorum", task_acks_late=True, task_reject_on_worker_lost=True,
                task_default_exchange_type="topic",  # with any other, a worker would hold a delayed retry in memory
                broker_transport_options={"confirm_publish": True}, broker_pool_limit=job.CONCURRENCY,
                broker_use_ssl={"ca_certs": os.environ["BENCH_TLS_CA"], "cert_reqs": ssl.CERT_REQUIRED},
                worker_enable_remote_control=False)


def work(task: Any, number: int) -> int:
    if delay := job.attempt(number):
        raise task.retry(countdown=delay)
    return number


function = app.task(name="work", bind=True, max_retries=None)(work)

if sys.argv[1] == "work":
    app.worker_main(["worker", f"--concurrency={job.CONCURRENCY}", f"--hostname={os.environ['PROCESS']}", "--without-mingle",
                     "--without-gossip", "--without-heartbeat"])
else:
    job.produce(function.delay)
