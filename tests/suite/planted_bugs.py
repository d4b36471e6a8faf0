"""The planted bugs as jobs. They test the tests, so a bug counts as changed only if its patch, a patched file or its test has changed."""

import pathlib
import re
import sys

import inputs
import tree
from builds import ALONE, HOUR, scripts_by_name
from jobs import Job
from subjects import subject_of_file
from tree import ROOT

RUNNER = "tests/planted/run.py"
WORK = ROOT / "build/planted"


def sources_of_test(patch_text: str) -> list[str]:
    words = patch_text.partition("Caught-by: ")[2].splitlines()[0].split()
    program = next(word for word in words if "=" not in word)  # variables come first

    if program == "sim_broker":
        return tree.files("tests/simbroker")
    if program == "table.py":
        return tree.files("tests/workers")
    if program == "toolchains.py":
        return tree.files("clientlib/go/*_test.go" if "go_tests" in words else "clientlib/node/test")
    if program.endswith(".py"):
        return sorted(inputs.reached_from([scripts_by_name()[program.removesuffix(".py")]]))
    return [file for file in tree.files("tests/unit") if file.endswith(f"/{program}.c")]


def job_for(patch: str) -> Job:
    text = (ROOT / patch).read_text()
    patched = re.findall(r"(?m)^\+\+\+ b/(\S+)", text)
    files = [ROOT / file for file in (patch, *patched, *sources_of_test(text))]

    name = pathlib.Path(patch).stem
    return Job(name, [sys.executable, RUNNER, WORK, name], timeout=HOUR, slots=ALONE, test="planted_bug",
               subjects=frozenset([subject_of_file(patched[0])]), inputs=lambda: files)


def jobs() -> list[Job]:
    return [job_for(patch) for patch in tree.files("tests/planted/*.patch")]


def touched_by(files: list[str]) -> list[Job]:
    changed = {ROOT / file for file in files}
    return [job for job in jobs() if changed & set(job.inputs())]
