"""The rows of the permission property test for the verbs of REQUEST. The build fails if a verb has none."""

import re
from typing import Any, Callable

from permissions_step import Row, Step, rows
from permissions_world import BLOB, HOUR_MS, PIN, PLAIN_SCHEMA, VNET
from rules import Table, code, spec, specs
from step_entries import step_entry
from wire import SCHEMA, decode

Arguments = Callable[[Step], Table]
EDITS = "TaskMove", "TaskRerun", "TaskErase", "DlqRemove"


def about(verb: str, values: Table, inner: Table) -> str:
    """What the audit line must name: the object, or else the noun of the verb."""
    digest = inner.get("digest", b"").hex()[:12]
    return str(values.get("name") or values.get("tasks", [""])[0] or digest or inner.get("queue") or inner.get("pattern") or
               re.match("[A-Z][a-z]+", verb)[0].lower())


def shows(verb: str, reply: Table) -> list[tuple[str, str, Any]]:
    """For each row of a list, the request that shows it: verb, field and value."""
    table, show, field = {"ScheduleList": ("ScheduleInfo", "ScheduleShow", "name"), "GroupList": ("GroupInfo", "GroupShow", "name"),
                          "TypeList": ("TypeInfo", "TypeShow", "name"), "RedriveList": ("RedriveInfo", "QueueShow", "queue"),
                          "BlobList": ("BlobInfo", "BlobShow", "digest")}.get(verb, ("", "", ""))
    values = [item[field] for item in specs(reply, table)] if table else []
    return [*((show, "spec", spec(table, digest=value)) if field == "digest" else (show, "name", value) for value in values),
            *(("TaskShow", "tasks", (task["task"],)) for task in reply["tasks"] or []),
            *(("QueueShow", "name", queue["name"]) for queue in reply["queues"] or [] if verb == "QueueList"),
            *(("QueueShow", "name", topic["queue"]) for topic in reply["topics"] or []),
            *(("WorkerShow", "name", f"{worker['session']:x}") for worker in reply["workers"] or [])]


def request(verb: str, arguments: Arguments) -> Callable[[Step], str]:
    """A key of the arguments that is the name of a table holds the request's spec."""
    def run(s: Step) -> str:
        values, inner = dict(arguments(s)), {}
        for table in values.keys() & SCHEMA.tables.keys():
            inner = values.pop(table)
            values["spec"] = spec(table, **inner)
        s.about = about(verb, values, inner)
        reply = s.c.ask(verb, limit=values.pop("limit", 1000), **values)
        if verb in EDITS and code(reply) == "OK":  # the outcome is in the row of the one task
            return s.outcome({"code": reply["tasks"][0]["code"], "text": reply["tasks"][0]["reason"]})
        for row in shows(verb, reply) if code(reply) == "OK" else []:
            may_be_removed = verb == "RedriveList" and row[2] in s.actor.redriven  # a redrive stays listed after its queue is gone
            accepted = ("OK", "NOT_FOUND") if may_be_removed else ("OK",)
            if row not in s.actor.shown and code(s.c.ask(row[0], **{row[1]: row[2]})) not in accepted:
                assert row not in shows(verb, s.c.ask(verb, limit=1000, **values)), f"{verb} lists what {row[0]} refuses: {row[2]}"
            s.actor.shown.add(row)
        if verb == "RedriveStart" and code(reply) == "OK" and code(s.c.ask("QueueShow", name=inner["queue"])) == "OK":
            s.actor.redriven.add(inner["queue"])
        if verb == "AccessToken" and code(reply) == "OK":
            made = decode(SCHEMA, "AccessInfo", reply["specs"][0]["bytes"])
            s.derived(made["secret"], made["expires_ms"])
        return s.outcome(reply)
    return run


def record_step(s: Step) -> str:
    """The lease is all that a worker needs, and the lease of another principal is of no use."""
    worker, ref = (s.c, s.a.lease) if s.a.denied else s.leased()
    lease = {"tasks": [ref["task"]], "attempt": ref["attempt"], "epoch": ref["epoch"]}
    worker.ask("TaskJournal", **lease)
    return s.outcome(worker.ask("TaskRecord", spec=step_entry("Run", "forged", b"forged"), **lease))


