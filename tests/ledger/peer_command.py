"""The app that `python -m hillock worker` serves in the ledger tests: two functions with default options. peers.py has the contract."""

import os

from peer_job import run
from worker_job import Text

import hillock

service = os.environ["LEDGER_SERVICE"]
app_name, function_name = service.split(".", 1)
app = hillock.App(app_name, grace=30)


def job(payload: str, ctx: hillock.Context) -> str:
    return run(payload, ctx.attempt, int(os.environ["LEDGER_WORKER_PID"]))


app.register(job, name=function_name, codec=Text())
app.register(job, name=f"{function_name}.other", codec=Text(), queue=service)
