"""The client level, for asyncio: payloads are bytes. Times are seconds or timedeltas."""

from __future__ import annotations

import asyncio
import functools
import io
import os
import pathlib
import re
import socket
import ssl
import sys
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from typing import Any, Union

from ._aliases import either
from ._batching import Batcher, Batching
from ._blobs import BLOB, Blob, Blobs, File, Payload
from ._job import Context, Job
from ._live import EVENT_CREDIT, Event, Holder, Live, Standing, params_text
from ._loop import End, Inbox, Loop, Stream
from ._loops._background import keep_running
from ._net import _wire
from ._net._link import MOVE_CALLS, MOVE_EVERYTHING, Link, log, ms
from ._net._renewal import Renewal
from ._net._tokens import Tokens
from ._net._transit import ClientTimeout, same_kind
from ._net._wire import Table
from ._notifications import Notifications
from ._policy import RetryPolicy
from ._producer._flow import flow_field_in, flow_fields, has_steps2, has_steps4, require_flow, require_scratch, too_old
from ._producer._inherit import inherit, with_trace
from ._producer._keys import split_key
from ._producer._message import check_size, encoded_message, message_fields
from ._producer._order import Order
from ._producer._state import state_of, time_for_result
from ._producer._step_requests import Receiver, check_version, message_bytes, send_message
from ._schedules._cron import with_plain_cron
from ._schedules._zones import with_zone
from ._subscription import Subscription
from ._task_admin import TaskAdmin
from ._tasks import Producer, Results, Update
from ._tracing import traced
from ._tracking import start_tracking
from ._tracking._threads import track_threads
from ._units import Seconds, TaskId, When, milliseconds, seconds, task_id, task_ids
from ._values._awaiting import awaiting
from ._waits import RUNNING
from ._worker._batch_handlers import of_contexts
from ._worker._entry import AUTOMATIC
from ._worker._owners import owners
from ._worker._work import Entry, Worker
from .errors import Closed, Error, InvalidInput, NotDelivered, Timeout, before_sending, with_outcome
from .steps import Steps
from .values import JSON, Codec

VERSION = "0.7.0"
Where = Union[str, Mapping[str, object]]  # a predicate, or parameters that must be equal
TIMES = "delay expires execution heartbeat close retention key_window".split()
AS_THEY_ARE = "queue key order_key max_attempts fail_fast group after_group group_size hot sticky trace fingerprint".split()
UPDATES = ("progress", "log", "yield", "state", "result")
SPECS = {"Type": "TypeInfo", "Schedule": "ScheduleInfo", "Redrive": "RedriveInfo", "Group": "GroupInfo", "Blob": "BlobInfo",
         "Cluster": "MemberInfo", "TaskWhy": "WhyReason", "WorkerShow": "WorkerShow", "Worker": "BlockInfo", "QueueLimit": "FlowLimit",
         "TaskRerun": "BlobInfo", "": "AccessInfo"}
PLAIN_SPECS = ("TaskJournal", "VnetMoves")  # the specs of these replies are not tables
PAGED = {  # request() joins their pages
    # begin generated: paged verbs, by tools/generate.py
    "TaskList", "QueueList", "DlqList", "WorkerList", "WorkerBlocked", "TaskJournal", "TaskTree", "TypeList", "TopicList",
    "ScheduleList", "GroupList", "GroupMembers", "RedriveList", "PrincipalList", "TokenList", "RuleList", "IdentityList", "VnetList",
    "BlobList",
    # end generated
}


class Reservation(Stream[str]):
    """Workers that the broker has reserved for your calls. As a stream, it yields its states: "waiting", "degraded" and "active"."""
    service = ""
    number = 0


Target = Union[str, Holder, Reservation]


def _predicate(where: Where) -> str:
    return where if isinstance(where, str) else params_text(where, " == ", " && ")


@functools.lru_cache(256)
def _head(table: str, headers: tuple[tuple[str, str], ...], **fields: object) -> bytes:
    given: Table = {name: value for name, value in fields.items() if name == "type" or value != _wire.DEFAULTS[table][name]}
    return _wire.encode(table, {**given, "headers": [{"name": name, "value": value} for name, value in headers]} if headers else given)


def task_head(type: str, kind: int, options: Table, key_beside: bool = False) -> tuple[bytes, bool]:
    """For all options of Client.submit; and whether such a task must be alone in its frame. `key_beside`: see `split_key`."""
    if options["key_window"] and not (options["key"] or key_beside):
        raise ValueError("key_window needs key")
    times = {name + "_ms": milliseconds(name, options[name]) for name in TIMES if options[name]}
    after, parent = task_ids(options["after"]), task_id(options["parent"] or 0)
    flow, message = flow_fields(options), message_fields(options)
    head = _head("TaskHead", tuple(options["headers"].items()), type=type, payload=kind, priority=options["priority"],
                 requirements=_predicate(options["require"]), redelivery=options["never_again"], after=after, parent=parent,
                 on_failure=options["after_failure"], parent_proof=options.get("parent_proof", 0),
                 inherited_parent=options.get("inherited_parent", 0), compensation=options.get("compensation", False), **times, **flow,
                 **message, **{name: options[name] for name in AS_THEY_ARE if options[name]})
    if message:
        check_size(len(head))
    return head, bool(options["key"] or options["after_group"] or after or "dedup" in flow)


