"""Follows Celery's remote commands that revoke tasks with a cancellation in the broker.

`Control.broadcast` is extended because all callers pass it: results, groups, `celery control` and Flower. An application can have its own
class of Control, so a subclass would not do."""

# mypy: disable-error-code="import"

from __future__ import annotations

import contextvars
import functools
import inspect
from collections.abc import Callable
from typing import Any

REVOKING = ("revoke", "terminate")

_is_unsent: contextvars.ContextVar[bool] = contextvars.ContextVar("hillock_unsent", default=False)  # what is being revoked


def with_cancellation(broadcast: Callable[..., Any]) -> Callable[..., Any]:
    signature = inspect.signature(broadcast)

    @functools.wraps(broadcast)
    def wrapper(control: Any, command: str, *args: Any, **options: Any) -> Any:
        # The workers come first: they may be about to start the task, and the search takes time.
        replies = broadcast(control, command, *args, **options)
        if command in REVOKING and not _is_unsent.get():
            _cancel(control.app, signature.bind(control, command, *args, **options).arguments)
        return replies

    return wrapper


def without_cancellation(fail_group: Callable[..., Any]) -> Callable[..., Any]:
    """Celery revokes the group that is the body of a failed chord, which it has never sent, and then stores its failure.

    A search in between would let a worker store REVOKED first, and the caller would get that instead of the header's exception."""
    @functools.wraps(fail_group)
    def wrapper(*args: Any, **options: Any) -> Any:
        outer = _is_unsent.set(True)
        try:
            return fail_group(*args, **options)
        finally:
            _is_unsent.reset(outer)

    return wrapper


def _cancel(app: Any, call: dict[str, Any]) -> None:
    with app.connection_or_acquire(call.get("connection")) as connection:
        if connection.transport.driver_type != "hillock":
            return

        from ._revoke import revoke_ids  # late, because an application on another broker needs none of it

        arguments = {**(call.get("arguments") or {}), **call.get("extra_kwargs", {})}
        revoke_ids(app, connection.transport.session, arguments.get("task_id"))
