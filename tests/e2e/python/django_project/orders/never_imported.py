"""No payload may make a worker import this module."""

import sys

from django.tasks import task

print("never_imported was imported", file=sys.stderr, flush=True)


@task
def hidden(name):
    return name
