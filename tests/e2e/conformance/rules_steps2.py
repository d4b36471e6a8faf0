"""What section 18 of the protocol marks with †: races, closed inboxes, rounds, resets, submissions with a message, and retried children."""

import random
import struct
from typing import Any

from broker import wait_until
from rules import Client, Table, World, code, pick, rule, same, spec, specs
from rules_admin import VERBS, Realm
from rules_live import CONTENT, DIGEST, upload
from step_entries import NO_DEADLINE, step_entry
from step_requests import (COMPENSATION, DEDUP, SEND, STEPS, STEPS2, STEPS3, ask_with_payload, begin, continue_round, journal, lease,
                           record, send, suspend, unread)
from wire import SCHEMA

ORDER = {"dedup": DEDUP["Unique"], "dedup_key": "order-17"}
RECORD = SCHEMA.enums["Verb"][1]["TaskRecord"]
STORED_BYTES = 7


def new_worker(w: World, service: str = "t") -> Client:
    return w.client(features=STEPS2).work(service)


def running(w: World, c: Client, **head: Any) -> tuple[Client, Table]:
    worker = new_worker(w)
    c.put(**head)
    return worker, begin(worker)


def store(worker: Client, ref: Table, *entries: bytes) -> None:
    same(code(record(worker, ref, *entries)), "OK")


def arrivals(c: Client, task: int) -> int:
    return c.do("TaskJournal", tasks=[task])["count"]


def close(worker: Client, ref: Table, arrivals_read: int) -> str:
    return code(record(worker, ref, step_entry("Close", "inbox", ref=arrivals_read)))


def rest(worker: Client, ref: Table, topic: str = "wake") -> None:
    suspend(worker, ref, ("Receive", topic), arrivals=arrivals(worker, ref["task"]))


def kinds(c: Client, task: int) -> list[str]:
    return [entry.kind for entry in journal(c, task)]


def messages(c: Client, task: int) -> list[bytes]:
    return [entry.value for entry in journal(c, task) if entry.kind == "Message"]


def send_or_start(c: Client, message: bytes, **head: Any) -> Table:
    return c.offer(**{**ORDER, "topic": "go", "message": message, **head})


def restart_twice(w: World, *tasks: int) -> Client:
    """Once from the log, and once from a checkpoint after a compaction. The tasks' states and journals must stay. Returns a new client."""
    def look(c: Client) -> list[object]:
        return [(c.state(task), journal(c, task)) for task in tasks]

    want = look(w.client())
    w.restart()
    same(look(c := w.client()), want)

    oldest = min(w.data.glob("seg-*.log"))
    c.do("Compact")
    wait_until(lambda: not oldest.exists(), "the oldest segment is gone")
    same(look(c), want)

    w.restart()
    same(look(c := w.client(features=STEPS2)), want)
    return c


# ---- older workers


@rule("18.1")
def an_older_worker_gets_only_the_journals_that_it_can_read(w: World, c: Client) -> None:
    worker, old = new_worker(w), w.client(features=STEPS)
    same(worker.welcome["features"] & STEPS2 & ~STEPS, STEPS2 & ~STEPS)

    def start(*entries: bytes, writer: Client = worker, is_cancelled: bool = False, **head: Any) -> Table:
        task = c.put(**head)
        ref = begin(worker)
        if is_cancelled:
            c.do("TaskCancel", tasks=[task])
        if entries:
            store(writer, ref, *entries)
        return ref

    ordinary = [start(step_entry("Run", "a"), step_entry("Child", "b", ref=999), step_entry("Wait", "c")),
                start(step_entry("Run", "a", state="Cancelled"), is_cancelled=True),
                start(step_entry("Run", "refund"), writer=old, is_cancelled=True),
                start(**ORDER, topic="go", message=b"x")]
    newer = [start(step_entry("Race", "a", b"go\n", "Scheduled", NO_DEADLINE)),
             start(step_entry("Close", "a")),
             start(step_entry("Close", "a", state="Expired")),
             start(step_entry("Wait", "a", struct.pack("<I", 0))),
             start(step_entry("Run", "refund"), is_cancelled=True),
             continued := start()]
    same(code(continue_round(worker, continued, 0, 0)), "OK")
    reset = start(step_entry("Run", "a"))

    same(code(worker.entries()), "OK")  # it takes no more tasks
    for ref in ordinary + newer:
        suspend(worker, ref, delay_ms=0)
    worker.settle("Reject", reset)
    c.do("TaskRetry", tasks=[reset["task"]], from_step="a")

    def take(features: int, want: list[Table]) -> None:
        taker = w.client(features=features).work()
        refs = [taker.ref() for _ in want]
        taker.no_task()
        same({ref["task"] for ref in refs}, {ref["task"] for ref in want})
        same(code(taker.entries()), "OK")
        for ref in refs:
            taker.settle("Release", ref)

    take(STEPS, ordinary)
    restart_twice(w)
    take(STEPS, ordinary)
    take(STEPS2, [*ordinary, *newer, reset])


