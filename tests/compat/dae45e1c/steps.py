"""The HTTP requests and commands that release 0.4.0 added. ../surface.py runs them, and released.answers has the form of the answers."""

import pathlib
import runpy

HERE = pathlib.Path(__file__).resolve().parent
lines = runpy.run_path(str(HERE.parent / "fafac3c/steps.py"))["lines"]


def wait_for_step(site, task, name):
    def is_suspended():
        shown = site.request(f"GET /v1/tasks/{task}", record=False)
        return shown["state"] == "scheduled" and any(step["name"] == name for step in shown.get("steps", []))

    site.until(is_suspended)


def submit_order(site, name):
    order = f'{{"order": "{name}", "rest_ms": 0, "retry_ms": 86400000}}'
    path = "POST /v1/submit/python.fulfil?retention=1h&key-window=1h"
    site.values[name] = site.request(path, order, Idempotency_Key=name)["id"]
    wait_for_step(site, site.values[name], "approval")
    return site.values[name]


def durable_steps(site):
    site.python(HERE / "workers/orders.py", "released")
    shipping, retrying = submit_order(site, "shipping"), submit_order(site, "retrying")
    site.request("POST /v1/tasks/{shipping}/send?topic=unread", '"hello"', Idempotency_Key="once")
    lines(site, """
        GET /v1/tasks/{shipping}
        GET /v1/tasks/{shipping}?steps=1
        GET /v1/tasks/{shipping}/why
        GET /v1/tasks/{shipping}/payload
        POST /v1/tasks/send?topic=approval&type=python.fulfil&key=shipping < "slow"
        hillock task send {retrying} approval --payload '"busy"'
    """)

    wait_for_step(site, shipping, "shipped")
    wait_for_step(site, retrying, "pack")
    lines(site, """
        hillock task show {shipping}
        hillock task show {retrying}
        hillock task send {retrying} refunded --payload true
        POST /v1/tasks/{retrying}/cancel
    """)

    site.until(lambda: site.request("GET /v1/tasks/{retrying}", record=False)["state"] == "cancelled")
    site.request("POST /v1/tasks/{retrying}/send?topic=approval", '"late"')
    site.request("GET /v1/tasks/99999999999/payload")


def operations(site):
    site.beside("work broken --name breaker --exec 'exit 100'")
    site.values["dead"] = site.request("POST /v1/submit/broken", "hello", record=False)["id"]
    site.until(lambda: site.request("GET /v1/tasks/{dead}", record=False)["state"] == "dead")
    lines(site, """
        GET /v1/tasks/{dead}
        hillock worker ls
        hillock worker block gpu-* --namespace default
        hillock worker ls --blocked
        POST /v1/queues/hooks?fair=key
        POST /v1/submit/hooks?flow-key=acme < hello
        POST /v1/queues/hooks/pause-key?flow-key=acme
        GET /v1/queues/hooks/keys
        POST /v1/queues/hooks/resume-key?flow-key=acme
        hillock queue pause-key hooks acme
        hillock queue resume-key hooks acme
    """)


def moves(site):
    lines(site, """
        hillock submit orders --namespace shop --payload hello
        hillock namespace pause shop --to b
        hillock namespace ls
        hillock namespace resume shop
    """)


def rights(site):
    site.token = site.request("POST /v1/principals/ops?admin&with-token")["secret"]
    lines(site, """
        POST /v1/acl?effect=allow&principal=wall&verbs=monitor&target=*
        GET /v1/acl/mine?test=control:hooks
        hillock acl mine --test see:hooks
    """)


def steps(site):
    site.documented_metrics()
    site.start("alone")
    site.routes()
    durable_steps(site)
    operations(site)
    site.metrics("broker")
    site.metrics("gateway")
    moves(site)
    rights(site)
