"""Runs test programs side by side. Each has a log file, a time limit, and an outcome that includes everything it skipped."""

import contextlib
import dataclasses
import os
import pathlib
import re
import signal
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence

from tree import ROOT, whole_checkout

SKIPPED = 77  # the exit status of a program that cannot run on this machine
CLEANUP_SECONDS = 20
# The line for one skipped case of a program: from broker.main() or a script, and from cmocka.
SKIP_LINE = re.compile(r"(?m)^(?:skipped:? +|\[  SKIPPED \] (?!.*test\(s\)))(.+)$")


@dataclasses.dataclass
class Job:
    name: str
    command: Sequence[object]
    environment: dict[str, str] = dataclasses.field(default_factory=dict)
    folder: pathlib.Path = ROOT
    timeout: float = 300
    slots: int = 1  # a job that wants more slots than there are runs alone
    test: str = ""  # the test of which this job is a variant; by default its own name
    cases: Sequence[str] = ()  # the last words of the command, if it runs only some cases
    subjects: frozenset[str] = frozenset()  # those that its test does not have
    programs: list[pathlib.Path] = dataclasses.field(default_factory=list)  # what must be built for it
    inputs: Callable[[], Sequence[pathlib.Path]] = whole_checkout  # the other files and folders that it can read

    def __post_init__(self) -> None:
        self.test = self.test or self.name


@dataclasses.dataclass
class Outcome:
    verdict: str  # passed, failed or skipped
    seconds: float
    skips: list[str]
    cause: str = ""
    cpu_seconds: float = 0  # of the program, and of the children that it has waited for


class Running:
    def __init__(self, job: Job, log: pathlib.Path) -> None:
        self.job, self.log, self.start = job, log, time.monotonic()
        with log.open("w") as file:
            # With env in front, a missing program fails its own job instead of the runner.
            self.process = subprocess.Popen(["env", *map(str, job.command)], cwd=job.folder, env=os.environ | job.environment,
                                            stdin=subprocess.DEVNULL, stdout=file, stderr=file, start_new_session=True)

    def stop(self) -> None:
        """SIGINT comes first, so that the program can stop the brokers that it has started."""
        for number in signal.SIGINT, signal.SIGKILL:
            with contextlib.suppress(ProcessLookupError, subprocess.TimeoutExpired):
                os.killpg(self.process.pid, number)
                self.process.wait(CLEANUP_SECONDS)

    def outcome(self) -> Outcome | None:
        """None while the job runs."""
        ended, wait_status, usage = os.wait4(self.process.pid, os.WNOHANG)
        seconds = time.monotonic() - self.start
        if not ended and seconds < self.job.timeout:
            return None
        if not ended:
            self.stop()
            return Outcome("failed", seconds, [], f"no end after {self.job.timeout:.0f} s")

        status = self.process.returncode = os.waitstatus_to_exitcode(wait_status)
        text = self.log.read_text(errors="replace")
        skips = list(dict.fromkeys(SKIP_LINE.findall(text)))  # cmocka lists each one twice
        outcome = Outcome("passed", seconds, skips, cpu_seconds=usage.ru_utime + usage.ru_stime)

        if status == SKIPPED:
            outcome.verdict = "skipped"
            outcome.skips = skips or text.strip().splitlines()[-1:] or ["it gave no reason"]
        elif status != 0:
            outcome.verdict = "failed"
            outcome.cause = f"exit status {status}"
        return outcome


def run_jobs(jobs: Sequence[Job], slots: int, logs: pathlib.Path) -> Iterator[tuple[Job, Outcome]]:
    """Starts the jobs in their order, and yields each one when it ends.

    Those that run alone come last. Each waits for all before it, so one in the middle would leave the processors idle."""
    waiting = sorted(jobs, key=lambda job: job.slots > slots)
    running: list[Running] = []
    try:
        while waiting or running:
            while waiting and (not running or sum(one.job.slots for one in running) + waiting[0].slots <= slots):
                job = waiting.pop(0)
                running.append(Running(job, logs / f"{job.name}.log"))

            time.sleep(0.02)
            for one in running[:]:
                if outcome := one.outcome():
                    running.remove(one)
                    yield one.job, outcome
    finally:
        for one in running:
            one.stop()
