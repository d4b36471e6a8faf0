#!/usr/bin/env python3
"""What a stored fixture has in it, and whether a broker still sees it all. For make_store.sh and store.sh.

  store.py tear DATA              appends a REC_KEYS, and then the beginning of a batch, as a power cut leaves it
  store.py look WORK > JSON       what the broker at HILLOCK_URL shows, and, from make_store.sh's WORK, what has to come out of queues
  store.py check EXPECTED OUT     compares that, reads blobs, uses tokens and keys, works off all that waits; files go to OUT
  store.py show > JSON            what the broker shows in all of its namespaces, for a store that make_store.sh has not made
  store.py same JSON              compares that with what it shows now

Rows and fields that are there must be there ever after, with the same values. A later release may show more fields, never more rows."""

import functools
import hashlib
import http.client
import json
import os
import pathlib
import re
import struct
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from typing import Any

from newer import HEADER, batches, crc32c

HILLOCK = os.environ["HILLOCK"]
VNETS = ("default", "lab")
Row = dict[str, Any]
WAIT_S = 300
# What moves when the fixture is opened is looked at where it comes out of its queue.
MOVING = ("due", "late.redrive.running")
# Of now, or moved on by the calendar: not stored.
FLEETING = {"next_ms", "skipped_total", "workers", "oldest_ready_ms"}
FOR_PEOPLE = {"hold_text"}  # a later release may word these differently
YEAR_9999_MS = 253370764800000  # an operator's pause of a flow key ends in that year


def hillock(*args: object, vnet: str = "default", want: int | None = 0, **more: str) -> "subprocess.CompletedProcess[str]":
    done = subprocess.run([HILLOCK, *map(str, args)], capture_output=True, text=True, timeout=WAIT_S, stdin=subprocess.DEVNULL,
                          env=dict(os.environ, HILLOCK_VNET=vnet, **more), check=False)
    if want is not None and done.returncode != want:
        raise SystemExit(f"hillock {' '.join(map(str, args))}: exit {done.returncode}, want {want}\n{done.stderr}")
    return done


def ask(*args: object, vnet: str = "default") -> Any:
    return json.loads(hillock(*args, "-o", "json", vnet=vnet).stdout)


@functools.cache
def gateway() -> http.client.HTTPConnection:
    return http.client.HTTPConnection(os.environ["GATEWAY"], timeout=WAIT_S)


def from_gateway(path: str, vnet: str) -> Row | None:
    """The gateway shows what the command does, without a process for each of thousands of rows. None: ask the command instead."""
    if not os.environ.get("GATEWAY") or os.environ["HOW"] == "grown":  # so that one way reads everything with the command
        return None

    try:
        gateway().request("GET", f"{path}?vnet={vnet}", headers={"Authorization": f"Bearer {os.environ['GATEWAY_TOKEN']}"})
        answer = gateway().getresponse()
        body = answer.read()
    except ConnectionError:  # it has closed an idle connection; the next request opens another
        gateway().close()
        return None
    return json.loads(body) if answer.status == 200 else None


# ---- looking


def stable(thing: Any, key: str | None = None) -> Any:
    """Without what is fleeting; lists of rows in the order of a key."""
    if isinstance(thing, dict):
        left_out = FLEETING | FOR_PEOPLE | ({"last_ms"} if thing.get("cron") else set())
        return {k: stable(v) for k, v in thing.items() if k not in left_out}
    if isinstance(thing, list):
        rows = [stable(row) for row in thing]
        return sorted(rows, key=lambda row: json.dumps(row[key])) if key else rows
    return f"{len(thing)} characters, sha256 {sha256(thing.encode())}" if isinstance(thing, str) and len(thing) > 400 else thing


def still(rows: list[Row]) -> list[Row]:
    return [row for row in rows if row.get("queue", row.get("name")) not in MOVING and row["name" if "name" in row else "queue"] != "due"]


