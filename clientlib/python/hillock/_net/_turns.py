"""A limit on the transfers that are under way, whose line does not multiply their timeouts."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator

from ..errors import Timeout
from ._link import Link


class Turns:
    """A long line alone causes no timeout, because that counts from the last progress of those ahead."""

    def __init__(self, link: Link, count: int, ahead: str) -> None:
        self.link, self.ahead = link, ahead
        self.free = asyncio.Semaphore(count)
        self.progress_at = 0.0

    def note_progress(self) -> None:
        self.progress_at = self.link.loop.time()

    async def take(self, timeout: float | None) -> float:
        """Returns the seconds of the timeout that the wait has used."""
        has_to_wait, called_at = self.free.locked(), self.link.loop.time()
        await self.free.acquire()

        stalled_s = self.link.loop.time() - max(called_at, self.progress_at) if has_to_wait else 0
        if has_to_wait and timeout is not None and stalled_s >= timeout:
            self.free.release()
            raise self.link.late(self.ahead)
        return stalled_s

    def release(self, has_timed_out: bool = False) -> None:
        if not has_timed_out:
            self.note_progress()
        self.free.release()

    @contextlib.asynccontextmanager
    async def turn(self, timeout: float | None) -> AsyncIterator[None]:
        await self.take(timeout)
        has_timed_out = False
        try:
            yield
        except Timeout:
            has_timed_out = True
            raise
        finally:
            self.release(has_timed_out)
