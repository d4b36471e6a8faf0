"""The scenarios of the newest release as jobs. Each of its programs is one job, so that a run can resume, and a subject can choose some."""

import functools
import subprocess
import sys

from builds import ALONE, HOUR, RELEASE, SCRIPT_PROGRAMS, registered
from jobs import Job
from subjects import subject_of_test
from tree import ROOT

TEST = "compare_release"
COMMAND = [sys.executable, "-B", "tests/compare/scenarios/run.py"]
# The step cases all play at once, with one deadline for about 10 s of CPU time. The ledger needs more than a core to keep its deadlines.
# Beside other jobs they get too little.
NEED_A_CORE = {"step_cases_python", "step_cases_python_threads", "ledger"}


@functools.cache
def programs() -> list[str]:
    """Empty if they cannot be listed, as in a clone without the release's commit."""
    listing = subprocess.run([*COMMAND, "--list"], cwd=ROOT, capture_output=True, text=True, check=False)
    return listing.stdout.split() if listing.returncode == 0 else []


def job_for(name: str, *arguments: str) -> Job:
    """If this checkout still has that test, the job takes its subject and its share of the processors."""
    job = Job(name, [*COMMAND, *arguments], timeout=HOUR, test=TEST, programs=[RELEASE / SCRIPT_PROGRAMS])
    for own, _ in registered("release"):
        if own.name == name.partition(".")[0]:
            job.subjects, job.slots = frozenset([subject_of_test(own.name)]), ALONE if name in NEED_A_CORE else own.slots
    return job


def jobs() -> list[Job]:
    """Without a list, one job reports the cause, and is skipped or fails."""
    return [job_for(name, name) for name in programs()] or [job_for("all_scenarios")]
