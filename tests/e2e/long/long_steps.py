"""Durable steps on three nodes while workers and leaders are killed, and what a sleeping run costs.

Usage: run.py long_steps BUILD_DIR [TEST...]. STEPS_RUNS, STEPS_SEED and STEPS_SLEEPERS set the sizes and the seed."""

import collections
import os
import pathlib
import random
import signal
import struct
import sys
import threading
import time

from broker import Broker, Process, equal, main, wait_until
from cluster import Cluster
from package import ROOT, hillock
from rules import Client
from step_entries import step_entry, suspension
from wire import KINDS, SCHEMA, crc32c, frame

RUNS, SEED = int(os.environ.get("STEPS_RUNS", "2000")), int(os.environ.get("STEPS_SEED", "1"))
SLEEPERS, BATCH = int(os.environ.get("STEPS_SLEEPERS", "1000000")), 2000
DAY_MS = 86400000

# Each run has 20 steps. The worker writes "ran" before a step's work, and "stored" when the library has returned its value.
WORKER = """
import os, sys, hillock
app, journal = hillock.App("saga"), os.open(sys.argv[1], os.O_WRONLY | os.O_APPEND | os.O_CREAT)

def note(*words):
    os.write(journal, (" ".join(map(str, words)) + "\\n").encode())

@app.register(concurrency=16)
async def child(run: int, ctx: hillock.Context) -> int:
    note("child", run, ctx.task)
    return run * 7

@app.register(concurrency=32)
async def flow(run: int, ctx: hillock.Context) -> list[int]:
    step, values = ctx.step, []
    async def work(name):
        note("ran", run, name)
        return int.from_bytes(os.urandom(4), "little")
    for number in range(15):
        values.append(await step.run(f"s{number}", lambda: work(f"s{number}")))
        note("stored", run, f"s{number}", values[-1])
        if number == 4:
            await step.sleep("nap", 1.2)
    values += await step.wait("joined", [await step.submit("kid", child, run)])
    return values + [await step.receive(f"vote{n}", topic="vote") for n in range(2)]

app.run()
"""


def judge(lines, results):
    stored, children, repeats = {}, collections.defaultdict(set), collections.Counter()
    for what, run, *rest in map(str.split, lines):
        if what == "child":
            children[int(run)].add(rest[0])
        elif what == "ran":
            assert (run, rest[0]) not in stored, f"step {rest[0]} of run {run} ran again after it was stored"
            repeats[run, rest[0]] += 1
        else:
            equal(stored.setdefault((run, rest[0]), int(rest[1])), int(rest[1]), f"the value of step {rest[0]} of run {run} in a replay")
    for run, result in enumerate(results):
        equal(result, [*(stored[str(run), f"s{number}"] for number in range(15)), run * 7, run, -run], f"the result of run {run}")
        equal(len(children[run]), 1, f"the children of run {run}")
    return sum(repeats.values()) - len(repeats)


def runs_end_right_while_workers_and_leaders_are_killed(scratch: pathlib.Path) -> None:
    cluster = Cluster(scratch, cluster_election="1s", session_grace="1s", queue_backoff_min="10ms", queue_backoff_max="50ms",
                      queue_max_attempts="1000").start()  # `register` cannot raise that of a task with steps
    cluster.whole()
    journal, chance, kills, over = scratch / "journal", random.Random(SEED), collections.Counter(), threading.Event()
    (scratch / "worker.py").write_text(WORKER)

    def start_worker():
        variables = {"HILLOCK_URL": cluster.urls(), "PYTHONPATH": str(ROOT / "clientlib/python")}
        return Process(["sh", "-c", 'exec "$@" 2>>"$0"', scratch / "worker.log", sys.executable, scratch / "worker.py", journal],
                       env={**os.environ, **variables})

    def kill():
        while not over.wait(chance.uniform(0.5, 2.5)):
            if chance.random() < 0.3:
                cluster.end(leader := cluster.whole())
                cluster.start(leader)
                kills["leaders"] += 1
            else:
                workers.pop(chance.randrange(len(workers))).kill_group()
                workers.append(start_worker())
                kills["workers"] += 1

    workers, killer = [start_worker() for _ in range(3)], threading.Thread(target=kill)
    flow = hillock.find("saga", "flow", url=cluster.urls(), returns=list[int])
    killer.start()
    try:
        tasks = [flow.options(key=f"run-{run}", retention=3600).submit(run) for run in range(RUNS)]
        for run, task in enumerate(tasks):
            task.send("vote", run)
            task.send("vote", -run)
        results = [task.result(600) for task in tasks]
    finally:
        over.set()
        killer.join()
        hillock.close()
    repeated = judge(journal.read_text().splitlines(), results)
    equal(cluster.ask("queue", "show", "saga.child")["submitted_total"], RUNS, "child tasks")
    assert kills["leaders"] and kills["workers"], kills
    print(f"{RUNS} runs, {dict(kills)} killed, {repeated} steps repeated before they were stored")


