"""Subscribers that outlive new fields and bad events, subjects, one-way calls, the details of descriptions, and private apps.

Usage: run.py scenarios_py_messaging BUILD_DIR [TEST...]"""

import asyncio
import dataclasses
import datetime
import enum
import functools
import json
import os
import pathlib
import signal
import subprocess
import sys
import textwrap
import threading
from collections.abc import Callable, Iterator
from typing import Any, Literal, NamedTuple, Optional, Union
from unittest import mock

from broker import WAIT_S, Broker, Process, contains, equal, main, wait_until
from package import hillock, program, python_with, raises, refused


def both(test: Callable[[str], None]) -> Callable[[pathlib.Path], None]:
    @functools.wraps(test)
    def run(scratch: pathlib.Path) -> None:
        for url in Broker(scratch / "data").url, "mock://":
            try:
                test(url)
            finally:
                hillock.close()
    return run


def subscribed(kind: Any, url: str, **options: Any) -> Any:
    events = hillock.subscribe(kind, url=url, **options)
    events.timeout = WAIT_S
    return events


def warnings_of(log: Any) -> list[str]:
    return [call.args[0] % call.args[1:] for call in log.warning.call_args_list]


# ---- events

class Place(NamedTuple):
    room: str


@dataclasses.dataclass
class Fan:
    speed: int


@dataclasses.dataclass
class Valve:
    open: bool = False


@dataclasses.dataclass
class Reading:
    degrees: float
    place: Optional[Place] = None
    device: Union[Valve, Fan, None] = None

    def __post_init__(self) -> None:
        assert self.degrees > -273, "too cold"


NEWER = """
    import dataclasses, typing, hillock
    class Place(typing.NamedTuple):
        room: str
        floor: int = 2
    @dataclasses.dataclass
    class Fan:
        speed: int
        mode: str = "eco"
    class Photo:
        def shrink(self): return 1
        @classmethod
        def expand(cls, key): return cls()
    @dataclasses.dataclass
    class Reading:
        degrees: float
        place: Place
        device: Fan
        photo: Photo = dataclasses.field(default_factory=Photo)
    hillock.publish(Reading(1.5, Place("hall"), Fan(3)))"""


def a_subscriber_leaves_out_the_fields_of_a_newer_publisher(scratch: pathlib.Path) -> None:
    url = Broker(scratch / "data").url
    with subscribed(Reading, url) as readings, hillock.blocking.Client(url) as raw:
        equal(program(url, NEWER).end(), 0, "the publisher's end")
        equal(next(readings), Reading(1.5, Place("hall"), Fan(3)), "from Python")
        for sent, want in (({"degrees": 2, "place": ["hall", 2], "humidity": 1}, Reading(2, Place("hall"))),
                           ({"degrees": 3, "device": {"speed": 1}, "humidity": 1}, Reading(3, device=Fan(1))),
                           ({"degrees": 4, "device": {"open": True, "leak": 0}}, Reading(4, device=Valve(True)))):
            raw.publish("Reading", json.dumps(sent))
            equal(next(readings), want, "from another language")
        for sent in {"degrees": 5, "device": {"speed": 1, "mode": "eco"}}, {"celsius": 6}:  # it could be either device; a field is missing
            raw.publish("Reading", json.dumps(sent))
            with raises("INVALID_INPUT"):
                next(readings)

    app = hillock.App("app", url)

    @app.register
    def store(reading: Reading) -> None:
        pass
    with app, raises("INVALID_INPUT", "humidity"):  # a function must not lose a part of its arguments
        hillock.find("app", "store", url=url).call({"degrees": 1, "humidity": 1})
    hillock.close()


