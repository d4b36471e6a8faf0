#!/usr/bin/env python3
"""Compares Celery on Hillock with Celery on Valkey or Redis. Both sync each write, and both are the broker and the result backend.

Needs valkey-server or redis-server, and the Python packages celery and redis."""

import argparse
import contextlib
import importlib
import os
import pathlib
import shutil
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "clientlib/python"))
celery, _ = map(importlib.import_module, ("celery", "hillock.celery"))
WAIT_S = 300


def echo(value: object) -> object:
    return value


def report(task: Any, count: int) -> None:
    for step in range(count):
        task.update_state(state="PROGRESS", meta={"step": step})


def make_app(url: str) -> Any:
    app = celery.Celery("bench", broker=url, backend=url)
    app.task(name="echo", shared=False)(echo)
    app.task(name="report", shared=False, bind=True)(report)
    return app


def chord(app: Any, count: int) -> None:
    parts = [app.tasks["echo"].s(number) for number in range(count)]
    assert celery.chord(parts, app=app)(app.tasks["echo"].s()).get(WAIT_S) == list(range(count))


def updates(app: Any, count: int) -> None:
    app.tasks["report"].delay(count).get(WAIT_S)


@contextlib.contextmanager
def running(*command: object, **environment: str) -> Iterator[None]:
    with subprocess.Popen(list(map(str, command)), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL,
                          env=os.environ | environment) as process:
        try:
            yield
        finally:
            process.terminate()


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return int(listener.getsockname()[1])


def seconds(work: Callable[[Any, int], None], app: Any, count: int) -> float:
    app.set_current()
    began = time.perf_counter()
    work(app, count)
    return time.perf_counter() - began


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("build", type=pathlib.Path, help="the build directory")
    parser.add_argument("--count", type=int, default=1000, help="parts of the chord, and calls of update_state (default: %(default)s)")
    parser.add_argument("--runs", type=int, default=5, help="the median of so many runs is printed (default: %(default)s)")
    parser.add_argument("--data", default="/var/tmp", help="where both servers keep their data (default: %(default)s)")
    options, ours, theirs = parser.parse_args(), free_port(), free_port()
    with contextlib.ExitStack() as stack:
        folder = stack.enter_context(tempfile.TemporaryDirectory(dir=options.data))
        stack.enter_context(running(options.build / "hillockd", "--data", f"{folder}/hillock", "--listen", f"tcp://127.0.0.1:{ours}"))
        stack.enter_context(running(shutil.which("valkey-server") or "redis-server", "--bind", "127.0.0.1", "--port", theirs,
                                    "--dir", folder, "--save", "", "--appendonly", "yes", "--appendfsync", "always"))
        time.sleep(1)
        urls = f"hillock://127.0.0.1:{ours}", f"redis://127.0.0.1:{theirs}"
        for url in urls:
            stack.enter_context(running(sys.executable, __file__, BENCH_WORKER_URL=url, C_FORCE_ROOT="1"))
        apps = list(map(make_app, urls))
        print(f"Celery {celery.__version__}\n| {options.count} of | Hillock, s | Valkey, s | Ratio |\n|---|---:|---:|---:|")
        for name, work in ("Parts of a chord", chord), ("Calls of `update_state`", updates):
            for app in apps:
                seconds(work, app, 10)
            times = [[seconds(work, app, options.count) for app in apps] for _ in range(options.runs)]
            hillock, valkey = (statistics.median(run[side] for run in times) for side in (0, 1))
            print(f"| {name} | {hillock:.2f} | {valkey:.2f} | {hillock / valkey:.2f} |", flush=True)


if url := os.environ.get("BENCH_WORKER_URL"):
    make_app(url).worker_main(["worker", "--concurrency=2", "--without-mingle", "--without-gossip", "--without-heartbeat"])
else:
    main()
    os._exit(0)  # the finalizers of Celery's results would try to reach Valkey for minutes
