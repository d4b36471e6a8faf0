"""What runs around a worker and around each of its tasks: the application's hooks, Django's connection handling, and the current task."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import inspect
import logging
import sys
from collections.abc import AsyncGenerator, Callable, Generator
from typing import Any, TypeVar

from . import _django
from ._annotations import signature_of
from ._failure import Failed, failure_of
from ._job import Context, Handler, job_of, running_context
from ._loop import Loop, block
from ._net._link import log
from ._policy import RetryPolicy
from ._tracking import start_tracking
from ._worker._retry import is_final
from .errors import Retry, TimeLimitExceeded

Hook = Callable[..., Any]
AnyHook = TypeVar("AnyHook", bound=Hook)


def current_task() -> Context | None:
    """The Context of the task or call that this thread or coroutine is running, or None outside of one."""
    return running_context()


def add_task_to_log_records() -> None:
    """The attributes have a prefix because logging refuses an `extra` field that a record already has."""
    make = logging.getLogRecordFactory()

    def with_task(*args: Any, **named: Any) -> logging.LogRecord:
        record = make(*args, **named)
        job = current_task()
        record.hillock_task, record.hillock_function, record.hillock_attempt = (job.task, job.type, job.attempt) if job else (0, "", 0)
        return record
    if not hasattr(make("", 0, "", 0, "", (), None), "hillock_task"):
        logging.setLogRecordFactory(with_task)


def _uses_django() -> bool:
    return "django.db" in sys.modules and _django.is_set_up()


@contextlib.contextmanager
def _logged(hook: Hook) -> Generator[None, None, None]:
    """The work is over, so an error of a hook changes nothing about it."""
    try:
        yield
    except Exception:
        log.exception("the hook %s raised an exception", getattr(hook, "__qualname__", hook))


async def _finished(out: Any) -> None:
    if inspect.isawaitable(out):
        await out


class Hooks:
    def __init__(self) -> None:
        self.on_worker_start: list[Hook] = []
        self.on_start: list[Hook] = []
        self.on_stop: list[Hook] = []
        self.before: list[Hook] = []
        self.after: list[Hook] = []
        self.on_failure: list[Hook] = []
        self.policies: dict[str, RetryPolicy] = {}  # by service
        self.per_task = False  # whether any of the last three has a hook
        self.loop: Loop | None = None  # of the app's coroutines; None while the app is not started

    def add(self, hooks: list[Hook], hook: AnyHook, *arguments: str) -> AnyHook:
        try:
            signature_of(hook).bind(*arguments)
        except TypeError:
            raise TypeError(f"this hook must be a function that takes ({', '.join(arguments)}); got {hook!r}") from None
        except ValueError:  # a built-in function without a signature
            pass
        name = getattr(hook, "__module__", None), getattr(hook, "__qualname__", "<")
        if name[0] == "__main__" and "<" not in name[1] and inspect.isfunction(hook):  # a notebook cell that runs again replaces its hook
            hooks[:] = [one for one in hooks if (getattr(one, "__module__", None), getattr(one, "__qualname__", "")) != name]
        hooks.append(hook)
        self.per_task = bool(self.before or self.after or self.on_failure)
        self._prepare_for_steps()
        return hook

    def _prepare_for_steps(self) -> None:
        """A `before_task` hook can pass its Context on to any function. A process that runs no tasks never starts its hooks."""
        if self.before and self.loop:
            start_tracking()

    # ---- the worker

    @staticmethod
    async def _call(hook: Hook) -> None:
        """A plain function gets a thread, so that it may block."""
        def plain() -> Any:
            try:
                if _uses_django():
                    _django.prepare_connections()
                return hook()
            finally:
                if _uses_django():
                    _django.close_connections()
        await _finished(hook() if inspect.iscoroutinefunction(hook) else await asyncio.to_thread(plain))

    async def start_worker(self) -> None:
        """In the process that holds the connection, before `start` in any process."""
        for hook in self.on_worker_start:
            await self._call(hook)

    async def start(self) -> None:
        """If a hook raises, the worker does not start, and the stop hooks do not run."""
        for hook in self.on_start:
            await self._call(hook)
        self.loop = asyncio.get_running_loop()
        self._prepare_for_steps()

    async def stop(self) -> None:
        started = self.loop
        self.loop = None
        for hook in reversed(self.on_stop) if started else ():
            with _logged(hook):
                await self._call(hook)

    # ---- a task in a thread

    def _wait(self, out: Any) -> None:
        if not inspect.isawaitable(out):
            return
        if self.loop and self.loop.is_running():
            block(self.loop, _finished(out))
        else:
            asyncio.run(_finished(out))

    @staticmethod
    def _failures(ctx: Context, error: BaseException | None) -> list[tuple[Context, BaseException | None]]:
        """The job with its exception if it has failed as a whole, or else the members of a batch that have failed."""
        job = job_of(ctx)
        if job.is_overdue:
            exceeded = TimeLimitExceeded(f"task {job.task} has exceeded its time limit")
            exceeded.__cause__ = error
            return [(ctx, exceeded)]

        is_no_failure = error is None or job.cancelled or isinstance(error, (Retry, GeneratorExit))
        if not is_no_failure and not (job.steps and job.steps._pause(error)):
            return [(ctx, error)]

        outcomes = [(member, job_of(member).outcome) for member in ctx.batch if not member.cancelled]
        return [(member, outcome.original) for member, outcome in outcomes if isinstance(outcome, Failed) and not outcome.failure.put_back]

    def _endings(self, ctx: Context, error: BaseException | None) -> list[tuple[Hook, tuple[Any, ...]]]:
        failures = self._failures(ctx, error)
        for failed, raised in failures:
            runs_alone_next = len(failed.batch) > 1
            if failed.task and raised is not None and not (job_of(failed).is_overdue or runs_alone_next):
                failed.last_attempt |= is_final(failure_of(raised), self.policies.get(failed.type))
        return [*((hook, failure) for failure in failures for hook in self.on_failure), *((hook, (ctx,)) for hook in reversed(self.after))]

    def _end(self, job: Context, error: BaseException | None) -> None:
        for hook, arguments in self._endings(job, error):
            with _logged(hook):
                self._wait(hook(*arguments))
        if _uses_django():
            with _logged(_django.close_connections):
                _django.close_connections()

    def _items(self, job: Context, items: Generator[Any, None, None]) -> Generator[Any, None, None]:
        error = None
        try:
            yield from items
        except BaseException as raised:
            error = raised
            raise
        finally:
            self._end(job, error)

    def _in_thread(self, job: Context, handler: Handler) -> Any:
        try:
            if _uses_django():
                _django.prepare_connections()
                _django.reuse_caches()
            for hook in self.before:
                self._wait(hook(job))
            out = handler(job)
        except BaseException as error:
            self._end(job, error)
            raise
        if inspect.isgenerator(out):
            return self._items(job, out)
        if inspect.iscoroutine(out) or inspect.isasyncgen(out):  # a plain decorator has hidden the kind of the function
            return self._awaited(job, lambda _: out, True) if inspect.iscoroutine(out) else self._async_items(job, lambda _: out, True)
        self._end(job, None)
        return out

    # ---- a task on a loop

    @contextlib.asynccontextmanager
    async def _around(self, job: Context, begun: bool) -> AsyncGenerator[None, None]:
        async with contextlib.AsyncExitStack() as stack:
            if _uses_django():
                await stack.enter_async_context(_django.own_thread())
            error = None
            try:
                for hook in () if begun else self.before:
                    await _finished(hook(job))
                yield
            except BaseException as raised:
                error = raised
                raise
            finally:
                for hook, arguments in self._endings(job, error):
                    with _logged(hook):
                        await _finished(hook(*arguments))

    async def _awaited(self, job: Context, handler: Handler, begun: bool = False) -> Any:
        if not self.per_task and "django.db" not in sys.modules:
            return await handler(job)
        async with self._around(job, begun):
            return await handler(job)

    async def _async_items(self, job: Context, handler: Handler, begun: bool = False) -> AsyncGenerator[Any, None]:
        async with self._around(job, begun):
            items = handler(job)
            try:
                async for item in items:
                    yield item
            finally:
                await items.aclose()

    def wrap(self, handler: Handler) -> Handler:
        """A handler of the same kind, with everything around it."""
        def plain(job: Context) -> Any:
            return self._in_thread(job, handler) if self.per_task or "django.db" in sys.modules else handler(job)
        if inspect.iscoroutinefunction(handler):
            return functools.partial(Hooks._awaited, self, handler=handler)  # Python 3.9 sees no coroutine in a partial of a bound method
        if inspect.isasyncgenfunction(handler):
            return functools.partial(Hooks._async_items, self, handler=handler)
        return plain
