"""The orders of the ledger of transfers, and how they are drawn."""

import dataclasses
import random
from typing import Any

from bank import BUSY, DECLINED, LATE, LOST, SLOW, Account, Mishaps

PAYEES = ("ann", "bob", "cat", "dan")  # of a split


@dataclasses.dataclass
class Order:
    """A transfer, a payroll or a split. It keeps its name at the bank when a rerun gives it a new task."""
    name: str
    language: str
    function: str
    arguments: dict[str, Any]
    story: str  # empty for a drawn order. Random cancellations and repairs of single tasks leave the others alone
    account: Account
    task: int = 0
    is_answered: bool = False  # it has got its approval or rejection
    children: list[int] = dataclasses.field(default_factory=list)  # also those that a reset or a rerun has replaced
    payments_allowed: int | None = None  # of a cancelled payroll, until an operator retries it by its id
    may_be_refunded: bool = False  # a split that was cancelled, or has a payment that the bank declines


@dataclasses.dataclass
class Shape:
    """The arguments of `transfer` in worker.py."""
    strict: bool = False
    marked: bool = True
    by_child: bool = False
    hurry: str = ""  # the step that has a deadline around it


def draw_shape(draw: random.Random) -> Shape:
    """Draws only what the guide calls safe. An unmarked refund has no protection against an error that a replay does not repeat."""
    strict = draw.random() < 0.7
    if draw.random() < 0.15:
        return Shape(strict, marked=False)

    # On a slow machine the deadline can also pass in a replay. Only strict mode then keeps the refund from skipping the credit.
    hurry = draw.choice(["", "", "credit", "screen" if strict else "credit"])
    return Shape(strict, by_child=hurry != "credit" and draw.random() < 0.5, hurry=hurry)


def draw_mishaps(draw: random.Random, shape: Shape) -> Mishaps:
    """A step has two attempts, so it fails if a mishap comes twice."""
    without_effect = [[DECLINED], [BUSY], [BUSY, BUSY]]
    in_doubt = [[LOST], [LOST, LOST], [SLOW], [SLOW, SLOW], [LATE], [LATE, LATE]]
    anything = without_effect + in_doubt

    chances = {"debit": (0.3, anything), "screen": (0.2, anything), "credit": (0.5, anything), "book": (0.3, without_effect),
               "refund": (0.4, anything if shape.marked else without_effect), "apology": (0.3, anything),
               "recall": (0.3, [[BUSY], [LOST], [SLOW]])}
    mishaps = {operation: list(draw.choice(choices)) for operation, (chance, choices) in chances.items() if draw.random() < chance}

    if shape.hurry and draw.random() < 0.7:
        mishaps[shape.hurry] = [draw.choice([SLOW, LATE])]
    return mishaps


def draw_mishaps_of_split(draw: random.Random) -> Mishaps:
    """Its steps have attempts to spare, so only a declined payment fails."""
    operations = ["debit", "refund", *(f"{verb}-{payee}" for verb in ("pay", "unlock") for payee in PAYEES)]
    mishaps = {operation: [draw.choice([BUSY, LOST, SLOW, LATE])] for operation in operations if draw.random() < 0.25}

    if draw.random() < 0.15:
        mishaps[f"pay-{draw.choice(PAYEES)}"] = [DECLINED] * 100
    return mishaps
