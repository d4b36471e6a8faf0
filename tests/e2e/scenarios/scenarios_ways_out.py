"""Once the cause of a refusal is removed, the broker accepts work again by itself, and gives back the memory that the cause took.

Usage: run.py scenarios_ways_out BUILD_DIR [TEST...]. scenarios_reclaim has the full disk."""

import itertools
import os
import pathlib
import re
import signal

from broker import Broker, Skip, contains, equal, main, wait_until
from rules import Client, code
from wire import CODES, SCHEMA

DAY_MS = 86_400_000
MIB = 1 << 20
SETTINGS = {"heartbeat": "10m", "queue_retention": "0s", "history": "0s", "cache_size": "1MiB", "batch_size": "256KiB",
            "segment_size": "4MiB", "recent_max": "1024"}


class Producer(Client):
    """It tells the broker what it has seen answered, as a library does, and returns the text of a refusal."""

    def offer(self, kind="t", count=1, **head):
        self.submit(self.producer, self.seq, [b"x"] * count, resolved_below=self.seq, type=kind, **head)
        self.seq += count
        runs, text = [], ""
        while sum(run["count"] for run in runs) < count:
            answer = self.expect("CONFIRMS")
            runs, text = runs + answer["runs"], text or answer["text"]
        return {**max(runs, key=lambda run: run["code"]), "text": text}


def purge(broker, queue="runaway"):
    broker.run("queue", "purge", queue, "--yes", "--timeout", "60s")


def until_refused(offer, cause):
    """Returns how many offers were accepted."""
    for number in itertools.count():
        answer = offer(number)
        if code(answer) != "OK":
            contains(answer["text"], cause)
            assert number > 0, "nothing was accepted"
            return number


