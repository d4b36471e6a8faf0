"""What a cluster reports about its elections, and a change of cluster_election while it serves.

Usage: run.py long_elections BUILD_DIR [TEST...]. The first run builds release 0.5.0 (tests/compat/release.sh)."""

import json
import pathlib
import re
import signal

from broker import contains, equal, main, wait_until
from cluster import Cluster
from disks import freezable_disk, frozen
from long_upgrade import Mixed, release

STEADY = "1s"  # on a loaded machine, no election should happen by itself
RECENT = "cluster_elections_unplanned_last_hour"


def doctor(cluster: Cluster, at: str = "") -> dict[str, tuple[str, str]]:
    return {row["check"]: (row["state"], row["detail"]) for row in json.loads(cluster.call(["doctor", "-o", "json"], at).stdout)}


def causes(cluster: Cluster, name: str) -> list[str]:
    return re.findall(r"cluster election .* cause=(\w+)", cluster.said(name))


def await_other_leader(cluster: Cluster, leader: str) -> None:
    others = cluster.names.replace(leader, "")
    wait_until(lambda: any(row["role"] == "leader" and name != leader for name, row in cluster.rows(others).items()), "another leader")


def pause_leader(cluster: Cluster) -> str:
    leader = cluster.whole()
    cluster.nodes[leader].process.send_signal(signal.SIGSTOP)
    await_other_leader(cluster, leader)
    cluster.nodes[leader].process.send_signal(signal.SIGCONT)
    return leader


def kill_leader(cluster: Cluster) -> str:
    leader = cluster.whole()
    cluster.end(leader)
    await_other_leader(cluster, leader)
    cluster.start(leader)
    return leader


def await_timeouts(data: pathlib.Path) -> None:
    """Waits for more than two election timeouts of this node, which rewrites its file "probe" at that interval."""
    notes: set[bytes] = set()

    def has_seen_three() -> bool:
        notes.add((data / "probe").read_bytes())
        return len(notes) >= 3
    wait_until(has_seen_three, "some timeouts pass")


def planned_changes_are_logged_and_alarm_nobody(scratch: pathlib.Path) -> None:
    cluster = Cluster(scratch, cluster_election=STEADY).start()
    cluster.whole()
    cluster.lead("b")
    cluster.lead("c")
    cluster.end("c", signal.SIGTERM)
    cluster.start("c").whole()
    equal(causes(cluster, "a"), ["start", "transfer", "transfer", "transfer"], "the causes")
    equal(doctor(cluster)["elections"], ("ok", "0 unplanned in the last hour"), "doctor")
    equal(cluster.ask("stats", at="a")["cluster_elections_total"], 4, "elections")


def a_leader_that_keeps_changing_is_reported_by_every_node(scratch: pathlib.Path) -> None:
    cluster = Cluster(scratch, cluster_election=STEADY).start()
    paused = pause_leader(cluster)
    cluster.whole()
    for name in "abc":
        contains(cluster.said(name), f"previous={paused} term=")
        equal(causes(cluster, name)[-1], "silent", f"the cause in the log of {name}")
    equal(doctor(cluster)["elections"][0], "ok", "doctor after one election")

    kill_leader(cluster)
    restarted = kill_leader(cluster)
    leader = cluster.whole()
    equal(causes(cluster, leader)[-1], "disconnected", "the cause")
    equal([cluster.ask("stats", at=name)[RECENT] for name in "abc"], [3, 3, 3], "the count of each node")
    equal(cluster.ask("stats", at=restarted)["cluster_elections_unplanned_total"], 0, "since its start")

    state, detail = doctor(cluster)["elections"]
    equal((state, "3 unplanned elections" in detail), ("warn", True), detail)
    contains(cluster.rows(restarted)[leader]["detail"], "the last time, the connection to the previous leader ended")


def a_leader_confirms_while_its_disk_hangs_and_then_hands_over(scratch: pathlib.Path) -> None:
    with freezable_disk(scratch, "disk") as disk:
        (disk / "a").mkdir(0o700)
        (scratch / "a").symlink_to(disk / "a")
        cluster = Cluster(scratch, cluster_election=STEADY).start()
        cluster.whole()
        cluster.lead("a")
        cluster.fill("t.Kept", 10)
        cluster.whole()

        with frozen(disk):
            cluster.fill("t.Kept", 10)
            stats = cluster.ask("stats", at="a")
            equal((stats["cluster_leads"], stats["cluster_disk_lag_seconds"] > 0), (1, True), "a has confirmed without its disk")
            await_other_leader(cluster, "a")
            equal(causes(cluster, "b")[-1], "disk_slow", "the cause")
        cluster.whole()
        equal(cluster.ready("t.Kept"), 20, "tasks")
        cluster.end("abc")


def the_timeout_changes_one_node_at_a_time(scratch: pathlib.Path) -> None:
    cluster = Cluster(scratch, cluster_election=STEADY).start()
    cluster.whole()
    tasks = 0

    # With 12 s, a node's own heartbeats and states would be too rare for the others.
    for timeout in ("12s", STEADY):
        for name in "abc":
            cluster.end(name, signal.SIGTERM)
            cluster.start(name, cluster_election=timeout).whole()
            cluster.lead(name)
            cluster.fill("t.Kept", 10)
            tasks += 10
            if name == "a":
                contains(doctor(cluster)["settings"][1], "cluster_election is")
                await_timeouts(scratch / ("a" if timeout == STEADY else "b"))
                equal(cluster.whole(), "a", "the leader")
    equal((cluster.ready("t.Kept"), cluster.ask("stats")[RECENT]), (tasks, 0), "tasks and unplanned elections")
    equal("settings" in doctor(cluster), False, "a warning about settings")


def nodes_count_the_elections_that_a_release_wins(scratch: pathlib.Path) -> None:
    cluster = Mixed(scratch, release("0.5.0"))
    cluster.settings["cluster_election"] = STEADY
    cluster.start().whole()
    equal(doctor(cluster)["elections"][0], "skip", "doctor without a node that counts")

    cluster.end("c", signal.SIGTERM)
    cluster.old.remove("c")
    cluster.start("c", cluster_election="2s").says("c", "make them equal")
    cluster.end("c")
    cluster.start("c").whole()
    for _ in range(3):
        cluster.lead("a")
        kill_leader(cluster)
    cluster.whole()
    cluster.lead("a")
    equal([cause for cause in causes(cluster, "c") if cause != "transfer"], ["disconnected"] * 3, "the causes")
    equal(doctor(cluster)["elections"][0], "warn", "doctor, although the leader counts nothing")


main([planned_changes_are_logged_and_alarm_nobody, a_leader_that_keeps_changing_is_reported_by_every_node,
      a_leader_confirms_while_its_disk_hangs_and_then_hands_over, the_timeout_changes_one_node_at_a_time,
      nodes_count_the_elections_that_a_release_wins])
