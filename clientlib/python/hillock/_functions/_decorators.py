"""Works out which arguments a decorated function takes. `functools.wraps` reports the inner function's parameters, although the wrapper
may supply some of them itself or have others of its own."""

from __future__ import annotations

import ast
import contextlib
import inspect
import textwrap
from collections.abc import Iterator
from inspect import Parameter
from typing import Any

from .._annotations import signature_of

POSITIONAL, VARIADIC = (Parameter.POSITIONAL_ONLY, Parameter.POSITIONAL_OR_KEYWORD), (Parameter.VAR_POSITIONAL, Parameter.VAR_KEYWORD)


def _forwards(wrapper: Any) -> tuple[bool, bool]:
    """Whether its source shows that it passes *args on as the first arguments; and whether it is just f(*args, **kwargs) throughout."""
    try:
        names = [one.name for one in signature_of(wrapper, follow_wrapped=False).parameters.values()]
        nodes = list(ast.walk(ast.parse(textwrap.dedent(inspect.getsource(wrapper.__code__)))))
        inner = [name for name, cell in zip(wrapper.__code__.co_freevars, wrapper.__closure__) if cell.cell_contents is wrapper.__wrapped__]
    except (AttributeError, OSError, TypeError, ValueError, SyntaxError):
        return False, False
    calls = [node for node in nodes if isinstance(node, ast.Call) and getattr(node.func, "id", None) in inner]
    if len(names) != 2 or not calls:
        return False, False
    uses = [node for node in nodes if isinstance(node, ast.Name) and node.id in names]
    first = all(call.args and ast.unparse(call.args[0]) == f"*{names[0]}" for call in calls) and not any(
        use.id == names[0] and isinstance(use.ctx, ast.Store) for use in uses)
    return first, len(uses) == 2 * len(calls) and all(ast.unparse(call).endswith(f"(*{names[0]}, **{names[1]})") for call in calls)


def _in_all_layers(function: Any, which: int) -> bool:
    function = getattr(function, "func", function)
    reached = inspect.unwrap(getattr(function, "__func__", function), stop=lambda layer: not _forwards(layer)[which])
    return not hasattr(reached, "__wrapped__")


def may_change_arguments(function: Any) -> bool:
    return not _in_all_layers(function, 1)


def parameter_lists(function: Any, inner: list[Parameter]) -> Iterator[tuple[list[Parameter], bool]]:
    """The parameter lists that the wrapper may have, the most likely first; and whether required parameters may be left out."""
    try:
        outer = list(signature_of(function, follow_wrapped=False).parameters.values())
    except ValueError:  # a wrapper in C, such as lru_cache
        outer = inner
    if outer is inner or not any(one.kind in VARIADIC for one in outer):
        yield from [(inner, False)] * (len(outer) == len(inner))
        yield outer, False
        yield from [(inner, False)] * (len(outer) > len(inner))
        return
    own = [one for one in outer if one.kind not in VARIADIC and one.name not in {one.name for one in inner}]
    last = [one for one in inner if one.kind is one.VAR_KEYWORD]
    inner = inner[:len(inner) - len(last)] + [one for one in own if one.kind is one.KEYWORD_ONLY] + last
    yield inner, False
    if leading := [one for one in own if one.kind in POSITIONAL]:  # the wrapper may keep these to itself
        with contextlib.suppress(ValueError):
            yield list(inspect.Signature(leading + inner).parameters.values()), False
    if _in_all_layers(function, 0):
        yield inner, True
        return
    for partial in (False, True):  # it may pass the first arguments itself, or any by keyword
        yield from [(inner, True)] * partial
        yield from ((inner[count:], partial) for count, one in enumerate(inner, 1) if one.kind in POSITIONAL)
