"""A cluster as its users meet it: leaders come and go, and work goes on.

Usage: run.py scenarios_cluster BUILD_DIR [TEST...]"""

import json
import os
import pathlib
import re
import signal
import subprocess

from broker import HILLOCK, WAIT_S, Process, contains, equal, main, wait_until
from cluster import Cluster


def a_newcomer_tries_it_and_kills_the_leader(scratch: pathlib.Path) -> None:
    home = scratch / 'a "trial" of $it'

    def begin() -> tuple[Process, str]:
        trial = Process([HILLOCK, "cluster", "try", home])
        return trial, wait_until(lambda: re.search(r"HILLOCK_URL=(\S+)\n", trial.output()), "its URLs").group(1)

    def run(*args: str) -> "subprocess.CompletedProcess[str]":
        return subprocess.run([str(HILLOCK), *args], env=os.environ | {"HILLOCK_URL": urls}, capture_output=True, text=True,
                              timeout=WAIT_S, check=False)
    trial, urls = begin()
    rows = json.loads(run("cluster", "show", "-o", "json").stdout)
    equal([(row["name"], row["url"]) for row in rows], list(zip("abc", urls.split(","))), "the nodes")
    contains(run("cluster", "try", str(home)).stderr, "a cluster is already running in")
    equal(run("submit", "t.Kept", "-p", "x").returncode, 0, "a task")
    Process([HILLOCK, "--server", urls, "work", "t.Upper", "--exec", "tr a-z A-Z"])
    os.kill(int((home / "a.pid").read_text()), signal.SIGKILL)
    contains(run("submit", "t.Upper", "-p", "hello", "--wait").stdout, "HELLO")
    equal(run("cluster", "show").returncode, 3, "one more loss would stop it")
    equal(trial.end(signal.SIGINT), 0, "Ctrl-C")
    equal(list(home.glob("*.pid")), [], "processes")
    trial, urls = begin()
    equal(json.loads(run("queue", "show", "t.Kept", "-o", "json").stdout)["ready"], 1, "the task of the first run")
    equal(trial.end(signal.SIGTERM), 0, "its end")


def one_url_is_enough_and_work_survives_a_rolling_restart(scratch: pathlib.Path) -> None:
    cluster = Cluster(scratch).start()
    first, runs, go = cluster.followers()[0], scratch / "runs", scratch / "go"
    cluster.beside("work", "t.Long", "--exec", f"echo run >>{runs}; until [ -e {go} ]; do sleep 0.05; done; echo done", "-c", 2, at=first)
    waiter = cluster.beside("submit", "t.Long", "-p", "x", "--wait", at=first)
    wait_until(lambda: runs.exists() and cluster.ask("task", "show", 1)["state"] == "started", "the work has begun")
    for name in cluster.names:
        cluster.lead(name)
        wait_until(lambda: cluster.ask("queue", "show", "t.Long")["workers"] == 1, "the worker is back")
        cluster.end(name, signal.SIGTERM)
        cluster.start(name).whole()
    cluster.end(first)
    go.touch()
    equal(waiter.end(), 0, "the waiter")
    equal(runs.read_text(), "run\n", "runs")
    cluster.end("".join(cluster.nodes), signal.SIGTERM)


def calls_get_answers_and_subscribers_hear_of_the_change(scratch: pathlib.Path) -> None:
    cluster = Cluster(scratch).start()
    leader, begun = cluster.whole(), scratch / "begun"
    events = cluster.beside("subscribe", "hillock.sys.*", "-o", "jsonl")
    cluster.beside("serve", "t.Slow", "--exec", f"touch {begun}; sleep 60")
    holder = cluster.beside("serve", "t.Echo", "--exec", "cat")
    contains(cluster.run("call", "t.Echo", "-p", "one", "--wait"), "one")
    caller = cluster.beside("call", "t.Slow", "--wait", "--deadline", "10m")
    wait_until(begun.exists, "the call is in work")
    holder.process.send_signal(signal.SIGSTOP)
    cluster.end(leader)
    early = cluster.beside("call", "t.Echo", "-p", "two")
    equal(caller.end(), 4, "the call that was under way")
    cluster.leader()
    holder.process.send_signal(signal.SIGCONT)
    equal(early.end(), 0, "a call that has come before its holder")
    wait_until(lambda: "leader.changed" in events.output() and "member.changed" in events.output(), "the events")
    contains(cluster.run("doctor", status=3), f"{leader} is down")
    equal(cluster.ask("stats")["cluster_voters_up"], 2, "voters")


