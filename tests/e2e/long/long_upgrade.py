"""A rolling upgrade under load, from a release to this build: three real nodes, clients of both versions, and their ledgers.

Usage: run.py long_upgrade BUILD_DIR [TEST...]. The first run builds the releases (tests/compat/release.sh)."""

import hashlib
import os
import pathlib
import random
import select
import signal
import subprocess
import sys
import threading
from collections.abc import Callable
from typing import Any

from broker import BUILD, HILLOCK, HILLOCKD, WAIT_S, Skip, contains, equal, main, wait_until
from cluster import Cluster
from package import hillock

ROOT = pathlib.Path(__file__).resolve().parents[3]
COMMITS = {version: commit for commit, version in map(str.split, (ROOT / "tests/compat/releases").read_text().splitlines())}


def release(version: str) -> pathlib.Path:
    """Builds that release if necessary, and returns where it is installed."""
    found = subprocess.run([ROOT / "tests/compat/release.sh", COMMITS[version]], capture_output=True, text=True, check=False)
    if found.returncode == 77:
        raise Skip(found.stderr)
    equal(found.returncode, 0, f"the build of {version}: {found.stderr}")
    return pathlib.Path(found.stdout.strip())


class Mixed(Cluster):
    """The nodes in `old` run the release."""

    def __init__(self, scratch: pathlib.Path, prefix: pathlib.Path):
        super().__init__(scratch, segment_size="1MiB", batch_size="256KiB", queue_retention="0", queue_max_attempts="0")
        self.prefix, self.old = prefix, set("abc")

    def command(self, name: str, **settings: str) -> list[object]:
        return [self.prefix / "sbin/hillockd" if word == HILLOCKD and name in self.old else word
                for word in super().command(name, **settings)]


class Ledger:
    """cluster_ledger: 2,000 tasks a second, and a worker. At its end it checks that each confirmed task was settled exactly once."""

    def __init__(self, program: pathlib.Path, url: str, kind: str):
        self.process = subprocess.Popen([program, url, kind], stdin=subprocess.PIPE, stdout=subprocess.PIPE)

    def confirms(self) -> int:
        """Waits for the confirm of a new task. Returns the longest pause since the last call, in milliseconds."""
        assert self.process.stdin and self.process.stdout
        os.write(self.process.stdin.fileno(), b"?")
        equal(bool(select.select([self.process.stdout], [], [], WAIT_S)[0]), True, "confirms come again")
        return int(self.process.stdout.readline())

    def end(self) -> None:
        print(self.process.communicate(timeout=4 * WAIT_S)[0].decode(), end="")
        equal(self.process.returncode, 0, "the ledger")


def released_ledger(scratch: pathlib.Path, prefix: pathlib.Path) -> pathlib.Path:
    """Builds cluster_ledger with the library of the release."""
    library = next(prefix.rglob("libhillock.so"))
    (scratch / "include").mkdir()
    (scratch / "include/clientlib").symlink_to(prefix / "include")
    subprocess.run(["cc", "-D_GNU_SOURCE", f"-I{scratch}/include", f"-I{ROOT}", "-include", "stdio.h", "-include", "stdlib.h",
                    ROOT / "tests/e2e/cluster_ledger.c", library, f"-Wl,-rpath,{library.parent}", "-o", scratch / "ledger"], check=True)
    return scratch / "ledger"


