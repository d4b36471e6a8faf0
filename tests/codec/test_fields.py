#!/usr/bin/env python3
"""Every field of every table survives the C codec, and the fuzzers' comparison notices when it changes.

Usage: test_fields.py REENCODE, the program that is built from reencode.c

The Python package's codec, which shares no code with the C codec, builds each table with a distinct value in every field. The values use
the highest bit of their type, so a member that is too narrow fails too."""

import itertools
import pathlib
import subprocess
import sys
import unittest
from collections.abc import Iterator
from typing import Any

sys.dont_write_bytecode = True
ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path[:0] = [str(ROOT), str(ROOT / "clientlib/python")]
from hillock._net import _wire  # noqa: E402
from tools.generators.codecs_c_tables import HANDWRITTEN  # noqa: E402
from tools.generators.codecs_schema import SIZES, Field, Schema, payload_sizes  # noqa: E402

Values = dict[str, Any]

SCHEMA = Schema((ROOT / "wire/schema/hillock.fbs").read_text())
COUNTER = itertools.count()
ITEMS = 3  # in each vector
ITEM_BYTES = 5  # of each payload whose size is in a struct

# Two values for each field of which the codec does not accept every value.
VALID = {
    "Hello.session": (bytes(range(16)), bytes(range(16, 32))),
    "BlobChunk.size": (5, 6), "BlobData.size": (5, 6),
    "TypeInfo.policy": (2, 0), "TypeInfo.answers": (1, 0),
    "ScheduleInfo.overlap": (1, 0), "ScheduleInfo.misfire": (2, 0), "ScheduleInfo.cron": ("1 * * * *", "2 * * * *"),
    "ScheduleInfo.zone": ([(-7, 3600), (9, -60)], [(-7, 3600), (9, -120)]),
    "ScheduleInfo.head": tuple(_wire.encode("TaskHead", {"type": name}) for name in ("first", "second")),
} | {f"{table}.sizes": ((5, 6, 7), (7, 6, 5)) for table in ("Submit", "Publish", "Events", "Call")}
# The comparison only counts these, because no fuzzer decodes a WorkerShow.
NOT_COMPARED = ("WorkerShow.entries.", "WorkerShow.leases.")


def is_table(name: str) -> bool:
    return name in SCHEMA.records and not SCHEMA.is_struct(name)


def struct_sample(name: str) -> Iterator[Any]:
    for field in SCHEMA.records[name].fields:
        if SCHEMA.is_struct(field.type):
            yield from struct_sample(field.type)
        else:
            yield ITEM_BYTES if field.name == "size" else item_sample(field.type)


def item_sample(type: str) -> Any:
    if type in SCHEMA.records:
        return table_sample(type) if is_table(type) else tuple(struct_sample(type))

    number, base = next(COUNTER), SCHEMA.base(type)
    if base in ("string", "bool", "double"):
        return {"string": f"text_{number}", "bool": True, "double": number + 0.25}[base]

    half = 2 ** (8 * SIZES[base] - 1)
    return half + number % half if base.startswith("u") else number % half - half


def field_sample(field: Field) -> Any:
    if not field.vector:
        return item_sample(field.type)

    items = [item_sample(field.type) for _ in range(ITEMS)]
    if field.type == "ItemCause":  # each names an item of its message, in ascending order
        return [cause | {"item": index} for index, cause in enumerate(items)]
    return bytes(items) if field.type == "ubyte" else tuple(items) if SCHEMA.base(field.type) in SIZES else items


def table_sample(table: str) -> Values:
    return {field.name: VALID.get(f"{table}.{field.name}", [field_sample(field)])[0]
            for field in SCHEMA.records[table].fields if field.name != "crc"}


def other_value(table: str, field: Field, value: Any) -> Any:
    if valid := VALID.get(f"{table}.{field.name}"):
        return valid[1]
    if field.type == "bool":
        return not value
    return next(other for other in map(field_sample, itertools.repeat(field)) if other != value)


def variants(table: str, values: Values) -> Iterator[tuple[str, Values]]:
    """For each field, its path and a copy of the table in which only that field differs. Of a vector of tables, the last one changes."""
    for field in SCHEMA.records[table].fields:
        if field.name == "crc":
            continue

        value = values[field.name]
        if not is_table(field.type):
            yield f"{table}.{field.name}", values | {field.name: other_value(table, field, value)}
            continue

        for path, inner in variants(field.type, value[-1] if field.vector else value):
            yield f"{table}.{field.name}.{path}", values | {field.name: [*value[:-1], inner] if field.vector else inner}


def outermost_tables() -> list[str]:
    contained = {field.type for record in SCHEMA.records.values() for field in record.fields}
    return [name for name in SCHEMA.records if is_table(name) and name not in contained and name not in HANDWRITTEN]


def payload_bytes(table: str, values: Values) -> int:
    match payload_sizes(SCHEMA.records[table]):
        case "items":
            return ITEM_BYTES * len(values["items"])
        case "sizes":
            return sum(values["sizes"])
        case "size":
            return values["size"]
    return 0


def reencode(table: str, cases: list[Values], compared_with: Values) -> list[tuple[bool, Values]]:
    """For each case, whether the C comparison finds it equal to `compared_with`, and its values after the C codec."""
    name, second = _wire.KINDS.get(table, table), _wire.encode(table, compared_with).hex()
    lines = "".join(f"{name} {payload_bytes(table, case)} {_wire.encode(table, case).hex()} {second}\n" for case in cases)
    answers = subprocess.run([sys.argv[1]], input=lines, stdout=subprocess.PIPE, text=True, check=True).stdout.splitlines()

    results = [(verdict == "equal", _wire.decode(table, bytes.fromhex(again))) for verdict, again in map(str.split, answers)]
    for _, values in results:
        values.pop("crc", None)
    return results


class Fields(unittest.TestCase):
    maxDiff = None

    def test_each_field_survives_and_is_compared(self) -> None:
        for table in outermost_tables():
            with self.subTest(table):
                full = table_sample(table)
                changed = dict(variants(table, full))
                unchanged, *results = reencode(table, [full, *changed.values()], full)
                self.assertEqual(unchanged, (True, full))

                for (path, sent), (is_equal, received) in zip(changed.items(), results, strict=True):
                    self.assertEqual(received, sent, path)
                    self.assertEqual(is_equal, path.startswith(NOT_COMPARED), path)


if __name__ == "__main__":
    unittest.main(argv=sys.argv[:1])
