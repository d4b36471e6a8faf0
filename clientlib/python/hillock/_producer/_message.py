"""The option `message`, which sends a message to the task that has a unique key, and starts that task if there is none."""

from __future__ import annotations

from typing import Any, NamedTuple

from .._net._wire import Table
from .._values._notes import HEAD_MAX
from ..errors import error_of
from ..values import JSON
from ._step_requests import check_topic, message_bytes


class Message(NamedTuple):
    """The option with its value encoded. Released pickles name this module."""
    topic: str
    data: bytes


def encoded_message(option: Any) -> Message:
    if isinstance(option, Message):
        return option
    if not isinstance(option, (tuple, list)) or len(option) != 2:
        raise TypeError(f"message must be a pair of a topic and a value, got {option!r:.80}")
    check_topic(option[0])
    return Message(option[0], message_bytes(JSON, option[1]))


def message_fields(options: Table) -> Table:
    """The fields of a TaskHead, for all options of Client.submit."""
    if options.get("message") is None:
        return {}
    if not options["unique"]:
        raise ValueError("message needs unique, the key of the task that gets it")
    topic, data = encoded_message(options["message"])
    check_size(len(data))
    return {"topic": topic, "message": data}


def check_size(size: int) -> None:
    if size > HEAD_MAX:
        raise error_of("TooBig", f"the option message must fit into {HEAD_MAX} bytes together with the other options and the headers, but "
                                 f"needs {size}; submit without it and then use send, or send only a reference to the data")
