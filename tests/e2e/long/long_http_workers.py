"""The example workers in Java, Ruby and PHP, also through kills, and HTTP workers with a full log or beside version 0.5.0.

Usage: run.py long_http_workers BUILD_DIR [TEST...]"""

import base64
import collections
import http.server
import json
import os
import pathlib
import random
import shutil
import signal
import subprocess
import threading
import time
from typing import Any, Optional

from broker import WAIT_S, Process, Skip, contains, equal, main, wait_until
from cluster import Cluster
from gateway import Gateway
from http_workers import TwoGateways
from long_upgrade import Mixed, release
from proxy import Proxy

ROOT = pathlib.Path(__file__).resolve().parents[3]
EXAMPLES = ROOT / "clientlib/examples/http"
GSON = pathlib.Path("/usr/share/java/gson.jar")
TYPE = "demo.v1.Upper"
LANGUAGES = "java", "ruby", "php"


class Workers:
    """One process of each example. The broker requires a token."""

    def __init__(self, scratch: pathlib.Path, lease: str) -> None:
        if not all(map(shutil.which, ("javac", "ruby", "php"))) or not GSON.exists():
            raise Skip("it needs Java, Gson, Ruby and PHP: tools/setup.sh full")
        subprocess.run(["javac", "-Xlint:all,-path", "-Werror", "-cp", GSON, "-d", scratch, EXAMPLES / "Worker.java"], check=True)
        self.commands = {"java": ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", f"{GSON}:{scratch}", "Worker"],
                         "ruby": ["ruby", "-w", EXAMPLES / "worker.rb"], "php": ["php", "-n", EXAMPLES / "worker.php"]}

        self.site = TwoGateways(scratch, closed=True, session_grace="5s", claim_wait="2s")
        self.site.ask("queue", "add", TYPE, "--lease", lease, "--max-attempts", 100)
        self.token = self.site.ask("principal", "add", "workers", "--with-token")["secret"]
        self.running: dict[str, Process] = {}

    def start(self, language: str, urls: Optional[list[str]] = None, **variables: str) -> None:
        urls = urls or random.sample([self.site.gateway.url, self.site.other.url], 2)
        environment = {"PATH": os.environ["PATH"], "HILLOCK_GATEWAYS": ",".join(urls), "HILLOCK_TOKEN": self.token, **variables}
        self.running[language] = Process(["sh", "-c", 'exec "$@" 2>>"$0"', self.site.scratch / f"{language}.log", *self.commands[language]],
                                         env=environment)

    def name(self, language: str) -> str:
        return f"{language}-{self.running[language].process.pid}"

    def submit(self, **payload: Any) -> int:
        return self.site.submit(kind=TYPE, payload=json.dumps(payload).encode())


def the_page_shows_the_whole_ruby_worker(_: pathlib.Path) -> None:
    source = (EXAMPLES / "worker.rb").read_text()
    contains((ROOT / "docs/guides/http-workers.md").read_text(), f"```ruby\n{source}```")
    assert len(source.splitlines()) < 120 and max(map(len, source.splitlines())) <= 110


def each_example_completes_fails_renews_and_stops(scratch: pathlib.Path) -> None:
    x = Workers(scratch, lease="3s")
    site = x.site
    for language in LANGUAGES:
        x.start(language)
        site.until(x.submit(text="hello"), state="done", result='{"text":"HELLO"}')
        site.until(x.submit(other=1), state="failed", code="INVALID_INPUT")
        site.until(site.submit(kind=TYPE, payload=b"{"), state="failed", code="INVALID_INPUT")

        large = x.submit(text="a" * 2_000_000)
        result = site.gateway.ask("GET", f"/v1/tasks/{large}/result?wait=25s", token=site.token).json
        equal(result == {"text": "A" * 2_000_000}, True, f"{language}: a large payload and result")
        site.until(x.submit(text="longer than the lease", seconds=4), state="done", failed=0)

        endless = x.submit(text="", seconds=3600)
        site.until(endless, state="started")
        site.ask("task", "cancel", endless)
        site.until(endless, state="cancelled")  # cancel_grace is longer than this wait

        wait_until(lambda: any(row["credit"] for row in site.ask("worker", "ls")), "its next poll")
        site.ask("worker", "drain", x.name(language))
        equal(x.running[language].end(), 1, f"{language}: the end of a drained worker")
        log = (scratch / f"{language}.log").read_text()
        said = "".join(line for line in log.splitlines() if "Timeout" not in line)  # a slow machine makes it repeat requests
        equal(json.loads(said)["error"]["code"], "WRONG_STATE", f"{language}: its only message")
    site.stop()


