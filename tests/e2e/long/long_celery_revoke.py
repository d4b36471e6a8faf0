"""Celery's revoke cancels the tasks that wait in the broker for their ETA.

Usage: run.py long_celery_revoke BUILD_DIR [TEST...]"""

import contextlib
import importlib
import logging
import time
import unittest
import uuid
from pathlib import Path
from typing import Any
from unittest import mock

from broker import Broker, Skip, contains, equal, main
from celery_site import WAIT_S, Reader, Site, celery, eventually, hillock, kombu, raises, tasks
from cluster import Cluster

DAY_S = 86400


def later(name: str, value: Any = 1, **options: Any) -> Any:
    return tasks.note.apply_async([value, name], countdown=DAY_S, **options)


def warnings() -> contextlib.AbstractContextManager[Any]:
    return unittest.TestCase().assertLogs("hillock", logging.WARNING)


def searches() -> contextlib.AbstractContextManager[Any]:
    """Records the requests of this process."""
    return mock.patch.object(hillock.Client, "request", autospec=True, side_effect=hillock.Client.request)


def revoked_tasks_do_not_run_on_a_worker_that_never_heard_of_it(scratch: Path) -> None:
    with Site(scratch, worker_send_task_events=True) as site, site.connection() as connection:
        events = Reader(connection, site.app.events.Receiver(connection, routing_key="task.#").queue)
        revoked = [later("revoked"), later("revoked", "x" * 100_000), later("revoked", "x" * 5_000_000),
                   later("revoked", task_id="an id/with ü", queue="logs"), later("revoked")]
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


def an_id_need_not_be_a_string(scratch: Path) -> None:
    """kombu 5.3 and later write a UUID as an object, and older versions as a string."""
    with Site(scratch, result_backend=None) as site:  # a backend takes only strings
        ids = [uuid.uuid4(), uuid.uuid4(), 17]
        for task_id in ids:
            later("revoked", task_id=task_id)

        site.app.control.revoke([ids[0], str(ids[1]), ids[2]])
        equal((site.queue()["scheduled"], site.queue()["cancelled_total"]), (0, 3), "scheduled and cancelled tasks")

        site.worker()
        eventually(lambda: all(site.runs(f"revoked:{task_id}") for task_id in ids), "the signals task_revoked")
        equal(site.runs("revoked"), 0, "runs of revoked tasks")


def a_large_group_is_revoked_among_other_tasks(scratch: Path) -> None:
    with Site(scratch) as site:
        site.broker.run("submit", "foreign", "--queue", "celery", "--payload", "not Celery's", "--delay", "1d")
        kept, gone = (celery.group(tasks.echo.s(n).set(countdown=DAY_S) for n in range(count))() for count in (260, 40))
        gone.revoke()
        equal((site.queue()["scheduled"], {one.state for one in gone}, kept[0].state), (261, {"REVOKED"}, "PENDING"), "after the revoke")

        site.app.conf.broker_transport_options["cancel_revoked"] = False
        kept.revoke()
        equal(site.queue()["scheduled"], 261, "the waiting tasks after a revoke that only tells the workers")


def repeated_revokes_do_not_search_the_same_tasks_again(scratch: Path) -> None:
    with Site(scratch, result_backend=None) as site:
        early = [later("revoked") for _ in range(40)]
        (scratch / "lines").write_text("not Celery's\n" * 3000)
        site.broker.run("submit", "foreign", "--file", scratch / "lines", "--lines", "--queue", "celery", "--delay", "1d")
        for result in early[:30]:
            site.app.control.revoke(result.id)

        # Some have arrived since the last revoke, and one of those has the id of an older task.
        ids = [result.id for result in (*early[30:], later("revoked"), later("revoked", task_id=early[-1].id))]
        with searches() as request:
            for task_id in ids:
                site.app.control.revoke(task_id)

        finds = [call for call in request.call_args_list if call.args[1:3] == ("task find", "celery")]
        equal([call.kwargs["cursor"] for call in finds if call.kwargs["cursor"] < 3000], [], "the searches that start among the old tasks")
        equal((site.queue()["scheduled"], site.queue()["cancelled_total"]), (3000, 42), "scheduled and cancelled tasks")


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


