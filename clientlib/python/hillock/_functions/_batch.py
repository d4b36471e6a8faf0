"""Many tasks from their submission to their results, without a coroutine or a timer for each. `map` is built on it.

Only an item that needs more than a SUBMIT (a blob, or its turn under an ordering key) goes through Client.submit."""

from __future__ import annotations

import asyncio
import collections
import contextvars
import functools
import math
from collections.abc import Callable, Coroutine
from typing import Any, Union, cast

from .._blobs import BLOB
from .._loop import Inbox
from .._net._wire import Table
from .._producer._inherit import inherit
from .._producer._keys import split_key
from .._tasks import Submission, Update, Watcher
from .._values._notes import Typed, with_header
from .._waits import OutcomeInbox, note_use, waiting
from ..client import Client, task_head
from ..errors import Error, before_sending

Outcome = tuple[int, int, Union[bytes, Error]]  # the item's place, its task (0: the submission failed), and its result or error


class Item:
    __slots__ = ("batch", "place", "options", "submission", "watcher")

    def __init__(self, batch: Batch, place: int, options: Table) -> None:
        self.batch, self.place, self.options = batch, place, options
        self.submission: Submission | None = None
        self.watcher: Watcher | None = None

    def confirmed(self, task: int | Error) -> None:
        batch, submission, self.submission = self.batch, self.submission, None
        if batch.closed:
            return
        if not isinstance(task, Error):
            self.watcher = Watcher(task, False, cast(Inbox, self))
            batch.client._results.add(self.watcher)
        elif task.name == "SPILL" and submission:  # the queue wants a blob
            batch.submit_slowly(self, submission.payload)
        else:
            self.end(task)

    def put(self, result: tuple[int, Update] | Error) -> None:
        """As the inbox of its watcher."""
        if isinstance(result, Error):
            self.end(result)
        elif result[0] == BLOB:
            self.batch.spawn(self.batch.client._blobs.unpack(BLOB, result[1].data, None), self.end)
        else:
            self.end(result[1].data)

    def end(self, result: bytes | Error) -> None:
        batch, task, self.watcher = self.batch, self.watcher.task if self.watcher else 0, None
        batch.items.discard(self)
        if not batch.outcomes:
            batch.news.put(None)
        batch.outcomes.append((self.place, task, result))


