"""The Python worker for the suspended tasks in this release's stores: orders.py GENERATION, with HILLOCK_URL.

The other three workers in this folder have the same steps. Each time the function of a step runs, the worker prints a line
"GENERATION ORDER STEP KEY", which is also the step's value. ../../suspended.py reads these lines.

With `rounds`, an order is handled in its second round. With `races`, it waits in races, and closes its inbox after the approval.
Each order passes a version marker, and fails if a replay gets another answer than the step "marker" has stored."""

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
    """With the verdict "sorry", it sends an apology instead of a parcel."""
    name = "apologize" if verdict == "sorry" else "label"
    label = ctx.step.run(name, lambda: record(ctx, order, name))
    if verdict == "slow" and ctx.step.receive("pickup") == "lost":
        raise hillock.Permanent("the parcel is lost")
    return label


@app.register
def fulfil(order: str, rest_ms: int, retry_ms: int, rounds: bool, races: bool, ctx: hillock.Context) -> str:
    step, undo = ctx.step, ctx.step.compensation()

    def run(name, steps=step):
        return steps.run(name, lambda: record(ctx, order, name))

    def pack():
        if verdict == "busy" and GENERATION == "released":
            raise hillock.Transient("the warehouse is busy")
        if verdict == "halt":
            raise hillock.Permanent("the warehouse is closed")
        line = record(ctx, order, "pack")
        if verdict == "damaged":
            raise hillock.Permanent("the goods are damaged")
        return line

    opening = step.carried("")
    if rounds and not opening:
        step.continue_as_new(run("open") + ";")

    is_patched = step.patched("card")
    if step.run("marker", lambda: is_patched) != is_patched:
        raise hillock.Permanent("the marker has changed")

    receipt, verdict = run("charge"), ""
    try:
        step.sleep("rest", rest_ms / 1000)
        verdict = (step.race("approval", topics=["veto", "approval"]).value if races else step.receive("approval")).strip()
        if verdict == "no":
            raise hillock.Permanent("not approved")
        if races and not step.close_inbox("close"):
            raise hillock.Permanent("a message is unread")

        box = step.run("pack", pack, backoff=retry_ms / 1000)
        parcel = step.submit("ship", ship, order, verdict)
        label = step.race("shipped", topics=["veto"], children=[parcel]).child.result() if races else step.wait("shipped", [parcel])[0]
    except hillock.Error:  # this includes a cancellation
        if verdict != "halt":  # a halted order keeps its charge, and is left to an operator
            run("refund", undo)
            letter = undo.submit("letter", ship, order, "sorry")
            undo.receive("refunded")
            undo.wait("apologized", [letter])
        raise
    return opening + ";".join([receipt, box, label, run("notify"), step.key("charge")])


app.run()