# ---- running steps and races


@rule("18.1", session_grace="1ms")
def a_worker_learns_whether_a_step_may_have_been_cut_off(w: World, c: Client) -> None:
    def cut_off(worker: Client, ref: Table) -> bool:
        return bool(worker.do("TaskJournal", **lease(ref))["cut_off"])

    worker, ref = running(w, c, max_attempts=3)
    same(cut_off(worker, ref), False)
    suspend(worker, ref, delay_ms=0)
    same(cut_off(worker, worker.ref()), False)

    worker.close()
    worker = new_worker(w)
    same([cut_off(worker, ref := worker.ref()), cut_off(worker, ref)], [True, True])
    suspend(worker, ref, delay_ms=0)
    same(cut_off(worker, ref := worker.ref()), False)

    rest(worker, ref)
    w.restart()  # the log may lack a later delivery
    worker = new_worker(w)
    send(worker, ref["task"], "wake")
    same(cut_off(worker, ref := worker.ref()), True)

    store(worker, ref, step_entry("Run", "a"))  # the count of failed attempts starts again
    for is_last_attempt in (False, True):
        worker.settle("Fail", ref, **{"class": 60})
        same(cut_off(worker, ref := worker.ref()), not is_last_attempt)


@rule("18.2")
def the_running_steps_are_shown_and_not_stored(w: World, c: Client) -> None:
    worker, ref = running(w, c)
    task = ref["task"]
    worker.do("TaskRecord", running="charge\nbook\n", **lease(ref))
    same((c.show(task)["running_steps"].split(), journal(c, task)), (["charge", "book"], []))
    same(code(worker.ask("TaskRecord", running="other\n", **lease({**ref, "attempt": 2}))), "STALE_LEASE")

    store(worker, ref, step_entry("Run", "charge"))
    assert not c.show(task)["running_steps"]

    worker.do("TaskRecord", running="book\n", **lease(ref))
    suspend(worker, ref, delay_ms=0)
    begin(worker)
    assert not c.show(task)["running_steps"]


@rule("18.2")
def naming_the_running_steps_is_no_heartbeat(w: World, c: Client) -> None:
    worker = new_worker(w)
    c.put(heartbeat_ms=500, max_attempts=1)
    ref = worker.ref()
    worker.report("Start", ref)
    wait_until(lambda: code(worker.ask("TaskRecord", running="hangs\n", **lease(ref))) == "STALE_LEASE", "the end of the lease")


@rule("18.3")
def a_race_wakes_for_each_of_its_topics_and_for_a_child(w: World, c: Client) -> None:
    worker, ref = running(w, c)
    task, helper = ref["task"], new_worker(w, "child")
    worker.put("child", parent=task)
    for wake in (lambda: send(c, task, "yes"), lambda: send(c, task, "no"), lambda: helper.settle("Complete", helper.ref())):
        suspend(worker, ref, ("Race", "first"), ("Receive", "yes"), ("Receive", "no"), arrivals=arrivals(c, task), children=1)
        send(c, task, "first")
        same(c.state(task), "Scheduled")
        wake()
        ref = begin(worker)


