"""A copy of an event that waits for a broker. It is safe from later changes, its size is known, and neither codec nor `shrink` has run.

The copy is made with pickle inside this process, so classes and functions stay references and need not be importable. It is unpickled at
once, because some objects can be pickled but not unpickled."""

from __future__ import annotations

import io
import pickle
import sys
from types import FunctionType
from typing import Any

from .._structures import shrinker

UNKNOWN_BYTES = 64 << 10  # counted for an object that cannot be copied


def _kept(place: int) -> object:
    """Stands in a pickle for an object that is not copied. _Thawer replaces this function."""
    raise pickle.UnpicklingError(f"object {place} is known only to its _Thawer")


class _Freezer(pickle.Pickler):
    def __init__(self, file: io.BytesIO, keeps_structures: bool) -> None:
        super().__init__(file)
        self.keeps_structures, self.kept_bytes = keeps_structures, 0
        self.kept: list[object] = []

    def reducer_override(self, value: Any) -> Any:
        """Pickle does not call this for plain numbers, strings and containers."""
        if self.keeps_structures and shrinker(type(value)):  # a handle: a copy might not shrink to the same key
            self.kept_bytes += _pickle(value, keeps_structures=False)[0]
        elif isinstance(value, (str, bytes, int, float)):  # a subclass, whose __new__ might make another value of this one
            self.kept_bytes += sys.getsizeof(value)
        elif value is _kept or not isinstance(value, (type, FunctionType)):
            return NotImplemented
        self.kept.append(value)
        return _kept, (len(self.kept) - 1,)


class _Thawer(pickle.Unpickler):
    def __init__(self, data: bytes, kept: list[object]) -> None:
        super().__init__(io.BytesIO(data))
        self.kept = kept

    def find_class(self, module: str, name: str) -> Any:
        return self.kept.__getitem__ if (module, name) == (__name__, _kept.__name__) else super().find_class(module, name)


def _pickle(value: object, keeps_structures: bool) -> tuple[int, _Thawer | None]:
    freezer = _Freezer(file := io.BytesIO(), keeps_structures)
    try:
        freezer.dump(value)
    except Exception:
        return max(file.tell() + freezer.kept_bytes, UNKNOWN_BYTES), None
    return file.tell() + freezer.kept_bytes, _Thawer(file.getvalue(), freezer.kept)


def freeze(value: object) -> tuple[int, object]:
    """Returns the size of the value as a pickle, and a copy. A value that cannot be copied is returned as it is."""
    size, thawer = _pickle(value, keeps_structures=True)
    try:
        return size, thawer.load() if thawer else value
    except Exception:
        return size, value
