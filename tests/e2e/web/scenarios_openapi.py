"""The OpenAPI document describes every operation, and each operation's real answer fits it. openapi.py does the checking."""

import email
import http.client
import json
import pathlib
import re
import signal
from collections.abc import Iterator
from typing import Any

import openapi
from broker import HILLOCK, Process, contains, equal, main, wait_until
from cluster import Cluster
from gateway import Gateway, WebSocket
from rxon_workers import GOLDEN, Site, Worker

LINES = {"Content-Type": "application/x-ndjson"}


def nodes_of(tree: Any) -> Iterator[Any]:
    if isinstance(tree, dict):
        yield tree
    for child in tree.values() if isinstance(tree, dict) else tree if isinstance(tree, list) else ():
        yield from nodes_of(child)


def the_document_is_complete_and_open(_: pathlib.Path) -> None:
    document = openapi.document()
    for method, path, one in openapi.operations():
        good = [response for status, response in one["responses"].items() if status < "300"]
        assert good, f"{method} {path.pattern} has no row in tools/gateway/api/openapi_responses.c"
        assert all(media["schema"] for response in good for media in response.get("content", {}).values()), one["operationId"]
    for node in nodes_of(document):
        assert openapi.resolved(node) is not None
        assert node.get("additionalProperties") is not False, node
        assert node.get("type") != "object" or node.get("properties") or "additionalProperties" in node, node
    for name, schema in document["components"]["schemas"].items():
        openapi.validator_class().check_schema(openapi.strict(schema))
        assert all(part["description"] and "enum" not in part for part in [schema, *schema.get("properties", {}).values()]), name
    shapes = [re.sub(r"\{\w+\}", "{}", path) for path in document["paths"]]
    equal(len(set(shapes)), len(shapes), "paths that differ in more than the names of parameters")
    equal(document["paths"]["/api/v1/jobs/{id}"]["post"]["operationId"], "post_api_v1_jobs_type", "a released id")


def options_have_their_usual_names_and_the_released_ones(_: pathlib.Path) -> None:
    parameters = openapi.document()["paths"]["/v1/submit/{type}"]["post"]["parameters"]
    usual = {one["name"] for one in parameters if not one.get("deprecated")}
    assert {"attempt-timeout", "total-timeout", "at-most-once", "at-least-once", "namespace"} <= usual, usual
    equal([(one["name"], one["deprecated"]) for one in parameters if "deprecated" in one],
          [(name, True) for name in ("execution", "close", "never-again", "again", "vnet")], "the released names")


def parameters_keep_the_positions_of_version_0_5(_: pathlib.Path) -> None:
    """Generated clients pass them by position. List a new one in added_parameters, in tools/gateway/api/route_openapi.c."""
    usual = {"execution": "attempt-timeout", "close": "total-timeout", "never-again": "at-most-once", "again": "at-least-once",
             "vnet": "namespace", "vnets": "namespaces"}
    for line in (GOLDEN.parent / "openapi_parameters_0.5.0.txt").read_text().splitlines():
        method, path, *released = line.split()
        names = [one["name"] for one in openapi.document()["paths"][path][method]["parameters"]]
        equal([usual.get(name, name) for name in names[:len(released)]], [usual.get(name, name) for name in released], f"{method} {path}")


def undescribed_answers_are_noticed(_: pathlib.Path) -> None:
    def complaint(body: Any, status: int = 202, head: str = "Content-Type: application/json") -> str:
        try:
            headers = email.message_from_string(head, http.client.HTTPMessage)
            openapi.Check("GET", "/v1/tasks/1/result", status, headers).body(json.dumps(body).encode())
        except AssertionError as error:
            return str(error)
        return ""

    good = {"id": 1, "state": "ready"}
    equal(complaint(good), "", "a described answer")
    contains(complaint(good | {"colour": "red"}), "'colour' was unexpected")
    contains(complaint({"id": 1}), "'state' is a required")
    contains(complaint(good | {"id": "1"}), "not of type 'integer'")
    contains(complaint(good | {"state": "asleep"}), "'asleep' is not one of")
    contains(complaint(good, status=418), "lacks this status")
    contains(complaint(good, head="Content-Type: text/html"), "lacks the media type")
    contains(complaint(good, head="Content-Type: application/json\nX-Colour: red"), "lacks the header")


