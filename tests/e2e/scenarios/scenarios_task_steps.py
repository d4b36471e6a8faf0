"""What operators see of a task with steps, and how they send it messages. Usage: BUILD_DIR [TEST...]"""

import json
import math
import pathlib
import select
import signal
import socket
import subprocess
import time
from typing import Any

from broker import HILLOCK, WAIT_S, Broker, Process, contains, equal, main, wait_until
from cluster import Cluster
from gateway import Gateway
from rules import Client, World, code
from rules_steps import STEPS, begin, journal, record, running, send, suspend
from step_entries import NO_DEADLINE, step_entry
from terminal import run_on_terminal, screen_width
from wire import CODES

HOUR_MS = 3_600_000
ROUNDING_MS = 2  # the broker rounds up its clock, and the time that its turn has taken
TRANSIENT, PERMANENT = CODES["TRANSIENT"], CODES["PERMANENT"]
KEEP = {"history": "1h", "failure_history": "1h"}


def run(broker: Broker, *args: Any, stdin: bytes = b"", status: int = 0) -> tuple[str, str]:
    done = subprocess.run([HILLOCK, "--server", broker.url, *map(str, args)], input=stdin, capture_output=True, timeout=WAIT_S, check=False)
    equal(done.returncode, status, f"the exit code of {args}, which said {done.stderr!r}")
    return done.stdout.decode(), done.stderr.decode()


def store(worker: Client, ref: dict[str, Any], *entries: bytes) -> None:
    equal(code(record(worker, ref, *entries)), "OK", "storing entries")


def steps_of(shown: dict[str, Any], *fields: str) -> list[tuple[Any, ...]]:
    return [tuple(step.get(field) for field in fields) for step in shown.get("steps", [])]


def order(w: World) -> tuple[Client, dict[str, Any], int]:
    """A running task with a step of each kind, and the id of its child."""
    c = w.client()
    worker, ref = running(w, c, key="order-17")
    send(c, ref["task"], "early", b"first")
    send(c, ref["task"], "other\u202e", b"never read")
    child, helper = worker.put("child", parent=ref["task"]), w.client().work("child")
    helper.settle("Reject", helper.ref(), b"out of stock")
    declined = step_entry("Run", "charge", b"declined\x1b[31m\n\nException class: E\ntrace", "Scheduled", 1000, code=TRANSIENT)
    store(worker, ref, declined, declined, step_entry("Run", "charge", b'"paid"', attempt=2), step_entry("Run", "charge", b"late"),
          step_entry("Receive", "greeting", b"early", ref=0), step_entry("Child", "ship", ref=child),
          step_entry("Run", "render", "é".encode() * 300, duration_ms=5000),
          step_entry("Run", "mail", b"no such user " * 30, "Failed", code=PERMANENT),
          step_entry("Sleep", "rest", state="Scheduled", ref=HOUR_MS),
          step_entry("Receive", "approval", b"approval", "Scheduled", NO_DEADLINE))
    return worker, ref, child


