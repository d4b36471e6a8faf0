"""When a Python worker wraps asyncio, and what steps do in a task that began before that.

Usage: run.py scenarios_py_steps_wrappers BUILD_DIR [TEST...]"""

import contextlib
import itertools
import os
import pathlib
import py_compile
import signal
import subprocess
import sys
import textwrap
from unittest import mock

import pooled
from broker import WAIT_S, Process, Skip, contains, equal, main, wait_until
from package import hillock, raises
from step_support import DAY, journal, suspended_in

remote = hillock.find("w")


@contextlib.contextmanager
def worker(in_processes=False, extra="", patience="", flags=()):
    script = [sys.executable, pooled.HERE / "wrappers_app.py"]
    with mock.patch.dict(os.environ, EXTRA=extra, PATIENCE=str(patience)):
        process = pooled.command("wrappers_app", "-p", 1, *flags) if in_processes else Process(script)
    process.wait_for("w serves ")
    yield process
    process.end(signal.SIGTERM)


@pooled.with_broker()
def only_a_program_that_can_get_a_context_has_asyncio_wrapped(_):
    for in_processes in (False, True):
        for extra in ("", "context", "raw", "hook", "import"):
            with worker(in_processes, extra):
                equal(remote.is_wrapped.submit().result(WAIT_S), bool(extra), f"with {extra!r}, in processes: {in_processes}")


@pooled.with_broker()
def a_hook_that_is_added_after_the_start_has_asyncio_wrapped(_):
    for in_processes in (False, True):
        with worker(in_processes):
            remote.adds_a_hook.submit().result(WAIT_S)
            equal(remote.is_wrapped.submit().result(WAIT_S), True, f"in processes: {in_processes}")


@pooled.with_broker()
def each_way_to_name_current_task_has_asyncio_wrapped(_):
    program = """
        import asyncio
        from hillock import App
        {first}
        app, gather = App("w"), [asyncio.gather]

        @app.register
        async def is_wrapped():
            {inside}
            return asyncio.gather not in gather
        app.run()"""
    cases = [("", "asyncio.current_task()", False), ("import hillock", "hillock.current_task()", True),
             ("from hillock import current_task as running", "running()", True), ("", "from hillock import current_task", True),
             ("import helper", "helper.context()", True), ("import compiled", "compiled.context()", True),
             ("import by_alias", "by_alias.context()", True), ("import by_star", "by_star.context()", True),
             ("", "import helper", True), ("def late(): from helper import context", "pass", True),
             ("import importlib", "importlib.import_module('helper')", True), ("import email", "from email import generator", True),
             ("class Late: load = lambda self: __import__('helper')", "pass", True), ("import loads_late", "pass", True),
             ("", "from asyncio import sleep", False)]
    helper = "def context():\n    import hillock\n    return hillock.current_task()\n"
    modules = {"helper": helper, "queues": "import hillock as hl\nfrom hillock import *\n",
               "loads_late": "import hillock\ndef load():\n    import helper\n",
               "by_alias": "from queues import hl\ndef context():\n    return hl.current_task()\n",
               "by_star": "from queues import current_task\ndef context():\n    return current_task()\n"}
    for name, source in modules.items():
        pathlib.Path(f"{name}.py").write_text(source)
    py_compile.compile("helper.py", "compiled.pyc")

    def is_wrapped(*arguments):
        process = Process([sys.executable, *arguments])
        result = remote.is_wrapped.submit().result(WAIT_S)
        process.end(signal.SIGTERM)
        return result

    for first, inside, wanted in cases:
        pathlib.Path("program.py").write_text(textwrap.dedent(program).format(first=first, inside=inside))
        equal(is_wrapped("program.py"), wanted, f"with {first!r} and {inside!r}")
    equal(is_wrapped("-c", textwrap.dedent(program).format(first="", inside="")), True, "without a source file")


@pooled.with_broker()
def the_search_for_current_task_repeats_no_warning_of_the_compiler(_):
    program = """
        from hillock import App
        app = App("w")

        @app.register
        def is_wrapped():
            return app is 1
        app.run()"""
    pathlib.Path("warns.py").write_text(textwrap.dedent(program))
    process = Process([sys.executable, "warns.py"])
    equal(remote.is_wrapped.submit().result(WAIT_S), False, "the result")
    process.end(signal.SIGTERM)
    equal(process.text.count("SyntaxWarning"), 1, process.text)


