#!/usr/bin/env python3
"""Runs the same programs on a release and on a build, in turns, and marks what got worse. docs/comparing-benchmark.md explains it.

Without a pattern it runs the fixed choice of cells. A pattern names a workload, a condition or a client, and runs all of its cells.
Join names with / to narrow it, as in steps/go or small/calm/c. Names may have wildcards.

The exit status is 0 if nothing is marked, 1 if something is, and 2 if a cell could not be measured or the run could not start."""

import argparse
import concurrent.futures
import dataclasses
import json
import math
import os
import pathlib
import resource
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
import traceback

sys.dont_write_bytecode = True
import cells  # noqa: E402
import figures  # noqa: E402
import sides  # noqa: E402
from cells import Cell  # noqa: E402

FINE, MARKED, UNKNOWN, NOT_APPLICABLE = "fine", "MARKED", "UNKNOWN", "n/a"
FAILURES = ("unfinished tasks", "unsettled tasks", "crashes")
FIXED_CHOICE_S, TRIAL_S, TRIES = 15 * 60 - 10, 400, 3
CORES = len(os.sched_getaffinity(0))
WAITING_AT_ONCE, COMPUTING_AT_ONCE = min(16 * CORES, 48), max(3, CORES // 2)
START_GAP_S = 1 / CORES  # starting the programs is most of a waiting trial's CPU time


class NotMeasured(Exception):
    pass


class BuildCrashed(Exception):
    """Before the trial had any figures. Another try could hide that."""


@dataclasses.dataclass
class Outcome:
    cell: Cell
    verdict: str = UNKNOWN
    reason: str = ""
    rounds: list[figures.Round] = dataclasses.field(default_factory=list)

    def marked(self) -> list[str]:
        return figures.marked(self.rounds) if self.rounds else []

    def keeps_logs(self) -> bool:
        """Even a single crash or lost task is worth a look."""
        return self.verdict in (MARKED, UNKNOWN) or any(figures.is_worse(name, one) for name in FAILURES for one in self.rounds)

    def remarks(self) -> list[str]:
        """A comparison says less if the release itself fails."""
        remarks = [self.reason] if self.reason else []
        if len(self.rounds) > 1 and self.verdict == FINE:
            remarks.append(f"not confirmed in {len(self.rounds)} rounds: {', '.join(figures.suspected(self.rounds[:1]))}")
        for name in FAILURES:
            if self.rounds and all(one.release[name] for one in self.rounds):
                remarks.append(f"the release has {name}")
        if self.rounds and figures.has_finished_more(self.rounds[0]):
            remarks.append("the build has finished more, so costs are not compared")
        return remarks

    def text(self) -> str:
        lines = [f"{self.verdict:8}{self.cell!s:42}{'; '.join(self.remarks())}".rstrip()]
        for name in self.marked():
            release = ", ".join(figures.show(name, one.release[name]) for one in self.rounds)
            build = ", ".join(figures.show(name, one.build[name]) for one in self.rounds)
            lines.append(f"{'':10}{name}: release {release}; build {build}")
        return "\n".join(lines)


class Comparison:
    """The folder has the two prepared sides, and a folder of logs for each cell."""

    def __init__(self, folder: pathlib.Path, deadline: float) -> None:
        self.folder, self.deadline = folder, deadline
        self.start_lock = threading.Lock()

    def check_time(self) -> None:
        if time.monotonic() > self.deadline:
            raise NotMeasured("the time of the run is over")

    def logs_of(self, cell: Cell) -> pathlib.Path:
        return self.folder / ".".join(cell)

    def run_trial(self, cell: Cell, side: str, folder: pathlib.Path) -> figures.Figures:
        with self.start_lock:
            self.check_time()
            time.sleep(START_GAP_S)

        folder.mkdir(parents=True)
        command = [sys.executable, "-B", sides.HERE / "measure.py", self.folder / side, str(cell), folder]
        end = time.monotonic() + TRIAL_S
        with (folder / "trial.log").open("w") as log:
            with subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True) as process:
                while process.poll() is None and time.monotonic() < min(end, self.deadline):
                    time.sleep(0.1)
                process.terminate()

        if process.returncode != 0:
            self.check_time()
            crashed = folder / "crashed.txt"
            if side == "build" and crashed.exists() and crashed.read_text():
                raise BuildCrashed(f"{crashed.read_text()} of the build crashed")
            raise NotMeasured(f"{side}: {' '.join((folder / 'trial.log').read_text().strip().splitlines()[-1:])[:300]}")

        # The build may avoid a condition by being better, but then the release must have met it.
        result = json.loads((folder / "result.json").read_text())
        if side == "release" and result["unmet premises"]:
            raise NotMeasured(f"the release did not get into the condition, which needs that {' and '.join(result['unmet premises'])}")
        return dict(result["figures"])

    def measure(self, cell: Cell, side: str, number: int) -> figures.Figures:
        """A busy machine can upset a trial, so that gets further tries."""
        for attempt in range(1, TRIES):
            try:
                return self.run_trial(cell, side, self.logs_of(cell) / f"{number}-{side}-{attempt}")
            except NotMeasured:
                self.check_time()
        return self.run_trial(cell, side, self.logs_of(cell) / f"{number}-{side}-{TRIES}")

    def compare(self, cell: Cell, position: int) -> Outcome:
        if obstacle := cell.obstacle():
            return Outcome(cell, NOT_APPLICABLE, obstacle)

        outcome = Outcome(cell)
        try:
            while not figures.is_decided(outcome.rounds):
                number = len(outcome.rounds) + 1
                order = ("release", "build") if (position + number) % 2 else ("build", "release")
                measured = {side: self.measure(cell, side, number) for side in order}
                outcome.rounds.append(figures.Round(**measured, chance=cells.CONDITIONS[cell.condition].chance))
            outcome.verdict = MARKED if outcome.marked() else FINE
        except BuildCrashed as error:
            outcome.verdict, outcome.reason = MARKED, str(error)
        except NotMeasured as error:
            suspects = figures.suspected(outcome.rounds) if outcome.rounds else []
            outcome.reason = f"{error}; suspected: {', '.join(suspects)}" if suspects else str(error)

        if not outcome.keeps_logs():
            shutil.rmtree(self.logs_of(cell))
        return outcome

    def run(self, chosen: list[Cell]) -> list[Outcome]:
        """Prints each cell when it is decided."""
        waiting, computing = map(concurrent.futures.ThreadPoolExecutor, (WAITING_AT_ONCE, COMPUTING_AT_ONCE))
        futures = [(computing if cells.CONDITIONS[cell.condition].computes else waiting).submit(self.compare, cell, position)
                   for position, cell in enumerate(chosen)]
        try:
            for future in concurrent.futures.as_completed(futures):
                print(future.result().text(), flush=True)
        finally:
            self.deadline = 0  # after an interruption, this ends the trials
            waiting.shutdown()
            computing.shutdown()
        return [future.result() for future in futures]


