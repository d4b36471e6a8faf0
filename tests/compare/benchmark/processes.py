"""Starts the processes of a trial, and keeps what the kernel has counted for each role: broker, gateway, producer and worker."""

import contextlib
import pathlib
import re
import signal
import subprocess
from collections.abc import Sequence

from tools.bench import counters, servers

STOP_S = 40


class Process(servers.Process):
    """An empty role is a process that is not measured."""

    def __init__(self, log: pathlib.Path, role: str, command: Sequence[object], **environment: str) -> None:
        super().__init__(log, command, environment | {"PROGRAM_NAME": log.stem})
        self.name, self.role = log.stem, role
        self.cpu_s = self.peak_bytes = self.read_bytes = 0.0
        self.was_stopped = self.was_killed = False

    def sample(self) -> None:
        """The children of a worker are its handlers, whereas those of a broker write its checkpoints."""
        if not self.role or self.poll() is not None:
            return

        with contextlib.suppress(OSError, IndexError):  # it has just crashed
            self.cpu_s = (counters.cpu_seconds if self.role == "broker" else counters.own_cpu_seconds)(self.pid)
            self.peak_bytes = 1024 * self.counter("status", "VmHWM")
            self.read_bytes = self.counter("io", "read_bytes")

    def counter(self, file: str, name: str) -> int:
        return int(re.findall(rf"(?m)^{name}:\s+(\d+)", pathlib.Path(f"/proc/{self.pid}/{file}").read_text())[0])

    def order(self, *words: object) -> None:
        assert self.stdin
        with contextlib.suppress(BrokenPipeError):  # it counts as a crash
            self.stdin.write(f"{' '.join(map(str, words))}\n".encode())
            self.stdin.flush()

    def stop(self) -> None:
        """Sends SIGTERM, and waits. A process that does not end in time counts as a crash."""
        self.sample()
        self.was_stopped = True
        self.send_signal(signal.SIGTERM)
        try:
            self.wait(STOP_S)
        except subprocess.TimeoutExpired:
            self.end()

    def crash(self) -> None:
        self.sample()
        self.was_killed = True
        self.end()

    def has_crashed(self) -> bool:
        status = self.poll()
        return status is not None and not self.was_killed and not (self.was_stopped and status == 0)


class Processes(list[Process]):
    def __init__(self, folder: pathlib.Path) -> None:
        super().__init__()
        self.folder = folder

    def start(self, name: str, role: str, command: Sequence[object], **environment: str) -> Process:
        self.append(Process(self.folder / f"{name}-{len(self)}.log", role, command, **environment))
        return self[-1]

    def totals(self) -> dict[str, float]:
        """The figures that add up over time."""
        totals = {"bytes read from disk": 0.0}
        for process in (process for process in self if process.role):
            process.sample()
            totals[f"{process.role} CPU"] = totals.get(f"{process.role} CPU", 0) + process.cpu_s
            totals["bytes read from disk"] += process.read_bytes if process.role == "broker" else 0
        return totals

    def peaks(self) -> dict[str, float]:
        roles = {process.role for process in self} - {""}
        return {f"{role} memory": max(process.peak_bytes for process in self if process.role == role) for role in roles}

    def end(self) -> None:
        for process in reversed(self):
            process.end()
