#!/usr/bin/env python3
"""A seeded ledger of transfers with durable steps, in Python, TypeScript and Go.

Beside cancellations and failures of the bank, each seed has a faulty release and one with a renamed step, both rolled back, deadlines
around steps, and repairs without --force. Odd seeds also kill workers and the broker. No transfer may be both refunded and credited, or
be paid twice, and each unfinished one must be a dead letter that says what to do.

At the same time, on a broker of its own, a function that states its version and its uncancellable steps meets rolling deploys, rollbacks
and restarts. It may pay nothing twice, and only in strict mode become a dead letter, which --pass must then finish.

A seed fixes the orders, but not the timing. So a seed that fails keeps all its faults and the logs in a file, which its last line names."""

import argparse
import concurrent.futures
import pathlib
import random
import signal
import sys
import tempfile
import time
import traceback
from collections.abc import Callable, Sequence

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("build", type=pathlib.Path, help="the build directory with hillockd; it must be the first argument")
parser.add_argument("--seeds", default="1", metavar="FIRST..LAST")
parser.add_argument("--actions", type=int, default=40, help="for each release of a seed; default: 40")
parser.add_argument("--language", action="append", choices=["python", "typescript", "go"], help="default: all")
choice = parser.add_mutually_exclusive_group()
choice.add_argument("--part", choices=["transfers", "deploys"], help="default: both")
choice.add_argument("--released", nargs="?", const="0.5.0", choices=["0.5.0", "0.6.0"],
                    help="run the transfers on 0.5.0 (the default) or the deploys on 0.6.0, and pass only if each of its faults is found")
arguments = parser.parse_args()

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "e2e"))
import audit  # noqa: E402
import deploys  # noqa: E402
import stories  # noqa: E402
import workers  # noqa: E402
from broker import WAIT_S, scratch_directory, started  # noqa: E402
from office import Office  # noqa: E402
from orders import Order, draw_mishaps, draw_shape  # noqa: E402
from step_entries import describe  # noqa: E402
from step_requests import OPEN_STATES  # noqa: E402

LANGUAGES = arguments.language or list(workers.LANGUAGES)
PART = {"0.5.0": "transfers", "0.6.0": "deploys"}.get(arguments.released, arguments.part)
PAUSE_S = 0.03  # between two actions
POLL_S = 0.2  # between two looks at the conditions of the stories
REPORTS_SHOWN = 5
MUST_OCCUR = ("credited", "refunded", "cancellations", "retry", "redriven", "skipped by a redrive", "refused as compensated",
              "refused as repeats_step", "refused as repeats_child")


