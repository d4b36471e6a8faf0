"""What the command answers: lists are whole, however long; what was only asked for is not called done; reasons can be read again.

Usage: run.py scenarios_answers BUILD_DIR [TEST...]"""

import itertools
import json
import os
import subprocess

from broker import HILLOCK, Broker, contains, equal, main, wait_until
from terminal import run_on_terminal
from wire import Connection

MANY = 4500  # more than a page, and than what a command line once took
producers = itertools.count(1000)


def on_terminal(broker, *args, columns=100, **env):
    """What a run of the command shows on a terminal so wide; its lines."""
    code, lines, errors = run_on_terminal(broker, *args, columns=columns, **env)
    equal((code, errors), (0, b""), f"{args} on a terminal")
    return lines


def submit(broker, kind, count, **head):
    """So many tasks of a type, from a connection that is closed again; the payload of each is its number."""
    with Connection(broker.port) as c:
        c.submit(next(producers), 1, [str(i + 1).encode() for i in range(count)], type=kind, **head)
        c.confirms(count)


def scripts_get_every_row_and_terminals_a_hundred(scratch):
    broker = Broker(scratch / "data")
    submit(broker, "t.Many", MANY)
    worker = Connection(broker.port)
    submit(broker, "t.Dead", 130)
    worker.serve("t.Dead", 130)
    for _ in range(130):
        worker.settle("Reject", worker.task()["ref"], b"no")
    lists = [("task ls -q t.Many", MANY), ("task ls --state ready", MANY), ("queue peek t.Many", MANY), ("dlq ls", 130),
             ("dlq ls t.Dead", 130)]
    for command, count in lists:
        words = command.split()
        ids = [row["id"] for row in broker.ask(*words)]
        equal((len(ids), len(set(ids))), (count, count), f"{command} -o json")
        equal(len(broker.run(*words).splitlines()), 1 + count, f"{command} into a pipe")
        lines = broker.run(*words, "-o", "jsonl").splitlines()
        equal([json.loads(line)["id"] for line in lines], ids, f"{command} -o jsonl")
        shown = on_terminal(broker, *words)
        equal(len(shown), 1 + 100 + 1, f"{command} on a terminal")
        contains(shown[-1], "--all")
        equal(len(on_terminal(broker, *words, "--all")), 1 + count, f"{command} --all on a terminal")
        equal((len(on_terminal(broker, *words, "-n", 7)), len(broker.ask(*words, "-n", 7))), (8, 7), f"{command} -n 7")


def what_has_to_be_read_from_the_disk_is_in_the_list(scratch):
    broker = Broker(scratch / "data")
    with Connection(broker.port) as c:
        for i in range(600):
            c.submit(1, 1 + i, [b"x" * 30000], type="t.Cold")
        c.confirms(600)
    broker.end(15)
    broker = Broker(scratch / "data")
    rows = broker.ask("task", "ls")
    equal((len(rows), {(row["type"], row["size"]) for row in rows}), (600, {("t.Cold", 30000)}), "every row has its type and size")


def what_comes_in_pages_is_whole(scratch):
    """Lists that have no -n, and those with a tree or a group."""
    broker = Broker(scratch / "data", queues_max=3000, heartbeat="60s")
    submit(broker, "t.Member", 1200, group="night")
    equal(len(broker.ask("group", "show", "night", "--members")), 1200, "members")
    boss = Connection(broker.port)
    submit(broker, "t.Root", 1)
    boss.serve("t.Root", 1)
    root = boss.task()["ref"]["task"]
    boss.submit(9, 1, [b"x"] * 2500, type="t.Leaf", parent=root)
    boss.confirms(2500)
    tree = [row["id"] for row in broker.ask("task", "tree", root)]
    equal((len(tree), len(set(tree)), tree[0]), (2501, 2501, root), "the tree")
    equal(len(on_terminal(broker, "task", "tree", root)), 102, "the tree on a terminal")
    for i in range(1100):
        boss.submit(9, 2501 + i, [b"x"], type=f"t.Q{i}")
    boss.confirms(1100)
    equal(len(broker.ask("queue", "ls")), 1103, "queues")
    workers = [Connection(broker.port, client=f"w{i}") for i in range(130)]
    for worker in workers:
        worker.declare(*({"id": k + 1, "service": f"t.Q{k}", "by_queue": True, "credit": 0} for k in range(20)))
    rows = {row["name"]: row for row in broker.ask("worker", "ls")}
    equal((len([name for name in rows if name.startswith("w")]), len(rows["w129"]["entries"])), (130, 20), "workers, and what one serves")


