"""The benchmark's program for the Python package. README.md has the contract."""

import asyncio
import sys

from job import BRANCH_SLEEP_S, Job, Submission, note

import hillock


class Bytes:
    name, single = "bytes", True

    def encode(self, value: bytes) -> bytes:
        return value

    def decode(self, data: bytes, hint: object) -> bytes:
        return data


async def run_steps(job: Job, step: hillock.Steps) -> None:
    async def run(name: str, seconds: float = 0) -> None:
        async def effect() -> bytes:
            note("began", job.number, name)
            await asyncio.sleep(seconds)
            return b"1"
        await step.run(name, effect)

    step.compensation()
    await run("open")
    if job.kind == "nap":
        await step.sleep("nap", job.seconds)
    else:
        await asyncio.gather(run("left", job.seconds), run("right"), step.sleep("rest", BRANCH_SLEEP_S))
        await run("close")


async def handle(payload: bytes, ctx: hillock.Context) -> bytes:
    job = Job(payload)
    if not job.is_whole:
        raise hillock.Permanent("the payload has another size")
    if job.fails(ctx.attempt):
        raise hillock.Transient("the first attempt fails")

    if job.kind in ("steps", "nap"):
        await run_steps(job, ctx.step)
    else:
        note("began", job.number, job.kind)
        if job.seconds:
            await asyncio.sleep(job.seconds)
    return job.finish()


def work(task_type: str, concurrency: str, prefetch: str) -> None:
    app_name, function_name = task_type.split(".")
    app = hillock.App(app_name)
    app.register(handle, name=function_name, codec=Bytes(), concurrency=int(concurrency), prefetch=int(prefetch))
    app.run()


async def submit(client: hillock.Client, order: Submission) -> tuple[int, int]:
    async def submit_one(number: int) -> bool:
        try:
            task = await client.submit(order.type, order.payload(number))
            return not order.result_size or len(await client.result(task)) == order.result_size
        except hillock.Error as error:
            print(repr(error), file=sys.stderr)
            return False

    good = sum(await asyncio.gather(*map(submit_one, order.numbers)))
    return good, len(order.numbers) - good


async def list_tasks(client: hillock.Client, queue: str) -> tuple[int, int]:
    try:
        await client.request("queue list")
        return len((await client.request("task list", queue))["tasks"]), 0
    except hillock.Error as error:
        print(repr(error), file=sys.stderr)
        return 0, 1


async def produce() -> None:
    client, orders = hillock.Client(), asyncio.StreamReader()
    await asyncio.get_running_loop().connect_read_pipe(lambda: asyncio.StreamReaderProtocol(orders), sys.stdin)
    note("ready")

    async for line in orders:
        verb, *words = line.decode().split()
        note("answer", *await (list_tasks(client, *words) if verb == "list" else submit(client, Submission(words))))


if sys.argv[1] == "work":
    work(*sys.argv[2:])
else:
    asyncio.run(produce())