@pooled.with_broker()
def the_first_task_that_gets_its_steps_from_current_task_is_cancelled_without_a_wait(_):
    for in_processes in (False, True):
        with worker(in_processes, "import", patience=DAY), raises("CANCELLED"):
            remote.copies.submit().result(WAIT_S)
        os.remove("undone")


@pooled.with_broker()
def a_task_that_is_older_than_the_wrappers_has_its_whole_time_limit_for_an_undo(_):
    with worker(in_processes=True), raises("CANCELLED"):
        remote.copies.options(attempt_timeout=12, max_attempts=1).submit(8).result(WAIT_S)
    assert os.path.exists("undone")


@pooled.with_broker()
def a_task_that_is_older_than_the_wrappers_suspends_and_ends(_):
    for in_processes in (False, True):
        with worker(in_processes):
            suspended_in(task := remote.waits.submit(), "go")
            task.send("go", 7)
            equal((task.result(WAIT_S), remote.is_wrapped.call()), (7, True), "the result, and whether the first step has wrapped asyncio")


@pooled.with_broker()
def a_task_that_is_older_than_the_wrappers_pays_nobody_after_a_cancellation(_):
    for function, in_processes in itertools.product((remote.payout, remote.in_threads), (False, True)):
        with worker(in_processes), raises("CANCELLED"):
            function.submit().result(WAIT_S)
        assert not os.path.exists("paid"), function


@pooled.with_broker()
def a_sequential_task_that_is_older_than_the_wrappers_is_cancelled_without_a_wait(_):
    for in_processes, extra in ((False, ""), (False, "loop"), (True, "")):
        with worker(in_processes, extra, patience=DAY), raises("CANCELLED"):
            remote.sequential.submit().result(WAIT_S)


@pooled.with_broker()
def a_child_that_is_replaced_after_each_task_needs_no_replay(_):
    with worker(True, patience=0.25, flags=("--max-tasks", 1)):
        task = remote.report.submit()
        equal((task.result(WAIT_S), task.show().deliveries), (True, 1), "the result and the deliveries")


@pooled.with_broker()
def a_worker_that_runs_one_task_wraps_asyncio_for_a_replay(_):
    with worker(patience=0.25):
        task = remote.report.submit()
        wait_until(lambda: ("abort", "Scheduled") in journal(task), "the listener")

    with worker(patience=0.25):
        equal((task.result(WAIT_S), task.show().deliveries), (True, 2), "the result and the deliveries")


@pooled.with_broker()
def asyncio_ps_shows_the_coroutines_of_a_worker_without_steps(_):
    if sys.version_info < (3, 14):
        raise Skip("it needs Python 3.14")

    with worker() as process:
        task = remote.hangs.submit()
        wait_until(lambda: os.path.exists("hangs"), "the coroutine")

        def listed():
            """It reads the memory of a running process, so a single try can fail."""
            done = subprocess.run([sys.executable, "-m", "asyncio", "ps", str(process.process.pid)], capture_output=True, text=True,
                                  check=False)
            if "permi" in (done.stdout + done.stderr).lower():
                raise Skip("this process may not read the memory of another")
            return done.returncode == 0 and done.stdout
        contains(wait_until(listed, "a list of the tasks", pause_s=0.5), "fetch_prices")
        task.cancel()


main([only_a_program_that_can_get_a_context_has_asyncio_wrapped, a_task_that_is_older_than_the_wrappers_suspends_and_ends,
      a_task_that_is_older_than_the_wrappers_pays_nobody_after_a_cancellation,
      a_sequential_task_that_is_older_than_the_wrappers_is_cancelled_without_a_wait,
      a_task_that_is_older_than_the_wrappers_has_its_whole_time_limit_for_an_undo,
      a_child_that_is_replaced_after_each_task_needs_no_replay, a_worker_that_runs_one_task_wraps_asyncio_for_a_replay,
      asyncio_ps_shows_the_coroutines_of_a_worker_without_steps, each_way_to_name_current_task_has_asyncio_wrapped,
      the_first_task_that_gets_its_steps_from_current_task_is_cancelled_without_a_wait,
      a_hook_that_is_added_after_the_start_has_asyncio_wrapped, the_search_for_current_task_repeats_no_warning_of_the_compiler])
