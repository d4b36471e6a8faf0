"""The head of a function's task. Most tasks differ at most in their keys, so heads are cached and the keys travel beside them."""

from __future__ import annotations

import datetime
import functools
from typing import Any, NamedTuple

from .._net._wire import Table
from .._producer._keys import split_key
from ..client import Client, task_head

CONSTANT = frozenset((str, int, float, bool, type(None), datetime.timedelta))  # types whose values give the same head at any time


class Head(NamedTuple):
    encoded: bytes
    alone: bool  # the task needs a frame of its own
    key: bytes
    flow_key: bytes


def _encode(service: str, key_beside: bool, options: Table) -> tuple[bytes, bool]:
    return task_head(service, 0, {**(Client.submit.__kwdefaults__ or {}), **options}, key_beside)


@functools.lru_cache(256, typed=True)
def _encode_constant(service: str, key_beside: bool, headers: tuple[tuple[str, str], ...], /, **options: Any) -> tuple[bytes, bool]:
    return _encode(service, key_beside, {**options, "headers": dict(headers)})


def head_of(service: str, options: Table) -> Head:
    """`options`: some of those of Client.submit, under their released names. The payload must be inline."""
    options, key = split_key(options)
    options, flow_key = split_key(options, "flow_key")

    others = options.copy()
    headers = others.pop("headers", {})
    if CONSTANT.issuperset(map(type, others.values())):
        return Head(*_encode_constant(service, bool(key), tuple(headers.items()), **others), key, flow_key)
    return Head(*_encode(service, bool(key), options), key, flow_key)
