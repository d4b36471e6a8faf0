"""The app of the column py_command, for `python -m hillock worker`: several functions with default options. README.md has the contract."""

import os
import ssl
from typing import Any

from worker_job import Text, job

from hillock import App

queue = os.environ["TABLE_QUEUE"]
app_name, function_name = queue.split(".")

settings: dict[str, Any] = {"client_name": queue}
if "TABLE_DEFAULT_GRACE" not in os.environ:
    settings["grace"] = 3600
if "TABLE_TLS_CA" in os.environ:
    settings["tls"] = ssl.create_default_context()
app = App(app_name, **settings)

options: dict[str, Any] = {"codec": Text(), "queue": os.environ.get("TABLE_SHARED_QUEUE", "")}
if prefetch := int(os.environ.get("TABLE_PREFETCH", 0)):
    options["prefetch"] = prefetch
app.register(job, name=function_name, **options)
app.register(job, name=f"{function_name}.other", **options)


@app.register(name=f"{function_name}.pid", codec=Text())
def worker_pid(_: str) -> str:
    return str(os.getppid())