@rule("18.2")
def only_a_message_that_is_taken_makes_room_in_the_inbox(w: World, c: Client) -> None:
    worker, ref = running(w, c)
    task = ref["task"]
    for _ in range(1000):
        c.send("REQUEST", correlation=1, verb=SEND, tasks=[task], name="go")
    same({code(c.expect("REPLY")) for _ in range(1000)}, {"OK"})

    store(worker, ref, step_entry("Race", "won by a child", ref=0))
    same(code(send(c, task)), "QUEUE_FULL")
    store(worker, ref, step_entry("Race", "won by a message", b"go", ref=0))
    same([code(send(c, task)) for _ in range(2)], ["OK", "QUEUE_FULL"])

    entries = journal(c, task)
    same(code(continue_round(worker, ref, 0, len(entries), unread(entries))), "OK")
    same(code(send(c, task)), "QUEUE_FULL")


# ---- closing the inbox, and resets


@rule("18.2 18.6")
def an_inbox_closes_only_when_all_is_read_and_opens_at_a_reset(w: World, c: Client) -> None:
    worker, ref = running(w, c)
    task = ref["task"]
    for entries in ([step_entry("Close", "a"), step_entry("Run", "b")], [step_entry("Run", "b"), step_entry("Close", "a")]):
        same(code(record(worker, ref, *entries)), "INVALID_INPUT")
    store(worker, ref, step_entry("Close", "early", state="Expired"))
    same(code(send(c, task, message_key="once")), "OK")
    same((close(worker, ref, 0), kinds(c, task)), ("WRONG_STATE", ["Close", "Message"]))

    same(close(worker, ref, 1), "OK")
    c.do("TaskCancel", tasks=[task])
    same(close(worker, ref, 1), "OK")  # a repeated request, although there is a new arrival
    same([code(send(c, task)), code(send(c, task, message_key="once"))], ["WRONG_STATE", "OK"])
    same(code(continue_round(worker, ref, 0, len(journal(c, task)))), "WRONG_STATE")
    worker.settle("Reject", ref)
    same(code(worker.entries()), "OK")

    c.do("TaskRetry", tasks=[task])
    c = restart_twice(w, task)
    same(code(send(c, task)), "WRONG_STATE")

    c.settle("Reject", begin(c.work()))
    c.do("TaskRetry", tasks=[task], from_step="inbox")
    same(code(send(c, task)), "OK")


@rule("18.6")
def a_reset_needs_a_finished_task_and_starts_a_generation(w: World, c: Client) -> None:
    worker, ref = running(w, c)
    task = ref["task"]
    same(code(continue_round(worker, ref, 0, 0)), "OK")
    store(worker, ref, step_entry("Run", "charge"))
    same(code(c.ask("TaskRetry", tasks=[task], from_step="charge")), "WRONG_STATE")
    worker.settle("Reject", ref)
    same([code(c.ask("TaskRetry", tasks=[task], from_step="a\n")), c.state(task)], ["INVALID_INPUT", "Dead"])

    same(c.do("TaskRetry", tasks=[task], from_step="charge")["count"], 1)
    ref = begin(worker)
    c.do("TaskCancel", tasks=[task])
    worker.settle("Cancelled", ref)
    same(code(worker.entries()), "OK")
    c.do("TaskRetry", tasks=[task], from_step="no such step")

    c = restart_twice(w, task)
    same(kinds(c, task), ["Continue", "Run", "Reset", "Redrive", "Cancel", "Reset", "Redrive"])
    same([(entry.name, entry.ref) for entry in journal(c, task) if entry.kind == "Reset"], [("charge", 2), ("no such step", 3)])
    same((arrivals(c, task), code(continue_round(c.work(), begin(c), 3, 7))), (5, "OK"))
    same([(entry.kind, entry.ref) for entry in journal(c, task)], [("Continue", 4)])


# ---- rounds


