"""What the operator of the ledger can see and do: commands, waits for what they print, and the mishaps that interrupt a procedure."""

import json
import random
import signal
import time
from collections.abc import Callable
from typing import Any

from audit import DEADLINE_S
from broker import wait_until
from cluster import Rows
from machines import Cell
from on_call import OnCall
from premises import Premises

MISHAP_CHANCE = 0.35


class Console:
    """Set `draw` and `must_hold` before each procedure. No draw depends on the timing, so a seed always has the same mishaps."""

    def __init__(self, premises: Premises, on_call: OnCall) -> None:
        self.premises, self.on_call, self.began = premises, on_call, time.monotonic()
        self.draw, self.must_hold = random.Random(), False
        self.last_output = ""

    def note(self, text: str) -> None:
        print(f"{time.monotonic() - self.began:5.1f} s {text}", flush=True)

    def check(self) -> None:
        self.on_call.check()
        for cell in self.premises.cells:
            cell.check_alive()
        for tenant in self.premises.tenants:
            tenant.check()

    def wait(self, condition: Callable[[], Any], what: str) -> Any:
        return wait_until(lambda: self.check() or condition(), what, DEADLINE_S, 0.15)

    # Commands.

    def succeeds(self, cell: Cell, *args: object) -> bool:
        done = cell.call(args)
        self.last_output = done.stdout + done.stderr
        return done.returncode == 0

    def insist(self, cell: Cell, *args: object, is_done: Callable[[], bool] = bool) -> None:
        """Repeats a command until it exits with 0. `is_done` is for a command that refuses to do the same twice."""
        self.wait(lambda: self.succeeds(cell, *args) or is_done(), f"hillock {' '.join(map(str, args))} succeeds")

    def show(self, cell: Cell, stale: str = "") -> tuple[Rows, bool]:
        """The rows of `cluster show`, and whether it exits with 0. Only the machines in `stale` have data that may be given up."""
        done = cell.call(["cluster", "show", "--timeout", "2s", "-o", "jsonl"])
        self.last_output = done.stdout + done.stderr
        rows = {row["name"]: row for row in map(json.loads, done.stdout.splitlines())}

        condemned = [name for name, row in rows.items() if row["role"] == "stale" or row["state"] in ("diverged", "foreign")]
        if set(condemned) - set(stale):
            raise AssertionError(f"cluster show advises giving up the data of {', '.join(condemned)}, which {cell.name} needs")
        return rows, done.returncode == 0

    def await_whole(self, cell: Cell) -> str:
        """Waits until `cluster show` lists exactly the cell's machines, all up, and exits with 0. Returns the leader."""
        def leader() -> str:
            rows, is_safe = self.show(cell)
            is_whole = is_safe and {name: row["state"] for name, row in rows.items()} == dict.fromkeys(cell.names, "up")
            return next((name for name, row in rows.items() if is_whole and row["role"] == "leader"), "")
        return str(self.wait(leader, f"the nodes {cell.names} of {cell.name} are up"))

    def stop(self, cell: Cell, name: str) -> None:
        self.wait(lambda: self.show(cell)[0].get(name, {}).get("may_stop"), f"{name} may stop")
        cell.end(name, signal.SIGTERM)

    # Mishaps.

    def is_unlucky(self) -> bool:
        return self.draw.random() < MISHAP_CHANCE

    def maybe_crash(self, cell: Cell) -> None:
        """Kills one running node or all of them, and starts them again with their disks."""
        if not self.is_unlucky():
            return
        running = sorted(cell.nodes)
        victims = self.draw.choice([*running, "".join(running)])
        time.sleep(self.draw.uniform(0, 0.5))

        self.note(f"  crash of {victims}")
        cell.end(victims)
        cell.start(victims)

    def maybe_kill(self, cell: Cell, *args: object) -> bool:
        """Starts a command and kills it, as when an SSH session ends. It may have done nothing, a part, or everything."""
        if not self.is_unlucky():
            return False
        command = cell.beside(*args)
        time.sleep(self.draw.uniform(0, 0.08))
        command.kill_group()

        self.note(f"  killed hillock {' '.join(map(str, args))}")
        return True

    def maybe_hold(self, cell: Cell, meanwhile: Callable[[], object] = bool) -> None:
        """Leaves the clients refused until the check of long refusals has had its verdict."""
        if not self.must_hold:
            return
        self.must_hold, count = False, len(self.on_call.explained)
        self.note(f"  the operator leaves {cell.name} as it is")

        def is_explained() -> bool:
            meanwhile()
            return len(self.on_call.explained) > count
        self.wait(is_explained, "a verdict on the long refusal")

    def maybe_lose_majority(self, cell: Cell) -> None:
        """Call it while one of three nodes is down. A second one then fails, and stays down for long."""
        if self.must_hold:
            cell.end(victim := self.draw.choice(sorted(cell.nodes)))
            self.maybe_hold(cell)
            cell.start(victim)
