"""long_client_slow_links.py BUILD_DIR [TEST...]: slow links over TLS, and transfers that outlast limits of 20 s and of a minute."""

import http.client
import json
import os
import random
import socket
import subprocess
import sys
import time

from broker import BUILD, RUN, Broker, Skip, at_the_same_time, equal, main, wait_until
from gateway import Gateway
from outbox import Outbox, Relay, require_outbox
from rxon_workers import Site, Worker
from slow_draws import WAIT_S, holds
from slow_link import SlowLink


def every_library_carries_slow_transfers_over_tls(_):
    if "HILLOCK_TLS:BOOL=ON" not in (BUILD / "CMakeCache.txt").read_text():
        raise Skip("this build has no TLS")

    for library in "client", "py", "node", "go":
        done = subprocess.run([sys.executable, "-B", RUN, f"scenarios_{library}_slow_links", BUILD,
                               "slow_transfers_outlast_the_timeout_of_the_client"],
                              env=os.environ | {"HILLOCK_E2E_TLS": str(BUILD / "tests/certs")}, capture_output=True, text=True, check=False)
        equal(done.returncode, 0, f"the exit status for {library}, after {done.stdout}{done.stderr}")


def an_outbox_row_may_take_longer_than_a_minute(scratch):
    require_outbox()
    box, size = Outbox(scratch, heartbeat="5s"), 700_000
    row = box.sql(f"SELECT hillock.submit('slow.Row', repeat('o', {size})::bytea)")
    link = SlowLink(box.broker.port, size / 70)
    Relay(link.url, box.url)

    wait_until(lambda: box.ask("status")["sent"] == 1 or link.passed["up"] > 1.1 * size, "the confirm", wait_s=WAIT_S, pause_s=1)
    holds(box.broker.run("task", "payload", box.task_of(row)), "o" * size, "the payload")
    equal((link.dials, link.passed["up"] < 1.1 * size), (1, True), "connections, and whether the row has travelled once")


def rxon_jobs_and_results_cross_a_slow_link(scratch):
    site, line = Site(scratch), "r" * 200_000
    site.gateway.stop()
    site.gateway = Gateway(SlowLink(site.broker.port, len(line) / 25).url, "--timeout", "5s", "--worker-silence", "15s")
    worker = Worker(site).register()
    number = site.submit()
    task = worker.ask("poll")

    def settle():
        answer = worker.begin("success", task, data={"text": line})
        answer.settimeout(WAIT_S)
        equal(worker.answer(answer), worker.fine, "the answer to the result")

    def submit():
        job = site.gateway.ask("POST", "/api/v1/other", {"text": line[:80_000]}, status=202, token=site.token)
        equal(bool(json.loads(job.body)["job_id"]), True, "the job has an id")

    at_the_same_time(settle, submit)
    site.until(number, state="done")


def an_http_client_may_read_slowly_for_longer_than_a_minute(scratch):
    """The kernel's buffer takes megabytes, so the gateway cannot write for all that time."""
    broker, content = Broker(scratch / "data", heartbeat="1m"), random.Random(1).randbytes(12 << 20)
    (scratch / "content").write_bytes(content)
    task = broker.run("submit", "slow.Large", "--file", scratch / "content", "-o", "id").strip()

    connection = http.client.HTTPConnection("127.0.0.1", Gateway(broker.url).port, timeout=WAIT_S)
    connection.sock = socket.socket()
    connection.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 8192)
    connection.sock.connect((connection.host, connection.port))
    connection.request("GET", f"/v1/tasks/{task}/payload")
    answer, pieces = connection.getresponse(), []
    for _ in range(70):
        pieces.append(answer.read(4096))
        time.sleep(1)

    equal(b"".join([*pieces, answer.read()]) == content, True, "the payload is whole")


main([every_library_carries_slow_transfers_over_tls, an_outbox_row_may_take_longer_than_a_minute, rxon_jobs_and_results_cross_a_slow_link,
      an_http_client_may_read_slowly_for_longer_than_a_minute])
