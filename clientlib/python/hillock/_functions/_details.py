"""The defaults and the enum members of a function's description, in the JSON form that a caller sends.

Other principals can read a description. So a default that contains text is shown only if that text is written in the function's module,
and not, for example, read from the environment."""

from __future__ import annotations

import ast
import datetime
import enum
import functools
import inspect
import json
import sys
import typing
from collections.abc import Iterable, Iterator, Mapping
from inspect import Parameter
from typing import Any

from .._structures import Step, shrinker
from .._values import _records
from .._values._encode import Form, Writer
from .._values._hints import parts_of

DEFAULT_MAX = 256  # bytes of one default
ENUMS_MAX = 32 << 10


class _NotShown(Exception):
    pass


@functools.lru_cache(64)
def _texts_in(source: str) -> frozenset[str]:
    nodes = ast.walk(ast.parse("if 1:\n" + source if source[:1].isspace() else source))
    return frozenset(node.value for node in nodes if isinstance(node, ast.Constant) and isinstance(node.value, str))


def _is_written(text: str, function: Any) -> bool:
    """In a notebook, only the function has a source. The module comes first, because the source of a class costs a parse of it."""
    for place in sys.modules.get(getattr(function, "__module__", "")), function:
        try:
            if place and text in _texts_in(inspect.getsource(place)):
                return True
        except (OSError, TypeError, SyntaxError, ValueError):
            continue
    return False


class _PublicWriter(Writer):
    """Raises _NotShown for what may be secret, and for a structure, because shrinking it may have effects."""

    def __init__(self, function: Any) -> None:
        super().__init__()
        self.function = function

    def _all(self, items: Iterable[Any], other: Step | None) -> Form:
        return [self.form(item, other)[0] for item in items], 0

    def _mapping(self, value: Any, other: Step | None) -> Form:
        self._all(value, other)  # the base class passes no str key to `form`
        return super()._mapping(value, other)

    def form(self, value: Any, other: Step | None = None) -> Form:
        if shrinker(type(value)) or hasattr(value, "get_secret_value"):
            raise _NotShown
        if isinstance(value, enum.Enum):
            if isinstance(value.value, str) and value.value.lower() == value.name.lower():  # as auto() makes it
                return Writer().form(value)
            return _PublicWriter(type(value)).form(value.value)

        plain, note = super().form(value, other)
        is_time = isinstance(value, (datetime.date, datetime.time))
        is_text = isinstance(plain, str) and not is_time
        if isinstance(value, (bytes, bytearray, memoryview)) or (is_text and plain and not _is_written(plain, self.function)):
            raise _NotShown
        return plain, note


def _json(value: Any) -> str:
    return json.dumps(value, allow_nan=False)


def _defaults(parameters: Iterable[Parameter], function: Any) -> dict[str, Any]:
    shown = {}
    for one in parameters:
        if one.default is one.empty:
            continue
        try:
            plain = _PublicWriter(function).form(one.default)[0]
            if len(_json(plain)) <= DEFAULT_MAX:
                shown[one.name] = plain
        except Exception:  # a default can be any object, and the function must still be served
            continue
    return shown


def _field_hints(kind: type) -> list[Any]:
    try:
        names: Iterable[str] = getattr(kind, "_fields", ())  # of a NamedTuple
        if _records.is_record(kind):
            names = _records.fields_of(kind)
        return [_records.hint_of(kind, name) for name in names]
    except Exception:  # evaluating an annotation can raise anything
        return []


def _enums_in(hint: Any, seen: set[Any]) -> Iterator[type[enum.Enum]]:
    """Also those in the fields of its classes, and those of the members in a Literal."""
    for part in parts_of(hint):
        kind = type(part) if isinstance(part, enum.Enum) else typing.get_origin(part) or part
        if not isinstance(kind, type) or kind in seen:
            continue
        seen.add(kind)
        if issubclass(kind, enum.Enum):
            yield kind
        else:
            for field in _field_hints(kind):
                yield from _enums_in(field, seen)


def _enums(hints: Iterable[Any]) -> dict[str, dict[str, Any]]:
    shown: dict[str, dict[str, Any]] = {}
    seen: set[Any] = set()
    for kind in [kind for hint in hints for kind in _enums_in(hint, seen)]:
        name = f"{kind.__module__}.{kind.__qualname__}" if kind.__name__ in shown else kind.__name__
        try:
            members = {key: _PublicWriter(kind).form(member)[0] for key, member in kind.__members__.items()}
            if len(_json({**shown, name: members})) <= ENUMS_MAX:
                shown[name] = members
        except Exception:  # its values have no JSON form, or may be secret
            continue
    return shown


def details(parameters: Iterable[Parameter], hints: Mapping[str, Any], function: Any) -> dict[str, str]:
    """Returns the JSON texts `arg_defaults` and `enum_members`, unless they would be empty."""
    found = {"arg_defaults": _defaults(parameters, function), "enum_members": _enums(hints.values())}
    return {name: _json(value) for name, value in found.items() if value}
