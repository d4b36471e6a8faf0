"""The client level of the Python package: against brokers that are cut off, killed, closed and full.

Usage: run.py scenarios_python BUILD_DIR [TEST...]"""

import asyncio
import collections
import contextlib
import io
import os
import pathlib
import random
import signal
import ssl
import subprocess
import threading
import time
import tracemalloc
import unittest
from collections.abc import Iterator
from typing import Any
from unittest import mock

import wire
from broker import BUILD, WAIT_S, Broker, Skip, equal, main, wait_until
from cluster import Cluster
from package import ROOT, hillock, raises
from proxy import Proxy

Client = hillock.blocking.Client


def every_golden_frame_is_read_and_written_and_damage_is_an_error(_: pathlib.Path) -> None:
    ours, dice = hillock._net._wire, random.Random(1)

    def given(value: Any) -> Any:
        if isinstance(value, dict):
            return {name: given(item) for name, item in value.items() if item not in (None, (), [], "", b"")}
        return [given(item) for item in value] if isinstance(value, list) else value
    for name, table in wire.TABLES.items():
        raw = bytes.fromhex((ROOT / f"tests/golden/{name}.hex").read_text())
        (kind, m), = ours.frames(bytearray(raw))
        correlation, payload = m.pop("correlation"), b"".join(m.pop("parts"))
        again = ours.frame(kind, given(m), payload, correlation)
        equal(given(wire.decode(wire.SCHEMA, table, again[16:])), given(wire.decode(wire.SCHEMA, table, raw[16:])), name)
        for _ in range(200):
            spoilt = bytearray(raw)
            spoilt[dice.randrange(len(raw))] = dice.randrange(256)
            with contextlib.suppress(ValueError):
                list(ours.frames(spoilt))


def over_cuts_each_task_is_taken_once_and_run_once(scratch: pathlib.Path) -> None:
    line = Proxy(Broker(scratch / "data", session_grace="1m", heartbeat="10s").port, cut_after=12_000)
    runs: collections.Counter[bytes] = collections.Counter()

    async def echo(job: Any) -> Any:
        runs[job.payload] += 1
        yield job.payload
        yield b"end"

    async def lane(client: Any, first: int) -> None:
        for text in map(b"%d".__mod__, range(first, first + 30)):
            updates = await client.updates(await client.submit("t.Echo", text), ["yield"], WAIT_S)
            equal([update.data async for update in updates], [text, b"end"], "yields")

    async def run() -> None:
        async with hillock.Client(line.url) as producer, hillock.Client(line.url) as worker:
            await worker.serve("t.Echo", echo, concurrency=3, prefetch=3)
            await asyncio.gather(*(lane(producer, first) for first in range(0, 300, 30)))
    asyncio.run(run())
    equal((len(runs), set(runs.values()), line.connections > 10), (300, {1}, True), "tasks, runs of each, cuts")


def long_work_and_subscriptions_outlive_kill_9_of_the_broker(scratch: pathlib.Path) -> None:
    broker, go, runs = Broker(scratch / "data", session_grace="1m"), threading.Event(), []

    def long(job: Any) -> bytes:
        runs.append(job.attempt)
        go.wait(WAIT_S)
        return b"done"
    with Client(broker.url) as c, c.subscribe("t.*") as events:
        c.serve("t.Long", long, concurrency=2)
        task = c.submit("t.Long")
        wait_until(lambda: runs, "it has begun")
        time.sleep(1.5)  # it comes of age
        c.submit("t.Other")
        broker.end(signal.SIGKILL)
        go.set()
        with raises("TIMEOUT", broker.url):
            c.result(task, 0.3)
        Broker(scratch / "data", port=broker.port, session_grace="1m")
        equal((c.result(task, WAIT_S), runs), (b"done", [1]), "its result, and its runs")
        equal((c.publish("t.News", "x"), next(events).payload), (1, b"x"), "an event")


def another_store_gives_no_result_of_a_stranger(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "one")
    with Client(broker.url) as c, raises("NOT_FOUND", "data was replaced"):
        updates = c.updates(c.submit("t.X"), timeout=WAIT_S)
        broker.end(signal.SIGKILL)
        Broker(scratch / "two", port=broker.port)
        next(updates)


def it_follows_the_leader_from_one_url(scratch: pathlib.Path) -> None:
    cluster = Cluster(scratch).start()
    with Client(cluster.url(cluster.followers()[0])) as c:
        c.serve("t.Upper", lambda job: job.payload.upper())
        for number in (signal.SIGKILL, signal.SIGTERM, signal.SIGSTOP):
            leader = cluster.whole()
            cluster.nodes[leader].process.send_signal(number)
            equal(c.result(c.submit("t.Upper", "x"), WAIT_S), b"X", "a result")
            cluster.nodes.pop(leader).kill_group()
            cluster.start(leader)


