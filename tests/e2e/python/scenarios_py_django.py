"""Django: the example project under gunicorn, from the installed wheel, and what a worker does with database connections.

Usage: run.py scenarios_py_django BUILD_DIR [TEST...]"""

import json
import os
import shutil
import signal
import subprocess
import sys
import urllib.error
import urllib.request

from broker import WAIT_S, Broker, Process, contains, equal, main, wait_until
from package import ROOT, python_with


def request(url, body=None):
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    try:
        with opener.open(url, body, WAIT_S) as answer:
            return answer.status, json.load(answer)
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()


def the_example_runs_under_gunicorn_from_the_wheel(scratch):
    python, broker = python_with("django", "gunicorn", "pip"), Broker(scratch / "data")
    wheel = subprocess.check_output([sys.executable, ROOT / "clientlib/python/backend.py", scratch], text=True).split()[0]
    subprocess.run([python, "-m", "pip", "install", "--quiet", "--no-index", "--no-cache-dir", "--root-user-action=ignore", "--target",
                    "site", wheel], cwd=scratch, check=True)
    project = shutil.copytree(ROOT / "clientlib/examples/django_shop", scratch / "project")
    place = {"cwd": project, "env": {**os.environ, "PYTHONPATH": str(scratch / "site"), "HILLOCK_URL": broker.url}}
    subprocess.run([python, "manage.py", "migrate", "--run-syncdb", "--verbosity=0"], check=True, **place)
    worker = Process([python, "-m", "hillock", "worker", "shop.jobs:app", "--processes", 2], **place)
    web = Process([python, "-m", "gunicorn", "--bind", "127.0.0.1:0", "--workers", 2, "--preload", "shop.wsgi"], **place)
    url = web.wait_for(r"Listening at: (\S+)").group(1)
    worker.wait_for(" serves ")

    equal(request(f"{url}/orders", b"price=0")[0], 400, "an order that is rolled back")
    equal(request(f"{url}/orders", b"price=9.90"), (201, {"order": 1}), "an order")
    worker.wait_for(r"INFO task=[1-9]\d* confirmed order 1 for 9.90")
    wait_until(lambda: request(f"{url}/orders") == (200, {"1": "shipped"}), "the periodic job")
    equal(broker.ask("queue", "show", "shop.confirm")["submitted_total"], 1, "tasks of one commit and one rollback")

    task = request(f"{url}/primes/10000", b"")[1]["task"]
    wait_until(lambda: request(f"{url}/counts/{task}") == (200, {"primes": 1229}), "the total of all parts")
    equal(worker.end(signal.SIGTERM), 0, worker.text)


CONNECTIONS = """
import django, hillock
from asgiref.sync import sync_to_async
from django.conf import settings
settings.configure(DEBUG=True, DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "db"}})
django.setup()
from django.db import connection
app = hillock.App("db", "mock://")

def query() -> int:
    with connection.cursor() as cursor:
        cursor.execute("select 1")
    connection.connection.close()  # as a server does, without Django's knowledge
    return len(connection.queries)

def rows():
    yield query()

async def aquery() -> int:
    return await sync_to_async(query)()

@app.register
async def nothing() -> None: ...

@app.register
async def reader() -> int:
    cursor = await sync_to_async(lambda: connection.cursor().execute("select 1 union select 2"))()
    await nothing.acall()  # another coroutine ends meanwhile
    await sync_to_async(nothing.call)()  # and does not wait for this thread
    return len(await sync_to_async(cursor.fetchall)())

plain, generator, coroutine = (app.register(function, max_attempts=1) for function in (query, rows, aquery))
with app:
    print([plain.submit().result(30) for _ in range(3)], [list(generator.stream()) for _ in range(3)], [coroutine.call() for _ in range(3)])
    print(reader.call())
"""


def each_task_gets_a_working_connection_and_an_empty_query_log(scratch):
    done = subprocess.run([python_with("django"), "-c", CONNECTIONS], cwd=scratch, capture_output=True, text=True, timeout=WAIT_S,
                          check=False)
    equal(done.stdout, "[1, 1, 1] [[1], [1], [1]] [1, 1, 1]\n2\n", done.stderr)


