"""Rules of docs/protocol.md on whose work is, and on guests. See conformance.py."""

import signal
from typing import Any

from rules import Client, World, code, pick, rule, same, spec, specs
from wire import SCHEMA


class Lab:
    """ann is of the vnet lab, bob and eve of another one. All of them dial lab."""

    def __init__(self, w: World, first: Client) -> None:
        self.w, self.tokens = w, dict[str, str]()
        for name, vnet in ("ops", "*"), ("ann", "lab"), ("bob", "far"), ("eve", "far"):
            made = spec("AccessInfo", vnets=[vnet], with_token=True, admin=name == "ops")
            ops = self("ops") if self.tokens else first
            self.tokens[name] = specs(ops.do("PrincipalAdd", name, spec=made), "AccessInfo")[0]["secret"]

    def __call__(self, who: str) -> Client:
        return self.w.client(token=self.tokens[who], vnet="lab", client="ops")

    def rule(self, who: str, target: str, verb: str = "RuleAdd", **what: Any) -> None:
        self("ops").do(verb, who, spec=spec("AccessInfo", target=target, vnet="lab", **(what or {"use": True})))

    def refuses(self, who: str) -> None:
        same(code(self.w.greet(token=self.tokens[who], vnet="lab")[1]), "PERMISSION")


@rule("15.8")
def work_names_who_asked_for_it(w: World, first: Client) -> None:
    nobodys = first.put("open")
    lab = Lab(w, first)
    ann, ops = lab("ann"), lab("ops")
    assert not w.client(token=lab.tokens["ops"], vnet="default").show(nobodys)["principal"]
    ann.ring(service="s", wait=True)
    ann.sync()
    same(ops.work("s").expect("INVOKE")["principal"], "ann")
    task = ann.put("t")
    ann.put("once", redelivery=1)
    for name in "kept", "changed":
        ann.do("ScheduleAdd", name, spec=spec("ScheduleInfo", every_ms=3600000, head=spec("TaskHead", type=name), principal="ops"))
    ops.do("ScheduleSet", "changed", spec=spec("ScheduleInfo", every_ms=7200000, head=spec("TaskHead", type="changed"), principal="ann"))
    same(ops.settle("Reject", ops.work("t", 1).ref()), ("OK", "Dead"))
    ops.do("PrincipalRemove", "ann")
    for by in signal.SIGKILL, signal.SIGTERM:
        w.restart(by)
        same(lab("ops").show(task)["principal"], "ann")
    for verb, name in ("DlqRedrive", "t"), ("ScheduleRun", "kept"), ("ScheduleRun", "changed"):
        lab("ops").do(verb, name)
    same([lab("ops").work(name).expect("DELIVER")["principal"] for name in ("t", "once", "kept", "changed")], ["ann", "ann", "ann", "ops"])


@rule("15.9", claim_wait="100ms")
def a_guest_has_one_function_and_its_own_tasks(w: World, first: Client) -> None:
    lab = Lab(w, first)
    lab.rule("bob", "*", verbs=255)
    lab.refuses("bob")
    lab.rule("*", "t")
    ann, bob = lab("ann"), lab("bob")
    own, waiting, others = bob.put(retention_ms=3600000), bob.put(), [ann.put(), lab("eve").put()]
    ann.entries({"credit": 1}, {"service": "u"})
    ann.settle("Complete", ann.ref(), b"its own")
    same([item["entry"]["service"] for item in bob.look()], ["t"])
    for field in "type", "queue", "group", "after_group", "order_key":
        same(code(bob.offer(**{field: "new"})), "PERMISSION")
    same(code(ann.ask("QueueShow", name="new")), "NOT_FOUND")
    bob.send("BLOB_PUT", upload=1, size=1, digest=bytes(32), direct=True)
    same(code(bob.expect("BLOB_STATE")), "PERMISSION")
    bob.ring(service="u", type="t")
    same({code(answer) for answer in (bob.answered(), bob.entries({}), bob.subscribe("t"), bob.publish("t"))}, {"PERMISSION"})
    bob.do("SessionRenew", token=lab.tokens["bob"])  # it stays a guest
    for verb in SCHEMA.enums["Verb"][1].keys() - {"None", "TaskShow", "TaskPeek", "TaskCancel", "TypeShow", "AccessToken", "SessionRenew"}:
        same((verb, code(bob.ask(verb, name="t", tasks=[own]))), (verb, "PERMISSION"))
    for by in signal.SIGKILL, signal.SIGTERM:
        w.restart(by)
        bob = lab("bob")
        same(bob.outcome(own)[2], b"its own")
        for task in others:
            answers = [bob.offer(after=[task]), *(bob.ask(verb, tasks=[task]) for verb in ("TaskShow", "TaskPeek", "TaskCancel"))]
            same({bob.outcome(task)[1], *map(code, answers)}, {"NOT_FOUND"})
    bob.do("TaskCancel", tasks=[waiting])
    same(bob.outcome(waiting)[0], "Cancelled")  # once the broker has given up the worker from before its crash
    lab.rule("eve", "*", verbs=255, deny=True)
    lab.refuses("eve")


