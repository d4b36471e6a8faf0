"""What docs/protocol.md gives to a program, by the public methods of the Python package and against a broker."""

import asyncio
import contextlib
import functools
import pathlib
import time
from collections.abc import Callable
from typing import Any

from broker import BUILD, WAIT_S, Broker, wait_until
from package import hillock, raises
from rules import TESTED, TESTS, same


def use(numbers: str) -> Callable[[Callable[[Any, Any], None]], None]:
    """The test gets a client, and a way to more of them."""
    def register(test: Callable[[Any, Any], None]) -> None:
        @functools.wraps(test)
        def run(scratch: pathlib.Path) -> None:
            url = Broker(scratch / "data", heartbeat="30s", segment_size="16MiB").url
            with contextlib.ExitStack() as stack:
                def another(**options: Any) -> Any:
                    return stack.enter_context(hillock.blocking.Client(url, **options))
                test(another(), another)
        TESTS.append(run)
        TESTED.update(numbers.split())
    return register


def done(c: Any, *args: Any, **options: Any) -> bytes:
    return c.result(c.submit(*args, **options), WAIT_S)


def shown(c: Any, task: int) -> Any:
    return c.request("task show", tasks=[task])["tasks"][0]


def first_spec(c: Any, *args: Any, **fields: Any) -> Any:
    return c.request(*args, **fields)["specs"][0]


async def hang(_: Any) -> None:
    await asyncio.Event().wait()


@use("2.1 5.1 14.1")
def each_option_of_a_task_counts(c: Any, _: Any) -> None:
    with raises("TOO_BIG", "key"):
        c.submit("t", key="k" * 256)
    same(c.submit("idle", key="k" * 255), c.submit("idle", key="k" * 255))
    row = shown(c, c.submit("idle", queue="q", priority=0, delay=600, max_attempts=7))
    same([row[name] for name in ("queue", "priority", "state", "max_attempts")], ["q", 0, 1, 7])
    c.serve("hang", hang, concurrency=2)
    for name, limit, code in (("idle", "expires", "EXPIRED"), ("idle", "close", "TIMEOUT"), ("hang", "execution", "TIMEOUT"),
                              ("hang", "heartbeat", "TIMEOUT")):
        with raises(code):
            done(c, name, max_attempts=1, **{limit: 0.02})
    c.serve("t", lambda job: f"{job.trace} {job.headers} {shown(c, c.submit('idle', parent=job.task))['parent'] == job.task}")
    same(done(c, "t", trace="a", headers={"b": "c"}), b"a {'b': 'c'} True")


@use("3.2 5.2 5.4 10.1 10.2 10.3 10.4")
def parameters_and_selection_choose_the_worker(c: Any, another: Any) -> None:
    params, press = {"gpu": 'A"\\', "n": -80, "load": 1e-9, "spot": True}, another(identity="press")
    entry = press.serve("t", lambda job: "press", params={**params, "models": ["sd"]}, cost=9, hot=["m"], prefetch=9)
    c.serve("t", lambda job: "cheap", cost=1, prefetch=9)
    same({done(c, "t", require=where) for where in (params, {"hillock.identity": "press"}, 'models contains "sd"')}, {b"press"})
    with raises("NOT_DELIVERED"):
        c.submit("t", require="zone != 1", fail_fast=True)
    for selection, who in ((2, b"cheap"), (3, b"press")):
        c.request("queue set", "t", settings={"selection": selection})
        same(done(c, "t", hot="m"), who)
    another(identity="press", force=True)
    with raises("DISPLACED"):
        press.served(entry)


@use("5.3 5.5 5.6 5.7 9.14")
def tasks_wait_for_keys_turns_others_and_groups(c: Any, another: Any) -> None:
    c.request("queue create", "t", settings={"fair": 1})
    members, order = [c.submit("t", group="g") for _ in range(20)], []
    late, callback = another(name="late").submit("t"), c.submit("t", after_group="g", priority=31)
    c.serve("t", lambda job: order.append(job.task))
    c.result(callback, WAIT_S)
    same((late in order[:10], [task for task in order if task != late]), (True, [*members, callback]))
    first, second = (c.submit("idle", order_key="k") for _ in range(2))
    same(first_spec(c, "task why", tasks=[second])["task"], first)
    c.cancel(first)
    same(done(c, "t", after=[first], after_failure=True), b"")
    with raises("DEPENDENCY"):
        done(c, "t", after=[first])


