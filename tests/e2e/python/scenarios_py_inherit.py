"""A task passes its flow key, parent and trace on only while its handler runs.

Usage: run.py scenarios_py_inherit BUILD_DIR [TEST...]"""

import pathlib

from broker import WAIT_S, Broker, equal, main, wait_until
from flow_cases import TRACE
from package import hillock, program
from pooled import command, with_broker

APP = """
import asyncio, contextvars, functools, os, threading, time
import hillock
app, audit, kept = hillock.App("shop"), hillock.find("shop", "audit"), []

def submit_late(name):
    while not os.path.exists("ended"):
        time.sleep(0.01)
    audit.options(key=f"late {name}").submit()

def work(name):
    audit.options(key=f"child {name}").submit()
    threading.Thread(target=contextvars.copy_context().run, args=(submit_late, name)).start()

@app.register
def plain():
    work("plain")

@app.register
def generator():
    yield
    work("generator")

@app.register
async def coroutine():
    await audit.options(key="child coroutine").asubmit()
    kept.append(asyncio.create_task(asyncio.to_thread(submit_late, "coroutine")))

@app.register
def hidden():
    return asyncio.to_thread(work, "hidden")

@app.register
async def cancelled(ctx: hillock.Context):
    try:
        open("started", "w").close()
        await asyncio.sleep(3600)
    finally:
        await asyncio.sleep(0.1)
        await audit.options(key="cleanup").asubmit()

app.run()
"""


def check(broker: Broker) -> None:
    names, client = ("plain", "generator", "coroutine", "hidden"), hillock.blocking.Client(broker.url)

    def inherited(key: str) -> tuple:
        wait_until(lambda: client.search(key=key).tasks, f"the task {key}")
        task = client.show(client.search(key=key).tasks[0])
        return task.options.get("flow_key"), task.options.get("trace"), task.parent
    with client:
        for name in names:
            (task := hillock.find("shop", name).options(flow_key="acme", trace=TRACE).submit()).result(WAIT_S)
            equal(inherited(f"child {name}"), ("acme", TRACE, task.id), f"a child of {name}")
        pathlib.Path("ended").touch()
        for name in names:
            equal(inherited(f"late {name}"), (None, None, 0), f"a task that was submitted after the end of {name}")
        task = hillock.find("shop", "cancelled").options(flow_key="acme").submit()
        wait_until(pathlib.Path("started").exists, "the start")
        task.cancel()
        equal(inherited("cleanup")[0], "acme", "the flow key of a task that a cancelled coroutine submits")


@with_broker()
def nothing_is_inherited_from_a_task_that_has_ended(broker: Broker) -> None:
    program(broker.url, APP).wait_for(" serves ")
    check(broker)


@with_broker()
def the_same_holds_in_child_processes(broker: Broker) -> None:
    pathlib.Path("jobs.py").write_text(APP)
    command("jobs", "--processes", 1).wait_for(" serves ")
    check(broker)


main([nothing_is_inherited_from_a_task_that_has_ended, the_same_holds_in_child_processes])
