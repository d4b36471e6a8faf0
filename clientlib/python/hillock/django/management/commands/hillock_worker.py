"""`python manage.py hillock_worker`: `python -m hillock worker` for a backend of django.tasks."""

# mypy: disable-error-code="import, misc"

from __future__ import annotations

import argparse
import importlib.util
import json
import os
import sys
from typing import Any

from django.core.management.base import BaseCommand, CommandError

from ....__main__ import add_process_options, name_list, run_worker


class Command(BaseCommand):
    help = "Runs the tasks of django.tasks from Hillock, in child processes. SIGTERM or Ctrl-C lets running tasks finish."

    def add_arguments(self, parser: argparse.ArgumentParser) -> None:
        parser.add_argument("--backend", default="default", metavar="ALIAS", help="the backend in the setting TASKS (default: default)")
        parser.add_argument("-Q", "--queues", type=name_list, action="extend", default=[], metavar="NAMES",
                            help="serve only these queues, separated by commas (default: the backend's QUEUES)")
        self.process_options = add_process_options(parser)

    def handle(self, *_: Any, **options: Any) -> None:
        if not importlib.util.find_spec("django.tasks"):
            raise CommandError("django.tasks needs Django 6.0 or later; for the functions of a hillock.App, use `python -m hillock worker`")
        from django.core.exceptions import ImproperlyConfigured
        from django.tasks import task_backends

        from ..._worker import CHOICE, worker_name
        from ...backend import Backend
        try:
            if not isinstance(backend := task_backends[options["backend"]], Backend):
                raise CommandError(f'TASKS["{options["backend"]}"] does not use hillock.django.backend.Backend; choose one with --backend')

            # After a reload, the settings or the tasks may name other queues, so each new worker looks for itself.
            follows_code = options["reload"] and not options["queues"]
            queues = None if follows_code else backend.served_queues(options["queues"])
        except ImproperlyConfigured as error:
            raise CommandError(str(error)) from None
        os.environ[CHOICE] = json.dumps([backend.alias, queues, worker_name(backend)])
        sys.exit(run_worker({**{name: options[name] for name in self.process_options},
                             "targets": ["hillock.django._served:app"], "queues": [], "functions": []}))
