"""Celery's revoke cancels the tasks that wait in the broker.

Usage: run.py long_celery_revoke BUILD_DIR [TEST...]"""

import contextlib
import logging
import unittest
from pathlib import Path
from typing import Any
from unittest import mock

from broker import Broker, Skip, contains, equal, main
from celery_site import WAIT_S, Reader, Site, celery, eventually, kombu, raises, tasks
from cluster import Cluster

DAY_S = 86400


def later(name: str, value: Any = 1, **options: Any) -> Any:
    return tasks.note.apply_async([value, name], countdown=DAY_S, **options)


def warnings() -> contextlib.AbstractContextManager[Any]:
    return unittest.TestCase().assertLogs("hillock", logging.WARNING)


def revoked_tasks_do_not_run_on_a_worker_that_never_heard_of_it(scratch: Path) -> None:
    with Site(scratch, worker_send_task_events=True) as site, site.connection() as connection:
        events = Reader(connection, site.app.events.Receiver(connection, routing_key="task.#").queue)
        revoked = [later("revoked"), later("revoked", "x" * 100_000), later("revoked", "x" * 5_000_000),
                   later("revoked", task_id="an id/with ü", queue="logs"), tasks.note.delay(1, "revoked")]
        kept = [later("kept"), tasks.note.delay(1, "kept")]

        with mock.patch.object(logging.getLogger("hillock"), "warning") as warning:
            for result in revoked * 2:  # the second revoke finds only the notice
                result.revoke()
        equal(warning.call_args_list, [], "the warnings")
        equal([result.state for result in revoked + kept], ["REVOKED"] * 5 + ["PENDING"] * 2, "the states without a worker")
        equal((site.queue()["scheduled"], site.queue()["cancelled_total"]), (1, 4), "scheduled and cancelled tasks")

        site.crash_broker()
        site.worker()
        eventually(lambda: site.runs("kept") and not site.queue()["ready"] + site.queue()["leased"], "the end of the backlog")
        equal(site.runs("revoked"), 0, "runs of revoked tasks")
        equal([site.runs(f"revoked:{revoked[at].id}") for at in (0, 1, 2, 4)], [1] * 4, "the signals task_revoked")

        last = later("revoked")
        last.revoke()
        with raises(celery.exceptions.TaskRevokedError):
            last.get(WAIT_S)
        seen = []
        while ("task-revoked", last.id, False) not in seen:
            body, = events.bodies(1)
            seen += [(event["type"], event["uuid"], event.get("expired")) for event in (body if isinstance(body, list) else [body])]


def a_large_group_is_revoked_among_other_tasks(scratch: Path) -> None:
    with Site(scratch) as site:
        site.broker.run("submit", "foreign", "--queue", "celery", "--payload", "not Celery's", "--delay", "1d")
        kept, gone = (celery.group(tasks.echo.s(n).set(countdown=DAY_S) for n in range(count))() for count in (260, 40))
        gone.revoke()
        equal((site.queue()["scheduled"], {one.state for one in gone}, kept[0].state), (261, {"REVOKED"}, "PENDING"), "after the revoke")

        site.app.conf.broker_transport_options["cancel_revoked"] = False
        kept.revoke()
        equal(site.queue()["scheduled"], 261, "the waiting tasks after a revoke that only tells the workers")


def a_revoked_part_fails_its_chord(scratch: Path) -> None:
    with Site(scratch) as site:
        result = celery.chord([tasks.echo.s(1), tasks.echo.s(2).set(countdown=DAY_S)])(tasks.note.s("callback"))
        result.parent[1].revoke()
        site.worker()
        eventually(lambda: result.state == "FAILURE", "the failure of the chord")
        contains(str(result.result), "TaskRevokedError")


def the_rpc_backend_gets_the_state_from_a_worker(scratch: Path) -> None:
    with Site(scratch, result_backend="rpc://") as site:
        site.worker()
        done = tasks.echo.delay(1)
        eventually(lambda: site.queue()["done_total"], "the first task")
        result = later("revoked")
        site.app.control.revoke([result.id, done.id])
        with raises(celery.exceptions.TaskRevokedError):
            result.get(WAIT_S)
        equal(done.get(WAIT_S), 1, "a result that was unread at the revoke")


def a_notice_reaches_no_consumer_that_might_run_it(scratch: Path) -> None:
    """A worker of an older version has no special case for a notice, and relies on its expiry."""
    with Site(scratch) as site, site.connection() as connection:
        later("revoked").revoke()
        notice, = site.broker.ask("task", "ls", "--queue", "celery", "--state", "ready")
        contains(site.broker.ask("task", "show", notice["id"])["payload"], '"expires": "2000-')

        tasks.echo.delay("next")
        message, = Reader(connection, kombu.Queue("celery")).read(1)
        equal(message.headers["task"], "echo", "the first message of a plain consumer")