class Batch:
    """Tasks of one type. Use it on the client's loop, and close it."""

    def __init__(self, client: Client, service: str) -> None:
        self.client, self.link, self.service = client, client._link, service
        self.items: set[Item] = set()
        self.outcomes: list[Outcome] = []
        self.news = OutcomeInbox()  # has one item while there are outcomes
        self.unconfirmed: collections.deque[Submission] = collections.deque()
        self.timer: asyncio.TimerHandle | None = None
        self.coroutines: set[asyncio.Task[Any]] = set()
        self.options: Table | None = None  # those of the last item, which the next three fields are derived from
        self.head, self.alone, self.timeout = b"", False, 0.0
        self.context = contextvars.copy_context()  # with the running task and the current span
        self.closed = False
        self.failure: BaseException | None = None  # of a coroutine, and no Error

    @property
    def open(self) -> int:
        """The number of items that `finished` has not returned yet."""
        return len(self.items) + len(self.outcomes)

    def add(self, place: int, payload: bytes, options: Table) -> None:
        """Submits one task with options of Client.submit. It is cheapest to pass the same dict for each item."""
        if type(payload) is Typed:
            payload, options = with_header(payload, self.service, options)
            options = self.options if self.options and options == self.options else options
        shared, key = split_key(options)
        shared, flow_key = split_key(shared, "flow_key")
        if shared is not self.options and not ((key or flow_key) and shared == self.options):
            inherited = self.context.copy().run(inherit, self.link, shared)
            self.head, self.alone = task_head(self.service, 0, {**(Client.submit.__kwdefaults__ or {}), **inherited}, bool(key))
            self.timeout = self.client._time(options.get("timeout"))
            self.options = shared if self.link.welcome else None  # what is inherited depends on the broker
            note_use("TaskHead", self.head)
        self.items.add(item := Item(self, place, options))
        link = self.link
        inline = link.welcome and type(payload) is bytes and self.client._blobs.is_small(payload)
        if link.over or not inline or options.get("order_key"):
            return self.submit_slowly(item, payload)
        item.submission = Submission(self.head, payload, self.alone, item.confirmed, link.loop.time() + self.timeout, key=key,
                                     flow_key=flow_key, timeout=self.timeout)
        self.client._producer.offer(item.submission)
        self.unconfirmed.append(item.submission)
        self.timer = self.timer or link.loop.call_at(item.submission.until, self.expire)
        link.touch()

    async def finished(self) -> list[Outcome]:
        """Waits until an item has ended, and returns all that have, in the order in which they ended."""
        await self.news.get(None)
        if self.failure is not None:
            raise self.failure
        self.drop_confirmed()
        outcomes, self.outcomes = self.outcomes, []
        return outcomes

    def close(self) -> None:
        """Submissions that have not been sent are withdrawn. Tasks that exist go on."""
        self.closed = True
        if self.timer:
            self.timer.cancel()
        for coroutine in self.coroutines:
            coroutine.cancel()
        for item in self.items:
            if item.submission:
                self.client._producer.settle(item.submission, 0)
            elif item.watcher:
                self.client._results.forget(item.watcher)
        self.items.clear()

    def drop_confirmed(self) -> None:
        while self.unconfirmed and self.unconfirmed[0].sequence not in self.client._producer.open:
            self.unconfirmed.popleft()

    def expire(self) -> None:
        producer, now, next_look = self.client._producer, self.link.loop.time(), math.inf
        for one in list(self.unconfirmed):
            if one.sequence not in producer.open:
                continue
            if one.until > now:
                next_look = min(next_look, one.until)
                break
            if left := producer.overtime(one):
                next_look = min(next_look, now + max(left, one.timeout / 16))  # many items share one look
            else:
                producer.settle(one, self.link.late("a confirm"))

        self.drop_confirmed()
        self.timer = self.link.loop.call_at(next_look, self.expire) if next_look < math.inf else None

    def submit_slowly(self, item: Item, payload: bytes) -> None:
        self.context.copy().run(self.spawn, self.client.submit(self.service, payload, **item.options), item.confirmed)

    def spawn(self, work: Coroutine[Any, Any, Any], then: Callable[[Any], None]) -> None:
        self.coroutines.add(coroutine := self.link.loop.create_task(work))
        coroutine.add_done_callback(functools.partial(self.spawned_ends, then))

    def spawned_ends(self, then: Callable[[Any], None], coroutine: asyncio.Task[Any]) -> None:
        self.coroutines.discard(coroutine)
        if coroutine.cancelled():
            return
        error = coroutine.exception()
        if error is None or isinstance(error, Error):
            then(coroutine.result() if error is None else error)
        else:
            self.failure = error
            self.news.put(None)


async def run_all(client: Client, service: str, payloads: list[bytes], options_of: Callable[[int, bytes], Table],
                  window: int) -> list[bytes]:
    """Replaces each payload with its task's result. At most `window` tasks are open. The first failure is raised."""
    if not payloads:
        return payloads
    batch, sent_before, added = Batch(client, service), client._producer.frames, 0
    if not client._link.welcome:
        with before_sending():
            await client._link.ready(client._time(options_of(0, payloads[0]).get("timeout")))
    async with waiting():
        try:
            while added < len(payloads) or batch.open:
                first, added = added, min(added + window - batch.open, len(payloads))
                for place in range(first, added):
                    batch.add(place, payloads[place], options_of(place, payloads[place]))
                for place, task, result in await batch.finished():
                    if not isinstance(result, Error):
                        payloads[place] = result
                        continue
                    if not task and len(payloads) > 1 and not result.outcome_unknown and client._producer.frames != sent_before:
                        result.outcome_unknown = True
                        result.text += "; outcome unknown for the other items of the map: their tasks may exist"
                    raise result
        finally:
            batch.close()
            await asyncio.gather(*batch.coroutines, return_exceptions=True)  # each withdraws its submission
    return payloads