def prepare_sides(arguments: argparse.Namespace, chosen: list[Cell]) -> pathlib.Path:
    """The folder is below build/, because /tmp is often not on a disk."""
    origins = {"release": sides.find(arguments.release), "build": sides.find(arguments.build)}
    clients = {cell.client for cell in chosen}
    http_workers = all(origin.version() >= sides.FIRST_WITH_HTTP_WORKERS for origin in origins.values())
    print(f"release {arguments.release}, build {arguments.build}, {len(chosen)} cells", flush=True)
    if "http" in clients and not http_workers:
        print("One side has no HTTP workers, so `hillock work` is the worker in the cells of HTTP.")

    parent = sides.ROOT / "build/benchmark"
    parent.mkdir(parents=True, exist_ok=True)
    folder = pathlib.Path(tempfile.mkdtemp(prefix=time.strftime("%Y%m%d-%H%M%S-"), dir=parent))
    for side, origin in origins.items():
        sides.prepare(origin, folder / side, clients, http_workers)
    return folder


def write_json(arguments: argparse.Namespace, outcomes: list[Outcome]) -> None:
    rows = [{"cell": str(outcome.cell), "verdict": outcome.verdict.lower(), "marked": outcome.marked(), "remarks": outcome.remarks(),
             "rounds": [{"release": one.release, "build": one.build} for one in outcome.rounds]} for outcome in outcomes]
    arguments.json.write_text(json.dumps({"release": arguments.release, "build": arguments.build, "cells": rows}, indent=1))


def writable_file(name: str) -> pathlib.Path:
    """It is checked before the long run, and an earlier file stays until the run has ended."""
    path = pathlib.Path(name)
    if path.is_dir() or not os.access(path if path.exists() else path.parent, os.W_OK):
        raise argparse.ArgumentTypeError(f"cannot write {name}")
    return path


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser("tools/compare.sh benchmark", description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--release", default=list(sides.releases())[-1], metavar="VERSION|BUILD_DIR", help="default: the newest release")
    parser.add_argument("--build", default=str(sides.ROOT / "build/release"), metavar="VERSION|BUILD_DIR", help="default: build/release")
    parser.add_argument("--list", action="store_true", help="print the cells, and run nothing")
    parser.add_argument("--json", type=writable_file, metavar="FILE", help="write all figures of all rounds to this file")
    parser.add_argument("patterns", nargs="*", metavar="PATTERN")
    return parser.parse_args()


def main() -> int:
    arguments = parse_arguments()
    chosen = cells.choose(arguments.patterns)
    if arguments.list:
        for cell in chosen:
            print(f"{cell!s:42}{cell.obstacle() and 'cannot apply: '}{cell.obstacle()}".rstrip())
        print(f"{len(chosen)} cells")
        return 0

    folder = prepare_sides(arguments, chosen)
    began, cpu_before = time.monotonic(), sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])
    outcomes = Comparison(folder, math.inf if arguments.patterns else began + FIXED_CHOICE_S).run(chosen)
    cpu_s = sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2]) - cpu_before
    if arguments.json:
        write_json(arguments, outcomes)

    verdicts = [outcome.verdict for outcome in outcomes]
    for side in "release", "build":
        shutil.rmtree(folder / side)
    if any(outcome.keeps_logs() for outcome in outcomes):
        print(f"Logs are in {folder}")
    else:
        folder.rmdir()

    print(f"{verdicts.count(MARKED)} marked, {verdicts.count(FINE)} fine, {verdicts.count(UNKNOWN)} unknown, "
          f"{verdicts.count(NOT_APPLICABLE)} cannot apply; {time.monotonic() - began:.0f} s, and {cpu_s:.0f} s of CPU time")
    nothing_was_compared = FINE not in verdicts
    return 1 if MARKED in verdicts else 2 if UNKNOWN in verdicts or nothing_was_compared else 0


if __name__ == "__main__":
    for number in signal.SIGTERM, signal.SIGHUP:
        signal.signal(number, signal.default_int_handler)
    try:
        sys.exit(main())
    except (ValueError, AssertionError, KeyboardInterrupt) as error:  # bad arguments, or a tool that has failed
        print(f"benchmark: {str(error) or 'interrupted'}", file=sys.stderr)
    except Exception:  # Python's own status 1 would mean that something is marked
        traceback.print_exc()
    sys.exit(2)
