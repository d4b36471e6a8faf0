"""Records which job has started a process or a thread, or has given work to a pool of concurrent.futures. _leftovers.py needs that at exit.

Python offers no way to ask afterwards, and no hook. So a process that serves functions wraps four public methods. The wrappers only
take notes."""

from __future__ import annotations

import concurrent.futures
import contextlib
import contextvars
import functools
import threading
import weakref
from collections.abc import Callable, Collection, Iterator
from typing import TYPE_CHECKING, Any

from .._waits import RUNNING

if TYPE_CHECKING:
    from multiprocessing.process import BaseProcess

SUBMITTING_TO: contextvars.ContextVar[object] = contextvars.ContextVar("hillock_pool", default=None)  # the pool of a `submit`


@contextlib.contextmanager
def submitting_to(pool: object) -> Iterator[None]:
    outer = SUBMITTING_TO.set(pool)
    try:
        yield
    finally:
        SUBMITTING_TO.reset(outer)


class Owners:
    def __init__(self) -> None:
        self.is_recording = False
        self.threads: dict[threading.Thread, object] = {}  # the threads of pools that are doing the work of a job, with that job
        self.helpers: weakref.WeakKeyDictionary[threading.Thread, object] = weakref.WeakKeyDictionary()  # other threads of a job
        self.pool_work: dict[object, tuple[object, object]] = {}  # the job and the process pool of each unfinished future
        self.starters: weakref.WeakKeyDictionary[BaseProcess, object] = weakref.WeakKeyDictionary()  # the job of each process, or None
        self.pools: weakref.WeakKeyDictionary[BaseProcess, weakref.ref[object]] = weakref.WeakKeyDictionary()

    def start_recording(self) -> None:
        if self.is_recording:
            return
        self.is_recording = True

        from multiprocessing.process import BaseProcess  # only a worker should pay for this import
        with contextlib.suppress(RuntimeError):  # pools cannot be imported at exit
            self.wrap(BaseProcess, "start", self.start_process)
            self.wrap(threading.Thread, "start", self.start_thread)
            self.wrap(concurrent.futures.ThreadPoolExecutor, "submit", self.submit_to_threads)
            self.wrap(concurrent.futures.ProcessPoolExecutor, "submit", self.submit_to_processes)

    @staticmethod
    def wrap(kind: type, name: str, wrapper: Callable[..., Any]) -> None:
        original = getattr(kind, name)
        setattr(kind, name, functools.wraps(original)(lambda *args, **named: wrapper(original, *args, **named)))

    def current_job(self) -> object:
        thread = threading.current_thread()
        return RUNNING.get() or self.threads.get(thread) or self.helpers.get(thread)

    def start_thread(self, start: Callable[..., None], /, thread: threading.Thread, *args: Any, **named: Any) -> None:
        job = self.current_job()
        if job and not SUBMITTING_TO.get():  # a pool can serve others after that job
            self.helpers[thread] = job
        start(thread, *args, **named)

    def start_process(self, start: Callable[..., None], /, process: BaseProcess) -> None:
        pool = SUBMITTING_TO.get()
        self.starters[process] = None if pool else self.current_job()  # a pool can serve others after that job
        if pool:
            self.pools[process] = weakref.ref(pool)
        start(process)

    def submit_to_threads(self, submit: Callable[..., Any], pool: object, work: Callable[..., Any], /, *args: Any, **named: Any) -> Any:
        job = self.current_job()
        pickles_work = isinstance(pool, getattr(concurrent.futures, "InterpreterPoolExecutor", None) or ())
        if job is None or pickles_work:
            return submit(pool, work, *args, **named)
        with submitting_to(pool):
            return submit(pool, functools.partial(self.do_work, job, work), *args, **named)

    def do_work(self, job: object, work: Callable[..., Any], /, *args: Any, **named: Any) -> Any:
        thread = threading.current_thread()
        self.threads[thread] = job
        try:
            return work(*args, **named)
        finally:
            self.threads.pop(thread, None)

    def submit_to_processes(self, submit: Callable[..., Any], pool: object, /, *args: Any, **named: Any) -> Any:
        with submitting_to(pool):
            future = submit(pool, *args, **named)

        if job := self.current_job():
            self.pool_work[future] = job, pool
            future.add_done_callback(self.pool_work.pop)
        return future

    # ---- what these jobs have left behind

    def threads_of(self, jobs: Collection[object]) -> set[threading.Thread]:
        return {thread for thread, job in self.threads.copy().items() if job in jobs}

    def process_pools_of(self, jobs: Collection[object]) -> set[object]:
        return {pool for job, pool in self.pool_work.copy().values() if job in jobs}

    def members(self, pool: object, children: Collection[BaseProcess]) -> list[BaseProcess]:
        """A process from before the recording belongs to the pool if the pool refers to it. Should it not, the exit waits."""
        referred = {id(value) for part in list(vars(pool).values()) if type(part) is dict for value in list(part.values())}
        return [child for child in children if id(child) in referred or (child in self.pools and self.pools[child]() is pool)]


owners = Owners()
