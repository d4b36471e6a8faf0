"""Copies the objects that well-known libraries keep in context variables and change in place.

A copy of the context is shallow. Jobs would share these objects, and one tenant's data would reach the task of another."""

from __future__ import annotations

import contextvars
import sys
from typing import Any


def separate_libraries() -> None:
    """Gives the current context its own copies, which last as long as the context. A library that is not loaded is left out."""
    decimal: Any = sys.modules.get("decimal")
    if hasattr(decimal, "setcontext"):  # another thread may still be importing it
        decimal.setcontext(decimal.getcontext().copy())

    sentry: Any = sys.modules.get("sentry_sdk")
    if hasattr(sentry, "init"):
        _fork_scopes(sentry)


def _fork_scopes(sentry: Any) -> None:
    scope = sentry.Scope
    if hasattr(scope, "set_isolation_scope"):
        scope.set_isolation_scope(scope.get_isolation_scope().fork())
        scope.set_current_scope(scope.get_current_scope().fork())
    else:
        # Version 1 has the client in the hub too, and `init` may have come after this context was copied.
        parent = sentry.Hub.current if sentry.Hub.current.client else sentry.Hub.main
        sentry.Hub(parent).__enter__()


def separate_copy(variables: contextvars.Context) -> contextvars.Context:
    copy = variables.copy()
    copy.run(separate_libraries)
    return copy