def blobs_go_on_over_cuts_also_from_a_pipe(scratch: pathlib.Path) -> None:
    broker, data = Broker(scratch / "data", session_grace="1m"), random.Random(1).randbytes(9 << 20)
    line = Proxy(broker.port, cut_after=3 << 20)
    (scratch / "in").write_bytes(data)
    with Client(line.url) as c, subprocess.Popen(["cat", scratch / "in"], stdout=subprocess.PIPE) as cat:
        blob = c.put_blob(cat.stdout)
        c.get_blob(blob, scratch / "out")
        equal(((scratch / "out").read_bytes() == data, line.connections > 4), (True, True), "its bytes, and cuts")
        c.serve("t.Back", lambda job: job.payload[::-1])
        equal(c.result(c.submit("t.Back", blob), WAIT_S) == data[::-1], True, "a large result")
        with raises("NOT_FOUND"):
            c.get_blob("ab" * 32, scratch / "none")
    equal([*scratch.glob("none"), *scratch.glob(".hillock*")], [], "what is left of a failure")

    class Fatal(io.BytesIO):
        def read(self, size: Any = -1) -> bytes:
            if self.tell() == len(data) and broker.process.poll() is None:
                broker.end(signal.SIGKILL)
                Broker(scratch / "data", port=broker.port)
            return super().read(size)
    with Client(broker.url) as c:
        equal(c.put_blob(Fatal(data)), blob, "an upload whose broker was killed")
        c.get_blob(c.put_blob(b""), scratch / "empty")


def a_file_goes_through_a_task_and_is_never_in_memory(scratch: pathlib.Path) -> None:
    def copy(job: Any) -> pathlib.Path:
        job.save(scratch / "work")
        return scratch / "work"
    (scratch / "in").write_bytes(data := random.Random(1).randbytes(1 << 20) * 48)
    with Client(Broker(scratch / "data", heartbeat="10s").url) as c:
        c.serve("t.Copy", copy, load=False)
        small = io.BytesIO()
        c.result(c.submit("t.Copy", b"small"), WAIT_S, into=small)
        tracemalloc.start()
        c.result(c.submit("t.Copy", scratch / "in"), WAIT_S, into=scratch / "out")
        peak = tracemalloc.get_traced_memory()[1]
        tracemalloc.stop()
    equal((small.getvalue(), (scratch / "out").read_bytes() == data, peak < len(data) / 2), (b"small", True, True), f"with {peak} B")


def a_reader_that_is_cancelled_in_a_download_gets_that_event_later(scratch: pathlib.Path) -> None:
    async def run() -> None:
        async with hillock.Client(Broker(scratch / "data", heartbeat="10s").url) as c:
            events = await c.subscribe("t.X")
            for size in (2 << 20, 1):
                await c.publish("t.X", bytes(size))
            reader = asyncio.ensure_future(events.__anext__())
            await asyncio.sleep(0)
            reader.cancel()
            await asyncio.wait([reader])
            equal(len((await events.__anext__()).payload), 2 << 20, "the first")
    asyncio.run(run())


def large_tasks_travel_inline_and_hold_up_no_others(scratch: pathlib.Path) -> None:
    broker, payload = Broker(scratch / "data"), bytes(1 << 20)

    async def run() -> None:
        async with hillock.Client(broker.url) as c:
            await c.request("queue create", "t.Full", settings={"length_max": 1})
            await c.submit("t.Full")
            refused = [asyncio.ensure_future(c.submit("t.Full", payload)) for _ in range(3)]

            *large, small = await asyncio.gather(*(c.submit("t.Large", payload) for _ in range(6)), c.submit("t.Large"))
            equal(sum(task < small for task in large) <= 2, True, "the small task has overtaken those that waited for their turn")
            equal([one.done() for one in refused], [False] * 3, "those for the full queue still wait")
            for one in refused:
                one.cancel()
            await asyncio.wait(refused)

            await c.submit("t.Large", payload + b"!")
            await c.publish("large.event", payload[:300_000])
    asyncio.run(run())

    (scratch / "payload").write_bytes(payload)
    broker.ask("submit", "t.Large", "--file", scratch / "payload")
    equal(broker.ask("stats")["blob_uploaded_bytes_total"], 300_000 + len(payload) + 1, "the bytes that went as blobs")


