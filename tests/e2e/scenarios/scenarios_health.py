"""What a cluster says about its health, and what clients and blobs need while its members change.

Usage: run.py scenarios_health BUILD_DIR [TEST...]"""

import http.client
import os
import pathlib

import wire
from broker import WAIT_S, contains, equal, main, wait_until
from cluster import HOST, Cluster
from gateway import Gateway
from package import hillock


class Probed(Cluster):
    """Each node also answers /readyz."""

    def web_port(self, name: str) -> int:
        return self.port + 15 + ord(name) - ord("a")

    def command(self, name: str, **settings: str) -> list[object]:
        return [*super().command(name, **settings), "--listen", f"http://{HOST}:{self.web_port(name)}"]

    def readyz(self, name: str) -> tuple[int, str]:
        link = http.client.HTTPConnection(HOST, self.web_port(name), timeout=WAIT_S)
        try:
            link.request("GET", "/readyz")
            with link.getresponse() as answer:
                return answer.status, answer.read().decode()
        except ConnectionRefusedError:
            return 0, ""

    def block_blobs(self, name: str, blocked: bool) -> None:
        """A directory in the place of each blob that a has keeps this node from storing its copy."""
        for blob in self.scratch.glob("a/blobs/??/*-*"):
            path = self.scratch / name / blob.relative_to(self.scratch / "a")
            if blocked:
                (self.scratch / name).mkdir(0o700, exist_ok=True)
                path.mkdir(parents=True)
            else:
                path.rmdir()

    def put_blob(self) -> None:
        (self.scratch / "blob").write_bytes(os.urandom(100_000))
        self.run("blob", "put", self.scratch / "blob", "--pin", "kept")


def stats_and_show_answer_for_the_node_that_is_asked(scratch: pathlib.Path) -> None:
    cluster = Probed(scratch).start()
    first, last = cluster.followers()
    leader = cluster.leader()
    equal([cluster.ask("stats", at=at)["cluster_leads"] for at in (first, leader, first + leader)], [0, 1, 1], "cluster_leads")
    wait_until(lambda: [row["may_stop"] for row in cluster.rows(last).values()] == [True] * 3, "any node may stop")
    cluster.end(first)
    for at in (leader, last):
        wait_until(lambda: [name for name, row in cluster.rows(at).items() if row["may_stop"]] == [first], "only the stopped node may stop")
        contains(cluster.run("cluster", "show", at=at, status=3), "do not stop another node")
        wait_until(lambda: cluster.readyz(at)[0] == 200, "a survivor is ready")
    cluster.end(leader)
    for at in (last, ""):
        wait_until(lambda: cluster.ask("stats", at=at)["cluster_has_leader"] == 0, "the last node answers")
    equal((cluster.ask("stats", at=last)["cluster_may_lose"], cluster.readyz(last)[0]), (0, 503), "the last node")


def a_transfer_prints_the_old_leader_as_up(scratch: pathlib.Path) -> None:
    cluster = Cluster(scratch).start()
    cluster.fill("t.Backlog", 20000)  # the old leader loads these before it answers the new one
    for _ in range(4):
        equal(cluster.lead(cluster.followers()[-1]).count(" up "), 3, "nodes that are up")


def votes_wait_for_the_blobs(scratch: pathlib.Path) -> None:
    cluster = Probed(scratch).start()
    cluster.whole()
    cluster.lead("a")
    cluster.end("c")
    cluster.put_blob()
    cluster.block_blobs("c", True)
    cluster.start("c").says("c", "cannot write blobs/")
    wait_until(lambda: cluster.rows("b")["c"]["state"] == "mending", "c lacks the blob")
    wait_until(lambda: [name for name, row in cluster.rows("b").items() if row["may_stop"]] == ["c"],
               "only c, which does not count, may stop")
    equal(cluster.readyz("c"), (503, "this node lacks blobs or log entries, and is copying them\n"), "c")
    cluster.block_blobs("d", True)
    cluster.run("cluster", "add", "d", cluster.address("d"))
    cluster.names = "abcd"
    cluster.start("d").says("d", "cannot write blobs/")
    wait_until(lambda: "is still copying" in cluster.call(["cluster", "rm", "b"]).stderr, "the removal is refused with its reason")
    equal((cluster.rows("a")["d"]["role"], cluster.readyz("d")[0]), ("standby", 503), "d")
    for name in "cd":
        cluster.block_blobs(name, False)
    cluster.whole()
    cluster.says("a", "omits member d")
    contains(cluster.call(["doctor"]).stdout, "omits a member")
    wait_until(lambda: cluster.call(["cluster", "rm", "b"]).returncode == 0, "b is removed")


def clients_outlive_the_nodes_that_they_first_knew(scratch: pathlib.Path) -> None:
    cluster = Cluster(scratch).start("abc")
    cluster.whole()
    cluster.lead("a")
    gateway = Gateway(cluster.url("a"))
    wait_until(lambda: gateway.ask("POST", "/v1/submit/t.Other", b"x", None).status == 202, "the gateway has a client")
    cluster.beside("work", "t.Upper", "--exec", "tr a-z A-Z", at="a")
    with hillock.blocking.Client(cluster.url("a")) as client, wire.Connection(cluster.port, host=HOST, features=15) as released:
        equal(client.result(client.submit("t.Upper", "x"), WAIT_S), b"X", "a result")
        cluster.names = "abcde"
        for name in "de":
            cluster.run("cluster", "add", name, cluster.address(name))
        cluster.start("de").whole()
        cluster.lead("a")
        for name in "bc":
            wait_until(lambda: cluster.call(["cluster", "rm", name]).returncode == 0, f"{name} is removed")
        contains(released.expect("GOODBYE")["nodes"], cluster.url("d"))
        cluster.end("abc")
        equal(client.result(client.submit("t.Upper", "y", timeout=WAIT_S), WAIT_S), b"Y", "a result from the new nodes")
    wait_until(lambda: gateway.ask("GET", "/v1/cluster", status=None).status == 200, "a new client of the gateway")
    gateway.stop()


main([stats_and_show_answer_for_the_node_that_is_asked, votes_wait_for_the_blobs,
      a_transfer_prints_the_old_leader_as_up, clients_outlive_the_nodes_that_they_first_knew])
