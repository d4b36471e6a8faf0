"""Provisions, stored descriptions of functions, namespaces of events, events without a broker, calls to one address and rekuest's
structures, in the Python package.

Usage: run.py scenarios_py_heritage BUILD_DIR [TEST...]"""

import asyncio
import contextlib
import dataclasses
import datetime
import functools
import json
import os
import pathlib
import signal
import socket
import subprocess
import sys
import textwrap
import threading
import unittest
from collections.abc import AsyncIterator, Callable, Iterator
from typing import Any
from unittest import mock

from broker import WAIT_S, Broker, Process, contains, equal, main, wait_until
from package import hillock, program, python_with, raises


def both(test: Callable[[Any], None]) -> Callable[[pathlib.Path], None]:
    @functools.wraps(test)
    def run(scratch: pathlib.Path) -> None:
        for url in (Broker(scratch / "data").url, "mock://"):
            with connected_to(url):
                test(hillock.App("app", grace=WAIT_S))
    return run


@contextlib.contextmanager
def connected_to(url: str) -> Iterator[None]:
    os.environ["HILLOCK_URL"] = url
    try:
        yield
    finally:
        hillock.close()


def expect(seen: list[str], *want: str) -> None:
    wait_until(lambda: len(seen) >= len(want), f"{want}, not only {seen}")
    equal(seen, list(want), "the order")
    seen.clear()


def provided(function: Any, linger: float = 3600) -> list[str]:
    seen: list[str] = []
    function.on_provide(lambda: seen.append("load"))

    @function.on_unprovide(linger=linger)
    async def free() -> None:
        seen.append("free")
    return seen


@both
def the_first_reservation_loads_and_the_last_frees(app: Any) -> None:
    def plain() -> list[str]:
        return list(seen)

    async def awaited() -> list[str]:
        return plain()

    def items() -> Iterator[list[str]]:
        yield plain()

    async def async_items() -> AsyncIterator[list[str]]:
        yield plain()
    functions = {f: provided(f) for f in map(app.register, (plain, awaited, items, async_items))}
    with app:
        for function, seen in functions.items():
            with function.reserve() as first, hillock.find("app", function.__name__, name="other").reserve() as second:
                expect(seen, "load")
                first.close()
                equal(next(second.stream()) if "items" in function.__name__ else second.call(), [], "nothing between")
            expect(seen, "free")
            with raises("NOT_DELIVERED"):
                first.call()


@both
def calls_wait_for_the_load_and_the_release_waits_for_calls(app: Any) -> None:
    loaded, finish = threading.Event(), threading.Event()

    @app.register(concurrency=2)
    def f() -> bool:
        seen.append("call")
        finish.wait(WAIT_S)
        seen.append("end")
        return loaded.is_set()
    seen = provided(f)
    f.on_provide(lambda: seen.append("loading") or loaded.wait(WAIT_S))

    async def run() -> None:
        async with await f.areserve() as reserved:
            call = asyncio.ensure_future(reserved.acall())  # before there is a worker
            await app.__aenter__()
            await asyncio.to_thread(expect, seen, "loading")
            loaded.set()
            await asyncio.to_thread(expect, seen, "call")
        await asyncio.to_thread(wait_until, lambda: not f._provision._reserved, "the release")
        finish.set()
        equal(await call, True, "loaded before the call")
        await asyncio.to_thread(expect, seen, "end", "free")
        await app.__aexit__()
    asyncio.run(run())


@both
def a_failed_load_is_reported_and_tried_again(app: Any) -> None:
    f, broken = app.register(lambda: 1, name="f", max_attempts=1), [True]
    seen = provided(f)
    f.on_provide(lambda: 1 / (not broken))
    with app, f.reserve() as reserved:
        for ask in (reserved.call, lambda: f.submit().result(WAIT_S)):
            with raises("INTERNAL", "on_provide failed: ZeroDivisionError"):
                ask()
        broken.clear()
        equal((reserved.call(), seen), (1, []), "a failed load is not freed")
    expect(seen, "free")


@both
def work_without_a_reservation_loads_on_demand(app: Any) -> None:
    kept, brief = (app.register(lambda: 1, name=name) for name in ("kept", "brief"))
    seen_kept, seen_brief = provided(kept), provided(brief, linger=0.01)
    with app:
        equal((kept.call(), kept.submit().result(WAIT_S), brief.submit().result(WAIT_S)), (1, 1, 1), "results")
        expect(seen_brief, "load", "free")
        expect(seen_kept, "load")
    equal(seen_kept, ["free"], "freed by the time that the worker has stopped")


