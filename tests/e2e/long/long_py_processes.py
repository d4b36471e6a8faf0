"""`python -m hillock worker`: the cases that start many processes or wait for a timeout.

Usage: run.py long_py_processes BUILD_DIR [TEST...]"""

import collections
import os
import pathlib
import signal

from broker import WAIT_S, Broker, contains, equal, main, wait_until
from package import hillock, python_with, raises
from pooled import command, notes, remote, results, wait_until_gone, with_broker, worker


@with_broker(heartbeat="500ms", session_grace="1s")
def a_function_that_holds_the_gil_keeps_its_lease_and_its_extension(_: Broker) -> None:
    worker("-p", 1)
    equal(remote.keep_the_gil.options(execution=1.5).submit(4, 30).result(WAIT_S), 1, "the attempt")


@with_broker()
def an_exit_and_a_kill_cost_one_attempt_and_an_idle_death_none(_: Broker) -> None:
    supervisor = worker("-p", 1)
    with raises("INTERNAL", "exited with status 3"):
        remote.step.call(1, "exit")
    task = remote.step.options(max_attempts=1).submit(1, "hold")
    os.kill(notes("held", 1)[0], signal.SIGKILL)
    with raises("INTERNAL", "killed by SIGKILL (out of memory?)"):
        task.result(WAIT_S)
    os.kill(idle := hillock.find("other").pid.call(), signal.SIGSTOP)
    task = remote.step.options(max_attempts=1).submit(7)
    wait_until(lambda: task.state == "started", "the offer to the stopped child")
    os.kill(idle, signal.SIGKILL)
    equal(task.result(WAIT_S), 7, "a task that its child never began")
    supervisor.wait_for(f"idle child process {idle} was killed")


@with_broker(cancel_grace="1m")
def an_ignored_cancel_kills(_: Broker) -> None:
    worker("-p", 1, "--cancel-grace", "100ms")
    task = remote.stuck.submit()
    pids = notes("stuck", 2)
    task.cancel()
    with raises("CANCELLED"):
        task.result(WAIT_S)
    wait_until_gone(pids)
    task = remote.coroutine.submit("wait")
    pid = notes("coroutine wait", 1)[0]
    task.cancel()
    with raises("CANCELLED"):
        task.result(WAIT_S)
    with raises("INTERNAL", "SystemExit"):
        remote.coroutine.call("raise in a task")
    equal(remote.coroutine.call(""), pid, "the process of a coroutine that was cancelled")


@with_broker()
def a_crash_among_coroutines_is_counted_against_its_own_task(broker: Broker) -> None:
    worker("-p", 1)
    innocent = [remote.coroutine.options(max_attempts=1).submit("wait") for _ in range(2)]
    notes("coroutine wait", 2)
    with raises("INTERNAL", "SIGSEGV"):
        remote.step.call(1, "segfault")
    equal(len(notes("coroutine wait")), 2, "their runs after the crash of a plain function")
    with raises("INTERNAL", "SIGSEGV"):
        remote.coroutine.options(max_attempts=1).submit("segfault").result(WAIT_S)
    pathlib.Path("go").touch()
    results(innocent)


@with_broker()
def a_coroutine_that_blocks_holds_up_no_other(_: Broker) -> None:
    worker("-p", 2)
    blocking = remote.coroutine.submit("block")
    pid = notes("coroutine block", 1)[0]
    equal(pid in remote.coroutine.map([""] * 200), False, "the blocked process")
    pathlib.Path("go").touch()
    equal(blocking.result(WAIT_S), pid, "its result")


@with_broker()
def an_explicit_concurrency_holds_for_the_whole_worker_and_functions_take_turns(_: Broker) -> None:
    worker("-p", 2)
    tasks = [remote.single.submit() for _ in range(3)]
    notes("held", 1)
    equal(remote.step.map(range(500)), list(range(500)), "the other process")
    equal(len(notes("held")), 1, "runs at the same time")
    tasks += [remote.step.submit(number, "hold") for number in range(3)]
    notes("held", 2)
    waiting = remote.step.options(execution=0.2, max_attempts=1).submit(1), hillock.find("other").pid.submit()
    wait_until(lambda: waiting[1].state == "leased", "the delivery")
    equal((waiting[1].state, len(notes("held"))), ("leased", 2), "a task for which no process is free")
    pathlib.Path("go").touch()
    results([*tasks, *waiting])


