"""Celery on Hillock: routing, pools, remote control, addresses, the result store, and chords under crashes.

Usage: run.py long_celery BUILD_DIR [TEST...]"""

import asyncio
import contextlib
import importlib
import importlib.util
import json
import os
import shutil
import signal
import subprocess
import sys
import time
import types
import urllib.error
import urllib.request
import uuid
from unittest import mock

from broker import Broker, Process, at_the_same_time, contains, equal, main, skip_part
from celery_site import WAIT_S, Reader, Site, celery, eventually, hillock, kombu, raises, tasks
from cluster import Cluster
from disks import small_disk
from package import ROOT
from ports import free_port

Exchange, Queue = kombu.Exchange, kombu.Queue
Misconfigured = celery.exceptions.ImproperlyConfigured
LONG_TIMEOUTS = {f"{part}_transport_options": {"timeout": 3600} for part in ("broker", "result_backend")}


def exchanges_route_to_the_queues_of_other_connections(scratch):
    topic, direct, fanout = Exchange("t", "topic"), Exchange("d", "direct"), Exchange("f/é", "fanout")
    with Site(scratch) as site, site.connection() as sender, site.connection() as receiver:
        publish = sender.Producer().publish
        publish("unbound", exchange=topic, routing_key="a.b")
        for auto_delete in (False, True):
            def reader(name, *bindings):
                queue = Queue(f"{name} {auto_delete}", bindings=[kombu.binding(*one) for one in bindings], auto_delete=auto_delete)
                return Reader(receiver, queue)
            one_word, overlapping = reader("star", (topic, "*.b")), reader("hash", (topic, "a.#"), (topic, "#.b"))
            exact, everything = reader("exact", (direct, "k")), reader("all", (fanout, "ignored"))
            with site.connection() as fresh:
                for key in ("a", "x.y.b", "x.c", "a.b"):
                    fresh.Producer().publish(key, exchange=topic, routing_key=key)
                for key in ("other", "k"):
                    fresh.Producer().publish(key, exchange=direct, routing_key=key)
                fresh.Producer().publish("any", exchange=fanout, routing_key="any")
            equal([one_word.bodies(1), sorted(overlapping.bodies(3)), exact.bodies(1), everything.bodies(1)],
                  [["a.b"], ["a", "a.b", "x.y.b"], ["k"], ["any"]], f"messages with auto_delete={auto_delete}")
            equal([one.has_more() for one in (one_word, overlapping, exact, everything)], [False] * 4, "extra messages")

        def reaches_queue():
            before = late.queue_declare(passive=True).message_count
            publish("x", exchange=topic, routing_key="late")
            return late.queue_declare(passive=True).message_count > before
        late = Queue("late", topic, "late")(receiver)
        late.declare()
        eventually(reaches_queue, "a publisher that learns of a new binding")
        equal(late.get(no_ack=True).payload, "x", "basic_get")
        site.crash_broker()
        eventually(lambda: all(one.transport.session.client._link.welcome["epoch"] > 1 for one in (sender, receiver)), "both reconnects")
        equal(reaches_queue(), True, "the binding after a crash")
        late.unbind_from(topic, "late")
        eventually(lambda: not reaches_queue(), "a publisher that learns of a removed binding")
        late.bind_to(topic, "late")
        eventually(reaches_queue, "the renewed binding")
        topic(sender).delete()
        equal(reaches_queue(), False, "a binding of a deleted exchange")
        late.delete()
        with raises(kombu.exceptions.ChannelError, "no queue"):
            late.queue_declare(passive=True)


def queues_share_the_prefetch_limit_and_it_can_change(scratch):
    with Site(scratch) as site, site.connection() as connection:
        site.broker.run("submit", "a", "--payload", "not JSON")
        for name in "ab" * 5:
            connection.Producer().publish(name, routing_key=name)
        reader = Reader(connection, Queue("a"), Queue("b"), prefetch=3)

        def leased():
            return site.queue("a")["leased"] + site.queue("b")["leased"]
        held = reader.read(3)
        eventually(lambda: site.queue("a")["dead"] == 1, "the dead letter of the foreign payload")
        equal((reader.has_more(), leased()), (False, 3), "at the limit")
        reader.consumer.qos(prefetch_count=5)
        held += reader.read(2)
        reader.consumer.qos(prefetch_count=1)
        held[3].ack(multiple=True)
        eventually(lambda: leased() == 1, "four acknowledgements")
        equal(reader.has_more(), False, "a message above the lowered limit")
        held[4].ack()
        reader.read(1)


def every_pool_runs_tasks_and_stops_without_losing_any(scratch):
    with Site(scratch) as site:
        for pool in ("prefork", "threads", "solo", "gevent"):
            worker = site.worker("--pool", pool, "--without-mingle")
            equal(celery.chord([tasks.note.s(n, pool) for n in range(30)])(tasks.echo.s()).get(WAIT_S), list(range(30)), pool)
            equal(tasks.requeued.delay(f"again-{pool}").get(WAIT_S), True, f"the redelivered flag in {pool}")
            equal(worker.end(signal.SIGTERM), 0, worker.text)
            equal(site.runs(pool), 30, f"runs in {pool}")
        eventually(lambda: site.queue()["leased"] == 0, "the end of all leases")


