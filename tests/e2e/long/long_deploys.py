"""Every kind of worker at an empty queue and under pm2, and the TypeScript library at a crash and on Bun.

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
from toolchains import ROOT, go, make_go_project, make_node_project, node_package, node_tests, run

PROGRAMS = ROOT / "tests/e2e/deploys"
KINDS = os.environ.get("HILLOCK_TEST_WORKERS", "command,node,go,python,python-worker").split(",")
TASKS_REMAIN = 3  # the exit status of the commands, which the programs in PROGRAMS choose too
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
        for program in PROGRAMS.glob("*.mjs"):
            shutil.copy(program, folder)
    return folder


def bun():
    package = {"x86_64": "@oven/bun-linux-x64", "aarch64": "@oven/bun-linux-aarch64"}.get(platform.machine())
    if not package:
        raise Skip("Bun has no build for this processor")
    return npm_tools.installed("bun", f"{package}@1.5.0") / "node_modules" / package / "bin/bun"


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

    def run(self, status=0):
        """Runs the worker to its end, and returns its log."""
        worker = self.start()
        wait_until(lambda: worker.process.poll() is not None, f"the end of {self.kind}", 90, 0.1)
        equal(worker.end(), status, f"the exit status of {self.kind}, after {worker.text}")
        return worker.text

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
    contains(site.run(), 'queue "job.first" still has 1 ready task, waiting for a worker with other parameters')

    equal(site.states(slow, successor, delayed, retried, foreign, running), ["done", "done", "scheduled", "scheduled", "ready", "started"],
          site.kind)
    equal(site.broker.ask("task", "show", elsewhere, *site.login[:2], "--namespace", "default")["state"], "ready", "another namespace")


@for_each_kind()
def a_paused_or_missing_queue_is_empty(site):
    task = site.submit()
    site.broker.run("queue", "pause", "job.first")
    contains(site.run(), 'queue "job.first" still has 1 ready task, waiting for the queue to be resumed')
    equal(site.states(task), ["ready"], site.kind)


@for_each_kind()
def it_waits_for_a_rate_limit_also_under_an_alias(site):
    site.ask("type", "register", "job.first", "--alias", "old.first")
    site.ask("queue", "create", "job.first", "--rate", "1/4s")
    tasks = [site.submit() for _ in range(3)]
    site.env["APP"] = "old"
    equal("still has" in site.run(), False, f"a warning of {site.kind} about an empty queue")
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
    site.run()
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
def a_task_that_a_limit_holds_for_over_ten_minutes_counts_as_delayed(site):
    site.ask("queue", "create", "job.first", "--rate", "1/h")
    tasks = [site.submit() for _ in range(3)]
    warning = '''queue "job.first" still has 2 ready tasks, waiting for the queue's rate limit'''
    equal(site.run().count(warning), 1, f"warnings of {site.kind}")
    equal(site.states(*tasks), ["done", "ready", "ready"], site.kind)


@for_each_kind()
def the_warning_names_the_limit_of_a_flow_key(site):
    site.ask("type", "register", "job.first", "--alias", "old.first")
    site.ask("queue", "create", "job.first", "--key-rate", "1/h")
    for _ in range(2):
        site.submit("--flow-key", "acme")
    site.env["APP"] = "old"
    contains(site.run(), 'queue "job.first" still has 1 ready task, waiting for the rate limit of a flow key')


@for_each_kind()
def giving_up_on_tasks_is_a_failure(site):
    """One is of a type that the worker does not serve, and one waits for a slow rate limit. Both workers wait at the same time."""
    site.ask("queue", "create", "job.first", "--rate", "1/5min")
    limited = [site.submit() for _ in range(2)]
    shared = [site.submit("--queue", "shared"), site.submit("--queue", "shared", kind="other.task")]
    workers = [site.start()]
    site.env["QUEUE"] = "shared"
    workers.append(site.start())

    for worker in workers:
        wait_until(lambda: worker.process.poll() is not None, f"the end of {site.kind}", 90, 0.1)  # noqa: B023 (called at once)
        equal(worker.end(), TASKS_REMAIN, f"the exit status of {site.kind}, after {worker.text}")
        contains(worker.text, "tasks remain")
    equal(site.states(*limited, *shared), ["done", "ready"] * 2, site.kind)


@for_each_kind()
def a_refused_count_is_a_failure_at_once(site):
    site.log_in("see", "monitor")
    site.ask("queue", "create", "job.first", "--rate", "1/20s")
    tasks = [site.submit() for _ in range(2)]
    log = site.run(5 if site.kind == "command" else 1)
    contains(log, "cannot tell whether")
    contains(log, "monitor")
    equal(site.states(*tasks), ["done", "ready"], site.kind)


class Crash:
    """Runs crash.mjs with two neighbours, of which the second is an at-most-once task, and then causes the fault."""

    def __init__(self, folder, fault, *listener):
        self.broker = Broker(folder, session_grace="200ms")
        self.neighbours = [self.in_b("submit", "job.neighbour", "-p", "0", *options)["id"] for options in ([], ["--never-again"])]
        self.env = {"HILLOCK_URL": self.broker.url, "PYTHONPATH": f"{ROOT}/clientlib/python"}
        self.worker = Process([shutil.which("node"), project("node") / "crash.mjs", *listener], env=os.environ | self.env)
        wait_until(lambda: self.states() == ["started"] * 2, "the neighbours run", 60, 0.1)
        self.broker.ask("submit", "fault", "-p", json.dumps(fault), "--namespace", "a")

    def in_b(self, *args):
        return self.broker.ask(*args, "--namespace", "b")

    def states(self):
        return [self.in_b("task", "show", task)["state"] for task in self.neighbours]

    def records(self, status):
        """What `hillock task show` prints for the neighbours once the worker has ended."""
        wait_until(lambda: self.worker.process.poll() is not None and "started" not in self.states(), "the neighbours have ended", 60, 0.1)
        equal(self.worker.end(), status, "the exit status")
        return [self.broker.run("task", "show", task, "--namespace", "b") for task in self.neighbours]


def a_crash_of_node_is_explained_without_the_data_of_another_task(scratch):
    for fault, listener, status, cause in [
        ("rejection", [], 1, "the worker crashed while this task ran: unhandled rejection of Declined; its standard error has"),
        ("exception", [], 1, "the worker crashed while this task ran: uncaught exception of Declined; its standard error has"),
        ("value", [], 1, "the worker crashed while this task ran: unhandled rejection"),
        ("exception", ["uncaughtException", "7"], 7, "the worker exited with code 7 while this task ran"),
    ]:
        crash = Crash(scratch / f"{fault}{status}", fault, *listener)
        for task, record in zip(crash.neighbours, crash.records(status)):
            whole = record + json.dumps(crash.in_b("task", "show", task))
            equal([word for word in ("secret", "crash.mjs:") if word in whole], [], f"leaked into {whole}")
            contains(record, cause)
        if not listener:
            contains(crash.worker.text, "secret message" if fault != "value" else "ERR_UNHANDLED_REJECTION")


SHOWS_DELIVERY = """
import os, hillock
from hillock._worker._work import Worker

