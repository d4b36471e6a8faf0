"""A program for what release 0.3.0 added to the Python package: workflows.py PREFIX, with HILLOCK_URL. Prints the number of its checks."""

import logging
import sys
import uuid

import hillock
from hillock import chain, group

logging.getLogger("hillock").setLevel(logging.CRITICAL)
name = sys.argv[1].replace(".", "_")
app = hillock.App(name)
hooks = []
checks = 0


def same(got, want):
    global checks
    assert got == want, f"got {got!r}, want {want!r}"
    checks += 1


@app.on_start
def started():
    hooks.append("start")


@app.on_failure
def failed(ctx, error):
    hooks.append(type(error).__name__)


@app.register
def add(x: int, y: int) -> int:
    return x + y


@app.register
def total(numbers: list[int]) -> int:
    return sum(numbers)


@app.register
def echo(value):
    return value


@app.register(flow_key=lambda customer: customer)
def sync(customer: str) -> str:
    return hillock.current_task().flow_key


@app.register(max_attempts=3, retry_on=OSError, backoff=0.001)
def flaky(ctx: hillock.Context) -> None:
    raise {1: hillock.RateLimited(0.001), 2: OSError("try again")}.get(ctx.attempt, KeyError("for good"))


@app.batch(size=3, wait=60)
def sizes(texts: list[str]) -> list[int]:
    return [len(texts)] * len(texts)


with hillock.blocking.Client(timeout=60) as client, app:
    same(chain(add.s(1, 2), add.s(10)).submit().result(60), 13)
    same(group(add.s(n, n) for n in range(3)).submit().result(60), [0, 2, 4])
    same((group(add.s(n, n) for n in range(3)) | total.s()).submit().result(60), 6)
    same(list(add.imap([1, 2], [3, 4])), [4, 6])
    same([task.result(60) for task in [sizes.submit(text) for text in "abc"]], [3, 3, 3])
    same(echo.call({"id": uuid.UUID(int=7)}), {"id": uuid.UUID(int=7)})
    try:
        flaky.submit().result(60)
    except hillock.Error as error:
        hooks.append((error.exception_class, error.state, error.outcome_unknown))
    same((hooks[0], "KeyError" in hooks, hooks[-1]), ("start", True, ("KeyError", "dead", False)))

    queue = f"{name}.sync"
    client.set_queue(queue, key_rate="1/h", fair="key", history=3600)
    client.set_key_limit(queue, "big-*", concurrency=20, rate="off")
    first, held = sync.submit("acme"), sync.submit("acme")
    same(first.result(60), "acme")
    same([reason.kind for reason in held.why() if reason.value == "acme"], ["key_rate"])
    same(sync.map(["big-1", "big-1"]), ["big-1", "big-1"])
    same([limit.pattern for limit in client.limits(queue).exceptions], ["big-*"])
    same(client.demand(queue).total, 0)
    same({task.id for task in client.search(queue=queue, flow_key="acme").tasks}, {first.id, held.id})
    same(len(client.move([held.id], f"{name}.target").done), 1)
    client.erase([first.id])
    same(first.show().erased, True)

    later = add.options(unique="u", delay=3600).submit(1, 1)
    same(add.options(unique="u").submit(2, 2).id, later.id)
    client.run_now(later.id)
    same(later.result(60), 2)
    same(later.rerun(5, 5).result(60), 10)
hillock.close()
print(checks)
