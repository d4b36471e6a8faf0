"""The connections' loop in the process from which uWSGI forks its workers.

uWSGI forks from C, and by default does not let Python prepare for that or clean up after it. If another thread holds the GIL at that
moment, or only waits for it, the worker hangs for good. So this process has no thread of the package while it only submits and waits."""

# The signatures of the loop's methods differ between versions of mypy.
# mypy: disable-error-code="override"

from __future__ import annotations

import asyncio
import contextlib
import os
import sys
import threading
import time
import weakref
from typing import Any

from ._green import Queue, native_queue, new_queue, patched, spawn
from ._own_loop import CONNECTIONS, TURN_S, Loop, ThreadlessLoop, run_for_good, running_loop


def will_be_forked() -> bool:
    """True in the master of uWSGI. Without a master, it is true until the first worker has loaded the application."""
    uwsgi: Any = sys.modules.get("uwsgi")
    if not hasattr(uwsgi, "masterpid"):
        return False
    return uwsgi.worker_id() == 0 and uwsgi.masterpid() in (0, os.getpid())


class PreforkLoop(ThreadlessLoop):
    """It is threadless until `keep_running`."""

    def __init__(self) -> None:
        super().__init__()
        self.has_thread = False
        self._pid = os.getpid()
        self._unstarted = [self._run_in_thread]  # only one thread can pop it
        self._callers: weakref.WeakSet[Loop] = weakref.WeakSet()  # the loops that take turns for this one

    def keep_running(self) -> None:
        """Gives it a thread after all: the process serves functions, or has become a worker of uWSGI."""
        self.has_thread = True
        self.helpers.start_thread = spawn
        with contextlib.suppress(IndexError):
            spawn(self._unstarted.pop(), CONNECTIONS)

    def _run_in_thread(self) -> None:
        with self.turning:
            pass  # the last turn has ended

        while True:  # the timer of an interrupted turn can stop it
            run_for_good(self)

    def inbox(self) -> Queue:
        return new_queue() if self.has_thread else super().inbox()

    def run_briefly(self) -> None:
        if self.has_thread:
            time.sleep(TURN_S)
        elif running_loop():
            self._run_briefly_beside()
        else:
            super().run_briefly()

    def _run_briefly_beside(self) -> None:
        """A thread cannot run two loops, so another one takes this turn, and then ends.

        It must be gone before this returns. On a busy machine, it could otherwise still be waiting for the GIL at the fork."""
        ended = native_queue()

        def run() -> None:
            try:
                ThreadlessLoop.run_briefly(self)
            finally:
                ended.put(None if patched() else threading.current_thread())  # gevent's `threading` does not know this thread

        spawn(run, CONNECTIONS)
        if thread := ended.get():
            thread.join()

    def call_soon_threadsafe(self, *args: Any, **more: Any) -> asyncio.Handle:
        has_become_worker = self._pid == os.getpid() and not will_be_forked()
        if has_become_worker and not self.has_thread:
            self.keep_running()

        # A caller that awaits does not take turns, so its loop does that from now on.
        caller = None if self.has_thread else running_loop()
        if caller and caller is not self and caller not in self._callers:
            self._callers.add(caller)
            caller.call_soon(self._turn_for, caller)

        return super().call_soon_threadsafe(*args, **more)

    def _turn_for(self, caller: Loop) -> None:
        # A worker of uWSGI may run the caller's loop again, which must not run the master's connections.
        if not self.has_thread and self._pid == os.getpid():
            self.turn()
            caller.call_soon(self._turn_for, caller)
