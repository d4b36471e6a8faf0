"""The routes of HTTP workers: /v1/take and /v1/leases. long_http_workers.py runs the example workers through kills.

Usage: run.py scenarios_http_workers BUILD_DIR [TEST...]"""

import base64
import json
import pathlib
import signal
import time
from typing import Any

from broker import Broker, contains, equal, main, offline, wait_until
from cells import Cell, ask, moves
from cluster import Cluster
from gateway import Gateway
from http_workers import TwoGateways
from prometheus import HTTP, scrape
from proxy import Proxy

TRACE = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"


def fields(row: Any, names: str) -> tuple[Any, ...]:
    return tuple(row[name] for name in names.split())


def a_task_is_taken_at_one_gateway_and_completed_at_another(scratch: pathlib.Path) -> None:
    site = TwoGateways(scratch)
    site.nothing()
    poll = site.gateway.begin("POST", "/v1/take?type=other&type=echo&name=w1&lease=1h")
    site.credit(1)
    number = site.other.ask("POST", "/v1/submit/echo?header=tenant=acme&header=a=1&header=a=2&correlation=c&priority=7", b"hello", 202,
                            headers={"traceparent": TRACE}).json["id"]
    task = json.loads(poll.getresponse().read())
    equal(fields(task, "id type attempt payload headers trace correlation priority lease_ms"),
          (number, "echo", 1, "hello", {"tenant": "acme", "a": "1, 2"}, TRACE, "c", 7, 3_600_000), "the task")

    site.gateway.kill_group()
    equal(site.report(task, "progress?done=0.5", b"half"), {"lease_ms": 3_600_000, "cancelled": False}, "the renewal")
    site.until(number, state="started", worker="w1", progress=0.5, progress_text="half")
    contains(site.other.ask("POST", f"/v1/tasks/{number}/pause", status=409).json["error"]["text"], "cannot pause")

    result = b'{"status": "failure", "receipt": 1e999}'
    for body in result, b"a repeat does not replace it":
        site.report(task, "complete", body)
    equal(site.other.ask("GET", f"/v1/tasks/{number}/result").body, result, "the result")
    for route in "extend", "fail", "release":
        equal(site.report(task, route, status=409)["error"]["code"], "STALE_LEASE", route)
    site.other.stop()


def the_class_of_a_failure_decides_what_follows(scratch: pathlib.Path) -> None:
    site = TwoGateways(scratch)
    outcomes = {"scheduled": "TRANSIENT TIMEOUT RESOURCE_EXHAUSTED INTERNAL", "failed": "INVALID_INPUT INTEGRITY_MISMATCH",
                "dead": "PERMANENT SECURITY DEPENDENCY"}
    for state, codes in outcomes.items():
        for code in codes.split():
            number, task = site.submit(), site.take()
            for _ in range(2):
                site.report(task, f"fail?code={code}&retry-after=1h&app-code=7", b"no good")
            equal(fields(site.ask("task", "show", number), "state code failed app_code"), (state, code, 1, 7), code)

    number, task = site.submit("--max-attempts", 2), site.take()
    contains(site.report(task, "fail?code=CONTRACT_VIOLATION", status=400)["error"]["text"], "PERMANENT")
    site.report(task, "release")
    site.report(site.take(), "fail", "é".encode() * 5000)
    task = site.take()
    equal(fields(task, "id attempt last_attempt"), (number, 3, True), "a release uses no attempt")
    site.report(task, "release?delay=1h")
    site.until(number, state="scheduled", failed=1)
    site.stop()


