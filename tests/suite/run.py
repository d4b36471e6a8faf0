"""Runs what selection.py has chosen, and reports each failure and each skip. tools/check.sh starts it, and docs/testing.md describes it."""

import collections
import dataclasses
import fcntl
import os
import pathlib
import re
import runpy
import shlex
import shutil
import signal
import subprocess
import sys
import time

import planted_bugs
import selection
import tool_versions
import tree
from builds import EARLIER_RELEASES, RELEASE, SETTINGS, build_earlier_releases, build_for, build_whole, configure_release, registered
from jobs import Job, Outcome, run_jobs
from memory import Inputs, Memory
from parts import EVERYTHING, WAITING
from release_record import ReleaseRecord
from selection import Selection
from tree import ROOT

LOGS = ROOT / "build/check"
SLOWEST_SHOWN = 10
DEFAULTS = {
    "ASAN_OPTIONS": "strict_string_checks=1:detect_stack_use_after_return=1:allocator_may_return_null=1",
    "UBSAN_OPTIONS": "print_stacktrace=1",
    "CCACHE_BASEDIR": str(ROOT), "CCACHE_NOHASHDIR": "1",  # a clone in another folder finds the same objects
    "CCACHE_DEPEND": "1",  # without this, ccache preprocesses each new file once more, which adds a fifth to a cold build
}
FAILURE_LINE = re.compile(r"FAILED|[eE]rror:|ERROR|runtime error|DATA RACE|^panic:|^FAIL|--- FAIL")


def share_this_python() -> None:
    """The tests start thousands of Python processes. A version manager's wrapper, or compiling the modules again in each process, would
    cost more than most of them do."""
    link = LOGS / "bin/python3"
    link.parent.mkdir(exist_ok=True)

    # A needless change to a folder of PATH would make every remembered pass void.
    if not link.is_symlink() or link.readlink() != pathlib.Path(sys.executable):
        link.unlink(missing_ok=True)
        link.symlink_to(sys.executable)

    os.environ["PATH"] = f"{link.parent}:{os.environ['PATH']}"
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)


def forget_passes_of_single_files() -> None:
    """The linter and the runner of planted bugs keep their own records."""
    shutil.rmtree(RELEASE / "linted", ignore_errors=True)
    for stamp in planted_bugs.WORK.glob("*.passed"):
        stamp.unlink()


def describe_postgres() -> str:
    return subprocess.check_output([sys.executable, ROOT / "tests/e2e/postgres.py"], text=True).strip()


def announce_npm_packages() -> None:
    if announcement := runpy.run_path(str(ROOT / "tests/e2e/toolchains.py"))["announcement"]():
        print(announcement)


def minutes(seconds: float) -> str:
    return f"{int(seconds) // 60} min {int(seconds) % 60} s"


def counts(outcomes: dict[str, Outcome]) -> str:
    """Passed and failed programs, and skipped programs or cases."""
    verdicts = collections.Counter(outcome.verdict for outcome in outcomes.values())
    return f"{verdicts['passed']} passed, {verdicts['failed']} failed, {sum(len(outcome.skips) for outcome in outcomes.values())} skipped"


def show_failure(stage: str, job: Job, outcome: Outcome) -> None:
    log = LOGS / stage / f"{job.name}.log"
    lines = log.read_text(errors="replace").splitlines()
    excerpt = [line for line in lines[:-20] if FAILURE_LINE.search(line)][:20] + lines[-20:]
    settings = [f"{name}={value}" for name, value in job.environment.items() if value]
    print(f"FAILED {stage}/{job.name}: {outcome.cause}; its log is {log.relative_to(ROOT)}",
          f"  repeat: {shlex.join(['env'] * bool(settings) + settings + list(map(str, job.command)))}",
          *(f"  | {line[:300]}" for line in excerpt), sep="\n")


def open_release_record() -> ReleaseRecord | None:
    commit = tree.clean_commit()
    if not commit:
        print("the checkout has uncommitted changes, so this run is not recorded, and cannot be resumed")
        return None

    record = ReleaseRecord(LOGS, commit)
    print(f"an earlier pass counts only if these variables were the same: {' '.join(sorted(record.settings))}")
    return record


