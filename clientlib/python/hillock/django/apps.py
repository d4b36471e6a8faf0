"""The Django application, which only provides the command hillock_worker."""

# mypy: disable-error-code="import, misc"

from django.apps import AppConfig


class HillockConfig(AppConfig):
    name = "hillock.django"
    label = "hillock"
