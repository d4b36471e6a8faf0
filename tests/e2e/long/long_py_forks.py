"""The Python package after a fork that runs none of Python's fork hooks, as uWSGI's does, and in a child that runs no exit handlers.

Usage: run.py long_py_forks BUILD_DIR [TEST...]"""

import contextlib
import http.client
import os
import shutil
import signal
import socket
import subprocess
import sys
import textwrap

from broker import WAIT_S, Broker, Process, Skip, equal, main, wait_until
from package import hillock, python_with

WEB = """
import asyncio, hillock, os, selectors, uwsgi
{}
def application(environment, start):
    start("200 OK", [])
    return [f"{{os.getpid()}} {{view()}}".encode()]
"""
CLIENTS = """
double, client = hillock.find("shop", "double"), hillock.blocking.Client()
def run(work): return loop.run_until_complete(work)  # asyncio.run would replace the SIGINT handler of uWSGI
loop = asyncio.SelectorEventLoop(selectors.PollSelector())  # the workers would share an epoll descriptor
async def mixed(): return await (await double.asubmit(1)) + double.call(1)
def view(): return double.submit(1).result(30), len(client.directory("shop.double")), run(mixed())
view()
"""
CELERY = """
import celery, hillock.celery
url = os.environ["HILLOCK_URL"].replace("tcp", "hillock")
app = celery.Celery(broker=url, backend=url)
def view():
    task = app.send_task("add")
    app.backend.mark_as_done(task.id, 3)
    return app.AsyncResult(task.id).get(30)
view()
"""
MODES = (["--master"], ["--master", "--enable-threads"], [])
# PyDLL keeps the GIL. The pause lets the package's thread go to sleep, so that it does not wait for the GIL at the fork.
FORK = """
import asyncio, ctypes, hillock, os, signal, sys, time
def fork():
    sys.stdout.flush()
    time.sleep(0.2)
    return ctypes.PyDLL(None).fork()
def wait(): return os.waitstatus_to_exitcode(os.wait()[1])
"""


@contextlib.contextmanager
def uwsgi(scratch, broker, source, flags):
    """Gives a function that makes a request, and returns the worker's pid and its answer."""
    if not shutil.which("uwsgi") or not subprocess.run(["uwsgi", "--plugin", "python3", "--python-version"], capture_output=True).stdout:
        raise Skip("it needs uwsgi-core and uwsgi-plugin-python3")
    (scratch / "web.py").write_text(WEB.format(source))

    with socket.create_server(("127.0.0.1", 0)) as listener:
        server = Process(["uwsgi", "--plugin", "python3", "--need-app", "--die-on-term", "--disable-logging",
                          "--module", "web", "--http-socket", f"fd://{listener.fileno()}", *flags],
                         cwd=scratch, env={**os.environ, "HILLOCK_URL": broker.url}, pass_fds=[listener.fileno()])
        port = listener.getsockname()[1]

    def request():
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=WAIT_S)) as connection:
            connection.request("GET", "/")
            return connection.getresponse().read().decode().split(" ", 1)

    server.wait_for("spawned uWSGI worker 1")
    yield request

    # uWSGI ignores the signal until it has forked, and a worker can answer before the master runs again.
    wait_until(lambda: server.catches(signal.SIGTERM), "the SIGTERM handler of uWSGI")
    server.process.terminate()
    server.process.wait(WAIT_S)
    server.kill_group()
    server.end()
    equal([line for line in server.text.splitlines() if "Traceback" in line or "destroyed" in line], [], server.text)


def workers_of_uwsgi_connect_for_themselves(scratch):
    broker = Broker(scratch / "data")
    app = hillock.App("shop", broker.url)
    app.register(lambda x: 2 * x, name="double")
    with app:
        for flags in MODES:
            with uwsgi(scratch, broker, CLIENTS, [*flags, "--processes", 2]) as request:
                equal([request()[1] for _ in range(6)], ["(2, 1, 4)"] * 6, f"the answers with {flags}")
    hillock.close()


