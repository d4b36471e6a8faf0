#!/usr/bin/env python3
"""python_vs_peers.py BUILD_DIR: functions that do nothing, from their submission to their results: Hillock, and Celery and RQ over Redis.

One producer and one worker, in turns; medians. Redis syncs each write, as Hillock does. A worker is one process, which is the peers'
fastest form, except for the two pools, which have a child for each core. It also shows the CPU time that producer and worker spend on a
task, and on echoing 250 kB. ROUNDS (5) sets the runs for each median, and SMALLER (1) divides the number of tasks in a run.
Needs redis-server, python3-celery, python3-redis and python3-rq."""

import contextlib
import gc
import importlib
import os
import pathlib
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path[:0] = [str(ROOT / "clientlib/python"), str(ROOT)]
from tools.bench.medians import ratio, spread  # noqa: E402

hillock, celery, redis, rq = map(importlib.import_module, ("hillock", "celery", "redis", "rq"))
HILLOCK, REDIS = "tcp://127.0.0.1:26401", "redis://127.0.0.1:26402"
ROUNDS, SMALLER = int(os.environ.get("ROUNDS", 5)), int(os.environ.get("SMALLER", 1))


def nothing(x: int) -> int:
    return x


ours, theirs = hillock.App("bench", HILLOCK), celery.Celery("bench", broker=REDIS, backend=REDIS)
theirs.conf.update(task_acks_late=True, worker_prefetch_multiplier=256)
function, task = ours.register(nothing, prefetch=256), theirs.task(name="nothing")(nothing)
untuned, cpu_time = ours.register(nothing, name="untuned"), ours.register(lambda: time.process_time(), name="cpu_time")
echo = ours.register(lambda text: text, name="echo")
pool, prefork = hillock.App("pool", HILLOCK), celery.Celery("prefork", broker=REDIS, backend=REDIS, set_as_current=False)
prefork.conf.update(task_acks_late=True, worker_prefetch_multiplier=256, task_default_queue="prefork")
pooled, preforked = pool.register(nothing), prefork.task(name="preforked")(nothing)
LOOP, SOLO = "Hillock, `submit` in a loop", "Celery, `delay` in a loop"
POOL, PREFORK = "Hillock, process pool, `map`", "Celery, prefork pool, `delay` in a loop"
queue = rq.Queue(connection=redis.from_url(REDIS))
WORKERS: dict[str, Callable[[], object]] = {
    "hillock": ours.run, "celery": lambda: theirs.worker_main(["worker", "--pool=solo", "--without-mingle", "--without-gossip"]),
    POOL: lambda: os.execv(sys.executable, [sys.executable, "-m", "hillock", "worker", "python_vs_peers:pool"]),
    PREFORK: lambda: prefork.worker_main(["worker", "--pool=prefork", "--without-mingle", "--without-gossip", "--hostname=prefork"]),
    "rq": lambda: rq.SimpleWorker([queue], connection=queue.connection).work(logging_level="ERROR")}


def by_rq(count: int) -> object:
    jobs = queue.enqueue_many([queue.prepare_data("__main__.nothing", (number,)) for number in range(count)])
    while jobs[-1].get_status() != "finished":
        time.sleep(0.0002 * count ** 0.5)
    return [job.result for job in jobs]


WAYS: dict[str, tuple[int, Callable[[int], object]]] = {
    "Hillock, `map`": (20000, lambda count: function.map(range(count))),
    "Hillock, `map`; `prefetch` not set": (20000, lambda count: untuned.map(range(count))),
    LOOP: (2000, lambda count: [one.result() for one in [function.submit(x) for x in range(count)]]),
    "Hillock, `call`; not durable": (2000, lambda count: [function.call(x) for x in range(count)]),
    "Celery, `group`": (1000, lambda count: celery.group(task.s(x) for x in range(count))().get()),
    SOLO: (1000, lambda count: [one.get() for one in [task.delay(x) for x in range(count)]]),
    POOL: (20000, lambda count: pooled.map(range(count))),
    PREFORK: (1000, lambda count: [one.get() for one in [preforked.delay(x) for x in range(count)]]),
    "RQ, `enqueue_many`": (500, by_rq)}
