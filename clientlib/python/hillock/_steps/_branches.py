"""Finds out whether a handler has a branch that is at work outside of steps, and could therefore still reach one.

1. The branches are the asyncio tasks that have inherited the handler's context, and the threads whose variables refer to the job.
2. A branch that only waits for other branches is idle, because those are examined too.
3. Python has no public interface for what a task or a thread waits for, so this reads frames. Anything unknown counts as work."""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextvars
import functools
import gc
import itertools
import sys
import threading
from collections.abc import Callable, Collection, Iterator
from types import CellType, FrameType, FunctionType, MethodType
from typing import TYPE_CHECKING, Any, NamedTuple

from .._loop import Loop
from .._waits import RUNNING

if TYPE_CHECKING:
    from .._job import Context

IDLE, UNSURE, BUSY = range(3)  # UNSURE: it waits for a lock, an event or a queue, which may depend on a step or not
INSIDE: contextvars.ContextVar[tuple[object, str] | None] = contextvars.ContextVar("hillock_step", default=None)  # the Steps and the name
LIBRARY = __name__.partition(".")[0]
WAITING = ("threading", "queue", "concurrent.futures._base", "concurrent.futures.thread")
CALL = ("_target", "_args", "_kwargs", "fn", "args", "kwargs")  # the attributes of a Thread, and of the work of an executor
JOINABLE = (asyncio.Future, concurrent.futures.Future, threading.Thread)


class Finding(NamedTuple):
    state: int = IDLE
    branch: str = ""


def _module(frame: FrameType) -> str:
    return str(frame.f_globals.get("__name__"))


def _is_application(frame: FrameType) -> bool:
    return _module(frame).partition(".")[0] not in (LIBRARY, "asyncio", "threading", "concurrent")


def _stack(frame: FrameType | None) -> Iterator[FrameType]:
    """From the innermost frame outwards."""
    while frame:
        yield frame
        frame = frame.f_back


def _awaits(task: asyncio.Task[Any]) -> list[FrameType]:
    """From the outermost frame inwards."""
    frames = []
    coroutine: object = task.get_coro()
    while frame := getattr(coroutine, "cr_frame", None):
        frames.append(frame)
        coroutine = getattr(coroutine, "cr_await", None)
    return frames


def _context(task: asyncio.Task[Any]) -> contextvars.Context:
    if sys.version_info >= (3, 12):
        return task.get_context()
    return next((one for one in gc.get_referents(task) if isinstance(one, contextvars.Context)), contextvars.Context())


def _parts(values: list[Any], depth: int = 5) -> list[Any]:
    """The values, and what those contain that make up a call."""
    inner = [part for value in values if isinstance(value, (tuple, dict, CellType, MethodType, functools.partial))
             for part in gc.get_referents(value)[:20]]
    inner += [cell for value in values if isinstance(value, FunctionType) for cell in value.__closure__ or ()]
    return values + (_parts(inner, depth - 1) if inner and depth else [])


def _takes_work(stack: list[FrameType]) -> bool:
    """True for the moment in which a thread of an executor is about to begin some work, which may be a branch."""
    if not stack or (_module(stack[0]), stack[0].f_code.co_name) != ("concurrent.futures.thread", "_worker"):
        return False
    variables = stack[0].f_locals
    return bool(variables.get("work_item")) or not variables["work_queue"].empty()


def _joined(frame: FrameType) -> list[Any]:
    """The futures and threads that a function of the standard library waits for."""
    values = [frame.f_locals.get(name) for name in ("self", "fut", "fs", "pending")]
    values.append(getattr(values[0], "_tasks", None))  # of a TaskGroup
    return [one for value in values for one in (list(value) if isinstance(value, (set, list)) else [value]) if isinstance(one, JOINABLE)]


def _sources(future: Any) -> list[Any]:
    """What completes a future: the members of `gather`, the task in `shield`, the work of an executor, or else the future itself."""
    if children := getattr(future, "_children", None):
        return [source for child in children for source in _sources(child)]
    for callback, _ in () if isinstance(future, asyncio.Task) else getattr(future, "_callbacks", None) or ():
        if getattr(callback, "__module__", "") in ("asyncio.tasks", "asyncio.futures") and getattr(callback, "__closure__", None):
            cells = dict(zip(callback.__code__.co_freevars, callback.__closure__))
            if cell := cells.get("inner") or cells.get("source"):
                return _sources(cell.cell_contents)
    return [future]


