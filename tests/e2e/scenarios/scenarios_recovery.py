"""Backups and recoveries of a node that lacks data, and nodes from before a recovery that come back.

Usage: run.py scenarios_recovery BUILD_DIR [TEST...]"""

import os
import pathlib
import shutil
import signal

from broker import HILLOCK, Broker, Process, contains, equal, main, offline, wait_until


def take_blob(data: pathlib.Path, to: pathlib.Path) -> pathlib.Path:
    """Moves the only blob file out of a data directory. Returns its path within the directory."""
    [path] = data.glob("blobs/??/*")
    path.rename(to)
    return path.relative_to(data)


def missing_blobs_fail_backup_restore_and_recover(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    (scratch / "payload").write_bytes(os.urandom(100_000))
    broker.run("blob", "put", scratch / "payload", "--pin", "kept")
    name = take_blob(broker.data, scratch / "aside")
    late = Process([HILLOCK, "backup", broker.data, scratch / "late"])
    wait_until((scratch / "late/data/identity").exists, "the blobs have been listed")
    (scratch / "aside").rename(broker.data / name)
    equal(late.end(), 0, f"a backup during which the blob arrives: {late.text}")
    broker.run("restore", scratch / "late", scratch / "whole")
    equal((scratch / "whole" / name).exists(), True, "the blob that came late")

    equal(broker.end(signal.SIGTERM), 0, broker.text)
    take_blob(broker.data, scratch / "aside")
    contains(broker.run("backup", broker.data, scratch / "backup", status=3).stderr, "1 blobs are missing")
    for target in ("supplied", "accepted"):
        contains(broker.run("restore", scratch / "backup", scratch / target, status=3).stderr, "1 blobs are missing")
        refused = offline("recover", scratch / target)
        equal((refused.returncode, (scratch / target / "backup").exists()), (2, False), "a refusal that changes nothing")
        contains(refused.stdout, f"{name} is missing")
    equal(offline("recover", "--accept-loss", scratch / "accepted").returncode, 0, "recover with an accepted loss")
    shutil.copytree(scratch / "whole/blobs", scratch / "supplied/blobs", dirs_exist_ok=True)
    equal(offline("recover", scratch / "supplied").returncode, 0, "recover with the blob from another directory")


def a_backup_of_a_damaged_log_is_not_good(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", segment_size="256KiB", batch_size="64KiB")
    broker.run("bench", "submit", "--count", 100, "--size", 8000)
    equal(broker.end(signal.SIGTERM), 0, broker.text)
    min(broker.data.glob("seg-*.log")).unlink()
    contains(broker.run("backup", broker.data, scratch / "backup", status=3).stderr, "damaged or incomplete")


main([missing_blobs_fail_backup_restore_and_recover, a_backup_of_a_damaged_log_is_not_good])
