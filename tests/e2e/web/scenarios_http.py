"""The HTTP API: tasks, events, calls and blobs, also with callers that lag or leave and brokers that die. Usage: BUILD_DIR [TEST...]"""

import base64
import contextlib
import hashlib
import http.client
import json
import os
import pathlib
import re
import signal
from collections.abc import Iterator
from typing import Any

from broker import Broker, contains, equal, main, memory_is_measured, wait_until
from cluster import Cluster
from gateway import Gateway
from wire import CODES, Connection

LINES = {"Content-Type": "application/x-ndjson"}
MIB = 1 << 20
TIMES = int(os.environ.get("HILLOCK_E2E_TIMES", "1"))  # of the large sizes


@contextlib.contextmanager
def door(scratch: pathlib.Path, *flags: str, **settings: Any) -> Iterator[tuple[Broker, Gateway]]:
    broker = Broker(scratch / "data", **{"queue_retention": 0, "heartbeat": "60s", **settings})
    gateway = Gateway(broker.url, *(flags or ("--timeout", "30s")))
    yield broker, gateway
    gateway.stop()


def frames(response: http.client.HTTPResponse) -> Iterator[tuple[str, str, Any]]:
    """Name, id and data of each event."""
    equal((response.status, response.headers["Content-Type"]), (200, "text/event-stream"), "a stream")
    fields: dict[str, str] = {}
    for line in response:
        name, _, value = line.decode("ascii").rstrip("\n").partition(": ")
        fields[name] = value
        if line == b"\n" and "data" in fields:
            yield fields.get("event", ""), fields.get("id", ""), json.loads(fields["data"])
            fields = {}


def outcome(connection: http.client.HTTPConnection) -> tuple[int, Any]:
    response = connection.getresponse()
    return response.status, json.load(response)


@contextlib.contextmanager
def in_little_memory(gateway: Gateway) -> Iterator[None]:
    def peak() -> int:
        return int(re.findall(r"VmHWM:\s+(\d+)", pathlib.Path(f"/proc/{gateway.process.pid}/status").read_text())[0]) << 10
    before = peak()
    yield
    if memory_is_measured():
        equal(peak() - before < 12 * MIB, True, f"it grew by {peak() - before} bytes")


def a_task_has_its_options_and_keeps_its_result(scratch: pathlib.Path) -> None:
    with door(scratch) as (broker, gateway), Connection(broker.port) as worker:
        head = {"Idempotency-Key": "k", "traceparent": "00-ab-cd-01", "tracestate": "v=1"}
        first = gateway.ask("POST", "/v1/submit/t.A?priority=9&header=a%3Db&max_attempts=1", b"\0\xff", 202, headers=head)
        equal((first.json, first.headers["Location"]), ({"id": 1, "state": "ready", "duplicate": False}, "/v1/tasks/1"), "the confirm")
        for wait in ("", "?wait=1ms"):
            equal(gateway.ask("GET", f"/v1/tasks/1/result{wait}", status=202).json, {"id": 1, "state": "ready"}, "not yet")
        waiting = gateway.begin("GET", "/v1/tasks/1?wait=1m")
        worker.serve("t.A")
        task = worker.task()
        equal([task["payload"], *map(task["head"].get, ("priority", "trace", "headers"))],
              [b"\0\xff", 9, "00-ab-cd-01", [{"name": "a", "value": "b"}, {"name": "tracestate", "value": "v=1"}]], "at the worker")
        worker.settle("Complete", task["ref"], b"<html>\xff")
        equal(outcome(waiting), (200, broker.ask("task", "show", 1)), "as task show")
        got = gateway.ask("GET", "/v1/tasks/1/result")
        equal((got.body, got.headers["Content-Disposition"]), (b"<html>\xff", "attachment"), "the result")
        equal(gateway.ask("POST", "/v1/submit/t.A?key=k", status=202).json, broker.ask("submit", "t.A", "-k", "k"), "again")
        equal(gateway.ask("POST", "/v1/submit/t.A?key=k&wait=1m").json, broker.ask("submit", "t.A", "-k", "k", "-w"), "and its outcome")
        equal(gateway.ask("POST", "/v1/submit/t.B?wait=1ms", status=202).json["state"], "ready", "nobody serves it")
        broker.run("task", "cancel", 2, "--reason", "no\r\nX: y")
        got = gateway.ask("GET", "/v1/tasks/2/result", status=422)
        equal((got.body, got.headers["X-Task-State"], got.headers["X"]), (b"no\r\nX: y", "cancelled", None), "a bad end")
        broker.run("submit", "t.C")
        broker.run("work", "t.C", "--exec", "echo x", "--count", 1)
        gateway.ask("GET", "/v1/tasks/3/result", status=410)


