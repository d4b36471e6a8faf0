"""Clients that reach only a follower: slow sides, a leader that falls silent, thousands that reconnect, and moving to the leader.

Usage: run.py long_relay_clients BUILD_DIR [TEST...]"""

import contextlib
import os
import pathlib
import signal
import socket
import subprocess

from broker import BUILD, HILLOCK, Broker, Skip, contains, equal, main, wait_until
from cluster import Cluster
from gateway import Gateway
from package import hillock
from proxy import Proxy
from rules import code
from scenarios_relay import STEADY, client, port, stat
from wire import Closed


def a_follower_serves_and_holds_little_for_a_slow_side(scratch: pathlib.Path) -> None:
    cluster = Cluster(scratch, cluster_advertise='"none"', **STEADY).start()
    leader = cluster.whole()
    first, second = cluster.names.replace(leader, "")
    (scratch / "blob").write_bytes(content := os.urandom(1_500_000))
    worker = cluster.beside("work", "t.Copy", "--count", 1, "--exec", f"cat >{scratch}/copy; echo copied", at=second)
    contains(cluster.run("submit", "t.Copy", "--file", scratch / "blob", "--wait", at=first), "copied")
    equal((worker.end(), (scratch / "copy").read_bytes() == content), (0, True), "the worker's exit code and its copy of the blob")

    with client(cluster, first) as reader, client(cluster, first) as other:
        equal((reader.welcome["node"], bool(reader.welcome["nodes"])), (leader, False), "WELCOME")
        equal([stat(cluster, first, "relay_conns_out"), stat(cluster, first, "cluster_leads")], [2, 0], "the follower's own figures")
        wait_until(lambda: stat(cluster, leader, "relay_conns_in") == 2, "the leader counts both")
        equal(code(reader.ask("NodeReload")), "WRONG_STATE", "a reload that would reach another node")
        reader.work("t.Large", credit=1000)
        for _ in range(24):
            other.put("t.Large", 5, payload=bytes(200_000))  # the same link still carries this client
        equal(stat(cluster, first, "buffer_bytes") < 4 << 20, True, "the follower holds a small part of 24 MB")
        equal(sum(len(reader.task()["payload"]) for _ in range(120)), 24_000_000, "bytes that the slow reader gets in the end")
    wait_until(lambda: stat(cluster, first, "relay_conns_out") + stat(cluster, leader, "relay_conns_in") == 0, "both ends are gone")
    cluster.end("abc", signal.SIGTERM)


def a_silent_leader_ends_relayed_connections_and_is_named_in_errors(scratch: pathlib.Path) -> None:
    cluster = Cluster(scratch).start()
    leader = cluster.whole()
    first, second = cluster.names.replace(leader, "")
    gateway = Gateway(cluster.url(first))
    with client(cluster, first) as c:
        leader = c.welcome["node"]
        if leader == first:
            raise Skip("the leader has changed")
        cluster.end(cluster.names.replace(leader, "").replace(first, ""))
        cluster.nodes[leader].process.send_signal(signal.SIGSTOP)
        try:
            c.receive(())
            raise AssertionError("the relayed connection stays")
        except Closed:
            pass
    cluster.end(leader)
    words = f"{first} knows of no leader: the last known leader was {leader}"
    contains(cluster.run("submit", "t.Any", "-p", "x", "--timeout", "2s", at=first, status=4), words)
    wait_until(lambda: words in gateway.ask("GET", "/v1/queues", status=None).body.decode(), "the gateway names the last leader")
    try:
        with hillock.blocking.Client(cluster.url(first), timeout=2) as python:
            python.submit("t.Any", b"x")
        raise AssertionError("Python has no error")
    except hillock.Error as error:
        contains(str(error), words)


def thousands_of_relayed_workers_return_after_each_change_of_leader(scratch: pathlib.Path) -> None:
    cluster = Cluster(scratch, cluster_advertise='"none"', **STEADY).start()
    first, second = cluster.followers()

    def all_are_registered() -> None:
        leader = cluster.leader()
        wait_until(lambda: stat(cluster, leader, "entries") == 6000, f"all workers are registered at {leader}")
        wait_until(lambda: stat(cluster, first, "relay_conns_out") == (0 if leader == first else 6000), "one connection for each")

    with contextlib.ExitStack() as stack:
        for _ in range(3):  # each ends when its standard input is closed
            workers = stack.enter_context(subprocess.Popen([BUILD / "tests/idle_workers", cluster.url(first), "2000"],
                                                           stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True))
            equal(workers.stdout and workers.stdout.readline(), "ready 2000\n", "the output of the workers")
        all_are_registered()
        cluster.lead(second)
        equal(cluster.whole(), second, "the leader, while all workers reconnect")
        all_are_registered()
        cluster.end(second)
        wait_until(lambda: cluster.leader() != second, "another leader")
        all_are_registered()


def a_client_moves_to_the_leader_only_where_that_address_leads_to_it(scratch: pathlib.Path) -> None:
    other = Broker(scratch / "other")
    cluster = Cluster(scratch, **STEADY)
    fronts = {name: Proxy(port(cluster, name), cluster.hosts[name]) for name in cluster.names}
    for name, front in fronts.items():
        cluster.start(name, cluster_advertise=f'"{front.url}"')
    leader = cluster.whole()
    first, second = cluster.names.replace(leader, "")
    wait_until(lambda: all(row["url"] for row in cluster.rows(first).values()), "all nodes have checked their addresses")

    def submit_with_both() -> int:
        """Returns how many connections were relayed for it."""
        before = stat(cluster, first, "relay_conns_total")
        subprocess.run([HILLOCK, "--server", fronts[first].url, "submit", "t.Any", "-p", "x"], capture_output=True, check=True)
        with hillock.blocking.Client(fronts[first].url) as python:
            python.submit("t.Any", b"x")
        return stat(cluster, first, "relay_conns_total") - before

    wait_until(lambda: submit_with_both() == 0, "both libraries go to the leader")
    with socket.create_server((cluster.hosts[leader], 0)) as silent:
        for target in (("127.0.0.1", other.port), silent.getsockname()):
            fronts[leader].to = target
            equal(submit_with_both(), 2, f"relayed connections while the leader's address leads to {target}")
    equal(other.ask("queue", "ls"), [], "queues of the other broker")

    cluster.end(second)
    cluster.start(second, cluster_advertise=f'"tcp://127.0.0.1:{other.port}"').says(second, "leads to another service or broker")
    cluster.whole()
    with client(cluster, first) as c:
        equal(f":{other.port}" in c.welcome["nodes"], False, "clients are told of the other broker")


if __name__ == "__main__":
    main([a_follower_serves_and_holds_little_for_a_slow_side,
          a_silent_leader_ends_relayed_connections_and_is_named_in_errors,
          thousands_of_relayed_workers_return_after_each_change_of_leader,
          a_client_moves_to_the_leader_only_where_that_address_leads_to_it])
