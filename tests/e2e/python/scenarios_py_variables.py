"""Context variables: each task starts with its own copy of those that the worker has started with.

Usage: run.py scenarios_py_variables BUILD_DIR [TEST...]"""

import asyncio
import decimal
import gc
import importlib
import os
import subprocess
import weakref

from broker import WAIT_S, Broker, equal, main, wait_until
from package import hillock, python_with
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


@with_broker()
def each_task_has_its_own_decimal_context(_: Broker) -> None:
    def plain() -> int:
        found = decimal.getcontext().prec
        decimal.getcontext().prec = 2
        return found

    async def coroutine() -> int:
        return plain()
    app = hillock.App("app")
    registered = [app.register(plain), app.register(coroutine)]

    with decimal.localcontext(decimal.Context(prec=10)) as own, app:
        own.prec = 20
        equal(([function.call() for function in registered * 2], own.prec), ([10] * 4, 20), "the precision of the tasks and of the program")


def a_thread_keeps_its_own_cache_backends_of_django(_: object) -> None:
    """From version 3.7 on, asgiref has them in a context variable."""
    program = """
import django, django.conf, django.db, django.test, hillock
from django.core.cache import caches
memory = {"BACKEND": "django.core.cache.backends.locmem.LocMemCache"}
django.conf.settings.configure(CACHES={"default": memory, "wrong": {"BACKEND": "no.such"}})
django.setup()
app, seen = hillock.App("app", "mock://"), [caches["default"]]
def note(): seen.append(caches["default"])
note = app.register(note)
with app:
    for _ in range(3): note.call()
    with django.test.override_settings(CACHES={"default": memory}): note.call()
print(*map(seen.index, seen))"""
    python = os.environ.get("HILLOCK_DJANGO6_PYTHON") or python_with("django")
    equal(subprocess.check_output([python, "-c", program], text=True, timeout=WAIT_S), "0 1 1 1 4\n", "where each backend was first seen")


main([in_the_process_of_the_app, in_child_processes, in_threads_of_a_child_process, on_the_loop_of_the_client,
      a_finished_task_is_freed_with_its_variables_without_the_garbage_collector, each_task_has_its_own_decimal_context,
      a_thread_keeps_its_own_cache_backends_of_django])
