"""A run that continues itself 10,000 times keeps bounded storage and a flat cost for each round, by the broker's own counters.

Usage: run.py long_step_rounds BUILD_DIR [TEST...]. STEPS_ROUNDS sets the number of rounds."""

import hashlib
import os
import pathlib
import struct

from broker import equal, main, wait_until
from rules import Client, World, code
from rules_admin import Realm
from rules_live import blob_state
from step_entries import step_entry
from step_requests import STEPS2, continue_round, journal, lease, record, send, suspend, unread

ROUNDS = int(os.environ.get("STEPS_ROUNDS", "10000"))
STRETCHES = 10
RARE = 20  # every so many rounds, the run also has a blob and a child
SEGMENT = 256 << 10
SETTINGS = {"segment_size": f"{SEGMENT >> 10}KiB", "blob_max": "4MiB", "blob_grace": "1s", "queue_retention": "0s", "key_window": "1s"}
STORED_BYTES = 7
COSTS = ("log_bytes_appended_total", "log_records_total", "bytes_out_total")

# How much each may grow. A checkpoint has 40 bytes for each recently ended task, so also for each child, until that table is full.
SIZES = {"tasks_memory_bytes": 16384, "log_checkpoint_bytes": 8192 + 40 * ROUNDS // RARE, "log_segments": 2}


def store_blob(worker: Client, content: bytes) -> bytes:
    """Returns its reference."""
    digest = hashlib.sha256(content).digest()
    worker.send("BLOB_PUT", upload=1, size=len(content))
    blob_state(worker, "credit")
    worker.send("BLOB_CHUNK", content, upload=1, size=len(content))
    worker.send("BLOB_END", upload=1, size=len(content), digest=digest)
    equal(code(blob_state(worker, "stored")), "OK", "the upload")
    return digest + struct.pack("<QQ", len(content), 0)


class Loop:
    """Each round receives one message and runs one step. The submitter may store 20,000 bytes, which is less than 100 rounds write."""

    def __init__(self, scratch: pathlib.Path, leaves_a_message: bool) -> None:
        self.world = World(scratch, SETTINGS)
        self.realm = Realm(self.world, self.world.client())
        self.realm.ask("PrincipalSet", "ann", limits=[{"key": STORED_BYTES, "value": 20000}])
        self.sender, self.ops = self.realm.enter("ann"), self.realm.ops
        self.worker = self.realm.enter("ops", features=STEPS2).work(credit=ROUNDS + 1)
        self.helper = self.realm.enter("ops").work("child", credit=ROUNDS)
        self.task, self.round = self.sender.put(), 0
        self.left = [b"never read"] * leaves_a_message
        for message in self.left:
            equal(code(send(self.sender, self.task, "other", message)), "OK", "the message that stays")

    def play_round(self) -> None:
        ref = self.worker.ref()
        if self.round == 0:
            self.worker.do("TaskJournal", **lease(ref))
        equal(code(send(self.sender, self.task, "go", bytes(100), message_key=f"{self.round:05}")), "OK", "the round's message")
        steps = self.rare_steps() if self.round % RARE == 0 else []

        entries = journal(self.worker, self.task)
        *left, taken = unread(entries)
        equal([entries[number].value for number in left], self.left, "the unread messages")
        assert len(entries) <= 4, f"the journal has {len(entries)} entries at the start of round {self.round}"

        steps += [step_entry("Receive", "go", b"go", ref=taken), step_entry("Run", "work", bytes(100))]
        equal(code(record(self.worker, ref, *steps)), "OK", "the steps")
        reply = continue_round(self.worker, ref, self.round, len(entries) + len(steps), left, b"%05d" % self.round)
        equal(code(reply), "OK", "the next round")
        suspend(self.worker, ref, delay_ms=0, arrivals=reply["count"])
        self.round += 1

    def rare_steps(self) -> list[bytes]:
        child = self.worker.put("child", parent=self.task, key=f"{0:016x}-{self.task}.{self.round}-child",
                                resolved_below=self.worker.seq)
        self.helper.settle("Complete", self.helper.ref(), b"result")
        blob = store_blob(self.worker, b"%05d" % self.round)
        return [step_entry("Child", "child", ref=child), step_entry("Run", "large", blob, payload=1)]

    def compacted_bytes(self) -> int:
        self.ops.do("Compact")
        return sum(path.stat().st_size for path in self.world.data.glob("*") if path.is_file() and path.name != "reserve")


def check_rounds(scratch: pathlib.Path, leaves_a_message: bool) -> None:
    loop = Loop(scratch, leaves_a_message)
    samples = [loop.ops.round_trip()]
    for stretch in range(STRETCHES):
        for _ in range(ROUNDS // STRETCHES):
            loop.play_round()
        samples.append(loop.ops.round_trip())
        if stretch == 0:
            early_bytes = loop.compacted_bytes()
            samples[-1] = loop.ops.round_trip()

    # The first stretch fills the list of message keys, and has a forced compaction.
    for name in COSTS:
        costs = [(after[name] - before[name]) * STRETCHES / ROUNDS for before, after in zip(samples[1:], samples[2:])]
        print(f"{name} for each round: {' '.join(f'{cost:.1f}' for cost in costs)}")
        assert max(costs) <= 1.1 * costs[0], f"{name} grows"

    for name, slack in SIZES.items():
        sizes = [int(sample[name]) for sample in samples[1:]]
        print(f"{name}: {' '.join(map(str, sizes))}")
        assert sizes[-1] <= max(sizes[:3]) + slack, f"{name} grows"

    held = [sample["blobs"] - sample["blobs_unreferenced"] for sample in samples]
    equal(max(held), 0, "blobs that are held between two rounds")
    wait_until(lambda: loop.ops.round_trip()["blobs"] == 0, "the removal of all blobs")

    late_bytes = loop.compacted_bytes()
    print(f"after a compaction, the data directory has {early_bytes} bytes early and {late_bytes} bytes late")
    assert late_bytes <= early_bytes + SEGMENT, "the data directory grows"

    want = journal(loop.ops, loop.task)
    loop.world.restart()
    equal(journal(loop.realm.enter("ops"), loop.task), want, "the journal after a restart")
    equal([entry.value for entry in want], [b"%05d" % (loop.round - 1), *loop.left], "the values in the last journal")


def a_run_continues_for_ever_in_bounded_space(scratch: pathlib.Path) -> None:
    check_rounds(scratch, leaves_a_message=False)


def a_message_that_is_never_read_does_not_change_that(scratch: pathlib.Path) -> None:
    check_rounds(scratch, leaves_a_message=True)


main([a_run_continues_for_ever_in_bounded_space, a_message_that_is_never_read_does_not_change_that])
