"""Every view that cuts a payload, a result or an error marks the cut, and any payload can be read whole. Usage: BUILD_DIR [TEST...]"""

import json
import pathlib
import random
import subprocess
from typing import Any

from broker import HILLOCK, WAIT_S, Broker, contains, equal, main, wait_until
from gateway import Gateway
from terminal import run_on_terminal
from wire import CODES, Connection

SHOWN = 64 << 10
DOCUMENT = json.dumps({"rows": [f"row-{i:07}" for i in range(7000)]}).encode()


def run(broker: Broker, *args: Any, stdin: bytes = b"", status: int = 0) -> tuple[bytes, str]:
    done = subprocess.run([HILLOCK, "--server", broker.url, *map(str, args)], input=stdin, capture_output=True, timeout=WAIT_S, check=False)
    equal(done.returncode, status, f"the exit code of {args}, which said {done.stderr!r}")
    return done.stdout, done.stderr.decode()


def submit(broker: Broker, kind: str, payload: bytes, *options: Any) -> int:
    return int(run(broker, "submit", kind, "-", "-o", "id", *options, stdin=payload)[0])


def dead_letter(broker: Broker, kind: str, payload: bytes, command: str = "exit 1") -> int:
    task = submit(broker, kind, payload, "--max-attempts", 1)
    broker.worker(kind, f"cat >/dev/null; {command}", "--count", "1").end()
    wait_until(lambda: broker.ask("task", "show", task)["state"] == "dead", "a dead letter")
    return task


