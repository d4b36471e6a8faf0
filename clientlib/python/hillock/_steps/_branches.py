"""Finds out whether a handler has a branch that is at work outside of steps, and could therefore still reach one.

1. The branches are the asyncio tasks that the handler has started, and the threads that have taken a step.
2. Each loop judges its own tasks; see _asyncio_tasks.py.
3. Nothing looks into another thread. A branch or a result that comes too late for a suspension gets a replay; see _late.py.
4. No replay makes up for a step that has escaped a cancellation. So a *wary* examination also looks for what only may become a
   branch: the handler's own thread, the threads that it has started, and the loops on which it has taken no step. It does so only
   once a second thread has taken a step, because an idle helper of a sequential handler would delay every cancellation."""

from __future__ import annotations

import asyncio
import contextlib
import threading
from collections.abc import Collection, Iterable, Iterator
from typing import TYPE_CHECKING

from .._loop import Loop, hop, running_loop
from .._loops._own_loop import ConnectionsLoop
from .._tracking import start_tracking
from .._tracking._tasks import CURRENT, Tracked, current_tracked, notes_of
from .._tracking._thread_joins import join_time_left, joined_by, joins_with_timeout
from .._tracking._threads import Pool, Work, branch_of, running_thread, running_work, shows_its_end, started_by
from .._waits import RUNNING
from ._asyncio_tasks import BUSY, IDLE, UNSEEN, UNSURE, UNTRACKED, Finding, InSteps, Lender, Survey, hides_tasks
from ._libraries import packages_of_caller

if TYPE_CHECKING:
    from .._job import Job

ANSWER_WITHIN = 1.0  # seconds after which a loop that has not answered counts as busy; it may also have ended meanwhile
JOIN_MARGIN = 3.0  # seconds; several times the pause between two examinations


def running_branch() -> object:
    """The asyncio task of the caller, or else its thread or its work in a pool."""
    return asyncio.current_task() if running_loop() else running_thread()


def _has_ended(branch: Work | threading.Thread) -> bool:
    return branch.has_ended if isinstance(branch, Work) else not branch.is_alive()


