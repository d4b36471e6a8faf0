"""The rows of the permission property test for the routes of the gateway. The build fails if a route has none.

Most rows are a request line. `{a.queue}` in it is that object of the step's family (permissions_world.py). The audit line of a change
must name the first such object."""

import json
import pathlib
import re
import time
from typing import Any, Callable

from permissions_step import Row, Step, rows, status_name
from permissions_verbs import some_block, some_identity, some_rule, some_token, somebody
from permissions_world import OTHER_VNET, PLAIN_SCHEMA

Run = Callable[[Step], str]
HELPERS: dict[str, Callable[[Step], Any]] = {
    "somebody": somebody, "token": lambda s: f"{some_token(s)['AccessInfo']['token']:016x}", "ruled": lambda s: some_rule(s)["name"],
    "blocked": lambda s: some_block(s)["name"], "identity": lambda s: some_identity(s)["name"], "me": lambda s: s.actor.name,
    "full": lambda s: s.a.ready and s.a.queue, "letters": lambda s: s.a.dead and s.a.queue, "broker": lambda s: s.world.broker.url,
    "served": lambda s: s.a.provider and s.a.service}


def fill(s: Step, template: str) -> str:
    def value(found: re.Match[str]) -> str:
        family, _, name = found[1].partition(".")
        item = getattr(getattr(s, family), name) if name else HELPERS[family](s)
        text = item[:32].hex() if isinstance(item, bytes) else str(item)
        s.about = s.about or (text[:12] if isinstance(item, bytes) else text)
        return text
    return re.sub(r"\{([\w.]+)\}", value, template)


def line(template: str, body: Any = None) -> Run:
    def run(s: Step) -> str:
        method, path = fill(s, template).split()
        s.about = s.about or path.split("/")[2].removesuffix("s") if path.startswith("/v1/") else s.about
        return s.status(s.actor.http(method, path, body))
    return run


def by_filter(template: str, counted: str) -> Run:
    """A filter does not match the tasks that the principal may not see, and the audit log names the ids."""
    def run(s: Step) -> str:
        s.about = str(s.a.ready)
        answer = s.actor.http("POST", fill(s, f"/v1/tasks/{template}"))
        return "NOT_FOUND" if answer.status == 200 and answer.json[counted] == 0 else s.status(answer)
    return run


def unlimit(s: Step) -> str:
    if s.must_work:
        line("POST /v1/queues/{a.queue}/limit?pattern=acme&concurrency=77")(s)
    return line("POST /v1/queues/{a.queue}/unlimit?pattern=acme")(s)


def stream(template: str, until: bytes = b"") -> Run:
    return lambda s: status_name(s.actor.stream(fill(s, template), until=until if s.must_work else b""))


def live(template: str) -> Run:
    def run(s: Step) -> str:
        view = {"id": 1, "get": fill(s, template), "every": 60000}
        status = s.actor.stream("/v1/live", websocket=True, message=view, until=b'"status"')
        return status_name(status if status != 101 else int(re.search(rb'"status": ?(\d+)', s.actor.streams[-1][1].received)[1]))
    return run


def call(s: Step) -> str:
    provider = s.a.provider
    return s.status(s.actor.http("POST", f"/v1/call/{s.a.service}", b"{}",
                                 meanwhile=None if s.a.denied else lambda: provider.answer(provider.asked(), b"{}")))


def other_vnet(s: Step) -> str:
    assert s.actor.http("GET", f"/v1/tasks?vnet={OTHER_VNET}").status >= 400, "it has got into the other vnet"
    return "OK"


# ---- tokens and logins

def access_token(s: Step) -> str:
    s.about = "access token"
    answer = s.actor.http("POST", "/v1/tokens/access?lifetime=1h")
    if answer.status < 300:
        s.derived(answer.json["secret"], answer.json["expires_ms"])
    return s.status(answer)


def rxon_token(s: Step, refresh: bool = False) -> str:
    before_ms = int(time.time() * 1000)
    answer = s.actor.http("POST", "/_worker/auth/token" + "/refresh" * refresh, {"refresh_token": s.actor.token} if refresh else None)
    if answer.status < 300:
        s.derived(answer.json["access_token"], before_ms + 1000 * (3 * answer.json["expires_in"] - 1))
    return s.status(answer)


