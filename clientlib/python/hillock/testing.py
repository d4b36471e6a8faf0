"""Controls for tests that run against mock://."""

from __future__ import annotations

from typing import Any

from ._mock._broker import BROKERS
from .client import Client
from .errors import InvalidInput, NotFound
from .task import Task


def time_out(task: Task[Any], step: str) -> None:
    """Skips the timeout of a `receive` step, now or when the task reaches it. A message that is there by then still wins.

    task: a task of a mock:// broker.
    step: the name of the step."""
    async def skip(client: Client) -> None:
        await client._link.ready(client._link.timeout)
        if not client._link.url.startswith("mock://"):
            raise InvalidInput(f"time_out works only with mock://, but task {task.id} is at {client._link.url}")
        broker = BROKERS[client._link.url.removeprefix("mock://")]
        if task.id not in broker.tasks:
            raise NotFound(f"task {task.id} not found")
        broker.journals.time_out(broker.tasks[task.id], step)
    task.function._shared.wait(skip)
