"""The hook that runs once for a whole worker, and the manual's recipe for Prometheus.

Usage: run.py scenarios_py_worker_start BUILD_DIR [TEST...]"""

import os
import pathlib
import re
import signal
import socket
import sys
import urllib.request
from unittest import mock

import pooled
from broker import WAIT_S, Process, contains, equal, main, wait_until
from package import ROOT, hillock, python_with

MODULE = """
import os, time
import hillock

app = hillock.App("once", grace=1)

def note(name):
    with open("notes", "a") as file:
        print(name, os.getpid(), file=file)

@app.on_start
def each():
    note("each")

@app.on_stop
def stop():
    note("stop")

@app.on_worker_start
def first():
    note("first")
    while os.path.exists("hold"):
        time.sleep(0.01)
    if os.path.exists("fail"):
        raise OSError("the port is taken")
    open("finished", "w").close()

@app.on_worker_start
async def second():
    note("second")

@app.register
def pid():
    return os.getpid()

app.run()
"""
remote = hillock.find("once")


def start(*options):
    """With options, it is the worker command."""
    pathlib.Path("once.py").write_text(MODULE)
    pathlib.Path("notes").write_text("")
    return pooled.command("once", *options) if options else Process([sys.executable, "once.py"])


def notes():
    return [(name, int(pid)) for name, pid in map(str.split, pathlib.Path("notes").read_text().splitlines())]


def names():
    return [name for name, _ in notes()]


@pooled.with_broker()
def it_runs_once_in_the_supervisor_however_many_children_start(_):
    worker = start("--processes", 2, "--max-tasks", 1)
    worker.wait_for("once serves ")
    children = {remote.pid.submit().result(WAIT_S) for _ in range(3)}

    equal(len(children), 3, "the children that have run a task")
    equal(notes()[:2], [("first", worker.process.pid), ("second", worker.process.pid)], "the first notes")
    equal({name for name, pid in notes()[2:] if pid != worker.process.pid} - {"stop"}, {"each"}, "the hooks of the children")
    equal(names().count("first"), 1, "the runs")


@pooled.with_broker()
def it_runs_first_in_a_worker_of_one_process(_):
    worker = start()
    worker.wait_for("once serves ")
    equal(notes(), [(name, worker.process.pid) for name in ("first", "second", "each")], "the notes")


@pooled.with_broker()
def it_runs_again_after_a_reload(_):
    start("--processes", 1, "--reload").wait_for("once serves ")
    pathlib.Path("once.py").write_text(f"{MODULE}\n# changed\n")
    wait_until(lambda: names().count("each") == 2, "the second start")
    equal(names(), ["first", "second", "each", "stop", "first", "second", "each"], "the hooks")


@pooled.with_broker()
def an_error_in_it_ends_the_worker_before_any_other_hook(_):
    pathlib.Path("fail").touch()
    for options in ((), ("--processes", 1)):
        worker = start(*options)
        worker.wait_for("OSError: the port is taken")
        equal((worker.process.wait(WAIT_S), names()), (1, ["first"]), f"the exit status and the hooks with {options}")


@pooled.with_broker()
def sigterm_lets_it_finish_and_starts_no_child(_):
    for options in ((), ("--processes", 1)):
        pathlib.Path("hold").touch()
        worker = start(*options)
        wait_until(notes, "the hook")
        worker.process.terminate()
        wait_until(lambda worker=worker: not worker.catches(signal.SIGTERM), "the worker has handled the signal")

        os.remove("hold")
        equal((worker.process.wait(WAIT_S), "finished" in os.listdir()), (0, True), f"the exit status and the hook's end with {options}")
        assert not options or "each" not in names(), names()
        os.remove("finished")


@pooled.with_broker()
def the_recipe_for_prometheus_counts_the_tasks_of_all_children(_):
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    page = (ROOT / "docs/guides/python/hooks.md").read_text()
    recipe = re.search(r'```python title="metered.py"\n(.*?)```', page, re.DOTALL)[1]
    pathlib.Path("metered.py").write_text(recipe.replace("9100", str(port)))

    os.mkdir("metrics")
    with mock.patch.dict(os.environ, PROMETHEUS_MULTIPROC_DIR="metrics"):
        worker = pooled.command("metered:app", "--processes", 2, "--max-tasks", 2, python=python_with("prometheus_client"))
    worker.wait_for("shop serves ")
    pooled.results([hillock.find("shop", "ship").submit(order) for order in range(5)])

    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://127.0.0.1:{port}/metrics", timeout=WAIT_S) as answer:
        contains(answer.read().decode(), 'shop_attempts_total{function="shop.ship"} 5.0')


main([it_runs_once_in_the_supervisor_however_many_children_start, it_runs_first_in_a_worker_of_one_process, it_runs_again_after_a_reload,
      an_error_in_it_ends_the_worker_before_any_other_hook, sigterm_lets_it_finish_and_starts_no_child,
      the_recipe_for_prometheus_counts_the_tasks_of_all_children])
