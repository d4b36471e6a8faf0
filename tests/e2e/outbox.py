"""What the tests of the outbox relay share: a database with an outbox, its relays, and the tasks that arrive."""

import atexit
import functools
import itertools
import json
import pathlib
import subprocess
import urllib.error
import urllib.request
from typing import Any

import postgres
from broker import BUILD, HILLOCK, WAIT_S, Broker, Process, Skip, equal, wait_until
from wire import Connection

names = (f"test{number}" for number in itertools.count())


def require_outbox() -> None:
    if not postgres.programs() or not (BUILD / "hillock-outbox").exists():
        raise Skip("it needs PostgreSQL, and a build with libpq")


@functools.cache
def server() -> postgres.Postgres:
    """One for all tests of a program. Each test has a database of its own in it."""
    require_outbox()
    running = postgres.Postgres()
    atexit.register(running.close)
    return running


def literal(text: str) -> str:
    return "'" + text.replace("'", "''") + "'"


class Relay(Process):
    def __init__(self, broker: str, database: str, *options: object) -> None:
        super().__init__([HILLOCK, "--server", broker, "outbox", "run", "--database", database, "--listen", "http://127.0.0.1:0", *options])
        self.url = self.wait_for(r"listening on (\S+)\n").group(1)

    def active(self) -> "Relay":
        wait_until(lambda: self.metrics()["active"], "the relay is active")
        return self

    def get(self, path: str) -> tuple[int, str]:
        try:
            with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(self.url + path, timeout=WAIT_S) as response:
                return response.status, response.read().decode()
        except urllib.error.HTTPError as error:
            return error.code, error.read().decode()

    def metrics(self) -> dict[str, float]:
        lines = (line.split() for line in self.get("/metrics")[1].splitlines() if not line.startswith("#"))
        return {name.removeprefix("hillock_outbox_"): float(value) for name, value in lines}


class Outbox:
    """A new database with an outbox, and a broker with these settings."""

    def __init__(self, scratch: pathlib.Path, encoding: str = "UTF8", database: postgres.Postgres | None = None,
                 **settings: object) -> None:
        self.server, self.name = database or server(), next(names)
        self.server.sql(f"CREATE DATABASE {self.name} TEMPLATE template0 ENCODING {encoding}")
        self.url = self.server.url.rpartition("/")[0] + "/" + self.name
        self.broker = Broker(scratch / "data", **{"heartbeat": "20s", **settings})
        self.sql(self.broker.run("outbox", "schema"))

    def sql(self, text: str) -> str:
        return self.server.sql(text, self.url)

    def session(self, text: str) -> "subprocess.Popen[str]":
        """Runs statements in a connection that stays open. Its transaction ends with communicate("COMMIT")."""
        psql = subprocess.Popen([self.server.bin / "psql", "-XqAt", "--set=ON_ERROR_STOP=1", self.url], stdin=subprocess.PIPE,
                                stdout=subprocess.PIPE, text=True)
        assert psql.stdin and psql.stdout
        print(text + ";\n\\echo done", file=psql.stdin, flush=True)
        assert "done\n" in iter(psql.stdout.readline, ""), text
        return psql

    def submit(self, kind: str, payload: str = "", **options: object) -> str:
        return self.sql(f"SELECT hillock.submit({literal(kind)}, {literal(payload)}, {literal(json.dumps(options))})")

    def fill(self, kind: str, last: int, options: str = "'{}'", first: int = 1) -> None:
        """Rows whose payloads are the numbers n from first to last. `options` is an SQL expression."""
        self.sql(f"SELECT count(hillock.submit('{kind}', n::text::bytea, {options})) FROM generate_series({first}, {last}) n")

    def relay(self, *options: object, url: str = "") -> Relay:
        return Relay(self.broker.url, url or self.url, *options)

    def ask(self, verb: str, *args: object) -> Any:
        return self.broker.ask("outbox", verb, "--database", self.url, *args)

    def refused(self, status: int, verb: str, *args: object) -> str:
        return str(self.broker.run("outbox", verb, "--database", self.url, *args, status=status).stderr)

    def reaches(self, **counts: int) -> None:
        wait_until(lambda: counts.items() <= self.ask("status").items(), f"the outbox has {counts}", pause_s=0.05)

    def status(self, row: str) -> list[str]:
        return self.sql(f"SELECT * FROM hillock.status('{row}')").split("|")

    def task_of(self, row: str) -> str:
        return str(wait_until(lambda: (self.status(row) + [""])[1], f"the task of row {row}"))

    def claimed(self) -> int:
        """Waits until the active relay has claimed rows, and returns how many."""
        return int(wait_until(lambda: self.sql("SELECT cardinality(claim) FROM hillock.outbox_lease WHERE claim <> '{}'"), "a claim"))

    def take(self, queue: str, count: int) -> list[Any]:
        """Completes this many tasks, and returns them in the order of their delivery."""
        with Connection(self.broker.port) as worker:
            worker.serve(queue, credit=count, by_queue=True)
            tasks = []
            while len(tasks) < count:
                assert (task := worker.task()), f"only {len(tasks)} of {count} tasks came"
                tasks.append(task)
                worker.report("Complete", task["ref"])
            worker.round_trip()
        return tasks

    def has_exactly(self, queue: str, count: int) -> list[int]:
        """Checks that the rows of fill() from 1 to count made one task each. Returns their numbers in the order of delivery."""
        numbers = [int(task["payload"]) for task in self.take(queue, count)]
        equal(sorted(numbers), list(range(1, count + 1)), "the payloads")
        equal(self.broker.ask("queue", "show", queue)["submitted_total"], count, "the tasks")
        return numbers


def keys(count: int) -> str:
    """Options for fill(): the rows take turns among this many ordering keys."""
    return f"jsonb_build_object('order_key', 'k' || n % {count})"


def check_order(numbers: list[int], key_count: int) -> None:
    for key in range(key_count):
        mine = [number for number in numbers if number % key_count == key]
        equal(mine, sorted(mine), f"the order of key {key}")
