"""scenarios_python_rules.py BUILD_DIR [TEST...]: each numbered rule of docs/protocol.md through the Python package.

What a rule gives to a program is tried against a broker (package_uses.py). What it asks of a client is tried against a script that
plays the broker (package_duties.py). A rule without a test fails the run."""

import importlib
import pathlib
import re

from broker import equal, main
from rules import PAGE, TESTED, TESTS

UNUSED = {"15.10", "16.7", "17.3"}  # the package asks for none: sessions of gateways, blobs by URL, sessions with a follower
UNUSED |= {"3.7", "3.8"}  # tests/ledger/dialing.py tests them
UNUSED |= {"7.14", "7.15", "7.16"}  # only the gateway detaches leases and polls
UNUSED |= {"7.17"}  # only the C library offers tasks
UNUSED |= {"5.12"}  # only the Celery backend stores records, and long_celery.py tests them
UNUSED |= {"5.13", "5.14"}  # flow_cases.py and scenarios_py_flow.py test them
UNUSED |= {"5.15"}  # scenarios_py_options.py tests it
UNUSED |= {"6.3", "6.4"}  # scenarios_reasons.py and scenarios_reasons_steps.py test them
UNUSED |= {"12.10"}  # scenarios_py_slow_links.py tests it
UNUSED |= {"18.1", "18.2", "18.3", "18.4", "18.5", "18.6"}  # scenarios_py_steps.py and scenarios_py_steps_faults.py test them
UNUSED |= {"18.7", "18.8"}  # scenarios_py_steps_cases.py and long_step_repairs.py test them
UNUSED |= {"18.9", "18.10", "18.11"}  # long_step_facts.py and long_step_deploys.py test them


def every_rule_has_a_test(_: pathlib.Path) -> None:
    equal(set(re.findall(r"^\((\d+\.\d+)\) ", PAGE, re.M)) ^ (TESTED | UNUSED), set(), "rules or tests without the other")


for name in ("package_duties", "package_uses"):
    importlib.import_module(name)
main([every_rule_has_a_test, *TESTS])