def bad_requests_are_told_why(scratch: pathlib.Path) -> None:
    with door(scratch, blob_max="2MiB") as (broker, gateway):
        for query in ("file=x", "priority=99", "wait=soon", "after=x", "header=x", "chain", "require=%28", "blob=00", "key=" + "k" * 999):
            contains(gateway.ask("POST", f"/v1/submit/t.A?{query}", b"x", 400).json["error"]["text"], query.split("=")[0])
        gateway.ask("POST", "/v1/submit/t.A?key=a", status=400, headers={"Idempotency-Key": "b"})
        gateway.ask("POST", "/v1/submit/t.A", b"x", 415, headers={"Content-Encoding": "gzip"})
        gateway.ask("POST", "/v1/submit/t.A", "{}\n".encode("utf-16"), 400, headers=LINES)
        gateway.ask("POST", "/v1/submit/t.A", bytes(3 * MIB), 413)
        for path in ("submit/t.A?fail-fast", "call/t.A", "call/t.A?all"):
            equal(gateway.ask("POST", f"/v1/{path}", status=503).json["error"]["code"], "NOT_DELIVERED", path)
        for path in ("tasks/9", "tasks/9?wait=1m", "tasks/9/result", "tasks/9/result?wait=1m", "tasks/9/updates", f"blobs/{'0' * 64}/get"):
            gateway.ask("GET", f"/v1/{path}", status=404)
        for path in ("tasks/x/result", "tasks/0/updates", "blobs/x/get", "events?type=a*b"):
            gateway.ask("GET", f"/v1/{path}", status=400)
        gateway.ask("GET", "/v1/tasks/9/updates", status=400, headers={"Last-Event-ID": "-1"})
        equal(broker.ask("task", "ls"), [], "nothing was submitted")


def callers_stay_in_their_vnets(scratch: pathlib.Path) -> None:
    with door(scratch) as (broker, gateway):
        (scratch / "ops").write_text(broker.ask("principal", "add", "ops", "--admin", "--with-token")["secret"])
        ann, bob = (broker.ask("principal", "add", name, "--vnets", name, "--with-token", "--token-file", scratch / "ops")["secret"]
                    for name in ("ann", "bob"))
        place = gateway.ask("POST", "/v1/submit/t.A?vnet=ann", status=202, token=ann).headers["Location"]
        equal((place, gateway.ask("GET", place, token=ann).json["principal"]), ("/v1/tasks/1?vnet=ann", "ann"), "whose it is")
        digest = gateway.ask("POST", "/v1/blobs", b"x", token=ann).json["digest"]
        for path in ("tasks/1?wait=1m", "tasks/1/result", "tasks/1/updates", f"blobs/{digest}/get"):
            gateway.ask("GET", f"/v1/{path}", status=404, token=bob)
        gateway.ask("GET", "/v1/events", status=401)
        cat = broker.ask("principal", "add", "cat", "--vnets", "ann", "--with-token", "--token-file", scratch / "ops")["secret"]
        other = gateway.ask("POST", "/v1/submit/t.A", status=202, token=cat).json["id"]
        broker.run("acl", "add", "deny", "ann", "see", "*", "--vnet", "*", "--token-file", scratch / "ops")
        for rest in ("", "?wait=1m", "/result", "/result?wait=1m", "/updates"):
            contains(gateway.ask("GET", f"/v1/tasks/1{rest}", status=403, token=ann).json["error"]["text"], "the task exists")
            gateway.ask("GET", f"/v1/tasks/{other}{rest}", status=404, token=ann)


