"""A Celery worker keeps the leases of its running tasks while one keeps the GIL, and loses them when it dies, is paused or hangs.

Usage: run.py long_celery_standby BUILD_DIR [TEST...]"""

import importlib
import os
import signal
import subprocess
import time
from pathlib import Path
from typing import Any
from unittest import mock

from broker import Broker, Process, contains, equal, main
from celery_site import WAIT_S, Site, eventually, tasks
from cluster import Cluster

TIMES = {"heartbeat": "1s", "session_grace": "3s"}
LOST_AFTER_S = 7  # three heartbeats, the grace period, and a margin


def start_worker(site: Site, pool: str) -> Process:
    """It serves a queue named like its pool. A long call waits for the pipe of that name."""
    os.mkfifo(site.scratch / pool)
    worker = site.worker("--pool", pool, "--queues", pool, "--without-mingle", "--without-gossip", name=pool)
    eventually(lambda: standby_is_ready(worker), "the standby process", pause_s=0.1)
    return worker


def start_task(site: Site, task: Any, pool: str, *args: Any, **options: Any) -> tuple[Process, Any]:
    worker = start_worker(site, pool)
    result = task.apply_async([pool, *args], queue=pool, **options)
    eventually(lambda: site.runs(pool), "the start")
    return worker, result


def children(worker: Process) -> list[Path]:
    pid = worker.process.pid
    return [Path("/proc", child) for child in Path(f"/proc/{pid}/task/{pid}/children").read_text().split()]


def standby_is_ready(worker: Process) -> bool:
    """It makes its input non-blocking after its imports, which take long on a busy machine."""
    for child in children(worker):
        try:
            flags = int((child / "fdinfo/0").read_text().split()[3], 8)
            if b"hillock standby" in (child / "cmdline").read_bytes() and flags & os.O_NONBLOCK:
                return True
        except OSError:  # a short-lived child
            pass
    return False


def end_call(site: Site, pool: str) -> None:
    (site.scratch / pool).write_bytes(b"!")


def deliveries(site: Site, pool: str, *login: Any) -> tuple[int, int]:
    queue = site.broker.ask("queue", "show", pool, *login)
    return queue["leased"], queue["ready"] + queue["scheduled"]


def a_task_that_keeps_the_gil_keeps_its_lease(scratch: Path) -> None:
    pools = ("solo", "threads", "gevent")
    with Site(scratch, Broker(scratch / "data", **TIMES)) as site:
        started = {pool: start_task(site, tasks.keep_gil, pool, 2) for pool in pools}
        for call in (1, 2):
            time.sleep(LOST_AFTER_S)
            equal([deliveries(site, pool) for pool in pools], [(1, 0)] * 3, f"leased and waiting tasks during call {call}")
            for pool in pools:
                end_call(site, pool)

        for pool, (worker, result) in started.items():
            equal((result.get(WAIT_S), tasks.echo.apply_async([1], queue=pool).get(WAIT_S)), (pool, 1), "the result and the next one")
            eventually(lambda pool=pool: deliveries(site, pool) == (0, 0), "the acknowledgements")
            standby, = children(worker)
            equal((worker.end(signal.SIGTERM), site.runs(pool), standby.exists()), (0, 1, False), worker.text)
            equal("Traceback" in worker.text + (scratch / f"{pool}.log").read_text(), False, "a traceback")


def commands_for_a_stalled_worker_arrive_afterwards(scratch: Path) -> None:
    with Site(scratch, Broker(scratch / "data", **TIMES)) as site:
        worker, result = start_task(site, tasks.keep_gil, "solo")
        eventually(lambda: site.broker.ask("worker", "ls")[0]["pid"] != worker.process.pid, "the takeover", pause_s=0.1)
        site.broker.run("worker", "stop", "solo@test")
        end_call(site, "solo")
        equal((result.get(WAIT_S), worker.end()), ("solo", 0), worker.text)


