"""How current the backup of a cluster node is, and what becomes of a copy that runs beside its cluster.

Usage: run.py long_current_backups BUILD_DIR [TEST...]. The first run builds release 0.5.0 (tests/compat/release.sh)."""

import json
import pathlib
import signal
import subprocess
import time

from broker import HILLOCK, WAIT_S, Broker, contains, equal, main, offline, wait_until
from cluster import Cluster
from long_upgrade import Mixed, release

SOON = ("--timeout", "3s")


def tasks_in(cluster: Cluster, backup: pathlib.Path) -> int:
    restored = backup.with_suffix(".restored")
    contains(cluster.call(["restore", backup, restored]).stderr, "this is the backup of a cluster node, and its data is complete up to")
    return int(Broker(restored).ask("queue", "show", "t.Kept")["ready"])


def a_follower_that_was_paused_catches_up_first(scratch: pathlib.Path) -> None:
    cluster = Cluster(scratch).start()
    name = cluster.followers()[0]
    cluster.nodes[name].process.send_signal(signal.SIGSTOP)
    cluster.fill("t.Kept", 2000)
    contains(cluster.run("backup", scratch / name, scratch / "backup", "--timeout", "300ms", status=3), "its process or its disk hangs")

    started_ms = time.time() * 1000
    backup = cluster.beside("backup", scratch / name, scratch / "backup", "-o", "json", "--timeout", f"{WAIT_S}s")
    cluster.nodes[name].process.send_signal(signal.SIGCONT)
    equal(backup.end(), 0, backup.text)
    result = json.loads(backup.output())
    equal((result["current"], started_ms <= result["complete_up_to_ms"] <= time.time() * 1000), (True, True), str(result))
    equal(tasks_in(cluster, scratch / "backup"), 2000, "tasks")


def a_node_without_a_majority_is_backed_up_only_on_request(scratch: pathlib.Path) -> None:
    cluster = Cluster(scratch).start()
    leader = cluster.whole()
    cluster.fill("t.Kept", 10)
    equal(cluster.ask("backup", scratch / leader, scratch / "of_the_leader")["current"], True, "the backup of the leader")
    cluster.end(cluster.names.replace(leader, ""))
    ended_ms = time.time() * 1000
    wait_until(lambda: cluster.ask("stats", at=leader)["cluster_leads"] == 0, "its lease ends")

    contains(cluster.run("backup", scratch / leader, scratch / "backup", *SOON, status=3), "that it is current: it is cut off")
    equal((scratch / "backup").exists(), False, "a backup")
    piped = subprocess.run([HILLOCK, "backup", scratch / leader, "-", *SOON], capture_output=True, timeout=WAIT_S, check=False)
    equal((piped.returncode, piped.stdout), (3, b""), "an archive")

    accepted = cluster.call(["backup", scratch / leader, scratch / "backup", "--accept-behind", "-o", "json", *SOON])
    result = json.loads(accepted.stdout)
    contains(accepted.stderr, "warning: this cluster node cannot confirm")
    equal((accepted.returncode, result["current"], result["complete_up_to_ms"] < ended_ms + 500), (0, False, True), str(result))

    # A restart without a leader does not lose the time.
    cluster.end(leader)
    cluster.start(leader)
    wait_until(lambda: cluster.rows(leader), "it answers")
    cluster.run("backup", scratch / leader, scratch / "again", *SOON, status=3)
    cluster.end(leader)
    stopped = cluster.call(["backup", scratch / leader, scratch / "stopped", "-o", "json"])
    contains(stopped.stderr, "warning: this cluster node is stopped")
    equal((stopped.returncode, json.loads(stopped.stdout)["complete_up_to_ms"]), (0, result["complete_up_to_ms"]), "a stopped node")
    equal(tasks_in(cluster, scratch / "stopped"), 10, "tasks")


def a_follower_confirms_with_a_leader_of_a_release(scratch: pathlib.Path) -> None:
    cluster = Mixed(scratch, release("0.5.0"))
    cluster.settings["cluster_election"] = "1s"  # a confirmation then takes longer than SOON
    cluster.old.remove("c")
    cluster.start().whole()
    cluster.lead("a")
    cluster.fill("t.Kept", 10)
    equal(cluster.ask("backup", scratch / "c", scratch / "backup", "--timeout", "25s")["current"], True, "the backup of the new node")
    equal(tasks_in(cluster, scratch / "backup"), 10, "tasks")

    contains(cluster.run("backup", scratch / "c", scratch / "hurried", *SOON, status=3), "its leader runs a version before 0.6.0")
    contains(cluster.run("backup", scratch / "b", scratch / "old", *SOON, status=3), "it runs a version before 0.6.0")
    equal(cluster.ask("backup", scratch / "b", scratch / "old", "--accept-behind", *SOON)["complete_up_to_ms"], None, "its time")


def sides(cluster: Cluster, at: str) -> str:
    rows = json.loads(cluster.call(["doctor", "-o", "json"], at).stdout)
    return "".join(f"{row['state']} {row['detail']}" for row in rows if row["check"] == "sides")


def old_nodes_beside_a_single_broker_are_announced_and_found(scratch: pathlib.Path) -> None:
    cluster = Cluster(scratch).start()
    cluster.whole()
    equal(sides(cluster, "abc"), "", "a whole cluster")
    cluster.end("abc")
    contains(offline("recover", scratch / "a").stdout, "keep the settings cluster and cluster_key")

    alone = {"cluster": "{}", "cluster_key": '""'}
    cluster.start("a", **alone).says("a", "left_cluster")
    cluster.start("bc").fill("t.Kept", 1)
    wait_until(lambda: cluster.rows("b").get("c", {}).get("state") == "up", "the old nodes have a leader")
    for order in ("abc", "bca"):
        contains(sides(cluster, order), "fail ")
        contains(sides(cluster, order), "have diverged through a recovery or a restore")

    cluster.end("bc")
    equal(sides(cluster, "aabc"), "", "one broker, named twice")
    equal(offline("recover", scratch / "b").returncode, 0, "a second recovery")
    cluster.start("b", **alone)
    wait_until(lambda: "(a single broker) and" in sides(cluster, "ab"), "two single brokers are found")


def removed_nodes_cannot_return_after_the_way_back_to_one(scratch: pathlib.Path) -> None:
    cluster = Cluster(scratch).start()
    cluster.whole()
    cluster.lead("a")
    cluster.fill("t.Kept", 10)
    for name in "bc":
        wait_until(lambda name=name: cluster.call(["cluster", "rm", name]).returncode == 0, f"{name} is removed")
    cluster.end("bca", signal.SIGTERM)
    equal("warning" in offline("recover", scratch / "a").stdout, False, "a warning")

    cluster.start("a", cluster="{}", cluster_key='""').start("bc")
    equal(cluster.ask("queue", "show", "t.Kept", at="a")["ready"], 10, "tasks")
    cluster.run("queue", "ls", *SOON, at="bc", status=4)


main([a_follower_that_was_paused_catches_up_first, a_node_without_a_majority_is_backed_up_only_on_request,
      a_follower_confirms_with_a_leader_of_a_release, old_nodes_beside_a_single_broker_are_announced_and_found,
      removed_nodes_cannot_return_after_the_way_back_to_one])
