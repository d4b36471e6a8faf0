"""Says whether the program may get a Context from `current_task`, which a function's parameters do not show.

The answer only decides when asyncio is wrapped. A needless yes costs CPU time. After a wrong no, the first use of steps wraps it."""

from __future__ import annotations

import functools
import os
import re
import sys
import types

_PACKAGE = os.path.join(os.path.dirname(os.path.dirname(__file__)), "")
_MENTION = re.compile(rb"current_task(?<!asyncio\.current_task)\b")


def _file_of(module_name: str) -> str:
    module = sys.modules.get(module_name)
    if type(module) is not types.ModuleType:  # noqa: E721 (`isinstance` would accept a lazy module, and `vars` would load it)
        return ""

    path = vars(module).get("__file__")
    return path if isinstance(path, str) else ""


def _may_mention_it(path: str) -> bool:
    if path.startswith(_PACKAGE) or not path.endswith((".py", ".pyc")):
        return False

    try:
        with open(path, "rb") as file:
            text = file.read()
    except (OSError, ValueError):  # such as a module in an archive
        return True
    return b"hillock" in text and bool(_MENTION.search(text))


@functools.lru_cache(1)  # each function of an app asks
def _any_may_mention_it(module_names: tuple[str, ...]) -> bool:
    return any(_may_mention_it(_file_of(name)) for name in module_names)


def may_call_current_task(module_name: str) -> bool:
    """`module_name` is the module of a function. If that has no Python file, as in a notebook, nothing is known of its code."""
    return not _file_of(module_name).endswith((".py", ".pyc")) or _any_may_mention_it(tuple(sys.modules.copy()))
