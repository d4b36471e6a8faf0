"""The history of a cluster, over a failover and on a member that was rebuilt; and what a large history costs.

Usage: run.py long_history BUILD_DIR [TEST...]. HISTORY_TASKS sets the size of the large history; the default is a million. Times are
printed, and never asserted."""

import json
import os
import pathlib
import signal
import subprocess
import time

from broker import BUILD, Broker, contains, equal, main, wait_until
from cluster import Cluster
from long_edit import files_with

TASKS = int(os.environ.get("HISTORY_TASKS", "1000000"))
SMALL = {"segment_size": "256KiB", "batch_size": "128KiB", "history": "1d", "queue_retention": "0", "cluster_keep": "0"}


def rebuild_leader(cluster: Cluster) -> None:
    """Node a leads again, with an empty disk and a snapshot of the others. Their history is too large for it to keep."""
    def deleted() -> bool:
        cluster.run("checkpoint")
        cluster.run("submit", "other.Work", "-p", "x")  # the segment with the newest task always stays
        return not any((cluster.scratch / name / "seg-00000001.log").exists() for name in "abc")
    for verb in "submit", "drain":
        cluster.run("bench", verb, "--queue", "filler", "--count", 12000)
    wait_until(deleted, "the first segment is deleted")
    cluster.end("a")
    wait_until(cluster.leader, "a new leader")
    cluster.wipe("a")
    cluster.start("a", history_max="1MiB").whole()
    wait_until(lambda: cluster.ask("stats", at="a")["history_trimmed_files_total"] > 0, "a has dropped the copy")
    cluster.lead("a")


def every_member_has_the_history_and_a_new_one_says_what_it_lacks(scratch: pathlib.Path) -> None:
    cluster = Cluster(scratch, "abc", "tcp", **SMALL).start()
    cluster.lead("a")
    cluster.run("submit", "shop.Bill", "-p", "x", "--key", "order-17")
    cluster.run("work", "shop.Bill", "--exec", "cat", "--count", 1, "--name", "biller")
    rebuild_leader(cluster)

    def answer_without_the_task() -> "subprocess.CompletedProcess[str] | None":
        """The task is rightly found while its file is not dropped yet, or if another node has taken over."""
        cluster.lead("a")
        answer = cluster.call(["task", "ls", "--key", "order-17", "-o", "jsonl"])
        return None if answer.stdout else answer
    contains(wait_until(answer_without_the_task, "the rebuilt member lacks the task").stderr, "the history reaches back to")

    cluster.lead("b")
    row, = cluster.ask("task", "ls", "--key", "order-17")
    equal((row["worker"], row["started_ms"] > 0), ("biller", True), "the task after a failover")
    since = cluster.ask("stats", at="a")["history_complete_from_seconds"]
    assert row["settled_ms"] <= round(since * 1000) <= time.time() * 1000, since
    equal(abs(int(cluster.run("stats", "history_complete", at="a").split()[-1]) - since) < 1, True, "the table has all digits")


def an_erasure_reaches_tasks_that_only_the_followers_have(scratch: pathlib.Path) -> None:
    cluster = Cluster(scratch, "abc", "tcp", **SMALL, recent_max="2").start()
    cluster.lead("a")
    tasks = {key: cluster.ask("submit", "shop.Bill", "-p", "x", "--key", key, "-H", f"customer={customer}")["id"]
             for key, customer in (("by-id", "SECRET-1"), ("by-header", "SECRET-2"), ("stays", "other"))}
    cluster.run("submit", "shop.Bill", "--lines", lines="x\n" * 64)  # these push the three out of memory
    cluster.run("work", "shop.Bill", "--exec", "true", "--count", 67)
    rebuild_leader(cluster)
    equal(cluster.ask("task", "ls", "--header", "customer=SECRET-2"), [], "what the rebuilt leader finds")
    equal(cluster.ask("task", "erase", tasks["by-id"], "-y"), {"erased": 1, "refused": 0}, "the counts")
    cluster.run("task", "erase", "--header", "customer=SECRET-2", status=1)  # it wants a confirmation, although it has found nothing
    equal(cluster.ask("task", "erase", "--header", "customer=SECRET-2", "-y"), {"erased": 0, "refused": 0}, "the counts")
    for name in "bc":
        cluster.lead(name)
        equal([cluster.ask("task", "show", task).get("erased", False) for task in tasks.values()], [True, True, False], f"erased on {name}")
    cluster.run("compact")
    wait_until(lambda: not files_with(scratch, b"SECRET"), "the removal of the data on every node")


def cpu_ms(broker: Broker) -> float:
    """Of the thread that runs the event loop."""
    return int(pathlib.Path(f"/proc/{broker.process.pid}/schedstat").read_text().split()[0]) / 1e6


