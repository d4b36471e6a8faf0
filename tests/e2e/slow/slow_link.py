"""A link of limited speed in front of a broker, and servers that only pretend to be one."""

import contextlib
import queue
import socket
import threading
import time
from collections.abc import Callable
from typing import Optional

from broker import SCHEME
from wire import CODES, KINDS, Closed, Connection, Message, frame

RECEIPTS, PATIENT = 1 << 29, 1 << 35
RECEIPT, MARKER = 1, 0xFFFFFFFF


def in_background(work: Callable[..., None], *args: object) -> None:
    def run() -> None:
        with contextlib.suppress(OSError, Closed):
            work(*args)
    threading.Thread(target=run, daemon=True).start()


class Server:
    def __init__(self, scheme: str = "tcp") -> None:
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.url = f"{scheme}://127.0.0.1:{self.listener.getsockname()[1]}"
        self.sockets = [self.listener]
        self.dials = 0
        in_background(self.accept)

    def accept(self) -> None:
        while True:
            client = self.listener.accept()[0]
            self.sockets.append(client)
            self.dials += 1
            in_background(self.serve, client)

    def serve(self, client: socket.socket) -> None:
        raise NotImplementedError

    def close(self) -> None:
        for one in self.sockets:
            with contextlib.suppress(OSError):
                one.shutdown(socket.SHUT_RDWR)
            one.close()


class SlowLink(Server):
    """Passes `rate` bytes a second each way. A `buffered` one takes all that it is offered at once, as some balancers do.

    After `trouble_at` bytes towards the broker it stalls once for `stall_s` seconds, or else breaks the connection."""

    def __init__(self, port: int, rate: float, buffered: bool = False, trouble_at: Optional[int] = None, stall_s: float = 0,
                 host: str = "127.0.0.1") -> None:
        self.host = host
        self.port, self.rate, self.buffered, self.trouble_at, self.stall_s = port, rate, buffered, trouble_at, stall_s
        self.passed = {"up": 0, "down": 0}
        super().__init__(SCHEME)

    def serve(self, client: socket.socket) -> None:
        broker = socket.create_connection((self.host, self.port))
        self.sockets.append(broker)
        for source, sink, way in (client, broker, "up"), (broker, client, "down"):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            pieces: queue.Queue[bytes] = queue.Queue(0 if self.buffered else 1)
            in_background(self.read, source, pieces)
            in_background(self.write, pieces, source, sink, way)

    def read(self, source: socket.socket, pieces: "queue.Queue[bytes]") -> None:
        with contextlib.suppress(OSError):
            while piece := source.recv(int(self.rate / 20) + 1):
                pieces.put(piece)
        pieces.put(b"")

    def write(self, pieces: "queue.Queue[bytes]", source: socket.socket, sink: socket.socket, way: str) -> None:
        while piece := pieces.get():
            if way == "up" and self.trouble_at is not None and self.passed[way] >= self.trouble_at:
                self.trouble_at = None
                if not self.stall_s:
                    source.shutdown(socket.SHUT_RDWR)
                    break
                time.sleep(self.stall_s)
            time.sleep(len(piece) / self.rate)
            self.passed[way] += len(piece)
            sink.sendall(piece)
        sink.shutdown(socket.SHUT_WR)


class Pretender(Server):
    """Welcomes a client, and answers none of its requests. It sends `receipts` receipts, and PONGs if `pongs` is set.

    It refuses for good each connection after the first `welcomes`. `features` are those of the last HELLO."""

    def __init__(self, receipts: float, pongs: bool, heartbeat_ms: int = 600_000, welcomes: int = 1) -> None:
        self.receipts, self.pongs, self.heartbeat_ms, self.welcomes = receipts, pongs, heartbeat_ms, welcomes
        self.markers = self.features = 0
        super().__init__()

    def serve(self, client: socket.socket) -> None:
        client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        peer = Connection.__new__(Connection)
        peer.socket, peer.buffer = client, bytearray()
        self.features = peer.read(time.monotonic() + 600)["features"]
        if self.dials > self.welcomes:
            return client.sendall(frame("ERROR", {"code": CODES["VERSION"], "kind": KINDS["HELLO"], "fatal": True}))

        peer.send("WELCOME", version=1, features=16384, epoch=1, heartbeat_ms=self.heartbeat_ms, window_max=100, payload_max=1 << 20,
                  frame_payload_max=4 << 20, blob_above=1 << 20)
        while True:
            message = peer.read(time.monotonic() + 0.05)
            if message is None:
                self.idle(peer)
            elif message.kind == "GOODBYE":
                return client.shutdown(socket.SHUT_RDWR)
            else:
                self.take(peer, message)

    def idle(self, peer: Connection) -> None:
        if self.receipts > 0:
            self.receipts -= 1
            peer.send("PING", correlation=RECEIPT)

    def take(self, peer: Connection, message: Message) -> None:
        if message.kind == "PING":
            self.markers += message.correlation == MARKER
            if self.pongs:
                peer.send("PONG", echo=message["echo"], correlation=message.correlation)


class Freezing(Pretender):
    """Sends a second of receipts for a request, and then nothing more. `silent_s` is how long the client has stayed after them."""

    def __init__(self, heartbeat_ms: int) -> None:
        self.receipt_at = self.silent_s = 0.0
        super().__init__(receipts=0, pongs=False, heartbeat_ms=heartbeat_ms)

    def serve(self, client: socket.socket) -> None:
        if self.dials == 2 and self.receipt_at:
            self.silent_s = time.monotonic() - self.receipt_at
        super().serve(client)

    def take(self, peer: Connection, message: Message) -> None:
        if message.kind in ("SUBMIT", "REQUEST"):
            self.receipts = 20

    def idle(self, peer: Connection) -> None:
        if self.receipts > 0:
            self.receipt_at = time.monotonic()
        super().idle(peer)


class Overloaded(Pretender):
    """A broker on a fast link that confirms one task every half second. Its frames arrive in two reads, as large ones do."""

    def __init__(self) -> None:
        self.waiting: list[tuple[int, int]] = []
        self.confirmed, self.confirmed_at = 0, time.monotonic()
        super().__init__(receipts=0, pongs=True)

    def take(self, peer: Connection, message: Message) -> None:
        super().take(peer, message)
        if message.kind == "SUBMIT":
            self.waiting += [(message["producer"], message["first_seq"] + at) for at in range(len(message["sizes"]))]

    def idle(self, peer: Connection) -> None:
        if not self.waiting or time.monotonic() < self.confirmed_at + 0.5:
            return

        producer, sequence = self.waiting.pop(0)
        self.confirmed, self.confirmed_at = self.confirmed + 1, time.monotonic()
        run = {"first_seq": sequence, "first_task": sequence, "count": 1, "code": 0, "level": 0, "duplicate": False}
        raw = frame("CONFIRMS", {"producer": producer, "runs": [run]})
        peer.socket.sendall(raw[:24])
        time.sleep(0.005)
        peer.socket.sendall(raw[24:])
