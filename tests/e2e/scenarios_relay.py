#!/usr/bin/env python3
"""Clients that reach only a follower: what they can do, whom the leader takes them for, and what they see when the leader is gone.

Usage: scenarios_relay.py BUILD_DIR [TEST...]"""

import os
import pathlib
import re
import shutil
import signal
import socket
import subprocess
import sys
import threading

from broker import BUILD, HILLOCK, Broker, Process, Skip, contains, equal, main, wait_until
from cluster import Cluster
from gateway import Gateway
from rules import Client, code
from wire import Closed

sys.path.insert(0, str(pathlib.Path(__file__).parents[2] / "clientlib/python"))
import hillock.blocking  # noqa: E402

CERTS = BUILD / "tests/certs"
STEADY = {"cluster_election": "1s"}  # the leader stays on a loaded machine


def port(cluster: Cluster, name: str) -> int:
    return int(cluster.url(name).rsplit(":", 1)[1])


def client(cluster: Cluster, name: str, **hello: object) -> Client:
    return Client(port(cluster, name), host=cluster.hosts[name], **hello)


def stat(cluster: Cluster, name: str, figure: str) -> int:
    return int(cluster.ask("stats", figure, at=name)[figure])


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


class Guarded(Cluster):
    """Each node also has a unix socket, a TLS listener and a revocation list of its own."""

    def tls(self, name: str) -> str:
        return f"tls://{self.hosts[name]}:{port(self, name) + 5}"

    def unix(self, name: str) -> str:
        return f"unix://{self.scratch}/{name}.socket"

    def command(self, name: str, **settings: str) -> list[object]:
        files = {"tls_cert": CERTS / "server.pem", "tls_key": CERTS / "server.key", "tls_ca": CERTS / "cas.pem",
                 "tls_crl": shutil.copy(CERTS / "crl.pem", self.scratch / f"{name}.crl")}
        return [*super().command(name, **{key: f'"{path}"' for key, path in files.items()}, tls_verify="optional", **settings),
                "--listen", self.tls(name), "--listen", self.unix(name)]


def login(cluster: Cluster, name: str, source: str, **hello: object) -> str:
    """Returns the principal, or why there is none."""
    with Client(port(cluster, name), hello=False, host=cluster.hosts[name]) as c:
        c.socket.close()
        c.socket = socket.create_connection((cluster.hosts[name], port(cluster, name)), source_address=(source, 0))
        try:
            c.send("HELLO", versions=[1], session=c.session, **hello)
            answer = c.expect("WELCOME", "ERROR")
        except (Closed, OSError):  # the node has no store yet
            return "closed"
        return answer["principal"] or "anonymous" if answer.kind == "WELCOME" else code(answer)


def the_leader_sees_the_certificate_user_and_address_of_a_relayed_client(scratch: pathlib.Path) -> None:
    if not (CERTS / "done").exists():
        raise Skip("a build without TLS")
    cluster = Guarded(scratch, cluster_advertise='"none"', login_failures_max="2", login_penalty_max="1h", **STEADY).start()
    leader = cluster.whole()
    first, second = cluster.names.replace(leader, "")

    def admin(*args: object) -> str:
        return subprocess.run([str(word) for word in (HILLOCK, "--server", cluster.unix(first), *args)], capture_output=True, text=True,
                              check=True).stdout

    admin("principal", "add", "later", "--admin", "--certificates", "spiffe://example.com/later")
    token = re.findall(r"hlk1_\w+", admin("token", "add", "later"))[0]  # closed now: only the socket's user allows this
    equal(login(cluster, first, "127.0.0.7"), "PERMISSION", "a client without credentials")
    equal(login(cluster, first, "127.0.0.7", token=token), "later", "a client with a token")

    worker = Process([HILLOCK, "--server", cluster.tls(second), "--tls-ca", CERTS / "ca.pem", "--tls-cert", CERTS / "client-later.pem",
                      "--tls-key", CERTS / "client-later.key", "work", "t.Any", "--exec", "cat"],
                     env={**os.environ, "HILLOCK_TLS_SERVER_NAME": "localhost"})
    wait_until(lambda: "t.Any" in admin("worker", "ls"), "a worker that has only its certificate")
    with client(cluster, second, token=token, client="lister") as c:
        c.work()
        contains(admin("worker", "ls", "-o", "json"), '"%s:%d"' % c.socket.getsockname())

    shutil.copy(CERTS / "crl-later.pem", scratch / f"{second}.crl")
    cluster.nodes[second].process.send_signal(signal.SIGHUP)
    worker.wait_for("this client is not trusted any more")

    wait_until(lambda: login(cluster, first, "127.0.0.8", token="wrong") == "RESOURCE_EXHAUSTED" and
               login(cluster, second, "127.0.0.8", token="wrong") == "RESOURCE_EXHAUSTED", "the address is held back at every node")
    equal(login(cluster, first, "127.0.0.9", token="wrong"), "PERMISSION", "another address at the same follower")
    forged = token[:-1] + ("1" if token[-1] == "0" else "0")
    wait_until(lambda: [login(cluster, first, "127.0.0.8", token=t) for t in (forged, token, forged)] ==
               ["RESOURCE_EXHAUSTED", "later", "RESOURCE_EXHAUSTED"], "a valid token passes while its address is held back")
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


class Forwarder(threading.Thread):
    """A port that leads to `to`, which a test may change."""

    def __init__(self, host: str, to: tuple[str, int]):
        super().__init__(daemon=True)
        self.listener, self.to = socket.create_server((host, 0)), to
        self.url = "tcp://%s:%d" % self.listener.getsockname()
        self.start()

    def run(self) -> None:
        while True:
            near = self.listener.accept()[0]
            try:
                far = socket.create_connection(self.to)
            except OSError:
                near.close()
                continue
            for ends in ((near, far), (far, near)):
                threading.Thread(target=self.copy, args=ends, daemon=True).start()

    @staticmethod
    def copy(source: socket.socket, sink: socket.socket) -> None:
        with source:
            try:
                while data := source.recv(65536):
                    sink.sendall(data)
                sink.shutdown(socket.SHUT_WR)
            except OSError:
                pass


def a_client_moves_to_the_leader_only_where_that_address_leads_to_it(scratch: pathlib.Path) -> None:
    other = Broker(scratch / "other")
    cluster = Cluster(scratch, **STEADY)
    fronts = {name: Forwarder(cluster.hosts[name], (cluster.hosts[name], port(cluster, name))) for name in cluster.names}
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
    main([a_follower_serves_and_holds_little_for_a_slow_side, the_leader_sees_the_certificate_user_and_address_of_a_relayed_client,
          a_silent_leader_ends_relayed_connections_and_is_named_in_errors,
          a_client_moves_to_the_leader_only_where_that_address_leads_to_it])
