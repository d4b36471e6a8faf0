"""Pauses the garbage collector while the stacks of other threads are read.

Up to Python 3.11, a garbage collection can begin inside sys._current_frames(), f_back or f_locals, and a finalizer can then let other
threads run. If one of them starts or ends, the process hangs or crashes. Later versions collect only between bytecodes."""

from __future__ import annotations

import contextlib
import gc
import importlib
import os
import sys
from collections.abc import Iterator

NEEDS_PAUSE = sys.version_info < (3, 12)

# One reader must not turn the collector on under another, and a forked child must not inherit it turned off. gevent leaves this lock alone.
_pausing = importlib.import_module("_thread").RLock()
if NEEDS_PAUSE and hasattr(os, "register_at_fork"):
    os.register_at_fork(before=_pausing.acquire, after_in_parent=_pausing.release, after_in_child=_pausing._at_fork_reinit)


@contextlib.contextmanager
def collector_paused() -> Iterator[None]:
    if not NEEDS_PAUSE:
        yield
        return

    with _pausing:
        was_enabled = gc.isenabled()
        try:
            gc.disable()
            yield
        finally:
            if was_enabled:
                gc.enable()
