"""Submitting, working and results: sections 5, 7, 8 and 10 of docs/protocol.md."""

import signal
import time

from broker import wait_until
from rules import Client, Table, World, code, pick, rule, same, specs
from wire import CODES, SCHEMA, SIGNALS, crc32c


@rule("5.1")
def the_head_says_where_when_and_how_often(w: World, c: Client) -> None:
    carried = {"trace": "a", "correlation": "b", "headers": [{"name": "c", "value": "d"}]}
    low, high = c.put(key="k"), c.put("other", queue="t", priority=31, **carried)
    same(pick(c.offer(key="k"), "first_task duplicate"), (low, True))
    same(c.state(c.put(delay_ms=600000)), "Scheduled")
    same(c.outcome(c.put(expires_ms=1))[:2], ("Expired", "EXPIRED"))
    same(c.outcome(c.put(close_ms=1))[:2], ("Expired", "TIMEOUT"))
    worker = w.client().work()
    first = worker.task()
    same((first["ref"]["task"], {name: first["head"][name] for name in carried}, worker.ref()["task"]), (high, carried, low))
    same((code(c.offer("part", parent=low)), code(worker.offer("part", parent=low))), ("PERMISSION", "OK"))
    for limit in ("execution_ms", "heartbeat_ms"):
        task = c.put(max_attempts=1, **{limit: 100})
        worker.report("Start", worker.ref())
        same(c.outcome(task)[:2], ("Dead", "TIMEOUT"))


@rule("5.2 10.1 10.2 10.3 10.4")
def predicates_choose_and_fail_fast_says_so(w: World, c: Client) -> None:
    same(code(c.offer(fail_fast=True)), "NOT_DELIVERED")
    worker = w.client(identity="press 4").work(credit=1, params='gpu=A100, n=80 load=0.5, spot=true, models=["llama-3", "sd"]')
    for holds in ('gpu == "A100" && n >= 80.0', "load < 1 && spot == true", 'models contains "sd"', 'models glob "l*-?"', "n in [1, 80]",
                  "!has(zone)", "n == 80 || n == 1 && n == 2", 'hillock.identity == "press 4"'):
        c.put(fail_fast=True, requirements=holds)
    for fails in ("zone != 1", "gpu != 1", "(n == 80 || n == 1) && n == 2", 'gpu glob "A1"'):
        same(code(c.offer(fail_fast=True, requirements=fails)), "NOT_DELIVERED")
    same(code(c.offer(requirements="n ==")), "INVALID_INPUT")
    same(code(worker.entries({"params": "hillock.identity=x"})), "INVALID_INPUT")


@rule("5.3 9.14")
def a_key_goes_one_at_a_time_and_what_nobody_can_do_is_in_no_way(w: World, c: Client) -> None:
    hard, first = c.put(requirements="has(gpu)"), c.put(count=2, order_key="k")
    worker = w.client().work()
    ref = worker.ref()
    worker.no_task()
    same([specs(c.ask("TaskWhy", tasks=[task]), "WhyReason")[0]["kind"] for task in (hard, first, first + 1)], [8, 2, 5])
    worker.settle("Complete", ref)
    same((ref["task"], worker.ref()["task"]), (first, first + 1))


@rule("5.4")
def a_burst_is_dealt_out_and_selection_chooses(w: World, c: Client) -> None:
    workers = [w.client().work(credit=16, cost=9 - n, hot=[f"m{n}"]) for n in range(4)]
    for selection, each in ((0, 1), (1, 1), (0, 3)):
        c.do("QueueSet" if selection + each > 1 else "QueueCreate", "t", settings={"selection": selection})
        c.put(count=4 * each)
        assert all(worker.task(5) for worker in workers * each)
    for selection, who in ((2, 3), (3, 1)):
        c.do("QueueSet", "t", settings={"selection": selection})
        same(c.put(hot="m1"), workers[who].ref()["task"])


