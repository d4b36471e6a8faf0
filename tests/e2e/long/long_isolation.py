"""Which tasks start alone, and what an automatic prefetch holds: on a slow line, over a failover, and beside version 0.5.0.

Usage: run.py long_isolation BUILD_DIR [TEST...]. The first run builds that release."""

import asyncio
import contextlib
import importlib
import os
import pathlib
import sys
import textwrap
from unittest import mock

from broker import FAST, WAIT_S, Broker, Process, equal, main, wait_until
from cluster import Cluster
from long_upgrade import release
from package import ROOT, hillock

sys.path.append(str(ROOT / "tests/workers"))
Proxy, entries = importlib.import_module("proxy").Proxy, importlib.import_module("hillock._worker._entry")
PREVIOUS = "0.5.0"


def previous_broker(data, **settings):
    with mock.patch("broker.HILLOCKD", release(PREVIOUS) / "sbin/hillockd"):
        return Broker(data, **settings)


def make_retries(site, *login):
    """Two tasks with one failure each. The first has lost its worker, and the second has a handler's error of the same class."""
    lost, failed = (site.ask("submit", "job", "-p", "x", *login)["id"] for _ in range(2))
    script = f'[ $HILLOCK_TASK_ID = {failed} ] && kill -9 $$; exec sleep 600'
    arguments = ["work", "job", "--exec", script, "--concurrency", 2, "--count", 2, *login]
    worker = site.beside(*arguments) if isinstance(site, Cluster) else site.worker("job", *arguments[3:])

    def show(task):
        return site.ask("task", "show", task, *login)
    wait_until(lambda: show(lost)["state"] == "started" and show(failed)["failed"], "one runs, and one has failed")
    worker.kill_group()
    wait_until(lambda: [show(task)["state"] for task in (lost, failed)] == ["ready"] * 2, "both are due again")
    equal([show(task)["failed"] for task in (lost, failed)], [1, 1], "their failures")
    return int(lost), int(failed)


def alone_by_task(url, count, **login):
    async def serve():
        seen = {}

        async def note(job):
            seen[job.task] = job._job.starts_alone
        async with hillock.Client(url, **login) as client:
            await client.serve("job", note, concurrency=count)
            while len(seen) < count:
                await asyncio.sleep(0.01)
        return seen
    return asyncio.run(asyncio.wait_for(serve(), WAIT_S))


def the_next_leader_knows_which_task_has_lost_a_worker(scratch: pathlib.Path) -> None:
    cluster = Cluster(scratch, **FAST).start()
    cluster.whole()
    lost, failed = make_retries(cluster)
    cluster.end(cluster.whole())
    equal(alone_by_task(cluster.urls(), 2), {lost: True, failed: False}, "which task starts alone")


