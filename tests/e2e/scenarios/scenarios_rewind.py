"""History is rewound by a restore, a copy or a recovery: no id is issued twice, and every kind of client that waits gets an error.

Usage: run.py scenarios_rewind BUILD_DIR [TEST...]"""

import os
import pathlib
import shutil
import signal

from broker import HILLOCK, Broker, Process, contains, equal, main, offline, wait_until
from package import program
from rxon_workers import Site, Worker

SMALL = {"segment_size": "256KiB", "batch_size": "64KiB"}


def submit(broker: Broker, kind: str = "t.Any", *more: object) -> int:
    return int(broker.ask("submit", kind, "--payload", "of another", *more)["id"])


def one_id(data: pathlib.Path, *flags: str) -> int:
    """Starts a broker, and returns the id of one new task."""
    broker = Broker(data, flags=flags, **SMALL)
    task = submit(broker)
    equal(broker.end(signal.SIGTERM), 0, broker.text)
    return task


def restore(broker: Broker, backup: pathlib.Path) -> None:
    broker.kill_group()
    shutil.rmtree(broker.data)
    broker.run("restore", backup, broker.data)


def every_kind_of_copy_skips_and_the_original_does_not(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", **SMALL)
    equal(submit(broker), 1, "the first id of a new store")
    broker.run("backup", broker.data, scratch / "backup")
    equal(broker.end(signal.SIGTERM), 0, broker.text)
    for name in ("first", "second", "checked", "touched"):
        broker.run("restore", scratch / "backup", scratch / name)
    equal(offline("fsck", scratch / "checked").returncode, 0, "fsck")
    (scratch / "touched/lock").touch()  # as fsck of 0.2.0 does
    shutil.copytree(broker.data, scratch / "copied")
    ids = [one_id(scratch / name) for name in ("first", "second", "checked", "touched", "copied", "backup/data")]
    equal(one_id(scratch / "first"), ids[0] + 1, "the id after an ordinary restart")
    os.rename(broker.data, scratch / "renamed")
    equal(one_id(scratch / "renamed"), 2, "the id in the original")
    (scratch / "renamed/lock").write_text("")  # as 0.2.0 leaves it
    equal(one_id(scratch / "renamed"), 3, "the id after an upgrade")
    equal(offline("recover", scratch / "renamed").returncode, 0, "recover")
    ids.append(one_id(scratch / "renamed"))
    ids.sort()
    equal(2**40 <= ids[0] and ids[-1] < 2**48 and all(b - a > 1000 for a, b in zip(ids, ids[1:])), True, f"{ids} lie far apart")


def waiters_and_workers_of_lost_tasks_get_an_error(scratch: pathlib.Path) -> None:
    site = Site(scratch, **SMALL)
    broker = site.broker
    broker.run("backup", broker.data, scratch / "backup")
    held = site.submit()
    worker = Worker(site).register()
    job = worker.ask("poll")
    dead = [submit(broker, "t.Dead", "--max-attempts", 1) for _ in range(30)]
    equal(broker.worker("t.Dead", "exit 1", "--count", len(dead)).end(), 0, "the worker that fails")
    waiters = [Process([HILLOCK, "--server", broker.url, *args]) for args in (
        ("submit", "t.Mine", "--payload", "mine", "--wait"), ("task", "wait", held), ("dlq", "redrive", "t.Dead", "--rate", 1))]
    waiters.append(program(broker.url, """
        from hillock.blocking import Client
        client = Client()
        print(client.result(client.submit("t.Mine", b"mine"), 60))"""))
    request = site.gateway.begin("GET", f"/v1/tasks/{held}/result?wait=25s")
    wait_until(lambda: broker.ask("dlq", "jobs") and broker.ask("stats")["tasks_submitted_total"] == len(dead) + 3, "all wait")
    broker.run("submit", "t.Later", "--payload", "after their confirms")
    for process in (*waiters, site.gateway):
        process.process.send_signal(signal.SIGSTOP)
    restore(broker, scratch / "backup")
    site.new_broker()
    other = site.submit()
    for _ in range(len(dead) + 3):
        submit(site.broker, "t.Mine")
    site.broker.worker("t.Mine", "cat")
    for process in (*waiters, site.gateway):
        process.process.send_signal(signal.SIGCONT)
    for process in waiters:
        equal(process.end() != 0, True, f"the failure of {process.process.args}: {process.output()}")
        contains(process.text, "restore")
    equal(request.getresponse().status, 404, "the HTTP status")
    equal(worker.ask("success", job)["status"], "ignored", "the result of the RXON worker")
    contains(site.broker.run("task", "cancel", held, status=2).stderr, "NOT_FOUND")
    equal(site.ask("task", "show", other)["state"] in ("ready", "leased", "started"), True, "the other task is still open")


def a_bridge_submits_again_what_was_lost_below(scratch: pathlib.Path) -> None:
    below, above = (Broker(scratch / name, **SMALL) for name in ("below", "above"))
    below.run("backup", below.data, scratch / "backup")
    slow = below.worker("lab.Echo", "sleep 60")
    bridge = Process([HILLOCK, "bridge", "--from", below.url, "--to", above.url, "--tasks", "lab.*"])
    waiter = Process([HILLOCK, "--server", above.url, "submit", "lab.Echo", "--payload", "mine", "--wait"])
    wait_until(lambda: [row for row in above.ask("task", "ls") if row["state"] == "started"], "the task runs below")
    bridge.process.send_signal(signal.SIGSTOP)
    slow.kill_group()
    restore(below, scratch / "backup")
    below = Broker(below.data, port=below.port, **SMALL)
    submit(below, "lab.Echo")
    below.worker("lab.Echo", "cat")
    bridge.process.send_signal(signal.SIGCONT)
    equal(waiter.end(), 0, waiter.text)
    contains(waiter.output(), "mine")


def a_bridge_does_not_answer_a_new_task_with_the_result_of_a_lost_one(scratch: pathlib.Path) -> None:
    below, above = (Broker(scratch / name, **SMALL) for name in ("below", "above"))
    above.run("backup", above.data, scratch / "backup")
    below.worker("lab.Echo", "cat")
    Process([HILLOCK, "bridge", "--from", below.url, "--to", above.url, "--tasks", "lab.*"])
    equal(above.ask("submit", "lab.Echo", "--payload", "lost", "--wait")["result"], "lost", "the result before")
    restore(above, scratch / "backup")
    above = Broker(above.data, port=above.port, **SMALL)
    equal(above.ask("submit", "lab.Echo", "--payload", "new", "--wait")["result"], "new", "the result after")


main([every_kind_of_copy_skips_and_the_original_does_not, waiters_and_workers_of_lost_tasks_get_an_error,
      a_bridge_submits_again_what_was_lost_below, a_bridge_does_not_answer_a_new_task_with_the_result_of_a_lost_one])
