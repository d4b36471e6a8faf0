"""Nodes from before a recovery come back with their old directories, and nodes that only look like a recovery stop nobody.

Usage: run.py scenarios_stale BUILD_DIR [TEST...]"""

import pathlib
import shutil

from broker import contains, equal, main, offline, wait_until
from cells import make_copy
from cluster import Cluster, Probed

FAST = {"cluster_election": "200ms"}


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


def a_removed_node_that_is_recovered_stops_nobody(scratch: pathlib.Path) -> None:
    """It keeps its name, its address, the key and the old list of nodes."""
    cluster = Cluster(scratch, "abcd", **FAST).start()
    cluster.whole()
    cluster.lead("a")
    cluster.fill("t.Old", 10)
    cluster.run("cluster", "rm", "d")
    wait_until(lambda: all("d" not in cluster.rows(name) for name in "abc"), "all nodes know of the removal")

    cluster.end("d")
    recover(cluster, "d")
    cluster.start("d")
    for name in "abc":
        cluster.says(name, "it is not a member")
        equal(seen(cluster, name), ["up", "up", "up"], f"the view of {name}")
    cluster.says("d", "diverged")
    assert "is stale" not in cluster.said("d"), cluster.said("d")

    # These processes have not seen the removal.
    cluster.end("abc")
    for name in "abc":
        (scratch / f"{name}.log").unlink()
    cluster.start("abc")
    for name in "abc":
        cluster.says(name, "it is not a member")
        wait_until(lambda: seen(cluster, name) == ["up", "up", "up"], f"the view of {name}")
        assert "is stale" not in cluster.said(name), cluster.said(name)

    # Adding it again is refused. If it is added while it is down, it still has no say.
    contains(cluster.run("cluster", "add", "d", cluster.address("d"), at="abc", status=5), "it has a recovered store of its own")
    cluster.end("d")
    wait_until(lambda: cluster.call(["cluster", "add", "d", cluster.address("d")], "abc").returncode == 0, "d is added")
    cluster.start("d")
    for name in "abc":
        wait_until(lambda: seen(cluster, name)[3:] not in ([], ["down"]), f"{name} sees d")
        equal(seen(cluster, name)[:3], ["up", "up", "up"], f"the view of {name}")
        assert "this node is stale" not in cluster.said(name), cluster.said(name)
    wait_until(lambda: seen(cluster, "d")[:3] == ["diverged"] * 3, "the view of d")
    equal(cluster.ask("queue", "show", "t.Old", at="abc")["ready"], 10, "tasks")


def a_cell_on_the_machine_of_a_member_does_not_stop_its_source(scratch: pathlib.Path) -> None:
    cluster = Cluster(scratch, **FAST).start()
    cluster.whole()
    cluster.lead("a")
    cluster.fill("t.Old", 10)
    cluster.run("--namespace", "shop", "submit", "t.Old", "--payload", "x")
    cluster.run("namespace", "pause", "shop", "--to", "other", "--drain", "0s")

    cluster.end("c")
    cluster.wipe("c")
    make_copy(scratch / "a", scratch / "c", "shop")
    cluster.start("c", cluster=f'{{"c={cluster.address("c")}"}}')
    for name in "ab":
        cluster.says(name, "it belongs to another cell")
        wait_until(lambda: seen(cluster, name) == ["up", "up", "foreign"], f"the view of {name}")
        assert "is stale" not in cluster.said(name), cluster.said(name)
    equal(cluster.ask("queue", "show", "t.Old", at="ab")["ready"], 10, "tasks")


def a_recovery_under_a_new_name_stops_the_old_nodes_that_it_lists(scratch: pathlib.Path) -> None:
    cluster = stopped_cluster(scratch)
    shutil.move(scratch / "a", scratch / "d")
    recover(cluster, "d")
    cluster.start("bc")

    cluster.names = "dbc"
    cluster.start("d")
    for name in "bc":
        cluster.says(name, "this node is stale")
    wait_until(lambda: seen(cluster, "d") == ["stale", "stale", "up"], "d names the stale nodes")


def nodes_that_never_saw_a_removal_learn_of_it(scratch: pathlib.Path) -> None:
    cluster = Probed(scratch, "abcd", "tcp", **FAST).start()
    cluster.lead("a")
    cluster.end("d")
    cluster.run("cluster", "rm", "d", at="abc")
    known = (scratch / "a" / "names").read_bytes()

    harms = {"a": lambda: shutil.rmtree(scratch / "a"), "b": lambda: (scratch / "b" / "names").write_bytes(b"\xff" * len(known))}
    for name, harm in harms.items():
        cluster.end(name)
        harm()
        cluster.start(name)
        file = scratch / name / "names"
        wait_until(lambda file=file: file.exists() and file.read_bytes() == known, f"{name} has the names again")
        wait_until(lambda: seen(cluster, "c") == ["up", "up", "up"], f"{name} is up")

    cluster.end("abc")
    recover(cluster, "d")
    cluster.start("abd")
    for name in "ab":
        cluster.says(name, "it is not a member")
        assert "this node is stale" not in cluster.said(name), cluster.said(name)


main([the_side_from_before_a_recovery_stops_serving, a_recovery_by_mistake_ends_when_that_node_stops,
      two_recoveries_of_one_cluster_are_not_ranked, a_removed_node_that_is_recovered_stops_nobody,
      a_cell_on_the_machine_of_a_member_does_not_stop_its_source, a_recovery_under_a_new_name_stops_the_old_nodes_that_it_lists,
      nodes_that_never_saw_a_removal_learn_of_it])
