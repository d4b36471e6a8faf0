"""Gives Flower the counts for its page of queues and for /api/queues/length.

Flower chooses its source for these by the scheme of the broker's URL, and has no way to register another one."""

# mypy: disable-error-code="import"

from __future__ import annotations

import asyncio
import sys
from collections.abc import Iterable
from typing import Any


class Queues:
    """What Flower calls a broker."""

    def __init__(self, app: Any) -> None:
        self.app = app

    async def queues(self, names: Iterable[str]) -> list[dict[str, Any]]:
        return await asyncio.get_running_loop().run_in_executor(None, self.read, names)

    def read(self, names: Iterable[str]) -> list[dict[str, Any]]:
        with self.app.pool.acquire(block=True) as connection:
            connection.ensure_connection(max_retries=0)
            return [_row(name, connection.default_channel.show_queue(name)) for name in names]


def _row(name: str, info: dict[str, Any]) -> dict[str, Any]:
    """The fields are RabbitMQ's, except for the last. A queue that has not been used yet has no counts."""
    ready, leased = info.get("ready", 0), info.get("leased", 0)
    return {"name": name, "messages": ready + leased, "messages_ready": ready, "messages_unacknowledged": leased,
            "consumers": info.get("workers", 0), "messages_scheduled": info.get("scheduled", 0)}


def on_import_modules(sender: Any, **_: object) -> None:
    """Flower makes Celery send this signal when it starts, with its application."""
    if not (module := sys.modules.get("flower.utils.broker")):
        return
    choose = module.Broker.__new__

    def choose_with_hillock(cls: type, broker_url: str, *args: Any, **options: Any) -> Any:
        return Queues(sender) if broker_url.startswith("hillock") else choose(cls, broker_url, *args, **options)

    module.Broker.__new__ = staticmethod(choose_with_hillock)
