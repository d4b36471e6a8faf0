"""Decodes the values of a journal. They can be months old, so their classes may have changed."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from .._loop import T, running_loop
from .._values._awaiting import awaiting
from .._values._decode import Reader
from ..errors import Error, final
from ..values import Codec, checked, decoded

RECEIVED = Reader(stored=True)  # for messages, which any sender can have written
OWN = Reader(stored=True, trusted=True)  # for what the task's own function has returned


async def convert(function: Callable[..., T], *args: Any) -> T:
    """Calls a function that encodes or decodes, in a coroutine or in a thread."""
    return await awaiting(function, *args) if running_loop() else function(*args)


def value_of(reader: Reader, codec: Codec, data: bytes, returns: Any, path: str) -> Any:
    try:
        return checked(decoded(codec, data, returns, path), returns, path, reader)
    except Error as error:
        raise final(error) from None


def advice(error: Exception, task: int) -> str:
    """For a stored value that the code can no longer read."""
    return (f"a stored value does not fit the present code: {getattr(error, 'text', error)}; keep the class and its fields, give each new "
            f"field a default, and then run `hillock task retry {task}`")
