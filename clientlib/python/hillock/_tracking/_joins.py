"""What the functions of asyncio that join other work are waiting for.

All notes are weak, and add no callback. So tasks and futures live as long as they would without them, and have the same repr."""

from __future__ import annotations

import asyncio
import concurrent.futures
import inspect
import sys
import threading
import weakref
from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, Any

from .._loop import running_loop
from .._loops._frames import hidden_frame
from .._waits import RUNNING
from ._wrapping import CoroutineFunction, Decorator, Function, OnlyIf, wrap_in_asyncio, wrap_in_loops, wrap_method

if TYPE_CHECKING:
    from .._job import Job

_members: weakref.WeakKeyDictionary[object, weakref.WeakSet[Any]] = weakref.WeakKeyDictionary()  # the tasks of each TaskGroup
_calls: dict[object, set[Any]] = {}  # by the task or thread that is inside a call such as `gather`: the futures of that call


class Join:
    """One call of a coroutine function such as `asyncio.wait`."""

    def __init__(self) -> None:
        task = asyncio.current_task() if running_loop() else None
        self.caller = weakref.ref(task) if task else None  # another task may await the call
        self.futures: weakref.WeakSet[Any] = weakref.WeakSet()
        self.coroutines: weakref.WeakSet[Any] = weakref.WeakSet()  # it makes a task for each
        self.makes_task = False  # it waits only for the one task that it makes


class _Members:
    """Stands for the argument of `wait`, which reads it only when it begins to run."""

    def __init__(self, members: Iterable[Any], join: Join) -> None:
        self.members = members
        self.join = join

    def __bool__(self) -> bool:
        return bool(self.members)

    def __iter__(self) -> Iterator[Any]:
        members = list(self.members)
        self.join.futures.update(filter(asyncio.isfuture, members))
        self.join.coroutines.update(filter(inspect.iscoroutine, members))
        return iter(members)


class Notes:
    """Of one job. Any of its threads may add to them, so they are read from copies."""

    __slots__ = ("joins", "sources")

    def __init__(self) -> None:
        self.joins: weakref.WeakKeyDictionary[Any, Join] = weakref.WeakKeyDictionary()  # by the coroutine of the call

        # By a future such as that of `gather`: the futures that will complete it.
        self.sources: weakref.WeakKeyDictionary[Any, list[weakref.ref[Any]]] = weakref.WeakKeyDictionary()

    def open_joins(self) -> dict[int, Join]:
        """Those that are waiting, by the id of their coroutine."""
        return {id(coroutine): join for coroutine, join in _items(self.joins) if getattr(coroutine, "cr_await", None) is not None}

    def pending_sources(self) -> dict[Any, set[Any]]:
        return {future: {source() for source in sources} - {None} for future, sources in _items(self.sources) if not future.done()}


def _items(notes: weakref.WeakKeyDictionary[Any, Any]) -> list[tuple[Any, Any]]:
    return [(key, notes[key]) for known in notes.keyrefs() if (key := known()) is not None]


def noted_job() -> Job | None:
    """The caller's job, if it needs notes."""
    job = RUNNING.get()
    return job if job is not None and job.can_take_steps else None


def notes_of(job: Job) -> Notes:
    return job.notes or vars(job).setdefault("notes", Notes())  # one operation, because two threads may ask at once


# ---- functions that return a future


def _caller() -> object:
    return (running_loop() and asyncio.current_task()) or threading.get_ident()


def _is_in_call() -> bool:
    return bool(_calls) and _caller() in _calls


def add_to_call(future: object) -> None:
    """A call such as `gather` makes a task for each coroutine, and shows those to nobody. `run_in_executor` does so with work."""
    if _is_in_call():
        _calls[_caller()].add(future)


def _noting_task(create_task: Function) -> Function:
    def wrapper(*args: Any, **named: Any) -> Any:
        with hidden_frame:
            task = create_task(*args, **named)

        add_to_call(task)
        return task
    return OnlyIf(_is_in_call, create_task, wrapper)


