"""File systems of a test's own: one of 6 MiB that it can fill, and one whose writes it can stop."""

import contextlib
import subprocess

from broker import Skip


@contextlib.contextmanager
def small_disk(scratch, name="disk"):
    disk = scratch / name
    disk.mkdir()
    if subprocess.run(["mount", "-t", "tmpfs", "-o", "size=6m", "tmpfs", disk], capture_output=True, check=False).returncode != 0:
        raise Skip("mounting a tmpfs is not allowed here")
    try:
        yield disk
    finally:
        subprocess.run(["umount", "-l", disk], check=True)


@contextlib.contextmanager
def freezable_disk(scratch, name):
    disk, image = scratch / name, scratch / f"{name}.img"
    disk.mkdir()
    script = 'truncate -s 200M "$0" && mkfs.ext4 -q "$0" && mount -o loop "$0" "$1"'
    if subprocess.run(["sh", "-c", script, image, disk], capture_output=True, check=False).returncode != 0:
        raise Skip("mounting an ext4 image is not possible here")
    try:
        yield disk
    finally:
        subprocess.run(["umount", "-l", disk], check=True)


@contextlib.contextmanager
def frozen(disk):
    """Every write to this freezable disk hangs meanwhile."""
    subprocess.run(["fsfreeze", "--freeze", disk], check=True)
    try:
        yield
    finally:
        subprocess.run(["fsfreeze", "--unfreeze", disk], check=True)
