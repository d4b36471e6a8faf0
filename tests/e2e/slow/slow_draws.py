"""What every client must do on a slow link. HILLOCK_SEED chooses the sizes, rates and stalls.

A peer is a program with the arguments MODE TYPE FILE TIMEOUT_MS. Each line of the file is a payload, and the timeout is the client's.

    submit    submits all lines at once, and prints the ids of the tasks
    deadline  submits a line with that timeout as the operation's own
    call      calls with a line, and prints the answer
    serve     answers each call with a line. In Python, it hangs if that is "hang"
    work      runs one task, with the first line as the value of a step and the last as the result, and stops
    echo      runs one task, with its payload as the result, and stops"""

import dataclasses
import json
import os
import pathlib
import random
import subprocess
import tempfile
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor

from broker import HILLOCK, Broker, Process, equal
from slow_link import SlowLink

SEED = int(os.environ.get("HILLOCK_SEED", 1))
WAIT_S = 200
THRESHOLDS = 256 << 10, 512 << 10, 1 << 20  # of results and calls, of step values and messages, and of tasks
OVERHEAD = 48 << 10  # of a session, in bytes; a task adds 128

Peer = Callable[[str, str, pathlib.Path, int, str], "subprocess.CompletedProcess[str]"]  # the four arguments, and the broker's URL


class Program:
    """A peer that is a command."""

    def __init__(self, *command: object) -> None:
        self.command = command

    def __call__(self, mode: str, kind: str, file: pathlib.Path, timeout_ms: int, url: str) -> "subprocess.CompletedProcess[str]":
        return subprocess.run([*map(str, (*self.command, mode, kind, file, timeout_ms))], env=os.environ | {"HILLOCK_URL": url},
                              stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=WAIT_S, check=False)

    def start(self, mode: str, kind: str, file: pathlib.Path, timeout_ms: int, url: str) -> Process:
        return Process([*self.command, mode, kind, file, timeout_ms], env=os.environ | {"HILLOCK_URL": url})


def program(*command: object) -> Program:
    return Program(*command)


@dataclasses.dataclass
class Draw:
    number: int
    mode: str
    sizes: list[int]
    timeouts: float  # that one payload takes, or all of a batch
    buffered: bool
    trouble: str  # "", "stall" or "cut"
    trouble_at: float  # as a part of the bytes


def draws(modes: Sequence[str]) -> list[Draw]:
    """Each mode with a size just below and just above its threshold, and with one of another threshold."""
    rng = random.Random(SEED)

    def near(threshold: int, sign: int) -> int:
        return threshold + sign * rng.choice([16, rng.randrange(16, 4096), rng.randrange(16, 1 << 16)])

    shapes = []
    for mode in modes:
        if mode == "batch":
            shapes += [("submit", [near(THRESHOLDS[0], 1) for _ in range(rng.randrange(16, 24))]),
                       ("submit", [rng.randrange(2 << 10, 64 << 10) for _ in range(40)])]
            continue
        own = {"submit": THRESHOLDS[2], "call": THRESHOLDS[0], "echo": THRESHOLDS[2]}.get(mode, THRESHOLDS[1])
        for size in near(own, -1), near(own, 1), near(rng.choice([one for one in THRESHOLDS if one != own]), -1):
            shapes.append((mode, [size, near(THRESHOLDS[0], rng.choice([-1, 1]))] if mode == "work" else [size]))

    return [Draw(number, mode, sizes, rng.uniform(1.4, 2), rng.random() < 0.5,
                 rng.choice(["", "stall", "cut"] if mode == "submit" else ["", "stall"]), rng.uniform(0.1, 0.6))
            for number, (mode, sizes) in enumerate(shapes)]


def holds(stored: str, line: str, what: str) -> None:
    """A library may put JSON around it."""
    equal(line in stored and len(stored) < len(line) + 32, True, f"{what} is whole; it has {len(stored)} of {len(line)} bytes")


