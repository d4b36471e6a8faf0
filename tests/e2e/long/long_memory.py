"""Brokers with default settings in real memory cgroups and on a small file system. Each test grows one kind of state until it is refused.

The cgroups are made below that of this process. HILLOCK_TEST_MIB is their limit (default 128).

Usage: run.py long_memory BUILD_DIR [TEST...]"""

import contextlib
import itertools
import os
import pathlib
import re
import resource
import signal
import subprocess
import time
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator
from typing import Any

from broker import HILLOCK, HILLOCKD, TLS, Broker, Process, Skip, at_the_same_time, contains, equal, main, skip_part, started, wait_until
from cluster import Cluster
from rules import Client, code, spec
from wire import CODES, SCHEMA, Closed, crc32c, frame

LIMIT_MIB = int(os.environ.get("HILLOCK_TEST_MIB", "128"))
DAY_MS = 86400000
FULL = "RESOURCE_EXHAUSTED"
SETTINGS = {"heartbeat": "10m", "queue_retention": "0s", "stop_timeout": "5s"}  # none of these sizes anything


class Box:
    """A memory cgroup. `enter` goes in front of a command."""

    def __init__(self, name: str, mebibytes: int) -> None:
        if os.environ.get("HILLOCK_SANITIZE"):
            raise Skip("a sanitizer takes more memory than the broker")
        own = dict(line.split(":", 2)[1:] for line in pathlib.Path("/proc/self/cgroup").read_text().splitlines())
        self.v1 = "memory" in own
        self.path = pathlib.Path(f"/sys/fs/cgroup/memory{own['memory']}" if self.v1 else f"/sys/fs/cgroup{own['']}") / name
        self.enter = ["sh", "-c", 'echo $$ >"$0" && exec "$@"', str(self.path / "cgroup.procs")]
        try:
            self.path.mkdir()
            self.limit(mebibytes)
        except OSError as error:
            self.remove()
            raise Skip(f"no cgroup with a memory limit can be made: {error}") from error

    def limit(self, mebibytes: int) -> None:
        (self.path / ("memory.limit_in_bytes" if self.v1 else "memory.max")).write_text(str(mebibytes << 20))
        with contextlib.suppress(OSError):
            (self.path / ("memory.swappiness" if self.v1 else "memory.swap.max")).write_text("0")

    def kills(self) -> int:
        events = (self.path / ("memory.oom_control" if self.v1 else "memory.events")).read_text()
        return int(re.findall(r"oom_kill (\d+)", events)[0])

    def remove(self) -> bool:
        with contextlib.suppress(OSError):
            self.path.rmdir()
        return not self.path.exists()


@contextlib.contextmanager
def boxes(scratch: pathlib.Path, count: int = 1, mebibytes: int = LIMIT_MIB) -> Iterator[list[Box]]:
    """Fails if the kernel has killed anything in them, the process of a checkpoint included."""
    made: list[Box] = []
    try:
        for number in range(count):
            made.append(Box(f"{scratch.name}-{number}", mebibytes))
        yield made
    finally:
        kills = [box.kills() for box in made]
        for process in started:
            process.kill_group()
        for box in made:
            wait_until(box.remove, "the cgroup is empty")
        equal(kills, [0] * len(made), "processes that the kernel killed")


class Site:
    """A broker and a gateway in one cgroup."""

    def __init__(self, scratch: pathlib.Path, box: Box, **settings: str) -> None:
        self.scratch, self.box, self.settings = scratch, box, SETTINGS | settings
        self.broker = Broker(scratch / "data", before=box.enter, **self.settings)
        self.gateway = Process([*box.enter, HILLOCK, "gateway", "--server", self.broker.url, "--listen", "http://127.0.0.1:0"])

    def client(self) -> Client:
        return Client(self.broker.port)

    def stats(self) -> dict[str, float]:
        with self.client() as c:
            return dict(c.round_trip())

    def restart(self, number: int) -> None:
        self.broker.end(number)
        self.broker = Broker(self.scratch / "data", before=self.box.enter, port=self.broker.port, **self.settings)

    def survives(self) -> None:
        """A checkpoint, kill -9 and an orderly stop."""
        with self.client() as c:
            c.do("Checkpoint")
        held = [self.stats()[name] for name in ("tasks_submitted_total", "tasks_dead")]
        for number in (signal.SIGKILL, signal.SIGTERM):
            self.restart(number)
            equal([self.stats()[name] for name in ("tasks_submitted_total", "tasks_dead")], held, "tasks after a restart")

    def accepts_again(self) -> None:
        with self.client() as c:
            wait_until(lambda: code(c.offer("again")) == "OK", "a new task is accepted")


