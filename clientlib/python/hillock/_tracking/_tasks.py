"""The asyncio tasks of each job, and the future that each of them awaits."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import sys
import threading
import types
import weakref
from collections.abc import Awaitable, Coroutine
from typing import TYPE_CHECKING, Any, cast

from .._loop import Loop, T, running_loop
from .._loops._frames import drop_frame, hidden_frame
from .._waits import RUNNING
from ._wrapping import Function, without_wrappers, wrap_in_loops

if TYPE_CHECKING:
    from .._job import Job

INSIDE: contextvars.ContextVar[tuple[object, str] | None] = contextvars.ContextVar("hillock_step", default=None)  # the Replay and the name

# The task that runs this code, or that has passed its context variables to this thread.
CURRENT: contextvars.ContextVar[weakref.ref[Tracked] | None] = contextvars.ContextVar("hillock_task", default=None)

# Before Python 3.12, a task shows its context variables only when it passes them to `call_soon` with its first step.
SHOWS_VARIABLES = sys.version_info >= (3, 12)
_variables: weakref.WeakKeyDictionary[Any, weakref.ref[contextvars.Context]] = weakref.WeakKeyDictionary()  # they may refer to their task

# Also before Python 3.12, and only in a process without wrappers: the tasks that each loop had when its first handler began,
# and the job that each handler's task runs.
_before_handlers: weakref.WeakKeyDictionary[Loop, weakref.WeakSet[Any]] = weakref.WeakKeyDictionary()
_handlers: weakref.WeakKeyDictionary[Any, weakref.ref[Job]] = weakref.WeakKeyDictionary()


class Notes:
    """Of one job. They are weak, so that a task that nothing else refers to is collected. Any thread of the job may add to them."""

    __slots__ = ("joins", "makers", "sources", "tasks")

    def __init__(self) -> None:
        self.tasks: set[weakref.ref[Tracked]] = set()  # those that have not ended

        # By a task that is inside a call such as `asyncio.wait`: the futures of that call.
        self.joins: weakref.WeakKeyDictionary[Any, weakref.WeakSet[Any]] = weakref.WeakKeyDictionary()

        # By a pending future, such as that of `gather`: the futures that will complete it, and the task that has asked for it.
        self.sources: weakref.WeakKeyDictionary[Any, weakref.WeakSet[Any]] = weakref.WeakKeyDictionary()
        self.makers: weakref.WeakKeyDictionary[Any, weakref.ref[Any]] = weakref.WeakKeyDictionary()

    def unfinished(self) -> list[Tracked]:
        return [one for known in self.tasks.copy() if (one := known())]

    def forget_sources(self, future: object) -> None:
        self.sources.pop(future, None)
        self.makers.pop(future, None)

    def add_to_join(self, future: object) -> None:
        """A call such as `gather` makes a task for each coroutine, and shows those to nobody."""
        if self.joins and (task := running_task()) and (joined := self.joins.get(task)) is not None:
            joined.add(future)


def items_on(loop: Loop, notes: weakref.WeakKeyDictionary[Any, T]) -> list[tuple[Any, T]]:
    """The notes on the futures of this loop. Another thread may change the others meanwhile."""
    futures = [future for known in notes.keyrefs() if (future := known()) is not None]
    return [(future, notes[future]) for future in futures if future.get_loop() is loop]


def running_task() -> asyncio.Task[Any] | None:
    return asyncio.current_task() if running_loop() else None


def variables_of(task: asyncio.Task[Any]) -> contextvars.Context | None:
    """None if the task is older than the wrapper of its loop."""
    if sys.version_info >= (3, 12):
        return task.get_context()
    known = _variables.get(task)
    return known() if known else None


def _note_untracked_handler(job: Job) -> None:
    _handlers[asyncio.current_task()] = weakref.ref(job)
    if (loop := asyncio.get_running_loop()) not in _before_handlers:
        _before_handlers[loop] = weakref.WeakSet(asyncio.all_tasks())


def runs_handler_of(task: asyncio.Task[Any], job: Job) -> bool:
    known = _handlers.get(task)
    return known is not None and known() is job


def is_older_than_handlers(task: asyncio.Task[Any]) -> bool:
    return task in _before_handlers.get(task.get_loop(), ())


def current_tracked() -> Tracked | None:
    known = CURRENT.get()
    return known() if known else None


def noted_job() -> Job | None:
    """The caller's job, if it needs notes."""
    job = RUNNING.get()
    return job if job is not None and job.can_take_steps else None


