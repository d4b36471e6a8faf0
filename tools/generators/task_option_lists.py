"""The parts of source files that list the options of a task. The rows are in task_options.py, and the wire's fields in hillock.fbs."""

import json
import re
from collections.abc import Iterable

from .tables import read, with_part
from .task_options import TASK_OPTIONS, Flag, TaskOption

WIDTH = 140
C_TYPES = {"ubyte": "uint8_t", "ushort": "uint16_t", "uint": "uint32_t", "ulong": "uint64_t"}
# The fields of TaskHead with their types, in the order of the schema.
HEAD = dict(re.findall(r"(?m)^  (\w+):([\w\[\]]+)", read("wire/schema/hillock.fbs").split("table TaskHead {")[1].split("\n}")[0]))
PLAIN = [one for one in TASK_OPTIONS if one.kind != "own"]
IN_HEAD = [one for one in PLAIN if one.c in HEAD]

Parts = dict[str, dict[str, list[str]]]  # the lines of each part of each file


def fill(items: Iterable[str], indent: str, joint: str = ",") -> list[str]:
    """As many items on a line as fit. Each is followed by `joint`."""
    lines: list[str] = []
    for item in items:
        if lines and len(f"{lines[-1]} {item}{joint}".expandtabs(8)) <= WIDTH:
            lines[-1] += f" {item}{joint}"
        else:
            lines.append(f"{indent}{item}{joint}")
    return lines


def quoted(text: str) -> str:
    return json.dumps(text) if text else "NULL"


def camel(name: str) -> str:
    return name.title().replace("_", "")


def narrowed(option: TaskOption, value: str) -> str:
    """A 64-bit number for the option's member of struct hlk_submit_options."""
    members = read("clientlib/hillock.h").split("struct hlk_submit_options {")[1].split("\n};")[0]
    return f"(uint32_t){value}" if f"uint32_t {option.c};" in members else value


# ---- the command


def flag_row(flag: Flag, kind: str, standard: str, help: str) -> list[str]:
    letter = f"'{flag.letter}'" if flag.letter else "0"
    start = f"\t{{ {quoted(flag.names.split()[0])}, OPTION_{kind.upper()}, {letter}, {quoted(flag.value)}, {quoted(standard)}, "
    start += f"{flag.min}, {flag.max},"
    whole = f"{start} {quoted(help)} }},"
    return [whole] if len(whole.expandtabs(8)) <= WIDTH else [start, f"\t  {quoted(help)} }},"]


def submit_row(option: TaskOption, flag: Flag) -> list[str]:
    kind = flag.kind or option.kind
    usual = "0" if kind in ("count", "duration") else ""
    return flag_row(flag, kind, usual if flag.standard is None else flag.standard, flag.help)


def schedule_row(option: TaskOption, flag: Flag) -> list[str]:
    """It has no default, so that a change leaves it alone. An empty key removes the option."""
    is_key = option.kind == "text" and option.limit == "LIMIT_KEY_BYTES"
    return flag_row(flag, "any" if is_key else flag.kind or option.kind, "", option.schedule)


def from_args(option: TaskOption) -> str:
    reader = "args_text" if option.kind == "text" else "args_number"
    return f"\t\t.{option.c} = " + narrowed(option, f'{reader}(args, "{option.flags[-1]}")') + ","


def json_key(option: TaskOption) -> str:
    return option.shown.key if option.shown and option.shown.key else option.c


def apply_field(option: TaskOption) -> str:
    """An option that the head does not have under its own name is a member of struct def."""
    key, member = quoted(option.apply), f"task.{option.c}" if option.c in HEAD else option.c
    if option.kind == "text":
        return f"\tTEXT({key}, {member}, {option.limit}),"
    if option.kind == "duration":
        return f"\tDURATION({key}, {member}),"
    if option.kind == "flag":
        return f"\t{{ {key}, FIELD_FLAG, AT({member}) }},"
    return f"\t{{ {key}, FIELD_COUNT, AT({member}), .max = {C_TYPES[HEAD[option.c]][:-2].upper()}_MAX }},"


def apply_fields() -> list[str]:
    """`hillock export` writes the keys in this order. People commit its output, so new keys go to the end."""
    released = """queue priority max_attempts expires retention delay execution heartbeat close redelivery require order_key hot sticky
        flow_key cost unique debounce debounce_max latest cancel_running trace correlation fail_fast""".split()
    rows = {one.apply: apply_field(one) for one in PLAIN if one.apply}
    rows["priority"] = '\t{ "priority", FIELD_COUNT, AT(task.priority), .max = LIMIT_PRIORITY, .initial = 4 },'
    rows["redelivery"] = '\t{ "redelivery", FIELD_CHOICE, AT(task.redelivery), .choices = "default|never|safe" },'
    return [rows[key] for key in released] + [row for key, row in rows.items() if key not in released]


