"""Judges the asyncio tasks that a handler has on one loop, from the notes of _tracking. It runs on that loop.

A task is idle if all that it waits for is a step or another branch, because those are judged too. Anything else counts as work."""

from __future__ import annotations

import asyncio
import functools
import inspect
import sys
from collections.abc import Collection, Iterable
from types import CodeType
from typing import Any, NamedTuple

from .._job import Job
from .._tracking._joins import Join, notes_of
from .._tracking._tasks import Task, is_inside_step, newest_task_of
from .._tracking._threads import is_work_of_pool
from ._libraries import is_branch, serves_steps
from ._waiters import Waiters, is_iterator_of_future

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


def _awaited_chain(task: Task) -> list[Any]:
    """Its coroutine, the one that this awaits, and so on. The last is no coroutine: the iterator of a future, or what hides the rest."""
    chain: list[Any] = [task.get_coro()]
    while hasattr(chain[-1], "cr_code"):
        chain.append(chain[-1].cr_await)
    return chain


class Survey:
    def __init__(self, job: Job, tasks: Collection[Task], in_steps: InSteps, own_packages: set[str], misses_tasks: bool) -> None:
        """`tasks`: those with the job's context variables. `misses_tasks`: the loop may have more, which do not show their variables."""
        self.in_steps = in_steps
        self.misses_tasks = misses_tasks
        self.states: dict[Task, int] = {}
        self.unexplained: set[Task] = set()  # they await a future that the notes do not know

        loop = asyncio.get_running_loop()
        notes = notes_of(job)
        own = {task for task in (*tasks, job.handler_task) if task and task.get_loop() is loop and not task.done()}
        self.sources = {future: sources for future, sources in notes.pending_sources().items() if future.get_loop() is loop}
        self.joins = notes.open_joins()

        known = {*own, *in_steps.branches, *self.sources}.union(*self.sources.values(), *(join.futures for join in self.joins.values()))
        self.waiters = Waiters(future for future in known if asyncio.isfuture(future) and future.get_loop() is loop)
        self.gathers = self.waiters.gathers_beyond(self.sources.values())

        judged = (own | self.waiters.awaited.keys()).difference(in_steps.branches)
        self.chains = {task: _awaited_chain(task) for task in own | judged}
        self.codes = {task: [coroutine.cr_code for coroutine in self.chains[task][:-1]] for task in judged}
        self.task_of = {id(coroutine): task for task, chain in self.chains.items() for coroutine in chain[:-1]}

        self.branches = {task for task in own & judged
                         if task is job.handler_task or (not is_inside_step(task) and is_branch(self.codes[task], own_packages))}

        # The handler has started them, but they are no branches.
        self.others = {task for task in (own & judged) - self.branches if not serves_steps(self.codes[task])}
        self.covered = own - self.others

    def moved_branch(self) -> Task | None:
        """One that has run since this survey."""
        return next((task for task in self.branches if task.done() or _awaited_chain(task)[-1] is not self.chains[task][-1]), None)

    def busiest(self) -> Finding:
        found = [Finding(self.of_task(task), task.get_name()) for task in self.branches]
        if len(self.unexplained) > self.gathers:  # not all of them can be waiting for a `gather` without notes
            found += [Finding(BUSY, task.get_name()) for task in self.unexplained & self.branches]

        codes = {task: self.codes[task] for task in self.branches}
        if self.misses_tasks:
            found.append(Finding(UNTRACKED))
            codes = {task: [coroutine.cr_code for coroutine in _awaited_chain(task)[:-1]] for task in asyncio.all_tasks()}

        queued = tuple(task for task, running in codes.items() if not ACQUIRING.isdisjoint(running[-1:]))
        return max(found, default=Finding())._replace(queued=queued)

    def of_task(self, task: Task) -> int:
        if task not in self.states:
            self.states[task] = BUSY  # for tasks that await each other
            self.states[task] = self.judge(task)
        return self.states[task]

    def judge(self, task: Task) -> int:
        codes = self.codes[task]
        if join := self.join_of(task):
            return self.of_join(task, join)
        if task in self.waiters.awaited:
            return self.of_future(self.waiters.awaited[task])

        if codes and (codes[-1] in ACQUIRING or codes[-1] in SIGNALLED):
            return UNSURE
        if not WAITING.isdisjoint(codes):  # it was called past its wrapper
            return UNTRACKED
        if not _anyio_group_waits().isdisjoint(codes):  # its members are among the handler's tasks, but it does not say which
            return UNTRACKED if self.others else IDLE
        if not _anyio_thread_calls().isdisjoint(codes):
            return self.of_anyio_threads
        if not SLEEPING.isdisjoint(codes) or self.chains[task][-1] is None:  # None: it has not begun
            return BUSY

        if self.misses_tasks:
            return UNTRACKED
        self.unexplained.add(task)
        return UNTRACKED if self.gathers else BUSY

    def join_of(self, task: Task) -> Join | None:
        """The call such as `asyncio.wait` that it is in."""
        *coroutines, last = self.chains[task]
        if visible := [self.joins[id(coroutine)] for coroutine in coroutines if id(coroutine) in self.joins]:
            return visible[-1]
        if last is None or is_iterator_of_future(last):
            return None

        # An asynchronous generator, for example, does not show what it awaits.
        hidden = (join for key, join in self.joins.items() if key not in self.task_of)
        return next((join for join in hidden if join.caller and join.caller() is task), None)

    def of_join(self, task: Task, join: Join) -> int:
        if join.makes_task:
            return self.of_all(filter(None, [newest_task_of(task)]))

        # Before Python 3.11, `wait` also takes coroutines.
        tasks = {self.task_of.get(id(coroutine)) for coroutine in join.coroutines if coroutine.cr_frame}
        if None in tasks:
            return UNTRACKED
        return self.of_all({*join.futures, *tasks})

    @functools.cached_property
    def of_anyio_threads(self) -> int:
        """Nothing shows which thread works for which task, so they are counted."""
        threads = sum(type(branch).__module__.startswith("anyio.") for branch in self.in_steps.branches)
        callers = {task for task, codes in self.codes.items() if not _anyio_thread_calls().isdisjoint(codes)}
        if len(callers) <= threads:
            return IDLE
        return UNTRACKED if len(callers & self.branches) <= threads else BUSY

    def of_all(self, futures: Iterable[Any]) -> int:
        """If all are done, whoever waits for them is about to go on."""
        return max((self.of_future(future) for future in futures if not future.done()), default=BUSY)

    def of_future(self, future: Any) -> int:
        if future in self.in_steps.branches or future in self.branches:
            return IDLE
        if future in self.sources:
            return self.of_all(self.sources[future])
        if future in self.codes:
            return IDLE if self.of_task(future) == IDLE else BUSY

        # The work of an executor may wait for a thread that a step occupies, or for other threads that it has started.
        if is_work_of_pool(future):
            return UNSURE if not future.running() or self.in_steps.has_lone_thread else BUSY
        if isinstance(future, asyncio.Task):
            return UNTRACKED if self.misses_tasks else BUSY
        return UNTRACKED if self.waiters.is_from_gather(future) else BUSY
