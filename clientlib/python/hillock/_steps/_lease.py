"""Reads and extends the journal of a task under its lease. Only the link's loop uses it.

1. The lease admits one writer. So after the first read only arrivals are new, and the worker adds its own entries when it sends them.
2. If an entry cannot be stored, the copy of the journal is wrong. The error is kept, and ends every later step of the delivery."""

from __future__ import annotations

import asyncio
import functools
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING

from .._loop import T
from .._net._link import log
from .._net._wire import Table
from .._waits import RUNNING
from ..errors import Cancelled, Error, Permanent, error_of, final
from ._entries import Entry, unpack
from ._journal import Journal
from ._requests import TEMPORARY, pack_value, require_steps

if TYPE_CHECKING:
    from .._job import Context
    from ..client import Client

LASTING = ("TOO_BIG", "UNSUPPORTED", "INVALID_INPUT")  # another attempt would get the same refusal


class Over(Exception):
    """The task is suspended, or its handler has ended."""


class Lease:
    def __init__(self, job: Context, client: Client, on_arrivals: Callable[[], None]) -> None:
        self.job, self.client, self.link, self.on_arrivals = job, client, client._link, on_arrivals
        self.journal = Journal()
        self.cursor = self.announced = 0  # the number of the next entry to read; the arrivals that the broker has counted
        self.loaded = self.warned = self.over = False
        self.error: Error | None = None
        self.called: dict[str, str] = {}  # the kinds of the Run and Child steps that were called since the last failure was stored

    @functools.cached_property
    def reading(self) -> asyncio.Lock:
        return asyncio.Lock()

    def check(self) -> None:
        self.job.check()
        if self.over or self.job._ended:
            raise Over
        if self.error:
            raise self.error.with_traceback(None)

    def fail(self, name: str, why: str, code: int = Permanent.code) -> Error:
        """Returns the error to raise. The attempt fails with it even if the handler catches it."""
        error = error_of(code, f'step "{name}": {why}')
        self.error = self.error or (final(error) if code == Permanent.code else error)
        return self.error

    async def repeat(self, work: Callable[[], Awaitable[T]]) -> T:
        """Repeats it after temporary errors, for as long as the lease lasts."""
        while True:
            self.check()
            try:
                await require_steps(self.link, 1)
                return await work()
            except Error as error:
                if error.name not in TEMPORARY:
                    raise
                pause = min(error.retry_after or 0.1, 1)
            await asyncio.sleep(pause)

    async def essential(self, name: str, work: Callable[[], Awaitable[T]]) -> T:
        """As `repeat`, for work without which the delivery cannot go on."""
        try:
            return await self.repeat(work)
        except Error as error:
            if error.name in ("STALE_LEASE", "CANCELLED", "CLOSED"):
                self.job._stop(lost=error.name != "CANCELLED")
                raise Cancelled("the task was cancelled, or its lease has ended") from None
            raise self.fail(name, error.text, Permanent.code if error.name in LASTING else error.code) from None

    async def request(self, name: str, verb: str, **fields: object) -> Table:
        task, attempt, epoch = self.job._ref
        fields.update(tasks=[task], attempt=attempt, epoch=epoch)
        reply = await self.essential(name, lambda: self.link.request(verb, fields, self.link.timeout))
        self.announced = max(self.announced, reply["count"])
        if reply["text"] and not self.warned:
            self.warned = True
            log.warning("%s: %s", self.job.type, reply["text"])
        return reply

    def is_behind(self) -> bool:
        return not self.loaded or self.journal.arrivals < self.announced

    async def read(self, name: str, ask: bool = False) -> None:
        """Reads what is known to be new. With `ask`, it asks the broker in any case. `name` is the step for error messages."""
        if ask or self.is_behind():
            async with self.reading:
                if not self.loaded:
                    self.job._begin_steps()
                while ask or self.is_behind():
                    reply = await self.request(name, "TaskJournal", cursor=self.cursor)
                    self.take_page(b"".join(page["bytes"] for page in reply["specs"]))
                    ask = bool(reply["next"])
                    self.loaded = self.loaded or not ask
        self.check()

    def take_page(self, page: bytes) -> None:
        arrivals, now = self.journal.arrivals, self.link.loop.time()
        for entry in unpack(page):
            if entry.is_arrival:
                self.journal.arrive(self.cursor, entry)
            elif not self.loaded:
                self.journal.add(entry, now)
            self.cursor += 1
        if self.journal.arrivals > arrivals:
            self.on_arrivals()

    async def store(self, entry: Entry) -> Entry:
        """Returns the entry when it is durable. A large value goes into a blob."""
        self.check()
        stored = entry
        if entry.kind == "Run" and entry.state == "Done":
            kind, data = await self.essential(entry.name, lambda: pack_value(self.client._blobs, entry.value, self.link.timeout))
            stored = entry._replace(payload=kind, value=data)
        entries = [stored]
        if entry.state in ("Failed", "Cancelled"):  # rule 5: a redrive must not take a parallel step for a compensation
            entries[:0] = [Entry(kind, name, "Scheduled") for name, kind in self.called.items()
                           if name != entry.name and name not in self.journal.steps]
            self.called.clear()
        for one in entries:
            self.journal.add(one, self.link.loop.time())
        await self.request(entry.name, "TaskRecord", spec=b"".join(one.pack() for one in entries))
        return entry

    async def value(self, name: str, entry: Entry) -> Entry:
        """The entry with the content of its blob, if it has one."""
        if not entry.payload:
            return entry
        data = await self.essential(name, lambda: self.client._blobs.unpack(entry.payload, entry.value, self.link.timeout))
        return entry._replace(payload=0, value=data)

    def key(self, name: str) -> str:
        return f"{self.link.welcome['store']:016x}-{self.job.task}-{name}"

    async def submit(self, name: str, type: str, payload: bytes, options: Table) -> int:
        def submit() -> Awaitable[int]:
            return self.client.submit(type, payload, **options)
        options = {**options, "key": self.key(name), "parent": self.job.task}
        RUNNING.set(self.job)  # the step may come from a thread that the handler has started
        try:
            return await self.repeat(submit)
        except Error as error:
            if error.name != "WRONG_STATE":
                self.check()
                raise self.fail(name, f"cannot submit {type}: {error.text}") from None
        await self.read(name, ask=True)  # the lease has ended, or the worker has yet to claim it after a restart of the broker
        return await self.essential(name, submit)
