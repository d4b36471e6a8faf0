"""Prepares a process of the worker command: it imports the apps that the command line names, and gives logging a default."""

from __future__ import annotations

import importlib
import logging
import os
import sys
import traceback

from .. import _django
from .._worker import _running
from ..app import App

LOG_FORMAT = "%(asctime)s %(levelname)s [%(process)d] %(name)s: %(message)s"


class WithTask(logging.Formatter):
    def formatMessage(self, record: logging.LogRecord) -> str:
        task = getattr(record, "hillock_task", 0)
        return super().formatMessage(record) + f" [task {task}]" * bool(task and record.name != "hillock")


class StartError(Exception):
    """The worker cannot start, or cannot go on. The text needs no traceback."""


def explain(error: BaseException) -> str:
    """The traceback from the application's first frame on."""
    if isinstance(error, StartError):
        return str(error)
    frames = error.__traceback__
    while frames and str(frames.tb_frame.f_globals.get("__name__")).partition(".")[0] in (
            "hillock", "importlib", "_frozen_importlib", "asyncio", "concurrent"):
        frames = frames.tb_next
    return "".join(traceback.format_exception(type(error), error, frames)).rstrip()


def _find(target: str) -> App:
    name, _, attribute = target.partition(":")
    if os.sep in name or (name.endswith(".py") and os.path.isfile(name)) or not all(name.split(".")):
        raise StartError(f"{target}: expected MODULE:APP with the dotted name of a module, such as shop.tasks:app")
    try:
        module = importlib.import_module(name)
    except ModuleNotFoundError as error:
        if f"{name}.".startswith(f"{error.name}."):
            raise StartError(f"{target}: there is no module {error.name!r} in {os.getcwd()} or on the Python path") from None
        raise
    apps: dict[App, str] = {value: key for key, value in vars(module).items() if issubclass(type(value), App)}
    if not attribute and len(apps) == 1:
        return next(iter(apps))
    found: object = module
    for part in attribute.split("."):
        found = getattr(found, part, None)
    if isinstance(found, App):
        return found
    problem = ("name an app" if not attribute else f"{name} has no attribute {attribute!r}" if found is None else
               f"{attribute} is of type {type(found).__name__}, not a hillock.App")
    known = ", ".join(f"{name}:{key}" for key in apps.values())
    raise StartError(f"{target}: {problem}; " + (f"the module has {known}" if apps else "the module has no hillock.App"))


def load(targets: list[str]) -> list[App]:
    sys.argv[:] = [",".join(targets)[:60]]  # the default name of a client
    if os.getcwd() not in sys.path:
        sys.path.insert(0, os.getcwd())
    _running.importing_apps = True  # so that an app.run() at the top level of a module returns
    try:
        _django.set_up()
        apps = list(dict.fromkeys(map(_find, targets)))
        _django.discover()
    finally:
        _running.importing_apps = False
    services: set[str] = set()
    for app in apps:
        if not app._functions:
            raise StartError(f"the app {app.name} has no functions; add one with @app.register")
        if (app._shared.url or os.environ.get("HILLOCK_URL", "")).startswith("mock://"):
            raise StartError("mock:// exists only inside one process, so no task could reach this worker; use `with app:` in tests")
        for function, _ in app._functions.values():
            if function.service in services:
                raise StartError(f"two apps register the function {function.service}; rename one of them")
            services.add(function.service)
    return apps


def set_up_output(level: str | None) -> None:
    """The handler is the last resort, so any logging configuration of the application replaces it, even a later one."""
    setattr(logging, "lastResort", handler := logging.StreamHandler())
    handler.setFormatter(WithTask(LOG_FORMAT))
    if level or not logging.root.handlers:
        logging.root.setLevel((level or "info").upper())
    if hasattr(sys.stdout, "reconfigure"):  # a killed process does not flush
        sys.stdout.reconfigure(line_buffering=True)