def with_a_cookie(template: str) -> Run:
    def run(s: Step) -> str:
        login = s.actor.http("POST", "/v1/login", {"token": s.actor.token}, headers={"X-Hillock": "1"})
        if login.status >= 300:
            return s.status(login)
        cookie = {"Cookie": login.headers["Set-Cookie"].split(";")[0], "X-Hillock": "1"}
        return s.status(s.actor.http(*fill(s, template).split(), headers=cookie))
    return run


# ---- HTTP workers

def taken(s: Step, query: str) -> tuple[str, str]:
    """The outcome of a poll, and the path of its lease. Its name is new, so that no session of an earlier step answers it."""
    answer = s.actor.http("POST", f"/v1/take?{query}&name={s.own.subject}.http&wait={'20s' if s.must_work else 0}")
    if answer.status != 200:
        return s.status(answer) if answer.status != 204 else "nothing came", ""
    return s.status(answer), f"/v1/leases/{answer.json['lease']}"


def take(template: str) -> Run:
    def run(s: Step) -> str:
        outcome, lease = taken(s, s.a.ready and fill(s, template))
        if lease:
            s.actor.http("POST", f"{lease}/release")
        return outcome
    return run


def on_a_lease(route: str) -> Run:
    """On an allowed task that the principal has taken, or on the denied family's lease with a secret that is made up."""
    def run(s: Step) -> str:
        if s.a.denied:
            lease = s.a.held and "/v1/leases/{task}-{attempt}-{epoch}-1111111111111111".format(**s.a.lease)
            return s.status(s.actor.http("POST", f"{lease}/{route}", b"forged"))

        outcome, lease = taken(s, s.own.ready and f"type={s.own.type}")
        if lease:
            outcome = s.status(s.actor.http("POST", f"{lease}/{route}", b"{}"))
            s.actor.http("POST", f"{lease}/release")
        return outcome
    return run


# ---- RXON

class Worker:
    """An RXON worker of the principal with one skill. It takes its own session down when the row is over."""

    def __init__(self, s: Step, skill: str, name: str = "") -> None:
        self.s, self.name = s, name or s.own.subject + ".rxon"
        self.registered = self.post("workers/register", supported_skills=[{"name": skill}])

    def post(self, path: str, method: str = "POST", **body: Any) -> str:
        headers = self.s.actor.headers("/_worker/") | {"X-Worker-ID": self.name}
        return self.s.status(self.s.actor.http(method, f"/_worker/{path}", {"worker_id": self.name, **body}, headers))

    def poll(self, wait: bool) -> dict[str, Any]:
        answer = self.s.actor.http("GET", f"/_worker/workers/{self.name}/tasks/next?timeout={20 if wait else 0.01}")
        self.s.status(answer)
        return json.loads(answer.body) if answer.status == 200 else {}

    def task(self) -> dict[str, Any]:
        """An allowed task that it has been given, or the lease of the denied family's worker."""
        if self.s.a.denied:
            return {"job_id": str(self.s.a.held), "task_id": "{task}.{attempt}.{epoch}".format(**self.s.a.lease)}
        task = self.poll(self.s.own.ready and self.s.must_work)
        return {"job_id": task.get("job_id", "0"), "task_id": task.get("task_id", "0.0.0")}

    def __enter__(self) -> "Worker":
        return self

    def __exit__(self, *_: Any) -> None:
        said = self.s.said
        self.post(f"workers/{self.name}", "PATCH", status="offline", current_tasks=[])
        self.s.said = said


def rxon_register(s: Step) -> str:
    with Worker(s, s.own.type, s.a.identity if s.a.denied else "") as worker:
        return worker.registered


def rxon_poll(skill: str) -> Run:
    def run(s: Step) -> str:
        with Worker(s, s.a.ready and getattr(s.a, skill)) as worker:
            return worker.registered if worker.registered != "OK" or worker.poll(s.must_work) else "nothing came"
    return run


def rxon_heartbeat(s: Step) -> str:
    with Worker(s, s.own.type) as worker:
        return worker.post(f"workers/{worker.name}", "PATCH", status="idle", supported_skills=[{"name": s.a.alias}],
                           current_tasks=[worker.task()["task_id"]])


def rxon_result(s: Step) -> str:
    with Worker(s, s.own.type) as worker:
        outcome = worker.post("tasks/result", **worker.task(), status="success", data={"forged": True})
        return "ignored" if "ignored" in s.said else outcome


