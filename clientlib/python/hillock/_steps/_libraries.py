"""The manual's rule that an asyncio task is no branch while it runs only the code of an installed library, such as for a connection.

Nothing else tells such a task from a branch that has yet to take its first step. If it does take one, it is late; see _late.py."""

from __future__ import annotations

import asyncio
import functools
import inspect
import os
import pathlib
import traceback
from collections.abc import Iterable
from types import CodeType

INSTALLED = ("site-packages", "dist-packages")


def _folder(code: CodeType) -> str:
    """As code objects have it. In a frozen program, that differs from the path of the module."""
    return os.path.dirname(code.co_filename)


STEPS = os.path.join(_folder(_folder.__code__), "")
PACKAGE = os.path.join(os.path.dirname(_folder(_folder.__code__)), "")
ASYNCIO = os.path.join(_folder(asyncio.AbstractEventLoop.close.__code__), ""), os.path.join(PACKAGE, "_tracking", "")  # with its wrappers


@functools.lru_cache(1024)
def _installed_package(file: str) -> str:
    """Empty for code that is not installed."""
    parts = pathlib.PurePath(file).parts
    return next((name for folder, name in reversed(list(zip(parts, parts[1:]))) if folder in INSTALLED), "")


def packages_of_caller() -> set[str]:
    """The handler may be installed too."""
    return {_installed_package(frame.f_code.co_filename) for frame, _ in traceback.walk_stack(inspect.currentframe())}


def is_branch(codes: list[CodeType], own_packages: set[str]) -> bool:
    """`codes`: of the coroutines that a task is in. One that runs only asyncio, as in `to_thread`, works for whoever has started it."""
    beyond_asyncio = [code.co_filename for code in codes if not code.co_filename.startswith(ASYNCIO)]
    packages = (_installed_package(file) for file in beyond_asyncio if not file.startswith(PACKAGE))
    return not beyond_asyncio or any(not package or package in own_packages for package in packages)


def is_installed(codes: list[CodeType]) -> bool:
    """True if one of these belongs to an installed library other than this one."""
    return any(_installed_package(code.co_filename) for code in codes if not code.co_filename.startswith(PACKAGE))


def waits_in_library(codes: list[CodeType], own_packages: set[str]) -> bool:
    """True if a library has called the last of these, and not all installed code among them is the handler's own."""
    foreign = [code for code in codes if _installed_package(code.co_filename) not in own_packages]
    return is_installed(codes[-2:]) and is_installed(foreign)


def is_started_by_package(codes: list[CodeType]) -> bool:
    return bool(codes) and codes[0].co_filename.startswith(PACKAGE)


def serves_steps(codes: Iterable[CodeType]) -> bool:
    """True for a task of this folder, which may share a loop with the handler."""
    return any(code.co_filename.startswith(STEPS) for code in codes)
