"""What the tests of hillock.celery share. Importing it restarts the test program in an interpreter that has Celery."""

import contextlib
import functools
import importlib
import importlib.util
import json
import os
import pathlib
import signal
import socket
import sys
import threading

from broker import RUN, Broker, Process, wait_until
from package import python_with
from package import refused as raises  # noqa: F401 (for the tests)

if not importlib.util.find_spec("celery"):
    os.execv(python_with("celery"), [python_with("celery"), RUN, *sys.argv])

WAIT_S = 60
celery, kombu, tasks = map(importlib.import_module, ("celery", "kombu", "celery_app"))
hillock = importlib.import_module("hillock")
eventually = functools.partial(wait_until, wait_s=WAIT_S)


class Worker(Process):
    END_S = 300

    def end(self, number=None):
        """If a process of the worker does not end, the error has the stacks of all its threads."""
        hangs = threading.Event()

        def abort():
            hangs.set()
            os.killpg(self.process.pid, signal.SIGABRT)

        watchdog = threading.Timer(self.END_S, abort)
        watchdog.start()
        try:
            status = super().end(number)
        finally:
            watchdog.cancel()

        if hangs.is_set():
            raise AssertionError(f"{self.process.args} has not ended within {self.END_S} s:\n{self.text}")
        return status


class Site:
    """A broker, and an application in this process. Leaving the `with` block closes its connections."""

    def __init__(self, scratch, broker=None, url="", **settings):
        self.scratch, self.broker = scratch, broker or Broker(scratch / "data", heartbeat="20s")
        self.url = url or self.broker.url.replace("tcp", "hillock")
        self.settings = {"broker_url": self.url, "result_backend": self.url, **settings}
        self.app = tasks.make_app(**self.settings)
        self.app.set_default()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        hillock.close()

    def worker(self, *args, name="w"):
        path = os.pathsep.join((os.environ["PYTHONPATH"], str(pathlib.Path(__file__).resolve().parent)))
        variables = {"PYTHONPATH": path, "PYTHONFAULTHANDLER": "1", "SITE_SETTINGS": json.dumps(self.settings), "C_FORCE_ROOT": "1"}
        return Worker([sys.executable, "-m", "celery", "-A", "celery_app", "worker", "--hostname", f"{name}@test", "--concurrency", 2,
                       "--logfile", f"{name}.log", *(args or ["--without-mingle"])], cwd=self.scratch, env=os.environ | variables)

    def crash_broker(self, **settings):
        self.broker.kill_group()
        self.restart_broker(**settings)

    def restart_broker(self, **settings):
        self.broker = Broker(self.broker.data, port=self.broker.port, heartbeat="20s", **settings)

    def runs(self, name):
        path = self.scratch / "runs"
        return path.read_text().split().count(name) if path.exists() else 0

    def queue(self, name="celery"):
        return self.broker.ask("queue", "show", name)

    def is_idle(self):
        queue = self.queue()  # one reading, or a task could move to a count that has been read
        return not (queue["scheduled"] or queue["ready"] or queue["leased"])

    def connection(self):
        return kombu.Connection(self.url, connect_timeout=WAIT_S)


class Reader:
    """A kombu consumer that collects messages without acknowledging them."""

    def __init__(self, connection, *queues, prefetch=0):
        self.connection, self.messages = connection, []
        self.consumer = kombu.Consumer(connection.channel(), queues, on_message=self.messages.append, prefetch_count=prefetch)
        self.consumer.consume()

    def read(self, count):
        """The next messages."""
        while len(self.messages) < count:
            self.connection.drain_events(timeout=WAIT_S)
        taken, self.messages[:count] = self.messages[:count], []
        return taken

    def bodies(self, count):
        return [message.payload for message in self.read(count)]

    def has_more(self):
        with contextlib.suppress(socket.timeout):
            self.connection.drain_events(timeout=0.05)
        return bool(self.messages)
