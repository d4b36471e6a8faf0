"""The record of a release run: one line for each job that has ended on one clean commit. A later run of that commit goes on from there.

Unlike a remembered pass, a line depends on the commit and the job but not on the machine. So the file can move, and the files of two
machines can be joined. Lines are only added. A job that has failed once therefore stays failed, whatever happens to it later."""

import dataclasses
import json
import os
import pathlib
import platform
import re
import subprocess
import sys
import time

import tree
from jobs import Job, Outcome
from memory import SHELL_VARIABLE, digest_of

# These say where things are on a machine, or are for one kind of job, whose command shows them.
MACHINE_VARIABLE = re.compile(rf"{SHELL_VARIABLE.pattern}|PATH|HOME|USER|LOGNAME|SHELL|HOSTNAME|TERM|LANG|TZ|TMPDIR|CI|(?i:\w+_proxy)"
                              r"|(LC|XDG|SUDO|CCACHE|CHECK|HILLOCK_KUBE)_\w+|KUBECONFIG|HILLOCK_CACHE")


@dataclasses.dataclass
class Line:
    commit: str
    job: str  # PART/NAME
    command: list[str]
    settings: dict[str, str]
    outcome: Outcome
    machine: str
    run: str            # when the run began
    run_seconds: float  # how long it had taken when this job ended


def portable_command(job: Job) -> list[str]:
    """The same in every clone. It tells a whole job from a shortened one, such as a simulation with fewer seeds."""
    words = [*(f"{name}={value}" for name, value in sorted(job.environment.items())), *map(str, job.command)]
    return ["." if word == str(tree.ROOT) else word.replace(f"{tree.ROOT}/", "") for word in words]


def test_settings() -> dict[str, str]:
    """The variables of this run that a test or a broker can read, such as ROUNDS. They can shorten a test without changing its command.

    A variable counts if any test names it, because an error on that side costs only a run. Values can be secrets, so these are digests."""
    names = [name for name in os.environ if name.isidentifier() and not MACHINE_VARIABLE.fullmatch(name)]
    search = ["git", "grep", "-I", "-ohwF", *(f"-e{name}" for name in [*names, "PATH"]), "--", "tests", "fuzz", "clientlib"]
    named = set(subprocess.run(search, cwd=tree.ROOT, stdout=subprocess.PIPE, text=True, check=False).stdout.split())
    return {name: digest_of(os.environ[name])[:16] for name in names if name in named or name.startswith("HILLOCK")}


def state_of_checkout() -> object:
    """It differs after any change to a file, even one that was undone: a build may have read the file in between."""
    paths = [tree.ROOT / name for name in tree.list_files()]
    return [(path, path.lstat().st_ctime_ns) for path in paths if os.path.lexists(path)]


class ReleaseRecord:
    def __init__(self, folder: pathlib.Path, commit: str) -> None:
        self.commit, self.path = commit, folder / f"release-{commit[:8]}.jsonl"
        self.checkout, self.settings = state_of_checkout(), test_settings()
        self.run, self.start = time.strftime("%Y-%m-%d %H:%M:%S UTC", time.gmtime()), time.monotonic()

        texts = self.path.read_text(errors="replace").splitlines() if self.path.exists() else []
        self.lines = [self.parse(number, text) for number, text in enumerate(texts, 1)]

    def parse(self, number: int, text: str) -> Line:
        """A line that cannot be read may be a failure, so it is never passed over."""
        try:
            fields = json.loads(text)
            line = Line(**fields | {"outcome": Outcome(**fields["outcome"])})
        except (ValueError, TypeError, KeyError):
            sys.exit(f"{self.path}: line {number} is damaged; use an intact copy, or delete the file to start the release run again")

        if line.commit != self.commit:
            sys.exit(f"{self.path}: line {number} is from commit {line.commit}, and this is {self.commit}")
        return line

    def failure(self, name: str) -> Outcome | None:
        for line in self.lines:
            if line.job == name and line.outcome.verdict == "failed":
                return dataclasses.replace(line.outcome, cause=f"{line.outcome.cause}, in the run of {line.run} on {line.machine}")
        return None

    def recall(self, name: str, job: Job) -> Outcome | None:
        """A job that was skipped as a whole runs again, because this machine may have what it needs."""
        same = [line for line in self.lines if (line.job, line.command, line.settings) == (name, portable_command(job), self.settings)]
        passes = [line.outcome for line in same if line.outcome.verdict == "passed"]
        return self.failure(name) or min(passes, key=lambda outcome: len(outcome.skips), default=None)

    def add(self, name: str, job: Job, outcome: Outcome) -> None:
        if state_of_checkout() != self.checkout:
            sys.exit(f"a file of the checkout has changed, so the release run stops; {self.path.name} has the jobs that ended before")

        line = Line(self.commit, name, portable_command(job), self.settings, outcome, platform.node(), self.run,
                    time.monotonic() - self.start)
        self.lines.append(line)
        with self.path.open("a") as file:
            file.write(json.dumps(dataclasses.asdict(line)) + "\n")
            file.flush()
            os.fsync(file.fileno())

    def seconds_of_runs(self) -> dict[tuple[str, str], float]:
        """How long each run worked until its last job ended, by its start and its machine."""
        seconds: dict[tuple[str, str], float] = {}
        for line in self.lines:
            seconds[line.run, line.machine] = max(line.run_seconds, seconds.get((line.run, line.machine), 0))
        return seconds
