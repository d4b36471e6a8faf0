"""The function level of the Python package. What needs no second process runs against a broker and against mock://.

Usage: run.py scenarios_functions BUILD_DIR [TEST...]"""

import asyncio
import dataclasses
import datetime
import decimal
import enum
import functools
import importlib
import os
import pathlib
import signal
import subprocess
import sys
import threading
import time
from collections.abc import AsyncIterator, Callable, Collection, Iterator
from typing import Any, Generic, Literal, NamedTuple, Optional, TypedDict, TypeVar, Union
from unittest import mock

from broker import WAIT_S, Broker, Skip, contains, equal, main, wait_until
from package import hillock, program, raises
from proxy import Proxy

find, Context = hillock.find, hillock.Context
Colour = enum.Enum("Colour", {"RED": "red", "BLUE": "blue"})
Pair = NamedTuple("Pair", [("a", int), ("b", bytes)])
Row = TypedDict("Row", {"n": int})
T = TypeVar("T")


@dataclasses.dataclass
class Box(Generic[T]):
    items: list[T]


@dataclasses.dataclass
class Shape:
    colour: Colour
    parts: list["Shape"]
    note: Optional[bytes] = None


def both(test: Callable[[Any], None]) -> Callable[[pathlib.Path], None]:
    @functools.wraps(test)
    def run(scratch: pathlib.Path) -> None:
        for os.environ["HILLOCK_URL"] in (Broker(scratch / "data", cancel_grace="1m", heartbeat="10s").url, "mock://"):
            try:
                test(hillock.App("app", params={"gpu": "A100"}, grace=1))
            finally:
                hillock.close()
    return run


def echo(app: Any, name: str, hint: Any, **options: Any) -> Any:
    def same(x: hint) -> hint:
        return x
    return app.register(same, name=name, **options)


@both
def arguments_are_what_their_hints_say(app: Any) -> None:
    cases = [(int, 2**70, True, "x: want int, got True"), (float, 1.5, "1", "want float"), (str, "\u00e9\0", 1, "want str"),
             (bool, False, 0, "want bool"), (bytes, bytes(range(256)) * 1100, "x", "want bytes"), (Colour, Colour.RED, "green", "'green'"),
             (list[int], [1], [1, "a"], "x[1]: want int"), (dict[int, Colour], {1: Colour.BLUE}, {"a": "red"}, "a key: want int"),
             (Optional[int], None, "a", "want int"), (Union[float, int], 3, None, "want float | int"), (set[str], {"a"}, "a", "want set"),
             (tuple[int, str], (1, "a"), [1], "want tuple[int, str]"), (Literal["a"], "a", "b", "want Literal['a']"),
             (datetime.date, datetime.date.max, "today", "want date"), (decimal.Decimal, decimal.Decimal("0.10"), "x", "want Decimal"),
             (Box[Colour], Box([Colour.RED]), {"items": [1]}, "x.items[0]: want Colour"), (set, {1}, [[1]], "want set"),
             (Literal[Colour.RED], Colour.RED, "blue", "want Literal"), (Collection[int], [1], ["a"], "x[0]: want int"),
             (datetime.timedelta, datetime.timedelta(3, 2, 1), object(), "argument 1: the class object"),
             (Pair, Pair(1, b""), [1, 2], "x.b: want bytes"), (Row, {"n": 1}, {}, "'n' is missing"),
             (dict, {"$bytes": 1, "$$structure": [b"x"], "$ref": 2}, [], "want dict"),
             (Shape, Shape(Colour.RED, [Shape(Colour.BLUE, [], b"x")]), {"colour": "red", "parts": [{}]}, "x.parts[0]: want Shape")]
    functions = [echo(app, f"f{number}", case[0]) for number, case in enumerate(cases)]
    with app:
        for function, (_, good, bad, words) in zip(functions, cases):
            equal(repr([function.call(good), function.submit(x=good).result(WAIT_S)]) == repr([good, good]), True, function.service)
            with raises("INVALID_INPUT", words):
                function.call(bad)
        with raises("INVALID_INPUT", "app.f0, argument x: want int, got 'one'"):
            find("app", "f0").submit("one").result(WAIT_S)
        with raises("INVALID_INPUT", "app.f0(x: int) -> int: missing a required argument"):
            find("app", "f0").call(y=1)