class Uploads(threading.Thread):
    """Submits tasks whose payloads are blobs, with each command in turn. No worker takes them before the end."""

    def __init__(self, cluster: Mixed):
        super().__init__(daemon=True)
        self.cluster, self.commands = cluster, (cluster.prefix / "bin/hillock", HILLOCK)
        self.confirmed: list[str] = []
        self.over = threading.Event()
        self.start()

    def run(self) -> None:
        path = self.cluster.scratch / "upload"
        for number in range(2000):
            path.write_bytes(content := random.Random(number).randbytes(1_100_000))
            done = subprocess.run([self.commands[number % 2], "--server", self.cluster.urls(), "submit", "t.Blob", "--file", path],
                                  capture_output=True, check=False)
            if done.returncode == 0:
                self.confirmed.append(hashlib.sha256(content).hexdigest())
            if self.over.wait(0.2):
                return

    def confirms(self) -> None:
        count = len(self.confirmed) + 2
        wait_until(lambda: len(self.confirmed) >= count, "blobs are confirmed again")

    def end(self) -> None:
        self.over.set()
        self.join()
        count = self.cluster.ready("t.Blob")
        self.cluster.run("work", "t.Blob", "--count", count, "-c", 4, "--quiet", "--exec", f"sha256sum >>{self.cluster.scratch}/digests")
        equal(set(self.confirmed) - set((self.cluster.scratch / "digests").read_text().split()), set(), "confirmed blobs that are lost")
        print(f"{len(self.confirmed)} blobs confirmed, all intact")


class Upgrade:
    """Starts three nodes of the release, and the load. After each step all nodes are up, and all clients get confirms."""

    def __init__(self, scratch: pathlib.Path, version: str):
        prefix = release(version)
        self.cluster = Mixed(scratch, prefix)
        self.cluster.start().whole()
        self.ledgers = [Ledger(released_ledger(scratch, prefix), self.cluster.url("b"), "t.Old"),
                        Ledger(BUILD / "tests/cluster_ledger", self.cluster.url("c"), "t.New")]
        self.uploads = Uploads(self.cluster)

    def __enter__(self) -> "Upgrade":
        return self

    def __exit__(self, failure: object, *_: object) -> None:
        try:
            if not failure:
                self.uploads.end()
                for ledger in self.ledgers:
                    ledger.end()
                self.cluster.end("abc", signal.SIGTERM)
                for name in "abc":
                    done = subprocess.run([HILLOCKD, "fsck", self.cluster.scratch / name, "--blobs"],
                                          capture_output=True, text=True, check=False)
                    equal(done.returncode, 0, f"fsck of {name}: {done.stdout}")
        finally:
            self.uploads.over.set()
            for ledger in self.ledgers:
                ledger.process.kill()
            if sys.exc_info()[0]:
                print(*(f"---- {name}\n{self.cluster.said(name)[-2500:]}" for name in "abc"))

    def confirms(self) -> int:
        self.uploads.confirms()
        return max(ledger.confirms() for ledger in self.ledgers)

    def settled(self, step: str, pause: int = 0) -> None:
        """Waits as the manual tells an operator to, with the command of each version."""
        leader = self.cluster.whole()
        for command in self.uploads.commands:
            wait_until(lambda: subprocess.run([command, "--server", self.cluster.urls(), "cluster", "show"], capture_output=True,
                                              check=False).returncode == 0, f"{command} cluster show exits with 0")
        print(f"{step}: {'old' if leader in self.cluster.old else 'new'} leader {leader}, longest pause {max(pause, self.confirms())} ms",
              flush=True)

    def restart(self, name: str, old: bool, number: int = signal.SIGTERM, wiped: bool = False) -> None:
        self.cluster.end(name, number)
        pause = self.confirms()
        if wiped:
            self.cluster.run("checkpoint")
            self.cluster.wipe(name)
        (self.cluster.old.add if old else self.cluster.old.discard)(name)
        self.cluster.start(name)
        self.settled(f"{name} {signal.Signals(number).name}{', wiped' if wiped else ''}, now {'old' if old else 'new'}", pause)

    def lead(self, name: str) -> None:
        self.cluster.lead(name)
        self.settled(f"transfer to {name}")


def followers_first_and_the_leader_last(scratch: pathlib.Path, version: str) -> None:
    """As docs/operate/cluster.md says. The old leader serves new followers, and hands over to one."""
    with Upgrade(scratch, version) as x:
        x.lead("a")
        for name in "bca":
            x.restart(name, old=False)
        x.restart(x.cluster.whole(), old=False, number=signal.SIGKILL)


