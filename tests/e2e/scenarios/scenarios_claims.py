"""A worker keeps its young tasks over a crash of the broker: the rules of the claim on the wire, and what the operator sees.

Usage: run.py scenarios_claims BUILD_DIR [TEST...]"""

import pathlib
import signal
import time

from broker import contains, equal, main, offline, wait_until
from cluster import Cluster
from rules import Client, World, code, spec, specs
from wire import SIGNALS

PATIENT = {"claim_wait": "30s"}
SERVE = 2  # the bit of that verb


def come_back(w: World, old: Client, held: list[dict], service: str = "t", **hello: object) -> Client:
    client = w.client(session=old.session, resume=True, **hello)
    client.entries({"service": service, "credit": 0}, held=held, complete=True)
    return client


def store_format(w: World) -> str:
    return next(line for line in (w.data / "identity").read_text().splitlines() if line.startswith("format"))


def add_principals(w: World, **vnets: str) -> dict[str, str]:
    """Returns their tokens, and that of the administrator ops."""
    tokens: dict[str, str] = {}
    for name, vnet in {"ops": "*", **vnets}.items():
        made = spec("AccessInfo", vnets=[vnet], with_token=True, admin=name == "ops")
        tokens[name] = specs(w.client(token=tokens.get("ops", "")).do("PrincipalAdd", name, spec=made), "AccessInfo")[0]["secret"]
    return tokens


def a_young_task_stays_with_its_worker_also_after_a_checkpoint(scratch: pathlib.Path) -> None:
    w = World(scratch, PATIENT)
    worker = w.client().work(credit=1)
    w.client().put(count=2, max_attempts=1)
    ref = worker.ref()
    w.broker.run("queue", "create", "elsewhere")
    w.broker.run("checkpoint")
    w.restart()

    other = w.client().work()
    other.no_task()
    contains(w.broker.run("task", "why", ref["task"]), "waits for workers that may be running tasks of this queue")
    contains(w.broker.run("task", "move", ref["task"], "--target", "elsewhere", status=5).stderr, "may be running")

    worker = come_back(w, worker, [ref])
    equal(other.ref()["task"], ref["task"] + 1, "the task that the other worker gets")
    equal(worker.settle("Complete", ref), ("OK", "Done"), "the result")
    w.broker.wait_for("leases=1 missing_workers=0")
    equal(w.broker.ask("stats")["takeover_claimed_leases_total"], 1, "the claimed leases")


def a_claimed_task_keeps_its_attempt_timeout(scratch: pathlib.Path) -> None:
    w = World(scratch, PATIENT)
    worker = w.client().work(credit=1)
    w.client().put(execution_ms=200, max_attempts=1)
    ref = worker.ref()
    w.restart()

    worker = come_back(w, worker, [ref])
    worker.report("Start", ref)
    equal(w.client().outcome(ref["task"])[:2], ("Dead", "TIMEOUT"), "its end")


def a_missing_worker_holds_back_only_the_old_tasks_of_its_queue(scratch: pathlib.Path) -> None:
    w = World(scratch, {"claim_wait": "2s"})
    producer, missing = w.client(), w.client().work(credit=1)
    old, unrelated = producer.put(), producer.put("u")
    ref = missing.ref()
    began = time.monotonic()
    w.restart()

    worker, young = w.client(), w.client().put()
    equal((worker.work().ref()["task"], w.client().work("u").ref()["task"]), (young, unrelated), "the tasks that do not wait")
    equal(worker.ref()["task"], old, "the withheld task")
    equal(time.monotonic() - began >= 2, True, "it has waited for claim_wait")
    w.broker.wait_for("missing_workers=1")
    equal(w.broker.ask("stats")["takeover_missing_workers_total"], 1, "the missing workers")
    equal(come_back(w, missing, [ref]).signal(), SIGNALS["LeaseLost"], "what the late worker gets")


def a_partial_list_gives_up_nothing(scratch: pathlib.Path) -> None:
    w = World(scratch, PATIENT)
    worker = w.client().work(credit=3)
    w.client().put(count=3)
    first, second, third = (worker.ref() for _ in range(3))
    w.restart()

    worker = w.client(session=worker.session, resume=True)
    worker.entries({"credit": 1}, held=[first], partial=True)
    equal(worker.settle("Complete", first), ("OK", "Done"), "the result of the listed task")
    w.client().work().no_task()

    worker.entries({"credit": 1}, held=[second], partial=True)
    worker.entries({"credit": 1})
    equal(worker.settle("Complete", second), ("OK", "Done"), "the result of the task that was listed later")
    w.broker.wait_for("leases=2 missing_workers=0")
    wait_until(lambda: w.broker.ask("task", "show", third["task"])["state"] == "leased", "the delivery of the third task")


def a_worker_that_never_ends_its_list_is_enrolled_again(scratch: pathlib.Path) -> None:
    w = World(scratch, {"claim_wait": "2s"})
    worker = w.client().work(credit=1)
    w.client().put()
    worker.settle("Complete", worker.ref())
    w.restart()

    worker = w.client(session=worker.session, resume=True)
    worker.entries({"credit": 1}, partial=True)
    w.client().put()
    ref = worker.ref()
    w.broker.wait_for("missing_workers=1")

    w.restart()
    equal(come_back(w, worker, [ref]).settle("Complete", ref), ("OK", "Done"), "the result after the next crash")


