"""Python values as payloads: codecs, structures that live elsewhere, and the check of what has come against a type hint."""

from __future__ import annotations

import base64
import collections.abc
import contextlib
import dataclasses
import datetime
import decimal
import enum
import functools
import importlib
import json
import pathlib
import pickle
import re
import reprlib
import sys
import types
import typing
import uuid
from collections.abc import Callable
from typing import Any, Protocol

from ._loop import T
from .errors import InvalidInput

_SHRINK: dict[type, tuple[str, Callable[[Any], Any]]] = {}
_EXPAND: dict[str, Callable[[Any], Any]] = {}
_MARK = re.compile(r"\$+(bytes|structure)\Z")  # such a key of the user's gets one more $
_NONE = type(None)
_UNIONS = (typing.Union, getattr(types, "UnionType", typing.Union))
_DATES, _TEXTS = (datetime.date, datetime.time), (uuid.UUID, decimal.Decimal, pathlib.PurePath)
_DICTS = (dict, collections.abc.Mapping)
_LISTS: dict[Any, Any] = {list: list, tuple: tuple, set: set, frozenset: frozenset, collections.abc.Sequence: list,
                          collections.abc.Iterable: list}


@functools.lru_cache(None)
def hints_of(thing: Any) -> dict[str, Any]:
    """Before 3.11 Python leaves the text in list["Tree"] as it is."""
    def resolved(hint: Any) -> Any:
        if isinstance(hint, str):
            return eval(hint, vars(sys.modules[thing.__module__]))
        kind, inner = typing.get_origin(hint), typing.get_args(hint)
        maker: Any = typing.Union if kind in _UNIONS else kind if kind in _LISTS or kind in _DICTS else None
        return maker[tuple(map(resolved, inner))] if maker and inner else hint
    return {name: resolved(hint) for name, hint in typing.get_type_hints(thing).items()}


def structure(kind: type[T], *, shrink: Callable[[T], Any], expand: Callable[[Any], T], name: str = "") -> None:
    """Objects of this class travel as what `shrink` makes of them, such as a key. Both sides say so, with the same name."""
    _SHRINK[kind] = name or kind.__name__, shrink
    _EXPAND[name or kind.__name__] = expand


def _key(key: object) -> str:
    text = plain if isinstance(plain := _plain(key), str) else json.dumps(plain)
    return "$" + text if _MARK.match(text) else text


def _plain(value: Any) -> Any:
    if value is None or type(value) in (int, str, float, bool):
        return value
    for kind in type(value).__mro__:
        if kind in _SHRINK:
            return {"$structure": [_SHRINK[kind][0], _plain(_SHRINK[kind][1](value))]}
    if isinstance(value, collections.abc.Mapping):
        return {_key(key): _plain(item) for key, item in value.items()}
    if isinstance(value, (list, tuple, set, frozenset)):
        return [_plain(item) for item in value]
    if isinstance(value, (bytes, bytearray, memoryview)):
        return {"$bytes": base64.b64encode(value).decode()}
    if isinstance(value, enum.Enum):
        return _plain(value.value)
    if dataclasses.is_dataclass(type(value)):
        return {field.name: _plain(getattr(value, field.name)) for field in dataclasses.fields(value) if field.init}
    if hasattr(value, "parse_obj") or hasattr(value, "model_validate"):  # pydantic 1, 2
        return _plain(json.loads((getattr(value, "model_dump_json", None) or value.json)(by_alias=True)))
    if isinstance(value, (int, float, str)):
        return value
    if isinstance(value, _DATES + _TEXTS):
        return value.isoformat() if isinstance(value, _DATES) else str(value)
    raise InvalidInput(f"the class {type(value).__name__} has no form in JSON: see hillock.structure, or take another codec")


def _marked(plain: dict[str, Any]) -> Any:
    if "$bytes" in plain:
        return base64.b64decode(plain["$bytes"], validate=True)
    if "$structure" in plain:
        return Shrunk(*plain["$structure"])
    return {key[1:] if _MARK.match(key) else key: item for key, item in plain.items()}


@dataclasses.dataclass
class Shrunk:
    """A structure as it has come. It is expanded only where the hint lets it in."""
    name: str
    value: Any


class Codec(Protocol):
    name: str
    single: bool  # a payload is the one argument of the function, not a dict of them

    def encode(self, value: Any) -> bytes:
        """Arguments, a result, a yield or an event."""

    def decode(self, data: bytes, hint: Any) -> Any:
        """What it gives is checked against the hint afterwards."""


class Json:
    name, single = "json", False
    _encoder = json.JSONEncoder(separators=(",", ":"))

    def encode(self, value: Any) -> bytes:
        return self._encoder.encode(_plain(value)).encode()

    def decode(self, data: bytes, hint: Any) -> Any:
        return json.loads(data or "null", object_hook=_marked if b"$" in data or b"\\u0024" in data else None)


class Pickle:
    """Whoever may send to a function with this codec, or answer for it, can run any code on the other side."""
    name, single = "pickle", False

    def encode(self, value: Any) -> bytes:
        return pickle.dumps(value, 5)

    def decode(self, data: bytes, hint: Any) -> Any:
        return pickle.loads(data) if data else None


