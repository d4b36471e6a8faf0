"""Finds the Celery messages that wait in the broker for their ETA. Everything here runs on the client's loop.

The broker has no index of their ids, so a search goes through the scheduled tasks of the given queues."""

# mypy: disable-error-code="import"

from __future__ import annotations

import contextlib
import dataclasses
import json
from collections.abc import AsyncIterator, Collection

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


@dataclasses.dataclass
class Message:
    row: Table  # the broker's record of the task
    envelope: Table  # kombu's, as plain JSON
    id: str  # Celery's


async def _pages(store: Store, queue: str, header: str = "") -> AsyncIterator[list[int]]:
    """The ids of the queue's scheduled tasks that have the header. A hidden queue must not end the search of the others."""
    cursor = 0
    while page := await store.request("task find", queue, ("NOT_FOUND", "PERMISSION"), state=SCHEDULED, header=header, cursor=cursor,
                                      limit=PAGE):
        if page["tasks"]:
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


async def _tasks_in(store: Store, queue: str, ids: Collection[str]) -> list[int]:
    names = {safe_name(one) for one in ids}
    found: list[int] = []

    if len(names) <= SEPARATE_SEARCHES_MAX:
        for name in names:
            async for page in _pages(store, queue, f"{ID_HEADER}={name}"):
                found += page
        return found

    async for page in _pages(store, queue):
        found += [task for task, name in (await _celery_ids(store, page)).items() if name in names]
    return found


async def find_waiting(store: Store, queues: Collection[str], ids: Collection[str]) -> list[int]:
    """The broker's ids of the scheduled tasks that have one of these Celery ids."""
    found = await each(lambda queue: _tasks_in(store, safe_name(queue), ids), queues)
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
