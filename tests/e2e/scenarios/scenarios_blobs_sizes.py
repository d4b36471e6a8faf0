"""The sizes of tasks and the bytes of queues, wherever an operator sees them.

Usage: run.py scenarios_blobs_sizes BUILD_DIR [TEST...]"""

import json
import pathlib
import signal
from typing import Any

from broker import Broker, contains, equal, main
from gateway import Gateway
from package import hillock
from prometheus import HTTP, scrape

BLOB, INLINE, SMALL = 2_000_000, 300_000, 7


def write_payload(scratch: pathlib.Path, size: int) -> pathlib.Path:
    path = scratch / f"payload{size}"
    path.write_bytes(b"x" * size)
    return path


def submit_each_size(broker: Any, scratch: pathlib.Path, kind: str = "video.Encode") -> None:
    for size in BLOB, INLINE, SMALL:
        broker.run("submit", kind, "--file", write_payload(scratch, size))


def sizes(rows: list[dict[str, Any]]) -> list[int | None]:
    return [row.get("payload_bytes") for row in sorted(rows, key=lambda row: row["id"])]


def every_interface_has_the_sizes(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", flags=HTTP)
    gateway = Gateway(broker.url)
    submit_each_size(broker, scratch)
    total = BLOB + INLINE + SMALL

    rows = broker.ask("task", "ls")
    equal(sizes(rows), [BLOB, INLINE, SMALL], "task ls")
    equal(sorted(row["size"] for row in rows), [SMALL, 48, INLINE], "the released field")
    equal(sizes(gateway.ask("GET", "/v1/tasks").json), [BLOB, INLINE, SMALL], "over HTTP")
    for table in ("task", "ls"), ("task", "show", 1), ("queue", "peek", "video.Encode"):
        contains(broker.run(*table), str(BLOB))
    with hillock.blocking.Client(broker.url) as client:
        equal([client.show(task).payload_bytes for task in (1, 2, 3)], [BLOB, INLINE, SMALL], "Python")

    equal(broker.ask("queue", "show", "video.Encode")["payload_bytes"], total, "queue show")
    equal(gateway.ask("GET", "/v1/queues").json[0]["payload_bytes"], total, "queues over HTTP")
    equal(scrape(broker)['hillock_queue_payload_bytes{vnet="default",queue="video.Encode"}'], total, "the metric")
    contains(broker.run("queue", "ls"), str(total))


def the_history_keeps_the_size_of_a_blob_until_it_is_erased(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", history="1h")
    submit_each_size(broker, scratch)
    broker.run("work", "video.Encode", "--exec", "true", "--count", 3, "--quiet")
    equal(broker.ask("queue", "show", "video.Encode")["payload_bytes"], 0, "the bytes of an empty queue")

    broker.run("compact")
    broker.end(signal.SIGTERM)
    broker = Broker(scratch / "data", history="1h")
    equal(sizes(broker.ask("task", "ls", "--state", "done")), [BLOB, INLINE, SMALL], "finished tasks")

    broker.run("task", "erase", 1, "--yes")
    equal(broker.ask("task", "show", 1).get("payload_bytes"), None, "an erased task")


def an_event_counts_for_each_of_its_subscriptions(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    for name in "audit", "billing":
        broker.run("subscription", "add", name, "shop.*")
    for size in BLOB, SMALL:
        broker.run("publish", "shop.Paid", "--file", write_payload(scratch, size))
    equal([queue["payload_bytes"] for queue in broker.ask("queue", "ls")], [BLOB + SMALL] * 2, "the queues")


def sizes_stay_with_their_namespace_and_their_permissions(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    ops, ann, bob = (("--token-file", scratch / name, "--vnet", vnet) for name, vnet in (("ops", "lab"), ("ann", "lab"), ("bob", "far")))
    (scratch / "ops").write_text(broker.ask("principal", "add", "ops", "--admin", "--vnets", "*", "--with-token")["secret"])
    for name, vnet in ("ann", "lab"), ("bob", "far"):
        (scratch / name).write_text(broker.ask("principal", "add", name, "--vnets", vnet, "--with-token", *ops)["secret"])

    broker.run("submit", "img.f", "--file", write_payload(scratch, BLOB), *ann)
    broker.run("submit", "secret.f", "--file", write_payload(scratch, INLINE), *ann)
    broker.run("submit", "img.f", "--file", write_payload(scratch, SMALL), *bob)
    broker.run("acl", "add", "deny", "ann", "see", "secret.*", *ops)
    broker.run("checkpoint", *ops)
    broker.end(signal.SIGTERM)
    broker = Broker(scratch / "data")

    equal(sizes(broker.ask("task", "ls", *ann)), [BLOB], "the tasks that ann may see")
    equal(sizes(broker.ask("task", "ls", *bob)), [SMALL], "the tasks of the other namespace")
    equal({queue["name"]: queue["payload_bytes"] for queue in broker.ask("queue", "ls", *ann)}, {"img.f": BLOB}, "her queues")
    contains(broker.run("task", "show", 2, *ann, status=5).stderr, "PERMISSION")


def the_broker_and_the_doctor_warn_of_results_that_a_parent_cannot_take(scratch: pathlib.Path) -> None:
    for name, settings, warns in (("default", {}, False), ("set", {"blob_threshold": "1MiB"}, True),
                                  ("both", {"blob_threshold": "1MiB", "blob_message_threshold": "512KiB"}, False)):
        broker = Broker(scratch / name, **settings)
        rows = [row for row in broker.ask("doctor") if "blob_message_threshold" in row["detail"]]
        equal([row["state"] for row in rows], ["warn"] * warns, f"the doctor with {settings}")
        equal("set blob_message_threshold" in broker.text, warns, f"the log with {settings}")


def a_damaged_record_is_named_and_keeps_no_other_task_from_a_bulk_change(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    broker.run("submit", "video.Encode", "--file", write_payload(scratch, INLINE), "--key", "damaged")
    broker.run("submit", "video.Encode", "--payload", "small", "--key", "healthy")
    broker.run("checkpoint")
    broker.end(signal.SIGTERM)

    (segment,) = [path for path in broker.data.glob("seg-*.log") if b"x" * INLINE in path.read_bytes()]
    with segment.open("r+b") as file:
        file.seek(segment.read_bytes().index(b"x" * INLINE) + INLINE // 2)
        file.write(b"y")

    done = Broker(scratch / "data").run("task", "erase", "--key", "healthy", "--yes", "-o", "json", status=None)
    equal((done.returncode, json.loads(done.stdout)["erased"]), (0, 1), f"the exit status and the count, after {done.stderr}")
    contains(done.stderr, "task 1 matches the filter, because its record is damaged")


if __name__ == "__main__":
    main([every_interface_has_the_sizes, the_history_keeps_the_size_of_a_blob_until_it_is_erased,
          an_event_counts_for_each_of_its_subscriptions, sizes_stay_with_their_namespace_and_their_permissions,
          the_broker_and_the_doctor_warn_of_results_that_a_parent_cannot_take,
          a_damaged_record_is_named_and_keeps_no_other_task_from_a_bulk_change])
