"""Asking for the state of a task without waiting for it to end. Like a result, this needs the permission "see"."""

from __future__ import annotations

import contextlib

from .._net._link import Link
from .._net._wire import NAMES
from .._tasks import is_id
from ..errors import Error, NotFound

OPEN = ("scheduled", "ready", "leased", "started")
BRIEF = 0.05  # seconds; a timeout below this may be over before the broker can answer
ANSWER = 2.0  # seconds that the broker gets to say whether such a task has ended


async def _show(link: Link, task: int, timeout: float) -> tuple[str, int]:
    """The state of a task, and the task that has replaced it or 0."""
    if not is_id(task):
        raise NotFound(f"{task!r} is not a task id")
    try:
        reply = await link.request("TaskShow", {"tasks": [task]}, timeout)
    except NotFound:
        raise NotFound(f"task {task} not found: it never existed, is no longer kept, or was lost in a restore") from None
    return NAMES["TaskState"].get((info := reply["tasks"][0])["state"], "Failed").lower(), info["replaced_by"]


async def state_of(link: Link, task: int, timeout: float) -> str:
    return (await _show(link, task, timeout))[0]


async def has_outcome(link: Link, task: int, timeout: float) -> bool:
    """Whether a wait for the task would end at once. Such a wait follows a replaced task to its last replacement."""
    until, (state, replacement) = link.loop.time() + timeout, await _show(link, task, timeout)
    with contextlib.suppress(NotFound):  # the replacement has ended, and is no longer kept
        while replacement:
            state, replacement = await _show(link, replacement, max(until - link.loop.time(), 0))
    return state not in OPEN


async def time_for_result(link: Link, task: int, timeout: float | None) -> float | None:
    """A brief timeout means "do not wait for the task". If the task has ended, its outcome gets the client's timeout to arrive."""
    if timeout is None or timeout >= BRIEF:
        return timeout
    try:
        return link.timeout if await has_outcome(link, task, min(ANSWER, link.timeout)) else timeout
    except Error as error:
        if error.name in ("NOT_FOUND", "PERMISSION"):
            raise
        return timeout
