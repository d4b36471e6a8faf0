"""The health probes of a worker process: /healthz and /readyz on the address in HILLOCK_HEALTH_LISTEN.

One thread of the operating system serves all clients. It uses nothing that gevent patches, so it answers while a greenlet blocks."""

from __future__ import annotations

import _thread
import contextlib
import os
import re
import select
import selectors
import socket
from collections.abc import Callable
from typing import NamedTuple

from .._loops._clock import monotonic
from .._loops._green import native, native_queue, spawn
from .._loops._selector import native_selector

VARIABLE = "HILLOCK_HEALTH_LISTEN"
OWNER = "_HILLOCK_HEALTH_OWNER"  # tells child processes, however they are started, that the address is taken
REQUEST_BYTES, REQUEST_SECONDS, CLIENTS_MAX = 8192, 5, 32
PHRASES = {200: "OK", 400: "Bad Request", 404: "Not Found", 405: "Method Not Allowed", 503: "Service Unavailable"}


class Health(NamedTuple):
    """Why a worker needs a restart, and why it takes no work now. An empty text means that all is well."""

    broken: str = ""
    unready: str = ""


Check = Callable[[], Health]


def _unpatched(end: socket.socket) -> socket.socket:
    """Under gevent, the standard library returns sockets that wait in a hub."""
    plain: socket.socket = native(socket, "socket")(fileno=end.detach())
    return plain


def _listen(address: str) -> socket.socket:
    parts = re.fullmatch(r"(?:\[([^\[\]\s]+)\]|([^\[\]:/\s]*)):([0-9]{1,5})", address)
    if not parts or not 0 < int(parts[3]) < 65536:
        raise ValueError(f"{VARIABLE} must be HOST:PORT, [IPV6]:PORT or :PORT with a port from 1 to 65535, not {address!r}")

    host, port = parts[1] or parts[2], int(parts[3])
    both = not host and socket.has_dualstack_ipv6()
    family = socket.AF_INET6 if both or parts[1] else socket.AF_INET
    try:
        with socket.create_server((host, port), family=family, dualstack_ipv6=both) as listener:
            return _unpatched(listener)
    except (OSError, TypeError) as error:  # TypeError: the host cannot be encoded
        raise OSError(f"{VARIABLE}: cannot listen on {address}: {error}") from None


def _judge(request: bytes, checks: list[Check]) -> tuple[int, str]:
    line = re.match(rb"([A-Z]+) ([^ ?]+)\S* HTTP/1\.[01]\r?\n", request)
    if not line or len(request) > REQUEST_BYTES:
        return 400, "bad request"
    if line[2] not in (b"/healthz", b"/readyz"):
        return 404, "not found"
    if line[1] not in (b"GET", b"HEAD"):
        return 405, "use GET or HEAD"

    try:
        workers = [check() for check in checks]
    except Exception as error:  # the next probe needs this thread
        return 503, f"the check has failed with {type(error).__name__}"

    reasons = [worker.broken for worker in workers]
    if line[2] == b"/readyz":
        reasons += [worker.unready for worker in workers]
    reason = next(filter(None, reasons), "")
    return (503, reason) if reason else (200, "ready" if line[2] == b"/readyz" else "ok")


def _response(request: bytes, checks: list[Check]) -> bytes:
    status, text = _judge(request, checks)
    body = f"{text}\n".encode()
    head = f"HTTP/1.1 {status} {PHRASES[status]}\r\nContent-Type: text/plain\r\nContent-Length: {len(body)}\r\nConnection: close\r\n\r\n"
    return head.encode() + (b"" if request.startswith(b"HEAD ") else body)


class _Server:
    def __init__(self, address: str, check: Check) -> None:
        self.checks = [check]  # never empty, which would pass for ready
        self.listener = _listen(address)
        self.listener.setblocking(False)
        self.waker, self.woken = map(_unpatched, socket.socketpair())
        self.clients: dict[socket.socket, tuple[float, bytearray]] = {}  # oldest first: the deadline, and the request so far
        self.selector = native_selector()
        self.closed = native_queue()

        for end in (self.listener, self.woken):
            self.selector.register(end, selectors.EVENT_READ, end)
        spawn(self._run, "hillock health")

    def close(self) -> None:
        """The port is free when this returns."""
        self.waker.send(b"x")
        self.closed.get()

    def close_sockets(self) -> None:
        for end in (self.listener, self.waker, self.woken, *self.clients):
            end.close()

    def _run(self) -> None:
        try:
            while self.woken not in (ready := [key.data for key, _ in self.selector.select(1 if self.clients else None)]):
                for client in [end for end in ready if end in self.clients]:
                    self._read(client)
                if self.listener in ready:
                    self._accept()
                self._drop_stale()
        finally:
            self.close_sockets()
            self.closed.put(None)

    def _accept(self) -> None:
        try:
            client = _unpatched(self.listener.accept()[0])
        except OSError:  # without a free descriptor the listener stays readable, so pause
            native(select, "select")([], [], [], 0.05)
            return

        client.setblocking(False)
        self.clients[client] = monotonic() + REQUEST_SECONDS, bytearray()
        self.selector.register(client, selectors.EVENT_READ, client)

    def _drop_stale(self) -> None:
        """A probe takes milliseconds, so the oldest client also gives way if there are too many."""
        for client, (deadline, _) in list(self.clients.items()):
            if deadline < monotonic() or len(self.clients) > CLIENTS_MAX:
                self._drop(client)

    def _drop(self, client: socket.socket) -> None:
        self.selector.unregister(client)
        del self.clients[client]
        client.close()

    def _read(self, client: socket.socket) -> None:
        _, request = self.clients[client]
        with contextlib.suppress(OSError):
            request += (more := client.recv(REQUEST_BYTES))
            if more and len(request) <= REQUEST_BYTES and not re.search(rb"\n\r?\n", request):
                return
            client.send(_response(bytes(request), list(self.checks)))
        self._drop(client)


class _Process:
    """All workers of a process share one server."""

    lock = native(_thread, "allocate_lock")()
    server: _Server | None = None


def _forget_in_child() -> None:
    _Process.lock = native(_thread, "allocate_lock")()
    if _Process.server:
        _Process.server.close_sockets()
        _Process.server = None


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_forget_in_child)


def _belongs_to_parent(address: str) -> bool:
    pid, _, taken = os.environ.get(OWNER, "").partition(" ")
    return taken == address and pid != str(os.getpid())


def watch(check: Check) -> Callable[[], None]:
    """Answers the probes with `check`, which another thread calls, until the returned function is called."""
    address = os.environ.get(VARIABLE, "")
    if not address or _belongs_to_parent(address):
        return lambda: None

    with _Process.lock:
        if not _Process.server:
            _Process.server = _Server(address, check)
            os.environ[OWNER] = f"{os.getpid()} {address}"
        else:
            _Process.server.checks.append(check)
        server = _Process.server

    pid = os.getpid()

    def end() -> None:
        if os.getpid() != pid:  # the server is the parent's, even after a fork that has run no hook
            return

        with _Process.lock:
            if _Process.server is not server or check not in server.checks:
                return
            if len(server.checks) > 1:
                server.checks.remove(check)
                return

            server.close()
            _Process.server = None
            os.environ.pop(OWNER, None)

    return end