def each_line_is_a_task(scratch: pathlib.Path) -> None:
    with door(scratch) as (broker, gateway):
        broker.worker("t.A", "cat")
        rows = gateway.ask("POST", "/v1/submit/t.A?wait=1m&chain", iter([b"\xef\xbb\xbf1\r", b"\n\n2", b"2\n3"]), headers=LINES).json
        equal(sorted((row["line"], row["result"]) for row in rows), [(1, "1"), (3, "22"), (4, "3")], "rows")
        equal(gateway.ask("POST", "/v1/submit/t.A?wait=1m", headers=LINES).json, [], "no lines")
        got = gateway.ask("POST", "/v1/submit/t.B", b"1\n2\n", 202, headers=LINES | {"Accept": "application/x-ndjson"})
        equal([json.loads(row)["id"] for row in got.body.splitlines()], [4, 5], "ids")
        broker.run("queue", "create", "t.Full", "--length-max", 2)
        got = gateway.ask("POST", "/v1/submit/t.Full?key=k", b"1\n2\n3\n4\n", 429, headers=LINES)
        refused = {"from": 3, "to": 4, "code": "QUEUE_FULL", "reason": "limit", "subject": "queue_length_max"}
        equal((got.json["confirmed"], got.json["refusals"]), (2, [refused]), "a part")
        equal(gateway.ask("POST", "/v1/submit/t.Full", status=429).headers["Retry-After"], "1", "one more")
        broker.run("queue", "set", "t.Full", "--length-max", 9)
        equal(gateway.ask("POST", "/v1/submit/t.Full?key=k", b"1\n2\n3\n4\n", 202, headers=LINES).json["duplicates"], 2, "repeated")
        equal(gateway.ask("POST", "/v1/submit/t.B", b"1\n\0\n3\n", 422, headers=LINES).json["confirmed"], 1, "not to be repeated")
        with in_little_memory(gateway):
            got = gateway.ask("POST", "/v1/submit/t.Many", (b"x" * 199 + b"\n") * 100000 * TIMES, 202, headers=LINES)
        equal((got.json["confirmed"], broker.ask("queue", "show", "t.Many")["ready"]), (100000 * TIMES,) * 2, "many")


def submissions_are_not_misread(scratch: pathlib.Path) -> None:
    with door(scratch) as (broker, gateway):
        for kind in ("application/jsonl", "Application/X-JSONLines; charset=utf-8", "text/x-ndjson"):
            got = gateway.ask("POST", "/v1/submit/t.A", b"{}\r\n \t\r\n{}", 202, headers={"Content-Type": kind})
            equal(got.json["tasks"], 2, kind)
        for no_lines in (b"1\r2\r", b"[\n  1\n]\n"):
            gateway.ask("POST", "/v1/submit/t.A", no_lines, 400, headers=LINES)
        rows = LINES | {"Accept": "application/jsonl"}

        def states(query: str) -> list[str]:
            answer = gateway.ask("POST", f"/v1/submit/{query}", b"a\nb\n", 202, headers=rows)
            return [json.loads(row)["state"] for row in answer.body.split()]
        equal(states("t.B?key=k&never-again=False"), ["ready", "ready"], "new lines")
        broker.run("task", "cancel", 7)
        equal(states("t.B?key=k"), ["cancelled", "ready"], "the same lines")
        for changed, line in ((b"new\na\nb\n", 1), (b"a\nnew\nb\n", 2)):
            got = gateway.ask("POST", "/v1/submit/t.B?key=k&wait=1m", changed, 409, headers=LINES).json
            equal((got["refusals"], broker.ask("queue", "show", "t.B")["ready"]),
                  ([{"from": line, "to": line, "code": "EXISTS"}], 1), "changed")
        equal(states("t.C?chain=True"), ["ready", "scheduled"], "a chain")
        equal(gateway.ask("POST", "/v1/submit/t.C?after=1", status=202).json["state"], "scheduled", "after another task")
        equal(broker.ask("submit", "t.C", "--after", 1)["state"], "scheduled", "the same in the command")
        gateway.ask("POST", "/v1/submit/t.C?never-again=None", status=400)
        whole = b'{"a":"}{"}\n{"b":{"c":"\\"{"}}'
        for damaged, words in ((whole[:-1], "line 2: ends inside"), (whole + whole + b"\n", "line 2: has two")):
            got = gateway.ask("POST", "/v1/submit/t.D?key=d", damaged, 400, headers=LINES).json
            equal((got["error"]["text"][:len(words)], got["confirmed"]), (words, 1), "a damaged file")
        equal(gateway.ask("POST", "/v1/submit/t.D?key=d", whole, 202, headers=LINES).json["confirmed"], 2, "the whole file, same key")
        last = gateway.ask("POST", "/v1/submit/t.E?key=e&key-window=1h", b"a\nb\n", 202, headers=LINES).json["last"]
        equal([broker.ask("task", "show", last)[field] for field in ("key", "key_window_ms")], ["e:2", 3600000], "the key and its window")
        broker.run("queue", "create", "t.F", "--inline-max", "100")
        sizes = b"a\n" * 200 + b"b" * 200 + b"\n" + b"c" * 1100000 + b"\nd\n"  # the queue wants one as a blob, the library another
        equal([gateway.ask("POST", "/v1/submit/t.F?key=f", sizes, 202, headers=LINES).json["duplicates"] for _ in range(2)], [0, 203],
              "lines that become blobs keep their keys")
        for query in ("key-window=1h", "key=e&key-window=366d", "key=" + "k" * 235):
            gateway.ask("POST", f"/v1/submit/t.E?{query}", b"a\n", 400, headers=LINES)


