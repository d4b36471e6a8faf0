"""Where workers run, the stored log of a failed task, and blocks of one worker or namespace: over restarts, failovers and releases.

Usage: run.py long_worker_hosts BUILD_DIR [TEST...]"""

import json
import signal
import socket

from broker import HILLOCK, Broker, Process, contains, equal, main, wait_until
from cluster import Cluster
from long_upgrade import Mixed, release
from wire import CODES, Connection

SERVED, DETAILS = 4, 256
HOST = socket.gethostname()
LOGS_AND_FAILS = 'echo "log 3 row-$(cat)" >&3; echo broken >&2; exit 100'


class Worker(Connection):
    """Without `on`, it is a library that sends no host."""

    def __init__(self, broker, on=None, pid=1, **hello):
        super().__init__(broker.port, hello=False)
        self.send("HELLO", versions=[1], session=self.session, features=SERVED | DETAILS,
                  **{"client": "w", **({"host": on, "pid": pid} if on else {}), **hello})
        self.welcome = self.expect("WELCOME")
        self.number = format(self.welcome["address"], "x")

    def start(self, kind, *lines):
        self.serve(kind)
        self.expect("REPLY")
        ref = self.task()["ref"]
        self.report("Start", ref)
        for line in lines:
            self.report("Log", ref, line, **{"class": 3})
        self.round_trip()
        return ref

    def is_blocked(self):
        self.correlation += 1
        self.send("SERVE", correlation=self.correlation, entries=[{"id": 1, "service": "idle", "credit": 1}])
        while (answer := self.expect("REPLY", "ERROR")).correlation != self.correlation:
            pass
        return answer.kind == "ERROR" and answer["code"] == CODES["BLOCKED"]


def restart(broker, how=signal.SIGKILL, **settings):
    broker.end(how)
    return Broker(broker.data, port=broker.port, **settings)


def submit(broker, kind, *options):
    return broker.ask("submit", kind, "-p", "x", *options)["id"]


def story(broker, task):
    """Its state and error, the process of each failed attempt, and its log."""
    row = broker.ask("task", "show", task)
    return (row["state"], row.get("reason"), [(a.get("host"), a.get("pid")) for a in row.get("attempts", [])],
            [line["text"] for line in row.get("log", [])])


def files_with(broker, text):
    return [path.name for path in broker.data.rglob("*") if path.is_file() and text in path.read_bytes()]


def workers_show_their_host_or_else_their_address(scratch):
    broker = Broker(scratch / "data")
    process = broker.worker("t", "cat", "--name", "real")
    with Worker(broker, client="old") as old, Worker(broker, "a\nb\x1b" + "x" * 200, 7, client="odd") as odd:
        equal((old.is_blocked(), odd.is_blocked()), (False, False), "they serve")
        rows = wait_until(lambda: len(found := broker.ask("worker", "ls")) == 3 and found, "three workers")
        want = {"real": (HOST, process.process.pid), "old": ("127.0.0.1", None), "odd": ("a?b?" + "x" * 60, 7)}
        equal({row["name"]: (row["host"], row.get("pid")) for row in rows}, want, "worker ls")
        equal(broker.ask("worker", "show", "odd")[0]["pid"], 7, "worker show")
        task = submit(broker, "t", "--retention", "1h", "--wait")
        wait_until(lambda: broker.ask("task", "show", task).get("pid") == process.process.pid, "the process of a success")


