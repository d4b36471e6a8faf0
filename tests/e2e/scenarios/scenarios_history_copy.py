"""A node with a new disk is no replacement for another until it has copied the history.

Usage: run.py scenarios_history_copy BUILD_DIR [TEST...]"""

import json
import shutil
import signal
import time

from broker import Broker, contains, equal, main, wait_until
from cells import Cell, make_copy, moves, run
from cluster import Probed
from disks import small_disk

SMALL = {"segment_size": "256KiB", "batch_size": "128KiB", "history": "1d", "queue_retention": "0", "cluster_keep": "0",
         "payload_max": "32KiB"}


def cluster_with_old_history(scratch, **settings):
    """Only the history has the task with the key order-17."""
    cluster = Probed(scratch, **SMALL, **settings).start()
    cluster.whole()
    cluster.lead("a")
    cluster.run("submit", "shop.Bill", "-p", "x", "--key", "order-17")
    cluster.run("work", "shop.Bill", "--exec", "cat", "--count", 1)
    cluster.run("submit", "other.Work", "-p", "x")
    cluster.run("compact")
    return cluster


def replace_disk(cluster, name):
    wait_until(lambda: cluster.rows().get(name, {}).get("may_stop"), f"{name} may stop")
    cluster.end(name)
    cluster.wipe(name)


def replace_with_nodes_that_cannot_copy(cluster):
    for name in "bc":
        replace_disk(cluster, name)

        # A directory in the place of the incoming file makes each attempt to copy fail.
        (cluster.scratch / name / "history/incoming/obstacle").mkdir(parents=True)
        cluster.start(name)
        wait_until(lambda: "still copying the history" in cluster.rows("a").get(name, {}).get("detail", ""), f"{name} has joined")
    wait_until(lambda: all(row["role"] != "standby" for row in cluster.rows("a").values()), "all nodes vote")
    wait_until(lambda: cluster.rows("a")["b"]["may_stop"], "b may stop")


def the_node_with_the_only_history_may_not_stop(scratch):
    cluster = cluster_with_old_history(scratch)
    replace_with_nodes_that_cannot_copy(cluster)

    rows = cluster.rows("a")
    equal({name: row["state"] for name, row in rows.items()}, {"a": "up", "b": "mending", "c": "mending"}, "the states")
    equal(rows["a"]["may_stop"], False, "whether a may stop")
    contains(cluster.run("cluster", "show", status=3), "it has the only complete history")
    contains(cluster.readyz(), "503 this node serves clients, but is still copying the history")

    cluster.lead("b")
    cluster.fill("t.Meanwhile", 3)
    contains(cluster.run("cluster", "rm", "a", status=5), "it has the only complete history")

    cluster.end("a")
    wait_until(lambda: cluster.rows("b")["a"]["state"] == "down" and cluster.rows("b")["c"]["state"] == "up", "a is down")
    equal(cluster.rows("b")["a"]["may_stop"], False, "whether the disk of a may be replaced")
    cluster.start("a")

    for name in "bc":
        shutil.rmtree(scratch / name / "history/incoming")
    cluster.whole()
    replace_disk(cluster, "a")
    cluster.start("a").whole()
    for name in "abc":
        cluster.lead(name)
        equal(len(cluster.ask("task", "ls", "--key", "order-17")), 1, f"what {name} finds")


def a_node_that_is_up_has_the_history_on_its_disk(scratch):
    cluster = cluster_with_old_history(scratch)
    replace_disk(cluster, "b")
    cluster.start("b")
    wait_until(lambda: cluster.rows("b").get("b", {}).get("state") == "up", "b is up")
    cluster.end("b")

    cluster.run("backup", scratch / "b", scratch / "backup")
    cluster.run("restore", scratch / "backup", scratch / "restored")
    equal(len(Broker(scratch / "restored", history="1d").ask("task", "ls", "--key", "order-17")), 1, "what the backup has")


def a_copy_that_has_missed_a_file_is_made_again(scratch):
    cluster = cluster_with_old_history(scratch)
    after_the_task = time.time()
    cluster.run("compact")
    replace_disk(cluster, "c")
    files = wait_until(lambda: list(scratch.glob("[ab]/history/rows-*")), "the history is on the disks")
    for path in files:
        path.rename(scratch / f"{path.parts[-3]}-{path.name}")

    def has_missed_it():
        stats = json.loads(cluster.call(["stats", "-o", "json"], "c").stdout or "{}")
        return 0 < stats.get("history_complete_from_seconds", 0) < after_the_task

    cluster.start("c")
    wait_until(has_missed_it, "the first copy has ended")
    for path in files:
        (scratch / f"{path.parts[-3]}-{path.name}").rename(path)

    cluster.whole()
    cluster.lead("c")
    equal(len(cluster.ask("task", "ls", "--key", "order-17")), 1, "what c finds")


