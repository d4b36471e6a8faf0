"""One-way calls: the sender does not wait for the answer. Its client does, because the broker drops the calls of one that leaves."""

from __future__ import annotations

import asyncio
from collections.abc import Hashable

from ._live import Live
from ._loop import Inbox
from ._net._link import log
from ._net._transit import same_kind
from ._waits import RUNNING
from .errors import Error, Timeout

WINDOW = 256  # unanswered ones for each target. With inline payloads, that many always fit into the broker's backlog


class Notifications:
    def __init__(self, live: Live) -> None:
        self.live = live
        self.open: dict[Hashable, set[asyncio.Task[None]]] = {}  # by target

    async def await_room(self, target: Hashable, service: str, timeout: float) -> None:
        until = self.live.link.loop.time() + timeout
        while len(waits := self.open.get(target, set())) >= WINDOW:
            done, _ = await asyncio.wait(waits, timeout=until - self.live.link.loop.time(), return_when=asyncio.FIRST_COMPLETED)
            if not done:
                raise Timeout(f'cannot notify "{service}": {WINDOW} earlier notifications are still waiting or running')

    def follow(self, target: Hashable, service: str, number: int, box: Inbox, timeout: float) -> None:
        """Logs the failure of the call with this number, if it fails."""
        async def await_answer() -> None:
            RUNNING.set(None)  # a handler that has sent it does not wait, so it must not lend its slot
            try:
                error = (await box.get(same_kind(timeout, timeout + 1)))[0]  # the broker's word goes first
            except Error as lost:
                error = lost
            finally:
                self.live.hang_up(number)
                waits.discard(wait)
                if not waits:
                    del self.open[target]
            if error:
                log.warning('a notification of "%s" has failed: %s', service, error)

        waits = self.open.setdefault(target, set())
        wait = asyncio.create_task(await_answer())
        waits.add(wait)

    async def drain(self) -> None:
        """Each ends at its own timeout at the latest."""
        if waits := [wait for waits in self.open.values() for wait in waits]:
            await asyncio.wait(waits)
