"""Values of the Python package: what was sent is what arrives. round_trip.py has the generated part.

Usage: run.py scenarios_py_values BUILD_DIR [TEST...]"""

import asyncio
import collections
import dataclasses
import datetime
import decimal
import functools
import inspect
import json
import os
import pathlib
import subprocess
import sys
import textwrap
import threading
import zoneinfo
from collections.abc import AsyncIterator, Callable, Iterator
from typing import Any, Optional, Union
from unittest import mock

from broker import WAIT_S, Broker, contains, equal, main
from long_py_values import round_trips
from package import context_with, hillock, python_with, raises

os.environ["HILLOCK_URL"] = "mock://"
find, MOMENT = hillock.find, datetime.datetime(2030, 10, 27, 2, 30, fold=1, tzinfo=zoneinfo.ZoneInfo("Europe/Berlin"))


@dataclasses.dataclass
class Charge:
    cents: int


@dataclasses.dataclass
class Refund:
    cents: int


@dataclasses.dataclass
class Price:
    cents: int

    def __post_init__(self) -> None:
        self.cents, self.lock = self.cents * 100, threading.Lock()


@dataclasses.dataclass
class Tally:
    start: int

    def __post_init__(self) -> None:
        self.counts = collections.defaultdict(lambda: self.start)


@dataclasses.dataclass
class Chain:
    next: Union["Chain", int, None]


def echo(app: Any, name: str, hint: Any = Any) -> Any:
    def same(x: hint) -> hint:
        return x
    return app.register(same, name=name)


def run(python: str, scratch: pathlib.Path, source: str) -> str:
    (scratch / "program.py").write_text(textwrap.dedent(source))
    done = subprocess.run([python, scratch / "program.py"], capture_output=True, text=True, timeout=10 * WAIT_S, check=False)
    equal(done.returncode, 0, done.stderr)
    return done.stdout


def receive(function: Any, payload: bytes) -> Any:
    payload, options = hillock._values._notes.with_header(payload, function.service, {"headers": {}})
    return function._arguments(context_with(payload, options["headers"]))[0][0]


def generated_values_arrive_as_they_were_sent(_: pathlib.Path) -> None:
    """A few examples. long_py_values.py tries many."""
    round_trips(6)


def types_travel_on_every_path(scratch: pathlib.Path) -> None:
    url, value = Broker(scratch / "data").url, {1: (MOMENT, decimal.Decimal("1.50")), "$bytes": {b"x"}}
    app = hillock.App("app", url)
    same, either = echo(app, "same"), echo(app, "either", Union[Charge, Refund, dict[str, int]])

    @app.register
    def items(x):
        yield x
    with app, hillock.subscribe(Price, url=url, name="another") as prices, hillock.blocking.Client(url) as raw:
        for one, many in ((same, items),
                          (find("app", "same", url=url, returns=object), find("app", "items", url=url, returns=object))):
            got = [one.call(value), one.submit(x=value).result(WAIT_S), *one.map([value]), asyncio.run(one.acall(value)),
                   *many.stream(value), *many.submit(value).yields(WAIT_S)]
            equal(repr(got) == repr([value] * 6), True, repr(got))
        equal([either.call(one) for one in (Refund(1), {"cents": 1})], [Refund(1), {"cents": 1}], "members of a union")
        equal(same.call(Refund(1)), Refund(1), "without a hint")
        equal(find("app", "either", url=url).call(Refund(1)), {"cents": 1}, "find() gives plain data")
        equal(find("app", "either", url=url, returns=Charge).call(Refund(1)), Charge(1), "or what the caller asks for")
        hillock.publish(Price(5), url=url)
        equal(((price := next(prices)).cents, price.lock.locked()), (500, False), "an event, with an attribute that cannot travel")
        equal(json.loads(raw.call("app.either", b'{"x": {"cents": 1}} \t ')), {"cents": 1}, "a sender and a reader without notes")
        equal(raw.call("app.same", b'{"x": [1, {"a": null}]}'), b'[1,{"a":null}]', "plain values get no notes")
    hillock.close()


