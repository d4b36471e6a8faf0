"""RXON workers and orchestrator clients at the gateway, in both dialects. scenarios_rxon_faults.py has the cuts and kills.

Usage: run.py scenarios_rxon BUILD_DIR [TEST...]. HILLOCK_RXON_PYTHON names a Python that has the rxon package."""

import json
import os
import pathlib
import sys
from typing import Any

import s3_server
from broker import HILLOCKD, Process, Skip, contains, equal, main, wait_until
from rxon_workers import Site, Worker

FITS = 'gpu == "NVIDIA A100" && vram_gb >= 80 && cpu_cores == 8 && software.python == "3.11"'


def the_real_client_works(scratch: pathlib.Path) -> None:
    """HILLOCK_RXON_PYTHON names a Python that can import the rxon package."""
    site = Site(scratch, closed=True)
    run_the_real_client(site, site.gateway.url, site.token)


def run_the_real_client(site: Site, *args: object) -> None:
    done, stopped, bad = (site.submit("--require", FITS + " && ram_gb > 62", payload=json.dumps({"picture": "A" * size}).encode())
                          for size in (1_200_000, 1, 1))
    worker = Process([os.environ.get("HILLOCK_RXON_PYTHON", sys.executable), pathlib.Path(__file__).with_name("rxon_real.py"), *args])
    wait_until(lambda: worker.process.poll() is not None or site.ask("task", "show", stopped).get("progress") == 0.5, "progress")
    site.ask("task", "cancel", stopped)
    if worker.end() == 77:
        raise Skip("the rxon package is not installed")
    equal((worker.end(), worker.text), (0, ""), "its end, and its warnings")
    equal([site.ask("task", "show", task)["state"] for task in (done, stopped, bad)], ["done", "cancelled", "dead"], "outcomes")
    site.gateway.stop()


def both_dialects_work(scratch: pathlib.Path) -> None:
    site = Site(scratch, closed=True)
    for dialect in "b3", "b14":
        w = Worker(site, dialect, dialect)
        equal([w.ask(request, want=404) for request in ("poll", "heartbeat")], [{"error": "Worker not found"}] * 2, "a stranger")
        socket, poll = w.listen(), w.register().begin("poll")
        number = site.submit("--require", FITS, "--execution", "1h")
        task = w.answer(poll)
        equal((task["job_id"], task["type"], task["params"], task["tracing_context"]), (str(number), "echo", {"n": 1}, {}), "the task")
        equal([type(task.get(key, "")) for key in ("params_metadata", "deadline", "timestamp")],
              [type(None), str, str] if dialect == "b3" else [str, int, int], "the fields of the dialect")
        site.until(number, state="started", worker=dialect)
        w.token = w.ask("token")["access_token"]
        w.settle(task)
        w.settle(task, "failure")
        site.until(number, state="done", result='{"n":1}')

        number, task = site.submit(), w.ask("poll")
        for message in b"{", b"[]", w.text("progress", task).encode():
            socket.send(message)
        site.until(number, progress=0.5, progress_text="half")
        for verb, command in ("pause", "pause"), ("cancel", "cancel_task"):
            site.ask("task", verb, number)
            equal(socket.receive(), {"command": command, "task_id": task["task_id"], "job_id": str(number)}, "the command")
        equal(w.ask("heartbeat", task)["cancel_task_ids"], [task["task_id"]], "to cancel")
        w.settle(task, "cancelled")
        site.until(number, state="cancelled")
    newer = w.listen()
    equal((newer.status, socket.receive()), (101, 1008), "two sockets of one worker")
    number, task = site.submit(), w.ask("poll")
    w.ask("event", task)
    site.until(number, progress=0.5)
    site.gateway.stop()