def recorded_rxon_requests_fit(_: pathlib.Path) -> None:
    checked = 0
    for file in GOLDEN.glob("*.json"):
        for name, request in json.loads(file.read_text()).items():
            head, _, body = request.partition("\r\n\r\n")
            if body and "requestBody" in (operation := openapi.operation_of(*head.split()[:2])):
                openapi.validate(json.loads(body), operation["requestBody"]["content"]["application/json"]["schema"], f"{file.name} {name}")
                checked += 1
    assert checked >= 8, checked


def send(gateway: Gateway, requests: str, **more: Any) -> Any:
    """Each must get 200, and a list must have rows. Returns the last body."""
    for request in requests.split(","):
        method, path = request.split()
        body = gateway.ask(method, f"/v1/{path}", **more).json
        assert body != [], request
    return body


def use_tasks(site: Site) -> None:
    gateway = site.gateway
    send(gateway, "POST queues/q?dry-run, POST queues/q?max-attempts=1, PATCH queues/q?lease=1m&dry-run, PATCH queues/q?lease=1m,"
         "POST queues/q/bind?pattern=a.*, POST topics/q?pattern=e.*, GET topics, GET topics/q, GET queues, GET queues/q")
    gateway.ask("POST", "/v1/submit/a.X?group=g", b"\xff", 202, headers={"Idempotency-Key": "k"})
    gateway.ask("POST", "/v1/submit/a.X", b"1\n2\n", 202, headers=LINES)
    gateway.ask("POST", "/v1/submit/a.X", b"3\n", 202, headers=LINES | {"Accept": LINES["Content-Type"]})
    gateway.ask("GET", "/v1/tasks/1/result", status=202)
    send(gateway, "POST queues/q/limit?pattern=k*&concurrency=1&rate=5/s&burst=2&weight=3, GET queues/q, GET queues/q/keys?flow-key=k,"
         "POST queues/q/unlimit?pattern=k*, POST queues/q/pause-key?flow-key=k, POST queues/q/resume-key?flow-key=k, GET queues/q/demand")
    send(gateway, "GET tasks, GET tasks/1, GET tasks/1/why, GET tasks/1/tree, GET queues/q/peek, GET groups, GET groups/g,"
         "GET groups/g?members, GET tasks/1/graph, GET activity, GET activity?queue=q&last=day, POST queues/q/purge?dry-run")
    worker = site.broker.worker("--queue=q", "echo bad >&2; exit 69")
    gateway.ask("GET", "/v1/tasks/1/result?wait=30s", status=422)

    def all_are_dead() -> None:
        wait_until(lambda: send(gateway, "GET queues/q")["dead"] == 4, "the dead letters")

    def a_redrive_is_stopped() -> bool:
        """On a loaded machine it may be over first."""
        all_are_dead()
        number = send(gateway, "POST dlq/q/redrive?rate=1")["number"]
        return gateway.ask("POST", f"/v1/redrives/{number}/stop", status=None).status == 200

    wait_until(a_redrive_is_stopped, "a stopped redrive")
    all_are_dead()
    worker.end(signal.SIGTERM)
    send(gateway, "POST queues/q/pause, GET dlq, GET dlq?counts, GET dlq?causes, GET dlq/1, POST tasks/1/retry,"
         "POST dlq/q/redrive?id=2, POST dlq/q/redrive?dry-run, GET redrives")
    send(gateway, "POST queues/q/close, POST queues/q/open, POST tasks/3/retry?dependents")
    send(gateway, "POST dlq/q/purge?text=no, DELETE dlq/4")
    send(gateway, "POST dlq/q/purge?dry-run, POST dlq/q/purge, POST tasks/2/cancel, POST queues/q/purge, POST queues/q/resume,"
         "POST queues/q/unbind?pattern=a.*, DELETE topics/q, DELETE queues/q?dry-run, DELETE queues/q")
    task = gateway.ask("POST", "/v1/submit/idle?group=h&delay=1h&header=a=b&correlation=c", b"", 202).json["id"]
    send(gateway, f"GET tasks/{task}, POST tasks/{task}/run-now")
    task = gateway.ask("POST", "/v1/submit/wrong", b"x", 202).json["id"]
    task = send(gateway, f"POST tasks/{task}/rerun", body=b"y")["id"]
    task = send(gateway, f"POST tasks/{task}/move?target=right")["id"]
    send(gateway, f"POST tasks/move?queue=right&target=idle&dry-run, POST tasks/move?queue=wrong&target=idle, POST tasks/{task}/erase,"
         f"GET tasks/{task}, POST tasks/erase?queue=wrong&dry-run, POST tasks/erase?queue=wrong, POST compact")
    send(gateway, "POST groups/h/cancel, POST schedules/s?type=idle&every=1h, PATCH schedules/s?overlap=skip, GET schedules,"
         "PATCH schedules/s?debounce=k&delay=1s&debounce-max=1m,"
         "GET schedules/s, POST schedules/s/run, POST schedules/s/pause, POST schedules/s/resume, DELETE schedules/s")