def a_silent_worker_loses_its_task_and_cannot_settle_it(scratch: pathlib.Path) -> None:
    site = TwoGateways(scratch)
    number, first = site.submit(), site.take("type=echo&lease=1h&name=w1")
    equal(site.report(first, "extend?lease=100ms")["lease_ms"], 100, "the new duration")
    second = site.take()
    equal(fields(second, "id attempt lease_ms"), (number, 2, 60_000), "the next attempt, with the queue's lease")
    contains(str(site.ask("task", "show", number)["attempts"]), "worker w1 sent no heartbeat for 100 ms")
    equal(site.ask("task", "show", number)["attempts"][0]["worker"], "w1", "the worker of the failed attempt")
    for route in "complete", "fail?code=PERMANENT", "release", "extend", "progress?done=1":
        site.report(first, route, status=409)
    site.report(second, "complete")

    number = site.submit("--at-most-once")
    equal(site.take("type=echo&lease=100ms")["never_again"], True, "an at-most-once task")
    site.until(number, state="dead", code="TIMEOUT")
    site.stop()


def renewals_keep_the_lease_but_not_the_attempt(scratch: pathlib.Path) -> None:
    site = TwoGateways(scratch)
    site.submit("--heartbeat", "20s")
    equal(site.take()["lease_ms"], 20_000, "a heartbeat timeout below the lease")

    number, task = site.submit("--attempt-timeout", "1h", "--max-attempts", 1), site.take()
    site.report(task, "extend?attempt-timeout=200ms")
    wait_until(lambda: site.other.ask("POST", f"/v1/leases/{task['lease']}/extend", status=None).status == 409, "the attempt's end")
    contains(str(site.until(number, state="dead", code="TIMEOUT")), "exceeded its timeout")
    site.stop()


def only_the_principal_with_the_lease_settles_a_task(scratch: pathlib.Path) -> None:
    site = TwoGateways(scratch, closed=True)
    ann, bob = (site.ask("principal", "add", name, "--with-token", "--namespaces", "default,lab")["secret"] for name in ("ann", "bob"))
    site.ask("acl", "add", "deny", "bob", "serve", "secret")
    site.gateway.ask("POST", "/v1/take?type=echo", status=401)
    contains(site.gateway.ask("POST", "/v1/take?type=echo&type=secret", status=403, token=bob).json["error"]["text"], "secret")

    number = site.submit()
    site.gateway.ask("POST", "/v1/take?type=echo&wait=0&namespace=lab", status=204, token=ann)
    task = site.take(token=ann)
    made_up = {"lease": task["lease"][:-16] + "1" * 16}
    unknown = {"lease": "999" + task["lease"]}
    refusals = [site.report(lease, route, status=409, token=token)
                for lease, route, token in ((made_up, "complete", ann), (unknown, "complete", ann), (task, "complete", bob),
                                            (task, "extend", site.token), (task, "complete?namespace=lab", ann))]
    equal(refusals, [refusals[0]] * 5, "they do not show whether the task exists")

    site.ask("acl", "add", "deny", "ann", "serve", "echo")
    site.report(task, "complete", status=403, token=ann)
    site.ask("acl", "rm", "ann", "serve", "echo")
    site.report(task, "complete", b"mine", token=site.ask("token", "add", "ann")["secret"])
    site.until(number, state="done", result="mine", failed=0)
    site.report(made_up, "complete", status=409, token=ann)
    site.stop()


def bad_requests_name_their_cause(scratch: pathlib.Path) -> None:
    site = TwoGateways(scratch)
    number, lease = site.submit(), site.take()["lease"]
    for path, words in (("take", "type=TYPE"), ("take?type=a%20b", "type"), ("take?queue=a/b", "queue"),
                        ("take?type=a&name=a%20b", "invalid name"),
                        ("take?type=a&lease=1ms", "lease"), ("take?type=a&param=%3D", "param"), ("take?type=a&colour=red", "colour"),
                        ("leases/1/complete", "invalid lease"), (f"leases/{lease}0/extend", "invalid lease"),
                        (f"leases/{lease}/progress", "done="), (f"leases/{lease}/progress?done=nan", "from 0 to 1"),
                        (f"leases/{lease}/release?delay=5", "unit"), ("submit/a?parent=1", "invalid lease")):
        contains(site.gateway.ask("POST", f"/v1/{path}", status=400).json["error"]["text"], words)
    site.until(number, state="started")
    site.stop()


