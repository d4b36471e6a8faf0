"""Commands and Python clients whose token is revoked while they wait: they end with the cause, or go on with a replaced token file.

Usage: run.py scenarios_revoked BUILD_DIR [TEST...]."""

import concurrent.futures
import json
import os
import pathlib
import subprocess
from unittest import mock

from broker import HILLOCK, WAIT_S, Broker, Process, contains, equal, main, wait_until
from package import hillock, raises


class Realm:
    def __init__(self, scratch: pathlib.Path, **settings: object) -> None:
        self.broker = Broker(scratch / "data", **settings)
        self.admin = self.broker.run("principal", "add", "ops", "--admin", "--with-token", "-o", "json")["secret"]

    def ask(self, *args: object) -> object:
        done = subprocess.run([HILLOCK, "--server", self.broker.url, *map(str, args), "-o", "json"], capture_output=True, text=True,
                              timeout=WAIT_S, check=False, env={**os.environ, "HILLOCK_TOKEN": self.admin, "HILLOCK_TOKEN_FILE": ""})
        equal(done.returncode, 0, done.stderr)
        return json.loads(done.stdout or "null")

    def token(self) -> str:
        return self.ask("token", "add", "ops")["secret"]

    def revoke(self, token: str) -> None:
        self.ask("token", "rm", token.split("_")[1])

    def start(self, *args: object, **variables: str) -> Process:
        return Process([HILLOCK, "--server", self.broker.url, *args], env={**os.environ, **variables})

    def wait_for(self, **want: int) -> None:
        """`sessions` includes that of the question."""
        wait_until(lambda: want.items() <= self.ask("stats").items(), str(want))


def logins_refused(stats: dict[str, int]) -> int:
    return stats["logins_failed_total"] + stats["logins_held_total"]


def every_command_that_waits_ends_with_the_cause_and_the_administrator_gets_in(scratch: pathlib.Path) -> None:
    realm = Realm(scratch, login_failures_max=1, login_penalty_max="1h")  # most of them learn it while the address is penalized
    token, task = realm.token(), realm.ask("submit", "t.Idle", "-p", "x")["id"]
    commands = [f"task wait {task}", f"task watch {task}", "submit t.Idle -p x --wait", "work t.Work --exec cat",
                "serve t.Serve --exec cat", "subscribe t.*", "directory watch", "bind t.Nobody",
                "call t.Nobody -p x --wait --deadline 10m"]
    lines = scratch / "lines"
    lines.write_text("a\nb\n")
    commands.append(f"submit t.Idle --lines --file {lines} --wait")
    waiting = [realm.start(*command.split(), HILLOCK_TOKEN=token) for command in commands]
    realm.wait_for(sessions=len(commands) + 1, entries=2, tasks_submitted_total=4)
    realm.revoke(token)
    for command, process in zip(commands, waiting):
        process.process.wait(WAIT_S)
        equal(process.end() > 0, True, f"{command}: {process.text}")
        if not command.startswith("call"):  # a call ends with its connection
            contains(process.text, "was revoked")
    realm.wait_for(sessions=1)


def a_worker_stops_its_program_and_goes_on_when_its_token_file_is_replaced(scratch: pathlib.Path) -> None:
    realm, file, log = Realm(scratch), scratch / "token", scratch / "log"
    file.write_text(token := realm.token())
    log.touch()
    worker = realm.start("work", "t.Work", "--count", "1", "--exec", f"test -s {log} || {{ echo $$ > {log}; exec sleep 600; }}",
                         HILLOCK_TOKEN_FILE=str(file))
    realm.ask("submit", "t.Work", "-p", "x")
    program = int(wait_until(log.read_text, "the program"))
    realm.revoke(token)
    worker.wait_for("to be replaced")
    file.write_text(realm.token())
    wait_until(lambda: not os.path.exists(f"/proc/{program}"), "the end of the program whose lease is lost")
    worker.process.wait(WAIT_S)
    equal(worker.end(), 0, worker.text)


def python_waits_end_with_the_cause_and_a_new_token_revives_the_client(scratch: pathlib.Path) -> None:
    realm, file = Realm(scratch, login_failures_max=1, login_penalty_max="1h"), scratch / "token"
    file.write_text(token := realm.token())
    with concurrent.futures.ThreadPoolExecutor(2) as pool, mock.patch.dict(os.environ, HILLOCK_TOKEN_FILE=str(file)), \
            hillock.blocking.Client(realm.broker.url, timeout=WAIT_S) as c:
        result = pool.submit(c.result, c.submit("t.Idle"), timeout=WAIT_S)
        realm.revoke(token)
        with raises("PERMISSION"):
            result.result()
        for _ in range(20):
            with raises("PERMISSION"):
                c.submit("t.Idle")
        equal(logins_refused(realm.ask("stats")) <= 2, True, "few logins for 20 calls")
        file.write_text(token := realm.token())
        c.serve("t.Echo", lambda job: b"served")
        failed = realm.ask("stats")
        realm.revoke(token)
        wait_until(lambda: logins_refused(realm.ask("stats")) > logins_refused(failed), "the refused login")
        file.write_text(token := realm.token())
        equal(c.result(c.submit("t.Echo"), timeout=WAIT_S), b"served", "a worker whose token file was replaced in time")
    realm.wait_for(entries=0)
    app = hillock.App("t", realm.broker.url, token=token)
    app.register(lambda: None, name="nothing")
    pool = concurrent.futures.ThreadPoolExecutor(1)
    running = pool.submit(app.run)
    realm.wait_for(entries=1)
    for process in [realm.start("stats", HILLOCK_TOKEN="hlk1_" + "0" * 16 + "_" + "0" * 64) for _ in range(3)]:
        process.end()
    realm.revoke(token)
    with raises("PERMISSION"):
        running.result(WAIT_S)


if __name__ == "__main__":
    main([every_command_that_waits_ends_with_the_cause_and_the_administrator_gets_in,
          a_worker_stops_its_program_and_goes_on_when_its_token_file_is_replaced,
          python_waits_end_with_the_cause_and_a_new_token_revives_the_client])
