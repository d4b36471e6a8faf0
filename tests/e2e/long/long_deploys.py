"""Every kind of worker at an empty queue and under pm2, and the TypeScript library on Bun.

Usage: run.py long_deploys BUILD_DIR [TEST...]. HILLOCK_TEST_WORKERS=node,go narrows the kinds. It needs the npm registry."""

import functools
import json
import os
import pathlib
import platform
import shutil
import signal
import sys
import tempfile

import npm_tools
from broker import HILLOCK, Broker, Process, Skip, at_the_same_time, contains, equal, main, wait_until
from toolchains import ROOT, go, make_go_project, make_node_project, run

PROGRAMS = ROOT / "tests/e2e/deploys"
KINDS = os.environ.get("HILLOCK_TEST_WORKERS", "command,node,go,python,python-worker").split(",")
GAVE_UP = "has got no task"
SLOW = {"queue_backoff_min": "1h", "queue_backoff_max": "1h", "session_grace": "60s", "heartbeat": "5s"}
projects = tempfile.TemporaryDirectory()


@functools.cache
def project(language):
    folder = pathlib.Path(projects.name, language)
    folder.mkdir()
    if language == "go":
        make_go_project(folder)
        shutil.copy(PROGRAMS / "worker.go", folder)
        go("build", "-o", "worker", ".", folder=folder)
    else:
        make_node_project(folder)
        shutil.copy(PROGRAMS / "worker.mjs", folder)
    return folder


def bun():
    package = {"x86_64": "@oven/bun-linux-x64-baseline", "aarch64": "@oven/bun-linux-aarch64"}.get(platform.machine())
    if not package:
        raise Skip("Bun has no build for this processor")
    return npm_tools.installed("bun", f"{package}@1.3.14") / "node_modules" / package / "bin/bun"


class Site:
    """A broker and one kind of worker, which serves job.first and job.second. `hillock work` serves only the first."""

    def __init__(self, scratch, kind, **settings):
        self.kind, self.folder, self.settings = kind, scratch / kind, SLOW | settings
        self.folder.mkdir()
        self.broker = Broker(self.folder / "data", **self.settings)
        self.login = []
        self.env = {"HILLOCK_URL": self.broker.url, "APP": "job", "QUEUE": "", "TIMEOUT": "30", "STARTS": str(self.folder / "starts"),
                    "PYTHONPATH": f"{ROOT}/clientlib/python:{PROGRAMS}"}

    def ask(self, *args):
        return self.broker.ask(*args, *self.login)

    def submit(self, *options, kind="job.first", seconds=0):
        return self.ask("submit", kind, "-p", json.dumps({"seconds": seconds}), *options)["id"]

    def states(self, *tasks):
        return [self.ask("task", "show", task)["state"] for task in tasks]

    def log_in(self, *denied):
        """From now on, the test and the worker are in the namespace shop, where the worker lacks these verbs."""
        tokens = self.folder / "admin.token", self.folder / "worker.token"
        tokens[0].write_text(self.ask("principal", "add", "ops", "--admin", "--with-token", "--namespaces", "*")["secret"])
        self.login = ["--token-file", tokens[0], "--namespace", "shop"]
        tokens[1].write_text(self.ask("principal", "add", "worker", "--with-token", "--namespaces", "shop")["secret"])
        self.broker.run("acl", "add", "deny", "worker", ",".join(denied), "*", *self.login)
        self.env["HILLOCK_TOKEN_FILE"] = str(tokens[1])

    def command(self):
        if self.kind == "command":
            queue = ["--queue", self.env["QUEUE"]] if self.env["QUEUE"] else []
            return [HILLOCK, "work", f"{self.env['APP']}.first", *queue, "--exec", f"exec sh {PROGRAMS}/worker.sh", "--param", "size=1",
                    "--timeout", f"{self.env['TIMEOUT']}s", "--grace", "25s"]
        if self.kind == "python":
            return [sys.executable, PROGRAMS / "worker.py"]
        if self.kind == "python-worker":
            return [sys.executable, "-m", "hillock", "worker", "worker:app", "worker:other", "--processes", 1]
        if self.kind == "go":
            return [project("go") / "worker"]
        return [bun() if self.kind == "bun" else shutil.which("node"), project("node") / "worker.mjs"]

    def start(self):
        return Process([*self.command(), "--until-empty"], env=os.environ | self.env)

    def run(self):
        """Runs the worker to its end, and returns its log."""
        worker = self.start()
        wait_until(lambda: worker.process.poll() is not None, f"the end of {self.kind}", 90, 0.1)
        equal(worker.end(), 0, f"the exit status of {self.kind}, after {worker.text}")
        return worker.text

    def run_to_empty(self):
        if GAVE_UP in (log := self.run()):
            raise AssertionError(f"{self.kind} has not seen that its queue is empty: {log}")

    def has_started(self):
        return (self.folder / "starts").exists()


