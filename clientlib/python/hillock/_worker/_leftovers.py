"""Keeps work that a worker has given up from holding up the end of its process.

At exit the interpreter joins the threads of every concurrent.futures pool, daemons too, and then all other threads that are no daemons.
1. Nothing happens before the main thread has reached its end, or while a thread does work that may be the program's own.
2. After that, a signal interrupts the join, as Ctrl-C would. So atexit handlers and finalizers run, and the exit status is kept.
3. Work of a pool is not the program's own if a thread waits for it. The program's threads that do so are waited for themselves."""

from __future__ import annotations

import asyncio
import atexit
import concurrent.futures
import contextlib
import gc
import os
import pathlib
import queue
import signal
import sys
import threading
import traceback
import types
from collections.abc import Collection
from typing import Any

from .._job import Context
from .._loops._clock import monotonic
from .._loops._green import native_queue, patched, spawn
from .._net._link import log

LINGER = 1.0  # seconds that leftovers get to end by themselves
LOOK, QUIET_LOOKS = 0.05, 3  # seconds between two looks at the threads. A busy pool can seem idle for a moment, so one look is not enough


class _Interrupt(BaseException):
    pass


def _is_awaited(future: Any) -> bool:
    """True if a thread is in `result`, `wait` or `as_completed` for it."""
    return bool(future._waiters or future._condition._waiters)


def _unawaited_pool_work() -> int:
    """How many threads of all pools do work for which no thread waits."""
    kind = getattr(sys.modules["concurrent.futures.thread"], "_WorkItem")
    futures = [getattr(item, "future", None) for item in gc.get_referrers(kind) if type(item) is kind]
    return sum(1 for future in futures if future and future.running() and not _is_awaited(future))


def _child_processes(threads: Collection[int]) -> set[int]:
    """The ids of those that these threads have started. Only Linux tells."""
    children: set[int] = set()
    for thread in threading.enumerate():
        if thread.ident in threads:
            with contextlib.suppress(OSError):
                children.update(map(int, pathlib.Path(f"/proc/self/task/{thread.native_id}/children").read_text().split()))
    return children


def _pool_threads(kind: str, table: str) -> list[Any]:
    return list(getattr(sys.modules.get(f"concurrent.futures.{kind}"), table, ()))


class Leftovers:
    def __init__(self) -> None:
        self.jobs: dict[int, Context] = {}  # by thread
        self.helpers: set[threading.Thread] = set()  # of asyncio.to_thread
        self.everything = self.coroutines = False
        self.pid, self.until, self.quiet = 0, 0.0, 0

    def running(self) -> list[int]:
        return [thread for thread, job in self.jobs.copy().items() if not job._done]

    def exist(self) -> bool:
        return self.pid == os.getpid() and bool(self.everything or self.running() or any(one.is_alive() for one in self.helpers))

    def programs_own(self) -> list[threading.Thread]:
        """A thread inherits `daemon` from the thread that makes it, so those of a plain function are daemons."""
        if self.everything:
            return []
        others = {one for one in threading.enumerate() if not one.daemon and one is not threading.main_thread()} - self.helpers

        # Nothing says which thread has which work. That of the helpers is never awaited.
        pooled = others.intersection(_pool_threads("thread", "_threads_queues"))
        if pooled and _unawaited_pool_work() <= sum(one.is_alive() for one in self.helpers):
            others -= pooled

        for manager in _pool_threads("process", "_threads_wakeups"):
            futures = [item.future for item in list(manager.pending_work_items.values())]
            if not futures or any(map(_is_awaited, futures)):
                others.discard(manager)
        return list(others)

    def expect(self) -> None:
        self.until = monotonic() + LINGER
        if self.pid != os.getpid() and hasattr(signal, "pthread_kill") and not patched():
            self.pid, self.exiting, self.ended = os.getpid(), native_queue(), native_queue()
            with contextlib.suppress(RuntimeError):  # the main thread has ended already
                spawn(self.watch, "hillock exit")  # now, because Python 3.12 starts no thread at exit
                getattr(threading, "_register_atexit")(self.before_joins)

    def watch(self) -> None:
        self.exiting.get()
        try:
            while self.exist():
                self.quiet = 0 if self.programs_own() else self.quiet + 1
                if self.quiet >= QUIET_LOOKS and monotonic() >= self.until:
                    signal.pthread_kill(threading.main_thread().ident or 0, signal.SIGURG)  # ignored by default
                with contextlib.suppress(queue.Empty):
                    self.exiting.get(timeout=LOOK)
        finally:
            self.ended.put(None)

    def before_joins(self) -> None:
        if self.exist():
            with contextlib.suppress(ValueError):  # not the main thread
                handler = signal.signal(signal.SIGURG, self.interrupt)
                atexit.register(self.after_joins, handler, sys.unraisablehook)  # the last one registered runs first
                self.exiting.put(None)

    def interrupt(self, _: int, frame: types.FrameType | None) -> None:
        if self.quiet >= QUIET_LOOKS and any(one.f_code is getattr(threading, "_shutdown").__code__
                                             for one, _ in traceback.walk_stack(frame)):
            self.quiet = 0
            signal.signal(signal.SIGURG, signal.SIG_DFL)
            log.warning("process %d exits without waiting for threads that its functions have left running", self.pid)
            sys.unraisablehook = lambda _: None
            raise _Interrupt

    def after_joins(self, handler: Any, unraisable: Any) -> None:
        """Kills the processes for which the exit handler of multiprocessing would wait."""
        self.pid, sys.unraisablehook = 0, unraisable
        self.exiting.put(None)
        with contextlib.suppress(queue.Empty):
            self.ended.get(timeout=1)  # so that no signal reaches the program's handler, and no thread wakes during finalization
        signal.signal(signal.SIGURG, handler or signal.SIG_DFL)
        if multiprocessing := sys.modules.get("multiprocessing.process"):
            pooled = [process for one in _pool_threads("process", "_threads_wakeups") for process in list(one.processes.values())]
            theirs = _child_processes(self.running()) | {process.pid for process in pooled}
            for process in multiprocessing.active_children():
                if process.pid in theirs or (self.everything and not process.daemon):
                    process.kill()


_leftovers = Leftovers()


def log_outlasted(job: Context, fate: str) -> None:
    log.warning("%s is still running after the grace period: %s", f"task {job.task} ({job.type})" if job.task else f"a call of {job.type}",
                fate)


def abandon_thread(thread: int, job: Context) -> None:
    log_outlasted(job, "its thread is abandoned")
    _leftovers.jobs = {**{other: held for other, held in _leftovers.jobs.items() if not held._done}, thread: job}
    _leftovers.expect()


def abandon_coroutine(job: Context) -> None:
    log_outlasted(job, "it is cancelled")
    _leftovers.coroutines = True


def abandon_helpers(loop: asyncio.AbstractEventLoop) -> None:
    """For the worker's own loop. `asyncio.run` would wait for the threads in which cancelled coroutines have left work."""
    cancelled, _leftovers.coroutines = _leftovers.coroutines, False
    if cancelled and (executor := getattr(loop, "_default_executor", None)):
        loop.set_default_executor(concurrent.futures.ThreadPoolExecutor())
        executor.shutdown(wait=False)
        _leftovers.helpers.update(executor._threads)
        _leftovers.expect()


def abandon_everything() -> None:
    """For a child process, in which no program goes on after the stop hooks."""
    _leftovers.everything = True
    _leftovers.expect()