def revoke_events_broadcasts_and_mingle_work(scratch):
    with Site(scratch, worker_send_task_events=True) as site, site.connection() as connection:
        events = Reader(connection, site.app.events.Receiver(connection, routing_key="task.#").queue)
        site.worker(name="a")
        first = tasks.echo.apply_async(["routed"], exchange="logs", routing_key="app.x", queue="logs")
        equal(first.get(WAIT_S), "routed", "a task through a topic exchange")
        seen = set()
        while "task-succeeded" not in seen:
            body, = events.bodies(1)
            seen |= {event["type"] for event in (body if isinstance(body, list) else [body]) if event["uuid"] == first.id}

        running = tasks.hold.delay("never")
        eventually(lambda: running.state == "HOLDING", "the start")
        running.revoke(terminate=True)
        with raises(celery.exceptions.TaskRevokedError):
            running.get(WAIT_S)
        site.app.control.revoke("delayed", destination=["a@test"], reply=True, timeout=WAIT_S)
        tasks.note.apply_async([1, "revoked"], task_id="delayed", countdown=0.2)
        expired = tasks.note.apply_async([1, "revoked"], countdown=3600, expires=-1)
        eventually(lambda: expired.state == "REVOKED" and site.is_idle(), "both")
        equal(site.runs("revoked"), 0, "runs of a revoked and an expired task")

        second = site.worker("--loglevel", "info", name="b")
        eventually(lambda: site.app.control.ping(["b@test"]) and (scratch / "b.log").read_text().count(" ready."), "the second worker")
        contains((scratch / "b.log").read_text(), "mingle: searching for neighbors")
        tasks.note.apply_async([1, "broadcast"], queue="everybody")
        eventually(lambda: site.runs("broadcast") == 2, "a run in each worker")
        site.app.control.shutdown(destination=["b@test"])
        equal(second.end(), 0, second.text)


def the_rpc_backend_works_too(scratch):
    with Site(scratch, result_backend="rpc://") as site:
        site.worker()
        eventually(tasks.echo.delay(2).ready, "a polled result")
        equal(tasks.echo.delay(1).get(WAIT_S), 1, "a result")


def erasing_a_task_erases_its_unread_rpc_result(scratch):
    with Site(scratch, Broker(scratch / "data", heartbeat="20s", history="1d"), result_backend="rpc://") as site:
        def replies():
            return [row["id"] for row in site.broker.ask("task", "ls", "--state", "ready") if row["queue"] != "celery"]
        site.worker()
        results = [tasks.echo.s(name).apply_async(task_id=name) for name in ("header", "id", "kept")]
        eventually(lambda: len(replies()) == 3 and site.queue()["done_total"] == 3, "the results")
        by_id = site.broker.ask("task", "ls", "--header", "celery-id=id", "--queue", "celery")[0]["id"]
        for left, selection in (2, ["--header", "celery-id=header"]), (1, [by_id]):
            site.broker.run("task", "erase", *selection, "--yes")
            equal(len(replies()), left, f"the results after erasing {selection}")
        equal(results[2].get(WAIT_S), "kept", "the other result")


def results_are_replaced_forgotten_and_expire(scratch):
    with Site(scratch) as site:
        backend, result = site.app.backend, site.app.AsyncResult
        equal((result("t").state, site.queue("celery.results")["scheduled"]), ("PENDING", 0), "an unknown task, and what its lookup stored")
        with raises(celery.exceptions.TimeoutError):
            result("t").get(0.05)

        def write():
            for step in range(25):
                site.app.backend.store_result("t", step, "STEP")
                equal(result("t", app=site.app).state, "STEP", "the state during concurrent writes")
        at_the_same_time(write, write, write)
        equal((result("t").info, site.queue("celery.results")["scheduled"]), (24, 1), "the last value, and the records that hold it")
        for size in (5000, 65400, 70_000, 3_000_000):
            backend.store_result(f"large{size}", "x" * size, "SUCCESS")
            equal(len(result(f"large{size}").get(WAIT_S)), size, "a large result")
        backend.store_result("large5000", None, "STARTED")
        equal(result("large5000").state, "SUCCESS", "a success after a later state")
        site.app.GroupResult("g", [result("t")]).save()
        site.crash_broker()
        equal(site.app.GroupResult.restore("g").results[0].info, 24, "a saved group after a crash")
        backend.mark_as_revoked("cancelled")
        with raises(celery.exceptions.TaskRevokedError):
            result("cancelled").get(WAIT_S)
        result("t").forget()
        equal(result("t").state, "PENDING", "a forgotten task")
        backend.expires = 0.05
        backend.store_result("brief", 1, "SUCCESS")
        eventually(lambda: result("brief").state == "PENDING", "the expiry")
        equal("attempts failed" in site.broker.run("doctor", "--queues"), False, "doctor takes an expired result for a failure")
        backend.expires = 3600
        backend.set(b"same", b"same-value")
        ids = records_with(site, "same-value")
        backend.set(b"same", b"same-value")
        equal(len(ids) == 1 and records_with(site, "same-value") != ids, True, "an equal value is stored again, to renew its expiry")


def a_wait_is_woken_by_events_and_outlasts_a_crash(scratch):
    with Site(scratch) as site, mock.patch("hillock.celery._store.REREAD_S", 3600):
        site.app.backend.store_result("t", None, "STARTED")
        seen = []

        def write():
            for count, (state, value) in enumerate((("SMALL", 1), ("LARGE", "x" * 10_000), ("SUCCESS", 3)), 1):
                eventually(lambda: len(seen) == count, f"state {count}")
                if state == "SUCCESS":
                    site.crash_broker()
                site.app.backend.store_result("t", value, state)
        at_the_same_time(write, lambda: site.app.AsyncResult("t").get(WAIT_S, on_message=lambda meta: seen.append(meta["status"])))
        equal(seen, ["STARTED", "SMALL", "LARGE", "SUCCESS"], "the states")


def large_messages_groups_and_chords_work(scratch):
    with Site(scratch) as site:
        site.worker()
        equal(celery.chord([tasks.echo.s("x" * 2_000_000)] * 2)(tasks.echo.s()).get(WAIT_S), ["x" * 2_000_000] * 2, "large parts")
        equal(celery.group(tasks.echo.s(n) for n in range(300))().get(2 * WAIT_S), list(range(300)), "a group")
        equal(celery.chord(tasks.echo.s(n) for n in range(1200))(tasks.echo.s()).get(4 * WAIT_S), list(range(1200)), "a chord")
        equal(sorted(celery.chord([tasks.grow.s()])(tasks.echo.s()).get(WAIT_S)), ["added", "grown"], "add_to_chord")
        failed = celery.chord([tasks.echo.s(1), tasks.fail.s()])(tasks.echo.s())
        with raises(KeyError, "no such order"):
            failed.get(WAIT_S)
        equal(type(failed.get(WAIT_S, propagate=False)), celery.exceptions.ChordError, "the callback's outcome")


