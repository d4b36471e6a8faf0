"""The ledger's rolling deploys, rollbacks and restarts, which the function `split` of worker.py meets in each language.

A seed draws a series of versions. Each deploy has orders with a script, and drawn orders run beside them."""

import itertools
import pathlib
import random
import signal
import time
from collections.abc import Callable, Sequence

from audit import version_of
from bank import DECLINED, Account
from broker import WAIT_S, wait_until
from office import Office
from orders import PAYEES, Order, draw_mishaps_of_split
from workers import Commands, Fleet

LATEST = 3
PAUSE_S = 0.03  # between two actions
POLL_S = 0.2
PASSES_MAX = 3  # for one order. A pass lasts for one delivery

# What the ledger must find with markers on version 0.6.0, in each language: the story, and the check that fails.
FAULTS_OF_THE_RELEASE = {"rollback": "paid twice", "restart": "a dead letter with compensation_unreached"}


def must_occur(languages: Sequence[str]) -> list[str]:
    in_each = ("overlaps", "old runs continued by new code", "open at a rollback", "waited for newer code", "handed over at a restart",
               "unlocked after a cancellation", "passed in strict mode")
    return ["refunded", "not refunded", *(f"{name} in {language}" for name in in_each for language in languages)]


def draw_versions(draw: random.Random) -> list[int]:
    """Has an upgrade, a rollback and a restart. It ends with the latest version, because newer runs wait for that."""
    while True:
        versions = [1, *(draw.randint(1, LATEST) for _ in range(3)), LATEST]
        pairs = list(itertools.pairwise(versions))
        if any(new < old for old, new in pairs) and any(new == old for old, new in pairs):
            return versions


