"""The payload of a result or a yielded item. It has no headers, so it gets type notes only where the return hint is not enough."""

from __future__ import annotations

import collections
import contextlib
import copy
import typing
from typing import Any

from ..values import JSON, encoded
from . import _records
from ._decode import Reader, Unverifiable
from ._encode import MANY
from ._hints import UNIONS, filled, hints_of
from ._notes import SIMPLE, Typed, from_json, with_trailer

_TRIAL = Reader(trial=True)


def _same(one: Any, other: Any, exactly: bool) -> bool:
    """Whether they are equal and of the same classes throughout. `exactly`: also in which fields of a model are set."""
    if (kind := type(one)) is not type(other):
        return False
    if kind in SIMPLE:
        return bool(one == other or (one != one and other != other))
    if _records.is_record(kind):
        if exactly and _records.pydantic_version(kind) and _records.fields_set(one) != _records.fields_set(other):
            return False
        return _same(sorted(_records.state_of(one).items()), sorted(_records.state_of(other).items()), exactly)
    if any(getattr(one, name, None) != getattr(other, name, None) for name in ("maxlen", "default_factory")):
        return False
    if isinstance(one, dict):
        one, other = list(one.items()), list(other.items())
    elif isinstance(one, (set, frozenset)):
        one, other = sorted(one, key=repr), sorted(other, key=repr)
    if isinstance(one, MANY):
        return len(one) == len(other) and all(_same(mine, theirs, exactly) for mine, theirs in zip(one, other))
    return repr(one) == repr(other) and bool(one == other or one != one)


def _choices(hint: Any) -> list[Any]:
    """The members of a union, or the hint alone, without aliases and annotations."""
    kind = typing.get_origin(hint) or hint
    if kind in UNIONS or kind is typing.Annotated:
        return [one for inner in typing.get_args(hint)[:None if kind in UNIONS else 1] for one in _choices(inner)]
    if type(kind).__name__ == "TypeAliasType":
        return _choices(filled(kind.__value__, hint))
    return _choices(hint.__supertype__) if hasattr(hint, "__supertype__") else [hint]


def _attributes(kind: Any) -> set[str]:
    return {*_records.fields_of(kind), *(_records.PRIVATE + name for name in getattr(kind, "__private_attributes__", ()))}


def _narrowed_record(value: Any, hints: list[Any], in_model: bool) -> Any:
    own: Any = type(value)
    named = {typing.get_origin(hint) or hint: hint for hint in hints}
    kind = next((base for base in own.__mro__ if _records.is_record(base) and base in named), own)
    model, added, fields = _records.pydantic_version(own), _attributes(own) - _attributes(kind), _records.fields_of(own)
    if model and kind is not own and _records.extra_policy(kind) == "allow":
        added -= fields.keys()
    if not added or not (model or in_model or not any(fields[name].init for name in added)):
        kind, added = own, set()  # the JSON form of a dataclass shows the fields of __init__ anyway, and its base would refuse them
    state = {name: item for name, item in _records.state_of(value).items() if name not in added}
    made = {name: _narrowed(item, filled(_records.hint_of(kind, name), named.get(kind)), in_model or bool(model))
            if name in fields else item for name, item in state.items()}
    if kind is own and all(made[name] is state[name] for name in state):
        return value
    return _records.restored(kind, made, list(state.keys() - _records.fields_set(value)) if model else [])


def _narrowed(value: Any, hint: Any, in_model: bool = False) -> Any:
    """The value without the fields that subclasses add to the classes of the hint. It is the value itself if there are none."""
    if type(value) in SIMPLE or hint is Any:
        return value
    hints = _choices(hint)
    if _records.is_record(type(value)):
        return _narrowed_record(value, hints, in_model)
    if not isinstance(value, (dict, *MANY)):
        return value

    def member(place: Any, item: Any) -> Any:
        for one in hints:
            kind, inner = typing.get_origin(one) or one, typing.get_args(one)
            if hasattr(kind, "__total__") or hasattr(kind, "_fields"):
                names = dict(enumerate(getattr(kind, "_fields", ())))
                item = _narrowed(item, hints_of(kind).get(names.get(place, place), Any), in_model)
            elif inner and isinstance(kind, type):
                fixed = kind is tuple and inner[-1] is not ... and place in range(len(inner))
                item = _narrowed(item, inner[-1 if isinstance(value, dict) else place if fixed else 0], in_model)
        return item
    items = dict(value if isinstance(value, dict) else enumerate(value))
    if not (changed := {place: made for place, item in items.items() if (made := member(place, item)) is not item}):
        return value
    if isinstance(value, dict):
        dict.update(value := copy.copy(value), changed)
        return value
    members = list({**items, **changed}.values())
    if isinstance(value, collections.deque):
        return collections.deque(members, value.maxlen)
    return getattr(value, "_make", type(value))(members)


def result_payload(value: Any, hint: Any, path: str, ambiguous: bool, for_step: bool) -> bytes:
    """`for_step`: a later step of a workflow reads it by its own hint, so the return hint cannot stand in for the notes."""
    data = encoded(JSON, value, path, ambiguous)
    if not isinstance(data, Typed):
        return data
    shown = _narrowed(value, hint) if data.has_subclasses else value
    if not for_step:
        with contextlib.suppress(Exception, Unverifiable):  # the application's constructors and comparisons may raise anything
            if _same(_TRIAL.check(from_json(data), hint, path), shown, shown is value):
                return bytes(data)
    return with_trailer(data if shown is value else encoded(JSON, shown, path, ambiguous))
