"""hillock bench on a broker that is in use: it touches only what it has made, removes that, and reports only what it has measured.
long_bench.py has every form with every size, and the failovers.

Usage: run.py scenarios_bench BUILD_DIR [TEST...]"""

import json
import os
import pathlib
import signal
import subprocess
from collections.abc import Callable
from typing import Any

from broker import HILLOCK, WAIT_S, Broker, Process, contains, equal, main, wait_until

Ask = Callable[..., Any]
SIZES = ("0", "1100k", "300k", "8M")
# The words of each form that sends messages, and the field with their number. A drain takes the backlog of the form before it.
FORMS = [(["task"], "tasks"), (["fleet", "-P", 2, "-W", 3], "tasks"), (["submit"], "tasks"), (["drain"], "tasks"),
         (["publish", "-S", 2], "events"), (["call"], "calls"), (["blob"], "blobs")]


def add_real_work(ask: Ask, scratch: pathlib.Path) -> None:
    """A queue with limits and tasks, a queue that takes every task, one that takes every event, a retained event and a blob."""
    ask("queue", "create", "mail", "--concurrency", 2, "--rate", "5000/s")
    for letter in "abc":
        ask("submit", "mail.v1.Send", "--queue", "mail", "-p", letter)
    ask("publish", "door.v1.Open", "-p", "yes", "--retain")
    (scratch / "photo").write_bytes(os.urandom(300 << 10))
    ask("blob", "put", scratch / "photo")
    for words in (["queue", "create", "rest"], ["queue", "bind", "rest", "*"], ["subscription", "add", "audit", "*"]):
        ask(*words)


def state(ask: Ask) -> dict[str, Any]:
    """Everything but the ages, and the queue `bench` if it is empty, which a drain leaves."""
    queues = [{key: value for key, value in ask("queue", "show", row["name"]).items() if not key.startswith("oldest")}
              for row in ask("queue", "ls") if row["name"] != "bench" or row["ready"] + row["leased"] + row["scheduled"] > 0]
    return {"queues": queues, "tasks": [(row["id"], row["state"]) for row in ask("task", "ls", "--queue", "mail")],
            "blobs": [row["digest"] for row in ask("blob", "ls")], "spare": ask("blob", "ls", "--namespace", "hillock-bench")}


def asker(url: str, *options: object) -> Ask:
    """Runs commands that must succeed, and returns their JSON if they print any."""
    def ask(*words: object) -> Any:
        done = subprocess.run([str(word) for word in (HILLOCK, "--server", url, *options, *words, "-o", "json")], capture_output=True,
                              text=True, stdin=subprocess.DEVNULL, timeout=4 * WAIT_S, check=False)
        equal(done.returncode, 0, f"{words}: {done.stdout}{done.stderr}")
        return json.loads(done.stdout or "null")
    return ask


def live_broker(scratch: pathlib.Path) -> tuple[Broker, Ask]:
    broker = Broker(scratch / "data", session_grace="10m", heartbeat="30s")
    ask = asker(broker.url)
    add_real_work(ask, scratch)
    return broker, ask


def check_figures(report: dict[str, Any]) -> None:
    for name, value in report.items():
        if name.endswith("_us"):
            equal(0 < value["p50"] <= value["max"], True, f"{name} of {report}")
        elif value is not None and ("cpu" in name or name.endswith("_per_s") or name in ("seconds", "pause_ms")):
            equal(value > 0, True, f"{name} of {report}")


def run_every_form(ask: Ask, size: str, count: int) -> None:
    before = state(ask)
    for words, field in FORMS:
        report = ask("bench", *words, *([] if words == ["drain"] else ["--size", size, "-n", count]))
        equal((report[field], report["reconnects"], "pause_ms" in report), (count, 0, False), f"{words} with {size}")
        check_figures(report)
    equal(state(ask), before, f"the broker after payloads of {size}")


