"""Scratch queues and `hillock bench` across versions: released commands, a released broker, its store, and a cluster in mid-upgrade.

Usage: run.py long_scratch_upgrade BUILD_DIR [TEST...]. The first run builds the releases."""

import pathlib
import signal
import unittest.mock

from broker import Broker, contains, equal, keep_store_format, main, refused_start, wait_until
from long_upgrade import COMMITS, Mixed, release
from package import hillock, raises

PREVIOUS = "0.5.0"


def as_previous_broker():
    return unittest.mock.patch("broker.HILLOCKD", release(PREVIOUS) / "sbin/hillockd")


def store_format(data: pathlib.Path) -> int:
    return next(int(line.split()[1]) for line in (data / "identity").read_text().splitlines() if line.startswith("format "))


def run_benchmarks(site) -> None:
    """`site` is a broker or a cluster."""
    for words in ["task"], ["submit", "--queue", "bench"], ["drain", "--queue", "bench"]:
        site.run("bench", *words, "--count", 200)
    equal([(row["name"], row["ready"]) for row in site.ask("queue", "ls")], [("bench", 0)], "the queues that are left")


def each_released_benchmark_runs_and_cleans_up(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", history="1d")
    for version in COMMITS:
        with unittest.mock.patch("broker.HILLOCK", release(version) / "bin/hillock"):
            run_benchmarks(broker)
        broker.run("queue", "rm", "bench", "--yes")
        if version == PREVIOUS:  # the benchmarks of later releases ask for scratch queues
            assert store_format(broker.data) < 6


def a_released_command_erases_the_tasks_of_a_scratch_queue(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", history="1d")
    broker.run("bench", "task", "--count", 20, "--history", "1h", "--yes")
    equal(broker.ask("task", "ls", "--state", "done"), [], "a plain list")
    with unittest.mock.patch("broker.HILLOCK", release(PREVIOUS) / "bin/hillock"):
        equal(broker.ask("task", "erase", "--state", "done", "--yes")["erased"], 20, "the erased tasks")


def the_previous_broker_runs_the_benchmark_and_refuses_the_setting(scratch: pathlib.Path) -> None:
    with as_previous_broker():
        broker = Broker(scratch / "data", history="1d")
    run_benchmarks(broker)

    contains(broker.run("queue", "create", "trial", "--scratch", "on", status=None).stderr, "version 0.6.0")
    with hillock.blocking.Client(broker.url) as client, raises("UNSUPPORTED", "version 0.6.0"):
        client.set_queue("trial", scratch=True)
    equal([row["name"] for row in broker.ask("queue", "ls")], ["bench"], "the queues")
    broker.run("queue", "create", "trial", "--scratch", "off")

    with hillock.blocking.Client(broker.url) as client:
        record = client.show(broker.ask("submit", "trial", "-p", "x")["id"])
    equal((record.has_steps, record.unread_count), (None, None), "the facts that it does not report")


def tasks_that_the_previous_broker_hid_for_their_names_are_listed(scratch: pathlib.Path) -> None:
    with as_previous_broker():
        broker = Broker(scratch / "data", history="1d")
    broker.worker("mail.v1.Send", "cat", "--queue", "bench-run-20270101120000")

    # One task is in the history's files, and the other is replayed from the log.
    tasks = []
    for _ in range(2):
        broker.run("checkpoint")
        tasks.append(broker.ask("submit", "mail.v1.Send", "--queue", "bench-run-20270101120000")["id"])
        wait_until(lambda: broker.ask("task", "show", tasks[-1])["state"] == "done", "its end")
    equal(broker.ask("task", "ls"), [], "the list at the release")
    broker.kill_group()

    broker = Broker(scratch / "data", history="1d")
    equal(sorted(row["id"] for row in broker.ask("task", "ls")), tasks, "the list after the upgrade")

    broker.run("queue", "create", "trial", "--scratch", "on")
    broker.end(signal.SIGTERM)
    with as_previous_broker():
        contains(refused_start(broker.data)[1], "the store has format 6")


def a_cluster_refuses_the_setting_until_its_last_node_is_upgraded(scratch: pathlib.Path) -> None:
    cluster = Mixed(scratch, release(PREVIOUS))
    cluster.old = {"c"}
    cluster.start()

    def lead(name: str) -> None:
        wait_until(lambda: cluster.whole() == name or not cluster.lead(name), f"{name} leads")

    for leader in "ac":
        lead(leader)
        contains(cluster.call(["queue", "create", "trial", "--scratch", "on"]).stderr, "version 0.6.0")
        run_benchmarks(cluster)
        cluster.run("queue", "rm", "bench", "--yes")
    assert all(store_format(scratch / name) < 6 for name in "abc")

    cluster.end("c", signal.SIGTERM)
    cluster.old.clear()
    cluster.start("c")
    lead("a")
    cluster.run("bench", "task", "--count", 20, "--history", "1h", "--retention", "1h", "--yes")

    # The benchmark's queue is gone, and a node with a new disk learns of it only from the checkpoint and the history.
    cluster.run("checkpoint")
    cluster.end("b")
    cluster.wipe("b")
    cluster.start("b")
    for name in "bc":
        lead(name)
        equal(len(cluster.ask("task", "ls", "--type", "bench.*")), 20, f"the benchmark's tasks at {name}")
        equal((cluster.ask("task", "ls"), store_format(scratch / name)), ([], 6), f"the plain list and the format at {name}")


keep_store_format()
main([each_released_benchmark_runs_and_cleans_up, the_previous_broker_runs_the_benchmark_and_refuses_the_setting,
      tasks_that_the_previous_broker_hid_for_their_names_are_listed, a_cluster_refuses_the_setting_until_its_last_node_is_upgraded,
      a_released_command_erases_the_tasks_of_a_scratch_queue])
