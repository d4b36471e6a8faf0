"""Finds the Celery messages that wait in the broker for their ETA. Everything here runs on the client's loop.

The broker has no index of their ids, so a search goes through the scheduled tasks of the given queues. To keep a loop of revokes from
repeating that, each call first spends as much on an index in this process as the last one has spent on searching. The broker then searches
only the tasks that the index lacks. So one revoke costs one search, and any number of them about as much as reading all ids twice."""

# mypy: disable-error-code="import"

from __future__ import annotations

import contextlib
import dataclasses
import json
import math
from collections.abc import AsyncIterator, Collection, Hashable

from kombu.utils.json import loads

from .._net import _wire
from .._net._wire import Table
from ..errors import NotFound
from ._address import safe_name
from ._store import ID_HEADER, SCHEDULED, Store, each

PAGE = 256
HEADS_MAX = 16  # the broker leaves out the heads if a request names more tasks
# The broker looks for one id about this many times faster than this process reads all headers.
SEPARATE_SEARCHES_MAX = 16
SEARCHED_PER_READ = 4  # the same ratio in pages, because the broker searches 1,000 tasks for one page
INDEX_LIFETIME_S = 600  # an index only grows, and does not notice a new rule
_indexes: dict[Hashable, QueueIndex] = {}


@dataclasses.dataclass
class Message:
    row: Table  # the broker's record of the task
    envelope: Table  # kombu's, as plain JSON
    id: str  # Celery's


async def _pages(store: Store, queue: str, cursor: int, header: str = "") -> AsyncIterator[list[int]]:
    """The ids of the queue's scheduled tasks that have the header. A hidden queue must not end the search of the others."""
    while page := await store.request("task find", queue, ("NOT_FOUND", "PERMISSION"), state=SCHEDULED, header=header, cursor=cursor,
                                      limit=PAGE):
        yield [row["task"] for row in page["tasks"]]
        if not (cursor := page["next"]):
            break


async def _celery_ids(store: Store, tasks: list[int]) -> dict[int, str]:
    """The header with the Celery id, for each task that has one."""
    chunks = [tasks[at:at + HEADS_MAX] for at in range(0, len(tasks), HEADS_MAX)]
    replies = await each(lambda chunk: store.request("task show", unless=("NOT_FOUND",), tasks=chunk), chunks)

    found = {}
    for row in (row for reply in replies for row in reply.get("tasks", ()) if row["head"]):
        for header in _wire.decode("TaskHead", row["head"])["headers"]:
            if header["name"] == ID_HEADER:
                found[row["task"]] = header["value"]
    return found


class QueueIndex:
    """The Celery ids of one queue's scheduled tasks, as far as they have been read. Some of those tasks may have ended since."""

    def __init__(self, queue: str) -> None:
        self.queue = queue
        self.tasks: dict[str, tuple[int, ...]] = {}
        self.cursor = 0  # all tasks below this id have been read. A new task has a higher id
        self.searched = 0  # pages that the broker has searched, and for which none has been read yet

    async def extend(self, store: Store, pages: float) -> None:
        async for page in _pages(store, self.queue, self.cursor):
            for task, name in (await _celery_ids(store, page)).items():
                self.tasks[name] = tuple({*self.tasks.get(name, ()), task})  # a call in another thread may have read it too
            if page:
                self.cursor = max(self.cursor, page[-1] + 1)

            pages -= 1
            if pages <= 0:
                break

    async def find(self, store: Store, names: Collection[str]) -> list[int]:
        if len(names) > SEPARATE_SEARCHES_MAX:
            await self.extend(store, math.inf)
            return self.known(names)

        pages, self.searched = divmod(self.searched, SEARCHED_PER_READ)
        if pages:
            await self.extend(store, pages)

        unread_from = self.cursor
        found = self.known(names)
        for name in names:
            async for page in _pages(store, self.queue, unread_from, f"{ID_HEADER}={name}"):
                found += page
                self.searched += 1
        return found

    def known(self, names: Collection[str]) -> list[int]:
        return [task for name in names for task in self.tasks.get(name, ())]


def _index_of(store: Store, queue: str, view: Hashable) -> QueueIndex:
    link = store.client._link
    key = link.loop, link.welcome["store"], link.welcome["epoch"], link.welcome["principal"], view, queue
    if key not in _indexes:
        _indexes[key] = QueueIndex(queue)
        link.loop.call_later(INDEX_LIFETIME_S, _indexes.pop, key)
    return _indexes[key]


async def find_waiting(store: Store, queues: Collection[str], ids: Collection[str], view: Hashable) -> list[int]:
    """The broker's ids of the tasks that have one of these Celery ids, and are scheduled or recently were.

    view: equal for callers that see the same tasks, so that they can share an index."""
    names = {safe_name(one) for one in ids}
    found = await each(lambda queue: _index_of(store, safe_name(queue), view).find(store, names), queues)
    return sorted({task for tasks in found for task in tasks})


async def _payload(store: Store, row: Table) -> bytes:
    if row["payload_kind"]:
        return await store.client._blobs.unpack(row["payload_kind"], row["payload"], store.client._link.timeout)

    payload = bytes(row["payload"])
    while len(payload) < row["size"]:
        reply = await store.request("task peek", tasks=[row["task"]], cursor=len(payload))
        if not (reply["next"] and reply["tasks"][0]["payload"]):  # it has ended, or the broker is of version 0.3.0
            break
        payload += reply["tasks"][0]["payload"]
    return payload


async def read_waiting(store: Store, task: int) -> Message | None:
    """None if it no longer waits, or is not the message of a Celery task."""
    with contextlib.suppress(NotFound, ValueError, LookupError, TypeError):
        row = (await store.request("task peek", tasks=[task]))["tasks"][0]
        if row["state"] == SCHEDULED:
            envelope = json.loads(await _payload(store, row))
            if envelope["headers"]["id"] and isinstance(envelope["properties"], dict):
                task_id = loads(json.dumps(envelope["headers"]["id"]))  # kombu 5.3 and later write a UUID as an object
                return Message(row, envelope, str(task_id))
    return None
