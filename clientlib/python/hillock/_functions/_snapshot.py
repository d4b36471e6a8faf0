"""Copies the arguments of a signature, so that later changes to them do not reach it."""

from __future__ import annotations

import copy
import dataclasses
from typing import Any

from .._structures import shrinker

IMMUTABLE = frozenset((type(None), bool, int, float, str, bytes))


def _copied(value: Any) -> Any:
    if (kind := type(value)) in IMMUTABLE or shrinker(kind):  # a structure is a handle, and only its key travels
        return value
    if kind in (list, tuple):
        return kind(map(_copied, value))
    if kind is dict:
        return {key: _copied(item) for key, item in value.items()}
    if dataclasses.is_dataclass(kind):
        made = copy.copy(value)
        for field in dataclasses.fields(value):
            object.__setattr__(made, field.name, _copied(getattr(value, field.name)))
        return made
    return copy.deepcopy(value)


def snapshot(value: Any) -> Any:
    """A value that cannot be copied is returned as it is. The codec decides whether it can travel."""
    try:
        return _copied(value)
    except Exception:
        return value