def for_each_kind(**settings):
    """Makes a test that runs for all kinds at once, because most of its time is waiting."""
    def decorate(check):
        @functools.wraps(check)
        def test(scratch):
            sites = [Site(scratch, kind, **settings) for kind in KINDS]
            for site in sites:
                site.command()  # builds it
            at_the_same_time(*(functools.partial(check, site) for site in sites))
        return test
    return decorate


@for_each_kind()
def it_runs_what_can_start_and_leaves_the_rest(site):
    site.log_in("submit", "control")
    foreign = site.submit("--require", "size == 2")
    elsewhere = site.broker.ask("submit", "job.first", "-p", "{}", *site.login[:2], "--namespace", "default")["id"]
    running = site.submit("--require", "size == 3")
    site.broker.worker("job.first", "exec sleep 600", "--param", "size=3", *site.login)
    wait_until(lambda: site.states(running) == ["started"], "another worker runs its task")

    # The second handler is idle for longer than a second, until the first has ended.
    slow = site.submit("--require", "size == 1", seconds=2)
    successor = site.submit("--after", slow, kind="job.first" if site.kind == "command" else "job.second")
    delayed, retried = site.submit("--delay", "1h"), site.submit(seconds=-1)
    site.run_to_empty()

    equal(site.states(slow, successor, delayed, retried, foreign, running), ["done", "done", "scheduled", "scheduled", "ready", "started"],
          site.kind)
    equal(site.broker.ask("task", "show", elsewhere, *site.login[:2], "--namespace", "default")["state"], "ready", "another namespace")


@for_each_kind()
def a_paused_or_missing_queue_is_empty(site):
    task = site.submit()
    site.broker.run("queue", "pause", "job.first")
    site.run_to_empty()
    equal(site.states(task), ["ready"], site.kind)


@for_each_kind()
def it_waits_for_a_rate_limit_also_under_an_alias(site):
    site.ask("type", "register", "job.first", "--alias", "old.first")
    site.ask("queue", "create", "job.first", "--rate", "1/4s")
    tasks = [site.submit() for _ in range(3)]
    site.env["APP"] = "old"
    site.run_to_empty()
    equal(site.states(*tasks), ["done"] * 3, site.kind)


@for_each_kind(claim_wait="12s")
def it_waits_for_tasks_that_a_restarted_broker_holds_back(site):
    lost = site.broker.worker("job.first", "true")
    site.ask("submit", "job.first", "--wait")
    lost.process.send_signal(signal.SIGSTOP)
    tasks = [site.submit("--require", "size == 1") for _ in range(3)]

    site.broker.end(signal.SIGKILL)
    site.broker = Broker(site.broker.data, port=site.broker.port, **site.settings)
    contains(site.broker.run("task", "why", tasks[2]), "claim_wait")
    site.run_to_empty()
    equal(site.states(*tasks), ["done"] * 3, site.kind)


@for_each_kind()
def an_unreachable_broker_is_a_failure(site):
    site.env["TIMEOUT"] = "5"
    site.ask("queue", "create", "job.first", "--rate", "1/min")
    first, _ = site.submit(), site.submit()
    worker = site.start()
    wait_until(lambda: site.states(first) == ["done"], "the first task has run")

    site.broker.end(signal.SIGKILL)
    for when, failing in ("later", worker), ("at the start", site.start()):
        wait_until(lambda: failing.process.poll() is not None, f"the end of {site.kind}", 60, 0.1)  # noqa: B023 (called at once)
        if failing.end() <= 0:
            raise AssertionError(f"{site.kind} has not failed without a broker {when}: {failing.text}")
        contains(failing.text, str(site.broker.port))


@for_each_kind()
def it_gives_up_on_types_that_it_does_not_serve(site):
    site.env["QUEUE"] = "shared"
    foreign, own = site.submit("--queue", "shared", kind="other.task"), site.submit("--queue", "shared")
    contains(site.run(), "are for other workers")
    equal(site.states(foreign, own), ["ready", "done"], site.kind)


