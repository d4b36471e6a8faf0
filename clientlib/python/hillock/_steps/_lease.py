"""Reads and extends the journal of a task under its lease. Only the link's loop uses it.

1. The lease admits one writer. So after the first read only arrivals are new, and the worker adds its own entries when it sends them.
2. If an entry cannot be stored, the copy of the journal is wrong. The error is kept, and ends every later step of the delivery."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import math
import struct
from collections.abc import Awaitable, Callable, Iterable
from typing import TYPE_CHECKING

from .._loop import T, block, runs_on
from .._net._link import log
from .._net._wire import ENUMS, Table
from .._producer._flow import has_steps2, has_steps4
from .._producer._step_requests import TEMPORARY, pack_value, require_steps
from .._waits import RUNNING
from ..errors import Cancelled, Error, Permanent, blamed, error_of, final
from ._cancellation import Cancellation
from ._entries import COMPENSATION, UNCANCELLABLE, Entry, unpack
from ._journal import Journal
from ._time_limits import TimeLimits
from ._unreached import MARKER, Unreached, Verdict

if TYPE_CHECKING:
    from .._job import Job
    from ..client import Client

LASTING = ("TOO_BIG", "UNSUPPORTED", "INVALID_INPUT")  # another attempt would get the same refusal
NEED_STEPS2 = {"Race": "race", "Close": "close_inbox", "Continue": "continue_as_new"}
HAND_BACKS_MAX = 31  # a broker before version 0.7.0 does not count them, so deliveries stand in
PARTING_TIMEOUT = 1.0  # seconds; what the broker learns at the end of a delivery is not worth a longer wait
EARLY_KEY = ("step.key was called before the journal was read, and a key changes with each round and reset; "
             "call step.carried() first")


class Over(Exception):
    """The task is suspended, or its handler has ended."""


class Refused(Exception):
    """The broker has refused a request in the way that its caller had expected."""


class Lease:
    def __init__(self, job: Job, client: Client, on_arrivals: Callable[[], None]) -> None:
        self.job, self.client, self.link, self.on_arrivals = job, client, client._link, on_arrivals
        self.journal = Journal()
        self.cancellation = Cancellation(self.journal)
        self.unreached = Unreached(self.journal)
        self.time_limits = TimeLimits(job)
        self.compensations: set[str] = set()  # the steps whose entries get the mark
        self.uncancellable: set[str] = set()  # the same for that flag
        self.unstored_attempts = 0  # of the Runs and Children that this delivery has started
        self.code_version = 0  # of the task's round
        self.has_stored_step = False  # other than a version marker
        self.cursor = self.announced = 0  # the number of the next entry to read; the arrivals that the broker has counted
        self.replied_at = 0.0  # the loop time of the last reply that has counted them
        self.loaded = self.warned = self.over = False
        self.error: Error | None = None
        self.called: dict[str, str] = {}  # the kinds of the Run and Child steps that were called since the last failure was stored
        self.on_stored: Callable[[], object] = int
        self.early_keys: set[str] = set()  # the names whose keys the handler has got before the journal was read
        self.guesses_keys = False  # it has got one where the journal could not be read for it
        self.refuses_wait_values = self.has_reset_failures = False

    @functools.cached_property
    def reading(self) -> asyncio.Lock:
        return asyncio.Lock()

    def check(self) -> None:
        self.job.check()
        if self.over or self.job.handler_ended:
            raise Over
        if self.error:
            raise self.error.with_traceback(None)

    def fail(self, name: str, why: str, code: int = Permanent.code) -> Error:
        """Returns the error to raise. The attempt fails with it even if the handler catches it."""
        error = error_of(code, f'step "{name}": {why}')
        self.error = self.error or (final(error) if code == Permanent.code else error)
        return self.error

    def stop(self, verdict: Verdict) -> Error:
        """As `fail`, with a reason."""
        return self.error or blamed(self.fail(verdict.step, verdict.why), verdict.reason, verdict.step)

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

    async def essential(self, name: str, work: Callable[[], Awaitable[T]], expected: str = "") -> T:
        """As `repeat`, for work without which the delivery cannot go on. An error with the name `expected` raises Refused instead."""
        try:
            return await self.repeat(work)
        except Error as error:
            if error.name == expected and error is not self.error:
                raise Refused(error.text) from None
            if error.name in ("STALE_LEASE", "CANCELLED", "CLOSED"):
                self.job.stop(lost=error.name != "CANCELLED")
                raise Cancelled("the task was cancelled, or its lease has ended") from None
            raise self.fail(name, error.text, Permanent.code if error.name in LASTING else error.code) from None

    def has_steps2(self) -> bool:
        return has_steps2(self.link.welcome)

    def has_steps3(self) -> bool:
        return bool(self.link.welcome.get("features", 0) & ENUMS["Feature"]["Steps3"])

    def has_steps4(self) -> bool:
        return has_steps4(self.link.welcome)

    def counts_latest_ends(self) -> bool:
        """False if the broker cannot store a Wait that a later end of a child has decided."""
        return self.has_steps2() and not self.refuses_wait_values

    def fields(self) -> Table:
        """Those that name the lease in a request."""
        task, attempt, epoch = self.job.ref
        return {"tasks": [task], "attempt": attempt, "epoch": epoch, "code_version": self.job.code_version}

    async def request(self, name: str, verb: str, expected: str = "", **fields: object) -> Table:
        fields.update(self.fields())
        reply = await self.essential(name, lambda: self.link.request(verb, fields, self.link.timeout), expected)
        self.announced = max(self.announced, reply["count"])
        self.replied_at = self.link.loop.time()
        if reply["text"] and not self.warned:
            self.warned = True
            log.warning("%s: %s", self.job.type, reply["text"])
        return reply

    def is_behind(self) -> bool:
        return not self.loaded or self.journal.arrivals < self.announced

    def is_older_than(self, seconds: float) -> bool:
        return self.link.loop.time() - self.replied_at > seconds

    async def read(self, name: str, ask: bool = False, max_age: float = math.inf) -> None:
        """Reads what is known to be new. It asks the broker in any case with `ask`, or if the last reply is older than `max_age` seconds.
        `name` is the step for error messages."""
        if ask or self.is_behind() or self.is_older_than(max_age):
            async with self.reading:
                ask = ask or self.is_older_than(max_age)  # parallel steps share one request
                if not self.loaded:
                    self.job.begin_steps()
                while ask or self.is_behind():
                    reply = await self.request(name, "TaskJournal", cursor=self.cursor)
                    self.take_page(b"".join(page["bytes"] for page in reply["specs"]))
                    self.time_limits.take(reply, self.has_steps4())
                    if not self.loaded:
                        self.take_first_reply(reply)
                    ask = bool(reply["next"])
                    if not self.loaded and not ask:
                        self.unreached.load()
                        self.loaded = True
                if stale := [early for early in self.early_keys.copy() if self.journal.key_generation(early)]:
                    raise self.fail(stale[0], EARLY_KEY)
        self.check()

    def take_first_reply(self, reply: Table) -> None:
        self.cancellation.cut_off |= reply["cut_off"]
        self.cancellation.cut_off_for_markers |= reply["cut_off_for_markers" if self.has_steps4() else "cut_off"]
        self.cancellation.first_read = self.journal.added
        self.code_version, self.unreached.pass_step = reply["code_version"], reply["pass_step"]
        self.unreached.hand_backs = reply["hand_backs"] if self.has_steps4() else min(self.job.attempt - 1, HAND_BACKS_MAX)

    def take_page(self, page: bytes) -> None:
        arrivals, now = self.journal.arrivals, self.link.loop.time()
        for entry in unpack(page):
            if entry.kind == "None":  # a start note, which has no number
                self.unreached.noted_step = entry.name
                continue

            if entry.is_arrival:
                self.journal.arrive(self.cursor, entry)
            elif not self.loaded:
                self.journal.add(entry, now)
            self.cursor += 1
        if self.journal.arrivals > arrivals:
            self.on_arrivals()

    async def take_saved(self, entries: bytes) -> None:
        """In place of the first read, for a dry run."""
        self.take_page(entries)
        self.unreached.load()
        self.loaded = True

    async def packed(self, entry: Entry) -> Entry:
        """The entry with a blob in place of its value, if that is large."""
        kind, data = await self.essential(entry.name, lambda: pack_value(self.client._blobs, entry.value, self.link.timeout))
        return entry._replace(payload=kind, value=data)

    def is_marked(self, name: str) -> bool:
        return name in self.compensations and self.has_steps3()

    def with_mark(self, entry: Entry) -> Entry:
        if entry.name in self.uncancellable and entry.kind != "Continue":
            return entry._replace(flags=UNCANCELLABLE)
        return entry._replace(flags=COMPENSATION) if self.is_marked(entry.name) and entry.kind != "Continue" else entry

    async def record(self, entries: list[Entry], expected: str = "", **fields: object) -> None:
        last = entries[-1]
        if last.kind in NEED_STEPS2 and not self.has_steps2():
            raise self.fail(last.name, f"step.{NEED_STEPS2[last.kind]} needs a broker of version 0.5.0 or later")
        self.has_stored_step |= not last.name.startswith(MARKER)
        await self.request(last.name, "TaskRecord", expected, spec=b"".join(self.with_mark(one).pack() for one in entries), **fields)

    def tell_broker(self, **fields: object) -> None:
        """Nothing waits for the reply."""
        self.link.send("Request", {"verb": ENUMS["Verb"]["TaskRecord"], **self.fields(), **fields}, correlation=next(self.link.numbers))

    def warn_of(self, finished: str, starting: str) -> None:
        """Tells the worker's log and the broker's operators."""
        self.unreached.note_warning()
        log.warning('task %d (%s): step "%s" starts although the stored step "%s" was not reached; if it was renamed, its work is done '
                    "twice. Guard such a change with step.patched", self.job.task, self.job.type, starting, finished)
        if self.has_steps3():
            self.tell_broker(unreached=f"{finished}\n{starting}")

    def report_end(self, fails: bool) -> None:
        """For any thread, once no step can start, and before the worker reports the task. `fails`: it has an error, or is put back."""
        def tell_all() -> None:
            if names := self.unreached.take_due_warning():
                self.warn_of(*names)
            if fails and not self.unstored_attempts and self.has_steps4():
                self.tell_broker(orderly=True)

        async def tell_and_wait() -> None:
            """In a child process, the report takes another connection, and must not overtake these requests."""
            tell_all()
            await self.link.request("TaskRecord", {**self.fields(), "asks_for_steps": True}, PARTING_TIMEOUT)

        if not self.loaded or not (fails or self.unreached.due_warning):
            return
        if runs_on(self.link.loop):
            return tell_all()
        with contextlib.suppress(Error):
            block(self.link.loop, tell_and_wait())

    async def store(self, entry: Entry, before: Iterable[Entry] = ()) -> Entry:
        """Returns the entry when it is durable. The entries of `before` go ahead of it in the same request."""
        self.check()
        entries = [*before, await self.packed(entry) if entry.kind == "Run" and entry.state == "Done" else entry]
        if entry.state in ("Failed", "Cancelled"):  # rule 5: a redrive must not take a parallel step for a compensation
            entries[:0] = [Entry(kind, name, "Scheduled") for name, kind in self.called.items()
                           if name != entry.name and name not in self.journal.steps]
            self.called.clear()
        for one in entries:
            self.journal.add(one, self.link.loop.time())
        self.unreached.note_outcome(entry.name)
        await self.record(entries)
        await self.after_store(entry)
        return entry

    async def try_store(self, entry: Entry, refusal: str) -> bool:
        """As `store`, but returns False if the broker answers with the error of this name."""
        try:
            await self.record([entry], refusal)
        except Refused:
            return False
        self.journal.add(entry, self.link.loop.time())
        await self.after_store(entry)
        return True

    async def after_store(self, entry: Entry) -> None:
        self.on_stored()
        if self.is_behind():  # a Cancel that came before the entry must be known before the handler gets the outcome
            await self.read(entry.name)
        if self.job.last_attempt and not self.has_reset_failures and (entry.kind, entry.state) != ("Run", "Scheduled"):
            self.has_reset_failures = True
            await self.review_last_attempt()

    async def review_last_attempt(self) -> None:
        """The task has all its attempts again. Only the broker knows how many those are, and it tells only a worker that may see it."""
        if not self.job.has_one_attempt:
            with contextlib.suppress(Error):
                reply = await self.link.request("TaskShow", {"tasks": [self.job.task]}, self.link.timeout)
                self.job.last_attempt = reply["tasks"][0]["max_attempts"] == 1

    async def replace_journal(self, entry: Entry) -> None:
        """Stores a Continue."""
        unread = sorted(self.journal.unread)
        try:
            await self.record([entry], "WRONG_STATE", cursor=self.cursor, payload=struct.pack(f"<{len(unread)}I", *unread))
        except Refused as refusal:
            raise self.fail(entry.name, str(refusal)) from None

    async def value(self, name: str, entry: Entry) -> Entry:
        """The entry with the content of its blob, if it has one."""
        if not entry.payload:
            return entry
        data = await self.essential(name, lambda: self.client._blobs.unpack(entry.payload, entry.value, self.link.timeout))
        return entry._replace(payload=0, value=data)

    async def read_if_begun(self, name: str) -> None:
        """For a key. A first read would begin the steps, which changes how a task that takes none is cancelled."""
        with contextlib.suppress(Error, Over):  # `read` checks the key later, and the next step raises what matters
            if (await self.link.request("TaskRecord", {**self.fields(), "asks_for_steps": True}, self.link.timeout))["count"]:
                await self.read(name)

    def key(self, name: str) -> str:
        """For any thread."""
        if not self.loaded:
            self.early_keys.add(name)
        generation = self.journal.key_generation(name) if self.loaded else 0
        return f"{self.link.welcome['store']:016x}-{self.job.task}{f'.{generation}' if generation else ''}-{name}"

    def require_late_keys(self, name: str) -> None:
        if self.guesses_keys:
            raise self.fail(name, EARLY_KEY)

    async def submit(self, name: str, type: str, payload: bytes, options: Table, compensates: bool) -> int:
        def submit() -> Awaitable[int]:
            is_protected = compensates and self.has_steps2()
            return self.client._submit_in_order(type, payload, {**options, "compensation": True} if is_protected else options)
        options = {**(self.client.submit.__kwdefaults__ or {}), **options, "key": self.key(name), "parent": self.job.task}
        RUNNING.set(self.job)  # the step may come from a thread that the handler has started
        try:
            return await self.repeat(submit)
        except Error as error:
            if error.name != "WRONG_STATE":
                self.check()
                raise self.fail(name, f"cannot submit {type}: {error.text}") from None
        await self.read(name, ask=True)  # the lease has ended, or the worker has yet to claim it after a restart of the broker
        return await self.essential(name, submit)
