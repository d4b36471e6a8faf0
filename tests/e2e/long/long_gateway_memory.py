"""A fleet with large tasks at a gateway that has the Helm chart's limits. Usage: run.py long_gateway_memory BUILD_DIR [TEST...]"""

import base64
import concurrent.futures
import http.client
import json
import os
import pathlib
import re
import signal
import socket
import time
from typing import Any

from broker import HILLOCK, WAIT_S, contains, equal, main, wait_until
from rxon_workers import Site

FLEET = 200
LIMITS = "--bodies-max", "32MiB", "--sockets-max", "2048"
GROWTH_MAX_MIB = 128  # half of the chart's limit. The tasks of a test, or their JSON, are much larger


class Fleet(Site):
    def __init__(self, scratch: pathlib.Path, **settings: str) -> None:
        super().__init__(scratch, *LIMITS, **settings)
        self.idle_mib = self.peak_mib()

    def peak_mib(self) -> int:
        status = pathlib.Path(f"/proc/{self.gateway.process.pid}/status").read_text()
        return int(re.findall(r"VmHWM:\s+(\d+)", status)[0]) >> 10

    def begin(self, method: str, path: str) -> http.client.HTTPConnection:
        """As on a real network, little of the response leaves the gateway before it is read."""
        connection = http.client.HTTPConnection("127.0.0.1", self.gateway.port)
        connection.sock = socket.socket()
        connection.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 64 << 10)
        connection.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 1400)
        connection.sock.settimeout(4 * WAIT_S)
        connection.sock.connect(("127.0.0.1", self.gateway.port))
        connection.request(method, path)
        return connection

    def stop(self) -> None:
        grown = self.peak_mib() - self.idle_mib
        print(f"the gateway has grown by {grown} MiB")
        is_sanitized = b"__asan_init" in HILLOCK.read_bytes()  # then freed memory is not used again at once
        assert grown < GROWTH_MAX_MIB or is_sanitized, grown
        self.gateway.stop()


def take_all(site: Fleet, names: int, payload: bytes) -> None:
    site.ask("queue", "add", "scan")
    site.ask("queue", "pause", "scan")
    (site.scratch / "lines").write_bytes((payload + b"\n") * FLEET)
    site.broker.run("submit", "scan", "--lines", "--file", site.scratch / "lines", "--at-most-once")

    polls = [site.begin("POST", f"/v1/take?type=scan&name=w{n % names}&wait=2m&lease=10m") for n in range(FLEET)]
    wait_until(lambda: sum(row["credit"] for row in site.ask("worker", "ls")) == FLEET, "all polls")
    site.ask("queue", "resume", "scan")
    time.sleep(1)  # nobody reads

    def read(poll: http.client.HTTPConnection) -> Any:
        task = json.loads(poll.getresponse().read())
        equal((base64.b64decode(task["payload"]) if task.get("payload_base64") else task["payload"].encode()) == payload, True, "a payload")
        return task["id"]

    with concurrent.futures.ThreadPoolExecutor(FLEET) as threads:
        equal(len(set(threads.map(read, polls))), FLEET, "different tasks")
    site.stop()


def workers_with_names_of_their_own_take_large_tasks(scratch: pathlib.Path) -> None:
    take_all(Fleet(scratch), FLEET, b"\xff" * 1_000_000)


def workers_with_one_name_take_large_tasks(scratch: pathlib.Path) -> None:
    take_all(Fleet(scratch), 1, b"a" * 1_000_000)


