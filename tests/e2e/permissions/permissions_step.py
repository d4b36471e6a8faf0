"""What a row of the permission property test works with: the principal that acts, and the objects of one step."""

import contextlib
import dataclasses
import http.client
import json
import select
import socket
import time
from functools import cached_property
from typing import Any, Callable

from broker import WAIT_S
from gateway import Answer
from permissions_marker import Tape, connect
from permissions_world import VNET, Family, World, leave
from rules import Client, Table, code


class Actor:
    """A principal with one session, one HTTP connection, and the streams that it has left open."""

    def __init__(self, world: World, name: str, token: Table) -> None:
        self.world, self.name, self.token, self.ends_ms = world, name, token["secret"], token["expires_ms"]
        self.tape = Tape()
        self.streams: list[tuple[socket.socket, Tape]] = []
        self.web = http.client.HTTPConnection("127.0.0.1", world.gateway.port, timeout=WAIT_S)
        self.client = self.connect()
        self.shown: set[Any] = set()  # rows of lists that have passed their `show` under the present rules
        self.redriven: set[str] = set()  # the queues in which it has started a redrive, and which it could see then

    def connect(self, **hello: Any) -> Client:
        return connect(self.world.broker.port, self.tape, **{"token": self.token, "vnet": VNET, "client": "open.actor", **hello})

    def headers(self, path: str, token: str = "") -> dict[str, str]:
        token = token or self.token
        if path.startswith(("/_worker/", "/_public/")):
            return {"X-Worker-Token": token, "X-RXON-Version": "1.0b14"}
        return {"X-Client-Token": token} if path.startswith("/api/") else {"Authorization": f"Bearer {token}"}

    def target(self, path: str) -> str:
        """A guest has to name the vnet. RXON has no way to."""
        return path if not path.startswith("/v1/") or "vnet=" in path else f"{path}{'&' if '?' in path else '?'}vnet={VNET}"

    def http(self, method: str, path: str, body: Any = None, headers: dict[str, str] | None = None,
             meanwhile: Callable[[], Any] | None = None) -> Answer:
        head = self.headers(path) if headers is None else headers
        if isinstance(body, dict):
            body, head = json.dumps(body).encode(), head | {"Content-Type": "application/json"}
        self.tape.sent += path.encode() + b" " + (body or b"")

        # An actor can rest for so long that the gateway closes its idle connection.
        if self.web.sock and select.select([self.web.sock], [], [], 0)[0]:
            self.web.close()
        self.web.request(method, self.target(path), body, head)
        if meanwhile:
            meanwhile()
        response = self.web.getresponse()
        answer = Answer(response.status, response.headers, response.read())
        self.tape.received += response.headers.as_bytes() + answer.body
        return answer

    def stream(self, path: str, websocket: bool = False, until: bytes = b"", message: Table | None = None, **headers: str) -> int:
        """The status of a GET whose answer goes on. `listen` reads the rest."""
        link, tape = socket.create_connection(("127.0.0.1", self.world.gateway.port), WAIT_S), Tape()
        head = {"Host": f"127.0.0.1:{self.world.gateway.port}", **self.headers(path), **headers}
        if websocket:
            head |= {"Connection": "Upgrade", "Upgrade": "websocket", "Sec-WebSocket-Version": "13", "Sec-WebSocket-Key": "A" * 22 + "=="}
        tape.sent += "".join([f"GET {self.target(path)} HTTP/1.1\r\n", *(f"{k}: {v}\r\n" for k, v in head.items()), "\r\n"]).encode()
        link.sendall(tape.sent)
        self.streams.append((link, tape))
        end = time.monotonic() + WAIT_S

        def read_until(text: bytes) -> None:
            while text not in tape.received and (more := link.recv(65536)):
                tape.received += more
                assert time.monotonic() < end, f"{text!r} never came on {path}"
        read_until(b"\r\n\r\n")
        status = int(tape.received.split()[1])
        if status == 101 and message:
            data = json.dumps(message).encode()
            assert len(data) < 126
            tape.sent += data
            link.sendall(bytes([0x81, 0x80 + len(data), 0, 0, 0, 0]) + data)
        if status < 300:
            read_until(until)
        return status

    def listen(self) -> list[str]:
        """The markers that have arrived on streams. The oldest streams are closed."""
        leaks = []
        for link, tape in self.streams:
            link.setblocking(False)
            with contextlib.suppress(BlockingIOError, ConnectionError):
                while more := link.recv(65536):
                    tape.received += more
            leaks += [f"{leak} on the stream {bytes(tape.sent.split()[1])!r}" for leak in tape.leaks(self.world.markers)]
        while len(self.streams) > 24:
            self.streams.pop(0)[0].close()
        return leaks

    def close(self) -> None:
        for link in self.client, self.web, *(link for link, _ in self.streams):
            link.close()


