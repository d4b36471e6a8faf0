"""Generates the C codec's readers and writers of tables (wire/msg/codec_tables.hh), and their comparisons (fuzz/msg_equal.h).

The readers and writers copy fields between the plain structs and the code that flatc generates. They verify nothing: wire/msg/codec*.cc
runs the official verifier first, and wire/msg/msg_check*.c checks the values afterwards."""

import re
import textwrap

from .codecs_c_tables import HANDWRITTEN, TABLES, UNION_MEMBERS, Array, Borrowed, Code, Lazy, Member, Nested, Table, Unaligned
from .codecs_schema import NOTICE, SIZES, Field, Record, Schema

WIDTH = 130  # of a wrapped line without its two tabs
VERIFIED_ALIGNMENT = 4  # of a vector that the official verifier has accepted
INTEGERS = {"ubyte": "uint8_t", "ushort": "uint16_t", "uint": "uint32_t", "ulong": "uint64_t"}

CODEC_START = f"""{NOTICE}
// wire/msg/codec_tables.hh: read_NAME fills a plain struct from a verified table, and write_NAME builds the table from the struct.
// tools/generators/codecs_c_tables.py describes the members that are not named after their fields.
#pragma once

#include "codec_impl.hh"
"""

COMPARISON_START = f"""{NOTICE}
/* fuzz/msg_equal.h: compares two messages field by field, for the fuzzers and the codec's tests. The crc is left out, because the encoder
 * computes it. The items of a REPLY are compared only if both messages were decoded. */
#pragma once

#include "wire/msg/msg.h"
#include "wire/msg/msg_flow.h"

static inline bool bytes_equal(const void *a, uint32_t a_count, const void *b, uint32_t b_count, size_t item_size)
{{
	return a_count == b_count && (a_count == 0 || memcmp(a, b, item_size * a_count) == 0);
}}

static inline bool causes_equal(const struct item_causes *a, const struct item_causes *b, uint32_t item_count)
{{
	bool same = a->count == b->count;
	for (uint32_t i = 0; same && i < item_count; i++) {{
		const struct cause x = item_cause_find(a, i), y = item_cause_find(b, i);
		same = span_eq(x.reason, y.reason) && span_eq(x.subject, y.subject);
	}}
	return same;
}}
"""


def snake(name: str) -> str:
    return re.sub("(?<=.)(?=[A-Z])", "_", name).lower()


def table_of(name: str) -> Table:
    return TABLES.get(name, Table())


def struct_of(schema: Schema, name: str) -> str:
    prefix = "msg_" if name in schema.kinds else ""
    return f"struct {table_of(name).struct or prefix + snake(name)}"


def is_scalar(schema: Schema, type: str) -> bool:
    return schema.base(type) in SIZES


# ---- the code for one field


def scalar_code(schema: Schema, field: Field, member: str) -> Code:
    read, write, equal = f"table->{field.name}()", f"in->{member}", f"a->{member} == b->{member}"
    if field.type in schema.enums:
        read, write = f"static_cast<{INTEGERS[schema.base(field.type)]}>({read})", f"static_cast<hw::{field.type}>({write})"
    if field.type == "double":  # a NaN must equal itself
        equal = f"memcmp(&a->{member}, &b->{member}, sizeof a->{member}) == 0"
    if field.name == "crc":  # the writer gets it as an argument, because it is computed from the payload part
        write, equal = "crc", ""
    return Code(f"out->{member} = {read};", write, equal)


def span_code(field: Field, member: str, read: str, write: str) -> Code:
    return Code(f"out->{member} = {read}(table->{field.name}());", f"{write}(b, in->{member})", f"span_eq(a->{member}, b->{member})")


def member_code(schema: Schema, record: Record, field: Field, member: str) -> Code:
    if field.vector and field.type == "ubyte":
        return span_code(field, member, "bytes_of", "put_required_bytes" if field.required else "put_bytes")
    if field.vector or field.type in schema.records:
        raise ValueError(f"{record.name}.{field.name}: describe its member in tools/generators/codecs_c_tables.py")
    if field.type == "string":
        return span_code(field, member, "text_of", "put_name" if field.required else "put_text")
    return scalar_code(schema, field, member)


def new_vector(schema: Schema, field: Field, items: str, count: str) -> str:
    if schema.is_struct(field.type):
        return f"put_structs<hw::{field.type}>(b, {items}, {count})"
    return f"b.CreateVector({items}, {count})"


def unless_empty(field: Field, form: Borrowed | Array, count: str, vector: str) -> str:
    """The offset 0 leaves the field out."""
    return vector if field.required or form.keep_empty else f"{count} > 0 ? {vector} : 0"


