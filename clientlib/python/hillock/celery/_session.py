"""The session with the broker behind one kombu connection: the bridge between Celery's threads and the client's loop."""

# mypy: disable-error-code="import"

from __future__ import annotations

import asyncio
import contextlib
import os
import queue
import socket
from collections.abc import Callable, Coroutine
from typing import Any

from kombu.exceptions import OperationalError

from .. import _shared
from .._loop import T, background, block, tell
from .._loops._green import new_queue
from ..client import Client
from ..errors import before_sending, with_outcome
from ._exchanges import Exchanges
from ._leases import Lease, Leases
from ._outage import Unreachable, in_worker, unless_down
from ._pulse import Pulse

CLOSE_S = 5  # how long closing waits for the broker to store acknowledgements


class Session:
    def __init__(self, address: _shared.Shared, timeout: float | None, drained: bool = False, name: str = "") -> None:
        """timeout: seconds to wait for a connection, now and before each operation. A running worker has no such limit.
        drained: an operator has drained an earlier session of this worker.
        name: the client's name, or empty for that of the program."""
        self.address = address
        self.pulse: Pulse | None = None  # if the tasks of this session run in this process
        self.loop, self.pid, self.timeout = background(), os.getpid(), timeout
        self.signal, self.signalled = new_queue(), False
        self.doorbell: socket.socket | None = None  # wakes Celery's event loop
        self.reminder: asyncio.TimerHandle | None = None
        block(self.loop, self.connect(drained, name))

    async def connect(self, drained: bool, name: str) -> None:
        self.client = Client(self.address.url, name=name, **self.address.options)
        _shared._clients[self, ] = self.client  # for the handlers of fork and exit
        self.leases, self.exchanges = Leases(self.client, self.wake), Exchanges(self.client, self.wake)
        if drained:
            self.leases.drain()
        try:
            await self.when_connected(asyncio.sleep(0))
        except BaseException:
            await self.close()
            raise

    def inherited(self) -> bool:
        """True in a child of fork, and once the interpreter is exiting: the loop of this session no longer runs."""
        return self.pid != os.getpid() or self.loop is not background()

    def run(self, work: Coroutine[Any, Any, T]) -> T:
        return block(self.loop, self.when_connected(work))

    async def when_connected(self, work: Coroutine[Any, Any, T]) -> T:
        link, started = self.client._link, False

        async def start() -> T:
            nonlocal started
            with before_sending():
                await link.ready(None if in_worker() else self.timeout or link.timeout)
            started = True
            return await work
        try:
            return await unless_down(link, start())
        except Unreachable as error:  # after a connection error, kombu would connect again and again
            raise OperationalError(f"the worker is shutting down: {with_outcome(error, started)}") from None
        finally:
            work.close()

    def tell(self, function: Callable[..., object], *args: object) -> None:
        if not self.inherited():
            tell(self.loop, function, *args)

    def start_receiving(self) -> None:
        """Celery asks for messages, so it has named all its queues."""
        if self.leases.registering:
            self.leases.registering = False
            self.tell(self.client._link.touch)

    def claim(self, lease: Lease) -> bool:
        """Takes the task in order to run it. If this returns False, it has gone back to the broker and must not run."""
        if not lease.claim("run"):
            self.tell(self.leases.settle, lease, "Release")
            return False

        if self.pulse and not self.pulse.protects(lease):
            self.end(lease)
            self.tell(self.leases.settle, lease, "ReleaseUnrun" if lease.await_start else "Release")
            return False
        return True

    def begin(self, lease: Lease) -> bool:
        """Claims the task, and reports that it starts now."""
        if not self.claim(lease):
            return False

        if lease.start_first and not lease.started:
            return block(self.loop, self.leases.begin_first(lease))
        self.tell(self.leases.begin, lease)
        return True

    def end(self, lease: Lease) -> None:
        """The task's code no longer runs, so it is no reason to cover a stall."""
        lease.has_ended = True
        if self.pulse:
            self.pulse.note(lease)

    async def close(self) -> None:
        self.exchanges.close()
        self.doorbell = None
        await self.leases.finish(CLOSE_S)
        _shared._clients.pop((self,), None)
        await self.client.close()

    def check(self) -> None:
        """Raises if the session cannot go on, so that Celery makes a new connection."""
        if error := self.client._link.over or self.leases.failure or self.exchanges.failure:
            raise error

    def wake(self) -> None:
        """On the loop: there is a message or an error."""
        if not self.signalled:
            self.signalled = True
            self.signal.put(None)
        self.ring(0.001)

    def ring(self, pause: float) -> None:
        """A pool's threads hand their acknowledgements to Celery's event loop without waking it, and it sleeps for a second or more.
        While acknowledgements are outstanding, this wakes it again after pauses that double."""
        if self.reminder:
            self.reminder.cancel()
        if self.doorbell:
            with contextlib.suppress(OSError):
                self.doorbell.send(b"!")
            if self.leases.leases:
                self.reminder = self.loop.call_later(pause, self.ring, min(2 * pause, 0.25))

    def wait(self, timeout: float) -> None:
        """Returns after the next `wake`, or at once if there was one since the last wait."""
        with contextlib.suppress(queue.Empty):
            self.signal.get(timeout=timeout)
            self.signalled = False
