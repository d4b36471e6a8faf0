"""Finds out whether a handler has a branch that is at work outside of steps, and could therefore still reach one.

1. The branches are the asyncio tasks that have inherited the handler's context, and the threads whose variables refer to the job.
2. A branch that only waits for other branches is idle, because those are examined too.
3. Python has no public interface for what a task or a thread waits for, so this reads frames. Anything unknown counts as work.
4. Listing all tasks and threads is slow in a large worker, so one search serves all deliveries that have asked since the last one."""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextvars
import functools
import gc
import itertools
import sys
import threading
import weakref
from collections.abc import Callable, Collection, Iterator
from types import CellType, FrameType, FunctionType, MethodType
from typing import TYPE_CHECKING, Any, NamedTuple

from .._loop import Loop, resolve
from .._loops._frames import collector_paused
from .._waits import RUNNING

if TYPE_CHECKING:
    from .._job import Context

IDLE, UNSURE, BUSY = range(3)  # UNSURE: it waits for a lock, an event or a queue, which may depend on a step or not
INSIDE: contextvars.ContextVar[tuple[object, str] | None] = contextvars.ContextVar("hillock_step", default=None)  # the Replay and the name
LIBRARY = __name__.partition(".")[0]
EXECUTOR = "concurrent.futures.thread"
WAITING = ("threading", "queue", "concurrent.futures._base", EXECUTOR)
JOINING = ("asyncio.tasks", "asyncio.taskgroups", "anyio._backends._asyncio")
CALL = ("_target", "_args", "_kwargs", "fn", "args", "kwargs", "task")  # the attributes of a Thread, and of the work of an executor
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
    """The values, and what those contain that make up a call. It avoids `isinstance`, which would evaluate a lazy object."""
    inner = [part for value in values if issubclass(type(value), (tuple, dict, CellType, MethodType, functools.partial))
             for part in gc.get_referents(value)[:20]]
    inner += [cell for value in values if type(value) is FunctionType for cell in value.__closure__ or ()]
    return values + (_parts(inner, depth - 1) if inner and depth else [])


def _calls(holders: list[Any]) -> list[Any]:
    return _parts([getattr(holder, name, None) for holder in holders for name in CALL])


def _variables(frame: FrameType) -> list[Any]:
    """What the frame has in its variables, or in the call that it is about to make."""
    if _is_application(frame):
        return list(frame.f_locals.values()) if frame.f_code.co_name != "<module>" else []
    if _module(frame) in ("threading", EXECUTOR) and frame.f_code.co_name in ("run", "_bootstrap_inner"):
        return _calls([frame.f_locals.get("self")])
    return []


def _is_executor_loop(frame: FrameType) -> bool:
    return (_module(frame), frame.f_code.co_name) == (EXECUTOR, "_worker")


def _queued_work(queue: object) -> list[Any]:
    """For the queue of an executor. Before Python 3.13, it holds a list."""
    return [item for part in gc.get_referents(queue) for item in (part if type(part) is list else [part]) if item]


def _next_work(stack: list[FrameType]) -> list[Any]:
    """As `_variables`, for the work that a free thread of an executor is about to begin."""
    if not stack or not _is_executor_loop(stack[0]):
        return []
    variables = stack[0].f_locals
    return _calls([variables.get("work_item"), *_queued_work(variables["work_queue"])][:20])


def _joined(frame: FrameType) -> list[Any]:
    """The futures and threads that a function of the standard library or of anyio waits for."""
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


def running_branch() -> object:
    """The asyncio task or the thread of the caller. A thread of an executor runs many branches, so there it is the piece of work."""
    if asyncio._get_running_loop():
        return asyncio.current_task()
    frames = (frame for frame in _stack(sys._getframe()) if frame.f_back and _is_executor_loop(frame.f_back))
    return next((frame.f_locals.get("self") for frame in frames), threading.current_thread())


def is_handlers_own(error: BaseException) -> bool:
    """For an exception that is being handled. False if the `except` block is around the worker, as in `except OSError: app.run()`."""
    stack = list(itertools.dropwhile(lambda frame: _package(frame) == LIBRARY, _stack(sys._getframe())))
    packages = [*map(_package, stack), "asyncio"]
    worker = packages.index(LIBRARY if LIBRARY in packages else "asyncio")  # a task of the handler may run on the program's own loop
    return not error.__traceback__ or error.__traceback__.tb_frame not in stack[worker:]


class Branches:
    def __init__(self, job: Context) -> None:
        self.job = job
        self.first: object = None  # the task or thread that has taken the first step
        self.are_several = False
        self.threads: dict[int, Loop | None] = {}  # those that have taken steps, each with the loop that it runs
        self.packages = {_package(frame) for frame in _stack(sys._getframe())}  # they include that of the handler

    def enter(self) -> object:
        """Notes that the caller takes a step, and returns its task or thread."""
        loop = self.threads[threading.get_ident()] = asyncio._get_running_loop()
        branch = asyncio.current_task() if loop else threading.current_thread()
        self.first = self.first or branch
        self.are_several |= branch is not self.first
        return branch

    def loops(self) -> list[Loop]:
        """Those on which steps were taken, and that of the handler."""
        loops = {*list(self.threads.values()), self.job._running and self.job._running.get_loop()}
        return [loop for loop in loops if loop and loop.is_running()]

    def handles(self) -> list[object]:
        """The objects through which a thread can take steps."""
        return [one for one in (self.job, self.job._steps, self.job._steps and self.job._steps._compensation) if one]

    async def examine(self, in_steps: Collection[object]) -> Finding:
        """Returns the busiest branch."""
        loop = asyncio.get_running_loop()
        if loop not in _questions:
            loop.call_soon(_answer_questions, loop, context=contextvars.Context())
        _questions.setdefault(loop, []).append(question := Question(self, in_steps, loop.create_future(), set(), {}))
        return await question.answer

    def owns(self, task: asyncio.Task[Any]) -> bool:
        """For a task with the job's context. It is no branch if it runs only an installed library, such as for a connection."""
        frames = _awaits(task)
        return all(_module(frame).startswith("asyncio.") for frame in frames) or any(
            "-packages" not in frame.f_code.co_filename or _package(frame) in self.packages for frame in frames if _is_application(frame))


