"""Limits with real worker processes, through kill -9 of a worker, of the broker and of a leader.

Usage: run.py long_flow BUILD_DIR [TEST...]

No test depends on how long anything takes. A job runs until the test releases it, and a rate is so low that it cannot refill."""

import json
import pathlib
import re
import signal
import subprocess

from broker import HILLOCK, WAIT_S, Broker, Process, contains, equal, main, wait_until
from cluster import Cluster
from gateway import Gateway
from scenarios_flow_forms import scrape

ROOT = pathlib.Path(__file__).resolve().parents[3]
# The payload is KEY-NUMBER. A job notes its start, and runs until a file with its name or the file "all" exists.
JOB = 'n=$(cat); echo "$n" >> started; until [ -e "release/$n" ] || [ -e release/all ]; do sleep 0.02; done'


class Site:
    """One broker or a cluster, with the queue q."""

    def __init__(self, scratch, clustered):
        self.scratch = scratch
        self.cluster = Cluster(scratch).start() if clustered else None
        self.broker = None if clustered else Broker(scratch / "data", session_grace="30s", heartbeat="10s")
        self.url = self.cluster.urls() if clustered else self.broker.url
        (scratch / "release").mkdir()
        (scratch / "started").touch()
        if clustered:
            self.cluster.whole()

    def ask(self, *args, lines=""):
        done = subprocess.run([HILLOCK, "--server", self.url, "--timeout", f"{WAIT_S}s", *map(str, args), "-o", "json"], input=lines,
                              capture_output=True, text=True, timeout=2 * WAIT_S, check=False)
        equal(done.returncode, 0, f"hillock {args}: {done.stderr}")
        return json.loads(done.stdout or "null")

    def submit(self, key, count):
        self.ask("submit", "q", "--flow-key", key, "--lines", "-", lines="".join(f"{key}-{number}\n" for number in range(count)))

    def worker(self):
        return Process([HILLOCK, "--server", self.url, "work", "q", "--concurrency", 8, "--exec", JOB], cwd=self.scratch)

    def started(self):
        return sorted((self.scratch / "started").read_text().split())

    def release(self, name):
        (self.scratch / "release" / name).touch()

    def running(self):
        return {row["key"]: row["running"] for row in self.ask("queue", "keys", "q") if row["running"]}

    def reaches(self, **counts):
        wait_until(lambda: counts.items() <= self.ask("queue", "show", "q").items(), f"the counts {counts}", 3 * WAIT_S)

    def crash(self):
        """Kills the broker and starts it again, or kills the leader."""
        if self.cluster:
            leader = self.cluster.whole()
            self.cluster.end(leader)
            self.cluster.start(leader).whole()
        else:
            self.broker.end(signal.SIGKILL)
            self.broker = Broker(self.broker.data, port=self.broker.port, session_grace="30s", heartbeat="10s")


def concurrency_holds_through_a_crash(site):
    """With redelivery never, each lease is committed before its task is delivered, and the limit is strict."""
    site.ask("queue", "create", "q", "--concurrency", 5, "--key-concurrency", 2, "--redelivery", "never")
    site.ask("queue", "limit", "q", "b*", "--concurrency", 1)
    for key in "a", "b", "c", "d":
        site.submit(key, 4)
    site.worker(), site.worker()
    first = ["a-0", "a-1", "b-0", "c-0", "c-1"]
    wait_until(lambda: len(site.started()) >= 5, "five jobs")
    equal(site.started(), first, "the first jobs")
    site.crash()
    site.reaches(workers=2)
    equal((site.running(), site.started()), ({"a": 2, "b": 1, "c": 2}, first), "the running tasks after the crash")
    site.release("b-0")
    wait_until(lambda: len(site.started()) >= 6, "the next job")
    equal(site.started(), sorted([*first, "b-1"]), "the jobs after one has ended")
    site.release("all")
    site.reaches(done_total=16, leased=0)
    equal(len(site.started()), 16, "runs of 16 tasks")


def a_quota_is_not_refilled_by_a_crash(site):
    site.ask("queue", "create", "q", "--key-rate", "3/d", "--rate", "8/d")
    site.release("all")
    site.worker()
    site.submit("a", 5)
    site.reaches(done_total=3)
    site.crash()
    site.submit("b", 5)
    site.reaches(done_total=6)
    if site.broker:
        site.ask("checkpoint")
    site.crash()
    site.submit("c", 5)
    site.reaches(done_total=8, leased=0)
    equal(site.started(), ["a-0", "a-1", "a-2", "b-0", "b-1", "b-2", "c-0", "c-1"], "the jobs within both quotas")
    equal(site.ask("queue", "demand", "q")["demand"], 0, "the demand of held tasks")
    site.ask("queue", "set", "q", "--rate", "off", "--key-rate", "off")
    site.reaches(done_total=15)


def concurrency_holds_through_a_crash_of_the_broker(scratch):
    concurrency_holds_through_a_crash(Site(scratch, clustered=False))


def concurrency_holds_through_a_failover(scratch):
    concurrency_holds_through_a_crash(Site(scratch, clustered=True))