def rxon_event(s: Step) -> str:
    with Worker(s, s.own.type) as worker:
        task = worker.task()
        return worker.post("events", event_id="e", event_type="progress", payload={"progress": 0.5, "message": "forged"},
                           target_job_id=task["job_id"], target_task_id=task["task_id"])


def rxon_call(s: Step) -> str:
    """No worker takes the task, so 422 shows that it was accepted."""
    answer = s.actor.http("POST", "/skills/call", {"skill_name": s.a.ready and s.a.alias, "params": {"n": 1}, "result_timeout": 0.01})
    outcome = s.status(answer)
    return "OK" if answer.status == 422 else outcome


def rxon_socket(with_name: bool) -> Run:
    def run(s: Step) -> str:
        with Worker(s, s.own.type) as worker:
            name = s.a.worker if s.a.denied else worker.name
            return status_name(s.actor.stream("/_worker/ws" + f"/{name}" * with_name, websocket=True, **{"X-Worker-ID": name}))
    return run


# ---- the table

def lines(*templates: str, body: Any = None, **flags: bool) -> list[Row]:
    return rows(*(line(template, body) for template in templates), **flags)


def table(text: str, **flags: bool) -> dict[str, list[Row]]:
    """Each line has a route and its rows. A row is the value of the route's one variable, and perhaps a query. `-`: no variable."""
    found = {}
    for method, path, *ways in map(str.split, text.strip().splitlines()):
        parts = [way.partition("?") for way in ways or ["-"]]
        body = PLAIN_SCHEMA if "/types/" in path and method in ("POST", "PATCH") else None
        found[f"{method} {path}"] = lines(*(f"{method} {re.sub(r'{.*}', value, path)}{mark}{query}" for value, mark, query in parts),
                                          body=body, **flags)
    return found


QUESTIONS = table("""
    GET /v1/queues
    GET /v1/queues/{name}               {full}
    GET /v1/queues/{name}/peek          {full}
    GET /v1/queues/{name}/keys          {full}
    GET /v1/queues/{name}/demand        {full}
    GET /v1/activity                    - -?queue={full}
    GET /v1/tasks                       - -?queue={full}
    GET /v1/tasks/{id}                  {a.done} {a.dead}?wait=1s {a.held}
    GET /v1/tasks/{id}/result           {a.done} {a.done_with_blobs}
    GET /v1/tasks/{id}/payload          {a.dead} {a.held}
    GET /v1/tasks/{id}/why              {a.dead}
    GET /v1/tasks/{id}/tree             {a.held}
    GET /v1/tasks/{id}/graph            {a.held}
    GET /v1/workers
    GET /v1/workers/{name}              {a.worker}
    GET /v1/directory                   - -?service={served}
    GET /v1/directory/{service}/resolve {served}
    GET /v1/dlq                         - -?counts -?queue={letters}
    GET /v1/dlq/{id}                    {a.dead}
    GET /v1/redrives
    GET /v1/schedules
    GET /v1/schedules/{name}            {a.schedule}
    GET /v1/groups
    GET /v1/groups/{name}               {a.group} {a.group}?members
    GET /v1/topics
    GET /v1/topics/{name}               {a.feed}
    GET /v1/types
    GET /v1/types/{name}                {a.schema}
    POST /v1/types/{name}/check         {a.schema}
    POST /v1/types/{name}/diff          {a.schema}
    GET /v1/blobs
    GET /v1/blobs/{digest}              {a.blob}
    GET /v1/blobs/{digest}/get          {a.blob} {a.result_blob}
    GET /v1/acl/test                    -?principal={me}&verb=see&target={a.queue}
    GET /v1/acl/mine
    GET /v1/login
    GET /v1/openapi.json
    GET /healthz
    GET /readyz
    GET /
    GET /console/provider.json
    GET /console/namespaces
    GET /console/{file}                 index.html
    GET /api/v1/jobs/{id}               {a.done} {a.dead}
""")

