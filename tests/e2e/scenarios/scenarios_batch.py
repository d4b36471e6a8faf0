"""hillock work --batch, pause-key on descriptor 3, and what a program's child tasks inherit.

Usage: run.py scenarios_batch BUILD_DIR [TEST...]"""

import signal

from broker import HILLOCK, Broker, contains, equal, main, wait_until

HOUR = ("--batch-wait", "1h")
# Each payload is what the program does for that task.
OBEYS = ('say() { printf "%s %s\\n%s" "$1" ${#2} "$2"; }; while read -r count; do for n in $(seq $count); do read -r size about; '
         'id=${about#*\\"id\\":}; id=${id%%,*}; eval "$(head -c $size)"; done; done')


def submit(broker, kind, payload, *more):
    return broker.ask("submit", kind, "--payload", payload, "--retention", "1h", "--max-attempts", 1, *more)["id"]


def show(broker, task):
    return broker.ask("task", "show", task)


def outcomes(broker, tasks):
    wait_until(lambda: all(show(broker, task)["state"] in ("done", "failed", "dead", "cancelled") for task in tasks), "they have ended")
    return [(row["state"], row.get("result") or row.get("reason")) for row in (show(broker, task) for task in tasks)]


def each_task_of_a_batch_gets_its_own_answer(scratch):
    broker = Broker(scratch / "data")
    for kind, keep in (("t.Exec", ()), ("t.Keep", ("--keep",))):
        tasks = [submit(broker, kind, words) for words in ("say 0 $count", "say 65 no", "say 100 never") * 2]
        worker = broker.worker(kind, OBEYS, "--batch", 3, *HOUR, "--count", 6, *keep)
        equal(worker.end(), 0, "its end")
        contains(worker.text, "6 tasks finished, 4 unsuccessfully")
        equal(outcomes(broker, tasks), [("done", "3"), ("failed", "no"), ("dead", "never")] * 2, kind)


def a_batch_that_fails_is_retried_task_by_task(scratch):
    broker = Broker(scratch / "data")
    for kind, keep, bad, error in (("t.Exec", (), "echo broken >&2; exit 1", "broken"), ("t.Keep", ("--keep",), "kill -9 $$", "signal 9"),
                                   ("t.Silent", (), "true", "for each of its 1 tasks")):
        tasks = [submit(broker, kind, words) for words in ("say 0 $count", bad, "say 0 $count")]
        equal(broker.worker(kind, OBEYS, "--batch", 3, *HOUR, "--count", 3, *keep).end(), 0, "its end")
        first, second, third = outcomes(broker, tasks)
        equal((first, second[0], third), (("done", "1"), "dead", ("done", "1")), kind)
        contains(second[1], error)


def lines_are_payloads_and_results(scratch):
    broker = Broker(scratch / "data")
    tasks = [submit(broker, "t.X", payload, "--flow-key", "acme") for payload in ("a\n", "b\nc", "d")]
    program = 'sed "s/$/ $HILLOCK_TASK_FLOW_KEY $HILLOCK_TASK_COUNT/"'
    equal(broker.worker("t.X", program, "--batch", 3, *HOUR, "--lines", "--count", 3).end(), 0, "its end")
    first, second, third = outcomes(broker, tasks)
    equal((first, second[0], third), (("done", "a acme 2"), "dead", ("done", "d acme 2")), "the outcomes")
    for wrong in (("--lines",), ("--batch", 2, "--lines", "--keep"), ("--batch", 2, "--payload-file"), ("--batch", 65536, "-c", 2)):
        broker.run("work", "t.X", "--exec", "cat", *wrong, status=1)


def a_short_batch_does_not_overtake_full_ones_that_arrived_with_it(scratch):
    broker = Broker(scratch / "data")
    for payload in "abcdefg":
        submit(broker, "t.X", payload)

    options = ("--batch", 2, "--batch-wait", "1ms", "--prefetch", 10, "--lines")
    seen = scratch / "seen"
    seen.touch()
    broker.worker("t.X", f"tee -a {seen}; sleep 0.01", *options)
    wait_until(lambda: len(seen.read_text().split()) == 7, "all tasks have run")
    equal(seen.read_text().split(), list("abcdefg"), "the order")


def a_batch_waits_for_a_payload_that_is_being_downloaded(scratch):
    broker = Broker(scratch / "data")
    (scratch / "large").write_text("x" * 3_000_000)
    tasks = [submit(broker, "t.X", "small"), broker.ask("submit", "t.X", "--file", scratch / "large", "--retention", "1h")["id"]]
    program = 'cut -c 1 | sed "s/$/$HILLOCK_TASK_COUNT/"'
    equal(broker.worker("t.X", program, "--batch", 2, *HOUR, "--lines", "--count", 2).end(), 0, "its end")
    equal(outcomes(broker, tasks), [("done", "s2"), ("done", "x2")], "the outcomes")


def a_program_is_stopped_only_when_no_task_of_its_batch_is_wanted(scratch):
    broker = Broker(scratch / "data", cancel_grace="1m")
    gate = scratch / "gate"
    waits = f"echo task $id >&3; echo progress 0.5 >&3; until [ -e {gate} ]; do sleep 0.01; done; rm {gate}; say 1 stopped"
    worker = broker.worker("t.X", OBEYS, "--batch", 2, *HOUR)
    for cancelled, want in ((1, ["cancelled", "done"]), (2, ["cancelled", "cancelled"])):
        tasks = [submit(broker, "t.X", words) for words in (waits, "say 0 ok")]
        wait_until(lambda first=tasks[0]: show(broker, first).get("progress") == 0.5, "the batch runs")
        broker.run("task", "cancel", *tasks[:cancelled])
        if cancelled == 1:
            gate.touch()
        equal([state for state, _ in outcomes(broker, tasks)], want, f"{cancelled} cancelled")
    waiting = submit(broker, "t.X", "say 0 late")
    wait_until(lambda: show(broker, waiting)["state"] == "leased", "it waits for a batch")
    equal(worker.end(signal.SIGTERM), 0, "its end")
    wait_until(lambda: show(broker, waiting)["state"] == "ready", "it is requeued")


