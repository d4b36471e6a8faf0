"""Loads the pickles that the Python package of release 0.6.0 made: pickles.py PREFIX, with HILLOCK_URL. Prints the number of its checks.

`pickles.py --record` wrote released.pickles. Each line has a name, a pickle in base 64, and the public attributes of its object."""

import base64
import dataclasses
import json
import logging
import os
import pathlib
import pickle
import subprocess
import sys

import celery
import hillock
import hillock.celery

logging.getLogger("hillock").setLevel(logging.CRITICAL)
WAIT_S = 280
PATH = pathlib.Path(__file__).with_name("released.pickles")
app = hillock.App("pickled", timeout=WAIT_S)
shop = celery.Celery("shop", broker="hillock://", backend="hillock://")
checks = 0
failed_steps = []
winners = []


def same(got, want, what):
    global checks
    assert got == want, f"{what}: got {got!r}, want {want!r}"
    checks += 1


@app.register
def add(x: int, y: int) -> int:
    return x + y


@app.register(max_attempts=1)
def fail() -> None:
    raise KeyError("never")


@app.batch(size=1)
def double(numbers: list[int]) -> list[int]:
    return [2 * number for number in numbers]


@app.register
def charge(ctx: hillock.Context) -> None:
    try:
        ctx.step.run("charge", lambda: {}["card"], max_attempts=1)
    except hillock.StepFailed as error:
        failed_steps.append(error)
        raise


@app.register
def receive(ctx: hillock.Context) -> str:
    winners.append(ctx.step.race("item", ["item"]))
    return winners[-1].value


@app.register
def subject(ctx: hillock.Context) -> str:
    return ctx.type


class Till:
    @app.register
    @staticmethod
    def negate(x: int) -> int:
        return -x


def errors():
    classes = [one for name in hillock.__all__ if isinstance(one := getattr(hillock, name), type) and issubclass(one, hillock.Error)]
    try:
        fail.submit().result(WAIT_S)
    except hillock.Error as error:
        remote = error
    try:
        charge.submit().result(WAIT_S)
    except hillock.Error as error:
        with_reason = error
    return {one.__name__: one("text", retry_after=2, app_code=7) for one in classes} | {
        "Retry": hillock.Retry(3), "RateLimited": hillock.RateLimited(4), "a worker's error": remote, "its cause": remote.__cause__,
        "a failed step": failed_steps[0], "Suspended": hillock.Suspended(), "an error with a reason": with_reason}


def records(client):
    client.set_queue("pickled.idle", key_concurrency=2, rate="10/s")
    client.set_key_limit("pickled.idle", "big-*", concurrency=5)
    task = client.submit("pickled.idle", b"a", flow_key="big-1", headers={"a": "b"})
    with client.subscribe("pickled.Heat") as events:
        client.publish("pickled.Heat", b"21.5", key="kitchen")
        event = next(events)
    receive.options(unique="ann", message=("item", "tea")).submit().result(WAIT_S)
    values = [client.show(task, data=True), client.why(task)[0], client.search(queue="pickled.fail"), client.limits("pickled.idle"),
              client.flow_keys("pickled.idle")[0], client.demand("pickled.idle"), client.move([task], "pickled.target"), event,
              client.directory("pickled.add")[0], client.put_blob(b"content"),
              next(client.updates(add.submit(1, 1).id, ["result"], WAIT_S)), client.schedule("pickled.nightly"), winners[0]]
    return {type(value).__name__: value for value in values}


