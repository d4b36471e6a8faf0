"""A program written for the upper level of the Python package of release 0.2.0: functions.py PREFIX, with HILLOCK_URL. Prints how many
things it has checked."""

import asyncio
import dataclasses
import datetime
import sys
from collections.abc import Iterator

import hillock
from hillock import App, Context, find, publish, subscribe

name = sys.argv[1].replace(".", "_")
app = App(name, params={"language": "en"})
checks = 0


def same(got: object, want: object) -> None:
    global checks
    assert got == want, f"got {got!r}, want {want!r}"
    checks += 1


@dataclasses.dataclass
class Point:
    x: int
    day: datetime.date


@app.register(concurrency=4)
def count(words: list[str], ctx: Context) -> int:
    ctx.progress(0.5, "half way")
    ctx.check()
    return sum(map(len, words))


@app.register
async def move(point: Point, by: int = 1) -> Point:
    return Point(point.x + by, point.day)


@app.register
def squares(limit: int) -> Iterator[int]:
    yield from (n * n for n in range(limit))


@app.register
def double(data: bytes) -> bytes:
    return data * 2


@app.register
def refuse() -> None:
    raise hillock.Permanent("never")


def error_of(task: hillock.Task) -> str:
    try:
        task.result(60)
    except hillock.Error as error:
        return error.name
    return "none"


async def with_asyncio() -> None:
    remote = find(name, "count")
    same(await remote.acall(["abc"]), 3)
    same(await (await remote.asubmit(words=["abcd"])), 4)
    same(await find(name).count(["a"]), 1)


with app:
    remote, day = find(name, "count"), datetime.date(2026, 12, 24)
    same(remote.submit(words=["a", "bc"]).result(60), 3)
    same(remote.call(["a", "bc"]), 3)
    same(list(remote.options(require={"language": "en"}, priority=9).map([["a"], ["bc"]])), [1, 2])
    same(find(name, "move", returns=Point).call(Point(1, day), by=2), Point(3, day))
    same(list(find(name, "squares").stream(4)), [0, 1, 4, 9])
    same(list(find(name, "squares").submit(3).yields()), [0, 1, 4])
    same(find(name, "double").submit(bytes(200000)).result(60) == bytes(400000), True)  # a blob each way
    same(error_of(find(name, "refuse").submit()), "PERMANENT")
    same(error_of(remote.submit(words=7)), "INVALID_INPUT")
    with subscribe(Point) as events:
        publish(Point(5, day))
        same(next(events), Point(5, day))
    asyncio.run(with_asyncio())
hillock.close()
print(checks)