def a_table_fits_its_terminal(scratch):
    broker = Broker(scratch / "data")
    kind = "mail.v1.WithQuiteALongNameForAType"
    wide, control, turned = "日本語のテキスト", "\x1b[31mred\x9b1m\r\n", "\u202etxt.exe"
    with Connection(broker.port) as c:
        c.submit(1, 1, [text.encode() for text in ("plain " * 50, wide, control, turned)], type=kind)
        c.confirms(4)
    whole = broker.run("queue", "peek", kind)
    contains(whole, "plain " * 50)
    contains(whole, wide)
    contains(whole, r"\x1b[31mred\u009b1m\x0d\n")
    contains(whole, r"\u202etxt.exe")
    for row, text in zip(broker.ask("queue", "peek", kind), ("plain " * 50, wide, control, turned)):
        equal(row["payload"], text, "in JSON")
    equal("\x9b" in broker.run("queue", "peek", kind, "-o", "jsonl"), False, "a control character in JSON")
    for columns, env in ((80, {}), (120, {}), (120, {"COLUMNS": "80"}), (400, {})):
        shown = on_terminal(broker, "queue", "peek", kind, columns=columns, **env)
        room = int(env.get("COLUMNS", columns))
        equal(max(len(line) for line in shown) <= room, True, f"{columns} columns, {env}: {shown}")
        equal([line.split()[0] for line in shown[1:]], ["1", "2", "3", "4"], "ids are whole")
    contains(on_terminal(broker, "queue", "peek", kind, columns=400)[1], "plain " * 50)
    with Connection(broker.port, client="日本") as worker:
        worker.declare({"id": 1, "service": kind, "by_queue": False, "credit": 0})
        lines = on_terminal(broker, "worker", "ls", columns=200)
        equal(lines[1].index("127.0.0.1") + 2, lines[0].index("ADDRESS"), "wide characters take two columns")


def a_list_ends_with_its_reader(scratch):
    broker = Broker(scratch / "data")
    submit(broker, "t.Many", 16000)
    for form in ("table", "json", "jsonl"):
        done = subprocess.run(f"'{HILLOCK}' --server {broker.url} queue peek t.Many -o {form} | head -n 3", shell=True, capture_output=True,
                              timeout=30, check=False)
        equal((len(done.stdout.splitlines()), done.stderr), (3, b""), f"head of -o {form}")


def states(broker, kind):
    """How many tasks of a queue are waiting, dead and cancelled."""
    shown = broker.ask("queue", "show", kind)
    return shown["ready"], shown["dead"], shown["cancelled_total"]


def examples(command):
    """The examples of a command's help, as a user would copy them."""
    text = subprocess.run([str(HILLOCK), *command.split(), "--help"], capture_output=True, text=True, check=True).stdout
    lines = text.split("\nexamples:\n")[1].splitlines()
    return [line.strip().split("  #")[0].strip() for line in lines if line.strip().startswith("hillock ")]


