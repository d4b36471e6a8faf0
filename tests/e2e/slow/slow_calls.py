"""What a call must do when its worker has the slow link. slow_draws.py describes the peers."""

import pathlib
import random
import tempfile
from collections.abc import Callable

from broker import Broker, at_the_same_time, equal
from slow_draws import Peer, Program, holds
from slow_link import SlowLink

SIZES = 200_000, 8_000_000  # inline, and a blob that is larger than the credit of a transfer


def with_patience(scratch: pathlib.Path, check: Callable[[pathlib.Path, int], None]) -> None:
    """An overloaded machine can stall for longer than a timer. So a failure is repeated with everything four times as slow."""
    try:
        check(pathlib.Path(tempfile.mkdtemp(dir=scratch)), 1)
    except AssertionError as error:
        print(f"repeating after: {error}", flush=True)
        check(pathlib.Path(tempfile.mkdtemp(dir=scratch)), 4)


def await_worker(broker: Broker, kind: str) -> None:
    broker.run("call", kind, "--type", "hillock.Ping", "--wait", "--deadline", "1m", "--timeout", "1m")


def calls_outlast_a_slow_link_of_the_worker(scratch: pathlib.Path, caller: Peer, worker: Program, fixed_timeout_s: int = 0) -> None:
    """The request and the answer each take longer than the caller's timeout."""
    def call(folder: pathlib.Path, broker: Broker, size: int, timeout_s: int) -> None:
        kind, request, answer, rng = f"slow.call{size}", folder / f"request{size}", folder / f"answer{size}", random.Random(size)
        for file in request, answer:
            file.write_text(rng.randbytes(size // 2).hex())
        link = SlowLink(broker.port, size / (timeout_s * (1.3 if fixed_timeout_s else 3)))
        try:
            worker.start("serve", kind, answer, timeout_s * 1000, link.url)
            await_worker(broker, kind)
            done = caller("call", kind, request, timeout_s * 1000, broker.url)
        finally:
            link.close()
        equal(done.returncode, 0, f"the exit status of a call of {size} bytes, after {done.stderr[-500:]}")
        holds(done.stdout, answer.read_text(), "the answer")
        equal([round(passed / size, 1) for passed in link.passed.values()], [1, 1], "how often the bytes travel each way")

    def check(folder: pathlib.Path, scale: int) -> None:
        broker = Broker(folder / "data", heartbeat=f"{2 * scale}s")
        at_the_same_time(*(lambda size=size: call(folder, broker, size, fixed_timeout_s or 2 * scale) for size in SIZES))

    with_patience(scratch, check)
