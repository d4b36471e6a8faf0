"""Idempotency keys that travel beside the head, so that tasks with different keys can share a frame. Section 5 of the protocol."""

from __future__ import annotations

import functools
from collections.abc import Iterable

from .._net._wire import DEFAULTS, ENUMS, Table, decode, encode

KEYS = ENUMS["Feature"]["Keys"]


def split_key(options: Table) -> tuple[Table, bytes]:
    """Takes the key out of the options of Client.submit. It stays if it is invalid, or if the task has an ordering key: a task of a
    frame with keys can be accepted although an earlier one was refused."""
    key = options.get("key")
    if not key or not isinstance(key, str) or options.get("order_key") or len(encoded := key.encode()) > 255:
        return options, b""
    return {**options, "key": ""}, encoded


def pack_keys(keys: Iterable[bytes]) -> bytes:
    return b"".join([bytes((len(key),)) + key for key in keys])


def unpack_keys(packed: bytes) -> list[bytes]:
    keys, at = [], 0
    while at < len(packed):
        keys.append(packed[at + 1:(at := at + 1 + packed[at])])
    return keys


@functools.lru_cache(256)
def has_window(head: bytes) -> bool:
    return bool(decode("TaskHead", head)["key_window_ms"])


def head_with_key(head: bytes, key: bytes) -> bytes:
    fields = {name: value for name, value in decode("TaskHead", head).items() if name == "type" or value != DEFAULTS["TaskHead"][name]}
    return encode("TaskHead", {**fields, "key": key.decode()})
