#!/usr/bin/env python3
"""What a release has said stays as it is: its golden frames, its stored data, the programs and scripts written against it. Files may
come, none may change or go.

Usage: frozen.py. For a new release, once: frozen.py --freeze FOLDER: writes down what there is, in that folder of tests/compat."""

import hashlib
import pathlib
import sys

import tidy


def digest(path: pathlib.Path) -> str:
    """Of its contents, as sha256sum says it; "" where it is gone."""
    return hashlib.sha256(path.read_bytes()).hexdigest() if path.exists() else ""


if sys.argv[1:2] == ["--freeze"]:
    folder = tidy.ROOT / "tests/compat" / sys.argv[2]
    with open(folder / "frozen.sha256", "x", encoding="ascii") as out:
        for path in sorted([*folder.rglob("*"), *(tidy.ROOT / "tests/golden").glob("*.hex")]):
            if path.is_file() and path.name != "frozen.sha256" and path.suffix != ".pyc":
                out.write(f"{digest(path)}  {tidy.name(path)}\n")
findings, looked_at = [], 0
for listed in sorted((tidy.ROOT / "tests/compat").glob("*/frozen.sha256")):
    for line in listed.read_text().splitlines():
        looked_at += 1
        want, name = line.split("  ")
        if digest(tidy.ROOT / name) != want:
            findings.append(f"{name} is not what it was in release {listed.parent.name}")
tidy.report("frozen", findings, looked_at)