class Bulk(Client):
    """Sends frames from a template and counts the answers, because this test's decoder is too slow for millions of them."""

    def skip(self, kind, count):
        self.socket.settimeout(60)
        while count > 0:
            self.buffer += self.socket.recv(1 << 20)
            at = 0
            while len(self.buffer) - at >= 16 and len(self.buffer) - at >= 16 + (head := struct.unpack_from("<IH", self.buffer, at))[0]:
                count -= head[1] == KINDS[kind]
                at += 16 + head[0]
            del self.buffer[:at]

    def ask_each(self, verb, tasks, **values):
        mark = b"\xee" * 8
        request = {"verb": SCHEMA.enums["Verb"][1][verb], "tasks": [int.from_bytes(mark, "little")], "attempt": 1, **values}
        template = frame("REQUEST", {**request, "epoch": self.welcome["epoch"]}, correlation=1)
        self.socket.sendall(b"".join(template.replace(mark, task.to_bytes(8, "little")) for task in tasks))
        self.skip("REPLY", len(tasks))


def memory_of(broker):
    """What the broker counts, and what the kernel counts."""
    status = pathlib.Path(f"/proc/{broker.process.pid}/status").read_text()
    return broker.ask("stats")["tasks_memory_bytes"], int(status.split("RssAnon:")[1].split()[0]) * 1024


def fill(scratch, sleeping):
    """The log's cache is small, because only the journals would fill one of the default size."""
    broker = Broker(scratch, heartbeat="1h", segment_size="64MiB", queue_retention="0", cache_size="8MiB")
    c, data = Bulk(broker.port, features=15 | 16384), suspension(("Sleep", "rest"), delay_ms=DAY_MS)
    c.work(credit=0)
    for _ in range(SLEEPERS // BATCH):
        c.submit(c.producer, c.seq, [b"x"] * BATCH, resolved_below=c.seq, type="t", delay_ms=0 if sleeping else DAY_MS)
        c.seq += BATCH
        first = c.expect("CONFIRMS")["runs"][0]["first_task"]
        if not sleeping:
            continue
        tasks = range(first, first + BATCH)
        c.send("CREDIT", items=[{"entry": 1, "credit": BATCH}])
        c.skip("DELIVER", 1)
        wait_until(lambda: broker.ask("queue", "show", "t")["ready"] == 0, "the batch is delivered")
        c.ask_each("TaskJournal", tasks)
        for entry in (step_entry("Run", "charge", b'"ch_123"'), step_entry("Run", "ship", b"true"),
                      step_entry("Sleep", "rest", state="Scheduled", ref=DAY_MS)):
            c.ask_each("TaskRecord", tasks, spec=entry)
        items = [{"ref": {"task": task, "attempt": 1, "epoch": c.welcome["epoch"]}, "verb": 4, "flags": 64, "size": len(data)}
                 for task in tasks]
        c.send("REPORT", data * BATCH, items=items, crc=crc32c(data * BATCH))
        c.skip("REPORTED", 1)
    c.close()
    return broker


def a_sleeping_run_costs_little_more_than_a_delayed_task(scratch: pathlib.Path) -> None:
    figures = []
    for sleeping in (False, True):
        broker = fill(scratch / str(sleeping), sleeping)
        before = memory_of(broker)
        broker.end(signal.SIGKILL)
        broker = Broker(scratch / str(sleeping), segment_size="64MiB")
        time.sleep(1)  # the start returns its scratch memory
        equal([broker.ask("queue", "show", "t")[name] for name in ("scheduled", "leased")], [SLEEPERS, 0], "the tasks after a restart")
        figures.append((*before, *memory_of(broker)))
        if sleeping:
            assert 'it sleeps in step "rest"' in broker.run("task", "why", SLEEPERS // 2)
        broker.end(signal.SIGKILL)
    more = [round((sleeper - delayed) / SLEEPERS) for delayed, sleeper in zip(*figures)]
    print(f"bytes more than a delayed task: counted {more[0]}, resident {more[1]}; after a restart {more[2]} and {more[3]}")
    assert max(more) <= 200, more


if __name__ == "__main__":
    main([runs_end_right_while_workers_and_leaders_are_killed, a_sleeping_run_costs_little_more_than_a_delayed_task])