@with_broker()
def waiting_for_other_tasks_needs_a_bounded_number_of_processes(_: Broker) -> None:
    worker("-p", 1, "--max-waiting", 2)
    chains = results([remote.descend.submit(12) for _ in range(3)])
    equal([len(chain) for chain in chains], [14] * 3, "the depth")
    equal(len(starts := notes("starts")) <= 5, True, f"the processes {starts}")
    wait_until(lambda: len(notes("stops")) == len(starts) - 1, "the end of the extra processes")


@with_broker()
def an_explicit_concurrency_holds_during_a_slow_call(_: Broker) -> None:
    worker("-p", 3)
    first, second = sorted(remote.exclusive.map([1.5, 0]))
    equal(first[1] <= second[0], True, f"the runs {first} and {second} do not overlap")


@with_broker()
def a_function_can_use_multiprocessing(_: Broker) -> None:
    worker("-p", 1)
    for method in ("fork", "spawn", "forkserver"):
        equal(remote.in_a_pool.call(method), [1, 2, -signal.SIGTERM], method)
    equal([remote.fork_and_exit.call(status) for status in (0, 4)], [0, 4], "the exit statuses of forks")


@with_broker()
def children_are_recycled(_: Broker) -> None:
    supervisor = worker("-p", 1, "--max-tasks", 40, "--max-memory", "150M")
    equal(list(collections.Counter(remote.leak.map([0] * 80)).values()), [40, 40], "tasks by process")
    equal(list(collections.Counter(remote.coroutine.map([""] * 80)).values()), [40, 40], "coroutines by process")
    pids = [remote.leak.call(size) for size in (1, 160, 1)]
    equal((pids[0] == pids[1], pids[1] == pids[2]), (True, False), "the processes before and after the leak")
    supervisor.wait_for("(?s)concurrency=50, but --processes limits it to 1.*over --max-memory")
    equal(set(notes("stops", 5)), set(notes("starts")[:5]), "the stop hooks of replaced children")


@with_broker()
def a_child_that_cannot_start_is_tried_again_with_pauses(_: Broker) -> None:
    supervisor = worker("-p", 1, "--max-tasks", 1)
    (down := pathlib.Path("database is down")).touch()
    tasks = [remote.step.options(max_attempts=1).submit(number) for number in range(2)]
    supervisor.wait_for("no database\nStarting another in 1 s")
    down.unlink()
    equal(results(tasks), [0, 1], "the tasks")


@with_broker()
def the_grace_period_and_a_second_signal_end_stuck_work(broker: Broker) -> None:
    for runs, grace in enumerate(("200ms", "1h"), 1):
        supervisor = worker("-p", 1, "--grace", grace)
        task = remote.stuck.submit() if runs == 1 else None
        pids = notes("stuck", 2 * runs)
        supervisor.process.terminate()
        if task:
            equal((supervisor.end(), broker.ask("task", "show", task.id)["failed"]), (0, 0), "the exit status, and the failed attempts")
        else:
            wait_until(lambda: not broker.ask("directory", "ls"), "the withdrawal")
            equal(supervisor.end(signal.SIGTERM), -signal.SIGTERM, "the exit status")
        wait_until_gone(pids)


@with_broker()
def every_child_loads_and_frees_a_provision(_: Broker) -> None:
    worker("-p", 2)
    with hillock.blocking.Client() as client, client.reserve("pool.model"):
        equal(sorted(notes("loaded", 2)), sorted(notes("starts")), "the processes that have loaded it")
        equal(remote.model.call(), True, "a call")
    equal(sorted(notes("freed", 2)), sorted(notes("starts")), "the processes that have freed it")