class Run:
    """A job that has passed with the same inputs does not run again.

    A job that fails leaves its log under another name too, so that a later run cannot hide a test that fails only sometimes."""

    def __init__(self, chosen: Selection) -> None:
        self.chosen = chosen
        self.memory = Memory(LOGS / "passed")
        self.tree, self.tree_name = self.tree_digest(), tree.describe()
        self.new_files = tree.NewFiles()
        self.record = open_release_record() if chosen.is_release else None

        self.outcomes: dict[str, Outcome] = {}
        self.remembered: set[str] = set()    # the outcomes that are from earlier runs
        self.built: dict[str, bool] = {}
        self.tried: set[str] = set()         # the tests that have passed or failed, by both of their names
        self.flaky: list[pathlib.Path] = []  # the logs of failures that passed later, with the same inputs

    def tree_digest(self) -> str:
        return self.memory.digests.of_files(ROOT / file for file in tree.list_files())

    def prepare(self, job: Job) -> bool:
        """Runs a step that tests depend on, once in each run. It counts as a test only if it fails."""
        if job.name not in self.built:
            (LOGS / "build").mkdir(exist_ok=True)
            [(_, outcome)] = run_jobs([job], 1, LOGS / "build")
            registered.cache_clear()

            self.built[job.name] = outcome.verdict == "passed"
            print(f"{'build ' + job.name:18} {outcome.seconds:5.0f} s, CPU {outcome.cpu_seconds:5.0f} s")
            if not self.built[job.name]:
                self.outcomes[f"build/{job.name}"] = dataclasses.replace(outcome, verdict="failed")
                show_failure("build", job, outcome)
        return self.built[job.name]

    def whole_build(self, name: str) -> Job:
        if name == EARLIER_RELEASES:
            return build_earlier_releases()
        return build_whole(name, self.chosen.needs_only_the_commit_suite(), self.chosen.is_strict())

    def everything_chosen(self) -> None:
        # A wrong name is refused before the long builds.
        if self.chosen.tests or self.chosen.is_quick():
            if not self.prepare(configure_release()):
                return
            self.chosen.check_names()

        if self.chosen.is_quick():
            self.quick()
        for name in self.chosen.parts:
            self.part(name)

        if all(self.built.values()):
            for name in sorted(self.chosen.tests.keys() - self.tried):
                self.outcomes[name] = Outcome("failed", 0, [], "it has not run: it was skipped, or these parts do not have it")

    def part(self, name: str) -> None:
        part = EVERYTHING[name]
        if not all(self.prepare(self.whole_build(needed)) for needed in part.builds.split()):
            self.outcomes[name] = Outcome("failed", 0, [], "its build failed")
            return

        jobs = part.jobs()
        if not jobs:
            sys.exit(f"the part {name} has no tests")
        self.stage(name, self.chosen.narrow(jobs), part.slots)

    def quick(self) -> None:
        if not self.prepare(build_for(self.chosen.quick_jobs())):
            return

        # The jobs are listed again, because a compiled test has its command only now.
        self.stage("quick", self.chosen.quick_jobs(), WAITING)
        if self.chosen.changed_since is not None:
            self.stage("planted", planted_bugs.touched_by(self.chosen.changed_files()), 1)

    def recall(self, stage: str, job: Job, inputs: Inputs) -> Outcome | None:
        if self.record and not self.chosen.rerun:
            return self.record.recall(f"{stage}/{job.name}", job)
        return self.memory.recall(job, inputs) if self.chosen.remembers() else None

    def stage(self, name: str, jobs: list[Job], slots: int) -> None:
        if not jobs:
            return
        start, logs = time.monotonic(), LOGS / name
        logs.mkdir(exist_ok=True)

        inputs = {job.name: self.memory.inputs_of(job) for job in jobs}
        failure_logs = {job.name: logs / f"{job.name}.failed-{inputs[job.name].digest[:8]}.log" for job in jobs}
        outcomes = {job.name: outcome for job in jobs if (outcome := self.recall(name, job, inputs[job.name]))}
        remembered = set(outcomes)

        for job, outcome in run_jobs([job for job in jobs if job.name not in remembered], slots, logs):
            outcomes[job.name] = outcome
            self.memory.forget(job)
            if outcome.verdict == "failed":
                show_failure(name, job, outcome)

            if self.record:
                outcomes[job.name] = self.record.failure(f"{name}/{job.name}") or outcome
                self.record.add(f"{name}/{job.name}", job, outcome)

            # If a file has changed meanwhile, nobody knows which version has passed or failed.
            if self.new_files.have_appeared() or self.memory.inputs_of(job) != inputs[job.name]:
                del failure_logs[job.name]
            elif outcome.verdict == "passed":
                self.memory.remember(job, inputs[job.name], outcome)
            elif outcome.verdict == "failed":
                shutil.copy(logs / f"{job.name}.log", failure_logs[job.name])

        self.tried |= {name for job in jobs if outcomes[job.name].verdict != "skipped" for name in (job.name, job.test)}
        self.flaky += [log for job_name, log in failure_logs.items() if outcomes[job_name].verdict == "passed" and log.exists()]
        self.outcomes |= {f"{name}/{job_name}": outcome for job_name, outcome in outcomes.items()}
        self.remembered |= {f"{name}/{job_name}" for job_name in remembered}

        cpu_seconds = sum(outcome.cpu_seconds for job_name, outcome in outcomes.items() if job_name not in remembered)
        print(f"{name:18} {time.monotonic() - start:5.0f} s, CPU {cpu_seconds:5.0f} s  {counts(outcomes)}")

    def report_record(self, record: ReleaseRecord) -> None:
        runs = record.seconds_of_runs()
        for (start, machine), seconds in sorted(runs.items()):
            print(f"run of {start} on {machine}: {minutes(seconds)}")
        print(f"{len(self.remembered)} of these results are from earlier runs, and all runs took {minutes(sum(runs.values()))}; "
              f"the record is {record.path.relative_to(ROOT)}")

    def report(self, seconds: float) -> None:
        ran = [(name, outcome) for name, outcome in self.outcomes.items() if name not in self.remembered and outcome.seconds >= 1]
        for name, outcome in sorted(ran, key=lambda one: -one[1].seconds)[:SLOWEST_SHOWN]:
            print(f"slowest {outcome.seconds:5.0f} s, CPU {outcome.cpu_seconds:5.0f} s  {name}")

        for name, outcome in self.outcomes.items():
            for skip in outcome.skips:
                print(f"skipped {name}: {skip}" + (" (in the remembered run)" if name in self.remembered else ""))
        for name, outcome in self.outcomes.items():
            if outcome.verdict == "failed":
                print(f"failed  {name}: {outcome.cause}")
        for log in self.flaky:
            print(f"flaky   {log.relative_to(ROOT)}: this test failed, and passed when it was repeated")

        if not self.outcomes:
            print("these parts have no test of these subjects")
        if self.record:
            self.report_record(self.record)
        elif self.remembered:
            print(f"remembered from earlier runs with the same inputs: {len(self.remembered)}; --rerun repeats those")
        if self.tree_digest() != self.tree:
            print("the tree changed during this run, so the results are not those of one commit")

        print(f"{self.tree_name} took {minutes(seconds)}; the logs are in build/check")
        print(counts(self.outcomes))


