"""The Python package's functions for the frames that every task needs. All other frames use its general codec, _net/_wire.py."""

import re
import struct

from .codecs_schema import Field, Record, Schema

PATH = "clientlib/python/hillock/_net/_frequent.py"
READ = ("Confirms", "Deliver", "Reported", "Results")

# Each row is a table and the fields that a caller gives, in the caller's order. A `crc` is added where the table has one.
SUBMIT = "Submit", "producer", "first_seq", "resolved_below", "head"
WRITTEN = ((*SUBMIT, "sizes"), (*SUBMIT, "keys", "sizes"), (*SUBMIT, "flow_keys", "sizes"), (*SUBMIT, "keys", "flow_keys", "sizes"),
           ("Await", "tasks"), ("Credit", "items"), ("Report", "items"))

LETTERS = {"bool": "?", "ubyte": "B", "ushort": "H", "uint": "I", "ulong": "Q", "int": "i", "long": "q", "double": "d"}
HEAD = '''\
"""Readers and writers of the frequent frames. Written by tools/generate.py from wire/schema/hillock.fbs."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from itertools import starmap
from struct import Struct, pack

from ._wire import PADDING, STRUCTS, Table, read_bytes, read_child, read_places, read_structs
'''


def _constant(name: str) -> str:
    return re.sub(r"\B(?=[A-Z])", "_", name).upper()


def _is_scalar(schema: Schema, field: Field) -> bool:
    return not field.vector and schema.base(field.type) in LETTERS


def _value_of(schema: Schema, field: Field) -> str:
    """The expression that reads a field. The variable of the field's name holds its place in the table, or 0 if it is absent."""
    at = f"table + {field.name}"
    if _is_scalar(schema, field):
        value = f"{schema.base(field.type).upper()}(raw, {at})[0]"
        default = repr(bool(field.default) if field.type == "bool" else field.default)
    elif field.vector and field.type == "ubyte":
        value = f"read_bytes(raw, {at})"
        default = 'b""'
    elif field.vector and schema.is_struct(field.type):
        value = f"read_structs(raw, {at}, {_constant(field.type)})"
        default = "()"
    elif not field.vector and field.type == "string":
        value = f'read_bytes(raw, {at}).decode(errors="replace")'
        default = '""'
    else:
        kind = f"[{field.type}]" if field.vector else field.type
        value = f'read_child(raw, {at}, "{kind}")'
        default = "()"
    return f"{value} if {field.name} else {default}"


def _reader(schema: Schema, record: Record) -> str:
    places = f"{_constant(record.name)}_PLACES"
    names = [field.name for field in record.fields]
    rows = ",\n     ".join(", ".join(names[at:at + 8]) for at in range(0, len(names), 8))
    values = "".join(f'        "{field.name}": {_value_of(schema, field)},\n' for field in record.fields)
    return (f'{places} = Struct("<{len(names)}H")\n\n\n'
            f"def read_{record.name.lower()}(raw: bytes) -> Table:\n"
            f"    table, places = read_places(raw, {places})\n"
            f"    ({rows}) = places\n"
            f"    return {{\n{values}    }}\n")


def _content_of(schema: Schema, field: Field) -> tuple[str, str]:
    """The type of a vector's argument, and the expression that packs its elements."""
    if field.type == "ubyte":
        return "bytes", field.name
    if schema.is_struct(field.type):
        return "Sequence[tuple[int, ...]]", f'b"".join(starmap({_constant(field.type)}.pack, {field.name}))'
    return "Sequence[int]", f'pack(f"<{{len({field.name})}}{LETTERS[schema.base(field.type)]}", *{field.name})'


