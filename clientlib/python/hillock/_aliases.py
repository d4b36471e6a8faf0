"""Options that have two names. The package works with the released name, so pickled functions stay readable by earlier versions."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from ._units import milliseconds

RELEASED = {"attempt_timeout": "execution", "total_timeout": "close", "at_most_once": "never_again", "namespace": "vnet",
            "namespaces": "vnets"}
USUAL = {released: usual for usual, released in RELEASED.items()}


def either(usual: str, value: Any, released_value: Any) -> Any:
    """Returns the value of an option that a function takes under both names. `value` is None unless the usual name was given."""
    if value is None:
        return released_value
    if released_value:
        raise _given_twice(usual)
    if value and usual.endswith("_timeout"):
        milliseconds(usual, value)  # checked here, so that an error has the name that the caller used
    return value


def with_released_names(options: Mapping[str, Any]) -> dict[str, Any]:
    """Returns a copy of keyword arguments in which each alias is replaced by its released name."""
    renamed = dict(options)
    for usual in sorted(options.keys() & RELEASED.keys()):
        if RELEASED[usual] in options:
            raise _given_twice(usual)
        renamed[RELEASED[usual]] = either(usual, renamed.pop(usual), 0 if usual != "namespace" else "")
    return renamed


def _given_twice(usual: str) -> TypeError:
    return TypeError(f"{usual} and {RELEASED[usual]} are two names for one option; give only {usual}")