def other_readers_get_the_json_alone(scratch: pathlib.Path) -> None:
    url, value = Broker(scratch / "data").url, {1: (decimal.Decimal("1.5"), Refund(1))}
    app, plain = hillock.App("app", url), {"1": ["1.5", {"cents": 1}]}
    same, hinted = echo(app, "same"), echo(app, "hinted", dict[int, tuple[decimal.Decimal, Refund]])
    refund, either, seen = echo(app, "refund", Refund), echo(app, "either", Union[Charge, Refund]), []

    @app.register
    def look(x, ctx: hillock.Context, y=None):
        seen.append((repr(x if y is None else y), ctx.payload.rpartition(b"\n")[2], ctx.headers))

    @app.register
    def items(x: Refund) -> Iterator[Refund]:
        yield x
    app.periodic(look.si(value), every=3600)
    with app, hillock.blocking.Client(url) as raw, raw.subscribe("Refund") as events:
        look.call(value), look.submit(value).result(WAIT_S), look.map([value]), list(look.imap([value])), asyncio.run(look.acall(value))
        asyncio.run(look.asubmit(value)).result(WAIT_S), look.si(value).submit().result(WAIT_S)
        equal(seen, [(repr(value), hillock.JSON.encode({"$args": [value]}), {})] * 7, "arguments on each path")
        (same.s(1) | look.s(y=value)).submit().result(WAIT_S)
        equal(seen[-1][:2], (repr(value), hillock.JSON.encode({"y": value})), "a later step")
        equal(raw.request("schedule show", "app.look")["specs"][0]["payload"], seen[0][1], "a periodic task")
        equal((refund.s(Refund(1)) | either.s()).submit().result(WAIT_S), Refund(1), "a result for a step with another hint")
        look.options(headers={str(number): "" for number in range(64)}).call(value)
        equal((seen[-1][0], seen[-1][1].rstrip()), seen[0][:2], "without room for another header")
        many = [datetime.timedelta(20000 + number * 7919 % 5003, number * number % 86400) for number in range(1500)]
        equal(same.call(many), many, "notes that are too long for a header")
        hillock.publish(Refund(1), url=url)
        equal(next(events).payload, b'{"cents":1}', "an event")
        equal(raw.call("app.hinted", hillock.JSON.encode({"x": value})), hillock.JSON.encode(value), "a hinted result")
        equal(list(raw.stream("app.items", b'{"x":{"cents":1}}')), [b'{"cents":1}'], "a hinted yield")
        equal(repr(hinted.call(value)), repr(value), "the imported function")
        for returns in (Any, dict, dict[str, list]):
            equal(find("app", "same", url=url, returns=returns).call(value), plain, f"find() with {returns}")
        equal(refund.call(Charge(1)), Refund(1), "a class of the same shape and module")
        _, passed_on = hillock._values._notes.with_header(look._payload((value,), {}), look.service, {})
        equal(raw.call("app.same", b'{"x":1}', **passed_on), b"1", "the header of another function")
    hillock.close()


def notes_leave_the_json_as_it_was_and_stay_small(_: pathlib.Path) -> None:
    same = echo(hillock.App("app"), "same")
    equal(json.loads(same._payload((Refund(1), ), {})), {"$args": [{"cents": 1}]}, "a dataclass")
    equal(json.loads(same._payload((), {"x": {1: (MOMENT, b"a")}})),
          {"x": {"1": ["2030-10-27T02:30:00+01:00", {"$bytes": "YQ=="}]}}, "others")
    payload = find("app", "same")._payload(([MOMENT] * 5000,), {})
    equal(len(hillock._values._notes.with_trailer(payload)) < 1.05 * len(payload), True, "the size of the notes")
    for cache in (bytes(100_000), [str(number) * 20 for number in range(100)]):
        (price := Price(5)).cache = cache
        sent = same._payload((price,), {})
        equal((len(sent.notes) < 500, receive(same, sent).cents), (True, 500), "a large attribute stays behind")
    equal(repr(receive(same, payload)[-1]), repr(MOMENT), "the last one")
    equal(receive(same, same._payload((Tally(7),), {})).counts["new"], 7, "an attribute that notes cannot describe is made again")


def what_cannot_arrive_is_refused_by_the_sender(_: pathlib.Path) -> None:
    app, loop, deep = hillock.App("app"), [], Chain("leaf")
    charge, same, chain = echo(app, "charge", Charge), echo(app, "same"), echo(app, "chain", Chain)
    loop.append(loop)
    for _level in range(40):
        deep = Chain(deep)
    for function, args, named, words in (
            (charge, (), {}, "missing a required argument"), (charge, (Charge(1),), {"delay": 1}, "unexpected keyword argument 'delay'"),
            (charge, (Tally(1),), {}, "want Charge"), (charge, (Charge("1"),), {}, "x.cents: want int"),
            (charge.options(priority=1), (1,), {}, "want Charge"), (same, ({1: 0, "1": 0},), {}, "two keys of a dict are both '1'"),
            (same, (loop,), {}, "contains itself"), (find("app", "same"), (), {"$args": 1}, "cannot be the name"),
            (chain, (deep,), {}, "want")):
        for verb in (function.submit, function.call, function.stream, lambda *a, **n: asyncio.run(function.asubmit(*a, **n))):
            with raises("INVALID_INPUT", words):
                verb(*args, **named)
    with raises("INVALID_INPUT", "want Charge"):
        charge.map([Charge(1), 2])


