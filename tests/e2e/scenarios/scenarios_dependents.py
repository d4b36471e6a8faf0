"""`hillock task retry --dependents` resumes the tasks that a failure has cancelled, and no others.

Usage: run.py scenarios_dependents BUILD_DIR [TEST...]"""

import pathlib
import signal

from broker import WAIT_S, Broker, contains, equal, keep_store_format, main, wait_until
from cluster import Cluster
from package import hillock
from rules import Client


def submit(broker: Broker, kind: str, *options: object) -> int:
    return int(broker.ask("submit", kind, "--retention", "1h", *options)["id"])


def states(broker: Broker | Cluster, *tasks: int) -> list[str]:
    return [broker.ask("task", "show", task)["state"] for task in tasks]


def reaches(broker: Broker | Cluster, task: int, state: str) -> None:
    wait_until(lambda: states(broker, task) == [state], f"task {task} is {state}")


def finish(broker: Broker, kind: str, task: int, state: str) -> None:
    """Runs a worker until the task is done or dead."""
    worker = broker.worker(kind, "true" if state == "done" else "exit 69")
    reaches(broker, task, state)
    worker.end(signal.SIGTERM)


def resume(broker: Broker | Cluster, *args: object) -> tuple[int, list[int]]:
    answer = broker.ask("task", "retry", *args, "--dependents")
    return answer["retried"], answer["left"]


def a_chain_runs_in_order_after_one_repair(scratch: pathlib.Path) -> None:
    broker, count = Broker(scratch / "data"), 20
    (scratch / "lines").write_text(lines := "".join(f"{number}\n" for number in range(1, count + 1)))
    broker.run("submit", "link", "--file", scratch / "lines", "--lines", "--chain")
    for _ in range(2):
        finish(broker, "link", 1, "dead")
        reaches(broker, count, "cancelled")
        equal(resume(broker, 1), (count, []), "the repair")

    broker.kill_group()
    broker = Broker(scratch / "data")
    equal(broker.ask("queue", "show", "link")["blocked"], count - 1, "waiting tasks after a restart")
    broker.worker("link", f'echo "$(cat)" >> {scratch}/ran', "--concurrency", 4)
    wait_until(lambda: broker.ask("queue", "show", "link")["done_total"] == count, "the end of the chain")
    equal((scratch / "ran").read_text(), lines, "the order")


