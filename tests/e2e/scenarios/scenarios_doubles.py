"""One set of scenarios for mock:// and a real broker: a program sees the same of both.

Usage: run.py scenarios_doubles BUILD_DIR [TEST...]"""

import difflib
import pathlib
import re
import subprocess
from typing import Any
from unittest import mock

from broker import BUILD, FAST, WAIT_S, Broker, equal, main
from package import ROOT, hillock

DOUBLES = BUILD / "tests/doubles"


def broker_with_defaults(scratch: pathlib.Path) -> Broker:
    with mock.patch.dict(FAST, {key: value for key, value in FAST.items() if not key.startswith("queue_")}, clear=True):
        return Broker(scratch / "data")


def lines(url: str) -> list[str]:
    done = subprocess.run([DOUBLES, url], capture_output=True, text=True, timeout=WAIT_S, check=True)
    return done.stdout.splitlines()


def a_program_sees_the_same_of_both(scratch: pathlib.Path) -> None:
    broker = broker_with_defaults(scratch)
    real, double = lines(broker.url), lines("mock://")
    differences = list(difflib.unified_diff(real, double, "a broker", "mock://", lineterm=""))
    if differences or len(real) < 50:
        raise AssertionError("\n".join(differences) or "nothing was seen")


def the_help_gives_the_defaults_of_a_queue(scratch: pathlib.Path) -> None:
    """scenarios_options.py checks those of the manual."""
    broker = broker_with_defaults(scratch)
    options = re.findall(r"(--\S+) (\S+)", broker.run("queue", "create", "--help").split("the defaults are:\n")[1].splitlines()[0])
    equal(len(options), 7, "defaults in the help")
    broker.run("queue", "create", "help", *(word for option in options for word in option))
    equal(broker.ask("queue", "show", "help")["settings"], broker.ask("queue", "create", "plain")["settings"], "the help")


def how_each_class_ends(url: str) -> dict[str, tuple[str, int]]:
    """The final state and the number of runs of a task that always fails with this class."""
    client, runs, ends = hillock.blocking.Client(url), [], {}

    def fail(job: Any) -> None:
        runs.append(job.payload.decode())
        raise hillock.errors.error_of(runs[-1].title().replace("_", ""), "as asked", retry_after_ms=1)
    client.serve("d.v1.Class", fail)
    for name in "TRANSIENT TIMEOUT RESOURCE_EXHAUSTED INTERNAL INVALID_INPUT INTEGRITY_MISMATCH PERMANENT SECURITY DEPENDENCY".split():
        try:
            client.result(client.submit("d.v1.Class", name), timeout=WAIT_S)
        except hillock.Error as error:
            ends[name] = error.state, runs.count(name)
    client.close()
    return ends


def the_header_and_the_python_mock_agree_with_a_broker_on_retries(scratch: pathlib.Path) -> None:
    real = how_each_class_ends(broker_with_defaults(scratch).url)
    equal(how_each_class_ends("mock://"), real, "mock://")
    header = (ROOT / "clientlib/hillock.h").read_text()
    ends = {"Retried": ("dead", hillock._mock._broker.MAX_ATTEMPTS), "Failed at once": ("failed", 1), "Dead-lettered at once": ("dead", 1)}
    told = {name: end for words, end in ends.items() for name in re.findall(words + r": ([A-Z_, ]+)\.", header)[0].split(", ")}
    equal(told, real, "hillock.h")


if __name__ == "__main__":
    main([a_program_sees_the_same_of_both, the_help_gives_the_defaults_of_a_queue,
          the_header_and_the_python_mock_agree_with_a_broker_on_retries])
