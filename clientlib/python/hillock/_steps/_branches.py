"""Finds out whether a handler has a branch that is at work outside of steps, and could therefore still reach one.

1. The branches are the asyncio tasks that have inherited the handler's context, and the threads that have taken a step.
2. A task that only waits for other branches is idle, because those are examined too. Python has no public interface for what a task waits
   for, so the task's own loop looks at its coroutines. Anything unknown counts as work.
3. Nothing looks into another thread. A thread that comes too late for a suspension gets a replay; see _late.py.
4. Listing all tasks is slow in a large worker, so one search serves all deliveries that have asked since the last one."""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextlib
import contextvars
import gc
import queue
import sys
import threading
import weakref
from collections.abc import Collection, Iterator
from types import FrameType
from typing import TYPE_CHECKING, Any, NamedTuple

from .._loop import Loop, hop, resolve, running_loop
from .._waits import RUNNING

if TYPE_CHECKING:
    from .._job import Job

# UNSURE: a task waits for a lock, an event or a queue, which may depend on a step or not. UNSEEN: a thread is alive outside of steps.
IDLE, UNSURE, UNSEEN, BUSY = range(4)
ANSWER_WITHIN = 1.0  # seconds after which a loop that has not answered counts as busy; it may also have ended meanwhile
INSIDE: contextvars.ContextVar[tuple[object, str] | None] = contextvars.ContextVar("hillock_step", default=None)  # the Replay and the name
LIBRARY = __name__.partition(".")[0]
EXECUTOR = "concurrent.futures.thread"
JOINING = ("asyncio.tasks", "asyncio.taskgroups", "anyio._backends._asyncio")
JOINABLE = (asyncio.Future, concurrent.futures.Future, threading.Thread)


class Finding(NamedTuple):
    state: int = IDLE
    branch: str = ""
    queued: tuple[object, ...] = ()  # the tasks that wait for an asyncio lock or semaphore, and the work that waits for a thread


def _module(frame: FrameType) -> str:
    return str(frame.f_globals.get("__name__"))


def _package(frame: FrameType) -> str:
    return _module(frame).partition(".")[0]


def _is_application(frame: FrameType) -> bool:
    return _package(frame) not in (LIBRARY, "asyncio", "threading", "concurrent")


def _own_stack() -> Iterator[FrameType]:
    """From the innermost frame outwards."""
    frame: FrameType | None = sys._getframe(1)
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


def _joined(frame: FrameType) -> list[Any]:
    """The futures and threads that a coroutine of the standard library or of anyio waits for."""
    values = [frame.f_locals.get(name) for name in ("self", "fut", "fs", "pending", "worker")]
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


def _pool_queue(thread: threading.Thread) -> object:
    """The queue from which the thread of an executor takes its work. None for other threads."""
    if getattr(getattr(thread, "_target", None), "__module__", "") != EXECUTOR:
        return None
    return next((one for one in getattr(thread, "_args", ()) if type(one) is queue.SimpleQueue), None)


def _queued_futures(pool_queue: object) -> list[object]:
    """Before Python 3.13, the queue holds a list."""
    items = [item for part in gc.get_referents(pool_queue) for item in (part if type(part) is list else [part])]
    return [item.future for item in items if hasattr(item, "future")]


def _has_ended(branch: Any) -> bool:
    return not branch.is_alive() if isinstance(branch, threading.Thread) else bool(branch.done())


def running_branch() -> object:
    """The asyncio task or the thread of the caller. A thread of an executor runs many branches, so there it is the future of its work."""
    if running_loop():
        return asyncio.current_task()

    thread = threading.current_thread()
    if _pool_queue(thread) is None:
        return thread
    work = (frame.f_locals.get("self") for frame in _own_stack() if _module(frame) == EXECUTOR)
    return next((item.future for item in work if item is not None and hasattr(item, "future")), thread)


