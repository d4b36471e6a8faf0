"""The load of one namespace: tasks, steps, blobs, failures, a schedule and outbox rows, with a record of each. audit.py checks them.

The producers and workers share one client, on an event loop in its own thread. They are never restarted. A producer repeats a submission
with the same key until it is confirmed."""

import asyncio
import collections
import concurrent.futures
import contextlib
import dataclasses
import hashlib
import itertools
import secrets
import signal
import subprocess
import threading
import time
from collections.abc import Coroutine, Iterator
from typing import Any

from broker import HILLOCK, WAIT_S
from machines import Cell, Name
from outbox import Relay
from package import hillock
from postgres import Postgres

NIGHTLY = "nightly"  # a queue that has a worker only during an audit, so its tasks wait through the operator's procedures
RETRY_S = 2
ROUND_S = 1


@dataclasses.dataclass(frozen=True)
class Kind:
    type: str
    size: int = 100
    per_round: int = 1
    queue: str = ""
    has_result: bool = False


TASK = Kind("ledger.Task", per_round=3)
STEPS = Kind("ledger.Steps", has_result=True)
BLOB = Kind("ledger.Blob", 17_000, has_result=True)
FAILURE = Kind("ledger.Failure")
ROW = Kind("ledger.Row")
BEAT = Kind("ledger.Beat")
ARCHIVE = Kind("ledger.Archive", 15_000)  # the history keeps its payload and its result
REPORT = Kind("ledger.Report", 10_000, queue=NIGHTLY)
WAITING_TASK, WAITING_BLOB = Kind(TASK.type, queue=NIGHTLY), Kind(BLOB.type, BLOB.size, queue=NIGHTLY)


@dataclasses.dataclass(eq=False)
class Record:
    """What the clients know about one task. Times are those of the wall clock, and 0 until the event has happened."""

    kind: Kind
    name: str
    created: float = dataclasses.field(default_factory=time.time)
    key: str = ""
    confirmed: bool = False  # by the broker, or for a row by PostgreSQL
    task: int = 0
    task_known: float = 0
    ran: float = 0
    archived: float = 0  # from then on, only the history may list the task
    step_value: str = ""
    step_stored: float = 0
    may_be_lost: bool = False  # to a restore, until the next audit
    late_task: int = 0  # its task from after the start of a restored backup. The history may list it although the log has lost it.
    trimmed: bool = False  # a full disk has deleted it from the history; its result must stay

    def payload(self) -> bytes:
        return f"{self.name} {hashlib.shake_128(self.name.encode()).hexdigest(self.kind.size // 2)}".encode()


async def next_round() -> None:
    """All producers wake at the same time, so that their submissions share a write. That keeps the load light."""
    await asyncio.sleep(ROUND_S - time.monotonic() % ROUND_S)


