"""How operators watch and repair tasks with steps: retries, resets, races, failing steps and messages. Usage: BUILD_DIR [TEST...]"""

import json
import pathlib
import signal
from typing import Any

from broker import Broker, contains, equal, main
from gateway import Gateway
from prometheus import HTTP, scrape
from rules import Client, World, code
from rules_admin import VERBS, Realm
from rules_steps import STEPS, begin, journal, lease, record, send, suspend
from step_entries import NO_DEADLINE, step_entry
from wire import CODES

HOUR_MS = 3_600_000
STEPS_2 = STEPS | 131072
PERMANENT, TRANSIENT = CODES["PERMANENT"], CODES["TRANSIENT"]
KEEP = {"history": "1h", "failure_history": "1h"}

CHARGE, REFUND = step_entry("Run", "charge", b"1"), step_entry("Run", "refund", b"1")
SHIP_FAILS = step_entry("Run", "ship", b"no stock", "Failed", code=PERMANENT)
SHIP_ERROR = b'StepFailed: step "ship" failed: no stock'


class Run:
    """A task in a queue of its own, whose worker the test plays."""

    count = 0

    def __init__(self, w: World, *entries: bytes, **hello: Any) -> None:
        Run.count += 1
        self.w, self.type = w, f"t{Run.count}"
        self.worker = w.client(features=STEPS_2, **hello).work(self.type)
        self.id = self.worker.put(self.type)
        self.ref = begin(self.worker)
        if entries:
            self.store(*entries)

    def store(self, *entries: bytes) -> None:
        equal(code(record(self.worker, self.ref, *entries)), "OK", "storing entries")

    def dies(self, error: bytes) -> int:
        self.worker.settle("Reject", self.ref, error, **{"class": PERMANENT})
        return self.id

    def submit_child(self, step: str) -> tuple[Client, int]:
        child = self.worker.put(f"{self.type}.{step}", parent=self.id)
        self.store(step_entry("Child", step, ref=child))
        return self.w.client().work(f"{self.type}.{step}"), child

    def show(self) -> dict[str, Any]:
        return self.w.broker.ask("task", "show", self.id)

    def steps(self, *fields: str) -> list[tuple[Any, ...]]:
        return [tuple(step.get(field) for field in fields) for step in self.show().get("steps", [])]


def refusal(w: World, task: int, *options: str, status: int = 5) -> str:
    said = w.broker.run("task", "retry", task, *options, status=status).stderr
    equal(w.broker.ask("task", "show", task)["state"] in ("dead", "cancelled"), True, "a refused task stays as it was")
    return said


def is_retried(w: World, task: int, *options: str) -> None:
    equal(w.broker.ask("task", "retry", task, *options), {"retried": 1, "refused": 0}, f"the retry of task {task}")


def a_retry_that_would_replay_the_failure_is_refused(scratch: pathlib.Path) -> None:
    w = World(scratch, {})
    compensated = Run(w, CHARGE, SHIP_FAILS, REFUND).dies(SHIP_ERROR)
    said = refusal(w, compensated)
    for part in ('step "ship" has failed, and step "refund" began after that', "--from STEP", "task rerun", "--force"):
        contains(said, part)
    refusal(w, Run(w, CHARGE, SHIP_FAILS, REFUND).dies(b"no stock"))
    timed_out = Run(w, step_entry("Receive", "paid", b"paid", "Expired")).dies(b'step "paid" got no message in time')
    contains(refusal(w, timed_out), "has timed out")

    for error in (b'the message of step "first": want int', b'step "first": cannot decode the message'):
        racing = Run(w)
        equal(code(send(racing.worker, racing.id, "pay", b"oops")), "OK", "a message")
        racing.store(step_entry("Race", "first", b"pay", ref=0))
        contains(refusal(w, racing.dies(error)), 'the message of step "first" cannot be decoded')

    is_retried(w, Run(w, CHARGE, SHIP_FAILS).dies(SHIP_ERROR))
    is_retried(w, Run(w, CHARGE, SHIP_FAILS, step_entry("Run", "refund", b"down", "Failed", code=PERMANENT)).dies(SHIP_ERROR))
    is_retried(w, Run(w, CHARGE, SHIP_FAILS, REFUND).dies(b"a bug\n\nException class: KeyError\nwhile handling " + SHIP_ERROR))

    plain = w.client().put("plain")
    w.broker.run("task", "cancel", plain)
    mixed = w.broker.run("task", "retry", compensated, plain, "-o", "json", status=3)
    equal(json.loads(mixed.stdout), {"retried": 1, "refused": 1}, "one of two")

    gateway = Gateway(w.broker.url)
    contains(gateway.ask("POST", f"/v1/tasks/{compensated}/retry", status=409).json["error"]["text"], "force=true if new code handles this")
    equal(gateway.ask("POST", f"/v1/tasks/{compensated}/retry?force=true").json["retried"], 1, "a forced retry")
    gateway.stop()
    is_retried(w, timed_out, "--force")


