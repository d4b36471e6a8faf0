"""How functions and tasks are pickled, for example on their way to a process pool. Like any function, a registered one goes by name."""

from __future__ import annotations

import contextlib
import copyreg
import functools
import importlib
import inspect
import sys
from typing import Any

from ._batch_function import BatchFunction
from ._methods import Method, make, unwrapped
from ._scripts import local_name
from .function import Function
from .remote import Remote
from .task import Task


def by_name(module: str, name: str) -> Any:
    return unwrapped(functools.reduce(inspect.getattr_static, name.split("."), importlib.import_module(local_name(module))))


def with_options(function: Remote[..., Any], options: dict[str, Any]) -> Remote[..., Any]:
    return function.options(**options)


def _name_of(function: Any) -> tuple[str, str] | None:
    """Where an import finds it: under its own name, or under another, as after `job = app.register(plain)`."""
    if module := sys.modules.get(function.__module__):
        with contextlib.suppress(AttributeError):
            if by_name(function.__module__, function.__qualname__) is function:
                return function.__module__, function.__qualname__
        return next(((function.__module__, name) for name, value in list(vars(module).items()) if value is function), None)
    return None


def _reduce_function(function: Any) -> Any:
    if name := _name_of(function):
        return by_name, name
    maker = BatchFunction if isinstance(function, BatchFunction) else make
    return maker, (function._shared, function.service, function.__wrapped__, function._codec, function._options)


def _reduce_remote(remote: Any) -> Any:
    """Without a registered function that can be imported, what is left is enough to submit tasks and to read results."""
    if (function := getattr(remote._contract, "registered", None)) and _name_of(function):
        own = {name for name, derive in remote._derivers.items() if function._derivers.get(name) is derive}  # a lambda cannot be pickled
        return with_options, (function, {name: value for name, value in remote._options.items() if name not in own})
    return Remote, (remote._shared, remote.service, remote._codec, remote._contract._returns, remote._options)


def _reduce_task(task: Any) -> Any:
    if isinstance(function := task.function, Function) and not _name_of(function):
        function = function.options()
    return Task, (function, task.id)


copyreg.pickle(Function, _reduce_function)
copyreg.pickle(BatchFunction, _reduce_function)
copyreg.pickle(Method, _reduce_function)
copyreg.pickle(Remote, _reduce_remote)
copyreg.pickle(Task, _reduce_task)
