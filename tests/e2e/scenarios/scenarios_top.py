"""hillock top, in a pipe and on a terminal.

Usage: run.py scenarios_top BUILD_DIR [TEST...]"""

import json
import os
import pathlib
import re
import select
import signal
import termios
from typing import Any

from broker import HILLOCK, Broker, Process, contains, equal, main, wait_until


def rates_add_up_to_what_was_done(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    for queue in ("t.Stuck", "other.Queue"):
        broker.run("submit", queue, "-p", "x")
    top = Process([HILLOCK, "-s", broker.url, "top", "t.", "--every", "50ms", "--count", "0", "-o", "jsonl"])

    def looks() -> list[Any]:
        return [json.loads(line) for line in os.pread(top.out.fileno(), 1 << 24, 0).split(b"\n")[:-1]]

    def total(key: str) -> int:
        return int(round(sum(queue[key] * look["seconds"] for look in looks() for queue in look["queues"])))
    wait_until(looks, "the first look")
    broker.worker("t.Busy", "grep -q good")
    for payload in ("good", "good", "bad"):
        broker.run("submit", "t.Busy", "-p", payload, "--wait", status=None)
    wait_until(lambda: total("failed_per_s"), "the last task")
    equal(top.end(signal.SIGINT), 0, "Ctrl-C")
    equal([total(f"{key}_per_s") for key in ("submitted", "done", "failed")], [3, 2, 1], "tasks")
    equal([(q["name"], q["oldest_ready_ms"] > 0) for q in looks()[-1]["queues"]], [("t.Stuck", True), ("t.Busy", False)], "queues")
    text = broker.run("top", "--every", "50ms")
    equal((text.count("QUEUE"), text.count("none!"), text.count("t.Busy"), "\033" in text), (1, 2, 2, False), text)


def a_terminal_is_redrawn_and_left_as_it_was(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    for number in range(8):
        broker.run("queue", "create", f"q{number}" + "x" * 100)
    broker.worker("t.Any", "cat", "--name", "w\u202e\033[2J")
    master, slave = os.openpty()
    before, seen = termios.tcgetattr(slave), bytearray()
    top = Process(["sh", "-c", 'exec "$@" <>"$0" >&0', os.ttyname(slave), HILLOCK, "-s", broker.url, "top", "--every", "50ms"],
                  env=os.environ | {"TERM": "xterm", "NO_COLOR": "1"})

    def read() -> str:
        while select.select([master], [], [], 0)[0]:
            seen.extend(os.read(master, 65536))
        return seen.decode(errors="replace")

    def picture(part: str) -> str:
        seen.clear()
        return str(wait_until(lambda: [p for p in re.findall(r"(?s)\033\[J(.*?\(by \w+\))", read()) if part in p], part)[0])
    contains(picture("SERVES"), "w\\u202e\\x1b[2J")
    termios.tcsetwinsize(master, (10, 50))
    lines = picture("and 4 more").split("\r\n")
    equal((len(lines), max(map(len, lines))), (10, 50), "its size")
    os.write(master, b"s")
    picture("by leased")
    broker.end(signal.SIGKILL)
    picture("no answer from")
    Broker(scratch / "data", port=broker.port)
    picture("QUEUE")
    os.write(master, b"q")
    wait_until(lambda: read().endswith("\033[?1049l"), "the first screen")
    equal((top.end(), termios.tcgetattr(slave)), (0, before), "the terminal")


main([rates_add_up_to_what_was_done, a_terminal_is_redrawn_and_left_as_it_was])