def a_retry_that_would_replay_the_cancellation_is_refused(scratch: pathlib.Path) -> None:
    w = World(scratch, {})

    def cancelled(*later: bytes) -> int:
        run = Run(w, CHARGE)
        w.broker.run("task", "cancel", run.id)
        run.store(step_entry("Sleep", "rest", state="Cancelled"), *later)
        run.worker.settle("Cancelled", run.ref)
        return run.id

    contains(refusal(w, cancelled(REFUND)), 'step "rest" was cancelled, and step "refund" began after that')
    is_retried(w, cancelled())
    is_retried(w, cancelled(step_entry("Run", "refund", b"down", "Scheduled", HOUR_MS, code=TRANSIENT)))  # it did not finish compensating


def a_parent_is_retried_once_its_child_is(scratch: pathlib.Path) -> None:
    w = World(scratch, {})

    def parent(*later: bytes) -> tuple[Run, Client, int]:
        run = Run(w)
        helper, child = run.submit_child("ship")
        helper.settle("Reject", helper.ref(), b"no stock")
        run.store(step_entry("Wait", "shipped"), *later)
        run.dies(f"child {child} failed (PERMANENT): no stock".encode())
        return run, helper, child

    run, helper, child = parent()
    contains(refusal(w, run.id), f"retry task {child} first")
    is_retried(w, child)
    equal(run.steps("child_state")[0], (None,), "a child that is being retried")
    helper.settle("Reject", helper.ref(), b"no stock")
    contains(refusal(w, run.id), f"retry task {child} first")
    is_retried(w, child)
    helper.settle("Complete", helper.ref(), b"sent")
    equal(run.steps("child_state", "value", "error")[0], ("done", "sent", None), "the latest end of a child")
    is_retried(w, run.id)

    run, helper, child = parent(REFUND)
    is_retried(w, child)
    helper.settle("Complete", helper.ref(), b"sent")
    contains(refusal(w, run.id), 'step "refund" began after that')


def a_reset_names_the_steps_that_run_again(scratch: pathlib.Path) -> None:
    w = World(scratch, {})
    run = Run(w)
    send(run.worker, run.id, "go")
    run.store(step_entry("Run", "check"), CHARGE, step_entry("Receive", "go", b"go", ref=0), SHIP_FAILS, REFUND)
    task = run.dies(SHIP_ERROR)
    contains(refusal(w, task, "--from", "chrage"), 'no step "chrage"; its steps are "check", "charge", "go", "ship", "refund"')
    contains(refusal(w, task, "--from", "charge", "--payload", "1", status=1), "choose one")

    contains(refusal(w, task, "--from", "charge"), 'step "charge" has had its effect')

    equal(w.broker.ask("task", "retry", task, "--from", "charge", "--force")["steps"], ["charge", "go", "ship", "refund"], "the steps")
    shown = run.show()
    equal((run.steps("name"), shown["generation"], "unread_count" in shown), ([("check",)], 1, False), "after the reset")
    run.ref = begin(run.worker)
    contains(w.broker.run("task", "retry", task, "--from", "check", status=5).stderr, f"task {task}")
    run.store(CHARGE)
    run.dies(b"a bug")
    gateway = Gateway(w.broker.url)
    gateway.ask("POST", f"/v1/tasks/{task}/retry?from=refund", status=400)
    answer = gateway.ask("POST", f"/v1/tasks/{task}/retry?from=charge&force").json
    equal(answer, {"retried": 1, "refused": 0, "steps": ["charge"]}, "over HTTP")
    gateway.stop()

    long = Run(w, *(step_entry("Run", f"step {n}") for n in range(5000))).dies(b"a bug")
    contains(refusal(w, long, "--from", "none"), " more")
    contains(w.broker.run("task", "retry", long, "--from", "step 4998", "--force"), "step 4999")