def large_bytes_go_through_in_little_memory(scratch: pathlib.Path) -> None:
    with door(scratch) as (broker, gateway), in_little_memory(gateway):
        broker.worker("t.A", "cat")
        for size in (0, 300000, MIB, MIB + 1):
            data = b"x" * size
            done = gateway.ask("POST", f"/v1/submit/t.A?wait=1m&key={size}", data).json
            equal(done["result"] == broker.ask("task", "wait", done["id"])["result"], True, f"{size} bytes, as the command")
            equal(gateway.ask("GET", f"/v1/tasks/{done['id']}/result").body == data, True, f"{size} bytes")
        for data in (b"", os.urandom(MIB) * 24 * TIMES):
            digest = gateway.ask("POST", "/v1/blobs", iter([data])).json["digest"]
            equal(digest, hashlib.sha256(data).hexdigest(), "digest")
            gateway.ask("POST", f"/v1/submit/t.B?blob={digest}", status=202)
            lagging = gateway.begin("GET", f"/v1/blobs/{digest}/get")
            equal(gateway.ask("GET", f"/v1/blobs/{digest}/get").body == data, True, "content")
            lagging.close()
        with next(p for p in broker.data.rglob("*") if "blob" in str(p) and p.stat().st_size >= len(data)).open("r+b") as file:
            file.seek(MIB)
            file.write(b"damage")
        with contextlib.suppress(http.client.IncompleteRead):
            gateway.ask("GET", f"/v1/blobs/{digest}/get", status=502)


def yields_are_complete_for_a_reader_that_lags(scratch: pathlib.Path) -> None:
    with door(scratch) as (broker, gateway), Connection(broker.port) as worker, in_little_memory(gateway):
        gateway.ask("POST", "/v1/submit/t.A", status=202)
        stream = frames(gateway.begin("GET", "/v1/tasks/1/updates").getresponse())
        worker.serve("t.A")
        ref = worker.task()["ref"]
        worker.report("Start", ref)
        equal(next(stream)[2]["state"], "started", "a state")
        worker.settle("Complete", ref, b"\r\n\nevent: x\n")
        equal(list(stream), [("result", "", broker.ask("task", "wait", 1))], "the end")
        count = 8000 * TIMES
        gateway.ask("POST", "/v1/submit/t.B", status=202)
        stream = frames(gateway.begin("GET", "/v1/tasks/2/updates").getresponse())
        broker.run("work", "t.B", "--count", 1, "--exec", f"yes yield {'x' * 3000} | head -n {count} >&3")
        equal([int(number) for name, number, _ in stream if name == "yield"], list(range(count)), "yields")
        rest = frames(gateway.begin("GET", "/v1/tasks/2/updates", headers={"Last-Event-ID": str(count - 2)}).getresponse())
        equal([frame[2] for frame in rest], list(map(json.loads, broker.run("task", "watch", 2, "--from", count - 1).splitlines())), "rest")


