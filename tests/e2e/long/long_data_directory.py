"""Another program interferes with the data directory: it fills the disk, or deletes and replaces files under a running broker.

Usage: run.py long_data_directory BUILD_DIR [TEST...]"""

import contextlib
import os
import shutil
import signal
import subprocess
import sys

from broker import RUN, Broker, Skip, contains, equal, main, wait_until
from cluster import Cluster

STORAGE_FAILED = 3


@contextlib.contextmanager
def small_disk(path):
    if os.environ.get("HILLOCK_OWN_MOUNTS") != "1":
        raise Skip("a mount namespace cannot be made here")
    path.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=40m", "none", path], check=True)
    try:
        yield path
    finally:
        subprocess.run(["umount", "--lazy", path], check=True)


def fill_up(disk):
    with open(disk / "filler", "ab", buffering=0) as filler, contextlib.suppress(OSError):
        while True:
            filler.write(bytes(4096))


def use_up_the_spare_files(disk):
    """Deletes the reserve and the segment that was allocated ahead, and takes their space."""
    (disk / "reserve").unlink(missing_ok=True)
    last = max(disk.glob("seg-*.log"))
    if not any(last.read_bytes()[:4096]):
        last.unlink()
    fill_up(disk)


def empty(directory):
    for path in list(directory.iterdir()):
        if path.is_dir():
            shutil.rmtree(path)
        else:
            path.unlink(missing_ok=True)


def replace(path):
    shutil.copy(path, path.with_name("copy"))
    path.with_name("copy").rename(path)


def active_segment(directory):
    return max(path for path in directory.glob("seg-*.log") if any(path.read_bytes()[:4096]))


def state_of(cluster, name):
    return cluster.rows("a").get(name, {}).get("state")


def led_by_a(scratch):
    cluster = Cluster(scratch).start()
    cluster.whole()
    cluster.lead("a")
    wait_until(lambda: cluster.whole() == "a", "a leads")
    return cluster


def a_follower_restarts_on_a_full_disk(scratch):
    with small_disk(scratch / "c") as disk:
        cluster = led_by_a(scratch)
        fill_up(disk)
        for _ in range(60):
            cluster.fill("t.Backlog", 50, 4000)
        for prepare in fill_up, use_up_the_spare_files:
            cluster.end("c", signal.SIGTERM)
            prepare(disk)
            opened = cluster.said("c").count("a member in term")
            cluster.start("c")
            wait_until(lambda before=opened: cluster.said("c").count("a member in term") > before, "c opens its log")
            wait_until(lambda: state_of(cluster, "c") == "full", "c is full")
            equal(list(disk.glob("tail*")), [], "leftovers")
        (disk / "filler").unlink()
        cluster.whole()


def a_follower_without_room_to_open_its_log_waits(scratch):
    with small_disk(scratch / "c") as disk:
        cluster = led_by_a(scratch)
        cluster.fill("t.Kept", 100)
        cluster.end("c")
        (disk / "reach").unlink()
        os.truncate(active_segment(disk), 2 << 20)  # the start has to allocate the rest
        use_up_the_spare_files(disk)
        cluster.start("c").says("c", "tries again until you free some space")
        wait_until(lambda: state_of(cluster, "c") == "full", "c is full")
        (disk / "filler").unlink()
        cluster.whole()


def a_follower_without_room_for_its_vote_waits(scratch):
    with small_disk(scratch / "c") as disk:
        cluster = led_by_a(scratch)
        cluster.end("c")
        (disk / "reach").unlink()
        use_up_the_spare_files(disk)
        cluster.start("c")
        wait_until(lambda: state_of(cluster, "c") == "full", "c is full")
        cluster.lead("b")
        cluster.says("c", "no space for the file")
        cluster.fill("t.Kept", 10)
        (disk / "filler").unlink()
        cluster.whole()


def a_single_node_starts_without_a_free_byte_or_a_reserve(scratch):
    with small_disk(scratch / "data") as disk:
        for count in range(3):
            broker = Broker(disk, segment_size="4MiB")
            if count == 0:
                broker.run("submit", "t.Kept")
            equal(broker.ask("queue", "show", "t.Kept")["ready"], 1, "tasks")
            broker.end(signal.SIGKILL)
            use_up_the_spare_files(disk)


