"""The outbox from TypeScript with node-postgres, and from Go with database/sql and lib/pq, against PostgreSQL and the real relay.

outbox.test.ts and outbox_test.go have the same tests. The relay serves the schema `hillock` and the namespace `shop`, and no relay
serves the schema `Idle "é"`. Tasks for the queue `same` are submitted twice, also directly in the default namespace, and compared here."""

import os
import pathlib
import shutil
import uuid
from typing import Any

import postgres
import toolchains
import wire
from broker import BUILD, HILLOCK, Broker, Process, Skip, equal, main

HERE = pathlib.Path(__file__).resolve().parent
LIB_PQ = pathlib.Path("/usr/share/gocode/src/github.com/lib/pq")
TYPES = {"same", "same.options", "same.unique", "same.debounce", "same.latest", "same.large", "same.empty"}


def deliveries(broker: Broker, namespace: str, types: set[str]) -> dict[str, Any]:
    """What a worker gets from the queue `same`, by type."""
    with wire.Connection(broker.port, vnet=namespace) as worker:
        worker.declare({"id": 1, "service": "same", "by_queue": True, "credit": 100, "params": 'gpu="A100"'})
        tasks = [worker.task() for _ in types]
    found = {task["head"]["type"]: task for task in tasks if task}
    equal(set(found), types, f"the types that arrived in {namespace}")
    return found


def compare(direct: Any, relayed: Any) -> None:
    """A relay adds only an idempotency key and its window, and subtracts the time that the row has waited."""
    want, got = direct["head"], relayed["head"]
    name = want["type"]
    equal(relayed["payload"], direct["payload"], f"the payload of {name}")  # of a blob, that is its digest and size
    if not want["key"]:
        uuid.UUID(got["key"])
        got |= {field: want[field] for field in ("key", "key_window_ms") if field in want}
    for field in "delay_ms", "expires_ms", "close_ms":
        if want[field] - 300_000 < got[field] <= want[field]:
            got[field] = want[field]
    for field in want:
        values = [sorted(map(str, head[field] or [])) if field == "headers" else head[field] or None for head in (got, want)]
        equal(values[0], values[1], f"{field} of {name}")


def run_tests(scratch: pathlib.Path, command: list[str], only_first: str, types: set[str]) -> None:
    """The first run has only the test that needs no broker. The second one waits for that task, from another process."""
    if not postgres.programs() or not (BUILD / "hillock-outbox").exists():
        raise Skip("it needs PostgreSQL, and a build with libpq")
    with postgres.Postgres() as database:
        for schema in "hillock", 'Idle "é"':
            database.sql(toolchains.run([HILLOCK, "outbox", "schema", "--schema", schema], scratch))
        database.sql("CREATE TABLE orders (number serial, task text)")
        env = {"DATABASE": f"{database.url}?sslmode=disable", "HILLOCK_URL": f"unix://{scratch}/no_broker"}
        toolchains.run([command[0], only_first, *command[1:]], scratch, env)
        equal(database.sql("SELECT count(*) FROM hillock.outbox JOIN orders ON task = id::text"), "1", "rows written without a broker")
        broker = Broker(scratch / "data", heartbeat="30s", session_grace="60s")
        env["HILLOCK_URL"] = broker.url
        shop = env | {"HILLOCK_VNET": "shop"}
        (scratch / "schema.json").write_text('{"type": "object", "required": ["customer"]}')
        toolchains.run([HILLOCK, "type", "register", "shop.verified", "--schema", "schema.json", "--policy", "verify"], scratch, shop)
        Process([HILLOCK, "outbox", "run", "--database", database.url], env=os.environ | shop)
        toolchains.run([*command], scratch, env)
        direct, relayed = deliveries(broker, "default", types), deliveries(broker, "shop", types)
        for name in types:
            compare(direct[name], relayed[name])
        equal(relayed["same.options"]["head"]["fingerprint"], 2 ** 64 - 1, "the fingerprint")


def node_postgres_submits_in_its_transaction(scratch: pathlib.Path) -> None:
    toolchains.make_node_project(scratch)
    (scratch / "node_modules/pg").symlink_to(toolchains.NODE / "node_modules/pg")
    shutil.copy(HERE / "outbox.test.ts", scratch)
    toolchains.run([*toolchains.TSC, "outbox.test.ts"], scratch)
    run_tests(scratch, ["node", "--test", "outbox.test.js"], "--test-name-pattern=no broker", TYPES | {"same.text"})


def database_sql_submits_in_its_transaction(scratch: pathlib.Path) -> None:
    if not LIB_PQ.exists():
        raise Skip("golang-github-lib-pq-dev is not installed")
    toolchains.make_go_project(scratch)
    toolchains.go("mod", "edit", "-require=github.com/lib/pq@v1.0.0", f"-replace=github.com/lib/pq={LIB_PQ}", folder=scratch)
    shutil.copy(HERE / "outbox_test.go", scratch)
    toolchains.go("test", "-c", "-vet=off", "-o", "tests", folder=scratch)
    run_tests(scratch, ["./tests"], "-test.run=NoBroker", TYPES | {"same.cancel"})


if __name__ == "__main__":
    main([node_postgres_submits_in_its_transaction, database_sql_submits_in_its_transaction])
