"""What the Python tests of the outbox share: a database with an outbox, a broker, and the relay between them."""

import atexit
import functools
import os
import pathlib
import subprocess
from collections.abc import Callable

from broker import HILLOCK, Broker, Process, wait_until
from package import hillock
from postgres import Postgres


@functools.cache
def database() -> Postgres:
    """One server for the whole program."""
    atexit.register((server := Postgres()).close)
    return server


class Site:
    def __init__(self, scratch: pathlib.Path) -> None:
        self.scratch, self.database, self.broker = scratch, database(), Broker(scratch / "data", heartbeat="10s")
        self.url, self.sql = self.database.url, self.database.sql

        others = "FROM pg_stat_activity WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()"
        ended = self.sql(f"SELECT pid, pg_terminate_backend(pid) {others}")  # PostgreSQL 13 cannot wait for their end
        if pids := ", ".join(line.partition("|")[0] for line in ended.splitlines()):
            wait_until(lambda: self.sql(f"SELECT count(*) {others} AND pid IN ({pids})") == "0", "the end of earlier connections")

        self.sql("DROP SCHEMA IF EXISTS hillock, billing, public CASCADE; CREATE SCHEMA public")
        self.sql(self.schema())

    def schema(self, *args: str) -> str:
        return subprocess.check_output([HILLOCK, "outbox", "schema", *args], text=True)

    def relay(self, *args: str) -> Process:
        return Process([HILLOCK, "outbox", "run", "--database", self.url, *args], env={**os.environ, "HILLOCK_URL": self.broker.url})

    def rows(self) -> int:
        return int(self.sql("SELECT count(*) FROM hillock.outbox"))

    def submitted(self, queue: str) -> int:
        return self.broker.ask("queue", "show", queue)["submitted_total"]

    def open_transactions(self) -> int:
        """Those of the test's own connections, which it names "app"."""
        return int(self.sql("SELECT count(*) FROM pg_stat_activity WHERE application_name = 'app' AND state LIKE 'idle in transaction%'"))


def with_site(test: Callable[[Site], None]) -> Callable[[pathlib.Path], None]:
    @functools.wraps(test)
    def run(scratch: pathlib.Path) -> None:
        site = Site(scratch)
        os.environ["HILLOCK_URL"] = site.broker.url
        try:
            test(site)
        finally:
            hillock.close()
    return run
