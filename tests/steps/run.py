#!/usr/bin/env python3
"""Runs the cases of cases.txt against a real broker, with one kind of worker at a time. The cases run side by side."""

import argparse
import json
import pathlib
import signal
import subprocess
import sys
import time
from collections.abc import Iterator

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("build", type=pathlib.Path, help="the build directory with hillockd; it must be the first argument")
parser.add_argument("text", nargs="?", default="", metavar="CASE-TEXT", help="only the cases whose text contains this")
parser.add_argument("--kind", action="append", help="python, python-threads, python-worker, node, go or c; default: all")
parser.add_argument("--c-worker", type=pathlib.Path, help="the program of the kind c; default: BUILD/tests/steps_c_worker")
arguments = parser.parse_intermixed_args()

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "e2e"))
from broker import WAIT_S, Broker, Process, scratch_directory, started  # noqa: E402
from case_file import Case, deploy, ran, read_cases, warned  # noqa: E402
from rules import Client, Table, code, same  # noqa: E402
from step_entries import NO_DEADLINE, describe, step_entry  # noqa: E402
from step_requests import OPEN_STATES, STEPS, STEPS2, ask_with_payload, begin, journal, record, send, unread  # noqa: E402
from wire import CODES, SIGNALS, STATE_NAMES  # noqa: E402
from worker_kinds import KINDS, Kind, read_effects  # noqa: E402

FAR_MS = 600_000  # a task that is due later than this has nothing to do
REST_S = 4 * WAIT_S  # all cases share one worker, so on a busy machine each waits for the CPU time of all others


def encoded(text: str) -> bytes:
    return json.dumps(text).encode()


class Children:
    """The worker of spec.Child. It holds each child until an action ends it."""

    def __init__(self, port: int) -> None:
        self.client = Client(port, features=STEPS2).work("spec.Child", credit=1000)
        self.held: dict[int, Table] = {}  # the lease of each child
        self.named: dict[tuple[int, str], int] = {}  # by parent and input
        self.submitted: dict[int, int] = {}  # the parent of each child, except for reruns
        self.reruns: set[int] = set()

    def serve(self, wait_s: float) -> None:
        while task := self.client.task(wait_s):
            child, parent, name = task["ref"]["task"], task["head"]["parent"], json.loads(task["payload"])
            self.held[child] = task["ref"]
            if child not in self.reruns:
                self.named[parent, name], self.submitted[child] = child, parent
            if name in ("ok", "bad"):
                self.end(child, "Complete" if name == "ok" else "Reject", name)

        while signals := self.client.receive(("SIGNALS",), 0):
            for item in signals["items"]:
                if item["signal"] == SIGNALS["Cancel"] and (ref := self.held.pop(item["ref"]["task"], None)):
                    self.client.settle("Cancelled", ref)

    def end(self, child: int, verb: str, name: str) -> None:
        assert child in self.held, f"the child {name} is {self.client.state(child)}"
        same(self.client.settle(verb, self.held.pop(child), encoded(name) if verb == "Complete" else b"broken")[0], "OK")

    def find(self, parent: int, name: str) -> int:
        self.client.sync()  # a cancellation of the child may be on its way
        self.serve(0)
        assert (parent, name) in self.named, f"there is no child {name}"
        return self.named[parent, name]

    def is_at_rest(self, child: int) -> bool:
        return child in self.held or self.client.state(child) not in OPEN_STATES


