"""Tells a standby process (_standby.py) that this worker's connection is being looked after. See ADR 101.

The pools solo, threads and gevent run tasks in the process that has the connection. A task that keeps the GIL there stops the client's
loop, and with it the heartbeats."""

from __future__ import annotations

import json
import os
import subprocess
import sys
import time
from typing import Any

from .._job import Ref
from .._net._link import log
from .._shared import Shared
from ._address import TLS_FILES
from ._leases import Lease, Leases

INTERVAL_S = 0.25
SILENCE_MIN_S = 1
FULL_PIPE_S = 10  # for which a start waits for the standby to read its pipe
FULL_PIPE_POLL_S = 0.01
REFS_PER_LINE = 6  # such a line is below the smallest PIPE_BUF, 512 bytes
# A terminal or a service manager may signal every process of the worker, and a warm shutdown still needs the standby.
BOOTSTRAP = """import signal, sys  # hillock standby
for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT):
    signal.signal(number, signal.SIG_IGN)
sys.path[:] = sys.argv[1:]
from hillock.celery._standby import main
main()"""


def why_no_standby(address: Shared) -> str:
    """Empty if a session with this address can have one."""
    if os.name != "posix":
        return "this system is not POSIX"
    if getattr(sys, "frozen", False) or not sys.executable:
        return "this program has no Python interpreter"

    tls = address.options["tls"]
    if tls and tls not in TLS_FILES:
        return "broker_use_ssl is an SSLContext; give ca_certs, certfile and keyfile instead"
    return ""


class Pulse:
    """Starts the standby of one session, and writes lines of JSON to it."""

    def __init__(self, address: Shared, leases: Leases, stall_timeout: float) -> None:
        """stall_timeout: the most seconds for which the standby covers a loop that gets no turn."""
        self.leases = leases
        self.link = leases.link
        self.has_warned = False

        reader, writer = os.pipe()
        self.pipe = open(writer, "wb", buffering=0)
        try:
            command = [sys.executable, "-c", BOOTSTRAP, *map(str, sys.path)]
            self.process = subprocess.Popen(command, stdin=reader, stdout=subprocess.DEVNULL)
        finally:
            os.close(reader)

        # The token and the session's id are secrets, so they are not on the command line.
        tls = address.options["tls"]
        options = {name: value for name, value in address.options.items() if name != "timeout"}
        options.update(name=self.link.hello["client"], tls=tls and TLS_FILES[tls])
        self.write({"pid": os.getpid(), "url": ",".join(self.link.given), "session": self.link.session.hex(), "options": options,
                    "stall_timeout": stall_timeout})

        os.set_blocking(writer, False)
        self.link.loop.call_soon_threadsafe(self.beat)

    def write(self, message: dict[str, Any]) -> bool:
        """For any thread: a pipe takes a short line whole or not at all. False if a living standby has missed the line."""
        try:
            return self.pipe.write(json.dumps(message).encode() + b"\n") is not None
        except BrokenPipeError:
            self.pipe.close()
            log.warning("the standby process has exited, so a task that keeps the GIL for long can now lose its lease")
        except ValueError:  # the pipe is closed
            pass
        return True

    def row(self, ref: Ref, lease: Lease | None) -> tuple[int, int, int, float | None]:
        """The lease, and the seconds until the time limit of its task, or None if that has ended."""
        if not lease or lease.has_ended:
            return (*ref, None)
        return (*ref, round(lease.time_limit_at - self.link.loop.time(), 3))

    def note(self, lease: Lease) -> bool:
        """At a task's start and end. Its own thread calls this, because the loop may get no turn before the next long call."""
        ref = lease.ref
        return not ref or self.write({"started": [self.row(ref, lease)]})

    def protects(self, lease: Lease) -> bool:
        """Notes a start. False if the standby may have given the task back. The order of the steps is rule 3 of _standby.py."""
        ref = lease.ref

        # A worker that starts with a backlog fills the pipe while the standby is still importing its modules.
        until = time.monotonic() + FULL_PIPE_S
        while not (is_noted := self.note(lease)) and time.monotonic() < until:
            time.sleep(FULL_PIPE_POLL_S)

        if not (is_noted or self.has_warned):
            self.has_warned = True
            log.warning("the standby process %d does not read its pipe, so tasks go back to the broker until it does", self.process.pid)
        return is_noted and bool(ref) and self.leases.confirmed() and lease.ref == ref

    def beat(self, on_time_until: float = float("inf")) -> None:
        if self.link.over or self.pipe.closed:
            self.pipe.close()
            return

        # A loop that runs only between two long calls is too slow to take the session back, but shows that the worker does not hang.
        now = self.link.loop.time()
        if now <= on_time_until:
            self.send_pulse()
        else:
            self.write({"late": True})
        self.link.loop.call_later(INTERVAL_S, self.beat, now + 2 * INTERVAL_S)

    def send_pulse(self) -> None:
        started = [self.row(ref, lease) for ref, lease in self.leases.started().items()]
        for at in range(0, len(started), REFS_PER_LINE):
            if not self.write({"started": started[at:at + REFS_PER_LINE]}):
                return  # a pulse says that the list before it is complete

        # The broker drops a connection after three heartbeats, and a session without one after its grace period.
        welcome = self.link.welcome
        silence_ms = 2 * welcome["heartbeat_ms"]
        if not self.link.connection:
            silence_ms = min(silence_ms, welcome["grace_ms"] / 2)

        has_listed_leases = self.link.connection and not self.leases.must_list
        self.write({"silence": max(silence_ms / 1000, SILENCE_MIN_S), "nodes": self.link.learned, "store": welcome["store"],
                    "features": welcome["features"], "heartbeat_ms": welcome["heartbeat_ms"],
                    "epoch": welcome["epoch"] if has_listed_leases else 0})

    def stop(self) -> None:
        self.pipe.close()
        self.process.kill()
        self.process.wait()
