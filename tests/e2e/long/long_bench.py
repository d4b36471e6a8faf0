"""Every form of hillock bench with every size, on one node and over a failover, beside real queues. Also with few permissions.

Usage: run.py long_bench BUILD_DIR [TEST...]. The first run builds release 0.3.0 (tests/compat/release.sh)."""

import json
import pathlib
import signal
from typing import Any

from broker import HILLOCK, Broker, Process, contains, equal, main, wait_until
from cluster import Cluster
from long_upgrade import release
from scenarios_bench import FORMS, SIZES, Ask, add_real_work, asker, check_figures, live_broker, run_every_form, state

# How many messages a run over a failover starts with, by size. The test doubles that if the run was over before the leader's death.
COUNTS = {"0": 20000, "128": 20000, "300k": 50, "1100k": 15, "8M": 3}


def every_form_runs_with_every_size_on_one_node(scratch: pathlib.Path) -> None:
    _, ask = live_broker(scratch)
    for size in (*SIZES, "1", "16", "23", "25", "256k"):
        run_every_form(ask, size, 3)


def a_drain_takes_every_backlog_of_submit(scratch: pathlib.Path) -> None:
    _, ask = live_broker(scratch)
    before = state(ask)
    for words, order in ((["-P", 4], "kept"), (["--lanes", 5, "--first-lane", 7], "kept"), (["--flow-keys", 9, "--limits"], "unchecked")):
        for _ in range(2):
            ask("bench", "submit", "-n", 10000, *words)
        report = ask("bench", "drain")
        equal((report["tasks"], report["order"], state(ask)), (20000, order, before), words)


def broker_figures(report: dict[str, Any]) -> list[str]:
    return [name for name, value in report.items() if name.startswith("broker_") and value is not None]


def is_under_way(ask: Ask, form: str, before: dict[str, float]) -> bool:
    now = ask("stats")
    counters = {"publish": "event_published_total", "call": "calls_total", "drain": "tasks_done_total", "blob": "blob_uploads_total"}
    counter = counters.get(form, "tasks_submitted_total")
    return bool(now[counter] > before[counter])


def over_a_failover(cluster: Cluster, words: list[Any], may_lose: bool = False) -> dict[str, Any]:
    """Holds the run while the leader is killed, so that messages are on their way. Returns its report."""
    leader, ask = cluster.whole(), asker(cluster.urls())
    before = ask("stats")
    run = cluster.beside("bench", *words, "-o", "json")
    wait_until(lambda: is_under_way(ask, words[0], before) or run.process.poll() is not None, "the run")
    run.process.send_signal(signal.SIGSTOP)
    cluster.end(leader)
    run.process.send_signal(signal.SIGCONT)
    status, report = run.end(), dict(json.loads(run.output() or "{}"))
    equal(status, 3 if may_lose and report["missing"] else 0, f"the exit code of {words}: {report} {run.text}")
    cluster.start(leader)
    return report


def every_form_survives_a_failover_with_every_size(scratch: pathlib.Path) -> None:
    cluster = Cluster(scratch, cluster_election="1s", segment_size="64MiB").start()
    cluster.whole()
    ask = asker(cluster.urls())
    add_real_work(ask, scratch)
    before = state(ask)
    for size, first_count in COUNTS.items():
        for words, field in FORMS:
            count, report = min(first_count, 200) if words == ["blob"] else first_count, {"reconnects": 0}
            while report["reconnects"] == 0:
                load = ["--size", size, "-n", count]
                if words == ["drain"]:
                    ask("bench", "submit", *load)
                report = over_a_failover(cluster, [*words, *([] if words == ["drain"] else load)])
                equal(report[field], count, f"{words} with {size}")
                if words == ["submit"]:
                    equal(ask("bench", "drain")["tasks"], count, "the backlog")
                count *= 2
            check_figures(report)
            equal(broker_figures(report), [], "the CPU time of two brokers")
            equal(("pause_ms" in report, report.get("missing", 0), report.get("duplicates", 0)), (True, 0, 0), report)
            equal(state(ask), before, f"the cluster after {words} with {size}")


def tasks_that_a_new_leader_delivers_again_are_counted_once(scratch: pathlib.Path) -> None:
    """The run is held until tasks wait unread in its worker's socket, and is let go only when there is a new leader."""
    cluster = Cluster(scratch, cluster_election="1s", claim_wait="0").start()  # otherwise the worker keeps them
    leader = cluster.whole()
    cluster.run("queue", "create", "held")
    cluster.run("queue", "pause", "held")
    run = cluster.beside("bench", "task", "-q", "held", "-n", 1000, "--stall", "20s", "-o", "json")
    wait_until(lambda: cluster.ready("held") == 1000, "the tasks")
    run.process.send_signal(signal.SIGSTOP)
    cluster.run("queue", "resume", "held")
    wait_until(lambda: cluster.ready("held") == 0, "their delivery")
    cluster.end(leader)
    wait_until(lambda: cluster.leader() != leader, "a new leader")
    equal(run.end(signal.SIGCONT), 0, run.output() + run.text)
    report = json.loads(run.output())
    equal((report["tasks"], report["duplicates"], cluster.ask("queue", "show", "held")["done_total"]), (1000, 0, 1000), report)
    equal(report["repeated"] > 0, True, report)


