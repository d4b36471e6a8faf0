"""The column http of the worker table: a worker that follows docs/guides/http-workers.md, with a gateway of its own.

Usage: worker_http.py HILLOCK QUEUE. README.md has the contract. The table's proxies lie between the gateway and the broker."""

import contextlib
import http.client
import json
import os
import pathlib
import re
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from typing import Any, cast

from worker_job import job

from hillock import Cancelled, Context

LEASE_S, RENEW_S = 15, 0.5  # the lease outlasts the table's outages, and ends soon enough after a worker's death
REPEATED = (429, 502, 503, 504, 507)

hillock, queue = sys.argv[1:]
shared = f"&queue={os.environ['TABLE_SHARED_QUEUE']}" if "TABLE_SHARED_QUEUE" in os.environ else ""
TAKE = f"/v1/take?type={queue}&type={queue}.other{shared}&name={os.getpid()}@{queue}&lease={LEASE_S}s"

stopping, refused = threading.Event(), threading.Event()
open_polls: set[socket.socket] = set()


def start_gateway() -> tuple[subprocess.Popen[str], int]:
    tls = ["--tls-ca", os.environ["TABLE_TLS_CA"]] if "TABLE_TLS_CA" in os.environ else []
    gateway = subprocess.Popen([hillock, "gateway", "--listen", "http://127.0.0.1:0", *tls], stderr=subprocess.PIPE, text=True)
    assert gateway.stderr
    for line in gateway.stderr:
        if found := re.search(r"listens on http://127\.0\.0\.1:(\d+)", line):
            threading.Thread(target=sys.stderr.writelines, args=[gateway.stderr], daemon=True).start()
            return gateway, int(found[1])
        sys.stderr.write(line)
    sys.exit(gateway.wait())


def read_token() -> str:
    return pathlib.Path(os.environ["HILLOCK_TOKEN_FILE"]).read_text().strip()


def post(path: str, body: str = "") -> tuple[int, Any]:
    """Status 503 also stands for no response, and for the refusal of a token that has been replaced since."""
    token = read_token()
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=60)) as connection:
        connection.connect()
        link = connection.sock
        try:
            if path == TAKE:
                open_polls.add(link)
                if stopping.is_set():
                    return 204, None
            connection.request("POST", path, body, {"Authorization": f"Bearer {token}"})
            response = connection.getresponse()
            if response.status == 401 and token != read_token():
                return 503, None
            return response.status, json.loads(response.read() or "null")
        except (OSError, http.client.HTTPException):
            return 503, None
        finally:
            open_polls.discard(link)


class Attempt:
    """What the job needs of a Context."""

    def __init__(self, task: dict[str, Any]) -> None:
        self.attempt, self.last_attempt, self.lease = task["attempt"], task["last_attempt"], f"/v1/leases/{task['lease']}"
        self.deadline = time.monotonic() + task["execution_ms"] / 1000 if task["execution_ms"] else float("inf")
        self.must_stop, self.has_ended = threading.Event(), threading.Event()

    def check(self) -> None:
        if self.must_stop.is_set() or refused.is_set() or time.monotonic() > self.deadline:
            raise Cancelled("the attempt is over")

    def progress(self, done: float) -> None:
        post(f"{self.lease}/progress?done={done}")

    def renew(self) -> None:
        while not self.has_ended.wait(RENEW_S):
            status, answer = post(f"{self.lease}/extend")
            if status == 409 or (status == 200 and answer["cancelled"]):
                self.must_stop.set()

    def report(self, route: str, body: str) -> None:
        while post(f"{self.lease}/{route}", body)[0] in REPEATED:
            time.sleep(0.2)
        self.has_ended.set()


def run(task: dict[str, Any]) -> None:
    attempt = Attempt(task)
    threading.Thread(target=attempt.renew, daemon=True).start()
    try:
        outcome = "complete", job(task["payload"], cast(Context, attempt))
    except Cancelled:
        outcome = "fail?code=TIMEOUT" if time.monotonic() > attempt.deadline else "release", ""
    except RuntimeError as error:
        outcome = "fail", str(error)
    attempt.report(*outcome)


def stop(*_: object) -> None:
    """The gateway releases a task that was on its way to a closed poll."""
    stopping.set()
    for link in list(open_polls):
        with contextlib.suppress(OSError):
            link.shutdown(socket.SHUT_RDWR)


def slot() -> None:
    while not stopping.is_set():
        status, answer = post(TAKE)
        if status == 200:
            run(answer)
        elif status in REPEATED:
            time.sleep(0.2)
        elif status == 409:  # it is drained or stopped
            stop()
        elif status != 204:
            print(answer, file=sys.stderr)
            refused.set()
            stop()


def run_in_threads(function: Callable[[], None], count: int) -> None:
    threads = [threading.Thread(target=function) for _ in range(count)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()


signal.signal(signal.SIGTERM, stop)
gateway, port = start_gateway()
run_in_threads(slot, 1 if "TABLE_PREFETCH" in os.environ else 2)
signal.signal(signal.SIGTERM, signal.SIG_IGN)
gateway.terminate()
sys.exit(gateway.wait() or refused.is_set())
