"""The Python package with pandas and freezegun, and with the annotations of Python 3.14. long_py_versions.py runs it on other Pythons.

Usage: run.py scenarios_py_libraries BUILD_DIR [TEST...]"""

import os
import pathlib
import subprocess
import sys
import textwrap

from broker import WAIT_S, equal, main
from package import python_with

HEAD = """
import dataclasses, datetime, decimal, functools, typing, zoneinfo
import hillock
app = hillock.App("app", "mock://")

def refused(words, action, *args):
    try:
        action(*args)
    except hillock.Error as error:
        assert words in str(error), error
    else:
        raise AssertionError(f"{args} was accepted")
"""


def run(python: str, scratch: pathlib.Path, source: str, first_line: str = "") -> None:
    (scratch / "program.py").write_text(first_line + HEAD + textwrap.dedent(source))
    done = subprocess.run([python, scratch / "program.py"], capture_output=True, text=True, timeout=3 * WAIT_S, check=False,
                          env={**os.environ, "HILLOCK_URL": "mock://"})
    equal(done.returncode, 0, done.stderr)


def hints_may_name_later_classes_wherever_a_signature_is_read(scratch: pathlib.Path) -> None:
    """Before Python 3.14, the same program needs the future import."""
    source = """
        if typing.TYPE_CHECKING:
            from collections.abc import Sequence
            from nowhere import Missing

        def wrapped(function):
            @functools.wraps(function)
            def wrapper(*args: Missing, **named):
                return function(*args, **named)
            return wrapper

        def key_of(order: Order) -> Missing:
            return str(order.day)

        @app.before_task
        def before(ctx: Missing): ...

        @app.register(flow_key=key_of)
        def book(order: Order, more: Sequence[Line] = (), note: typing.Optional[Missing] = None) -> str:
            return repr((order, more))

        @app.register
        @wrapped
        def decorated(line: Line) -> Line:
            return line

        @app.batch(2)
        def prices(lines: list[Line]) -> list[decimal.Decimal]:
            return [line.price for line in lines]

        @dataclasses.dataclass
        class Order:
            day: datetime.date
            lines: list[Line]

            @app.register
            def first(self) -> Line:
                return self.lines[0]

            @app.register
            @classmethod
            def empty(cls, day: datetime.date) -> Order:
                return cls(day, [])

        class Picture:
            def shrink(self) -> Missing:
                return "key"

            @classmethod
            def expand(cls, key: Missing) -> Picture:
                return cls()

        @app.register
        def look(picture: Picture) -> str:
            return type(picture).__name__

        @dataclasses.dataclass
        class Line:
            price: decimal.Decimal

        line, plain, day = Line(decimal.Decimal("1.10")), {"price": "1.10"}, datetime.date(2027, 1, 5)
        with app:
            order, found = Order(day, [line]), hillock.find("app", "book")
            assert found.call({"day": "2027-01-05", "lines": [plain]}, [plain]) == repr((order, [line]))
            refused("want date", found.call, {"day": 5, "lines": []})
            assert book.submit(order).result(30) == repr((order, ()))
            assert decorated.call(plain) == order.first.call() == line
            assert prices.submit(plain).result(30) == line.price
            assert Order.empty.call("2027-01-05") == Order(day, [])
            assert look.call(Picture()) == "Picture"
        """
    run(sys.executable, scratch, source, "" if sys.version_info >= (3, 14) else "from __future__ import annotations")


def a_pandas_time_arrives_exactly_or_is_refused_by_the_sender(scratch: pathlib.Path) -> None:
    run(python_with("pandas"), scratch, """
        import pandas as pd

        @app.register
        def hinted(at: pd.Timestamp) -> pd.Timestamp:
            return at

        @app.register(max_attempts=1)
        def anything(value=None):
            return value or {"shipped": pd.NaT}

        twice = pd.Timestamp("2030-10-27 01:30Z").tz_convert("Europe/Berlin")  # the second 02:30 of that night
        with app:
            for sent in (*map(pd.Timestamp, ("2027-01-05 09:00:00.000001", "2027-01-05 09:00+05:30")), twice, twice - pd.Timedelta("1h")):
                got = hinted.call(sent)
                assert (type(got), got.isoformat(), got.timestamp()) == (pd.Timestamp, sent.isoformat(), sent.timestamp()), (got, sent)
                assert type(got := anything.call(sent)) is datetime.datetime and got.isoformat() == sent.isoformat(), got
            assert str(hinted.call(twice).tzinfo) == "Europe/Berlin"
            assert hinted.call("2027-01-05T09:00:00Z") == pd.Timestamp("2027-01-05 09:00", tz="UTC")
            refused("want Timestamp", hinted.submit, "now")
            assert anything.call(pd.Timedelta("1.5s")) == datetime.timedelta(seconds=1.5)
            for function in anything, hillock.find("app", "anything"):
                for value in pd.Timestamp("2027-01-05 09:00:00.123456789"), [pd.Timedelta(-1)]:
                    refused("would lose its nanoseconds", function.submit, value)
            refused("send None", (task := anything.submit()).result, 30)
            assert task.state == "dead", task.state
        """)


def timers_run_while_freezegun_stops_the_clock(scratch: pathlib.Path) -> None:
    run(python_with("freezegun"), scratch, """
        from freezegun import freeze_time

        @app.register
        def later(at: datetime.datetime) -> datetime.timedelta:
            return datetime.datetime.now(at.tzinfo) - at

        with freeze_time("2024-02-29") as clock, app:
            start = datetime.datetime.now(zoneinfo.ZoneInfo("Europe/Berlin"))
            assert later.submit(start).result(30) == datetime.timedelta()
            refused("timed out", (waiting := later.options(delay=3600).submit(start)).result, 0.05)
            clock.tick(datetime.timedelta(days=1))
            assert later.options(delay=0.01).submit(start).result(30) == datetime.timedelta(days=1)
            assert waiting.state == "scheduled"
        """)


main([hints_may_name_later_classes_wherever_a_signature_is_read, a_pandas_time_arrives_exactly_or_is_refused_by_the_sender,
      timers_run_while_freezegun_stops_the_clock])
