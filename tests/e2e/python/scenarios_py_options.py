"""Each option of the Python package works or is refused, against a broker and against mock://, and is documented.

Usage: run.py scenarios_py_options BUILD_DIR [TEST...]"""

import asyncio
import datetime
import inspect
import itertools
import json
import logging
import os
import pathlib
import re
import socket
import threading
import time
from collections.abc import Callable
from typing import Any
from unittest import mock

from broker import HILLOCK, WAIT_S, Broker, Process, contains, equal, main, wait_until
from package import hillock, raises

Client, SOON, UTC = hillock.blocking.Client, datetime.timedelta(milliseconds=30), datetime.timezone.utc
LONG = "x" * 300
# For each option of a task: the options to submit with, the function, and the outcomes. "nobody" has no worker.
ROWS: dict[str, list[tuple[dict[str, Any], str, str]]] = {
    "queue": [({"queue": "a b"}, "echo", "INVALID_INPUT"), ({"queue": "unserved", "expires": SOON}, "echo", "EXPIRED")],
    "priority": [({"priority": 31}, "echo", "ok"), ({"priority": 32}, "echo", "INVALID_INPUT")],
    "key": [({"key": "k"}, "echo", "ok")],
    "key_window": [({"key": "w", "key_window": 3600}, "echo", "ok"), ({"key_window": 1}, "echo", "ValueError"),
                   ({"key": lambda x: None, "key_window": 1}, "echo", "ok"), ({"key": "w", "key_window": 4e7}, "echo", "INVALID_INPUT")],
    "order_key": [({"order_key": "k"}, "echo", "ok"), ({"order_key": LONG}, "echo", "TOO_BIG")],
    "require": [({"require": {"gpu": 1}, "expires": SOON}, "echo", "EXPIRED")],
    "delay": [({"delay": datetime.datetime(2200, 1, 1, tzinfo=UTC), "expires": SOON}, "echo", "EXPIRED"),
              ({"delay": datetime.datetime(2200, 1, 1)}, "echo", "ValueError")],
    "expires": [({"expires": datetime.datetime(2000, 1, 1, tzinfo=UTC)}, "nobody", "EXPIRED"), ({"expires": "1h"}, "echo", "TypeError")],
    "execution": [({"execution": SOON, "max_attempts": 1}, "hang", "TIMEOUT")],
    "heartbeat": [({"heartbeat": SOON, "max_attempts": 1}, "hang", "TIMEOUT")],
    "close": [({"close": SOON}, "hang", "TIMEOUT")],
    "retention": [({"retention": datetime.timedelta(hours=1)}, "echo", "ok"), ({"retention": -1}, "echo", "ValueError")],
    "max_attempts": [({"max_attempts": 1}, "flaky", "INTERNAL"), ({"max_attempts": 2}, "flaky", "ok")],
    "never_again": [({"never_again": True}, "flaky", "INTERNAL")],
    "attempt_timeout": [({"attempt_timeout": SOON, "max_attempts": 1}, "hang", "TIMEOUT")],
    "total_timeout": [({"total_timeout": SOON}, "hang", "TIMEOUT"),
                      ({"total_timeout": datetime.datetime(2200, 1, 1, tzinfo=UTC)}, "echo", "ok")],
    "at_most_once": [({"at_most_once": True}, "flaky", "INTERNAL")],
    "fail_fast": [({"fail_fast": True}, "nobody", "NOT_DELIVERED")],
    "after": [({"after": 10**9}, "echo", "NOT_FOUND")],
    "after_failure": [({"after_failure": True}, "echo", "ok")],
    "group": [({"group": LONG}, "echo", "TOO_BIG")],
    "after_group": [({"after_group": "g", "order_key": "k"}, "echo", "INVALID_INPUT")],
    "group_size": [({"group_size": 2}, "echo", "INVALID_INPUT")],
    "parent": [({"parent": 10**9}, "echo", "WRONG_STATE")],
    "flow_key": [({"flow_key": lambda x: x}, "echo", "ok"), ({"flow_key": LONG}, "echo", "TOO_BIG")],
    "cost": [({"cost": 0.5}, "echo", "ValueError")],
    "unique": [({"unique": True}, "echo", "ok"), ({"unique": True, "group": "g"}, "echo", "INVALID_INPUT")],
    "message": [({"unique": True, "message": ("go", 1)}, "echo", "ok"), ({"message": ("go", 1)}, "echo", "ValueError"),
                ({"unique": True, "message": ("go", "x" * 20_000)}, "echo", "TOO_BIG")],
    "debounce": [({"debounce": True, "delay": 0.001}, "echo", "ok")],
    "debounce_max": [({"debounce": True, "delay": 2, "debounce_max": 1}, "echo", "INVALID_INPUT")],
    "latest": [({"latest": lambda x: LONG}, "echo", "TOO_BIG")],
    "cancel_running": [({"latest": True, "cancel_running": True}, "echo", "ok")],
    "inherit": [({"inherit": "everything"}, "echo", "ValueError")],
    "inherit_priority": [({"inherit_priority": True}, "echo", "ok")],
    "hot": [({"hot": LONG}, "echo", "TOO_BIG")],
    "sticky": [({"sticky": LONG}, "echo", "TOO_BIG")],
    "headers": [({"headers": {"": "x"}}, "echo", "INVALID_INPUT"), ({"headers": {"a": "x" * 5000}}, "echo", "TOO_BIG")],
    "trace": [({"trace": LONG}, "echo", "TOO_BIG")],
    "fingerprint": [({"fingerprint": -1}, "echo", "ValueError")],
    "timeout": [({"timeout": datetime.timedelta(minutes=1)}, "echo", "ok")],
    "wait": [({"wait": True}, "echo", "ok")],
    "subject": [({"subject": "GET"}, "echo", "TypeError")],
}
PATHS: dict[str, Callable[[Any], Any]] = {
    "submit": lambda f: f.submit(1).result(WAIT_S), "asubmit": lambda f: asyncio.run(f.asubmit(1)).result(WAIT_S),
    "map": lambda f: f.map([1])[0],
}


