"""A cordoned node does not lead, unless no other node can.

Usage: run.py long_cordon BUILD_DIR [TEST...]. The first run builds release 0.6.0 (tests/compat/release.sh)."""

import json
import pathlib
import signal
import subprocess

from broker import HILLOCK, contains, equal, main, offline, wait_until
from cluster import Cluster
from long_upgrade import Mixed, release


def doctor(cluster: Cluster) -> dict[str, tuple[str, str]]:
    return {row["check"]: (row["state"], row["detail"]) for row in json.loads(cluster.call(["doctor", "-o", "json"]).stdout)}


def cordoned(cluster: Cluster, at: str = "") -> str:
    return "".join(name for name, row in cluster.rows(at).items() if row["cordoned"])


def await_leader(cluster: Cluster, names: str) -> None:
    wait_until(lambda: cluster.leader() in names, f"one of {names} leads")


def a_cordoned_leader_hands_over_and_stays_a_follower(scratch: pathlib.Path) -> None:
    cluster = Cluster(scratch).start()
    cluster.whole()
    cluster.lead("a")
    cluster.whole()

    rows = {row["name"]: row for row in cluster.ask("cluster", "cordon", "a")}
    equal((rows["a"]["role"], [row["cordoned"] for row in rows.values()]), ("follower", [True, False, False]), "the output")
    contains(cluster.run("cluster", "transfer", "a", status=5), "it is cordoned")
    state, detail = doctor(cluster)["cordon"]
    equal((state, detail.split(";")[0]), ("warn", "cordoned: a"), "doctor")

    cluster.end("a")
    cluster.start("a")
    leader = cluster.whole()
    equal((cordoned(cluster), cluster.ask("stats", at="a")["cluster_cordoned"]), ("a", 1), "the cordon after a crash")

    other = "bc".replace(leader, "")
    cluster.end(leader, signal.SIGTERM)
    await_leader(cluster, other)
    equal("election node=a" in cluster.said("a").rsplit("cluster cordon", 1)[1], False, "it has been elected since the cordon")

    cluster.start(leader).whole()
    cluster.run("cluster", "uncordon", "a")
    cluster.end("a")
    cluster.start("a").whole()
    cluster.lead("a")
    equal((cordoned(cluster), "cordon" in doctor(cluster)), ("", False), "a cordon after its end")


def a_cordoned_node_leads_if_no_other_can(scratch: pathlib.Path) -> None:
    cluster = Cluster(scratch).start()
    cluster.whole()
    cluster.run("cluster", "cordon", "a")
    cluster.lead("b")
    cluster.whole()

    cluster.end("c")
    wait_until(lambda: cluster.rows("b")["c"]["state"] == "down", "the leader has noticed that c is down")
    contains(cluster.run("cluster", "transfer", status=5), "every follower that could lead is cordoned")
    cluster.fill("t.Kept", 3)
    cluster.end("b")
    cluster.start("c")  # it lacks these tasks, so only a can be elected
    cluster.says("a", "this node is cordoned, so it is transferring the leadership to c")
    await_leader(cluster, "c")
    equal(cluster.ready("t.Kept"), 3, "the tasks")

    contains(cluster.run("cluster", "cordon", "c", status=3), "no other node has taken the lead")
    contains(doctor(cluster)["cordon"][1], "cordoned: a, c; the leader is cordoned")
    cluster.start("b")
    await_leader(cluster, "b")


def a_node_that_cannot_store_it_is_refused(scratch: pathlib.Path) -> None:
    cluster = Cluster(scratch).start()
    down, unwritable = cluster.followers()
    contains(cluster.run("cluster", "cordon", "x", status=2), "not a member")
    complete = [HILLOCK, "completion", "words", "--", "--server", cluster.urls(), "cluster", "cordon", ""]
    wait_until(lambda: subprocess.check_output(complete, text=True).split() == list("abc"), "the names are completed")

    (scratch / unwritable / "cordon.tmp").mkdir()
    contains(cluster.run("cluster", "cordon", unwritable, status=5), "has not confirmed")
    cluster.says(unwritable, 'cannot write the file "cordon"')

    cluster.end(down)
    wait_until(lambda: cluster.rows()[down]["state"] == "down", "the node is down")
    contains(cluster.run("cluster", "cordon", down, status=5), "it is down")
    equal(cordoned(cluster), "", "the cordoned nodes")


def doctor_names_each_node_without_a_claim_wait(scratch: pathlib.Path) -> None:
    cluster = Cluster(scratch).start()
    cluster.whole()
    equal("claim wait" in doctor(cluster), False, "a row with the default")

    cluster.end("c", signal.SIGTERM)
    cluster.start("c", claim_wait="0").whole()
    cluster.lead("a")
    cluster.whole()
    contains(doctor(cluster)["claim wait"][1], "claim_wait is 0 on node c")
    cluster.lead("c")
    equal(doctor(cluster)["claim wait"][0], "warn", "the row for the leader")


def the_release_is_refused_and_ignores_a_cordon(scratch: pathlib.Path) -> None:
    cluster = Mixed(scratch, release("0.6.0"))
    cluster.old = {"c"}
    cluster.start().whole()
    cluster.lead("c")
    contains(cluster.run("cluster", "cordon", "a", status=5), "UNSUPPORTED")

    cluster.lead("b")
    cluster.whole()
    contains(cluster.run("cluster", "cordon", "c", status=5), "older than 0.7.0")
    cluster.run("cluster", "cordon", "a")

    cluster.lead("c")
    cluster.whole()
    cluster.call(["cluster", "transfer", "a"])  # that leader knows no cordon
    cluster.says("a", "this node is cordoned, so it is transferring the leadership")
    await_leader(cluster, "bc")

    cluster.whole()
    cluster.end("a", signal.SIGTERM)
    equal(offline("fsck", scratch / "a").returncode, 0, "fsck")
    cluster.old.add("a")
    cluster.start("a").whole()
    cluster.lead("a")


main([a_cordoned_leader_hands_over_and_stays_a_follower, a_cordoned_node_leads_if_no_other_can, a_node_that_cannot_store_it_is_refused,
      doctor_names_each_node_without_a_claim_wait, the_release_is_refused_and_ignores_a_cordon])
