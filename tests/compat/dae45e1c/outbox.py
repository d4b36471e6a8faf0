"""A program for the outbox adapters of the Python package of release 0.4.0.

DATABASE is a PostgreSQL server. The outbox in its schema `relayed` has a relay, and the one in the default schema has none."""

import asyncio
import os
import urllib.parse

import asyncpg
import django.conf
import django.db.transaction
import psycopg
import psycopg2
import sqlalchemy

import hillock
from support import PREFIX, WAIT_S, finish, raised, same

DATABASE = os.environ["DATABASE"]
app = hillock.App(PREFIX, timeout=WAIT_S)


@app.register
def double(number: int) -> int:
    return 2 * number


@hillock.App("frozen").register
def python(number: int) -> None:
    """No worker serves it."""


def relayed(connection):
    return hillock.Outbox(connection, schema="relayed")


def with_psycopg():
    with psycopg.connect(DATABASE, autocommit=True) as connection:
        with connection.transaction():
            committed = double.options(priority=9).submit_in(relayed(connection), 1)
            with connection.transaction():
                discarded = double.submit_in(relayed(connection), 2)
                raise psycopg.Rollback()
        same((committed.result(WAIT_S), committed.task(WAIT_S).show().priority), (2, 9))
        same(double.outbox_task(relayed(connection), str(committed.id)).task(WAIT_S).id, committed.task(WAIT_S).id)
        same(isinstance(raised(discarded.result, WAIT_S), hillock.NotFound), True)

        with connection.transaction():
            waiting = python.options(priority=9, flow_key="acme", headers={"customer": "17"}).submit_in(connection, 17)
        same(isinstance(raised(waiting.task, 0), hillock.Timeout), True)


def with_psycopg2():
    connection = psycopg2.connect(DATABASE)
    with connection:
        handle = double.submit_in(relayed(connection), 3)
    same(handle.result(WAIT_S), 6)
    connection.close()


def with_sqlalchemy():
    engine = sqlalchemy.create_engine(DATABASE.replace("postgresql:", "postgresql+psycopg2:"))
    with engine.begin() as connection:
        handle = double.submit_in(relayed(connection), 4)
    same(double.outbox_task(relayed(engine), handle.id).result(WAIT_S), 8)
    same(isinstance(raised(double.submit_in, engine, 4), TypeError), True)
    engine.dispose()


def with_django():
    url = urllib.parse.urlsplit(DATABASE)
    database = {"ENGINE": "django.db.backends.postgresql", "HOST": url.hostname, "PORT": url.port, "USER": url.username,
                "NAME": url.path[1:]}
    django.conf.settings.configure(DATABASES={"default": database})
    django.setup()
    with django.db.transaction.atomic():
        handle = double.submit_in(relayed("default"), 5)
    same(handle.result(WAIT_S), 10)


async def with_asyncpg():
    connection = await asyncpg.connect(DATABASE)
    async with connection.transaction():
        handle = await double.asubmit_in(relayed(connection), 6)
    same(await handle.aresult(WAIT_S), 12)
    await connection.close()


with app:
    with_psycopg()
    with_psycopg2()
    with_sqlalchemy()
    with_django()
    asyncio.run(with_asyncpg())
hillock.close()
finish()
