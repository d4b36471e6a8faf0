"""Chains, groups, the lazy map and periodic tasks of the Python package, against a broker and against mock://.

Usage: run.py scenarios_py_workflows BUILD_DIR [TEST...]"""

import asyncio
import dataclasses
import datetime
import decimal
import functools
import itertools
import os
import pathlib
import threading
from collections.abc import AsyncIterator, Callable, Iterator
from typing import Any, Union

from broker import WAIT_S, Broker, contains, equal, main, wait_until
from package import hillock

chain, group = hillock.chain, hillock.group


@dataclasses.dataclass
class Charge:
    cents: int


@dataclasses.dataclass
class Refund:
    cents: int


def both(test: Callable[[Any], None]) -> Callable[[pathlib.Path], None]:
    @functools.wraps(test)
    def run(scratch: pathlib.Path) -> None:
        for os.environ["HILLOCK_URL"] in (Broker(scratch / "data").url, "mock://"):
            try:
                test(hillock.App("app", grace=1))
            finally:
                hillock.close()
    return run


def fails(kind: type[Exception], words: str, function: Callable[..., Any], *args: Any) -> None:
    try:
        function(*args)
    except kind as error:
        contains(str(error), words)
    else:
        raise AssertionError(f"no {kind.__name__} was raised")


def arithmetic(app: Any) -> tuple[Any, Any]:
    def add(x: int, y: int = 0) -> int:
        return x + y

    async def same(x: Any, ctx: hillock.Context) -> Any:
        return x
    return app.register(add), app.register(same)


@both
def a_failure_before_the_last_step_is_not_hidden(app: Any) -> None:
    (add, same), go = arithmetic(app), threading.Event()

    @app.register
    def refuse() -> None:
        go.wait(WAIT_S)
        raise hillock.Permanent("declined")

    @app.register
    def count(n: int) -> Iterator[int]:
        yield from range(n)
    with app:
        empty, nested = (refuse.s() | group()).submit(), group(refuse.s() | group(), add.s(1)).submit()
        equal((empty.ready(), nested.ready(), empty.tasks), (False, False, []), "before the first step has ended")
        go.set()
        last = (refuse.s() | same.s() | count.s()).submit()
        for read in empty.result, nested.result, last.result, lambda timeout: list(last.yields(timeout)):
            fails(hillock.Permanent, "declined", read, WAIT_S)
        for read in count.task(last.id).result, lambda timeout: list(count.task(last.id).yields(timeout)):
            for words in "DEPENDENCY", "refuse, task ", "is a dead letter: declined", "(PERMANENT)":
                fails(hillock.Error, words, read, WAIT_S)
        equal((add.s(1) | group()).submit().result(WAIT_S), [], "an empty group after a success")
        clean_up, members = same.options(after_failure=True), group(refuse.s(), add.s(1))
        fails(TypeError, "use si()", (members | clean_up.s()).submit)
        equal((members | clean_up.si(7)).submit().result(WAIT_S), 7, "a step that takes no result")


@both
def a_signature_keeps_the_arguments_that_it_was_made_with(app: Any) -> None:
    @app.register
    def show(batch: list[Charge], seen: set[int]) -> str:
        return f"{batch[0].cents} {len(batch)} {len(seen)}"
    batch, seen, steps = [Charge(0)], set(), []
    for n in range(2):
        steps.append(show.s(batch, seen=seen))
        batch[0].cents += 5
        batch.append(Charge(n))
        seen.add(n)
    with app:
        equal(group(steps).submit().result(WAIT_S), ["0 1 0", "5 2 1"], "the arguments")


