"""What a worker does for Django. Nothing here imports Django unless the program uses it."""

from __future__ import annotations

import contextlib
import importlib
import importlib.util
import os
import sys
from collections.abc import AsyncIterator, Callable


def is_set_up() -> bool:
    apps = sys.modules.get("django.apps")
    return bool(apps and apps.apps.ready)


def configures_logging() -> bool:
    return is_set_up() and bool(sys.modules["django.conf"].settings.LOGGING)


def set_up() -> None:
    """Loads the Django project that DJANGO_SETTINGS_MODULE names, unless the program has done so."""
    if os.environ.get("DJANGO_SETTINGS_MODULE") and not is_set_up() and importlib.util.find_spec("django"):
        importlib.import_module("django").setup()


def discover(module: str = "tasks") -> bool:
    """Imports this module of each installed Django application. False if the program does not use Django."""
    set_up()
    if is_set_up():
        importlib.import_module("django.utils.module_loading").autodiscover_modules(module)
    return is_set_up()


def close_connections() -> None:
    """As around a request: closes this thread's connections that are broken or older than CONN_MAX_AGE, and clears the query log."""
    db = sys.modules["django.db"]
    db.reset_queries()
    db.close_old_connections()


@contextlib.asynccontextmanager
async def own_thread() -> AsyncIterator[None]:
    """As around an ASGI request: `sync_to_async` gets a thread, and so connections, for this coroutine alone."""
    sync = importlib.import_module("asgiref.sync")
    async with sync.ThreadSensitiveContext() as context:
        try:
            yield
        finally:
            if context in sync.SyncToAsync.context_to_thread_executor:  # else it has not started the thread
                await sync.sync_to_async(sys.modules["django.db"].connections.close_all)()


def on_commit(submit: Callable[[], object]) -> None:
    if not is_set_up():
        raise RuntimeError("submit_on_commit needs Django; call django.setup() first, or use submit")
    importlib.import_module("django.db.transaction").on_commit(submit)
