"""Reads type hints, including forward references and names that are imported only under TYPE_CHECKING."""

from __future__ import annotations

import ast
import collections.abc
import contextlib
import functools
import importlib.util
import inspect
import re
import sys
import types
import typing
from collections.abc import Callable, Iterator
from typing import Any

from .._annotations import annotations_of

NONE = type(None)
UNIONS = (typing.Union, getattr(types, "UnionType", typing.Union))
DICTS: dict[Any, Any] = {dict: dict, collections.abc.Mapping: dict, collections.abc.MutableMapping: dict,
                         collections.OrderedDict: collections.OrderedDict, collections.Counter: collections.Counter,
                         collections.defaultdict: collections.defaultdict}
LISTS: dict[Any, Any] = {list: list, tuple: tuple, set: set, frozenset: frozenset, collections.abc.Sequence: list,
                         collections.abc.Iterable: list, collections.abc.Collection: list, collections.abc.MutableSequence: list,
                         collections.abc.Set: set, collections.abc.MutableSet: set, collections.deque: collections.deque}


class Unknown(type):
    """Stands for a name that does not exist at run time. It admits any value, as Any does."""

    def __getattr__(cls, name: str) -> Any:
        if name.startswith("_"):
            raise AttributeError(name)
        return Unknown(name, (), {})

    def __getitem__(cls, _: object) -> Any:
        return cls

    def __or__(cls, other: Any) -> Any:
        return typing.Union[cls, other]

    def __ror__(cls, other: Any) -> Any:
        return typing.Union[other, cls]


@functools.lru_cache(256)
def _imports(module: types.ModuleType) -> dict[str, str]:
    """For each name that the module's source imports, executed or not: its dotted path."""
    paths = {}
    with contextlib.suppress(OSError, TypeError, SyntaxError, ImportError, ValueError):
        for node in ast.walk(ast.parse(inspect.getsource(module))):
            if isinstance(node, ast.ImportFrom):
                source = importlib.util.resolve_name("." * node.level + (node.module or ""), module.__package__)
                paths.update({one.asname or one.name: f"{source}.{one.name}" for one in node.names})
            elif isinstance(node, ast.Import):
                paths.update({one.asname: one.name for one in node.names if one.asname})
    return paths


def _missing(name: str, module: types.ModuleType | None) -> Any:
    """Looks only in modules that are loaded: an import under TYPE_CHECKING is often circular or slow."""
    known = _imports(module).get(name) if module else None
    guesses = ["hillock.Context"] if name == "Context" else [name, f"collections.abc.{name}", f"typing.{name}"]
    for path in [known] if known else guesses:
        source, _, last = path.rpartition(".")
        if (found := sys.modules.get(path) or getattr(sys.modules.get(source), "__dict__", {}).get(last)) is not None:
            return found
    return Unknown(name, (), {})


def _evaluated(annotation: Any, space: dict[str, Any], local: dict[str, Any], extras: bool) -> Any:
    def unquoted(hint: Any) -> Any:  # before 3.11 Python leaves the text in list["Tree"] as it is
        if isinstance(hint, str):
            return eval(hint, space, local)
        kind, inner = typing.get_origin(hint), typing.get_args(hint)
        maker: Any = typing.Union if kind in UNIONS else kind if kind in LISTS or kind in DICTS else None
        return maker[tuple(map(unquoted, inner))] if maker and inner else hint
    holder = type("Holder", (), {"__annotations__": {"it": annotation}})
    while True:
        try:
            return unquoted(typing.get_type_hints(holder, space, local, extras)["it"])
        except NameError as error:
            if not (name := re.search(r"'(\w+)'", str(error))) or name[1] in local:
                raise
            local[name[1]] = _missing(name[1], sys.modules.get(space.get("__name__", "")))
        except (TypeError, AttributeError):  # valid only for type checkers, such as a subscript that the class does not support
            return Unknown(str(annotation), (), {})


def read_hints(thing: Any, extras: bool = False) -> dict[str, Any]:
    """The hints of a function or a class, as far as their names are defined by now."""
    hints = {}
    for owner in reversed(thing.__mro__) if inspect.isclass(thing) else [thing]:
        space = getattr(owner, "__globals__", None) or getattr(sys.modules.get(getattr(owner, "__module__", "")), "__dict__", {})
        local = {one.__name__: one for one in getattr(owner, "__type_params__", ())}
        if inspect.isclass(owner):
            local.update({name: one for name, one in vars(owner).items() if isinstance(one, type) and name not in space})
            local[owner.__name__] = owner
        for name, annotation in annotations_of(owner).items():
            hints[name] = _evaluated(annotation, space, local, extras)
    return hints


hints_of = functools.lru_cache(1024)(read_hints)


def limits_of(annotated_hints: Callable[[], dict[str, Any]]) -> dict[str, Callable[[Any], Any]]:
    """A check for each argument with constraints of pydantic 2, such as PositiveInt."""
    def limited(hint: Any) -> bool:
        makers = [type(note).__module__ for note in getattr(hint, "__metadata__", ())]
        return any(maker.startswith(("pydantic", "annotated_types")) for maker in makers) or any(map(limited, typing.get_args(hint)))
    adapter = getattr(sys.modules.get("pydantic"), "TypeAdapter", None)
    return {name: adapter(hint).validate_python for name, hint in annotated_hints().items() if limited(hint)} if adapter else {}


def name_of(hint: Any) -> str:
    """The same in every version of Python, however the hint was written."""
    origin, inner = typing.get_origin(hint), typing.get_args(hint)
    if origin in UNIONS:
        return " | ".join(map(name_of, inner))
    if origin:
        return name_of(origin) + (f"[{', '.join(map(name_of, inner))}]" if inner else "")
    return "None" if hint is NONE else "..." if hint is ... else getattr(hint, "__name__", repr(hint).removeprefix("typing."))


def filled(hint: Any, generic: Any) -> Any:
    """list[T] inside of Box[int] is list[int]."""
    if not (given := dict(zip(getattr(typing.get_origin(generic), "__parameters__", ()), typing.get_args(generic)))):
        return hint
    if typing.get_origin(hint) and getattr(hint, "__parameters__", ()):
        return hint[tuple(given.get(one, Any) for one in hint.__parameters__)]
    return given.get(hint, hint)


def parts_of(hint: Any, seen: set[int] | None = None) -> Iterator[Any]:
    """The hint and all hints inside of it."""
    seen = set() if seen is None else seen
    if id(hint) not in seen:
        seen.add(id(hint))
        yield hint
        inner = [*typing.get_args(hint), getattr(hint, "__supertype__", None), getattr(hint, "__value__", None)]
        for one in [*inner, *(hints_of(hint).values() if isinstance(hint, type) and hasattr(hint, "__total__") else ())]:
            yield from parts_of(one, seen)


def is_ambiguous(hint: Any) -> bool:
    """Whether it has a union in which a plain list or dict could be mistaken for the JSON form of another member."""
    unions = [set(typing.get_args(part)) - {NONE} for part in parts_of(hint) if typing.get_origin(part) in UNIONS]
    return any(len(members) > 1 and not members <= {int, float, str, bool} for members in unions)


def descendants(kind: type) -> Iterator[type]:
    """The class and its subclasses that are loaded."""
    yield kind
    for child in reversed(type.__subclasses__(kind)):
        yield from descendants(child)
