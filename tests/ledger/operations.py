#!/usr/bin/env python3
"""The operator's ledger: follows the manual's procedures in a drawn order, under load, and checks that nothing confirmed is lost.

The seeds 2N-1 and 2N share all procedures between them. Crashes and killed commands interrupt the procedures. In one procedure of each
seed the clients stay refused for over 20 s, and `doctor` and an alert must name the cause. A seed fixes the draws, but not the timing."""

import argparse
import contextlib
import pathlib
import random
import re
import shutil
import sys
from collections.abc import Callable

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("build", type=pathlib.Path, help="the build directory; it must be the first argument")
parser.add_argument("--seeds", default="13..14", metavar="A..B", help="default: %(default)s")
parser.add_argument("--only", nargs="+", metavar="PROCEDURE", help="follow these functions of procedures.py, in place of the drawn ones")
parser.add_argument("--no-hold", action="store_true", help="do not leave the clients refused on purpose")
arguments = parser.parse_args()

sys.path += [str(pathlib.Path(__file__).resolve().parents[1] / folder) for folder in ("e2e", "e2e/long", "workers")]
import audit  # noqa: E402
import procedures  # noqa: E402
from broker import Skip, main  # noqa: E402
from console import Console  # noqa: E402
from on_call import OnCall  # noqa: E402
from outbox import require_outbox  # noqa: E402
from postgres import Postgres  # noqa: E402
from premises import Premises, isolate  # noqa: E402
from tenant import ARCHIVE, Tenant  # noqa: E402

RETENTION_S = 3600
ARCHIVE_TASKS = 150  # of each tenant: 4.5 MB of history
Procedure = Callable[[Console], None]


def plan_of(seed: int) -> list[Procedure]:
    if arguments.only:
        return [getattr(procedures, name) for name in arguments.only]
    shuffled = random.Random((seed + 1) // 2).sample(procedures.ALL, len(procedures.ALL))
    return shuffled[seed % 2::2]


def audit_all(console: Console) -> None:
    for cell in console.premises.cells:
        console.await_whole(cell)
    for tenant in console.premises.tenants:
        audit.await_progress(tenant)
        audit.check_tasks(tenant)
    console.check()


def audit_each_node(console: Console) -> None:
    """Each node has its own history, and only the leader's can be searched."""
    for cell in console.premises.cells:
        for name in cell.names.replace(console.await_whole(cell), ""):
            console.note(f"audit of {name}")
            console.insist(cell, "cluster", "transfer", name)
            for tenant in console.premises.tenants_of(cell):
                audit.check_tasks(tenant)


def operate(console: Console, seed: int, plan: list[Procedure]) -> None:
    can_hold = [procedure for procedure in plan if procedure in procedures.CAN_HOLD and not arguments.no_hold]
    holder = random.Random(seed).choice(can_hold or [None])

    for tenant in console.premises.tenants:
        tenant.call(tenant.submit_many(ARCHIVE, ARCHIVE_TASKS))
    for tenant in console.premises.tenants:
        audit.await_progress(tenant)
        audit.finish(tenant)

    for number, procedure in enumerate(plan):
        console.note(procedure.__name__)
        console.draw, console.must_hold = random.Random(f"{seed} {number}"), procedure is holder
        procedure(console)
        audit_all(console)

    console.note("the last audit")
    tasks = sum(len(audit.finish(tenant)) for tenant in console.premises.tenants)
    audit_each_node(console)
    console.check()
    console.note(f"{tasks} tasks are accounted for, and {len(console.on_call.explained)} long refusals were explained")


def print_logs(premises: Premises) -> None:
    for cell in premises.cells:
        for name in cell.names:
            lines = [line for line in cell.said(name).splitlines() if not re.search(" (log routine|conn refused|main limits) ", line)]
            print(f"---- the log of {name} in {cell.name}", *lines[-40:], sep="\n", flush=True)


def play(seed: int, scratch: pathlib.Path) -> None:
    require_outbox()
    if not shutil.which("promtool"):
        raise Skip("promtool is not installed")
    isolate()
    plan = plan_of(seed)

    with contextlib.ExitStack() as stack:
        premises = stack.enter_context(contextlib.closing(Premises(scratch)))
        console = Console(premises, stack.enter_context(contextlib.closing(OnCall(premises))))
        premises.cells.append(cell := premises.new_cell())
        if plan[0] is procedures.upgrade:
            cell.programs = dict.fromkeys(cell.names, procedures.released_broker())
        cell.start()
        database = stack.enter_context(Postgres())
        console.await_whole(cell)

        for tenant in Tenant("shop", cell, RETENTION_S, database), Tenant("lab", cell, RETENTION_S):  # the first is the one that moves
            premises.tenants.append(stack.enter_context(tenant.running()))
        try:
            operate(console, seed, plan)
        except Exception:
            print_logs(premises)
            print(f"---- the operator's last command printed\n{console.last_output}", flush=True)
            raise


def seed_as_test(seed: int) -> object:
    def test(scratch: pathlib.Path) -> None:
        play(seed, scratch)
    test.__name__ = f"seed_{seed}"
    return test


first, last = map(int, arguments.seeds.split(".."))
del sys.argv[2:]  # main takes them for names of tests
main([seed_as_test(seed) for seed in range(first, last + 1)])