def outcome(work: Callable[..., Any], *args: Any) -> str:
    try:
        return "ok" if work(*args) == 1 else "wrong"
    except (hillock.Error, TypeError, ValueError) as error:
        return getattr(error, "name", type(error).__name__)


def echo(x: Any) -> Any:
    return x


async def hang(x: int) -> None:
    await asyncio.Event().wait()


def flaky(x: int, ctx: hillock.Context) -> int:
    return x // (ctx.attempt - 1)


def urls(scratch: pathlib.Path) -> list[str]:
    return [Broker(scratch / "data", heartbeat="10s").url, "mock://options"]


def each_option_works_or_is_refused_alike_on_each_path(scratch: pathlib.Path) -> None:
    equal(set(ROWS), hillock._functions._options.OF_TASKS | hillock._functions._options.OF_CALLS, "the options that have a row")
    for url in urls(scratch):
        app = hillock.App("app", url, grace=SOON)
        functions = {one.__name__: app.register(one) for one in (echo, hang, flaky)}
        with app:
            for (options, name, want), (path, run) in itertools.product(itertools.chain(*ROWS.values()), PATHS.items()):
                function = functions[name] if name in functions and path != "asubmit" else hillock.find("app", name, url=url)
                got = outcome(run, function.options(**options))
                assert got in want.split(), f"{url} {path} {str(options):.80}: {got}, want {want}"
            one = functions["echo"]
            equal(one.options(priority=9, retention=5, max_attempts=1).call(1), 1, "options of tasks are harmless to a call")
            for options in ({"delay": 5}, {"after": one.submit(1)}, {"after_group": "g"}):
                equal(outcome(one.options(**options).call, 1), "TypeError", f"a call with {options}")
            equal(outcome(functions["hang"].options(execution=SOON).call, 1), "TIMEOUT", "a call with a time limit")
            equal(one.task(one.options(after=[one.submit(1)]).submit(2)).result(datetime.timedelta(minutes=1)), 2, "task objects")
        hillock.close()


