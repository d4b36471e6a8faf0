#!/usr/bin/env python3
"""Finds Node and Go for the tests, and builds the TypeScript and Go libraries. A missing toolchain is an error.

Usage: toolchains.py BUILD_DIR CHECK [ONLY...], where CHECK is node_types, node_lint, node_tests, go_format, go_vet or go_tests.

ONLY narrows three of them: to some files for node_lint, to some files of test/ by their first name for node_tests, and to the tests
that match a regular expression for go_tests.

npm's packages and Go's build cache are kept in HILLOCK_CACHE (default: ~/.cache/hillock). In the checkout, only the ignored paths
clientlib/node/node_modules and clientlib/node/build are written."""

from __future__ import annotations

import contextlib
import fcntl
import functools
import glob
import hashlib
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence

ROOT = pathlib.Path(__file__).resolve().parents[2]
NODE, GO = ROOT / "clientlib/node", ROOT / "clientlib/go"
CACHE = pathlib.Path(os.environ.get("HILLOCK_CACHE")
                     or pathlib.Path(os.environ.get("XDG_CACHE_HOME") or pathlib.Path.home() / ".cache", "hillock")).resolve()
NODE_MIN, GO_MIN = (18, 19), (1, 21)
TSC = "node_modules/.bin/tsc", "--strict", "--skipLibCheck", "--module", "nodenext", "--types", "node"  # in a folder of make_node_project


