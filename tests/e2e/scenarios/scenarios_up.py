"""hillock up, and what a gateway says about itself.

Usage: run.py scenarios_up BUILD_DIR [TEST...]"""

import errno
import json
import os
import pathlib
import re
import shutil
import signal
import socket
import subprocess
import sys
import urllib.parse
import urllib.request

from broker import HILLOCK, WAIT_S, Broker, Process, Skip, contains, equal, main, wait_until
from gateway import Gateway, WebSocket

ANY = ("--port", "0", "--http-port", "0", "--metrics-port", "0")


def greeting(up: Process) -> str:
    wait_until(lambda: up.output() or up.process.poll() is not None, "its greeting")
    return up.output() or f"{up.end()}: {up.text}"


def get(url: str) -> str:
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url, timeout=WAIT_S) as answer:
        return str(answer.read().decode())


def refused(status: int, *args: object) -> str:
    up = Process([HILLOCK, "up", *args])
    equal(up.end(), status, f"up {args}")
    return str(up.text)


def gone(pid: str) -> bool:
    try:
        return ") Z " in pathlib.Path(f"/proc/{int(pid)}/stat").read_text()
    except OSError:
        return True


def what_it_prints_works_open_and_closed(scratch: pathlib.Path) -> None:
    env = os.environ | {"HOME": str(scratch / "my home"), "XDG_DATA_HOME": "", "no_proxy": "*",
                        "PATH": f"{HILLOCK.resolve().parent}:{os.environ['PATH']}"}
    for closed in (False, True):
        up = Process([HILLOCK, "up", *ANY], env=env)
        said = greeting(up)
        contains(said, "asks for a token" if closed else "my home/.local/share/hillock\n")
        script = said.split("terminal:")[1].replace("top", "top --every 50ms")
        script = re.sub(r"(hillock -s .*)PRINCIPAL.*", r"secret=$(\1ops -o json | jq -r .secret)", script).replace("SECRET", "$secret")
        user = Process(["sh", "-ec", script + "kill $!; wait; " + ("" if closed else "hillock principal add ops --admin")], env=env)
        equal((user.process.wait(WAIT_S), user.output().count("HELLO")), (0, 2), script + user.output())
        equal(up.end(signal.SIGINT), 0, "Ctrl-C")
        equal(list(scratch.rglob("*.pid")), [], "processes")


def servers_come_back_and_end_with_it(scratch: pathlib.Path) -> None:
    home = scratch / ("too long for a socket " * 5)
    up = Process([HILLOCK, "up", home, *ANY, "-o", "json"])
    told = json.loads(greeting(up))
    contains(refused(5, home, *ANY), f"already running in {home}; its console: {told['console']}")
    equal(Process([HILLOCK, "-s", told["broker"], "submit", "t.Kept", "-p", "x"]).end(), 0, "a task")
    for name in ("broker", "gateway"):
        os.kill(int((home / f"{name}.pid").read_text()), signal.SIGKILL)
        up.wait_for(f"(?s)the {name} has exited with signal 9.*the {name} is back")
    equal(get(told["console"] + "/healthz"), "ok\n", "on the same port")
    contains(get(told["metrics"]), 'queue="t.Kept",state="ready"} 1\n')
    pids = [path.read_text() for path in home.glob("*.pid")]
    up.end(signal.SIGKILL)
    wait_until(lambda: sum(map(gone, pids)) == 2, "the end of both")
    up = Process([HILLOCK, "up", home, *ANY, "-o", "json"])
    contains(get(json.loads(greeting(up))["metrics"]), 'queue="t.Kept",state="ready"} 1\n')
    equal(up.end(signal.SIGTERM), 0, "its end")


def the_ports_stay_taken_while_the_servers_are_down(scratch: pathlib.Path) -> None:
    """The kernel gives a port that nobody holds to the next program that asks for any port."""
    (scratch / "hillockd.conf").write_text('listen = {"http://127.0.0.1:0"}\n')
    up = Process([HILLOCK, "up", scratch, *ANY, "-o", "json"])
    told = json.loads(greeting(up))
    addresses = {name: ("127.0.0.1", urllib.parse.urlsplit(told[name]).port) for name in ("metrics", "console", "broker")}

    def listens(address: tuple[str, int | None]) -> bool:
        with socket.socket() as probe:
            return probe.connect_ex(address) == 0

    def is_taken(address: tuple[str, int | None]) -> bool:
        with socket.socket() as rival:
            try:
                rival.bind(address)
            except OSError as error:
                return error.errno == errno.EADDRINUSE
        return False

    up.process.send_signal(signal.SIGSTOP)
    for name in ("broker", "gateway"):
        os.kill(int((scratch / f"{name}.pid").read_text()), signal.SIGKILL)
    wait_until(lambda: not any(map(listens, addresses.values())), "the end of both servers")
    equal([name for name, address in addresses.items() if not is_taken(address)], [], "the ports that another program can take")

    up.process.send_signal(signal.SIGCONT)
    for name in ("broker", "gateway"):
        up.wait_for(f"the {name} is back")
    equal([name for name, address in addresses.items() if not listens(address)], [], "the ports on which no server listens")
    equal(up.end(signal.SIGTERM), 0, "its end")


