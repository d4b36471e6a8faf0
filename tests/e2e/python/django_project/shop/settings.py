"""The test gives the port of its database, and further options of the default backend, in the environment."""

import json
import os

SECRET_KEY, ALLOWED_HOSTS, ROOT_URLCONF = "test", ["*"], "orders.views"
INSTALLED_APPS = ["hillock.django", "orders"]
DATABASES = {"default": {"ENGINE": "django.db.backends.postgresql", "NAME": "postgres", "USER": "postgres", "HOST": "127.0.0.1",
                         "PORT": os.environ["SHOP_PORT"], "OPTIONS": {"application_name": "app"}},
             "lite": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}}
BACKEND = "hillock.django.backend.Backend"
TASKS = {
    "default": {"BACKEND": BACKEND, "QUEUES": ["default", "mail"],
                "OPTIONS": {"OUTBOX": "default", **json.loads(os.environ.get("SHOP_OPTIONS", "{}"))}},
    "direct": {"BACKEND": BACKEND, "QUEUES": ["default", "mail"]},
    "patient": {"BACKEND": BACKEND, "QUEUES": [], "OPTIONS": {"NAME": "patient", "RETRY_ON": Exception, "MAX_ATTEMPTS": 3}},
    "immediate": {"BACKEND": "django.tasks.backends.immediate.ImmediateBackend"},
}
