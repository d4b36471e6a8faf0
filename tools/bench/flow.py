#!/usr/bin/env python3
"""Measures flow control on a broker of its own, and prints a table for rate, and one JSON line for each other result.

rate    tasks per second with 100,000 flow keys and all limits on, and its ratio to a plain queue (target: at least 0.2)
keys    the broker's CPU time per task with 100 to a million keys that all have waiting tasks (target: flat)
delay   how long a task waits behind a key that has a million waiting tasks (target: one task's time)
shares  the shares of worker time of two tenants with tasks of 2 s and 20 ms (target: 45 to 55 %)"""

import argparse
import contextlib
import json
import os
import pathlib
import shlex
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2]))
from tools.bench.medians import ratio, spread  # noqa: E402

PATIENCE_S = 900
# A kept program. It sleeps for the seconds that its arguments give the task's flow key, and logs "KEY START END".
SLEEPER = """
import json, sys, time
seconds, log = json.loads(sys.argv[1]), open(sys.argv[2], "a", buffering=1)
while line := sys.stdin.buffer.readline():
    size, about = line.split(b" ", 1)
    sys.stdin.buffer.read(int(size))
    key, start = json.loads(about)["flow_key"], time.monotonic()
    time.sleep(seconds[key])
    print(key, start, time.monotonic(), file=log)
    print("0 0", flush=True)
"""


class Broker:
    def __init__(self, build: pathlib.Path, scratch: pathlib.Path) -> None:
        self.scratch, self.url = scratch, f"unix://{scratch}/socket"
        self.command = [str(build / "hillock"), "--server", self.url]

    def call(self, *args: object, lines: str = "") -> Any:
        done = subprocess.run([*self.command, *map(str, args), "-o", "json"], input=lines, capture_output=True, text=True,
                              timeout=PATIENCE_S, check=False)
        if done.returncode != 0:
            sys.exit(f"hillock {' '.join(map(str, args))} exited with {done.returncode}:\n{done.stdout}{done.stderr}")
        return json.loads(done.stdout or "null")

    @contextlib.contextmanager
    def sleepers(self, queue: str, slots: int, seconds: dict[str, float]) -> Iterator[pathlib.Path]:
        """Runs a worker for the queue, and yields the path of its log."""
        log = self.scratch / f"{queue}.log"
        program = shlex.join([sys.executable, "-c", SLEEPER, json.dumps(seconds), str(log)])
        with running([*self.command, "work", "--queue", queue, "--keep", "--concurrency", str(slots), "--quiet", "--exec", program]):
            yield log


@contextlib.contextmanager
def running(command: list[str]) -> Iterator[None]:
    with subprocess.Popen(command, stdin=subprocess.DEVNULL) as process:
        try:
            yield
        finally:
            process.terminate()


@contextlib.contextmanager
def new_broker(options: argparse.Namespace) -> Iterator[Broker]:
    with tempfile.TemporaryDirectory(dir=options.data) as name:
        broker = Broker(options.build, pathlib.Path(name))
        with running([str(options.build / "hillockd"), "--data", f"{name}/data", "--listen", broker.url, "--log-level", "error"]):
            broker.call("--timeout", "60s", "queue", "ls")
            yield broker


def report(part: str, **figures: object) -> None:
    print(json.dumps({"part": part, **figures}), flush=True)


def rate(options: argparse.Namespace) -> None:
    """Each task has another key than the one before it. Plain and keyed runs alternate, and the medians are compared."""
    keys, count = 100_000 // options.smaller, options.count // options.smaller
    plain, keyed = [], []
    settings = "--history", os.environ["HILLOCKD_HISTORY"], "--retention", "10m", "--result-size", 16, "--no-scratch", "--yes"
    for _ in range(options.runs):
        with new_broker(options) as broker:
            plain.append(broker.call("bench", "task", *settings, "--count", count)["tasks_per_s"])
        with new_broker(options) as broker:
            keyed.append(broker.call("bench", "task", *settings, "--count", count, "--flow-keys", keys, "--limits")["tasks_per_s"])

    print(f"| Flow keys | Tasks/s | Tasks/s of a plain queue | Ratio |\n|---|---:|---:|---:|\n"
          f"| {keys:,} | {spread(keyed)} | {spread(plain)} | {ratio(keyed, plain)} |", flush=True)


