"""A submitted task of a function: its result, its updates, and cancelling it."""

from __future__ import annotations

import contextlib
import dataclasses
import functools
import itertools
import weakref
from collections.abc import Generator, Sequence
from typing import TYPE_CHECKING, Any

from ._generic import Generic, Items, R
from ._loop import Stream, T, block, hop
from ._producer._state import BRIEF, has_outcome
from ._producer._step_requests import message_bytes
from ._task_records import Reason, TaskRecord
from ._tasks import Outcome, Update, is_id
from ._units import Seconds, seconds
from ._values._awaiting import awaiting
from ._values._notes import with_trailer
from ._waits import RUNNING
from .client import Client
from .errors import Error
from .values import JSON, Codec

if TYPE_CHECKING:
    from .remote import Remote

AHEAD_MAX = 128
_places = itertools.count()
_tasks: dict[int, weakref.ref[Task[Any]]] = {}  # those that the program holds, by place. A WeakValueDictionary costs several times more


def _task_at(place: int) -> Task[Any] | None:
    return held() if (held := _tasks.get(place)) else None


async def first_failure(client: Client, error: Error) -> Error:
    """For a task that was cancelled because an earlier one failed, returns the error of that one."""
    while error.state == "cancelled" and error.reason == "dependency_failed" and error.subject.isdecimal():
        try:
            await client.result(int(error.subject), client._link.timeout)
            break  # it has been retried by hand
        except Error as earlier:
            if not earlier.state:  # it is forgotten, or the broker does not answer
                break
            error = earlier
    return error