def handles():
    found = hillock.find("pickled", "add")
    return {"function": add, "function with options": add.options(priority=9, attempt_timeout=30), "batch function": double,
            "static method": Till.negate, "found function": found.options(priority=9), "task": add.task(17), "found task": found.task(18),
            "signature": add.s(1, 2), "chain": add.s(1, 2) | found.s(10), "group": hillock.group(add.s(n, n) for n in range(3)),
            "group task": hillock.group(add.s(n, n) for n in range(2)).submit(),
            "RetryPolicy": hillock.RetryPolicy(max_attempts=3, retry_on=OSError, backoff=2), "Batching": hillock.Batching(8, 0.5),
            "Namespace": hillock.Namespace("lab"), "JSON": hillock.JSON, "PICKLE": hillock.PICKLE, "FLATBUFFERS": hillock.FLATBUFFERS,
            "Celery backend": shop.backend, "function with a key window": add.options(key="once", key_window=3600),
            "Outbox": hillock.Outbox("default", schema="billing"),
            "function with a message": receive.options(unique="ann", message=("item", "tea")),
            "function with a subject": subject.options(subject="SET")}


def plain(value):
    """The public attributes of a value, and of the records in it."""
    if dataclasses.is_dataclass(value):
        return {field.name: plain(getattr(value, field.name)) for field in dataclasses.fields(value) if field.name[0] != "_"}
    if isinstance(value, BaseException):
        return {"args": repr(value.args)} | {name: plain(one) for name, one in vars(value).items() if name[0] != "_"}
    if isinstance(value, (list, tuple)):
        return {str(place): plain(one) for place, one in enumerate(value)}
    return repr(value) if isinstance(value, (str, bytes, int, float, dict, type(None))) else type(value).__name__


def compare(got, want, what):
    """A later release may add attributes."""
    if isinstance(want, dict):
        for name in want:
            compare(got[name], want[name], f"{what}.{name}")
    else:
        same(got, want, what)


def record():
    subprocess.run([os.environ["HILLOCK"], "schedule", "add", "pickled.nightly", "--cron", "0 3 29 2 *", "--type", "pickled.idle"],
                   stdout=subprocess.DEVNULL, check=True)
    with app, hillock.blocking.Client(timeout=WAIT_S) as client, PATH.open("x") as out:
        for name, value in (errors() | records(client) | handles()).items():
            print(json.dumps([name, base64.b64encode(pickle.dumps(value)).decode(), type(value).__name__, plain(value)]), file=out)


def check():
    loaded = {}
    for name, data, kind, attributes in map(json.loads, PATH.read_text().splitlines()):
        value = loaded[name] = pickle.loads(base64.b64decode(data))
        same(type(value).__name__, kind, name)
        if kind in hillock.__all__:
            same(type(value), getattr(hillock, kind), name)
        compare(plain(value), attributes, name)

    same((loaded["task"].id, loaded["found task"].id, len(loaded["group task"].tasks)), (17, 18, 2), "tasks")
    same(loaded["Celery backend"].get_state("unknown"), "PENDING", "the backend")
    same((loaded["Outbox"].connection, loaded["Outbox"].schema), ("default", "billing"), "the outbox")
    same((loaded["an error with a reason"].reason, loaded["an error with a reason"].subject), ("step_failed", "charge"), "the reason")
    with app:
        same(loaded["function with a subject"].call(), "SET", "the subject")
        keyed = loaded["function with a key window"]
        same(keyed.submit(1, 1).id, keyed.submit(1, 1).id, "the idempotency key")
        same(loaded["function with a message"].submit().result(WAIT_S), "tea", "the message")
        for name in ("function", "function with options", "found function"):
            task = loaded[name].submit(2, 3)
            same((task.result(WAIT_S), task.show().priority == 9), (5, name != "function"), name)
        for name, want in {"signature": 3, "chain": 13, "group": [0, 2, 4]}.items():
            same(loaded[name].submit().result(WAIT_S), want, name)
        same((loaded["batch function"].submit(4).result(WAIT_S), loaded["static method"].submit(4).result(WAIT_S)), (8, -4), "results")
        for name in ("task", "found task"):
            same(loaded[name].function.call(1, 1), 2, f"the function of the {name}")
    print(checks)


if sys.argv[1] == "--record":
    record()
else:
    check()
hillock.close()