def concurrent_and_repeated_parts_send_one_callback(scratch):
    with Site(scratch) as site:
        def part(chord, index):
            request = types.SimpleNamespace(id=f"part{index}", group=chord, group_index=index, chord=tasks.echo.s().set(task_id=chord))
            return lambda: site.app.backend.on_chord_part_return(request, "SUCCESS", index)
        tasks.echo.delay("creates the queue")
        for number in range(1, 21):
            site.app.backend.set_chord_size(f"c{number}", 4)
            at_the_same_time(*(part(f"c{number}", index) for index in (0, 0, 1, 1, 1)))
            equal(site.queue()["ready"], number, "callbacks after five reports of two parts")
            at_the_same_time(*(part(f"c{number}", index) for index in (2, 3, 2, 3, 0)))
            equal(site.queue()["ready"], number + 1, "callbacks after all parts")
        site.app.backend.set_chord_size("c1", 4)
        at_the_same_time(*(part("c1", index) for index in range(4)))
        equal(site.queue()["ready"], 22, "callbacks after a chord's id was used again")


def a_chord_survives_kill_9_around_its_callback(scratch):
    with Site(scratch) as site:
        for moment in ("before-send", "after-send"):
            (scratch / moment).touch()
            result = celery.chord([tasks.note.s(n, "part") for n in range(3)])(tasks.note.s(moment).set(queue="callbacks"))
            equal(site.worker().end(), -signal.SIGKILL, "the end of the first worker")
            worker = site.worker()
            eventually(site.is_idle, "the repeated part")
            site.app.control.add_consumer("callbacks", destination=["w@test"], reply=True, timeout=WAIT_S)
            equal(result.get(WAIT_S), [0, 1, 2], f"the result after a kill {moment}")
            equal(worker.end(signal.SIGTERM), 0, worker.text)
        equal(site.queue("callbacks")["submitted_total"], 2, "callbacks of two chords")


def a_forked_child_has_its_own_session(scratch):
    with Site(scratch) as site, site.connection() as connection:
        producer = connection.Producer()
        producer.publish("parent", routing_key="q")
        site.app.backend.store_result("before", 1, "SUCCESS")
        reader = Reader(connection, Queue("q"))
        held, = reader.read(1)
        if not (child := os.fork()):
            status = 1
            try:
                producer.publish("child", routing_key="q")
                site.app.backend.store_result("child", site.app.AsyncResult("before").get(WAIT_S) + 1, "SUCCESS")
                connection.close()
                status = 0
            finally:
                os._exit(status)
        equal(os.waitpid(child, 0)[1], 0, "the child's status")
        equal((reader.bodies(1), site.app.AsyncResult("child").get(WAIT_S)), (["child"], 2), "what the child has sent")
        held.ack()
        eventually(lambda: site.queue("q")["done_total"] == 1, "the parent's acknowledgement")


def urls_select_tls_tokens_namespaces_and_sockets(scratch):
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=test",
                    "-addext", "subjectAltName=IP:127.0.0.1", "-keyout", "key", "-out", "cert"],
                   cwd=scratch, check=True, capture_output=True)
    broker = Broker(scratch / "data", flags=["--listen", f"unix://{scratch}/s", "--listen", "tls://127.0.0.1:0"],
                    tls_cert=f'"{scratch}/cert"', tls_key=f'"{scratch}/key"', heartbeat="20s")
    secure, plain = (broker.wait_for(scheme + r"://(127\.0\.0\.1:\d+)").group(1) for scheme in ("tls", "tcp"))
    broker.url = f"unix://{scratch}/s"
    with Site(scratch, broker, f"hillock+{broker.url}") as site:
        worker = site.worker()
        equal(tasks.echo.delay(1).get(WAIT_S), 1, "a result over a unix socket")
        worker.kill_group()
        with raises(hillock.Permission, 'belong to the principal "local"'):
            tasks.make_app(result_backend=f"hillock://{plain}").AsyncResult("any").state
        with mock.patch.dict(os.environ, HILLOCK_URL=f"tcp://{plain}"), kombu.Connection("hillock://", connect_timeout=WAIT_S) as default:
            equal(Queue("celery")(default).queue_declare(passive=True).queue, "celery", "the broker of HILLOCK_URL")
    shop, other = (broker.ask("principal", "add", name, "--namespaces", "lab", "--with-token")["secret"] for name in ("shop", "other"))
    with Site(scratch, broker, f"hillocks://:{shop}@{secure}/lab?ssl_ca_certs={scratch}/cert") as site:
        worker = site.worker()
        result = tasks.echo.delay(2)
        equal(result.get(WAIT_S), 2, "a result over TLS")
        equal(broker.ask("--namespace", "lab", "queue", "show", "celery")["submitted_total"], 1, "tasks in the namespace")
        inspect = site.app.control.inspect(["w@test"], timeout=WAIT_S)
        shown = [inspect.stats(), inspect.conf(), inspect.report(), site.app.backend.as_uri(), worker.output()]
        equal((all(shown[:4]), shop in repr(shown)), (True, False), "replies, and the token in them")
        with raises(hillock.Permission, 'belong to the principal "shop"'):
            tasks.make_app(result_backend=f"hillock://:{other}@{plain}/lab").AsyncResult(result.id).get(WAIT_S)
        with raises(hillock.Permission):
            kombu.Connection(f"hillock://:wrong@{plain}", connect_timeout=WAIT_S).transport.establish_connection()
        with raises(hillock.Permission, "certificate"):
            kombu.Connection(f"hillock://:{shop}@{secure}", ssl=True, connect_timeout=WAIT_S).transport.establish_connection()
        for url, options, words in ((f"hillock://{shop}@{plain}", {}, "place of the password"),
                                    (f"hillocks://{secure}?ssl_cert_reqs=CERT_NONE", {}, "always verifies"),
                                    (f"hillock+{broker.url}", {"ssl": True}, "does not select TLS"),
                                    (f"hillock://{plain}", {"transport_options": {"global_keyprefix": "a"}}, "use a namespace")):
            with raises(Misconfigured, words):
                kombu.Connection(url, **options).connect()
        addresses = importlib.import_module("hillock.celery._address")
        for variable, url in (("tls://a,tls://b", "tls://a,tls://b"), ("tcp://a", "tls://localhost")):
            with mock.patch.dict(os.environ, HILLOCK_URL=variable):
                equal(addresses.address([addresses.split_url("hillocks://")], {}).url, url, "a TLS URL without a host")
        with raises(Misconfigured, "no option db"):
            tasks.make_app(result_backend=f"hillock://{plain}?db=1").backend


