"""hillock bench with a user's own load: payloads from a file, a duration, progress, a saved run, and a broker that goes away.

Usage: run.py scenarios_bench_load BUILD_DIR [TEST...]"""

import json
import os
import pathlib
import pty
import re
import select
import signal
import subprocess

from broker import HILLOCK, WAIT_S, Broker, Process, contains, equal, main, wait_until
from cluster import Cluster
from proxy import Proxy
from terminal import run_on_terminal

STAMP = 24
LINES = ['{"order": 1}', "x", '{"order": 3, "note": "' + "n" * 500 + '"}']
# The words of each form that sends and receives, and the field with its number of messages.
FORMS = [(["task"], "tasks"), (["fleet", "-P", 3, "-W", 2], "tasks"), (["call"], "calls"), (["publish", "-S", 2], "events")]


def write_lines(scratch: pathlib.Path) -> pathlib.Path:
    (scratch / "load").write_text("\n".join(LINES) + "\n")
    return scratch / "load"


def every_form_carries_the_payloads_of_a_file(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    lines = write_lines(scratch)
    (scratch / "photo").write_bytes(os.urandom(1200 << 10))

    for words, field in FORMS:
        report = broker.ask("bench", *words, "--file", lines, "--lines", "-n", 50)
        equal((report[field], report["file_payloads"], report["size"]), (50, 3, len("".join(LINES)) // 3 + STAMP), f"lines in {words}")
        report = broker.ask("bench", *words, "--file", scratch / "photo", "-n", 2)
        equal((report[field], report["size"]), (2, (1200 << 10) + STAMP), f"a whole file in {words}")
    equal((broker.ask("queue", "ls"), broker.ask("blob", "ls")), ([], []), "what is left")


def a_backlog_has_the_payloads_unchanged(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    broker.run("bench", "submit", "--file", write_lines(scratch), "--lines", "-n", 7)
    equal([row["payload"] for row in broker.ask("queue", "peek", "bench")], (LINES * 3)[:7], "the payloads")
    equal(broker.ask("bench", "drain")["tasks"], 7, "the drained tasks")


def bad_input_is_refused_before_the_run(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    lines, empty, of_calls = write_lines(scratch), scratch / "empty", scratch / "calls.json"
    empty.touch()
    of_calls.write_text(json.dumps(broker.ask("bench", "call", "-n", 1)))

    for words, cause in ((["--lines"], "needs --file"), (["--file", lines, "--size", 5], "choose one"), (["--file", empty], "is empty"),
                         (["--file", empty, "--lines"], "is empty"), (["--file", scratch / "none"], "No such file"),
                         (["--file", scratch], "directory"), (["--file", "/dev/zero"], "below 64 MiB"), (["--duration", 5], "unit"),
                         (["--compare", lines], "save a run with"), (["--compare", scratch / "none"], "No such file"),
                         (["--compare", of_calls], 'no field "tasks"')):
        contains(broker.run("bench", "task", *words, status=1).stderr, cause)
    equal(broker.ask("queue", "ls"), [], "the queues")

    empty.write_bytes(bytes(1000))
    equal(broker.ask("bench", "task", "--file", empty, "-n", 3)["tasks"], 3, "the tasks with a payload of zeros")


def a_duration_ends_every_form(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    for words, field in [*FORMS, (["task", "-P", 3, "--size", 0, "--window", 4], "tasks"), (["submit", "--window", 1], "tasks")]:
        report = broker.ask("bench", *words, "--duration", "200ms")
        equal((report[field] > 0, report["duration_ms"], "unsent" in report), (True, 200, False), f"{words}: {report}")
    equal(broker.ask("queue", "show", "bench")["ready"], report["tasks"], "the backlog")

    for words, field in FORMS:
        equal(broker.ask("bench", *words, "--duration", "1h", "-n", 5)[field], 5, f"--count ends {words} first")


def a_rate_that_is_not_reached_is_reported(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    report = broker.ask("bench", "task", "--rate", 100, "--duration", "300ms")
    equal(report["tasks"] + report["unsent"], 30, "the tasks that were due")

    run = Process([HILLOCK, "--server", broker.url, "bench", "task", "--rate", "100M", "--duration", "100ms", "--window", 1, "-o", "json"])
    equal(run.end(), 0, run.text)
    contains(run.text, "did not keep up with --rate")
    report = json.loads(run.output())
    equal((report["tasks"] + report["unsent"], report["missing"]), (10_000_000, 0), "the tasks that were due, and the missing ones")


def the_grace_does_not_hide_a_slow_broker(scratch: pathlib.Path) -> None:
    proxy = Proxy(Broker(scratch / "data").port, delay=0.01)  # at most 50 tasks per second with a window of 1
    for limits in ["--duration", "200ms"], ["--duration", "1h", "-n", 20]:
        run = Process([HILLOCK, "--server", proxy.url, "bench", "task", "--rate", 100, "--window", 1, *limits, "-o", "json"])
        equal(run.end(), 0, run.text)
        report = json.loads(run.output())
        equal((report["unsent"] >= 9, report["tasks"] + report["unsent"]), (True, 20), f"{limits}: {report}")
    proxy.close()


def blobs_of_many_sizes_are_removed(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", blob_threshold="64KiB")
    (scratch / "load").write_text("".join("x" * (70_000 + 2 * n) + "\n" for n in range(70)))
    (scratch / "photo").write_text("x" * 70_101)
    digest = broker.ask("blob", "put", scratch / "photo")["digest"]

    broker.run("bench", "call", "--file", scratch / "load", "--lines", "-n", 70)
    equal([row["digest"] for row in broker.ask("blob", "ls")], [digest], "only the user's blob is left")


def progress_follows_the_log_format(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    run = Process([HILLOCK, "--server", broker.url, "bench", "task", "--rate", 50, "--duration", "1h", "-q", "mine", "--progress"],
                  env=os.environ | {"HILLOCK_LOG_FORMAT": "json"})
    run.wait_for(r"tasks, now.*\n")
    equal(run.end(signal.SIGINT), 3, run.text)

    lines = [json.loads(line) for line in run.text.splitlines()]
    equal({(line["module"], line["event"]) for line in lines}, {("bench", "message"), ("bench", "progress")}, "the events")
    equal({tuple(line["fields"]) for line in lines if line["event"] == "progress"}, {("seconds", "percent", "done", "per_s")}, "the fields")


def progress_is_printed_on_request(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    for words, line in ((["task", "--rate", 50], r"\d+ s, \d+%: \d+ tasks, now \d+/s\n"), (["call", "--window", 1], r"\d+ calls, now"),
                        (["task", "--rate", 50, "-o", "json"], r'\{"seconds":[\d.]+,"percent":\d+,"done":\d+,"per_s":\d+\}\n')):
        run = Process([HILLOCK, "--server", broker.url, "bench", *words, "--duration", "1h", "--progress"])
        run.wait_for(line)
        equal(run.end(signal.SIGINT), 3, run.text)


def a_terminal_gets_progress_unasked(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    ours, theirs = pty.openpty()
    with subprocess.Popen([str(HILLOCK), "--server", broker.url, "bench", "call", "--window", "1", "--duration", "1h"],
                          stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=theirs) as run:
        shown = os.read(ours, 4096) if select.select([ours], [], [], WAIT_S)[0] else b""
        run.send_signal(signal.SIGINT)
    os.close(ours)
    os.close(theirs)
    equal(bool(re.match(rb"\r\d+ s, 0%: \d+ calls", shown)), True, str(shown))


def only_a_terminal_gets_other_units(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    status, lines, errors = run_on_terminal(broker, "bench", "task", "-n", 50, columns=100)
    equal((status, errors), (0, b""), "the run")
    for title in "confirm p50", "end to end p50", "client CPU for each":
        equal(any(re.fullmatch(title + r" +[\d.]{3,4} (µs|ms|s)", line) for line in lines), True, f"{title} in {lines}")

    piped = broker.run("bench", "task", "-n", 50)
    for title in "confirm p50 us", "client CPU s per million":
        equal(bool(re.search(rf"^{title} +\d+\.\d\d$", piped, re.MULTILINE)), True, f"{title} in {piped}")


def a_run_is_compared_with_a_saved_one(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    file = scratch / "saved.json"
    saved = broker.ask("bench", "task", "-n", 50) | {"tasks_per_s": 2, "confirm_us": {"p50": 4000.0}}
    file.write_text(json.dumps(saved))

    report = broker.ask("bench", "task", "-n", 50, "--size", 64, "--compare", file)
    figures = report["compared"]["figures"]
    equal(figures["tasks_per_s"], {"saved": 2, "change_percent": (report["tasks_per_s"] - 2) * 50}, "the rate")
    equal(("confirm_us.p50" in figures, "confirm_us.p99" in figures), (True, False), "only what both runs have measured")
    equal(report["compared"]["different_settings"], ["size"], "the settings")

    shown = "\n".join(run_on_terminal(broker, "bench", "task", "-n", 50, "-W", 2, "--compare", file, columns=100)[1])
    equal(bool(re.search(r"confirm p50 .* [+-][\d.]+%  was 4.00 ms\n(.|\n)*the runs differ in +workers", shown)), True, shown)

    for words in ["call"], ["publish"], ["blob", "--size", "1k"], ["submit"], ["drain"]:
        file.write_text(json.dumps(broker.ask("bench", *words, "-n", 3)))
        compared = broker.ask("bench", *words, "-n", 3, "--compare", file)["compared"]
        equal((len(compared["figures"]) > 0, compared["different_settings"]), (True, []), f"the comparison of {words}")


def a_lost_broker_is_reported_and_the_run_goes_on(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    for number in signal.SIGKILL, signal.SIGTERM:
        run = Process([HILLOCK, "--server", broker.url, "bench", "task", "--rate", 100, "-n", 600, "--progress", "-o", "json"])
        run.wait_for(r'"done":[1-9]')
        broker.end(number)
        run.wait_for("lost the broker")

        broker = Broker(scratch / "data", port=broker.port)
        equal(run.end(), 0, run.text)
        contains(run.text, "connected again after")
        report = json.loads(run.output())
        equal((report["tasks"], report["missing"], report["reconnects"] > 0, report["pause_ms"] > 0), (600, 0, True, True), str(report))


def a_principal_that_is_no_admin_measures_its_own_load(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    (scratch / "ops").write_text(broker.ask("principal", "add", "ops", "--admin", "--with-token")["secret"])
    (scratch / "ann").write_text(broker.ask("--token-file", scratch / "ops", "principal", "add", "ann", "--with-token")["secret"])
    load = ["bench", "task", "--file", write_lines(scratch), "--lines", "--duration", "100ms", "--window", 8]
    (scratch / "saved").write_text(json.dumps(broker.ask("--token-file", scratch / "ops", *load)))

    figures = broker.ask("--token-file", scratch / "ann", *load, "--compare", scratch / "saved")["compared"]["figures"]
    equal(("tasks_per_s" in figures, "broker_cpu_s_per_million" in figures), (True, False), "only an administrator gets the CPU time")


def a_load_of_ones_own_runs_through_a_failover(scratch: pathlib.Path) -> None:
    cluster = Cluster(scratch).start()
    cluster.whole()
    run = cluster.beside("bench", "task", "--file", write_lines(scratch), "--lines", "--rate", 100, "--duration", "6s", "-o", "json")
    wait_until(lambda: any(row["done_total"] for row in cluster.ask("queue", "ls")), "the run")
    cluster.end(cluster.leader())

    equal(run.end(), 0, run.text)
    contains(run.text, "lost the broker")
    report = json.loads(run.output())
    equal((report["tasks"] + report["unsent"], report["missing"], report["corrupt"]), (600, 0, 0), str(report))


main([every_form_carries_the_payloads_of_a_file, a_backlog_has_the_payloads_unchanged, bad_input_is_refused_before_the_run,
      a_duration_ends_every_form, a_rate_that_is_not_reached_is_reported, progress_is_printed_on_request, only_a_terminal_gets_other_units,
      a_run_is_compared_with_a_saved_one, a_lost_broker_is_reported_and_the_run_goes_on, a_load_of_ones_own_runs_through_a_failover,
      a_principal_that_is_no_admin_measures_its_own_load, a_terminal_gets_progress_unasked, the_grace_does_not_hide_a_slow_broker,
      blobs_of_many_sizes_are_removed, progress_follows_the_log_format])
