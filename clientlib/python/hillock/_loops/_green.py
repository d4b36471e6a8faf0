"""Threads and queues that also work in a process that gevent has patched, before or after this module was imported."""

from __future__ import annotations

import _thread
import collections
import contextlib
import contextvars
import functools
import importlib
import io
import logging
import os
import queue
import sys
import threading
import types
import weakref
from collections.abc import Callable
from typing import IO, Any, Protocol

from ._clock import monotonic


class Queue(Protocol):
    """What queue.SimpleQueue has. `get` raises queue.Empty after its timeout."""

    def put(self, item: Any, /) -> None: ...
    def get(self, *, timeout: float | None = None) -> Any: ...


StartThread = Callable[[Callable[[], object], str], None]  # takes the thread's function and its name
_main_hubs: dict[int, Any] = {}  # by process
own_threads: weakref.WeakSet[threading.Thread] = weakref.WeakSet()  # those that the package has started
_was_patched = False  # remembered, because sys.modules is emptied at exit


def patched() -> bool:
    """True if gevent has patched the standard library."""
    global _was_patched
    if not _was_patched:
        monkey: Any = sys.modules.get("gevent.monkey")
        _was_patched = hasattr(monkey, "is_anything_patched") and monkey.is_anything_patched()
    return _was_patched


def native(module: types.ModuleType, name: str) -> Any:
    """A name of the standard library as it was before gevent patched it. What a finalizer needs must be looked up earlier."""
    if patched() and not sys.is_finalizing():
        return sys.modules["gevent.monkey"].get_original(module.__name__, name)
    return getattr(module, name)


native_queue: Callable[[], Queue] = native(queue, "SimpleQueue")

# Since version 25.8, gevent leaves the closing to the hub of the calling thread. The package's threads never run theirs.
native_close: Callable[[int], None] = native(os, "close")


def spawn(target: Callable[[], object], name: str) -> None:
    """Starts a daemon thread of the operating system, never a greenlet. Raises RuntimeError if the interpreter refuses it."""
    if patched():
        native(_thread, "start_new_thread")(target, ())
    else:
        _spawn_as_patched(target, name)


def _spawn_as_patched(target: Callable[[], object], name: str) -> None:
    own_threads.add(thread := threading.Thread(target=target, name=name, daemon=True))
    thread.start()


def for_functions(in_own_thread: bool) -> tuple[Queue, StartThread]:
    """A queue of orders, and the way to start the threads that read it and run the program's functions. Under gevent these are greenlets
    of the main thread, because the program's sockets and locks belong to that thread.

    `in_own_thread`: the orders come from a loop of the package, not from one that runs among the program's greenlets."""
    if not patched():
        return native_queue(), spawn
    if not in_own_thread:
        return GreenQueue(), _spawn_as_patched
    return GreenQueue(), _spawn_greenlet if _threads_are_greenlets() else spawn


def _threads_are_greenlets() -> bool:
    return os.getpid() in _main_hubs and bool(sys.modules["gevent.monkey"].is_module_patched("threading"))


def _spawn_greenlet(target: Callable[[], object], name: str) -> None:
    _main_hubs[os.getpid()].loop.run_callback_threadsafe(sys.modules["gevent"].spawn, target)


def log_errors_in_main_thread(record: logging.LogRecord) -> bool:
    """A filter for the package's logger. Under gevent, a thread that a log handler starts is a greenlet of the thread that logs, and the
    package's threads run no greenlets. Sentry starts its sender at the first error, and would then never send anything.

    Warnings stay where they are, because some of them report that the main thread is stuck."""
    if record.levelno < logging.ERROR or sys.is_finalizing() or not _threads_are_greenlets():
        return True
    if _main_hubs[os.getpid()].thread_ident == native(_thread, "get_ident")():
        return True

    _spawn_greenlet(functools.partial(contextvars.copy_context().run, logging.getLogger(record.name).handle, record), "hillock log")
    return False


def new_queue() -> Queue:
    """A queue in which the calling thread or greenlet can wait."""
    if not patched():
        return native_queue()
    if (hub := sys.modules["gevent"].get_hub()).loop.default:
        _main_hubs[os.getpid()] = hub
    return GreenQueue()


def open_pipe(descriptor: int) -> IO[bytes]:
    """For reading. Under gevent a read suspends only its greenlet, because the others may be doing the work of a coroutine."""
    if patched():
        return io.BufferedReader(GreenPipe(descriptor, closefd=False))
    return open(descriptor, "rb", closefd=False)


class GreenPipe(io.FileIO):
    def readinto(self, buffer: Any, /) -> Any:
        importlib.import_module("gevent.socket").wait_read(self.fileno())
        return super().readinto(buffer)


class GreenQueue:
    """Any thread may put. `get` suspends only its greenlet. The queues of gevent itself are for one thread."""

    def __init__(self) -> None:
        self.items: collections.deque[Any] = collections.deque()
        self.readers: collections.deque[Callable[[], object]] = collections.deque()

    def put(self, item: Any, /) -> None:
        self.items.append(item)
        self.wake()

    def wake(self) -> None:
        with contextlib.suppress(IndexError):
            self.readers.pop()()

    def get(self, *, timeout: float | None = None) -> Any:
        until = monotonic() + (threading.TIMEOUT_MAX if timeout is None else timeout)
        while True:
            try:
                item = self.items.popleft()
            except IndexError:
                if (left := until - monotonic()) <= 0:
                    raise queue.Empty from None
                self.wait(min(left, 3600))  # without a timer, gevent would take the wait for a deadlock
                continue
            if self.items:  # this reader may have been woken for two items
                self.wake()
            return item

    def wait(self, seconds: float) -> None:
        event = importlib.import_module("gevent.event").Event()
        self.readers.append(reader := functools.partial(sys.modules["gevent"].get_hub().loop.run_callback_threadsafe, event.set))
        try:
            if not self.items:
                event.wait(seconds)
        finally:
            with contextlib.suppress(ValueError):
                self.readers.remove(reader)
