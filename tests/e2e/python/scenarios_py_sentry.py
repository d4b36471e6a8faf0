"""What Sentry's SDK gets of a failed task, under `app.run()` and under the worker command. Its transport writes to a file.

Usage: run.py scenarios_py_sentry BUILD_DIR [TEST...]"""

import http.server
import json
import os
import pathlib
import signal
import threading

from broker import WAIT_S, Broker, Process, equal, main, wait_until
from conda_python import conda_python
from package import hillock, python_with, raises
from pooled import command, with_broker

PROGRAM = """
import contextlib, contextvars, json, logging, os, threading, hillock, sentry_sdk, sentry_sdk.transport

app = hillock.App("shop", grace=1)
tenant = contextvars.ContextVar("tenant", default="")

class ToFile(sentry_sdk.transport.Transport):
    def capture_event(self, event):
        with open("events", "a") as file:
            file.write(json.dumps(event) + "\\n")

    def capture_envelope(self, envelope):
        if event := envelope.get_event():
            self.capture_event(event)

def with_tenant(event, _):
    return {**event, "tags": {"tenant": tenant.get()}}

sentry_sdk.init("http://key@127.0.0.1:9/1", transport=ToFile, before_send=with_tenant, auto_enabling_integrations=False)

@app.register(max_attempts=2, backoff=0.01)
def ship(order: dict):
    tenant.set(order["tenant"])
    return order["address"]

@app.register(max_attempts=1)
async def bill(order: dict):
    tenant.set(order["tenant"])
    return order["card"]

@app.batch(2, wait=60, max_attempts=1)
def pack(order: list[dict]):
    def box(one):
        try:
            return one["box"]
        except KeyError as error:
            return error
    return [box(one) for one in order]

@app.register(max_attempts=1)
def crash():
    os._exit(1)

both = threading.Barrier(2)

def log_in(user):
    if user:
        sentry_sdk.set_user({"id": user})
        logging.getLogger("cards").warning("card of %s", user)

@app.register(max_attempts=1, concurrency=2)
def pay(user: str, together: bool = False):
    log_in(user)
    if together:
        both.wait()
    raise ValueError(user)

@app.register(max_attempts=1)
async def refund(user: str):
    log_in(user)
    raise ValueError(user)

def decline():
    raise KeyError("card")

@app.register
def charge(ctx: hillock.Context, user: str):
    log_in(user)
    ctx.step.run("card", decline, max_attempts=1)

@app.register
async def reserve(ctx: hillock.Context, user: str):
    log_in(user)
    await ctx.step.run("card", decline, max_attempts=1)

@app.register
def misuse(ctx: hillock.Context, user: str):
    log_in(user)
    with contextlib.suppress(hillock.Permanent):  # the task fails although it returns
        ctx.step.run("", decline)

if __name__ == "__main__":
    app.run()
"""


def events(count: int) -> list[dict]:
    def read() -> list[str]:
        return pathlib.Path("events").read_text().split("\n")[:-1] if os.path.exists("events") else []
    wait_until(lambda: len(read()) >= count, f"{count} events")
    return [json.loads(line) for line in read()]


def summary(event: dict) -> tuple:
    error = event["exception"]["values"][-1]
    frame = error["stacktrace"]["frames"][-1]
    return error["type"], frame["function"], sorted(frame["vars"])[-1], event["tags"]["tenant"], event["extra"]["hillock_attempt"]


def check_failures(worker: Process) -> None:
    worker.wait_for("shop serves ")
    for name, tenant in ("ship", "a"), ("bill", "b"):
        with raises("INTERNAL", "KeyError"):
            hillock.find("shop", name).submit({"tenant": tenant}).result(WAIT_S)
        events(2 if name == "ship" else 3)
    with raises("INTERNAL", "KeyError"):
        hillock.find("shop", "ship").call({"tenant": "c"})
    events(4)
    for order in {"box": 1}, {}:
        hillock.find("shop", "pack").submit(order)
    events(5)

    equal(worker.end(signal.SIGTERM), 0, worker.text)
    equal([summary(event) for event in events(5)],
          [("KeyError", "ship", "order", "a", 1), ("KeyError", "ship", "order", "a", 2), ("KeyError", "bill", "order", "b", 1),
           ("KeyError", "ship", "order", "c", 0), ("KeyError", "box", "one", "", 1)], "one event for each failure")
    equal(events(5)[1]["logentry"]["params"][1:], [2, " and is now a dead letter: KeyError: 'address'"], "the worker's decision")


def current_python() -> str:
    return str(conda_python("3.12", "gevent", "sentry-sdk"))


def start(*options: object, python: str = "", program: str = PROGRAM) -> Process:
    pathlib.Path("shop.py").write_text(program)
    python = python or python_with("sentry_sdk")
    return command("shop", *options, python=python) if options else Process([python, "shop.py"])


@with_broker()
def under_app_run(_: Broker) -> None:
    check_failures(start())


@with_broker()
def under_the_worker_command(_: Broker) -> None:
    check_failures(start("-p", 1))


@with_broker()
def from_children_that_are_replaced_after_each_task(_: Broker) -> None:
    check_failures(start("-p", 1, "--max-tasks", 1))


