"""Section 18 of the protocol: journals, messages and suspensions, and how they meet the other features."""

import signal
import struct
import time

from broker import wait_until
from rules import Client, World, code, pick, rule, same, spec, specs
from rules_admin import Realm
from rules_live import CONTENT, DIGEST, upload
from step_entries import NO_DEADLINE, step_entry
from step_requests import DEDUP, SEND, STEPS, SUSPEND, begin, journal, lease, record, send, suspend

STORED_BYTES = 7


def summary(c, task):
    return [(entry.kind, entry.name, entry.value) for entry in journal(c, task)]


def running(w, c, **head):
    worker = w.client(features=STEPS).work()
    c.put(**head)
    return worker, begin(worker)


def reasons(c, task):
    return [reason["text"] or "" for reason in specs(c.ask("TaskWhy", tasks=[task]), "WhyReason")]


@rule("18.1 18.2")
def a_journal_is_fenced_and_outlasts_the_broker(w: World, c: Client) -> None:
    worker, ref = running(w, c, max_attempts=2, expires_ms=60000)
    task, want = ref["task"], [("Run", "a", b"1"), ("Sleep", "b", b"")]
    same(code(record(worker, {**ref, "attempt": 2}, step_entry("Run", "a"))), "STALE_LEASE")
    same(code(record(w.client(vnet="lab"), ref, step_entry("Run", "a"))), "STALE_LEASE")
    for bad in (b"", b"x", step_entry("Message", "a"), step_entry("Run", ""), step_entry("Run", "a\n"), step_entry("Run", "a")[:-1]):
        same(code(record(worker, ref, bad)), "INVALID_INPUT")
    for name in "ab":
        worker.settle("Fail", ref, **{"class": 60})
        old, ref = ref, begin(worker)
        same(code(record(worker, old, step_entry("Run", "late"))), "STALE_LEASE")
        record(worker, ref, step_entry("Run", "a", b"1") if name == "a" else step_entry("Sleep", "b", state="Scheduled", ref=90000))
        same(pick(c.show(task), "failed expires_ms"), (0, 0))
    for how in (signal.SIGKILL, signal.SIGTERM):
        w.restart(how)
        same(summary(w.client(), task), want)
    assert 0 < journal(w.client(), task, cursor=1)[0].ref < 90000


@rule("18.1")
def an_older_worker_gets_every_task_but_those_with_steps(w: World, c: Client) -> None:
    worker = w.client(features=STEPS).work(credit=3)
    first = c.put(count=3)
    refs = [worker.ref() for _ in range(3)]
    worker.do("TaskJournal", **lease(refs[1]))
    for ref in refs:
        worker.settle("Release", ref)
    old = w.client(client="old").work()
    same({old.ref()["task"], old.ref()["task"]}, {first, first + 2})
    same(c.put(), old.ref()["task"])
    assert any("worker old is too old" in text for text in reasons(c, first + 1))
    same(w.client(features=STEPS).work().ref()["task"], first + 1)


@rule("18.2")
def the_limits_of_a_journal_warn_and_then_refuse(w: World, c: Client) -> None:
    worker, ref = running(w, c)
    same(code(record(worker, ref, step_entry("Run", "a", bytes(512 * 1024 + 1)))), "TOO_BIG")
    replies = [record(worker, ref, *(step_entry("Run", f"{n}.{k}", bytes(100)) for k in range(1000))) for n in range(11)]
    same([(code(reply), "at most 10000 entries" in (reply["text"] or "")) for reply in replies[7:]],
         [("OK", False), ("OK", True), ("OK", True), ("TOO_BIG", True)])
    same(len(journal(c, ref["task"])), 10000)
    for _ in range(1001):
        c.send("REQUEST", correlation=1, verb=SEND, tasks=[ref["task"]], name="go")
    replies = [c.expect("REPLY") for _ in range(1001)]
    same(sorted(map(code, replies)), ["OK"] * 1000 + ["QUEUE_FULL"])
    assert any("of at most 1000 unread" in (reply["text"] or "") for reply in replies)


