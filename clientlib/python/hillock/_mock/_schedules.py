"""mock://: schedules. They fire in real time, and "schedule run" fires one at once. Sections 9.5 and 9.6 of docs/protocol.md."""

from __future__ import annotations

import asyncio
import dataclasses
import datetime
import re
import time
from collections.abc import Callable
from typing import TYPE_CHECKING

from .._loop import background
from .._net._wire import Table, decode, encode
from .._schedules._cron import FIELDS
from ..errors import error_of

if TYPE_CHECKING:
    from ._broker import Task

DEFINITION = ("cron", "every_ms", "at_ms", "zone_name", "overlap", "misfire", "head", "payload")
SKIP, REPLACE = 1, 2


def _values(text: str, what: str, low: int, high: int, names: str) -> set[int]:
    for number, name in enumerate(names.split(), low):
        text = text.lower().replace(name, str(number))
    values: set[int] = set()
    for part in text.split(","):
        if not (found := re.fullmatch(r"(?:\*|(\d+)(?:-(\d+))?)(?:/(\d+))?", part, re.ASCII)):
            raise error_of("InvalidInput", f"cron: {what}: {part!r} is not a number, a range or *")
        first, step = int(found[1] or low), int(found[3] or 1)
        last = int(found[2]) if found[2] else first if found[1] and not found[3] else high
        if not (low <= first <= last <= high and 1 <= step <= high):
            raise error_of("InvalidInput", f"cron: {what}: {part} is not from {low} to {high}")
        values.update(range(first, last + 1, step))
    return values


def cron_matcher(line: str) -> Callable[[datetime.datetime], bool]:
    if len(texts := line.split()) != len(FIELDS):
        raise error_of("InvalidInput", f"cron: expected five fields, got {line!r}")
    minutes, hours, days, months, weekdays = (_values(text, *field) for text, field in zip(texts, FIELDS))
    combine = all if "*" in texts[2] + texts[4] else any
    return lambda at: (at.minute in minutes and at.hour in hours and at.month in months
                       and combine((at.day in days, at.isoweekday() in weekdays or at.isoweekday() % 7 in weekdays)))


@dataclasses.dataclass
class Schedule:
    spec: Table
    timer: asyncio.TimerHandle | None = None
    last: Task | None = None


class Schedules:
    def __init__(self, submit: Callable[[bytes, bytes], Task], cancel: Callable[[Task], None]) -> None:
        self.submit, self.cancel = submit, cancel
        self.all: dict[str, Schedule] = {}

    def request(self, verb: str, m: Table) -> Table:
        """Returns the fields of the reply."""
        name, found = m["name"], self.all.get(m["name"])
        if verb == "ScheduleList":
            return {"specs": [{"bytes": encode("ScheduleInfo", {**one.spec, "payload": b"", "zone": []})} for one in self.all.values()]}
        if not found and verb != "ScheduleAdd":
            raise error_of("NotFound", f'schedule "{name}" not found')
        if not found or verb in ("ScheduleAdd", "ScheduleSet"):
            return {"count": self.store(verb, name, decode("ScheduleInfo", m["spec"]), found)}
        if verb == "ScheduleShow":
            return {"specs": [{"bytes": encode("ScheduleInfo", found.spec)}]}
        if verb == "ScheduleRemove":
            self.remove(name)
        elif verb == "ScheduleRun":
            self.fire(found)
        else:
            found.spec["paused"] = verb == "SchedulePause"
        return {"count": 1}

    def store(self, verb: str, name: str, spec: Table, old: Schedule | None) -> int:
        head = decode("TaskHead", spec["head"])
        if sum(bool(spec[field]) for field in ("cron", "every_ms", "at_ms")) != 1 or 0 < spec["every_ms"] < 1000:
            raise error_of("InvalidInput", "a schedule needs exactly one of cron, every_ms (at least 1000) and at_ms")
        if any(head[field] for field in ("key", "key_window_ms", "parent", "group", "after", "after_group")):
            raise error_of("InvalidInput", "the tasks of a schedule cannot have a key, parent, group or after")
        if spec["cron"]:
            cron_matcher(spec["cron"])
        if old and all(old.spec[field] == spec[field] for field in DEFINITION):
            return 0
        if old and verb == "ScheduleAdd":
            raise error_of("Exists", f'schedule "{name}" already exists with other settings; use schedule set to change it')
        if old:
            self.remove(name)
        self.all[name] = new = Schedule({**spec, "name": name, "paused": bool(old and old.spec["paused"])})
        self.plan(new, time.time())
        return 1

    def remove(self, name: str) -> None:
        if timer := self.all.pop(name).timer:
            timer.cancel()

    def close(self) -> None:
        for name in list(self.all):
            self.remove(name)

    def plan(self, schedule: Schedule, after: float) -> None:
        """A cron line is checked once a minute."""
        spec = schedule.spec
        at = (after // 60 + 1) * 60 if spec["cron"] else spec["at_ms"] / 1000 or after + spec["every_ms"] / 1000
        schedule.timer = background().call_later(at - time.time(), self.due, schedule, at)

    def due(self, schedule: Schedule, at: float) -> None:
        spec, busy = schedule.spec, schedule.last if schedule.last and not schedule.last.outcome else None
        if not spec["at_ms"]:
            self.plan(schedule, max(at, time.time() - 10))
        offsets = [0, *(offset for start, offset, *_ in spec["zone"] or () if start <= at)]
        local = datetime.datetime.fromtimestamp(at + offsets[-1], datetime.timezone.utc)
        if spec["paused"] or (spec["cron"] and not cron_matcher(spec["cron"])(local)):
            return
        if busy and spec["overlap"] == SKIP:
            spec["skipped_total"] += 1
            return
        if busy and spec["overlap"] == REPLACE:
            self.cancel(busy)
        self.fire(schedule)

    def fire(self, schedule: Schedule) -> None:
        schedule.last = self.submit(schedule.spec["head"], schedule.spec["payload"])
        schedule.spec.update(last_task=schedule.last.id, fired_total=schedule.spec["fired_total"] + 1)
