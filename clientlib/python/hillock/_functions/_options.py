"""The options of a function: which of them go to a task, to a call and to each item of a map, and which are refused."""

from __future__ import annotations

import datetime
import difflib
import hashlib
import inspect
from collections.abc import Collection, Mapping
from typing import Any

from .._aliases import RELEASED, with_released_names
from .._net._link import log
from .._producer._flow import DEDUP
from .._producer._message import encoded_message
from .._units import milliseconds, seconds, task_ids
from .._values._canonical import canonical
from ..client import Client
from ..values import Codec

OF_TASKS = set(inspect.signature(Client.submit).parameters) - {"self", "type", "payload"}
OF_CALLS = inspect.signature(Client.call).parameters.keys() - {"self", "to", "payload"}
OF_CLIENTS = inspect.signature(Client.__init__).parameters.keys() - {"self", "url"}
TAKEN_AS_GIVEN = (OF_TASKS | OF_CALLS) - {*RELEASED, "after", "message"}
POSTPONING = ("delay", "after", "after_group")  # a call would run too early, so it is refused
UNMET_BY_CALLS = ("key", "order_key", "group", "flow_key", "cost", *DEDUP)  # a call runs, with a warning
LIFTED = {"execution": 4e6, "heartbeat": 4e6, "expires": 1e9, "never_again": 2}  # seconds; 2 is Redelivery.Safe
FROM_CELERY = {  # Celery's options, and what to use in their place
    "countdown": "'delay'", "eta": "'delay'", "time_limit": "'attempt_timeout'", "soft_time_limit": "'attempt_timeout' and ctx.check()",
    "max_retries": "'max_attempts', which also counts the first attempt", "autoretry_for": "'retry_on' in register",
    "retry_backoff": "'backoff' in register", "retry_backoff_max": "'backoff_max' in register", "retry_jitter": "'jitter' in register",
    "bind": "a parameter 'ctx: Context'", "broker": "'url'",
    "rate_limit": "a limit of the queue: `hillock queue set QUEUE --rate 10/s`, or Client.set_queue",
    "flush_every": "'size' in App.batch", "flush_interval": "'wait' in App.batch", "unique_on": "'unique' with a function of the arguments",
}
_warned: set[tuple[str, str]] = set()


def refuse_unknown(subject: str, given: Collection[str], known: Collection[str]) -> None:
    if unknown := sorted(name for name in given if name not in known):
        if instead := FROM_CELERY.get(unknown[0]):
            raise TypeError(f"{subject}: unknown option {unknown[0]!r}; use {instead}")
        near = difflib.get_close_matches(unknown[0], known, 1)
        raise TypeError(f"{subject}: unknown option {unknown[0]!r}" + (f"; do you mean {near[0]!r}?" if near else ""))


def accepted(service: str, options: Mapping[str, Any]) -> dict[str, Any]:
    """Refuses unknown names, replaces aliases, and reads `after` and `message` now, because they may change or be used up."""
    if TAKEN_AS_GIVEN.issuperset(options):
        return dict(options)

    refuse_unknown(service, options, OF_TASKS | OF_CALLS)
    options = with_released_names(options)
    if options.get("message") is not None:
        options["message"] = encoded_message(options["message"])
    return {**options, "after": task_ids(options["after"])} if options.get("after") else dict(options)


def merged(before: Mapping[str, Any], options: Mapping[str, Any]) -> dict[str, Any]:
    """Applies `options()`. A limit of `register` also holds for a task that has none, so lifting it takes an explicit value."""
    if LIFTED.keys().isdisjoint(options):
        return {**before, **options}
    return {**before, **options, **{name: value for name, value in LIFTED.items() if before.get(name) and not options.get(name, True)}}


def only(options: dict[str, Any], names: set[str]) -> dict[str, Any]:
    return {name: value for name, value in options.items() if name in names}


def has_date(options: Mapping[str, Any]) -> bool:
    """True if the time until a datetime must be computed at each submission."""
    return any(isinstance(value, datetime.datetime) for value in options.values())


def of_call(service: str, options: dict[str, Any], chosen: Mapping[str, Any], client: Client) -> dict[str, Any]:
    """Returns the arguments of Client.call. `chosen` has what `options()` has set; the options of `register` are meant for tasks."""
    if not chosen:
        return options
    for name in POSTPONING:
        if chosen.get(name):
            raise TypeError(f"{service}: a call runs at once, so it cannot have the option {name!r}; use submit(...).result()")
    if chosen.get("message"):
        raise TypeError(f"{service}: a call has no inbox, so it cannot have the option 'message'; use submit(...)")
    for name in UNMET_BY_CALLS:
        if chosen.get(name) and (service, name) not in _warned:
            _warned.add((service, name))
            log.warning("%s: the option %r applies to tasks and has no effect on a call", service, name)
    if limits := [milliseconds(name, chosen[name]) / 1000 for name in ("execution", "close") if chosen.get(name)]:
        deadline = float(min(client._time(seconds(options.get("timeout"))), *limits))  # a slow transfer would extend a ClientTimeout
        return {**options, "timeout": deadline}
    return options


def of_item(options: dict[str, Any], index: int, payload: bytes, codec: Codec) -> dict[str, Any]:
    """Gives one item of a map its own idempotency key, which is the same when the map is repeated with the same items."""
    if not (key := options.get("key")) or not isinstance(key, str):
        return options
    digest = hashlib.sha256(b"%d:%s:%d:" % (len(key), key.encode(), index) + canonical(codec, payload)).hexdigest()[:32]
    return {**options, "key": f"{key.encode()[:200].decode(errors='ignore')}:{index}:{digest}"}
