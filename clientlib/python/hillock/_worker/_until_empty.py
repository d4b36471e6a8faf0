"""Decides when workers have nothing left to do. docs/adr/0102-until-empty.md has the rule, which all libraries share."""

from __future__ import annotations

import asyncio
from collections.abc import Collection
from typing import TYPE_CHECKING

from .._net._link import log
from ..errors import Error, Timeout

if TYPE_CHECKING:
    from ._work import Worker

TICK = 0.25  # seconds. Time is counted in ticks, so that a suspended process does not pass for a quiet broker
QUIET = 1.0
QUIET_MAX = 30.0  # far longer than the broker holds tasks back after a failover


def _activity(workers: Collection[Worker]) -> list[tuple[object, int]] | None:
    """Stays equal for as long as the workers are idle on one connection. None if they are not idle."""
    if any(worker.jobs or worker.kept or not worker.accepted for worker in workers):
        return None
    return [(worker.link.connection, sum(entry.received for entry in worker.entries.values())) for worker in workers]


def _waits_for_broker(worker: Worker) -> bool:
    return not worker.accepted and all(job.is_waiting or job.has_returned for job in worker.jobs.values())


async def _any_can_start(workers: Collection[Worker]) -> bool:
    for worker in workers:
        questions = {(entry.declared["service"], entry.declared["params"]) for entry in worker.entries.values()}
        for queue, params in questions:
            request = {"name": queue, "has_payload": True, "payload": params.encode()}
            demand = await worker.link.request("QueueDemand", request, worker.link.timeout)
            if demand["count"] > demand["asked"]:
                return True
    return False


async def wait_until_empty(workers: Collection[Worker]) -> None:
    """Call it on the loop of the connections. Raises Timeout if a broker is unreachable for its client's timeout."""
    last = None
    quiet = 0.0
    refusal: Error | None = None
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
            refusal = None
            continue

        # After a refusal, the broker is asked again only at the end, because it may log each one.
        quiet += TICK
        waited_enough = quiet >= QUIET_MAX
        if quiet % QUIET or (refusal and not waited_enough):
            continue

        try:
            is_empty = not await _any_can_start(workers)
            refusal = None
        except Timeout:
            raise
        except Error as error:
            is_empty = False
            refusal = error

        if _activity(workers) != last:
            continue
        if is_empty:
            return
        if waited_enough:
            rest = (f"the broker does not count the waiting ones: {refusal}" if refusal else
                    "those that still wait are held by a limit, or are for other workers")
            log.warning("the worker stops, because it has got no task for %g s; %s", quiet, rest)
            return