@for_each_kind()
def without_the_permission_to_count_it_waits_longer(site):
    site.log_in("see", "monitor")
    site.ask("queue", "create", "job.first", "--rate", "1/4s")
    tasks = [site.submit() for _ in range(2)]
    contains(site.run(), "does not count")
    equal(site.states(*tasks), ["done"] * 2, site.kind)


def a_restart_by_pm2_costs_no_attempt(scratch):
    program = npm_tools.installed("pm2", "pm2@7.0.4") / "node_modules/.bin/pm2"
    (scratch / "pm2").mkdir()
    (scratch / "pm2/touch").touch()  # without it, pm2 asks the internet for its latest version

    def pm2(*args, env=None):
        variables = {"PM2_HOME": str(scratch / "pm2"), "PM2_DISABLE_VERSION_CHECK": "1"} | (env or {})
        run([program, *args], scratch, variables)

    try:
        for kind in KINDS:
            site = Site(scratch, kind, session_grace="200ms")
            task = site.submit(seconds=6)
            first, *rest = site.command()
            script = rest if kind == "node" else [first, "--interpreter", "none", *(["--", *rest] if rest else [])]
            pm2("start", "--name", kind, "--kill-timeout", 35000, *script, env=site.env)
            wait_until(site.has_started, f"{kind} runs the task", 60)

            pm2("restart", kind)
            wait_until(lambda: site.states(task)[0] in ("done", "scheduled"), "the task has ended or failed")  # noqa: B023 (called at once)
            shown = site.ask("task", "show", task)
            deliveries = 2 if kind == "command" else 1  # pm2 also sends its signal to the program
            equal((shown["state"], shown["acquired"], shown["failed"]), ("done", deliveries, 0), kind)
            pm2("delete", kind)
    finally:
        pm2("kill")


FORGETFUL = """
import asyncio, sys, threading, hillock

app = hillock.App("job")

async def fail(error):
    raise error

@app.register
async def neighbour():
    await asyncio.sleep(2)

@app.register
async def forget():
    await asyncio.sleep(0.5)
    asyncio.create_task(fail(RuntimeError("never retrieved")))
    threading.Thread(target=sys.exit).start()
    threading.Thread(target=lambda: 1 / 0).start()

if __name__ == "__main__":
    app.run(until_empty=True)
"""


def an_exception_that_python_never_retrieves_harms_no_neighbour(scratch):
    (scratch / "forgetful.py").write_text(FORGETFUL)
    site = Site(scratch, "python")
    for arguments in ["forgetful.py"], ["-m", "hillock", "worker", "forgetful", "--processes", 1, "--until-empty"]:
        tasks = [site.ask("submit", f"job.{name}", "-p", "{}")["id"] for name in ("neighbour", "forget")]
        contains(run([sys.executable, *arguments], scratch, site.env), "never retrieved")
        equal(site.states(*tasks), ["done"] * 2, "the tasks")


RELOADS = """
import importlib, logging, reloaded

logging.basicConfig()
with reloaded.app:
    pass
with importlib.reload(reloaded).app:
    logging.warning("the old app had stopped")
    with importlib.reload(reloaded).app:
        pass
"""


def python_warns_if_a_reloaded_app_still_serves(scratch):
    (scratch / "reloaded.py").write_text("import hillock\napp = hillock.App('job')\n@app.register\ndef first(): pass\n")
    before, after = run([sys.executable, "-c", RELOADS], scratch, Site(scratch, "python").env).split("the old app had stopped")
    equal("earlier definition" in before, False, "a warning without a rival")
    contains(after, "still serves an earlier definition of first")


def bun_runs_tasks(scratch):
    site = Site(scratch, "bun")
    tasks = [site.submit("--max-attempts", attempts) for attempts in (1, 2, 5)]
    site.run_to_empty()
    equal(site.states(*tasks), ["done"] * 3, "the tasks")


if __name__ == "__main__":
    main([it_runs_what_can_start_and_leaves_the_rest, a_paused_or_missing_queue_is_empty, it_waits_for_a_rate_limit_also_under_an_alias,
          it_waits_for_tasks_that_a_restarted_broker_holds_back, an_unreachable_broker_is_a_failure,
          it_gives_up_on_types_that_it_does_not_serve, without_the_permission_to_count_it_waits_longer, a_restart_by_pm2_costs_no_attempt,
          an_exception_that_python_never_retrieves_harms_no_neighbour, python_warns_if_a_reloaded_app_still_serves, bun_runs_tasks])
