"""The history with real processes: the command's filters, kill -9, backup and fsck. tests/unit/broker/test_shard_history.c has the faults.

Usage: run.py scenarios_history BUILD_DIR [TEST...]"""

import pathlib
import signal

from broker import Broker, contains, equal, main, wait_until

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


main([finished_tasks_are_found_after_a_kill_and_in_a_backup])