def nobody_waits_for_a_worker_that_has_left_or_after_a_planned_stop(scratch: pathlib.Path) -> None:
    w = World(scratch, PATIENT)
    w.client().put()
    for leave in "goodbye", "withdraw", "stop":
        worker = w.client().work(credit=1)
        equal(worker.settle("Release", worker.ref())[0], "OK", "the release")
        if leave == "goodbye":
            worker.send("GOODBYE")
            worker.ends()
        elif leave == "withdraw":
            worker.entries()
            time.sleep(1.5)  # the broker looks after a second
        w.client().put("synced")
        w.restart(signal.SIGTERM if leave == "stop" else signal.SIGKILL)
        equal("waits for workers" in w.broker.run("task", "why", 1), False, f"a wait after the worker's {leave}")


def nobody_claims_a_task_that_it_may_not_serve(scratch: pathlib.Path) -> None:
    w = World(scratch, PATIENT)
    tokens = add_principals(w, ann="lab", bob="far")
    ann, bob, ops = ({"token": tokens[name], "vnet": vnet} for name, vnet in (("ann", "lab"), ("bob", "far"), ("ops", "lab")))
    w.client(**bob).put()
    neighbour = w.client(**bob).work(credit=1)
    neighbour.ref()

    w.client(**ops).put("secret", queue="t")
    worker = w.client(**ann).work(credit=1)
    ref = worker.ref()
    w.restart()

    equal(come_back(w, neighbour, [ref], **bob).signal(), SIGNALS["LeaseLost"], "the claim of another namespace")
    (stranger := w.client(**ann)).entries({"credit": 0}, held=[ref])
    equal(stranger.signal(), SIGNALS["LeaseLost"], "the claim of a session that has not served it")
    w.client(**ops).do("RuleAdd", "ann", spec=spec("AccessInfo", target="secret", vnet="lab", verbs=SERVE, deny=True))
    equal(come_back(w, worker, [ref], **ann).signal(), SIGNALS["LeaseLost"], "the claim after a rule has denied the type")


def a_child_is_accepted_before_its_parent_is_listed(scratch: pathlib.Path) -> None:
    w = World(scratch, PATIENT)
    worker = w.client().work(credit=1)
    parent = w.client().put()
    worker.ref()
    w.restart()

    equal(code(w.client().offer("child", parent=parent)), "WRONG_STATE", "the child of another session")
    child = w.client(session=worker.session, resume=True).put("child", parent=parent)
    equal(w.client().show(child)["parent"], parent, "its parent")


def an_at_most_once_task_that_never_arrived_is_delivered(scratch: pathlib.Path) -> None:
    w = World(scratch, PATIENT)
    worker = w.client().work(credit=1)
    task = w.client().put(redelivery=1)
    worker.ref()  # as if the crash had swallowed it
    w.restart()

    equal(come_back(w, worker, []).work().ref()["task"], task, "the task that comes")


def a_lost_task_does_not_name_a_worker_that_returned_beside_its_own(scratch: pathlib.Path) -> None:
    w = World(scratch, PATIENT)
    owner, task = w.client().work(credit=1), w.client().put(redelivery=1)
    owner.ref()
    others = [w.client().work("u") for _ in range(2)]
    w.restart()
    owner = w.client(session=owner.session, resume=True)
    before, after = (w.client(session=other.session, resume=True, client="bystander") for other in others)

    w.broker.process.send_signal(signal.SIGSTOP)  # so that it reads these frames in one turn, in whichever order
    wait_until(lambda: " T " in pathlib.Path(f"/proc/{w.broker.process.pid}/stat").read_text(), "the broker is paused")
    before.send("SERVE", correlation=9, entries=[], held=[])
    owner.send("SERVE", correlation=9, entries=[])
    after.send("SERVE", correlation=9, entries=[], held=[])
    w.broker.process.send_signal(signal.SIGCONT)

    wait_until(lambda: w.client().state(task) == "Lost", "the task is lost")
    equal(w.broker.ask("task", "show", task)["reason"], "its worker was lost", "the reason")


def without_a_wait_the_format_stays(scratch: pathlib.Path) -> None:
    w = World(scratch, {"claim_wait": "0"})
    task = w.client().put()
    w.client().work().ref()
    w.restart()
    equal((w.client().work().ref()["task"], store_format(w) != "format 6"), (task, True), "the task comes again, in the old format")

    w.settings |= PATIENT
    w.restart()
    w.client().work()
    wait_until(lambda: store_format(w) == "format 6", "the first worker raises the format")


