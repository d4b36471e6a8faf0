"""The requests of section 18 of the protocol, for tests that play a worker or a sender with the raw client."""

import struct
from collections.abc import Sequence
from typing import Any

from rules import Client, Table, same
from step_entries import Entry, parse_entries, step_entry, suspension
from wire import SCHEMA, frame

STEPS = 15 | 512 | 16384  # the features of a worker of version 0.4.0
STEPS2 = STEPS | SCHEMA.enums["Feature"][1]["Steps2"]
STEPS3 = STEPS2 | SCHEMA.enums["Feature"][1]["Steps3"] | SCHEMA.enums["Feature"][1]["Repairs"]
STEPS4 = STEPS3 | SCHEMA.enums["Feature"][1]["Steps4"]
COMPENSATION = SCHEMA.enums["StepFlag"][1]["Compensation"]
UNCANCELLABLE = SCHEMA.enums["StepFlag"][1]["Uncancellable"]
SUSPEND = 64
SEND = SCHEMA.enums["Verb"][1]["TaskSend"]
DEDUP = SCHEMA.enums["Dedup"][1]
OPEN_STATES = ("Scheduled", "Ready", "Leased", "Started")


def lease(ref: Table) -> Table:
    return {"tasks": [ref["task"]], "attempt": ref["attempt"], "epoch": ref["epoch"]}


def journal(c: Client, task: int, cursor: int = 0, **values: Any) -> list[Entry]:
    entries: list[Entry] = []
    while True:
        reply = c.do("TaskJournal", tasks=[task], cursor=cursor, **values)
        entries += [entry for page in reply["specs"] or [] for entry in parse_entries(bytes(page["bytes"]))]
        if not (cursor := reply["next"]):
            return entries


def begin(worker: Client) -> Table:
    """Takes the next task and begins its steps."""
    ref = worker.ref()
    worker.report("Start", ref)
    worker.do("TaskJournal", **lease(ref))
    return ref


def record(worker: Client, ref: Table, *entries: bytes) -> Table:
    return worker.ask("TaskRecord", spec=b"".join(entries), **lease(ref))


def suspend(worker: Client, ref: Table, *lines: tuple[str, str], **values: int) -> None:
    same(worker.settle("Release", ref, suspension(*lines, **values), flags=SUSPEND)[0], "OK")


def ask_with_payload(c: Client, verb: str, **values: Any) -> Table:
    """For a request with the field `payload`, which Client.ask would take for the payload part of the frame."""
    c.socket.sendall(frame("REQUEST", {"verb": SCHEMA.enums["Verb"][1][verb], **values}, correlation=1))
    return c.expect("REPLY")


def send(c: Client, task: int, topic: str = "go", payload: bytes = b"x", **values: Any) -> Table:
    return ask_with_payload(c, "TaskSend", tasks=[task] if task else [], name=topic, payload=payload, **values)


def continue_round(worker: Client, ref: Table, generation: int, read: int, messages: Sequence[int] = (), value: bytes = b"") -> Table:
    """`read` is the number of entries that the worker has read, and `messages` are the numbers of the unread ones among them."""
    return ask_with_payload(worker, "TaskRecord", spec=step_entry("Continue", "continue", value, ref=generation), cursor=read,
                            payload=struct.pack(f"<{len(messages)}I", *messages), **lease(ref))


def unread(entries: list[Entry]) -> list[int]:
    """The numbers of the messages that no step has taken."""
    taken = {entry.ref for entry in entries if entry.kind in ("Receive", "Race") and entry.state == "Done"}
    return [number for number, entry in enumerate(entries) if entry.kind == "Message" and number not in taken]