@dataclasses.dataclass
class Site:
    folder: pathlib.Path
    broker: Broker
    port: int  # that the slow link leads to
    heartbeat_s: float
    timeout_s: float
    connections: int  # that a peer may open


def carry(draw: Draw, peer: Peer, site: Site) -> None:
    time.sleep(draw.number * 0.3)  # peers that all start at once would use up their timeout for the start
    broker = site.broker
    kind, file, rng = f"slow.draw{draw.number}", site.folder / f"lines{draw.number}", random.Random(f"{SEED} {draw.number}")
    lines, total = [rng.randbytes(size // 2).hex() for size in draw.sizes], sum(draw.sizes)
    file.write_text("\n".join(lines))
    if draw.mode == "call":
        Process([HILLOCK, "--server", broker.url, "serve", kind, "--exec", "cat"]).wait_for("serving")
    task = ""
    if draw.mode in ("work", "echo"):
        file.with_suffix(".json").write_text(json.dumps({"text": lines[0]} if draw.mode == "echo" else {}))
        task = broker.run("submit", kind, "--file", file.with_suffix(".json"), "-o", "id").strip()

    seconds = draw.timeouts * site.timeout_s
    if draw.mode == "echo":  # the download also outlasts the broker's limit of three heartbeats
        seconds = max(seconds, 5 * site.heartbeat_s)
    rate = (draw.sizes[0] if draw.mode == "work" else total) / seconds
    link = SlowLink(site.port, rate, draw.buffered, int(total * draw.trouble_at) if draw.trouble else None,
                    site.heartbeat_s / 2 if draw.trouble == "stall" else 0)
    try:
        done = peer(draw.mode, kind, file, int(site.timeout_s * 1000), link.url)
    finally:
        link.close()
    equal(done.returncode, 0, f"the exit status, after {done.stderr[-500:]}")

    if draw.mode == "call":
        holds(done.stdout, lines[0], "the answer")
    elif task:
        holds(broker.run("task", "wait", task, "-o", "raw", "--timeout", "20s"), lines[-1], "the result")
    else:
        equal(broker.ask("queue", "show", kind)["ready"], len(lines), "tasks")
        equal(len(done.stdout.split()), len(lines), "ids")
        for task, line in zip(done.stdout.split(), lines):
            holds(broker.run("task", "payload", task), line, f"the payload of task {task}")

    if draw.trouble != "cut":
        equal(link.dials <= site.connections, True, f"{link.dials} connections")
        equal(max(link.passed.values()) < total + OVERHEAD + 128 * len(lines), True, f"{total} bytes travel once: {link.passed}")


def payloads_arrive_whole_and_travel_once(scratch: pathlib.Path, peer: Peer, modes: Sequence[str], fixed_timeout_s: float = 0,
                                          connections: int = 1, port_of: Callable[[Broker], int] = lambda broker: broker.port) -> None:
    """An overloaded machine can stall for longer than a timer. So a draw that fails is repeated with everything four times as slow."""
    def failures(chosen: list[Draw], scale: int) -> list[tuple[Draw, BaseException]]:
        folder = pathlib.Path(tempfile.mkdtemp(dir=scratch))
        broker = Broker(folder / "data", heartbeat=f"{scale}s", frame_timeout=f"{2 * scale}s", session_grace="1m")
        site = Site(folder, broker, port_of(broker), scale, fixed_timeout_s or 2 * scale, connections)
        with ThreadPoolExecutor(len(chosen)) as pool:
            runs = [pool.submit(carry, draw, peer, site) for draw in chosen]
        return [(draw, error) for draw, run in zip(chosen, runs) if (error := run.exception())]

    failed = failures(draws(modes), 1)
    for draw, error in failed:
        print(f"repeating {draw}: {error}", flush=True)
    if failed:
        failed = failures([draw for draw, _ in failed], 4)
    equal([f"{draw}: {error}" for draw, error in failed], [], f"failed draws of seed {SEED}")
