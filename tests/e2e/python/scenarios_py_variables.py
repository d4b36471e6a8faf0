"""Context variables: each task starts with its own copy of those that the worker has started with.

Usage: run.py scenarios_py_variables BUILD_DIR [TEST...]"""

import asyncio
import gc
import importlib
import weakref

from broker import WAIT_S, Broker, equal, main, wait_until
from package import hillock
from pooled import command, results, with_broker

functions = importlib.import_module("variables_app")
START = "of the start"


def check_every_kind() -> None:
    for kind in ("plain", "coroutine", "batch", "decorated", "branches"):
        function = hillock.find("vars", kind)
        count = 100 if kind in ("plain", "coroutine") else 6  # enough for a thread to take its next task by itself
        equal(set(results([function.submit(f"tenant {number}") for number in range(count)])), {START}, f"tasks of {kind}")
        if kind != "branches":
            equal([function.call(name) for name in "ab"], [START, START], f"calls of {kind}")
    equal([list(hillock.find("vars", "generator").stream(name)) for name in "ab"], [[START, "a"], [START, "b"]], "a generator")


@with_broker()
def in_the_process_of_the_app(_: Broker) -> None:
    with functions.app:
        later = functions.tenant.set("set after the start")
        check_every_kind()
        functions.tenant.reset(later)


@with_broker()
def in_child_processes(_: Broker) -> None:
    command("variables_app", "-p", 1).wait_for("vars serves ")
    check_every_kind()


@with_broker()
def in_threads_of_a_child_process(_: Broker) -> None:
    with open("waits.py", "w") as file:
        file.write("from variables_app import *\n"
                   "@app.register\n"
                   "def parent(): return [swap('parent'), plain.call('a'), plain.call('b'), tenant.get()]\n")
    command("waits:app", "-p", 1, "--max-waiting", 1).wait_for("vars serves ")
    equal(results([hillock.find("vars", "parent").submit() for _ in range(4)]), [[START, START, START, "parent"]] * 4, "the tenants")


@with_broker()
def on_the_loop_of_the_client(_: Broker) -> None:
    async def handler(ctx: hillock.Context) -> str:
        found = functions.swap(ctx.payload.decode())
        await asyncio.sleep(0)
        return found

    async def run() -> list[bytes]:
        async with hillock.Client() as client:
            functions.tenant.set("of serve")
            await client.serve("echo", handler, concurrency=2, prefetch=8)
            functions.tenant.set("of the sender")
            return await asyncio.wait_for(asyncio.gather(*(client.call("echo", f"tenant {number}") for number in range(20))), WAIT_S)
    equal(set(asyncio.run(run())), {b"of serve"}, "the tenants")


@with_broker()
def a_finished_task_is_freed_with_its_variables_without_the_garbage_collector(_: Broker) -> None:
    app, left = hillock.App("app"), []

    def leave_behind(ctx: hillock.Context) -> None:
        functions.tenant.set(value := {"a set can have a weak reference"})
        left.extend(map(weakref.ref, (value, ctx)))

    async def coroutine(ctx: hillock.Context) -> None:
        leave_behind(ctx)
    registered = [app.register(leave_behind), app.register(coroutine)]

    gc.disable()
    try:
        with app:
            results([function.submit() for function in registered * 3])
        wait_until(lambda: not any(reference() for reference in left), "the end of all references")
    finally:
        gc.enable()


main([in_the_process_of_the_app, in_child_processes, in_threads_of_a_child_process, on_the_loop_of_the_client,
      a_finished_task_is_freed_with_its_variables_without_the_garbage_collector])
