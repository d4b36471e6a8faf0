"""A script is the module `__main__` in its own process, and has another name in the processes that import it. This relates the two.

Nothing here imports anything: importing a script that is running would define its classes a second time."""

from __future__ import annotations

import functools
import os
import sys

MAIN = ("__main__", "__mp_main__")  # the second is the name in a child of multiprocessing


@functools.lru_cache(16)
def _name_of_file(path: str) -> str:
    folder, file = os.path.split(os.path.abspath(path))
    parts = [os.path.splitext(file)[0]]
    while os.path.basename(folder) and os.path.isfile(os.path.join(folder, "__init__.py")):
        folder, package = os.path.split(folder)
        parts.insert(0, package)
    return ".".join(parts) if all(map(str.isidentifier, parts)) else ""


def script_name(module: str) -> str:
    """The name by which the script would be imported. Empty if `module` is no script, or has no file, as in a notebook."""
    if module not in MAIN:
        return ""

    main = sys.modules.get(module)
    path = getattr(main, "__file__", None)
    name: str = getattr(getattr(main, "__spec__", None), "name", "") or (_name_of_file(path) if isinstance(path, str) else "")
    return "" if name in MAIN else name


def _names(script: str) -> list[str]:
    """The script pkg/shop.py is pkg.shop, or shop for a program in its own folder."""
    return [script, script.rpartition(".")[2]] if script else []


def local_name(module: str) -> str:
    """The name that a module of another process has here: `__main__` if it is this process's script and was not also imported."""
    if module in sys.modules:
        return module
    return next((main for main in MAIN if module in _names(script_name(main))), module)


def local_class_name(name: str) -> str:
    """For MODULE.CLASS of another process."""
    for module in _names(script_name("__main__")):
        if name.startswith(f"{module}.") and module not in sys.modules:
            return "__main__" + name[len(module):]
    return name


def places(module: str, script: str) -> list[str]:
    """The modules that may have a class of another process, best first. `script` is the `script_name` of `module` there."""
    if module not in MAIN:
        return [local_name(module)]
    if script == script_name("__main__"):
        return ["__main__"]
    return [*map(local_name, _names(script)), "__main__"]  # two scripts may each define the class