def in_a_site(test: Callable[[Site], None]) -> Callable[[pathlib.Path], None]:
    def run(scratch: pathlib.Path) -> None:
        with boxes(scratch) as (box,):
            test(Site(scratch, box))
    run.__name__ = test.__name__
    return run


def fill(c: Client, count: int = 16000, frames: int = 4, most: int = 1 << 40, size: int = 0, each: str = "", **head: Any) -> int:
    """Submits until a task is refused, or `most` are in. `each`: a field of the head that differs in each frame. Returns how many."""
    body, taken = bytes(size * count), 0
    template = frame("SUBMIT", {"producer": c.producer, "first_seq": int.from_bytes(b"firstseq", "little"), "sizes": [size] * count,
                                "resolved_below": int.from_bytes(b"resolved", "little"), "crc": crc32c(body),
                                "head": spec("TaskHead", **{"type": "t", **head, **({each: "eachname"} if each else {})})}, body)
    while taken < most:
        for _ in range(frames):  # encoding each frame would take most of the test's time
            raw = template.replace(b"firstseq", c.seq.to_bytes(8, "little")).replace(b"resolved", max(c.seq - 1, 1).to_bytes(8, "little"))
            c.socket.sendall(raw.replace(b"eachname", b"n%07d" % c.seq) if each else raw)
            c.seq += count
        runs = c.confirms(frames * count)
        taken += sum(run["count"] for run in runs if code(run) == "OK")
        if refused := {code(run) for run in runs} - {"OK"}:
            equal(refused - {"DEPENDENCY"}, {FULL}, "the refusal")
            break
    assert taken > 0, "nothing was accepted"
    return taken


def bench(site: Site, *args: object, status: int = 0) -> str:
    """Runs for as long as it makes progress. Returns its standard error."""
    done = subprocess.run([HILLOCK, "--server", site.broker.url, "bench", *map(str, args)], capture_output=True, text=True, check=False)
    equal(done.returncode, status, f"the exit status of bench {args} ({done.stderr})")
    return done.stderr


def drain(site: Site, count: int) -> None:
    bench(site, "drain", "--queue", "t", "--count", count, "--workers", 4, "--prefetch", 65536, "--yes")


def purge(site: Site, queue: str = "t") -> None:
    site.broker.run("queue", "purge", queue, "--yes", "--timeout", "30s")


def fail_until_throttled(site: Site) -> None:
    """A worker fails each task that comes, until five seconds after the broker has begun to slow it down."""
    item = {"verb": SCHEMA.enums["ReportVerb"][1]["Fail"], "class": CODES["TRANSIENT"]}
    end = time.monotonic() + 120
    with site.client().work(credit=65536) as c:
        while time.monotonic() < end:
            if got := c.receive(("DELIVER",), 0.1):
                c.waiting.clear()
                refs = [{"task": task["task"], "attempt": task["attempt"], "epoch": got["epoch"]} for task in got["items"]]
                c.send("REPORT", items=[item | {"ref": ref} for ref in refs], crc=crc32c(b""))
                c.send("CREDIT", items=[{"entry": 1, "credit": len(refs)}])
            with contextlib.suppress(AssertionError):
                site.broker.wait_for("memory throttled", 0)
                end = min(end, time.monotonic() + 5)
    site.broker.wait_for("memory throttled", 0)


# ---- tasks ----

@in_a_site
def delayed_tasks_of_many_producers_at_once(site: Site) -> None:
    clients = [site.client() for _ in range(16)]
    for c in clients:
        for n in range(4):
            c.submit(c.producer, 1 + 16000 * n, [b""] * 16000, type="t", delay_ms=DAY_MS)
    taken = sum(run["count"] for c in clients for run in c.confirms(64000) if code(run) == "OK")
    assert LIMIT_MIB * 800 < taken < 16 * 64000, f"{taken} tasks were accepted"
    wait_until(lambda: "memory limit of its container" in site.broker.run("submit", "t", status=None).stderr, "a refusal")
    site.survives()
    purge(site)
    site.accepts_again()


@in_a_site
def expiring_tasks_are_drained(site: Site) -> None:
    taken = fill(site.client(), expires_ms=DAY_MS)
    site.survives()
    drain(site, taken)
    site.accepts_again()


