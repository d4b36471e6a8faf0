"""Replays a file from `hillock task journal` in a test. One task of a private mock:// gets the saved journal in place of its own."""

from __future__ import annotations

import asyncio
import itertools
import struct
from typing import TYPE_CHECKING, Any, NamedTuple

from ._job import Context, job_of
from ._loop import block, resolve, tell
from ._steps._entries import Entry, unpack
from .client import Client
from .errors import InvalidInput, Permanent

if TYPE_CHECKING:
    from .function import Function

_numbers = itertools.count(1)


class Saved(NamedTuple):
    task: Entry  # its type, id and payload
    headers: dict[str, str]
    entries: bytes


def parse(data: bytes) -> Saved:
    """The file is described under "Saved journals" in docs/protocol.md."""
    try:
        entries = list(unpack(data))
        is_whole = b"".join(entry.pack() for entry in entries) == data
    except (struct.error, KeyError):
        entries, is_whole = [], False

    front = list(itertools.takewhile(lambda entry: entry.kind == "None", entries))
    if not is_whole or not front or not front[0].ref:
        raise InvalidInput("this is not a whole file from `hillock task journal`")

    headers = {entry.name: entry.value.decode(errors="replace") for entry in front[1:]}
    return Saved(front[0], headers, data[sum(len(entry.pack()) for entry in front):])


class DryRun:
    def __init__(self, function: Function[..., Any, Any], saved: Saved) -> None:
        self.function, self.saved = function, saved
        self.ended: asyncio.Future[str] = asyncio.get_running_loop().create_future()  # with the fault, or ""
        self.has_begun = False

    async def run(self) -> str:
        async with Client(f"mock://hillock-replay-{next(_numbers)}") as client:
            await client.serve(self.function.service, self.handle)
            await client.submit(self.function.service, self.saved.task.value, headers=self.saved.headers)
            return await self.ended

    def handle(self, ctx: Context) -> Any:
        if self.has_begun:
            return b""
        self.has_begun = True

        ctx.task = job_of(ctx).task = self.saved.task.ref  # the names of steps may contain it
        replay = ctx.step._replay
        replay.waiting.is_dry_run = True
        replay.lease.code_version = self.saved.task.duration_ms
        ctx.step._on_end = lambda error: tell(self.ended.get_loop(), resolve, self.ended, self.fault(ctx, error))
        block(replay.loop, replay.lease.take_saved(self.saved.entries))
        return self.function._bare_handler()(ctx)

    def fault(self, ctx: Context, error: BaseException | None) -> str:
        replay = ctx.step._replay
        if replay.lease.error:
            return replay.lease.error.text
        if not replay.unreached.steps:
            return ""

        has_raised = error is not None and not replay.waiting.suspension
        return (f'step "{next(iter(replay.unreached.steps))}": the journal has it, but the function does not reach it'
                + (f"; it has raised {getattr(error, 'original', error)!r}" if has_raised else ""))


async def replay(function: Function[..., Any, Any], data: bytes) -> None:
    saved = parse(data)
    if saved.task.name != function.service:
        raise InvalidInput(f"the journal is of a task of {saved.task.name}, not of {function.service}")
    if fault := await DryRun(function, saved).run():
        raise Permanent(f"task {saved.task.ref} ({function.service}): {fault}")
