"""The way back: the newest release opens a store that this build has served, as long as only that release's features were used.

Usage: run.py long_upgrade_way_back BUILD_DIR [TEST...]. The first run builds the release (tests/compat/release.sh).

A single broker asks no other node before it writes a record of a later format, so only these tests notice if it does that unasked."""

import functools
import hashlib
import json
import os
import pathlib
import random
import re
import shutil
import signal
import subprocess
import sys
import tarfile
import tempfile
import unittest.mock
from collections.abc import Callable

from broker import BUILD, HILLOCK, HILLOCKD, equal, main, wait_until
from gateway import Gateway
from long_upgrade import COMMITS, ROOT, Mixed, Upgrade, release

VERSION, COMMIT = list(COMMITS.items())[-1]
COMPAT = ROOT / "tests/compat"
PAYLOAD_SIZES = 10, 300_000, 1_500_000  # the last is a blob
SLEEP_MS = 3_600_000  # of the tasks with steps. It outlasts a test, until that sets the clock forward.
KEPT = tempfile.TemporaryDirectory(prefix="hillock_e2e_")


def run(*command: object, **variables: object) -> str:
    """Runs a script of tests/compat, and returns its output."""
    environment = os.environ | {"PYTHONDONTWRITEBYTECODE": "1"} | {name: str(value) for name, value in variables.items()}
    done = subprocess.run(list(map(str, command)), env=environment, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise AssertionError(f"{' '.join(map(str, command))}: exit {done.returncode}\n{done.stdout[-2000:]}{done.stderr[-4000:]}")
    return done.stdout


def released_command() -> pathlib.Path:
    return release(VERSION) / "bin/hillock"


@functools.cache
def step_workers(released: bool) -> pathlib.Path:
    """The release's four workers, with its own libraries or with those of this build."""
    out = pathlib.Path(KEPT.name, "released" if released else "current")
    run(sys.executable, COMPAT / "build_workers.py", COMPAT / COMMIT, out, *([release(VERSION), COMMIT] if released else [BUILD]))
    return out


def format_in(identity: str) -> int:
    return int(re.findall(r"(?m)^format (\d+)$", identity)[0])


@functools.cache
def newest_format_of_the_release() -> int:
    """Its frozen store has every kind of record, and so that format."""
    with tarfile.open(COMPAT / COMMIT / "data.tar.xz") as archive:
        return format_in(archive.extractfile("./data/identity").read().decode())


def check_format(data: pathlib.Path) -> None:
    found, newest = format_in((data / "identity").read_text()), newest_format_of_the_release()
    if found > newest:
        raise AssertionError(f"the format of {data.name} has risen to {found}, and {VERSION} opens formats up to {newest}")


class Site(Mixed):
    """A single broker or three nodes, which all run the release or all this build."""

    def __init__(self, scratch: pathlib.Path, names: str, **settings: str):
        scratch.mkdir(exist_ok=True)
        super().__init__(scratch, release(VERSION))
        self.names = names
        self.digests: list[str] = []

        # No segment fills up, so a broker writes no checkpoint of its own accord.
        in_cluster = {"cluster_key": self.settings["cluster_key"], "cluster_election": "2s"} if len(names) > 1 else {"cluster": "{}"}
        self.settings = {"segment_size": "64MiB", "stop_timeout": "2s", **in_cluster, **settings}

    def socket(self, name: str) -> str:
        return f"unix://{self.scratch}/{name}.socket"

    def command(self, name: str, **settings: str) -> list[object]:
        return [*super().command(name, **settings), "--listen", self.socket(name)]

    def switch(self, released: bool, number: int = signal.SIGKILL) -> None:
        """Stops all nodes, and starts them with that version. The same node leads, because each has its own history."""
        self.end("".join(self.nodes), number)
        self.old = set(self.names) if released else set()
        self.start()
        if len(self.names) == 1:
            wait_until(self.serves, "the broker serves")
        else:
            wait_until(lambda: self.whole() == "a" or not self.lead("a"), "a leads")

    def serves(self) -> bool:
        if self.nodes["a"].process.poll() is not None:
            raise AssertionError(f"the broker has ended:\n{self.said('a')[-3000:]}")
        return self.call(["stats", "--timeout", "1s"]).returncode == 0

    def hillock(self, *args: object) -> str:
        """Runs the command of the version that the nodes run."""
        return run(released_command() if self.old else HILLOCK, "--server", self.urls(), "--timeout", "120s", *args)

    def script(self, name: str, *args: object, command: pathlib.Path | None = None, **variables: object) -> str:
        """By default with the release's command, which shows the same fields for both brokers."""
        return run(sys.executable, COMPAT / name, *args, HILLOCK=command or released_command(), HILLOCK_URL=self.urls(), **variables)

    def files(self, pattern: str) -> list[pathlib.Path]:
        return [path for name in self.names for path in sorted((self.scratch / name).glob(pattern))]

    def formats(self) -> list[int]:
        return [format_in(path.read_text()) for path in self.files("identity")]

    def leave_tasks(self) -> None:
        for size in PAYLOAD_SIZES:
            payload = random.Random(len(self.digests)).randbytes(size)
            (self.scratch / "payload").write_bytes(payload)
            self.hillock("submit", "waiting", "--file", self.scratch / "payload")
            self.digests.append(hashlib.sha256(payload).hexdigest())

    def finish_tasks(self) -> None:
        self.hillock("work", "waiting", "--until-empty", "--quiet", "--exec", f"sha256sum >>{self.scratch}/digests")
        equal([line.split()[0] for line in (self.scratch / "digests").read_text().splitlines()], self.digests, "the waiting payloads")

    def go_back(self, number: int) -> None:
        """The release must show all that this build has shown."""
        shown = self.scratch / "shown.json"
        shown.write_text(self.script("store.py", "show"))
        self.end(self.names, number)
        for name in self.names:
            check_format(self.scratch / name)
            run(release(VERSION) / "sbin/hillockd", "fsck", self.scratch / name, "--blobs")

        self.switch(released=True)
        self.script("store.py", "same", shown)

    def compact(self) -> None:
        """Afterwards, the running version has written all that the nodes read at their start."""
        oldest = [min((self.scratch / name).glob("seg-*.log")) for name in self.names]
        self.hillock("compact")
        wait_until(lambda: not any(path.exists() for path in oldest), "the oldest segments are deleted")


# ---- the release's programs


def close_the_broker(site: Site) -> None:
    """suspended.py submits as the principal "team", and finds its token beside the notes.

    The programs may have left principals. Then only the Unix socket needs no token."""
    def add(name: str, *options: str) -> str:
        token = site.scratch / f"{name}.token"
        token.touch(0o600)
        added = run(HILLOCK, "--server", site.socket("a"), "--timeout", "120s", "principal", "add", name, "--with-token", *options,
                    "-o", "json")
        token.write_text(json.loads(added)["secret"])
        return str(token)

    os.environ["HILLOCK_TOKEN_FILE"] = add("ops", "--admin", "--vnets", "*")
    add("team", "--vnets", "shop", "--limit", "stored-bytes=10M")


def work_over_http(site: Site) -> None:
    """The frozen requests start brokers of their own, so they leave nothing in this store."""
    gateway = Gateway(site.urls())
    site.hillock("submit", "over.Http", "--payload", "a", "--retention", "1d")
    lease = gateway.ask("POST", "/v1/take?type=over.Http&wait=20s").json["lease"]
    for verb in "extend", "complete":
        gateway.ask("POST", f"/v1/leases/{lease}/{verb}", status=200)
    gateway.stop()


def set_the_clock_forward(site: Site) -> None:
    library = next(pathlib.Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"))
    before = ["env", f"LD_PRELOAD={library}", f"FAKETIME=+{SLEEP_MS // 1000}", "DONT_FAKE_MONOTONIC=1"]
    site.before = dict.fromkeys(site.names, before)
    site.switch(released=True, number=signal.SIGTERM)


@unittest.mock.patch.dict(os.environ)
def there_and_back(site: Site) -> None:
    notes, suspended = site.scratch / "notes", site.scratch / "suspended.json"
    site.switch(released=True)
    site.leave_tasks()

    site.switch(released=False, number=signal.SIGTERM)
    checkpoints = [path.read_bytes() for path in site.files("checkpoint")]
    site.leave_tasks()
    work_over_http(site)
    print(run(COMPAT / "programs.sh", BUILD, VERSION, AT=site.urls()), end="")
    close_the_broker(site)
    site.script("suspended.py", "make", notes, "upgraded", SLEEP_MS, command=HILLOCK, WORKERS=step_workers(released=False))
    suspended.write_text(site.script("suspended.py", "look", notes))
    equal([path.read_bytes() for path in site.files("checkpoint")] == checkpoints, True, "all of that is only in the log")
    site.go_back(signal.SIGKILL)

    site.switch(released=False)
    site.leave_tasks()
    site.compact()
    site.go_back(signal.SIGTERM)

    set_the_clock_forward(site)
    site.finish_tasks()
    print(site.script("suspended.py", "finish", suspended, site.scratch, WORKERS=step_workers(released=True)), end="")


def one_node_goes_back_from_the_log_and_from_a_checkpoint(scratch: pathlib.Path) -> None:
    there_and_back(Site(scratch, "a"))


def three_nodes_go_back_from_the_log_and_from_a_checkpoint(scratch: pathlib.Path) -> None:
    there_and_back(Site(scratch, "abc"))


@unittest.mock.patch.dict(os.environ)
def one_node_goes_back_after_the_programs_of_every_release(scratch: pathlib.Path) -> None:
    """Those count for the newest release too. They need the Unix socket of a single broker, and some of them write checkpoints."""
    site = Site(scratch, "a")
    site.switch(released=True)
    site.leave_tasks()

    site.switch(released=False, number=signal.SIGTERM)
    print(run(COMPAT / "programs.sh", BUILD, AT=site.socket("a")), end="")
    close_the_broker(site)
    site.go_back(signal.SIGKILL)
    site.finish_tasks()


# ---- every kind of record


def the_release_opens_every_kind_of_record_that_this_broker_stores(scratch: pathlib.Path) -> None:
    """The script of a freeze makes its stores with this broker and the release's clients, and the release must pass their check."""
    released, mixed, folder, programs = release(VERSION), scratch / "mixed", scratch / COMMIT, scratch / "programs"
    shutil.copytree(released, mixed, symlinks=True)
    shutil.copy(HILLOCKD, mixed / "sbin/hillockd")
    shutil.copytree(COMPAT / COMMIT / "workers", folder / "workers")
    run(COMPAT / "make_store.sh", mixed, folder, WORKERS=step_workers(released=True))

    programs.mkdir()
    for program in released / "sbin/hillockd", released_command():
        (programs / program.name).symlink_to(program)
    for way in "alone", "cells":
        print(run(COMPAT / "store.sh", programs, folder, HOW=way, WORKERS=step_workers(released=True)), end="")


# ---- a store in an earlier format


def command(*args: object) -> Callable[[Site], object]:
    return lambda site: site.hillock(*args)


# In the order of the formats that they need, because a later format would hide a rise to an earlier one.
USES: dict[str, Callable[[Site], object]] = {
    "tasks": Site.leave_tasks,
    "a key and a delay": command("submit", "later", "--payload", "a", "--key", "once", "--delay", "1d"),
    "a schedule": command("schedule", "add", "nightly", "--at", 4102444800, "--type", "later"),
    "an event": command("publish", "lab.Heat", "--payload", 21, "--retain"),
    "a task for a worker": command("submit", "worked", "--payload", "a", "--retention", "1d"),
    "a worker": command("work", "worked", "--count", 1, "--quiet", "--exec", "exit 100"),
    "a redrive": command("dlq", "redrive", "worked"),
    "a result": command("work", "worked", "--count", 1, "--quiet", "--exec", "cat"),
    "a search": command("task", "ls", "--contains", "a"),
    "an export": command("export"),
    "a compaction": Site.compact,
    "a crash": lambda site: site.switch(released=bool(site.old)),
    "a unique key": command("submit", "later", "--payload", "b", "--unique", "ann", "--delay", "1d"),
    "a message": command("task", "send", "--type", "later", "--key", "once", "greeting", "--payload", 1),
    "another compaction": Site.compact,
}


def an_earlier_format_rises_only_where_the_release_raises_it(scratch: pathlib.Path) -> None:
    """Two stores get the same requests, and only one of them is upgraded. With `claim_wait`, any worker would raise both to format 6."""
    stays, upgraded = (Site(scratch / name, "a", claim_wait="0") for name in ("stays", "upgraded"))
    for site in stays, upgraded:
        site.switch(released=True)
        site.leave_tasks()
    upgraded.switch(released=False, number=signal.SIGTERM)
    equal(upgraded.formats(), stays.formats(), "the format after the upgrade")

    for name, use in USES.items():
        for site in stays, upgraded:
            use(site)
        equal(upgraded.formats(), stays.formats(), f"the format after {name}")
    equal(upgraded.formats() < [newest_format_of_the_release()], True, "the store still has an earlier format")

    upgraded.go_back(signal.SIGKILL)
    upgraded.finish_tasks()


def a_worker_leaves_a_format_that_the_release_opens(scratch: pathlib.Path) -> None:
    """With the default settings, its registration is stored."""
    site = Site(scratch, "a")
    site.switch(released=True)
    site.leave_tasks()

    site.switch(released=False, number=signal.SIGTERM)
    site.hillock("submit", "worked", "--payload", "a", "--retention", "1d")
    site.hillock("work", "worked", "--count", 1, "--quiet", "--exec", "cat")
    site.go_back(signal.SIGKILL)
    site.finish_tasks()


# ---- under load


def three_nodes_go_there_and_back_one_at_a_time_under_load(scratch: pathlib.Path) -> None:
    """Unlike in long_upgrade, no node of the release remains that would keep the leader from a later format."""
    with Upgrade(scratch, VERSION) as x:
        for name in "bca":
            x.restart(name, old=False)
        x.lead("a")
        x.cluster.run("checkpoint")
        for name in "abc":
            check_format(scratch / name)

        x.restart("b", old=True, number=signal.SIGKILL)
        x.lead("a")
        x.restart("c", old=True, wiped=True)  # it copies a snapshot of this build
        x.restart("a", old=True)
        x.lead("a")


main([one_node_goes_back_from_the_log_and_from_a_checkpoint, three_nodes_go_back_from_the_log_and_from_a_checkpoint,
      one_node_goes_back_after_the_programs_of_every_release, the_release_opens_every_kind_of_record_that_this_broker_stores,
      an_earlier_format_rises_only_where_the_release_raises_it, a_worker_leaves_a_format_that_the_release_opens,
      three_nodes_go_there_and_back_one_at_a_time_under_load])