def _noting_sources(joins_arguments: bool) -> Decorator:
    def decorate(function: Function) -> Function:
        def wrapper(*args: Any, **named: Any) -> Any:
            job = noted_job()
            caller = job and _caller()
            outer = _calls.get(caller)  # one of these functions may call another
            sources: set[Any] = set()
            if job:
                _calls[caller] = sources

            try:
                with hidden_frame:
                    future = function(*args, **named)
            finally:
                if outer is not None:
                    outer.update(sources)
                    _calls[caller] = outer
                elif job:
                    del _calls[caller]

            if job and joins_arguments:
                arguments = (*args, *named.values())
                sources.update(one for one in arguments if asyncio.isfuture(one) or isinstance(one, concurrent.futures.Future))

            misses_tasks = joins_arguments and not sources  # `create_task` of this loop has no wrapper yet
            if job and not misses_tasks and asyncio.isfuture(future) and future not in sources:
                notes_of(job).sources.setdefault(future, [weakref.ref(source) for source in sources])
            return future
        return wrapper
    return decorate


# ---- coroutine functions


def _noted(coroutine: Any, job: Job, join: Join) -> Any:
    if inspect.iscoroutine(coroutine):  # the wrapper of another library may return anything
        notes_of(job).joins[coroutine] = join
    return coroutine


def _noting_wait(wait: Function) -> Function:
    def wrapper(fs: Any, *args: Any, **named: Any) -> Any:
        job = noted_job()
        is_collection = isinstance(fs, Iterable) and not asyncio.isfuture(fs) and not asyncio.iscoroutine(fs)  # or `wait` refuses it
        if job is None or not is_collection:
            return wait(fs, *args, **named)

        join = Join()
        return _noted(wait(_Members(fs, join), *args, **named), job, join)
    return CoroutineFunction(wait, wrapper)


def _noting_wait_for(wait_for: Function) -> Function:
    def wrapper(fut: Any, timeout: float | None, *args: Any, **named: Any) -> Any:
        coroutine = wait_for(fut, timeout, *args, **named)
        job = noted_job()
        if job is None or timeout is None:  # without a timeout, the caller's own task runs the coroutine
            return coroutine

        join = Join()
        if asyncio.isfuture(fut):
            join.futures.add(fut)
        else:
            join.makes_task = True
        return _noted(coroutine, job, join)
    return CoroutineFunction(wait_for, wrapper)


def _noting_member(create_task: Function) -> Function:
    def wrapper(group: object, /, *args: Any, **named: Any) -> Any:
        with hidden_frame:
            task = create_task(group, *args, **named)

        if noted_job() is not None:
            _members.setdefault(group, weakref.WeakSet()).add(task)
        return task
    return wrapper


def _noting_exit(leave: Function) -> Function:
    def wrapper(group: object, /, *error: Any) -> Any:
        coroutine = leave(group, *error)
        if (job := noted_job()) is None:
            return coroutine

        join = Join()
        join.futures = _members.setdefault(group, join.futures)
        return _noted(coroutine, job, join)
    return CoroutineFunction(leave, wrapper)


def track_joins() -> None:
    wrap_in_loops("create_task", _noting_task)
    wrap_in_loops("run_in_executor", _noting_sources(joins_arguments=False))

    returns_future = _noting_sources(joins_arguments=True)
    decorators = {"gather": returns_future, "shield": returns_future, "wrap_future": returns_future, "wait": _noting_wait}
    if sys.version_info < (3, 12):  # since then, it awaits its argument directly
        decorators["wait_for"] = _noting_wait_for
    wrap_in_asyncio(decorators)

    if sys.version_info >= (3, 11):
        wrap_method(asyncio.TaskGroup, "create_task", _noting_member)
        wrap_method(asyncio.TaskGroup, "__aexit__", _noting_exit)
