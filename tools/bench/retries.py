#!/usr/bin/env python3
"""retries.py BUILD_DIR [CONCURRENCY [ROUNDS [WORKER...]]]: retries and wake-ups of steps beside first attempts, with a distant broker.

Each worker is 10 ms from the broker, has no prefetch, and works off a backlog of 40 tasks for each slot with an empty handler. The
function with steps waits for one message: its first attempt ends with the suspension, and its wake-up with the result. The figures are
medians. Default: a concurrency of 16, 3 rounds, and all workers. Needs Node, Go, and the target retries_worker."""

import asyncio
import importlib
import os
import pathlib
import shutil
import statistics
import sys
import tempfile
import time
from typing import Any

HERE = pathlib.Path(__file__).resolve().parent
ROUND_TRIP_S, TASKS_PER_SLOT = 0.01, 40
PLAIN, WAITS = "bench.plain", "bench.waits"

if len(sys.argv) < 2:
    sys.exit(__doc__)
sys.path[:0] = [str(HERE.parents[1] / "tests" / name) for name in ("e2e", "workers")]
broker, package, row, toolchains = map(importlib.import_module, ("broker", "package", "row", "toolchains"))
hillock = package.hillock


def worker_command(name: str, type: str, concurrency: int, folder: pathlib.Path) -> list[object] | None:
    """None if this worker has no steps. It runs in `folder`, which has a copy of the programs."""
    c_worker = pathlib.Path(sys.argv[1]).resolve() / "retries_worker"
    answer_each = """exec bash -c 'while read -r size _; do read -r -N "$size" _; echo "0 0"; done'"""
    commands: dict[str, list[object]] = {
        "c_loop": [c_worker, "loop", type],
        "c_pool": [c_worker, "pool", type],
        "work": [broker.HILLOCK, "work", type, "--quiet", "--concurrency", concurrency, "--keep", "--exec", answer_each],
        "python": [sys.executable, "empty.py"],
        "py_command": [sys.executable, "-m", "hillock", "worker", "empty:app", "--processes", 2],
        "node": ["node", "empty.mjs"],
        "go": [folder / "empty"],
    }
    if name == "node" and not (folder / "node_modules").exists():
        toolchains.make_node_project(folder)
    if name == "go" and not (folder / "empty").exists():
        toolchains.make_go_project(folder)
        toolchains.go("build", "-race=false", "-o", "empty", "empty.go", folder=folder)

    # A step blocks its handler, so the one thread of a C loop would have a concurrency of 1.
    return None if type == WAITS and name in ("work", "c_loop") else commands[name]


class Backlog:
    """The tasks of one type. Their queue is paused, except while its rate is measured."""

    def __init__(self, server: Any, client: Any, type: str, count: int) -> None:
        self.server, self.client, self.type, self.count = server, client, type, count
        client.request("queue pause", type)

    def queue(self) -> Any:
        return next(queue for queue in self.client.request("queue list")["queues"] if queue["name"] == self.type)

    async def submit(self) -> list[int]:
        async with hillock.Client(self.server.url) as client:
            return list(await asyncio.gather(*(client.submit(self.type, b"{}") for _ in range(self.count))))

    async def wake(self, tasks: list[int]) -> None:
        async with hillock.Client(self.server.url) as client:
            await asyncio.gather(*(client.send(task, "go", 1) for task in tasks))

    async def fail_each_once(self) -> None:
        held, all_held, paused = [], asyncio.Event(), asyncio.Event()

        async def fail(job: Any) -> None:
            held.append(job)
            if len(held) == self.count:
                all_held.set()
            await paused.wait()
            raise hillock.Transient("an outage")

        async with hillock.Client(self.server.url) as client:
            await client.serve(self.type, fail, concurrency=self.count)
            await client.request("queue resume", self.type)
            await all_held.wait()
            await client.request("queue pause", self.type)
            paused.set()
            while self.queue()["ready"] < self.count:
                await asyncio.sleep(0.01)

    def rate(self, command: list[object], **process: Any) -> float:
        worker = broker.Process(command, **process)
        try:
            broker.wait_until(lambda: self.queue()["workers"] and self.queue()["ready"] == self.count, "the worker has registered")
            time.sleep(1)  # it may still be starting its processes

            self.client.request("queue resume", self.type)
            began = time.monotonic()
            broker.wait_until(lambda: not any(map(self.queue().get, ("ready", "leased"))), "the backlog is gone", 600, 0.005)
            took = time.monotonic() - began
            self.client.request("queue pause", self.type)
        finally:
            worker.end(15)
        return self.count / took


def measure(name: str, concurrency: int, server: Any, url: str, folder: pathlib.Path) -> list[float]:
    """The rates of first attempts and of retries. If the worker has steps, also those of its first attempts and wake-ups."""
    process = {"cwd": folder, "env": os.environ | {"HILLOCK_URL": url, "CONCURRENCY": str(concurrency)}}
    with hillock.blocking.Client(server.url) as client:
        plain, waits = (Backlog(server, client, type, TASKS_PER_SLOT * concurrency) for type in (PLAIN, WAITS))
        command = worker_command(name, PLAIN, concurrency, folder) or []
        asyncio.run(plain.submit())
        rates = [plain.rate(command, **process)]

        asyncio.run(plain.submit())
        asyncio.run(plain.fail_each_once())
        rates.append(plain.rate(command, **process))

        if command := worker_command(name, WAITS, concurrency, folder) or []:
            tasks = asyncio.run(waits.submit())
            rates.append(waits.rate(command, **process))
            asyncio.run(waits.wake(tasks))
            rates.append(waits.rate(command, **process))
    return rates


def main(concurrency: int, rounds: int, names: list[str]) -> None:
    print("| Worker | First attempts/s | Retries/s | Ratio | With steps: first attempts/s | Wake-ups/s | Ratio |\n|---|" + "---:|" * 6)
    with tempfile.TemporaryDirectory() as temporary:
        folder = pathlib.Path(shutil.copytree(HERE / "retries", pathlib.Path(temporary, "workers")))
        server = broker.Broker(pathlib.Path(temporary, "data"), heartbeat="5s")
        proxy = row.ProxyProcess(server.url, ROUND_TRIP_S)
        try:
            for type in PLAIN, WAITS:
                server.run("queue", "create", type)
            for name in names:
                runs = [measure(name, concurrency, server, proxy.url, folder) for _ in range(rounds)]
                rates = [statistics.median(column) for column in zip(*runs)]
                pairs = [f"{first:,.0f} | {again:,.0f} | {again / first:.2f}" for first, again in zip(rates[::2], rates[1::2])]
                print(f"| {name} | {' | '.join([*pairs, '| |'][:2])} |", flush=True)
        finally:
            proxy.kill_group()
            server.kill_group()


if __name__ == "__main__":
    numbers = [*map(int, sys.argv[2:4]), *[16, 3][len(sys.argv[2:4]):]]
    main(numbers[0], numbers[1], sys.argv[4:] or ["c_loop", "c_pool", "work", "python", "py_command", "node", "go"])
