"""The functions of a Python worker share its processes: what it takes from the broker, in which order, and how it gives tasks back.

Usage: run.py scenarios_py_sharing BUILD_DIR [TEST...]"""

import pathlib
import signal
import sys

from broker import WAIT_S, Broker, Process, equal, main, wait_until
from package import hillock
from pooled import command, notes, results, with_broker

JOBS = """
import os, hillock
from pooled_app import gate, note
app = hillock.App("shop")

def work(number: int = 0, until: str = "") -> int:
    note("ran", number)
    if until:
        gate(until)
    return os.getpid()

for name, options in %r.items():
    app.register(work, name=name, **options)

@app.register
def parent() -> int:
    return hillock.find("shop", "a").submit().result()
"""
shop = hillock.find("shop")


def worker(processes: int, **functions: dict[str, object]) -> Process:
    pathlib.Path("jobs.py").write_text(JOBS % functions)
    process = command("jobs:app", "--processes", processes)
    process.wait_for("shop serves ")
    return process


def leases(broker: Broker) -> list[int]:
    return sorted(row["leased"] for row in broker.ask("worker", "ls"))


def open_gate(name: str = "go") -> None:
    pathlib.Path(name).touch()


@with_broker()
def a_busy_worker_leaves_tasks_and_calls_to_an_idle_one(broker: Broker) -> None:
    functions: dict[str, dict[str, object]] = {"a": {}, "b": {}, "limited": {"concurrency": 1}, "queued": {"queue": "serial"}}
    broker.run("queue", "create", "serial", "--concurrency", 1)
    worker(2, **functions)
    long = [shop.a.submit(0, "go") for _ in range(2)]
    notes("ran", 2)

    # A task that waited in the busy worker would take the only place of its queue, and so stop that queue for every worker.
    queued = [shop.queued.options(queue="serial").submit() for _ in range(3)]
    tasks = [*queued, shop.b.submit(), shop.limited.submit()]
    worker(1, **functions)
    pids = {*results(tasks), *(function.call() for function in (shop.a, shop.b, shop.limited) for _ in range(3))}

    equal((len(pids), [task.ready() for task in long]), (1, [False, False]), "the idle worker's one process, and the long tasks")
    equal({broker.ask("task", "show", task.id)["acquired"] for task in tasks}, {1}, "the deliveries")
    open_gate()
    results(long)


@with_broker()
def a_worker_that_is_busy_with_a_call_holds_no_task(broker: Broker) -> None:
    worker(1, a={}, b={})
    caller = Process([sys.executable, "-c", "import hillock; hillock.find('shop').a.call(0, 'go')"])
    notes("ran", 1)
    task = shop.b.submit()

    worker(1, a={}, b={})
    task.result(WAIT_S)
    equal(caller.process.poll(), None, "the call is still running")


@with_broker()
def priorities_hold_among_200_functions(_: Broker) -> None:
    functions: dict[str, dict[str, object]] = {f"f{number}": {} for number in range(200)}
    tasks = [getattr(shop, f"f{number}").options(priority=number // 20).submit(number // 20) for number in range(0, 200, 4)]
    worker(1, **functions)
    results(tasks)
    equal(notes("ran"), sorted(notes("ran"), reverse=True), "the priorities in the order of the runs")


@with_broker()
def a_limit_holds_and_leaves_the_other_slots_to_others(broker: Broker) -> None:
    limited = [shop.limited.options(priority=9).submit(1, "go") for _ in range(5)]
    worker(3, a={}, limited={"concurrency": 1})
    others = [shop.a.submit(2, "go") for _ in range(5)]
    equal((sorted(notes("ran", 3)), leases(broker)), ([1, 2, 2], [3]), "what runs, and what the worker holds")

    open_gate()
    results(limited + others)
    equal({broker.ask("task", "show", task.id)["acquired"] for task in limited + others}, {1}, "the deliveries")


@with_broker()
def a_parent_that_waits_leaves_its_slot_to_its_child(_: Broker) -> None:
    worker(1, a={})
    equal(len(results([shop.parent.submit() for _ in range(3)])), 3, "the results")


@with_broker()
def prefetched_tasks_run_by_priority_and_then_arrival(broker: Broker) -> None:
    worker(1, a={"prefetch": 10}, b={"prefetch": 10})
    tasks = [shop.a.submit(0, "go")]
    notes("ran", 1)
    for number, (function, priority) in enumerate([(shop.a, 1), (shop.a, 1), (shop.b, 1), (shop.b, 9), (shop.a, 9), (shop.a, 1)], 1):
        tasks.append(function.options(priority=priority).submit(number))
        wait_until(lambda: leases(broker) == [len(tasks)], "the delivery")

    open_gate()
    results(tasks)
    equal(notes("ran"), [0, 4, 5, 1, 2, 3, 6], "the order")


@with_broker()
def a_stop_keeps_the_order_of_prefetched_tasks(broker: Broker) -> None:
    options: dict[str, object] = {"prefetch": 4, "queue": "both"}
    first = worker(1, a=options, b=options)
    tasks = [shop.a.options(queue="both").submit(0, "go")]
    notes("ran", 1)
    for number in range(1, 7):
        tasks.append((shop.a, shop.b)[number % 2].options(queue="both").submit(number))
        wait_until(lambda: leases(broker) == [len(tasks)], "the delivery")

    first.process.send_signal(signal.SIGTERM)
    wait_until(lambda: leases(broker) == [1], "the return of the prefetched tasks")
    open_gate()
    equal(first.end(), 0, first.text)

    worker(1, a={"queue": "both"}, b={"queue": "both"})
    results(tasks)
    equal(notes("ran"), list(range(7)), "the order")


main([a_busy_worker_leaves_tasks_and_calls_to_an_idle_one, a_worker_that_is_busy_with_a_call_holds_no_task,
      priorities_hold_among_200_functions, a_limit_holds_and_leaves_the_other_slots_to_others,
      a_parent_that_waits_leaves_its_slot_to_its_child, prefetched_tasks_run_by_priority_and_then_arrival,
      a_stop_keeps_the_order_of_prefetched_tasks])
