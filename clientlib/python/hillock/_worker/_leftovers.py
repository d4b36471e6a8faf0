"""Keeps work that a worker has given up from holding up the end of its process.

At exit Python waits for three things in turn: the pools of concurrent.futures, the other threads that are no daemons, and the children of
multiprocessing. It does not tell whose work a pool or a child has, so an abandoned function could be behind any of them.

1. Nothing happens before the main thread has reached its end, or if no abandoned function is left.
2. Pools get PATIENCE seconds. They get only LINGER if all threads are known to come from functions.
3. A signal then interrupts the wait, as Ctrl-C would. So atexit handlers and finalizers run, and the exit status is kept.
4. Children are killed when PATIENCE is over. If the pools have ended by themselves, the program's threads and the children of its
   main thread are known to be its own, and have no limit."""

from __future__ import annotations

import asyncio
import atexit
import concurrent.futures
import contextlib
import importlib.util
import os
import pathlib
import queue
import signal
import sys
import threading
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from .._job import Job, describe
from .._loops._clock import monotonic
from .._loops._green import native_queue, patched, spawn
from .._net._link import log

if TYPE_CHECKING:
    from multiprocessing.process import BaseProcess

LINGER = 1.0  # seconds from the end of the main thread
PATIENCE = 5.0  # the same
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


def _children() -> list[BaseProcess]:
    """Those that the exit would wait for."""
    multiprocessing = sys.modules.get("multiprocessing")
    return [child for child in multiprocessing.active_children() if not child.daemon] if multiprocessing else []


def _started_by_main_thread() -> set[int]:
    """Only Linux tells. The children of a fork server are not listed."""
    try:
        return set(map(int, pathlib.Path(f"/proc/self/task/{os.getpid()}/children").read_text().split()))
    except OSError:
        return set()


def _awaited_threads() -> set[threading.Thread]:
    """A thread inherits `daemon` from the thread that makes it, so none of these comes from a plain function."""
    return {thread for thread in threading.enumerate() if not thread.daemon and thread is not threading.main_thread()}