def a_cluster_loses_no_task_with_its_leader(scratch):
    cluster = Cluster(scratch).start()
    leader = cluster.whole()
    with Site(scratch, cluster, ";".join(cluster.url(name).replace("tcp", "hillock") + "/" for name in cluster.names),
              result_backend_always_retry=True) as site:
        site.worker()
        result = celery.chord([tasks.hold.s("gate"), *(tasks.note.s(n, "part") for n in range(20))])(tasks.echo.s())
        eventually(lambda: site.runs("gate") and site.runs("part"), "the first parts")
        cluster.end(leader)
        (scratch / "gate").touch()
        equal(result.get(2 * WAIT_S)[1:], list(range(20)), "the chord")


def callers_keep_their_own_time_limits_while_the_broker_is_down(scratch):
    with Site(scratch, **LONG_TIMEOUTS) as site, site.connection() as connection:
        result = tasks.echo.apply_async([1], connection=connection)
        equal(result.state, "PENDING", "the state")
        session, chained = connection.transport.session, site.app.AsyncResult("child", parent=result)
        site.broker.kill_group()
        eventually(lambda: not session.client._link.connection, "the end of the connection")
        session.timeout = 0.2  # as from broker_connection_timeout, which must be long for the first connection
        with raises(kombu.exceptions.OperationalError, "not submitted"):
            tasks.echo.apply_async([2], connection=connection, retry=False)
        site.app.backend.always_retry = True
        for wait in (result.get, site.app.GroupResult("g", [result]).get):
            with raises(celery.exceptions.TimeoutError):
                wait(timeout=0.2)
        site.restart_broker()
        equal(site.queue()["ready"], 1, "tasks after the outage")

        def read_parent_in_an_outage():
            site.broker.kill_group()
            chained.parent.maybe_throw()
        with raises(celery.exceptions.TimeoutError):
            site.app.backend.wait_for(chained.id, timeout=2, interval=0.01, on_interval=read_parent_in_an_outage)


def results_chains_and_chords_outlast_a_long_outage(scratch):
    with Site(scratch) as site:
        site.settings.update(result_backend_transport_options={"timeout": 2}, broker_connection_timeout=2, task_publish_retry=False)
        site.worker("--concurrency", 3, "--without-mingle")
        results = [tasks.gated.delay("gate"), (tasks.gated.s("gate") | tasks.echo.s())(),
                   celery.chord([tasks.gated.s("gate")])(tasks.echo.s())]
        eventually(lambda: site.runs("gate") == 3, "the starts")
        site.broker.kill_group()
        (scratch / "gate").touch()
        eventually(lambda: (scratch / "w.log").read_text().count("trying again") >= 4, "several timeouts")
        site.restart_broker()
        equal([one.get(WAIT_S) for one in results], ["gate", "gate", ["gate"]], "the results")


def results_chains_and_chords_outlast_a_full_disk(scratch):
    small = {"segment_size": "256KiB", "batch_size": "64KiB", "payload_max": "32KiB", "heartbeat": "20s"}
    with small_disk(scratch) as disk, Site(scratch, Broker(disk / "data", **small)) as site:
        site.settings.update(result_backend_transport_options={"timeout": 2}, broker_transport_options={"timeout": 2})
        site.worker("--concurrency", 3, "--without-mingle")
        results = [tasks.gated.delay("gate"), (tasks.gated.s("gate") | tasks.echo.s())(),
                   celery.chord([tasks.gated.s("gate")])(tasks.echo.s())]
        eventually(lambda: site.runs("gate") == 3, "the starts")

        (disk / "ballast").write_bytes(bytes(shutil.disk_usage(disk).free - 20_000))
        eventually(lambda: site.broker.ask("stats")["log_full"], "a full disk")
        (scratch / "gate").touch()
        eventually(lambda: (scratch / "w.log").read_text().count("nearly full") >= 3, "the refusals")
        (disk / "ballast").unlink()
        equal([one.get(WAIT_S) for one in results], ["gate", "gate", ["gate"]], "the results")


def the_next_step_of_a_chain_waits_for_a_closed_queue(scratch):
    with Site(scratch) as site:
        site.settings.update(broker_transport_options={"timeout": 2})
        site.worker("--queues", "first,second")
        site.broker.run("queue", "create", "second")
        site.broker.run("queue", "close", "second")
        result = (tasks.echo.s(1).set(queue="first") | tasks.echo.s().set(queue="second")).delay()
        log = scratch / "w.log"
        eventually(lambda: log.exists() and "is closed" in log.read_text(), "the refusal")
        site.broker.run("queue", "open", "second")
        equal(result.get(WAIT_S), 1, "the result")


