"""The jobs. A worker finds this module by its name."""

import logging
import math
from datetime import date, timedelta

from shop.jobs import app

from .models import Order

log = logging.getLogger(__name__)


@app.register
def confirm(order_id: int) -> None:
    """A task may run twice, so it changes only an order that is still new."""
    order = Order.objects.get(id=order_id)
    if Order.objects.filter(id=order.id, state="new").update(state="confirmed"):
        log.info("confirmed order %s for %s", order.id, order.price)


@app.register
def ship() -> int:
    """Ships all confirmed orders."""
    return int(Order.objects.filter(state="confirmed").update(state="shipped", shipped_on=date.today()))


app.periodic(ship, every=timedelta(seconds=1))


@app.register(execution=timedelta(minutes=5))
def count_primes(start: int, end: int) -> int:
    """Computes, so it needs a worker with processes to use more than one core."""
    return sum(all(n % d for d in range(2, math.isqrt(n) + 1)) for n in range(max(start, 2), end))


@app.register
def total(counts: list[int]) -> int:
    """Runs when all parts have been counted."""
    return sum(counts)
