"""One task for each part of the contract of django.tasks."""

import os
import pathlib
import sys
import time

from django.db import connection
from django.dispatch import receiver
from django.tasks import task
from django.tasks.signals import task_finished, task_started

from .models import Order


class Declined(Exception):
    pass


@receiver([task_started, task_finished])
def report(sender, task_result, **_):
    print(f"signal {sender.__name__} {task_result.id} {task_result.status} {len(task_result.errors)}", file=sys.stderr, flush=True)


@task
def confirm(order_id):
    return Order.objects.filter(id=order_id).update(confirmed=True)


@task
def echo(*args, **kwargs):
    return args, kwargs


@task(queue_name="mail")
async def count_orders():
    return await Order.objects.acount()


@task
def fail(how, padding=""):
    if how == "result":
        return object()
    raise Declined("no credit") if how == "own" else KeyError(how)


@task(takes_context=True)
def introspect(context, fail_before=0, crash_before=0):
    if context.attempt < fail_before:
        raise Declined() if context.attempt == 1 else KeyError(context.attempt)
    if context.attempt < crash_before:
        os._exit(1)
    return [context.task_result.id, context.attempt, context.task_result.status, len(context.task_result.errors)]


@task
def wait_for_file(name):
    while not os.path.exists(name):
        time.sleep(0.01)


@task
def break_connection():
    Order.objects.count()
    connection.connection.close()  # as a server does, without Django's knowledge


@task(backend="immediate")
def from_another_backend():
    return "ran"


def not_a_task(name):
    pathlib.Path(name).touch()
