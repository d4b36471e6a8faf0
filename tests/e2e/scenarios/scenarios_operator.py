"""What an operator does with a real broker and the command beside it: users of a socket, settings, copies of a data directory.

Usage: run.py scenarios_operator BUILD_DIR [TEST...]"""

import contextlib
import os
import pathlib
import shutil
import signal
import stat
import subprocess
import time

from broker import Broker, HILLOCK, HILLOCKD, Process, Skip, WAIT_S, contains, equal, main, wait_until

NOBODY, SOMEBODY = 65534, 4711


def as_user(uid, *args, **more):
    """A run of a program by this user and no group of ours."""
    return subprocess.run([str(a) for a in args], capture_output=True, text=True, timeout=WAIT_S, stdin=subprocess.DEVNULL, check=False,
                          user=uid, group=uid, extra_groups=[], **more)


def need_root():
    if os.geteuid() != 0:
        raise Skip("only root can be somebody else")


def programs_for_all(scratch):
    """hillock and hillockd where any user can start them."""
    scratch.chmod(0o755)
    place = scratch / "bin"
    place.mkdir()
    return [shutil.copy(program, place) for program in (HILLOCK, HILLOCKD)]


def a_user_of_this_machine_is_known_by_its_number_on_a_socket(scratch):
    need_root()
    hillock, _ = programs_for_all(scratch)
    socket = scratch / "socket"
    broker = Process(["sh", "-c", 'umask 077; exec "$@"', "sh", HILLOCKD, "--data", scratch / "data", "--listen", f"unix://{socket}"])
    broker.wait_for("ready: listening")

    def submit(uid):
        return as_user(uid, hillock, "--server", f"unix://{socket}", "--timeout", "5s", "submit", "a.v1.Job", "-p", "x").returncode

    def mode():
        return stat.S_IMODE(socket.stat().st_mode)
    equal(mode(), 0o700, "without a principal whoever connects may do everything: its owner alone can")
    subprocess.run([HILLOCK, "--server", f"unix://{socket}", "principal", "add", "web", "--uids", str(NOBODY)], check=True,
                   capture_output=True, timeout=WAIT_S)
    wait_until(lambda: mode() == 0o666, "the socket is open to all")
    equal((submit(NOBODY), submit(SOMEBODY)), (0, 5), "exit of the one who is known, and of another one")
    broker.end(signal.SIGKILL)
    broker = Process(["sh", "-c", 'umask 077; exec "$@"', "sh", HILLOCKD, "--data", scratch / "data", "--listen", f"unix://{socket}"])
    broker.wait_for("ready: listening")
    equal(submit(NOBODY), 0, "after a restart, from the first moment on")


def rights(top):
    """Owner and mode of all below a directory, and of itself; but of the lock, which is no part of a copy."""
    paths = [path for path in (top, *top.rglob("*")) if path.name not in ("lock", "up")]
    return {str(path.relative_to(top)): (path.stat().st_uid, path.stat().st_gid, stat.S_IMODE(path.stat().st_mode)) for path in paths}


def a_restored_directory_belongs_to_whom_it_did(scratch):
    need_root()
    hillock, hillockd = programs_for_all(scratch)
    home = scratch / "home"
    home.mkdir()
    os.chown(home, SOMEBODY, SOMEBODY)
    data = home / "data"

    def start(where):
        broker = Process([hillockd, "--data", where, "--listen", "tcp://127.0.0.1:0"], user=SOMEBODY, group=SOMEBODY, extra_groups=[])
        port = broker.wait_for(r"ready: listening on tcp://127\.0\.0\.1:(\d+)").group(1)
        put = as_user(SOMEBODY, hillock, "--server", f"tcp://127.0.0.1:{port}", "blob", "put", hillock, "--pin", "this")
        equal(put.returncode, 0, f"a blob: {put.stderr}")
        equal(broker.end(signal.SIGTERM), 0, "exit")
    start(data)
    was = rights(data)
    equal({owner for owner, _, _ in was.values()}, {SOMEBODY}, "owners")
    was.pop("reserve")  # room, not data

    equal(as_user(0, hillock, "backup", data, home / "by_root").returncode, 0, "backup by root")
    equal(as_user(0, hillock, "restore", home / "by_root", home / "again").returncode, 0, "restore by root")
    equal(rights(home / "again"), was, "owners and modes")
    equal(as_user(0, hillockd, "fsck", home / "again").returncode, 0, "looked at by root")
    start(home / "again")

    equal(as_user(SOMEBODY, hillock, "backup", data, home / "by_user").returncode, 0, "backup by the broker's user")
    equal(as_user(SOMEBODY, hillock, "restore", home / "by_user", home / "third").returncode, 0, "restore by it")
    equal(rights(home / "third"), was, "owners and modes")

    there = home / "another"
    there.mkdir(mode=0o700)
    os.chown(there, NOBODY, NOBODY)
    equal(as_user(0, hillock, "restore", home / "by_root", there).returncode, 0, "restore into a directory of another user")
    equal({(owner, group) for owner, group, _ in rights(there).values()}, {(NOBODY, NOBODY)}, "whose it all is")


