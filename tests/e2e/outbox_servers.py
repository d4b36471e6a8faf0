"""Servers that the tests of the outbox's commands connect to: PgBouncer, a standby, and proxies that hold back requests or answers."""

import contextlib
import pathlib
import select
import shutil
import socket
import threading
import time
from collections.abc import Iterator

import postgres
from broker import Process, Skip
from ports import free_port


def pgbouncer(config: pathlib.Path, server: postgres.Postgres) -> int:
    """Starts one in transaction mode, and returns its port."""
    if not (program := shutil.which("pgbouncer", path="/usr/sbin:/usr/bin")):
        raise Skip("pgbouncer is not installed")
    port = free_port()
    config.write_text(f"[databases]\n* = host=127.0.0.1 port={server.port} user=postgres\n[pgbouncer]\nlisten_addr = 127.0.0.1\n"
                      f"listen_port = {port}\nunix_socket_dir =\nauth_type = any\npool_mode = transaction\nlog_connections = 0\n"
                      "log_disconnections = 0\n")
    Process([program, config], **postgres.unprivileged()).wait_for("process up")
    return port


def demote(server: postgres.Postgres) -> None:
    """Restarts the server as a standby. pg_promote() reverses that."""
    (server.data / "standby.signal").touch()
    server.restart()


@contextlib.contextmanager
def silent_port() -> Iterator[int]:
    """A port that takes connections and never answers."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        yield listener.getsockname()[1]


class SlowRequests:
    """Forwards every connection. What a client sends reaches the server `seconds` later, as behind a busy pooler."""

    def __init__(self, server: postgres.Postgres, seconds: float) -> None:
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port, self.server_port, self.seconds = self.listener.getsockname()[1], server.port, seconds
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self) -> None:
        while True:
            threading.Thread(target=self.forward, args=(self.listener.accept()[0],), daemon=True).start()

    def forward(self, client: socket.socket) -> None:
        with contextlib.suppress(OSError), client, socket.create_connection(("127.0.0.1", self.server_port)) as server:
            while data := (source := select.select([client, server], [], [])[0][0]).recv(65536):
                if source is client:
                    time.sleep(self.seconds)
                (server if source is client else client).sendall(data)


class CommitProxy:
    """Forwards one connection. It holds back the answer to the COMMIT of a change until `release` is set, and then drops it if `cut`."""

    def __init__(self, server: postgres.Postgres, cut: bool) -> None:
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port, self.cut = self.listener.getsockname()[1], cut
        self.committed, self.release = threading.Event(), threading.Event()
        threading.Thread(target=self.forward, args=(server.port,), daemon=True).start()

    def forward(self, port: int) -> None:
        changed = False
        with self.listener, self.listener.accept()[0] as client, socket.create_connection(("127.0.0.1", port)) as server:
            while data := (source := select.select([client, server], [], [])[0][0]).recv(65536):
                changed = changed or b"DELETE FROM" in data
                if changed and source is server and b"COMMIT" in data:
                    self.committed.set()
                    self.release.wait()
                    if self.cut:
                        return
                (server if source is client else client).sendall(data)