def a_program_pauses_its_flow_key_without_losing_an_attempt(scratch):
    broker = Broker(scratch / "data")
    task = submit(broker, "t.X", "", "--flow-key", "acme", "--cost", 7)
    program = '[ $HILLOCK_ATTEMPT = 2 ] || { echo pause-key 20ms >&3; exit 1; }; printf "$HILLOCK_TASK_FLOW_KEY $HILLOCK_TASK_COST"'
    worker = broker.worker("t.X", program, "--count", 1)
    equal(worker.end(), 0, "its end")
    contains(worker.text, "its flow key is paused for 20 ms")
    equal(outcomes(broker, [task]), [("done", "acme 7")], "its outcome")


def children_of_a_program_inherit_from_its_task(scratch):
    broker = Broker(scratch / "data")
    child = f"{HILLOCK} --server {broker.url} submit t.Child --wait -o raw"
    broker.worker("t.Child", 'printf "$HILLOCK_TASK_ID $HILLOCK_TASK_PARENT/$HILLOCK_TASK_FLOW_KEY/$HILLOCK_TASK_PRIORITY "')
    task = submit(broker, "t.Parent", "", "--flow-key", "acme", "--priority", 9)
    stale = "HILLOCK_TASK_CONTEXT=${HILLOCK_TASK_CONTEXT%%:*}:1:5:acme"
    broker.worker("t.Parent", f"{child}; {child} --inherit-priority --flow-key own; {child} --no-inherit; {stale} {child}")
    words = outcomes(broker, [task])[0][1].split()
    equal(words[1::2], ["0/acme/4", "0/own/9", "0//4", "0/acme/4"], "what the children got")
    equal([show(broker, child).get("parent") for child in words[::2]], [task, task, None, None], "their parents")


def only_a_named_parent_stops_its_children(scratch):
    broker = Broker(scratch / "data")
    child = f"{HILLOCK} --server {broker.url} submit t.Child"
    broker.worker("t.Parent", f"{child}; {child} --parent $HILLOCK_TASK_ID --retention 1h; exec sleep 600")
    for stop in ("cancel", "--tree"), ("interrupt",):
        task = submit(broker, "t.Parent", "")
        wait_until(lambda: len(broker.ask("task", "tree", task)) == 3, "it has two children")
        broker.run("task", *stop, task)
        equal([show(broker, task + number)["state"] for number in (1, 2)], ["ready", "cancelled"], f"the children after {stop[0]}")
        equal(outcomes(broker, [task])[0][0], "cancelled", "the parent")


def a_program_waits_for_a_group_or_a_duplicate_at_a_full_limit(scratch):
    broker = Broker(scratch / "data")
    broker.run("queue", "create", "t.X", "--key-concurrency", 1)
    child = f"{HILLOCK} --server {broker.url} submit t.X"
    wait = "--wait -o raw --payload 'printf end'"
    group = submit(broker, "t.X", f"printf 'true\\ntrue\\n' | {child} --lines --group g >/dev/null; {child} --after-group g {wait}",
                   "--flow-key", "a")
    same = submit(broker, "t.X", f"{child} --key k {wait}", "--flow-key", "b")
    submit(broker, "t.X", "printf end", "--flow-key", "b", "--key", "k")
    broker.worker("t.X", 'eval "$(cat)"', "--concurrency", 4)
    equal(outcomes(broker, [group, same]), [("done", "end")] * 2, "the parents")


def prefetched_tasks_go_back_when_their_key_is_paused(scratch):
    broker = Broker(scratch / "data")
    tasks = [submit(broker, "t.X", "", "--flow-key", key) for key in "aaab"]
    program = f"[ $HILLOCK_TASK_ID.$HILLOCK_ATTEMPT != {tasks[0]}.1 ] || {{ echo pause-key 1h >&3; exit 1; }}"
    broker.worker("t.X", program, "--prefetch", 3)
    equal(outcomes(broker, tasks[3:])[0][0], "done", "the task of the other key")
    wait_until(lambda: [show(broker, task)["state"] for task in tasks[1:3]] == ["ready"] * 2, "the prefetched tasks are back")
    broker.run("queue", "resume", "t.X")
    equal([state for state, _ in outcomes(broker, tasks[1:3])], ["done"] * 2, "the tasks after the pause")


main([each_task_of_a_batch_gets_its_own_answer, a_batch_that_fails_is_retried_task_by_task, lines_are_payloads_and_results,
      a_batch_waits_for_a_payload_that_is_being_downloaded, a_program_is_stopped_only_when_no_task_of_its_batch_is_wanted,
      a_program_pauses_its_flow_key_without_losing_an_attempt, children_of_a_program_inherit_from_its_task,
      only_a_named_parent_stops_its_children, a_program_waits_for_a_group_or_a_duplicate_at_a_full_limit,
      prefetched_tasks_go_back_when_their_key_is_paused, a_short_batch_does_not_overtake_full_ones_that_arrived_with_it])