class Branches:
    def __init__(self, job: Context) -> None:
        self.job = job
        self.threads: dict[int, Loop | None] = {}  # those that have taken steps, each with the loop that it runs
        self.tasks: set[asyncio.Task[Any]] = set()

    def enter(self) -> object:
        """Notes that the caller takes a step, and returns its task or thread."""
        loop = self.threads[threading.get_ident()] = asyncio._get_running_loop()
        return asyncio.current_task() if loop else threading.current_thread()

    def loops(self) -> list[Loop]:
        """Those on which steps were taken, and that of the handler."""
        loops = {*list(self.threads.values()), self.job._running and self.job._running.get_loop()}
        return [loop for loop in loops if loop and loop.is_running()]

    def examine(self, in_steps: Collection[object]) -> Finding:
        """Returns the busiest branch."""
        try:
            return self.search(in_steps)
        except (LookupError, ValueError, RuntimeError):  # a frame has changed meanwhile, or this Python has other internals
            return Finding(UNSURE)

    def search(self, in_steps: Collection[object]) -> Finding:
        """Listing the tasks is slow in a large worker, so that is skipped while a known one is busy."""
        self.tasks = {task for task in self.tasks if not task.done()}
        for task in self.tasks.difference(in_steps):
            if self.of_task(task, lambda one: isinstance(one, (asyncio.Task, concurrent.futures.Future))) == BUSY:
                return Finding(BUSY, task.get_name())
        self.tasks = {task for loop in self.loops() for task in asyncio.all_tasks(loop) if self.owns(task)}
        return self.busiest(in_steps)

    def owns(self, task: asyncio.Task[Any]) -> bool:
        """A task of this library is no branch. Nor is one that the function of a step has started, such as for a connection pool."""
        if (context := _context(task)).get(RUNNING) is not self.job or context.get(INSIDE) is not None:
            return False
        frames = _awaits(task)
        return any(map(_is_application, frames)) or all(_module(frame).startswith("asyncio.") for frame in frames)

    def busiest(self, in_steps: Collection[object]) -> Finding:
        stacks = self.stacks(in_steps)
        futures = [getattr(frame.f_locals.get("self"), "future", None) for stack in stacks.values() for frame in stack
                   if _module(frame) == "concurrent.futures.thread"]
        own = {*in_steps, *self.tasks, *stacks, *futures}.__contains__
        found = [Finding(self.of_task(task, own), task.get_name()) for task in self.tasks if task not in in_steps]
        found += [Finding(self.of_thread(stack, own), thread.name) for thread, stack in stacks.items() if thread not in in_steps]
        return max(found, default=Finding())

    def stacks(self, in_steps: Collection[object]) -> dict[threading.Thread, list[FrameType]]:
        """Of the branches that are threads. One that runs a loop is represented by its tasks."""
        frames, loops, stacks = sys._current_frames(), self.loops(), {}
        frames.pop(threading.get_ident(), None)
        for thread in threading.enumerate():
            stack = list(_stack(frames.get(thread.ident or 0)))
            runs_loop = self.threads.get(thread.ident or 0) in loops
            if thread in in_steps or (not runs_loop and (_takes_work(stack) or any(map(self.refers, stack)))):
                stacks[thread] = stack
        return stacks

    def refers(self, frame: FrameType) -> bool:
        """True if the frame has the job in a variable, or is about to call a function that has it."""
        if _is_application(frame):
            values = list(frame.f_locals.values()) if frame.f_code.co_name != "<module>" else []
        elif _module(frame) in WAITING and frame.f_code.co_name in ("run", "_bootstrap_inner"):
            values = _parts([getattr(frame.f_locals.get("self"), name, None) for name in CALL])
        else:
            return False
        return any(value is self.job or value is self.job._steps for value in values)

    def of_task(self, task: asyncio.Task[Any], own: Callable[[object], bool]) -> int:
        if not (waiter := getattr(task, "_fut_waiter", None)) or waiter.done():
            return BUSY
        frames = _awaits(task)[-1:]
        if any(_module(frame) in ("asyncio.locks", "asyncio.queues") for frame in frames):
            return UNSURE
        joined = [one for frame in frames if _module(frame) in ("asyncio.tasks", "asyncio.taskgroups") for one in _joined(frame)]
        return self.of_join([source for one in joined or [waiter] for source in _sources(one)], own)

    def of_thread(self, stack: list[FrameType], own: Callable[[object], bool]) -> int:
        waiting = list(itertools.takewhile(lambda frame: _module(frame) in WAITING and frame.f_code.co_name != "run", stack))
        if not waiting or waiting[0].f_code.co_name not in ("wait", "join", "_wait_for_tstate_lock"):
            return BUSY
        joined = [one for frame in waiting for one in _joined(frame)]
        return self.of_join(joined, own) if joined else UNSURE

    def of_join(self, joined: list[Any], own: Callable[[object], bool]) -> int:
        unfinished = [one for one in joined if (one.is_alive() if isinstance(one, threading.Thread) else not one.done())]
        foreign = [one for one in unfinished if not own(one)]
        if foreign and all(isinstance(one, concurrent.futures.Future) and not one.running() for one in foreign):
            return UNSURE  # the executor has no free thread, and the waiting steps may be the reason
        return BUSY if foreign or not unfinished else IDLE