@rule("18.2")
def a_new_round_keeps_the_unread_messages_and_later_arrivals(w: World, c: Client) -> None:
    worker, ref = running(w, c)
    task, helper = ref["task"], new_worker(w, "child")
    for text in (b"taken", b"first", b"also taken", b"second"):
        send(c, task, payload=text, message_key=text.decode())
    child = worker.put("child", parent=task)
    store(worker, ref, step_entry("Receive", "a", b"go", ref=0), step_entry("Receive", "b", b"go", ref=2))
    send(c, task, payload=b"late")
    helper.settle("Complete", helper.ref(), b"result")

    same(continue_round(worker, ref, 0, 6, [1, 3], b"carried")["count"], 4)
    want = [("Continue", b"carried"), ("Message", b"first"), ("Message", b"second"), ("Message", b"late"), ("ChildEnd", b"result")]
    same([(entry.kind, entry.value) for entry in journal(c, task)], want)
    same([entry.ref for entry in journal(c, task) if entry.kind != "Message"], [1, child])
    rest(worker, ref)

    c = restart_twice(w, task)
    same([code(send(c, task, message_key="taken")), code(send(c, task, "wake", b"newest"))], ["OK", "OK"])
    same(code(continue_round(c.work(), ref := begin(c), 1, 5, [2], b"again")), "OK")
    rest(c, ref)
    same([entry.value for entry in journal(restart_twice(w, task), task)], [b"again", b"second", b"newest"])


@rule("18.2")
def a_repeated_continue_changes_nothing(w: World, c: Client) -> None:
    worker, ref = running(w, c)
    task, entry = ref["task"], step_entry("Continue", "continue", b"1")
    send(c, task, payload=b"first")
    for _ in range(2):  # the second is read before the first is durable
        worker.send("REQUEST", correlation=1, verb=RECORD, spec=entry, **lease(ref))
    same([code(worker.expect("REPLY")) for _ in range(2)], ["OK", "OK"])

    send(c, task, payload=b"second")
    same(pick(record(worker, ref, entry), "code count"), ("OK", 2))
    same([(entry.ref, entry.value) for entry in journal(c, task)], [(1, b"1"), (0, b"first"), (0, b"second")])


@rule("18.2")
def a_continue_that_does_not_match_the_journal_is_refused(w: World, c: Client) -> None:
    worker, ref = running(w, c)
    task, entry = ref["task"], step_entry("Continue", "continue")
    send(c, task)
    send(c, task)
    store(worker, ref, step_entry("Run", "a"))
    want = journal(c, task)

    replies = [continue_round(worker, ref, generation, read, numbers)
               for generation, read, numbers in ((1, 3, []), (0, 4, []), (0, 3, [1, 0]), (0, 3, [0, 0]), (0, 3, [3]), (0, 3, [0, 1, 2]))]
    replies += [ask_with_payload(worker, "TaskRecord", spec=entry, cursor=3, payload=b"odd", **lease(ref)),
                record(worker, ref, entry, step_entry("Run", "b")), record(worker, ref, step_entry("Run", "b"), entry)]
    same([code(reply) for reply in replies], ["INVALID_INPUT"] * len(replies))
    same(code(continue_round(worker, {**ref, "attempt": 2}, 0, 3)), "STALE_LEASE")
    same(journal(c, task), want)


@rule("18.2 18.6")
def a_cancellation_that_crosses_a_continue_reaches_the_new_round(w: World, c: Client) -> None:
    worker, ref = running(w, c)
    c.do("TaskCancel", tasks=[ref["task"]])
    same(code(continue_round(worker, ref, 0, 0)), "OK")
    same(set(kinds(c, ref["task"])), {"Continue", "Cancel"})
    suspend(worker, ref, delay_ms=0)
    same(worker.settle("Cancelled", begin(worker)), ("OK", "Cancelled"))


