"""Turns a decoded payload into the value that its type notes describe and its hint admits."""

from __future__ import annotations

import collections
import collections.abc
import contextlib
import copy
import dataclasses
import datetime
import decimal
import enum
import functools
import pathlib
import re
import reprlib
import sys
import typing
import uuid
import zoneinfo
from typing import Any

from .._structures import Shrunk, expander
from ..errors import InvalidInput
from . import _records
from ._awaiting import finished
from ._constraints import check_fields
from ._encode import BASES, FACTORIES, MANY
from ._hints import DICTS, LISTS, NONE, UNIONS, Unknown, filled, hints_of, name_of
from ._notes import SIMPLE, Noted, from_text

_DATES, _TEXTS = (datetime.date, datetime.time), (uuid.UUID, decimal.Decimal, pathlib.PurePath)
_SCALARS: dict[str, Any] = {kind.__name__: kind for kind in (
    datetime.datetime, datetime.date, datetime.time, datetime.timedelta, decimal.Decimal, uuid.UUID, pathlib.Path, pathlib.PurePosixPath,
    pathlib.PureWindowsPath, bytearray)}
_CONTAINERS: dict[str, Any] = {kind.__name__: kind for kind in (*MANY, range, *DICTS.values())}
_FAULTS = (TypeError, ValueError, ArithmeticError, IndexError)  # of a value or a note that is malformed


def _raw(value: Any) -> Any:
    return value.raw if isinstance(value, Noted) else value


def _are_simple(values: Any, hint: Any) -> bool:
    """Whether all of them are JSON scalars that the hint takes as they are."""
    kinds = set(map(type, values))
    return kinds <= SIMPLE and (hint is Any or all(kind is hint for kind in kinds))


def _refusal(value: Any, hint: Any, path: str, why: object = "") -> InvalidInput:
    shown = reprlib.repr(_raw(value))
    if isinstance(value, Noted) and (value.sent or value.tag in _SCALARS):
        shown = f"{value.sent.name.rpartition('.')[2] if value.sent else value.tag:.60} {shown}"
    return InvalidInput(f"{path}: want {name_of(hint)}, got {shown}: {why}".removesuffix(": "))


def _added_defaults(named_tuple: Any, items: Any) -> list[Any] | None:
    """The values of the fields that follow the items. None if there are too many items, or a missing field has no default."""
    added, defaults = named_tuple._fields[len(items):], getattr(named_tuple, "_field_defaults", {})
    fits = len(items) <= len(named_tuple._fields) and all(name in defaults for name in added)
    return [defaults[name] for name in added] if fits else None


def _without(fields: dict[str, Any], names: set[str]) -> dict[str, Any]:
    return {name: item for name, item in fields.items() if name not in names}


def _renamed_field(model: Any, stored: Any) -> str | None:
    """A stored key that pydantic would drop while it gives a new field its default. A model with validators may convert it."""
    if not isinstance(stored, dict) or _records.describe(model).converts:
        return None

    keys = [{name, _records.key_of(model, name), str(getattr(field, "validation_alias", name))}
            for name, field in _records.fields_of(model).items()]
    has_new_field = any(names.isdisjoint(stored) for names in keys)
    return min(stored.keys() - set().union(*keys), default=None) if has_new_field else None


def _has_changed(value: Noted, own: Any) -> bool:
    """For a record or a NamedTuple."""
    assert value.sent
    return value.sent.layout != _records.describe(own).layout if value.tag == "record" else len(value.raw) != len(own._fields)


def _from_iso(kind: Any, text: str) -> Any:
    if not hasattr(kind, "tz_localize"):
        return kind.fromisoformat(text)
    # The fromisoformat of pandas loses the offset and the nanoseconds. Its constructor keeps them, but also accepts text such as "now".
    datetime.datetime.fromisoformat(text)
    return kind(text)


