"""The type of App.register, for type checkers: it carries a function's parameters and result over to its call sites.

A coroutine function's result is what it returns when awaited. A Context parameter is not sent. Typing can remove only a first parameter,
so with a Context elsewhere only some arguments are checked. The same holds for a parameter that accepts anything."""

# The first overload that matches is meant to win.
# mypy: disable-error-code="misc, override"

from __future__ import annotations

from collections.abc import Callable, Coroutine, Sequence
from typing import TYPE_CHECKING, Any, Generic, Protocol, TypeVar, Union, cast, overload

from .._job import Context
from ..function import Function
from ..task import Task

if TYPE_CHECKING:
    from typing_extensions import Concatenate, ParamSpec
    P = ParamSpec("P")
    A = TypeVar("A")
    B = TypeVar("B")
    C = TypeVar("C")
    L = TypeVar("L")
    T = TypeVar("T")
    T_co = TypeVar("T_co", covariant=True)
    Async = Coroutine[Any, Any, T]
    Results = Sequence[Union[T, BaseException]]

    class Unrelated:
        """Only a parameter that accepts anything accepts this."""

    class After0(Protocol[T_co]):
        """A function with a keyword-only `ctx`, and so many positional parameters."""
        def __call__(self, /, *, ctx: Context) -> T_co: ...

    class After1(Protocol[T_co]):
        def __call__(self, a: Any, /, *, ctx: Context) -> T_co: ...

    class After2(Protocol[T_co]):
        def __call__(self, a: Any, b: Any, /, *, ctx: Context) -> T_co: ...

    class After3(Protocol[T_co]):
        def __call__(self, a: Any, b: Any, c: Any, /, *, ctx: Context) -> T_co: ...

    class After4(Protocol[T_co]):
        def __call__(self, a: Any, b: Any, c: Any, d: Any, /, *, ctx: Context) -> T_co: ...

    class After5(Protocol[T_co]):
        def __call__(self, a: Any, b: Any, c: Any, d: Any, e: Any, /, *, ctx: Context) -> T_co: ...

    ContextByName = Union[After0[T], After1[T], After2[T], After3[T], After4[T], After5[T]]

    class Leading(Function[..., T, Callable[..., L]], Generic[A, B, C, T, L]):
        """A function with a Context after other parameters. Up to three of those are checked, if they are passed by position."""
        def call(self, a: A = ..., b: B = ..., c: C = ..., /, *rest: Any, **named: Any) -> T: ...
        async def acall(self, a: A = ..., b: B = ..., c: C = ..., /, *rest: Any, **named: Any) -> T: ...
        def submit(self, a: A = ..., b: B = ..., c: C = ..., /, *rest: Any, **named: Any) -> Task[T]: ...
        async def asubmit(self, a: A = ..., b: B = ..., c: C = ..., /, *rest: Any, **named: Any) -> Task[T]: ...
        def options(self, **options: Any) -> Leading[A, B, C, T, Any]: ...

    class Register(Protocol):
        @overload
        def __call__(self, function: Callable[Concatenate[Unrelated, P], Async[T]], /, **options: Any
                     ) -> Function[..., T, Callable[..., Async[T]]]: ...

        @overload
        def __call__(self, function: Callable[Concatenate[Unrelated, P], T], /, **options: Any) -> Function[..., T, Callable[..., T]]: ...

        @overload
        def __call__(self, function: Callable[Concatenate[Context, P], Async[T]], /, **options: Any
                     ) -> Function[P, T, Callable[Concatenate[Context, P], Async[T]]]: ...

        @overload
        def __call__(self, function: Callable[Concatenate[Context, P], T], /, **options: Any
                     ) -> Function[P, T, Callable[Concatenate[Context, P], T]]: ...

        @overload
        def __call__(self, function: Callable[Concatenate[A, Context, P], Async[T]], /, **options: Any
                     ) -> Leading[A, Any, Any, T, Async[T]]: ...

        @overload
        def __call__(self, function: Callable[Concatenate[A, Context, P], T], /, **options: Any) -> Leading[A, Any, Any, T, T]: ...

        @overload
        def __call__(self, function: Callable[Concatenate[A, B, Context, P], Async[T]], /, **options: Any
                     ) -> Leading[A, B, Any, T, Async[T]]: ...

        @overload
        def __call__(self, function: Callable[Concatenate[A, B, Context, P], T], /, **options: Any) -> Leading[A, B, Any, T, T]: ...

        @overload
        def __call__(self, function: Callable[Concatenate[A, B, C, Context, P], Async[T]], /, **options: Any
                     ) -> Leading[A, B, C, T, Async[T]]: ...

        @overload
        def __call__(self, function: Callable[Concatenate[A, B, C, Context, P], T], /, **options: Any) -> Leading[A, B, C, T, T]: ...

        @overload
        def __call__(self, function: Callable[Concatenate[A, B, C, Any, Context, P], Async[T]], /, **options: Any
                     ) -> Leading[A, B, C, T, Async[T]]: ...

        @overload
        def __call__(self, function: Callable[Concatenate[A, B, C, Any, Context, P], T], /, **options: Any) -> Leading[A, B, C, T, T]: ...

        @overload
        def __call__(self, function: Callable[Concatenate[A, B, C, Any, Any, Context, P], Async[T]], /, **options: Any
                     ) -> Leading[A, B, C, T, Async[T]]: ...

        @overload
        def __call__(self, function: Callable[Concatenate[A, B, C, Any, Any, Context, P], T], /, **options: Any
                     ) -> Leading[A, B, C, T, T]: ...

        @overload
        def __call__(self, function: Callable[Concatenate[A, B, C, Any, Any, Any, Context, P], Async[T]], /, **options: Any
                     ) -> Leading[A, B, C, T, Async[T]]: ...

        @overload
        def __call__(self, function: Callable[Concatenate[A, B, C, Any, Any, Any, Context, P], T], /, **options: Any
                     ) -> Leading[A, B, C, T, T]: ...

        @overload
        def __call__(self, function: ContextByName[Async[T]], /, **options: Any) -> Function[..., T, Callable[..., Async[T]]]: ...

        @overload
        def __call__(self, function: ContextByName[T], /, **options: Any) -> Function[..., T, Callable[..., T]]: ...

        @overload
        def __call__(self, function: Callable[P, Async[T]], /, **options: Any) -> Function[P, T, Callable[P, Async[T]]]: ...

        @overload
        def __call__(self, function: Callable[P, T], /, **options: Any) -> Function[P, T, Callable[P, T]]: ...

        @overload
        def __call__(self, /, **options: Any) -> Register: ...

    class RegisterBatch(Protocol):
        """The type of App.batch's decorator. The callers' argument is checked if the function takes one list."""
        @overload
        def __call__(self, function: Callable[[list[A]], Async[Results[T]]], /) -> Function[[A], T, Callable[..., Async[list[T]]]]: ...

        @overload
        def __call__(self, function: Callable[[list[A]], Results[T]], /) -> Function[[A], T, Callable[..., list[T]]]: ...

        @overload
        def __call__(self, function: Callable[[list[A], Context], Async[Results[T]]], /
                     ) -> Function[[A], T, Callable[..., Async[list[T]]]]: ...

        @overload
        def __call__(self, function: Callable[[list[A], Context], Results[T]], /) -> Function[[A], T, Callable[..., list[T]]]: ...

        @overload
        def __call__(self, function: Callable[..., Async[Results[T]]], /) -> Function[..., T, Callable[..., Async[list[T]]]]: ...

        @overload
        def __call__(self, function: Callable[..., Results[T]], /) -> Function[..., T, Callable[..., list[T]]]: ...

        @overload
        def __call__(self, function: Callable[..., Any], /) -> Function[..., Any, Any]: ...


def typed(register: Callable[..., Any]) -> Register:
    return cast("Register", register)
