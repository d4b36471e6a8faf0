"""The audit log names the real caller behind a gateway and behind a follower that relays.

Usage: run.py long_audit BUILD_DIR [TEST...]"""

import json
import pathlib
from typing import Any

from broker import Broker, equal, main, wait_until
from cluster import Cluster
from gateway import Gateway


def lines(data: pathlib.Path, what: str) -> list[Any]:
    path = data / "audit.log"
    whole = path.read_text().split("\n")[:-1] if path.exists() else []
    return [line for line in map(json.loads, whole) if line["what"] == what]


def a_change_through_the_gateway_has_the_address_of_its_caller(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", flags=["--listen", f"unix://{scratch}/s"])
    broker.ask("queue", "create", "mail")
    token = broker.ask("principal", "add", "ops", "--admin", "--with-token")["secret"]
    gateway = Gateway(f"unix://{scratch}/s", "--trust-proxy", "127.0.0.1")
    gateway.ask("POST", "/v1/queues/mail/pause", token=token, headers={"X-Forwarded-For": "192.0.2.7"})
    line, = wait_until(lambda: lines(scratch / "data", "queue pause"), "the line")
    equal((line["who"], line["from"].split(":")[0], line["object"], line["outcome"]), ("ops", "192.0.2.7", "mail", "ok"), "the line")
    gateway.stop()


def a_relayed_change_is_logged_by_the_leader_alone(scratch: pathlib.Path) -> None:
    cluster = Cluster(scratch, cluster_advertise='"none"').start()
    cluster.run("queue", "create", "mail", at=cluster.followers()[0])
    line, *more = wait_until(lambda: [line for name in cluster.names for line in lines(scratch / name, "queue create")
                                      if line["outcome"] == "ok"], "the line")
    equal((line["object"], "127.0." in line["from"], more), ("mail", True, []), str(line))
    cluster.lead(cluster.followers()[0])
    wait_until(lambda: any(lines(scratch / name, "cluster transfer") for name in cluster.names), "the line of the old leader")


if __name__ == "__main__":
    main([a_change_through_the_gateway_has_the_address_of_its_caller, a_relayed_change_is_logged_by_the_leader_alone])
