"""What the worker table and the ledger need to treat `celery worker` like any other worker. It does not import Celery."""

import atexit
import base64
import json
import os
import uuid
from typing import Any


def celery_message(name: str, queue: str, argument: str) -> str:
    """The payload that Celery sends for a task: version 2 of its task protocol, in kombu's JSON envelope."""
    task_id = str(uuid.uuid4())
    body = json.dumps([[argument], {}, {"callbacks": None, "errbacks": None, "chain": None, "chord": None}])
    return json.dumps({
        "body": base64.b64encode(body.encode()).decode(), "content-type": "application/json", "content-encoding": "utf-8",
        "headers": {"lang": "py", "task": name, "id": task_id, "root_id": task_id, "retries": 0, "timelimit": [None, None]},
        "properties": {"correlation_id": task_id, "delivery_mode": 2, "priority": 0, "body_encoding": "base64", "delivery_tag": task_id,
                       "delivery_info": {"exchange": "", "routing_key": queue}}})


def keep_exit_status(sender: Any, **_: object) -> None:
    """For the signal worker_init. The command of Celery 5.2 drops the worker's status, and exits with 0 even after a fatal error."""
    atexit.register(lambda: sender.exitcode and os._exit(sender.exitcode))
