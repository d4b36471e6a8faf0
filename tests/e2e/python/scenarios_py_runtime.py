"""The Python package in the surroundings of its users: multiprocessing, gevent, notebooks, the interpreter's exit, pickle and classes.

Usage: run.py scenarios_py_runtime BUILD_DIR [TEST...]"""

import asyncio
import concurrent.futures
import copy
import dataclasses
import importlib
import inspect
import os
import pathlib
import pickle
import signal
import sys
import textwrap
import threading
from typing import Any
from unittest import mock

from broker import WAIT_S, Broker, Process, contains, equal, main, wait_until
from package import hillock, python_with, raises

os.environ["HILLOCK_URL"] = "mock://"
shop = hillock.App("shop", grace=1)


@shop.register
def double(x: int) -> int:
    """Twice."""
    return 2 * x


def plain_pair(x: int) -> tuple[int, int]:
    return x, x


pair = shop.register(plain_pair)


@dataclasses.dataclass
class Till:
    factor: int

    @shop.register
    def times(self, x: int) -> int:
        """Scaled."""
        return self.factor * x

    @shop.register
    @classmethod
    async def above(cls, x: int) -> str:
        return f"{cls.__name__} {x}"

    @classmethod
    @shop.register
    def below(cls, x: int) -> str:
        return f"{cls.__name__} {x}"

    @shop.register
    @staticmethod
    def static(x: int) -> int:
        return -x

    borrowed = double


def start(scratch: pathlib.Path, source: str, url: str = "mock://", python: str = sys.executable) -> Process:
    (script := scratch / "script.py").write_text(textwrap.dedent(source))
    return Process([python, script], env={**os.environ, "HILLOCK_URL": url})


def printed(process: Process) -> list[str]:
    equal(process.process.wait(WAIT_S), 0, "its exit status")
    process.end()
    equal([line for line in process.text.splitlines() if " serves " not in line], [], "its standard error")
    return process.output().splitlines()


def functions_are_methods_and_keep_their_names(scratch: pathlib.Path) -> None:
    till = Till(3)
    equal((till.times(2), Till.times(till, 2), asyncio.run(till.above(1)), Till.below(1), till.static(1), till.borrowed(4)),
          (6, 6, "Till 1", "Till 1", -1, 8), "local calls")
    equal([(one.__name__, one.__doc__, list(inspect.signature(one).parameters)) for one in (double, till.times)],
          [("double", "Twice.", ["x"]), ("times", "Scaled.", ["x"])], "names")
    with shop:
        equal((till.times.call(2), till.times.options(priority=1).submit(x=3).result(), till.times.map([1, 2]), Till.times.call(till, 4)),
              (6, 9, [3, 6], 12), "a method")
        equal((Till.above.call(1), till.below.submit(2).result(), Till.static.call(3), till.borrowed.call(4)),
              ("Till 1", "Till 2", -3, 8), "the other kinds")
        with raises("INVALID_INPUT", "argument self"):
            Till.times.call("till", 4)
    hillock.close()


def functions_and_tasks_are_pickled_by_reference(scratch: pathlib.Path) -> None:
    def again(thing: Any) -> Any:
        return pickle.loads(pickle.dumps(thing))
    for function in (double, pair, Till.times, Till.static):
        equal((again(function) is function, copy.deepcopy(function) is function), (True, True), function.service)
    equal((again(Till(3).times)(2), again(Till.below)(1)), (6, "Till 1"), "bound methods")
    local = hillock.App("local")
    nameless = local.register(lambda x: x + 1, name="next")
    with shop, local:
        tasks = [pair.submit(1), pair.options(priority=1).submit(2), hillock.find("shop", "double").submit(2), nameless.submit(4)]
        equal([again(task).result(WAIT_S) for task in tasks], [(1, 1), (2, 2), 4, 5], "tasks")
    hillock.close()


def a_function_is_defined_again_while_it_is_served(scratch: pathlib.Path) -> None:
    app, begun, go_on = hillock.App("cell"), threading.Event(), threading.Event()

    def define(source: str) -> Any:
        exec(source, names := {"app": app, "begun": begun, "go_on": go_on, "__name__": "cell"})
        return names["f"]
    old = define("@app.register\ndef f(): begun.set(); go_on.wait(); return 1")
    with app:
        running = old.submit()
        begun.wait(WAIT_S)
        define("@app.register\nasync def f(): return 2")
        equal((old.call(), old.submit().result(WAIT_S)), (2, 2), "the new definition")
        go_on.set()
        equal(running.result(WAIT_S), 1, "what was running")
        try:
            app.register(plain_pair, name="f")
        except ValueError as error:
            contains(str(error), "is already registered")
        else:
            raise AssertionError("another function took the name")
    equal(hillock.blocking.Client().directory("cell.f"), [], "after the stop")
    hillock.close()


