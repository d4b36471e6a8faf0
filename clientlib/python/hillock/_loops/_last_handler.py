"""A hook after the last atexit handler. Handlers run in reverse order, so an ordinary one would come before those of earlier imports."""

from __future__ import annotations

import atexit
import threading
from collections.abc import Callable


class _LastHandler:
    def __init__(self, hook: Callable[[], None]) -> None:
        self.hook = hook
        self.was_called = False

    def __call__(self) -> None:
        self.was_called = True

    def __del__(self) -> None:
        # One that is registered during the exit is never called. One that a child of fork drops early must do nothing.
        if self.was_called or not threading.main_thread().is_alive():
            self.hook()


def call_after_handlers(hook: Callable[[], None]) -> None:
    """Calls `hook` before the interpreter finalizes. atexit drops its handlers only once all of them have run."""
    atexit.register(_LastHandler(hook))
