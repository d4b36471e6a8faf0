"""The work in each ThreadPoolExecutor, the threads whose end can be seen, and the job that each of them serves.

Steps need that to judge branches, and _worker/_leftovers.py needs it at exit."""

from __future__ import annotations

import concurrent.futures
import contextlib
import contextvars
import threading
import weakref
from collections.abc import Collection, Iterator
from typing import Any

from .._loops._frames import hidden_frame
from .._waits import RUNNING
from ._wrapping import Function, wrap_method

SUBMITTING_TO: contextvars.ContextVar[object] = contextvars.ContextVar("hillock_pool", default=None)  # the pool of a `submit`


@contextlib.contextmanager
def submitting_to(executor: object) -> Iterator[None]:
    """The threads and processes that start inside it belong to no job, because a pool can serve others afterwards."""
    outer = SUBMITTING_TO.set(executor)
    try:
        yield
    finally:
        SUBMITTING_TO.reset(outer)


class Pool:
    def __init__(self) -> None:
        self.unfinished: dict[concurrent.futures.Future[Any], Work] = {}

    def add(self, future: concurrent.futures.Future[Any], work: Work) -> None:
        self.unfinished[future] = work
        _unfinished.add(future)
        future.add_done_callback(self.remove)

    def remove(self, future: concurrent.futures.Future[Any]) -> None:
        del self.unfinished[future]
        _unfinished.discard(future)


class Work:
    """One call that was given to a pool."""

    def __init__(self, pool: Pool, job: object) -> None:
        self.pool = pool
        self.job = job
        self.has_begun = False
        self.has_ended = False

    def do(self, function: Function, /, *args: Any, **named: Any) -> Any:
        thread = threading.current_thread()
        self.has_begun = True
        _working[thread] = self
        try:
            with hidden_frame:
                return function(*args, **named)
        finally:
            self.has_ended = True
            _working.pop(thread, None)


_pools: weakref.WeakKeyDictionary[object, Pool] = weakref.WeakKeyDictionary()  # by executor
_working: dict[threading.Thread, Work] = {}
_unfinished: set[object] = set()  # the futures of all pools
_started: weakref.WeakKeyDictionary[threading.Thread, object] = weakref.WeakKeyDictionary()  # the job of each, or None


def running_work() -> Work | None:
    return _working.get(threading.current_thread())


def is_work_of_pool(future: object) -> bool:
    return future in _unfinished


def owning_job() -> object:
    """The job that the caller works for, also in a thread without its context variables."""
    work = running_work()
    return RUNNING.get() or (work and work.job) or _started.get(threading.current_thread())


def pool_threads_of(jobs: Collection[object]) -> set[threading.Thread]:
    return {thread for thread, work in _working.copy().items() if work.job in jobs}


def shows_its_end(thread: threading.Thread) -> bool:
    """False for a greenlet, and for a thread that `threading` has not started. Those seem to live for ever."""
    return thread in _started


def _noting_work(submit: Function) -> Function:
    def wrapper(executor: object, function: Function, /, *args: Any, **named: Any) -> Any:
        if isinstance(executor, getattr(concurrent.futures, "InterpreterPoolExecutor", None) or ()):  # it pickles its work
            with hidden_frame:
                return submit(executor, function, *args, **named)

        pool = _pools.get(executor) or _pools.setdefault(executor, Pool())
        work = Work(pool, owning_job())
        with hidden_frame, submitting_to(executor):
            future = submit(executor, work.do, function, *args, **named)
        pool.add(future, work)

        if (job := RUNNING.get()) and job.notes:
            job.notes.add_to_join(future)
        return future
    return wrapper


def _noting_start(start: Function) -> Function:
    def wrapper(thread: threading.Thread, /, *args: Any, **named: Any) -> Any:
        _started[thread] = None if SUBMITTING_TO.get() else owning_job()
        with hidden_frame:
            return start(thread, *args, **named)
    return wrapper


def track_threads() -> None:
    if wrap_method(threading.Thread, "start", _noting_start):
        _started.update({thread: None for thread in threading.enumerate() if thread not in _started})
    with contextlib.suppress(RuntimeError):  # pools cannot be imported at exit
        wrap_method(concurrent.futures.ThreadPoolExecutor, "submit", _noting_work)
