"""The app that each process of `manage.py hillock_worker` imports. The command leaves its choices in the environment."""

# mypy: disable-error-code="import"

import json
import os

from django.tasks import task_backends

from ._worker import CHOICE, app_for

alias, queues, name = json.loads(os.environ[CHOICE])
backend = task_backends[alias]
app = app_for(backend, backend.served_queues() if queues is None else queues, name)