@rule("18.2", blob_max="4MiB")
def a_new_round_holds_only_the_blobs_that_it_names(w: World, c: Client) -> None:
    def remove_blob(c: Client) -> str:
        return code(c.ask("BlobRemove", spec=spec("BlobInfo", digest=DIGEST)))

    worker, ref = running(w, c)
    task = ref["task"]
    same(upload(c), "OK")
    same(code(send(c, task, payload=DIGEST + struct.pack("<QQ", len(CONTENT), 0), payload_kind=1)), "OK")
    same(code(continue_round(worker, ref, 0, 1, [0])), "OK")
    rest(worker, ref)

    c = restart_twice(w, task)
    same(remove_blob(c), "WRONG_STATE")
    send(c, task, "wake")
    same(code(continue_round(c.work(), begin(c), 1, 3, [2])), "OK")
    same(remove_blob(c), "OK")


# ---- a submission with a message


@rule("18.4", key_window="1h")
def a_submission_gives_its_message_to_the_task_that_has_the_key(w: World, c: Client) -> None:
    task, is_duplicate = pick(send_or_start(c, b"1"), "first_task duplicate")
    same((is_duplicate, pick(send_or_start(c, b"2", key="second"), "first_task duplicate")), (False, (task, True)))
    same(send_or_start(c, b"repeated key", key="second")["first_task"], task)
    c.seq = 1
    same([send_or_start(c, b"repeated sequence", **head)["first_task"] for head in ({}, {"key": "second"})], [task, task])
    c.seq = 4

    worker = new_worker(w)
    rest(worker, begin(worker), "go")
    send_or_start(c, b"3", topic="other")
    same(c.state(task), "Scheduled")

    old, c = c, restart_twice(w, task)
    same(send_or_start(c, b"repeated key", key="second")["first_task"], task)
    c.producer, c.seq = old.producer, old.seq - 1
    same(send_or_start(c, b"3", topic="other")["first_task"], task)
    send_or_start(c, b"4")
    c.settle("Complete", begin(c.work()))
    same(messages(c, task), [b"1", b"2", b"3", b"4"])

    following = send_or_start(c, b"5")["first_task"]
    same((following > task, messages(c, following)), (True, [b"5"]))


@rule("18.4")
def submissions_that_arrive_together_start_one_task(w: World, c: Client) -> None:
    senders = [w.client() for _ in range(4)]
    for seq in range(1, 6):
        for sender in senders:
            sender.submit(sender.producer, seq, [b"x"], type="t", **ORDER, topic="go", message=b"%d" % seq)
    runs = [run for sender in senders for run in sender.confirms(5)]
    same({pick(run, "code first_task") for run in runs}, {("OK", runs[0]["first_task"])})
    same(sorted(messages(c, runs[0]["first_task"])), sorted([b"1", b"2", b"3", b"4", b"5"] * 4))


@rule("18.4")
def a_submission_with_a_message_is_refused_as_a_whole(w: World, c: Client) -> None:
    for head in ({"dedup": 0, "dedup_key": None}, {"dedup": DEDUP["Latest"]}, {"topic": None}, {"topic": "a\n"}, {"topic": "a" * 256}):
        same(code(send_or_start(w.client(), b"x", **head)), "INVALID_INPUT")
    same(c.do("TaskList")["tasks"] or [], [])

    task = send_or_start(c, b"first")["first_task"]
    for _ in range(998):
        c.send("REQUEST", correlation=1, verb=SEND, tasks=[task], name="go")
    same({code(c.expect("REPLY")) for _ in range(998)}, {"OK"})

    senders = [w.client() for _ in range(3)]  # they compete for the last place
    for sender in senders:
        sender.submit(sender.producer, 1, [b"x"], type="t", **ORDER, topic="go", message=b"last")
    same(sorted(code(sender.confirms(1)[0]) for sender in senders), ["OK", "QUEUE_FULL", "QUEUE_FULL"])
    same((code(send_or_start(c, b"more")), arrivals(c, task), len(c.do("TaskList")["tasks"])), ("QUEUE_FULL", 1000, 1))


