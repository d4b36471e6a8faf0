"""Prepares a process of the worker command: it imports the apps that the command line names, and gives logging a default."""

from __future__ import annotations

import importlib
import logging
import os
import sys
import traceback

from .. import _django
from .._net._link import log
from .._worker import _running
from ..app import App

LOG_FORMAT = "%(asctime)s %(levelname)s [%(process)d] %(name)s: %(message)s"


class DefaultLevel(int):
    """Marks the root logger's level as the default. The mark is gone once the application sets a level, even the same one."""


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


def _select(apps: list[App], queues: list[str], functions: list[str]) -> list[App]:
    """Removes the functions that neither list selects, and returns the apps that still have one.

    Periodic tasks stay declared. Otherwise this worker would remove the schedules of the functions that other workers serve."""
    by_queue, by_name = {}, {}
    for app in apps:
        for name, (function, _) in app._functions.items():
            by_queue[function.service] = {function.service, function._options.get("queue") or function.service}
            by_name[function.service] = {function.service, name}
    chosen: set[str] = set()
    for kind, wanted, names in (("queue", queues, by_queue), ("function", functions, by_name)):
        if unknown := set(wanted).difference(*names.values()):
            known = ", ".join(sorted(set().union(*names.values())))
            raise StartError(f"--{kind}s: there is no {kind} {min(unknown)!r}; choose from {known}")
        chosen.update(service for service in names if names[service].intersection(wanted))
    for app in apps:
        app._functions = {name: pair for name, pair in app._functions.items() if pair[0].service in chosen}
    return [app for app in apps if app._functions]


def load(targets: list[str], queues: list[str], functions: list[str]) -> list[App]:
    if logging.root.level == logging.WARNING:
        logging.root.setLevel(DefaultLevel(logging.WARNING))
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
    return _select(apps, queues, functions) if queues or functions else apps


def set_up_output(level: str | None) -> None:
    """The handler is the last resort, so any logging configuration of the application replaces it, even a later one."""
    setattr(logging, "lastResort", handler := logging.StreamHandler())
    handler.setFormatter(WithTask(LOG_FORMAT))
    log.disabled = False  # it is older than the application's configuration, so disable_existing_loggers has disabled it
    if level or (isinstance(logging.root.level, DefaultLevel) and not logging.root.handlers and not _django.configures_logging()):
        logging.root.setLevel((level or "info").upper())
    if hasattr(sys.stdout, "reconfigure"):  # a killed process does not flush
        sys.stdout.reconfigure(line_buffering=True)
