"""Links on loopback that count their bytes and connections. They can have a limited rate, a delay, and several targets."""

import contextlib
import socket
import threading
import time

from tests.workers.proxy import DelayLine

Address = tuple[str, int]
ETHERNET_SEGMENT_BYTES, WINDOW_BYTES = 1448, 64 << 10
SLICE_S = 0.01  # a limited line carries this much at a time, so that connections share it
CATCH_UP_S = 0.2


class Line:
    """One direction of a link. All connections share its rate, in bytes per second. 0 is no limit."""

    def __init__(self, rate: int) -> None:
        self.rate, self.bytes = rate, 0
        self.free_at, self.lock = 0.0, threading.Lock()

    def read_size(self) -> int:
        return max(ETHERNET_SEGMENT_BYTES, int(self.rate * SLICE_S)) if self.rate else 1 << 18

    def carry(self, size: int) -> None:
        """A thread that wakes up late catches up, so that a busy machine does not lower the rate."""
        with self.lock:
            self.bytes += size
            if not self.rate:
                return
            earliest = time.monotonic() - min(CATCH_UP_S, 2 * WINDOW_BYTES / self.rate)
            due = self.free_at = max(self.free_at, earliest) + size / self.rate
        time.sleep(max(0, due - time.monotonic()))


class Link:
    """New connections go to `targets` in turn, and `turn` is the index of the next one.

    `answered` counts the connections on which a client has got an answer. An attempt at a frozen node is no connection."""

    def __init__(self, targets: list[Address], uplink: int = 0, downlink: int = 0, delay_s: float = 0, scheme: str = "tcp") -> None:
        self.targets, self.turn, self.delay_s = targets, 0, delay_s
        self.up, self.down = Line(uplink), Line(downlink)
        self.answered: list[socket.socket] = []
        self.listener = self.new_socket(self.up)
        self.listener.bind(("127.0.0.1", 0))
        self.listener.listen(socket.SOMAXCONN)
        self.url = "{}://{}:{}".format(scheme, *self.listener.getsockname())
        threading.Thread(target=self.accept, daemon=True).start()

    @staticmethod
    def new_socket(incoming: Line) -> socket.socket:
        """With loopback's large segments and windows, the kernel would take megabytes from a sender at once, unlike on a slow line."""
        end = socket.socket()
        end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if incoming.rate:
            end.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, ETHERNET_SEGMENT_BYTES)
            end.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, WINDOW_BYTES // 2)  # the kernel doubles it
        return end

    def accept(self) -> None:
        while True:
            client, server = self.listener.accept()[0], self.new_socket(self.down)
            targets, turn = self.targets, self.turn
            self.turn += 1
            if server.connect_ex(targets[turn % len(targets)]) == 0:
                threading.Thread(target=self.serve, args=(client, server), daemon=True).start()
            else:
                client.close()
                server.close()

    def serve(self, client: socket.socket, server: socket.socket) -> None:
        with client, server:
            answers = threading.Thread(target=self.forward, args=(server, client, self.down), daemon=True)
            answers.start()
            self.forward(client, server, self.up)
            answers.join()

    def forward(self, source: socket.socket, sink: socket.socket, line: Line) -> None:
        delayed = DelayLine(sink, self.delay_s) if self.delay_s else None
        is_first_answer = line is self.down
        with contextlib.suppress(OSError):
            while data := source.recv(line.read_size()):
                line.carry(len(data))
                (delayed or sink).sendall(data)
                if is_first_answer:
                    self.answered.append(sink)
                    is_first_answer = False

        if delayed:
            delayed.drain()
        for end in source, sink:
            with contextlib.suppress(OSError):
                end.shutdown(socket.SHUT_RDWR)