class Step:
    """`a` is the family that the row aims at, and `b` the family of its other arguments. `own` is always allowed."""

    def __init__(self, actor: Actor, own: Family, a: Family, b: Family, may: bool) -> None:
        self.actor, self.world, self.c, self.own, self.b = actor, actor.world, actor.client, own, b
        self.target, self.aimed = a, False
        self.allowed = a is own and b is own
        self.must_work = self.allowed and may  # only then does a row wait for a delivery
        self.about = ""  # what the step's audit line must name
        self.said = ""  # the last answer, for the report of a failure
        self.sessions: list[Client] = []

    @property
    def a(self) -> Family:
        self.aimed = True
        return self.target

    @cached_property
    def id(self) -> int:
        """For a subscription, a watch, a binding or a read."""
        return next(self.world.numbers)

    def session(self, **hello: Any) -> Client:
        """Another session of the principal, which ends with the step."""
        self.sessions.append(self.actor.connect(**hello))
        return self.sessions[-1]

    def close(self) -> None:
        for session in self.sessions:
            leave(session)
        self.own.close()

    def outcome(self, answer: Table) -> str:
        self.said = answer.get("text") or ""
        return code(answer)

    def status(self, answer: Answer) -> str:
        self.said = answer.body[:300].decode(errors="replace")
        return status_name(answer.status)

    def derived(self, token: str, expires_ms: int) -> None:
        """Checks a token that the principal has got for its own, and goes on with it in later steps."""
        assert 0 < expires_ms <= (self.actor.ends_ms or expires_ms), f"a token until {expires_ms} from one until {self.actor.ends_ms}"
        self.actor.token = token

    def download(self, blob: bytes, client: Client | None = None, **get: Any) -> str:
        client = client or self.c
        client.send("BLOB_GET", read=self.id, digest=blob[:32], **{"credit": 1 << 20, **get})
        return self.downloaded(client)

    def downloaded(self, client: Client) -> str:
        while code(data := client.expect("BLOB_DATA", "ERROR")) == "OK" and not data["end"]:
            pass
        return self.outcome(data)

    def leased(self) -> tuple[Client, Table]:
        """A session of the principal that holds an allowed task. A guest's holds none."""
        worker, task = self.session(), self.own.ready
        served = code(worker.entries({"service": self.own.queue, "by_queue": True, "credit": 1})) == "OK"
        ref = worker.ref() if served else {"task": task, "attempt": 1, "epoch": worker.welcome["epoch"]}
        return worker, ref


def status_name(status: int) -> str:
    return "OK" if status < 300 else "PERMISSION" if status in (401, 403) else f"HTTP {status}"


@dataclasses.dataclass(frozen=True)
class Row:
    """One way to use a verb, a frame or a route. `run` returns "OK" or the reason of the refusal."""

    run: Callable[[Step], str]
    changes: bool = False  # success needs a line in the audit log
    admin: bool = False  # the principal must be refused, and an administrator must not
    works: bool = True  # it must succeed on allowed objects


def rows(*variants: Callable[[Step], str], **flags: bool) -> list[Row]:
    return [Row(run, **flags) for run in variants]