def a_revoke_searches_only_the_scheduled_tasks_of_celery(scratch: Path) -> None:
    with Site(scratch) as site:
        later("revoked", task_id="x", queue="made up/ü")
        tasks.echo.apply_async([1], task_id="x")
        site.broker.run("submit", "foreign", "--payload", "not Celery's", "--header", "celery-id=x", "--delay", "1d")

        stranger = celery.Celery(broker=site.url, backend=site.url, set_as_current=False)  # as in `celery -A hillock.celery.app`
        with searches() as request:
            stranger.control.revoke("x")
        finds = [call for call in request.call_args_list if call.args[1] == "task find"]
        equal({call.args[2] for call in finds} & {"", "foreign", "celery.results"}, set(), "searched queues that have no tasks of Celery")
        equal(len({call.kwargs["state"] for call in finds}), 1, "the number of searched states")
        equal((stranger.AsyncResult("x").state, site.queue()["cancelled_total"]), ("REVOKED", 0), "the state, and cancelled ready tasks")

        with searches() as request:
            stranger.control.broadcast("revoke_by_stamped_headers", arguments={"headers": {"order": 17}})
        equal([call for call in request.call_args_list if call.args[1].startswith("task")], [], "the requests of a revoke by stamp")


def a_worker_does_not_search_for_a_revoked_callback(scratch: Path) -> None:
    with Site(scratch) as site:
        site.worker()
        tasks.echo.delay(1).get(WAIT_S)
        site.app.control.revoke("callback", reply=True, limit=1, timeout=WAIT_S)

        later("bait", task_id="callback")  # a search would cancel it
        celery.chord([tasks.echo.s(n) for n in range(3)])(tasks.note.s("callback").set(task_id="callback"))
        eventually(lambda: site.runs("revoked:callback"), "the signal task_revoked")
        tasks.echo.delay(1).get(WAIT_S)
        equal((site.queue()["cancelled_total"], site.runs("callback")), (0, 0), "cancelled tasks, and runs of the callback")


def a_failed_chord_does_not_search_for_the_members_of_its_body(scratch: Path) -> None:
    """The search would delay their FAILURE, so the caller would get the REVOKED that a worker stores meanwhile."""
    if celery.version_info < (5, 6):
        raise Skip("this Celery does not revoke the body of a failed chord")

    with Site(scratch) as site:
        later("bait", task_id="member")  # a search would cancel it
        reminder = later("reminder")

        @site.app.task
        def revoke_reminder(request: Any, error: Any, traceback: Any) -> None:
            reminder.revoke()

        body = celery.group([tasks.echo.s().set(task_id="member"), tasks.echo.s()], link_error=[revoke_reminder.s()])
        try:
            raise LookupError("in the header")
        except LookupError as error:
            site.app.backend.chord_error_from_stack(body, error)
        equal((site.app.AsyncResult("member").state, reminder.state), ("FAILURE", "REVOKED"), "the member, and the task of its errback")
        equal(site.queue()["cancelled_total"], 1, "cancelled tasks")

        site.app.control.revoke("member")
        equal(site.queue()["cancelled_total"], 2, "cancelled tasks after an ordinary revoke")


def a_notice_does_not_revoke_a_later_task_with_its_id(scratch: Path) -> None:
    with Site(scratch) as site:
        later("revoked", task_id="same").revoke()
        again = tasks.note.apply_async([1, "again"], task_id="same")
        again.forget()

        site.worker()
        eventually(site.is_idle, "the end of the backlog")
        equal((site.runs("again"), again.state, site.runs("revoked:same")), (1, "SUCCESS", 1), "its runs, its state, and the signals")

        # A worker that has heard the revoke itself goes on remembering it, as on other brokers.
        site.app.control.revoke(later("revoked", task_id="heard").id, reply=True, limit=1, timeout=WAIT_S)
        tasks.note.apply_async([1, "revoked"], task_id="heard")
        eventually(lambda: site.runs("revoked:heard") == 2, "the signals for the notice and the second task")


