"""The generated part of clientlib/go/internal/wire. The output is formatted as gofmt would format it."""

import re

from .codecs_schema import BIT_MASKS, NOTICE, SIZES, Field, Record, Schema, payload_sizes

TYPES = {"byte": "int8", "ubyte": "uint8", "ushort": "uint16", "int": "int32", "uint": "uint32", "long": "int64", "ulong": "uint64",
         "double": "float64"}


def name_of(field: Field) -> str:
    return "".join(word.upper() if word in ("id", "url", "crc", "ttl") else word.capitalize() for word in field.name.split("_"))


def type_of(schema: Schema, field: Field) -> str:
    element = "ErrorCode" if field.name == "code" else TYPES.get(field.type, field.type)
    if field.vector:
        return "[]byte" if field.type == "ubyte" else f"[]{element}"
    return f"*{element}" if field.type in schema.records and not schema.is_struct(field.type) else element


def columns(rows: list[tuple[str, str]]) -> list[str]:
    width = max(len(left) for left, _ in rows)
    return [f"\t{left:{width}} {right}" for left, right in rows]


def function(signature: str, body: list[str]) -> list[str]:
    return ["", f"func {signature} {{", *(f"\t{line}" for line in body), "}"]


def enums(schema: Schema) -> list[str]:
    lines = []
    for name, enum in schema.enums.items():
        typed = "" if name in BIT_MASKS else f"{name} "
        constants = ["", "const (", *columns([(name + label, f"{typed}= {number}") for label, number in enum.values.items()]), ")"]
        if not typed:
            lines += constants
            continue
        lines += ["", f"type {name} {TYPES[enum.base]}", *constants]
    return lines


def enum_names(schema: Schema) -> list[str]:
    lines = []
    for name, enum in schema.enums.items():
        if name in BIT_MASKS:
            continue
        names = [(f"{name}{label}:", f'"{re.sub("(?<=.)(?=[A-Z])", "_", label).upper()}",') for label in enum.values]
        lines += ["", f"var namesOf{name} = map[{name}]string{{", *columns(names), "}"]
        lines += ["", f"func (v {name}) String() string {{ return enumName(namesOf{name}, v) }}"]
    return lines


def struct_methods(schema: Schema, record: Record) -> list[str]:
    get, put = [], []
    for field, at in schema.layout(record)[0]:
        member, bits = f"m.{name_of(field)}", 8 * schema.alignment(field.type)
        if schema.is_struct(field.type):
            get.append(f"{member}.get(b[{at}:])")
            put.append(f"{member}.put(b[{at}:])")
            continue
        go, raw = type_of(schema, field), f"uint{bits}"
        loaded = f"b[{at}]" if bits == 8 else f"le.Uint{bits}(b[{at}:])"
        stored = f"bit({member})" if go == "bool" else member if go == raw else f"{raw}({member})"
        get.append(f"{member} = " + (f"{loaded} != 0" if go == "bool" else loaded if go == raw else f"{go}({loaded})"))
        put.append(f"b[{at}] = {stored}" if bits == 8 else f"le.PutUint{bits}(b[{at}:], {stored})")
    return function(f"(m *{record.name}) get(b []byte)", get) + function(f"(m *{record.name}) put(b []byte)", put)


def visit(schema: Schema, slot: int, field: Field) -> str:
    """The call that encodes or decodes one field of a table."""
    start, need = f"c, {slot}, &m.{name_of(field)}", "required" if field.required else "optional"
    size = SIZES.get(schema.base(field.type))
    if not field.vector:
        special = {"bool": f"boolean({start})", "double": f"float({start})", "string": f"text({start}, {need})"}
        return special.get(field.type, f"integer({start}, {size}, {field.default})" if size else f"table({start}, {need})")
    if schema.is_struct(field.type):
        return f"structs({start}, {schema.layout(schema.records[field.type])[1]}, {need})"
    special = {"ubyte": f"byteVector({start}, {need})", "string": f"texts({start}, {need})"}
    return special.get(field.type, f"integers({start}, {size}, {need})" if size else f"tables({start}, {need})")


def table_methods(schema: Schema, record: Record) -> list[str]:
    name, lines = record.name, []
    if defaults := [f"m.{name_of(field)} = {field.default}" for field in record.fields if field.default]:
        lines += function(f"New{name}() (m {name})", [*defaults, "return m"])
    widest_first = sorted(enumerate(record.fields), key=lambda one: -schema.inline_size(one[1]))
    lines += function(f"(m *{name}) visit(c *codec)", [visit(schema, slot, field) for slot, field in widest_first])
    if sizes := payload_sizes(record):
        body = {"size": ["return uint64(m.Size), nil"],
                "sizes": ["for _, one := range m.Sizes {", "\tsize += uint64(one)", "}", "return size, &m.CRC"],
                "items": ["for i := range m.Items {", "\tsize += uint64(m.Items[i].Size)", "}", "return size, &m.CRC"]}
        lines += function(f"(m *{name}) payloadPart() (size uint64, crc *uint32)", body[sizes])
    return lines


def declare(schema: Schema, record: Record) -> list[str]:
    fields = columns([(name_of(field), type_of(schema, field)) for field in record.fields])
    return ["", f"type {record.name} struct {{", *fields, "}", *(struct_methods if record.is_struct else table_methods)(schema, record)]


def files(schema: Schema) -> dict[str, str]:
    cases = [line for kind, table in schema.kinds.items() for line in (f"case FrameKind{kind}:", f"\treturn new({table})")]
    parts = {"enums": enums(schema), "enum_names": enum_names(schema),
             "kinds": function("newMessage(kind FrameKind) Table", ["switch kind {", *cases, "}", "return nil"])}
    parts |= {section: [line for record in records for line in declare(schema, record)] for section, records in schema.sections().items()}
    return {f"clientlib/go/internal/wire/gen_{name}.go": "\n".join([NOTICE, "", "package wire", *lines, ""])
            for name, lines in parts.items()}