class Play:
    """One case as one task."""

    def __init__(self, case: Case, client: Client, children: Children, effects_file: pathlib.Path) -> None:
        self.case, self.client, self.children = case, client, children
        self.effects_file = effects_file
        self.task = client.put("spec.Run", payload=encoded(case.program))
        self.stage = "the first delivery"
        self.sent_topics: set[str] = set()
        self.problems: list[str] = []

    def write_journal(self, old_worker: Client, ref: Table) -> None:
        for words in self.case.journal:
            if words == ["cancel"]:
                self.act("cancel")
                continue

            kind, name, state = words
            value = name.encode() if kind == "Receive" else {"Done": b"null", "Failed": b"it has failed"}.get(state, b"")
            failure = {"Failed": CODES["PERMANENT"], "Cancelled": CODES["CANCELLED"]}.get(state, 0)
            is_open_wait = state == "Scheduled" and kind != "Run"
            has_run = state != "Scheduled" and kind == "Run"
            entry = step_entry(kind, name, value, state, NO_DEADLINE if is_open_wait else 0, attempt=has_run, code=failure)
            same(code(record(old_worker, ref, entry)), "OK")

    def act(self, action: str, name: str = "", text: str = "") -> None:
        if action in ("send", "refused-send"):
            same(code(send(self.client, self.task, name, encoded(text))), "OK" if action == "send" else "WRONG_STATE")
            self.sent_topics.add(name)
        elif action in ("cancel", "cancel-tree"):
            self.client.do("TaskCancel", tasks=[self.task], tree=action == "cancel-tree")
        elif action == "retry" and ["rollback"] in self.case.then and self.client.state(self.task) in (*OPEN_STATES, "Done"):
            self.client.ask("TaskRetry", tasks=[self.task])  # its own timer may have woken it already, and it may have finished
        elif action in ("retry", "reset"):
            self.client.do("TaskRetry", tasks=[self.task], from_step=name or None)
        elif action == "force":
            self.client.do("TaskRetry", tasks=[self.task], force=True)
        elif action in ("finish", "break"):
            self.children.end(self.children.find(self.task, name), "Complete" if action == "finish" else "Reject", name)
        elif action == "pass":
            self.client.do("TaskRetry", tasks=[self.task], pass_step=name)
        elif action in ("deploy", "rollback"):
            deploy(self.effects_file, self.task)
        elif action == "revive":
            self.client.do("TaskRetry", tasks=[self.children.find(self.task, name)])
        elif action == "correct":
            reply = ask_with_payload(self.client, "TaskRerun", tasks=[self.children.find(self.task, name)], has_payload=True,
                                     payload=encoded(text))
            row = reply["tasks"][0] if reply["tasks"] else reply
            assert code(row) == "OK", row.get("reason") or reply["text"]
            self.children.named[self.task, text] = row["replaced_by"]
            self.children.reruns.add(row["replaced_by"])
        else:
            raise AssertionError(f"there is no action {action}")

    def idle_after(self) -> int | None:
        """The number of the task's deliveries, if it has ended or has nothing to do."""
        row = self.client.show(self.task)
        state = STATE_NAMES[row["state"]]
        is_due_soon = 0 < row["ready_ms"] < time.time() * 1000 + FAR_MS
        is_waiting = state == "Scheduled" and (not is_due_soon or self.only_looks_again() or self.is_handed_back())
        is_idle = state not in OPEN_STATES or is_waiting
        return row["acquired"] if is_idle else None

    def is_handed_back(self) -> bool:
        """Only a case with a rollback waits for newer code. In any other, a slow branch gets more time in the next delivery."""
        if ["rollback"] not in self.case.then:
            return False
        return any(b"waits for newer code" in bytes(spec["bytes"]) for spec in self.client.do("TaskWhy", tasks=[self.task])["specs"] or [])

    def only_looks_again(self) -> bool:
        """Python cannot tell what a branch behind a semaphore waits for, so it keeps delivering the task although no step is due."""
        if "pair" not in self.case.program.split():
            return False

        latest = {entry.name: entry for entry in journal(self.client, self.task) if entry.kind != "Message"}
        deadlines = {entry.ref for entry in latest.values() if entry.state == "Scheduled"}
        return deadlines == {NO_DEADLINE} and all(latest[name].state != "Scheduled" for name in self.sent_topics if name in latest)

    def is_at_rest(self) -> bool:
        """An action wakes the task before the broker confirms it. But a child that is still on its way here may end by itself."""
        if (deliveries := self.idle_after()) is None:
            return False

        children = {entry.ref for entry in journal(self.client, self.task) if entry.kind == "Child" and entry.state == "Done"}
        children |= {child for (parent, _), child in self.children.named.items() if parent == self.task}
        return all(map(self.children.is_at_rest, children)) and self.idle_after() == deliveries

    def come_to_rest(self) -> Iterator[None]:
        deadline = time.monotonic() + REST_S
        while not self.is_at_rest():
            assert time.monotonic() < deadline, f"the task has not come to rest in {REST_S} s"
            yield

    def play(self) -> Iterator[None]:
        """Yields whenever it has to wait."""
        try:
            yield from self.come_to_rest()
            for words in self.case.then:
                self.stage = f"then {' '.join(words)}"
                self.act(*words)
                yield from self.come_to_rest()
        except AssertionError as error:
            self.problems.append(f"{self.stage}: {error}")

    def judge(self, effects: list[str], log: str) -> None:
        row = self.client.show(self.task)
        end = self.client.state(self.task).lower()
        result = self.client.outcome(self.task)[2] if end == "done" else b""
        got = {"ran": ran(effects),
               "end": end,
               "reason": f"{row['error_reason']} {row['error_subject']}",
               "warned": warned(log, self.task),
               "result": json.loads(result) if result.startswith(b'"') else result,
               "unread": str(len(unread(journal(self.client, self.task)))),
               "children": str(list(self.children.submitted.values()).count(self.task))}
        self.problems += [f"{key}: expected {want!r}, got {got[key]!r}" for key, want in self.case.expected.items() if got[key] != want]

    def report(self, effects: list[str]) -> str:
        row = self.client.show(self.task)
        lines = [*self.problems, f"program: {self.case.program}", f"effects in order: {' '.join(effects)}",
                 f"task {self.task}: {STATE_NAMES[row['state']]} after {row['acquired']} deliveries. {row['reason'] or ''}",
                 *(f"failed attempt {attempt['attempt']}: {attempt['text']}" for attempt in row["attempts"] or []),
                 "journal:", *describe(journal(self.client, self.task))]
        return "".join(f"\n    {line}" for line in lines)


