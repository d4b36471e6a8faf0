"""The end of a worker's processes while functions, or threads that they have started, are still running.

Usage: run.py long_py_stops BUILD_DIR [TEST...]"""

import os
import pathlib
import signal
import sys

from broker import WAIT_S, Broker, Process, contains, equal, main, wait_until
from package import hillock
from pooled import command, notes, results, wait_until_gone, with_broker

PRELUDE = """
import asyncio, atexit, concurrent.futures as cf, hillock, multiprocessing, os, sys, threading, time
app = hillock.App("app", grace=0.05)
def note(name):
    with open(name, "a") as file: file.write(f"{os.getpid()}\\n")
def hang(): note("hung"); time.sleep(1000)
"""


def stopped(source: str, hung: int) -> Process:
    """Runs a program with the task `f`, and stops it when `hung` functions hang. Every process with such a function must end."""
    pathlib.Path("program.py").write_text(PRELUDE + source)
    program = Process([sys.executable, "program.py"], env={**os.environ, "HILLOCK_URL": "mock://"})
    pids = notes("hung", hung)
    program.process.terminate()
    program.process.wait(WAIT_S)
    wait_until_gone(pids)
    program.end()
    return program


@with_broker()
def abandoned_functions_do_not_hold_up_the_exit(_: Broker) -> None:
    program = stopped("""
shared, spawn = cf.ThreadPoolExecutor(1), multiprocessing.get_context("spawn")
@app.register(concurrency=4)
def f(kind):
    if kind == "shared": shared.submit(hang).result()
    if kind == "process": (process := spawn.Process(target=hang)).start(); process.join()
    with cf.ThreadPoolExecutor(1) if kind == "threads" else cf.ProcessPoolExecutor(1, spawn) as pool: pool.submit(hang).result()
@app.register
async def g(): await asyncio.to_thread(hang)
if __name__ == "__main__":
    shared.submit(int).result()
    atexit.register(print, "atexit")
    g.submit(), [f.submit(kind) for kind in ("shared", "process", "threads", "processes")]
    app.run()
    print("after")
    sys.exit(3)""", 5)
    equal((program.process.returncode, program.output().split()), (3, ["after", "atexit"]), program.text)
    equal([program.text.count(f"(app.{name}) is still running after the grace period") for name in "fg"], [4, 1], program.text)
    equal("Exception ignored" in program.text, False, program.text)


@with_broker()
def only_the_processes_of_abandoned_functions_are_killed(_: Broker) -> None:
    for method in ("fork", "spawn", "forkserver"):
        pathlib.Path("hung").unlink(missing_ok=True)
        program = stopped(f"""
context = multiprocessing.get_context("{method}")
def work():
    while not os.path.exists("stopped-{method}"): time.sleep(0.01)
    time.sleep(1.5); print("own")
@app.register
def f(): (process := context.Process(target=hang)).start(); process.join()
if __name__ == "__main__":
    context.Process(target=work).start()
    f.submit()
    app.run()
    note("stopped-{method}")""", 1)
        equal((program.process.returncode, program.output().split()), (0, ["own"]), program.text)


@with_broker()
def shared_process_pools_do_not_hold_up_the_exit(_: Broker) -> None:
    for stuck, other in (("processes", "threads"), ("threads", "processes")):
        pathlib.Path("hung").unlink(missing_ok=True)
        program = stopped(f"""
@app.register
def f(): {stuck}.submit(hang).result()
def work(): time.sleep(1.5); print("own")
if __name__ == "__main__":
    processes, threads = cf.ProcessPoolExecutor(1, multiprocessing.get_context("spawn")), cf.ThreadPoolExecutor(1)
    processes.submit(int).result(), threads.submit(int).result()
    f.submit()
    app.run()
    {other}.submit(work)""", 1)
        equal((program.process.returncode, program.output().split()), (0, ["own"]), program.text)


@with_broker()
def a_pool_from_before_the_worker_ends_without_the_programs_other_processes(_: Broker) -> None:
    program = stopped("""
fork = multiprocessing.get_context("fork")
def work():
    while not os.path.exists("stopped"): time.sleep(0.01)
    time.sleep(1.5); print("own")
@app.register
def f(): pool.submit(hang).result()
if __name__ == "__main__":
    (pool := cf.ProcessPoolExecutor(1, fork)).submit(int).result()
    fork.Process(target=work).start()
    f.submit()
    app.run()
    note("stopped")""", 1)
    equal((program.process.returncode, program.output().split()), (0, ["own"]), program.text)


@with_broker()
def work_from_a_thread_of_an_abandoned_function_is_killed(_: Broker) -> None:
    program = stopped("""
import threading
@app.register
def f(): (thread := threading.Thread(target=lambda: pool.submit(hang).result())).start(); thread.join()
if __name__ == "__main__":
    pool = cf.ProcessPoolExecutor(1, multiprocessing.get_context("spawn"))
    f.submit()
    app.run()""", 1)
    equal(program.process.returncode, 0, program.text)


