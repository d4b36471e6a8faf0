"""The backend of django.tasks in a real Django 6 project, with PostgreSQL, the relay and `manage.py hillock_worker`.

Usage: run.py scenarios_py_django_tasks BUILD_DIR [TEST...]. tests/README.md says where Django 6 comes from."""

import asyncio
import datetime
import functools
import importlib
import json
import os
import pathlib
import signal
import subprocess
import sys
import urllib.error
import urllib.request
import uuid

from broker import BUILD, RUN, WAIT_S, Process, contains, equal, main, wait_until
from conda_python import django_6
from outbox_site import database, with_site
from package import continue_with, hillock
from ports import free_port

continue_with(django_6)
PROJECT = pathlib.Path(__file__).resolve().with_name("django_project")
os.environ.update(DJANGO_SETTINGS_MODULE="shop.settings", SHOP_PORT=str(database().port), PYTHONDONTWRITEBYTECODE="1")
sys.path.insert(0, str(PROJECT))
importlib.import_module("django").setup()
db, framework, tasks, views, management, test = map(importlib.import_module, (
    "django.db", "django.tasks", "orders.tasks", "orders.views", "django.core.management", "django.test"))
BOTH = ("default", "direct")


def manage(*args, **environment):
    return Process([sys.executable, PROJECT / "manage.py", *args], env={**os.environ, **environment})


def worker(*args):
    (process := manage("hillock_worker", "--processes", 1, *args)).wait_for(" serves ")
    return process


def with_project(test):
    @functools.wraps(test)
    def run(site):
        db.connections.close_all()
        management.call_command("migrate", run_syncdb=True, verbosity=0)
        test(site)
    return with_site(run)


def reaching(result, *statuses):
    wait_until(lambda: result.refresh() or result.status in statuses, f"{statuses} of {result.task.name}", pause_s=0.02)
    return result


def finished(result):
    return reaching(result, "SUCCESSFUL", "FAILED")


def classes(result):
    return [error.exception_class for error in result.errors]


def does_not_exist(id):
    try:
        framework.default_task_backend.get_result(id)
    except framework.exceptions.TaskResultDoesNotExist:
        return True
    return False


@with_project
def a_view_sends_a_task_inside_atomic_and_a_rollback_sends_none(site):
    def request(path, body=None):
        try:
            answer = urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://{address}/{path}", body, WAIT_S)
        except urllib.error.HTTPError as error:
            answer = error
        with answer:
            return answer.status, json.load(answer)

    def listens():
        try:
            return request("orders", b"price=0")
        except urllib.error.URLError:
            return None
    address = f"127.0.0.1:{free_port()}"
    manage("runserver", "--noreload", address, HILLOCK_URL=f"unix://{site.scratch}/no_broker")
    status, lost = wait_until(listens, "the web server", pause_s=0.1)
    equal((status, site.rows(), does_not_exist(lost["task"])), (400, 0, True), "an order that is rolled back")
    status, kept = request("orders", b"price=9")
    equal((status, request(f"tasks/{kept['task']}")), (201, (200, {"status": "READY", "args": [2]})), "an order while no broker answers")
    site.relay()
    process = worker()
    equal(finished(tasks.confirm.get_result(kept["task"])).return_value, 1, "the result")
    equal((site.sql("SELECT id, confirmed FROM orders_order"), site.submitted("django.default")), ("2|t", 1), "orders and tasks")
    equal(process.end(signal.SIGTERM), 0, process.text)


