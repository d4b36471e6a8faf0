"""The client level without asyncio: the same names, for any thread. A thread of the package keeps the connection."""

from __future__ import annotations

import functools
import os
from collections.abc import Callable, Coroutine
from typing import TYPE_CHECKING, Any, cast

from . import client
from ._loop import T, background, block, runs_on

if TYPE_CHECKING:
    from typing_extensions import Concatenate, ParamSpec
    P = ParamSpec("P")


def _waits(method: Callable[Concatenate[client.Client, P], Coroutine[Any, Any, T]]) -> Callable[Concatenate[Client, P], T]:
    @functools.wraps(method)
    def waiting(self: Client, *args: Any, **more: Any) -> Any:
        async def on_loop() -> T:
            return await method(self._current_client(), *args, **more)
        return block(background(), on_loop())
    return cast("Callable[Concatenate[Client, P], T]", waiting)


class Client:
    """A client for threads. It has the same arguments and methods as hillock.Client, but each method blocks instead of being awaited."""

    def __init__(self, url: str = "", **options: Any) -> None:
        async def make() -> client.Client:
            return client.Client(url, **options)

        self._url = url
        self._options = options
        self._client = block(background(), make())

    def _current_client(self) -> client.Client:
        """Runs on the loop. A child of fork and an exiting interpreter have another loop, and connect again."""
        link = self._client._link
        if runs_on(link.loop):
            return self._client

        if link.over and not link.refused.stands:
            return self._client  # it raises why it has ended

        if link.pid != os.getpid():
            self._options = client.without_identity(self._options)
        self._client = client.Client(self._url, **self._options)
        return self._client

    def __enter__(self) -> Client:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    close = _waits(client.Client.close)
    submit = _waits(client.Client.submit)
    result = _waits(client.Client.result)
    state = _waits(client.Client.state)
    updates = _waits(client.Client.updates)
    cancel = _waits(client.Client.cancel)
    send = _waits(client.Client.send)
    serve = _waits(client.Client.serve)
    served = _waits(client.Client.served)
    withdraw = _waits(client.Client.withdraw)
    call = _waits(client.Client.call)
    notify = _waits(client.Client.notify)
    stream = _waits(client.Client.stream)
    reserve = _waits(client.Client.reserve)
    watch = _waits(client.Client.watch)
    directory = _waits(client.Client.directory)
    publish = _waits(client.Client.publish)
    subscribe = _waits(client.Client.subscribe)
    put_blob = _waits(client.Client.put_blob)
    get_blob = _waits(client.Client.get_blob)
    request = _waits(client.Client.request)
    set_queue = _waits(client.Client.set_queue)
    set_key_limit = _waits(client.Client.set_key_limit)
    limits = _waits(client.Client.limits)
    flow_keys = _waits(client.Client.flow_keys)
    demand = _waits(client.Client.demand)
    search = _waits(client.Client.search)
    show = _waits(client.Client.show)
    why = _waits(client.Client.why)
    rerun = _waits(client.Client.rerun)
    run_now = _waits(client.Client.run_now)
    move = _waits(client.Client.move)
    drop_dead = _waits(client.Client.drop_dead)
    erase = _waits(client.Client.erase)
    schedule = _waits(client.Client.schedule)
