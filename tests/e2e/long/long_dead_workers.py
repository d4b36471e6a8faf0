"""Real nodes add up their wait for a dead worker, and release 0.6.0 reads what they write for that.

Usage: run.py long_dead_workers BUILD_DIR [TEST...]. The first run builds release 0.6.0 (tests/compat/release.sh)."""

import pathlib
import re
import signal
import subprocess

from broker import equal, main, wait_until
from cluster import Cluster
from long_upgrade import Mixed, release

CLAIM_WAIT_S = 9
ABSENCE = re.compile(rb"(?s)[\x1e-\x59]\0\x03\0{5}")  # the end of a roster item with an absence of 3 to 9 s (docs/diskformat.md)


def kill_a_worker_with_the_leader(cluster: Cluster) -> None:
    began = cluster.scratch / "began"
    cluster.fill("t.Slow", 10)
    worker = cluster.beside("work", "t.Slow", "--exec", f"touch {began}; sleep 0.2")
    wait_until(began.exists, "a task runs")
    worker.process.kill()

    leader = cluster.leader()
    cluster.end(leader)
    cluster.start(leader)


def await_absence(cluster: Cluster) -> None:
    """Waits until the log of each node has one more count than now."""
    def counts() -> list[int]:
        logs = ((cluster.scratch / name).glob("seg-*.log") for name in cluster.names)
        return [sum(len(ABSENCE.findall(path.read_bytes())) for path in segments) for segments in logs]

    before = max(counts())
    wait_until(lambda: min(counts()) > before, "a leader logs the absence", pause_s=0.1)


def await_end_of_the_wait(cluster: Cluster) -> int:
    """Returns for how many milliseconds the last leader has waited, by its own log."""
    found = wait_until(lambda: re.search(r"missing_workers=1 ms=(\d+)", "".join(map(cluster.said, cluster.names))), "the wait ends")
    return int(found[1])


def mixed_cluster(scratch: pathlib.Path) -> Mixed:
    """Only c runs the release. It is never the first to campaign."""
    cluster = Mixed(scratch, release("0.6.0"))
    cluster.old = {"c"}
    cluster.settings["claim_wait"] = f"{CLAIM_WAIT_S}s"
    cluster.start("ab").start("c", cluster_election="10s").whole()
    cluster.lead("a")
    cluster.whole()
    return cluster


def a_queue_runs_again_although_no_leader_lasts_for_claim_wait(scratch: pathlib.Path) -> None:
    cluster = Cluster(scratch, claim_wait=f"{CLAIM_WAIT_S}s").start()
    cluster.whole()
    kill_a_worker_with_the_leader(cluster)

    await_absence(cluster)
    leader = cluster.leader()
    cluster.end(leader)
    cluster.start(leader)
    equal(await_end_of_the_wait(cluster) < 1000 * CLAIM_WAIT_S, True, "the next leader waits for less than claim_wait")
    cluster.run("work", "t.Slow", "--count", 5, "--exec", "true")


def the_release_follows_and_opens_a_log_with_absences(scratch: pathlib.Path) -> None:
    cluster = mixed_cluster(scratch)
    kill_a_worker_with_the_leader(cluster)
    await_absence(cluster)
    cluster.run("checkpoint")
    await_absence(cluster)
    cluster.end("abc")

    cluster.old = set("abc")
    for name in cluster.names:
        done = subprocess.run([cluster.prefix / "sbin/hillockd", "fsck", scratch / name], capture_output=True, text=True, check=False)
        equal(done.returncode, 0, f"the release's fsck of {name}: {done.stdout}")

    cluster.start().whole()
    await_end_of_the_wait(cluster)
    cluster.run("work", "t.Slow", "--count", 5, "--exec", "true")
    cluster.end("abc", signal.SIGTERM)


main([a_queue_runs_again_although_no_leader_lasts_for_claim_wait, the_release_follows_and_opens_a_log_with_absences])