def a_caller_who_may_not_see_the_steps_may_retry(scratch: pathlib.Path) -> None:
    w = World(scratch, {})
    runs = [Run(w, CHARGE, SHIP_FAILS, REFUND) for _ in range(2)]
    first, second = (run.dies(SHIP_ERROR) for run in runs)
    realm = Realm(w, w.client())
    realm.rule("eve", "*", VERBS["see"])
    for name, token in realm.tokens.items():
        (scratch / name).write_text(token)
        (scratch / name).chmod(0o600)

    w.broker.run("task", "retry", first, "--token-file", scratch / "ann", status=5)
    is_retried(w, first, "--token-file", str(scratch / "eve"))
    reset = w.broker.run("task", "retry", second, "--from", "charge", "--force", "--token-file", scratch / "eve", status=None)
    contains(reset.stderr, "not checked")
    equal([entry.kind for entry in journal(realm.ops, second)][-2:], ["Reset", "Redrive"], "the reset")


def races_rounds_and_unread_messages_are_shown_also_from_the_history(scratch: pathlib.Path) -> None:
    w = World(scratch, KEEP)
    run = Run(w, step_entry("Run", "of the first round"))
    equal(code(run.worker.ask("TaskRecord", spec=step_entry("Continue", "continue", b"1"), cursor=1, **lease(run.ref))), "OK", "a round")
    send(run.worker, run.id, "no", b"never read")
    send(run.worker, run.id, "yes", b"gladly")
    helper, child = run.submit_child("ship")
    helper.settle("Complete", helper.ref())
    run.store(step_entry("Race", "answer", b"yes\n", "Scheduled", NO_DEADLINE), step_entry("Race", "answer", b"yes", ref=2),
              step_entry("Race", "first", ref=4), step_entry("Close", "end", state="Expired"),
              step_entry("Race", "again", b"a\nb\n", "Scheduled", NO_DEADLINE))
    suspend(run.worker, run.ref, ("Race", "again"), ("Receive", "a"), ("Receive", "b"), arrivals=3)

    fields = "name", "kind", "topic", "topics", "child"
    want = [("ship", "child", None, None, child), ("answer", "race", "yes", None, None), ("first", "race", None, None, child),
            ("end", "close", None, None, None), ("again", "race", None, ["a", "b"], None)]
    equal((run.steps(*fields), run.steps("value")[1]), (want, ("gladly",)), "the steps")
    equal([row["value"] for row in w.broker.ask("task", "why", run.id)], ["again", "a", "b"], "what it waits for")
    for part in ("topic a; topic b", "left open", "generation 1"):
        contains(w.broker.run("task", "show", run.id), part)

    send(run.worker, run.id, "a")
    run.ref = begin(run.worker)
    run.dies(b"a bug")
    contains(w.broker.run("task", "wait", run.id, status=3).stderr, "2 unread messages")
    w.restart(signal.SIGTERM)
    w.broker.run("dlq", "rm", run.id, "--yes")
    shown = run.show()
    equal((run.steps(*fields), shown["archived"], shown["generation"], shown["unread_count"]), (want, True, 1, 2), "in the history")
    contains(w.broker.run("task", "wait", run.id, status=3).stderr, "2 unread messages")


def running_and_failing_steps_are_shown(scratch: pathlib.Path) -> None:
    w = World(scratch, {"flags": HTTP})
    declined = step_entry("Run", "charge", b"declined", "Scheduled", HOUR_MS, code=TRANSIENT)
    runs = [Run(w, step_entry("Run", "check"), declined) for _ in range(3)]
    first, ids = runs[0], [run.id for run in runs]
    first.worker.report("Progress", first.ref, b"half", progress=500_000)
    first.worker.do("TaskRecord", running="charge\nmail\n", **lease(first.ref))
    equal((first.show()["running_steps"], first.steps("state")[1]), (["charge", "mail"], ("running",)), "the running steps")
    contains(w.broker.run("task", "show", first.id), "mail")

    def findings() -> list[tuple[str, str]]:
        rows = json.loads(w.broker.run("doctor", "--queues", "-o", "json", status=None).stdout)
        return sorted((found["problem"], found["queue"]) for row in rows for found in row.get("findings", []))

    equal(findings(), [], "doctor, while the steps run")
    sleeper = Run(w, step_entry("Sleep", "rest", state="Scheduled", ref=HOUR_MS))
    suspend(sleeper.worker, sleeper.ref, ("Sleep", "rest"), delay_ms=HOUR_MS)
    for run in runs:
        suspend(run.worker, run.ref, ("Run", "charge"), delay_ms=HOUR_MS)
    shown = first.show()
    equal((shown["failing_step"], shown["progress_text"], "running_steps" in shown), ("charge", "half", False), "a suspended task")
    equal(findings(), sorted(("failing_steps", run.type) for run in runs), "doctor")
    contains(w.broker.run("task", "ls"), 'step "charge" has failed')
    equal([row["id"] for row in w.broker.ask("task", "ls", "--failing")], ids, "the list")
    contains(w.broker.run("task", "ls", "--failing", "--state", "dead", status=1).stderr, "--failing")

    gateway = Gateway(w.broker.url)
    for order, want in ("", ids), ("&newest", ids[::-1]):
        page = gateway.ask("GET", f"/v1/tasks?failing&limit=2{order}")
        rest = gateway.ask("GET", f"/v1/tasks?failing&limit=2{order}&cursor={page.headers['X-Next-Cursor']}")
        equal([row["id"] for row in page.json + rest.json], want, "two pages")
    gateway.stop()

    metrics, labels = scrape(w.broker), f'vnet="default",queue="{first.type}"'
    names = [f"failing_steps{{{labels}}}", *(f'step_attempts_total{{{labels},outcome="{outcome}"}}' for outcome in ("done", "failed"))]
    equal(([metrics[f"hillock_queue_{name}"] for name in names], metrics["hillock_tasks_failing_steps"]), ([1, 1, 1], 3), "the metrics")


