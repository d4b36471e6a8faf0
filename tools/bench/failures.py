#!/usr/bin/env python3
"""failures.py BUILD_DIR: steady work, an outage and a stalled leader, for the Python and TypeScript libraries and for Celery, in turns.

Hillock and RabbitMQ each have three nodes. Every link, from a client or between nodes, has TLS and a round trip of 2 ms. An application
has two workers that each run 16 handlers of 20 ms, and a producer that has 16 submissions in flight. A lost task fails the run.

  CELERY_PYTHON    an interpreter that has Celery 5.5 or later. Default: Celery is skipped
  RABBITMQ_SERVER  Default: rabbitmq-server on PATH
  BASELINE         a checkout of another version, with build/release/hillockd. Its broker and its libraries take turns too
  ROUNDS           runs for each median. Default: 3
  SMALLER          divides the number of tasks, to try the script. Default: 1

A program in failures_apps is a worker or a producer. A producer reads lines "FIRST END", and submits the numbers in that range. A handler
fails while the file `outage` exists, and asks for a retry at the monotonic time that is in that file. Both append lines
"EVENT NUMBER MONOTONIC-SECONDS PROCESS" to the file `journal`, where an event is confirmed, failed or done."""

import collections
import itertools
import os
import pathlib
import random
import re
import shutil
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from typing import NamedTuple

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2]))
from tools.bench import counters, medians, servers  # noqa: E402
from tools.bench.servers import Hillock, Rabbit, Site, count_setting  # noqa: E402