def nothing(_: Step) -> Table:
    return {}


def queue(s: Step) -> Table:
    return {"name": s.a.ready and s.a.queue}


def letters(s: Step) -> Table:
    return {"name": s.a.dead and s.a.queue}


def every_task(s: Step) -> Table:
    return {"tasks": s.a.tasks if s.a.denied else [s.a.ready]}


def task(which: str, **more: Any) -> Arguments:
    return lambda s: {"tasks": [getattr(s.a, which)], **more}


def named(what: str, **more: Any) -> Arguments:
    return lambda s: {"name": getattr(s.a, what), **more}


def blob(what: str, **more: Any) -> Arguments:
    return lambda s: {"BlobInfo": {"digest": getattr(s.a, what)[:32], **more}}


def schedule(name: str, type: str, queue: str | None = None, payload: bytes = b"{}", kind: int = 0) -> Table:
    return {"name": name, "ScheduleInfo": {"every_ms": 2 * HOUR_MS, "head": spec("TaskHead", type=type, queue=queue, payload=kind),
                                           "payload": payload}}


def somebody(s: Step) -> str:
    """A principal for an administrator's verbs to work on."""
    s.world.ops.do("PrincipalAdd", s.own.subject, spec=spec("AccessInfo", vnets=[VNET]))
    return s.own.subject


def some_token(s: Step) -> Table:
    return {"AccessInfo": {"token": s.world.new_token(somebody(s), 0)["token"]}}


def some_rule(s: Step) -> Table:
    s.world.rule(s.own.subject, "x", verbs=1)
    return {"name": s.own.subject, "AccessInfo": {"target": "x", "vnet": VNET, "verbs": 1}}


def some_block(s: Step) -> Table:
    s.world.ops.do("WorkerBlock", spec=spec("BlockInfo", pattern=s.own.unused))
    return {"name": s.own.unused}


def some_identity(s: Step) -> Table:
    identity = s.a.identity
    s.own.close()
    return {"name": identity}


def stored_login(*operations: str) -> Callable[[Step], str]:
    """Stores a login as a gateway does, and then sends the operations from a session that is not of that login."""
    def run(s: Step) -> str:
        s.about = "console logout" if "logout" in operations else "console login"
        reply = s.c.ask("AccessToken", text="login")
        if code(reply) == "OK" and operations:
            cookie = decode(SCHEMA, "AccessInfo", reply["specs"][0]["bytes"])["secret"]
            for operation in operations:
                reply = s.c.ask("AccessToken", text=operation, spec=spec("AccessInfo", secret=cookie))
                assert operation == "logout" or code(reply) == "PERMISSION", f"{operation} works with the cookie of a token alone"
        return s.outcome(reply)
    return run


def renew_session(s: Step) -> str:
    """Every principal may renew its session, and the later steps show that it has gained nothing. Another's token is refused."""
    s.about = "renew"
    assert code(s.c.ask("SessionRenew", token=s.world.token)) == "PERMISSION", "a session takes the administrator's token"

    reply = s.c.ask("SessionRenew", token=s.actor.token)
    assert code(reply) == "OK" and reply["count"] > 0, f"the renewal with its own token, which has an end, gives {reply}"
    return s.outcome(reply)


WORKERS = named("worker"), named("worker_number")
SETTINGS = {"settings": {"length_max": 77777}}