class Run:
    def __init__(self, seed: int, folder: pathlib.Path, commands: workers.Commands) -> None:
        self.draw = random.Random(seed)
        self.draw_for_orders = random.Random(f"orders {seed}")  # the other draws depend on the timing
        self.draw_for_plan = random.Random(f"plan {seed}")
        self.office = Office(folder, commands, has_crashes=seed % 2 == 1)
        self.drawn: list[Order] = []
        self.beyond_repair: set[object] = set()

    # ---- random actions

    def submit(self) -> None:
        shape = draw_shape(self.draw_for_orders)
        language = self.draw_for_orders.choice(LANGUAGES)
        self.drawn.append(self.office.transfer(language, shape, draw_mishaps(self.draw_for_orders, shape)))

    def answer(self) -> None:
        waiting = [order for order in self.drawn if not order.is_answered]
        self.draw.shuffle(waiting)
        order = next((order for order in waiting if not self.office.has_ended(order.task)), None)
        if not order:
            return

        # Without strict mode, a faulty release would refund an "express" order that an earlier release has credited.
        may_meet_the_bug = order.arguments["strict"] or self.office.fleet.release == "faulty"
        approvals = ["yes", "yes", "no"] + ["express"] * 3 * may_meet_the_bug
        self.office.answer(order, self.draw.choice(approvals) if order.arguments["marked"] else "yes")

    def cancel(self) -> None:
        self.office.cancel(self.draw.choice(self.drawn[-15:]), tree=self.draw.random() < 0.5)

    def run_now(self) -> None:
        order = self.draw.choice(self.drawn[-10:])
        if self.office.client.state(order.task) == "Scheduled":
            self.office.repair(order, "run-now", order.task)

    def repair(self, order: Order | None = None) -> None:
        """Tries the repairs of an order and its children in a random order, until one is accepted."""
        office = self.office
        order = order or self.draw.choice(self.drawn)
        steps = office.steps(order)
        states = {task: office.client.state(task) for task in (order.task, *order.children)}

        # Each try starts the command, so those that were refused are repeated only after a change.
        situation = (tuple(states.items()), tuple(steps), order.account.requests.total())
        if situation in self.beyond_repair:
            return

        failed = [task for task, state in states.items() if state not in (*OPEN_STATES, "Done")]
        repairs = [("rerun", task) for task, state in states.items() if state not in OPEN_STATES]
        repairs += [("retry", task) for task in failed]
        repairs += [("retry", task, "--from", step) for task in failed for step in (steps if task == order.task else ["credit"])]
        self.draw.shuffle(repairs)

        if not any(office.repair(order, *repair) for repair in repairs):
            self.beyond_repair.add(situation)

    def redrive(self) -> None:
        self.office.redrive(self.draw.choice(LANGUAGES), self.draw.choice(["transfer", "payout"]))

    def kill_worker(self) -> None:
        self.office.kill_worker(self.draw.choice(LANGUAGES))

    # ---- the run

    def play(self, *scripts: Callable[[Office, str, random.Random], stories.Story], count: int = arguments.actions) -> None:
        """Acts at random, and tells these stories in each language to their end."""
        weights: dict[Callable[[], None], float] = {self.submit: 22, self.answer: 22, self.cancel: 5, self.run_now: 3, self.repair: 20,
                                                    self.redrive: 4}
        if self.office.has_crashes:
            weights |= {self.kill_worker: 1.2, self.office.kill_broker: 0.3}
        actions = [self.submit, *self.draw_for_plan.choices(list(weights), list(weights.values()), k=count)]

        told = [script(self.office, language, self.draw_for_orders) for script in scripts for language in LANGUAGES]
        waits = {story: next(story) for story in told}
        for number, action in enumerate(actions):
            action()
            time.sleep(PAUSE_S)
            if number % round(POLL_S / PAUSE_S) == 0:
                self.advance(waits)

        deadline = time.monotonic() + 2 * WAIT_S
        while waits:
            assert time.monotonic() < deadline, f"these stories do not end: {list(waits)}"
            time.sleep(POLL_S)
            self.advance(waits)

    def advance(self, waits: dict[stories.Story, Callable[[], object]]) -> None:
        self.office.check_processes()
        for story in [story for story, condition in waits.items() if condition()]:
            del waits[story]
            if condition := next(story, None):
                waits[story] = condition

    def bad_deploy(self) -> None:
        self.office.deploy("faulty")
        self.play(stories.bad_deploy, stories.before_rollback)
        self.office.deploy("good")
        self.play(stories.after_rollback, stories.eager_retry)

    def rename(self) -> None:
        self.play(stories.refund_under_way, count=0)
        self.play(stories.between_attempts, count=0)
        self.office.deploy("renamed")
        self.play(stories.after_rename, stories.refund_after_rename, stories.eager_retry)
        self.office.deploy("good")
        self.play(stories.eager_retry)

    def settle(self, orders: Sequence[Order]) -> None:
        """Approves what waits, until all have ended with their children, or none has for a long time."""
        office = self.office
        waiting = list(orders)
        deadline = time.monotonic() + 2 * WAIT_S
        while waiting and time.monotonic() < deadline:
            office.check_processes()
            for order in waiting.copy():
                if not office.has_ended(order.task):
                    if order.function == "transfer" and not order.is_answered:
                        office.answer(order, "yes")
                    continue

                office.journal(order)  # finds its children
                if all(map(office.has_ended, order.children)):
                    waiting.remove(order)
                    deadline = time.monotonic() + 2 * WAIT_S
            time.sleep(POLL_S)

    def finish(self) -> None:
        """Each drawn order meets one more repair. Then the operator retries the dead letters whose money is still on its way."""
        office = self.office
        office.bank.heal()
        for language in LANGUAGES:
            office.redrive(language, "transfer")
        for order in self.drawn:
            self.repair(order)
        self.settle(office.orders)

        unfinished = [order for order in office.orders if audit.is_unfinished(order.account)]
        for order in unfinished:
            task = office.show(order)
            if task["state"] == "dead" and not audit.needs_a_decision(task):
                office.repair(order, "retry", order.task)
        self.settle(unfinished)

    def act(self) -> None:
        self.play(*stories.WITHOUT_A_DEPLOY, stories.before_rename)
        for episode in self.draw_for_plan.sample([self.bad_deploy, self.rename], 2):
            episode()

        self.office.deploy("patched", signal.SIGKILL if self.office.has_crashes else signal.SIGTERM)
        self.play(stories.eager_retry)
        self.finish()


