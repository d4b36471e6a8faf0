"""Runs a batch handler: lists of arguments go in, and one outcome for each task comes out. It runs wherever the function does."""

from __future__ import annotations

import contextlib
import inspect
import typing
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any

from .._failure import Failed, failure_of
from .._job import Context, Handler, job_of
from ..errors import Cancelled


@contextlib.contextmanager
def failing_alone(member: Context) -> Iterator[None]:
    """An exception inside it fails only this member of the batch."""
    try:
        yield
    except Exception as error:
        job_of(member).outcome = Failed(failure_of(error), error)


def pending(batch: Context) -> list[Context]:
    """The members that the handler has to run."""
    for member in batch.batch:
        if member.cancelled:
            error = Cancelled("the function was stopped")
            job_of(member).outcome = Failed(failure_of(error), error)
    return [member for member in batch.batch if job_of(member).outcome is None]


def results(members: list[Context], out: Any) -> list[tuple[Context, Any]]:
    """Pairs the members with what the handler has returned. Those with an exception in their place fail, and are left out."""
    if out is not None and (not isinstance(out, Iterable) or isinstance(out, (str, bytes, Mapping, typing.AbstractSet))):
        raise TypeError(f"a batch handler must return a list with one result for each task, got {type(out).__name__}")
    if len(values := [None] * len(members) if out is None else list(out)) != len(members):
        raise ValueError(f"the batch handler got {len(members)} tasks, but returned {len(values)} results")
    for member, value in zip(members, values):
        if isinstance(value, BaseException):
            job_of(member).outcome = Failed(failure_of(value)._replace(misfit=False), value)
    return [(member, value) for member, value in zip(members, values) if job_of(member).outcome is None]


def outcomes(batch: Context) -> list[Any]:
    return [job_of(member).outcome for member in batch.batch]


def check_kind(service: str, function: Callable[..., Any]) -> None:
    if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
        raise TypeError(f"{service}: a batch handler cannot be a generator; return a list")


def of_contexts(service: str, handler: Callable[[list[Context]], Any]) -> Handler:
    """For Client.serve, whose batch handler takes a list of Contexts and returns payloads."""
    check_kind(service, handler)

    def finished(batch: Context, members: list[Context], out: Any) -> list[Any]:
        for member, payload in results(members, out):
            job_of(member).outcome = b"" if payload is None else payload
        return outcomes(batch)

    async def awaited(batch: Context, members: list[Context], out: Any) -> list[Any]:
        return finished(batch, members, await out)

    def plain(batch: Context) -> Any:
        out = handler(list(members)) if (members := pending(batch)) else None
        return awaited(batch, members, out) if inspect.isawaitable(out) else finished(batch, members, out)

    async def coroutine(batch: Context) -> Any:
        return await out if inspect.isawaitable(out := plain(batch)) else out
    return coroutine if inspect.iscoroutinefunction(handler) else plain
