"""`hillock work` and `hillock serve` in the hands of people: when programs begin, that none lives longer than its task, and what a stop of
the service costs.

Usage: run.py scenarios_work BUILD_DIR [TEST...]"""

import json
import os
import pathlib
import pty
import select
import signal
import socket
import subprocess
import time

from broker import HILLOCK, Broker, Process, contains, equal, main, wait_until
from wire import SCHEMA, Connection, crc32c, encode

FOREVER = "sleep 1000"


class Crew(Process):
    """A worker whose programs can be found: they inherit a variable that only they have."""

    def __init__(self, broker: Broker, scratch: pathlib.Path, kind: str, command: str, *args: str, verb: str = "work") -> None:
        self.mark = f"CREW={scratch}/{kind}".encode()
        super().__init__([HILLOCK, "--server", broker.url, verb, kind, "--exec", command, *args],
                         env={**os.environ, "CREW": f"{scratch}/{kind}"})

    def programs(self) -> list[int]:
        """Numbers of the living processes that are neither the worker nor its guard."""
        found = []
        for place in pathlib.Path("/proc").glob("[0-9]*"):
            try:
                name, state = (place / "stat").read_text().split("(", 1)[1].rsplit(")", 1)
                ours = self.mark in (place / "environ").read_bytes().split(b"\0")
            except OSError:  # it has just ended
                continue
            if ours and state.split()[0] != "Z" and name not in ("hillock", "hlk-guard"):
                found.append(int(place.name))
        return found

    def run(self, count: int) -> None:
        wait_until(lambda: len(self.programs()) >= count, f"{count} programs run")

    def all_gone(self, wait_s: float) -> None:
        begun = time.monotonic()
        wait_until(lambda: not self.programs(), "no program is left")
        equal(time.monotonic() - begun < wait_s, True, f"it took under {wait_s} s")


def given_back(broker: Broker, task: int) -> None:
    """Neither failed nor lost: as if it had never been handed out."""
    wait_until(lambda: broker.ask("task", "show", task)["state"] == "ready", "the task waits again")
    equal(broker.ask("task", "show", task)["failed"], 0, "attempts against it")


