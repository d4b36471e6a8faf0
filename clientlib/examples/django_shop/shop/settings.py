"""Settings for a demonstration: there is no login, and the secret key is public."""

import os

SECRET_KEY = "only for this example"
ALLOWED_HOSTS = ["127.0.0.1", "localhost"]
ROOT_URLCONF = "shop.urls"
INSTALLED_APPS = ["orders"]
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": os.environ.get("SHOP_DATABASE", "shop.sqlite3"),
                         "OPTIONS": {"timeout": 30},
                         "TEST": {"NAME": "test_shop.sqlite3"}}}  # in memory, a table that another thread has locked fails at once
DEFAULT_AUTO_FIELD = "django.db.models.BigAutoField"
USE_TZ = True
LOGGING = {
    "version": 1,
    "disable_existing_loggers": False,
    "formatters": {"tasks": {"format": "%(levelname)s task=%(hillock_task)s %(message)s"}},
    "handlers": {"console": {"class": "logging.StreamHandler", "formatter": "tasks"}},
    "root": {"handlers": ["console"], "level": "INFO"},
}
