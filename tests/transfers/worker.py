"""The payment service of the ledger of transfers: worker.py RELEASE BANK_PORT, with HILLOCK_URL.

worker.mjs and go/main.go are the same program. RELEASE is one of:

    good       the code as it should be
    faulty     raises an error between two steps if the approval is "express"
    renamed    in strict mode, calls the step "debit" "withdraw"
    patched    the same, guarded by a version marker

It also runs on version 0.5.0, which has neither strict mode nor markers. These releases serve `split` too:

    facts-VERSION-SERIAL     states the version of its code, and that the release of a lock is uncancellable
    markers-VERSION-SERIAL   has only `patched` and `compensation` for that, as on version 0.6.0

Each VERSION renames every step that moves money. SERIAL only decides the order of the payees, as the hash seed of a process does for a set.
"""

import asyncio
import sys
from collections.abc import Awaitable
from typing import Any

import hillock

RELEASE, BANK_PORT = sys.argv[1], int(sys.argv[2])
FORM, *NUMBERS = RELEASE.split("-")
VERSION, SERIAL = map(int, NUMBERS or (0, 0))
DEADLINE_S = 0.5  # of an order that is in a hurry
RETRIES: dict[str, Any] = {"max_attempts": 2, "backoff": 1.1}  # long enough to suspend the task
PATIENT = RETRIES | {"max_attempts": 10}
app = hillock.App("python")


async def bank(operation: str, order: str, *keys: str) -> None:
    reader, writer = await asyncio.open_connection("127.0.0.1", BANK_PORT)
    try:
        writer.write(f"{operation} {order} {' '.join(keys)}\n".encode())
        answer = await reader.readline()
    finally:
        writer.close()

    if answer == b"declined\n":
        raise hillock.Permanent(f"the bank has declined the {operation}")
    if answer != b"ok\n":
        raise ConnectionError(f"the bank has not confirmed the {operation}")


def request(step: Any, name: str, operation: str, order: str) -> Awaitable[None]:
    return step.run(name, lambda: bank(operation, order, step.key(name)), timeout=1, **RETRIES)


def is_declined(error: Exception, name: str) -> bool:
    """Only then is it certain that the step has had no effect."""
    return isinstance(error, hillock.StepFailed) and error.step == name and isinstance(error.reason, hillock.Permanent)


async def name_of_debit(step: Any) -> str:
    is_renamed = RELEASE == "renamed" or RELEASE == "patched" and hasattr(step, "patched") and await step.patched("withdraw")
    return "withdraw" if is_renamed else "debit"


@app.register
async def payout(order: str, ctx: hillock.Context) -> None:
    step, undo = ctx.step, ctx.step.compensation()
    try:
        await request(step, "credit", "credit", order)
    except Exception as error:
        if not is_declined(error, "credit"):
            await undo.run("recall", lambda: bank("recall", order, step.key("credit")))
        raise


@app.register
async def transfer(order: str, strict: bool, marked: bool, by_child: bool, hurry: str, ctx: hillock.Context) -> None:
    step = ctx.step.strict() if strict and hasattr(ctx.step, "strict") else ctx.step
    undo = step.compensation() if marked else step
    debit = await name_of_debit(step) if strict else "debit"
    started = [debit]

    async def in_time(name: str) -> None:
        await asyncio.wait_for(request(step, name, name, order), DEADLINE_S if hurry == name else None)

    try:
        await request(step, debit, "debit", order)
        approval = await step.receive("approval")
        if approval == "no":
            raise hillock.Permanent("not approved")
        if approval == "express" and RELEASE == "faulty":
            raise TypeError("a bug in this release")

        # A credit that a kill has cut off is in no journal. In strict mode, this finished step keeps a faulty release from refunding it.
        if strict or hurry == "screen":
            await in_time("screen")
        if by_child:
            child = await step.submit("payout", payout, order)
            await undo.wait("paid", [child])  # from here on, it is too late to cancel
        else:
            started.append("credit")
            await in_time("credit")
    except Exception as error:  # this includes a cancellation
        if not is_declined(error, debit):
            await undo.run("refund", lambda: bank("refund", order, *map(step.key, started)), **RETRIES)
            await undo.run("apology", lambda: bank("apology", order), **RETRIES)
        raise

    await request(step, "book", "book", order)


@app.register
async def payroll(order: str, accounts: list[str], ctx: hillock.Context) -> int:
    """It undoes nothing, so it marks no compensation. Returns the number of accounts that were refused."""
    refused = 0
    for account in accounts:
        name = f"pay-{account}"
        try:
            await ctx.step.run(name, lambda: bank(name, order, ctx.step.key(name)), **RETRIES)
        except hillock.StepFailed:
            refused += 1
    return refused


async def version_of_run(step: Any) -> int:
    """Code knows only the steps of its own version and of earlier ones."""
    if FORM == "facts":
        return min(int(await step.version()), VERSION)

    for version in range(VERSION, 1, -1):
        if await step.patched(f"v{version}"):
            return version
    return 1


async def split(order: str, strict: bool, parallel: bool, accounts: list[str], ctx: hillock.Context) -> bool:
    """Debits once, and pays each account. A payment locks its account, whatever its outcome. Returns False if one was declined."""
    step = ctx.step.strict() if strict else ctx.step
    undo = step.compensation()
    finish = step.uncancellable() if FORM == "facts" else undo
    version = await version_of_run(step)
    order += f"@{RELEASE}"
    errors: list[Exception] = []

    def key(operation: str) -> str:
        return str(step.key(f"{operation}-v{version}"))

    async def move(operation: str) -> None:
        await step.run(f"{operation}-v{version}", lambda: bank(operation, order, key(operation)), **PATIENT)

    async def pay(account: str) -> None:
        try:
            await move(f"pay-{account}")
        except Exception as error:
            errors.append(error)
        await finish.run(f"unlock-{account}", lambda: bank(f"unlock-{account}", order), **PATIENT)

    try:
        await move("debit")
        await step.receive("approval")
    except Exception as error:
        errors.append(error)
    else:
        first = SERIAL % len(accounts)
        payees = accounts[first:] + accounts[:first]
        if parallel:
            await asyncio.gather(*map(pay, payees))
        else:
            for account in payees:
                await pay(account)

    if errors:
        await undo.run("refund", lambda: bank("refund", order, key("debit"), *(key(f"pay-{account}") for account in accounts)), **PATIENT)
    for failure in errors:
        if not isinstance(failure, hillock.StepFailed):
            raise failure
    return not errors


if FORM == "facts":
    app.register(split, version=VERSION)
elif FORM == "markers":
    app.register(split)
app.run()