@both
def steps_get_the_results_before_them(app: Any) -> None:
    add, same = arithmetic(app)

    @app.register
    def refund(cents: int) -> Refund:
        return Refund(cents)

    @app.register
    def kinds(entries: list[Union[Charge, Refund]]) -> list[str]:
        return [type(entry).__name__ for entry in entries]
    price = decimal.Decimal("1.10")
    flows = [(chain(add.s(1, 2), add.s(3), add.s(y=4)), 10), (add.s(1) | add.si(5, 5) | same.s(), 10), (group() | same.s(), []),
             (add.s(1) | group(add.s(1), add.s(2) | add.s(3), group(same.s(), add.si(9))) | same.s(), [2, 6, [1, 9]]),
             (group(add.s(1), add.s(2)) | group(same.s(), same.s()), [[1, 2], [1, 2]]), (group(), []),
             (group(refund.s(1), refund.s(2)) | kinds.s(), ["Refund"] * 2),
             (group(same.s(price), same.s((1, None)), same.s(None)) | same.s(), [price, (1, None), None]),
             (group(add.options(key="k").s(n) for n in range(3)), [0, 1, 2]), (hillock.find("app", "add").s(1) | add.s(1), 2),
             (group(add.s(n) for n in range(1100)) | same.s(), list(range(1100)))]
    handles = [flow.submit() for flow, _ in flows]

    async def awaited() -> list[Any]:
        return [await (await flow.asubmit()) for flow, _ in flows[:5]]
    with app:
        equal([handle.result(WAIT_S) for handle in handles], [result for _, result in flows], "the results")
        equal(asyncio.run(awaited()), [result for _, result in flows[:5]], "with asyncio")
        equal((handles[4].ready(), len(handles[4].tasks)), (True, 2), "a finished group")


@both
def a_failure_reaches_the_waiter_and_cancel_ends_all_steps(app: Any) -> None:
    add, same = arithmetic(app)
    unserved = hillock.find("app", "unserved")

    @app.register
    def fail(x: int) -> int:
        raise hillock.Permanent("out of stock")
    with app:
        for flow in (fail.s(1) | add.s() | add.s(), group(unserved.s(), fail.s(1)) | same.s(), group(unserved.s(), fail.s(1) | add.s())):
            fails(hillock.Permanent, "out of stock", flow.submit().result, WAIT_S)
        unreadable = add.options(headers={"hillock-inputs": "1"})._submit(b"%d\n{}" % fail.submit(1).id)
        fails(hillock.Error, "cannot read the result", unreadable.result, WAIT_S)
        fails(hillock.InvalidInput, "want int", (same.s("a") | add.s()).submit().result, WAIT_S)
        waiting = group(unserved.s() | add.s(), unserved.s()).submit()
        fails(hillock.Timeout, "2 of 2 tasks", waiting.result, datetime.timedelta(milliseconds=20))
        equal(waiting.ready(), False, "ready")
        waiting.cancel()
        wait_until(lambda: unserved.task(min(task.id for task in waiting.tasks) - 1).ready() and waiting.ready(), "all steps end")
        fails(hillock.InvalidInput, "line of task ids", add.options(headers={"hillock-inputs": "1"})._submit(b"[1,\n{}").result, WAIT_S)
    fails(TypeError, "use si() to leave it out", (add.s(1) | add.s(1, 2)).submit)
    fails(hillock.InvalidInput, "argument y", (add.s(1) | add.s("a")).submit)
    fails(TypeError, "different codecs", (hillock.find("app", "x", codec=hillock.PICKLE).s() | add.s()).submit)
    fails(TypeError, "signatures such as", group, add)
    fails(ValueError, "one task only", (group(add.s(1) for _ in range(1025)) | group(same.s(), same.s())).submit)


