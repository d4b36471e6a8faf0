"""Requests, types and permissions: sections 9 and 15 of docs/protocol.md."""

import signal
import time
from typing import Any

from broker import BUILD, wait_until
from rules import Client, Table, World, code, pick, rule, same, spec, specs

VERBS = {name: 1 << bit for bit, name in enumerate("submit serve publish subscribe call see control admin".split())}


@rule("9.1 9.2", queues_max=16, queue_retention="0s")
def each_request_has_a_reply_and_idle_queues_make_room(w: World, c: Client) -> None:
    for values, want in (({"verb": 999}, "UNSUPPORTED"), ({"verb": 29}, "UNSUPPORTED"), ({"verb": 7, "name": "x" * 256}, "TOO_BIG")):
        c.send("REQUEST", correlation=5, **values)
        reply = c.expect("REPLY")
        same((code(reply), reply.correlation), (want, 5))
    c.do("QueueCreate", "made")
    c.put("full")
    for name in ("set", "bound", "paused"):
        c.do("TaskCancel", tasks=[c.put(name)])
    c.do("QueueSet", "set", settings={"max_attempts": 9})
    c.do("QueueBind", "bound", text="b.*")
    c.do("QueuePause", "paused")
    for by in (signal.SIGKILL, signal.SIGTERM, signal.SIGKILL):
        for n in range(25):
            c.settle("Complete", c.put(f"q{by}.{n}") and c.work(f"q{by}.{n}").ref())
        c.close()
        w.restart(by)
        c = w.client()
    page = c.do("QueueList", limit=2)
    rest = c.do("QueueList", limit=3, cursor=page["next"])
    same([queue["name"] for queue in page["queues"] + rest["queues"]], ["made", "full", "set", "bound", "paused"])


@rule("9.3")
def a_redrive_takes_each_dead_letter_once(_: World, c: Client) -> None:
    c.put()
    c.settle("Reject", c.work().ref())
    number = c.do("RedriveStart", spec=spec("RedriveInfo", queue="t", rate=1000))["count"]
    c.settle("Reject", c.ref())
    over = wait_until(lambda: [r for r in specs(c.ask("RedriveList"), "RedriveInfo") if r["ended_ms"]], "its end")
    same(pick(over[0], "number done"), (number, 1))
    same(code(c.ask("RedriveStop", spec=spec("RedriveInfo", number=number))), "WRONG_STATE")


@rule("9.4")
def a_block_ends_entries_and_nothing_else(w: World, c: Client) -> None:
    worker = w.client(client="bad-1").work()
    ref = c.put() and worker.ref()
    c.do("WorkerBlock", spec=spec("BlockInfo", pattern="b*-?"))
    same((worker.error(), c.look(), code(worker.entries({}))), (("BLOCKED", False), [], "BLOCKED"))
    same((worker.settle("Complete", ref), worker.put()), (("OK", "Done"), 2))
    c.do("WorkerUnblock", "b*-?")
    worker.work().ref()


@rule("9.5 9.6 9.7")
def schedules_fire_at_their_times(_: World, c: Client) -> None:
    def add(name: str, **when: Any) -> Table:
        return c.ask("ScheduleAdd", name=name, spec=spec("ScheduleInfo", head=spec("TaskHead", type=name), payload=b"tick", **when))
    same([pick(add("e", every_ms=n), "code count") for n in (999, 1000, 1000, 2000)],
         [("INVALID_INPUT", 0), ("OK", 1), ("OK", 0), ("EXISTS", 0)])
    add("sunday", cron="0 3 1-7 * */7", zone=[{"from_s": 0, "offset_s": 3600}], zone_name="east")
    due = time.gmtime(specs(c.ask("ScheduleShow", name="sunday"), "ScheduleInfo")[0]["next_ms"] / 1000)
    same((due.tm_hour, due.tm_wday, due.tm_mday <= 7), (2, 6, True))
    add("nine", cron="0 9-9/2 * * *")
    same(specs(c.ask("ScheduleShow", name="nine"), "ScheduleInfo")[0]["cron"], "0 9-9 * * *")
    at_ms = int(time.time() * 1000) + 1000
    add("once", at_ms=at_ms)
    same(c.work("once").task()["payload"], b"tick")
    assert time.time() * 1000 >= at_ms - 5 and c.work("e").task()


