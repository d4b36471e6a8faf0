"""Frames and their FlatBuffers, by the schema. A table is a dict, a struct a flat tuple. docs/protocol.md, section 1."""

from __future__ import annotations

import functools
import importlib
import itertools
import re
import struct
import zlib
from collections.abc import Callable, Iterable, Iterator
from typing import Any

from ._schema import SCHEMA

Table = dict[str, Any]
HEADER, U32, I32 = struct.Struct("<IHHII"), struct.Struct("<I"), struct.Struct("<i")
HEADER_BYTES, FRAME_MAX = HEADER.size, 5 << 20
MESSAGE_MAX = 1 << 20  # bytes of a frame without its payload
PADDING = [bytes(-size % 8) for size in range(8)]  # by a size modulo 8
SCALARS = {"bool": "?", "byte": "b", "ubyte": "B", "ushort": "H", "uint": "I", "ulong": "Q", "int": "i", "long": "q", "double": "d"}
ENUMS: dict[str, dict[str, int]] = {}
STRUCTS: dict[str, struct.Struct] = {}
FIELDS: dict[str, dict[str, str]] = {}
DEFAULTS: dict[str, Table] = {}


def _layout(kinds: Iterable[str]) -> struct.Struct:
    form, widest = "<", 1
    for letter in "".join(SCALARS.get(kind) or STRUCTS[kind].format[1:] for kind in kinds):
        size = struct.calcsize("<" + letter)
        form, widest = form + "x" * (-struct.calcsize(form) % size) + letter, max(widest, size)
    return struct.Struct(form + "x" * (-struct.calcsize(form) % widest))


def _learn(text: str) -> None:
    for name, base, body in re.findall(r"enum (\w+) : (\w+) \{([^}]*)", text):
        SCALARS[name], ENUMS[name], number = SCALARS[base], {}, -1
        for label, given in re.findall(r"(\w+)(?: = (\d+))?", body):
            ENUMS[name][label] = number = int(given or number + 1)
    for what, name, body in re.findall(r"(table|struct) (\w+) \{([^}]*)", text):
        fields = re.findall(r"(\w+):([\w\[\]]+)(?: = (-?\d+))?", body)
        if what == "struct":
            STRUCTS[name] = _layout(kind for _, kind, _ in fields)
            continue
        empty = {"string": "", "[ubyte]": b"", "bool": False}
        FIELDS[name] = {field: kind for field, kind, _ in fields}
        DEFAULTS[name] = {field: empty.get(kind, int(given or 0) if kind in SCALARS else ()) for field, kind, given in fields}


_learn(SCHEMA)
FIELDS["Pong"], DEFAULTS["Pong"] = FIELDS["Ping"], DEFAULTS["Ping"]
KINDS = ENUMS["FrameKind"]
NAMES = {enum: {number: label for label, number in labels.items()} for enum, labels in ENUMS.items()}


def _crc_of_byte(value: int) -> int:
    for _ in range(8):
        value = value >> 1 ^ 0x82F63B78 * (value & 1)
    return value


# A row (n, a, ..., f) says that x^n = 1 + x^a + ... + x^f modulo the CRC's polynomial. It shortens a number of up to 2n - f bits to n bits.
# So these rows in turn take fewer than SHORT bytes to FOLDED bytes.
FOLDS = ((998, 13, 18, 33, 41, 50, 71), (543, 4, 17, 39, 42, 53, 79), (304, 7, 22, 35, 36, 54, 59))
LOW_BITS = {n: (1 << n) - 1 for n, *_ in FOLDS}
SHORT, FOLDED = 241, 38
MIRRORED = bytes(int(f"{byte:08b}"[::-1], 2) for byte in range(256))  # a CRC takes the lowest bit of a byte first


@functools.cache
def _crc_tables() -> tuple[list[list[int]], list[int]]:
    """What a mirrored byte adds to a CRC, by its distance from the end. Also the CRC of zeros, by their number."""
    of_byte = [_crc_of_byte(byte) for byte in range(256)]
    tables, of_zeros = [[of_byte[byte] for byte in MIRRORED]], [0xFFFFFFFF]
    while len(tables) < FOLDED:
        tables.append([value >> 8 ^ of_byte[value & 255] for value in tables[-1]])
    while len(of_zeros) < SHORT:
        of_zeros.append(of_zeros[-1] >> 8 ^ of_byte[of_zeros[-1] & 255])
    return tables, [value ^ 0xFFFFFFFF for value in of_zeros]


