"""Orders with a script, so that each seed meets each way to lose money in each language. Drawn orders run beside them.

A story is a generator, which yields each condition that it waits for. Kills and bulk redrives still hit its order."""

import random
import time
from collections.abc import Callable, Iterator

from bank import BUSY, DECLINED, LOST, SLOW, Account
from office import Office
from orders import Order, Shape
from rules import code

Story = Iterator[Callable[[], object]]
ACCOUNTS = "ann bob cat dan eve fay gus hal ida joe kim lou".split()


def approved(office: Office, language: str, story: str, shape: Shape, **mishaps: list[str]) -> Order:
    order = office.transfer(language, shape, mishaps, story)
    office.answer(order, "yes")
    return order


def begun_in(office: Office, language: str, story: str) -> Order:
    return next(order for order in office.orders if (order.story, order.language) == (story, language))


def timeout(office: Office, language: str, draw: random.Random) -> Story:
    """A deadline around a step leads to the refund. In the next attempt, that step is quick."""
    order = approved(office, language, "timeout", Shape(hurry="screen"), screen=[SLOW])
    yield lambda: order.account.requests["refund"] or office.has_ended(order.task)


def redriven_child(office: Office, language: str, draw: random.Random) -> Story:
    order = approved(office, language, "redriven child", Shape(by_child=True), credit=[DECLINED])
    yield lambda: office.has_ended(order.task)
    office.redrive(language, "payout")


def eager_retry(office: Office, language: str, draw: random.Random) -> Story:
    """A script retries a child within milliseconds of its failure, while the parent is waking up. The command would be too slow."""
    order = office.transfer(language, Shape(by_child=True), {"credit": [DECLINED]}, "eager retry")
    order.account.held = "credit"
    office.answer(order, "yes")
    yield lambda: "paid" in office.steps(order) and order.account.requests["credit"] or office.has_ended(order.task)

    order.account.released.set()
    for child in order.children:
        # After a kill, the child may instead be waiting for its next attempt.
        deadline = time.monotonic() + 0.5
        while not office.has_ended(child) and time.monotonic() < deadline:
            pass
        time.sleep(draw.uniform(0, 0.003))
        order.account.note(f"(retry {child}: {code(office.client.ask('TaskRetry', tasks=[child]))})")


def replaced_child(office: Office, language: str, draw: random.Random) -> Story:
    order = approved(office, language, "replaced child", Shape(by_child=True), book=[DECLINED] * 100)
    yield lambda: office.has_ended(order.task)
    office.repair(order, "retry", order.task, "--from", "payout")


def voided_key(office: Office, language: str, draw: random.Random) -> Story:
    """The debit has failed, but not at the bank. If it runs again under its key, the bank confirms it and takes no money."""
    order = approved(office, language, "voided key", Shape(), debit=[LOST, LOST])
    yield lambda: office.has_ended(order.task)
    office.repair(order, "retry", order.task, "--from", "debit")


def cancelled_payroll(office: Office, language: str, draw: random.Random) -> Story:
    """It is cancelled during the payment after one that was refused."""
    held = draw.randrange(2, len(ACCOUNTS) // 2)
    account = Account({f"pay-{ACCOUNTS[held - 1]}": [DECLINED] * 100}, held=f"pay-{ACCOUNTS[held]}")
    order = office.submit(language, "payroll", {"accounts": ACCOUNTS}, account, "cancelled payroll")
    yield lambda: account.requests[account.held]

    # After a crash, the next step gets an attempt too, because it may have been cut off.
    office.cancel(order)
    order.payments_allowed = held + office.has_crashes
    account.released.set()

    yield lambda: office.has_ended(order.task)
    office.redrive(language, "payroll")


def cancelled_refund(office: Office, language: str, draw: random.Random) -> Story:
    """The cancellation comes during the last attempt of the credit, and so meets an unmarked refund."""
    order = approved(office, language, "cancelled refund", Shape(marked=False), credit=[LOST, SLOW])
    yield lambda: order.account.requests["credit"] >= 2 or office.has_ended(order.task)
    office.cancel(order)


def bad_deploy(office: Office, language: str, draw: random.Random) -> Story:
    """It runs under the faulty release. The rollback comes while the task has attempts left, or else a redrive follows."""
    order = office.transfer(language, Shape(), {}, "bad deploy")
    office.answer(order, "express")
    yield lambda: order.account.requests["refund"] or office.has_ended(order.task)


def before_rollback(office: Office, language: str, draw: random.Random) -> Story:
    """The faulty release refunds the order, and fails to send the apology."""
    order = office.transfer(language, Shape(hurry="credit"), {"apology": [DECLINED] * 100}, "deadline after a rollback")
    office.answer(order, "express")
    yield lambda: office.has_ended(order.task)


def after_rollback(office: Office, language: str, draw: random.Random) -> Story:
    """The credit is held until its deadline leads to the refund again. It must not start while the apology takes its time."""
    order = begun_in(office, language, "deadline after a rollback")
    order.account.mishaps["apology"] = [SLOW]
    yield lambda: office.has_ended(order.task)
    office.repair(order, "retry", order.task)


def between_attempts(office: Office, language: str, draw: random.Random) -> Story:
    """The debit has had its effect, and waits for its second attempt when it is renamed."""
    order = approved(office, language, "renamed between attempts", Shape(strict=True), debit=[SLOW])
    yield lambda: order.account.requests["debit"]


def refund_under_way(office: Office, language: str, draw: random.Random) -> Story:
    """The order is cancelled, and its refund fails just as the debit is renamed. The next attempt would void the key of the new name."""
    order = office.transfer(language, Shape(strict=True), {"refund": [BUSY]}, "renamed during its refund")
    order.account.held = "refund"
    yield lambda: "approval" in office.steps(order) or office.has_ended(order.task)

    office.cancel(order)
    office.held_until_deploy.append(order.account)
    yield lambda: order.account.requests["refund"] or office.has_ended(order.task)


def refund_after_rename(office: Office, language: str, draw: random.Random) -> Story:
    order = begun_in(office, language, "renamed during its refund")
    yield lambda: office.has_ended(order.task)


def before_rename(office: Office, language: str, draw: random.Random) -> Story:
    order = office.transfer(language, Shape(strict=True), {}, "renamed step")
    yield lambda: "approval" in office.steps(order) or office.has_ended(order.task)


def after_rename(office: Office, language: str, draw: random.Random) -> Story:
    order = begun_in(office, language, "renamed step")
    office.answer(order, "yes")
    yield lambda: office.has_ended(order.task)


WITHOUT_A_DEPLOY = (timeout, redriven_child, replaced_child, voided_key, cancelled_payroll, cancelled_refund, eager_retry)

# What the ledger must find on version 0.5.0, in each language: the story, and the check that fails.
FAULTS_OF_THE_RELEASE = {
    "bad deploy": "refunded and credited", "timeout": "refunded and credited", "redriven child": "refunded and credited",
    "voided key": "refunded and credited", "replaced child": "paid twice", "renamed step": "paid twice",
    "cancelled payroll": "paid after its cancellation"}