ROUND_TRIP_US, WORKERS, CONCURRENCY, HANDLER_S, RETRY_S, STALL_S = 2000, 2, 16, 0.02, 1, 6
ROUNDS, TASKS = count_setting("ROUNDS", 3), max(200, 2400 // count_setting("SMALLER", 1))
LOST_AFTER_S, LATE_REPEATS_S = 90, 2
CELERY, BASELINE = "Celery", ", baseline"


class Run(NamedTuple):
    numbers: range
    rate: float
    pause_s: float


class Application:
    """The workers and the producer of one library, and what their journal says."""

    def __init__(self, site: Site, name: str, server: Hillock | Rabbit, command: list[str], **environment: str) -> None:
        self.name, self.server = name, server
        short_name = re.sub(r"\W+", "_", name)
        self.folder = pathlib.Path(shutil.copytree(servers.HERE / "failures_apps", site.folder / short_name))
        (self.folder / "journal").touch()
        self.journal = site.stack.enter_context((self.folder / "journal").open())
        self.unread = ""
        self.times: dict[str, dict[int, list[float]]] = {event: {} for event in ("confirmed", "failed", "done")}  # by task
        self.seen_processes: set[str] = set()
        self.submitted = 0
        self.steady_s = 0.0  # how long its last steady run took

        environment |= {"CONCURRENCY": str(CONCURRENCY), "HANDLER_S": str(HANDLER_S), "RETRY_S": str(RETRY_S)}
        self.site, self.command, self.environment = site, command, environment
        self.processes: list[servers.Process] = []

    def start(self, role: str, number: int) -> servers.Process:
        name = f"{role}{number}"
        return self.site.start(f"{self.folder.name}/{name}", [*self.command, role], PROCESS=name, **self.environment)

    def warm_up(self) -> None:
        self.processes = [self.start("produce", 0), *(self.start("work", number) for number in range(WORKERS))]
        while len(self.seen_processes) < len(self.processes):
            self.wait_for("done", self.submit(10 * CONCURRENCY))

    def submit(self, count: int) -> range:
        numbers, producer = range(self.submitted, self.submitted + count), self.processes[0]
        self.submitted += count
        assert producer.stdin
        os.write(producer.stdin.fileno(), f"{numbers.start} {numbers.stop}\n".encode())
        return numbers

    def read_journal(self) -> None:
        *lines, self.unread = (self.unread + self.journal.read()).split("\n")
        for event, number, moment, process in map(str.split, lines):
            self.times[event].setdefault(int(number), []).append(float(moment))
            self.seen_processes.add(process)

    def wait_for(self, event: str, numbers: range) -> None:
        missing, deadline = set(numbers), time.monotonic() + LOST_AFTER_S
        while missing:
            time.sleep(0.05)
            self.read_journal()
            missing -= self.times[event].keys()
            for process in self.processes + self.server.nodes:
                process.check()
            if missing and time.monotonic() > deadline:
                lost = missing & self.times["confirmed"].keys()
                sys.exit(f"{self.name}: {len(missing)} tasks are not {event} after {LOST_AFTER_S} s. {len(lost)} of them were confirmed, "
                         "and count as lost.\n" + "".join(process.output()[-1500:] for process in self.processes))

    def finish(self, numbers: range, began: float) -> Run:
        self.wait_for("done", numbers)
        self.wait_for("confirmed", numbers)
        ends = sorted(self.times["done"][number][0] for number in numbers)
        began = min(began, ends[0])  # Celery rounds the delay of a retry down to whole seconds
        pause_s = max(later - earlier for earlier, later in itertools.pairwise([began, *ends]))
        return Run(numbers, len(numbers) / (ends[-1] - began), pause_s)

    def ran_twice(self, run: Run) -> int:
        self.read_journal()
        return sum(len(self.times["done"][number]) > 1 for number in run.numbers)


def leader_pid(server: Hillock | Rabbit) -> int:
    if isinstance(server, Hillock):
        return server.pids[server.leader()]

    terms = [max(map(int, re.findall(r"queue 'work' in vhost '/': \w+ -> leader in term:? (\d+)", node.output())), default=0)
             for node in server.nodes]
    if not any(terms):
        sys.exit("the logs of RabbitMQ do not name the leader of the queue")
    return server.pids[terms.index(max(terms))]


def steady(app: Application) -> Run:
    began = time.monotonic()
    run = app.finish(app.submit(TASKS), began)
    app.steady_s = TASKS / run.rate
    return run


def retries(app: Application) -> Run:
    """The outage is long enough for every task to fail once. The clock starts at its end, when all retries are due."""
    outage, ends = app.folder / "outage", time.monotonic() + 1.5 * app.steady_s + 2 * RETRY_S
    outage.write_text(str(ends))
    numbers = app.submit(TASKS)
    app.wait_for("failed", numbers)
    outage.unlink()

    began = max(ends, time.monotonic())
    return app.finish(numbers, began)


def stall(app: Application) -> Run:
    leader, began = leader_pid(app.server), time.monotonic()
    numbers = app.submit(TASKS)
    app.wait_for("done", numbers[:TASKS // 4])

    os.kill(leader, signal.SIGSTOP)
    resume = threading.Timer(STALL_S, os.kill, (leader, signal.SIGCONT))
    resume.start()
    try:
        run = app.finish(numbers, began)
    finally:
        resume.join()

    time.sleep(LATE_REPEATS_S)
    return run


SHAPES: dict[str, Callable[[Application], Run]] = {
    "Steady work": steady, "Retries after an outage": retries, f"The leader stalls for {STALL_S} s": stall}


def check_that_nobody_connects_directly(server: Hillock | Rabbit) -> None:
    """A redirect to an address that the delay line does not carry would make a system look faster."""
    def address(text: str) -> tuple[str, int]:
        host, port = text.split(":")
        return socket.inet_ntoa(int(host, 16).to_bytes(4, sys.byteorder)), int(port, 16)

    established = "01"
    for _, local, remote, state, *_ in map(str.split, pathlib.Path("/proc/net/tcp").read_text().splitlines()[1:]):
        host, port = address(local)
        if state == established and host == servers.NEAR and port in server.ports + server.links and address(remote)[0] != servers.FAR:
            sys.exit(f"a connection to port {port} bypasses the delay")


def on_hillock(site: Site, suffix: str, checkout: pathlib.Path, server: Hillock) -> list[Application]:
    python = Application(site, f"Python{suffix}", server, [sys.executable, "on_hillock.py"], HILLOCK_URL=server.url,
                         PYTHONPATH=str(checkout / "clientlib/python"))
    typescript = Application(site, f"TypeScript{suffix}", server, ["node", "on_hillock.mjs"], HILLOCK_URL=server.url)

    # Each version knows how to compile its own package.
    source = "import pathlib, sys, toolchains; toolchains.make_node_project(pathlib.Path(sys.argv[1]))"
    subprocess.run([sys.executable, "-Bc", source, typescript.folder], cwd=checkout / "tests/e2e", check=True)
    return [python, typescript]


def start_applications(site: Site, build: pathlib.Path) -> list[Application]:
    os.environ["HILLOCKD_QUEUE_MAX_ATTEMPTS"] = "0"  # no limit
    apps = on_hillock(site, "", servers.HERE.parents[1], Hillock(site, build / "hillockd", build / "hillock", 3))
    print(f"- Hillock {apps[0].server.version}")
    if checkout := servers.baseline():
        apps += on_hillock(site, BASELINE, checkout, Hillock(site, checkout / "build/release/hillockd", build / "hillock", 3))
        print(f"- The baseline: Hillock {apps[-1].server.version}")

    python, program = os.environ.get("CELERY_PYTHON"), servers.find_program("RABBITMQ_SERVER", "rabbitmq-server")
    if not python or not program:
        print("- Celery: skipped, because it needs CELERY_PYTHON and RabbitMQ")
        return apps

    version = servers.version_of(python, "-c", "import celery; print(celery.__version__)")
    if list(map(int, version.split("."))) < [5, 5]:
        sys.exit(f"CELERY_PYTHON={python}: quorum queues need Celery 5.5, but it has {version}")
    rabbit = Rabbit(site, program, 3)
    print(f"- Celery {version} on RabbitMQ {rabbit.version}")
    urls = ";".join(f"amqp://guest:guest@{site.host}:{port}//" for port in rabbit.ports)
    return [*apps, Application(site, CELERY, rabbit, [python, "on_celery.py"], RABBITMQ_URLS=urls, C_FORCE_ROOT="1")]


def print_table(apps: list[Application], runs: dict[tuple[str, str], list[Run]]) -> None:
    rates = {key: [run.rate for run in some] for key, some in runs.items()}
    pauses = {key: [run.pause_s for run in some] for key, some in runs.items()}

    def ratio(figures: dict[tuple[str, str], list[float]], shape: str, name: str, other: str) -> str:
        return medians.ratio(figures[shape, name], figures[shape, other]) if (shape, other) in figures and other != name else ""

    against_baseline = {"Rate / baseline's": rates, "Pause / baseline's": pauses} if servers.baseline() else {}
    titles = ["Tasks/s", "Longest pause, s", "Ran twice", "Rate / Celery's", *against_baseline]
    print(f"\nRates and pauses are medians of {ROUNDS} runs of {TASKS:,} tasks. The tasks that ran twice are their sum. None was lost.\n\n"
          f"| Shape | Library | {' | '.join(titles)} |\n|---|---|{'---:|' * len(titles)}")

    for shape, app in itertools.product(SHAPES, apps):
        name = app.name
        cells = [shape, name, medians.spread(rates[shape, name]), medians.spread(pauses[shape, name]),
                 str(sum(map(app.ran_twice, runs[shape, name]))), ratio(rates, shape, name, CELERY),
                 *(ratio(figures, shape, name, name + BASELINE) for figures in against_baseline.values())]
        print(f"| {' | '.join(cells)} |")


def main(build: pathlib.Path) -> None:
    runs = collections.defaultdict(list)
    with servers.new_site(tls=True, round_trip_us=ROUND_TRIP_US) as site:
        apps = start_applications(site, build)
        for app in apps:
            app.warm_up()

        for _, (shape, measure) in itertools.product(range(ROUNDS), SHAPES.items()):
            for app in random.sample(apps, len(apps)):
                for pid in app.server.pids:
                    counters.wait_until_idle(pid)
                app.server.leader()  # waits until all nodes are up

                run = measure(app)
                check_that_nobody_connects_directly(app.server)
                runs[shape, app.name].append(run)
                print(f"{shape}, {app.name}: {run.rate:,.0f} tasks/s, pause {run.pause_s:.2f} s", file=sys.stderr)
        print_table(apps, runs)


if __name__ == "__main__":
    if len(sys.argv) != 2 or sys.argv[1].startswith("-"):
        sys.exit(__doc__)
    main(pathlib.Path(sys.argv[1]).resolve())
