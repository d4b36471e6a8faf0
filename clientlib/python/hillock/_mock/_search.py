"""mock://: finds tasks and shows their data. The mock keeps every task, so a search also finds all that have ended."""

from __future__ import annotations

import itertools
from typing import TYPE_CHECKING

from .._net._wire import ENUMS, Table

if TYPE_CHECKING:
    from ._broker import Task

PEEK_MAX = 64 << 10  # bytes of a payload or a result


def _matches(task: Task, m: Table) -> bool:
    info, head = task.info(), task.head
    equal = {"name": info["queue"], "state": info["state"], "code": info["code"], "key": head["key"], "group": head["group"],
             "flow_key": head["flow_key"]}
    return (all(not m[field] or m[field] == value for field, value in equal.items())
            and (head["type"].startswith(m["type"][:-1]) if m["type"].endswith("*") else m["type"] in ("", head["type"]))
            and m["header"] in ("", *(f"{one['name']}={one['value']}" for one in head["headers"]))
            and m["text"] in info["reason"]
            and m["from_ms"] <= task.submitted_ms and (not m["to_ms"] or task.submitted_ms < m["to_ms"]))


def find(tasks: dict[int, Task], m: Table) -> Table:
    """The reply to TaskFind. Its cursor is the id of the first task of the next page."""
    ids = range(min(m["cursor"] or len(tasks), len(tasks)), 0, -1) if m["newest_first"] else range(m["cursor"] or 1, len(tasks) + 1)
    found = (tasks[number] for number in ids if _matches(tasks[number], m))
    page = [{**task.info(), "head": b"", "attempts": []} for task in itertools.islice(found, m["limit"])]
    return {"count": len(page), "tasks": page, "next": next((task.id for task in found), 0)}


def peek(task: Task) -> Table:
    result = task.outcome[3] if task.outcome and task.outcome[2] == ENUMS["TaskState"]["Done"] else b""
    return {**task.info(), "payload": task.payload[:PEEK_MAX], "payload_kind": task.head["payload"], "result": result[:PEEK_MAX],
            "result_size": len(result)}