def a_dead_client_and_a_broker_restart_release_the_function(scratch: pathlib.Path) -> None:
    broker, app = Broker(scratch / "data"), hillock.App("app")
    f = app.register(lambda: 1, name="f")
    seen = provided(f)
    with connected_to(broker.url), app:
        client = program(broker.url, "import hillock, time\nwith hillock.find('app', 'f').reserve(): time.sleep(600)")
        expect(seen, "load")
        client.end(signal.SIGKILL)
        expect(seen, "free")
        with f.reserve() as reserved:
            expect(seen, "load")
            broker.end(signal.SIGKILL)
            expect(seen, "free")
            Broker(scratch / "data", port=broker.port)
            expect(seen, "load")
            equal(reserved.call(), 1, "the reservation is back")


def each_child_process_loads_and_frees(scratch: pathlib.Path) -> None:
    (scratch / "served.py").write_text(textwrap.dedent("""
        import os, hillock
        app = hillock.App("app")
        f = app.register(os.getpid, name="f")
        f.on_provide(lambda: os.write(2, b"load %d\\n" % os.getpid()))
        f.on_unprovide(lambda: os.write(2, b"free %d\\n" % os.getpid()))"""))
    with connected_to(Broker(scratch / "data").url):
        worker = Process([sys.executable, "-m", "hillock", "worker", "served:app", "--processes", 2], cwd=scratch)
        with hillock.find("app", "f").reserve() as reserved:
            children = worker.wait_for(r"(?s)load (\d+)\n.*load (\d+)\n").groups()
            equal((str(reserved.call()) in children, "free" in worker.text), (True, False), "loaded in the children")
        for child in children:
            worker.wait_for(f"free {child}\n")


def under_gevent_the_callbacks_run_in_the_main_thread(_: pathlib.Path) -> None:
    subprocess.run([python_with("gevent"), "-c", textwrap.dedent("""
        from gevent import monkey
        monkey.patch_all()
        import hillock
        thread, app, seen = monkey.get_original("_thread", "get_ident"), hillock.App("app", "mock://"), []
        f = app.register(lambda: len(seen), name="f")
        f.on_provide(f.on_unprovide(lambda: seen.append(thread())))
        with app, f.reserve() as reserved:
            assert reserved.call() == 1
        assert seen == [thread()] * 2, seen""")], check=True, timeout=WAIT_S)


def deploy(function: Callable[..., Any], **client: Any) -> None:
    app = hillock.App("text", **client)
    app.register(function, name="count")
    with app:
        pass


def count_words(words: list[str]) -> int:
    """Counts words."""
    return len(words)


def count_letters(text: str, spaces: bool) -> float:
    return len(text)


@both
def a_signature_is_found_without_a_worker(_: Any) -> None:
    deploy(count_words)
    equal(hillock.find(signature="(list[str]) -> int").service, "text.count", "stored")
    deploy(count_letters)
    equal(hillock.find("text", signature="(str, bool) -> float").service, "text.count", "changed")
    with raises("NOT_FOUND"):
        hillock.find(signature="(list[str]) -> int")
    (live := hillock.App("zoo")).register(count_letters)
    with live:
        equal(hillock.find(signature="(str, bool) -> float").service, "zoo.count_letters", "a live worker goes first")