def a_schedule_fires_once_whoever_leads(scratch: pathlib.Path) -> None:
    cluster = Cluster(scratch).start()
    cluster.run("schedule", "add", "beat", "--every", "1s", "--type", "t.Beat", "--misfire", "run-all")
    first = cluster.ask("schedule", "show", "beat")
    for count in (1, 2, 3):
        wait_until(lambda: cluster.ask("schedule", "show", "beat")["fired_total"] >= count, "it fires")
        leader = cluster.whole()
        cluster.end(leader)
        cluster.start(leader)
    cluster.run("schedule", "pause", "beat")
    times = first["fired_total"] + round((cluster.ask("schedule", "show", "beat")["last_ms"] - first["next_ms"]) / 1000) + 1
    equal(cluster.ready("t.Beat"), times, "tasks")


def without_a_majority_nothing_is_confirmed_and_each_node_says_so(scratch: pathlib.Path) -> None:
    cluster = Cluster(scratch).start()
    others = cluster.followers()
    cluster.end(others)
    cluster.run("submit", "t.Lost", "-p", "x", "--timeout", "1s", status=4)
    wait_until(lambda: "no leader" in cluster.call(["cluster", "show"]).stderr, "it has stepped down")
    waiting = cluster.beside("submit", "t.Kept", "-p", "x", "--timeout", "1m")
    cluster.start(others[0])
    equal(waiting.end(), 0, "the producer that has waited")
    equal(cluster.ready("t.Kept"), 1, "tasks")


def blobs_outlive_the_disk_of_the_leader_and_are_mended(scratch: pathlib.Path) -> None:
    cluster = Cluster(scratch, blob_grace="1s").start()
    away, other = cluster.followers()
    leader, content, got = cluster.leader(), os.urandom(3 << 20), scratch / "got"
    (scratch / "big").write_bytes(content)
    cluster.end(away)
    digest = cluster.ask("blob", "put", scratch / "big", "--pin", "kept")["digest"]
    cluster.end(leader)
    cluster.wipe(leader)
    cluster.start(away + leader).whole()
    equal([path.read_bytes() == content for path in scratch.glob("?/blobs/??/*-*")], [True] * 3, "copies")
    cluster.lead(other)
    own = next(scratch.glob(f"{other}/blobs/??/*-*"))
    own.write_bytes(bytes(len(content)))
    cluster.call(["blob", "scrub"])
    wait_until(lambda: own.read_bytes() == content, "it is whole again")
    own.unlink()
    cluster.run("blob", "get", digest, "-f", got)
    equal(got.read_bytes() == content, True, "its bytes")
    cluster.end(away)
    cluster.run("blob", "unpin", digest, "kept")
    wait_until(lambda: len(list(scratch.glob("?/blobs/??/*-*"))) == 1, "it is collected")
    cluster.start(away)
    wait_until(lambda: not list(scratch.glob("?/blobs/??/*-*")), "also where that was missed")


main([a_newcomer_tries_it_and_kills_the_leader, one_url_is_enough_and_work_survives_a_rolling_restart,
      calls_get_answers_and_subscribers_hear_of_the_change, without_a_majority_nothing_is_confirmed_and_each_node_says_so,
      blobs_outlive_the_disk_of_the_leader_and_are_mended, a_schedule_fires_once_whoever_leads])