def each_step_is_shown_once(scratch: pathlib.Path) -> None:
    w = World(scratch, {})
    worker, ref, child = order(w)
    recorded_ms = math.ceil(time.time() * 1000)
    suspend(worker, ref, ("Sleep", "rest"), ("Receive", "approval"), delay_ms=HOUR_MS, arrivals=3)
    task, shown = ref["task"], w.broker.ask("task", "show", ref["task"])
    equal(steps_of(shown, "name", "kind", "state", "attempts", "code", "value"), [
        ("charge", "run", "done", 2, "TRANSIENT", '"paid"'), ("greeting", "receive", "done", None, None, "first"),
        ("ship", "child", "done", None, "PERMANENT", None), ("render", "run", "done", 1, None, "é" * 100),
        ("mail", "run", "failed", 1, "PERMANENT", None), ("rest", "sleep", "waiting", None, None, None),
        ("approval", "receive", "waiting", None, None, None)], "the steps")
    charge, greeting, ship, render, mail, rest, approval = shown["steps"]
    equal((charge["error"], greeting["topic"], mail["error"][-1]), ("declined\x1b[31m", "early", "…"), "errors and a topic")
    equal((ship["child"], ship["child_state"], ship["error"]), (child, "dead", "out of stock"), "the child")
    equal((render["ended_ms"] - render["started_ms"], render["value_truncated"]), (5000, True), "a long step with a long value")
    equal((rest["ended_ms"], "due_ms" in approval), (0, False), "the open waits")
    assert rest["started_ms"] < rest["due_ms"] - HOUR_MS <= recorded_ms + ROUNDING_MS, rest
    assert abs(rest["started_ms"] - time.time() * 1000) < HOUR_MS, rest
    equal([(m["topic"], m["value"]) for m in shown["unread_messages"]], [("other\u202e", "never read")], "the inbox")

    text = w.broker.run("task", "show", task)
    for part in ("last error TRANSIENT: declined\\x1b[31m", f"task {child} is dead", "other\\u202e", "until 2", "é…"):
        contains(text, part)
    lines = run_on_terminal(w.broker, "task", "show", task, columns=80)[1]
    equal([line for line in lines if screen_width(line) > 80 or "\x1b" in line], [], "lines that do not suit the terminal")
    contains(next(line for line in lines if line.startswith("STEP")), "DETAIL")

    why = w.broker.ask("task", "why", task)
    equal([(row["reason"], row["sentence"][:25]) for row in why],
          [("step", 'it sleeps in step "rest"'), ("step", "it waits for a message wi"), ("step", "it goes on by itself at 2")],
          "the reasons")
    gateway = Gateway(w.broker.url)
    equal(gateway.ask("GET", f"/v1/tasks/{task}").json, shown, "the task over HTTP")
    last = gateway.ask("GET", f"/v1/tasks/{task}?steps=2").json
    equal((last["steps"], last["steps_omitted"]), ([rest, approval], 5), "the last steps")
    gateway.stop()
    plain = w.broker.ask("task", "show", child)
    equal({name: plain[name] for name in plain if "step" in name or "unread" in name}, {"has_steps": False}, "a task without steps")
    equal(w.broker.ask("stats")["tasks_journals"], 1, "the metric")


def a_cancellation_and_a_redrive_are_shown_as_the_handler_sees_them(scratch: pathlib.Path) -> None:
    w = World(scratch, {})
    worker, ref = running(w, w.client())
    task = ref["task"]
    store(worker, ref, step_entry("Sleep", "rest", state="Scheduled", ref=HOUR_MS))
    suspend(worker, ref, ("Sleep", "rest"), delay_ms=HOUR_MS)
    printed, said = run(w.broker, "task", "cancel", task)
    contains(printed, "tasks asked to stop  1")
    contains(said, f"may compensate before it ends; hillock task interrupt {task}")
    contains(w.broker.run("task", "show", task), "cancellation requested at")
    ref = begin(worker)
    store(worker, ref, step_entry("Sleep", "rest", state="Cancelled"), step_entry("Run", "refund", b"down", "Failed", code=PERMANENT))
    worker.settle("Reject", ref, b"down")
    equal(steps_of(w.broker.ask("dlq", "show", task), "name", "state"), [("rest", "cancelled"), ("refund", "failed")], "a dead letter")
    w.broker.run("task", "retry", task)
    shown = w.broker.ask("task", "show", task)
    equal((steps_of(shown, "name"), "cancel_requested_ms" in shown), ([("rest",)], True), "after the retry, which keeps it")
    store(worker, begin(worker), step_entry("Run", "refund", b"1"))
    equal(steps_of(w.broker.ask("task", "show", task), "state", "error"), [("cancelled", None), ("done", None)], "the step, run again")
    plain = w.client().put("plain")
    other = w.client().work("plain")
    other.report("Start", other.ref())
    other.sync()
    printed, said = run(w.broker, "task", "cancel", plain)
    equal(("workers asked to stop  1" in printed, said), (True, ""), "cancelling a task without steps")


