"""The fast path for values that JSON carries unchanged: they need no type notes and no conversion."""

from __future__ import annotations

import json.encoder
import typing
from collections.abc import Callable
from typing import Any

from ._hints import NONE, UNIONS
from ._notes import SIMPLE, to_json

Test = Callable[[Any], bool]
_TEXT = frozenset((str,))
_make_encoder = getattr(json.encoder, "c_make_encoder", None)  # JSONEncoder.encode makes a new one for each value
_pieces = (_make_encoder(None, None, getattr(json.encoder, "encode_basestring_ascii"), None, ":", ",", False, False, True)
           if _make_encoder else lambda value, _: [to_json(value)])


def _has_plain_keys(value: dict[Any, Any]) -> bool:
    return _TEXT.issuperset(map(type, value)) and "$" not in "".join(value)


def is_native(value: Any) -> bool:
    if (kind := type(value)) is dict and _has_plain_keys(value):
        value = value.values()
    elif kind is not list:
        return kind in SIMPLE
    return SIMPLE.issuperset(map(type, value)) or all(map(is_native, value))


def native_test(hint: Any) -> Test:
    """A test for native values that the hint takes as they are. If it fails, the value may still fit."""
    kind, inner = typing.get_origin(hint) or hint, typing.get_args(hint)
    if hint is Any or hint is object:
        return is_native
    if kind in UNIONS:
        kinds = SIMPLE.intersection(inner)
        other = native_test(inner[inner[0] is NONE]) if len(inner) == 2 and NONE in inner else lambda value: False
        return lambda value: type(value) in kinds or other(value)
    if kind is list:
        member = native_test(inner[0] if inner else Any)
        kinds = SIMPLE.intersection(inner) if member is not is_native else SIMPLE
        return lambda value: type(value) is list and (kinds.issuperset(map(type, value)) or all(map(member, value)))
    if kind is dict and (not inner or (len(inner) == 2 and inner[0] in (str, Any))):
        item = native_test(inner[1] if inner else Any)
        return lambda value: type(value) is dict and _has_plain_keys(value) and all(map(item, value.values()))
    return lambda value: type(value) is hint and hint in SIMPLE


def passes(test: Test, value: Any) -> bool:
    try:
        return test(value)
    except RecursionError:  # the slow path reports it
        return False


def native_json(value: Any) -> bytes:
    """Empty if the slow path has an error to report."""
    try:
        return "".join(_pieces(value, 0)).encode()
    except (ValueError, RecursionError):
        return b""
