"""The administration over HTTP: its bodies are the command's, and it has the caller's rights and no others."""

import pathlib
import re
import signal
from typing import Any

from broker import Broker, contains, equal, main, wait_until
from cluster import Cluster
from gateway import Gateway, WebSocket
from rules import Client


def refused(gateway: Gateway, request: str, status: int, text: str, body: Any = None, token: str = "") -> None:
    method, path = request.split()
    contains(gateway.ask(method, f"/v1/{path}", body, status, token=token).json["error"]["text"], text)


def steady(document: Any) -> Any:
    """Without what changes by itself."""
    if isinstance(document, list):
        return [steady(row) for row in document]
    return {key: value for key, value in document.items() if key != "oldest_ready_ms"}


def bodies_are_those_of_the_command(folder: pathlib.Path) -> None:
    broker = Broker(folder / "data")
    gateway = Gateway(broker.url)
    equal(gateway.ask("POST", "/v1/queues/mail?max_attempts=1&lease=1m").json["settings"]["lease_ms"], 60000, "the new queue")
    gateway.ask("POST", "/v1/queues/mail/bind?pattern=post.*")
    gateway.ask("POST", "/v1/topics/billing?pattern=order.*")
    gateway.ask("POST", "/v1/types/shop.Order?policy=verify", {"type": "object", "required": ["sku"]})
    made = gateway.ask("POST", "/v1/schedules/eve?type=idle&at=2040-07-01+02:00&timezone=Europe/Berlin", b"a\0<b>").json
    equal(made["at_ms"], 2224713600000, "the time in its zone")
    times = gateway.ask("POST", "/v1/schedules/leap?type=idle&cron=0+9+29+2+*&timezone=Asia/Tokyo").json["upcoming_ms"]
    equal([(at - times[0]) / 86400000 for at in times], [1461 * i for i in range(5)], "the next times")
    broker.run("submit", "post.Card", "--group", "night")
    gateway.ask("POST", "/v1/schedules/eve/run")
    worker = broker.worker("--queue=mail", "exit 69", "--name", "w")
    wait_until(lambda: gateway.ask("GET", "/v1/dlq").json, "the dead letter")
    equal(gateway.ask("GET", "/v1/tasks/2").json["payload"], "a\0<b>", "the body of the schedule")
    digest = broker.ask("blob", "put", __file__)["digest"]
    gateway.ask("POST", f"/v1/blobs/{digest}/pin?name=mine")
    for path, words in {
            "queues": "queue ls", "queues/mail": "queue show mail", "queues/idle/peek": "queue peek idle", "tasks": "task ls",
            "tasks?state=ready": "task ls --state ready", "tasks/2/why": "task why 2", "tasks/1/tree": "task tree 1",
            "dlq?queue=mail": "dlq ls mail", "dlq/1": "dlq show 1", "schedules": "schedule ls", "groups": "group ls",
            "groups/night?members": "group show night --members", "topics": "subscription ls", "types/shop.Order": "type show shop.Order",
            "blobs": "blob ls", "directory": "directory ls", "workers": "worker ls", "workers/w": "worker show w"}.items():
        want = broker.ask(*words.split())
        assert want, words
        equal(steady(gateway.ask("GET", f"/v1/{path}").json), steady(want), path)
    equal([row["check"] for row in gateway.ask("GET", "/v1/doctor").json], [row["check"] for row in broker.ask("doctor")], "checks")
    equal(gateway.ask("POST", f"/v1/workers/{broker.ask('worker', 'ls')[0]['session']}/stop").json, {"sessions": 1}, "asked to stop")
    equal(worker.end(), 0, "the worker's end")
    equal(gateway.ask("POST", "/v1/dlq/mail/redrive?rate=100").json["number"], 1, "a redrive is not waited for")
    equal(gateway.ask("POST", "/v1/queues/idle/purge?dry-run").json["would"], 1, "a dry run")
    equal(gateway.ask("POST", "/v1/queues/idle/purge").json, {"purged": 1}, "the purge")
    gateway.ask("POST", "/v1/types/shop.Order/check", {"sku": 1})
    refused(gateway, "POST types/shop.Order/check", 400, "sku", {"other": 1})
    refused(gateway, "POST queues/mail?lease=2m", 409, "mail")
    refused(gateway, "PATCH queues/mail", 400, "pass options in the query", {"lease": "2m"})
    refused(gateway, "PATCH queues/mail?lease=soon", 400, "lease soon")
    refused(gateway, "POST queues/mail/bind", 400, "missing query parameter pattern")
    refused(gateway, "POST tasks/99/cancel", 404, "99")
    refused(gateway, "POST tasks/-/cancel", 400, "invalid task ID")
    refused(gateway, "GET principals/nobody", 404, 'principal "nobody" not found')
    for option in ("schema", "token-file", "server", "context"):
        refused(gateway, f"POST types/t?{option}={folder}/x", 400, "unknown option")
    gateway.stop()
    equal(gateway.output(), "", "what the gateway has printed")