def stamped_tasks_are_revoked(scratch: Path) -> None:
    if not hasattr(celery.canvas.Signature, "stamp"):
        raise Skip("stamps need Celery 5.3")

    def stamped(**stamps: Any) -> Any:
        signature = tasks.echo.s(1)
        signature.stamp(**stamps)
        return signature.apply_async(countdown=DAY_S)

    with Site(scratch) as site:
        revoked = [stamped(order=17), stamped(order=[16, 17]), stamped(order=1, customer="acme")]
        kept = [stamped(order="17"), stamped(customer="ac"), stamped(other=17), later("kept")]
        site.app.control.revoke_by_stamped_headers({"order": 17}, destination=["w@test"])
        equal(site.queue()["cancelled_total"], 0, "tasks cancelled by a command for one worker")

        site.app.control.revoke_by_stamped_headers({"order": [17, 18], "customer": "acme"})
        equal([one.state for one in revoked + kept], ["REVOKED"] * 3 + ["PENDING"] * 4, "the states")
        site.app.control.broadcast("revoke_by_stamped_headers", arguments={"headers": ["order=17"]})  # as `celery control` does
        equal((kept[0].state, site.queue()["scheduled"]), ("REVOKED", 3), "after the command line's form")


def a_task_that_is_sent_after_its_revoke_is_cancelled(scratch: Path) -> None:
    with Site(scratch) as site:
        site.worker()
        retry = tasks.retried_later.delay("gate")
        step = (tasks.gated.s("gate") | tasks.echo.s().set(countdown=DAY_S)).delay()
        eventually(lambda: site.runs("gate") == 2, "the start")
        site.app.control.revoke([retry.id, step.id], reply=True, limit=1, timeout=WAIT_S)

        (scratch / "gate").touch()
        eventually(lambda: site.queue()["cancelled_total"] == 2 and site.is_idle(), "the cancellation of the retry and the step")
        equal((retry.state, step.state), ("REVOKED", "REVOKED"), "the states")


def a_revoke_stays_within_its_namespace_and_permissions(scratch: Path) -> None:
    broker, admin = Broker(scratch / "data"), scratch / "admin"
    admin.write_text(broker.ask("principal", "add", "ops", "--admin", "--namespaces", "default,a,b", "--with-token")["secret"])

    def site_of(principal: str, namespace: str, denied: str = "") -> Site:
        token = broker.ask("principal", "add", principal, "--namespaces", "a,b", "--with-token", "--token-file", admin)["secret"]
        if denied:
            broker.run("acl", "add", "deny", principal, denied, "celery", "--namespace", namespace, "--token-file", admin)
        return Site(scratch, broker, broker.url.replace("tcp://", f"hillock://:{token}@") + f"/{namespace}", result_backend=None)

    def scheduled() -> list[int]:
        return [broker.ask("queue", "show", "celery", "--namespace", one, "--token-file", admin)["scheduled"] for one in "ab"]

    for namespace in "ab":
        with site_of(f"sender-{namespace}", namespace):
            later("note", task_id="same")
    for verb in ("control", "see"):
        with site_of(f"without-{verb}", "a", verb) as site, warnings() as log:
            site.app.control.revoke("same")
        contains(log.output[0], f'permission "{verb}"')
        equal(scheduled(), [1, 1], f"the waiting tasks after a revoke without {verb}")

    with site_of("other", "a") as site:
        site.app.control.revoke("same")
    equal(scheduled(), [0, 1], "the waiting tasks after a revoke in one namespace")


def a_revoke_outlasts_a_failover(scratch: Path) -> None:
    cluster = Cluster(scratch).start()
    leader = cluster.whole()
    with Site(scratch, cluster, ";".join(cluster.url(name).replace("tcp", "hillock") + "/" for name in cluster.names)) as site:
        before, during = (tasks.note.apply_async([1, "revoked"], countdown=DAY_S) for _ in range(2))
        before.revoke()
        cluster.end(leader)
        during.revoke()

        site.worker()
        eventually(lambda: all(site.runs(f"revoked:{one.id}") for one in (before, during)), "the signals task_revoked")
        equal((before.state, during.state, site.runs("revoked")), ("REVOKED", "REVOKED", 0), "the states and the runs")


main([revoked_tasks_do_not_run_on_a_worker_that_never_heard_of_it, a_large_group_is_revoked_among_other_tasks,
      a_revoked_part_fails_its_chord, the_rpc_backend_gets_the_state_from_a_worker, a_notice_reaches_no_consumer_that_might_run_it,
      stamped_tasks_are_revoked, a_task_that_is_sent_after_its_revoke_is_cancelled, a_revoke_stays_within_its_namespace_and_permissions,
      a_revoke_outlasts_a_failover])
