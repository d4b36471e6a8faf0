"""Pickles whose classes come from a script. The script's name follows the end of the pickle, where `pickle.loads` ignores it."""

from __future__ import annotations

import io
import pickle
import sys
from typing import Any

from .._scripts import places, script_name

SCRIPT = b"\0script:"


def dumps(value: Any) -> bytes:
    data = pickle.dumps(value, 5)
    script = script_name("__main__") if b"_main__" in data else ""
    return data + SCRIPT + script.encode() if script else data


def without_script(data: bytes) -> bytes:
    """A subclass of the codec may have compressed or signed the pickle. Such data stays whole."""
    pickled, _, script = data.rpartition(SCRIPT)
    is_ours = pickled.endswith(pickle.STOP) and script == script_name("__main__").encode()
    return pickled if is_ours else data


class _Unpickler(pickle.Unpickler):
    script = ""

    def find_class(self, module: str, name: str) -> Any:
        outermost = name.partition(".")[0]
        found = (place for place in places(module, self.script) if outermost in getattr(sys.modules.get(place), "__dict__", ()))
        return super().find_class(next(found, module), name)


def loads(data: bytes) -> Any:
    reader = _Unpickler(io.BytesIO(data))
    if not data.endswith(pickle.STOP):
        reader.script = data[-1024:].rpartition(SCRIPT)[2].decode(errors="replace")
    return reader.load()