WAYS = {name: (max(1, count // SMALLER), way) for name, (count, way) in WAYS.items()}


def seconds(way: Callable[[int], object], count: int) -> float:
    begun = time.perf_counter()
    if way(count) != list(range(count)):
        sys.exit("a result is wrong")
    return time.perf_counter() - begun


def cpu_of_tree(pid: int) -> float:
    """Seconds, of a process and its descendants."""
    ticks = pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2].split()[11:13]
    children = " ".join(path.read_text() for path in pathlib.Path(f"/proc/{pid}/task").glob("*/children")).split()
    return sum(map(int, ticks)) / os.sysconf("SC_CLK_TCK") + sum(cpu_of_tree(int(child)) for child in children)


def cpu_each(work: Callable[[], object], count: int, of_worker: Callable[[], float] = cpu_time.call) -> str:
    def one_round() -> tuple[float, float]:
        worker, producer = of_worker(), time.process_time()
        work()
        return (time.process_time() - producer) / count * 1e6, (of_worker() - worker) / count * 1e6

    return " | ".join(map(spread, zip(*(one_round() for _ in range(ROUNDS)))))


def compare(build: str) -> None:
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # the servers are in sessions of their own, and must be ended here
    with contextlib.ExitStack() as stack:
        data, pids = stack.enter_context(tempfile.TemporaryDirectory()), {}
        os.environ.setdefault("HILLOCKD_HISTORY", "1d")  # as `hillock up` sets it
        os.environ["PYTHONPATH"] = os.pathsep.join([sys.path[0], str(pathlib.Path(__file__).resolve().parent)])
        for command in ([f"{build}/hillockd", "--data", f"{data}/hillock", "--listen", HILLOCK],
                        ["redis-server", "--bind", "127.0.0.1", "--port", "26402", "--dir", data, "--appendonly", "yes",
                         "--appendfsync", "always"], *([sys.executable, __file__, name] for name in WORKERS)):
            pids[command[-1]] = stack.enter_context(subprocess.Popen(command, stdout=subprocess.DEVNULL, start_new_session=True)).pid
            stack.callback(os.killpg, pids[command[-1]], signal.SIGKILL)
            time.sleep(1)
        stack.callback(hillock.close)
        stack.callback(gc.collect)  # results of Celery speak to Redis when they go
        single = {name: [seconds(way, 1) * 1000 for _ in range(1 + ROUNDS)][1:] for name, (_, way) in WAYS.items()}
        turns = [{name: count / seconds(way, count) for name, (count, way) in WAYS.items()} for _ in range(ROUNDS)]

        mapped, echoes = max(1, 50000 // SMALLER), max(1, 100 // SMALLER)
        costs = {"an empty task of `map`": cpu_each(lambda: function.map(range(mapped)), mapped),
                 "echoing 250 kB": cpu_each(lambda: [echo.submit("x" * 250_000).result() for _ in range(echoes)], echoes)}
        for name in (POOL, PREFORK):
            count, way = WAYS[name]
            costs[name] = cpu_each(lambda: way(count), count, lambda: cpu_of_tree(pids[name]))

    rates = {name: [turn[name] for turn in turns] for name in WAYS}
    print(f"Celery {celery.__version__} and RQ {rq.VERSION}\n\n| | tasks per round | tasks/s | one alone, ms |\n|---|---|---|---|")
    for name, (count, _) in WAYS.items():
        print(f"| {name} | {count:,} | {spread(rates[name])} | {spread(single[name])} |")
    print(f"\n{LOOP} / the better loop of Celery: {ratio(rates[LOOP], max(rates[SOLO], rates[PREFORK], key=statistics.median))}")

    print("\n| CPU time, us | producer | worker |\n|---|---|---|")
    for name, cost in costs.items():
        print(f"| {name} | {cost} |")


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    WORKERS.get(sys.argv[1], lambda: compare(sys.argv[1]))()