def a_description_survives_a_restart_and_leaves_the_type_free(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    with connected_to(broker.url):
        deploy(count_words)
    broker.end(signal.SIGKILL)
    broker = Broker(scratch / "data")
    equal(broker.ask("type", "show", "text.count"),
          {"name": "text.count", "signature": "(words: list[str]) -> int", "doc": "Counts words.", "codec": "json"}, "type show")
    broker.run("submit", "text.count", "-p", "not JSON")
    (scratch / "schema").write_text('{"type": "object", "required": ["words"]}')
    broker.run("type", "register", "text.count", "--schema", scratch / "schema", "--policy", "verify")


def a_worker_that_may_not_store_its_description_starts(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    with mock.patch.dict(os.environ, HILLOCK_TOKEN=broker.ask("principal", "add", "root", "--admin", "--with-token")["secret"]):
        token = broker.ask("principal", "add", "worker", "--with-token")["secret"]
        broker.run("acl", "add", "allow", "worker", "serve", "text.*")
        with connected_to(broker.url):
            deploy(count_words, token=token)
        equal(broker.ask("type", "ls"), [], "types")


def created(namespace: Any = None, **attributes: str) -> Any:
    kind = dataclasses.make_dataclass("Created", [("id", int)], namespace=attributes)
    return namespace.event(kind) if namespace else kind


def ids(events: Any, count: int) -> list[int]:
    events.timeout = WAIT_S
    return [next(events).id for _ in range(count)]


@both
def namespaces_keep_classes_apart_and_still_meet_bare_names(_: Any) -> None:
    shop = hillock.Namespace("shop")
    ours, theirs, strict, bare = created(shop), created(hillock.Namespace("crm")), created(hillock.Namespace("hr", strict=True)), created()
    for client in ({}, {"name": "another process"}):
        streams = [hillock.subscribe(source, **client) for source in (ours, theirs, strict, bare, shop)]
        for number, kind in enumerate((ours, theirs, strict, bare, ours, theirs, strict)):
            hillock.publish(kind(number))
        for stream, want in zip(streams, ([0, 3, 4], [1, 3, 5], [2, 6], [0, 1, 3, 4, 5], [0, 4])):
            equal(ids(stream, len(want)), want, "events")
            stream.close()
    with hillock.blocking.Client() as raw, hillock.subscribe(shop) as everything, hillock.subscribe(ours) as one:
        everything.timeout = WAIT_S
        hillock.publish(created(__hillock_type__="shop.Created")(7), name="a released publisher")
        raw.publish("shop.Unknown", "{}")
        equal((next(everything), next(everything).type, ids(one, 1)), (ours(7), "shop.Unknown", [7]), "by their types")
        for _ in range(260):  # more than the credit of a subscription, which skipped copies must not use up
            raw.publish("Created", '{"id": 0}', headers={"hillock-namespace": "crm"})
        raw.publish("Created", '{"id": 8}')
        equal(ids(one, 1), [8], "after the skipped copies")


@contextlib.contextmanager
def no_broker() -> Iterator[socket.socket]:
    with socket.socket() as held:  # it refuses connections, and keeps the port from others
        held.bind(("127.0.0.1", 0))
        with connected_to(f"tcp://127.0.0.1:{held.getsockname()[1]}"):
            yield held


def events_flow_in_a_process_before_a_broker_and_to_others_after(scratch: pathlib.Path) -> None:
    kind = created()
    with no_broker() as held, hillock.subscribe(kind) as here, hillock.subscribe(kind, name="another process") as there:
        hillock.publish(first := kind(1))
        asyncio.run(hillock.apublish(kind(2)))
        hillock.publish(kind(3), local=True)
        equal((next(here) is first, ids(here, 2)), (True, [2, 3]), "at once")
        with raises("TIMEOUT"):
            hillock.publish(kind(0), timeout=0.05, name="lonely")  # a client without subscribers: it is meant for others
        port = held.getsockname()[1]
        held.close()
        Broker(scratch / "data", port=port)
        hillock.publish(kind(4))
        equal(ids(there, 3), [1, 2, 4], "kept for others, in order")
        hillock.publish(kind(5), name="another process")
        equal(ids(here, 2), [4, 5], "from others")


def a_subscription_does_not_wait_for_the_next_dial_and_a_close_sends_the_rest(scratch: pathlib.Path) -> None:
    kind, broker = created(), Broker(scratch / "data")
    with connected_to(broker.url), mock.patch("random.uniform", return_value=3600), hillock.subscribe(kind) as here:
        broker.end(signal.SIGKILL)
        wait_until(lambda: not hillock._shared.Shared("", {}).client()._link.connection, "the cut")
        hillock.publish(kind(1))
        Broker(scratch / "data", port=broker.port)
        with hillock.subscribe(created(__hillock_type__="Other")), hillock.blocking.Client() as raw, raw.subscribe("Created") as there:
            equal(raw.publish("Other", '{"id": 2}'), 1, "the subscription is in force when subscribe returns")
            equal(ids(here, 1), [1], "here")
            hillock.close()
            there.timeout = WAIT_S
            equal(json.loads(next(there).payload), {"id": 1}, "sent before the close")


def events_that_no_broker_got_are_logged(_: pathlib.Path) -> None:
    with no_broker():
        process = program(os.environ["HILLOCK_URL"], """
            import dataclasses, hillock, hillock._functions._kept_events
            hillock._functions._kept_events.MOST_EVENTS, Tick = 2, dataclasses.make_dataclass("Tick", ["n"])
            with hillock.subscribe(Tick) as ticks:
                for n in (1, 2, 3, object()):
                    hillock.publish(Tick(n))
                    assert next(ticks).n is n""")
        equal(process.process.wait(WAIT_S), 0, "the exit code")
        for words in ("were dropped", "4 events published without a broker reached only this process"):
            process.wait_for(words)


class Counting:
    """A codec."""
    name, single, uses = "counting", True, 0

    def encode(self, value: Any) -> bytes:
        self.uses += 1
        return json.dumps(vars(value)).encode()

    def decode(self, data: bytes, hint: Any) -> Any:
        return hint(**json.loads(data))


def an_event_without_a_broker_is_encoded_only_when_another_process_wants_it(scratch: pathlib.Path) -> None:
    kind, unwanted, codec, other = created(), created(__hillock_type__="Unwanted"), Counting(), {"name": "another process"}
    with no_broker() as held, hillock.subscribe(kind, codec=codec), hillock.subscribe(unwanted, codec=codec), \
            hillock.subscribe(kind, codec=codec, **other) as there, mock.patch("hillock._functions._kept_events.log") as log:
        hillock.publish(unwanted(0), codec=codec)
        hillock.publish(kind(threading.Lock()), codec=codec)
        hillock.publish(reused := kind([1]), codec=codec)
        reused.id.append(2)
        asyncio.run(hillock.apublish(reused, codec=codec))
        equal(codec.uses, 0, "uses of the codec")
        port = held.getsockname()[1]
        held.close()
        Broker(scratch / "data", port=port)
        there._read, there.timeout = lambda event: json.loads(event.payload), WAIT_S
        equal(([next(there)["id"] for _ in range(2)], codec.uses), ([[1], [1, 2]], 3), "the events as they were published")
        contains(str(log.warning.call_args_list), "cannot be encoded")


def a_waiting_event_that_pickle_cannot_restore_is_kept(_: pathlib.Path) -> None:
    @dataclasses.dataclass(frozen=True)
    class Slotted:
        __slots__ = ("id",)
        id: int

    class Pair(str):
        def __new__(cls, left: str, right: str) -> "Pair":
            return super().__new__(cls, left + right)

    class Tag(str):
        def __new__(cls, text: str) -> "Tag":
            return super().__new__(cls, "#" + text)
    kind = created()
    with no_broker(), hillock.subscribe(kind), hillock.subscribe(Slotted):
        for event in Slotted(1), kind(Pair("a", "b")), kind(Tag("c")):
            hillock.publish(event)
        outbox = hillock._functions._kept_events.outboxes[hillock._shared.Shared("", {}).client()]
        equal([json.loads(kept.encode().payload)["id"] for kept in outbox.messages], [1, "ab", "#c"], "what other processes get")


def copying_an_event_runs_no_python_code_for_each_number(_: pathlib.Path) -> None:
    event, calls = created()([n / 7 for n in range(10_000)]), []
    sys.setprofile(lambda *what: calls.append(what[1]))
    try:
        copy = hillock._functions._frozen.freeze(event)[1]
    finally:
        sys.setprofile(None)
    equal((len(calls) < 1000, copy == event, copy.id is event.id), (True, True, False), f"{len(calls)} calls, and the copy")


def waiting_events_shrink_nothing_and_count_with_their_size(_: pathlib.Path) -> None:
    kind, picture = created(), structure_class("Picture", "@demo/picture")
    with no_broker(), hillock.subscribe(kind), mock.patch.object(picture, "ashrink", autospec=True) as ashrink:
        for large in (bytes(6 << 20), picture(bytes(6 << 20))) * 2:
            hillock.publish(kind(large))
        outbox = hillock._functions._kept_events.outboxes[hillock._shared.Shared("", {}).client()]
        equal((len(outbox.messages), outbox.dropped, ashrink.call_count), (2, 2, 0), "kept, dropped and shrunk")


@both
def a_timeout_does_not_turn_a_local_event_into_a_copy(_: Any) -> None:
    kind = created()
    with hillock.subscribe(kind) as plain, hillock.subscribe(kind, timeout=WAIT_S) as patient:
        for options in ({}, {"timeout": WAIT_S + 1}, {"timeout": datetime.timedelta(minutes=1), "local": True}):
            hillock.publish(first := kind(1), **options)
            asyncio.run(hillock.apublish(second := kind(2), **options))
            equal([next(events) is sent for events in (plain, patient) for sent in (first, second)], [True] * 4, f"with {options}")


@dataclasses.dataclass
class Point:
    x: int


@both
def a_call_to_one_address_takes_and_returns_objects(_: Any) -> None:
    def worker(step: int) -> tuple[Any, Any, Any]:
        app = hillock.App("app", params={"step": step}, client_name=f"worker {step}")

        def move(point: Point) -> Point:
            return Point(point.x + step)

        def walk(point: Point) -> Iterator[Point]:
            yield move(point)
        return app, app.register(move), app.register(walk)
    (one, move, walk), (two, _, _) = worker(1), worker(2)
    with one:
        with two:
            found = {holder.params["step"]: holder for holder in move.workers()}
            equal([move.at(found[step]).call(Point(0)) for step in (2, 2, 1, 2)], [Point(2), Point(2), Point(1), Point(2)], "answers")
            equal(asyncio.run(hillock.find("app", "move", returns=Point).at(found[2]).acall(Point(5))), Point(7), "without the code")
            [walker] = asyncio.run(walk.options(require={"step": 2}).aworkers())
            equal(list(walk.at(walker).stream(Point(1))), [Point(3)], "a stream")
        wait_until(lambda: len(move.workers()) == 1, "the end of a worker")
        with raises("NOT_DELIVERED"):
            move.at(found[2]).call(Point(0))
        equal(move.call(Point(0)), Point(1), "the function itself has no address")
    for wrong, error, words in (walker, ValueError, "belongs to app.walk"), ("a/1/1", TypeError, "an item of workers()"):
        with unittest.TestCase().assertRaises(error) as caught:
            move.at(wrong)
        contains(str(caught.exception), words)


def structure_class(name: str, identifier: str = "") -> Any:
    """A structure as rekuest defines them."""
    async def ashrink(self: Any) -> str:
        return f"key {self.id}"

    async def aexpand(cls: Any, value: str) -> Any:
        return cls(f"loaded {value}")
    methods = {"ashrink": ashrink, "aexpand": classmethod(aexpand)}
    named = {"get_identifier": classmethod(lambda _: identifier)} if identifier else {}
    return dataclasses.make_dataclass(name, ["id"], namespace=methods | named)


@both
def structures_of_rekuest_travel_under_their_identifier(app: Any) -> None:
    ours, theirs = structure_class("Image", "@lab/image"), structure_class("Photo", "@lab/image")
    namesake, nameless = structure_class("Image", "@shop/image"), structure_class("Table")

    @app.register
    def show(images: list[ours], table: nameless) -> ours:  # type: ignore[valid-type]
        return ours(f"{images} {table}")
    with app:
        remote, want = hillock.find("app", "show", returns=theirs), "loaded key [Image(id='loaded key 1')] Table(id='loaded key 2')"
        equal(remote.call([theirs(1)], nameless(2)), theirs(want), "a call")
        equal(asyncio.run(remote.acall([theirs(1)], nameless(2))), theirs(want), "an awaited call")
        equal(show.submit([ours(1)], nameless(2)).result(WAIT_S), ours(want), "a task")
        with raises("INVALID_INPUT", "@shop/image"):
            remote.call([namesake(1)], nameless(2))


main([the_first_reservation_loads_and_the_last_frees, calls_wait_for_the_load_and_the_release_waits_for_calls,
      a_failed_load_is_reported_and_tried_again, work_without_a_reservation_loads_on_demand,
      a_dead_client_and_a_broker_restart_release_the_function, under_gevent_the_callbacks_run_in_the_main_thread,
      each_child_process_loads_and_frees, a_signature_is_found_without_a_worker,
      a_description_survives_a_restart_and_leaves_the_type_free, a_worker_that_may_not_store_its_description_starts,
      namespaces_keep_classes_apart_and_still_meet_bare_names, events_flow_in_a_process_before_a_broker_and_to_others_after,
      a_subscription_does_not_wait_for_the_next_dial_and_a_close_sends_the_rest, events_that_no_broker_got_are_logged,
      an_event_without_a_broker_is_encoded_only_when_another_process_wants_it, waiting_events_shrink_nothing_and_count_with_their_size,
      a_waiting_event_that_pickle_cannot_restore_is_kept, copying_an_event_runs_no_python_code_for_each_number,
      a_timeout_does_not_turn_a_local_event_into_a_copy, a_call_to_one_address_takes_and_returns_objects,
      structures_of_rekuest_travel_under_their_identifier])
