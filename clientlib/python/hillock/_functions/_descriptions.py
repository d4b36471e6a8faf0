"""Descriptions of functions (signature, docstring, codec) in the broker's type registry, where they outlive the workers.

The description of APP.FUNCTION is the type APP.FUNCTION.description. Its JSON Schema consists of comments, so it accepts everything and
every change is compatible. The name APP.FUNCTION itself stays free for a schema of the operator's."""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections.abc import Mapping
from typing import Any

from .._live import params_text
from .._net._link import log
from ..client import Client
from ..errors import Error, NotFound

SUFFIX = ".description"
STORE_S = 5  # the most that storing delays the start of a worker
AT_ONCE = 32
FIELDS = ("app", "function", "signature", "doc", "types", "codec", "arg_defaults", "enum_members")
PARAMS_MAX = 64
PARAMS_BYTES = 3072  # of the broker's 4 KiB, so that the registrations of the largest app still fit into one frame


def with_details(params: Mapping[str, object], details: Mapping[str, str]) -> Mapping[str, object]:
    """Adds the details that fit into the parameters of a registration. The stored description has them all."""
    for name, text in details.items():
        more: dict[str, object] = {name: text, **params}
        if len(more) <= PARAMS_MAX and len(params_text(more).encode()) <= PARAMS_BYTES:
            params = more
    return params


def _parse(schema: bytes) -> dict[str, Any]:
    """Empty if it is no description."""
    with contextlib.suppress(ValueError, LookupError, TypeError, RecursionError):
        if isinstance(found := json.loads(json.loads(schema)["$comment"]), dict) and "signature" in found:
            return found
    return {}


async def _read(client: Client, name: str) -> dict[str, Any] | None:
    """None if there is no such type."""
    try:
        return _parse((await client.request("type show", name))["specs"][0]["schema"])
    except NotFound:
        return None


async def _store(client: Client, service: str, params: Mapping[str, Any]) -> None:
    description = {"name": service, **{key: params[key] for key in FIELDS if key in params}}
    schema = {"title": f"{service}{params['signature']}", "description": params["doc"], "$comment": json.dumps(description)}
    try:
        if await _read(client, service + SUFFIX) not in ({}, description):  # a type of somebody else's is left alone
            await client.request("type register", service + SUFFIX, spec={"schema": json.dumps(schema).encode()})
    except Error as error:
        report = log.info if error.name in ("PERMISSION", "UNSUPPORTED") else log.warning
        report("the description of %s was not stored: %s", service, error)


async def store(client: Client, functions: Mapping[str, Mapping[str, object]]) -> None:
    """Stores the descriptions that have changed, given the entry parameters of each service. A failure is only logged."""
    async def store_all() -> None:
        pairs = list(functions.items())
        for first in range(0, len(pairs), AT_ONCE):
            await asyncio.gather(*(_store(client, *pair) for pair in pairs[first:first + AT_ONCE]))
    try:
        await asyncio.wait_for(store_all(), STORE_S)
    except asyncio.TimeoutError:
        log.warning("the descriptions of the functions were not stored within %d s", STORE_S)


async def look_up(client: Client, wanted: Mapping[str, str]) -> str:
    """The first function, by name, whose stored description has these values; empty if there is none that the client may see."""
    try:
        rows = (await client.request("type list"))["specs"]
    except Error as error:
        if error.name not in ("PERMISSION", "UNSUPPORTED"):
            raise
        return ""
    names = sorted(row["name"] for row in rows if row["name"].endswith(SUFFIX) and row["name"].startswith(wanted.get("app", "")))
    for first in range(0, len(names), AT_ONCE):
        batch = names[first:first + AT_ONCE]
        for name, found in zip(batch, await asyncio.gather(*(_read(client, name) for name in batch))):
            if found and all(found.get(key) == value for key, value in wanted.items()):
                return str(name[:-len(SUFFIX)])
    return ""
