"""The Python package's short paths for one task at a time: each must behave like the general path that it avoids.

Usage: run.py scenarios_py_single BUILD_DIR [TEST...]"""

import asyncio
import concurrent.futures
import contextlib
import datetime
import functools
import importlib
import math
import os
import pathlib
import random
import signal
import socket
import threading
from collections.abc import Iterator
from typing import Any
from unittest import mock

from broker import WAIT_S, Broker, equal, main, wait_until
from package import hillock, raises, refused

wire, templates, keys, heads, lean, alarms = (importlib.import_module(f"hillock.{name}") for name in (
    "_net._wire", "_net._templates", "_producer._keys", "_producer._heads", "_loops._lean", "_loops._alarm"))


def random_item(dice: random.Random, struct: str) -> Any:
    return wire.STRUCTS[struct].unpack(dice.randbytes(wire.STRUCTS[struct].size))


def templates_write_the_bytes_of_the_general_codec(_: pathlib.Path) -> None:
    dice = random.Random(1)
    for _round in range(500):
        payload, head, number = dice.randbytes(dice.randrange(40)), dice.randbytes(8 * dice.randrange(1, 9)), dice.getrandbits(40)
        key, flow_key = (dice.randbytes(dice.choice((0, 255, dice.randrange(20)))) for _key in range(2))
        beside = {name: keys.pack_keys([one]) for name, one in (("keys", key), ("flow_keys", flow_key)) if one}
        submit = {"producer": 1 << 62, "first_seq": number, "resolved_below": number, "head": head, **beside, "sizes": [len(payload)]}
        equal(templates.only_submit(1 << 62, number, head, payload, key, flow_key), wire.frame("Submit", submit, payload, number), "Submit")

        count = dice.choice((1, 1, 2))
        for frame in (("Report", {"items": [random_item(dice, "ReportItem")] * count}, payload),
                      ("Credit", {"items": [random_item(dice, "CreditItem")] * count}),
                      ("Await", {"tasks": [number] * count, **dice.choice(({}, {"want_updates": True}))})):
            equal(templates.frame(*frame), wire.frame(*frame), frame[0])
    with refused(ValueError, "invalid tasks"):
        templates.frame("Await", {"tasks": [-1]})


def random_message(dice: random.Random, kind: str) -> bytes:
    """There are few shapes, so that most messages meet a template."""
    items = templates.ITEMS[kind]
    values = {items: [random_item(dice, wire.FIELDS[kind][items][1:-1]) for _ in range(dice.choice((1, 1, 1, 2)))]}
    others = {"crc": dice.getrandbits(32), "head": dice.randbytes(dice.choice((8, 16))), "queue": dice.choice(("a", "b", "longer name")),
              "expires_ms": dice.getrandbits(32), "flow_keys": dice.randbytes(3), "text": dice.choice("xy"),
              "producer": dice.randrange(2), "kinds": bytes([dice.randrange(2)])}
    values.update({name: value for name, value in others.items() if name in wire.FIELDS[kind] and dice.random() < 0.8})
    return bytes(wire.encode(kind, values))


def templates_read_the_values_of_the_general_codec(_: pathlib.Path) -> None:
    def outcome(decode: Any, kind: str, message: bytes) -> object:
        try:
            return decode(kind, message)
        except ValueError as error:
            return str(error)

    dice, general = random.Random(1), wire.decode
    with mock.patch.object(wire, "decode", wraps=general) as misses:
        for _round in range(2000):
            message = random_message(dice, kind := dice.choice(list(templates.ITEMS)))
            equal(values := templates.decode(kind, message), general(kind, message), kind)
            values.clear()  # a handler may change its table

            damaged = bytearray(message)
            damaged[dice.randrange(len(damaged))] ^= dice.choice((0, 0, 0, dice.randrange(256)))
            equal(outcome(templates.decode, kind, bytes(damaged)), outcome(general, kind, bytes(damaged)), f"a damaged {kind}")
    assert misses.call_count < 2500, f"the templates have missed {misses.call_count} of 4000 messages"


def a_cached_head_is_that_of_its_options(_: pathlib.Path) -> None:
    dice = random.Random(1)
    choices: dict[str, list[Any]] = {
        "priority": [1, 9], "key": ["a", "b"], "flow_key": ["c", "d"], "order_key": ["", "e"], "unique": ["f"], "after": [(1, 2)],
        "delay": [1, 1.5, datetime.timedelta(hours=1)], "headers": [{}, {"g": "h"}, {"g": "i"}], "require": [{"j": 1}, {"j": True}]}
    for _round in range(500):
        options = {name: dice.choice(values) for name, values in choices.items() if dice.random() < 0.3}
        head = heads.head_of("app.f", options)
        whole, _alone = hillock.client.task_head("app.f", 0, {**hillock.Client.submit.__kwdefaults__, **options})
        equal(wire.decode("TaskHead", keys.head_with_key(head.encoded, head.key, head.flow_key)), wire.decode("TaskHead", whole), options)

    heads.head_of("app.f", {"cost": 1})
    with refused(ValueError, "cost must be a whole number"):
        heads.head_of("app.f", {"cost": 1.0})