def keys(options: argparse.Namespace) -> None:
    """All tasks are submitted before the first is delivered, so every key has waiting tasks."""
    count = options.count // options.smaller
    for number in (0, 100, 1000, 10_000, 100_000, 1_000_000):
        if number > count:
            break
        with new_broker(options) as broker:
            keys = ("--flow-keys", number, "--limits") if number else ()
            submit = broker.call("bench", "submit", "--no-scratch", "--count", count, *keys)
            drain = broker.call("bench", "drain", "--workers", 2)  # one worker would check the order of arrival, which turns change
        report("keys", keys=number, tasks_per_s=round(count / (submit["seconds"] + drain["seconds"])),
               broker_cpu_us_per_task=round(submit["broker_cpu_s_per_million"] + drain["broker_cpu_s_per_million"], 3))


def delay(options: argparse.Namespace) -> None:
    """One worker slot serves both keys. The waits are by the broker's clock, from submission to start. A task holds the slot for
    longer than it sleeps, so the time from one start to the next is reported too."""
    backlog, task_s = 1_000_000 // options.smaller, 0.1
    waits = []
    with new_broker(options) as broker:
        broker.call("bench", "submit", "--no-scratch", "--count", backlog, "--flow-keys", 1, "--limits")
        with broker.sleepers("bench", 1, {"key0": task_s, "other": task_s}) as log:
            for probe in range(1 + max(3, 20 // options.smaller)):
                task = broker.call("submit", "bench.v1.Task", "--queue", "bench", "--flow-key", "other", "--retention", "1h", "--wait")
                row = broker.call("task", "show", task["id"])
                waits.append(row["started_ms"] - row["submitted_ms"])
                time.sleep(task_s * (2 + probe % 7 / 7))  # to meet the running task at different points
        starts = [float(line.split()[1]) for line in log.read_text().splitlines()]
    slot_ms = [1000 * (later - earlier) for earlier, later in zip(starts, starts[1:])]
    del waits[0]  # it includes the start of the worker
    report("delay", backlog=backlog, task_ms=task_s * 1000, median_wait_ms=statistics.median(waits), max_wait_ms=max(waits),
           median_start_to_start_ms=round(statistics.median(slot_ms), 1), max_start_to_start_ms=round(max(slot_ms), 1))


def shares(options: argparse.Namespace) -> None:
    """Eight worker slots. Both tenants have waiting tasks all the time. Only the sleeps are counted, but the broker also charges the
    worker's own time for each task. If sleeping_percent is well below 100, the machine was too busy for the shares to mean much."""
    seconds, slots, window_s = {"slow": 2.0, "quick": 0.02}, 8, max(6, 60 // options.smaller)
    with new_broker(options) as broker:
        broker.call("queue", "create", "shares", "--fair", "key")
        for key, each in seconds.items():
            broker.call("submit", "shares", "--flow-key", key, "--lines", "-", lines="x\n" * int(slots * (window_s + 10) / each))
        with broker.sleepers("shares", slots, seconds) as log:
            time.sleep(window_s + 3)
        rows = [(key, float(start), float(end)) for key, start, end in map(str.split, log.read_text().splitlines())]
    first = min(start for _, start, _ in rows)
    used = {tenant: sum(max(0.0, min(end, first + window_s) - start) for key, start, end in rows if key == tenant) for tenant in seconds}
    report("shares", seconds=window_s, sleeping_percent=round(100 * sum(used.values()) / (slots * window_s), 1),
           **{f"{tenant}_percent": round(100 * used[tenant] / sum(used.values()), 1) for tenant in seconds})


def main() -> None:
    parts = {part.__name__: part for part in (rate, keys, delay, shares)}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("build", type=pathlib.Path, help="the directory with hillockd and hillock")
    parser.add_argument("--parts", nargs="+", choices=list(parts), default=list(parts), help="what to measure (default: all)")
    parser.add_argument("--data", help="a directory on the disk to measure (default: the system's temporary directory)")
    parser.add_argument("--count", type=int, default=2_000_000, help="tasks in a run of rate and keys (default: 2 million)")
    parser.add_argument("--runs", type=int, default=3, help="how often to measure the rate (default: 3)")
    parser.add_argument("--smaller", type=int, default=1, help="divide the sizes by this, to try the script (default: 1)")
    options = parser.parse_args()
    os.environ.setdefault("HILLOCKD_HISTORY", "1d")  # as `hillock up` sets it
    for name in options.parts:
        parts[name](options)


if __name__ == "__main__":
    main()
