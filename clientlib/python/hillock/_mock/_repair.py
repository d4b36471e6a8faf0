"""mock://: what an operator does to tasks. It cancels them, retries them, resets them to a step and reruns them."""

from __future__ import annotations

from typing import TYPE_CHECKING

from .._net._wire import DEFAULTS, ENUMS, Table, decode, encode
from ..errors import error_of

if TYPE_CHECKING:
    from ._broker import Broker, Task

RETRIABLE = [ENUMS["TaskState"][name] for name in ("Dead", "Failed", "Cancelled", "Expired", "Lost")]
NOT_COPIED = ("key key_window_ms delay_ms after group after_group group_size parent inherited_parent parent_proof "
              "dedup dedup_key debounce_max_ms topic message").split()


def _task(broker: Broker, number: int) -> Task:
    if number not in broker.tasks:
        raise error_of("NotFound", f"task {number} not found")
    return broker.tasks[number]


def cancel(broker: Broker, m: Table) -> Table:
    for number in m["tasks"]:
        if (root := _task(broker, number)).outcome:
            raise error_of("WrongState", f"task {number} has already ended")

        tree = [root]
        for task in tree if m["tree"] else ():
            tree += [child for child in task.children if child.known_as and not child.head["compensation"]]
        for task in tree:
            if not task.outcome:
                broker.cancel(task)
    return {"count": len(m["tasks"])}


def retry(broker: Broker, m: Table) -> Table:
    for number in m["tasks"]:
        task = _task(broker, number)
        is_handed_back = broker.journals.has_steps(task) and broker.journals.of(task).is_handed_back
        if m["pass_step"] and not is_handed_back and task.reason != "step_unreached":
            raise error_of("WrongState", f"task {number} has not stopped at that step")
        if broker.journals.has_steps(task):
            broker.journals.of(task).passing = task.attempt + 1, m["pass_step"]

        if (m["state"] or is_handed_back) and not task.outcome and broker.journals.has_steps(task):  # a worker wakes it for a late thread
            if broker.journals.of(task).lines is None:
                raise error_of("WrongState", f"task {number} is not suspended")
            broker.journals.wake(task)
            continue

        if not task.outcome or m["state"]:
            raise error_of("Unsupported", "mock:// does not support a retry of a task that has not ended; test that against hillockd")
        if task.outcome[2] not in RETRIABLE or task.replaced_by:
            raise error_of("WrongState", f"task {number} cannot be retried, because it is done or was replaced")
        if m["from_step"] and not broker.journals.has_steps(task):
            raise error_of("WrongState", f"task {number} has no steps")

        was_cancelled = task.outcome[2] == ENUMS["TaskState"]["Cancelled"] or task.reason == "cancelled_after_failure"
        task.outcome, task.failed, task.cancelling, task.reason = None, 0, False, ""
        broker.journals.redrive(task, m["from_step"], m["force"], was_cancelled)
        broker.journals.child_retried(task)
        broker.times.add(task)
        broker.dedup.add(task)
        broker.watch_end(task)
        broker.ready(task)
    return {"count": len(m["tasks"])}


def rerun(broker: Broker, m: Table) -> Table:
    rows = []
    for number in m["tasks"]:
        if not (old := broker.tasks.get(number)) or not old.outcome:
            code, reason = ("WrongState", "has not ended") if old else ("NotFound", "not found")
            rows.append({"task": number, "code": ENUMS["ErrorCode"][code], "reason": f"task {number} {reason}"})
            continue

        head = encode("TaskHead", {name: value for name, value in decode("TaskHead", old.raw_head).items()
                                   if name not in NOT_COPIED and value != DEFAULTS["TaskHead"][name]})
        new = broker.add(head, decode("TaskHead", head), m["payload"] if m["has_payload"] else old.payload)
        if old.parent and old.known_as:
            stands_in = old.outcome[2] != ENUMS["TaskState"]["Done"]  # a success is never withdrawn
            new.parent, new.known_as = old.parent, old.known_as if stands_in else new.id
            old.parent.children.append(new)
            if stands_in:
                broker.journals.child_retried(new)
        rows.append({"task": number, "replaced_by": new.id})
    return {"count": len(rows), "tasks": rows}


VERBS = {"TaskCancel": cancel, "TaskRetry": retry, "TaskRerun": rerun}
