"""HTTP workers as the broker and its operators see them: lists, kicks, blocks, fail-fast, limits on sessions, empty polls and calls.

Usage: run.py scenarios_http_fleet BUILD_DIR [TEST...]"""

import contextlib
import http.client
import json
import pathlib
import signal
import time
from typing import Any

from broker import HILLOCK, WAIT_S, Process, contains, equal, main, wait_until
from gateway import Gateway
from http_workers import TwoGateways
from proxy import Proxy


def workers(site: TwoGateways, *flags: str) -> list[tuple[str, list[str], int]]:
    return sorted((row["name"], row["entries"], row["leased"]) for row in site.ask("worker", "ls", *flags))


def accepts(site: TwoGateways, query: str) -> bool:
    """With fail-fast. The task is delayed, so that no poll gets it."""
    answer = site.other.ask("POST", f"/v1/submit/{query}{'&' if '?' in query else '?'}fail-fast&delay=1h", status=None, token=site.bearer)
    equal(answer.status == 202 or answer.json["error"]["code"] == "NOT_DELIVERED", True, f"{query}: {answer.body!r}")
    return bool(answer.status == 202)


def serving(site: TwoGateways, queue: str = "echo") -> int:
    return int(next(row["workers"] for row in site.ask("queue", "ls") if row["name"] == queue))


def principal(site: TwoGateways, name: str, *flags: str) -> str:
    return str(site.ask("principal", "add", name, "--with-token", *flags)["secret"])


def a_worker_is_one_row_with_its_tasks_and_needs_no_gateway(scratch: pathlib.Path) -> None:
    site = TwoGateways(scratch)
    site.submit(), site.submit()
    done, held = site.take("type=echo&name=w1"), site.take("type=echo&name=w1")
    site.report(done, "complete")
    site.other.ask("POST", "/v1/take?type=echo&type=other&name=w1&wait=0", status=204)
    site.other.ask("POST", "/v1/take?type=echo&name=w2&wait=0&namespace=lab", status=204)
    equal((workers(site), workers(site, "--namespace", "lab")), ([("w1", ["echo", "other"], 1)], [("w2", ["echo"], 0)]), "the lists")

    site.gateway.stop()
    [row] = site.other.ask("GET", "/v1/workers").json
    [shown] = site.other.ask("GET", f"/v1/workers/{row['session']}").json
    equal((row["state"], row["leased"], [lease["task"] for lease in shown["leases"]]), ("serving", 1, [held["id"]]), "without its gateway")
    equal([(entry["service"], entry["tasks"]) for entry in shown["entries"]], [("echo", 1), ("other", 0)], "its registrations")
    equal((shown["delivered_total"], shown["completed_total"]), (2, 1), "its counts")
    site.other.stop()
    equal(site.broker.end(signal.SIGTERM), 0, "the end of a broker that remembers workers")


def the_list_has_pages(scratch: pathlib.Path) -> None:
    site = TwoGateways(scratch)
    names = [f"w{number:04}" for number in range(40)]
    for name in names:
        site.nothing(f"type=echo&name={name}")

    # With so many blocks, a page has fewer workers than that.
    (scratch / "blocks.json").write_text(json.dumps({"blocks": [{"pattern": f"gone-{number}"} for number in range(1000)]}))
    site.broker.run("apply", "--file", scratch / "blocks.json")
    equal([name for name, _, _ in workers(site)], names, "all pages")

    for pattern in "w000*", "w001*", "w002*", "w0030", "w0031", "w0032":
        site.ask("worker", "block", pattern)
    equal([name for name, _, _ in workers(site)], names[33:], "the pages behind an empty one")
    site.stop()


