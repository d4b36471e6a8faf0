"""The Python worker's batches and slots: what must stay exact when quick tasks run in batches, stuck threads, and tasks that wait.

Usage: run.py scenarios_py_speed BUILD_DIR [TEST...]"""

import asyncio
import contextlib
import importlib
import logging
import pathlib
import random
import threading
import time
from collections.abc import Iterator
from typing import Any
from unittest import mock

from broker import WAIT_S, Broker, contains, equal, main, wait_until
from package import hillock, program, raises

entries, threads, wire = (importlib.import_module(f"hillock.{name}") for name in ("_worker._entry", "_worker._threads", "_net._wire"))
frames = importlib.import_module("hillock._net._frames")
CRC_OF_BYTE: list[int] = [wire._crc_of_byte(byte) for byte in range(256)]


@contextlib.contextmanager
def app_on(url: str) -> Iterator[Any]:
    """On a loaded machine any job can take a millisecond, so here those below half a second count as quick."""
    try:
        with mock.patch.object(entries, "QUICK", 0.5):
            yield hillock.App("app", url, grace=0.2)
    finally:
        hillock.close()


def submit_all(function: Any, values: Any) -> list[Any]:
    async def submit() -> list[Any]:
        return await asyncio.gather(*map(function.asubmit, values))
    function._shared.wait(lambda client: client._link.ready(WAIT_S))  # else later ones can overtake those that wait for the connection
    return asyncio.run(submit())


def row(broker: Broker, task: Any) -> Any:
    return broker.ask("task", "show", task.id)


def crc_by_bytes(data: bytes) -> int:
    value = 0xFFFFFFFF
    for byte in data:
        value = value >> 8 ^ CRC_OF_BYTE[value & 255 ^ byte]
    return value ^ 0xFFFFFFFF


def the_checksum_of_long_data_is_folded(scratch: pathlib.Path) -> None:
    equal(wire._crc32c(b"123456789"), 0xE3069283, "the check value of CRC-32C")
    chance = random.Random(1)
    for size in (*range(300), 547, 548, 549, 4384, 100_001, 153_600):
        for data in (chance.randbytes(size), bytes(size), b"\xff" * size):
            equal(wire._crc32c(data), crc_by_bytes(data), f"{size} bytes")
    with mock.patch.object(wire, "_crc_of_short", wraps=wire._crc_of_short) as spy:
        wire._crc32c(bytes(250_000))
    assert len(spy.call_args.args[0]) < wire.SHORT


@mock.patch.object(entries, "EXTRA_CHECK", WAIT_S)  # a worker that is short of CPU time gives its prefetch back, and those tasks run singly
def quick_tasks_run_in_batches_without_a_prefetch(scratch: pathlib.Path) -> None:
    with app_on(Broker(scratch / "data").url) as app:
        automatic, none = app.register(lambda x: x, name="automatic"), app.register(lambda x: x, name="none", prefetch=0)
        with app, mock.patch.object(threads.Threads, "start", autospec=True, side_effect=threads.Threads.start) as start:
            equal(automatic.map(range(2000)), list(range(2000)), "results")
            assert start.call_count < 1000, f"{start.call_count} of 2000 tasks were handed to the thread singly"
            start.reset_mock()
            none.map(range(100))
            equal(start.call_count, 100, "hand-overs with prefetch=0")


def a_single_quick_task_is_one_report_whose_acknowledgement_may_be_late(scratch: pathlib.Path) -> None:
    broker, gate = Broker(scratch / "data", heartbeat="1h"), threading.Event()
    start, complete = (wire.ENUMS["ReportVerb"]["Start"], 0), (wire.ENUMS["ReportVerb"]["Complete"], wire.ENUMS["ReportFlag"]["LateAck"])
    with app_on(broker.url) as app, mock.patch.object(frames, "frame", wraps=frames.frame) as frame:
        def sent() -> list[Any]:
            calls = [call.args for call in frame.call_args_list if call.args[0] in ("Report", "Ping")]
            return [kind if kind == "Ping" else values["items"][0][6:8] for kind, values, *_ in calls]
        step = app.register(lambda slow: slow and gate.wait(WAIT_S), name="step", prefetch=0)
        with app:
            step.map([False] * 20)
            for options in ({}, {"max_attempts": 1}, {"never_again": True}, {"execution": 60}):
                frame.reset_mock()
                with mock.patch.object(threads, "TICK", 1000):
                    step.options(**options).submit(False).result(WAIT_S)
                first = (start[0], wire.ENUMS["ReportFlag"]["Await"]) if "max_attempts" in options else start
                equal(sent(), [first, complete] if options else [complete], f"the reports with {options}")
            frame.reset_mock()
            step.submit(True)
            wait_until(lambda: sent() == [start], "a slow task has reported its start")
            threading.Thread(target=lambda: (wait_until(lambda: "Ping" in sent(), "the stop has begun"), gate.set())).start()
            app.grace = WAIT_S
        equal(sent(), [start, "Ping", complete, "Ping"], "the frames of a stop")


