"""A disk that is full of garbage gets its room back without a command, even if every segment has tasks that are still needed.

Usage: run.py scenarios_reclaim BUILD_DIR [TEST...]. The disk is a small tmpfs, which only root can mount."""

import contextlib
import os
import shutil
import signal

from broker import Broker, equal, main, wait_until
from cells import Cell, ask, make_copy, run
from cluster import Cluster
from disks import small_disk
from wire import CODES, Connection

SETTINGS = {"segment_size": "256KiB", "batch_size": "64KiB", "cache_size": "1MiB", "payload_max": "32KiB", "queue_retention": "0s",
            "history": "0s", "heartbeat": "10m"}


class Producer:
    """Remembers the payloads that were confirmed, by type and task."""

    def __init__(self, broker, **hello):
        self.link, self.sequence, self.confirmed = Connection(broker.port, **hello), 1, {}
        self.number = int.from_bytes(os.urandom(6), "big")

    def submit(self, kind, count, size):
        payloads = [(b"%08d" % number).ljust(size, b".") for number in range(self.sequence, self.sequence + count)]
        self.link.submit(self.number, self.sequence, payloads, type=kind)
        [answer] = self.link.confirms(count)
        if answer["code"]:
            equal(answer["code"], CODES["DISK_FULL"], "the refusal")
            return False

        self.sequence += count
        self.confirmed.setdefault(kind, {}).update(enumerate(payloads, answer["first_task"]))
        return True

    def fill_disk(self, kept, runaway):
        """Each argument is a count and a size."""
        while self.submit("t.Kept", *kept) and self.submit("t.Runaway", *runaway):
            pass

    def has_room_again(self):
        """For several segments, so that room for a single task is not enough."""
        for _ in range(30):
            wait_until(lambda: self.submit("t.Later", 3, 10000), "room for new tasks")


def payloads_of(broker, kind, count):
    with Connection(broker.port) as worker:
        worker.serve(kind, count)
        return {task["ref"]["task"]: task["payload"] for task in (worker.task() for _ in range(count))}


def recovers(scratch, kept, runaway, restarts=False):
    with small_disk(scratch) as disk:
        broker = Broker(disk / "data", **SETTINGS)
        producer = Producer(broker)
        producer.fill_disk(kept, runaway)
        stays = producer.confirmed["t.Kept"]

        broker.run("queue", "purge", "t.Runaway", "--yes")
        if restarts:
            broker.end(signal.SIGKILL)
            broker = Broker(disk / "data", **SETTINGS)
            producer = Producer(broker)

        producer.has_room_again()

        broker.end(signal.SIGKILL)
        broker = Broker(disk / "data", **SETTINGS)
        equal(payloads_of(broker, "t.Kept", len(stays)) == stays, True, "the other queue has its payloads")


def a_purge_frees_segments_of_which_a_fifth_is_needed(scratch):
    recovers(scratch, kept=(1, 8000), runaway=(4, 8000))


def a_purge_frees_segments_of_which_over_half_is_needed(scratch):
    recovers(scratch, kept=(3, 8000), runaway=(2, 8000), restarts=True)


def a_purge_frees_segments_in_which_most_tasks_stay_but_few_bytes(scratch):
    recovers(scratch, kept=(30, 20), runaway=(1, 30000))


def tasks_whose_copies_would_be_larger_stay_where_they_are(scratch):
    """Copying them would use up the room that is needed to finish them."""
    with small_disk(scratch) as disk:
        broker = Broker(disk / "data", **SETTINGS)
        producer, kind = Producer(broker), "t." + "Long" * 40
        while producer.submit(kind, 200, 20) and producer.submit("t.Runaway", 1, 24000):
            pass
        broker.run("queue", "purge", "t.Runaway", "--yes")
        start = broker.ask("stats")

        # The broker plans a round each second.
        wait_until(lambda: broker.ask("stats")["time_seconds"] > start["time_seconds"] + 6, "several rounds")
        written = broker.ask("stats")["log_bytes_appended_total"] - start["log_bytes_appended_total"]
        assert written < 128 << 10, f"{written} bytes were copied"

        broker.run("queue", "purge", kind, "--yes")
        wait_until(lambda: producer.submit("t.Later", 1, 10), "room for new tasks")


def a_disk_that_stays_nearly_full_comes_to_rest(scratch):
    """Each round ends with a short segment that has only its copies."""
    with small_disk(scratch) as disk:
        broker = Broker(disk / "data", **SETTINGS)
        producer = Producer(broker)
        producer.submit("t.Kept", 1, 100)
        broker.run("compact")
        (disk / "ballast").write_bytes(bytes(shutil.disk_usage(disk).free - 400_000))

        start = broker.ask("stats")
        wait_until(lambda: broker.ask("stats")["time_seconds"] > start["time_seconds"] + 10, "several rounds")
        checkpoints = broker.ask("stats")["log_checkpoints_total"] - start["log_checkpoints_total"]
        assert checkpoints <= 2, f"{checkpoints} checkpoints were written"


