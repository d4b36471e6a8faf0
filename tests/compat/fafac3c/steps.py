"""What programs of release 0.2.0 ask over HTTP and of the command. ../surface.py runs it; released.answers has what they were told."""

from typing import Any


def lines(site: Any, text: str) -> None:
    """Each line is a command or a request; the body of a request follows a '<'."""
    for line in map(str.strip, text.strip().splitlines()):
        if line.startswith("hillock "):
            site.command(line.removeprefix("hillock "))
        else:
            site.request(*map(str.strip, line.split("<", 1)))


def work(site: Any) -> None:
    site.beside("work demo.Upper --name upper --identity upper --exec 'echo yield one >&3; echo progress 0.5 half >&3; tr a-z A-Z'")
    site.beside("work demo.Fail --name fail --exec 'echo no disk >&2; exit 69'")
    site.beside("serve demo.Echo --name echo --exec cat --param size=3")
    site.values["done"] = site.request("POST /v1/submit/demo.Upper?wait=50s&header=a=b", "hello")["id"]
    site.values["dead"] = site.request("POST /v1/submit/demo.Fail?wait=50s", "hello")["id"]
    site.values["later"] = site.request("POST /v1/submit/mail.Send?delay=1h&priority=9", "hello", Idempotency_Key="letter")["id"]
    site.request("POST /v1/submit/mail.Send", "hello", Idempotency_Key="letter")
    site.request("POST /v1/submit/mail.Send", "a\nb\nc\n", Content_Type="application/x-ndjson")
    site.request("POST /v1/submit/demo.Upper?wait=50s", "a\nb\n", Content_Type="application/x-ndjson")
    site.request("POST /v1/submit/mail.Send", "a\nb\n", Content_Type="application/x-ndjson", Accept="application/x-ndjson")
    site.values["digest"] = site.request("POST /v1/blobs", "hello")["digest"]
    site.command("call demo.Echo --payload hello --wait --deadline 50s")
    site.request("POST /v1/call/demo.Echo", "hello", Accept="text/event-stream")
    lines(site, """
        GET /v1/tasks/{done}?wait=50s
        GET /v1/tasks/{done}/result
        GET /v1/tasks/{done}/updates
        GET /v1/tasks/{later}/result
        GET /v1/tasks/{dead}/result
        GET /v1/tasks/{dead}
        GET /v1/tasks/99999999999
        POST /v1/submit/mail.Send?colour=red < hello
        POST /v1/publish/lab.Heat?key=kitchen&retain < 21.5
        GET /v1/events?type=lab.*&retained&count=1
        POST /v1/call/demo.Echo?deadline=50s < hello
        POST /v1/call/demo.Echo?all < hello
        POST /v1/call/demo.Absent < hello
        POST /v1/submit/mail.Send?blob={digest}
        GET /v1/blobs/{digest}/get
        POST /v1/blobs/{digest}/pin?name=kept
        GET /v1/blobs/{digest}
        GET /v1/blobs
        POST /v1/blobs/{digest}/unpin?name=kept
        DELETE /v1/blobs/{digest}
        POST /v1/blobs/gc
        GET /v1/workers?sort=-leased
        GET /v1/workers/upper
        GET /v1/directory
        POST /v1/workers/gpu-*/block?for=2h&reason=drivers
        GET /v1/workers?blocked
        POST /v1/workers/gpu-*/unblock
        GET /v1/dlq?queue=demo.Fail&text=disk
        GET /v1/dlq?counts
        hillock dlq ls --counts --code DEPENDENCY --from 1h
        hillock task ls --type 'mail.*' --key letter --from 1h
        hillock queue peek mail.Send --all
        hillock task tree {done} --all
        hillock task interrupt {done} --reason late
        hillock cluster show
        POST /v1/workers/fail/stop
        POST /v1/dlq/demo.Fail/redrive?dry-run
        POST /v1/dlq/demo.Fail/purge
    """)