def retained(vnet: str, count: int) -> list[Row]:
    """The last values, as a new subscriber gets them."""
    if count == 0:
        return []
    lines = hillock("subscribe", "*", "--retained", "--count", count, "-o", "jsonl", "--timeout", "10s", vnet=vnet).stdout.splitlines()
    return stable([json.loads(line) for line in lines], "id")


def task(number: int, vnet: str) -> Row:
    if not (row := from_gateway(f"/v1/tasks/{number}", vnet)):
        done = hillock("task", "show", number, "-o", "json", vnet=vnet, want=None)
        if done.returncode != 0:
            return {"id": number, "exit": done.returncode}
        row = json.loads(done.stdout)

    if row.get("yields"):
        row["stream"] = [json.loads(line) for line in hillock("task", "watch", number, vnet=vnet).stdout.splitlines()] \
            if row["state"] == "done" else []
    for key in ("leased_ms", "started_ms"):  # not stored: only the process that has delivered the task knows them
        row.pop(key, None)
    if row["state"] == "started":  # the name of an HTTP worker is not stored either
        row.pop("worker", None)
    if row["queue"].endswith(".once"):  # was in work: lost by the start
        row["attempts"] = [{k: v for k, v in attempt.items() if k != "time_ms"} for attempt in row.get("attempts", [])]
        del row["settled_ms"]
    return stable(row)


def queue_row(name: str, vnet: str) -> Row:
    return stable(from_gateway(f"/v1/queues/{name}", vnet) or ask("queue", "show", name, vnet=vnet))


def look_at(vnet: str, ids: list[int]) -> Row:
    rows = still(ask("task", "ls", "--all", vnet=vnet))
    groups = [row["name"] for row in stable(ask("group", "ls", vnet=vnet), "name")]
    queues = [queue_row(row["name"], vnet) for row in stable(still(ask("queue", "ls", vnet=vnet)), "name")]
    return {
        "queues": queues,
        "flow_keys": {row["name"]: stable(ask("queue", "keys", row["name"], vnet=vnet), "key")
                      for row in queues if row["settings"]["key_concurrency"]},
        "search": sorted(row["id"] for row in ask("task", "ls", "--header", "kept=yes", vnet=vnet)),
        "tasks": [task(number, vnet) for number in sorted({row["id"] for row in rows} | set(ids))],
        "dead": stable(still(ask("dlq", "ls", "--limit", 1000, vnet=vnet)), "id"),
        "groups": [stable(ask("group", "show", name, vnet=vnet))
                   | {"members": stable(ask("group", "show", name, "--members", vnet=vnet), "id")} for name in groups],
        "schedules": stable(still(ask("schedule", "ls", vnet=vnet)), "name"),
        "subscriptions": stable(ask("subscription", "ls", vnet=vnet), "pattern"),
        "blobs": stable(ask("blob", "ls", "--all", vnet=vnet), "digest"),
    }


def principals() -> list[Row]:
    """The sessions of the administrator are those of `from_gateway`, and not stored."""
    rows = stable(ask("principal", "ls"), "name")
    return [row | {"used": re.sub(r"sessions=\d+", "sessions=0", row["used"])} if row["name"] == "ops" else row for row in rows]


def look(ids: dict[str, list[int]], retained_counts: dict[str, int]) -> Row:
    """Both arguments have an entry for each namespace to look at."""
    seen = {vnet: look_at(vnet, ids[vnet]) for vnet in ids}
    for vnet in ids:
        seen[vnet]["retained"] = retained(vnet, retained_counts[vnet])
    types = [row["name"] for row in stable(ask("type", "ls"), "name")]
    return seen | {
        "types": [stable(ask("type", "show", name)) for name in types],
        "redrives": stable(still(ask("dlq", "jobs")), "number"),
        "blocks": stable(ask("worker", "ls", "--blocked"), "pattern"),
        "principals": principals(),
        "tokens": stable(ask("token", "ls"), "token"),
        "rules": stable(ask("acl", "ls")),
        "identities": stable(ask("identity", "ls")),
        "moves": stable(ask("namespace", "ls"), "vnet"),
    }


