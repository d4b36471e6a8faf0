"""A task or a call in the hands of a handler, and how each kind of handler is run."""

from __future__ import annotations

import asyncio
import functools
import inspect
import itertools
import logging
import signal
import threading
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any, cast

from ._blobs import BLOB, Blob, File
from ._failure import Failed, failure_of
from ._loop import Inbox, Loop, block, hop, tell
from ._net._link import ms
from ._net._wire import ENUMS, Table
from ._units import Seconds
from ._waits import RUNNING
from .errors import Cancelled

if TYPE_CHECKING:
    from ._worker._entry import Entry
    from ._worker._retry import History
    from ._worker._work import Worker
    from .client import Client
    from .steps import Steps

Ref = tuple[int, int, int]  # task, attempt, epoch; of a call: its number and zeros
LATEST_CANCEL = ENUMS["Dedup"]["LatestCancel"]
ARRIVALS = itertools.count()
CALL_PRIORITY = 256  # above that of any task, because somebody waits for a call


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

    # One is made for each task, so fields that most tasks never change have their initial values here.
    # That also keeps a typical task below 30 attributes, beyond which CPython stores them in a slower way.
    blob: Blob | None = None
    batch: Sequence[Context] = ()
    cancelled = last_attempt = False
    _in_batch: Context | None = None  # the batch that it is a member of, until that ends
    _outcome: Any = None  # of a member of a batch: its result, or Failed
    _credit = 512 << 10
    _yielded = _yielded_before = 0
    _begun = _lost = _pausing = _progress_due = False  # _begun: its Start has been reported
    _cancel_running = False  # it was submitted with that option
    _priority = 0
    _delayed, _stream = False, True
    _after: Sequence[int] | None = ()
    _key = ""  # its idempotency key
    _overdue = False  # it was stopped by its time limit
    _plain = False  # it may run before its Start is sent
    _deferrable = False  # the same, if the Start follows at once. Unlike a plain task, it may have a time limit or a blob
    _last_for_broker = False  # the broker has said that this attempt is the last; a retry policy can differ
    _has_one_attempt = False  # it is the last attempt, and would be even if no other had failed
    _sender_retries = False  # as a bridge does, so only the broker can tell whether the attempt is the last
    _arrived = 0.0  # in loop time
    _start_first, _start_by = False, 0.0  # it starts only on a live connection; when it expires in loop time, or 0
    _awaits_start = False  # it runs only after the broker has answered its Start, which is yet to happen
    _alone = False  # it has lost a worker, so it never starts together with others: see _turn.py
    _slot = _lent = _vacated = False  # it holds a slot; it has lent it; it has given back its slot and its credit for good
    _done = _pinned = _chained = False  # its handler has returned; its slot must come back to the loop; its slot went on to the next job
    _ended = False  # its handler has ended. Unlike _done, it stays false while a cancelled handler cleans up
    _took = 1.0  # seconds in the handler
    _waits: dict[str, int] = {}  # its open waits by the type that it has called, or "" for tasks. It is replaced, never changed
    _limit_at, _extended = 0.0, False  # the end of its execution limit in loop time, once it has started; 0: none
    _progress = "", 0
    _history: History | None = None  # once the retry policy has asked for it
    _steps: Steps | None = None  # in the process that runs the handler
    _has_steps = False
    _running: asyncio.Task[Any] | None = None  # not while a thread has it: that cannot be stopped

    def __init__(self, worker: Worker, entry: Entry, ref: Ref, m: Table, head: Table, payload: bytes) -> None:
        self.kind: int = head["payload"]  # 0 inline, 1 blob, 2 the bytes of a reference
        self.payload = self._raw = payload
        if self.kind == BLOB:
            self.blob, self.payload = Blob(payload[:32].hex(), int.from_bytes(payload[32:40], "little")), b""
        self.task, self.attempt = ref[0] if ref[1] else 0, ref[1]  # of a call both are 0
        self.type: str = head["type"]
        self.trace: str = head["trace"]
        self.principal: str = m["principal"]  # who asks, as the broker knows; "": nobody in particular
        self.headers: dict[str, str] = {header["name"]: header["value"] for header in head["headers"]} if head["headers"] else {}
        self.flow_key: str = head.get("flow_key", "")
        self._queue: str = m.get("queue", "")
        if head.get("priority"):
            self._priority = head["priority"]
        if head.get("delay_ms"):
            self._delayed = True
        if head.get("key"):
            self._key = head["key"]
        if head.get("dedup") == LATEST_CANCEL:
            self._cancel_running = True
        if (after := head.get("after")) != ():  # None in a call
            self._after = after
        self._worker, self._entry, self._ref, self._arrival = worker, entry, ref, next(ARRIVALS)
        if "stream" in m:
            self._stream = m["stream"]
        self._once = m.get("once") or head.get("redelivery") == 1
        if m.get("start_first"):
            self._start_first, self._awaits_start = not self._once, m["await_start"]
            self._start_by = m["expires_ms"] and worker.link.loop.time() + m["expires_ms"] / 1000
        self._max_attempts: int = head.get("max_attempts", 0)
        if self._max_attempts and head.get("sender_retries"):
            self._sender_retries = True
        self._execution_ms: int = head.get("execution_ms", 0)

    @functools.cached_property
    def _news(self) -> Inbox:
        return Inbox()

    @property
    def _session(self) -> bytes:
        """The id of the session that holds the task."""
        return self._worker.link.session

    @property
    def step(self) -> Steps:
        """The task's durable steps. A call and a batch have none."""
        if self._steps is None:
            from .steps import Steps  # it imports this module
            vars(self).setdefault("_steps", Steps(self))  # threads may race for it
        return cast("Steps", self._steps)

    def check(self) -> None:
        """Raises Cancelled if the task or call was cancelled. A coroutine does not need this, because it is cancelled directly."""
        if self.cancelled:
            raise Cancelled("the task or call was cancelled")

    def progress(self, done: float, text: str = "") -> None:
        """Reports progress to clients that watch the task. Raises Cancelled like `check`.

        done: the finished part, from 0 to 1.
        text: what the task is doing (default: none)."""
        self.check()
        self._progress = text, round(min(max(done, 0), 1) * 1e6)
        if not self._progress_due:  # of a tight loop only the latest is sent
            self._progress_due = True
            self._worker.link.loop.call_soon_threadsafe(self._say_progress)

    def _say_progress(self) -> None:
        self._progress_due = False
        self._say("Progress", self._progress[0], number=self._progress[1])

    def log(self, text: str, level: int = logging.INFO) -> None:
        """Sends a log line to clients that watch the task.

        text: the line; it is cut at 4096 bytes.
        level: a level of the logging module (default INFO)."""
        self._say("Log", text, code=sum(level >= step for step in (logging.INFO, logging.INFO + 5, logging.WARNING, logging.ERROR)))

    def extend(self, seconds: Seconds) -> None:
        """Moves the task's attempt timeout to `seconds` from now, and also its lease in a queue with `--renew task`."""
        delay_ms = min(ms(seconds), 0xFFFFFFFF)
        tell(self._worker.link.loop, self._worker.limits.extend, self, delay_ms)
        self._say("Extend", "", delay_ms=delay_ms)

    def save(self, sink: File) -> None:
        """Writes the payload piece by piece, so that it need not fit in memory.

        sink: a path or an open file."""
        block(self._worker.link.loop, self.asave(sink))

    async def asave(self, sink: File) -> None:
        """As `save`, for asyncio."""
        await hop(self._worker.link.loop, self._worker.blobs.save(self.kind, self._raw, sink, None))

    def _client(self) -> Client:
        return self._worker.client

    def _is_leaving(self) -> bool:
        """True if its worker is stopping. For any thread."""
        return self._entry.leaving

    def _begin_steps(self) -> None:
        """On the link's loop. A stored step resets the count of failed attempts, so the retry policy must ask for it again."""
        self._has_steps, self._history = True, None
        self._worker.started(self)

    def _stop(self, lost: bool) -> None:
        """On the link's loop: the broker has answered a step with a cancellation, or with the end of the lease."""
        if self._worker.jobs.get(self._ref) is self:
            self._worker.stop(self, lost)

    def _uses(self, service: str) -> None:
        if service not in self._entry.uses:
            tell(self._worker.link.loop, self._worker.lending.uses, self._entry, service)

    def _wait_begins(self, callee: str) -> None:
        tell(self._worker.link.loop, self._worker.lending.begins, self, callee)

    async def _wait_ends(self, callee: str, at_once: bool) -> None:
        if at_once or self._worker.link.loop.is_closed():
            tell(self._worker.link.loop, self._worker.lending.ends_at_once, self, callee)
        else:
            await hop(self._worker.link.loop, self._worker.lending.ends(self, callee))

    def _say(self, verb: str, text: str, **more: Any) -> None:
        if self.task and not self._lost:
            tell(self._worker.link.loop, functools.partial(self._worker.report, self._ref, verb, clip(text), **more))