def a_new_leader_serves_old_followers_and_nodes_fail_meanwhile(scratch: pathlib.Path, version: str) -> None:
    with Upgrade(scratch, version) as x:
        x.lead("a")
        x.restart("a", old=False)
        x.lead("a")
        x.restart("b", old=True, number=signal.SIGKILL, wiped=True)  # an old node copies a new leader's snapshot and blobs
        x.lead("a")
        x.restart("a", old=False, number=signal.SIGKILL)  # an old node takes over
        x.lead("b")
        x.restart("c", old=False, number=signal.SIGKILL, wiped=True)  # a new node copies those of an old leader
        x.lead("b")
        x.restart("b", old=True, number=signal.SIGKILL)  # a new node takes over
        x.lead("c")
        x.restart("b", old=False)


def a_node_goes_back_while_another_still_runs_the_release(scratch: pathlib.Path, version: str) -> None:
    with Upgrade(scratch, version) as x:
        for name in "ab":
            x.restart(name, old=False)
            x.lead(name)
            x.cluster.run("checkpoint")
        for name in "ba":
            x.restart(name, old=True)
            x.lead(name)


class Inputs:
    """Results that only a waiting follower or callback keeps, in a cluster where node a runs 0.2.0, which deletes them."""

    def __init__(self, scratch: pathlib.Path):
        self.cluster = Mixed(scratch, release("0.2.0"))
        self.cluster.old = {"a"}
        self.cluster.settings["blob_grace"] = "1s"
        self.cluster.start().whole()
        self.results: dict[int, bytes] = {}

    def lead(self, name: str) -> Any:
        wait_until(lambda: self.cluster.whole() == name or not self.cluster.lead(name), f"{name} leads")
        return hillock.blocking.Client(self.cluster.url(name))

    def make(self, client: Any, mark: bytes) -> list[int]:
        """A small result for a callback, and a blob for a follower."""
        tasks = [client.submit("t.Small", mark, retention=0.001, group="g"), client.submit("t.Large", mark, retention=0.001)]
        client.submit("t.Read", after=tasks[1:])
        client.submit("t.Read", after_group="g")
        client.serve("t.Small", lambda job: job.payload)
        client.serve("t.Large", lambda job: job.payload * 1_200_000)
        wait_until(lambda: all(info["settled_ms"] for info in client.request("task show", tasks=tasks)["tasks"]), "the tasks end")
        self.results.update(zip(tasks, (mark, mark * 1_200_000)))
        return tasks

    def turn_log_over(self, leader: str) -> None:
        """Until the leader has deleted the segment that is active now."""
        active = max((self.cluster.scratch / leader).glob("seg-*.log"))

        def is_deleted() -> bool:
            self.cluster.fill("t.Fill", 12, 100_000)
            self.cluster.run("queue", "purge", "t.Fill", "--yes")
            self.cluster.run("checkpoint")
            return not active.exists()
        wait_until(is_deleted, f"{leader} deletes {active.name}")

    def readable(self, client: Any) -> list[int]:
        """Each result is either right or reported as not kept."""
        found = []
        for task, result in self.results.items():
            try:
                equal(client.result(task, WAIT_S) == result, True, f"the result of task {task} is right")
                found.append(task)
            except hillock.NotFound:
                pass
        return found

    def restart(self, name: str, number: int, wiped: bool = False) -> None:
        self.cluster.end(name, number)
        if wiped:
            self.cluster.wipe(name)
        self.cluster.start(name).whole()

    def end(self) -> None:
        self.cluster.end("abc", signal.SIGTERM)
        for name in "abc":
            equal([line for line in self.cluster.said(name).splitlines() if "damage" in line], [], f"reports of damage by {name}")
            done = subprocess.run([HILLOCKD, "fsck", self.cluster.scratch / name, "--blobs"], capture_output=True, text=True, check=False)
            equal(done.returncode, 0, f"fsck of {name}: {done.stdout}")