def notes_of(job: Job) -> Notes:
    return job.notes or vars(job).setdefault("notes", Notes())  # one operation, because two threads may ask at once


class Tracked:
    """The notes on one task. Its Proxy keeps them alive and up to date."""

    __slots__ = ("__weakref__", "awaited", "coroutine", "has_begun", "is_apart", "is_handler", "is_judged", "is_stranger", "maker", "notes",
                 "task")

    def __init__(self, coroutine: Any, notes: Notes, is_apart: bool = False, is_handler: bool = False) -> None:
        self.coroutine = coroutine
        self.notes = notes
        self.is_handler = is_handler
        self.is_apart = is_apart  # the function of a step has started it, or it has got other context variables than the job's
        self.is_stranger = False  # only the task that has started it links it to the job, so it counts only if a branch awaits it
        self.task: asyncio.Task[Any] | None = None
        self.awaited: object = None  # None while it runs or is ready to
        self.has_begun = False
        self.is_judged = False  # the last examination has covered it, or else the task that has started it since
        self.maker: weakref.ref[Any] | None = None  # the task that has started it, if that one has no notes
        notes.tasks.add(weakref.ref(self, notes.tasks.discard))

    def note_maker(self) -> None:
        if self.is_stranger or (maker := running_task()) is None:
            return

        current = current_tracked()
        if current is not None and current.task is maker:
            self.is_judged = current.is_judged
        else:
            self.maker = weakref.ref(maker)

    def forget(self) -> None:
        self.notes.tasks.discard(weakref.ref(self))
        self.task = self.maker = None


class Proxy(Coroutine[Any, Any, Any]):
    """Stands between a task and its coroutine, and so sees each future that the coroutine yields. In all else it is the coroutine."""

    __slots__ = ("__weakref__", "tracked")
    tracked: Tracked

    def __init__(self, tracked: Tracked) -> None:
        object.__setattr__(self, "tracked", tracked)

    def send(self, value: Any = None, /) -> Any:
        one = self.tracked
        if not one.has_begun:
            one.has_begun = True
            one.task = one.task or asyncio.current_task()
            if RUNNING.get() is not None:  # otherwise the context is the application's
                CURRENT.set(weakref.ref(one))

        one.awaited = None
        try:
            one.awaited = one.coroutine.send(value)
        except BaseException as error:
            one.forget()
            drop_frame(error)
            raise
        return one.awaited

    __next__ = send  # a task calls this one

    def throw(self, *error: Any) -> Any:
        one = self.tracked
        one.awaited = None
        try:
            one.awaited = one.coroutine.throw(*error)
        except BaseException as raised:
            one.forget()
            drop_frame(raised)
            raise
        finally:
            del error  # the exception's traceback refers to this frame
        return one.awaited

    def close(self) -> None:
        self.tracked.forget()
        with hidden_frame:
            self.tracked.coroutine.close()

    def __await__(self) -> Any:
        """The application's task factory may await it in a coroutine of its own."""
        return self

    __iter__ = __await__

    def __getattr__(self, name: str) -> Any:
        coroutine = self.tracked.coroutine
        is_for_stack = name in ("cr_await", "cr_code", "cr_frame")  # as in `Task.get_stack`
        return getattr(without_wrappers(coroutine) if is_for_stack else coroutine, name)

    def __setattr__(self, name: str, value: object) -> None:
        setattr(self.tracked.coroutine, name, value)

    def __eq__(self, other: object) -> bool:
        return other is self or other is self.tracked.coroutine

    def __hash__(self) -> int:
        return hash(self.tracked.coroutine)

    def __repr__(self) -> str:
        return repr(self.tracked.coroutine)

    @property  # type: ignore[misc]
    def __class__(self) -> Any:
        """For `inspect.iscoroutine`."""
        return self.tracked.coroutine.__class__