@with_broker()
def crashes_of_one_function_have_one_template(_: Broker) -> None:
    start("-p", 1).wait_for("shop serves ")
    for _ in range(2):
        hillock.find("shop", "crash").submit()
    equal({event["logentry"]["message"] for event in events(2)}, {"task %d (shop.crash), attempt %d, failed%s"}, "the templates")


@with_broker()
def the_supervisor_logs_the_failure_if_the_child_dies_first(_: Broker) -> None:
    pathlib.Path("dies.py").write_text("""
import hillock, logging, os
app = hillock.App("app")
@app.register(max_attempts=1)
def ship():
    logging.getLogger("hillock").addFilter(lambda _: os._exit(1))
    raise KeyError("address")""")
    supervisor = command("dies", "-p", 1)
    hillock.find("app", "ship").submit()
    supervisor.wait_for("(?s)failed and is now a dead letter: KeyError: 'address'.*in ship")


def check_users(python: str) -> None:
    def user_data(event: dict) -> tuple:
        cards = [crumb["message"] for crumb in event["breadcrumbs"]["values"] if crumb["category"] == "cards"]
        return event["exception"]["values"][-1]["value"], event.get("user", {}).get("id", ""), cards

    later = PROGRAM.replace("app.run()", "with app: log_in('main'); os.write(2, b'shop has a user\\n'); threading.Event().wait()")
    for options in (), ("-p", 1):
        pathlib.Path("events").unlink(missing_ok=True)
        worker = start(*options, python=python, program=later)
        worker.wait_for("shop serves " if options else "shop has a user")
        tasks = [hillock.find("shop", "pay").submit(user, together=not options) for user in ("alice", "bob")]
        events(2)
        for count, (name, user) in enumerate([("pay", ""), ("refund", "carol"), ("refund", "")], 3):
            tasks.append(hillock.find("shop", name).submit(user))
            events(count)

        wanted = [(user, user, [f"card of {user}"] if user else []) for user in ("", "", "alice", "bob", "carol")]
        equal(sorted(map(user_data, events(5))), wanted, f"the events with {options}")

        # A failure is logged before it is reported. The next worker would get a task that this one has not reported, and log it again.
        wait_until(lambda tasks=tasks: all(task.state == "dead" for task in tasks), "the reports")
        worker.end(signal.SIGTERM)


@with_broker()
def each_task_has_its_own_user_and_breadcrumbs(_: Broker) -> None:
    check_users(python_with("sentry_sdk"))


@with_broker()
def each_task_has_its_own_user_and_breadcrumbs_in_the_current_sdk(_: Broker) -> None:
    check_users(current_python())


@with_broker()
def a_task_that_a_step_ends_keeps_its_user(_: Broker) -> None:
    names = ["charge", "reserve", "misuse"]
    for options in (), ("-p", 1):
        pathlib.Path("events").unlink(missing_ok=True)
        worker = start(*options, python=current_python())
        worker.wait_for("shop serves ")
        for count, name in enumerate(names, 1):
            hillock.find("shop", name).submit(name)
            events(count)

        equal([event.get("user", {}).get("id") for event in events(3)], names, f"the users with {options}")
        worker.end(signal.SIGTERM)


@with_broker()
def init_may_come_after_the_start(_: Broker) -> None:
    init = next(line for line in PROGRAM.splitlines() if line.startswith("sentry_sdk.init"))
    later = f"with app: {init}; pay.submit(''); threading.Event().wait()"
    start(program=PROGRAM.replace(init, "").replace("app.run()", later))
    equal(events(1)[0]["exception"]["values"][-1]["type"], "ValueError", "the exception")


@with_broker()
def the_real_transport_sends_under_gevent(_: Broker) -> None:
    """Its thread is a greenlet of the thread that logs the first error."""
    received = []

    class Sentry(http.server.BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            received.append(self.rfile.read(int(self.headers["Content-Length"])))
            self.send_response_only(200)
            self.end_headers()

    with http.server.HTTPServer(("127.0.0.1", 0), Sentry) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        program = "from gevent import monkey; monkey.patch_all()" + PROGRAM.replace(":9/1", f":{server.server_port}/1").replace(
            "transport=ToFile", "http_proxy='', send_client_reports=False")
        for options, names in ((), ["pay", "refund"]), (("-p", 1), ["refund", "pay", "crash"]):
            received.clear()
            worker = start(*options, python=current_python(), program=program)
            worker.wait_for("shop serves ")
            for count, name in enumerate(names, 1):
                hillock.find("shop", name).submit(*[] if name == "crash" else ["alice"])
                wait_until(lambda count=count: len(received) == count, f"the event of {name} with {options}")
            equal(worker.end(signal.SIGTERM), 0, worker.text)
        server.shutdown()


main([under_app_run, under_the_worker_command, from_children_that_are_replaced_after_each_task, crashes_of_one_function_have_one_template,
      the_supervisor_logs_the_failure_if_the_child_dies_first, each_task_has_its_own_user_and_breadcrumbs,
      each_task_has_its_own_user_and_breadcrumbs_in_the_current_sdk, a_task_that_a_step_ends_keeps_its_user, init_may_come_after_the_start,
      the_real_transport_sends_under_gevent])
