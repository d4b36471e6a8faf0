"""The Python columns of the worker table: an App whose function runs in threads, in child processes or in batches.

Usage: worker.py threads|processes|batch QUEUE. README.md has the contract."""

import concurrent.futures
import contextvars
import os
import pathlib
import signal
import ssl
import sys

from worker_job import Text, job

from hillock import App, Context

slots = 1 if "TABLE_PREFETCH" in os.environ else 2
if __name__ == "__main__":
    os.environ["TABLE_QUEUE"] = sys.argv[2]
    if sys.argv[1] == "processes":
        os.chdir(pathlib.Path(__file__).parent)
        os.execv(sys.executable, [sys.executable, "-B", "-m", "hillock", "worker", "worker:app", "--processes", str(slots)])
queue = os.environ["TABLE_QUEUE"]
app_name, function_name = queue.split(".")
sys.argv[0] = queue  # the default name of the client
tls = {"tls": ssl.create_default_context()} if "TABLE_TLS_CA" in os.environ else {}
grace = {} if "TABLE_DEFAULT_GRACE" in os.environ else {"grace": 3600}
app = App(app_name, **grace, **tls)
options = {"name": function_name, "codec": Text(), "queue": os.environ.get("TABLE_SHARED_QUEUE", ""),
           **({"prefetch": int(os.environ["TABLE_PREFETCH"])} if slots == 1 else {})}


def batch(payload: list[str], ctx: list[Context]) -> list[str | BaseException]:
    with concurrent.futures.ThreadPoolExecutor(len(payload)) as threads:
        runs = [threads.submit(contextvars.copy_context().run, job, *arguments) for arguments in zip(payload, ctx)]
    return [run.exception() or run.result() for run in runs]


if sys.argv[1:2] == ["batch"]:  # a child process has no arguments
    app.batch(2, wait=1, **options)(batch)
else:
    app.register(job, concurrency=slots, **options)

if __name__ == "__main__":
    signal.signal(signal.SIGTERM, signal.SIG_IGN)  # for the time after run(), which also returns when the worker is drained
    app.run()
