"""Tasks that are submitted in the application's PostgreSQL transaction: the outbox, and the handle of a row in it."""

from __future__ import annotations

import asyncio
import math
import os
import re
import time
import uuid
from collections.abc import Generator, Iterator
from typing import TYPE_CHECKING, Any, ClassVar

from ._generic import Generic, R
from ._outbox._drivers import Driver, Fetched, Values, driver_of
from ._outbox._row import Row
from ._units import Seconds, seconds
from .errors import NotFound, Permanent, Timeout, error_of
from .task import Task

if TYPE_CHECKING:
    from ._outbox._mock import MockOutbox
    from .remote import Remote

# The casts keep the application's own adapters for uuid and jsonb out of it.
SUBMIT = """SELECT CAST({}.submit(%s, %s, CAST(CAST(%s AS text) AS jsonb)) AS text), txid_current()"""
STATUS = """SELECT s.state, s.task, s.error, txid_current_if_assigned(), txid_visible_in_snapshot(%s, txid_current_snapshot()),
    CASE WHEN current_setting('transaction_isolation') IN ('repeatable read', 'serializable') THEN CAST(now() AS text) END
FROM (SELECT 1) AS one LEFT JOIN {}.status(CAST(CAST(%s AS text) AS uuid)) AS s ON true"""
POLL_MIN, POLL_MAX = 0.01, 0.25  # seconds


class Outbox:
    """A connection together with the schema of its outbox. Pass it to `submit_in` in place of the connection, if you have installed
    the outbox with `hillock outbox schema --schema NAME`.

    connection: as for `submit_in`, `asubmit_in` or `outbox_task`.
    schema: the name of the schema (default "hillock")."""

    _mock: ClassVar[MockOutbox | None] = None  # inside testing.outbox()

    def __init__(self, connection: Any, schema: str = "hillock") -> None:
        if not isinstance(schema, str) or not re.fullmatch(r"[^\0-\x1f$\\]+", schema) or len(schema.encode()) > 63:
            raise ValueError(f"invalid schema {schema!r}: a name has 1 to 63 bytes, and no '$', backslash or control character")
        self.connection, self.schema = connection, schema
        # PostgreSQL's Unicode escapes also hide the characters that a driver would take for a placeholder.
        self._quoted = 'U&"' + re.sub('["%:]', lambda match: f"\\{ord(match[0]):04x}", schema) + '"'

    def _submit(self, function: Remote[..., R], row: Row) -> OutboxTask[R]:
        if self._mock:
            return self._mock.add(function, self.connection, row)
        driver = driver_of(self.connection)
        id, transaction = driver.write(SUBMIT.format(self._quoted), row.arguments())
        return OutboxTask(function, uuid.UUID(id), driver.for_reading(), self._quoted, transaction)

    async def _asubmit(self, function: Remote[..., R], row: Row) -> OutboxTask[R]:
        if self._mock:
            return await self._mock.aadd(function, self.connection, row)
        driver = driver_of(self.connection)
        id, transaction = await driver.awrite(SUBMIT.format(self._quoted), row.arguments())
        return OutboxTask(function, uuid.UUID(id), driver.for_reading(), self._quoted, transaction)

    def _task(self, function: Remote[..., R], id: uuid.UUID) -> OutboxTask[R]:
        if self._mock:
            return self._mock.task(function, id)
        return OutboxTask(function, id, driver_of(self.connection), self._quoted)


def outbox_of(connection: Any) -> Outbox:
    return connection if isinstance(connection, Outbox) else Outbox(connection)


def _deadline(timeout: Seconds | None) -> float:
    return math.inf if timeout is None else time.monotonic() + seconds(timeout)


def _left(until: float) -> float | None:
    return None if until == math.inf else max(until - time.monotonic(), 0)