def events_come_or_are_counted(scratch: pathlib.Path) -> None:
    with door(scratch) as (broker, gateway), in_little_memory(gateway):
        stream = frames(gateway.begin("GET", "/v1/events?type=t.*&queue=10").getresponse())
        got = gateway.ask("POST", "/v1/publish/t.A?key=%0A%0Aid:1&header=%FF%3D%FF", b"\n\n\xff").json
        equal(got, broker.ask("publish", "t.A", "-p", "\r\rdata: 1"), "as the command")
        name, number, event = next(stream)
        equal((name, number, event["key"], base64.b64decode(event["payload"])), ("", "", "\n\nid:1", b"\n\n\xff"), "bytes")
        equal(next(stream)[2]["payload"], "\r\rdata: 1", "text")
        left, dropped = 400 * TIMES, 0
        for _ in range(left):
            gateway.ask("POST", "/v1/publish/t.A", b"x" * 100000)
        while left > 0:
            data = next(stream)[2]
            left -= data.get("dropped", 1)
            dropped += data.get("dropped", 0)
        equal((left, dropped > 0), (0, True), "each came or was told")
        broker.end(signal.SIGKILL)
        equal([name for name, _, _ in stream], ["failure"], "the end")


def calls_are_answered_whole_or_in_parts(scratch: pathlib.Path) -> None:
    with door(scratch) as (broker, gateway), Connection(broker.port) as holder:
        holder.declare({"id": 1, "service": "t.A"})

        def called(**headers: str) -> tuple[http.client.HTTPConnection, int]:
            return gateway.begin("POST", "/v1/call/t.A?deadline=1m", b"q", headers=headers), holder.invoked()[0][0][0]["call"]
        caller = gateway.begin("POST", "/v1/call/t.A", b"q", headers={"traceparent": "00-ab-cd-01", "tracestate": "v=1"})
        items, head = holder.invoked()
        equal(head["headers"], [{"name": "tracestate", "value": "v=1"}], "the trace's state")
        holder.answer(items[0][0]["call"], b"{}")
        equal(caller.getresponse().status, 200, "the traced call")
        caller, call = called(Accept="text/event-stream")
        holder.answer(call, b"a", more=1)
        stream = frames(caller.getresponse())
        equal(next(stream)[2]["answer"], "a", "a part, before the end")
        holder.answer(call, b"b")
        equal([(name, data["answer"]) for name, _, data in stream], [("answer", "b")], "the end")
        caller, call = called()
        holder.answer(call, b"odd", code=CODES["PERMANENT"], app_code=7)
        equal(outcome(caller), (502, {"error": {"code": "PERMANENT", "text": "odd", "retryable": False, "app_code": 7}}), "a failure")
        for accept in ("*/*", "text/event-stream"):
            called(Accept=accept)[0].close()
            holder.expect("CALL_CANCEL")
        caller, _ = called()
        broker.end(signal.SIGKILL)
        status, body = outcome(caller)
        equal((status, body["error"]["in_doubt"]), (503, True), "without a broker")


def callers_that_leave_cost_nothing(scratch: pathlib.Path) -> None:
    with door(scratch) as (broker, gateway), Connection(broker.port) as me:
        def held() -> tuple[float, float]:
            stats = me.round_trip()
            return stats["watches"], stats["sessions"]

        def callers() -> list[http.client.HTTPConnection]:
            cut = {"Content-Length": str(9 * MIB)}
            them = [gateway.begin("POST", "/v1/submit/t.A?wait=1h"), gateway.begin("GET", "/v1/tasks/1/result?wait=1h"),
                    gateway.begin("GET", "/v1/tasks/1/updates"), gateway.begin("GET", "/v1/events"),
                    gateway.begin("POST", "/v1/submit/t.A", bytes(2 * MIB), headers=cut),
                    gateway.begin("POST", "/v1/submit/t.A?wait=1h", b"whole\nhal", headers=cut | LINES)]
            wait_until(lambda: held() == (4, clients + 4), "all wait")
            return them
        gateway.ask("POST", "/v1/submit/t.A?wait=1ms", status=202)
        gateway.ask("POST", "/v1/submit/t.A", status=202)
        clients = held()[1]
        for caller in callers():
            caller.close()
        wait_until(lambda: held() == (0, clients), "nothing is held")
        equal(broker.ask("queue", "show", "t.A")["ready"], 4, "what was cut off is no task")
        staying = callers()
        staying[4].close()
    equal((outcome(staying[0])[0], outcome(staying[5])[1]["confirmed"]), (202, 1), "a gateway that stops tells what is confirmed")


