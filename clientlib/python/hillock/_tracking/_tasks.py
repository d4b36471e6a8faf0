"""The context variables of an asyncio task, which show whose it is.

`Task.get_context` is new in Python 3.12. Before that, they show only when the task passes them to `call_soon` with its first step."""

from __future__ import annotations

import asyncio
import contextvars
import sys
import weakref
from typing import Any

from .._loop import Loop, running_loop
from .._loops._frames import hidden_frame
from .._waits import RUNNING
from ._wrapping import Function, wrap_in_loops

Task = asyncio.Task[Any]

INSIDE: contextvars.ContextVar[tuple[object, str] | None] = contextvars.ContextVar("hillock_step", default=None)  # the Replay and the name

# The values are weak too, because they can refer to their keys.
_variables: weakref.WeakKeyDictionary[Any, weakref.ref[contextvars.Context]] = weakref.WeakKeyDictionary()
_newest: weakref.WeakKeyDictionary[Any, weakref.ref[Any]] = weakref.WeakKeyDictionary()  # by the task that has made it


def variables_of(task: Task) -> contextvars.Context | None:
    """None if the task is older than the wrapper of its loop."""
    if sys.version_info >= (3, 12):
        return task.get_context()
    known = _variables.get(task)
    return known() if known else None


def is_inside_step(task: Task) -> bool:
    """True if the function of a step has started it."""
    variables = variables_of(task)
    return variables is not None and variables.get(INSIDE) is not None


def newest_task_of(maker: Task) -> Task | None:
    """Before Python 3.12, where `wait_for` makes a task and shows it to nobody."""
    known = _newest.get(maker)
    return known() if known else None


def _note(task: Any, variables: contextvars.Context) -> None:
    if asyncio.isfuture(task) and task not in _variables:
        _variables[task] = weakref.ref(variables)
        if RUNNING.get() is not None and running_loop() and (maker := asyncio.current_task()):
            _newest[maker] = weakref.ref(task)


def _noting_variables(call_soon: Function) -> Function:
    def wrapper(loop: Loop, /, *args: Any, **named: Any) -> Any:
        with hidden_frame:
            handle = call_soon(loop, *args, **named)

        if len(args) == 1 and (variables := named.get("context")) is not None:  # the callback of a future has an argument
            _note(getattr(args[0], "__self__", None), variables)
        return handle
    return wrapper


def track_tasks() -> None:
    if sys.version_info < (3, 12):
        wrap_in_loops("call_soon", _noting_variables)
