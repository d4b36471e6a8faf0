#!/usr/bin/env python3
"""What the README's build asks of a machine: programs and libraries, none of what only tests need.

Usage: test_user_build.py SOURCE_DIR. Configures the preset `release` in a folder of its own, as somebody does who has just come, and reads
what CMake looked for and what would be run. Nothing is compiled."""

import pathlib
import re
import subprocess
import sys
import tempfile

SOURCE = pathlib.Path(sys.argv[1]).resolve()
VERSION = re.findall(r"project\(hillock VERSION ([\d.]+)", (SOURCE / "CMakeLists.txt").read_text())[0]
FOR_TESTS = r"cmocka|python3|openssl|make_certs"


def run(*command: str) -> str:
    done = subprocess.run(command, capture_output=True, text=True, cwd=SOURCE, check=False)
    if done.returncode != 0:
        sys.exit(f"{' '.join(command)}\nended with {done.returncode}\n{done.stdout}{done.stderr}")
    return done.stdout


with tempfile.TemporaryDirectory(prefix="hillock_user_build_") as build:
    run("cmake", "--preset", "release", "-B", build)
    looked_for = re.findall(rf"(?im)^\w*(?:{FOR_TESTS})\w*:.*$", (pathlib.Path(build) / "CMakeCache.txt").read_text())
    if looked_for:
        sys.exit(f"a user's build looks for what only tests need: {looked_for}")
    commands = run("ninja", "-C", build, "-t", "commands").splitlines()
    made = {match.group(1) for line in commands if (match := re.search(r" -o (\S+)", line))}
    if not {"hillock", "hillockd", f"clientlib/libhillock.so.{VERSION}"} <= made:
        sys.exit(f"a user's build lacks programs or the library: {sorted(made)[-20:]}")
    others = [line for line in commands if re.search(rf"(?i){FOR_TESTS}|\b(tests|fuzz|examples)/", line)]
    if others:
        sys.exit(f"a user's build also runs {len(others)} commands for tests, as: {others[0]}")
with tempfile.TemporaryDirectory(prefix="hillock_cross_build_") as build:
    # Naming the system makes it a cross build, even with this machine's compiler.
    if "without the man page and the shell completion" not in run("cmake", "--preset", "release", "-B", build, "-DCMAKE_SYSTEM_NAME=Linux"):
        sys.exit("a cross build does not report what it leaves out")
    steps = run("ninja", "-C", build, "-t", "commands") + (pathlib.Path(build) / "cmake_install.cmake").read_text()
    if printed := re.findall(r"\bhillock\.(?:1|bash|fish)\b", steps):
        sys.exit(f"a cross build needs files that only a running hillock can make: {printed}")
print(f"ok: {len(commands)} steps, none for tests")
