"""Events, directory, calls and blobs: sections 11, 12 and 16 of docs/protocol.md."""

import hashlib
import struct
from typing import Any

from rules import Client, Table, World, code, pick, rule, same, spec, specs


@rule("11.1 11.4 11.6")
def an_event_goes_once_to_each_pattern_that_matches(w: World, c: Client) -> None:
    same(c.publish("a.b")["status"], 1)
    w.client(vnet="lab").subscribe("*")
    for n, pattern in enumerate(("a.b", "a.*", "*")):
        c.subscribe(pattern, n + 1)
    same([c.publish(name)["receivers"] for name in ("a.b", "a.b.c", "a")], [3, 2, 1])
    same((c.publish("a", id_lo=c.number)["status"], c.publish("a", elsewhere=True)["receivers"]), (2, 0))
    same(code(c.publish("hillock.sys.x")), "PERMISSION")


@rule("11.2 11.3")
def a_full_subscription_does_as_it_said(w: World, c: Client) -> None:
    for overflow, rejected, kept in ((1, 0, b"2"), (2, 0, b"1"), (3, 1, b"1")):
        reader, name = w.client(), f"t{overflow}"
        reader.subscribe(name, credit=0, queue_max=1, overflow=overflow)
        same([c.publish(name, payload)["rejected"] for payload in (b"1", b"2")], [0, rejected])
        reader = w.resume(reader)
        same(pick(reader.subscribe(name, credit=1, overflow=overflow), "resumed matched dropped"), (True, 2, 1))
        same(reader.event(), kept)
    reader.subscribe("block", 2, credit=0, queue_max=1)
    c.publish("block")
    c.emit("block")
    c.none("PUBLISHED")
    reader.send("EVENT_CREDIT", items=[{"entry": 2, "credit": 1}])
    same((reader.expect("EVENTS").correlation, code(c.expect("PUBLISHED")["items"][0])), (2, "OK"))


@rule("11.5")
def retained_values_and_feeds_are_durable(w: World, c: Client) -> None:
    c.do("SubscriptionAdd", "feed", text="a")
    for name, payload in (("a", b"1"), ("a", b"2"), ("b", b"3"), ("b", b"")):
        c.publish(name, payload, retain=True)
    w.restart()
    c = w.client()
    c.subscribe("*", retained=True)
    same((c.event(), c.work("feed", by_queue=True).task()["payload"]), (b"2", b"1"))
    c.none("EVENTS")


@rule("11.7")
def who_holds_back_is_told_before_anybody_listens(w: World, c: Client) -> None:
    reader = w.client()
    c.publish("a", interest=True)
    same(pick(c.expect("INTEREST"), "type wanted number"), ("a", False, 1))
    reader.send("SUBSCRIBE", subscription=1, pattern="a")
    wanted = c.expect("INTEREST")
    assert wanted["wanted"]
    c.send("INTEREST", **wanted)
    same(code(reader.expect("SUBSCRIBED")), "OK")


@rule("12.1 12.3")
def a_watch_is_a_snapshot_and_then_each_change(w: World, c: Client) -> None:
    holder = w.client().work(params="n=1")
    same(w.client(vnet="lab").look(), [])
    c.send("WATCH", watch=1, service="t", where="n < 3")
    last = c.expect("CHANGES")
    same((last["begin"], last["end"], len(last["items"])), (True, True, 1))
    for params, want in (("n=2", (2, False)), ("n=3", (3, False)), ("n=1", (1, False)), ("", (2, True))):
        if params:
            holder.work(params=params)
        else:
            holder.close()
        changes = c.expect("CHANGES")
        same((pick(changes["items"][0], "kind away"), changes["before"]), (want, last["revision"]))
        last = changes
    c.send("UNWATCH", watch=1)
    c.sync()
    w.resume(holder).entries()
    c.none("CHANGES")


@rule("12.2 12.4 12.6")
def each_call_has_one_last_answer(w: World, c: Client) -> None:
    for values, want in (({}, "NOT_DELIVERED"), ({"wait": True, "deadline_ms": 20}, "TIMEOUT")):
        c.ring(service="t", **values)
        same(code(c.answered()), want)
    c.ring(service="t", wait=True)
    holder = w.client().work()
    address, call = holder.welcome["address"], holder.asked()
    c.answer(call, app_code=1)
    c.sync()
    holder.answer(call, app_code=2)
    same(pick(c.answered(), "app_code session entry more"), (2, address, 1, 0))
    number, call = c.ring(session=address, entry=1), holder.asked()
    c.send("CALL_CANCEL", calls=[number])
    same(holder.expect("CALL_CANCEL")["calls"], [call])
    number, _ = c.ring(service="t"), holder.asked()
    holder.send("GOODBYE")
    same(pick(c.answered(), "call code"), (number, "NOT_DELIVERED"))
    c.ring(session=address, entry=1)
    same(code(c.answered()), "NOT_DELIVERED")