def an_app_without_functions_discovers_them(scratch):
    project = shutil.copytree(ROOT / "clientlib/examples/django_shop", scratch / "project")
    source = "import hillock, shop\nwith shop.app:\n    print(hillock.find('shop', 'count_primes').call(0, 10))"
    done = subprocess.run([python_with("django"), "-c", source], cwd=project, env={**os.environ, "HILLOCK_URL": "mock://"},
                          capture_output=True, text=True, timeout=WAIT_S, check=False)
    equal(done.stdout, "4\n", done.stderr)


def an_older_django_can_have_the_application_installed(scratch):
    (scratch / "settings.py").write_text("SECRET_KEY = 'x'\nINSTALLED_APPS = ['hillock.django']")
    done = subprocess.run([python_with("django"), "-B", "-m", "django", "hillock_worker", "--settings", "settings"], cwd=scratch,
                          capture_output=True, text=True, timeout=WAIT_S, check=False)
    equal(done.returncode, 1, done.stderr)
    if "does not use hillock" not in done.stderr:  # as Django 6 answers
        contains(done.stderr, "CommandError: django.tasks needs Django 6.0 or later")


LOGGED = """
import logging, hillock
app = hillock.App("shop")
{setup}

@app.register(max_attempts=1)
def ship() -> None:
    logging.getLogger("orders").info("a detail")
    raise ValueError("too heavy")

app.run()
"""


def the_logging_configuration_is_kept_and_failures_are_still_logged(scratch):
    python, broker = python_with("django"), Broker(scratch / "data")
    handlers = {"version": 1, "handlers": {"console": {"class": "logging.StreamHandler"}}}
    everything = {**handlers, "root": {"handlers": ["console"], "level": "INFO"}}
    command, script = ["-m", "hillock", "worker", "jobs", "--processes", 1], ["jobs.py"]
    for args, config, setup, shows_info in ((command, everything, "", True), (script, everything, "import django; django.setup()", True),
                                            (command, {**handlers, "loggers": {"orders": {"handlers": ["console"]}}}, "", False),
                                            (command, {}, "logging.root.setLevel(logging.WARNING)", False), (command, {}, "", True)):
        (scratch / "settings.py").write_text(f"SECRET_KEY = 'x'\nLOGGING = {config}")
        (scratch / "jobs.py").write_text(LOGGED.format(setup=setup))
        env = {**os.environ, "HILLOCK_URL": broker.url, "DJANGO_SETTINGS_MODULE": "settings"}
        worker = Process([python, "-B", *args], cwd=scratch, env=env)
        broker.ask("submit", "shop.ship", "-p", "{}")
        worker.wait_for("ValueError: too heavy")
        equal((worker.end(signal.SIGTERM), "a detail" in worker.text), (0, shows_info), f"{config} {setup}: {worker.text}")


def the_example_passes_its_own_tests(scratch):
    project = shutil.copytree(ROOT / "clientlib/examples/django_shop", scratch / "project")
    done = subprocess.run([python_with("django", "pytest_django", "freezegun"), "-m", "pytest", "--quiet"], cwd=project,
                          capture_output=True, text=True, timeout=10 * WAIT_S, check=False)
    equal(done.returncode, 0, done.stdout + done.stderr)


def submit_on_commit_without_django_says_so(_):
    source = "import hillock; hillock.find('shop', 'confirm', url='mock://').submit_on_commit(1)"
    contains(subprocess.run([sys.executable, "-c", source], capture_output=True, text=True, check=False).stderr, "needs Django")


main([the_example_runs_under_gunicorn_from_the_wheel, each_task_gets_a_working_connection_and_an_empty_query_log,
      an_app_without_functions_discovers_them, an_older_django_can_have_the_application_installed, submit_on_commit_without_django_says_so,
      the_logging_configuration_is_kept_and_failures_are_still_logged, the_example_passes_its_own_tests])