def administration(site: Any) -> None:
    site.request("POST /v1/queues/post?max-attempts=5&lease=1m")
    site.request("POST /v1/queues/post/bind?pattern=post.*")
    site.values["member"] = site.request("POST /v1/submit/post.Send?group=night", "hello")["id"]
    lines(site, """
        GET /v1/queues?match=post&sort=-ready&limit=20
        GET /v1/queues?limit=1&fields=name,ready,oldest_ready_ms
        GET /v1/queues/post
        PATCH /v1/queues/post?retention=1d
        POST /v1/queues/post/pause
        POST /v1/queues/post/resume
        GET /v1/queues/post/peek?limit=3
        POST /v1/queues/post/purge?dry-run
        GET /v1/tasks?state=ready&type=post.*&from=2h
        GET /v1/tasks?state=ready&limit=1
        GET /v1/tasks/{member}/why
        GET /v1/tasks/{member}/tree
        GET /v1/groups
        GET /v1/groups/night
        GET /v1/groups/night?members
        hillock group show night --members --limit 5
        POST /v1/tasks/{member}/cancel?tree&reason=wrong+address
        POST /v1/tasks/{member}/retry
        POST /v1/groups/night/cancel
        POST /v1/queues/post/unbind?pattern=post.*
        POST /v1/topics/billing?pattern=order.*
        GET /v1/topics
        DELETE /v1/topics/billing
        DELETE /v1/queues/billing
        POST /v1/schedules/nightly?cron=30+2+*+*+*&type=mail.Send < {"to":"all"}
        PATCH /v1/schedules/nightly?overlap=skip
        hillock schedule set nightly --every 1d --priority 3 --payload other
        POST /v1/schedules/nightly/run
        POST /v1/schedules/nightly/pause
        GET /v1/schedules
        DELETE /v1/schedules/nightly
        POST /v1/types/shop.Order?policy=verify < {"type":"object","required":["sku"]}
        POST /v1/types/shop.Order/check < {"name":"no sku"}
        POST /v1/types/shop.Order/diff < {"type":"object","required":["sku"]}
        POST /v1/submit/shop.Order < {"name":"no sku"}
        GET /v1/types
        GET /v1/types/shop.Order
        DELETE /v1/types/shop.Order
        GET /v1/stats
        POST /v1/checkpoint
        GET /healthz
        GET /readyz
        GET /v1/login
    """)
    site.steady = False
    site.request("POST /v1/dlq/post/redrive?code=DEPENDENCY&rate=50")
    site.steady = True
    site.until(lambda: site.request("GET /v1/redrives", record=False)[0]["state"] == "done")
    site.request("GET /v1/redrives")
    site.note("answers", "fields of GET /v1/doctor", *(f"field {key}" for key in site.request("GET /v1/doctor", record=False)[0]))


def access(site: Any) -> None:
    site.request("POST /v1/acl?effect=deny&principal=web-*&verbs=serve&target=*")
    site.token = site.values["secret"] = site.request("POST /v1/principals/ops?admin&with-token")["secret"]
    site.values["token"] = site.request("POST /v1/tokens?principal=ops")["token"]
    (site.scratch / "token").touch(0o600)
    (site.scratch / "token").write_text(site.token)
    site.beside("--token-file {scratch}/token work demo.Rig --identity rig --exec cat")
    site.until(lambda: site.request("GET /v1/identities", record=False))
    lines(site, """
        GET /v1/acl
        GET /v1/acl/test?principal=ops&verb=submit&target=mail.Send
        GET /v1/principals
        GET /v1/principals/ops
        GET /v1/tokens
        POST /v1/tokens/access
        POST /v1/tokens/{token}/rotate
        DELETE /v1/tokens/{token}
        GET /v1/identities
        hillock identity ls ops
        hillock identity free rig
        hillock acl add allow guest use 'demo.*'
        POST /v1/login < {"token":"{secret}"}
    """)
    site.token = ""
    site.request("GET /v1/queues")


def cluster(site: Any) -> None:
    def leads(name: str) -> bool:
        rows = site.command("cluster show", record=False) or []
        whole = [row["state"] for row in rows] == ["up"] * 3 and all(row["role"] != "standby" and row["lag"] == 0 for row in rows)
        return whole and any(row["name"] == name and row["role"] == "leader" for row in rows)

    site.until(lambda: leads("a") or site.request("POST /v1/cluster/transfer?to=a", record=False) is None)
    site.command("submit demo.Upper --payload hello")
    site.until(lambda: leads("a"))
    site.command("cluster show")
    site.steady = False
    lines(site, """
        hillock stats
        GET /v1/cluster
        hillock cluster rm a
        hillock cluster add d tcp://127.0.0.1:1
        hillock cluster rm d
        POST /v1/cluster/nodes/d?url=tcp://127.0.0.1:1
        DELETE /v1/cluster/nodes/d
    """)
    site.metrics("broker")
    site.until(lambda: leads("a"))
    site.command("cluster transfer b")
    site.until(lambda: leads("b"))
    site.request("POST /v1/cluster/transfer?to=a")
    site.until(lambda: leads("a"))
    site.program("nodes")


def steps(site: Any) -> None:
    site.documented_metrics()
    site.start("alone")
    site.routes()
    work(site)
    administration(site)
    site.request("GET /healthz", at="broker")
    site.request("GET /readyz", at="broker")
    site.metrics("broker")
    site.metrics("gateway")
    access(site)
    site.start("cluster", "abc")
    cluster(site)
