"""Keeps the client's timeout from ending a slow transfer. See ADR 111.

1. The connection *moves* when a receipt of the broker arrives, or when a frame of the broker arrives slowly. A write shows nothing, because
   its bytes may only have reached a buffer.
2. If the connection has moved when a timeout runs out, the client sends a *marker*, which is a PING. Until that returns, the timeout counts
   from the last movement. The broker then has all that was sent before the marker.
3. The next time, a second marker waits for an answer that is on its way. Its return ends the wait, whatever else is moving."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from ._link import Link

FEATURE_RECEIPTS, FEATURE_PATIENT = 1 << 29, 1 << 35
PATIENT_TIMEOUT_S = 8  # from this timeout on, one receipt a second is enough
RECEIPT, MARKER = 1, 0xFFFFFFFF  # correlations of a PING
RECEIPT_ECHO = 2**64 - 1  # of a PONG that reports a slow download
IN_TRANSIT = 2  # as `more` of an answer's item: it is a notice, and no answer
SLOW_ARRIVAL_S = 0.25
MARKERS_HERE_MAX = 2
MARKERS_MAX = 6  # so a link that always breaks before the end of a transfer does not keep the operation for ever
POLL_MAX_S = 1  # between two looks whether a marker has returned


class Transit:
    def __init__(self, link: Link) -> None:
        self.link = link
        self.moved_at = self.read_at = -math.inf
        self.balance = 0.0  # the seconds spent inside frames, less those between them
        self.wanted = self.sent = self.returned = 0  # numbers of markers; one is under way at a time
        self.connection = 0  # changes when one begins or ends

    def moved(self) -> None:
        self.moved_at = self.link.loop.time()

    def read(self, continues_frame: bool) -> None:
        """Notes that bytes have arrived. Frames that cross a fast link never gather enough time to count as movement."""
        now = self.link.loop.time()
        waited, self.read_at = now - self.read_at, now
        self.balance = max(self.balance + waited if continues_frame else self.balance - waited, 0)
        if self.balance >= SLOW_ARRIVAL_S:
            self.moved_at, self.balance = now, 0
            self.link.send("Pong", {"echo": RECEIPT_ECHO})  # the download may be a call, whose deadline the broker enforces

    def mark(self) -> int:
        """Returns the number of a marker that follows all that has been sent. Any thread may call it."""
        number = self.sent + 1
        self.link.loop.call_soon_threadsafe(self.want, number)
        return number

    def want(self, number: int) -> None:
        self.wanted = max(self.wanted, number)
        if self.returned == self.sent < self.wanted:
            self.sent = self.wanted
            self.link.send("Ping", {}, correlation=MARKER)
            if not self.link.connection:
                self.returned = self.sent

    def marker_returned(self) -> None:
        self.returned = self.sent
        self.want(self.wanted)

    def connection_changed(self) -> None:
        self.connection += 1
        self.returned = self.sent = self.wanted


class ClientTimeout(float):
    """The timeout of a client, as opposed to that of one operation, which is a deadline. Arithmetic gives a plain float."""

    transit: Transit
    whole: float  # more than its value if earlier waits of the operation have used a part of it

    def __new__(cls, seconds: float, transit: Transit, whole: float = 0) -> ClientTimeout:
        timeout = super().__new__(cls, seconds)
        timeout.transit, timeout.whole = transit, max(whole, seconds)
        return timeout

    def __reduce__(self) -> tuple[Any, ...]:
        return float, (float(self),)


def same_kind(timeout: float, seconds: float) -> float:
    """Returns `seconds` as a ClientTimeout if `timeout` is one."""
    return ClientTimeout(seconds, timeout.transit, timeout.whole) if isinstance(timeout, ClientTimeout) else seconds


class TransitTimer:
    """Decides whether a timeout that began at `since` is over. You need one only once its seconds have passed."""

    def __init__(self, timeout: float, since: float) -> None:
        if isinstance(timeout, ClientTimeout) and timeout.whole > timeout:  # a small rest would end between two receipts
            since -= timeout.whole - timeout
            timeout = same_kind(timeout, timeout.whole)

        self.timeout = timeout
        self.since = since
        self.marker = 0  # that it waits for
        self.connection = -1
        self.markers = self.markers_here = 0  # that it has asked for: in all, and in that connection

    def may_mark(self, transit: Transit) -> bool:
        if self.connection != transit.connection:
            self.connection, self.markers_here = transit.connection, 0
        return self.markers_here < MARKERS_HERE_MAX and self.markers < MARKERS_MAX

    def left(self) -> float:
        """Seconds until it has to be asked again; 0 if the time is over."""
        if not isinstance(self.timeout, ClientTimeout):
            return 0

        transit = self.timeout.transit
        now = transit.link.loop.time()
        is_due = now >= self.since + self.timeout
        if is_due and not self.marker and transit.moved_at > self.since and self.may_mark(transit):
            self.markers += 1
            self.markers_here += 1
            self.marker = transit.mark()

        if self.marker:
            has_returned = transit.returned >= self.marker
            if has_returned and not self.may_mark(transit):
                return 0
            self.since = max(self.since, transit.moved_at)
            self.marker = 0 if has_returned else self.marker

        left = max(0, self.since + self.timeout - now)
        return min(left, self.timeout / 8, POLL_MAX_S) if self.marker else left
