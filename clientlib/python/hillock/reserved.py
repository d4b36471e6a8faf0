"""A function whose calls go to chosen workers: what `f.at()` and `f.reserve()` return."""

from __future__ import annotations

from typing import TYPE_CHECKING

from ._generic import Generic, Items, P, R
from ._loop import Stream, T
from .client import Client, Reservation, Target

if TYPE_CHECKING:
    from .remote import Remote


class Addressed(Generic[P, R]):
    """A function at one worker's address. Its calls go only to that worker, and raise NotDelivered once it is gone."""

    def __init__(self, remote: Remote[P, R], target: Target) -> None:
        self._remote = remote
        self._remote._target = target
        self._remote._of_calls = {name: value for name, value in remote._of_calls.items() if name not in ("require", "wait")}

    def call(self, /, *args: P.args, **named: P.kwargs) -> R:
        """As Remote.call."""
        return self._remote.call(*args, **named)

    async def acall(self, /, *args: P.args, **named: P.kwargs) -> R:
        """As Remote.acall."""
        return await self._remote.acall(*args, **named)

    def notify(self, /, *args: P.args, **named: P.kwargs) -> None:
        """As Remote.notify."""
        self._remote.notify(*args, **named)

    async def anotify(self, /, *args: P.args, **named: P.kwargs) -> None:
        """As Remote.anotify."""
        await self._remote.anotify(*args, **named)

    def stream(self: Addressed[P, Items[T]], /, *args: P.args, **named: P.kwargs) -> Stream[T]:
        """As Remote.stream."""
        return self._remote.stream(*args, **named)

    async def astream(self: Addressed[P, Items[T]], /, *args: P.args, **named: P.kwargs) -> Stream[T]:
        """As Remote.astream."""
        return await self._remote.astream(*args, **named)


class Reserved(Addressed[P, R]):
    """A function with reserved workers. Its calls go only to these workers, and wait up to their timeout while there are too few.

    It has the methods of Addressed. `close`, the end of a `with` block and the end of the process release the workers. `states` is a
    stream of the latest state: "waiting" (fewer workers than `least`), "degraded" (fewer than `desired`) or "active"."""

    def __init__(self, remote: Remote[P, R], reservation: Reservation) -> None:
        super().__init__(remote, reservation)
        self.states: Stream[str] = reservation

    def close(self) -> None:
        """Releases the workers. Calls that are running finish; later calls raise NotDelivered."""
        self.states.close()

    def __enter__(self) -> Reserved[P, R]:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    async def __aenter__(self) -> Reserved[P, R]:
        return self

    async def __aexit__(self, *_: object) -> None:
        self.close()


async def reserve(client: Client, remote: Remote[P, R], least: int, desired: int) -> Reserved[P, R]:
    if not (type(least) is type(desired) is int and 1 <= least <= 64 and 1 <= desired <= 64):
        raise ValueError(f"{remote.service}: least and desired must be whole numbers from 1 to 64, got {least!r} and {desired!r}")
    view = remote.options()  # a plain Remote, also of a Function
    return Reserved(view, await client.reserve(remote.service, remote._of_calls.get("require", ""), least=least, desired=desired))
