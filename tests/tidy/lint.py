#!/usr/bin/env python3
"""Runs the usual linters: clang-tidy, shellcheck, eslint, flake8, and mypy on Python that is not a test.

Usage: lint.py BUILD_DIR [--built] [--analyzer] [PATH...]

A PATH is a file, a folder or a git pathspec. The files in before_lint.txt are exempt, and so are those of frozen releases. A linter that
is not installed is a finding. The static analyzer takes seconds for each file, so it runs only with --analyzer, and then on its own.
--built says that the build is up to date. A C file that has passed is then left out until it, its object file or the rules change."""

import hashlib
import json
import os
import pathlib
import re
import shlex
import shutil
import subprocess
import sys
import tempfile

import tidy

CLANG_TIDY = "clang-tidy-22" if shutil.which("clang-tidy-22") else "clang-tidy"  # as in tools/setup.sh
GCC_ONLY = ("-ftrivial-auto-var-init=zero", "-fzero-init-padding-bits=unions", "-mstringop-strategy=libcall")
C_STANDARD = "-std=gnu23"  # CMake leaves it out, because it is the default of GCC
CLANG_ONLY = ("--extra-arg=-Wno-enum-enum-conversion", "--extra-arg=-Wno-enum-float-conversion")  # as in CMakeLists.txt
# glibc's inline wrappers take a quarter of clang-tidy's time. The warnings that they add fail the release build.
PLAIN_LIBC = ("--extra-arg=-O0", "--extra-arg=-U_FORTIFY_SOURCE")
# The last three take a fifth of the time, and concern the suffix l, C++ string views and copies of a FILE.
WITHOUT_SLOW_CHECKS = "--checks=-clang-analyzer-*,-cert-dcl16-c,-bugprone-dangling-handle,-cert-fio38-c"
PROGRESS = re.compile(r"(warning|error)s? generated|^\[\d+/\d+\] Processing file")
build = pathlib.Path(sys.argv[1])
analyzer = "--analyzer" in sys.argv
paths = [word for word in sys.argv[2:] if word not in ("--analyzer", "--built")]
exempt = set((tidy.ROOT / "tests/tidy/before_lint.txt").read_text().splitlines())
frozen = {path.parent for path in tidy.ROOT.glob("tests/compat/*/frozen.sha256")}

listed = subprocess.check_output(["git", "ls-files", "--cached", "--others", "--exclude-standard", "--error-unmatch", *paths],
                                 cwd=tidy.ROOT, text=True).splitlines()
files = [name for name in listed if name not in exempt and (tidy.ROOT / name).is_file() and not frozen & set((tidy.ROOT / name).parents)]
findings: list[str] = []


def is_shell(name: str) -> bool:
    path = tidy.ROOT / name
    if path.suffix in (".sh", ".bash"):
        return True
    with path.open("rb") as file:
        first = file.readline(64)
    return path.suffix == "" and first.startswith(b"#!") and first.rstrip().endswith((b"sh", b"bash"))


