"""Large payloads of types with a schema: in a cluster, across a bridge, and in S3.

Usage: run.py long_payloads BUILD_DIR [TEST...]"""

from broker import HILLOCK, Broker, Process, contains, equal, main
from cluster import Cluster
from scenarios_blobs_s3 import Bucket
from scenarios_payloads import document, register


def a_new_leader_validates_blobs_that_it_did_not_receive(scratch):
    cluster = Cluster(scratch, blob_threshold="256KiB").start()
    cluster.whole()
    register(cluster, scratch)
    absent = cluster.followers()[0]
    (scratch / "valid").write_bytes(document(300000))
    (scratch / "invalid").write_bytes(document(300000, "other"))
    cluster.end(absent)
    for _ in range(2):
        cluster.run("submit", "doc.Index", "--file", scratch / "valid")
        cluster.run("submit", "doc.Index", "--file", scratch / "invalid", status=5)
        if cluster.leader() != absent:
            cluster.start(absent).lead(absent)
    equal(cluster.ready("doc.Index"), 2, "tasks")


def the_broker_behind_a_bridge_validates_blobs(scratch):
    below, above = (Broker(scratch / name, blob_threshold="256KiB") for name in ("below", "above"))
    register(below, scratch)
    below.worker("doc.Index", "wc -c")
    Process([HILLOCK, "bridge", "--from", below.url, "--to", above.url, "--tasks", "doc.*"]).wait_for("joined")
    (scratch / "valid").write_bytes(document(300000))
    (scratch / "invalid").write_bytes(document(300000, "other"))
    equal(above.ask("submit", "doc.Index", "--file", scratch / "valid", "--wait")["result"].strip(), "300000", "the result")
    contains(above.run("submit", "doc.Index", "--file", scratch / "invalid", "--wait", status=3).stdout, "is missing")


def a_blob_that_s3_does_not_deliver_is_refused(scratch):
    bucket = Bucket(scratch)
    broker = Broker(scratch / "data", **bucket.settings)
    register(broker, scratch)
    (scratch / "valid").write_bytes(document(1 << 20))
    submit = ("submit", "doc.Index", "--file", scratch / "valid", "--timeout", "25s")
    broker.run(*submit)
    bucket.fault(mode="held")
    contains(broker.run(*submit, status=4).stderr, "the blob store did not answer in time")
    bucket.fault()
    broker.run(*submit)
    equal(len(broker.ask("task", "ls")), 2, "tasks")
    bucket.fault(mode="held")
    broker.run(*submit[:-1], "1s", status=4)
    equal(broker.end(15), 0, "a stop while a blob is being read")
    bucket.fault()


if __name__ == "__main__":
    main([a_new_leader_validates_blobs_that_it_did_not_receive, the_broker_behind_a_bridge_validates_blobs,
          a_blob_that_s3_does_not_deliver_is_refused])
