"""What the functions of asyncio that join other work are waiting for."""

from __future__ import annotations

import asyncio
import concurrent.futures
import sys
import weakref
from collections.abc import Iterable, MutableMapping
from typing import Any

from .._loops._frames import hidden_frame
from ._tasks import noted_job, notes_of, running_task
from ._wrapping import Decorator, Function, wrap_functions, wrap_in_loops, wrap_method

_members: weakref.WeakKeyDictionary[object, weakref.WeakSet[Any]] = weakref.WeakKeyDictionary()  # the tasks of each TaskGroup


def _futures_among(values: Iterable[object]) -> weakref.WeakSet[Any]:
    return weakref.WeakSet(value for value in values if asyncio.isfuture(value) or isinstance(value, concurrent.futures.Future))


class _Joining:
    """Inside it, the caller's task waits for these futures. The tasks that it makes, and the work that it gives to pools, are added."""

    def __init__(self, joined: weakref.WeakSet[Any]) -> None:
        job = noted_job()
        self.joined = joined
        self.task = running_task()
        self.joins: MutableMapping[Any, weakref.WeakSet[Any]] = {}
        if job and self.task:
            self.joins = notes_of(job).joins
        self.outer = self.joins.get(self.task)  # one of these functions may call another

    def __enter__(self) -> None:
        self.joins[self.task] = self.joined

    def __exit__(self, *_: object) -> None:
        if self.outer is None:
            self.joins.pop(self.task, None)  # it is gone already if the task is being collected
        else:
            self.joins[self.task] = self.outer
            self.outer.update(self.joined)


def _noting_sources(joins_arguments: bool) -> Decorator:
    """For a function that returns a future."""
    def decorate(function: Function) -> Function:
        def wrapper(*args: Any, **named: Any) -> Any:
            if (job := noted_job()) is None:
                with hidden_frame:
                    return function(*args, **named)

            sources = _futures_among((*args, *named.values()) if joins_arguments else ())
            with hidden_frame, (joining := _Joining(sources)):
                future = function(*args, **named)

            if joins_arguments and not sources:  # `create_task` of this loop has no wrapper yet
                return future

            notes = notes_of(job)
            if asyncio.isfuture(future) and not (future.done() or future in sources or future in notes.sources):
                notes.sources[future] = sources
                if joining.task:
                    notes.makers[future] = weakref.ref(joining.task)
                future.add_done_callback(notes.forget_sources)
            return future
        return wrapper
    return decorate


def _noting_wait(wait: Function) -> Function:
    async def wrapper(fs: Any, *args: Any, **named: Any) -> Any:
        is_collection = isinstance(fs, Iterable) and not asyncio.isfuture(fs) and not asyncio.iscoroutine(fs)  # or `wait` refuses it
        with hidden_frame:
            if noted_job() is None or not is_collection:
                return await wait(fs, *args, **named)

            fs = list(fs)
            with _Joining(_futures_among(fs)):
                return await wait(fs, *args, **named)
    return wrapper


def _noting_wait_for(wait_for: Function) -> Function:
    async def wrapper(fut: Any, timeout: float | None, *args: Any, **named: Any) -> Any:
        with hidden_frame:
            if noted_job() is None or timeout is None:  # without a timeout, the caller's own task runs the coroutine
                return await wait_for(fut, timeout, *args, **named)

            with _Joining(_futures_among([fut])):
                return await wait_for(fut, timeout, *args, **named)
    return wrapper


def _noting_member(create_task: Function) -> Function:
    def wrapper(group: object, /, *args: Any, **named: Any) -> Any:
        with hidden_frame:
            task = create_task(group, *args, **named)

        if noted_job() is not None and not task.done():
            _members.setdefault(group, weakref.WeakSet()).add(task)
        return task
    return wrapper


def _noting_exit(leave: Function) -> Function:
    async def wrapper(group: object, /, *error: Any) -> Any:
        try:
            with hidden_frame, _Joining(_members.setdefault(group, weakref.WeakSet())):
                return await leave(group, *error)
        finally:
            del error  # the exception's traceback refers to this frame
    return wrapper


def track_joins() -> None:
    returns_future = _noting_sources(joins_arguments=True)
    decorators = {"gather": returns_future, "shield": returns_future, "wrap_future": returns_future, "wait": _noting_wait}
    if sys.version_info < (3, 12):  # since then, it awaits its argument directly
        decorators["wait_for"] = _noting_wait_for
    wrap_functions(asyncio, decorators)

    if sys.version_info >= (3, 11):
        wrap_method(asyncio.TaskGroup, "create_task", _noting_member)
        wrap_method(asyncio.TaskGroup, "__aexit__", _noting_exit)


def track_executors() -> None:
    wrap_in_loops("run_in_executor", _noting_sources(joins_arguments=False))
