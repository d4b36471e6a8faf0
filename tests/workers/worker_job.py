"""The job of README.md for the Python columns of the worker table."""

import contextvars
import os
import pathlib
import signal
import threading
import time

from hillock import Cancelled, Context, blocking


class Text:
    name, single = "text", True

    def encode(self, value: str) -> bytes:
        return value.encode()

    def decode(self, data: bytes, hint: object) -> str:
        return data.decode()


def submit_later() -> None:
    with blocking.Client() as client:
        client.submit(f"{os.environ['TABLE_QUEUE']}.later")


def job(payload: str, ctx: Context) -> str:
    mode, folder = payload.split(" ", 1)
    with open(f"{folder}/journal", "a", buffering=1) as journal:
        journal.write(f"start {ctx.attempt} {os.getpid()}\n")
        if mode == "crash" and ctx.attempt == 1:
            os.kill(os.getpid(), signal.SIGKILL)

        try:
            while not pathlib.Path(folder, f"finish.{ctx.attempt}").exists():
                time.sleep(0.1)
                if mode == "check":
                    ctx.check()
                elif mode == "progress":
                    ctx.progress(0.5)
        except Cancelled:
            journal.write(f"stop {ctx.attempt}\n")
            raise
        journal.write(f"finish {ctx.attempt}\n")

    if mode == "fail" and not ctx.last_attempt:
        raise RuntimeError("this is not the last attempt")
    if mode == "later":
        threading.Timer(1, contextvars.copy_context().run, [submit_later]).start()
    return str(ctx.attempt)
