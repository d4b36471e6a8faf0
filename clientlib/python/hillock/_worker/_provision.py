"""Provisions: the callbacks that load and free what a function needs, such as a model, in one process.

1. The function runs only while it is loaded. A task or call that finds it unloaded starts the load and waits for it.
2. It is freed once no reservation holds it, no task or call uses it, and the linger time of unreserved work has passed.
3. Loading and freeing alternate and never overlap. One thread does both. A failed load is not freed."""

from __future__ import annotations

import asyncio
import contextlib
import importlib
import inspect
import queue
from collections.abc import AsyncIterator, Callable, Iterator
from typing import Any, TypeVar

from .._job import Context, Handler
from .._loop import Loop, background, block, resolve, tell
from .._loops._clock import monotonic
from .._loops._green import Queue, for_functions, new_queue
from .._net._link import log
from ..errors import Internal

Callback = TypeVar("Callback", bound=Callable[[], object])
Waiter = Callable[[Any], object]  # gets the exception of a failed load, or None
CANCEL_S = 1  # at a stop, how long cancelled work may take to return before the provision is abandoned
FREE_S = 5  # at a stop, the least time that on_unprovide gets


class Provision:
    def __init__(self, service: str) -> None:
        self.service, self.linger = service, 60.0
        self.load: Callable[[], object] = lambda: None
        self.free: Callable[[], object] = lambda: None
        self._loop: Loop | None = None
        self._lock = importlib.import_module("_thread").RLock()  # gevent's locks do not work between threads, and it leaves this one
        self._reserved = self._stopping = self._loaded = False
        self._users, self._keep_until = 0, 0.0
        self._waiters: list[Waiter] = []  # for the load that is running, or else for the next one
        self._changes: Queue | None = None  # wakes the thread; None if there is no thread

    def start(self, loop: Loop | None) -> None:
        """Serving begins. Callbacks that are coroutines run on `loop`, or else on the package's."""
        self._loop, self._stopping = loop, False

    def reserve(self, reserved: bool) -> None:
        """The first reservation has taken the function, or the last one has released it. For any thread; it does not wait."""
        with self._lock:
            self._reserved = reserved and not self._stopping
            self._wake()
            if self._reserved:
                with contextlib.suppress(RuntimeError):  # no thread can be started: the first call tries again, and reports it
                    self._when_loaded(lambda _: None)

    async def stop(self, grace: float) -> None:
        """Frees it now, unless a function that ignores its cancellation still uses it."""
        with self._lock:
            self._stopping, self._reserved, self._keep_until = True, False, 0
            self._wake()
        began = monotonic()
        while self._changes:
            if monotonic() - began > (CANCEL_S if self._users else max(grace, FREE_S)):
                log.warning("%s: stopping before on_unprovide has finished: the function or a callback is still running", self.service)
                return
            await asyncio.sleep(0.005)

    def _wake(self) -> None:
        if self._changes and self._loaded:
            self._changes.put(None)

    def _when_loaded(self, waiter: Waiter) -> None:
        with self._lock:
            if self._loaded:
                waiter(None)
                return
            if not self._changes:
                changes, start_thread = for_functions(in_own_thread=True)
                start_thread(lambda: self._work(changes), f"{self.service} provision")
                self._changes = changes
            self._waiters.append(waiter)

    # ---- the thread

    def _work(self, changes: Queue) -> None:
        while True:
            with self._lock:
                if not self._waiters or (self._stopping and not self._users):
                    self._changes, self._waiters = None, []
                    return
            error = self._run("on_provide", self.load)
            with self._lock:
                waiters, self._waiters, self._loaded = self._waiters, [], error is None
            for waiter in waiters:
                waiter(error)
            if error is None:
                self._wait_until_unused(changes)
                self._run("on_unprovide", self.free)

    def _wait_until_unused(self, changes: Queue) -> None:
        while True:
            with self._lock:
                left = 3600 if self._reserved or self._users else min(self._keep_until - monotonic(), 3600)
                if left <= 0:
                    self._loaded = False
                    return
            with contextlib.suppress(queue.Empty):
                changes.get(timeout=left)

    def _run(self, name: str, callback: Callable[[], object]) -> BaseException | None:
        try:
            if inspect.iscoroutine(out := callback()):
                block(self._loop or background(), out)
        except BaseException as error:
            log.error("%s: %s failed", self.service, name, exc_info=error)
            return error
        return None

    # ---- tasks and calls

    @contextlib.contextmanager
    def _use(self, job: Context) -> Iterator[None]:
        with self._lock:
            self._users, lingers = self._users + 1, bool(job.task) or not self._reserved
        try:
            yield
        finally:
            with self._lock:
                self._users -= 1
                if lingers and not self._stopping:
                    self._keep_until = monotonic() + self.linger
                if not self._users and not self._reserved:
                    self._wake()

    def _wait_for_load(self, job: Context) -> None:
        if not self._loaded:
            self._when_loaded((outcome := new_queue()).put)
            self._check(job, outcome.get())

    async def _await_load(self, job: Context) -> None:
        if not self._loaded:
            outcome = asyncio.get_running_loop().create_future()
            self._when_loaded(lambda error: tell(outcome.get_loop(), resolve, outcome, [error]))
            self._check(job, *await outcome)

    def _check(self, job: Context, error: BaseException | None) -> None:
        if error is not None:
            raise Internal(f"{self.service}: on_provide failed: {type(error).__name__}: {error}") from error
        job.check()

    def wrap(self, handler: Handler) -> Handler:
        """A handler of the same kind that waits for the load and holds it until the function has ended."""
        async def awaited(job: Context, out: Any = None) -> Any:
            with self._use(job):
                await self._await_load(job)
                return await (out or handler(job))

        async def async_items(job: Context, out: Any = None) -> AsyncIterator[Any]:
            with self._use(job):
                await self._await_load(job)
                out = out or handler(job)
                try:
                    async for item in out:
                        yield item
                finally:
                    await out.aclose()

        def items(job: Context, out: Any) -> Iterator[Any]:
            with self._use(job):
                self._wait_for_load(job)
                yield from out

        def plain(job: Context) -> Any:
            with self._use(job):
                self._wait_for_load(job)
                out = handler(job)
            if inspect.iscoroutine(out):  # the body of these three has not begun, and may never: each takes its own hold
                return awaited(job, out)
            if inspect.isasyncgen(out):
                return async_items(job, out)
            return items(job, out) if inspect.isgenerator(out) else out
        if inspect.iscoroutinefunction(handler):
            return awaited
        if inspect.isasyncgenfunction(handler):
            return async_items
        return plain
