"""A Celery worker keeps the promises of every other worker: crashes of the broker, drain, stop, shared slots and health probes.

Usage: run.py long_celery_worker BUILD_DIR [TEST...]"""

import contextlib
import fcntl
import functools
import http.client
import os
import signal
import socket
import stat
import termios
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest import mock

from broker import Broker, Process, contains, equal, main
from celery_site import WAIT_S, Site, celery, eventually, hillock, tasks
from proxy import Proxy

POOLS = ("prefork", "threads", "solo", "gevent")
GRACE = {"session_grace": "20s"}


def start(site: Site, name: str, *args: str, url: str = "") -> Process:
    """A worker with one slot."""
    with mock.patch.dict(site.settings, broker_url=url.replace("tcp", "hillock") or site.url):
        return site.worker("--concurrency", 1, "--without-mingle", "--without-gossip", *args, name=name)


def start_pools(site: Site) -> dict[str, Process]:
    """Each worker runs a task that waits for the file `gate`, and has prefetched the first three of four more."""
    workers = {pool: start(site, pool, "--pool", pool, "--queues", pool, "--prefetch-multiplier", "3") for pool in POOLS}
    for pool in POOLS:
        tasks.gated.apply_async(["gate"], queue=pool)
        for number in range(4):
            tasks.note.apply_async([number, f"{pool}-{number}"], queue=pool)
    eventually(lambda: site.runs("gate") == len(POOLS) and all(site.queue(pool)["leased"] == 4 for pool in POOLS), "the prefetch")
    return workers


def check_prefetch_returns(site: Site) -> None:
    eventually(lambda: all(site.queue(pool)["ready"] == 4 for pool in POOLS), "the return of the prefetched tasks")


def check_order(site: Site) -> None:
    """No task has run or failed, and another worker gets them in their order."""
    rows = site.broker.ask("task", "ls", "--type", "note", "--state", "ready")  # a killed task is ready too once its retry is due
    equal([show(site, row["id"])["failed"] for row in rows], [0] * 4 * len(POOLS), "failed attempts of the prefetched tasks")
    start(site, "next", "--pool", "solo", "--queues", ",".join(POOLS))
    eventually(lambda: all(site.runs(f"{pool}-{number}") for pool in POOLS for number in range(4)), "the returned tasks")
    runs = (site.scratch / "runs").read_text().split()
    for pool in POOLS:
        equal([name for name in runs if name.startswith(pool)], [f"{pool}-{number}" for number in range(4)], "the order")


def show(site: Site, task: int) -> dict[str, Any]:
    with hillock.blocking.Client(site.broker.url) as client:
        return dict(client.request("task show", tasks=[task])["tasks"][0])


def task_of(site: Site, result: Any, queue: str = "celery") -> int:
    return int(site.broker.ask("task", "ls", "--queue", queue, "--header", f"celery-id={result.id}")[0]["id"])


def workers_of(site: Site) -> list[dict[str, Any]]:
    return site.broker.ask("worker", "ls") or []


def restart(site: Site) -> None:
    site.broker.end(signal.SIGTERM)
    site.restart_broker(**GRACE)


@contextlib.contextmanager
def forgotten_lease(scratch: Path, name: str) -> Iterator[tuple[Site, Process, Proxy, int]]:
    """A task runs, its mark is stored, and its worker has missed claim_wait after a crash of the broker. It cannot reconnect yet."""
    with Site(scratch, Broker(scratch / "data", heartbeat="20s", **GRACE), task_ignore_result=True) as site, \
            contextlib.closing(Proxy(site.broker.port)) as proxy:
        first = start(site, "first", "--pool", "threads", url=proxy.url)
        eventually(lambda: workers_of(site), "the first worker")
        for number in range(10):  # on a busy machine, the crash can come after the lease is stored
            task = task_of(site, site.app.send_task(name, [f"gate{number}"]))
            eventually(lambda task=task: show(site, task)["yields"], "the mark")
            proxy.down = True
            site.crash_broker(**GRACE, claim_wait="1ms")
            if site.queue()["ready"]:
                (scratch / "gate").symlink_to(f"gate{number}")
                yield site, first, proxy, task
                equal(site.runs(f"gate{number}"), 1, "the runs")
                return
            proxy.down = False
            (scratch / f"gate{number}").touch()
            eventually(site.is_idle, "the end of the task")
        raise AssertionError("the broker has kept the lease in every crash")


