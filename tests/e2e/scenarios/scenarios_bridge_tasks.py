"""Tasks over a bridge: Python functions are served below and submitted above.

Usage: run.py scenarios_bridge_tasks BUILD_DIR [TEST...]. HILLOCK_BRIDGE_KILLS sets the length of the storm."""

import asyncio
import functools
import os
import pathlib
import random
import signal
import time
from collections.abc import AsyncIterator, Callable, Iterator
from typing import Any

from broker import HILLOCK, WAIT_S, Broker, Process, contains, equal, main, wait_until
from package import hillock, raises

PATIENT = {"heartbeat": "10s", "cancel_grace": "1m"}


def bridge(below: Broker, above: Broker, *more: object, **how: object) -> Process:
    process = Process([HILLOCK, "bridge", "--from", below.url, "--to", above.url, "--tasks", "lab.*", *more], **how)
    process.wait_for("joined")
    return process


def shows(broker: Broker, task: int, **want: object) -> None:
    wait_until(lambda: broker.run("task", "show", task, status=None).returncode == 0, f"task {task}")
    wait_until(lambda: want.items() <= broker.ask("task", "show", task).items(), f"task {task} with {want}")


def counts(broker: Broker, queue: str, **want: int) -> None:
    wait_until(lambda: want.items() <= broker.ask("queue", "show", queue).items(), f"{queue} with {want}")


class World:
    """`runs` has the context of each run; `lab.held` goes on once `open` is set."""

    def __init__(self, scratch: pathlib.Path) -> None:
        self.scratch, self.open = scratch, False
        self.below, self.above = (Broker(scratch / name, **PATIENT) for name in ("below", "above"))
        self.app = hillock.App("lab", self.below.url, params={"gpu": "A100"}, grace=0)
        self.runs: list[Any] = []

        @self.app.register(concurrency=1)
        async def held(job: hillock.Context) -> AsyncIterator[int]:
            self.runs.append(job)
            yield 0
            while not self.open:
                job.progress(0.5, "half")
                job.log("waiting")
                await asyncio.sleep(0.02)
            yield 1

        @self.app.register
        def twice(data: bytes) -> bytes:
            return data * 2

        @self.app.register
        def items(job: hillock.Context, count: int, first: int = 1, size: int = 1, fail: int = 0) -> Iterator[str]:
            self.runs.append(job)
            for number in range(count):
                if number == len(self.runs) <= fail:
                    raise hillock.Transient("not yet", app_code=7)
                yield str(number).ljust(size if number else first)

    def bridge(self, *more: object) -> Process:
        return bridge(self.below, self.above, *more)

    def find(self, name: str, **options: object) -> Any:
        return hillock.find("lab", name, url=self.above.url, returns=bytes if name == "twice" else Any).options(**options)

    def begun(self, **options: object) -> Any:
        task = self.find("held", **options).submit()
        shows(self.above, task.id, state="started", yields=1)
        return task

    def restart(self, name: str) -> None:
        old = getattr(self, name)
        old.kill_group()
        setattr(self, name, Broker(old.data, port=old.port, **PATIENT))


def world(test: Callable[[World], None]) -> Callable[[pathlib.Path], None]:
    @functools.wraps(test)
    def run(scratch: pathlib.Path) -> None:
        w = World(scratch)
        try:
            with w.app:
                test(w)
        finally:
            hillock.close()
    return run


def stop(process: Process) -> None:
    equal(process.end(signal.SIGTERM), 0, process.text)


@world
def a_task_goes_down_with_its_options_and_its_news_come_up(w: World) -> None:
    w.below.worker("lab.held", "exit 1", "--param", "gpu=T4", "--concurrency", "8")
    w.below.worker("private", "cat")
    wait_until(lambda: len(w.below.ask("directory", "ls")) == 5, "all workers")
    link, trace = w.bridge(), f"00-{'a' * 32}-{'b' * 16}-01"
    task = w.begun(priority=9, trace=trace, headers={"a": "b"}, require='gpu == "A100"', max_attempts=1)
    equal((w.runs[0].trace, w.runs[0].headers), (trace, {"a": "b"}), "what the worker sees")
    shows(w.below, w.runs[0].task, priority=w.above.ask("task", "show", task.id)["priority"])
    missing = {("progress", b"half", 0.5), ("log", b"waiting", 1), ("yield", b"0", 0)}
    for update in task.updates(WAIT_S):
        missing.discard((update.kind, update.data, update.number))
        w.open = not missing
    equal((missing, list(task.yields(WAIT_S))), (set(), [0, 1]), "updates")
    equal(w.find("twice").call(b"a"), b"aa", "a call")
    equal(len(w.above.ask("directory", "ls")), 4, "entries that were asked for")
    with raises("INVALID_INPUT", "bridge.*"):
        w.find("twice", require="has(bridge.via)").submit(b"").result(WAIT_S)
    contains(w.above.run("bridge", "--from", w.below.url, "--to", w.above.url, "--tasks", "la*", status=None).stderr, "use TYPE")
    stop(link)


