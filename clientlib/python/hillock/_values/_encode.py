"""Turns a Python value into its JSON form and its type notes, in one pass."""

from __future__ import annotations

import base64
import collections
import collections.abc
import contextlib
import dataclasses
import datetime
import decimal
import enum
import json
import pathlib
import sys
import uuid
from collections.abc import Iterable
from typing import Any

from .._structures import Step, shrinker
from ..errors import InvalidInput
from . import _records
from ._awaiting import finished
from ._notes import MARK, SIMPLE, SentClass, to_json

Form = tuple[Any, Any]  # the JSON form and its note
ATTRIBUTE_MAX = 1024  # bytes: a larger attribute outside the JSON form is left to the receiver's constructor
MANY = (list, tuple, set, frozenset, collections.deque)
BASES: tuple[Any, ...] = (int, float, str, dict, list, tuple, set, frozenset)
FACTORIES = {one.__name__: one for one in (*BASES, bool, bytes)}  # of a defaultdict


def _shortest(notes: list[Any]) -> Any:
    return 0 if not any(notes) else notes[:1] if isinstance(notes[0], str) and notes.count(notes[0]) == len(notes) else notes


def _moment(value: datetime.datetime | datetime.time, tag: str) -> Form:
    zone = getattr(value.tzinfo, "key", None) or getattr(value.tzinfo, "zone", None)  # zoneinfo, pytz
    return value.isoformat(), [tag, zone, value.fold] if zone or value.fold else tag


def _refuse_inexact(value: Any, nanoseconds: float) -> None:
    """For subclasses of datetime and timedelta, such as those of pandas, with a value that their base class cannot hold."""
    if nanoseconds != nanoseconds:  # all fields of NaT are NaN
        raise InvalidInput(f"{value} cannot be encoded as JSON; send None for a missing time")
    if nanoseconds % 1000:
        raise InvalidInput(f'the {type(value).__name__} {value} would lose its nanoseconds; round it with .round("us"), or send it as text')


def _standard(value: Any) -> Form | None:
    if isinstance(value, datetime.datetime):
        _refuse_inexact(value, getattr(value, "nanosecond", 0))
        return _moment(value, "datetime")
    if isinstance(value, datetime.time):
        return _moment(value, "time")
    if isinstance(value, datetime.date):
        return value.isoformat(), "date"
    if isinstance(value, datetime.timedelta):  # a float keeps the microseconds of 270 years
        _refuse_inexact(value, getattr(value, "nanoseconds", 0))
        exact = ["timedelta", value.days, value.seconds, value.microseconds]
        return value.total_seconds(), exact if abs(value.days) > 10000 else "timedelta"
    if isinstance(value, (bytes, bytearray, memoryview)):
        return {"$bytes": base64.b64encode(value).decode()}, "bytearray" if isinstance(value, bytearray) else 0
    for kind in (decimal.Decimal, uuid.UUID, pathlib.Path, pathlib.PureWindowsPath, pathlib.PurePosixPath):
        if isinstance(value, kind):
            return str(value), kind.__name__
    return None


