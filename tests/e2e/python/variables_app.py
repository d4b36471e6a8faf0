"""Functions of every kind for scenarios_py_variables.py. Each returns the tenant that it has found, and leaves its own behind."""

import asyncio
import contextvars
import functools
from collections.abc import Iterator

import hillock

tenant = contextvars.ContextVar("tenant", default="unset")
tenant.set("of the start")
app = hillock.App("vars", grace=1)


def swap(name: str) -> str:
    found = tenant.get()
    tenant.set(name)
    return found


@app.register(prefetch=8)
def plain(name: str) -> str:
    return swap(name)


@app.register(concurrency=4, prefetch=8)
async def coroutine(name: str) -> str:
    found = swap(name)
    await asyncio.sleep(0)
    return found if tenant.get() == name else "changed by another task"


@app.register
def generator(name: str) -> Iterator[str]:
    yield swap(name)
    yield tenant.get()


@app.batch(4)
def batch(name: list[str]) -> list[str]:
    return [swap(name[0])] * len(name)


def with_tenant(function):
    @functools.wraps(function)
    def wrapper(name, ctx):
        ctx.found = swap(name)
        return function(name, ctx)
    return wrapper


@app.register
@with_tenant
async def decorated(name: str, ctx: hillock.Context) -> str:
    is_same_task = tenant.get() == name and hillock.current_task() is ctx
    return ctx.found if is_same_task else "lost behind the decorator"


@app.register
async def branches(name: str, ctx: hillock.Context) -> str:
    found = swap(name)
    seen = await asyncio.gather(*(ctx.step.run(branch, functools.partial(swap, branch)) for branch in "ab"))
    return found if seen == [name, name] else f"the branches found {seen}"
