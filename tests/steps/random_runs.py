#!/usr/bin/env python3
"""Runs random programs on workers of several languages, while it cancels, retries, sends, deploys and kills. verdict.py judges them.

A seed fixes the programs and the order of the actions, but not the timing. Even seeds kill nothing, so no step may repeat in them.
Every third seed has C workers, and therefore no branches."""

import argparse
import collections
import dataclasses
import functools
import json
import os
import pathlib
import random
import signal
import sys
import time
from collections.abc import Callable

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("build", type=pathlib.Path, help="the build directory with hillockd; it must be the first argument")
parser.add_argument("--seeds", default="1..6", metavar="FIRST..LAST")
parser.add_argument("--actions", type=int, default=600, help="for each seed; default: 600")
parser.add_argument("--kind", action="append", help="only these kinds of workers, as in run.py")
parser.add_argument("--plant", choices=["money", "cancellation", "messages"], help="plant a fault, and pass only if this check finds it")
arguments = parser.parse_args()

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "e2e"))
from broker import WAIT_S, Broker, Process, scratch_directory, started  # noqa: E402
from random_programs import TOPICS, Program, draw_program  # noqa: E402
from rules import Client, Table, code  # noqa: E402
from step_entries import describe  # noqa: E402
from step_requests import DEDUP, OPEN_STATES, SEND, STEPS2, journal, send, unread  # noqa: E402
from verdict import KILL, History, Verdict  # noqa: E402
from wire import SIGNALS, STATE_NAMES, frame  # noqa: E402
from worker_kinds import KINDS  # noqa: E402

SETTINGS = {"heartbeat": "30s", "session_grace": "1s", "segment_size": "1MiB", "cancel_grace": "1h", "queue_max_attempts": 1000}
WORKERS = 3
PAUSE_S = 0.015  # between two actions


def planted(program: Program) -> Program:
    """A refund without its mark can be cancelled. Forward steps that have the mark go on after a cancellation."""
    if arguments.plant == "money":
        return dataclasses.replace(program, text=program.text.replace("undo (", "try (").replace(") throw", ") catch ( ) throw"))
    if arguments.plant == "cancellation":
        return dataclasses.replace(program, text=f"undo ( {program.text.replace(' sleep ', ' run ')} )")
    return program


