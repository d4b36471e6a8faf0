"""The health probes of Python workers, in each way of serving.

Usage: run.py scenarios_py_health BUILD_DIR [TEST...]"""

import contextlib
import importlib
import os
import pathlib
import signal
import socket
import sys
import threading
from collections.abc import Iterator
from unittest import mock

from broker import WAIT_S, Broker, Process, contains, equal, main, wait_until
from package import hillock, python_with, refused
from pooled import notes, with_broker
from step_support import logged

VARIABLE = "HILLOCK_HEALTH_LISTEN"
JOBS = """
import sys
if sys.argv[1:] == ["gevent"]:
    from gevent import monkey
    monkey.patch_all()
import asyncio, ctypes, os, hillock
app = hillock.App("shop", client_name="probed", grace=60)

@app.register
def hold(ctx: hillock.Context) -> None:
    with open("held", "a") as file:
        file.write("1\\n")
    while not os.path.exists("go"):
        ctypes.CDLL(None).usleep(10000)  # it blocks every greenlet

async def low_level():
    async with hillock.Client(name="probed") as client:
        entry = await client.serve("shop.hold", lambda ctx: hold(ctx))
        await client.served(entry)
        await client.withdraw(entry, 60)

asyncio.run(low_level()) if sys.argv[1:] == ["client"] else app.run()
"""


@contextlib.contextmanager
def listening(host: str = "127.0.0.1") -> Iterator[int]:
    with socket.create_server(("127.0.0.1", 0)) as spare:
        port = spare.getsockname()[1]
    with mock.patch.dict(os.environ, {VARIABLE: f"{host}:{port}"}):
        yield port


def exchange(port: int, request: bytes) -> str:
    """Empty if nothing listens."""
    with contextlib.suppress(ConnectionError), socket.create_connection(("127.0.0.1", port), WAIT_S) as client:
        client.sendall(request)
        return client.makefile("rb").read().decode()
    return ""


def probe(port: int, path: str, method: str = "GET") -> str:
    head, _, body = exchange(port, f"{method} {path} HTTP/1.1\r\nHost: x\r\n\r\n".encode()).partition("\r\n\r\n")
    return f"{head[9:12]} {body}".strip()


def expect(port: int, ready: str, healthy: str = "200 ok") -> None:
    wait_until(lambda: (probe(port, "/readyz"), probe(port, "/healthz")) == (ready, healthy), f"{ready} and {healthy}")


@with_broker()
def every_kind_of_worker_answers_until_it_has_stopped(broker: Broker) -> None:
    pathlib.Path("jobs.py").write_text(JOBS)
    command = [sys.executable, "-m", "hillock", "worker", "jobs:app", "--processes", "1"]
    for arguments, how in (([sys.executable, "jobs.py"], "stopping"), ([sys.executable, "jobs.py", "client"], "draining"),
                           ([python_with("gevent"), "jobs.py", "gevent"], "draining"), (command, "draining"),
                           ([*command, "--reload"], "stopping")):
        for name in ("go", "held"):
            pathlib.Path(name).unlink(missing_ok=True)
        with listening() as port:
            worker = Process(arguments)
        expect(port, "200 ready")
        hillock.find("shop").hold.submit()
        notes("held", 1)
        expect(port, "200 ready")

        if how == "stopping":
            worker.process.send_signal(signal.SIGTERM)
        else:
            broker.run("worker", "drain", "probed")
        expect(port, f"503 {how}")
        pathlib.Path("go").touch()
        equal((worker.end(), probe(port, "/healthz")), (0, ""), worker.text)


@with_broker()
def an_outage_makes_a_worker_unready_but_not_unhealthy(broker: Broker) -> None:
    pathlib.Path("jobs.py").write_text(JOBS)
    broker.end(signal.SIGTERM)
    with listening("") as port:
        Process([sys.executable, "jobs.py"])
    expect(port, "503 not connected to the broker")
    broker = Broker(broker.data, port=broker.port)
    expect(port, "200 ready")
    broker.kill_group()
    expect(port, "503 not connected to the broker")


@with_broker()
def a_hung_handler_and_a_silent_loop_are_unhealthy(_: Broker) -> None:
    app, other, release = hillock.App("shop"), hillock.App("other", "mock://"), threading.Event()
    hang = app.register(lambda: release.wait(WAIT_S), name="hang", attempt_timeout=0.05, max_attempts=1)
    other.register(lambda: 1, name="one")
    with listening() as port, other:
        with app:
            hang.submit()
            expect(port, *["503 a handler of shop.hang hangs"] * 2)
            release.set()
            expect(port, "200 ready")
        expect(port, "200 ready")

        with mock.patch.object(importlib.import_module("hillock._worker._probes"), "PULSE_MISSING", 0):
            contains(probe(port, "/healthz"), "503 the event loop that sends heartbeats has not run")
    equal(probe(port, "/healthz"), "", "the answer after the last worker")


def odd_clients_and_children_do_no_harm(_: pathlib.Path) -> None:
    app = hillock.App("shop", "mock://")
    app.register(lambda: 1, name="one")
    with listening() as port, app, contextlib.ExitStack() as silent:
        for _number in range(40):
            silent.enter_context(socket.create_connection(("127.0.0.1", port)))
        contains(exchange(port, b"\xff\x00\r\n\r\n"), "400 Bad Request")
        exchange(port, b"GET /" + b"x" * 1_000_000)
        answers = [probe(port, "/healthz?a=b"), probe(port, "/readyz", "HEAD"), probe(port, "/"), probe(port, "/healthz", "POST")]
        equal(answers, ["200 ok", "200", "404 not found", "405 use GET or HEAD"], "the answers")

        source = "import hillock\napp = hillock.App('child', 'mock://')\napp.register(lambda: 1, name='one')\nwith app: pass"
        equal((child := Process([sys.executable, "-c", source])).end(), 0, child.text)
    hillock.close()


def a_bad_address_is_refused_at_the_start(_: pathlib.Path) -> None:
    app = hillock.App("shop", "mock://")
    app.register(lambda: 1, name="one")
    for value in ("8080", ":0", ":65536", "::1:80", "http://localhost:80", "localhost:"):
        with mock.patch.dict(os.environ, {VARIABLE: value}), refused(ValueError, f"{VARIABLE} must be HOST:PORT"), app:
            pass

    with listening() as port, socket.create_server(("127.0.0.1", port)):
        with refused(OSError, f"{VARIABLE}: cannot listen"), app:
            pass
        equal((process := Process([sys.executable, "-m", "hillock", "worker", "jobs:app"])).end(), 1, process.text)
        contains(process.text, "Address already in use")
    hillock.close()


@with_broker()
def a_call_that_outlasts_its_caller_is_healthy(broker: Broker) -> None:
    app, release = hillock.App("shop"), threading.Event()
    slow = app.register(lambda: release.wait(WAIT_S), name="slow")
    with listening() as port, logged() as log, app:
        with contextlib.suppress(hillock.Timeout):
            slow.options(timeout=0.5).call()
        wait_until(lambda: any("stuck" in str(row.values()) for row in broker.ask("worker", "ls")), "the thread is abandoned")
        contains("".join(log), "release.wait(WAIT_S)")  # the log shows where it is stuck
        equal(probe(port, "/healthz"), "200 ok", "the liveness")
        release.set()


main([a_call_that_outlasts_its_caller_is_healthy, every_kind_of_worker_answers_until_it_has_stopped,
      an_outage_makes_a_worker_unready_but_not_unhealthy,
      a_hung_handler_and_a_silent_loop_are_unhealthy, odd_clients_and_children_do_no_harm, a_bad_address_is_refused_at_the_start])
