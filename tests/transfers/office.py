"""One seed's broker, bank and workers, and what customers and operators can do to them. Repairs use the command, and never --force."""

import collections
import dataclasses
import json
import os
import pathlib
import signal
from typing import Any

from bank import Account, Bank, Mishaps
from broker import Broker, wait_until
from orders import Order, Shape
from rules import Client, code
from step_entries import Entry
from step_requests import OPEN_STATES, STEPS2, journal, send
from wire import SCHEMA
from workers import Commands, Fleet

SETTINGS = {"heartbeat": "30s", "session_grace": "1s", "segment_size": "1MiB", "cancel_grace": "1h", "queue_max_attempts": 5,
            "queue_backoff_min": "500ms", "queue_backoff_max": "1s"}
EXIT_REFUSED = 5
FEATURES = STEPS2 | SCHEMA.enums["Feature"][1]["Steps3"] | SCHEMA.enums["Feature"][1]["Repairs"]


class Office:
    def __init__(self, folder: pathlib.Path, commands: Commands, has_crashes: bool, release: str = "good") -> None:
        self.folder = folder
        self.has_crashes = has_crashes
        self.orders: list[Order] = []
        self.counts: collections.Counter[str] = collections.Counter()  # what has happened how often
        self.held_until_deploy: list[Account] = []

        self.bank = Bank()
        self.start_broker(0)
        self.fleet = Fleet(commands, self.broker.url, self.bank.port, release)

    def start_broker(self, port: int) -> None:
        self.broker = Broker(self.folder / "data", port=port, **SETTINGS)
        os.set_blocking(self.broker.process.stderr.fileno(), False)
        self.client = Client(self.broker.port, features=FEATURES)

    def check_processes(self) -> None:
        self.broker.text += (self.broker.process.stderr.read() or b"").decode(errors="replace")  # or its pipe fills up
        self.fleet.check_alive()

    def note(self, text: str, language: str = "") -> None:
        """Adds an event to the history of each order that it may concern."""
        for order in self.orders:
            if language in ("", order.language):
                order.account.note(f"({text})")

    # ---- looking

    def has_ended(self, task: int) -> bool:
        return self.client.state(task) not in OPEN_STATES

    def journal(self, order: Order) -> list[Entry]:
        entries = journal(self.client, order.task)
        for entry in entries:
            if entry.kind == "Child" and entry.state == "Done" and entry.ref not in order.children:
                order.children.append(entry.ref)
        return entries

    def steps(self, order: Order) -> list[str]:
        kinds = ("Run", "Receive", "Child", "Wait")
        return list(dict.fromkeys(entry.name for entry in self.journal(order) if entry.kind in kinds))

    def show(self, order: Order) -> dict[str, Any]:
        return dict(self.broker.ask("task", "show", order.task))

    # ---- customers

    def submit(self, language: str, function: str, arguments: dict[str, Any], account: Account, story: str, **options: int) -> Order:
        order = Order(f"order-{len(self.orders)}", language, function, arguments, story, account)
        self.orders.append(order)
        self.bank.accounts[order.name] = order.account
        payload = json.dumps({"order": order.name, **arguments}).encode()
        order.task = self.client.put(f"{language}.{function}", payload=payload, **options)
        return order

    def transfer(self, language: str, shape: Shape, mishaps: Mishaps, story: str = "") -> Order:
        return self.submit(language, "transfer", dataclasses.asdict(shape), Account(mishaps), story)

    def answer(self, order: Order, approval: str) -> None:
        result = code(send(self.client, order.task, "approval", json.dumps(approval).encode()))
        assert result in ("OK", "WRONG_STATE"), f"a message was refused with {result}"
        order.is_answered = result == "OK"
        order.account.note(f"(approval {approval}: {result})")

    def cancel(self, order: Order, tree: bool = False) -> None:
        if not self.has_ended(order.task):
            self.client.ask("TaskCancel", tasks=[order.task], tree=tree)
            order.account.note("(cancel --tree)" if tree else "(cancel)")
            self.counts["cancellations"] += 1

    # ---- operators

    def repair(self, order: Order, verb: str, task: int, *flags: str) -> bool:
        """Returns whether the repair was accepted. After the rerun of an order, the operator leaves its old task alone."""
        done = self.broker.run("task", verb, task, *flags, "-o", "json", status=None)
        name = " ".join([verb, *flags[:1]])
        command = " ".join([verb, str(task), *flags])

        if done.returncode != 0:
            assert done.returncode == EXIT_REFUSED, f"hillock task {command}: exit {done.returncode}\n{done.stderr}"
            last_line = done.stderr.splitlines()[-1]  # version 0.5.0 prints no JSON there
            reason = json.loads(last_line)["error"].get("reason") if last_line.startswith("{") else None
            order.account.note(f"({command}: refused, {reason or last_line})")
            self.counts[f"refused as {reason or 'other'}"] += 1
            return False

        order.account.note(f"({command})")
        self.counts[name] += 1
        if verb == "run-now":
            return True

        order.payments_allowed = None
        if verb == "rerun" and task != order.task:
            order.children.append(json.loads(done.stdout)["id"])
        elif verb == "rerun":
            order.task = json.loads(done.stdout)["id"]
        if task not in order.children:
            order.is_answered = False  # the message may stay read
        return True

    def redrive(self, language: str, function: str) -> None:
        done = self.broker.run("dlq", "redrive", f"{language}.{function}", "-o", "json", status=None)
        if done.returncode != 0 and "NOT_FOUND" in done.stderr:  # no worker has created the queue yet
            return

        assert done.returncode == 0, f"hillock dlq redrive: {done.stdout}{done.stderr}"
        self.note(f"redrive {function}", language)
        answer = json.loads(done.stdout)
        self.counts["redriven"] += answer["redriven"]
        self.counts["skipped by a redrive"] += answer.get("skipped", 0)

    # ---- processes

    def kill_worker(self, language: str) -> None:
        self.note("kill of the worker", language)
        self.counts["kills"] += 1
        self.fleet.kill(language)

    def kill_broker(self) -> None:
        self.note("kill of the broker")
        self.counts["kills"] += 1
        self.broker.kill_group()
        self.client.close()
        self.start_broker(self.broker.port)

    def deploy(self, release: str, how: signal.Signals = signal.SIGTERM) -> None:
        # A step that a kill has cut off is in no journal, so nothing can notice that it was renamed. Only a marker is safe then.
        def is_stored(order: Order) -> bool:
            is_latest_request = list(order.account.requests) == ["debit"]
            return not is_latest_request or bool({"debit", "withdraw"} & set(self.steps(order)))

        if "renamed" in (release, self.fleet.release):
            for order in self.orders:
                wait_until(lambda: is_stored(order), f"the first entry of {order.name}", pause_s=0.1)

        while self.held_until_deploy:
            self.held_until_deploy.pop().released.set()

        # The two releases do not overlap. Outside of strict mode, a faulty one may refund what a good one has just credited.
        self.fleet.send(how)
        self.fleet.wait_for_exit()
        for order in self.orders:
            order.account.puts_off_refunds = release == "faulty" and self.bug_would_narrow_the_refund(order)

        self.fleet.start_release(release)
        self.note(f"deploy of {release} by {how.name}")

    def bug_would_narrow_the_refund(self, order: Order) -> bool:
        """A refund that has started continues even in strict mode, and the faulty release would leave the credit's key out of it.

        The manual warns of that, so the bank keeps these refunds for the next release. One that has not started is still tested."""
        if order.function != "transfer" or order.arguments["by_child"] or not order.account.requests["credit"]:
            return False

        entries = self.journal(order)
        meets_the_bug = any(entry.kind == "Message" and entry.value == b'"express"' for entry in entries)
        return meets_the_bug and any(entry.name == "refund" for entry in entries)
