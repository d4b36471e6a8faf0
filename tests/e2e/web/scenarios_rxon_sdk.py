"""What the worker SDK of RXON needs beyond polls and results: call_skill, the metadata of a job, and the renewal of tokens.

Usage: run.py scenarios_rxon_sdk BUILD_DIR [TEST...]"""

import json
import pathlib
import signal
import socket
from typing import Any

from broker import contains, equal, main, wait_until
from rxon_workers import Site, Worker
from scenarios_rxon_faults import ClusterSite


def call(w: Worker, skill: Any = "echo", **fields: Any) -> socket.socket:
    return w.begin("call", skill_name=skill, **fields)


def waiting(site: Site, skill: str) -> list[Any]:
    return [row for row in site.ask("task", "ls") if (row["queue"], row["state"]) == (skill, "ready")]


def token_of(site: Site, name: str, *flags: str) -> str:
    return str(site.ask("principal", "add", name, "--with-token", *flags)["secret"])


def a_skill_gets_the_result_of_another(scratch: pathlib.Path) -> None:
    site = Site(scratch, closed=True, queue_retention="0")
    agent = Worker(site, name="agent").register(supported_skills=["agent"])
    tool = Worker(site, name="tool").register()
    for params, data in ({"query": "é"}, {"hits": [1, 2]}), (None, "text"), ({"text": "x" * 1_200_000}, {"text": "y" * 1_200_000}):
        link, task = call(agent, params=params), tool.ask("poll")
        equal(task["params"], params or {}, "the parameters")
        tool.settle(task, data=data)
        equal(agent.answer(link), {"status": "success", "job_id": task["job_id"], "data": data}, "the answer")

    link = call(agent)
    tool.settle(tool.ask("poll"), "failure", error={"code": "TRANSIENT_ERROR", "message": "later"})
    tool.settle(tool.ask("poll"))
    equal(agent.answer(link)["data"], {"n": 1}, "the result of the second attempt")

    link = call(agent)
    tool.settle(tool.ask("poll"), "failure")
    contains(agent.answer(link, 422)["error"], "dead (PERMANENT): no good")
    site.gateway.stop()


def an_unknown_skill_fails_at_once_and_a_busy_one_waits(scratch: pathlib.Path) -> None:
    site = Site(scratch)
    agent, tool = Worker(site, name="agent"), Worker(site, name="tool").register()
    for _ in range(2):
        contains(agent.answer(call(agent, "ehco"), 404)["error"], 'no worker serves the skill "ehco"')
    for skill in "", None, 7, "a b", "echo\0x", "x" * 256:
        agent.answer(call(agent, skill), 400)

    site.submit()
    tool.ask("poll")
    tool.ask("poll", want=204, query="timeout=0&available_skills=resize")
    link = call(agent)
    wait_until(lambda: waiting(site, "echo"), "the task")
    tool.settle(tool.ask("poll", query="timeout=20"))
    equal(agent.answer(link)["data"], {"n": 1}, "the result")
    contains(agent.answer(call(agent, "resize", result_timeout=0.05), 422)["error"], "ended as")
    site.gateway.stop()


def a_call_has_the_permissions_and_limits_of_its_worker(scratch: pathlib.Path) -> None:
    site = Site(scratch, closed=True)
    tool = Worker(site, name="tool").register()
    tool.ask("poll", want=204, query="timeout=0")
    ann, stranger = Worker(site, token=token_of(site, "ann")), Worker(site, token=token_of(site, "bob", "--namespaces", "lab"))
    site.ask("acl", "add", "deny", "ann", "submit", "resize")
    ann.answer(call(ann, "resize"), 403)
    stranger.answer(call(stranger), 404)
    ann.answer(call(Worker(site, token=ann.token[:-8] + "0" * 8)), 401)

    site.ask("queue", "create", "echo", "--length-max", 1)
    link = call(ann)
    wait_until(lambda: waiting(site, "echo"), "the task")
    equal(ann.answer(call(ann), 429)["code"], "LIMIT_EXCEEDED_ERROR", "a full queue")
    site.ask("principal", "rm", "ann", "--yes")
    ann.answer(link, 401)
    site.gateway.stop()


def the_task_of_a_call_ends_with_its_caller(scratch: pathlib.Path) -> None:
    site = Site(scratch)
    agent, tool = Worker(site, name="agent"), Worker(site, name="tool").register()
    link, task = call(agent), tool.ask("poll")
    link.close()
    wait_until(lambda: tool.ask("heartbeat", task).get("cancel_task_ids") == [task["task_id"]], "the cancellation")

    link = call(agent, "resize")
    [row] = wait_until(lambda: waiting(site, "resize"), "the task")
    site.ask("task", "cancel", row["id"])
    site.ask("task", "erase", row["id"], "--yes")
    contains(agent.answer(link, 422)["error"], "cancelled")

    link = call(agent, "resize")
    [row] = wait_until(lambda: waiting(site, "resize"), "the task")
    site.gateway.stop()
    equal(agent.answer(link, 503)["in_doubt"], True, "the answer of a gateway that stops")
    site.until(row["id"], state="cancelled")


