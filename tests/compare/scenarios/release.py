"""A release's files and its list of test programs. The list comes from its own CMake files, which are configured but not built."""

import contextlib
import dataclasses
import fcntl
import json
import pathlib
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator

ROOT = pathlib.Path(__file__).resolve().parents[3]
SCRATCH = ROOT / "build/scenarios"  # not inside a build, because tests search those for programs
NODE_TESTS, GO_TESTS, C_PROGRAMS = "node_tests", "go_tests", "c_programs"
# Tests with these labels run only if they are named. Every other test of the release is a scenario, even if it has no label.
LEFT_OUT = {
    "unit": "unit tests are compiled with the product's private code",
    "corpus": "the fuzzers are compiled with the product's private code",
    "sim": "the simulator is compiled with the product's private code",
    "tidy": "style rules check the sources, not their behavior",
    "install": "tests of the installation need the product's own build directory",
    "platforms": "tests of other platforms make builds of their own",
    "compat": "this checkout's own suite runs the same frozen programs and stores",
    "long": "the long scenarios take over an hour",
}


class Refusal(Exception):
    """The comparison cannot start."""


class MissingCommit(Refusal):
    pass


@dataclasses.dataclass
class Program:
    name: str
    command: list[str]  # empty for a compiled test, and for the programs that the comparison starts in its own way
    environment: dict[str, str] = dataclasses.field(default_factory=dict)
    timeout: float = 300
    processors: int = 1
    alone: bool = False
    cost: float = 0
    left_out: str = ""  # the reason
    library_test: str = ""  # the path of a test file of the TypeScript or Go library


@dataclasses.dataclass
class Driver:
    """A C program that scenarios start."""
    path: str  # in the build directory
    sources: list[str]
    is_module: bool
    uses_library: bool
    uses_codec: bool  # without the library


