"""`--reload`: a process that runs the worker, and starts it again when a module of the application changes.

This process never imports the application, so no error in it can end this process. The worker and its children write the paths of
their modules to a pipe."""

from __future__ import annotations

import contextlib
import glob
import importlib.util
import os
import select
import signal
import sys
import sysconfig
import time
import traceback
from typing import Any

from .._loops._green import spawn
from ._spawn import Spawned, describe_exit

POLL = 0.25  # seconds


class Reporter:
    """The end in a worker process. It also reports the modules that a function imports later."""

    def __init__(self, pipe: int) -> None:
        os.set_inheritable(pipe, False)
        self.pipe, self.seen = pipe, set[str]()
        self.installed = tuple(os.path.join(sysconfig.get_path(name), "") for name in ("stdlib", "purelib", "platlib"))

    def report(self, error: BaseException | None = None) -> None:
        """A module whose import has failed is not in sys.modules: it is found in the traceback of `error`."""
        paths = []
        for module in list(sys.modules.values()):
            with contextlib.suppress(AttributeError):
                paths.append(object.__getattribute__(module, "__file__"))  # which does not load a lazy module
        errors = []
        while error and error not in errors:
            errors.append(error)
            paths += [frame.f_code.co_filename for frame, _ in traceback.walk_tb(error.__traceback__)]
            paths += [error.filename] if isinstance(error, SyntaxError) else []
            error = error.__cause__ or error.__context__
        for path in {path for path in paths if isinstance(path, str)} - self.seen:
            self.seen.add(path)
            if not path.startswith(self.installed):
                os.write(self.pipe, os.fsencode(os.path.abspath(path)) + b"\0")

    def follow(self) -> None:
        def work() -> None:
            while True:
                self.report()
                time.sleep(2 * POLL)
        spawn(work, "hillock reload")


def _version(path: str) -> tuple[int, int, int] | None:
    try:
        status = os.stat(path)
    except OSError:
        return None
    return status.st_mtime_ns, status.st_size, status.st_ino


class Reloader:
    def __init__(self, options: dict[str, Any]) -> None:
        self.reader, self.writer = os.pipe()
        self.options = {**options, "reload_pipe": self.writer}
        self.versions: dict[str, tuple[int, int, int] | None] = {}
        self.partial, self.started_ns, self.signals = b"", 0, 0
        self.worker: Spawned | None = None

    def changes(self) -> list[str]:
        """Waits for up to POLL seconds, and returns the files that have changed since the last call."""
        if select.select([self.reader], [], [], POLL)[0]:
            *paths, self.partial = (self.partial + os.read(self.reader, 1 << 20)).split(b"\0")
            for path in set(map(os.fsdecode, paths)) - self.versions.keys():
                version = _version(path)  # it may have been edited between its import and its report
                self.versions[path] = None if version and self.started_ns < version[0] <= time.time_ns() else version
        changed = {path: version for path, old in self.versions.items() if (version := _version(path)) != old}
        self.versions.update(changed)
        for path in changed:  # bytecode is matched to its source by size and whole seconds, which a quick edit leaves the same
            with contextlib.suppress(OSError, NotImplementedError):
                os.unlink(importlib.util.cache_from_source(path))
        return sorted(changed)

    def neighbours(self) -> set[str]:
        """A worker that has failed may need a module that does not exist yet."""
        folders = {os.getcwd(), *(os.path.dirname(path) for path in self.versions)}
        return {path for folder in folders for path in glob.glob(os.path.join(glob.escape(folder), "*.py"))}

    def on_signal(self, number: int, _: object) -> None:
        self.signals += 1
        if self.signals > 1:
            signal.signal(number, signal.SIG_DFL)
            signal.raise_signal(number)

    def wait_for_change(self, worker: Spawned) -> list[str]:
        """Empty if this process should end."""
        before: set[str] | None = None
        while not self.signals and worker.poll() != 0:
            if changed := self.changes() or (sorted(self.neighbours() - before) if before is not None else []):
                return changed
            if worker.returncode and before is None:
                before = self.neighbours()
                print(f"hillock: the worker {describe_exit(worker.returncode)}; waiting for a file to change", file=sys.stderr)
        return []

    def run(self) -> int:
        for number in (signal.SIGINT, signal.SIGTERM):
            signal.signal(number, self.on_signal)
        while not self.signals:
            self.started_ns = time.time_ns()
            worker = Spawned("_supervisor", [self.options], [self.writer])
            if changed := self.wait_for_change(worker):
                print(f"hillock: {changed[0]} has changed; restarting the worker", file=sys.stderr)
            worker.terminate()
            while worker.poll() is None:
                self.changes()
            worker.kill_all()
            if not changed:
                break
        return 0