def run(arguments: list[object], folder: pathlib.Path, env: dict[str, str] | None = None) -> str:
    done = subprocess.run(list(map(str, arguments)), cwd=folder, env=os.environ | (env or {}), stdin=subprocess.DEVNULL,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
    if done.returncode:
        raise AssertionError(f"{' '.join(map(str, arguments))} failed with status {done.returncode}:\n{done.stdout}")
    return done.stdout


def version(program: str | None, option: str) -> tuple[int, ...]:
    match = program and re.search(r"(\d+)\.(\d+)", run([program, option], ROOT))
    return (int(match[1]), int(match[2])) if match else ()


@contextlib.contextmanager
def locked(name: str) -> Iterator[None]:
    CACHE.mkdir(parents=True, exist_ok=True)
    with (CACHE / f"{name}.lock").open("w") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        yield


def npm_folder() -> pathlib.Path:
    return CACHE / "npm" / hashlib.sha256((NODE / "package-lock.json").read_bytes()).hexdigest()[:16]


def has_own_node_modules() -> bool:
    return (NODE / "node_modules").is_dir() and not (NODE / "node_modules").is_symlink()


def announcement() -> str:
    """What the first test of TypeScript is going to install, if anything. Optional packages are those for other platforms."""
    if has_own_node_modules() or (npm_folder() / "done").exists():
        return ""
    packages = json.loads((NODE / "package-lock.json").read_text())["packages"]
    count = sum(not package.get("optional") for path, package in packages.items() if path)
    return f"the tests of TypeScript will install {count} packages from the npm registry in {CACHE}"


def link_node_modules() -> None:
    """Installs the packages of the lock file once for each version of that file. A folder from your own `npm ci` is left alone."""
    if has_own_node_modules():
        return
    link, kept = NODE / "node_modules", npm_folder()
    if not (kept / "done").exists():
        kept.mkdir(parents=True, exist_ok=True)
        for name in "package.json", "package-lock.json":
            shutil.copy(NODE / name, kept)
        run(["npm", "ci", "--include=dev", "--ignore-scripts", "--no-audit", "--no-fund"], kept)
        (kept / "done").touch()
    if link.resolve() != kept / "node_modules":
        link.unlink(missing_ok=True)
        link.symlink_to(kept / "node_modules")


@functools.cache
def node_package() -> pathlib.Path:
    """The folder of the TypeScript package, type-checked and compiled into build/src and build/test. Tests share it: do not change it."""
    if version(shutil.which("node"), "--version") < NODE_MIN or not shutil.which("npm"):
        raise AssertionError("the TypeScript library needs npm and Node {}.{} or later on the PATH".format(*NODE_MIN))
    with locked("node"):
        link_node_modules()
        sources = sorted([*NODE.glob("*.json"), *(path for folder in ("src", "test", "scripts") for path in (NODE / folder).rglob("*"))])
        state, stamp = "".join(f"{path} {path.stat().st_mtime_ns}\n" for path in sources), NODE / "build/sources.txt"
        if not stamp.exists() or stamp.read_text() != state:
            run(["npm", "run", "build"], NODE)
            stamp.write_text(state)
    return NODE


@functools.cache
def go_environment() -> dict[str, str]:
    """The variables that put Go on the PATH, offline and with the shared build cache.

    Every program gets the race detector, so that the standard library is compiled only once. None needs debug data."""
    for program in shutil.which("go"), *sorted(glob.glob("/usr/lib/go-*/bin/go")):  # Debian's backport is not on the PATH
        if program and version(program, "version") >= GO_MIN:
            return {"PATH": f"{pathlib.Path(program).resolve().parent}:{os.environ['PATH']}", "GOCACHE": str(CACHE / "go-build"),
                    "GOPROXY": "off", "GOTOOLCHAIN": "local", "GOWORK": "off",
                    "GOFLAGS": "-buildvcs=false -race -gcflags=all=-dwarf=false -ldflags=-w", "GORACE": "atexit_sleep_ms=0"}
    raise AssertionError("the Go library needs Go {}.{} or later: tools/setup.sh test installs it".format(*GO_MIN))


def go(*arguments: object, folder: pathlib.Path = GO) -> str:
    """Runs the go command and returns its output."""
    return run(["go", *arguments], folder, go_environment())


def make_node_project(folder: pathlib.Path) -> None:
    """Programs in and below the folder can then import hillock and zod, and compile with node_modules/.bin/tsc."""
    package, modules = node_package(), folder / "node_modules"
    (modules / ".bin").mkdir(parents=True)
    (modules / "hillock").symlink_to(package)
    for name in "typescript", "@types", "zod", ".bin/tsc":
        (modules / name).symlink_to(package / "node_modules" / name)
    (folder / "package.json").write_text('{"type": "module"}\n')


def make_go_project(folder: pathlib.Path) -> None:
    """Programs in and below the folder can then import the library. It is compiled here, so that their own builds are short."""
    module = go("list", "-m").strip()
    (folder / "go.mod").write_text(f'module example\n\ngo 1.21\n\nrequire {module} v0.0.0\n\nreplace {module} => "{GO}"\n')
    with locked("go"):
        go("build", "./...")


def skip_lines(skipped: list[tuple[str, str]]) -> str:
    """One line for each name and reason, as broker.main prints them."""
    return "".join(f"\nskipped {name.replace(' ', '_')}: {reason or 'no reason given'}" for name, reason in skipped)


def go_failures(output: str) -> str:
    """A line for each failed test, with its first message. The output mixes parallel tests, and ends with packages that have passed."""
    messages = re.findall(r"(?m)^=== \w+ +(\S+)\n +(\S+\.go:\d+:.*)", output)
    first_messages = dict(reversed(messages))
    return "".join(f"FAILED  {name}: {first_messages.get(name, '')}\n" for name in re.findall(r"(?m)^ *--- FAIL: (\S+)", output))


def go_tests(folder: pathlib.Path, env: dict[str, str], only: Sequence[str] = ()) -> str:
    try:
        output = run(["go", "test", "-v", "-race", "-count=1", "-vet=off", "-run", "|".join(only), "./..."], folder, env)
    except AssertionError as error:
        raise AssertionError(f"{error}{go_failures(str(error))}") from None
    if "=== RUN" not in output:
        raise AssertionError(f"no Go test matches {' or '.join(only)}")

    last_messages = dict(re.findall(r"(?m)^=== \w+ +(\S+)\n(?: +\S+\.go:\d+: ?(.*)\n)+", output))
    skipped = [(name, last_messages.get(name, "")) for name in re.findall(r"(?m)^ *--- SKIP: (\S+)", output)]
    return "\n".join(re.findall(r"(?m)^ok .*", output)) + skip_lines(skipped)


def node_tests(folder: pathlib.Path, files: list[str], env: dict[str, str]) -> str:
    """A test marked as todo counts as skipped, because its failure is ignored."""
    with tempfile.NamedTemporaryFile("r") as tap:
        try:
            output = run(["node", "--test", "--test-reporter=spec", "--test-reporter-destination=stdout", "--test-reporter=tap",
                          f"--test-reporter-destination={tap.name}", *files], folder, env)
        except AssertionError as error:
            failed = re.findall(r"(?m)^ *not ok \d+ - (?!.* # TODO)(.*)", tap.read())
            raise AssertionError(str(error) + "".join(f"FAILED  {name}\n" for name in failed)) from None
        return output + skip_lines(re.findall(r"(?m)^ *(?:not )?ok \d+ - (.*) # (?:SKIP|TODO) ?(.*)", tap.read()))


def check(build: pathlib.Path, name: str, only: Sequence[str] = ()) -> str:
    if only and name not in ("node_lint", "node_tests", "go_tests"):
        sys.exit(__doc__)

    programs = {"HILLOCK_BUILD_DIR": str(build), "HILLOCKD": str(build / "hillockd")}
    if name.startswith("go_"):
        env = go_environment() | programs | {"PATH": f"{build}:{go_environment()['PATH']}"}
        if name == "go_format":
            if difference := run(["gofmt", "-d", "."], GO, env):
                raise AssertionError(f"run gofmt -w clientlib/go:\n{difference}")
            return ""
        if name == "go_vet":
            return go("vet", "./...")
        if name == "go_tests":
            return go_tests(GO, env, only)
    elif name == "node_types":
        if '"strict": true' not in run(["node_modules/.bin/tsc", "--showConfig"], node_package()):
            raise AssertionError("tsconfig.json must turn on strict")
        if version(str(NODE / "node_modules/.bin/tsc"), "--version") < (7,):
            raise AssertionError("two packages have a tsc, and npm has linked the older one")
        return ""
    elif name == "node_lint":
        return run(["node_modules/.bin/eslint", "--max-warnings", "0", *(only or ["."])], node_package())
    elif name == "node_tests":
        names = [source.name.removesuffix(".test.ts") for source in sorted((NODE / "test").glob("*.test.ts"))]
        if unknown := set(only) - set(names):
            raise AssertionError(f"there is no test/{min(unknown)}.test.ts; the names are {', '.join(names)}")
        return node_tests(node_package(), [f"build/test/{name}.test.js" for name in only or names], programs)
    sys.exit(__doc__)


if __name__ == "__main__":
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    try:
        print(check(pathlib.Path(sys.argv[1]).resolve(), sys.argv[2], sys.argv[3:]))
    except AssertionError as error:
        sys.exit(str(error))
