"""In each library, a parent of 1,000 children is delivered only a few times.

Usage: run.py long_step_children BUILD_DIR [TEST...]"""

import json
import pathlib
import sys
from collections.abc import Callable

from broker import Broker, equal, main, wait_until
from rules import Client
from step_requests import OPEN_STATES, STEPS2

sys.path.append(str(pathlib.Path(__file__).resolve().parents[2] / "steps"))
from worker_kinds import KINDS  # noqa: E402

NAMES = [f"c{number}" for number in range(1000)]
DELIVERIES_MAX = 4


def wait_for_children(kind: str, scratch: pathlib.Path) -> None:
    """Some children end while the parent is still submitting, some while it suspends, and the others after that."""
    broker = Broker(scratch / "data", heartbeat="30s", segment_size="16MiB")
    client = Client(broker.port, features=STEPS2).work("spec.Child", credit=len(NAMES))
    program = " ".join([*(f"submit {name}" for name in NAMES), "wait shipped", ",".join(NAMES)])
    parent = client.put("spec.Run", payload=json.dumps(program).encode())
    (scratch / "effects").touch()
    KINDS[kind].start(scratch, broker.url, scratch / "effects")

    held = []
    for number in range(len(NAMES)):
        held.append(client.task())
        if number % 2:
            child = held.pop(0)
            client.settle("Complete", child["ref"], child["payload"])
    for number, child in enumerate(held):
        if number == len(held) // 2:
            wait_until(lambda: client.state(parent) == "Scheduled", "the parent's suspension")
        client.settle("Complete", child["ref"], child["payload"])

    wait_until(lambda: client.state(parent) not in OPEN_STATES, "the parent's end")
    equal(client.outcome(parent), ("Done", "OK", json.dumps(",".join(NAMES)).encode()), "the parent's outcome")
    deliveries = client.show(parent)["acquired"]
    assert 2 <= deliveries <= DELIVERIES_MAX, f"the parent was delivered {deliveries} times"


def test_of(kind: str) -> Callable[[pathlib.Path], None]:
    def test(scratch: pathlib.Path) -> None:
        wait_for_children(kind, scratch)
    test.__name__ = f"a_parent_wakes_only_when_its_wait_can_end_in_{kind.replace('-', '_')}"
    return test


main([test_of(kind) for kind in KINDS])