class Run:
    def __init__(self, seed: int, scratch: pathlib.Path, folder: pathlib.Path) -> None:
        self.draw, self.scratch, self.folder = random.Random(seed), scratch, folder
        self.draw_for_programs = random.Random(f"programs {seed}")  # the other draws depend on the timing
        self.kills, self.has_branches = seed % 2 == 1, seed % 3 != 0
        self.kinds = [name for name in arguments.kind or KINDS if name != "c" or not self.has_branches]
        self.tasks: dict[int, History] = {}
        self.texts = (f"m{number}" for number in range(1, sys.maxsize))
        self.children: dict[int, Table] = {}  # the deliveries that this process holds
        self.broken: list[int] = []  # children that have failed once
        self.effects = folder / "effects"
        self.effects.touch()

        for name in self.kinds:
            KINDS[name].command(scratch)  # builds it
        self.start_broker(0)
        self.logs: list[tuple[str, Process]] = []
        self.workers = [self.start_worker() for _ in range(WORKERS)]

    def start_broker(self, port: int) -> None:
        self.broker = Broker(self.folder / "data", port=port, **SETTINGS)
        os.set_blocking(self.broker.process.stderr.fileno(), False)
        self.client = Client(self.broker.port, features=STEPS2).work("spec.Child", credit=1000)
        self.children.clear()

    def start_worker(self) -> Process:
        name = self.kinds[(len(self.logs) + self.draw.randrange(2)) % len(self.kinds)] if self.logs else self.kinds[-1]
        self.logs.append((name, KINDS[name].start(self.scratch, self.broker.url, self.effects)))
        return self.logs[-1][1]

    def recent_task(self) -> int:
        return self.draw.choice(list(self.tasks)[-12:])

    # ---- what users do

    def submit(self, program: Program | None = None, **head: object) -> Table:
        program = program or planted(draw_program(self.draw_for_programs, self.has_branches))
        run = self.client.offer("spec.Run", payload=json.dumps(program.text).encode(), **head)
        assert code(run) == "OK", f"a submission was refused with {code(run)}"
        self.tasks.setdefault(run["first_task"], History(program))
        return run

    def send_or_start(self) -> None:
        text = next(self.texts)
        run = self.submit(dedup=DEDUP["Unique"], dedup_key=f"customer-{self.draw.randrange(3)}", topic=self.draw.choice(TOPICS),
                          message=json.dumps(text).encode())
        self.tasks[run["first_task"]].confirmed.add(text)

    def send(self, task: int = 0, topic: str = "", text: str = "") -> None:
        task, topic, text = task or self.recent_task(), topic or self.draw.choice(TOPICS), text or next(self.texts)
        answer = code(send(self.client, task, topic, json.dumps(text).encode(), message_key=text))
        assert answer in ("OK", "WRONG_STATE"), f"a message was refused with {answer}"
        if answer == "OK":
            self.tasks[task].confirmed.add(text)
        if answer == "OK" and arguments.plant == "messages" and self.draw.random() < 0.1:
            send(self.client, task, topic, json.dumps(text).encode())  # as if the broker had forgotten the key

    def cancel(self) -> None:
        task = self.recent_task()
        for _ in range(self.draw.choice((1, 1, 2))):
            self.client.ask("TaskCancel", tasks=[task], tree=self.draw.random() < 0.4)

    def cancel_again(self) -> None:
        """Aims at a task that is compensating by a child."""
        if parents := [child["head"]["parent"] for child in self.children.values() if child["payload"].startswith(b'"refund')]:
            self.client.ask("TaskCancel", tasks=[self.draw.choice(parents)], tree=True)

    def retry(self) -> None:
        task = self.draw.choice(list(self.tasks)[-30:])
        if self.client.state(task) in ("Dead", "Cancelled"):
            self.tasks[task].note_journal(journal(self.client, task))  # a later round replaces it
            reply = self.client.ask("TaskRetry", tasks=[task])
            assert code(reply) == "OK" or reply["reason"] == "unique_key_taken", reply["text"]

    # ---- children

    def take_children(self, wait_s: float) -> None:
        while child := self.client.task(wait_s):
            self.children[child["ref"]["task"]] = child
        while signals := self.client.receive(("SIGNALS",), 0):
            for item in signals["items"]:
                if item["signal"] == SIGNALS["Cancel"] and (child := self.children.pop(item["ref"]["task"], None)):
                    self.client.settle("Cancelled", child["ref"])
        self.broker.text += (self.broker.process.stderr.read() or b"").decode(errors="replace")

    def end_child(self) -> None:
        if not self.children:
            return

        number = self.draw.choice(list(self.children))
        child = self.children.pop(number)
        name = json.loads(child["payload"])
        if name.startswith("bad") and number not in self.broken:
            self.broken.append(number)
            self.client.settle("Reject", child["ref"], b"broken")
        elif self.client.settle("Complete", child["ref"], child["payload"]) == ("OK", "Done") and name.startswith("refund"):
            self.tasks[child["head"]["parent"]].refund_children.setdefault(name, set()).add(number)

    def retry_child(self) -> None:
        if self.broken:
            self.client.ask("TaskRetry", tasks=[self.broken[-1]])

    # ---- what happens to processes

    def replace_worker(self, how: signal.Signals) -> None:
        self.workers.append(self.start_worker())
        old = self.workers.pop(0)
        assert old.process.poll() is None, f"a worker has exited by itself:\n{old.output()[-3000:]}"
        if how == signal.SIGKILL:
            old.kill_group()
            self.note_kill()
        else:
            old.process.send_signal(how)

    def cut_off(self, kill: Callable[[], None]) -> None:
        """Other steps are too short for a kill to hit them. Most of these tasks are cancelled before a worker replays them."""
        programs = [draw_program(self.draw_for_programs, self.has_branches, step) for step in ("charge", "ship") * WORKERS]
        tasks = [self.submit(program)["first_task"] for program in programs]
        self.take_children(0.1)
        kill()
        self.client.ask("TaskCancel", tasks=tasks[1:])

    def kill_broker(self, with_worker: bool) -> None:
        """A message is on its way, and its sender repeats it after the restart."""
        task, topic, text = self.recent_task(), self.draw.choice(TOPICS), next(self.texts)
        self.client.socket.sendall(frame("REQUEST", {"verb": SEND, "tasks": [task], "name": topic, "message_key": text,
                                                     "payload": json.dumps(text).encode()}, correlation=1))
        self.broker.kill_group()
        self.client.close()
        if with_worker:
            self.replace_worker(signal.SIGKILL)

        self.start_broker(self.broker.port)
        self.note_kill()
        self.send(task, topic, text)

    def note_kill(self) -> None:
        with self.effects.open("a") as file:
            file.write(f"0 {KILL}\n")

    # ---- the run

    def act_at_random(self) -> None:
        weights: dict[Callable[[], object], float] = {
            self.submit: 14, self.send_or_start: 6, self.send: 30, self.cancel: 8, self.cancel_again: 2, self.retry: 10,
            self.end_child: 20, self.retry_child: 2, functools.partial(self.replace_worker, signal.SIGTERM): 0.8}
        if self.kills:
            kills = {functools.partial(self.replace_worker, signal.SIGKILL): 0.3, functools.partial(self.kill_broker, False): 0.1,
                     functools.partial(self.kill_broker, True): 0.2}
            for kill, weight in kills.items():
                weights |= {kill: weight, functools.partial(self.cut_off, kill): weight}

        first = self.submit(Program(False, "run warm-up"))["first_task"]
        self.client.outcome(first)
        for action in self.draw.choices(list(weights), list(weights.values()), k=arguments.actions):
            action()
            self.take_children(PAUSE_S)

    def finish_tasks(self) -> None:
        """Gives each suspended task what it may wait for, until all have ended or none has for a long time."""
        waiting, deadline = list(self.tasks), time.monotonic() + 2 * WAIT_S
        while waiting and time.monotonic() < deadline:
            self.take_children(0.2)
            while self.children:
                self.end_child()

            for task, row in [(task, self.client.show(task)) for task in waiting]:
                state = STATE_NAMES[row["state"]]
                if state not in OPEN_STATES:
                    waiting.remove(task)
                    deadline = time.monotonic() + 2 * WAIT_S
                elif state == "Scheduled" and " sleep " in self.tasks[task].program.text:
                    self.client.ask("TaskCancel", tasks=[task])
                elif state == "Scheduled" and len(self.tasks[task].confirmed) < 500:
                    self.feed(task)

    def feed(self, task: int) -> None:
        entries = journal(self.client, task)
        for topic in set(TOPICS) - {entries[number].name for number in unread(entries)}:
            self.send(task, topic)

    def judge(self) -> tuple[list[str], collections.Counter[str]]:
        """A report for each task with faults, and what has happened how often."""
        for line in self.effects.read_text().splitlines():
            task, effect = line.split(" ", 1)
            for history in self.tasks.values() if effect == KILL else [self.tasks[int(task)]]:
                history.effects.append(effect)

        reports: list[str] = []
        counts: collections.Counter[str] = collections.Counter()
        for task, history in self.tasks.items():
            row, entries = self.client.show(task), journal(self.client, task)
            history.state = STATE_NAMES[row["state"]]
            history.reason = row["error_reason"] or ""
            history.note_journal(entries)
            history.shown_unread = len(self.broker.ask("task", "show", task).get("unread_messages", ()))
            verdict = Verdict(history)
            counts += verdict.counts
            if verdict.faults:
                lines = [*verdict.faults, f"program: {history.program.text}", f"effects: {' '.join(history.effects)}",
                         f"{history.state}: {row['reason'] or ''}", "journal:", *describe(entries)]
                reports.append(f"task {task}" + "".join(f"\n    {line}" for line in lines))
        return reports, counts


