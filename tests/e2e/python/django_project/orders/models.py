"""An order, which a task confirms."""

from django.db import models


class Order(models.Model):
    price = models.IntegerField()
    confirmed = models.BooleanField(default=False)
