"""The Python peer of slow_draws.py. STYLE chooses how it submits: with a Client, or through a function from a thread or a coroutine.

With STYLE=command, `python -m hillock worker` runs its function in a child process."""

import asyncio
import os
import pathlib
import sys
from concurrent.futures import ThreadPoolExecutor

import hillock

mode, kind, file, timeout_ms = sys.argv[1:] if __name__ == "__main__" else os.environ["PEER_ARGUMENTS"].split("\n")
lines, timeout = pathlib.Path(file).read_text().split("\n"), int(timeout_ms) / 1000
style = os.environ.get("STYLE", "client")
app = hillock.App("slow", timeout=timeout)


async def with_client() -> list[object]:
    async with hillock.Client(timeout=timeout) as client:
        if mode == "call":
            return [(await client.call(kind, lines[0])).decode()]
        own_timeout, order_key = timeout if mode == "deadline" else None, "all" if style == "ordered" else ""
        return await asyncio.gather(*(client.submit(kind, line, timeout=own_timeout, order_key=order_key) for line in lines))


async def answer(ctx: hillock.Context) -> bytes:
    if ctx.payload == b"hang":
        await asyncio.Event().wait()
    return lines[0].encode() + ctx.payload[:8]  # the upload of a blob that the broker has would be skipped


async def serve() -> None:
    async with hillock.Client(timeout=timeout) as client:
        await client.served(await client.serve(kind, answer, concurrency=8))


def echo(text: str) -> str:
    return text


def work(ctx: hillock.Context) -> str:
    ctx.step.run("value", lambda: lines[0])
    return lines[-1]


async def with_coroutines() -> list[hillock.Task]:
    return await asyncio.gather(*map(function.asubmit, lines))


def main() -> None:
    if style == "command":
        os.environ["PEER_ARGUMENTS"] = "\n".join(sys.argv[1:])
        os.chdir(pathlib.Path(__file__).parent)
        os.execv(sys.executable, [sys.executable, "-B", "-m", "hillock", "worker", "slow_peer:app", "--processes", "1", "--until-empty"])
    elif mode in ("work", "echo"):
        app.run(until_empty=True)
    elif mode == "serve":
        asyncio.run(serve())
    elif style == "threads":
        print(*(task.id for task in ThreadPoolExecutor(len(lines)).map(function.submit, lines)))
    elif style == "coroutines":
        print(*(task.id for task in asyncio.run(with_coroutines())))
    else:
        print(*asyncio.run(with_client()))


function = app.register(work if mode == "work" else echo, name=kind.split(".")[1])
if __name__ == "__main__":
    main()