def a_worker_that_uwsgi_starts_later_does_not_hang(scratch):
    """A thread in the master would wake for a heartbeat, and the new worker would inherit its request for the GIL."""
    broker = Broker(scratch / "data", heartbeat="200ms")
    source = "def view(): return hillock.find('shop', 'f').submit().id > 0\nview()"
    for flags in MODES[:2]:
        with uwsgi(scratch, broker, source, flags) as request:
            for _ in range(2):
                pid, answer = request()
                equal(answer, "True", f"the answer with {flags}")
                os.kill(int(pid), signal.SIGKILL)
                wait_until(lambda: not os.path.exists(f"/proc/{pid}"), "the worker is gone")
            equal(request()[1], "True", f"the last answer with {flags}")


def an_awaited_call_leaves_no_thread_in_the_master(scratch):
    """On a busy machine, a thread may lose the processor after it has handed over its result."""
    source = textwrap.dedent("""
        import threading, time
        def slow_to_end(thread, run=threading.Thread.run):
            run(thread)
            time.sleep(0.1)
        threading.Thread.run = slow_to_end
        async def submit(): await hillock.find("shop", "f").asubmit()
        asyncio.new_event_loop().run_until_complete(submit())
        threads = threading.active_count()
        def view(): return threads""")
    with uwsgi(scratch, Broker(scratch / "data"), source, MODES[1]) as request:
        equal(request()[1], "1", "the threads before the fork")


def an_app_can_be_served_from_the_master(scratch):
    broker = Broker(scratch / "data")
    source = "app = hillock.App('shop')\napp.register(lambda: uwsgi.worker_id(), name='where')\napp.__enter__()"
    where = hillock.find("shop", "where", url=broker.url)

    # Without the hooks, uWSGI can fork while a thread holds the GIL. It must then kill its worker, which hangs.
    with uwsgi(scratch, broker, source, [*MODES[1], "--worker-reload-mercy", 1]):
        equal(where.call(), 0, "the worker of uWSGI that has run it")

    with uwsgi(scratch, broker, f"{source}\ndef view(): return 'up'", [*MODES[1], "--py-call-uwsgi-fork-hooks"]) as request:
        equal((where.call(), request()[1]), (0, "up"), "the worker that has run it, and the answer to a request, with fork hooks")
    hillock.close()


def celery_sends_and_reads_results_under_uwsgi(scratch):
    python_with("celery")
    broker = Broker(scratch / "data")
    for flags in MODES:
        with uwsgi(scratch, broker, CELERY, [*flags, "--processes", 2]) as request:
            equal([request()[1] for _ in range(4)], ["3"] * 4, f"the answers with {flags}")
    equal(broker.ask("queue", "show", "celery")["ready"], 5 * len(MODES), "tasks")


def printed(scratch, source, python=sys.executable):
    broker = Broker(scratch / "data", heartbeat="1h")
    done = subprocess.run([python, "-c", FORK + textwrap.dedent(source)], env={**os.environ, "HILLOCK_URL": broker.url},
                          capture_output=True, text=True, timeout=WAIT_S, check=False)
    equal(done.returncode, 0, done.stderr)
    return done.stdout.splitlines()


def a_child_leaves_the_connections_of_its_parent_alone(scratch):
    equal(printed(scratch, """
        f, client = hillock.find("shop", "f"), hillock.blocking.Client()
        def use(): return f.submit().id > 0 and client.submit("shop.f") > 0
        def links(): return [f._shared.client()._link, client._client._link]
        def sockets(): return {os.fstat(link.connection.transport.get_extra_info("socket").fileno()).st_ino for link in links()}
        use()
        before, sessions, held = [link.connection for link in links()], {link.session for link in links()}, sockets()
        for uses_it in (False, True):
            if not fork():
                if uses_it:
                    print(use(), sessions.isdisjoint(link.session for link in links()))
                    print(held.isdisjoint(os.stat(path).st_ino for n in range(100) if os.path.exists(path := f"/proc/self/fd/{n}")))
                client.close()
                sys.exit()
            print(wait(), use(), [link.connection for link in links()] == before)"""),
          ["0 True True", "True True", "True", "0 True True"], "what the processes see")