def a_stalled_worker_that_dies_or_is_paused_loses_its_lease(scratch: Path) -> None:
    with Site(scratch, Broker(scratch / "data", **TIMES)) as site:
        ends = {"solo": signal.SIGKILL, "threads": signal.SIGSTOP}
        workers = {pool: start_task(site, tasks.fork_and_keep_gil, pool)[0] for pool in ends}
        time.sleep(LOST_AFTER_S)
        equal([deliveries(site, pool) for pool in ends], [(1, 0)] * 2, "leased and waiting tasks during the call")

        for pool, number in ends.items():
            workers[pool].process.send_signal(number)  # neither the standby nor the task's child gets it
        eventually(lambda: all(deliveries(site, pool) == (0, 1) for pool in ends), "the return of the tasks", pause_s=0.1)


def a_worker_that_hangs_loses_its_tasks_after_the_stall_timeout(scratch: Path) -> None:
    with Site(scratch, Broker(scratch / "data", **TIMES), broker_transport_options={"stall_timeout": 8}) as site:
        worker, _ = start_task(site, tasks.keep_gil, "threads", 1000)

        # The limit is for one call, however many follow each other.
        for _ in range(24):
            time.sleep(0.6)
            end_call(site, "threads")
        equal(deliveries(site, "threads"), (1, 0), "leased and waiting tasks after many calls")

        eventually(lambda: deliveries(site, "threads") == (0, 1), "the return of the task", wait_s=25, pause_s=0.5)
        worker.wait_for("stall_timeout")


def a_worker_that_hangs_between_tasks_is_lost(scratch: Path) -> None:
    with Site(scratch, Broker(scratch / "data", **TIMES)) as site:
        start_worker(site, "solo")
        tasks.echo.apply_async([1], queue="solo").get(WAIT_S)
        site.app.control.broadcast("hang", arguments={"name": "solo"})
        eventually(lambda: site.runs("solo"), "the call")
        eventually(lambda: not site.broker.ask("worker", "ls"), "the end of the session", wait_s=30, pause_s=0.5)


def a_paused_process_is_recognized_without_proc(_: Path) -> None:
    is_paused = importlib.import_module("hillock.celery._standby").is_paused
    with subprocess.Popen(["sleep", "60"]) as child, mock.patch.object(Path, "read_bytes", side_effect=FileNotFoundError):
        try:
            equal(is_paused(child.pid), False, "a sleeping process")
            child.send_signal(signal.SIGSTOP)
            eventually(lambda: is_paused(child.pid), "the pause", wait_s=10)
        finally:
            child.kill()


def stall_with_prefetch(site: Site, pool: str) -> tuple[Process, Any]:
    """The worker runs as many tasks as it can, and has prefetched four, which record the name `prefetched`."""
    worker = start_worker(site, pool)
    running = 1 if pool == "solo" else 2
    if running == 2:
        tasks.wait_late.apply_async([f"{pool}-neighbour"], queue=pool)
        eventually(lambda: site.runs(f"{pool}-neighbour"), "the start of the neighbour")
    result = tasks.wait_and_keep_gil.apply_async([pool], queue=pool)
    eventually(lambda: site.runs(f"{pool}-waits"), "the start")

    for _ in range(4):
        tasks.note.apply_async([1, "prefetched"], queue=pool)
    eventually(lambda: deliveries(site, pool) == (running + 4, 0), "the prefetch")
    (site.scratch / f"{pool}-go").touch()
    eventually(lambda: site.runs(pool), "the call")
    return worker, result


def a_stalled_worker_gives_back_what_it_has_prefetched(scratch: Path) -> None:
    with Site(scratch, Broker(scratch / "data", **TIMES)) as site:
        site.broker.run("queue", "create", "threads", "--redelivery", "never")
        started = {pool: stall_with_prefetch(site, pool) for pool in ("solo", "threads")}
        eventually(lambda: [deliveries(site, pool) for pool in started] == [(1, 4), (2, 4)], "the return", wait_s=30, pause_s=0.2)

        # Another worker runs those of the first. The second gets its own again.
        site.worker("--pool", "solo", "--queues", "solo", "--without-mingle", name="other")
        eventually(lambda: deliveries(site, "solo") == (1, 0), "the runs on another worker", pause_s=0.2)
        (scratch / "threads-neighbour").touch()

        for pool, (worker, result) in started.items():
            end_call(site, pool)
            equal(result.get(WAIT_S), pool, "the result")
            eventually(lambda pool=pool: deliveries(site, pool) == (0, 0), "the acknowledgements")
            equal(worker.end(signal.SIGTERM), 0, worker.text)
        equal([site.runs(name) for name in ("prefetched", "solo", "threads", "threads-neighbour")], [8, 1, 1, 1], "the runs")
        equal([site.queue(pool)["done_total"] for pool in started], [5, 6], "the tasks that are done")


