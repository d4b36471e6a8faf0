"""HTTP workers over minutes, and with a broker or a gateway of version 0.6.0. scenarios_http_fleet.py has the quick tests.

Usage: run.py long_http_fleet BUILD_DIR [TEST...]"""

import json
import pathlib
import urllib.request
from typing import Any

from broker import WAIT_S, Process, equal, main, wait_until
from gateway import Gateway
from http_workers import TwoGateways
from long_upgrade import release


def a_worker_ends_a_minute_after_its_last_poll_unless_it_has_a_lease(scratch: pathlib.Path) -> None:
    def accepts(kind: str) -> bool:
        return site.other.ask("POST", f"/v1/submit/{kind}?fail-fast&delay=1h", status=None).status == 202

    def names() -> list[str]:
        return [row["name"] for row in site.ask("worker", "ls")]

    site = TwoGateways(scratch)
    site.submit()
    task = site.take("type=echo&name=busy&lease=1h")
    site.nothing("type=other&name=idle")
    wait_until(lambda: names() == ["busy"] and not site.ask("directory", "ls"), "the end of the idle worker, and of both sessions", 120, 2)
    equal((accepts("echo"), accepts("other")), (True, False), "fail-fast during a long task")

    site.report(task, "complete")
    equal((names(), accepts("echo")), (["busy"], True), "before its next poll")
    site.stop()


def the_gateway_works_with_the_broker_of_version_0_6(scratch: pathlib.Path) -> None:
    old = Process([release("0.6.0") / "sbin/hillockd", "--data", scratch / "data", "--listen", "tcp://127.0.0.1:0"])
    gateway = Gateway(old.wait_for(r"listening on (tcp://\S+)")[1])
    gateway.ask("POST", "/v1/take?queue=a&queue=b&wait=0", status=204)

    number = gateway.ask("POST", "/v1/submit/b?retention=1h", b"x" * 2_000_000, 202).json["id"]
    task = gateway.ask("POST", "/v1/take?queue=a&queue=b").json
    payload = gateway.ask("GET", f"/v1/blobs/{task['payload']['blob']}/get").body
    gateway.ask("POST", f"/v1/leases/{task['lease']}/complete", payload.upper())
    equal(gateway.ask("GET", f"/v1/tasks/{number}/result").body == b"X" * 2_000_000, True, "the result")
    gateway.stop()


def the_broker_knows_the_workers_of_a_gateway_of_version_0_6(scratch: pathlib.Path) -> None:
    def post(path: str) -> Any:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url + path, b"", WAIT_S) as response:
            return json.loads(response.read() or "null")

    site = TwoGateways(scratch)
    old = Process([release("0.6.0") / "bin/hillock", "gateway", "--server", site.broker.url, "--listen", "http://127.0.0.1:0"])
    url = old.wait_for(r"listens on (http://\S+)\n")[1]
    equal(post("/v1/take?type=echo&name=w1&wait=0"), None, "an empty poll")

    done, held = site.submit(), site.submit()
    post(f"/v1/leases/{post('/v1/take?type=echo&name=w1')['lease']}/complete")
    site.until(done, state="done")
    post("/v1/take?type=echo&name=w1")
    equal([(row["name"], row["leased"]) for row in site.ask("worker", "ls")], [("w1", 1)], "the list")

    site.ask("worker", "kick", "w1")
    site.until(held, failed=1)
    site.stop()


main([a_worker_ends_a_minute_after_its_last_poll_unless_it_has_a_lease, the_gateway_works_with_the_broker_of_version_0_6,
      the_broker_knows_the_workers_of_a_gateway_of_version_0_6])
