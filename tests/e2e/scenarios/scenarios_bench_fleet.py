"""hillock bench fleet, and the frames of hillock work for quick tasks. The slower tests are in long_bench_fleet.py.

Usage: run.py scenarios_bench_fleet BUILD_DIR [TEST...]"""

import json
import pathlib

from broker import HILLOCK, Broker, Process, contains, equal, main, wait_until
from package import hillock


def a_fleet_checks_every_task_and_reports_like_bench_task(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    fields = set(broker.ask("bench", "task", "-n", 10))
    single = ["task", "--window", 1, "--prefetch", 1]
    for words, acks in ((["fleet"], "late"), (["fleet", "--threads", 3, "--rate", "5k", "--size", "1k"], "late"),
                        (["fleet", "--acks", "prompt"], "prompt"), (single, "late"), ([*single, "--rate", "5k"], "prompt")):
        done = broker.ask("bench", *words, "-P", 8, "-W", 12, "-n", 100)
        equal(set(done), fields, "the fields")
        equal([done[name] for name in ("tasks", "missing", "reconnects", "window", "prefetch", "acks")], [100, 0, 0, 1, 1, acks], words)
        equal(0 < done["deliver_us"]["max"] <= done["e2e_us"]["max"], True, "a task is received before it is acknowledged")
    equal(broker.ask("queue", "ls"), [], "the temporary queues")


def a_connection_needs_one_descriptor(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    limited = ["prlimit", "--nofile=64:300", HILLOCK, "--server", broker.url, "bench", "fleet", "-n", 100, "-P", 20, "-o", "json"]
    fits = Process([*limited, "-W", 180])
    equal((fits.end(), json.loads(fits.output())["tasks"]), (0, 100), "200 connections")
    too_many = Process([*limited, "-W", 280])
    equal(too_many.end(), 5, "the exit code")
    contains(too_many.text, "300 connections need 383 file descriptors, but the limit is 300")
    equal(broker.ask("queue", "ls"), [], "the temporary queues")


def hillock_work_sends_the_start_of_a_quick_task_with_its_result(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", heartbeat="1m")
    program = 'while read -r size about; do [ $size = 0 ] || sleep 600; echo "0 0"; done'
    client, count = hillock.blocking.Client(broker.url), 50

    def saves_frames() -> bool:
        """Sent separately, Start, Complete and CREDIT are three frames. On a loaded machine few tasks may be quick."""
        for _ in range(count):
            client.submit("t.X", b"")
        before = broker.ask("stats")["frames_in_total"]
        broker.run("work", "t.X", "--keep", "--exec", program, "--count", count)
        return bool(broker.ask("stats")["frames_in_total"] - before < 3 * count - 10)
    with client:
        wait_until(saves_frames, "fewer than three frames for each task")
        for payload in (b"", b"", b"", b"slow"):
            task = client.submit("t.X", payload)
    broker.worker("t.X", program, "--keep")
    wait_until(lambda: broker.ask("task", "show", task)["state"] == "started", "the Start of a slow task behind quick ones")


if __name__ == "__main__":
    main([a_fleet_checks_every_task_and_reports_like_bench_task, a_connection_needs_one_descriptor,
          hillock_work_sends_the_start_of_a_quick_task_with_its_result])
