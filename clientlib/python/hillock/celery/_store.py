"""A key-value store with expiry, made of tasks that never run. Everything here runs on the client's loop. See ADR 69.

A record is a delayed task. Its payload is the value, its total timeout is the expiry, and its `unique` key finds it in constant time.

1. A key has two slots. Its value is the record with the higher task id.
2. A write takes a free slot. If both are taken, it first cancels the older record, so a crash never leaves the key without its value.
3. Each write is announced by an event. Events can be lost, so a watch also reads after a reconnect and at long intervals.
4. Finding a record by its `unique` key syncs the broker's log, and reading it by its id does not. So a process remembers the ids that it
   has seen. A record that still exists is still in its slot."""

from __future__ import annotations

import asyncio
import collections
import contextlib
import dataclasses
import secrets
import weakref
from collections.abc import Awaitable, Callable, Iterable
from typing import Any, NamedTuple

from .._blobs import Payload
from .._live import Event
from .._loop import Inbox, Stream, T
from .._net import _wire
from .._net._wire import Table
from ..client import Client
from ..errors import Error, Network, NotFound, Permission, Timeout
from ._address import digest, safe_name

QUEUE = "celery.results"
NEVER_S = 100 * 365 * 86400
NO_TASK = 2**63  # a lookup depends on this id, so that the broker refuses it instead of creating a task
PEEK_MAX = 65536  # the broker returns no more of an inline payload, so larger values are blobs
EVENT_VALUE_MAX = 4096
CONCURRENT_MAX = 128
SUBSCRIPTIONS_MAX = 16  # a watch of more keys subscribes to all keys
REREAD_S = 5
REMEMBER_MAX = 4096
SCHEDULED = _wire.ENUMS["TaskState"]["Scheduled"]
_checked: weakref.WeakKeyDictionary[Client, bool] = weakref.WeakKeyDictionary()  # True: the records are known to be this principal's
_slots: collections.OrderedDict[tuple[Client, int, str], tuple[int, ...]] = collections.OrderedDict()  # by client, store and key


class Record(NamedTuple):
    task: int
    value: bytes


class Slots(NamedTuple):
    tasks: tuple[int, ...] = (0, 0)  # 0 for a free slot
    newest: Record | None = None


@dataclasses.dataclass
class Write:
    key: str
    value: bytes
    expires: float  # seconds, or 0 for never
    task_id: str = ""  # of the Celery task that the value belongs to
    found: Slots | None = None  # what the last attempt has read


def headers_for(task_id: str) -> dict[str, str]:
    """The header by which an operator finds, or erases, a Celery task's messages and records."""
    return {"celery-id": safe_name(task_id)} if task_id else {}


async def each(function: Callable[[Any], Awaitable[T]], items: Iterable[Any]) -> list[T]:
    """Like gather, with a bound on the requests in flight."""
    todo, results = list(items), []
    if len(todo) == 1:
        return [await function(todo[0])]
    for at in range(0, len(todo), CONCURRENT_MAX):
        results += await asyncio.gather(*map(function, todo[at:at + CONCURRENT_MAX]))
    return results