@dataclasses.dataclass(unsafe_hash=True)
class Task(Generic[R]):
    """A submitted task. `submit` returns one, and `function.task(id)` gives you one for an earlier task. You can `await` it.

    function: the function that the task runs.
    id: the task's id."""
    function: Remote[..., R] = dataclasses.field(repr=False)
    id: int

    def __post_init__(self) -> None:
        self._place, self._ahead = next(_places), 1  # how many more to ask for; 0: it has been asked for itself
        self._early: bytes | None = None
        _tasks[self._place] = weakref.ref(self, functools.partial(_tasks.pop, self._place))

    async def _explained(self, client: Client, error: Error) -> Error:
        """What to raise for an error that the task has ended with. If an earlier task is the cause, the text names it."""
        if (first := await first_failure(client, error)) is not error:
            name = "an earlier step"
            with contextlib.suppress(Error):
                name = (await client.request("task show", tasks=[first.task]))["tasks"][0]["type"] or name
            error.text += f"; in {name}, {first}"
        return error

    async def _updates(self, client: Client, kinds: Sequence[str], timeout: Seconds | None) -> Stream[Update]:
        stream = await client.updates(self.id, kinds, timeout)
        step = stream._step

        async def explaining(left: float | None) -> Any:
            try:
                return await step(left)
            except Error as error:
                ended = error
            raise await self._explained(client, ended)
        stream._step = explaining
        return stream

    async def _fetch(self, client: Client, timeout: Seconds | None) -> bytes:
        """Results are mostly read in order, so the same AWAIT asks for the next ones: for more of them while they are found done."""
        key, following = self.function._shared.key(), map(_task_at, range(self._place + 1, self._place + 1 + self._ahead))
        ahead = [(task, client._results.watch(task.id, False)) for task in following
                 if task and task._ahead and task._early is None and is_id(task.id) and task.function._shared.key() == key]
        self._ahead = found = 0
        try:
            return await client.result(self.id, timeout)
        except Error as error:
            ended = error
        finally:
            for task, watcher in ahead:
                client._results.forget(watcher)
                if task._ahead and watcher.box.items and isinstance(item := watcher.box.items[0], tuple) and not item[0]:
                    task._early, task._ahead, found = item[1].data, 0, found + 1
            if (heir := _task_at(self._place + 1 + found)) and heir._ahead:
                heir._ahead = min(2 * found + 1, AHEAD_MAX)
        raise await self._explained(client, ended)

    def _direct_client(self, timeout: float | None) -> Client | None:
        """The client, if the wait needs nothing but an AWAIT: there are no later results to fetch, and no slot to lend."""
        is_last = self._ahead <= 1 and self._place + 1 not in _tasks
        if not is_last or RUNNING.get() or not is_id(self.id) or (timeout is not None and not timeout >= BRIEF):
            return None
        if client := self.function._shared.connected():
            self._ahead = 0
        return client

    async def _completed(self, client: Client, outcome: Outcome, timeout: float | None) -> bytes:
        """The rest of a direct wait that has not ended with an inline result."""
        if isinstance(outcome, Error):
            raise await self._explained(client, outcome)
        return await client._blobs.unpack(outcome[0], outcome[1].data, timeout)

    def _wait(self, timeout: float | None) -> bytes:
        if not (client := self._direct_client(timeout)):
            return self.function._shared.wait(lambda c: self._fetch(c, timeout))
        outcome = client._results.wait_from_thread(self.id, timeout)
        if isinstance(outcome, Error) or outcome[0]:
            return block(client._link.loop, self._completed(client, outcome, timeout))
        return outcome[1].data

    async def _await(self, timeout: float | None) -> bytes:
        if not (client := self._direct_client(timeout)):
            return await self.function._shared.do(lambda c: self._fetch(c, timeout))
        outcome = await client._results.wait_from_other_loop(self.id, timeout)
        if isinstance(outcome, Error) or outcome[0]:
            return await hop(client._link.loop, self._completed(client, outcome, timeout))
        return outcome[1].data

    def result(self, timeout: Seconds | None = None) -> R:
        """Waits for the task and returns its result, or raises the error that it ended with.

        timeout: seconds to wait (default: no limit). The task goes on after a Timeout."""
        data, self._early = self._early, None
        return self.function._value(self._wait(seconds(timeout)) if data is None else data)

    async def aresult(self, timeout: Seconds | None = None) -> R:
        """As `result`, for asyncio."""
        data, self._early = self._early, None
        data = await self._await(seconds(timeout)) if data is None else data
        return await awaiting(self.function._value, data)

    @property
    def state(self) -> str:
        """Asks the broker: scheduled, ready, leased or started; or, once the task has ended, done, failed, cancelled, expired, lost or
        dead. Raises NotFound if the broker does not know the task, or no longer."""
        return self.function._shared.wait(lambda c: c.state(self.id))

    async def astate(self) -> str:
        """`state`, for asyncio."""
        return await self.function._shared.do(lambda c: c.state(self.id))

    async def _has_outcome(self, client: Client) -> bool:
        return await has_outcome(client._link, self.id, client._link.timeout)

    def ready(self) -> bool:
        """True if the task has ended, successfully or not, so that `result` does not have to wait for it.
        A task that was replaced is ready when its replacement is."""
        return self._early is not None or self.function._shared.wait(self._has_outcome)

    async def aready(self) -> bool:
        """`ready`, for asyncio."""
        return self._early is not None or await self.function._shared.do(self._has_outcome)

    def __await__(self) -> Generator[Any, None, R]:
        return self.aresult().__await__()

    def updates(self, timeout: Seconds | None = None) -> Stream[Update]:
        """Streams the task's yields, progress, log lines and states, and then its result.

        timeout: seconds to wait for each item (default: no limit)."""
        return self.function._shared.wait(lambda c: self._updates(c, (), timeout))

    def yields(self: Task[Items[T]], timeout: Seconds | None = None) -> Stream[T]:
        """Streams what a generator yields: each item once, over all attempts.

        timeout: seconds to wait for each item (default: no limit)."""
        return self.function._values(self.function._shared.wait(lambda c: self._updates(c, ["yield"], timeout)))

    async def aupdates(self, timeout: Seconds | None = None) -> Stream[Update]:
        """As `updates`, for asyncio."""
        return await self.function._shared.do(lambda c: self._updates(c, (), timeout))

    async def ayields(self: Task[Items[T]], timeout: Seconds | None = None) -> Stream[T]:
        """As `yields`, for asyncio."""
        return self.function._values(await self.function._shared.do(lambda c: self._updates(c, ["yield"], timeout)))

    def show(self) -> TaskRecord:
        """Returns the task's options, times and failed attempts, as Client.show does."""
        return self.function._shared.wait(lambda c: c.show(self.id))

    async def ashow(self) -> TaskRecord:
        """As `show`, for asyncio."""
        return await self.function._shared.do(lambda c: c.show(self.id))

    def why(self) -> list[Reason]:
        """Returns what keeps the task from starting, as Client.why does."""
        return self.function._shared.wait(lambda c: c.why(self.id))

    async def awhy(self) -> list[Reason]:
        """As `why`, for asyncio."""
        return await self.function._shared.do(lambda c: c.why(self.id))

    def rerun(self, /, *args: Any, **named: Any) -> Task[R]:
        """Runs a task that has ended again, as a new task with the same options. Keys that were derived from its arguments stay the same.

        args, named: all its arguments, to correct them (default: the original ones, which must still be kept).
            For a step of a chain, include the first argument, which was the result of the step before it.

        If one of its durable steps may have had its effect, this raises WrongState. Use `Client.rerun` with `force` to repeat that."""
        payload = with_trailer(self.function._payload(args, named)) if args or named else None
        return Task(self.function, self.function._shared.wait(lambda c: c.rerun(self.id, payload)))

    async def arerun(self, /, *args: Any, **named: Any) -> Task[R]:
        """As `rerun`, for asyncio."""
        payload = with_trailer(await awaiting(self.function._payload, args, named)) if args or named else None
        return Task(self.function, await self.function._shared.do(lambda c: c.rerun(self.id, payload)))

    def send(self, topic: str, value: Any = None, *, key: str = "", codec: Codec = JSON) -> None:
        """Sends the task a message for its `ctx.step.receive`. It is durable when this returns, and is kept until the task reads it.

        topic: what the task receives it by.
        value: the message (default None).
        key: an idempotency key; the task gets only one message with this key (default: none).
        codec: how the value is encoded; it must match the receiver's (default JSON)."""
        self.function._shared.wait(self.function._sending(self.id, topic, message_bytes(codec, value), key))

    async def asend(self, topic: str, value: Any = None, *, key: str = "", codec: Codec = JSON) -> None:
        """As `send`, for asyncio."""
        await self.function._shared.do(self.function._sending(self.id, topic, await awaiting(message_bytes, codec, value), key))

    def cancel(self, reason: str = "") -> None:
        """Cancels the task. If it is running, its worker is asked to stop.

        reason: text that is kept with the task (default: none)."""
        self.function._shared.wait(lambda c: c.cancel(self.id, reason))

    async def acancel(self, reason: str = "") -> None:
        """As `cancel`, for asyncio."""
        await self.function._shared.do(lambda c: c.cancel(self.id, reason))
