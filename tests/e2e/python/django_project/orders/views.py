"""Views that enqueue a task inside atomic() and read its result. This module is also the URLconf."""

from django.db import transaction
from django.http import JsonResponse
from django.tasks import task
from django.urls import path

from .models import Order
from .tasks import confirm


@task
def beside_a_view():
    return "found"


def order(request):
    try:
        with transaction.atomic():
            made = Order.objects.create(price=int(request.POST["price"]))
            result = confirm.enqueue(made.id)
            if made.price <= 0:
                raise ValueError("the price must be positive")
    except ValueError:
        return JsonResponse({"task": result.id}, status=400)
    return JsonResponse({"task": result.id}, status=201)


async def state(request, id):
    result = await confirm.aget_result(id)
    return JsonResponse({"status": result.status, "args": result.args})


urlpatterns = [path("orders", order), path("tasks/<id>", state)]