def a_lean_loop_runs_callbacks_in_the_order_of_asyncio(_: pathlib.Path) -> None:
    def trace(loop: asyncio.AbstractEventLoop, seed: int) -> list[object]:
        dice, (near, far), now = random.Random(seed), socket.socketpair(), [0.0]
        seen: list[object] = []
        handles: list[asyncio.Handle] = []
        clocks = [alarms.Alarm(loop, functools.partial(seen.append, f"alarm {name}")) for name in "ab"]

        def writable() -> None:
            seen.append("writable")
            loop.remove_writer(near)

        def step(number: int) -> None:
            """The clock moves only here, so both loops see the same times."""
            now[0] += 1
            seen.append(number)
            dice.choice([lambda: handles.append(loop.call_soon(seen.append, -number)),
                         lambda: handles.append(loop.call_at(now[0] + dice.uniform(0.1, 9), seen.append, f"timer {number}")),
                         lambda: handles and dice.choice(handles[-4:]).cancel(),
                         lambda: dice.choice(clocks).set(dice.uniform(0.1, 9)),
                         lambda: dice.choice(clocks).clear(),
                         lambda: far.send(b"x"),
                         lambda: loop.add_writer(near, writable)])()
            loop.call_soon_threadsafe(step, number + 1) if number < 200 else loop.stop()

        with near, far, contextlib.closing(loop), mock.patch.object(loop, "time", lambda: now[0]):
            loop.add_reader(near, lambda: seen.append(near.recv(1)))
            loop.call_soon(step, 1)
            loop.run_forever()
        return seen

    for seed in range(10):
        equal(trace(lean.LeanLoop(), seed), trace(asyncio.SelectorEventLoop(), seed), f"seed {seed}")


def a_lean_loop_does_not_sleep_for_a_timer_that_is_not_a_number(_: pathlib.Path) -> None:
    def run() -> None:
        with contextlib.closing(lean.LeanLoop()) as loop, contextlib.suppress(ValueError):  # which newer versions of asyncio raise
            loop.call_at(math.nan, loop.stop)
            loop.run_forever()
        ended.set()

    ended = threading.Event()
    threading.Thread(target=run, daemon=True).start()
    assert ended.wait(WAIT_S)


def a_sleeping_lean_loop_wakes_for_each_thread_and_alarm(_: pathlib.Path) -> None:
    def ask() -> None:
        answered = threading.Semaphore(0)
        alarm = alarms.Alarm(loop, answered.release)
        for number in range(300):
            loop.call_soon_threadsafe(answered.release if number % 30 else functools.partial(alarm.set, 0.001))
            assert answered.acquire(timeout=WAIT_S), f"no answer to call {number}"

    with contextlib.closing(lean.LeanLoop()) as loop, concurrent.futures.ThreadPoolExecutor(3) as threads:
        (running := threading.Thread(target=loop.run_forever, daemon=True)).start()
        for count in (1, 3):
            for asking in [threads.submit(ask) for _thread in range(count)]:
                asking.result()
        loop.call_soon_threadsafe(loop.stop)
        running.join(WAIT_S)
    with refused(RuntimeError, "closed"):
        loop.call_soon_threadsafe(print)


def a_child_of_fork_writes_no_wakeup_into_its_own_files(scratch: pathlib.Path) -> None:
    """A daemon closes what it has inherited, and its files get the same numbers."""
    with contextlib.closing(lean.LeanLoop()) as loop, open(scratch / "file", "wb") as file:
        if not (pid := os.fork()):
            try:
                for number in os.listdir("/proc/self/fd"):
                    os.dup2(file.fileno(), int(number))
                loop.call_soon_threadsafe(print)
                os.write(file.fileno(), b"end")
            finally:
                os._exit(0)
        os.waitpid(pid, 0)
    equal((scratch / "file").read_bytes(), b"end", "the child's file")


def an_unknown_python_gets_the_turn_of_asyncio(_: pathlib.Path) -> None:
    with mock.patch.object(lean, "KNOWN_VERSION", False), contextlib.closing(lean.LeanLoop()) as loop, \
            mock.patch.object(asyncio.BaseEventLoop, "_run_once") as turn:
        with mock.patch.object(loop, "_scheduled", [object()]):  # its timers may have other attributes
            loop._run_once()
        equal(turn.call_count, 1, "turns of asyncio")


@contextlib.contextmanager
def connected(broker: Broker) -> Iterator[tuple[Any, Any]]:
    """A function that nobody serves, and its client."""
    function = hillock.find("app", "f", url=broker.url)
    function._shared.wait(lambda client: client._link.ready(WAIT_S))
    try:
        yield function, function._shared.client()
    finally:
        hillock.close()