def a_start_that_fails_says_why(scratch: pathlib.Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        for place in (1, 3):
            contains(refused(4, scratch, *ANY[:place], taken.getsockname()[1], *ANY[place + 1:]), "in use")
    (scratch / "hillockd.conf").write_text("nonsense = 1\n")
    contains(refused(4, scratch, *ANY), "nonsense")
    contains(refused(1, scratch / "hillockd.conf", *ANY), "Not a directory")
    equal(list(scratch.glob("*.pid")), [], "processes")


def default_ports_give_way(scratch: pathlib.Path) -> None:
    apart = ["unshare", "--net", "sh", "-c", 'ip link set lo up && exec "$@"', "sh"]
    if subprocess.run([*apart, "true"], capture_output=True, check=False).returncode != 0:
        raise Skip("no network namespaces here")
    # The port of a killed broker is taken for a moment longer.
    lingers = ("import os, socket, sys, time\ntaken = socket.create_server(('127.0.0.1', 4333))\n"
               "os.execv(sys.argv[1], sys.argv[1:]) if os.fork() else time.sleep(0.1)")
    first = Process([*apart, sys.executable, "-c", lingers, HILLOCK, "up", scratch / "a"])
    contains(greeting(first), "console  http://127.0.0.1:4336\n  broker   tcp://127.0.0.1:4333\n  metrics  http://127.0.0.1:4337/metrics\n")
    second = Process(["nsenter", "--net", "--target", first.process.pid, HILLOCK, "up", scratch / "b"])
    contains(greeting(second), "export HILLOCK_URL=")
    equal((first.end(signal.SIGINT), second.end(signal.SIGINT), second.text.count(" is taken")), (0, 0, 3), "both")


def a_gateway_counts_by_route(scratch: pathlib.Path) -> None:
    gateway = Gateway(Broker(scratch / "data").url)

    def has(*lines: str) -> bool:
        text = gateway.ask("GET", "/metrics").body.decode()
        return all(f"hillock_gateway_{line}\n" in text for line in lines)
    for number in range(5):
        gateway.ask("GET", f'/stranger"{number}', status=404)
        gateway.ask("POST", f"/v1/submit/stranger.T{number}", b"x", status=202)
    waiter, live = gateway.begin("GET", "/v1/tasks/1/result?wait=1m"), WebSocket(gateway, "/v1/live")
    wait_until(lambda: has('waiting{kind="answer"} 1', 'waiting{kind="websocket"} 1', 'requests_total{route="no route",code="404"} 5',
                           'request_seconds_count{route="POST /v1/submit/{type}"} 5'), "the counts")
    waiter.close()
    live.close()
    wait_until(lambda: has('waiting{kind="answer"} 0', 'requests_total{route="GET /v1/tasks/{id}/result",code="499"} 1'), "who has left")
    body = gateway.ask("GET", "/metrics").body
    equal(b"stranger" in body, False, "words of a caller")
    gateway.stop()
    if not shutil.which("promtool"):
        raise Skip("no promtool here")
    subprocess.run(["promtool", "check", "metrics"], input=body, check=True)


def a_gateway_is_ready_while_its_broker_answers(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    gateway = Gateway(broker.url)

    def becomes(status: int) -> None:
        wait_until(lambda: gateway.ask("GET", "/readyz", status=None).status == status, f"ready: {status}")
        gateway.ask("GET", "/healthz")
    becomes(200)
    token = broker.ask("principal", "add", "ops", "--admin", "--with-token")["secret"]
    broker.end(signal.SIGKILL)
    becomes(503)
    Broker(scratch / "data", port=broker.port, login_failures_max=1)
    for _ in range(20):
        becomes(200)
    gateway.ask("GET", "/metrics", status=401)
    gateway.ask("GET", "/metrics", token=token)
    other = gateway.ask("POST", "/v1/principals/team?vnets=lab&with-token", token=token, status=None).json["secret"]
    gateway.ask("GET", "/metrics", token=other, status=403)
    gateway.stop()


def a_directory_keeps_its_key_window(scratch: pathlib.Path) -> None:
    for home, size, hours in ("old", {"HILLOCKD_SIZE": "fixed"}, 24), ("old", {}, 24), ("new", {}, 1):
        up = Process([HILLOCK, "up", scratch / home, *ANY, "-o", "json"], env=os.environ | size)
        metrics = get(json.loads(greeting(up))["metrics"])
        contains(metrics, f'hillock_rate_stay_seconds{{limit="keys"}} {hours * 3600}\n')
        equal(up.end(signal.SIGINT), 0, "Ctrl-C")


main([what_it_prints_works_open_and_closed, servers_come_back_and_end_with_it, the_ports_stay_taken_while_the_servers_are_down,
      a_start_that_fails_says_why, default_ports_give_way, a_gateway_counts_by_route, a_gateway_is_ready_while_its_broker_answers,
      a_directory_keeps_its_key_window])
