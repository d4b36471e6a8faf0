"""Moving, rerunning and dropping tasks with the command and over HTTP, and what task show and schedule show print."""

from broker import HILLOCK, Broker, Process, contains, equal, main, wait_until
from gateway import Gateway


def submit(broker, *args):
    return broker.ask("submit", *args)["id"]


def dead_letters(broker, kind, *payloads):
    """Each has its payload as its error text."""
    tasks = [submit(broker, kind, "-p", payload, "--max-attempts", "1") for payload in payloads]
    broker.run("work", kind, "--exec", "cat >&2; exit 1", "--count", len(tasks))
    return tasks


def options_are_shown_and_a_delay_can_be_ended(folder):
    broker = Broker(folder / "data")
    task = submit(broker, "a", "-H", "k=v", "-H", "k=w\x1b", "--flow-key", "acme", "--unique", "u", "--delay", "1h")
    shown = broker.ask("task", "show", task)
    equal([shown[key] for key in ("headers", "flow_key", "dedup", "dedup_key", "delay_ms")],
          [{"k": "v, w\x1b"}, "acme", "unique", "u", 3600000], "the options")
    contains(broker.run("task", "show", task), "k=v, w\\x1b")
    contains(broker.run("task", "why", task), "task run-now")
    equal(broker.ask("task", "run-now", task), {"ready": 1, "refused": 0}, "the answer")
    equal(broker.ask("task", "show", task)["state"], "ready", "the state")
    broker.run("task", "cancel", task)
    contains(broker.run("task", "run-now", task, status=5).stderr, "already finished")
    shown = broker.ask("schedule", "add", "n", "--type", "b", "--every", "1h", "-p", "x", "--priority", "9",
                       "--retention", "1s", "--cost", "2")
    equal([shown[key] for key in ("payload", "priority", "retention_ms", "cost")], ["x", 9, 1000, 2], "the schedule's task")


def a_queue_moves_with_its_blobs_waiters_and_dead_letters(folder):
    broker = Broker(folder / "data")
    (folder / "large").write_bytes(b"y" * (2 << 20))
    dead_letters(broker, "typo", "broken")
    waiter = Process([HILLOCK, "--server", broker.url, "submit", "a", "-q", "typo", "-p", "abc", "--wait", "-o", "raw"])
    wait_until(lambda: broker.ask("queue", "show", "typo")["ready"] == 1, "the task that is waited for")
    large = submit(broker, "a", "-q", "typo", "--file", folder / "large", "--retention", "1h")
    submit(broker, "a", "-q", "typo", "--group", "g")
    contains(broker.run("task", "move", "-q", "typo", "--target", "right", status=1).stderr, "--yes")
    done = broker.run("task", "move", "-q", "typo", "--target", "right", "-y", "-o", "jsonl", status=3)
    equal(done.stdout.strip(), '{"moved":3,"refused":1}', "the counts")
    contains(done.stderr, "part of a group")
    equal([task["reason"].strip() for task in broker.ask("dlq", "ls", "right")], ["broken"], "the dead letters")
    large = broker.ask("task", "show", large)["replaced_by"]
    broker.run("work", "--queue", "right", "--exec", "wc -c", "--count", "2")
    equal(broker.run("task", "wait", large, "-o", "raw").strip(), str(2 << 20), "the size of the blob")
    equal(waiter.end(), 0, "the waiter's end")
    equal(int(waiter.output()), 3, "the waiter's result")


def dead_letters_are_dropped_and_corrected(folder):
    broker = Broker(folder / "data")
    one, _, typo, stays = dead_letters(broker, "a", "one", "two", "typo", "stays")
    equal(broker.ask("dlq", "rm", one, "-y")["removed"], 1, "removed")
    equal(broker.ask("dlq", "purge", "a", "--text", "two", "-y")["purged"], 1, "purged")
    (folder / "schema.json").write_text('{"type": "integer"}')
    broker.run("type", "register", "a", "--schema", folder / "schema.json", "--policy", "verify")
    contains(broker.run("task", "retry", typo, "-p", '"text"', status=5).stderr, "SCHEMA_MISMATCH")
    gateway = Gateway(broker.url)
    fixed = gateway.ask("POST", f"/v1/tasks/{typo}/rerun", b"17").json["id"]
    gateway.ask("DELETE", f"/v1/dlq/{fixed}", status=409)
    equal(broker.ask("task", "show", fixed)["payload"], "17", "the corrected payload")
    equal([task["id"] for task in broker.ask("dlq", "ls")], [stays], "the dead letters that are left")


if __name__ == "__main__":
    main([options_are_shown_and_a_delay_can_be_ended, a_queue_moves_with_its_blobs_waiters_and_dead_letters,
          dead_letters_are_dropped_and_corrected])
