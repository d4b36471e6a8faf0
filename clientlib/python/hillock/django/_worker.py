"""The worker's side: an App with one function for each queue, which runs the declared task that a payload names.

With one function for a whole queue, a worker takes no more tasks than it can start, so priorities hold among all of them."""

# mypy: disable-error-code="import"

from __future__ import annotations

import os
import socket
import traceback
from collections.abc import Iterable
from typing import TYPE_CHECKING, Any, cast

from django.tasks import TaskContext, TaskResult, TaskResultStatus
from django.tasks.signals import task_finished, task_started
from django.utils import timezone
from django.utils.json import normalize_json

from .._failure import Failed, class_name, failure_of
from .._job import Context, job_of, running_context
from .._producer._step_requests import TEMPORARY
from ..app import App
from ..errors import Error, Permanent, Retry
from ._declared import find_task, import_tasks
from ._results import Call, PlainJson, Stored, call_of, change, fetch, result_of, task_error

if TYPE_CHECKING:
    from .backend import Backend

CHOICE = "HILLOCK_DJANGO_WORKER"


def worker_name(backend: Backend) -> str:
    return f"{backend.name}@{socket.gethostname()}:{os.getpid()}"


def _history(app: App, job: Context) -> Stored:
    """The earlier attempts. If the broker cannot answer now, the task goes back without using an attempt."""
    try:
        return app._shared.wait(lambda c: fetch(c, job.task, with_data=False))
    except Error as error:
        if error.name in TEMPORARY:
            raise Retry from None
        raise


def _running(backend: Backend, app: App, job: Context, call: Call, name: str) -> TaskResult:
    if not job.task:
        raise Permanent("a task of django.tasks cannot be called; enqueue it")
    if not (declared := find_task(call.task, backend.imports)):
        raise Permanent(f"{call.task:.200} is not a task that this worker has imported; declare it with @task in a module named tasks, "
                        "or add its module to the backend's option IMPORTS")
    stored = _history(app, job) if job.attempt > 1 else None
    id, now = f"{job.task}-{call.token}" if call.token else job_of(job).key, timezone.now()
    earlier = [one.worker for one in stored.record.failures] if stored else []
    return result_of(declared, backend.alias, id, call, stored, status=TaskResultStatus.RUNNING, started_at=now, last_attempted_at=now,
                     finished_at=None, worker_ids=[*earlier, name])


def _with_class_path(error: BaseException) -> Failed:
    """Puts the exception's module in the text, because that is all that the broker keeps of an attempt that is retried."""
    failure = failure_of(error)
    if not failure.deliberate and failure.text.startswith(f"{type(error).__name__}: "):
        failure = failure._replace(text=class_name(type(error)) + failure.text[len(type(error).__name__):])
    return Failed(failure, error)


def _run(backend: Backend, result: TaskResult) -> Any:
    task = result.task
    task_started.send_robust(type(backend), task_result=result)
    try:
        value = normalize_json(task.call(*[TaskContext(task_result=result)] * task.takes_context, *result.args, **result.kwargs))
    except Retry:
        raise
    except BaseException as error:
        result.errors.append(task_error(error, traceback.format_exc()))
        change(result, status=TaskResultStatus.FAILED, finished_at=timezone.now())
        task_finished.send_robust(type(backend), task_result=result)
        raise _with_class_path(error) from None
    change(result, status=TaskResultStatus.SUCCESSFUL, finished_at=timezone.now(), _return_value=value)
    task_finished.send_robust(type(backend), task_result=result)
    return value


def app_for(backend: Backend, queues: Iterable[str], name: str) -> App:
    app = App(backend.name, client_name=name, **backend.client_options)
    import_tasks(backend.imports)

    def run(call: Any) -> Any:
        """Runs a task of django.tasks."""
        job = cast(Context, running_context())  # as a parameter, it would have the worker wrap asyncio for steps
        return {"call": call, "value": _run(backend, _running(backend, app, job, call_of(call), name))}
    for queue in queues:
        app.register(run, name=queue, codec=PlainJson(), **backend.retry_options)
    return app