class Question(NamedTuple):
    """What `_search` finds out for one delivery."""
    branches: Branches
    in_steps: Collection[object]
    answer: asyncio.Future[Finding]
    tasks: set[asyncio.Task[Any]]
    stacks: dict[threading.Thread, list[FrameType]]

    @collector_paused()
    def busiest(self) -> Finding:
        futures = [getattr(frame.f_locals.get("self"), "future", None) for stack in self.stacks.values() for frame in stack
                   if _module(frame) == EXECUTOR]
        own = {*self.in_steps, *self.tasks, *self.stacks, *futures}.__contains__
        found = [Finding(self.of_task(task, own), task.get_name()) for task in self.tasks if task not in self.in_steps]
        found += [Finding(self.of_thread(stack, own), thread.name) for thread, stack in self.stacks.items() if thread not in self.in_steps]
        queued = [task for task in self.tasks for frame in _awaits(task)[-1:]
                  if (_module(frame), frame.f_code.co_name) == ("asyncio.locks", "acquire")]
        pools = {frame.f_locals["work_queue"] for stack in self.stacks.values() for frame in stack if _is_executor_loop(frame)}
        return max(found, default=Finding())._replace(queued=(*queued, *(work for queue in pools for work in _queued_work(queue))))

    def of_task(self, task: asyncio.Task[Any], own: Callable[[object], bool]) -> int:
        if not (waiter := getattr(task, "_fut_waiter", None)) or waiter.done():
            return BUSY
        frames = _awaits(task)[-1:]
        if any(_module(frame) in ("asyncio.locks", "asyncio.queues") for frame in frames):
            return UNSURE
        joined = [one for frame in frames if _module(frame) in JOINING for one in _joined(frame)]
        return self.of_join([source for one in joined or [waiter] for source in _sources(one)], own)

    def of_thread(self, stack: list[FrameType], own: Callable[[object], bool]) -> int:
        waiting = list(itertools.takewhile(lambda frame: _module(frame) in WAITING and frame.f_code.co_name != "run", stack))
        if not waiting or waiting[0].f_code.co_name not in ("wait", "join", "_wait_for_tstate_lock"):
            return BUSY
        joined = [one for frame in waiting for one in _joined(frame)]
        return self.of_join(joined, own) if joined else UNSURE

    def of_join(self, joined: list[Any], own: Callable[[object], bool]) -> int:
        unfinished = [one for one in joined if (one.is_alive() if isinstance(one, threading.Thread) else not one.done())]
        foreign = [one for one in unfinished if not (own(one) or (isinstance(one, asyncio.Task) and self.of_task(one, own) == IDLE))]
        if foreign and all(isinstance(one, concurrent.futures.Future) and not one.running() for one in foreign):
            return UNSURE  # the executor has no free thread, and the waiting steps may be the reason
        return BUSY if foreign or not unfinished else IDLE


_questions: weakref.WeakKeyDictionary[Loop, list[Question]] = weakref.WeakKeyDictionary()  # by the loop that has a search scheduled


@collector_paused()
def _search(questions: list[Question]) -> None:
    """Fills in their tasks and stacks. A task that the function of a step has started is no branch, and nor is a thread with a loop."""
    by_id = {id(one): question for question in questions for one in question.branches.handles()}
    loops = {loop for question in questions for loop in question.branches.loops()}
    for task in [task for loop in loops for task in asyncio.all_tasks(loop)]:
        job = (context := _context(task)).get(RUNNING)
        if (question := by_id.get(id(job))) and context.get(INSIDE) is None and question.branches.owns(task):
            question.tasks.add(task)
    frames = sys._current_frames()
    frames.pop(threading.get_ident(), None)
    in_steps = {branch: question for question in questions for branch in question.in_steps}
    for thread in threading.enumerate():
        stack = list(_stack(frames.get(thread.ident or 0)))
        if question := in_steps.get(thread):
            question.stacks[thread] = stack
            continue
        for value in itertools.chain(_next_work(stack), *map(_variables, stack)):
            if (question := by_id.get(id(value))) and question.branches.threads.get(thread.ident or 0) not in loops:
                question.stacks[thread] = stack


def _answer_questions(loop: Loop) -> None:
    """The pause after a search is four times as long as the search, up to half a second."""
    if not (questions := _questions.pop(loop)):
        return
    began, _questions[loop] = loop.time(), []
    try:
        _search(questions)
        findings = [question.busiest() for question in questions]
    except Exception:  # a frame has changed meanwhile, or this Python has other internals
        findings = [Finding(UNSURE)] * len(questions)
    for question, finding in zip(questions, findings):
        resolve(question.answer, finding)
    loop.call_later(min(4 * (loop.time() - began), 0.5), _answer_questions, loop)
