#!/usr/bin/env python3
"""How long a cluster with a large backlog confirms nothing after its leader is killed.

Starts three nodes on loopback and submits the backlog. Each round kills the leader with SIGKILL, measures the time
to the next confirm, restarts the killed node, and checks that the new leader is still in office when that node has caught up.
10 million tasks need about 3 GB of memory for each node, and up to 2 GB more for each while they write a checkpoint."""

import argparse
import json
import os
import pathlib
import subprocess
import sys
import tempfile
import time
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2]))
from tools.bench.medians import spread  # noqa: E402

NAMES, BATCH, PATIENCE_S = "abc", 100_000, 600


class Cluster:
    def __init__(self, build: pathlib.Path, scratch: pathlib.Path, port: int) -> None:
        self.build, self.scratch = build, scratch
        self.urls = {name: f"tcp://127.0.0.1:{port + i}" for i, name in enumerate(NAMES)}
        self.nodes: dict[str, subprocess.Popen[bytes]] = {}
        members = ", ".join(f'"{name}=tcp://127.0.0.1:{port + 10 + i}"' for i, name in enumerate(NAMES))
        (scratch / "key").touch(0o600)
        (scratch / "key").write_text("a key for a benchmark on loopback\n")
        (scratch / "conf").write_text(f'cluster = {{{members}}}\ncluster_key = "{scratch}/key"\n')

    def start(self, name: str) -> None:
        options = ["--config", str(self.scratch / "conf"), "--node", name, "--data", str(self.scratch / name), "--listen", self.urls[name]]
        with open(self.scratch / f"{name}.log", "ab") as log:
            self.nodes[name] = subprocess.Popen([str(self.build / "hillockd"), *options], stdout=log, stderr=log)

    def kill(self, name: str) -> subprocess.Popen[bytes]:
        self.nodes[name].kill()
        return self.nodes.pop(name)

    def call(self, *args: str, lines: str = "") -> "subprocess.CompletedProcess[str]":
        servers = ",".join(self.urls[name] for name in self.nodes)
        return subprocess.run([str(self.build / "hillock"), "--server", servers, *args], input=lines, capture_output=True, text=True,
                              timeout=PATIENCE_S, check=False)

    def ask(self, *args: str) -> Any:
        return json.loads(self.call(*args, "-o", "json").stdout or "[]")

    def leader(self) -> str:
        """Waits until all nodes are up and have applied the log."""
        deadline = time.monotonic() + PATIENCE_S
        while time.monotonic() < deadline:
            rows = self.ask("cluster", "show")
            leaders = [row["name"] for row in rows if row["role"] == "leader"]
            if leaders and len(rows) == len(NAMES) and all(row["state"] == "up" and row["lag"] == 0 for row in rows):
                return str(leaders[0])
            time.sleep(0.5)
        sys.exit(f"the nodes were not all up within {PATIENCE_S} s:\n{self.logs()[-3000:]}")

    def logs(self) -> str:
        return "".join((self.scratch / f"{name}.log").read_text(errors="replace") for name in NAMES)

    def deposed(self) -> int:
        return self.logs().count("leads no more")


def fill(cluster: Cluster, count: int, option: str) -> None:
    for done in range(0, count, BATCH):
        result = cluster.call("submit", "bench.v1.Backlog", "-", "--lines", option, "1d", lines="x\n" * min(BATCH, count - done))
        if result.returncode != 0:
            sys.exit(f"submit failed after {done} tasks: {result.stderr}")


def one_round(cluster: Cluster, watch_s: float) -> tuple[float, int]:
    """Returns the seconds to the first confirm, and how many leaders were deposed afterwards."""
    old = cluster.leader()
    deposed = cluster.deposed()
    began = time.monotonic()
    killed = cluster.kill(old)
    while cluster.call("submit", "bench.v1.Probe", "-p", "x", "--timeout", "10s").returncode != 0:
        if time.monotonic() > began + 60:
            sys.exit(f"nothing was confirmed for 60 s; {cluster.deposed() - deposed} leaders were deposed")
    took_s = time.monotonic() - began
    killed.wait()
    cluster.start(old)
    cluster.leader()
    time.sleep(watch_s)
    return took_s, cluster.deposed() - deposed


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("build", type=pathlib.Path, help="the directory with hillockd and hillock")
    parser.add_argument("--count", type=int, default=10_000_000, help="tasks in the backlog (10 million)")
    parser.add_argument("--rounds", type=int, default=5, help="how many leaders to kill (5)")
    parser.add_argument("--expiring", action="store_true", help="submit tasks that expire in a day instead of tasks delayed by a day")
    parser.add_argument("--watch", type=float, default=5, help="seconds to watch the new leader after the killed node is back (5)")
    parser.add_argument("--port", type=int, default=26030, help="the first of the ports to use (26030)")
    args = parser.parse_args()
    os.environ.setdefault("HILLOCKD_HISTORY", "1d")  # as `hillock up` sets it
    with tempfile.TemporaryDirectory(prefix="hillock-takeover-") as scratch:
        cluster = Cluster(args.build.resolve(), pathlib.Path(scratch), args.port)
        try:
            for name in NAMES:
                cluster.start(name)
            cluster.leader()
            fill(cluster, args.count, "--expires" if args.expiring else "--delay")
            print(f"{args.count} tasks submitted, {cluster.deposed()} leaders deposed meanwhile", flush=True)
            rounds = []
            for _ in range(args.rounds):
                rounds.append(one_round(cluster, args.watch))
                print(f"first confirm after {rounds[-1][0]:.2f} s, {rounds[-1][1]} leaders deposed", flush=True)
        finally:
            for name in list(cluster.nodes):
                cluster.kill(name).wait()

    print(f"\nSeconds until the first confirm: {spread(took_s for took_s, _ in rounds)}")
    return 1 if any(deposed for _, deposed in rounds) else 0


if __name__ == "__main__":
    sys.exit(main())