def a_wait_that_ends_before_its_confirm_leaves_no_watch(scratch: pathlib.Path) -> None:
    with door(scratch, "--timeout", "300ms") as (broker, gateway), Connection(broker.port) as me:
        wait_until(lambda: gateway.ask("POST", "/v1/submit/t.A", status=None).status == 202, "a client")
        broker.process.send_signal(signal.SIGSTOP)
        equal(outcome(gateway.begin("POST", "/v1/submit/t.B?wait=1h"))[1]["error"]["in_doubt"], True, "the outcome")
        broker.process.send_signal(signal.SIGCONT)

        wait_until(lambda: "t.B" in broker.run("task", "ls"), "the task exists")
        wait_until(lambda: me.round_trip()["watches"] == 0, "nobody waits for it")


def a_small_body_max_bounds_memory_and_no_payload(scratch: pathlib.Path) -> None:
    with door(scratch, "--body-max", "1k") as (broker, gateway):
        gateway.ask("POST", "/v1/submit/t.A", bytes(200000), 202)
        equal(broker.ask("task", "show", 1)["payload"]["size"], 200000, "a blob")
        contains(gateway.ask("POST", "/v1/submit/t.A", b"x" * 200000, 413, headers=LINES).json["error"]["text"], "line 1")


def no_confirm_is_no_success(scratch: pathlib.Path) -> None:
    with door(scratch, "--timeout", "300ms") as (broker, gateway):
        wait_until(lambda: gateway.ask("POST", "/v1/submit/t.A?key=first", status=None).status == 202, "a client")
        broker.process.send_signal(signal.SIGSTOP)
        for caller in [gateway.begin("POST", "/v1/submit/t.A?key=k"), gateway.begin("POST", "/v1/publish/t.A"),
                       gateway.begin("POST", "/v1/submit/t.B", b"1\n", headers=LINES)]:
            status, body = outcome(caller)
            equal((status in (503, 504), body["error"]["in_doubt"]), (True, True), f"{body}")
        broker.process.send_signal(signal.SIGCONT)
        wait_until(lambda: gateway.ask("POST", "/v1/submit/t.A?key=k", status=None).status == 202, "the repeat")
        equal(broker.ask("queue", "show", "t.A")["ready"], 2, "tasks")


def requests_outlast_their_leader(scratch: pathlib.Path) -> None:
    cluster = Cluster(scratch).start()
    leader = cluster.whole()
    gateway = Gateway(cluster.urls(), "--timeout", "30s")
    wait_until(lambda: gateway.ask("POST", "/v1/submit/t.A?key=k", b"a", None).status == 202, "a client")
    waiting = gateway.begin("GET", "/v1/tasks/1/result?wait=1m")
    stream = frames(gateway.begin("GET", "/v1/tasks/1/updates").getresponse())
    cluster.nodes[leader].process.send_signal(signal.SIGSTOP)
    caller = gateway.begin("POST", "/v1/submit/t.B")
    gateway.ask("GET", "/v1/none", status=404)
    cluster.end(leader)
    equal((outcome(caller)[0], cluster.ready("t.B")), (202, 1), "submitted once")
    cluster.run("work", "t.A", "--exec", "cat", "--count", 1)
    equal((waiting.getresponse().read(), list(stream)[-1][2]["result"]), (b"a", "a"), "results")
    gateway.stop()


main([a_task_has_its_options_and_keeps_its_result, bad_requests_are_told_why, callers_stay_in_their_vnets, each_line_is_a_task,
      submissions_are_not_misread,
      large_bytes_go_through_in_little_memory, yields_are_complete_for_a_reader_that_lags, events_come_or_are_counted,
      calls_are_answered_whole_or_in_parts, callers_that_leave_cost_nothing, a_small_body_max_bounds_memory_and_no_payload,
      a_wait_that_ends_before_its_confirm_leaves_no_watch,
      no_confirm_is_no_success, requests_outlast_their_leader])