def a_running_task_is_not_failed_when_a_crash_delivers_it_again(scratch: Path) -> None:
    with forgotten_lease(scratch, "gated") as (site, _, proxy, task):
        start(site, "second", "--pool", "solo", "--prefetch-multiplier", "1")
        tasks.note.delay(1, "other")
        eventually(lambda: site.runs("other"), "a task behind the redelivered one")
        equal(site.queue()["failed_total"], 0, "failures while the first worker is away")

        proxy.down = False
        (scratch / "gate").touch()
        eventually(site.is_idle, "the outcome")
        equal((site.broker.ask("task", "show", task)["state"], site.queue()["failed_total"]), ("done", 0), "the state, and failures")


def the_outcome_of_a_forgotten_lease_outlasts_its_worker(scratch: Path) -> None:
    with forgotten_lease(scratch, "gated_failure") as (site, first, proxy, task):
        site.broker.run("queue", "pause", "celery")
        proxy.down = False
        eventually(lambda: workers_of(site), "the reconnect")
        (scratch / "gate").touch()
        equal(first.end(signal.SIGTERM), 0, first.text)

        site.broker.run("queue", "resume", "celery")
        start(site, "second", "--pool", "solo")
        eventually(lambda: site.queue()["failed_total"], "the outcome")
        contains(site.broker.run("task", "show", task), "failed on a worker that had lost its lease")


def an_operator_can_retry_a_task_that_the_broker_has_ended(scratch: Path) -> None:
    with Site(scratch, task_ignore_result=True) as site:
        worker = start(site, "first", "--pool", "threads")
        task = task_of(site, tasks.gated.delay("cancelled"))
        eventually(lambda: site.runs("cancelled"), "the start")
        site.broker.run("task", "cancel", task)
        eventually(site.is_idle, "the cancellation")
        (scratch / "cancelled").touch()
        tasks.note.delay(1, "behind")
        eventually(lambda: site.runs("behind"), "the end of the first run")
        site.broker.run("task", "retry", task)
        eventually(lambda: site.runs("cancelled") == 2 and site.is_idle(), "the retry of the cancelled task")

        site.broker.run("queue", "set", "celery", "--redelivery", "never")
        task = task_of(site, tasks.gated.delay("lost"))
        eventually(lambda: show(site, task)["yields"], "the mark")
        worker.kill_group()
        eventually(site.is_idle, "the loss")
        (scratch / "lost").touch()
        start(site, "second", "--pool", "solo")
        site.broker.run("task", "retry", task)
        eventually(lambda: site.runs("lost") == 2 and site.is_idle(), "the retry of the lost task")
        equal(site.broker.ask("task", "show", task)["state"], "done", "its state")


def a_drained_worker_stays_drained(scratch: Path) -> None:
    def check_drained(what: str, old: frozenset[str] = frozenset()) -> None:
        def new_workers() -> list[dict[str, Any]]:
            return [row for row in workers_of(site) if row["session"] not in old]

        eventually(lambda: {queue for row in new_workers() for queue in row["entries"]} == set(POOLS), f"the workers after {what}")
        equal(sorted(row["entries"] for row in new_workers()), [[pool] for pool in sorted(POOLS)], f"one row for each after {what}")
        equal({row["state"] for row in new_workers()}, {"draining"}, f"their states after {what}")
        equal([site.queue(pool)["ready"] for pool in POOLS], [4] * len(POOLS), f"the waiting tasks after {what}")
    with Site(scratch, Broker(scratch / "data", heartbeat="20s", **GRACE)) as site:
        start_pools(site)
        for row in workers_of(site):
            site.broker.run("worker", "drain", row["session"])
        check_prefetch_returns(site)
        (scratch / "gate").touch()
        eventually(lambda: all(site.queue(pool)["done_total"] == 1 for pool in POOLS), "the end of the running tasks")

        restart(site)
        check_drained("a restart of the broker")

        old = frozenset(row["session"] for row in workers_of(site))
        for pool in POOLS:
            eventually(functools.partial(site.app.control.ping, [f"{pool}@test"]), "remote control")
        site.app.control.broadcast("restart_consumer")
        check_drained("a restart of the consumer", old)
        check_order(site)


