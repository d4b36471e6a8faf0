"""Large payloads of types with a schema, through each client; and results that are written to a file or to standard output.

Usage: run.py scenarios_payloads BUILD_DIR [TEST...]"""

import asyncio
import json
import os
import pathlib
import signal
import stat
import subprocess

from broker import HILLOCK, WAIT_S, Broker, Process, contains, equal, main, wait_until
from gateway import Gateway
from package import hillock, raises
from wire import Connection

LIMIT = 1 << 20
TOO_BIG = f"schema validation, which is limited to {LIMIT} bytes (payload_max)"


def document(size, name="text"):
    return json.dumps({name: "x" * (size - len(name) - 8)}).encode()


def register(broker, scratch):
    (scratch / "schema").write_text('{"type": "object", "required": ["text"]}')
    broker.run("type", "register", "doc.Index", "--policy", "verify", "--schema", scratch / "schema")


def every_client_gets_large_payloads_validated(scratch):
    broker = Broker(scratch / "data", blob_threshold="256KiB")
    gateway = Gateway(broker.url)
    client = hillock.blocking.Client(broker.url)  # connected before the type has a schema
    register(broker, scratch)
    Process([HILLOCK, "--server", broker.url, "serve", "doc.Index", "--exec", "wc -c"])
    wait_until(lambda: broker.ask("directory", "ls"), "the service")
    for payload, code, words, status in ((document(LIMIT), "", "", 0), (document(300000, "other"), "SCHEMA_MISMATCH", "text", 400),
                                         (document(LIMIT + 1), "TOO_BIG", TOO_BIG, 413)):
        (scratch / "payload").write_bytes(payload)
        for command in (("submit", "--file", scratch / "payload"), ("submit", "-"), ("submit", "-", "--lines"),
                        ("publish", "--file", "-"), ("call", "--file", "-")):
            done = subprocess.run([HILLOCK, "--server", broker.url, command[0], "doc.Index", *command[1:]], input=payload,
                                  capture_output=True, timeout=WAIT_S, check=False)
            equal(done.returncode != 0, bool(code), f"{command} of {len(payload)} bytes: {done.stderr!r}")
            contains(done.stderr.decode(), words)
        for send in (client.submit, client.publish, client.call):
            if code:
                with raises(code, words):
                    send("doc.Index", payload)
            else:
                send("doc.Index", payload)
        answer = gateway.ask("POST", "/v1/submit/doc.Index", payload, status=None)
        equal(answer.status if answer.status >= 300 else 0, status, answer.body.decode())
        contains(answer.body.decode(), words)
    tasks = broker.ask("task", "ls")
    equal(len(tasks), 5, "only the valid payloads became tasks")
    broker.worker("doc.Index", "wc -c")
    equal(client.result(client.submit("doc.Index", document(300000))).strip(), b"300000", "what the worker received")
    client.close()


def a_queue_that_wants_blobs_takes_a_type_with_a_schema(scratch):
    broker = Broker(scratch / "data")
    register(broker, scratch)
    for size, want in ("16KiB", 16384), ("16k", 16000):
        equal(broker.ask("queue", "create", size, "--inline-max", size)["settings"]["inline_max"], want, size)
    broker.run("queue", "create", "doc.Index", "--inline-max", 10)
    broker.run("submit", "doc.Index", "-p", document(100).decode())
    contains(broker.run("submit", "doc.Index", "-p", document(100, "other").decode(), status=5).stderr, "SCHEMA_MISMATCH")


def a_queue_that_wants_blobs_keeps_the_order_and_takes_moved_large_tasks(scratch: pathlib.Path) -> None:
    broker, sizes = Broker(scratch / "data"), [300_000, 1, 400_000, 350_000, 2]
    broker.run("queue", "create", "t.Blobs", "--inline-max", "16KiB")
    (scratch / "lines").write_text("".join("x" * size + "\n" for size in sizes))
    broker.run("submit", "t.Blobs", "--file", scratch / "lines", "--lines", "--chain")
    broker.run("work", "t.Blobs", "--exec", f"wc -c >>{scratch}/sizes", "--count", len(sizes))
    equal([int(size) for size in (scratch / "sizes").read_text().split()], sizes, "the order")

    for size, is_moved in (300_000, True), (20_000, False):
        (scratch / "payload").write_bytes(bytes(size))
        task = broker.ask("submit", "t.Other", "--file", scratch / "payload")["id"]
        equal(broker.run("task", "move", task, "--target", "t.Blobs", status=None).returncode == 0, is_moved, f"the move of {size} bytes")


