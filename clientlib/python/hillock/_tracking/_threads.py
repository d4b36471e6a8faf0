"""The work in each ThreadPoolExecutor, and the threads whose end can be seen."""

from __future__ import annotations

import concurrent.futures
import contextlib
import threading
import weakref
from typing import Any

from .._waits import RUNNING
from ._wrapping import Function, wrap_method


class Pool:
    def __init__(self) -> None:
        self.unfinished: dict[concurrent.futures.Future[Any], Work] = {}


class Work:
    """One call that was given to a pool."""

    def __init__(self, pool: Pool) -> None:
        self.pool = pool
        self.has_begun = False
        self.has_ended = False

    def do(self, function: Function, /, *args: Any, **named: Any) -> Any:
        thread = threading.current_thread()
        self.has_begun = True
        _working[thread] = self
        try:
            return function(*args, **named)
        finally:
            self.has_ended = True
            _working.pop(thread, None)


_pools: weakref.WeakKeyDictionary[object, Pool] = weakref.WeakKeyDictionary()  # by executor
_working: dict[threading.Thread, Work] = {}
_started: weakref.WeakSet[threading.Thread] = weakref.WeakSet()


def running_work() -> Work | None:
    return _working.get(threading.current_thread())


def shows_its_end(thread: threading.Thread) -> bool:
    """False for a greenlet, and for a thread that `threading` has not started. Those seem to live for ever."""
    return thread in _started


def _noting_work(submit: Function) -> Function:
    def wrapper(executor: object, function: Function, /, *args: Any, **named: Any) -> Any:
        if isinstance(executor, getattr(concurrent.futures, "InterpreterPoolExecutor", None) or ()):  # it pickles its work
            return submit(executor, function, *args, **named)

        pool = _pools.get(executor) or _pools.setdefault(executor, Pool())
        work = Work(pool)
        future = submit(executor, work.do, function, *args, **named)
        pool.unfinished[future] = work
        future.add_done_callback(pool.unfinished.pop)

        if (job := RUNNING.get()) and job.notes:
            job.notes.add_to_join(future)
        return future
    return wrapper


def _noting_start(start: Function) -> Function:
    def wrapper(thread: threading.Thread, /, *args: Any, **named: Any) -> Any:
        _started.add(thread)
        return start(thread, *args, **named)
    return wrapper


def track_threads() -> None:
    if wrap_method(threading.Thread, "start", _noting_start):
        _started.update(threading.enumerate())
    with contextlib.suppress(RuntimeError):  # pools cannot be imported at exit
        wrap_method(concurrent.futures.ThreadPoolExecutor, "submit", _noting_work)
