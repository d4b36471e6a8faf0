"""Real nodes with default settings whose links share 30 Mbit/s and a deep queue. It needs root, and runs in its own network namespace.

Usage: run.py long_links BUILD_DIR [TEST...]"""

import ctypes
import io
import os
import pathlib
import re
import shutil
import subprocess
import sys

from broker import equal, main, wait_until
from cluster import Cluster
from gateway import Gateway

sys.path.insert(0, str(pathlib.Path(__file__).parents[3] / "clientlib/python"))
import hillock.blocking  # noqa: E402

CLONE_NEWNET = 0x40000000
BLOB_BYTES = 15_000_000  # 4 s for each copy


def sh(script: str) -> bool:
    return subprocess.run(["sh", "-ec", script], check=False).returncode == 0


def slow_cluster(scratch: pathlib.Path, **settings: str) -> Cluster:
    """Only the ports of the nodes' links pass the slow queue."""
    cluster = Cluster(scratch, **settings)
    del cluster.settings["segment_size"]
    cluster.start().whole()
    for port in range(cluster.port + 10, cluster.port + 13):
        for end in ("sport", "dport"):
            equal(sh(f"tc filter add dev lo parent 1: protocol ip u32 match ip {end} {port} 0xffff flowid 1:1"), True, "tc filter")
    return cluster


def terms(cluster: Cluster) -> set[str]:
    return {term for name in cluster.names for term in re.findall(r"leader node=\w term=(\d+)", cluster.said(name))}


def a_burst_and_a_node_that_catches_up_depose_no_leader(scratch: pathlib.Path) -> None:
    cluster = slow_cluster(scratch)
    before, away = terms(cluster), cluster.followers()[0]
    cluster.fill("t.Large", 300, 100_000)
    cluster.end(away)
    cluster.wipe(away)
    cluster.start(away).whole()
    equal(terms(cluster), before, "the terms that have had a leader")
    equal(cluster.ready("t.Large"), 300, "tasks")


def lose_blobs(cluster: Cluster) -> None:
    blobs = list((cluster.scratch / cluster.whole() / "blobs").glob("??/*"))
    assert blobs, "the leader has no blob to lose"
    for path in blobs:
        path.unlink()


def the_command_waits_while_a_blob_moves_between_nodes(scratch: pathlib.Path) -> None:
    cluster = slow_cluster(scratch)
    (scratch / "in").write_bytes(os.urandom(BLOB_BYTES))
    digest = cluster.ask("blob", "put", scratch / "in", "--timeout", "2s")["digest"]
    lose_blobs(cluster)
    cluster.run("blob", "get", digest, "--file", scratch / "out", "--timeout", "2s")
    equal((scratch / "out").read_bytes() == (scratch / "in").read_bytes(), True, "the blob is what was uploaded")


def python_waits_while_a_blob_moves_between_nodes(scratch: pathlib.Path) -> None:
    cluster = slow_cluster(scratch)
    content, out = os.urandom(BLOB_BYTES), io.BytesIO()
    with hillock.blocking.Client(cluster.urls(), timeout=2) as client:
        blob = client.put_blob(io.BytesIO(content))
        lose_blobs(cluster)
        client.get_blob(blob, out)
    equal(out.getvalue() == content, True, "the blob is what was uploaded")


def payloads_that_become_blobs_wait_behind_large_ones(scratch: pathlib.Path) -> None:
    """A follower copies four blobs at a time, so the small ones are last."""
    cluster = slow_cluster(scratch, blob_threshold="256KiB")
    gateway = Gateway(cluster.urls(), "--timeout", "2s")
    large = [gateway.begin("POST", "/v1/blobs", os.urandom(BLOB_BYTES // 4)) for _ in range(4)]
    blobs = scratch / cluster.leader() / "blobs"
    wait_until(lambda: len(list(blobs.glob("[0-9a-f][0-9a-f]/*"))) == 4, "the leader has the large blobs")
    task = gateway.begin("POST", "/v1/submit/t.Large", os.urandom(900_000))
    cluster.run("publish", "t.Event", "-", "--lines", "--timeout", "2s", lines="x" * 900_000 + "\n")
    equal([request.getresponse().status for request in (task, *large)], [202, 200, 200, 200, 200], "the gateway's answers")


if not (shutil.which("tc") and ctypes.CDLL(None).unshare(CLONE_NEWNET) == 0 and
        sh("ip link set lo up mtu 1500; tc qdisc add dev lo root handle 1: htb\n"
           "tc class add dev lo parent 1: classid 1:1 htb rate 1gbit quantum 1514\n"
           "tc qdisc add dev lo parent 1:1 tbf rate 30mbit burst 128kb latency 1s")):
    print("skipped: it needs root, network namespaces and tc")
    sys.exit(77)
main([a_burst_and_a_node_that_catches_up_depose_no_leader, the_command_waits_while_a_blob_moves_between_nodes,
      python_waits_while_a_blob_moves_between_nodes, payloads_that_become_blobs_wait_behind_large_ones])
