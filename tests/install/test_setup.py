#!/usr/bin/env python3
"""tools/setup.sh for somebody who may not install: it says what an administrator has to do, as commands, and changes nothing.

Usage: test_setup.py SOURCE_DIR. dpkg and apt are played by scripts: a Debian 12 with nothing on it."""

import pathlib
import re
import shutil
import subprocess
import sys
import tempfile

SETUP = pathlib.Path(sys.argv[1]).resolve() / "tools/setup.sh"
TOOLS = ("sh", "awk", "cat", "grep", "head", "sed", "sort", "tail", "tr")
SOURCES = '. /etc/os-release; echo "$VERSION_CODENAME main http://mirror.example/debian"'
PLAYED = {
    "id": "echo 1000",
    "dpkg-query": "exit 1",
    "dpkg": 'case $1 in --print-architecture) echo amd64 ;; *) exec /usr/bin/dpkg "$@" ;; esac',
    "apt-cache": 'case $1 in policy) printf "libraft-dev:\\n  Candidate: 0.15.0-1\\n" ;; *) exit 1 ;; esac',
    "apt-get": f"case $1 in indextargets) {SOURCES} ;; *) exit 100 ;; esac",
}


def setup(programs: pathlib.Path, kind: str) -> str:
    done = subprocess.run(["sh", str(SETUP), kind], env={"PATH": str(programs)}, capture_output=True, text=True, check=False)
    if done.returncode != 1 or done.stdout:
        sys.exit(f"setup.sh {kind} ended with {done.returncode}\n{done.stdout}{done.stderr}")
    return done.stderr


with tempfile.TemporaryDirectory(prefix="hillock_setup_") as scratch:
    folder = pathlib.Path(scratch)
    for name in TOOLS:
        (folder / name).symlink_to(shutil.which(name) or sys.exit(f"no {name} here"))
    for name, text in PLAYED.items():
        (folder / name).write_text(f"#!/bin/sh\n{text}\n")
        (folder / name).chmod(0o755)
    said = setup(folder, "build")
    install = re.search(r"(?m)^apt-get install --no-install-recommends (.*)$", said)
    if not install or not {"gcc", "cmake", "libwolfssl-dev"} <= set(install.group(1).split()):
        sys.exit(f"the packages are not named:\n{said}")
    if "libcmocka-dev" in said or "backports" in said:
        sys.exit("only tests need cmocka and backports")
    said = setup(folder, "test")
    if not re.search(r"(?s)URIs: http://mirror\.example/debian\nSuites: \w+-backports", said):
        sys.exit(f"where Go comes from is not said:\n{said}")
    if "libcmocka-dev" not in said:
        sys.exit("tests need cmocka")
    if not re.search(r"apt-get install .* golang-(1\.21-)?go\b", said) or ("golang-1.21-go" in said) != ("bookworm-backports" in said):
        sys.exit(f"tests need Go, which Debian 12 has under another name:\n{said}")
    if not re.search(r"create_main_cluster = false' >(\S+)\napt-get install .* postgresql .*\nrm \1\n.* disable --now postgresql", said):
        sys.exit(f"tests need PostgreSQL's programs, and no cluster or service:\n{said}")
    if unused := re.findall("nginx|haproxy|pgbouncer|chromium|promtool|clang|hillock-libraft|libraft-dev", said):
        sys.exit(f"the plain suite does not use {unused}:\n{said}")
    if "clang-tidy" not in (said := setup(folder, "ci")) or re.search("nginx|haproxy|chromium", said):
        sys.exit(f".ci/run needs the linters, and no other server:\n{said}")
    said = setup(folder, "full")
    if not re.search(r"(?s)hillock-libraft <<END\nPackage: libraft-dev.*URIs: http://mirror\.example/debian\nSuites: \w+-backports", said):
        sys.exit(f"where libraft comes from is not said:\n{said}")
    if "promtool" not in said or re.search(r"apt-get install .* prometheus", said):
        sys.exit(f"the full suite needs promtool, and no server:\n{said}")
    for server in "pgbouncer", "nginx", "haproxy":
        if not re.search(rf"(?s)apt-get install .* {server}\b.*systemctl disable --now {server}\n", said):
            sys.exit(f"the full suite needs {server}, and no service:\n{said}")
    (folder / "dpkg-query").write_text('#!/bin/sh\ncase $4 in pgbouncer | postgresql-*) echo installed ;; *) exit 1 ;; esac\n')
    if re.search("postgresql|pgbouncer", said := setup(folder, "full")):
        sys.exit(f"servers that the machine already has must be left alone:\n{said}")
    for name in ("apt-get", "apt-cache", "dpkg", "dpkg-query"):  # first a system that has only dpkg, at last one that has neither
        (folder / name).unlink()
        for kind, part in (("runtime", "Shared libraries"), ("build", "CMake 3.25"), ("test", "cmocka")):
            said = setup(folder, kind)
            if part not in said or "liburing" not in said or "not found" in said or ("cmocka" in said) != (kind == "test"):
                sys.exit(f"without {name}, what '{kind}' needs is not listed:\n{said}")
print("ok: setup.sh says what an administrator has to install")
