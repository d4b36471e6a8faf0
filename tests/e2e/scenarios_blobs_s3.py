#!/usr/bin/env python3
"""Payloads of any size whose bytes are in S3: a real broker behind its sandbox, killed in between, and a service that fails.

Usage: scenarios_blobs_s3.py BUILD_DIR [TEST...]. The service is tests/e2e/s3_server.py, in this process."""

import hashlib
import json
import os
import pathlib
import random
import re
import signal
import subprocess
import time

import s3_server
from broker import Broker, BUILD, HILLOCK, HILLOCKD, Process, Skip, WAIT_S, contains, equal, main, memory_is_measured, wait_until
from cluster import Cluster
from wire import Connection

MIB = 1 << 20
os.environ["no_proxy"] = "*"  # libcurl would ask a proxy for localhost, too


class Bucket:
    """A service of its own for one test, and a broker's settings for it."""

    def __init__(self, scratch):
        if b"libcurl" not in subprocess.run(["ldd", str(HILLOCKD)], capture_output=True, check=True).stdout:
            raise Skip("a build without S3")
        (scratch / "s3").mkdir()
        self.server = s3_server.serve(scratch / "s3")
        self.store = self.server.store
        keys = scratch / "keys"
        keys.write_text(f"aws_access_key_id = {self.store.keys['id']}\naws_secret_access_key = {self.store.keys['secret']}\n")
        self.settings = {"blob_backend": "s3", "blob_s3_bucket": '"bucket"', "blob_s3_region": f'"{s3_server.REGION}"',
                         "blob_s3_endpoint": f'"http://localhost:{self.server.server_address[1]}"', "blob_s3_credentials": f'"{keys}"',
                         "blob_s3_prefix": '"tests/"', "blob_grace": "1s"}

    def fault(self, **fault):
        with self.store.lock:
            self.store.fault = fault

    def left(self):
        """Sizes of objects, and None for each unfinished upload."""
        with self.store.lock:
            return [o["size"] for o in self.store.objects.values()] + [None for _ in self.store.uploads]


def content(path, size, seed=1):
    data = random.Random(seed).randbytes(size)
    path.write_bytes(data)
    return hashlib.sha256(data).hexdigest()


def big_content(path, mebibytes):
    """The same for files that are not made in memory."""
    digest, piece = hashlib.sha256(), random.Random(mebibytes).randbytes(MIB)
    with open(path, "wb") as f:
        for i in range(mebibytes):
            data = i.to_bytes(8, "little") + piece[8:]
            digest.update(data)
            f.write(data)
    return digest.hexdigest()


def digest_of(path):
    with open(path, "rb") as f:
        return hashlib.file_digest(f, "sha256").hexdigest()


def peak(broker):
    """The most that was resident, in bytes."""
    status = open(f"/proc/{broker.process.pid}/status", encoding="ascii").read()
    return int(re.search(r"VmHWM:\s+(\d+) kB", status).group(1)) * 1024


def put_in_background(broker, path):
    return Process([HILLOCK, "--server", broker.url, "blob", "put", path])


def a_file_goes_in_as_a_task_and_comes_out_as_a_result(scratch):
    bucket = Bucket(scratch)
    broker = Broker(scratch / "data", **bucket.settings)
    broker.wait_for("info blobs ready backend=s3")
    Process([HILLOCK, "--server", broker.url, "work", "t.Copy", "--exec", "cat {} > $HILLOCK_RESULT_FILE", "--payload-file", "--result-file"],
            env={**os.environ, "TMPDIR": str(scratch)})
    for size in (MIB, 8 * MIB, 21 * MIB):
        digest = content(scratch / "in", size)
        task = broker.ask("submit", "t.Copy", "--file", scratch / "in", "--retention", "1h")["id"]
        equal(broker.ask("task", "wait", task, "--file", scratch / "out")["state"], "done", "state")
        equal(hashlib.sha256((scratch / "out").read_bytes()).hexdigest(), digest, f"{size} bytes that came out")
        equal(bucket.left().count(size), 1, "one content, two references, one object")
    content(scratch / "in", 10 * MIB, 3)
    broker.run("blob", "put", scratch / "in")
    equal(sorted(bucket.left()), [MIB, 8 * MIB, 10 * MIB, 21 * MIB], "one that nothing refers to, too")
    wait_until(lambda: (broker.run("blob", "gc"), sorted(bucket.left()) == [MIB, 8 * MIB, 21 * MIB])[1], "it alone to be collected")


