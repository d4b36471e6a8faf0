#!/usr/bin/env python3
"""What a task costs the broker, as tables of medians. Results have 16 B, and are kept for 10 minutes unless a row says otherwise.

kept     CPU time for a pipelined task while a million results are kept, against a broker that keeps none; memory for each result
syncs    disk syncs for each task at 500 tasks a second, when nobody waits for a result
workers  CPU time and TCP segments for each task with 100 producers and up to 10,000 workers, without connecting, for the
         default selection (credit) and for recent

The data is below TMPDIR. Segments are counted for the whole network namespace, so it must be otherwise silent."""

import argparse
import contextlib
import json
import os
import pathlib
import re
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from typing import Any, NamedTuple

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2]))
from tools.bench import counters  # noqa: E402
from tools.bench.medians import ratio, spread  # noqa: E402

KEEP, RESULT_BYTES = "--retention 10m", 16
# A large checkpoint comes about every two million tasks. A round must be longer, or the median could leave out its cost.
KEPT_RESULTS, KEPT_ROUND_TASKS = 1_000_000, 4_000_000


class Broker(NamedTuple):
    build: pathlib.Path
    pid: int
    url: str

    def ask(self, words: str) -> Any:
        return json.loads(subprocess.check_output([self.build / "hillock", "-s", self.url, *words.split(), "-o", "json"], timeout=300))

    def bench(self, words: str) -> Any:
        return self.ask(f"bench {words} --history {os.environ['HILLOCKD_HISTORY']} --result-size {RESULT_BYTES} --no-scratch --yes")


@contextlib.contextmanager
def new_broker(build: pathlib.Path, *settings: str) -> Iterator[Broker]:
    with tempfile.TemporaryDirectory() as folder:
        log = pathlib.Path(folder, "log")
        command = [str(build / "hillockd"), "--size", "auto", "--data", f"{folder}/data", "--listen", "tcp://127.0.0.1:0", *settings]
        with log.open("w") as output, subprocess.Popen(command, stderr=output) as process:
            try:
                while not (ready := re.search(r"ready: listening on (tcp://[\d.:]+)", log.read_text())):
                    if process.poll() is not None:
                        sys.exit(log.read_text())
                    time.sleep(0.05)
                yield Broker(build, process.pid, ready[1])
            finally:
                process.kill()


def print_head(*titles: str) -> None:
    print(f"\n| {' | '.join(titles)} |\n|---|{'---:|' * (len(titles) - 1)}")


def kept(options: argparse.Namespace) -> None:
    """The warm-up fills retained_max. After that each new result replaces an old one, as it does under a steady load."""
    limit, tasks = KEPT_RESULTS // options.smaller, KEPT_ROUND_TASKS // options.smaller

    def run(broker: Broker, count: int, retention: str) -> tuple[float, float, float, float]:
        checkpoints_before, cpu_before = broker.ask("stats")["log_checkpoints_total"], counters.cpu_seconds(broker.pid)
        rate = broker.bench(f"task -n {count} --window 1024 --prefetch 1024 {retention}")["tasks_per_s"]
        counters.wait_until_idle(broker.pid)

        cpu, stats = (counters.cpu_seconds(broker.pid) - cpu_before) / count * 1e6, broker.ask("stats")
        return rate, cpu, stats["log_checkpoints_total"] - checkpoints_before, stats["process_resident_bytes"] / 1e6

    with new_broker(options.build, "--retained-max", str(limit)) as keeping, new_broker(options.build) as plain:
        _, *rounds = [(run(keeping, count, KEEP), run(plain, count, "")) for count in [limit] + [tasks] * options.rounds]
        results = keeping.ask("stats")["tasks_retained"]

    full, empty = (list(zip(*runs)) for runs in zip(*rounds))
    print_head(f"Rounds of {tasks:,} tasks, window 1,024", "Tasks/s", "Broker CPU per task, µs", "Checkpoints", "Resident memory, MB")
    for title, columns in (f"{results:,} results kept", full), ("None kept", empty):
        print(f"| {title} | {' | '.join(map(spread, columns))} |")
    print(f"| Ratio | {' | '.join(map(ratio, full, empty))} |")

    bytes_each = [(full_mb - empty_mb) * 1e6 / results for full_mb, empty_mb in zip(full[-1], empty[-1])]
    print(f"\nResident memory for each kept result: {spread(bytes_each)} B")


def syncs(options: argparse.Namespace) -> None:
    count = max(50, 750 // options.smaller)

    def run(broker: Broker) -> tuple[float, float]:
        before = broker.ask("stats")["log_syncs_total"]
        cpu = broker.bench(f"fleet -P 4 -W 4 -n {count} --rate 500 --acks late {KEEP}")["broker_cpu_s_per_million"]
        return (broker.ask("stats")["log_syncs_total"] - before) / count, cpu

    with new_broker(options.build) as broker:
        each, cpu = map(spread, zip(*(run(broker) for _ in range(options.rounds))))
    print_head("No result is awaited", "Syncs per task", "Broker CPU per task, µs")
    print(f"| 500 tasks/s | {each} | {cpu} |")


def workers(options: argparse.Namespace) -> None:
    count = 30_000 // options.smaller

    def run(broker: Broker, selection: str, size: int, tasks: int) -> tuple[float, float, float]:
        queue, before = f"{selection}-{size}", counters.segments_sent()
        broker.ask(f"queue create {queue} --selection {selection} {KEEP}")
        result = broker.ask(f"bench fleet -P 100 -W {size} -n {tasks} --queue {queue} --result-size {RESULT_BYTES} --yes")
        counters.wait_until_idle(broker.pid)
        return result["tasks_per_s"], result["broker_cpu_s_per_million"], counters.segments_sent() - before

    fleets = [(selection, max(1, size // options.smaller)) for selection in ("credit", "recent") for size in (100, 1000, 3000, 10_000)]
    with new_broker(options.build) as broker:
        connecting = {fleet: run(broker, *fleet, 1)[2] for fleet in fleets}
        rounds = [{fleet: run(broker, *fleet, count) for fleet in fleets} for _ in range(options.rounds)]

    print_head("Selection", "Workers", "Tasks/s", "Broker CPU per task, µs", "TCP segments per task")
    for selection, size in fleets:
        rates, cpu, segments = zip(*(turn[selection, size] for turn in rounds))
        segments_each = [(sent - connecting[selection, size]) / count for sent in segments]
        print(f"| {selection} | {size:,} | {spread(rates)} | {spread(cpu)} | {spread(segments_each)} |")


def main() -> None:
    parts = {part.__name__: part for part in (kept, syncs, workers)}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("build", type=pathlib.Path, help="the directory with hillockd and hillock")
    parser.add_argument("--parts", nargs="+", choices=list(parts), default=list(parts), help="what to measure (default: all)")
    parser.add_argument("--rounds", type=int, default=5, help="runs for each median (default: 5)")
    parser.add_argument("--smaller", type=int, default=1, help="divide the sizes by this, to try the script (default: 1)")
    options = parser.parse_args()
    if options.rounds < 1 or not 1 <= options.smaller <= 1000:
        parser.error("--rounds must be positive, and --smaller from 1 to 1000")

    options.build = options.build.resolve()
    os.environ.setdefault("HILLOCKD_HISTORY", "1d")  # as `hillock up` sets it
    for name in options.parts:
        parts[name](options)


if __name__ == "__main__":
    main()