def keeps_a_roster_without_one_node(cluster: Cluster) -> None:
    """The leader has not heard from that node since its own start, so it cannot know its version."""
    began = cluster.scratch / "began"
    cluster.whole()
    cluster.fill("t.Long", 1)
    cluster.end("abc")

    cluster.start("ab")
    worker = cluster.beside("work", "t.Long", "--exec", f"touch {began}; exec sleep 600")
    wait_until(began.exists, "the task runs")
    worker.process.send_signal(signal.SIGSTOP)
    cluster.end("ab")

    cluster.start("ab")
    wait_until(lambda: "withheld" in cluster.said("a") + cluster.said("b"), "the new leader waits for the worker")
    worker.process.send_signal(signal.SIGCONT)
    wait_until(lambda: "missing_workers=0" in cluster.said("a") + cluster.said("b"), "the worker is back")


def a_new_cluster_keeps_a_roster_without_one_node(scratch: pathlib.Path) -> None:
    keeps_a_roster_without_one_node(Cluster(scratch, **PATIENT).start())


def a_recovered_cluster_keeps_a_roster_without_one_node(scratch: pathlib.Path) -> None:
    cluster = Cluster(scratch, **PATIENT).start()
    cluster.whole()
    cluster.fill("t.Kept", 1)
    cluster.end("abc")

    cluster.wipe("bc")
    equal(offline("recover", scratch / "a").returncode, 0, "the recovery")
    keeps_a_roster_without_one_node(cluster.start())


def a_namespace_is_paused_only_after_the_wait_for_its_workers(scratch: pathlib.Path) -> None:
    w = World(scratch, {"claim_wait": "2s", "cell": "a"})
    worker = w.client(vnet="shop").work(credit=1)
    w.client(vnet="shop").put()
    worker.ref()
    began = time.monotonic()
    w.restart()

    w.broker.run("namespace", "pause", "shop", "--to", "b")
    equal(time.monotonic() - began >= 2, True, "it has waited for claim_wait")


def an_at_most_once_task_without_a_logged_lease_cannot_be_claimed(scratch: pathlib.Path) -> None:
    w = World(scratch, PATIENT)
    worker = w.client().work(credit=1)
    w.client().put(count=2, redelivery=1)
    ref = worker.ref()
    w.restart()

    invented = {**ref, "task": ref["task"] + 1}
    equal(come_back(w, worker, [ref, invented]).signal(), SIGNALS["LeaseLost"], "the answer to the claim")
    equal(w.client().work().ref()["task"], invented["task"], "the task that another worker gets")


def a_task_that_the_session_may_not_serve_cannot_be_its_parent(scratch: pathlib.Path) -> None:
    w = World(scratch, PATIENT)
    tokens = add_principals(w, ann="lab")
    ann, ops = ({"token": tokens[name], "vnet": "lab"} for name in ("ann", "ops"))
    w.client(**ops).do("RuleAdd", "ann", spec=spec("AccessInfo", target="secret", vnet="lab", verbs=SERVE, deny=True))
    secret, allowed = w.client(**ops).put("secret", queue="t"), w.client(**ops).put()
    worker = w.client(**ann).work(credit=1)
    equal(worker.ref()["task"], allowed, "the task that it gets")
    w.restart()

    worker = w.client(session=worker.session, resume=True, **ann)
    equal(code(worker.offer("child", parent=secret)), "WRONG_STATE", "a child of the denied task")
    equal(w.client(**ops).show(worker.put("child", parent=allowed))["parent"], allowed, "the parent of the other child")


def an_at_most_once_queue_is_withheld_only_after_it_has_delivered_another_kind_of_task(scratch: pathlib.Path) -> None:
    w = World(scratch, PATIENT)
    w.broker.run("queue", "create", "t", "--redelivery", "never")
    missing = w.client().work(credit=1)
    first = w.client().put(count=2)
    missing.ref()
    w.restart()

    worker = w.client().work(credit=2)
    once = worker.ref()
    equal(once["task"], first + 1, "the task that does not wait")
    w.client().put(redelivery=2)
    ref = worker.ref()
    w.restart()

    w.client().work().no_task()
    equal(come_back(w, worker, [once, ref]).settle("Complete", ref), ("OK", "Done"), "the result of the young task")


main([a_young_task_stays_with_its_worker_also_after_a_checkpoint, a_claimed_task_keeps_its_attempt_timeout,
      a_missing_worker_holds_back_only_the_old_tasks_of_its_queue, nobody_waits_for_a_worker_that_has_left_or_after_a_planned_stop,
      a_partial_list_gives_up_nothing, a_worker_that_never_ends_its_list_is_enrolled_again,
      nobody_claims_a_task_that_it_may_not_serve, a_child_is_accepted_before_its_parent_is_listed,
      an_at_most_once_task_that_never_arrived_is_delivered, without_a_wait_the_format_stays,
      a_namespace_is_paused_only_after_the_wait_for_its_workers, a_lost_task_does_not_name_a_worker_that_returned_beside_its_own,
      an_at_most_once_task_without_a_logged_lease_cannot_be_claimed,
      a_task_that_the_session_may_not_serve_cannot_be_its_parent,
      a_new_cluster_keeps_a_roster_without_one_node, a_recovered_cluster_keeps_a_roster_without_one_node,
      an_at_most_once_queue_is_withheld_only_after_it_has_delivered_another_kind_of_task])
