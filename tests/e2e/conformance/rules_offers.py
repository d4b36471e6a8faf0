"""Tasks that a busy worker offers to an idle one: rule 7.17 of docs/protocol.md."""

import signal
import time
import unittest.mock
from typing import Any

from broker import wait_until
from rules import Client, Table, World, code, rule, same
from rules_admin import Realm
from wire import SCHEMA

OFFERS = 15 | 1 << 28
RECEIPT_ECHO = (1 << 64) - 1


def offer(worker: Client, ref: Table) -> str:
    return worker.settle("Release", ref, flags=16)[0]


def is_wanted(worker: Client, ref: Table) -> bool:
    worker.report("Release", ref, flags=16, app_code=1)
    answer = worker.expect("REPORTED")["items"][0]
    same((code(answer), answer["number"] in (1, 2)), ("AGAIN", True))
    return bool(answer["number"] == 2)


def awake(*workers: Client) -> bool:
    for worker in workers:
        worker.sync()
    return True


def move(worker: Client, ref: Table, to: Client) -> None:
    """A new worker may not be on the roster yet, and the payload may have to be read."""
    wait_until(lambda: awake(to) and offer(worker, ref) == "OK", "the move")


def stays(worker: Client, ref: Table, *others: Client) -> None:
    """The first offer makes the broker ask whether the others are awake."""
    for _ in range(2):
        same(offer(worker, ref), "AGAIN")
        awake(*others)


def ask_for_seconds(worker: Client, ref: Table, seconds: float) -> None:
    """As a busy worker does while no other one is idle."""
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        same(is_wanted(worker, ref), False)
        time.sleep(0.1)


@rule("7.17")
def an_offered_task_moves_with_its_token_its_rate_token_and_its_turn(w: World, c: Client) -> None:
    c.do("QueueCreate", "t", settings={"rate": 2, "rate_burst": 2, "rate_period_ms": 3600000, "concurrency": 1})
    first, second = c.put(order_key="key", payload=b"first"), c.put(order_key="key")
    busy = w.client(features=OFFERS).work(credit=1)
    ref = busy.ref()
    same((busy.welcome["features"] >> 28 & 1, offer(busy, ref), c.state(first)), (1, "AGAIN", "Leased"))

    idle = w.client().work()
    move(busy, ref, idle)
    delivery = idle.expect("DELIVER")
    same((delivery["items"][0]["task"], delivery["items"][0]["attempt"], delivery.payload[:5]), (first, 1, b"first"))
    idle.no_task()

    same((offer(busy, ref), busy.settle("Complete", ref)[0]), ("AGAIN", "STALE_LEASE"))
    same((idle.settle("Complete", ref), idle.ref()["task"]), (("OK", "Done"), second))


@rule("7.17")
def a_bridge_gets_no_offered_task(w: World, c: Client) -> None:
    c.put()
    busy = w.client(features=OFFERS).work(credit=1)
    ref = busy.ref()

    bridge = w.client().work(params='bridge.via=["0123456789abcdef"]')
    for _ in range(3):  # a question makes the broker ask whether the bridge is awake
        same(awake(bridge) and is_wanted(busy, ref), False)

    move(busy, ref, w.client().work())
    bridge.no_task()


@rule("7.17")
def a_worker_that_has_reported_a_slow_download_gets_no_offered_task(w: World, c: Client) -> None:
    c.put()
    busy = w.client(features=OFFERS).work(credit=1)
    ref = busy.ref()

    slow = w.client().work()
    slow.send("PONG", echo=RECEIPT_ECHO)
    for _ in range(3):
        same(awake(slow) and is_wanted(busy, ref), False)

    move(busy, ref, w.client().work())
    slow.no_task()


@rule("7.17")
def an_offer_is_declined_unless_another_worker_can_start_the_task_now(w: World, c: Client) -> None:
    c.put(requirements="gpu == true")
    busy = w.client(features=OFFERS).work(credit=2, params="gpu=true")
    ref = busy.ref()

    c.put("other")
    working = w.client()
    working.entries({"credit": 1, "params": "gpu=true"}, {"service": "other", "credit": 1})
    other_ref = working.ref()
    unfit = [w.client().work(), w.client().work(credit=0, params="gpu=true"), w.client(vnet="elsewhere").work(params="gpu=true")]
    stays(busy, ref, working, *unfit)

    c.do("QueuePause", "t")
    working.settle("Complete", other_ref)
    stays(busy, ref, working, *unfit)
    c.do("QueueResume", "t")
    move(busy, ref, working)
    same(working.ref(), ref)
    for worker in unfit:
        worker.no_task()


@rule("7.17")
def a_task_that_has_started_or_is_being_cancelled_stays(w: World, c: Client) -> None:
    c.put(count=2)
    busy = w.client(features=OFFERS).work(credit=2)
    started, cancelled = busy.ref(), busy.ref()
    idle = w.client().work()

    busy.report("Start", started)
    c.do("TaskCancel", tasks=[cancelled["task"]])
    for ref in started, cancelled, {**started, "task": 0}, {**started, "attempt": 9}:
        stays(busy, ref, idle)
    idle.no_task()


@rule("7.17")
def an_offered_task_does_not_go_to_a_worker_that_is_denied_its_type(w: World, first: Client) -> None:
    realm = Realm(w, first)
    realm.ops.do("QueueCreate", "mixed")
    realm.rule("eve", "secret")
    realm.ops.put("secret", queue="mixed")
    busy = realm.enter("ann", features=OFFERS).work("mixed", credit=1, by_queue=True)
    ref = busy.ref()

    unfit = [realm.enter("eve").work("mixed", by_queue=True), realm.enter("ann").work("mixed", by_queue=True, types="other")]
    stays(busy, ref, *unfit)
    allowed = realm.enter("ann").work("mixed", by_queue=True, types="secret")
    move(busy, ref, allowed)
    same(allowed.ref(), ref)
    for worker in unfit:
        worker.no_task()


