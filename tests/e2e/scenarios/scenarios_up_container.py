"""hillock up --container as an ordinary process on loopback. long_container.py runs it in the image.

Usage: run.py scenarios_up_container BUILD_DIR [TEST...]"""

import json
import os
import pathlib
import re
import shutil
import signal
import socket
import subprocess
import urllib.error
import urllib.request

from broker import HILLOCK, HILLOCKD, WAIT_S, Process, Skip, contains, equal, main, wait_until

LOOPBACK = {"HILLOCKD_LISTEN": "tcp://127.0.0.1:0", "HILLOCK_GATEWAY_OPTIONS": "--listen  http://127.0.0.1:0"}


class Up(Process):
    def __init__(self, home: pathlib.Path, *flags: str, **variables: str) -> None:
        super().__init__([HILLOCK, "up", "--container", home, "--metrics-port", "0", *flags], env=os.environ | LOOPBACK | variables)
        self.home = home

    def greeting(self) -> str:
        wait_until(lambda: self.output().endswith("\n") or self.process.poll() is not None, "its greeting")
        assert self.output(), f"{self.end()}: {self.text}"
        return str(self.output())

    def status(self, token: str = "", path: str = "/v1/queues", host: str = "some-server:8080") -> int:
        url = re.search(r"http://127\.0\.0\.1:\d+", self.greeting())[0]
        request = urllib.request.Request(url + path, headers={"Host": host} | ({"Authorization": f"Bearer {token}"} if token else {}))
        try:
            with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=WAIT_S) as answer:
                return int(answer.status)
        except urllib.error.HTTPError as error:
            return error.code

    def admin(self, *args: str) -> str:
        return subprocess.check_output([HILLOCK, "-s", f"unix://{self.home}/socket", *args], text=True, timeout=WAIT_S)

    def servers(self) -> dict[str, int]:
        self.greeting()
        gateway, broker = pathlib.Path(f"/proc/{self.process.pid}/task/{self.process.pid}/children").read_text().split()
        return {"gateway": int(gateway), "broker": int(broker)}


def the_first_start_makes_a_token_that_later_starts_keep(scratch: pathlib.Path) -> None:
    home, tokens = scratch / "it's here", set()
    for start in range(2):
        up = Up(home)
        command = re.search(r" exec \w+ (cat .*)", up.greeting())[1]
        token = subprocess.check_output(command, shell=True, text=True).strip()
        tokens.add(token)
        equal((up.status(), up.status(host="localhost"), up.status(token)), (401, 401, 200), "without and with the token")
        up.admin("submit", "t.Kept", "-p", "x")
        equal(len(json.loads(up.admin("task", "ls", "-o", "json"))), start + 1, "tasks")
        equal(json.loads(up.admin("stats", "-o", "json"))["rate_keys_stay_seconds"], 3600, "the key window of size = auto")
        if start == 1:
            up.admin("principal", "add", "ops", "--admin")
            up.admin("principal", "rm", "admin", "--yes")
        equal(up.end(signal.SIGTERM), 0, up.text)
        equal(token in up.text + up.output(), False, "the token in the log")
    equal((len(tokens), (home / "admin.token").stat().st_mode & 0o777), (1, 0o600), "tokens, and the mode of their file")
    up = Up(home)
    contains(up.greeting(), "admin.token is not valid")
    equal((up.status(token), up.end(signal.SIGINT)), (401, 0), "the revoked token")


def settings_from_file_and_variables_apply(scratch: pathlib.Path) -> None:
    token, file = "a-token-that-the-user-chose", scratch / 'a "$token"'
    file.write_text(token + "\n")
    settings = scratch / "hillockd.conf"
    settings.write_text(f'data = "{scratch}/elsewhere"\nlisten = {{"tcp://127.0.0.2:0"}}\n')
    up = Up(scratch, "-o", "json", HILLOCKD_ADMIN_TOKEN_FILE=str(file), HILLOCKD_LISTEN="",
            HILLOCK_GATEWAY_OPTIONS="--listen=http://127.0.0.1:0 --host only.example")
    equal(json.loads(up.greeting())["token_file"], str(file), "the token's file")
    up.wait_for(r"listening on tcp://127\.0\.0\.2:")
    equal((up.status(token, host="only.example"), up.status(token)), (200, 403), "the listed name and another")
    equal([(scratch / name).exists() for name in ("elsewhere", "data", "admin.token")], [True, False, False], "what it created")
    settings.write_text(settings.read_text() + "log_level = debug\n")
    up.process.send_signal(signal.SIGHUP)
    up.wait_for("settings applied: 1")
    equal((up.status(token, host="only.example"), up.end(signal.SIGTERM)), (200, 0), "after a reload")
    up = Up(scratch / "open", HILLOCKD_OPEN="true")
    contains(up.greeting(), "Authentication is off")
    equal((up.status(host="localhost"), up.status(), up.end(signal.SIGTERM)), (200, 403, 0), "an open broker")


def history_and_size_give_way_to_the_users_values(scratch: pathlib.Path) -> None:
    up = Up(scratch, HILLOCKD_HISTORY="0", HILLOCKD_SIZE="fixed")
    words = pathlib.Path(f"/proc/{up.servers()['broker']}/cmdline").read_text().split("\0")
    equal([word for word in words if word.startswith(("--history", "--size"))], [], "options that override them")
    equal(json.loads(up.admin("stats", "-o", "json"))["rate_keys_stay_seconds"], 86400, "the key window of size = fixed")


