#!/usr/bin/env python3
"""The C sources of the programs and the library compile against the headers of musl. Nothing is linked or run.

Usage: test_musl.py BUILD_DIR. It needs Debian's musl-dev. Files that include only headers of the C standard are left out."""

import json
import pathlib
import re
import shlex
import subprocess
import sys
import tempfile

SOURCE = pathlib.Path(__file__).resolve().parents[2]
TRIPLE = subprocess.check_output(["gcc", "-print-multiarch"], text=True).strip()
MUSL = pathlib.Path("/usr/include", TRIPLE.replace("-gnu", "-musl"))
LIBRARIES = """linux asm asm-generic liburing* confuse.h jansson* pcre2.h xxh* wolfssl expat* microhttpd.h wslay nettle curl
    intel-ipsec-mb.h jose postgresql/*.h"""
SYSTEM_HEADER = re.compile(r"(?m)^#include <(?!(?:std\w+|string|errno|limits|inttypes|ctype|math|jansson)\.h>)")

if not MUSL.is_dir() or "-gnu" not in TRIPLE:
    print("skipped: musl-dev is not installed")
    sys.exit(77)
groups: dict[tuple[str, ...], set[str]] = {}
for entry in json.loads(pathlib.Path(sys.argv[1], "compile_commands.json").read_text()):
    path = pathlib.Path(entry["file"])
    if path.suffix != ".c" or not path.is_relative_to(SOURCE) or {"tests", "fuzz", "examples"} & set(path.relative_to(SOURCE).parts):
        continue
    if any(one.exists() and SYSTEM_HEADER.search(one.read_text()) for one in (path, path.with_suffix(".h"))):
        flags = tuple(word for word in shlex.split(entry["command"])
                      if word.startswith(("-D", "-I")) and "FORTIFY" not in word and word != f"-I/usr/include/{TRIPLE}")
        groups.setdefault(flags, set()).add(str(path))
with tempfile.TemporaryDirectory(prefix="hillock_musl_") as others:  # the headers of the libraries, without those of glibc
    for pattern in LIBRARIES.split():
        for header in list(pathlib.Path("/usr/include").glob(pattern)) or pathlib.Path("/usr/include", TRIPLE).glob(pattern):
            pathlib.Path(others, header.name).symlink_to(header)

    pathlib.Path(others, "openssl").mkdir()  # Debian splits these headers between two folders
    for folder in "/usr/include", f"/usr/include/{TRIPLE}":
        for header in pathlib.Path(folder).glob("openssl/*.h"):
            pathlib.Path(others, "openssl", header.name).symlink_to(header)

    builtin = subprocess.check_output(["gcc", "-print-file-name=include"], text=True).strip()
    command = ["gcc", "-fsyntax-only", "-nostdinc", "-isystem", str(MUSL), "-isystem", others, "-isystem", builtin,
               "-include", f"{SOURCE}/wire/base/banned.h", "-Werror"]
    failed = sum(subprocess.run([*command, *flags, *sorted(files)], check=False).returncode for flags, files in groups.items())
if failed or not groups:
    sys.exit("the source does not compile against musl")
print(f"ok: {len(set().union(*groups.values()))} files compile against musl")