@rule("18.2 18.4", segment_size="1MiB")
def a_value_that_no_batch_can_hold_is_refused_for_good(w: World, c: Client) -> None:
    worker, ref = running(w, c)
    for size, want in ((512 * 1024, "TOO_BIG"), (500 * 1024, "OK")):
        replies = record(worker, ref, step_entry("Run", "a", bytes(size))), send(c, ref["task"], payload=bytes(size))
        same([code(reply) for reply in replies], [want] * 2)


@rule("18.2", segment_size="256KiB")
def compaction_moves_a_journal_that_is_larger_than_a_batch(w: World, c: Client) -> None:
    worker, ref = running(w, c)
    for number in range(8):
        same(code(record(worker, ref, step_entry("Run", f"s{number}", bytes(50000)))), "OK")
    want, oldest = summary(c, ref["task"]), min(w.data.glob("seg-*.log"))
    c.do("Compact")
    wait_until(lambda: not oldest.exists(), "the oldest segment is gone")
    same(summary(c, ref["task"]), want)


@rule("18.1")
def only_a_lease_that_can_come_back_is_told_to_wait(w: World, c: Client) -> None:
    _, ref = running(w, c)
    w.restart(signal.SIGTERM)
    same([code(w.client().ask("TaskJournal", **lease({**ref, "attempt": attempt}))) for attempt in (1, 2)], ["UNAVAILABLE", "STALE_LEASE"])
    same(code(w.client().offer("child", parent=ref["task"])), "UNAVAILABLE")


@rule("18.3 18.4")
def a_suspended_task_wakes_for_what_it_waits_for(w: World, c: Client) -> None:
    worker, ref = running(w, c)
    task = ref["task"]
    same(worker.settle("Release", ref, b"short", flags=SUSPEND)[0], "INVALID_INPUT")
    send(c, task, "early")
    suspend(worker, ref, ("Receive", "go"))  # it has not read that message
    suspend(worker, begin(worker), ("Sleep", "nap"), delay_ms=20, arrivals=1)
    suspend(worker, begin(worker), ("Receive", "go"), ("Sleep", "rest"), arrivals=1)
    send(c, task, "other")
    w.restart(signal.SIGTERM)
    c, worker = w.client(), w.client(features=STEPS).work()
    same(reasons(c, task)[:2], ['it waits for a message with the topic "go"', 'it sleeps in step "rest"'])
    same((c.state(task), *pick(c.show(task), "ready_ms failed")), ("Scheduled", 0, 0))
    same([pick(send(c, task, text="once"), "code count") for _ in range(2)], [("OK", task)] * 2)
    worker.settle("Complete", begin(worker))
    same(summary(c, task), [("Message", topic, b"x") for topic in ("early", "other", "go")])
    same([code(send(c, task, text="once")), code(send(c, task)), code(send(c, task + 9))], ["OK", "WRONG_STATE", "NOT_FOUND"])


@rule("18.3")
def a_wake_up_needs_a_place_but_no_token(w: World, c: Client) -> None:
    for name, settings in (("t", {"rate": 2, "rate_period_ms": 3600000}), ("k", {"key_rate": 2, "key_rate_period_ms": 3600000})):
        c.do("QueueCreate", name, settings={**settings, "concurrency": 1})
        worker, task = w.client(features=STEPS).work(name), c.put(name, flow_key="acme")
        suspend(worker, begin(worker), delay_ms=0)
        suspend(worker, begin(worker), ("Receive", "go"))
        c.put(name, 2, flow_key="acme")
        other = worker.ref()
        send(c, task)
        worker.no_task()
        worker.settle("Complete", other)
        same(worker.settle("Complete", ref := worker.ref())[0], "OK")
        same(ref["task"], task)
        worker.no_task()


@rule("18.3")
def a_wake_up_passes_any_number_that_cannot_start(w: World, c: Client) -> None:
    c.do("QueueCreate", "t", settings={"rate": 41, "rate_period_ms": 3600000, "key_concurrency": 1})
    worker = w.client(features=STEPS).work()
    for key in ["busy"] * 40 + ["idle"]:
        last = c.put(flow_key=key)
        suspend(worker, begin(worker), ("Receive", "go"))
    for task in range(last - 40, last + 1):
        send(c, task)
    refs = [worker.ref(), worker.ref()]
    same([ref["task"] for ref in refs], [last - 40, last])
    worker.settle("Complete", refs[0])
    same((ref := worker.ref())["task"], last - 39)
    c.do("QueueSet", "t", settings={"key_concurrency": 40})
    worker.settle("Complete", ref)
    same([worker.ref()["task"] for _ in range(38)], list(range(last - 38, last)))


