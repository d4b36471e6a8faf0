"""Type notes: what JSON cannot say about a value. They are the JSON array [note, class, class ...], deflated if that is shorter.

They travel in the header HEADER, after a checksum of the function's name and, if deflated, in base64. Where there is no room for the
header, they follow the payload as whitespace, which every JSON parser skips: MAGIC and the notes, one character per bit (space 0, tab 1).

A note has the shape of its value: 0 if JSON says it all, else a tag or [tag, details ...]. A list of notes that is a
single tag applies to all members. See docs/guides/python/values.md."""

from __future__ import annotations

import base64
import functools
import itertools
import json
import re
import zlib
from collections.abc import Iterable
from typing import Any, NamedTuple

from .._structures import Shrunk

MAGIC = b"\x69"
HEADER = "hillock-types"
STEP_HEADER = "hillock-step"  # of a task whose result is an argument of a later one
VALUE_MAX, HEADERS_MAX, HEAD_MAX = 4096, 64, 16384  # the protocol's limits
HEAD_FIELDS = 3072  # bytes: enough for the other names and numbers of a head
MARK = re.compile(r"\$+(bytes|structure)\Z")  # such a key of the user's gets one more $
SIMPLE = frozenset((type(None), bool, int, float, str))
_TO_BLANKS, _TO_BITS = bytes.maketrans(b"01", b" \t"), bytes.maketrans(b" \t", b"01")
to_json = json.JSONEncoder(separators=(",", ":"), check_circular=False).encode


class SentClass(NamedTuple):
    """A class of the sender."""
    module: str
    name: str  # qualified
    layout: int  # a checksum of its fields and their types
    converts: int  # 1 if its constructor runs code that may change the fields
    bases: list[str]
    script: str = ""  # if the module is __main__, its name for importers. Receivers of version 0.4.0 ignore it


class Noted:
    """A value from a payload that has type notes. Its class is chosen only when the hint is known."""
    __slots__ = "tag", "raw", "plain", "details", "sent", "outcomes"

    def __init__(self, tag: str, raw: Any, plain: Any, details: Any = (), sent: SentClass | None = None) -> None:
        self.tag, self.details, self.sent = tag, details, sent
        self.raw, self.plain = raw, plain  # the JSON form: without any notes, and with those of its members
        self.outcomes: dict[Any, Any] | None = None

    def __repr__(self) -> str:
        return f"{self.sent.name.rpartition('.')[2]}({self.raw!r})" if self.sent else repr(self.raw)


def _marked(plain: dict[str, Any]) -> Any:
    if "$bytes" in plain:
        return base64.b64decode(plain["$bytes"], validate=True)
    if "$structure" in plain:
        return Shrunk(*plain["$structure"])
    return {key[1:] if key[:2] == "$$" and MARK.match(key) else key: item for key, item in plain.items()}


_BACKSLASH = ord("\\")  # `in` is much cheaper for a number than for bytes
_scan = json.JSONDecoder().raw_decode
from_text = json.JSONDecoder(object_hook=_marked).decode


def from_json(data: bytes) -> Any:
    if (data.find(b"$", 3 if data[:8] == b'{"$args"' else 0) >= 0) or (_BACKSLASH in data and b"\\u0024" in data):
        return json.loads(data, object_hook=_marked)
    try:
        value, end = _scan(text := data.decode())
        if end == len(text):
            return value
    except ValueError:
        pass
    return json.loads(data or "null")  # whitespace, another encoding, or an error


def _most(size: int) -> int:
    """How large the notes of a payload may be when inflated."""
    return 65536 + 64 * size


class Typed(bytes):
    """A JSON payload whose notes have no place yet. Pass it to `with_header` or `with_trailer`."""
    notes: bytes
    has_subclasses: bool


def typed(data: bytes, note: Any, classes: list[SentClass]) -> Typed:
    made = Typed(data)
    made.notes = to_json([note, *(one if one.script else one[:-1] for one in classes)]).encode()
    made.has_subclasses = any(one.bases for one in classes)
    return made


_deflated = functools.lru_cache(256)(zlib.compress)


def _packed(data: Typed, plain_up_to: int) -> bytes:
    if len(text := data.notes) <= plain_up_to:
        return text
    packed = _deflated(text) if len(text) <= VALUE_MAX else zlib.compress(text)
    return packed if len(packed) < len(text) <= _most(len(data)) else text


def with_trailer(data: bytes) -> bytes:
    if not isinstance(data, Typed):
        return data
    text = MAGIC + _packed(data, 40)
    return data + format(int.from_bytes(text, "big"), f"0{8 * len(text)}b").encode().translate(_TO_BLANKS)


