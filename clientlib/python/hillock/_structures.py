"""Structures: objects that travel as a key, which `shrink` makes and `expand` turns back into an object."""

from __future__ import annotations

import contextlib
import dataclasses
import functools
import inspect
import operator
from collections.abc import Awaitable, Callable
from typing import Any, NamedTuple, TypeVar

from ._annotations import signature_of
from ._values._hints import descendants

T = TypeVar("T")
Step = Callable[[Any], Any]
_SHRINK: dict[type, tuple[str, Step]] = {}
_EXPAND: dict[str, Step] = {}
_MET: dict[str, type] = {}  # classes with methods of their own that this process has sent, or has named in a hint


@dataclasses.dataclass
class Shrunk:
    """A structure as it has come. It is expanded only where the hint lets it in."""
    name: str
    value: Any


def structure(kind: type[T], *, shrink: Callable[[T], Any], expand: Callable[[Any], T | Awaitable[T]], name: str = "") -> None:
    """Makes objects of the class `kind` travel as a key. Call it in both the sender and the receiver.

    shrink: turns an object into a key, which can be any value that the codec can encode. A plain function or a coroutine function.
    expand: turns the key back into an object. A plain function or a coroutine function.
    name: identifies the class in the payload and must be the same on both sides. Default: the name of the class.

    A class with a method `shrink(self)` and a class method `expand(cls, key)` needs no call of this function. Neither does one with
    rekuest's `ashrink` and `aexpand`, whose name is the result of its class method `get_identifier()` if it has one."""
    _SHRINK[kind] = name or kind.__name__, shrink
    _EXPAND[name or kind.__name__] = expand


class Methods(NamedTuple):
    name: str
    shrink: Step
    expand: Step


def _has_pair(kind: type, shrink: str, expand: str) -> bool:
    if not isinstance(inspect.getattr_static(kind, expand, None), (classmethod, staticmethod)):
        return False
    try:
        signature_of(getattr(kind, shrink)).bind("self")
        signature_of(getattr(kind, expand)).bind("key")
    except (AttributeError, TypeError, ValueError):
        return False
    return True


@functools.lru_cache(1024)
def _methods(kind: type) -> Methods | None:
    if _has_pair(kind, "shrink", "expand"):
        name, shrink, expand = kind.__name__, "shrink", "expand"
    elif _has_pair(kind, "ashrink", "aexpand"):
        name, shrink, expand = _identifier(kind), "ashrink", "aexpand"
    else:
        return None
    return Methods(name, operator.methodcaller(shrink), lambda key: getattr(kind, expand)(key))


@functools.lru_cache(1024)
def methods_of(kind: type) -> Methods | None:
    """The methods that make this class a structure, if it has them. From now on it is also expanded where there is no hint."""
    if methods := _methods(kind):
        if methods.name == kind.__name__ or _MET.get(methods.name) not in kind.__mro__:  # a subclass does not take over an identifier
            _MET[methods.name] = kind
    return methods


def _identifier(kind: type) -> str:
    """An abstract base class may have none."""
    with contextlib.suppress(NotImplementedError):
        if isinstance(inspect.getattr_static(kind, "get_identifier", None), (classmethod, staticmethod)):
            return str(getattr(kind, "get_identifier")() or kind.__name__)
    return kind.__name__


def shrinker(kind: type) -> tuple[str, Step] | None:
    """The name and the shrink function, if objects of this class are structures."""
    for base in kind.__mro__ if _SHRINK else ():
        if base in _SHRINK:
            return _SHRINK[base]
    return (methods.name, methods.shrink) if (methods := methods_of(kind)) else None


def expander(name: str, kind: Any) -> Step | None:
    """The expand function of the structure with this name, if it is a `kind`."""
    if any(own_name == name and kind in own.__mro__ for own, (own_name, _) in _SHRINK.items()):
        return _EXPAND[name]
    candidates = [one for one in _MET.values()] if kind is object else descendants(kind) if isinstance(kind, type) else []
    return next((methods.expand for one in candidates if (methods := _methods(one)) and methods.name == name and methods_of(one)), None)