async def _dial_mock(name: str) -> socket.socket:
    from ._mock._broker import dial  # only tests pay for this import
    return await dial(name)


def without_identity(options: dict[str, Any]) -> dict[str, Any]:
    """The options of a Client for a child process. A second session with the identity would displace the parent's, or be refused."""
    return {name: value for name, value in options.items() if name not in ("identity", "force")}


class Client(TaskAdmin):
    """A session with a broker. Create it inside a running loop. It connects at once, and reconnects until you close it.

    url: the broker, or several nodes separated by commas (default: HILLOCK_URL, else port 4333 or your `hillock up` on this machine).
    token: the secret to log in with (default: from HILLOCK_TOKEN_FILE, else HILLOCK_TOKEN). When the file gets a new token, the
        client renews its session without reconnecting.
    principal: the principal to log in as, if a JWT matches several (default: HILLOCK_PRINCIPAL, else the best match).
    namespace: the namespace to work in (default: HILLOCK_VNET, else the broker's default).
    vnet: the original name of `namespace`, with the same default. Give only one of the two.
    name: the client's name in `hillock worker ls` (default: the name of the program).
    identity: a name that only one session can have at a time (default: none).
    force: take the identity from the session that has it (default False).
    tls: an ssl.SSLContext for tls:// URLs (default: built from the HILLOCK_TLS_* variables). With a token and a tcp:// URL it
        raises InvalidInput, because the token would be sent in clear text.
    timeout: seconds that an operation waits for the broker, unless it has its own timeout (default 30). It does not end
        a transfer that makes progress."""

    def __init__(self, url: str = "", *, token: str = "", vnet: str = "", name: str = "", identity: str = "", force: bool = False,
                 tls: ssl.SSLContext | None = None, timeout: Seconds = 30, namespace: str | None = None, principal: str = "") -> None:
        vnet = either("namespace", namespace, vnet)
        hello = {"client": name or pathlib.Path((sys.argv or [""])[0]).name or "python", "vnet": vnet or os.environ.get("HILLOCK_VNET", ""),
                 "identity": identity, "force": force, "release": f"hillock for Python {VERSION}",
                 "principal": principal or os.environ.get("HILLOCK_PRINCIPAL", "")}
        url = url or os.environ.get("HILLOCK_URL", "")
        self._link = link = Link(url, hello, Tokens(token or ""), tls, seconds(timeout), _dial_mock)
        self._blobs, self._producer, self._results, self._live = Blobs(link), Producer(link), Results(link), Live(link)
        self._worker, self._order, self._renewal = Worker(self), Order(link), Renewal(link)
        self._notifications = Notifications(self._live)

    def _time(self, timeout: Seconds | None) -> float:
        return self._link.timeout if timeout is None else seconds(timeout)

    def _new_steps(self, job: Job) -> Steps:
        return Steps(job, self)

    async def _load(self, kind: int, data: bytes, timeout: float | None, box: Inbox, item: object) -> bytes:
        """An item whose download is given up goes back."""
        try:
            return await self._blobs.unpack(kind, data, timeout)
        except (asyncio.CancelledError, Timeout):
            box.items.appendleft(item)
            raise

    async def __aenter__(self) -> Client:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self, grace: Seconds = 5) -> None:
        """Stops serving, waits for the calls of `notify`, and ends the session.

        grace: seconds that running handlers get to finish (default 5)."""
        try:
            await asyncio.gather(*(self.withdraw(entry, grace) for entry in self._worker.registrations.entries.values()))
            await self._notifications.drain()
        finally:
            await self._link.close(Closed("the client is closed"))

    # ---- tasks

    async def submit(self, type: str, payload: Payload = b"", *, queue: str = "", priority: int = 4, key: str = "", order_key: str = "",
                     require: Where = "", delay: When = 0, expires: When = 0, execution: Seconds = 0, heartbeat: Seconds = 0,
                     close: When = 0, retention: Seconds = 600, max_attempts: int = 0, never_again: bool = False, fail_fast: bool = False,
                     after: TaskId | Iterable[TaskId] = (), after_failure: bool = False, group: str = "", after_group: str = "",
                     group_size: int = 0, parent: TaskId | Context = 0, hot: str = "", sticky: str = "", headers: Mapping[str, str] = {},
                     trace: str = "", fingerprint: int = 0, timeout: Seconds | None = None, attempt_timeout: Seconds | None = None,
                     total_timeout: When | None = None, at_most_once: bool | None = None, flow_key: str = "", cost: int = 0,
                     unique: str = "", debounce: str = "", debounce_max: Seconds = 0, latest: str = "", cancel_running: bool = False,
                     inherit: bool | Collection[str] = True, inherit_priority: bool = False, key_window: Seconds = 0,
                     message: tuple[str, Any] | None = None) -> int:
        """Submits a task and returns its id once it is durable. Concurrent submissions share one write to the disk.

        After an error or a cancellation the task is not sent later. If `error.outcome_unknown` is true, or the call was cancelled, it may
        exist already: a repeat with the same `key` returns that task. Each time may also be a timedelta, and `delay`, `expires` and
        `total_timeout` may be a datetime with a time zone.

        type: the task's type, which decides which workers can run it.
        payload: bytes, text, a Blob, or a path that stands for the file's content (default: empty). A large payload becomes a blob.
        queue: the queue to wait in (default: the one named like the type).
        priority: 0 to 31; higher goes first (default 4).
        key: an idempotency key; a repeat within the key window returns the first task (default: none).
        key_window: seconds for which `key` is remembered, at most 365 days (default 0: the queue's or the broker's setting).
        order_key: tasks of one queue with the same key run one at a time, in the order of the calls (default: none).
        flow_key: a key, such as a customer id, to which the queue applies its limits per key and its fairness (default: none).
        cost: the units that each delivery takes from the queue's rate limits (default 0, which counts as 1).
        unique: a key; while a task with this key has not ended, you get that task instead of a new one (default: none).
        message: with `unique`, a topic and a value, which are sent as by `send` to the task with that key, in the same atomic change.
            That may be the new task. The value shares 16 KiB with the other options and the headers (default: none).
        debounce: a key; the task replaces one with this key that has not started, and starts after `delay` (default: none).
        debounce_max: with `debounce`, the most seconds from the first submission to the start (default 0: ten times `delay`, and at
            least 60).
        latest: a key; the task replaces one with this key that has not started, and waits for one that runs (default: none).
        cancel_running: with `latest`, also cancel the task that runs (default False).
        inherit: what a task takes from the running task that submits it: True for "trace", "parent" and "flow_key", False for nothing,
            or some of these names (default True). "trace" also covers the current OpenTelemetry span. An option that you give wins.
        inherit_priority: inside a running task, use that task's priority instead of `priority` (default False).
        require: parameters that the worker must have, as a dict or a predicate like 'vram_gb >= 40' (default: any worker).
        delay: seconds before the task can start (default 0).
        expires: seconds after which the task expires if it has not started (default 0: the queue's setting).
        attempt_timeout: time limit of one attempt, in seconds (default 0: none).
        heartbeat: seconds within which a running task must report progress, or the attempt fails (default 0: the queue's setting).
        total_timeout: total time limit in seconds, including waiting and retries (default 0: none).
        retention: seconds for which the result is kept (default 600; 0: the queue's setting).
        max_attempts: failed attempts after which the task is a dead letter (default 0: the queue's setting).
        at_most_once: deliver the task at most once, even if its worker dies (default False: the queue's setting).
        fail_fast: raise NotDelivered if no worker could take the task now (default False).
        after: tasks, or their ids, that must end first (default: none).
        after_failure: run even if a task in `after` or `after_group` has failed (default False: the task is cancelled).
        group: the group that the task joins (default: none).
        after_group: run when all members of this group have ended (default: none).
        group_size: the number of members that `after_group` waits for (default 0: those submitted so far).
        parent: a task that this client is running, as an id, Task or Context; the new task becomes its child, which
            `hillock task interrupt` and `task cancel --tree` stop with it, unlike an inherited child (default 0: see `inherit`).
        hot: prefer workers that list this name as hot, in a queue with `--selection hot` (default: none).
        sticky: send tasks with the same value to the same worker, in a queue with `--selection sticky` (default: none).
        headers: names and values, both text, that the receiver gets (default: none).
        trace: a W3C traceparent that the worker gets (default: see `inherit`).
        fingerprint: the hash of the payload's schema, checked if the type is registered with a policy (default 0: none).
        timeout: seconds to wait for the confirm (default: the client's timeout).
        execution, close, never_again: the original names of `attempt_timeout`, `total_timeout` and `at_most_once`, with the same defaults.
            Giving both names of one option raises TypeError."""
        execution, close = either("attempt_timeout", attempt_timeout, execution), either("total_timeout", total_timeout, close)
        never_again = either("at_most_once", at_most_once, never_again)
        if message is not None:
            message = await awaiting(encoded_message, message)
        return await self._submit_in_order(type, payload, {**locals(), "after": task_ids(after)})

    async def _submit_in_order(self, type: str, payload: Payload, options: Table) -> int:
        """`options`: all those of `submit`, under their released names."""
        timeout = self._time(options["timeout"])
        if not options["order_key"]:
            return (await self._submit(type, payload, options, timeout))[0]
        async with self._order.turn(options["order_key"], options["queue"] or type, payload, timeout) as turn:
            task, turn.inline = await self._submit(type, payload, options, turn.timeout)
            return task

    async def _submit(self, type: str, payload: Payload, options: Table, timeout: float) -> tuple[int, bool]:
        """Returns the task's id, and whether its payload went inline."""
        spill, (options, key) = False, split_key(options)
        options, flow_key = split_key(options, "flow_key")
        while True:
            try:
                kind, data = await self._blobs.pack(payload, timeout, spill, for_task=True)
            except Error as error:
                raise with_outcome(error, False) from None
            head, alone = task_head(type, kind, inherit(self._link, options), bool(key))
            try:
                return await self._producer.submit(head, data, alone, timeout, key=key, flow_key=flow_key), not kind
            except Error as error:
                if spill or error.name != ("NOT_FOUND" if kind else "SPILL"):  # its blob was collected, or the queue wants one
                    raise
                spill = True

    async def result(self, task: TaskId, timeout: Seconds | None = None, *, into: File | None = None) -> bytes:
        """Waits for a task and returns its result. If the task has not succeeded, raises the error that it ended with.

        task: a task or its id.
        timeout: seconds to wait (default: no limit). Then Timeout is raised; a task that has failed by its time limit raises
            TimeLimitExceeded. With 0 you get the outcome of a task that has ended, after one round trip.
        into: a path or an open file that gets the result piece by piece; then no bytes are returned (default: none)."""
        timeout = await time_for_result(self._link, task_id(task), seconds(timeout))
        watcher = self._results.watch(task_id(task), False)
        try:
            kind, update = await watcher.box.get(timeout)
        finally:
            self._results.forget(watcher)
        if into is None:
            return await self._blobs.unpack(kind, update.data, timeout)
        await self._blobs.save(kind, update.data, into, timeout)
        return b""

    async def state(self, task: TaskId, timeout: Seconds | None = None) -> str:
        """The state of a task: scheduled, ready, leased or started; or, once it has ended, done, failed, cancelled, expired, lost or dead.
        Raises NotFound if the broker does not know the task, or no longer.

        task: a task or its id.
        timeout: seconds to wait for the broker's answer (default: the client's timeout)."""
        return await state_of(self._link, task_id(task), self._time(timeout))

    async def updates(self, task: TaskId, kinds: Sequence[str] = (), timeout: Seconds | None = None) -> Stream[Update]:
        """Streams all yields of a task from the first, its progress, log lines and states from now on, and then its result.

        task: a task or its id.
        kinds: which of "progress", "log", "yield", "state" and "result" you want (default: all).
        timeout: seconds to wait for each item (default: no limit)."""
        if unknown := sorted({*([kinds] if isinstance(kinds, str) and kinds else kinds)} - {*UPDATES}):
            log.warning("unknown kind of update %r; the kinds are %s", unknown[0], ", ".join(UPDATES))
        watcher = self._results.watch(task_id(task), True)

        def end() -> None:
            self._results.forget(watcher)
            watcher.box.put(End())

        async def step(timeout: float | None) -> Any:
            while True:
                kind, update = await watcher.box.get(timeout)
                if update.kind == "result":
                    end()
                if not kinds or update.kind in kinds:
                    update.data = await self._load(kind, update.data, timeout, watcher.box, (kind, update))
                    return update
        return Stream(self._link.loop, step, end, seconds(timeout))

    async def cancel(self, task: TaskId, reason: str = "") -> None:
        """Cancels a task. If it is running, its worker is asked to stop.

        task: a task or its id.
        reason: text that is kept with the task (default: none)."""
        await self.request("task cancel", tasks=[task_id(task)], text=reason)

    async def send(self, task: Receiver, topic: str, value: Any = None, *, key: str = "", codec: Codec = JSON,
                   timeout: Seconds | None = None) -> int:
        """Sends a message to a task that has not ended, for its `ctx.step.receive`. Returns the task's id once the message is durable.

        task: a task or its id, or `(type, key)` with the idempotency key of its submission. If another principal has submitted it,
            give `(type, key, principal)`.
        topic: what the task receives it by.
        value: the message, which is encoded, unlike a payload (default None).
        key: an idempotency key; the task gets only one message with this key (default: none).
        codec: how the value is encoded; it must match the receiver's (default JSON).
        timeout: seconds to wait for the confirm (default: the client's timeout)."""
        return await send_message(self._blobs, task, topic, await awaiting(message_bytes, codec, value), key, self._time(timeout))

    # ---- serving

    async def serve(self, service: str, handler: Callable[[Any], Any], *, concurrency: int = 1, prefetch: int = 0,
                    params: Mapping[str, object] = {}, by_queue: bool = False, vnets: Sequence[str] = (), cost: int = 0,
                    hot: Sequence[str] = (), loop: Loop | None = None, load: bool = True, retry: RetryPolicy | None = None,
                    timeout: Seconds | None = None, namespaces: Sequence[str] | None = None, batch: Batching | None = None,
                    version: int = 0) -> Entry:
        """Serves the tasks and calls of one name, and returns the registration for `served` and `withdraw`.

        service: the type to serve.
        handler: takes a Context, and returns or yields payloads. A coroutine runs on a loop, any other function in a thread.
        concurrency: how many tasks and calls run at a time (default 1).
        prefetch: how many more tasks wait in this worker, which speeds up short tasks (default 0).
        params: describe this worker to the `require` of tasks and calls (default: none).
        by_queue: `service` names a queue; the handler gets its tasks of any type, and no calls (default False).
        namespaces: the namespaces in which the registration is visible (default: the client's).
        vnets: the original name of `namespaces`, with the same default. Give only one of the two.
        cost: lower is preferred, in a queue that selects by cost (default 0).
        hot: names of the models or caches that this worker has loaded, for the `hot` option of tasks (default: none).
        loop: the event loop for coroutines (default: the client's).
        load: download a payload that is a blob before the handler runs (default True). If False, use Context.save.
        retry: which failures are retried, how often and when (default None: the settings of the task and its queue).
        batch: pass several tasks to one call of the handler (default None). It then takes a list of Contexts, and returns a list with
            a payload or an exception for each. `concurrency` counts batches.
        version: of a handler with steps; see Steps.version (default 0: none).
        timeout: seconds to wait for the broker to accept it (default: the client's timeout)."""
        vnets = either("namespaces", namespaces, vnets)
        if not (concurrency >= 1 and prefetch >= 0 and concurrency + prefetch <= 65536):
            raise ValueError(f"{service}: concurrency must be 1 or more, prefetch 0 or more, and their sum at most 65536")
        if (capacity := concurrency * (batch.size if batch else 1)) + prefetch > 65536:
            raise ValueError(f"{service}: the size of a batch times concurrency, plus prefetch, must be at most 65536")
        check_version(service, version, batch is not None)
        if batch and not hasattr(handler, "takes_batch"):
            handler = of_contexts(service, handler)
        number = next(self._link.numbers)
        declared = {"id": number, "service": service, "by_queue": by_queue, "params": params_text(params), "vnets": vnets,
                    "capacity": capacity, "cost": cost, "hot": hot, **({"batch": batch.size} if batch else {}),
                    **({"code_version": version} if version else {})}
        _wire.encode("Entry", {**declared, "credit": prefetch})
        entry = Entry(declared, traced(handler), concurrency, capacity + prefetch, loop or self._link.loop,
                      self._link.inbox(f"the broker to accept the registration of {service}"))
        keep_running(self._link.loop)
        self._worker.registrations.probe.start()
        owners.start_recording()
        track_threads()
        if not (batch or hasattr(handler, "needs_no_tracking")):
            start_tracking()
        entry.retry, entry.batcher = retry, Batcher(self._worker, entry, batch) if batch else None
        entry.load, entry.automatic, self._worker.registrations.entries[number] = load, prefetch is AUTOMATIC and not batch, entry
        self._worker.registrations.declare()
        try:
            await entry.news.get(self._time(timeout))
        except BaseException:
            self._worker.registrations.drop(entry, None)
            raise
        return entry

    async def served(self, entry: Entry) -> None:
        """Waits until a registration is withdrawn, or the operator drains or stops this client. Raises if it ends for another reason.

        entry: the registration that `serve` returned."""
        entry.news.put(await entry.news.get(None))

    async def withdraw(self, entry: Entry, grace: Seconds = 5) -> None:
        """Stops serving. Tasks that have not started go back to their queue.

        entry: the registration that `serve` returned.
        grace: seconds that running handlers get to finish (default 5)."""
        await self._worker.registrations.withdraw(entry, seconds(grace))

    # ---- calls

    def _serves_a_call(self) -> bool:
        """A broker that is about to move its clients waits for such a call, which may need another one."""
        return getattr(RUNNING.get(), "task", None) == 0 or any(not attempt for _, attempt, _ in self._worker.jobs)

    async def _ask(self, to: Target, payload: Payload, require: Where, headers: Mapping[str, str], timeout: float,
                   trace: str, fingerprint: int, subject: str, **values: object) -> tuple[int, Inbox]:
        until = self._link.loop.time() + timeout
        with before_sending():
            kind, data = await self._blobs.pack(payload, timeout)
            if kind and isinstance(timeout, ClientTimeout):  # the upload does not count
                until = self._link.loop.time() + timeout
            await self._link.ready(timeout, MOVE_EVERYTHING if self._link.move and self._serves_a_call() else MOVE_CALLS)
        whom: Table = ({"service": to, "where": _predicate(require)} if isinstance(to, str) else
                       {"binding": to.number} if isinstance(to, Reservation) else dict(zip(("session", "entry"), to.address)))
        trace, headers = with_trace(trace, headers)
        service = to if isinstance(to, str) else to.service
        head = _head("EventHead", tuple(headers.items()), type=subject or service, payload=kind, trace=trace, fingerprint=fingerprint)
        deadline_ms = ms(max(until - self._link.loop.time(), 0.001))
        callee = _head("EventHead", (), type=service) if subject else head
        values["default_deadline"] = isinstance(timeout, ClientTimeout)
        return self._live.call({**whom, **values, "head": head, "deadline_ms": deadline_ms}, data, callee)

    async def _answer(self, box: Inbox, timeout: float | None, stream: bool = False) -> bytes:
        error, more, kind, data = await box.get(timeout and same_kind(timeout, timeout + 1))  # the broker's word goes first
        if error or (stream and not more and not data):
            raise error or End()
        return await self._load(kind, data, timeout, box, (error, more, kind, data))

    async def call(self, to: Target, payload: Payload = b"", *, require: Where = "", wait: bool = False, headers: Mapping[str, str] = {},
                   trace: str = "", fingerprint: int = 0, timeout: Seconds | None = None, subject: str = "") -> bytes:
        """Calls a worker now and returns its answer. Nothing is stored, and nothing is retried.

        to: a service name, a Holder from the directory, or a Reservation.
        payload: bytes, text, a Blob, or a path that stands for the file's content (default: empty). A large payload becomes a blob.
        require: parameters that the worker must have, as a dict or a predicate like 'vram_gb >= 40' (default: any worker).
        wait: wait for a worker if there is none (default False: raise NotDelivered).
        headers: names and values, both text, that the receiver gets (default: none).
        trace: a W3C traceparent that the worker gets (default: that of the current span or the running task).
        fingerprint: the hash of the payload's schema, checked if the type is registered with a policy (default 0: none).
        timeout: seconds to wait for the answer (default: the client's timeout).
        subject: the type of the request, which the handler gets as `ctx.type` (default: the name of the service)."""
        number, box = await self._ask(to, payload, require, headers, self._time(timeout), trace, fingerprint, subject, wait=wait)
        try:
            return await self._answer(box, self._time(timeout))
        except NotDelivered as error:
            service = getattr(to, "service", to)
            named = NotDelivered(error.text if f'"{service}"' in error.text else f'cannot call "{service}": {error.text}')
            named.outcome_unknown = error.outcome_unknown
            raise named from None
        finally:
            self._live.hang_up(number)

    async def notify(self, to: Target, payload: Payload = b"", *, require: Where = "", wait: bool = False, headers: Mapping[str, str] = {},
                     trace: str = "", fingerprint: int = 0, timeout: Seconds | None = None, subject: str = "") -> None:
        """Sends a one-way call: it returns without waiting for the worker. The answer is dropped, and a failure is logged as a warning.

        It waits only for a connection, and while 256 earlier ones to the same target are unfinished. `close` waits for them all.

        to: a service name, a Holder from the directory, or a Reservation.
        payload, require, wait, headers, trace, fingerprint, subject: as for `call`, with the same defaults.
        timeout: seconds after which the call is given up, and its handler is cancelled (default: the client's timeout)."""
        service, limit = to if isinstance(to, str) else to.service, self._time(timeout)
        target = to.address if isinstance(to, Holder) else to
        with before_sending():
            await self._notifications.await_room(target, service, limit)
        number, box = await self._ask(to, payload, require, headers, limit, trace, fingerprint, subject, wait=wait)
        self._notifications.follow(target, service, number, box, limit)

    async def stream(self, to: Target, payload: Payload = b"", *, require: Where = "", wait: bool = False, all: bool = False,
                     headers: Mapping[str, str] = {}, trace: str = "", fingerprint: int = 0,
                     timeout: Seconds | None = None, subject: str = "") -> Stream[bytes]:
        """Calls a worker that answers in parts, and streams the parts.

        to: a service name, a Holder from the directory, or a Reservation.
        payload: bytes, text, a Blob, or a path that stands for the file's content (default: empty). A large payload becomes a blob.
        require: parameters that the worker must have, as a dict or a predicate like 'vram_gb >= 40' (default: any worker).
        wait: wait for a worker if there is none (default False: raise NotDelivered).
        all: call every matching worker, and stream one answer from each (default False).
        headers: names and values, both text, that the receiver gets (default: none).
        trace: a W3C traceparent that the worker gets (default: that of the current span or the running task).
        fingerprint: the hash of the payload's schema, checked if the type is registered with a policy (default 0: none).
        timeout: seconds to wait for the whole stream (default: the client's timeout).
        subject: the type of the request, which the handler gets as `ctx.type` (default: the name of the service)."""
        number, box = await self._ask(to, payload, require, headers, self._time(timeout), trace, fingerprint, subject,
                                      wait=wait, all=all, stream=not all)
        return Stream(self._link.loop, lambda left: self._answer(box, left, not all), lambda: self._live.hang_up(number),
                      self._time(timeout))

    async def reserve(self, service: str, require: Where = "", *, least: int = 1, desired: int = 1) -> Reservation:
        """Reserves workers for your calls. The broker replaces those that leave.

        service: the service that they must serve.
        require: parameters that the worker must have, as a dict or a predicate like 'vram_gb >= 40' (default: any worker).
        least: with fewer workers the reservation is waiting (default 1).
        desired: with fewer workers it is degraded (default 1, and at least `least`)."""
        await self._link.ready(self._link.timeout)
        values = {"service": service, "where": _predicate(require), "min": least, "desired": max(least, desired)}
        number, one = self._live.begin("Bind", "binding", values)
        reservation = Reservation(self._link.loop, one.box.get, lambda: self._live.end(number))
        reservation.service, reservation.number = service, number
        one.box.put(await one.box.get(self._link.timeout))
        return reservation

    async def watch(self, service: str = "", require: Where = "") -> Stream[list[Holder]]:
        """Streams the list of registered workers: now, and after each change.

        service: only workers of this service (default: all).
        require: parameters that the worker must have, as a dict or a predicate like 'vram_gb >= 40' (default: any worker)."""
        await self._link.ready(self._link.timeout)
        number, one = self._live.begin("Watch", "watch", {"service": service, "where": _predicate(require)})

        async def step(timeout: float | None) -> list[Holder]:
            return list(await one.box.get(timeout))
        return Stream(self._link.loop, step, lambda: self._live.end(number))

    async def directory(self, service: str = "", require: Where = "") -> list[Holder]:
        """Returns the workers that are registered now.

        service: only workers of this service (default: all).
        require: parameters that the worker must have, as a dict or a predicate like 'vram_gb >= 40' (default: any worker)."""
        with await self.watch(service, require) as changes:
            changes.timeout = self._link.timeout
            return await changes.__anext__()

    # ---- events

    async def publish(self, type: str, payload: Payload = b"", *, key: str = "", retain: bool = False, headers: Mapping[str, str] = {},
                      elsewhere: bool = False, fingerprint: int = 0, timeout: Seconds | None = None) -> int:
        """Publishes an event, and returns the number of subscriptions that get it.

        type: the event's type.
        payload: bytes, text, a Blob, or a path that stands for the file's content (default: empty). A large payload becomes a blob.
        key: the subject of the event; one retained value is kept for each type and key (default: none).
        retain: keep the payload for later subscribers; an empty payload deletes it (default False).
        headers: names and values, both text, that the receiver gets (default: none).
        elsewhere: leave out the subscriptions of this client (default False).
        fingerprint: the hash of the payload's schema, checked if the type is registered with a policy (default 0: none).
        timeout: seconds to wait for the broker (default: the client's timeout)."""
        with before_sending():
            kind, data = await self._blobs.pack(payload, self._time(timeout))
            if self._link.move:
                await self._link.ready(self._time(timeout))
            head = _head("EventHead", tuple(headers.items()), type=type, key=key, payload=kind, fingerprint=fingerprint)
            number, one = self._live.begin("Publish", "number", {
                "id_hi": self._live.origin, "id_lo": next(self._live.events), "origin": self._live.origin, "retain": retain,
                "confirm": True, "elsewhere": elsewhere, "head": head, "sizes": [len(data)]}, data)
        try:
            return int(await one.box.get(self._time(timeout)))
        except Error as error:
            raise with_outcome(error, one.copies > 0, "the event may have been published") from None
        finally:
            self._live.end(number)

    async def subscribe(self, pattern: str, *, overflow: str = "block", queue_max: int = 0, retained: bool = False,
                        descendants: bool = False) -> Stream[Event]:
        """Subscribes to events. After it returns, only an overflow or a broken connection can lose one.

        pattern: a type, "PREFIX.*" or "*".
        overflow: what happens when the subscription is full: "block" (default), "drop-oldest", "drop-newest" or "reject".
        queue_max: how many events can wait at the broker (default 0: the broker's setting).
        retained: first deliver the retained values that match (default False).
        descendants: also deliver the types that descend from this type (default False)."""
        stream, _ = await self._subscribe(pattern, overflow, queue_max=queue_max, retained=retained, descendants=descendants)
        return stream

    async def _subscribe(self, pattern: str, overflow: str, **fields: object) -> tuple[Stream[Event], Standing]:
        """fields: further ones of the SUBSCRIBE frame."""
        await self._link.ready(self._link.timeout)
        number, one = self._live.begin("Subscribe", "subscription", {
            "pattern": pattern, "overflow": _wire.ENUMS["Overflow"][_label("Overflow", overflow)], "credit": EVENT_CREDIT, **fields})
        stream: Stream[Event] = Subscription(self, one.box, lambda _: number, lambda: self._live.end(number))
        await one.taken.get(self._link.timeout)
        return stream, one

    # ---- blobs: the timeout is for each piece

    async def put_blob(self, source: bytes | File, media_type: str = "", timeout: Seconds | None = None) -> Blob:
        """Uploads a blob. Submit or pin it soon: the broker collects blobs that nothing refers to.

        source: bytes, a path or an open file.
        media_type: stored with the blob (default: none).
        timeout: seconds to wait for each piece (default: the client's timeout)."""
        if isinstance(source, (str, os.PathLike)):
            with open(source, "rb") as file:
                return await self.put_blob(file, media_type, timeout)
        return await self._blobs.put(io.BytesIO(source) if isinstance(source, bytes) else source, media_type, self._time(timeout))

    async def get_blob(self, blob: Blob | str, sink: File, timeout: Seconds | None = None) -> None:
        """Downloads a blob. A path appears only when the content is complete and has its digest.

        An existing file keeps its permissions, and symbolic links are followed. A device, pipe or /dev/fd/N is written in place.

        blob: a Blob, or its SHA-256 in hexadecimal.
        sink: a path or an open file.
        timeout: seconds to wait for each piece (default: the client's timeout)."""
        digest = bytes.fromhex(blob.digest if isinstance(blob, Blob) else blob.removeprefix("sha256:"))
        if len(digest) != 32:
            raise InvalidInput(f"invalid blob digest {blob!r}: expected 64 hexadecimal digits")
        await self._blobs.save(BLOB, digest, sink, self._time(timeout), accepts_crc=False)

    # ---- administration

    async def request(self, /, verb: str, name: str = "", *, spec: Table | None = None, timeout: Seconds | None = None,
                      **fields: Any) -> Table:
        """Sends an administrative request and returns the reply as a dict.

        Without a limit, the lists named at the end of docs/reference/verbs.md return all their pages. After any other request,
        there is more if the reply's "next" is not 0: ask again with that value as cursor.

        verb: a verb of docs/protocol.md, such as "queue show".
        name: the queue, schedule or other object that it is about (default: none).
        spec: the verb's table as a dict (default: none). In a schedule, "zone_name": "Europe/Berlin" sets the time zone of "cron".
        timeout: seconds to wait for the reply (default: the client's timeout).
        fields: other fields of the request, such as tasks=[...] or limit=10 (default: none)."""
        verb = _label("Verb", verb)
        table = next(table for start, table in SPECS.items() if verb.startswith(start))
        if "tasks" in fields:
            fields["tasks"] = task_ids(fields["tasks"])
        if spec is not None:
            spec = {**spec, "head": _wire.encode("TaskHead", spec["head"])} if isinstance(spec.get("head"), dict) else spec
            fields["spec"] = _wire.encode(table, with_zone(with_plain_cron(spec)) if table == "ScheduleInfo" else spec)
        await require_scratch(self._link, fields, self._time(timeout))
        if new := flow_field_in(fields, spec or {}):
            await require_flow(self._link, new, self._time(timeout))
        if fields.get("from_step"):  # an older broker would ignore it, and make an ordinary retry
            with before_sending():
                await self._link.ready(self._time(timeout))
            if not has_steps2(self._link.welcome):
                raise too_old("from_step", "0.5.0")
        if fields.get("pass_step"):
            with before_sending():
                await self._link.ready(self._time(timeout))
            if not has_steps4(self._link.welcome):
                raise too_old("pass_step", "0.7.0")
        reply = await self._link.request(verb, {"name": name, **fields}, self._time(timeout))
        while reply["next"] and verb in PAGED and "limit" not in fields:
            page = await self._link.request(verb, {"name": name, **fields, "cursor": reply["next"], "limit": 500}, self._time(timeout))
            _append_page(verb, reply, page)

        specs = [item["bytes"] for item in reply["specs"]]
        return {**reply, "specs": [bytes(one) if verb in PLAIN_SPECS else _wire.decode(table, one) for one in specs]}


def _append_page(verb: str, reply: Table, page: Table) -> None:
    reply["next"] = page["next"]
    if verb != "TaskJournal":  # its count is about the task, not about the page
        reply["count"] += page["count"]

    if verb == "QueueList":  # the facts about health: a row is an index into its own page, and each page ends with its totals
        totals = {fact["name"]: fact["value"] for fact in reply["stats"] if fact["name"] in ("checked", "hidden")}
        reply["stats"] = [fact for fact in reply["stats"] if fact["name"] not in totals]
        for fact in page["stats"]:
            fact["value"] += len(reply["queues"]) if fact["name"] == "row" else totals.get(fact["name"], 0)

    for rows in ("tasks", "queues", "workers", "topics", "specs", "stats"):
        reply[rows] = reply[rows] or []
        reply[rows] += page[rows]


def _label(enum: str, words: str) -> str:
    for label in _wire.ENUMS[enum]:
        if label.lower() == re.sub("[ _-]", "", words.lower()):
            return label
    raise InvalidInput(f"unknown {enum.lower()} {words!r}; use one of {', '.join(_wire.ENUMS[enum])}")