def refusals_are_exceptions_and_cost_nothing_else(scratch: pathlib.Path) -> None:
    with raises("INVALID_INPUT", "expected tcp://"):
        Client("amqp://x")
    with Client(Broker(scratch / "data").url) as c:
        c.request("queue create", "t.Small", settings={"length_max": 1, "inline_max": 100})
        first = c.submit("t.Small", bytes(1000), key="one")
        equal(c.submit("t.Small", key="one"), first, "the same key")
        with raises("QUEUE_FULL", "t.Small"):
            c.submit("t.Small", timeout=2)
        threading.Timer(0.1, c.cancel, [first]).start()
        second = c.submit("t.Small")
        for refused in (lambda: c.submit("t.X", priority=99), lambda: c.submit("t.X", require="a =="), lambda: c.directory(require="("),
                        lambda: c.call("t.X", require="("), lambda: c.subscribe("a*b*"), lambda: c.request("no verb"),
                        lambda: c.reserve("t.X", "("), lambda: c.serve("t.X", print, params={"hillock.x": 1})):
            with raises("INVALID_INPUT"):
                refused()
        with contextlib.suppress(ValueError):
            equal(c.submit("t.X", headers={"a": "x" * (2 << 20)}), None, "a head that no frame holds")
        with raises("PERMISSION"):
            c.publish("hillock.sys.x")
        with raises("NOT_FOUND"):
            c.result(99)
        c.serve("t.Small", lambda job: "fine")
        equal(c.result(second, WAIT_S), b"fine", "the one that has waited for room")
        tasks = [c.submit("t.Many") for _ in range(120)]
        equal([row["task"] for row in c.request("task list", "t.Many")["tasks"]], tasks, "all pages")
    with raises("CLOSED"):
        c.submit("t.X")


