"""What the broker knows about a task or a schedule, as typed objects."""

from __future__ import annotations

import dataclasses
import datetime
from typing import Any

from ._blobs import BLOB, Blob
from ._net._wire import DEFAULTS, ENUMS, NAMES, Table, decode
from ._producer._flow import DEDUP
from ._units import moment
from .errors import DETAILS, error_of

REASONS = ("unknown settled leased paused delayed order unreadable no_entry requirement no_credit away in_line expires after group share "
           "denied concurrency rate worker_pause key_concurrency key_rate key_pause key_turn step withheld").split()
OPTIONS = {  # by field of a TaskHead
    # begin generated: task options (tools/generate.py)
    "queue": "queue", "priority": "priority", "key": "key", "key_window_ms": "key_window", "order_key": "order_key", "flow_key": "flow_key",
    "cost": "cost", "debounce_max_ms": "debounce_max", "delay_ms": "delay", "expires_ms": "expires", "execution_ms": "attempt_timeout",
    "close_ms": "total_timeout", "heartbeat_ms": "heartbeat", "max_attempts": "max_attempts", "retention_ms": "retention",
    "requirements": "require", "hot": "hot", "sticky": "sticky", "fail_fast": "fail_fast", "after": "after", "group": "group",
    "after_group": "after_group", "group_size": "group_size", "parent": "parent", "trace": "trace", "fingerprint": "fingerprint",
    # end generated
    "correlation": "correlation",
}


def options_of(head: Table) -> dict[str, Any]:
    """The options that differ from the protocol's defaults, under the names of Client.submit."""
    options = {option: head[field] / 1000 if field.endswith("_ms") else head[field]
               for field, option in OPTIONS.items() if head[field] != DEFAULTS["TaskHead"][field]}
    if head["dedup"]:
        options[next((name for name, mode in DEDUP.items() if mode == head["dedup"]), "latest")] = head["dedup_key"]
    flags = {"cancel_running": head["dedup"] == ENUMS["Dedup"]["LatestCancel"], "at_most_once": head["redelivery"] == 1,
             "after_failure": bool(head["on_failure"]), "headers": {one["name"]: one["value"] for one in head["headers"]}}
    return {**options, **{name: value for name, value in flags.items() if value}}


def _code(code: int) -> str:
    return error_of(code, "").name if code else ""


def _data(kind: int, data: bytes) -> bytes | Blob:
    return Blob(data[:32].hex(), int.from_bytes(data[32:40], "little")) if kind == BLOB and len(data) >= 40 else data


@dataclasses.dataclass(frozen=True)
class FailedAttempt:
    """One failed attempt of a task.

    attempt: the number of the delivery, from 1.
    at: when it failed.
    worker: the worker's name.
    code: the name of the error code, such as INTERNAL.
    text: the error's message.
    traceback: the exception's class and traceback, if a Python worker has sent them."""
    attempt: int
    at: datetime.datetime | None
    worker: str
    code: str
    text: str
    traceback: str


@dataclasses.dataclass(frozen=True)
class TaskRecord:
    """A task as the broker knows it. Text that is not known is empty, and so is a time that is None.

    id, type, queue, priority, key, parent: as submitted. `parent` is 0 if there is none.
    state: as returned by `Client.state`.
    principal: who submitted it.
    worker: the worker of its latest attempt.
    submitted_at, started_at, ended_at: when it was submitted, when its latest attempt started, and when it ended.
    deliveries: how often it was delivered.
    failures: its failed attempts, as far as they are kept. A search leaves them out.
    code, error: the name of the error code that it ended with, and the message. Both are empty if it has not failed.
    options: everything else that it was submitted with, such as "flow_key" and "headers", under the names of `Client.submit` and with
        times in seconds. None if the broker has not sent them, as in the result of a search.
    payload, result: bytes or a Blob, from `show` with data=True. None if they were not asked for, or are not kept.
    truncated: True if `payload` or `result` has only the beginning of the data.
    replaced_by: the id of the task that took its place, or 0.
    erased: True if its data was erased.
    archived: True if this record comes from the history.
    error_reason, error_subject: as `reason` and `subject` of an Error.
    has_steps: True if it has steps or messages. None if the broker is older than 0.6.0, and does not report it.
    unread_count: the number of its messages that no step has received. None if `has_steps` is None.
    compensation: "done", "failed" or "unfinished" if it has not succeeded and its last steps are marked as compensation, and else "".
    hold_reason: why a redrive of its queue leaves it alone, as the `reason` of an Error. Empty if it does not.
    payload_bytes: the size of its payload, for a blob that of the content. None if it is not known.
    progress, progress_text: the finished part from 0 to 1 and the first 96 bytes of the text, from the latest `Context.progress`.
        They are 0 and empty before that, and after a restart of the broker. A retry resets them, unless the task has steps."""
    id: int
    state: str
    type: str
    queue: str
    priority: int
    key: str
    parent: int
    principal: str
    worker: str
    submitted_at: datetime.datetime | None
    started_at: datetime.datetime | None
    ended_at: datetime.datetime | None
    deliveries: int
    failures: list[FailedAttempt]
    code: str
    error: str
    options: dict[str, Any] | None
    payload: bytes | Blob | None
    result: bytes | Blob | None
    truncated: bool
    replaced_by: int
    erased: bool
    archived: bool
    error_reason: str = ""
    error_subject: str = ""
    has_steps: bool | None = None
    unread_count: int | None = None
    compensation: str = ""
    hold_reason: str = ""
    payload_bytes: int | None = None
    progress: float = 0.0
    progress_text: str = ""


