"""Finds out whether a handler has a branch that is at work outside of steps, and could therefore still reach one.

1. The branches are the asyncio tasks that the handler has started, and the threads that have taken a step.
2. Each loop judges its own tasks; see _asyncio_tasks.py.
3. Nothing looks into another thread. A branch that comes too late for a suspension gets a replay; see _late.py."""

from __future__ import annotations

import asyncio
import contextlib
import threading
from collections.abc import Iterator
from typing import TYPE_CHECKING

from .._loop import Loop, hop, running_loop
from .._tracking import start_tracking
from .._tracking._tasks import CURRENT, Tracked, current_tracked, notes_of
from .._tracking._threads import Pool, Work, running_work, shows_its_end
from .._waits import RUNNING
from ._asyncio_tasks import BUSY, UNSEEN, UNTRACKED, Finding, InSteps, Lender, Survey, hides_tasks
from ._libraries import packages_of_caller

if TYPE_CHECKING:
    from .._job import Job

ANSWER_WITHIN = 1.0  # seconds after which a loop that has not answered counts as busy; it may also have ended meanwhile


def running_branch() -> object:
    """The asyncio task or the thread of the caller. A thread of an executor runs many branches, so there it is its work."""
    if running_loop():
        return asyncio.current_task()
    return running_work() or threading.current_thread()


def _has_ended(branch: Work | threading.Thread) -> bool:
    return branch.has_ended if isinstance(branch, Work) else not branch.is_alive()


class Branches:
    def __init__(self, job: Job) -> None:
        self.job = job
        self.notes = notes_of(job)
        self.packages = packages_of_caller()
        self.holds: set[object] = set()  # one for each `Steps.hold` that has not ended

        # Where steps were taken.
        self.step_loops: set[Loop] = set()
        self.untracked_loops: set[Loop] = set()  # by a task of the job that has no notes, so there may be more of those
        self.pools: set[Pool] = set()
        self.lenders: dict[object, Lender] = {}  # by a thread with the job's context variables: the task that has passed them on
        self.has_threads = False  # in a thread without those, which no task is known to await
        self.threads: set[Work | threading.Thread] = set()  # those of them that have not ended

        self.has_judged_all = True  # in the last examination

    def enter(self) -> object:
        """Notes that the caller takes a step, and returns its branch."""
        if loop := running_loop():
            self.step_loops.add(loop)
            task = asyncio.current_task()
            if RUNNING.get() is self.job and loop not in self.untracked_loops and not self.tracked(task):
                loop.call_soon(self.check_tracked, loop, task)  # the handler's own task is tracked only from its first wait
            return task

        thread = threading.current_thread()
        work = running_work()
        if work:
            self.pools.add(work.pool)

        branch = work or thread
        if RUNNING.get() is self.job:
            self.lenders[branch] = CURRENT.get()
        else:
            self.has_threads = True
            if work or shows_its_end(thread):
                self.threads.add(branch)
        return branch

    def tracked(self, task: object) -> Tracked | None:
        current = current_tracked()
        if current is not None and current.task is task:
            return current if current.notes is self.notes else None
        return next((one for one in self.notes.unfinished() if one.task is task), None)

    def check_tracked(self, loop: Loop, task: object) -> None:
        if not self.tracked(task):
            self.untracked_loops.add(loop)
            start_tracking()  # the handler may have imported another kind of loop

    def has_judged_caller(self) -> bool:
        """True if the last examination would have noticed that the caller is on its way to a step."""
        loop = running_loop()
        if loop is None or loop not in self.loops():
            return False

        caller = self.tracked(asyncio.current_task())
        return self.has_judged_all and caller is not None and caller.is_judged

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

    async def examine(self, stepping: set[object], is_final: bool) -> Finding:
        """Returns the busiest branch. `stepping`: those that are in a step. `is_final`: no replay could make up for a missed one."""
        futures = {future for pool in self.pools.copy() for future, work in pool.unfinished.copy().items() if work in stepping}
        in_steps = InSteps(stepping | futures, [self.lenders.get(branch) for branch in stepping], not stepping.isdisjoint(self.threads))
        found = [await self.examine_loop(loop, in_steps, is_final) for loop in self.loops()]
        self.has_judged_all = all(finding.state != UNTRACKED for finding in found)

        self.threads -= {branch for branch in self.threads.copy() if _has_ended(branch)}
        if not self.threads.issubset(stepping):
            found.append(Finding(UNSEEN, "a thread"))
        if self.holds:
            found.append(Finding(BUSY, "a block of step.hold"))

        queued = [task for finding in found for task in finding.queued]
        queued += [work for pool in self.pools.copy() for work in pool.unfinished.copy().values() if not work.has_begun]
        return max(found, key=lambda finding: finding.state, default=Finding())._replace(queued=tuple(queued))

    async def examine_loop(self, loop: Loop, in_steps: InSteps, is_final: bool) -> Finding:
        try:
            return await asyncio.wait_for(hop(loop, self.survey(in_steps, is_final)), ANSWER_WITHIN)
        except (asyncio.TimeoutError, RuntimeError):  # RuntimeError: the loop has been closed
            return Finding(BUSY, "an event loop")

    async def survey(self, in_steps: InSteps, is_final: bool) -> Finding:
        """Runs on the loop whose tasks are examined."""
        loop = asyncio.get_running_loop()
        must_search = is_final or hides_tasks(loop)

        # A join learns that one of its members has ended only in the next turn of the loop.
        findings = []
        for _ in range(2):
            await asyncio.sleep(0)
            survey = Survey(self.job, in_steps, self.packages, loop in self.untracked_loops, must_search)
            findings.append(survey.busiest())
        survey.mark_judged()
        return max(reversed(findings), key=lambda finding: finding.state)
