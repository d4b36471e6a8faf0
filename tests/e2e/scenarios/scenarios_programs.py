"""What passes between `hillock work` or `hillock serve` and a program: whole payloads, every yield, and the task's metadata.

Usage: run.py scenarios_programs BUILD_DIR [TEST...]"""

import contextlib
import json
import os
import pathlib
import signal
from collections.abc import Iterator

from broker import HILLOCK, WAIT_S, Broker, Process, contains, equal, main, wait_until
from package import hillock, raises

TRACE = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"
# A --keep program that runs each payload as a shell command.
OBEYS = 'say() { printf "%s %s\\n%s" "$1" ${#2} "$2"; }; while read -r size about; do eval "$(head -c $size)"; done'


def pid_in(path: pathlib.Path) -> int:
    wait_until(lambda: path.exists() and path.read_text().endswith("\n"), f"{path.name} is written")
    return int(path.read_text())


def ended(pid: int) -> None:
    wait_until(lambda: not os.path.exists(f"/proc/{pid}/exe"), f"process {pid} has ended")


def guard_of(worker: Process) -> int:
    return int(pathlib.Path(f"/proc/{worker.process.pid}/task/{worker.process.pid}/children").read_text())


@contextlib.contextmanager
def outlived(worker: Process, place: pathlib.Path, guard_gets: int) -> Iterator[None]:
    """Kills the worker while its guard is stopped, so that the program goes on. It must end when the guard gets its signal."""
    program, guard = pid_in(place / "pid"), guard_of(worker)
    os.kill(guard, signal.SIGSTOP)
    try:
        worker.process.kill()
        worker.process.wait()
        (place / "go").touch()
        yield
    finally:
        os.kill(guard, guard_gets)
    ended(program)


def a_dead_worker_does_not_cut_the_payload(scratch: pathlib.Path) -> None:
    """The guard is stopped, so the program outlives the worker and only then starts to read."""
    broker = Broker(scratch / "data", session_grace="1h")
    for verb, size in (("work", 200_000), ("work", 3_000_000), ("serve", 200_000), ("serve", 3_000_000)):
        place = scratch / f"{verb}{size}"
        place.mkdir()
        (place / "payload").write_bytes(b"x" * size)
        command = "echo $$ >pid; until [ -e go ]; do sleep 0.02; done; wc -c >size; exec sleep 1000"
        worker = Process([HILLOCK, "--server", broker.url, verb, place.name, "--exec", command], cwd=place)
        send = ["submit"] if verb == "work" else ["call", "--wait"]
        Process([HILLOCK, "--server", broker.url, *send, place.name, "--file", place / "payload"])
        with outlived(worker, place, signal.SIGCONT):
            equal(pid_in(place / "size"), size, f"bytes read under {verb}")


