"""Follows Celery's remote commands that revoke tasks with a cancellation in the broker.

`Control.broadcast` is extended because all callers pass it: results, groups, `celery control` and Flower. An application can have its own
class of Control, so a subclass would not do."""

# mypy: disable-error-code="import"

from __future__ import annotations

import functools
import inspect
from collections.abc import Callable
from typing import Any

REVOKING = ("revoke", "terminate")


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


def _cancel(app: Any, call: dict[str, Any]) -> None:
    with app.connection_or_acquire(call.get("connection")) as connection:
        if connection.transport.driver_type != "hillock":
            return

        from ._revoke import revoke_ids  # late, because an application on another broker needs none of it

        arguments = {**(call.get("arguments") or {}), **call.get("extra_kwargs", {})}
        revoke_ids(app, connection.transport.session, arguments.get("task_id"))
