"""Events that subscribers of this process have received while no broker was reachable, kept for the subscribers of other processes.

They wait as copies, and are encoded and sent in order once another process wants them. Every event that is dropped instead is counted
in a warning."""

from __future__ import annotations

import asyncio
import collections
import contextlib
import weakref
from collections.abc import Callable
from typing import NamedTuple

from .._net._link import log
from ..client import Client
from ..errors import Error, InvalidInput

MOST_EVENTS, MOST_BYTES = 10_000, 16 << 20
RECONNECT_S = 6  # other processes dial again within 5 s of the broker's start, and only then subscribe
NO_LIMIT = 1e9


class Message(NamedTuple):
    payload: bytes
    key: str
    headers: dict[str, str]


class Kept(NamedTuple):
    types: tuple[str, ...]  # it is published under each
    size: int
    encode: Callable[[], Message]


async def _in_thread(encode: Callable[[], Message]) -> Message:
    """A codec or a `shrink` may block, and the connection must go on meanwhile."""
    try:
        work = asyncio.get_running_loop().run_in_executor(None, encode)
    except RuntimeError:  # the interpreter is exiting, and starts no thread
        return encode()
    return await work


class Outbox:
    """Of one client, and for its loop."""

    def __init__(self) -> None:
        self.messages: collections.deque[Kept] = collections.deque()
        self.types: collections.Counter[str] = collections.Counter()  # of the messages, and of the one being sent
        self.bytes = self.dropped = 0
        self.sending: asyncio.Task[None] | None = None
        self.holding = False  # until there is a broker, and other processes have had time to subscribe
        self.unencodable: set[str] = set()  # types that were logged as such
        self.timeout = 0.0  # of the latest publisher, for the wait at exit

    def add(self, client: Client, message: Kept, timeout: float) -> None:
        self.messages.append(message)
        self.types.update(message.types)
        self.bytes += message.size
        self.timeout = timeout
        while len(self.messages) > MOST_EVENTS or self.bytes > MOST_BYTES:
            self.types.subtract(self._take().types)
            self.dropped += 1
            if str(self.dropped).rstrip("0") == "1":
                log.warning("%d events were dropped before other processes got them: too many were waiting for a broker", self.dropped)
        if not self.sending:
            log.warning("no broker is connected (%s): events for other processes wait in memory", client._link.trouble)
            self.holding, self.sending = True, client._link.loop.create_task(self._send(client))

    def _take(self) -> Kept:
        self.bytes -= self.messages[0].size
        return self.messages.popleft()

    async def _await_subscribers(self, client: Client) -> None:
        await client._link.ready(None)
        until = client._link.loop.time() + RECONNECT_S
        while client._link.loop.time() < until:
            with contextlib.suppress(Error):
                if any([await client._live.is_wanted(type, client._link.timeout) for type in +self.types]):
                    return
            if client._link.over:
                return
            await asyncio.sleep(0.05)

    async def _publish(self, client: Client, kept: Kept) -> int:
        """Returns the number of receivers."""
        wanted = [type for type in kept.types if await client._live.is_wanted(type, NO_LIMIT)]
        if not wanted:
            return 0
        try:
            message = await _in_thread(kept.encode)
        except Exception as error:
            if kept.types[0] not in self.unencodable:
                self.unencodable.add(kept.types[0])
                log.warning("an event %s cannot be encoded, so other processes will not get it: %s", kept.types[0], error)
            raise InvalidInput("they cannot be encoded") from None
        return sum([await client.publish(type, message.payload, key=message.key, headers=message.headers, elsewhere=True, timeout=NO_LIMIT)
                    for type in wanted])

    async def _send(self, client: Client) -> None:
        unheard, why = 0, "no other process had subscribed"
        try:
            await self._await_subscribers(client)
            self.holding = False
            while self.messages and not client._link.over:
                message, receivers = self._take(), 0
                try:
                    receivers = await self._publish(client, message)
                except Error as error:
                    why = str(error)
                self.types.subtract(message.types)
                unheard += not receivers
        except Error as error:
            why = str(error)
        finally:
            if lost := unheard + len(self.messages) + self.dropped:
                log.warning("%d events published without a broker reached only this process: %s", lost,
                            why if lost > self.dropped else "too many were waiting")
            self.messages.clear()
            self.types.clear()
            self.bytes, self.dropped, self.holding, self.sending = 0, 0, False, None

    async def drain(self, timeout: float) -> None:
        """Waits up to `timeout` seconds until all is sent."""
        if self.sending:
            await asyncio.wait([self.sending], timeout=timeout)


outboxes: weakref.WeakKeyDictionary[Client, Outbox] = weakref.WeakKeyDictionary()


async def send_and_close(client: Client) -> None:
    """Closes a client after its outbox. It waits for a broker only if it has seen one: a program that runs without one exits at once."""
    outbox = outboxes.get(client)
    if outbox and client._link.welcome:
        await outbox.drain(outbox.timeout)
    await client.close()
    if outbox and outbox.sending:
        await asyncio.wait([outbox.sending], timeout=1)  # it logs what is lost
