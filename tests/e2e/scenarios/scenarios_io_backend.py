"""Which I/O back end a real broker runs, and how it reports that. Usage: run.py scenarios_io_backend BUILD_DIR [TEST...]"""

import errno
import os
import pathlib
import re
import signal
import subprocess
import sys
import urllib.request

from broker import HILLOCKD, WAIT_S, Broker, Skip, contains, equal, main

WITHOUT_IO_URING = [sys.executable, pathlib.Path(__file__).parents[1] / "without_io_uring.py"]
os.environ.pop("HILLOCKD_IO_BACKEND", None)  # these tests choose for themselves


def reported(broker: Broker) -> tuple[list[int], str]:
    """The figures of stats, and the text of doctor's row."""
    stats = broker.ask("stats", "io_")
    row = next(row for row in broker.ask("doctor") if row["check"] == "io")
    equal(row["state"], "ok", "doctor")
    return [stats[name] for name in ("io_backend_io_uring", "io_backend_epoll", "io_backend_forced", "io_uring_errno")], row["detail"]


def hillockd_without_io_uring(*args: object) -> subprocess.CompletedProcess[str]:
    return subprocess.run([*map(str, [*WITHOUT_IO_URING, HILLOCKD, *args])], capture_output=True, text=True, timeout=WAIT_S, check=False)


def without_io_uring_the_broker_and_its_offline_commands_use_epoll_and_say_why(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", before=WITHOUT_IO_URING, flags=("--listen", "http://127.0.0.1:0"))
    broker.worker("a.v1.B", "cat")
    equal(broker.ask("submit", "a.v1.B", "-p", "x", "--wait")["result"], "x", "the result")
    figures, detail = reported(broker)
    equal(figures, [0, 1, 0, errno.EPERM], "stats")
    contains(detail, "epoll, because io_uring is not available: Operation not permitted")
    url = broker.wait_for(r"listening on (http://127\.0\.0\.1:\d+)\n").group(1)
    with urllib.request.urlopen(f"{url}/metrics", timeout=WAIT_S) as answer:
        contains(answer.read().decode(), 'hillock_io_backend{name="epoll"} 1\n')
    equal(broker.end(signal.SIGTERM), 0, "the stop")
    lines = [line for line in broker.text.splitlines() if "io_uring" in line]
    equal(len(lines), 1, f"lines about the back end in {broker.text}")
    contains(lines[0], "epoll")
    contains(lines[0], "Operation not permitted")
    for command in ("fsck", "dump"):
        done = hillockd_without_io_uring(command, broker.data)
        equal((done.returncode, done.stderr.count("using epoll")), (0, 1), f"{command}: {done.stderr}")


def forced_io_uring_that_is_not_available_is_an_error(scratch: pathlib.Path) -> None:
    for args in (("--data", scratch, "--listen", "tcp://127.0.0.1:0"), ("fsck", scratch)):
        done = hillockd_without_io_uring("--io-backend", "io_uring", *args)
        equal(done.returncode != 0, True, "refused")
        contains(done.stderr, "io_uring is not available: io_uring_setup: Operation not permitted")
        contains(done.stderr, "set io_backend to auto or epoll")


def io_uring_is_the_default(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    if "io_uring_setup" in broker.text:
        raise Skip("this machine does not allow io_uring")
    equal(reported(broker), ([1, 0, 0, 0], "io_uring"), "stats and doctor")


def forced_epoll_has_no_ring_and_no_thread_outside_the_sandbox(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", io_backend="epoll", core_dumps="true")  # dumpable, so that /proc shows its descriptors
    broker.run("submit", "a.v1.B", "-p", "x")
    equal(reported(broker), ([0, 1, 1, 0], "epoll, set by io_backend"), "stats and doctor")
    process = pathlib.Path(f"/proc/{broker.process.pid}")
    equal([fd for fd in (process / "fd").iterdir() if "io_uring" in os.path.realpath(fd)], [], "rings")
    if "no_sandbox" in broker.text:
        raise Skip("this kernel has no Landlock")
    # Like Landlock, and set with it, this flag is inherited only by threads that start later.
    flags = [re.findall(r"NoNewPrivs:\s+(\d)", (task / "status").read_text())[0] for task in (process / "task").iterdir()]
    equal((len(flags) > 1, set(flags)), (True, {"1"}), "threads that are confined")


main([without_io_uring_the_broker_and_its_offline_commands_use_epoll_and_say_why, forced_io_uring_that_is_not_available_is_an_error,
      io_uring_is_the_default, forced_epoll_has_no_ring_and_no_thread_outside_the_sandbox])