@both
def a_loop_goes_on_after_an_event_that_cannot_be_read(url: str) -> None:
    async def first_of(events: Any) -> Any:
        async for event in events:
            return event

    failures: list[Any] = []
    looped, awaited, stepped = (subscribed(Reading, url) for _ in range(3))
    handled = subscribed(Reading, url, on_error=lambda error, event: failures.append((type(error), event.payload)))
    with hillock.blocking.Client(url) as raw, mock.patch("hillock._subscription.log") as log:
        for payload in *[b"{"] * 300, b'{"degrees": -300}', b'{"degrees": 1}':  # more than the credit of a subscription
            raw.publish("Reading", payload)
        equal([next(iter(looped)), asyncio.run(first_of(awaited)), next(handled)], [Reading(1)] * 3, "the first readable event")

    equal(len(warnings_of(log)), 2 * 301, "warnings")
    contains(warnings_of(log)[-1], "skipped an event of type Reading: AssertionError: too cold")
    equal(failures[-2:], [(hillock.InvalidInput, b"{"), (AssertionError, b'{"degrees": -300}')], "what on_error gets")
    with raises("INVALID_INPUT"):
        next(stepped)

    looped.timeout = 0.01
    with raises("TIMEOUT"):
        list(looped)
    looped.close()
    equal(list(looped), [], "the rest after the end")


@both
def an_async_on_error_is_awaited_or_refused(url: str) -> None:
    async def note(error: Exception, event: Any) -> None:
        failures.append(event.payload)

    failures: list[bytes] = []
    awaited, looped = (subscribed(Reading, url, on_error=note) for _ in range(2))
    with hillock.blocking.Client(url) as raw:
        for payload in b"{", b'{"degrees": 1}':
            raw.publish("Reading", payload)
    equal((asyncio.run(awaited.__anext__()), failures), (Reading(1), [b"{"]), "the event, and what on_error has got")

    with refused(TypeError, "on_error is async"):
        next(looped)


