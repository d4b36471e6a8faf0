"""Copies of the directory of a broker that runs: whole, of one instant, and nobody is in their way.

Usage: run.py scenarios_backup BUILD_DIR [TEST...]"""

import fcntl
import os
import pathlib
import signal
import subprocess

from broker import Broker, HILLOCK, Process, Skip, WAIT_S, contains, equal, main, offline, wait_until

SMALL = {"segment_size": "256KiB", "batch_size": "64KiB", "blob_grace": "1s"}
EACH = 40


def command(*args, **more):
    return subprocess.run([str(HILLOCK), *map(str, args)], capture_output=True, text=True, timeout=WAIT_S, check=False, **more)


def piped(*args, archive=b"", status=0):
    done = subprocess.run([HILLOCK, *args], input=archive, capture_output=True, timeout=WAIT_S, check=False)
    equal(done.returncode, status, done.stderr.decode())
    return done


def churn(broker):
    """Tasks that come and go all the time: segments fill, are sealed, and die."""
    return Process([HILLOCK, "--server", broker.url, "bench", "task", "--count", "100M", "--rate", "3000", "--size", "400"])


def segments(broker):
    return sorted(path.name for path in broker.data.glob("seg-*.log"))


def submit(broker, lines):
    done = command("--server", broker.url, "submit", "t.Kept", "--lines", input="".join(f"{line}\n" for line in lines))
    equal(done.returncode, 0, done.stderr)


def what_was_confirmed_before_is_in_a_copy_that_starts(scratch):
    broker = Broker(scratch / "data", **SMALL)
    load = churn(broker)
    lines, big = [], scratch / "big"
    for number in range(2):
        new = [f"{number} {index}" for index in range(EACH)]
        submit(broker, new)
        lines += new
        big.write_bytes(os.urandom(2 << 20))
        broker.run("submit", "t.Big", "--file", big)
        backup, restored, out = (scratch / f"{name}{number}" for name in ("backup", "restored", "out"))
        if number == 0:
            done = command("backup", broker.data, backup)
            equal(done.returncode, 0, done.stderr)
            equal(command("restore", backup, restored).returncode, 0, "restore")
        else:
            piped("restore", "-", restored, archive=piped("backup", broker.data, "-").stdout)
        looked = offline("fsck", str(restored))
        equal(looked.returncode, 0, looked.stdout + looked.stderr)
        again = Broker(restored, **SMALL)
        equal(again.worker("t.Kept", f"cat >>{out}; echo >>{out}", "--count", len(lines)).end(), 0, "its worker")
        equal(sorted(out.read_text().splitlines()), sorted(lines), "payloads")
        equal(again.worker("t.Big", "test $(wc -c) = 2097152", "--count", number + 1).end(), 0, "blobs are there")
        equal(again.end(signal.SIGTERM), 0, again.text)
    equal(load.process.poll(), None, "the load went on")
    equal(broker.end(signal.SIGTERM), 0, broker.text)


def nothing_is_removed_under_a_copy_and_its_end_is_the_end_of_that(scratch):
    broker = Broker(scratch / "data", **SMALL)
    big = scratch / "big"
    big.write_bytes(os.urandom(64 << 20))  # long enough to be met
    broker.run("blob", "put", big, "--pin", "this")
    copy = Process([HILLOCK, "backup", broker.data, scratch / "backup"])
    wait_until(lambda: (scratch / "backup" / "manifest").exists(), "the copy has begun")
    copy.process.send_signal(signal.SIGSTOP)
    before = set(segments(broker))
    load = churn(broker)
    broker.wait_for("the data directory is being copied")
    wait_until(lambda: len(segments(broker)) > len(before) + 5, "segments that stay")
    equal(before - set(segments(broker)), set(), "segments that are gone")
    copy.kill_group()
    broker.wait_for("the copy of the data directory is complete")
    wait_until(lambda: before - set(segments(broker)), "they go")
    load.kill_group()
    done = command("restore", scratch / "backup", scratch / "restored")
    equal(done.returncode, 5, "half a copy is none")