@in_a_site
def a_plain_backlog_is_drained(site: Site) -> None:
    contains(bench(site, "submit", "--queue", "t", "--count", LIMIT_MIB * 110000, "--size", 24, status=3), FULL)
    taken = int(site.broker.ask("queue", "show", "t")["ready"])
    assert taken > LIMIT_MIB * 40000, f"{taken} tasks were accepted"
    site.survives()
    drain(site, taken)
    site.accepts_again()


@in_a_site
def a_backlog_that_keeps_its_results_is_drained_beside_delayed_tasks(site: Site) -> None:
    taken = fill(site.client(), most=1000000, retention_ms=DAY_MS)
    fill(site.client(), type="later", delay_ms=DAY_MS)
    drain(site, taken)
    site.survives()
    purge(site, "later")
    site.accepts_again()


@in_a_site
def a_backlog_whose_worker_fails_is_drained_by_a_repaired_one(site: Site) -> None:
    fill(site.client(), most=1000000, max_attempts=1)
    fail_until_throttled(site)
    site.survives()
    drain(site, int(site.broker.ask("queue", "show", "t")["ready"]))
    site.broker.run("dlq", "purge", "t", "--yes", "--timeout", "30s")
    site.accepts_again()


@in_a_site
def tasks_that_have_filled_the_memory_are_retried(site: Site) -> None:
    fill(site.client(), expires_ms=DAY_MS, max_attempts=100)
    fail_until_throttled(site)
    site.survives()
    purge(site)
    site.accepts_again()


@in_a_site
def workers_that_prefetch_and_never_answer(site: Site) -> None:
    taken = fill(site.client(), most=2000000)
    workers = [site.client().work(credit=65536) for _ in range(30)]

    def read(c: Client) -> None:
        c.socket.settimeout(2)
        with contextlib.suppress(TimeoutError):
            while c.socket.recv(1 << 20):
                pass
    at_the_same_time(*(lambda c=c: read(c) for c in workers))
    assert 0 < site.stats()["tasks_leased"] < taken
    for c in workers:
        c.close()
    site.accepts_again()


def with_a_name_each(field: str, **head: Any) -> Callable[[Site], None]:
    def test(site: Site) -> None:
        taken = fill(site.client(), count=1, frames=500, each=field, **head)
        site.survives()
        drain(site, taken)
        site.accepts_again()
    test.__name__ = f"each_task_has_its_own_{field}"
    return test


@in_a_site
def chains_of_tasks(site: Site) -> None:
    with site.client() as c:
        c.put()
        fill(c, after_back=[1])
    site.survives()
    purge(site)
    site.accepts_again()


# ---- definitions and events ----

def until_refused(add: Callable[[int], Any]) -> int:
    for number in itertools.count():
        if code(answer := add(number)) != "OK":
            equal(code(answer), FULL, f"the refusal ({answer.get('text')})")
            return number
    raise AssertionError


@in_a_site
def queues_last_values_schedules_and_types(site: Site) -> None:
    large = bytes(60000)
    schema = ('{"description": "%s"}' % ("x" * 200000)).encode()
    with site.client() as c:
        assert until_refused(lambda n: c.publish(f"value.n{n}", large, retain=True)) > 20
        assert fill(c, count=1, frames=500, each="queue") > 5000
        assert until_refused(lambda n: c.ask("ScheduleAdd", name=f"s{n}", spec=spec(
            "ScheduleInfo", head=spec("TaskHead", type="t"), payload=large, every_ms=DAY_MS))) > 20
        until_refused(lambda n: c.ask("TypeRegister", name=f"type{n}", spec=spec("TypeInfo", schema=schema)))
    site.survives()


@in_a_site
def one_frame_of_events_feeds_many_queues_whose_tasks_expire(site: Site) -> None:
    with site.client() as c:
        for n in range(60):
            site.broker.run("queue", "create", f"q{n}", "--expires", "1d")
            c.do("SubscriptionAdd", f"q{n}", text="news")
        c.send("PUBLISH", head=spec("EventHead", type="news"), sizes=[0] * 16000, crc=crc32c(b""), confirm=True, number=1, id_hi=1, id_lo=1)
        answer = c.expect("PUBLISHED", "ERROR")
        equal(code(answer["items"][0] if answer.kind == "PUBLISHED" else answer), FULL, "the refusal")
        c.number = 16000
        equal(code(c.publish("news")), "OK", "a single event")