def history_that_full_disks_have_taken_is_copied_back(scratch, restarts=False):
    with small_disk(scratch, "b") as b, small_disk(scratch, "c") as c:
        cluster = cluster_with_old_history(scratch)
        for disk in (b, c):
            wait_until(lambda: list(disk.glob("history/rows-*")), "the history is on the disk")
            (disk / "ballast").write_bytes(bytes(shutil.disk_usage(disk).free - 20_000))
        for name in "bc":
            cluster.says(name, "deleted before their time")
        wait_until(lambda: "only complete history" in cluster.rows("a")["a"]["detail"], "a knows that it has the only copy")

        for disk in (b, c):
            if restarts:
                cluster.end(disk.name, signal.SIGTERM)
            (disk / "ballast").unlink()
            if restarts:
                cluster.start(disk.name)
        replace_disk(cluster, "a")
        cluster.start("a").whole()
        for name in "abc":
            cluster.lead(name)
            wait_until(lambda: cluster.ask("task", "ls", "--key", "order-17"), f"{name} finds the task")


def it_is_also_copied_back_after_a_restart(scratch):
    history_that_full_disks_have_taken_is_copied_back(scratch, restarts=True)


def a_nearly_full_history_is_protected_too(scratch):
    cluster = cluster_with_old_history(scratch, history_max="1MiB")
    while cluster.ask("stats")["history_bytes"] < 800_000:
        cluster.fill("t.Purged", 1000, 10)
        cluster.run("queue", "purge", "t.Purged", "--yes")
        wait_until(lambda: cluster.ask("stats")["history_backlog_tasks"] == 0, "the tasks are in the history")
    cluster.run("compact")

    replace_with_nodes_that_cannot_copy(cluster)
    equal(cluster.rows("a")["a"]["may_stop"], False, "whether a may stop")


def a_move_does_not_leave_the_history_behind_unasked(scratch):
    source = Cell(scratch / "a", history="1d").start()
    for namespace in ("shop", "default"):
        run(source.url, "--namespace", namespace, "submit", "shop.Bill", "-p", "x")
        run(source.url, "--namespace", namespace, "work", "shop.Bill", "--exec", "cat", "--count", 1)
    run(source.url, "compact")
    run(source.url, "namespace", "pause", "shop", "--to", "b", "--drain", "0s")
    make_copy(source.data, scratch / "b", "shop")
    shutil.rmtree(scratch / "b/history")

    move = Cell(scratch / "b", history="1d").start().move_arguments("shop")
    contains(run(source.url, *move, status=5), "lacks history that the source has")
    equal(moves(source.url), [("shop", "paused", "kept")], "the moves")
    run(source.url, *move, "--accept-history-gap")


def a_store_that_never_had_a_history_has_no_gap(scratch):
    """That is how version 0.4.0 leaves it."""
    broker = Broker(scratch / "data", queue_retention="0")
    broker.run("submit", "shop.Bill", "-p", "x")
    broker.run("work", "shop.Bill", "--exec", "cat", "--count", 1)
    broker.end(signal.SIGTERM)
    shutil.rmtree(scratch / "data/history")
    equal(Broker(scratch / "data").ask("stats")["history_gap_seconds"], 0, "the gap")

    cluster = Probed(scratch, queue_retention="0").start()
    cluster.run("submit", "shop.Bill", "-p", "x")
    cluster.run("work", "shop.Bill", "--exec", "cat", "--count", 1)
    cluster.whole()
    cluster.run("compact")
    cluster.end("abc")
    for name in "abc":
        shutil.rmtree(scratch / name / "history", ignore_errors=True)
    cluster.start().whole()
    equal([cluster.ask("stats", at=name)["history_gap_seconds"] for name in "abc"], [0, 0, 0], "the gaps in a cluster")


main([the_node_with_the_only_history_may_not_stop, a_node_that_is_up_has_the_history_on_its_disk,
      a_copy_that_has_missed_a_file_is_made_again, history_that_full_disks_have_taken_is_copied_back,
      it_is_also_copied_back_after_a_restart, a_nearly_full_history_is_protected_too,
      a_move_does_not_leave_the_history_behind_unasked, a_store_that_never_had_a_history_has_no_gap])
