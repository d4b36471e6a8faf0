#!/usr/bin/env python3
"""GCC 12 accepts each C file of the build, because Debian 12 builds Hillock with it. It has only a part of C23.

Usage: oldest_compiler.py BUILD_DIR"""

import concurrent.futures
import json
import os
import pathlib
import shlex
import shutil
import subprocess
import sys

import tidy

COMPILER = ["gcc-12", "-std=gnu2x", "-fsyntax-only", "-Werror=implicit-function-declaration"]


def errors_in(entry: dict[str, str]) -> str:
    words = shlex.split(entry["command"])
    preprocessing = [word for before, word in zip(["", *words], words)
                     if word.startswith(("-D", "-I", "-include", "-isystem")) or before in ("-include", "-isystem")]
    done = subprocess.run([*COMPILER, *preprocessing, entry["file"]], cwd=entry["directory"], capture_output=True, text=True, check=False)
    return (done.stderr or f"{entry['file']}: status {done.returncode}") if done.returncode else ""


if not shutil.which(COMPILER[0]):
    sys.exit(f"{COMPILER[0]} is not installed: tools/setup.sh ci brings it")

commands = json.loads(pathlib.Path(sys.argv[1], "compile_commands.json").read_text())
entries = {entry["file"]: entry for entry in commands if entry["file"].endswith(".c")}
with concurrent.futures.ThreadPoolExecutor(len(os.sched_getaffinity(0))) as threads:
    findings = list(filter(None, threads.map(errors_in, entries.values())))
tidy.report("oldest compiler", findings, len(entries))