@both
def functions_are_found_by_name_and_by_signature(app: Any) -> None:
    @app.register(concurrency=4)
    def add(ctx: Context, x: int, y: int = 1) -> int:
        """Adds "two"
        numbers."""
        return x + y

    @app.register
    async def twice(text: str) -> AsyncIterator[str]:
        yield text
        yield str(threading.current_thread() is threading.main_thread())

    async def run() -> None:
        async with app, hillock.Client() as c:
            equal([await find("app").add(40, y=2), await find("app", "add").acall(x=41), await (await add.asubmit(41))], [42] * 3, "sums")
            equal([item async for item in await twice.astream("a")], ["a", "True"], "a stream, made in this loop")
            equal([item async for item in await (await twice.asubmit("a")).ayields(WAIT_S)], ["a", "True"], "yields")
            equal((await hillock.afind(signature="(x: int, y: int = ...) -> int")).service, "app.add", "by what the directory shows")
            equal(await asyncio.gather(*[await add.asubmit(x) for x in range(3)]), [1, 2, 3], "tasks, gathered")
            params = (await c.directory("app.add"))[0].params
            equal((params["signature"], params["doc"]), ("(x: int, y: int = ...) -> int", 'Adds "two" numbers.'), "what others see")
    asyncio.run(run())
    with app:
        equal(find(signature="(int, int) -> int").options(require={"gpu": "A100"}).map(range(2000)), list(range(1, 2001)), "many")
        with raises("NOT_DELIVERED"):
            add.options(require='gpu == "T4"').call(1)
        with raises("NOT_FOUND"):
            find(signature="() -> int")
        with raises("INVALID_INPUT", "use stream instead of call"):
            twice.call("a")
    equal(add(None, 1), 2, "here, as before")


@both
def a_failure_is_tried_again_and_yields_come_once(app: Any) -> None:
    @app.register
    def count(ctx: Context) -> Iterator[int]:
        for number in range(4):
            if number == ctx.attempt:
                raise OSError("not yet")
            yield number

    @app.register(max_attempts=2)
    def fail(how: str) -> None:
        raise {"exit": SystemExit(3), "stop": StopIteration(), "own": hillock.Permanent("never")}[how]
    with app:
        equal(list(count.submit().yields(WAIT_S)), [0, 1, 2, 3], "yields")
        for how, name, words in (("exit", "INTERNAL", "SystemExit"), ("stop", "INTERNAL", "Stop"), ("own", "PERMANENT", "never")):
            with raises(name, words):
                fail.submit(how).result(WAIT_S)
        with raises("INTERNAL", "KeyError: 'x'"):
            fail.call("x")


@both
def work_tells_its_progress_and_is_cancelled(app: Any) -> None:
    ended = []

    @app.register
    def thread(ctx: Context) -> None:
        while True:
            ctx.log("busy")
            ctx.progress(0.25)
            time.sleep(0.01)

    @app.register
    async def coroutine(ctx: Context) -> None:
        try:
            while not ctx.cancelled:
                ctx.log("busy")
                ctx.progress(0.25)
                await asyncio.sleep(0.01)
        finally:
            ended.append(ctx.task)
    with app:
        for function in (thread, thread, coroutine):
            updates = (task := function.submit()).updates(WAIT_S)
            equal(next(one.number for one in updates if one.kind == "progress"), 0.25, "its progress")
            equal(next(one.data for one in updates if one.kind == "log"), b"busy", "its line")
            task.cancel()
            with raises("CANCELLED"):
                task.result(WAIT_S)
        with raises("TIMEOUT"):
            coroutine.options(timeout=1).call()
        wait_until(lambda: ended == [task.id, 0], "both have ended")


@both
def structures_are_shrunk_and_pickle_needs_both_sides(app: Any) -> None:
    class Image:
        pass
    shelf, expanded = [Image()], []
    hillock.structure(Image, shrink=shelf.index, expand=lambda place: expanded.append(place) or shelf[place])
    images, number = echo(app, "images", list[Image]), echo(app, "number", int)
    echo(app, "pickled", complex, codec=hillock.PICKLE)
    with app:
        with raises("INVALID_INPUT", "want int, got the structure 'Image'"):
            number.call(shelf[0])
        equal(expanded, [], "what was not wanted")
        equal([images.call(shelf), find("app", "images").call(shelf)], [shelf, shelf], "the same objects")
        equal(find("app", "pickled", codec=hillock.PICKLE).call(1j), 1j, "pickle")
        for function in (find("app", "number", codec=hillock.PICKLE), find("app", "pickled")):
            with raises("INVALID_INPUT", "the receiver uses the codec"):
                function.call(1)


