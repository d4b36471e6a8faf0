"""The builds that tests need, and the tests that CMake has defined in each."""

import dataclasses
import functools
import json
import os
import pathlib
import shlex
import shutil
import subprocess
import sys
from collections.abc import Iterable

import inputs
import tree
from jobs import SKIPPED, Job
from tree import ROOT

CORES = len(os.sched_getaffinity(0))
ALONE = 1 << 20  # more slots than any part has
HOUR = 3600
RELEASE = ROOT / "build/release"
SCRIPT_PROGRAMS = "script_programs.sha256"  # see targets.cmake
SETTINGS = "CMakeCache.txt"
EARLIER_RELEASES = "old-releases"  # a build that is not in BUILDS, because it has no folder in the checkout


@dataclasses.dataclass
class Build:
    preset: str
    options: list[str]
    targets: str = ""  # by default all


BUILDS = {
    "release": Build("release", ["-DHILLOCK_TESTS=ON"]),
    "asan": Build("asan", []),
    "tsan": Build("tsan", [], "thread_tests hillock-gateway"),
    "fuzz": Build("fuzz", [], "fuzzers"),
    "without-tls": Build("release", ["-DHILLOCK_TLS=OFF", "-DHILLOCK_CLIENT_TLS=OFF", "-DHILLOCK_S3=OFF", "-DHILLOCK_OIDC=OFF",
                                     "-DCMAKE_BUILD_TYPE=Debug"], "hillockd hillock"),
    "minimal": Build("minimal", [], "hillock_static"),
}


def is_new(name: str) -> bool:
    return not (ROOT / "build" / name / SETTINGS).exists()


def configure_command(name: str, strict: bool) -> str:
    """Unless the build is strict, this changes nothing that would compile the product of tools/demo.sh again."""
    options = [*BUILDS[name].options, f"-DPython3_EXECUTABLE={sys.executable}"]
    if strict:
        options.append("-DHILLOCK_WERROR=ON")

    if shutil.which("ccache") and (is_new(name) or strict):
        options += ["-DCMAKE_C_COMPILER_LAUNCHER=ccache", "-DCMAKE_CXX_COMPILER_LAUNCHER=ccache"]

    uses_clang = BUILDS[name].preset not in ("release", "minimal")
    if uses_clang and not shutil.which("clang-22"):  # the presets name clang 22, which not every Debian has
        options += ["-DCMAKE_C_COMPILER=clang", "-DCMAKE_CXX_COMPILER=clang++"]
    return shlex.join(["cmake", "--preset", BUILDS[name].preset, "-B", f"build/{name}", *options])


def compile_command(name: str, targets: Iterable[str]) -> str:
    return shlex.join(["cmake", "--build", f"build/{name}", "--parallel", str(CORES), "--target", *targets])


def build_whole(name: str, commit_only: bool, strict: bool) -> Job:
    """Configures and builds build/NAME. The commit suite needs only a part of the ASan build."""
    targets = BUILDS[name].targets.split() or ["sanitized_unit_tests" if name == "asan" and commit_only else "all"]
    return Job(name, ["sh", "-c", f"{configure_command(name, strict)} && {compile_command(name, targets)}"], timeout=HOUR)


def build_earlier_releases() -> Job:
    """A test would build them itself, but within its own time limit. If the clone lacks a commit, that test reports the skip."""
    script = f"while read -r commit _; do tests/compat/release.sh $commit || [ $? = {SKIPPED} ] || exit; done <tests/compat/releases"
    return Job(EARLIER_RELEASES, ["sh", "-c", script], timeout=HOUR)


def configure_release() -> Job:
    """Configuring takes seconds, so it is repeated only after the settings or the presets have changed. Ninja notices all else.

    This is for contributors, so the build is strict unless that would cost them an existing one."""
    stamp = "build/release/configured.sha256"
    configure = configure_command("release", strict=is_new("release"))
    script = (f"sha256sum --status --check {stamp} 2>/dev/null || "
              f"{{ {configure} && sha256sum build/release/{SETTINGS} CMakePresets.json >{stamp}; }} && "
              "ninja -C build/release build.ninja")
    return Job("configure", ["sh", "-c", script], timeout=HOUR)


