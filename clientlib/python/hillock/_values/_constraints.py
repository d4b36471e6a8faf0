"""Checks the fields of a pydantic model against their types and declared constraints, without the application's validators.
Those ran in the sender, and may convert a value a second time."""

from __future__ import annotations

import copy
import dataclasses
import enum
import functools
import sys
import typing
from collections.abc import Callable
from typing import Any

from . import _records
from ._hints import DICTS, LISTS, UNIONS, filled, parts_of
from ._notes import SIMPLE

Check = Callable[[Any], Any]
_DECLARATIVE = ("_PydanticGeneralMetadata", "PydanticGeneralMetadata", "StringConstraints", "AllowInfNan", "UuidVersion")
_REPLACING = ("PlainValidator", "WrapValidator", "SkipValidation")  # with these, the type does not say what the field holds
_SETTINGS = ("str_min_length", "str_max_length", "allow_inf_nan", "regex_engine", "coerce_numbers_to_str")


def _adapter(hint: Any, **settings: Any) -> Check:
    adapter = sys.modules["pydantic"].TypeAdapter(tuple[hint], config={"arbitrary_types_allowed": True, **settings})
    return lambda value: adapter.validate_python((value,), strict=False)[0]


def _annotated(hint: Any, marks: list[Any]) -> Any:
    return typing.cast(Any, typing.Annotated)[(hint, *marks)] if marks else hint


def _bare(hint: Any, depth: int = 0) -> Any:
    """A hint of pydantic 2 without validators. An instance of a class passes as it is, because its own fields have been checked."""
    kind, inner = typing.get_origin(hint) or hint, typing.get_args(hint)
    if depth > 8 or hint is Any:  # aliases can be recursive
        return Any
    if kind is typing.Annotated:
        marks = [one for mark in inner[1:] for one in getattr(mark, "metadata", [mark])]
        if any(getattr(mark, "__name__", type(mark).__name__) in _REPLACING for mark in marks):
            return Any
        return _annotated(_bare(inner[0], depth), [
            mark for mark in marks if type(mark).__module__ == "annotated_types" or type(mark).__name__ in _DECLARATIVE])
    if type(kind).__name__ == "TypeAliasType":
        return _bare(filled(kind.__value__, hint), depth + 1)
    if inner and (kind in UNIONS or kind in LISTS or kind in DICTS):
        maker: Any = typing.Union if kind in UNIONS else kind
        return maker[tuple(one if one in (..., ()) else _bare(one, depth + 1) for one in inner)]
    if not isinstance(kind, type):
        return hint if kind is typing.Literal else Any
    if kind.__module__ in ("builtins", "datetime", "decimal", "uuid", "pathlib"):
        return hint
    if hasattr(kind, "__get_pydantic_core_schema__") and not _records.is_record(kind) and (
            kind.__name__ == "Json" or not kind.__module__.startswith("pydantic")):
        return Any  # its own code decides what the field holds
    fits, convert = dict if hasattr(kind, "__total__") else kind, functools.cache(lambda: _adapter(hint))
    return _annotated(Any, [sys.modules["pydantic"].AfterValidator(lambda value: value if isinstance(value, fits) else convert()(value))])


def _check_of_two(kind: Any, name: str, field: Any) -> Check | None:
    for one in kind.__pydantic_decorators__.field_validators.values():
        if one.info.mode in ("plain", "wrap") and {name, "*"} & set(one.info.fields):
            return None
    settings = {key: kind.model_config[key] for key in _SETTINGS if key in kind.model_config}
    return _adapter(_bare(_annotated(field.annotation, field.metadata)), **settings)


def _bare_field(field: Any) -> Any:
    """A field of pydantic 1 with only pydantic's own validators."""
    field = copy.copy(field)
    field.class_validators = {name: one for name, one in field.class_validators.items() if one.func.__module__.startswith("pydantic")}
    field.sub_fields = field.sub_fields and [_bare_field(one) for one in field.sub_fields]
    field.key_field, field.parse_json = field.key_field and _bare_field(field.key_field), False
    field.populate_validators()
    return field


def _check_of_one(kind: Any, name: str, field: Any) -> Check | None:
    for part in parts_of(field.outer_type_):  # pydantic 1 would run the code of these classes
        if isinstance(part, type) and (dataclasses.is_dataclass(part) or (
                hasattr(part, "__get_validators__") and not any(base.__module__.startswith("pydantic") for base in part.__mro__))):
            return None
    bare, pydantic = _bare_field(field), sys.modules.get("pydantic.v1") or sys.modules["pydantic"]

    def check(value: Any) -> Any:
        made, errors = bare.validate(value, {}, loc=name, cls=kind)
        if errors:
            raise pydantic.ValidationError([errors], kind)
        return made
    return check


@functools.lru_cache(1024)
def _checks(kind: Any) -> list[tuple[str, Any, Check]]:
    make = _check_of_two if _records.pydantic_version(kind) == 2 else _check_of_one
    return [(name, field.default, check) for name, field in _records.fields_of(kind).items() if (check := make(kind, name, field))]


def check_fields(kind: Any, state: dict[str, Any], unset: list[str]) -> None:
    """Raises ValueError. In a model without validators, a plain value of another type is converted in `state`, such as "5" for an int."""
    for name, default, check in _checks(kind):
        if name not in state or (name in unset and type(state[name]) is type(default) and state[name] == default):
            continue  # pydantic does not check defaults either
        try:
            made = check(value := state[name])
        except ValueError as error:
            problems: list[Any] = getattr(error, "errors", list)()
            raise ValueError(f"{name}: {problems[0]['msg'] if problems else error}") from None
        if type(made) is not type(value) and (type(value) in SIMPLE or type(value) is dict):
            if not isinstance(made, enum.Enum) and not _records.describe(kind).converts:
                state[name] = made
