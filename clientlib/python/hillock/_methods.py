"""Registered functions in a class body: methods, class methods and static methods, with `register` above or below the other decorator."""

from __future__ import annotations

import functools
import inspect
import itertools
import sys
from collections.abc import Callable
from typing import Any

from ._annotations import annotations_of, signature_of
from ._shared import Shared
from .errors import InvalidInput
from .function import Function
from .values import checked


def unwrapped(function: Any) -> Any:
    """The function inside a classmethod or staticmethod object."""
    return function.__func__ if isinstance(function, (classmethod, staticmethod)) else function


def make(shared: Shared, service: str, function: Any, *rest: Any) -> Function[..., Any, Any]:
    """A Method if the function was defined in a class and takes `self` or `cls`. Any other function is never bound."""
    plain = unwrapped(function)
    if inspect.isfunction(plain) and not isinstance(function, staticmethod):
        scope, first = plain.__qualname__.rpartition(".")[0], next(iter(signature_of(plain).parameters), "")
        if isinstance(function, classmethod) or (scope and not scope.endswith("<locals>") and first in ("self", "cls")):
            return Method(shared, service, plain, isinstance(function, classmethod) or first == "cls", *rest)
    return Function(shared, service, plain, *rest)


def _like(function: Callable[..., Any], call: Callable[..., Any]) -> Any:
    async def awaited(*args: Any, **named: Any) -> Any:
        return await call(*args, **named)
    return functools.wraps(function)(awaited if inspect.iscoroutinefunction(function) else call)


class Method(Function[..., Any, Any]):
    """The instance is sent as the first argument. The class of a class method is not sent: the worker uses the one that defines it."""

    def __init__(self, shared: Shared, service: str, function: Callable[..., Any], of_class: bool, *rest: Any) -> None:
        def with_class(*args: Any, **named: Any) -> Any:
            return function(self._class(), *args, **named)

        def with_instance(instance: Any, /, *args: Any, **named: Any) -> Any:
            return function(checked(instance, self._class(), f"{service}, argument self"), *args, **named)
        if not of_class:
            served: Any = function if "self" in annotations_of(function) else _like(function, with_instance)
        else:
            served, whole = _like(function, with_class), signature_of(function)
            served.__signature__ = whole.replace(parameters=list(whole.parameters.values())[1:])
        super().__init__(shared, service, served, *rest)
        self.__wrapped__, self._of_class = function, of_class
        self._owner: type | None = None

    def __set_name__(self, owner: type, name: str) -> None:
        self._owner = self._owner or owner

    def _class(self) -> Any:
        """Below @classmethod, __set_name__ is not called."""
        try:
            path = self.__wrapped__.__qualname__.split(".")[:-1]
            return self._owner or functools.reduce(getattr, path, sys.modules[self.__wrapped__.__module__])
        except (AttributeError, KeyError):
            raise InvalidInput(f"{self.service}: its class has no importable name; put @app.register above @classmethod") from None

    def __call__(self, /, *args: Any, **named: Any) -> Any:
        return self.__wrapped__(*args, **named)

    def __get__(self, instance: Any, owner: Any = None) -> Any:
        if self._of_class:
            return Bound(self, owner or (instance if isinstance(instance, type) else type(instance)), self)
        return self if instance is None else Bound(self, instance, self)


class Bound:
    """A method with its instance or class. It has the attributes of the function, and passes the instance wherever arguments go."""

    def __init__(self, method: Method, to: Any, remote: Any) -> None:
        self.__func__, self.__self__, self._remote = method, to, remote
        functools.update_wrapper(self, method.__wrapped__.__get__(to), updated=())

    def __call__(self, /, *args: Any, **named: Any) -> Any:
        if self._remote is self.__func__:
            return self.__func__(self.__self__, *args, **named)
        return self.acall(*args, **named)

    def __getattr__(self, name: str) -> Any:
        found = getattr(self._remote, name)
        if name == "options":
            return lambda **options: Bound(self.__func__, self.__self__, found(**options))
        if self.__func__._of_class or name.startswith("_") or not inspect.ismethod(found):
            return found
        takes = signature_of(found).parameters
        if "columns" in takes:
            return functools.partial(found, itertools.repeat(self.__self__))
        if "connection" in takes and "args" in takes:
            return lambda connection, /, *args, **named: found(connection, self.__self__, *args, **named)
        return functools.partial(found, self.__self__) if "args" in takes else found

    def __reduce__(self) -> tuple[Any, ...]:
        return Bound, (self.__func__, self.__self__, self._remote)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Bound) and other._remote is self._remote and other.__self__ is self.__self__

    def __hash__(self) -> int:
        return hash((self._remote, id(self.__self__)))
