"""Cells: a broker refuses the namespaces that it does not own, and a namespace moves to a new cell.

Usage: run.py scenarios_cells BUILD_DIR [TEST...]"""

import asyncio
import functools
import json
import os
import pathlib
import shutil
import signal
import unittest.mock

from broker import HILLOCK, HILLOCKD, Process, at_the_same_time, contains, equal, main, offline, refused_start, wait_until
from cells import SETTINGS, Cell, ask, make_copy, moves, run
from cluster import Cluster
from gateway import Gateway
from package import hillock, program, raises
from proxy import Proxy
from rxon_workers import Site, Worker
from toolchains import make_node_project
from wire import Connection

UNAVAILABLE, REFUSED = 4, 5
DONE = [("shop", "moved", "dropped")], [("shop", "arrived", "dropped")]


def refusal(url: str, vnet: str, *args: object) -> str:
    return run(url, "--namespace", vnet, "--timeout", "500ms", *(args or ("submit", "t.Any", "-p", "x")), status=UNAVAILABLE)


def fill(url: str, vnet: str, count: int) -> None:
    run(url, "--namespace", vnet, "submit", "t.Wait", "--lines", lines="".join(f"{vnet}-secret-{n}\n" for n in range(count)))


def ready(url: str, vnet: str) -> int:
    return int(ask(url, vnet, "queue", "show", "t.Wait")["ready"])


def has_bytes(directory: pathlib.Path, data: bytes) -> list[str]:
    return [str(path) for path in directory.rglob("*") if path.is_file() and data in path.read_bytes()]


def a_cell_refuses_other_namespaces_and_names_their_owner(scratch: pathlib.Path) -> None:
    cell = Cell(scratch / "a", cell="a", cell_owners='"shop=a, billing=b, default=c"').start()
    fill(cell.url, "shop", 1)
    contains(refusal(cell.url, "billing"), 'namespace "billing" belongs to cell "b"')
    contains(refusal(cell.url, "other"), 'namespace "other" has no owner')
    for args in ("submit", "t.Any", "-p", "x"), ("queue", "create", "q"), ("publish", "e.Any", "-p", "x"):
        contains(run(cell.url, "--timeout", "1s", *args, status=UNAVAILABLE), 'namespace "default" belongs to cell "c"')
    contains(run(cell.url, "namespace", "pause", "billing", "--to", "c", status=REFUSED), 'belongs to cell "b"')
    contains(cell.broker.run("doctor"), 'not checked: namespace "default" belongs to cell "c"')
    exported = json.loads(run(cell.url, "export"))
    (scratch / "own.json").write_text(json.dumps(exported | {"queues": [{"name": "q", "vnet": "shop"}]}))
    run(cell.url, "apply", "-f", scratch / "own.json")
    (scratch / "other.json").write_text(json.dumps(exported | {"queues": [{"name": "q", "vnet": "billing"}]}))
    contains(run(cell.url, "apply", "-f", scratch / "other.json", "--timeout", "1s", status=UNAVAILABLE), 'belongs to cell "b"')
    gateway = Gateway(cell.url)
    contains(gateway.ask("GET", "/v1/queues?vnet=billing", status=503).body.decode(), "belongs to cell")
    gateway.ask("GET", "/v1/queues?vnet=shop")
    for owners, why in ("shop", "has no cell"), ("shop=a,shop=b", "is listed twice"), ("a/b=c", "namespace"):
        contains(refused_start(scratch / "x", cell="a", cell_owners=f'"{owners}"')[1], why)
    contains(refused_start(scratch / "x", cell_owners='"shop=a"')[1], "does not name this cell")


def a_namespace_moves_with_all_that_it_has_and_each_side_drops_the_rest(scratch: pathlib.Path) -> None:
    a, b, kept = Cell(scratch / "a", history="1h").start(), Cell(scratch / "b", history="1h"), {}
    for vnet in "shop", "default":
        fill(a.url, vnet, 10000)
        (scratch / vnet).write_bytes(f"{vnet}-secret".encode() * 100000)
        secret = "-p", f"{vnet}-secret"
        kept[vnet] = {name: ask(a.url, vnet, "submit", *args)["id"] for name, args in {
            "keyed": ("t.Key", "--key", "k", *secret), "late": ("t.Key", "--delay", "1h", *secret), "done": ("t.Done", *secret),
            "dead": ("t.Dead", "--max-attempts", 1, *secret), "member": ("t.Key", "--group", "g", *secret),
            "large": ("t.Large", "--file", scratch / vnet)}.items()}
        run(a.url, "--namespace", vnet, "work", "t.Done", "--exec", "cat", "--count", 1)
        run(a.url, "--namespace", vnet, "work", "t.Dead", "--exec", "exit 1", "--count", 1)
        for args in (("schedule", "add", "nightly", "--every", "1h", "--type", "t.Key", *secret),
                     ("publish", "e.Last", "--retain", *secret), ("subscription", "add", "events", "e.*"),
                     ("blob", "put", scratch / vnet, "--pin", "kept")):
            run(a.url, "--namespace", vnet, *args)
    b.take(a, "shop")
    equal((moves(a.url), moves(b.url)), DONE, "the moves")
    contains(refusal(a.url, "shop"), 'namespace "shop" belongs to cell "b"')
    contains(refusal(b.url, "default"), "has stayed in the cell")
    equal(has_bytes(b.data, b"default-secret"), [], "files of the new cell with another tenant's data")
    run(a.url, "compact")
    wait_until(lambda: not has_bytes(a.data, b"shop-secret"), "the source has no bytes of the namespace")
    for cell, vnet in (a, "default"), (b, "shop"):
        cell.crash()
        ids = kept[vnet]
        equal(ready(cell.url, vnet), 10000, "the waiting tasks")
        equal(ask(cell.url, vnet, "submit", "t.Key", "--key", "k", "-p", f"{vnet}-secret")["id"], ids["keyed"], "the task of a key")
        equal([ask(cell.url, vnet, "task", "show", ids[name])["state"] for name in ("late", "dead", "done")],
              ["scheduled", "dead", "done"], "the states")
        equal(run(cell.url, "--namespace", vnet, "task", "wait", ids["done"], "-o", "raw"), f"{vnet}-secret", "the result")
        equal([len(ask(cell.url, vnet, noun, "ls")) for noun in ("schedule", "group", "subscription", "blob")], [1] * 4, "the objects")
        run(cell.url, "--namespace", vnet, "work", "t.Large", "--exec", f"cmp - {scratch / vnet}", "--count", 1)
        equal(ask(cell.url, vnet, "task", "show", ids["large"])["state"], "done", "the task with a blob")
    run(a.url, *b.move_arguments("shop"))
    contains(run(a.url, "namespace", "resume", "shop", status=REFUSED), "cannot be undone")
    contains(run(b.url, "namespace", "pause", "shop", "--to", "b", status=REFUSED), "has moved here")
    c = Cell(scratch / "c").take(b, "shop")
    equal(ready(c.url, "shop"), 10000, "the waiting tasks after a second move")