class OutboxTask(Generic[R]):
    """A task that was submitted in a transaction. `submit_in` returns one, and `function.outbox_task(connection, id)` gives you one for
    an earlier task. You can `await` it.

    It waits by polling the database, through the connection or its pool. It leaves no transaction open.

    function: the function that the task runs.
    id: the UUID of its row. The task gets an id at the broker only when the relay sends it."""

    def __init__(self, function: Remote[..., R], id: uuid.UUID, driver: Driver, schema: str, transaction: int | None = None) -> None:
        self.function, self.id = function, id
        self._driver, self._schema = driver, schema  # the schema is quoted
        self._transaction = transaction  # the id of the one that has written the row, if it is known
        self._snapshot: str | None = None  # when the transaction of the last poll began, if it keeps one snapshot
        self._sent: Task[R] | None = None

    def __repr__(self) -> str:
        return f"OutboxTask(id={self.id})"

    def __reduce__(self) -> Any:
        raise TypeError("an OutboxTask holds a connection, so it cannot be pickled; pass its id to function.outbox_task")

    def _query(self) -> tuple[str, Values]:
        return STATUS.format(self._schema), (self._transaction, str(self.id))

    def _learn(self, status: Fetched) -> None:
        """Sets `_sent` if the row is sent. Raises if a wait for that would not end."""
        state, task, error, writing, has_ended, snapshot = status
        frozen, self._snapshot = snapshot and snapshot == self._snapshot, snapshot
        row = f"row {self.id} of the outbox"
        if state == "sent":
            self._sent = Task(self.function, task)
        elif state == "failed":
            raise Permanent(f"{row} was refused by the broker: {error}; remove the cause, and run `hillock outbox retry`")
        elif state == "held":
            raise error_of("WrongState", f"{row} is held, because it may have been sent before; see `hillock outbox ls`")
        elif state and writing and self._transaction in (writing, None):
            raise error_of("WrongState", f"cannot wait for {row} in a transaction that has written and is still open; commit first")
        elif frozen:
            raise error_of("WrongState", f"cannot wait for {row} in a REPEATABLE READ or SERIALIZABLE transaction, which would never "
                                         "see it being sent; end the transaction first")
        elif not state and has_ended is False and writing != self._transaction:
            raise error_of("WrongState", f"cannot wait for {row}, because its transaction is still open; commit first")
        elif not state:
            raise NotFound(f"{row} not found: it was rolled back, " + "is not visible yet, " * (not self._transaction) +
                           "or was removed after it was sent")
        elif (self.function._shared.url or os.environ.get("HILLOCK_URL", "")).startswith("mock://"):
            raise error_of("Unsupported", f"no relay can send {row} to mock://; use hillock.testing.outbox() in tests")

    def _pauses(self, until: float) -> Iterator[float]:
        """The pause before each poll."""
        pause = 0.0
        while not self._sent:
            if pause and time.monotonic() >= until:
                raise Timeout(f"row {self.id} of the outbox has not been sent yet; see `hillock outbox status`")
            yield min(pause, max(until - time.monotonic(), 0))
            pause = min(max(pause * 1.5, POLL_MIN), POLL_MAX)

    def task(self, timeout: Seconds | None = None) -> Task[R]:
        """Waits until the relay has sent the row, and returns the task at the broker. This needs only the database.

        Raises NotFound if there is no such row, as after a rollback, and Permanent if the broker has refused it. Raises an Error with
        the name WRONG_STATE if the row is held for the operator, or if an open transaction would keep the wait from ending.

        timeout: seconds to wait (default: no limit). With 0 it looks once. After a Timeout the row is still sent."""
        driver = self._driver.for_one_wait()
        for pause in self._pauses(_deadline(timeout)):
            time.sleep(pause)
            self._learn(driver.read(*self._query()))
        assert self._sent
        return self._sent

    async def atask(self, timeout: Seconds | None = None) -> Task[R]:
        """As `task`, for asyncio."""
        for pause in self._pauses(_deadline(timeout)):
            await asyncio.sleep(pause)
            self._learn(await self._driver.aread(*self._query()))
        assert self._sent
        return self._sent

    def result(self, timeout: Seconds | None = None) -> R:
        """Waits as `task` does, and then as `Task.result` does.

        timeout: seconds for both waits together (default: no limit)."""
        until = _deadline(timeout)
        return self.task(timeout).result(_left(until))

    async def aresult(self, timeout: Seconds | None = None) -> R:
        """As `result`, for asyncio."""
        until = _deadline(timeout)
        return await (await self.atask(timeout)).aresult(_left(until))

    def __await__(self) -> Generator[Any, None, R]:
        return self.aresult().__await__()