@rule("9.8 9.9 9.10 9.11 9.12 9.13")
def a_registered_type_holds_its_payloads_to_the_schema(_: World, c: Client) -> None:
    def register(schema: str, **more: Any) -> str:
        return code(c.ask("TypeRegister", name="job", spec=spec("TypeInfo", schema=(files / f"job_{schema}.bfbs").read_bytes(), **more)))
    files = BUILD / "tests/schemas"
    c.do("TypeRegister", "wide", spec=spec("TypeInfo", schema=(files / "aligned.bfbs").read_bytes()))
    good = (files / "job_base.bin").read_bytes()
    same((register("base", policy=1, answers=1), register("comments")), ("OK", "OK"))
    (known,) = specs(c.ask("TypeShow", name="job"), "TypeInfo")[0]["fingerprints"]
    same([code(c.offer("job", fingerprint=n)) for n in (0, 1, known)], ["SCHEMA_MISMATCH", "SCHEMA_MISMATCH", "OK"])
    same([register("retyped"), register("base", answers=2), register("appended", policy=2, aliases=["old"])], ["INCOMPATIBLE"] * 2 + ["OK"])
    c.submit(1, 1, [b"junk", good], type="old", fingerprint=known)
    same(sorted(pick(run, "first_seq code") for run in c.confirms(2)), [(1, "SCHEMA_MISMATCH"), (2, "OK")])
    same([c.work("old").task()["queue"], c.task()["queue"]], ["job", "job"])
    c.ring(service="job", payload=good, stream=True)
    same(code(c.answered()), "SCHEMA_MISMATCH")


class Realm:
    """ops may do all; ann and eve are in the vnet default, bob in lab."""

    def __init__(self, w: World, c: Client) -> None:
        self.w, self.ops, self.tokens = w, c, {}
        for name, vnets in (("ops", ["default", "lab"]), ("ann", ["default"]), ("eve", ["default"]), ("bob", ["lab"])):
            self.tokens[name] = self.ask("PrincipalAdd", name, vnets=vnets, with_token=True, admin=name == "ops")[0]["secret"]
            self.ops = self.enter("ops")

    def enter(self, name: str, **hello: Any) -> Client:
        return self.w.client(token=self.tokens[name], **hello)

    def ask(self, verb: str, name: str = "", **values: Any) -> list[Table]:
        return specs(self.ops.ask(verb, name=name, spec=spec("AccessInfo", **values)), "AccessInfo")

    def rule(self, name: str, target: str, verbs: int = 255, deny: bool = True) -> None:
        self.ask("RuleAdd", name, verbs=verbs, target=target, vnet="default", deny=deny)

    def may(self, name: str, verb: str, target: str) -> bool:
        return not self.ask("AccessTest", name, verbs=VERBS[verb], target=target, vnet="default")[0]["deny"]


@rule("15.1 15.6")
def a_session_is_somebodys_within_limits(w: World, c: Client) -> None:
    r = Realm(w, c)
    same(len({pick(w.greet(token=token)[1], "code fatal text") for token in ("", "hlk1_1_2", r.tokens["ann"] + "0")}), 1)
    short = w.client(token=r.ask("AccessToken", lifetime_ms=1500)[0]["secret"])
    r.ask("PrincipalSet", "ann", limits=[{"key": 0, "value": 1}, {"key": 5, "value": 1}])
    ann = r.enter("ann")
    same([code(ann.offer()), code(ann.offer()), code(w.greet(token=r.tokens["ann"])[1])], ["OK"] + ["RESOURCE_EXHAUSTED"] * 2)
    same(code(short.expect("GOODBYE")), "PERMISSION")


