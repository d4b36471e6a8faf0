"""Idempotency keys and flow keys that travel beside the head, so that tasks with different keys can share a frame. Protocol, 5.13."""

from __future__ import annotations

import functools
import itertools
from collections.abc import Iterable, Iterator

from .._net._wire import DEFAULTS, ENUMS, Table, decode, encode

KEYS = ENUMS["Feature"]["Keys"]


def split_key(options: Table, name: str = "key") -> tuple[Table, bytes]:
    """Takes the key or the flow key out of the options of Client.submit. It stays if it is invalid, or if the task has an ordering key:
    a task of a frame with keys can be accepted although an earlier one was refused."""
    key = options.get(name)
    if not key or not isinstance(key, str) or options.get("order_key") or len(encoded := key.encode()) > 255:
        return options, b""
    return {**options, name: ""}, encoded


def keyed_tasks_max(welcome: Table, head: bytes, payload_bytes: int) -> int:
    """How many tasks a frame with keys may have, so that their records fit into one of the broker's log batches."""
    return (int(welcome["frame_payload_max"] or 4 << 20) - payload_bytes - 4096) // (2 * len(head) + 1536)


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


def head_with_key(head: bytes, key: bytes, flow_key: bytes = b"") -> bytes:
    """An empty key leaves that of the head."""
    fields = {name: value for name, value in decode("TaskHead", head).items() if name == "type" or value != DEFAULTS["TaskHead"][name]}
    return encode("TaskHead", {**fields, **{name: text.decode() for name, text in (("key", key), ("flow_key", flow_key)) if text}})


def split_delivery(m: Table) -> Iterator[Table]:
    """Splits a DELIVER with `flow_keys` into one for each stretch of tasks with the same key, which is then in `flow_key`."""
    at = 0
    for key, same in itertools.groupby(unpack_keys(m["flow_keys"])):
        part = slice(at, at := at + len(list(same)))
        lists = {name: m[name][part] for name in ("items", "parts", "yields")}
        yield {**m, **lists, "flow_keys": b"", "flow_key": key.decode(errors="replace")}