def output_of(*command: object, folder: pathlib.Path = ROOT) -> str:
    done = subprocess.run(list(map(str, command)), cwd=folder, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
    if done.returncode:
        raise Refusal(f"{' '.join(map(str, command))} failed with status {done.returncode}:\n{(done.stdout + done.stderr)[-3000:]}")
    return done.stdout


@contextlib.contextmanager
def locked(path: pathlib.Path) -> Iterator[None]:
    path.parent.mkdir(parents=True, exist_ok=True)
    with path.open("w") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        yield


def configure_with_targets(source: pathlib.Path, build: pathlib.Path, *options: str) -> None:
    """CMake also describes the targets, for drivers_of."""
    query = build / ".cmake/api/v1/query/codemodel-v2"
    query.parent.mkdir(parents=True)
    query.touch()
    output_of("cmake", "-S", source, "-B", build, "-G", "Ninja", *options)


def drivers_of(build: pathlib.Path) -> list[Driver]:
    """The C programs among the tests and examples, except for unit tests and for those that contain the broker."""
    reply = build / ".cmake/api/v1/reply"
    [model] = reply.glob("codemodel-v2-*.json")
    [configuration] = json.loads(model.read_text())["configurations"]

    # Only the listed targets are built. The folder also describes imported ones, such as Python, which compiling would overwrite.
    targets = [json.loads((reply / target["jsonFile"]).read_text()) for target in configuration["targets"]]
    names = {target["id"]: target["name"] for target in targets}

    found = []
    for target in targets:
        sources = [source["path"] for source in target.get("sources", []) if "compileGroupIndex" in source]
        needs = {names.get(one["id"]) for one in target.get("dependencies", [])}
        is_program = target["type"] in ("EXECUTABLE", "MODULE_LIBRARY")
        is_scenario_code = all(re.match(r"tests/(?!unit/)|clientlib/examples/", source) for source in sources)
        if is_program and is_scenario_code and "hillock_broker" not in needs:
            uses_library = bool(needs & {"hillock_objects", "hillock_static", "hillock_shared"})
            found.append(Driver(target["artifacts"][0]["path"], sources, target["type"] == "MODULE_LIBRARY", uses_library,
                                "hillock_wire" in needs and not uses_library))
    return found


class Release:
    def __init__(self, name: str | None) -> None:
        """`name` is a version or a commit. The default is the latest release."""
        commits = {version: commit for commit, version in map(str.split, (ROOT / "tests/compat/releases").read_text().splitlines())}
        name = name or list(commits)[-1]
        if name not in commits and not re.fullmatch(r"[0-9a-f]{7,40}", name):
            raise Refusal(f"--release {name}: expected a commit, or one of {', '.join(commits)}")

        wanted = commits.get(name, name)
        try:
            self.commit = output_of("git", "rev-parse", "--verify", f"{wanted}^{{commit}}").strip()
        except Refusal:
            raise MissingCommit(f"this clone does not have commit {wanted}") from None

        self.name = name
        self.folder = SCRATCH / self.commit[:12]
        self.source, self.build = self.folder / "source", self.folder / "configured"
        with locked(self.folder / "lock"):
            self.configure()

        known = [version for version, commit in commits.items() if self.commit.startswith(commit)]
        declared = re.findall(r"project\(hillock VERSION ([\d.]+)", (self.source / "CMakeLists.txt").read_text())
        self.version = [*known, *declared][0]  # release 0.2.0 declares a wrong version

    def configure(self) -> None:
        """The results contain these two paths, so they are made again if one changes."""
        stamp, state = self.folder / "configured.txt", f"{self.folder}\n{sys.executable}\n"
        if stamp.exists() and stamp.read_text() == state:
            return

        stamp.unlink(missing_ok=True)
        for folder in self.source, self.build:
            shutil.rmtree(folder, ignore_errors=True)
            folder.mkdir()
        archive = self.folder / "source.tar"
        output_of("git", "archive", "--output", archive, self.commit)
        output_of("tar", "-xf", archive, "-C", self.source)
        archive.unlink()

        configure_with_targets(self.source, self.build, "-DHILLOCK_TESTS=ON", f"-DPython3_EXECUTABLE={sys.executable}")
        listing = output_of("ctest", "--test-dir", self.build, "-C", "Long", "--show-only=json-v1")
        (self.build / "tests.json").write_text(listing[listing.index("{"):])
        stamp.write_text(state)

    def test_data(self) -> list[pathlib.Path]:
        """Makes the folders with the certificates and the compiled schemas. No code of the product takes part."""
        with locked(self.folder / "lock"):
            output_of("ninja", "-C", self.build, "certs", "schemas")
        return [self.build / "tests/certs", self.build / "tests/schemas"]

    def programs(self) -> dict[str, Program]:
        """All tests of the release, the longest first. Each test file of the TypeScript and Go libraries is a program of its own."""
        found = [Program(C_PROGRAMS, [])]
        for test in json.loads((self.build / "tests.json").read_text())["tests"]:
            properties = {one["name"]: one["value"] for one in test["properties"]}
            program = Program(test["name"], test.get("command", []), dict(text.split("=", 1) for text in properties.get("ENVIRONMENT", [])),
                              properties.get("TIMEOUT", 300), properties.get("PROCESSORS", 1), properties.get("RUN_SERIAL", False),
                              properties.get("COST", 0),
                              next((why for label, why in LEFT_OUT.items() if label in properties.get("LABELS", [])), ""))

            if program.name == NODE_TESTS:
                found += self.library_tests(program, "clientlib/node/test", ".test.ts")
            elif program.name == GO_TESTS:
                found += self.library_tests(program, "clientlib/go", "_test.go")
            else:
                found.append(program)
        return {program.name: program for program in sorted(found, key=lambda one: -one.cost)}

    def library_tests(self, whole: Program, folder: str, suffix: str) -> Iterator[Program]:
        for path in sorted((self.source / folder).rglob(f"*{suffix}")):
            parts = str(path.relative_to(self.source / folder)).removesuffix(suffix).split("/")
            left_out = LEFT_OUT["long"] if "long" in parts[:-1] else ""
            yield Program(".".join([whole.name, *parts]), [], timeout=whole.timeout, left_out=left_out,
                          library_test=str(path.relative_to(self.source)))
