"""The gateway with a frozen or stopped broker, with silent nodes, and without a majority. Usage: BUILD_DIR [TEST...]"""

import concurrent.futures
import http.client
import os
import pathlib
import re
import select
import signal
import socket
import sys
from typing import Any

from broker import HILLOCK, Broker, Process, contains, equal, main, wait_until
from browser import Browser
from cluster import Cluster
from gateway import Gateway, WebSocket

QUICK = ("--timeout", "2s", "--worker-silence", "20s")
NEED_NO_BROKER = {"GET /healthz", "GET /metrics", "GET /v1/openapi.json", "DELETE /v1/login", "GET /"}
RESULT = "POST /_worker/tasks/result"
BODIES = {RESULT: {"task_id": "1.1.1", "worker_id": "1"}, "POST /_worker/workers/register": {"worker_id": "1", "supported_skills": ["t.A"]},
          "POST /_worker/events": {"worker_id": "1"}, "POST /v1/login": {"token": "any"}, "POST /skills/call": {"skill_name": "t.A"},
          "POST /_worker/auth/token/refresh": {"refresh_token": "any"}}
PACKAGE = pathlib.Path(__file__).resolve().parents[3] / "clientlib/python"
SUBMIT = """
import asyncio, sys, hillock
async def main():
    async with hillock.Client(sys.argv[1], timeout=4.9) as client:
        await client.submit("t.A", b"")
asyncio.run(main())
"""


def connect(gateway: Gateway, token: str = "") -> None:
    wait_until(lambda: gateway.ask("POST", "/v1/submit/t.A", status=None, token=token).status == 202, "a client")


def every_route_answers(gateway: Gateway, may_succeed: set[str]) -> dict[str, Any]:
    """Asks all routes of the table at once, with the longest wait where a route can wait. Returns the errors."""
    def ask(route: str) -> Any:
        method, path = route.split()
        target = re.sub(r"{\w+}", "1", path.replace("{digest}", "0" * 64))
        target += "?wait=1h" if path in ("/v1/tasks/{id}", "/v1/tasks/{id}/result", "/v1/submit/{type}") else ""
        connection = gateway.begin(method, target + ("?deadline=1h" if "/call/" in path else ""), BODIES.get(route))
        connection.sock.settimeout(45 if path.startswith("/_worker") else 15)
        try:
            response = connection.getresponse()
        except http.client.RemoteDisconnected:
            return equal(route, RESULT, "only a result is refused by a disconnect")
        except TimeoutError as error:
            raise AssertionError(f"{route} has no deadline") from error
        body = response.read()
        if response.status in (503, 504) and path != "/readyz":
            assert response.headers["Retry-After"], route
            assert method != "GET" or b"in_doubt" not in body, (route, body)
        else:
            assert response.status in (400, 404, 426, 503) or route in NEED_NO_BROKER | may_succeed, (route, response.status, body)
        return body
    paths = gateway.ask("GET", "/v1/openapi.json").json["paths"]
    routes = [f"{method.upper()} {path}" for path, methods in paths.items() for method in methods if method != "parameters"]
    assert len(routes) > 100, routes
    with concurrent.futures.ThreadPoolExecutor(len(routes)) as pool:
        return dict(zip(routes, pool.map(ask, routes)))


