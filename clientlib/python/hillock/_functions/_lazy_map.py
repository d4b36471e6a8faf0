"""`imap` and `aimap`: a task for each item of an iterable that may be endless, with a bounded number of them open.

The iterable is read, and values are encoded and decoded, in the caller's thread or loop. The Batch runs on the client's loop."""

from __future__ import annotations

import asyncio
import collections
from collections.abc import AsyncGenerator, AsyncIterable, AsyncIterator, Generator, Iterable, Iterator, Sequence
from typing import TYPE_CHECKING, Any

from .._loop import block, hop, tell
from .._values._awaiting import awaiting
from ..client import Client
from ..errors import Error
from ._batch import Batch

if TYPE_CHECKING:
    from ..remote import Remote

WINDOW_MAX = 65536


class Window:
    """The items that have been taken from the iterable and not yet yielded."""

    def __init__(self, remote: Remote[..., Any], columns: Sequence[object], size: int, ordered: bool) -> None:
        if not columns:
            raise TypeError(f"{remote.service}: a map needs at least one iterable")
        if not isinstance(size, int) or not 1 <= size <= WINDOW_MAX:
            raise ValueError(f"{remote.service}: window must be from 1 to {WINDOW_MAX}, got {size!r}")
        remote._check_map()
        self.remote, self.size, self.ordered = remote, size, ordered
        self.added = self.ended = self.yielded = 0
        self.unsent: collections.deque[tuple[int, bytes, dict[str, Any]]] = collections.deque()
        self.results: dict[int, bytes | Error] = {}  # by the order in which they are yielded
        self.woken = False  # the client's loop will look at `unsent`
        self.end: Exception | None = None  # what the iterable has ended with

    async def open(self, client: Client) -> None:
        self.batch, self.loop = Batch(client, self.remote.service), client._link.loop
        self.sent_before = client._producer.frames

    def wants_item(self) -> bool:
        return self.end is None and self.added - self.yielded < self.size

    def add(self, payload: bytes, args: tuple[Any, ...]) -> None:
        self.unsent.append((self.added, payload, self.remote._task_options(args, {})))
        self.added += 1
        if not self.woken:
            self.woken = True
            tell(self.loop, self.send)

    def send(self) -> None:
        self.woken = False
        try:
            while self.unsent and not self.batch.closed:
                place, payload, options = self.unsent.popleft()
                self.batch.add(place, payload, self.remote._item_options(options, place, payload))
        except Exception as error:  # an invalid option
            self.batch.failure = error
            self.batch.news.put(None)

    async def receive(self) -> None:
        """Waits until another task has ended."""
        for place, task, result in await self.batch.finished():
            refused_after_others = not task and self.added > 1 and self.batch.client._producer.frames != self.sent_before
            if refused_after_others and isinstance(result, Error) and not result.outcome_unknown:
                result.outcome_unknown = True
                result.text += "; outcome unknown for the other items of the map: their tasks may exist"
            self.results[place if self.ordered else self.ended] = result
            self.ended += 1

    def ready(self) -> Iterator[bytes]:
        while self.yielded in self.results:
            if isinstance(result := self.results.pop(self.yielded), Error):
                raise result
            self.yielded += 1
            yield result

    def is_over(self) -> bool:
        """An exception of the iterable is raised after the results of the items before it."""
        if self.end is None or self.yielded < self.added:
            return False
        if isinstance(self.end, (StopIteration, StopAsyncIteration)):
            return True
        raise self.end


def lazy_map(window: Window, rows: Iterator[tuple[Any, ...]]) -> Generator[Any, None, None]:
    remote = window.remote
    remote._shared.wait(window.open)
    try:
        while not window.is_over():
            if window.wants_item() and not window.batch.news.items:
                try:
                    window.add(remote._payload(row := next(rows), {}), row)
                except Exception as error:
                    window.end = error
            else:
                block(window.loop, window.receive())
                for data in window.ready():
                    yield remote._value(data)
    finally:
        tell(window.loop, window.batch.close)


async def _rows(columns: Sequence[Iterable[Any] | AsyncIterable[Any]]) -> AsyncIterator[tuple[Any, ...]]:
    sources: list[Any] = [column.__aiter__() if isinstance(column, AsyncIterable) else iter(column) for column in columns]
    while True:
        row = []
        for source in sources:
            try:
                row.append(await source.__anext__() if hasattr(source, "__anext__") else next(source))
            except (StopIteration, StopAsyncIteration):
                return
        yield tuple(row)


async def async_lazy_map(window: Window, columns: Sequence[Iterable[Any] | AsyncIterable[Any]]) -> AsyncGenerator[Any, None]:
    """The iterable is read by a task of its own, so results are yielded while it waits for its next item."""
    remote, rows, room = window.remote, _rows(columns), asyncio.Event()

    async def feed() -> None:
        try:
            while True:
                while not window.wants_item():
                    room.clear()
                    await room.wait()
                row = await rows.__anext__()
                window.add(await awaiting(remote._payload, row, {}), row)
        except Exception as error:
            window.end = error

    await remote._shared.do(window.open)
    feeding, receiving = asyncio.create_task(feed()), None
    try:
        while not window.is_over():
            receiving = receiving or asyncio.ensure_future(hop(window.loop, window.receive()))
            await asyncio.wait([receiving, feeding] if window.end is None else [receiving], return_when=asyncio.FIRST_COMPLETED)
            if feeding.done():
                feeding.result()
            if receiving.done():
                receiving.result()
                receiving = None
                for data in window.ready():
                    room.set()
                    yield await awaiting(remote._value, data)
    finally:
        feeding.cancel()
        if receiving:
            receiving.cancel()
        tell(window.loop, window.batch.close)