def a_file_much_larger_than_memory_goes_the_same_way(scratch):
    """HILLOCK_E2E_LONG=1: 4 GiB."""
    mebibytes = 4096 if os.environ.get("HILLOCK_E2E_LONG") else 200
    bucket = Bucket(scratch)
    broker = Broker(scratch / "data", heartbeat="10s", **bucket.settings) # one of 4 GiB keeps a machine busy
    digest = big_content(scratch / "in", mebibytes)
    idle = peak(broker)
    Process([HILLOCK, "--server", broker.url, "work", "t.Copy", "--exec", "cat {} > $HILLOCK_RESULT_FILE", "--payload-file", "--result-file"],
            env={**os.environ, "TMPDIR": str(scratch)})
    done = subprocess.run([str(HILLOCK), "--server", broker.url, "--timeout", "1h", "submit", "t.Copy", "--file", str(scratch / "in"), "--retention",
                           "1h", "-o", "json"], capture_output=True, text=True, timeout=3600, check=True)
    (scratch / "in").unlink()
    subprocess.run([str(HILLOCK), "--server", broker.url, "--timeout", "1h", "task", "wait", str(json.loads(done.stdout)["id"]), "--file",
                    str(scratch / "out")], capture_output=True, timeout=3600, check=True)
    equal(digest_of(scratch / "out"), digest, f"{mebibytes} MiB that came out")
    if memory_is_measured():
        equal(peak(broker) - idle < 64 * MIB, True, f"{(peak(broker) - idle) / MIB:.0f} MiB above what it takes idle")


def uploads_cut_off_by_kill_9_leave_nothing_in_the_bucket(scratch):
    bucket = Bucket(scratch)
    broker = Broker(scratch / "data", **bucket.settings)
    content(scratch / "in", 24 * MIB)
    kept = content(scratch / "kept", MIB, 2)
    broker.run("blob", "put", scratch / "kept")
    broker.run("blob", "pin", kept, "kept")
    for sub in ("begin", "part", "complete"):
        bucket.fault(mode="held", sub=sub)
        client = put_in_background(broker, scratch / "in")
        wait_until(lambda: any(f"{m} {sub}" in bucket.store.requests for m in ("PUT", "POST")), sub)
        broker.kill_group()
        client.kill_group()
        bucket.fault()
        bucket.store.requests.clear()
        broker = Broker(scratch / "data", **bucket.settings)
        wait_until(lambda: bucket.left() == [MIB], f"a sweep behind a kill in '{sub}': {bucket.left()}")
    equal(hashlib.sha256(subprocess.run([str(HILLOCK), "--server", broker.url, "blob", "get", kept], capture_output=True,
                                        timeout=WAIT_S, check=True).stdout).hexdigest(), kept, "what was there before")


