"""conformance.py BUILD_DIR [TEST...]: each numbered rule of docs/protocol.md against a real broker, by the client of wire.py.

The tests are in rules_*.py. A rule without a test fails the run, and so does a test of a rule that is not on the page."""

import importlib
import pathlib
import re

from broker import equal, main
from rules import PAGE, TESTED, TESTS

ELSEWHERE = {"15.5"}  # the cap of memory: attack.py


def every_rule_has_a_test(_: pathlib.Path) -> None:
    equal(set(re.findall(r"^\((\d+\.\d+)\) ", PAGE, re.M)) ^ (TESTED | ELSEWHERE), set(), "rules or tests without the other")


for path in sorted(pathlib.Path(__file__).parent.glob("rules_*.py")):
    importlib.import_module(path.stem)
main([every_rule_has_a_test, *TESTS])
