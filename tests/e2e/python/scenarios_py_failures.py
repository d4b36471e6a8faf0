"""Failures of Python functions: what is logged, what the broker keeps, what the caller gets, and what is retried.

Usage: run.py scenarios_py_failures BUILD_DIR [TEST...]"""

import asyncio
import collections
import concurrent.futures
import contextlib
import functools
import importlib
import itertools
import logging.handlers
import os
import pathlib
import pickle
import sys
import threading
import time
import traceback
from collections.abc import Callable, Iterator
from typing import Any
from unittest import mock

from broker import WAIT_S, Broker, contains, equal, main, skip_part, wait_until
from package import hillock, program, raises

find, Context = hillock.find, hillock.Context
failure_of = importlib.import_module("hillock._failure").failure_of


@contextlib.contextmanager
def logged() -> Iterator[list[logging.LogRecord]]:
    handler = logging.handlers.BufferingHandler(10_000)
    logging.getLogger("hillock").addHandler(handler)
    try:
        yield handler.buffer
    finally:
        logging.getLogger("hillock").removeHandler(handler)
        hillock.close()


def start_broker(scratch: pathlib.Path) -> Broker:
    broker = Broker(scratch / "data", queue_backoff_min="1ms", queue_backoff_max="2ms", heartbeat="10s")
    os.environ["HILLOCK_URL"] = broker.url
    return broker


def both(test: Callable[[Any, list[logging.LogRecord]], None]) -> Callable[[pathlib.Path], None]:
    @functools.wraps(test)
    def run(scratch: pathlib.Path) -> None:
        for os.environ["HILLOCK_URL"] in (start_broker(scratch).url, "mock://"):
            with logged() as records:
                test(hillock.App("app", grace=1), records)
    return run


def error_of(wait: Callable[..., object], *args: object) -> Any:
    try:
        wait(*args)
    except hillock.Error as error:
        return error
    raise AssertionError("no error was raised")


def ending(task: Any) -> Any:
    return error_of(task.result, WAIT_S)


def lines_about(task: Any, records: list[logging.LogRecord]) -> list[str]:
    return [record.getMessage().splitlines()[0] for record in records if f"task {task.id} " in record.getMessage()]


class Unprintable(Exception):
    def __str__(self) -> str:
        raise SystemExit

    __repr__ = __str__


class Hostile(Exception):
    def __getattribute__(self, name: str) -> Any:
        if name in ("__cause__", "__notes__", "args"):
            raise RecursionError
        return super().__getattribute__(name)


class Falsy(Exception):
    def __len__(self) -> int:
        return 0


class Declined(hillock.Permanent):
    def __init__(self, card: str) -> None:
        self.card = card


def ping(depth: int) -> None:
    pong(depth - 1) if depth else innermost()


def pong(depth: int) -> None:
    ping(depth)


def innermost() -> None:
    raise KeyError("id")


def wrapped(times: int) -> None:
    try:
        wrapped(times - 1) if times else ping(200)
    except Exception as error:
        raise ValueError(f"level {times} " + "\u00e9" * 3000) from error


ODD: dict[str, Callable[[], object]] = {
    "Unprintable": Unprintable, "Hostile": Hostile, "Falsy": Falsy, "Declined": lambda: Declined("1234"), "SystemExit": SystemExit,
    "BaseException": BaseException, "GeneratorExit": GeneratorExit, "CancelledError": asyncio.CancelledError,
    "OSError": lambda: OSError("\udc80\0\n" * 1_000_000), "RecursionError": lambda: ping(-1),
    "Transient": lambda: hillock.Transient({"no": "text"}, retry_after=float("nan"), app_code="x")}
if sys.version_info >= (3, 11):
    ODD["ExceptionGroup"] = lambda: ExceptionGroup("many", [Unprintable()] + [KeyError(n) for n in range(1000)])  # noqa: F821
else:
    skip_part("exception_groups", "they need Python 3.11")