def look_everywhere() -> Row:
    """Unlike a fixture, the store may be that of the broker that has run its tasks, which knows more than it has stored."""
    vnets = [row["vnet"] for row in ask("namespace", "ls", "--all")]
    seen = look({vnet: [] for vnet in vnets}, dict.fromkeys(vnets, 0))
    for row in seen["principals"]:
        if row["name"] == "ops":  # the registrations of its killed workers are not stored
            row["used"] = re.sub(r"entries=\d+", "entries=0", row["used"])

    for vnet in vnets:
        members = [row for group in seen[vnet]["groups"] for row in group["members"]]
        for row in *seen[vnet]["dead"], *members:
            for field in "leased_ms", "started_ms":  # these are not stored for an attempt that has ended
                row.pop(field, None)
        for row in seen[vnet]["tasks"]:
            for field in "progress", "progress_text", "phase":  # what a worker reports of a running attempt is only kept in memory
                row.pop(field, None)
        for step in (step for row in seen[vnet]["tasks"] if row["state"] == "ready" for step in row.get("steps", [])):
            step.pop("due_ms", None)  # after `task run-now`, the broker shows the present time
    return seen


# ---- comparing


def named(rows: list[Any]) -> dict[str, Any]:
    """Rows by what names them, else by their place."""
    for key in ("name", "id", "digest", "number", "token", "pattern"):
        if rows and all(isinstance(row, dict) and key in row for row in rows) and len({str(row[key]) for row in rows}) == len(rows):
            return {str(row[key]): row for row in rows}
    return {str(i): row for i, row in enumerate(rows)}


def remembered(want: Row) -> Row:
    """What the history must show of a dropped dead letter that the release had forgotten, and so showed with placeholders.

    The history has such a task for a week after the fixture was made, if it ended after the fixture's last checkpoint."""
    known = {"max_attempts": 5, "reason": "exit status 100", "worker": f"worker of {want['queue']}"}  # as in make_store.sh
    return want | known


def differences(want: Any, got: Any, where: str = "") -> Iterator[str]:
    """Texts: what is in `want` and not the same in `got`; and rows that are new."""
    if isinstance(want, list) and isinstance(got, list):
        want, got = named(want), named(got)
        yield from (f"{where}/{key}: is new" for key in got if key not in want)
    if isinstance(want, dict) and isinstance(got, dict):
        if got.get("archived") and (want.get("state"), want.get("max_attempts")) == ("dead", 0):
            want = remembered(want)
        for key, value in want.items():
            yield from differences(value, got[key], f"{where}/{key}") if key in got else (f"{where}/{key}: is gone, was {value!r:.200}",)
    elif want != got:
        yield f"{where}: {got!r:.200}, was {want!r:.200}"


