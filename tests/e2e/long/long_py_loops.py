"""The Python package with the current gevent, uvloop and nest_asyncio, which replace or change the event loop.

Usage: run.py long_py_loops BUILD_DIR [TEST...]. The interpreter comes from conda-forge. Without micromamba, the tests are skipped."""

import contextlib
import os
import signal
import subprocess
import textwrap

from broker import WAIT_S, Broker, Process, contains, equal, main, wait_until
from conda_python import conda_python
from package import hillock

PATCH = "from gevent import monkey; monkey.patch_all()"
APP = """
import asyncio, hillock, os, sys, time
app = hillock.App("shop", grace=1)
{}
if __name__ == "__main__":
    if sys.argv[1] == "run":
        app.run()
    else:
        with app:
            print("shop serves all", file=sys.stderr)
            while not os.path.exists("stop"):
                time.sleep(0.01)
"""
WAYS = {"command": ["-m", "hillock", "worker", "shop:app", "--processes", "1"], "run": ["shop.py", "run"], "with": ["shop.py", "with"]}


def python():
    return conda_python("3.12", "gevent", "uvloop", "nest-asyncio")


@contextlib.contextmanager
def serving(scratch, broker, way, first, functions):
    """Also checks that the worker stops cleanly, and has logged nothing."""
    (scratch / "shop.py").write_text(first + APP.format(textwrap.dedent(functions)))
    (scratch / "stop").unlink(missing_ok=True)
    worker = Process([python(), *WAYS[way]], cwd=scratch, env={**os.environ, "HILLOCK_URL": broker.url})
    worker.wait_for("shop serves")
    yield worker

    hillock.close()
    (scratch / "stop").touch()
    if way != "with":
        worker.process.terminate()
    equal(worker.process.wait(WAIT_S), 0, f"the exit status of {way}")
    worker.end()
    equal([line for line in worker.text.splitlines() if " serves " not in line and " INFO " not in line], [], f"the log of {way}")


def results(broker, name, values):
    tasks = [hillock.find("shop", name, url=broker.url).submit(value) for value in values]
    return [task.result(WAIT_S) for task in tasks]


def printed(broker, source):
    url = broker.url.replace("127.0.0.1", "localhost")
    done = subprocess.run([python(), "-c", textwrap.dedent(source)], env={**os.environ, "HILLOCK_URL": url}, capture_output=True, text=True,
                          timeout=WAIT_S, check=False)
    equal((done.returncode, done.stderr), (0, ""), "the exit status and the log")
    return done.stdout.splitlines()


def coroutines_run_on_the_kind_of_loop_that_the_application_has_chosen(scratch):
    broker = Broker(scratch / "data")
    functions = """
        @app.register
        def double(x: int) -> int: return 2 * x
        @app.register
        async def kind(x: int):
            loop, usual = asyncio.get_running_loop(), asyncio.new_event_loop()
            usual.close()
            return type(loop) is type(usual), type(loop).__module__.split(".")[0], await asyncio.to_thread(abs, -await double.acall(x))
        """
    for first, module in (("", "asyncio"), ("import asyncio, uvloop; asyncio.set_event_loop_policy(uvloop.EventLoopPolicy())", "uvloop")):
        for way in WAYS:
            with serving(scratch, broker, way, first, functions):
                equal(results(broker, "kind", [3]), [[True, module, 6]], way)


def nest_asyncio_lets_a_coroutine_run_its_loop_again(scratch):
    broker = Broker(scratch / "data")
    functions = """
        @app.register
        async def nested(x: int) -> int:
            await asyncio.sleep(0.01)
            return asyncio.get_event_loop().run_until_complete(asyncio.sleep(0.01, x)) + asyncio.run(asyncio.sleep(0, x))
        """
    for way in WAYS:
        with serving(scratch, broker, way, "import nest_asyncio; nest_asyncio.apply()", functions):
            equal(results(broker, "nested", range(10)), list(range(0, 20, 2)), way)


def a_patched_worker_runs_tasks_and_obeys_sigterm(scratch):
    broker = Broker(scratch / "data")
    functions = """
        @app.register
        def double(x: int) -> int:
            time.sleep(0.001)
            return 2 * x
        @app.register
        async def through(x: int) -> int: return await asyncio.to_thread(double.call, x)
        """
    for first in (PATCH, f"import hillock; {PATCH}"):
        for way in ("command", "run"):
            with serving(scratch, broker, way, "import warnings; warnings.filterwarnings('ignore', 'Monkey-patching ssl'); " + first,
                         functions):
                equal([results(broker, name, [1, 2]) for name in ("double", "through")], [[2, 4]] * 2, f"{way} after {first}")