@both
def events_go_by_class_and_within_a_process_as_they_are(_: Any) -> None:
    shape = Shape(Colour.RED, [])
    with hillock.subscribe(Shape) as here, hillock.subscribe(Shape, name="another") as there, hillock.blocking.Client() as raw:
        hillock.publish(shape, retain=True)
        equal((next(here) is shape, next(there)), (True, shape), "both")
        raw.publish("Shape", "[1]")
        with raises("INVALID_INPUT", "want Shape"):
            next(here)
        equal(next(hillock.subscribe(Shape, retained=True)), shape, "the last value")


@both
def an_event_is_encoded_only_for_others(_: Any) -> None:
    with hillock.subscribe(Box) as here:
        for box in (Box([threading.Lock()]), Box([object()])):
            hillock.publish(box)
            equal(next(here) is box, True, "what has no form in JSON")
        with hillock.subscribe(Box, name="another") as there:
            there.timeout = WAIT_S
            asyncio.run(hillock.apublish(Box([1])))
            equal([next(here), next(there)], [Box([1])] * 2, "the first one after another has come")


@both
def a_reader_that_gives_up_waiting_loses_nothing(_: Any) -> None:
    async def run() -> None:
        with await hillock.asubscribe(Box) as events:
            events.timeout, reader = WAIT_S, asyncio.ensure_future(events.__anext__())
            await asyncio.sleep(0)
            for number in (1, 2):
                hillock.publish(Box([number]))
            reader.cancel()
            await asyncio.wait([reader])
            equal(await events.__anext__(), Box([1]), "what was on its way to the reader")
    asyncio.run(run())


@both
def results_in_order_take_few_questions(app: Any) -> None:
    def divide(a: int, b: int) -> float:
        return a / b
    function, numbers = app.register(functools.partial(divide, 1), name="f", prefetch=64, max_attempts=1), range(-100, 100)
    with app:
        tasks, never = [function.submit(number) for number in numbers], find("app", "absent").submit()
        function.submit(1).result(WAIT_S)
        with mock.patch.object(hillock._net._frames, "frame", wraps=hillock._net._frames.frame) as frames:
            equal([task.result(WAIT_S) for task, n in zip(tasks, numbers) if n], [1 / n for n in numbers if n], "results")
        equal(0 < (asked := sum(call.args[0] == "Await" for call in frames.call_args_list)) < 100, True, f"{asked} questions")
        equal(tasks[1].result(WAIT_S), -1 / 99, "once more")
        with raises("INTERNAL", "ZeroDivision"):
            tasks[100].result(WAIT_S)
        with raises("TIMEOUT"):
            never.result(0.01)