@rule("12.5 12.8")
def a_worker_that_takes_only_tasks_is_the_last_resort(w: World, c: Client) -> None:
    def legs() -> list[int]:
        return [leg["session"] for leg in c.expect("BINDING")["legs"]]

    plain = w.client().work(tasks_only=True)
    c.send("BIND", binding=1, service="t", desired=2)
    same(legs(), [plain.welcome["address"]])
    service = w.client().work(capacity=1, params="n=1")
    same(legs(), [service.welcome["address"]])

    for _ in range(3):  # two of them have to wait
        c.ring(service="t")
    for _ in range(2):
        service.answer(service.asked())
    service.asked()
    plain.none("INVOKE")

    c.ring(service="t")
    service.entries()
    plain.asked()

    service.work(params="n=1")
    c.ring(service="t", where="!(n == 1)")
    plain.asked()


@rule("12.5")
def calls_go_to_who_is_free_and_wait_in_order(w: World, c: Client) -> None:
    holders = [w.client().work(capacity=1) for _ in range(2)]
    c.ring(service="t", all=True)
    for holder in holders:
        holder.answer(holder.asked())
    same([c.answered()["more"] for _ in holders], [1, 0])
    numbers = [c.ring(service="t") for _ in range(5)]
    holders[1].asked()
    for _ in range(4):
        holders[0].answer(holders[0].asked())
    same([c.answered()["call"] for _ in range(4)][1:], numbers[2:])


@rule("12.7", conn_out_soft="64KiB", conn_out_max="8MiB")
def a_stream_has_credit_and_costs_a_slow_caller_no_more_than_the_call(w: World, c: Client) -> None:
    holder, part = w.client().work(), bytes(200000)
    number, call = c.ring(service="t", stream=True, deadline_ms=60000), holder.asked()
    holder.answer(call, part, more=1)
    same((c.answered()["more"], pick(holder.expect("CALL_CREDIT"), "call bytes")), (1, (call, len(part) + 32)))
    for _ in range(300):
        holder.answer(call, part, more=1)
    while (last := c.answered())["more"]:
        pass
    same((pick(last, "call code"), c.put("u")), ((number, "RESOURCE_EXHAUSTED"), 1))


@rule("12.8")
def a_binding_keeps_its_legs(w: World, c: Client) -> None:
    def state() -> tuple[int, int]:
        binding = c.expect("BINDING")
        return binding["state"], len(binding["legs"] or [])
    c.send("BIND", binding=1, service="t", min=1, desired=2)
    same(state(), (1, 0))
    c.ring(binding=1)
    first = w.client().work()
    same(first.asked() and state(), (3, 1))
    same(w.client().work() and state(), (2, 2))
    same(first.entries() and state(), (3, 1))
    c.send("UNBIND", binding=1)
    same(state()[0], 4)


@rule("12.9")
def a_worker_that_asks_is_told_of_reservations(w: World, c: Client) -> None:
    def notice() -> tuple[int, int, int]:
        binding = worker.expect("BINDING")
        return binding["binding"], binding["state"], len(binding["legs"])
    worker, released, other = w.client(features=15 | 128).work(), w.client().work(), w.client()
    for owner in (c, other):
        owner.send("BIND", binding=1, service="t", min=1, desired=2)
        same(owner.expect("BINDING")["state"], 2)
    same(notice(), (0, 2, 1))
    for owner in (c, other):
        owner.send("UNBIND", binding=1)
        same(owner.expect("BINDING")["state"], 4)
    same(notice(), (0, 4, 1))
    worker.none("BINDING")
    released.none("BINDING")


