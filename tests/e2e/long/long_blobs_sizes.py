"""The sizes of tasks and the bytes of queues across a failover, and with release 0.6.0 on the same store and in the same cluster.

Usage: run.py long_blobs_sizes BUILD_DIR [TEST...]. The first run builds the release (tests/compat/release.sh)."""

import json
import pathlib
import signal
import subprocess
from typing import Any

import broker as brokers
from broker import WAIT_S, Broker, Skip, equal, main, wait_until
from cluster import Cluster
from long_upgrade import ROOT, Mixed
from scenarios_blobs_sizes import BLOB, INLINE, SMALL, sizes, submit_each_size, write_payload

TOTAL = BLOB + INLINE + SMALL
PADDING = 64 << 10  # more than the log adds to three tasks


def release() -> pathlib.Path:
    found = subprocess.run([ROOT / "tests/compat/release.sh", "6f82530a"], capture_output=True, text=True, check=False)
    if found.returncode == 77:
        raise Skip(found.stderr)
    equal(found.returncode, 0, f"the build of 0.6.0: {found.stderr}")
    return pathlib.Path(found.stdout.strip())


def old_broker(data: pathlib.Path, **settings: Any) -> Broker:
    present = brokers.HILLOCKD
    brokers.HILLOCKD = release() / "sbin/hillockd"
    try:
        return Broker(data, **settings)
    finally:
        brokers.HILLOCKD = present


def bytes_of(broker: Any, queue: str = "video.Encode") -> Any:
    return broker.ask("queue", "show", queue).get("payload_bytes")


def stop_at_a_checkpoint(broker: Broker) -> None:
    broker.run("checkpoint")
    equal(broker.end(signal.SIGTERM), 0, "the stop")


def store_format(data: pathlib.Path) -> str:
    return next(line for line in (data / "identity").read_text().splitlines() if line.startswith("format"))


def a_store_goes_to_the_release_and_back(scratch: pathlib.Path) -> None:
    data = scratch / "data"
    broker = old_broker(data, history="1h")
    broker.run("submit", "video.Early", "--file", write_payload(scratch, BLOB))
    broker.run("work", "video.Early", "--exec", "true", "--count", 1, "--quiet")
    stop_at_a_checkpoint(broker)
    before = store_format(data)

    broker = Broker(data, history="1h")
    broker.run("submit", "video.Done", "--file", write_payload(scratch, BLOB + 1))
    broker.run("work", "video.Done", "--exec", "true", "--count", 1, "--quiet")
    submit_each_size(broker, scratch)
    stop_at_a_checkpoint(broker)
    broker = Broker(data, history="1h")
    equal(bytes_of(broker), TOTAL, "the bytes from the checkpoint of this build")
    stop_at_a_checkpoint(broker)
    equal(store_format(data), before, "the format")
    checked = subprocess.run([release() / "sbin/hillockd", "fsck", data], capture_output=True, text=True, check=False)
    equal(checked.returncode, 0, f"fsck of the release: {checked.stdout}{checked.stderr}")

    broker = old_broker(data, history="1h")
    equal(bytes_of(broker), None, "the release reports no bytes")
    equal(sizes(broker.ask("task", "ls", "--queue", "video.Encode")), [None, INLINE, SMALL], "nor the size of a blob")
    equal(broker.ask("task", "show", 3)["payload_bytes"], BLOB, "except with its name")
    equal([row["type"] for row in broker.ask("task", "ls", "--state", "done")].count("video.Done"), 1, "a row with the size of a blob")
    broker.run("submit", "video.Encode", "--file", write_payload(scratch, INLINE))
    stop_at_a_checkpoint(broker)

    broker = Broker(data, history="1h")
    equal(TOTAL + INLINE <= bytes_of(broker) <= TOTAL + INLINE + PADDING, True, f"the estimate {bytes_of(broker)}")
    equal(sizes(broker.ask("task", "ls", "--state", "done")), [None, BLOB + 1], "the rows of both versions")
    old = subprocess.run([release() / "bin/hillock", "--server", broker.url, "task", "show", "3", "-o", "json"], capture_output=True,
                         timeout=WAIT_S, check=True)
    equal(json.loads(old.stdout)["size"], 48, "the command of the release")
    broker.run("work", "video.Encode", "--exec", "true", "--count", 4, "--quiet")
    equal(bytes_of(broker), 0, "the bytes of the empty queue")


def bytes_read(cluster: Cluster, name: str) -> int:
    counts = pathlib.Path(f"/proc/{cluster.nodes[name].process.pid}/io").read_text().splitlines()
    return next(int(line.split()[1]) for line in counts if line.startswith("read_bytes"))


def a_new_leader_has_the_bytes_and_lists_without_reading_payloads(scratch: pathlib.Path) -> None:
    count = 30
    cluster = Cluster(scratch, cache_size="1MiB", scrub_rate="0").start()
    first = cluster.whole()
    submit_each_size(cluster, scratch)
    for _ in range(count):
        cluster.run("submit", "video.Encode", "--file", write_payload(scratch, INLINE))
    cluster.end(first)
    wait_until(lambda: cluster.leader() not in ("", first), "a new leader")
    equal(bytes_of(cluster), TOTAL + count * INLINE, "the bytes")

    leader = cluster.leader()
    follower = next(name for name in cluster.nodes if name != leader)
    before = bytes_read(cluster, leader)
    equal(sizes(cluster.ask("task", "ls", at=follower)), [BLOB, INLINE, SMALL] + [INLINE] * count, "the list")
    equal(bytes_read(cluster, leader) - before < count * INLINE // 10, True, "it has read little")


def nodes_of_both_versions_agree_on_their_checkpoints(scratch: pathlib.Path) -> None:
    cluster = Mixed(scratch, release())
    cluster.old = set("bc")
    cluster.start().whole()
    cluster.lead("b")
    cluster.run("submit", "video.Early", "--payload", "x")
    cluster.run("work", "video.Early", "--exec", "true", "--count", 1, "--quiet")
    submit_each_size(cluster, scratch)
    cluster.run("checkpoint")
    cluster.lead("a")
    equal(bytes_of(cluster), TOTAL, "what a follower of the release has counted")

    cluster.run("checkpoint")
    cluster.end("a", signal.SIGTERM)
    cluster.start("a").whole()
    cluster.lead("a")
    equal(bytes_of(cluster), TOTAL, "the bytes after its restart")
    equal([row for row in cluster.ask("doctor") if row["state"] == "fail"], [], "the doctor")
    equal([name for name in "abc" if "differ" in cluster.said(name)], [], "nodes that report another state")


if __name__ == "__main__":
    main([a_store_goes_to_the_release_and_back, a_new_leader_has_the_bytes_and_lists_without_reading_payloads,
          nodes_of_both_versions_agree_on_their_checkpoints])
