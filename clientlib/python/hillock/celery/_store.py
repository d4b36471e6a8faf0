"""A key-value store with expiry, made of tasks that never run. Everything here runs on the client's loop. See ADR 69.

A record is a delayed task. Its payload is the value, its total timeout is the expiry, and its `unique` key finds it in constant time.

1. A key has two slots. Its value is the record with the higher task id.
2. A write names the newest record that it has seen, and replaces it in one step. If another record has its place, nothing is stored.
3. A broker of version 0.3.0 cannot replace a record. There a write takes the other slot, so a crash never leaves the key without a value.
4. Each write is announced by an event, which only the same principal gets, because rules on the task do not apply to events. Events can
   be lost, so a watch also reads after a reconnect and at long intervals."""

from __future__ import annotations

import asyncio
import collections
import contextlib
import dataclasses
import functools
import math
import weakref
from collections.abc import Awaitable, Callable, Iterable
from typing import Any, NamedTuple

from .._live import Event
from .._loop import Inbox, Stream, T, tell
from .._net import _wire
from .._net._wire import Table
from ..client import Client
from ..errors import Error, Network, NotFound, Permission, Timeout
from ._address import digest, safe_name
from ._outage import until_accepted

QUEUE = "celery.results"
ID_HEADER = "celery-id"
NEVER_S = 100 * 365 * 86400
NO_TASK = 2**63  # a lookup depends on this id, so that the broker refuses it instead of creating a task
PEEK_MAX = 65536  # the broker returns no more of an inline payload, so larger values are blobs
EVENT_VALUE_MAX = 4096
CONCURRENT_MAX = 128
SUBSCRIPTIONS_MAX = 16  # a watch of more keys subscribes to all keys
REREAD_S = 5
QUICK_S = 1  # after this, a write takes the way that can wait out an outage
REMEMBER_MAX = 4096
SUBJECT_ERASED = "CANCELLED"  # the error code that refuses a record for that reason
SCHEDULED = _wire.ENUMS["TaskState"]["Scheduled"]
CANCELLED = _wire.ENUMS["TaskState"]["Cancelled"]
UNIQUE, RECORDS = _wire.ENUMS["Dedup"]["Unique"], _wire.ENUMS["Feature"]["Records"]
_checked: weakref.WeakKeyDictionary[Client, bool] = weakref.WeakKeyDictionary()  # True: the records are known to be this principal's
# The slots after this process's last write, if it expects to write again. By client, store and key: ids differ between stores.
_written: collections.OrderedDict[tuple[Client, int, str], tuple[int, ...]] = collections.OrderedDict()


class Record(NamedTuple):
    task: int
    value: bytes


class Slots(NamedTuple):
    tasks: tuple[int, ...] = (0, 0)  # 0 for a free slot
    newest: Record | None = None


class Subject(NamedTuple):
    """The Celery task that a record belongs to. Rules on its name or queue cover the record, and erasing it erases the record."""
    id: str = ""
    name: str = ""
    queue: str = ""
    store: int = 0  # of the broker that has delivered its message
    task: int = 0  # the message's id there


@dataclasses.dataclass
class Write:
    key: str
    value: bytes
    expires: float  # seconds, or 0 for never
    subject: Subject = Subject()
    interim: bool = False  # another value will follow, so this process may replace it without reading it first
    found: Slots | None = None  # what the last attempt has read


