"""AMQP's exchanges on a broker that has none. Everything here runs on the client's loop.

The bindings of stored queues are retained events. Each publisher follows them, and submits a task to each queue that matches. It also
publishes the message as an event, for temporary queues: those are subscriptions, and exist only in the process that declared them.

A binding ends with its queue. The broker does not know of bindings, so a publisher checks that the queue exists."""

from __future__ import annotations

import asyncio
import collections
import contextlib
import functools
import json
import math
import re
import secrets
from collections.abc import AsyncIterator, Callable
from typing import NamedTuple

from .._live import Event, Standing
from .._loop import Stream
from .._net._link import Part, log
from ..client import Client
from ..errors import Error, NotFound, Permission, error_of
from ._address import digest, safe_name
from ._leases import Feed
from ._outage import REFUSED_S, stopping, until_accepted
from ._store import Store, each

BINDINGS = "celery.binding"
# All bindings wait in the subscription's queue at once, and the next event would push out those that exceed its limits.
LARGEST_QUEUE = {"queue_max": 1 << 20, "queue_bytes": 256 << 20}
DEFAULT_QUEUE = {"queue_max": 0, "queue_bytes": 0}  # after the read, so that a paused process cannot take the broker's buffers
DROPPED = "the broker has dropped some bindings, because undelivered events fill this principal's share of buffers_max"
WAITING_MAX = 10_000  # messages in one temporary queue


@functools.lru_cache(4096)
def _topic_pattern(key: str) -> re.Pattern[str]:
    wildcards = {"*": r"\.[^.]*", "#": r"(?:\.[^.]*)*"}
    return re.compile("".join(wildcards.get(word) or r"\." + re.escape(word) for word in key.split(".")))


class Binding(NamedTuple):
    exchange: str
    kind: str  # direct, topic or fanout
    key: str
    queue: str
    # The queue was created with the binding, so it can be missing only because it was removed. This travels as a header, because
    # version 0.3.0 ignores a payload with more than four fields.
    created: bool = False

    def matches(self, routing_key: str) -> bool:
        if self.kind == "topic":
            return bool(_topic_pattern(self.key).fullmatch("." + routing_key))
        return self.kind == "fanout" or self.key == routing_key

    def event_key(self) -> str:
        return f"{digest(self.exchange)}/{digest(self.key, self.queue)}"

    def event_pattern(self) -> str:
        if self.kind == "fanout" or (self.kind == "topic" and self.key.split(".")[0] in ("*", "#")):
            return event_type(self.exchange, "").rpartition(".")[0] + ".*"
        return event_type(self.exchange, self.key)


def event_type(exchange: str, routing_key: str) -> str:
    """It ends with the first word of the routing key, so that a worker that follows `worker.#` is not sent every task event."""
    return f"celery.exchange.{safe_name(exchange, 100)}.{safe_name(routing_key.split('.')[0], 100)}"


class TemporaryQueue:
    def __init__(self, auto_delete: bool) -> None:
        self.auto_delete = auto_delete
        self.feed: Feed = collections.deque(maxlen=WAITING_MAX)
        self.readers: dict[Binding, asyncio.Task[None]] = {}
        self.overflowed = False


