"""What Sentry's SDK gets of a failed task, under `app.run()` and under the worker command. Its transport writes to a file.

Usage: run.py scenarios_py_sentry BUILD_DIR [TEST...]"""

import json
import os
import pathlib
import signal

from broker import WAIT_S, Broker, Process, equal, main, wait_until
from package import hillock, python_with, raises
from pooled import command, with_broker

PROGRAM = """
import contextvars, json, os, hillock, sentry_sdk, sentry_sdk.transport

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


def start(*options: object) -> Process:
    pathlib.Path("shop.py").write_text(PROGRAM)
    python = python_with("sentry_sdk")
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


main([under_app_run, under_the_worker_command, from_children_that_are_replaced_after_each_task, crashes_of_one_function_have_one_template,
      the_supervisor_logs_the_failure_if_the_child_dies_first])
