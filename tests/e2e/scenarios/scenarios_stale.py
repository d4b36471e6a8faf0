"""Nodes from before a recovery come back with their old directories.

Usage: run.py scenarios_stale BUILD_DIR [TEST...]"""

import http.client
import pathlib
import shutil

from broker import WAIT_S, contains, equal, main, offline, wait_until
from cluster import HOST, Cluster

FAST = {"cluster_election": "200ms"}


class Probed(Cluster):
    """Node b also answers /readyz."""

    def command(self, name: str, **settings: str) -> list[object]:
        return [*super().command(name, **settings), *(["--listen", f"http://{HOST}:{self.port + 15}"] if name == "b" else [])]

    def readyz(self) -> str:
        link = http.client.HTTPConnection(HOST, self.port + 15, timeout=WAIT_S)
        link.request("GET", "/readyz")
        with link.getresponse() as answer:
            return f"{answer.status} {answer.read().decode()}"


def recover(cluster: Cluster, name: str) -> None:
    equal(offline("recover", cluster.scratch / name).returncode, 0, f"recover {name}")


def seen(cluster: Cluster, at: str) -> list[str]:
    return [row["role"] if row["role"] == "stale" else row["state"] for row in cluster.rows(at).values()]


def stopped_cluster(scratch: pathlib.Path) -> Probed:
    cluster = Probed(scratch, "abc", "tcp", **FAST).start()
    cluster.lead("a")
    cluster.fill("t.Old", 10)
    cluster.end("abc")
    return cluster


def the_side_from_before_a_recovery_stops_serving(scratch: pathlib.Path) -> None:
    cluster = stopped_cluster(scratch)
    for _ in range(2):
        recover(cluster, "a")
        cluster.start("a").fill("t.New", 5)
        cluster.end("a")
    cluster.start("abc")
    wait_until(lambda: seen(cluster, "a") == ["up", "stale", "stale"], "a names the stale nodes")
    for name in "bc":
        wait_until(lambda: seen(cluster, name) == ["recovered", "stale", "stale"], f"{name} knows that it is stale")
        cluster.says(name, "this node is stale")
    contains(cluster.readyz(), "503 this node is stale")
    contains(cluster.run("cluster", "show", at="b", status=3), "from before a recovery")
    contains(cluster.run("--timeout", "1s", "doctor", at="bc", status=4), "this node is stale")
    contains(cluster.run("doctor", at="a", status=3), "b is stale, c is stale")
    equal(cluster.ask("queue", "show", "t.New", at="bca")["ready"], 10, "tasks, for a client that tries the stale nodes first")
    for name in "bc":
        cluster.end(name)
        shutil.move(scratch / name, scratch / f"{name}.old")
        cluster.start(name)
    cluster.whole()
    equal((cluster.ready("t.Old"), cluster.ready("t.New")), (10, 10), "tasks")


def a_recovery_by_mistake_ends_when_that_node_stops(scratch: pathlib.Path) -> None:
    cluster = stopped_cluster(scratch)
    cluster.start("bc").fill("t.Real", 5)
    recover(cluster, "a")
    for way_out in ("stop", "empty"):
        cluster.start("a")
        for name in "bc":
            wait_until(lambda: seen(cluster, name) == ["recovered", "stale", "stale"], f"{name} stops serving")
        cluster.says("b", "If the recovery was a mistake, stop a")
        equal(cluster.call(["--timeout", "1s", "submit", "t.Real", "--payload", "x"], "bc").returncode, 4, "a submit at the stale side")
        cluster.end("a")
        if way_out == "empty":
            cluster.wipe("a")
            cluster.start("a").whole()
        cluster.fill("t.Real", 5)
    equal(cluster.ready("t.Real"), 15, "tasks")


def two_recoveries_of_one_cluster_are_not_ranked(scratch: pathlib.Path) -> None:
    cluster = stopped_cluster(scratch)
    for name in "ab":
        recover(cluster, name)
    cluster.start("ab")
    for name, states in (("a", ["up", "diverged", "down"]), ("b", ["diverged", "up", "down"])):
        wait_until(lambda: seen(cluster, name) == states, f"the view of {name}")
        cluster.says(name, "cannot tell which is the later one")
        contains(cluster.run("cluster", "show", at=name, status=3), "keep its data directories")
    cluster.end("b")
    wait_until(lambda: seen(cluster, "a") == ["up", "down", "down"], "the warning ends when one side has stopped")


main([the_side_from_before_a_recovery_stops_serving, a_recovery_by_mistake_ends_when_that_node_stops,
      two_recoveries_of_one_cluster_are_not_ranked])
