"""What a broker refuses, for mock://: the limits of docs/protocol.md, section 2, with the same error codes."""

from __future__ import annotations

import re

from .._live import params_of
from .._net._wire import ENUMS, Table, decode, option_name
from ..errors import error_of

BYTES = {**dict.fromkeys("type queue key trace order_key hot sticky group after_group service flow_key dedup_key".split(), 255),
         "requirements": 2048}


def _at_most(what: str, count: int, limit: int, unit: str = " bytes") -> None:
    if count > limit:
        raise error_of("TooBig", f"{what} is too large: it has {count}{unit}, and the limit is {limit}")


def _require(holds: object, text: str) -> None:
    if not holds:
        raise error_of("InvalidInput", text)


def _head(table: str, raw: bytes) -> Table:
    _at_most("the set of options and headers", len(raw), 16384)
    head = decode(table, raw)
    _require(head["type"], "the type cannot be empty")
    for field in BYTES.keys() & head.keys():
        _at_most(option_name(field), len(head[field].encode()), BYTES[field])
    _at_most("headers", len(head["headers"]), 64, " items")
    for header in head["headers"]:
        _require(header["name"], "a header name cannot be empty")
        _at_most("a header name", len(header["name"].encode()), 255)
        _at_most(f"header {header['name']}", len(header["value"].encode()), 4096)
    return head


def _task(raw: bytes, key_beside: bool) -> None:
    head = _head("TaskHead", raw)
    queue, callback = head["queue"] or head["type"], head["after_group"]
    _require(re.fullmatch(r"[\w-][\w.-]*", queue, re.ASCII), f"invalid queue name {queue!r}: use letters, digits, '_', '-' and '.'")
    _require(head["priority"] <= 31, f"priority must be from 0 to 31, got {head['priority']}")
    _require(head["key"] or key_beside or not head["key_window_ms"], "a key window requires an idempotency key")
    _require(head["key_window_ms"] <= 365 * 86_400_000, "the key window is longer than 365 days")
    _require(callback or not head["group_size"], "group_size needs after_group")
    _require(not callback or callback != head["group"], "a task cannot be a member of the group it waits for")
    _require(not callback or not head["order_key"], "after_group cannot be combined with order_key")
    _at_most("after", len(head["after"]), 1024, " tasks")
    _require(not head["dedup"] or not (head["group"] or callback), "unique, debounce and latest cannot be combined with a group")
    _require(head["dedup"] <= ENUMS["Dedup"]["Unique"] or not head["after"], "debounce and latest cannot be combined with after")
    _require(not head["topic"] or not head["after"], "a submission with a message cannot wait for other tasks")
    _require(not 0 < head["debounce_max_ms"] < head["delay_ms"], "debounce_max cannot be shorter than delay")


def _entry(entry: Table) -> None:
    _require(entry["service"], "the service name cannot be empty")
    _at_most("the service name", len(entry["service"].encode()), 255)
    _at_most("params", len(entry["params"].encode()), 4096)
    _at_most("params", len(params := params_of(entry["params"])), 64, " parameters")
    _at_most("hot", len(entry["hot"]), 64, " names")
    for name, value in params.items():
        _require(not name.startswith("hillock."), f"invalid parameter {name}: names that begin with 'hillock.' are reserved")
        _require(not isinstance(value, list) or all(isinstance(item, str) for item in value), f"parameter {name}: want a list of strings")


def check(kind: str, m: Table) -> None:
    """Raises the error that a broker would answer this frame with."""
    if kind == "Submit":
        _task(m["head"], bool(m["keys"]))
    elif kind == "Call":
        _head("EventHead", m["head"])
        _require(m["deadline_ms"] <= 86_400_000, f"the timeout of a call can be at most 1 day, got {m['deadline_ms']} ms")
    elif kind == "Publish" and _head("EventHead", m["head"])["type"].startswith("hillock."):
        raise error_of("Permission", "event types that begin with 'hillock.' are reserved for the broker")
    elif kind == "Subscribe":
        _require(re.fullmatch(r"\*|[^*]+(\.\*)?", m["pattern"]), f"invalid pattern {m['pattern']!r}: expected a type, PREFIX.* or *")
    elif kind == "Serve":
        _at_most("the list of served services", len(m["entries"]), 256, " registrations")
        for entry in m["entries"]:
            _entry(entry)