def the_recipes_of_the_help_work_at_any_size(scratch):
    """What the help says of "everything that waits" and the like is run as it stands there, with 4500 tasks."""
    broker = Broker(scratch / "data")
    shell = {**os.environ, "HILLOCK_URL": broker.url, "PATH": f"{HILLOCK.resolve().parent}:{os.environ['PATH']}"}

    def run(line):
        done = subprocess.run(line, shell=True, env=shell, capture_output=True, text=True, timeout=60, check=False)
        equal((done.returncode, done.stderr), (0, ""), line)
        return done.stdout

    everything = [line for line in examples("task cancel") if "task ls" in line]
    equal(len(everything) >= 2, True, f"recipes for everything that waits: {everything}")
    for number, line in enumerate(everything):
        submit(broker, "mail", MANY)
        run(line)
        equal(states(broker, "mail"), (0, 0, MANY * (number + 1)), line)
    run("hillock task ls --state cancelled -o jsonl | hillock task retry -")  # the help of 0.6.0 has this recipe
    equal(states(broker, "mail")[0], 2 * MANY, "retried tasks")
    broker.run("submit", "shop.Bill", "-p", "x", "--key", "order-17", "--header", "customer=acme")  # a search that finds nothing says so
    broker.run("submit", "mail", "-p", "ann@example.com")
    for command in ("queue ls", "task ls", "dlq ls", "task tree"):
        for line in examples(command):
            run(line.replace("4711", "1"))
    ids = "".join(f"{row['id']}\n" for row in broker.ask("task", "ls", "-q", "mail"))
    done = subprocess.run([str(HILLOCK), "--server", broker.url, "task", "cancel", "-", "-o", "json"], input=ids, capture_output=True,
                          text=True, check=False)
    equal((json.loads(done.stdout)["cancelled"], done.returncode), (2 * MANY + 1, 0), "ids from standard input")
    done = subprocess.run([str(HILLOCK), "--server", broker.url, "task", "cancel", "-"], input='{"name": "x"}', capture_output=True,
                          text=True, check=False)
    equal(done.returncode, 1, "what has no id")
    contains(done.stderr, '"id"')


def many_dead_letters_go_back_at_once(scratch):
    broker = Broker(scratch / "data")
    worker = Connection(broker.port)
    count = 1500
    submit(broker, "t.Dead", count)
    worker.serve("t.Dead", count)
    for _ in range(count):
        worker.report("Reject", worker.task()["ref"], b"no such file")
    worker.round_trip()
    wait_until(lambda: states(broker, "t.Dead")[1] == count, "the dead letters")
    worker.close()
    ids = [word for row in broker.ask("dlq", "ls")[:1200] for word in ("--id", row["id"])]
    equal(broker.ask("dlq", "redrive", "t.Dead", *ids)["redriven"], 1200, "by their ids")
    equal(broker.ask("dlq", "redrive", "t.Dead")["redriven"], 300, "all the others")


def who_was_asked_to_stop_is_not_cancelled(scratch):
    broker = Broker(scratch / "data", cancel_grace="1h", heartbeat="60s")
    worker = Connection(broker.port, client="busy")
    submit(broker, "t.Job", 3)
    worker.serve("t.Job", 2)
    first, second = worker.task()["ref"], worker.task()["ref"]
    equal(broker.ask("task", "cancel", 1, 2, 3, "--reason", "wrong file"), {"cancelled": 1, "refused": 0, "asked": 2}, "the answer")
    contains(broker.run("task", "cancel", 1), "asked to stop")
    equal(worker.settle("Complete", first, b"all the same"), ("OK", "Done"), "its worker has the last word")
    worker.settle("Cancelled", second)
    for task in (2, 3):
        shown = broker.ask("task", "show", task)
        equal((shown["state"], shown["reason"]), ("cancelled", "wrong file"), f"why task {task} was cancelled")
        equal(broker.run("task", "wait", task, "-o", "json", status=None).stdout.count("wrong file"), 1, "for who waits")
    submit(broker, "t.Held", 3, group="night")
    worker.serve("t.Held", 1)
    worker.task()
    equal(broker.ask("task", "interrupt", 4, "--reason", "too hot"), {"interrupted": 1, "refused": 0, "asked": 1}, "an interrupt")
    equal(broker.ask("group", "cancel", "night"), {"cancelled": 2, "asked": 1}, "a group")
    contains(wait_until(lambda: broker.ask("task", "show", 5).get("reason"), "why a member was cancelled"), "its group")
    broker.end(15)
    broker = Broker(scratch / "data", port=broker.port)
    equal([broker.ask("task", "show", task)["reason"] for task in (2, 3)], ["wrong file"] * 2, "after a restart")
    equal(broker.ask("task", "show", 4)["attempts"][0]["text"], "too hot", "why its worker was asked, after a restart")