def build_for(jobs: Iterable[Job]) -> Job:
    """Builds only the programs of these jobs, which all belong to the release build."""
    targets = {str(program.relative_to(RELEASE)) for job in jobs for program in job.programs}
    return Job("programs", ["sh", "-c", compile_command("release", sorted(targets) or ["build.ninja"])], timeout=HOUR)


@functools.cache
def scripts_by_name() -> dict[str, str]:
    return {pathlib.PurePath(file).stem: file for file in tree.files("tests/e2e/*.py")}


def scripts_of(job: Job) -> list[str]:
    """The scripts in a test's command. tests/e2e/run.py gets the plain name of one."""
    words = [str(word).removeprefix(f"{ROOT}/") for word in job.command]
    scripts = [word for word in words if word.startswith("tests/") and word.endswith((".py", ".sh"))]
    if "tests/e2e/run.py" in scripts:
        scripts.append(scripts_by_name()[words[words.index("tests/e2e/run.py") + 1]])
    return scripts


def describe_inputs(job: Job, build: pathlib.Path, labels: list[str], named: list[pathlib.Path]) -> None:
    """Sets the programs and files that a test needs. `named` has those of test_uses() in tests/CMakeLists.txt."""
    job.programs = [path for path in named if path.is_relative_to(build)]
    is_compiled = named and not scripts_of(job)
    if is_compiled:
        job.inputs = lambda: named
        return

    # A script can also start the programs of the release build, as those for ThreadSanitizer do.
    job.programs.append(build / SCRIPT_PROGRAMS)
    settings = [build / SETTINGS, RELEASE / SETTINGS, RELEASE / SCRIPT_PROGRAMS]

    # The others are about the checkout itself: its style, its installation, its manual and its releases.
    tests_the_product = {"e2e", "long", "languages"} & set(labels)
    if tests_the_product:
        job.inputs = lambda: [*named, *settings, *inputs.script_inputs(scripts_of(job))]
    else:
        job.inputs = lambda: [*settings, *tree.whole_checkout()]


@functools.cache
def registered(build_name: str) -> list[tuple[Job, list[str]]]:
    """The ctest tests of a build with their labels, the longest first. A program has its command only once it is built."""
    build = ROOT / "build" / build_name
    listing = subprocess.check_output(["ctest", "--test-dir", build, "-C", "Long", "--show-only=json-v1"], text=True)

    found = []
    for test in json.loads(listing[listing.index("{"):])["tests"]:
        properties = {one["name"]: one["value"] for one in test["properties"]}
        labels = properties.get("LABELS", [])
        if not pathlib.Path(properties["WORKING_DIRECTORY"]).is_relative_to(build):
            sys.exit(f"{build} was configured through another path, so the inputs of its tests cannot be found; delete that folder")

        job = Job(test["name"], test.get("command", [test["name"]]), dict(text.split("=", 1) for text in properties.get("ENVIRONMENT", [])),
                  pathlib.Path(properties["WORKING_DIRECTORY"]), properties.get("TIMEOUT", 300),
                  ALONE if properties.get("RUN_SERIAL") else properties.get("PROCESSORS", 1))
        describe_inputs(job, build, labels, [pathlib.Path(name) for name in properties.get("REQUIRED_FILES", [])])
        found.append((properties.get("COST", 0), job, labels))
    return [(job, labels) for _, job, labels in sorted(found, key=lambda one: -one[0])]


def tests(build_name: str, *wanted: str, but: Iterable[str] = ()) -> list[Job]:
    """The tests that have one of these names or labels. A name that matches nothing is an error, so a renamed test cannot drop out."""
    known = {word for job, labels in registered(build_name) for word in (job.name, *labels)}
    if unknown := set(wanted) - known:
        sys.exit(f"build/{build_name} has no test or label {', '.join(sorted(unknown))}")
    return [job for job, labels in registered(build_name) if {job.name, *labels} & set(wanted) and not {job.name, *labels} & set(but)]