def run(tool: str, arguments: list[str], names: list[str]) -> None:
    if not names:
        return
    if not shutil.which(tool):
        findings.append(f"{tool} is not installed: tools/setup.sh ci brings it")
        return
    done = subprocess.run([tool, *arguments, *names], cwd=tidy.ROOT, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        lines = [line for line in (done.stdout + done.stderr).splitlines() if line.strip() and not PROGRESS.search(line)]
        findings.extend(lines or [f"{tool} ended with status {done.returncode}"])


def pass_stamp(name: str, commands: list[dict[str, str]]) -> pathlib.Path | None:
    """The file that records a pass. The build rewrites an object when a header or a flag changes, so its time stands for those."""
    source = tidy.ROOT / name
    objects = [pathlib.Path(command["directory"], output) for command in commands if command["file"] == str(source)
               for output in re.findall(r" -o (\S+)", command.get("command", ""))]
    inputs = [path for path in objects if path.exists()]
    if not inputs or "--built" not in sys.argv:
        return None
    inputs += [source, tidy.ROOT / ".clang-tidy", pathlib.Path(__file__).resolve(), pathlib.Path(shutil.which(CLANG_TIDY) or __file__)]
    state = repr((analyzer, [(path, path.stat().st_mtime_ns) for path in inputs]))
    return build / "linted" / hashlib.sha256(state.encode()).hexdigest()


def codec_commands(commands: list[dict[str, str]]) -> list[dict[str, str]]:
    """The build compiles the files of the codec as one, so each gets the command of that one."""
    [whole] = [command for command in commands if command["file"].endswith("/codec_whole.cc")]
    return [whole | {"file": str(path), "command": whole["command"].replace(whole["file"], str(path))}
            for path in tidy.ROOT.glob("wire/msg/codec*.cc")]


def header_filters() -> list[str]:
    """A header is linted with each file that includes it, unless it is exempt or generated."""
    exempt_headers = "|".join(sorted(re.escape(name) for name in exempt if name.endswith((".h", ".hh", ".def"))))
    return ["--header-filter=.*", f"--exclude-header-filter=/({exempt_headers}|generated/.*)$"]


def lint_c() -> None:
    """A file that the build does not compile, such as the driver of another broker's benchmark, gets the usual flags."""
    names = [name for name in files if name.endswith((".c", ".cc"))]
    commands = json.loads((build / "compile_commands.json").read_text())
    for command in commands:
        command["command"] = " ".join(word for word in command["command"].split(" ") if word not in GCC_ONLY)
    commands += codec_commands(commands)
    built = {pathlib.Path(command["file"]).resolve() for command in commands}
    usual = ["cc", "-D_GNU_SOURCE", f"-I{tidy.ROOT}", f"-I{tidy.ROOT}/clientlib", "-c"]
    commands += [{"directory": str(build.resolve()), "file": str(tidy.ROOT / name), "command": shlex.join([*usual, str(tidy.ROOT / name)])}
                 for name in names if tidy.ROOT / name not in built]
    for command in commands:
        if command["file"].endswith(".c"):
            command["command"] += f" {C_STANDARD}"

    stamps = {name: pass_stamp(name, commands) for name in names}
    names = [name for name, stamp in stamps.items() if not (stamp and stamp.exists())]
    with tempfile.TemporaryDirectory() as folder:
        pathlib.Path(folder, "compile_commands.json").write_text(json.dumps(commands))
        options = [] if analyzer else [WITHOUT_SLOW_CHECKS, *PLAIN_LIBC]
        run(CLANG_TIDY, ["-p", folder, "--quiet", *header_filters(), *CLANG_ONLY, *options], names)
    for stamp in [] if findings else filter(None, stamps.values()):
        stamp.parent.mkdir(exist_ok=True)
        stamp.touch()


def lint_python() -> None:
    python = [name for name in files if name.endswith(".py")]
    run("flake8", ["--max-line-length=140", "--extend-ignore=E101,W191"], python)
    run("mypy", ["--strict", "--explicit-package-bases"],
        [name for name in python if not name.startswith(("tests/", "clientlib/python/", "clientlib/examples/"))])
    os.environ["MYPYPATH"] = f"{tidy.ROOT}/clientlib/python:{tidy.ROOT}/clientlib/examples/django_shop"
    run("mypy", ["--strict", "--ignore-missing-imports", "--allow-subclassing-any", "--allow-untyped-decorators"],  # Django has no types
        ["clientlib/examples/django_shop"] * any(name.startswith("clientlib/examples/") for name in python))
    del os.environ["MYPYPATH"]
    run("mypy", ["--strict", "--explicit-package-bases", "--python-version=3.9"],
        ["clientlib/python"] * any(name.startswith("clientlib/python/") for name in python))


lint_c()
if not analyzer:
    lint_python()
    run("shellcheck", ["--severity=warning"], [name for name in files if is_shell(name)])
    os.environ.setdefault("NODE_PATH", "/usr/share/nodejs")  # a node that is not Debian's does not look there
    run("eslint", ["--no-eslintrc", "--config=tests/tidy/eslint.json", "--format=unix"],
        [name for name in files if name.endswith(".js") and name.startswith("tools/")])
tidy.report("linters", findings, len(listed))