def worker_stop_is_a_warm_shutdown(scratch: Path) -> None:
    with Site(scratch, Broker(scratch / "data", heartbeat="20s", **GRACE)) as site:
        workers = start_pools(site)
        for row in workers_of(site):
            site.broker.run("worker", "stop", row["session"])
        check_prefetch_returns(site)
        restart(site)
        (scratch / "gate").touch()
        equal([worker.end() for worker in workers.values()], [0] * len(POOLS), "the exit statuses")
        equal([site.queue(pool)["done_total"] for pool in POOLS], [1] * len(POOLS), "the finished tasks")
        check_order(site)


def sigterm_returns_prefetched_tasks_before_the_running_one_ends(scratch: Path) -> None:
    with Site(scratch) as site:
        workers = start_pools(site)
        for worker in workers.values():
            worker.process.terminate()
        check_prefetch_returns(site)
        for worker in workers.values():
            worker.kill_group()
        (scratch / "gate").touch()
        check_order(site)
        eventually(lambda: all(site.queue(pool)["failed_total"] == 1 for pool in POOLS), "the failures of the killed tasks")
        equal(site.runs("gate"), len(POOLS), "their runs")


def a_task_that_a_process_has_not_accepted_at_a_shutdown_runs_once(scratch: Path) -> None:
    with Site(scratch, task_ignore_result=True) as site:
        worker = start(site, "first", "--pool", "prefork", "--loglevel", "debug")
        tasks.note.delay(1, "ready")
        eventually(lambda: site.runs("ready") and site.is_idle(), "the first task")

        pid = worker.process.pid
        child = int(Path(f"/proc/{pid}/task/{pid}/children").read_text())
        os.kill(child, signal.SIGSTOP)
        (scratch / "gate").touch()
        task = task_of(site, tasks.gated.delay("gate"))
        eventually(lambda: site.broker.ask("task", "show", task)["state"] == "started" and has_input(child), "the task in the pipe")

        worker.process.terminate()
        eventually(lambda: "Stopping Pool" in (scratch / "first.log").read_text(), "the shutdown")
        os.kill(child, signal.SIGCONT)
        equal((worker.end(), site.runs("gate")), (0, 1), "the exit status, and the runs")
        equal(site.broker.ask("task", "show", task)["state"], "done", "the task's state")


def has_input(pid: int) -> bool:
    """True if one of the pipes that the process reads has data."""
    for link in Path(f"/proc/{pid}/fd").iterdir():
        is_read_end = os.readlink(link).startswith("pipe:") and link.lstat().st_mode & stat.S_IRUSR
        if is_read_end:
            with open(os.open(link, os.O_RDONLY | os.O_NONBLOCK), "rb") as pipe:
                if fcntl.ioctl(pipe, termios.FIONREAD, bytes(4)) != bytes(4):
                    return True
    return False


def prefetched_tasks_of_a_killed_worker_count_no_failure(scratch: Path) -> None:
    with Site(scratch) as site:
        for worker in start_pools(site).values():
            worker.kill_group()
        eventually(lambda: not any(site.queue(pool)["leased"] for pool in POOLS), "the end of the sessions")
        rows = site.broker.ask("task", "ls", "--type", "note", "--state", "ready")
        equal([show(site, row["id"])["failed"] for row in rows], [0] * 4 * len(POOLS), "failed attempts of the prefetched tasks")


def queues_share_the_slots_by_priority(scratch: Path) -> None:
    with Site(scratch, task_ignore_result=True) as site:
        site.broker.run("queue", "create", "b", "--concurrency", 1)
        for pool in ("prefork", "solo"):
            order = [(f"{pool}-{number}", queue, 9 - number) for number, queue in enumerate("aaccacb")]
            for name, queue, priority in reversed(order):
                tasks.note.apply_async([1, name], queue=queue, priority=priority)
            for _ in range(5):
                tasks.note.apply_async([1, f"last-{pool}"], queue="b")
            worker = start(site, pool, "--pool", pool, "--queues", "a,b,c")
            eventually(lambda pool=pool: site.runs(f"last-{pool}") == 5, "the queue with a limit of 1")
            runs = [name for name in (scratch / "runs").read_text().split() if name.startswith(pool)]
            equal(runs, [name for name, _, _ in order], f"the order in {pool}")
            equal(worker.end(signal.SIGTERM), 0, worker.text)


