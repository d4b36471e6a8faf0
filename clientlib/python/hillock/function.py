"""A registered function: the handler that runs it for a task or a call."""

from __future__ import annotations

import contextlib
import functools
import inspect
from collections.abc import AsyncIterator, Callable, Iterator
from typing import TYPE_CHECKING, Any, cast, overload

from ._arguments import Arguments, Signature
from ._functions import _inputs
from ._generic import F, Generic, P, R
from ._job import Context, Handler
from ._shared import Shared
from ._tracking._sources import may_call_current_task
from ._values._awaiting import awaiting
from ._values._notes import SIMPLE, STEP_HEADER
from ._worker._provision import Callback, Provision
from .remote import Remote
from .values import Codec

DATA = SIMPLE | {list, dict}  # the usual types of results


class Function(Remote[P, R], Generic[P, R, F]):
    """A registered function. It has the methods of Remote. If you call it directly, it runs in this process like a plain function."""

    _signature_class = Signature

    def __init__(self, shared: Shared, service: str, function: Callable[..., Any], codec: Codec, options: dict[str, Any]) -> None:
        functools.update_wrapper(cast(Any, self), function, updated=())
        signature = self._signature_class(service, codec, function)
        super().__init__(shared, service, codec, Any, options, signature)
        self._function, self._description = function, signature.description
        self._details = functools.cache(signature.details)
        self._arguments, self._result = signature.arguments, signature.result
        self._step_arguments, self._takes_context = signature.step_arguments, signature.takes_context
        self._provision: Provision | None = None
        self._served = False
        vars(signature)["registered"] = self  # its copies with other options are pickled by its name

    def __setstate__(self, state: dict[str, Any]) -> None:
        Function.__init__(self, state["_shared"], state["service"], state["_function"], state["_codec"], state["_options"])

    if TYPE_CHECKING:
        @property
        def __call__(self) -> F: ...  # type: ignore[override]

        def __get__(self, instance: object, owner: Any = None) -> Function[..., R, Any]: ...  # at run time, only a Method has it
    else:
        def __call__(self, /, *args: Any, **named: Any) -> Any:
            return self._function(*args, **named)

    def on_provide(self, callback: Callback) -> Callback:
        """Runs `callback()` when the first reservation takes this function, or before a task or call that finds it not loaded.

        callback: a function or a coroutine function, for example to load a model. It runs in each process that runs the function.
            If it raises, the tasks and calls that wait for it fail with Internal, and the next one tries again."""
        self._provided(callback).load = callback
        return callback

    @overload
    def on_unprovide(self, callback: Callback, *, linger: float = ...) -> Callback:
        ...

    @overload
    def on_unprovide(self, *, linger: float) -> Callable[[Callback], Callback]:
        ...

    def on_unprovide(self, callback: Callable[[], object] | None = None, *, linger: float = 60) -> Any:
        """Runs `callback()` when no reservation holds this function any more and its calls have ended, and when the worker stops.

        callback: a function or a coroutine function that frees what `on_provide` has loaded. An exception is logged.
            Default: none, which returns a decorator.
        linger: seconds for which it stays loaded after a task, or after a call that came while it was not reserved. Default: 60."""
        if not isinstance(linger, (int, float)) or not linger >= 0:
            raise ValueError(f"{self.service}: linger must be 0 or more seconds, got {linger!r}")
        if callback is None:
            return functools.partial(self.on_unprovide, linger=linger)
        provision = self._provided(callback)
        provision.free, provision.linger = callback, linger
        return callback

    def _provided(self, callback: Callable[[], object]) -> Provision:
        if not callable(callback) or inspect.isgeneratorfunction(callback) or inspect.isasyncgenfunction(callback):
            raise TypeError(f"{self.service}: expected a function or a coroutine function, got {callback!r}")
        if self._served and not self._provision:
            raise ValueError(f"{self.service}: add on_provide and on_unprovide before the app starts")
        self._provision = self._provision or Provision(self.service)
        return self._provision

    def _expects_steps(self) -> bool:
        """Any other function can still get a Context from a hook, or from a module that another one imports later."""
        return self._takes_context() or may_call_current_task(getattr(self._function, "__module__", ""))

    def _arguments_of(self, job: Context) -> Arguments:
        if job.headers and _inputs.takes_inputs(job):
            return self._step_arguments(job, self._shared.wait(functools.partial(_inputs.fetch, job=job)))
        return self._arguments(job)

    async def _aarguments_of(self, job: Context) -> Arguments:
        if job.headers and _inputs.takes_inputs(job):
            return await awaiting(self._step_arguments, job, await self._shared.do(functools.partial(_inputs.fetch, job=job)))
        return await awaiting(self._arguments, job)

    def _invoke(self, job: Context) -> Any:
        args, named = self._arguments_of(job)
        return self._function(*args, **named)

    async def _ainvoke(self, job: Context) -> Any:
        args, named = await self._aarguments_of(job)
        return self._function(*args, **named)

    async def _awaited(self, job: Context, out: Any = None) -> bytes:
        return await awaiting(self._result, await (out or await self._ainvoke(job)), STEP_HEADER in job.headers)

    async def _async_items(self, job: Context, out: Any = None) -> AsyncIterator[bytes]:
        out = out or await self._ainvoke(job)
        try:
            async for item in out:
                yield await awaiting(self._result, item)
        finally:
            await out.aclose()

    def _items(self, out: Any) -> Iterator[bytes]:
        with contextlib.closing(out):
            yield from map(self._result, out)

    def _plain(self, job: Context) -> Any:
        """Behind a decorator it may turn out to be any kind."""
        if type(out := self._invoke(job)) in DATA:
            return self._result(out, STEP_HEADER in job.headers)
        if inspect.iscoroutine(out):
            return self._awaited(job, out)
        if inspect.isasyncgen(out):
            return self._async_items(job, out)
        return self._items(out) if inspect.isgenerator(out) else self._result(out, STEP_HEADER in job.headers)

    def _handler(self) -> Handler:
        return self._provision.wrap(self._bare_handler()) if self._provision else self._bare_handler()

    def _bare_handler(self) -> Handler:
        if inspect.iscoroutinefunction(self._function):
            return self._awaited
        if inspect.isasyncgenfunction(self._function):
            return self._async_items
        return self._plain
