"""Clusters of real processes whose wall clocks are wrong, by libfaketime.

Usage: run.py long_clocks BUILD_DIR [TEST...]"""

import glob
import pathlib
import signal
import time

from broker import HILLOCKD, Skip, equal, main, wait_until
from cluster import Cluster
from long_upgrade import release

HOUR_S = 3600


class Clocks(Cluster):
    """A cluster in which each node has its own clock, and may run version 0.2.0."""

    def __init__(self, scratch: pathlib.Path, **hours: int):
        super().__init__(scratch)
        self.programs: dict[str, pathlib.Path] = {}
        self.set_clocks(**hours)

    def set_clocks(self, **hours: int) -> None:
        """From the next start of each node on."""
        library = glob.glob("/usr/lib/*/faketime/libfaketimeMT.so.1")
        if not library:
            raise Skip("libfaketime is not installed")
        for name, ahead in hours.items():
            self.before[name] = ["env", f"LD_PRELOAD={library[0]}", f"FAKETIME={ahead:+}h", "DONT_FAKE_MONOTONIC=1",
                                 "FAKETIME_DONT_FAKE_MONOTONIC=1", "ASAN_OPTIONS=verify_asan_link_order=0"]

    def command(self, name: str, **settings: str) -> list[object]:
        return [self.programs.get(name, word) if word == HILLOCKD else word for word in super().command(name, **settings)]

    def submit(self, *options: str) -> int:
        return int(self.ask("submit", "later.v1.T", *options)["id"])

    def state(self, task: int) -> str:
        return str(self.ask("task", "show", task)["state"])

    def see_time_pass(self) -> None:
        """A short delay ends, so durations are not stretched, and the leader has had its turn to end the others."""
        task = self.submit("--delay", "200ms")
        wait_until(lambda: self.state(task) == "ready", "a short delay ends")


class Waiting:
    """Things that wait for an hour."""

    def __init__(self, cluster: Clocks):
        self.cluster = cluster
        self.delayed, self.expiring = cluster.submit("--delay", "1h"), cluster.submit("--expires", "1h")
        self.keyed = cluster.submit("--key", "k")
        cluster.run("schedule", "add", "once", "--type", "once.v1.T", "--at", int(time.time()) + HOUR_S)

    def still_wait(self) -> None:
        cluster = self.cluster
        cluster.see_time_pass()
        equal((cluster.state(self.delayed), cluster.state(self.expiring)), ("scheduled", "ready"), "the states")
        equal(cluster.submit("--key", "k"), self.keyed, "the task of the key")
        equal(cluster.ask("schedule", "show", "once")["fired_total"], 0, "firings of the schedule")


def no_duration_or_date_follows_a_wrong_clock_as_leaders_change(scratch: pathlib.Path) -> None:
    cluster = Clocks(scratch, a=-50, c=+50).start()
    cluster.whole()
    waiting = Waiting(cluster)
    for name in "cabcb":
        cluster.lead(name)
        waiting.still_wait()
        cluster.whole()


def a_delay_goes_on_in_an_idle_log_under_a_clock_that_is_behind(scratch: pathlib.Path) -> None:
    cluster = Clocks(scratch, c=-2).start()
    cluster.whole()
    cluster.lead("a")
    task = cluster.submit("--delay", "8s")
    time.sleep(6)  # these seconds are in no entry
    cluster.end("c", signal.SIGTERM)
    cluster.start("c").whole()
    cluster.lead("c")
    wait_until(lambda: cluster.state(task) == "ready", "the delay ends")
    submitted_ms = cluster.ask("task", "show", cluster.submit())["submitted_ms"]
    equal(abs(submitted_ms - time.time() * 1000) < 60_000, True, f"the date {submitted_ms} of c is that of the others")
    equal("the wall clock jumped" in cluster.said("c"), False, "c has moved the date against the log's time")


def an_outage_of_all_nodes_counts_as_long_as_the_majority_says(scratch: pathlib.Path) -> None:
    cluster = Clocks(scratch, c=-100).start()
    cluster.whole()
    cluster.lead("c")
    short, long = cluster.submit("--delay", "20h"), cluster.submit("--delay", "28h")
    cluster.end("abc")
    cluster.set_clocks(a=24, b=24, c=100)
    cluster.start("bc").leader()
    cluster.see_time_pass()
    equal((cluster.state(short), cluster.state(long)), ("ready", "scheduled"), "the states after a day")


def the_time_of_an_old_leader_with_a_wrong_clock_continues(scratch: pathlib.Path) -> None:
    cluster = Clocks(scratch, a=-50)
    cluster.programs["a"] = release("0.2.0") / "sbin/hillockd"
    cluster.start().whole()
    cluster.lead("b")
    waiting = Waiting(cluster)
    cluster.lead("a")
    cluster.see_time_pass()
    for name in "bc":  # so that they know the time from a alone
        cluster.end(name, signal.SIGTERM)
        cluster.start(name).whole()
        cluster.lead("a")
    time.sleep(2)  # several state messages
    cluster.end("a")
    waiting.still_wait()


main([no_duration_or_date_follows_a_wrong_clock_as_leaders_change, a_delay_goes_on_in_an_idle_log_under_a_clock_that_is_behind,
      an_outage_of_all_nodes_counts_as_long_as_the_majority_says, the_time_of_an_old_leader_with_a_wrong_clock_continues])
