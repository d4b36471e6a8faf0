#!/usr/bin/env python3
"""kill9 on ext4, going on after each kill from a snapshot of the device: all that the kernel had not written is gone.

The device is a file on btrfs, where a copy is instant. Needs root and btrfs-progs; else it ends with 77.
Usage: power_cut.py BUILD_DIR [OPTION OF kill9...]"""

import contextlib
import pathlib
import shlex
import subprocess
import sys
import tempfile


def mount(image: pathlib.Path, place: pathlib.Path) -> None:
    subprocess.run(["mount", "-o", "loop", image, place], check=True)


def unmount(place: pathlib.Path) -> None:
    """The kernel lets go of the files of a ring a little after its process has ended."""
    subprocess.run(["timeout", "30", "sh", "-c", 'until umount "$0" 2>/dev/null; do sleep 0.02; done', place], check=True)


def make(kind: str, image: pathlib.Path, gib: int, place: pathlib.Path) -> None:
    with image.open("wb") as file:
        file.truncate(gib << 30)
    subprocess.run([f"mkfs.{kind}", "-q", image], check=True, stdout=subprocess.DEVNULL)
    place.mkdir()
    mount(image, place)


def cut(top: pathlib.Path) -> None:
    device, snapshot, witness = top / "btrfs/device", top / "btrfs/snapshot", top / "ext4/unsynced"
    witness.unlink(missing_ok=True)
    witness.write_text("this was never synced")
    subprocess.run(["cp", "--reflink=always", device, snapshot], check=True)
    unmount(top / "ext4")
    snapshot.replace(device)
    mount(device, top / "ext4")
    if witness.exists() and witness.stat().st_size > 0:
        sys.exit("what was not synced is still there: that was no power cut")


def run(build: pathlib.Path, options: list[str]) -> int:
    with tempfile.TemporaryDirectory(prefix="hillock_power_") as name, contextlib.ExitStack() as mounts:
        top = pathlib.Path(name)
        try:
            for kind, image, gib in (("btrfs", top / "image", 12), ("ext4", top / "btrfs/device", 2)):
                make(kind, image, gib, top / kind)
                mounts.callback(unmount, top / kind)
        except (OSError, subprocess.CalledProcessError) as error:
            print(f"file systems cannot be made and mounted here: {error}")
            return 77
        between = shlex.join([sys.executable, __file__, "--cut", name])
        return subprocess.call([build / "tests/kill9", build / "hillockd", top / "ext4/data", "--between", between, *options])


if sys.argv[1] == "--cut":
    cut(pathlib.Path(sys.argv[2]))
else:
    sys.exit(run(pathlib.Path(sys.argv[1]), sys.argv[2:]))
