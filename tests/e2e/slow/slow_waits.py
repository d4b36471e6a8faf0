"""The waits that every client must still end. slow_draws.py describes the peers."""

import contextlib
import math
import pathlib
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor

from broker import contains, equal
from slow_draws import Peer
from slow_link import PATIENT, Freezing, Overloaded, Pretender

TIMEOUT_MS = 4000


def times_out(peer: Peer, mode: str, file: pathlib.Path, server: Pretender) -> None:
    try:
        done = peer(mode, "slow.unanswered", file, TIMEOUT_MS, server.url)
    finally:
        server.close()
    equal(done.returncode != 0, True, "it fails")
    contains(done.stderr.lower(), "timed out")


def leaves_a_frozen_broker(peer: Peer, mode: str, file: pathlib.Path) -> None:
    """The link may only have paused, and a new connection sends the frame again. So missed heartbeats decide, and not the probe."""
    heartbeat_s = 5
    with contextlib.closing(Freezing(heartbeat_s * 1000)) as server:
        done = peer(mode, "slow.unanswered", file, 150_000, server.url)

    equal((done.returncode != 0, server.dials > 1), (True, True), "it dials again, and fails because it is refused")
    equal(server.silent_s > 2 * heartbeat_s, True, f"it stays for more than two heartbeat intervals ({server.silent_s:.1f} s)")
    equal(server.silent_s < 10 * heartbeat_s, True, f"it leaves long before its timeout ({server.silent_s:.1f} s)")


def waits_still_end(scratch: pathlib.Path, peer: Peer, mode: str = "submit") -> None:
    """Each peer would wait for ever if its timer took these receipts for more than they are."""
    file = scratch / "line"
    file.write_text("small")
    busy, stalled, deadline = Pretender(math.inf, pongs=True), Pretender(20, pongs=False), Pretender(math.inf, pongs=False)

    with ThreadPoolExecutor(4) as pool:
        runs = [pool.submit(leaves_a_frozen_broker, peer, mode, file), pool.submit(times_out, peer, mode, file, busy),
                pool.submit(times_out, peer, mode, file, stalled), pool.submit(times_out, peer, "deadline", file, deadline)]
    for run in runs:
        run.result()

    equal(busy.markers <= 2, True, "other traffic keeps an unanswered request for two markers at most")
    equal(stalled.markers <= 1, True, "one marker is under way at a time")
    equal(deadline.markers, 0, "markers for a deadline")


def patience_follows_the_timeout(scratch: pathlib.Path, peer: Peer) -> None:
    file = scratch / "line"
    file.write_text("small")

    def is_patient(timeout_ms: int) -> bool:
        with contextlib.closing(Pretender(0, pongs=False, welcomes=0)) as server:
            peer("submit", "slow.unanswered", file, timeout_ms, server.url)
        equal(server.features != 0, True, "a HELLO")
        return bool(server.features & PATIENT)

    equal([is_patient(7000), is_patient(8000)], [False, True], "patience with timeouts of 7 s and 8 s")


def overload_extends_no_timeout(scratch: pathlib.Path, peer: Peer, mode: str = "submit", sizes: Sequence[int] = (10, 300_000)) -> None:
    """The broker would confirm all tasks in half a minute. A timeout lets it confirm 8, and one that is extended once lets it confirm 16.

    An overloaded machine can delay the end of a peer, so one of three attempts is enough."""
    def confirmed(file: pathlib.Path) -> int:
        server = Overloaded()
        times_out(peer, mode, file, server)
        return server.confirmed

    def check(size: int) -> None:
        file = scratch / f"lines{size}"
        file.write_text("\n".join(["x" * size] * 60))
        equal(any(confirmed(file) < 14 for _ in range(3)), True, f"the wait for tasks of {size} bytes ends with the timeout")

    with ThreadPoolExecutor(len(sizes)) as pool:
        list(pool.map(check, sizes))
