"""mock://: tasks that come after other tasks, and groups with a callback. Sections 5.6 and 5.7 of docs/protocol.md."""

from __future__ import annotations

import collections
import dataclasses
import functools
from collections.abc import Callable
from typing import TYPE_CHECKING

from .._loop import background
from .._net._wire import ENUMS, NAMES, Table
from ..errors import error_of

if TYPE_CHECKING:
    from ._broker import Task

AFTER_MAX = 1024


@dataclasses.dataclass
class Wait:
    task: Task
    start: Callable[[], object]
    open: int


@dataclasses.dataclass
class Group:
    members: list[Task] = dataclasses.field(default_factory=list)
    size: int = 0
    callback: Wait | None = None


class Flows:
    def __init__(self, tasks: dict[int, Task]) -> None:
        self.tasks = tasks
        self.groups: dict[str, Group] = collections.defaultdict(Group)

    def admit(self, head: Table) -> None:
        """Raises the error with which a broker refuses such a task."""
        after, own, awaited = head["after"] or (), self.groups.get(head["group"]), self.groups.get(head["after_group"])
        if len(after) > AFTER_MAX or "/" in head["group"] + head["after_group"] or (head["after_group"] and head["order_key"]):
            raise error_of("InvalidInput", f"a task can wait for at most {AFTER_MAX} tasks, a group name cannot contain '/', "
                                           "and after_group cannot be combined with order_key")
        if unknown := [task for task in after if task not in self.tasks]:
            raise error_of("NotFound", f"cannot wait for task {unknown[0]}: it was not found")
        if own and own.callback and (len(own.members) >= own.size or own.callback.task.outcome):
            raise error_of("WrongState", f"group {head['group']} already has all its members, or has ended")
        if own and own.callback and (after or head["after_group"] or head["order_key"]):
            raise error_of("InvalidInput", f"group {head['group']} already has a callback, so new members cannot wait for other tasks")
        if head["after_group"] and not awaited and not head["group_size"]:
            raise error_of("NotFound", f"group {head['after_group']} not found")
        if awaited and awaited.callback:
            raise error_of("Exists", f"group {head['after_group']} already has a callback, task {awaited.callback.task.id}")
        if awaited and 0 < head["group_size"] < len(awaited.members):
            raise error_of("InvalidInput", f"group {head['after_group']} already has {len(awaited.members)} members, more than group_size")

    def add(self, task: Task, start: Callable[[], object]) -> None:
        """Calls `start` when the task waits for no other any more."""
        head, earlier = task.head, [self.tasks[number] for number in task.head["after"] or ()]
        wait = Wait(task, start, len(earlier))
        if head["after_group"]:
            group = self.groups[head["after_group"]]
            group.size, group.callback = head["group_size"] or len(group.members), wait
            wait.open += group.size
            earlier += group.members
        if head["group"]:
            (group := self.groups[head["group"]]).members.append(task)
            if group.callback:
                self.follow(task, group.callback)
        for before in earlier:
            self.follow(before, wait)
        if not wait.open:
            start()

    def follow(self, before: Task, wait: Wait) -> None:
        tell = functools.partial(background().call_soon, self.ended, before, wait)  # a long chain of failures must not recurse
        tell() if before.outcome else before.at_end.append(tell)

    def ended(self, before: Task, wait: Wait) -> None:
        if wait.task.outcome or not before.outcome:
            return
        wait.open -= 1
        if (state := NAMES["TaskState"][before.outcome[2]].lower()) != "done" and not wait.task.head["on_failure"]:
            text = f"it comes after task {before.id}, which is {state}"
            wait.task.end((0, ENUMS["ErrorCode"]["Dependency"], ENUMS["TaskState"]["Cancelled"], text.encode()))
        elif not wait.open:
            wait.start()
