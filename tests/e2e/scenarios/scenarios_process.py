"""The servers as processes of a container: JSON logs, process 1 of a PID namespace, and uids without a name.

Usage: run.py scenarios_process BUILD_DIR [TEST...]. The tests of namespaces and users need root."""

import json
import os
import pathlib
import shutil
import signal
import subprocess
from typing import Any

from broker import HILLOCK, HILLOCKD, WAIT_S, Process, Skip, contains, equal, main, offline, wait_until

AS_PID_1 = ["unshare", "--pid", "--fork", "--kill-child"]
HOSTILE = 'a"b\\c\nd\udcff'  # as an argument, the last character is the byte 0xff


def lines_of(text: str) -> list[dict[str, Any]]:
    lines = [json.loads(line) for line in text.splitlines()]
    for line in lines:
        equal(list(line), ["time", "level", "module", "event", "message", "fields"], "members")
    return lines


def run(*words: object, **variables: str) -> "subprocess.CompletedProcess[str]":
    return subprocess.run([str(word) for word in words], env=os.environ | variables, capture_output=True, text=True, errors="replace",
                          timeout=WAIT_S, check=False)


def need_root() -> None:
    if os.geteuid() != 0 or run(*AS_PID_1, "true").returncode != 0:
        raise Skip("it needs root and PID namespaces")


def children_of(pid: int) -> list[int]:
    return [int(word) for word in pathlib.Path(f"/proc/{pid}/task/{pid}/children").read_text().split()]


def every_line_of_a_broker_is_json_from_its_start_to_a_fatal_error(scratch: pathlib.Path) -> None:
    data = scratch / HOSTILE
    broker = Process([HILLOCKD, "--data", data, "--listen", "tcp://127.0.0.1:0", "--log-format", "json", "--log-level", "debug"],
                     env=os.environ | {"HILLOCKD_NO_SUCH": "1"})
    url = broker.wait_for(r'"url":"(tcp://[^"]+)"').group(1)
    run(HILLOCK, "--server", url, "checkpoint")
    data.rename(scratch / "moved")
    equal(broker.end(), 3, "exit code")
    lines = lines_of(broker.text)
    contains(str([line["message"] for line in lines if line["level"] == "warn"]), "HILLOCKD_NO_SUCH")
    contains([line["message"] for line in lines], f"ready: listening on {url}")
    equal((lines[-1]["level"], lines[-1]["event"]), ("error", "failed"), "the last line")
    contains(lines[-1]["fields"]["what"], 'a"b\\c\nd\ufffd')


def errors_in_the_settings_are_json_wherever_the_format_is_set(scratch: pathlib.Path) -> None:
    (scratch / "bad").write_text('no_such = 1\nlog_format = "json"\n')
    (scratch / "off").write_text("no_such = 1\n# log_format = json\n")
    for done in (run(HILLOCKD, "--config", scratch / "bad"), run(HILLOCKD, f"--{HOSTILE}", "--log-format=json"),
                 run(HILLOCKD, "--config", scratch / "none", HILLOCKD_LOG_FORMAT="json", HILLOCKD_NO_SUCH="1"),
                 run(HILLOCKD, "--check-config", "--data", "/none/none", "--log-format", "json"),
                 run(HILLOCKD, "fsck", scratch / "none", "--log-format", "json"),
                 run(HILLOCK, "gateway", f"--{HOSTILE}", "--log-format", "json"),
                 run(HILLOCK, "gateway", "--listen", "http://192.0.2.1:1", HILLOCK_LOG_FORMAT="json")):
        equal(lines_of(done.stderr)[-1]["level"], "error", f"the level of {done.args}")
    for done in (run(HILLOCKD, "--config", scratch / "off"), run(HILLOCKD, "--config", scratch / "bad", "--log-format", "text")):
        equal(done.stderr[:10], "hillockd: ", "text")
    contains(run(HILLOCK, "gateway", HILLOCK_LOG_FORMAT="xml").stderr, "HILLOCK_LOG_FORMAT: 'xml' is not text or json")