def a_task_knows_its_last_attempt(scratch: Path) -> None:
    with Site(scratch) as site:
        start(site, "w")
        equal([task.delay().get(WAIT_S) for task in (tasks.is_last, tasks.is_last_late)], [True, False], "without and with acks_late")
        site.broker.run("queue", "set", "celery", "--redelivery", "never")
        equal(tasks.is_last_late.delay().get(WAIT_S), True, "in a queue that delivers at most once")


def inspect_and_worker_ls_show_a_worker_as_celery_does(scratch: Path) -> None:
    with Site(scratch) as site:
        start(site, "w")
        tasks.gated.delay("gate")
        eventually(lambda: site.runs("gate"), "the start")
        equal([worker["name"] for worker in workers_of(site)], ["w@test"], "the names of the workers")

        active, = eventually(lambda: site.app.control.inspect(["w@test"], timeout=WAIT_S).active()["w@test"], "the active task")
        equal(sorted(active["delivery_info"]), ["exchange", "priority", "redelivered", "routing_key"], "the keys of delivery_info")


def a_worker_without_prefetch_holds_only_what_it_runs(scratch: Path) -> None:
    def counts(pool: str) -> tuple[int, int]:
        queue = site.queue(pool)
        return queue["leased"], queue["ready"]

    with Site(scratch, worker_disable_prefetch=True) as site:
        for pool, slots in ("prefork", 2), ("threads", 2), ("solo", 1), ("gevent", 2):
            results = [task.apply_async([pool], queue=pool) for task in (tasks.gated, tasks.hold) * 3]
            worker = start(site, pool, "--pool", pool, "--queues", pool, "--concurrency", "2")
            eventually(lambda pool=pool, slots=slots: site.runs(pool) == slots, "the start")
            first = task_of(site, results[0], pool)
            eventually(lambda first=first: show(site, first)["yields"], "the acknowledgement")
            equal(counts(pool), (slots, 6 - slots), f"leased and ready tasks of {pool}")

            if pool == "prefork":
                site.app.control.pool_grow(1, destination=["prefork@test"])
                eventually(lambda: counts("prefork") == (3, 3), "a task for the new process")

            (scratch / pool).touch()
            eventually(lambda pool=pool: counts(pool) == (0, 0) and site.runs(pool) == 6, "all tasks")
            equal(worker.end(signal.SIGTERM), 0, worker.text)
            has_warned = "disable_prefetch" in (scratch / f"{pool}.log").read_text()
            equal(has_warned, celery.VERSION >= (5, 6), "Celery's own warning, which the guide mentions")


def a_cold_shutdown_fails_a_running_at_most_once_task(scratch: Path) -> None:
    with Site(scratch) as site:
        site.broker.run("queue", "create", "celery", "--redelivery", "never")
        running, prefetched = (task_of(site, tasks.hold.delay(name)) for name in ("running", "prefetched"))
        worker = start(site, "w")
        eventually(lambda: site.runs("running") and show(site, prefetched)["acquired"], "the start")

        worker.end(signal.SIGQUIT)
        equal([site.broker.ask("task", "show", task)["state"] for task in (running, prefetched)], ["dead", "ready"], "their states")


def an_at_most_once_task_is_requeued_only_if_it_asks_for_that(scratch: Path) -> None:
    with Site(scratch) as site:
        site.broker.run("queue", "create", "celery", "--redelivery", "never")
        lost_result = tasks.exit_once.delay("lost")
        lost = task_of(site, lost_result)
        others = [tasks.requeued.delay("asks"), tasks.exit_once.apply_async(["plain"], queue="plain")]
        start(site, "w", "--queues", "celery,plain")

        for result in others:
            result.get(WAIT_S)
        eventually(lambda: site.broker.ask("task", "show", lost)["state"] == "dead" or site.runs("lost") > 1, "the dead letter")
        equal([site.runs(name) for name in ("lost", "asks", "plain")], [1, 2, 2], "their runs")
        equal(type(lost_result.get(WAIT_S, propagate=False)).__name__, "WorkerLostError", "the result of the lost one")
        contains(str(site.broker.ask("task", "show", lost)), "WorkerLostError")


