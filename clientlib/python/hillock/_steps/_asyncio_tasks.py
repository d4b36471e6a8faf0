"""Judges the asyncio tasks that a handler has on one loop, from the notes of _tracking. It runs on that loop.

A task is idle if all that it waits for is a step or another branch, because those are judged too. Anything else counts as work."""

from __future__ import annotations

import asyncio
import inspect
import sys
import weakref
from collections.abc import Collection, Iterable
from types import CodeType
from typing import Any, NamedTuple, Optional

from .._job import Job
from .._tracking._tasks import INSIDE, SHOWS_VARIABLES, Tracked, is_older_than_handlers, items_on, notes_of, runs_handler_of, variables_of
from .._tracking._threads import work_of
from .._waits import RUNNING
from ._libraries import is_branch, is_installed, is_started_by_package, serves_steps, waits_in_library

IDLE = 0
UNSURE = 1  # a task waits for a lock, an event or a queue, which may depend on a step or not
UNSEEN = 2  # a thread is alive outside of steps
UNTRACKED = 3  # there are no notes on what a task waits for
BUSY = 4

Lender = Optional["weakref.ref[Tracked]"]


class Finding(NamedTuple):
    state: int = IDLE
    branch: str = ""
    queued: tuple[object, ...] = ()  # the tasks that wait for an asyncio lock or semaphore, and the work that waits for a thread
    may_hide_work: bool = False  # a step may be on its way that `state` does not show. Only the first cancellation waits for it


class InSteps(NamedTuple):
    """The branches that are in a step."""
    branches: Collection[object]  # with the futures of those that are work in a pool
    lenders: Collection[Lender]  # the tasks that have passed their context variables to one of those threads
    has_lone_thread: bool  # one of them is a thread without the job's context variables


def _codes_of(functions: Iterable[Any]) -> frozenset[CodeType]:
    return frozenset(getattr(inspect.unwrap(function), "__code__") for function in functions if inspect.isfunction(function))


ACQUIRING = _codes_of([asyncio.Lock.acquire, asyncio.Semaphore.acquire])
SIGNALLED = _codes_of([asyncio.Event.wait, asyncio.Condition.wait, asyncio.Queue.get, asyncio.Queue.put, asyncio.Queue.join])
if sys.version_info >= (3, 11):
    SIGNALLED |= _codes_of([asyncio.Barrier.wait])
SLEEPING = _codes_of([asyncio.sleep])
WAITING = _codes_of([asyncio.wait])


def _anyio_group_waits() -> frozenset[CodeType]:
    base = getattr(sys.modules.get("anyio.abc"), "TaskGroup", None)
    return _codes_of(method for kind in base.__subclasses__() for method in (kind.__aexit__, kind.start)) if base else frozenset()


def _anyio_thread_calls() -> frozenset[CodeType]:
    return _codes_of([getattr(sys.modules.get("anyio.to_thread"), "run_sync", None)])


def _running_codes(coroutine: object) -> list[CodeType]:
    """Of this coroutine, of the one that it awaits, and so on."""
    codes = []
    while code := getattr(coroutine, "cr_code", None):
        codes.append(code)
        coroutine = getattr(coroutine, "cr_await", None)
    return codes


def _is_from_gather(future: object) -> bool:
    member = asyncio.get_running_loop().create_future()
    kind = type(asyncio.gather(member))
    member.set_result(None)
    return type(future) is kind and kind is not type(member)


def hides_tasks(loop: asyncio.AbstractEventLoop) -> bool:
    """With an eager task factory, anyio makes the members of its groups with `asyncio.Task(...)`."""
    eager = _codes_of([getattr(asyncio, "eager_task_factory", None)])
    return "anyio" in sys.modules and getattr(loop.get_task_factory(), "__code__", None) in eager