@world
def the_last_attempt_is_that_of_the_broker_above(w: World) -> None:
    seen = w.scratch / "seen"
    w.below.worker("lab.fails", f"echo $HILLOCK_LAST_ATTEMPT >>{seen}; exit 1")
    w.above.run("queue", "create", "lab.fails", "--max-attempts", 3)
    link = w.bridge()
    shows(w.above, w.above.ask("submit", "lab.fails", "-p", "x")["id"], state="dead")
    equal(seen.read_text().split(), ["0", "0", "1"], "HILLOCK_LAST_ATTEMPT")

    flags: list[bool] = []

    def fail(job: Any) -> None:
        flags.append(job.last_attempt)
        raise hillock.Transient("as the test has asked")
    w.above.run("queue", "create", "lab.raises", "--max-attempts", 3)
    with hillock.blocking.Client(w.below.url) as client:
        client.serve("lab.raises", fail)
        shows(w.above, w.above.ask("submit", "lab.raises", "-p", "x")["id"], state="dead")
    equal(flags, [False, False, True], "last_attempt in Python")
    stop(link)


@world
def large_things_cross_as_blobs(w: World) -> None:
    folder, data = w.scratch / "tmp", os.urandom((1 << 20) + 1)
    link = bridge(w.below, w.above, env={**os.environ, "TMPDIR": str(folder)})
    task = w.find("items").submit(70, first=2 << 20, size=20000)
    link.wait_for("refused lab.items .*TMPDIR")
    counts(w.below, "lab.items", done_total=1)  # more has come behind the first than the bridge keeps
    folder.mkdir()
    equal([(int(item.strip()), len(item)) for item in task.yields(WAIT_S)], list(enumerate([2 << 20] + [20000] * 69)), "yields")
    equal(w.find("twice").submit(data).result(WAIT_S) == data * 2, True, "payload and result")
    equal(list(folder.iterdir()), [], "files that are left")
    stop(link)


@world
def yields_go_on_where_another_worker_has_stopped(w: World) -> None:
    task = w.find("items").submit(4)
    w.above.worker("lab.items", "echo yield 10 >&3; echo yield 11 >&3; exit 1", "--count", "1").end()
    link = w.bridge()
    equal(list(task.yields(WAIT_S)), [10, 11, "2", "3"], "yields")
    once = w.begun(never_again=True)
    link.kill_group()
    link = w.bridge()
    with raises("LOST"):
        once.result(WAIT_S)
    equal(len(w.runs), 2, "runs")
    stop(link)


def a_bridge_with_few_rights_says_so_and_loses_nothing(scratch: pathlib.Path) -> None:
    below, above = Broker(scratch / "below", **PATIENT), Broker(scratch / "above", **PATIENT)
    ops = "--token-file", scratch / "ops"
    ops[1].write_text(below.ask("principal", "add", "ops", "--admin", "--with-token")["secret"])
    (scratch / "link").write_text(below.ask(*ops, "principal", "add", "link", "--with-token")["secret"])
    for verb in ("submit", "control"):
        below.run(*ops, "acl", "add", "deny", "link", verb, "*")
    below.worker("lab.x", f"mkdir {scratch}/tried && exit 1; cat", *ops)
    link = bridge(below, above, "--from-token-file", scratch / "link")
    task = above.ask("submit", "lab.x", "-p", "x")["id"]
    link.wait_for("refused lab.x .*PERMISSION")
    below.run(*ops, "acl", "rm", "link", "submit", "*")
    shows(above, task, state="done", failed=1)
    stop(link)


def the_key_of_a_forwarded_task_outlasts_an_automatic_window(scratch: pathlib.Path) -> None:
    below, above = Broker(scratch / "below", size="auto", **PATIENT), Broker(scratch / "above", **PATIENT)
    equal(below.ask("stats")["rate_keys_stay_seconds"], 3600, "the broker's window")
    below.worker("lab.x", "cat")
    link = bridge(below, above)
    shows(above, above.ask("submit", "lab.x", "-p", "x")["id"], state="done")
    equal(below.ask("stats")["rate_keys_stay_seconds"], 86400, "the window of the bridge's key")
    stop(link)