def a_task_does_not_start_if_the_stall_began_after_its_last_check(scratch: Path) -> None:
    with Site(scratch, Broker(scratch / "data", **TIMES)) as site:
        (scratch / "stall-before-start").touch()
        worker = start_worker(site, "threads")
        tasks.wait_late.apply_async(["neighbour"], queue="threads")
        eventually(lambda: site.runs("neighbour"), "the start of the neighbour")
        tasks.note.apply_async([1, "prefetched"], queue="threads")
        eventually(lambda: site.runs("threads") and deliveries(site, "threads") == (1, 1), "the return", wait_s=30, pause_s=0.2)

        site.worker("--pool", "solo", "--queues", "threads", "--without-mingle", name="other")
        eventually(lambda: deliveries(site, "threads") == (1, 0), "the run on another worker", pause_s=0.2)
        end_call(site, "threads")
        (scratch / "neighbour").touch()
        equal((worker.end(signal.SIGTERM), site.runs("prefetched")), (0, 1), worker.text)


def a_time_limit_ends_the_cover_of_its_task(scratch: Path) -> None:
    with Site(scratch, Broker(scratch / "data", **TIMES)) as site:
        alone, _ = start_task(site, tasks.keep_gil, "solo", time_limit=5)

        start_worker(site, "threads")
        tasks.wait_late.apply_async(["neighbour"], queue="threads")
        eventually(lambda: site.runs("neighbour"), "the start of the neighbour")
        tasks.keep_gil.apply_async(["threads"], queue="threads", time_limit=5)

        eventually(lambda: [deliveries(site, pool) for pool in ("solo", "threads")] == [(0, 1), (1, 1)], "the return of the two tasks",
                   wait_s=30, pause_s=0.5)
        alone.wait_for("time limit")
        leased, = site.broker.ask("task", "ls", "--queue", "threads", "--state", "started")
        equal(leased["type"], "wait_late", "the task that keeps its lease")


def the_lease_outlasts_failovers(scratch: Path) -> None:
    cluster = Cluster(scratch, session_grace="8s", claim_wait="8s").start()
    cluster.whole()
    with Site(scratch, cluster, ";".join(cluster.url(name).replace("tcp", "hillock") + "/" for name in cluster.names)) as site:
        worker, result = stall_with_prefetch(site, "solo")

        # The first one comes before the standby has the session, and the second one after it.
        for which in ("first", "second"):
            leader = cluster.leader()
            cluster.end(leader)
            cluster.start(leader).whole()
            time.sleep(10)
            eventually(lambda: deliveries(site, "solo") == (1, 4), f"one lease after the {which} failover", wait_s=30, pause_s=0.5)

        end_call(site, "solo")
        eventually(lambda: deliveries(site, "solo") == (0, 0), "the acknowledgements", pause_s=0.2)
        equal((result.get(WAIT_S), worker.end(signal.SIGTERM)), ("solo", 0), worker.text)
        equal((site.runs("solo"), site.runs("prefetched")), (1, 4), "the runs")


def a_stall_timeout_of_0_starts_no_standby_and_a_bad_one_is_refused(scratch: Path) -> None:
    with Site(scratch) as site:
        site.settings["broker_transport_options"] = {"stall_timeout": 0}
        worker = site.worker("--pool", "solo", "--without-mingle")
        tasks.echo.delay(1).get(WAIT_S)
        equal(children(worker), [], "the worker's child processes")

        for value in ("1h", -1):
            site.settings["broker_transport_options"] = {"stall_timeout": value}
            worker = site.worker("--pool", "solo", name="bad")
            equal(worker.process.wait(WAIT_S), 1, "the exit status")
            worker.end()
            contains(worker.text + worker.output() + (scratch / "bad.log").read_text(), f"seconds, 0 or more, but is {value!r}")