def an_old_leader_deletes_what_the_inputs_of_a_new_follower_name(scratch: pathlib.Path) -> None:
    x = Inputs(scratch)
    with x.lead("a") as client:
        small, _ = x.make(client, b"o")
        wait_until(lambda: not client.request("blob list")["specs"], "the old leader collects the result's blob")
        x.turn_log_over("a")
        equal(x.readable(client), [], "results at the old leader")
    x.restart("b", signal.SIGKILL)
    for name in "bc":
        with x.lead(name) as client:
            equal(x.readable(client), [small], f"results at {name}")
            x.turn_log_over(name)
        x.restart(name, signal.SIGTERM)
    x.lead("a").close()
    x.restart("c", signal.SIGKILL, wiped=True)
    for name in "cab":
        with x.lead(name) as client:
            equal(x.readable(client), [small] if name == "b" else [], f"results at {name}")
    x.end()


def an_old_node_follows_a_leader_that_moves_inputs_and_copies_its_checkpoint(scratch: pathlib.Path) -> None:
    x = Inputs(scratch)
    with x.lead("b") as client:
        tasks = x.make(client, b"n")
        x.turn_log_over("b")
        equal(x.readable(client), tasks, "results after compaction")
    for wiped in (False, True):
        x.restart("a", signal.SIGKILL, wiped)
    with x.lead("c") as client:
        equal(x.readable(client), tasks, "results at another new node")
    with x.lead("a") as client:
        wait_until(lambda: not x.readable(client), "the old node forgets the results in the checkpoint that it copied")
        equal(x.cluster.ready("t.Read"), 2, "the follower and the callback")
        x.turn_log_over("a")
    x.cluster.old.clear()
    x.restart("a", signal.SIGTERM)
    for name in "ab":
        with x.lead(name) as client:
            equal(tasks[0] in x.readable(client), name == "b", f"the small result is at {name}")
    x.end()


def a_queue_can_be_closed_only_once_no_node_runs_0_6_0(scratch: pathlib.Path) -> None:
    cluster = Mixed(scratch, release("0.6.0"))
    cluster.old = {"c"}
    cluster.start().whole()
    cluster.fill("mail", 1)

    def refusal() -> str:
        done = cluster.call(["queue", "close", "mail"])
        equal(done.returncode != 0, True, "the close is refused")
        cluster.run("submit", "mail")
        return done.stderr

    def is_refused_by(leader: str, words: str) -> bool:
        """On a busy machine another node may lead by now."""
        cluster.lead(leader)
        return words in refusal()

    needs_upgrade = "closing a queue needs version 0.7.0 on every node of the cluster; finish the upgrade first"
    wait_until(lambda: is_refused_by("c", "closing or opening a queue needs a broker of version 0.7.0"), "the old leader refuses")
    wait_until(lambda: is_refused_by("a", needs_upgrade), "the new leader refuses")
    cluster.whole()

    cluster.end("c", signal.SIGTERM)
    contains(refusal(), needs_upgrade)  # the old node may come back

    cluster.old.clear()
    cluster.start("c").whole()
    wait_until(lambda: cluster.call(["queue", "close", "mail"]).returncode == 0, "the close after the upgrade")
    contains(cluster.call(["submit", "mail"]).stderr, "is closed")


def for_each_release(*checks: Callable[[pathlib.Path, str], None]) -> list[Callable[[pathlib.Path], None]]:
    """One test for each check and release. It leaves out 0.1.0, which has no cluster and no principals."""
    def named(check: Callable[[pathlib.Path, str], None], version: str) -> Callable[[pathlib.Path], None]:
        def test(scratch: pathlib.Path) -> None:
            check(scratch, version)
        test.__name__ = f"{check.__name__}_{version}"
        return test
    return [named(check, version) for version in COMMITS if version != "0.1.0" for check in checks]


if __name__ == "__main__":
    main([*for_each_release(followers_first_and_the_leader_last, a_new_leader_serves_old_followers_and_nodes_fail_meanwhile,
                            a_node_goes_back_while_another_still_runs_the_release),
          an_old_leader_deletes_what_the_inputs_of_a_new_follower_name,
          an_old_node_follows_a_leader_that_moves_inputs_and_copies_its_checkpoint,
          a_queue_can_be_closed_only_once_no_node_runs_0_6_0])