def every_payload_is_taken_or_refused_for_good_whatever_else_is_set(scratch):
    """Settings that leave too little room for one message. The number is of the sizes that are taken, from the smallest on."""
    sizes = (60 << 10, 100_000, 300_000, 1 << 20)
    for number, (taken, settings) in enumerate((
            (4, {"batch_size": "64KiB", "segment_size": "256KiB"}),
            (3, {"batch_size": "64KiB", "segment_size": "1MiB", "blob_backend": "none"}),
            (4, {"conn_out_soft": "64KiB", "conn_out_max": "64KiB", "payload_max": "1MiB"}), (4, {"blob_store_max": "1KiB"}),
            (4, {"memory_cap": "256MiB", "cache_size": "8GiB"}))):
        broker = Broker(scratch / f"data{number}", **settings)
        worker = broker.worker("a.v1.Echo", "cat")
        for index, size in enumerate(sizes):
            payload = scratch / "payload"
            payload.write_bytes(bytes(size))
            done = broker.run("--timeout", "15s", "submit", "a.v1.Echo", "--file", payload, "--wait", status=None)
            equal(done.returncode == 0, index < taken, f"{settings}: {size} bytes are taken: {done.stderr}")
            if done.returncode != 0:
                contains(done.stderr, "TOO_BIG")
                equal("retry after" in done.stderr, False, f"{settings}, {size} bytes: told to try again")
        worker.end(signal.SIGTERM)
        broker.end(signal.SIGTERM)


def a_reload_takes_over_what_it_can_and_names_the_rest(scratch):
    broker = Broker(scratch / "data")
    config = scratch / "data.conf"
    before = config.read_text()
    equal(broker.run("node", "reload", status=None).stderr, "", "nothing has changed")
    broker.run("submit", "first", "-p", "x")
    config.write_text(before + "queue_max_attempts = 9\nauto_create = true\nsegment_size = 32MiB\nkeys_max = 5000\n")
    done = broker.run("node", "reload", status=None)
    equal(done.returncode, 0, f"reload: {done.stderr}")
    contains(done.stderr, "settings applied: 1; these need a restart: keys_max, segment_size")
    broker.run("submit", "second", "-p", "x")
    equal([broker.ask("queue", "show", name)["settings"]["max_attempts"] for name in ("first", "second")], [5, 9],
          "a queue keeps what it has")
    config.write_text(before + "heartbeat = 1s\n")
    done = broker.run("node", "reload", status=None)
    equal(done.returncode, 1, "a file that the next start will refuse")
    contains(done.stderr, f"the next start will refuse the settings: {config}:")
    equal(broker.end(signal.SIGTERM), 0, "exit")


def a_stop_does_not_wait_for_a_checkpoint_that_stands_still(scratch):
    broker = Broker(scratch / "data", stop_timeout="200ms")
    subprocess.run([HILLOCK, "--server", broker.url, "submit", "t.Later", "--lines", "--delay", "1h"], input=b"x\n" * 60000, check=True,
                   stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    children = pathlib.Path(f"/proc/{broker.process.pid}/task/{broker.process.pid}/children")
    if not children.exists():
        raise Skip("this kernel does not list the children of a process")

    def stopped_a_child():
        Process([HILLOCK, "--server", broker.url, "checkpoint"])
        end = time.monotonic() + 2
        while time.monotonic() < end:
            for child in children.read_text().split():
                with contextlib.suppress(ProcessLookupError):
                    os.kill(int(child), signal.SIGSTOP)
                    return True
        return False
    wait_until(stopped_a_child, "a second process")
    equal(broker.end(signal.SIGTERM), 0, "the exit status")
    contains(broker.text, "main stopped")
    equal(Broker(scratch / "data").ask("queue", "show", "t.Later")["scheduled"], 60000, "tasks after the stop")


if __name__ == "__main__":
    main([a_reload_takes_over_what_it_can_and_names_the_rest, a_user_of_this_machine_is_known_by_its_number_on_a_socket,
          a_restored_directory_belongs_to_whom_it_did, every_payload_is_taken_or_refused_for_good_whatever_else_is_set,
          a_stop_does_not_wait_for_a_checkpoint_that_stands_still])