def outcomes_keep_their_meaning(scratch: pathlib.Path) -> None:
    site = Site(scratch, cancel_grace="100ms")
    w = Worker(site).register()
    for code, state in ("CONTRACT_VIOLATION_ERROR", "dead"), ("INVALID_INPUT_ERROR", "failed"):
        number = site.submit()
        w.settle(w.ask("poll"), "failure", error={"code": code, "message": "é" * 9000})
        contains(str(site.until(number, state=state, failed=1)), "ééé")
    number = site.submit("--max-attempts", 9)
    for error in None, "just words", {"code": "LIMIT_EXCEEDED_ERROR"}:
        w.settle(w.ask("poll"), "failure", error=error)
    w.settle(w.ask("poll"), "cancelled")
    task = w.ask("poll")
    equal(Worker(site, name="other").register().ask("success", task)["reason"], "worker_mismatch", "of another")
    for name, reason in ("nonsense", "job_not_found"), (f"{number + 99}.1.1", "job_not_found"), (f"{number}.77.1", "stale_task"):
        equal(w.ask("success", task, task_id=name)["reason"], reason, name)
    more = {"status": "needs_review", "data_metadata": {"f": {"uri": "s3://b/k"}}}
    w.settle(task, **more)
    equal(json.loads(site.until(number, state="done", failed=4)["result"]), {"n": 1} | more, "the result")

    number, task = site.submit(), w.ask("poll")
    site.ask("task", "cancel", number)
    site.until(number, state="cancelled")
    equal(w.ask("success", task)["reason"], "job_cancelled", "overruled")
    number, task = site.submit("--execution", "100ms", "--max-attempts", 1), w.ask("poll")
    site.until(number, state="dead")
    equal(w.ask("success", task)["reason"], "deadline_exceeded", "too late")
    site.gateway.stop()


def payloads_arrive_whole(scratch: pathlib.Path) -> None:
    site = Site(scratch)
    w = Worker(site, "b3").register()
    exact = {"big": 2**70, "tenth": 0.1, "text": 'a"}\0\\😀', "long": "x" * 900_000}
    for payload, params in ((b"", {}), (b'[1]\n"\xc3\xa9', {"payload": '[1]\n"é'}), (b"\xff\0", {"payload_base64": "/wA="}),
                            (b"\xef\xbb\xbf" + json.dumps(exact).encode(), exact)):
        site.submit(payload=payload)
        equal(w.ask("poll")["params"], params, "params")
    number, task = site.submit(payload=b"y" * 2_000_000), w.ask("poll")
    equal(task["params_metadata"], {"payload": {"uri": task["params"]["payload"], "size": 2_000_000, "etag": None}}, "a large one")
    equal(site.gateway.ask("GET", task["params"]["payload"].removeprefix(site.gateway.url)).body.count(b"y"), 2_000_000, "its bytes")
    w.settle(task, data=[exact] * 2)
    equal(site.gateway.ask("GET", f"/api/v1/jobs/{number}").json["result"] == [exact] * 2, True, "a large result")
    site.gateway.stop()


def large_json_arrives_as_params_or_fails_with_the_cause(scratch: pathlib.Path) -> None:
    site = Site(scratch, "--body-max", "2M")
    w, params = Worker(site, "b3").register(), {"picture": "A" * 1_200_000, "width": 640}
    for payload in json.dumps(params).encode(), b"\xef\xbb\xbf\n" + json.dumps(params, indent=2).encode():
        site.submit(payload=payload)
        task = w.ask("poll")
        equal((task["params"] == params, task["params_metadata"]), (True, None), "an object")
    for payload in json.dumps(params).encode()[:-1], b'{"n":1}\n' * 300_000:
        site.submit(payload=payload)
        equal(w.ask("poll")["params_metadata"]["payload"]["size"], len(payload), "a link to what is not one object")
    number = site.submit(payload=json.dumps({"picture": "A" * 2_200_000}).encode())
    with w.begin("poll"):
        contains(str(site.until(number, state="dead", failed=1)), "--body-max")
    site.gateway.stop()


def a_result_that_is_too_large_fails_its_task_with_the_cause(scratch: pathlib.Path) -> None:
    site = Site(scratch, "--body-max", "100K")
    w, other = Worker(site).register(), Worker(site, name="other").register()
    for sort_keys, data in (False, 'A\\"' * 50_000), (True, [{"task_id": "1.1.1", "text": "}]\\"}] * 5000):
        number, task = site.submit(), w.ask("poll")
        body = {"task_id": task["task_id"], "status": "success", "data": data}
        equal(other.ask("success", raw=json.dumps(body))["reason"], "worker_mismatch", "from another worker")
        for _ in range(2):
            contains(w.ask("success", raw=json.dumps(body, sort_keys=sort_keys), want=413)["error"], "too large")
        contains(str(site.until(number, state="dead", failed=1)), "--body-max")
    contains(w.ask("success", raw="x" * 200_000, want=413)["error"], "--body-max")
    site.gateway.stop()