class Leftovers:
    def __init__(self) -> None:
        self.functions: set[Job] = set()  # their threads were abandoned
        self.has_cancelled_coroutine = False  # it may have left work in a pool
        self.helpers: set[threading.Thread] = set()  # those of asyncio.to_thread on the worker's own loop, which has ended
        self.everything = False  # no work of the program is left
        self.pid = 0  # of the process that is being watched
        self.linger_ends = self.patience_ends = 0.0
        self.is_joining = self.has_interrupted = False
        self.limited_children: list[BaseProcess] = []

    def exist(self) -> bool:
        has_running_function = any(not job.handler_ended for job in self.functions.copy())
        return self.pid == os.getpid() and (self.everything or self.has_cancelled_coroutine or has_running_function)

    def expect(self) -> None:
        if self.pid == os.getpid() or not hasattr(signal, "pthread_kill") or patched():
            return

        self.pid = os.getpid()
        self.wakeups = native_queue()
        self.signals_ended = native_queue()
        with contextlib.suppress(RuntimeError):  # the main thread has ended already
            self.hook = _call_before_joins(self.before_joins)
            spawn(self.watch, "hillock exit")  # now, because Python 3.12 starts no thread at exit

    def is_due(self) -> bool:
        """True if the main thread is in a join that is to be interrupted. Python counts it as alive until the pools have ended."""
        waits_for_pools = threading.main_thread().is_alive()
        if monotonic() < self.linger_ends or not self.exist():
            return False
        if self.everything:
            return waits_for_pools or bool(_awaited_threads())
        return waits_for_pools and (monotonic() >= self.patience_ends or _awaited_threads() <= self.helpers)

    # ---- in a thread of its own

    def watch(self) -> None:
        self.wakeups.get()
        while self.is_joining:
            if self.is_due():
                signal.pthread_kill(threading.main_thread().ident or 0, signal.SIGURG)  # ignored by default
            with contextlib.suppress(queue.Empty):
                self.wakeups.get(timeout=LOOK)
        self.signals_ended.put(None)

        # Not in the main thread, because the program's atexit handlers may end these children themselves.
        for child in self.limited_children:
            with contextlib.suppress(ValueError):  # the program has closed it
                child.join(max(self.patience_ends - monotonic(), 0))
                if child.is_alive() and (self.has_interrupted or self.exist()):
                    log.warning("killing process %d, which may have the work of an abandoned function", child.pid)
                    child.kill()

    # ---- in the main thread

    def before_joins(self) -> None:
        if not self.exist():
            return
        with contextlib.suppress(ValueError):  # not the main thread
            handler = signal.signal(signal.SIGURG, self.interrupt)
            atexit.register(self.after_joins, handler, sys.unraisablehook)  # the last one registered runs first
            self.linger_ends = monotonic() + LINGER
            self.patience_ends = monotonic() + (0 if self.everything else PATIENCE)
            self.is_joining = True
            self.wakeups.put(None)

    def interrupt(self, *_: object) -> None:
        if not self.is_joining or self.has_interrupted or not self.is_due():
            return

        self.has_interrupted = True
        names = sorted(thread.name for thread in _awaited_threads() - self.helpers)
        log.warning("process %d exits without waiting for threads that its functions have left running%s", self.pid,
                    f", or for these: {', '.join(names)}" if names else "")
        sys.unraisablehook = lambda _: None
        raise _Interrupt

    def after_joins(self, handler: Any, unraisable: Any) -> None:
        sys.unraisablehook = unraisable

        # The workers of a pool that was given up would wait for ever, whichever thread has started them.
        own = set() if self.has_interrupted or self.everything else _started_by_main_thread()
        self.limited_children = [child for child in _children() if child.pid not in own]

        self.is_joining = False
        self.wakeups.put(None)
        with contextlib.suppress(queue.Empty):
            self.signals_ended.get(timeout=1)  # so that no signal reaches the program's handler
        signal.signal(signal.SIGURG, handler or signal.SIG_DFL)


_leftovers = Leftovers()


def log_outlasted(job: Job, fate: str) -> None:
    log.warning("%s is still running after the grace period: %s", describe(job), fate)


def abandon_thread(job: Job) -> None:
    log_outlasted(job, "its thread is abandoned")
    _leftovers.functions = {job, *(other for other in _leftovers.functions if not other.handler_ended)}
    _leftovers.expect()


def abandon_everything() -> None:
    """For a child process, in which no program goes on after the stop hooks."""
    _leftovers.everything = True
    _leftovers.expect()


def abandon_coroutine(job: Job, loop: asyncio.AbstractEventLoop) -> None:
    log_outlasted(job, "it is cancelled")
    if executor := _executors.get(loop):
        executor.may_be_stuck = True


class DefaultExecutor:
    """The threads of asyncio.to_thread on a loop that the worker runs for itself. `asyncio.run` would wait for them."""

    def __init__(self) -> None:
        self.loop = asyncio.get_running_loop()
        self.may_be_stuck = False  # with the work of a coroutine that was cancelled at the end of the grace period
        self.threads: set[threading.Thread] = set()
        self.pool = concurrent.futures.ThreadPoolExecutor(thread_name_prefix="asyncio", initializer=self.note_thread)
        self.loop.set_default_executor(self.pool)
        _executors[self.loop] = self

    def note_thread(self) -> None:
        self.threads.add(threading.current_thread())

    def close(self) -> None:
        del _executors[self.loop]
        if self.may_be_stuck:
            self.loop.set_default_executor(concurrent.futures.ThreadPoolExecutor())
            self.pool.shutdown(wait=False)
            _leftovers.helpers |= self.threads
            _leftovers.has_cancelled_coroutine = True
            _leftovers.expect()


_executors: dict[asyncio.AbstractEventLoop, DefaultExecutor] = {}
