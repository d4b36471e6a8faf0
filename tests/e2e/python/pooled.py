"""Starts a broker and `python -m hillock worker` for pooled_app.py, and reads the notes of its functions."""

import contextlib
import functools
import os
import pathlib
import sys
from collections.abc import Callable

from broker import WAIT_S, Broker, Process, wait_until
from package import hillock

HERE = pathlib.Path(__file__).resolve().parent
remote = hillock.find("pool")


def command(*args: object, python: str = sys.executable) -> Process:
    env = {**os.environ, "PYTHONPATH": f"{os.environ['PYTHONPATH']}:{HERE}"}
    env.pop("PYTHONUNBUFFERED", None)
    return Process([python, "-m", "hillock", "worker", *args], env=env)


def worker(*args: object) -> Process:
    process = command("pooled_app:app", "pooled_app:other", *args)
    process.wait_for("pool serves ")
    process.wait_for("other serves ")
    return process


def with_broker(**settings: str) -> Callable[[Callable[[Broker], None]], Callable[[pathlib.Path], None]]:
    def decorate(test: Callable[[Broker], None]) -> Callable[[pathlib.Path], None]:
        @functools.wraps(test)
        def run(scratch: pathlib.Path) -> None:
            broker = Broker(scratch / "data", **{"heartbeat": "10s", **settings})
            os.environ["HILLOCK_URL"] = broker.url
            os.chdir(scratch)
            try:
                test(broker)
            finally:
                os.chdir(HERE)
                hillock.close()
        return run
    return decorate


def notes(name: str, at_least: int = 0) -> list[int]:
    def read() -> list[int]:
        return list(map(int, pathlib.Path(name).read_text().split())) if os.path.exists(name) else []
    wait_until(lambda: len(read()) >= at_least, f"{at_least} notes in {name}")
    return read()


def wait_until_gone(pids: list[int]) -> None:
    def lives(pid: int) -> bool:
        with contextlib.suppress(OSError):
            return pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2][0] != "Z"
        return False
    wait_until(lambda: not any(map(lives, pids)), f"the end of the processes {pids}")


def results(tasks: list) -> list:
    return [task.result(WAIT_S) for task in tasks]