def workers_shut_down_while_the_broker_is_down(scratch):
    with Site(scratch) as site:
        site.settings.update(LONG_TIMEOUTS, result_backend_always_retry=True, worker_send_task_events=True)
        workers = [site.worker("--pool", pool, "--queues", pool, "--without-mingle", name=pool) for pool in ("prefork", "solo", "gevent")]
        for pool in ("prefork", "solo", "gevent"):
            tasks.gated.apply_async(["gate"], queue=pool)
        workers.append(site.worker(name="idle"))
        cold = site.worker("--queues", "cold", "--without-mingle", name="cold")
        tasks.gated.apply_async(["gate"], queue="cold")
        equal(tasks.echo.delay(1).get(WAIT_S), 1, "a result of the idle worker")
        eventually(lambda: site.runs("gate") == 4, "the starts")
        site.broker.kill_group()
        (scratch / "gate").touch()
        time.sleep(3)  # so that a heartbeat usually falls into the outage
        for worker in workers:
            worker.process.terminate()
        cold.process.send_signal(signal.SIGQUIT)
        eventually(lambda: all(worker.process.poll() is not None for worker in (*workers, cold)), "the end of all workers")
        equal([worker.end() for worker in workers], [0] * 4, "their exit statuses")


def a_cold_shutdown_ends_although_a_process_gives_up_on_its_result(scratch):
    """The main process is held, so the pool's process reports its error first. Nothing reads that report."""
    with Site(scratch) as site:
        site.settings.update(LONG_TIMEOUTS, result_backend_always_retry=True)
        worker = site.worker()
        tasks.gated.delay("gate")
        eventually(lambda: site.runs("gate"), "the start")
        site.broker.kill_group()
        (scratch / "gate").touch()

        worker.process.send_signal(signal.SIGQUIT)
        worker.wait_for("Cold shutdown")
        worker.process.send_signal(signal.SIGSTOP)
        eventually(lambda: "Unreachable" in (scratch / "w.log").read_text(), "the error of the pool's process")
        worker.process.send_signal(signal.SIGCONT)
        eventually(lambda: worker.process.poll() is not None, "the end of the worker")


def the_command_works_without_the_application(scratch):
    with Site(scratch) as site:
        site.worker()
        equal(tasks.echo.delay(1).get(WAIT_S), 1, "a result")
        contains(subprocess.check_output([sys.executable, "-m", "celery", "-A", "hillock.celery.app", "-b", site.url, "inspect", "ping",
                                          "--destination", "w@test", "--timeout", str(WAIT_S)], text=True), "pong")


def a_long_task_keeps_its_lease(scratch):
    with Site(scratch, Broker(scratch / "data", queue_lease="1s", heartbeat="5s")) as site:
        site.worker("--pool", "solo", "--without-mingle")
        result = tasks.hold.delay("long")
        eventually(lambda: site.runs("long"), "the start")
        time.sleep(3)
        equal(site.broker.ask("task", "ls", "--queue", "celery", "--header", f"celery-id={result.id}")[0]["state"], "started", "its state")
        (scratch / "long").touch()
        equal(result.get(WAIT_S), 1, "its runs")


def received(site, name):
    """The number of tasks that a worker with the log level info has received."""
    path = site.scratch / f"{name}.log"
    return path.read_text().count("] received") if path.exists() else 0


def rows(site, result, *args):
    return site.broker.ask("task", "ls", "--header", f"celery-id={result.id}", *args)


def prefetched_tasks_do_not_start_once_cancelled_or_expired(scratch):
    with Site(scratch, worker_prefetch_multiplier=8) as site:
        for pool in ("prefork", "threads", "solo", "gevent"):
            site.broker.run("queue", "create", f"brief-{pool}", "--expires", "2s")
            worker = site.worker("--pool", pool, "--concurrency", 1, "--queues", f"celery,brief-{pool}", "--loglevel", "info",
                                 "--without-mingle", name=pool)
            tasks.gated.delay(pool)
            eventually(lambda: site.runs(pool), "the start")
            cancelled = [tasks.gated.delay(pool), tasks.note.delay(1, pool)]
            expired = tasks.note.apply_async([1, pool], expires=2)
            tasks.note.apply_async([1, pool], queue=f"brief-{pool}")
            eventually(lambda: site.queue()["leased"] >= 3 and site.queue(f"brief-{pool}")["leased"], "the prefetch")
            for result in cancelled:
                site.broker.run("task", "cancel", rows(site, result)[0]["id"])
            time.sleep(2)
            (scratch / pool).touch()
            eventually(lambda: site.is_idle() and not site.queue(f"brief-{pool}")["leased"], "the end of the leases")
            equal((tasks.echo.delay(1).get(WAIT_S), site.runs(pool), expired.state), (1, 1, "REVOKED"), f"the runs in {pool}")
            equal([len(rows(site, result, "--state", "cancelled")) for result in cancelled], [1, 1], "cancelled tasks")
            equal((worker.end(signal.SIGTERM), "Traceback" in worker.text, "reconnecting" in worker.text), (0, False, False), worker.text)


def a_paused_worker_starts_nothing_that_another_has_run(scratch):
    with Site(scratch, Broker(scratch / "data", heartbeat="1s", session_grace="1s")) as site:
        for pool in ("prefork", "threads"):
            first = site.worker("--pool", pool, "--concurrency", 1, "--loglevel", "info", "--without-mingle", name=pool)
            long = tasks.gated.delay(pool)
            eventually(lambda: site.runs(pool), "the start")
            results = [tasks.note.delay(n, f"{pool}{n}") for n in range(3)]
            eventually(lambda: received(site, pool) == 4, "the prefetch")
            time.sleep(1)
            os.killpg(first.process.pid, signal.SIGSTOP)
            (scratch / pool).touch()  # so that the worker has a free slot before it can notice its loss
            second = site.worker()
            equal([result.get(WAIT_S) for result in results], [0, 1, 2], "the results of the second worker")
            eventually(site.is_idle, "its acknowledgements")
            second.kill_group()
            os.killpg(first.process.pid, signal.SIGCONT)
            equal((long.get(WAIT_S), tasks.echo.delay(1).get(WAIT_S)), (pool, 1), "the results of the first worker")
            equal([site.runs(f"{pool}{n}") for n in ("", 0, 1, 2)], [1] * 4, f"the runs in {pool}")
            eventually(site.is_idle, "its acknowledgements")
            first.kill_group()


