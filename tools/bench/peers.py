#!/usr/bin/env python3
"""peers.py BUILD_DIR [PICTURE]: compares Hillock with Valkey, Redis, NATS JetStream, RabbitMQ and beanstalkd, in turns.

Each peer runs at its durable setting and at its default. Hillock has the settings of `hillock up`, and keeps a result of 16 B for 10
minutes. Fleets also run on a server that does nothing, which shows the ceiling of this machine. The script prints tables, and draws the
rates into the SVG file PICTURE. A full run takes over an hour.

  CASES        regular expression for the cases to run, such as 'fleet|5,000/s'. Default: all
  ONLY         regular expression for the brokers beside Hillock, such as 'Valkey' or 'always|quorum'. Default: all
  NODES        1 (default), or 3 for clusters of Hillock, RabbitMQ and JetStream, with TLS for clients and between the nodes
  BASELINE     a checkout of another version, with build/release/hillockd. This build's clients drive its broker too
  NEIGHBOUR    yes (default): repeat the cases beside an endless loop on each core. no: omit that pass. only: run only that pass
  ROUNDS       rounds for each median. Default: 5
  RUN_SECONDS  approximate length of a round that measures a rate. Default: 1
  SMALLER      divides the sizes, to try the script. Default: 1
  HILLOCKD_HISTORY  how long Hillock keeps finished tasks. Default: 1d. 0 turns the history off

The servers are found on PATH, or at VALKEY_SERVER, REDIS_SERVER, NATS_SERVER, RABBITMQ_SERVER and BEANSTALKD. Their drivers need
libssl-dev, libhiredis-dev, libnats-dev and librabbitmq-dev. A peer is skipped if its server or library is missing."""

import collections
import contextlib
import functools
import itertools
import json
import os
import pathlib
import random
import re
import resource
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2]))
from tools.bench import counters, medians, servers  # noqa: E402
from tools.bench.peer_cases import CPU, DELIVERED, QUANTILES, RATE, SEGMENTS, SETTLED, STREAM_RATE, TABLES, Case, Table  # noqa: E402
from tools.bench.peer_report import CEILING, NOT_DURABLE, OURS, WITH_BENCH, Figures, markdown, picture  # noqa: E402
from tools.bench.servers import Hillock, Server, Site, count_setting, setting  # noqa: E402

QUIET, BUSY = "quiet", "beside a neighbour"
PASSES = {"no": [QUIET], "yes": [QUIET, BUSY], "only": [BUSY]}
NO_RESULTS, ONE_NODE = "Hillock, no results kept", "Hillock, one node"
RETENTION_MS, RESULT_BYTES, TIMEOUT_S = "600000", 16, 300
LIBRARIES: dict[str, list[str]] = {"redis": ["hiredis"], "jetstream": ["nats"], "rabbit": ["rabbitmq"], "beanstalk": [], "ceiling": []}