def a_submission_sends_a_message_and_a_rerun_does_not(scratch: pathlib.Path) -> None:
    w = World(scratch, {})
    c, gateway = w.client(), Gateway(w.broker.url)
    start = "submit", "t", "--unique", "order-17"
    task = w.broker.ask(*start, "--topic", "paid", "--message", "1")["id"]
    equal(w.broker.ask(*start, "--topic", "empty")["id"], task, "the open task")
    equal(gateway.ask("POST", "/v1/submit/t?unique=order-17&topic=http&message=%222%22", b"", 202).json["id"], task, "over HTTP")
    equal([(entry.name, entry.value) for entry in journal(c, task)], [("paid", b"1"), ("empty", b""), ("http", b'"2"')], "the messages")

    for args, cause in ((["submit", "t", "--topic", "a"], "requires unique"), ([*start, "--message", "1"], "--topic"),
                        ([*start, "--topic", "a\n"], "control character"), ([*start, "--topic", "a", "--lines", "-"], "--lines"),
                        ([*start, "--topic", "a", "--message", "x" * 16380], "submit the task first"),
                        ([*start, "--topic", "a", "--message", "x" * 20000], "submit the task first")):
        contains(w.broker.run(*args, status=1).stderr, cause)
    gateway.ask("POST", "/v1/submit/t?topic=a", b"", 400)
    gateway.ask("POST", "/v1/submit/t?unique=u&topic=a", b"1\n2\n", 400, headers={"Content-Type": "application/x-ndjson"})
    gateway.stop()

    worker = w.client().work()
    worker.settle("Reject", worker.ref())
    copy = w.broker.ask("task", "rerun", task)["id"]
    equal((journal(c, copy), b"paid" in bytes(c.show(copy)["head"])), ([], False), "the messages of a rerun")


def an_erased_result_is_not_blamed_on_the_retention(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", queue_retention="0")
    gateway = Gateway(broker.url)
    erased, forgotten = broker.ask("submit", "t", "--retention", "1h")["id"], broker.ask("submit", "t")["id"]
    broker.worker("t", "echo result", "--count", 2, "--quiet").end()
    broker.run("task", "erase", erased, "--yes")

    for task, cause in (erased, "because the task was erased"), (forgotten, "retained_max"):
        texts = [gateway.ask("GET", f"/v1/tasks/{task}/result{wait}", status=410).json["error"]["text"] for wait in ("", "?wait=1m")]
        for text in (*texts, broker.run("task", "wait", task, status=None).stderr):
            contains(text, cause)
            equal("retention" in text, task == forgotten, f"the advice in {text!r}")
    gateway.stop()


if __name__ == "__main__":
    main([a_retry_that_would_replay_the_failure_is_refused, a_retry_that_would_replay_the_cancellation_is_refused,
          a_parent_is_retried_once_its_child_is, a_reset_names_the_steps_that_run_again, a_caller_who_may_not_see_the_steps_may_retry,
          races_rounds_and_unread_messages_are_shown_also_from_the_history, running_and_failing_steps_are_shown,
          a_submission_sends_a_message_and_a_rerun_does_not, an_erased_result_is_not_blamed_on_the_retention])
