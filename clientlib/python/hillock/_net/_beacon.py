"""find://: asks the local networks for a broker. The datagram and the reasons for the rules are in docs/adr/0018."""

from __future__ import annotations

import array
import asyncio
import contextlib
import os
import re
import socket
import struct
import sys
from typing import NamedTuple

from ..errors import InvalidInput, Network, error_of
from ._jitter import unseeded

GROUP = ("224.0.0.1", 4333)
DATAGRAM = struct.Struct("<4sHH8sQ256s")
NAME = r"[A-Za-z0-9._-]{1,253}"
URL = re.compile(rf"find://({NAME}|)/?")
SAY_NAME = "give the name in the broker's certificate with find://NAME or HILLOCK_TLS_SERVER_NAME"


class Answer(NamedTuple):
    name: str
    host: str
    tcp: int
    tls: int
    broker: int


def read(data: bytes, host: str, echo: bytes) -> Answer | None:
    if len(data) < DATAGRAM.size:
        return None
    kind, tcp, tls, echoed, broker, padded = DATAGRAM.unpack_from(data)
    name = padded.partition(b"\0")[0].decode("latin-1")
    return Answer(name, host, tcp, tls, broker) if (kind, echoed) == (b"HLK!", echo) and (tcp or tls) and re.fullmatch(NAME, name) else None


async def own_addresses(sock: socket.socket) -> list[bytes]:
    if sys.platform == "linux":
        import fcntl
        siocgifconf, row = 0x8912, struct.calcsize("16sLLHBBB0L")
        rows = array.array("B", bytes(1024 * row))
        size, _ = struct.unpack("iP", fcntl.ioctl(sock, siocgifconf, struct.pack("iP", len(rows), rows.buffer_info()[0])))
        return [rows[at + 20:at + 24].tobytes() for at in range(0, size, row)]
    hosts = {"127.0.0.1", "0.0.0.0"}  # the latter: where the default route leads
    with contextlib.suppress(OSError, asyncio.TimeoutError):
        hosts.update((await asyncio.wait_for(asyncio.to_thread(socket.gethostbyname_ex, socket.gethostname()), 0.2))[2])
    return [socket.inet_aton(host) for host in hosts]


async def ask(name: str) -> list[Answer]:
    echo = os.urandom(8)
    heard: list[Answer] = []
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
        sock.setblocking(False)
        addresses = await own_addresses(sock)
        for rounds in range(1, 8):
            for address in addresses:
                with contextlib.suppress(OSError):  # that network is down
                    sock.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_IF, address)
                    sock.sendto(DATAGRAM.pack(b"HLK?", 0, 0, echo, 0, name.encode()), GROUP)
            await asyncio.sleep(0.1)
            with contextlib.suppress(OSError):  # that was all
                for _ in range(4096):
                    data, (host, _) = sock.recvfrom(2048)
                    if (answer := read(data, host, echo)) and name.lower() in ("", answer.name.lower()):
                        heard.append(answer)
            if heard and rounds >= 3:
                break
    return heard


class Finder:
    """Of one URL. `verify` is the name that a certificate must have: the user's, never an answer's."""

    def __init__(self, name: str) -> None:
        self.given = self.found = name
        self.verify = os.environ.get("HILLOCK_TLS_SERVER_NAME") or name

    async def address(self, guarded: bool, again: bool) -> tuple[str, str, int]:
        """`guarded`: there is a token or a TLS context. `again`: there was a session, and a broker of another name does not get it."""
        settings = ("TOKEN_FILE", "TLS_CA", "TLS_CERT", "TLS_CRL", "TLS_SERVER_NAME", "TLS_OCSP_REQUIRED")
        guarded = guarded or any(os.environ.get(f"HILLOCK_{setting}") for setting in settings)
        if guarded and not self.verify:
            raise InvalidInput(f"find:// cannot send credentials to a broker that it cannot verify; {SAY_NAME}")
        name = self.found if again else self.given
        heard = await ask(name)
        if not heard:
            raise Network(f"no broker{name and ' named '}{name} answers on the local network; it needs announce_open, or announce and a "
                          f"listen address in this network, and firewalls must allow UDP port {GROUP[1]}")
        first, *others = {answer.broker: f"{answer.name} at {answer.host}" for answer in heard}.values()
        if others:
            raise InvalidInput(f"several brokers answer, such as {first} and {others[0]}; "
                               "use find://NAME with a name that only one of them announces")
        ways = [("tcp", answer.host, answer.tcp) for answer in heard if answer.tcp and not guarded]
        ways = ways or [("tls", answer.host, answer.tls) for answer in heard if answer.tls and self.verify]
        if not ways:
            lack = "no TLS, which find:// requires if you have credentials or TLS settings" if guarded else f"only TLS; {SAY_NAME}"
            raise error_of("Security", f"{first} offers {lack}")
        self.found = heard[0].name
        return unseeded.choice(ways)
