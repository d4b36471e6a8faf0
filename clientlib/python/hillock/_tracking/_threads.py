"""The work in each ThreadPoolExecutor, the threads whose end can be seen, and the job that each of them serves.

Steps need that to judge branches, and _worker/_leftovers.py needs it at exit."""

from __future__ import annotations

import concurrent.futures
import contextlib
import contextvars
import threading
import weakref
from collections.abc import Collection, Iterator
from typing import Any, NamedTuple

from .._loops._frames import hidden_frame
from .._loops._green import own_threads
from .._waits import RUNNING
from ._tasks import INSIDE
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


class Origin(NamedTuple):
    """Of a thread, or of work in a pool."""
    job: weakref.ref[Any] | None = None  # weak, because the job may refer to the thread, and the thread may outlast the job
    is_apart: bool = False  # the function of a step has started it, directly or not

    def owner(self) -> object:
        return self.job() if self.job else None


class Pool:
    def __init__(self) -> None:
        self.unfinished: dict[concurrent.futures.Future[Any], Work] = {}

    def add(self, future: concurrent.futures.Future[Any], work: Work) -> None:
        self.unfinished[future] = work
        _unfinished[future] = work
        future.add_done_callback(self.remove)

    def remove(self, future: concurrent.futures.Future[Any]) -> None:
        del self.unfinished[future]
        _unfinished.pop(future, None)


class Work:
    """One call that was given to a pool."""

    def __init__(self, pool: Pool, origin: Origin) -> None:
        self.pool = pool
        self.origin = origin
        self.job = origin.owner()  # _leftovers.py may need it after its handler has ended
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
_unfinished: dict[object, Work] = {}  # by future, of all pools
_started: weakref.WeakKeyDictionary[threading.Thread, Origin] = weakref.WeakKeyDictionary()


def running_work() -> Work | None:
    return _working.get(threading.current_thread())


def branch_of(thread: threading.Thread) -> Work | threading.Thread:
    """A thread of an executor runs many branches, so there it is its work."""
    return _working.get(thread) or thread


def running_thread() -> Work | threading.Thread:
    return branch_of(threading.current_thread())


def work_of(future: object) -> Work | None:
    return _unfinished.get(future)


def _origin_of_caller() -> Origin:
    is_in_step = INSIDE.get() is not None
    if job := RUNNING.get():
        return Origin(weakref.ref(job), is_in_step)

    caller = running_thread()
    origin = caller.origin if isinstance(caller, Work) else _started.get(caller, Origin())
    return origin._replace(is_apart=True) if is_in_step else origin


def owning_job() -> object:
    """The job that the caller works for, also in a thread without its context variables."""
    return RUNNING.get() or _origin_of_caller().owner()


def started_by(job: object) -> list[Work | threading.Thread]:
    """The threads and the work that this job has started outside of steps, and that have not ended. It looks at the whole process."""
    def counts(origin: Origin) -> bool:
        return origin.owner() is job and not origin.is_apart

    threads = [thread for known in _started.keyrefs() if (thread := known()) and counts(_started[thread]) and thread.is_alive()]
    return [*threads, *(work for work in _unfinished.copy().values() if counts(work.origin) and not work.has_ended)]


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
        work = Work(pool, _origin_of_caller())
        with hidden_frame, submitting_to(executor):
            future = submit(executor, work.do, function, *args, **named)
        pool.add(future, work)

        if (job := RUNNING.get()) and job.notes:
            job.notes.add_to_join(future)
        return future
    return wrapper


def _noting_start(start: Function) -> Function:
    def wrapper(thread: threading.Thread, /, *args: Any, **named: Any) -> Any:
        serves_all_jobs = SUBMITTING_TO.get() or thread in own_threads
        _started[thread] = Origin() if serves_all_jobs else _origin_of_caller()
        with hidden_frame:
            return start(thread, *args, **named)
    return wrapper


def track_threads() -> None:
    if wrap_method(threading.Thread, "start", _noting_start):
        _started.update({thread: Origin() for thread in threading.enumerate() if thread not in _started})
    with contextlib.suppress(RuntimeError):  # pools cannot be imported at exit
        wrap_method(concurrent.futures.ThreadPoolExecutor, "submit", _noting_work)
