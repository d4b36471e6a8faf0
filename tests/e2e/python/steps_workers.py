"""Starts the worker of steps_app.py, holds it in a step, and reads its notes."""

import contextlib
import os
import pathlib
import sys
from collections.abc import Iterator

import pooled
from broker import Process, wait_until
from package import hillock


def worker(processes: bool) -> Process:
    process = pooled.command("steps_app:app", "--processes", 1) if processes else Process([sys.executable, pooled.HERE / "steps_app.py"])
    process.wait_for("s serves ")
    return process


def notes() -> list[str]:
    return pathlib.Path("notes").read_text().split()


@contextlib.contextmanager
def held_in_step_b(function: "hillock.Remote") -> Iterator["hillock.Task"]:
    pathlib.Path("notes").write_text("")
    pathlib.Path("hold-b").touch()
    task = function.submit()
    wait_until(lambda: "b" in notes(), "step b")
    yield task
    os.remove("hold-b")
