"""After hillock bench, the lists of finished tasks show the operator's tasks and not the benchmark's.

Usage: run.py scenarios_bench_lists BUILD_DIR [TEST...]"""

import pathlib
import signal

from broker import HILLOCK, Broker, Process, contains, equal, main, wait_until

DEFAULTS = {"history": "0", "queue_retention": "0"}  # of hillockd, instead of those of the tests
WARNING = "can push failed tasks out"
LISTS = [["--state", "done"], ["--state", "done", "--newest"], ["--state", "done", "--from", "1h"], ["--state", "cancelled"],
         ["--state", "cancelled", "--newest"], ["--newest"], [], ["--queue", "mail", "--state", "done"]]


def finish_a_task(broker: Broker) -> int:
    task = int(broker.ask("submit", "mail.Send", "--queue", "mail", "-p", "x")["id"])
    worker = Process([HILLOCK, "--server", broker.url, "work", "mail.Send", "--queue", "mail", "--exec", "cat"])
    wait_until(lambda: broker.ask("task", "show", task)["state"] == "done", "the task is done")
    worker.end(signal.SIGTERM)
    return task


def lists(broker: Broker) -> list[list[int]]:
    return [[row["id"] for row in broker.ask("task", "ls", *options)] for options in LISTS]


def bench(broker: Broker, *words: object) -> str:
    run = Process([HILLOCK, "--server", broker.url, "bench", *words])
    equal(run.end(), 0, run.text)
    return str(run.text)


def no_form_changes_the_lists(scratch: pathlib.Path) -> None:
    for history in "0", "1d":
        broker = Broker(scratch / history, history=history, queue_retention="0")
        task = finish_a_task(broker)
        before = lists(broker)
        equal(before[0], [task], "the done tasks")

        for words in (["task"], ["task", "--history", "1h"], ["task", "--queues", 2, "--entries", 2], ["fleet", "-P", 2, "-W", 2],
                      ["submit"], ["drain"]):
            bench(broker, *words, "-n", 1500)
            if words != ["submit"]:  # its tasks are open until the drain
                equal(lists(broker), before, f"the lists after {words} with history = {history}")


