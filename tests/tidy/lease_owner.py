#!/usr/bin/env python3
"""Only broker/tasks/lease/ writes the fields of a lease. The other files of the task machine must compile with those fields `const`.

Usage: lease_owner.py BUILD_DIR"""

import concurrent.futures
import json
import os
import pathlib
import shlex
import subprocess
import sys

import tidy

TASKS = tidy.ROOT / "broker/tasks"  # no other folder may include their structs: see include_layers.py
OWNER = TASKS / "lease"
WRITER = OWNER / "grant.c"


def compiler_options(build: pathlib.Path) -> list[str]:
    """The build's compiler with its definitions and include paths, which all files of the broker share."""
    commands = json.loads((build / "compile_commands.json").read_text())
    compiler, *options = next(shlex.split(entry["command"]) for entry in commands if pathlib.Path(entry["file"]).resolve() == WRITER)
    return [compiler, *(option for option in options if option.startswith(("-D", "-I", "-std=")))]


def errors_of(command: list[str], source: pathlib.Path) -> str:
    # With -Werror, a pointer to such a field cannot be given to a function that might write through it.
    done = subprocess.run([*command, "-DLEASE_OWNED=const", "-Werror", "-fsyntax-only", str(source)], capture_output=True, text=True)
    return f"{tidy.name(source)} may not write a lease's fields:\n{done.stderr}" if done.returncode != 0 else ""


def main() -> None:
    command = compiler_options(pathlib.Path(sys.argv[1]))
    sources = [path for path in tidy.files(["broker/tasks"], (".c",)) if not path.is_relative_to(OWNER)]
    with concurrent.futures.ThreadPoolExecutor(len(os.sched_getaffinity(0))) as pool:
        findings = [errors for errors in pool.map(lambda source: errors_of(command, source), sources) if errors]

    if not errors_of(command, WRITER):
        findings.append(f"{tidy.name(WRITER)} writes those fields, and this check has not noticed")
    tidy.report("writers of leases", findings, len(sources))


main()