def headers_for(task_id: str) -> dict[str, str]:
    """The header by which an operator finds, or erases, a Celery task's messages and records."""
    return {ID_HEADER: safe_name(task_id)} if task_id else {}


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
                if (await self.holders(slot))[0]["task"]:
                    _checked[self.client] = True
                    return
                if (await self.show(row["task"])).get("state") == SCHEDULED:
                    owner = f'the principal "{row["principal"]}"' if row["principal"] else "clients that do not log in"
                    raise Permission(f"the Celery results in this namespace belong to {owner}; log in the same way in every result "
                                     f"backend URL, or delete the results with `hillock queue purge {QUEUE}`")

    # ---- records

    def has_records(self) -> bool:
        return bool(self.client._link.welcome["features"] & RECORDS)

    def head_of(self, expires: float, subject: Subject, **fields: Any) -> Table:
        head: Table = {"type": QUEUE, "delay_ms": NEVER_S * 1000, "close_ms": math.ceil(expires * 1000), **fields}
        if subject.id:
            head["headers"] = [{"name": name, "value": text} for name, text in headers_for(subject.id).items()]
        if subject.name:
            head.update(subject_type=safe_name(subject.name), subject_queue=subject.queue,
                        subject_task=subject.task if subject.store == self.client._link.welcome["store"] else 0)
        return head

    async def add(self, value: bytes, expires: float, subject: Subject = Subject(), **fields: Any) -> tuple[int, bool]:
        """`fields` are those of the task's head. Returns the task's id, and whether it is a duplicate."""
        link, head = self.client._link, self.head_of(expires, subject, **fields)
        spill = len(value) > PEEK_MAX
        duplicates: list[int] = []

        async def submit() -> int:
            head["payload"], data = await self.client._blobs.pack(value, link.timeout, spill)
            return await self.client._producer.submit(_wire.encode("TaskHead", head), data, True, link.timeout, duplicates)

        while True:
            try:
                return await until_accepted(submit), bool(duplicates)
            except Error as error:
                if spill or error.name != "SPILL":
                    raise
            spill = True

    async def holders(self, *slots: str) -> list[Table]:
        """A row for each slot. It has the record's id or 0, and from a broker of this version also its state and value."""
        if self.has_records():
            try:
                rows = (await self.request("TaskUnique", QUEUE, ("NOT_FOUND",), type=QUEUE, text="\n".join(slots))).get("tasks")
                return list(rows or [{"task": 0}] * len(slots))
            except Error as error:
                if error.name != "UNSUPPORTED":  # an older node has become the leader
                    raise
        return [{"task": task} for task in await each(self.find_by_submitting, slots)]

    async def find_by_submitting(self, slot: str) -> int:
        """The broker checks for a duplicate before it checks the dependencies."""
        try:
            return await self.client.submit(QUEUE, unique=slot, after=NO_TASK, retention=0, inherit=False)
        except NotFound:
            return 0

    async def record_of(self, row: Table) -> Record | None:
        if row["state"] == SCHEDULED:
            with contextlib.suppress(NotFound):
                return Record(row["task"], await self.client._blobs.unpack(row["payload_kind"], row["payload"], self.client._link.timeout))
        return None

    async def read(self, task: int) -> Record | None:
        """None if the record has expired or was removed."""
        rows = (await self.request("TaskPeek", unless=("NOT_FOUND",), tasks=[task])).get("tasks")
        return await self.record_of(rows[0]) if rows else None

    async def show(self, task: int) -> Table:
        return dict(*(await self.request("TaskShow", unless=("NOT_FOUND",), tasks=[task])).get("tasks", ()))

    async def remove(self, task: int) -> None:
        await self.request("TaskCancel", unless=("NOT_FOUND", "WRONG_STATE"), tasks=[task])

    # ---- keys

    async def look(self, key: str) -> Slots:
        rows = await self.holders(*_slots_of(key))
        newest = max(rows, key=lambda row: int(row["task"]))
        record = None if not newest["task"] else await (self.record_of(newest) if "state" in newest else self.read(newest["task"]))
        return Slots(tuple(row["task"] for row in rows), record)

    async def get(self, key: str) -> Record | None:
        missing = 0
        while not (found := await self.look(key)).newest and any(found.tasks):
            if max(found.tasks) == missing:
                raise NotFound(f"cannot read the value of {key}, which is task {missing} in the queue {QUEUE}: a rule denies it, or its "
                               "blob is gone")
            missing = max(found.tasks)
        return found.newest

    async def attempt(self, write: Write) -> bool:
        """Returns True once the value is stored, or if its subject was erased. Otherwise it updates `write.found`, and the caller decides
        whether to go on.

        Most keys are written once, so a key that this process has not written is assumed to be new."""
        name, replacing = (self.client, self.client._link.welcome["store"], write.key), self.has_records()
        tasks = list(write.found.tasks if write.found else _written.pop(name, (0, 0)))
        slot = tasks.index(old := max(tasks) if replacing else min(tasks))
        if old and not replacing:
            await self.remove(old)
        try:
            tasks[slot], duplicate = await self.add(write.value, write.expires, write.subject, dedup=UNIQUE,
                                                    dedup_key=_slots_of(write.key)[slot], replaces=old if replacing else 0)
        except Error as error:
            if error.name != SUBJECT_ERASED:
                raise
            return True
        if not duplicate:
            self.stored(write, tasks, slot)
            return True
        write.found = await self.look(write.key)
        if write.found.newest == (tasks[slot], write.value):  # it may be this write, sent again after a reconnect
            self.announce(write, tasks[slot])
        return False

    def replace_from_thread(self, write: Write) -> bool:
        """The same as `attempt` for an update of this process's own small value, in a third of the loop's turns. If it returns False,
        the value may or may not be stored."""
        link = self.client._link
        if not (link.connection and self.has_records() and len(write.value) <= EVENT_VALUE_MAX):
            return False
        if not (tasks := list(_written.pop((self.client, link.welcome["store"], write.key), ()))):
            return False
        slot = tasks.index(old := max(tasks))
        head = self.head_of(write.expires, write.subject, dedup=UNIQUE, dedup_key=_slots_of(write.key)[slot], replaces=old)
        duplicates: list[int] = []
        try:
            tasks[slot] = self.client._producer.submit_from_thread(_wire.encode("TaskHead", head), write.value, True, QUICK_S, duplicates)
        except Error:
            return False
        if not duplicates:
            self.stored(write, tasks, slot)
        return not duplicates

    def stored(self, write: Write, tasks: list[int], slot: int) -> None:
        """For any thread."""
        if write.interim and self.has_records():
            _written[self.client, self.client._link.welcome["store"], write.key] = tuple(tasks)
            if len(_written) > REMEMBER_MAX:
                _written.popitem(last=False)
        tell(self.client._link.loop, self.announce, write, tasks[slot])

    def announce(self, write: Write, task: int) -> None:
        """Nothing waits for the event. That of a final state leaves before the writer goes on, because its process may be about to exit."""
        link, live, value = self.client._link, self.client._live, write.value if len(write.value) <= EVENT_VALUE_MAX else b""
        head = _wire.encode("EventHead", {"type": _event_type(write.key), "key": str(task)})
        link.send("Publish", {"id_hi": live.origin, "id_lo": next(live.events), "origin": live.origin, "head": head, "sizes": [len(value)],
                              "confined": True}, value)
        if not write.interim:
            link.flush()

    async def set(self, key: str, value: bytes, expires: float) -> None:
        """expires: seconds, or 0 for never."""
        write = Write(key, value, expires)
        while not await self.attempt(write):
            pass

    async def delete(self, key: str) -> None:
        for task in sorted(row["task"] for row in await self.holders(*_slots_of(key))):
            if task:
                await self.remove(task)


@functools.lru_cache(REMEMBER_MAX)
def _slots_of(key: str) -> tuple[str, str]:
    return f"{digest(key)}/0", f"{digest(key)}/1"


@functools.lru_cache(REMEMBER_MAX)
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