def a_result_that_was_not_kept_is_no_empty_result(scratch):
    broker = Broker(scratch / "data")
    worker = Connection(broker.port)
    worker.serve("t.Report", 4)
    submit(broker, "t.Report", 1, retention_ms=3600000)
    worker.settle("Complete", worker.task()["ref"])
    broker.ask("queue", "create", "t.Short", "--retention", 0)
    worker.serve("t.Short", 4)
    submit(broker, "t.Short", 1)
    worker.settle("Complete", worker.task()["ref"], b"42 rows")
    empty, gone = (broker.run("task", "wait", task, "-o", "json", status=None) for task in (1, 2))
    equal((empty.returncode, gone.returncode), (0, 0), "exit codes")
    equal((json.loads(empty.stdout).get("result_kept"), empty.stderr), (None, ""), "an empty result")
    equal((json.loads(gone.stdout)["state"], json.loads(gone.stdout)["result_kept"]), ("done", False), "one that was not kept")
    contains(gone.stderr, "not kept")
    broker.run("task", "wait", 2, "--file", scratch / "rows.txt", status=3)
    equal((scratch / "rows.txt").exists(), False, "a file with nothing in it")
    shown = broker.run("task", "show", 2, "-o", "json", status=None)
    equal(json.loads(shown.stdout)["result_kept"], False, "task show")
    contains(broker.run("task", "watch", 2, status=None).stderr, "not kept")


def a_result_that_retained_max_has_dropped_is_not_blamed_on_the_retention_alone(scratch):
    broker = Broker(scratch / "data", history_max="1MiB", retained_max="100")
    submit(broker, "t.Report", 1, retention_ms=600000)  # it would expire first, so it is the first to go
    submit(broker, "t.Report", 149, retention_ms=3600000)
    with Connection(broker.port) as worker:
        worker.serve("t.Report", 150)
        for _ in range(150):
            worker.settle("Complete", worker.task()["ref"], bytes(60000))  # too much for the history to keep

    wait_until(lambda: broker.ask("task", "show", 1).get("result_kept") is False, "the first result is dropped")
    for verb in ("show", "wait"):
        advice = broker.run("task", verb, 1, status=None).stderr
        for cause in ("if it had no retention", "retained_max", "blob"):
            contains(advice, cause)


def an_attempt_says_why_its_worker_was_lost(scratch):
    broker = Broker(scratch / "data", queue_max_attempts=9)

    def lost(end, **hello):
        """The text of the newest attempt after a worker has begun the task and `end` was done."""
        before = len(broker.ask("task", "show", 1).get("attempts", []))
        worker = Connection(broker.port, **hello)
        worker.serve("t.Job", 1)
        worker.report("Start", worker.task()["ref"])
        worker.round_trip()
        end(worker)
        return wait_until(lambda: broker.ask("task", "show", 1).get("attempts", [])[before:], "the attempt")[0]["text"]

    submit(broker, "t.Job", 1)
    equal(lost(lambda w: w.close(), client="cut"), "its worker cut was lost: connection closed", "a cut")
    equal(lost(lambda w: w.send("GOODBYE"), client="polite"), "its worker polite was lost: it closed its session", "a goodbye")
    equal(lost(lambda _: broker.ask("worker", "kick", "old", "--reason", "wrong version"), client="old"),
          "its worker old was lost: disconnected by an operator: wrong version", "a kick")
    equal(lost(lambda _: None, client="mute"), "its worker mute was lost: no heartbeat for 3 s", "silence")
    equal(lost(lambda _: broker.run("worker", "block", "bad", "--now", "--reason", "on fire"), client="bad").endswith("on fire"), True,
          "a block")


if __name__ == "__main__":
    main([scripts_get_every_row_and_terminals_a_hundred, what_has_to_be_read_from_the_disk_is_in_the_list,
          what_comes_in_pages_is_whole, a_table_fits_its_terminal, a_list_ends_with_its_reader,
          the_recipes_of_the_help_work_at_any_size, many_dead_letters_go_back_at_once, who_was_asked_to_stop_is_not_cancelled,
          a_result_that_was_not_kept_is_no_empty_result, an_attempt_says_why_its_worker_was_lost,
          a_result_that_retained_max_has_dropped_is_not_blamed_on_the_retention_alone])