class Store:
    def __init__(self, client: Client) -> None:
        self.client = client

    async def request(self, verb: str, name: str = "", unless: tuple[str, ...] = (), **fields: Any) -> Table:
        """For requests that are safe to repeat. Returns an empty table for the error codes in `unless`."""
        while True:
            try:
                return await self.client.request(verb, name, **fields)
            except Error as error:
                if error.name in unless:
                    return {}
                if not isinstance(error, Network):
                    raise

    async def check(self) -> None:
        """Creates the queue. Refuses to go on if another principal has stored records, because each principal has its own unique keys."""
        if self.client not in _checked:
            await self.request("queue create", QUEUE, ("EXISTS", "PERMISSION"), settings={"failure_history_ms": 1, "length_max": 0})
            _checked[self.client] = False
        if _checked[self.client]:
            return
        oldest = (await self.request("task list", QUEUE, ("NOT_FOUND",), state=SCHEDULED, limit=16)).get("tasks", ())
        for row in await each(self.show, [row["task"] for row in oldest]):
            if row.get("head") and (slot := _wire.decode("TaskHead", row["head"])["dedup_key"]):
                if await self.find(slot):
                    _checked[self.client] = True
                    return
                if (await self.show(row["task"])).get("state") == SCHEDULED:
                    owner = f'the principal "{row["principal"]}"' if row["principal"] else "clients that do not log in"
                    raise Permission(f"the Celery results in this namespace belong to {owner}; log in the same way in every result "
                                     f"backend URL, or delete the results with `hillock queue purge {QUEUE}`")

    # ---- records

    async def add(self, value: bytes, expires: float, **options: Any) -> int:
        payload: Payload = value if len(value) <= PEEK_MAX else await self.client.put_blob(value)
        return await self.client.submit(QUEUE, payload, delay=NEVER_S, total_timeout=expires, retention=0, inherit=False, **options)

    async def find(self, slot: str) -> int:
        """The id of the record in a slot, or 0. The broker checks for a duplicate before it checks the dependencies."""
        try:
            return await self.client.submit(QUEUE, unique=slot, after=NO_TASK, retention=0, inherit=False)
        except NotFound:
            return 0

    async def read(self, task: int) -> Record | None:
        """None if the record has expired or was removed."""
        for row in (await self.request("task peek", unless=("NOT_FOUND",), tasks=[task])).get("tasks", ()):
            if row["state"] == SCHEDULED:
                with contextlib.suppress(NotFound):
                    return Record(task, await self.client._blobs.unpack(row["payload_kind"], row["payload"], self.client._link.timeout))
        return None

    async def show(self, task: int) -> Table:
        return dict(*(await self.request("task show", unless=("NOT_FOUND",), tasks=[task])).get("tasks", ()))

    async def remove(self, task: int) -> None:
        await self.request("task cancel", unless=("NOT_FOUND", "WRONG_STATE"), tasks=[task])

    async def occupy(self, slot: str, value: bytes, expires: float, task_id: str = "") -> tuple[int, bool]:
        """Puts a record into the slot if that is free. Returns the id of the slot's record, and whether it is the new one."""
        writer = secrets.token_hex(8)
        task = await self.add(value, expires, unique=slot, headers={"writer": writer, **headers_for(task_id)})
        return task, writer.encode() in (await self.show(task)).get("head", b"")

    # ---- keys

    def cache_key(self, key: str) -> tuple[Client, int, str]:
        """In another store, the same ids mean other tasks."""
        return self.client, self.client._link.welcome["store"], key

    def remember(self, key: str, tasks: Iterable[int]) -> None:
        _slots.pop(name := self.cache_key(key), None)
        if any(tasks := tuple(tasks)):
            _slots[name] = tasks
            if len(_slots) > REMEMBER_MAX:
                _slots.popitem(last=False)

    async def look(self, key: str) -> Slots:
        """Takes one round trip and writes nothing if the slots have not changed since this process saw them."""
        known, newest = _slots.get(self.cache_key(key), (0, 0)), None

        async def in_slot(slot: int) -> int:
            nonlocal newest
            if (task := known[slot]) and task == max(known):
                if newest := await self.read(task):
                    return task
            elif task and (await self.show(task)).get("state") == SCHEDULED:
                return task
            return await self.find(f"{digest(key)}/{slot}")
        tasks = tuple(await asyncio.gather(in_slot(0), in_slot(1)))
        self.remember(key, tasks)
        if any(tasks) and not (newest and newest.task == max(tasks)):
            newest = await self.read(max(tasks))
        return Slots(tasks, newest)

    async def get(self, key: str) -> Record | None:
        missing = 0
        while not (found := await self.look(key)).newest and any(found.tasks):
            if max(found.tasks) == missing:
                raise NotFound(f"cannot read the value of {key}, which is task {missing} in the queue {QUEUE}")
            missing = max(found.tasks)
        return found.newest

    async def attempt(self, write: Write) -> bool:
        """Returns True once the value is stored. Otherwise it updates `write.found`, and the caller decides whether to go on.

        Most keys are written once, so a key that this process has not seen is assumed to be new."""
        if write.found or self.cache_key(write.key) not in _slots:
            tasks = list((write.found or Slots()).tasks)
            slot = tasks.index(older := min(tasks))
            occupy = self.occupy(f"{digest(write.key)}/{slot}", write.value, write.expires, write.task_id)
            # The broker reads both in this order, and they share one sync.
            tasks[slot], created = (await asyncio.gather(self.remove(older), occupy))[1] if older else await occupy
            self.remember(write.key, tasks)
            if created:
                with contextlib.suppress(Timeout):
                    await self.client.publish(_event_type(write.key), write.value if len(write.value) <= EVENT_VALUE_MAX else b"",
                                              key=str(tasks[slot]))
                return True
        write.found = await self.look(write.key)
        return False

    async def set(self, key: str, value: bytes, expires: float) -> None:
        """expires: seconds, or 0 for never."""
        write = Write(key, value, expires)
        while not await self.attempt(write):
            pass

    async def delete(self, key: str) -> None:
        for task in sorted(await each(self.find, [f"{digest(key)}/{slot}" for slot in (0, 1)])):
            if task:
                await self.remove(task)


