"""A task, a call or a batch in the hands of a handler: `Context` for the application, and the `Job` behind it for the package.

A Job has no reference to its Context, so both are freed, with the payload, as soon as the task has ended."""

from __future__ import annotations

import asyncio
import contextvars
import inspect
import logging
import math
import threading
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any, cast

from ._blobs import Blob, File
from ._loops._clock import monotonic
from ._net._link import ms
from ._tracking import is_tracking, track_if_replay
from ._units import Seconds
from ._variables import separate_libraries
from ._waits import RUNNING
from .errors import Cancelled, Permanent, final

if TYPE_CHECKING:
    from ._tracking._tasks import Notes
    from .client import Client
    from .steps import Steps

Ref = tuple[int, int, int]  # task, attempt, epoch; of a call: its number and zeros
ONCE_BY_WORKER = 2  # as Job.at_most_once: only the worker knows that the task must not run again

_CONTEXT: contextvars.ContextVar[Context] = contextvars.ContextVar("hillock_context")


class Job:
    """What the process that runs a handler knows of its task, and its way to the worker.

    In the worker's own process it is a Delivery (_worker/_delivery.py), and in a child process a ChildJob (_processes/_executor.py)."""

    # As in Context.
    task: int
    attempt: int
    type: str
    payload: bytes
    kind: int
    headers: dict[str, str]
    trace: str
    principal: str
    flow_key: str
    blob: Blob | None = None
    batch: Sequence[Job] = ()
    cancelled = False
    last_attempt = False

    # How it was submitted. Most jobs keep these defaults.
    ref: Ref
    queue: str
    priority = 0
    key = ""  # its idempotency key
    after: Sequence[int] | None = ()  # None in a call
    is_delayed = False
    cancel_running = False
    at_most_once = 0  # 0, 1 or ONCE_BY_WORKER
    has_one_attempt = False  # it is the last attempt, and would be even if no other had failed
    execution_ms = 0
    code_version = 0  # of the function that runs it

    # What its handler has done so far.
    running: asyncio.Task[Any] | None = None  # to cancel. A thread cannot be cancelled, so then there is none
    times_out_at = math.inf  # as `monotonic`. The broker's clock for it has begun a little earlier
    extended_until = -math.inf  # the same for its last extension, which can also be that of a lease
    is_overdue = False  # it was stopped by its time limit
    handler_ended = False  # stays false while a cancelled handler cleans up, although the worker has reported the task
    yielded = 0
    steps: Steps | None = None
    thread: threading.Thread | None = None  # the one that runs it
    notes: Notes | None = None  # on its asyncio tasks
    predates_tracking = False  # it began before asyncio had its wrappers
    outcome: Any = None  # of a member of a batch: its result, or Failed
    value_notes: str | None = None  # the header about the types of its arguments, once it is taken out of `headers`
    progress = "", 0  # the latest text, and the finished part in millionths
    is_progress_due = False

    @property
    def session(self) -> bytes:
        """The id of the session that holds the task."""
        raise NotImplementedError

    @property
    def can_take_steps(self) -> bool:
        return bool(self.task) and not (self.is_member or self.batch)

    @property
    def is_member(self) -> bool:
        """True if it runs as part of a batch."""
        raise NotImplementedError

    def check(self) -> None:
        if self.cancelled:
            raise Cancelled("the task or call was cancelled")

    def send_progress(self) -> None:
        self.is_progress_due = False
        text, done = self.progress
        self.say("Progress", text, number=done)

    # ---- for any thread

    def progress_changed(self) -> None:
        """Has `send_progress` called soon. Of a tight loop, only the latest value is sent."""
        raise NotImplementedError

    def say(self, verb: str, text: str, **more: int) -> None:
        """Sends a report that does not end the task."""
        raise NotImplementedError

    def extend(self, limit_ms: int) -> None:
        raise NotImplementedError

    def move_timeout(self, limit_ms: int) -> None:
        """As `extend`, for the process that runs the handler."""
        limit_ms = min(limit_ms, 0xFFFFFFFF)
        self.extended_until = monotonic() + limit_ms / 1000
        if self.execution_ms and limit_ms:
            self.times_out_at = self.extended_until
        self.extend(limit_ms)

    def save(self, sink: File) -> None:
        raise NotImplementedError

    async def asave(self, sink: File) -> None:
        raise NotImplementedError

    def client(self) -> Client:
        """The client that its steps use."""
        raise NotImplementedError

    def is_leaving(self) -> bool:
        """True if its worker is stopping."""
        raise NotImplementedError

    def uses(self, service: str) -> None:
        """It has submitted a task to this type or queue, or has called it."""
        raise NotImplementedError

    def wait_begins(self, callee: str) -> None:
        """`callee` is the type that it has called, or empty if it waits for tasks."""
        raise NotImplementedError

    async def wait_ends(self, callee: str, at_once: bool) -> None:
        """Returns when the job has a slot again. With `at_once` it takes one even if none is free."""
        raise NotImplementedError

    # ---- for the link's loop

    def begin_steps(self) -> None:
        """Its journal is about to be read for the first time."""
        raise NotImplementedError

    def stop(self, lost: bool) -> None:
        """The broker has answered a step with a cancellation, or with the end of the lease."""
        raise NotImplementedError