def a_quota_is_not_refilled_by_a_crash_of_the_broker(scratch):
    a_quota_is_not_refilled_by_a_crash(Site(scratch, clustered=False))


def a_quota_is_not_refilled_by_a_failover(scratch):
    a_quota_is_not_refilled_by_a_crash(Site(scratch, clustered=True))


def a_killed_worker_leaks_no_place(scratch):
    site = Site(scratch, clustered=False)
    site.ask("queue", "create", "q", "--concurrency", 3, "--key-concurrency", 2, "--max-attempts", 100)
    site.submit("a", 3)
    site.submit("b", 3)
    for turn in 1, 2, 3:
        worker = site.worker()
        wait_until(lambda: len(site.started()) >= 3 * turn, f"the jobs of worker {turn}")
        equal((len(site.started()), sum(site.running().values())), (3 * turn, 3), f"the jobs and leases of worker {turn}")
        worker.kill_group()
        site.ask("worker", "kick", site.ask("worker", "ls")[0]["name"])  # instead of waiting for session_grace
        site.reaches(leased=0, scheduled=0, workers=0)
    site.release("all")
    site.worker()
    site.reaches(done_total=6, leased=0)


def doctor_does_not_blame_workers_for_a_limit(scratch):
    site = Site(scratch, clustered=False)
    site.ask("queue", "create", "q", "--key-rate", "1/d")
    site.release("all")
    site.submit("a", 2)
    contains(site.broker.run("doctor", status=None).stdout, "no worker serves it")
    worker = site.worker()
    site.reaches(done_total=1)
    worker.end(signal.SIGTERM)
    site.reaches(workers=0)
    contains(site.broker.run("doctor", status=None).stdout, "every ready task has a worker")


def many_requirements_make_few_series(scratch):
    broker = Broker(scratch / "data", flags=("--listen", "http://127.0.0.1:0"))

    def series():
        found = scrape(broker)
        listed = {name: value for name, value in found.items() if name.startswith("hillock_queue_requirement_demand")}
        return listed, found['hillock_queue_unlisted_demand{vnet="default",queue="q"}']

    for number in range(40):
        broker.run("submit", "q", "-p", "x", "--require", f'name == "\\\\ \\" ü{number}"')
    listed, unlisted = series()
    equal((len(listed), sum(listed.values()), unlisted), (16, 15, 25), "series, their sum, and the rest")
    broker.run("queue", "purge", "q", "--yes")
    broker.run("submit", "q", "-p", "x", "--require", "new == 1")
    listed, unlisted = series()
    equal((len(listed), [name for name, value in listed.items() if value], unlisted),
          (16, ['hillock_queue_requirement_demand{vnet="default",queue="q",require="new == 1"}'], 0), "after a new requirement")


def keda_gets_a_number_or_an_error(scratch):
    """Follows docs/operate/autoscaling.md, and sends what KEDA's metrics-api scaler sends."""
    page = (ROOT / "docs/operate/autoscaling.md").read_text()
    path, field = re.search(r'url: "http://[^/]*(.*)"', page)[1], re.search(r"valueLocation: (\w+)", page)[1]
    broker = Broker(scratch / "data")
    gateway = Gateway(broker.url)
    broker.run("submit", "train", "-p", "x", "--require", "vram_gb >= 40")
    (scratch / "ops.token").write_text(broker.ask("principal", "add", "ops", "--admin", "--with-token")["secret"])
    as_ops = "--token-file", scratch / "ops.token"
    commands = "".join(line + "\n" for line in page.splitlines() if line.startswith("hillock "))
    subprocess.run(["bash", "-ec", f'hillock() {{ "{HILLOCK}" --server {broker.url} --token-file ops.token "$@"; }}\n{commands}'],
                   cwd=scratch, check=True, timeout=WAIT_S, stdout=subprocess.DEVNULL)
    token = (scratch / "keda.token").read_text()
    equal(gateway.ask("GET", path, token=token).json[field], 1, "the demand")
    gateway.ask("GET", path, status=401)
    broker.run(*as_ops, "acl", "add", "deny", "keda", "see", "unknown")
    gateway.ask("GET", "/v1/queues/unknown/demand", token=token, status=403)
    broker.run(*as_ops, "submit", "secret.X", "--queue", "train", "-p", "x", "--require", "hidden == 1")
    broker.run(*as_ops, "acl", "add", "deny", "ops", "see", "secret.*")
    answer = broker.ask(*as_ops, "queue", "demand", "train")
    equal((answer["demand"], answer["requirements"], answer["unlisted"]), (2, [], 2), "with a hidden type")
    broker.end(signal.SIGKILL)
    equal(gateway.ask("GET", path, token=token, status=None).status in (503, 504), True, "an error without a broker")


if __name__ == "__main__":
    main([concurrency_holds_through_a_crash_of_the_broker, concurrency_holds_through_a_failover,
          a_quota_is_not_refilled_by_a_crash_of_the_broker, a_quota_is_not_refilled_by_a_failover, a_killed_worker_leaks_no_place,
          doctor_does_not_blame_workers_for_a_limit, many_requirements_make_few_series, keda_gets_a_number_or_an_error])