def payloads_and_results_have_any_size_and_any_bytes(scratch: pathlib.Path) -> None:
    site = TwoGateways(scratch, closed=True)
    worker = site.ask("principal", "add", "worker", "--with-token")["secret"]
    site.ask("acl", "add", "deny", "worker", "see", "*")
    for size in 0, 10, 300_000, 3_000_000:
        data = b"\xff" * size
        number, task = site.submit(payload=data), site.take(token=worker)
        if size > 1 << 20:
            payload = site.other.ask("GET", f"/v1/blobs/{task['payload']['blob']}/get", token=worker).body
        else:
            payload = base64.b64decode(task["payload"]) if task.get("payload_base64") else task["payload"].encode()
        site.report(task, "complete", payload + b"!", token=worker)
        equal(site.gateway.ask("GET", f"/v1/tasks/{number}/result", token=site.token).body == data + b"!", True, f"{size} bytes")

    number, task = site.submit(), site.take(token=worker)
    site.report(task, "complete?blob=" + "0" * 64, status=404, token=worker)
    site.report(task, "complete?blob=" + site.gateway.ask("POST", "/v1/blobs", b"stored", token=worker).json["digest"], token=worker)
    equal(site.gateway.ask("GET", f"/v1/tasks/{number}/result", token=site.token).body, b"stored", "a blob as the result")
    site.stop()


def a_large_result_is_stored_only_for_a_lease_that_holds(scratch: pathlib.Path) -> None:
    site = TwoGateways(scratch, closed=True)
    worker = site.ask("principal", "add", "worker", "--with-token")["secret"]
    site.submit()
    task = site.take(token=worker)

    for size in (256 << 10) + 1, 3_000_000:  # the first has arrived whole when it is found to be large
        site.report({"lease": "1-1-1-0123456789abcdef"}, "complete", b"a" * size, status=409, token=worker)
        site.report(task, "complete", b"b" * size, status=409)
    equal(site.ask("blob", "ls"), [], "the blobs of refused results")

    for result in b"c" * 3_000_000, b"d" * 3_000_000:
        site.report(task, "complete", result, token=worker)
    equal(site.gateway.ask("GET", f"/v1/tasks/{task['id']}/result", token=site.token).body == b"c" * 3_000_000, True, "the first result")

    site.submit()
    task = site.take(token=worker)
    site.ask("acl", "add", "deny", "worker", "serve", "echo")
    site.report(task, "complete", b"e" * 3_000_000, status=403, token=worker)
    equal(len(site.ask("blob", "ls")), 1, "blobs after a repeated result and a denied one")
    site.stop()