def _shared_with_job(name: str) -> Any:
    """An attribute of Context that the worker can change while the handler runs."""
    return property(lambda ctx: getattr(ctx._job, name), lambda ctx, value: setattr(ctx._job, name, value))


class Context:
    """The task or call that a handler is running. You can call its methods from any thread, and only `save` blocks.

    task: the task's id, or 0 in a call.
    attempt: the number of this delivery, from 1, or 0 in a call.
    last_attempt: True if a failure of this attempt ends the task. In `on_failure` and `after_task` hooks, it is also True if the
        exception is not retried. It is True in a call, which is never retried.
    type: the type of the task or call. If the caller has given a `subject`, it is that.
    payload: the payload as bytes. It is empty for a blob that was not downloaded (see `load` of Client.serve).
    blob: the Blob, if the payload is one. Otherwise None.
    kind: 0 for an inline payload, 1 for a blob, 2 for a reference to data outside the broker.
    headers: the sender's headers, as a dict.
    trace: the sender's W3C traceparent, or "".
    principal: the authenticated sender, or "" if it was not authenticated.
    flow_key: the task's flow key, or "".
    batch: in the Context of a batch, the Context of each of its tasks. Otherwise it is empty.
    cancelled: True once the task or call has been cancelled; for a batch, once all its tasks have."""

    blob: Blob | None = None
    batch: Sequence[Context] = ()
    cancelled: bool = _shared_with_job("cancelled")
    last_attempt: bool = _shared_with_job("last_attempt")

    def __init__(self, job: Job) -> None:
        self._job = job
        self.task = job.task
        self.attempt = job.attempt
        self.type = job.type
        self.payload = job.payload
        self.kind = job.kind
        self.headers = job.headers
        self.trace = job.trace
        self.principal = job.principal
        self.flow_key = job.flow_key
        if job.blob:
            self.blob = job.blob
        if job.batch:
            self.batch = [Context(member) for member in job.batch]

    @property
    def step(self) -> Steps:
        """The task's durable steps. A call and a batch have none."""
        job = self._job
        if job.steps is None:
            if not job.can_take_steps:
                raise final(Permanent(f"{job.type}: steps need a task of their own, so a call or a batch handler cannot use them"))
            vars(job).setdefault("steps", job.client()._new_steps(job))  # threads may race for it
        return cast("Steps", job.steps)

    def check(self) -> None:
        """Raises Cancelled if the task or call was cancelled. A coroutine does not need this, because it is cancelled directly."""
        self._job.check()

    def progress(self, done: float, text: str = "") -> None:
        """Reports progress to clients that watch the task. Raises Cancelled like `check`.

        done: the finished part, from 0 to 1.
        text: what the task is doing (default: none)."""
        self.check()
        self._job.progress = text, round(min(max(done, 0), 1) * 1e6)
        self._job.progress_changed()

    def log(self, text: str, level: int = logging.INFO) -> None:
        """Sends a log line to clients that watch the task.

        text: the line; it is cut at 4096 bytes.
        level: a level of the logging module (default INFO)."""
        thresholds = logging.INFO, logging.INFO + 5, logging.WARNING, logging.ERROR
        self._job.say("Log", text, code=sum(level >= threshold for threshold in thresholds))

    def extend(self, seconds: Seconds) -> None:
        """Moves the task's attempt timeout to `seconds` from now, and also its lease in a queue with `--renew task`."""
        self._job.move_timeout(ms(seconds))

    def save(self, sink: File) -> None:
        """Writes the payload piece by piece, so that it need not fit in memory.

        sink: a path or an open file."""
        self._job.save(sink)

    async def asave(self, sink: File) -> None:
        """As `save`, for asyncio."""
        await self._job.asave(sink)


Handler = Callable[[Context], Any]


def job_of(ctx: Context) -> Job:
    return ctx._job


def enter(job: Job) -> Context:
    """Makes it the running job, and returns the Context for its handler. The caller runs in context variables of the job's own."""
    separate_libraries()
    job.thread = threading.current_thread()
    if job.execution_ms:
        job.times_out_at = monotonic() + job.execution_ms / 1000
    if not is_tracking():
        job.predates_tracking = not track_if_replay(job)

    ctx = Context(job)
    RUNNING.set(job)
    _CONTEXT.set(ctx)
    return ctx


def running_context() -> Context | None:
    return _CONTEXT.get(None) if RUNNING.get() else None


def describe(job: Job) -> str:
    return f"task {job.task} ({job.type})" if job.task else f"a call of {job.type}"


def clip(text: str) -> bytes:
    return text.encode(errors="replace")[:4096].decode(errors="ignore").encode()


def is_async(function: Callable[..., Any]) -> bool:
    return inspect.iscoroutinefunction(function) or inspect.isasyncgenfunction(function)
