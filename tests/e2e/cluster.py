"""What the tests of clusters share: nodes with their files, and the command against all of them."""

import http.client
import json
import os
import pathlib
import shutil
import signal
import subprocess
from collections.abc import Sequence
from typing import Any

from broker import HILLOCK, HILLOCKD, WAIT_S, Process, wait_until

Rows = dict[str, dict[str, Any]]
SETTINGS = {"segment_size": "4MiB", "queue_retention": "1h", "stop_timeout": "2s"}
# All of 127/8 is loopback. With an address for each test program, a port stays free while its node is down.
HOST = f"127.{64 + (os.getpid() >> 16)}.{os.getpid() >> 8 & 255}.{os.getpid() & 255}"
turns = iter(range(20000, 30000, 20))


class Cluster:
    """Nodes are named by letters. Nothing runs before start."""

    def __init__(self, scratch: pathlib.Path, names: str = "abc", scheme: str = "tcp", **settings: str):
        self.scratch, self.names, self.scheme = scratch, names, scheme
        self.settings = {**SETTINGS, "cluster_key": f'"{scratch}/key"', **settings}
        self.port = next(turns)
        self.hosts = dict.fromkeys("abcde", HOST)
        self.before: dict[str, list[str]] = {}
        self.nodes: dict[str, Process] = {}
        self.options: list[object] = []
        (scratch / "key").write_text("a key for tests, and long enough\n")

    def url(self, name: str) -> str:
        return f"{self.scheme}://{self.hosts[name]}:{self.port + ord(name) - ord('a')}"

    def address(self, name: str) -> str:
        return f"{self.scheme}://{self.hosts[name]}:{self.port + 10 + ord(name) - ord('a')}"

    def urls(self, names: str = "") -> str:
        return ",".join(map(self.url, names or self.names))

    def command(self, name: str, **settings: str) -> list[object]:
        nodes = "{" + ", ".join(f'"{other}={self.address(other)}"' for other in self.names) + "}"
        config = self.scratch / f"{name}.conf"
        config.write_text("".join(f"{key} = {value}\n" for key, value in {"cluster": nodes, **self.settings, **settings}.items()))
        return [*self.before.get(name, []), HILLOCKD, "--config", config, "--node", name, "--data", self.scratch / name,
                "--listen", self.url(name)]

    def start(self, names: str = "", **settings: str) -> "Cluster":
        for name in names or self.names:
            self.nodes[name] = Process(["sh", "-c", 'exec "$@" 2>>"$0"', self.scratch / f"{name}.log", *self.command(name, **settings)])
        return self

    def end(self, names: str, number: int = signal.SIGKILL) -> None:
        for name in names:
            self.nodes[name].process.send_signal(number)
        for name in names:
            status = self.nodes.pop(name).end()
            if status != (-number if number == signal.SIGKILL else 0):
                raise AssertionError(f"{name} ended with {status}:\n{self.said(name)[-3000:]}")

    def wipe(self, names: str) -> None:
        for name in names:
            shutil.rmtree(self.scratch / name)

    def said(self, name: str) -> str:
        path = self.scratch / f"{name}.log"
        return path.read_text(errors="replace") if path.exists() else ""

    def says(self, name: str, words: str) -> None:
        wait_until(lambda: words in self.said(name), f"{name} says {words!r}")

    def call(self, args: Sequence[object], at: str = "", lines: str = "") -> "subprocess.CompletedProcess[str]":
        return subprocess.run([str(word) for word in (HILLOCK, "--server", self.urls(at), *self.options, *args)], input=lines,
                              capture_output=True, text=True, timeout=2 * WAIT_S, check=False)

    def run(self, *args: object, at: str = "", lines: str = "", status: int = 0) -> str:
        """What it prints; of a refusal, what it says."""
        done = self.call(args, at, lines)
        if done.returncode != status:
            raise AssertionError(f"hillock {args}: exit {done.returncode}, want {status}\n{done.stdout}{done.stderr}")
        return done.stdout + (done.stderr if status else "")

    def ask(self, *args: object, at: str = "") -> Any:
        return json.loads(self.run(*args, "-o", "json", at=at))

    def beside(self, *args: object, at: str = "") -> Process:
        return Process([HILLOCK, "--server", self.urls(at), *self.options, *args])

    def rows(self, at: str = "") -> Rows:
        return {row["name"]: row for row in json.loads(self.call(["cluster", "show", "-o", "json"], at).stdout or "[]")}

    def leader(self) -> str:
        return str(wait_until(lambda: next((name for name, row in self.rows().items() if row["role"] == "leader"), ""), "a leader"))

    def whole(self) -> str:
        """Waits until each node says that all are up and vote. The leader."""
        def leader_of(name: str) -> str:
            if self.nodes[name].process.poll() is not None:
                raise AssertionError(f"{name} has ended:\n{self.said(name)[-3000:]}")
            rows = self.rows(name)
            good = sorted(rows) == sorted(self.names) and all(row["state"] == "up" and row["lag"] < 20 for row in rows.values())
            return next((other for other, row in rows.items() if good and row["role"] == "leader"), "")

        def agreed() -> str:
            first = leader_of(self.names[0])
            return first if first and all(leader_of(name) == first for name in self.names[1:]) else ""
        return str(wait_until(agreed, "all nodes are up"))

    def followers(self) -> str:
        return self.names.replace(self.whole(), "")

    def lead(self, name: str) -> str:
        """Returns what the transfer prints. On a busy machine another node may win."""
        def transferred() -> str:
            done = self.call(["cluster", "transfer", name])
            return done.stdout if done.returncode == 0 else ""
        return str(wait_until(transferred, f"{name} leads"))

    def fill(self, kind: str, count: int, size: int = 20) -> None:
        self.run("submit", kind, "--lines", lines="".join(f"{number:0{size}}\n" for number in range(count)))

    def ready(self, kind: str) -> int:
        return int(self.ask("queue", "show", kind)["ready"])


class Probed(Cluster):
    """Node b also answers /readyz."""

    def command(self, name: str, **settings: str) -> list[object]:
        return [*super().command(name, **settings), *(["--listen", f"http://{HOST}:{self.port + 15}"] if name == "b" else [])]

    def readyz(self) -> str:
        link = http.client.HTTPConnection(HOST, self.port + 15, timeout=WAIT_S)
        link.request("GET", "/readyz")
        with link.getresponse() as answer:
            return f"{answer.status} {answer.read().decode()}"
