"""Flow control, batches, child tasks and the history in Python, against a broker and in child processes.

Usage: run.py long_py_flow BUILD_DIR [TEST...]"""

import datetime
import os
import pathlib
import signal

from broker import WAIT_S, Broker, contains, equal, main, wait_until
from flow_cases import CASES, NEVER, on, results
from package import hillock, raises
from pooled import command, with_broker


def kinds(task):
    return {reason.kind for reason in task.why()}


@with_broker(cancel_grace="1m")
def batches_run_in_child_processes(_):
    command("flow_app", "--processes", 2).wait_for("flow serves ")
    lengths, doubled = hillock.find("flow", "lengths"), hillock.find("flow", "doubled", returns=bytes)
    for odd, code, size in (b"", "PERMANENT", 4), (b"crash", "INTERNAL", 1), (b"hold", "", 4):
        tasks = [lengths.submit(item) for item in (b"a", odd, b"bc", b"def")]
        if not code:
            wait_until(lambda: os.path.exists("holding"), "the call of the handler")
            tasks[1].cancel()
        equal(results([tasks[0], *tasks[2:]]), [[1, size], [2, size], [3, size]], f"the neighbours of {odd}")
        if code:
            with raises(code):
                tasks[1].result(WAIT_S)
    items = [os.urandom(1_200_000), b"a"]
    equal(doubled.map(items) == [2 * item for item in items], True, "a batch with a blob")


@with_broker(cancel_grace="1h")
def a_member_is_cancelled_before_a_child_has_taken_its_batch(_):
    supervisor = command("flow_app", "--processes", 1)
    supervisor.wait_for("flow serves ")
    threads = pathlib.Path(f"/proc/{supervisor.process.pid}/task").iterdir()
    children = [int(pid) for thread in threads for pid in (thread / "children").read_text().split()]
    lengths = hillock.find("flow", "lengths")

    for child in children:
        os.kill(child, signal.SIGSTOP)
    tasks = [lengths.submit(item) for item in (b"a", b"hold", b"bc", b"def")]
    wait_until(lambda: tasks[1].state == "started", "the start")
    tasks[1].cancel()
    for child in children:
        os.kill(child, signal.SIGCONT)

    equal([length for length, _ in results([tasks[0], *tasks[2:]])], [1, 2, 3], "its neighbours")


@with_broker()
def parents_in_child_processes_do_not_deadlock(broker):
    with hillock.blocking.Client(broker.url) as client:
        client.set_queue("flow.tree", key_concurrency=1, fair="key")
        command("flow_app", "--processes", 2).wait_for("flow serves ")
        tree = hillock.find("flow", "tree")
        parents = [tree.options(flow_key="ab"[number % 2]).submit(1) for number in range(30)]
        for number, (child, key) in enumerate(results(parents)):
            equal((client.show(child).parent, key), (parents[number].id, "ab"[number % 2]), "a child")
        tree.options(flow_key="throttled").submit(0)
        wait_until(lambda: client.flow_keys("flow.tree", "throttled")[0].paused_until, "the pause")
        equal("key_pause" in kinds(tree.options(flow_key="throttled").submit(0)), True, "why a task of the key waits")


@with_broker(cancel_grace="1h")
def a_cancelled_parent_in_a_child_process_stops_waiting(broker):
    command("flow_app", "--processes", 2, "--cancel-grace", 3600).wait_for("flow serves ")
    impatient = hillock.find("flow", "impatient").options(latest="k", cancel_running=True)
    impatient.submit(True)
    with hillock.blocking.Client(broker.url) as client:
        wait_until(lambda: client.search(type="flow.unserved").tasks, "the child, which a map submits from inside its wait")
    equal(impatient.submit(False).result(WAIT_S), "done", "the replacement")


def waiting_for_a_batch_does_not_count_against_the_attempt_timeout(site):
    work = site.app.batch(2, wait=4, name="work", attempt_timeout=3, max_attempts=1)(lambda items: items)
    site.serve()
    equal(work.submit(1).result(WAIT_S), 1, "the result")


def why_and_demand_follow_the_limits(site):
    work = site.app.register(lambda: site.hold(), name="work", concurrency=4, flow_key="a")
    equal(site.client.demand("f.work"), hillock.Demand(0, 0, 0, {}), "an unused queue")
    site.client.set_queue("f.work", key_concurrency=2)
    tasks = [work.submit() for _ in range(5)]
    work.options(flow_key="b", require="gpu == 1").submit()
    equal(site.client.demand("f.work"), hillock.Demand(3, 3, 0, {"": 2, "gpu == 1": 1}), "without a worker")
    equal(site.client.demand(work, params={"gpu": 2}).total, 2, "for another kind of worker")
    site.serve()
    wait_until(lambda: site.client.demand("f.work").running == 2, "the start")
    contains(next(reason.text for reason in tasks[4].why() if reason.kind == "key_concurrency"), "2")
    equal([(key.running, key.waiting) for key in site.client.flow_keys("f.work", "a")], [(2, 3)], "the key")
    site.client.set_key_limit("f.work", "a", rate="10/min", burst=2, weight=3)
    equal(site.client.limits("f.work").exceptions, [hillock.KeyLimit("a", None, "10/min", 2, 3)], "an exception")
    site.client.set_key_limit("f.work", "a")
    equal(site.client.limits("f.work").exceptions, [], "after its removal")
    replaced, newer = (work.options(latest="k", delay=NEVER).submit() for _ in range(2))
    equal([reason.task for reason in replaced.why() if reason.kind == "settled"], [newer.id], "a replaced task")


