"""The type variables of Remote, Function and Task. Type checkers bring their own typing_extensions; it is never imported at run time."""

from __future__ import annotations

import sys
import types
from collections.abc import AsyncIterable, Iterable
from typing import TYPE_CHECKING, Any, Union

__all__ = ["F", "Generic", "Items", "P", "R"]

if TYPE_CHECKING:
    from typing import Generic

    from typing_extensions import ParamSpec, TypeVar
    if sys.version_info >= (3, 12):  # mypy 1.0 rejects defaults, and it predates this version
        P = ParamSpec("P", default=...)
        R = TypeVar("R", covariant=True, default=Any)
        F = TypeVar("F", covariant=True, default=Any)
    else:
        P = ParamSpec("P")  # the parameters that a caller sends
        R = TypeVar("R", covariant=True)  # the result
        F = TypeVar("F", covariant=True)  # the function, as it is called locally
else:
    from typing import TypeVar
    P, R, F = TypeVar("P"), TypeVar("R"), TypeVar("F")

    class Generic:
        """Accepts any subscript. In Python 3.9, typing.Generic rejects a parameter list such as `Remote[[int], str]`."""
        __slots__ = ()
        __class_getitem__ = classmethod(types.GenericAlias)

_Item = TypeVar("_Item")
Items = Union[Iterable[_Item], AsyncIterable[_Item]]  # the return type of a generator function
