"""mock://: the concurrency limits, rate limits and pauses of queues and flow keys.

1. Concurrency is counted from the leases.
2. A task whose key is held is parked. When the key may go on, the first of its parked tasks returns to its lane."""

from __future__ import annotations

import asyncio
import collections
import heapq
from typing import TYPE_CHECKING

from .._loop import background
from .._net._wire import Table, decode, encode
from .._queue_defaults import QUEUE_DEFAULTS
from ..errors import error_of

if TYPE_CHECKING:
    from ._broker import Broker, Task

RATE = ("rate", "rate_period_ms", "rate_burst")
SETTINGS = tuple(prefix + name for prefix in ("", "key_") for name in ("concurrency", *RATE))
PAUSE_MAX_MS = 86_400_000
Scope = tuple[str, str]  # a queue and a flow key; with an empty key, the queue as a whole


class Limits:
    def __init__(self, broker: Broker) -> None:
        self.broker = broker
        self.exceptions: dict[str, dict[str, Table]] = collections.defaultdict(dict)  # by queue and pattern
        self.leased: dict[Scope, dict[int, Task]] = collections.defaultdict(dict)
        self.spent: dict[Scope, tuple[float, float]] = {}  # the units that a bucket lacked, and when
        self.paused: dict[Scope, float] = {}
        self.parked: dict[Scope, dict[str, list[tuple[int, int]]]] = {}  # a heap for each requirement
        self.timers: dict[Scope, asyncio.TimerHandle] = {}

    def request(self, verb: str, m: Table) -> Table:
        """Answers QueueLimit and QueueLimits."""
        exceptions = self.exceptions[m["name"]]
        if verb == "QueueLimits":
            if m["limit"] or m["flow_key"]:
                raise error_of("Unsupported", "mock:// does not list the state of flow keys; test that against hillockd")
            return {"specs": [{"bytes": encode("FlowLimit", limit)} for limit in exceptions.values()]}
        if (limit := decode("FlowLimit", m["spec"]))["weight"] != -1:
            raise error_of("Unsupported", "mock:// does not have fairness or weights; test that against hillockd")
        if not limit["pattern"] or "*" in limit["pattern"][:-1]:
            raise error_of("InvalidInput", f"invalid pattern {limit['pattern']!r}: expected a flow key, or a prefix and *")
        if limit["concurrency"] != -1 or limit["rate"] != -1:
            exceptions[limit["pattern"]] = limit
        elif not exceptions.pop(limit["pattern"], None):
            raise error_of("NotFound", f"queue \"{m['name']}\" has no limit for the pattern {limit['pattern']}")
        return {}

    def of(self, scope: Scope) -> Table:
        queue, key = scope
        settings = self.broker.times.queues.get(queue, QUEUE_DEFAULTS)
        limit = {name: settings["key_" * bool(key) + name] for name in ("concurrency", *RATE)}
        exceptions = self.exceptions.get(queue) if key else None
        for pattern in [*(key[:size] + "*" for size in range(len(key) + 1)), key] if exceptions else ():
            if exceptions and (found := exceptions.get(pattern)):
                limit.update({"concurrency": found["concurrency"]} if found["concurrency"] >= 0 else {})
                if found["rate"] >= 0:
                    limit.update(rate=found["rate"], rate_period_ms=max(found["rate_period_ms"], 1000), rate_burst=found["rate_burst"])
        return limit

    def lacking(self, scope: Scope, limit: Table) -> float:
        units, at = self.spent.get(scope, (0, 0))
        return float(max(units - (background().time() - at) * limit["rate"] * 1000 / limit["rate_period_ms"], 0))

    def holds(self, scope: Scope, task: Task, lent: int = 0) -> bool:
        """True if the task must wait. `lent`: the slots of parents that wait for a child."""
        limit, now = self.of(scope), background().time()
        wait = self.paused.get(scope, 0) - now
        if limit["rate"]:
            burst = limit["rate_burst"] if limit["rate_burst"] > 0 else limit["rate"]
            short = self.lacking(scope, limit) + min(task.head["cost"] or 1, burst) - burst
            wait = max(wait, short * limit["rate_period_ms"] / 1000 / limit["rate"])
        if wait > 0 and (scope not in self.timers or self.timers[scope].when() > now + wait):
            if earlier := self.timers.get(scope):
                earlier.cancel()
            self.timers[scope] = background().call_later(wait, self.timed_out, scope)
        return wait > 0 or 0 < limit["concurrency"] <= len(self.leased.get(scope, ())) - lent

    def limit_concurrency(self, task: Task) -> bool:
        return any(self.of(scope)["concurrency"] for scope in task.scopes)

    def admits_child(self, task: Task, waiting_parents: list[Task]) -> bool:
        return not any(self.holds(scope, task, sum(parent.id in self.leased[scope] for parent in waiting_parents)) for scope in task.scopes)

    def lease(self, task: Task) -> None:
        for scope in task.scopes:
            self.leased[scope][task.id] = task
            if (limit := self.of(scope))["rate"]:
                self.spent[scope] = self.lacking(scope, limit) + (task.head["cost"] or 1), background().time()

    def sweep(self) -> None:
        """Forgets the leases that have ended."""
        for scope, tasks in list(self.leased.items()):
            if ended := [task for task in tasks.values() if not task.holder]:
                for task in ended:
                    del tasks[task.id]
                self.wake(scope)
            if not tasks:
                del self.leased[scope]

    def pause(self, task: Task, delay_ms: int) -> None:
        scope = task.scopes[-1]
        self.paused[scope] = max(self.paused.get(scope, 0), background().time() + min(delay_ms, PAUSE_MAX_MS) / 1000)

    def park(self, task: Task, place: tuple[int, int]) -> None:
        heapq.heappush(self.parked.setdefault(task.scopes[-1], {}).setdefault(task.head["requirements"], []), place)

    def wake(self, scope: Scope) -> None:
        for where, heap in self.parked.get(scope, {}).items():
            if heap:
                heapq.heappush(self.broker.lanes[scope[0], where], heapq.heappop(heap))

    def timed_out(self, scope: Scope) -> None:
        del self.timers[scope]
        self.wake(scope)
        self.broker.deliver_soon()

    def changed(self) -> None:
        for scope in self.parked:
            self.wake(scope)