@both
def any_exception_ends_its_task_and_is_logged_once(app: Any, records: list[logging.LogRecord]) -> None:
    def plain(name: str) -> None:
        raise ODD[name]()

    async def awaited(name: str) -> None:
        plain(name)
    functions = [app.register(function, max_attempts=1) for function in (plain, awaited)]
    with app:
        for function, name in itertools.product(functions, ODD):
            error = ending(task := function.submit(name))
            equal((error.name, error.state), ({"Declined": "PERMANENT", "Transient": "TRANSIENT"}.get(name, "INTERNAL"), "dead"), name)
            contains(error.exception_class + error.text, name)
            equal([line.partition(" failed")[0] for line in lines_about(task, records)],
                  [f"task {task.id} ({function.service}), attempt 1,"], name)


def a_report_keeps_the_innermost_frames_and_the_root_cause(_: pathlib.Path) -> None:
    for times in (0, 1, 3, 30):
        try:
            wrapped(times)
        except ValueError as error:
            failure = pickle.loads(pickle.dumps(failure_of(error)))
        assert len(failure.message()) <= 4096, len(failure.message())
        for words in (f"ValueError: level {times}", "in wrapped", "in innermost", "KeyError: 'id'", "outer frames left out"):
            contains(failure.message().decode(), words)


def the_traceback_reaches_the_caller_and_the_command_but_no_list(scratch: pathlib.Path) -> None:
    broker, app = start_broker(scratch), hillock.App("app")
    deep = app.register(ping, max_attempts=2)

    @app.register
    def refuse(text: str) -> None:
        raise hillock.Permanent(text)
    with logged(), app:
        task = deep.submit(100)
        for error, text in (ending(task), f"task {task.id} is a dead letter: KeyError: 'id'"), (error_of(deep.call, 100), "KeyError: 'id'"):
            equal((error.text, error.exception_class), (text, "KeyError"), "the message alone")
            contains(error.traceback, "in innermost")
            contains("".join(traceback.format_exception(type(error), error, None)), "in innermost")
        for command in ("task", "dlq"):
            contains(broker.run(command, "show", task.id), '\n      raise KeyError("id")\n')
        shown = broker.ask("task", "show", task.id)
        equal((shown["reason"], shown["exception"], shown["traceback"][-1]), ("KeyError: 'id'", "KeyError", "KeyError: 'id'"), "as JSON")
        equal([attempt["text"] for attempt in shown["attempts"]], ["KeyError: 'id'"] * 2, "its attempts")
        for command in (["dlq", "ls"], ["dlq", "ls", "--counts"], ["task", "why", task.id]):
            equal([line.endswith("KeyError: 'id'") for line in broker.run(*command).splitlines()[1:]], [True], str(command))
        with mock.patch("hillock._net._link.FEATURES", 15), hillock.blocking.Client() as released:
            for error in error_of(released.result, task.id), error_of(released.call, deep.service, b'{"depth": 1}'):
                equal((error.text.endswith("KeyError: 'id'"), error.traceback), (True, ""), "for a client that has not asked")
        equal(error_of(refuse.call, long := "x" * 4000).text, long, "the text of a deliberate error")
        for size in range(70, 125, 3):  # the broker shortens the text of an attempt, here within the separator
            ending(task := refuse.submit("x" * size))
            equal(broker.ask("task", "show", task.id)["attempts"][0]["text"].strip("x\u2026"), "", "a shortened attempt")


@both
def a_task_that_does_not_fit_is_a_dead_letter(app: Any, records: list[logging.LogRecord]) -> None:
    @app.register
    def mail(to: str) -> object:
        if to == "nobody":
            raise hillock.InvalidInput("no such user")
        return object()
    remote = find("app", "mail")
    with app:
        for task in (remote.submit("a", language="de"), remote.submit(7), find("app", "mail", codec=hillock.PICKLE).submit("a"),
                     remote.submit("its result")):
            equal((type(ending(task)), task.state), (hillock.InvalidInput, "dead"), "how it has ended")
            equal(["dead letter" in line for line in lines_about(task, records)], [True], "the log")
        error = ending(task := remote.submit("nobody"))
        equal((type(error), error.state, len(lines_about(task, records))), (hillock.InvalidInput, "failed", 1), "raised on purpose")