class Exchanges(Part):
    def __init__(self, client: Client, wake: Callable[[], None]) -> None:
        super().__init__(client._link)
        self.client, self.wake = client, wake
        self.temporary: dict[str, TemporaryQueue] = {}
        self.bindings: dict[str, dict[str, Binding]] = {}  # by the digest of the exchange, and by event key
        self.unconfirmed: set[str] = set()  # the event keys of known bindings that the last read has not brought
        self.subscription: Standing | None = None  # to the bindings
        self.follower: asyncio.Task[None] | None = None
        self.loaded_for: object = None  # a WELCOME. A reconnect can miss the removal of a binding, so it needs a new load
        self.loading = asyncio.Lock()
        self.shortage: Error | None = None  # the broker had no room for the last read
        self.next_read_at: float = 0
        self.unread: Stream[Event] | None = None  # the events of a read that has not reached its end
        self.failure: Error | None = None  # the broker has ended a temporary queue's subscription

    def close(self) -> None:
        for name in list(self.temporary):
            self.delete_temporary(name)
        if self.follower:
            self.follower.cancel()

    # ---- stored queues

    def note(self, key: str, payload: bytes, created: bool) -> None:
        """Other programs can publish this type too, so a payload that is no binding is ignored."""
        table = self.bindings.setdefault(key.partition("/")[0], {})
        table.pop(key, None)
        self.unconfirmed.discard(key)
        with contextlib.suppress(ValueError, TypeError):
            exchange, kind, routing_key, queue = map(str, json.loads(payload))
            table[key] = Binding(exchange, kind, routing_key, queue, created)

    async def follow(self, events: Stream[Event]) -> None:
        with events, contextlib.suppress(Error):
            async for event in events:
                self.note(event.key, event.payload, "created" in event.headers)
        self.loaded_for = None

    def is_connected_by(self, welcome: object) -> bool:
        return bool(self.link.connection and self.link.welcome is welcome)

    def has_all_events(self, welcome: object) -> bool:
        """True if the connection of that WELCOME still stands, and the broker has dropped no event of the subscription."""
        return bool(self.is_connected_by(welcome) and self.subscription and not self.subscription.known)

    async def load(self, may_be_short: bool = False) -> None:
        """Reads the bindings, unless they are known. A read that loses events is repeated, until the timeout after the first loss.

        may_be_short: if the broker lacks the buffers to send them all, go on with those that are known."""
        link, give_up_at = self.link, math.inf
        while not await self.try_to_load():
            if self.shortage and may_be_short:
                return
            if link.loop.time() >= give_up_at or (self.shortage and stopping()):
                raise self.shortage or link.late("the bindings of the exchanges")

            give_up_at = min(give_up_at, link.loop.time() + (link.timeout or math.inf))
            await asyncio.sleep(max(self.next_read_at - link.loop.time(), 0))

    async def try_to_load(self) -> bool:
        async with self.loading:
            await self.link.ready(self.link.timeout)
            if self.has_all_events(self.loaded_for):
                return True
            if self.link.loop.time() < self.next_read_at:
                return False

            try:
                is_whole = await self.read_bindings()
            except Error as error:
                # Before the first read, nothing is known to go on with.
                if error.name != "RESOURCE_EXHAUSTED" or not self.subscription:
                    raise
                self.set_shortage(error)
                return False

            has_drops = not is_whole and self.is_connected_by(self.loaded_for)
            self.set_shortage(error_of("ResourceExhausted", DROPPED) if has_drops else None)
            return is_whole

    def set_shortage(self, error: Error | None) -> None:
        """Each read takes more of the broker's buffers, so a shortage is followed by a pause."""
        if error and not self.shortage:
            log.warning("cannot read all bindings of the exchanges: %s", error)
        self.shortage, self.next_read_at = error, self.link.loop.time() + REFUSED_S if error else 0

    async def read_bindings(self) -> bool:
        """Returns False if some may be missing. Changes are followed even then, by the earlier subscription if the broker refuses this."""
        welcome = self.link.welcome
        events, self.subscription = await self.client._subscribe(BINDINGS, "drop-oldest", retained=True, **LARGEST_QUEUE)
        self.loaded_for = None
        if self.follower:
            self.follower.cancel()

        with contextlib.ExitStack() as unless_followed:
            unless_followed.enter_context(events)
            if self.is_connected_by(welcome):
                await self.read_retained(events)
            if self.is_connected_by(welcome):
                await self.client._live.set_limits(self.subscription, DEFAULT_QUEUE)
            if not self.is_connected_by(welcome):
                return False
            unless_followed.pop_all()

        self.follower, self.loaded_for = self.link.loop.create_task(self.follow(events)), welcome
        if not self.has_all_events(welcome):
            return False

        # Only a whole list shows that a binding is gone.
        for key in list(self.unconfirmed):
            self.note(key, b"", False)
        return True

    async def read_retained(self, events: Stream[Event]) -> None:
        """The broker does not mark the end of the retained values, so this reads up to an event of its own, or the connection's end."""
        mark, self.unread = secrets.token_bytes(16), events
        try:
            await self.client.publish(BINDINGS, mark)
            self.unconfirmed = {key for table in self.bindings.values() for key in table}
            events.timeout = self.link.timeout
            async for event in events:
                if event.payload == mark:
                    break
                self.note(event.key, event.payload, "created" in event.headers)
        finally:
            self.unread, events.timeout = None, None

    def down(self, error: Error) -> None:
        """Ends the wait for an event that may be lost. The next connection may be to a broker without a shortage."""
        self.set_shortage(None)
        if self.unread:
            self.unread.close()

    async def store(self, binding: Binding, bound: bool) -> None:
        payload = json.dumps(binding[:4]).encode() if bound else b""
        await until_accepted(functools.partial(self.client.publish, BINDINGS, payload, key=binding.event_key(), retain=True,
                                               headers={"created": "1"} if binding.created else {}))
        self.note(binding.event_key(), payload, binding.created)

    async def create(self, queue: str) -> bool:
        """Returns False if the broker refuses. The broker never removes a created queue by itself, as it may an unused one."""
        try:
            await Store(self.client).request("queue create", safe_name(queue), ("EXISTS",))
        except Error as error:
            if error.name not in ("PERMISSION", "RESOURCE_EXHAUSTED"):
                raise
            return False
        return True

    async def exists(self, queue: str) -> bool:
        """A removed queue counts while a worker serves it, because the worker does not notice the removal and bind it again."""
        try:
            await Store(self.client).request("queue show", safe_name(queue))
        except NotFound:
            with contextlib.suppress(Permission):
                return bool(await self.client.directory(safe_name(queue)))
        except Permission:
            pass
        return True

    async def is_current(self, binding: Binding) -> bool:
        """Removes the binding if its queue was removed."""
        if not binding.created or await self.exists(binding.queue):
            return True
        await self.store(binding, False)
        if declared_again := await self.exists(binding.queue):
            await self.store(binding, True)
        return declared_again

    async def unbind_all(self, chosen: Callable[[Binding], bool]) -> None:
        await self.load(may_be_short=True)
        for binding in [one for table in self.bindings.values() for one in table.values() if chosen(one)]:
            await self.store(binding, False)

    async def bound_queues(self) -> set[str]:
        """The stored queues that any producer or worker has declared."""
        await self.load(may_be_short=True)
        return {one.queue for table in self.bindings.values() for one in table.values()}

    async def stored_queues(self, exchange: str, routing_key: str, may_be_short: bool) -> set[str]:
        await self.load(may_be_short)
        matching = [one for one in self.bindings.get(digest(exchange), {}).values() if one.matches(routing_key)]
        return {one.queue for one, current in zip(matching, await each(self.is_current, matching)) if current}

    # ---- temporary queues

    async def read(self, queue: TemporaryQueue, binding: Binding, events: AsyncIterator[Event]) -> None:
        """If several bindings of the queue match a message, the first of them delivers it."""
        try:
            async for event in events:
                if event.headers.get("exchange") != binding.exchange:
                    continue
                if binding == next((one for one in queue.readers if one.exchange == binding.exchange and one.matches(event.key)), None):
                    if (event.dropped or len(queue.feed) == WAITING_MAX) and not queue.overflowed:
                        queue.overflowed = True
                        log.warning("the temporary queue %s is full, and drops its oldest messages", binding.queue)
                    queue.feed.append((event.payload, None))
                    self.wake()
        except Error as error:
            self.failure = error
            self.wake()

    def delete_temporary(self, name: str) -> None:
        if queue := self.temporary.pop(name, None):
            for reader in queue.readers.values():
                reader.cancel()

    # ---- both

    async def bind(self, binding: Binding, auto_delete: bool) -> None:
        """The queues that Celery makes up, one for each name or worker, are not created: the broker may reclaim those."""
        if not (queue := self.temporary.get(binding.queue)):
            made_up = binding.kind == "direct" and (auto_delete or binding.key == binding.queue)
            await self.store(binding._replace(created=not made_up and await self.create(binding.queue)), True)
        elif binding not in queue.readers:
            events = await self.client.subscribe(binding.event_pattern(), overflow="drop-oldest")
            queue.readers[binding] = self.link.loop.create_task(self.read(queue, binding, events))
            queue.readers[binding].add_done_callback(lambda _: events.close())

    async def unbind(self, binding: Binding) -> None:
        if not (queue := self.temporary.get(binding.queue)):
            await self.store(binding, False)
        elif reader := queue.readers.pop(binding, None):
            reader.cancel()

    async def broadcast(self, exchange: str, routing_key: str, payload: bytes) -> int:
        """Returns the number of subscriptions that get it."""
        return await self.client.publish(event_type(exchange, routing_key), payload, key=routing_key, headers={"exchange": exchange})