def the_history_is_searched_newest_first(site):
    work = site.app.register(lambda value: 1 / value, name="work", max_attempts=1)
    site.client.set_queue("f.work", history=NEVER, history_payload="all")
    site.serve()
    tasks = [work.options(key=f"k{value}", flow_key="ab"[value % 2], headers={"order": str(value)}).submit(value) for value in range(5)]
    wait_until(lambda: all(task.ready() for task in tasks), "the ends")
    for filters, places in (({}, [4, 3, 2, 1, 0]), ({"flow_key": "b"}, [3, 1]), ({"header": "order=2"}, [2]), ({"key": "k4"}, [4]),
                            ({"state": "dead", "code": "internal", "error": "division"}, [0]), ({"until": NEVER}, []),
                            ({"since": datetime.timedelta(hours=1), "type": "f.*", "limit": 2}, [4, 3]), ({"worker": "nobody"}, [])):
        equal([one.id for one in site.client.search(queue="f.work", **filters).tasks], [tasks[at].id for at in places], str(filters))
    first = site.client.search(queue="f.work", limit=3)
    equal([one.id for one in site.client.search(queue="f.work", cursor=first.cursor).tasks], [tasks[1].id, tasks[0].id], "the next page")
    equal(first.history_from.tzinfo, datetime.timezone.utc, "how far back it reaches")
    done, dead = site.client.show(tasks[2], data=True), tasks[0].show()
    equal((done.payload, done.result, done.options["headers"]), (b'{"$args":[2]}', b"0.5", {"order": "2"}), "a task with its data")
    equal((dead.code, dead.payload, [one.text for one in dead.failures]), ("INTERNAL", None, [dead.error]), "a dead letter")


def a_step_of_a_chain_is_rerun_with_a_corrected_argument(site):
    zero = site.app.register(lambda: 0, name="zero")
    inverse = site.app.register(lambda x, top=1: top / x, name="inverse", max_attempts=1)
    site.serve()
    for correct in lambda step: step.rerun(4), lambda step: inverse.task(site.client.rerun(step, b'{"x": 8,\n"top": 2}')):
        with raises("INTERNAL", "ZeroDivisionError"):
            (step := (zero.s() | inverse.s()).submit()).result(WAIT_S)
        equal(correct(step).result(WAIT_S), 0.25, "the result")


def tasks_are_rerun_moved_dropped_and_erased(site):
    @site.app.register(max_attempts=1)
    def kind(value):
        if not value:
            raise hillock.Permanent("nothing")
        return type(value).__name__
    client = site.client
    client.set_queue("f.kind", history=NEVER, history_payload="all")
    client.set_queue("other")
    waiting = kind.submit(1)
    equal(client.show(client.move(waiting, "other").done[waiting.id]).queue, "other", "a moved task")
    site.serve()
    delayed = kind.options(delay=NEVER).submit((1, 2))
    client.run_now(delayed)
    equal(delayed.result(WAIT_S), "tuple", "a delayed task")
    equal(results([delayed.rerun(), delayed.rerun([1]), delayed.rerun({1})]), ["tuple", "list", "set"], "reruns")
    equal(delayed.rerun(bytes(1_200_000)).result(WAIT_S), "bytes", "a rerun with a blob")
    dead = [kind.submit(0) for _ in range(3)]
    wait_until(lambda: all(task.ready() for task in dead), "the dead letters")
    changes = client.drop_dead([dead[0], delayed])
    equal((list(changes.done), list(changes.refused)), ([dead[0].id], [delayed.id]), "one dead letter")
    equal(list(client.drop_dead(client.search(state="dead")).done), [task.id for task in dead[1:]], "those of a search")
    equal(client.erase(delayed).refused, {}, "the erasure")
    record = client.show(delayed, data=True)
    equal((record.erased, record.payload, record.result), (True, None, None), "an erased task")
    with raises("NOT_FOUND"):
        client.rerun(1 << 40)


if __name__ == "__main__":
    on_broker = (*CASES, waiting_for_a_batch_does_not_count_against_the_attempt_timeout, why_and_demand_follow_the_limits,
                 the_history_is_searched_newest_first, tasks_are_rerun_moved_dropped_and_erased,
                 a_step_of_a_chain_is_rerun_with_a_corrected_argument)
    main([*(on(lambda scratch: Broker(scratch / "data", heartbeat="10s", cancel_grace="1m").url, case) for case in on_broker),
          a_member_is_cancelled_before_a_child_has_taken_its_batch,
          a_cancelled_parent_in_a_child_process_stops_waiting, batches_run_in_child_processes, parents_in_child_processes_do_not_deadlock])