def keys_and_groups_of_dropped_namespaces_stop_counting(scratch: pathlib.Path) -> None:
    def submit(cell: Cell, vnet: str, name: str) -> int:
        return int(ask(cell.url, vnet, "submit", "t.Key", "--key", name, "--group", name)["id"])

    def counts(cell: Cell) -> list[int]:
        stats = cell.broker.ask("stats")
        return [stats["limit_keys_used"], stats["limit_groups_used"]]

    a, b = (Cell(scratch / name, keys_max="18", groups_max="18") for name in "ab")
    a.start()
    ids = {(vnet, n): submit(a, vnet, f"k{n}") for n in range(5) for vnet in ("shop", "default", "other")}
    ask(a.url, "shop", "submit", "t.Key", "--after-group", "k0", "--retention", "7d")
    b.take(a, "shop")
    equal((counts(a), counts(b)), ([10, 10], [5, 5]), "keys and groups after the move")
    equal([a.broker.ask("stats")[name] for name in ("keys_projected", "rate_groups_seen")], [0, 0], "the forecast of the source")
    for cell, vnet, count in (a, "default", 15), (b, "shop", 10):
        for n in range(5, 10):
            submit(cell, vnet, f"k{n}")
        for _ in "from the log", "from a checkpoint":
            cell.crash()
            equal(counts(cell), [count, count], "keys and groups after a restart")
            equal([submit(cell, vnet, f"k{n}") for n in range(5)], [ids[vnet, n] for n in range(5)], "the tasks of the keys that stay")
            run(cell.url, "checkpoint")


def the_keys_of_a_principal_stop_counting_only_in_dropped_namespaces(scratch: pathlib.Path) -> None:
    a, b, token = Cell(scratch / "a").start(), Cell(scratch / "b"), scratch / "ops"
    token.write_text(a.broker.ask("principal", "add", "ops", "--admin", "--namespaces", "*", "--with-token")["secret"])
    with unittest.mock.patch.dict(os.environ, HILLOCK_TOKEN_FILE=str(token)):
        ids = {vnet: ask(a.url, vnet, "submit", "t.Key", "--key", "k")["id"] for vnet in ("shop", "default", "other")}
        b.take(a, "shop")
        equal([cell.broker.ask("stats")["limit_keys_used"] for cell in (a, b)], [2, 1], "keys after the move")
        for cell, vnet in (a, "default"), (a, "other"), (b, "shop"):
            equal(ask(cell.url, vnet, "submit", "t.Key", "--key", "k")["id"], ids[vnet], "the task of a key that stays")


def history_is_dropped_although_its_queues_are_forgotten(scratch: pathlib.Path) -> None:
    """At queues_max, a new queue takes the place of a removed one, and with it the last name of its namespace."""
    a = Cell(scratch / "a", history="1h", queues_max="2").start()
    for vnet in "shop", "other":
        run(a.url, "--namespace", vnet, "submit", "t.Old", "-p", f"{vnet}-secret", "--key", f"{vnet}-secret", "--retention", "1ms")
        run(a.url, "--namespace", vnet, "work", "t.Old", "--exec", "true", "--count", 1)
        run(a.url, "--namespace", vnet, "queue", "rm", "t.Old", "--yes")
    run(a.url, "checkpoint")
    wait_until(lambda: all(has_bytes(a.data / "history", f"{vnet}-secret".encode()) for vnet in ("shop", "other")), "the history")
    for queue in "ab":
        run(a.url, "queue", "create", queue)
    b = Cell(scratch / "b", history="1h").take(a, "shop")
    run(a.url, "compact")
    equal([[bool(has_bytes(cell.data / "history", secret)) for secret in (b"shop-secret", b"other-secret")] for cell in (a, b)],
          [[False, True], [True, False]], "whose history each cell has")


