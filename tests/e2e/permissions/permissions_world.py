"""The broker and gateway of the permission property test, and the objects that an administrator creates in them.

A family is one object of each kind: a queue, tasks in each state, blobs, a group, a schedule, a worker and so on. An object is created
when it is first used. A denied family is planted whole, with markers. Each step gets a new allowed family without markers, so that its
operation can succeed regardless of what earlier steps did."""

import hashlib
import itertools
import json
import pathlib
from functools import cached_property
from typing import Any

from broker import Broker
from gateway import Gateway
from permissions_marker import SECRET, Markers, connect
from rules import Client, Table, code, same, spec, specs
from wire import SCHEMA, Closed, crc32c, decode

VNET, OTHER_VNET = "lab", "far"
HOUR_MS, PIN = 3600000, "keep"
BLOB, BLOB_FLAG = 1, 2  # PayloadKind, ReportFlag
SETTINGS = {"heartbeat": "10m", "session_grace": "10m", "cancel_grace": "10m", "queue_lease": "1h", "segment_size": "16MiB"}
SHOWN = {"GroupShow": "GroupInfo", "WorkerShow": "WorkerShow", "ScheduleShow": "ScheduleInfo", "BlobShow": "BlobInfo",
         "TypeShow": "TypeInfo"}
PUSHED = "SIGNALS", "DELIVER", "INVOKE", "ANSWER", "CALL_CANCEL", "EVENTS", "GOODBYE", "ERROR"
PLAIN_SCHEMA = b'{"type": "object", "properties": {"n": {"type": "string"}}}'


def handle(content: bytes) -> bytes:
    return hashlib.sha256(content).digest() + len(content).to_bytes(16, "little")


def upload(client: Client, content: bytes, **put: Any) -> Table:
    """The last BLOB_STATE."""
    client.number += 1
    number, digest = client.number, hashlib.sha256(content).digest()
    client.send("BLOB_PUT", upload=number, size=len(content), **put)
    state = client.expect("BLOB_STATE")
    while code(state) == "OK" and not state["stored"] and state["credit"] < len(content):
        state = client.expect("BLOB_STATE")
    if code(state) == "OK" and not state["stored"]:
        client.send("BLOB_CHUNK", content, upload=number, size=len(content))
        client.send("BLOB_END", upload=number, digest=digest, size=len(content))
    while code(state) == "OK" and not state["stored"]:
        state = client.expect("BLOB_STATE")
    return state


def publish(client: Client, type: str, payload: bytes, kind: int = 0, **values: Any) -> Table:
    client.number += 1
    client.send("PUBLISH", payload, head=spec("EventHead", type=type, payload=kind), sizes=[len(payload)], crc=crc32c(payload),
                confirm=True, number=client.number, id_hi=client.producer, id_lo=client.number, **values)
    answer = client.expect("PUBLISHED", "ERROR")
    return answer["items"][0] if answer.kind == "PUBLISHED" else answer


def leave(client: Client) -> None:
    """Returns when the session has ended."""
    try:
        client.send("GOODBYE")
        client.receive(())
    except (Closed, OSError):
        pass
    client.close()


class World:
    """`ops` creates the objects and changes the rules."""

    def __init__(self, scratch: pathlib.Path) -> None:
        self.broker = Broker(scratch / "data", **SETTINGS)
        self.markers, self.numbers = Markers(), itertools.count(1)
        with connect(self.broker.port) as first:
            made = first.do("PrincipalAdd", "ops", spec=spec("AccessInfo", vnets=["*"], with_token=True, admin=True))
        self.token = specs(made, "AccessInfo")[0]["secret"]
        self.admins = {vnet: self.connect(vnet) for vnet in (VNET, OTHER_VNET)}
        self.ops = self.admins[VNET]
        self.gateway = Gateway(self.broker.url)

    def connect(self, vnet: str = VNET, client: str = "ops", **hello: Any) -> Client:
        return connect(self.broker.port, token=self.token, vnet=vnet, client=client, **hello)

    def principal(self, name: str, vnet: str = VNET, lifetime_ms: int = 0, admin: bool = False) -> Table:
        """The principal's token."""
        self.ops.do("PrincipalAdd", name, spec=spec("AccessInfo", vnets=[vnet], admin=admin))
        return self.new_token(name, lifetime_ms)

    def new_token(self, name: str, lifetime_ms: int) -> Table:
        return specs(self.ops.do("TokenAdd", name, spec=spec("AccessInfo", lifetime_ms=lifetime_ms)), "AccessInfo")[0]

    def rule(self, who: str, target: str, verb: str = "RuleAdd", **what: Any) -> None:
        self.ops.do(verb, who, spec=spec("AccessInfo", target=target, vnet=VNET, **what))

    def allowed(self, principal: Client, guest: bool) -> "Family":
        name = f"open.n{next(self.numbers)}x"
        family = Family(self, "allowed", name, name, name, denied=False)
        family.principal, family.submitter = principal, principal if guest else self.ops  # a guest reaches only its own tasks
        return family


