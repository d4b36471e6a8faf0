"""One cell of the worker table: the workers and jobs of one column in one row, and the steps that situations are made of."""

import dataclasses
import os
import pathlib
import re
import signal
import time
from typing import Any

from broker import WAIT_S, Process, equal
from columns import Ability, Column
from package import hillock
from row import ProxyProcess, Row, wait_for

STATES = {number: name.lower() for name, number in hillock._net._wire.ENUMS["TaskState"].items()}
FINAL = ("done", "failed", "dead", "cancelled", "expired", "lost")
SANITIZER_REPORT = re.compile(r"Sanitizer|runtime error:")
START_S = 120  # about a hundred workers start at once, some with child processes, and Celery needs dozens of round trips


@dataclasses.dataclass
class Outcome:
    state: str
    runs: tuple[str, ...]  # how each run in the journal ended: "finished", "stopped", or "running"
    acquired: int  # deliveries, as the broker counts them
    failed: tuple[str, ...] = ()  # the class of each failed attempt


def is_alive(pid: str) -> bool:
    try:
        return pathlib.Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()[0] != "Z"
    except OSError:
        return False


class Job:
    """A task and its journal. Its first attempt runs until `finish`, and later attempts finish at once."""

    def __init__(self, row: Row, folder: pathlib.Path, type: str, payload: str, **options: Any) -> None:
        self.row, self.folder = row, folder
        folder.mkdir()
        for name in ("journal", "finish.2", "finish.3", "finish.4", "finish.5"):
            (folder / name).touch()
        self.task = row.client.submit(type, payload, **options)

    def finish(self) -> None:
        (self.folder / "finish.1").touch()

    def show(self) -> Any:
        return self.row.ask("task show", tasks=[self.task])["tasks"][0]

    def state(self) -> str:
        return str(STATES[self.show()["state"]])

    def runs(self) -> tuple[str, ...]:
        journal = self.folder / "journal"
        starts = [(attempt, is_alive(pid)) for attempt, pid in re.findall(r"start (\d+) (\d+)\n", journal.read_text())]
        lines = journal.read_text().splitlines()  # read again: a process may have written its last line and ended meanwhile
        return tuple("finished" if f"finish {attempt}" in lines else "running" if alive and f"stop {attempt}" not in lines else "stopped"
                     for attempt, alive in starts)

    def outcome(self) -> Outcome:
        shown = self.show()
        failed = tuple(hillock.errors.error_of(attempt["code"], "").name for attempt in shown["attempts"])
        equal(shown["failed"], len(failed), "the count of failed attempts")
        return Outcome(STATES[shown["state"]], self.runs(), shown["acquired"], failed)