@both
def imap_reads_a_bounded_way_ahead(app: Any) -> None:
    add, _ = arithmetic(app)
    gate, source = threading.Event(), itertools.count()

    @app.register(concurrency=2)
    def first_is_slow(x: int) -> int:
        return x if x or gate.wait(WAIT_S) else -1

    def broken() -> Iterator[int]:
        yield from (1, 2)
        raise OSError("the source broke")

    async def feedback() -> list[int]:
        """Each item depends on the result before it, so results must be yielded while the source waits."""
        queue, seen = asyncio.Queue[int](), []

        async def items() -> AsyncIterator[int]:
            item = 0
            while item < 3:
                yield item
                item = await queue.get()
        async for result in add.aimap(items(), itertools.repeat(1)):
            seen.append(result)
            queue.put_nowait(result)
        return seen + [result async for result in add.aimap(range(20), window=3)]
    with app:
        equal(list(itertools.islice(add.imap(source, itertools.repeat(1), window=8), 100)), list(range(1, 101)), "the results")
        equal(next(source) <= 108, True, "items read")
        unordered = first_is_slow.imap(range(4), ordered=False)
        equal([next(unordered) for _ in range(3)], [1, 2, 3], "the quick ones")
        gate.set()
        equal(list(unordered), [0], "the slow one")
        equal(list(add.options(key="k").imap([1, 2, 3])), [1, 2, 3], "with a key")
        for results, error, text in ((add.imap(broken()), OSError, "broke"),
                                     (hillock.find("app", "add").imap([1, 2, "a", 4]), hillock.InvalidInput, "want int")):
            equal([next(results), next(results)], [1, 2], "the results before the failure")
            fails(error, text, next, results)
        equal(asyncio.run(asyncio.wait_for(feedback(), WAIT_S)), [1, 2, 3, *range(20)], "with asyncio")
    fails(ValueError, "window", lambda: add.imap([1], window=0))


@both
def periodic_tasks_are_reconciled_at_start(_: Any) -> None:
    seen: list[int] = []

    def version(**schedules: dict[str, Any]) -> Any:
        app = hillock.App("app")
        note = app.register(lambda x: seen.append(x), name="note")
        for name, times in schedules.items():
            app.periodic(note.s(len(name)), name=name, **times)
        return app

    async def start_together(apps: list[Any]) -> None:
        await asyncio.gather(*(app.__aenter__() for app in apps))
        await asyncio.gather(*(app.__aexit__() for app in apps))
    with hillock.blocking.Client() as client:
        def schedules() -> dict[str, Any]:
            return {one["name"]: one for one in client.request("schedule list")["specs"]}
        client.request("schedule add", "app.manual", spec={"every_ms": 7_000_000, "head": {"type": "app.note"}})
        nightly = {"cron": "0 3 1 1 *", "zone": "Europe/Berlin"}
        asyncio.run(start_together([version(same=nightly, changed={"every": 3600}, dropped={"cron": "@yearly"}) for _ in range(3)]))
        client.request("schedule run", "app.same")
        client.request("schedule pause", "app.changed")
        before = schedules()
        with version(same=nightly, changed={"every": datetime.timedelta(hours=2)}, manual={"every": 60}, new={"every": 1}):
            after = schedules()
            wait_until(lambda: {3, 4} <= set(seen), "the tasks run")
        equal(sorted(after), ["app.changed", "app.manual", "app.new", "app.same"], "the schedules")
        equal([after[name] for name in ("app.same", "app.manual")], [before[name] for name in ("app.same", "app.manual")], "untouched")
        equal((after["app.changed"]["every_ms"], after["app.changed"]["paused"]), (7_200_000, True), "the changed one")
        equal(client.request("schedule show", "app.same")["specs"][0]["zone"][0][1] in (3600, 7200), True, "its offset")
        with version():
            equal(list(schedules()), ["app.manual"], "after the last declaration has gone")
        fails(hillock.InvalidInput, "periodic task app.bad: cron: minute", version(bad={"cron": "61 * * * *"}).__enter__)
    app = hillock.App("app")
    tick = app.periodic(every=5)(app.register(lambda: 1, name="tick"))
    fails(ValueError, "declared twice", lambda: app.periodic(tick, every=6))
    fails(TypeError, "either cron", lambda: app.periodic(tick))
    fails(TypeError, "'key'", lambda: app.periodic(tick.options(key="k"), every=5))
    fails(TypeError, "one function or signature", lambda: app.periodic(tick.s() | tick.si(), every=5))


main([a_failure_before_the_last_step_is_not_hidden, a_signature_keeps_the_arguments_that_it_was_made_with,
      steps_get_the_results_before_them, a_failure_reaches_the_waiter_and_cancel_ends_all_steps,
      imap_reads_a_bounded_way_ahead, periodic_tasks_are_reconciled_at_start])