def each_example_finishes_or_returns_its_task_at_sigterm(scratch: pathlib.Path) -> None:
    x = Workers(scratch, lease="1m")
    site = x.site
    for language in LANGUAGES:
        status = 128 + signal.SIGTERM if language == "java" else 0
        for grace, seconds, options, state in ("600", 2, [], "done"), ("1", 3600, [], "ready"), ("1", 3, ["--at-most-once"], "done"):
            x.start(language, STOP_GRACE=grace)
            number = site.submit(*options, kind=TYPE, payload=json.dumps({"text": "a", "seconds": seconds}).encode())
            site.until(number, state="started")
            equal(x.running[language].end(signal.SIGTERM), status, f"{language}: its end")

            task = site.ask("task", "show", number)
            equal((task["state"], task["failed"]), (state, 0), f"{language}: a task of {seconds} s with {options}")
            if state == "ready":
                site.ask("task", "cancel", number)

        x.start(language)
        wait_until(lambda: x.name(language) in str(site.ask("worker", "ls")), "its poll")
        equal(x.running[language].end(signal.SIGTERM), status, f"{language}: the end of an idle worker")

        gateway = ScriptedGateway([(503, {})] * 10_000)
        x.start(language, [f"http://127.0.0.1:{gateway.server_port}"])
        wait_until(lambda: gateway.requests, "its first poll")
        equal(x.running[language].end(signal.SIGTERM), status, f"{language}: its end during an outage")
        gateway.shutdown()
    site.stop()


def the_php_example_works_without_pcntl(scratch: pathlib.Path) -> None:
    x = Workers(scratch, lease="1m")
    x.commands["php"][1:1] = ["-d", "disable_functions=pcntl_async_signals,pcntl_signal"]
    x.start("php")
    x.site.until(x.submit(text="hello"), state="done", result='{"text":"HELLO"}')
    x.site.stop()


def a_dead_workers_task_returns_within_its_lease(scratch: pathlib.Path) -> None:
    """It compares the broker's own times, so a slow test changes nothing."""
    x = Workers(scratch, lease="2s")
    site = x.site
    for language in LANGUAGES:
        x.start(language)
        number = x.submit(text="", seconds=3600)
        site.until(number, state="started", worker=x.name(language))
        x.running[language].kill_group()
        killed_ms = site.ask("task", "show", site.submit(kind="clock"))["submitted_ms"]

        failure = site.until(number, state="ready", failed=1)["attempts"][0]
        contains(str(failure), f"worker {x.name(language)} sent no heartbeat for 2000 ms")
        assert failure["time_ms"] - killed_ms <= 2000 + 1000, (failure, killed_ms)  # a second for the record of the failure
        site.ask("task", "cancel", number)
    site.stop()


def a_thousand_tasks_end_through_kills(scratch: pathlib.Path) -> None:
    x = Workers(scratch, lease="3s")
    site = x.site
    lines = "".join(json.dumps({"text": f"task {n}", "seconds": 0.03}) + "\n" for n in range(1000))
    first = site.other.ask("POST", f"/v1/submit/{TYPE}", lines, 202, token=site.token,
                           headers={"Content-Type": "application/x-ndjson"}).json["first"]
    for language in LANGUAGES:
        x.start(language)

    def kill_gateway() -> None:
        site.gateway.kill_group()
        site.gateway = Gateway(site.broker.url, port=site.gateway.port)

    def kill_worker(language: str) -> None:
        x.running[language].kill_group()
        x.start(language)

    def open_tasks() -> int:
        queue = site.ask("queue", "show", TYPE)
        return int(queue["ready"] + queue["scheduled"] + queue["leased"])

    kills = [site.new_broker, kill_gateway, *(lambda language=language: kill_worker(language) for language in LANGUAGES)] * 3
    for count, kill in enumerate(kills, 1):
        wait_until(lambda: open_tasks() <= 1000 - 55 * count, f"progress before kill {count}", 120, 0.1)
        kill()
    wait_until(lambda: open_tasks() == 0, "the last task", 120, 0.1)

    failures: collections.Counter[str] = collections.Counter()
    for n in range(1000):
        task = site.other.ask("GET", f"/v1/tasks/{first + n}", token=site.token).json
        equal((task["state"], task["result"]), ("done", f'{{"text":"TASK {n}"}}'), f"task {n}")
        failures.update(attempt["code"] for attempt in task.get("attempts", []))

    # A killed worker loses its one task. A killed gateway or broker can lose the response that carries a task, one for each worker.
    print(f"failed attempts: {dict(failures)}")
    assert set(failures) <= {"TIMEOUT"} and failures["TIMEOUT"] <= 9 + 6 * 3, failures
    equal([x.running[language].process.poll() for language in LANGUAGES], [None] * 3, "the workers still run")
    site.stop()