@in_a_site
def subscriptions_and_waiting_calls(site: Site) -> None:
    clients = []
    with contextlib.suppress(StopIteration):
        while True:
            clients.append(c := site.client())
            for n in range(200):
                c.send("SUBSCRIBE", subscription=n + 1, pattern=f"{'x' * 200}.c{len(clients)}.n{n}", unlimited=True)
            if any(c.expect("SUBSCRIBED", "ERROR").kind == "ERROR" for _ in range(200)):
                raise StopIteration
    for c in clients:
        c.close()
    site.accepts_again()
    with site.client() as c:
        for n in range(1500):
            c.call(n + 1, bytes(200000), deadline_ms=3600000, service=f"s{n % 8}", wait=True)
        equal(code(c.expect("ERROR")), FULL, "the refusal of a call")
    site.accepts_again()


# ---- connections and large payloads ----

@in_a_site
def large_payloads_for_consumers_that_do_not_read(site: Site) -> None:
    deaf = [site.client() for _ in range(200)]
    for n, c in enumerate(deaf):
        c.work(credit=1000) if n % 2 else c.subscribe("news", queue_bytes=256 << 20, queue_max=1 << 20, overflow=1)
    with site.client() as c:
        for _ in range(1500):
            wait_until(lambda: code(c.offer(payload=bytes(200000))) == "OK", "a task is accepted")
            c.publish("news", bytes(200000))
    for c in deaf:
        c.close()
    wait_until(lambda: site.stats()["tasks_leased"] == 0, "the tasks are back")
    drain(site, int(site.broker.ask("queue", "show", "t")["ready"]))
    site.survives()


@in_a_site
def many_good_clients_with_large_payloads_stay_connected(site: Site) -> None:
    bench(site, "task", "--producers", 16, "--workers", 150, "--count", 1500, "--window", 8, "--size", 200000, "--threads", 2)
    bench(site, "publish", "--subscribers", 150, "--count", 10, "--size", 200000, "--threads", 2)
    equal(site.stats()["conns_slow_total"], 0, "connections that were closed")


@in_a_site
def connections_that_each_send_half_a_large_frame(site: Site) -> None:
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    clients = []
    with contextlib.suppress(Closed, AssertionError, OSError):
        while len(clients) < 10000:
            clients.append(site.client())
    assert LIMIT_MIB * (1 if TLS else 10) < len(clients) < 10000, f"{len(clients)} connections were accepted"
    head = (1 << 20).to_bytes(4, "little") + SCHEMA.enums["FrameKind"][1]["Submit"].to_bytes(4, "little") + bytes([64, 0, 0, 0]) + bytes(4)
    for c in clients:
        with contextlib.suppress(OSError):
            c.socket.sendall(head + bytes(200000))
    for c in clients:
        c.close()
    wait_until(lambda: site.broker.run("submit", "again", status=None).returncode == 0, "a new task is accepted")


@in_a_site
def blobs_larger_than_the_memory(site: Site) -> None:
    fill(site.client(), most=LIMIT_MIB * 500, frames=1, delay_ms=DAY_MS)
    at_the_same_time(*[lambda: bench(site, "blob", "--size", "200M", "--count", 1)] * 3)
    site.survives()


@in_a_site
def large_bodies_at_the_gateway(site: Site) -> None:
    url = site.gateway.wait_for(r"listens on (http://127\.0\.0\.1:\d+)\n").group(1)
    fill(site.client(), most=LIMIT_MIB * 800, frames=1, type="later", delay_ms=DAY_MS)
    statuses = []

    def post(path: str, body: bytes) -> None:
        request = urllib.request.Request(url + path, body, {"Content-Type": "text/plain"})
        try:
            statuses.append(urllib.request.urlopen(request, timeout=120).status)
        except urllib.error.HTTPError as error:
            statuses.append(error.code)
        except OSError:  # refused while it was still sending
            statuses.append(0)
    for size in (200000, 3000000, 15000000):
        at_the_same_time(*[lambda size=size: post("/v1/submit/t", os.urandom(size))] * 40)
    assert {200, 201, 202} & set(statuses), statuses
    equal(site.gateway.process.poll(), None, "the gateway's exit status")


# ---- starting ----

