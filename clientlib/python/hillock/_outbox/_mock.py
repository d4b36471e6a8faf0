"""An outbox in memory, with its relay: what `hillock.testing.outbox()` returns."""

from __future__ import annotations

import asyncio
import importlib
import threading
import uuid
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from .. import _django
from .._generic import R
from .._net._wire import Table
from ..outbox import OutboxTask
from ..task import Task
from ._drivers import Django, Driver, Fetched, Values, kind_of
from ._row import Row

if TYPE_CHECKING:
    from ..remote import Remote


def _is_django(connection: Any) -> bool:
    return kind_of(connection) is Django and _django.is_set_up()


def _follow_transaction(connection: Any) -> Callable[[], bool]:
    """Returns whether the present work has not been rolled back. Django drops the callbacks of such work."""
    if not _is_django(connection):
        return lambda: True
    database, committed = Django(connection).database(), threading.Event()
    if not database.in_atomic_block:
        return lambda: True

    def callback() -> None:
        committed.set()
    database.on_commit(callback)
    return lambda: committed.is_set() or any(callback in entry for entry in database.run_on_commit)


class MockOutbox(Driver):
    """It answers the polls of its handles in place of a database."""

    def __init__(self) -> None:
        super().__init__(None)
        self._waiting: list[tuple[uuid.UUID, Remote[..., Any], Row, Callable[[], bool]]] = []
        self._sent: dict[str, int] = {}
        self._lock = threading.Lock()

    def add(self, function: Remote[..., R], connection: Any, row: Row) -> OutboxTask[R]:
        self._waiting.append((id := uuid.uuid4(), function, row, _follow_transaction(connection)))
        return self.task(function, id)

    async def aadd(self, function: Remote[..., R], connection: Any, row: Row) -> OutboxTask[R]:
        if not _is_django(connection):
            return self.add(function, connection, row)
        made: OutboxTask[R] = await importlib.import_module("asgiref.sync").sync_to_async(self.add)(function, connection, row)
        return made

    def task(self, function: Remote[..., R], id: uuid.UUID) -> OutboxTask[R]:
        return OutboxTask(function, id, self, "hillock")

    def relay(self) -> list[Task[Any]]:
        """Submits the tasks that wait, in their order, and returns them."""
        tasks: list[Task[Any]] = []
        with self._lock:
            while self._waiting:
                id, function, row, stands = self._waiting.pop(0)
                if stands():
                    options: Table = {**row.options, "key": row.options["key"] or str(id), "inherit": False, "inherit_priority": False}
                    self._sent[str(id)] = function._shared.wait(lambda c: c.submit(row.type, row.payload, **options))
                    tasks.append(Task(function, self._sent[str(id)]))
        return tasks

    def read(self, sql: str, values: Values) -> Fetched:
        self.relay()
        task = self._sent.get(values[-1])
        return task and "sent", task, None, None, None, None

    async def aread(self, sql: str, values: Values) -> Fetched:
        return await asyncio.to_thread(self.read, sql, values)