CHANGES = table("""
    POST /v1/queues/{name}              {a.queue_name}?length-max=77777
    PATCH /v1/queues/{name}             {a.queue}?length-max=77777
    DELETE /v1/queues/{name}            {a.queue}?yes {a.paused_queue}?yes
    POST /v1/queues/{name}/purge        {full}?yes
    POST /v1/queues/{name}/resume       {a.paused_queue}
    POST /v1/queues/{name}/limit        {a.queue}?pattern=acme&concurrency=77
    POST /v1/queues/{name}/bind         {b.queue}?pattern={a.pattern}
    POST /v1/queues/{name}/unbind       {a.queue}?pattern={a.binding}
    POST /v1/tasks/{id}/cancel          {a.ready}
    POST /v1/tasks/{id}/interrupt       {a.held}
    POST /v1/tasks/{id}/retry           {a.dead}
    POST /v1/tasks/{id}/run-now         {a.delayed}
    POST /v1/tasks/{id}/rerun           {a.done} {a.dead}?payload=1
    POST /v1/tasks/{id}/move            {a.ready}?target={b.paused_queue}
    POST /v1/tasks/{id}/erase           {a.done}
    DELETE /v1/dlq/{id}                 {a.dead}
    POST /v1/tasks/{id}/pause           {a.held}
    POST /v1/tasks/{id}/resume          {a.paused}
    POST /v1/tasks/{id}/step            {a.paused}
    POST /v1/workers/{name}/drain       {a.worker}
    POST /v1/workers/{name}/stop        {a.worker}
    POST /v1/workers/{name}/kick        {a.worker}
    POST /v1/dlq/{queue}/redrive        {letters}
    POST /v1/dlq/{queue}/purge          {letters}?yes
    POST /v1/redrives/{number}/stop     {a.redrive}
    POST /v1/schedules/{name}           {own.unused}?every=2h&type={a.alias}
    PATCH /v1/schedules/{name}          {a.schedule}?every=2h
    DELETE /v1/schedules/{name}         {a.schedule}
    POST /v1/schedules/{name}/pause     {a.schedule}
    POST /v1/schedules/{name}/resume    {a.paused_schedule}
    POST /v1/schedules/{name}/run       {a.schedule}
    POST /v1/groups/{name}/cancel       {a.group}
    POST /v1/topics/{name}              {b.queue}?pattern={a.pattern}
    DELETE /v1/topics/{name}            {a.feed}
    DELETE /v1/blobs/{digest}           {a.removable}?yes
    POST /v1/blobs/{digest}/pin         {a.blob}?name=mine
    POST /v1/blobs/{digest}/unpin       {a.pinned}?name=keep
    POST /api/v1/jobs/{id}/cancel       {a.ready}
""", changes=True)

ADMIN_QUESTIONS = table("""
    GET /v1/principals
    GET /v1/principals/{name}           ops
    GET /v1/tokens
    GET /v1/acl
    GET /v1/identities
    GET /v1/stats
""", admin=True)

ADMIN_CHANGES = table("""
    POST /v1/workers/{name}/block       {a.worker}
    POST /v1/workers/{name}/unblock     {blocked}
    POST /v1/types/{name}               {a.unused}
    PATCH /v1/types/{name}              {a.schema}?policy=open
    DELETE /v1/types/{name}             {a.schema}
    POST /v1/blobs/gc
    POST /v1/blobs/scrub                -?digest={a.blob}
    POST /v1/principals/{name}          {own.subject}?with-token
    PATCH /v1/principals/{name}         {somebody}?disable
    DELETE /v1/principals/{name}        {somebody}?yes
    POST /v1/tokens                     -?principal={somebody}
    POST /v1/tokens/{token}/rotate      {token}
    DELETE /v1/tokens/{token}           {token}
    POST /v1/acl                        -?principal={own.subject}&effect=allow&verbs=submit&target=x
    DELETE /v1/acl                      -?principal={ruled}&verbs=submit&target=x
    POST /v1/identities/{name}/free     {identity}
    POST /v1/checkpoint
    POST /v1/compact
    POST /v1/cluster/transfer
    POST /v1/cluster/nodes/{name}       n9?url={broker}
    DELETE /v1/cluster/nodes/{name}     n9
    POST /v1/cluster/nodes/{name}/cordon n9
    POST /v1/cluster/nodes/{name}/uncordon n9
""", admin=True, changes=True)

# These answer a principal with an error, or with a part of the answer. Only the markers are checked.
PARTIAL = table("""
    GET /v1/doctor
    GET /v1/cluster
    GET /metrics
    POST /console/token
    GET /api/v1/{list}                  jobs
    GET /api/v1/{list}/{name}/{part}    jobs/{a.done}/history
    POST /_public/webhooks/approval/{id} {a.ready}
""", works=False)

