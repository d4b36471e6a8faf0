"""The process that keeps a worker's session while a task keeps the worker's GIL. It reads the lines of _pulse.py. See ADR 101.

1. While pulses arrive, or no task is running within its time limit, it has no connection.
2. Otherwise it resumes the worker's session and sends the heartbeats. The broker holds back tasks and events until the worker
   registers again, and then repeats its signals, so the worker misses nothing.
3. It gives back the tasks that have not started. The worker writes a start to the pipe, and then runs the task only if a PING of the last
   three heartbeats was answered. None is answered once the standby has the session. So three heartbeats later, the pipe has every start.
4. It hangs up without a GOODBYE at the next pulse, when the worker is paused or gone, when no task is running within its time limit, and
   when the worker has written no pulse, not even a late one, for `stall_timeout`. The session's grace period then begins."""

from __future__ import annotations

import asyncio
import contextlib
import json
import logging
import math
import os
import pathlib
import subprocess
import sys
import time
from typing import Any

from .._job import Ref
from .._net._link import Part, log
from ..client import Client
from ..errors import Closed, Error, Timeout
from ._address import context_of_files
from ._leases import VERBS

POLL_S = 0.1
PAUSE_CHECK_S = 1
ENDED = -math.inf
OVERDUE = b"the task has exceeded its time limit, and its worker hangs"
Message = dict[str, Any]


def is_paused(pid: int) -> bool:
    """By SIGSTOP or a debugger."""
    state = b""
    try:
        state = pathlib.Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2]
    except OSError:  # only Linux has that file
        with contextlib.suppress(OSError):
            state = subprocess.run(["ps", "-o", "stat=", "-p", str(pid)], capture_output=True, check=False).stdout
    return state.lstrip().startswith((b"T", b"t"))


class Started:
    """The tasks that the worker has started and not settled."""

    def __init__(self) -> None:
        # Each pulse follows the list of all those tasks, so older entries can go.
        self.before_pulse: dict[Ref, float] = {}
        self.since_pulse: dict[Ref, float] = {}

    def note(self, ref: Ref, left_s: float | None) -> None:
        """The earliest time counts, because the loop's list can arrive after the end that the task's thread has written."""
        deadline = ENDED if left_s is None else time.monotonic() + left_s
        self.since_pulse[ref] = min(deadline, self.since_pulse.get(ref, math.inf), self.before_pulse.get(ref, math.inf))

    def pulsed(self) -> None:
        self.before_pulse = self.since_pulse
        self.since_pulse = {}

    def deadlines(self) -> dict[Ref, float]:
        """When each task reaches its time limit, or ENDED."""
        return {**self.before_pulse, **self.since_pulse}


class Takeover(Part):
    """One period in which this process has the session."""

    def __init__(self, worker: Message, pulse: Message, started: Started) -> None:
        options = dict(worker["options"])
        options["tls"] = options["tls"] and context_of_files(*options["tls"])
        super().__init__(Client(worker["url"], **options)._link)

        self.pulse = pulse
        self.started = started

        # Of the current connection:
        self.starts_end_at = math.inf  # from this time on, the worker starts no task
        self.has_given_back = False
        self.failed: set[Ref] = set()

        # The link has not dialled yet. It resumes a session if it has had a WELCOME for it.
        self.link.session = self.link.hello["session"] = bytes.fromhex(worker["session"])
        self.link.welcome = {"store": pulse["store"], "features": pulse["features"]}
        self.link.learned = pulse["nodes"]

    def up(self, moved: bool) -> None:
        if moved:  # the ids now mean other tasks
            return self.end()

        heartbeat_ms = max(self.pulse["heartbeat_ms"], self.link.welcome["heartbeat_ms"])
        self.starts_end_at = time.monotonic() + 3 * heartbeat_ms / 1000
        self.has_given_back = False
        self.failed = set()

        # A broker that has restarted, or a new leader, keeps only the leases that the session lists soon.
        if self.link.welcome["epoch"] != self.pulse["epoch"]:
            self.list_leases(partial=True)
        self.report_starts()

    def list_leases(self, **kind: bool) -> None:
        self.link.send("Serve", {"entries": [], "held": list(self.started.deadlines()), **kind}, correlation=next(self.link.numbers))

    def report_starts(self) -> None:
        """The worker may not have had the time to report a start. Repeating one does no harm."""
        for ref in self.started.deadlines():
            self.link.send("Report", {"items": [(*ref, 0, 0, 0, VERBS["Start"], 0, 0)]})

    def advance(self, read_at: float) -> None:
        """read_at: a time before the last read of the pipe."""
        if not self.link.connection or read_at < self.starts_end_at:
            return

        if not self.has_given_back:
            self.has_given_back = True
            self.list_leases(complete=True)  # the broker takes back all others
            self.report_starts()

        # Its neighbours keep the session alive, so such a task is failed when it would have been lost with the session.
        grace_s = self.link.welcome["grace_ms"] / 1000
        for ref, deadline in self.started.deadlines().items():
            is_overdue = deadline != ENDED and read_at >= max(deadline, self.starts_end_at) + grace_s
            if is_overdue and ref not in self.failed:
                self.failed.add(ref)
                self.link.send("Report", {"items": [(*ref, len(OVERDUE), 0, 0, VERBS["Fail"], 0, Timeout.code)]}, OVERDUE)

    def down(self, error: Error) -> None:
        if self.link.over and not isinstance(self.link.over, Closed):
            log.error("the standby process cannot keep the session of its worker: %s", error)

    def end(self) -> None:
        self.link.over = Closed("the standby has let go of the session")
        self.link.task.cancel()