def another_program_may_have_other_classes(_: pathlib.Path) -> None:
    def sent(name: str, fields: list[Any], *values: Any, **more: Any) -> bytes:
        kind = dataclasses.make_dataclass(name, fields, **more)
        kind.__module__ = "elsewhere"
        payload = find("app", "f")._payload((kind(*values),), {})
        del hillock._values._records.sent_here["elsewhere", name]
        return payload
    app, cents = hillock.App("app"), [("cents", int)]
    charge, either, price = echo(app, "charge", Charge), echo(app, "either", Union[Charge, Refund]), echo(app, "price", Price)
    equal(receive(either, sent("Refund", cents, 1)), Refund(1), "a class of the same name")
    equal(receive(charge, sent("Bill", cents, 1)), Charge(1), "a class with the same fields")
    equal(receive(echo(app, "same"), sent("Bill", cents, 1)), {"cents": 1}, "an unknown class without a hint")
    equal(receive(price, sent("Price", cents, 5)).cents, 500, "only the receiver's class converts")
    equal(receive(price, sent("Price", cents, 5, namespace={"__post_init__": Price.__post_init__})).cents, 500, "both classes convert")
    trailed = hillock._values._notes.with_trailer(find("app", "f")._payload((), {"x": [(1,), 2]}))
    for function, payload, words in ((either, sent("Bill", cents, 1), "fields match several"),
                                     (charge, sent("Fee", [], "1", bases=(Charge,)), "want"),
                                     (charge, sent("Charge", [*cents, ("more", int)], 1, 2), "more"),
                                     (charge, b'{"x":[1,2,3]}' + trailed[13:], "not match the value")):
        with raises("INVALID_INPUT", words):
            receive(function, payload)
    equal("elsewhere" in sys.modules, False, "an import")


def a_class_shrinks_and_expands_itself(_: pathlib.Path) -> None:
    calls = []

    class Picture:
        def __init__(self, key: Any) -> None:
            self.key = key

        async def shrink(self) -> Any:
            calls.append(asyncio.get_running_loop())
            await asyncio.sleep(0)
            return self.key

        @classmethod
        async def expand(cls, key: Any) -> "Picture":
            calls.append(asyncio.get_running_loop())
            if key == "gone":
                raise ValueError("the store is down")
            return cls(key)
    app = hillock.App("app")
    plain = echo(app, "plain", list[Picture])

    @app.register
    async def each(pictures: list[Picture]) -> AsyncIterator[Picture]:
        for picture in pictures:
            yield picture

    async def in_a_loop() -> None:
        async with app:
            calls.clear()
            equal([one.key async for one in await each.astream([Picture(1), Picture((2,))])], [1, (2,)], "keys")
            equal(calls, [asyncio.get_running_loop()] * 8, "each call once, on the loop of the caller and the function")
            equal((await (await plain.asubmit([Picture(3)])))[0].key, 3, "a plain function")
    asyncio.run(in_a_loop())
    with app:
        equal([function.call([Picture(4)])[0].key for function in (plain, find("app", "plain"))], [4, 4], "plain callers")
        with raises("INTERNAL", "the store is down"):
            plain.call([Picture("gone")])
    hillock.close()


