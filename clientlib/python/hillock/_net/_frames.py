"""Encodes and decodes with the generated functions for the frequent frames, and with the general codec for all others."""

from __future__ import annotations

import struct

from . import _wire
from ._frequent import READERS, WRITERS
from ._wire import Table


def frame(kind: str, values: Table, payload: bytes = b"", correlation: int = 0, flags: int = 0) -> bytes:
    """As `_wire.frame`."""
    if write := WRITERS.get((kind, *values)):
        try:
            message = write(_wire.checksum(payload, flags) if payload else 0, *values.values())
        except (struct.error, TypeError):
            pass  # the general codec names the field
        else:
            if len(message) <= _wire.MESSAGE_MAX:
                return _wire.framed(kind, message, payload, correlation, flags)

    return _wire.frame(kind, values, payload, correlation, flags)


def decode(kind: str, message: bytes) -> Table:
    """As `_wire.decode`."""
    if read := READERS.get(kind):
        try:
            return read(message)
        except (struct.error, IndexError):
            pass  # the general codec describes the damage

    return _wire.decode(kind, message)