def a_running_task_and_its_waiter_follow_the_namespace(scratch: pathlib.Path) -> None:
    """The pause outlasts the session's grace period, which in turn is well above a client's longest wait between two connections."""
    def pause_until(outcome: str) -> None:
        folder = scratch / outcome.replace(" ", "_")
        folder.mkdir()
        a, b = Cell(folder / "a", session_grace="15s").start(), Cell(folder / "b")
        name = Proxy(a.port)
        client = [HILLOCK, "--server", name.url, "--namespace", "shop"]
        Process([*client, "work", "t.Slow", "--exec", f"echo >>{folder}/runs; until [ -e {folder}/go ]; do sleep 0.05; done; echo ok"])
        waiter = Process([*client, "submit", "t.Slow", "-p", "x", "--wait", "--max-attempts", 1, "-o", "raw"])
        wait_until((folder / "runs").exists, "the task runs")
        run(a.url, "namespace", "pause", "shop", "--to", "b", "--drain", "100ms")
        if outcome == "resumed after a crash":
            a.crash()
        run(a.url, "--namespace", "other", "submit", "t.Clock", "-p", "x", "--expires", "16s", "--wait", status=3)
        if outcome == "moved":
            b.take(a, "shop")
            name.to = ("127.0.0.1", b.port)
        else:
            run(a.url, "namespace", "resume", "shop")
        (folder / "go").touch()
        equal((waiter.end(), waiter.output(), (folder / "runs").read_text()), (0, "ok\n", "\n"), f"the task of a namespace that {outcome}")
        name.close()

    at_the_same_time(*(functools.partial(pause_until, outcome) for outcome in ("moved", "resumed", "resumed after a crash")))


WORKFLOW = """
    import os, hillock
    os.environ["HILLOCK_VNET"] = "{vnet}"
    app = hillock.App("flow")

    @app.register
    def fulfil(ctx: hillock.Context) -> str:
        ctx.step.run("charge", lambda: print("charged", flush=True))
        return ctx.step.receive("paid")

    app.run()
"""


def tasks_in_every_state_stay_on_one_side_and_leave_the_other(scratch: pathlib.Path) -> None:
    a, b, flows = Cell(scratch / "a").start(), Cell(scratch / "b"), {}
    name = Proxy(a.port)
    for vnet, url in ("shop", name.url), ("other", a.url):
        client = HILLOCK, "--server", url, "--namespace", vnet
        flows[vnet] = program(url, WORKFLOW.format(vnet=vnet)), ask(a.url, vnet, "submit", "flow.fulfil", "-p", "{}")["id"]
        wait_until(flows[vnet][0].output, "the first step")
        first = ask(a.url, vnet, "submit", "t.Held", "-p", "x", "--order-key", "o", "--group", "g")["id"]
        Process([*client, "work", "t.Held", "--exec", f"touch {scratch}/{vnet}; sleep 1000"])
        for args in (("--order-key", "o"), ("--after", first), ("--after-group", "g", "--group-size", 2), ("--unique", "u"),
                     ("--debounce", "d", "--delay", "1h"), ("--flow-key", "f"), ("--expires", "1h"), ("--at-most-once",)):
            ask(a.url, vnet, "submit", "t.Held", "-p", "x", *args)
        run(a.url, "--namespace", vnet, "submit", "t.Dead", "--max-attempts", 1, "--lines", lines="x\n" * 200)
        run(a.url, "--namespace", vnet, "work", "t.Dead", "--exec", "exit 1", "--count", 200, "--concurrency", 4)
        run(a.url, "--namespace", vnet, "dlq", "redrive", "t.Dead", "--rate", 1, "--detach")
        wait_until((scratch / vnet).exists, "a task runs")
    b.take(a, "shop")
    name.to = ("127.0.0.1", b.port)
    for cell, vnet in (a, "other"), (b, "shop"):
        worker, task = flows[vnet]
        run(cell.url, "--namespace", vnet, "task", "send", task, "paid", "-p", '"yes"')
        equal((run(cell.url, "--namespace", vnet, "task", "wait", task, "-o", "raw"), worker.output()), ('"yes"', "charged\n"), "the steps")
        held, dead = (ask(cell.url, vnet, "queue", "show", queue) for queue in ("t.Held", "t.Dead"))
        equal((held["submitted_total"], held["cancelled_total"], dead["ready"] + dead["dead"]), (9, 0, 200), "the tasks")
        wait_until(lambda: ask(cell.url, vnet, "queue", "show", "t.Dead")["dead"] < dead["dead"], "the redrive goes on")
        equal(cell.broker.end(signal.SIGTERM), 0, cell.broker.text)
        equal(offline("fsck", cell.data).returncode, 0, "fsck")
    name.close()


def draining_lets_running_tasks_finish_and_delivers_no_more(scratch: pathlib.Path) -> None:
    a = Cell(scratch / "a").start()
    fill(a.url, "shop", 3)
    client = HILLOCK, "--server", a.url
    Process([*client, "--namespace", "shop", "work", "t.Wait", "--prefetch", 0, "--exec",
             f"echo >>{scratch}/runs; until [ -e {scratch}/go ]; do sleep 0.05; done"])
    wait_until((scratch / "runs").exists, "a task runs")
    pause = Process([*client, "namespace", "pause", "shop", "--to", "b", "--drain", "1h"])
    a.broker.wait_for("cell.*draining")
    fill(a.url, "shop", 1)
    (scratch / "go").touch()
    equal((pause.end(), (scratch / "runs").read_text()), (0, "\n"), "the runs before the pause")
    run(a.url, "namespace", "resume", "shop")
    wait_until(lambda: ask(a.url, "shop", "queue", "show", "t.Wait")["done_total"] == 4, "all tasks are done")
    equal((scratch / "runs").read_text(), "\n" * 4, "the runs")