@rule("18.4")
def a_message_finds_a_task_by_key_before_it_starts(w: World, c: Client) -> None:
    task = c.put(key="order-17")
    same(pick(send(c, 0, type="t", key="order-17"), "code count"), ("OK", task))


@rule("18.4", key_window="1s")
def a_message_finds_its_task_by_key_also_after_the_window(w: World, c: Client) -> None:
    task = c.put(key="order-17")
    worker = w.client(features=STEPS).work()
    suspend(worker, begin(worker))
    time.sleep(1.1)
    w.restart(signal.SIGTERM)
    c = w.client()
    same(pick(send(c, 0, type="t", key="order-17"), "code count"), ("OK", task))
    same([code(send(w.client(vnet="lab"), 0, type="t", key="order-17")), code(send(c, 0, type="u", key="order-17")), code(send(c, 0))],
         ["NOT_FOUND", "NOT_FOUND", "INVALID_INPUT"])


@rule("18.5")
def a_parent_gets_the_ends_of_its_children(w: World, c: Client) -> None:
    worker, ref = running(w, c)
    first, helper = worker.put("child", 4, parent=ref["task"]), w.client().work("child", 3)
    suspend(worker, ref, ("Wait", "all"), children=4)
    same(pick(c.do("TaskMove", tasks=[first + 3], target="t")["tasks"][0], "code"), ("WRONG_STATE",))
    refs = [helper.ref() for _ in range(3)]
    helper.settle("Complete", refs[1], b"second")
    helper.settle("Reject", refs[0], b"broken")
    helper.settle("Complete", refs[2], bytes(600000))
    same(c.state(ref["task"]), "Scheduled")
    c.do("QueuePurge", "child")
    same(worker.ref()["task"], ref["task"])
    c.do("Compact")
    w.restart()
    same([(entry.ref - first, entry.state, entry.code, entry.value) for entry in journal(w.client(), ref["task"])],
         [(1, "Done", 0, b"second"), (0, "Dead", 61, b"broken"), (2, "Done", 11, b""), (3, "Cancelled", 42, b"")])


@rule("18.5")
def a_worker_of_another_principal_finds_the_same_child(w: World, c: Client) -> None:
    realm, children = Realm(w, c), []
    task = realm.ops.put()
    for name in ("ann", "eve"):
        worker = realm.enter(name, features=STEPS).work(credit=1)
        ref = begin(worker)
        children.append([worker.put("child", parent=task, key=key) for key in (f"{0:016x}-{task}-ship", "its own")])
        same(code(worker.entries()), "OK")  # it takes no more tasks
        suspend(worker, ref, delay_ms=0)
    same([first == second for first, second in zip(*children)], [True, False])


@rule("18.5", key_window="1s")
def the_key_of_a_child_lasts_as_long_as_the_journal(w: World, c: Client) -> None:
    def children(worker, ref):
        prefix = f"{0:016x}-{ref['task']}-"
        return [worker.put("child", parent=ref["task"], key=key) for key in (prefix + "a", prefix + "b", "its own")]
    worker, ref = running(w, c)
    first = children(worker, ref)
    same(code(record(worker, ref, step_entry("Child", "a", ref=first[0]))), "OK")
    same(code(send(c, ref["task"], text="a key")), "OK")
    suspend(worker, ref, ("Sleep", "rest"), delay_ms=1100, arrivals=1)
    w.restart(signal.SIGTERM)
    worker = w.client(features=STEPS).work()
    same([old == new for old, new in zip(first, children(worker, begin(worker)))], [True, True, False])