def fail_fast_knows_a_worker_that_is_busy_or_between_polls(scratch: pathlib.Path) -> None:
    site = TwoGateways(scratch, closed=True)
    site.ask("principal", "set", "ops", "--namespaces", "*")
    ann = principal(site, "ann")
    equal(accepts(site, "echo"), False, "before the first poll")

    # Each poll ends the session of the one before it.
    site.ask("principal", "set", "ann", "--limit", "sessions=1")
    for query in "type=echo&param=gpu=1&name=w1", "queue=shared&type=one&name=w2", "type=last":
        wait_until(lambda: site.gateway.ask("POST", f"/v1/take?{query}&wait=0", status=None, token=ann).status == 204, query)
    equal([entry["service"] for entry in site.ask("directory", "ls")], ["last"], "the registrations")
    site.ask("principal", "set", "ann", "--limit", "sessions=10")

    want = {"echo": True, "echo?require=gpu==1": True, "echo?require=gpu==2": False, "other": False, "echo?namespace=lab": False,
            "one?queue=shared": True, "two?queue=shared": False}
    equal({query: accepts(site, query) for query in want}, want, "between polls")
    equal((serving(site), serving(site, "shared")), (1, 1), "the workers of the queues")

    for change, undo in (("worker block w1", "worker unblock w1"), ("acl add deny ann serve echo", "acl rm ann serve echo"),
                         ("principal set ann --disable", "principal set ann --enable")):
        site.ask(*change.split())
        equal((accepts(site, "echo"), serving(site)), (False, 0), change)
        site.ask(*undo.split())
        equal((accepts(site, "echo"), serving(site)), (True, 1), undo)

    site.ask("worker", "drain", "w1")
    equal((accepts(site, "echo"), serving(site)), (False, 0), "a drained worker")
    site.other.ask("POST", "/v1/take?type=echo&name=w1&wait=0", status=409, token=ann)
    site.other.ask("POST", "/v1/take?type=echo&name=w1&wait=0", status=204, token=ann)
    equal(accepts(site, "echo"), True, "its successor")
    site.stop()


def a_worker_without_a_lease_ends_with_its_gateway(scratch: pathlib.Path) -> None:
    def expect(kinds: list[str], when: str) -> None:
        """Each worker has the name of its type."""
        wait_until(lambda: [name for name, _, _ in workers(site)] == kinds, when)
        want = {kind: (kind in kinds, int(kind in kinds)) for kind in ("busy", "idle", "waits")}
        equal({kind: (is_accepted(kind), serving(site, kind)) for kind in want}, want, when)

    def is_accepted(kind: str) -> bool:
        submit = Process([HILLOCK, "submit", kind, "--fail-fast", "--delay", "1h", "--server", site.broker.url])
        return {0: True, 2: False}[submit.end()]

    site = TwoGateways(scratch, session_grace="10m")
    for kind in "idle", "waits":
        site.ask("queue", "add", kind)

    for end in signal.SIGTERM, signal.SIGKILL:
        site.submit(kind="busy")
        task = site.take("type=busy&name=busy&lease=1h")
        site.nothing("type=idle&name=idle")
        with contextlib.closing(site.gateway.begin("POST", "/v1/take?type=waits&name=waits&wait=1h")):
            wait_until(lambda: any(row["credit"] for row in site.ask("worker", "ls")), "the open poll")
            expect(["busy", "idle", "waits"], "at first")
            site.gateway.end(end)
        expect(["busy"], f"after {end.name}")

        site.report(task, "complete")
        expect(["busy"], "after an outcome at another gateway")
        site.other.end(end)
        expect([], f"after {end.name} for the last gateway")
        site.gateway, site.other = Gateway(site.broker.url), Gateway(site.broker.url)
    site.stop()


def a_kick_takes_leases_only_from_a_worker_with_a_name(scratch: pathlib.Path) -> None:
    site = TwoGateways(scratch)
    for kind in "abc":
        site.submit(kind=kind)
    named, other, unnamed = site.take("type=a&name=w1"), site.take("type=b&name=w2"), site.take("type=c")

    equal(site.ask("worker", "kick", "w1", "--reason", "it hangs")["sessions"], 1, "the count")
    contains(str(site.until(named["id"], failed=1)["attempts"]), "disconnected by an operator: it hangs")
    site.report(named, "extend", status=409)
    equal((accepts(site, "a"), [name for name, _, _ in workers(site)]), (False, ["http", "w2"]), "after the kick")

    site.ask("worker", "kick", "http")
    site.report(unnamed, "complete")

    site.gateway.stop()
    site.ask("worker", "kick", next(row["session"] for row in site.ask("worker", "ls") if row["name"] == "w2"))
    site.until(other["id"], failed=1)
    site.other.stop()