def the_history_keeps_steps_without_values(scratch: pathlib.Path) -> None:
    w = World(scratch, KEEP)
    worker, ref, _ = order(w)
    task = ref["task"]
    store(worker, ref, step_entry("Run", "secret name", b"secret value"))
    worker.settle("Reject", ref, b"gave up")
    want = w.broker.ask("task", "show", task)["steps"]
    equal([step["state"] for step in want[5:7]], ["unfinished"] * 2, "the waits of a task that has ended")
    for step in want:
        step.pop("value", None), step.pop("value_truncated", None)
    w.restart(signal.SIGTERM)  # the history must read the journal from the disk, after it was freed
    w.broker.run("dlq", "rm", task, "--yes")
    for how in (signal.SIGKILL, signal.SIGTERM):
        shown = w.broker.ask("task", "show", task)
        equal((shown["steps"], shown["unread_messages_omitted"], shown["archived"]), (want, 1, True), "the steps in the history")
        w.restart(how)
    worker, ref = running(w, w.client())
    store(worker, ref, step_entry("Run", "of a success", b"secret value"))
    worker.settle("Complete", ref)
    w.broker.run("compact")

    def on_disk(text: bytes) -> bool:
        return any(text in path.read_bytes() for path in w.data.glob("history/rows-*"))
    equal((on_disk(b"secret name"), on_disk(b"secret value"), on_disk(b"never read")), (True, False, False), "what the history has")
    equal(on_disk(b"of a success"), True, "a step of a success, whose journal is still in memory")
    w.broker.run("task", "erase", task, "--yes")
    equal("steps" in w.broker.ask("task", "show", task), False, "steps after an erasure")
    w.broker.run("compact")
    equal(on_disk(b"secret name"), False, "a name after an erasure")


def ten_thousand_steps_stay_readable(scratch: pathlib.Path) -> None:
    w = World(scratch, KEEP)
    worker, ref = running(w, w.client())
    task = ref["task"]
    for hundreds in range(100):
        store(worker, ref, *(step_entry("Run", f"s{hundreds * 100 + n}", b"v" * 300) for n in range(100)))
    text = w.broker.run("task", "show", task)
    for part in ("\ns9950 ", "the last 50 of 10000 steps", "--steps 10000"):
        contains(text, part)
    equal(("\ns9949 " in text, w.broker.run("task", "show", task, "--steps", 10000).count(" run ")), (False, 10000), "the rows")
    equal(steps_of(w.broker.ask("task", "show", task), "name"), [(f"s{n}",) for n in range(10000)], "the steps in JSON")
    worker.settle("Reject", ref)
    w.restart(signal.SIGTERM)
    w.broker.run("dlq", "rm", task, "--yes")
    shown = w.broker.ask("task", "show", task)
    equal(steps_of(shown, "name"), [(f"s{n}",) for n in range(shown["steps_omitted"], 10000)], "the last steps in the history")
    assert 1500 < len(shown["steps"]) < 2000, len(shown["steps"])
    contains(w.broker.run("task", "show", task), f"the history has not kept the first {shown['steps_omitted']} steps")


def a_damaged_journal_is_reported(scratch: pathlib.Path) -> None:
    w = World(scratch, KEEP)
    worker, ref = running(w, w.client())
    store(worker, ref, step_entry("Run", "a", b"needle" * 1000))
    worker.settle("Reject", ref)
    for _ in range(20):
        w.client().put("filler", payload=bytes(1 << 20))
    w.restart(signal.SIGTERM)
    segment = w.data / "seg-00000001.log"
    with segment.open("r+b") as file:
        file.seek(segment.read_bytes().index(b"needle") + 3000)
        file.write(b"!")
    for _ in ("in the log", "in the history"):
        printed, said = run(w.broker, "task", "show", ref["task"], "-o", "json", status=3)
        contains(json.loads(printed)["steps_error"], "read")
        contains(said, "cannot show all steps")
        w.broker.run("dlq", "rm", ref["task"], "--yes", status=None)


