"""The example workers in Java, Ruby and PHP, also through kills, and HTTP workers beside version 0.5.0.

Usage: run.py long_http_workers BUILD_DIR [TEST...]"""

import collections
import json
import os
import pathlib
import random
import shutil
import signal
import subprocess
from typing import Any

from broker import Process, Skip, contains, equal, main, wait_until
from gateway import Gateway
from http_workers import TwoGateways
from long_upgrade import release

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

    def start(self, language: str) -> None:
        urls = [self.site.gateway.url, self.site.other.url]
        random.shuffle(urls)
        environment = {"PATH": os.environ["PATH"], "HILLOCK_GATEWAYS": ",".join(urls), "HILLOCK_TOKEN": self.token}
        self.running[language] = Process(["sh", "-c", 'exec "$@" 2>>"$0"', self.site.scratch / f"{language}.log", *self.commands[language]],
                                         env=environment)

    def name(self, language: str) -> str:
        return f"{language}-{self.running[language].process.pid}"

    def submit(self, **payload: Any) -> int:
        return self.site.submit(kind=TYPE, payload=json.dumps(payload).encode())


def the_page_shows_the_whole_ruby_worker(_: pathlib.Path) -> None:
    source = (EXAMPLES / "worker.rb").read_text()
    contains((ROOT / "docs/guides/http-workers.md").read_text(), f"```ruby\n{source}```")
    assert len(source.splitlines()) < 60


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
        equal(json.loads((scratch / f"{language}.log").read_text())["error"]["code"], "WRONG_STATE", f"{language}: its only message")
    site.stop()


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


def version_0_5_refuses_them_and_requeues_their_tasks(scratch: pathlib.Path) -> None:
    prefix = release("0.5.0")
    site = TwoGateways(scratch, claim_wait="0")  # the store keeps its format
    number, task = site.submit(), site.take()
    site.broker.kill_group()

    (scratch / "old.conf").write_text("session_grace = 200ms\n")
    old = Process([prefix / "sbin/hillockd", "--data", scratch / "data", "--config", scratch / "old.conf", "--listen", site.broker.url])
    contains(site.report(task, "complete", status=501)["error"]["text"], "upgrade it")
    contains(site.other.ask("POST", "/v1/take?type=echo", status=501).json["error"]["text"], "upgrade it")
    site.until(number, state="ready")
    equal(old.end(signal.SIGTERM), 0, "the release's end")

    site.new_broker()
    site.report(task, "complete", status=409)
    site.report(site.take(), "complete")
    site.stop()


main([the_page_shows_the_whole_ruby_worker, each_example_completes_fails_renews_and_stops, a_dead_workers_task_returns_within_its_lease,
      a_thousand_tasks_end_through_kills, version_0_5_refuses_them_and_requeues_their_tasks])