class Cell:
    def __init__(self, row: Row, column: Column) -> None:
        self.row, self.column, self.url = row, column, row.brokers.urls()
        self.folder = row.folder / column.name
        self.folder.mkdir()
        self.workers: list[Process] = []
        self.jobs: list[Job] = []
        self.spare: Job | None = None
        self.variables: dict[str, str] = {}  # for the next worker

    # ---- steps

    def use_proxy(self, round_trip_s: float = 0) -> ProxyProcess:
        proxy = ProxyProcess(self.url, round_trip_s)
        self.url = proxy.url
        return proxy

    def write_token(self, worker: int, verb: str = "token add") -> int:
        """Replaces the token file of the worker with this number. Returns the token's id."""
        token = self.row.ask(verb, "ops" if verb == "token add" else "", spec={})["specs"][0]
        (self.folder / "token.new").write_text(token["secret"])
        (self.folder / "token.new").rename(self.folder / f"token.{worker}")
        return int(token["token"])

    def start_worker(self) -> Process:
        token, log = (self.folder / f"{name}.{len(self.workers)}" for name in ("token", "log"))
        if not token.exists():
            self.write_token(len(self.workers))
        command = [*self.column.command, *(self.column.flags(self.variables) if self.column.flags else ()), self.column.queue]
        self.workers.append(Process(["sh", "-c", 'exec "$@" >"$0" 2>&1', log, *command],
                                    env={**os.environ, **self.variables, "HILLOCK_URL": self.url, "HILLOCK_TOKEN_FILE": str(token)}))
        return self.workers[-1]

    def submit(self, name: str, mode: str = "silent", suffix: str = "", **options: Any) -> Job:
        folder, type = self.folder / f"job.{name}", self.column.queue + suffix
        queue = self.variables.get("TABLE_SHARED_QUEUE", type) if suffix in self.column.handlers else type
        payload = self.column.message(type, queue, f"{mode} {folder}") if self.column.message else f"{mode} {folder}"
        return Job(self.row, folder, type, payload, queue=queue, **options)

    def submit_quick(self, name: str, mode: str = "silent", suffix: str = "", **options: Any) -> Job:
        """A job that finishes as soon as it starts."""
        job = self.submit(name, mode, suffix, **options)
        job.finish()
        return job

    def submit_jobs(self, mode: str = "silent", **options: Any) -> None:
        """If a running worker got them a second apart, it would start a batch with the first alone, and never get to the second."""
        must_arrive_together = self.column.batches and self.workers
        if must_arrive_together:
            self.row.ask("queue create", self.column.queue)
            self.row.ask("queue pause", self.column.queue)

        self.jobs = [self.submit(str(number), mode, suffix, **options) for number, suffix in enumerate(self.column.jobs)]

        if must_arrive_together:
            self.row.ask("queue resume", self.column.queue)

    def jobs_have_started(self) -> bool:
        """According to their journals, and to the broker."""
        return all(job.runs() and job.state() in ("started", *FINAL) for job in self.jobs)

    def start_jobs(self, mode: str = "silent", **options: Any) -> None:
        """Starts a worker, and returns when it runs all the jobs of its column."""
        self.submit_jobs(mode, **options)
        self.start_worker()
        self.wait(self.jobs_have_started, "the jobs have started", START_S)

    def wait(self, condition: Any, what: str, wait_s: float = WAIT_S) -> None:
        """Gives up early if the newest worker has failed."""
        def holds() -> bool:
            status = self.workers[-1].process.poll()
            if condition():
                return True
            if status:
                raise AssertionError(f"the worker ended with status {status} before {what}")
            return False
        wait_for(holds, what, wait_s)

    def wait_for_prefetch(self, job: Job) -> None:
        if Ability.PREFETCH not in self.column.lacks:
            self.wait(lambda: job.state() == "leased", "the task is prefetched")

    def submitted(self) -> int:
        queues = self.row.ask("queue list")["queues"]
        return sum(queue["submitted_total"] for queue in queues if queue["name"] == f"{self.column.queue}.submitted")

    def connections(self) -> set[str]:
        """The addresses of the worker's clients that take or hold tasks. A drain also lists Celery's other connections."""
        return {row["address"] for row in self.sessions() if not row["away"] and (row["entries"] or row["leased"])}

    def sessions(self) -> list[dict[str, Any]]:
        """The name of a Celery worker has the form NODE@HOST, and that of an HTTP worker PID@QUEUE."""
        return [row for row in self.row.ask("worker list")["workers"] if row["name"].rpartition("@")[2] == self.column.queue]

    def tell_worker(self, verb: str) -> None:
        [name] = {row["name"] for row in self.sessions()}
        self.row.ask(verb, name)

    def is_stuck(self) -> bool:
        return any(row["stuck"] for row in self.sessions())

    def wait_for_connections(self, other_than: set[str] = set()) -> None:
        if not self.column.has_session:  # any request will do, and the list does not show which connection a gateway has
            return
        self.wait(lambda: len(self.connections() - other_than) == self.column.clients, "every client of the worker is connected")

    def outlast_grace(self) -> None:
        """Lets the jobs run for longer than the grace period. They must then still be in their first run."""
        time.sleep(self.row.grace_s + 0.5)
        for job in self.jobs:
            equal(job.outcome(), Outcome("started", ("running",), 1), "after the grace period")
        if self.column.submits:
            self.wait(lambda: self.submitted() == self.column.submits, "the tasks that the job submits have arrived")

    def submit_spare(self) -> None:
        """One more task, which the worker must not start."""
        self.spare = self.submit_quick("spare")

    def finish_jobs(self) -> None:
        for job in self.jobs:
            job.finish()

    def wait_for_exit(self, worker: Process, wait_s: float = WAIT_S) -> int:
        wait_for(lambda: worker.process.poll() is not None, "the worker exits", wait_s)
        return worker.process.returncode

    # ---- the verdict

    def check(self, expected: Outcome | None) -> None:
        if expected and not self.column.has_session:
            expected = dataclasses.replace(expected, failed=tuple("TIMEOUT" if name == "INTERNAL" else name for name in expected.failed))

        for job in self.jobs:
            self.wait(lambda: job.state() in FINAL, "the task is final")
            self.wait(lambda: "running" not in job.runs(), "every run of the job has ended")
        self.workers[-1].process.send_signal(signal.SIGTERM)
        equal(self.wait_for_exit(self.workers[-1]), 0, "the worker's exit status")
        for job in self.jobs:
            if not expected:
                break
            equal(job.outcome(), expected, "the outcome")
            if expected.state == "done" and self.column.stores_result:
                equal(self.row.client.result(job.task, 30), b"%d" % expected.acquired, "the attempt whose result was accepted")
        if self.spare:
            equal(self.spare.outcome(), Outcome("ready", (), 0), "a task that was submitted afterwards")
        for log in self.folder.glob("log.*"):
            if SANITIZER_REPORT.search(log.read_text(errors="replace")):
                raise AssertionError(f"{log.name} has a sanitizer report")

    def evidence(self) -> str:
        files = [*sorted(self.folder.glob("job.*/journal")), *sorted(self.folder.glob("log.*"))]
        return "".join(f"--- {path.relative_to(self.folder)}\n{path.read_text(errors='replace')[:20000]}" for path in files)
