"""Judges the asyncio tasks that a handler has on one loop, from the notes of _tracking. It runs on that loop.

A task is idle if all that it waits for is a step or another branch, because those are judged too. Anything else counts as work."""

from __future__ import annotations

import asyncio
import concurrent.futures
import inspect
import sys
from collections.abc import Collection, Iterable
from types import CodeType
from typing import Any, NamedTuple

from .._job import Job
from .._tracking._tasks import INSIDE, Notes, Tracked, TrackedHandler, notes_of
from .._waits import RUNNING
from ._libraries import is_branch, serves_steps

IDLE = 0
UNSURE = 1  # a task waits for a lock, an event or a queue, which may depend on a step or not
UNSEEN = 2  # a thread is alive outside of steps
UNTRACKED = 3  # there are no notes on what a task waits for
BUSY = 4


class Finding(NamedTuple):
    state: int = IDLE
    branch: str = ""
    queued: tuple[object, ...] = ()  # the tasks that wait for an asyncio lock or semaphore, and the work that waits for a thread


class InSteps(NamedTuple):
    """The branches that are in a step."""
    branches: Collection[object]  # with the futures of those that are work in a pool
    lenders: Collection[Tracked | None]  # the tasks that have passed their context variables to one of those threads
    has_lone_thread: bool  # one of them is a thread without the job's context variables


def _codes_of(functions: Iterable[Any]) -> frozenset[CodeType]:
    return frozenset(getattr(inspect.unwrap(function), "__code__") for function in functions if inspect.isfunction(function))


ACQUIRING = _codes_of([asyncio.Lock.acquire, asyncio.Semaphore.acquire])
SIGNALLED = _codes_of([asyncio.Event.wait, asyncio.Condition.wait, asyncio.Queue.get, asyncio.Queue.put, asyncio.Queue.join])
if sys.version_info >= (3, 11):
    SIGNALLED |= _codes_of([asyncio.Barrier.wait])
WAITING = _codes_of([asyncio.wait])


def _anyio_group_exits() -> frozenset[CodeType]:
    base = getattr(sys.modules.get("anyio.abc"), "TaskGroup", None)
    return _codes_of(kind.__aexit__ for kind in base.__subclasses__()) if base else frozenset()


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


def has_untracked_branch(job: Job, own_packages: set[str]) -> bool:
    """`asyncio.Task(...)` makes one without asking the loop. The search is slow in a large worker, and needs Python 3.12."""
    if sys.version_info >= (3, 12):
        for task in asyncio.all_tasks() - {one.task for one in notes_of(job).tasks.copy()}:
            variables = task.get_context()
            if variables.get(RUNNING) is job and not variables.get(INSIDE) and is_branch(_running_codes(task.get_coro()), own_packages):
                return True
    return False


class Survey:
    def __init__(self, notes: Notes, in_steps: InSteps, own_packages: set[str], has_untracked: bool) -> None:
        self.notes = notes
        self.in_steps = in_steps
        self.has_untracked = has_untracked
        self.states: dict[asyncio.Task[Any], int] = {}

        loop = asyncio.get_running_loop()
        self.tracked = {task: one for one in notes.tasks.copy()
                        if (task := one.task) and task.get_loop() is loop and not task.done() and task not in in_steps.branches}
        self.codes = {task: _running_codes(one.coroutine) for task, one in self.tracked.items()}
        self.branches = {task for task, one in self.tracked.items()
                         if isinstance(one, TrackedHandler) or (not one.is_apart and is_branch(self.codes[task], own_packages))}

        # The handler has started them, but they are no branches.
        self.others = {task for task in self.tracked.keys() - self.branches if not serves_steps(self.codes[task])}

    def busiest(self) -> Finding:
        found = [Finding(self.of_task(task), task.get_name()) for task in self.branches]
        codes = {task: self.codes[task] for task in self.branches}
        if self.has_untracked:
            found.append(Finding(UNTRACKED))
            codes = {task: _running_codes(task.get_coro()) for task in asyncio.all_tasks()} | codes

        queued = tuple(task for task, running in codes.items() if not ACQUIRING.isdisjoint(running[-1:]))
        return max(found, default=Finding())._replace(queued=queued)

    def of_task(self, task: asyncio.Task[Any]) -> int:
        if task not in self.states:
            self.states[task] = BUSY  # for tasks that await each other
            self.states[task] = self.judge(task)
        return self.states[task]

    def judge(self, task: asyncio.Task[Any]) -> int:
        awaited = self.tracked[task].awaited
        if not asyncio.isfuture(awaited) or awaited.done():
            return BUSY
        if task in self.notes.joins:
            return self.of_all(self.notes.joins[task])

        codes = self.codes[task]
        if codes and (codes[-1] in ACQUIRING or codes[-1] in SIGNALLED):
            return UNSURE
        if not WAITING.isdisjoint(codes):  # it was called past its wrapper
            return UNTRACKED
        if not _anyio_group_exits().isdisjoint(codes):  # its members are among the handler's tasks, but it does not say which
            return UNTRACKED if self.others else IDLE
        if not _anyio_thread_calls().isdisjoint(codes):
            return IDLE if self.tracked[task] in self.in_steps.lenders else BUSY
        return self.of_future(awaited)

    def of_all(self, futures: Iterable[Any]) -> int:
        """If all are done, whoever waits for them is about to go on."""
        return max((self.of_future(future) for future in futures if not future.done()), default=BUSY)

    def of_future(self, future: Any) -> int:
        if future in self.in_steps.branches or future in self.branches:
            return IDLE
        if future in self.notes.sources:
            return self.of_all(self.notes.sources[future])
        if future in self.tracked:
            return IDLE if self.of_task(future) == IDLE else BUSY

        # The work of an executor may wait for a thread that a step occupies, or for other threads that it has started.
        if isinstance(future, concurrent.futures.Future):
            return UNSURE if not future.running() or self.in_steps.has_lone_thread else BUSY
        if isinstance(future, asyncio.Task):
            return UNTRACKED if self.has_untracked else BUSY
        return UNTRACKED if _is_from_gather(future) else BUSY
