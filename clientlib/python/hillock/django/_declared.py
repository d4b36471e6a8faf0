"""Finds a declared task by the path in a payload. The path is only a key: nothing is ever imported because of it."""

# mypy: disable-error-code="import"

from __future__ import annotations

import importlib
import sys
from collections.abc import Iterable

from django.conf import settings
from django.tasks import Task

from .. import _django

DECLARED: dict[str, Task] = {}  # by module_path: the tasks that a backend of this package has validated


def import_tasks(modules: Iterable[str]) -> None:
    """The URLconf brings in the tasks that are declared beside views."""
    _django.discover()
    for module in filter(None, [getattr(settings, "ROOT_URLCONF", None), *modules]):
        importlib.import_module(module)


def _imported(path: str) -> Task | None:
    """A task of another backend, which `using(backend=...)` has sent here, is found in its module."""
    if task := DECLARED.get(path):
        return task
    members = list(getattr(sys.modules.get(path.rpartition(".")[0]), "__dict__", {}).values())
    return next((one for one in members if issubclass(type(one), Task) and one.module_path == path), None)


def find_task(path: str, modules: Iterable[str]) -> Task | None:
    if not _imported(path):
        import_tasks(modules)
    return _imported(path)