def an_rxon_worker_gets_no_task_of_a_paused_namespace(scratch: pathlib.Path) -> None:
    site = Site(scratch)
    task = site.submit()
    run(site.broker.url, "namespace", "pause", "default", "--to", "b")
    worker = Worker(site)
    worker.answer(worker.begin("register"), 503)
    run(site.broker.url, "namespace", "resume", "default")
    equal(site.ask("task", "show", task)["state"], "ready", "the task")


def wrong_and_stale_copies_are_refused(scratch: pathlib.Path) -> None:
    a, b = Cell(scratch / "a").start(), Cell(scratch / "b").start()
    fill(a.url, "shop", 3)
    contains(run(a.url, *b.move_arguments("shop"), status=REFUSED), "is not a copy")
    equal(moves(a.url), [], "the moves after a refusal")
    b.broker.kill_group()
    shutil.rmtree(b.data)
    run(a.url, "backup", a.data, scratch / "early")
    run(a.url, "restore", scratch / "early", b.data, "--only", "shop")
    contains(offline("recover", b.data).stdout, "is not paused in this backup")
    contains(refused_start(b.data)[1], "run hillockd recover")
    shutil.rmtree(b.data)
    contains(run(a.url, *b.move_arguments("shop"), "--copy", "exit 1", status=3), "still paused")
    contains(refusal(a.url, "shop"), 'is paused for a move to cell "b"')
    contains(run(a.url, "namespace", "pause", "shop", "--to", "c", status=REFUSED), "already paused")
    make_copy(a.data, b.data, "shop")
    b.start()
    contains(refusal(b.url, "shop"), "is paused")
    contains(run(b.url, "namespace", "resume", "shop", status=REFUSED), "is only a copy")
    run(a.url, "namespace", "resume", "shop")
    fill(a.url, "shop", 1)
    contains(run(a.url, *b.move_arguments("shop"), status=REFUSED), "stale copy")
    run(a.url, "namespace", "pause", "shop", "--to", "b")
    contains(run(a.url, *b.move_arguments("shop"), status=REFUSED), "stale copy")
    b.broker.kill_group()
    for path in b.data, b.data.with_suffix(".backup"):
        shutil.rmtree(path)
    (scratch / "b.conf").write_text("".join(f"{key} = {value}\n" for key, value in SETTINGS.items()))
    script = (f"{HILLOCK} backup {a.data} - | {HILLOCK} restore - {b.data} --only shop && {HILLOCKD} recover {b.data} && "
              f"{{ {HILLOCKD} --data {b.data} --config {scratch}/b.conf --listen {b.url} >/dev/null 2>&1 & }}")
    mover = b.begin_move(a.url, "shop", "--copy", script)
    equal(mover.end(), 0, mover.text)
    equal(ready(b.url, "shop"), 4, "the tasks in the new cell")


def a_finished_move_is_not_reported_for_another_target(scratch: pathlib.Path) -> None:
    a, twin = Cell(scratch / "a").start(), Cell(scratch / "twin")
    run(a.url, "namespace", "pause", "shop", "--to", "b")
    make_copy(a.data, twin.data, "shop")
    Cell(scratch / "b").take(a, "shop")
    for url in twin.start().url, a.url, Cell(scratch / "plain").start().url:
        contains(run(a.url, "namespace", "move", "shop", "--to", "b", "--to-url", url, "--replace-copy", status=REFUSED), "is not the cell")


def activate_without_release(scratch: pathlib.Path) -> tuple[Cell, Cell]:
    """As if the command had died after the activation, before it could release the source."""
    a, b = Cell(scratch / "a").start(), Cell(scratch / "b")
    fill(a.url, "shop", 3)
    fill(a.url, "other", 3)
    run(a.url, "namespace", "pause", "shop", "--to", "b")
    make_copy(a.data, b.data, "shop")
    with Connection(a.port) as source, Connection(b.start().port) as target:
        pause, copy = (int(word, 16) for word in target.ask("VnetMoves")["specs"][0]["bytes"].split()[3:5])
        for side, step in (source, "hand-over"), (target, "activate"):
            side.ask("VnetMove", name="shop", text=step, cursor=pause, session=copy)
    b.broker.wait_for("cell.*dropped")
    return a, b


def an_active_copy_is_not_called_stale_after_a_pause_of_its_own(scratch: pathlib.Path) -> None:
    a, b = activate_without_release(scratch)
    run(b.url, "namespace", "pause", "shop", "--to", "c")
    run(b.url, "namespace", "resume", "shop")
    run(a.url, *b.move_arguments("shop"))
    equal((moves(a.url), moves(b.url)), DONE, "the moves")


def the_source_is_released_after_the_namespace_has_moved_on(scratch: pathlib.Path) -> None:
    for state in "paused", "moved":
        (folder := scratch / state).mkdir()
        a, b = activate_without_release(folder)
        run(b.url, "namespace", "pause", "shop", "--to", "c")
        if state == "moved":
            equal(ready(Cell(folder / "c").take(b, "shop").url, "shop"), 3, "the tasks in the third cell")
        before = moves(b.url)
        for _ in range(2):
            run(a.url, *b.move_arguments("shop"))
        equal((moves(a.url), moves(b.url), has_bytes(b.data, b"other-secret")), (DONE[0], before, []), f"when the second cell is {state}")


