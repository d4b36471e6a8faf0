"""Finds out whether a handler has a branch that is at work outside of steps, and could therefore still reach one.

1. The branches are the asyncio tasks that the handler has started, and the threads that have taken a step.
2. Each loop judges its own tasks; see _asyncio_tasks.py.
3. Nothing looks into another thread. A branch that comes too late for a suspension gets a replay; see _late.py."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import threading
from collections.abc import Iterator
from typing import TYPE_CHECKING

from .._loop import Loop, hop, running_loop
from .._tracking import start_tracking
from .._tracking._tasks import variables_of
from .._tracking._threads import Pool, Work, running_work, shows_its_end
from .._waits import RUNNING
from ._asyncio_tasks import BUSY, UNSEEN, UNTRACKED, Finding, InSteps, Survey
from ._census import tasks_of
from ._libraries import packages_of_caller

if TYPE_CHECKING:
    from .._job import Job

ANSWER_WITHIN = 1.0  # seconds after which a loop that has not answered counts as busy; it may also have ended meanwhile

# The last examination that has covered this task, or the task that has started it since.
JUDGED_BY: contextvars.ContextVar[object] = contextvars.ContextVar("hillock_examination", default=None)

_tracked_kinds: set[type] = set()


def running_branch() -> object:
    """The asyncio task or the thread of the caller. A thread of an executor runs many branches, so there it is its work."""
    if running_loop():
        return asyncio.current_task()
    return running_work() or threading.current_thread()


def _has_ended(branch: Work | threading.Thread) -> bool:
    return branch.has_ended if isinstance(branch, Work) else not branch.is_alive()


def _track_kind_of(loop: Loop) -> None:
    """A handler may import another class of loop after the worker has started."""
    if type(loop) not in _tracked_kinds:
        _tracked_kinds.add(type(loop))
        start_tracking()


class Branches:
    def __init__(self, job: Job) -> None:
        self.job = job
        self.packages = packages_of_caller()
        self.holds: set[object] = set()  # one for each `Steps.hold` that has not ended

        # Where steps were taken.
        self.step_loops: set[Loop] = set()
        self.untracked_loops: set[Loop] = set()  # by a task that does not show its job, so there may be more of those
        self.pools: set[Pool] = set()
        self.has_threads = False  # in a thread without the job's context variables, which no task is known to await
        self.threads: set[Work | threading.Thread] = set()  # those of them that have not ended

        self.examination = object()  # stands for the last one
        self.has_judged_all = True  # in the last examination

    def enter(self) -> object:
        """Notes that the caller takes a step, and returns its branch."""
        if loop := running_loop():
            self.step_loops.add(loop)
            task = asyncio.current_task()
            if task and RUNNING.get() is self.job and variables_of(task) is None:
                self.untracked_loops.add(loop)
            _track_kind_of(loop)
            return task

        thread = threading.current_thread()
        work = running_work()
        if work:
            self.pools.add(work.pool)

        branch = work or thread
        if RUNNING.get() is not self.job:
            self.has_threads = True
            if work or shows_its_end(thread):
                self.threads.add(branch)
        return branch

    def has_judged_caller(self) -> bool:
        """True if the last examination would have noticed that the caller is on its way to a step."""
        loop = running_loop()
        return loop in self.loops() and self.has_judged_all and JUDGED_BY.get() is self.examination

    @contextlib.contextmanager
    def hold(self) -> Iterator[None]:
        self.holds.add(token := object())
        try:
            yield
        finally:
            self.holds.discard(token)

    def loops(self) -> list[Loop]:
        """Those on which steps were taken, and that of the handler."""
        loops = {*self.step_loops.copy(), self.job.running and self.job.running.get_loop()}
        return [loop for loop in loops if loop and loop.is_running()]

    async def examine(self, stepping: set[object]) -> Finding:
        """Returns the busiest branch. `stepping`: those that are in a step."""
        futures = {future for pool in self.pools.copy() for future, work in pool.unfinished.copy().items() if work in stepping}
        in_steps = InSteps(stepping | futures, not stepping.isdisjoint(self.threads))
        self.examination = object()
        found = [await self.examine_loop(loop, in_steps) for loop in self.loops()]
        self.has_judged_all = all(finding.state != UNTRACKED for finding in found)

        self.threads -= {branch for branch in self.threads.copy() if _has_ended(branch)}
        if not self.threads.issubset(stepping):
            found.append(Finding(UNSEEN, "a thread"))
        if self.holds:
            found.append(Finding(BUSY, "a block of step.hold"))

        queued = [task for finding in found for task in finding.queued]
        queued += [work for pool in self.pools.copy() for work in pool.unfinished.copy().values() if not work.has_begun]
        return max(found, key=lambda finding: finding.state, default=Finding())._replace(queued=tuple(queued))

    async def examine_loop(self, loop: Loop, in_steps: InSteps) -> Finding:
        try:
            return await asyncio.wait_for(hop(loop, self.survey(in_steps)), ANSWER_WITHIN)
        except (asyncio.TimeoutError, RuntimeError):  # RuntimeError: the loop has been closed
            return Finding(BUSY, "an event loop")

    async def survey(self, in_steps: InSteps) -> Finding:
        """Runs on the loop whose tasks are examined."""
        misses_tasks = asyncio.get_running_loop() in self.untracked_loops

        # A join learns that one of its members has ended only in the next turn of the loop.
        surveys, findings = [], []
        for _ in range(2):
            surveys.append(Survey(self.job, await tasks_of(self.job), in_steps, self.packages, misses_tasks))
            findings.append(surveys[-1].busiest())

        for task in surveys[-1].covered:
            if (variables := variables_of(task)) is not None:
                variables.run(JUDGED_BY.set, self.examination)

        # Nothing shows that a task is about to run, but by now it has.
        await asyncio.sleep(0)
        if moved := surveys[0].moved_branch():
            findings.append(findings[-1]._replace(state=BUSY, branch=moved.get_name()))
        return max(reversed(findings), key=lambda finding: finding.state)
