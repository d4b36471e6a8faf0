"""Judges each order by what the bank has seen, and by what `hillock task show` tells an operator."""

from typing import Any

from bank import Account
from orders import Order

OPEN_STATES = ("scheduled", "ready", "leased", "started")
Task = dict[str, Any]


def is_unfinished(account: Account) -> bool:
    return account.standing("debit") > 0 and account.standing("credit") == 0


def needs_a_decision(task: Task) -> bool:
    """The last release cannot continue these, so a retry does not help. The rollback has removed the unguarded step "withdraw"."""
    reason, step = task.get("error_reason"), task.get("error_subject")
    return reason == "compensation_unreached" or (reason, step) == ("step_unreached", "withdraw")


def says_what_to_do(task: Task) -> bool:
    return needs_a_decision(task) and f'step "{task["error_subject"]}"' in task["reason"] and "retry the task" in task["reason"]


def outcome(order: Order) -> str:
    if order.function == "payroll":
        return "payrolls"
    if order.account.standing("credit"):
        return "credited"
    if is_unfinished(order.account):
        return "unfinished"
    return "refunded" if order.account.is_refunded() else "never debited"


def faults_of(order: Order, task: Task) -> list[str]:
    """It is called once the operator has retried each unfinished dead letter that needs no decision."""
    account = order.account
    debits, credits = account.standing("debit"), account.standing("credit")
    payments = [operation for operation in account.moved.values() if operation.startswith("pay-")]
    is_explained = task["state"] == "dead" and says_what_to_do(task)

    checks = {
        "refunded and credited": credits > 0 and (debits == 0 or account.is_refunded()),
        "paid twice": debits > 1 or credits > 1 or len(set(payments)) < len(payments),
        "paid after its cancellation": order.payments_allowed is not None and len(payments) > order.payments_allowed,
        "done but not credited": order.function == "transfer" and task["state"] == "done" and credits == 0,
        "unfinished, and no dead letter that says what to do": is_unfinished(account) and not is_explained,
        "shown as compensated but not refunded": task.get("compensation") == "done" and debits > 0,
        "never ends": task["state"] in OPEN_STATES}
    return [fault for fault, is_found in checks.items() if is_found]