def every_form_runs_with_empty_and_large_payloads(scratch: pathlib.Path) -> None:
    _, ask = live_broker(scratch)
    for size in SIZES[:2]:
        run_every_form(ask, size, 2)


def a_figure_is_measured_or_left_out(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    equal(broker.ask("bench", "task", "-n", 1)["blob_threshold"], 1 << 20, "the threshold of tasks")
    equal(broker.ask("bench", "publish", "-n", 1)["latency_us"]["p50"] > 0, True, "the latency of one event")
    equal("latency" in broker.run("bench", "publish", "-n", 1, "--size", 0), False, "an empty event has no time in it")
    equal(sorted(name for name in broker.ask("bench", "task", "-n", 1, "--size", 0) if name.endswith("_us")), ["confirm_us", "settle_us"],
          "the latencies of an empty task")
    broker.run("queue", "create", "small", "--inline-max", 10, "--length-max", 1)
    broker.run("submit", "bench.v1.Task", "--queue", "small")
    refused = json.loads(broker.run("bench", "submit", "-q", "small", "-n", 3, "--size", 0, "-o", "json", status=3).stdout)
    equal([refused.get(name) for name in ("refused", "tasks_per_s", "confirm_us", "durable", "broker_cpu_s_per_million")],
          [3, None, None, None, None], "a run without one confirm")


def a_queue_in_use_needs_a_confirmation_and_keeps_its_tasks_and_limits(scratch: pathlib.Path) -> None:
    broker, ask = live_broker(scratch)
    before = state(ask)
    for form in ("task", "fleet", "submit", "drain"):
        contains(broker.run("bench", form, "-q", "mail", status=1).stderr, "add --yes")
    for form in ("task", "submit"):
        contains(broker.run("bench", form, "-q", "mail", "--limits", "--yes", status=1).stderr, "would overwrite the limits")
    equal(state(ask), before, "the broker after the refusals")
    ask("queue", "create", "paced", "--rate", "60/h")
    contains(broker.run("bench", "task", "-q", "paced", status=1).stderr, "add --yes")
    ask("bench", "submit", "-q", "mail", "-n", 5, "--yes")
    equal(ask("bench", "task", "-q", "mail", "-n", 20, "--yes")["tasks"], 20, "a run beside a backlog")
    equal(ask("bench", "drain", "-q", "mail")["tasks"], 5, "the backlog")
    equal([(row["id"], row["state"], row["acquired"]) for row in ask("task", "ls", "--queue", "mail", "--state", "ready")],
          [(*task, 0) for task in before["tasks"]], "the real tasks")
    equal(ask("bench", "drain", "-q", "mail", "--yes")["tasks"], 3, "a confirmed drain")
    worker = broker.worker("mail", f"touch {scratch}/ran")
    wait_until(lambda: ask("queue", "show", "mail")["workers"] == 1, "a real worker")
    contains(broker.run("bench", "submit", "-q", "mail", status=1).stderr, "add --yes")
    equal(ask("bench", "task", "-q", "mail", "-n", 20, "--yes")["tasks"], 20, "a run beside a real worker")
    equal((worker.end(signal.SIGTERM), (scratch / "ran").exists()), (0, False), "the real worker")


def a_run_that_is_cut_short_removes_what_it_has_made(scratch: pathlib.Path) -> None:
    def waiting() -> dict[str, int]:
        return {row["name"]: row["ready"] + row["leased"] + row["scheduled"] for row in ask("queue", "ls")}

    def submitted() -> int:
        return int(ask("stats")["tasks_submitted_total"])
    broker, ask = live_broker(scratch)
    ask("bench", "submit", "-n", 7)
    before = waiting()
    for number, words in ((signal.SIGINT, ["task", "--queues", 2, "-W", 2]), (signal.SIGTERM, ["submit"]),
                          (signal.SIGHUP, ["submit", "-q", "new"]), (signal.SIGKILL, ["fleet"]),
                          (signal.SIGKILL, ["task", "-q", "mail", "--yes"])):
        start = submitted()
        run = Process(["env", "--default-signal", HILLOCK, "--server", broker.url, "bench", *words, "-n", "100M", "--rate", 10000])
        wait_until(lambda start=start: submitted() > start + 100, "the run")
        equal(run.end(number), -number if number == signal.SIGKILL else 3, run.text)  # this waits for the guard, which has its stderr
        equal(waiting(), before, f"{words} after {number.name}: {run.text}")
    reader, writer = os.pipe()
    os.close(reader)
    closed = subprocess.run([HILLOCK, "--server", broker.url, "bench", "task", "-n", "5"], stdout=writer, stderr=writer, timeout=WAIT_S)
    os.close(writer)
    equal((closed.returncode, waiting()), (3, before), "a closed pipe")


def the_queue_bench_stays_and_is_checked_like_any_other(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    for _ in range(2):
        broker.run("bench", "submit", "-n", 3)
    equal((broker.ask("bench", "drain")["tasks"], broker.ask("queue", "show", "bench")["ready"]), (6, 0), "a drain and its queue")
    broker.run("queue", "set", "bench", "--concurrency", 2)
    contains(broker.run("bench", "submit", "-n", 3, "--limits", status=1).stderr, "would overwrite the limits")
    broker.run("queue", "set", "bench", "--concurrency", 0)
    broker.run("bench", "submit", "-n", 3, "--limits")
    broker.run("submit", "mail.v1.Send", "--queue", "bench")
    contains(broker.run("bench", "submit", "-n", 3, status=1).stderr, "workers can run the benchmark's tasks, which cannot be undone")
    contains(broker.run("bench", "task", "-q", "bench", "-n", 3, status=1).stderr, "can delay them, which cannot be undone")


def a_new_queue_stays_if_somebody_has_configured_it(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    for queue, words in (("a", ["set", "a", "--rate", "5000/s"]), ("b", ["bind", "b", "shop.*"]), ("c", ["pause", "c"])):
        run = Process([HILLOCK, "--server", broker.url, "bench", "task", "-q", queue, "-n", "100M", "--rate", 100])
        wait_until(lambda queue=queue: any(row["name"] == queue and row["done_total"] for row in broker.ask("queue", "ls")), "the run")
        broker.run("queue", *words)
        equal(run.end(signal.SIGTERM), 3, run.text)
        contains(run.text, "its settings were changed")
    broker.run("bench", "task", "-q", "d", "-n", 3, "--limits")
    equal(sorted((row["name"], row["ready"]) for row in broker.ask("queue", "ls")), [("a", 0), ("b", 0), ("c", 0)], "the queues")


def a_named_queue_is_never_purged(scratch: pathlib.Path) -> None:
    """A purge could take a task that has just arrived. The audit log shows whether there was one."""
    broker = Broker(scratch / "data")
    run = Process([HILLOCK, "--server", broker.url, "bench", "submit", "-q", "new", "-n", "100M", "--rate", 100])
    wait_until(lambda: any(row["ready"] for row in broker.ask("queue", "ls")), "the run")
    equal((run.end(signal.SIGTERM), broker.ask("queue", "ls")), (3, []), run.text)
    log = wait_until(lambda: "queue rm" in (text := (broker.data / "audit.log").read_text()) and text, "the removal in the log")
    equal("purge" in log, False, log)


if __name__ == "__main__":
    main([every_form_runs_with_empty_and_large_payloads, a_figure_is_measured_or_left_out,
          a_queue_in_use_needs_a_confirmation_and_keeps_its_tasks_and_limits, a_run_that_is_cut_short_removes_what_it_has_made,
          the_queue_bench_stays_and_is_checked_like_any_other, a_new_queue_stays_if_somebody_has_configured_it,
          a_named_queue_is_never_purged])