def no_error_is_dropped(scratch: pathlib.Path) -> None:
    site = Site(scratch)
    w = Worker(site).register()
    for body in ({"status": "error", "error": {"code": "INTERNAL_ERROR", "message": "no file"}}, {"status": "FAILED", "error": "no file"},
                 {"status": "error", "data": {"why": "no file"}}, {"error": {"detail": "no file"}}):
        number = site.submit("--max-attempts", 1)
        w.settle(task := w.ask("poll"), raw=json.dumps(body | {"task_id": task["task_id"]}))
        contains(str(site.until(number, state="dead", failed=1)), "no file")
    number = site.submit("--retention", "1h")
    w.settle(w.ask("poll"), status="partial", error="no file")
    equal(json.loads(site.until(number, state="done")["result"]), {"n": 1, "status": "partial", "error": "no file"}, "a custom status")
    number = site.submit("--retention", "1h")
    odd = {"file": "caf\udce9 \U0001f600", "k\0": 'NaN \\" NaN'}
    data = odd | {"loss": [float("nan"), float("inf"), -float("inf")]}
    w.settle(task := w.ask("poll"), raw=json.dumps({"task_id": task["task_id"], "status": "success", "data": data}))
    equal(json.loads(site.until(number, state="done")["result"]), odd | {"loss": [None] * 3}, "as Python's json module writes it")
    site.gateway.stop()


def a_value_that_resembles_the_envelope_loses_no_member(scratch: pathlib.Path) -> None:
    site = Site(scratch)
    w = Worker(site).register()
    whole = [{"status": "paid", "receipt": "r-1"}, {"status": "success", "timestamp": 1}, {"status": 200, "body": None},
             {"data": [1], "next": 2}, {"data": {"a": 1}, "next": 2}, {"status": "success", "data": [1], "count": 1},
             {"status": "success", "data": {"a": 1}, "a": 2}, {"status": "partial", "error": "late", "rows": 3}]
    for body, want in [({"result": value}, value) for value in whole] + [
            ({"result": {"status": "success", "data": {"a": 1}, "note": "x"}}, {"a": 1, "note": "x"}),
            ({"result": {"status": "success", "data": {}, "note": None}}, {"note": None}),
            ({"status": "paid", "result": {"receipt": "r-1"}}, {"receipt": "r-1", "status": "paid"})]:
        number = site.submit()
        w.settle(task := w.ask("poll"), raw=json.dumps(body | {"task_id": task["task_id"]}))
        equal(json.loads(site.until(number, state="done")["result"]), want, f"the result of {body}")

    number = site.submit("--max-attempts", 1)
    w.settle(task := w.ask("poll"), raw=json.dumps({"task_id": task["task_id"], "result": {"status": "failed", "why": "declined"}}))
    contains(str(site.until(number, state="dead")), "declined")
    site.gateway.stop()


def classes_count_without_their_suffix_and_headers_arrive(scratch: pathlib.Path) -> None:
    site = Site(scratch)
    for dialect in "b3", "b14":
        w = Worker(site, dialect, dialect).register()
        for said, code in (("CONTRACT_VIOLATION", "PERMANENT"), ("PERMANENT", "PERMANENT"), ("INVALID_INPUT", "INVALID_INPUT"),
                           ("LIMIT_EXCEEDED", "RESOURCE_EXHAUSTED"), ("PERMANENTLY_BUSY", "TRANSIENT")):
            number = site.submit("--max-attempts", 1, "--header", "tenant=acme", "--header", "rxon-metadata={}",
                                 "--header", "tenant=other")
            task = w.ask("poll")
            equal(task["tracing_context"], {"tenant": "acme, other"}, "the headers")
            w.settle(task, "failure", error={"code": said, "message": "declined"})
            site.until(number, code=code, failed=1)
    site.gateway.stop()


def a_nested_result_means_the_same_as_a_flat_one(scratch: pathlib.Path) -> None:
    site = Site(scratch)
    w = Worker(site).register()
    failure = {"status": "failure", "error": {"code": "INVALID_INPUT_ERROR", "message": "no file", "details": [7]}}
    for body, state, words in (({"result": failure}, "failed", "no file [7]"), ({"result": failure, "status": None}, "failed", "no file"),
                               ({"result": {"error": "no file"}, "data": {}}, "dead", "no file"),
                               ({"result": {"status": "cancelled"}}, "dead", "stopped"),
                               ({"result": failure, "result\0": 1}, "failed", "no file"),
                               ({"result": {"status": "success", "data": {"n": 2}}}, "done", """'result': '{"n": 2}'"""),
                               ({"result": {"n": 3}}, "done", """'result': '{"n": 3}'"""),
                               ({"result": failure, "status": "success", "data": [4]}, "done", "'result': '[4]'")):
        number = site.submit("--max-attempts", 1, "--retention", "1h")
        w.settle(task := w.ask("poll"), raw=json.dumps(body | {"task_id": task["task_id"]}))
        contains(str(site.until(number, state=state)), words)
    contains(w.ask("success", raw=json.dumps({"task_id": "1.1.1", "result": {"status": False}}), want=400)["error"], "status")
    site.gateway.stop()