def a_function_is_defined_again_while_the_app_starts(scratch: pathlib.Path) -> None:
    app, again = hillock.App("cell"), ["@app.register\ndef f(): return 2"]

    async def offer(*args: Any) -> None:
        while again:
            exec(again.pop(), names)
        await hillock.App._offer(app, *args)
    exec("@app.register\ndef f(): return 1", names := {"app": app, "__name__": "cell"})
    with mock.patch.object(app, "_offer", offer), app:
        equal((names["f"].call(), len(app._entries)), (2, 1), "the result, and how many functions are served")
    hillock.close()


def an_exit_in_a_start_hook_reaches_the_caller(scratch: pathlib.Path) -> None:
    app = hillock.App("app")
    app.register(plain_pair)
    app.on_start(lambda: sys.exit(3))
    try:
        with app:
            raise AssertionError("it has started")
    except SystemExit as error:
        equal(error.code, 3, "the status")
    with shop:
        equal(asyncio.run(Till.above.acall(1)), "Till 1", "a coroutine function afterwards")
    hillock.close()


def with_serves_as_run_does(scratch: pathlib.Path) -> None:
    broker, stops = Broker(scratch / "data"), []
    app = hillock.App("app", broker.url)
    app.on_stop(lambda: stops.append(1))
    inner = app.register(lambda: 7, name="inner")

    @app.register
    async def outer() -> Any:
        return inner.submit().result(WAIT_S)
    for count in (1, 2):
        with app:
            equal(outer.call(), 7, "a blocking call in a coroutine")
            broker.run("worker", "drain", broker.ask("worker", "ls")[0]["session"])
            wait_until(lambda: len(stops) == count, "the drain stops the app")
        equal(len(stops), count, "stop hooks")
        hillock.close()


def a_stop_returns_tasks_even_if_a_coroutine_blocks_the_loop(scratch: pathlib.Path) -> None:
    equal(hillock.App("app").grace <= 8, True, "the default grace leaves time before Docker's SIGKILL")
    broker = Broker(scratch / "data")
    worker = start(scratch, """
        import hillock, sys, time
        app = hillock.App("app", grace=0.05)
        @app.register
        async def hang(): print("begun", file=sys.stderr); time.sleep(1000)
        task = hang.submit()
        print("task", task.id, file=sys.stderr)
        app.run()""", broker.url)
    task = worker.wait_for(r"(?s)task (\d+).*begun")[1]
    wait_until(lambda: broker.ask("task", "show", task)["state"] == "started", "it has started")
    worker.process.terminate()
    wait_until(lambda: broker.ask("task", "show", task)["state"] == "ready", "it goes back")
    equal((broker.ask("task", "show", task)["failed"], worker.end(signal.SIGTERM)), (0, -signal.SIGTERM), "attempts, and a second signal")


def children_inherit_neither_signals_nor_connections(scratch: pathlib.Path) -> None:
    equal(printed(start(scratch, """
        import asyncio, hillock, multiprocessing, os, signal, stat, time, warnings
        warnings.simplefilter("ignore", DeprecationWarning)
        app, fork = hillock.App("app"), multiprocessing.get_context("fork")
        @app.register
        def double(x: int) -> int: return 2 * x
        def in_child(descriptor):
            return double.submit(4).result(), signal.set_wakeup_fd(-1), stat.S_ISSOCK(os.fstat(descriptor).st_mode)
        @app.register(max_attempts=1)
        def forks():
            for _ in range(20):
                (child := fork.Process(target=time.sleep, args=(1000,))).start()
                child.terminate()
                child.join()
            with fork.Pool(1) as pool:
                held = app._shared.client()._link.connection.transport.get_extra_info("socket").fileno()
                print(child.exitcode, *pool.apply(in_child, [held]))
            with multiprocessing.get_context("spawn").Pool(1) as pool:
                print(pool.map(double, [1, 2]))
        @app.register
        async def first():
            asyncio.get_running_loop().add_signal_handler(signal.SIGUSR1, print)
            try:
                await (await forks.asubmit())
            finally:
                os.kill(os.getpid(), signal.SIGTERM)
        if __name__ == "__main__":
            first.submit()
        app.run()
        if __name__ == "__main__":
            print(signal.getsignal(signal.SIGINT) is signal.default_int_handler)""", Broker(scratch / "data").url)),
          ["-15 8 -1 False", "[2, 4]", "True"], "what the children see")


def run_works_inside_a_running_loop(scratch: pathlib.Path) -> None:
    equal(printed(start(scratch, """
        import asyncio, hillock, os, signal, sys
        sys.ps1, app = ">>> ", hillock.App("app")
        @app.register
        async def first():
            print(app.register(lambda: "added", name="later").call())
            os.kill(os.getpid(), signal.SIGINT)
        async def cell():
            first.submit()
            app.run()
        asyncio.run(cell())""")), ["added"], "its output")