def one_setting_makes_every_line_json(scratch: pathlib.Path) -> None:
    (scratch / "hillockd.conf").write_text("log_format = json\n")
    up = Up(scratch)
    up.wait_for(r"exec \w+ cat ")
    equal((up.end(signal.SIGTERM), up.output()), (0, ""), up.text)
    equal({json.loads(line)["module"] for line in up.text.splitlines()} >= {"up", "gateway", "main"}, True, up.text)
    plain = Process([HILLOCK, "up", scratch, "--port", "0", "--http-port", "0", "--metrics-port", "0", "--log-format=json", "-o", "json"])
    wait_until(plain.output, "the greeting without --container")
    assert re.fullmatch(r"tcp://127\.0\.0\.1:[1-9]\d*", json.loads(plain.output())["broker"]), plain.output()
    equal(plain.end(signal.SIGTERM), 0, plain.text)


def no_signal_follows_the_sigterm_of_a_server(scratch: pathlib.Path) -> None:
    """A SIGCONT that arrives during LeakSanitizer's check makes the exit hang."""
    if not shutil.which("strace") or os.environ.get("HILLOCK_SANITIZE"):
        raise Skip("needs strace and a build without sanitizers")
    traced = Process(["strace", "-e", "trace=kill", "-o", scratch / "calls", HILLOCK, "up", "--container", scratch / "home",
                      "--metrics-port", "0"], env=os.environ | LOOPBACK)
    wait_until(traced.output, "its greeting")
    os.kill(int(pathlib.Path(f"/proc/{traced.process.pid}/task/{traced.process.pid}/children").read_text()), signal.SIGTERM)
    equal(traced.end(), 0, traced.text)
    equal(re.findall(r"kill\(\d+, (SIG\w+)", (scratch / "calls").read_text()), ["SIGCONT", "SIGTERM"] * 2, "the signals")


def a_cluster_node_makes_no_token_and_is_not_called_open(scratch: pathlib.Path) -> None:
    (scratch / "key").write_text("0123456789abcdef" * 4)
    (scratch / "key").chmod(0o600)
    with socket.create_server(("127.0.0.1", 0)) as reserved:
        member = f"a=tcp://127.0.0.1:{reserved.getsockname()[1]}"
    up = Up(scratch, HILLOCKD_NODE="a", HILLOCKD_CLUSTER=member, HILLOCKD_CLUSTER_KEY=f"{scratch}/key", HILLOCKD_CLUSTER_ELECTION="100ms")
    contains(up.greeting(), "hillock principal add NAME --admin")
    equal(((scratch / "admin.token").exists(), up.status(), up.end(signal.SIGTERM)), (False, 403, 0), up.text)


def it_exits_with_an_error_when_a_server_exits(scratch: pathlib.Path) -> None:
    for name, number, code in ("broker", signal.SIGKILL, 137), ("gateway", signal.SIGKILL, 137), ("broker", signal.SIGTERM, 4):
        up = Up(scratch)
        servers = up.servers()
        os.kill(servers[name], number)
        equal(up.end(), code, up.text)
        contains(up.text, f"the {name} was killed by signal 9" if code == 137 else f"the {name} exited with code 0")
        equal([pid for pid in servers.values() if os.path.exists(f"/proc/{pid}")], [], "servers that are left")


def a_start_that_fails_names_the_cause(scratch: pathlib.Path) -> None:
    for flags, variables, cause in (((), {"HILLOCKD_LOG_LEVEL": "loud"}, "HILLOCKD_LOG_LEVEL"),
                                    ((), {"HILLOCKD_ADMIN_TOKEN_FILE": f"{scratch}/missing"}, "missing"),
                                    ((), {"HILLOCKD_DATA": str(scratch)}, f"use {scratch}/data"),
                                    ((), {"HILLOCK_GATEWAY_OPTIONS": "--listen http://127.0.0.1:0 --nonsense"}, "--nonsense"),
                                    ((), {"HILLOCK_GATEWAY_OPTIONS": "--open " * 200}, "more than"),
                                    (("--port", "0"), {}, "--port conflicts"), (("--http-port", "0"), {}, "--http-port conflicts")):
        up = Up(scratch, *flags, **variables)
        equal((up.end(), up.output()), (1, ""), up.text)
        contains(up.text, cause)
    first = Up(scratch)
    first.greeting()
    second = Up(scratch)
    equal((second.end(), first.end(signal.SIGTERM)), (5, 0), "two on one directory")
    contains(second.text, "another container")
    bare = Process([HILLOCKD, "--data", scratch, "--listen", "tcp://127.0.0.1:0"])
    equal((bare.end(), (scratch / "identity").exists()), (1, False), "hillockd on the directory above the store")
    contains(bare.text, f"use --data {scratch}/data")


def a_setting_in_the_file_counts_also_with_its_default_value(scratch: pathlib.Path) -> None:
    (scratch / "hillockd.conf").write_text('listen = {"tcp://127.0.0.1:4333"}\n')
    up = Up(scratch, "--port", "0", HILLOCKD_LISTEN="")
    equal(up.end(), 1, up.text)
    contains(up.text, "--port conflicts with the setting listen")


main([history_and_size_give_way_to_the_users_values,
      the_first_start_makes_a_token_that_later_starts_keep, settings_from_file_and_variables_apply,
      one_setting_makes_every_line_json, a_cluster_node_makes_no_token_and_is_not_called_open,
      it_exits_with_an_error_when_a_server_exits, a_start_that_fails_names_the_cause,
      a_setting_in_the_file_counts_also_with_its_default_value, no_signal_follows_the_sigterm_of_a_server])