def an_inherited_asyncio_client_is_closed(scratch):
    equal(printed(scratch, """
        async def connect(): return hillock.Client()
        run = asyncio.new_event_loop().run_until_complete
        client = run(connect())
        first, connection = run(client.submit("f")), client._link.connection
        if not fork():
            try:
                run(client.submit("f"))
            except hillock.Closed as error:
                print("before a fork" in str(error))
            run(client.close())
            sys.exit()
        print(wait(), run(client.submit("f")) - first, client._link.connection is connection)"""),
          ["True", "0 1 True"], "what the processes see")


def a_child_keeps_its_own_file_with_the_number_of_an_inherited_socket(scratch):
    equal(printed(scratch, """
        f = hillock.find("shop", "f")
        f.submit()
        number = f._shared.client()._link.connection.transport.get_extra_info("socket").fileno()
        if not fork():
            os.dup2(1, number)
            f.submit()
            os.write(number, b"kept\\n")
            os._exit(0)
        print(wait())"""), ["kept", "0"], "the output")


def a_child_of_a_worker_obeys_sigterm(scratch):
    equal(printed(scratch, """
        app = hillock.App("shop")
        @app.register
        async def forks():
            if not (child := fork()):
                os.kill(os.getpid(), signal.SIGTERM)
                time.sleep(5)
                os._exit(0)
            print(wait())
            os.kill(os.getpid(), signal.SIGTERM)
        forks.submit()
        app.run()"""), ["-15"], "the child's exit status")


def a_child_of_multiprocessing_finishes_its_notifications(scratch):
    """It skips the atexit handlers."""
    for number, first in enumerate(("", "from gevent import monkey; monkey.patch_all(ssl=False)")):
        (scratch / str(number)).mkdir()
        equal(printed(scratch / str(number), f"""
            {first}
            import multiprocessing, threading
            app, seen = hillock.App("shop"), []
            @app.register(concurrency=1)
            async def note(n: int):
                await asyncio.sleep(0.02)
                seen.append(n)
            def child():
                note.notify(0)
                for thread in threading.enumerate():
                    if not thread.daemon and thread is not threading.main_thread():
                        thread.join()
                for n in range(1, 10):
                    note.notify(n)
            with app:
                (process := multiprocessing.get_context("fork").Process(target=child)).start()
                process.join()
                print(process.exitcode, seen)""", python_with("gevent")), [f"0 {list(range(10))}"], f"what has run after {first!r}")


def a_child_of_multiprocessing_warns_of_the_events_that_it_loses(scratch):
    equal(printed(scratch, f"""
        import dataclasses, logging, multiprocessing
        logging.basicConfig(stream=sys.stdout, format="%(message).45s")
        logging.getLogger("hillock").addFilter(lambda record: "only this process" in record.msg)
        os.environ["HILLOCK_URL"] = "unix://{scratch}/no-broker"
        @dataclasses.dataclass
        class Created: id: int
        def child():
            events = hillock.subscribe(Created)
            hillock.publish(Created(1))
            print(next(events).id, flush=True)
        (process := multiprocessing.get_context("fork").Process(target=child)).start()
        process.join()"""), ["1", "1 events published without a broker reached o"], "the output")


main([workers_of_uwsgi_connect_for_themselves, a_worker_that_uwsgi_starts_later_does_not_hang, an_app_can_be_served_from_the_master,
      celery_sends_and_reads_results_under_uwsgi, a_child_leaves_the_connections_of_its_parent_alone, an_inherited_asyncio_client_is_closed,
      a_child_keeps_its_own_file_with_the_number_of_an_inherited_socket, a_child_of_a_worker_obeys_sigterm,
      a_child_of_multiprocessing_finishes_its_notifications, a_child_of_multiprocessing_warns_of_the_events_that_it_loses,
      an_awaited_call_leaves_no_thread_in_the_master])
