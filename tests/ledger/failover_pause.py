#!/usr/bin/env python3
"""Measures the pause of deliveries after a failover.

Usage: failover_pause.py BUILD_DIR [ROUNDS]

Three nodes have default timeouts. Four Python workers without prefetch work off a backlog. The pause is the longest time in which none of
them starts a task. The table has its median with the lowest and highest round, and the tasks that ran twice in all rounds."""

import collections
import itertools
import pathlib
import signal
import sys
import tempfile
import time

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path += [str(ROOT / "tests/e2e"), str(ROOT)]
from broker import Process, wait_until  # noqa: E402
from cluster import Cluster  # noqa: E402
from package import program  # noqa: E402
from tools.bench.medians import spread  # noqa: E402

WORKERS, BACKLOG, PAUSE_S = 4, 20_000, 1.5
CASES = ("leader killed", "leader and one worker killed", "leader paused")
WORKER = """
import asyncio, os, time, hillock
journal = os.open({journal!r}, os.O_WRONLY | os.O_APPEND)

async def run(job):
    os.write(journal, f"{{time.monotonic()}} {{job.task}}\\n".encode())
    await asyncio.sleep(0.02)

async def main():
    await hillock.Client().serve("pause.Task", run, concurrency=1, prefetch=0)
    await asyncio.Event().wait()

asyncio.run(main())
"""


def read_starts(journal: pathlib.Path) -> list[tuple[float, int]]:
    return sorted((float(moment), int(task)) for moment, task in map(str.split, journal.read_text().split("\n")[:-1]))


def fail_over(nodes: Cluster, workers: list[Process], case: str) -> None:
    leader = nodes.whole()
    if case == "leader paused":
        nodes.nodes[leader].process.send_signal(signal.SIGSTOP)
        time.sleep(PAUSE_S)
        nodes.nodes[leader].process.send_signal(signal.SIGCONT)
        return

    nodes.end(leader)
    if "worker" in case:
        workers.pop().end(signal.SIGKILL)


def measure(scratch: pathlib.Path, case: str) -> tuple[float, int]:
    """Returns the pause in seconds, and the number of tasks that ran twice."""
    nodes, journal = Cluster(scratch, queue_retention="0", queue_max_attempts="0"), scratch / "journal"
    nodes.start().whole()
    nodes.fill("pause.Task", BACKLOG)
    journal.touch()
    workers = [program(nodes.urls(), WORKER.format(journal=str(journal))) for _ in range(WORKERS)]
    wait_until(lambda: len(nodes.ask("worker", "ls")) == WORKERS, "all workers are there", pause_s=0.2)

    began = time.monotonic()
    fail_over(nodes, workers, case)
    failed = time.monotonic()
    wait_until(lambda: sum(moment > failed for moment, _ in read_starts(journal)) > 50, "the deliveries go on", pause_s=0.2)

    for worker in workers:
        worker.end(signal.SIGKILL)
    nodes.end("".join(nodes.nodes))
    starts = read_starts(journal)
    pause = max(later - earlier for (earlier, _), (later, _) in itertools.pairwise(starts) if later > began)
    return pause, sum(count > 1 for count in collections.Counter(task for _, task in starts).values())


def main() -> None:
    rounds = int(sys.argv[2]) if len(sys.argv) > 2 else 5
    print("| Failure | Pause, s | Tasks that ran twice, in all rounds |\n|---|---:|---:|")

    for case in CASES:
        results = []
        for _ in range(rounds):
            with tempfile.TemporaryDirectory(prefix="hillock_pause_") as folder:
                results.append(measure(pathlib.Path(folder), case))

        pauses, repeats = zip(*results)
        print(f"| {case} | {spread(pauses)} | {sum(repeats)} |", flush=True)


main()