QUESTIONS: dict[str, tuple[Arguments, ...]] = {
    "TaskShow": (every_task,),
    "TaskPeek": (every_task,),
    "TaskWhy": (task("ready"), task("dead"), task("held")),
    "TaskJournal": (task("held"),),
    "TaskSend": (task("ready", name="topic"),),
    "TaskTree": (task("held"),),
    "TaskList": (nothing, queue),
    "TaskFind": (queue, lambda s: {"type": s.a.type}, lambda s: {"group": s.a.group}),
    "TaskUnique": (lambda s: {**queue(s), "type": s.a.type},),
    "QueueList": (nothing,),
    "QueueShow": (queue,),
    "QueueDemand": (queue,),
    "QueueLimits": (queue, lambda s: {**queue(s), "flow_key": "acme"}),
    "QueueActivity": (lambda s: {"text": "hour"}, lambda s: {**queue(s), "text": "day"}),
    "QueuePeek": (queue, lambda s: {**letters(s), "state": SCHEMA.enums["TaskState"][1]["Dead"]}, named("feed")),
    "DlqList": (nothing, letters),
    "TopicList": (nothing, named("feed"), queue),
    "WorkerList": (nothing,),
    "WorkerShow": WORKERS,
    "EntryRemove": (lambda s: {"name": s.a.service, "session": s.a.provider.welcome["address"] if s.a.denied else 0},),
    "TypeList": (nothing,),
    "TypeShow": (named("schema"), lambda s: {"name": s.a.alias if s.a.denied else s.a.schema}),
    "Fence": (lambda s: {"name": "relay"},),
    "KeyWindow": (named("type"), lambda s: {"name": s.a.type, "target": s.a.queue}),
    "TypeCheck": (named("schema", TypeInfo={"payload": b"{}"}),),
    "TypeDiff": (named("schema", TypeInfo={"schema": PLAIN_SCHEMA}),),
    "ScheduleList": (nothing,),
    "ScheduleShow": (named("schedule"),),
    "GroupList": (nothing,),
    "GroupShow": (named("group"),),
    "GroupMembers": (named("group"),),
    "RedriveList": (nothing,),
    "VnetShow": (queue,),
    "BlobList": (nothing,),
    "BlobShow": (blob("blob"), lambda s: {"BlobInfo": {"digest": (s.a.event_blob if s.a.denied else s.a.blob)[:32]}}),
    "AccessTest": (lambda s: {"name": s.actor.name, "AccessInfo": {"verbs": 32, "target": s.a.queue, "vnet": VNET}},
                   lambda s: {"name": s.actor.name, "AccessInfo": {"verbs": 1, "target": s.a.alias, "vnet": VNET}}),
}

CHANGES: dict[str, tuple[Arguments, ...]] = {
    "TaskCancel": (task("ready"), task("held", tree=True)),
    "TaskRetry": (task("dead"), task("delayed", state=SCHEMA.enums["TaskState"][1]["Scheduled"])),
    "TaskRetryDependents": (task("dead"),),
    "TaskInterrupt": (task("held"),),
    "TaskMove": (lambda s: {"tasks": [s.a.ready], "target": s.own.paused_queue},
                 lambda s: {"tasks": [s.a.dead], "target": s.own.paused_queue},
                 lambda s: {"tasks": [s.own.ready], "target": s.a.paused_queue}),
    "TaskRerun": (task("done"), task("dead", has_payload=True),
                  lambda s: {"tasks": [s.own.dead], "has_payload": True,
                             "BlobInfo": {"digest": s.a.blob[:32], "size": int.from_bytes(s.a.blob[32:40], "little")}}),
    "TaskErase": (task("done"), task("held"), task("ready")),
    "DlqRemove": (task("dead"),),
    "TaskPause": (task("held"),),
    "TaskResume": (task("paused"),),
    "TaskStep": (task("paused"),),
    "QueueCreate": (lambda s: {"name": s.a.queue_name, **SETTINGS},),
    "QueueSet": (named("queue", **SETTINGS),),
    "QueueWeigh": (named("queue", text="ops", limit=3),),
    "QueueLimit": (named("queue", FlowLimit={"pattern": "acme", "concurrency": 3}),),
    "QueuePauseKey": (named("queue", flow_key="acme"),),
    "QueueResumeKey": (named("queue", flow_key="acme"),),
    "QueuePurge": (queue,),
    "QueuePause": (named("queue"),),
    "QueueResume": (named("paused_queue"),),
    "QueueClose": (named("queue"),),
    "QueueOpen": (named("queue"),),
    "QueueRemove": (named("paused_queue"), named("queue")),
    "QueueBind": (lambda s: {"name": s.b.queue, "text": s.a.pattern}, lambda s: {"name": s.a.queue, "text": s.b.unused}),
    "QueueUnbind": (lambda s: {"name": s.a.queue, "text": s.a.binding},),
    "SubscriptionAdd": (lambda s: {"name": s.b.queue, "text": s.a.pattern}, lambda s: {"name": s.a.feed, "text": s.b.unused}),
    "SubscriptionRemove": (named("feed"), lambda s: {"name": s.a.feed, "text": s.a.event}),
    "DlqRedrive": (letters, task("dead")),
    "DlqPurge": (letters,),
    "RedriveStart": (lambda s: {"RedriveInfo": {"queue": letters(s)["name"], "rate": 1000}},),
    "RedriveStop": (lambda s: {"RedriveInfo": {"number": s.a.redrive}},),
    "WorkerDrain": WORKERS,
    "WorkerStop": WORKERS,
    "WorkerKick": (*WORKERS, lambda s: {"name": f"{s.a.provider.welcome['address']:x}"}),
    "ScheduleAdd": (lambda s: schedule(s.own.unused, s.a.alias, s.b.queue), lambda s: schedule(s.own.unused, s.b.type, s.a.paused_queue),
                    lambda s: schedule(s.own.unused, s.own.type, payload=s.a.blob, kind=BLOB)),
    "ScheduleSet": (lambda s: schedule(s.a.schedule, s.b.type),),
    "ScheduleRemove": (named("schedule"),),
    "SchedulePause": (named("schedule"),),
    "ScheduleResume": (named("paused_schedule"),),
    "ScheduleRun": (named("schedule"),),
    "GroupCancel": (named("group"),),
    "BlobPin": (blob("blob", pin="mine"),),
    "BlobUnpin": (blob("pinned", pin=PIN),),
    "BlobRemove": (blob("removable"),),
    "AccessToken": (nothing, lambda _: {"AccessInfo": {"lifetime_ms": HOUR_MS}}),
}