def report(office: Office, order: Order, faults: list[str]) -> str:
    task = office.show(order)
    lines = [f"{order.name}, task {order.task}, {order.language}.{order.function} {order.arguments} {order.story}",
             f"{task['state']}: {task.get('reason', '')}", "the bank, and (other events):", *order.account.history,
             "journal:", *describe(office.journal(order))]
    return "; ".join(faults) + "".join(f"\n    {line}" for line in lines)


def keep_report(seed: int, office: Office, problems: list[str]) -> str:
    """Returns the path of a new file, which outlasts the scratch directory and later runs."""
    histories = ["\n    ".join([f"{order.name}, task {order.task}:", *order.account.history]) for order in office.orders]
    logs = [f"the log of {' '.join(process.process.args)}:\n{process.output()}{process.text}" for process in started]

    with tempfile.NamedTemporaryFile("w", prefix=f"hillock-transfers-seed-{seed}-", suffix=".txt", delete=False) as file:
        print(*problems, *histories, *logs, sep="\n\n", file=file)
    return file.name


def judge(seed: int, part: str, office: Office, faults_of_the_release: dict[str, str], must_occur: Sequence[str]) -> list[str]:
    """Returns a report for each problem."""
    faulty: list[tuple[Order, list[str]]] = []
    for order in office.orders:
        task = office.show(order)
        office.counts[audit.outcome(order)] += 1
        if faults := (audit.faults_of_split if order.function == "split" else audit.faults_of)(order, task):
            faulty.append((order, faults))
            office.counts.update(f"[{order.story or 'drawn'}: {fault}]" for fault in faults)

    if arguments.released:
        found = {(order.story, order.language, fault) for order, faults in faulty for fault in faults}
        expected = {(story, language, fault) for story, fault in faults_of_the_release.items() for language in LANGUAGES}
        for story, language, fault in sorted(expected & found):
            print(f"found   seed {seed}: {story} in {language}: {fault}")
        problems = [report(office, order, [f"not found: {fault}"]) for story, language, fault in sorted(expected - found)
                    for order in office.orders if (order.story, order.language) == (story, language)]
    else:
        problems = [report(office, order, faults) for order, faults in faulty]
        if missing := [name for name in must_occur if not office.counts[name]]:
            problems.append(f"it proves too little, because these have not occurred: {', '.join(missing)}")

    summary = ", ".join(f"{name} {count}" for name, count in sorted(office.counts.items()))
    print(f"seed {seed}, {part}, {len(office.orders)} orders, {len(faulty)} with faults: {summary}", flush=True)
    return problems


def run_part(part: str, seed: int, scratch: pathlib.Path, commands: workers.Commands) -> bool:
    folder = scratch / f"{part}-{seed}"
    folder.mkdir()
    run: Run | deploys.Deploys
    if part == "transfers":
        run = Run(seed, folder, commands)
        faults, must_occur = stories.FAULTS_OF_THE_RELEASE, list(MUST_OCCUR)
    else:
        run = deploys.Deploys(seed, folder, commands, "markers" if arguments.released else "facts", arguments.actions)
        faults, must_occur = deploys.FAULTS_OF_THE_RELEASE, deploys.must_occur(LANGUAGES)

    try:
        run.act()
        problems = judge(seed, part, run.office, faults, must_occur)
    except Exception:
        problems = [traceback.format_exc()]

    for problem in problems[:REPORTS_SHOWN]:
        print(f"FAILED  seed {seed}: {problem}\n")
    if problems:
        print(f"FAILED  seed {seed}: the full report is in {keep_report(seed, run.office, problems)}", flush=True)
    return not problems


def main() -> None:
    first, _, last = arguments.seeds.partition("..")
    if not (first + last).isdigit() or not (seeds := range(int(first), int(last or first) + 1)):
        parser.error("--seeds needs a number or a range, such as 1..6")

    parts = [PART] if PART else ["transfers", "deploys"]
    verdicts: list[bool] = []
    with scratch_directory() as scratch:
        commands = workers.build(pathlib.Path(scratch), LANGUAGES, arguments.released)
        for seed in seeds:
            try:
                with concurrent.futures.ThreadPoolExecutor() as pool:  # both parts mostly wait
                    runs = [pool.submit(run_part, part, seed, pathlib.Path(scratch), commands) for part in parts]
                verdicts += [run.result() for run in runs]
            finally:
                while started:
                    started.pop().kill_group()
    sys.exit(0 if all(verdicts) else 1)


main()
