#!/usr/bin/env python3
"""go_vs_c.py BUILD_DIR [TASKS [ROUNDS]]: tasks with empty handlers, through the Go library and through the C library.

One broker, and the clients in turns. Each has one producer and one worker connection in one process, payloads of 128 bytes, durable
confirms, and a window and a prefetch of 8,192. The figures are medians. Default: 2,000,000 tasks and 5 rounds. The broker's data is in
TMPDIR, which must be on a real disk. Needs Go 1.21 or later."""

import importlib
import json
import os
import pathlib
import shutil
import statistics
import subprocess
import sys
import tempfile

HERE = pathlib.Path(__file__).resolve().parent
SHAPE = ["--size", "128", "--window", "8192", "--prefetch", "8192"]


def main(count: int = 2_000_000, rounds: int = 5) -> None:
    os.environ.setdefault("HILLOCKD_HISTORY", "1d")  # as `hillock up` sets it
    sys.path.insert(0, str(HERE.parents[1] / "tests/e2e"))
    broker, toolchains = map(importlib.import_module, ("broker", "toolchains"))

    with tempfile.TemporaryDirectory() as temporary:
        folder = pathlib.Path(temporary)
        shutil.copy(HERE / "go_task.go", folder)
        toolchains.make_go_project(folder)
        toolchains.go("build", "-race=false", "-o", "go_task", "go_task.go", folder=folder)
        clients: dict[str, list[object]] = {
            "C": [broker.HILLOCK, "bench", "task", "--history", os.environ["HILLOCKD_HISTORY"], "-o", "json"],
            "Go, raw bytes, `SubmitAsync`": [folder / "go_task"],
            "Go, raw bytes, `SubmitMany` of 256": [folder / "go_task", "--many", 256],
            "Go, a struct as JSON, `SubmitAsync`": [folder / "go_task", "--json"]}
        runs: dict[str, list[dict[str, float]]] = {name: [] for name in clients}
        server = broker.Process([broker.HILLOCKD, "--data", folder / "data", "--listen", "tcp://127.0.0.1:0", "--log-level", "error"])
        try:
            env = os.environ | {"HILLOCK_URL": server.wait_for(r"(tcp://\S+)\n")[1]}
            for turn in range(rounds):
                for place, (name, command) in enumerate(clients.items()):
                    arguments = [*map(str, command), *SHAPE, "--count", str(count), "--queue", f"bench-{turn}-{place}"]
                    runs[name].append(json.loads(subprocess.run(arguments, env=env, stdout=subprocess.PIPE, check=True).stdout))
        finally:
            server.kill_group()

    print("| Library | Tasks/s | Lowest to highest | Share of C | Client CPU per task |\n|---|---|---|---|---|")
    rates = {name: [run["tasks_per_s"] for run in results] for name, results in runs.items()}
    for name, results in runs.items():
        rate, cpu = statistics.median(rates[name]), statistics.median(run["client_cpu_s_per_million"] for run in results)
        print(f"| {name} | {rate:,.0f} | {min(rates[name]):,.0f} to {max(rates[name]):,.0f} | "
              f"{rate / statistics.median(rates['C']):.0%} | {cpu:.2f} µs |")


if __name__ == "__main__":
    if not 2 <= len(sys.argv) <= 4:
        sys.exit(__doc__)
    main(*map(int, sys.argv[2:]))
