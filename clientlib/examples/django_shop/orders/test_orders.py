"""Run `python -m pytest` in the project's folder. The tests need pytest-django and freezegun, and no broker."""

import json
from collections.abc import Iterator
from datetime import date

import pytest
from django.test import Client
from freezegun import freeze_time

import hillock
from shop.jobs import app

from .models import Order
from .tasks import confirm, ship, total

pytestmark = pytest.mark.django_db(transaction=True)  # functions run in other threads, which see only committed rows


@pytest.fixture(autouse=True)
def broker(monkeypatch: pytest.MonkeyPatch) -> Iterator[hillock.blocking.Client]:
    """Gives each test an empty mock broker, and a client to look into it."""
    monkeypatch.setenv("HILLOCK_URL", "mock://")
    with hillock.blocking.Client() as client:
        yield client
        hillock.close()


def test_an_order_submits_its_confirmation(client: Client, broker: hillock.blocking.Client) -> None:
    order = client.post("/orders", {"price": "9.90"}).json()["order"]
    [task] = broker.search(type="shop.confirm").tasks
    payload = broker.show(task, data=True).payload
    assert isinstance(payload, bytes) and json.loads(payload) == {"$args": [order]}
    assert Order.objects.get().state == "new"  # the app is not served, so nothing has run


def test_an_order_that_is_rolled_back_submits_nothing(client: Client, broker: hillock.blocking.Client) -> None:
    assert client.post("/orders", {"price": "0"}).status_code == 400
    assert broker.search().tasks == []


def test_a_second_confirmation_changes_nothing() -> None:
    confirm(Order.objects.create(price=5, state="shipped").id)  # a direct call
    assert Order.objects.get().state == "shipped"


def test_shipping_records_the_day() -> None:
    Order.objects.create(price=5, state="confirmed")
    with freeze_time("2024-02-29 12:00"), app:
        ship.submit().result(timeout=30)
    assert Order.objects.get().shipped_on == date(2024, 2, 29)


def test_the_parts_of_a_count_are_added(client: Client) -> None:
    task = client.post("/primes/100").json()["task"]
    with app:
        total.task(task).result(timeout=30)
    assert client.get(f"/counts/{task}").json() == {"primes": 25}
