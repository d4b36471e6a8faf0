"""Finds the outcome of a task that must not run twice, and that was delivered again. Everything here runs on the client's loop.

A redelivery does not prove that the first worker has died: it may only have been cut off for too long. Only the new lease can end the task,
so the first worker publishes what it knows, and the worker with the new lease waits for that.

1. While the task runs, the first worker publishes its run's name every BEAT_S.
2. It publishes the outcome as a retained event, because it may have exited when the task is delivered again.
3. The first worker counts as lost only after it has been silent for as long as the broker would have waited for it."""

from __future__ import annotations

import asyncio
import contextlib
import math
from collections.abc import Callable, Coroutine
from typing import Any, NamedTuple

from .._net._link import Part, log
from .._net._wire import Table
from ..client import Client
from ..errors import Error, InvalidInput, NotFound, Permission

EVENT = "celery.lost-lease"
BEAT_S = 1
ANSWER_S = 3  # a connected worker is heard within this time
POLL_S = 0.1
DONE, FAILED, LOST, RETRIED = "done", "failed", "lost", "retried"


class Run(NamedTuple):
    """One execution of a task. `marks` is the number of marks that the task has while it lasts."""
    task: int
    marks: int

    def name(self) -> str:
        return f"{self.task}/{self.marks}"


class LostLeases(Part):
    def __init__(self, client: Client) -> None:
        super().__init__(client._link)
        self.client = client
        self.jobs: set[asyncio.Task[None]] = set()
        self.running: set[Run] = set()  # here, without a lease
        self.unpublished: set[Run] = set()  # they have ended here
        self.deadlines: dict[str, float] = {}  # the runs of other workers, and when each counts as lost
        self.outcomes: dict[str, str] = {}
        self.beater: asyncio.Task[None] | None = None
        self.listener: asyncio.Task[None] | None = None
        self.epoch, self.restarted_at = 0, -math.inf

    def spawn(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        self.jobs.add(job := self.link.loop.create_task(work))
        job.add_done_callback(self.jobs.discard)
        return job

    def close(self) -> None:
        for job in self.jobs:
            job.cancel()

    def up(self, moved: bool) -> None:
        if self.epoch not in (0, self.link.welcome["epoch"]):
            self.restarted_at = self.link.loop.time()
        self.epoch = self.link.welcome["epoch"]

        if moved:  # the ids now mean other tasks
            self.running.clear()
            self.unpublished.clear()
        if self.listener:  # a new subscription reads the outcomes that were retained meanwhile
            self.listener.cancel()

    async def show(self, task: int) -> Table:
        """Empty if this principal may not see the task."""
        with contextlib.suppress(Permission, NotFound):
            return dict((await self.client.request("task show", tasks=[task]))["tasks"][0])
        return {}

    # ---- the worker that has lost the lease

    def goes_on(self, run: Run) -> None:
        self.running.add(run)
        if not self.beater or self.beater.done():
            self.beater = self.spawn(self.beat())

    async def beat(self) -> None:
        while self.running and not self.link.over:
            with contextlib.suppress(Error):
                await self.client.publish(EVENT, " ".join(run.name() for run in self.running))
            await asyncio.sleep(BEAT_S)

    def ended(self, run: Run, outcome: str) -> None:
        self.unpublished.add(run)
        self.spawn(self.publish_outcome(run, outcome))

    async def publish_outcome(self, run: Run, outcome: str) -> None:
        """The event has no error text, because the rules on a task's name do not cover it."""
        while run in self.unpublished and not self.link.over:
            try:
                await self.client.publish(EVENT, outcome, key=run.name(), retain=True)
                if (await self.show(run.task)).get("settled_ms"):  # too late, so no worker will remove it
                    await self.remove_outcome(run)
                break
            except Permission as error:
                log.warning("cannot publish the outcome of task %d, whose lease was lost: %s", run.task, error)
                break
            except Error:
                await asyncio.sleep(BEAT_S)
        self.unpublished.discard(run)

    def settled(self, run: Run) -> None:
        """This session has reported the outcome, so the event is no longer needed."""
        self.unpublished.discard(run)
        self.spawn(self.remove_outcome(run))

    async def remove_outcome(self, run: Run) -> None:
        self.link.flush()  # the report goes first
        with contextlib.suppress(Error):
            await self.client.publish(EVENT, key=run.name(), retain=True)

    # ---- the worker that has the new lease

    async def listen(self) -> None:
        with contextlib.suppress(Error), await self.client.subscribe(EVENT, retained=True, overflow="drop-oldest") as events:
            async for event in events:
                text = event.payload.decode(errors="replace")
                if event.key and text in (DONE, FAILED):
                    self.outcomes[event.key] = text
                for name in self.deadlines.keys() & text.split():
                    self.extend(name)
        await asyncio.sleep(BEAT_S)  # before the next subscription

    def extend(self, name: str) -> None:
        self.deadlines[name] = self.link.loop.time() + self.grace() + ANSWER_S

    async def judge(self, run: Run, attempt: int) -> tuple[float, str]:
        """From the broker's record: how long to wait for a first sign of the run, and what silence means."""
        info: Table = {}
        with contextlib.suppress(Error):
            info = await self.show(run.task)
        last = (info.get("attempts") or [{}])[-1]

        # A retry by an operator resets the count of failures. A failure that a worker has reported leaves no open mark behind.
        ended_by_broker = bool(last) and last["code"] != InvalidInput.code
        verdict = RETRIED if ended_by_broker and not info["failed"] else LOST

        just_restarted = self.link.loop.time() < self.restarted_at + self.grace()
        broker_has_waited = ended_by_broker and last["attempt"] == attempt - 1 and not just_restarted
        return (0 if broker_has_waited else self.grace()), verdict

    def grace(self) -> float:
        return float(self.link.welcome["grace_ms"]) / 1000

    async def await_outcome(self, run: Run, attempt: int, is_wanted: Callable[[], bool], can_hear: Callable[[], bool]) -> str:
        """DONE or FAILED if the first worker says so. Otherwise LOST, or RETRIED if an operator has asked for another run."""
        patience, verdict = await self.judge(run, attempt)
        name, turn = run.name(), self.link.loop.time()
        self.deadlines[name] = turn + patience + ANSWER_S
        try:
            while name not in self.outcomes and is_wanted():
                if not self.listener or self.listener.done():
                    self.listener = self.spawn(self.listen())

                # Silence proves nothing while this process is disconnected or paused.
                turn, previous = self.link.loop.time(), turn
                if not can_hear() or turn > previous + BEAT_S:
                    self.extend(name)
                if turn > self.deadlines.setdefault(name, turn + ANSWER_S):
                    break
                await asyncio.sleep(POLL_S)
            return self.outcomes.get(name, verdict)
        finally:
            self.deadlines.pop(name, None)
            if not self.deadlines and self.listener:
                self.listener.cancel()
                self.outcomes.clear()
