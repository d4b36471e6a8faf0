#!/usr/bin/env python3
"""rxon_load.py BUILD_DIR [WORKERS [TASKS]]: what RXON workers cost a gateway: 10,000 that wait, and 100,000 tasks done by 200.

Starts its own broker and gateway on loopback. A waiting worker has three skills, polls, and sends a heartbeat every 15 s; heartbeats
share a few connections. Where `ulimit -Hn` is too low, it takes fewer workers and says so. 0 leaves a part out."""

import collections
import json
import os
import pathlib
import resource
import select
import socket
import sys
import tempfile
import time
from collections.abc import Generator

sys.path[:0] = (str(pathlib.Path(__file__).resolve().parents[2] / folder) for folder in ("tests/e2e", "tests/e2e/web"))
from rxon_workers import Site, Worker  # type: ignore  # noqa: E402

os.environ.setdefault("HILLOCKD_HISTORY", "1d")  # as `hillock up` sets it
Script = Generator[bytes, bytes, None]  # gives requests, and gets the bodies of their answers
BUSY_WORKERS, BEAT_S, WATCH_S = 200, 15, 50


class Load:
    def __init__(self, site: Site) -> None:
        self.site, self.epoll = site, select.epoll()
        self.links: dict[int, tuple[socket.socket, Script, bytearray]] = {}
        self.counts: collections.Counter[str] = collections.Counter()

    def add(self, script: Script) -> None:
        link = socket.create_connection(("127.0.0.1", self.site.gateway.port))
        self.links[link.fileno()] = link, script, bytearray()
        self.epoll.register(link, select.EPOLLIN)
        link.sendall(next(script))

    def turn(self, wait_s: float) -> None:
        for fd, _ in self.epoll.poll(wait_s):
            link, script, got = self.links[fd]
            got += link.recv(65536) or sys.exit("the gateway has hung up")
            if not got.endswith(b"\r\n\r\n" if got[9:12] == b"204" else (b"}", b"}\n")):
                continue
            if got[9:11] != b"20" or b"ignored" in got:
                sys.exit(got.decode())
            link.sendall(script.send(bytes(got.partition(b"\r\n\r\n")[2])))
            got.clear()

    def worker(self, number: int) -> Script:
        w = Worker(self.site, name=f"n{number}")
        yield w.bytes_of("register", supported_skills=[{"name": name} for name in ("echo", "resize", "crop")])
        self.counts["registered"] += 1
        poll = w.bytes_of("poll", query="timeout=30.0&available_skills=echo,resize,crop")
        result = w.bytes_of("success", {"task_id": "T" * 40, "job_id": "1"})
        while True:
            if task := (yield poll):
                yield result.replace(b"T" * 40 + b'"', (json.loads(task)["task_id"] + '"').ljust(41).encode())
                self.counts["done"] += 1

    def beats(self) -> Script:
        while True:
            yield b""

    def register(self, count: int, spread_s: float) -> None:
        begun = time.monotonic()
        while self.counts["registered"] < count:
            while len(self.links) < min(count, self.counts["registered"] + 100, count * (time.monotonic() - begun) / spread_s):
                self.add(self.worker(len(self.links)))
            self.turn(0.001)

    def cpu_s(self) -> float:
        threads = pathlib.Path(f"/proc/{self.site.gateway.process.pid}/task").glob("*/schedstat")
        return sum(int(path.read_text().split()[0]) for path in threads) / 1e9


def waiting(load: Load, count: int) -> None:
    load.register(count, 25)
    for _ in range(16):
        load.add(load.beats())
    lines, w, sent = list(load.links.values())[-16:], Worker(load.site), 0
    begun, before = time.monotonic(), load.cpu_s()
    while (passed := time.monotonic() - begun) < WATCH_S:
        while sent < passed * count / BEAT_S:
            w.name, sent = f"n{sent % count}", sent + 1
            lines[sent % 16][0].sendall(w.bytes_of("heartbeat", current_tasks=[], status="idle"))
        load.turn(0.001)
    proc = pathlib.Path(f"/proc/{load.site.gateway.process.pid}")
    megabytes, share = int((proc / "status").read_text().split("VmHWM:")[1].split()[0]) * 1024 / 1e6, (load.cpu_s() - before) / passed
    print(f"{count} waiting workers: {megabytes:.0f} MB, {share:.1%} of a core, {len(os.listdir(proc / 'fd'))} descriptors")


def working(load: Load, count: int) -> None:
    site = load.site
    site.ask("queue", "create", "echo")
    site.ask("queue", "pause", "echo")
    (site.scratch / "lines").write_text('{"n":1,"text":"a small task"}\n' * count)
    site.ask("submit", "echo", "--lines", "--file", site.scratch / "lines")
    load.register(BUSY_WORKERS, 0.1)
    begun, before = time.monotonic(), load.cpu_s()
    site.ask("queue", "resume", "echo")
    while load.counts["done"] < count:
        load.turn(1)
    print(f"{count} tasks: {(load.cpu_s() - before) / count * 1e6:.1f} us of the gateway for each, "
          f"{count / (time.monotonic() - begun):.0f} a second")


def main(workers: int = 10000, tasks: int = 100000) -> None:
    files = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (files, files))
    if workers > files * 9 // 20:
        workers = files * 9 // 20
        print(f"{files} descriptors are enough for {workers} workers only")
    for part, count in (working, tasks), (waiting, workers):
        with tempfile.TemporaryDirectory() as scratch:
            site = Site(pathlib.Path(scratch), closed=True, heartbeat="5s", log_level="error")
            try:
                if count:
                    part(Load(site), count)
            finally:
                site.gateway.kill_group()
                site.broker.kill_group()


main(*map(int, sys.argv[2:]))
