"""Keeps concurrent submissions that have the same ordering key in the order of their calls.

A submission can fall behind a later one while it waits for a connection, uploads a blob, or is refused by a full queue. So the
submissions of one key go in batches, and a batch starts when the one before it has been answered.

1. A payload shares a batch only if its queue has already accepted a payload of that size inline. No member of a batch needs an upload.
2. The timeout of a waiting submission restarts whenever one ahead of it is confirmed, so a long line alone causes no timeout."""

from __future__ import annotations

import collections
import contextlib
import dataclasses
from collections.abc import AsyncIterator

from .._loop import Inbox
from .._net._link import Link
from .._net._transit import TransitTimer, same_kind
from .._tasks import FRAME_BYTES, FRAME_ITEMS
from ..errors import Timeout, before_sending, with_outcome


@dataclasses.dataclass(eq=False)
class Turn:
    queue: str
    size: float  # of the payload in bytes; infinite if it is not known
    box: Inbox
    timeout: float = 0  # what is left of it when the turn has come
    inline: bool = False  # set by the caller: the payload was accepted inline
    admitted: bool = False
    abandoned: bool = False


class Line:
    def __init__(self) -> None:
        self.waiting: collections.deque[Turn] = collections.deque()
        self.active = 0
        self.accepted: dict[str, float] = {}  # by queue: the largest payload that it has accepted inline
        self.confirmed_at = 0.0

    def admit(self) -> None:
        size = 0.0
        while self.waiting and self.active < FRAME_ITEMS:
            turn = self.waiting[0]
            shares = turn.size <= self.accepted.get(turn.queue, -1)
            if self.active and not turn.abandoned and (not shares or size + turn.size > FRAME_BYTES):
                return
            if not self.waiting.popleft().abandoned:
                turn.admitted, self.active, size = True, self.active + 1, size + turn.size
                turn.box.put(None)
                if not shares:
                    return


class Order:
    def __init__(self, link: Link) -> None:
        self.link = link
        self.lines: dict[str, Line] = {}

    async def wait(self, line: Line, turn: Turn, since: float, timeout: float) -> float:
        """Until it is admitted. Returns what is left of the timeout, which is not positive if that has run out."""
        timer = TransitTimer(timeout, since)
        while True:
            if line.confirmed_at > timer.since:
                timer = TransitTimer(timeout, line.confirmed_at)
            next_look = timer.left()
            left = timer.since + timeout - self.link.loop.time()
            if turn.admitted or left <= 0:
                return left
            with contextlib.suppress(Timeout):
                await turn.box.get(next_look or left)

    @contextlib.asynccontextmanager
    async def turn(self, key: str, queue: str, payload: object, timeout: float) -> AsyncIterator[Turn]:
        data, now = payload.encode() if isinstance(payload, str) else payload, self.link.loop.time
        with before_sending():
            turn = Turn(queue, len(data) if isinstance(data, (bytes, bytearray)) else float("inf"),
                        self.link.inbox("an earlier task with the same ordering key"))
        line, called_at = self.lines.setdefault(key, Line()), now()
        line.waiting.append(turn)
        try:
            if not line.active:
                line.admit()
            left = await self.wait(line, turn, called_at, timeout)
            if left <= 0:
                raise with_outcome(self.link.late(f"an earlier task with the ordering key {key!r}"), False)
            turn.timeout = same_kind(timeout, left)
            yield turn
            line.confirmed_at = now()
            if turn.inline and turn.size <= FRAME_BYTES:
                line.accepted[queue] = max(line.accepted.get(queue, -1), turn.size)
        finally:
            turn.abandoned, line.active = True, line.active - turn.admitted
            if not line.active:
                line.admit()
            if not line.active and self.lines.get(key) is line:
                del self.lines[key]