def main() -> int:
    chosen = selection.parse(sys.argv[1:])
    print(chosen.describe())
    if chosen.only_list or not (chosen.parts or chosen.subjects or chosen.tests):
        return 0

    if chosen.goes_beyond_the_plain_suite():
        tool_versions.require(RELEASE / SETTINGS)

    for number in signal.SIGINT, signal.SIGTERM, signal.SIGHUP:
        signal.signal(number, lambda *_: sys.exit("stopped; what has passed so far is remembered"))
    os.environ.update(DEFAULTS | os.environ)
    LOGS.mkdir(parents=True, exist_ok=True)
    try:
        fcntl.flock(os.open(LOGS, os.O_RDONLY), fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        sys.exit("another tools/check.sh is running in this checkout")

    share_this_python()

    # Not a job, because sudo may have to ask for a password on the terminal.
    start = time.monotonic()
    if subprocess.call([ROOT / "tools/setup.sh", chosen.packages()]) != 0:
        return 1
    announce_npm_packages()
    print("database:", describe_postgres())

    if not chosen.remembers():
        forget_passes_of_single_files()

    run = Run(chosen)
    run.everything_chosen()
    run.report(time.monotonic() - start)

    verdicts = {outcome.verdict for outcome in run.outcomes.values()}
    return int("failed" in verdicts or "passed" not in verdicts)


if __name__ == "__main__":
    sys.stdout.reconfigure(line_buffering=True)
    sys.exit(main())
