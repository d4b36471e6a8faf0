"""Counts the finished parts of a chord. Everything here runs on the client's loop.

Each finished part adds a record to a Hillock group, whose members the broker counts. A redelivered part adds a second record, so the count
only says when to read them: the chord is complete if enough of them are different.

1. Of the parts that see the chord complete, one claims it. If that part is delivered again, it holds the claim again.
2. The records are removed only after the callback was sent. So a crash before that loses nothing.
3. A group name cannot be used twice, but a chord's id can. Each use is a round, with a group of its own."""

from __future__ import annotations

import asyncio
import dataclasses
import json
import time

from ..client import Client
from ..errors import Error, Permission
from ._address import digest
from ._store import SUBJECT_ERASED, UNIQUE, Store, Subject, each

OPEN_S = 7 * 86400  # how long the parts of an unfinished chord are kept
FINISHED_S = 86400
REMEMBER_S, REMEMBER_MAX = 60, 1024  # the broker refuses parts of a closed round for ten minutes, which exposes an outdated entry
_recent: dict[tuple[Client, str], tuple[int, int, float]] = {}  # a chord's round and size, and when they were read


@dataclasses.dataclass
class Claim:
    round: int
    token: int  # the same for every delivery of the claiming part
    results: list[bytes]  # in the order of the header
    failure: str  # why the chord can never be complete. Its round then stays open, so that no later part claims it again


@dataclasses.dataclass
class Chord:
    store: Store
    key: str

    async def number(self, name: str) -> int | None:
        record = await self.store.get(f"{self.key}/{name}")
        return int(record.value) if record else None

    def group(self, name: str, round: int) -> str:
        return f"celery.{name}.{digest(self.key, round)}"

    async def count(self, group: str) -> int:
        return sum(info["members"] for info in (await self.store.request("group show", group, ("NOT_FOUND",))).get("specs", ()))

    async def size(self, known: int) -> int:
        """0 until the sender has reached the last part."""
        return known or await self.number("size") or 0

    async def set_size(self, size: int) -> None:
        await self.store.set(f"{self.key}/size", b"%d" % size, OPEN_S)

    async def grow(self) -> None:
        await self.store.add(b"", OPEN_S, group=self.group("added", await self.number("round") or 0))

    async def finish_part(self, subject: Subject, index: int | None, result: bytes) -> Claim | None:
        """Returns a claim if the caller must now send the callback, and then call `close`."""
        name = json.dumps([subject.id, index]).encode()
        round, size, read_at = _recent.pop((self.store.client, self.key), (0, 0, float("-inf")))
        if not (remembered := time.monotonic() - read_at < REMEMBER_S):
            round, size, read_at = await self.number("round") or 0, 0, time.monotonic()
        try:
            await self.store.add(name + b"\n" + result, OPEN_S, subject, group=self.group("chord", round))
        except Error as error:
            if error.name == SUBJECT_ERASED:
                return await self.claim(name, round, [], f"the task {subject.id} was erased")
            if error.name != "WRONG_STATE":
                raise
            return await self.finish_part(subject, index, result) if remembered else None  # another part has closed this round
        try:
            return await self.claim_if_complete(name, round, size, read_at)
        except Permission as error:
            return await self.claim(name, round, [], f"some of its parts are hidden by a rule: {error}")

    async def claim_if_complete(self, name: bytes, round: int, size: int, read_at: float) -> Claim | None:
        group = self.group("chord", round)
        size, count = await asyncio.gather(self.size(size), self.count(group))
        if not size or count < size:
            _recent[self.store.client, self.key] = round, size, read_at
            if len(_recent) > REMEMBER_MAX:
                del _recent[next(iter(_recent))]
            return None
        if count < (size := size + await self.count(self.group("added", round))):
            return None
        parts: dict[bytes, bytes] = {}
        members = (await self.store.request("group members", group, ("NOT_FOUND",))).get("tasks", ())
        for record in (records := list(filter(None, await each(self.store.read, [row["task"] for row in members])))):
            parts.setdefault(*record.value.split(b"\n", 1))
        if len(parts) >= size:
            return await self.claim(name, round, [parts[name] for name in sorted(parts, key=_position)])
        if len(records) < count and (await self.number("round") or 0) == round:  # closing a round removes its records too
            lost = count - len(records)
            return await self.claim(name, round, [], f"{lost} of its parts were erased, have expired, or are hidden by a rule")
        return None

    async def claim(self, part: bytes, round: int, results: list[bytes], failure: str = "") -> Claim | None:
        token, _ = await self.store.add(part, FINISHED_S, dedup=UNIQUE, dedup_key=digest(self.key, round))
        holder = await self.store.read(token)
        return Claim(round, token, results, failure) if holder and holder.value == part else None

    async def close(self, claim: Claim) -> None:
        await self.store.delete(f"{self.key}/size")
        await self.store.set(f"{self.key}/round", b"%d" % (claim.round + 1), FINISHED_S)
        for name in ("chord", "added"):
            await self.store.request("group cancel", self.group(name, claim.round), ("NOT_FOUND", "WRONG_STATE", "PERMISSION"))


def _position(name: bytes) -> float:
    """A part without an index comes last."""
    index = json.loads(name)[1]
    return float("inf") if index is None else float(index)
