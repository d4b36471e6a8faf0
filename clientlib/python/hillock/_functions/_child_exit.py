"""Lets a child of multiprocessing finish its notifications and kept events before it exits.

Such a child may skip the `atexit` handlers, which do that in other processes. It does join the threads that are no daemons. So it gets
one, but only while something is unfinished, because a program may itself join all such threads."""

from __future__ import annotations

import asyncio
import contextlib
import sys
import threading
import weakref

from .._loop import block
from ..client import Client
from ._kept_events import outboxes

LOOK_S = 0.1
_held: weakref.WeakSet[Client] = weakref.WeakSet()  # the clients that have such a thread


def hold_exit(client: Client | None) -> None:
    """Call it after an operation that goes on in the background."""
    multiprocessing = sys.modules.get("multiprocessing")
    is_child = multiprocessing is not None and multiprocessing.parent_process() is not None
    if not (is_child and client and _has_unfinished(client)) or client in _held:
        return

    _held.add(client)
    with contextlib.suppress(RuntimeError):  # the interpreter is exiting, and starts no thread
        threading.Thread(target=_hold, args=(client,), name="hillock unfinished", daemon=False).start()


def _has_unfinished(client: Client) -> bool:
    outbox = outboxes.get(client)
    return bool(client._notifications.open or (outbox and outbox.sending))


def _hold(client: Client) -> None:
    main = threading.main_thread()
    while main.is_alive() and _has_unfinished(client):
        main.join(LOOK_S)

    # What begins from here on gets a thread of its own. What has begun since the last look is still this one's.
    _held.discard(client)
    if main.is_alive():
        hold_exit(client)
    else:
        block(client._link.loop, _finish(client))


async def _finish(client: Client) -> None:
    """The client stays open, because other threads may still use it."""
    outbox = outboxes.get(client)
    if outbox and client._link.welcome:
        await outbox.drain(outbox.timeout)

    if outbox and outbox.sending:
        outbox.sending.cancel()
        await asyncio.wait([outbox.sending])  # it logs what is lost

    await client._notifications.drain()