@world
def retries_do_not_multiply(w: World) -> None:
    link = w.bridge()
    with raises("INVALID_INPUT", "argument count: want int"):
        w.find("items").submit("x").result(WAIT_S)
    task = w.find("items", max_attempts=3).submit(9, fail=4)
    with raises("TRANSIENT", "not yet"):
        task.result(WAIT_S)
    shows(w.above, task.id, state="dead", app_code=7)
    equal((len(w.runs), len({job.task for job in w.runs})), (3, 1), "runs, and tasks below")
    w.below.run("dlq", "purge", "lab.items", "--yes")
    w.above.run("task", "retry", task.id)
    equal((list(task.yields(WAIT_S)), len(w.runs)), (list("012345678"), 5), "yields and runs after the operator's retry")
    stop(link)


@world
def cancels_cross_both_ways(w: World) -> None:
    link = w.bridge()
    for verb, below in (("cancel", False), ("interrupt", False), ("cancel", True)):
        task = w.begun()
        (w.below if below else w.above).run("task", verb, w.runs[-1].task if below else task.id)
        with raises("CANCELLED"):
            task.result(WAIT_S)
        shows(w.below, w.runs[-1].task, state="cancelled")
    with raises("TIMEOUT"):
        w.find("held", execution=0.1, max_attempts=1).submit().result(WAIT_S)
    counts(w.below, "lab.held", leased=0, ready=0)
    task = w.begun()
    w.above.run("task", "pause", task.id)
    shows(w.below, w.runs[-1].task, phase="pausing")
    w.open = True
    shows(w.above, task.id, phase="paused")
    w.above.run("task", "resume", task.id)
    equal(list(task.yields(WAIT_S)), [0, 1], "after a pause")
    stop(link)


@world
def work_below_outlives_the_bridge_and_the_broker_above(w: World) -> None:
    link = w.bridge()
    task = w.begun()
    link.kill_group()
    shows(w.above, task.id, state="ready")
    link = w.bridge("--grace", "0")
    shows(w.above, task.id, state="started")
    w.restart("above")
    shows(w.above, task.id, state="started", progress=0.5)
    stop(link)
    w.open = True
    shows(w.below, w.runs[0].task, state="done")
    link = w.bridge()
    equal((list(task.yields(WAIT_S)), len(w.runs)), ([0, 1], 1), "yields and runs")
    stop(link)


@world
def a_storm_of_kills_loses_and_doubles_nothing(w: World) -> None:
    link, tasks = w.bridge(), []
    for turn in range(int(os.environ.get("HILLOCK_BRIDGE_KILLS", "3"))):
        tasks += [w.find("items", max_attempts=1000).submit(20, 1 if number else 1 << 20) for number in range(15)]
        time.sleep(random.random() ** 4 / 5)
        if turn % 3:
            w.restart(("above", "below")[turn % 3 - 1])
        else:
            link.kill_group()
            link = w.bridge()
    for task in tasks:
        equal([int(item.strip()) for item in task.yields(WAIT_S)], list(range(20)), f"yields of task {task.id}")
    equal(len({job.task for job in w.runs}), len(tasks), "tasks below")
    stop(link)


@world
def a_stop_lets_work_end_and_gives_back_the_rest(w: World) -> None:
    link = w.bridge("--in-flight", 3, "--grace", "1m")
    tasks = [w.begun(), *(w.find("held", max_attempts=1).submit() for _ in range(5))]
    counts(w.below, "lab.held", ready=2)
    counts(w.above, "lab.held", ready=3, leased=3)
    link.process.terminate()
    counts(w.above, "lab.held", ready=5)
    w.open = True
    equal((link.end(), list(tasks[0].yields(WAIT_S)), len(w.runs)), (0, [0, 1], 1), "exit, yields, runs")
    link = w.bridge()
    equal(([list(task.yields(WAIT_S)) for task in tasks], len(w.runs)), ([[0, 1]] * 6, 6), "yields and runs with the next bridge")
    w.above.run("worker", "stop", "hillock bridge")
    equal(link.end(), 0, "asked by the operator")


@world
def an_ordinary_task_loses_no_attempt_to_a_full_or_absent_broker(w: World) -> None:
    link = w.bridge("--patience", "100ms")
    first = w.begun()
    w.below.run("queue", "set", "lab.held", "--length-max", 1)
    tasks = [w.find("held", max_attempts=1).submit() for _ in range(2)]
    link.wait_for("refused lab.held .*QUEUE_FULL")
    w.above.worker("lab.held", "echo 5", "--concurrency", "100")
    equal([task.result(WAIT_S) for task in tasks], [5, 5], "by another worker")
    w.below.kill_group()
    equal((first.result(WAIT_S), w.above.ask("task", "show", first.id)["failed"]), (5, 0), "and what was in work")
    w.restart("below")
    shows(w.below, w.runs[0].task, state="cancelled")
    stop(link)


