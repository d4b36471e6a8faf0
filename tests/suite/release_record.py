"""The record of a release run: one line for each job that has ended on one clean commit. A later run of that commit goes on from there.

Unlike a remembered pass, a line depends on nothing but the commit and the job, so the file can move to another machine, and the files of
two machines can be joined. Lines are only added. A job that has failed once therefore stays failed, whatever happens to it later."""

import dataclasses
import json
import os
import pathlib
import platform
import sys
import time

import tree
from jobs import Job, Outcome


@dataclasses.dataclass
class Line:
    commit: str
    job: str  # PART/NAME
    command: list[str]
    outcome: Outcome
    machine: str
    run: str            # when the run began
    run_seconds: float  # how long it had taken when this job ended


def portable_command(job: Job) -> list[str]:
    """The same in every clone. It tells a whole job from a shortened one, such as a simulation with fewer seeds."""
    words = [*(f"{name}={value}" for name, value in sorted(job.environment.items())), *map(str, job.command)]
    return [word.replace(f"{tree.ROOT}/", "") for word in words]


def state_of_checkout() -> object:
    """It differs after any change to a file, even one that was undone: a build may have read the file in between."""
    paths = [tree.ROOT / name for name in tree.list_files()]
    return [(path, path.lstat().st_ctime_ns) for path in paths if os.path.lexists(path)]


class ReleaseRecord:
    def __init__(self, folder: pathlib.Path, commit: str) -> None:
        self.commit, self.path = commit, folder / f"release-{commit[:8]}.jsonl"
        self.checkout = state_of_checkout()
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
        passes = [line.outcome for line in self.lines
                  if line.job == name and line.command == portable_command(job) and line.outcome.verdict == "passed"]
        return self.failure(name) or min(passes, key=lambda outcome: len(outcome.skips), default=None)

    def add(self, name: str, job: Job, outcome: Outcome) -> None:
        if state_of_checkout() != self.checkout:
            sys.exit(f"a file of the checkout has changed, so the release run stops; {self.path.name} has the jobs that ended before")

        line = Line(self.commit, name, portable_command(job), outcome, platform.node(), self.run, time.monotonic() - self.start)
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
