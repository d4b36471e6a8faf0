"""The command line: `python -m hillock worker MODULE:APP`."""

from __future__ import annotations

import argparse
import os
import re
import sys
from typing import Any

from ._units import parse_duration, parse_size
from .client import VERSION

DESCRIPTION = """\
Serve the functions of one or more apps in child processes.

This process holds the connection to the broker. Each child process imports the
apps and runs one plain function, or many coroutines, at a time. A child that
crashes or exceeds a task's time limit is replaced."""
EPILOG = """\
examples:
  python -m hillock worker shop.tasks:app
  python -m hillock worker shop.tasks:app mail:app --processes 8
  python -m hillock worker shop.tasks:app --queues reports,exports
  python -m hillock worker shop.tasks:app --max-tasks 1000 --max-memory 500M
  python -m hillock worker shop.tasks:app --reload

environment:
  HILLOCK_URL, HILLOCK_TOKEN_FILE, HILLOCK_PRINCIPAL, HILLOCK_VNET
                        the broker, credentials and namespace, unless the App
                        sets them
  HILLOCK_HEALTH_LISTEN
                        answer the probes /healthz and /readyz on HOST:PORT
                        or :PORT
  DJANGO_SETTINGS_MODULE
                        set up Django, and import the module "tasks" of each
                        installed application

signals:
  SIGTERM or Ctrl-C lets running tasks finish within the grace period.
  A second signal ends the worker and its child processes at once.

exit status:
  0 after a stop, 1 if the worker could not start, the broker has refused it, or
  with --until-empty the broker is unreachable or does not count the tasks,
  2 for a wrong command line, 3 if --until-empty has given up on waiting tasks"""


def _count(text: str) -> int:
    if not re.fullmatch("[0-9]+", text) or int(text) < 1:
        raise argparse.ArgumentTypeError(f"expected a whole number of 1 or more, got {text!r}")
    return int(text)


def name_list(text: str) -> list[str]:
    if not all(names := [name.strip() for name in text.split(",")]):
        raise argparse.ArgumentTypeError(f"expected names separated by commas, got {text!r}")
    return names


def _seconds(text: str) -> float:
    if (milliseconds := parse_duration(text, default_unit="s")) is None:
        raise argparse.ArgumentTypeError(f"expected seconds, or a duration such as 500ms, 2m or 1h, got {text!r}")
    return float(milliseconds / 1000)


def _size(text: str) -> int:
    if not (size := parse_size(text, default_unit="")):
        raise argparse.ArgumentTypeError(f"expected a size with a unit, such as 500M or 2G, got {text!r}")
    return max(int(size), 1)


def add_process_options(parser: argparse.ArgumentParser) -> list[str]:
    """Adds the options that `manage.py hillock_worker` also has, and returns their names."""
    names: list[str] = []

    def add(*flags: str, **how: Any) -> None:
        names.append(parser.add_argument(*flags, **how).dest)
    add("-p", "--processes", type=_count, metavar="N",
        help="plain functions that run at the same time, each in a process (default: the usable cores, within the cgroup's CPU quota)")
    add("--max-tasks", type=_count, default=0, metavar="N", help="replace a child process after N tasks and calls (default: never)")
    add("--max-memory", type=_size, default=0, metavar="SIZE",
        help="replace a child process whose resident memory exceeds SIZE, such as 500M or 2G, after a task (default: never)")
    add("--max-waiting", type=_count, default=32, metavar="N",
        help="extra processes to start while functions wait for other tasks or calls; further functions get threads (default: 32)")
    add("--grace", type=_seconds, metavar="SECONDS", help="time for running tasks to finish at a stop (default: the grace of each App)")
    add("--cancel-grace", type=_seconds, default=5.0, metavar="SECONDS",
        help="time for a cancelled function to return before its process is killed (default: 5)")
    add("--log-level", type=str.lower, choices=["debug", "info", "warning", "error"], metavar="LEVEL",
        help="debug, info, warning or error (default: info, unless the application configures logging)")
    add("--until-empty", action="store_true",
        help="exit when no task is left that could start now; fail if tasks remain and none arrives for 30 s, if the permission "
             "monitor is missing, or if the broker is unreachable for the timeout of the App")
    add("--reload", action="store_true", help="restart when a module of the application changes; for development")
    return names


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m hillock", description="Hillock for Python.")
    parser.add_argument("--version", action="version", version=VERSION)
    worker = parser.add_subparsers(metavar="COMMAND", required=True).add_parser(
        "worker", help="serve the functions of apps in child processes", description=DESCRIPTION, epilog=EPILOG,
        formatter_class=argparse.RawDescriptionHelpFormatter)
    add = worker.add_argument
    add("targets", nargs="+", metavar="MODULE:APP",
        help="a module and the name of a hillock.App in it. You can leave out :APP if the module has only one")
    add("-Q", "--queues", type=name_list, action="extend", default=[], metavar="NAMES",
        help="serve only the functions of these queues, separated by commas (default: all)")
    add("--functions", type=name_list, action="extend", default=[], metavar="NAMES",
        help="serve only these functions, as NAME or APP.NAME and separated by commas, and those that --queues selects (default: all)")
    add_process_options(worker)
    return parser


def run_worker(options: dict[str, Any]) -> int:
    if options["until_empty"] and options["reload"]:
        print("hillock: --reload keeps the worker running, so it cannot be combined with --until-empty", file=sys.stderr)
        return 2
    if os.name != "posix":
        sys.exit("hillock: child processes need Linux, macOS or another POSIX system; use app.run() here")
    if getattr(sys, "frozen", False) or "__compiled__" in globals():  # each child would run the program from its start
        sys.exit("hillock: a frozen program has no Python interpreter to start child processes with; use app.run() here")
    from ._processes import _reload, _supervisor  # they import modules that only POSIX has
    return _reload.Reloader(options).run() if options.pop("reload") else _supervisor.main(options)


def main() -> int:
    return run_worker(vars(_parser().parse_args()))


if __name__ == "__main__":
    sys.exit(main())