def sha256(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()


def wait_until(condition: Callable[[], object], what: str) -> None:
    end = time.monotonic() + WAIT_S
    while not condition():
        if time.monotonic() > end:
            raise SystemExit(f"never came: {what}")
        time.sleep(0.1)


def is_a_day_old(expected: Row) -> bool:
    return ask("stats", "time_seconds")["time_seconds"] * 1000 - expected["made_ms"] > 86400000


def without_history(state: Row) -> Row:
    """A node that joins a cluster copies no history, which has the archived tasks and the details of other finished ones."""
    def remaining(row: Row) -> Row:
        if row.get("archived"):
            return {"id": row["id"]}
        if row.get("settled_ms") and row["state"] != "dead":
            return {key: row[key] for key in row.keys() & {"id", "state", "queue", "code", "settled_ms", "result", "stream", "replaced_by"}}
        return row

    return {key: value for key, value in state.items() if key != "search"} | {"tasks": list(map(remaining, state["tasks"]))}


def check_state(expected: Row) -> None:
    """Some of it comes to rest only after the start: leases of a worker that does not come back."""
    state = dict(expected["state"])
    if os.environ["HOW"] == "grown" and "search" in state["default"]:  # a store with a history
        state["default"] = without_history(state["default"])
    if is_a_day_old(expected):  # the longest pause of a flow key
        for rows in state["default"].get("flow_keys", {}).values():
            for row in rows:
                if row["held"] == "key_pause" and row["paused_until_ms"] < YEAR_9999_MS:
                    row.update(held="", paused_until_ms=0)

    # A look takes hundreds of commands, so it is not started while it must fail.
    over_http = len(expected.get("leases", []))
    wait_until(lambda: ask("stats", "tasks_leased")["tasks_leased"] == over_http, "the end of the stored leases")
    end = time.monotonic() + 20
    counts = {vnet: len(expected["state"][vnet]["retained"]) for vnet in VNETS}
    while True:
        last = time.monotonic() > end  # a look may take longer than that
        found = list(differences(state, look(expected["ids"], counts)))
        if not found:
            return
        if last:
            raise SystemExit("\n".join(["not as it was stored:", *found[:20], f"{len(found)} differences"]))


def check_same(path: str) -> None:
    if found := list(differences(json.loads(pathlib.Path(path).read_text()), look_everywhere())):
        raise SystemExit("\n".join(["not as it was shown:", *found[:20], f"{len(found)} differences"]))


def check_blobs(expected: Row, out: pathlib.Path) -> int:
    count = 0
    for vnet in VNETS:
        for row in expected["state"][vnet]["blobs"]:
            hillock("blob", "get", row["digest"], "--file", out / "blob", vnet=vnet)
            if sha256((out / "blob").read_bytes()) != row["digest"]:
                raise SystemExit(f"blob {row['digest']} is another one now")
            (out / "blob").unlink()
            count += 1
    return count


def check_credentials(expected: Row, out: pathlib.Path) -> None:
    """Over TCP, where nobody is somebody by his user."""
    for name, (secret, status) in expected["secrets"].items():
        path = out / "token"
        path.write_text(secret)
        path.chmod(0o600)
        hillock("--server", os.environ["HILLOCK_TCP"], "--token-file", path, "queue", "ls", want=status)
        for number, shown in (view[1:] for view in expected.get("views", []) if view[0] == name):
            hillock("--server", os.environ["HILLOCK_TCP"], "--token-file", path, "task", "show", number, want=int(shown))
        path.unlink()


def check_keys(expected: Row) -> str:
    """An idempotency key stands for its task for the window that the store was made with, which is a day."""
    if is_a_day_old(expected):
        return "keys too old to ask"
    for name, queue, number in expected["keys"]:
        row = ask("submit", queue, "--key", name, "--payload", "again")
        if row["id"] != number or not row["duplicate"]:
            raise SystemExit(f"key {name} stands for task {row['id']}, not for {number}")
    return f"{len(expected['keys'])} keys"


def check_repeats(expected: Row) -> None:
    """A key with a long window, or of a unique, debounced or latest-wins task, still stands for its task."""
    for number, queue, payload, *options in expected.get("repeats", []):
        row = ask("submit", queue, "--payload", payload, *options)
        if row["id"] not in (int(number), ask("task", "show", number).get("replaced_by")):
            raise SystemExit(f"{queue}: {' '.join(options)} made task {row['id']}, which is not task {number} or its replacement")


def check_probes(expected: Row) -> None:
    """Commands that show what no list does, such as the window of a key."""
    for when, status, *args in expected.get("probes", []):
        if when == "always" or not is_a_day_old(expected):
            hillock(*args, want=int(status))


def complete_leases(expected: Row) -> None:
    """The lease of an HTTP worker outlasts the broker that has granted it."""
    for number, lease in expected.get("leases", []):
        gateway().close()  # it may have been idle for too long
        gateway().request("POST", f"/v1/leases/{lease}/complete", "late", {"Authorization": f"Bearer {os.environ['GATEWAY_TOKEN']}"})
        answer = gateway().getresponse()
        text = answer.read()
        if answer.status != 200 or ask("task", "wait", number).get("result") != "late":
            raise SystemExit(f"task {number} was not completed with its stored lease: {answer.status} {text!r}")


# It starts only one process, because it runs for thousands of tasks. The line comes last, so it means that the payload's file is complete.
WORK = 'name=$HILLOCK_TASK_ID.$$; cat >"$OUT/done/$name"; echo "$HILLOCK_VNET $HILLOCK_QUEUE $name $HILLOCK_PAYLOAD_KIND" >>"$OUT/order"'


def worked_off(out: pathlib.Path) -> list[str]:
    """A line "VNET QUEUE SHA-256" for each task that the workers have run, in that order."""
    lines = []
    for vnet, queue, name, *kind in map(str.split, (out / "order").read_text().splitlines()):
        payload = b"reference" if kind == ["reference"] else (out / "done" / name).read_bytes()
        lines.append(f"{vnet} {queue} {sha256(payload)}")
    return lines


def drain(expected: Row, out: pathlib.Path) -> int:
    """Everything that waits goes to workers, once, with the payload that was submitted."""
    due = sorted(expected["due"])
    (out / "done").mkdir()
    (out / "order").touch()
    workers = []
    for row in expected["state"].get("moves", []):
        if row["state"] == "paused":
            hillock("namespace", "resume", row["vnet"])
    for vnet in VNETS:
        for row in expected["state"][vnet]["schedules"]:
            hillock("schedule", "run", row["name"], vnet=vnet)
        for row in expected["state"][vnet]["queues"]:
            if row["paused"] or row["name"].endswith(".throttled"):
                hillock("queue", "resume", row["name"], vnet=vnet)
    try:
        for vnet, queue in sorted({tuple(line.split()[:2]) for line in due}):
            more = ["--identity", queue.replace("picky", "rig")] if queue.endswith(".picky") else []
            workers.append(subprocess.Popen(
                [HILLOCK, "work", "--queue", queue, "--exec", WORK, "--quiet", "--param", "gpu=A100", "--param", "vram_gb=80", *more],
                stdin=subprocess.DEVNULL, env=dict(os.environ, HILLOCK_VNET=vnet, OUT=str(out))))
        end = time.monotonic() + WAIT_S
        while (out / "order").read_text().count("\n") < len(due) and time.monotonic() < end:
            time.sleep(0.1)
        time.sleep(0.5)  # for those that should not come
    finally:
        for worker in workers:
            worker.terminate()
        for worker in workers:
            worker.wait()
    order = worked_off(out)
    done = sorted(order)
    if done != due:
        lost, new = list(due), []
        for line in done:
            lost.remove(line) if line in lost else new.append(line)
        raise SystemExit("\n".join([f"{len(done)} tasks came out of the queues, {len(due)} were due",
                                    *(f"did not come: {x}" for x in lost[:10]), *(f"came, and should not: {x}" for x in new[:10])]))
    for vnet, queue, *payloads in map(str.split, expected["orders"]):
        if [line.split()[2] for line in order if line.split()[:2] == [vnet, queue] and line.split()[2] in payloads] != payloads:
            raise SystemExit(f"{queue}: its tasks came in another order")
    for number in expected.get("held", []):  # a limit has kept them from the workers
        hillock("task", "cancel", number)
    return len(due)


def check(expected_path: str, to: str) -> None:
    expected = json.loads(pathlib.Path(expected_path).read_text())
    out = pathlib.Path(to)
    check_state(expected)
    check_credentials(expected, out)
    keys = check_keys(expected)
    check_repeats(expected)
    check_probes(expected)
    complete_leases(expected)
    blobs = check_blobs(expected, out)
    drained = drain(expected, out)
    state = expected["state"]
    tasks, queues = (sum(len(state[vnet][what]) for vnet in VNETS) for what in ("tasks", "queues"))
    print(f"{queues} queues, {tasks} tasks, {len(state['types'])} types, {len(state['principals'])} principals, {blobs} blobs, {keys}: "
          f"as stored; {drained} tasks worked off, each once and whole")


# ---- making


def expect(notes: str) -> Row:
    """From make_store.sh's notes: what it was told, not what the broker shows now."""
    work = pathlib.Path(notes)
    lines = {name: (work / name).read_text().splitlines()
             for name in ("due", "ids", "keys", "orders", "retained", "held", "repeats", "views", "probes", "leases")}
    ids = {vnet: sorted(int(line.split()[1]) for line in lines["ids"] if line.split()[0] == vnet) for vnet in VNETS}
    counts = {vnet: sum(line == vnet for line in lines["retained"]) for vnet in VNETS}
    return {
        "release": (work / "release").read_text().strip(), "made_ms": int(time.time() * 1000), "ids": ids, "due": lines["due"],
        "orders": lines["orders"], "held": lines["held"],
        "repeats": [line.split() for line in lines["repeats"]], "views": [line.split() for line in lines["views"]],
        "probes": [line.split() for line in lines["probes"]], "leases": [line.split() for line in lines["leases"]],
        "keys": [[name, queue, int(number)] for name, queue, number in map(str.split, lines["keys"])],
        "secrets": {path.stem: [path.read_text().strip(), 5 if path.stem.endswith(".off") else 0] for path in sorted(work.glob("*.token"))},
        "state": look(ids, counts),
    }


def append_batch(data: str, body: bytes, size: int, body_crc: int, records: int) -> None:
    """Writes one block after the last batch of the log: a valid header with these fields, and `body`."""
    path, head = last_batch(data)
    head[6], head[13] = end_of(head), head[5] << 32 | head[11] or 1
    head[2], head[5], head[7], head[10], head[11], head[14] = 1, 0, head[7] + 1, size, body_crc, records
    head[5] = crc32c(HEADER.pack(*head))
    with open(path, "r+b") as log:
        log.seek(head[6])
        log.write((HEADER.pack(*head) + body).ljust(4096, b"\0"))


def last_batch(data: str) -> tuple[pathlib.Path, list[int]]:
    return [(path, head) for path in sorted(pathlib.Path(data).glob("seg-*.log")) for _, head in batches(path.read_bytes())][-1]


def end_of(head: list[int]) -> int:
    return head[6] + (HEADER.size + head[10] + 4095) // 4096 * 4096


def tear(data: str) -> None:
    """A broker writes REC_KEYS only with over a million keys, which would take 20 MB. So it is made here, by docs/diskformat.md."""
    head = last_batch(data)[1]
    place = struct.pack("<Q", head[4] << 32 | (end_of(head) + HEADER.size) // 8)
    start, body = struct.pack("<IHH", 8, 73, 0), struct.pack("<Q", 1)
    record = start + struct.pack("<II", crc32c(place + start + body), 0)
    append_batch(data, record + body, len(record + body), crc32c(record), 1)
    append_batch(data, b"\x5a" * (4096 - HEADER.size), 20000, 0x5eed, 3)


if __name__ == "__main__":
    if sys.argv[1] == "tear":
        tear(sys.argv[2])
    elif sys.argv[1] == "look":
        json.dump(expect(sys.argv[2]), sys.stdout, indent=1, ensure_ascii=False, sort_keys=True)
    elif sys.argv[1] == "show":
        json.dump(look_everywhere(), sys.stdout)
    elif sys.argv[1] == "same":
        check_same(sys.argv[2])
    else:
        check(*sys.argv[2:])
