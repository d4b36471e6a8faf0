"""The canonical form of a payload, from which keys are derived.

It has the class of each value, which the JSON alone lacks. It does not depend on the process, nor on the order of a set or a dict."""

from __future__ import annotations

import pathlib
import sys
from collections.abc import Iterable
from typing import Any

from .._scripts import MAIN
from .._structures import Shrunk
from ..values import JSON, Codec, Pickle
from ._notes import Noted, SentClass, noted, to_json, with_trailer
from ._pickles import without_script


def _class_name(sent: SentClass) -> str:
    """A class of the main script gets the name that it has when the script is imported."""
    module = sent.module
    if module in MAIN:
        main = sys.modules.get(module)
        module = getattr(getattr(main, "__spec__", None), "name", "") or pathlib.Path(getattr(main, "__file__", None) or module).stem
    return f"{module}.{sent.name}"


def _pairs(pairs: Iterable[tuple[Any, Any]]) -> list[str]:
    return [f"{_text(key)}:{_text(item)}" for key, item in pairs]


def _fields(record: Noted) -> list[str]:
    """An attribute that could not travel as it is counts with its JSON form, or else with that of the whole record."""
    fields, _, _, lost = record.details
    raw = record.raw if isinstance(record.raw, dict) else {}
    whole = [_text(record.raw)] if not fields or any(key is None for _, key in lost) and raw.keys() - fields.keys() else []
    return sorted(_pairs([*fields.items(), *((name, raw.get(key)) for name, key in lost)])) + whole


def _text(value: Any) -> str:
    if isinstance(value, Shrunk):
        return f"structure({_text(value.name)},{_text(value.value)})"
    if not isinstance(value, (Noted, list, dict)):
        return f"bytes({value.hex()})" if isinstance(value, bytes) else to_json(value)
    if not isinstance(value, Noted):
        value = Noted(type(value).__name__, value, value)
    tag, plain, details = value.tag, value.plain, list(value.details)
    if value.sent:
        tag, members = _class_name(value.sent), _fields(value) if tag == "record" else [_text(plain)]
    elif isinstance(plain, dict):
        members = _pairs(zip(details and details[0] or plain, plain.values()))
        members = (members if tag == "OrderedDict" else sorted(members)) + list(map(_text, details[1:]))
    elif isinstance(plain, list):
        members = sorted(map(_text, plain)) if tag in ("set", "frozenset") else list(map(_text, [*plain, *details]))
    else:
        members = list(map(_text, [plain, *details]))
    return f"{tag}({','.join(members)})"


def canonical(codec: Codec, payload: bytes) -> bytes:
    """`payload` is as Contract.payload returns it. That of another codec than JSON is taken as it is."""
    if codec is JSON:
        return _text(noted(with_trailer(payload))).encode()
    return without_script(payload) if isinstance(codec, Pickle) else payload