@with_broker()
def reload_follows_the_modules_through_errors(_: Broker) -> None:
    def serves(text: str, changed: str, source: str) -> None:
        process.text = ""
        pathlib.Path(changed).write_text(source)
        process.wait_for(text)
    pathlib.Path("shop.py").write_text("import hillock, prices\napp = hillock.App('shop')\n"
                                       "@app.register\ndef price():\n    import taxes\n    return prices.PRICE + taxes.TAX\n")
    pathlib.Path("prices.py").write_text("PRICE = (")
    pathlib.Path("taxes.py").write_text("TAX = 10")
    process, price = command("shop", "--reload", "-p", 1), hillock.find("shop").price
    process.wait_for("(?s)SyntaxError.*waiting for a file to change")
    serves("(?s)No module named 'rates'.*waiting", "prices.py", "from rates import PRICE")
    serves(" serves ", "rates.py", "PRICE = 1")
    serves(" serves ", "rates.py", "PRICE = 2")
    equal(price.call(), 12, "after an edit of the same size")
    serves(" serves ", "taxes.py", "TAX = 20")
    equal(price.call(), 22, "after an edit of a module that only a child imports")
    equal(process.end(signal.SIGINT), 0, process.text)


@with_broker()
def an_application_that_gevent_has_patched_is_served(_: Broker) -> None:
    pathlib.Path("green.py").write_text("import gevent.monkey\ngevent.monkey.patch_all()\nfrom pooled_app import app, other\n")
    process = command("green:app", "green:other", "-p", 1, python=python_with("gevent"))
    process.wait_for("(?s) serves .* serves ")
    equal((len(remote.descend.call(1)), list(remote.count.stream(2))), (3, [0, 1]), "nested tasks, and a coroutine")
    task = remote.polite.submit()
    notes("polite", 1)
    task.cancel()
    with raises("INTERNAL", "SIGSEGV"):
        remote.step.call(1, "segfault")
    equal((process.end(signal.SIGTERM), "killing" in process.text), (0, False), process.text)


@with_broker()
def memory_is_flat(_: Broker) -> None:
    pids, sizes = [worker("-p", 2).process.pid, *notes("starts")], []
    for _ in range(10):
        remote.step.options(retention=5).map(range(30000))
        sizes.append([int(pathlib.Path(f"/proc/{pid}/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE") for pid in pids])
    equal([late - early < 2 << 20 for early, late in zip(sizes[1], sizes[-1])], [True] * 3, f"the resident bytes {sizes}")


@with_broker()
def a_wrong_command_line_is_explained(_: Broker) -> None:
    pathlib.Path("broken.py").write_text("import missing_dependency")
    for args, status, words in [
            (["nothing:app"], 1, "no module 'nothing'"), (["broken:app"], 1, "No module named 'missing_dependency'"),
            (["pooled_app:ap"], 1, "the module has pooled_app:app, pooled_app:other"), (["pooled_app:step"], 1, "not a hillock.App"),
            (["pooled_app"], 1, "name an app"), (["broken.py:app"], 1, "dotted name"), (["a:b", "-p", "0"], 2, "1 or more"),
            (["a:b", "--max-memory", "500"], 2, "with a unit"), (["a:b", "--grace", "soon"], 2, "expected seconds")]:
        process = command(*args)
        equal(process.end(), status, process.text)
        contains(process.text, words)
    os.environ["HILLOCK_URL"] = "mock://"
    command("pooled_app:app").wait_for("only inside one process")


main([a_function_that_holds_the_gil_keeps_its_lease_and_its_extension, an_exit_and_a_kill_cost_one_attempt_and_an_idle_death_none,
      an_ignored_cancel_kills, a_crash_among_coroutines_is_counted_against_its_own_task, a_coroutine_that_blocks_holds_up_no_other,
      an_explicit_concurrency_holds_for_the_whole_worker_and_functions_take_turns,
      an_explicit_concurrency_holds_during_a_slow_call,
      waiting_for_other_tasks_needs_a_bounded_number_of_processes, a_function_can_use_multiprocessing, children_are_recycled,
      a_child_that_cannot_start_is_tried_again_with_pauses, the_grace_period_and_a_second_signal_end_stuck_work,
      every_child_loads_and_frees_a_provision, reload_follows_the_modules_through_errors,
      an_application_that_gevent_has_patched_is_served, memory_is_flat, a_wrong_command_line_is_explained])
