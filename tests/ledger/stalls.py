"""Faults of the ledger in which a cluster stands still for a moment, and no worker is lost. They need root."""

import pathlib
import random
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable

import premises
from broker import Skip
from deployment import Deployment
from premises import system

DISK_SIZE = "400M"
LOSS_PERCENT, LOSS_S = 30, 2


def isolate() -> None:
    """Gives this program its own mounts and its own loopback device, or ends it as skipped."""
    try:
        if not all(map(shutil.which, ("nft", "fsfreeze", "mkfs.ext4"))):
            raise Skip("nft, fsfreeze or mkfs.ext4 is not installed")
        premises.isolate()
    except Skip as reason:
        print(f"skipped: {reason}")
        sys.exit(77)


class Stalling(Deployment):
    """Each node has a file system of its own, which can be frozen."""

    def __init__(self, scratch: pathlib.Path, node_latency_ms: int, **settings: str) -> None:
        self.disks = {name: scratch / name for name in "abc"}
        for disk in self.disks.values():
            image = disk.with_suffix(".img")
            disk.mkdir()
            system("truncate", "--size", DISK_SIZE, image)
            system("mkfs.ext4", "-q", "-m0", image)
            if subprocess.run(["mount", "-o", "loop", image, disk], check=False).returncode != 0:
                raise Skip("mounting a loop device is not allowed here")
            image.unlink()
            (disk / "lost+found").rmdir()
            disk.chmod(0o700)
        super().__init__(scratch, node_latency_ms, **settings)

    def close(self) -> None:
        super().close()
        for disk in self.disks.values():
            system("umount", "--lazy", disk)


def pause(nodes: Deployment, name: str, seconds: float, meanwhile: Callable[[], None] = lambda: None) -> None:
    node = nodes.nodes[name].process
    node.send_signal(signal.SIGSTOP)
    meanwhile()
    time.sleep(seconds)
    node.send_signal(signal.SIGCONT)


def short_pauses(nodes: Stalling, draw: random.Random) -> None:
    """Around the election timeout, where the leader may or may not change."""
    for seconds in 0.1, draw.uniform(0.3, 0.7), draw.uniform(0.7, 1.5):
        pause(nodes, nodes.whole(), seconds)


def long_pause(nodes: Stalling, draw: random.Random) -> None:
    """Clients give up the frozen leader after three seconds."""
    pause(nodes, nodes.whole(), draw.choice([draw.uniform(1.5, 5), 5]))


def stall_disk(nodes: Stalling, draw: random.Random) -> None:
    """Another process thaws the disk, so that this happens even if the test is killed."""
    script = 'mountpoint -q "$0" && fsfreeze -f "$0" && { sleep "$1"; fsfreeze -u "$0"; }'
    subprocess.run(["sh", "-c", script, nodes.disks[nodes.whole()], f"{draw.uniform(1, 3):.1f}"], check=True, start_new_session=True)


def lose_packets(nodes: Stalling, _: random.Random) -> None:
    """Of all connections: between the nodes, and to their clients."""
    rules = f"table ip loss {{ chain in {{ type filter hook input priority 0; numgen random mod 100 < {LOSS_PERCENT} drop; }}; }}"
    nodes.whole()
    subprocess.run(["nft", "-f", "-"], input=rules, text=True, check=True)
    time.sleep(LOSS_S)
    system("nft", "delete", "table", "ip", "loss")


OPERATIONS: dict[str, Callable[[Stalling, random.Random], None]] = {
    "short_pauses": short_pauses, "long_pause": long_pause, "disk_stall": stall_disk, "packet_loss": lose_packets}