def move_and_restart(w: World, busy: Client, ref: Table) -> tuple[Client, Table]:
    """Returns the new worker with the lease that it has listed after a crash, and that lease."""
    idle = w.client().work()
    move(busy, ref, idle)
    moved = idle.ref()
    w.restart()

    w.greet(session=busy.session, resume=True)[0].entries({"credit": 1}, held=[], complete=True)
    back = w.greet(session=idle.session, resume=True)[0]
    back.entries({"credit": 1}, held=[moved], complete=True)
    return back, moved


@rule("7.17")
def a_moved_lease_survives_a_crash(w: World, c: Client) -> None:
    c.put()
    busy = w.client(features=OFFERS).work(credit=1)
    worker, moved = move_and_restart(w, busy, busy.ref())
    same(worker.settle("Complete", moved), ("OK", "Done"))


@rule("7.17")
def an_at_most_once_task_stays_and_outlasts_the_connection(w: World, c: Client) -> None:
    """A worker drops an offered task if its connection ends, and this one would then be lost. So no answer may invite an offer."""
    c.put(redelivery=1)
    c.put()
    busy = w.client(features=OFFERS).work(credit=2)
    once, ordinary = busy.ref(), busy.ref()

    idle = w.client().work()
    wait_until(lambda: awake(idle) and is_wanted(busy, ordinary), "an idle worker")
    same([is_wanted(busy, once), offer(busy, once)], [False, "AGAIN"])
    idle.no_task()

    back = w.resume(busy)
    back.entries({"credit": 0}, held=[once, ordinary], complete=True)
    same(back.settle("Complete", once), ("OK", "Done"))


def logged_lease(w: World, c: Client, **values: Any) -> tuple[Client, Table]:
    c.put(**values)
    busy = w.client(features=OFFERS).work(credit=1)
    ref = busy.ref()
    w.restart(signal.SIGTERM)
    busy = w.greet(session=busy.session, resume=True, features=OFFERS)[0]
    busy.entries({"credit": 0}, held=[ref], complete=True)
    return busy, ref


@rule("7.17")
def a_lease_that_the_log_has_moves_and_survives_a_crash(w: World, c: Client) -> None:
    worker, moved = move_and_restart(w, *logged_lease(w, c))
    same((moved["attempt"], worker.settle("Complete", moved)), (1, ("OK", "Done")))


@rule("7.17")
def a_task_that_is_cancelled_while_its_move_is_logged_is_not_sent(w: World, c: Client) -> None:
    busy, ref = logged_lease(w, c, retention_ms=600_000)
    busy.do("TaskPeek", tasks=[ref["task"]])  # a move needs it in the cache
    idle = w.client().work()
    wait_until(lambda: awake(idle) and is_wanted(busy, ref), "an idle worker")

    with unittest.mock.patch.object(busy, "socket") as held:  # so that the broker reads both frames before it syncs
        busy.report("Release", ref, flags=16)
        busy.send("REQUEST", verb=SCHEMA.enums["Verb"][1]["TaskCancel"], tasks=[ref["task"]])
    busy.socket.sendall(b"".join(call.args[0] for call in held.sendall.call_args_list))

    same(code(busy.expect("REPORTED")["items"][0]), "OK")
    wait_until(lambda: w.client().state(ref["task"]) == "Cancelled", "the cancellation")
    idle.no_task()


@rule("7.17", claim_wait="200ms", session_grace="10m")
def questions_do_not_keep_a_lease_out_of_the_log(w: World, c: Client) -> None:
    """The worker may start the task during the outage, so the next leader must wait for it."""
    c.put()
    busy = w.client(features=OFFERS).work(credit=1)
    ref = busy.ref()
    ask_for_seconds(busy, ref, 3)
    c.put("other")  # its confirm follows the note
    w.restart()

    other = w.client().work()
    time.sleep(1)
    other.no_task()
    back = w.greet(session=busy.session, resume=True)[0]
    back.entries({"credit": 0}, held=[ref], complete=True)
    same(back.settle("Complete", ref), ("OK", "Done"))


@rule("7.17", heartbeat="1m")
def a_silent_worker_gets_no_task_until_it_has_answered_a_ping(w: World, c: Client) -> None:
    c.put()
    busy = w.client(features=OFFERS).work(credit=1)
    ref = busy.ref()
    silent = w.client().work()
    same([is_wanted(busy, ref), is_wanted(busy, ref), offer(busy, ref)], [False, False, "AGAIN"])

    wait_until(lambda: not silent.receive(("DELIVER",), 0.02) and is_wanted(busy, ref), "its PONG")  # it answers while it receives
    move(busy, ref, silent)
    same(silent.ref(), ref)


@rule("7.17")
def a_question_tells_whether_a_worker_is_idle_and_moves_nothing(w: World, c: Client) -> None:
    c.put()
    busy = w.client(features=OFFERS).work(credit=1)
    ref = busy.ref()
    same(is_wanted(busy, ref), False)

    idle = w.client().work()
    wait_until(lambda: awake(idle) and is_wanted(busy, ref), "an idle worker")
    idle.no_task()
    same(busy.settle("Complete", ref), ("OK", "Done"))
