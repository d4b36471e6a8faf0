"""Runs one test file of a release's TypeScript or Go library with the new library, and prints its report as JSON.

Usage: library_tests.py TREE BUILD FILE [CASE], where TREE and BUILD are those of a workspace that is in use.

These tests also use private names. A file that no longer compiles must not take the others with it, so they are compiled here."""

import dataclasses
import importlib
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile
from types import ModuleType

from readers import FAILED, NODE_SEPARATOR, PASSED, SKIPPED, UNLOADABLE, Case, Output, Report, read_go, read_node
from release import locked
from workspace import NODE_TESTS_IN_WORKSPACE, place_in_workspace

COMPILES = "compiles"  # the case that every file has


def run(command: list[object], folder: pathlib.Path, env: dict[str, str]) -> Output:
    """The output goes to a file, because a process that a test leaves behind would keep a pipe open."""
    with tempfile.TemporaryFile() as file:
        status = subprocess.call(list(map(str, command)), cwd=folder, env=os.environ | env, stdout=file, stderr=file)
        file.seek(0)
        text = file.read().decode(errors="replace")

    print(text, file=sys.stderr, flush=True)
    return Output(status, text)


def exactly(name: str) -> str:
    """A regular expression that both Go and JavaScript accept."""
    return "^" + re.sub(r"[][\\^$.|?*+(){}]", r"\\\g<0>", name) + "$"


def compile_go(package: pathlib.Path, env: dict[str, str]) -> dict[str, str]:
    """Builds the package's test program once, without the test files that do not compile. Returns their errors by file name."""
    kept, overlay = package / "released.errors", package / "released.overlay"
    with locked(package / "released.lock"):
        errors: dict[str, str] = {}
        while not kept.exists():
            overlay.write_text(json.dumps({"Replace": {str(package / name): "" for name in errors}}))
            output = run(["go", "test", "-c", "-vet=off", "-overlay", overlay, "-o", "released.test"], package, env)
            found = {name: line for line, name in reversed(re.findall(r"(?m)^((?:\S*/)?(\w+_test\.go):\d+:\d+: .*)", output.stdout))}

            if not output.status:
                kept.write_text(json.dumps(errors))
            elif found.keys() <= errors.keys():
                sys.exit("the Go library does not compile")
            errors = found | errors
        return dict(json.loads(kept.read_text()))


def test_go(toolchains: ModuleType, file: pathlib.Path, env: dict[str, str], case: str) -> Report:
    go = toolchains.go_environment()
    env = go | env | {"PATH": f"{env['HILLOCK_BUILD_DIR']}:{go['PATH']}"}
    declared = re.findall(r"(?m)^func ((?:Test(?!Main\()|Fuzz|Example)\w*)\(", file.read_text())
    if error := compile_go(file.parent, env).get(file.name):
        return Report([Case(name, UNLOADABLE, error) for name in (COMPILES, *declared)])

    # An example without an expected output is only compiled.
    program = file.with_name("released.test")
    runnable = subprocess.check_output([program, "-test.list=."], cwd=file.parent, text=True).split()
    test, *subtests = case.split("/")
    names = [name for name in declared if name in runnable and test in ("", name)]

    report = Report()
    if names:
        pattern = "/".join([f"^({'|'.join(names)})$", *map(exactly, subtests)])
        report = read_go(run([program, "-test.v", "-test.paniconexit0", f"-test.run={pattern}"], file.parent, env), names)
    report.cases.insert(0, Case(COMPILES, PASSED))
    return report


def compile_node(package: pathlib.Path, tests: str) -> dict[str, str]:
    """Compiles the tests once into the library's build. TypeScript emits a file in spite of its type errors, which are returned by file."""
    kept, output_folder = package / "build/released.errors", package / "build/released.output"
    with locked(package / "build/released.lock"):
        if not kept.exists():
            # Not in the package's own folder, where a new JSON file would make the library's build look out of date.
            settings = package / "build/released.tsconfig.json"
            settings.write_text(json.dumps({
                "extends": "../tsconfig.json", "include": ["../src", f"../{tests}"], "exclude": [],
                "compilerOptions": {"outDir": str(output_folder), "incremental": False, "declaration": False, "stripInternal": False}}))
            output = run(["node_modules/.bin/tsc", "--pretty", "false", "-p", settings], package, {})

            errors: dict[str, str] = {}
            for line, name in re.findall(rf"(?m)^(({tests}/\S+)\(\d+,\d+\): error .*)", output.stdout):
                errors[name] = errors.get(name, "") + f"{line}\n"
            if output.status and not errors:
                sys.exit("the TypeScript compiler has failed")

            shutil.copytree(output_folder / tests, package / "build" / tests, dirs_exist_ok=True)
            kept.write_text(json.dumps(errors))
        return dict(json.loads(kept.read_text()))


def imported_files(file: pathlib.Path, found: set[pathlib.Path]) -> set[pathlib.Path]:
    """Adds the file and all that it imports by relative paths."""
    if file.exists() and file not in found:
        found.add(file)
        for name in re.findall(r"""(?:from |import\(? ?)["'](\.[^"']+)\.js["']""", file.read_text()):
            imported_files((file.parent / f"{name}.ts").resolve(), found)
    return found


def test_node(toolchains: ModuleType, file: pathlib.Path, env: dict[str, str], case: str) -> Report:
    package = toolchains.node_package()
    errors = compile_node(package, pathlib.PurePath(NODE_TESTS_IN_WORKSPACE).name)
    own_errors = "".join(errors.get(str(path.relative_to(package)), "") for path in sorted(imported_files(file, set())))

    report = Report()
    if case != COMPILES:
        # Without --test, because its parent process hides a crash that follows a failed test.
        patterns = [f"--test-name-pattern={exactly(name)}" for name in case.split(NODE_SEPARATOR) if name]
        program = package / "build" / file.relative_to(package).with_suffix(".js")
        report = read_node(run(["node", "--test-reporter=tap", *patterns, program], package, env))
    if case:  # Node reports the tests that it has filtered out as skipped
        report.cases = [one for one in report.cases if one.result != SKIPPED or one.name == case]

    report.cases.insert(0, Case(COMPILES, FAILED if own_errors else PASSED, own_errors))
    return report


def main(tree: str, build: str, name: str, case: str = "") -> None:
    sys.path.append(f"{tree}/tests/e2e")
    test = test_go if name.endswith(".go") else test_node
    report = test(importlib.import_module("toolchains"), pathlib.Path(tree, place_in_workspace(name)),
                  {"HILLOCK_BUILD_DIR": build, "HILLOCKD": f"{build}/hillockd"}, case)
    print(json.dumps(dataclasses.asdict(report)))


if __name__ == "__main__":
    main(*sys.argv[1:])
