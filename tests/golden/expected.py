#!/usr/bin/env python3
"""Prints frames and what they decode to, as JSON, for the codec tests of the TypeScript and Go libraries.

The frames are the golden files, and one of each kind in which every field is set. The Python package, whose codec is independent of
the generated ones, supplies the values. `fields` maps a path such as `items.0.ref.task` (lower case, without underscores) to its value
as text. Values that are zero, false or empty are left out."""

import itertools
import json
import pathlib
import sys
from collections.abc import Iterator
from typing import Any

HERE = pathlib.Path(__file__).resolve().parent
sys.path[:0] = [str(HERE.parents[1]), str(HERE.parents[1] / "clientlib/python")]
from hillock._net import _wire  # noqa: E402
from tools.generators.codecs_schema import SIZES, Field, Schema, payload_sizes  # noqa: E402

SCHEMA = Schema((HERE.parents[1] / "wire/schema/hillock.fbs").read_text())
COUNTER = itertools.count()


def leaves(struct: str, path: str) -> Iterator[tuple[str, Field]]:
    for field in SCHEMA.records[struct].fields:
        yield from leaves(field.type, f"{path}{field.name}.") if SCHEMA.is_struct(field.type) else [(path + field.name, field)]


def flatten(kind: str, value: Any, path: str) -> Iterator[tuple[str, str]]:
    if SCHEMA.is_struct(kind):
        for (inner, field), part in zip(leaves(kind, f"{path}."), value, strict=True):
            yield from flatten(field.type, part, inner)
    elif kind in SCHEMA.records:
        for field in SCHEMA.records[kind].fields if value else ():
            inner, part = f"{path}.{field.name}", value[field.name]
            is_list = field.vector and field.type != "ubyte"
            for place, one in [(f"{inner}.{i}", one) for i, one in enumerate(part)] if is_list else [(inner, part)]:
                yield from flatten(field.type, one, place)
    elif value:
        text = value.hex() if isinstance(value, bytes) else value if isinstance(value, str) else json.dumps(value).removesuffix(".0")
        yield path[1:].replace("_", ""), text


def sample(field: Field) -> Any:
    """A value that differs from its neighbours and uses the highest bit of its type."""
    number, base = next(COUNTER) % 100 + 1, SCHEMA.base(field.type)
    if field.vector:
        return bytes([number, 0, 255]) if field.type == "ubyte" else [sample(field._replace(vector=False)) for _ in range(3)]
    if SCHEMA.is_struct(base):
        return tuple(sample(leaf) for _, leaf in leaves(base, ""))
    if base in SCHEMA.records:
        return {inner.name: sample(inner) for inner in SCHEMA.records[base].fields}
    if field.name in ("size", "sizes") and base == "uint":
        return 5
    if base in ("string", "bool", "double"):
        return {"string": f"t\u00e9xt \U0001f600 {number}", "bool": True, "double": number + 0.25}[base]
    bits = 52 if field.name.endswith("_ms") and SIZES[base] == 8 else 8 * SIZES[base]  # TypeScript keeps these in a number
    return 2 ** bits - number if base.startswith("u") else number - 2 ** (bits - 1)


def full_frame(kind: str, table: str) -> bytes:
    message, sizes = sample(Field("", table, False, 0, False)), payload_sizes(SCHEMA.records[table])
    return _wire.frame(kind, message, bytes(range(5 if sizes == "size" else 15 if sizes else 0)), 0xF1F2F3F4)


def describe(name: str, frame: bytes) -> dict[str, Any]:
    (kind, message), = _wire.frames(bytearray(frame))
    return {"name": name, "hex": frame.hex(), "kind": _wire.KINDS[kind], "correlation": message["correlation"],
            "payload": b"".join(message["parts"]).hex(), "fields": dict(flatten(SCHEMA.kinds[kind], message, ""))}


frames = {path.stem: bytes.fromhex(path.read_text()) for path in sorted(HERE.glob("*.hex"))}
frames |= {f"{kind}.full": full_frame(kind, table) for kind, table in SCHEMA.kinds.items()}
print(json.dumps([describe(name, frame) for name, frame in frames.items()]))