def a_call_and_metadata_outlive_a_leader(scratch: pathlib.Path) -> None:
    site = ClusterSite(scratch)
    agent, tool = Worker(site, name="agent"), Worker(site, name="tool").register()
    link = call(agent, metadata={"user": "ann"})
    wait_until(lambda: waiting(site, "echo"), "the task")
    site.cluster.end(site.cluster.whole())
    task = wait_until(lambda: "task_id" in (got := tool.ask("poll", want=None)) and got, "the task from the next leader")
    equal(task["metadata"], {"user": "ann"}, "the metadata")
    tool.settle(task)
    equal(agent.answer(link)["data"], {"n": 1}, "the result")
    site.gateway.stop()


def the_metadata_of_a_job_reaches_each_attempt(scratch: pathlib.Path) -> None:
    site = Site(scratch)
    w = Worker(site).register()

    def submit(body: Any, status: int = 202) -> Any:
        return site.gateway.ask("POST", "/api/v1/echo", json.dumps(body, ensure_ascii=False, indent=1).encode(), status).json

    def delivered() -> Any:
        w.settle(task := w.ask("poll"))
        return task["params"], task.get("metadata")

    for metadata in {"user": 'a"n\0n', "id": 2 ** 63 + 1}, *({"text": "x" * shift + "😀" * 2990} for shift in range(4)):
        submit({"initial_data": {"n": 1}, "metadata": metadata})
        equal(delivered(), ({"n": 1}, metadata), "the task")

    job = submit({"initial_data": {}, "metadata": {"user": "a private name"}})["job_id"]
    w.settle(w.ask("poll"), "failure", error={"code": "TRANSIENT_ERROR", "message": "later"})
    equal(delivered(), ({}, {"user": "a private name"}), "the second attempt")
    contains(str(site.ask("task", "show", job)), "a private name")
    site.ask("task", "erase", job, "--yes")
    equal("a private name" in str(site.ask("task", "show", job)), False, "what an erase leaves")

    for metadata in {"text": "x" * 12000}, "text":
        submit({"initial_data": {}, "metadata": metadata})
        equal(delivered(), ({}, None), "a job whose metadata cannot be passed on")
        submit({"metadata": metadata})
        equal(delivered(), ({"metadata": metadata}, None), "a body that is the payload")

    for header, want in ('{"a": 1}', {"a": 1}), ("[1]", None), ('{},"type":"other"', None):
        site.submit("--header", f"rxon-metadata={header}")
        equal(delivered()[1], want, f"the header {header}")
    site.gateway.stop()


def refresh(w: Worker, token: Any, want: int = 200) -> Any:
    answer = w.ask("refresh", want=want, refresh_token=token)
    w.token = answer.get("access_token", w.token)
    return answer


def a_worker_whose_access_token_has_expired_goes_on(scratch: pathlib.Path) -> None:
    site = Site(scratch, closed=True, access_token="10s")
    own = token_of(site, "ann")
    w = Worker(site, token=own).register()
    first = w.ask("token")
    w.token = first["access_token"]
    equal(first["expires_in"], 3, "the time until the next renewal")
    number, task = site.submit("--max-attempts", 1), w.ask("poll")

    wait_until(lambda: "expired" in w.ask("heartbeat", task, None).get("error", ""), "the end of the access token")
    site.new_gateway()
    second = refresh(w, first["refresh_token"])
    w.settle(task)
    site.until(number, state="done", acquired=1)

    site.broker.end(signal.SIGKILL)
    refresh(w, second["refresh_token"], 503)
    site.new_broker()
    wait_until(lambda: "access_token" in w.ask("refresh", want=None, refresh_token=second["refresh_token"]), "a renewal after the outage")
    site.gateway.stop()


def a_refresh_token_gives_no_more_than_the_workers_own(scratch: pathlib.Path) -> None:
    site = Site(scratch, closed=True)
    made = site.ask("principal", "add", "ann", "--with-token", "--namespaces", "lab")
    w = Worker(site, token=made["secret"])
    token = w.ask("token")["refresh_token"]
    w.token = site.token  # the header does not count
    refresh(w, token)
    equal(site.gateway.ask("GET", "/v1/login", token=w.token).json["principal"], "ann", "the principal")
    equal("refresh_token" in w.ask("token"), False, "a refresh token for an access token")
    by_proxy = site.gateway.ask("POST", "/_worker/auth/token", token=made["secret"]).json
    equal("refresh_token" in by_proxy, False, "a token that a proxy may have added")

    for wrong, status in (None, 400), (7, 400), ("", 401), ("short", 401), (token + "\0", 401), (token[:-8] + "0" * 8, 401):
        refresh(w, wrong, status)
    site.ask("token", "rm", made["token"])
    wait_until(lambda: "error" in w.ask("refresh", want=None, refresh_token=token), "the end of the refresh token")
    refresh(w, token, 401)
    site.gateway.stop()


if __name__ == "__main__":
    main([a_skill_gets_the_result_of_another, an_unknown_skill_fails_at_once_and_a_busy_one_waits,
          a_call_has_the_permissions_and_limits_of_its_worker, the_task_of_a_call_ends_with_its_caller,
          a_call_and_metadata_outlive_a_leader, the_metadata_of_a_job_reaches_each_attempt,
          a_worker_whose_access_token_has_expired_goes_on, a_refresh_token_gives_no_more_than_the_workers_own])