def a_kept_program_sees_no_end_of_file_and_dies_with_the_guard(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", session_grace="1h")
    command = "echo $$ >pid; until [ -e go ]; do sleep 0.02; done; timeout 0.3 cat >/dev/null; echo $? >status; exec sleep 60"
    worker = Process([HILLOCK, "--server", broker.url, "work", "t.K", "--keep", "--exec", command], cwd=scratch)
    broker.ask("submit", "t.K", "-p", "x" * 100_000)
    with outlived(worker, scratch, signal.SIGKILL):
        equal(pid_in(scratch / "status"), 124, "cat was still waiting for the rest")


def every_yield_arrives_or_the_task_fails(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    broker.worker("t.E", 'eval "$(cat)"')
    broker.worker("t.K", OBEYS, "--keep")
    big = "printf 'yield '; head -c {} /dev/zero; echo".format
    with hillock.blocking.Client(broker.url) as c:
        for kind, end in (("t.E", "exit"), ("t.K", "say")):
            def sizes(script: str, status: int = 0) -> list[int]:
                task = c.submit(kind, f"{{ {script}; }} >&3; {end} {status}", max_attempts=1)
                return [len(one.data) for one in c.updates(task, ["yield"], WAIT_S)]
            equal(sizes(f"echo yield a; {big(3_000_000)}; printf 'yield no newline'"), [1, 3_000_000, 10], f"yields of {kind}")
            equal(sizes("yes 'log 0 x' | head -n 3000; echo yield last"), [4], "behind many log lines")
            with raises("PERMANENT", "64 MiB"):
                sizes(big((64 << 20) + 1))
            task = c.submit(kind, f"printf 'yield a\\nyield cu' >&3; {end} 65")
            with raises("INVALID_INPUT"):
                c.result(task, WAIT_S)
            equal(broker.ask("task", "show", task)["yields"], 1, "a failed program's unterminated yield is not stored")


def other_lines_reach_the_log(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    worker = broker.worker("t.E", f"printf 'yeild a\\nprogress 50\\nlog 9 b\\nlog 1 {'ü' * 3000}!' >&3")
    rows = [json.loads(line) for line in broker.run("submit", "t.E", "--wait", "--updates").splitlines() if line.startswith("{")]
    logs = [(row["level"], row["text"]) for row in rows if row.get("update") == "log"]
    equal([(level, text.split(": ")[-1]) for level, text in logs[:3]], [(3, "yeild a"), (3, "progress 50"), (3, "log 9 b")], "warnings")
    equal("".join(text for _, text in logs[3:]), "ü" * 3000 + "!", "a long last line")
    worker.wait_for("must start with progress, log or yield: yeild a")


def output_after_a_cancel_is_a_result_only_with_status_0(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", cancel_grace="1m")
    for status in (1, 0):
        kind, pid = f"t.E{status}", scratch / f"pid{status}"
        broker.worker(kind, f"trap 'exit {status}' TERM; echo out; echo $$ >{pid}; while :; do sleep 0.05; done")
        task = broker.ask("submit", kind, "--retention", "1h")["id"]
        pid_in(pid)
        broker.ask("task", "cancel", task)
        with hillock.blocking.Client(broker.url) as c:
            if status:
                with raises("CANCELLED"):
                    c.result(task, WAIT_S)
            else:
                equal(c.result(task, WAIT_S), b"out\n", "the result of a program that finished in spite of the cancel")


def unread_standard_error_does_not_stall_the_worker(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    broker.worker("t.E", "yes >&2", "--limit", "500ms", "--count", "2")
    with hillock.blocking.Client(broker.url) as c, raises("TIMEOUT", "stopped at its time limit"):
        c.result(c.submit("t.E", "", max_attempts=2), WAIT_S)


def waiting_yields_do_not_delay_a_stop(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    worker = broker.worker("t.E", f"echo $$ >{scratch}/pid; yes 'yield x' >&3", "--grace", "300ms", "--timeout", "100ms")
    broker.ask("submit", "t.E")
    pid_in(scratch / "pid")
    broker.end(signal.SIGKILL)
    worker.process.terminate()
    equal(worker.process.wait(WAIT_S), 0, "exit status")


def a_flood_of_log_lines_waits_for_the_broker(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", heartbeat="20s")
    flood = f"yes 'log 1 {'x' * 4000}' | timeout 1 cat >&3"
    worker = broker.worker("t.E", f"cd {scratch}; echo $$ >pid; until [ -e go ]; do sleep 0.02; done; {flood}; echo $$ >end")
    broker.ask("submit", "t.E")
    pid_in(scratch / "pid")
    broker.process.send_signal(signal.SIGSTOP)
    (scratch / "go").touch()
    pid_in(scratch / "end")
    read = int(pathlib.Path(f"/proc/{worker.process.pid}/io").read_text().split()[1])
    equal(read < 32 << 20, True, f"the worker has read {read} bytes that it cannot send")


def a_kept_program_may_exit_between_tasks(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    once = 'read -r size _; head -c $size >/dev/null; printf "0 2\\nok"; '
    with hillock.blocking.Client(broker.url) as c:
        for i, end in enumerate(("exit 0", "sleep 0.05; exit 65", "kill -9 $$", "exec <&-; sleep 0.05", "sleep 0.05; echo yield late >&3")):
            tasks = [c.submit(f"t.K{i}", payload, max_attempts=1) for payload in (b"a", b"", b"x" * 200_000, b"y" * (3 << 20))]
            broker.worker(f"t.K{i}", once + end, "--keep")
            for task in tasks:
                equal([one.data for one in c.updates(task, ["yield", "result"], WAIT_S)], [b"ok"], end)
        tasks = [c.submit("t.Slow", "", max_attempts=1) for _ in range(2)]
        broker.worker("t.Slow", once + "sleep 1000", "--keep", "--limit", "2s")
        equal([c.result(task, WAIT_S) for task in tasks], [b"ok"] * 2, "an exit that takes longer than the limit")


def a_kept_program_that_cannot_start_fails_its_tasks(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    broker.worker("t.K", f"echo >>{scratch}/starts; echo no model >&2; exit 1", "--keep")
    with hillock.blocking.Client(broker.url) as c:
        for starts in (3, 4):
            with raises("TRANSIENT", "no model"):
                c.result(c.submit("t.K", "", max_attempts=1), WAIT_S)
            equal(len((scratch / "starts").read_text()), starts, "processes started")


def the_trace_reaches_the_program_and_its_commands(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    stale = {**os.environ, "TRACEPARENT": TRACE.replace("4bf9", "dead"), "TRACESTATE": "a=b", "HILLOCK_URL": broker.url, "H": str(HILLOCK)}
    show = 'printf %s "${TRACEPARENT-none} ${TRACESTATE-none} $HILLOCK_TASK_TRACE$HILLOCK_CALL_TRACE"'
    for verb, kind, *rest in (("work", "t.Show", show), ("serve", "t.Ask", show),
                              ("work", "t.E", 'eval "$(cat)"'), ("work", "t.K", OBEYS, "--keep")):
        Process([HILLOCK, verb, kind, "--exec", *rest], env=stale)
    with hillock.blocking.Client(broker.url) as c:
        def run(kind: str, payload: str, trace: str, **options: object) -> str:
            return bytes(c.result(c.submit(kind, payload, trace=trace, max_attempts=1, **options), WAIT_S)).decode()
        for trace, shown in ((TRACE, f"{TRACE} none {TRACE}"), ("", "none none "), ("own format", "none none own format")):
            equal(run("t.Show", "", trace), shown, "the environment")
            contains(run("t.E", '"$H" submit t.Show --wait -o json', trace), f'"{shown}"')
            contains(run("t.K", 'say 0 "$("$H" submit t.Show --wait -o json </dev/null)"', trace), f'"{shown}"')
            equal(run("t.E", '"$H" call t.Ask --wait', trace).rstrip("\n"), shown, "a call")
            equal(json.loads(run("t.K", 'say 0 "$about"', trace))["trace"], trace, "the line of a kept program")
        before = c.submit("t.Show", "")
        more = {"after": [before], "group": "g", "fingerprint": 0xab, "execution": 60}
        equal(run("t.E", "echo $HILLOCK_TASK_AFTER $HILLOCK_TASK_GROUP $HILLOCK_TASK_FINGERPRINT $HILLOCK_TASK_EXECUTION_MS", "", **more),
              f"{int(before)} g 00000000000000ab 60000\n", "other metadata")
        line = json.loads(run("t.K", 'say 0 "$about"', "", **more))
        equal([line[key] for key in ("after", "group", "queue", "execution_ms")], [[int(before)], "g", "t.K", 60000], "the same, kept")


main([
    a_dead_worker_does_not_cut_the_payload,
    a_kept_program_sees_no_end_of_file_and_dies_with_the_guard,
    every_yield_arrives_or_the_task_fails,
    other_lines_reach_the_log,
    output_after_a_cancel_is_a_result_only_with_status_0,
    unread_standard_error_does_not_stall_the_worker,
    waiting_yields_do_not_delay_a_stop,
    a_flood_of_log_lines_waits_for_the_broker,
    a_kept_program_may_exit_between_tasks,
    a_kept_program_that_cannot_start_fails_its_tasks,
    the_trace_reaches_the_program_and_its_commands,
])