def a_patched_supervisor_closes_the_pipes_of_its_children(scratch):
    broker = Broker(scratch / "data")
    (scratch / "shop.py").write_text(PATCH + APP.format("app.register(lambda _: os.getpid(), name='pid')"))
    worker = Process([python(), *WAYS["command"], "--max-tasks", 1], cwd=scratch, env={**os.environ, "HILLOCK_URL": broker.url})

    def descriptors():
        return len(os.listdir(f"/proc/{worker.process.pid}/fd"))

    worker.wait_for("shop serves")
    at_start = descriptors()
    equal(len(set(results(broker, "pid", range(3)))), 3, "processes")
    wait_until(lambda: descriptors() <= at_start, "the old pipes are closed")
    equal(worker.end(signal.SIGTERM), 0, "the exit status")
    hillock.close()


def the_blocking_client_works_in_greenlets(scratch):
    broker = Broker(scratch / "data")
    for first in (f"{PATCH}; import hillock", "import hillock; " + PATCH.replace("()", "(ssl=False)")):
        equal(printed(broker, f"""
            {first}
            import gevent, os
            def sockets(): return sum("socket" in os.path.realpath(f"/proc/self/fd/{{name}}") for name in os.listdir("/proc/self/fd"))
            counts = []
            for _ in range(3):
                with hillock.blocking.Client() as client:
                    client.serve("echo", lambda job: job.payload)
                    many = [gevent.spawn(lambda n: client.result(client.submit("echo", b"%d" % n)), n) for n in range(20)]
                    print(sum(int(one.get()) for one in many))
                counts.append(sockets())
            print(len(set(counts)))"""), ["190", "190", "190", "1"], first)


def the_asyncio_client_works_on_uvloop(scratch):
    equal(printed(Broker(scratch / "data"), """
        import hillock, uvloop
        async def echo(job): return job.payload
        async def main():
            async with hillock.Client() as client:
                await client.serve("echo", echo)
                await client.serve("plain", lambda job: job.payload)
                for name in ("echo", "plain"):
                    for size in (1, 2_000_000):
                        print(len(await client.result(await client.submit(name, bytes(size), retention=60))))
        uvloop.run(main())"""), ["1", "2000000"] * 2, "the results")


def the_first_use_can_be_at_exit(scratch):
    """Also in handlers that run after the package's own."""
    broker = Broker(scratch / "data")
    for first in ("pass", PATCH):
        equal(printed(broker, f"""
            {first}
            import asyncio, atexit
            def use(): print(hillock.find("app", "f").submit().id > 0)
            async def ause(): print((await hillock.find("app", "f").asubmit()).id > 0)
            atexit.register(use)
            atexit.register(lambda: asyncio.run(ause()))
            import hillock
            atexit.register(lambda: asyncio.run(ause()))
            atexit.register(use)"""), ["True"] * 4, first)


def a_coroutine_can_make_a_blocking_call_at_exit(scratch):
    """One thread cannot run two loops, so that needs a thread. A finalizer comes too late for any."""
    broker = Broker(scratch / "data")
    for first in ("pass", PATCH):
        equal(printed(broker, f"""
            {first}
            import asyncio, atexit
            async def use(): print(hillock.find("app", "f").submit().id > 0)
            async def use_client():
                with hillock.blocking.Client() as client:
                    print(client.submit("f") > 0)
            atexit.register(lambda: asyncio.run(use()))
            import hillock
            atexit.register(lambda: asyncio.run(use_client()))
            atexit.register(lambda: asyncio.run(use()))"""), ["True"] * 3, first)

    refusal, = printed(broker, """
        import asyncio, hillock
        async def use():
            try:
                hillock.find("app", "f").submit()
            except RuntimeError as error:
                print(error)
        class Last:
            loop = asyncio.new_event_loop()
            def __del__(self): self.loop.run_until_complete(use())
        last = Last()""")
    contains(refusal, "the interpreter is exiting")


main([coroutines_run_on_the_kind_of_loop_that_the_application_has_chosen, nest_asyncio_lets_a_coroutine_run_its_loop_again,
      a_patched_worker_runs_tasks_and_obeys_sigterm, a_patched_supervisor_closes_the_pipes_of_its_children,
      the_blocking_client_works_in_greenlets, the_asyncio_client_works_on_uvloop, the_first_use_can_be_at_exit,
      a_coroutine_can_make_a_blocking_call_at_exit])