@rule("15.2")
def an_identity_is_its_first_principals_until_it_is_freed(w: World, c: Client) -> None:
    r = Realm(w, c)
    ann = r.enter("ann", identity="press").work()
    assert ann.put("u", key="k") != r.enter("eve").put("u", key="k")
    ann.close()
    assert not w.greet(token=r.tokens["eve"], session=ann.session, resume=True)[1].get("resumed")
    for by in (signal.SIGKILL, signal.SIGTERM):
        same(code(r.enter("eve", identity="press", force=True).entries({})), "PERMISSION")
        w.restart(by)
    r.ops, eve = r.enter("ops"), r.enter("eve", identity="press")
    r.enter("bob", identity="press").work()
    same(sorted(pick(i, "name target vnet") for i in r.ask("IdentityList")), [("ann", "press", "default"), ("bob", "press", "lab")])
    same((code(eve.entries({})), code(eve.ask("IdentityFree", name="press"))), ("PERMISSION", "PERMISSION"))
    ann = r.enter("ann", identity="press").work()
    r.ask("IdentityFree", "pr*", vnet="default")
    eve.work()
    same(code(ann.expect("GOODBYE")), "PERMISSION")


@rule("15.3 15.7")
def the_most_specific_rule_counts_at_once(w: World, c: Client) -> None:
    r = Realm(w, c)
    eve, worker, task = r.enter("eve"), r.enter("eve").work("pay.x"), r.ops.put("pay.y")
    eve.subscribe("pay.x")
    r.rule("e*", "pay.*")
    r.rule("e*", "pay.open", deny=False)
    same((pick(eve.expect("SUBSCRIBED"), "ended code"), code(worker.expect("GOODBYE"))), ((True, "PERMISSION"), "PERMISSION"))
    same({code(answer) for answer in (eve.offer("pay.x"), eve.publish("pay.x"), eve.subscribe("*"), eve.ask("Stats"))}, {"PERMISSION"})
    same([who.outcome(task)[:2] for who in (eve, r.enter("bob"))], [("Unknown", "NOT_FOUND")] * 2)
    same([r.may(name, "submit", target) for name, target in (("eve", "pay.x"), ("eve", "pay.open"), ("ann", "t"), ("bob", "t"))],
         [False, True, True, False])


@rule("15.4")
def no_other_name_leads_round_a_rule(w: World, c: Client) -> None:
    r = Realm(w, c)
    r.ops.do("TypeRegister", "pay.card", spec=spec("TypeInfo", aliases=["old.card"]))
    for queue in ("mine", "bound", "pay.queue"):
        r.ops.do("QueueCreate", queue)
    r.ops.do("QueueBind", "bound", text="pay.cash")
    r.ops.do("QueueBind", "pay.queue", text="into")
    r.ops.do("SubscriptionAdd", "fed", text="pay.*")
    r.rule("eve", "pay.*")
    clerk = r.enter("ann", client="pay.clerk").work("pay.card", credit=0)
    number, alias = f"{clerk.welcome['address']:x}", spec("TaskHead", type="old.card")
    for name, want in (("eve", ("PERMISSION", "NOT_FOUND")), ("ann", ("OK",))):
        who = r.enter(name)
        answers = {"submit alias": who.offer("old.card"), "submit by binding": who.offer("into"), "publish alias": who.publish("old.card"),
                   "schedule alias": who.ask("ScheduleAdd", name="s", spec=spec("ScheduleInfo", every_ms=99000, head=alias))}
        for service in ("old.card", "bound", "fed"):
            answers[f"serve {service}"] = who.entries({"service": service, "by_queue": "." not in service})
            same(r.may(name, "serve", service), name == "ann")
        for verb in ("QueuePeek", "QueuePurge"):
            answers[verb] = who.ask(verb, name="bound")
        for n, pattern in enumerate(("pay.*", "pay.x", "*", "old.*", "old.card")):
            answers[f"subscribe {pattern}"] = who.subscribe(pattern, n + 1)
            for verb in ("QueueBind", "SubscriptionAdd"):
                answers[f"{verb} {pattern}"] = who.ask(verb, name="mine", text=pattern)
        for verb in ("WorkerShow", "WorkerDrain", "WorkerStop", "WorkerKick"):
            answers[verb] = who.ask(verb, name=number)
        same({what: code(answer) for what, answer in answers.items() if code(answer) not in want}, {})
    r.rule("eve", "bound", deny=False)
    r.enter("eve").work("bound", by_queue=True)
