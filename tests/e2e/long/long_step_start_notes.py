"""The start note of the step behind a version marker: what keeps it, what removes it, and how it meets release 0.6.0.

Usage: run.py long_step_start_notes BUILD_DIR [TEST...]. The tests play the worker themselves. The first run builds that release."""

import pathlib
import signal
import unittest.mock
import urllib.parse

from broker import equal, main, wait_until
from long_upgrade import Mixed, release
from rules import Client, Table, World, code
from step_entries import step_entry
from step_requests import STEPS4, begin, continue_round, journal, record

MARKER, NOTE = step_entry("Run", "patched:card", b"true"), step_entry("None", "charge-card")
ENTRIES_MAX = 10_000


def connect(url: str) -> Client:
    address = urllib.parse.urlsplit(url)
    return Client(address.port, host=address.hostname, features=STEPS4)


def takes(url: str) -> tuple[Client, Table]:
    worker = connect(url).work("order", credit=1)
    return worker, begin(worker)


def leave(worker: Client, ref: Table, verb: str = "Release") -> None:
    equal(worker.settle(verb, ref)[0], "OK", "the report")
    worker.entries()


def noted_order(url: str, verb: str = "Release") -> int:
    task = connect(url).put("order", max_attempts=100)
    worker, ref = takes(url)
    equal([code(record(worker, ref, entry)) for entry in (MARKER, NOTE)], ["OK", "OK"], "the replies")
    leave(worker, ref, verb)
    return task


def next_worker_finds(url: str, verb: str = "Release") -> list[str]:
    worker, ref = takes(url)
    entries = journal(worker, ref["task"], attempt=ref["attempt"], epoch=ref["epoch"])
    leave(worker, ref, verb)
    return [entry.name for entry in entries if entry.kind == "None"]


def released_broker():
    return unittest.mock.patch("broker.HILLOCKD", release("0.6.0") / "sbin/hillockd")


def a_note_survives_restarts_and_compaction(scratch: pathlib.Path) -> None:
    w = World(scratch, {})
    noted_order(w.broker.url)
    w.restart(signal.SIGKILL)
    equal(next_worker_finds(w.broker.url), ["charge-card"], "from the log")

    w.broker.run("compact")
    w.restart(signal.SIGTERM)
    equal(next_worker_finds(w.broker.url), ["charge-card"], "from the checkpoint")


def a_retry_keeps_the_note_and_a_reset_or_a_round_removes_it(scratch: pathlib.Path) -> None:
    w = World(scratch, {})
    task = noted_order(w.broker.url, "Reject")
    w.broker.run("task", "retry", task)
    equal(next_worker_finds(w.broker.url, "Reject"), ["charge-card"], "after a retry")

    w.broker.run("task", "retry", task, "--from", "patched:card", "--force")
    equal(next_worker_finds(w.broker.url, "Complete"), [], "after a reset")

    noted_order(w.broker.url)
    worker, ref = takes(w.broker.url)
    equal(code(continue_round(worker, ref, generation=0, read=1)), "OK", "the Continue")
    leave(worker, ref)
    equal(next_worker_finds(w.broker.url), [], "in the next round")


def notes_take_no_room_in_the_journal_also_after_the_way_back(scratch: pathlib.Path) -> None:
    w = World(scratch, {})
    task = noted_order(w.broker.url)
    worker, ref = takes(w.broker.url)
    equal(code(record(worker, ref, *(step_entry("Run", f"item-{n}") for n in range(ENTRIES_MAX - 2)))), "OK", "the items")
    equal([code(record(worker, ref, entry)) for entry in (NOTE, step_entry("Run", "charge-card"), NOTE)], ["OK"] * 3, "the last entry")

    with released_broker():
        w.restart(signal.SIGKILL)
    equal(len(journal(connect(w.broker.url), task)), ENTRIES_MAX, "the entries that 0.6.0 reads from the log")


def release_0_6_0_opens_a_checkpoint_with_a_note(scratch: pathlib.Path) -> None:
    w = World(scratch, {})
    task = noted_order(w.broker.url)
    w.broker.run("checkpoint")
    with released_broker():
        w.restart(signal.SIGTERM)
    equal([entry.name for entry in journal(connect(w.broker.url), task)], ["patched:card"], "the entries")


def a_cluster_with_an_older_node_keeps_the_note(scratch: pathlib.Path) -> None:
    cluster = Mixed(scratch, release("0.6.0"))
    cluster.old = {"c"}
    cluster.start()

    def lead(name: str) -> str:
        wait_until(lambda: cluster.whole() == name or not cluster.lead(name), f"{name} leads")
        return cluster.url(name)

    task = noted_order(lead("a"))
    equal(next_worker_finds(lead("b")), ["charge-card"], "after a change of leader")

    cluster.run("checkpoint")
    cluster.end("a")
    cluster.wipe("a")
    cluster.start("a")
    equal(next_worker_finds(lead("a")), ["charge-card"], "on a node that has got a snapshot")
    equal([entry.name for entry in journal(connect(lead("c")), task)], ["patched:card"], "the entries on the older node")


main([a_note_survives_restarts_and_compaction, a_retry_keeps_the_note_and_a_reset_or_a_round_removes_it,
      notes_take_no_room_in_the_journal_also_after_the_way_back, release_0_6_0_opens_a_checkpoint_with_a_note,
      a_cluster_with_an_older_node_keeps_the_note])