class Standby:
    def __init__(self) -> None:
        self.worker: Message = json.loads(sys.stdin.buffer.readline() or "{}")
        self.stall_timeout: float = self.worker.get("stall_timeout", 0)
        self.pulse: Message = {}
        self.unread = b""
        self.started = Started()
        self.takeover: Takeover | None = None
        self.pause_check_at = 0.0

        # Counted in turns of this process, so that a pause of the whole machine is not the worker's silence.
        self.silence = 0.0  # seconds since the last pulse that was on time
        self.stall = 0.0  # seconds since the last one of any kind

    def read(self) -> bool:
        """Takes in what the worker has written. Returns False if the worker has closed the pipe."""
        data = sys.stdin.buffer.read()
        if data is None:
            return True

        *lines, self.unread = (self.unread + data).split(b"\n")
        for message in map(json.loads, lines):
            if "started" in message:
                for task, attempt, epoch, left_s in message["started"]:
                    self.started.note((task, attempt, epoch), left_s)
            elif "late" in message:
                self.stall = 0
            else:
                self.stall = 0
                self.silence = 0
                self.pulse = message
                self.started.pulsed()
                self.stand_back()
        return bool(data)

    def stand_back(self, complaint: str = "") -> None:
        if self.takeover:
            if complaint:
                log.error("the worker %s, so the broker will take its tasks back", complaint)
            self.takeover.end()
            self.takeover = None

    def cover(self, read_at: float) -> None:
        """The worker's pulses have stopped."""
        last_deadline = max(self.started.deadlines().values(), default=ENDED)
        if last_deadline == ENDED:
            return self.stand_back()
        if last_deadline <= read_at:
            return self.stand_back("hangs beyond the time limit of its task")
        if self.stall >= self.stall_timeout:
            return self.stand_back(f"has hung for {self.stall_timeout:g} s (stall_timeout)")

        if not self.takeover or read_at >= self.pause_check_at:
            self.pause_check_at = read_at + PAUSE_CHECK_S
            if is_paused(self.worker["pid"]):
                self.silence = 0  # once it continues, it gets the time to send a pulse
                return self.stand_back()

        self.takeover = self.takeover or Takeover(self.worker, self.pulse, self.started)
        self.takeover.advance(read_at)

    async def run(self) -> None:
        os.set_blocking(sys.stdin.fileno(), False)

        # A process that a task has forked can keep the pipe open after the worker has died.
        while os.getppid() == self.worker.get("pid"):
            read_at = time.monotonic()
            if not self.read():
                break
            if self.pulse and self.silence >= self.pulse["silence"]:
                self.cover(read_at)

            await asyncio.sleep(POLL_S)
            self.silence += POLL_S
            self.stall += POLL_S
        self.stand_back()


def main() -> None:
    log.setLevel(logging.ERROR)  # the broker refuses a takeover while it still hears the worker, which is worth no warning
    asyncio.run(Standby().run())