def a_large_task_is_written_as_a_small_one(scratch: pathlib.Path) -> None:
    site = TwoGateways(scratch)
    for unit in b"a", b"\xff", '"\\/\n\0\x1b\x7f\u00fc\U0001f600'.encode():
        forms = set()
        for size in 100, 3 << 14, (3 << 14) + 16, 100_001:  # the second is a whole number of the slices in which it is encoded
            payload = unit * (size // len(unit))
            site.submit(payload=payload)
            answer = site.gateway.ask("POST", "/v1/take?type=echo")
            task = answer.json
            equal(task["payload"] == (base64.b64encode(payload) if unit == b"\xff" else payload).decode(), True, f"{size} of {unit!r}")
            forms.add((tuple(task), answer.body[-2:], tuple(answer.headers)))
        equal(len(forms), 1, f"the fields and headers: {forms}")
    site.stop()


def limits_ordering_keys_and_requirements_hold(scratch: pathlib.Path) -> None:
    site = TwoGateways(scratch)
    site.ask("queue", "add", "limited", "--concurrency", 1)
    for options, query in (["--queue", "limited"], "queue=limited"), (["--order-key", "k"], "type=echo"):
        first, second = site.submit(*options), site.submit(*options)
        task = site.take(query)
        site.new_broker()
        site.report(task, "extend")
        wait_until(lambda: site.gateway.ask("POST", "/v1/take?type=none&wait=0", status=None).status == 204, "the gateway")
        site.nothing(query)
        site.report(task, "complete")
        equal((task["id"], site.take(query)["id"]), (first, second), query)

    number = site.submit("--require", "vram_gb >= 80")
    site.nothing("type=echo&param=vram_gb=24")
    equal(site.take("type=echo&param=vram_gb=80")["id"], number, "a worker that fits")
    site.stop()


def a_cancellation_reaches_the_worker_and_its_children(scratch: pathlib.Path) -> None:
    site = TwoGateways(scratch)
    number, task = site.submit(), site.take()
    site.other.ask("POST", f"/v1/submit/part?parent={task['lease'][:-16]}{'1' * 16}", status=403)
    child = site.other.ask("POST", f"/v1/submit/part?parent={task['lease']}", status=202).json["id"]
    part = site.take("type=part")
    equal(fields(part, "id parent"), (child, number), "the child")

    site.ask("task", "cancel", number, "--tree")
    site.new_broker()
    for one in task, part:
        equal(site.report(one, "extend")["cancelled"], True, "the cancellation")
        site.report(one, "release")
        site.until(one["id"], state="cancelled")
    site.other.ask("POST", f"/v1/submit/part?parent={task['lease']}", status=409)
    site.stop()


def an_erased_task_takes_no_result(scratch: pathlib.Path) -> None:
    site = TwoGateways(scratch)
    number, task = site.submit(), site.take()
    site.ask("task", "erase", number, "--yes")
    site.report(task, "complete", b"private", 409)
    equal("private" in str(site.ask("task", "show", number)), False, "the result")
    site.stop()


def a_poll_whose_client_has_gone_takes_no_task(scratch: pathlib.Path) -> None:
    site = TwoGateways(scratch)
    poll = site.gateway.begin("POST", "/v1/take?type=echo")
    site.credit(1)
    poll.close()
    site.credit(0)
    site.until(site.submit(), state="ready")
    equal(site.take()["attempt"], 1, "the first delivery")

    # The broker detaches the lease, and its reply is dropped. So the client leaves at a moment when its task has started.
    proxy = Proxy(site.broker.port, mute=b"\x01\x80\x00\x00")  # the verb, flags and class of that Start
    behind = Gateway(proxy.url)
    for options in [], ["--at-most-once"]:
        number = site.submit(*options)
        poll = behind.begin("POST", f"/v1/take?type=echo&name=w{number}")
        site.until(number, state="started")
        poll.close()
        site.until(number, state="ready", failed=0)
        site.report(site.take(), "complete")
    site.stop()


def a_lost_reply_is_asked_for_again(scratch: pathlib.Path) -> None:
    site = TwoGateways(scratch, heartbeat="1s")
    proxy = Proxy(site.broker.port, mute=b"\x01\x80\x00\x00")
    behind = Gateway(proxy.url)

    def answer_after_a_cut(path: str, state: str) -> Any:
        proxy.mute = b"\x01\x80\x00\x00"
        request = behind.begin("POST", path)
        site.until(number, state=state)
        proxy.mute = b""
        proxy.cut()
        response = request.getresponse()
        equal(response.status, 200, path)
        return json.loads(response.read())

    number = site.submit()
    task = answer_after_a_cut("/v1/take?type=echo", "started")
    equal(task["attempt"], 1, "the same delivery")
    answer_after_a_cut(f"/v1/leases/{task['lease']}/complete", "done")
    behind.stop()
    site.stop()


def leases_outlast_the_broker_and_the_gateways(scratch: pathlib.Path) -> None:
    """Neither claim_wait nor session_grace limits them."""
    site = TwoGateways(scratch, claim_wait="100ms", session_grace="100ms")
    for end, checkpoint in (signal.SIGKILL, False), (signal.SIGKILL, True), (signal.SIGTERM, False):
        site.submit(), site.submit("--at-most-once"), site.submit()
        tasks = [site.take("type=echo&lease=1h") for _ in range(3)]
        site.report(tasks[2], "extend?lease=2s")
        if checkpoint:
            site.ask("checkpoint")
        site.gateway.kill_group()
        site.broker.end(end)
        site.broker = Broker(scratch / "data", port=site.broker.port, **site.settings)
        site.new_gateway()

        again = site.take()
        equal(fields(again, "id attempt"), (tasks[2]["id"], 2), "only the short lease has run out")
        for task in *tasks[:2], again:
            site.report(task, "complete")
        site.new_broker()
        site.report(again, "complete")
        site.report({"lease": again["lease"][:-16] + "1" * 16}, "complete", status=409)
        equal([site.ask("task", "show", task["id"])["failed"] for task in tasks], [0, 0, 1], "the failed attempts")

    site.submit()
    site.take()
    site.stop()
    equal(site.broker.end(signal.SIGTERM), 0, "the end of a broker that has a lease")
    equal(offline("fsck", scratch / "data").returncode, 0, "the store")


def leases_outlast_a_leader(scratch: pathlib.Path) -> None:
    cluster = Cluster(scratch).start()
    cluster.whole()
    gateway = Gateway(cluster.urls())

    def post(path: str) -> Any:
        answer = wait_until(lambda: (got := gateway.ask("POST", path, status=None)).status not in (204, 503, 504) and got, path)
        equal(answer.status, 200, f"{path}: {answer.body!r}")
        return answer.json

    cluster.fill("echo", 2)
    first, second = post("/v1/take?type=echo&lease=1h"), post("/v1/take?type=echo&lease=1h")
    cluster.lead(cluster.followers()[0])
    post(f"/v1/leases/{first['lease']}/complete")

    leader = cluster.whole()
    gateway.kill_group()
    cluster.end(leader)
    gateway = Gateway(cluster.urls())
    post(f"/v1/leases/{second['lease']}/complete")
    equal([fields(cluster.ask("task", "show", task["id"]), "state failed") for task in (first, second)], [("done", 0)] * 2, "the tasks")
    gateway.stop()


def a_lease_moves_with_its_namespace(scratch: pathlib.Path) -> None:
    source, target = Cell(scratch / "a").start(), Cell(scratch / "b")
    before = Gateway(source.url)
    number = before.ask("POST", "/v1/submit/echo?namespace=shop", status=202).json["id"]
    lease = before.ask("POST", "/v1/take?namespace=shop&type=echo&lease=1h").json["lease"]

    target.take(source, "shop")
    wait_until(lambda: moves(source.url)[0][2] == "dropped", "the source has dropped the task")
    after = Gateway(target.url)
    after.ask("POST", f"/v1/leases/{lease}/complete?namespace=shop", b"moved")
    equal(fields(ask(target.url, "shop", "task", "show", number), "state result failed"), ("done", "moved", 0), "the task")
    equal(source.broker.end(signal.SIGTERM), 0, "the source's end")
    before.stop()
    after.stop()


def operators_drain_and_block_workers_and_a_gateway_stops_cleanly(scratch: pathlib.Path) -> None:
    site = TwoGateways(scratch)
    site.submit()
    task = site.take("type=echo&name=w1")
    poll = site.gateway.begin("POST", "/v1/take?type=echo&name=w1")
    site.credit(1)
    site.ask("worker", "drain", "w1")
    equal(poll.getresponse().status, 409, "a drained worker")
    site.nothing("type=echo&name=w1")

    site.ask("worker", "block", "w1")
    equal(site.other.ask("POST", "/v1/take?type=echo&name=w1", status=403).json["error"]["code"], "BLOCKED", "a blocked worker")
    site.report(task, "complete")

    poll = site.gateway.begin("POST", "/v1/take?type=echo&wait=1h")
    site.credit(1)
    site.stop()
    equal(poll.getresponse().status, 204, "a poll at a gateway that stops")


def a_queue_whose_workers_are_all_busy_is_served(scratch: pathlib.Path) -> None:
    def problems() -> list[str]:
        return [one["problem"] for row in site.ask("doctor", "--queues") for one in row.get("findings", [])]

    site = TwoGateways(scratch)
    site.submit()
    task, waiting = site.take("type=echo&name=w1&lease=1h"), site.submit()
    wait_until(lambda: site.ask("queue", "show", "echo")["oldest_ready_ms"] > 2000, "a task that is old enough for the doctor")
    equal(problems(), [], "with a registration that has no credit")

    site.gateway.stop()
    wait_until(lambda: not site.ask("directory", "ls"), "the end of the registration")
    equal((problems(), site.ask("queue", "show", "echo")["workers"]), ([], 1), "without a registration")
    equal([fields(row, "reason worker") for row in site.ask("task", "why", waiting)], [("no_credit", "w1")], "why the task waits")

    site.broker.kill_group()
    site.broker = Broker(scratch / "data", port=site.broker.port, flags=HTTP, **site.settings)
    equal(scrape(site.broker)['hillock_queue_workers{vnet="default",queue="echo"}'], 1, "the metric of the alert, after a restart")
    site.report(task, "complete")
    equal(problems(), ["no_worker"], "after the lease")
    site.other.stop()


def the_event_of_a_lost_lease_names_its_worker(scratch: pathlib.Path) -> None:
    site = TwoGateways(scratch)
    events = site.other.begin("GET", "/v1/events?type=hillock.sys.lease.lost").getresponse()
    site.submit()
    site.take("type=echo&name=w1&lease=100ms")
    line = next(line for line in iter(events.readline, b"") if b"attempt" in line)
    contains(line.decode().replace("\\", ""), '"worker":"w1"')
    events.close()
    site.stop()


def leases_that_run_out_together_name_their_own_workers(scratch: pathlib.Path) -> None:
    site = TwoGateways(scratch)
    names = {site.submit("--max-attempts", 1): name for name in ("w1", "w1", "w2", "w3")}
    tasks = [site.take(f"type=echo&lease=1h&name={name}") for name in names.values()]
    for task in tasks:
        site.report(task, "extend?lease=500ms")
    site.broker.process.send_signal(signal.SIGSTOP)
    time.sleep(0.6)
    site.broker.process.send_signal(signal.SIGCONT)

    equal({number: site.until(number, state="dead")["attempts"][0]["worker"] for number in names}, names, "the workers")
    equal(len(site.ask("task", "ls", "--worker", "w1")), 2, "the tasks of one worker")
    site.stop()


def the_leases_of_a_disabled_or_removed_principal_end(scratch: pathlib.Path) -> None:
    site = TwoGateways(scratch, closed=True)
    tokens = {name: site.ask("principal", "add", name, "--with-token")["secret"] for name in ("ann", "bob", "eve")}
    tasks = {}
    for name, token in tokens.items():
        site.submit(kind=name)
        tasks[name] = site.take(f"type={name}&lease=1h", token)

    site.ask("principal", "set", "ann", "--disable")
    contains(str(site.until(tasks["ann"]["id"], failed=1)["attempts"]), "its principal was disabled or removed")
    site.new_broker()
    site.ask("principal", "rm", "bob", "--yes")
    site.until(tasks["bob"]["id"], failed=1)
    site.report(tasks["eve"], "complete", token=tokens["eve"])
    site.stop()


def an_open_poll_is_told_why_it_is_refused(scratch: pathlib.Path) -> None:
    site = TwoGateways(scratch, closed=True)
    token = site.ask("principal", "add", "ann", "--with-token")["secret"]
    for kind, change, status in ("a", "acl add deny ann serve a", 403), ("b", "principal set ann --disable", 401):
        poll = site.gateway.begin("POST", f"/v1/take?type={kind}", token=token)
        site.credit(1)
        site.ask(*change.split())
        equal(poll.getresponse().status, status, change)
    site.stop()


def a_denial_that_arrives_with_the_registration_gets_403(scratch: pathlib.Path) -> None:
    site = TwoGateways(scratch, closed=True)
    token = site.ask("principal", "add", "ann", "--with-token")["secret"]
    proxy = Proxy(site.broker.port)
    behind = Gateway(proxy.url)
    behind.ask("POST", "/v1/take?type=other&wait=0", status=204, token=token)
    site.credit(0)

    # The gateway is paused while the broker's reply to the registration is on its way, and until the session has ended.
    proxy.delay = 0.5
    poll = behind.begin("POST", "/v1/take?type=echo", token=token)
    site.credit(1)
    behind.process.send_signal(signal.SIGSTOP)
    proxy.delay, closed = 0, proxy.closed
    site.ask("acl", "add", "deny", "ann", "serve", "echo")
    wait_until(lambda: proxy.closed > closed, "the end of the session")
    behind.process.send_signal(signal.SIGCONT)

    equal(poll.getresponse().status, 403, "the status")
    behind.stop()
    site.stop()


def a_poll_that_is_older_than_the_timeout_learns_why_its_session_has_ended(scratch: pathlib.Path) -> None:
    site = TwoGateways(scratch, closed=True)
    token = site.ask("principal", "add", "ann", "--with-token")["secret"]

    # A short timeout would also end the polls whenever a busy broker is silent for that long.
    gateway = Gateway(site.broker.url, "--timeout", "10s")
    polls = {name: gateway.begin("POST", f"/v1/take?type={name}&name={name}&wait=1h", token=token) for name in "abc"}
    wait_until(lambda: sum(row["credit"] for row in site.ask("worker", "ls")) == len(polls), "the polls")
    time.sleep(10.1)

    for name, change, status in (("a", "worker kick a", 204), ("b", "acl add deny ann serve b", 403),
                                 ("c", "principal set ann --disable", 401)):
        site.ask(*change.split())
        equal(polls[name].getresponse().status, status, change)
    gateway.stop()
    site.stop()


main([a_task_is_taken_at_one_gateway_and_completed_at_another, the_class_of_a_failure_decides_what_follows,
      a_silent_worker_loses_its_task_and_cannot_settle_it, renewals_keep_the_lease_but_not_the_attempt,
      only_the_principal_with_the_lease_settles_a_task, bad_requests_name_their_cause, payloads_and_results_have_any_size_and_any_bytes,
      a_large_result_is_stored_only_for_a_lease_that_holds, a_large_task_is_written_as_a_small_one,
      limits_ordering_keys_and_requirements_hold, a_cancellation_reaches_the_worker_and_its_children, an_erased_task_takes_no_result,
      a_poll_whose_client_has_gone_takes_no_task, a_lost_reply_is_asked_for_again, leases_outlast_the_broker_and_the_gateways,
      leases_outlast_a_leader, a_lease_moves_with_its_namespace, operators_drain_and_block_workers_and_a_gateway_stops_cleanly,
      a_queue_whose_workers_are_all_busy_is_served, the_event_of_a_lost_lease_names_its_worker,
      leases_that_run_out_together_name_their_own_workers, the_leases_of_a_disabled_or_removed_principal_end,
      an_open_poll_is_told_why_it_is_refused, a_denial_that_arrives_with_the_registration_gets_403,
      a_poll_that_is_older_than_the_timeout_learns_why_its_session_has_ended])
