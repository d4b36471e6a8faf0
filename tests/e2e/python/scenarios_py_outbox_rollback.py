"""`submit_in` writes the row, but warns once, on a connection on which the caller's rollback would leave the row behind.

Usage: run.py scenarios_py_outbox_rollback BUILD_DIR [TEST...]"""

import asyncio
import contextlib
import importlib
import logging.handlers
from collections.abc import Iterator

from broker import equal, main
from outbox_site import Site, database, with_site
from package import continue_with, hillock, python_with, refused

continue_with(lambda: python_with("psycopg2", "asyncpg", "sqlalchemy", "django"))
sqlalchemy, orm, aio, django, conf, transaction = map(importlib.import_module, (
    "sqlalchemy", "sqlalchemy.orm", "sqlalchemy.ext.asyncio", "django", "django.conf", "django.db.transaction"))

POSTGRES = {"ENGINE": "django.db.backends.postgresql", "NAME": "postgres", "USER": "postgres", "HOST": "127.0.0.1", "PORT": database().port}
conf.settings.configure(DATABASES={"default": dict(POSTGRES), "orders": dict(POSTGRES)})
django.setup()
app = hillock.App("shop")


@app.register
def confirm(order: int) -> None:
    """No worker serves it."""


@contextlib.contextmanager
def warns(*phrases: str) -> Iterator[None]:
    """The block logs one warning for each phrase, and no other."""
    importlib.import_module("hillock._outbox._drivers")._warn_once.cache_clear()
    log, handler = logging.getLogger("hillock"), logging.handlers.BufferingHandler(100)
    log.addHandler(handler)
    try:
        yield
    finally:
        log.removeHandler(handler)

    messages = [record.getMessage() for record in handler.buffer]
    assert len(messages) == len(phrases) and all(map(str.__contains__, messages, phrases)), messages


@with_site
def sqlalchemy_in_autocommit_gets_a_warning(site: Site) -> None:
    url = site.url.replace(":", "+psycopg2:", 1)
    ordinary, automatic = (sqlalchemy.create_engine(url, future=True, **options) for options in ({}, {"isolation_level": "AUTOCOMMIT"}))
    with automatic.begin() as begun, orm.Session(automatic) as session, ordinary.connect() as connection:
        for one in begun, session, connection.execution_options(isolation_level="AUTOCOMMIT"):
            with warns("AUTOCOMMIT"):
                confirm.submit_in(one, 1)
                confirm.submit_in(one, 2)
    equal(site.rows(), 6, "rows that were committed at once")

    with warns(), automatic.connect() as connection:
        for end in "ROLLBACK", "COMMIT":
            connection.exec_driver_sql("BEGIN")
            handle = confirm.submit_in(connection, 1)
            connection.exec_driver_sql(end)
    equal(site.rows(), 7, "rows after transactions that the program has begun itself")

    with warns(), refused(hillock.Timeout, str(handle.id)):  # a wait only reads
        confirm.outbox_task(automatic, handle.id).task(0)


@with_site
def asynchronous_sqlalchemy_in_autocommit_gets_a_warning(site: Site) -> None:
    async def run() -> None:
        automatic = aio.create_async_engine(site.url.replace(":", "+asyncpg:", 1), isolation_level="AUTOCOMMIT")
        async with automatic.begin() as connection, aio.AsyncSession(automatic) as session:
            for one in connection, session:
                with warns("AUTOCOMMIT"):
                    await confirm.asubmit_in(one, 1)

            for end in "ROLLBACK", "COMMIT":
                await connection.exec_driver_sql("BEGIN")
                with warns():
                    handle = await confirm.asubmit_in(connection, 1)
                await connection.exec_driver_sql(end)

        with refused(hillock.Timeout, str(handle.id)):
            await confirm.outbox_task(automatic, handle.id).atask(0)
        await automatic.dispose()

    asyncio.run(run())
    equal(site.rows(), 3, "rows")


@with_site
def django_warns_of_an_alias_outside_the_open_transaction(site: Site) -> None:
    with transaction.atomic(using="orders"), warns("the open transaction is on 'orders'"):
        confirm.submit_in("default", 1)
        confirm.submit_in("default", 1)
    equal(site.rows(), 2, "rows that were committed at once")

    with warns():
        handle = confirm.submit_in("default", 1)  # without any transaction, there is no rollback to miss
    with warns(), transaction.atomic(using="orders"):
        confirm.submit_in("orders", 2)
        with transaction.atomic(using="default"):
            confirm.submit_in("default", 3)
        transaction.on_commit(lambda: confirm.submit_in("default", 4), using="orders")
        with refused(hillock.Timeout, str(handle.id)):
            handle.task(0)
    equal(site.rows(), 6, "rows")


main([sqlalchemy_in_autocommit_gets_a_warning, asynchronous_sqlalchemy_in_autocommit_gets_a_warning,
      django_warns_of_an_alias_outside_the_open_transaction])