def resources_of_each_release_become_parameters_or_a_warning(scratch: pathlib.Path) -> None:
    site = Site(scratch)
    w = Worker(site)
    devices = [{"type": "GPU", "model": "A100\r\n", "memory_gb": 80}, {"type": "npu", "properties": {"tops": 4}},
               {"type": "gpu", "model": "T4"}]
    properties = {"driver": "535\t1\0x", "3d": True, "ports": [80, 443], "site": {"rack": {"row": 7}}}
    w.register(supported_skills=None, supported_tasks=["old"], resources={"ram_gb": 62.5, "devices": devices, "properties": properties})
    number = site.submit("--require", 'gpu == "A100" && vram_gb == 80 && ram_gb > 62 && npu.tops == 4 && driver == "535 1 x" && '
                         '_3d == true && ports contains "443" && site.rack.row == 7', kind="old")
    equal(w.ask("poll", query="timeout=20")["job_id"], str(number), "the task")
    for properties, name in ({"note": "x" * 5000}, "note"), ({"n" * 65: 1}, "n" * 65), ({f"p{n}": n for n in range(700)}, "and more"):
        contains(w.ask("register", resources={"properties": properties})["warning"], name)
    site.gateway.stop()


def a_worker_with_a_bucket_gets_the_place(scratch: pathlib.Path) -> None:
    if b"libcurl.so" not in HILLOCKD.read_bytes():
        raise Skip("a build without S3")
    os.environ["no_proxy"] = "*"
    (scratch / "s3").mkdir()
    s3 = s3_server.serve(scratch / "s3")
    (scratch / "keys").write_text(f"aws_access_key_id = {s3.store.keys['id']}\naws_secret_access_key = {s3.store.keys['secret']}\n")
    site = Site(scratch, blob_backend="s3", blob_s3_bucket='"bucket"', blob_s3_region=f'"{s3_server.REGION}"',
                blob_s3_endpoint=f'"http://localhost:{s3.server_address[1]}"', blob_s3_credentials=f'"{scratch}/keys"')
    for capabilities, begins in ({"s3_config_hash": "1234"}, "s3://bucket/"), ({}, site.gateway.url):
        site.submit(payload=b"y" * 1_100_000)
        contains(Worker(site).register(capabilities=capabilities).ask("poll")["params"]["payload"], begins)
    site.gateway.stop()


def a_poll_takes_one_task_of_what_is_offered(scratch: pathlib.Path) -> None:
    site = Site(scratch)
    w = Worker(site)
    contains(w.ask("register", installed_software={f"lib {i}": '"' for i in range(500)})["warning"], "software.lib_")
    equal(sorted((row["service"], row["cost"]) for row in site.ask("directory", "ls")), [("echo", 500000), ("resize", 0)], "entries")
    echo, _, _ = site.submit(), site.submit(kind="resize"), site.submit(kind="new")
    equal(w.ask("poll", query="available_skills=resize")["type"], "resize", "what is available")
    w.ask("poll", want=204, query="timeout=0&available_skills=")
    w.ask("heartbeat", status="draining")
    w.ask("poll", want=204, query="timeout=0")
    site.until(echo, state="ready", acquired=0)
    equal(w.ask("heartbeat", skills_hash="other", status="draining")["require_full_sync"], True, "unknown skills")
    equal("require_full_sync" in w.ask("heartbeat", skills_hash="other", supported_skills=[{"name": "new"}]), False, "known ones")
    equal(w.ask("poll", query="timeout=30")["type"], "new", "the new skill")
    equal(w.ask("heartbeat", raw=""), {"status": "ttl_refreshed"}, "an empty heartbeat")
    Worker(site, name="brief").register().ask("heartbeat", status="offline")
    wait_until(lambda: [row["name"] for row in site.ask("worker", "ls")] == ["w1"], "a goodbye")
    site.gateway.stop()


