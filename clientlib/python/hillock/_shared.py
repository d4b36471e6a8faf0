"""The function level has one client for each URL and set of options. They are on the loop of the package, and end with the process."""

from __future__ import annotations

import atexit
import codecs
import os
from collections.abc import Awaitable, Callable
from typing import Any

from ._aliases import with_released_names
from ._functions._kept_events import send_and_close
from ._functions._options import OF_CLIENTS, refuse_unknown
from ._loop import T, background, block, hop, runs_on
from ._loops._background import is_abandoned, is_own
from ._waits import RUNNING
from .client import Client, without_identity

_clients: dict[tuple[Any, ...], Client] = {}
_holders: dict[str, int] = {}  # by identity: the process that has connected with it. Its children of fork connect without


class Shared:
    def __init__(self, url: str, options: dict[str, Any]) -> None:
        refuse_unknown("the client", options, OF_CLIENTS)
        self.url, self.options = url, with_released_names(options)

    def key(self) -> tuple[Any, ...]:
        url = self.url or os.environ.get("HILLOCK_URL", "")
        return (url, *sorted(self.own_options().items())) if self.options else (url,)

    def own_options(self) -> dict[str, Any]:
        identity = self.options.get("identity")
        is_parents = identity and _holders.get(identity) not in (None, os.getpid())
        return without_identity(self.options) if is_parents else self.options

    def take_identity(self) -> None:
        """An app that starts in a child of fork is the worker that its identity names, as in a daemon."""
        _holders[self.options.get("identity", "")] = os.getpid()

    def client(self) -> Client | None:
        client = _clients.get(self.key())
        if not client:
            return None

        # A child of fork and an exiting interpreter have another loop, and get another client.
        link = client._link
        has_ended = link.over and not link.refused.stands
        return None if has_ended or link.loop is not background() else client

    def connected(self) -> Client | None:
        """The client, if it has a connection and the caller runs outside its loop."""
        client = self.client()
        return client if client and client._link.connection and not runs_on(client._link.loop) else None

    async def _run(self, work: Callable[[Client], Awaitable[T]]) -> T:
        if not (client := self.client()):
            client = _clients[self.key()] = Client(self.url, **self.own_options())
            _holders.setdefault(self.options.get("identity", ""), os.getpid())
        return await work(client)

    def wait(self, work: Callable[[Client], Awaitable[T]]) -> T:
        return block(background(), self._run(work))

    def do(self, work: Callable[[Client], Awaitable[T]]) -> Awaitable[T]:
        return hop(background(), self._run(work))


def close() -> None:
    """Closes the connections that apps, `find`, `publish` and `subscribe` share. The next use connects again."""
    while _clients:
        client = _clients.popitem()[1]
        loop = client._link.loop
        if is_own(loop) and not is_abandoned(loop):
            block(loop, send_and_close(client))

    for identity, pid in _holders.copy().items():
        if pid == os.getpid():
            _holders.pop(identity, None)


@atexit.register
def _at_exit() -> None:
    """Later exit handlers and finalizers can still use the package: they connect again. A finalizer cannot import the codec of hosts."""
    codecs.lookup("idna")
    close()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=lambda: RUNNING.set(None))  # the task goes on in the parent
