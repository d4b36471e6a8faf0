"""The benchmark's program for HTTP, which follows the guides of the HTTP API and of HTTP workers. README.md has the contract."""

import concurrent.futures
import http.client
import json
import os
import signal
import sys
import threading
import time
import urllib.parse
from typing import NamedTuple

from job import NAME, Job, Submission, note

GATEWAY = urllib.parse.urlsplit(os.environ["GATEWAY_URL"]).netloc
REQUESTS_AT_ONCE, RENEWAL_S, POLL_WAIT = 4, 1, "2s"
TRY_AGAIN = {0, 429, 502, 503, 504, 507}
stopping, own = threading.Event(), threading.local()


class Response(NamedTuple):
    status: int  # 0: none came
    body: bytes
    cursor: str = ""


def request(path: str, body: bytes | None = None) -> Response:
    """Each thread keeps one connection. Without a body, it is a GET."""
    if not hasattr(own, "connection"):
        own.connection = http.client.HTTPConnection(GATEWAY)
    try:
        own.connection.request("GET" if body is None else "POST", path, body, {"Content-Type": "application/octet-stream"})
        response = own.connection.getresponse()
        answer = Response(response.status, response.read(), response.getheader("X-Next-Cursor", ""))
    except (OSError, http.client.HTTPException) as error:
        own.connection.close()
        answer = Response(0, repr(error).encode())

    if not 200 <= answer.status < 300:
        print(path, answer.status, answer.body[:300], file=sys.stderr)
    return answer


def insist(path: str, body: bytes | None = b"") -> Response:
    while (response := request(path, body)).status in TRY_AGAIN:
        time.sleep(0.2)
    return response


def wait_under_lease(lease: str, seconds: float) -> bool:
    """False if the task was cancelled, or its lease has ended."""
    end = time.monotonic() + seconds
    while end - time.monotonic() > RENEWAL_S:
        time.sleep(RENEWAL_S)
        renewal = insist(f"{lease}/extend")
        if renewal.status == 409 or json.loads(renewal.body).get("cancelled"):
            return False
    time.sleep(max(0, end - time.monotonic()))
    return True


def attempt(lease: str, payload: str | dict[str, str], number: int) -> tuple[str, bytes]:
    """Returns the route that ends the attempt, and its body."""
    job = Job(payload.encode() if isinstance(payload, str) else insist(f"/v1/blobs/{payload['blob']}/get", None).body)
    if not job.is_whole:
        return "fail?code=PERMANENT", b"the payload has another size"
    if job.fails(number):
        return "fail", b"the first attempt fails"

    note("began", job.number, job.kind)
    return ("complete", job.finish()) if wait_under_lease(lease, job.seconds) else ("release", b"")


def poll(task_type: str) -> None:
    while not stopping.is_set():
        response = insist(f"/v1/take?type={task_type}&name={NAME}&wait={POLL_WAIT}&lease=15s")
        if response.status == 200:
            task = json.loads(response.body)
            lease = f"/v1/leases/{task['lease']}"
            route, body = attempt(lease, task["payload"], task["attempt"])
            insist(f"{lease}/{route}", body)
        elif response.status != 204:
            os._exit(1)


def work(task_type: str, concurrency: str, _: str) -> None:
    """An HTTP worker has no prefetch."""
    signal.signal(signal.SIGTERM, lambda *_: stopping.set())
    threads = [threading.Thread(target=poll, args=(task_type,)) for _ in range(int(concurrency))]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()


def submit(order: Submission, pool: concurrent.futures.Executor) -> tuple[int, int]:
    def submit_one(number: int) -> bool:
        response = request(f"/v1/submit/{order.type}{'?retention=10m' if order.result_size else ''}", order.payload(number))
        if response.status != 202 or not order.result_size:
            return response.status == 202

        path = f"/v1/tasks/{json.loads(response.body)['id']}/result?wait=30s"
        while (response := insist(path, None)).status == 202:
            continue
        return response.status == 200 and len(response.body) == order.result_size

    good = sum(pool.map(submit_one, order.numbers))
    return good, len(order.numbers) - good


def list_tasks(queue: str) -> tuple[int, int]:
    page, rows = request("/v1/queues"), 0
    while page.status == 200:
        page = request(f"/v1/tasks?queue={queue}{f'&cursor={page.cursor}' if page.cursor else ''}")
        rows += len(json.loads(page.body)) if page.status == 200 else 0
        if page.status == 200 and not page.cursor:
            return rows, 0
    return 0, 1


def produce() -> None:
    pool = concurrent.futures.ThreadPoolExecutor(REQUESTS_AT_ONCE)
    note("ready")
    for verb, *words in map(str.split, sys.stdin):
        note("answer", *(list_tasks(*words) if verb == "list" else submit(Submission(words), pool)))


{"work": work, "produce": produce}[sys.argv[1]](*sys.argv[2:])