def who_may_not_gets_nothing(scratch: pathlib.Path) -> None:
    site = Site(scratch, closed=True)
    ann, bob = (site.ask("principal", "add", name, "--with-token")["secret"] for name in ("ann", "bob"))
    w = Worker(site, token=ann).register()
    number, task = site.submit(), w.ask("poll")
    for token in " ", ann[:-8] + "0" * 8:
        for request in "register", "poll", "success", "token", "socket":
            Worker(site, token=token).ask(request, task, 401)
    twin = Worker(site, token=bob)
    twin.ask("register", want=403)
    equal(twin.ask("success", task)["status"], "ignored", "the same id under another principal")
    site.ask("acl", "add", "deny", "bob", "serve", "resize")
    contains(Worker(site, name="w2", token=bob).ask("register", want=403)["error"], "resize")
    w.ask("success", task, 403, worker_id="w2")
    bad: list[tuple[dict[str, Any], str]] = [({"raw": "{"}, "not valid JSON"), ({"raw": "[]"}, "object"), ({"raw": ""}, "worker_id"),
                                             ({"supported_skills": "echo"}, "a list"), ({"supported_skills": ["a b"]}, "skills[0]")]
    for fields, word in bad:
        contains(w.ask("register", want=400, **fields)["error"], word)
    contains(w.ask("poll", want=400, query="timeout=nan")["error"], "timeout")
    site.until(number, state="started", acquired=1)
    poll = w.begin("poll")
    site.credit(1)
    site.ask("principal", "rm", "ann", "--yes")
    w.answer(poll, 401)
    w.ask("poll", want=401)
    brief = Worker(site, name="brief").register()
    brief.token = site.ask("token", "access", "--lifetime", "1s")["secret"]
    wait_until(lambda: brief.ask("poll", want=None, query="timeout=0.2&available_skills="), "the end of an access token")
    brief.ask("token", want=401)
    site.gateway.stop()


def an_orchestrators_client_submits_reads_and_cancels(scratch: pathlib.Path) -> None:
    site = Site(scratch, closed=True, queue_retention="0")

    def ask(method: str, path: str, body: Any = None, status: int = 200) -> Any:
        return site.gateway.ask(method, "/api/v1/" + path, body, status, headers={"X-Client-Token": site.token}).json
    site.gateway.ask("POST", "/api/v1/echo", {}, 401)
    good, bad, unwanted = (ask("POST", path, {"initial_data": {"a": 1}}, 202)["job_id"] for path in ("echo", "jobs/echo", "echo"))
    equal(ask("GET", f"jobs/{good}"), {"id": good, "status": "waiting_for_worker", "progress": 0, "blueprint_name": "echo"}, "a new job")
    w = Worker(site).register()
    task = w.ask("poll")
    equal((task["job_id"], task["params"], ask("GET", f"jobs/{good}")["status"]), (good, {"a": 1}, "running"), "in work")
    w.settle(task)
    w.settle(w.ask("poll"), "failure")
    equal(ask("POST", f"jobs/{unwanted}/cancel"), {"status": "cancellation_request_accepted"}, "a cancel")
    jobs = [ask("GET", f"jobs/{job}") for job in (good, bad, unwanted)]
    equal([job["status"] for job in jobs], ["finished", "quarantined", "cancelled"], "ends")
    equal((jobs[0]["result"], jobs[1]["error_message"]), ({"n": 1}, "no good"), "result and error")
    late = ask("POST", "echo", {"initial_data": {}, "dispatch_timeout": 0.01}, 202)["job_id"]
    wait_until(lambda: ask("GET", f"jobs/{late}")["status"] == "failed", "its expiry")
    for method, path, body, status in (("POST", f"jobs/{good}/cancel", None, 404), ("GET", "jobs/999999", None, 404),
                                       ("POST", "echo", {"webhook_url": "x"}, 501), ("POST", "echo", {"result_timeout": "soon"}, 400),
                                       ("POST", "a%20b", {}, 400), ("GET", "jobs/x", None, 404),
                                       ("GET", "blueprints/echo/graph", None, 501)):
        equal(type(ask(method, path, body, status)["error"]), str, "a refusal")
    site.gateway.stop()


if __name__ == "__main__":
    main([the_real_client_works, both_dialects_work, outcomes_keep_their_meaning, payloads_arrive_whole,
          large_json_arrives_as_params_or_fails_with_the_cause, a_result_that_is_too_large_fails_its_task_with_the_cause,
          no_error_is_dropped, a_nested_result_means_the_same_as_a_flat_one, resources_of_each_release_become_parameters_or_a_warning,
          a_value_that_resembles_the_envelope_loses_no_member, classes_count_without_their_suffix_and_headers_arrive,
          a_worker_with_a_bucket_gets_the_place, a_poll_takes_one_task_of_what_is_offered, who_may_not_gets_nothing,
          an_orchestrators_client_submits_reads_and_cancels])
