#!/usr/bin/env python3
"""Builds and runs the TypeScript and Go programs of releases, and compares the public API of both libraries with theirs.

Usage: libraries.py record|check PREFIX COMMIT FOLDER...

The programs (*.ts, *.go) use the broker at HILLOCK_URL, and names that begin with PREFIX. They get the libraries of COMMIT, or those of
this checkout if COMMIT is empty. record writes released.typescript and released.golang into FOLDER, once. check fails if a line of those
files is no longer true. Both print the number of checks. All folders share one run of the TypeScript compiler, which takes seconds.

A program runs from a copy, so the variable FOLDER tells it where its own folder is."""

import importlib
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile
from urllib.parse import quote

HERE = pathlib.Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent / "e2e"))
toolchains = importlib.import_module("toolchains")
LIB_PQ = "/usr/share/gocode/src/github.com/lib/pq"
# The programs run for a moment, so optimizing them takes longer than it saves. The library keeps its flags, and with them its cache.
GO_UNOPTIMIZED = "-N -l -dwarf=false"


def released_source(commit: str, path: str, project: pathlib.Path) -> pathlib.Path:
    archive = subprocess.run(["git", "archive", commit, path], cwd=toolchains.ROOT, stdout=subprocess.PIPE, check=True).stdout
    subprocess.run(["tar", "-x", "-C", project], input=archive, check=True)
    return project / path


def node_project(project: pathlib.Path, commit: str) -> None:
    """Programs in the folder can then import node-postgres, and the library of that commit or else of this checkout."""
    toolchains.make_node_project(project)
    (project / "node_modules/pg").symlink_to(toolchains.NODE / "node_modules/pg")
    if commit:
        package = released_source(commit, "clientlib/node", project)
        (package / "node_modules").symlink_to(toolchains.NODE / "node_modules")
        toolchains.run(["npm", "run", "build"], package)
        (project / "node_modules/hillock").unlink()
        (project / "node_modules/hillock").symlink_to(package)


def go_project(project: pathlib.Path, commit: str) -> str:
    """Programs in the folder can then import lib/pq, and the library of that commit or else of this checkout. Returns its module."""
    toolchains.make_go_project(project)
    module = toolchains.go("list", "-m").strip()
    edits = ["-require=github.com/lib/pq@v1.0.0", f"-replace=github.com/lib/pq={LIB_PQ}"]
    if commit:
        edits.append(f"-replace={module}={released_source(commit, 'clientlib/go', project)}")
    toolchains.go("mod", "edit", *edits, folder=project)
    return module


def typescript(project: pathlib.Path, programs: list[str], commit: str) -> tuple[str, list[list[object]]]:
    """Compiles these files of the project. Returns the library's API, and the command of each program."""
    node_project(project, commit)
    shutil.copy(HERE / "surface.mjs", project)
    api = toolchains.run(["node", "surface.mjs", *programs], project)
    return api, [["node", (project / name).with_suffix(".js")] for name in programs]


def join_go_programs(project: pathlib.Path, programs: list[str]) -> None:
    """Makes each file a package of one program, which runs the one that PROGRAM names. Linking each of them would take a second."""
    imports, mains = [], []
    for number, name in enumerate(programs):
        package = f"program{number}"
        (project / package).mkdir()
        source = (project / name).read_text().replace("\npackage main\n", f"\npackage {package}\n")
        (project / package / name).write_text(f"{source}\nvar Main = main\n")
        (project / name).unlink()
        imports.append(f'import "example/{package}"')
        mains.append(f'"{name}": {package}.Main')

    main_function = f'func main() {{ map[string]func(){{{", ".join(mains)}}}[os.Getenv("PROGRAM")]() }}'
    (project / "main.go").write_text("\n".join(["package main", 'import "os"', *imports, main_function, ""]))


def golang(project: pathlib.Path, programs: list[str], commit: str) -> tuple[str, list[list[object]]]:
    """Compiles these files of the project. Returns the library's API, and the command of each program."""
    module = go_project(project, commit)
    join_go_programs(project, programs)
    (project / "surface").mkdir()
    shutil.copy(HERE / "surface.go", project / "surface")
    toolchains.go("build", f"-gcflags=example/...={GO_UNOPTIMIZED}", "-o", "bin/", "./...", folder=project)

    exports = toolchains.go("list", "-export", "-f", "{{.ImportPath}}={{.Export}}", module, f"{module}/hillocktest", folder=project)
    api = toolchains.run([project / "bin/surface", *exports.split()], project)
    return api, [["env", f"PROGRAM={name}", project / "bin/example"] for name in programs]


def with_sorted_unions(fact: str) -> str:
    """The compiler orders a union by when it first saw each member, which depends on the programs that it compiles."""
    def sort(text: str) -> str:
        parts = re.split(r"([,;:=])", text)
        return "".join("|".join(sorted(member.strip() for member in part.split("|"))) for part in parts)

    # From the inside out. The text in brackets is quoted, so that the level around it takes that as one word.
    fact, count = fact.replace("=>", "=="), 1
    while count:
        fact, count = re.subn(r"[<({[][^<>(){}[\]]*[>)}\]]", lambda match: quote(f"{match[0][0]}{sort(match[0][1:-1])}"), fact)
    return sort(fact)


def compare(path: pathlib.Path, facts: set[str]) -> int:
    released = path.read_text().splitlines()
    gone = [fact for fact in released if fact not in facts]
    if gone and path.suffix == ".typescript":
        in_any_order = set(map(with_sorted_unions, facts))
        gone = [fact for fact in gone if with_sorted_unions(fact) not in in_any_order]
    if gone:
        sys.exit("\n".join([f"{len(gone)} lines of {path} are no longer true:", *gone[:40]]))
    return len(released)


def main(mode: str, prefix: str, commit: str, *releases: str) -> None:
    folders, checks = [pathlib.Path(release) for release in releases], 0
    for build, suffix in (typescript, "ts"), (golang, "go"):
        with tempfile.TemporaryDirectory(prefix="hillock_compat.") as name:
            project = pathlib.Path(name)
            sources = {f"{folder.name}-{path.name}": path for folder in folders for path in sorted(folder.glob(f"*.{suffix}"))}
            for copy, source in sources.items():
                shutil.copy(source, project / copy)

            api, commands = build(project, list(sources), commit)
            for copy, command in zip(sources, commands):
                in_folder = ["env", f"FOLDER={sources[copy].parent.absolute()}", *command]
                checks += int(subprocess.run([*in_folder, f"{prefix}.{copy}"], stdout=subprocess.PIPE, timeout=300, check=True).stdout)

        facts = set(api.splitlines())
        for path in (folder / f"released.{build.__name__}" for folder in folders):
            if mode == "record":
                with path.open("x") as out:
                    out.writelines(f"{fact}\n" for fact in sorted(facts))
            checks += compare(path, facts)
    print(checks)


if __name__ == "__main__":
    main(*sys.argv[1:])
