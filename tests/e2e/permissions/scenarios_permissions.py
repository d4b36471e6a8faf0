"""The permission property test (permissions.py) with fixed seeds. long_permissions.py runs it longer."""

import pathlib

from broker import main
from permissions import DENIED, GUEST, MONITOR, ONLY, run


def a_principal_with_deny_rules_reaches_nothing_that_they_deny(scratch: pathlib.Path) -> None:
    run(scratch, DENIED, seed=1, sweep=True, withdrawals=4)


def a_principal_with_an_allow_list_reaches_nothing_else(scratch: pathlib.Path) -> None:
    run(scratch, ONLY, seed=2, withdrawals=1)


def a_guest_reaches_only_its_own_tasks(scratch: pathlib.Path) -> None:
    run(scratch, GUEST, seed=3)


def a_principal_that_may_only_monitor_gets_no_contents(scratch: pathlib.Path) -> None:
    run(scratch, MONITOR, seed=4)


main([a_principal_with_deny_rules_reaches_nothing_that_they_deny, a_principal_with_an_allow_list_reaches_nothing_else,
      a_guest_reaches_only_its_own_tasks, a_principal_that_may_only_monitor_gets_no_contents])