def an_outage_slows_blobs_and_nothing_else(scratch):
    bucket = Bucket(scratch)
    broker = Broker(scratch / "data", **bucket.settings)
    broker.worker("t.Small", "cat")
    content(scratch / "in", MIB)
    bucket.fault(mode="hang")
    client = put_in_background(broker, scratch / "in")
    wait_until(lambda: bucket.store.requests.get("PUT object"), "the upload to hang")
    for _ in range(20):
        equal(broker.ask("submit", "t.Small", "--payload", "x", "--wait")["state"], "done", "a small task meanwhile")
    equal(client.process.poll(), None, "the upload still waits")
    client.kill_group()
    bucket.fault(mode="403")
    done = broker.run("blob", "put", scratch / "in", status=None)
    equal(done.returncode != 0, True, "refused")
    contains(done.stderr, "SECURITY")
    contains(done.stderr, "AccessDenied")
    bucket.fault(mode="503", count=2, after=0)
    broker.run("blob", "put", scratch / "in")
    equal(bucket.left().count(MIB), 1, "the outage is over")


def a_wrong_region_and_too_much_for_one_url_are_named(scratch):
    broker = Broker(scratch / "data", **{**Bucket(scratch).settings, "blob_s3_region": '"elsewhere-1"'})
    content(scratch / "in", MIB)
    contains(broker.run("blob", "put", scratch / "in", status=None).stderr, s3_server.REGION)
    with Connection(broker.port) as c:
        c.send("BLOB_PUT", upload=1, size=(5 << 30) + 1, digest=bytes(32), direct=True)
        contains(c.expect("BLOB_STATE")["text"], "5 GiB")


def the_nodes_of_a_cluster_share_the_bucket(scratch: pathlib.Path) -> None:
    bucket = Bucket(scratch)
    cluster = Cluster(scratch, **bucket.settings).start()
    want = content(scratch / "in", MIB)
    digest = cluster.ask("blob", "put", scratch / "in", "--pin", "kept")["digest"]
    for name in "bca":
        cluster.lead(name)
        cluster.run("blob", "get", digest, "-f", scratch / f"out-{name}")
        equal(digest_of(scratch / f"out-{name}"), want, f"the bytes, from {name}")
    equal((bucket.left(), list(scratch.glob("?/blobs/*"))), ([MIB], []), "objects and files")
    cluster.run("blob", "unpin", digest, "kept")
    cluster.end("a")
    wait_until(lambda: not bucket.left(), "another leader to collect it")


def the_place_of_a_blob_is_its_key_in_the_bucket(scratch: pathlib.Path) -> None:
    bucket = Bucket(scratch)
    broker = Broker(scratch / "data", **{**bucket.settings, "blob_grace": "1h"})
    digest = content(scratch / "file", 1000)
    broker.run("blob", "put", scratch / "file")
    client = Connection(broker.port)
    client.send("BLOB_GET", read=1, digest=bytes.fromhex(digest), direct=True)
    equal([client.expect("BLOB_DATA")["place"]], [f"s3://bucket/{key}" for key in bucket.store.objects], "its place")


def blob_store_row(broker: Broker) -> tuple[str, str, int]:
    """The state and detail of doctor's row, and its exit status."""
    done = broker.run("doctor", "-o", "json", status=None)
    row = next((row for row in json.loads(done.stdout) if row["check"] == "blob store"), None)
    equal(row is not None, True, "doctor has a row for the blob store")
    return row["state"], row["detail"], done.returncode


def a_result_that_a_proxy_refuses_is_reported_until_it_is_stored(scratch: pathlib.Path) -> None:
    bucket = Bucket(scratch)
    broker = Broker(scratch / "data", **{**bucket.settings, "blob_grace": "1h"})
    digest = content(scratch / "small", 1000)
    content(scratch / "big", MIB)
    broker.run("blob", "put", scratch / "small")
    equal(blob_store_row(broker)[0], "ok", "a working store")
    bucket.fault(mode="proxy", status=413, method="PUT")
    broker.worker("t.Big", f"cat {scratch}/big")
    task = broker.ask("submit", "t.Big", "--payload", "x", "--retention", "1h")["id"]
    broker.wait_for(f"warn blobs s3_failing requests=writes .*bytes={MIB} .*HTTP 413")
    broker.run("blob", "get", digest, "-f", scratch / "out")
    state, detail, status = blob_store_row(broker)
    equal((state, "writes" in detail, "reads" in detail, status), ("fail", True, False, 3), f"doctor after a successful read: {detail}")
    stats = broker.ask("stats")
    equal(0 <= stats["time_seconds"] - stats["blob_s3_writes_failing_since_seconds"] < WAIT_S, True, "since when writes fail")
    bucket.fault()
    equal(broker.ask("task", "wait", task, "--file", scratch / "out")["state"], "done", "the task")
    broker.wait_for("info blobs s3_recovered requests=writes")
    equal((blob_store_row(broker)[0], broker.text.count("s3_failing")), ("ok", 1), "doctor, and the number of warnings")


