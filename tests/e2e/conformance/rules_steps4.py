"""What feature bit 27 adds to steps: versions of code, start notes, hand-backs, orderly ends, uncancellable steps and passes."""

import itertools

from rules import code, pick, rule, same, specs
from step_entries import step_entry
from step_requests import STEPS3, STEPS4, UNCANCELLABLE, journal, lease, record, suspend

HAND_BACK = ("None", "charge-card"), ("None", "card")


def take(worker, **values):
    """The lease of the next task, and the reply to its first read of the journal."""
    ref = worker.ref()
    worker.report("Start", ref)
    return ref, worker.do("TaskJournal", **lease(ref), **values)


@rule("18.9")
def a_run_goes_only_to_its_version_or_a_later_one(w, c):
    task, worker = c.put(), w.client(features=STEPS4).work(credit=1, code_version=2)
    ref, read = take(worker, code_version=2)
    same(read["code_version"], 2)
    worker.settle("Release", ref)

    w.client(features=STEPS4).work(code_version=1).no_task()
    w.client(features=STEPS3).work().no_task()

    later = w.client(features=STEPS4).work(code_version=3)
    ref, read = take(later, code_version=3)
    same((ref["task"], read["code_version"]), (task, 2))
    same(code(later.ask("TaskRecord", spec=step_entry("Run", "a"), code_version=1, **lease(ref))), "STALE_LEASE")


@rule("18.10")
def hand_backs_are_counted_and_keep_the_cut_off(w, c):
    task, worker = c.put(max_attempts=9), w.client(features=STEPS4).work()
    worker.settle("Release", take(worker)[0])

    for count in range(2):
        ref, read = take(worker)
        same(pick(read, "cut_off cut_off_for_markers hand_backs"), (True, True, count))
        suspend(worker, ref, *HAND_BACK, delay_ms=0)

    suspend(worker, take(worker)[0], *HAND_BACK, delay_ms=600_000)
    why = " ".join(reason["text"] or "" for reason in specs(c.ask("TaskWhy", tasks=[task]), "WhyReason"))
    assert "charge-card" in why and "newer code" in why, why


@rule("18.10")
def an_orderly_end_is_no_cut_off_for_markers(w, c):
    c.put(max_attempts=9)
    worker = w.client(features=STEPS4).work()
    ref, _ = take(worker)
    worker.do("TaskRecord", orderly=True, **lease(ref))
    worker.settle("Release", ref)

    same(pick(take(worker)[1], "cut_off cut_off_for_markers"), (True, False))


@rule("18.10")
def a_read_tells_what_is_left_of_the_total_timeout(w, c):
    hour_ms = 3_600_000
    task, worker = c.put(close_ms=hour_ms, delay_ms=200), w.client(features=STEPS4).work()
    ref, read = take(worker)
    for reply in read, worker.do("TaskJournal", **lease(ref)):
        assert hour_ms / 2 < reply["fixed_left_ms"] <= hour_ms - 200, reply["fixed_left_ms"]

    # A retry by hand lifts the limit.
    same(worker.settle("Reject", ref)[0], "OK")
    c.do("TaskRetry", tasks=[task])
    same(take(worker)[1]["fixed_left_ms"], 0)


@rule("18.10")
def a_read_tells_the_limits_of_an_open_parent(w, c):
    hour_ms = 3_600_000
    worker = w.client(features=STEPS4).work()
    for limit, link in itertools.product(("close_ms", "execution_ms", "heartbeat_ms"), ("parent", "inherited_parent")):
        parent = c.put(**{limit: hour_ms})
        parent_ref, _ = take(worker)
        worker.put(close_ms=9 * hour_ms, **{link: parent})
        ref, read = take(worker)
        assert hour_ms / 2 < read["fixed_left_ms"] <= hour_ms, (limit, link, read["fixed_left_ms"])

        same(worker.settle("Complete", parent_ref)[0], "OK")
        assert worker.do("TaskJournal", **lease(ref))["fixed_left_ms"] > hour_ms, (limit, link)


@rule("18.10")
def a_read_tells_the_terms_of_this_lease(w, c):
    terms = "silence_ms extend_moves_lease"
    c.put(heartbeat_ms=900_000)
    worker = w.client(features=STEPS4).work()
    ref, read = take(worker)
    c.do("QueueSet", "t", settings={"renew": 1, "lease_ms": 600_000})
    for reply in read, worker.do("TaskJournal", **lease(ref)):
        same(pick(reply, terms), (900_000, False))

    worker.settle("Release", ref)
    same(pick(take(worker)[1], terms), (600_000, True))

    # The read that begins a task's steps is answered later than the others.
    c.put()
    same(pick(take(worker)[1], terms), (600_000, True))


@rule("18.2")
def a_start_note_follows_the_entries_until_the_function_has_gone_on(w, c):
    def seen_by(client, **values):
        return [(entry.kind, entry.name) for entry in journal(client, task, **values)]

    task, worker = c.put(), w.client(features=STEPS4).work()
    ref, _ = take(worker)
    same(code(record(worker, ref, step_entry("None", "two\nlines"))), "INVALID_INPUT")
    for entry in step_entry("Run", "patched:card", b"true"), step_entry("None", "earlier"), step_entry("None", "charge-card"):
        same(code(record(worker, ref, entry)), "OK")

    marker, as_holder = ("Run", "patched:card"), {"attempt": ref["attempt"], "epoch": ref["epoch"]}
    same(seen_by(worker, **as_holder), [marker, ("None", "charge-card")])
    same(seen_by(w.client(features=STEPS3), **as_holder), [marker])
    same(seen_by(w.client(features=STEPS4)), [marker])

    record(worker, ref, step_entry("Run", "patched:other", b"false"), step_entry("Sleep", "pause"))
    same(seen_by(worker, **as_holder)[3:], [("None", "charge-card")])
    record(worker, ref, step_entry("Run", "charge-card"))
    same(seen_by(worker, **as_holder)[3:], [("Run", "charge-card")])


@rule("18.11")
def only_a_session_with_the_feature_sees_the_mark_of_an_uncancellable_step(w, c):
    task, worker = c.put(), w.client(features=STEPS4).work()
    ref, _ = take(worker)
    same(code(record(worker, ref, step_entry("Run", "unlock", payload=UNCANCELLABLE))), "OK")

    same([journal(w.client(features=features), task)[0].payload for features in (STEPS4, STEPS3)], [UNCANCELLABLE, 0])


@rule("18.11")
def a_pass_reaches_the_next_delivery_only(w, c):
    task, worker, operator = c.put(), w.client(features=STEPS4).work(), w.client(features=STEPS4)
    suspend(worker, take(worker)[0], *HAND_BACK, delay_ms=600_000)
    assert code(operator.ask("TaskRetry", tasks=[task], pass_step="another")) != "OK"
    operator.do("TaskRetry", tasks=[task], pass_step="charge-card")

    ref, read = take(worker)
    same(read["pass_step"], "charge-card")
    suspend(worker, ref, ("Sleep", "pause"), delay_ms=0)
    assert not take(worker)[1]["pass_step"]
