"""Finds or builds a side of the comparison, and builds the benchmark's programs with its libraries.

A prepared side is a folder with links to hillockd and hillock, and with side.json, which has the command of each client's program."""

import compileall
import json
import pathlib
import re
import shutil
import sys
import tempfile
from typing import NamedTuple

HERE = pathlib.Path(__file__).resolve().parent
ROOT = HERE.parents[2]
sys.path.append(str(ROOT / "tests/compat"))
from libraries import released_source, toolchains  # noqa: E402

OLDEST, FIRST_WITH_HTTP_WORKERS = (0, 5), (0, 6)


class Origin(NamedTuple):
    """Where the parts of a side are."""
    broker: pathlib.Path
    command: pathlib.Path
    library: pathlib.Path
    checkout: pathlib.Path  # it has at least clientlib/
    commit: str = ""        # of a release

    def version(self) -> tuple[int, ...]:
        return toolchains.version(str(self.command), "--version")


def releases() -> dict[str, str]:
    """The commit of each version, oldest first."""
    return {version: commit for commit, version in map(str.split, (ROOT / "tests/compat/releases").read_text().splitlines())}


def of_build(build: pathlib.Path) -> Origin:
    home = re.search(r"(?m)^CMAKE_HOME_DIRECTORY:INTERNAL=(.*)", (build / "CMakeCache.txt").read_text())
    library = next(build.rglob("libhillock.so"), None)
    if not home or not library or not all((build / name).exists() for name in ("hillockd", "hillock")):
        raise ValueError(f"{build}: build the targets hillockd, hillock and hillock_shared first")
    return Origin(build / "hillockd", build / "hillock", library, pathlib.Path(home[1]))


def of_release(commit: str) -> Origin:
    prefix = pathlib.Path(toolchains.run([ROOT / "tests/compat/release.sh", commit], ROOT).splitlines()[-1])
    checkout = toolchains.CACHE / "benchmark" / commit
    with toolchains.locked(f"benchmark-{commit}"):
        if not checkout.exists():
            checkout.parent.mkdir(exist_ok=True)
            unfinished = pathlib.Path(tempfile.mkdtemp(dir=checkout.parent))
            released_source(commit, "clientlib", unfinished)
            unfinished.rename(checkout)
    return Origin(prefix / "sbin/hillockd", prefix / "bin/hillock", next(prefix.rglob("libhillock.so")), checkout, commit)


def check_version(name: str, version: tuple[int, ...]) -> None:
    if version < OLDEST:
        raise ValueError("{}: the programs of the benchmark need version {}.{}.0 or later".format(name, *OLDEST))


def find(name: str) -> Origin:
    """name: a build directory, a version or a commit."""
    if name in releases():  # before the minutes that its build takes
        check_version(name, tuple(map(int, name.split("."))))

    if pathlib.Path(name, "CMakeCache.txt").exists():
        origin = of_build(pathlib.Path(name).resolve())
    elif name in releases() or re.fullmatch(r"[0-9a-f]{7,40}", name):
        print(f"preparing {name}; the first time, that takes a few minutes", flush=True)
        origin = of_release(releases().get(name, name))
    else:
        raise ValueError(f"{name} is not a build directory, a commit or one of the versions {', '.join(releases())}")

    check_version(name, origin.version())
    return origin


def node_package(origin: Origin) -> pathlib.Path:
    package = origin.checkout / "clientlib/node"
    if not origin.commit:  # each checkout knows how to compile its own package
        toolchains.run([sys.executable, "-Bc", "import toolchains; toolchains.node_package()"], origin.checkout / "tests/e2e")
        return package

    with toolchains.locked(f"benchmark-{origin.commit}"):
        if not (package / "compiled").exists():
            (package / "node_modules").unlink(missing_ok=True)
            (package / "node_modules").symlink_to((toolchains.node_package() / "node_modules").resolve())
            toolchains.run(["npm", "run", "build"], package)
            (package / "compiled").touch()
    return package


def build_c(origin: Origin, folder: pathlib.Path) -> list[object]:
    toolchains.run(["cc", "-std=gnu11", "-O2", "-Wall", f"-I{origin.checkout}/clientlib", HERE / "programs/program.c", origin.library,
                    f"-Wl,-rpath,{origin.library.parent}", "-o", "with_c"], folder)
    return [folder / "with_c"]


def build_python(origin: Origin, folder: pathlib.Path) -> list[object]:
    """The package is compiled now, because that would otherwise count as the memory of the first program."""
    shutil.copytree(origin.checkout / "clientlib/python/hillock", folder / "hillock_package/hillock")
    compileall.compile_dir(folder / "hillock_package", quiet=1)
    return ["env", f"PYTHONPATH={folder}/hillock_package", sys.executable, folder / "with_python.py"]


def build_typescript(origin: Origin, folder: pathlib.Path) -> list[object]:
    """The folder needs a package.json. The nearest one would be the checkout's, which is named hillock, so Node would import that."""
    package = node_package(origin).resolve()
    (folder / "package.json").write_text('{"type": "module"}\n')
    (folder / "node_modules").mkdir()
    (folder / "node_modules/hillock").symlink_to(package)

    found = toolchains.run(["node", "--print", "require.resolve('hillock')"], folder).strip()
    if not pathlib.Path(found).is_relative_to(package):
        raise ValueError(f"Node imports {found} instead of the library in {package}")
    return ["node", folder / "program.mjs"]


def build_go(origin: Origin, folder: pathlib.Path) -> list[object]:
    """The race detector of the other tests would multiply CPU time and memory."""
    module, source = "hillock.invalid/hillock", origin.checkout / "clientlib/go"
    (folder / "go.mod").write_text(f'module example\ngo 1.21\nrequire {module} v0.0.0\nreplace {module} => "{source}"\n')
    environment = toolchains.go_environment() | {"CGO_ENABLED": "0"}
    environment["GOFLAGS"] = environment["GOFLAGS"].replace(" -race", "")
    toolchains.run(["go", "build", "-o", "with_go", "program.go"], folder, environment)
    return [folder / "with_go"]


def prepare(origin: Origin, folder: pathlib.Path, clients: set[str], http_workers: bool) -> None:
    """The C program is always built, because it also plays everything beside the workload."""
    shutil.copytree(HERE / "programs", folder)
    (folder / "hillockd").symlink_to(origin.broker)
    (folder / "hillock").symlink_to(origin.command)

    builders = {"c": build_c, "python": build_python, "typescript": build_typescript, "go": build_go}
    programs = {client: build(origin, folder) for client, build in builders.items() if client in clients | {"c"}}
    programs |= {client: [sys.executable, "-S", folder / f"with_{client}.py"] for client in ("command", "http")}
    (folder / "side.json").write_text(json.dumps({"programs": programs, "http_workers": http_workers}, default=str))
