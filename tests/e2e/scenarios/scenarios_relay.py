"""Clients that reach only a follower: whom the leader takes them for, and how events reach them.
The slower tests are in long_relay_clients.py.

Usage: run.py scenarios_relay BUILD_DIR [TEST...]"""

import os
import pathlib
import re
import shutil
import signal
import socket
import subprocess

from broker import BUILD, HILLOCK, WAIT_S, Process, Skip, contains, equal, main, wait_until
from cluster import Cluster
from rules import Client, code, spec
from wire import Closed, crc32c

CERTS = BUILD / "tests/certs"
STEADY = {"cluster_election": "1s"}  # the leader stays on a loaded machine


def port(cluster: Cluster, name: str) -> int:
    return int(cluster.url(name).rsplit(":", 1)[1])


def client(cluster: Cluster, name: str, **hello: object) -> Client:
    return Client(port(cluster, name), host=cluster.hosts[name], **hello)


def stat(cluster: Cluster, name: str, figure: str) -> int:
    return int(cluster.ask("stats", figure, at=name)[figure])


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
    worker.wait_for("this client is no longer trusted")

    wait_until(lambda: login(cluster, first, "127.0.0.8", token="wrong") == "RESOURCE_EXHAUSTED" and
               login(cluster, second, "127.0.0.8", token="wrong") == "RESOURCE_EXHAUSTED", "the address is held back at every node")
    equal(login(cluster, first, "127.0.0.9", token="wrong"), "PERMISSION", "another address at the same follower")
    forged = token[:-1] + ("1" if token[-1] == "0" else "0")
    wait_until(lambda: [login(cluster, first, "127.0.0.8", token=t) for t in (forged, token, forged)] ==
               ["RESOURCE_EXHAUSTED", "later", "RESOURCE_EXHAUSTED"], "a valid token passes while its address is held back")
    cluster.end("abc", signal.SIGTERM)


def an_event_crosses_to_a_follower_once(scratch: pathlib.Path) -> None:
    events = [os.urandom(size) for size in (5001, 70_000, 3, 0, 20_000, 9999)]
    payload = b"".join(events)
    cluster = Cluster(scratch, cluster_advertise='"none"', **STEADY).start()
    leader = cluster.whole()
    follower = cluster.names.replace(leader, "")[0]
    subscribers = [client(cluster, follower) for _ in range(100)]
    for n, c in enumerate(subscribers):
        equal(code(c.subscribe(("news.Item", "news.*")[n % 2], n + 1, credit=1 + n % 7)), "OK", "the subscription")
    with client(cluster, follower, vnet="other") as outsider, client(cluster, leader) as publisher:
        equal(code(outsider.subscribe("news.*")), "OK", "the subscription in another namespace")
        before = stat(cluster, follower, "relay_link_bytes_total")
        publisher.send("PUBLISH", payload, head=spec("EventHead", type="news.Item"), sizes=[len(event) for event in events],
                       crc=crc32c(payload), number=1, id_hi=1, id_lo=1)
        for n, c in enumerate(subscribers):
            with c:
                equal(c.event() == b"".join(events[:1 + n % 7]), True, f"subscriber {n} gets what its credit allows")
                if rest := events[1 + n % 7:]:
                    c.send("EVENT_CREDIT", items=[{"entry": n + 1, "credit": len(rest)}])
                    equal(c.event() == b"".join(rest), True, f"subscriber {n} gets the other events")
        crossed = stat(cluster, follower, "relay_link_bytes_total") - before
        print(f"{crossed} bytes on the link for 100 times {len(payload)}")
        equal(crossed // len(payload), 1, "copies of the events on the link")
        outsider.none("EVENTS")
    cluster.end("abc", signal.SIGTERM)


def a_follower_that_stops_passes_on_what_the_leader_has_delivered(scratch: pathlib.Path) -> None:
    """An at-most-once task that does not reach its worker ends as lost."""
    payload = os.urandom(40_000)  # more than the first credit of a relayed connection
    cluster = Cluster(scratch, cluster_advertise='"none"', stop_timeout="1h", **STEADY).start()
    leader = cluster.whole()
    name = cluster.names.replace(leader, "")[0]
    follower = cluster.nodes[name]
    with client(cluster, name) as worker, client(cluster, leader) as producer:
        worker.work("t.Once")
        follower.process.send_signal(signal.SIGSTOP)
        producer.put("t.Once", payload=payload, redelivery=1)
        wait_until(lambda: producer.round_trip()["delivered_total"] == 1, "the leader has sent the task")
        follower.process.send_signal(signal.SIGTERM)
        follower.process.send_signal(signal.SIGCONT)
        equal(worker.task()["payload"] == payload, True, "the task arrives")
        equal(producer.round_trip()["delivered_total"], 1, "it is counted once")
        while worker.socket.recv(4096):
            pass
    equal(follower.process.wait(WAIT_S), 0, "the follower does not wait for stop_timeout")


if __name__ == "__main__":
    main([the_leader_sees_the_certificate_user_and_address_of_a_relayed_client, an_event_crosses_to_a_follower_once,
          a_follower_that_stops_passes_on_what_the_leader_has_delivered])