class Family:
    """Its tasks have `type` and wait in `queue`. The names of its events and services begin with `subject`.

    The names of its group, schedule and workers begin with `prefix`. If no rule matches that, they are denied only because of the tasks
    that they stand for. `route` is how the tasks get into the queue: "named", "bound", "unbound" (bound once, but no longer), or "alias"
    (submitted under `alias`)."""

    def __init__(self, world: World, label: str, type: str, queue: str, subject: str, prefix: str = "", route: str = "named",
                 alias: str = "", vnet: str = VNET, denied: bool = True, shared: bool = False, worker: str = "") -> None:
        self.world, self.label, self.route, self.vnet, self.denied = world, label, route, vnet, denied
        self.type, self.alias, self.queue_name, self.subject, self.prefix = type, alias or type, queue, subject, prefix or subject
        self.shared = shared  # the queue itself is not denied
        self.worker_name = worker or f"{self.prefix}.worker"
        self.ops = world.admins[vnet]
        self.submitter = self.principal = self.ops
        self.sessions: list[Client] = []
        self.handles: list[bytes] = []  # of its blobs
        self.pattern, self.event, self.news, self.service = (f"{subject}.{word}" for word in ("*", "fed", "news", "service"))
        self.unused = f"{subject}.unused"  # the name of nothing

    def text(self, what: str) -> str:
        return f"{SECRET}-{self.label}-{what}" if self.denied else f"plain-{self.subject}-{what}"

    def data(self, what: str) -> bytes:
        return json.dumps({"text": self.text(what)}).encode()

    def session(self, name: str, **hello: Any) -> Client:
        self.sessions.append(self.world.connect(self.vnet, name, **hello))
        return self.sessions[-1]

    def close(self) -> None:
        for session in self.sessions:
            leave(session)

    # ---- queues and types

    @cached_property
    def queue(self) -> str:
        assert code(self.ops.ask("QueueCreate", name=self.queue_name)) in ("OK", "EXISTS")
        if self.route in ("bound", "unbound"):
            self.ops.do("QueueBind", self.queue_name, text=self.type_pattern)
        if self.route == "alias":
            self.ops.do("TypeRegister", self.type, spec=spec("TypeInfo", aliases=[self.alias]))
        return self.queue_name

    @property
    def type_pattern(self) -> str:
        return self.type.split(".")[0] + ".*" if self.route in ("bound", "unbound") else self.type

    @cached_property
    def binding(self) -> str:
        """A pattern that is bound to the queue. A shared queue has none, because a denied binding would deny the queue as a whole."""
        if self.route == "bound" or self.shared:
            return self.type_pattern
        self.ops.do("QueueBind", self.queue, text=f"{self.subject}.bound")
        return f"{self.subject}.bound"

    @cached_property
    def paused_queue(self) -> str:
        self.ops.do("QueueCreate", f"{self.subject}.paused")
        self.ops.do("QueuePause", f"{self.subject}.paused")
        return f"{self.subject}.paused"

    @cached_property
    def schema(self) -> str:
        """The name of a type that has a schema."""
        secret = self.denied and self.vnet == VNET  # all vnets share the registry of types
        schema = PLAIN_SCHEMA.replace(b'"n"', f'"{self.text("schema")}"'.encode()) if secret else PLAIN_SCHEMA
        self.ops.do("TypeRegister", f"{self.subject}.typed", spec=spec("TypeInfo", schema=schema))
        return f"{self.subject}.typed"

    # ---- tasks

    def head(self) -> Table:
        queue = self.queue
        return {"type": self.alias, "queue": queue if self.route in ("named", "alias") and queue != self.type else None,
                "headers": [{"name": "note", "value": self.text("header")}], "correlation": self.text("correlation")}

    def submit(self, what: str, blob: bool = False, by: Client | None = None, **head: Any) -> int:
        client, payload = by or self.submitter, self.data(f"{what}-payload")
        client.submit(client.producer, client.seq, [self.store(payload, client) if blob else payload], resolved_below=client.seq,
                      **self.head(), key=self.text(f"{what}-key"), payload=BLOB if blob else 0, retention_ms=HOUR_MS, **head)
        client.seq += 1
        answer = client.expect("CONFIRMS")
        assert code(answer["runs"][0]) == "OK", answer["text"]
        return answer["runs"][0]["first_task"]

    def store(self, content: bytes, client: Client) -> bytes:
        state = upload(client, content)
        same(code(state), "OK")
        if self.denied:
            self.world.markers.hide_digest(state["digest"], content.decode())
        self.handles.append(handle(content))
        return self.handles[-1]

    @cached_property
    def keeper(self) -> Client:
        """The worker. It has no credit, except while `take` gives it a task."""
        keeper = self.session(self.worker_name, identity=f"{self.worker_name}.identity")
        same(code(keeper.entries({"service": self.queue, "by_queue": True, "params": f'keeper="{self.label}"'})), "OK")
        return keeper

    def take(self, what: str, blob: bool = False) -> Table:
        keeper = self.keeper
        task = self.submit(what, blob, requirements=f'keeper == "{self.label}"', priority=31)
        keeper.send("CREDIT", items=[{"entry": 1, "credit": 1}])
        ref = keeper.ref()
        same(ref["task"], task)
        keeper.report("Start", ref)
        return ref

    def finish(self, ref: Table, blob: bool = False) -> int:
        for verb in "Yield", "Complete":
            data = self.data(verb.lower()) + (b"" if blob or not self.denied else b"\xff")  # HTTP shows such bytes in base64
            same(self.keeper.settle(verb, ref, self.store(data, self.keeper) if blob else data, flags=BLOB_FLAG * blob)[0], "OK")
        return ref["task"]

    @cached_property
    def ready(self) -> int:
        return self.submit("ready")

    @property
    def ready_key(self) -> str:
        assert self.ready
        return self.text("ready-key")

    @cached_property
    def delayed(self) -> int:
        return self.submit("delayed", delay_ms=HOUR_MS)

    @cached_property
    def done(self) -> int:
        return self.finish(self.take("done"))

    @cached_property
    def done_with_blobs(self) -> int:
        return self.finish(self.take("large", blob=True), blob=True)

    @cached_property
    def dead(self) -> int:
        ref = self.take("dead")
        same(self.keeper.settle("Reject", ref, self.text("error").encode()), ("OK", "Dead"))
        return ref["task"]

    @cached_property
    def lease(self) -> Table:
        ref = self.take("held")
        self.keeper.report("Progress", ref, self.text("progress").encode())
        self.keeper.sync()
        return ref

    @property
    def held(self) -> int:
        return self.lease["task"]

    @cached_property
    def paused(self) -> int:
        ref = self.take("paused")
        self.keeper.sync()
        self.ops.do("TaskPause", tasks=[ref["task"]])
        self.keeper.signal()
        self.keeper.report("Paused", ref)
        self.keeper.sync()
        return ref["task"]

    @cached_property
    def member(self) -> int:
        return self.submit("member", by=self.ops, group=f"{self.prefix}.group", delay_ms=HOUR_MS)

    @property
    def group(self) -> str:
        return self.member and f"{self.prefix}.group"

    @cached_property
    def redrive(self) -> int:
        """A denied one is limited to a type that no dead letter has, so it changes nothing. An allowed one runs for 8 s."""
        if self.denied:
            return self.ops.do("RedriveStart", spec=spec("RedriveInfo", queue=self.queue, rate=1, type=self.unused))["count"]
        for number in range(8):
            self.keeper.settle("Reject", self.take(f"letter{number}"))
        return self.ops.do("RedriveStart", spec=spec("RedriveInfo", queue=self.queue, rate=1))["count"]

    # ---- blobs

    @cached_property
    def large(self) -> int:
        return self.submit("waiting", blob=True)

    @property
    def blob(self) -> bytes:
        """The handle of the payload of a waiting task."""
        return self.large and handle(self.data("waiting-payload"))

    @property
    def result_blob(self) -> bytes:
        return self.done_with_blobs and handle(self.data("complete"))

    @cached_property
    def pinned(self) -> bytes:
        self.ops.do("BlobPin", spec=spec("BlobInfo", digest=self.blob[:32], pin=PIN))
        return self.blob

    @property
    def removable(self) -> bytes:
        return self.blob if self.denied else self.store(self.data("loose"), self.principal)

    # ---- schedules, events, calls

    def schedule_spec(self, every_ms: int = HOUR_MS) -> bytes:
        return spec("ScheduleInfo", every_ms=every_ms, head=spec("TaskHead", **self.head()), payload=self.data("scheduled"))

    @cached_property
    def schedule(self) -> str:
        self.ops.do("ScheduleAdd", f"{self.prefix}.schedule", spec=self.schedule_spec())
        return f"{self.prefix}.schedule"

    @cached_property
    def paused_schedule(self) -> str:
        self.ops.do("ScheduleAdd", f"{self.prefix}.resting", spec=self.schedule_spec())
        self.ops.do("SchedulePause", f"{self.prefix}.resting")
        return f"{self.prefix}.resting"

    @cached_property
    def feed(self) -> str:
        """The queue of a durable subscription to `event`."""
        self.ops.do("SubscriptionAdd", f"{self.prefix}.feed", text=self.event)
        return f"{self.prefix}.feed"

    @cached_property
    def retained(self) -> str:
        same(code(self.ops.publish(self.event, self.data("last-value"), retain=True)), "OK")
        return self.event

    @cached_property
    def event_blob(self) -> bytes:
        blob = self.store(self.data("event-blob"), self.ops)
        same(code(publish(self.ops, f"{self.subject}.large", blob, BLOB, retain=True)), "OK")
        return blob

    @cached_property
    def provider(self) -> Client:
        provider = self.session(f"{self.prefix}.provider")
        same(code(provider.entries({"service": self.service, "params": f'note="{self.text("parameter")}"'})), "OK")
        return provider

    @cached_property
    def open_call(self) -> int:
        """Its number at the provider, which never answers it."""
        provider, caller = self.provider, self.session(f"{self.prefix}.caller")
        caller.ring(service=self.service, payload=self.data("call"), deadline_ms=HOUR_MS // 2)
        caller.ring(service=self.unused, payload=self.data("waiting-call"), deadline_ms=HOUR_MS // 2, wait=True)
        return provider.asked()

    @property
    def worker(self) -> str:
        return self.keeper and self.worker_name

    @property
    def worker_number(self) -> str:
        return f"{self.keeper.welcome['address']:x}"

    @property
    def identity(self) -> str:
        return f"{self.worker}.identity"

    # ---- as a whole

    def plant(self) -> None:
        self.tasks = [self.done, self.done_with_blobs, self.dead, self.held, self.paused, self.ready, self.delayed, self.member, self.large]
        for name in "pinned binding paused_queue schema redrive schedule paused_schedule feed retained event_blob open_call".split():
            getattr(self, name)
        if self.route == "unbound":
            self.ops.do("QueueUnbind", self.queue, text=self.type_pattern)
        self.provider.subscribe(self.event)

    def stir(self) -> None:
        """Sends new secrets to any watcher or subscriber. The snapshot stays the same."""
        self.ops.publish(self.news, self.data("event"))
        for verb in "Log", "Progress":
            self.keeper.report(verb, self.lease, self.text(verb.lower()).encode())

    def snapshot(self) -> Table:
        """Everything that the administrator can see of the family, without what changes with time."""
        queues = [self.paused_queue, self.feed, *([] if self.shared else [self.queue])]
        held = [blob for blob in self.handles if blob != handle(self.data("large-payload"))]  # a task that is done releases its payload
        questions = [("TaskPeek", {"tasks": self.tasks}), ("GroupShow", {"name": self.group}),
                     *(("WorkerShow", {"name": name}) for name in (self.worker, f"{self.prefix}.provider")),
                     *(("ScheduleShow", {"name": name}) for name in (self.schedule, self.paused_schedule)),
                     *((verb, {"name": name}) for verb in ("QueueShow", "TopicList") for name in queues),
                     *(("BlobShow", {"spec": spec("BlobInfo", digest=blob[:32])}) for blob in held),
                     *(("TypeShow", {"name": name}) for name in (self.type, f"{self.subject}.typed"))]
        state: Table = {}
        for number, (verb, values) in enumerate(questions):
            state[f"{verb} {values.get('name', number)}"] = reply = self.ops.ask(verb, **values)
            reply["specs"] = [decode(SCHEMA, SHOWN[verb], item["bytes"]) for item in reply["specs"] or []]
            for queue in reply["queues"] or []:
                del queue["oldest_ready_ms"]
                if self.route == "bound":  # a denied binding does not keep the principal from submitting other types to the queue
                    del queue["ready"], queue["submitted_total"], queue["payload_bytes"]
        if self.shared:  # its counters change with the tasks of allowed types
            queue = self.ops.ask("QueueShow", name=self.queue)["queues"][0]
            state["the shared queue"] = {field: queue[field] for field in ("paused", "settings", "weights")}
        for number, session in enumerate(self.sessions):
            session.sync()
            state[f"what session {number} has received"] = session.receive(PUSHED, 0)
        return state
