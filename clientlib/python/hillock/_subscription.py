"""The stream of a subscription. One event that cannot be read does not end a loop over it."""

from __future__ import annotations

import dataclasses
import inspect
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, cast

from ._live import Event
from ._loop import Inbox, Stream, T
from ._net._link import log
from .errors import Error, Timeout

if TYPE_CHECKING:
    from .client import Client

OnError = Callable[[Exception, Any], object]


@dataclasses.dataclass
class Unreadable:
    """Takes the place of an event that could not be downloaded or decoded."""
    error: Exception
    event: Any


def _warn(error: Exception, event: Any) -> None:
    log.warning("skipped an event of type %s: %s: %s", event.type if isinstance(event, Event) else type(event).__name__,
                type(error).__name__, error)


class Subscription(Stream[T]):
    """A loop skips an unreadable event. `next` raises its error, as in version 0.5.0, unless there is an `on_error`."""

    def __init__(self, client: Client, box: Inbox, number_of: Callable[[Event], int], end: Callable[[], object]) -> None:
        """`number_of` returns the subscription at the broker that has delivered an event."""
        async def step(timeout: float | None) -> Any:  # it has no reference to the stream, which ends when it is dropped
            kind, event = await box.get(timeout)
            if kind is None:  # an object of this process
                return event

            client._link.send("EventCredit", {"items": [(number_of(event), 1)]})
            try:
                event.payload = await client._load(kind, event.payload, timeout, box, (kind, event))
            except Timeout:  # the event has gone back into the box
                raise
            except Error as error:
                return Unreadable(error, dataclasses.replace(event, payload=b""))
            return event

        super().__init__(client._link.loop, step, end)
        self._on_error: OnError | None = None

    def _decode_with(self, decode: Callable[[Any], T], on_error: OnError | None) -> None:
        def read(event: Any) -> Any:
            try:
                return event if isinstance(event, Unreadable) else decode(event)
            except Exception as error:  # a constructor, a validator or an `expand` may raise anything
                return Unreadable(error, event)

        self._read, self._on_error = read, on_error

    def _next(self, on_error: OnError | None) -> T:
        while isinstance(item := super().__next__(), Unreadable):
            if not on_error:
                raise item.error
            if inspect.iscoroutine(handling := on_error(item.error, item.event)):
                handling.close()
                raise TypeError("on_error is async, so read the stream with `async for`") from item.error
        return item

    async def _anext(self, on_error: OnError | None) -> T:
        while isinstance(item := await super().__anext__(), Unreadable):
            if not on_error:
                raise item.error
            if inspect.isawaitable(handling := on_error(item.error, item.event)):
                await handling
        return item

    def __next__(self) -> T:
        return self._next(self._on_error)

    async def __anext__(self) -> T:
        return await self._anext(self._on_error)

    def __iter__(self) -> Stream[T]:
        return cast("Stream[T]", _Skipping(self))

    def __aiter__(self) -> Stream[T]:
        return cast("Stream[T]", _Skipping(self))


class _Skipping:
    """The iterator of a loop. It is no generator, because a loop may go on after a timeout or a cancellation."""

    def __init__(self, stream: Subscription[Any]) -> None:
        self._stream = stream

    def __iter__(self) -> _Skipping:
        return self

    def __aiter__(self) -> _Skipping:
        return self

    def __next__(self) -> Any:
        return self._stream._next(self._stream._on_error or _warn)

    async def __anext__(self) -> Any:
        return await self._stream._anext(self._stream._on_error or _warn)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._stream, name)
