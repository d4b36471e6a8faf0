"""The process that keeps a worker's session while a task keeps the worker's GIL. It reads the lines of _pulse.py. See ADR 101.

1. While pulses arrive, it has no connection.
2. When they stop, it resumes the worker's session and sends the heartbeats. The broker holds back tasks and events until the worker
   registers again, and then repeats its signals, so the worker misses nothing.
3. It hangs up without a GOODBYE at the next pulse, when the worker is paused or gone, and when the worker has written no pulse, not even a
   late one, for `stall_timeout`. The session's grace period then begins."""

from __future__ import annotations

import asyncio
import json
import logging
import os
import pathlib
import sys
from typing import Any

from .._job import Ref
from .._net._link import Part, log
from ..client import Client
from ..errors import Closed, Error
from ._address import context_of_files
from ._leases import VERBS

POLL_S = 0.1
Message = dict[str, Any]


class Takeover(Part):
    """One period in which this process has the session."""

    def __init__(self, worker: Message, pulse: Message, started: set[Ref]) -> None:
        options = dict(worker["options"])
        options["tls"] = options["tls"] and context_of_files(*options["tls"])
        super().__init__(Client(worker["url"], **options)._link)

        self.pulse = pulse
        self.started = started

        # The link has not dialled yet. It resumes a session if it has had a WELCOME for it.
        self.link.session = self.link.hello["session"] = bytes.fromhex(worker["session"])
        self.link.welcome = {"store": pulse["store"]}
        self.link.learned = pulse["nodes"]

    def up(self, moved: bool) -> None:
        if moved:  # the ids now mean other tasks
            self.started = set()

        # A broker that has restarted, or a new leader, keeps only the leases that the session lists.
        if self.link.welcome["epoch"] != self.pulse["epoch"]:
            self.link.send("Serve", {"entries": [], "held": list(self.started)}, correlation=next(self.link.numbers))

        # The worker may not have had the time to report a start. Repeating one does no harm.
        for ref in self.started:
            self.link.send("Report", {"items": [(*ref, 0, 0, 0, VERBS["Start"], 0, 0)]})

    def down(self, error: Error) -> None:
        if self.link.over and not isinstance(self.link.over, Closed):
            log.error("the standby process cannot keep the session of its worker: %s", error)

    def end(self) -> None:
        self.link.over = Closed("the worker has taken its session back")
        self.link.task.cancel()


class Standby:
    def __init__(self) -> None:
        self.worker: Message = json.loads(sys.stdin.buffer.readline() or "{}")
        self.stall_timeout: float = self.worker.get("stall_timeout", 0)
        self.pulse: Message = {}
        self.unread = b""
        self.takeover: Takeover | None = None

        # Counted in turns of this process, so that a pause of the whole machine is not the worker's silence.
        self.silence = 0.0  # seconds since the last pulse that was on time
        self.stall = 0.0  # seconds since the last one of any kind

        # Each pulse follows the list of all running tasks, so older entries can go.
        self.started_before_pulse: set[Ref] = set()
        self.started_since_pulse: set[Ref] = set()

    def read(self) -> bool:
        """Takes in what the worker has written. Returns False if the worker has closed the pipe."""
        data = sys.stdin.buffer.read()
        if data is None:
            return True

        *lines, self.unread = (self.unread + data).split(b"\n")
        for message in map(json.loads, lines):
            if "started" in message:
                self.started_since_pulse.update((task, attempt, epoch) for task, attempt, epoch in message["started"])
            elif "late" in message:
                self.stall = 0
            else:
                self.stall = 0
                self.pulse = message
                self.started_before_pulse = self.started_since_pulse
                self.started_since_pulse = set()
                self.stand_back()
        return bool(data)

    def stand_back(self) -> None:
        self.silence = 0
        if self.takeover:
            self.takeover.end()
            self.takeover = None

    def worker_is_paused(self) -> bool:
        """By SIGSTOP or a debugger. Only Linux shows that."""
        try:
            status = pathlib.Path(f"/proc/{self.worker['pid']}/stat").read_bytes()
        except OSError:
            return False
        return status.rpartition(b")")[2].split()[0] in (b"T", b"t")

    async def run(self) -> None:
        os.set_blocking(sys.stdin.fileno(), False)

        # A process that a task has forked can keep the pipe open after the worker has died.
        while self.read() and os.getppid() == self.worker.get("pid"):
            is_silent = bool(self.pulse) and self.silence >= self.pulse["silence"]
            if self.stall >= self.stall_timeout:
                if self.takeover:
                    log.error("the worker has hung for %g s (stall_timeout), so the broker will take its tasks back", self.stall_timeout)
                self.stand_back()
            elif is_silent and self.worker_is_paused():
                self.stand_back()
            elif is_silent and not self.takeover:
                self.takeover = Takeover(self.worker, self.pulse, self.started_before_pulse | self.started_since_pulse)

            await asyncio.sleep(POLL_S)
            self.silence += POLL_S
            self.stall += POLL_S
        self.stand_back()


def main() -> None:
    log.setLevel(logging.ERROR)  # the broker refuses a takeover while it still hears the worker, which is worth no warning
    asyncio.run(Standby().run())