def a_store_that_is_too_large_for_a_lowered_limit_is_named(scratch: pathlib.Path) -> None:
    with boxes(scratch, mebibytes=1024) as (box,):
        site = Site(scratch, box)
        taken = fill(site.client(), most=1000000, delay_ms=DAY_MS)
        for number in (signal.SIGKILL, signal.SIGTERM):  # from the log, then from a checkpoint
            site.broker.end(number)
            for mebibytes in (256, 128):
                box.limit(mebibytes)
                done = subprocess.run([*box.enter, HILLOCKD, "--data", scratch / "data", "--listen", "tcp://127.0.0.1:0"],
                                      capture_output=True, text=True, timeout=60, check=False)
                equal(done.returncode, 3, "the exit status")
                contains(done.stderr, f"needs more memory than the container's limit of {mebibytes} MiB")
            box.limit(1024)
            site.broker = Broker(scratch / "data", before=box.enter, **SETTINGS)
            equal(site.stats()["tasks_scheduled"], taken, "tasks")


@in_a_site
def the_limit_is_shown(site: Site) -> None:
    printed = subprocess.run([*site.box.enter, HILLOCKD, "--print-config"], capture_output=True, text=True, check=True).stdout
    contains(printed, f"derived from the container's memory limit of {LIMIT_MIB}MiB.\nmemory_cap = {LIMIT_MIB // 2}MiB\n")
    contains(site.broker.text, f"memory_cap={LIMIT_MIB // 2}MiB")
    equal(site.stats()["memory_limit_bytes"], LIMIT_MIB << 20, "the limit")
    contains(site.broker.run("doctor", status=None).stdout, "the container's limit is")
    assert "restart" not in site.broker.run("node", "reload"), "a reload, which cannot read the cgroup, derives the same values"


def a_small_cap_alone_carries_work(scratch: pathlib.Path) -> None:
    for cap in ("21MiB", "64MiB"):
        broker = Broker(scratch / cap, memory_cap=cap, **SETTINGS)
        broker.run("bench", "task", "--count", "20000", "--size", "1000", "--window", "256")
        broker.end(signal.SIGTERM)


def followers_survive_what_the_leader_accepts(scratch: pathlib.Path) -> None:
    with boxes(scratch, 3) as made:
        cluster = Cluster(scratch, queue_retention="0s", cluster_keep="1MiB", cluster_election="2s")
        cluster.before = {name: box.enter for name, box in zip("abc", made)}
        late = cluster.start().followers()[0]
        cluster.end(late)
        leader = cluster.leader()
        cluster.run("bench", "submit", "--queue", "bulk", "--count", "1500", "--size", "100000")
        with Client(int(cluster.url(leader).rsplit(":", 1)[1]), host=cluster.hosts[leader]) as c:
            taken = fill(c, delay_ms=DAY_MS)
            c.do("Checkpoint")
        cluster.start(late).says(late, "installed a snapshot up to entry")
        cluster.whole()
        for name in "abc":
            cluster.lead(name)
            equal(cluster.ask("queue", "show", "t")["scheduled"], taken, f"the tasks of {name}")
        cluster.end("abc")
        cluster.start().whole()
        cluster.run("queue", "purge", "t", "--yes")
        wait_until(lambda: cluster.call(["submit", "again"]).returncode == 0, "a new task is accepted")


