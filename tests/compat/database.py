#!/usr/bin/env python3
"""A PostgreSQL server for the programs of releases: database.py COMMAND, with HILLOCK_URL. It prints its URL, and runs until SIGTERM.

That `hillock` command installs two outboxes. It relays the one in the schema `relayed` to the broker. The one in the default schema has
no relay, so its rows stay."""

import importlib
import pathlib
import signal
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "e2e"))
postgres = importlib.import_module("postgres")


def main(command: str) -> None:
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
    with postgres.Postgres() as database:
        for schema in "hillock", "relayed":
            database.sql(subprocess.check_output([command, "outbox", "schema", "--schema", schema], text=True))

        url, log = f"{database.url}?sslmode=disable", database.folder / "relay.log"
        with log.open("w") as out:
            relay = subprocess.Popen([command, "outbox", "run", "--database", url, "--schema", "relayed"], stdout=out, stderr=out)
        try:
            print(url, flush=True)
            sys.exit(f"the outbox relay has ended with {relay.wait()}:\n{log.read_text()}")
        finally:
            relay.kill()


main(sys.argv[1])
