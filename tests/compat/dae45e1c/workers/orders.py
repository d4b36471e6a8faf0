"""The Python worker for the suspended tasks in this release's stores: orders.py GENERATION, with HILLOCK_URL.

The other three workers in this folder have the same steps. Each time the function of a step runs, the worker prints a line
"GENERATION ORDER STEP KEY", which is also the step's value. ../../suspended.py reads these lines."""

import os
import sys

import hillock

GENERATION = sys.argv[1]
app = hillock.App("python")


def record(ctx, order, name):
    line = f"{GENERATION} {order} {name} {ctx.step.key(name)}"
    os.write(1, f"{line}\n".encode())
    return line


@app.register
def ship(order: str, verdict: str, ctx: hillock.Context) -> str:
    label = ctx.step.run("label", lambda: record(ctx, order, "label"))
    if verdict == "slow" and ctx.step.receive("pickup") == "lost":
        raise hillock.Permanent("the parcel is lost")
    return label


@app.register
def fulfil(order: str, rest_ms: int, retry_ms: int, ctx: hillock.Context) -> str:
    step = ctx.step

    def run(name):
        return step.run(name, lambda: record(ctx, order, name))

    def pack():
        if verdict == "busy" and GENERATION == "released":
            raise hillock.Transient("the warehouse is busy")
        line = record(ctx, order, "pack")
        if verdict == "damaged":
            raise hillock.Permanent("the goods are damaged")
        return line

    receipt = run("charge")
    try:
        step.sleep("rest", rest_ms / 1000)
        verdict = step.receive("approval").strip()
        if verdict == "no":
            raise hillock.Permanent("not approved")
        box = step.run("pack", pack, backoff=retry_ms / 1000)
        [label] = step.wait("shipped", [step.submit("ship", ship, order, verdict)])
    except hillock.Error:  # this includes a cancellation
        run("refund")
        step.receive("refunded")
        run("apologize")
        raise
    return ";".join([receipt, box, label, run("notify"), step.key("charge")])


app.run()
