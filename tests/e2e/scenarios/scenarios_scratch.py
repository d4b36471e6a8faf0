"""The queue setting `scratch`: only that setting, and no name, keeps finished tasks out of a plain list.

Usage: run.py scenarios_scratch BUILD_DIR [TEST...]"""

import itertools
import pathlib
import signal

from broker import Broker, contains, equal, keep_store_format, main, wait_until
from package import hillock


def finish(broker: Broker, kind: str, queue: str, *options: object) -> int:
    """Submits a task, lets it succeed, and returns its id."""
    task = broker.ask("submit", kind, "--queue", queue, *options)["id"]
    worker = broker.worker(kind, "cat", "--queue", queue)
    wait_until(lambda: broker.ask("task", "show", task)["state"] == "done", "its end")
    worker.end(signal.SIGTERM)
    return task


def listed(broker: Broker, *filters: object) -> list[int]:
    return sorted(row["id"] for row in broker.ask("task", "ls", *filters))


def store_format(scratch: pathlib.Path) -> str:
    return next(line for line in (scratch / "data/identity").read_text().splitlines() if line.startswith("format"))


def a_name_like_that_of_a_benchmark_means_nothing(scratch: pathlib.Path) -> None:
    for history in "1d", "0":
        broker = Broker(scratch / f"data{history}", history=history)
        broker.run("queue", "create", "bench", "--history", "1ms", "--failure-history", "1ms")
        tasks = [finish(broker, "mail.v1.Send", "bench-run-20270101120000"), finish(broker, "mail.v1.Send", "bench"),
                 finish(broker, "bench.v1.Task", "mail", "--retention", "1h")]
        equal(listed(broker, "--state", "done"), tasks, f"the finished tasks with a history of {history}")


def any_filter_finds_the_tasks_of_a_scratch_queue(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", history="1d")
    ordinary = finish(broker, "mail.v1.Send", "mail")
    assert store_format(scratch) != "format 6"

    broker.run("queue", "create", "trial", "--scratch", "on")
    equal(store_format(scratch), "format 6", "the store")
    trials = [finish(broker, "try.v1.It", "trial", "--header", "user=7", *options) for options in ([], ["--retention", "1h"])]
    waiting = broker.ask("submit", "try.v1.Later", "--queue", "trial")["id"]

    equal(listed(broker), [ordinary, waiting], "a plain list")
    equal(listed(broker, "--state", "done"), [ordinary], "a list of one state")
    for search in ["--queue", "trial"], ["--type", "try.*"], ["--header", "user=7"]:
        equal(listed(broker, "--state", "done", *search), trials, f"a search with {search}")
    equal(listed(broker, "--state", "done", "--from", "1h"), [ordinary], "a list of one period")

    equal(broker.ask("task", "erase", "--header", "user=7", "--yes")["erased"], 2, "erased tasks")
    equal(listed(broker, "--header", "user=7"), [], "what the erasure has left")


def an_erasure_misses_no_task_of_a_scratch_queue(scratch: pathlib.Path) -> None:
    """Without a history or a retention, the broker has only the outcome and the submission."""
    selections = ["--state", "done"], ["--from", "1h"], ["--header", "user=7"]
    for number, (history, selection) in enumerate(itertools.product(["1d", "0"], selections)):
        broker = Broker(scratch / f"data{number}", history=history)
        broker.run("queue", "create", "trial", "--scratch", "on")
        trials = [finish(broker, "try.v1.It", "trial", "--header", "user=7", *options) for options in ([], ["--retention", "1h"])]
        equal(listed(broker, "--state", "done"), [], "a plain list")

        equal(broker.ask("task", "erase", *selection, "--yes")["erased"], len(trials), f"erased by {selection}, history {history}")
        equal(listed(broker, "--queue", "trial", "--state", "done", "--header", "user=7"), [], "what the erasure has left")


def an_erasure_by_type_finds_a_task_of_which_only_the_outcome_is_remembered(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", history="0", queue_retention="0")
    broker.run("queue", "create", "trial", "--scratch", "on")
    task = finish(broker, "try.v1.It", "trial", "-p", "private")
    contains(broker.run("task", "show", task), "private")

    equal(broker.ask("task", "erase", "--type", "try.*", "--yes")["erased"], 1, "erased tasks")
    assert "private" not in broker.run("task", "show", task)


def an_erasure_finds_the_tasks_of_a_removed_queue(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", history="1d")
    queue = broker.ask("bench", "task", "-n", 2, "--history", "1h")["queue"]
    equal(broker.ask("task", "erase", "--queue", queue, "--from", "1h", "--yes")["erased"], 2, "erased tasks")
    broker.run("task", "erase", "--queue", "never", "--yes", status=2)


def export_apply_and_python_set_it(scratch: pathlib.Path) -> None:
    source, target = Broker(scratch / "source"), Broker(scratch / "target")
    source.run("queue", "create", "trial", "--scratch", "on")
    (scratch / "queues").write_text(source.run("export"))
    target.run("apply", "-f", scratch / "queues")
    equal(target.ask("queue", "show", "trial")["settings"]["scratch"], "on", "the setting")

    with hillock.blocking.Client(target.url) as client:
        client.set_queue("trial", scratch=False)
    equal(target.ask("queue", "show", "trial")["settings"]["scratch"], "off", "the setting from Python")
    contains(target.run("queue", "set", "trial", "--scratch", "yes", status=1).stderr, "expected off or on")


def a_benchmark_uses_a_scratch_queue_unless_it_is_told_not_to(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", history="1d")
    kept = ["--history", "1h", "--retention", "1h", "--yes"]
    broker.run("bench", "task", "-n", 3, "--no-scratch", *kept)
    ordinary = listed(broker, "--state", "done")
    equal(len(ordinary), 3, "the tasks of an ordinary queue")
    assert store_format(scratch) != "format 6"

    for words in ["task"], ["task", *kept], ["fleet", "-P", 1, "-W", 2], ["submit"], ["drain"]:
        broker.run("bench", *words, "-n", 5)
        equal(listed(broker, "--state", "done"), ordinary, f"the list after {words}")
    equal(len(listed(broker, "--type", "bench.*")), 3 + 5, "the tasks with a history")
    equal([row["name"] for row in broker.ask("queue", "ls")], ["bench"], "the queues")


keep_store_format()
main([a_name_like_that_of_a_benchmark_means_nothing, any_filter_finds_the_tasks_of_a_scratch_queue,
      an_erasure_misses_no_task_of_a_scratch_queue, export_apply_and_python_set_it,
      an_erasure_by_type_finds_a_task_of_which_only_the_outcome_is_remembered,
      an_erasure_finds_the_tasks_of_a_removed_queue, a_benchmark_uses_a_scratch_queue_unless_it_is_told_not_to])