@both
def an_inner_error_is_not_the_outer_one(app: Any, records: list[logging.LogRecord]) -> None:
    @app.register
    def refuse() -> None:
        raise hillock.Permanent("never", app_code=42)

    def cancelled() -> None:
        (task := find("app", "absent").submit()).cancel()
        task.result()
    inner = {"NotDelivered": find("app", "absent").call, "Timeout": lambda: find("app", "absent").submit().result(0),
             "InvalidInput": lambda: find("app", "refuse").submit(object()), "Permanent": lambda: refuse.submit().result(),
             "Cancelled": cancelled}

    @app.register(max_attempts=2)
    def outer(name: str, translate: bool = False) -> None:
        try:
            inner[name]()
        except hillock.Error as error:
            if translate:
                raise hillock.Permanent("given up") from error
            raise

    @app.register(max_attempts=2)
    async def awaiting(name: str) -> None:
        await asyncio.gather(find("app", "absent" if name == "NotDelivered" else "refuse").acall())

    @app.register
    def through_a_future() -> None:
        (future := concurrent.futures.Future()).set_exception(hillock.Permanent("its own"))
        future.result()
    with app:
        with raises("PERMANENT", "its own"):
            through_a_future.call()
        for function, name in [*((outer, name) for name in inner), (awaiting, "NotDelivered"), (awaiting, "Permanent")]:
            lasting = name in ("Permanent", "InvalidInput")
            for error in error_of(function.call, name), ending(task := function.submit(name)):
                equal((error.name, error.exception_class), ("DEPENDENCY" if lasting else "INTERNAL", f"hillock.errors.{name}"), name)
                if name == "Permanent":
                    equal((error.app_code, "never" in error.text), (42, True), "the inner code and text")
            equal(sum(function.service in line for line in lines_about(task, records)), 1 if lasting else 2, "its attempts")
        with raises("PERMANENT", "given up"):
            outer.submit("NotDelivered", True).result(WAIT_S)


@both
def a_task_can_be_looked_at_without_waiting(app: Any, _: object) -> None:
    go = threading.Event()

    @app.register(max_attempts=1)
    def work(size: int) -> str:
        go.wait(WAIT_S)
        if size < 0:
            raise hillock.Timeout("too slow")
        return "x" * size
    task, later = work.submit(200_000), work.options(delay=600).submit(1)
    wait_until(lambda: task.state == "ready", "the task to be ready")
    equal((later.state, task.ready(), type(error_of(task.result, 0))), ("scheduled", False, hillock.Timeout), "before a worker")
    with app:
        wait_until(lambda: task.state == "started", "the task to start")
        go.set()
        wait_until(task.ready, "the task to end")
        equal((len(task.result(0)), len(asyncio.run(task.aresult(0.001)))), (200_000, 200_000), "the result")
        equal((asyncio.run(task.astate()), asyncio.run(task.aready())), ("done", True), "with asyncio")
        wait_until((late := work.submit(-1)).ready, "the task to fail")
        equal(type(error := error_of(late.result, 0)), hillock.TimeLimitExceeded, "it has ended")
        equal((isinstance(error, hillock.Timeout), error.name, error.task), (True, "TIMEOUT", late.id), "what it is")
        with raises("NOT_FOUND"):
            work.task(10**9).ready()


@both
def the_worker_enforces_the_policy_of_its_function(app: Any, _: object) -> None:
    runs: dict[int, list[float]] = collections.defaultdict(list)
    errors = {"os": ConnectionError, "key": KeyError, "file": FileNotFoundError, "transient": hillock.Transient}

    def work(ctx: Context, how: str, put_back: int = 0) -> None:
        runs[ctx.task].append(time.monotonic())
        if len(runs[ctx.task]) % 2 and len(runs[ctx.task]) < 2 * put_back:
            raise hillock.Retry(0.002)
        raise errors[how]()
    app.register(work, name="once", max_attempts=1)
    app.register(work, name="picky", max_attempts=3, retry_on=OSError, no_retry_on=FileNotFoundError)
    app.register(work, name="stubborn", max_attempts=8, backoff=0)  # its queue allows 5
    app.register(work, name="patient", backoff=0.02, backoff_max=0.05, jitter=False)
    remote = find("app")
    with app:
        tasks = [(remote.once.submit("os"), 1), (remote.once.submit("os", 1), 2), (remote.once.options(max_attempts=4).submit("os"), 4),
                 (remote.picky.submit("os"), 3), (remote.picky.submit("key"), 1), (remote.picky.submit("file"), 1),
                 (remote.picky.submit("transient"), 3), (remote.picky.submit("os", 3), 6), (remote.stubborn.submit("os"), 8),
                 (remote.stubborn.submit("os", 8), 16), (patient := remote.patient.submit("os", 0), 5)]
        equal([(ending(task).state, len(runs[task.id])) for task, _ in tasks], [("dead", count) for _, count in tasks], "runs")
        for earlier, later, pause in zip(runs[patient.id], runs[patient.id][1:], (0.02, 0.04, 0.05, 0.05)):
            assert later - earlier > pause - 0.005, f"a pause of {later - earlier} s instead of {pause} s"
        with raises("TRANSIENT", "try again"):
            remote.once.call("os", 1)