@use("7.8 7.9 7.12 9.3")
def each_failure_has_its_outcome(c: Any, another: Any) -> None:
    def fail(job: Any) -> None:
        raise getattr(hillock, job.payload.decode())("no", app_code=5)
    c.serve("t", fail)
    for kind, name, state, failed in (("Transient", "TRANSIENT", "dead", 2), ("InvalidInput", "INVALID_INPUT", "failed", 1),
                                      ("Permanent", "PERMANENT", "dead", 1)):
        with raises(name, state):
            c.result(task := c.submit("t", kind, max_attempts=2), WAIT_S)
        same((shown(c, task)["app_code"], shown(c, task)["failed"]), (5, failed))
    c.request("redrive start", spec={"queue": "t", "rate": 1000})
    wait_until(lambda: first_spec(c, "redrive list")["done"] == 2, "both are put back")
    (worker := another(name="w")).serve("hang", hang)
    task = c.submit("hang", never_again=True)
    wait_until(lambda: shown(c, task)["state"] == 4, "it has begun")
    c.request("worker kick", "w")
    with raises("LOST"):
        c.result(task, WAIT_S)
    worker.close(0)


@use("9.1 9.4 9.5 9.6 9.7")
def an_operator_blocks_and_schedules(c: Any, another: Any) -> None:
    ticks = []
    another(name="bad").serve("t", lambda job: ticks.append(job.payload))
    c.request("worker block", spec={"pattern": "b?d"})
    same(c.directory(), [])
    c.request("worker unblock", "b?d")
    c.request("schedule add", "often", spec={"every_ms": 1000, "head": {"type": "t"}, "payload": b"tick"})
    c.request("schedule add", "east", spec={"cron": "0 3 * * *", "zone": [(0, 3600)], "zone_name": "east", "head": {"type": "u"}})
    same(time.gmtime(first_spec(c, "schedule show", "east")["next_ms"] / 1000).tm_hour, 2)
    same(wait_until(lambda: ticks, "it serves again by itself")[0], b"tick")


@use("9.8 9.9 9.10 9.11 9.12 9.13")
def a_registered_type_judges_tasks_calls_and_events(c: Any, _: Any) -> None:
    def register(schema: str, **more: Any) -> None:
        c.request("type register", "job", spec={"schema": (BUILD / f"tests/schemas/job_{schema}.bfbs").read_bytes(), **more})
    register("base", policy=1, answers=1, aliases=["old"])
    known = first_spec(c, "type show", "job")["fingerprints"][0]
    c.serve("job", lambda job: job.type)
    for refused in (c.submit, c.call, c.publish, lambda name: list(c.stream(name, fingerprint=known))):
        with raises("SCHEMA_MISMATCH"):
            refused("job")
    same((done(c, "old", fingerprint=known), c.call("job", fingerprint=known), c.publish("job", fingerprint=known)), (b"old", b"job", 0))
    with raises("INCOMPATIBLE"):
        register("retyped")


@use("11.1 11.2 11.3 11.5 11.6")
def events_are_matched_kept_and_dropped(c: Any, another: Any) -> None:
    same(c.publish("a.b", "kept", key="k", retain=True), 0)
    with c.subscribe("a.*", retained=True, overflow="drop-newest", queue_max=1) as events, another(vnet="lab").subscribe("*"):
        events.timeout = WAIT_S
        same(next(events), hillock.Event("a.b", b"kept", "k", {}, True, 0))
        same((c.publish("a"), c.publish("a.b", elsewhere=True), c.publish("a.b.c")), (0, 0, 1))
        for _ in range(260):
            c.publish("a.b")
        same([next(events) for _ in range(257)][0].type, "a.b.c")
        c.publish("a.last")
        same(((last := next(events)).type, last.dropped), ("a.last", 4))