def a_filter_finds_its_tasks_and_a_named_queue_stays_ordinary(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", history="1d")
    finish_a_task(broker)

    def done(*options: str) -> int:
        return len(broker.ask("task", "ls", "--state", "done", *options))

    bench(broker, "task", "--history", "1h", "-n", 5)
    equal((done(), done("--type", "bench.*")), (1, 5), "the tasks without and with a filter")

    bench(broker, "task", "-q", "mail", "--yes", "-n", 5)
    equal(done(), 6, "the tasks after a run in a user's queue")


def a_run_that_is_cut_short_leaves_nothing_in_the_lists(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", history="1d")
    finish_a_task(broker)
    before = lists(broker)

    def open_tasks() -> int:
        return sum(row["ready"] + row["leased"] for row in broker.ask("queue", "ls"))

    for words, number in (["task"], signal.SIGKILL), (["submit"], signal.SIGINT), (["submit"], signal.SIGTERM):
        run = Process([HILLOCK, "--server", broker.url, "bench", *words, "-n", "100M", "--rate", 500])
        wait_until(open_tasks, "the run")
        run.end(number)
        wait_until(lambda: not open_tasks() and len(broker.ask("queue", "ls")) == 1, "the cleanup")
        equal(lists(broker), before, f"the lists after {words}")

    # A user's queue is no scratch queue, so the tasks that the cleanup cancels there are listed.
    run = Process([HILLOCK, "--server", broker.url, "bench", "submit", "-q", "mail", "--yes", "-n", "100M", "--rate", 500])
    wait_until(open_tasks, "the run")
    run.end(signal.SIGTERM)
    equal((open_tasks(), lists(broker)[0]), (0, before[0]), "what a run in a user's queue leaves open, and the done tasks")


def the_history_keeps_an_outcome_over_a_large_benchmark(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", history="1d", history_max="1MiB", queue_retention="0", recent_max="64")
    task = finish_a_task(broker)

    equal(bench(broker, "task", "-n", "30k", "--history", "1d"), "", "warnings")
    equal((broker.ask("task", "show", task)["state"], lists(broker)[0]), ("done", [task]), "the outcome")


def a_stored_result_outlasts_a_large_benchmark(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", history="0", queue_retention="1h", retained_max="100", recent_max="64")
    task = finish_a_task(broker)

    equal(bench(broker, "task", "-n", 2000), "", "warnings")
    equal([row["id"] for row in broker.ask("task", "ls")], [task], "the tasks with a result")


def a_run_with_a_retention_leaves_only_its_results(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", **DEFAULTS)
    contains(bench(broker, "task", "-n", 30, "--retention", "10m"), "count toward retained_max")
    bench(broker, "fleet", "-P", 2, "-W", 2, "-n", 20, "--retention", "10m", "--yes")
    bench(broker, "task", "-n", 7)
    equal((broker.ask("stats")["tasks_retained"], broker.ask("queue", "ls"), broker.ask("task", "ls")), (50, [], []), "what is left")

    bench(broker, "task", "-n", 10, "--retention", "50ms", "--yes")
    wait_until(lambda: broker.ask("stats")["tasks_retained"] == 50, "the results of a removed queue expire")


def a_run_can_have_keys_results_and_a_histogram(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", **DEFAULTS)
    for runs in 1, 2:
        done = broker.ask("bench", "task", "-P", 2, "-n", 30, "--keys", "--histogram")
        equal((done["tasks"], broker.ask("stats")["tasks_keys"]), (30, 30 * runs), "each task has a new key")

    times, counts = zip(*done["deliver_us"]["histogram"])
    equal((sum(counts), list(times)), (30, sorted(times)), "the histogram")
    equal(done["deliver_us"]["p90"] in times, True, "a quantile is a time of the histogram")

    for form in "task", "fleet":
        bench(broker, form, "-P", 1, "-W", 1, "-n", 1, "--result-size", 16, "--retention", "10m", "--no-scratch", "--yes")
    equal([broker.ask("task", "wait", row["id"])["result"] for row in broker.ask("task", "ls")], ["r" * 16] * 2, "the results")


def a_retention_is_refused_where_it_could_push_out_a_result(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", history="0", queue_retention="10m", retained_max="100")
    task = finish_a_task(broker)

    for words, cause in ((["1h"], "stores other results"), (["1h", "--vnet", "other"], "stores other results"),
                         (["1h", "-q", "mail", "--yes"], "leave out --queue"), (["2h", "--yes"], "--retention")):
        run = Process([HILLOCK, "--server", broker.url, "bench", "task", "-n", 200, "--retention", *words])
        equal(run.end(), 1, run.text)
        contains(run.text, cause)
    equal([row["id"] for row in broker.ask("task", "ls")], [task], "the tasks with a result")


def let_a_task_expire(broker: Broker) -> None:
    task = broker.ask("submit", "mail.Late", "-p", "x", "--expires", "1ms")["id"]
    wait_until(lambda: broker.ask("task", "show", task)["state"] == "expired", "the task expires")


def it_warns_if_a_failure_is_only_in_memory(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", **DEFAULTS, failure_history="0")
    for _ in range(2):
        equal(bench(broker, "task", "-n", 10), "", "warnings without real tasks")

    let_a_task_expire(broker)
    for words in ["task"], ["fleet", "-P", 1, "-W", 1], ["submit"], ["drain"]:
        contains(bench(broker, *words, "-n", 10), WARNING)
    contains(bench(broker, "task", "-n", 10, "-q", "new"), "count toward history_max and retained_max")


def default_settings_give_no_warning(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", **DEFAULTS)
    finish_a_task(broker)
    let_a_task_expire(broker)
    broker.run("task", "cancel", broker.ask("submit", "mail.Off", "-p", "x")["id"])
    broker.run("submit", "mail.Off", "-p", "x")
    broker.run("queue", "purge", "mail.Off", "--yes")
    broker.worker("mail.Bad", "exit 65")
    broker.run("submit", "mail.Bad", "-p", "x", "--wait", status=3)
    Process([HILLOCK, "--server", broker.url, "work", "mail.Send", "--exec", "cat"])
    broker.run("submit", "mail.Send", "-p", "x", "--wait")

    for words in ["task"], ["fleet", "-P", 1, "-W", 1], ["submit"], ["drain"]:
        equal(bench(broker, *words, "-n", 10), "", f"warnings of {words}")


def it_warns_if_the_run_would_push_out_a_success(scratch: pathlib.Path) -> None:
    def warns(broker: Broker, count: int) -> bool:
        return "can push successful tasks out" in bench(broker, "task", "-n", count, "--size", 0)

    plain, kept = Broker(scratch / "plain", **DEFAULTS), Broker(scratch / "kept", history="1d", queue_retention="0")
    equal(warns(plain, 140_000), False, "a warning without other tasks")
    finish_a_task(kept)
    equal(warns(kept, 140_000), False, "a warning although the history has the task")

    task = finish_a_task(plain)
    equal((warns(plain, 100_000), plain.ask("task", "show", task)["state"]), (False, "done"), "a run that leaves the task")
    finish_a_task(plain)
    equal(warns(plain, 40_000), True, "a run that reaches the older task")
    plain.run("task", "show", task, status=2)


def a_search_for_their_type_finds_the_tasks_of_a_benchmark(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", **DEFAULTS)
    bench(broker, "task", "-n", 10, "--history", "1h")
    equal(len(broker.ask("task", "ls", "--state", "done", "--type", "bench.*")), 10, "the tasks")


def a_users_queue_named_bench_is_listed(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", **DEFAULTS)
    task = broker.ask("submit", "gym.Press", "--queue", "bench", "-p", "x")["id"]
    Process([HILLOCK, "--server", broker.url, "work", "gym.Press", "--queue", "bench", "--exec", "cat"])
    wait_until(lambda: [row["id"] for row in broker.ask("task", "ls", "--state", "done")] == [task], "the task is listed")


main([a_filter_finds_its_tasks_and_a_named_queue_stays_ordinary,
      no_form_changes_the_lists, a_run_that_is_cut_short_leaves_nothing_in_the_lists, the_history_keeps_an_outcome_over_a_large_benchmark,
      a_stored_result_outlasts_a_large_benchmark, it_warns_if_a_failure_is_only_in_memory,
      a_run_with_a_retention_leaves_only_its_results, a_retention_is_refused_where_it_could_push_out_a_result,
      a_run_can_have_keys_results_and_a_histogram,
      default_settings_give_no_warning, it_warns_if_the_run_would_push_out_a_success,
      a_search_for_their_type_finds_the_tasks_of_a_benchmark, a_users_queue_named_bench_is_listed])
