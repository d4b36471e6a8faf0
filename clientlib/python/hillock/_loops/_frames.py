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

# A pause raises the collector's threshold by only this many objects. Another thread may save the raised value and restore it later, and
# garbage must then still be collected.
PAUSE_OBJECTS = 50_000
PAUSE_OBJECTS_PER_THREAD = 500

_native = importlib.import_module("_thread")

# One reader must not end the pause of another, and a forked child must not inherit a pause. gevent leaves this lock alone.
_pausing = _native.RLock()
if NEEDS_PAUSE and hasattr(os, "register_at_fork"):
    os.register_at_fork(before=_pausing.acquire, after_in_parent=_pausing.release, after_in_child=_pausing._at_fork_reinit)


@contextlib.contextmanager
def collector_paused() -> Iterator[None]:
    if not NEEDS_PAUSE:
        yield
        return

    # gc.disable() would collide with other threads that turn the collector off and on, as timeit does.
    with _pausing:
        threshold = gc.get_threshold()[0]
        out_of_reach = gc.get_count()[0] + PAUSE_OBJECTS + PAUSE_OBJECTS_PER_THREAD * _native._count()
        try:
            gc.set_threshold(out_of_reach)
            yield
        finally:
            changed_by_program = gc.get_threshold()[0] != out_of_reach
            if not changed_by_program:
                gc.set_threshold(threshold)
