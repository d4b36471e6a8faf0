"""Follows Celery's remote commands that revoke tasks with a cancellation in the broker.

`Control.broadcast` is extended because all callers pass it: results, groups, `celery control` and Flower. An application can have its own
class of Control, so a subclass would not do."""

# mypy: disable-error-code="import"

from __future__ import annotations

import contextlib
import contextvars
import functools
import inspect
from collections.abc import Callable
from typing import Any

from celery import group
from celery.utils.functional import maybe_list

REVOKING = ("revoke", "terminate")

_unsent_ids: contextvars.ContextVar[frozenset[str]] = contextvars.ContextVar("hillock_unsent", default=frozenset())


def with_cancellation(broadcast: Callable[..., Any]) -> Callable[..., Any]:
    signature = inspect.signature(broadcast)

    @functools.wraps(broadcast)
    def wrapper(control: Any, command: str, *args: Any, **options: Any) -> Any:
        # The workers come first: they may be about to start the task, and the search takes time.
        replies = broadcast(control, command, *args, **options)
        if command in REVOKING:
            _cancel(control.app, signature.bind(control, command, *args, **options).arguments)
        return replies

    return wrapper


def sparing_the_body(fail_chord: Callable[..., Any]) -> Callable[..., Any]:
    """Celery revokes the group that is the body of a failed chord, which it has never sent, and then stores its failure.

    A search in between would let a worker store REVOKED first, and the caller would get that instead of the header's exception."""
    @functools.wraps(fail_chord)
    def wrapper(backend: Any, callback: Any, *args: Any, **options: Any) -> Any:
        outer = _unsent_ids.set(_member_ids(callback))
        try:
            return fail_chord(backend, callback, *args, **options)
        finally:
            _unsent_ids.reset(outer)

    return wrapper


def _member_ids(body: Any) -> frozenset[str]:
    if isinstance(body, group):
        with contextlib.suppress(Exception):  # Celery freezes the group too, and reports a failure
            return frozenset(member.id for member in body.freeze().results)
    return frozenset()


def _cancel(app: Any, call: dict[str, Any]) -> None:
    arguments = {**(call.get("arguments") or {}), **call.get("extra_kwargs", {})}
    ids = {str(one) for one in maybe_list(arguments.get("task_id")) or ()} - _unsent_ids.get()
    if not ids:
        return

    with app.connection_or_acquire(call.get("connection")) as connection:
        if connection.transport.driver_type != "hillock":
            return

        from ._revoke import revoke_ids  # late, because an application on another broker needs none of it

        revoke_ids(app, connection.transport.session, ids)
