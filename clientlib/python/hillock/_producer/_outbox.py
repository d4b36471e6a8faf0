"""Events that subscribers of this process have received while no broker was reachable, kept for the subscribers of other processes.

They are sent in order once there is a connection. Every event that is dropped instead is counted in a warning."""

from __future__ import annotations

import asyncio
import collections
import contextlib
import weakref
from typing import NamedTuple

from .._net._link import log
from ..client import Client
from ..errors import Error

MOST_EVENTS, MOST_BYTES = 10_000, 16 << 20
RECONNECT_S = 6  # other processes dial again within 5 s of the broker's start, and only then subscribe
NO_LIMIT = 1e9


class Message(NamedTuple):
    types: tuple[str, ...]  # it is published under each
    payload: bytes
    key: str
    headers: dict[str, str]


class Outbox:
    """Of one client, and for its loop."""

    def __init__(self) -> None:
        self.messages: collections.deque[Message] = collections.deque()
        self.types: collections.Counter[str] = collections.Counter()  # of the messages, and of the one being sent
        self.bytes = self.dropped = 0
        self.sending: asyncio.Task[None] | None = None
        self.holding = False  # until there is a broker, and other processes have had time to subscribe
        self.unencodable: set[str] = set()  # types that were logged as such

    def add(self, client: Client, message: Message) -> None:
        self.messages.append(message)
        self.types.update(message.types)
        self.bytes += len(message.payload)
        while len(self.messages) > MOST_EVENTS or self.bytes > MOST_BYTES:
            self.types.subtract(self._take().types)
            self.dropped += 1
            if str(self.dropped).rstrip("0") == "1":
                log.warning("%d events were dropped before other processes got them: too many were waiting for a broker", self.dropped)
        if not self.sending:
            log.warning("no broker is connected (%s): events for other processes wait in memory", client._link.trouble)
            self.holding, self.sending = True, client._link.loop.create_task(self._send(client))

    def _take(self) -> Message:
        self.bytes -= len(self.messages[0].payload)
        return self.messages.popleft()

    async def _await_subscribers(self, client: Client) -> None:
        await client._link.ready(None)
        until = client._link.loop.time() + RECONNECT_S
        while client._link.loop.time() < until:
            with contextlib.suppress(Error):
                if any([await client._live.is_wanted(type) for type in +self.types]):
                    return
            if client._link.over:
                return
            await asyncio.sleep(0.05)

    async def _send(self, client: Client) -> None:
        unheard, why = 0, "no other process had subscribed"
        try:
            await self._await_subscribers(client)
            self.holding = False
            while self.messages and not client._link.over:
                message, receivers = self._take(), 0
                try:
                    for type in message.types:
                        receivers += await client.publish(type, message.payload, key=message.key, headers=message.headers,
                                                          elsewhere=True, timeout=NO_LIMIT)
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

    async def drain(self, client: Client) -> None:
        """Waits up to the client's timeout until all is sent."""
        if self.sending:
            await asyncio.wait([self.sending], timeout=client._link.timeout)


outboxes: weakref.WeakKeyDictionary[Client, Outbox] = weakref.WeakKeyDictionary()


async def send_and_close(client: Client) -> None:
    """Closes a client after its outbox. It waits for a broker only if it has seen one: a program that runs without one exits at once."""
    outbox = outboxes.get(client)
    if outbox and client._link.welcome:
        await outbox.drain(client)
    await client.close()
    if outbox and outbox.sending:
        await asyncio.wait([outbox.sending], timeout=1)  # it logs what is lost