@with_broker()
def the_programs_own_work_goes_on_after_a_stop(_: Broker) -> None:
    program = stopped("""
hillock._worker._leftovers.LINGER = 0
@app.register
def f(): cf.ThreadPoolExecutor(1).submit(hang).result()
def work(name): time.sleep(0.4); print(name)
f.submit()
app.run()
work("main")
cf.ThreadPoolExecutor(1).submit(work, "pool")
threading.Thread(target=lambda: (time.sleep(0.4), work("thread"))).start()""", 1)
    equal((program.process.returncode, program.output().split()), (0, ["main", "pool", "thread"]), program.text)
    contains(program.text, "exits without waiting")


@with_broker()
def the_programs_own_work_has_no_time_limit(_: Broker) -> None:
    program = stopped("""
@app.register
def f(): cf.ThreadPoolExecutor(1).submit(hang).result()
def work(name): time.sleep(7); os.write(1, f"{name}\\n".encode())
f.submit()
app.run()
fork = multiprocessing.get_context("fork")
fork.Process(target=work, args=["process"]).start()
(processes := cf.ProcessPoolExecutor(1, fork)).submit(work, "processes")
cf.ThreadPoolExecutor(1).submit(work, "threads")
threading.Thread(target=work, args=["thread"]).start()""", 1)
    equal((program.process.returncode, sorted(program.output().split())), (0, ["process", "processes", "thread", "threads"]), program.text)


@with_broker()
def a_worker_in_another_thread_exits_too(_: Broker) -> None:
    program = stopped("""
import signal
ending = threading.Event()
signal.signal(signal.SIGTERM, lambda *_: ending.set())
@app.register
def f(): cf.ThreadPoolExecutor(1).submit(hang).result()
def serve():
    with app: f.submit(), ending.wait()
(thread := threading.Thread(target=serve)).start()
while thread.is_alive(): thread.join(0.1)
print("after")""", 1)
    equal((program.process.returncode, program.output().split()), (0, ["after"]), program.text)


@with_broker()
def stop_hooks_run_in_children_whose_functions_outlast_the_grace(broker: Broker) -> None:
    pathlib.Path("program.py").write_text(PRELUDE + """
app.register(hang), app.on_stop(lambda: note("stops"))
@app.register
async def blocks(): hang()""")
    supervisor = command("program", "-p", 1)
    tasks = [hillock.find("app", name).submit() for name in ("hang", "blocks")]
    pids = notes("hung", 2)
    equal((supervisor.end(signal.SIGTERM), [notes("stops").count(pid) for pid in pids]), (0, [1, 1]), supervisor.text)
    equal((supervisor.text.count("after the grace period"), "time limit" in supervisor.text), (2, False), supervisor.text)
    equal([broker.ask("task", "show", task.id)["failed"] for task in tasks], [0, 0], "the failed attempts")
    wait_until_gone(pids)


@with_broker()
def replaced_children_neither_wait_for_threads_nor_pile_up(_: Broker) -> None:
    pathlib.Path("program.py").write_text(PRELUDE + """
atexit.register(note, "exits")
@app.register(prefetch=1)  # so that it gets a task while it has no child
def f(): threading.Thread(target=hang).start(); return os.getpid()
@app.on_stop
def slow():
    note("stops")
    while not os.path.exists("go"): time.sleep(0.01)""")
    supervisor = command("program", "-p", 1, "--max-tasks", 1, "--grace", "1h")
    tasks = []
    for count in (1, 2):
        tasks.append(hillock.find("app", "f").submit())
        pids, parent = notes("stops", count), supervisor.process.pid
    tasks.append(hillock.find("app", "f").submit())
    wait_until(lambda: tasks[2].state != "ready", "the delivery of the third task")
    children = [int(pid) for path in pathlib.Path(f"/proc/{parent}/task").glob("*/children") for pid in path.read_text().split()]
    equal(sorted(children), sorted(pids), "the children while two are exiting")
    pathlib.Path("go").touch()
    wait_until_gone(pids)
    equal((set(notes("exits")) >= set(pids), len(set(results(tasks)))), (True, 3), "exit handlers, and the processes of the tasks")


main([abandoned_functions_do_not_hold_up_the_exit, only_the_processes_of_abandoned_functions_are_killed,
      shared_process_pools_do_not_hold_up_the_exit, the_programs_own_work_goes_on_after_a_stop,
      a_pool_from_before_the_worker_ends_without_the_programs_other_processes, work_from_a_thread_of_an_abandoned_function_is_killed,
      the_programs_own_work_has_no_time_limit,
      a_worker_in_another_thread_exits_too,
      stop_hooks_run_in_children_whose_functions_outlast_the_grace, replaced_children_neither_wait_for_threads_nor_pile_up])
