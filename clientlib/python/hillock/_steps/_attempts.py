"""The attempts of Run steps that are running, and the report that shows the slow ones to operators. Only the link's loop uses it."""

from __future__ import annotations

import asyncio
import itertools

from .._net._wire import ENUMS
from ._lease import Lease

SLOW = 0.5  # seconds after which a step is reported as running
SHOWN_MAX = 16  # steps in one report; those that have run for the longest


class Attempts:
    def __init__(self, lease: Lease) -> None:
        self.lease, self.link, self.loop = lease, lease.link, lease.link.loop
        self.began: dict[str, float] = {}  # by step, oldest first, until the attempt is stored or given up
        self.timer: asyncio.TimerHandle | None = None
        self.shown: tuple[list[str], object] = [], None  # what the broker knows, and the connection on which it has learned that

    def begin(self, name: str) -> None:
        self.began[name] = self.loop.time()
        self.timer = self.timer or self.loop.call_later(SLOW, self.tick)

    def end(self, name: str) -> None:
        self.began.pop(name, None)

    def close(self) -> None:
        if self.timer:
            self.timer.cancel()

    def tick(self) -> None:
        self.show()
        waits = [began + SLOW - self.loop.time() for began in itertools.islice(self.began.values(), SHOWN_MAX)]
        pause = min((wait for wait in waits if wait > 0), default=SLOW)
        self.timer = self.loop.call_later(pause, self.tick) if self.began and not self.lease.over else None

    def show_again(self) -> None:
        """The broker forgets the report at each entry."""
        if self.shown[0]:
            self.shown = [], None
            self.show()

    def show(self) -> None:
        """The report is only for display, so nothing waits for its reply."""
        oldest = itertools.islice(self.began.items(), SHOWN_MAX)
        shown = [name for name, began in oldest if began + SLOW <= self.loop.time()], self.link.connection
        if shown[0] and shown != self.shown and self.lease.has_steps2() and not self.lease.over:
            self.shown = shown
            self.link.send("Request", {"verb": ENUMS["Verb"]["TaskRecord"], **self.lease.fields(), "running": "\n".join(shown[0])},
                           correlation=next(self.link.numbers))