@with_project
def a_result_follows_its_task(site):
    site.relay()
    process, enqueued = worker(), []

    def note(task_result, **_):
        enqueued.append(task_result.id)
    framework.signals.task_enqueued.connect(note)
    for backend in BOTH:
        before = datetime.datetime.now(datetime.timezone.utc) - datetime.timedelta(seconds=1)
        result = tasks.wait_for_file.using(backend=backend).enqueue(name := str(site.scratch / backend))
        equal((result.status, result.attempts, result.started_at), ("READY", 0, None), backend)
        equal((enqueued[-1], len(result.id) < 64), (result.id, True), "the id")
        equal((reaching(result, "RUNNING").attempts, result.finished_at), (1, None), "a running task")
        pathlib.Path(name).touch()
        equal((finished(result).status, result.return_value, result.errors, result.attempts), ("SUCCESSFUL", None, [], 1), "at its end")
        times = [before, result.started_at, result.last_attempted_at, result.finished_at]
        equal((times, before < result.enqueued_at), (sorted(times), True), "the times")
        contains(result.worker_ids[0], f":{process.process.pid}")
        process.wait_for(f"(?s)signal Backend {result.id} RUNNING 0.*signal Backend {result.id} SUCCESSFUL 0")

        task = tasks.echo.using(backend=backend, priority=-7, queue_name="mail")
        for text in ("é", "x" * 200_000, "y" * 2_000_000):
            found = task.get_result(finished(task.enqueue((1, text), key={"$bytes": 2})).id)
            arguments = [[[1, text]], {"key": {"$bytes": 2}}]
            equal((found.return_value == arguments, [found.args, found.kwargs] == arguments, found.task), (True, True, task), len(text))
        result = finished(tasks.introspect.using(backend=backend).enqueue())
        equal(result.return_value, [result.id, 1, "RUNNING", 0], "the context")
        result = asyncio.run(tasks.count_orders.using(backend=backend).aenqueue())
        equal(asyncio.run(result.task.aget_result(finished(result).id)).return_value, 0, "a coroutine")
    equal(does_not_exist(result.id), False, "the id of another backend with the same name")
    for id in ("", "1", result.id[:-32] + "0" * 32, "999-" + "0" * 32, "0-" + "0" * 32, str(uuid.uuid4()), None):
        equal(does_not_exist(id), True, id)


@with_project
def a_failure_has_its_class_and_traceback_and_is_retried_only_on_request(site):
    site.relay()
    process, _ = worker(), worker("--backend", "patient")
    for backend in BOTH:
        for how, cls, padding in (("own", tasks.Declined, ""), ("key", KeyError, "x" * 200_000), ("result", TypeError, "y" * 2_000_000)):
            result = tasks.fail.get_result(finished(tasks.fail.using(backend=backend).enqueue(how, padding)).id)
            equal((result.status, classes(result), result.attempts), ("FAILED", [cls], 1), how)
            equal((result.args == [how, padding], bool(result.started_at), bool(result.finished_at)), (True, True, True), "the rest")
            contains(result.errors[0].traceback, "Unsupported type" if how == "result" else 'raise Declined("no credit")')
            process.wait_for(f"signal Backend {result.id} FAILED 1")
    result = finished(tasks.introspect.enqueue(crash_before=2))
    equal((result.return_value, result.attempts, len(result.errors)), ([result.id, 2, "RUNNING", 1], 2, 1), "after a crash")
    equal(issubclass(result.errors[0].exception_class, hillock.Error), True, result.errors)
    result = finished(tasks.introspect.using(backend="patient").enqueue(fail_before=3))
    equal((result.return_value, classes(result)), ([result.id, 3, "RUNNING", 2], [tasks.Declined, KeyError]), "after two retries")
    result = finished(tasks.introspect.using(backend="patient").enqueue(fail_before=4))
    equal((result.status, result.attempts, classes(result)), ("FAILED", 3, [tasks.Declined, KeyError, KeyError]), "without attempts left")


@with_project
def priority_run_after_and_queues_decide_what_runs(site):
    echo, now = tasks.echo.using(backend="direct"), datetime.datetime.now(datetime.timezone.utc)
    later = echo.using(run_after=now + datetime.timedelta(hours=1), priority=100).enqueue()
    mail = echo.using(queue_name="mail").enqueue()
    priorities = [0, -100, 1, -1, 100, 50]
    results = [(echo if priority % 2 else tasks.introspect).using(backend="direct", priority=priority).enqueue() for priority in priorities]
    process = worker("--queues", "default")
    process.wait_for("(?s)" + ".*".join(f"{result.id} RUNNING" for result in sorted(results, key=lambda one: -one.task.priority)))
    soon = echo.using(run_after=datetime.datetime.now(datetime.timezone.utc) + datetime.timedelta(seconds=0.3)).enqueue()
    equal(finished(soon).finished_at >= soon.task.run_after, True, "not before run_after")
    equal([echo.get_result(one.id).status for one in (later, mail)], ["READY", "READY"], "a later task, and one of another queue")
    site.broker.run("task", "cancel", later.id.partition("-")[0])
    equal((finished(later).status, classes(later), later.attempts), ("FAILED", [hillock.Cancelled], 0), "a cancelled task")
    with test.override_settings(USE_TZ=False, TIME_ZONE="Asia/Tokyo"):
        naive = echo.using(run_after=datetime.datetime.now()).enqueue()
        equal(abs(finished(naive).finished_at - datetime.datetime.now()).total_seconds() < 600, True, "times without a zone")


