"""The blobs of a namespace that moves to a new cell, if they are in S3 or were files before a switch to S3.

Usage: run.py scenarios_cells_s3 BUILD_DIR [TEST...]"""

import os
import pathlib
import re
from hashlib import sha256

from broker import contains, equal, main, offline, wait_until
from cells import Cell, ask, make_copy, run
from cluster import Cluster
from scenarios_blobs_s3 import Bucket


def each_cell_has_its_own_objects_in_s3(scratch: pathlib.Path) -> None:
    bucket = Bucket(scratch)
    a, b = Cell(scratch / "a", **bucket.settings).start(), Cell(scratch / "b", **bucket.settings)
    for vnet, size in ("shop", 400000), ("other", 500000):
        (scratch / vnet).write_bytes(os.urandom(size))
        run(a.url, "--namespace", vnet, "submit", "t.Large", "--file", scratch / vnet)
    run(a.url, "namespace", "pause", "shop", "--to", "b")
    run(a.url, "backup", a.data, scratch / "backup")
    run(a.url, "restore", scratch / "backup", scratch / "plain", "--only", "shop")
    contains(offline("recover", scratch / "plain").stdout, "has blobs in S3")
    b.take(a, "shop", "--config", scratch / "a.conf")
    wait_until(lambda: sorted(bucket.left()) == [400000, 500000], "one object for each namespace")
    for cell, vnet in (a, "other"), (b, "shop"):
        cell.crash()
        run(cell.url, "--namespace", vnet, "work", "t.Large", "--exec", f"cmp - {scratch / vnet}", "--count", 1)
        equal(ask(cell.url, vnet, "queue", "show", "t.Large")["done_total"], 1, "the tasks that found their blob")
    c = Cell(scratch / "c", **bucket.settings).take(a, "empty", "--config", scratch / "a.conf")
    run(c.url, "--namespace", "empty", "blob", "put", scratch / "shop")


def objects_in_s3_move_although_the_copy_has_a_directory_for_blobs(scratch: pathlib.Path) -> None:
    bucket = Bucket(scratch)
    a, b = Cell(scratch / "a").start(), Cell(scratch / "b", **bucket.settings)
    a.settings |= bucket.settings  # the first start has left an empty directory
    a.crash()
    (scratch / "large").write_bytes(os.urandom(400000))
    run(a.url, "--namespace", "shop", "submit", "t.Large", "--file", scratch / "large")
    for size in 410000, 420000:
        (scratch / "foreign").write_bytes(os.urandom(size))
        run(a.url, "--namespace", "other", "submit", "t.Large", "--file", scratch / "foreign")
    run(a.url, "namespace", "pause", "shop", "--to", "b")
    run(a.url, "backup", a.data, scratch / "backup")
    run(a.url, "restore", scratch / "backup", b.data, "--only", "shop")
    equal((b.data / "blobs").is_dir(), True, "the directory for blobs")
    equal(offline("recover", b.data, "--config", scratch / "a.conf", "--accept-loss").returncode, 0, "the exit code of recover")
    equal(sorted(bucket.left()), [400000, 400000, 410000, 420000], "the objects")
    run(a.url, *b.start().move_arguments("shop"))
    run(b.url, "--namespace", "shop", "work", "t.Large", "--exec", f"cmp - {scratch}/large", "--count", 1)
    equal(ask(b.url, "shop", "queue", "show", "t.Large")["done_total"], 1, "the tasks that found their blob")


