"""Runs the cases of peers.sh, and writes their tables and their picture. Usage: peers.py PEER-LIST NOTES OUT-DIR, or peers.py --check"""

import collections
import json
import os
import pathlib
import random
import re
import resource
import statistics
import subprocess
import sys
import time
from typing import Any, NamedTuple

QUIET, BUSY = "quiet", "beside a neighbour"
PASSES = {"no": [QUIET], "yes": [QUIET, BUSY], "only": [BUSY]}
RATE, CPU, SEGMENTS, MEDIAN, P99 = "tasks/s", "broker CPU µs per task", "TCP segments per task", "median µs", "p99 µs"
DECIMALS = {CPU: 1, SEGMENTS: 2}
OURS = "Hillock"


class Peer(NamedTuple):
    name: str
    pid: str
    program: str  # the hillock command, or the prefix of the peer's drivers
    port: str
    kind: str  # an argument of the peer's drivers, or Hillock's history

    @property
    def ours(self) -> bool:
        return self.name.startswith(OURS)

    @property
    def durable(self) -> bool:
        return "not durable" not in self.name

    def cpu_seconds(self) -> float:
        return time.clock_gettime(~int(self.pid) << 3 | 2)  # as clock_getcpuclockid


class Case(NamedTuple):
    title: str
    metrics: tuple[str, ...]
    size: int = 128
    window: int = 256
    rate: int = 0
    producers: int = 1
    workers: int = 1
    drawn: bool = False


class Settings(NamedTuple):
    cases: list[Case]
    passes: list[str]
    rounds: int
    seconds: float


PIPELINED = [Case("128 B, window 1", (RATE,), window=1, drawn=True), Case("128 B, window 256", (RATE, CPU), drawn=True),
             Case("128 B, window 1,024", (RATE, CPU), window=1024), Case("1 KiB, window 256", (RATE,), size=1024),
             Case("16 KiB, window 256", (RATE,), size=16384, drawn=True)]
STEADY = [Case(f"steady {rate:,}/s", (MEDIAN, P99), rate=rate) for rate in (1000, 5000)]
FLEETS = [Case(f"fleet {producers:,} x {workers:,}", (RATE, CPU, SEGMENTS), producers=producers, workers=workers, drawn=True)
          for producers, workers in ((16, 64), (100, 100), (100, 1000), (1000, 5000))]
TABLES = {
    "One producer and one worker, pipelined. Valkey and Redis use a stream.": PIPELINED,
    "Latency from the scheduled submit until the broker has answered the worker's acknowledgement. JetStream and RabbitMQ send no answer, "
    "so their time ends at the delivery.": STEADY,
    "Producers x workers, each with its own connection and one task in flight. Valkey and Redis use LPUSH and BLMOVE. TCP segments are "
    "counted for the whole network namespace. The cost of a task in Valkey grows with the number of idle workers.": FLEETS,
}
Sample = dict[str, float]  # by metric
Figures = dict[tuple[str, Case, str], dict[Peer, float]]  # by pass, case and metric


def setting(name: str, default: str, pattern: str, expected: str) -> str:
    value = os.environ.get(name) or default
    if not re.fullmatch(pattern, value):
        sys.exit(f"{name}={value}: expected {expected}")
    return value


def read_settings() -> Settings:
    known, pattern = PIPELINED + STEADY + FLEETS, os.environ.get("CASES", "")
    try:
        cases = [case for case in known if re.search(pattern, case.title)]
    except re.error as error:
        sys.exit(f"CASES={pattern}: {error}")
    if not cases:
        sys.exit(f"CASES={pattern} matches none of: {'; '.join(case.title for case in known)}")
    descriptors = max(case.producers + case.workers for case in cases) + 500
    if resource.getrlimit(resource.RLIMIT_NOFILE)[0] < descriptors:
        sys.exit(f"these cases need {descriptors} file descriptors; raise ulimit -Hn, or select smaller fleets with CASES")
    return Settings(cases, PASSES[setting("NEIGHBOUR", "yes", "|".join(PASSES), "yes, no or only")],
                    int(setting("ROUNDS", "5", r"[1-9]\d*", "a positive integer")),
                    float(setting("RUN_SECONDS", "1", r"(?=.*[1-9])\d*\.?\d+", "a positive number")))


def output_of(program: str, arguments: str) -> bytes:
    return subprocess.run([program, *arguments.split()], stdout=subprocess.PIPE, check=True, timeout=300).stdout


