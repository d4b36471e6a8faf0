"""The Python columns of the worker table: an App whose function runs in threads, in child processes or in batches.

Usage: worker.py threads|processes|batch QUEUE. README.md has the contract."""

import concurrent.futures
import os
import pathlib
import signal
import sys
import time

from hillock import App, Cancelled, Context


class Text:
    name, single = "text", True

    def encode(self, value: str) -> bytes:
        return value.encode()

    def decode(self, data: bytes, hint: object) -> str:
        return data.decode()


if __name__ == "__main__":
    os.environ["TABLE_QUEUE"] = sys.argv[2]
    if sys.argv[1] == "processes":
        os.chdir(pathlib.Path(__file__).parent)
        os.execv(sys.executable, [sys.executable, "-B", "-m", "hillock", "worker", "worker:app", "--processes", "2"])
queue = os.environ["TABLE_QUEUE"]
app_name, function_name = queue.split(".")
sys.argv[0] = queue  # the default name of the client
app = App(app_name, grace=3600)


def job(payload: str, ctx: Context) -> str:
    mode, folder = payload.split(" ", 1)
    with open(f"{folder}/journal", "a", buffering=1) as journal:
        journal.write(f"start {ctx.attempt} {os.getpid()}\n")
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
    return str(ctx.attempt)


def batch(payload: list[str], ctx: list[Context]) -> list[str | BaseException]:
    with concurrent.futures.ThreadPoolExecutor(len(payload)) as threads:
        runs = [threads.submit(job, *arguments) for arguments in zip(payload, ctx)]
    return [run.exception() or run.result() for run in runs]


if sys.argv[1:2] == ["batch"]:  # a child process has no arguments
    app.batch(2, wait=1, name=function_name, codec=Text())(batch)
else:
    app.register(job, name=function_name, concurrency=2, codec=Text())

if __name__ == "__main__":
    signal.signal(signal.SIGTERM, signal.SIG_IGN)  # for the time after run(), which also returns when the worker is drained
    app.run()
