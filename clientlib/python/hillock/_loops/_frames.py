"""Reads the stacks of all threads without the risk of a deadlock."""

from __future__ import annotations

import gc
import operator
import sys
import types


def current_frames() -> dict[int, types.FrameType]:
    """Up to Python 3.11, sys._current_frames() can start a garbage collection while it holds the lock of the thread list. If a finalizer
    then lets another thread start or end, the whole process hangs."""
    was_enabled = gc.isenabled()
    try:
        # map() makes the calls with no bytecode between them, so no other thread can turn the collector on again.
        frames: dict[int, types.FrameType]
        was_enabled, _, frames = map(operator.methodcaller("__call__"), (gc.isenabled, gc.disable, sys._current_frames))
        return frames
    finally:
        if was_enabled:
            gc.enable()