def pages(gateway: Gateway, path: str) -> list[Any]:
    found, cursor = [], "0"
    while cursor:
        answer = gateway.ask("GET", f"/v1/{path}&cursor={cursor}")
        found.append(answer.json)
        cursor = answer.headers["X-Next-Cursor"]
    return found


def lists_come_in_pages(folder: pathlib.Path) -> None:
    broker = Broker(folder / "data")
    gateway = Gateway(broker.url)
    for name, count in ("Mail.b", 2500), ("mail.a", 3), ("other", 9), ("mail.c", 20):
        (folder / "lines").write_text("x\n" * count)
        broker.run("submit", name, "--file", folder / "lines", "--lines")
    found = pages(gateway, "tasks?fields=id")
    equal([len(page) for page in found], [1000, 1000, 532], "pages")
    equal(sum(found, []), [{"id": i + 1} for i in range(2532)], "each task once")
    equal([len(page) for page in pages(gateway, "queues/mail.c/peek?limit=7")], [7, 7, 6], "pages of a queue")
    equal(pages(gateway, "queues?match=MAIL&sort=-ready&limit=2&fields=ready"), [[{"ready": 2500}, {"ready": 20}], [{"ready": 3}]], "rows")
    equal(gateway.ask("GET", "/v1/queues?limit=1").headers["X-Total-Count"], "4", "all rows")
    refused(gateway, "GET queues?sort=colour", 400, "no such field")
    gateway.stop()


def filters_choose_tasks(folder: pathlib.Path) -> None:
    broker = Broker(folder / "data")
    gateway = Gateway(broker.url)
    for words in "a.X -p disk --key k", "a.X -p disk", "a.Y -p net --group g", "b -p net":
        broker.run("submit", "--queue", "q", *words.split())
    equal(broker.worker("--queue=q", "cat >&2; exit 69", "--count", "4").end(), 0, "the worker's end")
    for query, want in {"type=a.*": [1, 2, 3], "key=k": [1], "group=g": [3], "text=net": [3, 4], "code=TIMEOUT": [], "to=1h": [],
                        "to=0": [], "code=DEPENDENCY&type=b&from=1h": [4], "from=2200-01-01": []}.items():
        for noun in "tasks", "dlq":
            equal([row["id"] for row in gateway.ask("GET", f"/v1/{noun}?{query}").json], want, f"{noun}?{query}")
        equal(gateway.ask("POST", f"/v1/dlq/q/redrive?dry-run&{query}").json["would"], len(want), f"a redrive of {query}")
    counts = gateway.ask("GET", "/v1/dlq?counts&type=a.*").json
    equal([(row["type"], row["count"]) for row in counts], [("a.X", 2), ("a.Y", 1)], "counts")
    equal(counts, broker.ask("dlq", "ls", "--counts", "--type", "a.*"), "those of the command")
    contains(gateway.ask("GET", "/v1/tasks/1/why").json[0]["sentence"], "disk")
    refused(gateway, "GET tasks?code=BAD", 400, "unknown error code")
    refused(gateway, "POST dlq/q/redrive?rate=5&key=k", 400, "works only with the filters")
    equal(gateway.ask("POST", "/v1/dlq/q/redrive?text=net").json, {"redriven": 2}, "the redrive")
    equal([row["id"] for row in broker.ask("dlq", "ls")], [1, 2], "what is left")
    wait_until(lambda: gateway.ask("GET", "/v1/queues/q").json["oldest_ready_ms"], "an age")
    broker.worker("--queue=q", "sleep 600")
    task = wait_until(lambda: gateway.ask("GET", "/v1/tasks?state=started").json, "a start")[0]
    assert 0 < task["leased_ms"] <= task["started_ms"], task
    gateway.stop()