def decorators_may_supply_and_hide_arguments(_: pathlib.Path) -> None:
    def wrapped(how: Callable[..., Any]) -> Callable[[Any], Any]:
        return lambda inner: functools.wraps(inner)(lambda *args, **named: how(inner, *args, **named))

    def forwarding(inner: Any) -> Any:
        @functools.wraps(inner)
        def wrapper(*args: Any, **named: Any) -> Any:
            return inner(*args, **named)
        return wrapper

    def by_keyword(inner: Any) -> Any:
        @functools.wraps(inner)
        def wrapper(*args: Any, **named: Any) -> Any:
            return inner(*args, session="s", **named)
        return wrapper

    def first(session, day: datetime.date, limit: int = 5, ctx: Optional[hillock.Context] = None) -> str:
        return f"{session} {day.year} {limit} {bool(ctx)}"

    def last(day: datetime.date, session: str) -> str:
        return f"{session} {day.year}"
    app, day = hillock.App("app"), datetime.date(2030, 1, 2)
    leading = app.register(wrapped(lambda inner, *args, **named: inner("s", *args, **named))(first), name="leading")
    keyword = app.register(by_keyword(last), name="keyword")
    own = app.register(functools.wraps(last)(lambda day, loud=False: last(day, "S" if loud else "s")), name="own")
    plain = app.register(forwarding(last), name="plain")
    with app:
        equal([leading.call(day), leading.call(day, 3), leading.call(day=day), find("app", "leading").call("2030-01-02")],
              ["s 2030 5 True", "s 2030 3 True", "s 2030 5 True", "s 2030 5 True"], "the first argument")
        equal([keyword.call(day), keyword.call(day=day), find("app", "keyword").call("2030-01-02")], ["s 2030"] * 3, "by keyword")
        equal([own.call(day), own.call(day, loud=True), own.call(day, True)], ["s 2030", "S 2030", "S 2030"], "a wrapper's own parameters")
        for function, named, words in ((plain, {"day": day}, "missing"), (leading, {"dya": day}, "argument"),
                                       (keyword, {"day": 1}, "want")):
            with raises("INVALID_INPUT", words):
                function.submit(**named)
    hillock.close()


def plain_arguments_are_not_bound_for_each_task(_: pathlib.Path) -> None:
    app = hillock.App("app")

    @app.register
    def add(x: int, ctx: hillock.Context, y: Optional[float] = None, z: dict[str, list[int]] = {}) -> Iterator[str]:
        yield repr((x, y, ctx.type))
    with app:
        for binds in (True, False):
            bind = mock.Mock(wraps=inspect.Signature._bind)
            with mock.patch("inspect.Signature._bind", lambda *args, **named: bind(*args, **named)):
                equal([*add.stream(1, 2.0), *add.stream(y=None, x=1, z={"a": [1]})],
                      ["(1, 2.0, 'app.add')", "(1, None, 'app.add')"], "results")
            equal(bind.called, binds, "whether arguments were bound")
        equal(list(add.stream(1, 2)), ["(1, 2.0, 'app.add')"], "an int for a float")
        with raises("INVALID_INPUT", "want int, got True"):
            add.stream(True, 2.0)
        with raises("INVALID_INPUT", "z['a'][0]: want int"):
            add.stream(y=None, x=1, z={"a": ["1"]})
    hillock.close()


def hints_need_not_exist_at_run_time(scratch: pathlib.Path) -> None:
    contains(run(sys.executable, scratch, """
        from __future__ import annotations
        import dataclasses, datetime, hillock
        from typing import TYPE_CHECKING
        if TYPE_CHECKING:
            import absent
            from datetime import date as Day
            from hillock import Context as Job
        app = hillock.App("app")

        @app.register
        def f(job: Job, order: Order, other: absent.Thing[int] | None) -> str:
            return f"{job.type} {order} {other}"

        @dataclasses.dataclass
        class Order:
            days: list[Day]
        with app:
            print(f.call({"days": ["2030-01-02"]}, (1,)))"""), "app.f Order(days=[datetime.date(2030, 1, 2)]) (1,)")


def numpy_scalars_are_numbers_and_arrays_are_refused(scratch: pathlib.Path) -> None:
    said = run(python_with("numpy"), scratch, """
        import hillock, numpy
        app = hillock.App("app")
        same = app.register(lambda x: x, name="same")
        with app:
            print(same.call([numpy.int64(1), numpy.float32(0.5), numpy.float64(2), numpy.bool_(1), {numpy.uint8(3): numpy.str_("a")}]))
            for value in numpy.ones(2), numpy.datetime64(1, "ns"):
                try:
                    same.submit(value)
                except hillock.InvalidInput as error:
                    print(error)""")
    for words in ("[1, 0.5, 2.0, True, {3: 'a'}]", "array.tolist()", "datetime64[ns] has no exact Python value"):
        contains(said, words)


main([types_travel_on_every_path, notes_leave_the_json_as_it_was_and_stay_small, what_cannot_arrive_is_refused_by_the_sender,
      another_program_may_have_other_classes, a_class_shrinks_and_expands_itself, decorators_may_supply_and_hide_arguments,
      plain_arguments_are_not_bound_for_each_task, hints_need_not_exist_at_run_time, numpy_scalars_are_numbers_and_arrays_are_refused,
      other_readers_get_the_json_alone, generated_values_arrive_as_they_were_sent])