def any_payload_is_read_byte_for_byte(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", blob_threshold="1MiB")
    gateway = Gateway(broker.url)
    for size in (0, 1, SHOWN - 1, SHOWN, SHOWN + 1, 2 * SHOWN, 1 << 20, (1 << 20) + 1):
        payload = random.Random(size).randbytes(size)
        task = submit(broker, "t.Any", payload)
        equal(run(broker, "task", "payload", task) == (payload, ""), True, f"{size} bytes on standard output")
        equal(run(broker, "task", "payload", task, "--file", scratch / "saved"), (b"", ""), "the output with --file")
        equal((scratch / "saved").read_bytes() == payload, True, f"{size} bytes in a file")
        equal(gateway.ask("GET", f"/v1/tasks/{task}/payload").body == payload, True, f"{size} bytes over HTTP")
        equal("payload_truncated" in broker.ask("task", "show", task), SHOWN < size <= 1 << 20, f"the mark at {size} bytes")
    contains(run(broker, "task", "payload", task, "-o", "json", status=1)[1], "only the bytes")
    run(broker, "task", "payload", 999, status=2)
    gateway.ask("GET", "/v1/tasks/999/payload", status=404)
    gateway.stop()


def a_terminal_gets_no_control_characters_unless_asked(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    equal(run_on_terminal(broker, "task", "payload", submit(broker, "t.A", "one\nzwölf".encode()), columns=80)[1], ["one", "zwölf"], "text")
    task = submit(broker, "t.A", b"\x1b[31m")
    code, lines, errors = run_on_terminal(broker, "task", "payload", task, columns=80)
    equal((code, lines, b"--file" in errors), (1, [], True), "an escape sequence")
    equal(run_on_terminal(broker, "task", "payload", task, "-o", "raw", columns=80)[1], ["\x1b[31m"], "with -o raw")


def the_history_gives_a_payload_whole_or_says_that_it_is_gone(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", queue_retention=0)
    broker.run("queue", "create", "t.Kept", "--history", "1h", "--history-payload", "all")
    broker.run("queue", "create", "t.Dropped", "--history", "1h")
    kept, dropped, erased = (submit(broker, kind, DOCUMENT) for kind in ("t.Kept", "t.Dropped", "t.Erased"))
    for kind in ("t.Kept", "t.Dropped"):
        broker.worker(kind, "cat >/dev/null", "--count", "1").end()
    broker.run("task", "erase", erased, "--yes")
    wait_until(lambda: all(broker.ask("task", "show", task).get("archived") for task in (kept, dropped)), "they are in the history")
    broker.run("compact")  # deletes the log files that still had their payloads
    equal(broker.ask("task", "show", kept)["payload_truncated"], True, "the mark")
    equal(run(broker, "task", "payload", kept)[0] == DOCUMENT, True, "the payload from the history")
    (scratch / "saved").write_text("as before")
    for task, cause in ((dropped, "was not kept"), (erased, "was erased")):
        contains(run(broker, "task", "payload", task, "--file", scratch / "saved", status=2)[1], cause)
    equal((scratch / "saved").read_text(), "as before", "the file")


def see_is_enough_in_any_namespace(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    secrets = {"ops": broker.ask("principal", "add", "ops", "--admin", "--vnets", "*", "--with-token")["secret"]}
    (scratch / "ops").write_text(secrets["ops"])
    as_ops = ("--token-file", scratch / "ops")
    for name in ("reader", "other"):
        secrets[name] = broker.ask("principal", "add", name, "--vnets", "shop", "--with-token", *as_ops)["secret"]
        (scratch / name).write_text(secrets[name])
        broker.run("acl", "add", "deny", name, "submit,serve,publish,subscribe,call,control,see", "*", "--namespace", "shop", *as_ops)
    broker.run("acl", "add", "allow", "reader", "see", "t.Order", "--namespace", "shop", *as_ops)
    gateway = Gateway(broker.url)
    for payload in (DOCUMENT, DOCUMENT * 11):
        task = submit(broker, "t.Order", payload, "--namespace", "shop", *as_ops)
        for name in ("reader", "ops"):
            equal(run(broker, "task", "payload", task, "--token-file", scratch / name)[0] == payload, True, f"what {name} reads")
            equal(gateway.ask("GET", f"/v1/tasks/{task}/payload?namespace=shop", token=secrets[name]).body == payload, True, "over HTTP")
        equal(run(broker, "task", "payload", task, "--token-file", scratch / "other", status=2)[0], b"", "without the permission")
        gateway.ask("GET", f"/v1/tasks/{task}/payload", status=404, token=secrets["other"])
    contains(gateway.ask("GET", f"/v1/tasks/{task}/payload", status=400, token=secrets["ops"]).json["error"]["text"], "namespace=shop")
    gateway.stop()


def every_view_marks_a_cut_payload_or_result(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    gateway = Gateway(broker.url)
    dead, waiting = dead_letter(broker, "t.Dead", DOCUMENT), submit(broker, "t.Waits", ("x" + "é" * SHOWN).encode())
    done = submit(broker, "t.Done", DOCUMENT, "--retention", "1h")
    broker.worker("t.Done", "cat", "--count", "1").end()
    for command, path, mark, remedy in ((("dlq", "show", dead), f"dlq/{dead}", "payload_truncated", f"task payload {dead}"),
                                        (("task", "show", dead), f"tasks/{dead}", "payload_truncated", f"task payload {dead}"),
                                        (("queue", "peek", "t.Waits"), "queues/t.Waits/peek", "payload_truncated", f"payload {waiting}"),
                                        (("task", "show", done), f"tasks/{done}", "result_truncated", f"task wait {done}")):
        for form in ("table", "json", "jsonl"):
            contains(run(broker, *command, "-o", form)[1], remedy)
        for document in (broker.ask(*command), gateway.ask("GET", f"/v1/{path}").json):
            row = document[0] if isinstance(document, list) else document
            equal((row[mark], "payload_base64" in row), (True, False), f"the mark of {command}")
    gateway.stop()


def a_cut_error_has_an_ellipsis(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    error = "x" + "é" * 1500 + " the cause"
    dead = submit(broker, "t.Long", b"", "--max-attempts", 1)
    with Connection(broker.port) as worker:
        worker.serve("t.Long")
        ref = worker.task()["ref"]
        worker.report("Log", ref, error.encode())
        worker.settle("Fail", ref, error.encode(), **{"class": CODES["PERMANENT"]})
    shown = broker.ask("task", "show", dead)
    equal(shown["reason"], error, "the error of task show")

    def check(*texts: str) -> None:
        for text in texts:
            equal((text[-2:], "xéé" in text), ("é…", True), "a cut error")
    check(broker.ask("dlq", "ls")[0]["reason"], broker.ask("dlq", "ls", "--counts")[0]["text"], shown["attempts"][0]["text"],
          shown["log"][0]["text"], *(broker.ask("task", "why", dead)[0][key] for key in ("value", "sentence")))
    equal(len(broker.ask("dlq", "ls", "--text", "the cause")), 1, "a filter sees the whole error")
    broker.run("dlq", "rm", dead, "--yes")
    check(wait_until(lambda: broker.ask("task", "ls", "--newest"), "its row in the history")[0]["reason"])
    tail = broker.ask("task", "show", dead_letter(broker, "t.Program", b"", f"printf '{error}' >&2; exit 1"))["reason"]
    equal((tail[:2], tail[-11:]), ("…é", "é the cause"), "the end of a program's standard error")


def rerun_refuses_a_copy_of_the_shown_part(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    gateway = Gateway(broker.url)
    task = dead_letter(broker, "t.Rows", DOCUMENT)
    shown = broker.ask("dlq", "show", task)["payload"].encode()
    for copy in (shown, shown + b"\n", shown.replace(b"row-0000007", b"corrected") + b"\n"):
        for verb in ("rerun", "retry"):
            contains(run(broker, "task", verb, task, "--file", "-", stdin=copy, status=1)[1], f"hillock task payload {task}")
        contains(gateway.ask("POST", f"/v1/tasks/{task}/rerun", copy, status=400).json["error"]["text"], "truncated")
    corrected = DOCUMENT.replace(b"row-0000007", b"corrected")
    for payload, options in ((corrected, ()), (corrected[:SHOWN], ("--allow-truncated",)), (b"x" * 70_000, ()), (b"x" * 60_000, ()),
                             (DOCUMENT[:SHOWN] + b"\n", ()), (DOCUMENT[:SHOWN] + b"\n", ())):
        task = json.loads(run(broker, "task", "rerun", task, "--file", "-", "-o", "json", *options, stdin=payload)[0])["id"]
        equal(run(broker, "task", "payload", task)[0] == payload, True, f"a corrected payload of {len(payload)} bytes")
    run(broker, "task", "rerun", submit(broker, "t.Same", b"x" * 70_000), "--file", "-", stdin=b"x" * SHOWN, status=1)
    task = dead_letter(broker, "t.Large", b"x" * 1_100_000)
    contains(run(broker, "dlq", "show", task)[1], f"is a blob, so its digest and size are shown; hillock task payload {task}")
    run(broker, "task", "rerun", task, "--file", "-", stdin=json.dumps(broker.ask("dlq", "show", task)["payload"]).encode(), status=1)
    gateway.stop()


if __name__ == "__main__":
    main([any_payload_is_read_byte_for_byte, a_terminal_gets_no_control_characters_unless_asked,
          the_history_gives_a_payload_whole_or_says_that_it_is_gone, see_is_enough_in_any_namespace,
          every_view_marks_a_cut_payload_or_result, a_cut_error_has_an_ellipsis, rerun_refuses_a_copy_of_the_shown_part])