def show(_, delivery):
    print({flag: delivery[flag] for flag in ("start_alone", "await_start")}, flush=True)
    os._exit(0)

Worker.on_deliver = show
app = hillock.App("job", namespace="b")

@app.register
def neighbour(): pass

app.run(until_empty=True)
"""


def a_crash_of_node_counts_as_a_lost_worker(scratch):
    crash = Crash(scratch / "data", "rejection")
    for record in crash.records(1):
        contains(record, "connection closed")

    retried, at_most_once = (crash.in_b("task", "show", task) for task in crash.neighbours)
    equal((retried["failed"], at_most_once["state"]), (1, "lost"), "the neighbours")
    contains(run([sys.executable, "-c", SHOWS_DELIVERY], scratch, crash.env), "{'start_alone': True, 'await_start': True}")


def a_node_program_that_handles_uncaught_errors_goes_on(scratch):
    for event in "unhandledRejection", "uncaughtException":
        crash = Crash(scratch / event, "rejection", event)
        crash.worker.wait_for("handled")
        equal((crash.states(), crash.worker.process.poll()), (["started"] * 2, None), event)


def node_isolates_contexts_and_warns_of_a_hot_reload(_scratch):
    build = HILLOCK.parent
    node_tests(node_package(), ["build/test/long/deploys.test.js"], {"HILLOCK_BUILD_DIR": str(build), "HILLOCKD": str(build / "hillockd")})


def a_restart_by_pm2_costs_no_attempt(scratch):
    program = npm_tools.installed("pm2", "pm2@7.1.5") / "node_modules/.bin/pm2"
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
    site.run()
    equal(site.states(*tasks), ["done"] * 3, "the tasks")


if __name__ == "__main__":
    main([it_runs_what_can_start_and_leaves_the_rest, a_paused_or_missing_queue_is_empty, it_waits_for_a_rate_limit_also_under_an_alias,
          it_waits_for_tasks_that_a_restarted_broker_holds_back, an_unreachable_broker_is_a_failure,
          a_task_that_a_limit_holds_for_over_ten_minutes_counts_as_delayed, the_warning_names_the_limit_of_a_flow_key,
          giving_up_on_tasks_is_a_failure, a_refused_count_is_a_failure_at_once,
          a_crash_of_node_is_explained_without_the_data_of_another_task,
          a_crash_of_node_counts_as_a_lost_worker, a_node_program_that_handles_uncaught_errors_goes_on,
          node_isolates_contexts_and_warns_of_a_hot_reload, a_restart_by_pm2_costs_no_attempt,
          an_exception_that_python_never_retrieves_harms_no_neighbour, python_warns_if_a_reloaded_app_still_serves, bun_runs_tasks])