def run_seed(seed: int, scratch: pathlib.Path) -> bool:
    folder = scratch / f"seed-{seed}"
    folder.mkdir()
    run = Run(seed, scratch, folder)
    run.act_at_random()
    run.finish_tasks()
    reports, counts = run.judge()

    if arguments.plant:
        found = sum(f"\n    {arguments.plant}: " in report for report in reports)
        print(f"{'ok     ' if found else 'FAILED '} seed {seed}: the planted fault was found in {found} tasks")
        return found > 0

    for report in reports[:5]:
        print(f"FAILED  seed {seed}: {report}\n")
    for name, worker in run.logs if reports else ():
        print(f"The end of the output of a worker of the kind {name}:\n{worker.output()[-600:]}")
    if missing := [name for name in ("shipments", "refunds", "cancelled forward steps", "received", "unread") if not counts[name]]:
        print(f"FAILED  seed {seed}: it proves too little, because these have not occurred: {', '.join(missing)}")

    summary = ", ".join(f"{name} {count}" for name, count in sorted(counts.items()))
    print(f"seed {seed}, {len(run.tasks)} tasks, {len(reports)} with faults: {summary}", flush=True)
    return not reports and not missing


def main() -> None:
    if unknown := set(arguments.kind or ()) - set(KINDS):
        parser.error(f"there is no kind {', '.join(sorted(unknown))}; the kinds are {', '.join(KINDS)}")
    first, _, last = arguments.seeds.partition("..")
    if not (first + last).isdigit() or not (seeds := range(int(first), int(last or first) + 1)):
        parser.error("--seeds needs a number or a range, such as 1..6")

    verdicts = []
    with scratch_directory() as scratch:
        for seed in seeds:
            try:
                verdicts.append(run_seed(seed, pathlib.Path(scratch)))
            finally:
                while started:
                    started.pop().kill_group()
    sys.exit(0 if all(verdicts) else 1)


main()