def probe(port: int, path: str) -> tuple[int, str]:
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=WAIT_S)) as connection:
        try:
            connection.request("GET", path)
        except ConnectionRefusedError:
            return 0, ""
        response = connection.getresponse()
        return response.status, response.read().decode().strip()


def the_main_process_answers_health_probes(scratch: Path) -> None:
    def becomes(status: int, text: str) -> None:
        eventually(lambda: probe(port, "/readyz") == (status, text), f"the answer {text!r}")
        equal(probe(port, "/healthz"), (200, "ok"), f"liveness while it is {text}")
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
    with Site(scratch) as site, mock.patch.dict(os.environ, HILLOCK_HEALTH_LISTEN=f"127.0.0.1:{port}"):
        for pool in ("prefork", "gevent"):
            site.broker.end(signal.SIGTERM)
            worker = start(site, pool, "--pool", pool)
            becomes(503, "not connected to the broker")
            site.restart_broker()
            becomes(200, "ready")

            second = start(site, "second", "--pool", pool)
            equal(second.end() > 0, True, "the failure of a worker whose port is in use")
            contains(second.text, "HILLOCK_HEALTH_LISTEN")

            tasks.gated.delay(pool)
            eventually(functools.partial(site.runs, pool), "the start")
            site.broker.run("worker", "drain", workers_of(site)[0]["session"])
            becomes(503, "draining")
            site.broker.run("worker", "stop", workers_of(site)[0]["session"])
            becomes(503, "stopping")
            (scratch / pool).touch()
            equal((worker.end(), probe(port, "/healthz")), (0, (0, "")), "the exit status, and the port")


def a_signal_that_comes_in_a_finalizer_ends_the_worker(scratch: Path) -> None:
    with Site(scratch) as site:
        for number in signal.SIGTERM, signal.SIGINT, signal.SIGQUIT:
            worker = start(site, number.name, "--pool", "gevent")
            tasks.signal_in_finalizer.delay(int(number))
            worker.process.wait(WAIT_S)
            equal(site.runs(f"signal-{int(number)}"), 1, "runs of the task that sends the signal")


def the_permissions_that_the_guide_names_suffice(scratch: Path) -> None:
    broker, admin = Broker(scratch / "data"), scratch / "admin"
    admin.write_text(broker.ask("principal", "add", "ops", "--admin", "--with-token")["secret"])
    token = broker.ask("principal", "add", "shop", "--with-token", "--token-file", admin)["secret"]

    broker.run("acl", "add", "deny", "shop", "*", "*", "--token-file", admin)
    for name in "celery", "echo", "celery.*":
        broker.run("acl", "add", "allow", "shop", "*", name, "--token-file", admin)

    with Site(scratch, broker, broker.url.replace("tcp://", f"hillock://:{token}@")) as site:
        worker = site.worker("--queues", "celery", "--task-events")
        equal(tasks.echo.delay("a").get(WAIT_S), "a", "the result")
        equal(site.app.control.ping(timeout=WAIT_S, limit=1), [{"w@test": {"ok": "pong"}}], "the answer to a ping")
        equal(worker.end(signal.SIGTERM), 0, worker.text)


main([a_running_task_is_not_failed_when_a_crash_delivers_it_again, the_outcome_of_a_forgotten_lease_outlasts_its_worker,
      an_operator_can_retry_a_task_that_the_broker_has_ended, a_drained_worker_stays_drained, worker_stop_is_a_warm_shutdown,
      sigterm_returns_prefetched_tasks_before_the_running_one_ends, prefetched_tasks_of_a_killed_worker_count_no_failure,
      a_task_that_a_process_has_not_accepted_at_a_shutdown_runs_once, a_cold_shutdown_fails_a_running_at_most_once_task,
      an_at_most_once_task_is_requeued_only_if_it_asks_for_that,
      queues_share_the_slots_by_priority, a_task_knows_its_last_attempt, the_main_process_answers_health_probes,
      inspect_and_worker_ls_show_a_worker_as_celery_does, a_worker_without_prefetch_holds_only_what_it_runs,
      a_signal_that_comes_in_a_finalizer_ends_the_worker, the_permissions_that_the_guide_names_suffice])