def a_submit_that_has_returned_is_there_once_after_cuts_and_kill_9(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    function = find("app", "f", url=Proxy(broker.port, cut_after=3000).url)
    with hillock.blocking.Client(broker.url) as c:
        c.request("queue create", "app.f", settings={"inline_max": 100})
    tasks = [function.submit("x" * size).id for size in range(90)]
    broker.end(signal.SIGKILL)
    with raises("TIMEOUT", "a confirm"):
        function.options(timeout=0.05).submit()
    hillock.close()
    with hillock.blocking.Client(Broker(scratch / "data").url) as c:
        equal([row["task"] for row in c.request("task list")["tasks"]], tasks, "what is there")


def pydantic_and_flatbuffers_are_used_where_they_are(scratch: pathlib.Path) -> None:
    try:
        pydantic, _ = map(importlib.import_module, ("pydantic", "flatbuffers"))
    except ImportError as error:
        raise Skip(str(error)) from None
    (scratch / "s.fbs").write_text("table Note { text:string; }")
    subprocess.run(["flatc", "--python", "--gen-object-api", "-o", scratch, "s.fbs"], cwd=scratch, check=True)
    sys.path.append(str(scratch))
    app, note = hillock.App("app", "mock://"), importlib.import_module("Note").NoteT()
    note.text, user = "hello", pydantic.create_model("User", age=(int, ...))
    flat, model = echo(app, "flat", type(note), codec=hillock.FLATBUFFERS), echo(app, "model", user)
    fields = {"raw": (bytes, b"\xff"), "secret": (pydantic.SecretStr, "pw"), "most": (float, float("inf")),
              "day": (datetime.date, datetime.date.max), "url": (pydantic.AnyUrl, "http://example.org/")}
    two = pydantic.VERSION >= "2"
    odd = pydantic.create_model("Odd", __config__={"strict": True} if two else None, **{name: (fields[name][0], ...) for name in fields})
    value, odds = odd(**{name: fields[name][1] for name in fields}), echo(app, "odds", list[odd])
    positive = echo(app, "positive", pydantic.PositiveInt)
    with app:
        equal((odds.call([value]), positive.call(1)), ([value], 1), "what the JSON of pydantic does not keep")
        with raises("INVALID_INPUT", "greater than 0"):
            positive.call(-1)
        equal((flat.call(note).text in ("hello", b"hello"), model.call(user(age=3))), (True, user(age=3)), "both")
        with raises("INVALID_INPUT", "age"):
            model.call({"age": "old"})


def a_worker_is_killed_stopped_and_called_by_others(scratch: pathlib.Path) -> None:
    source = """
        import os, time, hillock
        app = hillock.App("app")
        @app.register
        def work(ctx: hillock.Context, until: str = "/") -> int:
            while not os.path.exists(until):
                time.sleep(0.01)
            return ctx.attempt
        app.run()"""
    broker = Broker(scratch / "data", heartbeat="10s")
    task = find("app", "work", url=broker.url).submit(str(scratch / "go"))
    for attempt, number in ((1, signal.SIGKILL), (2, signal.SIGTERM)):
        worker = program(broker.url, source)
        worker.wait_for("app serves work")
        wait_until(lambda: (row := broker.ask("task", "show", task.id))["state"] == "started" and row["failed"] == attempt - 1, "it runs")
        worker.process.send_signal(number)
    wait_until(lambda: not broker.ask("directory", "ls"), "calls go to it no more", 20)
    (scratch / "go").touch()
    equal((task.result(WAIT_S), worker.end()), (2, 0), "the attempt that was let end, and its process")
    program(broker.url, source).wait_for("app serves work")
    contains(broker.run("submit", "app.work", "-p", '{"until": "/"}', "--wait"), "1")
    contains(broker.run("type", "show", "app.work"), "(until: str = ...) -> int")
    forks = program(broker.url, """
        import os, hillock
        work = hillock.find("app", "work")
        work.call()
        assert not os.fork() or os.wait()[1] == 0
        print(work.call())""")
    equal((forks.end(), forks.output()), (0, "0\n0\n"), "a child and its parent")
    hillock.close()


def a_function_that_hangs_holds_up_no_stop(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", heartbeat="10s")
    worker = program(broker.url, """
        import time, hillock
        app = hillock.App("app", grace=0.1)
        app.register(lambda: time.sleep(1000), name="hang", concurrency=2)
        app.run()""")
    tasks = [find("app", "hang", url=broker.url).options(never_again=once).submit().id for once in (False, True)]

    def states() -> list[str]:
        return [broker.ask("task", "show", task)["state"] for task in tasks]
    wait_until(lambda: states() == ["started"] * 2, "both run")
    worker.process.terminate()
    equal(worker.process.wait(WAIT_S), 0, "its end")
    wait_until(lambda: states() == ["ready", "dead"], "one goes back, and one must not")
    equal(broker.ask("task", "show", tasks[0])["failed"], 0, "failed attempts")
    hillock.close()


main([arguments_are_what_their_hints_say, functions_are_found_by_name_and_by_signature, a_failure_is_tried_again_and_yields_come_once,
      work_tells_its_progress_and_is_cancelled, structures_are_shrunk_and_pickle_needs_both_sides,
      events_go_by_class_and_within_a_process_as_they_are, pydantic_and_flatbuffers_are_used_where_they_are,
      a_worker_is_killed_stopped_and_called_by_others, a_function_that_hangs_holds_up_no_stop, an_event_is_encoded_only_for_others,
      a_reader_that_gives_up_waiting_loses_nothing, results_in_order_take_few_questions,
      a_submit_that_has_returned_is_there_once_after_cuts_and_kill_9])
