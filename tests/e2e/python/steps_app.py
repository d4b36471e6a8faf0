"""The worker of scenarios_py_steps_faults.py. Each step appends its name to the file "notes" in the working directory."""

import asyncio
import os
import time

import hillock

app = hillock.App("s")


def note(name: str) -> str:
    with open("notes", "a") as file:
        file.write(name + "\n")
    while os.path.exists(f"hold-{name}"):
        time.sleep(0.01)
    return name


@app.register
def child() -> str:
    return note("child")


@app.register
def plain(ctx: hillock.Context) -> list[object]:
    step, key = ctx.step, ctx.step.key("key")
    try:
        names = [step.run("a", lambda: note("a")), *step.wait("all", [step.submit("child", child)]), step.run("b", lambda: note("b"))]
        return [*names, step.receive("go"), step.run("key", lambda: key) == key]
    except hillock.Cancelled:
        step.run("undo", lambda: note("undo"))
        raise


@app.register
async def awaited(ctx: hillock.Context) -> list[object]:
    step, key = ctx.step, ctx.step.key("key")
    try:
        names = [await step.run("a", lambda: note("a")), *await step.wait("all", [await step.submit("child", child)]),
                 await step.run("b", lambda: asyncio.to_thread(note, "b"))]
        return [*names, await step.receive("go"), await step.run("key", lambda: key) == key]
    except hillock.Cancelled:
        await step.run("undo", lambda: note("undo"))
        raise


if __name__ == "__main__":
    app.run()
