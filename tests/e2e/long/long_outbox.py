"""Transactions with tasks, while relays, the broker's leader and PostgreSQL are killed at random.

The verdict compares the application's own committed rows with the journal of the workers. It does not look at the outbox.
Usage: run.py long_outbox BUILD_DIR. OUTBOX_TRANSACTIONS and OUTBOX_SEED set the size and the seed."""

import collections
import concurrent.futures
import contextlib
import importlib.util
import json
import os
import pathlib
import random
import signal
import subprocess
import sys
import time
from typing import Any

import postgres
from broker import HILLOCK, RUN, Process, equal, main, wait_until
from cluster import Cluster
from outbox import require_outbox
from package import ROOT, python_with

TRANSACTIONS, SEED = int(os.environ.get("OUTBOX_TRANSACTIONS", "100000")), int(os.environ.get("OUTBOX_SEED", "1"))
CONNECTIONS, KEYS = 32, 500

WORKER = """
import os, sys, hillock
app, journal = hillock.App("shop"), os.open(sys.argv[1], os.O_WRONLY | os.O_APPEND | os.O_CREAT)

@app.register(concurrency=64)
async def ship(number: int, ctx: hillock.Context) -> None:
    os.write(journal, f"{number} {ctx.task}\\n".encode())

app.run()
"""
# A row's position is drawn after the call of submit, so it is the order in which the transactions of its key commit.
ORDER = "SELECT hillock.submit('shop.ship', %(payload)s, %(options)s); INSERT INTO orders (number, key) VALUES (%(number)s, %(key)s)"


def transact(driver: Any, url: str, first: int) -> None:
    """The share of one connection. A transaction that is cut off is not repeated: the table shows whether it committed."""
    chance, connection = random.Random(SEED * CONNECTIONS + first), None
    for number in range(first, TRANSACTIONS, CONNECTIONS):
        while not connection:
            try:
                connection = driver.connect(url)
            except driver.OperationalError:
                time.sleep(0.2)
        key = f"k{chance.randrange(KEYS)}" if chance.random() < 0.5 else ""
        payload, options = json.dumps({"number": number}), json.dumps({"order_key": key, "max_attempts": 1000})
        try:
            connection.cursor().execute(ORDER, {"payload": payload, "options": options, "number": number, "key": key})
            if chance.random() < 0.002:
                time.sleep(chance.uniform(1, 4))
            (connection.rollback if chance.random() < 1 / 3 else connection.commit)()
        except (driver.DatabaseError, driver.InterfaceError):
            if not connection.closed:
                raise
            connection = None


def judge(orders: list[list[str]], journal: list[list[str]]) -> None:
    """A task can run again after a failover, with the same id. Two ids for one number are a duplicate."""
    tasks: dict[str, set[str]] = {}
    for number, task in journal:
        tasks.setdefault(number, set()).add(task)
    committed = {number for number, _ in orders}
    equal(sorted(committed - set(tasks))[:10], [], "committed rows without a task")
    equal(sorted(set(tasks) - committed)[:10], [], "tasks without a committed row")
    equal([number for number, ids in tasks.items() if len(ids) > 1][:10], [], "rows with several tasks")
    started, by_key = {number: place for place, number in enumerate(tasks)}, collections.defaultdict(list)
    for number, key in orders:
        by_key[key].append(started[number])
    equal([key for key, places in by_key.items() if key and places != sorted(places)], [], "keys out of order")


def each_committed_row_is_one_task_whatever_is_killed(scratch: pathlib.Path) -> None:
    require_outbox()
    if not importlib.util.find_spec("psycopg2"):  # another interpreter may have it
        subprocess.run([python_with("psycopg2"), "-B", RUN, *sys.argv], check=True)
        return
    driver = importlib.import_module("psycopg2")
    cluster = Cluster(scratch, cluster_election="1s", session_grace="1s", queue_backoff_min="10ms", queue_backoff_max="50ms").start()
    cluster.whole()
    journal, chance = scratch / "journal", random.Random(SEED)
    faults: collections.Counter[str] = collections.Counter()
    (scratch / "worker.py").write_text(WORKER)

    def logged(*command: object) -> Process:
        variables = {"HILLOCK_URL": cluster.urls(), "PYTHONPATH": str(ROOT / "clientlib/python")}
        return Process(["sh", "-c", 'exec "$@" 2>>"$0"', scratch / "clients.log", *command], env={**os.environ, **variables})

    with postgres.Postgres(fsync=True) as database, concurrent.futures.ThreadPoolExecutor(CONNECTIONS) as pool:
        database.install_outbox()
        database.sql("CREATE TABLE orders (position bigserial, number integer PRIMARY KEY, key text)")
        for _ in range(2):
            logged(sys.executable, scratch / "worker.py", journal)
        command = HILLOCK, "outbox", "run", "--database", database.url
        relays = [logged(*command) for _ in range(3)]

        def status() -> Any:
            return cluster.ask("outbox", "status", "--database", database.url)

        def active_relay() -> Process:
            name = status()["relay"] or ""
            return next((relay for relay in relays if f":{relay.process.pid}:" in name), chance.choice(relays))

        def kill_relay() -> None:
            (relay := active_relay()).kill_group()
            relays[relays.index(relay)] = logged(*command)

        def freeze_relay() -> None:
            (relay := active_relay()).process.send_signal(signal.SIGSTOP)
            time.sleep(chance.uniform(3, 7))
            relay.process.send_signal(signal.SIGCONT)

        def kill_leader() -> None:
            cluster.end(leader := cluster.whole())
            cluster.start(leader)

        def kill_postgres() -> None:
            database.restart()

        shares = [pool.submit(transact, driver, database.url, first) for first in range(CONNECTIONS)]
        while not all(share.done() for share in shares):
            for fault in chance.sample([kill_relay] * 4 + [kill_leader] * 2 + [kill_postgres, freeze_relay], 8):
                time.sleep(chance.uniform(0.2, 2))
                fault()
                faults[fault.__name__] += 1
        for share in shares:
            share.result()
        equal([relay.process.poll() for relay in relays], [None] * 3, "the exit statuses of the relays")
        wait_until(lambda: status()["waiting"] == 0, "an empty outbox", 600, 1)
        orders = [line.split("|") for line in database.sql("SELECT number, key FROM orders ORDER BY position").splitlines()]

    def finished() -> bool:
        with contextlib.suppress(AssertionError):  # an election
            queue = cluster.ask("queue", "show", "shop.ship")
            return bool(queue["ready"] + queue["leased"] + queue["scheduled"] == 0)
        return False
    wait_until(finished, "the end of all tasks", 900, 1)
    judge(orders, [line.split() for line in journal.read_text().splitlines()])
    assert len(orders) > TRANSACTIONS / 2, f"only {len(orders)} transactions committed"
    print(f"{len(orders)} of {TRANSACTIONS} transactions committed; faults: {dict(faults)}")


if __name__ == "__main__":
    main([each_committed_row_is_one_task_whatever_is_killed])
