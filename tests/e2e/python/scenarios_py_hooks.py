"""Hooks around a Python worker and its tasks, and the task in log records.

Usage: run.py scenarios_py_hooks BUILD_DIR [TEST...]"""

import asyncio
import contextlib
import functools
import logging

from broker import WAIT_S, contains, equal, main, wait_until
from package import hillock, raises


@contextlib.contextmanager
def mock_app():
    try:
        yield hillock.App("hooked", "mock://")
    finally:
        hillock.close()


def every_kind(app, body):
    """The same body as each kind of function."""
    async def coroutine():
        body()

    def generator():
        yield 1
        body()

    async def async_generator():
        yield 1
        body()

    def hidden(function):
        return functools.wraps(function)(lambda: function())
    kinds = {"plain": lambda: body(), "coroutine": coroutine, "generator": generator, "async_generator": async_generator,
             "hidden_coroutine": hidden(coroutine), "hidden_async_generator": hidden(async_generator)}
    return [app.register(function, name=name, max_attempts=1) for name, function in kinds.items()]


def hooks_run_once_and_in_order_around_every_kind_of_function(_):
    for asynchronous in (False, True):
        seen, fails = [], []

        def hook(name):
            def note(*arguments):
                seen.append((name, *(type(one).__name__ for one in arguments[1:])))
                equal(hillock.current_task(), arguments[0] if arguments else None, "the current task in a hook")

            async def anote(*arguments):
                await asyncio.sleep(0)
                note(*arguments)
            return anote if asynchronous else note

        def body():
            seen.append(("body", hillock.current_task().type))
            if fails:
                raise KeyError("gone")
        with mock_app() as app:
            for name in ("on_start", "on_stop", "before_task", "after_task", "on_failure"):
                getattr(app, name)(hook(name))
            functions = every_kind(app, body)
            with app:
                equal(seen, [("on_start",)], "before the first task")
                for function in functions:
                    seen.clear()
                    function.submit().result(WAIT_S)
                    equal(seen, [("before_task",), ("body", function.service), ("after_task",)], function.service)
                fails.append(True)
                for function in functions:
                    seen.clear()
                    with raises("INTERNAL", "KeyError"):
                        function.submit().result(WAIT_S)
                    equal(seen, [("before_task",), ("body", function.service), ("on_failure", "KeyError"), ("after_task",)], "a failure")
                seen.clear()
            equal(seen, [("on_stop",)], "after the last task")


@contextlib.contextmanager
def log_lines(form):
    lines, handler = [], logging.Handler()
    handler.emit = lambda record: lines.append(logging.Formatter(form).format(record))
    logging.getLogger().addHandler(handler)
    try:
        yield lines
    finally:
        logging.getLogger().removeHandler(handler)


def only_a_hook_that_runs_before_the_work_can_fail_it(_):
    with mock_app() as app, log_lines("%(message)s") as lines:
        double = app.register(lambda x: 2 * x, name="double", max_attempts=1)
        app.after_task(lambda ctx: 1 / 0)
        with app:
            equal(double.submit(2).result(WAIT_S), 4, "the result in spite of the hook")
            contains("\n".join(lines), "ZeroDivisionError")
            app.before_task(lambda ctx: {}["tenant"])
            with raises("INTERNAL", "tenant"):
                double.submit(2).result(WAIT_S)
        stopped = []
        app.on_stop(lambda: stopped.append(True))
        app.on_start(lambda: open("/nonexistent/model"))
        with contextlib.suppress(FileNotFoundError), app:
            raise AssertionError("the app has started")
        equal(stopped, [], "stop hooks of a worker that did not start")
        try:
            app.on_failure(lambda ctx: None)
        except TypeError as error:
            contains(str(error), "(ctx, error)")
        else:
            raise AssertionError("a hook with the wrong parameters was accepted")


def a_cancelled_or_postponed_task_is_no_failure(_):
    with mock_app() as app:
        seen = []
        app.on_failure(lambda ctx, error: seen.append(error))
        app.after_task(lambda ctx: seen.append("after"))

        @app.register
        async def wait():
            seen.append("begun")
            await asyncio.sleep(WAIT_S)

        @app.register
        def later():
            raise hillock.Retry(WAIT_S)
        with app:
            task = wait.submit()
            wait_until(lambda: seen, "the start")
            task.cancel()
            wait_until(lambda: "after" in seen, "the hook")
            later.submit()
            wait_until(lambda: len(seen) == 3, "the hook of the postponed task")
        equal(seen, ["begun", "after", "after"], "hooks")


def time_limits_and_inner_cancellations_are_failures(_):
    with mock_app() as app:
        seen = []
        app.on_failure(lambda ctx, error: seen.append((ctx.type, type(error).__name__)))

        @app.register(max_attempts=1, execution=0.2)
        async def slow():
            await asyncio.sleep(WAIT_S)

        @app.register(max_attempts=1)
        async def leaks():
            raise asyncio.CancelledError
        with app:
            slow.submit(), leaks.submit()
            wait_until(lambda: len(seen) == 2, "both hooks")
        equal(sorted(seen), [("hooked.leaks", "CancelledError"), ("hooked.slow", "TimeLimitExceeded")], "failures")


def log_records_name_their_task(_):
    with mock_app() as app, log_lines("%(hillock_task)s %(hillock_function)s %(hillock_attempt)s %(message)s") as lines:
        functions = every_kind(app, lambda: logging.getLogger("shop").warning("inside", extra={"task_id": "the program's own"}))
        with app:
            tasks = [function.submit() for function in functions]
            for task in tasks:
                task.result(WAIT_S)
        logging.getLogger("shop").warning("outside")
    equal(sorted(lines), sorted([f"{task.id} {task.function.service} 1 inside" for task in tasks] + ["0  0 outside"]), "the log")


main([hooks_run_once_and_in_order_around_every_kind_of_function, only_a_hook_that_runs_before_the_work_can_fail_it,
      a_cancelled_or_postponed_task_is_no_failure, time_limits_and_inner_cancellations_are_failures, log_records_name_their_task])