class Writer:
    """For one payload."""

    def __init__(self) -> None:
        self.classes: dict[type, tuple[int, SentClass]] = {}
        self._shrunk: dict[int, tuple[Any, Any]] = {}  # by id: the object and its key
        self._open: set[int] = set()  # ids of the records that are being written
        self._inexact = 0  # how many values will arrive as their base class
        self._reduced = 0  # how many others may lose something, such as a defaultdict its factory

    def _class(self, kind: type) -> int:
        if kind not in self.classes:
            self.classes[kind] = len(self.classes), _records.describe(kind)
            _records.sent_here[kind.__module__, kind.__qualname__] = kind
        return self.classes[kind][0]

    def _all(self, items: Iterable[Any], other: Step | None) -> Form:
        if SIMPLE.issuperset(map(type, items := list(items))):
            return items, 0
        forms = [self.form(item, other) for item in items]
        return [form[0] for form in forms], _shortest([form[1] for form in forms])

    def _mapping(self, value: Any, other: Step | None) -> Form:
        keys, key_notes = list(value), []
        for place, key in enumerate(keys):
            plain, note = (key, 0) if type(key) is str else self.form(key, other)
            text = plain if isinstance(plain, str) else json.dumps(plain)
            keys[place] = "$" + text if text[:1] == "$" and MARK.match(text) else text
            key_notes.append([int(text is plain), note] if note or text is not plain else 0)
        items, notes = self._all(value.values(), other)
        if len(plain := dict(zip(keys, items))) < len(keys):
            raise InvalidInput(f"two keys of a dict are both {collections.Counter(keys).most_common(1)[0][0]!r:.40} in JSON")
        if isinstance(value, collections.defaultdict):
            factory = next((name for name, one in FACTORIES.items() if one is value.default_factory), "")
            self._reduced += not factory
            return plain, ["defaultdict", notes, _shortest(key_notes), factory]
        tag = type(value).__name__ if type(value) in (collections.OrderedDict, collections.Counter) else "dict"
        return plain, [tag, notes, _shortest(key_notes)] if notes or any(key_notes) or tag != "dict" else 0

    def _many(self, value: Any, other: Step | None) -> Form:
        items, notes = self._all(value, other)
        tag = next(kind for kind in (*MANY, range) if isinstance(value, kind)).__name__
        details = [value.maxlen] if tag == "deque" else [value.start, value.stop, value.step] if tag == "range" else []
        return items, [tag, notes, *details] if notes or tag != "list" else 0

    def _attempt(self, value: Any, derived: bool = False, limited: bool = True) -> Form | None:
        """The form of an attribute, unless it would not arrive as it is. `derived`: the constructor can make it again."""
        if limited and isinstance(value, (str, bytes, bytearray, dict, *MANY)) and len(value) > ATTRIBUTE_MAX:
            return None
        inexact, reduced = self._inexact, self._reduced
        try:
            form = self.form(value)
            small = not limited or len(to_json(form)) <= ATTRIBUTE_MAX
        except Exception:  # an attribute can be anything, and the object travels without it
            return None
        exact, self._inexact = self._inexact == inexact and not (derived and self._reduced > reduced), inexact
        return form if exact and small else None

    def _dataclass(self, value: Any, other: Step | None) -> Form:
        kind: Any = type(value)
        names = [name for name, field in _records.fields_of(kind).items() if field.init]
        items, notes = self._all([getattr(value, name) for name in names], other)
        others = {name: self._attempt(item, True) for name, item in _records.state_of(value).items() if name not in names}
        kept, lost = [[name, *form] for name, form in others.items() if form], [[name, None] for name, form in others.items() if not form]
        return dict(zip(names, items)), ["record", self._class(kind), notes, 0, kept, [], lost]

    def _model(self, value: Any) -> Form:
        """The JSON form is the model's own dump. Attributes that differ from it, or are not in it, go into the note."""
        if hasattr(value, "model_validate"):  # pydantic 2; its own JSON would spoil bytes, secrets and infinity
            dump, other = value.model_dump(by_alias=True, round_trip=True), sys.modules["pydantic_core"].to_jsonable_python
        else:
            dump, other = (fields := value.dict(by_alias=True)).get("__root__", fields), value.__json_encoder__
        before, plain = self._inexact, self.form(dump, other)[0]
        self._inexact = before
        if not _records.pydantic_version(kind := type(value)):
            return plain, 0
        number = self._class(kind)
        keyed, state, used = plain if type(dump) is dict else {}, _records.state_of(value), {}
        others, lost = [], []
        excluded: list[str] = []
        keys = {name: _records.key_of(kind, name) for name in state}
        by_fields = bool(keyed) and keyed.keys() <= set(keys.values()) and not state.keys() & {"root", "__root__"}
        for name, item in state.items():
            key = keys[name]
            dropped = by_fields and key not in keyed and item is not None and name[:1] != _records.PRIVATE  # by its own serializer
            if dropped or (_records.may_exclude(kind, name) and (key not in keyed or _records.pydantic_version(kind) == 1)):
                if key in keyed or _records.is_required(kind, name) or self.classes[kind][1].converts:
                    lost.append([name, key if key in keyed else None])  # otherwise the receiver uses the default
                excluded += [name] * (key not in keyed)
            elif not (form := self._attempt(item, limited=name[:1] == _records.PRIVATE)):
                lost.append([name, key if key in keyed else None])
            elif key in keyed and key not in used and (type(keyed[key]), keyed[key]) == (type(form[0]), form[0]):
                used[key] = name, form[1]
            else:
                others.append([name, *form])
        names, notes = [used[key][0] if key in used else "" for key in keyed], [used[key][1] if key in used else 0 for key in keyed]
        unset = sorted(name for name in {*excluded, *state.keys() - _records.fields_set(value)} if name[:1] != _records.PRIVATE)
        return plain, ["record", number, _shortest(notes), 0 if names == list(keyed) else names, others, unset, lost]

    def _record(self, value: Any, other: Step | None) -> Form:
        if id(value) in self._open:
            raise InvalidInput("the value contains itself, or is nested too deeply")
        self._open.add(id(value))
        try:
            return self._dataclass(value, other) if _records.is_data_class(type(value)) else self._model(value)
        finally:
            self._open.remove(id(value))

    def _builtin(self, value: Any, other: Step | None) -> Form:
        """A mapping, a collection, or an object of a subclass of int, float or str."""
        form = (self._mapping(value, other) if isinstance(value, collections.abc.Mapping) else
                self._many(value, other) if isinstance(value, (*MANY, range)) else (value, 0))
        if (kind := type(value)).__module__ in ("builtins", "collections") and isinstance(value, (*BASES, *MANY, range)):
            return form
        if isinstance(value, tuple) and hasattr(kind, "_fields"):
            return form[0], ["namedtuple", self._class(kind), form[1]]
        self._reduced += 1
        if not isinstance(value, BASES):
            return form
        if getattr(value, "__dict__", None) or getattr(kind, "__slots__", None):
            self._inexact += 1
            return form
        return form[0], ["subclass", self._class(kind), form[1]]

    def form(self, value: Any, other: Step | None = None) -> Form:
        """`other`: pydantic's conversion of the classes that only it knows."""
        if (kind := type(value)) in SIMPLE:
            return value, 0
        if shrinks := shrinker(kind):
            if id(value) not in self._shrunk:
                self._shrunk[id(value)] = value, finished(shrinks[1], value)
            key, note = self.form(self._shrunk[id(value)][1])
            return {"$structure": [shrinks[0], key]}, note and ["structure", note]
        if kind is dict:
            return self._mapping(value, other)
        if kind is list:
            return self._many(value, other)
        if isinstance(value, enum.Enum):
            plain, note = self.form(value.value)
            return plain, ["enum", self._class(kind), note, value.name]
        if (numpy := sys.modules.get("numpy")) and isinstance(value, (numpy.generic, numpy.ndarray)):
            self._reduced += 1
            return self.form(_from_numpy(value, numpy, other))
        if form := _standard(value):
            return form
        if isinstance(value, (collections.abc.Mapping, *MANY, range)):
            return self._builtin(value, other)
        if dataclasses.is_dataclass(kind) or hasattr(value, "model_validate") or hasattr(value, "parse_obj"):
            return self._record(value, other)
        if hasattr(value, "get_secret_value"):
            plain, note = self.form(value.get_secret_value())
            return plain, ["secret", self._class(kind), note]
        if isinstance(value, (int, float, str)):
            return self._builtin(value, other)
        if other:
            with contextlib.suppress(TypeError, ValueError):
                return self.form(other(value))
        if _records.is_attrs_class(kind):  # last, because version 0.4.0 has encoded some of them in the ways above
            return self._record(value, other)
        raise InvalidInput(f"the class {kind.__name__} cannot be encoded as JSON; use hillock.structure or another codec")


def _from_numpy(value: Any, numpy: Any, other: Step | None) -> Any:
    if isinstance(value, numpy.ndarray):
        with contextlib.suppress(TypeError, ValueError):
            if other:
                return other(value)
        raise InvalidInput("a numpy array cannot be encoded as JSON; send array.tolist(), or use hillock.structure or the PICKLE codec")
    if isinstance(item := value.item(), numpy.generic) or (value.dtype.kind in "mM" and isinstance(item, int)):
        raise InvalidInput(f"a numpy {value.dtype} has no exact Python value; convert it with astype()")
    return item
