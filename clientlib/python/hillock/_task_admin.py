"""The methods of Client that search the history, and that inspect, move, rerun and erase tasks."""

from __future__ import annotations

import dataclasses
import datetime
import time
from collections.abc import Iterable
from typing import TYPE_CHECKING, Any, Union

from ._net._wire import ENUMS, Table
from ._queue_admin import QueueAdmin
from ._task_records import Reason, ScheduleRecord, SearchResult, TaskRecord, reason, schedule_record, task_record
from ._units import TaskId, When, milliseconds, moment, task_id, task_ids
from .errors import Error, because, before_sending, error_of

if TYPE_CHECKING:
    from ._blobs import Blobs, Payload

Tasks = Union[TaskId, TaskRecord, SearchResult, Iterable[Union[TaskId, TaskRecord]]]
PAGE_MAX = 1000
STATES = {label.lower(): number for label, number in ENUMS["TaskState"].items() if number}


@dataclasses.dataclass(frozen=True)
class Changes:
    """The outcome of `move`, `drop_dead` or `erase` for each task.

    done: for each task that was changed, its id now. Only a moved task has a new one.
    refused: the error for each task that was not."""
    done: dict[int, int]
    refused: dict[int, Error]


def _since_1970(option: str, when: When | None) -> int:
    if when is None:
        return 0
    if not isinstance(when, datetime.datetime):
        return max(int(time.time() * 1000) - milliseconds(option, when), 1)
    if when.utcoffset() is None:
        raise ValueError(f"{option}: the datetime {when} has no time zone; use datetime.now(timezone.utc) or .astimezone()")
    return max(round(when.timestamp() * 1000), 1)


def _code(name: str) -> int:
    if not (codes := [code for code in ENUMS["ErrorCode"].values() if code and error_of(code, "").name == name.upper()]):
        raise ValueError(f"code must be the name of an error code, such as TIMEOUT or PERMANENT, got {name!r}")
    return codes[0]