def the_lease_outlasts_a_crash_of_the_broker_with_tls_and_a_token(scratch: Path) -> None:
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=test",
                    "-addext", "subjectAltName=IP:127.0.0.1", "-keyout", "key", "-out", "cert"],
                   cwd=scratch, check=True, capture_output=True)
    settings = {"tls_cert": f'"{scratch}/cert"', "tls_key": f'"{scratch}/key"', "session_grace": "8s", "claim_wait": "8s"}

    def start_broker(tls_port: int | str) -> Broker:
        broker = Broker(scratch / "data", flags=["--listen", f"unix://{scratch}/s", "--listen", f"tls://127.0.0.1:{tls_port}"], **settings)
        broker.url = f"unix://{scratch}/s"
        return broker

    broker = start_broker(0)
    port = broker.wait_for(r"tls://127\.0\.0\.1:(\d+)").group(1)
    token = broker.ask("principal", "add", "shop", "--namespaces", "lab", "--with-token")["secret"]
    with Site(scratch, broker, f"hillocks://:{token}@127.0.0.1:{port}/lab?ssl_ca_certs={scratch}/cert") as site:
        _, result = start_task(site, tasks.keep_gil, "solo")
        broker.kill_group()
        site.broker = start_broker(port)
        time.sleep(10)
        equal(deliveries(site, "solo", "--namespace", "lab"), (1, 0), "leased and waiting tasks after the grace period")

        end_call(site, "solo")
        eventually(lambda: deliveries(site, "solo", "--namespace", "lab") == (0, 0), "the acknowledgement")
        equal((result.get(WAIT_S), site.runs("solo")), ("solo", 1), "the result and the runs")


def pulse_for(standby: str) -> tuple[Any, Any]:
    """With this program as its standby. Also returns a lease."""
    pulses = importlib.import_module("hillock.celery._pulse")
    leases = mock.Mock(link=mock.Mock(hello={"client": "worker"}, given=[], session=b"", loop=mock.Mock(time=lambda: 0)))
    with mock.patch.object(pulses, "BOOTSTRAP", standby):
        pulse = pulses.Pulse(mock.Mock(options={"tls": None}), leases, 60)
    return pulse, mock.Mock(ref=(1, 1, 1), has_ended=False, time_limit_at=60)


def tasks_wait_for_a_standby_that_is_still_starting(_: Path) -> None:
    pulse, lease = pulse_for("import sys, time; time.sleep(2); sys.stdin.read()")
    try:
        assert all(pulse.protects(lease) for _ in range(4000)), "more starts than the pipe can hold"
    finally:
        pulse.stop()


@mock.patch("hillock.celery._pulse.FULL_PIPE_S", 0)
def a_task_does_not_start_if_the_standby_cannot_be_told(_: Path) -> None:
    pulse, lease = pulse_for("import signal; signal.pause()")  # it reads nothing
    try:
        assert pulse.protects(lease)
        while pulse.pipe.write(b"\n" * 16):
            pass
        assert not pulse.protects(lease)

        pulse.process.kill()
        pulse.process.wait()
        assert pulse.protects(lease), "without a standby, nothing gives the task back"
    finally:
        pulse.stop()


main([a_task_that_keeps_the_gil_keeps_its_lease, commands_for_a_stalled_worker_arrive_afterwards,
      a_stalled_worker_that_dies_or_is_paused_loses_its_lease, the_lease_outlasts_a_crash_of_the_broker_with_tls_and_a_token,
      a_worker_that_hangs_loses_its_tasks_after_the_stall_timeout, a_stall_timeout_of_0_starts_no_standby_and_a_bad_one_is_refused,
      a_worker_that_hangs_between_tasks_is_lost, a_paused_process_is_recognized_without_proc,
      a_stalled_worker_gives_back_what_it_has_prefetched, a_task_does_not_start_if_the_stall_began_after_its_last_check,
      a_time_limit_ends_the_cover_of_its_task, the_lease_outlasts_failovers, a_task_does_not_start_if_the_standby_cannot_be_told,
      tasks_wait_for_a_standby_that_is_still_starting])