def a_small_write_does_not_hide_that_large_ones_are_refused(scratch: pathlib.Path) -> None:
    bucket = Bucket(scratch)
    broker = Broker(scratch / "data", **bucket.settings)
    content(scratch / "small", 1000)
    content(scratch / "big", MIB)
    bucket.fault(mode="proxy", status=413, method="PUT", body="<Error><Code>TooLarge</Code></Error>")
    broker.run("blob", "put", scratch / "big", status=None)
    bucket.fault()
    for name, state in ("small", "fail"), ("big", "ok"):
        broker.run("blob", "put", scratch / name)
        equal(blob_store_row(broker)[0], state, f"doctor after a {name} write")


def an_idle_broker_notices_the_end_of_an_outage(scratch: pathlib.Path) -> None:
    bucket = Bucket(scratch)
    broker = Broker(scratch / "data", **bucket.settings)
    broker.wait_for("info blobs swept")
    content(scratch / "in", 1000)
    bucket.fault(mode="403")
    broker.run("blob", "put", scratch / "in", status=None)
    broker.wait_for("s3_failing requests=listings .*AccessDenied")
    equal(blob_store_row(broker)[0], "fail", "doctor")
    bucket.fault()
    broker.wait_for("s3_recovered requests=writes")
    equal(blob_store_row(broker)[0], "ok", "doctor, without another write")


def a_follower_with_a_wrong_secret_warns_at_startup(scratch: pathlib.Path) -> None:
    bucket = Bucket(scratch)
    (scratch / "wrong").write_text(f"aws_access_key_id = {bucket.store.keys['id']}\naws_secret_access_key = mistyped\n")
    cluster = Cluster(scratch, **bucket.settings).start("a").start("b", blob_s3_credentials=f'"{scratch}/wrong"')
    cluster.says("a", "info blobs s3_checked")
    cluster.says("b", "warn blobs s3_check_failed")
    equal(("SignatureDoesNotMatch" in cluster.said("b"), "mistyped" in cluster.said("b")), (True, False), "the cause, and no secret")
    cluster.end("ab", signal.SIGTERM)


def task_why_shows_a_delay_as_a_date(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    task = broker.ask("submit", "t.Later", "--payload", "x", "--delay", "1h")["id"]
    row = next(row for row in broker.ask("task", "why", task) if row["reason"] == "delayed")
    contains(row["sentence"], time.strftime("until %F %T", time.localtime(row["at_ms"] // 1000)))


if __name__ == "__main__":
    main([a_wrong_region_and_too_much_for_one_url_are_named, the_nodes_of_a_cluster_share_the_bucket,
          a_file_goes_in_as_a_task_and_comes_out_as_a_result, a_file_much_larger_than_memory_goes_the_same_way,
          uploads_cut_off_by_kill_9_leave_nothing_in_the_bucket, an_outage_slows_blobs_and_nothing_else,
          the_place_of_a_blob_is_its_key_in_the_bucket, a_result_that_a_proxy_refuses_is_reported_until_it_is_stored,
          a_small_write_does_not_hide_that_large_ones_are_refused, an_idle_broker_notices_the_end_of_an_outage,
          a_follower_with_a_wrong_secret_warns_at_startup, task_why_shows_a_delay_as_a_date])