def a_move_ends_the_same_wherever_it_is_killed(scratch: pathlib.Path) -> None:
    """The command and both brokers die as soon as a broker has logged the step."""
    for side, step in ("a", "draining"), ("a", "paused"), ("a", "moved"), ("b", "arrived"), ("a", "dropping"), ("b", "dropped"):
        (folder := scratch / step).mkdir()
        a, b = Cell(folder / "a").start(), Cell(folder / "b")
        fill(a.url, "shop", 5000)
        fill(a.url, "other", 5000)
        mover = b.begin_move(a.url, "shop")
        if copied := step not in ("draining", "paused"):
            a.broker.wait_for("cell.*paused")
            make_copy(a.data, b.data, "shop")
            b.start()
        {"a": a, "b": b}[side].broker.wait_for(f"cell.*{step}")
        os.killpg(mover.process.pid, signal.SIGKILL)
        a.crash()
        if copied:
            b.crash()
            run(a.url, *b.move_arguments("shop"))
        else:
            b.take(a, "shop")
        equal((moves(a.url), moves(b.url)), DONE, f"the moves after a crash at {step}")
        equal((ready(a.url, "other"), ready(b.url, "shop")), (5000, 5000), f"the tasks after a crash at {step}")
        for cell in a, b:
            cell.broker.kill_group()