@rule("18.2 18.4")
def a_journal_counts_as_stored_bytes(w: World, c: Client) -> None:
    def fits(name):
        return code(send(realm.enter(name), task, payload=bytes(4000)))
    realm = Realm(w, c)
    for name in ("ann", "eve"):
        realm.ask("PrincipalSet", name, limits=[{"key": STORED_BYTES, "value": 10000}])
    task = realm.enter("ann").put()
    worker = realm.enter("ops", features=STEPS).work()
    same(code(record(worker, begin(worker), step_entry("Run", "a", bytes(7000)))), "OK")
    same([fits("ann"), fits("eve"), fits("eve"), fits("eve"), fits("ops")], ["RESOURCE_EXHAUSTED", "OK", "OK", "RESOURCE_EXHAUSTED", "OK"])
    for how in (signal.SIGKILL, signal.SIGTERM):
        w.restart(how)
        same([fits("ann"), fits("eve")], ["RESOURCE_EXHAUSTED"] * 2)
    realm.enter("ops").do("TaskErase", tasks=[task])
    task = realm.enter("ann").put()
    same([fits(name) for name in ("ann", "ann", "eve", "eve")], ["OK"] * 4)


@rule("18.6", cancel_grace="1ms")
def a_cancelled_task_may_compensate_and_a_redrive_keeps_its_journal(w: World, c: Client) -> None:
    worker, ref = running(w, c)
    task = ref["task"]
    suspend(worker, ref, ("Sleep", "rest"))
    same([pick(c.do("TaskCancel", tasks=[task]), "count asked") for _ in range(2)], [(1, 1)] * 2)
    suspend(worker, begin(worker), delay_ms=30, arrivals=1)
    same(record(worker, ref := begin(worker), step_entry("Run", "refund"))["count"], 1)
    worker.none("SIGNALS")
    same(worker.settle("Cancelled", ref), ("OK", "Cancelled"))
    c.do("TaskRetry", tasks=[task])
    same(worker.settle("Cancelled", begin(worker)), ("OK", "Cancelled"))
    c.do("TaskRetry", tasks=[task])
    ref = begin(worker)
    same([entry.kind for entry in journal(c, task)], ["Cancel", "Run", "Redrive", "Redrive"])
    suspend(worker, ref, arrivals=3)
    same(pick(c.do("TaskMove", tasks=[task], target="t")["tasks"][0], "code"), ("WRONG_STATE",))
    c.do("TaskInterrupt", tasks=[task])
    same(c.state(task), "Cancelled")


@rule("18.6")
def a_newer_task_does_not_replace_one_between_its_steps(w: World, c: Client) -> None:
    latest = {"dedup": DEDUP["Latest"], "dedup_key": "k"}
    worker, ref = running(w, c, **latest)
    suspend(worker, ref, ("Receive", "go"))
    c.put(**latest)
    w.restart(signal.SIGTERM)
    c, worker = w.client(), w.client(features=STEPS).work()
    worker.no_task()
    newest = c.put(**{**latest, "dedup": DEDUP["LatestCancel"]})
    same(summary(c, ref["task"]), [("Cancel", "", b"")])
    worker.settle("Cancelled", begin(worker))
    same(worker.ref()["task"], newest)


@rule("18.2 18.6", blob_max="4MiB")
def compaction_moves_a_journal_and_erase_removes_it(w: World, c: Client) -> None:
    def on_disk(text):
        return any(text in path.read_bytes() for path in w.data.glob("seg-*"))
    (worker, ref), blob = running(w, c), DIGEST + struct.pack("<QQ", len(CONTENT), 0)
    same([code(record(worker, ref, step_entry("Run", "big", blob, payload=1))), upload(worker)], ["NOT_FOUND", "OK"])
    record(worker, ref, step_entry("Run", "big", blob, payload=1))
    for number in range(40):
        record(worker, ref, step_entry("Run", f"s{number}", b"secret value " + bytes(number * 500)))
    send(c, ref["task"], payload=b"secret message")
    want = summary(c, ref["task"])
    suspend(worker, ref, delay_ms=NO_DEADLINE, arrivals=1)
    c.do("Compact")
    same((w.data / "seg-00000001.log").exists(), False)
    w.restart()
    c = w.client()
    same((summary(c, ref["task"]), code(c.ask("BlobRemove", spec=spec("BlobInfo", digest=DIGEST)))), (want, "WRONG_STATE"))
    c.do("TaskErase", tasks=[ref["task"]])
    c.do("Compact")
    same((summary(c, ref["task"]), on_disk(b"secret"), specs(c.ask("BlobList"), "BlobInfo")), ([], False, []))