def a_crash_uses_an_attempt_of_the_policy_and_a_redrive_starts_again(scratch: pathlib.Path) -> None:
    broker, app, runs = start_broker(scratch), hillock.App("app"), []
    source = "import hillock, os; app = hillock.App('app'); app.register(lambda: os._exit(1), name='work', max_attempts=1); app.run()"

    @app.register(max_attempts=1)
    def work() -> None:
        runs.append(1)
    with logged():
        task = find("app", "work").submit()
        equal(program(broker.url, source).end(), 1, "the exit status of the first worker")
        with app:
            contains(ending(task).text, "no attempts are left")
            equal(runs, [], "runs after the crash")
            broker.run("task", "retry", task.id)
            equal((task.result(WAIT_S), runs), (None, [1]), "after a retry by hand")


def a_time_limit_is_logged_and_uses_an_attempt_of_the_policy(scratch: pathlib.Path) -> None:
    start_broker(scratch)
    app, runs = hillock.App("app"), []

    @app.register(max_attempts=2)
    async def nap() -> None:
        runs.append(1)
        await asyncio.sleep(600)
    with logged() as records, app:
        error = ending(task := find("app", "nap").options(execution=0.1).submit())
        equal((type(error), len(runs)), (hillock.TimeLimitExceeded, 2), "how it has ended")
        equal(["TIMEOUT" in line for line in lines_about(task, records)[:2]], [True, True], "the log")


def a_worker_that_may_not_see_its_tasks_counts_deliveries(scratch: pathlib.Path) -> None:
    broker, runs = start_broker(scratch), []
    admin = broker.ask("principal", "add", "ops", "--admin", "--with-token")["secret"]
    with mock.patch.dict(os.environ, HILLOCK_TOKEN=admin), logged() as records:
        token = broker.ask("principal", "add", "worker", "--with-token")["secret"]
        broker.run("acl", "add", "deny", "worker", "see", "*")
        app = hillock.App("app", token=token)

        @app.register(max_attempts=2)
        def work() -> None:
            runs.append(1)
            raise hillock.Retry(0) if len(runs) < 4 else OSError()
        with app:
            equal((ending(find("app", "work").submit()).state, len(runs)), ("dead", 5), "three put-backs and two attempts")
        equal(sum("counts deliveries" in record.getMessage() for record in records), 1, "warnings")


def a_wrong_policy_is_refused(_: pathlib.Path) -> None:
    for options in ({"retry_on": "OSError"}, {"no_retry_on": [int]}, {"backoff": -1}, {"backoff": "1s"}, {"backoff_max": 5},
                    {"backoff": 9, "backoff_max": 5}, {"max_attempts": -1}):
        try:
            hillock.App("app").register(innermost, **options)
        except (TypeError, ValueError) as error:
            contains(str(error), [*options][-1])
        else:
            raise AssertionError(f"{options} was accepted")


if __name__ == "__main__":
    main([any_exception_ends_its_task_and_is_logged_once, a_report_keeps_the_innermost_frames_and_the_root_cause,
          the_traceback_reaches_the_caller_and_the_command_but_no_list, a_task_that_does_not_fit_is_a_dead_letter,
          an_inner_error_is_not_the_outer_one, a_task_can_be_looked_at_without_waiting, the_worker_enforces_the_policy_of_its_function,
          a_crash_uses_an_attempt_of_the_policy_and_a_redrive_starts_again, a_time_limit_is_logged_and_uses_an_attempt_of_the_policy,
          a_worker_that_may_not_see_its_tasks_counts_deliveries, a_wrong_policy_is_refused])
