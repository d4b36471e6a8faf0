"""A cluster behind haproxy, which sends each new connection to the next node. Clients of this build and of release 0.2.0 work under
load while leaders and followers stop, die and freeze.

Usage: run.py long_relay BUILD_DIR [TEST...]. The first run builds the release (tests/compat/release.sh)."""

import ctypes
import json
import pathlib
import re
import shutil
import signal
import socket
import subprocess
import sys

from broker import BUILD, HILLOCK, WAIT_S, Broker, Process, Skip, contains, equal, main, wait_until
from cluster import HOST, Cluster
from long_upgrade import Ledger, Mixed, release, released_ledger
from rules import spec
from scenarios_relay import client, login, port

CLONE_NEWNET = 0x40000000
PYTHON_CLIENT = """
import sys, hillock.blocking
with hillock.blocking.Client(sys.argv[1], timeout=60) as client:
    for line in sys.stdin:
        client.submit("t.Python", b"x")
        print("confirmed", flush=True)
"""


def balance(cluster: Cluster) -> str:
    """Starts haproxy, and returns its URL."""
    haproxy = shutil.which("haproxy") or shutil.which("haproxy", path="/usr/sbin")
    if not haproxy:
        raise Skip("haproxy is not installed")
    servers = "".join(f"  server {name} {cluster.url(name)[6:]}\n" for name in cluster.names)
    (cluster.scratch / "haproxy.cfg").write_text(
        "defaults\n  mode tcp\n  timeout connect 1s\n  timeout client 1h\n  timeout server 1h\n  retries 3\n  option redispatch 1\n"
        f"listen broker\n  bind {HOST}:{cluster.port + 9}\n  balance roundrobin\n{servers}")
    Process([haproxy, "-db", "-f", cluster.scratch / "haproxy.cfg"])
    return f"tcp://{HOST}:{cluster.port + 9}"


def python_client(package: pathlib.Path, url: str) -> "subprocess.Popen[str]":
    return subprocess.Popen([sys.executable, "-c", PYTHON_CLIENT, url], env={"PYTHONPATH": str(package)}, stdin=subprocess.PIPE,
                            stdout=subprocess.PIPE, text=True)


def survive_faults(scratch: pathlib.Path, advertised: str) -> None:
    prefix = release("0.2.0")  # its clients know nothing of relaying
    cluster = Cluster(scratch, cluster_advertise=f'"{advertised}"', queue_retention="0", queue_max_attempts="0")
    url = balance(cluster)
    cluster.start().whole()
    ledgers = [Ledger(released_ledger(scratch, prefix), url, "t.Old"), Ledger(BUILD / "tests/cluster_ledger", url, "t.New")]
    pythons = [python_client(package, url)
               for package in (prefix / "python", pathlib.Path(__file__).parents[3] / "clientlib/python")]
    rounds = 0

    def confirms(step: str) -> None:
        nonlocal rounds
        rounds += 1
        print(f"{step}: longest pauses {[ledger.confirms() for ledger in ledgers]} ms", flush=True)
        for python in pythons:
            assert python.stdin and python.stdout
            print(file=python.stdin, flush=True)
            equal(python.stdout.readline(), "confirmed\n", f"Python, {step}")

    try:
        confirms("at the start")
        for role, number in (("leader", signal.SIGTERM), ("follower", signal.SIGTERM), ("leader", signal.SIGKILL),
                             ("follower", signal.SIGKILL)):
            name = cluster.whole() if role == "leader" else max(cluster.followers(), key=lambda name: relayed(cluster, name))
            cluster.end(name, number)
            confirms(f"{number.name} for the {role}")
            cluster.start(name).whole()
        frozen = cluster.nodes[cluster.whole()].process
        frozen.send_signal(signal.SIGSTOP)
        others = "".join(name for name, node in cluster.nodes.items() if node.process is not frozen)
        wait_until(lambda: any(cluster.rows(name).get(name, {}).get("role") == "leader" for name in others), "another leader")
        frozen.send_signal(signal.SIGCONT)
        confirms("SIGSTOP for the leader")
        cluster.whole()
        equal(sum(cluster.ask("stats", "relay_", at=name)["relay_bytes_total"] for name in cluster.names) > 0, True, "clients were relayed")
        for ledger in ledgers:
            ledger.end()
        equal(cluster.ready("t.Python"), len(pythons) * rounds, "tasks of the Python clients")
        for name in cluster.names:  # haproxy takes turns, so these reach every node
            work_of_all_kinds(scratch, prefix / "bin/hillock", url, name)
    finally:
        for process in (*pythons, *(ledger.process for ledger in ledgers)):
            process.kill()


def relayed(cluster: Cluster, name: str) -> int:
    return int(cluster.ask("stats", "relay_", at=name)["relay_conns_out"])


def work_of_all_kinds(scratch: pathlib.Path, command: pathlib.Path, url: str, name: str) -> None:
    def run(*args: object) -> str:
        return subprocess.run([str(word) for word in (command, "--server", url, *args)], capture_output=True, text=True, check=True,
                              timeout=WAIT_S).stdout

    (scratch / "blob").write_bytes(bytes(3_000_000))
    worker = Process([command, "--server", url, "work", f"t.Blob{name}", "--count", 1, "--exec", "wc -c"])
    contains(run("submit", f"t.Blob{name}", "--file", scratch / "blob", "--wait"), "3000000")
    equal(worker.end(), 0, worker.text)

    far = Broker(scratch / f"far-{name}")
    started = [Process([command, "--server", far.url, "serve", f"t.Echo{name}", "--exec", "cat"]),
               Process([command, "bridge", "--from", far.url, "--to", url]),
               Process([command, "--server", url, "subscribe", f"t.Event{name}"])]
    equal(run("call", f"t.Echo{name}", "-p", "over a bridge", "--wait").strip(), "over a bridge", "the answer")
    wait_until(lambda: [run("publish", f"t.Event{name}", "-p", "news")] and "news" in started[2].output(), "an event")
    for process in started:
        process.kill_group()


