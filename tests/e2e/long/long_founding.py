"""A cluster has grown from one node, whose setting `cluster` still lists only itself. Then that node loses its disk.

Usage: run.py long_founding BUILD_DIR [TEST...]"""

import pathlib
import signal

from broker import contains, equal, main, wait_until
from cluster import Cluster


def grown(scratch: pathlib.Path) -> Cluster:
    """Node a is stopped and empty; b and c run."""
    cluster = Cluster(scratch, "a").start()
    cluster.fill("t.Kept", 5)
    for name in "bc":
        cluster.names += name
        cluster.run("cluster", "add", name, cluster.address(name))
        cluster.start(name).whole()
    cluster.says("a", "omits member")
    cluster.end("a")
    cluster.wipe("a")
    return cluster


def start_alone(cluster: Cluster) -> None:
    cluster.start("a", cluster=f'{{"a={cluster.address("a")}"}}')


def it_joins_members_that_connect_late(scratch: pathlib.Path) -> None:
    cluster = grown(scratch)
    cluster.end("bc")
    start_alone(cluster)
    wait_until(lambda: cluster.said("a").count("a store is created") == 2, "a waits")
    cluster.start("b").says("a", "b already has a store")
    cluster.end("b")
    cluster.run("queue", "ls", "--timeout", "6s", at="a", status=4)
    equal((scratch / "a/identity").exists(), False, "a store on a")
    cluster.start("bc").whole()
    equal(cluster.ready("t.Kept"), 5, "tasks")


def a_second_store_stops_serving_when_a_member_connects(scratch: pathlib.Path) -> None:
    cluster = grown(scratch)
    cluster.end("bc")
    start_alone(cluster)
    cluster.run("submit", "t.Second", "--timeout", "30s", at="a")
    cluster.start("bc").says("a", "serves no clients from now on")
    for _ in range(2):
        contains(cluster.run("submit", "t.Second", "--timeout", "2s", at="a", status=4), "second store")
        cluster.end("a", signal.SIGTERM)
        start_alone(cluster)
    equal(cluster.ready("t.Kept"), 5, "tasks, asked of all nodes")


main([it_joins_members_that_connect_late, a_second_store_stops_serving_when_a_member_connects])
