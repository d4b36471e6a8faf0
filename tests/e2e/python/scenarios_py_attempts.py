"""What a Python worker knows about attempts: which one is the last, and that a handler which was never called has not used one.

Usage: run.py scenarios_py_attempts BUILD_DIR [TEST...]"""

import asyncio
import contextlib
import importlib
import os
import pathlib
import queue
import sys
from unittest import mock

from broker import WAIT_S, Broker, Process, equal, main, wait_until
from package import hillock, python_with
from pooled import command, notes, with_broker


def flags_of(url: str, error: Exception, by_task: dict[str, object], postponed: int = 0, **options: object) -> tuple[str, str]:
    """`last_attempt` in each run of a function that always fails, and in its on_failure hook. L stands for True."""
    app, seen, hooked = hillock.App("last", url), [], []
    app.on_failure(lambda ctx, _: hooked.append(ctx.last_attempt))

    @app.register(name="f", backoff=0.001, **options)
    def fail(ctx: hillock.Context) -> None:
        seen.append(ctx.last_attempt)
        raise hillock.Retry(0) if len(seen) <= postponed else error

    with app, contextlib.suppress(hillock.Internal, hillock.Permanent):
        hillock.find("last", "f", url=url).options(**by_task).submit().result(WAIT_S)
    return "".join(".L"[flag] for flag in seen), "".join(".L"[flag] for flag in hooked)


@with_broker()
def handlers_and_hooks_know_the_last_attempt(broker: Broker) -> None:
    for url in (broker.url, "mock://"):
        equal(flags_of(url, KeyError(), {}), ("....L", "....L"), f"the queue's limit at {url}")
        equal(flags_of(url, KeyError(), {"max_attempts": 2}, postponed=2), ("...L", ".L"), "the task's limit, after two postponements")
        equal(flags_of(url, KeyError(), {"at_most_once": True}), ("L", "L"), "at most once")
        equal(flags_of(url, KeyError(), {}, max_attempts=1), ("L", "L"), "a policy of one attempt")
        equal(flags_of(url, KeyError(), {}, postponed=2, max_attempts=2), ("...L", ".L"), "a policy below the queue's limit")
        equal(flags_of(url, KeyError(), {}, max_attempts=7), ("......L", "......L"), "a policy above the queue's limit")
        equal(flags_of(url, KeyError(), {}, no_retry_on=KeyError), (".", "L"), "an exception that the policy does not retry")
        equal(flags_of(url, hillock.Permanent(), {}), (".", "L"), "Permanent")


FAILING = """
import hillock
from pooled_app import note
app = hillock.App("shop")

@app.register(max_attempts=3)
def single(ctx: hillock.Context) -> None:
    note("single", int(ctx.last_attempt))
    raise KeyError

@app.batch(2, max_attempts=3)
def batch(numbers: list[int], ctx: hillock.Context) -> list[Exception]:
    note("batch", int(ctx.batch[0].last_attempt))
    return [KeyError()]
"""


@with_broker()
def child_processes_and_batches_know_the_last_attempt(_: Broker) -> None:
    pathlib.Path("jobs.py").write_text(FAILING)
    hillock.find("shop").single.submit()
    hillock.find("shop").batch.submit(1)
    command("jobs:app", "--processes", 1)
    equal((notes("single", 3), notes("batch", 3)), ([0, 0, 1], [0, 0, 1]), "last_attempt in each run")


BLOCKING = """
import sys
if sys.argv[1:] == ["gevent"]:
    from gevent import monkey
    monkey.patch_all()
import asyncio, ctypes, hillock
app = hillock.App("shop")
hillock._worker._turn.TOGETHER = 600  # a slow disk must not let first attempts start together

def block(ctx: hillock.Context):
    with open("called", "a") as file:
        file.write("1\\n")
    ctypes.CDLL(None).sleep(600)  # gevent does not patch it

async def coroutine(ctx: hillock.Context):
    block(ctx)

async def low_level():
    client = hillock.Client()
    await client.served(await client.serve("shop.f", coroutine, concurrency=8))

app.register(block if sys.argv[1:] == ["gevent"] else coroutine, name="f", concurrency=8)
asyncio.run(low_level()) if sys.argv[1:] == ["client"] else app.run()
"""


