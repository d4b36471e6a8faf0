#!/usr/bin/env python3
"""The stores of new cells, which a release has made by moving a namespace out of its main store.

  moves.py hand-over NAMESPACE CELL_URL CELL_DATA    moves it from HILLOCK_URL. Unlike the command, this does not compact the new cell.
  moves.py look NAMESPACE > JSON                     what the cell at HILLOCK_URL shows
  moves.py check JSON CELL OUT                       compares that, and works off the cell's tasks; files go to OUT"""

import importlib
import json
import os
import pathlib
import struct
import sys

import records
import store
from store import Row

QUEUE = "moving"
PART_CELLS, FIRST_MOVE = 28, 32


def hand_over(namespace: str, cell_url: str, cell_data: str) -> None:
    """The steps of VnetMove in docs/protocol.md. It uses the Python package on the PYTHONPATH."""
    def has_dropped(url: str) -> bool:
        moves = store.ask("--server", url, "namespace", "ls", vnet="")
        return any(row["vnet"] == namespace and row["cleanup"] == "dropped" for row in moves)

    # No command prints the ids of the pause and the copy. The only move in the new cell's checkpoint starts with them.
    pause, copy = struct.unpack_from("<QQ", records.checkpoint_parts(pathlib.Path(cell_data))[PART_CELLS], FIRST_MOVE)

    source_url, client = os.environ["HILLOCK_URL"], importlib.import_module("hillock").blocking.Client
    with client(source_url) as source, client(cell_url) as cell:
        for side, step in (source, "hand-over"), (cell, "activate"), (source, "release"):
            side.request("VnetMove", namespace, text=step, cursor=pause, session=copy)
    store.wait_until(lambda: has_dropped(source_url) and has_dropped(cell_url), "both cells drop the other's data")


def look(namespace: str) -> Row:
    def ask(*args: object) -> list[Row]:
        return store.ask(*args, vnet=namespace)

    numbers = {row["id"] for row in ask("task", "ls", "--all") + ask("task", "ls", "--state", "done")}
    return {
        "moves": ask("namespace", "ls"),
        "open_tasks": ask("stats", "tasks_waiting")["tasks_waiting"],  # of all namespaces, so dropped tasks would count
        "tasks": [store.task(number, namespace) for number in sorted(numbers)],
        "groups": store.stable(ask("group", "ls"), "name"),
        "blobs": store.stable(ask("blob", "ls", "--all"), "digest"),
    }


def check(expected: Row, out: pathlib.Path) -> None:
    namespace, tasks = expected["moves"][0]["vnet"], expected["tasks"]
    if found := list(store.differences(expected, look(namespace))):
        raise SystemExit("\n".join(["not as it was stored:", *found[:20]]))

    waiting = [task for task in tasks if task["state"] == "ready"]
    keyed = next(task for task in waiting if task["key"])
    if not store.is_a_day_old({"made_ms": keyed["submitted_ms"]}):
        if store.ask("submit", QUEUE, "--key", keyed["key"], "--payload", "again", vnet=namespace)["id"] != keyed["id"]:
            raise SystemExit(f"the key of task {keyed['id']} is forgotten")

    store.hillock("work", QUEUE, "--count", len(waiting), "--quiet", "--exec", f'cat >"{out}/$HILLOCK_TASK_ID"', vnet=namespace)
    for task in waiting:
        payload = task["payload"]
        want = payload["blob"] if isinstance(payload, dict) else store.sha256(payload.encode())
        if store.sha256((out / str(task["id"])).read_bytes()) != want:
            raise SystemExit(f"task {task['id']} came with another payload")
    print(f"{namespace} has {len(tasks)} tasks as stored, and {len(waiting)} were worked off")


if __name__ == "__main__":
    if sys.argv[1] == "hand-over":
        hand_over(*sys.argv[2:])
    elif sys.argv[1] == "look":
        json.dump(look(sys.argv[2]), sys.stdout, sort_keys=True)
    else:
        check(json.loads(pathlib.Path(sys.argv[2]).read_text())[sys.argv[3]], pathlib.Path(sys.argv[4]))
