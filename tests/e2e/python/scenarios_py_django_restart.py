"""A restart of PostgreSQL costs a Django worker no attempt, however Django keeps its connections.

Usage: run.py scenarios_py_django_restart BUILD_DIR [TEST...]. Pools and django.tasks need Django 6; see tests/README.md."""

import os
import pathlib
import signal
import subprocess
from typing import Any

from broker import WAIT_S, Broker, Process, equal, main
from conda_python import django_6
from outbox_site import database
from package import python_with

WITHOUT_POOL: dict[str, dict[str, Any]] = {
    "default": {},
    "persistent": {"CONN_MAX_AGE": None},
    "limited": {"CONN_MAX_AGE": 3600},
    "checked": {"CONN_MAX_AGE": None, "CONN_HEALTH_CHECKS": True},
}
WITH_POOL: dict[str, dict[str, Any]] = {
    "pool": {"OPTIONS": {"pool": True}},
    # With its own check, a pool pauses longer after each dead connection, and times out before it has tried this many.
    "large_pool": {"OPTIONS": {"pool": {"min_size": 10}}, "CONN_HEALTH_CHECKS": True},
}

QUERY = """
import time
from django.db import connections

def query(alias):
    with connections[alias].cursor() as cursor:
        cursor.execute("SELECT pg_backend_pid()")
        pool = getattr(connections[alias], "pool", None)
        while pool and pool.get_stats()["pool_available"] < pool.min_size - 1:  # so that the next restart finds it full
            time.sleep(0.01)
        return cursor.fetchone()[0]
"""
APP = """
import hillock
from asgiref.sync import sync_to_async

app = hillock.App("shop")

@app.register(concurrency=1, max_attempts=1)
def plain(alias):
    return query(alias)

@app.register(max_attempts=1)
async def coroutine(alias):
    return await sync_to_async(query)(alias)

def run(name, alias):
    return globals()[name].submit(alias).result(120)
"""
BACKEND = """
from asgiref.sync import sync_to_async
from django.tasks import task

@task
def plain(alias):
    return query(alias)

@task
async def coroutine(alias):
    return await sync_to_async(query)(alias)

def run(name, alias):
    result = globals()[name].enqueue(alias)
    while result.refresh() or not result.is_finished:
        time.sleep(0.02)
    assert (result.status, result.attempts) == ("SUCCESSFUL", 1), (alias, result.errors)
    return result.return_value
"""
PRODUCER = """
import django, sys
django.setup()
from jobs import run
name, *aliases = sys.argv[1:]
print(*(alias for alias in aliases if run(name, alias) == run(name, alias)))
"""


def check_restarts(scratch: pathlib.Path, python: str, aliases: dict[str, dict[str, Any]], jobs: str, worker: list[str]) -> None:
    """Each task has one attempt, so the producer fails if a task meets a dead connection."""
    server = {"ENGINE": "django.db.backends.postgresql", "NAME": "postgres", "USER": "postgres", "HOST": "127.0.0.1",
              "PORT": database().port}
    settings: dict[str, Any] = {"SECRET_KEY": "test", "DATABASES": {alias: server | own for alias, own in aliases.items()}}
    if "pool" in aliases:  # an unused database must not disturb the others
        settings["DATABASES"]["unused"] = server | {"OPTIONS": {"pool": True}, "CONN_MAX_AGE": 60}
    if jobs == BACKEND:
        settings["INSTALLED_APPS"] = ["hillock.django"]
        settings["TASKS"] = {"default": {"BACKEND": "hillock.django.backend.Backend", "OPTIONS": {"IMPORTS": ["jobs"]}}}
    (scratch / "settings.py").write_text("".join(f"{name} = {value!r}\n" for name, value in settings.items()))
    (scratch / "jobs.py").write_text(QUERY + jobs)

    env = os.environ | {"HILLOCK_URL": Broker(scratch / "data", heartbeat="30s").url, "DJANGO_SETTINGS_MODULE": "settings",
                        "PYTHONPATH": f"{scratch}:{os.environ['PYTHONPATH']}"}
    process = Process([python, "-m", *worker, "--processes", "1"], env=env)

    def run_twice_on_each_alias(name: str) -> list[str]:
        """Returns the aliases on which both tasks had the same connection."""
        done = subprocess.run([python, "-c", PRODUCER, name, *aliases], env=env, capture_output=True, text=True, timeout=4 * WAIT_S,
                              check=False)
        equal(done.returncode, 0, f"the status of the producer of {name}: {done.stderr}")
        return done.stdout.split()

    run_twice_on_each_alias("plain")

    database().restart()
    equal(run_twice_on_each_alias("plain"), ["persistent", "limited", "checked"], "the aliases that keep a working connection")

    database().restart()
    run_twice_on_each_alias("coroutine")
    equal(process.end(signal.SIGTERM), 0, process.text)


def persistent_connections_are_renewed(scratch: pathlib.Path) -> None:
    check_restarts(scratch, python_with("django", "psycopg2"), WITHOUT_POOL, APP, ["hillock", "worker", "jobs:app"])


def pools_are_renewed(scratch: pathlib.Path) -> None:
    check_restarts(scratch, django_6(), WITHOUT_POOL | WITH_POOL, APP, ["hillock", "worker", "jobs:app"])


def the_worker_of_django_tasks_renews_both(scratch: pathlib.Path) -> None:
    check_restarts(scratch, django_6(), WITHOUT_POOL | WITH_POOL, BACKEND, ["django", "hillock_worker"])


main([persistent_connections_are_renewed, pools_are_renewed, the_worker_of_django_tasks_renews_both])