class HandlerProxy(Proxy):
    """For the handler's own coroutine, which has yielded its first future already."""

    __slots__ = ()

    def send(self, value: Any = None, /) -> Any:
        one = self.tracked
        if one.has_begun:
            try:
                return super().send(value)
            except BaseException as error:
                drop_frame(error)
                raise

        one.has_begun = True
        one.task = asyncio.current_task()
        if (outer := current_tracked()) and outer.task is one.task:  # a plain function has returned the coroutine
            outer.forget()
        CURRENT.set(weakref.ref(one))
        return one.awaited

    __next__ = send


async def _as_coroutine(work: Awaitable[T]) -> T:
    return await work


async def tracked(work: Awaitable[T], job: Job) -> Any:
    """Awaits what the job's handler has returned. A handler that never waits gets no notes, which would slow it noticeably."""
    try:
        job.thread = threading.current_thread()  # a plain function may have returned the coroutine
        if job.predates_tracking and not SHOWS_VARIABLES:
            _note_untracked_handler(job)
        if job.predates_tracking or not job.can_take_steps:
            return await work

        coroutine = work if isinstance(work, types.CoroutineType) else _as_coroutine(work)
        try:
            awaited = coroutine.send(None)
        except StopIteration as end:
            return end.value

        handler = Tracked(coroutine, notes_of(job), is_handler=True)
        handler.awaited = awaited
        del awaited  # this frame lasts as long as the handler
        return await HandlerProxy(handler)
    except BaseException as error:
        drop_frame(error)
        raise


def _show_coroutine(task: Any, proxy: Proxy) -> None:
    """Lets `get_coro` of this task return the application's coroutine. The attribute must not refer to the task, or it makes a cycle."""
    coroutine = proxy.tracked.coroutine
    with contextlib.suppress(AttributeError):  # a task factory may return any future
        if task.get_coro() is proxy:  # or a factory has put its own coroutine around it
            task.get_coro = lambda: coroutine


def _job_of_running_task() -> Job | None:
    """For a caller that has entered other context variables, as with `Context().run`."""
    task = running_task()
    variables = variables_of(task) if task else None
    job = variables.get(RUNNING) if variables else None
    return job if job is not None and not job.handler_ended else None


def _noting_task(create_task: Function) -> Function:
    def wrapper(loop: Loop, coro: Any, *args: Any, **named: Any) -> Any:
        variables: contextvars.Context | None = named.get("context")
        own_job = RUNNING.get() if variables is None else variables.get(RUNNING)
        job = own_job or RUNNING.get() or _job_of_running_task()
        if job is None or not job.can_take_steps or type(coro) is Proxy or not asyncio.iscoroutine(coro):
            try:
                return create_task(loop, coro, *args, **named)
            except BaseException as error:
                drop_frame(error)
                raise

        step = INSIDE.get() if variables is None else variables.get(INSIDE)
        work = Tracked(coro, notes_of(job), is_apart=own_job is None or step is not None)
        work.is_stranger = own_job is None and RUNNING.get() is None
        work.note_maker()
        proxy = Proxy(work)
        try:
            task = create_task(loop, proxy, *args, **named)
        except BaseException as error:
            work.forget()
            drop_frame(error)
            raise

        if not task.done():  # an eager one may be
            work.task = cast("asyncio.Task[Any]", task)
            work.notes.add_to_join(task)
            _show_coroutine(task, proxy)
        return task
    return wrapper


def _noting_variables(call_soon: Function) -> Function:
    """Every callback of the process pays for this wrapper."""
    def wrapper(loop: Loop, callback: Function, *args: Any, context: contextvars.Context | None = None) -> Any:
        if context is not None and not args:  # the callback of a future has an argument
            task: Any = getattr(callback, "__self__", None)

            # A running task is past its first step, and so older than the wrapper. `Survey.misses_tasks` relies on not knowing it.
            if asyncio.isfuture(task) and task not in _variables and task is not asyncio.current_task(loop):
                _variables[task] = weakref.ref(context)

        try:
            return call_soon(loop, callback, *args, context=context)
        except BaseException as error:
            drop_frame(error)
            raise
    return wrapper


def track_tasks() -> None:
    wrap_in_loops("create_task", _noting_task)
    if not SHOWS_VARIABLES:
        wrap_in_loops("call_soon", _noting_variables)