def _scalar(value: Noted, kind: Any) -> Any:
    raw, details = value.raw, value.details
    if kind is datetime.timedelta:
        return kind(*details) if details else kind(seconds=raw)
    if not isinstance(raw, bytes if kind is bytearray else str):
        raise ValueError("its type note does not match the value")
    if not issubclass(kind, _DATES):
        return kind(raw)
    moment = _from_iso(kind, raw)
    if not details:
        return moment
    try:
        zone = zoneinfo.ZoneInfo(details[0]) if details[0] else moment.tzinfo
    except (KeyError, OSError):
        if details[0] != "UTC":
            raise ValueError(f"the time zone {details[0]!r:.60} is unknown on this machine; install tzdata") from None
        zone = datetime.timezone.utc
    zoned = moment.replace(tzinfo=zone, fold=details[1])
    if value.tag == "datetime" and zoned.utcoffset() != moment.utcoffset():  # the zone's rules differ here: keep the instant
        return moment.astimezone(zoned.tzinfo)
    return zoned


@dataclasses.dataclass(frozen=True)
class Reader:
    strict: bool = False  # converts nothing: used to choose the member of a union
    trial: bool = False  # the sender's check of its own payload: structures are not expanded
    foreign: bool = False  # the hint is the caller's own wish, not the function's: where it says Any, values keep their JSON form
    stored: bool = False  # the value comes from a journal: an object whose class has changed keeps it, or raises ClassChanged
    trusted: bool = False  # the receiver has written the value itself, so it may import and construct a class that no hint names
    tolerant: bool = False  # the sender's classes may be newer: fields that the receiver's class lacks are left out

    @functools.cached_property
    def exactly(self) -> Reader:
        return dataclasses.replace(self, strict=True)

    @functools.cached_property
    def of_fields(self) -> Reader:
        return dataclasses.replace(self, strict=False, foreign=False)

    @functools.cached_property
    def of_journal(self) -> Reader:
        return dataclasses.replace(self, stored=True)

    @functools.cached_property
    def intolerant(self) -> Reader:
        return dataclasses.replace(self, tolerant=False) if self.tolerant else self

    def check(self, value: Any, hint: Any, path: str) -> Any:
        """The value as the hint wants it. Raises InvalidInput, whose text begins with `path`."""
        if type(value) is hint and hint not in (list, dict) or (hint is Any and type(value) in SIMPLE):
            return value
        kind = typing.get_origin(hint) or hint
        if kind in UNIONS:
            return self._one_of(value, hint, path)
        if hasattr(hint, "__supertype__"):
            return self.check(value, hint.__supertype__, path)
        if type(kind).__name__ == "TypeAliasType":
            return self.check(value, filled(kind.__value__, hint), path)
        if kind is typing.Final or isinstance(hint, dataclasses.InitVar):
            return self.check(value, getattr(hint, "type", None) or (*typing.get_args(hint), Any)[0], path)
        if hint is Any or isinstance(hint, (typing.TypeVar, Unknown)):
            kind, value = object, _raw(value) if self.foreign else value
        elif hint is object and self.foreign:
            return self.of_fields.check(value, hint, path)
        if isinstance(value, Shrunk):
            if not (expand := expander(value.name, kind)):
                raise InvalidInput(f"{path}: want {name_of(hint)}, got the structure {value.name!r}; see hillock.structure")
            if self.trial:
                raise Unverifiable
            return _expanded(expand, self.of_fields.check(value.value, Any, path))
        try:
            return self._noted(value, kind, hint, path) if isinstance(value, Noted) else self._plain(value, None, kind, hint, path)
        except _FAULTS as error:
            raise _refusal(value, hint, path, error) from None

    def _one_of(self, value: Any, union: Any, path: str) -> Any:
        hints = typing.get_args(union)
        others = [hint for hint in hints if hint is not NONE]
        if value is not None and len(others) == 1:
            return self.check(value, others[0], path)
        if self.strict or type(value) not in (list, dict):  # without notes, a list or dict may stand for anything
            for hint in hints:
                with contextlib.suppress(InvalidInput):
                    return self.exactly.check(value, hint, path)
        found = []
        for hint in () if self.strict else sorted(hints, key=lambda hint: hint is not (float if type(value) is int else type(value))):
            with contextlib.suppress(InvalidInput):
                found.append(self.intolerant.check(value, hint, path))  # the fields tell the members apart
                if not (isinstance(value, Noted) and value.tag == "record"):
                    break
        if len(found) > 1 and sum(_records.is_record(type(one)) for one in found) > 1:
            raise _refusal(value, union, path, "the value is an instance of none of these classes, and its fields match several")
        if not found and self.tolerant and not self.strict and not isinstance(value, Noted):
            found = self._only_fit(value, hints, path)
        if not found:
            raise _refusal(value, union, path)
        return found[0]

    def _only_fit(self, value: Any, hints: tuple[Any, ...], path: str) -> list[Any]:
        """For JSON without notes that has fields which no member of a union knows. It is empty unless exactly one member fits."""
        found = []
        for hint in hints:
            with contextlib.suppress(InvalidInput):
                found.append(self.check(value, hint, path))
        return found if len(found) == 1 else []

    def _noted(self, value: Noted, kind: Any, hint: Any, path: str) -> Any:
        if kind is typing.Literal:
            for one in typing.get_args(hint):
                with contextlib.suppress(InvalidInput):
                    if type(own := self.exactly.check(value, type(one), path)) is type(one) and own == one:
                        return one
        elif value.sent:
            if self.trusted:
                _records.import_class(value.sent)
            if isinstance(kind, type) and (own := self._class_of(value, kind)):
                with contextlib.suppress(NeedsHint):
                    return self._object(value, own, kind, hint, path)
            elif self.trusted and kind is object and value.tag == "record" and _records.is_gone(value.sent):
                raise ClassChanged(f"{path}: the module {value.sent.module:.80} no longer has the class {value.sent.name:.80}")
            if self.strict and kind is not object:
                raise ValueError()
            return self.check(value.plain, hint, path)
        elif value.tag in _SCALARS and isinstance(kind, type) and kind not in LISTS and not hasattr(kind, "__total__"):
            if issubclass(_SCALARS[value.tag], kind):
                return _scalar(value, _SCALARS[value.tag])
            if value.tag in ("datetime", "time") and issubclass(kind, _SCALARS[value.tag]) and not self.strict:
                return _scalar(value, kind)
        elif value.tag in _CONTAINERS:
            return self._plain(value.plain, value, kind, hint, path)
        if self.strict and kind is not object:
            raise ValueError()
        return self._plain(value.raw, None, kind, hint, path)  # this includes the tags of later versions

    def _class_of(self, value: Noted, kind: type) -> Any:
        """The class to restore, or None if the hint is to convert the JSON form."""
        assert value.sent
        if value.tag == "subclass" and kind.__module__ in ("builtins", "collections.abc"):
            return None
        own = _records.matching(value.sent, tuple if kind in LISTS and issubclass(tuple, kind) else kind, not self.strict)
        if own and {"enum": isinstance(own, enum.EnumMeta), "namedtuple": issubclass(own, tuple) and hasattr(own, "_fields"),
                    "secret": own.__module__.startswith("pydantic") and hasattr(own, "get_secret_value"),
                    "record": _records.is_record(own), "subclass": issubclass(own, BASES)}[value.tag]:
            return own
        has_classes = _records.is_record(kind) or isinstance(kind, enum.EnumMeta) or hasattr(kind, "_fields")
        if has_classes and not self.foreign and not self.strict and kind.__name__ in value.sent.bases:
            raise ValueError(f"this subclass is not defined in this process; import the module {value.sent.module:.80} in the receiver")
        return None

    def _object(self, value: Noted, own: Any, kind: Any, hint: Any, path: str) -> Any:
        if value.tag == "enum":
            named = own.__members__.get(value.details[0])
            return named if named is not None else own(self.check(value.plain, Any, path))
        if value.tag == "secret":
            return own(self.check(value.plain, Any, path))
        if value.tag == "subclass":
            base = next(base for base in BASES if issubclass(own, base))
            made = base.__new__(own, content := self.of_fields.check(value.plain, base, path))
            if base in (dict, list, set):
                base.__init__(made, content)
            return made
        value.outcomes, key = value.outcomes or {}, (own, typing.get_args(hint))
        if key not in value.outcomes:  # unions try a value more than once, and would take exponential time in nested ones
            try:
                build = self.of_fields._record if value.tag == "record" else self.of_fields._named_tuple
                value.outcomes[key] = build(value, own, kind, hint, path), None
            except (InvalidInput, *_FAULTS) as error:
                if self.stored and _has_changed(value, own):
                    raise ClassChanged(f"{path}: the class {own.__name__} has changed: {getattr(error, 'text', error)}") from None
                if not isinstance(error, InvalidInput):
                    raise
                value.outcomes[key] = None, error
        made, failure = value.outcomes[key]
        if failure:
            raise failure
        return made

    def _named_tuple(self, value: Noted, own: Any, kind: Any, hint: Any, path: str) -> Any:
        items = getattr(value.plain, "plain", ())
        if self.tolerant and kind not in LISTS:
            items = items[:len(own._fields)]
        if (defaults := _added_defaults(own, items)) is None:
            raise ValueError(f"{own.__name__} has {len(own._fields)} fields in this process")
        if kind in LISTS:
            return tuple.__new__(own, [*self.check(value.plain, hint, path), *defaults])
        return tuple.__new__(own, [self.check(item, filled(hints_of(own).get(name, Any), hint), f"{path}.{name}")
                                   for name, item in zip(own._fields, items)] + defaults)

    def _as_sent(self, value: Any, hint: Any, path: str) -> Any:
        """A field that the sender's constructor has checked, and perhaps given another type."""
        try:
            return self.exactly.check(value, hint, path)
        except InvalidInput:
            pass
        unknown = isinstance(value, Noted) and value.sent and value.tag != "subclass" and not _records.loaded(value.sent)
        return self.check(value, hint if unknown else Any, path)

    def _record(self, value: Noted, own: Any, kind: Any, hint: Any, path: str) -> Any:
        assert value.sent
        (sent, _, unset, lost), model, fields = value.details[:4], _records.pydantic_version(own), _records.fields_of(own)
        same = value.sent.layout == _records.describe(own).layout
        expected = self.trusted or kind is not object or own in _records.sent_here.values()
        needs_constructor = not same and not value.sent.converts
        if needs_constructor and self.stored and not expected:
            if _records.describe(own).converts:
                raise ValueError("it now has validators or a constructor of its own, which run only if you name the class in a hint")
            needs_constructor = False  # such a constructor would only add the defaults
        if model and self.stored and not same and (renamed := _renamed_field(own, value.raw)):
            raise ValueError(f"it has lost the field {renamed!r} and gained another; give the new field the old name as an alias")
        if not model and not (isinstance(value.raw, dict) and value.raw.keys() <= sent.keys()):
            raise ValueError("its type note does not match the value")
        if not expected and hasattr(own, "__del__"):
            raise NeedsHint

        raw = value.raw
        if self.tolerant and not model and not same and (unknown := _records.unknown_fields(own, raw)):
            raw, sent = _without(raw, unknown), _without(sent, unknown)

        def constructed() -> Any:
            if not expected:
                raise NeedsHint
            if model and isinstance(value.raw, dict):
                absent = {_records.key_of(own, name) for name in unset}
                return self._instance({key: item for key, item in value.raw.items() if key not in absent}, None, own, hint, path)
            return self._instance(value.raw, None, own, hint, path) if model else _records.construct(own, {
                name: copy.copy(state[name]) if type(state[name]) in (list, dict, set) else state[name] for name in raw})
        if model and needs_constructor:
            return constructed()
        read = self._as_sent if same and (model or value.sent.converts) else self.check
        state = {name: (read if name in fields and (model or name in value.raw) else self._as_sent)(
            item, filled(_records.hint_of(own, name), hint), f"{path}.{name}") for name, item in sent.items()}
        if model:
            check_fields(own, state, unset)
        elif not same:
            if needs_constructor:
                return constructed()
            if odd := raw.keys() - fields.keys():
                raise ValueError(f"{own.__name__} has no field {min(odd)!r} in this process")
        if not model and own.__new__ is not object.__new__:
            lost = lost or [("__new__", None)]
        try:
            for name, key in lost:  # a field of a class that only pydantic knows, such as a URL, needs no constructor of the model
                state[name] = _validated(_records.hint_of(own, name), value.raw[key], model)
        except Exception:
            return _records.restored(own, state, unset, constructed())
        return _records.restored(own, state, unset)

    def _key(self, key: Any, text: str, hint: Any, path: str) -> Any:
        for form in (key, text) if not self.strict and key is not text else (key,):
            with contextlib.suppress(InvalidInput):
                return self.check(form, hint, path)
        with contextlib.suppress(ValueError, TypeError):  # JSON has made text of it
            key = key if self.strict else from_text(text)
        return self.check(key, hint, f"{path}, a key")

    def _plain(self, value: Any, noted: Noted | None, kind: Any, hint: Any, path: str) -> Any:
        """`noted`: the note of the list or dict `value`."""
        own, inner = _CONTAINERS[noted.tag] if noted else type(value), typing.get_args(hint)
        if kind is object or (noted and kind in (collections.abc.Hashable, collections.abc.Sized) and issubclass(own, kind)):
            if not noted and own not in (list, dict):
                return value
            kind, inner = own, ()
        if (kind in LISTS or kind is range) and isinstance(value, MANY):
            return self._many(value, noted, own, kind, inner, path)
        if kind in DICTS and isinstance(value, dict):
            return self._mapping(value, noted, own, kind, inner, path)
        if kind is typing.Literal:
            for one in inner:
                if any(value == form and type(value) is type(form) for form in (one, one if self.strict else getattr(one, "value", one))):
                    return one
        elif isinstance(kind, type) and kind not in LISTS:
            return self._instance(value, noted, kind, hint, path)
        raise ValueError()

    def _many(self, value: Any, noted: Noted | None, own: Any, kind: Any, inner: tuple[Any, ...], path: str) -> Any:
        fixed = kind is tuple and inner and inner[-1] is not ... and inner != ((),)
        if (self.strict and not issubclass(own, kind)) or (fixed and len(inner) != len(value)):
            raise ValueError()
        member = inner[0] if inner else Any
        if fixed or not _are_simple(value, member):
            value = [self.check(item, inner[place] if fixed else member, f"{path}[{place}]") for place, item in enumerate(value)]
        if not noted or not issubclass(own, kind):
            return LISTS[kind](value)
        if own is range and len(range(*noted.details)) != len(value):
            raise ValueError("its type note does not match the value")
        return range(*noted.details) if own is range else own(value, *noted.details)

    def _mapping(self, value: Any, noted: Noted | None, own: Any, kind: Any, inner: tuple[Any, ...], path: str) -> Any:
        if self.strict and not issubclass(own, kind):
            raise ValueError()
        keys, items = (*inner, Any, Any)[:2]
        if self.foreign and keys in (str, Any) and kind is dict:
            noted = None
        sent = noted and noted.details and noted.details[0] or value
        if sent is value and keys in (str, Any) and _are_simple(value, str) and _are_simple(value.values(), items):
            made = dict(value)
        else:
            made = {self._key(key, text, keys, path): self.check(item, items, f"{path}[{text!r:.40}]")
                    for key, (text, item) in zip(sent, value.items())}
        if len(made) < len(value):
            raise ValueError("two of its keys are equal after conversion")
        maker = own if noted and issubclass(own, kind) else DICTS[kind]
        if maker is collections.defaultdict:
            return maker(FACTORIES.get(noted.details[1]) if noted and own is maker else None, made)
        return made if maker is dict else maker(made)

    def _instance(self, value: Any, noted: Noted | None, kind: Any, hint: Any, path: str) -> Any:
        typed_dict = hasattr(kind, "__total__")
        if not typed_dict and not noted and isinstance(value, kind) and not isinstance(value, bool):
            return value
        if self.strict and not typed_dict:
            raise ValueError()
        if hasattr(kind, "_fields") and isinstance(value, list):  # a NamedTuple
            items = value[:len(kind._fields)] if self.tolerant else value
            value = value if _added_defaults(kind, items) is None else dict(zip(kind._fields, items))
        if isinstance(value, dict) and (_records.is_data_class(kind) or hasattr(kind, "_fields") or typed_dict):
            if missing := sorted(getattr(kind, "__required_keys__", set()) - value.keys()):
                raise ValueError(f"{missing[0]!r} is missing")
            if self.tolerant and not typed_dict:
                value = _without(value, _records.unknown_fields(kind, value))
            hints = hints_of(kind)
            return _records.construct(kind, {name: self.check(item, filled(hints.get(name, Any), hint), f"{path}.{name}")
                                             for name, item in value.items()})
        if noted:
            return self._instance(noted.raw, None, kind, hint, path)
        if (kind, type(value)) in ((float, int), (bytearray, bytes)) or isinstance(kind, enum.EnumMeta):
            return typing.cast(Any, kind)(tuple(value) if isinstance(value, list) else value)
        if isinstance(value, str) and issubclass(kind, _DATES + _TEXTS):
            return _from_iso(kind, re.sub("Z$", "+00:00", value)) if issubclass(kind, _DATES) else kind(value)
        if kind is datetime.timedelta and type(value) in (int, float):
            return datetime.timedelta(seconds=value)
        if (numpy := sys.modules.get("numpy")) and issubclass(kind, numpy.generic) and type(kind(0).item()) is type(value):
            return kind(value)
        if hasattr(kind, "model_validate"):  # not strictly: JSON has no dates or tuples
            arbitrary = kind.model_config.get("arbitrary_types_allowed")
            return kind.model_validate(self.check(value, Any, path) if arbitrary else value, strict=False)
        if hasattr(kind, "parse_obj"):
            return kind.parse_obj(value)
        if hasattr(kind, "__get_pydantic_core_schema__") or hasattr(kind, "__get_validators__"):
            return _validated(kind, value, 2 if hasattr(kind, "__get_pydantic_core_schema__") else 1)
        raise ValueError()


class NeedsHint(Exception):
    """Restoring the object would run code of a class that no hint names, so it arrives in its JSON form."""


class ClassChanged(Exception):
    """An object in a journal does not fit the present version of its class. That is a fault of the code, and not of the value."""


class Unverifiable(BaseException):
    """Ends the sender's check of an argument at its first structure, which only the receiver expands."""


class ExpandFailed(BaseException):
    """Carries an exception of `expand` past the reader, which would take it for a value that does not fit. The task may be retried."""


def _expanded(expand: Any, key: Any) -> Any:
    try:
        return finished(expand, key)
    except _FAULTS as error:
        raise ExpandFailed(error) from None


def _validated(hint: Any, value: Any, version: int) -> Any:
    pydantic = sys.modules["pydantic"]
    if version == 2:
        return pydantic.TypeAdapter(hint).validate_python(value)
    return sys.modules.get("pydantic.v1", pydantic).parse_obj_as(hint, value)
