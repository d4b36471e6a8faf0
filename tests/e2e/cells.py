"""What the tests of cells share: a source and the new cell that a move makes from it."""

import json
import pathlib
import subprocess
from collections.abc import Sequence
from typing import Any

from broker import HILLOCK, WAIT_S, Broker, Process, equal, offline
from ports import free_port

SMALL = {"segment_size": "1MiB", "batch_size": "256KiB"}
SETTINGS = {**SMALL, "session_grace": "20s"}


def run(url: str, *args: object, status: int = 0, lines: str = "") -> str:
    """What the command prints; of a refusal, what it says."""
    done = subprocess.run([str(word) for word in (HILLOCK, "--server", url, *args)], input=lines, capture_output=True, text=True,
                          timeout=4 * WAIT_S, check=False)
    equal(done.returncode, status, f"the exit code of {args}, which said {done.stdout}{done.stderr}")
    return done.stderr if status else done.stdout


def ask(url: str, vnet: str, *args: object) -> Any:
    return json.loads(run(url, "--namespace", vnet, *args, "-o", "json"))


def moves(url: str) -> list[tuple[str, ...]]:
    return [(row["vnet"], row["state"], row["cleanup"]) for row in json.loads(run(url, "namespace", "ls", "-o", "json"))]


def make_copy(source: pathlib.Path, target: pathlib.Path, vnet: str, flags: Sequence[object] = ()) -> None:
    """`flags` are those of `hillockd recover`."""
    backup = target.with_suffix(".backup")
    run("mock://", "backup", source, backup)
    run("mock://", "restore", backup, target, "--only", vnet)
    done = offline("recover", target, *flags)
    equal(done.returncode, 0, done.stdout + done.stderr)


class Cell:
    """A single node that keeps its port over restarts."""

    def __init__(self, data: pathlib.Path, **settings: str) -> None:
        self.data, self.settings, self.port = data, {**SETTINGS, **settings}, free_port()
        self.url = f"tcp://127.0.0.1:{self.port}"

    def start(self) -> "Cell":
        self.broker = Broker(self.data, port=self.port, **self.settings)
        return self

    def crash(self) -> None:
        self.broker.kill_group()
        self.start()

    def move_arguments(self, vnet: str) -> list[object]:
        return ["namespace", "move", vnet, "--to", self.data.name, "--to-url", self.url, "--wait", "60s"]

    def begin_move(self, source: str, vnet: str, *more: object) -> Process:
        return Process([HILLOCK, "--server", source, *self.move_arguments(vnet), *more])

    def take(self, source: "Cell", vnet: str, *flags: object) -> "Cell":
        """The whole move."""
        run(source.url, "namespace", "pause", vnet, "--to", self.data.name, "--drain", "0s")
        make_copy(source.data, self.data, vnet, flags)
        run(source.url, *self.start().move_arguments(vnet))
        return self