def two_emptied_followers_get_everything_back(scratch):
    cluster = led_by_a(scratch)
    cluster.fill("t.Kept", 1500, 4000)
    (scratch / "large").write_bytes(os.urandom(2000000))
    cluster.run("submit", "t.Large", "--file", scratch / "large")
    cluster.whole()
    for name in "bc":
        empty(scratch / name)
    for name in "bc":
        cluster.says(name, "files_lost")
    cluster.whole()
    cluster.end("abc")
    cluster.start("bc").leader()
    equal(cluster.ready("t.Kept"), 1500, "tasks")
    cluster.beside("work", "t.Large", "--exec", f"cat >{scratch}/got")
    wait_until(lambda: (scratch / "got").exists() and (scratch / "got").read_bytes() == (scratch / "large").read_bytes(), "the blob")


HARMS = [lambda data: (data / "identity").unlink(), lambda data: (data / "vote").unlink(), lambda data: (data / "checkpoint").unlink(),
         lambda data: active_segment(data).unlink(), lambda data: replace(active_segment(data)), empty]


def losses_noticed(cluster, name):
    """A read that misses a segment before the periodic check does gets it repaired in place."""
    return cluster.said(name).count("files_lost") + cluster.said(name).count("is intact again")


def a_leader_that_loses_any_file_comes_back(scratch):
    cluster = led_by_a(scratch)
    for done, harm in enumerate(HARMS):
        cluster.fill("t.Kept", 10)
        name = cluster.whole()
        noticed = losses_noticed(cluster, name)
        harm(scratch / name)
        wait_until(lambda name=name, before=noticed: losses_noticed(cluster, name) > before, f"{name} notices harm {done}")
        cluster.whole()
        cluster.end(name)
        cluster.start(name).whole()
        equal(cluster.ready("t.Kept"), 10 * (done + 1), "tasks")


def a_member_whose_directory_is_moved_exits_and_joins_again(scratch):
    cluster = led_by_a(scratch)
    (scratch / "c").rename(scratch / "elsewhere")
    cluster.says("c", "was deleted, moved or replaced")
    equal(cluster.nodes["c"].end(), STORAGE_FAILED, "exit status")
    cluster.start("c").whole()


def a_single_node_that_loses_a_file_stops(scratch):
    for number, harm in enumerate([*HARMS, shutil.rmtree]):
        data = scratch / f"data{number}"
        equal(Broker(data, segment_size="4MiB").end(signal.SIGTERM), 0, "exit status")  # leaves a checkpoint
        broker = Broker(data, segment_size="4MiB")
        broker.run("submit", "t.Kept")
        harm(data)
        broker.wait_for("while the broker ran")
        equal(broker.end(), STORAGE_FAILED, "exit status")


def a_member_without_an_identity_is_told_to_join_again(scratch):
    cluster = led_by_a(scratch)
    cluster.end("c")
    (scratch / "c" / "identity").unlink()
    equal(cluster.start("c").nodes["c"].end(), 2, "exit status")
    contains(cluster.said("c"), "move it aside and this node joins again")


CAN_MOUNT = subprocess.run(["unshare", "--mount", "true"], capture_output=True, check=False).returncode == 0
if CAN_MOUNT and "HILLOCK_OWN_MOUNTS" not in os.environ:
    os.execvpe("unshare", ["unshare", "--mount", sys.executable, RUN, *sys.argv], {**os.environ, "HILLOCK_OWN_MOUNTS": "1"})
main([a_follower_restarts_on_a_full_disk, a_follower_without_room_to_open_its_log_waits, a_follower_without_room_for_its_vote_waits,
      a_single_node_starts_without_a_free_byte_or_a_reserve,
      two_emptied_followers_get_everything_back, a_leader_that_loses_any_file_comes_back,
      a_member_whose_directory_is_moved_exits_and_joins_again, a_single_node_that_loses_a_file_stops,
      a_member_without_an_identity_is_told_to_join_again])
