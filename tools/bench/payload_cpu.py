#!/usr/bin/env python3
"""payload_cpu.py BUILD_DIR [BASELINE]: the CPU time of a task of 900 KiB in Python and TypeScript, and in BullMQ on Valkey or Redis.

Each figure covers the producer, the worker and the server. One task is in flight, its input is a JSON string, and its result is a number.
Both servers sync each write. The systems take turns, and a figure is the median of ROUNDS (5) rounds after a warm-up.

BASELINE is a checkout of another version, whose Python package then takes turns too. The server of BullMQ is VALKEY_SERVER,
or else valkey-server or redis-server on PATH. The script installs BullMQ from npm into a temporary directory, and uses the `node` on PATH.
SMALLER (1) divides the number of tasks in a round."""

import importlib
import os
import pathlib
import shutil
import subprocess
import sys

HERE = pathlib.Path(__file__).resolve().parent
sys.path[:0] = [str(HERE.parents[1]), str(HERE.parents[1] / "tests/e2e")]
from tools.bench import counters, servers  # noqa: E402
from tools.bench.medians import ratio, spread  # noqa: E402
from tools.bench.node_vs_bullmq import PACKAGES  # noqa: E402

toolchains = importlib.import_module("toolchains")

ROUNDS, TASKS = servers.count_setting("ROUNDS", 5), max(1, 60 // servers.count_setting("SMALLER", 1))
PYTHON_CLIENT = """
import os, sys, hillock
app = hillock.App("payload", f"tcp://127.0.0.1:{sys.argv[2]}")
measure = app.register(lambda text: len(text), name=sys.argv[1])
text = os.urandom(450 << 10).hex()
with app:
    for line in sys.stdin:
        for _ in range(int(line)):
            assert measure.submit(text).result() == len(text)
        print(flush=True)
"""


class System:
    """A client that is producer and worker. It runs as many tasks as each line of its input says, and then prints a line."""

    def __init__(self, site: servers.Site, command: list[object], server_pid: int) -> None:
        self.client = subprocess.Popen(list(map(str, command)), cwd=site.folder, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        site.stack.callback(self.client.kill)
        self.pids = self.client.pid, server_pid
        self.rounds: list[list[float]] = []

    def run_round(self) -> None:
        assert self.client.stdin and self.client.stdout
        before = [counters.cpu_seconds(pid) for pid in self.pids]

        print(TASKS, file=self.client.stdin, flush=True)
        if not self.client.stdout.readline():
            sys.exit(f"{self.client.args!r} has ended")
        counters.wait_until_idle(self.pids[1])

        self.rounds.append([(counters.cpu_seconds(pid) - start) / TASKS * 1000 for pid, start in zip(self.pids, before)])


def start_systems(site: servers.Site, build: pathlib.Path, peer: str, baseline: list[str]) -> dict[str, System]:
    (site.folder / "package.json").write_text("{}\n")
    toolchains.run(["npm", "install", "--prefer-offline", "--ignore-scripts", "--no-audit", "--no-fund", *PACKAGES], site.folder)
    (site.folder / "node_modules/hillock").symlink_to(toolchains.node_package())
    script = shutil.copy(HERE / "payload_cpu.mjs", site.folder)

    broker = servers.Hillock(site, build / "hillockd", build / "hillock", 1)
    redis_port = site.port()
    redis = site.start("redis", [peer, "--bind", "127.0.0.1", "--port", redis_port, "--dir", site.folder, "--save", "",
                                 "--appendonly", "yes", "--appendfsync", "always"])
    redis.wait_for("Ready to accept")

    def python(name: str, checkout: pathlib.Path) -> System:
        path = f"PYTHONPATH={checkout.resolve() / 'clientlib/python'}"
        return System(site, ["env", path, sys.executable, "-B", "-c", PYTHON_CLIENT, name, broker.ports[0]], broker.pids[0])

    return {"TypeScript": System(site, ["node", script, "hillock", broker.ports[0]], broker.pids[0]),
            "BullMQ": System(site, ["node", script, "bullmq", redis_port], redis.pid),
            "Python": python("present", HERE.parents[1]),
            **{"Python, baseline": python("baseline", pathlib.Path(checkout)) for checkout in baseline}}


def main() -> None:
    if len(sys.argv) not in (2, 3):
        sys.exit(__doc__)
    peer = servers.find_program("VALKEY_SERVER", "valkey-server") or shutil.which("redis-server")
    if not peer:
        sys.exit("Valkey and Redis are missing: set VALKEY_SERVER, or apt-get install redis-server")

    with servers.new_site(tls=False) as site:
        systems = start_systems(site, pathlib.Path(sys.argv[1]).resolve(), peer, sys.argv[2:])
        for _ in range(1 + ROUNDS):
            for system in systems.values():
                system.run_round()

    totals = {name: [sum(parts) for parts in system.rounds[1:]] for name, system in systems.items()}
    print(f"BullMQ uses {os.path.basename(peer)} {servers.version_of(peer, '--version')}.\n")
    print("| CPU ms for a task of 900 KiB | Producer and worker | Server | All | All / BullMQ's |\n|---|---:|---:|---:|---:|")
    for name, system in systems.items():
        client, server = map(spread, zip(*system.rounds[1:]))
        print(f"| {name} | {client} | {server} | {spread(totals[name])} | {ratio(totals[name], totals['BullMQ'])} |")


if __name__ == "__main__":
    main()
