"""The function level, for who asks: finding functions, and calling or submitting them. Each verb blocks; with an `a` it is awaited."""

from __future__ import annotations

import re
import uuid
from collections.abc import AsyncGenerator, AsyncIterable, Awaitable, Callable, Generator, Iterable
from typing import TYPE_CHECKING, Any, overload

from . import _django
from ._arguments import Contract
from ._functions import _descriptions, _options
from ._functions._batch import run_all
from ._functions._child_exit import hold_exit
from ._functions._derived import EARLIER_RESULT, derivable, derived
from ._functions._heads import Head, head_of
from ._functions._lazy_map import Window, async_lazy_map, lazy_map
from ._generic import Generic, Items, P, R
from ._live import Holder
from ._loop import Stream, T
from ._outbox._row import row_of
from ._producer._flow import DEDUP
from ._producer._inherit import inherit
from ._producer._step_requests import Receiver, message_bytes, send_message
from ._shared import Shared
from ._units import TaskId, task_id
from ._values._awaiting import awaiting
from ._values._notes import HEADER, STEP_HEADER, Typed, with_header
from .client import Client, Target
from .errors import Error, NotFound
from .events import apublish, asubscribe, publish, subscribe  # noqa: F401 (programs may import them from here)
from .outbox import OutboxTask, outbox_of
from .reserved import Addressed, Reserved, reserve
from .task import Task as Task
from .values import JSON, Codec, marked
from .workflow import Signature

MAP_WINDOW = 1024
CELERY_METHODS = {"delay": "submit(...)", "apply_async": "options(...).submit(...), as in options(delay=60).submit(x)"}