def borrowed_code(schema: Schema, record: Record, field: Field, form: Borrowed) -> Code:
    items, count = (field.name, form.count) if form.count else (f"{field.name}.at", f"{field.name}.count")
    borrow = f"borrow(table->{field.name}(), &out->{items}, &out->{count})"
    vector = new_vector(schema, field, f"in->{items}", f"in->{count}")
    read, check = [], ""
    write = unless_empty(field, form, f"in->{count}", vector)
    equal = f"bytes_equal(a->{items}, a->{count}, b->{items}, b->{count}, sizeof *a->{items})"

    if schema.alignment(field.type) > VERIFIED_ALIGNMENT:
        check = f'if (!{borrow})\n\treturn misaligned("{snake(record.name).upper()}.{field.name}", text);'
    else:
        read.append(f"(void){borrow}; // the verifier has checked its alignment")

    if form.present:
        read.append(f"out->{form.present} = table->{field.name}() != nullptr;")
        write = f"in->{form.present} ? {vector} : 0"
        equal = f"a->{form.present} == b->{form.present} && {equal}"
    return Code("\n".join(read), write, equal, check=check)


def value_array_code(schema: Schema, field: Field, form: Array) -> Code:
    """An array of integers or structs."""
    name, copy = field.name, f"copy_values(table->{field.name}(), out->{field.name});"
    if not form.count:
        return Code(copy, new_vector(schema, field, f"in->{name}", f"COUNT_OF(in->{name})"),
                    f"memcmp(a->{name}, b->{name}, sizeof a->{name}) == 0")

    count = f"in->{form.count}"
    return Code(f"out->{form.count} = {copy}", unless_empty(field, form, count, new_vector(schema, field, f"in->{name}", count)),
                f"bytes_equal(a->{name}, a->{form.count}, b->{name}, b->{form.count}, sizeof *a->{name})",
                write_items=f"ENSURE({count} <= COUNT_OF(in->{name}));")


def offset_array_code(field: Field, form: Array) -> Code:
    """An array of strings or tables. The builder cannot make them inside a vector, so their offsets are collected first."""
    name, count, item = field.name, form.count, snake(field.type)
    stored, at = f"table->{name}()->Get(i)", f"{name}[i]"
    if field.type == "string":
        wire_type, read, write, equal = "fb::String", f"out->{at} = text_of({stored})", f"put_name(b, in->{at})", "span_eq(a->{0}, b->{0})"
    else:
        wire_type, read, write = f"hw::{field.type}", f"read_{item}({stored}, &out->{at})", f"write_{item}(b, &in->{at})"
        equal = item + "_equal(&a->{0}, &b->{0})"

    capacity = form.capacity or f"COUNT_OF(in->{name})"
    reading = (f"out->{count} = count_within(table->{name}(), COUNT_OF(out->{name}));\n"
               f"for (uint32_t i = 0; i < out->{count}; i++)\n\t{read};")
    return Code("" if form.read_by_caller else reading,
                unless_empty(field, form, f"in->{count}", f"b.CreateVector({name}_items, in->{count})"),
                f"a->{count} == b->{count}",
                write_items=f"ENSURE(in->{count} <= {capacity});\nfb::Offset<{wire_type}> {name}_items[{capacity}];\n"
                            f"for (uint32_t i = 0; i < in->{count}; i++)\n\t{name}_items[i] = {write};",
                equal_items=f"for (uint32_t i = 0; same && i < a->{count}; i++)\n\tsame = {equal.format(at)};")


def lazy_code(schema: Schema, field: Field, form: Lazy) -> Code:
    name, count, item = field.name, form.count, snake(field.type)
    loop = (f"for (uint32_t i = 0; same && a->meta.data && b->meta.data && i < a->{count}; i++) {{\n"
            f"\t{struct_of(schema, field.type)} x, y;\n"
            f"\t{form.accessor.format(message='a', item='x')};\n"
            f"\t{form.accessor.format(message='b', item='y')};\n"
            f"\tsame = {item}_equal(&x, &y);\n}}")
    return Code(f"out->{name} = nullptr;\nout->{count} = count_of(table->{name}());", f"put_all(b, in->{name}, in->{count}, write_{item})",
                f"a->{count} == b->{count}", equal_items=loop if form.accessor else "")