class Branches:
    def __init__(self, job: Job) -> None:
        self.job = job
        self.holds: set[object] = set()  # one for each `Steps.hold` that has not ended
        self.step_loops: set[Loop] = set()
        self.has_threads = False  # a step was taken in a thread without the handler's context, which no task is known to await
        self.threads: set[object] = set()  # the branches that have taken those steps
        self.pool_queues: set[object] = set()
        self.packages = {_package(frame) for frame in _own_stack()}  # they include that of the handler

    def enter(self) -> object:
        """Notes that the caller takes a step, and returns its branch."""
        branch = running_branch()
        if loop := running_loop():
            self.step_loops.add(loop)
            return branch

        thread = threading.current_thread()
        if (pool_queue := _pool_queue(thread)) is not None:
            self.pool_queues.add(pool_queue)
        if RUNNING.get() is not self.job:
            self.has_threads = True
            if not isinstance(thread, getattr(threading, "_DummyThread")):  # a greenlet or a foreign thread seems to live for ever
                self.threads.add(branch)
        return branch

    @contextlib.contextmanager
    def hold(self) -> Iterator[None]:
        self.holds.add(token := object())
        try:
            yield
        finally:
            self.holds.discard(token)

    def loops(self) -> list[Loop]:
        """Those on which steps were taken, and that of the handler."""
        loops = {*self.step_loops.copy(), self.job.running and self.job.running.get_loop()}
        return [loop for loop in loops if loop and loop.is_running()]

    async def examine(self, in_steps: Collection[object]) -> Finding:
        """Returns the busiest branch."""
        found = [await self.examine_loop(loop, in_steps) for loop in self.loops()]

        self.threads -= {branch for branch in self.threads.copy() if _has_ended(branch)}
        if not self.threads.issubset(in_steps):
            found.append(Finding(UNSEEN, "a thread"))
        if self.holds:
            found.append(Finding(BUSY, "a block of step.hold"))

        queued = [task for finding in found for task in finding.queued]
        queued += [future for pool_queue in self.pool_queues.copy() for future in _queued_futures(pool_queue)]
        return max(found, key=lambda finding: finding.state, default=Finding())._replace(queued=tuple(queued))

    async def examine_loop(self, loop: Loop, in_steps: Collection[object]) -> Finding:
        try:
            return await asyncio.wait_for(hop(loop, _ask(self, in_steps)), ANSWER_WITHIN)
        except (asyncio.TimeoutError, RuntimeError):  # RuntimeError: the loop has been closed
            return Finding(BUSY, "an event loop")

    def owns(self, task: asyncio.Task[Any]) -> bool:
        """For a task with the job's context. It is no branch if it runs only an installed library, such as for a connection."""
        frames = _awaits(task)
        return all(_module(frame).startswith("asyncio.") for frame in frames) or any(
            "-packages" not in frame.f_code.co_filename or _package(frame) in self.packages for frame in frames if _is_application(frame))


class Question(NamedTuple):
    """What `_search` finds out for one delivery on one loop."""
    branches: Branches
    in_steps: Collection[object]
    answer: asyncio.Future[Finding]
    tasks: set[asyncio.Task[Any]]

    def busiest(self) -> Finding:
        found = [Finding(self.of_task(task), task.get_name()) for task in self.tasks if task not in self.in_steps]
        queued = [task for task in self.tasks for frame in _awaits(task)[-1:]
                  if (_module(frame), frame.f_code.co_name) == ("asyncio.locks", "acquire")]
        return max(found, default=Finding())._replace(queued=tuple(queued))

    def of_task(self, task: asyncio.Task[Any]) -> int:
        if not (waiter := getattr(task, "_fut_waiter", None)) or waiter.done():
            return BUSY
        frames = _awaits(task)[-1:]
        if any(_module(frame) in ("asyncio.locks", "asyncio.queues") for frame in frames):
            return UNSURE
        joined = [one for frame in frames if _module(frame) in JOINING for one in _joined(frame)]
        return self.of_join([source for one in joined or [waiter] for source in _sources(one)])

    def of_join(self, joined: list[Any]) -> int:
        unfinished = [one for one in joined if not _has_ended(one)]
        if not unfinished:
            return BUSY

        foreign = [one for one in unfinished if not self.is_accounted_for(one)]
        if not foreign:
            return IDLE
        return UNSURE if all(map(self.may_depend_on_steps, foreign)) else BUSY

    def is_accounted_for(self, awaited: object) -> bool:
        return awaited in self.in_steps or awaited in self.tasks or (isinstance(awaited, asyncio.Task) and self.of_task(awaited) == IDLE)

    def may_depend_on_steps(self, awaited: object) -> bool:
        """The work of an executor may wait for a thread that a step occupies, or for other threads that it has started."""
        if not isinstance(awaited, concurrent.futures.Future):
            return False
        return not awaited.running() or not self.branches.threads.isdisjoint(self.in_steps)


_questions: weakref.WeakKeyDictionary[Loop, list[Question]] = weakref.WeakKeyDictionary()  # by the loop that has a search scheduled


async def _ask(branches: Branches, in_steps: Collection[object]) -> Finding:
    """Runs on the loop whose tasks are examined."""
    loop = asyncio.get_running_loop()
    if loop not in _questions:
        loop.call_soon(_answer_questions, loop, context=contextvars.Context())
    _questions.setdefault(loop, []).append(question := Question(branches, in_steps, loop.create_future(), set()))
    return await question.answer


def _search(questions: list[Question]) -> None:
    """Fills in their tasks. A task that the function of a step has started is no branch."""
    askers = {id(question.branches.job): question for question in questions}
    for task in asyncio.all_tasks():
        job = (context := _context(task)).get(RUNNING)
        if (question := askers.get(id(job))) and context.get(INSIDE) is None and question.branches.owns(task):
            question.tasks.add(task)


def _answer_questions(loop: Loop) -> None:
    """The pause after a search is four times as long as the search, up to half a second."""
    if not (questions := _questions.pop(loop)):
        return
    began, _questions[loop] = loop.time(), []
    try:
        _search(questions)
        findings = [question.busiest() for question in questions]
    except Exception:  # this Python has other internals
        findings = [Finding(UNSURE)] * len(questions)
    for question, finding in zip(questions, findings):
        resolve(question.answer, finding)
    loop.call_later(min(4 * (loop.time() - began), 0.5), _answer_questions, loop)
