"""A child process of the worker command keeps the exception of a failed task until the supervisor has decided about the task.

Usage: run.py scenarios_py_child_failures BUILD_DIR [TEST...]"""

import pathlib
import signal
import time

from broker import WAIT_S, Broker, Process, equal, main, wait_until
from package import hillock
from pooled import command, notes, with_broker

PROGRAM = """
import hillock, logging, os, threading, time, weakref
app = hillock.App("app", grace=0.5)
events = []

def note(name):
    with open(name, "a") as file:
        print(os.getpid(), file=file)

def wait_for(name):
    while not os.path.exists(name):
        time.sleep(0.01)

class Local:
    def __init__(self):
        self.thread = threading.get_ident()
        events.append("made")

    def __del__(self):
        events.append("freed" if self.thread == threading.get_ident() else "freed in another thread")

@app.register(max_attempts=2, backoff=0.001, prefetch=8)
def plain():
    local = Local()
    raise ValueError

@app.register(max_attempts=1)
async def coroutine():
    local = Local()
    raise ValueError

@app.register
def seen():
    return events

@app.register(max_attempts=1)
def logs_slowly():
    logging.getLogger("hillock").addFilter(lambda _: note("logging") or time.sleep(0.6) or True)
    raise ValueError

@app.register(max_attempts=1, execution=0.4)
def in_time():
    return "ran"

@app.register(max_attempts=3)
def late():
    logging.getLogger("hillock").addFilter(lambda record: note(f"logged-{record.hillock_attempt}") or True)
    weakref.finalize(local := Local(), note, "freed")
    note("begun")
    wait_for("go")
    raise ValueError("late")

app.on_stop(lambda: note("stopped"))
"""
remote = hillock.find("app")


def start(*options: object) -> Process:
    pathlib.Path("fails.py").write_text(PROGRAM)
    supervisor = command("fails", "-p", 1, *options)
    supervisor.wait_for("app serves ")
    return supervisor


@with_broker()
def locals_are_freed_in_their_thread_before_the_next_task(broker: Broker) -> None:
    start()
    for name, count in ("plain", 4), ("coroutine", 1):
        for task in [hillock.find("app", name).submit() for _ in range(count)]:
            wait_until(lambda id=task.id: broker.ask("task", "show", id)["state"] == "dead", "its last failure")
    wait_until(lambda: len(remote.seen.call()) == 18, "all are freed")
    equal(remote.seen.call(), ["made", "freed"] * 9, "the events")


@with_broker()
def a_slow_log_handler_does_not_use_up_the_time_of_the_next_task(_: Broker) -> None:
    start()
    remote.logs_slowly.submit()
    notes("logging", 1)
    equal(remote.in_time.submit().result(WAIT_S), "ran", "its result")


@with_broker()
def stop_hooks_run_although_the_retry_policy_waits_for_the_broker(broker: Broker) -> None:
    supervisor = start("--max-tasks", 1)
    remote.late.submit()
    child = notes("begun", 1)[0]

    broker.process.send_signal(signal.SIGSTOP)
    try:
        pathlib.Path("go").touch()
        wait_until(lambda: child in notes("stopped"), "the child's stop hook", 8)
    finally:
        broker.process.send_signal(signal.SIGCONT)
    supervisor.wait_for("(?s)failed: ValueError: late.*in late")


@with_broker()
def the_child_keeps_the_exception_while_a_connected_broker_is_slow(broker: Broker) -> None:
    supervisor = start()
    remote.late.submit()
    child = notes("begun", 1)[0]

    broker.process.send_signal(signal.SIGSTOP)
    try:
        pathlib.Path("go").touch()
        time.sleep(2)  # the slowness itself
    finally:
        broker.process.send_signal(signal.SIGCONT)
    supervisor.wait_for("attempt 1, failed: ValueError: late")
    equal(notes("logged-1"), [child], "the process that has logged it")


@with_broker()
def the_child_forgets_the_exception_while_the_broker_is_away(broker: Broker) -> None:
    start()
    remote.late.submit()
    child = notes("begun", 1)[0]

    broker.kill_group()
    pathlib.Path("go").touch()
    equal(notes("freed", 1), [child], "the process that has freed the locals")


main([locals_are_freed_in_their_thread_before_the_next_task, a_slow_log_handler_does_not_use_up_the_time_of_the_next_task,
      stop_hooks_run_although_the_retry_policy_waits_for_the_broker, the_child_keeps_the_exception_while_a_connected_broker_is_slow,
      the_child_forgets_the_exception_while_the_broker_is_away])
