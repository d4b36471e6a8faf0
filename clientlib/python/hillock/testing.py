"""Controls for tests that run without a broker."""

from __future__ import annotations

import contextlib
import os
import pathlib
from collections.abc import Iterator
from typing import Any

from . import _dry_run
from ._loop import background, block
from ._loops._own_loop import COROUTINES
from ._mock._broker import BROKERS
from ._outbox._mock import MockOutbox
from .client import Client
from .errors import InvalidInput, NotFound
from .function import Function
from .outbox import Outbox
from .task import Task


def time_out(task: Task[Any], step: str) -> None:
    """Skips the timeout of a `receive` or `race` step, now or when the task reaches it. A message that is there by then still wins.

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


def replay(function: Function[..., Any, Any], journal: str | os.PathLike[str] | bytes) -> None:
    """Runs the function once on a saved journal, without a broker. No step runs, but the code between the steps does.
    Raises Permanent, which names the step, if the function does not reach every stored step or cannot use its outcome.

    function: a registered function with steps. The app's hooks do not run.
    journal: the path or the content of a file from `hillock task journal`."""
    data = journal if isinstance(journal, bytes) else pathlib.Path(journal).read_bytes()
    block(background(COROUTINES), _dry_run.replay(function, data))


@contextlib.contextmanager
def outbox() -> Iterator[MockOutbox]:
    """Stands in for the outbox and its relay. Inside it, `submit_in` runs no SQL and accepts any connection, even None.

    The tasks wait in memory until you call `relay()` of the returned object, or wait for one of them. A rollback discards a task
    only if the connection is a Django database."""
    before = Outbox._mock
    Outbox._mock = mock = MockOutbox()
    try:
        yield mock
    finally:
        Outbox._mock = before