class Remote(Generic[P, R]):
    """A function that a worker serves. `find` and `options` return one."""

    def __init__(self, shared: Shared, service: str, codec: Codec, returns: Any, options: dict[str, Any],
                 contract: Contract | None = None) -> None:
        options = _options.accepted(service, options)
        self._fixed_head: Head | None = None
        self._chosen: dict[str, Any] = {}  # what options() has set
        self.service, self._shared, self._codec, self._returns, self._options = service, shared, codec, returns, options
        self._target: Target = service  # of calls
        self._contract = contract or Contract(service, codec, returns)
        self._payload = self._contract.payload
        self._value: Callable[[bytes], R] = self._contract.value
        headers = {name: value for name, value in options.get("headers", {}).items() if name not in (HEADER, STEP_HEADER)}
        options = {**options, "headers": {**headers, **marked(codec)}}
        self._of_tasks = options if _options.OF_TASKS.issuperset(options) else _options.only(options, _options.OF_TASKS)
        self._of_calls = _options.only(options, _options.OF_CALLS)
        self._derivers = derivable(self._of_tasks)

    def __setstate__(self, state: dict[str, Any]) -> None:
        """Loads a pickle of release 0.2.0, which holds the attributes of that release. Later releases pickle a call instead."""
        Remote.__init__(self, state["_shared"], state["service"], state["_codec"], state["_returns"], state["_options"])

    def options(self, **options: Any) -> Remote[P, R]:
        """Returns a copy of the function with other options, such as `f.options(priority=9, delay=timedelta(minutes=5)).submit(x)`.

        options: those of Client.submit and Client.call, which give their units and defaults. They override the options of `register`.
        A call uses `timeout`, `require`, `wait`, `subject`, `headers`, `trace` and `fingerprint`, and `attempt_timeout` and
        `total_timeout` shorten its timeout. It refuses `delay`, `after`, `after_group` and `message`. In a map, each item gets its own
        idempotency key, derived from `key`.

        `flow_key`, `cost`, `key`, `order_key`, `unique`, `debounce` and `latest` may be functions that compute the value from a task's
        arguments, such as `lambda customer: customer`. For the last three, True derives the key from all arguments."""
        options = _options.accepted(self.service, options)
        made: Remote[P, R] = Remote(self._shared, self.service, self._codec, self._returns, _options.merged(self._options, options),
                                    self._contract)
        made._chosen = {**self._chosen, **options}
        return made

    if not TYPE_CHECKING:  # a type checker would take it to allow any attribute
        def __getattr__(self, name: str) -> Any:
            if name in CELERY_METHODS:
                raise AttributeError(f"{self.service} has no method {name}(); to run it as a task, use {CELERY_METHODS[name]}")
            return object.__getattribute__(self, name)

    def _ask(self, client: Client, verb: Callable[..., T], payload: bytes) -> T:
        """`verb`: the client's `call`, `notify` or `stream`."""
        payload, options = with_header(payload, self.service, _options.of_call(self.service, self._of_calls, self._chosen, client))
        return verb(self._target, payload, **options)

    def _values(self, stream: Stream[Any]) -> Stream[Any]:
        stream._read = lambda item: self._value(getattr(item, "data", item))
        return stream

    def call(self, /, *args: P.args, **named: P.kwargs) -> R:
        """Runs the function now on a connected worker, with these arguments, and returns its result. Nothing is stored or retried."""
        payload = self._payload(args, named)
        return self._value(self._shared.wait(lambda c: self._ask(c, c.call, payload)))

    async def acall(self, /, *args: P.args, **named: P.kwargs) -> R:
        """As `call`, for asyncio."""
        payload = await awaiting(self._payload, args, named)
        return await awaiting(self._value, await self._shared.do(lambda c: self._ask(c, c.call, payload)))

    def notify(self, /, *args: P.args, **named: P.kwargs) -> None:
        """As `call`, but one-way: it returns without waiting for the function. A failure is logged. See `Client.notify`."""
        payload = self._payload(args, named)
        self._shared.wait(lambda c: self._ask(c, c.notify, payload))
        hold_exit(self._shared.client())

    async def anotify(self, /, *args: P.args, **named: P.kwargs) -> None:
        """As `notify`, for asyncio."""
        payload = await awaiting(self._payload, args, named)
        await self._shared.do(lambda c: self._ask(c, c.notify, payload))
        hold_exit(self._shared.client())

    def __call__(self, /, *args: Any, **named: Any) -> Any:
        return self.acall(*args, **named)

    def stream(self: Remote[P, Items[T]], /, *args: P.args, **named: P.kwargs) -> Stream[T]:
        """Calls a generator function with these arguments, and streams what it yields."""
        payload = self._payload(args, named)
        return self._values(self._shared.wait(lambda c: self._ask(c, c.stream, payload)))

    async def astream(self: Remote[P, Items[T]], /, *args: P.args, **named: P.kwargs) -> Stream[T]:
        """As `stream`, for asyncio."""
        payload = await awaiting(self._payload, args, named)
        return self._values(await self._shared.do(lambda c: self._ask(c, c.stream, payload)))

    def workers(self) -> list[Holder]:
        """Returns the workers that serve this function now, for `at`. The option `require` chooses among them."""
        return self._shared.wait(lambda c: c.directory(self.service, self._of_calls.get("require", "")))

    async def aworkers(self) -> list[Holder]:
        """As `workers`, for asyncio."""
        return await self._shared.do(lambda c: c.directory(self.service, self._of_calls.get("require", "")))

    def at(self, worker: Holder) -> Addressed[P, R]:
        """Returns the function at one worker's address, as in `f.at(worker).call(x)`. Set options first: `f.options(timeout=5).at(worker)`.

        worker: an item of `workers()`, or of the directory of a Client."""
        if not isinstance(worker, Holder):
            raise TypeError(f"{self.service}: expected an item of workers(), got {worker!r:.80}")
        if worker.service != self.service:
            raise ValueError(f"{self.service}: this address belongs to {worker.service}; each function of a worker has its own")
        return Addressed(self.options(), worker)

    def reserve(self, *, least: int = 1, desired: int = 1) -> Reserved[P, R]:
        """Reserves workers for calls, which makes them run `on_provide`. The option `require` chooses among them.

        least: calls wait while fewer workers are reserved. Default: 1.
        desired: how many workers the broker keeps reserved, at most 64. Default: 1, or `least` if that is more."""
        return self._shared.wait(lambda c: reserve(c, self, least, desired))

    async def areserve(self, *, least: int = 1, desired: int = 1) -> Reserved[P, R]:
        """As `reserve`, for asyncio."""
        return await self._shared.do(lambda c: reserve(c, self, least, desired))

    def _task_options(self, args: tuple[Any, ...], named: dict[str, Any], after_step: bool = False) -> dict[str, Any]:
        """The options of the task with these arguments. `after_step`: its first argument will be the result of an earlier task."""
        if self._chosen and self._chosen.get("subject"):
            raise TypeError(f"{self.service}: only a call can have the option 'subject'; for a task, use 'headers'")
        if not self._derivers:
            return self._of_tasks
        return derived(self._contract, self._of_tasks, self._derivers, (EARLIER_RESULT, *args) if after_step else args, named)

    def _item_options(self, options: dict[str, Any], place: int, payload: bytes) -> dict[str, Any]:
        """The options of one item of a map, given its `_task_options`."""
        return options if "key" in self._derivers else _options.of_item(options, place, payload, self._codec)

    def _check_map(self) -> None:
        for name in DEDUP:
            if self._of_tasks.get(name) and name not in self._derivers:
                raise TypeError(f"{self.service}: with a fixed key for {name}, all items of a map would be one task; use {name}=True")

    def _head(self, options: dict[str, Any]) -> Head:
        if options is not self._of_tasks:
            return head_of(self.service, options)
        head = self._fixed_head or head_of(self.service, options)
        if not self._fixed_head and not _options.has_date(options):
            self._fixed_head = head
        return head

    def submit(self, /, *args: P.args, **named: P.kwargs) -> Task[R]:
        """Submits a task with these arguments. It is on disk when this returns, and by default it runs at least once."""
        return self._submit(self._payload(args, named), self._task_options(args, named))

    def submit_on_commit(self, /, *args: P.args, **named: P.kwargs) -> None:
        """Submits a task when Django's current transaction commits, or at once outside of a transaction. A rollback submits nothing.

        args, named: the function's arguments. They are checked and encoded now."""
        payload, options = self._payload(args, named), self._task_options(args, named)
        _django.on_commit(lambda: self._submit(payload, options))

    def submit_in(self, connection: Any, /, *args: P.args, **named: P.kwargs) -> OutboxTask[R]:
        """Submits a task in your PostgreSQL transaction, so that the task exists exactly if the transaction commits.
        It writes one row, which `hillock outbox run` sends on. It never commits, and does not connect to the broker.

        connection: the connection of the transaction. It is the alias of a Django database, a Connection or Session of SQLAlchemy,
            a connection of psycopg or psycopg2, or an Outbox. A pool or an Engine is refused.
        args, named: the function's arguments. `parent`, `after`, `fail_fast` and the options of groups are refused, and
            `timeout` does not apply, because nothing waits for the broker."""
        return outbox_of(connection)._submit(self, row_of(self.service, self._payload(args, named), self._task_options(args, named)))

    async def asubmit_in(self, connection: Any, /, *args: P.args, **named: P.kwargs) -> OutboxTask[R]:
        """As `submit_in`, for an AsyncConnection or AsyncSession of SQLAlchemy, an AsyncConnection of psycopg, a connection of asyncpg,
        or the alias of a Django database."""
        row = row_of(self.service, await awaiting(self._payload, args, named), self._task_options(args, named))
        return await outbox_of(connection)._asubmit(self, row)

    def outbox_task(self, connection: Any, id: uuid.UUID | str) -> OutboxTask[R]:
        """Returns the handle of a task of this function that any process has submitted with `submit_in`.

        connection: as for `submit_in` or `asubmit_in`. It may also be a pool or an Engine.
        id: the `id` of the first handle."""
        return outbox_of(connection)._task(self, uuid.UUID(str(id)))

    def _direct_client(self, payload: bytes) -> Client | None:
        """The client, if this payload needs nothing but a SUBMIT."""
        client = self._shared.connected()
        return client if client and type(payload) is bytes and client._blobs.is_small(payload) else None

    def _submit(self, payload: bytes, own: dict[str, Any] | None = None) -> Task[R]:
        options = own or self._of_tasks
        if type(payload) is Typed:
            payload, options = with_header(payload, self.service, options)
        if client := self._direct_client(payload):
            (head, alone, key, flow_key), timeout = self._head(inherit(client._link, options)), client._time(options.get("timeout"))
            try:
                return Task(self, client._producer.submit_from_thread(head, payload, alone, timeout, None, key, flow_key))
            except Error as error:
                if error.name != "SPILL":
                    raise
        return Task(self, self._shared.wait(lambda c: c.submit(self.service, payload, **options)))

    async def asubmit(self, /, *args: P.args, **named: P.kwargs) -> Task[R]:
        """As `submit`, for asyncio. Concurrent submissions share one write to the disk."""
        payload, options = with_header(await awaiting(self._payload, args, named), self.service, self._task_options(args, named))
        if not options.get("order_key") and (client := self._direct_client(payload)):  # Client.submit keeps the order of concurrent calls
            (head, alone, key, flow_key), timeout = self._head(inherit(client._link, options)), client._time(options.get("timeout"))
            try:
                return Task(self, await client._producer.submit_from_other_loop(head, payload, alone, timeout, key, flow_key))
            except Error as error:
                if error.name != "SPILL":
                    raise
        return Task(self, await self._shared.do(lambda c: c.submit(self.service, payload, **options)))

    def task(self, id: TaskId) -> Task[R]:
        """Returns the handle of a task of this function that any client has submitted before.

        id: the task's id, or a Task."""
        return Task(self, task_id(id))

    def _sending(self, to: Receiver, topic: str, data: bytes, key: str) -> Callable[[Client], Awaitable[int]]:
        return lambda c: send_message(c._blobs, to, topic, data, key, c._time(self._options.get("timeout")))

    def send_to(self, task_key: str, topic: str, value: Any = None, *, key: str = "", submitter: str = "", codec: Codec = JSON) -> Task[R]:
        """As `Task.send`, for the task that was submitted with an idempotency key. Returns that task.

        task_key: the option `key` of its submission.
        topic: what the task receives the message by.
        value: the message (default None).
        key: an idempotency key; the task gets only one message with this key (default: none).
        submitter: the principal that has submitted the task (default: this client's).
        codec: how the value is encoded; it must match the receiver's (default JSON)."""
        return Task(self, self._shared.wait(self._sending((self.service, task_key, submitter), topic, message_bytes(codec, value), key)))

    async def asend_to(self, task_key: str, topic: str, value: Any = None, *, key: str = "", submitter: str = "",
                       codec: Codec = JSON) -> Task[R]:
        """As `send_to`, for asyncio."""
        data = await awaiting(message_bytes, codec, value)
        return Task(self, await self._shared.do(self._sending((self.service, task_key, submitter), topic, data, key)))

    async def _map(self, client: Client, items: list[tuple[bytes, dict[str, Any]]]) -> list[bytes]:
        options, payloads = [one for _, one in items], [payload for payload, _ in items]
        items.clear()  # so that each payload is freed when its result replaces it
        return await run_all(client, self.service, payloads, lambda at, payload: self._item_options(options[at], at, payload), MAP_WINDOW)

    def map(self, *columns: Iterable[Any]) -> list[R]:
        """Submits one task for each item and returns the results in order. The first failure is raised, and no more are submitted.

        columns: one iterable for each positional argument, as for the built-in `map`."""
        self._check_map()
        items = [(self._payload(args, {}), self._task_options(args, {})) for args in zip(*columns)]
        return [self._value(data) for data in self._shared.wait(lambda c: self._map(c, items))]

    async def amap(self, *columns: Iterable[Any]) -> list[R]:
        """As `map`, for asyncio."""
        self._check_map()
        items = [(await awaiting(self._payload, args, {}), self._task_options(args, {})) for args in zip(*columns)]
        return [await awaiting(self._value, data) for data in await self._shared.do(lambda c: self._map(c, items))]

    def imap(self, *columns: Iterable[Any], window: int = 256, ordered: bool = True) -> Generator[R, None, None]:
        """A lazy `map`: it submits a task for each item as you iterate, and yields the results. A failure is raised in place of its result.

        columns: one iterable for each argument. They may be endless.
        window: the most items that are read ahead of the results you have taken (default 256, at most 65536).
        ordered: yield in the order of the items (default True), or else in the order in which the tasks end."""
        return lazy_map(Window(self, columns, window, ordered), zip(*columns))

    def aimap(self, *columns: Iterable[Any] | AsyncIterable[Any], window: int = 256, ordered: bool = True) -> AsyncGenerator[R, None]:
        """As `imap`, for `async for`.

        columns: one iterable or asynchronous iterable for each argument.
        window: the most items that are read ahead (default 256, at most 65536).
        ordered: yield in the order of the items (default True)."""
        return async_lazy_map(Window(self, columns, window, ordered), columns)

    def s(self, /, *args: Any, **named: Any) -> Signature[R]:
        """A step for `chain`, `group` or `App.periodic`. In a chain, the result of the step before it becomes its first argument.

        args, named: its other arguments."""
        return Signature(self, args, named, False)

    def si(self, /, *args: P.args, **named: P.kwargs) -> Signature[R]:
        """As `s`, but the step does not take the result of the step before it.

        args, named: all its arguments."""
        return Signature(self, args, named, True)