ADMIN_QUESTIONS = "Stats WorkerBlocked ClusterShow PrincipalList TokenList RuleList IdentityList VnetList VnetMoves".split()

ADMIN_CHANGES: dict[str, Arguments] = {
    "Checkpoint": nothing,
    "Compact": nothing,
    "VnetMove": lambda _: {"name": "elsewhere", "text": "resume"},
    "NodeReload": nothing,
    "BlobCollect": nothing,
    "BlobScrub": blob("blob"),
    "WorkerBlock": lambda s: {"BlockInfo": {"pattern": s.a.worker}},
    "WorkerUnblock": some_block,
    "TypeRegister": lambda s: {"name": s.own.type, "TypeInfo": {"aliases": [s.a.unused]}},
    "TypeRemove": named("schema"),
    "ClusterAdd": lambda s: {"name": "n9", "text": s.world.broker.url},
    "ClusterRemove": lambda _: {"name": "n9"},
    "ClusterTransfer": nothing,
    "ClusterCordon": lambda _: {"name": "n9"},
    "ClusterUncordon": lambda _: {"name": "n9"},
    "PrincipalAdd": lambda s: {"name": s.own.subject, "AccessInfo": {"vnets": [VNET], "with_token": True}},
    "PrincipalSet": lambda s: {"name": somebody(s), "AccessInfo": {"set": 8, "disabled": True}},
    "PrincipalRemove": lambda s: {"name": somebody(s)},
    "TokenAdd": lambda s: {"name": somebody(s)},
    "TokenRotate": some_token,
    "TokenRemove": some_token,
    "RuleAdd": lambda s: {"name": s.own.subject, "AccessInfo": {"target": "x", "vnet": VNET, "verbs": 1}},
    "RuleRemove": some_rule,
    "IdentityFree": some_identity,
    "CertificateToken": lambda _: {"name": "ops"},
}

VERBS: dict[str, list[Row]] = {
    **{verb: rows(*(request(verb, each) for each in ways)) for verb, ways in QUESTIONS.items()},
    **{verb: rows(*(request(verb, each) for each in ways), changes=True) for verb, ways in CHANGES.items()},
    **{verb: rows(request(verb, nothing), admin=True) for verb in ADMIN_QUESTIONS},
    **{verb: rows(request(verb, way), admin=True, changes=True) for verb, way in ADMIN_CHANGES.items()},
}
VERBS["TaskRecord"] = rows(record_step)
VERBS["SessionRenew"] = rows(renew_session, changes=True)
VERBS["AccessToken"] += rows(stored_login(), stored_login("renew", "resume", "logout"), changes=True)
