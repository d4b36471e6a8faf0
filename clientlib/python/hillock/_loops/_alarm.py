"""A timer that is set for each task and rarely rings. Making and cancelling a timer of asyncio costs a tenth of a quick task."""

from __future__ import annotations

import asyncio
from collections.abc import Callable


class Alarm:
    """A LeanLoop only notes its time, and calls `schedule` when that has come. Any other loop gets an ordinary timer at once."""

    def __init__(self, loop: asyncio.AbstractEventLoop, callback: Callable[[], object]) -> None:
        self.loop, self.callback, self.is_set = loop, callback, False
        self.noted: dict[Alarm, float] | None = getattr(loop, "noted_alarms", None)
        self.timer: asyncio.TimerHandle | None = None

    def set(self, seconds: float) -> None:
        """Replaces the earlier time, if it has one."""
        if self.timer:
            self.clear()

        self.is_set, when = True, self.loop.time() + seconds
        if self.noted is None:
            self.schedule(when)
        else:
            self.noted[self] = when

    def clear(self) -> None:
        self.is_set = False
        if self.timer:
            self.timer.cancel()
            self.timer = None
        elif self.noted:
            self.noted.pop(self, None)

    def schedule(self, when: float) -> None:
        self.timer = self.loop.call_at(when, self.ring)

    def ring(self) -> None:
        self.is_set, self.timer = False, None
        self.callback()