@rule("18.4")
def the_task_after_a_closed_inbox_starts_when_that_one_has_ended(w: World, c: Client) -> None:
    worker, ref = running(w, c, **ORDER)
    first = ref["task"]
    same(close(worker, ref, 0), "OK")
    second, is_duplicate = pick(send_or_start(c, b"1"), "first_task duplicate")
    same((second > first, is_duplicate, send_or_start(c, b"2")["first_task"]), (True, False, second))
    worker.no_task()
    rest(worker, ref)

    c = restart_twice(w, first, second)
    same((send_or_start(c, b"3")["first_task"], c.put(**ORDER)), (second, second))
    c.work().no_task()
    c.do("TaskCancel", tasks=[first])
    ref = begin(c)
    c.no_task()
    c.settle("Cancelled", ref)
    same((ref["task"], c.ref()["task"], messages(c, first), messages(c, second)), (first, second, [], [b"1", b"2", b"3"]))
    same(send_or_start(c, b"4")["first_task"], second)


@rule("18.4")
def a_task_that_waits_for_its_turn_can_be_cancelled_without_a_second_run(w: World, c: Client) -> None:
    worker, ref = running(w, c, **ORDER)
    same(close(worker, ref, 0), "OK")
    c.do("TaskCancel", tasks=[send_or_start(c, b"1")["first_task"]])
    third = send_or_start(c, b"2")["first_task"]
    same(c.state(third), "Scheduled")
    worker.settle("Complete", ref)
    same((worker.ref()["task"], messages(c, third)), (third, [b"2"]))


@rule("18.2 18.4")
def a_steady_sender_loses_no_message_to_runs_that_close_their_inbox(w: World, c: Client) -> None:
    """The sender does not wait for its confirms, so its submissions share batches with the worker's requests."""
    total, draw, worker = 150, random.Random(1), new_worker(w)
    sent: list[bytes] = []
    received: list[tuple[int, bytes]] = []

    def send_one(chance: float) -> None:
        if len(sent) < total and draw.random() < chance:
            sent.append(b"%d" % len(sent))
            c.submit(c.producer, len(sent), [b"x"], type="t", **ORDER, topic="go", message=sent[-1])

    def drain_and_close(ref: Table) -> bool:
        entries = journal(worker, ref["task"])
        for number in unread(entries):
            send_one(0.2)
            store(worker, ref, step_entry("Receive", f"go {number}", b"go", ref=number))
            received.append((ref["task"], entries[number].value))
        send_one(0.5)
        return close(worker, ref, sum(entry.kind == "Message" for entry in entries)) == "OK"

    while len(received) < total:
        send_one(1)
        ref = begin(worker)
        wait_until(lambda: drain_and_close(ref), "a closed inbox", pause_s=0)
        send_one(0.5)
        worker.sync()
        same(worker.receive(("DELIVER", "TASK"), 0), None)
        send_one(0.5)
        worker.settle("Complete", ref)

    confirmed = sorted((run["first_seq"] + n, code(run), run["first_task"] + n) for run in c.confirms(total) for n in range(run["count"]))
    same(received, [(task, sent[seq - 1]) for seq, answer, task in confirmed if answer == "OK"])
    assert len({task for task, _ in received}) > 10, "too few runs have closed their inbox"


@rule("18.4")
def a_submission_reaches_only_a_task_of_its_own_namespace_and_principal(w: World, c: Client) -> None:
    realm = Realm(w, c)
    senders = [realm.enter("ann"), realm.enter("eve"), realm.enter("bob"), realm.ops, realm.enter("ops", vnet="lab")]
    tasks = [send_or_start(sender, b"%d" % number)["first_task"] for number, sender in enumerate(senders)]
    same([messages(sender, task) for sender, task in zip(senders, tasks)], [[b"%d" % number] for number in range(len(senders))])

    realm.rule("ann", "t", VERBS["submit"])
    realm.ask("PrincipalSet", "eve", limits=[{"key": STORED_BYTES, "value": 10000}])
    same(code(send_or_start(realm.enter("ann"), b"denied")), "PERMISSION")
    same([code(send_or_start(realm.enter("eve"), bytes(4000))) for _ in range(3)], ["OK", "OK", "RESOURCE_EXHAUSTED"])
    same([len(messages(realm.ops, task)) for task in tasks[:2]], [1, 3])


