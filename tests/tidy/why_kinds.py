#!/usr/bin/env python3
"""Each library knows all kinds of `task why`. The position of a word is its number in the protocol."""

import re

import tidy

LISTS = {
    "clientlib/python/hillock/_task_records.py": r"\nREASONS = \((.*?)\)",
    "clientlib/node/src/task_admin.ts": r"\nconst REASONS = \[(.*?)\]",
    "clientlib/go/inspect.go": r"\nvar reasonKinds = strings.Fields\((.*?)\)",
}


def words(path: str, pattern: str) -> list[str]:
    [text] = re.findall(pattern, (tidy.ROOT / path).read_text(), re.S)
    return re.findall(r"\w+", text)


if __name__ == "__main__":
    expected = words("wire/msg/codec_why.cc", r"why_kind_name\(.*?names\[\] = \{(.*?)\}")
    findings = [f"{path}: the kinds must be {' '.join(expected)}" for path, pattern in LISTS.items() if words(path, pattern) != expected]
    tidy.report("kinds of task why", findings, len(LISTS))
