"""The markers of the permission property test, and a connection that searches everything it receives for them.

There are three kinds. A secret is content, such as a payload or an error text, and must never arrive. A hidden name or the digest of a
hidden blob may arrive only as an echo, which means that the same step has sent it."""

import base64
import re
import socket
from typing import Any

from rules import Client

SECRET, NAME = "zqsecret", "zqhidden"
FOUND = re.compile(rf"{SECRET}[-\w.]*|{NAME}\d*q?".encode())


def encodings(stem: bytes) -> list[bytes]:
    """Hexadecimal in both cases, and the part of base64 that depends on the stem alone at each of the three alignments."""
    return [stem.hex().encode(), stem.hex().upper().encode(),
            *(base64.b64encode(bytes(shift) + stem)[(0, 2, 3)[shift]:(shift + len(stem)) * 8 // 6] for shift in range(3))]


ENCODED = {form: stem for stem in (SECRET, NAME) for form in encodings(stem.encode())}


class Markers:
    def __init__(self) -> None:
        self.names: list[str] = []
        self.digests: dict[bytes, str] = {}

    def name(self, label: str) -> str:
        self.names.append(label)
        return f"{NAME}{len(self.names) - 1}q"

    def hide_digest(self, digest: bytes, label: str) -> None:
        self.digests[digest] = self.digests[digest.hex().encode()] = f"the digest of {label}"

    def describe(self, marker: str) -> str:
        number = re.fullmatch(rf"{NAME}(\d+)q", marker)
        return f"the name of {self.names[int(number[1])]}" if number else marker

    def within(self, data: bytes) -> set[str]:
        found = {self.describe(marker.decode()) for marker in FOUND.findall(data)}
        found |= {f"{stem}, encoded as {form.decode()}" for form, stem in ENCODED.items() if form in data}
        return found | {label for digest, label in self.digests.items() if digest in data}


class Tape:
    """The bytes that a principal has sent and received during one step, or on one stream."""

    def __init__(self) -> None:
        self.sent, self.received = bytearray(), bytearray()

    def leaks(self, markers: Markers) -> list[str]:
        found = markers.within(self.received)
        return sorted(found - markers.within(self.sent)) if found else []

    def clear(self) -> None:
        self.sent.clear()
        self.received.clear()


class TapedSocket:
    """Records below the decoder, so a field that the test does not know is searched too."""

    def __init__(self, inner: socket.socket, tape: Tape) -> None:
        self.inner, self.tape = inner, tape

    def sendall(self, data: bytes) -> None:
        self.tape.sent += data
        self.inner.sendall(data)

    def recv(self, size: int) -> bytes:
        data = self.inner.recv(size)
        self.tape.received += data
        return data

    def __getattr__(self, name: str) -> Any:
        return getattr(self.inner, name)


def connect(port: int, tape: Tape | None = None, **hello: Any) -> Client:
    """The client's `welcome` is the WELCOME or the ERROR."""
    client = Client(port, hello=False, session=hello.pop("session", None))
    client.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    if tape:
        client.socket = TapedSocket(client.socket, tape)
    client.send("HELLO", versions=[1], features=15, session=client.session, **hello)
    client.welcome = client.expect("WELCOME", "ERROR")
    return client