def a_cluster_fails_over_during_a_move_and_each_time_of_a_schedule_fires_once(scratch: pathlib.Path) -> None:
    (scratch / "old").mkdir()
    (scratch / "new").mkdir()
    old, new = (Cluster(scratch / name, cluster_advertise='"none"') for name in ("old", "new"))
    old.start().whole()
    fill(old.urls(), "shop", 1000)
    fill(old.urls(), "other", 1000)
    run(old.urls(), "--namespace", "shop", "schedule", "add", "tick", "--every", "1s", "--type", "t.Tick", "--misfire", "run-all")
    mover = Process([HILLOCK, "--server", old.urls(), "namespace", "move", "shop", "--to", "new", "--to-url", new.urls()])
    mover.wait_for("is paused")
    old.end(first := old.leader())
    fill(old.urls(), "other", 1)
    make_copy(scratch / "old" / old.leader(), scratch / "new/a", "shop")
    old.start(first).whole()
    new.start("a")
    mover.wait_for("now serves")
    old.end(old.leader())
    new.start("bc")
    equal(mover.end(), 0, mover.text)
    new.end(new.whole())
    equal((moves(old.urls()), moves(new.urls())), DONE, "the moves")
    equal((ready(old.urls(), "other"), ready(new.urls(), "shop")), (1001, 1000), "the tasks")
    contains(refusal(new.urls(), "other"), "has stayed")
    run(new.urls(), "--namespace", "shop", "schedule", "pause", "tick")
    tick = ask(new.urls(), "shop", "schedule", "show", "tick")
    equal(ask(new.urls(), "shop", "queue", "show", "t.Tick")["ready"], (tick["last_ms"] - tick["created_ms"]) // 1000, "the fired times")


def other_namespaces_cannot_reach_a_paused_one(scratch: pathlib.Path) -> None:
    a = Cell(scratch / "a").start()
    with_token = "--with-token", "-o", "json"
    (scratch / "ops").write_text(json.loads(run(a.url, "principal", "add", "ops", "--admin", "--namespaces", "*", *with_token))["secret"])
    ops = "--token-file", scratch / "ops"
    (scratch / "guest").write_text(json.loads(run(a.url, *ops, "principal", "add", "guest", *with_token))["secret"])
    run(a.url, *ops, "--namespace", "shop", "acl", "add", "allow", "guest", "use", "t.Any")
    as_guest = "--token-file", scratch / "guest", "submit", "t.Any", "-p", "x"
    task = ask(a.url, "shop", *as_guest)["id"]
    run(a.url, *ops, "namespace", "pause", "shop", "--to", "b")
    contains(refusal(a.url, "shop", *as_guest), "is paused")
    for args in ("task", "cancel", task), ("task", "show", task), ("submit", "t.Any", "-p", "x", "--after", task):
        contains(run(a.url, *ops, *args, status=UNAVAILABLE), "is paused")
    run(a.url, *ops, "namespace", "resume", "shop")
    equal(ask(a.url, "shop", *ops, "task", "show", task)["state"], "ready", "the task")


def a_search_names_the_namespaces_that_it_cannot_reach(scratch: pathlib.Path) -> None:
    a = Cell(scratch / "a", history="1h").start()
    for vnet in "shop", "billing", "default":
        run(a.url, "--namespace", vnet, "submit", "t.Any", "-p", "x", "-H", "c=17")
    a.settings |= {"cell": "a", "cell_owners": '"billing=c,*=a"'}
    a.crash()
    erase = "task", "erase", "--header", "c=17", "--yes"
    contains(run(a.url, "task", "erase", "--header", "c=0", "--yes", "--all-namespaces", status=UNAVAILABLE), "another cell: billing")
    add = "principal", "add", "--with-token", "-o", "json"
    (scratch / "ops").write_text(secret := json.loads(run(a.url, *add, "ops", "--admin", "--namespaces", "default,shop"))["secret"])
    ops = "--token-file", scratch / "ops"
    (scratch / "user").write_text(json.loads(run(a.url, *ops, *add, "user"))["secret"])
    run(a.url, *ops, "namespace", "pause", "shop", "--to", "b")
    for args in ("task", "ls"), ("dlq", "ls"), ("dlq", "ls", "--counts"), (*erase, "--dry-run"):
        contains(a.broker.run(*ops, *args, status=None).stderr, "another cell: shop, billing")
    for options in ("--token-file", scratch / "user"), (*ops, "--namespace", "default"):
        equal(a.broker.run(*options, "task", "ls", status=None).stderr, "", "the warning of a search that does not cover them")
    contains(run(a.url, *ops, *erase, status=3), "another cell: shop, billing")
    for args in erase, ("task", "move", "--header", "c=17", "--target", "q", "--yes"):
        contains(run(a.url, *ops, *args, status=UNAVAILABLE), "another cell: shop, billing")
    answer = Gateway(a.url).ask("GET", "/v1/tasks", headers={"Authorization": f"Bearer {secret}"})
    equal(answer.headers["X-Unreached-Namespaces"], "shop, billing", "the header")


def an_erasure_of_all_namespaces_covers_those_that_the_cell_serves(scratch: pathlib.Path) -> None:
    def erased(cell: Cell, number: int, status: int) -> int:
        done = cell.broker.run("task", "erase", "--header", f"c={number}", "--yes", "--all-namespaces", "-o", "json", status=None)
        equal((done.returncode, "another cell: shop" in done.stderr), (status, status != 0), f"the exit code, with {done.stderr}")
        return int(json.loads(done.stdout)["erased"])

    a = Cell(scratch / "a").start()
    for vnet in "shop", "stay", "default":
        run(a.url, "--namespace", vnet, "submit", "t.Any", "-p", "x", "-H", "c=17")
    run(a.url, "namespace", "pause", "shop", "--to", "b")
    equal(erased(a, 17, 3), 2, "erased during the pause")
    b = Cell(scratch / "b").take(a, "shop")
    equal((erased(a, 17, 0), erased(b, 17, 0)), (0, 1), "erased after the move")
    contains(run(b.url, "task", "ls", status=UNAVAILABLE), "name a namespace that this cell serves")


def an_erasure_names_an_unowned_namespace_that_has_only_a_history(scratch: pathlib.Path) -> None:
    cell = Cell(scratch / "a", history="1h").start()
    for args in ("submit", "t.Any", "-H", "c=17"), ("work", "t.Any", "--exec", "true", "--count", 1), ("queue", "rm", "t.Any", "--yes"):
        run(cell.url, "--namespace", "shop", *args)
    cell.settings |= {"cell": "a", "cell_owners": '"shop=b,*=a"'}
    cell.crash()
    erase = "task", "erase", "--header", "c=17", "--yes"
    contains(run(cell.url, *erase, "--all-namespaces", status=UNAVAILABLE), "another cell: shop")
    add_principal(cell, "ops", "--admin", "--namespaces", "*")
    contains(run(cell.url, "--token-file", scratch / "ops", *erase, status=UNAVAILABLE), "another cell: shop")


def add_principal(cell: Cell, name: str, *options: object) -> str:
    """Returns its token, which is also in the file NAME beside the cell's directory."""
    secret: str = json.loads(run(cell.url, "principal", "add", name, "--with-token", "-o", "json", *options))["secret"]
    (cell.data.parent / name).write_text(secret)
    return secret


NODE_READER = """
    import { Client } from "hillock";
    const [url, token, task] = process.argv.slice(2), client = new Client({ url, token });
    const say = (error) => console.log(error.code, error.message);
    await client.tasks.search().catch(say);
    const { tasks, unreached } = await client.tasks.search({ partial: true });
    console.log(tasks.length, unreached.join("+"));
    await client.task(task).result().catch(say);
    await client.close();
"""


def a_library_never_takes_an_incomplete_search_for_a_whole_one(scratch: pathlib.Path) -> None:
    a = Cell(scratch / "a", history="1h").start()
    tasks = [ask(a.url, vnet, "submit", "t.Any", "-p", "x", "-H", "c=17")["id"] for vnet in ("shop", "billing", "default")]
    secret = add_principal(a, "ops", "--admin", "--namespaces", "*")
    for vnet in "shop", "billing":
        run(a.url, "--token-file", scratch / "ops", "namespace", "pause", vnet, "--to", "b")
    with hillock.blocking.Client(a.url, token=secret) as client, hillock.blocking.Client(a.url, token=secret, vnet="default") as confined:
        for verb in "task list", "task find", "dlq list":
            with raises("UNAVAILABLE", "another cell: shop, billing"):
                client.request(verb)
        with raises("UNAVAILABLE", "another cell: shop, billing"):
            client.erase(client.search(header="c=17"))
        for whole in confined.search(), client.search(queue="t.Any", partial=True):
            equal(([task.id for task in whole.tasks], whole.unreached), (tasks[2:], ()), "a search that does not cover them")
        found = client.search(header="c=17", partial=True)
        equal(([task.id for task in found.tasks], found.unreached), (tasks[2:], ("shop", "billing")), "a partial search")
    make_node_project(scratch)
    (scratch / "reader.js").write_text(NODE_READER)
    node = Process(["node", scratch / "reader.js", a.url, secret, tasks[0]])
    equal(node.end(), 0, node.text)
    for line, words in zip(node.output().splitlines(), ("another cell: shop, billing", "1 shop+billing", '"shop" is paused'), strict=True):
        contains(line, words)


def a_task_of_a_paused_namespace_is_unavailable_to_those_who_may_see_it(scratch: pathlib.Path) -> None:
    """With recent_max = 1, only the history knows the oldest finished task."""
    a = Cell(scratch / "a", history="1h", recent_max="1").start()
    done = [ask(a.url, "shop", "submit", "t.Done", "-p", "x", "--retention", "1ms")["id"] for _ in range(40)]
    run(a.url, "--namespace", "shop", "work", "t.Done", "--exec", "cat", "--count", len(done))
    waiting, denied = (ask(a.url, "shop", "submit", name, "-p", "x", "--queue", "q")["id"] for name in ("t.Any", "t.Secret"))
    own = ask(a.url, "default", "submit", "t.Any", "-p", "x")["id"]
    secret, ops = add_principal(a, "ops", "--admin", "--namespaces", "*"), ("--token-file", scratch / "ops")
    for name in "stranger", "guest":
        add_principal(a, name, *ops)
    for rule in ("allow", "guest", "see", "*"), ("deny", "guest", "see", "t.Secret"):
        run(a.url, *ops, "--namespace", "shop", "acl", "add", *rule)
    run(a.url, *ops, "namespace", "pause", "shop", "--to", "b")
    gateway, paused = Gateway(a.url), 'namespace "shop" is paused for a move to cell "b"'
    with hillock.blocking.Client(a.url, token=secret) as client:
        for task in waiting, done[0]:
            for verb in "wait", "show", "why":
                contains(run(a.url, *ops, "task", verb, task, status=UNAVAILABLE), paused)
                contains(a.broker.run("--token-file", scratch / "stranger", "task", verb, task, status=None).stderr, "NOT_FOUND")
            for path in f"/v1/tasks/{task}", f"/v1/tasks/{task}/result?wait=1s":
                contains(gateway.ask("GET", path, status=503, headers={"Authorization": f"Bearer {secret}"}).body.decode(), "is paused")
            for action in (client.result, lambda task: client.request("task show", tasks=[own, task]),
                           lambda task: client.request("TaskJournal", tasks=[task], text="show")):
                with raises("UNAVAILABLE", paused):
                    action(task)
            equal(client.erase(task).refused[task].name, "UNAVAILABLE", "the refusal of an erasure")
        with raises("UNAVAILABLE", paused):
            client.request("task tree", tasks=[waiting])
    for task, said in (waiting, paused), (denied, "NOT_FOUND"):
        for verb in "wait", "show":
            contains(a.broker.run("--token-file", scratch / "guest", "task", verb, task, status=None).stderr, said)


def keyed_tasks_fit_a_broker_with_small_batches(scratch: pathlib.Path) -> None:
    a = Cell(scratch / "a").start()

    async def submit_all() -> None:
        async with hillock.Client(a.url) as client:
            for option in "key", "flow_key":
                await asyncio.gather(*(client.submit("t.Wait", **{option: f"{n:0200}"}) for n in range(3000)))

    asyncio.run(submit_all())
    equal((ready(a.url, "default"), ask(a.url, "default", "stats")["submits_total"]), (6000, 6000), "the tasks, and the attempts")


@unittest.mock.patch.dict(os.environ, HILLOCKD_IO_THREADS="auto")  # that is none here; two would take 5 MiB of the cap
def a_new_cell_near_its_memory_cap_accepts_tasks(scratch: pathlib.Path) -> None:
    """The source takes 48,000 delayed tasks. Ready tasks are so small that their new addresses can outgrow the whole cap."""
    for count, delay, fits, room_mib in (36000, "1h", True, 27), (46000, "1h", True, 29), (500000, "0s", False, 0):
        (folder := scratch / str(count)).mkdir()
        a, b = (Cell(folder / name, size='"auto"', memory_cap="32MiB", history="1d", segment_size="4MiB") for name in "ab")
        del a.settings["batch_size"], b.settings["batch_size"]
        run(a.start().url, "--namespace", "shop", "submit", "t.Wait", "--lines", "--delay", delay, lines="x\n" * count)
        fill(a.url, "other", 1)
        run(a.url, "namespace", "pause", "shop", "--to", "b")
        make_copy(a.data, b.data, "shop")
        b.start()
        if not fits:
            said = run(a.url, *b.move_arguments("shop"), status=REFUSED)
            equal((moves(a.url), moves(b.url)), ([("shop", "paused", "kept")], [("shop", "arriving", "kept")]), "the moves")
            cap_mib = int(said.partition("needs a memory_cap of ")[2].split()[0])
            b.settings["memory_cap"], room_mib = f"{cap_mib}MiB", cap_mib * 59 // 64
            b.crash()
        run(a.url, *b.move_arguments("shop"))
        equal(has_bytes(b.data, b"other-secret"), [], "files with another tenant's data")
        b.broker.end(signal.SIGKILL)
        equal([line for line in b.broker.text.splitlines() if "level=full" in line], [], "times at which the new cell refused tasks")
        b.start()
        for _ in range(2):
            wait_until(lambda: ask(b.url, "shop", "stats")["memory_used_bytes"] < room_mib << 20, "the new cell has room")
            fill(b.url, "shop", 1)
            b.crash()


def work_for_an_unowned_default_namespace_is_not_in_doubt(scratch: pathlib.Path) -> None:
    cell = Cell(scratch / "a", cell="a", cell_owners='"shop=a,*=b"').start()
    for args in ("submit", "t.Any"), ("submit", "t.Any", "--wait"), ("publish", "e.Any"), ("call", "s.Any"):
        said = run(cell.url, "--timeout", "2s", *args, "-p", "x", status=UNAVAILABLE)
        contains(said, 'belongs to cell "b"')
        equal("unknown" in said, False, f"whether the outcome is in doubt: {said}")


def work_for_a_moving_default_namespace_is_not_in_doubt(scratch: pathlib.Path) -> None:
    def is_refused(why: str) -> None:
        for args in ("submit", "t.Any", "-px"), ("submit", "t.Any", "--lines"), ("publish", "e.Any", "-px"), ("call", "s.Any", "-px"):
            said = run(a.url, "--timeout", "2s", *args, status=UNAVAILABLE, lines="x\n" * 3)
            equal("unknown" in said, False, f"whether the outcome is in doubt: {said}")
        with hillock.blocking.Client(a.url, timeout=2) as client, raises("TIMEOUT", "not submitted"):
            client.submit("t.Any")
        contains(run(a.url, "--timeout", "2s", "submit", "t.Any", "-p", "x", status=UNAVAILABLE), why)

    a = Cell(scratch / "a").start()
    run(a.url, "namespace", "pause", "default", "--to", "b")
    is_refused("is paused")
    b = Cell(scratch / "b").take(a, "default")
    is_refused('belongs to cell "b"')
    name = Proxy(a.port)
    with hillock.blocking.Client(name.url) as client:
        client.request("stats")
        name.to = ("127.0.0.1", b.port)
        client.submit("t.Wait")
    equal(ready(b.url, "default"), 1, "the task that has followed the namespace")
    name.close()


def a_bridge_connects_two_copies_and_keeps_its_keys_when_an_end_moves(scratch: pathlib.Path) -> None:
    def forwarded(cell: Cell, text: str) -> set[str]:
        run(cell.url, "--namespace", "billing", "submit", "t.Far", "-p", text, "--wait")
        return {row["key"].split("/")[1] for row in ask(b.url, "shop", "task", "ls", "--type", "t.Far")}

    a = Cell(scratch / "a", history="1h").start()
    b, c = (Cell(scratch / name, history="1h").take(a, vnet) for name, vnet in (("b", "shop"), ("c", "billing")))
    name = Proxy(c.port)
    Process([HILLOCK, "--server", b.url, "--namespace", "shop", "work", "t.Far", "--exec", "cat"])
    Process([HILLOCK, "bridge", "--from", b.url, "--from-namespace", "shop", "--to", name.url, "--to-namespace", "billing",
             "--tasks", "t.Far"])
    before = forwarded(c, "first")
    equal(len(before), 1, "ids of ends in the keys")
    d = Cell(scratch / "d").take(c, "billing")
    name.to = ("127.0.0.1", d.port)
    equal(forwarded(d, "second"), before, "the id of the end in the keys")
    name.close()


def a_bridge_takes_a_broker_and_its_restored_backup_for_one(scratch: pathlib.Path) -> None:
    a, twin = Cell(scratch / "a").start(), Cell(scratch / "twin")
    run(a.url, "backup", a.data, scratch / "backup")
    run(a.url, "restore", scratch / "backup", twin.data)
    for url in a.url, twin.start().url:
        bridge = Process([HILLOCK, "bridge", "--from", a.url, "--from-namespace", "x", "--to", url, "--to-namespace", "y", "--tasks", "t"])
        bridge.wait_for("to itself")


def a_bridge_connects_a_cell_with_the_one_that_it_was_copied_from(scratch: pathlib.Path) -> None:
    a = Cell(scratch / "a").start()
    b = Cell(scratch / "b").take(a, "shop")
    Process([HILLOCK, "--server", b.url, "--namespace", "shop", "work", "t.Far", "--exec", "cat"])
    Process([HILLOCK, "bridge", "--from", b.url, "--from-namespace", "shop", "--to", a.url, "--tasks", "t.Far"])
    equal(run(a.url, "submit", "t.Far", "-p", "across", "--wait", "-o", "raw"), "across", "the result")


main([a_cell_refuses_other_namespaces_and_names_their_owner, a_namespace_moves_with_all_that_it_has_and_each_side_drops_the_rest,
      an_erasure_of_all_namespaces_covers_those_that_the_cell_serves, an_erasure_names_an_unowned_namespace_that_has_only_a_history,
      a_search_names_the_namespaces_that_it_cannot_reach,
      keys_and_groups_of_dropped_namespaces_stop_counting, the_keys_of_a_principal_stop_counting_only_in_dropped_namespaces,
      a_library_never_takes_an_incomplete_search_for_a_whole_one, a_task_of_a_paused_namespace_is_unavailable_to_those_who_may_see_it,
      a_new_cell_near_its_memory_cap_accepts_tasks, keyed_tasks_fit_a_broker_with_small_batches,
      work_for_an_unowned_default_namespace_is_not_in_doubt, work_for_a_moving_default_namespace_is_not_in_doubt,
      a_bridge_connects_two_copies_and_keeps_its_keys_when_an_end_moves, a_bridge_takes_a_broker_and_its_restored_backup_for_one,
      a_running_task_and_its_waiter_follow_the_namespace, wrong_and_stale_copies_are_refused, a_move_ends_the_same_wherever_it_is_killed,
      a_cluster_fails_over_during_a_move_and_each_time_of_a_schedule_fires_once, other_namespaces_cannot_reach_a_paused_one,
      a_bridge_connects_a_cell_with_the_one_that_it_was_copied_from,
      tasks_in_every_state_stay_on_one_side_and_leave_the_other, draining_lets_running_tasks_finish_and_delivers_no_more,
      an_rxon_worker_gets_no_task_of_a_paused_namespace, history_is_dropped_although_its_queues_are_forgotten,
      a_finished_move_is_not_reported_for_another_target,
      an_active_copy_is_not_called_stale_after_a_pause_of_its_own, the_source_is_released_after_the_namespace_has_moved_on])
