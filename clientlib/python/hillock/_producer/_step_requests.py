"""What workers and senders of messages share: the check for the feature, the storing of a value, and which errors pass."""

from __future__ import annotations

import asyncio
import secrets
import re
from typing import Union

from .._blobs import Blobs
from .._net._link import PASSING, Link, log
from .._net._transit import ClientTimeout, same_kind
from .._net._wire import ENUMS, Table
from .._tasks import is_id
from .._units import TaskId, task_id
from .._values._notes import with_trailer
from ..errors import Error, InvalidInput, NotFound, before_sending, error_of, with_outcome
from ..values import Codec, encoded

Receiver = Union[TaskId, tuple[str, str], tuple[str, str, str]]  # a task, or its type, its idempotency key and maybe its submitter
TEMPORARY = {*PASSING, "NETWORK", "TIMEOUT"} - {"INTEGRITY_MISMATCH"}
INLINE_MAX = 512 << 10
TOPIC_MAX = 255


async def require_steps(link: Link, timeout: float) -> None:
    await link.ready(timeout)
    if not link.welcome["features"] & ENUMS["Feature"]["Steps"]:
        raise error_of("Unsupported", "steps and messages need a broker of version 0.4.0 or later")


def is_name(name: object, most_bytes: int) -> bool:
    return isinstance(name, str) and not re.search("[\0-\x1f\x7f\ud800-\udfff]", name) and 0 < len(name.encode()) <= most_bytes


def check_topic(topic: object) -> None:
    if not is_name(topic, TOPIC_MAX):
        raise ValueError(f"a topic must have 1 to {TOPIC_MAX} bytes and no control character, got {topic!r:.80}")


def check_version(service: str, version: object, is_batch: bool) -> None:
    if not isinstance(version, int) or isinstance(version, bool) or not 0 <= version <= 0xFFFFFFFF:
        raise ValueError(f"{service}: version must be a whole number from 0 to 4294967295, got {version!r:.80}")
    if version and is_batch:
        raise ValueError(f"{service}: a batch handler cannot have a version, because it has no steps")


async def pack_value(blobs: Blobs, data: bytes, timeout: float) -> tuple[int, bytes]:
    return await blobs.pack(data, timeout, spill=len(data) > INLINE_MAX)


def message_bytes(codec: Codec, value: object) -> bytes:
    return with_trailer(encoded(codec, value, "the message"))


def _address(to: Receiver) -> Table:
    if not isinstance(to, tuple):
        if not is_id(task := task_id(to)):
            raise NotFound(f"{to!r} is not a task id")
        return {"tasks": [task]}
    if len(to) not in (2, 3) or not all(isinstance(part, str) for part in to):
        raise TypeError(f"expected a task, (type, key) or (type, key, submitter), got {to!r}")
    return dict(zip(("type", "key", "submitter"), to))


async def send_message(blobs: Blobs, to: Receiver, topic: str, data: bytes, key: str, timeout: float) -> int:
    """Returns the task's id. The request always has a key, so it can be repeated."""
    link, address, unknown = blobs.link, _address(to), False
    until = link.loop.time() + timeout
    try:
        check_topic(topic)
    except ValueError as error:
        raise InvalidInput(str(error)) from None
    with before_sending():
        await require_steps(link, timeout)
        kind, data = await pack_value(blobs, data, timeout)
    if kind and isinstance(timeout, ClientTimeout):  # the upload does not count
        until = link.loop.time() + timeout
    fields = {**address, "name": topic, "payload": data, "payload_kind": kind, "message_key": key or secrets.token_hex(16)}
    fields.update(code=kind, text=fields["message_key"], worker=address.get("submitter", ""))  # for a broker of version 0.4.0
    while True:
        try:
            reply = await link.request("TaskSend", fields, same_kind(timeout, max(until - link.loop.time(), 0.001)))
            break
        except Error as error:
            pause, unknown = error.retry_after or 0.1, unknown or error.outcome_unknown
            if error.name not in TEMPORARY or error.name == "QUEUE_FULL" or link.loop.time() + pause >= until:
                if unknown and not error.outcome_unknown:
                    raise with_outcome(error, True) from None
                raise
        await asyncio.sleep(pause)
    if reply["text"]:
        log.warning("%s", reply["text"])
    return int(reply["count"])
