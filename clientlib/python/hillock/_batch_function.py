"""A function of App.batch. Each of its parameters is a list with one value for each task, while callers submit single values."""

from __future__ import annotations

import functools
import inspect
import typing
from collections.abc import Callable
from typing import Any

from ._annotations import signature_of
from ._arguments import Arguments, Binding, Signature
from ._job import Context, Handler, job_of
from ._shared import Shared
from ._values._awaiting import awaiting
from ._values._hints import LISTS, NONE, UNIONS, Unknown, limits_of, read_hints
from ._values._notes import STEP_HEADER
from ._worker._batch_handlers import check_kind, failing_alone, outcomes, pending, results
from .function import Function
from .values import Codec


def _item_hint(hint: Any) -> Any:
    """T for list[T], and Any for a hint that does not name the type of its items."""
    return (*typing.get_args(hint), Any)[0] if typing.get_origin(hint) in LISTS else hint if hint is Context else Any


def _without_exceptions(hint: Any) -> Any:
    choices = typing.get_args(hint) if typing.get_origin(hint) in UNIONS else (hint,)
    kept = tuple(one for one in choices if not (type(one) is type and issubclass(one, BaseException)))
    return typing.Union[kept] if kept else NONE


class ItemSignature(Signature):
    """The arguments and the result of one task."""

    def _read_hints(self, extras: bool = False) -> dict[str, Any]:
        hints = {name: _item_hint(hint) for name, hint in read_hints(self._inner, extras).items()}
        return {**hints, "return": _without_exceptions(hints.get("return", Any))}

    @functools.cached_property
    def _bindings(self) -> list[Binding]:
        return [Binding(self.service, self._parameters, self._hints, limits_of(lambda: self._read_hints(True)))]


class BatchFunction(Function[..., Any, Any]):
    _signature_class = ItemSignature

    def __init__(self, shared: Shared, service: str, function: Callable[..., Any], codec: Codec, options: dict[str, Any]) -> None:
        check_kind(service, function)
        self._whole, hints = signature_of(function), read_hints(inspect.unwrap(function))
        self._batch_contexts = [name for name in self._whole.parameters if hints.get(name) is Context]
        for name, one in self._whole.parameters.items():
            hint = hints.get(name, Any)
            is_list = hint in (Any, Context) or isinstance(hint, Unknown) or LISTS.get(typing.get_origin(hint) or hint) is list
            if not is_list or one.default is not one.empty or one.kind in (one.VAR_POSITIONAL, one.VAR_KEYWORD):
                raise TypeError(f"{service}: the parameter {name} of a batch handler must be a list, such as list[int], without a default")
        if len(self._batch_contexts) == len(self._whole.parameters):
            raise TypeError(f"{service}: a batch handler needs a parameter that takes a list")
        super().__init__(shared, service, function, codec, options)

    def _expects_steps(self) -> bool:
        return False

    def _run(self, batch: Context, rows: dict[Context, Arguments]) -> Any:
        if not rows:
            return None
        bound, call = [self._whole.bind(*args, **named).arguments for args, named in rows.values()], self._whole.bind_partial()
        for name in self._whole.parameters:
            call.arguments[name] = batch if name in self._batch_contexts else [row[name] for row in bound]
        return self._function(*call.args, **call.kwargs)

    def _plain(self, job: Context) -> Any:
        rows = {}
        for member in pending(job):
            with failing_alone(member):
                rows[member] = self._arguments_of(member)
        if inspect.isawaitable(out := self._run(job, rows)):  # a plain decorator has hidden a coroutine function
            return self._finished(job, list(rows), out)
        for member, value in results(list(rows), out):
            with failing_alone(member):
                job_of(member).outcome = self._result(value, STEP_HEADER in member.headers)
        return outcomes(job)

    async def _collected(self, job: Context) -> list[Any]:
        rows = {}
        for member in pending(job):
            with failing_alone(member):
                rows[member] = await self._aarguments_of(member)
        return await self._finished(job, list(rows), self._run(job, rows))

    async def _finished(self, batch: Context, members: list[Context], out: Any) -> list[Any]:
        for member, value in results(members, await out if members else None):
            with failing_alone(member):
                job_of(member).outcome = await awaiting(self._result, value, STEP_HEADER in member.headers)
        return outcomes(batch)

    def _bare_handler(self) -> Handler:
        return self._collected if inspect.iscoroutinefunction(self._function) else self._plain