def workers_without_a_name_are_told_apart_by_their_queries(scratch: pathlib.Path) -> None:
    site = TwoGateways(scratch)
    others = ["type=video", "type=mail&type=sms", "type=mail&param=gpu=1", "queue=mail", "queue=mail&type=a", "queue=mail&type=b"]
    site.nothing("type=mail")
    [mail] = [row["session"] for row in site.ask("worker", "ls")]

    site.submit(kind="video")
    task = site.take("type=video")
    for query in others:
        site.nothing(query)
    equal(len(workers(site)), 1 + len(others), "the number of workers")

    contains(site.broker.run("worker", "block", mail, "--now", status=5).stderr, "another worker has the same name")
    site.report(task, "complete")

    site.ask("worker", "drain", mail)
    for query in others:
        site.nothing(query)
    site.gateway.ask("POST", "/v1/take?type=mail&wait=0", status=409)
    site.stop()


def workers_without_a_name_are_told_apart_by_their_gateways(scratch: pathlib.Path) -> None:
    site = TwoGateways(scratch)
    site.submit()
    task = site.take("type=echo&lease=1h")
    [first] = [row["session"] for row in site.ask("worker", "ls")]
    site.other.ask("POST", "/v1/take?type=echo&wait=0", status=204)
    equal(workers(site), [("http", ["echo"], 0), ("http", ["echo"], 1)], "the list")

    contains(site.broker.run("worker", "block", first, status=5).stderr, "another worker has the same name")
    site.ask("worker", "drain", first)
    site.other.ask("POST", "/v1/take?type=echo&wait=0", status=204)
    site.gateway.ask("POST", "/v1/take?type=echo&wait=0", status=409)

    # A later session with that query continues the worker, which still has its task.
    site.gateway.stop()
    wait_until(lambda: len(site.ask("directory", "ls")) == 1, "the end of its session")
    site.new_gateway()
    site.nothing()
    equal([row["leased"] for row in site.ask("worker", "ls") if row["session"] == first], [1], "its tasks")
    equal(len(workers(site)), 2, "the number of workers")
    site.report(task, "complete")
    site.stop()


def a_drain_waits_for_a_worker_without_a_name_or_a_session(scratch: pathlib.Path) -> None:
    site = TwoGateways(scratch)
    site.other.ask("POST", "/v1/take?type=echo&wait=0", status=204)
    [idle] = [row["session"] for row in site.ask("worker", "ls")]
    site.submit()
    site.take("type=echo&lease=1h")

    site.ask("worker", "kick", idle)
    site.gateway.stop()
    wait_until(lambda: not site.ask("directory", "ls"), "the end of both sessions")
    [busy] = site.ask("worker", "ls")
    site.ask("worker", "drain", busy["session"])
    site.other.ask("POST", "/v1/take?type=echo&wait=0", status=409)
    site.other.stop()


def a_blocked_worker_is_listed_only_while_it_has_a_task(scratch: pathlib.Path) -> None:
    site = TwoGateways(scratch)
    site.submit()
    task = site.take("type=echo&name=busy")
    site.nothing("type=echo&name=idle")

    site.ask("worker", "block", "*")
    equal([(row["name"], row["state"]) for row in site.ask("worker", "ls")], [("busy", "blocked")], "the list")
    site.report(task, "complete")
    equal(workers(site), [], "the list after its task")
    site.stop()


def a_kick_does_not_undo_a_drain(scratch: pathlib.Path) -> None:
    site = TwoGateways(scratch)
    site.submit()
    site.take("type=echo&name=w1")

    site.ask("worker", "drain", "w1")
    site.ask("worker", "kick", "w1")
    site.other.ask("POST", "/v1/take?type=echo&name=w1", status=409)
    site.stop()


def a_kick_and_the_list_obey_the_rules(scratch: pathlib.Path) -> None:
    site = TwoGateways(scratch, closed=True)
    eve = principal(site, "eve")
    site.ask("acl", "add", "allow", "eve", "control", "*")
    site.submit(kind="secret"), site.submit()
    secret, plain = site.take("type=secret&name=w1"), site.take("type=echo&name=w2")
    site.gateway.stop()
    site.ask("acl", "add", "deny", "eve", "see,monitor,control", "secret")

    equal([row["name"] for row in site.other.ask("GET", "/v1/workers", token=eve).json], ["w2"], "the workers that eve sees")
    site.other.ask("POST", "/v1/workers/w1/kick", status=403, token=eve)
    site.other.ask("POST", "/v1/workers/w2/kick", token=eve)
    site.report(secret, "complete")
    site.report(plain, "complete", status=409)
    site.other.stop()


