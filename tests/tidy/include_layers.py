#!/usr/bin/env python3
"""Who may use whom, by includes and by the symbols of the objects: rooms of one rank do not use each other, lower ones no higher ones.

Usage: include_layers.py BUILD_DIR"""

import pathlib
import re
import subprocess
import sys

import tidy

# Each folder, the folders that it may use besides its own, and its rooms from the lowest rank up.
FOLDERS: dict[str, tuple[set[str], list[list[str]]]] = {
    "wire": (set(), [["base"], ["msg", "schema", "tls"]]),
    "storage": ({"wire"}, [["io"], ["raft", "blob"], ["log"]]),
    "broker": ({"storage", "wire"}, [["refusals"], ["state"], ["records", "ownership"], ["tasks"], ["schedule", "typeindex"],
                                     ["history"], ["session"], ["lookup"], ["permit"],
                                     ["directory", "links", "clock", "activity", "capacity"], ["blobs"],
                                     ["work", "calls", "events", "relay", "cells"],
                                     ["admin", "web"], ["cluster", "oidc"], ["settings"], ["daemon"]]),
    "clientlib": ({"wire"}, [["mock"], ["client"]]),
    "tools": ({"clientlib", "wire"}, [["cmd"], ["bench", "definitions", "gateway", "outbox"]]),
}
FILES_MAX = {"broker/tasks": 52}
FILES_MAX_OTHER = 35  # of broker/: what a reader can hold in mind
findings: list[str] = []
looked_at = 0


def room_of(path: pathlib.PurePath) -> tuple[str, str]:
    """Folder and room of a path below the root; the room is "" for files of the folder itself."""
    return path.parts[0], path.parts[1] if len(path.parts) > 2 else ""


def rank(folder: str, room: str) -> int:
    return next((i for i, rooms in enumerate(FOLDERS[folder][1]) if room in rooms), -1)


def judge(where: str, source: tuple[str, str], target: tuple[str, str], what: str) -> None:
    """One use of a file or a symbol of `target` in `source`."""
    global looked_at
    looked_at += 1
    if source == target:
        return
    (folder, room), (into, other) = source, target
    if folder != into:
        if into not in FOLDERS[folder][0]:
            findings.append(f"{where}: {folder}/ may not use {into}/ ({what})")
    elif room and other and rank(folder, other) >= rank(folder, room):
        findings.append(f"{where}: {folder}/{room}/ may not use {folder}/{other}/ ({what})")


def includes() -> None:
    for path in tidy.files(FOLDERS):
        inside = path.relative_to(tidy.ROOT)
        text = tidy.strip(path.read_text(), keep_strings=True)
        for line, match in tidy.matches(path, r'(?m)^[ \t]*#[ \t]*include[ \t]+"([^"]+)"', text):
            name, where = match.group(1), f"{tidy.name(path)}:{line}"
            target = next((p for p in (path.parent / name, tidy.ROOT / name) if p.exists()), None)
            if not target or not target.resolve().is_relative_to(tidy.ROOT):
                if not name.endswith("_generated.h"):  # built from wire/schema
                    findings.append(f"{where}: no such file of ours: {name}")
                continue
            target = target.resolve().relative_to(tidy.ROOT)
            judge(where, room_of(inside), room_of(target), name)
            if name.endswith("_impl.h") and name != "session.h" and not inside.is_relative_to(target.parent):
                findings.append(f"{where}: {name} is for the files of its own folder")
        if re.search(r'(?m)^[ \t]*#[ \t]*include[ \t]+<(hillock|uv|zmq)', text) and "examples" not in path.parts:
            findings.append(f"{tidy.name(path)}: includes one of ours or a foreign event loop with <>")
        # An example is a program of a user: it includes the installed header and nothing inside.
        if "examples" in path.parts and re.search(r'#[ \t]*include[ \t]+"(\.\./\.\.|[a-z]+/)', text):
            findings.append(f"{tidy.name(path)}: an example includes what is not installed")


def symbols(build: pathlib.Path) -> None:
    """Calls make knots that includes do not show."""
    defined: dict[str, tuple[str, str]] = {}
    wanted: list[tuple[str, tuple[str, str], str]] = []
    objects: dict[str, tuple[str, tuple[str, str]]] = {}
    for folder in FOLDERS:
        for path in sorted((build / folder).rglob("*.o")):
            # FOLDER/CMakeFiles/TARGET.dir/ROOM/.../NAME.c.o. A build directory may still hold the objects of deleted sources.
            parts = path.relative_to(build / folder).with_suffix("").parts
            source_file = pathlib.PurePath(folder, *parts[2:])
            if parts[0] == "CMakeFiles" and len(parts) >= 4 and parts[2] != "examples" and (tidy.ROOT / source_file).exists():
                objects[str(path)] = str(source_file), room_of(source_file)
    listed = subprocess.run(["nm", "-A", *objects], capture_output=True, text=True, check=True).stdout
    for line in listed.splitlines():
        name, rest = line.split(":", 1)
        words, (where, source) = rest.split(), objects[name]
        if words[-2] in "TDBRVW" and len(words) == 3:
            defined.setdefault(words[-1], source)
            defined.setdefault(f"{source[0]}/{words[-1]}", source)  # two programs may use one name
        elif words[-2] == "U":
            wanted.append((where, source, words[-1]))
    for where, source, symbol in wanted:
        if symbol in defined and symbol not in ("getaddrinfo", "freeaddrinfo"):  # of the C library; hillockd wraps them (lookup.h)
            judge(where, source, defined.get(f"{source[0]}/{symbol}", defined[symbol]), symbol)


for room in (tidy.ROOT / "broker").iterdir():
    if room.is_dir():
        number, most = sum(path.is_file() for path in room.iterdir()), FILES_MAX.get(f"broker/{room.name}", FILES_MAX_OTHER)
        if number > most:
            findings.append(f"broker/{room.name}/: {number} files; {most} are the most")
includes()
symbols(pathlib.Path(sys.argv[1]))
tidy.report("rooms", findings, looked_at)