def prefetched_tasks_wait_for_the_end_of_an_outage(scratch):
    with Site(scratch, task_ignore_result=True) as site:
        pools = ("prefork", "threads", "solo", "gevent")
        for pool in pools:
            site.worker("--pool", pool, "--concurrency", 1, "--queues", pool, "--without-mingle", name=pool)
            tasks.gated.apply_async(["gate"], queue=pool)
            tasks.note.apply_async([1, "next"], queue=pool)
        eventually(lambda: site.runs("gate") == 4 and all(site.queue(pool)["ready"] == 0 for pool in pools), "the prefetch")
        site.broker.kill_group()
        time.sleep(1)
        (scratch / "gate").touch()
        time.sleep(1)
        equal(site.runs("next"), 0, "starts during the outage")
        site.restart_broker()
        eventually(lambda: all(site.queue(pool)["done_total"] == 2 for pool in pools), "the end of all tasks")
        equal((site.runs("gate"), site.runs("next")), (4, 4), "the runs")


def the_broker_sees_tasks_run_and_fail(scratch):
    with Site(scratch) as site:
        for pool, late in (("prefork", False), ("prefork", True), ("threads", False), ("solo", False), ("gevent", False)):
            name, site.settings["task_acks_late"] = f"{pool}-{late}", late
            worker = site.worker("--pool", pool, "--without-mingle")
            results = [tasks.fail.delay(), tasks.gated_failure.delay(name)]
            eventually(lambda: site.runs(name), "the start")
            time.sleep(0.5)
            equal(site.broker.ask("queue", "demand", "celery")["running"] > 0, True, f"the demand in {name}")
            (scratch / name).touch()
            for result in results:
                eventually(lambda: rows(site, result, "--state", "failed"), f"the failure in {name}")
                task = rows(site, result, "--state", "failed")[0]["id"]
                contains(site.broker.run("task", "show", task), "KeyError('no such order')")
            site.broker.run("task", "retry", task)
            eventually(lambda: site.runs(name) == 2 and site.is_idle(), "the operator's retry")
            failed = site.queue()["failed_total"]
            equal(tasks.retried.delay().get(WAIT_S), 2, "retries")
            equal(worker.end(signal.SIGTERM), 0, worker.text)
            equal((site.is_idle(), site.queue()["failed_total"], site.queue()["dead"]), (True, failed, 0),
                  f"after retries in {name}, with the tasks\n{site.broker.run('task', 'ls')}\nand the log\n{worker.text[-2000:]}")


def a_task_that_exits_its_thread_fails(scratch):
    with Site(scratch) as site:
        site.worker("--pool", "threads", "--without-mingle")
        result = tasks.leave.delay()
        eventually(lambda: rows(site, result, "--state", "failed"), "the failure")


def a_lost_task_without_acks_late_fails_and_does_not_run_again(scratch):
    with Site(scratch) as site:
        worker = site.worker("--concurrency", 1, "--without-mingle")
        limited = tasks.gated.apply_async(["never"], time_limit=1)
        eventually(lambda: rows(site, limited, "--state", "failed"), "the failure by the time limit")
        lost, prefetched = tasks.gated.delay("lost"), tasks.echo.delay(1)
        eventually(lambda: site.runs("lost"), "the start")
        time.sleep(1)
        worker.kill_group()
        (scratch / "lost").touch()
        site.worker()
        equal(prefetched.get(WAIT_S), 1, "the prefetched task")
        eventually(lambda: rows(site, lost, "--state", "failed"), "the failure")
        equal(site.runs("lost"), 1, "the runs")
        site.broker.run("task", "retry", rows(site, lost, "--state", "failed")[0]["id"])
        equal(lost.get(WAIT_S), "lost", "the result of the operator's retry")


def workers_share_an_auto_delete_queue(scratch):
    with Site(scratch) as site:
        def send(name):
            return [tasks.note.apply_async([1, name], queue=f"brief-{kind}") for kind in ("topic", "direct")]
        results = send("early")
        for name in "ab":
            site.worker("--loglevel", "info", "--without-mingle", name=name)
        eventually(lambda: len(site.app.control.ping(["a@test", "b@test"])) == 2, "both workers")
        equal([result.get(WAIT_S) for result in results + send("late")], [1] * 4, "the results")
        time.sleep(1)
        equal((site.runs("early"), site.runs("late")), (2, 2), "the runs")


def unread_rpc_results_expire_and_free_their_queues(scratch):
    with Site(scratch, Broker(scratch / "data", heartbeat="20s", queues_max=8), result_backend="rpc://", result_expires=1) as site:
        site.worker("--queues", "celery", "--without-mingle")
        for number in range(12):
            site.app.send_task("note", [1, "sent"], reply_to=str(uuid.uuid4()))
        eventually(lambda: site.runs("sent") == 12 and site.is_idle(), "all tasks")
        eventually(lambda: not any(queue["ready"] for queue in site.broker.ask("queue", "ls")), "the expiry of the results")
        site.broker.run("submit", "another")