def a_block_with_now_takes_the_leases(scratch: pathlib.Path) -> None:
    site = TwoGateways(scratch)
    tasks = {}
    for name in "enc-1", "enc-2", "one", "spared":
        site.submit(*["--at-most-once"] * (name == "enc-2"), kind=name)
        tasks[name] = site.take(f"type={name}&name={name}")
    site.other.ask("POST", "/v1/take?type=one&name=one&wait=0", status=204)

    site.ask("worker", "block", "spared")
    site.ask("worker", "block", "enc-*", "--now", "--namespace", "lab")
    site.report(tasks["enc-1"], "extend")

    site.ask("worker", "block", "enc-*", "--now", "--reason", "bad driver")
    contains(str(site.until(tasks["enc-1"]["id"], failed=1)["attempts"]), "bad driver")
    site.until(tasks["enc-2"]["id"], state="lost")

    # Two gateways have a session for this one.
    site.ask("worker", "block", next(row["session"] for row in site.ask("worker", "ls") if row["name"] == "one"), "--now")
    site.report(tasks["one"], "extend", status=409)
    site.other.ask("POST", "/v1/take?type=one&name=one&wait=0", status=403)
    site.report(tasks["spared"], "complete")
    site.stop()


def a_restart_forgets_the_names_of_leases(scratch: pathlib.Path) -> None:
    site = TwoGateways(scratch)
    site.submit()
    task = site.take("type=echo&name=w1&lease=1h")
    site.gateway.stop()
    site.new_broker()

    equal(workers(site), [("(unknown)", [], 1)], "the list")
    site.report(task, "extend")
    equal((accepts(site, "echo"), accepts(site, "other")), (True, False), "fail-fast")

    site.ask("worker", "kick", "(unknown)")
    for pattern in "w1", "*n*":
        site.ask("worker", "block", pattern, "--now")
    site.report(task, "extend")

    site.ask("worker", "block", "*", "--now")
    site.report(task, "extend", status=409)
    equal(workers(site), [], "after the last lease")
    site.other.stop()


def the_leases_in_a_lost_namespace_end(scratch: pathlib.Path) -> None:
    site = TwoGateways(scratch, closed=True)
    site.ask("principal", "set", "ops", "--namespaces", "*")
    ann = principal(site, "ann", "--namespaces", "default,lab,shop")
    tasks = {}
    for namespace in "default", "lab", "shop":
        site.gateway.ask("POST", f"/v1/submit/echo?namespace={namespace}", status=202, token=ann)
        tasks[namespace] = site.take(f"type=echo&lease=1h&namespace={namespace}", ann)

    def loses(namespace: str, kept: str) -> None:
        site.ask("principal", "set", "ann", "--namespaces", kept)
        show = "task", "show", tasks[namespace]["id"], "--namespace", namespace
        shown = wait_until(lambda: site.ask(*show).get("attempts"), "the end of the lease")
        contains(str(shown), "its principal has lost the namespace")
        equal(workers(site, "--namespace", namespace), [], f"the workers of {namespace}")

    loses("lab", "default,shop")
    site.new_broker()
    loses("shop", "default")
    site.report(tasks["default"], "complete", token=ann)
    site.stop()


def from_address(site: TwoGateways, host: int, token: str, path: str, body: bytes | None = b"") -> tuple[int, Any]:
    """A gateway has separate sessions for each address. Without a body, the request is a GET."""
    connection = http.client.HTTPConnection("127.0.0.1", site.gateway.port, WAIT_S, source_address=(f"127.0.0.{host}", 0))
    with contextlib.closing(connection):
        connection.request("GET" if body is None else "POST", path, body, {"Authorization": f"Bearer {token}"})
        response = connection.getresponse()
        return response.status, response.read()