def _layout(schema: Schema, record: Record, fields: list[Field]) -> tuple[bytes, str, dict[str, int]]:
    """The constant start of a message, the format of the inline fields behind it, and their places in the table.

    The format ends 4 bytes before a multiple of 8. The first vector's count goes there, so that its elements are aligned."""
    places = dict.fromkeys((field.name for field in record.fields), 0)
    form = ""
    size = 4
    for field in fields:
        width = schema.inline_size(field)
        form += "x" * (-size % width) + ("I" if field.vector else LETTERS[schema.base(field.type)])
        places[field.name] = size + -size % width
        size = places[field.name] + width

    entries = 4 + 2 * len(places), size, *places.values()
    vtable = b"".join(entry.to_bytes(2, "little") for entry in entries)
    padding = bytes(-(4 + len(vtable)) % 8)
    table = 4 + len(padding) + len(vtable)
    start = table.to_bytes(4, "little") + padding + vtable + len(vtable).to_bytes(4, "little")
    return start, form + "x" * (-(size + 4) % 8), places


def _writer_name(row: tuple[str, ...]) -> str:
    optional = [name for name in row[1:] if any(other[0] == row[0] and name not in other for other in WRITTEN)]
    return "_".join((row[0].lower(), *optional))


def _writer(schema: Schema, row: tuple[str, ...]) -> str:
    record = schema.records[row[0]]
    by_name = {field.name: field for field in record.fields}
    given = [by_name[name] for name in row[1:]]
    fields = given + [by_name["crc"]] if "crc" in by_name else given
    start, form, places = _layout(schema, record, fields)
    table_size = 4 + struct.calcsize("<" + form)

    arguments = ["crc: int"]
    inline: list[str] = []
    vectors: list[str] = []
    body = ""
    for field in fields:
        name = field.name
        if name == "crc":
            inline.append("crc")
        elif _is_scalar(schema, field):
            arguments.append(f"{name}: int")
            inline.append(name)
        else:
            # The vectors follow the table in their order. Each has a multiple of 8 bytes, with its count.
            annotation, content = _content_of(schema, field)
            arguments.append(f"{name}: {annotation}")
            inline.append(" + ".join((str(table_size - places[name]), *(f"len({earlier})" for earlier in vectors))))
            body += f"    {name}_vector = UINT_BYTES(len({name})) + {content}\n"
            body += f"    {name}_vector += PADDING[len({name}_vector) % 8]\n"
            vectors.append(f"{name}_vector")

    name = _writer_name(row)
    constant = name.upper()
    return (f'{constant}_START = bytes.fromhex("{start.hex()}")\n'
            f'{constant}_FIELDS = Struct("<{form}")\n\n\n'
            f"def write_{name}(\n" + "".join(f"    {argument},\n" for argument in arguments) + ") -> bytes:\n"
            f"{body}"
            f"    fields = {constant}_FIELDS.pack(\n" + "".join(f"        {value},\n" for value in inline) + "    )\n"
            f'    return b"".join(({constant}_START, fields, {", ".join(vectors)}, PADDING[4]))\n')


def _constants(schema: Schema, code: str) -> str:
    """Those that `code` uses."""
    known = {name.upper(): f'Struct("<{letter}").unpack_from' for name, letter in LETTERS.items()}
    known["UINT_BYTES"] = 'Struct("<I").pack'
    known |= {_constant(name): f'STRUCTS["{name}"]' for name in sorted(schema.records) if schema.is_struct(name)}
    return "".join(f"{name} = {value}\n" for name, value in known.items() if re.search(rf"\b{name}\b", code))


def files(schema: Schema) -> dict[str, str]:
    functions = [_reader(schema, schema.records[name]) for name in READ] + [_writer(schema, row) for row in WRITTEN]
    code = "\n\n".join(functions)

    readers = "".join(f'    "{name}": read_{name.lower()},\n' for name in READ)
    writers = "".join(f"    {row}: write_{_writer_name(row)},\n".replace("'", '"') for row in WRITTEN)
    tables = (f"READERS: dict[str, Callable[[bytes], Table]] = {{\n{readers}}}\n"
              f"WRITERS: dict[tuple[str, ...], Callable[..., bytes]] = {{\n{writers}}}\n")
    return {PATH: f"{HEAD}\n{_constants(schema, code)}\n{code}\n\n{tables}"}