def bench(peer: Peer, arguments: str) -> Any:
    return json.loads(output_of(peer.program, f"bench {arguments} -s tcp://127.0.0.1:{peer.port} --history {peer.kind} -o json"))


def takes_part(peer: Peer, case: Case) -> bool:
    """The history costs most where tasks are cheapest, so only those cases also run without it."""
    if peer.ours:
        return peer.name == OURS or (case in PIPELINED and CPU in case.metrics)
    return case not in FLEETS or os.path.exists(f"{peer.program}_fleet")


def segments_sent() -> int:
    names, values = (line.split() for line in pathlib.Path("/proc/net/snmp").read_text().splitlines() if line.startswith("Tcp:"))
    return int(values[names.index("OutSegs")])


def run_pair(peer: Peer, case: Case, count: int) -> Sample:
    before = peer.cpu_seconds()
    if peer.ours:
        result = bench(peer, f"task -n {count} --window {case.window} --prefetch {case.window} --size {case.size} --rate {case.rate}")
        rate, median, p99 = result["tasks_per_s"], result["e2e_us"]["p50"], result["e2e_us"]["p99"]
    else:
        arguments = f"{peer.port} {peer.kind} {count} {case.window} {case.size} {case.rate}"
        rate, median, p99 = map(float, output_of(f"{peer.program}_task", arguments).split())
    return {RATE: rate, MEDIAN: median, P99: p99, CPU: (peer.cpu_seconds() - before) / count * 1e6}


def run_fleet(peer: Peer, case: Case, count: int) -> Sample:
    """The drivers read the broker's CPU time themselves, to leave out the cost of connecting."""
    if peer.ours:
        result = bench(peer, f"fleet -P {case.producers} -W {case.workers} -n {count}")
        return {RATE: result["tasks_per_s"], CPU: result["broker_cpu_s_per_million"]}
    rate, cpu = output_of(f"{peer.program}_fleet", f"{peer.port} {peer.kind} {count} {case.producers} {case.workers} {peer.pid}").split()
    return {RATE: float(rate), CPU: float(cpu)}


def wait_until_idle(peer: Peer) -> None:
    """Waits up to 20 s for the broker to clean up after a run, which would slow the next broker down."""
    for _ in range(400):
        before = peer.cpu_seconds()
        time.sleep(0.05)
        if peer.cpu_seconds() - before < 0.005:
            return


class Series:
    """The runs of one case on one peer. The first is a short warm-up, and each run's rate sets the length of the next."""

    def __init__(self, peer: Peer, case: Case) -> None:
        self.peer, self.case = peer, case
        self.samples: list[Sample] = []
        self.warm_up_count = max(500, case.workers) if case in FLEETS else 100 if case.rate else 100 + case.window
        self.warm_up_segments = 0

    def run(self, seconds: float) -> None:
        count = max(4 * self.warm_up_count, int(self.samples[-1][RATE] * seconds)) if self.samples else self.warm_up_count
        os.sync()  # the dirty pages of the previous run
        before = segments_sent()
        sample = (run_fleet if self.case in FLEETS else run_pair)(self.peer, self.case, count)
        wait_until_idle(self.peer)
        segments = segments_sent() - before
        if self.samples:  # connecting and closing cost the same in the warm-up, so the difference leaves them out
            sample[SEGMENTS] = (segments - self.warm_up_segments) / (count - self.warm_up_count)
        else:
            self.warm_up_segments = segments
        self.samples.append(sample)
        if self.case.rate and self.peer.name == OURS:
            time.sleep(4)  # an idle Hillock deletes dead segments within this time, which would stall the disk in the next peer's run


def measure(peers: list[Peer], settings: Settings, load: str, figures: Figures, failures: list[str]) -> None:
    for case in settings.cases:
        print(f"{load}: {case.title}", file=sys.stderr)
        running = [Series(peer, case) for peer in peers if takes_part(peer, case)]
        for _ in range(1 + settings.rounds):
            for series in random.sample(running, len(running)):  # the order affects the rates
                try:
                    series.run(settings.seconds)
                except (subprocess.SubprocessError, OSError) as error:
                    failures.append(f"- {series.peer.name}: FAILED in {case.title}, {load}: {error}\n")
                    running.remove(series)
        for series in running:
            for metric in case.metrics:
                values = [sample[metric] for sample in series.samples[1:]]
                print(f"  {series.peer.name}, {metric}:", *(cell(value, metric) for value in values), file=sys.stderr)
                figures[load, case, metric][series.peer] = statistics.median(values)