class Deploys:
    def __init__(self, seed: int, folder: pathlib.Path, commands: Commands, form: str, actions: int) -> None:
        self.draw = random.Random(f"deploys {seed}")
        self.draw_for_orders = random.Random(f"splits {seed}")  # the other draws depend on the timing
        self.draw_for_plan = random.Random(f"versions {seed}")
        self.form = form
        self.actions = actions
        self.languages = list(commands)
        self.serial = 0  # of the newest workers
        self.office = Office(folder, commands, has_crashes=seed % 2 == 1, release=f"{form}-1-0")
        self.fleets = [self.office.fleet]  # two during a deploy, the old one first
        self.drawn: list[Order] = []

    def count(self, name: str, language: str) -> None:
        self.office.counts[f"{name} in {language}"] += 1

    def split(self, language: str, account: Account, story: str, strict: bool = False, parallel: bool = False) -> Order:
        # A kill costs the task an attempt. An orderly stop must not, so without kills it has none to spare.
        attempts = 100 if self.office.has_crashes else 1
        arguments = {"strict": strict, "parallel": parallel, "accounts": PAYEES}
        return self.office.submit(language, "split", arguments, account, story, max_attempts=attempts)

    def in_each_language(self, story: str, held: str = "", strict: bool = False) -> list[Order]:
        return [self.split(language, Account({}, held=held), story, strict) for language in self.languages]

    def approve(self, orders: Sequence[Order]) -> None:
        for order in orders:
            if not order.is_answered and not self.office.has_ended(order.task):
                self.office.answer(order, "yes")

    def cancel(self, order: Order) -> None:
        order.may_be_refunded = True
        self.office.cancel(order)

    def check_processes(self) -> None:
        self.office.check_processes()
        self.fleets[0].check_alive()

    def wait_for(self, orders: Sequence[Order], condition: Callable[[Order], object] = lambda order: False) -> list[Order]:
        """Until each has ended or meets the condition, or none has for a long time. Returns the others, which the audit reports."""
        waiting = list(orders)
        deadline = time.monotonic() + 2 * WAIT_S
        while waiting and time.monotonic() < deadline:
            time.sleep(POLL_S)
            self.check_processes()
            left = [order for order in waiting if not self.office.has_ended(order.task) and not condition(order)]
            if len(left) < len(waiting):
                deadline = time.monotonic() + 2 * WAIT_S
            waiting = left
        return waiting

    def reach(self, orders: Sequence[Order], condition: Callable[[Order], object] = lambda order: False) -> None:
        stuck = self.wait_for(orders, condition)
        assert not stuck, f"these stories do not go on: {[(order.name, order.language, order.story) for order in stuck]}"

    def reach_held_request(self, orders: Sequence[Order]) -> None:
        self.reach(orders, lambda order: order.account.requests[order.account.held])

    # ---- random actions

    def submit(self) -> None:
        draw = self.draw_for_orders
        mishaps = draw_mishaps_of_split(draw)
        is_declined = any(DECLINED in planned for planned in mishaps.values())
        order = self.split(draw.choice(self.languages), Account(mishaps), "", strict=draw.random() < 0.2, parallel=draw.random() < 0.4)
        order.may_be_refunded = is_declined
        self.drawn.append(order)

    def approve_one(self) -> None:
        if waiting := [order for order in self.drawn if not order.is_answered]:
            self.approve([self.draw.choice(waiting)])

    def cancel_one(self) -> None:
        self.cancel(self.draw.choice(self.drawn[-15:]))

    def kill_worker(self) -> None:
        fleet, language = self.draw.choice(self.fleets), self.draw.choice(self.languages)
        self.office.note(f"kill of {fleet.release}", language)
        self.office.counts["kills"] += 1
        fleet.kill(language)

    def play(self) -> None:
        weights: dict[Callable[[], None], float] = {self.submit: 20, self.approve_one: 20, self.cancel_one: 4}
        if self.office.has_crashes:
            weights |= {self.kill_worker: 1, self.office.kill_broker: 0.3}

        for action in self.submit, *self.draw_for_plan.choices(list(weights), list(weights.values()), k=self.actions // 2):
            action()
            time.sleep(PAUSE_S)

    # ---- repairs

    def let_pass(self, strict: Sequence[Order]) -> None:
        """The operator's only repair. Version 0.6.0 does not have it."""
        if self.form != "facts":
            return

        for _ in range(PASSES_MAX):
            dead = [(order, task) for order in strict if (task := self.office.show(order))["state"] == "dead"]
            strict = [order for order, task in dead if task.get("error_reason") == "step_unreached"
                      and self.office.repair(order, "retry", order.task, "--pass", task["error_subject"])]
            for order in strict:
                self.count("passed in strict mode", order.language)
            self.wait_for(strict)

    # ---- deploys

    def start_workers(self, version: int) -> None:
        self.serial += 1
        old = self.office.fleet
        self.office.fleet = Fleet(old.commands, old.url, old.bank_port, f"{self.form}-{version}-{self.serial}")
        self.fleets.append(self.office.fleet)
        self.office.note(f"start of {self.office.fleet.release}")

    def stop_old_workers(self, how: signal.Signals, held: Sequence[Order], pause_s: float = 0) -> None:
        """The signal meets the held orders inside a step."""
        old = self.fleets.pop(0)
        old.send(how)
        self.office.note(f"{how.name} for {old.release}")

        time.sleep(pause_s)
        for order in held:
            order.account.released.set()
        old.wait_for_exit()

    def overlap(self) -> None:
        """Submits orders until the bank has seen both releases begin one of a batch. Either release may then continue them."""
        office = self.office
        releases = {fleet.release for fleet in self.fleets}
        for language in self.languages:
            # By default, the old worker would get no order for as long as it has a held one.
            queue = f"{language}.split"
            office.broker.run("queue", "set", queue, "--selection", "round-robin")
            wait_until(lambda: office.broker.ask("queue", "show", queue)["workers"] >= 2, f"two workers for {queue}", pause_s=POLL_S)

        orders: list[Order] = []
        languages = self.languages.copy()
        deadline = time.monotonic() + 2 * WAIT_S
        while languages:
            assert time.monotonic() < deadline, f"{releases} do not share the orders in {languages}"
            batch = [self.split(language, Account({}), "side by side") for language in languages for _ in range(4)]
            self.reach(batch, lambda order: order.account.callers)
            orders += batch
            for language in languages.copy():
                if {caller for order in batch if order.language == language for caller in order.account.callers[:1]} == releases:
                    self.count("overlaps", language)
                    languages.remove(language)

        self.approve(self.draw.sample(orders, len(orders)))

    def waits_for_newer_code(self, order: Order) -> bool:
        if is_waiting := "it has started with version" in self.office.broker.run("task", "why", order.task):
            self.count("waited for newer code", order.language)
        return is_waiting

    def roll(self, version: int) -> None:
        """Both releases work side by side. When the old one stops, one of its runs is suspended, and one is in its first step."""
        is_rollback = version < version_of(self.office.fleet.release)
        story = "rollback" if is_rollback else "upgrade"
        suspended = self.in_each_language(story)
        in_first_step = self.in_each_language(f"{story} in the first step", held="debit")
        self.reach(suspended, lambda order: "approval" in self.office.steps(order))
        self.reach_held_request(in_first_step)

        self.start_workers(version)
        self.overlap()
        self.play()
        is_killed = self.office.has_crashes and self.draw_for_plan.random() < 0.5
        self.stop_old_workers(signal.SIGKILL if is_killed else signal.SIGTERM, in_first_step)

        self.office.counts[f"{story}s"] += 1
        for order in self.office.orders:
            is_newer = any(version_of(caller) > version for caller in order.account.callers[:1])
            if is_rollback and is_newer and not self.office.has_ended(order.task):
                self.count("open at a rollback", order.language)

        self.approve(suspended + in_first_step)
        self.reach(suspended, lambda order: is_rollback and self.waits_for_newer_code(order))

    def restart(self) -> None:
        """SIGTERM comes after the first lock is released. The same code then takes the payees in another order.

        A busy worker may finish the orders before it notices the signal. Then the restart is repeated with more time."""
        for pause_s in 0.3, 1, 3, 10:
            second_payment = f"pay-{PAYEES[(self.serial + 1) % len(PAYEES)]}"
            plain = self.in_each_language("restart", second_payment)
            cancelled = self.in_each_language("restart with a cancellation", second_payment)
            strict = self.in_each_language("restart in strict mode", second_payment, strict=True)
            orders = plain + cancelled + strict
            self.approve(orders)
            self.reach_held_request(orders)
            self.play()
            for order in cancelled:
                self.cancel(order)

            old = self.office.fleet.release
            self.start_workers(version_of(old))
            self.stop_old_workers(signal.SIGTERM, orders, pause_s)
            self.office.counts["restarts"] += 1
            self.reach(orders)
            self.let_pass(strict)

            # A run has a debit, and a payment and an unlock for each payee. The old worker must have left at least the last payment.
            handed_over = [order for order in plain + strict if order.account.callers.count(old) < 2 * len(PAYEES)]
            for order in handed_over:
                self.count("handed over at a restart", order.language)
            if len(handed_over) == len(plain + strict):
                return

    # ---- the run

    def finish(self) -> None:
        office = self.office
        office.bank.heal()
        self.approve(office.orders)
        self.wait_for(office.orders)
        self.let_pass([order for order in office.orders if order.arguments["strict"]])

        for order in office.orders:
            requests = order.account.requests
            if any(version_of(caller) > version_of(order.account.callers[0]) for caller in order.account.callers):
                self.count("old runs continued by new code", order.language)
            if any(requests[f"unlock-{payee}"] and not requests[f"pay-{payee}"] for payee in PAYEES):
                self.count("unlocked after a cancellation", order.language)

    def act(self) -> None:
        versions = draw_versions(self.draw_for_plan)
        for old, new in itertools.pairwise(versions):
            if new == old:
                self.restart()
            else:
                self.play()
                self.roll(new)
        self.finish()
