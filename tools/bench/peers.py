"""The turns of peers.sh, their table and their picture. Usage: peers.py LIST OUT-DIR"""

import collections
import json
import os
import pathlib
import random
import statistics
import subprocess
import sys
import time
from typing import NamedTuple

ROUNDS, SECONDS = int(os.environ.get("ROUNDS", 5)), float(os.environ.get("RUN_SECONDS", 1))
MOODS = ("quiet", "beside a neighbour")


class Peer(NamedTuple):
    name: str
    pid: str
    program: str
    port: str
    kind: str


class Case(NamedTuple):
    title: str
    size: int
    window: int
    rate: int = 0


CASES = [Case("128 B, window 1", 128, 1), Case("128 B, window 256", 128, 256), Case("128 B, window 1,024", 128, 1024),
         Case("1 KiB, window 256", 1024, 256), Case("16 KiB, window 256", 16384, 256),
         Case("median us at 1,000/s", 128, 256, 1000), Case("median us at 5,000/s", 128, 256, 5000)]
CPU = {CASES[1]: "broker CPU s for a million, window 256", CASES[2]: "the same, window 1,024"}
Figures = dict[tuple[str, str, str], float]  # by mood, peer and title


def run(peer: Peer, case: Case, count: int) -> tuple[float, float, float]:
    """Tasks a second, the median from due to settled, and the broker's CPU for a million."""
    clock, ours = ~int(peer.pid) << 3 | 2, peer.program.endswith("hillock")  # as clock_getcpuclockid
    words = f"{peer.port} {peer.kind} {count} {case.window} {case.size} {case.rate}"
    if ours:
        words = (f"bench task -s tcp://127.0.0.1:{peer.port} --count {count} --window {case.window} --prefetch {case.window} "
                 f"--size {case.size} --rate {case.rate} -o json")
    os.sync()  # what the one before has left to the kernel
    before = time.clock_gettime(clock)
    said = subprocess.run([peer.program, *words.split()], stdout=subprocess.PIPE, check=True, timeout=300).stdout
    rate, median = (json.loads(said)["tasks_per_s"], json.loads(said)["e2e_us"]["p50"]) if ours else said.split()
    return float(rate), float(median), (time.clock_gettime(clock) - before) / count * 1e6


def measure(peers: list[Peer], mood: str) -> Figures:
    runs = collections.defaultdict(list)
    for case in CASES:
        print(f"{mood}: {case.title}", file=sys.stderr)
        rates = {peer: run(peer, case, 100 if case.rate else 100 + case.window)[0] for peer in peers}
        for peer in (one for _ in range(ROUNDS) for one in random.sample(peers, len(peers))):  # who runs before whom shows in the rates
            rates[peer], median, cpu = run(peer, case, max(100, int(rates[peer] * SECONDS)))
            runs[mood, peer.name, case.title].append(median if case.rate else rates[peer])
            if case in CPU:
                runs[mood, peer.name, CPU[case]].append(cpu)
    return {key: statistics.median(values) for key, values in runs.items()}


def table(names: list[str], figures: Figures) -> str:
    titles = [case.title for case in CASES] + list(CPU.values())
    rows = [["tasks/s", *titles], ["---"] + ["---:"] * len(titles)]
    for mood in MOODS:
        rows.append([f"**{mood}**"] + [""] * len(titles))
        rows += [[name] + [f"{figures[mood, name, title]:,.{2 * (title in CPU.values())}f}" for title in titles]
                 for name in names]
        rows.append([f"{names[0]} / {names[1]}"] + [f"**{figures[mood, names[0], t] / figures[mood, names[1], t]:.2f}**" for t in titles])
    return "".join(f"| {' | '.join(row)} |\n" for row in rows)


def picture(names: list[str], figures: Figures) -> str:
    parts, y = [], 6
    for case in CASES[0], CASES[1], CASES[4]:
        most = max(figures[mood, name, case.title] for mood in MOODS for name in names)
        y += 24
        parts += [f'<text x="{210 + 340 * i}" y="{y}" font-weight="bold">{case.title}, {mood}</text>' for i, mood in enumerate(MOODS)]
        for name in names:
            y += 19
            colour = "#1a7f4b" if name == names[0] else "#c4c9cf" if "not durable" in name else "#57606a"
            parts.append(f'<text x="200" y="{y}" text-anchor="end">{name}</text>')
            for i, rate in enumerate(figures[mood, name, case.title] for mood in MOODS):
                x, width = 210 + 340 * i, max(1, round(250 * rate / most))
                parts.append(f'<rect x="{x}" y="{y - 11}" width="{width}" height="14" fill="{colour}"/>'
                             f'<text x="{x + width + 5}" y="{y}">{rate:,.0f}/s</text>')
        y += 14
    return "\n".join([f'<svg xmlns="http://www.w3.org/2000/svg" width="900" height="{y}" font-family="sans-serif" font-size="12">',
                      '<title>Tasks a second</title><rect width="100%" height="100%" fill="white"/>', *parts, "</svg>\n"])


def main() -> None:
    peers = [Peer(*line.split("\t")) for line in pathlib.Path(sys.argv[1]).read_text().splitlines()]
    peers[2:] = [peer for peer in peers[2:] if os.environ.get("ONLY", "") in peer.name]
    figures = measure(peers, MOODS[0])
    neighbours = [subprocess.Popen(["nice", "-n", "19", "sh", "-c", "while :; do :; done"]) for _ in os.sched_getaffinity(0)]
    try:
        figures |= measure(peers, MOODS[1])
    finally:
        for neighbour in neighbours:
            neighbour.kill()
    names, out = [peer.name for peer in peers], pathlib.Path(sys.argv[2])
    (out / "peers.svg").write_text(picture(names, figures))
    (out / "peers.md").write_text(table(names, figures))
    print(table(names, figures), end="")


main()