def a_loop_skips_a_lost_blob_and_ends_with_its_permission(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    with mock.patch.dict(os.environ, HILLOCK_TOKEN=broker.ask("principal", "add", "root", "--admin", "--with-token")["secret"]):
        token = broker.ask("principal", "add", "ann", "--with-token")["secret"]
        with hillock.blocking.Client(broker.url) as raw, hillock.blocking.Client(broker.url, token=token) as ann:
            events = ann.subscribe("Photo")
            events.timeout = WAIT_S
            blob = raw.put_blob(b"x" * 1000)
            raw.publish("Photo", blob)
            raw.publish("Photo", b"small")
            broker.run("blob", "rm", blob.digest, "--yes")
            equal(next(iter(events)).payload, b"small", "the event after the lost one")
            broker.run("principal", "rm", "ann", "--yes")
            with raises("PERMISSION"):
                list(events)


def classes_of_other_libraries_leave_out_new_fields(scratch: pathlib.Path) -> None:
    subprocess.run([python_with("attr", "pydantic"), "-c", textwrap.dedent("""
        import dataclasses, attr, pydantic, hillock
        def versions(**added):
            fields = {"n": 0, **added}
            yield attr.make_class("Tick", {name: attr.ib(default=value) for name, value in fields.items()}, slots=True)
            yield pydantic.create_model("Tick", **{name: (int, value) for name, value in fields.items()})
            yield dataclasses.make_dataclass("Tick", [(name, int, value) for name, value in fields.items()], frozen=True,
                                             namespace={"__post_init__": lambda self: None})
        for old, new in zip(versions(), versions(added=5)):
            for sender, receiver in (new, old), (old, new):
                with hillock.subscribe(receiver, name="another", url="mock://") as ticks:
                    hillock.publish(sender(n=7), url="mock://")
                    assert next(ticks) == receiver(n=7), receiver""")], check=True, timeout=WAIT_S)


# ---- calls

@both
def a_call_carries_its_subject(url: str) -> None:
    app = hillock.App("app", url)

    @app.register
    def agent(ctx: hillock.Context, n: int) -> str:
        return agent.options(subject="INNER").call(n - 1) if n else ctx.type  # it has one slot, which it must lend

    @app.register
    def parts(ctx: hillock.Context) -> Iterator[str]:
        yield ctx.type
    with app, hillock.blocking.Client(url) as raw:
        [worker] = agent.workers()
        equal([agent.call(0), agent.call(1), agent.options(subject="GET").at(worker).call(0), *parts.options(subject="LIST").stream()],
              ["app.agent", "INNER", "GET", "LIST"], "what the handlers see")
        equal(raw.call(worker, "hello", subject="hillock.Ping"), b"hello", "a ping")
        with refused(TypeError, "only a call"):
            agent.options(subject="GET").submit(0)


def a_child_process_gets_the_subject(scratch: pathlib.Path) -> None:
    url = Broker(scratch / "data").url
    (scratch / "served.py").write_text(textwrap.dedent("""
        import hillock
        app = hillock.App("app")
        @app.register
        def agent(ctx: hillock.Context, n: int = 1) -> str:
            return ctx.type"""))
    Process([sys.executable, "-m", "hillock", "worker", "served:app", "--processes", 1], cwd=scratch,
            env={**os.environ, "HILLOCK_URL": url})
    agent = hillock.find("app", "agent", url=url)
    equal(agent.options(subject="GET", wait=True, timeout=WAIT_S).call(), "GET", "what the handler sees")
    equal(agent.workers()[0].params["arg_defaults"], '{"n": 1}', "the defaults")
    hillock.close()


@both
def notifications_arrive_in_order_without_a_wait(url: str) -> None:
    app, seen, gate = hillock.App("app", url), [], threading.Event()

    @app.register
    def note(ctx: hillock.Context, n: int) -> None:
        assert gate.wait(WAIT_S)
        seen.append((ctx.type, 1 / n and n))
    with app, mock.patch("hillock._notifications.log") as log:
        [worker] = note.workers()
        there = note.options(subject="TICK", timeout=WAIT_S).at(worker)
        for n in range(1, 257):
            there.notify(n)
        with raises("TIMEOUT", "256 earlier"):
            note.options(timeout=0.01).at(worker).notify(1)
        with refused(hillock.InvalidInput, "argument n"):
            there.notify("text")
        equal(seen, [], "what has run")

        gate.set()
        asyncio.run(there.anotify(257))
        there.notify(0)
        wait_until(lambda: warnings_of(log), "a warning")
        contains(warnings_of(log)[0], "division by zero")
        equal(seen, [("TICK", n) for n in range(1, 258)], "what has run")
    with mock.patch("hillock._notifications.log") as log:
        there.notify(1)
        hillock.close()
        contains(warnings_of(log)[0], 'a notification of "app.note" has failed')


def notifications_outlast_the_end_of_their_program(scratch: pathlib.Path) -> None:
    url = Broker(scratch / "data").url
    app, seen = hillock.App("app", url), []

    @app.register(concurrency=1)
    async def note(n: int) -> None:
        await asyncio.sleep(0.02)
        seen.append(n)
    with app:
        sender = program(url, """
            import hillock
            note = hillock.find("app", "note")
            for n in range(10):
                note.at(note.workers()[0]).notify(n)""")
        equal((sender.end(), sender.text, seen), (0, "", list(range(10))), "its end, its warnings, and what has run")
    hillock.close()


def a_notification_is_not_repeated_after_the_loss_of_the_broker(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    app, seen = hillock.App("app", broker.url), []

    @app.register
    async def note(n: int) -> None:
        seen.append(n)
        await asyncio.sleep(n)
    with app, mock.patch("hillock._notifications.log") as log:
        note.notify(3600)
        wait_until(lambda: seen, "its start")
        broker.end(signal.SIGKILL)
        wait_until(lambda: warnings_of(log), "a warning")
        Broker(scratch / "data", port=broker.port)
        note.options(wait=True).call(0)
        equal(seen, [3600, 0], "what has run")
    hillock.close()


def a_ping_names_each_worker(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    with hillock.blocking.Client(broker.url) as one, hillock.blocking.Client(broker.url) as two:
        for client in one, two:
            client.serve("math.Add", lambda _: b"")
        want = sorted(f"{row['address']} responded" for row in broker.ask("directory", "ls"))
        equal((len(want), sorted(broker.run("call", "math.Add", "--all", "--type", "hillock.Ping").splitlines())), (2, want), "the lines")
        equal(broker.run("call", "math.Add"), "", "another empty answer")


# ---- descriptions

class Shade(enum.Enum):
    DARK = "dark"
    LIGHT = "light"


class Level(enum.IntEnum):
    LOW = 1


@dataclasses.dataclass
class Brush:
    level: Level = Level.LOW


FORMAT = "png"
SECRET = "".join(reversed("drowssap"))
Country = enum.Enum("Country", {f"C{n}": n for n in range(500)})  # type: ignore[misc]


class Database(enum.Enum):
    MAIN = SECRET


def paint(ctx: hillock.Context, brushes: list[Brush], shade: Optional[Shade] = Shade.DARK, size: tuple[int, int] = (1, 2),
          format: str = FORMAT, mode: Literal["a", "b"] = "a", day: datetime.date = datetime.date(2020, 1, 2), note: Optional[str] = None,
          key: str = SECRET, login: Any = {"keys": [SECRET]}, lock: Any = threading.Lock(), limit: float = float("inf"),
          roles: Any = {SECRET: 1}, database: Database = Database.MAIN) -> None:
    pass


def ship(to: Country, fast: bool = False) -> None:
    pass


def a_description_has_defaults_and_enum_members(scratch: pathlib.Path) -> None:
    def check() -> None:
        shown = broker.ask("type", "show", "art.paint")
        equal(shown["arg_defaults"], {"shade": "dark", "size": [1, 2], "format": "png", "mode": "a", "day": "2020-01-02", "note": None},
              "the defaults that are neither secret nor without a JSON form")
        equal(shown["enum_members"], {"Level": {"LOW": 1}, "Shade": {"DARK": "dark", "LIGHT": "light"}}, "the enums")
        equal(len(broker.ask("type", "show", "art.ship")["enum_members"]["Country"]), 500, "more than a registration holds")
        contains(broker.run("type", "show", "art.ship"), '{"fast": false}')
        equal(hillock.find(signature=shown["signature"], url=broker.url).service, "art.paint", "a search for what is shown")

    broker = Broker(scratch / "data")
    app = hillock.App("art", broker.url)
    app.register(ship)
    app.register(ship, name="crowded", params={"notes": "x" * 3900})
    served = app.register(paint)
    with app:
        check()
        equal(json.loads(served.workers()[0].params["arg_defaults"])["shade"], "dark", "the registration")
    check()
    hillock.close()


def an_app_in_the_namespace_of_its_user_is_private(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    with mock.patch.dict(os.environ, HILLOCK_TOKEN=broker.ask("principal", "add", "root", "--admin", "--with-token")["secret"]):
        ann, bob = (broker.ask("principal", "add", name, "--namespaces", name, "--with-token")["secret"] for name in ("ann", "bob"))
        app = hillock.App("vision", broker.url, token=ann)
        app.register(ship, name="label")
        app.register(ship, name="other")

        def find(function: str, **client: Any) -> Any:
            return hillock.find("vision", function, url=broker.url, **client)
        with app, mock.patch("hillock._notifications.log") as log:
            equal((find("label", token=ann).call(1), find("label", token=bob).workers()), (None, []), "for its user, and for another")
            with raises("NOT_DELIVERED"):
                find("label", token=bob).call(1)
            with raises("PERMISSION"):
                find("label", token=bob, namespace="ann").call(1)
            find("label", token=bob).at(find("label", token=ann).workers()[0]).notify(1)
            contains(wait_until(lambda: warnings_of(log), "a warning")[0], "no worker is at this address")

            broker.run("acl", "add", "allow", "bob", "use", "vision.label", "--namespace", "ann")
            as_guest = {"token": bob, "namespace": "ann", "name": "after the rule"}
            equal(find("label", **as_guest).call(1), None, "the shared function")
            with raises("PERMISSION"):
                find("other", **as_guest).call(1)
            with raises("PERMISSION"):
                find("other", **as_guest).options(subject="vision.label").call(1)
        hillock.close()


main([a_subscriber_leaves_out_the_fields_of_a_newer_publisher, a_loop_goes_on_after_an_event_that_cannot_be_read,
      an_async_on_error_is_awaited_or_refused,
      classes_of_other_libraries_leave_out_new_fields,
      a_loop_skips_a_lost_blob_and_ends_with_its_permission, a_call_carries_its_subject, a_child_process_gets_the_subject,
      notifications_arrive_in_order_without_a_wait, notifications_outlast_the_end_of_their_program,
      a_notification_is_not_repeated_after_the_loss_of_the_broker,
      a_ping_names_each_worker, a_description_has_defaults_and_enum_members, an_app_in_the_namespace_of_its_user_is_private])
