"""Finds the asyncio tasks that await a future.

A task waits by adding one of its methods to the future's done callbacks. `remove_done_callback` compares its argument with each callback,
so an argument that equals none of them meets them all and removes nothing. If a task is missed, it counts as busy."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Iterable
from typing import Any

from .._tracking._tasks import Task


class _Unequal:
    def __init__(self) -> None:
        self.met: list[object] = []

    def __eq__(self, other: object) -> bool:
        self.met.append(other)
        return False

    def __call__(self, _: object) -> None:
        """It is never added."""


def _callbacks_of(future: asyncio.Future[Any]) -> list[object]:
    future.remove_done_callback(unequal := _Unequal())
    return unequal.met


def _woken_by(callback: object) -> Task | None:
    task = getattr(callback, "__self__", None)
    is_public_method = hasattr(asyncio.Task, getattr(callback, "__name__", ""))  # such as `cancel`, which the application has added
    return task if asyncio.isfuture(task) and hasattr(task, "get_coro") and not is_public_method else None  # type: ignore[return-value]


def is_iterator_of_future(awaited: object) -> bool:
    return isinstance(awaited, type(asyncio.get_running_loop().create_future().__await__()))


class Waiters:
    """Of these futures of the running loop, and in turn of the tasks that await them."""

    def __init__(self, futures: Iterable[asyncio.Future[Any]]) -> None:
        self.awaited: dict[Task, asyncio.Future[Any]] = {}
        self.gathered: dict[int, set[object]] = {}  # by the id of the callback of a `gather`: its members

        member = asyncio.get_running_loop().create_future()
        self.gather_kind = type(asyncio.gather(member))
        gather_codes = {getattr(callback, "__code__", None) for callback in _callbacks_of(member)} - {None}
        member.set_result(None)

        seen = set(futures)
        unread = list(seen)
        while unread:
            future = unread.pop()
            for callback in () if future.done() else _callbacks_of(future):
                if task := _woken_by(callback):
                    self.awaited[task] = future
                    if task not in seen:
                        seen.add(task)
                        unread.append(task)
                elif getattr(callback, "__code__", None) in gather_codes:
                    self.gathered.setdefault(id(callback), set()).add(future)

    def is_from_gather(self, future: object) -> bool:
        return type(future) is self.gather_kind and self.gather_kind is not asyncio.Future

    def gathers_beyond(self, noted: Iterable[Collection[object]]) -> int:
        """How many calls of `gather` have a member that is in none of these."""
        members = {member for sources in noted for member in sources}
        return sum(not gathered <= members for gathered in self.gathered.values())
