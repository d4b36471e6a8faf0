"""Keeps work that a worker has given up from holding up the end of its process.

At exit the interpreter joins the threads of every concurrent.futures pool, daemons too, and then all other threads that are no daemons.
1. Nothing happens before the main thread has reached its end. _owners.py and _tracking know which job each piece of work has.
2. The process pools that have such work are then broken, which ends their joins.
3. Once no thread does work that may be the program's own, a signal interrupts the join, as Ctrl-C would. So atexit handlers and
   finalizers run, and the exit status is kept."""

from __future__ import annotations

import asyncio
import atexit
import concurrent.futures
import contextlib
import gc
import importlib.util
import os
import queue
import signal
import sys
import threading
import weakref
from collections.abc import Callable
from typing import Any

from .._job import describe
from .._loops._clock import monotonic
from .._loops._green import native_queue, patched, spawn
from .._net._link import log
from .._tracking._threads import pool_threads_of
from ._delivery import Delivery
from ._owners import owners

LINGER = 1.0  # seconds that leftovers get to end by themselves
LOOK = 0.05  # seconds between two looks at the threads


class _Interrupt(BaseException):
    pass


def _call_before_joins(hook: Callable[[], None]) -> object:
    """Has the main thread call `hook` when it has reached its end, for as long as the caller keeps the returned object.

    An atexit handler would come only after the joins. But the module of ThreadPoolExecutor joins its threads before all others, and the
    module that was loaded last does so first. So a new copy of that module gets one thread, whose `join` is the hook."""
    spec = importlib.util.find_spec("concurrent.futures.thread")
    if not spec or not spec.loader:
        return None
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)

    with module.ThreadPoolExecutor(1) as pool:
        thread = pool.submit(threading.current_thread).result()
    thread.join = hook
    return thread


def _awaited_threads() -> set[threading.Thread]:
    """A thread inherits `daemon` from the thread that makes it, so none of these comes from a plain function."""
    return {thread for thread in threading.enumerate() if not thread.daemon and thread is not threading.main_thread()}


def _children() -> list[Any]:
    multiprocessing = sys.modules.get("multiprocessing")
    return list(multiprocessing.active_children()) if multiprocessing else []


def _process_pools() -> list[Any]:
    """An instance refers to its class."""
    kinds = (concurrent.futures.ProcessPoolExecutor, *concurrent.futures.ProcessPoolExecutor.__subclasses__())
    return [one for one in gc.get_referrers(*kinds) if type(one) in kinds]


class Leftovers:
    def __init__(self) -> None:
        self.functions: set[Delivery] = set()  # their threads were abandoned
        self.coroutines: weakref.WeakSet[Delivery] = weakref.WeakSet()  # they were cancelled
        self.given_up: set[Delivery] = set()  # those of both that were left when their time was over
        self.everything = self.may_interrupt = False
        self.pid = 0
        self.until = 0.0

    def jobs(self) -> set[Delivery]:
        busy = {job for job in self.coroutines.copy() if pool_threads_of([job]) or owners.process_pools_of([job])}
        return self.given_up or busy | {job for job in self.functions.copy() if not job.has_returned}

    def exist(self) -> bool:
        return self.pid == os.getpid() and bool(self.everything or self.jobs())

    def programs_own(self) -> set[threading.Thread]:
        return set() if self.everything else _awaited_threads() - pool_threads_of(self.given_up)

    def give_up(self) -> None:
        self.given_up = self.jobs()
        for pool in owners.process_pools_of(self.given_up):
            for process in owners.members(pool, _children()):
                process.kill()

        # The interpreter tells them to finish only after it has joined the thread pools.
        for other in _process_pools():
            other.shutdown(wait=False)

    def expect(self) -> None:
        self.until = monotonic() + LINGER
        if self.pid != os.getpid() and hasattr(signal, "pthread_kill") and not patched():
            self.pid = os.getpid()
            self.exiting = native_queue()
            self.ended = native_queue()
            with contextlib.suppress(RuntimeError):  # the main thread has ended already
                self.hook = _call_before_joins(self.before_joins)
                spawn(self.watch, "hillock exit")  # now, because Python 3.12 starts no thread at exit

    def watch(self) -> None:
        self.exiting.get()
        try:
            while self.exist():
                is_due = monotonic() >= self.until
                if is_due and not (self.given_up or self.everything):
                    self.give_up()

                self.may_interrupt = is_due and not self.programs_own()
                if self.may_interrupt:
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

    def interrupt(self, *_: object) -> None:
        # The signal may come after the last join. Python counts the main thread as alive until it has joined the pools.
        is_joining = threading.main_thread().is_alive() or _awaited_threads()
        if self.pid and self.may_interrupt and is_joining:
            self.may_interrupt = False
            signal.signal(signal.SIGURG, signal.SIG_DFL)
            log.warning("process %d exits without waiting for threads that its functions have left running", self.pid)
            sys.unraisablehook = lambda _: None
            raise _Interrupt

    def after_joins(self, handler: Any, unraisable: Any) -> None:
        """Kills the processes for which the exit handler of multiprocessing would wait."""
        self.pid = 0
        sys.unraisablehook = unraisable
        self.exiting.put(None)
        with contextlib.suppress(queue.Empty):
            self.ended.get(timeout=1)  # so that no signal reaches the program's handler, and no thread wakes during finalization
        signal.signal(signal.SIGURG, handler or signal.SIG_DFL)

        jobs = self.jobs()
        pooled = [process for pool in owners.process_pools_of(jobs) for process in owners.members(pool, _children())]
        for process in _children():
            if process in pooled or owners.starter(process) in jobs or (self.everything and not process.daemon):
                process.kill()


_leftovers = Leftovers()


def log_outlasted(job: Delivery, fate: str) -> None:
    log.warning("%s is still running after the grace period: %s", describe(job), fate)


def abandon_thread(job: Delivery) -> None:
    log_outlasted(job, "its thread is abandoned")
    _leftovers.functions = {job, *(other for other in _leftovers.functions if not other.has_returned)}
    _leftovers.expect()


def abandon_coroutine(job: Delivery) -> None:
    log_outlasted(job, "it is cancelled")
    _leftovers.coroutines.add(job)


def abandon_helpers(loop: asyncio.AbstractEventLoop) -> None:
    """For the worker's own loop. `asyncio.run` would wait for the threads in which cancelled coroutines have left work."""
    if pool_threads_of(_leftovers.coroutines):
        loop.set_default_executor(concurrent.futures.ThreadPoolExecutor())
    if _leftovers.jobs():
        _leftovers.expect()


def abandon_everything() -> None:
    """For a child process, in which no program goes on after the stop hooks."""
    _leftovers.everything = True
    _leftovers.expect()
