"""Upgrades an outbox of release 0.6.0 as its guide describes: apply `hillock outbox schema` again, and start the new relay.

outbox_schema.sql is the schema that 0.6.0 installs. outbox_rows.sql has a sent, a failed and a held row of its relay, and waiting rows from
its SQL function and its three libraries. outbox_broker.tar.xz is a backup of the broker that the outbox is bound to."""

import contextlib
import lzma
import os
import pathlib
import subprocess
import tempfile
import urllib.parse

import psycopg2

from support import PREFIX, ask, background, broker, finish, run, same, until

HERE = pathlib.Path(__file__).resolve().parent
SERVER = os.environ["DATABASE"]
DATABASE = urllib.parse.urlsplit(SERVER)._replace(path=f"/{PREFIX}").geturl()
LIBRARY_PAYLOADS = {"sql": "17"} | dict.fromkeys(["python", "typescript", "go"], '{"$args":[17]}')


def sql(text, url=DATABASE):
    """Returns the rows of the last statement."""
    with contextlib.closing(psycopg2.connect(url)) as connection:
        connection.autocommit = True
        cursor = connection.cursor()
        cursor.execute(text)
        return cursor.fetchall() if cursor.description else []


def outbox(*args):
    return ask("outbox", *args, "--database", DATABASE, program="NEW_HILLOCK")


def counts():
    status = outbox("status")
    return status["waiting"], status["failed"], status["held"]


def status_of(row):
    return sql(f"SET ROLE {PREFIX}; SELECT state, task FROM hillock.status('{row}')")[0]


def tasks_in(queue):
    return [ask("task", "show", row["id"]) for row in sorted(ask("task", "ls", "--queue", queue), key=lambda row: row["id"])]


def payloads_in(queue):
    return [task["payload"] for task in tasks_in(queue)]


def install_the_release():
    """Returns the id of a row of each type. The application's role has the grants that the first lines of the schema name."""
    for kind in "DATABASE", "ROLE":
        sql(f"CREATE {kind} {PREFIX}", SERVER)
    sql((HERE / "outbox_schema.sql").read_text() + (HERE / "outbox_rows.sql").read_text())
    sql(f"GRANT USAGE ON SCHEMA hillock TO {PREFIX}; GRANT EXECUTE ON FUNCTION hillock.submit, hillock.status TO {PREFIX}")
    return dict(sql("""SELECT type, id::text FROM hillock.outbox WHERE type <> 'frozen.held'
        UNION SELECT type, id::text FROM hillock.outbox_failed UNION SELECT type, id::text FROM hillock.outbox_sent"""))


def rows_survive_the_new_schema(rows):
    sql(run("outbox", "schema", program="NEW_HILLOCK"))
    same(counts(), (9, 1, 1))
    same([status_of(rows[f"frozen.{name}"])[0] for name in ("sql", "failed", "held")], ["waiting", "failed", "held"])
    same(status_of(rows["frozen.sent"]), ("sent", tasks_in("frozen.sent")[0]["id"]))
    same({(row["id"], row["type"], row["state"]) for row in outbox("ls")},
         {(rows[f"frozen.{state}"], f"frozen.{state}", state) for state in ("failed", "held")})


def waiting_rows_become_tasks(rows):
    until(lambda: counts() == (1, 1, 1))  # the held row stops the other row of its ordering key
    for name, payload in LIBRARY_PAYLOADS.items():
        [task] = tasks_in(f"frozen.{name}")
        same(status_of(rows[f"frozen.{name}"]), ("sent", task["id"]))
        same((task["payload"], task["priority"], task["flow_key"], task["headers"]["customer"]), (payload, 9, "acme", "17"))
        same(task["key"], "own key" if name == "sql" else rows[f"frozen.{name}"])

    same(payloads_in("frozen.ordered"), ["number 0", "number 1", "number 2"])
    same([task["state"] for task in tasks_in("frozen.delayed")], ["scheduled"])
    same((payloads_in("frozen.sent"), payloads_in("frozen.held")), (["sent"], ["held"]))


def an_operator_resolves_the_other_rows(rows):
    """The held row has its task already. The failed row does not match the schema of its type."""
    same(outbox("erase", rows["frozen.held"], "--yes")["rows"], 1)
    run("type", "rm", "frozen.failed")
    outbox("retry", "--all")
    until(lambda: counts() == (0, 0, 0))
    same(payloads_in("frozen.held"), ["held", "behind the held row"])
    same(payloads_in("frozen.failed"), ["{}"])


def the_application_still_submits():
    submit = "SELECT hillock.submit('frozen.later', '{}', '{{\"priority\": 3}}');".format
    sql(f"BEGIN; SET ROLE {PREFIX}; {submit('rolled back')} ROLLBACK")
    [(row,)] = sql(f"SET ROLE {PREFIX}; {submit('committed')}")
    until(lambda: status_of(row)[0] == "sent")
    same([(task["payload"], task["priority"]) for task in tasks_in("frozen.later")], [("committed", 3)])
    same(outbox("replay", "--since", "1d", "--type", "frozen.later", "--dry-run")["rows"], 1)


with tempfile.TemporaryDirectory(prefix="hillock_compat.") as scratch:
    archive = lzma.decompress((HERE / "outbox_broker.tar.xz").read_bytes())
    subprocess.run([os.environ["NEW_HILLOCK"], "restore", "-", f"{scratch}/data"], input=archive, stdout=subprocess.DEVNULL, check=True)

    with broker(f"{scratch}/data") as url:
        os.environ["HILLOCK_URL"] = url
        frozen_rows = install_the_release()
        rows_survive_the_new_schema(frozen_rows)
        with background(os.environ["NEW_HILLOCK"], "outbox", "run", "--database", DATABASE):
            waiting_rows_become_tasks(frozen_rows)
            an_operator_resolves_the_other_rows(frozen_rows)
            the_application_still_submits()
finish()
