"""Finds out quickly whether a connection has survived a time without use. See ADR 96.

A NAT can forget a connection without a word to either side, and the broker closes that of a process that was suspended.

1. After a gap in which nothing was read, the connection is in doubt. Only the PONG to a new PING ends that, because other input may have
   waited in the socket since before the loss.
2. What cannot be sent twice waits in `Link.ready` during the doubt.
3. An operation that has heard nothing by the end of a heartbeat interval sends that PING too.
4. If the PING gets no answer, the client reconnects, unless that would end anything that is in progress."""

from __future__ import annotations

import asyncio
import contextvars
import math
from typing import TYPE_CHECKING

from ..errors import Network

if TYPE_CHECKING:
    from ._link import Link

PROBE_S = 1  # the time for the PONG, and the margin of a heartbeat
FIRST_ECHO = 1 << 62  # the echo of a heartbeat is a time, and far below this


class Probe:
    def __init__(self, link: Link) -> None:
        self.link = link
        self.last_echo = FIRST_ECHO
        self.timer: asyncio.TimerHandle | None = None
        self.begin(math.inf)

    def begin(self, heartbeat: float) -> None:
        """For each new connection. With an endless heartbeat interval, the probe does nothing."""
        self.heartbeat = heartbeat
        self.heard_at = self.link.loop.time()
        self.in_doubt = False
        self.expecting = False  # an operation has begun, and nothing has shown since that the broker is there
        self.pinged_at: float | None = None
        self.stop_timer()

    def stop_timer(self) -> None:
        if self.timer:
            self.timer.cancel()
            self.timer = None

    def expect(self) -> None:
        """An operation begins."""
        if self.heartbeat == math.inf:
            return

        self.expecting = True
        self.in_doubt = self.in_doubt or self.link.loop.time() - self.heard_at > self.heartbeat + PROBE_S
        if self.in_doubt and self.pinged_at is None:
            self.ping()
        elif not self.timer:
            self.start_timer()

    def passed(self) -> bool:
        """`expect` for an operation that must not leave into a dead connection. False if it has to wait."""
        self.expect()
        return not self.in_doubt

    def heard(self) -> None:
        now = self.link.loop.time()
        self.in_doubt = self.in_doubt or now - self.heard_at > self.heartbeat + PROBE_S
        self.heard_at = now
        if not self.in_doubt:
            self.expecting = False
            self.pinged_at = None

    def pong(self) -> None:
        if self.pinged_at is not None:
            self.begin(self.heartbeat)
            self.link.wake_waiting()

    def ping(self) -> None:
        self.last_echo += 1
        self.pinged_at = self.link.loop.time()
        self.link.send("Ping", {"echo": self.last_echo})
        self.start_timer()

    def due(self) -> float:
        if self.pinged_at is not None:
            in_transit_until = self.link.transit.moved_at + self.heartbeat  # the PING or its PONG waits behind a transfer
            return max(self.pinged_at, self.heard_at, in_transit_until) + PROBE_S

        # The broker would not let the session resume on a new connection any sooner.
        return self.heard_at + (0 if self.in_doubt else self.heartbeat)

    def start_timer(self) -> None:
        """A timer that is too early stays, so that a run of operations costs one timer in each heartbeat interval."""
        self.stop_timer()
        self.timer = self.link.loop.call_at(self.due(), self.check, context=contextvars.Context())

    def check(self) -> None:
        self.timer = None
        if not self.expecting or not self.link.connection:
            return

        overdue = self.link.loop.time() - self.due()
        if overdue < 0:
            self.start_timer()
        elif self.pinged_at is None:
            self.ping()
        elif overdue > PROBE_S or not self.link.reconnect_loses_nothing():  # a loop that stood still has not listened
            self.pinged_at = self.link.loop.time()
            self.start_timer()
        else:
            self.link.connection.fail(Network(f"the broker did not answer a ping within {PROBE_S} s"))
