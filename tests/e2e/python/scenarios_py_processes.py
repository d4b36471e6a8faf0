"""`python -m hillock worker`: functions in child processes. long_py_processes.py has the cases that need more time.

Usage: run.py scenarios_py_processes BUILD_DIR [TEST...]"""

import collections
import importlib
import os
import pathlib
import signal
import sys
from unittest import mock

from broker import WAIT_S, Broker, Process, contains, equal, main, wait_until
from package import hillock, raises
from pooled import command, notes, remote, results, wait_until_gone, with_broker, worker


@with_broker(cancel_grace="1m")
def every_kind_of_function_runs_in_a_child_and_a_stop_drains(broker: Broker) -> None:
    supervisor, data = worker("--processes", 2), os.urandom(1_200_000)
    children = notes("starts")
    equal((len(children), supervisor.process.pid in children), (2, False), "the start hooks")
    equal(list(remote.count.stream(3)), [0, 1, 2], "an asynchronous generator")
    with raises("INTERNAL", "SystemExit: gone"):
        remote.coroutine.call("raise")
    seen = remote.describe.call()
    context = hillock.Context(mock.Mock(batch=()))
    equal(seen, [name for name in dir(context) if not name.startswith("_")], "the public names of a Context")

    task = hillock.find("pool", "talk", returns=bytes).submit(data)
    updates = task.updates(WAIT_S)
    remote.step.submit(0).result(WAIT_S)  # the broker has seen the request for updates
    pathlib.Path("watching").touch()
    equal({update.kind for update in updates} >= {"log", "progress", "yield"}, True, "the updates")
    equal(list(task.yields(WAIT_S)) == [data, b"1"], True, "a large item, and the saved payload")
    supervisor.wait_for("shop: logged")
    contains(supervisor.output(), "printed")

    task = remote.polite.submit()
    notes("polite", 1)
    task.cancel()
    with raises("CANCELLED"):
        task.result(WAIT_S)

    tasks = [remote.step.submit(number, "hold") for number in range(3)]
    equal(sorted(notes("held", 2)), sorted(children), "the processes of a function with the default concurrency")
    for pid in (-supervisor.process.pid, *children):  # as a terminal and a service manager do
        os.kill(pid, signal.SIGINT if pid < 0 else signal.SIGTERM)
    wait_until(lambda: not broker.ask("directory", "ls"), "the withdrawal")
    pathlib.Path("go").touch()
    equal((supervisor.end(), results(tasks[:2]), tasks[2].ready()), (0, [0, 1], False), "the drain")
    equal(sorted(notes("stops")), sorted(children), "the stop hooks")


@with_broker()
def a_batch_neither_waits_behind_a_long_task_nor_suffers_from_a_crash(broker: Broker) -> None:
    supervisor = worker("--processes", 2)
    actions = {150: "hold", 250: "segfault"}
    tasks = hillock.find("pool", "batched").options(max_attempts=2)
    supervisor.process.send_signal(signal.SIGSTOP)  # so that it finds a backlog
    tasks = [tasks.submit(number, actions.get(number, "ran")) for number in range(300)]
    supervisor.process.send_signal(signal.SIGCONT)
    others = [number for number in range(300) if number not in actions]
    equal(results([tasks[number] for number in others]), others, "the results while one task is held")
    with raises("INTERNAL", "killed by SIGSEGV"):
        tasks[250].result(WAIT_S)
    supervisor.wait_for(rf"task {tasks[250].id} .* killed by SIGSEGV")
    equal((sorted(notes("ran")), notes("segfault"), len(notes("held"))), (others, [250, 250], 1), "the runs")
    equal({broker.ask("task", "show", tasks[number].id)["failed"] for number in (249, 251)}, {0}, "the failures of its neighbours")


@with_broker()
def a_stuck_function_dies_at_its_time_limit_and_with_its_supervisor(_: Broker) -> None:
    supervisor = worker("--processes", 1)
    with raises("TIMEOUT"):
        remote.stuck.options(execution=0.5, max_attempts=1).submit(True).result(WAIT_S)
    wait_until_gone(notes("stuck", 2))
    remote.stuck.submit()
    pids = notes("stuck", 4)
    supervisor.process.kill()
    wait_until_gone(pids)


@with_broker()
def a_worker_that_cannot_start_says_why(_: Broker) -> None:
    pathlib.Path("database is down").touch()
    process = command("pooled_app:app", "--processes", 1)
    equal((process.end(), len(notes("starts"))), (1, 1), process.text)
    contains(process.text, "ConnectionError: no database")


CHOICE = """
import hillock
app, other = hillock.App("shop"), hillock.App("other")
app.register(lambda: 1, name="report", queue="heavy")
app.periodic(app.register(lambda: 2, name="mail"), every=3600)
other.register(lambda: 3, name="ping")
"""