def an_interrupted_revoke_can_be_repeated(scratch: Path) -> None:
    module = importlib.import_module("hillock.celery._revoke")

    def interrupt(step: str, has_effect: bool) -> Any:
        """The step fails for the part of the chord."""
        real = getattr(module, step)

        async def failing(store: Any, message: Any) -> Any:
            if not message.envelope["headers"]["group"]:
                return await real(store, message)
            if has_effect:
                await real(store, message)
            raise hillock.Timeout("the broker is away")
        return mock.patch.object(module, step, failing)

    with Site(scratch) as site:
        chords = []
        for step, has_effect in ("_send_notice", False), ("_send_notice", True), ("_cancel", False), ("_cancel", True):
            chords.append(celery.chord([tasks.echo.s(1), tasks.echo.s(2).set(countdown=DAY_S)])(tasks.note.s("callback")))
            part, other = chords[-1].parent[1], later("revoked")
            with interrupt(step, has_effect), raises(kombu.exceptions.OperationalError, "revoke them again"):
                site.app.control.revoke([part.id, other.id])
            equal(other.state, "REVOKED", f"the other task of a call that failed in {step}")
            part.revoke()

        site.worker()
        eventually(site.is_idle, "the end of the backlog")
        outcomes = [(one.state, one.parent[1].state, site.runs(f"revoked:{one.parent[1].id}")) for one in chords]
        equal(outcomes, [("FAILURE", "REVOKED", 1)] * 4, "each chord, its part, and the part's signals")


def a_task_that_escapes_its_cancellation_is_not_announced_as_revoked(scratch: Path) -> None:
    with Site(scratch) as site:
        result = tasks.fail.apply_async(countdown=3)
        with mock.patch("hillock.celery._revoke._cancel", return_value=False) as cancel:  # as without the permission
            result.revoke()
        site.worker()
        eventually(site.is_idle, "the end of the task and its notice")
        equal((cancel.call_count, result.state, site.runs(f"revoked:{result.id}")), (1, "FAILURE", 0), "cancellations, state and signals")


def a_notice_fits_into_a_full_queue(scratch: Path) -> None:
    with Site(scratch) as site:
        site.broker.run("queue", "create", "celery", "--length-max", "1")
        began = time.monotonic()
        later("revoked").revoke()
        equal(time.monotonic() - began < WAIT_S / 2, True, "a return well before the transport's timeout")
        equal((site.queue()["cancelled_total"], site.queue()["ready"]), (1, 1), "cancelled tasks and notices")


def a_revoke_stays_within_its_namespace_and_permissions(scratch: Path) -> None:
    broker, admin = Broker(scratch / "data"), scratch / "admin"
    admin.write_text(broker.ask("principal", "add", "ops", "--admin", "--namespaces", "default,a,b", "--with-token")["secret"])

    def site_of(principal: str, namespace: str, denied: str = "") -> Site:
        token = broker.ask("principal", "add", principal, "--namespaces", "a,b", "--with-token", "--token-file", admin)["secret"]
        if denied:
            broker.run("acl", "add", "deny", principal, denied, "celery", "--namespace", namespace, "--token-file", admin)
        return Site(scratch, broker, broker.url.replace("tcp://", f"hillock://:{token}@") + f"/{namespace}", result_backend=None)

    def scheduled() -> list[int]:
        """Without notices, which are blocked."""
        queues = [broker.ask("queue", "show", "celery", "--namespace", one, "--token-file", admin) for one in "ab"]
        return [queue["scheduled"] - queue["blocked"] for queue in queues]

    for namespace in "ab":
        with site_of(f"sender-{namespace}", namespace):
            later("note", task_id="same")
    for verb in ("control", "see"):
        with site_of(f"without-{verb}", "a", verb) as site, warnings() as log:
            site.app.control.revoke("same")
        contains(log.output[0], f'permission "{verb}"')
        equal("notice" in log.output[0], verb == "control", "a word of the notice that stays in the queue")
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


main([revoked_tasks_do_not_run_on_a_worker_that_never_heard_of_it, an_id_need_not_be_a_string, a_large_group_is_revoked_among_other_tasks,
      a_revoked_part_fails_its_chord, the_rpc_backend_gets_the_state_from_a_worker, a_notice_reaches_no_consumer_that_might_run_it,
      a_revoke_searches_only_the_scheduled_tasks_of_celery, a_worker_does_not_search_for_a_revoked_callback,
      a_notice_does_not_revoke_a_later_task_with_its_id, an_interrupted_revoke_can_be_repeated,
      a_task_that_escapes_its_cancellation_is_not_announced_as_revoked, a_notice_fits_into_a_full_queue,
      a_revoke_stays_within_its_namespace_and_permissions, a_revoke_outlasts_a_failover,
      repeated_revokes_do_not_search_the_same_tasks_again, a_failed_chord_does_not_search_for_the_members_of_its_body])