def only_open_polls_count_against_a_limit_on_sessions(scratch: pathlib.Path) -> None:
    site = TwoGateways(scratch, closed=True)
    shop, large = principal(site, "shop", "--limit", "sessions=1"), b"\xff" * 2_000_000

    # Six workers on six hosts take a task each, one after the other.
    tasks = {}
    for host in range(2, 8):
        site.submit(payload=large if host == 2 else b"x")
        status, body = from_address(site, host, shop, f"/v1/take?type=echo&name=w{host}")
        equal(status, 200, f"the poll of worker {host}: {body[:200]!r}")
        tasks[host] = json.loads(body)

    poll = site.gateway.begin("POST", "/v1/take?type=echo&name=waits", token=shop)
    site.credit(1)
    contains(site.other.ask("POST", "/v1/take?type=echo&name=over", status=429, token=shop).json["error"]["text"], "limit of 1 sessions")
    equal([leased for _, _, leased in workers(site)], [1] * 6 + [0], "the leases of the workers")

    equal(from_address(site, 2, shop, f"/v1/blobs/{tasks[2]['payload']['blob']}/get", None) == (200, large), True, "a large payload")
    for host, task in tasks.items():
        equal(from_address(site, host, shop, f"/v1/leases/{task['lease']}/complete", large if host == 2 else b"")[0], 200, f"result {host}")

    number = site.submit()
    equal(json.loads(poll.getresponse().read())["id"], number, "the task of the poll that has waited")
    for host in range(8, 30):
        wait_until(lambda: from_address(site, host, shop, f"/v1/take?type=echo&name=cron{host}&wait=0")[0] == 204, f"job {host}")
    equal(accepts(site, "echo"), True, "fail-fast")
    site.stop()


def a_poll_without_a_wait_is_empty_only_if_the_broker_says_so(scratch: pathlib.Path) -> None:
    site = TwoGateways(scratch, blob_threshold="64KiB")
    site.nothing()
    for options, payload in ([], b"x"), (["--at-most-once"], b"x"), ([], b"x" * 900_000):  # the gateway has to fetch the last one
        number = site.submit(*options, payload=payload)
        site.broker.process.send_signal(signal.SIGSTOP)
        poll = site.gateway.begin("POST", "/v1/take?type=echo&wait=0")
        time.sleep(0.4)  # longer than a gateway of version 0.6.0 waits
        site.broker.process.send_signal(signal.SIGCONT)

        response = poll.getresponse()
        equal(response.status, 200, f"the poll for {len(payload)} bytes with {options}")
        task = json.loads(response.read())
        equal((task["id"], task["attempt"]), (number, 1), "its task")

    # The first poll of a worker waits for a record. These tasks also have to be read from the disk.
    numbers = [site.submit(kind="cold") for _ in range(3)]
    site.stop()
    site.broker.run("checkpoint")
    site.new_broker()
    site.new_gateway()
    wait_until(lambda: site.gateway.ask("POST", "/v1/take?type=none&wait=0", status=None).status == 204, "the gateway")
    equal([site.gateway.ask("POST", f"/v1/take?type=cold&wait=0&name=w{number}").json["id"] for number in numbers], numbers, "the tasks")
    site.nothing("type=cold")
    site.gateway.stop()


def a_loop_of_empty_polls_does_not_spin(scratch: pathlib.Path) -> None:
    site = TwoGateways(scratch)
    site.nothing()
    for wait in "0", "1ms":
        began = time.monotonic()
        for _ in range(5):
            site.gateway.ask("POST", f"/v1/take?type=echo&wait={wait}", status=204)

        # Each waits 100 ms, less the rounding of the gateway's clock. A slow machine only adds to that.
        equal(time.monotonic() - began > 0.45, True, f"five polls with wait={wait} have waited")
    site.stop()


def a_gateway_that_stops_calls_no_poll_without_a_wait_empty(scratch: pathlib.Path) -> None:
    site = TwoGateways(scratch)
    site.nothing()
    site.submit()
    site.broker.process.send_signal(signal.SIGSTOP)
    poll = site.gateway.begin("POST", "/v1/take?type=echo&wait=0")
    site.gateway.ask("GET", "/healthz")  # so it has read the poll

    site.gateway.process.send_signal(signal.SIGTERM)
    response = poll.getresponse()
    equal((response.status, response.getheader("Retry-After")), (503, "1"), "the answer")
    site.broker.process.send_signal(signal.SIGCONT)
    site.other.stop()


