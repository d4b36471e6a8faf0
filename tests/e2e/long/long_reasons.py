"""Reasons beside release 0.5.0: its broker sends none, and its clients match wordings.

Usage: run.py long_reasons BUILD_DIR [TEST...]. The first run builds the release (tests/compat/release.sh)."""

import json
import os
import pathlib
import signal
import subprocess
import sys
from typing import Any

import broker as brokers
from broker import WAIT_S, Broker, contains, equal, main
from long_upgrade import release
from package import hillock
from rules import Client
from rules_causes import cause_of_task, reject
from scenarios_reasons import cancelled_chain, printed_error, raised
from scenarios_reasons_steps import COMPENSATES, KINDS, QUIET, refused_retry, start_program
from step_requests import STEPS2, send

OTHER_CELL = {"cell": "big", "cell_owners": '"*=main,shop=big"'}


def old_broker(data: pathlib.Path, **settings: Any) -> Broker:
    present = brokers.HILLOCKD
    brokers.HILLOCKD = release("0.5.0") / "sbin/hillockd"
    try:
        return Broker(data, **settings)
    finally:
        brokers.HILLOCKD = present


def old_command(broker: Broker, *args: object) -> "subprocess.CompletedProcess[str]":
    command = [str(release("0.5.0") / "bin/hillock"), "--server", broker.url, *map(str, args)]
    return subprocess.run(command, capture_output=True, text=True, timeout=WAIT_S, check=False)


def compensated_task(scratch: pathlib.Path, broker: Broker, client: Client) -> int:
    """The present Python package runs it."""
    (scratch / "effects").touch()
    KINDS["python"].start(scratch, broker.url, scratch / "effects")
    task = start_program(client, COMPENSATES)
    send(client, task, "never read")
    equal(client.outcome(task)[0], "Dead", "the task")
    return task


def add_principal(broker: Broker, scratch: pathlib.Path, name: str, *options: object) -> tuple[str, pathlib.Path]:
    (scratch / name).write_text(broker.ask("principal", "add", name, "--with-token", *options)["secret"])
    (scratch / name).chmod(0o600)
    return "--token-file", scratch / name


def the_present_clients_understand_the_old_broker(scratch: pathlib.Path) -> None:
    broker = old_broker(scratch / "data", **QUIET)
    task = compensated_task(scratch, broker, Client(broker.port, features=STEPS2))
    equal(refused_retry(broker, task), ("retry_cannot_help", "ship"), "a retry")
    contains(broker.run("task", "wait", task, status=3).stderr, "1 unread message")
    equal({"has_steps", "error_reason"} & set(broker.ask("task", "show", task)), set(), "fields that the broker does not report")

    later, want = cancelled_chain(broker)
    with hillock.blocking.Client(broker.url) as client:
        equal(raised(lambda: client.result(later)), want, "Python")

    # The same errors, stored by the old broker and read by the present one.
    broker.end(signal.SIGTERM)
    broker = Broker(scratch / "data", **QUIET)
    equal(refused_retry(broker, task), ("retry_cannot_help", "ship"), "a retry after the upgrade")
    with hillock.blocking.Client(broker.url) as client:
        equal(raised(lambda: client.result(later)), want, "Python after the upgrade")


def the_present_command_finds_the_reasons_of_old_refusals(scratch: pathlib.Path) -> None:
    broker = old_broker(scratch / "data")
    ops = add_principal(broker, scratch, "ops", "--admin")
    ann = add_principal(broker, scratch, "ann", *ops)
    equal(printed_error(broker.run(*ann, "principal", "add", "x", "-o", "json", status=5))[1], "admin_required", "a denial")
    equal(printed_error(broker.run(*ann, "--as", "ops", "queue", "ls", "-o", "json", status=5))[1], "wrong_principal", "a login")
    contains(broker.run(*ann, "export", status=5).stderr, "--namespace NAME")

    cell = old_broker(scratch / "cell", **OTHER_CELL)
    equal(printed_error(cell.run("queue", "ls", "-o", "json", status=4))[1], "other_cell", "a request to another cell")


def the_old_clients_understand_the_present_broker(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", **QUIET)
    task = compensated_task(scratch, broker, Client(broker.port, features=STEPS2))
    contains(old_command(broker, "task", "retry", task).stderr, "would end in the same way")
    contains(old_command(broker, "task", "wait", task).stderr, "1 unread message")

    later, (_, _, first) = cancelled_chain(broker)
    program = ("import asyncio, hillock, hillock.task\n"
               "async def main():\n"
               f"    async with hillock.Client('{broker.url}') as client:\n"
               f"        error, = await asyncio.gather(client.result({later}), return_exceptions=True)\n"
               "        from hillock.task import first_failure\n"
               "        print((await first_failure(client, error)).task)\n"
               "asyncio.run(main())")
    done = subprocess.run([sys.executable, "-c", program], env=os.environ | {"PYTHONPATH": str(release("0.5.0") / "python")},
                          capture_output=True, text=True, timeout=WAIT_S, check=False)
    equal(done.stdout.strip(), first, f"the earlier task that the old package finds: {done.stderr}")

    ann = add_principal(broker, scratch, "ann", *add_principal(broker, scratch, "ops", "--admin"))
    contains(old_command(broker, *ann, "export").stderr, "--namespace NAME")

    rows = json.loads(old_command(Broker(scratch / "cell", **OTHER_CELL), "doctor", "-o", "json").stdout)
    equal([row for row in rows if row["state"] == "fail"], [], "the old doctor in another cell")


def a_stored_cause_does_not_disturb_the_old_broker(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", **QUIET, claim_wait="0")  # so that the worker does not raise the store's format
    worker = Client(broker.port)
    task, ref = worker.put("t"), worker.work("t").ref()
    worker.report("Log", ref, b"a line")
    reject(worker, [ref], {0: ("step_failed", "ship")})
    broker.end(signal.SIGKILL)

    broker = old_broker(scratch / "data", **QUIET)
    shown = json.loads(old_command(broker, "task", "show", task, "-o", "json").stdout)
    equal((shown["reason"], shown["log"]), ("no", [{"level": 0, "text": "a line"}]), "the task after a downgrade")
    broker.run("compact")
    broker.end(signal.SIGTERM)

    equal(cause_of_task(Client(Broker(scratch / "data", **QUIET).port), task), ("step_failed", "ship"), "after another upgrade")


main([the_present_clients_understand_the_old_broker, the_present_command_finds_the_reasons_of_old_refusals,
      the_old_clients_understand_the_present_broker, a_stored_cause_does_not_disturb_the_old_broker])
