"""Source files, and parts of them, that follow from the tables but cannot include them."""

import json
import re
import textwrap

from . import tables
from .tables import QueueSetting, read, with_part

UNITS = {"COUNT": "", "SIZE": "In bytes.", "DURATION": "In milliseconds.", "RATE": "", "PERIOD": "In milliseconds."}


def meaning(setting: QueueSetting) -> str:
    if setting.words:
        return f"{setting.help}."
    return " ".join(filter(None, [f"{setting.help}.", UNITS[setting.kind], setting.values and f"0: {setting.values}."]))


def schema() -> str:
    verbs = ", ".join(["None=0", *(f"{verb.name}={verb.number}" for verb in tables.verbs())])
    lines = [line.replace("=", " = ") for line in textwrap.wrap(verbs, 115, initial_indent="  ", subsequent_indent="  ")]
    fields = []
    for setting in tables.queue_settings():
        numbered = ", ".join(f"{number} {word}" for number, word in enumerate(setting.words))
        fields += [f"  // {meaning(setting)}", f"  {setting.name}:{setting.wire} = -1;" + (numbered and f" // {numbered}")]
    return with_part(with_part(read("wire/schema/hillock.fbs"), "verbs", lines), "queue settings", fields)


def openapi_fields() -> str:
    lines = []
    for setting in tables.queue_settings():
        kind = "=" + ",".join([*setting.words, "unknown"]) if setting.words else "integer"
        head, description = f'\t{{ "{setting.name}", "{kind}",', f"{json.dumps(meaning(setting))} }},"
        lines += [f"{head} {description}"] if len(head + description) < 132 else [head, f"\t  {description}"]
    return with_part(read("tools/gateway/api/openapi_fields.c"), "queue settings", lines)


def console() -> str:
    lines = []
    for setting in (one for one in tables.queue_settings() if one.kind != "PERIOD"):
        label = setting.title.capitalize()
        lines.append(f"  {setting.name}: {[label, setting.words or setting.values] if setting.values else [label]!r},")
    return with_part(read("tools/gateway/console/queues.js"), "queue settings", lines)


def python_defaults() -> str:
    rows = "".join(f'    "{setting.name}": {int(setting.default)},\n' for setting in tables.queue_settings())
    return f'"""Queue defaults. Written by tools/generate.py from wire/base/queue_settings.h."""\n\nQUEUE_DEFAULTS = {{\n{rows}}}\n'


def python_schema() -> str:
    """The schema as a module, because a frozen program has no data files. It has no comments or attributes."""
    definitions = re.findall(r"\b(?:enum|struct|table) \w+[^{]*\{[^}]*\}", re.sub(r"//.*|\(.*?\)", "", schema()))
    lines = []
    for definition in definitions:
        unbroken = " ".join(definition.split()).replace(" = ", "=").replace(" ;", ";")
        lines += [line.replace("=", " = ") for line in textwrap.wrap(unbroken, 110, subsequent_indent="  ")]
    text = "\n".join(lines)
    return f'"""The wire schema. Written by tools/generate.py from wire/schema/hillock.fbs."""\n\nSCHEMA = """\n{text}\n"""\n'


def reloaded_settings() -> str:
    """broker/session may not include broker/settings. tasks_set_defaults copies the members of `tasks`."""
    members = [setting.member for setting in tables.broker_settings() if setting.reloads and setting.member]
    lines = [f"\tc->{member} = k->{member};" for member in members if not member.startswith("tasks.")]
    return with_part(read("broker/session/shard.c"), "reloaded settings", lines)


def macro(head: str, items: list[str]) -> list[str]:
    lines = [f"#define {head}", *textwrap.wrap(" ".join(items), 124, initial_indent="\t", subsequent_indent="\t")]
    return [f"{line} \\" for line in lines[:-1]] + lines[-1:]


def refusing_settings() -> str:
    items = [f"X({setting.name})" for setting in tables.broker_settings() if setting.refuses != "NO_REFUSAL"]
    return with_part(read("broker/refusals/refusals.h"), "settings that refuse", macro("REFUSING_SETTINGS(X)", items))


def gauges_of_settings() -> str:
    columns = " ".join(setting.refuses for setting in tables.broker_settings())
    first, *others = re.findall(r"NODE_GAUGE\((\w+)\)", columns)
    lines = macro("NODE_LIMITS(FIRST, NEXT)", [f"FIRST({first})", *(f"NEXT({label})" for label in others)])
    lines += macro("LEADER_SETTINGS(X)", [f"X({label})" for label in re.findall(r"LEADER_GAUGE\((\w+)\)", columns)])
    return with_part(read("broker/state/portion.h"), "gauges of settings", lines)


def helm_schema() -> str:
    names = textwrap.wrap(" ".join(sorted(setting.name for setting in tables.broker_settings())), 88)
    rows = ",\n".join(f'        "^({line.replace(" ", "|")})$": {{"$ref": "#/definitions/setting"}}' for line in names)
    pattern = r'(?s)(\n    "settings": \{.*?"patternProperties": \{\n).*?(\n      \}\n)'
    return re.sub(pattern, lambda match: match[1] + rows + match[2], read("tools/helm/hillock/values.schema.json"), count=1)


def files() -> dict[str, str]:
    return {"wire/schema/hillock.fbs": schema(), "tools/gateway/api/openapi_fields.c": openapi_fields(),
            "tools/gateway/console/queues.js": console(), "clientlib/python/hillock/_queue_defaults.py": python_defaults(),
            "broker/session/shard.c": reloaded_settings(), "tools/helm/hillock/values.schema.json": helm_schema(),
            "broker/refusals/refusals.h": refusing_settings(), "broker/state/portion.h": gauges_of_settings(),
            "clientlib/python/hillock/_net/_schema.py": python_schema()}
