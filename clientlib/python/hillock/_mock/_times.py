"""The time limits, expiry and ordering keys of mock://, and the queue settings that give them defaults."""

from __future__ import annotations

import asyncio
import collections
from collections.abc import Callable
from typing import TYPE_CHECKING

from .._loop import background
from .._net._wire import DEFAULTS, ENUMS, Table
from .._queue_defaults import QUEUE_DEFAULTS
from ..errors import error_of
from ._limits import SETTINGS as LIMITS

if TYPE_CHECKING:
    from ._broker import Broker, Task

CODES, STATES = ENUMS["ErrorCode"], ENUMS["TaskState"]
SETTINGS = ("expires_ms", "heartbeat_ms", "retention_ms", "redelivery")
PARENTS_MAX = 16  # whose limits a broker looks at


class Times:
    def __init__(self, broker: Broker) -> None:
        self.broker = broker
        self.queues: dict[str, Table] = {}
        self.timers: dict[tuple[int, str], asyncio.TimerHandle] = {}
        self.lines: dict[tuple[str, str], collections.deque[Task]] = {}  # by queue and ordering key
        self.held: set[int] = set()  # tasks that are ready, but not first in their line

    def settings(self, queue: str) -> Table:
        if queue not in self.queues and not any(task.scopes[0][0] == queue for task in self.broker.tasks.values()):
            raise error_of("NotFound", f'queue "{queue}" not found')
        return self.queues.setdefault(queue, {name: QUEUE_DEFAULTS[name] for name in (*SETTINGS, *LIMITS)})

    def request(self, verb: str, m: Table) -> Table:
        """Answers QueueShow, QueueCreate and QueueSet."""
        if verb == "QueueCreate":
            self.queues.setdefault(m["name"], {name: QUEUE_DEFAULTS[name] for name in (*SETTINGS, *LIMITS)})
        settings = self.settings(m["name"])
        given = {name: value for name, value in (m["settings"] or DEFAULTS["QueueSettings"]).items() if value != -1}
        if lacking := sorted(given.keys() - settings.keys()):
            raise error_of("Unsupported", f"mock:// does not have the queue setting {lacking[0]}: test that against hillockd")
        for rate in ("rate", "key_rate"):
            if not 1000 <= given.get(f"{rate}_period_ms", 1000) <= 86_400_000:
                raise error_of("InvalidInput", f"the period of {rate} must be from 1 second to 1 day")
            if given.get(rate) == 0:
                given.update({name: QUEUE_DEFAULTS[name] for name in (f"{rate}_period_ms", f"{rate}_burst")})
        settings.update(given)
        return {"queues": [{"name": m["name"], "settings": settings}]}

    def set(self, task: Task, name: str, after_ms: int, action: Callable[[], object] = lambda: None) -> None:
        """Replaces one of the task's timers. 0 only cancels it."""
        if old := self.timers.pop((task.id, name), None):
            old.cancel()
        if after_ms:
            self.timers[task.id, name] = background().call_later(after_ms / 1000, action)

    def add(self, task: Task) -> None:
        head, queue = task.head, task.head["queue"] or task.head["type"]
        head = task.head = {**head, **{name: value for name, value in self.queues.get(queue, {}).items()
                                       if name in SETTINGS and not head[name]}}
        self.set(task, "expires", head["expires_ms"], lambda: self.expire(task, "Expired"))
        self.set(task, "close", head["close_ms"], lambda: self.expire(task, "Timeout"))
        if head["order_key"]:
            self.lines.setdefault((queue, head["order_key"]), collections.deque()).append(task)
        task.at_end.append(lambda: self.ended(task, queue))

    def fixed_left_ms(self, task: Task) -> int:
        """Until the task's total timeout or a limit of an open parent, or 0 if there is none."""
        family = [task]
        while len(family) <= PARENTS_MAX and (parent := family[-1].parent) and not parent.outcome:
            family.append(parent)

        limits = [(task.id, "close"), *((parent.id, name) for parent in family[1:] for name in ("close", "execution", "heartbeat"))]
        ends = [self.timers[limit].when() for limit in limits if limit in self.timers]
        return max(int((min(ends) - background().time()) * 1000), 1) if ends else 0

    def holds(self, task: Task) -> bool:
        """True if a task that is ready must wait for an earlier one with its ordering key."""
        line = self.lines.get((task.head["queue"] or task.head["type"], task.head["order_key"]))
        if line and line[0] is not task:
            self.held.add(task.id)
        return task.id in self.held

    def ended(self, task: Task, queue: str) -> None:
        for name in ("expires", "close", "execution", "heartbeat", "wake"):
            self.set(task, name, 0)
        line = self.lines.get((queue, task.head["order_key"]))
        while line and line[0].outcome:
            line.popleft()
        if line and line[0].id in self.held:
            self.held.remove(line[0].id)
            self.broker.ready(line[0])

    def reported(self, task: Task, verb: str, delay_ms: int) -> None:
        if verb == "Start":
            self.set(task, "expires", 0)
        for name in ("execution", "heartbeat"):
            if not (limit := task.head[name + "_ms"]):
                continue
            if verb in ("Fail", "Release", "Cancelled"):
                self.set(task, name, 0)
            elif verb in ("Start", "Extend") or name == "heartbeat":
                text = (f"the attempt exceeded its timeout of {limit} ms" if name == "execution"
                        else f"the worker sent no heartbeat for the task within {limit} ms")
                self.limit(task, name, delay_ms if verb == "Extend" else limit, text, task.attempt)

    def limit(self, task: Task, name: str, after_ms: int, text: str, attempt: int) -> None:
        def overrun() -> None:
            if (holder := task.holder) and task.attempt == attempt:
                self.revoke(task)
                holder.on_report({"items": [(task.id, attempt, 1, 0, 0, 0, ENUMS["ReportVerb"]["Fail"], 0, CODES["Timeout"])],
                                  "causes": [], "parts": [text.encode()]})
        self.set(task, name, after_ms, overrun)

    def revoke(self, task: Task) -> None:
        if task.holder:
            task.holder.send("Signals", items=[(task.id, task.attempt, 1, ENUMS["Signal"]["LeaseLost"], CODES["Timeout"], 0)])

    def expire(self, task: Task, code: str) -> None:
        self.revoke(task)
        task.end((0, CODES[code], STATES["Expired"], b""))
