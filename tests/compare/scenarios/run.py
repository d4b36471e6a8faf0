#!/usr/bin/python3 -B
"""Runs the scenarios of a release, unchanged, against a build and the libraries of this checkout.

A case may fail only if tests/compare/differences.txt lists it. The exit status is 0, or 1 after any other failure or a stale entry.
It is 77 if this clone lacks the release's commit, or if everything was skipped."""

import argparse
import collections
import contextlib
import dataclasses
import difflib
import os
import pathlib
import shlex
import signal
import sys
import tempfile
import textwrap

from commands import command_and_reader
from readers import SKIP_STATUS, Output, Reader, Report
from release import ROOT, MissingCommit, Program, Refusal, Release
from verdict import Difference, judge, read_differences
from workspace import Workspace

sys.path.append(str(ROOT / "tests/suite"))
from jobs import Job, Outcome, run_jobs  # noqa: E402

DIFFERENCES = ROOT / "tests/compare/differences.txt"
DEFAULT_BUILD = ROOT / "build/release"
TIMEOUT_FACTOR = 3  # a program may first have to compile the libraries, or to wait for another one that does
# A job's log has both outputs, but some programs send the cases of another program to stderr. So stdout and the status get files.
WRAPPER = 'trap : INT; "$@" >"$0.out"; echo $? >"$0.status"'


@dataclasses.dataclass
class Run:
    """One program, for all of its cases or for one."""
    program: Program
    case: str
    job: Job
    read: Reader
    files: pathlib.Path  # without a suffix

    def file(self, suffix: str) -> pathlib.Path:
        return self.files.with_name(self.files.name + suffix)

    def report(self, outcome: Outcome) -> Report:
        stdout, stderr = (self.file(suffix).read_text(errors="replace") for suffix in (".out", ".log"))
        status = int(self.file(".status").read_text()) if outcome.verdict == "passed" else 128 + signal.SIGKILL
        report = self.read(Output(status, stdout, stderr))
        if outcome.cause:
            report.problems.insert(0, outcome.cause)
        return report


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser("tools/compare.sh scenarios", description=__doc__)
    parser.add_argument("names", nargs="*", metavar="PROGRAM[:CASE]", help="default: all that --list prints")
    parser.add_argument("--release", metavar="VERSION", help="a version or a commit; default: the last in tests/compat/releases")
    parser.add_argument("--build", type=pathlib.Path, default=DEFAULT_BUILD, metavar="BUILD_DIR", help="default: build/release")
    parser.add_argument("--jobs", type=int, default=2 * len(os.sched_getaffinity(0)), help="programs at a time; default: %(default)s")
    listings = parser.add_mutually_exclusive_group()
    listings.add_argument("--list", action="store_true", help="print the programs that run by default; this needs no build")
    listings.add_argument("--left-out", action="store_true", help="print the release's other tests, each with the reason")

    arguments = parser.parse_intermixed_args()
    if arguments.jobs < 1:
        parser.error("--jobs must be at least 1")
    if arguments.names and (arguments.list or arguments.left_out):
        parser.error("--list and --left-out take no names")
    return arguments


def choose(names: list[str], programs: dict[str, Program]) -> list[tuple[Program, str]]:
    if not names:
        return [(program, "") for program in programs.values() if not program.left_out]

    chosen = []
    for name, _, case in (word.partition(":") for word in dict.fromkeys(names)):
        if name not in programs:
            similar = difflib.get_close_matches(name, programs)
            raise Refusal(f"the release has no program {name}; " + (f"do you mean {' or '.join(similar)}?" if similar else "see --list"))
        chosen.append((programs[name], case))
    return chosen


def plan(program: Program, case: str, number: int, workspace: Workspace, logs: pathlib.Path, slots: int) -> Run:
    name = f"{program.name}-{number}" if case else program.name
    command, read = command_and_reader(program, case, workspace)
    job = Job(name, ["sh", "-c", WRAPPER, logs / name, *command],
              {variable: workspace.translate(value) for variable, value in program.environment.items()},
              workspace.build / "tests", TIMEOUT_FACTOR * program.timeout, slots if program.alone else program.processors)
    return Run(program, case, job, read, logs / name)