def tasks_grow_sixfold_as_json(scratch: pathlib.Path) -> None:
    take_all(Fleet(scratch), FLEET // 10, b"\x01" * 200_000)


def large_tasks_come_from_the_blob_store(scratch: pathlib.Path) -> None:
    take_all(Fleet(scratch, blob_threshold="256KiB"), FLEET // 2, b"\xff" * 1_000_000)


def a_small_task_passes_large_ones_that_wait_for_memory(scratch: pathlib.Path) -> None:
    site = Fleet(scratch)
    polls = [site.begin("POST", f"/v1/take?type=echo&name=w{n}&wait=2m") for n in range(30)]
    wait_until(lambda: sum(row["credit"] for row in site.ask("worker", "ls")) == len(polls), "all polls")
    for _ in polls:
        site.submit(payload=b"\x01" * 1_000_000)

    number = site.submit(kind="small")
    equal(site.gateway.ask("POST", "/v1/take?type=small").json["id"], number, "the small task")
    assert len(site.ask("task", "ls", "--type", "echo", "--state", "started")) < len(polls), "none has waited"

    site.submit(payload=b"\x01" * 1_000_000)
    site.gateway.ask("POST", "/v1/take?type=echo&name=late&wait=1s", status=204)

    for poll in polls:
        poll.close()
    wait_until(lambda: site.ask("queue", "show", "echo")["ready"] == len(polls) + 1, "the tasks of the ended polls")
    equal(site.gateway.ask("POST", "/v1/take?type=echo").json["payload"] == "\x01" * 1_000_000, True, "a large task afterwards")
    site.stop()


def a_poll_without_a_wait_is_not_empty_for_lack_of_memory(scratch: pathlib.Path) -> None:
    site = Fleet(scratch)
    polls = [site.begin("POST", f"/v1/take?type=echo&name=w{n}&wait=2m") for n in range(30)]
    wait_until(lambda: sum(row["credit"] for row in site.ask("worker", "ls")) == len(polls), "all polls")
    for _ in polls:
        site.submit(payload=b"\x01" * 1_000_000)

    site.submit(kind="first", payload=b"a" * 1_000_000)
    refused = site.begin("POST", "/v1/take?type=first&wait=0").getresponse()
    equal((refused.status, refused.getheader("Retry-After")), (503, "1"), "a poll that gets no memory in time")
    contains(refused.read().decode(), "--bodies-max")

    number = site.submit(kind="second", payload=b"a" * 1_000_000)
    patient = site.begin("POST", "/v1/take?type=second&wait=0")
    wait_until(lambda: site.ask("queue", "show", "second")["leased"] == 1, "the delivery")
    for poll in polls:
        poll.close()
    equal(json.loads(patient.getresponse().read())["id"], number, "a poll that gets memory while it waits")
    site.stop()


def polls_that_wait_for_memory_outlast_the_broker(scratch: pathlib.Path) -> None:
    site = Fleet(scratch, session_grace="2s", claim_wait="1s")
    polls = [site.begin("POST", f"/v1/take?type=echo&name=w{n}&wait=2m&lease=10m") for n in range(30)]
    wait_until(lambda: sum(row["credit"] for row in site.ask("worker", "ls")) == len(polls), "all polls")
    numbers = {site.submit(payload=b"\x01" * 1_000_000) for _ in polls}
    site.new_broker()

    with concurrent.futures.ThreadPoolExecutor(len(polls)) as threads:
        responses = list(threads.map(lambda poll: poll.getresponse().read(), polls))
    taken = [task["id"] for task in (json.loads(response or "{}") for response in responses) if "id" in task]
    while len(taken) < len(numbers):  # the restart can end a poll whose lease was not stored yet
        taken.append(site.gateway.ask("POST", "/v1/take?type=echo").json["id"])
    equal(sorted(taken), sorted(numbers), "each task once")
    site.stop()


def workers_download_blobs(scratch: pathlib.Path) -> None:
    site = Fleet(scratch)
    blobs = [os.urandom(size) for size in (2_000_000, 2_000_000, 2_000_000, 500_000)]
    digests = [site.gateway.ask("POST", "/v1/blobs", blob).json["digest"] for blob in blobs]
    downloads = [site.begin("GET", f"/v1/blobs/{digests[n % len(blobs)]}/get") for n in range(FLEET)]
    time.sleep(1)  # nobody reads

    site.submit(payload=b"a" * 1_000_000)
    equal(len(site.gateway.ask("POST", "/v1/take?type=echo").json["payload"]), 1_000_000, "a large task beside them")
    for n, download in reversed(list(enumerate(downloads))):  # the last ones do not wait for the first
        equal(download.getresponse().read() == blobs[n % len(blobs)], True, f"download {n}")
    site.stop()


def results_count_until_the_broker_has_them(scratch: pathlib.Path) -> None:
    site = Site(scratch, "--body-max", "256KiB", "--bodies-max", "1MiB")
    leases = []
    for _ in range(4):
        site.submit()
        leases.append(f"/v1/leases/{site.gateway.ask('POST', '/v1/take?type=echo').json['lease']}")
    site.gateway.ask("POST", f"{leases[0]}/extend")

    site.broker.process.send_signal(signal.SIGSTOP)
    waiting = []
    for lease in leases:
        waiting.append(site.gateway.begin("POST", f"{lease}/complete", b"x" * 200_000))
        site.gateway.ask("GET", "/healthz")
        time.sleep(0.2)
    for _ in range(200):  # a refusal must not use up the budget for good
        equal(site.gateway.begin("POST", f"{leases[0]}/complete", b"x" * 200_000).getresponse().status, 429, "a result over the budget")
    site.broker.process.send_signal(signal.SIGCONT)

    statuses = [request.getresponse().status for request in waiting]
    assert set(statuses) == {200, 429}, statuses
    for lease in leases:
        site.gateway.ask("POST", f"{lease}/complete", b"x" * 200_000)
    site.gateway.stop()


main([workers_with_names_of_their_own_take_large_tasks, workers_with_one_name_take_large_tasks, tasks_grow_sixfold_as_json,
      large_tasks_come_from_the_blob_store, a_small_task_passes_large_ones_that_wait_for_memory, workers_download_blobs,
      polls_that_wait_for_memory_outlast_the_broker, results_count_until_the_broker_has_them,
      a_poll_without_a_wait_is_not_empty_for_lack_of_memory])
