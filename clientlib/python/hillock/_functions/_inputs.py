"""How a step of a workflow gets the results of the steps before it.

Such a task has the header `hillock-inputs`. Its payload is one line of JSON, then its other arguments as usual. The line has a task id, or
nested lists of them. The worker fetches those results and passes them, in the same shape, as the first argument.

A rerun with a corrected payload keeps the header. If that payload has no such line, it has all the arguments."""

from __future__ import annotations

import asyncio
import hashlib
import json
import re
from collections.abc import Callable, Iterator, Sequence
from typing import Any, NamedTuple

from .._failure import Failed, Failure
from .._job import Context, job_of
from .._net._wire import ENUMS
from .._tasks import is_id
from .._waits import waiting
from ..client import Client
from ..errors import Closed, Error, InvalidInput, Network, Timeout, error_of
from ._batch import Batch, Item

HEADER = "hillock-inputs"
DEPTH_MAX, AWAITED_MAX, SHOWN_MAX = 32, 16384, 256
IDS_LINE = re.compile(rb"[\[\],\d ]+\n")
Shape = Any  # a leaf, or a list of shapes


class Inputs(NamedTuple):
    results: Shape  # of bytes
    payload: bytes  # the other arguments


def leaves(shape: Shape, depth: int = 0) -> Iterator[Any]:
    if not isinstance(shape, list):
        yield shape
    elif depth == DEPTH_MAX:
        raise ValueError(f"groups are nested more than {DEPTH_MAX} deep")
    else:
        for part in shape:
            yield from leaves(part, depth + 1)


def mapped(shape: Shape, convert: Callable[[Any], Any]) -> Shape:
    return [mapped(part, convert) for part in shape] if isinstance(shape, list) else convert(shape)


def with_inputs(tasks: Shape, payload: bytes) -> bytes:
    return b"%s\n%s" % (json.dumps(tasks, separators=(",", ":")).encode(), payload)


def takes_inputs(job: Context) -> bool:
    return HEADER in job.headers and bool(IDS_LINE.match(job.payload))


async def results_of(client: Client, tasks: Sequence[int], timeout: float | None = None) -> dict[int, bytes]:
    """Waits for all tasks at once, and raises the first failure as soon as it is known."""
    batch, results, tasks = Batch(client, ""), dict[int, bytes](), list(dict.fromkeys(tasks))

    async def collect() -> None:
        async with waiting():
            while len(results) < len(tasks):
                for task in tasks[len(results) + batch.open:len(results) + AWAITED_MAX]:
                    batch.items.add(item := Item(batch, 0, {}))
                    item.confirmed(task)
                for _, task, result in await batch.finished():
                    if isinstance(result, Error):
                        raise result
                    results[task] = result
    try:
        await asyncio.wait_for(collect(), timeout)
    except asyncio.TimeoutError:
        raise Timeout(f"{len(tasks) - len(results)} of {len(tasks)} tasks have not finished after {timeout} s") from None
    finally:
        batch.close()
    return results


def group_prefix(principal: str) -> str:
    """The prefix of a principal's workflow groups. Anyone can wait for a group, but only a task's submitter can put it into one."""
    return f"workflow-{hashlib.sha256(principal.encode()).hexdigest()[:32]}-"


async def _check_submitter(client: Client, tasks: list[int], job: Context) -> None:
    """The worker reads with its own rights, so it must not hand one principal the results of another.

    The broker forgets a task's submitter with its log record. Then the task must be in the job's `after` list, for which the broker has
    checked the submitter's right to see it, or in one of the submitter's own groups."""
    after, prefix = set(job_of(job).after or ()), group_prefix(job.principal)
    for at in range(0, len(tasks), SHOWN_MAX):
        for reply in await asyncio.gather(*(client.request("task show", tasks=[task]) for task in tasks[at:at + SHOWN_MAX])):
            if (info := reply["tasks"][0])["type"] and info["principal"] != job.principal:
                raise error_of("Permission", f"task {info['task']} was submitted by another principal")
            if not info["type"] and info["task"] not in after and not info["group"].startswith(prefix):
                raise error_of("Permission", f"the submitter of task {info['task']} is no longer known, and this step does not follow it")


async def fetch(client: Client, job: Context) -> Inputs:
    line, _, payload = job.payload.partition(b"\n")
    try:
        tasks = list(leaves(shape := json.loads(line)))
    except (ValueError, RecursionError):
        tasks = [None]
    if not all(type(task) is int and is_id(task) for task in tasks):
        raise InvalidInput(f"{job.type}: the header {HEADER} needs a payload that begins with a line of task ids, got {line[:40]!r}")
    try:
        await client._link.ready(client._link.timeout)
        if job.principal != client._link.welcome.get("principal", ""):
            await _check_submitter(client, tasks, job)
        return Inputs(mapped(shape, (await results_of(client, tasks)).__getitem__), payload)
    except Error as error:
        passing = isinstance(error, (Closed, Network, Timeout)) and not error.state
        code = ENUMS["ErrorCode"]["Transient" if passing else "Dependency"]
        raise Failed(Failure(code, f"{job.type} cannot read the result of an earlier step: {error}"[:2000], deliberate=True)) from None
