"""Puts a wrapper in the place of a public function or method, once."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import inspect
import sys
import types
from collections.abc import Callable
from typing import Any

Function = Callable[..., Any]
Decorator = Callable[[Function], Function]

_wrappers: list[Function] = []
_methods: set[tuple[type, str]] = set()  # those that are wrapped, perhaps below the wrapper of another library


def _is_wrapper(function: object) -> bool:
    return any(function is wrapper for wrapper in _wrappers)


def without_wrappers(coroutine: Any) -> Any:
    """If this is the coroutine of a wrapper, and awaits that of the original, returns the latter."""
    codes = {wrapper.__code__ for wrapper in _wrappers}
    while getattr(coroutine, "cr_code", None) in codes and inspect.iscoroutine(coroutine.cr_await):
        coroutine = coroutine.cr_await
    return coroutine


def _wrapped(original: Function, decorate: Decorator) -> Function:
    wrapper = functools.wraps(original)(decorate(original))
    _wrappers.append(wrapper)
    return wrapper


def wrap_method(kind: type, name: str, decorate: Decorator) -> bool:
    """Returns False if it has a wrapper already, or inherits one."""
    method = getattr(kind, name)
    if (kind, name) in _methods or _is_wrapper(method):
        return False

    _methods.add((kind, name))
    setattr(kind, name, _wrapped(method, decorate))
    return True


def wrap_in_loops(name: str, decorate: Decorator, base: type = asyncio.AbstractEventLoop) -> None:
    """Wraps that method in each class of event loop. A task factory would miss the loops that a handler makes, and is the application's."""
    for kind in base.__subclasses__():
        with contextlib.suppress(TypeError):  # a class that is written in C may be immutable
            wrap_method(kind, name, decorate)
        wrap_in_loops(name, decorate, kind)


def wrap_functions(package: types.ModuleType, decorators: dict[str, Decorator]) -> None:
    """Also in the modules that have run `from asyncio import gather` already.

    Pickle finds a function by its module and name. So the original stays in the module that defines it, such as `asyncio.tasks`."""
    replacements = {}  # by the id of the original, which its wrapper keeps alive
    for name, decorate in decorators.items():
        function = getattr(package, name)
        if inspect.isfunction(function) and not _is_wrapper(function):  # a mock is left alone
            # A tracing library may have wrapped it after some modules had imported it.
            for original in (function, inspect.unwrap(function)):
                wrapper = replacements[id(original)] = _wrapped(original, decorate)
                wrapper.__module__ = package.__name__

    for module in sys.modules.copy().values() if replacements else ():
        if type(module) is types.ModuleType:  # noqa: E721 (`isinstance` would accept a lazy module, and `vars` would load it)
            names = vars(module)
            found = {name: value for name, value in names.copy().items() if id(value) in replacements}
            is_package = module is package
            names.update({name: replacements[id(value)] for name, value in found.items()
                          if is_package or getattr(value, "__module__", "") != names.get("__name__")})
