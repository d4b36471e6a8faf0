"""Judges each order by what the bank has seen, and by what `hillock task show` tells an operator."""

from typing import Any

from bank import Account
from orders import PAYEES, Order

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
    if order.function == "split":
        return "refunded" if order.account.requests["refund"] else "not refunded"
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


def version_of(release: str) -> int:
    return int(release.split("-")[1])


def faults_of_split(order: Order, task: Task) -> list[str]:
    """It is called once the operator has let each strict order pass the steps that it does not reach."""
    account = order.account
    moved = list(account.moved.values())
    standing = [account.standing(operation) for operation in ("debit", *(f"pay-{payee}" for payee in PAYEES))]
    has_ended = task["state"] in ("done", "cancelled")
    is_undone = account.requests["refund"] > 0 or task["state"] == "cancelled"  # one that has never started needs no refund
    is_locked = any(account.requests[f"pay-{payee}"] and not account.requests[f"unlock-{payee}"] for payee in PAYEES)

    checks = {
        "paid twice": len(set(moved)) < len(moved),
        f"a dead letter with {task.get('error_reason')}": task["state"] == "dead",
        "neither paid nor refunded in full": has_ended and (any(standing) if is_undone else not all(standing)),
        "refunded without a cause": account.requests["refund"] > 0 and not order.may_be_refunded,
        "a lock is not released": has_ended and is_locked,
        "served by older code": any(version_of(caller) < task.get("code_version", 0) for caller in account.callers),
        "never ends": task["state"] in OPEN_STATES}
    return [fault for fault, is_found in checks.items() if is_found]
