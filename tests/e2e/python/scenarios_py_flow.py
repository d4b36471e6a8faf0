"""Flow control, batches and child tasks in Python, against mock://. long_py_flow.py runs the same cases against a broker.

Usage: run.py scenarios_py_flow BUILD_DIR [TEST...]"""

import importlib
from unittest import mock

from broker import WAIT_S, equal, main
from flow_cases import CASES, on
from package import hillock, raises


def the_mock_refuses_what_it_lacks(site):
    for settings in {"fair": "key"}, {"dedup_window": 5}, {"history": 5}:
        with raises("UNSUPPORTED"):
            site.client.set_queue("q", **settings)
    for action in (lambda: site.client.search(worker="w"), lambda: site.client.demand("q"),
                   lambda: site.client.set_key_limit("q", "a", weight=2)):
        with raises("UNSUPPORTED"):
            action()


def an_older_broker_gets_no_new_option(site):
    def hello(session, m):
        session.client = m["client"]
        session.send("Welcome", version=1, heartbeat_ms=3_600_000, payload_max=4 << 20, window_max=65536)

    @site.app.register
    def work(depth: int, ctx: hillock.Context) -> int:
        if ctx.attempt == 1:
            raise hillock.RateLimited(0.001)
        return work.submit(0).id if depth else 0
    site.client.directory()  # it is connected before the mock turns into an older broker
    older = mock.patch.object(importlib.import_module("hillock._mock._broker").Session, "on_hello", hello)
    with older, hillock.blocking.Client(site.url) as client:
        site.serve()
        equal(client.show(work.submit(1).result(WAIT_S)).parent, 0, "the parent of a child")
        equal(client.show(client.submit("t", key="k")).key, "k", "a key, which goes in the head")
        for action in (lambda: client.submit("t", key="k", key_window=1), lambda: client.submit("t", flow_key="a"),
                       lambda: work.options(unique=True).map([1]),
                       lambda: work.options(cost=2).submit(1), lambda: client.set_queue("q", rate="1/s"), client.search,
                       lambda: client.run_now(1),
                       lambda: client.request("schedule add", "s", spec={"every_ms": 1000, "head": {"type": "t", "flow_key": "a"}})):
            with raises("UNSUPPORTED", "too old"):
                action()


if __name__ == "__main__":
    main([on(lambda scratch: f"mock://{scratch.name}", case)
          for case in (*CASES, the_mock_refuses_what_it_lacks, an_older_broker_gets_no_new_option)])