def check_waiting_tasks(broker: Broker, how: str, **options: object) -> None:
    pathlib.Path("jobs.py").write_text(BLOCKING)
    pathlib.Path("called").unlink(missing_ok=True)
    tasks = [hillock.find("shop").f.options(**options).submit() for _ in range(6)]
    if how == "processes":
        worker = command("jobs:app", "--processes", 1)
    else:
        worker = Process([python_with("gevent") if how == "gevent" else sys.executable, "jobs.py", how], env=os.environ)

    def shown(field: str) -> list[object]:
        return [broker.ask("task", "show", task.id)[field] for task in tasks]
    notes("called", 1)
    wait_until(lambda: shown("state")[0] == "started", "the start of the first task")
    worker.kill_group()
    wait_until(lambda: not {"started", "leased"} & set(shown("state")), "the end of the leases")

    equal(shown("failed"), [1, 0, 0, 0, 0, 0], f"the failures with {how} and {options}")
    for task in tasks:
        task.cancel()


@with_broker(heartbeat="1s")
def a_task_behind_a_handler_that_blocks_counts_no_failure(broker: Broker) -> None:
    for how in ("app", "client", "processes", "gevent"):
        check_waiting_tasks(broker, how)
        check_waiting_tasks(broker, how, max_attempts=2)  # the broker asks for an awaited Start


def a_task_that_has_lost_a_worker_starts_alone_on_a_slow_link(_: pathlib.Path) -> None:
    """No Start is ever answered here, so no handler is called."""
    turns = importlib.import_module("hillock._worker._turn")

    async def admitted(*marks: bool) -> int:
        loop = asyncio.get_running_loop()
        turn, worker = turns.Turn(loop, loop.call_soon), mock.Mock()
        waiting = [mock.Mock(task=1, attempt=2, starts_alone=alone, is_deferrable=False, arrived_at=loop.time(), priority=4, arrival=place,
                             entry="entry", worker=worker, last_attempt=False) for place, alone in enumerate(marks)]

        def start_waiting(_entry: str) -> None:
            while waiting and turn.admits(waiting[0]):
                turn.enter(waiting.pop(0))
        worker.start_waiting.side_effect = start_waiting
        start_waiting("entry")
        equal(len(turn.starting), 1, "the tasks that start at once")

        with mock.patch.object(turns, "TOGETHER", 0):
            turn.answered()
        return len(turn.starting)

    lines = (False, False, False), (False, False, True), (True, False, False), (True, True)
    equal([asyncio.run(admitted(*marks)) for marks in lines], [3, 2, 1, 1], "the started tasks")


def show_has_the_progress_of_the_running_attempt(scratch: pathlib.Path) -> None:
    def progress(task: hillock.Task) -> tuple[float, str]:
        record = task.show()
        return record.progress, record.progress_text

    for url in (Broker(scratch / "data").url, "mock://"):
        app, orders = hillock.App("shown", url), queue.SimpleQueue()

        @app.register(backoff=0.001)
        def scan(ctx: hillock.Context) -> None:
            while order := orders.get(timeout=WAIT_S):
                ctx.progress(*order)
            if ctx.attempt == 1:
                raise OSError("the paper is jammed")

        with app:
            equal(progress(task := scan.submit()), (0, ""), "before the first report")
            orders.put((0.25, "page 1 of 4 ✓"))
            wait_until(lambda: progress(task) == (0.25, "page 1 of 4 ✓"), f"the progress at {url}")

            orders.put(None)
            wait_until(lambda: task.show().deliveries == 2, "the retry")
            equal(progress(task), (0, ""), f"in the next attempt at {url}")

            orders.put((1, "x" * 200))
            wait_until(lambda: progress(task) == (1, "x" * 96), f"the beginning of a long text at {url}")
            orders.put(None)
            task.result(WAIT_S)
        hillock.close()


main([handlers_and_hooks_know_the_last_attempt, child_processes_and_batches_know_the_last_attempt,
      a_task_behind_a_handler_that_blocks_counts_no_failure, a_task_that_has_lost_a_worker_starts_alone_on_a_slow_link,
      show_has_the_progress_of_the_running_attempt])