def hosts_and_log_follow_a_dead_letter_until_it_is_erased(scratch):
    broker = Broker(scratch / "data")
    task = submit(broker, "t", "--max-attempts", 2)
    with Worker(broker, "pod-1", 11) as first, Worker(broker, "pod-2", 22) as second:
        first.settle("Fail", first.start("t", b"first try"), b"one", **{"class": CODES["TRANSIENT"]})
        equal(story(broker, task)[1:], ("one", [("pod-1", 11)], ["first try"]), "before the retry")
        first.close()
        ref = second.start("t", *[b"early %d" % n for n in range(1000)], "é".encode() * 2000, b"two\nsecret-line")
        second.settle("Fail", ref, b"two", **{"class": CODES["TRANSIENT"]})
    want = story(broker, task)
    equal((*want[:3], want[3][-4:]),
          ("dead", "two", [("pod-1", 11), ("pod-2", 22)], ["early 999", "é" * 510 + "…", "two", "secret-line"]), "dead")
    equal(4000 < sum(len(line.encode()) + 2 for line in want[3]) <= 4096, True, "the size of its log")
    for part in "2  TRANSIENT  w on pod-2, pid 22", "warning  secret-line":
        contains(broker.run("dlq", "show", task), part)
    equal("log" in broker.ask("dlq", "ls")[0], False, "a list has the log")
    broker = restart(broker)
    equal(story(broker, task), want, "from the log")
    broker.run("compact")
    broker = restart(broker, signal.SIGTERM)
    equal(story(broker, task), want, "from a checkpoint, after a compaction")
    broker.run("queue", "create", "other")
    broker.run("task", "move", task, "--target", "other")
    task = broker.ask("dlq", "ls")[0]["id"]
    equal(story(broker, task), want, "in another queue")
    broker.run("dlq", "purge", "other", "--yes")
    broker = restart(broker, signal.SIGTERM)
    equal((story(broker, task), broker.ask("task", "show", task)["archived"]), (want, True), "from the history")
    broker.run("task", "erase", task, "--yes")
    broker.run("compact")
    equal(story(broker, task)[2:], ([], []), "erased")
    wait_until(lambda: not files_with(broker, b"secret-line"), "no file with the line", pause_s=0.2)


def every_kind_of_failure_keeps_its_log_and_its_error_text(scratch):
    broker = Broker(scratch / "data")
    traceback = b"boom\n\nException class: E\n" + b"x" * 4071
    for number, text in enumerate((b"", traceback)):
        task = submit(broker, f"t{number}", "--retention", "1h")
        with Worker(broker, "pod") as worker:
            worker.settle("Fail", worker.start(f"t{number}", b"line"), text, **{"class": CODES["INVALID_INPUT"]})
            worker.send("AWAIT", tasks=[task])
            equal(worker.expect("RESULTS").payload, text, "the error text")
        equal(story(broker, task), ("failed", "boom" if text else None, [("pod", 1)], ["line"]), "the task")
    slow = submit(broker, "slow", "--max-attempts", 1, "--execution", "1s")
    late = submit(broker, "late", "--close", "2s", "--retention", "1h")
    lost, done = submit(broker, "lost", "--max-attempts", 1), submit(broker, "done", "--retention", "1h")
    with Worker(broker, "pod-s") as a, Worker(broker, "pod-t") as b, Worker(broker, "pod-l") as c:
        a.start("slow", b"slow line")
        b.start("late", b"late line")
        c.settle("Complete", c.start("done", b"fine line"))
        c.start("lost", b"lost line")
        broker.run("worker", "kick", c.number)
        wait_until(lambda: (a.round_trip(), b.round_trip()) and [story(broker, t)[0] for t in (slow, late)] == ["dead", "expired"],
                   "their ends")
    equal([story(broker, t)[2:] for t in (slow, lost)], [([("pod-s", 1)], ["slow line"]), ([("pod-l", 1)], ["lost line"])], "the attempts")
    equal(story(broker, late), ("expired", None, [], ["late line"]), "a total timeout")
    equal((story(broker, done)[3], files_with(broker, b"fine line")), ([], []), "the log of a success")


def a_block_by_number_keeps_to_its_worker(scratch):
    broker = Broker(scratch / "data")
    hellos = [{"on": "pod-1"}, {"on": "pod-2"}, {"on": "big", "pid": 5}, {"on": "big", "pid": 6}, {"on": "pod-1", "identity": "g*"},
              {"on": "pod-1", "identity": "gpu"}, {"on": "pod-1", "vnet": "staging"}, {}, {}]
    workers = [Worker(broker, **hello) for hello in hellos]
    equal([worker.is_blocked() for worker in workers], [False] * 9, "at first")
    for index in 0, 2, 4:
        broker.run("worker", "block", workers[index].number)
    contains(broker.run("worker", "block", workers[7].number, status=None).stderr, "cannot block only worker")
    broker.run("worker", "block", workers[1].number, "--namespace", "staging", status=2)
    want = [True, False, True, False, True, False, False, False, False]
    equal([worker.is_blocked() for worker in workers], want, "blocked")
    hellos[0]["pid"] = 99  # it was started again
    for how in signal.SIGKILL, signal.SIGTERM:
        for worker in workers:
            worker.close()
        broker = restart(broker, how)
        workers = [Worker(broker, **hello) for hello in hellos]
        equal([worker.is_blocked() for worker in workers], want, f"after {how.name}")
    rows = broker.ask("worker", "ls", "--blocked")
    equal([(r["pattern"], r["namespace"], r.get("host"), r.get("pid")) for r in rows],
          [("g*", "default", None, None), ("w", "default", "big", 5), ("w", "default", "pod-1", None)], "the list")
    contains(broker.run("worker", "block", "900000009", status=None).stderr, "blocked as a name")
    broker.run("worker", "unblock", "900000009")
    broker.run("worker", "unblock", rows[1]["block_id"])
    equal([worker.is_blocked() for worker in workers[:3]], [True, False, False], "after an unblock by id")
    broker.run("worker", "unblock", workers[0].number)
    equal([row["pattern"] for row in broker.ask("worker", "ls", "--blocked")], ["g*"], "after an unblock by number")
    lines = [json.loads(line) for line in (broker.data / "audit.log").read_text().splitlines()]
    equal([line["args"]["pid"] for line in lines if line.get("args", {}).get("block") == rows[1]["block_id"]], [5], "the audit log")