def _event_type(key: str) -> str:
    return f"celery.result.{digest(key)}"


class Watch:
    """Collects the new values of some keys. It outlasts outages of the broker."""

    def __init__(self, store: Store, seen: dict[str, int]) -> None:
        """seen: for each key, the id of the record that the caller has, or 0."""
        self.store, self.seen, self.keys = store, dict(seen), {_event_type(key): key for key in seen}
        self.news: collections.deque[tuple[str, Record]] = collections.deque(maxlen=len(seen) + 10_000)
        self.signal = Inbox()
        self.tasks: list[asyncio.Future[None]] = []
        self.start(self.run())

    def start(self, work: Awaitable[None]) -> None:
        """An error of the work is raised by `next`."""
        self.tasks.append(task := asyncio.ensure_future(work))
        task.add_done_callback(lambda _: None if task.cancelled() else self.signal.put(task.exception()))

    def note(self, key: str, record: Record | None) -> None:
        if record and key in self.seen:
            self.news.append((key, record))
            if not self.signal.items:
                self.signal.put(None)

    async def refresh(self, key: str) -> None:
        if key in self.seen:
            self.note(key, await self.store.get(key))

    async def listen(self, events: Stream[Event]) -> None:
        with events:
            async for event in events:
                if (key := self.keys.get(event.type)) and event.payload and event.key.isdigit():
                    self.note(key, Record(int(event.key), event.payload))
                elif key:
                    with contextlib.suppress(Timeout):
                        await self.refresh(key)

    async def run(self) -> None:
        client, link = self.store.client, self.store.client._link
        patterns = list(self.keys) if len(self.keys) <= SUBSCRIPTIONS_MAX else ["celery.result.*"]
        while True:
            welcome = link.welcome
            try:
                while patterns:
                    self.start(self.listen(await client.subscribe(patterns[-1], overflow="drop-oldest")))
                    patterns.pop()
            except Error as error:
                if error.name not in ("TIMEOUT", "RESOURCE_EXHAUSTED"):
                    raise
            with contextlib.suppress(Timeout):
                await self.store.check()
                await each(self.refresh, self.seen)
            until = link.loop.time() + (0.5 if patterns else REREAD_S) + len(self.seen) / 100
            while link.welcome is welcome and link.loop.time() < until:
                await asyncio.sleep(0.25)

    async def next(self, finished: Iterable[str], timeout: float) -> list[tuple[str, bytes]]:
        """Stops watching the finished keys, and returns the new values of the others. The list is empty after the timeout."""
        for key in finished:
            del self.seen[key]
        with contextlib.suppress(Timeout):
            await self.signal.get(timeout)
        values = []
        while self.news:
            key, record = self.news.popleft()
            if key in self.seen and record.task > self.seen[key]:
                self.seen[key] = record.task
                values.append((key, record.value))
        return values

    def close(self) -> None:
        for task in self.tasks:
            task.cancel()
