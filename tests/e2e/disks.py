"""A file system of 6 MiB, which a test can fill."""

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