def submit(cases: list[Case], port: int, children: Children, effects_file: pathlib.Path) -> list[Play]:
    """A session with the features of version 0.4.0 writes the journals, before any other task is there for it to take."""
    client = Client(port, features=STEPS2)
    plays = [Play(case, client, children, effects_file) for case in cases if case.journal]
    with Client(port, features=STEPS).work("spec.Run") as old_worker:
        refs = {ref["task"]: ref for ref in (begin(old_worker) for _ in plays)}
        same(code(old_worker.entries()), "OK")  # it takes no more tasks
        for play in plays:
            play.write_journal(old_worker, refs[play.task])
            same(old_worker.settle("Release", refs[play.task])[0], "OK")  # no suspension, so a step may have been cut off

    plays += [Play(case, client, children, effects_file) for case in cases if not case.journal]
    for play in plays:
        for words in play.case.before:
            play.act(*words)
    return plays


def stop(worker: Process) -> str:
    """What was wrong with the worker's end, or ""."""
    if worker.process.poll() is not None:
        return f"the worker has exited by itself, with status {worker.process.returncode}"

    worker.process.terminate()
    try:
        status = worker.process.wait(WAIT_S)
    except subprocess.TimeoutExpired:
        return "the worker does not stop at SIGTERM"
    return "" if status in (0, -signal.SIGTERM, 128 + signal.SIGTERM) else f"the worker has stopped with status {status}"


def run_kind(name: str, cases: list[Case], scratch: pathlib.Path) -> bool:
    possible = [case for case in cases if KINDS[name].can_run(case.program)]
    effects_file = scratch / f"{name}.effects"
    effects_file.touch()

    KINDS[name].command(scratch)  # build before connecting, because the clients answer no heartbeats meanwhile
    broker = Broker(scratch / f"{name}.data", heartbeat="30s", session_grace="30s", segment_size="16MiB")
    children = Children(broker.port)
    plays = submit(possible, broker.port, children, effects_file)
    worker = KINDS[name].start(scratch, broker.url, effects_file)

    waiting = [play.play() for play in plays]
    while waiting and worker.process.poll() is None:
        children.serve(0.05)
        waiting = [steps for steps in waiting if next(steps, "ended") is None]

    effects = read_effects(effects_file)
    log = worker.output()
    for play in plays if not waiting else []:
        try:
            play.judge(effects[play.task], log)
            report = play.report(effects[play.task]) if play.problems else ""
        except AssertionError as error:  # the broker refuses to show the task, which must not hide the other cases
            play.problems.append(str(error))
            report = f": {error}"
        if report:
            print(f"FAILED  {name}: {play.case.text}{report}\n")

    failed = len(plays) if waiting else sum(bool(play.problems) for play in plays)
    if problem := stop(worker):
        print(f"FAILED  {name}: {problem}")
    if failed or problem:
        print(f"The end of the worker's output:\n{worker.output()[-4000:]}")
    print(f"{name}: {len(plays) - failed} passed, {failed} failed, {len(cases) - len(plays)} impossible", flush=True)
    return not failed and not problem


def main() -> None:
    if unknown := set(arguments.kind or ()) - set(KINDS):
        parser.error(f"there is no kind {', '.join(sorted(unknown))}; the kinds are {', '.join(KINDS)}")
    if not (cases := [case for case in read_cases() if arguments.text in case.text]):
        parser.error(f"no case contains {arguments.text!r}")
    if arguments.c_worker:
        KINDS["c"] = Kind(lambda _: [arguments.c_worker.resolve()], KINDS["c"].impossible)

    verdicts = []
    with scratch_directory() as scratch:
        for name in arguments.kind or KINDS:
            try:
                verdicts.append(run_kind(name, cases, pathlib.Path(scratch)))
            finally:
                while started:
                    started.pop().kill_group()
    sys.exit(0 if all(verdicts) else 1)


main()