def field_code(schema: Schema, record: Record, field: Field) -> Code:
    form = table_of(record.name).forms.get(field.name, Member(field.name))
    match form:
        case Member():
            return member_code(schema, record, field, form.name)
        case Nested():
            return span_code(field, field.name, "bytes_of", "put_head")
        case Unaligned():
            return span_code(field, field.name, "words_of", f"put_words<{INTEGERS[field.type]}>")
        case Borrowed():
            return borrowed_code(schema, record, field, form)
        case Array():
            holds_values = is_scalar(schema, field.type) or schema.is_struct(field.type)
            return value_array_code(schema, field, form) if holds_values else offset_array_code(field, form)
        case Lazy():
            return lazy_code(schema, field, form)
    return form


# ---- the functions for one table


def function(signature: str, statements: list[str]) -> str:
    body = "".join(f"\t{line}\n" for statement in statements for line in statement.splitlines())
    return f"\nstatic inline {signature}\n{{\n{body}}}\n"


def reader(schema: Schema, record: Record, codes: dict[str, Code]) -> str:
    """It returns an error only if the table has a vector that can be misaligned."""
    start = f"read_{snake(record.name)}(const hw::{record.name} *table, {struct_of(schema, record.name)} *out"
    statements = [code.read for code in codes.values()] + [f"out->{assignment};" for assignment in table_of(record.name).unsent]
    if checks := [code.check for code in codes.values() if code.check]:
        return function(f"enum err {start}, char text[128])", [*statements, *checks, "return ERR_OK;"])
    return function(f"void {start})", statements)


def writer(schema: Schema, record: Record, codes: dict[str, Code]) -> str:
    table = table_of(record.name)
    offsets = [field.name for field in record.fields if field.vector or not is_scalar(schema, field.type)]

    # Each offset is built in a statement of its own, because C++ evaluates arguments in any order.
    steps = [step for name in table.first.split() + offsets for step in ([name] if name.endswith("[]") else [f"{name}[]", name])]
    statements = [f"ENSURE({table.requires});"] if table.requires else []
    for step in dict.fromkeys(steps):
        code = codes[step.removesuffix("[]")]
        statements.append(code.write_items if step.endswith("[]") else f"const auto {step}_offset = {code.write};")

    arguments = ", ".join(f"{name}_offset" if name in offsets else code.write for name, code in codes.items())
    statements += textwrap.wrap(f"return hw::Create{record.name}(b, {arguments});", WIDTH, subsequent_indent="\t", break_on_hyphens=False)
    parameters = f"builder &b, const {struct_of(schema, record.name)} *in" + (", uint32_t crc" if "crc" in codes else "")
    return function(f"fb::Offset<hw::{record.name}> write_{snake(record.name)}({parameters})", statements)


def comparison(schema: Schema, record: Record, codes: dict[str, Code]) -> str:
    struct = struct_of(schema, record.name)
    conditions = " &&\n\t".join(code.equal for code in codes.values() if code.equal)
    loops = [code.equal_items for code in codes.values() if code.equal_items]
    statements = [f"bool same = {conditions};", *loops, "return same;"] if loops else [f"return {conditions};"]
    return function(f"bool {snake(record.name)}_equal(const {struct} *a, const {struct} *b)", statements)


def message_comparison(schema: Schema) -> str:
    cases = []
    for kind, table in schema.kinds.items():
        member = UNION_MEMBERS.get(table, snake(table))
        cases.append(f"case FRAME_{snake(kind).upper()}: return {snake(table)}_equal(&a->{member}, &b->{member});")
    return function("bool msg_equal(const struct msg *a, const struct msg *b)",
                    ["if (a->kind != b->kind)\n\treturn false;", "switch (a->kind) {", *cases, "}", "return false;"])


def check_descriptions(schema: Schema) -> None:
    """A misspelled name in TABLES would otherwise be ignored."""
    for name, table in TABLES.items():
        if name not in schema.records:
            raise ValueError(f"codecs_c_tables.py: the schema has no table {name}")

        described = {*table.forms, *table.first.replace("[]", "").split()}
        if unknown := described - {field.name for field in schema.records[name].fields}:
            raise ValueError(f"codecs_c_tables.py: {name} has no field {min(unknown)}")


def files(schema: Schema) -> dict[str, str]:
    check_descriptions(schema)

    codec, comparisons = CODEC_START, COMPARISON_START
    for record in schema.records.values():  # a table follows those that it contains, so no function needs a declaration
        if record.is_struct or record.name in HANDWRITTEN:
            continue

        codes = {field.name: field_code(schema, record, field) for field in record.fields}
        codec += reader(schema, record, codes)
        if not table_of(record.name).hot:
            codec += writer(schema, record, codes)
        comparisons += comparison(schema, record, codes)
    return {"wire/msg/codec_tables.hh": codec, "fuzz/msg_equal.h": comparisons + message_comparison(schema)}