def most_of_the_purged_bytes_come_back(scratch):
    """Otherwise the next burst would be refused, or would cost the history, before the broker had made room."""
    with small_disk(scratch) as disk:
        broker = Broker(disk / "data", **SETTINGS)
        Producer(broker).fill_disk((1, 8000), (4, 8000))
        broker.run("queue", "purge", "t.Runaway", "--yes")
        wait_until(lambda: shutil.disk_usage(disk).free > 2_200_000, "over a third of the disk is free")


def compact_works_right_after_the_purge(scratch):
    with small_disk(scratch) as disk:
        broker = Broker(disk / "data", **SETTINGS)
        Producer(broker).fill_disk((1, 8000), (4, 8000))
        broker.run("queue", "purge", "t.Runaway", "--yes")
        broker.run("compact")


def moving_a_namespace_out_of_a_full_cell_frees_its_room(scratch):
    with small_disk(scratch) as disk:
        source = Cell(disk / "data", **SETTINGS).start()
        stays, leaves = Producer(source), Producer(source, vnet="shop")
        while stays.submit("t.Kept", 1, 8000) and leaves.submit("t.Moved", 4, 8000):
            pass

        run(source.url, "namespace", "pause", "shop", "--to", "other", "--drain", "0s")
        make_copy(source.data, scratch / "other", "shop")
        other = Cell(scratch / "other", **SETTINGS).start()
        run(source.url, *other.move_arguments("shop"))

        stays.has_room_again()
        equal(ask(other.url, "shop", "queue", "show", "t.Moved")["ready"], len(leaves.confirmed["t.Moved"]), "the moved tasks")
        kept = stays.confirmed["t.Kept"]
        equal(payloads_of(source, "t.Kept", len(kept)) == kept, True, "the other namespace has its payloads")


def cluster_recovers(scratch, small):
    """The nodes in `small` fill up. Node a leads."""
    with contextlib.ExitStack() as disks:
        for name in small:
            disks.enter_context(small_disk(scratch, name))

        # The nodes' files differ by a few pages. If another disk filled up first, the refusals could leave c just short of full.
        (scratch / "c" / "ballast").write_bytes(bytes(32 << 10))

        # The history of the purged tasks would not fit on a small disk either.
        cluster = Cluster(scratch, **{**SETTINGS, "heartbeat": "5s", "cluster_keep": "1MiB", "failure_history": "0s"}).start()
        cluster.whole()
        cluster.lead("a")

        def submit(kind, count):
            done = cluster.call(["submit", kind, "--lines"], lines=("x" * 8000 + "\n") * count)
            assert done.returncode == 0 or "DISK_FULL" in done.stderr, done.stderr
            return done.returncode == 0

        # A single full follower refuses nothing, so the backlog ends at one and a half times its disk.
        rounds_left = 48

        def fill_until_refused() -> None:
            nonlocal rounds_left
            while rounds_left > 0 and submit("t.Kept", 5) and submit("t.Runaway", 20):
                rounds_left -= 1

        def top_up_c() -> bool:
            """Returns whether c is full. A refusal can be temporary, for example until an old checkpoint is deleted."""
            fill_until_refused()
            return cluster.rows("a")["c"]["state"] == "full"

        fill_until_refused()
        wait_until(top_up_c, "c is full")
        kept = cluster.ready("t.Kept")

        cluster.run("queue", "purge", "t.Runaway", "--yes")
        wait_until(lambda: all(row["state"] == "up" for row in cluster.rows("a").values()), "all nodes are up", wait_s=90)
        for _ in range(3):
            wait_until(lambda: submit("t.Later", 10), "room for new tasks")
        cluster.lead("c")
        equal(cluster.ready("t.Kept"), kept, "tasks")


def a_cluster_of_full_disks_recovers(scratch):
    cluster_recovers(scratch, "abc")


def a_leader_with_room_frees_a_full_majority(scratch):
    cluster_recovers(scratch, "bc")


def a_leader_with_room_frees_a_full_follower(scratch):
    cluster_recovers(scratch, "c")


main([a_purge_frees_segments_of_which_a_fifth_is_needed, a_purge_frees_segments_of_which_over_half_is_needed,
      a_purge_frees_segments_in_which_most_tasks_stay_but_few_bytes, tasks_whose_copies_would_be_larger_stay_where_they_are,
      a_disk_that_stays_nearly_full_comes_to_rest, most_of_the_purged_bytes_come_back, compact_works_right_after_the_purge,
      moving_a_namespace_out_of_a_full_cell_frees_its_room, a_cluster_of_full_disks_recovers,
      a_leader_with_room_frees_a_full_majority, a_leader_with_room_frees_a_full_follower])