def a_join_by_sequence_is_named_with_the_way_to_resume_it(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    producer = Client(broker.port)
    first, second = (producer.put(kind, retention_ms=3_600_000) for kind in "ab")
    join = producer.put("join", after_back=[1, 2])
    last = submit(broker, "last", "--after", join)
    finish(broker, "a", first, "dead")
    reaches(broker, last, "cancelled")

    done = broker.run("task", "retry", first, "--dependents", status=None)
    contains(done.stderr, f"warning: task {join} stays cancelled: not all of its after_back tasks could be identified; retry it by its")
    contains(done.stderr, f"warning: task {last} stays cancelled")
    equal(resume(broker, first), (0, [join, last]), "the tasks that are left")

    finish(broker, "a", first, "done")
    finish(broker, "b", second, "done")
    equal(resume(broker, join), (2, []), "the retry of the join")
    finish(broker, "join", join, "done")
    finish(broker, "last", last, "done")


def a_repair_during_the_cancellations_misses_none(scratch: pathlib.Path) -> None:
    broker, count = Broker(scratch / "data"), 400
    (scratch / "lines").write_text("x\n" * count)
    broker.run("submit", "link", "--file", scratch / "lines", "--lines", "--chain")
    broker.run("task", "cancel", 1)
    wait_until(lambda: broker.run("task", "retry", 1, "--dependents", status=None).returncode == 0, "the repair")

    shown = broker.ask("queue", "show", "link")
    equal((shown["cancelled_total"], shown["ready"], shown["blocked"]), (count, 1, count - 1), "the queue")


def what_someone_has_cancelled_stays_cancelled(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    first = submit(broker, "first")
    unwanted, delayed = submit(broker, "next", "--after", first), submit(broker, "next", "--after", first, "--delay", "1h")
    behind = submit(broker, "next", "--after", unwanted)
    join = submit(broker, "next", "--after", f"{unwanted},{delayed}")
    member = submit(broker, "next", "--after", first, "--group", "given-up")
    broker.run("task", "cancel", unwanted, "--reason", f"it comes after task {first}, which is dead")
    finish(broker, "first", first, "dead")
    wait_until(lambda: broker.ask("queue", "show", "next")["blocked"] == 0, "all cancellations")
    broker.run("group", "cancel", "given-up")

    equal(resume(broker, first), (2, [join]), "the repair")
    contains(broker.run("task", "retry", first, "--dependents"), f"still cancelled  {join}")
    finish(broker, "first", first, "done")
    equal(states(broker, unwanted, behind, join, member, delayed), ["cancelled"] * 4 + ["scheduled"], "the states")


def a_plain_retry_leaves_the_dependents_and_the_format(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    first, alone = submit(broker, "first"), submit(broker, "alone")
    second = submit(broker, "next", "--after", first)
    broker.run("task", "cancel", first, alone)
    reaches(broker, second, "cancelled")
    equal(broker.ask("task", "retry", first), {"retried": 1, "refused": 0}, "a plain retry")
    equal(resume(broker, alone), (1, []), "a task without dependents")
    assert "format 7" not in (broker.data / "identity").read_text()
    contains(broker.run("task", "retry", alone, "--dependents", status=None).stderr, "already ready")
    contains(broker.run("task", "retry", first, "--dependents", "--from", "a", status=1).stderr, "cannot be combined")

    equal(resume(broker, first), (1, []), "the repair after the plain retry")
    equal(states(broker, first, second), ["ready", "scheduled"], "the states")
    contains((broker.data / "identity").read_text(), "format 7")


def a_forgotten_first_task_points_to_the_next_one(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", queue_retention="0")
    first, second, third = 1, 2, 3
    (scratch / "lines").write_text("x\n" * 3)
    broker.run("submit", "link", "--file", scratch / "lines", "--lines", "--chain")
    finish(broker, "link", first, "dead")
    reaches(broker, third, "cancelled")
    broker.run("dlq", "redrive", "link")
    worker = broker.worker("link", "true")
    wait_until(lambda: broker.ask("queue", "show", "link")["done_total"] == 1, "the redriven task")
    worker.end(signal.SIGTERM)

    contains(broker.run("task", "retry", first, "--dependents", status=5).stderr, "retry the first of them with --dependents")
    equal(resume(broker, second), (2, []), "the retry that the error suggests")
    equal(states(broker, second, third), ["ready", "scheduled"], "the states")
    assert "first of them" not in broker.run("task", "retry", second, "--dependents", status=5).stderr, "an open task gets no such advice"


def only_a_retry_that_resumes_nothing_warns(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    member, alone = submit(broker, "part", "--group", "parts"), submit(broker, "alone")
    callback = submit(broker, "sum", "--after-group", "parts", "--group-size", 1)
    finish(broker, "part", member, "dead")
    reaches(broker, callback, "cancelled")
    broker.run("dlq", "redrive", "part")
    finish(broker, "part", member, "done")
    equal(broker.run("task", "retry", member, "--dependents", status=None).stderr, "", "the warnings")
    reaches(broker, callback, "ready")

    broker.run("task", "cancel", alone)
    contains(broker.run("task", "retry", alone, "--dependents", status=None).stderr, "only one task was retried")


def a_callback_waits_for_every_failed_member(scratch: pathlib.Path) -> None:
    """The second member is submitted behind the callback."""
    broker = Broker(scratch / "data")
    early = submit(broker, "early", "--group", "parts")
    callback = submit(broker, "sum", "--after-group", "parts", "--group-size", 3)
    late, slow = submit(broker, "late", "--group", "parts"), submit(broker, "slow", "--group", "parts")
    finish(broker, "early", early, "dead")
    finish(broker, "late", late, "dead")
    reaches(broker, callback, "cancelled")

    equal(resume(broker, early), (1, [callback]), "the first repair")
    equal(resume(broker, late), (2, []), "the second repair")
    for kind, member in ("slow", slow), ("early", early), ("late", late):
        equal(states(broker, callback), ["scheduled"], f"the callback before {kind}")
        finish(broker, kind, member, "done")
    reaches(broker, callback, "ready")
    equal(broker.ask("group", "show", "parts")["done"], 3, "the members that are done")


def a_python_workflow_gets_its_results(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    app = hillock.App("report", broker.url)

    @app.register
    def load() -> int:
        if not (scratch / "fixed").exists():
            raise hillock.Permanent("no data")
        return 10

    @app.register
    def add(x: int, y: int) -> int:
        return x + y

    @app.register
    def total(numbers: list[int]) -> int:
        return sum(numbers)

    with app:
        last = (load.s() | hillock.group(add.s(1), add.s(2)) | total.s()).submit()
        reaches(broker, last.id, "cancelled")
        (scratch / "fixed").touch()
        equal(resume(broker, broker.ask("dlq", "ls")[0]["id"]), (4, []), "the repair")
        equal(total.task(last.id).result(WAIT_S), 23, "the result")


def it_resumes_only_what_the_caller_may_control(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    (scratch / "ops").write_text(broker.ask("principal", "add", "ops", "--admin", "--namespaces", "*", "--with-token")["secret"])
    ops, web = ["--token-file", scratch / "ops"], ["--token-file", scratch / "web", "--namespace", "lab"]
    (scratch / "web").write_text(broker.ask("principal", "add", "web", "--namespaces", "lab", "--with-token", *ops)["secret"])
    first = submit(broker, "first", *web)
    _, guarded, hidden = (submit(broker, kind, "--after", first, *web) for kind in ("next", "guarded", "hidden"))
    broker.run("task", "cancel", first, *web)
    wait_until(lambda: broker.ask("task", "show", hidden, *web)["state"] == "cancelled", "the cancellations")
    broker.run("acl", "add", "deny", "web", "control", "guarded", "--namespace", "lab", *ops)
    broker.run("acl", "add", "deny", "web", "*", "hidden", "--namespace", "lab", *ops)

    equal(resume(broker, first, *web), (2, [guarded]), "the repair by web")
    equal(broker.ask("task", "show", hidden, "--namespace", "lab", *ops)["state"], "cancelled", "the hidden task")
    equal(resume(broker, first, "--namespace", "lab", *ops), (2, []), "the repair by ops")


def a_new_leader_finds_the_dependents_and_keeps_their_order(scratch: pathlib.Path) -> None:
    cluster = Cluster(scratch).start()
    first = cluster.ask("submit", "first")["id"]
    second = cluster.ask("submit", "next", "--after", first)["id"]
    cluster.run("task", "cancel", first)
    reaches(cluster, second, "cancelled")
    cluster.lead(cluster.followers()[0])
    leader = cluster.whole()
    equal(resume(cluster, first), (2, []), "the repair")

    cluster.end(leader)
    wait_until(lambda: cluster.call(["task", "show", first]).returncode == 0, "a new leader")
    equal(states(cluster, first, second), ["ready", "scheduled"], "the states")
    cluster.beside("work", "first", "--exec", "true")
    reaches(cluster, second, "ready")


keep_store_format()
main([a_chain_runs_in_order_after_one_repair, a_repair_during_the_cancellations_misses_none, what_someone_has_cancelled_stays_cancelled,
      a_plain_retry_leaves_the_dependents_and_the_format, a_callback_waits_for_every_failed_member, a_python_workflow_gets_its_results,
      it_resumes_only_what_the_caller_may_control, a_new_leader_finds_the_dependents_and_keeps_their_order,
      a_join_by_sequence_is_named_with_the_way_to_resume_it, a_forgotten_first_task_points_to_the_next_one,
      only_a_retry_that_resumes_nothing_warns])