@with_broker()
def a_worker_serves_only_the_chosen_queues_and_functions(broker: Broker) -> None:
    pathlib.Path("jobs.py").write_text(CHOICE)
    for choice, want in ((["--functions", "mail", "-Q", "other.ping"], ["other.ping", "shop.mail"]),
                         (["-Q", "heavy"], ["heavy", "shop.report"])):
        process = command("jobs:app", "jobs:other", "--processes", 1, *choice)
        for app in {name.partition(".")[0] for name in want if "." in name}:
            process.wait_for(f"{app} serves ")
        with hillock.blocking.Client(broker.url) as client:
            equal(sorted(holder.service for holder in client.directory()), want, f"what is served with {choice}")
            client.schedule("shop.mail")  # it stays, even if this worker does not serve its function
        hillock.find(*want[-1].split(".")).submit().result(WAIT_S)
        equal(process.end(signal.SIGTERM), 0, process.text)
    for choice, status, words in ((["-Q", "heavy,nope"], 1, "there is no queue 'nope'; choose from heavy, shop.mail, shop.report"),
                                  (["--functions", "heavy"], 1, "there is no function 'heavy'"), (["-Q", ""], 2, "expected names")):
        equal((process := command("jobs:app", *choice)).end(), status, process.text)
        contains(process.text, words)


def the_default_size_follows_the_cpu_quota(scratch: pathlib.Path) -> None:
    usable_cores, cores = importlib.import_module("hillock._processes._resources").usable_cores, len(os.sched_getaffinity(0))
    for number, (membership, files, want) in enumerate([
            ("0::/a/b", {"a/b/cpu.max": "max 100000", "a/cpu.max": "50000 100000"}, 1),
            ("0::/", {"cpu.max": "150000 100000"}, min(cores, 2)), ("0::/", {"cpu.max": "max 100000"}, cores),
            ("3:cpu,cpuacct:/docker/1", {"cpu,cpuacct/cpu.cfs_quota_us": "100000", "cpu,cpuacct/cpu.cfs_period_us": "100000"}, 1),
            ("3:cpu:/", {"cpu/cpu.cfs_quota_us": "-1", "cpu/cpu.cfs_period_us": "100000"}, cores)]):
        for name, text in {**files, "membership": membership}.items():
            (path := scratch / str(number) / name).parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text + "\n")
        equal(usable_cores(f"{scratch}/{number}/membership", f"{scratch}/{number}"), want, str(files))


@with_broker()
def children_have_the_options_of_the_interpreter(_: Broker) -> None:
    pathlib.Path("options.py").write_text("""
import hillock, sys
app = hillock.App("app")
def options(): return repr((sys.flags, sys._xoptions, set(sys.warnoptions) == {"ignore::ResourceWarning", "error::BytesWarning"}))
app.register(options), print(options(), file=sys.stderr)""")
    flags = "-O", "-bb", "-s", "-Wignore::ResourceWarning", "-Xutf8", "-Xmine=1"
    supervisor = Process([sys.executable, *flags, "-m", "hillock", "worker", "options", "-p", 1])
    supervisor.wait_for("app serves ")
    equal(hillock.find("app", "options").call(), supervisor.text.splitlines()[0], "the options of the child")


def a_job_that_has_passed_its_slot_on_cannot_lend_it(_: pathlib.Path) -> None:
    """It has left a wait open in the background, and its large result is still being uploaded."""
    deliveries, entries, children = (importlib.import_module(f"hillock.{name}")
                                     for name in ("_worker._delivery", "_worker._entry", "_processes._child"))
    entry = mock.Mock(blocked={}, free=1, lent=0, uses=set(), concurrency=2, declared={"service": "f"})
    worker = mock.Mock(registrations=mock.Mock(entries={1: entry}))
    lending = entries.Lending(worker)
    frame = collections.defaultdict(int)
    first, second = (deliveries.Delivery(worker, entry, (task, 1, 0), frame, frame, b"") for task in (1, 2))
    first.take_slot()
    first.run()
    lending.begins(first, "")

    child = mock.Mock(jobs={1: first, 2: second}, finished=0, deadlines={}, shared=False, pool=mock.Mock(options={"max_memory": 0}))
    children.Child.on_done(child, 1, 0.0, b"large", None)
    lending.uses(entry, "f")
    equal((second.holds_slot, entry.free, entry.lent), (True, 0, 0), "the slots")


main([a_job_that_has_passed_its_slot_on_cannot_lend_it,
      every_kind_of_function_runs_in_a_child_and_a_stop_drains, a_batch_neither_waits_behind_a_long_task_nor_suffers_from_a_crash,
      a_stuck_function_dies_at_its_time_limit_and_with_its_supervisor, a_worker_that_cannot_start_says_why,
      a_worker_serves_only_the_chosen_queues_and_functions, the_default_size_follows_the_cpu_quota,
      children_have_the_options_of_the_interpreter])