def a_delay_is_rounded_up_to_milliseconds(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    delays = [(60.0004, 60001), (datetime.timedelta(minutes=1, microseconds=1), 60001), (64.007, 64007), (70.07, 70070)]
    with Client(broker.url) as client:
        for delay, want_ms in delays:
            task = client.submit("t", b"", delay=delay)
            equal(broker.ask("task", "show", task)["delay_ms"], want_ms, f"a delay of {delay}")

        # The broker's record of the start must not lie before the time that was asked for.
        for _ in range(20):
            start = datetime.datetime.now(UTC) + datetime.timedelta(hours=1)
            ready_ms = broker.ask("task", "show", client.submit("t", b"", delay=start))["ready_ms"]
            assert ready_ms >= start.timestamp() * 1000, (ready_ms, start.timestamp())


def refusal(work: Callable[..., Any], *args: Any, **options: Any) -> str:
    try:
        work(*args, **options)
    except (TypeError, ValueError) as error:
        return str(error)
    return "accepted"


def an_alias_does_what_its_released_name_does_and_both_together_are_refused(scratch: pathlib.Path) -> None:
    for url in urls(scratch):
        app, found = hillock.App("app", url, grace=0), hillock.find("app", url=url)
        app.register(hang, attempt_timeout=SOON, max_attempts=1)
        once, slow = app.register(flaky, at_most_once=True), app.register(hang, name="slow", execution=3600)
        with app, Client(url) as client:
            equal([outcome(PATHS["submit"], one) for one in (found.hang, found.flaky)], ["TIMEOUT", "INTERNAL"], "limits of register")
            equal([outcome(PATHS["submit"], once.options(**{name: False})) for name in ("at_most_once", "never_again")], ["ok"] * 2, "lift")
            equal(outcome(slow.options(attempt_timeout=SOON).call, 1), "TIMEOUT", "a call; the alias overrides the name given to register")
            equal(outcome(hillock.chain(slow.options(total_timeout=SOON).s(1)).submit().result, WAIT_S), "TIMEOUT", "a workflow")
            for name, options in (("slow", {"attempt_timeout": SOON, "max_attempts": 1}), ("slow", {"total_timeout": SOON})):
                equal(outcome(client.result, client.submit(f"app.{name}", b'{"x": 1}', **options), WAIT_S), "TIMEOUT", f"{options}")
            for usual, released in (("attempt_timeout", "execution"), ("total_timeout", "close"), ("at_most_once", "never_again")):
                heads = [once.options(**{name: 7}) for name in (usual, released) if usual != "at_most_once"]
                assert len({one._head(one._of_tasks) for one in heads}) <= 1, usual
                for work, args in ((client.submit, ["t"]), (once.options, []), (app.register, [echo])):
                    with mock.patch.object(app, "_entries", []):
                        equal(refusal(work, *args, **{usual: 1, released: 1}),
                              f"{usual} and {released} are two names for one option; give only {usual}", "both names")
            contains(refusal(once.options, attempt_timeout="1h"), "attempt_timeout must be seconds")
        hillock.close()
    with Client(url := Broker(scratch / "other").url, namespace="blue") as blue, Client(url, vnet="blue") as same, Client(url) as other:
        blue.serve("here", echo)
        other.serve("there", echo, namespaces=["blue"])
        equal(sorted(one.service for one in same.directory()), ["here", "there"], "namespace and namespaces")
    equal(hillock.find("a", "b", namespace="blue")._shared.key(), hillock.find("a", "b", vnet="blue")._shared.key(), "one connection")
    contains(refusal(hillock.App, "a", namespace="blue", vnet="blue"), "two names for one option")


def an_option_of_celery_is_refused_with_its_replacement(_: pathlib.Path) -> None:
    app = hillock.App("celery", "mock://")
    contains(refusal(app.register(echo).options, countdown=3), "celery.echo: unknown option 'countdown'; use 'delay'")
    contains(refusal(app.register, flaky, time_limit=3), "unknown option 'time_limit'; use 'attempt_timeout'")
    contains(refusal(hillock.App, "celery", broker="amqp://localhost"), "unknown option 'broker'; use 'url'")


def a_map_with_a_key_runs_each_item_once(scratch: pathlib.Path) -> None:
    for url in urls(scratch):
        app, ran = hillock.App("app", url), []
        note = app.register(lambda x: ran.append(x) or x, name="note").options(key="x" * 255)
        with app:
            equal([note.map(items) for items in ([1, 2, 2], [1, 2, 2], [7])], [[1, 2, 2], [1, 2, 2], [7]], "results")
        equal(sorted(ran), [1, 2, 2, 7], "runs")
        hillock.close()


def the_items_of_a_map_have_their_own_flow_keys(scratch: pathlib.Path) -> None:
    def key_of(x: int, ctx: hillock.Context) -> str:
        return ctx.flow_key
    for url in urls(scratch):
        app = hillock.App("app", url)
        keyed = app.register(key_of, flow_key=lambda x: f"é{x // 2}")
        with app:
            equal(keyed.map(range(40)), [f"é{x // 2}" for x in range(40)], "the flow keys that the worker saw")
        hillock.close()


def limits_of_register_hold_whoever_submits(scratch: pathlib.Path) -> None:
    for url in urls(scratch):
        app, found = hillock.App("app", url, grace=0), hillock.find("app", url=url)
        app.register(hang, execution=SOON, max_attempts=1)
        app.register(echo, expires=SOON)
        once = app.register(flaky, never_again=True)
        app.register(echo, name="managed", expires=SOON, retention=5)
        early, submitted = found.echo.submit(1), time.monotonic()
        wait_until(lambda: time.monotonic() > submitted + 0.05, "it is overdue")
        with hillock.blocking.Client(url) as operator:
            operator.request("queue create", "app.managed", settings={"expires_ms": 3_600_000, "retention_ms": 60_000})
            with mock.patch.object(logging.getLogger("hillock"), "warning") as warning, app:
                equal([call.args[1:3] for call in warning.call_args_list], [("app.echo", "expires")], "the warnings")
                equal(early.result(WAIT_S), 1, "a task from before the start")
                equal(outcome(PATHS["submit"], found.hang), "TIMEOUT", "execution")
                equal(outcome(PATHS["submit"], found.flaky), "INTERNAL", "never_again")
                equal(outcome(PATHS["submit"], once.options(never_again=False)), "ok", "never_again, lifted")
            equal(operator.request("queue show", "app.managed")["queues"][0]["settings"]["expires_ms"], 3_600_000, "the operator's value")
        (later := hillock.App("app", url)).register(flaky)
        with later:
            equal(outcome(PATHS["submit"], found.flaky), "ok", "after the option was deleted from the code")
        hillock.close()


def functions_share_a_queue_and_keep_their_concurrency(scratch: pathlib.Path) -> None:
    for url in urls(scratch):
        app, alone = hillock.App("app", url, client_name="resizer"), threading.Lock()

        @app.register(queue="images", max_attempts=1)
        def negate(x: int) -> int:
            assert alone.acquire(blocking=False)
            time.sleep(0.002)
            alone.release()
            return -x
        same = app.register(echo, queue="images")
        with app, Client(url) as client:
            client.submit("other.app", queue="images")
            tasks = [f.submit(x) for x in range(1, 16) for f in (negate, same, hillock.find("app", "negate", url=url))]
            equal([task.result(WAIT_S) for task in tasks], [y for x in range(1, 16) for y in (-x, x, -x)], "results")
            equal({holder.client for holder in client.directory("app.echo")}, {"resizer"}, "the client's name")
        hillock.close()


def an_ordering_key_holds_over_the_first_connection_uploads_and_refusals(scratch: pathlib.Path) -> None:
    async def submit(url: str) -> list[int]:
        async with hillock.Client(url) as client:
            sizes = [1, 1, 2 << 20, 1, 500] + [1] * 300
            return await asyncio.gather(*(client.submit("t", bytes(size), order_key="k") for size in sizes))
    broker = Broker(scratch / "data")
    with Client(broker.url) as client:
        client.request("queue create", "t", settings={"inline_max": 100})
    ids = asyncio.run(submit(broker.url))
    equal(ids, sorted(ids), "ids")


def a_schedule_fires_in_its_zone(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    with Client(broker.url) as client:
        def add(name: str, zone: str) -> int:
            client.request("schedule add", name, spec={"cron": "0 9 * * *", "zone_name": zone, "head": {"type": "t"}})
            return client.request("schedule show", name)["specs"][0]["next_ms"] // 60000 % 1440
        equal(add("a", "Asia/Kolkata"), 3 * 60 + 30, "the minute of the day in UTC")
        with raises("NOT_FOUND", "Mars/Olympus"):
            add("b", "Mars/Olympus")
        client.request("schedule add", "c", spec={"cron": "0 9-9/2 * * fri-sun", "head": {"type": "t"}})
        equal(client.request("schedule show", "c")["specs"][0]["cron"], "0 9-9 * * fri-7",
              "a range of one value, and one that ends on Sunday")
    equal(hillock._schedules._zones.changes("Europe/Berlin", 1767225600)[:2], [(0, 3600), (1774746000, 7200)], "29 March 2026, 01:00 UTC")


def a_program_finds_hillock_up_and_reads_saved_tokens(scratch: pathlib.Path) -> None:
    clean = {name: value for name, value in os.environ.items() if not name.startswith("HILLOCK_")}
    with socket.socket() as unused, mock.patch.dict(os.environ, {**clean, "XDG_DATA_HOME": str(scratch)}, clear=True):
        unused.bind(("127.0.0.1", 0))
        Process([HILLOCK, "up", "--port", "0", "--http-port", "0", "--metrics-port", "0"])
        wait_until((scratch / "hillock/gateway.url").exists, "it is up")
        url = hillock._net._local._running()[0]
        with mock.patch.object(hillock._net._local, "DEFAULT_URL", f"tcp://127.0.0.1:{unused.getsockname()[1]}"), Client() as client:
            equal(client.submit("t"), 1, "on another port")
        added = Process([HILLOCK, "--server", url, "principal", "add", "ops", "--admin", "--with-token", "-o", "json"])
        equal(added.process.wait(WAIT_S), 0, "principal add")
        with mock.patch.object(hillock._net._local, "DEFAULT_URL", url), Client() as client:
            equal(client.submit("t"), 2, "closed, on the default port")
        with raises("PERMISSION"), Client(url) as client:
            client.submit("t")
        secret = json.loads(added.output())["secret"]
        for saved in (added.output().encode(), f"{secret}\r\n".encode("utf-16"), f'"{secret}"'.encode("utf-8-sig")):
            (scratch / "token").write_bytes(saved)
            with mock.patch.dict(os.environ, HILLOCK_TOKEN_FILE=str(scratch / "token")), Client(url) as client:
                client.submit("t")


def undocumented(name: str, function: Any, doc: str) -> list[str]:
    """A docstring of the form "As `other`" refers to the documentation of that function."""
    if not doc or re.match(r"As [`A-Z]", doc):
        return [] if doc else [name]
    options = [one for one in inspect.signature(function).parameters.values() if one.default is not one.empty and one.name[0] != "_"]
    texts = {one.name: re.search(rf"^(\w+, )*{one.name}(, \w+)*: .*(\n .*)*", doc, re.M) for one in options}
    return [f"{name}({option})" for option, text in texts.items() if not text or "default" not in text[0].lower()]


def each_public_function_documents_its_options_and_their_defaults(_: pathlib.Path) -> None:
    missing = []
    for name in hillock.__all__:
        if inspect.isfunction(thing := getattr(hillock, name)):
            missing += undocumented(name, thing, inspect.getdoc(thing) or "")
        for member, value in vars(thing).items() if inspect.isclass(thing) else ():
            if inspect.isfunction(value) and (member[0] != "_" or (member == "__init__" and name in ("App", "Client", "Error"))):
                missing += undocumented(f"{name}.{member}", value, inspect.getdoc(thing if member == "__init__" else value) or "")
    equal(missing, [], "undocumented")
    for option in "delay expires attempt_timeout heartbeat total_timeout retention timeout".split():
        contains(re.findall(rf"^ *{option}: .*", hillock.Client.submit.__doc__, re.M)[0], "seconds")


main([each_option_works_or_is_refused_alike_on_each_path, a_map_with_a_key_runs_each_item_once, the_items_of_a_map_have_their_own_flow_keys,
      limits_of_register_hold_whoever_submits, a_delay_is_rounded_up_to_milliseconds,
      functions_share_a_queue_and_keep_their_concurrency, an_ordering_key_holds_over_the_first_connection_uploads_and_refusals,
      a_schedule_fires_in_its_zone, a_program_finds_hillock_up_and_reads_saved_tokens,
      an_alias_does_what_its_released_name_does_and_both_together_are_refused, an_option_of_celery_is_refused_with_its_replacement,
      each_public_function_documents_its_options_and_their_defaults])