@rule("5.5")
def in_a_fair_queue_nobody_waits_behind_a_flood(w: World, c: Client) -> None:
    c.do("QueueCreate", "t", settings={"fair": 1})
    c.put(count=200)
    late = w.client(client="late").put()
    c.work(credit=10)
    assert late in [c.ref()["task"] for _ in range(10)]


@rule("5.6")
def a_task_comes_after_others(_: World, c: Client) -> None:
    first = c.put()
    second, anyway = c.put(after_back=[1]), c.put(after=[first], on_failure=1)
    same(code(c.offer(after=[999])), "NOT_FOUND")
    same((c.state(second), c.show(second)["waits_for"]), ("Scheduled", first))
    c.settle("Reject", c.work().ref())
    same((c.outcome(second)[:2], c.ref()["task"]), (("Cancelled", "DEPENDENCY"), anyway))


@rule("5.7")
def a_callback_comes_after_its_group(_: World, c: Client) -> None:
    c.put(count=2, group="g")
    callback = c.put(after_group="g")
    same((code(c.offer(after_group="g")), code(c.offer(group="g"))), ("EXISTS", "WRONG_STATE"))
    for ref in [c.work().ref(), c.ref()]:
        c.no_task()
        c.settle("Complete", ref)
    same((c.ref()["task"], specs(c.ask("GroupShow", name="g"), "GroupInfo")[0]["done"]), (callback, 2))


@rule("5.8", producer_window=4)
def no_more_than_the_window_is_read(_: World, c: Client) -> None:
    same(c.welcome["window_max"], 4)
    for n in range(1, 41):
        c.submit(1, n, [b""], type="t")
    c.send("PING")
    c.expect("PONG")
    assert sum(run["count"] for m in c.waiting for run in m["runs"]) >= 40 - 2 * 4
    same({code(run) for run in c.confirms(40)}, {"OK"})
    c.submit(1, 65536, [b"", b""], type="t")
    same(sorted(pick(run, "first_seq code") for run in c.confirms(2)), [(65536, "OK"), (65537, "RESOURCE_EXHAUSTED")])


@rule("5.9")
def confirms_say_what_they_are_worth(_: World, c: Client) -> None:
    c.do("QueueCreate", "t", settings={"length_max": 3})
    same(pick(c.offer(), "level first_task"), (0, 1))
    same(pick(c.offer(confirm=1), "level first_task"), (1, 0))
    c.submit(c.producer, 3, [b"", b""], confirm=2, type="t")
    full = c.expect("CONFIRMS")
    same(([pick(run, "first_seq code") for run in full["runs"]], full["retry_after_ms"] > 0), ([(4, "QUEUE_FULL")], True))
    c.do("QueueSet", "t", settings={"length_max": 0})
    c.seq = 4
    same(c.put(key="k"), 4)
    c.submit(c.producer, 5, [b"other"], type="t", key="k")
    assert c.expect("CONFIRMS")["payload_differs"]


@rule("5.10 5.11")
def what_is_sent_again_is_known_until_it_is_resolved(w: World, c: Client) -> None:
    c.put(count=2)
    w.restart()
    again = w.resume(c)
    for first, below, want in ((2, 1, [(2, "OK", 2, True), (3, "OK", 3, False)]),
                               (3, 4, [(3, "STALE_SUBMIT", 0, False), (4, "OK", 4, False)]),
                               (3, 1, [(3, "STALE_SUBMIT", 0, False), (4, "OK", 4, True)])):
        again.submit(c.producer, first, [b"x", b"x"], resolved_below=below, type="t")
        same(sorted(pick(run, "first_seq code first_task duplicate") for run in again.confirms(2)), want)


@rule("7.1 7.2 7.4")
def credit_bounds_what_is_sent(_: World, c: Client) -> None:
    c.put(count=9)
    c.put("u", count=9)
    pool = {"credit": 1, "pool": 7}
    same(c.entries(pool, {"service": "u", **pool}).correlation, 9)
    c.ref()
    c.no_task()
    same(pick(c.entries({"credit": 5}, {"params": "a b"}), "code item"), ("INVALID_INPUT", 2))
    c.no_task()
    c.send("CREDIT", items=[{"entry": 2, "credit": 1}])
    c.ref()
    c.no_task()
    for _n in range(2):  # the second as if the task of the first were on its way
        c.entries({"id": 3, "credit": 1, "next": 1})
        c.sync()
    c.ref()
    c.no_task()
    c.entries()
    same(c.look(), [])


