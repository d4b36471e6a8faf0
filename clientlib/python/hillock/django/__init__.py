"""Runs the tasks of Django 6's `django.tasks` on Hillock.

    INSTALLED_APPS = [..., "hillock.django"]
    TASKS = {"default": {"BACKEND": "hillock.django.backend.Backend", "OPTIONS": {"OUTBOX": "default"}}}

Start a worker with `python manage.py hillock_worker`. See docs/guides/python/django.md."""
