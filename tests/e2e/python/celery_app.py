"""The Celery application of scenarios_celery.py and long_celery.py. A worker takes its settings from the JSON in SITE_SETTINGS.

Tasks record their runs in the file `runs` of the working directory, and wait for files there."""

import ctypes
import json
import os
import pathlib
import signal
import time

from celery import Celery, shared_task, signals
from celery.exceptions import Reject
from celery.worker.control import control_command
from kombu import Exchange, Queue
from kombu.common import Broadcast

import hillock.celery  # noqa: F401


def make_app(**settings):
    made = Celery("site", set_as_current=True)
    made.conf.update(broker_connection_timeout=60, broker_connection_retry_on_startup=True, result_chord_join_timeout=60,
                     broker_transport_options={"timeout": 60}, result_backend_transport_options={"timeout": 60},
                     task_queues=[Queue("celery"), Queue("logs", Exchange("logs", "topic"), "app.#"), Broadcast("everybody"),
                                  *(Queue(f"brief-{kind}", Exchange(f"brief-{kind}", kind, durable=False), "a", auto_delete=True)
                                    for kind in ("topic", "direct"))])
    made.conf.update(settings)
    return made


def record(name):
    """Returns how often the name has been recorded."""
    with open("runs", "a") as runs:
        runs.write(f"{name}\n")
    return pathlib.Path("runs").read_text().split().count(name)


def wait_for_file(name):
    while not os.path.exists(name):
        time.sleep(0.01)


@shared_task(name="echo")
def echo(value):
    return value


@shared_task(name="note", acks_late=True)
def note(value, name):
    record(name)
    return value


@shared_task(name="fail")
def fail():
    raise KeyError("no such order")


@shared_task(name="exit_once", acks_late=True, reject_on_worker_lost=True)
def exit_once(name):
    if record(name) == 1:
        os._exit(1)


@shared_task(name="leave")
def leave():
    raise SystemExit(1)


@shared_task(name="hold", bind=True, acks_late=True)
def hold(self, name):
    runs = record(name)
    self.update_state(state="HOLDING", meta={"runs": runs})
    wait_for_file(name)
    return runs


@shared_task(name="chatter", bind=True)
def chatter(self, name):
    while not os.path.exists(name):
        self.update_state(state="BUSY", meta=name)
    record(name)
    return name


@shared_task(name="gated")
def gated(name):
    record(name)
    wait_for_file(name)
    return name


@shared_task(name="gated_failure")
def gated_failure(name):
    record(name)
    wait_for_file(name)
    raise KeyError("no such order")


@shared_task(name="retried", bind=True)
def retried(self):
    if self.request.retries < 2:
        raise self.retry(countdown=0.01)
    return self.request.retries


@shared_task(name="requeued", bind=True, acks_late=True)
def requeued(self, name):
    if record(name) == 1:
        raise Reject(requeue=True)
    return self.request.delivery_info["redelivered"]


@shared_task(name="grow", bind=True)
def grow(self):
    self.add_to_chord(echo.s("added"))
    return "grown"


@shared_task(name="is_last", bind=True)
def is_last(self):
    return self.request.delivery_info["last_attempt"]


@shared_task(name="is_last_late", bind=True, acks_late=True)
def is_last_late(self):
    return self.request.delivery_info["last_attempt"]


@shared_task(name="keep_gil", acks_late=True)
def keep_gil(name, calls=1):
    """Each call reads one byte of the named pipe, and keeps the GIL while it waits."""
    with open(name, "r+b", buffering=0) as pipe:
        record(name)
        for _ in range(calls):
            ctypes.PyDLL(None).read(pipe.fileno(), ctypes.create_string_buffer(1), 1)
    return name


@shared_task(name="fork_and_keep_gil", acks_late=True)
def fork_and_keep_gil(name):
    if os.fork() == 0:
        time.sleep(120)
        os._exit(0)
    return keep_gil(name)


@shared_task(name="signal_in_finalizer")
def signal_in_finalizer(number):
    """Python ignores an exception in a finalizer, also one that a signal's handler raises there."""
    class Signaller:
        def __del__(self):
            signal.raise_signal(number)

    record(f"signal-{number}")
    Signaller()


@control_command()
def hang(state, name):
    keep_gil(name)


@shared_task(name="wait_and_keep_gil", acks_late=True)
def wait_and_keep_gil(name):
    """The test can let the worker prefetch before it stalls."""
    record(f"{name}-waits")
    wait_for_file(f"{name}-go")
    return keep_gil(name)


@shared_task(name="wait_late", acks_late=True)
def wait_late(name):
    record(name)
    wait_for_file(name)


@control_command()
def restart_consumer(state):
    def fail():
        raise hillock.Network("as the test has asked")
    state.consumer.connection.transport.session.check = fail


def die_once(moment):
    """Kills the whole worker if the test has created the file `moment`."""
    if os.path.exists(moment):
        os.unlink(moment)
        os.killpg(0, signal.SIGKILL)


def stall_before_start(sender, request, **_):
    """If the test has created the file, the thread of a `note` stalls once between the check of its lease and its start."""
    if request.name == "note" and os.path.exists("stall-before-start"):
        os.unlink("stall-before-start")
        request._begin = lambda: keep_gil("threads") and type(request)._begin(request)


signals.task_received.connect(stall_before_start, weak=False)
signals.before_task_publish.connect(lambda **_: die_once("before-send"), weak=False)
signals.after_task_publish.connect(lambda **_: die_once("after-send"), weak=False)
signals.task_revoked.connect(lambda request, expired, **_: record(f"{'expired' if expired else 'revoked'}:{request.id}"), weak=False)
if "SITE_SETTINGS" in os.environ:
    app = make_app(**json.loads(os.environ["SITE_SETTINGS"]))