def a_worker_in_a_namespace_need_not_see_the_task(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    (scratch / "token").write_text(broker.ask("principal", "add", "ops", "--admin", "--with-token", "--namespaces", "*")["secret"])
    admin = ["--token-file", scratch / "token", "--namespace", "shop"]
    lost, failed = make_retries(broker, *admin)

    token = broker.ask("principal", "add", "worker", "--with-token", "--namespaces", "shop", *admin)["secret"]
    broker.run("acl", "add", "deny", "worker", "see", "*", *admin)
    equal(alone_by_task(broker.url, 2, token=token, vnet="shop"), {lost: True, failed: False}, "which task starts alone")


def on_the_previous_broker_every_retry_starts_alone(scratch: pathlib.Path) -> None:
    broker = previous_broker(scratch / "data")
    lost, failed = make_retries(broker)
    equal(alone_by_task(broker.url, 2), {lost: True, failed: True}, "which task starts alone")


def a_stored_step_ends_the_suspicion(scratch: pathlib.Path) -> None:
    broker, seen = Broker(scratch / "data"), []
    lost, _ = make_retries(broker)

    def handle(job):
        if job.task == lost:
            seen.append(job._job.starts_alone)
            job.step.sleep("nap", 1.5)
    with hillock.blocking.Client(broker.url) as client:
        client.serve("job", handle)
        client.result(lost, WAIT_S)
    equal(seen, [True, False], "whether the retry and the wake-up start alone")


def retries_with_few_attempts_share_their_round_trips(scratch: pathlib.Path) -> None:
    """Each Start is awaited. A handler that has waited for another one's answer is called a round trip later, in another turn."""
    broker, count = Broker(scratch / "data"), 16
    proxy, asked_together = Proxy(broker.port, delay=0.05), []

    async def run():
        async def handle(job):
            if job.attempt == 1:
                raise hillock.Transient("an outage")
            asked_together.append(len(job._job.entry.turn.starting))

        async with hillock.Client(proxy.url) as client:
            tasks = await asyncio.gather(*(client.submit("job", max_attempts=3) for _ in range(count)))
            await client.serve("job", handle, concurrency=count)
            await asyncio.gather(*(client.result(task, WAIT_S) for task in tasks))
    with contextlib.closing(proxy):
        asyncio.run(run())
    assert max(asked_together) > 0, "no retry had its Start reported while another one's handler was not called yet"


def check_poison_among_retries(scratch: pathlib.Path, broker: Broker, library: object) -> None:
    """All tasks fail once. One of them then kills each worker, on a line that is slow enough for Starts to go together."""
    proxy = Proxy(broker.port, delay=0.01)
    source = textwrap.dedent("""
        import logging, os, hillock
        logging.getLogger("hillock").setLevel(logging.CRITICAL)
        app = hillock.App("app")
        @app.register
        async def job(poison: bool, ctx: hillock.Context) -> None:
            if ctx.attempt == 1:
                raise hillock.Transient("an outage", retry_after=1)
            if poison:
                os._exit(1)
        while os.fork():
            os.wait()
        app.run()""")
    worker = Process([sys.executable, "-c", source], env=os.environ | {"HILLOCK_URL": proxy.url, "PYTHONPATH": str(library)}, cwd=scratch)

    with contextlib.closing(proxy), hillock.blocking.Client(broker.url) as client:
        for attempts in 5, 4:  # with Starts that come late, and with awaited ones
            tasks = [client.submit("app.job", '{"poison": %s}' % str(n == 12).lower(), max_attempts=attempts) for n in range(24)]
            wait_until(lambda: all(client.state(task) in ("done", "dead") for task in tasks), "all have ended", 3 * WAIT_S, 0.2)
            equal([n for n, task in enumerate(tasks) if client.state(task) == "dead"], [12], f"the dead letters with {attempts} attempts")

            failures = [broker.ask("task", "show", task)["failed"] for task in tasks if task != tasks[12]]
            assert max(failures) <= 2, f"a neighbour has lost more than one attempt to the crashes: {failures}"
    worker.kill_group()


def a_retry_that_kills_its_worker_is_the_only_dead_letter(scratch: pathlib.Path) -> None:
    check_poison_among_retries(scratch, Broker(scratch / "data"), ROOT / "clientlib/python")


def so_it_is_with_the_previous_library(scratch: pathlib.Path) -> None:
    check_poison_among_retries(scratch, Broker(scratch / "data"), release(PREVIOUS) / "python")


def so_it_is_with_the_previous_broker(scratch: pathlib.Path) -> None:
    check_poison_among_retries(scratch, previous_broker(scratch / "data"), ROOT / "clientlib/python")


@mock.patch.multiple(entries, QUICK=0.5, EXTRA_CHECK=WAIT_S)
def an_automatic_prefetch_ends_when_the_broker_goes_back_a_version(scratch: pathlib.Path) -> None:
    current, previous, sizes = Broker(scratch / "current"), previous_broker(scratch / "previous"), []
    proxy = Proxy(current.port)
    app = hillock.App("app", proxy.url, grace=0.2)

    @app.register
    def job(ctx: hillock.Context) -> None:
        sizes.append(ctx._job.entry.extra)

    def largest_prefetch(broker):
        sizes.clear()
        with hillock.blocking.Client(broker.url) as client:
            client.request("queue create", "app.job")
            client.request("queue pause", "app.job")
            tasks = [client.submit("app.job", "{}") for _ in range(200)]
            client.request("queue resume", "app.job")
            client.result(tasks[-1], WAIT_S)
        return max(sizes)

    with contextlib.closing(proxy), app:
        assert largest_prefetch(current) > 0
        proxy.to = "127.0.0.1", previous.port
        proxy.cut()
        equal(largest_prefetch(previous), 0, "the prefetch on the previous broker")
    hillock.close()


main([the_next_leader_knows_which_task_has_lost_a_worker, a_worker_in_a_namespace_need_not_see_the_task,
      on_the_previous_broker_every_retry_starts_alone, a_stored_step_ends_the_suspicion, retries_with_few_attempts_share_their_round_trips,
      a_retry_that_kills_its_worker_is_the_only_dead_letter, so_it_is_with_the_previous_library, so_it_is_with_the_previous_broker,
      an_automatic_prefetch_ends_when_the_broker_goes_back_a_version])