@with_project
def a_worker_runs_only_declared_tasks_and_renews_connections(site):
    site.relay()
    process, made = worker(), site.scratch / "made"
    equal([finished(task.using(backend="default").enqueue()).return_value for task in (views.beside_a_view, tasks.from_another_backend)],
          ["found", "ran"], "tasks outside of the usual place")
    equal([finished(tasks.break_connection.enqueue()).status for _ in range(2)], ["SUCCESSFUL"] * 2, "after a broken connection")
    call = {"args": [str(made)], "kwargs": {}, "queue_name": "default", "priority": 0, "run_after": None, "enqueued_at": 0,
            "token": "0" * 32}
    payloads = [{**call, "task": path} for path in ("os.mkdir", "orders.tasks.not_a_task", "orders.never_imported.hidden")]
    with hillock.blocking.Client() as client:
        for payload in (*payloads, [], {**call, "task": 1}):
            id = client.submit("django.default", json.dumps(payload))
            wait_until(lambda: client.state(id) in ("dead", "failed"), "the refusal")
            contains(client.show(id).error, "is not a task that this worker" if payload in payloads else "is not that of a task")
            equal(does_not_exist(f"{id}-{'0' * 32}"), True, "its result")
    process.end(signal.SIGTERM)
    equal((made.exists(), "never_imported was imported" in process.text, "orders.never_imported" in sys.modules), (False,) * 3, "effects")
    process = manage("hillock_worker", "--processes", 1, SHOP_OPTIONS='{"IMPORTS": ["orders.never_imported"]}')
    process.wait_for("never_imported was imported")


@with_project
def a_result_follows_a_task_that_was_moved(site):
    site.relay()
    results = [tasks.introspect.using(backend=backend).enqueue(0) for backend in BOTH]
    wait_until(lambda: site.broker.ask("queue", "show", "django.default")["ready"] == 2, "both tasks")
    for source, target in ("django.default", "aside"), ("aside", "django.default"):
        ids = [json.loads(line)["id"] for line in site.broker.run("queue", "peek", source, "-o", "jsonl").splitlines()]
        site.broker.run("task", "move", *ids, "--target", target)
    equal([reaching(result, "READY").args for result in results], [[0]] * 2, "the arguments")
    worker()
    equal([finished(result).status for result in results], ["SUCCESSFUL"] * 2, "the results")
    outboxed, direct = (result.return_value[0] for result in results)
    equal((outboxed, tasks.introspect.get_result(direct).return_value[0]), (results[0].id, direct), "the ids that the worker has seen")


@with_project
def a_task_sees_the_id_of_its_row_also_in_a_batch_or_a_rerun(site):
    results = [tasks.introspect.enqueue() for _ in range(20)]
    site.relay()
    worker()
    equal([finished(result).return_value[0] for result in results], [result.id for result in results], "the ids that the worker has seen")
    failed = finished(tasks.introspect.enqueue(fail_before=2))
    task = site.sql(f"SELECT task FROM hillock.status('{failed.id}')")
    with hillock.blocking.Client() as client:
        payload = {**json.loads(client.show(int(task), data=True).payload), "kwargs": {}}
        copy = int(site.broker.run("task", "rerun", task, "--payload", json.dumps(payload)).split()[-1])
        equal(json.loads(client.result(copy, WAIT_S))["value"][0], failed.id, "the id in a corrected task")


@with_project
def a_row_that_the_broker_refuses_is_a_failed_result(site):
    result = tasks.echo.enqueue(1)
    site.sql("""UPDATE hillock.outbox SET options = options || '{"requirements": "not a predicate"}'""")
    site.relay()
    equal((finished(result).status, result.errors[0].exception_class), ("FAILED", hillock.Permanent), "the result")
    contains(result.errors[0].traceback, "the broker has refused the task")


@with_project
def a_migration_installs_the_outbox_and_another_role_can_use_it(site):
    site.sql("DROP SCHEMA hillock CASCADE")
    with db.connection.schema_editor() as editor:
        importlib.import_module("django.db.migrations").RunSQL([site.schema()]).database_forwards("orders", editor, None, None)
    site.sql("CREATE ROLE web; GRANT USAGE ON SCHEMA hillock TO web; GRANT EXECUTE ON FUNCTION hillock.submit, hillock.status TO web; "
             "GRANT SELECT ON hillock.outbox, hillock.outbox_failed TO web")
    db.connection.cursor().execute("SET ROLE web")
    equal(tasks.echo.get_result(tasks.echo.enqueue(1).id).args, [1], "the arguments")


