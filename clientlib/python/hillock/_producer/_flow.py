"""The flow control options of a task as fields of its head, and the check that the broker has them."""

from __future__ import annotations

import functools
import hashlib
import operator
from typing import TYPE_CHECKING

from .._net._wire import ENUMS, Table, decode
from .._queue_defaults import QUEUE_DEFAULTS
from .._units import milliseconds
from ..errors import Error, before_sending, error_of

if TYPE_CHECKING:
    from .._net._link import Link

FLOW, STEPS2 = ENUMS["Feature"]["Flow"], ENUMS["Feature"]["Steps2"]
DEDUP = {"unique": ENUMS["Dedup"]["Unique"], "debounce": ENUMS["Dedup"]["Debounce"], "latest": ENUMS["Dedup"]["Latest"]}
NEW_SETTINGS = list(QUEUE_DEFAULTS)[list(QUEUE_DEFAULTS).index("concurrency"):]  # those that came with the feature
NEW_FIELDS = ("newest_first", "header", "worker", "flow_key", "target", "has_payload")  # of a Request
FAIR = ("off", "principal", "key")


def has_flow(welcome: Table) -> bool:
    return bool(welcome.get("features", 0) & FLOW)


def has_steps2(welcome: Table) -> bool:
    return bool(welcome.get("features", 0) & STEPS2)


@functools.lru_cache(256)
def has_message(head: bytes) -> bool:
    return bool(decode("TaskHead", head)["topic"])


def has_steps4(welcome: Table) -> bool:
    return bool(welcome.get("features", 0) & ENUMS["Feature"]["Steps4"])


def too_old(what: str, version: str = "0.3.0") -> Error:
    return error_of("Unsupported", f"this broker is too old for {what}; upgrade it to version {version} or later")


async def require_flow(link: Link, what: str, timeout: float) -> None:
    with before_sending():
        await link.ready(timeout)
    if not has_flow(link.welcome):
        raise too_old(what)


async def require_scratch(link: Link, request: Table, timeout: float) -> None:
    """Refuses a request that turns on the queue setting `scratch` if the broker would ignore that."""
    settings = request.get("settings")
    if not isinstance(settings, dict) or settings.get("scratch", 0) <= 0:
        return

    with before_sending():
        await link.ready(timeout)
    if not link.welcome.get("features", 0) & ENUMS["Feature"]["Scratch"]:
        raise too_old("the setting scratch", "0.6.0")


def digest_key(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()[:32]


def dedup_option(options: Table) -> str:
    """Returns which of unique, debounce and latest is given, or "". Raises if the options contradict each other."""
    given = [name for name in DEDUP if options.get(name)]
    if len(given) > 1:
        raise ValueError(f"{given[0]} and {given[1]} exclude each other; give only one of them")
    if options.get("debounce_max") and given != ["debounce"]:
        raise ValueError("debounce_max needs debounce")
    if options.get("cancel_running") and given != ["latest"]:
        raise ValueError("cancel_running needs latest")
    if given == ["debounce"] and not options.get("delay"):
        raise ValueError("debounce needs delay, the quiet period after which the task starts")
    return given[0] if given else ""


def _key(option: str, value: object) -> str:
    if not isinstance(value, str):
        raise TypeError(f"{option} must be a string, got {value!r}")
    return value


def flow_fields(options: Table) -> Table:
    """The fields of a TaskHead, for all options of Client.submit."""
    fields: Table = {}
    if options["flow_key"] not in ("", None):
        fields["flow_key"] = _key("flow_key", options["flow_key"])
    if cost := options["cost"]:
        if not hasattr(cost, "__index__") or not 0 < cost <= 0xFFFFFFFF:
            raise ValueError(f"cost must be a whole number from 1 to 4294967295, got {cost!r}")
        fields["cost"] = operator.index(cost)
    if name := dedup_option(options):
        fields["dedup"] = ENUMS["Dedup"]["LatestCancel"] if options["cancel_running"] else DEDUP[name]
        fields["dedup_key"] = _key(name, options[name])
        fields["debounce_max_ms"] = milliseconds("debounce_max", options["debounce_max"] or 0)
    return fields


@functools.lru_cache(256)
def flow_option_in(head: bytes) -> str:
    """The name of an option in this TaskHead that a broker without the feature Flow would ignore, or ""."""
    fields = decode("TaskHead", head)
    if fields["dedup"]:
        return next((name for name, mode in DEDUP.items() if mode == fields["dedup"]), "latest")
    return "flow_key" if fields["flow_key"] else "cost" if fields["cost"] else ""


def flow_field_in(request: Table, spec: Table) -> str:
    """The same for an administrative request."""
    settings = request["settings"] if isinstance(request.get("settings"), dict) else {}
    found = [f"the setting {name}" for name in NEW_SETTINGS if settings.get(name, -1) not in (-1, QUEUE_DEFAULTS[name])]
    found += ["fairness by key"] * (settings.get("fair") == FAIR.index("key")) + [name for name in NEW_FIELDS if request.get(name)]
    if spec.get("head") and (option := flow_option_in(bytes(spec["head"]))):
        found.append(f"the option {option}")
    return found[0] if found else ""