@rule("15.9")
def a_guest_loses_at_once_what_a_rule_gave(w: World, first: Client) -> None:
    lab = Lab(w, first)
    for target in "img.t", "u":
        lab.rule("bob", target)
    ann, bob = lab("ann"), lab("bob")
    ann.do("QueueCreate", "images")
    ann.do("QueueBind", "images", text="img.*")
    task = bob.put("img.t")
    same(bob.show(task)["queue"], "images")
    ann.work("img.t", 0, capacity=1)
    calls = [bob.ring(service=service, wait=True, deadline_ms=600000) for service in ("img.t", "img.t", "u")]
    bob.sync()
    lab.rule("bob", "img.t", "RuleRemove")
    same({item["call"]: code(item) for item, _ in bob.answers(2)}, dict.fromkeys(calls[:2], "PERMISSION"))
    ann.expect("CALL_CANCEL")
    same((code(bob.offer("img.t")), bob.outcome(task)[1], bob.look()), ("PERMISSION", "NOT_FOUND", []))
    bob.none("ANSWER")
    lab.rule("bob", "u", "RuleRemove")
    same(code(bob.expect("GOODBYE")), "PERMISSION")
    lab.refuses("bob")
    same(ann.state(task), "Ready")


@rule("15.11")
def what_acts_later_is_suspended_with_its_owner(w: World, first: Client) -> None:
    lab = Lab(w, first)
    ann, ops = lab("ann"), lab("ops")
    ann.do("SubscriptionAdd", "mine", text="crm.*")
    lab.rule("ann", "crm.Secret", verbs=8, deny=True)
    topic = ops.do("TopicList")["topics"][0]
    same((topic["owner"], topic["suspended"]), ("ann", "principal ann may not subscribe a part of crm.*"))
    same([ops.publish(name)["receivers"] for name in ("crm.Secret", "crm.Note")], [0, 1])
    same([ops.do("SubscriptionAdd", "mine", text="crm.*")["count"] for _ in range(2)], [1, 0])
    same((ops.do("TopicList")["topics"][0]["owner"], ops.publish("crm.Secret")["receivers"]), ("ops", 1))


@rule("15.8")
def the_caller_is_the_submitter_of_a_rerun(w: World, first: Client) -> None:
    lab = Lab(w, first)
    ops, task = lab("ops"), lab("ann").put("pay")
    ops.do("TaskCancel", tasks=[task])
    ops.do("TaskRerun", tasks=[task])
    same([row["principal"] for row in ops.do("QueuePeek", "pay")["tasks"]], ["ops"])


@rule("5.12")
def a_record_is_read_replaced_hidden_and_erased_with_its_subject(w: World, first: Client) -> None:
    def held(reader: Client) -> list[tuple[int, bytes]]:
        rows = reader.do("TaskUnique", "r", type="r", text="key\nfree")["tasks"]
        return [(row["task"] or 0, row["payload"] or b"") for row in rows]
    lab = Lab(w, first)
    ann, ops = lab("ann"), lab("ops")
    subject = ann.put("pay.Salary", queue="office")
    record = {"type": "r", "dedup": 1, "dedup_key": "key", "delay_ms": 3600000, "subject_task": subject, "subject_type": "pay.Salary",
              "subject_queue": "office"}
    old = ann.offer(payload=b"1", **record)["first_task"]
    new = ann.offer(payload=b"2", replaces=old, **record)["first_task"]
    same(pick(ann.offer(payload=b"3", replaces=old, **record), "first_task duplicate"), (new, True))
    ops.do("QueueSet", "r", settings={"inline_max": 1})
    same(code(ann.offer(payload=b"too long", replaces=new, **record)), "SPILL")
    for by in signal.SIGKILL, signal.SIGTERM:
        w.restart(by)
        same((held(lab("ann")), held(lab("ops"))), ([(new, b"2"), (0, b"")], [(0, b"")] * 2))
        for target in "pay.*", "office":
            lab.rule("ann", target, verbs=255, deny=True)
            same((held(lab("ann"))[0], code(lab("ann").ask("TaskPeek", tasks=[new]))), ((new, b""), "NOT_FOUND"))
            lab.rule("ann", target, "RuleRemove", verbs=255, deny=True)
    ann, ops = lab("ann"), lab("ops")
    for verb, target in ("TaskMove", "s"), ("TaskRerun", ""):
        same(code(ops.ask(verb, tasks=[new], target=target)["tasks"][0]), "WRONG_STATE")
    same(ops.do("TaskPeek", tasks=[old])["tasks"][0]["payload"] or b"", b"")
    same([row["task"] for row in ops.do("TaskTree", tasks=[subject])["tasks"]], [subject])
    ops.do("TaskErase", tasks=[subject])
    same((code(ann.offer(payload=b"4", replaces=new, **record)), held(ann)[0]), ("CANCELLED", (0, b"")))