def a_store_that_has_switched_to_s3_is_backed_up_restored_and_moved(scratch: pathlib.Path) -> None:
    """One blob is only in the data directory, and one is only in S3."""
    bucket = Bucket(scratch)
    a, b = Cell(scratch / "a", blob_threshold="256KiB").start(), Cell(scratch / "b", **bucket.settings)
    for name, size in ("Old", 400000), ("New", 500000):
        (scratch / name).write_bytes(os.urandom(size))
        run(a.url, "--namespace", "shop", "submit", f"t.{name}", "--file", scratch / name)
        if name == "Old":
            a.settings |= bucket.settings
            a.crash()
            (a.data / "blob_location").write_text(a.broker.wait_for(r"location.*url=(\S+)")[1] + "\n")
            a.crash()
    run(a.url, "namespace", "pause", "shop", "--to", "b")
    run(a.url, "backup", a.data, scratch / "backup")
    for target in b.data, scratch / "lacking":
        run(a.url, "restore", scratch / "backup", target, "--only", "shop")
    contains(offline("recover", b.data).stdout, "has blobs in S3")
    recovered = offline("recover", b.data, "--config", scratch / "a.conf")
    equal(recovered.returncode, 0, recovered.stdout)
    prefix = recovered.stdout.partition("s3://bucket/")[2].split()[0]
    equal(sorted(one["size"] for key, one in bucket.store.objects.items() if prefix in key), [400000, 500000], "the objects of the copy")
    equal(list(b.data.glob("blobs/*/*")), [], "files in the copy, which could be of any tenant")
    run(a.url, *b.start().move_arguments("shop"))
    for name in "Old", "New":
        run(b.url, "--namespace", "shop", "work", f"t.{name}", "--exec", f"cmp - {scratch / name}", "--count", 1)
        equal(ask(b.url, "shop", "queue", "show", f"t.{name}")["done_total"], 1, "the tasks that found their blob")
    run(b.url, "backup", b.data, scratch / "of_the_new_cell")

    next((scratch / "lacking").glob("blobs/??/*")).unlink()
    contains(run(a.url, "backup", scratch / "lacking", scratch / "incomplete", status=3), "1 blobs are missing")
    contains(offline("recover", scratch / "lacking", "--config", scratch / "a.conf").stdout, "cannot copy blob")
    run(a.url, "restore", scratch / "backup", scratch / "local")
    contains(run(Cell(scratch / "local").start().url, "backup", scratch / "local", scratch / "back", status=3), "1 blobs are missing")


def files_from_before_the_switch_go_with_their_blobs_on_every_node(scratch: pathlib.Path) -> None:
    def files(*folders: pathlib.Path) -> list[set[str]]:
        return [{path.name.partition("-")[0] for path in folder.glob("blobs/??/*")} for folder in folders]

    bucket, cluster, nodes = Bucket(scratch), Cluster(scratch, blob_threshold="256KiB").start(), [scratch / name for name in "abc"]
    cluster.whole()
    tasks, digests = {}, {}
    for name, vnet in ("moved", "shop"), ("kept", "other"), ("erased", "other"):
        (scratch / "payload").write_bytes(payload := os.urandom(400000))
        tasks[name] = ask(cluster.urls(), vnet, "submit", "t.Any", "--file", scratch / "payload")["id"]
        digests[name] = sha256(payload).hexdigest()
    wait_until(lambda: files(*nodes) == [set(digests.values())] * 3, "each node has the files")
    cluster.end("abc")
    cluster.settings |= bucket.settings
    cluster.start().says(cluster.whole(), "url=")
    url = re.findall(r"location.*url=(\S+)", cluster.said(cluster.leader()))[0]
    cluster.end("abc")
    for node in nodes:
        (node / "blob_location").write_text(url + "\n")
    leader = cluster.start().whole()

    cluster.end(absent := cluster.followers()[0])
    run(cluster.urls(), "--namespace", "other", "task", "erase", tasks["erased"], "--yes")
    run(cluster.urls(), "namespace", "pause", "shop", "--to", "new")
    new = Cell(scratch / "new", **bucket.settings)
    make_copy(scratch / leader, new.data, "shop", ["--config", scratch / f"{leader}.conf"])
    run(cluster.urls(), *new.start().move_arguments("shop"))
    equal(files(new.data), [set()], "the files of the new cell")
    cluster.start(absent)
    wait_until(lambda: files(*nodes) == [{digests["kept"]}] * 3, "only the file of the live blob is left")
    run(cluster.urls(), "backup", nodes[0], scratch / "backup")


main([each_cell_has_its_own_objects_in_s3, objects_in_s3_move_although_the_copy_has_a_directory_for_blobs,
      a_store_that_has_switched_to_s3_is_backed_up_restored_and_moved, files_from_before_the_switch_go_with_their_blobs_on_every_node])