def nodes_with_different_limits_form_a_cluster(scratch: pathlib.Path) -> None:
    """The limit is so low that the buffers which replication leaves behind would fill it."""
    with boxes(scratch, mebibytes=LIMIT_MIB * 3 // 4) as (box,):
        cluster = Cluster(scratch, queue_retention="0s")
        del cluster.settings["segment_size"]
        cluster.before = {"a": box.enter, "b": on_a_volume(scratch / "b")}
        cluster.start().whole()
        for name in "cab":
            cluster.lead(name)
            cluster.run("bench", "submit", "--queue", name, "--count", "1000", "--size", "100000")
            cluster.whole()
        equal([cluster.ready(name) for name in "abc"], [1000] * 3, "tasks")


def a_leader_without_a_limit_keeps_its_batches_small_for_a_small_follower(scratch: pathlib.Path) -> None:
    """A leader's next batch grows while its followers stall, and a follower holds each batch several times."""
    mebibytes, tasks, size = LIMIT_MIB * 3 // 4, 2000, 100000
    with boxes(scratch, mebibytes=mebibytes) as (box,):
        cluster = Cluster(scratch, queue_retention="0s", cluster_election="5s")
        del cluster.settings["segment_size"]
        cluster.before = {"a": box.enter}
        cluster.start().whole()
        cluster.lead("c")

        bench = cluster.beside("bench", "submit", "--producers", 6, "--count", tasks, "--size", size)

        def has_ended_after_a_stall() -> bool:
            for number in signal.SIGSTOP, signal.SIGCONT:
                for name in "ab":
                    cluster.nodes[name].process.send_signal(number)
                time.sleep(0.15)
            return bench.process.poll() is not None

        wait_until(has_ended_after_a_stall, "the producers have ended", wait_s=300)
        equal(bench.end(), 0, "the exit status of the producers")
        equal(cluster.whole(), "c", "the leader")

        cap, frame_max = (mebibytes << 20) // 2, 256 << 10
        mean_batch = tasks * size // cluster.ask("stats")["log_batches_total"]
        assert mean_batch < cap // 16 + frame_max, f"the mean batch has {mean_batch} bytes"


def on_a_volume(directory: pathlib.Path) -> list[str]:
    """Goes in front of a command, which then has an ext4 file system of 1 GiB at `directory`."""
    image = directory.with_suffix(".img")
    directory.mkdir()
    before = ["unshare", "--mount", "sh", "-c", 'mount -o loop "$0.img" "$0" && exec "$@"', str(directory)]
    for command in (["truncate", "-s", "1G", image], ["mkfs.ext4", "-q", image], [*before, "true"]):
        if subprocess.run(["env", *command], capture_output=True, check=False).returncode != 0:
            raise Skip("no file system can be mounted here")
    return before


def a_volume_of_a_gibibyte_fills_up_and_recovers(scratch: pathlib.Path) -> None:
    with boxes(scratch) as (box,):
        box.enter = [*box.enter, *on_a_volume(scratch / "data")]
        site = Site(scratch, box)
        with site.client() as c:
            taken = next(n for n in itertools.count() if code(run := c.offer(count=5, payload=bytes(200000))) != "OK")
        equal(code(run), "DISK_FULL", "the refusal")
        assert taken > 850, f"only {taken} MB were accepted"
        site.survives()
        drain(site, 5 * taken)
        site.accepts_again()
        wait_until(lambda: re.search(r"(?m)^(?=.*\bdisk\b)(?=.*\bok\b)", site.broker.run("doctor", status=None).stdout), "doctor's ok")


def the_limit_of_open_files_may_be_small_or_huge(scratch: pathlib.Path) -> None:
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    with boxes(scratch) as (box,):
        most = int(pathlib.Path("/proc/sys/fs/nr_open").read_text())
        for files in (1024, most):
            before = [*box.enter, "prlimit", f"--nofile={files}", "setpriv", "--bounding-set=-sys_resource", "--inh-caps=-sys_resource"]
            if subprocess.run([*before, "true"], capture_output=True, check=False).returncode != 0:
                skip_part(f"file_limit_{files}", "prlimit or setpriv is refused, so the present hard limit applies")
                before[len(box.enter):] = ["prlimit", f"--nofile={min(files, resource.getrlimit(resource.RLIMIT_NOFILE)[1])}"]
            broker = Broker(scratch / f"data{files}", before=before, segment_size="4MiB", **SETTINGS)
            with Client(broker.port) as c:
                others = [Client(broker.port, hello=False) for _ in range(1100)]
                fill(c, most=64000, size=100, count=8000, delay_ms=DAY_MS)
                c.do("Checkpoint")
            for other in others:
                other.close()
            equal(broker.end(signal.SIGTERM), 0, "the exit status")


main([the_limit_is_shown, a_small_cap_alone_carries_work, delayed_tasks_of_many_producers_at_once, expiring_tasks_are_drained,
      a_plain_backlog_is_drained, a_backlog_that_keeps_its_results_is_drained_beside_delayed_tasks,
      a_backlog_whose_worker_fails_is_drained_by_a_repaired_one, tasks_that_have_filled_the_memory_are_retried,
      workers_that_prefetch_and_never_answer, *(in_a_site(with_a_name_each(field)) for field in ("key", "order_key", "group")),
      chains_of_tasks, queues_last_values_schedules_and_types, subscriptions_and_waiting_calls,
      large_payloads_for_consumers_that_do_not_read, many_good_clients_with_large_payloads_stay_connected,
      one_frame_of_events_feeds_many_queues_whose_tasks_expire, connections_that_each_send_half_a_large_frame,
      blobs_larger_than_the_memory, large_bodies_at_the_gateway, a_store_that_is_too_large_for_a_lowered_limit_is_named,
      followers_survive_what_the_leader_accepts, nodes_with_different_limits_form_a_cluster,
      a_leader_without_a_limit_keeps_its_batches_small_for_a_small_follower, a_volume_of_a_gibibyte_fills_up_and_recovers,
      the_limit_of_open_files_may_be_small_or_huge])