@rule("5.12")
def one_erasure_reaches_every_replaced_record_that_is_retained(w: World, c: Client) -> None:
    subject = c.put("job")
    record = {"type": "r", "dedup": 1, "dedup_key": "key", "delay_ms": 3600000, "retention_ms": 3600000, "subject_task": subject,
              "subject_type": "job"}
    records = [c.offer(**record)["first_task"]]
    for _ in range(100):
        records.append(c.offer(replaces=records[-1], **record)["first_task"])

    same(code(c.ask("TaskErase", tasks=[subject])["tasks"][0]), "OK")
    same([bool(c.do("TaskShow", tasks=[task])["tasks"][0]["erased"]) for task in records], [True] * len(records))


@rule("5.12", recent_max=2, queue_retention="0", failure_history="0")
def one_erasure_reaches_the_records_of_a_forgotten_subject(w: World, c: Client) -> None:
    subject = c.put("job")
    c.submit(c.producer + 1, 1, [b"x"] * 100, type="r", retention_ms=3600000, subject_task=subject, subject_type="job")
    same([code(run) for run in c.confirms(100) if run["code"]], [])
    c.submit(c.producer + 2, 1, [b"x"] * 1000, type="later")
    c.confirms(1000)
    for queue in "r", "job", "later":
        c.do("QueuePurge", queue)
    same(code(c.ask("TaskShow", tasks=[subject])), "NOT_FOUND")

    same(code(c.ask("TaskErase", tasks=[subject])["tasks"][0]), "OK")
    same([bool(c.do("TaskShow", tasks=[task])["tasks"][0]["erased"]) for task in (subject + 1, subject + 100)], [True, True])


@rule("5.12")
def a_subject_with_too_many_records_is_erased_in_several_requests(w: World, c: Client) -> None:
    subject, count, frames = c.put("job"), 1000, 9
    record = {"type": "r", "retention_ms": 3600000, "subject_task": subject, "subject_type": "job"}
    for number in range(frames):
        c.submit(c.producer + 1, 1 + number * count, [b"x"] * count, **record)
        same([code(run) for run in c.confirms(count) if run["code"]], [])
    c.do("QueuePurge", "r")

    same([code(c.ask("TaskErase", tasks=[subject])["tasks"][0]) for _ in range(2)], ["RESOURCE_EXHAUSTED", "OK"])
    oldest, newest = subject + 1, subject + count * frames
    same([bool(c.do("TaskShow", tasks=[task])["tasks"][0]["erased"]) for task in (oldest, newest)], [True, True])


@rule("5.12")
def a_refused_erasure_does_not_show_that_a_hidden_task_has_records(w: World, first: Client) -> None:
    lab = Lab(w, first)
    ann, eve = lab("ann"), w.client(token=lab.tokens["eve"], vnet="far")
    subject = ann.put("job")
    ann.submit(ann.producer + 1, 1, [b"x"] * 500, type="r", subject_task=subject, subject_type="job")
    same([code(run) for run in ann.confirms(500) if run["code"]], [])

    same([code(row) for row in eve.ask("TaskErase", tasks=[subject] * 1000)["tasks"]], ["NOT_FOUND"] * 1000)


@rule("11.4")
def a_confined_event_stays_with_its_principal(w: World, first: Client) -> None:
    lab = Lab(w, first)
    own, other, publisher = lab("ann"), lab("ops"), lab("ann")
    other.do("SubscriptionAdd", "kept", text="e")
    for subscriber in own, other:
        subscriber.subscribe("e")
    same([publisher.publish("e", confined=True)["receivers"], publisher.publish("e", b"open")["receivers"]], [1, 3])
    same((own.event(), other.event()), (b"x", b"open"))
    same(code(publisher.publish("e", confined=True, retain=True)), "INVALID_INPUT")
