"""The entries of a journal and the bytes of a suspension, for tests that speak the protocol themselves."""

import dataclasses
import struct

from wire import SCHEMA, STATE_NAMES

ENTRY = struct.Struct("<QQIIHHBBBB")
KINDS = SCHEMA.enums["StepKind"][1]
NO_DEADLINE = 2**64 - 1


@dataclasses.dataclass
class Entry:
    kind: str
    name: str
    value: bytes
    state: str
    ref: int
    code: int
    payload: int


def step_entry(kind, name, value=b"", state="Done", ref=0, payload=0, attempt=1, code=0, duration_ms=0):
    number = SCHEMA.enums["TaskState"][1][state]
    head = ENTRY.pack(0, ref, len(value), duration_ms, attempt, code, KINDS[kind], number, payload, len(name.encode()))
    return head + name.encode() + value


def parse_entries(raw):
    at, kinds = 0, {number: name for name, number in KINDS.items()}
    while at < len(raw):
        _, ref, size, _, _, code, kind, state, payload, name_size = ENTRY.unpack_from(raw, at)
        value = at + ENTRY.size + name_size
        yield Entry(kinds[kind], raw[at + ENTRY.size:value].decode(), raw[value:value + size], STATE_NAMES[state], ref, code, payload)
        at = value + size


def suspension(*lines, delay_ms=NO_DEADLINE, arrivals=0, children=0):
    """Each line is a kind and a name."""
    return struct.pack("<QII", delay_ms, arrivals, children) + "".join(f"{KINDS[kind]}{name}\n" for kind, name in lines).encode()


def describe(entries: list[Entry]) -> list[str]:
    """One line for each entry, for the report of a failed test."""
    return [f"{number:3} {entry.kind:10} {entry.name:12} {entry.state:9} ref={'none' if entry.ref == NO_DEADLINE else entry.ref} "
            f"code={entry.code} {entry.value[:60]!r}" for number, entry in enumerate(entries)]