ROUNDS, SMALLER = count_setting("ROUNDS", 5), count_setting("SMALLER", 1)
LATENCY_TURNS = max(1, 4 // SMALLER)  # in a round; each lasts a second
RUN_SECONDS = float(setting("RUN_SECONDS", "1", r"(?=.*[1-9])\d*\.?\d+", "a positive number")) / SMALLER
NODES = int(setting("NODES", "1", "[13]", "1 or 3"))
Sample = dict[str, float]  # by metric


class Peer(NamedTuple):
    name: str
    server: Server
    driver: pathlib.Path  # the prefix of its programs
    kind: str  # an argument of those; for Hillock, the retention in milliseconds

    def takes_part(self, table: Table, case: Case) -> bool:
        if self.name == WITH_BENCH:  # the client's own cost matters most where all connections are busy
            return case.producers == case.workers > 0
        if self.name in (NO_RESULTS, ONE_NODE):
            return not table.peers and not case.rate
        if isinstance(self.server, Hillock):
            return True
        return bool(re.search(table.peers, self.name)) and os.path.exists(f"{self.driver}_{'fleet' if case.producers else 'task'}")


class Lineup:
    """Starts the brokers that are selected and installed."""

    def __init__(self, site: Site, build: pathlib.Path) -> None:
        self.site, self.build = site, build
        self.peers: list[Peer] = []
        self.notes: list[str] = []
        self.add_ours()
        self.add_others()

    def note(self, text: str) -> None:
        self.notes.append(f"- {text}\n")
        print(text, file=sys.stderr)

    def add_hillock(self, name: str, build: pathlib.Path, nodes: int = NODES, retention_ms: str = RETENTION_MS) -> None:
        server = Hillock(self.site, build / "hillockd", self.build / "hillock", nodes)
        self.peers.append(Peer(name, server, self.build / "hillock", retention_ms))
        self.note(f"{name}: version {server.version}, size = auto, history = {os.environ['HILLOCKD_HISTORY']}, "
                  f"blob_threshold = {server.blob_threshold:,}, retention {int(retention_ms) // 1000} s")

    def add_ours(self) -> None:
        self.add_hillock(OURS, self.build)
        self.peers.append(self.peers[0]._replace(name=WITH_BENCH))
        if checkout := servers.baseline():
            self.add_hillock("Hillock, baseline", checkout / "build/release")
        if is_selected(NO_RESULTS):  # kept results would slow the checkpoints of a shared broker down
            self.add_hillock(NO_RESULTS, self.build, retention_ms="0")
        if NODES > 1 and is_selected(ONE_NODE):
            self.add_hillock(ONE_NODE, self.build, nodes=1)

    def add_others(self) -> None:
        site = self.site
        rabbit = functools.cache(lambda program: servers.Rabbit(site, program, NODES))  # both types of queue share it
        self.add("RabbitMQ, quorum queue", "RABBITMQ_SERVER", "rabbit", rabbit, "quorum")
        for durable in True, False:
            self.add(f"JetStream{' R3' if NODES > 1 else ''}, {'sync always' if durable else NOT_DURABLE}", "NATS_SERVER", "jetstream",
                     lambda program: servers.jetstream(site, program, durable, NODES), str(NODES))
        if NODES > 1:
            return

        for durable, words in (True, "fsync always"), (False, NOT_DURABLE):
            self.add(f"Valkey, {words}", "VALKEY_SERVER", "redis", lambda program: servers.redis(site, program, durable))
            self.add(f"Redis, {words}", "REDIS_SERVER", "redis", lambda program: servers.redis(site, program, durable))
            self.add(f"beanstalkd, {words}", "BEANSTALKD", "beanstalk", lambda program: servers.beanstalk(site, program, durable))
        self.add(f"RabbitMQ, {NOT_DURABLE}", "RABBITMQ_SERVER", "rabbit", rabbit, "classic")

        if is_selected(CEILING) and (ceiling := servers.ceiling(site)):
            self.peers.append(Peer(CEILING, ceiling, self.drivers("ceiling"), "-"))
            self.note(f"{CEILING}: a server that only syncs each task and passes it on (ceiling_server.c)")
        elif is_selected(CEILING):
            self.note(f"{CEILING}: skipped, because it needs io_uring of Linux 6.1 and O_DIRECT")

    def add(self, name: str, variable: str, driver: str, start: Callable[[str], Server], kind: str = "-") -> None:
        if not is_selected(name):
            return

        usual_name = variable.lower().replace("_", "-")
        program = servers.find_program(variable, usual_name)
        if not program:
            self.note(f"{name}: skipped, because {os.environ.get(variable, usual_name)} was not found")
        elif obstacle := obstacle_to(name, program, LIBRARIES[driver]):
            self.note(f"{name}: skipped, because {obstacle}")
        else:
            prefix = self.drivers(driver)
            self.peers.append(Peer(name, start(program), prefix, kind))
            self.note(f"{name}: version {self.peers[-1].server.version}")

    def drivers(self, name: str) -> pathlib.Path:
        for form, libraries in ("task", ""), ("fleet", "ssl crypto"):
            program = f"{name}_{form}"
            if (servers.HERE / f"{program}.c").exists() and not (self.site.folder / program).exists():
                self.site.compile(program, [f"peer_{form}.c", f"{program}.c"], *LIBRARIES[name], *libraries.split())
        return self.site.folder / name


def is_selected(name: str) -> bool:
    return bool(re.search(os.environ.get("ONLY", ""), name))


def obstacle_to(name: str, program: str, libraries: list[str]) -> str:
    for library in libraries:
        if "/" not in subprocess.check_output(["cc", f"-print-file-name=lib{library}.so"], text=True):
            return f"lib{library}-dev is not installed"
    if name.startswith("Redis") and os.path.realpath(program).endswith("/valkey-server"):
        return f"{program} is a link to Valkey; set REDIS_SERVER"
    if name.startswith("JetStream") and list(map(int, servers.version_of(program, "-v").split("."))) < [2, 10, 4]:
        return "it needs NATS 2.10.4 or later"
    return ""


def select_tables() -> list[Table]:
    pattern = os.environ.get("CASES", "")
    try:
        tables = [table._replace(cases=[case for case in table.cases if re.search(pattern, case.title)]) for table in TABLES]
    except re.error as error:
        sys.exit(f"CASES={pattern}: {error}")

    cases = [case for table in tables for case in table.cases]
    if not cases:
        sys.exit(f"CASES={pattern} matches none of: {'; '.join(case.title for table in TABLES for case in table.cases)}")

    descriptors, limit = max(case.producers + case.workers for case in cases) + 500, resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    if limit < descriptors:
        sys.exit(f"these cases need {descriptors} file descriptors; raise ulimit -Hn, or select smaller fleets with CASES")
    resource.setrlimit(resource.RLIMIT_NOFILE, (limit, limit))
    return [table for table in tables if table.cases]


def output_of(*command: object) -> str:
    return subprocess.check_output(list(map(str, command)), text=True, timeout=TIMEOUT_S)


class Series:
    """The runs of one case on one peer. After a short warm-up, each run's rate sets the length of the next."""

    def __init__(self, peer: Peer, case: Case) -> None:
        self.peer, self.case = peer, case
        self.samples: list[Sample] = []
        self.latencies: dict[str, list[float]] = {DELIVERED: [], SETTLED: []}  # of all tasks of this round, in microseconds
        self.last_rate = self.warm_up_segments = 0.0
        self.size = case.size + (self.hillock.blob_threshold if case.beyond_threshold else 0)
        if case.run_bytes:
            self.warm_up_count = max(1, case.run_bytes // self.size // SMALLER // 4)
        else:
            self.warm_up_count = max(500, case.workers) if case.producers or case.rate else 100 + case.window

    @property
    def hillock(self) -> Hillock:
        assert isinstance(self.peer.server, Hillock)
        return self.peer.server

    def bench_command(self, words: str) -> list[str]:
        return self.hillock.arguments(f"bench {words} --history {os.environ['HILLOCKD_HISTORY']} --retention {self.peer.kind}ms "
                                      f"--result-size {RESULT_BYTES} --no-scratch --yes")

    def bench(self, words: str) -> Any:
        return json.loads(output_of(*self.bench_command(words)))

    def drive(self, form: str, *arguments: int) -> list[list[float]]:
        server = self.peer.server
        lines = output_of(f"{self.peer.driver}_{form}", server.ports[server.leader()], self.peer.kind, *arguments).splitlines()
        return [list(map(float, line.split())) for line in lines]

    @contextlib.contextmanager
    def large_stream(self, seconds: float) -> Iterator[None]:
        margin_s = 0.2
        command = self.bench_command(f"task --size 1MiB --rate {STREAM_RATE} -n {round((seconds + 2 * margin_s) * STREAM_RATE)}")
        with subprocess.Popen(command, stdout=subprocess.DEVNULL) as stream:
            time.sleep(margin_s)
            yield
        if stream.returncode != 0:
            raise subprocess.CalledProcessError(stream.returncode, command)

    def run_hillock_pair(self, count: int) -> float:
        case = self.case
        load = f"--window {case.window} --prefetch {case.window} --size {self.size} --rate {case.rate} {'--keys' if case.keys else ''}"
        load += " --always-upload" if case.always_upload else ""
        with self.large_stream(count / case.rate) if case.beside_stream else contextlib.nullcontext():
            result = self.bench(f"task -n {count} {load} --acks prompt --histogram")

        if case.rate:
            for end, key in (DELIVERED, "deliver_us"), (SETTLED, "e2e_us"):
                self.latencies[end] += [us for us, tasks in result[key]["histogram"] for _ in range(tasks)]
        return float(count / result["seconds"])

    def run_peer_pair(self, count: int) -> float:
        (rate,), *times = self.drive("task", count, self.case.window, self.size, self.case.rate)
        answers_acknowledgements = not self.peer.name.startswith(("JetStream", "RabbitMQ"))
        for end, latencies in zip([DELIVERED, SETTLED] if answers_acknowledgements else [DELIVERED], times):
            self.latencies[end] += latencies
        return rate

    def run_once(self, count: int) -> Sample:
        """The drivers of a fleet read the broker's CPU time themselves, to leave out the cost of connecting."""
        case, pids = self.case, self.peer.server.pids
        if self.peer.name == WITH_BENCH:
            result = self.bench(f"fleet -P {case.producers} -W {case.workers} -n {count}")
            has_all_cpu_time = len(pids) == 1 and result["broker_cpu_s_per_million"]
            return {RATE: result["tasks_per_s"]} | ({CPU: result["broker_cpu_s_per_million"]} if has_all_cpu_time else {})
        if case.producers:
            return dict(zip((RATE, CPU), self.drive("fleet", count, case.producers, case.workers, *pids)[0]))

        before = sum(map(counters.own_cpu_seconds, pids))
        rate = self.run_hillock_pair(count) if isinstance(self.peer.server, Hillock) else self.run_peer_pair(count)
        return {RATE: rate, CPU: (sum(map(counters.own_cpu_seconds, pids)) - before) / count * 1e6}

    def run_and_rest(self, count: int) -> Sample:
        pids = self.peer.server.pids
        os.sync()  # the dirty pages of the previous run
        segments_before, children_before = counters.segments_sent(), sum(map(counters.children_cpu_seconds, pids))
        sample = self.run_once(count)
        for pid in pids:
            counters.wait_until_idle(pid)

        if self.peer.name != WITH_BENCH:  # its figure includes them
            sample[CPU] += (sum(map(counters.children_cpu_seconds, pids)) - children_before) / count * 1e6
        self.last_rate = sample[RATE]
        return sample | {SEGMENTS: counters.segments_sent() - segments_before}

    def warm_up(self) -> None:
        self.warm_up_segments = self.run_and_rest(self.warm_up_count)[SEGMENTS]
        self.latencies = {DELIVERED: [], SETTLED: []}

    def run(self) -> None:
        planned = self.case.rate or self.case.run_bytes // self.size // SMALLER or int(self.last_rate * RUN_SECONDS)
        count = max(2 * self.warm_up_count, planned)
        sample = self.run_and_rest(count)

        # Connecting and closing cost the same in the warm-up, so the difference leaves them out.
        sample[SEGMENTS] = (sample[SEGMENTS] - self.warm_up_segments) / (count - self.warm_up_count)
        self.samples.append(sample)

    def take_quantiles(self) -> None:
        """Ends a round of latencies. Its quantiles are those of all its turns together."""
        for metric, (end, percent) in QUANTILES.items():
            if ordered := sorted(self.latencies[end]):
                self.samples[-1][metric] = ordered[(len(ordered) * percent - 1) // 100]
        self.latencies = {DELIVERED: [], SETTLED: []}

    def rounds(self, metric: str) -> list[float]:
        return [sample[metric] for sample in self.samples if metric in sample]


def measure(peers: list[Peer], table: Table, load: str, figures: Figures, failures: list[str]) -> None:
    running = [Series(peer, case) for case in table.cases for peer in peers if peer.takes_part(table, case)]

    def take_turns(step: Callable[[Series], None], chosen: list[Series]) -> None:
        for series in random.sample(chosen, len(chosen)):  # the order affects the rates
            try:
                step(series)
            except (subprocess.SubprocessError, OSError) as error:
                failures.append(f"- {series.peer.name}: FAILED in {series.case.title}, {load}: {error}\n")
                running.remove(series)

    is_latency = table.cases[0].rate > 0
    for number in range(ROUNDS):
        needs_fresh_start = number == 0 or is_latency  # some of Hillock's delays arise only after a start
        if needs_fresh_start:
            ours = [series for series in running if isinstance(series.peer.server, Hillock)]
            for server in {series.hillock for series in ours}:
                server.start_empty()
            take_turns(Series.warm_up, running if number == 0 else ours)

        for _ in range(LATENCY_TURNS if is_latency else 1):
            take_turns(Series.run, running)
        if is_latency:
            for series in running:
                series.take_quantiles()

    for series in running:
        for metric in series.case.metrics:
            if rounds := series.rounds(metric):
                figures[load, series.case, metric][series.peer.name] = rounds
                print(f"  {series.peer.name}, {series.case.title}, {metric}:", *map(medians.rounded, rounds), file=sys.stderr)


def main(build: pathlib.Path, picture_file: str | None) -> int:
    tables, passes = select_tables(), PASSES[setting("NEIGHBOUR", "yes", "|".join(PASSES), "yes, no or only")]
    if any(case.producers for table in tables for case in table.cases):
        subprocess.run(["cmake", "--build", build, "--target", "hillock_fleet"], stdout=sys.stderr, check=True)

    figures: Figures = collections.defaultdict(dict)
    failures: list[str] = []
    with servers.new_site(tls=NODES > 1) as site:
        lineup = Lineup(site, build)
        for load, table in itertools.product(passes, tables):
            print(f"{load}: {'; '.join(case.title for case in table.cases)}", file=sys.stderr)
            cores = os.sched_getaffinity(0) if load == BUSY else set()
            neighbours = [subprocess.Popen(["nice", "-n", "19", "sh", "-c", "while :; do :; done"]) for _ in cores]
            try:
                measure(lineup.peers, table, load, figures, failures)
            finally:
                for neighbour in neighbours:
                    neighbour.kill()

    names = [peer.name for peer in lineup.peers]
    print(f"{'Three nodes with TLS' if NODES > 1 else 'One node'}. Each figure is the median (lowest–highest) of {ROUNDS} rounds. "
          f"A round of latencies has {LATENCY_TURNS} s of load.\n\n{''.join(lineup.notes + failures)}")
    for table in tables:
        print(f"{table.caption}\n", *(markdown(table, names, load, figures) for load in passes), sep="\n")
    if picture_file:
        pathlib.Path(picture_file).write_text(picture([case for table in tables for case in table.cases], names, passes, figures))
    return 1 if failures else 0


if __name__ == "__main__":
    if len(sys.argv) not in (2, 3) or sys.argv[1].startswith("-"):
        sys.exit(__doc__)
    sys.exit(main(pathlib.Path(sys.argv[1]).resolve(), sys.argv[2] if len(sys.argv) == 3 else None))
