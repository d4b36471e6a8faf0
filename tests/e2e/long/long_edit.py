"""Erasure down to the bytes on the disk, edits of tasks that only the history has, and edits over a failover."""

import signal

import s3_server
from broker import HILLOCKD, Broker, Skip, contains, equal, main, wait_until
from cluster import Cluster
from scenarios_edit import submit


def files_with(folder, marker):
    def has(path):
        try:
            return marker in path.read_bytes()
        except (FileNotFoundError, IsADirectoryError):
            return False
    return [path.name for path in folder.rglob("*") if path.name != "reserve" and has(path)]


def erased_data_leaves_the_api_and_the_disk(folder):
    broker = Broker(folder / "data")
    (folder / "large").write_bytes(b"SECRET" * 400000)
    mine = "-H", "customer=SECRET"
    tasks = [submit(broker, "a", *mine, "-p", "SECRET", *more) for more in ((), ("--retention", "1h"))]
    broker.run("work", "a", "--exec", "cat", "--count", "2")
    broker.run("queue", "rm", "a", "-y")
    tasks.append(submit(broker, "b", *mine, "--file", folder / "large"))
    other = submit(broker, "b", "-p", "innocent")
    assert files_with(broker.data, b"SECRET")
    equal(broker.ask("task", "erase", "--header", "customer=SECRET", "-y"), {"erased": 3, "refused": 0}, "the counts")
    equal(broker.ask("blob", "ls"), [], "the blobs")
    broker.run("compact")
    wait_until(lambda: not files_with(broker.data, b"SECRET"), "the removal of the blob's file")
    broker.end(signal.SIGKILL)
    broker = Broker(broker.data)
    for task in tasks:
        shown = broker.ask("task", "show", task)
        assert shown["erased"] and "SECRET" not in str(shown), shown
    equal(broker.ask("task", "show", other)["payload"], "innocent", "the other task")


def tasks_that_only_the_history_has_are_rerun_and_erased(folder):
    broker = Broker(folder / "data", history="1d", queue_retention="0")
    broker.run("queue", "create", "kept", "--history-payload", "all")
    kept, bare = (submit(broker, kind, "-p", "SECRET", "-H", "customer=SECRET") for kind in ("kept", "bare"))
    for kind in "kept", "bare":
        broker.run("work", kind, "--exec", "true", "--count", "1")
    moved = submit(broker, "wrong", "-p", "innocent")
    broker.run("task", "move", moved, "--target", "right", "-y")
    broker.run("compact")
    broker.end(signal.SIGTERM)
    broker = Broker(broker.data, history="1d", queue_retention="0")
    assert broker.ask("task", "show", kept)["archived"]
    equal(len(broker.ask("task", "ls", "--type", "wrong")), 1, "the rows of a moved task")
    contains(broker.run("task", "move", kept, "--target", "right", "-y", status=5).stderr, "already finished")
    contains(broker.run("task", "rerun", bare, status=5).stderr, "was not kept")
    broker.run("task", "rerun", kept)
    broker.run("task", "rerun", bare, "-p", "SECRET 2")
    equal([broker.ask("queue", "peek", kind)[0]["payload"] for kind in ("kept", "bare")], ["SECRET", "SECRET 2"], "the payloads")
    equal(broker.ask("task", "erase", "--header", "customer=SECRET", "-y"), {"erased": 4, "refused": 0}, "the counts")
    contains(broker.run("task", "rerun", kept, status=5).stderr, "was erased")
    broker.run("compact")
    equal(files_with(broker.data, b"SECRET"), [], "the files with the data")


def moves_and_erasures_survive_a_failover(folder):
    cluster = Cluster(folder).start()
    leader = cluster.whole()
    cluster.run("submit", "a", "--lines", "--flow-key", "acme", lines="x\n" * 2500)
    erased = submit(cluster, "b", "-p", "SECRET")
    equal(cluster.ask("task", "move", "-q", "a", "--target", "right", "-y"), {"moved": 2500, "refused": 0}, "the counts")
    cluster.run("task", "erase", erased, "-y")
    cluster.end(leader)
    equal([cluster.ready(kind) for kind in ("a", "right")], [0, 2500], "the ready tasks")
    equal(cluster.ask("task", "show", cluster.ask("task", "ls", "-q", "right", "-n", "1")[0]["id"])["flow_key"], "acme", "the flow key")
    assert "SECRET" not in cluster.run("task", "show", erased)
    cluster.start(leader).whole()
    cluster.run("compact")
    wait_until(lambda: not files_with(folder, b"SECRET"), "the removal of the data on every node")


def erased_bytes_leave_s3_and_three_nodes(folder):
    if b"libcurl.so" not in HILLOCKD.read_bytes():
        raise Skip("a build without S3")
    for name in "s3", "nodes":
        (folder / name).mkdir()
    server = s3_server.serve(folder / "s3")
    (folder / "keys").write_text("aws_access_key_id = {id}\naws_secret_access_key = {secret}\n".format(**server.store.keys))
    (folder / "large").write_text("MARKED" * 100000)
    cluster = Cluster(folder / "nodes", history="1d", blob_backend="s3", blob_s3_bucket='"bucket"', blob_s3_region=f'"{s3_server.REGION}"',
                      blob_s3_endpoint=f'"http://127.0.0.1:{server.server_address[1]}"', blob_s3_credentials=f'"{folder}/keys"').start()
    cluster.whole()
    cluster.run("queue", "create", "kept", "--history-payload", "all", "--retention", "1h")
    for kind in "kept", "waits":
        cluster.run("submit", kind, "--file", folder / "large", "-H", "customer=17", "-H", "note=MARKED")
    cluster.run("work", "kept", "--exec", "cat; echo result", "--count", 1)
    assert len(files_with(folder / "s3", b"MARKED")) >= 2
    equal(cluster.ask("task", "erase", "--header", "customer=17", "-y"), {"erased": 2, "refused": 0}, "the counts")
    equal(cluster.run("compact"), "", "the nodes that may still have data")
    equal(files_with(folder / "nodes", b"MARKED"), [], "the nodes' files")
    wait_until(lambda: not files_with(folder / "s3", b"MARKED"), "the objects' removal")


if __name__ == "__main__":
    main([erased_data_leaves_the_api_and_the_disk, tasks_that_only_the_history_has_are_rerun_and_erased,
          moves_and_erasures_survive_a_failover, erased_bytes_leave_s3_and_three_nodes])
