"""The history with real processes: the command's filters, kill -9, backup and fsck. tests/unit/broker/test_shard_history.c has the faults.

Usage: run.py scenarios_history BUILD_DIR [TEST...]"""

import pathlib
import shutil
import signal

from broker import Broker, contains, equal, main, wait_until
from cluster import Cluster

SMALL = {"segment_size": "256KiB", "batch_size": "128KiB", "history": "1d", "queue_retention": "0", "failure_history": "0"}


def keys(broker: Broker, *options: str) -> list[str]:
    return [row["key"] for row in broker.ask("task", "ls", *options) or []]


def finished_tasks_are_found_after_a_kill_and_in_a_backup(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", **SMALL)
    for number, customer in enumerate(("acme", "zenith", "acme"), 1):
        broker.run("submit", "shop.Bill", "-p", "x", "--key", f"order-{number}", "--header", f"customer={customer}")
    broker.run("work", "shop.Bill", "--exec", "cat", "--count", 3, "--name", "biller")

    def deleted() -> bool:
        broker.run("checkpoint")
        broker.run("submit", "other.Work", "-p", "x", "--expires", "1ms")  # the segment with the newest task always stays
        return not (scratch / "data/seg-00000001.log").exists()
    wait_until(deleted, "the first segment is deleted")
    broker.run("backup", scratch / "data", scratch / "backup")
    broker.end(signal.SIGKILL)
    for data in ("data", "backup/data"):
        broker = Broker(scratch / data, **SMALL)
        equal(keys(broker, "--header", "customer=acme"), ["order-1", "order-3"], "by header")
        equal(keys(broker, "--worker", "biller", "--newest", "-n", "2"), ["order-3", "order-2"], "by worker, newest first")
        equal(keys(broker, "--flow-key", "acme"), [], "by a flow key that none has")
        shown = broker.ask("task", "show", 2)
        equal((shown["type"], shown["worker"], shown["archived"]), ("shop.Bill", "biller", True), "task show")
        broker.end(signal.SIGTERM)
    contains(broker.run("fsck", scratch / "data"), "history_tasks=3 ")


def tasks_that_only_the_log_has_outlast_a_restore_and_the_founding_of_a_cluster(scratch: pathlib.Path) -> None:
    """These starts write a checkpoint before the history has read the replayed tasks from the log."""
    broker = Broker(scratch / "data", **SMALL)
    wanted = [f"order-{number}" for number in range(3)]
    for key in wanted:
        broker.run("submit", "shop.Bill", "-p", "x", "--key", key, "--header", "customer=acme")
    broker.run("work", "shop.Bill", "--exec", "cat", "--count", len(wanted))
    wait_until(lambda: keys(broker, "--state", "done") == wanted, "the tasks have finished")
    broker.run("backup", scratch / "data", scratch / "backup")
    broker.run("restore", scratch / "backup", scratch / "restored")
    broker.end(signal.SIGKILL)
    for data in ("restored", "data"):  # as if the first manifest had not been due yet
        shutil.rmtree(scratch / data / "history")
    broker = Broker(scratch / "restored", **SMALL)
    equal(keys(broker, "--header", "customer=acme"), wanted, "after a restore")
    wait_until(lambda: not (scratch / "restored/seg-00000001.log").exists(), "the replayed segment is deleted")
    broker.end(signal.SIGKILL)
    equal(keys(Broker(scratch / "restored", **SMALL), "--header", "customer=acme"), wanted, "after a restore and a kill")
    (scratch / "data").rename(scratch / "a")
    cluster = Cluster(scratch, **SMALL).start()
    cluster.whole()
    equal([row["key"] for row in cluster.ask("task", "ls", "--header", "customer=acme")], wanted, "in a new cluster")
    wait_until(lambda: not (scratch / "a/seg-00000001.log").exists(), "the first node deletes the replayed segment")


main([finished_tasks_are_found_after_a_kill_and_in_a_backup, tasks_that_only_the_log_has_outlast_a_restore_and_the_founding_of_a_cluster])