def asubmit_times_out_and_is_cancelled_while_the_broker_is_silent(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", heartbeat="1h")

    async def submit(function: Any, client: Any) -> None:
        patient = asyncio.ensure_future(function.options(timeout=3600).asubmit(1))
        cancelled = asyncio.ensure_future(function.asubmit(2))
        await asyncio.to_thread(wait_until, lambda: len(client._producer.open) == 2, "both are open")
        cancelled.cancel()
        for timeout in (0.02, 0.01, math.nan):  # each is due before the timer that is set
            with raises("TIMEOUT", "outcome unknown"):
                await asyncio.wait_for(function.options(timeout=timeout).asubmit(3), WAIT_S)
        equal(len(client._producer.open), 1, "open submissions")

        broker.process.send_signal(signal.SIGCONT)
        equal(await (await patient).astate(), "ready", "the patient task")

    with connected(broker) as pair:
        broker.process.send_signal(signal.SIGSTOP)
        asyncio.run(submit(*pair))


def a_closed_loop_of_a_caller_does_not_cost_the_connection(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", heartbeat="1h")
    with connected(broker) as (function, client):
        connection, submitting = client._link.connection, function.asubmit(1)

        async def begin() -> None:
            submitting.send(None)
        broker.process.send_signal(signal.SIGSTOP)
        asyncio.run(begin())
        broker.process.send_signal(signal.SIGCONT)

        function.submit(2)
        assert client._link.connection is connection
        submitting.close()


def concurrent_asubmits_keep_their_order_and_their_keys(scratch: pathlib.Path) -> None:
    async def submit(function: Any) -> list[int]:
        return [task.id for task in await asyncio.gather(*(function.options(key=f"k{n}").asubmit(n) for n in range(300)))]

    with connected(Broker(scratch / "data")) as (function, _client):
        ids = asyncio.run(submit(function))
        equal(ids, sorted(set(ids)), "the ids")
        equal([function.options(key=f"k{n}").submit(n).id for n in (0, 7, 299)], [ids[0], ids[7], ids[299]], "repeats from a thread")


def a_direct_wait_gives_every_outcome_and_leaves_no_watcher(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    app = hillock.App("app", broker.url)
    repeat = app.register(lambda count: "x" * count * (count // count), name="repeat", max_attempts=1)

    with connected(broker) as (unserved, client), app, mock.patch.object(hillock.Task, "_fetch", side_effect=AssertionError):
        for wait in (hillock.Task.result, lambda task, timeout: asyncio.run(task.aresult(timeout))):
            equal([len(wait(repeat.submit(count), WAIT_S)) for count in (3, 1_200_000)], [3, 1_200_000], "an inline result and a blob")
            with raises("INTERNAL", "ZeroDivision"):
                wait(repeat.submit(0), None)
            with raises("TIMEOUT", "timed out waiting for task"):
                wait(unserved.submit(), datetime.timedelta(seconds=0.05))
            wait_until(lambda: not client._results.watchers, "the wait is forgotten")


def a_wait_times_out_while_the_clock_of_its_loop_is_frozen(scratch: pathlib.Path) -> None:
    """freezegun does that to the program's loop."""
    async def wait(function: Any, client: Any) -> None:
        task = await function.asubmit()
        with mock.patch.object(asyncio.get_running_loop(), "time", lambda: 0):
            waiting = asyncio.ensure_future(task.aresult(0.05))
            await asyncio.to_thread(wait_until, waiting.done, "the timeout")
        with raises("TIMEOUT", "timed out waiting for task"):
            await waiting

        def long_timers() -> list[Any]:
            return [timer for timer in client._link.loop._scheduled[:] if not timer.cancelled() and timer.when() > 1e12]
        for is_abandoned in (True, False):
            waiting = asyncio.ensure_future(task.aresult(2e12))
            await asyncio.to_thread(wait_until, long_timers, "the wait has begun")
            waiting.cancel() if is_abandoned else task.cancel()
            await asyncio.gather(waiting, return_exceptions=True)
            wait_until(lambda: not long_timers() and not client._results.watchers, "the wait has left nothing")

    with connected(Broker(scratch / "data")) as pair:
        asyncio.run(wait(*pair))


main([templates_write_the_bytes_of_the_general_codec, templates_read_the_values_of_the_general_codec, a_cached_head_is_that_of_its_options,
      a_lean_loop_runs_callbacks_in_the_order_of_asyncio, a_lean_loop_does_not_sleep_for_a_timer_that_is_not_a_number,
      a_sleeping_lean_loop_wakes_for_each_thread_and_alarm, a_child_of_fork_writes_no_wakeup_into_its_own_files,
      an_unknown_python_gets_the_turn_of_asyncio, asubmit_times_out_and_is_cancelled_while_the_broker_is_silent,
      a_closed_loop_of_a_caller_does_not_cost_the_connection, concurrent_asubmits_keep_their_order_and_their_keys,
      a_direct_wait_gives_every_outcome_and_leaves_no_watcher, a_wait_times_out_while_the_clock_of_its_loop_is_frozen])
