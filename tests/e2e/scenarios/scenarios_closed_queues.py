"""A closed queue refuses new tasks while it drains, and nothing that feeds it loses a task.

Usage: run.py scenarios_closed_queues BUILD_DIR [TEST...]"""

import pathlib
import signal

from broker import WAIT_S, Broker, contains, equal, keep_store_format, main, wait_until
from cluster import Cluster
from outbox import Outbox
from package import hillock

FULL = 5  # the command's exit code


def store_format(broker: Broker) -> int:
    return next(int(line.split()[1]) for line in (broker.data / "identity").read_text().splitlines() if line.startswith("format"))


def submitted(broker: Broker, queue: str) -> int:
    return int(broker.ask("queue", "show", queue)["submitted_total"])


def it_refuses_only_new_tasks_and_outlasts_a_restart(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    keyed, unique = (broker.ask("submit", "mail", *options)["id"] for options in (["--key", "k"], ["--unique", "u"]))
    elsewhere = broker.ask("submit", "sms")["id"]
    broker.run("queue", "open", "mail")
    contains(broker.run("queue", "close", "nope", status=None).stderr, "not found")
    assert store_format(broker) < 7

    broker.run("queue", "close", "mail")
    equal(store_format(broker), 7, "the store's format")
    broker.kill_group()
    broker = Broker(scratch / "data")
    equal({row["name"]: row["closed"] for row in broker.ask("queue", "ls")}, {"mail": True, "sms": False}, "the queues")
    contains(broker.run("submit", "mail", status=FULL).stderr, 'queue "mail" is closed')
    equal(broker.ask("submit", "mail", "--key", "k")["id"], keyed, "a repeated key")
    equal(broker.ask("submit", "mail", "--unique", "u", "--retention", "1h")["id"], unique, "a repeated unique key")

    contains(broker.run("task", "move", elsewhere, "--target", "mail", status=None).stderr, "is closed")
    equal(broker.ask("task", "show", elsewhere)["state"], "ready", "the task that was not moved")
    broker.run("queue", "open", "mail")
    broker.run("submit", "mail")
    equal(submitted(broker, "mail"), 3, "accepted tasks")


def the_list_and_doctor_name_a_closed_queue(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    for queue in "mail", "sms":
        broker.run("queue", "create", queue)
    broker.run("queue", "create", "far", "--namespace", "lab")

    def listed(*options: object) -> tuple[str, str]:
        done = broker.run("queue", "ls", *options, status=None)
        equal(done.returncode, 0, "the exit code")
        return done.stdout, done.stderr

    def findings() -> list[list[tuple[str, str, str]]]:
        rows = [row for row in broker.ask("doctor") if row["check"] == "closed queues"]
        return [[(row["state"], one["vnet"], one["queue"]) for one in row["findings"]] for row in rows]

    table, warnings = listed()
    equal((warnings, findings()), ("", []), "what is said of open queues")

    broker.run("queue", "close", "mail")
    broker.run("queue", "close", "far", "--namespace", "lab")
    equal(listed()[0], table, "the table")
    contains(listed()[1], 'queue "mail" is closed to new tasks; open it with hillock queue open')
    equal([listed("--name", "sms")[1], listed("-o", "json")[1]], ["", ""], "warnings for other queues, and beside JSON")
    equal(findings(), [[("warn", "default", "mail"), ("warn", "lab", "far")]], "what doctor finds in empty queues")

    for number in range(11):
        broker.run("queue", "create", f"q{number}")
        broker.run("queue", "close", f"q{number}")
    warnings = listed("--sort", "name")[1].splitlines()
    equal(len(warnings), 11, "the lines for 12 closed queues")
    contains(warnings[-1], "12 of these queues are closed")


def retries_redrives_and_chains_drain(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    broker.run("queue", "create", "mail", "--max-attempts", 2, "--backoff-min", "1ms", "--retention", "1h")
    first = broker.ask("submit", "mail")["id"]
    last = broker.ask("submit", "mail", "--after", first, "--on-failure", "run")["id"]
    broker.run("queue", "close", "mail")

    broker.worker("mail", f"test -e {scratch}/fixed")
    wait_until(lambda: broker.ask("queue", "show", "mail")["dead"] == 2, "both have used their attempts")
    equal(broker.ask("task", "show", last)["failed"], 2, "its failed attempts")
    (scratch / "fixed").touch()
    broker.run("dlq", "redrive", "mail")
    wait_until(lambda: broker.ask("queue", "show", "mail")["done_total"] == 2, "both are done")

    broker.run("queue", "rm", "mail", "--yes")
    broker.run("submit", "mail")


def schedules_and_subscriptions_go_on(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    broker.run("queue", "create", "tick")
    broker.run("subscription", "add", "feed", "order.*")
    for queue in "tick", "feed":
        broker.run("queue", "close", queue)

    broker.run("schedule", "add", "s", "--every", "1s", "--type", "tick")
    broker.run("publish", "order.Paid", "--payload", "x")
    wait_until(lambda: submitted(broker, "tick") > 0 and submitted(broker, "feed") == 1, "their tasks")


def a_child_passes_only_if_its_parent_is_draining(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    app = hillock.App("shop", broker.url)

    @app.register
    def ship() -> int:
        return 7

    @app.register
    def fulfil(ctx: hillock.Context) -> int:
        ctx.step.receive("go")
        return int(ctx.step.wait("shipped", [ctx.step.submit("ship", ship)])[0])

    def refusals() -> int:
        return int(broker.ask("stats")["submits_refused_total"])

    with app:
        broker.run("queue", "create", "shop.ship")
        for closes_parent in True, False:
            order, before = fulfil.submit(), refusals()
            broker.run("queue", "close", "shop.ship")
            if closes_parent:
                broker.run("queue", "close", "shop.fulfil")
            order.send("go", True)

            if not closes_parent:
                wait_until(lambda before=before: refusals() > before, "the child is refused")
                equal(submitted(broker, "shop.ship"), 1, "children so far")
                broker.run("queue", "open", "shop.ship")
            equal(order.result(WAIT_S), 7, "the parent's result")
            broker.run("queue", "open", "shop.fulfil")


def the_outbox_keeps_its_rows(scratch: pathlib.Path) -> None:
    box = Outbox(scratch)
    box.broker.run("queue", "create", "t.Work")
    box.broker.run("queue", "close", "t.Work")
    box.fill("t.Work", 3)
    box.relay().wait_for("QUEUE_FULL")
    box.task_of(box.submit("t.Other"))
    equal(submitted(box.broker, "t.Work"), 0, "tasks in the closed queue")

    box.broker.run("queue", "open", "t.Work")
    box.has_exactly("t.Work", 3)


def it_needs_control_and_stays_in_its_namespace(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    (scratch / "ops").write_text(broker.ask("principal", "add", "ops", "--admin", "--namespaces", "*", "--with-token")["secret"])
    ops, web = ["--token-file", scratch / "ops"], ["--token-file", scratch / "web", "--namespace", "lab"]
    (scratch / "web").write_text(broker.ask("principal", "add", "web", "--namespaces", "lab", "--with-token", *ops)["secret"])
    for who in ops, web:
        broker.run("submit", "mail", *who)

    broker.run("queue", "close", "mail", *web)
    broker.run("submit", "mail", *web, status=FULL)
    broker.run("submit", "mail", *ops)
    broker.run("acl", "add", "deny", "web", "control", "mail", "--namespace", "lab", *ops)
    contains(broker.run("queue", "open", "mail", *web, status=None).stderr, "PERMISSION")


def a_new_leader_keeps_it_closed(scratch: pathlib.Path) -> None:
    cluster = Cluster(scratch).start()
    cluster.fill("mail", 2)
    leader = cluster.whole()
    cluster.run("queue", "close", "mail")
    cluster.end(leader, signal.SIGKILL)

    wait_until(lambda: "is closed" in cluster.call(["submit", "mail"]).stderr, "a refusal by the new leader")
    cluster.run("queue", "open", "mail")
    cluster.run("submit", "mail")
    equal(cluster.ready("mail"), 3, "ready tasks")


keep_store_format()
main([it_refuses_only_new_tasks_and_outlasts_a_restart, retries_redrives_and_chains_drain, schedules_and_subscriptions_go_on,
      a_child_passes_only_if_its_parent_is_draining, the_outbox_keeps_its_rows, it_needs_control_and_stays_in_its_namespace,
      a_new_leader_keeps_it_closed, the_list_and_doctor_name_a_closed_queue])