def large_tasks_count_as_blobs_against_a_limit_of_stored_bytes(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    token = broker.ask("principal", "add", "ann", "--with-token", "--admin")["secret"]
    (scratch / "token").write_text(token)
    as_ann = "--token-file", scratch / "token"

    with hillock.blocking.Client(broker.url, token=token) as earlier:
        earlier.submit("t.Small")
        for limit in "100KiB", "500KiB":  # it never fits, and it does not fit beside another
            broker.run(*as_ann, "principal", "set", "ann", "--limit", f"stored-bytes={limit}")
            for _ in range(2):
                earlier.submit("t.Large", os.urandom(300_000))
    equal(len(broker.ask(*as_ann, "blob", "ls")), 3, "the blobs of a session from before the limit")

    broker.run(*as_ann, "principal", "set", "ann", "--limit", "stored-bytes=10MiB")
    with hillock.blocking.Client(broker.url, token=token) as later:
        later.submit("t.Large", os.urandom(300_000))
    equal(len(broker.ask(*as_ann, "blob", "ls")), 4, "the blobs after a payload that would have fitted")


def large_submissions_do_not_time_out_one_after_the_other(scratch: pathlib.Path) -> None:
    """Only a few are under way at a time. If each began its timeout afterwards, all would be sent to the frozen broker."""
    broker = Broker(scratch / "data")

    async def failures(size: int) -> list[hillock.Error]:
        async with hillock.Client(broker.url) as client:
            await client.submit("t.Small")
            broker.process.send_signal(signal.SIGSTOP)
            submissions = [client.submit("t.Large", bytes(size), timeout=seconds) for seconds in [1.5] * 4 + [0.1] * 8]
            errors = await asyncio.gather(*submissions, return_exceptions=True)
            broker.process.send_signal(signal.SIGCONT)
            return errors

    for size, ahead in (300_000, "earlier large tasks"), (LIMIT + 1, "earlier uploads"):
        errors = asyncio.run(failures(size))
        equal({type(error) for error in errors}, {hillock.Timeout}, "the errors")
        contains(str(errors[-1]), ahead)
        equal(errors[-1].outcome_unknown, False, "the outcome of the last one")


def without_a_result_nothing_is_written_and_the_command_fails(scratch):
    broker = Broker(scratch / "data", queue_retention=0)
    worker = Connection(broker.port)
    worker.serve("t.Job", 8)

    def ended(verb, data, *options):
        task = broker.ask("submit", "t.Job", *options)["id"]
        worker.settle(verb, worker.task()["ref"], data)
        return task
    gone, dead = ended("Complete", b"42"), ended("Reject", b"no paper")
    kept, empty = (ended("Complete", data, "--retention", "1h") for data in (b"42", b""))
    cancelled, expired, waiting = (broker.ask("submit", "t.Idle", "--retention", "1h", *more)["id"]
                                   for more in ((), ("--expires", "1ms"), ()))
    broker.run("task", "cancel", cancelled)
    out = scratch / "out"
    out.write_text("old")
    for args, cause in (((gone,), "not kept"), ((dead,), "no paper"), ((cancelled,), "cancelled"), ((expired,), "expired"),
                        ((waiting, "--timeout", "100ms"), "TIMEOUT"), ((999,), "NOT_FOUND"), ((kept, empty), "task wait")):
        for file in (out, "-"):
            done = broker.run("task", "wait", *args, "--file", file, status=None)
            equal((done.returncode != 0, out.read_text()), (True, "old"), f"{args} into {file}")
            contains(done.stderr, cause)
        equal(done.stdout, "", f"standard output of {args}")
    equal([broker.run("task", "wait", task, "--file", "-") for task in (kept, empty)], ["42", ""], "results")
    broker.run("task", "wait", empty, "--file", out)
    equal(out.read_text(), "", "an empty result is a result")

    os.mkfifo(pipe := scratch / "pipe")
    reader = os.open(pipe, os.O_RDONLY | os.O_NONBLOCK)
    broker.run("task", "wait", kept, "--file", pipe)
    equal((os.read(reader, 10), stat.S_ISFIFO(pipe.stat().st_mode)), (b"42", True), "a pipe is written, not replaced")
    os.close(reader)


if __name__ == "__main__":
    main([every_client_gets_large_payloads_validated, a_queue_that_wants_blobs_takes_a_type_with_a_schema,
          a_queue_that_wants_blobs_keeps_the_order_and_takes_moved_large_tasks, large_tasks_count_as_blobs_against_a_limit_of_stored_bytes,
          large_submissions_do_not_time_out_one_after_the_other, without_a_result_nothing_is_written_and_the_command_fails])
