"""Logins of the console over time, over a change of leader, and during an upgrade; the proxy options of `hillock up`.

Usage: run.py long_gateway_logins BUILD_DIR [TEST...]. The first run builds release 0.2.0 (tests/compat/release.sh)."""

import glob
import http.client
import json
import pathlib
import signal

from broker import HILLOCK, HILLOCKD, WAIT_S, Process, Skip, equal, main, wait_until
from cluster import Cluster
from gateway import Gateway
from long_upgrade import release
from scenarios_gateway_guard import WHO, Realm, cookie_of, over

PAGE = {"Host": "localhost", "X-Hillock": "1"}  # as behind one balancer


def log_in(gateway: Gateway, token: str) -> dict[str, str]:
    answer = wait_until(lambda: (one := gateway.ask("POST", WHO, {"token": token}, None, headers=PAGE)).status == 200 and one, "a login")
    return PAGE | cookie_of(answer)


def comes_to(gateway: Gateway, login: dict[str, str], status: int) -> None:
    wait_until(lambda: gateway.ask("GET", "/v1/queues", status=None, headers=login).status == status, f"status {status}")


def an_open_stream_keeps_its_login(scratch: pathlib.Path) -> None:
    library, clock = glob.glob("/usr/lib/*/faketime/libfaketimeMT.so.1"), scratch / "clock"
    if not library:
        raise Skip("libfaketime is not installed")

    def set_clock(minutes: int) -> None:
        (scratch / "next").write_text(f"+{minutes}m\n")
        (scratch / "next").replace(clock)
    set_clock(0)
    realm = Realm(scratch, heartbeat="1h", before=["env", f"LD_PRELOAD={library[0]}", f"FAKETIME_TIMESTAMP_FILE={clock}",
                                                   "FAKETIME_NO_CACHE=1", "ASAN_OPTIONS=verify_asan_link_order=0"])
    first = Gateway(realm.broker.url)
    used, unused = (log_in(first, realm.secrets["ann"]) for _ in range(2))
    first.stop()
    gateway = Gateway(realm.broker.url)
    stream = gateway.begin("GET", "/v1/events?type=t.*", headers=used).getresponse()
    equal(stream.status, 200, "the stream")

    def login_records() -> int:
        """A renewal is the only record with the number of the login, apart from the one that made it."""
        number = int(used["Cookie"].split("hls1_")[1][:16], 16).to_bytes(8, "little")
        return sum(path.read_bytes().count(number) for path in realm.broker.data.rglob("*") if path.is_file())
    before = login_records()
    assert before > 0, "the login is not in the store"
    set_clock(20)
    wait_until(lambda: login_records() > before, "the renewal", 3 * WAIT_S)
    set_clock(40)
    comes_to(gateway, unused, 401)
    comes_to(gateway, used, 200)
    gateway.stop()


class Upgrade(Cluster):
    old = ""

    def command(self, name: str, **settings: str) -> list[object]:
        return [release("0.2.0") / "sbin/hillockd" if word == HILLOCKD and name in self.old else word
                for word in super().command(name, **settings)]


def logins_are_local_until_all_nodes_are_upgraded(scratch: pathlib.Path) -> None:
    nodes = Upgrade(scratch)
    nodes.old = "a"
    nodes.start().whole()
    token = nodes.ask("principal", "add", "ops", "--admin", "--with-token")["secret"]
    (scratch / "token").write_text(token)
    nodes.options = ["--token-file", scratch / "token"]
    one, other = Gateway(nodes.urls()), Gateway(nodes.urls())
    for leader in "ab":
        nodes.lead(leader)
        local = log_in(one, token)
        comes_to(one, local, 200)
        comes_to(other, local, 401)
    nodes.end("a", signal.SIGTERM)
    nodes.old = ""
    nodes.start("a").whole()
    comes_to(one, local, 200)
    one.ask("DELETE", WHO, headers=local)
    comes_to(one, local, 401)

    kept, ended = (log_in(one, token) for _ in range(2))
    other.ask("DELETE", WHO, headers=ended)
    nodes.end(nodes.leader())
    comes_to(other, kept, 200)
    comes_to(one, ended, 401)
    for gateway in one, other:
        gateway.stop()


def up_passes_the_public_url_on(scratch: pathlib.Path) -> None:
    up = Process([HILLOCK, "up", scratch / "up", "--port=0", "--http-port=0", "--metrics-port=0", "-o", "json",
                  "--public-url", "https://a.example/x", "--trust-proxy", "127.0.0.1"])
    console = json.loads(wait_until(up.output, "the addresses"))["console"]
    connection = http.client.HTTPConnection(console.removeprefix("http://"), timeout=WAIT_S)
    answer = over(connection, "POST", "/x/v1/submit/t.Work", "", {"Host": "a.example", "X-Forwarded-For": "127.0.0.1"})
    equal([answer.status, answer.headers["Location"]], [202, f"/x/v1/tasks/{answer.json['id']}"], "a submit")
    equal(up.end(signal.SIGTERM), 0, up.text)


if __name__ == "__main__":
    main([an_open_stream_keeps_its_login, logins_are_local_until_all_nodes_are_upgraded, up_passes_the_public_url_on])
