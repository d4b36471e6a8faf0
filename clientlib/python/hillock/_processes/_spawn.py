"""Starts a Python process that cannot outlive this one, and kills it together with the processes that it has started.

1. The process is a new interpreter, not a fork: it inherits no connection, lock or thread.
2. It leads a session of its own, so a signal to this process group does not reach it.
3. It holds the read end of a pipe, the lifeline. When the write end closes, however this process has ended, Linux sends SIGKILL to its
   whole process group. That needs neither the GIL nor a helper process. On other systems a thread does it."""

from __future__ import annotations

import contextlib
import fcntl
import glob
import importlib.util
import os
import signal
import sys
import threading
import types
from collections.abc import Sequence
from typing import TYPE_CHECKING

from .._loops._green import native_close

if TYPE_CHECKING:
    import subprocess
else:  # a copy of its own: gevent's replacement works only in the main thread, and disables the original
    subprocess = importlib.util.module_from_spec(importlib.util.find_spec("subprocess"))
    subprocess.__loader__.exec_module(subprocess)
    subprocess.os = types.SimpleNamespace(**{**vars(os), "close": native_close})  # Popen waits until it has closed a pipe

SET_SIGNAL: int | None = getattr(fcntl, "F_SETSIG", None)
FLAG_LETTERS = {"optimize": "O", "debug": "d", "dont_write_bytecode": "B", "no_site": "S", "no_user_site": "s", "ignore_environment": "E",
                "isolated": "I", "safe_path": "P", "verbose": "v", "bytes_warning": "b", "quiet": "q"}  # by the name in sys.flags
# With -c there is no main module that `multiprocessing` would import again.
BOOTSTRAP = ("import sys; sys.path[:] = {path!r}; from hillock._processes import _spawn, {module}; "
             "_spawn.hold({lifeline}); sys.exit({module}.main(*{args!r}))")


def _interpreter_options() -> list[str]:
    """Those of this process, for the command line of another."""
    options = [f"-{letter * count}" for flag, letter in FLAG_LETTERS.items() if (count := getattr(sys.flags, flag, 0))]
    options += [f"-W{option}" for option in sys.warnoptions]
    for name, value in getattr(sys, "_xoptions", {}).items():  # documented, in spite of its name
        options.append(f"-X{name}" if value is True else f"-X{name}={value}")
    if getattr(sys.__stdout__, "write_through", False):
        options.append("-u")
    return options


def hold(lifeline: int) -> None:
    """Runs first in the new process."""
    def watch() -> None:
        os.read(lifeline, 1)
        os.killpg(0, signal.SIGKILL)
    os.set_inheritable(lifeline, False)
    if SET_SIGNAL is None:
        threading.Thread(target=watch, name="hillock lifeline", daemon=True).start()


def _descendants(pid: int) -> list[int]:
    found = [pid]
    for parent in found:
        for path in glob.glob(f"/proc/{parent}/task/*/children"):
            with contextlib.suppress(OSError), open(path, "rb") as file:
                found += map(int, file.read().split())
    return found[1:]


def describe_exit(status: int) -> str:
    """For a return code of `subprocess`."""
    if status >= 0:
        return f"exited with status {status}"
    try:
        name = signal.Signals(-status).name
    except ValueError:
        name = f"signal {-status}"
    return f"was killed by {name}" + " (out of memory?)" * (name == "SIGKILL")


class Spawned(subprocess.Popen):  # type: ignore[type-arg]
    """Runs `main(*args)` of a module of this folder. `args` are literals, and the process inherits the descriptors `fds`."""

    def __init__(self, module: str, args: Sequence[object], fds: Sequence[int]) -> None:
        theirs, ours = os.pipe()
        self.lifeline = open(ours, "wb", buffering=0)
        try:
            code = BOOTSTRAP.format(path=list(map(str, sys.path)), module=module, lifeline=theirs, args=tuple(args))
            super().__init__([sys.executable, *_interpreter_options(), "-c", code], stdin=subprocess.DEVNULL, pass_fds=[theirs, *fds],
                             start_new_session=True)
            if SET_SIGNAL is not None:
                fcntl.fcntl(theirs, fcntl.F_SETOWN, -self.pid)
                fcntl.fcntl(theirs, SET_SIGNAL, signal.SIGKILL)
                fcntl.fcntl(theirs, fcntl.F_SETFL, os.O_ASYNC)
        except BaseException:
            self.lifeline.close()
            raise
        finally:
            native_close(theirs)

    def kill_all(self) -> None:
        """Kills its process group. While it lives, descendants that have left the group are found and killed too."""
        if not self.lifeline.closed:
            for pid in (*(_descendants(self.pid) if self.returncode is None else ()), -self.pid):
                with contextlib.suppress(ProcessLookupError, PermissionError):
                    os.kill(pid, signal.SIGKILL)
            self.lifeline.close()
