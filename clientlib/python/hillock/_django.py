"""What a worker does for Django. Nothing here imports Django unless the program uses it."""

from __future__ import annotations

import contextlib
import importlib
import importlib.util
import os
import sys
import threading
from collections.abc import AsyncIterator, Callable
from typing import Any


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


def used_databases() -> list[Any]:
    """This thread's connections. Those that it has never used are left out where Django can, because their driver may be missing."""
    connections = importlib.import_module("django.db").connections
    return list(connections.all(initialized_only=True) if sys.modules["django"].VERSION >= (4, 1) else connections.all())


def close_connections() -> None:
    """As around a request: closes this thread's connections that are broken or older than CONN_MAX_AGE, and clears the query log."""
    db = sys.modules["django.db"]
    db.reset_queries()
    db.close_old_connections()


class _PoolCheck:
    """The `check` of a psycopg pool, which runs whenever the pool hands out a connection."""

    def __init__(self, pool: Any) -> None:
        self.pool, self.check = pool, pool._check or pool.check_connection

    def __call__(self, connection: Any) -> None:
        try:
            self.check(connection)
        except Exception:
            # After a restart the others are dead too. The pool would try them one by one with growing pauses, and could time out.
            self.pool.check()
            raise


def _check_pools() -> None:
    connections = sys.modules["django.db"].connections
    for alias in connections:
        if not connections.databases[alias].get("OPTIONS", {}).get("pool"):
            continue

        with contextlib.suppress(Exception):  # a wrong setting must fail only the tasks that use this database
            pool = connections[alias].pool  # this opens no connection
            # Django allows no `check` among the options of a pool, and the pool may exist before the worker does.
            if not isinstance(pool._check, _PoolCheck):
                pool._check = _PoolCheck(pool)


def prepare_connections() -> None:
    """Before a task in this thread. Django finds a dead connection only when a query fails, and that would cost the task an attempt."""
    close_connections()
    _check_pools()

    for database in used_databases():
        if hasattr(database, "health_check_enabled"):  # from Django 4.1 on, the test can wait until the task uses the connection
            database.health_check_enabled = True
        elif database.connection is not None and not database.is_usable():
            database.close()


class _ThreadCaches(threading.local):
    def __init__(self) -> None:
        self.settings: object = None
        self.backends: dict[str, object] = {}


_thread_caches = _ThreadCaches()


def reuse_caches() -> None:
    """Before a task in this thread. Django keeps its cache backends in a context variable, so each task would connect again."""
    caches: Any = getattr(sys.modules.get("django.core.cache"), "caches", None)
    if not hasattr(caches, "create_connection"):  # it is not imported, or Django is older than 3.2
        return

    if _thread_caches.settings is not caches.settings:  # a test can override them
        _thread_caches.settings = caches.settings
        _thread_caches.backends = {}
        for alias in caches:
            with contextlib.suppress(Exception):  # a wrong setting must fail only the tasks that use this cache
                _thread_caches.backends[alias] = caches.create_connection(alias)  # it connects at its first use

    for alias, backend in _thread_caches.backends.items():
        caches[alias] = backend


@contextlib.asynccontextmanager
async def own_thread() -> AsyncIterator[None]:
    """As around an ASGI request: `sync_to_async` gets a thread, and so connections, for this coroutine alone."""
    _check_pools()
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
