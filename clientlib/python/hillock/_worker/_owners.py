"""Records which job has started a process, or has given work to a process pool. _leftovers.py needs that at exit.

Python offers no way to ask afterwards, and no hook. So a process that serves functions wraps two public methods. The wrappers only
take notes. _tracking/_threads.py does the same for threads."""

from __future__ import annotations

import concurrent.futures
import contextlib
import weakref
from collections.abc import Collection
from typing import TYPE_CHECKING, Any

from .._loops._frames import hidden_frame
from .._tracking._threads import SUBMITTING_TO, owning_job, submitting_to
from .._tracking._wrapping import Function, wrap_method

if TYPE_CHECKING:
    from multiprocessing.process import BaseProcess


class Owners:
    def __init__(self) -> None:
        self.pool_work: dict[object, tuple[object, object]] = {}  # the job and the process pool of each unfinished future
        self.starters: weakref.WeakKeyDictionary[BaseProcess, weakref.ref[object]] = weakref.WeakKeyDictionary()  # the job of each
        self.pools: weakref.WeakKeyDictionary[BaseProcess, weakref.ref[object]] = weakref.WeakKeyDictionary()

    def start_recording(self) -> None:
        from multiprocessing.process import BaseProcess  # only a worker should pay for this import
        wrap_method(BaseProcess, "start", self.noting_start)
        with contextlib.suppress(RuntimeError):  # pools cannot be imported at exit
            wrap_method(concurrent.futures.ProcessPoolExecutor, "submit", self.noting_work)

    def noting_start(self, start: Function) -> Function:
        def wrapper(process: BaseProcess, /) -> None:
            pool = SUBMITTING_TO.get()
            if pool:
                self.pools[process] = weakref.ref(pool)
            elif job := owning_job():
                self.starters[process] = weakref.ref(job)
            with hidden_frame:
                start(process)
        return wrapper

    def noting_work(self, submit: Function) -> Function:
        def wrapper(pool: object, /, *args: Any, **named: Any) -> Any:
            with hidden_frame, submitting_to(pool):
                future = submit(pool, *args, **named)

            if job := owning_job():
                self.pool_work[future] = job, pool
                future.add_done_callback(self.pool_work.pop)
            return future
        return wrapper

    # ---- what these jobs have left behind

    def starter(self, process: BaseProcess) -> object:
        known = self.starters.get(process)
        return known() if known else None

    def process_pools_of(self, jobs: Collection[object]) -> set[object]:
        return {pool for job, pool in self.pool_work.copy().values() if job in jobs}

    def members(self, pool: object, children: Collection[BaseProcess]) -> list[BaseProcess]:
        """A process from before the recording belongs to the pool if the pool refers to it. Should it not, the exit waits."""
        referred = {id(value) for part in list(vars(pool).values()) if type(part) is dict for value in list(part.values())}
        return [child for child in children if id(child) in referred or (child in self.pools and self.pools[child]() is pool)]


owners = Owners()