Handler = Callable[[Context], Any]


def rank(job: Context) -> tuple[int, int]:
    """Jobs that wait in a worker start in this order."""
    return -(job._priority if job.task else CALL_PRIORITY), job._arrival


def clip(text: str) -> bytes:
    return text.encode(errors="replace")[:4096].decode(errors="ignore").encode()


def is_async(function: Callable[..., Any]) -> bool:
    return inspect.iscoroutinefunction(function) or inspect.isasyncgenfunction(function)


def _comes_from_outside(error: BaseException, job: Context) -> bool:
    """True if the coroutine is being cancelled or closed, or if the exception may be the user's Ctrl-C."""
    if isinstance(error, KeyboardInterrupt):
        return threading.current_thread() is threading.main_thread() and signal.getsignal(signal.SIGINT) is signal.default_int_handler
    if isinstance(error, GeneratorExit):  # `close` raises it in each frame anew
        return not (error.__traceback__ and error.__traceback__.tb_next)
    return isinstance(error, asyncio.CancelledError) and job.cancelled


async def on_loop(out: Any, job: Context) -> Any:
    RUNNING.set(job)
    job._ended = False  # a plain function may have returned this coroutine
    try:
        if not inspect.isasyncgen(out):
            return await out
        try:
            async for item in out:
                await hop(job._worker.link.loop, job._worker.emit(job, item))
        finally:
            await out.aclose()
    except BaseException as error:  # unwrapped, some would end the loop or be false
        if _comes_from_outside(error, job):
            raise
        raise Failed(failure_of(error), error) from None
    finally:
        job._ended = True


async def carry_out(out: Any, job: Context, loop: Loop) -> Any:
    if inspect.iscoroutine(out) or inspect.isasyncgen(out):
        job.check()
        return await hop(loop, on_loop(out, job))
    return out