def bindings_end_with_their_queue(scratch):
    with Site(scratch) as site, site.connection() as connection:
        for kind in ("topic", "direct", "fanout"):
            exchange = Exchange(kind, kind)
            old, served, unused = (Queue(f"{kind}-{name}", exchange, "k")(connection) for name in ("old", "served", "unused"))
            old.declare()
            connection.Producer().publish("first", exchange=exchange, routing_key="k")
            unused.declare()
            reader = Reader(connection, served)
            old.purge()
            site.broker.run("queue", "create", served.name)
            for queue in (old, served):
                site.broker.run("queue", "rm", queue.name, "--yes")
            connection.Producer().publish("second", exchange=exchange, routing_key="k")
            equal(old.name in [queue["name"] for queue in site.broker.ask("queue", "ls")], False, f"the removed queue of a {kind} exchange")
            equal((reader.bodies(1), site.queue(unused.name)["ready"]), (["second"], 1), "the other queues")
            site.broker.run("queue", "create", old.name)
            connection.Producer().publish("third", exchange=exchange, routing_key="k")
            old.declare()
            connection.Producer().publish("fourth", exchange=exchange, routing_key="k")
            equal(old.get(no_ack=True).payload, "fourth", "the first message of the queue that is bound again")


def syncs(site):
    return site.broker.ask("stats")["log_syncs_total"]


def an_update_takes_one_write_and_a_read_none(scratch):
    with Site(scratch) as site:
        def states(count):
            return {site.app.AsyncResult("t").state for _ in range(count)}
        for step in range(3):
            site.app.backend.store_result("t", step, "STEP")
        before = syncs(site)
        for step in range(50):
            site.app.backend.store_result("t", step, "STEP")
        written = syncs(site)
        assert written - before <= 55, f"{written - before} syncs for 50 updates"
        equal(states(50), {"STEP"}, "the state")
        equal(site.app.AsyncResult("unknown").state, "PENDING", "another state")
        assert syncs(site) - written <= 5, f"{syncs(site) - written} syncs for 50 reads"

        def elsewhere(code):
            program = f"import celery_app; backend = celery_app.make_app(result_backend={site.url!r}).backend; {code}"
            subprocess.run([sys.executable, "-c", program], cwd=ROOT / "tests/e2e/python", check=True)
        for count in (1, 2, 3):
            elsewhere(f"[backend.store_result('t', n, 'OTHER{count}') for n in range({count})]")
            equal(states(2), {f"OTHER{count}"}, "the state that another process has stored")
        elsewhere("backend.forget('t'); backend.store_result('t', 1, 'SUCCESS')")
        site.app.backend.store_result("t", 0, "STEP")
        equal(states(1), {"SUCCESS"}, "a success that another process has stored")


def records_with(site, text, *login):
    rows = site.broker.ask("task", "ls", "--queue", "celery.results", "--state", "scheduled", *login)
    return [row["id"] for row in rows if text in site.broker.run("task", "show", row["id"], *login)]


def erasing_a_task_erases_its_results(scratch):
    with Site(scratch, Broker(scratch / "data", heartbeat="20s", history="1d")) as site:
        site.worker()
        parts = [tasks.echo.s(f"street-{name}").set(task_id=name) for name in ("header", "id", "type")]
        celery.chord([*parts, tasks.hold.s("never")])(tasks.echo.s())
        eventually(lambda: site.runs("never") and site.queue()["done_total"] == 3, "the end of the first parts")
        site.crash_broker(history="1d")
        by_id = site.broker.ask("task", "ls", "--header", "celery-id=id", "--queue", "celery", "--state", "done")[0]["id"]
        for name, selection in ("header", ["--header", "celery-id=header"]), ("id", [by_id]), ("type", ["--type", "echo"]):
            equal((site.app.AsyncResult(name).state, len(records_with(site, f"street-{name}"))), ("SUCCESS", 2), "the result and the part")
            site.broker.run("task", "erase", *selection, "--yes")
            site.app.backend._cache.clear()
            equal((site.app.AsyncResult(name).state, records_with(site, f"street-{name}")), ("PENDING", []), f"erased by its {name}")


def a_task_that_is_erased_while_it_runs_leaves_no_state(scratch):
    with Site(scratch) as site:
        site.worker()
        for number in range(5):  # most erasures meet an update that is not applied yet
            result = tasks.chatter.delay(f"gate-{number}")
            eventually(lambda: result.state == "BUSY", "the first state")
            site.broker.run("task", "erase", rows(site, result)[0]["id"], "--yes")
            equal(result.state, "PENDING", "the state while it runs")
            (scratch / f"gate-{number}").touch()
            eventually(lambda: site.runs(f"gate-{number}"), "the end of the function")
        equal((tasks.echo.delay(1).get(WAIT_S), records_with(site, "gate-")), (1, []), "the records")


def a_chord_fails_if_a_part_is_erased_or_hidden(scratch):
    def fails(result, reason):
        eventually(lambda: result.state == "FAILURE", f"the failure for: {reason}")
        contains(str(result.result), reason)
    with Site(scratch) as site:
        site.worker()
        for erased, reason in (0, "1 of its parts were erased"), (1, "was erased"):
            result = celery.chord([tasks.echo.s(1), tasks.hold.s(f"gate-{erased}")])(tasks.echo.s())
            eventually(lambda: [part.state for part in result.parent] == ["SUCCESS", "HOLDING"] and site.queue()["leased"] == 1, "parts")
            site.broker.run("task", "erase", "--header", f"celery-id={result.parent[erased].id}", "--yes")
            (scratch / f"gate-{erased}").touch()
            fails(result, reason)
    broker, admin = Broker(scratch / "closed"), scratch / "admin"
    admin.write_text(broker.ask("principal", "add", "ops", "--admin", "--with-token")["secret"])
    token = broker.ask("principal", "add", "shop", "--with-token", "--token-file", admin)["secret"]
    broker.run("acl", "add", "deny", "shop", "see", "note", "--token-file", admin)
    with Site(scratch, broker, broker.url.replace("tcp://", f"hillock://:{token}@")) as site:
        site.worker()
        fails(celery.chord([tasks.note.s(1, "part"), tasks.echo.s(2)])(tasks.echo.s()), "hidden by a rule")