@use("12.1 12.2 12.4 12.5 12.8")
def calls_go_by_service_address_and_reservation(c: Any, another: Any) -> None:
    with raises("TIMEOUT"):
        c.call("t", wait=True, timeout=0.02)
    (first := another(vnet="lab")).serve("t", lambda job: "a", vnets=["default"])
    (holder,) = c.directory()
    with c.reserve("t", desired=2) as kept:
        same((first.directory(), c.call(holder), c.call(kept), next(kept)), ([], b"a", b"a", "degraded"))
        c.serve("t", lambda job: "b")
        same((next(kept), sorted(c.stream("t", all=True))), ("active", [b"a", b"b"]))
        first.close()
        same(next(kept), "degraded")
    with raises("NOT_DELIVERED"):
        c.call(holder)


@use("15.1 15.2 15.3 15.4 15.6 15.7")
def a_principal_has_its_keys_rules_and_limits(c: Any, another: Any) -> None:
    def add(by: Any, name: str, **more: Any) -> Any:
        return another(token=first_spec(by, "principal add", name, spec={"with_token": True, "vnets": ["default"], **more})["secret"])
    ops = add(c, "ops", admin=True)
    eve = add(ops, "eve", limits=[(1, 5)])
    events = eve.subscribe("pay.x")
    ops.request("type register", "pay.card", spec={"aliases": ["card"]})
    for target, deny in (("pay.*", True), ("pay.open", False)):
        ops.request("rule add", "eve", spec={"verbs": 127, "target": target, "vnet": "default", "deny": deny})
    for refused in (lambda: next(events), lambda: eve.submit("card"), lambda: eve.serve("pay.x", print), lambda: another().submit("t")):
        with raises("PERMISSION"):
            refused()
    assert eve.submit("pay.open", key="k") != ops.submit("pay.open", key="k")
    with raises("RESOURCE_EXHAUSTED"):
        eve.submit("pay.open", timeout=2)


@use("15.8 15.9")
def a_guest_is_known_by_name_and_has_one_function(c: Any, another: Any) -> None:
    ops = another(token=first_spec(c, "principal add", "ops", spec={"with_token": True, "admin": True})["secret"])
    token = first_spec(ops, "principal add", "bob", spec={"with_token": True, "vnets": ["far"]})["secret"]
    ops.request("rule add", "bob", spec={"use": True, "target": "t", "vnet": "default"})
    ops.serve("t", lambda job: job.principal.encode())
    bob = another(token=token, vnet="default")
    assert bob.result(bob.submit("t")) == b"bob"
    with raises("PERMISSION"):
        bob.submit("other")


@use("15.11")
def a_subscription_shows_its_owner_and_why_it_is_suspended(c: Any, another: Any) -> None:
    ops = another(token=first_spec(c, "principal add", "ops", spec={"with_token": True, "admin": True})["secret"])
    another(token=first_spec(ops, "principal add", "ann", spec={"with_token": True})["secret"]).request("subscription add", "q", text="e")
    ops.request("principal remove", "ann")
    topic = ops.request("topic list")["topics"][0]
    same((topic["owner"], topic["suspended"], ops.publish("e", b"")), ("ann", "principal ann was removed", 0))


@use("16.1 16.4 16.6")
def what_a_queue_does_not_take_inline_is_a_blob_that_it_holds(c: Any, _: Any) -> None:
    c.request("queue create", "t", settings={"inline_max": 100})
    task, digest = c.submit("t", bytes(101)), first_spec(c, "blob list")["digest"]
    with raises("WRONG_STATE"):
        c.request("blob remove", spec={"digest": digest})
    c.serve("t", lambda job: f"{job.blob.digest} {job.blob.size} {len(job.payload)}")
    same(c.result(task, WAIT_S).decode(), f"{digest.hex()} 101 101")
