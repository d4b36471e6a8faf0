#!/usr/bin/env python3
"""Builds and runs the TypeScript and Go programs of a release, and compares the public API of both libraries with that release's.

Usage: libraries.py record|check FOLDER PREFIX [COMMIT]

The programs (*.ts, *.go) use the broker at HILLOCK_URL, and names that begin with PREFIX. They get the libraries of COMMIT, or else those
of this checkout. record writes released.typescript and released.golang into FOLDER, once. check fails if a line of those files is no
longer true. Both print the number of checks."""

import importlib
import pathlib
import shutil
import subprocess
import sys
import tempfile

HERE = pathlib.Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent / "e2e"))
toolchains = importlib.import_module("toolchains")


def released_source(commit: str, path: str, project: pathlib.Path) -> pathlib.Path:
    archive = subprocess.run(["git", "archive", commit, path], cwd=toolchains.ROOT, stdout=subprocess.PIPE, check=True).stdout
    subprocess.run(["tar", "-x", "-C", project], input=archive, check=True)
    return project / path


def typescript(project: pathlib.Path, programs: list[pathlib.Path], commit: str) -> tuple[str, list[list[object]]]:
    """Returns the library's API, and the command of each program."""
    toolchains.make_node_project(project)
    if commit:
        package = released_source(commit, "clientlib/node", project)
        (package / "node_modules").symlink_to(toolchains.NODE / "node_modules")
        toolchains.run(["npm", "run", "build"], package)
        (project / "node_modules/hillock").unlink()
        (project / "node_modules/hillock").symlink_to(package)

    for source in (HERE / "surface.mjs", *programs):
        shutil.copy(source, project)
    api = toolchains.run(["node", "surface.mjs", *(one.name for one in programs)], project)
    return api, [["node", project / f"{one.stem}.js"] for one in programs]


def golang(project: pathlib.Path, programs: list[pathlib.Path], commit: str) -> tuple[str, list[list[object]]]:
    """Returns the library's API, and the command of each program."""
    toolchains.make_go_project(project)
    module = toolchains.go("list", "-m").strip()
    if commit:
        toolchains.go("mod", "edit", f"-replace={module}={released_source(commit, 'clientlib/go', project)}", folder=project)

    for source in (HERE / "surface.go", *programs):
        toolchains.go("build", shutil.copy(source, project), folder=project)
    exports = toolchains.go("list", "-export", "-f", "{{.ImportPath}}={{.Export}}", module, f"{module}/hillocktest", folder=project)
    return toolchains.run([project / "surface", *exports.split()], project), [[project / one.stem] for one in programs]


def main(mode: str, release: str, prefix: str, commit: str = "") -> None:
    folder, checks = pathlib.Path(release), 0
    for build, suffix in (typescript, "ts"), (golang, "go"):
        with tempfile.TemporaryDirectory(prefix="hillock_compat.") as project:
            api, commands = build(pathlib.Path(project), sorted(folder.glob(f"*.{suffix}")), commit)
            for command in commands:
                done = subprocess.run([*command, f"{prefix}.{suffix}"], stdout=subprocess.PIPE, timeout=120, check=True)
                checks += int(done.stdout)

        path, facts = folder / f"released.{build.__name__}", set(api.splitlines())
        if mode == "record":
            with path.open("x") as out:
                out.writelines(f"{fact}\n" for fact in sorted(facts))
        released = path.read_text().splitlines()
        if gone := [fact for fact in released if fact not in facts]:
            sys.exit("\n".join([f"{len(gone)} lines of {path} are no longer true:", *gone[:40]]))
        checks += len(released)
    print(checks)


main(*sys.argv[1:])
