"""The loads that peers.py measures, and the tables that they appear in."""

from typing import NamedTuple

KIB, MIB = 1 << 10, 1 << 20
RATE, CPU, SEGMENTS = "tasks/s", "broker CPU µs per task", "TCP segments per task"
DELIVERED, SETTLED = "delivered", "settled"
QUANTILES = {f"{end}, p{percent} µs": (end, percent) for end in (DELIVERED, SETTLED) for percent in (50, 90, 99)}
STREAM_RATE = 50


class Case(NamedTuple):
    title: str
    metrics: tuple[str, ...] = (RATE,)
    size: int = 128
    window: int = 256
    rate: int = 0
    producers: int = 0  # of a fleet
    workers: int = 0
    run_bytes: int = 0  # the payload of one run. If it is 0, a run's length is a time.
    beyond_threshold: bool = False  # `size` is added to the broker's blob_threshold
    keys: bool = False
    always_upload: bool = False
    beside_stream: bool = False  # another queue has STREAM_RATE tasks of 1 MiB a second
    drawn: bool = False


class Table(NamedTuple):
    """All its cases take turns."""

    caption: str
    cases: list[Case]
    peers: str = ""  # a regular expression for the other brokers that take part
    has_ratio: bool = False  # a last column divides the rate of the second case by that of the first


NO_PEERS = "^$"
LATENCY = ("Latency from the scheduled submit until a worker has the task, and until the broker has answered its acknowledgement. "
           "Hillock's worker asks for a prompt answer. JetStream and RabbitMQ send none.")
TABLES = [
    *(Table(LATENCY, [Case(f"steady {rate:,}/s", tuple(QUANTILES), rate=rate)], peers="^(?!JetStream R3)")  # 2.10 cannot keep up
      for rate in (1000, 5000)),
    Table("Producers x workers, each with its own connection and one task in flight, from equally thin clients. Valkey and Redis use LPUSH "
          "and BLMOVE, and answer each completion at once. Hillock sends that answer with the next task, as it does for its libraries, "
          "and the ceiling sends none. TCP segments are counted for the whole network namespace.",
          [Case(f"fleet {producers:,} x {workers:,}", (RATE, CPU, SEGMENTS), producers=producers, workers=workers, drawn=True)
           for producers, workers in ((16, 64), (100, 100), (100, 1000), (1000, 5000))]),
    Table("One producer and one worker, pipelined, through each broker's C library. Valkey and Redis use a stream.",
          [Case("128 B, window 1", window=1, drawn=True), Case("128 B, window 256", (RATE, CPU)),
           Case("128 B, window 1,024", (RATE, CPU), window=1024, drawn=True), Case("1 KiB, window 256", size=KIB),
           Case("16 KiB, window 256", size=16 * KIB, drawn=True)]),
    Table("Pipelined at a window of 8,192, without and with an idempotency key for each task.",
          [Case("no keys", (RATE, CPU), window=8192), Case("with keys", (RATE, CPU), window=8192, keys=True)], NO_PEERS, has_ratio=True),
    Table("Large payloads, pipelined.",
          [Case(f"large: {title}, window {window}", size=size, window=window, run_bytes=512 * MIB)
           for title, size, window in (("256 KiB", 256 * KIB, 512), ("1 MiB", MIB, 32), ("4 MiB", 4 * MIB, 16))] +
          [Case("large: 4 MiB with always_upload, window 16", size=4 * MIB, window=16, run_bytes=512 * MIB, always_upload=True)], "quorum"),
    Table("The largest inline payload and the smallest blob, at a window of 32. Each broker has its own blob_threshold.",
          [Case(title, size=size, window=32, run_bytes=256 * MIB, beyond_threshold=True)
           for title, size in (("at the threshold", 0), ("threshold + 1 B", 1))], NO_PEERS, has_ratio=True),
    Table(f"The latency of 1,000 small tasks a second, while another queue has {STREAM_RATE} tasks of 1 MiB a second.",
          [Case("beside large tasks", tuple(QUANTILES), rate=1000, beside_stream=True)], NO_PEERS),
]
