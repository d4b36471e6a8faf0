"""Carries TCP connections to a broker, and breaks them on request. Tests import Proxy, or run it as a program.

Usage: proxy.py HOST PORT [DELAY]. SIGUSR1 calls `cut`, SIGUSR2 calls `silence`, SIGHUP calls `hold`, and SIGALRM calls `restore`.
The worker table needs the program, because heartbeats must not wait for the interpreter lock of a busy test."""

import contextlib
import ctypes
import itertools
import queue
import signal
import socket
import sys
import threading
import time


def reset(end: socket.socket) -> None:
    """Connecting to the family AF_UNSPEC resets a connection, even while another thread reads from it."""
    ctypes.CDLL(None).connect(end.fileno(), bytes(16), 16)


class DelayLine:
    """Sends data after a delay. It ignores errors, so that data in the other direction still arrives after the sink has closed."""

    def __init__(self, sink: socket.socket, delay: float, gate: "threading.Event | None" = None) -> None:
        """Data that is due also waits until the gate is set."""
        self.sink, self.delay, self.gate = sink, delay, gate
        self.waiting: queue.SimpleQueue[tuple[float, bytes]] = queue.SimpleQueue()
        self.sender = threading.Thread(target=self.send_when_due, daemon=True)
        self.sender.start()

    def sendall(self, data: bytes) -> None:
        self.waiting.put((time.monotonic() + self.delay, data))

    def drain(self) -> None:
        self.sendall(b"")
        self.sender.join()

    def send_when_due(self) -> None:
        while True:
            due, data = self.waiting.get()
            time.sleep(max(0, due - time.monotonic()))
            if self.gate:
                self.gate.wait()
            if not data:
                return
            with contextlib.suppress(OSError):
                self.sink.sendall(data)


class Proxy:
    """Listens on `host`, and forwards to `port` there. A test may change these attributes at any time:

    to: the address to which new connections go.
    down: refuse new connections.
    mute: once a client has sent these bytes, the answers on its connection are dropped.
    cut_after: cut each connection after this many bytes in one direction.
    delay: the seconds that data and the end of a new connection take in each direction. It does not limit the throughput.
    passes_resets: if a client resets its connection, reset the broker's too, as a slow line would. Otherwise it is closed."""

    def __init__(self, port: int, host: str = "127.0.0.1", mute: bytes = b"", cut_after: int = sys.maxsize, delay: float = 0) -> None:
        self.to, self.down, self.mute, self.cut_after, self.delay = (host, port), False, mute, cut_after, delay
        self.passes_resets = False
        self.way_to_broker = threading.Event()
        self.way_to_broker.set()
        self.connections = self.closed = self.refused = 0
        self.sockets: list[socket.socket] = []
        self.silent: set[socket.socket] = set()
        self.listener = socket.create_server((host, 0))
        self.url = "tcp://%s:%d" % self.listener.getsockname()
        self.acceptor = threading.Thread(target=self.accept, daemon=True)
        self.acceptor.start()

    def accept(self) -> None:
        while True:
            try:
                client, muted = self.listener.accept()[0], threading.Event()
            except OSError:  # after close
                return
            try:
                if self.down:
                    raise ConnectionRefusedError
                broker = socket.create_connection(self.to)
            except OSError:
                self.refused += 1
                client.close()
                continue
            self.connections += 1
            self.sockets += [client, broker]
            for source, sink in (client, broker), (broker, client):
                source.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                threading.Thread(target=self.carry, args=(source, sink, muted, sink is broker), daemon=True).start()

    def carry(self, source: socket.socket, sink: socket.socket, muted: threading.Event, to_broker: bool) -> None:
        left, line = self.cut_after, DelayLine(sink, self.delay, self.way_to_broker if to_broker else None) if self.delay else None
        was_reset = False
        try:
            while left > 0 and (data := source.recv(min(left, 65536))):
                left -= len(data)
                if to_broker and self.mute and self.mute in data:
                    muted.set()
                if source not in self.silent and (to_broker or not muted.is_set()):
                    (line or sink).sendall(data)
        except OSError as error:
            was_reset = isinstance(error, ConnectionResetError)
        if line:
            line.drain()
        self.closed += to_broker
        if was_reset and to_broker and self.passes_resets:
            reset(sink)
        if source not in self.silent:
            self.cut(source, sink)

    def cut(self, *ends: socket.socket) -> None:
        """Ends the connections that exist, or only the given sockets."""
        for end in ends or list(self.sockets):
            with contextlib.suppress(OSError):
                end.shutdown(socket.SHUT_RDWR)

    def silence(self) -> None:
        """Drops all bytes of the connections that exist, and tells neither side when the other one closes."""
        self.silent.update(self.sockets)

    def hold(self) -> None:
        """Stretches the round trip until `restore`: the clients' data waits, also what is on its way. It needs a delay."""
        self.way_to_broker.clear()

    def close(self) -> None:
        self.cut(self.listener)
        self.acceptor.join()
        self.cut()
        for end in self.listener, *self.sockets:
            end.close()

    def restore(self) -> None:
        self.down, self.mute = False, b""
        self.way_to_broker.set()


def main() -> None:
    actions = {signal.SIGUSR1: Proxy.cut, signal.SIGUSR2: Proxy.silence, signal.SIGHUP: Proxy.hold, signal.SIGALRM: Proxy.restore}
    signal.pthread_sigmask(signal.SIG_BLOCK, actions)
    proxy = Proxy(int(sys.argv[2]), sys.argv[1], delay=float(sys.argv[3]) if sys.argv[3:] else 0)
    print(f"listening on {proxy.url}", file=sys.stderr, flush=True)
    for count in itertools.count(1):
        actions[signal.sigwait(actions)](proxy)
        print(f"done {count}.", file=sys.stderr, flush=True)


if __name__ == "__main__":
    main()