def cell(value: float | None, metric: str) -> str:
    return "-" if value is None else f"{value:,.{DECIMALS.get(metric, 0)}f}"


def ratio(column: dict[Peer, float], metric: str, ours: Peer, others: list[Peer]) -> str:
    """Our figure divided by the best of the others."""
    values = [column[peer] for peer in others if column.get(peer)]
    return f"**{column[ours] / (max(values) if metric == RATE else min(values)):.2f}**" if values and ours in column else "-"


def table(peers: list[Peer], cases: list[Case], load: str, figures: Figures) -> str:
    columns = [(case, metric) for case in cases for metric in case.metrics]
    rows = [[f"Broker ({load})", *(f"{case.title}: {metric}" for case, metric in columns)], ["---"] + ["---:"] * len(columns)]
    rows += [[peer.name, *(cell(figures[load, case, metric].get(peer), metric) for case, metric in columns)]
             for peer in peers if any(takes_part(peer, case) for case in cases)]
    others = [peer for peer in peers if not peer.ours]
    variants = [peer for peer in peers[1:] if peer.ours and any(takes_part(peer, case) for case in cases)]
    references = {peer.name: [peer] for peer in variants + others[:1]}
    durable = [peer for peer in others if peer.durable]
    if len(durable) > 1:
        references["the best durable peer"] = durable
    rows += [[f"{OURS} / {name}", *(ratio(figures[load, case, metric], metric, peers[0], group) for case, metric in columns)]
             for name, group in references.items()]
    return "".join(f"| {' | '.join(row)} |\n" for row in rows)


def picture(peers: list[Peer], settings: Settings, figures: Figures) -> str:
    parts, y = [], 6
    for case in (case for case in settings.cases if case.drawn):
        columns = {210 + 340 * i: figures[load, case, RATE] for i, load in enumerate(settings.passes)}
        most = max((rate for column in columns.values() for rate in column.values()), default=1)
        y += 24
        parts += [f'<text x="{x}" y="{y}" font-weight="bold">{case.title}, {load}</text>' for x, load in zip(columns, settings.passes)]
        for peer in (peer for peer in peers if all(peer in column for column in columns.values())):
            y += 19
            colour = "#1a7f4b" if peer.name == OURS else "#57606a" if peer.durable else "#c4c9cf"
            parts.append(f'<text x="200" y="{y}" text-anchor="end">{peer.name}</text>')
            for x, column in columns.items():
                width = max(1, round(250 * column[peer] / most))
                parts.append(f'<rect x="{x}" y="{y - 11}" width="{width}" height="14" fill="{colour}"/>'
                             f'<text x="{x + width + 5}" y="{y}">{column[peer]:,.0f}/s</text>')
        y += 14
    width = 220 + 340 * len(settings.passes)
    return "\n".join([f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{y}" font-family="sans-serif" font-size="12">',
                      '<title>Tasks a second</title><rect width="100%" height="100%" fill="white"/>', *parts, "</svg>\n"])


def main() -> int:
    settings = read_settings()
    if sys.argv[1:] == ["--check"]:
        return 0
    peer_list, notes, out = map(pathlib.Path, sys.argv[1:])
    peers = [Peer(*line.split("\t")) for line in peer_list.read_text().splitlines()]
    figures: Figures = collections.defaultdict(dict)
    failures: list[str] = []
    for load in settings.passes:
        cores = len(os.sched_getaffinity(0)) if load == BUSY else 0
        neighbours = [subprocess.Popen(["nice", "-n", "19", "sh", "-c", "while :; do :; done"]) for _ in range(cores)]
        try:
            measure(peers, settings, load, figures, failures)
        finally:
            for neighbour in neighbours:
                neighbour.kill()
    parts = [f"Runs for each median: {settings.rounds}\n", notes.read_text() + "".join(failures)]
    for caption, group in TABLES.items():
        if cases := [case for case in group if case in settings.cases]:
            parts += [f"{caption}\n", *(table(peers, cases, load, figures) for load in settings.passes)]
    (out / "peers.svg").write_text(picture(peers, settings, figures))
    (out / "peers.md").write_text("\n".join(parts))
    print("\n".join(parts), end="")
    return 1 if failures else 0


sys.exit(main())
