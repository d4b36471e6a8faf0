"""The Python worker of ../retries.py: run it, or serve `empty:app` with the worker command."""

import os

import hillock

app = hillock.App("bench")
concurrency = int(os.environ["CONCURRENCY"])


@app.register(concurrency=concurrency, prefetch=0)
async def plain() -> None:
    pass


@app.register(concurrency=concurrency, prefetch=0)
async def waits(ctx: hillock.Context) -> None:
    await ctx.step.receive("go")


if __name__ == "__main__":
    app.run()
