"""The benchmark's program for the `hillock` command on the PATH. README.md has the contract.

As a worker it becomes `hillock work`, which starts it again with the argument `keep` as the handler. As a producer it notes
`command CPU-SECONDS PEAK-KIB` for each command that it has run, so that its own work is not measured."""

import json
import os
import sys
import time

from job import NAME, Job, Submission, note

LINE_BYTES_MAX, TRANSIENT, REJECTED = 4096, 75, 100
INPUT, OUTPUT = f"{NAME}.in", f"{NAME}.out"


def handle(job: Job, attempt: int) -> tuple[int, bytes]:
    if not job.is_whole:
        return REJECTED, b"the payload has another size"
    if job.fails(attempt):
        return TRANSIENT, b"the first attempt fails"

    note("began", job.number, job.kind)
    time.sleep(job.seconds)
    return 0, job.finish()


def keep() -> None:
    while line := sys.stdin.buffer.readline():
        size, fields = line.split(b" ", 1)
        status, answer = handle(Job(sys.stdin.buffer.read(int(size))), json.loads(fields)["attempt"])
        sys.stdout.buffer.write(b"%d %d\n" % (status, len(answer)) + answer)
        sys.stdout.buffer.flush()


def hillock(*arguments: str, content: bytes = b"") -> tuple[bool, bytes]:
    """Whether it has succeeded, and its output. The file INPUT has the content."""
    with open(INPUT, "wb") as file:
        file.write(content)

    with open(OUTPUT, "w+b") as output:
        pid = os.posix_spawnp("hillock", ["hillock", *arguments], os.environ, file_actions=[(os.POSIX_SPAWN_DUP2, output.fileno(), 1)])
        _, status, usage = os.wait4(pid, 0)
        note("command", usage.ru_utime + usage.ru_stime, usage.ru_maxrss)
        output.seek(0)
        return status == 0, output.read()


def submit(order: Submission) -> tuple[int, int]:
    def submit_one(number: int) -> bool:
        waiting = ["--wait", "-o", "raw"] if order.result_size else []
        succeeded, output = hillock("submit", order.type, "--file", INPUT, *waiting, content=order.payload(number))
        return succeeded and (not order.result_size or len(output) == order.result_size)

    if order.size > LINE_BYTES_MAX or order.result_size:
        good = sum(map(submit_one, order.numbers))
    else:
        lines = b"".join(order.payload(number) + b"\n" for number in order.numbers)
        _, rows = hillock("submit", order.type, "--lines", "--file", INPUT, "-o", "jsonl", content=lines)
        good = sum(bool(json.loads(row).get("id")) for row in rows.splitlines())
    return good, len(order.numbers) - good


def list_tasks(queue: str) -> tuple[int, int]:
    has_queues, _ = hillock("queue", "ls")
    has_tasks, rows = hillock("task", "ls", "--queue", queue, "--all", "-o", "jsonl")
    return (rows.count(b"\n"), 0) if has_queues and has_tasks else (0, 1)


def produce() -> None:
    note("ready")
    for verb, *words in map(str.split, sys.stdin):
        note("answer", *(list_tasks(*words) if verb == "list" else submit(Submission(words))))


def work(task_type: str, concurrency: str, prefetch: str) -> None:
    os.execvp("hillock", ["hillock", "work", task_type, "--quiet", "--concurrency", concurrency, "--prefetch", prefetch,
                          "--keep", "--exec", f"exec {sys.executable} -S {__file__} keep"])


{"work": work, "keep": keep, "produce": produce}[sys.argv[1]](*sys.argv[2:])