def conclude(run: Run, outcome: Outcome, differences: list[Difference], again: list[str]) -> collections.Counter[str]:
    """Prints the verdict. A failure is never repeated here, because a pass at the second try would hide a race."""
    report = run.report(outcome)
    verdict = judge(run.program.name, report, differences, run.case)
    lines = verdict.lines

    if report.problems:
        last_errors = run.file(".log").read_text(errors="replace").strip().splitlines()[-8:]
        lines += [textwrap.indent(line[:400], "    ") for line in last_errors]
    if verdict.counts["failed"]:
        lines += [f"repeat with: {shlex.join([*again, name])}" for name in verdict.to_repeat]
        lines.append(f"its output: {run.file('.out')} and .log")
    else:
        for suffix in ".out", ".log", ".status":
            run.file(suffix).unlink()

    lines.append(f"ended   {run.program.name} after {outcome.seconds:.0f} s, with {outcome.cpu_seconds:.0f} s of CPU time")
    print("\n".join(lines), flush=True)
    return verdict.counts


def compare(arguments: argparse.Namespace, release: Release, programs: dict[str, Program]) -> int:
    differences = read_differences(DIFFERENCES.read_text()).get(release.version, [])
    if unknown := {entry.program for entry in differences} - set(programs):
        raise Refusal(f"differences.txt is stale: release {release.version} has no program {', '.join(sorted(unknown))}")
    chosen = choose(arguments.names, programs)
    again = [os.path.relpath(ROOT / "tools/compare.sh"), "scenarios", "--release", release.name]
    if arguments.build != DEFAULT_BUILD:  # without this option, the command builds first
        again += ["--build", os.path.relpath(arguments.build)]

    # These would lead a scenario to other libraries or programs than the workspace's.
    for variable in "PYTHONPATH", "NODE_PATH", "LD_LIBRARY_PATH", "HILLOCKD", "HILLOCK_BUILD_DIR":
        os.environ.pop(variable, None)

    totals: collections.Counter[str] = collections.Counter()
    workspace = Workspace(release, arguments.build)
    with workspace.in_use():
        # Each run has its own folder, so that repeating a case keeps the evidence of its failure.
        logs = pathlib.Path(tempfile.mkdtemp(prefix="logs-", dir=release.folder))
        try:
            planned = [plan(program, case, number, workspace, logs, arguments.jobs) for number, (program, case) in enumerate(chosen, 1)]
            runs = {run.job.name: run for run in planned}
            for job, outcome in run_jobs([run.job for run in planned], arguments.jobs, logs):
                totals += conclude(runs[job.name], outcome, differences, again)
        finally:
            with contextlib.suppress(OSError):  # it stays if it has logs
                logs.rmdir()

    if not arguments.names:
        for why, count in collections.Counter(program.left_out for program in programs.values() if program.left_out).items():
            print(f"left out: {count} programs, because {why}")
    print(f"scenarios of {release.version}: {totals['passed']} passed, {totals['listed']} differ as listed, {totals['failed']} failed, "
          f"{totals['skipped']} skipped")
    return 1 if totals["failed"] else 0 if totals["passed"] or totals["listed"] else SKIP_STATUS


def main() -> int:
    arguments = parse_arguments()

    # The programs have sessions of their own, so they must be stopped from here.
    for number in signal.SIGTERM, signal.SIGHUP:
        signal.signal(number, signal.default_int_handler)

    try:
        release = Release(arguments.release)
        programs = release.programs()
        if arguments.list:
            print(*(program.name for program, _ in choose([], programs)), sep="\n")
        elif arguments.left_out:
            print(*(f"{program.name}: {program.left_out}" for program in programs.values() if program.left_out), sep="\n")
        else:
            return compare(arguments, release, programs)
        return 0
    except MissingCommit as why:
        print(f"skipped scenarios: {why}", file=sys.stderr)
        return SKIP_STATUS
    except Refusal as why:
        print(f"scenarios: {why}", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        print("run.py: interrupted before all programs had run", file=sys.stderr)
        return 1


if __name__ == "__main__":
    sys.exit(main())
