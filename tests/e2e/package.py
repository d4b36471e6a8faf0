"""What the tests of the Python package share: the package of this checkout, and programs that use it."""

import contextlib
import functools
import importlib
import logging
import os
import pathlib
import subprocess
import sys
import textwrap
import types
from collections.abc import Callable, Iterator

from broker import RUN, Process, Skip, contains, equal

ROOT = pathlib.Path(__file__).resolve().parents[2]
os.environ["PYTHONPATH"] = str(ROOT / "clientlib/python")
sys.path.insert(0, os.environ["PYTHONPATH"])
hillock = importlib.import_module("hillock")
logging.getLogger("hillock").addHandler(logging.NullHandler())


@contextlib.contextmanager
def raises(name: str, words: str = "") -> Iterator[None]:
    try:
        yield
    except hillock.Error as error:
        equal(error.name, name, str(error))
        contains(error.text, words)
    else:
        raise AssertionError(f"no {name} was raised")


@contextlib.contextmanager
def refused(kind: type[BaseException], words: str = "") -> Iterator[None]:
    try:
        yield
    except kind as error:
        contains(str(error), words)
    else:
        raise AssertionError(f"no {kind.__name__} was raised")


@functools.cache
def python_with(*modules: str) -> str:
    """An interpreter that has these packages: this one, or Debian's, for which tools/setup.sh installs them."""
    check = f"import importlib.util, sys; sys.exit(not all(map(importlib.util.find_spec, {modules!r})))"
    for python in (sys.executable, "/usr/bin/python3"):
        if os.path.exists(python) and subprocess.run([python, "-c", check], check=False).returncode == 0:
            return python
    raise AssertionError(f"no Python has {', '.join(modules)}: run tools/setup.sh full")


def continue_with(find_python: Callable[[], object]) -> None:
    """Runs this test program in another interpreter, or skips it if there is none."""
    try:
        python = str(find_python())
    except Skip as why:
        print(f"skipped {pathlib.Path(sys.argv[0]).stem}: {why}")
        sys.exit(77)

    if python not in (sys.executable, os.environ.get("CONTINUED_WITH")):
        os.execve(python, [python, "-B", str(RUN), *sys.argv], {**os.environ, "CONTINUED_WITH": python})


def context_with(payload: bytes, headers: dict[str, str]) -> object:
    """As much of a Context as a function's handler reads."""
    return types.SimpleNamespace(payload=payload, headers=headers, _job=types.SimpleNamespace(value_notes=None))


def program(url: str, source: str) -> Process:
    return Process([sys.executable, "-c", textwrap.dedent(source)], env={**os.environ, "HILLOCK_URL": url})