def a_namespace_limits_block_list_and_unblock(scratch):
    broker = Broker(scratch / "data")
    workers = [Worker(broker, "pod", vnet=name) for name in ("a", "b", "c")]
    for name in "ab":
        broker.run("worker", "block", "w*", "--namespace", name)
    equal([worker.is_blocked() for worker in workers], [True, True, False], "two blocks")
    equal([row["namespace"] for row in broker.ask("worker", "ls", "--blocked", "--namespace", "b")], ["b"], "the list of one")
    broker.run("worker", "unblock", "w*", "--namespace", "a")
    equal([worker.is_blocked() for worker in workers], [False, True, False], "one block")
    broker.run("worker", "block", "w*")
    contains(broker.run("worker", "unblock", "w*", "--namespace", "c", status=None).stderr, "applies in every namespace")
    equal([worker.is_blocked() for worker in workers], [True] * 3, "a block of all")
    broker.run("worker", "unblock", "w*")
    broker.run("worker", "block", "w", "--namespace", "a", "--for", "100ms")
    wait_until(lambda: not broker.ask("worker", "ls", "--blocked"), "no block")


def fail_in(nodes: Cluster, payload):
    task = nodes.ask("submit", "t", "-p", payload, "--max-attempts", 1)["id"]
    worker = Process([HILLOCK, "--server", nodes.urls(), "work", "t", "--exec", LOGS_AND_FAILS, "--count", 1])
    worker.end()
    return task, ("dead", "broken", [(HOST, worker.process.pid)], [f"row-{payload}"])


def release_0_3_0_runs_in_the_same_cluster_and_opens_the_store(scratch):
    nodes = Mixed(scratch, release("0.3.0"))
    nodes.old = {"c"}
    nodes.start().whole()
    nodes.lead("a")
    task, want = fail_in(nodes, "1")
    equal(story(nodes, task), want, "on the leader")
    contains(nodes.call(["worker", "block", "w", "--namespace", "x"]).stderr, "needs version 0.4.0 on every node")
    nodes.run("worker", "block", "everywhere")
    for _ in range(2):  # the nodes compare the checksums of their checkpoints, and two against one stop the third
        nodes.run("compact")
        nodes.whole()
    nodes.lead("c")
    equal(story(nodes, task), ("dead", "broken", [(None, None)], []), "on the release")
    contains(nodes.call(["worker", "block", "w", "--namespace", "x"]).stderr, "cannot keep to --namespace")
    nodes.lead("b")
    equal(story(nodes, task), want, "on another leader")
    nodes.end("a", signal.SIGTERM)
    nodes.old.add("a")
    nodes.start("a").whole()
    nodes.run("compact")
    nodes.whole()
    nodes.lead("a")
    equal(story(nodes, task), ("dead", "broken", [(None, None)], []), "after a downgrade")
    for name in "ac":
        nodes.end(name, signal.SIGTERM)
        nodes.old.remove(name)
        nodes.start(name).whole()
    wait_until(lambda: nodes.call(["worker", "block", "w", "--namespace", "x"]).returncode == 0, "a block of one namespace")
    nodes.end(nodes.leader())
    equal([row.get("namespace") for row in nodes.ask("worker", "ls", "--blocked")], [None, "x"], "blocks after a failover")


if __name__ == "__main__":
    main([workers_show_their_host_or_else_their_address, hosts_and_log_follow_a_dead_letter_until_it_is_erased,
          every_kind_of_failure_keeps_its_log_and_its_error_text, a_block_by_number_keeps_to_its_worker,
          a_namespace_limits_block_list_and_unblock, release_0_3_0_runs_in_the_same_cluster_and_opens_the_store])
