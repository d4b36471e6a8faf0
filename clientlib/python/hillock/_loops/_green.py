"""Threads and queues that also work in a process that gevent has patched, before or after this module was imported."""

from __future__ import annotations

import _thread
import collections
import contextlib
import functools
import importlib
import os
import queue
import select
import selectors
import sys
import threading
import types
from collections.abc import Callable
from typing import Any, Protocol

from ._clock import monotonic


class Queue(Protocol):
    """What queue.SimpleQueue has. `get` raises queue.Empty after its timeout."""

    def put(self, item: Any, /) -> None: ...
    def get(self, *, timeout: float | None = None) -> Any: ...


native_queue: Callable[[], Queue] = importlib.import_module("_queue").SimpleQueue  # gevent replaces the name in `queue` only
_originals: list[dict[str, dict[str, Any]]] = []  # what gevent has replaced; kept here because sys.modules is emptied at exit
_main_hubs: dict[int, Any] = {}  # by process


def patched() -> bool:
    """True if gevent has patched the standard library."""
    if not _originals and (monkey := sys.modules.get("gevent.monkey")) and hasattr(monkey, "saved"):
        _originals.append(monkey.saved)
    return bool(_originals and _originals[0])


def native(module: types.ModuleType, name: str) -> Any:
    """A function of the standard library as it was before gevent patched it."""
    return (patched() and _originals[0].get(module.__name__, {}).get(name)) or getattr(module, name)


def native_selector() -> selectors.BaseSelector | None:
    """A selector that does not need the hub of gevent, which stops working while the interpreter finalizes. None: use the default."""
    if not patched() or not hasattr(selectors, "PollSelector"):
        return None
    selector: selectors.BaseSelector = type("NativeSelector", (selectors.PollSelector,), {"_selector_cls": native(select, "poll")})()
    return selector


def spawn(target: Callable[[], object], name: str) -> None:
    """Starts a daemon thread of the operating system, never a greenlet. Raises RuntimeError if the interpreter refuses it."""
    if patched():
        native(_thread, "start_new_thread")(target, ())
    else:
        _spawn_as_patched(target, name)


def _spawn_as_patched(target: Callable[[], object], name: str) -> None:
    threading.Thread(target=target, name=name, daemon=True).start()


def for_functions(loop: object) -> tuple[Queue, Callable[[Callable[[], object], str], None]]:
    """A queue of orders, and the way to start the threads that read it and run the program's functions. Under gevent these are greenlets
    of the main thread, because the program's sockets and locks belong to that thread."""
    if not patched():
        return native_queue(), spawn
    if not hasattr(loop, "abandoned"):  # the program's own loop, which runs among its greenlets
        return GreenQueue(), _spawn_as_patched
    if os.getpid() not in _main_hubs or not sys.modules["gevent.monkey"].is_module_patched("threading"):
        return GreenQueue(), spawn
    return GreenQueue(), _spawn_greenlet


def _spawn_greenlet(target: Callable[[], object], name: str) -> None:
    _main_hubs[os.getpid()].loop.run_callback_threadsafe(sys.modules["gevent"].spawn, target)


def new_queue() -> Queue:
    """A queue in which the calling thread or greenlet can wait."""
    if not patched():
        return native_queue()
    if (hub := sys.modules["gevent"].get_hub()).loop.default:
        _main_hubs[os.getpid()] = hub
    return GreenQueue()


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