def a_worker_begins_at_once_with_what_waits(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", heartbeat="20s")
    tasks = [broker.ask("submit", "back.v1.Log", "-p", "x", "--retention", "1h")["id"] for _ in range(3)]
    begun = time.monotonic()
    equal(broker.worker("back.v1.Log", "cat", "--count", "3").end(), 0, "exit")
    equal(time.monotonic() - begun < 10, True, "no heartbeat passed before the first task")
    equal([broker.ask("task", "show", task)["state"] for task in tasks], ["done"] * 3, "states")


def programs_end_with_a_worker_that_is_killed(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", session_grace="1h")
    for name, command, count in (("Plain", FOREVER, 1), ("Pipeline", f"{FOREVER} | cat | cat", 4),
                                 ("Behind", f"{FOREVER} & {FOREVER} & wait", 3), ("Orphan", f"({FOREVER} &) ; {FOREVER}", 2),
                                 ("Deaf", f"trap '' TERM HUP INT; {FOREVER} & {FOREVER}", 2),
                                 ("Timed", f"timeout 900 {FOREVER} | cat", 4), ("Jobs", f"set -m; {FOREVER} & {FOREVER} & wait", 3),
                                 ("Frozen", f"{FOREVER} & kill -STOP $$", 2)):
        crew = Crew(broker, scratch, name, command)
        broker.ask("submit", name)
        crew.run(count)
        crew.process.kill()
        crew.all_gone(15)
    crew = Crew(broker, scratch, "Many", f"{FOREVER} | cat", "-c", "50")
    for _ in range(50):
        broker.ask("submit", "Many")
    crew.run(100)
    crew.process.kill()
    crew.all_gone(15)


def what_is_aimed_at_a_worker_misses_its_guard(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", session_grace="1h")
    crew = Crew(broker, scratch, "aim.v1.Name", FOREVER)
    broker.ask("submit", "aim.v1.Name")
    crew.run(1)
    found = subprocess.run(["pgrep", "-f", f"{broker.url} work|aim.v1.Name"], capture_output=True, text=True, check=True).stdout.split()
    equal([int(pid) for pid in found], [crew.process.pid], "whom pkill -f would find")
    os.killpg(crew.process.pid, signal.SIGKILL)
    crew.all_gone(15)


def a_killed_guard_costs_an_attempt_of_nobody(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    crew = Crew(broker, scratch, "guard.v1.Dies", f"[ -e {scratch}/again ] || {FOREVER}; echo done")
    task = broker.ask("submit", "guard.v1.Dies", "--retention", "1h")["id"]
    crew.run(1)
    (scratch / "again").touch()
    equal(subprocess.run(["pkill", "-KILL", "-P", str(crew.process.pid)], check=False).returncode, 0, "the guard is killed")
    wait_until(lambda: broker.ask("task", "show", task)["state"] == "done", "it is done after all")
    equal(broker.ask("task", "show", task)["failed"], 0, "attempts against it")
    equal(crew.end(signal.SIGTERM), 0, "exit")


def a_stop_of_the_whole_service_costs_no_attempt(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    broker.ask("queue", "create", "stop.v1.All", "--max-attempts", "1")
    task = broker.ask("submit", "stop.v1.All")["id"]
    for command, worker_last in ((FOREVER, False), (FOREVER, True), (f"{FOREVER} | cat", True), (f"{FOREVER}; exit 1", False),
                                 ("trap 'exit 3' TERM; while :; do sleep 0.05; done", False),
                                 ("trap '' TERM; while :; do sleep 0.05; done", False)):
        crew = Crew(broker, scratch, "stop.v1.All", command, "--grace", "300ms")
        crew.run(1)
        unit = [crew.process.pid, *crew.programs()]
        for pid in reversed(unit) if worker_last else unit:
            try:
                os.kill(pid, signal.SIGTERM)
            except ProcessLookupError:  # it has followed the one before
                pass
        equal(crew.end(), 0, "exit")
        equal(crew.programs(), [], "what is left")
        given_back(broker, task)


def a_stop_fits_into_the_ten_seconds_before_sigkill(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    crew = Crew(broker, scratch, "grace.v1.Deaf", f"trap '' TERM; {FOREVER} & {FOREVER}")
    task = broker.ask("submit", "grace.v1.Deaf")["id"]
    crew.run(2)
    begun = time.monotonic()
    equal(crew.end(signal.SIGTERM), 0, "exit")
    equal(4.5 < time.monotonic() - begun < 9.5, True, f"it took {time.monotonic() - begun:.1f} s")
    given_back(broker, task)


def sighup_after_sigterm_is_no_second_signal(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    crew = Crew(broker, scratch, "grace.v1.Long", f"while [ ! -e {scratch}/go ]; do sleep 0.05; done; echo whole", "--grace", "1d")
    task = broker.ask("submit", "grace.v1.Long", "--retention", "1h")["id"]
    crew.run(1)
    crew.process.send_signal(signal.SIGTERM)
    crew.process.send_signal(signal.SIGHUP)  # systemd's SendSIGHUP: no second wish
    time.sleep(1)
    equal(crew.process.poll(), None, "it waits")
    (scratch / "go").touch()
    equal(crew.end(), 0, "exit")
    equal(broker.ask("task", "wait", task)["result"], "whole\n", "the result")


def a_terminal_that_closes_ends_programs_and_costs_no_attempt(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    task = broker.ask("submit", "tty.v1.Close")["id"]
    pid, terminal = pty.fork()
    if pid == 0:
        os.execv(HILLOCK, ["hillock", "--server", broker.url, "work", "tty.v1.Close", "--grace", "200ms", "--exec",
                           f"echo $$ > {scratch}/pid; {FOREVER} | cat"])
    wait_until(lambda: (scratch / "pid").exists() and (scratch / "pid").read_text(), "the program runs")
    os.close(terminal)
    equal(os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]), 0, "an orderly end")
    equal(pathlib.Path(f"/proc/{(scratch / 'pid').read_text().strip()}").exists(), False, "the program is there")
    given_back(broker, task)


def what_a_command_leaves_behind_is_ended_before_its_task_is(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    tidy = f"(sleep 0.2; echo late; touch {scratch}/tidy)"
    crew = Crew(broker, scratch, "left.v1.Behind", f"timeout 900 {FOREVER} & setsid {FOREVER} & {tidy} & echo early",
                "--grace", "4s")
    done = broker.ask("submit", "left.v1.Behind", "--wait")
    equal((done["state"], done["result"]), ("done", "early\n"), "the command's own end counts")
    equal((scratch / "tidy").exists(), True, "there was a moment to tidy up")
    equal(len(crew.programs()), 1, "setsid leaves something running on purpose")
    equal(crew.end(signal.SIGTERM), 0, "exit")
    equal(len(crew.programs()), 1, "longer than the worker, too")
    os.kill(crew.programs()[0], signal.SIGKILL)


def a_time_limit_and_a_cancel_end_all_of_a_program(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    crew = Crew(broker, scratch, "limit.v1.All", f"(trap '' TERM; {FOREVER}) | timeout 900 cat", "--limit", "300ms", "--count", "1")
    done = json.loads(broker.run("submit", "limit.v1.All", "--max-attempts", "1", "--wait", "-o", "json", status=3).stdout)
    equal((done["state"], done["code"], crew.programs()), ("dead", "TIMEOUT", []), "at the limit")
    crew = Crew(broker, scratch, "cancel.v1.All", f"(trap '' TERM; {FOREVER}) & {FOREVER} | cat")
    task = broker.ask("submit", "cancel.v1.All")["id"]
    crew.run(3)
    broker.ask("task", "cancel", task)
    crew.all_gone(15)
    equal(crew.end(signal.SIGTERM), 0, "exit")


def a_program_ends_with_the_lease_of_its_task(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    crew = Crew(broker, scratch, "lease.v1.Lost", f"trap '' TERM; echo x >> {scratch}/runs; [ $(wc -l < {scratch}/runs) = 2 ] || {FOREVER}",
                "--name", "loser")
    task = broker.ask("submit", "lease.v1.Lost", "--retention", "1h")["id"]
    crew.run(2)
    old = crew.programs()
    broker.ask("worker", "kick", "loser")
    wait_until(lambda: broker.ask("task", "show", task)["state"] == "done", "done by the second copy")
    equal([pid for pid in old if pid in crew.programs()], [], "what is left of the first")
    equal(crew.end(signal.SIGTERM), 0, "exit")


def programs_stand_still_with_their_worker(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", heartbeat="1s")
    work = f"while [ ! -e {scratch}/go ]; do echo $$ >> {scratch}/steps; sleep 0.05; done"
    crew = Crew(broker, scratch, "still.v1.Stand", work)
    task = broker.ask("submit", "still.v1.Stand", "--retention", "1h")["id"]
    crew.run(1)
    crew.process.send_signal(signal.SIGSTOP)
    other = Crew(broker, scratch / "other", "still.v1.Stand", work)
    other.run(1)
    wait_until(lambda: (scratch / "steps").read_text().split()[-1] != (scratch / "steps").read_text().split()[0], "the second copy works")
    seen = (scratch / "steps").read_text().split()
    crew.process.send_signal(signal.SIGCONT)
    crew.all_gone(10)
    steps = (scratch / "steps").read_text().split()
    equal(seen[0] in steps[len(seen):], False, "steps of the first one after that")
    (scratch / "go").touch()
    wait_until(lambda: broker.ask("task", "show", task)["state"] == "done", "done")
    crew.process.send_signal(signal.SIGSTOP)
    crew.process.send_signal(signal.SIGCONT)
    equal([crew.end(signal.SIGTERM), other.end(signal.SIGTERM)], [0, 0], "exits")


def a_program_that_closes_its_output_runs_to_its_end(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    Crew(broker, scratch, "close.v1.Early", f"echo said; exec >&- 2>&- 3>&-; sleep 0.3; touch {scratch}/end")
    equal(broker.ask("submit", "close.v1.Early", "--wait")["result"], "said\n", "the result")
    equal((scratch / "end").exists(), True, "it came to its end")


def a_program_that_never_ceases_to_write_keeps_nobody_from_their_turn(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", heartbeat="200ms")
    crew = Crew(broker, scratch, "flood.v1.Err", "yes >&2", "--limit", "2s", "--count", "1")
    crew.process.stderr.close()
    done = json.loads(broker.run("submit", "flood.v1.Err", "--max-attempts", "1", "--wait", "-o", "json", status=3).stdout)
    equal((done["state"], done["code"]), ("dead", "TIMEOUT"), "neither lost nor stuck")


def headers_reach_the_program_as_they_are(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    names = ["x-trace.id=1 2", "X-Trace.Id=second", "path=/nowhere", "quote=$(touch gone) '\"\\\nü", "empty="]
    headers = [word for name in names for word in ("--header", name)]
    command = ("printf '%s|' \"$HILLOCK_HEADER_X_TRACE_ID\" \"$HILLOCK_HEADER_PATH\" \"$HILLOCK_HEADER_QUOTE\" \"$HILLOCK_HEADER_EMPTY\" "
               "\"${HILLOCK_HEADER_OLD-none}\"; printf %s \"$HILLOCK_HEADERS\"")
    os.environ["HILLOCK_HEADER_OLD"] = os.environ["HILLOCK_QUEUE"] = "of a worker around this one"
    Crew(broker, scratch, "head.v1.Er", command + "; printf %s \"|$HILLOCK_QUEUE\"")
    Crew(broker, scratch, "head.v1.Call", command, verb="serve").wait_for(r"serving \S+ at ")
    del os.environ["HILLOCK_HEADER_OLD"], os.environ["HILLOCK_QUEUE"]
    got = broker.ask("submit", "head.v1.Er", "--wait", *headers)["result"].split("|")
    equal(got[:5], ["1 2", "/nowhere", names[3][6:], "", "none"], "variables")
    equal([f"{header['name']}={header['value']}" for header in json.loads(got[5])], names, "all of them")
    equal(got[6], "head.v1.Er", "the queue is that of the task")
    with Connection(broker.port) as caller:
        head = encode(SCHEMA, "EventHead", {"type": "t", "headers": [{"name": "x-trace.id", "value": "7"}]})
        caller.send("CALL", b"", first=1, deadline_ms=10000, sizes=[0], crc=crc32c(b""), service="head.v1.Call", head=head)
        equal(caller.answers()[0][1], b'7||||none|[{"name":"x-trace.id","value":"7"}]', "those of a call")


def a_program_that_showed_signs_of_life_must_go_on(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    for name in ("life.v1.Silent", "life.v1.Busy", "life.v1.Stuck"):
        broker.ask("queue", "create", name, "--heartbeat", "800ms", "--max-attempts", "1")
    crews = [Crew(broker, scratch, name, command, "--heartbeat")
             for name, command in (("life.v1.Silent", "sleep 3"), ("life.v1.Stuck", f"echo begun >&2; {FOREVER}"),
                                   ("life.v1.Busy", "for i in 1 2 3 4 5 6 7 8 9 10; do sleep 0.3; printf . >&$((i % 3 + 1)); done"))]
    tasks = [broker.ask("submit", name, "--retention", "1h")["id"] for name in ("life.v1.Silent", "life.v1.Busy", "life.v1.Stuck")]
    wait_until(lambda: broker.ask("task", "show", tasks[2])["state"] == "dead", "the stuck one has failed")
    equal(broker.ask("task", "show", tasks[2])["code"], "TIMEOUT", "why")
    crews[1].all_gone(15)
    for task in tasks[:2]:
        equal(broker.ask("task", "wait", task)["state"], "done", "the others")


def who_waits_for_a_broker_is_ended_by_a_signal(scratch: pathlib.Path) -> None:
    url = f"unix://{scratch}/socket"
    commands = [["work", "t", "--exec", "cat"], ["serve", "t", "--exec", "cat"], ["subscribe", "*"], ["events"], ["bind", "t"],
                ["task", "watch", "1"], ["bridge", "--from", url, "--to", f"{url}2"]]
    waiting = [Process([HILLOCK, "--server", url, *command]) for command in commands]
    for process in waiting[:-1]:
        process.wait_for("not connected to .* retrying")
    time.sleep(1)
    for number, process in enumerate(waiting):
        equal(process.process.poll(), None, f"{commands[number]} waits")
        ending = (signal.SIGTERM, signal.SIGINT, signal.SIGHUP)[number % 3]
        begun = time.monotonic()
        equal(process.end(ending) in (0, -ending), True, "exit")
        equal(time.monotonic() - begun < 3, True, "at once")


def who_waits_begins_when_the_broker_is_there(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    broker.end(signal.SIGTERM)
    worker = Process([HILLOCK, "--server", broker.url, "--timeout", "1s", "work", "early.v1.Echo", "--exec", "cat"])
    worker.wait_for("retrying")
    broker = Broker(scratch / "data", port=broker.port)
    equal(broker.ask("submit", "early.v1.Echo", "-p", "x", "--wait")["result"], "x", "the result")
    worker.end(signal.SIGTERM)
    equal(worker.text.count("not connected, trying again"), 1, "lines about it, however long it takes")


def a_broker_that_refuses_ends_the_wait(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    broker.ask("principal", "add", "boss", "--admin", "--with-token")
    broker.end(signal.SIGTERM)
    commands = (["work", "t", "--exec", "cat"], ["serve", "t", "--exec", "cat"], ["subscribe", "*"], ["bind", "t"], ["task", "watch", "1"])
    waiting = [Process([HILLOCK, "--server", broker.url, *command]) for command in commands]
    waiting[0].wait_for("retrying")
    broker = Broker(scratch / "data", port=broker.port)
    for process in waiting:
        equal(process.end(), 5, process.text)
        contains(process.text, "(PERMISSION)")


def a_program_goes_on_over_restarts_of_the_broker(scratch: pathlib.Path) -> None:
    settings = {"session_grace": "30s", "cancel_grace": "30s"}
    broker = Broker(scratch / "data", **settings)
    begun, stop = scratch / "begun", scratch / "stop"
    crew = Crew(broker, scratch, "hours.v1.Train",
                f"echo $$ >>{begun}; echo 'progress 0.5 half' >&3; until [ -e {stop} ]; do sleep 0.1; done; echo trained")
    task = broker.ask("submit", "hours.v1.Train", "--retention", "1h")["id"]
    broker.ask("submit", "hours.v1.Train")  # waits for the first one
    crew.run(1)
    wait_until(lambda: broker.ask("stats")["tasks_kept"] == 1, "the log knows who has it")
    for number in (signal.SIGTERM, signal.SIGKILL, signal.SIGKILL):
        broker.end(number)
        broker = Broker(scratch / "data", port=broker.port, **settings)
        equal(broker.ask("task", "show", task)["state"], "started", "its state, at once")
        wait_until(lambda b=broker: b.ask("task", "show", task).get("worker"), "its worker is back")
        wait_until(lambda b=broker: b.ask("task", "show", task).get("progress") == 0.5, "how far it was")
        equal([row["leased"] for row in broker.ask("worker", "ls")], [1], "what the worker has")
    equal(len(begun.read_text().split()), 1, "how often it has begun")
    stop.touch()
    wait_until(lambda: broker.ask("task", "show", task)["state"] == "done", "its result counts")
    shown = broker.ask("task", "show", task)
    equal((shown["acquired"], shown["failed"]), (1, 0), "attempts")
    equal(crew.end(signal.SIGTERM), 0, "exit")


def a_cancel_reaches_a_program_whose_worker_was_away(scratch: pathlib.Path) -> None:
    settings = {"session_grace": "30s", "cancel_grace": "30s"}
    broker = Broker(scratch / "data", **settings)
    crew = Crew(broker, scratch, "away.v1.Job", FOREVER)
    task = broker.ask("submit", "away.v1.Job", "--retention", "1h")["id"]
    crew.run(1)
    wait_until(lambda: broker.ask("stats")["tasks_kept"] == 1, "the log knows who has it")
    crew.process.send_signal(signal.SIGSTOP)
    broker.end(signal.SIGKILL)
    broker = Broker(scratch / "data", port=broker.port, **settings)
    broker.ask("task", "cancel", task)
    equal(broker.ask("task", "show", task)["state"], "started", "its worker is to say so")
    crew.process.send_signal(signal.SIGCONT)
    wait_until(lambda: broker.ask("task", "show", task)["state"] == "cancelled", "it has stopped", 20)
    crew.all_gone(5)
    equal(crew.end(signal.SIGTERM), 0, "exit")


def calls_end_as_tasks_do(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    server = Crew(broker, scratch, "call.v1.Left", f"{FOREVER} & echo hi", verb="serve")
    server.wait_for(r"serving \S+ at ")
    equal(broker.run("call", "call.v1.Left"), "hi\n", "the answer")
    equal(server.programs(), [], "what is left")
    for ending in (signal.SIGTERM, signal.SIGKILL):
        server = Crew(broker, scratch, "call.v1.Long", f"(trap '' TERM; {FOREVER}) | cat", "--grace", "100ms", verb="serve")
        server.wait_for(r"serving \S+ at ")
        caller = Process([HILLOCK, "--server", broker.url, "call", "call.v1.Long"])
        server.run(2)
        server.process.send_signal(ending)
        server.all_gone(10)
        equal(caller.end() != 0, True, "the caller is told")
        equal(server.end(), 0 if ending == signal.SIGTERM else -ending, "exit")


def a_worker_takes_one_type_from_a_queue(scratch):
    broker = Broker(scratch / "data")
    other, mail = (broker.ask("submit", kind, "--queue", "office")["id"] for kind in ("report", "mail"))
    broker.run("work", "mail", "--queue", "office", "--exec", "cat", "--count", 1)
    equal([broker.ask("task", "show", task)["state"] for task in (other, mail)], ["ready", "done"], "the states")


def tls_settings_never_send_a_token_in_clear_text_unnoticed(scratch):
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.setblocking(False)
        command = [HILLOCK, "--server", f"tcp://127.0.0.1:{listener.getsockname()[1]}", "--timeout", "200ms"]

        def run(*args, **variables):
            return subprocess.run([*command, *args], env={**os.environ, "HILLOCK_TOKEN": "secret", **variables}, capture_output=True,
                                  text=True, check=False)
        for args in ("queue", "ls"), ("work", "mail", "--exec", "cat"), ("doctor",):
            refused = run(*args, "--tls-server-name", "broker.example")
            contains(refused.stdout + refused.stderr, "would send the token in clear text")
        equal(select.select([listener], [], [], 0)[0], [], "the connections")
        contains(run("queue", "ls", HILLOCK_TLS_SERVER_NAME="broker.example").stderr, "sends the token in clear text")
        equal(select.select([listener], [], [], 0)[0], [listener], "the connections after the warning")


main([
    a_worker_begins_at_once_with_what_waits,
    programs_end_with_a_worker_that_is_killed,
    what_is_aimed_at_a_worker_misses_its_guard,
    a_killed_guard_costs_an_attempt_of_nobody,
    a_stop_of_the_whole_service_costs_no_attempt,
    a_stop_fits_into_the_ten_seconds_before_sigkill,
    sighup_after_sigterm_is_no_second_signal,
    a_terminal_that_closes_ends_programs_and_costs_no_attempt,
    what_a_command_leaves_behind_is_ended_before_its_task_is,
    a_time_limit_and_a_cancel_end_all_of_a_program,
    a_program_ends_with_the_lease_of_its_task,
    programs_stand_still_with_their_worker,
    a_program_that_closes_its_output_runs_to_its_end,
    a_program_that_never_ceases_to_write_keeps_nobody_from_their_turn,
    headers_reach_the_program_as_they_are,
    a_program_that_showed_signs_of_life_must_go_on,
    who_waits_for_a_broker_is_ended_by_a_signal,
    who_waits_begins_when_the_broker_is_there,
    a_broker_that_refuses_ends_the_wait,
    a_program_goes_on_over_restarts_of_the_broker,
    a_cancel_reaches_a_program_whose_worker_was_away,
    calls_end_as_tasks_do,
    a_worker_takes_one_type_from_a_queue,
    tls_settings_never_send_a_token_in_clear_text_unnoticed,
])
