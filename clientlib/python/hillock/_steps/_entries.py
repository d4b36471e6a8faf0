"""The bytes of journal entries and of a suspension."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from .._net._wire import ENUMS, NAMES, STRUCTS

ENTRY, SUSPEND = STRUCTS["StepEntry"], STRUCTS["StepSuspend"]
KINDS, STATES = ENUMS["StepKind"], ENUMS["TaskState"]
COMPENSATION, FORCED = ENUMS["StepFlag"]["Compensation"], ENUMS["StepFlag"]["Forced"]
UNCANCELLABLE = ENUMS["StepFlag"]["Uncancellable"]
FLAGS = COMPENSATION | FORCED | UNCANCELLABLE  # they share a byte with the PayloadKind
ALL_SUCCEEDED = ENUMS["StepWait"]["AllSucceeded"]  # as the `attempt` of a Wait
NO_DEADLINE = 2**64 - 1
LINES_MAX = 1024  # bytes


class Entry(NamedTuple):
    """The table in section 18 says what `ref` and `value` mean for each kind and state."""
    kind: str
    name: str
    state: str = "Done"
    ref: int = 0
    value: bytes = b""
    payload: int = 0  # the PayloadKind of the value
    code: int = 0
    attempt: int = 0
    duration_ms: int = 0
    time_ms: int = 0
    flags: int = 0

    @property
    def is_arrival(self) -> bool:
        """True if the broker has written it."""
        return KINDS.get(self.kind, 255) >= KINDS["Message"]

    @property
    def topics(self) -> tuple[str, ...]:
        """What a Scheduled entry waits for."""
        return tuple(filter(None, self.value.decode(errors="replace").split("\n"))) if self.kind in ("Receive", "Race") else ()

    def pack(self) -> bytes:
        name = self.name.encode()
        return ENTRY.pack(self.time_ms, self.ref, len(self.value), self.duration_ms, self.attempt, self.code, KINDS[self.kind],
                          STATES[self.state], self.payload | self.flags, len(name)) + name + self.value


def unpack(data: bytes) -> Iterator[Entry]:
    at = 0
    while at < len(data):
        time_ms, ref, size, duration_ms, attempt, code, kind, state, payload, name_size = ENTRY.unpack_from(data, at)
        name_at, value_at = at + ENTRY.size, at + ENTRY.size + name_size
        at = value_at + size
        yield Entry(NAMES["StepKind"].get(kind, ""), data[name_at:value_at].decode(errors="replace"), NAMES["TaskState"].get(state, ""),
                    ref, data[value_at:at], payload & ~FLAGS, code, attempt, duration_ms, time_ms, payload & FLAGS)


def suspension(delay_ms: int, arrivals: int, children: int, waits: Iterable[tuple[str, str]]) -> bytes:
    """`waits`: the kind of each waiting step, with its name or topic. If they do not all fit, every message wakes the task."""
    lines = {f"{KINDS[kind]}{name}\n".encode(): kind for kind, name in waits}
    if len(text := b"".join(lines)) > LINES_MAX:
        text = (b"%d\n" % KINDS["Receive"] if "Receive" in lines.values() else b"") + text
        text = text[:text.rindex(b"\n", 0, LINES_MAX) + 1]
    return SUSPEND.pack(delay_ms, arrivals, children) + text


def at_once(data: bytes) -> bytes:
    """The same suspension with no delay."""
    _, arrivals, children = SUSPEND.unpack_from(data)
    return SUSPEND.pack(0, arrivals, children) + data[SUSPEND.size:]
