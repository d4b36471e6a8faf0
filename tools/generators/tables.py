"""Reads the rows of the three tables: queue settings, broker settings and verbs."""

import ast
import pathlib
import re
import sys
from typing import NamedTuple

ROOT = pathlib.Path(__file__).resolve().parents[2]
STRING = r'"(?:[^"\\]|\\.)*"'


class QueueSetting(NamedTuple):
    """wire/base/queue_settings.h explains the columns."""

    name: str
    default: str
    kind: str
    wire: str
    min: str
    max: str
    option: str
    key: str
    title: str
    values: str
    help: str

    @property
    def words(self) -> list[str]:
        return self.values.split("|") if self.kind == "CHOICE" else []


class BrokerSetting(NamedTuple):
    name: str
    section: str
    type: str  # TEXT, LIST, or the type of a number
    reloads: bool
    member: str  # of struct shard_config, or ""
    doc: str
    refuses: str = "NO_REFUSAL"  # as in settings.def


class Verb(NamedTuple):
    name: str  # as in the schema: QueuePause
    number: int
    permission: str
    object: str
    audit_name: str  # "" if it changes nothing


def read(path: str) -> str:
    return (ROOT / path).read_text("utf-8")


def rows(path: str, columns: dict[str, int]) -> list[tuple[str, list[str]]]:
    """Returns (macro, arguments) for each line that starts with one of these macros. Adjacent C strings are joined and unquoted."""
    text = re.sub(rf"({STRING})|/\*.*?\*/|\\\n", lambda match: match[1] or "\n", read(path), flags=re.S)
    found = []
    for start in re.finditer(rf"(?m)^\s*({'|'.join(columns)})\(", text):
        arguments, depth = [""], 1
        for token in re.findall(rf"{STRING}|[^\"(),]+|.", text[start.end():]):
            depth += (token == "(") - (token == ")")
            if depth == 0:
                break
            if token == "," and depth == 1:
                arguments.append("")
            else:
                arguments[-1] += token
        if len(arguments) != columns[start[1]]:
            sys.exit(f"{path}: the row {arguments[0]} has {len(arguments)} columns, but {start[1]} needs {columns[start[1]]}")
        found.append((start[1], [ast.literal_eval(f"({one})") if '"' in one else one.strip() for one in arguments]))
    return found


def queue_settings() -> list[QueueSetting]:
    return [QueueSetting(*row) for _, row in rows("wire/base/queue_settings.h", {"X": len(QueueSetting._fields)})]


def broker_settings() -> list[BrokerSetting]:
    settings, section = [], ""
    for macro, row in rows("broker/settings/settings.def", {"SECTION": 1, "TEXT": 4, "LIST": 3, "NUMBER": 9, "SHARD": 10}):
        if macro == "SECTION":
            section = row[0]
        elif macro in ("TEXT", "LIST"):
            settings.append(BrokerSetting(row[0], section, macro, False, "", row[-1]))
        elif re.fullmatch(r"NO_REFUSAL|REFUSES|(NODE|LEADER)_GAUGE\(\w+\)", row[-2]):
            member = row[7] if macro == "SHARD" else ""
            settings.append(BrokerSetting(row[0], section, row[2], row[6] == "RELOAD", member, row[-1], row[-2]))
        else:
            sys.exit(f"broker/settings/settings.def: {row[0]} has {row[-2]} in the column `refuses`; the top of the file lists its values")
    return settings


def verbs() -> list[Verb]:
    found = [Verb(row[0].title().replace("_", ""), int(row[1]), row[2], row[3], row[5] if macro == "CHANGES" else "")
             for macro, row in rows("wire/msg/verbs.def", {"READS": 5, "CHANGES": 7})]
    for before, after in zip(found, found[1:]):
        if after.number <= before.number:
            sys.exit(f"wire/msg/verbs.def: {after.name} ({after.number}) follows {before.name} ({before.number}); the numbers must ascend")
    return found


def with_part(text: str, name: str, lines: list[str]) -> str:
    """Replaces the lines between the comments "begin generated: NAME" and "end generated"."""
    start = text.index("\n", text.index(f"begin generated: {name}")) + 1
    end = text.rindex("\n", 0, text.index("end generated", start)) + 1
    return text[:start] + "".join(line + "\n" for line in lines) + text[end:]
