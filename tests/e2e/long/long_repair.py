"""Damage that takes more than one fetched batch to repair, and repair from nodes of earlier releases.

Usage: run.py long_repair BUILD_DIR [TEST...]. The first run builds the releases (tests/compat/release.sh)."""

import pathlib
import signal

from broker import HILLOCKD, contains, equal, main, wait_until
from cluster import Cluster
from long_upgrade import for_each_release, release
from scenarios_repair import flip, intact, submit

SMALL = {"segment_size": "256KiB", "batch_size": "128KiB"}
WORDS = ["w0", "w1", "w2", "w3", "w4"]


def filled(cluster: Cluster, words: list[str], names: str = "abc") -> Cluster:
    submit(cluster, *words)
    wait_until(lambda: all(intact(cluster, name, *words) for name in names), "all have all")
    return cluster


def sealed(cluster: Cluster, names: str = "abc") -> None:
    before = {name: cluster.said(name).count("checkpoint at entry") for name in names}
    cluster.run("checkpoint")
    wait_until(lambda: all(cluster.said(name).count("checkpoint at entry") > before[name] for name in names), "checkpoints")


def keeps_its_number(cluster: Cluster, name: str, identity: str) -> None:
    cluster.whole()
    equal((cluster.scratch / name / "identity").read_text(), identity, f"the identity of {name}")


def a_segment_that_the_others_have_deleted_is_covered_by_a_snapshot(scratch: pathlib.Path) -> None:
    cluster = filled(Cluster(scratch, "abc", "tcp", cluster_keep="0", queue_retention="0", **SMALL).start(), WORDS)
    cluster.whole()
    cluster.end("c")
    flip(cluster, "c", "w1")
    cluster.run("work", "t.Kept", "--exec", "true", "--count", 5)
    sealed(cluster, "ab")
    wait_until(lambda: not intact(cluster, "a", "w1") and not intact(cluster, "b", "w1"), "the segment is deleted")
    identity = (scratch / "c/identity").read_text()
    keeps_its_number(cluster.start("c"), "c", identity)
    contains(cluster.said("c"), "installed a snapshot up to")


def damage_in_entries_that_were_never_committed_costs_nothing(scratch: pathlib.Path) -> None:
    cluster = filled(Cluster(scratch, "abc", "tcp", cluster_election="2s", **SMALL).start(), WORDS)
    cluster.lead("a")
    cluster.whole()
    path = next(path for path in scratch.glob("a/seg-*.log") if b"<w4-" in path.read_bytes())

    def is_followed(word: str) -> bool:
        """An idle leader writes a barrier behind its last batch."""
        content = path.read_bytes()
        return (at := content.find(f"<{word}-".encode())) >= 0 and b"HLKB" in content[at:]
    wait_until(lambda: is_followed("w4"), "a barrier")
    for name in "bc":
        cluster.nodes[name].process.send_signal(signal.SIGSTOP)
    client = cluster.beside("submit", "t.Kept", "-p", "<lost0->", at="a")
    wait_until(lambda: is_followed("lost0"), "the leader has written it")
    client.process.kill()
    cluster.end("abc")
    flip(cluster, "a", "lost0")
    filled(cluster.start("bc"), ["later"], "bc")
    identity = (scratch / "a/identity").read_text()
    keeps_its_number(cluster.start("a"), "a", identity)
    contains(cluster.said("a"), "asks the others for intact copies")
    cluster.lead("a")
    equal(cluster.ready("t.Kept"), 6, "tasks")


def missing_segments_are_fetched_without_a_leader(scratch: pathlib.Path) -> None:
    cluster = filled(Cluster(scratch, "abc", "tcp", **SMALL).start(), WORDS)
    sealed(cluster)
    filled(cluster, ["x0", "x1", "x2"]).end("abc")
    for name in "ab":
        next(path for path in scratch.glob(f"{name}/seg-*.log") if b"<w0-" in path.read_bytes()).unlink()
    flip(cluster, "c", "x0")
    flip(cluster, "b", "x1", None)
    cluster.start().whole()
    wait_until(lambda: all(intact(cluster, name, *WORDS, "x0", "x1") for name in "abc"), "all have all")


def a_node_joins_while_the_others_are_damaged(scratch: pathlib.Path) -> None:
    cluster = filled(Cluster(scratch, "abc", "tcp", scrub_rate="0", cache_size="1MiB", **SMALL).start(), WORDS)
    sealed(cluster)
    filled(cluster, ["x0", "x1", "x2"]).end("c")
    cluster.wipe("c")
    flip(cluster, "a", "w1")
    flip(cluster, "b", "w2")
    for name in "ab":
        flip(cluster, name, "w4")
    cluster.start("c").whole()
    equal(intact(cluster, "c", "w0", "w1", "w2", "w3", "x2"), True, "c has all that was intact anywhere")


def a_batch_that_is_intact_nowhere_costs_only_its_task(scratch: pathlib.Path) -> None:
    cluster = filled(Cluster(scratch, "abc", "tcp", **SMALL).start(), WORDS)
    for place, name in enumerate("abc"):
        flip(cluster, name, "w3")
        flip(cluster, name, WORDS[place])
    for name in "abc":
        cluster.says(name, "no node has an intact copy of 4096 bytes")
        cluster.says(name, "checkpoint at entry")
    equal(cluster.ask("stats")["log_damaged_segments"], 1, "damaged segments")
    cluster.end("abc")
    cluster.start().run("work", "t.Kept", "--exec", "true", "--count", 4)
    wait_until(lambda: cluster.ask("queue", "show", "t.Kept")["dead"] == 1, "one dead letter")


def released_nodes_supply_the_copies(scratch: pathlib.Path, version: str) -> None:
    old = release(version) / "sbin/hillockd"

    class Mixed(Cluster):
        def command(self, name: str, **settings: str) -> list[object]:
            return [old if word == HILLOCKD and name != "c" else word for word in super().command(name, **settings)]

    cluster = filled(Mixed(scratch).start(), ["w0"])
    cluster.fill("t.Wide", 30, 50_000)  # so that the segment is more than one piece
    filled(cluster, WORDS[1:])
    sealed(cluster)
    filled(cluster, ["x0", "x1", "x2"]).end("c")
    flip(cluster, "a", "w1")
    flip(cluster, "b", "w3")
    for word, shift in (("w0", 0), ("w1", None), ("w3", 0), ("x0", 0)):
        flip(cluster, "c", word, shift)
    identity = (scratch / "c/identity").read_text()
    keeps_its_number(cluster.start("c"), "c", identity)
    wait_until(lambda: intact(cluster, "c", *WORDS, "x0") and "with copies from other nodes" in cluster.said("c"), "c is repaired")


main([a_segment_that_the_others_have_deleted_is_covered_by_a_snapshot, damage_in_entries_that_were_never_committed_costs_nothing,
      missing_segments_are_fetched_without_a_leader, a_node_joins_while_the_others_are_damaged,
      a_batch_that_is_intact_nowhere_costs_only_its_task, *for_each_release(released_nodes_supply_the_copies)])