def each_example_leaves_a_silent_gateway_in_time(scratch: pathlib.Path) -> None:
    x = Workers(scratch, lease="9s")
    site = x.site
    for language in LANGUAGES:
        x.start(language, [site.gateway.url, site.other.url])
    wait_until(lambda: sum(row["credit"] for row in site.ask("worker", "ls")) == len(LANGUAGES), "their polls")

    numbers = [x.submit(text="", seconds=10) for _ in LANGUAGES]
    for number in numbers:
        site.until(number, state="started")
    answered = 'route="POST /v1/take",code="200"} 3'
    wait_until(lambda: answered in site.gateway.ask("GET", "/metrics", token=site.token).body.decode(), "the responses to the polls")
    site.gateway.process.send_signal(signal.SIGSTOP)
    for number in numbers:
        site.until(number, state="done", failed=0)
    site.gateway.process.send_signal(signal.SIGCONT)
    site.stop()


class ScriptedGateway(http.server.HTTPServer):
    """Gives each request the next of the responses, and notes its route and body."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            server: Any = self.server
            route = self.path.partition("?")[0].rpartition("/")[2]
            server.requests.append((route, self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()))
            status, value = server.responses.pop(0) if server.responses else (400, {})
            body = json.dumps(value).encode()
            self.send_response(status)
            self.send_header("Content-Length", str(len(body)))
            self.send_header("Connection", "close")
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, *_: Any, **__: Any) -> None:
            pass

    def __init__(self, responses: list[tuple[int, Any]]) -> None:
        super().__init__(("127.0.0.1", 0), self.Handler)
        self.responses = responses
        self.requests: list[tuple[str, str]] = []
        threading.Thread(target=self.serve_forever, daemon=True).start()


def each_example_releases_only_a_cancelled_task(scratch: pathlib.Path) -> None:
    task = {"id": 1, "lease": "L", "lease_ms": 3000}
    endless = task | {"payload": '{"text": "", "seconds": 3600}'}
    encoded = task | {"payload": base64.b64encode(b'{"text": "a"}').decode(), "payload_base64": True}
    script = [("take", 200, endless), ("extend", 403, {}), ("extend", 501, {}), ("extend", 200, {"cancelled": True}), ("release", 200, {}),
              ("take", 200, endless), ("extend", 409, {}),
              ("take", 200, encoded), ("complete", 200, {}), ("take", 409, {})]

    x = Workers(scratch, lease="3s")
    gateways = {language: ScriptedGateway([(status, value) for _, status, value in script]) for language in LANGUAGES}
    for language, gateway in gateways.items():
        x.start(language, [f"http://127.0.0.1:{gateway.server_port}"])
    for language, gateway in gateways.items():
        equal(x.running[language].process.wait(WAIT_S), 1, f"{language}: its end")
        equal(gateway.requests, [(route, '{"text":"A"}' if route == "complete" else "") for route, _, _ in script], language)
        gateway.shutdown()
    x.site.stop()


def a_drain_waits_for_the_end_of_a_long_task(scratch: pathlib.Path) -> None:
    site = TwoGateways(scratch)
    site.submit()
    task = site.take("type=echo&name=busy&lease=1h")
    site.ask("worker", "drain", "busy")
    site.nothing("type=echo&name=idle")
    wait_until(lambda: "idle" not in str(site.ask("worker", "ls")), "the end of a registration that has polled later", 120, 2)

    site.report(task, "complete")
    site.gateway.ask("POST", "/v1/take?type=echo&name=busy&wait=0", status=409)
    site.stop()


def leases_outlast_a_stall(scratch: pathlib.Path, **settings: str) -> None:
    """While both followers are stopped, the leader commits nothing. They go on before it gives up."""
    cluster = Cluster(scratch, cluster_election="12s", **settings).start()
    wait_until(lambda: cluster.call(["queue", "ls", "--timeout", "2s"]).returncode == 0, "the first election", 90, 0.5)
    leader = cluster.whole()
    followers = [cluster.nodes[name].process for name in cluster.followers()]
    gateway = Gateway(cluster.url(leader))

    def take() -> str:
        path = "/v1/take?type=echo&lease=3s"
        answer = wait_until(lambda: (got := gateway.ask("POST", path, status=None)).status == 200 and got, "a task")
        return f"/v1/leases/{answer.json['lease']}"

    def renew(leases: list[str], seconds: float) -> None:
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            for lease in leases:
                gateway.ask("POST", f"{lease}/extend")
            time.sleep(0.1)

    cluster.fill("echo", 4)
    renewed, *completed = (take() for _ in range(4))
    for follower in followers:
        follower.send_signal(signal.SIGSTOP)
    submits = [gateway.begin("POST", "/v1/submit/bulk", b"x" * 30_000) for _ in range(45)]
    renew([renewed, *completed], 1)
    sizes = 30_000, 30_000, 300_000  # the last becomes a blob
    outcomes = [gateway.begin("POST", f"{lease}/complete", b"x" * size) for lease, size in zip(completed, sizes)]
    renew([renewed], 4)  # longer than the leases
    for follower in followers:
        follower.send_signal(signal.SIGCONT)

    gateway.ask("POST", f"{renewed}/complete")
    equal([request.getresponse().status for request in outcomes + submits], [200] * 3 + [202] * 45, "the requests that have waited")
    assert cluster.ask("stats", at=leader)["submits_paused_total"] > 0
    gateway.stop()


def a_full_log_ends_no_lease(scratch: pathlib.Path) -> None:
    leases_outlast_a_stall(scratch, segment_size="256KiB", batch_size="128KiB", payload_max="32KiB")


def the_backlog_of_a_cluster_ends_no_lease(scratch: pathlib.Path) -> None:
    leases_outlast_a_stall(scratch)


def a_lease_waits_for_the_last_node_of_version_0_5(scratch: pathlib.Path) -> None:
    cluster = Mixed(scratch, release("0.5.0"))
    cluster.old = {"c"}
    cluster.start().whole()
    cluster.lead("a")
    gateway = Gateway(cluster.url("a"))
    number = gateway.ask("POST", "/v1/submit/echo?at-most-once", status=202).json["id"]
    contains(gateway.ask("POST", "/v1/take?type=echo", status=501).json["error"]["text"], "every node")
    wait_until(lambda: cluster.ask("task", "show", number)["state"] == "ready", "the task is back")

    cluster.end("c", signal.SIGTERM)
    cluster.old.clear()
    cluster.start("c").whole()
    task = wait_until(lambda: (got := gateway.ask("POST", "/v1/take?type=echo", status=None)).status == 200 and got.json, "the task")
    gateway.ask("POST", f"/v1/leases/{task['lease']}/complete")
    gateway.stop()


def version_0_5_opens_no_store_with_a_lease_and_takes_no_report(scratch: pathlib.Path) -> None:
    hillockd = release("0.5.0") / "sbin/hillockd"
    site = TwoGateways(scratch, claim_wait="0")  # a registration does not raise the format
    site.submit("--at-most-once")
    task = site.take()
    proxy = Proxy(site.broker.port, mute=b"\x01\x80\x00\x00")  # it drops the reply to a report
    behind = Gateway(proxy.url)
    in_flight = behind.begin("POST", f"/v1/leases/{task['lease']}/progress?done=0.5")
    site.until(task["id"], progress=0.5)
    site.broker.kill_group()

    refused = Process([hillockd, "--data", scratch / "data", "--listen", site.broker.url])
    equal(refused.end(), 2, "the release's start on that store")
    contains(refused.text, "format 6")

    proxy.mute = b""
    old = Process([hillockd, "--data", scratch / "empty", "--listen", site.broker.url])
    equal(in_flight.getresponse().status, 501, "a report that was under way")
    contains(site.report(task, "complete", status=501)["error"]["text"], "upgrade it")
    contains(site.other.ask("POST", "/v1/take?type=echo", status=501).json["error"]["text"], "upgrade it")
    equal(old.end(signal.SIGTERM), 0, "the release's end")
    behind.stop()
    site.stop()


main([the_page_shows_the_whole_ruby_worker, each_example_completes_fails_renews_and_stops, a_dead_workers_task_returns_within_its_lease,
      a_thousand_tasks_end_through_kills, each_example_leaves_a_silent_gateway_in_time, each_example_releases_only_a_cancelled_task,
      each_example_finishes_or_returns_its_task_at_sigterm, the_php_example_works_without_pcntl,
      a_drain_waits_for_the_end_of_a_long_task, a_full_log_ends_no_lease, the_backlog_of_a_cluster_ends_no_lease,
      a_lease_waits_for_the_last_node_of_version_0_5, version_0_5_opens_no_store_with_a_lease_and_takes_no_report])
