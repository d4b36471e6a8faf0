"""The permission property test (permissions.py) with new seeds and more steps. A failure prints its seed."""

import pathlib
import random

from broker import main
from permissions import BLIND, DENIED, GUEST, MONITOR, ONLY, run

SEEDS = [random.randrange(1 << 32) for _ in range(3)]


def a_principal_with_deny_rules_reaches_nothing_that_they_deny(scratch: pathlib.Path) -> None:
    for seed in SEEDS:
        run(scratch, DENIED, seed, sweep=True, extra=5000, withdrawals=8)


def a_principal_with_an_allow_list_reaches_nothing_else(scratch: pathlib.Path) -> None:
    for seed in SEEDS:
        run(scratch, ONLY, seed, sweep=True, extra=2000, withdrawals=4)


def a_principal_that_may_control_but_not_see_reads_nothing(scratch: pathlib.Path) -> None:
    for seed in SEEDS:
        run(scratch, BLIND, seed, sweep=True, extra=2000)


def a_guest_reaches_only_its_own_tasks(scratch: pathlib.Path) -> None:
    for seed in SEEDS:
        run(scratch, GUEST, seed, sweep=True, extra=2000)


def a_principal_that_may_only_monitor_gets_no_contents(scratch: pathlib.Path) -> None:
    run(scratch, MONITOR, SEEDS[0], sweep=True, extra=2000)


main([a_principal_with_deny_rules_reaches_nothing_that_they_deny, a_principal_with_an_allow_list_reaches_nothing_else,
      a_principal_that_may_control_but_not_see_reads_nothing, a_guest_reaches_only_its_own_tasks,
      a_principal_that_may_only_monitor_gets_no_contents])
