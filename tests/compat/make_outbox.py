#!/usr/bin/env python3
"""Freezes the outbox of a release with rows in every state, and the broker that it is bound to. The folder's outbox_upgrade.py reads them.

  make_outbox.py begin FOLDER    runs a relay until one row each is sent, failed and held, and writes outbox_broker.tar.xz
  make_outbox.py end FOLDER      adds waiting rows to those that the programs have left, and writes outbox_schema.sql and outbox_rows.sql

HILLOCK and HILLOCKD are the programs of the release, and DATABASE is a server from database.py."""

import contextlib
import json
import lzma
import os
import pathlib
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator

from store import HILLOCK, ask, hillock, wait_until

DATABASE = os.environ["DATABASE"]
CENTURY_MS = 36500 * 86400 * 1000
KEY_WINDOW_S = 2


def sql(statement: str) -> str:
    return subprocess.check_output(["psql", "-XqAt", "--set=ON_ERROR_STOP=1", DATABASE, "-c", statement], text=True).strip()


def submit(kind: str, payload: str, **options: object) -> str:
    return sql(f"SELECT hillock.submit('{kind}', '{payload}', '{json.dumps(options | {'retention_ms': CENTURY_MS})}')")


def wait_for(row: str, state: str) -> None:
    wait_until(lambda: sql(f"SELECT state FROM hillock.status('{row}')") == state, f"row {row} is {state}")


@contextlib.contextmanager
def running(*command: object) -> Iterator[None]:
    """The process ends as in a crash."""
    with subprocess.Popen(list(map(str, command)), stderr=subprocess.DEVNULL) as process:
        try:
            yield
        finally:
            process.kill()


def begin(folder: pathlib.Path, scratch: pathlib.Path) -> None:
    os.environ["HILLOCK_URL"] = f"unix://{scratch}/s"
    broker = [os.environ["HILLOCKD"], "--node", "fixture", "--segment-size", "8MiB", "--data", scratch / "data", "--listen",
              os.environ["HILLOCK_URL"]]
    relay = [HILLOCK, "outbox", "run", "--database", DATABASE, "--key-window", f"{KEY_WINDOW_S}s"]
    (scratch / "order.json").write_text('{"required": ["sku"]}')

    with running(*broker):
        wait_until(lambda: hillock("queue", "ls", want=None).returncode == 0, "the broker")
        hillock("type", "register", "frozen.failed", "--schema", scratch / "order.json", "--policy", "verify")
        with running(*relay):
            wait_for(submit("frozen.sent", "sent"), "sent")
            wait_for(submit("frozen.failed", "{}"), "failed")

            # The relay sends this row, but dies before it can record that.
            sql("ALTER TABLE hillock.outbox_sent ADD CONSTRAINT outage CHECK (type <> 'frozen.held')")
            held = submit("frozen.held", "held", order_key="held")
            wait_until(lambda: ask("task", "ls", "--key", held), "the task of the held row")

        time.sleep(KEY_WINDOW_S)
        sql("ALTER TABLE hillock.outbox_sent DROP CONSTRAINT outage")
        with running(*relay):
            wait_for(held, "held")

    (scratch / "data/audit.log").unlink(missing_ok=True)
    archive = subprocess.check_output([HILLOCK, "backup", scratch / "data", "-"])
    (folder / "outbox_broker.tar.xz").write_bytes(lzma.compress(archive, preset=6))


def end(folder: pathlib.Path) -> None:
    submit("frozen.held", "behind the held row", order_key="held")
    for number in range(3):
        submit("frozen.ordered", f"number {number}", order_key="ordered")
    submit("frozen.sql", "17", priority=9, flow_key="acme", headers={"customer": "17"}, key="own key", key_window_ms=86400000)
    submit("frozen.delayed", "in a century", delay_ms=CENTURY_MS)

    (folder / "outbox_schema.sql").write_text(hillock("outbox", "schema").stdout)

    # The other lines of a dump depend on the version of PostgreSQL.
    dump = subprocess.check_output(["pg_dump", "--data-only", "--column-inserts", "--schema=hillock", DATABASE], text=True)
    rows = [line for line in dump.splitlines() if line.startswith(("INSERT INTO ", "SELECT pg_catalog.setval"))]
    if not all(line.endswith(";") for line in rows):
        raise SystemExit("a row of the outbox has a line break")
    head = ["-- The rows of an outbox, as tests/compat/make_outbox.py has dumped them. Apply outbox_schema.sql first.",
            "DELETE FROM hillock.outbox_meta;"]
    (folder / "outbox_rows.sql").write_text("\n".join([*head, *rows, ""]))


if sys.argv[1] == "begin":
    with tempfile.TemporaryDirectory(prefix="hillock_compat.") as name:
        begin(pathlib.Path(sys.argv[2]), pathlib.Path(name))
else:
    end(pathlib.Path(sys.argv[2]))