@world
def a_task_stays_above_while_its_queue_below_is_closed(w: World) -> None:
    link = w.bridge("--patience", "100ms")
    first = w.begun()
    w.below.run("queue", "close", "lab.held")
    waiting = w.find("held", max_attempts=1).submit()
    link.wait_for("refused lab.held .*QUEUE_FULL")
    w.open = True
    first.result(WAIT_S)

    w.below.run("queue", "open", "lab.held")
    waiting.result(WAIT_S)
    equal(w.above.ask("task", "show", waiting.id)["failed"], 0, "its failed attempts")
    stop(link)


@world
def a_forwarded_task_with_one_attempt_never_runs_twice(w: World) -> None:
    """The second task waits below, where it can start at any time without the broker above hearing of it."""
    link = w.bridge()
    tasks = [w.begun(max_attempts=1), w.find("held", max_attempts=1).submit()]
    counts(w.below, "lab.held", ready=1)
    link.kill_group()
    w.above.worker("lab.held", "echo 5")
    for task in tasks:
        shows(w.above, task.id, state="dead", failed=1)


@world
def a_run_that_the_bridge_leaves_behind_uses_its_attempt(w: World) -> None:
    link = w.bridge("--grace", "0")
    task = w.begun(max_attempts=1)
    stop(link)
    with raises("TRANSIENT", "stopped; the task may have run"):
        task.result(WAIT_S)


@world
def a_run_at_an_unreachable_broker_uses_its_attempt(w: World) -> None:
    link = w.bridge("--start-timeout", "100ms")
    task = w.begun(max_attempts=1)
    w.above.worker("lab.held", "echo 5")
    w.below.kill_group()
    with raises("TRANSIENT", "may have run"):
        task.result(WAIT_S)
    stop(link)


@world
def waiting_below_uses_no_attempt_timeout_and_ends_at_the_expiry(w: World) -> None:
    link = w.bridge()
    first = w.begun()
    timed, expiring = w.find("held", max_attempts=1, execution=2).submit(), w.find("held", expires=3).submit()
    shows(w.above, expiring.id, state="expired", failed=0)
    w.open = True
    equal(([list(task.yields(WAIT_S)) for task in (first, timed)], len(w.runs)), ([[0, 1]] * 2, 2), "yields and runs")
    stop(link)


@world
def no_task_goes_round_a_ring(w: World) -> None:
    third = Broker(w.scratch / "third", **PATIENT)
    w.above.worker("lab.items", "true")
    links = [bridge(*ends) for ends in ((w.below, third), (third, w.above), (w.above, w.below), (w.above, third))]
    wait_until(lambda: len(w.below.ask("directory", "resolve", "lab.items")) == 2, "a way back")
    equal(w.find("twice").submit(b"a").result(WAIT_S), b"aa", "over two bridges")
    w.find("items").map([1] * 20)
    equal([one.ask("queue", "show", "lab.items")["submitted_total"] for one in (w.above, third, w.below)],
          [20, len(w.runs), len(w.runs)], "tasks at each broker")
    equal(len(w.runs) > 0, True, "some have crossed")
    for link in links:
        stop(link)


main([a_task_goes_down_with_its_options_and_its_news_come_up, the_last_attempt_is_that_of_the_broker_above,
      large_things_cross_as_blobs, retries_do_not_multiply, cancels_cross_both_ways,
      yields_go_on_where_another_worker_has_stopped, a_bridge_with_few_rights_says_so_and_loses_nothing,
      work_below_outlives_the_bridge_and_the_broker_above, a_storm_of_kills_loses_and_doubles_nothing,
      a_stop_lets_work_end_and_gives_back_the_rest, an_ordinary_task_loses_no_attempt_to_a_full_or_absent_broker,
      a_task_stays_above_while_its_queue_below_is_closed, no_task_goes_round_a_ring, a_run_that_the_bridge_leaves_behind_uses_its_attempt,
      a_forwarded_task_with_one_attempt_never_runs_twice, a_run_at_an_unreachable_broker_uses_its_attempt,
      waiting_below_uses_no_attempt_timeout_and_ends_at_the_expiry, the_key_of_a_forwarded_task_outlasts_an_automatic_window])