class TaskAdmin(QueueAdmin):
    """A part of Client."""

    _blobs: Blobs

    async def search(self, *, queue: str = "", type: str = "", state: str = "", key: str = "", flow_key: str = "", header: str = "",
                     worker: str = "", group: str = "", code: str = "", error: str = "", since: When | None = None,
                     until: When | None = None, limit: int = 100, cursor: int = 0, partial: bool = False) -> SearchResult:
        """Finds open tasks and those in the history, newest first. A task must match all filters.

        queue, flow_key, worker, group: the task's queue, flow key, worker and group (default: any).
        type: its type; a trailing "*" matches a prefix (default: any).
        state: one of the states of `state`, such as "done" or "dead" (default: any).
        key: its idempotency key (default: any).
        header: one of its headers, as "NAME=VALUE" (default: any).
        code: the name of the error code that it ended with, such as "TIMEOUT" (default: any).
        error: a part of its error message (default: any).
        since, until: it was submitted at or after `since`, and before `until`. Each is a datetime with a time zone, or an age in
            seconds or as a timedelta (default: no limit).
        limit: the most tasks to return (default 100).
        cursor: the `cursor` of an earlier result, to continue that search (default 0: start with the newest task).
        partial: leave out the namespaces that are paused or belong to another cell, and name them in `unreached` (default False: a
            search that covers one raises an Error with the name UNAVAILABLE)."""
        if state and state not in STATES:
            raise ValueError(f"state must be one of {', '.join(STATES)}; got {state!r}")
        if not isinstance(limit, int) or limit < 1:
            raise ValueError(f"limit must be a whole number, 1 or more, got {limit!r}")
        filters = {"type": type, "state": STATES.get(state, 0), "key": key, "flow_key": flow_key, "header": header, "worker": worker,
                   "group": group, "code": code and _code(code), "text": error, "from_ms": _since_1970("since", since),
                   "to_ms": _since_1970("until", until), "partial": partial}
        filters = {name: value for name, value in filters.items() if value not in ("", 0)}
        tasks: list[TaskRecord] = []
        unreached: tuple[str, ...] = ()
        while True:
            page = await self._new_request("a search of the history", "task find", queue, newest_first=True, cursor=cursor,
                                           limit=min(limit - len(tasks), PAGE_MAX), **filters)
            tasks += [task_record(info, self._link.welcome) for info in page["tasks"]]
            unreached = tuple(page["text"].split(", ")) if page["text"] else unreached
            if not (cursor := page["next"]) or len(tasks) >= limit:
                return SearchResult(tasks, cursor, moment(page["history_from_ms"]), unreached)

    async def show(self, task: TaskId | TaskRecord, data: bool = False) -> TaskRecord:
        """Returns a task with its options and failed attempts. Raises NotFound if the broker does not know it, or no longer.

        task: a task or its id.
        data: also return its payload and result, up to 64 KiB of each (default False)."""
        reply = await self.request("task peek" if data else "task show", tasks=[task])
        return task_record(reply["tasks"][0], self._link.welcome, data)

    async def why(self, task: TaskId | TaskRecord) -> list[Reason]:
        """Returns what keeps a task from starting, such as a limit or a missing worker, or else where it is.

        task: a task or its id."""
        return list(map(reason, (await self.request("task why", tasks=[task]))["specs"]))

    async def _change(self, verb: str, tasks: Tasks, **fields: Any) -> Changes:
        """The broker handles the first tasks of a request, and answers with a row for each of those."""
        ids, changes, at = sorted({*task_ids(tasks)}), Changes({}, {}), 0
        while at < len(ids):
            rows = (await self._new_request(f'"{verb}"', verb, tasks=ids[at:at + PAGE_MAX], **fields))["tasks"]
            for row in rows:
                if row["code"]:
                    changes.refused[row["task"]] = because(error_of(row["code"], row["reason"]), row["error_reason"], row["error_subject"])
                else:
                    changes.done[row["task"]] = row["replaced_by"] or row["task"]
            if not rows:
                raise error_of("Malformed", f'the broker has answered "{verb}" for none of the tasks')
            at += len(rows)
        return changes

    async def rerun(self, task: TaskId | TaskRecord, payload: Payload | None = None, *, force: bool = False) -> int:
        """Submits a task that has ended again, with its options, and returns the id of the new task.

        task: a task or its id.
        payload: a corrected payload (default: the original one, which must still be kept).
        force: rerun it even if one of its steps or children may have had its effect, or its parent has compensated. Otherwise that
            raises WrongState."""
        corrected: Table = {}
        if payload is not None:
            with before_sending():
                kind, data = await self._blobs.pack(payload, self._link.timeout)
            blob = {"digest": data[:32], "size": int.from_bytes(data[32:], "little")} if kind else None
            corrected = {"has_payload": True, "spec": blob, "payload": b"" if blob else data}
        changes = await self._change("task rerun", task, force=force, **corrected)
        if changes.refused:
            raise changes.refused[task_id(task)]
        return changes.done[task_id(task)]

    async def run_now(self, task: TaskId | TaskRecord) -> None:
        """Makes a task ready that is delayed, or that waits for its next attempt or for that of a step.

        task: a task or its id."""
        await self._new_request("run_now", "task retry", tasks=[task], state=STATES["scheduled"], force=True)

    async def move(self, tasks: Tasks, queue: str) -> Changes:
        """Moves waiting tasks or dead letters to another queue. Each gets a new id.

        tasks: a task, its id, several of them, or the result of `search`.
        queue: the queue that they move to."""
        return await self._change("task move", tasks, target=queue)

    async def drop_dead(self, tasks: Tasks) -> Changes:
        """Removes dead letters.

        tasks: a task, its id, several of them, or the result of `search`."""
        return await self._change("dlq remove", tasks)

    async def erase(self, tasks: Tasks) -> Changes:
        """Erases the data of tasks, so that no API returns it. You cannot undo this.

        tasks: a task, its id, several of them, or the result of `search`."""
        return await self._change("task erase", tasks)

    async def schedule(self, name: str) -> ScheduleRecord:
        """Returns a schedule with its times, and the payload and options of its tasks.

        name: the schedule's name. That of a periodic task is APP.NAME."""
        return schedule_record((await self.request("schedule show", name))["specs"][0])