def a_cause_selects_exactly_what_it_counts(folder: pathlib.Path) -> None:
    broker = Broker(folder / "data")
    gateway = Gateway(broker.url)
    messages = [f"order {n} not found" if n % 100 else f"HTTP {404 if n % 200 else 500} for order {n}" for n in range(1200)]
    messages.append("order 7 not found in the archive")
    (folder / "lines").write_text("\n".join(messages))
    broker.run("submit", "pay", "--lines", "-f", folder / "lines")
    worker = Client(broker.port).work("pay", credit=len(messages))
    for message in messages:
        worker.report("Reject", worker.ref(), message.encode())
    wait_until(lambda: broker.ask("queue", "show", "pay")["dead"] == len(messages), "the dead letters")

    by_text = gateway.ask("GET", "/v1/dlq?counts").json
    equal(sorted((row["text"], row["count"]) for row in by_text), sorted((text, 1) for text in messages), "a row for each text")
    equal([row for row in by_text if "cause" in row], [], "rows with a cause that selects more than they count")
    refused(gateway, "GET dlq?counts&causes", 400, "cannot be combined")

    counts = gateway.ask("GET", "/v1/dlq?causes").json
    equal(counts, broker.ask("dlq", "ls", "--causes"), "those of the command")
    equal([(row["count"], row["pattern"], row["text"]) for row in counts],
          [(1188, "order * not found", messages[1]), (6, "HTTP 500 for order *", messages[0]), (6, "HTTP 404 for order *", messages[100]),
           (1, messages[-1], messages[-1])], "the causes")
    missing, broken, unknown, _ = (row["cause"] for row in counts)

    equal([row["count"] for row in broker.ask("dlq", "ls", "--counts", "--cause", broken)], [1] * 6, "the texts of one cause")
    equal([row["count"] for row in broker.ask("dlq", "ls", "--causes", "--cause", broken)], [6], "one cause")

    listed, cursor = [], "0"
    while cursor:
        page = gateway.ask("GET", f"/v1/dlq?cause={broken}&limit=2&cursor={cursor}")
        listed += [row["reason"] for row in page.json]
        cursor = page.headers["X-Next-Cursor"]
    equal(listed, messages[:1200:200], "one cause, in pages")

    for bad in "", "404", missing + "0":
        contains(broker.run("dlq", "purge", "pay", "--yes", "--cause", bad, status=1).stderr, "--cause")
    refused(gateway, f"POST dlq/pay/redrive?rate=5&cause={missing}", 400, "works only with the filters")
    equal(gateway.ask("POST", f"/v1/dlq/pay/purge?yes&cause={missing}").json["purged"], 1188, "the purge")
    equal(broker.ask("dlq", "redrive", "pay", "--cause", unknown), {"redriven": 6}, "the redrive")
    equal([row["reason"] for row in broker.ask("dlq", "ls")], [*listed, messages[-1]], "what is left")
    gateway.stop()


