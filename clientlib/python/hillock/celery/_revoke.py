"""Makes `revoke` cancel the tasks that wait in the broker. See ADR 101.

Celery only tells the workers, which forget it after three hours or at a restart. That is too early for a task that no worker has yet.

A cancelled message is followed by a *notice*: a copy without an ETA that has expired. A worker of any version discards it, and so does
all that Celery does for a revoked task: it stores the state, sends the event and the signal, and fails the task's chord."""

# mypy: disable-error-code="import"

from __future__ import annotations

import functools
import json
from collections.abc import Callable, Collection, Mapping
from typing import Any

from celery.backends.rpc import RPCBackend
from celery.utils.functional import maybe_list
from kombu.exceptions import OperationalError
from kombu.utils.json import dumps

from .._net import _wire
from .._net._link import log
from .._net._wire import Table
from ..errors import Error, Permission
from ._backend import storing_together
from ._outage import until_accepted
from ._session import Session
from ._store import Store, each, headers_for
from ._transport import ATTEMPTS_MAX, NOTICE
from ._waiting import Message, find_waiting, read_waiting

REASON = "revoked by Celery"
CANCELLED = _wire.ENUMS["TaskState"]["Cancelled"]
LONG_AGO = "2000-01-01T00:00:00+00:00"


def has_stamp(headers: Table, revoked: Mapping[str, Any]) -> bool:
    """As in a worker, one revoked value in one stamped header suffices."""
    stamps = headers.get("stamps") or {}
    for name in headers.get("stamped_headers") or ():
        if name in stamps and name in revoked:
            values = stamps[name] if isinstance(stamps[name], list) else [stamps[name]]
            if any(value in (maybe_list(revoked[name]) or ()) for value in values):
                return True
    return False


@functools.lru_cache(256)
def _warn_once(text: str) -> None:
    log.warning("%s; such a task runs if the workers have forgotten the revoke by then", text)


async def _cancel(store: Store, message: Message) -> bool:
    """Returns False if the task has ended in another way, or may not be cancelled."""
    task = message.row["task"]
    try:
        if await store.request("task cancel", unless=("NOT_FOUND", "WRONG_STATE"), tasks=[task], text=REASON):
            return True
    except Permission:
        _warn_once(f'revoke cannot cancel a task that waits in the queue {message.row["queue"]}: it needs the permission "control"')
        return False

    # A request that was repeated after a failover is refused if the first one has had its effect.
    row = await store.show(task)
    return row.get("state") == CANCELLED and row["reason"] == REASON


async def _send_notice(store: Store, message: Message) -> None:
    row, envelope = message.row, message.envelope
    notice = {**envelope, "headers": {**envelope["headers"], "eta": None, "expires": LONG_AGO},
              "properties": {**envelope["properties"], NOTICE: True}}
    submit = functools.partial(store.client.submit, row["type"], json.dumps(notice).encode(), queue=row["queue"], priority=row["priority"],
                               headers=headers_for(str(envelope["headers"]["id"])), max_attempts=ATTEMPTS_MAX, retention=0, inherit=False)
    try:
        await until_accepted(submit)
    except Error as error:
        if error.outcome_unknown or error.name not in ("PERMISSION", "QUEUE_FULL", "DISK_FULL", "RESOURCE_EXHAUSTED"):
            raise
        log.warning("task %s is cancelled, but no worker will announce that, or fail its chord: %s", envelope["headers"]["id"], error)


async def _revoke_waiting(store: Store, ids: Collection[str] | None, is_chosen: Callable[[Table], bool]) -> list[Table]:
    """Returns the Celery headers of the tasks that it has cancelled."""
    cancelled = []

    async def revoke(task: int) -> None:
        message = await read_waiting(store, task)
        if not message or NOTICE in message.envelope["properties"] or not is_chosen(message.envelope["headers"]):
            return
        if await _cancel(store, message):
            cancelled.append(message.envelope["headers"])
            await _send_notice(store, message)

    await each(revoke, await find_waiting(store, ids))

    # Lists leave out what a rule hides, so finding nothing does not prove that nothing waits.
    if ids is None or len(cancelled) < len(ids):
        namespace = await store.request("vnet show", "*", ("PERMISSION",))
        if not namespace.get("count"):
            _warn_once('revoke cannot cancel a waiting task for which this principal lacks the permission "see"')
    return cancelled


@storing_together
def _store_states(app: Any, cancelled: list[Table]) -> None:
    """A worker stores them again, but it may be busy or absent. With rpc://, only a worker can reach the caller."""
    try:
        if not isinstance(app.backend, RPCBackend):
            for headers in cancelled:
                app.backend.mark_as_revoked(headers["id"], "revoked", store_result=not headers.get("ignore_result"))
    except Exception as error:
        log.warning("cannot store the state of the revoked tasks: %s", error)


def _revoke(app: Any, session: Session, ids: Collection[str] | None, is_chosen: Callable[[Table], bool]) -> None:
    if not (app.conf.broker_transport_options or {}).get("cancel_revoked", True):
        return

    try:
        cancelled = session.run(_revoke_waiting(Store(session.client), ids, is_chosen))
    except Permission as error:
        _warn_once(f"revoke cannot look for waiting tasks: {error}")
    except Error as error:
        raise OperationalError(f"the revoked tasks may still wait in the broker; revoke them again: {error}") from error
    else:
        if cancelled:
            _store_states(app, cancelled)


def revoke_ids(app: Any, session: Session, task_ids: Any) -> None:
    """task_ids: one id or several."""
    if ids := {str(one) for one in maybe_list(task_ids) or ()}:
        _revoke(app, session, ids, lambda headers: str(headers["id"]) in ids)


def revoke_stamped(app: Any, session: Session, stamps: Mapping[str, Any] | list[str]) -> None:
    """stamps: the revoked values by header, or NAME=VALUE strings from the command line."""
    if isinstance(stamps, list):
        stamps = dict(one.split("=")[:2] for one in stamps)

    revoked = json.loads(dumps(stamps))  # the form that a stamp has in an envelope
    _revoke(app, session, None, lambda headers: has_stamp(headers, revoked))