def command_parts() -> Parts:
    flags = [(one, one.command) for one in TASK_OPTIONS if one.command]
    shown = [(one, one.shown) for one in PLAIN if one.shown]
    setters = {"text": "set_text", "flag": "set_flag"}
    columns = {"count": "NUMBER", "duration": "DURATION"}

    column_rows = (f'{{ "{json_key(one)}", "{field.title}", COLUMN_{columns.get(one.kind, "TEXT")} }}' for one, field in shown)
    return {
        "tools/cmd/submit.c": {"task options": [line for one, flag in flags for line in submit_row(one, flag)]},
        "tools/cmd/message.c": {"task options": [from_args(one) for one in PLAIN if one.command]},
        "tools/cmd/schedule.c": {
            "task options": [line for one, flag in flags if one.schedule for line in schedule_row(one, flag)],
            "values of task options": [from_args(one) for one in PLAIN if one.schedule],
        },
        "tools/cmd/task/task_options.c": {
            "task options": [f'\t{setters.get(one.kind, "set_number")}(object, "{json_key(one)}", o->{one.c});' for one, _ in shown],
        },
        "tools/cmd/task/task_options.h": {"task options": ["#define PLAIN_TASK_OPTION_FIELDS \\", *macro_body(column_rows)]},
        "tools/definitions/def.c": {"task options": apply_fields()},
    }


def macro_body(items: Iterable[str]) -> list[str]:
    *others, last = items
    return [*(f"\t{item}, \\" for item in others), f"\t{last}"]


# ---- the gateway and its console


def choices(names: Iterable[str], indent: str) -> list[str]:
    """Adjacent C strings that list the names, each with a bar behind it."""
    return [f'{indent}"{line.strip().replace(" ", "")}"' for line in fill(names, indent + "  ", "|")]


def form_field(option: TaskOption) -> str:
    assert option.form
    given = {"placeholder": option.form.placeholder, "hint": option.form.hint}
    attributes = ", ".join(f"{name}: '{text}'" for name, text in given.items() if text)
    more = ", FLAG" if option.kind == "flag" else f", {{ {attributes} }}" if attributes else ""
    return f"  '{option.flags[0]}': ['{option.form.label}'{more}],"


def gateway_parts() -> Parts:
    shown = [(one, one.shown) for one in PLAIN if one.shown]
    types = {"text": "text", "flag": "boolean"}
    labels = {json_key(one): field.title.capitalize() if field.label is None else field.label for one, field in shown}

    # A route names an option of its command by the released name, and then accepts the other one too.
    of_submit = [one.flags[-1] for one in TASK_OPTIONS if one.flags and one.parameters]
    of_schedule = [one.flags[-1] for one in TASK_OPTIONS if one.schedule]
    return {
        "tools/gateway/api/api_task.c": {"task options": choices(of_submit, "\t  ")},
        "tools/gateway/api/api_admin.c": {
            "task options": ["#define SCHEDULE_TASK_OPTIONS \\", *" \\\n".join(choices(of_schedule, "\t")).splitlines()],
        },
        "tools/gateway/api/openapi_fields.c": {
            "task options": [f'\t{{ "{json_key(one)}?", "{types.get(one.kind, "integer")}", {quoted(field.description)} }},'
                             for one, field in shown],
        },
        "tools/gateway/console/task.js": {"task options": fill((f"{key}: '{label}'" for key, label in labels.items() if label), "  ")},
        "tools/gateway/console/try.js": {"task options": [form_field(one) for one in TASK_OPTIONS if one.form]},
    }


# ---- the outbox


def from_json(option: TaskOption) -> str:
    readers = {"text": "text_of", "flag": "flag_of"}
    return f"\t\t.{option.c} = " + narrowed(option, f'{readers.get(option.kind, "number_of")}(o, "{option.c}")') + ","


def sql_names(*kinds: str) -> list[str]:
    lines = fill((f"'{one.c}'" for one in PLAIN if one.outbox and one.kind in kinds), " " * 8)
    return [*lines[:-1], lines[-1].removesuffix(",")]


def outbox_parts() -> Parts:
    in_head = [one.c for one in IN_HEAD if one.outbox]
    return {
        "tools/outbox/task_head.c": {"task options": [from_json(one) for one in PLAIN if one.outbox]},
        "tools/outbox/schema.sql": {
            "text options": sql_names("text"),
            "number options": sql_names("count", "duration"),
            "flag options": sql_names("flag"),
        },
        "clientlib/go/outbox.go": {"task options": fill((f'"{camel(name)}": "{name}"' for name in in_head), "\t")},
        "clientlib/node/src/outbox.ts": {"task options": fill((f'"{name[0]}{camel(name)[1:]}"' for name in in_head), "  ")},
    }


# ---- the libraries


def to_head(option: TaskOption) -> str:
    if option.kind == "text":
        return f".{option.c} = span_str(o->{option.c})"
    return f".{option.c} = {'(uint16_t)' if HEAD[option.c] == 'ushort' else ''}o->{option.c}"


def from_head(option: TaskOption) -> str:
    return f".{option.c} = text_or_null(h.{option.c})" if option.kind == "text" else f".{option.c} = h.{option.c}"


def library_parts() -> Parts:
    in_python = [one for one in TASK_OPTIONS if one.c in HEAD and one.python and one.c not in ("headers", "message")]
    return {
        "clientlib/client/head.c": {"task options": fill(map(to_head, IN_HEAD), "\t\t")},
        "clientlib/client/head_options.c": {"task options": fill(map(from_head, IN_HEAD), "\t\t")},
        "clientlib/python/hillock/_task_records.py": {
            "task options": fill((f'"{one.c}": "{one.python.split()[0]}"' for one in in_python), "    "),
        },
    }


def files(others: dict[str, str]) -> dict[str, str]:
    """`others` has the files that other generators have written parts of."""
    texts = dict(others)
    for path, parts in (command_parts() | gateway_parts() | outbox_parts() | library_parts()).items():
        for name, lines in parts.items():
            texts[path] = with_part(texts.get(path) or read(path), name, lines)
    return texts
