"""The health probes of a worker process: /healthz and /readyz on the address in HILLOCK_HEALTH_LISTEN."""

from __future__ import annotations

import contextlib
import os
import socket
import threading
from collections.abc import Callable
from typing import NamedTuple

VARIABLE = "HILLOCK_HEALTH_LISTEN"
REQUEST_BYTES, REQUEST_SECONDS, CLIENTS_MAX = 8192, 5, 32
PHRASES = {200: "OK", 404: "Not Found", 503: "Service Unavailable"}


class Health(NamedTuple):
    """Why a worker needs a restart, and why it takes no work now. An empty text means that all is well."""

    broken: str = ""
    unready: str = ""


Check = Callable[[], Health]


def _listen(address: str) -> socket.socket:
    host, colon, port = address.rpartition(":")
    if not colon or not (port.isascii() and port.isdigit()) or not 0 < int(port) < 65536:
        raise ValueError(f"{VARIABLE} must be HOST:PORT or :PORT, not {address!r}")

    host = host.strip("[]")
    both = not host and socket.has_dualstack_ipv6()
    family = socket.AF_INET6 if both or ":" in host else socket.AF_INET
    try:
        return socket.create_server((host, int(port)), family=family, dualstack_ipv6=both)
    except OSError as error:
        raise OSError(error.errno, f"{VARIABLE}: cannot listen on {address}: {error.strerror}") from None


class _Server:
    def __init__(self, address: str) -> None:
        self.checks: list[Check] = []
        self.listener = _listen(address)
        self._clients: list[socket.socket] = []
        threading.Thread(target=self._accept, name="hillock-health", daemon=True).start()

    def close(self) -> None:
        with contextlib.suppress(OSError):
            self.listener.shutdown(socket.SHUT_RDWR)  # wakes accept()
        self.listener.close()

    def _accept(self) -> None:
        while self.listener.fileno() >= 0:
            with contextlib.suppress(OSError):
                client, _ = self.listener.accept()
                self._admit(client)

    def _admit(self, client: socket.socket) -> None:
        """A probe takes milliseconds, so the oldest client gives way if there are too many."""
        self._clients = [other for other in self._clients if other.fileno() >= 0] + [client]
        threading.Thread(target=self._answer, args=(client,), name="hillock-probe", daemon=True).start()
        if len(self._clients) > CLIENTS_MAX:
            self._clients.pop(0).shutdown(socket.SHUT_RDWR)

    def _answer(self, client: socket.socket) -> None:
        with client, contextlib.suppress(OSError):
            client.settimeout(REQUEST_SECONDS)
            request = b""
            while b"\r\n\r\n" not in request and len(request) < REQUEST_BYTES and (more := client.recv(REQUEST_BYTES)):
                request += more

            method, _, rest = request.partition(b" ")
            status, text = self._judge(rest.partition(b" ")[0].partition(b"?")[0])
            body = f"{text}\n".encode()
            head = f"HTTP/1.1 {status} {PHRASES[status]}\r\nContent-Type: text/plain\r\nContent-Length: {len(body)}\r\nConnection: close"
            client.sendall(f"{head}\r\n\r\n".encode() + (b"" if method == b"HEAD" else body))

    def _judge(self, path: bytes) -> tuple[int, str]:
        if path not in (b"/healthz", b"/readyz"):
            return 404, "not found"

        workers = [check() for check in list(self.checks)]
        reasons = [worker.broken for worker in workers]
        if path == b"/readyz":
            reasons += [worker.unready for worker in workers]

        reason = next(filter(None, reasons), "")
        return (503, reason) if reason else (200, "ready" if path == b"/readyz" else "ok")


class _Process:
    """All workers of a process share one server."""

    lock = threading.Lock()
    server: _Server | None = None
    is_child = False


def _forget_in_child() -> None:
    _Process.lock = threading.Lock()
    if _Process.server:
        _Process.server.listener.close()  # without shutdown(), which would reach the parent's socket too
        _Process.server, _Process.is_child = None, True


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_forget_in_child)


def watch(check: Check) -> Callable[[], None]:
    """Answers the probes with `check`, which another thread calls, until the returned function is called."""
    address = os.environ.get(VARIABLE, "")
    if not address or _Process.is_child:
        return lambda: None

    with _Process.lock:
        server = _Process.server = _Process.server or _Server(address)
        server.checks.append(check)

    def end() -> None:
        with _Process.lock:
            if check in server.checks:
                server.checks.remove(check)
            if not server.checks and _Process.server is server:
                server.close()
                _Process.server = None

    return end