class Branches:
    def __init__(self, job: Job, link_loop: Loop) -> None:
        if job.predates_tracking:
            start_tracking()

        self.job = job
        self.link_loop = link_loop
        self.notes = notes_of(job)
        self.packages = packages_of_caller()
        self.holds: set[object] = set()  # one for each `Steps.hold` that has not ended

        # Where steps were taken.
        self.step_loops: set[Loop] = set()
        self.untracked_loops: set[Loop] = set()  # by a task of the job that has no notes, so there may be more of those
        self.pools: set[Pool] = set()
        self.lenders: dict[object, Lender] = {}  # by a thread with the job's context variables: the task that has passed them on
        self.has_second_thread = False  # in any thread but the handler's
        self.has_threads = False  # in a thread without the job's context variables, which no task is known to await
        self.threads: set[Work | threading.Thread] = set()  # those of them that have not ended

        # From the last examination.
        self.loop_threads: dict[Loop, object] = {}  # the thread or work that runs each loop, if its branches speak for that one
        self.has_judged_all = True
        self.handler_rests = True  # it waits only for steps, so it cannot end before they do

    def enter(self) -> object:
        """Notes that the caller takes a step, and returns its branch."""
        thread = threading.current_thread()
        if thread is not self.job.thread:
            self.has_second_thread = True

        if loop := running_loop():
            self.step_loops.add(loop)
            task = asyncio.current_task()
            if RUNNING.get() is self.job and loop not in self.untracked_loops and not self.tracked(task):
                loop.call_soon(self.check_tracked, loop, task)  # the handler's own task is tracked only from its first wait
            return task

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

    def is_alone(self) -> bool:
        """True for a plain function that has shown no sign of another branch."""
        return not (self.has_second_thread or self.holds or self.loops() or self.loops_with_tasks() or started_by(self.job))

    def loops(self) -> list[Loop]:
        """Those on which steps were taken, and that of the handler."""
        loops = {*self.step_loops.copy(), self.job.running and self.job.running.get_loop()}
        return [loop for loop in loops if loop and loop.is_running()]

    def loops_with_tasks(self) -> set[Loop]:
        """Those on which the handler has started a task. The loops of connections have only the package's own."""
        loops = {task.get_loop() for one in self.notes.unfinished() if (task := one.task) and not one.is_apart}
        return {loop for loop in loops - {self.link_loop} if loop.is_running() and not isinstance(loop, ConnectionsLoop)}

    async def examine(self, stepping: set[object], is_final: bool, is_wary: bool) -> Finding:
        """Returns the busiest branch. `stepping`: those that are in a step. `is_final`: no replay could make up for a missed one.
        `is_wary`: a missed one would escape a cancellation, so `may_hide_work` must cover threads too."""
        futures = {future for pool in self.pools.copy() for future, work in pool.unfinished.copy().items() if work in stepping}
        in_steps = InSteps(stepping | futures, [self.lenders.get(branch) for branch in stepping], not stepping.isdisjoint(self.threads))
        loops = self.loops()
        by_loop = {loop: await self.examine_loop(loop, in_steps, is_final) for loop in {*loops, *self.loops_with_tasks()}}
        found = [finding for loop, finding in by_loop.items() if loop in loops]
        self.has_judged_all = all(finding.state != UNTRACKED for finding in found)

        handler = self.job.thread and branch_of(self.job.thread)
        idle_loops = {self.loop_threads[loop] for loop, finding in by_loop.items() if finding.state == IDLE}
        self.handler_rests = self.all_rest([handler], stepping | idle_loops, for_good=True)

        may_hide_work = any(finding.may_hide_work for finding in found)
        if is_wary and self.has_second_thread:
            judged = stepping | set(map(self.loop_threads.get, by_loop))
            may_hide_work |= not self.all_rest([handler, *started_by(self.job)], judged, for_good=False)
            may_hide_work |= any(finding.may_hide_work or finding.state > UNSURE for loop, finding in by_loop.items() if loop not in loops)
            may_hide_work &= not self.gives_up_on_step(handler, stepping)

        self.threads -= {branch for branch in self.threads.copy() if _has_ended(branch)}
        if not self.threads.issubset(stepping):
            found.append(Finding(UNSEEN, "a thread"))
        if self.holds:
            found.append(Finding(BUSY, "a block of step.hold"))

        queued = [task for finding in found for task in finding.queued]
        queued += [work for pool in self.pools.copy() for work in pool.unfinished.copy().values() if not work.has_begun]
        return max(found, key=lambda finding: finding.state, default=Finding())._replace(queued=tuple(queued), may_hide_work=may_hide_work)

    def gives_up_on_step(self, handler: object, stepping: set[object]) -> bool:
        """True if a thread joins a step with a timeout that ends soon. It must get the cancellation first, or it would take the step
        for slow, and miss its refund."""
        return any(join_time_left(thread) < JOIN_MARGIN and not stepping.isdisjoint(joined_by(thread))
                   for thread in [handler, *started_by(self.job)])

    def all_rest(self, threads: Iterable[object], resting: Collection[object], for_good: bool) -> bool:
        """True if each of these threads is among `resting`, or only joins others that rest. `for_good`: and does so without a timeout."""
        unjudged, seen = list(threads), set(resting)
        while unjudged:
            if (thread := unjudged.pop()) in seen:
                continue
            seen.add(thread)

            is_behind_steps = isinstance(thread, Work) and not thread.has_begun and thread.pool in self.pools
            joined = [] if for_good and joins_with_timeout(thread) else joined_by(thread)
            if not (joined or is_behind_steps):
                return False
            unjudged += joined
        return True

    async def examine_loop(self, loop: Loop, in_steps: InSteps, is_final: bool) -> Finding:
        with contextlib.suppress(RuntimeError):  # the loop has been closed
            answer = asyncio.ensure_future(hop(loop, self.survey(in_steps, is_final)))
            try:
                await asyncio.wait([answer], timeout=ANSWER_WITHIN)
            finally:
                answer.cancel()

            if answer.done() and not answer.cancelled():  # `asyncio.run` cancels all tasks at its end
                return answer.result()
        return Finding(BUSY, "an event loop")

    async def survey(self, in_steps: InSteps, is_final: bool) -> Finding:
        """Runs on the loop whose tasks are examined."""
        loop = asyncio.get_running_loop()
        must_search = is_final or self.job.predates_tracking or hides_tasks(loop)

        # A join learns that one of its members has ended only in the next turn of the loop.
        findings = []
        for _ in range(2):
            await asyncio.sleep(0)
            survey = Survey(self.job, in_steps, self.packages, loop in self.untracked_loops, must_search)
            findings.append(survey.busiest())
        if loop in self.loops():
            survey.mark_judged()

        # Without a branch, the thread may be waiting for a library's coroutine, as in `asyncio.run(client.get(url))`.
        self.loop_threads[loop] = running_thread() if survey.has_branch else None
        busiest = max(reversed(findings), key=lambda finding: finding.state)

        # A join that began before its wrapper looks like work, and would keep the task in the worker for good.
        return busiest._replace(state=UNTRACKED) if self.job.predates_tracking and busiest.state == BUSY else busiest
