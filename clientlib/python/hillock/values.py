"""Codecs: Python values as payloads. The round-trip rule is in docs/guides/python/values.md."""

from __future__ import annotations

import importlib
from typing import Any, Protocol

from ._structures import Shrunk as Shrunk, structure as structure  # noqa: F401
from ._values import _pickles
from ._values._decode import ExpandFailed, Reader
from ._values._encode import Writer
from ._values._hints import hints_of as hints_of, limits_of as limits_of, name_of as name_of  # noqa: F401 (programs may import them)
from ._values._notes import SIMPLE, from_json, noted, to_json, typed
from .errors import InvalidInput

READER, FOREIGN = Reader(), Reader(foreign=True)


class Codec(Protocol):
    """Encodes values as payloads. JSON (the default), FLATBUFFERS and PICKLE are built in, and you can write your own.

    name: identifies the codec. Sender and receiver must use the same one.
    single: True if a payload is the function's only argument, False if it is a dict of the arguments."""
    name: str
    single: bool  # a payload is the one argument of the function, not a dict of them

    def encode(self, value: Any) -> bytes:
        """Encodes arguments, a result, a yielded item or an event."""

    def decode(self, data: bytes, hint: Any) -> Any:
        """Decodes a payload. The package then checks the value against the type hint."""


class Json:
    name, single = "json", False

    def encode(self, value: Any) -> bytes:
        return to_json(Writer().form(value)[0]).encode()

    def decode(self, data: bytes, hint: Any) -> Any:
        return from_json(data)


class Pickle:
    """Whoever may send to a function with this codec, or answer for it, can run any code on the other side."""
    name, single = "pickle", False

    def encode(self, value: Any) -> bytes:
        return _pickles.dumps(value)

    def decode(self, data: bytes, hint: Any) -> Any:
        return _pickles.loads(data) if data else None


class FlatBuffers:
    """For the classes of `flatc --python --gen-object-api`. Without such a hint the bytes are given as they are."""
    name, single = "flatbuffers", True

    def encode(self, value: Any) -> bytes:
        if value is None:
            return b""
        builder = importlib.import_module("flatbuffers").Builder(256)
        builder.Finish(value.Pack(builder))
        return bytes(builder.Output())

    def decode(self, data: bytes, hint: Any) -> Any:
        return hint.InitFromBuf(data, int.from_bytes(data[:4], "little")) if hasattr(hint, "InitFromBuf") else data or None


JSON: Codec = Json()
PICKLE: Codec = Pickle()
FLATBUFFERS: Codec = FlatBuffers()


def encoded(codec: Codec, value: Any, path: str, ambiguous: bool = False) -> bytes:
    """The payload, which is a Typed if the JSON needs type notes. `path` names the value in errors.
    `ambiguous`: add notes even to plain lists and dicts, because the receiver's hint could take them for something else."""
    try:
        if codec is not JSON:
            return codec.encode(value)
        plain, note = (writer := Writer()).form(value)
        try:
            data = to_json(plain).encode()
            return typed(data, note, [one for _, one in writer.classes.values()]) if note or (
                ambiguous and type(value) not in SIMPLE) else data
        except ValueError as error:  # an int of more digits than Python converts
            raise InvalidInput(str(error)) from None
    except InvalidInput as error:
        raise InvalidInput(f"{path}: {error.text}") from None
    except RecursionError:
        raise InvalidInput(f"{path}: the value contains itself, or is nested too deeply") from None


def decoded(codec: Codec, data: bytes, hint: Any, path: str, header: str = "", service: str = "") -> Any:
    """The first half of reading a payload. Pass the outcome to `checked`. `header` and `service` are those of `with_header`."""
    try:
        return noted(data, header, service) if codec is JSON else codec.decode(data, hint)
    except Exception as error:
        raise InvalidInput(f"{path}: want {codec.name}, got {data[:40]!r}: {error}") from None


def checked(value: Any, hint: Any, path: str, reader: Reader = READER) -> Any:
    """The value as the hint wants it. Raises InvalidInput, which names the value by `path`."""
    try:
        return reader.check(value, hint, path)
    except RecursionError:
        raise InvalidInput(f"{path}: the value is nested too deeply") from None
    except ExpandFailed as carrier:
        error = carrier.args[0]
    raise error


def marked(codec: Codec) -> dict[str, str]:
    return {} if codec is JSON else {"codec": codec.name}


def same_codec(codec: Codec, headers: dict[str, str], path: str) -> None:
    if (theirs := headers.get("codec", codec.name if codec.single else JSON.name)) != codec.name:
        raise InvalidInput(f"{path}: the receiver uses the codec {codec.name}, but the sender used {theirs!r}; use the same on both sides")
