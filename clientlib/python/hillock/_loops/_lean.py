"""An asyncio loop with a cheaper turn. With one task at a time, asyncio's own turns would be a third of the package's work.

A turn in which no timer is due only has to poll and run what is ready, and this class does just that. It leaves every other turn to
asyncio. It uses private attributes of asyncio and selectors, so only on the versions of Python that the tests cover."""

# The signatures of the loop's methods differ between versions of mypy.
# mypy: disable-error-code="override"

from __future__ import annotations

import asyncio
import contextvars
import heapq
import io
import os
import select
import selectors
import sys
from collections.abc import Callable
from typing import Any

from ._alarm import Alarm

KNOWN_VERSION = sys.implementation.name == "cpython" and sys.version_info < (3, 15)
POLL_MAX_S = 3600.0
CANCELLED_MAX = 100  # timers; above this, asyncio may want to rebuild its heap
NOT_ONLY_WRITABLE, NOT_ONLY_READABLE = ~getattr(select, "EPOLLOUT", 0), ~getattr(select, "EPOLLIN", 0)  # an error counts as both
ONE_EVENT = (1).to_bytes(8, sys.byteorder)  # for an eventfd


class LeanLoop(asyncio.SelectorEventLoop):
    _ready: Any
    _scheduled: list[Any]
    _selector: Any
    _timer_cancelled_count: int
    _stopping: bool
    _debug: bool
    _waker: io.FileIO | None = None

    def __init__(self, selector: selectors.BaseSelector | None = None) -> None:
        super().__init__(selector)
        self._is_lean = KNOWN_VERSION and type(self._selector) is getattr(selectors, "EpollSelector", None)
        self.noted_alarms: dict[Alarm, float] | None = {} if self._is_lean else None
        self.pid = os.getpid()

        # Other threads wake the loop by an eventfd. It is edge-triggered, so unlike asyncio's socket it never has to be read.
        if self._is_lean and hasattr(os, "eventfd"):
            self._waker = io.FileIO(os.eventfd(0), "w")
            self._selector._selector.register(self._waker, select.EPOLLIN | select.EPOLLET)

    def close(self) -> None:
        super().close()
        if self._waker:
            self._waker.close()

    def call_soon_threadsafe(self, callback: Callable[..., object], *args: Any,
                             context: contextvars.Context | None = None) -> asyncio.Handle:
        is_inherited = self.pid != os.getpid()  # a child of fork may have reused the descriptor
        if not self._waker or self._waker.closed or is_inherited or self._debug:
            return super().call_soon_threadsafe(callback, *args, context=context)

        self._ready.append(handle := asyncio.Handle(callback, args, self, context))
        self._waker.write(ONE_EVENT)
        return handle

    def _run_once(self) -> None:
        if not self._is_lean:
            super()._run_once()  # type: ignore[misc]
            return

        ready, timers, alarms, now = self._ready, self._scheduled, self.noted_alarms, self.time()
        while timers and timers[0]._cancelled:
            self._timer_cancelled_count -= 1
            heapq.heappop(timers)._scheduled = False

        wait = timers[0]._when - now if timers else POLL_MAX_S
        if alarms and (until_alarm := min(alarms.values()) - now) < wait:
            wait = until_alarm

        if not wait > 0.0 or self._stopping or self._debug or self._timer_cancelled_count > CANCELLED_MAX:  # NaN is due at once
            while alarms:  # asyncio knows only its own timers
                alarm, when = alarms.popitem()
                alarm.schedule(when)
            super()._run_once()  # type: ignore[misc]
            return

        for descriptor, events in self._selector._selector.poll(0 if ready else wait if wait < POLL_MAX_S else POLL_MAX_S):
            if key := self._selector._fd_to_key.get(descriptor):
                reader, writer = key.data
                if reader and events & NOT_ONLY_WRITABLE:
                    ready.append(reader)
                if writer and events & NOT_ONLY_READABLE:
                    ready.append(writer)

        for _ in range(len(ready)):  # what these callbacks schedule belongs to the next turn
            handle = ready.popleft()
            if not handle._cancelled:
                handle._run()
