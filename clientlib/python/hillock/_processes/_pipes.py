"""The four pipes between a supervisor and a child process. Three carry pickled tuples.

    orders    to the child: (shared, [(ticket, service, the job from pack_job), ...]). Its end means: exit
    control   to the child: (verb, arguments ...) for the method on_VERB of its Executor. A thread reads them while a function runs
    reports   from the child: (verb, arguments ...) for the method on_VERB of the supervisor's Child
    tickets   to the child: one number for each job of a batch, in order

A child starts a job only after it has read that job's ticket. The supervisor can read the same pipe, and each ticket reaches exactly one
of them. So the supervisor can take unstarted jobs back from a child that is stuck or dead, and knows which ones have started."""

from __future__ import annotations

import asyncio
import contextlib
import fcntl
import functools
import operator
import os
import pickle
import struct
import termios
from collections.abc import Iterator, Sequence
from typing import IO, Any

from .._job import Job
from .._loops._green import native_close

SIZE = TICKET = struct.Struct("<Q")
TICKET_BYTES = 8
BATCH_MAX = 64  # 512 bytes of tickets, which every POSIX system writes atomically

# The fields of a Job that a child gets. The common ones are immutable and the same for most jobs, so both sides cache them.
OWN_FIELDS = "task", "trace", "headers", "payload", "blob", "flow_key", "ref", "after", "key"
COMMON_FIELDS = ("attempt", "type", "principal", "kind", "last_attempt", "at_most_once", "priority", "queue", "is_delayed",
                 "cancel_running", "session", "has_one_attempt", "execution_ms", "cancelled", "code_version")
_own_of = operator.attrgetter(*OWN_FIELDS)
_common_of = operator.attrgetter(*COMMON_FIELDS)
PackedJob = tuple[bytes, tuple[Any, ...], Sequence[Any]]  # the common fields, its own fields, and the packed members of a batch
_pack_common = functools.lru_cache(1024)(pickle.dumps)


@functools.lru_cache(1024)
def _unpack_common(packed: bytes) -> dict[str, Any]:
    return dict(zip(COMMON_FIELDS, pickle.loads(packed)), **dict.fromkeys(OWN_FIELDS))  # so that a copy need not grow


def pack_job(job: Job) -> PackedJob:
    return _pack_common(_common_of(job)), _own_of(job), [*map(pack_job, job.batch)] if job.batch else ()


def unpack_fields(common: bytes, own: tuple[Any, ...]) -> dict[str, Any]:
    fields = _unpack_common(common).copy()
    fields.update(zip(OWN_FIELDS, own))
    return fields


def frame(message: tuple[Any, ...]) -> bytes:
    data = pickle.dumps(message, pickle.HIGHEST_PROTOCOL)
    return SIZE.pack(len(data)) + data


def read_messages(stream: IO[bytes]) -> Iterator[Any]:
    """Blocks for each message, until the stream ends."""
    while len(head := stream.read(SIZE.size)) == SIZE.size:
        yield pickle.loads(stream.read(SIZE.unpack(head)[0]))


def take_messages(buffer: bytearray) -> list[Any]:
    """Removes the complete messages from the buffer."""
    messages = []
    at = 0
    prefix = SIZE.size
    length = len(buffer)
    while (start := at + prefix) <= length and (end := start + SIZE.unpack_from(buffer, at)[0]) <= length:
        messages.append(pickle.loads(buffer[start:end]))
        at = end
    del buffer[:at]
    return messages


def claim_ticket(pipe: int) -> int:
    """The next ticket, or 0 if there is none."""
    try:
        return int.from_bytes(os.read(pipe, TICKET_BYTES), "little")
    except BlockingIOError:
        return 0


class Sender:
    """The supervisor's end of a pipe to a child. It never blocks the loop. `spawning` closes the child's end."""

    def __init__(self, loop: asyncio.AbstractEventLoop, spawning: contextlib.ExitStack) -> None:
        self.loop = loop
        self.unsent = bytearray()
        self.theirs, self.ours = os.pipe()
        spawning.callback(native_close, self.theirs)
        os.set_blocking(self.ours, False)

    def send(self, *message: Any) -> None:
        if self.ours >= 0:
            watching = bool(self.unsent)
            self.unsent += frame(message)
            if not watching and not self.write():
                self.loop.add_writer(self.ours, lambda: self.write() and self.loop.remove_writer(self.ours))

    def write(self) -> bool:
        """True if nothing is left."""
        try:
            del self.unsent[:os.write(self.ours, self.unsent)]
        except BlockingIOError:
            pass
        except BrokenPipeError:  # the exit of the child is handled elsewhere
            self.unsent.clear()
        return not self.unsent

    def close(self) -> None:
        if self.ours >= 0:
            self.loop.remove_writer(self.ours)
            native_close(self.ours)
            self.ours = -1


class Tickets:
    """The supervisor's ends of a ticket pipe."""

    def __init__(self) -> None:
        self.reader, self.writer = os.pipe()
        os.set_blocking(self.reader, False)

    def issue(self, tickets: Sequence[int]) -> None:
        os.write(self.writer, b"".join(map(TICKET.pack, tickets)))

    def unclaimed(self) -> int:
        return int(struct.unpack("i", fcntl.ioctl(self.reader, termios.FIONREAD, bytes(4)))[0]) // TICKET_BYTES

    def revoke(self) -> tuple[int, ...]:
        """The tickets that the child has not claimed. It never gets them."""
        data = b""
        with contextlib.suppress(BlockingIOError):
            data = os.read(self.reader, BATCH_MAX * TICKET_BYTES)
        return struct.unpack(f"<{len(data) // TICKET_BYTES}Q", data)

    def close(self) -> None:
        native_close(self.reader)
        native_close(self.writer)
