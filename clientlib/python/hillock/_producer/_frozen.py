"""A copy of an event that waits for a broker. It is safe from later changes, its size is known, and neither codec nor `shrink` has run.

The copy is a pickle that never leaves this process, so classes and functions stay references and need not be importable."""

from __future__ import annotations

import io
import pickle
from collections.abc import Callable
from types import FunctionType
from typing import Any

from .._structures import shrinker

UNKNOWN_BYTES = 64 << 10  # counted for an object that cannot be copied


class _Freezer(pickle.Pickler):
    def __init__(self, file: io.BytesIO, keeps_structures: bool) -> None:
        super().__init__(file)
        self.keeps_structures, self.kept_bytes = keeps_structures, 0
        self.kept: list[object] = []

    def persistent_id(self, value: Any) -> int | None:
        if self.keeps_structures and shrinker(type(value)):  # a handle: a copy might not shrink to the same key
            self.kept_bytes += freeze(value, keeps_structures=False)[0]
        elif not isinstance(value, (type, FunctionType)):
            return None
        self.kept.append(value)
        return len(self.kept) - 1


class _Thawer(pickle.Unpickler):
    def __init__(self, data: bytes, kept: list[object]) -> None:
        super().__init__(io.BytesIO(data))
        self.kept = kept

    def persistent_load(self, place: Any) -> Any:
        return self.kept[place]


def freeze(value: object, keeps_structures: bool = True) -> tuple[int, Callable[[], object]]:
    """Returns the bytes that the copy takes, and a function that returns it. A value that cannot be copied is kept as it is."""
    freezer = _Freezer(file := io.BytesIO(), keeps_structures)
    try:
        freezer.dump(value)
    except Exception:
        return max(file.tell() + freezer.kept_bytes, UNKNOWN_BYTES), lambda: value
    data, kept = file.getvalue(), freezer.kept
    return len(data) + freezer.kept_bytes, lambda: _Thawer(data, kept).load()
