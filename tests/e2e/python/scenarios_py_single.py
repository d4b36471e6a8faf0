"""The Python package's short paths for one task at a time: each must behave like the general path that it avoids.

Usage: run.py scenarios_py_single BUILD_DIR [TEST...]"""

import asyncio
import contextlib
import datetime
import importlib
import math
import pathlib
import random
import signal
import struct
from collections.abc import Iterator
from typing import Any
from unittest import mock

from broker import WAIT_S, Broker, equal, main, wait_until
from package import hillock, raises, refused

wire, frames, frequent, keys, heads = (importlib.import_module(f"hillock.{name}") for name in (
    "_net._wire", "_net._frames", "_net._frequent", "_producer._keys", "_functions._heads"))


def random_value(dice: random.Random, kind: str) -> Any:
    if kind in wire.FIELDS:
        present = [field for field in wire.FIELDS[kind] if dice.random() < 0.7]
        return {field: random_value(dice, wire.FIELDS[kind][field]) for field in dice.sample(present, len(present))}
    if kind in wire.STRUCTS:
        return wire.STRUCTS[kind].unpack(dice.randbytes(wire.STRUCTS[kind].size))
    if kind in wire.SCALARS:
        return struct.unpack_from(wire.SCALARS[kind], dice.randbytes(8))[0]
    if kind == "string":
        return "".join(dice.choices("aé€", k=dice.randrange(9)))
    if kind == "[ubyte]":
        return dice.randbytes(dice.randrange(40))
    return [random_value(dice, kind[1:-1]) for _ in range(dice.choice((0, 1, 1, 2, 5)))]


def generated_writers_say_what_the_general_codec_says(_: pathlib.Path) -> None:
    dice = random.Random(1)
    for kind, *fields in [*frequent.WRITERS] * 150:
        values = {field: random_value(dice, wire.FIELDS[kind][field]) for field in fields}
        payload, correlation = b"", dice.getrandbits(40)
        if "crc" in wire.FIELDS[kind]:
            parts = [dice.randbytes(dice.randrange(20)) for _item in values.get("sizes") or values.get("items") or ()]
            payload = b"".join(parts)
            if kind == "Submit":
                values["sizes"] = [len(part) for part in parts]
            else:
                values["items"] = [(*item[:3], len(part), *item[4:]) for item, part in zip(values["items"], parts)]

        general = wire.frame(kind, values, payload, correlation)
        with mock.patch.object(wire, "frame", side_effect=AssertionError("the general codec was used")):
            generated = frames.frame(kind, values, payload, correlation)
        (read,) = wire.frames(bytearray(generated))
        equal([read], [*wire.frames(bytearray(general))], kind)

        # The broker refuses elements that are not aligned.
        message = generated[wire.HEADER_BYTES:]
        table, places = wire.read_places(message, struct.Struct(f"<{len(wire.FIELDS[kind])}H"))
        for (field, type), place in zip(wire.FIELDS[kind].items(), places):
            if place and type in wire.SCALARS:
                equal((table + place) % struct.calcsize("<" + wire.SCALARS[type]), 0, f"the alignment of {kind}.{field}")
            elif place:
                equal((table + place + wire.U32.unpack_from(message, table + place)[0] + 4) % 8, 0, f"the alignment of {kind}.{field}")

    for tasks, words in (([-1], "invalid tasks"), (None, "invalid tasks"), ([1] * 140_000, "too large")):
        with refused(ValueError, words):
            frames.frame("Await", {"tasks": tasks})


def generated_readers_read_what_the_general_codec_reads(_: pathlib.Path) -> None:
    def outcome(decode: Any, *args: Any) -> object:
        try:
            return repr(decode(*args))  # which tells False from 0
        except ValueError as error:
            return str(error)

    dice = random.Random(1)
    for kind, read in [*frequent.READERS.items()] * 400:
        message = wire.encode(kind, random_value(dice, kind))
        equal(outcome(read, message), outcome(wire.decode, kind, message), kind)

        # This also gives the shorter and longer vtables of other versions.
        damaged = bytearray(message[:dice.choice((None, None, None, dice.randrange(1, len(message))))])
        damaged[dice.randrange(min(len(damaged), dice.choice((16, 1000))))] = dice.choice((dice.randrange(40), dice.randrange(256)))
        equal(outcome(frames.decode, kind, bytes(damaged)), outcome(wire.decode, kind, bytes(damaged)), f"a damaged {kind}")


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


main([generated_writers_say_what_the_general_codec_says, generated_readers_read_what_the_general_codec_reads,
      a_cached_head_is_that_of_its_options, asubmit_times_out_and_is_cancelled_while_the_broker_is_silent,
      a_closed_loop_of_a_caller_does_not_cost_the_connection, concurrent_asubmits_keep_their_order_and_their_keys,
      a_direct_wait_gives_every_outcome_and_leaves_no_watcher, a_wait_times_out_while_the_clock_of_its_loop_is_frozen])