@rule("18.4")
def erasing_a_task_removes_the_messages_of_all_submissions(w: World, c: Client) -> None:
    task = send_or_start(c, b"secret first")["first_task"]
    send_or_start(c, b"secret second", payload=b"secret payload")
    other = send_or_start(c, b"kept", dedup_key="other")["first_task"]
    c = restart_twice(w, task, other)
    send_or_start(c, b"secret third")

    c.do("TaskErase", tasks=[task])
    c.do("Compact")
    same([path.name for path in w.data.rglob("*") if path.is_file() and b"secret" in path.read_bytes()], [])
    same((messages(c, task), messages(c, other), b"secret" in (c.show(task)["head"] or b"")), ([], [b"kept"], False))
    same(messages(c, send_or_start(c, b"new")["first_task"]), [b"new"])


@rule("18.4")
def a_rerun_does_not_send_the_message_again(w: World, c: Client) -> None:
    task = send_or_start(c, b"once")["first_task"]
    c.settle("Reject", c.work().ref())
    copy = c.do("TaskRerun", tasks=[task])["tasks"][0]["replaced_by"]
    same((c.ref()["task"], messages(c, copy)), (copy, []))


# ---- children


@rule("18.5")
def a_parent_learns_that_a_child_is_retried_redriven_or_rerun(w: World, c: Client) -> None:
    def rerun(c: Client, task: int) -> int:
        return ask_with_payload(c, "TaskRerun", tasks=[task], has_payload=True, payload=b"corrected")["tasks"][0]["replaced_by"]

    worker, ref = running(w, c)
    parent, helper = ref["task"], new_worker(w, "child")
    child = worker.put("child", parent=parent)
    store(worker, ref, step_entry("Child", "a", ref=child))
    rest(worker, ref)

    helper.settle("Reject", helper.ref())
    c.do("TaskRetry", tasks=[child])
    helper.settle("Reject", helper.ref())
    c.do("RedriveStart", spec=spec("RedriveInfo", queue="child", rate=1000))
    helper.settle("Reject", helper.ref())
    wait_until(lambda: all(redrive["ended_ms"] for redrive in specs(c.ask("RedriveList"), "RedriveInfo")), "the end of the redrive")
    copy = rerun(c, child)
    helper.settle("Reject", helper.ref())
    same(code(helper.entries()), "OK")
    rerun(c, copy)

    c = restart_twice(w, parent)
    c.settle("Complete", c.work("child").ref(), b"shipped")
    same(kinds(c, parent), ["Child", *["ChildEnd", "ChildRetry"] * 4, "ChildEnd"])
    same(({entry.ref for entry in journal(c, parent)}, journal(c, parent)[-1].value), ({child}, b"shipped"))


@rule("18.5")
def a_cancellation_of_the_tree_leaves_out_a_compensation(w: World, c: Client) -> None:
    worker, ref = running(w, c)
    parent, helper = ref["task"], new_worker(w, "refund")
    forward, refund = worker.put("ship", parent=parent), worker.put("refund", parent=parent, compensation=True)
    refund_ref = begin(helper)
    below = helper.put("mail", parent=refund)
    rest(helper, refund_ref)
    same(code(continue_round(worker, ref, 0, 0)), "OK")
    rest(worker, ref)

    c = restart_twice(w, parent, forward, refund, below)
    for _ in range(2):
        c.do("TaskCancel", tasks=[parent], tree=True)
    same([c.state(task) for task in (forward, refund, below)], ["Cancelled", "Scheduled", "Ready"])
    same((kinds(c, refund), kinds(c, parent).count("Cancel")), ([], 1))

    c.do("TaskCancel", tasks=[refund], tree=True)
    same((kinds(c, refund), c.state(below)), (["Cancel", "ChildEnd"], "Cancelled"))