def accepts_again(offer, first, count):
    """Most of what fitted before must fit again, not only a single task."""
    for number in range(first, first + max(count // 2, 1)):
        wait_until(lambda number=number: code(offer(number)) == "OK", f"offer {number - first} of {count // 2} is accepted")


# ---- memory ----

def resident(broker):
    if os.environ.get("HILLOCK_SANITIZE"):
        raise Skip("a sanitizer keeps freed memory")
    return int(re.findall(r"RssAnon:\s+(\d+)", pathlib.Path(f"/proc/{broker.process.pid}/status").read_text())[0]) << 10


def memory_goes_back(name, rounds, batch, **head):
    """With each batch of the runaway queue comes one task that stays, so that no block of memory is free by luck.

    Without options in `head`, the batch waits for that task."""
    def test(scratch):
        broker = Broker(scratch / "data", **SETTINGS)
        with Producer(broker.port) as c:
            first = c.put("kept", delay_ms=DAY_MS)
            before = resident(broker)
            for _ in range(rounds):
                kept = c.put("kept", delay_ms=DAY_MS)
                c.put("runaway", batch, **head or {"after": [kept]})
            grown = resident(broker) - before
            assert grown > 20 * MIB, f"the backlog took only {grown} bytes"

            purge(broker)
            wait_until(lambda: resident(broker) - before < grown / 3, f"most of {grown >> 20} MiB is given back")

            # The tasks that stayed may have been moved in memory.
            equal(c.state(first), "Scheduled", "the first task")
            equal(c.do("QueuePurge", "kept")["count"], rounds + 1, "the tasks that stayed")
    test.__name__ = f"the_memory_of_{name}_goes_back_after_a_purge"
    return test


def a_full_memory_has_room_again_although_other_tasks_are_spread_over_it(scratch):
    broker = Broker(scratch / "data", **SETTINGS, memory_cap="48MiB")
    with Producer(broker.port) as c:
        def offer(_):
            answer = c.offer("kept", delay_ms=DAY_MS)
            return c.offer("runaway", 200, delay_ms=DAY_MS) if code(answer) == "OK" else answer
        rounds = until_refused(offer, "memory_cap")
        purge(broker)
        accepts_again(offer, 0, rounds)


def tasks_of_every_kind_work_after_they_were_moved_in_memory(scratch):
    rounds, broker = 40, Broker(scratch / "data", **SETTINGS)
    with Producer(broker.port) as c, Client(broker.port) as worker:
        worker.work(credit=3 * rounds)
        leased, done, dead, delayed = [], [], [], []
        for _ in range(rounds):
            c.put("runaway", 300, delay_ms=DAY_MS)
            delayed.append(c.put("later", delay_ms=DAY_MS))
            c.put(count=3, retention_ms=DAY_MS, max_attempts=1)
            for tasks in (leased, done, dead):
                tasks.append(worker.ref())
            worker.report("Complete", done[-1], b"result")
            worker.report("Fail", dead[-1], **{"class": CODES["PERMANENT"]})
        wait_until(lambda: c.round_trip()["tasks_dead"] == rounds, "the dead letters")

        before = c.round_trip()["tasks_memory_bytes"]
        purge(broker)
        wait_until(lambda: c.round_trip()["tasks_memory_bytes"] < before - rounds * 300 * 150, "the slabs are freed")

        for ref in leased:
            worker.report("Complete", ref, b"result")
        for ref in leased + done:
            equal(c.outcome(ref["task"]), ("Done", "OK", b"result"), "the outcome")
        equal(c.do("DlqPurge", "t")["count"], rounds, "the dead letters")
        for task in delayed:
            c.do("TaskCancel", tasks=[task])
    equal(broker.end(signal.SIGTERM), 0, "the exit code")


# ---- limits that count ----

def limit_recovers(name, settings, cause, offer, remove=purge):
    def test(scratch):
        broker = Broker(scratch / "data", **SETTINGS | settings)
        with Producer(broker.port) as c:
            count = until_refused(lambda number: offer(c, number), cause)
            remove(broker)
            accepts_again(lambda number: offer(c, number), count + 1, count)
    test.__name__ = f"the_limit_on_{name}_recovers"
    return test


def purge_all(broker):
    for queue in broker.ask("queue", "ls"):
        purge(broker, queue["name"])


def nothing(_):
    """Keys end only with their window."""


def awaited(c, _):
    c.send("AWAIT", tasks=[c.put("runaway")])
    c.send("REQUEST", verb=SCHEMA.enums["Verb"][1]["Stats"])
    answer = c.expect("REPLY", "ERROR")
    if answer.kind == "ERROR":
        c.expect("REPLY")
    return answer


def only_groups_without_a_task_left_are_forgotten(scratch):
    broker = Broker(scratch / "data", **SETTINGS, groups_max="32")
    with Producer(broker.port) as c:
        waiting = c.put("kept", group="waiting")
        c.put("runaway", group="mixed")
        mixed = c.put("kept", group="mixed")
        retried = c.put("kept", group="retried")
        c.do("TaskCancel", tasks=[retried])
        c.do("TaskRetry", tasks=[retried])
        until_refused(lambda number: c.offer("runaway", group=f"g{number}"), "groups_max")

        purge(broker)
        wait_until(lambda: {row["name"] for row in broker.ask("group", "ls")} == {"waiting", "mixed"}, "the other groups are gone")
        equal([c.state(task) for task in (waiting, mixed, retried)], ["Ready"] * 3, "the tasks that were not purged")

    # A callback must neither run without the purged member nor wait for it, also after the record is replayed.
    broker.end(signal.SIGKILL)
    broker = Broker(scratch / "data", **SETTINGS, groups_max="32")
    with Producer(broker.port) as c:
        c.put("kept", group="g0")
        for size in (0, 2):
            contains(c.offer("callback", after_group="g0", group_size=size)["text"], "was forgotten")
    contains((scratch / "data/identity").read_text(), "format 5")


# ---- blobs ----

def blobs_of_purged_tasks_make_room_but_all_others_keep_their_grace(scratch):
    broker = Broker(scratch / "data", **SETTINGS, blob_store_max="4MiB", blob_threshold="256KiB")

    def new_file():
        (scratch / "large").write_bytes(os.urandom(400_000))
        return scratch / "large"

    def submit(_):
        done = broker.run("submit", "runaway", "--file", new_file(), status=None)
        return {"code": CODES["RESOURCE_EXHAUSTED" if done.returncode else "OK"], "text": done.stderr}

    broker.run("submit", "finished", "--file", new_file())
    [finished] = broker.ask("blob", "ls")
    broker.run("work", "finished", "--count", 1, "--exec", "true")
    fresh = broker.ask("blob", "put", new_file())
    broker.run("submit", "runaway", "--file", new_file())
    again = broker.ask("blob", "put", scratch / "large")
    count = until_refused(submit, "blob_store_max")
    purge(broker)
    accepts_again(submit, 0, count)
    for blob in (finished, fresh, again):
        broker.run("blob", "show", blob["digest"])


main([
    memory_goes_back("delayed_tasks", 700, 500, delay_ms=DAY_MS),
    memory_goes_back("tasks_with_deadlines", 1200, 200, close_ms=DAY_MS),
    memory_goes_back("waiting_dependants", 1200, 200),
    a_full_memory_has_room_again_although_other_tasks_are_spread_over_it,
    tasks_of_every_kind_work_after_they_were_moved_in_memory,
    limit_recovers("queue_length", {"queue_length_max": "20"}, "is full", lambda c, n: c.offer("runaway")),
    limit_recovers("queues", {"queues_max": "16"}, "queues_max", lambda c, n: c.offer(f"runaway{n}"), purge_all),
    limit_recovers("groups", {"groups_max": "32"}, "groups_max", lambda c, n: c.offer("runaway", group=f"g{n}")),
    limit_recovers("awaited_results", {"watches_max": "32"}, "watches_max", awaited),
    limit_recovers("keys", {"keys_max": "32", "key_window": "3s"}, "keys_max", lambda c, n: c.offer("runaway", key=f"k{n}"), nothing),
    only_groups_without_a_task_left_are_forgotten,
    blobs_of_purged_tasks_make_room_but_all_others_keep_their_grace,
])
