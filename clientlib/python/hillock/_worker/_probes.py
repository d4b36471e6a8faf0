"""What a worker answers to health probes. _health.py has the server."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable
from typing import TYPE_CHECKING

from .._loops._clock import monotonic
from ._health import VARIABLE, Health, watch

if TYPE_CHECKING:
    from ._work import Worker

NOT_CONNECTED = "not connected to the broker"
PULSE, PULSE_MISSING = 1.0, 60.0  # seconds between two signs of life of the link's loop, and without one until the worker is broken


def why_stopping(worker: Worker | None) -> str:
    return "draining" if worker and worker.registrations.told_to == "Drain" else "stopping"


class Probe:
    """One thing that keeps the server listening. Another thread reads `unready` and calls `check`."""

    def __init__(self) -> None:
        self.unready = NOT_CONNECTED
        self.end: Callable[[], None] | None = None

    def check(self) -> tuple[str, str]:
        return "", self.unready

    def start(self) -> None:
        """Raises ValueError or OSError if the variable names no address that it can listen on."""
        if not self.end and os.environ.get(VARIABLE):
            self.unready = NOT_CONNECTED
            self.end = watch(lambda: Health(*self.check()))

    def stop(self) -> None:
        end, self.end = self.end, None
        if end:
            end()


class WorkerProbe(Probe):
    """Of a client, while it serves anything."""

    def __init__(self, worker: Worker) -> None:
        super().__init__()
        self.worker, self.pulse_at = worker, 0.0
        self.timer: asyncio.TimerHandle | None = None

    def start(self) -> None:
        self.pulse_at = monotonic()
        super().start()
        if self.end and not self.timer:
            self.pulse()

    def pulse(self) -> None:
        self.pulse_at = monotonic()
        self.timer = self.worker.link.loop.call_later(PULSE, self.pulse) if self.end else None

    def check(self) -> tuple[str, str]:
        return self.why_broken(), self.why_unready()

    def why_broken(self) -> str:
        if monotonic() - self.pulse_at > PULSE_MISSING:
            return f"the event loop that sends heartbeats has not run for {PULSE_MISSING:g} s"
        entries = list(self.worker.registrations.entries.values())
        hanging = [entry for entry in entries if entry.stuck and entry.runner and entry.runner.hangs()]
        return f"a handler of {hanging[0].declared['service']} hangs" if hanging else ""

    def why_unready(self) -> str:
        registrations = self.worker.registrations
        staying = [entry for entry in list(registrations.entries.values()) if not entry.leaving]
        if registrations.told_to or not staying:
            return why_stopping(self.worker)
        return "" if registrations.accepted and all(entry.taken for entry in staying) else NOT_CONNECTED