@rule("7.3")
def begun_work_is_kept_over_a_restart(w: World, c: Client) -> None:
    c.put(count=2)
    begun, other = c.work().ref(), c.ref()
    c.report("Start", begun)
    c.sync()
    time.sleep(1.5)
    w.restart(signal.SIGTERM)
    c = w.resume(c)
    c.entries({"credit": 2}, held=[begun])
    same((c.ref()["task"], c.show(other["task"])["failed"]), (other["task"], 0))
    same(c.settle("Complete", begun), ("OK", "Done"))


@rule("7.5 7.10")
def only_the_current_token_counts_and_only_once(_: World, c: Client) -> None:
    c.do("QueueCreate", "t", settings={"renew": 1, "lease_ms": 1000})
    c.put()
    old, new = c.work().ref(), c.ref()
    same((c.signal(), c.signal(), new["attempt"]), (SIGNALS["DeadlineSoon"], SIGNALS["LeaseLost"], 2))
    same([c.settle("Complete", ref, b"a")[0] for ref in (old, {**new, "epoch": 99}, new)], ["STALE_LEASE", "STALE_LEASE", "OK"])
    assert c.settle("Complete", new, b"b")[0] in ("OK", "LATE_RESULT")
    same(c.outcome(1), ("Done", "OK", b"a"))


@rule("7.6 7.8 7.9")
def each_report_has_its_outcome(_: World, c: Client) -> None:
    c.work()
    for state, classes in (("Scheduled", "TRANSIENT TIMEOUT RESOURCE_EXHAUSTED INTERNAL"), ("Failed", "INVALID_INPUT INTEGRITY_MISMATCH"),
                           ("Dead", "PERMANENT SECURITY DEPENDENCY")):
        for name in classes.split():
            task = c.put()
            same(c.settle("Fail", c.ref(), flags=1 | 64, delay_ms=600000, app_code=5, **{"class": CODES[name]}), ("OK", state))
    same(c.show(task)["app_code"], 5)
    task, ref = c.put(), c.ref()
    for verb in ("Start", "Extend", "Progress", "Log"):
        c.report(verb, ref, delay_ms=60000)
    c.none("REPORTED")
    c.settle("Release", ref)
    same((c.show(task)["failed"], c.settle("Reject", c.ref())), (0, ("OK", "Dead")))


@rule("7.7 8.1")
def yields_are_numbered_and_come_before_the_result(w: World, c: Client) -> None:
    task, worker = c.put(), w.client().work()
    ref = worker.ref()
    same([worker.settle("Yield", ref, bytes([n]), app_code=n)[0] for n in (0, 0, 2, 1)], ["OK", "OK", "AGAIN", "OK"])
    same(worker.settle("Complete", ref, flags=1, delay_ms=3)[0], "AGAIN")
    worker.send("AWAIT", tasks=[task])
    worker.send("FORGET", tasks=[task])
    worker.settle("Complete", ref, flags=1, delay_ms=2)
    worker.none("RESULTS")
    c.send("AWAIT", tasks=[task], want_updates=True, from_yield=[1])
    same([pick(item, "kind number") for item in c.expect("UPDATES", "RESULTS")["items"]], [(3, 1)])
    same((c.results(1)[task][0]["yields"], c.outcome(999)[:2]), (2, ("Unknown", "NOT_FOUND")))


