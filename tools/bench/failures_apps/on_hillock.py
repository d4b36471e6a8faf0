"""The producer and the worker of ../failures.py with Hillock's Python package."""

import importlib
import sys

hillock, job = map(importlib.import_module, ("hillock", "job"))
app = hillock.App("python")


def work(number: int) -> int:
    if delay := job.attempt(number):
        raise hillock.Transient("an outage", retry_after=delay)
    return number


function = app.register(work, concurrency=job.CONCURRENCY)

if sys.argv[1] == "work":
    app.run()
else:
    job.produce(function.submit)
