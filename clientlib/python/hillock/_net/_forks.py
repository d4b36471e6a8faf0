"""What a child of fork does with the connections that it has inherited.

1. It never reads, writes or shuts down one of them. Each `Link` knows its process, so this holds even if no fork hook has run, as under
   uWSGI.
2. It lets go of their sockets, or the broker would not notice the parent's death while the child lives. That happens in a fork hook if
   one runs, and otherwise when the child first uses a client."""

from __future__ import annotations

import asyncio
import contextlib
import os
import weakref

_sockets: weakref.WeakValueDictionary[int, OpenSocket] = weakref.WeakValueDictionary()


class OpenSocket:
    """The socket of a connection. It is listed for as long as the connection holds this object."""

    def __init__(self, transport: asyncio.BaseTransport) -> None:
        self.pid = os.getpid()
        self.descriptor: int = transport.get_extra_info("socket").fileno()
        self.status = os.fstat(self.descriptor) if hasattr(os, "fork") else None
        _sockets[id(self)] = self

    def release(self) -> None:
        status, self.status = self.status, None

        with contextlib.suppress(OSError):
            # A daemon closes what it has inherited, and its own files get the same numbers.
            if status and os.path.samestat(status, os.fstat(self.descriptor)):
                # The number stays taken, because the socket object will close it.
                with open(os.devnull, "rb") as nothing:
                    os.dup2(nothing.fileno(), self.descriptor, inheritable=False)


def release_inherited() -> None:
    for reference in _sockets.valuerefs():
        if (one := reference()) and one.pid != os.getpid():
            one.release()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=release_inherited)