def operations(gateway: Gateway) -> list[tuple[str, str, list[Any]]]:
    """Those of the administration, as the OpenAPI document has them, with the parameters of their queries."""
    others = re.compile(r"/v1/(submit|publish|call|events|login|live|openapi|take|leases)|/(result|updates|get)$")
    return [(method.upper(), path, [p for p in one["parameters"] if p["in"] == "query"])
            for path, methods in gateway.ask("GET", "/v1/openapi.json").json["paths"].items() for method, one in methods.items()
            if path.startswith("/v1/") and not others.search(path) and (path != "/v1/blobs" or method == "get")]


def callers_have_their_own_rights(folder: pathlib.Path) -> None:
    """Over a unix socket, where the gateway itself would be an administrator."""
    Broker(folder / "data", flags=("--listen", f"unix://{folder}/socket"))
    gateway = Gateway(f"unix://{folder}/socket")
    for path in "queues", "acl", "cluster":
        contains(gateway.ask("GET", f"/v1/{path}", status=403, headers={"X-Forwarded-For": "192.0.2.7"}).body.decode(),
                 "authentication is off")
    ops = gateway.ask("POST", "/v1/principals/ops?admin&with-token&vnets=*").json["secret"]
    bob = gateway.ask("POST", "/v1/principals/bob?with-token&vnets=lab&certificates=bob.lab", token=ops).json
    gateway.ask("POST", "/v1/queues/secret", token=ops)
    equal(gateway.ask("GET", "/v1/queues", token=bob["secret"]).json, [], "what another vnet sees")
    for request in "GET principals", "POST tokens?principal=ops", "GET acl", "POST acl?effect=allow&principal=bob&verbs=*&target=*":
        refused(gateway, request, 403, "", token=bob["secret"])
    equal(gateway.ask("POST", "/v1/tokens/access?certificate=bob.lab", token=ops).json["principal"], "bob", "whose the certificate is")
    refused(gateway, "POST tokens/access?certificate=bob.lab", 403, "", token=bob["secret"])
    test = "/v1/acl/test?principal=bob&verb=serve&target=x&vnet=lab"
    equal(gateway.ask("GET", test, token=ops).json["allowed"], True, "before the rule")
    gateway.ask("POST", "/v1/acl?effect=deny&principal=bob&verbs=serve&target=x&vnet=l*", token=ops)
    equal(gateway.ask("GET", test, token=ops).json["rule"], "deny bob serve x in l*", "the rule that decides")
    live = WebSocket(gateway, "/v1/live", {"Authorization": f"Bearer {bob['secret']}"})
    live.send({"id": 1, "get": "principals", "every": 100})
    equal(live.receive()["status"], 403, "a view that is not allowed")
    gateway.ask("DELETE", f"/v1/tokens/{bob['token']}", token=ops)
    while isinstance(last := live.receive(), dict):
        assert last["status"] > 400, last
    equal(last, 1008, "the end of a socket whose token is revoked")
    for path in "queues", "acl", "cluster":
        gateway.ask("GET", f"/v1/{path}", status=401)
    number = gateway.ask("GET", "/v1/tokens", token=ops).json[0]["token"]
    gateway.ask("GET", "/v1/tokens", token=gateway.ask("POST", f"/v1/tokens/{number}/rotate?overlap=0", token=ops).json["secret"])
    gateway.stop()


def odd_values_end_nothing(folder: pathlib.Path) -> None:
    broker = Broker(folder / "data")
    gateway = Gateway(broker.url)
    found = operations(gateway)
    assert len(found) > 80, len(found)
    for method, path, parameters in found:
        needed = {p["name"]: "allow" for p in parameters if p["required"]}
        needed |= {"type": "t", "every": "1h"} if any(p["name"] == "cron" for p in parameters) else {}
        needed |= {"uids": "x"} if (method, path) == ("POST", "/v1/principals/{name}") else {}  # the broker stays open
        for odd in "-", "%ff%0a", "%c3%a4" * 300, str(2**64 - 1):
            for name, more in [(odd, {})] + [("1", {p["name"]: odd}) for p in parameters if p["name"] not in ("vnet", "wait")]:
                target = re.sub(r"\{\w+\}", name, path) + "?" + "&".join(f"{k}={v}" for k, v in (needed | more).items())
                answer = gateway.ask(method, target, status=None)
                assert answer.status in (200, 400, 404, 409, 413, 501), (target, answer)
                assert answer.status == 200 or answer.json["error"]["text"], target
    gateway.stop()


