"""Leaves the row that outbox_upgrade.py expects of the Python package of release 0.6.0. DATABASE is a PostgreSQL server, whose outbox in
the default schema has no relay."""

import contextlib
import os

import psycopg2

import hillock
from support import finish, same


@hillock.App("frozen").register
def python(number: int) -> None:
    """No worker serves it."""


with contextlib.closing(psycopg2.connect(os.environ["DATABASE"])) as connection, connection, connection.cursor() as cursor:
    waiting = python.options(priority=9, flow_key="acme", headers={"customer": "17"}).submit_in(connection, 17)
    cursor.execute("SELECT state FROM hillock.status(%s)", [str(waiting.id)])
    same(cursor.fetchall(), [("waiting",)])
finish()