def nodes_that_name_no_address_serve_through_a_load_balancer(scratch: pathlib.Path) -> None:
    survive_faults(scratch, "none")


def advertised_addresses_that_lead_to_another_broker_get_no_task(scratch: pathlib.Path) -> None:
    other = Broker(scratch / "other")
    survive_faults(scratch, f"tcp://127.0.0.1:{other.port}")
    equal(other.ask("queue", "ls"), [], "queues of the other broker")


def a_follower_that_stops_costs_no_attempt(scratch: pathlib.Path) -> None:
    cluster = Cluster(scratch, cluster_advertise='"none"', cluster_election="1s").start()
    leader = cluster.whole()
    first, second = cluster.names.replace(leader, "")
    begun, gate = scratch / "begun", scratch / "gate"
    cluster.beside("work", "t.Once", "--exec", f"echo >>{begun}; until [ -e {gate} ]; do sleep 0.05; done; echo done", at=first + second)
    waiter = cluster.beside("submit", "t.Once", "-p", "x", "--never-again", "--wait", "-o", "json", at=first + second)
    wait_until(begun.exists, "the task has begun")
    equal(relayed(cluster, first), 2, "clients of the first follower")
    cluster.end(first, signal.SIGTERM)
    wait_until(lambda: relayed(cluster, second) == 2, "both are at the second follower")
    gate.touch()
    equal((waiter.end(), json.loads(waiter.output())["result"], begun.read_text()), (0, "done\n", "\n"), "the result of the only run")


def under_a_leader_of_the_release_a_follower_redirects(scratch: pathlib.Path) -> None:
    cluster = Mixed(scratch, release("0.2.0"))
    cluster.old = {"a"}
    if cluster.start().whole() != "a":
        cluster.lead("a")
    cluster.whole()
    for command in (cluster.prefix / "bin/hillock", HILLOCK):
        subprocess.run([command, "--server", cluster.url("b"), "submit", "t.Any", "-p", "x"], capture_output=True, check=True)
    equal((cluster.ready("t.Any"), cluster.ask("stats", "relay_", at="b")["relay_conns_total"]), (2, 0), "tasks, and relayed connections")


def a_node_with_relaying_off_redirects(scratch: pathlib.Path) -> None:
    cluster = Cluster(scratch, "ab", cluster_election="1s").start("a", cluster_relay="false").start("b")
    for leader, follower in ("ab", "ba"):
        if cluster.whole() != leader:
            cluster.lead(leader)
        cluster.whole()
        with client(cluster, follower, hello=False) as c:
            c.send("HELLO", versions=[1], session=c.session)
            refusal = c.expect("ERROR")
            equal((refusal["nodes"], refusal["store"]), (cluster.urls(leader + follower), 0), f"the redirect of {follower}")


def the_loopback_address_of_each_machine_is_its_own(scratch: pathlib.Path) -> None:
    """Runs last, because it leaves this process in a network namespace in which the nodes have addresses that are not loopback."""
    if ctypes.CDLL(None).unshare(CLONE_NEWNET) != 0:
        raise Skip("it needs root")
    subprocess.run(["sh", "-ec", "ip link set lo up; ip address add 10.9.0.1/24 dev lo"], check=True)
    cluster = Cluster(scratch, cluster_plain="true", cluster_election="1s", login_failures_max="1", login_penalty_max="1h")
    cluster.hosts = dict.fromkeys("abc", "10.9.0.1")
    cluster.start()
    cluster.says("a", "leader node=")
    leader = re.findall(r"leader node=(\w)", cluster.said("a"))[-1]
    first, second = cluster.names.replace(leader, "")
    for name in (first, second):
        wait_until(lambda name=name: login(cluster, name, "127.0.0.1") == "anonymous", f"{name} lets in a client of its own machine")
    equal(login(cluster, first, "10.9.0.2"), "PERMISSION", "a client of another machine, before the first principal")
    with client(cluster, first, hello=False) as c:
        c.socket.close()
        c.socket = socket.create_connection((cluster.hosts[first], port(cluster, first)), source_address=("127.0.0.1", 0))
        c.send("HELLO", versions=[1], session=c.session)
        c.expect("WELCOME")
        c.do("PrincipalAdd", "ops", spec=spec("AccessInfo", name="ops"))
    wait_until(lambda: login(cluster, first, "127.0.0.1", token="wrong") == "RESOURCE_EXHAUSTED", "a penalty")
    equal([login(cluster, name, "127.0.0.1", token="wrong") for name in (second, leader)], ["PERMISSION"] * 2, "at the other nodes")
    wait_until(lambda: re.search(rf"peer=127\.0\.0\.1:\d+@{first} ", cluster.said(leader)), "the leader's log names the node")


if __name__ == "__main__":
    main([nodes_that_name_no_address_serve_through_a_load_balancer, advertised_addresses_that_lead_to_another_broker_get_no_task,
          a_follower_that_stops_costs_no_attempt, under_a_leader_of_the_release_a_follower_redirects,
          a_node_with_relaying_off_redirects, the_loopback_address_of_each_machine_is_its_own])
