"""A cluster in which one node has a small file system of its own, which fills up.

Usage: run.py long_full_disk BUILD_DIR [TEST...]"""

import os
import pathlib
import subprocess

from broker import WAIT_S, Skip, equal, main, wait_until
from cluster import Cluster


def with_small_disk(scratch, name, size):
    """The cluster, and that node's data directory as seen from outside."""
    if subprocess.run(["unshare", "--mount", "true"], capture_output=True, check=False).returncode != 0:
        raise Skip("a mount namespace cannot be made here")
    cluster = Cluster(scratch, segment_size="2MiB", batch_size="1MiB")
    (scratch / name).mkdir()
    cluster.before[name] = ["unshare", "--mount", "sh", "-c", f'mount -t tmpfs -o size={size} none "$0" && exec "$@"', str(scratch / name)]
    cluster.start().whole()
    cluster.lead("a")
    wait_until(lambda: cluster.whole() == "a", "a leads")
    return cluster, pathlib.Path(f"/proc/{cluster.nodes[name].process.pid}/root{scratch}/{name}")


def a_leader_whose_tasks_fill_its_disk_refuses_none(scratch):
    cluster, _ = with_small_disk(scratch, "a", "24m")
    cluster.fill("t.Backlog", 4000, 10000)
    equal(cluster.ready("t.Backlog"), 4000, "tasks")
    equal(cluster.rows("b")["a"]["state"], "full", "the state of a")


def a_leader_whose_disk_another_program_has_filled_refuses_no_blob(scratch):
    cluster, disk = with_small_disk(scratch, "a", "24m")
    (scratch / "large").write_bytes(os.urandom(3000000))
    (disk / "filler").write_bytes(bytes(os.statvfs(disk).f_bavail * 4096 - 65536))
    cluster.run("submit", "t.Large", "--file", scratch / "large")
    equal(cluster.ready("t.Large"), 1, "tasks")


def wait_for_c(cluster, condition, what, wait_s=WAIT_S):
    """The logs go with the scratch directory, so a failure has to quote them."""
    try:
        wait_until(condition, what, wait_s=wait_s, pause_s=0.1)
    except AssertionError as error:
        rows = "\n".join(map(str, cluster.rows("a").values()))
        raise AssertionError(f"{error}\n{rows}\nthe end of c's log:\n{cluster.said('c')[-3000:]}") from None


def comes_back(cluster, add_backlog, before_purge=lambda: None):
    """Tasks that stay are spread over the backlog and behind it, so the node has segments to fetch as well as to delete."""
    for _ in range(4):
        add_backlog()
        cluster.fill("t.Stays", 25, 40000)

    wait_for_c(cluster, lambda: cluster.rows("a")["c"]["state"] == "full", "c is full")
    wait_for_c(cluster, lambda: cluster.rows("a")["c"]["may_stop"], "c may stop")
    before_purge()

    cluster.run("queue", "purge", "t.Backlog", "--yes")
    wait_for_c(cluster, lambda: cluster.call(["blob", "gc"]) and cluster.rows("a")["c"]["state"] == "up", "c is up", wait_s=90)

    cluster.lead("c")
    cluster.end("a")
    sizes = cluster.scratch / "sizes"
    cluster.beside("work", "t.Stays", "--exec", f"wc -c >>{sizes}")
    wait_until(lambda: sizes.exists() and sizes.read_text().split() == ["40000"] * 100, "every task that stayed is done")


def a_follower_that_a_backlog_has_filled_comes_back(scratch):
    cluster, _ = with_small_disk(scratch, "c", "32m")
    comes_back(cluster, lambda: cluster.fill("t.Backlog", 1500, 10000))


def a_follower_without_space_for_the_leaders_checkpoint_comes_back(scratch):
    """The purged tasks make that checkpoint grow to 770 kB. The free space depends on how the batches fall, so it is set here."""
    cluster, disk = with_small_disk(scratch, "c", "32m")

    def leave_64_kib():
        wait_for_c(cluster, lambda: "No space left on device" in cluster.said("c"), "c has tried a snapshot")
        (disk / "filler").write_bytes(bytes(max(0, os.statvfs(disk).f_bavail * 4096 - 65536)))
    comes_back(cluster, lambda: cluster.fill("t.Backlog", 1500, 10000), leave_64_kib)


def a_follower_without_space_for_the_history_is_up_and_copies_it_later(scratch):
    """The history of the purged tasks takes 60 MB. One of its files fits beside the log, and the second does not."""
    cluster, disk = with_small_disk(scratch, "c", "112m")
    with open(disk / "filler", "wb") as filler:
        os.posix_fallocate(filler.fileno(), 0, 86 << 20)
    cluster.fill("t.Backlog", 6000, 10000)
    cluster.fill("t.Stays", 100, 40000)
    wait_for_c(cluster, lambda: cluster.rows("a")["c"]["state"] == "full", "c is full")

    cluster.run("queue", "purge", "t.Backlog", "--yes")
    wait_for_c(cluster, lambda: "the history ends at" in cluster.said("c"), "c has a gap in its history", wait_s=90)
    wait_for_c(cluster, lambda: cluster.rows("a")["c"]["state"] == "up", "c is up")

    (disk / "filler").unlink()
    wait_for_c(cluster, lambda: len(list(disk.glob("history/rows-*"))) >= 7, "c has copied the history", wait_s=60)


def a_follower_that_blobs_have_filled_comes_back(scratch):
    cluster, _ = with_small_disk(scratch, "c", "32m")

    def add_blobs():
        for _ in range(6):
            (scratch / "large").write_bytes(os.urandom(2000000))
            cluster.run("submit", "t.Backlog", "--file", scratch / "large")
    comes_back(cluster, add_blobs)


main([a_leader_whose_tasks_fill_its_disk_refuses_none, a_leader_whose_disk_another_program_has_filled_refuses_no_blob,
      a_follower_that_a_backlog_has_filled_comes_back, a_follower_without_space_for_the_leaders_checkpoint_comes_back,
      a_follower_without_space_for_the_history_is_up_and_copies_it_later, a_follower_that_blobs_have_filled_comes_back])
