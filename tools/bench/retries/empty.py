"""The Python worker of ../retries.py: run it, or serve `empty:app` with the worker command."""

import os

import hillock  # type: ignore  # retries.py puts the package on the path

app = hillock.App("bench")
concurrency = int(os.environ["CONCURRENCY"])


async def plain() -> None:
    pass


async def waits(ctx: hillock.Context) -> None:
    await ctx.step.receive("go")


for function in plain, waits:
    app.register(function, concurrency=concurrency, prefetch=0)

if __name__ == "__main__":
    app.run()
