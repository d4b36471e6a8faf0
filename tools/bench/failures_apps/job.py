"""The handler and the producer that the Python programs of ../failures.py share. That file describes what they must do."""

import concurrent.futures
import os
import pathlib
import sys
import time
from collections.abc import Callable

CONCURRENCY, HANDLER_S, RETRY_S = int(os.environ["CONCURRENCY"]), float(os.environ["HANDLER_S"]), float(os.environ["RETRY_S"])
journal = os.open("journal", os.O_WRONLY | os.O_APPEND)


def record(event: str, number: int) -> None:
    os.write(journal, f"{event} {number} {time.monotonic()} {os.environ['PROCESS']}\n".encode())


def attempt(number: int) -> float | None:
    """If it fails, it returns the seconds until its retry."""
    time.sleep(HANDLER_S)
    try:
        outage_ends = float(pathlib.Path("outage").read_text())
    except FileNotFoundError:
        record("done", number)
        return None

    record("failed", number)
    return max(outage_ends - time.monotonic(), RETRY_S)


def produce(submit: Callable[[int], object]) -> None:
    def submit_one(number: int) -> None:
        submit(number)
        record("confirmed", number)

    with concurrent.futures.ThreadPoolExecutor(CONCURRENCY) as threads:
        for line in sys.stdin:
            list(threads.map(submit_one, range(*map(int, line.split()))))