@rule("12.10")
def only_a_default_deadline_of_a_worker_that_moves_is_extended(w: World, c: Client) -> None:
    def notices_until_the_timeout(moves: bool, announces: bool = False, **values: Any) -> int:
        """The worker answers each PING. One that announces an upload gives up after the caller's fourth notice."""
        c.ring(service="t", deadline_ms=1000, **values)
        invoke, notices = worker.expect("INVOKE"), 0
        same(invoke["default_deadline"], "default_deadline" in values and "stream" not in values)
        if announces:
            worker.answer(invoke["items"][0]["call"], more=2)

        while True:
            if moves:
                worker.send("PONG", echo=2**64 - 1)
            if values.get("stream"):
                worker.answer(invoke["items"][0]["call"], more=1)
            worker.sync()
            for item in (c.receive(("ANSWER",), 0.02) or {"items": []})["items"]:
                if item["more"] == 0:
                    same(code(item), "TIMEOUT")
                    return notices
                notices += item["more"] == 2
            assert notices < 200, "the call never ends"
            moves = moves and not (announces and notices >= 4)

    worker = w.client(features=15 | 1 << 29).work()
    same(notices_until_the_timeout(moves=False, default_deadline=True), 0)
    same(notices_until_the_timeout(moves=True), 0)
    assert any(notices_until_the_timeout(moves=True, default_deadline=True) > 0 for _ in range(3))  # a stall may hide the receipts
    assert any(notices_until_the_timeout(moves=True, announces=True, default_deadline=True) >= 4 for _ in range(3))
    same(notices_until_the_timeout(moves=True, stream=True, default_deadline=True), 0)


CONTENT = bytes(range(256)) * 8
DIGEST = hashlib.sha256(CONTENT).digest()


def blob_state(c: Client, has: str) -> Table:
    while not (state := c.expect("BLOB_STATE"))[has] and not state["code"]:
        pass
    return state


def upload(c: Client, offset: int = 0, digest: bytes = DIGEST, **put: Any) -> str:
    c.send("BLOB_PUT", upload=1, size=len(CONTENT), **put)
    blob_state(c, "credit")
    c.send("BLOB_CHUNK", CONTENT[offset:], upload=1, offset=offset, size=len(CONTENT) - offset)
    c.send("BLOB_END", upload=1, size=len(CONTENT), digest=digest)
    return code(blob_state(c, "stored"))


@rule("16.2 16.3 16.5 16.7", blob_max="4MiB")
def a_blob_goes_up_and_down_by_credit(w: World, c: Client) -> None:
    same([upload(w.client(), offset=8), upload(c, digest=bytes(32)), upload(c, number=999)], ["WRONG_STATE", "INTEGRITY_MISMATCH", "OK"])
    for put, want in (({"digest": DIGEST}, ("OK", True)), ({"size": 1 << 30}, ("TOO_BIG", False)),
                      ({"digest": bytes(32), "direct": True}, ("UNSUPPORTED", False))):
        c.send("BLOB_PUT", **{"upload": 2, "size": len(CONTENT), **put})
        same(pick(c.expect("BLOB_STATE"), "code stored"), want)
    c.send("BLOB_GET", read=1, digest=DIGEST, offset=8, credit=16)
    data = c.expect("BLOB_DATA")
    same((data.payload, data["total"], data["end"]), (CONTENT[8:16], len(CONTENT), False))
    c.send("BLOB_MORE", read=1, credit=len(CONTENT))
    data = c.expect("BLOB_DATA")
    same((data.payload, data["end"]), (CONTENT[16:], True))


@rule("16.1 16.4 16.6")
def a_blob_stays_while_something_names_it(w: World, c: Client) -> None:
    def offer(by: Client) -> str:
        by.submit(by.producer, 1, [name], type="t", payload=1)
        return code(by.confirms(1)[0])
    name, about = DIGEST + struct.pack("<QQ", len(CONTENT), 0), spec("BlobInfo", digest=DIGEST, pin="keep")
    same([offer(c), upload(c), offer(w.client(vnet="lab")), offer(c)], ["NOT_FOUND", "OK", "NOT_FOUND", "OK"])
    same(code(c.ask("BlobRemove", spec=about)), "WRONG_STATE")
    c.do("BlobPin", spec=about)
    same([pick(blob, "references pins") for blob in specs(c.ask("BlobList"), "BlobInfo")], [(1, ["keep"])])
    task = c.work().task()
    same((task["payload"], task["head"]["payload"]), (name, 1))
    c.do("QueueCreate", "small", settings={"inline_max": 100})
    same(code(w.client().offer("small", payload=bytes(101))), "SPILL")
