"""Damage on the disks of all nodes of a cluster at once: it is repaired from the intact copies, or the files stay as they are.

Usage: run.py scenarios_repair BUILD_DIR [TEST...]"""

import contextlib
import pathlib

from broker import contains, equal, main, offline, wait_until
from cluster import Cluster

SMALL = {"segment_size": "256KiB", "batch_size": "128KiB", "cluster_election": "200ms"}
BLOCK = 4096


def submit(cluster: Cluster, *words: str) -> None:
    """One batch for each word."""
    for word in words:
        cluster.run("submit", "t.Kept", "-p", f"<{word}-{'.' * 20}>")


def flip(cluster: Cluster, name: str, word: str, shift: int | None = 0) -> None:
    """One bit in the payload with this word, `shift` bytes behind its start. None: in the header of its batch."""
    for path in (cluster.scratch / name).glob("seg-*.log"):
        at = (content := path.read_bytes()).find(f"<{word}-".encode())
        if at >= 0:
            at = at // BLOCK * BLOCK + 33 if shift is None else at + shift
            with path.open("r+b") as file:
                file.seek(at)
                file.write(bytes([content[at] ^ 4]))
            return
    raise AssertionError(f"{name} has no payload {word}")


def intact(cluster: Cluster, name: str, *words: str) -> bool:
    content = b""
    for path in (cluster.scratch / name).glob("seg-*.log"):
        with contextlib.suppress(FileNotFoundError):  # the node has deleted it meanwhile
            content += path.read_bytes()
    return all(f"<{word}-{'.' * 20}>".encode() in content for word in words)


def every_node_is_damaged_and_no_task_is_lost(scratch: pathlib.Path) -> None:
    sealed, active = ["s0", "s1", "s2"], ["a0", "a1", "a2", "a3", "a4"]
    cluster = Cluster(scratch, "abc", "tcp", **SMALL).start()
    submit(cluster, *sealed)
    cluster.run("checkpoint")
    submit(cluster, *active)
    wait_until(lambda: all(intact(cluster, name, "a4") and "checkpoint at entry" in cluster.said(name) for name in "abc"), "all have all")
    cluster.end("abc")
    for place, name in enumerate("abc"):
        flip(cluster, name, "a3", 10 + place)  # intact on no node
        flip(cluster, name, active[place], None)
        flip(cluster, name, active[(place + 1) % 3])
        flip(cluster, name, sealed[place], None)
        flip(cluster, name, sealed[(place + 1) % 3])
    for index in scratch.glob("a/seg-*.idx"):
        index.unlink()
    cluster.start().whole()
    wait_until(lambda: all(intact(cluster, name, *sealed, *active) for name in "abc"), "the scrubbers have found the sealed damage")
    equal([name for name in "abc" if "rejoins as a new member" in cluster.said(name)], [], "nodes that have given up their store")
    cluster.run("work", "t.Kept", "--exec", "cat", "--count", 8)
    equal(cluster.ask("queue", "show", "t.Kept")["dead"], 0, "dead letters")


def without_an_intact_copy_the_files_stay_as_they_are(scratch: pathlib.Path) -> None:
    words = ["a0", "a1", "a2", "a3"]
    cluster = Cluster(scratch, "abc", "tcp", **SMALL).start()
    submit(cluster, *words)
    wait_until(lambda: all(intact(cluster, name, "a3") for name in "abc"), "all have all")
    cluster.end("abc")
    for name in "abc":
        flip(cluster, name, "a1")
    before = {path: path.read_bytes() for path in scratch.glob("?/seg-*.log")}
    flip(cluster, "a", "a2")  # behind the batch that is lost
    cluster.start().says("a", "no node that answers has an intact copy")
    cluster.says("a", "repaired 1 batches")
    cluster.end("abc")
    equal({path: path.read_bytes() for path in scratch.glob("?/seg-*.log")} == before, True, "the segments are unchanged")
    contains(offline("recover", scratch / "a").stdout, "needs --accept-loss")
    equal([intact(cluster, "a", word) for word in words], [True, False, True, True], "what is intact")


if __name__ == "__main__":
    main([every_node_is_damaged_and_no_task_is_lost, without_an_intact_copy_the_files_stay_as_they_are])
