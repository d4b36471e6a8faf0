"""Makes `revoke` cancel the tasks that wait in the broker for their ETA. See ADR 101.

Celery only tells the workers, which forget it after three hours or at a restart. That is too early for a task that no worker has yet.

A cancelled message is followed by a *notice*: a copy without an ETA that has expired. A worker of any version discards it, and so does
all that Celery does for a revoked task: it stores the state, sends the event and the signal, and fails the task's chord.

The notice is stored first, and depends on the message. So an interrupted revoke leaves either a message that a repeat finds, or a notice
that is ready."""

# mypy: disable-error-code="import"

from __future__ import annotations

import functools
import json
from collections.abc import Collection
from typing import Any

from celery.backends.rpc import RPCBackend
from kombu.exceptions import OperationalError

from .._net._link import log
from .._net._wire import Table
from ..errors import Error, Permission
from ._backend import storing_together
from ._session import Session
from ._store import CANCELLED, QUICK_S, Store, each, headers_for
from ._transport import ATTEMPTS_MAX, NOTICE
from ._waiting import Message, find_waiting, read_waiting

REASON = "revoked by Celery"
REFUSALS = ("NOT_FOUND", "PERMISSION", "QUEUE_FULL", "DISK_FULL", "RESOURCE_EXHAUSTED")
LONG_AGO = "2000-01-01T00:00:00+00:00"


@functools.lru_cache(256)
def _warn_once(text: str, more: str = "") -> None:
    log.warning("%s; such a task runs if the workers have forgotten the revoke by then%s", text, more)


async def _cancel(store: Store, message: Message) -> bool:
    """Returns False if the task has ended in another way, or may not be cancelled."""
    task = message.row["task"]
    try:
        if await store.request("task cancel", unless=("NOT_FOUND", "WRONG_STATE"), tasks=[task], text=REASON):
            return True
    except Permission:
        _warn_once(f'revoke cannot cancel a task that waits in the queue {message.row["queue"]}: it needs the permission "control"',
                   ". Its notice, an expired copy that never runs, stays in the queue until the task has ended")
        return False

    # A request that was repeated after a failover is refused if the first one has had its effect.
    row = await store.show(task)
    return row.get("state") == CANCELLED and row["reason"] == REASON


async def _send_notice(store: Store, message: Message) -> Error | None:
    """Returns the error if the broker refuses the notice. A message has at most one waiting notice."""
    row, envelope = message.row, message.envelope
    notice = {**envelope, "headers": {**envelope["headers"], "eta": None, "expires": LONG_AGO},
              "properties": {**envelope["properties"], NOTICE: [store.client._link.welcome["store"], row["task"]]}}
    submit = functools.partial(store.client.submit, row["type"], json.dumps(notice).encode(), queue=row["queue"], priority=row["priority"],
                               headers=headers_for(message.id), max_attempts=ATTEMPTS_MAX, retention=0, inherit=False,
                               after=row["task"], after_failure=True, unique=f'celery-revoked/{row["task"]}')

    # The client repeats a refused submission until its timeout, and a revoke must not wait that long for room in a queue.
    for timeout in (QUICK_S, None):
        try:
            await submit(timeout=timeout)
            break
        except Error as error:
            if error.name in REFUSALS and not error.outcome_unknown:
                return error
            if timeout is None:
                raise
    return None


async def _revoke_one(store: Store, task: int, ids: Collection[str], cancelled: list[Table]) -> None:
    message = await read_waiting(store, task)
    if not message or NOTICE in message.envelope["properties"] or message.id not in ids:
        return

    refusal = await _send_notice(store, message)
    if not await _cancel(store, message):
        return
    cancelled.append({**message.envelope["headers"], "id": message.id})

    # The cancellation may have made room in a full queue.
    if refusal and (refusal := await _send_notice(store, message)):
        log.warning("task %s is cancelled, but the broker has refused the notice for its worker, so there is no task_revoked signal, "
                    "and a chord of the task stays PENDING: %s", message.id, refusal)


async def _revoke_waiting(session: Session, own_queues: set[str], ids: Collection[str], cancelled: list[Table]) -> None:
    """Adds the Celery headers of each task that it cancels to `cancelled`, also if it then raises."""
    store = Store(session.client)
    errors: list[Error] = []

    async def revoke(task: int) -> None:
        """After an error, those that have begun still finish, so that `cancelled` is complete."""
        try:
            if not errors:
                await _revoke_one(store, task, ids, cancelled)
        except Error as error:
            errors.append(error)

    sees_all = bool((await store.request("vnet show", "*", ("PERMISSION",))).get("count"))
    queues = own_queues | await session.exchanges.bound_queues()
    await each(revoke, await find_waiting(store, queues, ids, view=(session.address.key(), sees_all)))
    if errors:
        raise errors[0]

    # Lists leave out what a rule hides, so finding nothing does not prove that nothing waits.
    if len(cancelled) < len(ids) and not sees_all:
        _warn_once('revoke cannot cancel a waiting task for which this principal lacks the permission "see"')


@storing_together
def _store_states(app: Any, cancelled: list[Table]) -> None:
    """A worker stores them again, but it may be busy or absent. With rpc://, only a worker can reach the caller."""
    try:
        if not isinstance(app.backend, RPCBackend):
            for headers in cancelled:
                app.backend.mark_as_revoked(headers["id"], "revoked", store_result=not headers.get("ignore_result"))
    except Exception as error:
        log.warning("cannot store the state of the revoked tasks: %s", error)


def revoke_ids(app: Any, session: Session, ids: set[str]) -> None:
    if not (app.conf.broker_transport_options or {}).get("cancel_revoked", True):
        return

    cancelled: list[Table] = []
    try:
        session.run(_revoke_waiting(session, set(app.amqp.queues), ids, cancelled))
    except Permission as error:
        _warn_once(f"revoke cannot look for waiting tasks: {error}")
    except Error as error:
        raise OperationalError(f"the revoked tasks may still wait in the broker; revoke them again: {error}") from error
    finally:
        if cancelled:
            _store_states(app, cancelled)
