#!/usr/bin/env python3
"""python_instructions.py BUILD_DIR [PACKAGE_DIR [PART...]]: the instructions that the Python package spends on one task at a time.

PACKAGE_DIR contains the folder `hillock` (default: this tree's). Give that of a release to compare with it.
PART is producer, run or command (default: all). The last two are the worker, with `app.run()` and with `python -m hillock worker`.
The function is empty, and its arguments are 120 bytes of JSON. The counts cover all threads and processes after a warm-up.
Each figure is the median of ROUNDS (1) rounds in the same processes. Needs valgrind."""

import asyncio
import contextlib
import importlib
import itertools
import os
import pathlib
import re
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from typing import Any

HERE = pathlib.Path(__file__).resolve()
sys.path.append(str(HERE.parents[2]))
from tools.bench.medians import spread  # noqa: E402

ROUNDS = int(os.environ.get("ROUNDS", 1))
COUNT, WARM_UP, BATCH = 100, 80, 1000
TEXT = "x" * 100
SLOWDOWN = 100  # of a program under callgrind
# The worker decides by these times whether a task is quick, so they must grow with the slowdown.
TIMES = {"_worker._entry": ("QUICK", "EXTRA_CHECK"), "_worker._threads": ("TICK",), "_processes._child": ("SETTLE",)}


def mark(*_: object) -> None:
    """Makes callgrind write the counts since the last mark."""
    os.getloadavg()


def make_app() -> tuple[Any, Any]:
    app = importlib.import_module("hillock").App("bench")

    def nothing(number: int, text: str) -> None:
        pass
    return app, app.register(nothing)


def ways_to_submit(function: Any) -> dict[str, Callable[[range], object]]:
    async def asubmit(numbers: range) -> None:
        for number in numbers:
            await function.asubmit(number, TEXT)

    def each(one: Callable[[int], object]) -> Callable[[range], object]:
        return lambda numbers: sum(one(number) is None for number in numbers)
    loop = asyncio.new_event_loop()
    return {"submit": each(lambda number: function.submit(number, TEXT)),
            "asubmit": lambda numbers: loop.run_until_complete(asubmit(numbers)),
            "options(key=...).submit": each(lambda number: function.options(key=f"order-{number}").submit(number, TEXT)),
            "submit().result()": each(lambda number: function.submit(number, TEXT).result()),
            "a task of map": lambda numbers: function.map(numbers, [TEXT] * len(numbers))}


def produce() -> None:
    for name, way in ways_to_submit(make_app()[1]).items():
        count = BATCH if "map" in name else COUNT
        way(range(1000, 1020))
        mark()
        for first in range(2000, 2000 + ROUNDS * count, count):
            way(range(first, first + count))
            mark()
        print(count, name)


def dumps(folder: pathlib.Path, number: int) -> list[int]:
    """The instructions of each process between two marks."""
    totals = (re.search(r"^totals: (\d+)\n", path.read_text(), re.M) for path in folder.glob(f"counts.*.{number}"))
    return [int(total[1]) for total in totals if total]


def callgrind(folder: pathlib.Path) -> list[str]:
    folder.mkdir()
    return ["valgrind", "-q", "--tool=callgrind", "--trace-children=yes", "--dump-before=getloadavg",
            f"--callgrind-out-file={folder}/counts.%p"]


@contextlib.contextmanager
def running(*command: str, **how: Any) -> Iterator["subprocess.Popen[str]"]:
    with subprocess.Popen(command, text=True, **how) as process:
        try:
            yield process
        finally:
            process.terminate()


def count_producer(folder: pathlib.Path) -> None:
    with running(sys.executable, str(HERE), "--run", stderr=subprocess.DEVNULL):
        lines = subprocess.check_output([*callgrind(folder), sys.executable, str(HERE), "--produce"], text=True).splitlines()

    marks = itertools.count(1)
    for line in lines:
        count, name = line.split(" ", 1)
        next(marks)  # the warm-up
        print(f"| {name} | {spread(sum(dumps(folder, next(marks))) / int(count) for _ in range(ROUNDS))} |", flush=True)


def count_worker(folder: pathlib.Path, name: str, *arguments: str) -> None:
    function, marks = make_app()[1], itertools.count(1)

    def one_by_one(count: int) -> None:
        for number in range(count):
            function.submit(1000 + number, TEXT).result(300)

    def mapped(count: int) -> None:
        function.map(range(count), [TEXT] * count)

    def per_task(run: Callable[[int], None], count: int) -> float:
        run(count)

        number = next(marks)
        pids = [int(path.name.partition(".")[2]) for path in folder.glob("ready.*")]
        for pid in pids:
            os.kill(pid, signal.SIGUSR1)
        while len(totals := dumps(folder, number)) < len(pids):
            time.sleep(0.05)
        return sum(totals) / count

    with running(*callgrind(folder), sys.executable, *arguments, env={**os.environ, "BENCH_FOLDER": str(folder)}):
        per_task(one_by_one, WARM_UP)
        print(f"| running a task, {name} | {spread(per_task(one_by_one, COUNT) for _ in range(ROUNDS))} |", flush=True)

        per_task(mapped, BATCH)  # the prefetch grows
        print(f"| running a task of map, {name} | {spread(per_task(mapped, BATCH) for _ in range(ROUNDS))} |", flush=True)


def prepare_counted_worker(folder: pathlib.Path) -> None:
    for name, times in TIMES.items():
        module = importlib.import_module(f"hillock.{name}")
        vars(module).update({one: getattr(module, one) * SLOWDOWN for one in times})
    signal.signal(signal.SIGUSR1, mark)
    (folder / f"ready.{os.getpid()}").touch()


def main(build: str, package: str = str(HERE.parents[2] / "clientlib/python"), *parts: str) -> None:
    sys.path.insert(0, package)
    with tempfile.TemporaryDirectory() as scratch:
        folder, url = pathlib.Path(scratch), f"unix://{scratch}/socket"
        os.environ.update(PYTHONPATH=os.pathsep.join([package, str(HERE.parent)]), HILLOCK_URL=url, PYTHONHASHSEED="0")
        counts: dict[str, Callable[[pathlib.Path], None]] = {
            "producer": count_producer,
            "run": lambda path: count_worker(path, "app.run()", str(HERE), "--run"),
            "command": lambda path: count_worker(path, "python -m hillock worker", "-m", "hillock", "worker", f"{HERE.stem}:app", "-p1")}
        if not counts.keys() >= set(parts):
            sys.exit(__doc__)

        print("| | Instructions |\n|---|---:|")
        with running(f"{build}/hillockd", "--data", f"{scratch}/data", "--listen", url, stderr=subprocess.DEVNULL):
            for part in parts or counts:
                counts[part](folder / part)
            importlib.import_module("hillock").close()


if "BENCH_FOLDER" in os.environ:
    prepare_counted_worker(pathlib.Path(os.environ["BENCH_FOLDER"]))

if __name__ != "__main__":  # the worker command imports this file
    app = make_app()[0]
elif sys.argv[1:] == ["--run"]:
    make_app()[0].run()
elif sys.argv[1:] == ["--produce"]:
    produce()
elif sys.argv[1:]:
    main(*sys.argv[1:])
else:
    sys.exit(__doc__)
