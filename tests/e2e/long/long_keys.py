"""20 million idempotency keys with default settings: their memory, and that they outlive a restart. Usage: BUILD_DIR [TEST...]

The environment variable KEYS sets another number, which must be well above 1,200,000."""

import os
import pathlib
import re
import signal
import struct
import time

from broker import Broker, equal, main
from wire import SCHEMA, Connection, crc32c, encode, frame

KEYS, ROUND, BYTES_MAX = int(os.environ.get("KEYS", 20_000_000)), 50_000, 32
SEQ, BELOW, KEY = b"SEQUENCE", b"RESOLVED", b"KEY=================="


def template() -> tuple[bytearray, int, int, int]:
    """A SUBMIT, and the places of its sequence number, of resolved_below and of its key."""
    values = {"producer": 1, "first_seq": int.from_bytes(SEQ, "little"), "resolved_below": int.from_bytes(BELOW, "little"), "sizes": [1],
              "head": encode(SCHEMA, "TaskHead", {"type": "t", "key": KEY.decode()}), "crc": crc32c(b"x")}
    raw = bytearray(frame("SUBMIT", values, b"x"))
    return raw, raw.index(SEQ), raw.index(BELOW), raw.index(KEY)


def submit(link: Connection, first: int, count: int) -> None:
    raw, seq_at, below_at, key_at = template()
    struct.pack_into("<Q", raw, below_at, first)
    frames, numbers = raw * count, range(first, first + count)
    for at, column in (seq_at, struct.pack(f"<{count}Q", *numbers)), (key_at, b"%021d" * count % tuple(numbers)):
        width = len(column) // count
        for i in range(width):
            frames[at + i::len(raw)] = column[i::width]
    link.socket.settimeout(600)
    link.socket.sendall(frames)
    equal({(run.get("code", 0), bool(run.get("duplicate"))) for run in link.confirms(count)}, {(0, False)}, "confirms")


def peak(broker: Broker) -> int:
    return int(re.findall(r"VmHWM:\s+(\d+) kB", pathlib.Path(f"/proc/{broker.process.pid}/status").read_text())[0]) * 1024


def checkpoint(broker: Broker, link: Connection) -> str:
    """Has one written, and pings meanwhile. The CPU time of the event loop between two answers does not depend on other processes."""
    def clocks() -> tuple[float, float]:
        return time.monotonic(), int(pathlib.Path(f"/proc/{broker.process.pid}/schedstat").read_text().split()[0]) / 1e9

    path, times = broker.data / "checkpoint", [clocks()]
    old = path.stat().st_ino

    def replaced() -> bool:
        done = path.stat().st_ino != old
        time.sleep(0.001)
        link.send("PING")
        link.expect("PONG")
        times.append(clocks())
        return done
    link.ask("Checkpoint")
    while not replaced():
        assert times[-1][0] < times[0][0] + 600, "no checkpoint"
    wall, cpu = (max(after[i] - before[i] for before, after in zip(times, times[1:])) * 1000 for i in (0, 1))
    return f"takes {times[-1][0] - times[0][0]:.1f} s; the longest pause is {wall:.0f} ms, or {cpu:.0f} ms of the loop's CPU time"


def twenty_million_keys_take_32_bytes_each(scratch: pathlib.Path) -> None:
    # By default, a success leaves nothing but its key. Purging is faster than working, and leaves no more without a failure history.
    settings = {"heartbeat": "10m", "queue_retention": "0s", "stop_timeout": "10m", "failure_history": "0s"}
    broker = Broker(scratch / "data", **settings)
    link = Connection(broker.port)
    warm = max(KEYS // 10, 1_200_000) // ROUND * ROUND  # by then the log's cache and the buffers have their size
    for first in range(1, KEYS + 1, ROUND):
        if first == warm + 1:
            before = broker.memory()
        submit(link, first, ROUND)
        link.ask("QueuePurge", name="t")
    broker.run("compact")  # waits for a checkpoint, so none is being written afterwards
    print(f"a checkpoint {checkpoint(broker, link)}")
    stats, most = link.round_trip(), peak(broker)
    equal((stats["tasks_keys"], stats["tasks_waiting"]), (KEYS, 0), "keys and tasks")
    print(f"the process has {broker.memory() / 1e6:.0f} MB, and had {most / 1e6:.0f} MB at most: {most / KEYS:.1f} bytes per key, "
          f"or {(most - before) / (KEYS - warm):.1f} for each key after the first {warm}")
    link.close()
    equal(broker.end(signal.SIGTERM), 0, "exit")
    started = time.monotonic()
    broker = Broker(scratch / "data", start_s=300, **settings)
    print(f"a restart takes {time.monotonic() - started:.1f} s and {peak(broker) / 1e6:.0f} MB at most; "
          f"the checkpoint has {(broker.data / 'checkpoint').stat().st_size / 1e6:.0f} MB")
    if broker.memory():  # not under a sanitizer
        assert max(most, peak(broker)) - before <= BYTES_MAX * (KEYS - warm), "more than 32 bytes for each key"
    for key in 1, KEYS // 2, KEYS:
        answer = broker.ask("submit", "t", "--payload", "y", "--key", f"{key:021d}")
        equal((answer["id"], answer["duplicate"], answer["payload_differs"]), (key, True, True), "a repeated key")


if __name__ == "__main__":
    main([twenty_million_keys_take_32_bytes_each])