def the_first_ping_waits_for_half_a_heartbeat_interval(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", heartbeat="1h")
    with app_on(broker.url) as app, mock.patch.object(frames, "frame", wraps=frames.frame) as frame:
        step = app.register(lambda: None, name="step")
        with app:
            step.submit().result(WAIT_S)
            time.sleep(1.5)  # a client that waits for its WELCOME has a shorter timer, which may still be running
            equal([call.args for call in frame.call_args_list if call.args[0] == "Ping"], [], "the PINGs")


def a_stop_logs_the_outcomes_that_are_not_acknowledged(scratch: pathlib.Path) -> None:
    broker, gate = Broker(scratch / "data"), threading.Event()
    with app_on(broker.url) as app, mock.patch.object(logging.getLogger("hillock"), "warning") as warning:
        step = app.register(lambda: gate.wait(WAIT_S), name="step")
        with app:
            task = step.submit()
            worker = step._shared.wait(lambda client: asyncio.sleep(0, client._worker))
            wait_until(lambda: row(broker, task)["state"] == "started", "the task runs")
            broker.kill_group()
            gate.set()
            wait_until(lambda: worker.reports.kept, "the task has its result")
        contains(str([call.args[0] % call.args[1:] for call in warning.call_args_list]), "has not acknowledged 1 of")


def a_slow_task_in_a_batch_holds_up_nothing(scratch: pathlib.Path) -> None:
    """Its Start and the results before it are sent, a cancelled task behind it never runs, and a stop gives back the rest."""
    broker, ran, gate = Broker(scratch / "data"), [], threading.Event()
    with app_on(broker.url) as app:
        @app.register(prefetch=100)
        def step(x: int) -> int:
            ran.append(x)
            if len(ran) in (50, 60):
                gate.wait(WAIT_S)
                gate.clear()
            return x
        tasks = submit_all(step, range(80))
        with app:
            tasks[48].result(WAIT_S)
            wait_until(lambda: row(broker, tasks[49])["state"] == "started", "the slow one has started")
            tasks[50].cancel()
            with raises("CANCELLED"):
                tasks[50].result(WAIT_S)
            gate.set()
            wait_until(lambda: row(broker, tasks[60])["state"] == "started", "the second slow one has started")
        wait_until(lambda: row(broker, tasks[79])["state"] == "ready", "the rest is back")
        gate.set()
        equal((len(ran), row(broker, tasks[61])["failed"]), (60, 0), "tasks that ran, and failures of one that did not")


def a_task_in_a_batch_starts_before_it_extends_or_waits(scratch: pathlib.Path) -> None:
    broker, ran, gate = Broker(scratch / "data"), [], threading.Event()
    with app_on(broker.url) as app, mock.patch.object(threads, "TICK", 1000):
        child = app.register(lambda: gate.wait(WAIT_S), name="child")

        @app.register(prefetch=100)
        def step(x: int, ctx: hillock.Context) -> None:
            ran.append(x)
            if len(ran) == 40:
                ctx.extend(60)
                wait_until(lambda: row(broker, tasks[39])["state"] == "started", "it has started")
            elif len(ran) == 50:
                child.submit().result()
        tasks = submit_all(step, range(60))
        with app:
            wait_until(lambda: row(broker, tasks[49])["state"] == "started", "the waiting one has started")
            gate.set()
            tasks[-1].result(WAIT_S)
        equal(len(ran), 60, "runs")


def an_automatic_prefetch_goes_back_behind_a_slow_task(scratch: pathlib.Path) -> None:
    broker, ran, gate = Broker(scratch / "data"), [], threading.Event()
    with app_on(broker.url) as app:
        step = app.register(lambda x: ran.append(x) or len(ran) == 300 and gate.wait(WAIT_S), name="step")
        submit_all(step, range(400))
        other = hillock.App("app", broker.url, timeout=29)  # other options, so a session of its own
        other.register(lambda x: ran.append(x), name="step")
        with app:
            wait_until(lambda: len(ran) == 300, "the slow one runs")
            with other:
                wait_until(lambda: len(ran) == 400, "the other worker has done the rest")
            gate.set()
        equal(sorted(ran), list(range(400)), "each ran once")


@mock.patch.object(entries, "EXTRA_CHECK", WAIT_S)
def an_automatic_prefetch_holds_no_at_most_once_task(scratch: pathlib.Path) -> None:
    broker, ran, states = Broker(scratch / "data"), [], []
    with app_on(broker.url) as app:
        @app.register
        def step(x: int) -> None:
            ran.append(x)
            if x == 600:
                states.extend(row(broker, task)["state"] for task in once[1:])

        submit_all(step, range(600))
        once = submit_all(step.options(at_most_once=True), range(600, 610))
        with app:
            once[-1].result(WAIT_S)
        equal(states, ["ready"] * 9, "the tasks behind the first at-most-once task, while it runs")
        equal(ran, list(range(610)), "the order")
        equal({row(broker, task)["acquired"] for task in once}, {1}, "their deliveries")


@mock.patch.object(entries, "EXTRA_CHECK", WAIT_S)
@mock.patch.object(entries, "SCORE_MAX", 2)
def an_automatic_prefetch_does_not_grow_for_large_payloads(scratch: pathlib.Path) -> None:
    broker, states = Broker(scratch / "data"), []
    with app_on(broker.url) as app:
        @app.register
        def step(text: str) -> None:
            if text[0] == "8":
                states.append(row(broker, tasks[9])["state"])

        tasks = [step.submit(digit * 300_000) for digit in "0123456789"]
        with app:
            tasks[-1].result(WAIT_S)
        equal(states, ["ready"], "the last task, while the one before it runs")


def a_task_that_crashes_its_worker_in_a_batch_is_charged_alone(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", session_grace="100ms")
    source = f"""
        import os, hillock
        hillock._worker._entry.QUICK = 0.5
        app = hillock.App("app")
        @app.register(prefetch=100)
        def step(poison: bool) -> None:
            if poison:
                os.write(os.open({str(scratch / "crashes")!r}, os.O_WRONLY | os.O_APPEND | os.O_CREAT), b"x")
                os._exit(1)
        while os.fork():
            os.wait()
        app.run()"""
    broker.run("queue", "create", "app.step", "--max-attempts", "1")
    step, worker = hillock.find("app", "step", url=broker.url), program(broker.url, source)
    for options, most in (({}, 2), ({"max_attempts": 1}, 1), ({"never_again": True}, 1), ({"execution": 60}, 1)):
        (scratch / "crashes").write_text("")
        broker.run("queue", "pause", "app.step")
        quick, poison = submit_all(step, [False] * 40), step.options(**options).submit(True)
        quick += submit_all(step, [False] * 5)
        broker.run("queue", "resume", "app.step")
        with contextlib.suppress(hillock.Error):
            poison.result(WAIT_S)
        equal(row(broker, poison)["state"], "lost" if "never_again" in options else "dead", f"the poison with {options}")
        equal([task.result(WAIT_S) for task in quick], [None] * 45, "its neighbours, which have one attempt each")
        assert 1 <= len((scratch / "crashes").read_text()) <= most, options
    worker.kill_group()
    hillock.close()


def check_neighbours_of_a_crash(scratch: pathlib.Path, attempts: int, count: int) -> None:
    broker = Broker(scratch / "data", session_grace="100ms")
    broker.run("queue", "create", "app.step", "--max-attempts", attempts)
    tasks = submit_all(hillock.find("app", "step", url=broker.url), range(count, 0, -1))
    worker = program(broker.url, """
        import os, hillock
        app = hillock.App("app")
        @app.register
        async def step(x: int) -> int:
            return os._exit(1) if x == 10 else x
        while os.fork():
            os.wait()
        app.run()""")
    with raises("INTERNAL", "dead"):
        tasks.pop(-10).result(WAIT_S)
    equal(len([task.result(WAIT_S) for task in tasks]), count - 1, "its neighbours")
    worker.kill_group()
    hillock.close()


def coroutines_beside_one_that_crashes_are_charged_once_at_most(scratch: pathlib.Path) -> None:
    check_neighbours_of_a_crash(scratch, attempts=2, count=20)


def coroutines_in_a_backlog_do_not_lose_their_last_attempt_to_a_neighbour(scratch: pathlib.Path) -> None:
    check_neighbours_of_a_crash(scratch, attempts=1, count=1000)


def a_stuck_thread_is_logged_and_gives_up_its_slot(scratch: pathlib.Path) -> None:
    records: list[str] = []
    handler, gates = logging.Handler(), [threading.Event(), threading.Event()]
    handler.emit = lambda record: records.append(record.getMessage())  # type: ignore[method-assign]
    logging.getLogger("hillock").addHandler(handler)
    with app_on(Broker(scratch / "data", cancel_grace="50ms").url) as app, mock.patch.multiple(threads, STUCK=0.01, ABANDONED_MAX=1):
        @app.register
        def fetch(gate: int) -> bool:
            return gate < 0 or gates[gate].wait(WAIT_S)
        with app:
            fetch.options(execution=0.05, max_attempts=1).submit(0)
            equal(fetch.submit(-1).result(WAIT_S), True, "the task behind a stuck one")
            contains("\n".join(records), "gates[gate].wait")
            fetch.options(execution=0.05, max_attempts=1).submit(1)
            wait_until(lambda: any("It keeps its slot" in text for text in records), "the limit of abandoned threads is reached")
            last = fetch.submit(-1)
            gates[0].set()
            equal(last.result(WAIT_S), True, "the next task, once an abandoned thread has come back")
            gates[1].set()
    logging.getLogger("hillock").removeHandler(handler)


def a_worker_whose_threads_are_all_stuck_gives_up(scratch: pathlib.Path) -> None:
    gate = threading.Event()
    with app_on(Broker(scratch / "data").url) as app, mock.patch.multiple(threads, STUCK=0.01, ABANDONED_MAX=1, GIVE_UP=0.1):
        hang = app.register(lambda: gate.wait(WAIT_S), name="hang", concurrency=1)
        for _ in range(2):
            hang.options(execution=0.05, max_attempts=1).submit()
        with raises("TIMEOUT", "all its threads have been stuck"):
            app.run()
        gate.set()


def a_blocked_event_loop_gives_back_the_tasks_that_it_has_not_begun(scratch: pathlib.Path) -> None:
    gate, runs, broker = threading.Event(), [], Broker(scratch / "data")
    with app_on(broker.url) as app:
        @app.register(concurrency=4)
        async def crunch(number: int) -> int:
            runs.append(number)
            return number if number or gate.wait(WAIT_S) else -1
        with app:
            first = crunch.submit(0)
            wait_until(lambda: runs, "the loop is blocked")
            others = [crunch.options(execution=1, max_attempts=1).submit(number) for number in range(1, 9)]
            wait_until(lambda: [worker["state"] for worker in broker.ask("worker", "ls")] == ["stuck"], "the worker is stuck")
            wait_until(lambda: broker.ask("queue", "ls")[0]["ready"] == 8, "the others are back in the queue")
            gate.set()
            equal([task.result(WAIT_S) for task in [first, *others]], list(range(9)), "the results")
            equal((sorted(runs), broker.ask("worker", "ls")[0]["state"]), (list(range(9)), "serving"), "the runs, and the worker")


def tasks_that_wait_for_their_own_function_do_not_deadlock(scratch: pathlib.Path) -> None:
    computing, peak = [], [0]

    def compute() -> int:
        computing.append(None)
        peak[0] = max(peak[0], len(computing))
        time.sleep(0.001)
        computing.pop()
        return 1
    for url in (Broker(scratch / "data").url, "mock://"):
        with app_on(url) as app, mock.patch.object(entries, "STALL", 1000):
            @app.register
            def size(how: str, depth: int) -> int:
                if not depth:
                    return compute()
                if how == "map":
                    return compute() * sum(size.map([how] * 2, [depth - 1] * 2)) + compute()
                below = size.call(how, depth - 1) if how == "call" else (size if how == "submit" else via).submit(how, depth - 1).result()
                return int(below + compute())
            via = app.register(lambda how, depth: size.submit(how, depth).result(), name="via")

            @app.register(concurrency=1)
            async def tree(depth: int) -> int:
                children = [await tree.asubmit(depth - 1) for _ in range(2 if depth else 0)]
                return 1 + sum(await asyncio.gather(*(child.aresult() for child in children)))

            async def on_another_loop() -> None:
                async with app:
                    equal(await (await tree.asubmit(3)).aresult(WAIT_S), 15, "coroutines on the application's loop")
            with app:
                tasks = [size.submit(*args) for args in (("submit", 12), ("call", 5), ("map", 3), ("via", 3))]
                equal([task.result(WAIT_S) for task in tasks], [13, 6, 15, 4], "threads")
                equal(tree.submit(3).result(WAIT_S), 15, "coroutines")
                for _, entry in app._entries:
                    wait_until(lambda: (entry.free, entry.room, entry.lent) == (1, 1, 0), "its slot and credit are as before")
            asyncio.run(on_another_loop())
    equal(peak[0], 1, "functions that computed at once")


def a_slot_is_lent_for_another_worker_only_after_a_stall(scratch: pathlib.Path) -> None:
    with app_on("mock://") as app:
        other, inside = hillock.App("other", "mock://", timeout=29), []

        @app.register
        def ping(depth: int) -> int:
            inside.append(depth)
            pong.submit(depth).result()
            inside.pop()
            return len(inside)
        pong = other.register(lambda depth: depth and ping.submit(depth - 1).result(), name="pong")
        with app, other:
            with mock.patch.object(entries, "STALL", 1000):
                equal(ping.map([0] * 10), [0] * 10, "tasks that were inside while another waited")
            with mock.patch.object(entries, "STALL", 0.01), mock.patch.object(entries.log, "warning") as warning:
                equal(ping.submit(3).result(WAIT_S), 0, "a cycle through another worker")
                contains(warning.call_args.args[0], "takes one more task")


def a_call_of_another_function_keeps_the_slot(scratch: pathlib.Path) -> None:
    with app_on("mock://") as app, mock.patch.object(entries, "STALL", 0.001):
        counts = {"thread": 0, "coroutine": 0}

        @app.register
        async def slow() -> Any:
            await asyncio.sleep(0.03)
            yield 1

        @app.register
        def in_thread(again: bool) -> None:
            if again:  # it uses itself, but does not wait for that
                in_thread.submit(False)
            counts["thread"] = counts["thread"] + sum(slow.stream())

        @app.register(concurrency=1)
        async def in_coroutine(_: int) -> None:
            counts["coroutine"] = counts["coroutine"] + await pause.acall()
        pause = app.register(lambda: time.sleep(0.03) or 1, name="pause")
        with app:
            in_thread.map([True, True])
            in_coroutine.map(range(4))
            wait_until(lambda: counts == {"thread": 4, "coroutine": 4}, "every update has counted")


def map_takes_blobs_and_withdraws_what_is_not_confirmed(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    with app_on(broker.url) as app:
        echo, values = app.register(lambda text: text, name="echo"), ["a", "b" * 1_200_000, "c"]
        with app:
            assert echo.map(values) == values
        broker.process.kill()
        with raises("TIMEOUT", "a confirm"):
            echo.options(timeout=0.05).map(["a"] * 3)
        equal(echo._shared.client()._producer.open, {}, "submissions that are still open")


main([the_checksum_of_long_data_is_folded, quick_tasks_run_in_batches_without_a_prefetch, a_slow_task_in_a_batch_holds_up_nothing,
      a_task_in_a_batch_starts_before_it_extends_or_waits, an_automatic_prefetch_goes_back_behind_a_slow_task,
      a_task_that_crashes_its_worker_in_a_batch_is_charged_alone, a_single_quick_task_is_one_report_whose_acknowledgement_may_be_late,
      coroutines_beside_one_that_crashes_are_charged_once_at_most, a_stop_logs_the_outcomes_that_are_not_acknowledged,
      coroutines_in_a_backlog_do_not_lose_their_last_attempt_to_a_neighbour, the_first_ping_waits_for_half_a_heartbeat_interval,
      a_stuck_thread_is_logged_and_gives_up_its_slot, tasks_that_wait_for_their_own_function_do_not_deadlock,
      a_call_of_another_function_keeps_the_slot, a_worker_whose_threads_are_all_stuck_gives_up,
      a_blocked_event_loop_gives_back_the_tasks_that_it_has_not_begun, an_automatic_prefetch_holds_no_at_most_once_task,
      an_automatic_prefetch_does_not_grow_for_large_payloads,
      a_slot_is_lent_for_another_worker_only_after_a_stall, map_takes_blobs_and_withdraws_what_is_not_confirmed])
