"""What the tests of conformance.py share: a broker for each, and a client with short words for what they all say."""

import functools
import os
import pathlib
import signal
from typing import Any, Callable

from broker import Broker, wait_until
from wire import CODE_NAMES, SCHEMA, STATE_NAMES, Closed, Connection, crc32c, decode, encode

PAGE = (pathlib.Path(__file__).resolve().parents[2] / "docs/protocol.md").read_text()
TESTS: list[Callable[[pathlib.Path], None]] = []
TESTED: set[str] = set()
Table = dict[str, Any]


def same(got: Any, want: Any) -> None:
    assert got == want, f"got {got!r}, want {want!r}"


def code(table: Table) -> str:
    return CODE_NAMES[table["code"]]


def pick(table: Table, fields: str) -> tuple[Any, ...]:
    return tuple(code(table) if field == "code" else table[field] for field in fields.split())


def spec(table: str, **values: Any) -> bytes:
    return encode(SCHEMA, table, values)


def specs(reply: Table, table: str) -> list[Table]:
    same(code(reply), "OK")
    return [decode(SCHEMA, table, item["bytes"]) for item in reply["specs"] or []]


class Client(Connection):
    def __init__(self, port: int, features: int = 15, **hello: Any) -> None:
        super().__init__(port, features=features, **hello)
        self.producer, self.seq, self.number = int.from_bytes(os.urandom(7), "little") + 1, 1, 0

    def sync(self) -> None:
        """The broker has read what was sent, and what that caused at once is here."""
        for _ in range(2):
            self.ask("QueueShow", name="-")

    def none(self, *kinds: str) -> None:
        self.sync()
        same(self.receive(kinds, 0.02), None)

    def no_task(self) -> None:
        self.none("DELIVER", "TASK")

    def error(self) -> tuple[Any, ...]:
        return pick(self.expect("ERROR"), "code fatal")

    def ends(self) -> None:
        try:
            self.receive(())
        except Closed:
            return
        raise AssertionError("the connection stays")

    def do(self, verb: str, name: str = "", **values: Any) -> Table:
        reply = self.ask(verb, name=name, **values)
        assert code(reply) == "OK", reply["text"]
        return reply

    def offer(self, type: str = "t", count: int = 1, payload: bytes = b"x", **head: Any) -> Table:
        """The first run of the answer, or the ERROR."""
        self.submit(self.producer, self.seq, [payload] * count, type=type, **head)
        self.seq += count
        answer = self.expect("CONFIRMS", "ERROR")
        return answer["runs"][0] if answer.kind == "CONFIRMS" else answer

    def put(self, type: str = "t", count: int = 1, **head: Any) -> int:
        run = self.offer(type, count, **head)
        same(code(run), "OK")
        return run["first_task"]

    def entries(self, *entries: Table, **more: Any) -> Table:
        self.send("SERVE", correlation=9, entries=[{"id": n + 1, "service": "t", **entry} for n, entry in enumerate(entries)], **more)
        return self.expect("REPLY", "ERROR")

    def work(self, service: str = "t", credit: int = 100, **entry: Any) -> "Client":
        same(code(self.entries({"service": service, "credit": credit, **entry})), "OK")
        return self

    def ref(self) -> Table:
        return self.task()["ref"]

    def signal(self) -> int:
        return self.expect("SIGNALS")["items"][0]["signal"]

    def show(self, task: int) -> Table:
        return self.do("TaskShow", tasks=[task])["tasks"][0]

    def state(self, task: int) -> str:
        return STATE_NAMES[self.show(task)["state"]]

    def outcome(self, task: int) -> tuple[str, str, bytes]:
        self.send("AWAIT", tasks=[task])
        item, data = self.results(1)[task]
        return STATE_NAMES[item["state"]], code(item), data

    def subscribe(self, pattern: str, subscription: int = 1, **values: Any) -> Table:
        self.send("SUBSCRIBE", subscription=subscription, pattern=pattern, **{"unlimited": "credit" not in values, **values})
        return self.expect("SUBSCRIBED", "ERROR")

    def emit(self, type: str, payload: bytes = b"x", **values: Any) -> None:
        self.number += 1
        self.send("PUBLISH", payload, head=spec("EventHead", type=type), sizes=[len(payload)], crc=crc32c(payload), confirm=True,
                  **{"number": self.number, "id_hi": self.producer, "id_lo": self.number, **values})

    def publish(self, type: str, payload: bytes = b"x", **values: Any) -> Table:
        self.emit(type, payload, **values)
        answer = self.expect("PUBLISHED", "ERROR")
        return answer["items"][0] if answer.kind == "PUBLISHED" else answer

    def event(self) -> bytes:
        while not (events := self.expect("EVENTS"))["sizes"]:
            pass
        return events.payload[:sum(events["sizes"])]

    def ring(self, **values: Any) -> int:
        self.number += 1
        self.call(self.number, **values)
        return self.number

    def answered(self) -> Table:
        return self.answers()[0][0]

    def asked(self) -> int:
        return self.invoked()[0][0][0]["call"]


class World:
    def __init__(self, scratch: pathlib.Path, settings: Table) -> None:
        self.data, self.settings = scratch / "data", {"heartbeat": "30s", "session_grace": "30s", "segment_size": "16MiB", **settings}
        self.broker = Broker(self.data, **self.settings)
        self.clients: list[Client] = []

    def client(self, **hello: Any) -> Client:
        self.clients.append(Client(self.broker.port, **hello))
        return self.clients[-1]

    def greet(self, **hello: Any) -> tuple[Client, Table]:
        client = self.client(hello=False, session=hello.get("session"))
        client.send("HELLO", **{"versions": [1], "features": 15, "session": client.session, **hello})
        client.welcome = client.expect("WELCOME", "ERROR")
        return client, client.welcome

    def resume(self, old: Client) -> Client:
        old.close()
        wait_until(lambda: "epoch" in self.greet(session=old.session, resume=True)[1], "the session again")
        return self.clients[-1]

    def restart(self, by: int = signal.SIGKILL) -> None:
        self.broker.end(by)
        self.broker = Broker(self.data, **self.settings)


def rule(numbers: str, **settings: Any) -> Callable[[Callable[[World, Client], None]], None]:
    """The test gets a broker with these settings, and a client of it."""
    def register(test: Callable[[World, Client], None]) -> None:
        @functools.wraps(test)
        def run(scratch: pathlib.Path) -> None:
            world = World(scratch, settings)
            test(world, world.client())
            for client in world.clients:
                client.close()
        TESTS.append(run)
        TESTED.update(numbers.split())
    return register