def _crc_of_short(data: bytes) -> int:
    """A CRC is linear, so each byte can be looked up alone. Folding first leaves few of them."""
    tables, of_zeros = _crc_tables()
    crc, rest = of_zeros[len(data)], bytes(data).translate(MIRRORED)
    if len(rest) > FOLDED:
        number = int.from_bytes(rest, "big")
        for n, a, b, c, d, e, f in FOLDS:
            if high := number >> n:
                number = number & LOW_BITS[n] ^ (high ^ high << a ^ high << b ^ high << c ^ high << d ^ high << e ^ high << f)
        rest = number.to_bytes(FOLDED, "little")
    else:
        rest = rest[::-1]

    for table, byte in zip(tables, rest):
        crc ^= table[byte]
    return crc


def _fold_blocks(data: bytes) -> bytes:
    """Shorter data with the same CRC. It is the fold of `_crc32c` with whole blocks as places, which needs no shifts."""
    size = 1 << (len(data) // 600).bit_length() - 1
    end = len(data) - len(data) % size
    blocks = [int.from_bytes(data[at:at + size], "little") for at in range(0, end, size)]
    blocks[0] ^= 0xFFFFFFFF
    for at in range(len(blocks) - 209):
        lead = blocks[at]
        for distance in (65, 155, 170, 195, 209):
            blocks[at + distance] ^= lead
    blocks[-209] ^= 0xFFFFFFFF
    return b"".join([block.to_bytes(size, "little") for block in blocks[-209:]]) + data[end:]


def _crc32c(data: bytes) -> int:
    """CRC-32C. Long data is first folded into fewer than SHORT bytes with the same remainder, by shifts of one big integer.

    x^209 + x^144 + x^54 + x^39 + x^14 + 1 is a multiple of the CRC's polynomial, and so is each square of it. So a leading bit can be
    replaced by five bits that are 65, 155, 170, 195 and 209 places later, or any power of two times as far."""
    if len(data) < SHORT:
        return _crc_of_short(data)
    while len(data) > 100_000:
        data = _fold_blocks(data)
    rest, bits = int.from_bytes(data, "little") ^ 0xFFFFFFFF, 8 * len(data)  # the lowest bit comes first and has the highest degree
    while bits > 8 * (SHORT - 1):
        scale = 1 << (bits // 274).bit_length() - 1
        cut = 65 * scale
        lead = rest & (1 << cut) - 1
        rest = rest >> cut ^ lead ^ (lead ^ lead << 15 * scale ^ lead << 40 * scale ^ lead << 54 * scale) << 90 * scale
        bits -= cut
    padding = -bits % 8  # leading zeros change nothing, as the initial value is undone here
    return _crc_of_short((rest << padding ^ 0xFFFFFFFF).to_bytes((bits + padding) // 8, "little"))


try:
    crc32c: Callable[[bytes], int] = importlib.import_module("crc32c").crc32c
except ImportError:
    crc32c = _crc32c

FLAG_CRC32 = 2  # of a frame whose field `crc` is zlib's CRC-32 of the payload part, with its padding
WANTS_CRC32 = crc32c is _crc32c  # the optional package is faster still


def checksum(payload: bytes, flags: int) -> int:
    if flags & FLAG_CRC32:
        return zlib.crc32(PADDING[len(payload) % 8], zlib.crc32(payload))
    return crc32c(payload)


@functools.lru_cache(1024)
def _shape(name: str, given: tuple[str, ...]) -> tuple[bytes, struct.Struct, list[tuple[int, int, str]]]:
    """Of a table with these fields: its vtable, its inline part, and where that points to others."""
    form, places, children = "<i", dict.fromkeys(FIELDS[name], 0), []
    for number, field in enumerate(given):
        if field not in places:
            raise TypeError(f"unknown field {field!r}")
        letter = SCALARS.get(FIELDS[name][field], "I")
        form += "x" * (-struct.calcsize(form) % struct.calcsize("<" + letter))
        places[field] = struct.calcsize(form)
        form += letter
        if FIELDS[name][field] not in SCALARS:
            children.append((number, places[field], FIELDS[name][field]))
    return struct.pack(f"<{len(places) + 2}H", 4 + 2 * len(places), struct.calcsize(form), *places.values()), struct.Struct(form), children


def _write(out: bytearray, pointer: int, kind: str, value: Any) -> None:
    """Appends it, and lets the offset at `pointer` lead there."""
    if kind in FIELDS:
        vtable, inline, children = _shape(kind, tuple(value))
        out += bytes(-(len(out) + len(vtable)) % 8) + vtable
        start, values, flat = len(out), list(value.values()), list(value.values())
        for number, _, _ in children:
            flat[number] = 0
        out += inline.pack(len(vtable), *flat)
        for number, place, inner in children:
            _write(out, start + place, inner, values[number])
    else:
        value, inner = str.encode(value) if kind == "string" else value, kind[1:-1]
        out += bytes(-(len(out) + 4) % 8) + U32.pack(len(value))
        start = len(out) - 4
        if kind in ("string", "[ubyte]"):
            out += value + b"\0"
        elif inner in SCALARS:
            out += struct.pack(f"<{len(value)}{SCALARS[inner]}", *value)
        elif inner in STRUCTS:
            out += b"".join(itertools.starmap(STRUCTS[inner].pack, value))
        elif isinstance(value, str):
            raise TypeError(f"expected a list, got {value!r}")
        else:
            out += bytes(4 * len(value))
            for number, item in enumerate(value):
                _write(out, start + 4 + 4 * number, inner, item)
    U32.pack_into(out, pointer, start - pointer)


def option_name(field: str) -> str:
    """The name under which a user gives a field of the protocol."""
    return {"requirements": "require", "where": "require", "redelivery": "at_most_once", "on_failure": "after_failure"}.get(field, field)


def encode(name: str, values: Table) -> bytes:
    out = bytearray(4)
    try:
        _write(out, 0, name, values)
    except (struct.error, TypeError) as error:
        for field in values if len(values) > 1 else ():  # which one it is
            encode(name, {field: values[field]})
        raise ValueError(f"invalid {option_name(next(iter(values)))}: {error}") from None
    if len(out) > (most := 64 << 10 if name in ("TaskHead", "EventHead", "Entry") else MESSAGE_MAX):  # it would cost the connection
        raise ValueError(f"the options and headers are too large: they have {len(out)} bytes, and the limit is {most}")
    return bytes(out + bytes(-len(out) % 8))


@functools.lru_cache(1024)
def _present(name: str, vtable: bytes) -> list[tuple[str, int, str, Any]]:
    return [(field, place, kind, kind in SCALARS and struct.Struct("<" + SCALARS[kind]).unpack_from)
            for (field, kind), (place,) in zip(FIELDS[name].items(), struct.iter_unpack("<H", vtable)) if place]


def read_places(raw: bytes, form: struct.Struct) -> tuple[int, tuple[int, ...]]:
    """Where the root table is, and where in it each field of `form`. An absent field has the place 0."""
    table = U32.unpack_from(raw)[0]
    vtable = table - I32.unpack_from(raw, table)[0]
    entries = raw[vtable + 4:vtable + raw[vtable] + 256 * raw[vtable + 1]]
    if len(entries) % 2:
        raise IndexError("a vtable ends in the middle of an entry")

    # A writer leaves out the last entries if their fields are absent, or newer than it is.
    return table, form.unpack_from(entries.ljust(form.size, b"\0"))


def read_bytes(raw: bytes, pointer: int) -> bytes:
    start = pointer + U32.unpack_from(raw, pointer)[0] + 4
    end = start + U32.unpack_from(raw, start - 4)[0]
    if end > len(raw):
        raise IndexError("a vector runs past the end")
    return raw[start:end]


def read_structs(raw: bytes, pointer: int, form: struct.Struct) -> list[tuple[Any, ...]]:
    start = pointer + U32.unpack_from(raw, pointer)[0] + 4
    end = start + U32.unpack_from(raw, start - 4)[0] * form.size
    if end > len(raw):
        raise IndexError("a vector runs past the end")
    return list(form.iter_unpack(raw[start:end]))


def read_child(raw: bytes, pointer: int, kind: str) -> Any:
    """The table, string or vector that the offset at `pointer` leads to."""
    if kind == "string":
        return read_bytes(raw, pointer).decode(errors="replace")
    if kind == "[ubyte]":
        return read_bytes(raw, pointer)

    at = pointer + U32.unpack_from(raw, pointer)[0]
    if kind in FIELDS:
        vtable, values = at - I32.unpack_from(raw, at)[0], DEFAULTS[kind].copy()
        for field, place, inner, scalar in _present(kind, raw[vtable + 4:vtable + raw[vtable] + 256 * raw[vtable + 1]]):
            values[field] = scalar(raw, at + place)[0] if scalar else read_child(raw, at + place, inner)
        return values

    inner = kind[1:-1]
    if inner in STRUCTS:
        return read_structs(raw, pointer, STRUCTS[inner])

    count = U32.unpack_from(raw, at)[0]
    start = at + 4
    if start + count > len(raw):
        raise IndexError("a vector runs past the end")
    if inner in SCALARS:
        return struct.unpack_from(f"<{count}{SCALARS[inner]}", raw, start)
    return [read_child(raw, start + 4 * number, inner) for number in range(count)]


def decode(name: str, raw: bytes) -> Table:
    try:
        values: Table = read_child(raw, 0, name)
    except (struct.error, IndexError) as error:
        raise ValueError(f"malformed {name} message: {error}") from None
    return values


def framed(kind: str, message: bytes, payload: bytes, correlation: int, flags: int = 0) -> bytes:
    padding = PADDING[len(payload) % 8]
    header = HEADER.pack(len(message) + len(payload) + len(padding), KINDS[kind], flags, len(message), correlation & 0xFFFFFFFF)
    return b"".join((header, message, payload, padding))


def frame(kind: str, values: Table, payload: bytes = b"", correlation: int = 0, flags: int = 0) -> bytes:
    if "crc" in FIELDS[kind]:
        values = {**values, "crc": checksum(payload, flags)}
    return framed(kind, encode(kind, values), payload, correlation, flags)


SIZE_IN_ITEM = {"Results": 1, "Updates": 2, "Deliver": 2, "Report": 3, "Invoke": 1, "Answer": 3}
WITH_PAYLOAD = {*SIZE_IN_ITEM, "BlobData", "BlobChunk", *(kind for kind in KINDS if "sizes" in FIELDS[kind])}


def frames(buffer: bytearray, read: Callable[[str, bytes], Table] = decode) -> Iterator[tuple[str, Table]]:
    """Takes the whole frames off its front. Each table gets `correlation`, and in `parts` its payloads."""
    while len(buffer) >= HEADER_BYTES:
        size, number, flags, meta, correlation = HEADER.unpack_from(buffer)
        if not meta <= size <= FRAME_MAX or (size | meta) % 8:
            raise ValueError("the server does not speak Hillock's protocol; check the host and port")
        if len(buffer) < (end := HEADER_BYTES + size):
            return
        raw, kind = bytes(memoryview(buffer)[HEADER_BYTES:end]), NAMES["FrameKind"].get(number)
        del buffer[:end]
        if kind is None:
            continue
        m, at = read(kind, raw[:meta]), meta
        m["correlation"], m["parts"] = correlation, []
        if kind in WITH_PAYLOAD:
            parts = m["parts"]
            if place := SIZE_IN_ITEM.get(kind):
                for item in m["items"]:
                    parts.append(raw[at:(at := at + item[place])])
            else:
                for length in [m["size"]] if "size" in m else m.get("sizes", ()):
                    parts.append(raw[at:(at := at + length)])
            is_intact = "crc" not in m or m["crc"] == (zlib.crc32(memoryview(raw)[meta:]) if flags & FLAG_CRC32 else crc32c(raw[meta:at]))
            if at > size or not is_intact:
                raise ValueError(f"the payload of a {kind} is damaged")
        yield kind, m
