"""Decides when workers have nothing left to do. docs/adr/0102-until-empty.md has the rule, which all libraries share."""

from __future__ import annotations

import asyncio
from collections.abc import Collection
from typing import TYPE_CHECKING

from .._net._link import log
from .._net._wire import ENUMS
from ..errors import Error, Timeout, because, error_of

if TYPE_CHECKING:
    from ._work import Worker

TICK = 0.25  # seconds. Time is counted in ticks, so that a suspended process does not pass for a quiet broker
QUIET = 1.0
QUIET_MAX = 30.0  # far longer than the broker holds tasks back after a failover


class TasksRemain(Error):
    """The workers have given up on tasks that the broker counts but does not deliver to them."""

    code = ENUMS["ErrorCode"]["WrongState"]


def _activity(workers: Collection[Worker]) -> list[tuple[object, int]] | None:
    """Stays equal for as long as the workers are idle on one connection. None if they are not idle."""
    if any(worker.jobs or worker.reports.kept or not worker.registrations.accepted for worker in workers):
        return None
    return [(worker.link.connection, sum(entry.received for entry in worker.registrations.entries.values())) for worker in workers]


def _waits_for_broker(worker: Worker) -> bool:
    return not worker.registrations.accepted and all(job.is_waiting or job.has_returned for job in worker.jobs.values())


async def _count_startable(workers: Collection[Worker]) -> tuple[int, set[str]]:
    """Also returns the broker's accounts of ready tasks that cannot start."""
    startable = 0
    leftovers = set()
    for worker in workers:
        questions = {(entry.declared["service"], entry.declared["params"]) for entry in worker.registrations.entries.values()}
        for queue, params in questions:
            request = {"name": queue, "has_payload": True, "payload": params.encode()}
            demand = await worker.link.request("QueueDemand", request, worker.link.timeout)
            startable += demand["count"] - demand["asked"]
            if demand["text"]:
                leftovers.add(demand["text"])
    return startable, leftovers


async def wait_until_empty(workers: Collection[Worker]) -> None:
    """Call it on the loop of the connections. Raises TasksRemain, or the error that keeps it from counting the tasks."""
    last = None
    quiet = 0.0
    unreachable = dict.fromkeys(workers, 0.0)

    while True:
        await asyncio.sleep(TICK)

        for worker in workers:
            unreachable[worker] = unreachable[worker] + TICK if _waits_for_broker(worker) else 0.0
            if unreachable[worker] > worker.link.timeout:
                cause = "the broker has not accepted the worker" if worker.link.connection else worker.link.trouble
                raise Timeout(f"cannot tell whether the queues are empty: {cause}")

        activity = _activity(workers)
        if activity is None or activity != last:
            last = activity
            quiet = 0.0
            continue

        quiet += TICK
        if quiet % QUIET:
            continue

        try:
            startable, leftovers = await _count_startable(workers)
        except Error as error:
            if _activity(workers) != last:
                continue
            unknown = error_of(error.code, f"cannot tell whether the queues are empty: {error.text}")
            raise because(unknown, error.reason, error.subject) from None

        if _activity(workers) != last:
            continue
        if startable == 0:
            for text in sorted(leftovers):
                log.warning("%s", text)
            return
        if quiet >= QUIET_MAX:
            raise TasksRemain(f"tasks remain, but the worker has got none for {quiet:g} s: "
                              "a rate limit or a pause holds them, or they are of types that this worker does not serve")