class Tenant:
    """With a database, it has the whole load. Without one, it is a neighbour that has only plain tasks and a schedule.

    `retention_s` is that of results, and of the outbox's rows and keys."""

    def __init__(self, namespace: str, cell: Cell, retention_s: int, database: Postgres | None = None) -> None:
        self.namespace, self.name, self.database, self.retention_s = namespace, Name(cell), database, retention_s
        self.submitted = [TASK, WAITING_TASK, *([STEPS, BLOB, WAITING_BLOB, FAILURE] if database else [])]
        self.served = [kind for kind in self.submitted if not kind.queue] + [BEAT, *([ROW] if database else [])]
        self.records: dict[str, Record] = {}
        self.unconfirmed: dict[Record, str] = {}  # oldest first, with the last refusal
        self.runs: collections.Counter[str] = collections.Counter()  # by type
        self.beats = 0
        self.disk_was_full = 0.0  # until this time
        self.faults: list[str] = []
        self.numbers, self.jobs = itertools.count(), set[asyncio.Task[None]]()
        self.loop = asyncio.new_event_loop()

    @property
    def cell(self) -> Cell:
        return self.name.cell

    # For other threads.

    def call(self, coroutine: Coroutine[Any, Any, Any]) -> Any:
        return asyncio.run_coroutine_threadsafe(coroutine, self.loop).result(4 * WAIT_S)

    def command(self, *args: object) -> list[object]:
        return ["--namespace", self.namespace, *args]

    def start_relay(self) -> None:
        keep = f"{self.retention_s}s"
        self.relay = Relay(self.name.url, self.database.url, *self.command("--keep-sent", keep, "--key-window", keep))

    def stop_relay(self) -> None:
        self.relay.end(signal.SIGTERM)

    @contextlib.contextmanager
    def running(self) -> Iterator["Tenant"]:
        if self.database:
            self.database.install_outbox()
            self.start_relay()
        self.cell.run(*self.command("queue", "create", ARCHIVE.type, "--history-payload", "all"))
        self.schedule_created = time.time()
        self.cell.run(*self.command("schedule", "add", self.namespace, "--every", "1s", "--type", BEAT.type, "--misfire", "run-all"))
        self.schedule_ready = time.time()

        thread = threading.Thread(target=self.loop.run_forever, daemon=True)
        thread.start()
        try:
            self.call(self.start())
            yield self
        finally:
            with contextlib.suppress(concurrent.futures.TimeoutError):
                self.call(self.stop())
            self.loop.call_soon_threadsafe(self.loop.stop)
            thread.join()
            self.name.close()

    def check(self) -> None:
        if self.faults:
            raise AssertionError(f"{self.namespace}: {self.faults[0]}")

    # The producers.

    async def start(self) -> None:
        self.client = hillock.Client(self.name.url, namespace=self.namespace)
        for kind in *self.served, ARCHIVE:
            await self.client.serve(kind.type, self.work, concurrency=16)
        await self.client.serve("visitor.Task", lambda _: time.sleep(1))

        for kind in self.submitted:
            self.spawn(self.produce(kind))
        if self.database:
            self.spawn(self.commit_rows())
            self.spawn(self.visit())

    async def stop(self) -> None:
        for job in self.jobs:
            job.cancel()
        await asyncio.gather(*self.jobs, return_exceptions=True)
        await self.client.close(grace=0)

    def spawn(self, coroutine: Coroutine[Any, Any, None]) -> None:
        def ended(job: asyncio.Task[None]) -> None:
            self.jobs.discard(job)
            if not job.cancelled() and job.exception():
                self.faults.append(f"a producer has failed: {job.exception()!r}")

        self.jobs.add(job := self.loop.create_task(coroutine))
        job.add_done_callback(ended)

    def new_record(self, kind: Kind, name: str = "") -> Record:
        record = Record(kind, name or f"{self.namespace}-{next(self.numbers)}")
        self.records[record.name] = record
        return record

    def note_task(self, record: Record, task: int) -> None:
        if task == record.task:
            return
        if record.task in (0, record.late_task):
            record.task, record.task_known = task, time.time()
        else:
            self.faults.append(f"{record.name} of {record.kind.type} has become the tasks {record.task} and {task}")

    async def submit(self, kind: Kind) -> None:
        record = self.new_record(kind)
        record.key, self.unconfirmed[record] = record.name, ""

        while not record.confirmed:
            try:
                self.note_task(record, await self.client.submit(kind.type, record.payload(), key=record.key, queue=kind.queue,
                                                                retention=self.retention_s * kind.has_result, timeout=RETRY_S))
                record.confirmed = True
            except hillock.Error as error:
                self.unconfirmed[record] = str(error)
                await asyncio.sleep(0.2)
        del self.unconfirmed[record]

    async def submit_many(self, kind: Kind, count: int) -> None:
        """Does not wait for the confirms."""
        for _ in range(count):
            self.spawn(self.submit(kind))

    async def produce(self, kind: Kind) -> None:
        while True:
            await next_round()
            await asyncio.gather(*(self.submit(kind) for _ in range(kind.per_round)))

    async def commit_rows(self) -> None:
        command = [self.database.bin / "psql", "-XqAt", "--set=ON_ERROR_STOP=1", self.database.url]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as psql:
            while True:
                record = self.new_record(ROW)
                print(f"SELECT hillock.submit('{ROW.type}', '{record.payload().decode()}');", file=psql.stdin, flush=True)
                record.key = (await asyncio.to_thread(psql.stdout.readline)).strip()
                record.confirmed = True
                await next_round()

    async def visit(self) -> None:
        """Clients that connect, submit and vanish. The broker has to forget their connections, sessions and producers by itself."""
        command = [HILLOCK, "--server", self.name.url, *self.command("submit", "visitor.Task", "--wait")]
        while True:
            with subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as visitor:
                try:
                    await asyncio.sleep(0.5)
                finally:
                    visitor.kill()
            await asyncio.sleep(3)

    # The workers.

    def record_of(self, job: hillock.Context) -> Record | None:
        """None for a task that has finished and is forgotten, or that a restore has lost."""
        if job.type != BEAT.type:
            return self.records.get(job.payload.partition(b" ")[0].decode())

        if (name := f"beat-{job.task}") not in self.records:
            self.new_record(BEAT, name).confirmed = True
            self.beats += 1
        return self.records[name]

    async def take_steps(self, job: hillock.Context, record: Record) -> bytes:
        value = await job.step.run("draw", lambda: secrets.token_hex(8))
        if not record.step_value:
            record.step_value, record.step_stored = value, time.time()
        elif record.step_value != value:
            self.faults.append(f"a stored step of task {job.task} has run again")

        await job.step.sleep("rest", 1.5)  # long enough to suspend the task
        return value.encode()

    async def work(self, job: hillock.Context) -> bytes:
        if not (record := self.record_of(job)):
            return b""
        self.note_task(record, job.task)
        if record.kind != BEAT and job.payload != record.payload():
            self.faults.append(f"task {job.task} of {job.type} has another payload")

        result = await self.take_steps(job, record) if record.kind == STEPS else job.payload
        self.runs[job.type] += 1
        record.ran = time.time()
        if record.kind == FAILURE:
            raise hillock.Permanent("as planned")
        record.archived = record.ran
        return result

    async def rewind(self, backup_started: float) -> None:
        """Notes what a restore may lose. Call it while the cell is down."""
        for record in self.records.values():
            if record.step_stored >= backup_started:
                record.step_value = ""
            if record.task_known < backup_started:
                continue

            record.late_task = record.task
            is_sent_again = record.kind == ROW or not record.confirmed
            if is_sent_again:
                record.task = 0
            else:
                record.may_be_lost = True