class FlatBuffers:
    """For the classes of `flatc --python --gen-object-api`. Without such a hint the bytes are given as they are."""
    name, single = "flatbuffers", True

    def encode(self, value: Any) -> bytes:
        if value is None:
            return b""
        builder = importlib.import_module("flatbuffers").Builder(256)
        builder.Finish(value.Pack(builder))
        return bytes(builder.Output())

    def decode(self, data: bytes, hint: Any) -> Any:
        return hint.InitFromBuf(data, int.from_bytes(data[:4], "little")) if hasattr(hint, "InitFromBuf") else data or None


JSON: Codec = Json()
PICKLE: Codec = Pickle()
FLATBUFFERS: Codec = FlatBuffers()


def decoded(codec: Codec, data: bytes, hint: Any, path: str) -> Any:
    try:
        return codec.decode(data, hint)
    except Exception as error:
        raise InvalidInput(f"{path}: want {codec.name}, got {data[:40]!r}: {error}") from None


def name_of(hint: Any) -> str:
    """The same in every version of Python, however the hint was written."""
    origin, inner = typing.get_origin(hint), typing.get_args(hint)
    if origin in _UNIONS:
        return " | ".join(map(name_of, inner))
    if origin:
        return name_of(origin) + (f"[{', '.join(map(name_of, inner))}]" if inner else "")
    return "None" if hint is _NONE else "..." if hint is ... else getattr(hint, "__name__", repr(hint).removeprefix("typing."))


def _one_of(value: Any, hints: tuple[Any, ...], path: str) -> Any:
    others = [hint for hint in hints if hint is not _NONE]
    if value is not None and len(others) == 1:
        return checked(value, others[0], path)
    for hint in sorted(hints, key=lambda hint: hint is not type(value)):
        with contextlib.suppress(InvalidInput):
            return checked(value, hint, path)
    raise InvalidInput(f"{path}: want {' | '.join(map(name_of, hints))}, got {reprlib.repr(value)}")


def _checked_key(key: Any, hint: Any, path: str) -> Any:
    with contextlib.suppress(InvalidInput):
        return checked(key, hint, path)
    with contextlib.suppress(ValueError, TypeError):  # JSON has made text of it
        key = json.loads(key, object_hook=_marked)
    return checked(key, hint, f"{path}, a key")


def checked(value: Any, hint: Any, path: str) -> Any:
    """The value as the hint wants it, or InvalidInput that says where what has come."""
    if type(value) is hint and hint not in (list, dict):
        return value
    kind, inner = typing.get_origin(hint) or hint, typing.get_args(hint)
    anything = hint is Any or hint is object or isinstance(hint, typing.TypeVar)
    if kind in _UNIONS:
        return _one_of(value, inner, path)
    if hasattr(hint, "__supertype__"):
        return checked(value, hint.__supertype__, path)
    if isinstance(value, Shrunk):
        if any(name == value.name and (anything or kind in own.__mro__) for own, (name, _) in _SHRINK.items()):
            return _EXPAND[value.name](checked(value.value, Any, path))
        raise InvalidInput(f"{path}: want {name_of(hint)}, got the structure {value.name!r}: see hillock.structure")
    if anything:
        return checked(value, type(value), path)
    if kind in _LISTS and isinstance(value, (list, tuple, set, frozenset)):
        hints = inner if kind is tuple and inner and inner[-1] is not ... else (inner[:1] or (Any,)) * len(value)
        if len(hints) == len(value):
            return _LISTS[kind](checked(item, hints[place], f"{path}[{place}]") for place, item in enumerate(value))
    elif kind in _DICTS and isinstance(value, dict):
        keys, items = inner or (Any, Any)
        return {_checked_key(key, keys, path): checked(item, items, f"{path}[{key!r:.40}]") for key, item in value.items()}
    elif kind is typing.Literal:
        if any(value == one and type(value) is type(one) for one in inner):
            return value
    elif isinstance(kind, type) and kind not in _LISTS:
        try:
            return _instance(value, kind, path)
        except (TypeError, ValueError, ArithmeticError) as error:
            raise InvalidInput(f"{path}: want {name_of(hint)}, got {reprlib.repr(value)}: {error}".removesuffix(": ")) from None
    raise InvalidInput(f"{path}: want {name_of(hint)}, got {reprlib.repr(value)}")


def _instance(value: Any, kind: Any, path: str) -> Any:
    if hasattr(kind, "_fields") and isinstance(value, list) and len(value) == len(kind._fields):  # a NamedTuple
        value = dict(zip(kind._fields, value))
    if isinstance(value, dict) and any(hasattr(kind, sign) for sign in ("__dataclass_fields__", "_fields", "__total__")):
        if missing := sorted(getattr(kind, "__required_keys__", set()) - value.keys()):
            raise ValueError(f"{missing[0]!r} is missing")
        return kind(**{name: checked(item, hints_of(kind).get(name, Any), f"{path}.{name}") for name, item in value.items()})
    if isinstance(value, kind) and not isinstance(value, bool):
        return value
    if (kind is float and type(value) is int) or isinstance(kind, enum.EnumMeta):
        return typing.cast(Any, kind)(tuple(value) if isinstance(value, list) else value)
    if isinstance(value, str) and issubclass(kind, _DATES + _TEXTS):
        return getattr(kind, "fromisoformat", kind)(value)
    if validate := getattr(kind, "model_validate", None) or getattr(kind, "parse_obj", None):
        return validate(value)
    raise ValueError()