def use_workers(site: Site) -> None:
    gateway = site.gateway
    site.broker.worker("up", "echo yield one >&3; cat", "--name", "quick")
    Process([HILLOCK, "serve", "echo", "--server", site.broker.url, "--exec", "cat", "--name", "server"])
    task = gateway.ask("POST", "/v1/submit/up?wait=30s", b"x").json["id"]
    gateway.ask("POST", "/v1/submit/up?wait=30s", b"1\n", headers=LINES)
    gateway.ask("GET", f"/v1/tasks/{task}/result")
    waiting = gateway.ask("POST", "/v1/submit/large", b"x" * 70_000, status=202).json["id"]
    gateway.ask("GET", f"/v1/tasks/{waiting}")
    gateway.ask("GET", f"/v1/tasks/{waiting}/payload")
    gateway.ask("POST", f"/v1/tasks/{waiting}/send?topic=go", b"x")
    gateway.ask("POST", "/v1/submit/large?key=k", b"x", status=202)
    gateway.ask("POST", "/v1/tasks/send?topic=go&type=large&key=k", b"x")
    contains(gateway.ask("GET", f"/v1/tasks/{task}/updates").body.decode(), "event: yield")
    gateway.ask("POST", "/v1/call/echo?wait", b"x")
    gateway.ask("POST", "/v1/call/echo?all", b"x")
    gateway.ask("POST", "/v1/call/echo", b"x", headers={"Accept": "text/event-stream"})
    send(gateway, "POST publish/e.X?retain&key=k&header=a=b", body=b"x")
    contains(gateway.ask("GET", "/v1/events?type=e.X&retained&count=1").body.decode(), "header_a")
    site.broker.worker("slow", "sleep 600", "--name", "slow")
    task = gateway.ask("POST", "/v1/submit/slow", b"", 202).json["id"]
    wait_until(lambda: gateway.ask("GET", f"/v1/tasks/{task}").json["state"] == "started", "the start")
    send(gateway, f"GET workers, GET workers/slow, GET directory, GET directory/echo/resolve, POST tasks/{task}/pause,"
         f"POST tasks/{task}/step, POST tasks/{task}/resume, POST tasks/{task}/interrupt, POST workers/slow/drain, POST workers/quick/stop,"
         "POST workers/server/kick, POST workers/x/block, GET workers?blocked, POST workers/x/unblock")


def use_http_workers(gateway: Gateway) -> None:
    gateway.ask("POST", "/v1/submit/plain?header=a=b", b"\xff", 202)
    for outcome in "release", "fail", "complete":
        lease = "POST leases/" + send(gateway, "POST take?type=plain")["lease"]
        send(gateway, f"{lease}/extend, {lease}/progress?done=0.5, {lease}/{outcome}")