def a_broker_that_does_not_look_for_copies_is_left_alone(scratch):
    """As one of an earlier version: it holds the lock and says nothing else."""
    broker = Broker(scratch / "data")
    equal(broker.end(signal.SIGTERM), 0, broker.text)
    with open(broker.data / "lock", "r+b") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        done = command("backup", broker.data, scratch / "backup")
        equal(done.returncode, 5, "exit")
        contains(done.stderr, "stop it first")
    equal(command("backup", broker.data, scratch / "backup").returncode, 0, "of a directory at rest")


def files_are_reused_but_not_those_that_have_a_second_name(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", **SMALL)
    broker.run("bench", "submit", "--count", 200, "--size", 8000)
    sealed = {scratch / index.stem: index.with_suffix(".log") for index in sorted(broker.data.glob("seg-*.idx"))}
    for link, path in sealed.items():
        os.link(path, link)
    before = [link.read_bytes() for link in sealed]
    broker.run("bench", "drain")
    load = churn(broker)
    wait_until(lambda: not any(path.exists() for path in sealed.values()), "they die")
    wait_until(lambda: broker.run("stats", "-o", "json")["log_segments_reused_total"] > 3, "others are reused")
    load.kill_group()
    equal(len(before) > 1 and before == [link.read_bytes() for link in sealed], True, "the linked ones are as they were")


def an_archive_is_a_backup_directory_and_is_refused_if_damaged(scratch):
    broker = Broker(scratch / "data", **SMALL)
    submit(broker, ["marked"])
    archive = piped("backup", broker.data, "-").stdout
    (scratch / "unpacked").mkdir()
    subprocess.run(["tar", "-C", scratch / "unpacked", "-x"], input=archive, check=True)
    equal(command("restore", scratch / "unpacked", scratch / "from-dir").returncode, 0, "the restore of what tar has unpacked")

    def packed(*names):
        return subprocess.check_output(["tar", "-C", scratch / "unpacked", "-c", *names])
    piped("restore", "-", scratch / "repacked", archive=packed("manifest", "data"))
    (scratch / "unpacked/data/extra").touch()
    wrong = {"ends in the middle": archive[:len(archive) // 2], "is damaged": archive.replace(b"marked", b"forged"),
             "not a tar archive": b"x" * 2000, "no valid last line": packed("data"), "does not list": packed("data", "manifest"),
             "not part of a backup": packed("--absolute-names", "data/../manifest")}
    for number, (reason, data) in enumerate(wrong.items()):
        contains(piped("restore", "-", scratch / f"no{number}", archive=data, status=5).stderr.decode(), reason)
        equal((scratch / f"no{number}/identity").exists(), False, f"an identity after: {reason}")


def a_failed_backup_leaves_nothing(scratch):
    broker, backup = Broker(scratch / "data", **SMALL), scratch / "backup"
    (scratch / "big").write_bytes(os.urandom(64 << 20))
    broker.run("blob", "put", scratch / "big", "--pin", "this")
    copy = Process([HILLOCK, "backup", broker.data, backup])
    wait_until((backup / "manifest").exists, "the copy has started", pause_s=0.001)
    equal((copy.end(signal.SIGTERM), backup.exists()), (3, False), copy.text)
    backup.mkdir()
    script = 'mount -t tmpfs -o size=32m tmpfs "$0" && "$@"; echo $? $(ls "$0")'
    small = ["unshare", "--map-root-user", "--mount", "sh", "-c", script, backup]
    done = subprocess.run([*small, HILLOCK, "backup", broker.data, backup], capture_output=True, text=True, timeout=WAIT_S, check=False)
    if done.stderr.startswith(("unshare", "mount")):
        raise Skip(f"cannot mount a small disk: {done.stderr}")
    contains(done.stderr, "has 32 MiB free")
    equal(done.stdout, "3\n", "the exit code, and what is left")


main([
    an_archive_is_a_backup_directory_and_is_refused_if_damaged,
    a_failed_backup_leaves_nothing,
    files_are_reused_but_not_those_that_have_a_second_name,
    what_was_confirmed_before_is_in_a_copy_that_starts,
    nothing_is_removed_under_a_copy_and_its_end_is_the_end_of_that,
    a_broker_that_does_not_look_for_copies_is_left_alone,
])
