"""The HTTP requests and commands that release 0.3.0 added. ../surface.py runs them, and released.answers has the form of the answers."""

import pathlib
import runpy

lines = runpy.run_path(str(pathlib.Path(__file__).parents[1] / "fafac3c/steps.py"))["lines"]


def flow_control(site):
    site.request("POST /v1/queues/sms?key-concurrency=2&key-rate=1/d&fair=key&history=1h&history-payload=all&dedup-window=1h")
    site.request("POST /v1/queues/sms/limit?pattern=big-*&concurrency=10&rate=100/s&burst=5&weight=3")
    site.beside("work sms --name sender --exec cat")
    site.values["done"] = site.request("POST /v1/submit/sms?flow-key=acme&cost=1&header=customer=17&wait=50s", "hello")["id"]
    site.values["held"] = site.request("POST /v1/submit/sms?flow-key=acme", "hello")["id"]
    site.until(lambda: any(row.get("done") for row in site.request("GET /v1/activity?queue=sms", record=False)))  # the first sample
    lines(site, """
        GET /v1/queues/sms
        GET /v1/queues/sms/keys
        GET /v1/queues/sms/demand
        GET /v1/tasks/{held}
        GET /v1/tasks/{held}/why
        GET /v1/tasks?header=customer=17&worker=sender&flow-key=acme&newest=true
        GET /v1/activity?queue=sms&last=hour
        hillock queue keys sms --flow-key big-1
        hillock queue demand sms
        hillock queue activity sms
        hillock task show {done}
        hillock export
        POST /v1/queues/sms/unlimit?pattern=big-*
        POST /v1/submit/page?unique=acme < first
        POST /v1/submit/page?unique=acme < second
        POST /v1/submit/page?latest=home&cancel-running < hello
        POST /v1/schedules/nightly?every=1d&type=page&debounce=doc&delay=1m&flow-key=acme < hello
        hillock schedule show nightly
    """)
    site.command("apply -f - --dry-run", '{"version": 1, "queues": [{"name": "applied", "concurrency": 5}]}')


def repairs(site):
    site.values["later"] = site.request("POST /v1/submit/page?debounce=doc&delay=1h&debounce-max=2h", "hello")["id"]
    site.request("POST /v1/submit/page?after={held}", "hello")
    site.beside("work broken --exec 'exit 100'")
    site.values["dead"] = site.request("POST /v1/submit/broken?wait=50s", "hello")["id"]
    lines(site, """
        GET /v1/tasks/{held}/graph
        hillock task graph {held}
        POST /v1/tasks/{later}/run-now
        POST /v1/tasks/{later}/move?target=other
        GET /v1/tasks/{later}
        POST /v1/tasks/move?queue=other&target=third&dry-run
        POST /v1/tasks/move?queue=other&target=third&yes
        POST /v1/tasks/{done}/rerun < corrected
        DELETE /v1/dlq/{dead}
        GET /v1/tasks/{dead}
        POST /v1/tasks/{done}/erase
        GET /v1/tasks/{done}
        POST /v1/tasks/erase?queue=third&yes
        POST /v1/compact
    """)


def owners(site):
    site.token = site.request("POST /v1/principals/ops?admin&with-token")["secret"]
    lines(site, """
        POST /v1/topics/billing?pattern=order.*
        GET /v1/topics
        GET /v1/queues/billing
    """)


def steps(site):
    site.documented_metrics()
    site.start("alone")
    site.routes()
    flow_control(site)
    repairs(site)
    site.metrics("broker")
    site.metrics("gateway")
    owners(site)
