"""The HTTP requests and commands that release 0.6.0 added. ../surface.py runs them, and released.answers has the form of the answers."""

import json
import pathlib
import runpy

HERE = pathlib.Path(__file__).resolve().parent
lines = runpy.run_path(str(HERE.parent / "fafac3c/steps.py"))["lines"]
wait_for_step = runpy.run_path(str(HERE.parent / "dae45e1c/steps.py"))["wait_for_step"]
wait_for_state = runpy.run_path(str(HERE.parent / "0181af9d/steps.py"))["wait_for_state"]


def same(got, want):
    assert got == want, f"got {got!r}, want {want!r}"


def cause(answer):
    return answer["error"]["reason"], answer["error"]["subject"]


def take(site, options):
    """A poll may end early without a task."""
    task = site.until(lambda: site.request(f"POST /v1/take?{options}&name=poller&lease=1h"))
    site.values.update(lease=task["lease"], taken=task["id"])
    return task


def a_task_over_http(site):
    site.request("POST /v1/submit/http.Upper?header=tenant=acme&retention=1h", "hello", record=False)
    task = take(site, "type=http.Upper&param=vram_gb=80")
    same((task["payload"], task["attempt"], task["headers"], task["lease_ms"]), ("hello", 1, {"tenant": "acme"}, 3600000))
    same(site.request("POST /v1/leases/{lease}/extend?lease=2h")["lease_ms"], 7200000)

    site.values["child"] = site.request("POST /v1/submit/http.Child?parent={lease}", "child")["id"]
    same(site.request("GET /v1/tasks/{child}", record=False)["parent"], task["id"])
    lines(site, """
        POST /v1/leases/{lease}/progress?done=0.5 < half
        POST /v1/leases/{lease}/complete < HELLO
        POST /v1/leases/{lease}/complete < HELLO
        POST /v1/leases/{lease}/extend
        POST /v1/take?type=http.Upper&wait=0
    """)
    same(site.request("GET /v1/tasks/{taken}/result", record=False), "HELLO")


def failures_over_http(site):
    """A release uses no attempt."""
    site.request("POST /v1/submit/http.Flaky?max-attempts=2&retention=1h", "flaky", record=False)
    last_attempts = []
    for outcome in "release", "fail?code=TRANSIENT&retry-after=1ms", "fail?code=PERMANENT&app-code=7":
        last_attempts.append(take(site, "queue=http.Flaky")["last_attempt"])
        site.request(f"POST /v1/leases/{{lease}}/{outcome}", "" if outcome == "release" else "no disk")
    same(last_attempts, [False, False, True])
    wait_for_state(site, "taken", "dead")


def a_cancellation_over_http(site):
    site.request("POST /v1/submit/http.Slow?retention=1h", "slow", record=False)
    take(site, "type=http.Slow")
    site.request("POST /v1/tasks/{taken}/cancel", record=False)
    site.until(lambda: site.request("POST /v1/leases/{lease}/extend", record=False)["cancelled"])
    site.request("POST /v1/leases/{lease}/release")
    wait_for_state(site, "taken", "cancelled")


def searches(site):
    site.request("POST /v1/queues/mail?length-max=1&scratch=on&selection=recent")
    site.request("POST /v1/submit/mail", "to Ann@example.com", record=False)
    same(cause(site.request("POST /v1/submit/mail", "one too many")), ("limit", "queue_length_max"))
    same(len(site.request("GET /v1/tasks?queue=mail&contains=ann@")), 1)
    lines(site, """
        GET /v1/queues/mail
        GET /v1/tasks?queue=mail&preview
        GET /v1/tasks?queue=mail&counts
        hillock task ls --queue mail --contains ann@
        hillock task ls --queue mail --counts
    """)


def repairs(site):
    order = json.dumps({"order": "refunded", "rest_ms": 0, "retry_ms": 0, "rounds": False, "races": False})
    site.values["refunded"] = site.request("POST /v1/submit/python.fulfil?retention=1h&unique=ann", order, record=False)["id"]
    site.request("POST /v1/tasks/send?topic=approval&type=python.fulfil&unique=ann", '"damaged"')
    wait_for_step(site, site.values["refunded"], "refunded")
    site.request("POST /v1/tasks/{refunded}/send?topic=refunded", "true", record=False)
    wait_for_state(site, "refunded", "dead")

    task = site.request("GET /v1/tasks/{refunded}")
    same((task["error_reason"], task["error_subject"], task["compensation"]), ("step_failed", "pack", "done"))
    same(site.request("POST /v1/tasks/{refunded}/retry?from=pack")["error"]["reason"], "compensated")
    same(site.request("POST /v1/tasks/{refunded}/rerun", record=False)["error"]["code"], "WRONG_STATE")
    lines(site, """
        GET /v1/dlq?queue=python.fulfil&held
        hillock dlq ls python.fulfil --held
        hillock dlq ls python.fulfil --preview
        hillock dlq redrive python.fulfil
        hillock task rerun {refunded}
        POST /v1/tasks/{refunded}/retry?from=charge&force
    """)


def steps(site):
    site.documented_metrics()
    site.start("alone")
    site.routes()
    site.python(HERE / "workers/orders.py", "released")
    a_task_over_http(site)
    failures_over_http(site)
    a_cancellation_over_http(site)
    searches(site)
    repairs(site)
    site.metrics("broker")
    site.metrics("gateway")