def a_failover_accounts_for_every_task_that_was_not_synced(scratch: pathlib.Path) -> None:
    """Such tasks can be lost. The run then ends without waiting for --stall."""
    cluster = Cluster(scratch, cluster_election="1s").start()
    for level in ("accepted", "none"):
        report = over_a_failover(cluster, ["task", "-n", 20000, "--rate", "10k", "--confirm", level, "--stall", "10m"], may_lose=True)
        equal((report["tasks"] + report["missing"], report["unknown"], cluster.ask("queue", "ls")), (20000, 0, []), report)


def blobs_are_removed_after_a_signal(scratch: pathlib.Path) -> None:
    """A slow disk can finish the last uploads after the run has ended, so only the blobs from before the signal count."""
    def blobs() -> set[str]:
        return {row["digest"] for name in ("default", "hillock-bench") for row in ask("blob", "ls", "--namespace", name)}
    broker, ask = live_broker(scratch)
    queues = state(ask)["queues"]
    for words, _ in FORMS:
        for number in (signal.SIGTERM, signal.SIGKILL) if words != ["drain"] else ():
            before = blobs()
            run = Process([HILLOCK, "--server", broker.url, "bench", *words, "--size", "1100k", "-n", "100k"])
            made = wait_until(lambda before=before: blobs() - before, "its blobs")
            equal(run.end(number), -number if number == signal.SIGKILL else 3, run.text)
            left = blobs()
            equal((made & left, before - left, state(ask)["queues"]), (set(), set(), queues), f"{words} after {number.name}: {run.text}")


def a_run_names_what_it_could_not_remove(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    run = Process([HILLOCK, "--server", broker.url, "--timeout", "3s", "bench", "task", "-n", "100M", "--rate", 1000])
    queue = wait_until(lambda: [row for row in broker.ask("queue", "ls") if row["done_total"] > 0], "the run")[0]["name"]
    broker.kill_group()
    equal(run.end(signal.SIGTERM), 3, run.text)
    contains(run.text, f"the temporary queue {queue} is left")


def a_principal_that_is_no_admin_measures_in_its_namespace(scratch: pathlib.Path) -> None:
    def token(name: str, *words: str) -> pathlib.Path:
        (scratch / name).write_text(ask("principal", "add", name, "--with-token", *words)["secret"])
        return scratch / name
    broker = Broker(scratch / "data")
    ask = asker(broker.url)
    ask = asker(broker.url, "--token-file", token("ops", "--admin", "--namespaces", "*"), "--namespace", "shop")
    as_ann = ["--token-file", token("ann", "--namespaces", "shop"), "--namespace", "shop"]
    ann = asker(broker.url, *as_ann)
    for words, field in FORMS:
        report = ann("bench", *words, *([] if words == ["drain"] else ["--size", "1100k", "-n", 2]))
        equal((report[field], broker_figures(report)), (2, []), words)
    equal(([(row["name"], row["ready"]) for row in ask("queue", "ls")], ask("blob", "ls")), ([("bench", 0)], []), "what is left")
    ask("queue", "rm", "bench", "--yes")
    ask("subscription", "add", "audit", "*")
    contains(broker.run(*as_ann, "bench", "publish", status=1).stderr, "add --yes")
    ask("acl", "add", "deny", "ann", "control,call,publish", "*")
    for form, status in (("task", 5), ("call", 3), ("publish", 3)):
        contains(broker.run(*as_ann, "bench", form, status=status).stderr, "PERMISSION")
    equal([(row["name"], row["submitted_total"]) for row in ask("queue", "ls")], [("audit", 0)], "the queues")


def a_broker_of_0_3_0_is_measured_and_keeps_its_real_tasks(scratch: pathlib.Path) -> None:
    """It cannot deliver only one type, so the benchmark's workers get the real tasks and must give them back."""
    broker = Broker(scratch / "data", before=["sh", "-c", 'shift; exec "$0" "$@"', release("0.3.0") / "sbin/hillockd"])
    ask = asker(broker.url)
    ask("bench", "submit", "-n", 50)
    equal([ask("bench", *words)["tasks"] for words in (["drain"], ["task", "-q", "new", "-n", 50])], [50, 50], "queues of its own")
    real = [ask("submit", "mail.v1.Send", "--queue", "mail", *words)["id"] for words in ([], ["--max-attempts", 1], ["--never-again"])]
    ask("bench", "submit", "-q", "mail", "-n", 5, "--yes")
    for words, done, left in ((["task", "-n", 20, "--yes"], 20, 8), (["drain"], 5, 3)):
        equal(ask("bench", *words, "-q", "mail")["tasks"], done, f"{words} in a queue in use")
        wait_until(lambda left=left: ask("queue", "show", "mail")["ready"] == left, "the tasks that were given back")
    equal([(row["state"], row["failed"]) for row in (ask("task", "show", task) for task in real)], [("ready", 0)] * 3, "the real tasks")
    equal(ask("bench", "drain", "-q", "mail", "--yes")["tasks"], 3, "a confirmed drain")


if __name__ == "__main__":
    main([every_form_runs_with_every_size_on_one_node, a_drain_takes_every_backlog_of_submit,
          every_form_survives_a_failover_with_every_size, a_failover_accounts_for_every_task_that_was_not_synced,
          tasks_that_a_new_leader_delivers_again_are_counted_once, blobs_are_removed_after_a_signal, a_run_names_what_it_could_not_remove,
          a_principal_that_is_no_admin_measures_in_its_namespace, a_broker_of_0_3_0_is_measured_and_keeps_its_real_tasks])
