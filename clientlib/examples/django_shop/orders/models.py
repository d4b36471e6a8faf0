"""The one table of the shop."""

from django.db import models


class Order(models.Model):
    price = models.DecimalField(max_digits=8, decimal_places=2)
    state = models.CharField(max_length=16, default="new")  # new, confirmed, shipped
    shipped_on = models.DateField(null=True)