@with_project
def the_schema_can_have_any_name_that_the_command_takes(site):
    site.sql(site.schema("--schema", name := 'My "own" %s'))
    backend = type(framework.task_backends["default"])("default", {"QUEUES": [], "OPTIONS": {"OUTBOX": "default", "SCHEMA": name}})
    equal((backend.get_result(backend.enqueue(tasks.echo, [1], {}).id).args, site.rows()), ([1], 0), "the arguments, and rows elsewhere")


@with_project
def wrong_settings_are_named(_):
    for options, words in (({"OUTBOX": "lite"}, "OUTBOX needs PostgreSQL"), ({"OUTBOX": True}, "the alias"), ({"NAME": "a b"}, "'a b'"),
                           ({"RETENTION": -1}, "retention must be"), ({"RETRY_ON": "KeyError"}, "retry_on must be"), ({}, None),
                           ({"SCHEMA": "a$b"}, "invalid schema"), ({"OUTBOKS": 1}, "do you mean 'OUTBOX'"), ({"IMPORTS": "a"}, "a list"),
                           ({"PRINCIPAL": "ann"}, None)):
        setting = {"default": {"BACKEND": "hillock.django.backend.Backend", "OPTIONS": {"OUTBOX": "default", **options}}}
        with test.override_settings(TASKS=setting):
            try:
                said = [message.msg for message in importlib.import_module("django.core.checks").run_checks()]
            except importlib.import_module("django.core.exceptions").ImproperlyConfigured as error:
                said = [str(error)]
        equal([words in text for text in said], [True] * bool(words), said)
    for args, words in ((["--queues", "none"], "has no queue 'none'"), (["--backend", "immediate"], "does not use hillock"),
                        (["--backend", "none"], "'none' doesn't exist")):
        equal((process := manage("hillock_worker", *args)).end(), 1, process.text)
        contains(process.text, words)


@with_project
def a_test_can_run_the_tasks_on_the_mock(_):
    os.environ["HILLOCK_URL"] = "mock://"
    with framework.task_backends["direct"].app():
        equal(finished(tasks.echo.using(backend="direct").enqueue(1)).return_value, [[1], {}], "the result")
        equal(classes(finished(tasks.fail.using(backend="direct").enqueue("own"))), [tasks.Declined], "errors")
        with importlib.import_module("hillock.testing").outbox():
            result = finished(tasks.introspect.enqueue())
        equal(result.return_value[0], result.id, "with the stand-in for the outbox")


def the_adapters_work_with_the_newer_drivers(_):
    environment = {name: value for name, value in os.environ.items() if name != "DJANGO_SETTINGS_MODULE"}
    equal(subprocess.call([sys.executable, RUN, "scenarios_py_outbox", BUILD], stdout=sys.stderr, env=environment), 0, "the exit status")


@with_site
def a_reloaded_worker_serves_the_queues_of_the_new_settings(site):
    def write_settings(*queues):
        backend = {"BACKEND": "hillock.django.backend.Backend", "QUEUES": queues}
        (site.scratch / "small.py").write_text(f"INSTALLED_APPS = ['hillock.django']\nTASKS = {{'default': {backend}}}\n")

    def start(*args):
        command = [sys.executable, "-m", "django", "hillock_worker", "--settings", "small", "--reload", "--processes", 1, *args]
        (process := Process(command, cwd=site.scratch)).wait_for(" serves default in ")
        return process

    write_settings("default")
    every_queue, one_queue = start(), start("--queues", "default")
    write_settings("default", "mail")
    every_queue.wait_for(" serves default, mail in ")
    one_queue.wait_for(r"(?s)restarting.* serves default in ")


main([a_view_sends_a_task_inside_atomic_and_a_rollback_sends_none, a_result_follows_its_task,
      a_failure_has_its_class_and_traceback_and_is_retried_only_on_request, priority_run_after_and_queues_decide_what_runs,
      a_worker_runs_only_declared_tasks_and_renews_connections, a_row_that_the_broker_refuses_is_a_failed_result, wrong_settings_are_named,
      a_migration_installs_the_outbox_and_another_role_can_use_it, a_test_can_run_the_tasks_on_the_mock,
      the_adapters_work_with_the_newer_drivers, a_result_follows_a_task_that_was_moved,
      the_schema_can_have_any_name_that_the_command_takes, a_task_sees_the_id_of_its_row_also_in_a_batch_or_a_rerun,
      a_reloaded_worker_serves_the_queues_of_the_new_settings])