def every_route_has_a_deadline_at_a_frozen_and_at_a_stopped_broker(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", heartbeat="60s")
    gateway = Gateway(broker.url, *QUICK)
    connect(gateway)
    gateway.ask("GET", "/v1/queues")
    broker.process.send_signal(signal.SIGSTOP)
    contains(gateway.ask("POST", "/v1/queues/t.A/pause", status=504).body.decode(), '"in_doubt":true')
    errors = every_route_answers(gateway, {"GET /v1/login", "GET /readyz", "POST /_worker/auth/token", "POST /_worker/auth/token/refresh"})
    contains(errors["POST /v1/submit/{type}"].decode(), '"in_doubt":true')
    wait_until(lambda: gateway.ask("GET", "/readyz", status=None).status == 503, "not ready")
    broker.end(signal.SIGKILL)
    errors = every_route_answers(gateway, set())
    doubtful = {route for route, body in errors.items() if b"in_doubt" in (body or b"")}
    equal(doubtful - NEED_NO_BROKER - {"POST /v1/login"}, set(), "nothing was sent")
    gateway.stop()


def a_change_that_waited_too_long_for_a_thread_is_not_made(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", heartbeat="60s")
    gateway = Gateway(broker.url, *QUICK)
    connect(gateway)
    broker.process.send_signal(signal.SIGSTOP)
    callers = {f"q{i}": gateway.begin("POST", f"/v1/queues/q{i}") for i in range(30)}
    callers["q29"].sock.settimeout(12)  # its time in the line counts
    unknown = {name for name, caller in reversed(callers.items()) if b"in_doubt" in caller.getresponse().read()}
    broker.process.send_signal(signal.SIGCONT)
    wait_until(lambda: gateway.ask("POST", "/v1/queues/last", status=None).status in (200, 409), "the line is empty")
    assert len(unknown) < 20, unknown
    equal({row["name"] for row in broker.ask("queue", "ls")} - unknown, {"t.A", "last"}, "queues")
    gateway.stop()


def a_wait_outlasts_the_timeout_while_the_broker_answers(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", heartbeat="60s")
    gateway = Gateway(broker.url, *QUICK)
    connect(gateway)
    equal(gateway.ask("GET", "/v1/tasks/1?wait=7s").json["state"], "ready", "after the whole wait")
    gateway.stop()


def the_console_is_served_without_a_majority(scratch: pathlib.Path) -> None:
    cluster = Cluster(scratch).start()
    cluster.whole()
    token = cluster.ask("principal", "add", "ann", "--admin", "--with-token")["secret"]
    (scratch / "token").write_text(token)
    cluster.options = ["--token-file", scratch / "token"]
    cluster.whole()
    gateway = Gateway(cluster.urls(), *QUICK)
    connect(gateway, token)
    cookie = {"Cookie": gateway.ask("POST", "/v1/login", {"token": token}).headers["Set-Cookie"].split(";")[0]}
    cluster.run("queue", "create", "t.AfterLogin")
    wait_until(lambda: cluster.ask("stats", at="c")["queues"] == 2, "c has applied the login, which came before the second queue")
    cluster.end("ab")
    wait_until(lambda: gateway.ask("GET", "/readyz", status=None).status == 503, "no leader")
    for how in ({"token": token}, {"headers": cookie}):
        wait_until(lambda how=how: gateway.ask("GET", "/v1/login", status=None, **how).json.get("principal") == "ann", "the login check")
    wait_until(lambda: gateway.ask("GET", "/v1/login", status=None, token=token[:-2] + "00").status == 401, "a wrong token")
    equal(WebSocket(gateway, "/v1/live").status, 401, "without a token")
    live = WebSocket(gateway, "/v1/live", cookie)
    live.send({"id": 1, "get": "cluster", "every": 100})
    wait_until(lambda: [row["state"] for row in live.receive()["body"]] == ["down", "down", "up"], "the nodes")
    live.send({"id": 1, "stop": True})
    live.send({"id": 2, "get": "queues", "every": 100})
    wait_until(lambda: live.receive()["status"] == 503, "no queues")
    live.send({"heartbeat": 60000})
    equal(live.receive(), {"heartbeat": 60000, "broker": False}, "the heartbeat")
    cluster.start("a")
    wait_until(lambda: live.receive()["status"] == 200, "queues, on the same socket")
    gateway.stop()


def every_route_has_a_deadline_without_a_majority(scratch: pathlib.Path) -> None:
    cluster = Cluster(scratch).start()
    gateway = Gateway(cluster.urls(), *QUICK)
    connect(gateway)
    for name in cluster.followers():
        cluster.nodes[name].process.send_signal(signal.SIGSTOP)
    wait_until(lambda: gateway.ask("GET", "/readyz", status=None).status == 503, "no leader")
    every_route_answers(gateway, {"GET /v1/login", "GET /v1/cluster"})
    gateway.stop()


def two_frozen_nodes_of_five_stop_no_client(scratch: pathlib.Path) -> None:
    cluster = Cluster(scratch, "abcde").start()
    cluster.whole()
    cluster.lead("a")
    for name in "ab":
        cluster.nodes[name].process.send_signal(signal.SIGSTOP)
    gateway = Gateway(cluster.urls())
    connect(gateway)
    cluster.run("submit", "t.A")
    gateway.stop()


def later_clients_do_not_try_a_silent_address(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    with socket.create_server(("127.0.0.1", 0)) as silent:
        gateway = Gateway(f"tcp://127.0.0.1:{silent.getsockname()[1]},{broker.url}")
        connect(gateway)
        silent.accept()[0].close()
        for path in ("submit/t.A?vnet=other", "queues/q", "blobs"):
            assert gateway.ask("POST", f"/v1/{path}", b"", None).status < 300, path
        equal(select.select([silent], [], [], 0)[0], [], "connections to the silent address")
    gateway.stop()


def a_new_gateway_becomes_ready_behind_a_silent_address(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    token = broker.ask("principal", "add", "ann", "--admin", "--with-token")["secret"]
    with socket.create_server(("127.0.0.1", 0)) as silent:
        gateway = Gateway(f"tcp://127.0.0.1:{silent.getsockname()[1]},{broker.url}")
        wait_until(lambda: gateway.ask("GET", "/readyz", status=None).status == 200, "ready")
        silent.accept()[0].close()
        gateway.ask("GET", "/v1/queues", token=token)
        equal(select.select([silent], [], [], 0)[0], [], "connections to the silent address")
    gateway.stop()


def c_and_python_pass_two_silent_addresses_within_a_short_timeout(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    with socket.create_server(("127.0.0.1", 0)) as one, socket.create_server(("127.0.0.1", 0)) as two:
        urls = "".join(f"tcp://127.0.0.1:{silent.getsockname()[1]}," for silent in (one, two)) + broker.url
        equal(Process([HILLOCK, "--server", urls, "--timeout", "4900ms", "submit", "t.A"]).end(), 0, "the command")
        program = Process([sys.executable, "-B", "-c", SUBMIT, urls], env=os.environ | {"PYTHONPATH": str(PACKAGE)})
        equal((program.end(), program.text), (0, ""), "Python")


def questions_about_nodes_leave_threads_for_others(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", heartbeat="60s")
    gateway = Gateway(broker.url, "--timeout", "5m")
    gateway.ask("GET", "/v1/queues")
    broker.process.send_signal(signal.SIGSTOP)
    callers = [gateway.begin("GET", "/v1/cluster", token=f"console{i}") for i in range(10)]
    wait_until(lambda: b'waiting{kind="answer"} 10' in gateway.ask("GET", "/metrics").body, "all wait")
    contains(gateway.ask("POST", "/v1/tasks/x/retry", status=400).body.decode(), "invalid task ID")  # the command says so, on a thread
    broker.process.send_signal(signal.SIGCONT)
    for caller in callers:
        caller.getresponse().read()
    gateway.stop()


def metrics_keep_their_protection_without_the_broker(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    admin = broker.ask("principal", "add", "ann", "--admin", "--with-token")["secret"]
    (scratch / "token").write_text(admin)
    tenant = broker.ask("principal", "add", "bob", "--vnets", "lab", "--with-token", "--token-file", scratch / "token")["secret"]
    gateway = Gateway(broker.url, *QUICK)
    contains(gateway.ask("GET", "/metrics", token=admin).body.decode(), "broker_up 1\n")
    gateway.ask("GET", "/metrics", status=403, token=tenant)
    for number in (signal.SIGSTOP, signal.SIGKILL):
        broker.process.send_signal(number)
        text = gateway.ask("GET", "/metrics", token=admin).body.decode()
        contains(text, "broker_up 0\n")
        contains(text, 'code="403"')
        for token in ("", "wrong", tenant):
            assert gateway.ask("GET", "/metrics", status=None, token=token).status in (401, 503, 504), token
    gateway.stop()
    gateway = Gateway(broker.url, *QUICK)
    equal(gateway.ask("GET", "/metrics").body.decode().splitlines()[2:], ["hillock_gateway_broker_up 0"], "of a broker that it never saw")
    gateway.ask("GET", "/metrics", status=503, headers={"X-Forwarded-For": "192.0.2.1"})
    gateway.stop()


def an_event_source_outlasts_broker_and_gateway(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    gateway = Gateway(broker.url, *QUICK)
    connect(gateway)
    with Browser(scratch) as browser:
        browser.send("/url", url=f"{gateway.url}/healthz")
        browser.value("""window.got = {}, ['events?type=t.*', 'tasks/1/updates'].forEach(path => {
            const source = new EventSource(`/v1/${path}`), names = got[path] = [];
            for (const name of ['open', 'message', 'heartbeat', 'gap', 'failure', 'result'])
                source.addEventListener(name, () => names.push(name));
        })""")

        def both_get(name: str, times: int = 1) -> None:
            wait_until(lambda: all(names.count(name) >= times for names in browser.value("got").values()), name)
        both_get("heartbeat")
        equal(browser.value("Object.values(got).flat().includes('gap')"), False, "no gap so far")
        broker.end(signal.SIGKILL)
        both_get("failure", 2)
        broker = Broker(scratch / "data", port=broker.port)
        both_get("gap")
        gateway.stop()
        gateway = Gateway(broker.url, *QUICK, port=gateway.port)
        both_get("gap", 2)
        broker.run("publish", "t.E", "-p", "x")
        broker.run("work", "t.A", "--exec", "cat", "--count", 1)
        wait_until(lambda: browser.value("got['events?type=t.*'].includes('message') && got['tasks/1/updates'].includes('result')"), "data")
    gateway.stop()


main([every_route_has_a_deadline_at_a_frozen_and_at_a_stopped_broker, every_route_has_a_deadline_without_a_majority,
      a_change_that_waited_too_long_for_a_thread_is_not_made, a_wait_outlasts_the_timeout_while_the_broker_answers,
      the_console_is_served_without_a_majority, two_frozen_nodes_of_five_stop_no_client, later_clients_do_not_try_a_silent_address,
      questions_about_nodes_leave_threads_for_others, metrics_keep_their_protection_without_the_broker,
      a_new_gateway_becomes_ready_behind_a_silent_address, c_and_python_pass_two_silent_addresses_within_a_short_timeout,
      an_event_source_outlasts_broker_and_gateway])