def specs_that_are_no_tables_come_as_bytes(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    with Client(broker.url) as c:
        task = c.submit("t.Waits")
        broker.run("task", "send", task, "approval", "--payload", "a marker")
        assert b"a marker" in c.request("task journal", tasks=[task])["specs"][0], "the journal has the message"

        broker.run("namespace", "pause", "shop", "--to", "b")
        equal([line.split()[:2] for line in c.request("vnet moves")["specs"]], [[b"shop", b"paused"]], "the moves")


def journals_and_namespaces_come_with_all_their_pages(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    with Client(broker.url) as c:
        task = c.submit("t.Waits")
        markers = [f"marker {number:03}." for number in range(30)]
        for marker in markers:
            broker.run("task", "send", task, "approval", "--payload", marker + "x" * 40_000)
        assert c.request("task journal", tasks=[task], limit=0)["next"], "the journal needs several pages"
        journal = b"".join(c.request("task journal", tasks=[task])["specs"])
        equal([marker for marker in markers if marker.encode() not in journal], [], "missing messages")

    names = {f"tenant{number}" for number in range(1001)}
    for name in names:
        with Client(broker.url, vnet=name) as c:
            c.submit("t.Waits")
    with Client(broker.url) as c:
        assert c.request("vnet list", limit=0)["next"], "the list needs several pages"
        equal(names - {row["name"] for row in c.request("vnet list")["stats"]}, set(), "missing namespaces")

        health = c.request("queue list", text="health")
        rows = [fact["value"] for fact in health["stats"] if fact["name"] == "row"]
        equal(rows, list(range(len(names) + 1)), "the queues that the facts are about")
        equal([fact["value"] for fact in health["stats"] if fact["name"] == "checked"], [len(rows)], "the totals")
        equal(health["count"], len(rows), "the count")


def holders_are_found_reserved_and_asked(scratch: pathlib.Path) -> None:
    url, params = Broker(scratch / "data").url, {"gpu": 'A "100", [x]', "gb": 80, "load": 0.5, "spot": True, "models": ["a]", "b"]}
    with Client(url) as c, Client(url) as other, c.watch("t.Who") as changes, c.reserve("t.Who", "gb > 40") as kept:
        equal((next(changes), next(kept)), ([], "waiting"), "at first")
        c.serve("t.Who", lambda job: "big", params=params)
        equal((next(changes)[0].params, next(kept)), (params, "active"), "with a holder")
        other.serve("t.Who", lambda job: "small", params={"gb": 8})
        equal([c.call(kept), c.call(c.directory("t.Who", {"gb": 8})[0]), c.call("t.Who", require={"gpu": params["gpu"]})],
              [b"big", b"small", b"big"], "answers")
        equal(sorted(c.stream("t.Who", all=True)), [b"big", b"small"], "of all")
        other.serve("t.Much", lambda job: (bytes(10_000) for _ in range(120)))
        equal(len(list(c.stream("t.Much"))), 120, "more parts than the first credit")
        with c.subscribe("t.Tick") as events:
            for number in range(600):
                other.publish("t.Tick", str(number))
            equal([int(next(events).payload) for _ in range(600)], list(range(600)), "more events than the first credit")


def an_operator_pauses_a_generator_and_drains_its_worker(scratch: pathlib.Path) -> None:
    def count(job: Any) -> Iterator[bytes]:
        while True:
            yield b"x"
            time.sleep(0.02)
    broker = Broker(scratch / "data")
    with Client(broker.url, name="mine") as c:
        entry, task = c.serve("t.Count", count), c.submit("t.Count")
        updates = c.updates(task, timeout=WAIT_S)
        for until, verb in ((b"x", "task pause"), (b"paused", "task step"), (b"paused", "task resume"), (b"x", "task cancel")):
            next(update for update in updates if update.data == until)
            c.request(verb, tasks=[task])
        with raises("CANCELLED"):
            list(updates)
        broker.run("worker", "drain", "mine")
        c.served(entry)


def tokens_are_shown_and_renewed_and_certificates_checked(scratch: pathlib.Path) -> None:
    certs = BUILD / "tests/certs"
    if not (certs / "done").exists():
        raise Skip("a build without TLS")
    broker = Broker(scratch / "data", flags=["--listen", "tls://127.0.0.1:0", "--listen", f"unix://{scratch}/s"],
                    tls_cert=certs / "server.pem", tls_key=certs / "server.key")
    url = broker.wait_for(r"tls://127\.0\.0\.1:\d+").group(0)
    with Client(f"unix://{scratch}/s") as c:
        token = broker.ask("principal", "add", "ops", "--admin", "--with-token")["secret"]
        c.submit("t.X")
    for place, words in ((broker.url, "credentials"), (url, "certificate")):
        with Client(place) as c, raises("PERMISSION", words):
            c.submit("t.X")
    with mock.patch.dict(os.environ, HILLOCK_TOKEN=token, HILLOCK_TLS_CA=str(certs / "ca.pem")), Client(url) as c:
        with Client(url, token=c.request("access token", spec={"lifetime_ms": 3000})["specs"][0]["secret"]) as short:
            def has_ended() -> bool:
                try:
                    short.request("queue list")
                except hillock.Error as error:
                    return "PERMISSION" in str(error)
                return False
            wait_until(has_ended, "the end of a token with a lifetime, although the client renews it")


def tls_settings_with_a_tcp_url_refuse_a_token_or_warn(scratch: pathlib.Path) -> None:
    broker, context = Broker(scratch / "data"), ssl.create_default_context()
    for url in broker.url, f"{broker.url.replace('tcp', 'tls')},{broker.url}":
        with raises("INVALID_INPUT", "would send the token in clear text"):
            Client(url, tls=context, token="secret")
    with mock.patch.dict(os.environ, HILLOCK_TOKEN="secret"), raises("INVALID_INPUT", "clear text"):
        Client(broker.url, tls=context)
    with unittest.TestCase().assertLogs("hillock", "WARNING") as logs:
        with Client(broker.url, tls=context) as c:
            c.submit("t.X")
        token = broker.ask("principal", "add", "ops", "--admin", "--with-token")["secret"]
        with mock.patch.dict(os.environ, HILLOCK_TLS_CA="ca.pem"), Client(broker.url, token=token) as c:
            c.submit("t.X")
    equal([record.getMessage() for record in logs.records],
          [f"the option tls is set, but {broker.url} is not encrypted; use a tls:// URL",
           f"HILLOCK_TLS_CA is set, but {broker.url} is not encrypted and sends the token in clear text; use a tls:// URL"], "warnings")


def a_frame_with_keys_has_as_many_tasks_as_the_table_says(_: pathlib.Path) -> None:
    from hillock._tasks import FRAME_BYTES, keyed_tasks_max

    for line in (ROOT / "tests/golden/keyed_frames.txt").read_text().splitlines():
        limit, head, tasks = map(int, line.split())
        equal(keyed_tasks_max({"frame_payload_max": limit}, bytes(head), FRAME_BYTES), tasks, line)


main([every_golden_frame_is_read_and_written_and_damage_is_an_error, over_cuts_each_task_is_taken_once_and_run_once,
      long_work_and_subscriptions_outlive_kill_9_of_the_broker, another_store_gives_no_result_of_a_stranger,
      it_follows_the_leader_from_one_url, blobs_go_on_over_cuts_also_from_a_pipe, refusals_are_exceptions_and_cost_nothing_else,
      holders_are_found_reserved_and_asked, an_operator_pauses_a_generator_and_drains_its_worker,
      tokens_are_shown_and_renewed_and_certificates_checked, a_file_goes_through_a_task_and_is_never_in_memory,
      a_reader_that_is_cancelled_in_a_download_gets_that_event_later, tls_settings_with_a_tcp_url_refuse_a_token_or_warn,
      specs_that_are_no_tables_come_as_bytes, journals_and_namespaces_come_with_all_their_pages,
      a_frame_with_keys_has_as_many_tasks_as_the_table_says, large_tasks_travel_inline_and_hold_up_no_others])