def _seal(service: str) -> str:
    """Keeps the header from being applied to another function's arguments, when a program passes its headers on."""
    return f"{zlib.crc32(service.encode()):08x}"


def with_header(data: bytes, service: str, options: dict[str, Any]) -> tuple[bytes, dict[str, Any]]:
    """The payload to send, and the options of Client.submit, call or publish. `service` is empty for an event."""
    if not isinstance(data, Typed):
        return data, options
    text, headers = _packed(data, 200), options.get("headers", {})
    value = _seal(service) + (text if text[:1] == b"[" else base64.b64encode(text)).decode()
    size = HEAD_FIELDS + 8 * len(options.get("after") or ()) + 2 * len(str(options.get("require", "")).encode())
    size += sum(32 + len(f"{name}{item}".encode()) for name, item in headers.items())
    size += len(options["message"].data) if options.get("message") else 0
    if len(value) > min(VALUE_MAX, HEAD_MAX - size) or len(headers) >= HEADERS_MAX:
        return with_trailer(data), options
    return bytes(data), {**options, "headers": {**headers, HEADER: value}}


def noted(data: bytes, header: str = "", service: str = "") -> Any:
    """The value of a JSON payload, with its notes if it has any."""
    if header and header[:8] == _seal(service):
        body, text = data, header[8:].encode() if header[8:9] == "[" else base64.b64decode(header[8:], validate=True)
    elif not data or data[-1] not in (9, 32):
        return from_json(data)
    else:
        body = data.rstrip(b" \t")
        bits = data[len(body):].translate(_TO_BITS)
        text = int(bits, 2).to_bytes((len(bits) + 7) // 8, "big")
        if len(bits) % 8 or text[:2] not in (MAGIC + b"[", MAGIC + b"x"):  # "x" begins a deflated stream
            return from_json(data)
        text = text[1:]
    note, *classes = from_json(text if text[:1] == b"[" else zlib.decompressobj().decompress(text, _most(len(data))))
    sent = [SentClass(str(one[0]), str(one[1]), int(one[2]), int(one[3]), list(map(str, one[4])), *map(str, one[5:6])) for one in classes]
    return _attach(from_json(body), note, sent)


def _each(notes: list[Any], count: int) -> Iterable[Any]:
    if notes and len(notes) != count and not (len(notes) == 1 and isinstance(notes[0], str)):
        raise ValueError("its type notes do not match the value")
    return notes if notes and len(notes) > 1 else itertools.repeat(notes[0] if notes else 0, count)


def _members(raw: Any, notes: Any, classes: list[SentClass]) -> Any:
    items = raw.values() if isinstance(raw, dict) else raw
    if not notes and SIMPLE.issuperset(map(type, items)):
        return raw
    members = [_attach(item, note, classes) for item, note in zip(items, _each(notes, len(raw)))]
    return dict(zip(raw, members)) if isinstance(raw, dict) else members


def _attach(raw: Any, note: Any, classes: list[SentClass]) -> Any:
    if not note:
        return Noted(type(raw).__name__, raw, _members(raw, 0, classes)) if type(raw) in (list, dict) else raw
    parts: list[Any] = [note] if isinstance(note, str) else note
    tag, *details = parts
    if tag == "structure":
        return Shrunk(raw.name, _attach(raw.value, details[0], classes))
    if tag in ("enum", "secret", "subclass", "namedtuple"):
        return Noted(tag, raw, _attach(raw, details[1], classes), details[2:], classes[details[0]])
    if tag == "record":
        number, notes, names, others, *state = details
        plain = _members(raw, notes, classes) if isinstance(raw, dict) else raw
        fields = {name: item for name, item in zip(names or plain, plain.values()) if name} if isinstance(plain, dict) else {}
        fields.update({str(name): _attach(item, note, classes) for name, item, note in others})
        return Noted(tag, raw, Noted("dict", raw, plain) if isinstance(raw, dict) else raw, (fields, names, *state), classes[number])
    if isinstance(raw, dict):
        keys = details[1] and [_attach(key if not note or note[0] else from_text(key), note and note[1], classes)
                               for key, note in zip(raw, _each(details[1], len(raw)))]
        return Noted(str(tag), raw, _members(raw, details[0], classes), (keys, *details[2:]))
    if isinstance(raw, list):
        return Noted(str(tag), raw, _members(raw, details[0], classes), details[1:])
    return Noted(str(tag), raw, raw, details)