def views_follow_changes(folder: pathlib.Path) -> None:
    broker = Broker(folder / "data")
    gateway = Gateway(broker.url)
    live = WebSocket(gateway, "/v1/live")
    live.send({"id": 1, "get": "queues?fields=name&sort=-name&limit=1", "every": 100})
    equal(live.receive(), {"id": 1, "status": 200, "body": [], "total": 0}, "at first")
    gateway.ask("POST", "/v1/queues/b")
    equal(live.receive()["body"], [{"name": "b"}], "a new row")
    gateway.ask("POST", "/v1/queues/a")
    equal(live.receive(), {"id": 1, "status": 200, "body": [{"name": "b"}], "next": 1, "total": 2}, "a second page")
    for message, status in ((b"{", 400), ({"id": 2}, 400), ({"id": 2, "get": "queues/a/purge"}, 404), ({"id": 2, "get": "live"}, 404),
                            ({"id": 2, "get": "queues?limit=%00"}, 400), ({"id": 2, "get": "queues/a?vnet=lab"}, 404),
                            ({"id": 2, "get": "tasks/1", "every": 100}, 404)):
        live.send(message)
        equal(live.receive()["status"], status, f"{message!r}")
    live.send({"id": 1, "stop": True})
    live.send(b"")
    equal(live.receive()["status"], 400, "behind the stop")
    broker.run("submit", "c")
    equal(live.receive()["body"]["type"], "c", "only the view that is left")
    live.send({"id": 2, "get": "queues?fields=name", "every": 100})
    before = live.receive()
    broker.end(signal.SIGTERM)
    assert live.receive()["status"] in (503, 504)
    Broker(folder / "data", port=broker.port)
    wait_until(lambda: live.receive() == before, "the view, when the broker is back")
    gateway.stop()


def the_line_is_bounded_and_fair(folder: pathlib.Path) -> None:
    broker = Broker(folder / "data", heartbeat="30s")
    gateway = Gateway(broker.url, "--timeout", "1m")
    gateway.ask("GET", "/v1/queues", token="other")
    tabs = [WebSocket(gateway, "/v1/live") for _ in range(17)]
    broker.process.send_signal(signal.SIGSTOP)
    for tab in tabs:
        for view in range(65):
            tab.send({"id": view, "get": "queues", "every": 600000})
        while tab.receive()["status"] != 400:  # the view too many
            pass
    refused(gateway, "GET queues", 429, "with this token are waiting")
    refused(gateway, "POST tasks/x/retry", 400, "invalid task ID", token="other")  # the command says so, at a desk
    broker.process.send_signal(signal.SIGCONT)
    equal({tabs[0].receive()["status"] for _ in range(64)}, {200}, "those that waited")
    gateway.stop()


def a_cluster_is_shown_without_a_leader(folder: pathlib.Path) -> None:
    cluster = Cluster(folder).start()
    heir = cluster.followers()[0]
    gateway = Gateway(cluster.urls())
    wait_until(lambda: gateway.ask("POST", f"/v1/cluster/transfer?to={heir}", status=None) and cluster.leader() == heir, "the new leader")
    cluster.end("bc")
    wait_until(lambda: all(row["role"] != "leader" for row in gateway.ask("GET", "/v1/cluster").json), "no leader")
    equal(gateway.ask("GET", "/v1/cluster?fields=name&sort=name").json, [{"name": name} for name in "abc"], "the nodes")
    gateway.stop()


if __name__ == "__main__":
    main([bodies_are_those_of_the_command, lists_come_in_pages, callers_have_their_own_rights, odd_values_end_nothing, views_follow_changes,
          a_cause_selects_exactly_what_it_counts, filters_choose_tasks, the_line_is_bounded_and_fair,
          a_cluster_is_shown_without_a_leader])