class RemoteApp:
    """Its attributes are the functions of an app."""

    def __init__(self, shared: Shared, name: str, codec: Codec) -> None:
        self._shared, self._name, self._codec = shared, name, codec

    def __getattr__(self, function: str) -> Remote[..., Any]:
        if function.startswith("_"):
            raise AttributeError(function)
        return Remote(self._shared, f"{self._name}.{function}", self._codec, Any, {})


@overload
def find(app: str, function: str, *, returns: Any = ..., codec: Codec = ..., url: str = ..., **client: Any) -> Remote[..., Any]:
    ...


@overload
def find(app: str = ..., *, signature: str, returns: Any = ..., codec: Codec = ..., url: str = ..., **client: Any) -> Remote[..., Any]:
    ...


@overload
def find(app: str, *, codec: Codec = ..., url: str = ..., token: str = ..., vnet: str = ..., namespace: str = ...,
         timeout: float = ..., principal: str = ...) -> RemoteApp:
    ...


def find(app: str = "", function: str = "", *, signature: str = "", returns: Any = Any, codec: Codec = JSON, url: str = "",
         **client: Any) -> Remote[..., Any] | RemoteApp:
    """Returns a function that is served elsewhere. Only a search by signature asks the broker.

    app: the name of the app (default: any, with `signature`).
    function: the name of the function (default: none; you get an object whose attributes are the app's functions).
    signature: find the first function with a signature like "(Image, int) -> Image" (default: none).
    returns: the type to convert results to (default: plain JSON values).
        `object` gives the types that were sent, if the function has no return hint.
    codec: how arguments and results are encoded; it must match the worker's (default JSON).
    url: the broker (default: as for Client).
    client: other options of Client, such as `token`, `namespace` and `timeout`. For the options of tasks, use `options()`."""
    shared = Shared(url, client)
    if signature:
        return Remote(shared, shared.wait(lambda c: _look_up(c, app, function, signature, codec)), codec, returns, {})
    if not app:
        raise TypeError("find needs an app or a signature")
    return Remote(shared, f"{app}.{function}", codec, returns, {}) if function else RemoteApp(shared, app, codec)


async def afind(app: str = "", function: str = "", *, signature: str = "", returns: Any = Any, codec: Codec = JSON, url: str = "",
                **client: Any) -> Remote[..., Any]:
    """As `find`, for asyncio. It needs an app and a function, or a signature."""
    if not signature and not (app and function):
        raise TypeError("afind needs an app and a function, or a signature")
    shared = Shared(url, client)
    service = await shared.do(lambda c: _look_up(c, app, function, signature, codec)) if signature else f"{app}.{function}"
    return Remote(shared, service, codec, returns, {})


async def _look_up(client: Client, app: str, function: str, signature: str, codec: Codec) -> str:
    types = re.sub(r"\w+:|=\.\.\.", "", signature.replace(" ", ""))  # also as the directory shows it
    wanted = {name: value for name, value in (("app", app), ("function", function), ("types", types), ("codec", codec.name)) if value}
    if holders := await client.directory(require=wanted):
        return min(holder.service for holder in holders)
    if not (service := await _descriptions.look_up(client, wanted)):
        raise NotFound(f"no function with the signature {signature} is being served, or has a stored description that you may see")
    return service