@rule("18.3 18.5")
def a_parent_sleeps_until_the_last_of_a_thousand_children_has_ended(w: World, c: Client) -> None:
    def finish(count: int) -> None:
        for _ in range(count):
            helper.report("Complete", helper.ref())
        while count:
            count -= len(helper.expect("REPORTED")["items"])

    worker, ref = running(w, c)
    parent, helper = ref["task"], w.client().work("child", credit=1000)
    first = worker.put("child", 1000, parent=parent)
    store(worker, ref, *(step_entry("Child", f"c{number}", ref=first + number) for number in range(1000)))

    finish(100)
    read = arrivals(c, parent)
    finish(100)  # these end while the worker is suspending the task
    suspend(worker, ref, ("Wait", "all"), arrivals=read, children=1000 - read)
    for count in [100] * 7 + [99]:
        finish(count)
        same(c.state(parent), "Scheduled")
    finish(1)
    same((worker.ref()["attempt"], arrivals(c, parent)), (2, 1000))


@rule("18.5")
def the_rerun_of_a_child_that_has_succeeded_does_not_count(w: World, c: Client) -> None:
    worker, ref = running(w, c)
    helper, child = new_worker(w, "child"), worker.put("child", parent=ref["task"], retention_ms=60000)
    store(worker, ref, step_entry("Child", "a", ref=child))
    helper.settle("Complete", helper.ref(), b"shipped")

    c.do("TaskRerun", tasks=[child])
    helper.settle("Reject", helper.ref())
    same([(entry.kind, entry.state) for entry in journal(c, ref["task"]) if entry.ref == child], [("Child", "Done"), ("ChildEnd", "Done")])


@rule("18.5")
def a_dead_child_that_is_moved_stays_the_same_compensation(w: World, c: Client) -> None:
    worker, ref = running(w, c)
    helper, child = new_worker(w, "child"), worker.put("child", parent=ref["task"], compensation=True)
    store(worker, ref, step_entry("Child", "refund", ref=child))
    helper.settle("Reject", helper.ref())

    moved = c.do("TaskMove", tasks=[child], target="other")["tasks"][0]["replaced_by"]
    c.do("TaskRetry", tasks=[moved])
    c.do("TaskCancel", tasks=[ref["task"]], tree=True)
    same(c.state(moved), "Ready")
    same([(entry.kind, entry.ref) for entry in journal(c, ref["task"]) if entry.kind != "Cancel"][-1], ("ChildRetry", child))


@rule("18.2")
def a_new_round_cannot_keep_more_than_a_journal_may_hold(w: World, c: Client) -> None:
    """A worker that names its own entries as unread would otherwise add a whole journal in each round."""
    worker, ref = running(w, c)
    for generation, answer in enumerate(("OK", "TOO_BIG")):
        for number in range(24):
            store(worker, ref, step_entry("Run", f"s{number}", bytes(500000)))
        same(code(continue_round(worker, ref, generation, 0)), answer)


@rule("18.4")
def a_message_for_a_cancelled_run_starts_the_next_one(w: World, c: Client) -> None:
    worker, ref = running(w, c, **ORDER)
    c.do("TaskCancel", tasks=[ref["task"]])
    second = send_or_start(c, b"paid")["first_task"]
    same((c.state(second), messages(c, second), messages(c, ref["task"])), ("Scheduled", [b"paid"], []))

    rest(worker, ref)
    c = restart_twice(w, ref["task"], second)
    c.do("TaskCancel", tasks=[second])
    same(c.state(send_or_start(c, b"again")["first_task"]), "Scheduled")


@rule("18.7 18.8")
def a_marked_step_holds_its_task_until_a_retry_is_forced(w: World, c: Client) -> None:
    worker, ref = running(w, c)
    task, new = ref["task"], w.client(features=STEPS3)
    same(code(record(worker, ref, step_entry("Run", "refund", payload=64))), "INVALID_INPUT")
    store(worker, ref, step_entry("Run", "refund", payload=COMPENSATION))
    worker.settle("Reject", ref)

    same(pick(new.ask("TaskRetry", tasks=[task]), "code reason"), ("WRONG_STATE", "compensated"))
    same((c.do("DlqRedrive", "t")["count"], len(c.do("DlqList", held=True)["tasks"])), (0, 1))
    new.do("TaskRetry", tasks=[task], force=True)
    same([[entry.payload for entry in journal(reader, task)] for reader in (new, c)], [[COMPENSATION, 64], [0, 0]])