def a_gateway_that_stops_lets_the_broker_answer_a_poll_without_a_wait(scratch: pathlib.Path) -> None:
    """A loop of such polls is nearly always inside one, so an error there would come with each deploy."""
    site = TwoGateways(scratch)
    site.nothing()
    poll = site.gateway.begin("POST", "/v1/take?type=echo&wait=0")
    site.gateway.ask("GET", "/healthz")  # so it has read the poll

    site.gateway.process.send_signal(signal.SIGTERM)
    equal(poll.getresponse().status, 204, "the answer")
    equal(site.gateway.end(), 0, "the gateway's exit status")
    site.other.stop()


def a_poll_without_a_wait_asks_again_if_its_task_is_cancelled(scratch: pathlib.Path) -> None:
    site = TwoGateways(scratch)
    far = Gateway(Proxy(site.broker.port, delay=0.5).url, "--timeout", "1m")
    first, second = site.submit(), site.submit()
    poll = far.begin("POST", "/v1/take?type=echo&wait=0")
    wait_until(lambda: site.ask("task", "show", first)["state"] != "ready", "the delivery")
    site.ask("task", "cancel", first)

    response = poll.getresponse()
    equal(response.status, 200, "the answer")
    task = json.loads(response.read())
    if task["id"] != first:  # it gets that one if this test was slow
        equal((task["id"], site.ask("task", "show", second)["state"]), (second, "started"), "its task, and the state of that")
        site.report(task, "complete")
    site.stop()


def a_poll_can_name_several_queues(scratch: pathlib.Path) -> None:
    site = TwoGateways(scratch)
    low, high = site.submit("--queue", "a"), site.submit("--queue", "b", "--priority", 9)
    foreign, _ = site.submit("--queue", "b", kind="other"), site.submit("--queue", "c")
    equal([site.take("queue=a&queue=b&type=echo")["id"] for _ in range(2)], [high, low], "by priority")
    site.nothing("queue=a&queue=b&type=echo")
    equal(site.take("queue=a&queue=b")["id"], foreign, "without a type")

    too_many = "&".join(f"queue=q{number}&type=t{number}" for number in range(17))
    for query, words in ("queue=a&queue=b/c", "queue"), (too_many, "at most 256"):
        contains(site.gateway.ask("POST", f"/v1/take?{query}", status=400).json["error"]["text"], words)
    site.stop()


def calls_pass_over_workers_that_take_only_tasks(scratch: pathlib.Path) -> None:
    site = TwoGateways(scratch)
    site.nothing()
    Process([HILLOCK, "work", "echo", "--exec", "cat", "--server", site.broker.url])
    wait_until(lambda: len(workers(site)) == 2, "both workers")
    equal(site.gateway.ask("POST", "/v1/call/echo", b"x", status=501).json["error"]["code"], "DOES_NOT_UNDERSTAND", "without a service")

    Process([HILLOCK, "serve", "echo", "--exec", "cat", "--server", site.broker.url])
    wait_until(lambda: len(workers(site)) == 3, "the service")
    equal({site.gateway.ask("POST", "/v1/call/echo", b"x").body for _ in range(6)}, {b"x"}, "the answers")
    site.stop()


main([a_worker_is_one_row_with_its_tasks_and_needs_no_gateway, the_list_has_pages, fail_fast_knows_a_worker_that_is_busy_or_between_polls,
      a_kick_takes_leases_only_from_a_worker_with_a_name, a_kick_and_the_list_obey_the_rules, a_block_with_now_takes_the_leases,
      a_restart_forgets_the_names_of_leases, the_leases_in_a_lost_namespace_end, only_open_polls_count_against_a_limit_on_sessions,
      a_poll_without_a_wait_is_empty_only_if_the_broker_says_so, a_poll_can_name_several_queues,
      calls_pass_over_workers_that_take_only_tasks, a_kick_does_not_undo_a_drain, a_worker_without_a_lease_ends_with_its_gateway,
      a_gateway_that_stops_calls_no_poll_without_a_wait_empty, a_poll_without_a_wait_asks_again_if_its_task_is_cancelled,
      workers_without_a_name_are_told_apart_by_their_queries, a_blocked_worker_is_listed_only_while_it_has_a_task,
      workers_without_a_name_are_told_apart_by_their_gateways, a_drain_waits_for_a_worker_without_a_name_or_a_session,
      a_loop_of_empty_polls_does_not_spin, a_gateway_that_stops_lets_the_broker_answer_a_poll_without_a_wait])