def the_package_works_while_the_interpreter_exits(scratch: pathlib.Path) -> None:
    url = Broker(scratch / "data").url.replace("127.0.0.1", "localhost")
    source = """
        import asyncio, atexit, threading
        def use(when): print(when, hillock.find("app", "f").submit().id > 0, flush=True)
        async def ause(): print("async", (await hillock.find("app", "f").asubmit()).id > 0, flush=True)
        atexit.register(use, "before ours")
        atexit.register(lambda: asyncio.run(ause()))
        import hillock
        atexit.register(use, "after ours")
        class Last:
            def __del__(self): use("finalizer")
        last = Last()
        """
    late = ["after ours True", "async True", "before ours True", "finalizer True"]
    equal(printed(start(scratch, source, url)), late, "the first use is at exit")
    equal(printed(start(scratch, source + "threading.Thread(target=lambda: (threading.main_thread().join(), use('thread'))).start()", url)),
          ["thread True", *late], "a thread outlives the main one")
    patched = "\n        from gevent import monkey; monkey.patch_all()" + source + "use('main')"
    equal(printed(start(scratch, patched, url, python_with("gevent"))), ["main True", *late], "under gevent")


def gevent_waits_in_one_greenlet_only(scratch: pathlib.Path) -> None:
    url, patch = Broker(scratch / "data").url.replace("127.0.0.1", "localhost"), "from gevent import monkey; monkey.patch_all(ssl=False)"
    for first in (f"{patch}; import hillock", f"import hillock; hillock.find('app', 'none').submit(); {patch}; hillock.close()"):
        equal(printed(start(scratch, f"""
            {first}
            import asyncio, gevent, gevent.event, os, signal
            app, hub, opened, waiting = hillock.App("app"), gevent.get_hub(), gevent.event.Event(), []
            @app.register(concurrency=20)
            def gate(n: int) -> int:
                waiting.append(gevent.get_hub() is hub and asyncio._get_running_loop() is None)
                opened.wait()
                return n
            @app.register
            async def through() -> int: return gate.call(5)
            class Kept:
                async def shrink(self): return "key"
                @classmethod
                async def expand(cls, key): return cls()
            @app.register
            def same(kept: Kept) -> Kept: return kept
            def requests():
                many = [gevent.spawn(lambda n: gate.submit(n).result(), n) for n in range(20)]
                while len(waiting) < 20:
                    gevent.sleep(0.005)
                with gevent.Timeout(0.01, False):
                    gate.call(0)
                opened.set()
                assert isinstance(same.call(Kept()), Kept)
                print(sum(one.get() for one in many), all(waiting), through.call(), gate.map([1, 2]), asyncio._get_running_loop())
                os.kill(os.getpid(), signal.SIGTERM)
            gevent.spawn(requests)
            app.run()""", url, python_with("gevent"))), ["190 True 5 [1, 2] None"], first)


def work_runs_once_if_a_pool_takes_it_and_then_refuses_it(scratch: pathlib.Path) -> None:
    """A pool queues the work before it finds that it cannot start a further thread."""
    class Refusing(concurrent.futures.ThreadPoolExecutor):
        def submit(self, work: Any) -> Any:
            concurrent.futures.wait([super().submit(work)], 0.05)
            raise RuntimeError("can't start new thread")

    async def run() -> None:
        loop, runs = asyncio.get_running_loop(), []
        loop.set_default_executor(Refusing())
        importlib.import_module("hillock._loops._own_loop").prepare_for_exit(loop)
        equal((await asyncio.to_thread(lambda: runs.append(1) or "result"), runs), ("result", [1]), "the result, and the runs")
    asyncio.run(run())


def steps_has_the_names_that_it_had_imported(scratch: pathlib.Path) -> None:
    steps = importlib.import_module("hillock.steps")
    equal((steps.Context, steps.Remote, steps.Task), (hillock.Context, hillock.Remote, hillock.Task), "the classes")


main([functions_are_methods_and_keep_their_names, functions_and_tasks_are_pickled_by_reference,
      a_function_is_defined_again_while_it_is_served, with_serves_as_run_does, a_stop_returns_tasks_even_if_a_coroutine_blocks_the_loop,
      a_function_is_defined_again_while_the_app_starts, an_exit_in_a_start_hook_reaches_the_caller,
      children_inherit_neither_signals_nor_connections, run_works_inside_a_running_loop, the_package_works_while_the_interpreter_exits,
      gevent_waits_in_one_greenlet_only, work_runs_once_if_a_pool_takes_it_and_then_refuses_it, steps_has_the_names_that_it_had_imported])