def a_large_history_takes_little_memory_and_few_reads(scratch: pathlib.Path) -> None:
    settings = {"history": "1d", "queue_retention": "0", "key_window": "1s", "heartbeat": "30s", "stop_timeout": "30s"}
    broker = Broker(scratch / "data", **settings)
    empty = broker.memory()
    subprocess.run([BUILD / "tests/history_load", broker.url, str(TASKS)], check=True, timeout=1200)
    wait_until(lambda: broker.ask("stats")["history_tasks"] == TASKS, "all tasks are in the history")
    broker.end(signal.SIGTERM)
    broker = Broker(scratch / "data", **settings)
    stats = broker.ask("stats")
    print(f"{TASKS} tasks: {stats['history_bytes'] / TASKS:.0f} bytes each on disk, "
          f"{stats['history_memory_bytes'] / TASKS:.1f} in the index; "
          f"after a restart the whole process has grown by {(broker.memory() - empty) / TASKS:.1f}")
    assert stats["history_memory_bytes"] <= 16 * TASKS
    for options, rows, reads_max in ((["--key", "order-17"], 1, 30), (["--key", "absent"], 0, 30), (["--newest", "-n", "100"], 100, 3),
                                     (["--header", "customer=c17"], (TASKS + 9983) // 10000, TASKS), (["--text", "absent"], 0, TASKS)):
        before, cpu, began = broker.ask("stats"), cpu_ms(broker), time.monotonic()
        equal(len(broker.ask("task", "ls", *options) or []), rows, f"rows of {options}")
        ms, cpu, after = (time.monotonic() - began) * 1000, cpu_ms(broker) - cpu, broker.ask("stats")
        reads, turns = (after[name] - before[name] for name in ("history_reads_total", "turns_total"))
        print(f"{' '.join(options)}: {ms:.0f} ms with the command's start, {reads} reads, {cpu:.1f} ms of the loop in {turns} turns")
        assert reads <= reads_max


def a_large_history_is_copied_beside_the_clients(scratch: pathlib.Path) -> None:
    def confirm_p99_us() -> float:
        """The run takes a little less time than the copy."""
        bench = [BUILD / "hillock", "--server", cluster.url("a"), "bench", "task", "--rate", "2000", "--count", str(TASKS // 100)]
        return json.loads(subprocess.check_output([*bench, "-o", "json"], timeout=600))["confirm_us"]["p99"]

    def lacks() -> bool:
        return cluster.ask("stats", at="c")["history_complete_from_seconds"] > 0

    cluster = Cluster(scratch, history="1d", queue_retention="0", key_window="1s", heartbeat="30s", cluster_election="2s",
                      cluster_keep="0").start()
    cluster.whole()
    cluster.lead("a")
    cluster.end("c")
    subprocess.run([BUILD / "tests/history_load", cluster.url("a"), str(TASKS)], check=True, timeout=1200)
    cluster.run("compact", at="a")
    cluster.wipe("c")
    os.sync()  # the load and the deletions would otherwise still occupy the disk
    cluster.start("c")
    wait_until(lambda: cluster.rows("a")["c"]["state"] == "up" or cluster.rows("a")["c"]["detail"], "c serves clients")
    began, during, covered = time.monotonic(), confirm_p99_us(), lacks()
    wait_until(lambda: not lacks(), "the end of the copy", wait_s=600, pause_s=0.5)
    took, after = time.monotonic() - began, confirm_p99_us()
    print(f"{TASKS} rows were copied in {took:.0f} s{'' if covered else ' or less, before the benchmark ended'}; "
          f"the p99 of confirms was {during / 1000:.1f} ms meanwhile, and {after / 1000:.1f} ms afterwards")
    cluster.lead("c")
    equal([len(cluster.ask("task", "ls", "--key", f"order-{number}")) for number in (1, TASKS // 2, TASKS - 1)], [1, 1, 1], "the rows on c")


def compaction_does_not_wait_for_snapshots_that_are_installed(folder: pathlib.Path) -> None:
    """Segments stay for up to ten election timeouts after a snapshot was copied, which here is longer than `compact` waits."""
    cluster = Cluster(folder, cluster_election="7s").start()
    cluster.whole()
    equal(cluster.run("compact"), "", "the output of compact")


main([every_member_has_the_history_and_a_new_one_says_what_it_lacks, an_erasure_reaches_tasks_that_only_the_followers_have,
      a_large_history_takes_little_memory_and_few_reads, a_large_history_is_copied_beside_the_clients,
      compaction_does_not_wait_for_snapshots_that_are_installed])