# The routes of the COMMAND rows. Each acts on the object that its noun names, unless one of the tables above has a row for it.
VERBS_DEF = (pathlib.Path(__file__).resolve().parents[3] / "wire/msg/verbs.def").read_text()
COMMANDS = table("\n".join(f"POST /v1/{path} {{a.{noun}}}" for noun, path in
                           re.findall(r'(?m)^COMMAND\(\w+, (\w+), \w+, "[^"]*",\s+"([^"]*)"', VERBS_DEF)), changes=True)

ROUTES: dict[str, list[Row]] = {
    **COMMANDS, **QUESTIONS, **CHANGES, **ADMIN_QUESTIONS, **ADMIN_CHANGES, **PARTIAL,
    "POST /v1/submit/{type}": lines("POST /v1/submit/{a.alias}?queue={b.queue}", "POST /v1/submit/{own.type}?after-group={a.group}",
                                    body=b"{}") + lines("POST /v1/submit/{own.type}?blob={a.blob}"),
    "POST /v1/tasks/{id}/send": lines("POST /v1/tasks/{a.ready}/send?topic=go", body=b"{}"),
    "POST /v1/tasks/send": lines("POST /v1/tasks/send?topic=go&type={a.alias}&key={a.ready_key}&principal=ops", body=b"{}"),
    "GET /v1/tasks/{id}/updates": rows(stream("/v1/tasks/{a.done}/updates", until=b"event: result"), stream("/v1/tasks/{a.held}/updates")),
    "POST /v1/tasks/move": rows(by_filter("move?target={own.paused_queue}&queue={full}&type={a.alias}", "moved"), changes=True),
    "POST /v1/tasks/erase": rows(by_filter("erase?queue={full}&type={a.alias}", "erased"), changes=True),
    "POST /v1/queues/{name}/unlimit": rows(unlimit, changes=True),
    "POST /v1/queues/{name}/pause-key": rows(line("POST /v1/queues/{a.queue}/pause-key?flow-key=acme"), changes=True),
    "POST /v1/queues/{name}/resume-key": rows(line("POST /v1/queues/{a.queue}/resume-key?flow-key=acme"), changes=True),
    "POST /v1/blobs": lines("POST /v1/blobs", body=b"plain"),
    "POST /v1/publish/{type}": lines("POST /v1/publish/{a.event}?retain", body=b"{}"),
    "GET /v1/events": rows(stream("/v1/events?type={a.retained}&retained", until=b"data:"), stream("/v1/events?type={a.pattern}")),
    "POST /v1/call/{service}": rows(call),
    "GET /v1/live": rows(live("queues/{full}/peek"), live("tasks/{a.done}")),
    "POST /v1/tokens/access": rows(access_token, changes=True),
    "POST /v1/login": rows(with_a_cookie("GET /v1/tasks/{a.done}"), other_vnet),
    "DELETE /v1/login": rows(with_a_cookie("DELETE /v1/login")),
    "POST /v1/take": rows(take("type={a.alias}"), take("queue={a.queue}")),
    **{f"POST /v1/leases/{{lease}}/{route.partition('?')[0]}": rows(on_a_lease(route))
       for route in ("extend", "progress?done=0.5", "complete", "fail", "release")},
    "POST /_worker/workers/register": rows(rxon_register),
    "GET /_worker/workers/{id}/tasks/next": rows(rxon_poll("alias"), rxon_poll("queue")),
    "PATCH /_worker/workers/{id}": rows(rxon_heartbeat),
    "POST /_worker/tasks/result": rows(rxon_result),
    "POST /_worker/events": rows(rxon_event),
    "GET /_worker/ws": rows(rxon_socket(with_name=False)),
    "GET /_worker/ws/{id}": rows(rxon_socket(with_name=True)),
    "POST /_worker/auth/token": rows(rxon_token),
    "POST /_worker/auth/token/refresh": rows(lambda s: rxon_token(s, refresh=True)),
    "POST /skills/call": rows(rxon_call),
    "POST /api/v1/{type}": lines("POST /api/v1/{a.alias}", body={"n": 1}),
    "POST /api/v1/jobs/{type}": lines("POST /api/v1/jobs/{a.alias}", body={"n": 1}),
}