def messages_come_from_the_command_and_over_http(scratch: pathlib.Path) -> None:
    w = World(scratch, {"blob_threshold": "1MiB"})
    c, gateway = w.client(), Gateway(w.broker.url)
    task, large = c.put(key="order-17"), b"x" * (512 * 1024 + 1)
    (scratch / "file").write_bytes(b"from a file")
    run(w.broker, "task", "send", task, "approval", "--payload", '"yes"')
    run(w.broker, "task", "send", task, "file", "--file", scratch / "file")
    run(w.broker, "task", "send", "--type", "t", "--key", "order-17", "piped", "-", stdin=large[1:])
    for _ in range(2):
        equal(w.broker.ask("task", "send", task, "once", "--message-key", "k"), {"id": task}, "the reply")
        gateway.ask("POST", f"/v1/tasks/{task}/send?topic=http", b"1", headers={"Idempotency-Key": "h"})
        equal(gateway.ask("POST", "/v1/tasks/send?topic=twice&type=t&key=order-17", b"2").json, {"id": task}, "the reply")
    equal([(entry.name, entry.value) for entry in journal(c, task)],
          [("approval", b'"yes"'), ("file", b"from a file"), ("piped", large[1:]), ("once", b""), ("http", b"1"), ("twice", b"2"),
           ("twice", b"2")], "the messages")
    run(w.broker, "task", "send", task, "large", "-", stdin=large)
    gateway.ask("POST", f"/v1/tasks/{task}/send?topic=large", large + b"y")
    blobs = [message["value"]["blob"] for message in w.broker.ask("task", "show", task)["unread_messages"][-2:]]
    equal([gateway.ask("GET", f"/v1/blobs/{blob}/get").body for blob in blobs] == [large, large + b"y"], True, "the blobs")

    for args, status, cause in (([task], 1, "topic"), ([task, "a", "b"], 1, "--payload"), ([task, "a", "--key", "k"], 1, "--message-key"),
                                ([task, "a", "-", "-p", "x"], 1, "choose one"), ([task, "a\n"], 1, "control character"),
                                ([999, "a"], 2, "not found"), (["--type", "t", "--key", "none", "a"], 2, "idempotency key")):
        contains(run(w.broker, "task", "send", *args, status=status)[1], cause)
    for path, status in ((f"{task}/send", 400), ("x/send?topic=a", 400), ("send?topic=a&type=t", 400), ("999/send?topic=a", 404)):
        gateway.ask("POST", f"/v1/tasks/{path}", b"x", status)
    for _ in range(800):
        send(c, task)
    contains(run(w.broker, "task", "send", task, "a")[1], "of at most 1000 unread")
    contains(gateway.ask("POST", f"/v1/tasks/{task}/send?topic=a").json["warning"], "of at most 1000 unread")
    w.broker.run("task", "cancel", task)
    contains(run(w.broker, "task", "send", task, "a", status=5)[1], "already finished")
    gateway.ask("POST", f"/v1/tasks/{task}/send?topic=a", b"x", 409)
    gateway.stop()


def a_message_whose_reply_is_lost_is_stored_once(scratch: pathlib.Path) -> None:
    w = World(scratch, {})
    c = w.client()
    task, sent = c.put(), 0
    with socket.create_server(("127.0.0.1", 0)) as proxy:
        proxy.settimeout(WAIT_S)
        command = Process([HILLOCK, "--server", f"tcp://127.0.0.1:{proxy.getsockname()[1]}", "task", "send", task, "approval"])
        for loses_reply in (True, False):
            with proxy.accept()[0] as near, socket.create_connection(("127.0.0.1", w.broker.port)) as far:
                while data := (source := select.select([near, far], [], [], WAIT_S)[0][0]).recv(65536):
                    (far if source is near else near).sendall(data)
                    sent += source is near and b"approval" in data
                    if sent and loses_reply:
                        wait_until(lambda: journal(c, task), "the message")
                        break
    equal((command.end(), sent, len(journal(c, task))), (0, 2, 1), "the exit code, the requests and the messages")


def every_node_has_the_steps_in_its_history(scratch: pathlib.Path) -> None:
    cluster = Cluster(scratch, **KEEP).start()
    leader = cluster.whole()
    task = cluster.ask("submit", "t")["id"]
    cluster.run("task", "send", task, "go", "--payload", "1", at=cluster.followers()[0])
    worker = Client(int(cluster.url(leader).rpartition(":")[2]), features=STEPS, host=cluster.hosts[leader]).work()
    ref = begin(worker)
    store(worker, ref, step_entry("Receive", "go", b"go"), step_entry("Run", "a", b"1"))
    worker.settle("Reject", ref)
    cluster.run("dlq", "rm", task, "--yes")
    for name in cluster.names:
        cluster.lead(name)
        wait_until(lambda: cluster.ask("task", "show", task).get("archived"), "the row")
        equal(steps_of(cluster.ask("task", "show", task), "name", "state"), [("go", "done"), ("a", "done")], f"the steps on {name}")


if __name__ == "__main__":
    main([each_step_is_shown_once, a_cancellation_and_a_redrive_are_shown_as_the_handler_sees_them, the_history_keeps_steps_without_values,
          ten_thousand_steps_stay_readable, a_damaged_journal_is_reported, messages_come_from_the_command_and_over_http,
          a_message_whose_reply_is_lost_is_stored_once, every_node_has_the_steps_in_its_history])
