"""Events by class: publish an object, and subscribe to its class or to a namespace. See docs/guides/python/events.md.

A class in a namespace is published twice: as NAMESPACE.NAME, and as NAME for subscribers that know no namespace. Both carry the header
`hillock-namespace`, by which a subscriber in a namespace skips the second copy and the events of other namespaces."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Sequence
from typing import Any, overload

from ._functions._child_exit import hold_exit
from ._functions._frozen import freeze
from ._functions._kept_events import Kept, Message, Outbox, outboxes
from ._live import Event
from ._loop import Stream, T
from ._shared import Shared
from ._subscription import OnError, Subscription
from ._units import seconds
from ._values import _notes
from ._values._awaiting import awaiting
from ._values._decode import Reader
from .client import Client
from .errors import Error
from .values import JSON, Codec, checked, decoded, encoded, marked, same_codec

HEADER = "hillock-namespace"
READER = Reader(foreign=True, tolerant=True)  # publishers are upgraded without regard to their subscribers


class Namespace:
    """Keeps the event classes of one application apart from classes of the same name in others.

    name: the prefix of their event types, such as "shop" or "acme.shop".
    strict: if true, its classes do not exchange events with classes of the same name that have no namespace. Default: false."""

    def __init__(self, name: str, *, strict: bool = False) -> None:
        if not re.fullmatch(r"[\w-]+(\.[\w-]+)*", name, re.ASCII) or name.split(".")[0] == "hillock":
            raise ValueError(f"invalid namespace {name!r}: use letters, digits, _ and -, with dots between parts; 'hillock' is reserved")
        self.name, self.strict = name, strict
        self._classes: dict[str, type] = {}

    def event(self, kind: type[T]) -> type[T]:
        """A class decorator that puts the class and its subclasses into this namespace.

        kind: the event class."""
        if not isinstance(kind, type):
            raise TypeError(f"namespace {self.name}: expected a class, got {kind!r}")
        setattr(kind, "__hillock_namespace__", self)
        self._classes[_types_of(kind)[0]] = kind
        return kind

    def _class_of(self, type: str) -> Any:
        if type in self._classes:
            return self._classes[type]
        return next((kind for kind in _descendants(list(self._classes.values())) if _types_of(kind)[0] == type), None)


def _descendants(kinds: Sequence[type]) -> Iterator[type]:
    for kind in kinds:
        yield kind
        yield from _descendants(kind.__subclasses__())


def _namespace_of(kind: type) -> Namespace | None:
    return getattr(kind, "__hillock_namespace__", None)


def _types_of(kind: type) -> tuple[str, ...]:
    """The event types of a class: its own, then the one that it shares with classes without a namespace."""
    name, space = str(vars(kind).get("__hillock_type__", kind.__name__)), _namespace_of(kind)
    if not space or name.startswith(space.name + "."):
        return (name,)
    return (f"{space.name}.{name}", name)[:1 if space.strict else 2]


def _client_for(url: str, options: dict[str, Any]) -> tuple[Shared, float | None]:
    """Objects are passed on only within one client, so a timeout applies to the operation and does not select another client.

    An identity allows only one session, which an App with the same options may have already."""
    if options.get("identity"):
        return Shared(url, options), None
    return Shared(url, {name: value for name, value in options.items() if name != "timeout"}), seconds(options.get("timeout"))


# ---- publishing

def _local_subscribers(client: Client, kind: type) -> list[Callable[[object], None]]:
    """Those that a broker would choose, each once."""
    types, space = _types_of(kind), _namespace_of(kind)
    boxes = {one.box: None for one in client._live.standing.values() if (pattern := one.values.get("pattern"))
             and (pattern in types or (pattern.endswith(".*") and types[0].startswith(pattern[:-1])))
             and not (space and one.unless_header)}
    return [box.put for box in boxes]


def _message(event: object, key: str, codec: Codec) -> Message:
    payload, space = encoded(codec, event, type(event).__name__), _namespace_of(type(event))
    payload, options = _notes.with_header(payload, "", {"headers": {**marked(codec), **({HEADER: space.name} if space else {})}})
    return Message(payload, key, options["headers"])


class _Publication:
    """One call of publish. Its coroutines are for the client's loop; between them the caller's thread packs the event."""

    def __init__(self, event: object, key: str, retain: bool, local: bool, codec: Codec, timeout: float | None) -> None:
        if local and retain:
            raise ValueError("local=True cannot be combined with retain=True, because the broker keeps retained events")
        self.event, self.key, self.retain, self.local, self.codec = event, key, retain, local, codec
        self.types, self.timeout, self.deferred = _types_of(type(event)), timeout, False

    def _deliver_locally(self, client: Client) -> None:
        for put in _local_subscribers(client, type(self.event)):
            put((None, self.event))

    async def prepare(self, client: Client) -> bool:
        """Returns whether other processes may want the event. If not, it has been delivered."""
        if self.retain:
            return True
        if self.local:
            self._deliver_locally(client)
            return False
        if not client._link.connection:
            await client._live.await_dial()
        outbox = outboxes.get(client)
        if (not client._link.connection or (outbox and outbox.holding)) and _local_subscribers(client, type(self.event)):
            self._deliver_locally(client)
            self.deferred = True
            return True
        if outbox and client._link.connection and (not outbox.holding or outbox.types[self.types[0]]):  # it must not overtake them
            await outbox.drain(client._time(self.timeout))
        wanted = tuple([one for one in self.types if await client._live.is_wanted(one, client._time(self.timeout))])
        if not wanted or (not client._link.connection and _local_subscribers(client, type(self.event))):
            self._deliver_locally(client)
            self.deferred = True
        self.types = wanted
        return bool(wanted)

    def pack(self) -> Message | Kept:
        """No other process is known to want a deferred event, so it is not encoded yet."""
        if not self.deferred:
            return _message(self.event, self.key, self.codec)
        (size, copy), key, codec = freeze(self.event), self.key, self.codec
        return Kept(self.types, size, lambda: _message(copy, key, codec))

    async def send(self, client: Client, message: Message | Kept) -> None:
        if isinstance(message, Kept):
            outboxes.setdefault(client, Outbox()).add(client, message, client._time(self.timeout))
            return
        self._deliver_locally(client)
        for one in self.types:
            await client.publish(one, message.payload, key=self.key, retain=self.retain, headers=message.headers, elsewhere=True,
                                 timeout=self.timeout)


def publish(event: object, *, key: str = "", retain: bool = False, local: bool = False, codec: Codec = JSON, url: str = "",
            **client: Any) -> None:
    """Sends an event to the subscribers of its class. Those in this process get the object itself; it is encoded only for others.

    Without a broker, subscribers in this process get it at once, and a copy waits in memory for other processes. If this process has
    no subscriber, publish waits for a broker and raises Timeout after the client's timeout (default 30 s).

    event: an instance of a dataclass, a pydantic model or another class that the codec can encode.
    key: distinguishes the retained events of one class. Default: none.
    retain: the broker keeps the event as the last value of its class and key. It needs a broker. Default: false.
    local: only subscribers in this process get it, and no broker is involved. Default: false.
    codec: how it is encoded. Default: JSON.
    url: the broker. Default: as for Client.
    client: other options of Client. Subscribers count as local if they have the same url and options, apart from `timeout`."""
    shared, timeout = _client_for(url, client)
    publication = _Publication(event, key, retain, local, codec, timeout)
    if shared.wait(publication.prepare):
        message = publication.pack()
        shared.wait(lambda c: publication.send(c, message))
        hold_exit(shared.client())


async def apublish(event: object, *, key: str = "", retain: bool = False, local: bool = False, codec: Codec = JSON, url: str = "",
                   **client: Any) -> None:
    """As `publish`, for asyncio."""
    shared, timeout = _client_for(url, client)
    publication = _Publication(event, key, retain, local, codec, timeout)
    if await shared.do(publication.prepare):
        message = await awaiting(publication.pack)
        await shared.do(lambda c: publication.send(c, message))
        hold_exit(shared.client())


# ---- subscribing

async def _subscribe(client: Client, source: type | Namespace, retained: bool, wait: float | None) -> Subscription[Any]:
    live = client._live
    patterns = (source.name + ".*",) if isinstance(source, Namespace) else _types_of(source)
    await live.await_dial(again=True)
    box = client._link.inbox("an event")
    parts = [live.subscribe(pattern, retained, box, HEADER if place else "") for place, pattern in enumerate(patterns)]

    def end() -> None:
        for number, _ in parts:
            live.end(number)
    stream: Subscription[Any] = Subscription(client, box, lambda event: parts[event.type in patterns[1:]][0], end)
    try:
        for _, one in parts:
            if client._link.connection:
                await one.taken.get(client._time(wait))
    except Error:
        stream.close()
        raise
    return stream


def _objects(stream: Subscription[Any], source: type | Namespace, codec: Codec, on_error: OnError | None) -> Stream[Any]:
    def read(event: Any) -> Any:
        kind: Any = source
        if isinstance(source, Namespace) and not (kind := isinstance(event, Event) and source._class_of(event.type)):
            return event
        if isinstance(event, Event):
            same_codec(codec, event.headers, event.type)
            event = decoded(codec, event.payload, kind, event.type, event.headers.get(_notes.HEADER, ""))
        elif not isinstance(event, kind) and _namespace_of(type(event)) is not _namespace_of(kind):  # as from another process
            event = decoded(codec, _notes.with_trailer(encoded(codec, event, type(event).__name__)), kind, _types_of(kind)[0])
        return checked(event, kind, _types_of(kind)[0], READER)
    stream._decode_with(read, on_error)
    return stream


@overload
def subscribe(kind: type[T], *, retained: bool = ..., codec: Codec = ..., url: str = ...,
              on_error: OnError | None = ..., **client: Any) -> Stream[T]:
    ...


@overload
def subscribe(kind: Namespace, *, retained: bool = ..., codec: Codec = ..., url: str = ...,
              on_error: OnError | None = ..., **client: Any) -> Stream[Any]:
    ...


def subscribe(kind: type | Namespace, *, retained: bool = False, codec: Codec = JSON, url: str = "",
              on_error: OnError | None = None, **client: Any) -> Stream[Any]:
    """Returns a stream of events. Fields that your class does not have are left out.

    If an event cannot be read, a `for` loop logs a warning and skips it. `next` raises its error, and the stream goes on.

    Without a broker it returns at once and delivers the events of this process. Those of other processes follow once it is connected.

    kind: a class, whose event type is its name or its `__hillock_type__`; or a Namespace, for all its events. Those of a class that
        this process does not have arrive as Event, with the encoded payload.
    retained: begin with the retained events. Default: false.
    codec: how events are decoded. Default: JSON.
    url: the broker. Default: as for Client.
    on_error: called with the exception and the Event instead, in a loop and in `next`. It may raise to end the loop. Default: none.
    client: other options of Client."""
    shared, timeout = _client_for(url, client)
    return _objects(shared.wait(lambda c: _subscribe(c, kind, retained, timeout)), kind, codec, on_error)


@overload
async def asubscribe(kind: type[T], *, retained: bool = ..., codec: Codec = ..., url: str = ...,
                     on_error: OnError | None = ..., **client: Any) -> Stream[T]:
    ...


@overload
async def asubscribe(kind: Namespace, *, retained: bool = ..., codec: Codec = ..., url: str = ...,
                     on_error: OnError | None = ..., **client: Any) -> Stream[Any]:
    ...


async def asubscribe(kind: type | Namespace, *, retained: bool = False, codec: Codec = JSON, url: str = "",
                     on_error: OnError | None = None, **client: Any) -> Stream[Any]:
    """As `subscribe`, for asyncio. `on_error` may be async."""
    shared, timeout = _client_for(url, client)
    return _objects(await shared.do(lambda c: _subscribe(c, kind, retained, timeout)), kind, codec, on_error)
