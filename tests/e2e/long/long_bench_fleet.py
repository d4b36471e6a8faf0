"""hillock bench fleet at full size, at the broker's limits, over TLS and through followers.

Usage: run.py long_bench_fleet BUILD_DIR [TEST...]"""

import json
import os
import pathlib
import resource
import shutil
import signal

from broker import BUILD, HILLOCK, Broker, Process, Skip, contains, equal, main, wait_until
from cluster import Cluster

CERTS = BUILD / "tests/certs"


def fifteen_thousand_connections_fit_in_256_mib(scratch: pathlib.Path) -> None:
    if resource.getrlimit(resource.RLIMIT_NOFILE)[1] < 17000 or os.environ.get("HILLOCK_SANITIZE"):
        raise Skip("needs 17,000 descriptors and a build without sanitizers")
    broker = Broker(scratch / "data", heartbeat="10s")
    fleet = Process(["prlimit", f"--data={256 << 20}", HILLOCK, "--server", broker.url, "bench", "fleet", "-P", 5000, "-W", 10000,
                     "-n", 20000, "-o", "json"])
    equal(fleet.end(), 0, fleet.text)
    equal(json.loads(fleet.output())["tasks"], 20000, "tasks")


def a_task_costs_two_reads_and_two_writes(scratch: pathlib.Path) -> None:
    if not shutil.which("strace") or os.environ.get("HILLOCK_SANITIZE"):
        raise Skip("needs strace and a build without sanitizers")
    broker, count = Broker(scratch / "data", heartbeat="10s"), 4000
    fleet = Process(["strace", "-fc", "-o", scratch / "calls", HILLOCK, "--server", broker.url, "bench", "fleet", "-n", count])
    equal(fleet.end(), 0, fleet.text)
    calls = {row[-1]: int(row[3]) for row in map(str.split, (scratch / "calls").read_text().splitlines()) if row[3].isdigit()}
    for name, most in (("sendto", 2.25), ("recvfrom", 2.25), ("write", 0.1), ("timerfd_settime", 0.1)):
        equal(calls[name] <= most * count, True, f"{calls[name]} calls of {name} for {count} tasks")


def a_rate_limit_slows_the_start_and_a_connection_limit_is_named(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "rate", address_burst=20, address_rate=100)
    equal(broker.ask("bench", "fleet", "-n", 100)["tasks"], 100, "tasks")
    equal(broker.ask("stats")["door_hasty_total"] > 0, True, "connections were turned away")
    refused = Broker(scratch / "count", address_conns_max=21).run("bench", "fleet", "--timeout", "2s", status=4)
    contains(refused.stderr, "only 20 of 80 connections are ready")
    contains(refused.stderr, "address_conns_max")


def a_fleet_runs_over_tls(scratch: pathlib.Path) -> None:
    if not (CERTS / "done").exists():
        raise Skip("a build without TLS")
    broker = Broker(scratch / "data", flags=["--listen", "tls://127.0.0.1:0"], tls_cert=f'"{CERTS}/server.pem"',
                    tls_key=f'"{CERTS}/server.key"')
    broker.url = broker.wait_for(r"tls://127\.0\.0\.1:\d+").group(0)
    equal(broker.ask("--tls-ca", CERTS / "ca.pem", "bench", "fleet", "-n", 500, "--threads", 2)["tasks"], 500, "tasks")


def spread_connections_stay_with_the_followers(scratch: pathlib.Path) -> None:
    cluster = Cluster(scratch, cluster_election="2s").start()
    followers = cluster.followers()
    equal(cluster.ask("bench", "fleet", "-n", 500, "--spread", at=followers)["tasks"], 500, "tasks")
    for name in followers:
        relayed = cluster.ask("stats", at=name)["relay_conns_total"]
        equal(40 <= relayed < 50, True, f"node {name} relayed {relayed} of 80 connections")


def spreading_is_refused_if_followers_do_not_relay(scratch: pathlib.Path) -> None:
    cluster = Cluster(scratch, cluster_election="2s", cluster_relay="false").start()
    refused = cluster.call(["bench", "fleet", "--spread"], at=cluster.followers())
    equal(refused.returncode, 5, "the exit code")
    contains(refused.stderr, "--spread needs a cluster with cluster_relay = true")


def a_task_is_missing_only_if_the_broker_does_not_have_it(scratch: pathlib.Path) -> None:
    for event, cause in (("kill", "the broker is unreachable"), ("interrupt", "the run was interrupted"),
                         ("nothing", "they are still queued"), ("purge", "")):
        broker = Broker(scratch / event)
        broker.run("queue", "create", "q")
        broker.run("queue", "pause", "q")
        fleet = Process([HILLOCK, "--server", broker.url, "bench", "fleet", "-P", 1, "-W", 2, "-n", 10, "-q", "q", "--stall", "5s",
                         "--timeout", "3s", "-o", "json"])
        wait_until(lambda broker=broker: broker.ask("queue", "show", "q")["ready"] == 10, "the tasks are queued")
        if event == "kill":
            broker.kill_group()
        elif event == "purge":
            broker.run("queue", "purge", "q", "--yes")
        equal(fleet.end(signal.SIGINT if event == "interrupt" else None), 3, fleet.text)
        done = json.loads(fleet.output())
        equal((done["missing"], done.get("unknown")), (0, done["confirmed"]) if cause else (10, 0), event)
        contains(fleet.text, cause)


if __name__ == "__main__":
    main([fifteen_thousand_connections_fit_in_256_mib, a_task_costs_two_reads_and_two_writes,
          a_rate_limit_slows_the_start_and_a_connection_limit_is_named, a_fleet_runs_over_tls, spread_connections_stay_with_the_followers,
          spreading_is_refused_if_followers_do_not_relay, a_task_is_missing_only_if_the_broker_does_not_have_it])
