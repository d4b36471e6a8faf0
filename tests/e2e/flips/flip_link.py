"""A link in front of a broker that does harm once, when certain bytes pass."""

import contextlib
import socket
import struct
from collections.abc import Iterator

from slow_link import Server, in_background
from wire import NAMES, SCHEMA, TABLES, decode


class FlipLink(Server):
    """Flips a bit of `marker` the first time that it passes in the direction `way`, which is "up" or "down".

    With `next_port`, it breaks the connection there instead, and leads later ones to that port."""

    def __init__(self, port: int, marker: bytes, way: str, next_port: int = 0) -> None:
        self.port, self.marker, self.way, self.next_port = port, marker, way, next_port
        self.has_struck = False
        self.passed = {"up": bytearray(), "down": bytearray()}
        super().__init__()

    def serve(self, client: socket.socket) -> None:
        broker = socket.create_connection(("127.0.0.1", self.port))
        self.sockets.append(broker)
        in_background(self.carry, client, broker, "up")
        in_background(self.carry, broker, client, "down")

    def carry(self, source: socket.socket, sink: socket.socket, way: str) -> None:
        sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        earlier = b""
        with contextlib.suppress(OSError):
            while piece := bytearray(source.recv(1 << 16)):
                found = (earlier + piece).find(self.marker) if way == self.way and not self.has_struck else -1
                if found >= 0:
                    self.has_struck = True
                    if self.next_port:
                        self.port = self.next_port
                        source.shutdown(socket.SHUT_RDWR)
                        break
                    piece[found + len(self.marker) - 1 - len(earlier)] ^= 1

                earlier = bytes(earlier + piece)[1 - len(self.marker):]
                self.passed[way] += piece
                sink.sendall(piece)
        sink.shutdown(socket.SHUT_RDWR)

    def frames(self, way: str, kind: str) -> Iterator[tuple[int, dict]]:
        """The flags and the message of each frame of that kind, for a link that has had one connection."""
        data, at = bytes(self.passed[way]), 0
        while at + 16 <= len(data):
            size, number, flags, meta, _ = struct.unpack_from("<IHHII", data, at)
            if NAMES[number] == kind:
                yield flags, decode(SCHEMA, TABLES[kind], data[at + 16:at + 16 + meta])
            at += 16 + size
