"""Says whether the program may get a Context from `current_task`, which a function's parameters do not show.

The answer only decides when asyncio is wrapped. A needless yes costs CPU time. After a wrong no, the first use of steps wraps it."""

from __future__ import annotations

import dis
import functools
import re
import sys
import types
import warnings
from collections.abc import Iterator
from typing import Any

from . import is_tracking

_PACKAGE_NAME = __name__.rsplit(".", 2)[0]
_SEARCHED_FILE = "<searched by hillock>"
_MENTION = re.compile(rb"current_task(?<!asyncio\.current_task)")


def _globals_of(module_name: str) -> dict[str, Any]:
    module = sys.modules.get(module_name)
    is_plain = type(module) is types.ModuleType  # noqa: E721 (`isinstance` would accept a lazy module, and `vars` would load it)
    return vars(module).copy() if is_plain else {}


def _python_file(names: dict[str, Any]) -> str:
    path = names.get("__file__")
    return path if isinstance(path, str) and path.endswith((".py", ".pyc")) else ""


@functools.lru_cache(None)
def _mentions(path: str) -> tuple[bool, bool]:
    """Whether the file may mention `current_task`, and whether it may mention this package."""
    try:
        with open(path, "rb") as file:
            text = file.read()
    except (OSError, ValueError):  # such as a module in an archive
        return True, True
    return bool(_MENTION.search(text)), b"hillock" in text


def _imports_unseen_code(code: types.CodeType) -> bool:
    """Whether this code may import a module that is not loaded yet."""
    names: dict[str, Any] = {}
    for one in dis.get_instructions(code):
        if one.opname == "IMPORT_NAME":
            names = _globals_of(one.argval)
            if not names:
                return True
        elif one.opname == "IMPORT_FROM" and one.argval not in names:
            return True
    return "import_module" in code.co_names or "__import__" in code.co_names


def _code_inside(code: types.CodeType) -> Iterator[types.CodeType]:
    for value in code.co_consts:
        if isinstance(value, types.CodeType):
            yield value
            yield from _code_inside(value)


@functools.lru_cache(None)
def _imports_late(path: str) -> bool:
    """Whether a function in this file may import code that cannot be searched yet."""
    # The import has shown the compiler's warnings already. `catch_warnings` would also hide those of other threads.
    warnings.filterwarnings("ignore", module=_SEARCHED_FILE)
    try:
        with open(path, "rb") as file:
            module = compile(file.read(), _SEARCHED_FILE, "exec", dont_inherit=True)
    except (OSError, SyntaxError, ValueError):  # such as a compiled file
        return True
    return any(map(_imports_unseen_code, _code_inside(module)))


def _may_call_it(names: dict[str, Any]) -> bool:
    """Other packages have a `current_task` too. So the module must also name this one, or have got it from another module."""
    path = _python_file(names)
    names_function, names_package = _mentions(path) if path else (True, False)
    if not names_function:
        return names_package and _imports_late(path)

    package = sys.modules[_PACKAGE_NAME]
    function = package.current_task
    return names_package or any(value is package or value is function for value in names.values())


@functools.lru_cache(1)  # each function of an app asks
def _any_may_call_it(module_names: tuple[str, ...]) -> bool:
    others = (name for name in module_names if not f"{name}.".startswith(f"{_PACKAGE_NAME}."))
    return any(_may_call_it(_globals_of(name)) for name in others)


def may_call_current_task(module_name: str) -> bool:
    """`module_name` is the module of a function. If that has no Python file, as in a notebook, nothing is known of its code."""
    path = _python_file(_globals_of(module_name))
    return is_tracking() or not path or _imports_late(path) or _any_may_call_it(tuple(sys.modules.copy()))