class Survey:
    def __init__(self, job: Job, in_steps: InSteps, own_packages: set[str], has_untracked: bool, must_search: bool) -> None:
        """`has_untracked`: a task without notes has taken a step. `must_search`: look for such tasks even without a sign of one."""
        self.job = job
        self.own_packages = own_packages
        self.notes = notes_of(job)
        self.in_steps = in_steps
        self.states: dict[asyncio.Task[Any], int] = {}

        self.loop = loop = asyncio.get_running_loop()
        self.on_loop = {task: one for one in self.notes.unfinished() if (task := one.task) and task.get_loop() is loop and not task.done()}
        self.tracked = {task: one for task, one in self.on_loop.items() if task not in in_steps.branches}
        self.codes = {task: _running_codes(one.coroutine) for task, one in self.tracked.items()}
        self.branches = {task for task, one in self.tracked.items()
                         if one.is_handler or (not one.is_apart and is_branch(self.codes[task], own_packages))}

        self.untracked = self.search() if must_search or has_untracked or self.awaits_untracked() else set()
        self.codes |= {task: _running_codes(task.get_coro()) for task in self.untracked if task not in in_steps.branches}
        self.branches |= {task for task in self.untracked & self.codes.keys() if is_branch(self.codes[task], own_packages)}

        # Before Python 3.12, the search misses the tasks of a loop that had no wrapper when they began.
        stepping = {task for task in in_steps.branches if isinstance(task, asyncio.Task) and task.get_loop() is loop}
        has_unknown_one = has_untracked and not stepping <= self.untracked | self.on_loop.keys()
        self.misses_tasks = not SHOWS_VARIABLES and (self.has_unclaimed_task(stepping) if job.predates_tracking else has_unknown_one)

        self.has_branch = bool(self.branches or stepping)

        # The handler has started them, but they are no branches.
        self.strangers = {task for task, one in self.on_loop.items() if one.is_stranger}
        self.others = {task for task in self.codes.keys() - self.branches - self.strangers if not serves_steps(self.codes[task])}

    def has_unclaimed_task(self, stepping: set[asyncio.Task[Any]]) -> bool:
        """True if a task that is older than the wrappers, and is in no step, may belong to this job."""
        def may_belong(task: asyncio.Task[Any]) -> bool:
            is_foreign = is_older_than_handlers(task) or is_started_by_package(_running_codes(task.get_coro()))
            return runs_handler_of(task, self.job) or not is_foreign

        return any(variables_of(task) is None and may_belong(task) for task in asyncio.all_tasks() - stepping - self.on_loop.keys())

    def awaits_untracked(self) -> bool:
        joins = items_on(self.loop, self.notes.joins) + items_on(self.loop, self.notes.sources)
        joined = [future for _, futures in joins for future in futures]
        awaited = [one.awaited for one in self.tracked.values()]
        return any(isinstance(future, asyncio.Task) and not future.done() and future not in self.on_loop for future in joined + awaited)

    def search(self) -> set[asyncio.Task[Any]]:
        """The job's tasks from `asyncio.Task(...)`, which does not ask the loop. This is slow in a large worker."""
        return {task for task in asyncio.all_tasks() - self.on_loop.keys()
                if (variables := variables_of(task)) and variables.get(RUNNING) is self.job and not variables.get(INSIDE)}

    def mark_judged(self) -> None:
        for task, one in self.on_loop.items():
            one.is_judged = task not in self.others and task not in self.strangers

    def busiest(self) -> Finding:
        found = [Finding(self.of_task(task), task.get_name()) for task in self.branches]
        codes = {task: self.codes[task] for task in self.branches}
        may_hide_work = any(map(self.may_wait_for_socket, codes.values()))
        if self.misses_tasks:
            found.append(Finding(UNTRACKED))
            codes = {task: _running_codes(task.get_coro()) for task in asyncio.all_tasks()} | codes

        queued = tuple(task for task, running in codes.items() if not ACQUIRING.isdisjoint(running[-1:]))
        return max(found, default=Finding())._replace(queued=queued, may_hide_work=may_hide_work)

    def may_wait_for_socket(self, codes: list[CodeType]) -> bool:
        """anyio, and so httpx, waits for an event while it reads."""
        return not SIGNALLED.isdisjoint(codes[-1:]) and waits_in_library(codes, self.own_packages)

    def of_task(self, task: asyncio.Task[Any]) -> int:
        if task not in self.states:
            self.states[task] = BUSY  # for tasks that await each other
            self.states[task] = self.judge(task)
        return self.states[task]

    def judge(self, task: asyncio.Task[Any]) -> int:
        one = self.tracked.get(task)
        if one and (not asyncio.isfuture(one.awaited) or one.awaited.done()):
            return BUSY
        if task in self.notes.joins:
            return self.of_all(self.notes.joins[task])

        codes = self.codes[task]
        if codes and (codes[-1] in ACQUIRING or codes[-1] in SIGNALLED):
            return UNSURE
        if not WAITING.isdisjoint(codes):  # it was called past its wrapper
            return UNTRACKED
        if not _anyio_group_waits().isdisjoint(codes):  # its members are among the handler's tasks, but it does not say which
            return UNTRACKED if self.others or self.strangers else IDLE
        if not _anyio_thread_calls().isdisjoint(codes):
            if not one:  # its thread cannot be told from others
                return UNTRACKED if any(self.in_steps.lenders) else BUSY
            return IDLE if weakref.ref(one) in self.in_steps.lenders else BUSY
        return self.of_future(one.awaited) if one else self.of_untracked(task)

    def of_untracked(self, task: asyncio.Task[Any]) -> int:
        """The future that it awaits is unknown. It is at work, unless there is a join or a task that it may be waiting for."""
        codes = self.codes[task]
        if not SLEEPING.isdisjoint(codes):
            return BUSY

        joins = [future for future, maker in items_on(self.loop, self.notes.makers) if maker() is task]
        if joins:
            return max(self.of_all(joins), UNTRACKED)

        # A library does not await the application's tasks directly, and does not hand out its own.
        has_started_one = any(one.maker and one.maker() is task for one in self.on_loop.values())
        has_sibling = any(not is_installed(_running_codes(other.get_coro())[:1]) for other in self.untracked - {task})
        return UNTRACKED if has_started_one or (has_sibling and not is_installed(codes[-1:])) else BUSY

    def of_all(self, futures: Iterable[Any]) -> int:
        """If all are done, whoever waits for them is about to go on."""
        return max((self.of_future(future) for future in futures if not future.done()), default=BUSY)

    def of_future(self, future: Any) -> int:
        if future in self.in_steps.branches or future in self.branches:
            return IDLE
        if future in self.notes.sources:
            return self.of_all(self.notes.sources[future])
        if future in self.codes:
            return IDLE if self.of_task(future) == IDLE else BUSY

        # The work of an executor may wait for a thread that a step occupies, or for other threads that it has started.
        if work_of(future):
            return UNSURE if not future.running() or self.in_steps.has_lone_thread else BUSY
        if isinstance(future, asyncio.Task):
            return UNTRACKED if self.misses_tasks else BUSY
        return UNTRACKED if _is_from_gather(future) else BUSY