def use_data(gateway: Gateway) -> None:
    send(gateway, "POST types/t, PATCH types/t?policy=verify, POST types/t/diff, POST types/t/check", body={"type": "object", "title": "T"})
    blob = "blobs/" + send(gateway, "POST blobs", body=b"x")["digest"]
    gateway.ask("GET", f"/v1/{blob}/get")
    send(gateway, f"GET types, GET types/t, DELETE types/t, POST {blob}/pin?name=p, GET blobs, GET {blob}, POST {blob}/unpin?name=p,"
         f"DELETE {blob}, POST blobs/scrub, POST blobs/gc, GET stats, GET doctor, POST checkpoint, GET openapi.json")
    for path in "/metrics", "/healthz", "/readyz":
        gateway.ask("GET", path)
    live = WebSocket(gateway, "/v1/live")
    live.send({"id": 1, "get": "queues?limit=1"})
    equal(live.receive()["status"], 200, "a view")
    live.close()


def use_access_and_rxon(site: Site) -> None:
    gateway = site.gateway
    token = site.token = send(gateway, "POST principals/ops?admin&with-token")["secret"]
    (site.scratch / "token").write_text(token)
    rule = "principal=bob&verbs=serve&target=x"
    made = send(gateway, "POST principals/bob, PATCH principals/bob?vnets=lab, GET principals, GET principals/bob,"
                f"POST acl?effect=deny&{rule}, GET acl, GET acl/test?principal=bob&verb=serve&target=x, DELETE acl?{rule},"
                "GET acl/mine?test=see:x,"
                "POST tokens/access, GET tokens, GET login, POST tokens?principal=bob", token=token)
    made = send(gateway, f"POST tokens/{made['token']}/rotate", token=token)
    send(gateway, f"DELETE tokens/{made['token']}, DELETE principals/bob", token=token)
    send(gateway, "POST login, DELETE login", body={"token": token}, headers={"Origin": gateway.url})

    client = {"X-Client-Token": token}
    job = gateway.ask("POST", "/api/v1/echo", {"n": 1}, 202, headers=client).json["job_id"]
    worker = Worker(site).register()
    task = worker.ask("poll")
    worker.ask("heartbeat", task)
    worker.ask("event", task)
    worker.settle(task)
    gateway.ask("GET", f"/api/v1/jobs/{job}", headers=client)
    job = gateway.ask("POST", "/api/v1/jobs/idle", {"n": 1}, 202, headers=client).json["job_id"]
    gateway.ask("POST", f"/api/v1/jobs/{job}/cancel", headers=client)
    call = worker.begin("call")
    worker.settle(worker.ask("poll"))
    worker.answer(call)
    gateway.ask("POST", "/_worker/auth/token", headers={"X-Worker-Token": token})
    worker.ask("refresh")
    for path in "/_worker/ws", "/_worker/ws/w1":
        WebSocket(gateway, path, {"X-Worker-Token": token}).close()

    site.ask("submit", "once")
    once = site.broker.worker("once", "true", "--identity", "me", "--count", "1", "--token-file", site.scratch / "token")
    equal(once.end(), 0, "the worker's end")
    send(gateway, "GET identities, POST identities/me/free", token=token)


def use_cluster(folder: pathlib.Path) -> None:
    cluster = Cluster(folder).start()
    cluster.whole()
    gateway = Gateway(cluster.urls())
    send(gateway, f"GET cluster, POST cluster/nodes/d?url={cluster.address('d')}, DELETE cluster/nodes/d")
    follower = cluster.followers()[0]
    send(gateway, f"POST cluster/nodes/{follower}/cordon, POST cluster/nodes/{follower}/uncordon")
    wait_until(lambda: gateway.ask("POST", "/v1/cluster/transfer", status=None).status == 200, "a transfer")
    gateway.stop()


def every_operation_answers_as_described(folder: pathlib.Path) -> None:
    openapi.succeeded.clear()
    site = Site(folder)
    use_tasks(site)
    use_workers(site)
    use_http_workers(site.gateway)
    use_data(site.gateway)
    use_access_and_rxon(site)
    site.gateway.stop()
    use_cluster(folder)
    equal({one["operationId"] for _, _, one in openapi.operations()} - openapi.succeeded, set(), "operations without a checked success")


if __name__ == "__main__":
    main([the_document_is_complete_and_open, undescribed_answers_are_noticed, recorded_rxon_requests_fit,
          options_have_their_usual_names_and_the_released_ones, parameters_keep_the_positions_of_version_0_5,
          every_operation_answers_as_described])