def up_and_both_of_its_servers_log_json(scratch: pathlib.Path) -> None:
    up = Process([HILLOCK, "up", scratch, "--port", 0, "--http-port", 0, "--metrics-port", 0, "-o", "json", "--log-format", "json"])
    told = json.loads(wait_until(lambda: up.output().endswith("\n") and up.output(), "up is ready"))
    equal(run(HILLOCK, "--server", told["broker"], "stats").returncode, 0, "the broker's URL works")
    os.kill(int((scratch / "gateway.pid").read_text()), signal.SIGKILL)
    up.wait_for("is back")
    equal(up.end(signal.SIGTERM), 0, "exit code")
    logs = {"up": up.text, "gateway": (scratch / "gateway.log").read_text(), "main": (scratch / "broker.log").read_text()}
    for module, text in logs.items():
        equal(lines_of(text)[-1]["module"], module, "the module")


def users_outside_the_pid_namespace_are_known_on_the_socket(scratch: pathlib.Path) -> None:
    """The broker's uid has no name. Each broker is process 1, and finds the socket and the lock of the one that was killed."""
    need_root()
    scratch.chmod(0o777)
    command = [shutil.copy(HILLOCK, scratch), "--server", f"unix://{scratch}/socket"]

    def status(uid: int, *words: str) -> int:
        return run(*AS_PID_1, "setpriv", f"--reuid={uid}", f"--regid={uid}", "--clear-groups", *command, *words).returncode
    for start in range(2):
        broker = Process([*AS_PID_1, HILLOCKD, "--data", scratch / "data", "--listen", f"unix://{scratch}/socket", "--user", 54321])
        broker.wait_for("ready: ")
        if start == 0:
            equal(status(0, "principal", "add", "app", "--uids", "65534"), 0, "the first principal")
        equal([status(uid, "token", "add", "app") == 0 for uid in (0, 54321, 54322)], [True, True, False], "administrators")
        contains(run("setpriv", "--reuid=65534", *command, "doctor").stdout, "app")
        broker.kill_group()
    equal(offline("--check-config", "--data", scratch / "data").returncode, 0, "a check by root")
    equal({path.stat().st_uid for path in (scratch / "data").iterdir()}, {54321}, "owners")


def a_user_that_the_brokers_namespace_does_not_map_is_not_its_owner(scratch: pathlib.Path) -> None:
    """The kernel reports such a user as 65534, which is the uid of this broker."""
    need_root()
    mapped = ["unshare", "--user", "--map-user=65534", "--map-group=65534", *AS_PID_1[1:]]
    if run(*mapped, "true").returncode != 0:
        raise Skip("it needs user namespaces")
    scratch.chmod(0o777)
    broker = Process([*mapped, HILLOCKD, "--data", scratch / "data", "--listen", f"unix://{scratch}/socket"])
    broker.wait_for("ready: ")
    command = [shutil.copy(HILLOCK, scratch), "--server", f"unix://{scratch}/socket"]
    equal(run(*command, "principal", "add", "app").returncode, 0, "the first principal")
    wait_until(lambda: (scratch / "socket").stat().st_mode & 0o002, "all users may connect")
    contains(run("setpriv", "--reuid=54322", *command, "token", "add", "app").stderr, "(PERMISSION)")


def as_process_1_it_collects_orphans_and_stops_on_a_signal(scratch: pathlib.Path) -> None:
    need_root()
    broker = Process([*AS_PID_1, HILLOCKD, "--data", scratch / "data", "--listen", "tcp://127.0.0.1:0"])
    broker.wait_for("ready: ")
    pid, = children_of(broker.process.pid)
    equal(run("nsenter", "--pid", "--target", pid, "sh", "-c", "sleep 600 >/dev/null 2>&1 &").returncode, 0, "nsenter")
    orphan, = children_of(pid)
    os.kill(orphan, signal.SIGKILL)
    wait_until(lambda: not children_of(pid), "the zombie is collected")
    os.kill(pid, signal.SIGTERM)
    equal(broker.end(), 0, "exit code")


main([every_line_of_a_broker_is_json_from_its_start_to_a_fatal_error, errors_in_the_settings_are_json_wherever_the_format_is_set,
      up_and_both_of_its_servers_log_json, users_outside_the_pid_namespace_are_known_on_the_socket,
      a_user_that_the_brokers_namespace_does_not_map_is_not_its_owner, as_process_1_it_collects_orphans_and_stops_on_a_signal])