def _payload_bytes(info: Table) -> int | None:
    """An older broker tells the size of a blob only with the blob's name. A task without a type has lost its record."""
    if info["payload_kind"] != BLOB:
        return info["size"] if info["type"] and not info["erased"] else None
    blob = _data(BLOB, info["payload"])
    return blob.size if isinstance(blob, Blob) else info["blob_size"] or None


def task_record(info: Table, welcome: Table, data: bool = False) -> TaskRecord:
    has_facts = bool(welcome.get("features", 0) & ENUMS["Feature"]["Facts"])
    state = NAMES["TaskState"].get(info["state"], "Unknown").lower()
    failures = [FailedAttempt(one["attempt"], moment(one["time_ms"]), one["worker"], _code(one["code"]),
                              *one["text"].partition(DETAILS)[::2]) for one in info["attempts"]]
    readable = data and not info["erased"]
    payload = _data(info["payload_kind"], info["payload"]) if readable and (info["payload"] or info["type"] and not info["size"]) else None
    result = _data(info["result_kind"], info["result"]) if readable and state == "done" and not info["gone"] else None
    truncated = any(isinstance(part, bytes) and len(part) < size for part, size in ((payload, info["size"]), (result, info["result_size"])))
    return TaskRecord(
        info["task"], state, info["type"], info["queue"], info["priority"], info["key"], info["parent"], info["principal"], info["worker"],
        moment(info["submitted_ms"]), moment(info["started_ms"]), moment(info["settled_ms"]), info["acquired"], failures,
        _code(info["code"]), info["reason"].partition(DETAILS)[0], options_of(decode("TaskHead", info["head"])) if info["head"] else None,
        payload, result, truncated, info["replaced_by"], info["erased"], info["archived"], info["error_reason"], info["error_subject"],
        info["has_steps"] if has_facts else None, info["unread"] if has_facts else None,
        NAMES["Compensation"].get(info["compensation"], "").lower() if info["compensation"] else "", info["hold_reason"],
        _payload_bytes(info), info["progress"] / 1e6, info["progress_text"])


@dataclasses.dataclass(frozen=True)
class SearchResult:
    """What `Client.search` has found.

    tasks: the matching tasks, newest first.
    cursor: pass it to `search`, with the same filters, to get older tasks. It is 0 if there are no more.
    history_from: how far back the history reaches; tasks that ended earlier may be missing. None if the broker does not report it.
    unreached: the namespaces that a search with `partial` has left out. A long list ends with "..."."""
    tasks: list[TaskRecord]
    cursor: int
    history_from: datetime.datetime | None
    unreached: tuple[str, ...] = ()


@dataclasses.dataclass(frozen=True)
class Reason:
    """One reason why a task is where it is.

    kind: as in `hillock task why -o json`. The limits are "concurrency", "rate", "worker_pause", "key_concurrency", "key_rate",
        "key_pause" and "key_turn". Others are "delayed", "order", "after", "no_entry" (no worker), "requirement" and "no_credit".
    text: for a limit, a sentence with its numbers.
    value: for a limit, the flow key. For a requirement, the worker's parameter.
    predicate: the requirement that is not met.
    worker: the worker that it is about.
    task: the task that it waits for, or that has replaced it; otherwise 0.
    at: when the delay, rate limit or pause ends, or None."""
    kind: str
    text: str
    value: str
    predicate: str
    worker: str
    task: int
    at: datetime.datetime | None


def reason(row: Table) -> Reason:
    kind = REASONS[row["kind"] if row["kind"] < len(REASONS) else 0]
    return Reason(kind, row["text"], row["value"], row["predicate"], row["worker"], row["task"], moment(row["at_ms"]))


@dataclasses.dataclass(frozen=True)
class ScheduleRecord:
    """A schedule with everything that defines it. Exactly one of `cron`, `every` and `at` is set.

    name: its name.
    cron, zone: its cron line and time zone.
    every: its interval in seconds, or 0.
    at: its only time, or None.
    overlap, missed: as for `App.periodic`.
    type, payload, options: the task that it submits; the options are as in TaskRecord.
    paused: True if it is paused.
    next_at, last_at: when it fires next, and when it last did; or None.
    last_task: the id of its latest task, or 0."""
    name: str
    cron: str
    zone: str
    every: float
    at: datetime.datetime | None
    overlap: str
    missed: str
    type: str
    payload: bytes | Blob
    options: dict[str, Any]
    paused: bool
    next_at: datetime.datetime | None
    last_at: datetime.datetime | None
    last_task: int


def schedule_record(info: Table) -> ScheduleRecord:
    head = decode("TaskHead", info["head"])
    return ScheduleRecord(info["name"], info["cron"], info["zone_name"] or "UTC", info["every_ms"] / 1000, moment(info["at_ms"]),
                          ("allow", "skip", "replace")[info["overlap"]], ("skip", "once", "all")[info["misfire"]], head["type"],
                          _data(head["payload"], info["payload"]), options_of(head), info["paused"], moment(info["next_ms"]),
                          moment(info["last_ms"]), info["last_task"])