@rule("7.11")
def signals_reach_the_holder_and_silence_is_overruled(w: World, c: Client) -> None:
    task, worker = c.put(), w.client(client="w").work()
    ref = worker.ref()
    for report, name in (("Start", "Pause"), ("Paused", "Step"), ("Paused", "Resume"), ("Resumed", "Cancel")):
        worker.report(report, ref)
        worker.sync()
        c.do("Task" + name, tasks=[task])
        same(worker.signal(), SIGNALS[name])
    same(c.outcome(task)[0], "Cancelled")
    for name in ("Drain", "Stop"):
        c.do("Worker" + name, "w")
        wait_until(lambda: worker.signal() == SIGNALS[name], name)


@rule("7.12")
def a_lost_session_fails_what_it_had_begun(w: World, c: Client) -> None:
    tasks, worker = (c.put(), c.put(), c.put(redelivery=1)), w.client().work()
    for ref in [worker.ref() for _ in tasks][1:]:
        worker.report("Start", ref)
    worker.send("GOODBYE")
    same((c.outcome(tasks[2])[0], [c.show(task)["failed"] for task in tasks[:2]]), ("Lost", [0, 1]))


@rule("7.13")
def a_delivery_says_when_its_start_comes_first_and_a_recall_precedes_expiry(w: World, c: Client) -> None:
    worker = w.client(features=15 | 1024).work()
    c.put()
    same(bool(worker.expect("DELIVER")["start_first"]), False)
    task = c.put(expires_ms=300)
    delivery = worker.expect("DELIVER")
    same((bool(delivery["start_first"]), 0 < delivery["expires_ms"] <= 300), (True, True))
    recall = worker.expect("SIGNALS")["items"][0]
    same((recall["signal"], code(recall), c.state(task)), (1, "EXPIRED", "Leased"))
    worker.settle("Release", recall["ref"])
    same(c.outcome(task)[0], "Expired")


@rule("7.14", cancel_grace="60s")
def a_detached_lease_belongs_to_its_secret(w: World, c: Client) -> None:
    def report(client: Client, secret: bytes, *verbs: str, **start: int) -> Table:
        items = [{"ref": ref, "verb": 1, "flags": 128 | bool(start), "size": len(secret), **start}]
        items += [{"ref": ref, "verb": SCHEMA.enums["ReportVerb"][1][verb]} for verb in verbs]
        client.send("REPORT", secret, correlation=7, items=items, crc=crc32c(secret))
        return client.expect("REPLY", "ERROR")

    task, worker = c.put(), w.client(features=15 | 1 << 26).work()
    ref = worker.ref()
    same((worker.welcome["features"] >> 26 & 1, code(report(c, b"12345678"))), (1, "STALE_LEASE"))
    same(pick(report(worker, b"12345678", delay_ms=600000), "code count asked"), ("OK", 600000, 0))
    same(worker.settle("Complete", ref)[0], "STALE_LEASE")
    same([code(report(c, b"1234")), code(report(c, b"12345678", "Yield")), code(report(c, b"12345678", "Extend", "Extend"))],
         ["INVALID_INPUT"] * 3)

    w.restart()
    other = w.client()
    same((other.state(task), code(report(other, b"87654321", "Complete"))), ("Started", "STALE_LEASE"))
    other.do("TaskCancel", tasks=[task])
    same(pick(report(other, b"12345678", "Extend"), "code count asked"), ("OK", 600000, 1))
    same([code(report(other, b"12345678", "Complete")) for _ in range(2)] + [other.state(task)], ["OK", "OK", "Done"])


@rule("8.2", watches_max=18, queue_retention="0s")
def what_cannot_be_kept_is_said(w: World, c: Client) -> None:
    c.put("done")
    c.settle("Complete", c.work("done").ref(), b"result")
    c.send("AWAIT", tasks=[1])
    same(c.expect("RESULTS")["gone"], b"\1")
    greedy = w.client(vnet="greedy")
    same([code(greedy.offer(want_result=True)) for _ in range(18)], ["OK"] * 16 + ["RESOURCE_EXHAUSTED"] * 2)
    greedy.send("AWAIT", tasks=[greedy.put()])
    same(greedy.error(), ("RESOURCE_EXHAUSTED", False))
    w.client(vnet="modest").put(want_result=True)