def a_rule_on_a_task_or_its_queue_covers_its_results(scratch):
    with Site(scratch) as site:
        site.worker()
        equal(tasks.echo.delay("salary").get(WAIT_S), "salary", "the result")
        admin = scratch / "admin"
        admin.write_text(site.broker.ask("principal", "add", "ops", "--admin", "--with-token")["secret"])
        for name, denied in ("other", "fail"), ("type", "echo"), ("queue", "celery"):
            (scratch / name).write_text(site.broker.ask("principal", "add", name, "--with-token", "--token-file", admin)["secret"])
            site.broker.run("acl", "add", "deny", name, "*", denied, "--token-file", admin)
            equal(len(records_with(site, "salary", "--token-file", scratch / name)), int(name == "other"), f"with {denied} denied")


def the_states_of_revoked_tasks_are_stored_together(scratch):
    """Celery stores these states from version 5.6 on. The command here does the same in any version."""
    def revoke(_, task_id):
        for one in task_id:
            site.app.backend.mark_as_revoked(one)
    commands, ids = importlib.import_module("celery.worker.control").Panel.data, [f"order-{n}" for n in range(300)]
    with Site(scratch) as site, mock.patch.dict(commands, revoke=revoke), mock.patch("hillock.celery._outage._stop", [0.0]):
        celery.signals.worker_init.send(None)
        site.app.backend.store_result(ids[0], 1, "SUCCESS")
        site.app.backend.store_result(ids[1], 1, "STARTED")
        before = syncs(site)
        for _ in range(2):
            commands["revoke"](None, task_id=ids)
        assert syncs(site) - before < 150, f"{syncs(site) - before} syncs for two workers and 300 ids"
        equal([site.app.AsyncResult(one).state for one in ids], ["SUCCESS"] + ["REVOKED"] * 299, "the states")


def flower_shows_the_queues(scratch):
    def fetch(path):
        with contextlib.suppress(urllib.error.URLError):
            with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://127.0.0.1:{port}/{path}", None, WAIT_S) as page:
                return page.read().decode()

    with Site(scratch, worker_disable_prefetch=True) as site:
        site.worker()
        for _ in range(5):
            tasks.gated.delay("gate")
        tasks.echo.apply_async([1], countdown=3600)
        eventually(lambda: site.runs("gate") == 2, "the start")

        busy = {"name": "celery", "messages": 5, "messages_ready": 3, "messages_unacknowledged": 2, "consumers": 1, "messages_scheduled": 1}
        source = importlib.import_module("hillock.celery._flower").Queues(site.app)
        equal(asyncio.run(source.queues(["celery", "unused"])), [busy, {**dict.fromkeys(busy, 0), "name": "unused"}], "the counts")
        if not importlib.util.find_spec("flower"):
            return skip_part("flower", "it is not installed")

        port = free_port()
        Process([sys.executable, "-m", "flower", "-A", "hillock.celery.app", "-b", site.url, "flower", "--address=127.0.0.1",
                 f"--port={port}"], cwd=scratch, env={**os.environ, "FLOWER_UNAUTHENTICATED_API": "1"})
        assert busy in json.loads(eventually(lambda: fetch("api/queues/length"), "Flower's API", pause_s=0.2))["active_queues"]
        contains(fetch("broker"), '<tr id="celery">')


def the_wheel_has_the_transport_and_the_backend(scratch):
    wheel = subprocess.check_output([sys.executable, ROOT / "clientlib/python/backend.py", scratch], text=True).split()[0]
    subprocess.run([sys.executable, "-m", "zipfile", "-e", wheel, "site"], cwd=scratch, check=True)
    subprocess.run([sys.executable, "-c", "import hillock.celery._backend"], cwd=scratch, env={"PYTHONPATH": "site"}, check=True)


main([results_chains_and_chords_outlast_a_full_disk, exchanges_route_to_the_queues_of_other_connections,
      queues_share_the_prefetch_limit_and_it_can_change, the_next_step_of_a_chain_waits_for_a_closed_queue,
      every_pool_runs_tasks_and_stops_without_losing_any, revoke_events_broadcasts_and_mingle_work, the_rpc_backend_works_too,
      results_are_replaced_forgotten_and_expire, a_wait_is_woken_by_events_and_outlasts_a_crash, large_messages_groups_and_chords_work,
      concurrent_and_repeated_parts_send_one_callback, a_chord_survives_kill_9_around_its_callback, a_forked_child_has_its_own_session,
      urls_select_tls_tokens_namespaces_and_sockets, a_cluster_loses_no_task_with_its_leader, a_long_task_keeps_its_lease,
      callers_keep_their_own_time_limits_while_the_broker_is_down, results_chains_and_chords_outlast_a_long_outage,
      workers_shut_down_while_the_broker_is_down, the_command_works_without_the_application, the_wheel_has_the_transport_and_the_backend,
      a_cold_shutdown_ends_although_a_process_gives_up_on_its_result,
      prefetched_tasks_do_not_start_once_cancelled_or_expired, a_paused_worker_starts_nothing_that_another_has_run,
      prefetched_tasks_wait_for_the_end_of_an_outage, the_broker_sees_tasks_run_and_fail,
      a_lost_task_without_acks_late_fails_and_does_not_run_again, workers_share_an_auto_delete_queue,
      erasing_a_task_erases_its_unread_rpc_result, unread_rpc_results_expire_and_free_their_queues, bindings_end_with_their_queue,
      an_update_takes_one_write_and_a_read_none, erasing_a_task_erases_its_results,
      a_rule_on_a_task_or_its_queue_covers_its_results, a_task_that_is_erased_while_it_runs_leaves_no_state,
      a_chord_fails_if_a_part_is_erased_or_hidden,
      the_states_of_revoked_tasks_are_stored_together, a_task_that_exits_its_thread_fails, flower_shows_the_queues])
